//! Windows over a long round trip, in paused time.
#![allow(clippy::unwrap_used)]

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use netchan_tokio::{Node, Receiver, ReceiverBuilder, Retention, Settings, Side, Start, WhenFull};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::time::{Instant, sleep, sleep_until};

const ROUND_TRIP: Duration = Duration::from_millis(50);
const MIB: usize = 1 << 20;
/// Sixteen of these are nearly a MiB.
static RECORD: [u8; 65_000] = [7; 65_000];

/// A node with channels, and a client half a round trip away.
struct Apart {
    far: Node,
    near: Node,
    /// The bytes that the far node has sent.
    sent: Arc<AtomicUsize>,
}

impl Apart {
    /// The far node has these channels, with so many MiB each.
    async fn with(channels: &[&str], mib: usize) -> Apart {
        let far = Node::builder().in_memory().start().await.unwrap();
        for name in channels {
            let sender = far.sender(name).open().await.unwrap();
            sender.send_batch(std::iter::repeat_n(&RECORD, 16 * mib)).await.unwrap();
            sender.flush().await.unwrap();
        }
        Apart { far, near: Node::builder().in_memory().start().await.unwrap(), sent: Arc::default() }
    }

    async fn max_window(self, mib: u64) -> Apart {
        Apart { near: Node::builder().in_memory().max_window(mib << 20).start().await.unwrap(), ..self }
    }

    fn connector(&self) -> impl FnMut() -> std::future::Ready<io::Result<DuplexStream>> + use<> {
        let (far, sent) = (self.far.clone(), Arc::clone(&self.sent));
        move || {
            let ((client, one), (server, other)) = (duplex(MIB), duplex(MIB));
            let (one, other) = (split(one), split(other));
            tokio::spawn(delay(one.0, other.1, Arc::default()));
            tokio::spawn(delay(other.0, one.1, Arc::clone(&sent)));
            tokio::spawn(far.serve_stream(server, Side::Listener));
            std::future::ready(Ok(client))
        }
    }

    fn receiver(&self) -> ReceiverBuilder {
        self.near.receiver("a").from(Start::Earliest).connect_with(self.connector())
    }

    /// The MiB, rounded, that the far node sends beyond `records` while nobody reads.
    async fn ahead_of(&self, records: usize) -> usize {
        sleep(10 * ROUND_TRIP).await;
        (self.sent.load(Ordering::Relaxed) - records * RECORD.len() + MIB / 2) / MIB
    }
}

