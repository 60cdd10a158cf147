//! A shutdown right after sending, on one thread: no task of the node has run in between.
#![allow(clippy::unwrap_used)]

use std::future::poll_fn;
use std::path::Path;
use std::sync::mpsc;
use std::task::Poll;
use std::time::Duration;

use netchan_tokio::{
    Durability, ErrorKind, NewRecord, Node, NodeBuilder, ProducerId, SenderBuilder, Sent, ShutdownReport,
    Side,
};
use tokio::net::TcpListener;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

/// Longer than any step takes on a slow and busy machine.
const LONG: Duration = Duration::from_secs(30);
const MODES: [Durability; 3] = [Durability::Sync, Durability::Interval, Durability::Os];
const RECORDS: u64 = 100;

fn shared(dir: &Path) -> NodeBuilder {
    Node::builder().data_dir(dir).shared(cfg!(unix))
}

async fn send(sender: SenderBuilder) -> Vec<Sent> {
    let (sender, mut sent) = (sender.open().await.unwrap(), Vec::new());
    for number in 0..RECORDS {
        sent.push(sender.send(number.to_string()).await.unwrap());
    }
    sent
}

async fn send_partitioned(sender: SenderBuilder) -> Vec<Sent> {
    let (sender, mut sent) = (sender.partitions(3).open().await.unwrap(), Vec::new());
    for number in 0..RECORDS {
        sent.push(sender.send(NewRecord::new("x").key(number.to_string())).await.unwrap());
    }
    sent
}

/// The number of records in all channels.
async fn stored(dir: &Path) -> u64 {
    let node = shared(dir).start().await.unwrap();
    node.channels("").await.unwrap().iter().map(|channel| channel.next.0).sum()
}

async fn assert_shutdown_stores(node: &Node, sent: Vec<Sent>, dir: &Path) {
    assert_eq!(node.shutdown(LONG).await.unwrap(), ShutdownReport::default());
    for sent in sent {
        sent.durable().await.unwrap();
    }
    assert_eq!(stored(dir).await, RECORDS);
}

/// `place` gets the holder of a data directory, and returns a node with its sender to that directory.
async fn check(place: impl AsyncFn(&Node, &Path) -> (Node, SenderBuilder)) {
    for (durability, is_partitioned) in MODES.into_iter().flat_map(|mode| [(mode, false), (mode, true)]) {
        let dir = tempfile::tempdir().unwrap();
        let holder = shared(dir.path()).listen("127.0.0.1:0").start().await.unwrap();
        let (node, sender) = place(&holder, dir.path()).await;
        let sender = sender.durability(durability).interval(Duration::from_secs(3600));
        let sent = if is_partitioned { send_partitioned(sender).await } else { send(sender).await };
        assert_shutdown_stores(&node, sent, dir.path()).await;
    }
}

fn target(holder: &Node) -> String {
    format!("{}/a", holder.local_addr().unwrap())
}

#[tokio::test]
async fn the_holder_stores_all() {
    check(async |holder, _| (holder.clone(), holder.sender("a"))).await;
}

#[tokio::test]
async fn a_producer_in_the_holder_stores_all() {
    check(async |holder, _| (holder.clone(), holder.sender("a").producer(ProducerId([7; 16])))).await;
}

#[tokio::test]
async fn a_sender_to_its_own_port_stores_all() {
    check(async |holder, _| (holder.clone(), holder.sender(target(holder)))).await;
}

#[tokio::test]
#[cfg_attr(windows, ignore = "shares a data directory")]
async fn a_second_program_stores_all() {
    for is_guest in [false, true] {
        check(async |_, dir| {
            let node = shared(dir).guest(is_guest).start().await.unwrap();
            (node.clone(), node.sender("a"))
        })
        .await;
    }
}

#[tokio::test]
#[cfg_attr(windows, ignore = "shares a data directory")]
async fn a_remote_sender_stores_all() {
    check(async |holder, _| {
        let node = Node::builder().start().await.unwrap();
        (node.clone(), node.sender(target(holder)))
    })
    .await;
}

#[tokio::test]
#[cfg_attr(windows, ignore = "shares a data directory")]
async fn a_sender_with_its_own_transport_stores_all() {
    check(async |holder, _| {
        let (node, holder) = (Node::builder().start().await.unwrap(), holder.clone());
        let connect = move || {
            let (near, far) = tokio::io::duplex(1000);
            tokio::spawn(holder.serve_stream(far, Side::Listener));
            async { Ok(near) }
        };
        (node.clone(), node.sender("a").connect_with(connect))
    })
    .await;
}

#[tokio::test]
#[cfg_attr(windows, ignore = "shares a data directory")]
async fn a_sender_by_name_stores_all() {
    for (durability, is_beside) in MODES.into_iter().flat_map(|mode| [(mode, false), (mode, true)]) {
        let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let holder = shared(dir.path()).listen("127.0.0.1:0").join([""; 0]).start().await.unwrap();
        holder.sender("a").durability(durability).open().await.unwrap();
        let node = shared(if is_beside { dir.path() } else { other.path() });
        let node = node.join([holder.local_addr().unwrap().to_string()]).start().await.unwrap();
        while node.list_members("a").await.unwrap().is_empty() {
            tokio::task::yield_now().await;
        }
        assert_shutdown_stores(&node, send(node.sender("a").in_cluster()).await, dir.path()).await;
    }
}

