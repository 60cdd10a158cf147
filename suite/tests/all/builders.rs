//! Settings of builders work together, in any order.

use std::collections::BTreeSet;

use netchan_tokio::{ErrorKind, Node, Offset, ProducerId, Side};
use tokio::io::{DuplexStream, duplex};

/// Makes streams that `server` serves.
fn streams_to(server: &Node) -> impl FnMut() -> std::future::Ready<std::io::Result<DuplexStream>> + use<> {
    let server = server.clone();
    move || {
        let (near, far) = duplex(1 << 16);
        tokio::spawn(server.serve_stream(far, Side::Listener));
        std::future::ready(Ok(near))
    }
}

#[tokio::test]
async fn a_sender_calls_workers_over_the_programs_streams() {
    let dir = tempfile::tempdir().unwrap();
    let server = Node::builder().data_dir(dir.path()).start().await.unwrap();
    let client = Node::builder().start().await.unwrap();
    let jobs = client.sender("jobs").connect_with(streams_to(&server)).open().await.unwrap();
    let worker = server.worker("jobs").open().await.unwrap();
    assert_eq!(jobs.workers("workers", 1).await.unwrap(), 1);
    let work = async { worker.next().await.unwrap().unwrap().done_with("4").await.unwrap() };
    assert_eq!(tokio::join!(jobs.call("2 + 2"), work).0.unwrap().payload, "4");
}

#[tokio::test]
async fn a_sender_learns_the_number_of_partitions_over_the_programs_streams() {
    let dir = tempfile::tempdir().unwrap();
    let server = Node::builder().data_dir(dir.path()).start().await.unwrap();
    server.sender("orders").partitions(3).open().await.unwrap();
    server.sender("plain").open().await.unwrap();
    let client = Node::builder().start().await.unwrap();
    let open = |name| client.sender(name).partitioned().connect_with(streams_to(&server)).open();
    let orders = open("orders").await.unwrap();
    assert_eq!(orders.count().get(), 3);
    orders.partition(2).unwrap().send("one").await.unwrap().durable().await.unwrap();
    assert_eq!(server.info("orders@2").await.unwrap().next, Offset(1));
    assert_eq!(open("plain").await.unwrap_err().kind(), ErrorKind::Config);
    assert_eq!(open("missing").await.unwrap_err().kind(), ErrorKind::NoChannel);
}

#[tokio::test]
async fn a_record_that_a_restarted_producer_sends_again_is_stored_again() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::builder().data_dir(dir.path()).start().await.unwrap();
    for _ in 0..2 {
        let sender = node.sender("log").producer(ProducerId([7; 16])).open().await.unwrap();
        sender.send("same").await.unwrap().durable().await.unwrap();
    }
    assert_eq!(node.info("log").await.unwrap().next, Offset(2));
}

#[test]
fn every_setting_can_be_made_after_typed_and_partitions() {
    let read = |file: &str| {
        std::fs::read_to_string(format!("{}/../node/src/api/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    };
    let name = |text: &str| text.trim().split(['(', '<']).next().unwrap().to_owned();
    let settings = read("settings.rs");
    for (builder, file) in [
        ("SenderBuilder", "sender_builder.rs"),
        ("ReceiverBuilder", "receiver_builder.rs"),
        ("PatternBuilder", "pattern_builder.rs"),
        ("WorkerBuilder", "worker/builder.rs"),
    ] {
        // Hidden methods are for the connectors, which receive bytes.
        let source = read(file).replace("#[doc(hidden)]\n    pub fn ", "");
        let own: BTreeSet<_> =
            source.split("pub fn ").skip(1).map(name).filter(|it| !it.starts_with("open")).collect();
        let head = format!("settings! {{ {builder}:");
        let lists = settings.split(&head).skip(1).map(|list| list.split_once('}').unwrap().0);
        let forwarded: BTreeSet<_> = lists.flat_map(|list| list.trim().lines()).map(name).collect();
        assert_eq!(forwarded, own, "{builder}");
    }
}