async fn delay(mut from: ReadHalf<DuplexStream>, mut to: WriteHalf<DuplexStream>, count: Arc<AtomicUsize>) {
    let (queue, mut queued) = tokio::sync::mpsc::unbounded_channel::<(Instant, Vec<u8>)>();
    tokio::spawn(async move {
        while let Some((due, bytes)) = queued.recv().await {
            sleep_until(due).await;
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    });
    let mut buffer = vec![0; MIB];
    while let Ok(len @ 1..) = from.read(&mut buffer).await {
        count.fetch_add(len, Ordering::Relaxed);
        let _ = queue.send((Instant::now() + ROUND_TRIP / 2, buffer[..len].to_vec()));
    }
}

async fn read(receiver: &mut Receiver, records: usize) {
    for _ in 0..records {
        receiver.recv().await.unwrap().unwrap();
    }
}

async fn round_trips(work: impl Future) -> u128 {
    let began = Instant::now();
    work.await;
    began.elapsed().as_millis() / ROUND_TRIP.as_millis()
}

/// NC-FLW-015
#[tokio::test(start_paused = true)]
async fn the_window_of_a_quick_receiver_grows_to_its_limit_and_shrinks_when_it_slows_down() {
    let apart = Apart::with(&["a"], 52).await.max_window(8).await;
    let mut receiver = apart.receiver().open().await.unwrap();
    let took = round_trips(read(&mut receiver, 640)).await;
    assert!(took <= 8, "{took}");
    assert!((7..=8).contains(&apart.ahead_of(640).await));
    for _ in 0..140 {
        read(&mut receiver, 1).await;
        sleep(ROUND_TRIP).await;
    }
    assert_eq!(apart.ahead_of(780).await, 1);
}

/// NC-FLW-015
#[tokio::test(start_paused = true)]
async fn by_default_a_window_grows_to_32_mib() {
    let apart = Apart::with(&["a"], 110).await;
    let mut receiver = apart.receiver().open().await.unwrap();
    read(&mut receiver, 1120).await;
    let ahead = apart.ahead_of(1120).await;
    assert!((31..=32).contains(&ahead), "{ahead}");
}

/// NC-FLW-016
#[tokio::test(start_paused = true)]
async fn a_slow_receiver_and_one_with_a_fixed_window_keep_theirs() {
    for is_fixed in [false, true] {
        let apart = Apart::with(&["a"], 12).await;
        let builder = if is_fixed { apart.receiver().window(MIB as u64) } else { apart.receiver() };
        let mut receiver = builder.open().await.unwrap();
        for _ in 0..8 {
            read(&mut receiver, 16).await;
            sleep(if is_fixed { Duration::ZERO } else { 3 * ROUND_TRIP }).await;
        }
        assert!(apart.ahead_of(128).await <= 1, "{is_fixed}");
    }
}

/// NC-FLW-018
#[tokio::test(start_paused = true)]
async fn the_windows_of_a_pattern_grow_within_their_shared_limit_unless_it_merges() {
    for (merges, limit, expected) in [(false, 8, 11..=18), (false, 24, 19..=26), (true, 32, 2..=4)] {
        let apart = Apart::with(&["a", "b", "c", "d"], 20).await.max_window(limit).await;
        let builder = apart.near.receiver_of("*").from(Start::Earliest).connect_with(apart.connector());
        let builder = if merges { builder.merge_by_time(Duration::ZERO) } else { builder };
        let mut receiver = builder.open().await.unwrap();
        let records = if merges { 160 } else { 800 };
        for _ in 0..records {
            receiver.recv().await.unwrap().unwrap();
        }
        let ahead = apart.ahead_of(records).await;
        assert!(expected.contains(&ahead), "{merges}: {ahead}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_window_of_a_publisher_grows() {
    let apart = Apart::with(&[], 0).await;
    let sender = apart.near.sender("a").connect_with(apart.connector()).open().await.unwrap();
    let took = round_trips(async {
        sender.send_batch(std::iter::repeat_n(&RECORD, 640)).await.unwrap();
        sender.flush().await.unwrap();
    })
    .await;
    assert!(took <= 14, "{took}");
    assert_eq!(apart.far.info("a").await.unwrap().next.0, 640);
}

/// NC-FLW-019
#[tokio::test(start_paused = true)]
async fn a_publisher_keeps_more_than_8_mib_unless_its_limit_forbids_it() {
    for (limit, expected) in [(32, 1..=4), (4, 7..=10)] {
        let apart = Apart::with(&[], 0).await.max_window(limit).await;
        let sender = apart.near.sender("a").connect_with(apart.connector()).open().await.unwrap();
        let send_64_mib = async || {
            sender.send_batch(std::iter::repeat_n(&RECORD, 1024)).await.unwrap();
            sender.flush().await.unwrap();
        };
        send_64_mib().await;
        let took = round_trips(send_64_mib()).await;
        assert!(expected.contains(&took), "{limit}: {took}");
    }
}

/// The node stops reading, so the sender's PING waits behind its window.
#[tokio::test(start_paused = true)]
async fn a_publisher_with_a_grown_window_outwaits_a_full_channel() {
    let apart = Apart::with(&[], 0).await;
    let full = Retention { ceiling: Some(12 << 20), when_full: WhenFull::Block, ..Retention::default() };
    let builder = apart.near.sender("a").retention(full).give_up_after(Duration::from_secs(10));
    let sender = builder.connect_with(apart.connector()).open().await.unwrap();
    let sending = tokio::spawn(async move {
        sender.send_batch(std::iter::repeat_n(&RECORD, 480)).await?;
        sender.flush().await
    });
    sleep(Duration::from_secs(120)).await;
    assert!(!sending.is_finished(), "{:?}", sending.await);
    apart.far.change("a", Settings::default().ceiling(None)).await.unwrap();
    sending.await.unwrap().unwrap();
    assert_eq!(apart.far.info("a").await.unwrap().next.0, 480);
}

/// NC-LIM-014
#[tokio::test(start_paused = true)]
async fn publishers_of_large_records_do_not_keep_each_other_waiting() {
    let apart = Apart::with(&[], 0).await;
    let send = async |size| {
        let sender = apart.near.sender("a").connect_with(apart.connector()).open().await.unwrap();
        sender.send_batch(std::iter::repeat_n(vec![7; size], 20 * MIB / size)).await.unwrap();
        sender.flush().await.unwrap();
    };
    let took = round_trips(async { tokio::join!(send(2 * MIB), send(2 * MIB), send(10 * MIB)) }).await;
    assert!(took <= 40, "{took}");
    assert_eq!(apart.far.info("a").await.unwrap().next.0, 22);
}

/// NC-WRK-029
#[tokio::test(start_paused = true)]
async fn a_quick_worker_gets_jobs_ahead_and_credit_for_its_results() {
    let apart = Apart::with(&[], 0).await;
    let jobs = apart.far.sender("jobs").open().await.unwrap();
    jobs.send_batch(std::iter::repeat_n("job", 1000)).await.unwrap();
    jobs.seal().await.unwrap();
    let worker = apart.near.worker("jobs").connect_with(apart.connector()).open().await.unwrap();
    // With the first window, the results alone would need 60 round trips.
    let took = round_trips(worker.run(1, async |_| io::Result::Ok(vec![0; 4000]))).await;
    assert!(took <= 35, "{took}");
    assert_eq!(apart.far.info("jobs.results").await.unwrap().next.0, 1000);
}