#[test]
#[cfg_attr(windows, ignore = "shares a data directory")]
fn a_second_program_takes_over_from_a_holder_that_has_just_ended() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    for durability in MODES {
        let (dir, first, second) = (tempfile::tempdir().unwrap(), runtime(), runtime());
        let holder = first.block_on(shared(dir.path()).start()).unwrap();
        // It needs no port for that.
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let node = shared(dir.path()).listen(taken.local_addr().unwrap().to_string());
        let node = second.block_on(node.start()).unwrap();
        let sent = second.block_on(send(node.sender("a").durability(durability)));
        first.block_on(holder.shutdown(LONG)).unwrap();
        second.block_on(assert_shutdown_stores(&node, sent, dir.path()));
    }
}

#[tokio::test]
async fn a_failed_write_is_the_error_of_each_shutdown() {
    let dir = tempfile::tempdir().unwrap();
    let node = shared(dir.path()).start().await.unwrap();
    let sender = node.sender("doomed").segment_bytes(8 << 10).open().await.unwrap();
    sender.send(vec![0; 6000]).await.unwrap().durable().await.unwrap();
    // The next segment cannot be created.
    std::fs::remove_dir_all(dir.path().join("channels")).unwrap();
    sender.send(vec![0; 6000]).await.unwrap();
    for _ in 0..2 {
        let error = node.shutdown(LONG).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Poisoned && error.to_string().contains("doomed"), "{error}");
    }
    assert!(shared(dir.path()).start().await.unwrap().is_holder());
}

async fn begin_shutdown(node: &Node, deadline: Duration) {
    let mut shutdown = node.shutdown(deadline);
    assert!(poll_fn(|cx| Poll::Ready(shutdown.as_mut().poll(cx))).await.is_pending());
}

#[tokio::test]
#[cfg_attr(windows, ignore = "shares a data directory")]
async fn a_dropped_shutdown_stores_all_and_closes_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let node = shared(dir.path()).start().await.unwrap();
    let next = shared(dir.path()).start().await.unwrap();
    send(node.sender("a").producer(ProducerId([7; 16]))).await;
    begin_shutdown(&node, LONG).await;
    tokio::time::timeout(LONG, async { while !next.hold().await.unwrap() {} }).await.unwrap();
    assert_eq!(stored(dir.path()).await, RECORDS);
}

#[tokio::test]
async fn the_earliest_deadline_counts_and_each_call_reports_the_records_that_are_left() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let node = Node::builder().start().await.unwrap();
    send(node.sender(format!("{}/a", silent.local_addr().unwrap()))).await;
    let both = async { tokio::join!(node.shutdown(Duration::MAX), node.shutdown(Duration::from_millis(50))) };
    let (first, second) = tokio::time::timeout(LONG, both).await.unwrap();
    let reports = [first, second, node.shutdown(LONG).await];
    assert_eq!(reports.map(records_left), [RECORDS; 3]);
}

fn records_left(shutdown: Result<ShutdownReport, netchan_tokio::Error>) -> u64 {
    shutdown.unwrap_err().shutdown_report().unwrap().records
}

struct Warnings(mpsc::Sender<String>);

impl<S: tracing::Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() == tracing::Level::WARN {
            let _ = self.0.send(format!("{event:?}"));
        }
    }
}

#[tokio::test]
#[cfg_attr(windows, ignore = "shares a data directory")]
async fn refused_records_are_reported_and_logged() {
    let (warnings, logged) = mpsc::channel();
    tracing::subscriber::set_global_default(tracing_subscriber::registry().with(Warnings(warnings))).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let (_holder, node) =
        (shared(dir.path()).start().await.unwrap(), shared(dir.path()).start().await.unwrap());
    send(node.sender("absent").create(false)).await;
    assert_eq!(records_left(node.shutdown(LONG).await), RECORDS);
    assert!(logged.try_iter().any(|line| line.contains("absent") && line.contains("records: 100")));
}

/// A second program whose last record is written. The holder has just synced, and waits a second until it does so again.
async fn before_a_sync(dir: &Path) -> (Node, Node, netchan_tokio::Sender, Vec<Sent>) {
    let (holder, node) = (shared(dir).start().await.unwrap(), shared(dir).start().await.unwrap());
    let sender = node.sender("a").durability(Durability::Os).open().await.unwrap();
    let mut sent = Vec::new();
    for _ in 0..RECORDS {
        sent.push(sender.send("x").await.unwrap());
        sent.last().unwrap().written().await.unwrap();
    }
    (holder, node, sender, sent)
}

#[tokio::test]
#[cfg_attr(windows, ignore = "shares a data directory")]
async fn records_become_durable_whose_holder_ended_after_writing_them() {
    let dir = tempfile::tempdir().unwrap();
    let (holder, node, _sender, sent) = before_a_sync(dir.path()).await;
    holder.shutdown(LONG).await.unwrap();
    assert_shutdown_stores(&node, sent, dir.path()).await;
}
