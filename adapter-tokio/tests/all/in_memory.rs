//! A node in memory under paused time. All times here are virtual.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use netchan_tokio::{
    Durability, ErrorKind, NewRecord, Node, Offset, ProducerId, Receiver, Retention, ShutdownReport, Side,
    Start,
};
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);
const ID: ProducerId = ProducerId([7; 16]);

async fn node() -> Node {
    Node::builder().in_memory().start().await.unwrap()
}

async fn send(node: &Node, channel: &str, record: NewRecord) {
    node.sender(channel).open().await.unwrap().send(record).await.unwrap().durable().await.unwrap();
}

async fn next(receiver: &mut Receiver) -> bytes::Bytes {
    timeout(SECOND, receiver.recv()).await.unwrap().unwrap().unwrap().payload
}

#[tokio::test(start_paused = true)]
async fn records_become_durable_while_no_time_passes() {
    for durability in [Durability::Sync, Durability::Interval, Durability::Os] {
        let (sender, began) =
            (node().await.sender("a").durability(durability).open().await.unwrap(), Instant::now());
        for _ in 0..20 {
            timeout(SECOND, sender.send("x").await.unwrap().durable()).await.unwrap().unwrap();
        }
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sender_goes_on_after_its_queue_was_full() {
    let sender = node().await.sender("a").open().await.unwrap();
    for _ in 0..12 {
        timeout(SECOND, sender.send(vec![0; 1 << 20])).await.unwrap().unwrap();
    }
    assert_eq!(sender.seal().await.unwrap(), Offset(12));
}

#[tokio::test(start_paused = true)]
async fn a_delayed_job_runs_after_an_hour() {
    let (node, began) = (node().await, Instant::now());
    send(&node, "jobs", NewRecord::new("remind").delay(HOUR)).await;
    let worker = node.worker("jobs").open().await.unwrap();
    let job = timeout(2 * HOUR, worker.next()).await.unwrap().unwrap().unwrap();
    assert_eq!((began.elapsed().as_secs(), job.attempt()), (3600, 1));
    job.done().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_lease_expires() {
    let node = node().await;
    send(&node, "jobs", NewRecord::new("slow")).await;
    let worker = || node.worker("jobs").lease(600 * SECOND).open();
    let first = worker().await.unwrap();
    let (stuck, began) = (first.next().await.unwrap().unwrap(), Instant::now());
    let second = worker().await.unwrap();
    let again = timeout(HOUR, second.next()).await.unwrap().unwrap().unwrap();
    assert!((600..660).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    assert_eq!(again.attempt(), 2);
    timeout(600 * SECOND, stuck.lost()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_call_gets_its_result_or_times_out() {
    let node = node().await;
    let (sender, worker) = (node.sender("a").open().await.unwrap(), node.worker("a").open().await.unwrap());
    let work = async { worker.next().await.unwrap().unwrap().done_with("pong").await.unwrap() };
    assert_eq!(tokio::join!(sender.call("ping").timeout(SECOND), work).0.unwrap().payload, "pong");
    drop(worker);
    let began = Instant::now();
    assert_eq!(sender.call("ping").timeout(HOUR).await.unwrap_err().kind(), ErrorKind::TimedOut);
    assert!(began.elapsed().abs_diff(HOUR) < 10 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn producers_and_cursors_continue() {
    let node = node().await;
    for run in 0..3 {
        let sender = node.sender("a").producer(ID).open().await.unwrap();
        assert_eq!(sender.producer().await.unwrap().next_sequence, run);
        sender.send(run.to_string()).await.unwrap();
        timeout(SECOND, sender.close()).await.unwrap().unwrap();
        let mut receiver = node.receiver("a").from(Start::Earliest).cursor("c").open().await.unwrap();
        assert_eq!(next(&mut receiver).await, run.to_string());
        receiver.commit(receiver.position().unwrap()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_pattern_receives_from_partitions_that_come_later() {
    let node = node().await;
    let mut receiver = node.receiver_of("shop/*").open().await.unwrap();
    let sender = node.sender("shop/orders").partitions(3).open().await.unwrap();
    for number in 0..3 {
        sender.send_to_partition(number, "x").await.unwrap();
        let received = timeout(SECOND, receiver.recv()).await.unwrap().unwrap().unwrap();
        assert_eq!(received.channel.as_str(), format!("shop/orders@{number}"));
    }
    assert_eq!(node.sender("shop/orders").partitioned().open().await.unwrap().count().get(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_new_receiver_gets_no_earlier_record_of_the_same_instant() {
    let node = node().await;
    let sender = node.sender("a").producer(ID).open().await.unwrap();
    sender.send_batch(["old"; 1000]).await.unwrap().unwrap().durable().await.unwrap();
    let (mut one, mut all) =
        (node.receiver("a").open().await.unwrap(), node.receiver_of("*").open().await.unwrap());
    sender.send("new").await.unwrap();
    assert_eq!(next(&mut one).await, "new");
    assert_eq!(all.recv().await.unwrap().unwrap().record.payload, "new");
}

#[tokio::test(start_paused = true)]
async fn records_age_with_the_time_of_the_runtime() {
    let node = node().await;
    let retention = Retention { max_age: Some(HOUR), ..Retention::default() };
    let sender = node.sender("a").retention(retention).open().await.unwrap();
    let oldest = async || next(&mut node.receiver("a").from(Start::Earliest).open().await.unwrap()).await;
    sender.send("old").await.unwrap();
    sleep(HOUR - SECOND).await;
    assert_eq!(oldest().await, "old");
    sender.send("new").await.unwrap();
    sleep(HOUR - SECOND).await;
    assert_eq!(oldest().await, "new");
}

#[tokio::test(start_paused = true)]
async fn nodes_share_nothing_but_their_streams() {
    let (first, second) = (node().await, node().await);
    send(&first, "a", NewRecord::new("x")).await;
    assert!(first.id() != second.id() && first.local_addr().is_none());
    assert_eq!(second.info("a").await.unwrap_err().kind(), ErrorKind::NoChannel);
    let (near, far) = tokio::io::duplex(1000);
    tokio::spawn(first.serve_stream(far, Side::Listener));
    let receiver = second.receiver("a").from(Start::Earliest).over(near, Side::Dialler);
    assert_eq!(next(&mut receiver.open().await.unwrap()).await, "x");
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_commits_the_rest_and_no_task_remains() {
    let (stopped, dropped) = (node().await, node().await);
    let sender = stopped.sender("a").producer(ID).durability(Durability::Os).open().await.unwrap();
    let sent = sender.send("x").await.unwrap();
    assert_eq!(stopped.shutdown(5 * SECOND).await.unwrap(), ShutdownReport::default());
    sent.durable().await.unwrap();
    assert_eq!(stopped.sender("a").open().await.unwrap_err().kind(), ErrorKind::Closed);
    send(&dropped, "a", NewRecord::new("x")).await;
    drop(dropped);
    sleep(SECOND).await;
    assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), 0);
}
