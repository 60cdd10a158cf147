//! The ways from a log to a socket: straight from the commit, and by reads that many receivers compete for.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use netchan_tokio::{Event, Node, Start, TlsMode};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

#[test]
fn a_live_record_arrives_while_the_runtime_of_its_node_stands_still() {
    for tls in [TlsMode::default(), TlsMode::Always] {
        let dir = tempfile::tempdir().unwrap();
        let (serving, receiving) =
            (Builder::new_current_thread().enable_all().build().unwrap(), Runtime::new().unwrap());
        let node =
            serving.block_on(Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").start()).unwrap();
        let sender = serving.block_on(node.sender("a").open()).unwrap();
        let target = format!("{}/a", node.local_addr().unwrap());
        let opening = receiving.spawn(async move {
            Node::builder().tls(tls).start().await.unwrap().receiver(target).open().await.unwrap()
        });
        let mut receiver = serving.block_on(opening).unwrap();

        sender.try_send("direct").unwrap();
        let record = receiving
            .block_on(async { tokio::time::timeout(Duration::from_secs(20), receiver.recv()).await });
        assert_eq!(record.unwrap().unwrap().unwrap().payload, "direct");

        // The task continues after that record.
        sender.try_send("next").unwrap();
        let next = serving.block_on(receiving.spawn(async move { receiver.recv().await }));
        assert_eq!(next.unwrap().unwrap().unwrap().payload, "next");
    }
}

#[tokio::test]
async fn receivers_whose_credit_ends_anywhere_in_a_batch_get_each_record_once() {
    const RECORDS: usize = 400;
    let payload =
        |number: usize| vec![number as u8; if number % 97 == 5 { 300_000 } else { number * 7919 % 12_000 }];
    let dir = tempfile::tempdir().unwrap();
    let node = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").start().await.unwrap();
    let sender = node.sender("a").open().await.unwrap();
    for number in 0..RECORDS {
        let sent = sender.send(payload(number)).await.unwrap();
        if number % 13 == 0 {
            sent.durable().await.unwrap();
        }
    }
    sender.seal().await.unwrap();

    let (other, mut tasks) = (Node::builder().start().await.unwrap(), JoinSet::new());
    for window in (70_001..).step_by(23_003).take(30) {
        let opening = other
            .receiver(format!("{}/a", node.local_addr().unwrap()))
            .from(Start::Earliest)
            .window(window)
            .open();
        tasks.spawn(async move {
            let (mut receiver, mut kept) = (opening.await.unwrap(), Vec::new());
            for number in 0..RECORDS {
                let record = receiver.recv().await.unwrap().unwrap();
                assert!(record.payload == payload(number), "{number}");
                // Their buffers must not go to another receiver.
                kept.extend((number % 101 == 0).then_some((number, record)));
            }
            assert_eq!(receiver.recv().await.unwrap(), None);
            assert!(kept.iter().all(|(number, record)| record.payload == payload(*number)));
            while let Some(event) = receiver.next_event().await {
                assert!(!matches!(event, Event::Lost { .. }), "{event:?}");
            }
        });
    }
    tasks.join_all().await;
}
