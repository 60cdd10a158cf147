//! Safe mode beside plain PUTs and JetStream with three replicas: `cargo bench -p netchan-benches --bench bucket`.
//!
//! Needs `minio` and `nats-server` on the PATH. The disk is that of `TMPDIR`. The method is in `benches/README.md`.

mod jetstream;
// As a dependency, the suite would have all of its scenarios optimised.
#[allow(dead_code, unreachable_pub, clippy::unwrap_used, reason = "it is the tests' module")]
#[path = "../../suite/src/minio.rs"]
mod minio;
#[allow(unreachable_pub, clippy::unwrap_used, reason = "it is the tests' module")]
#[path = "../../suite/src/ports.rs"]
mod ports;
#[allow(unreachable_pub, reason = "it is the tests' module")]
#[path = "../../suite/src/skip.rs"]
mod skip;

use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use netchan_store::bucket::{Bucket, Reply, Request};
use netchan_store_bucket::ObjectBucket;
use netchan_tokio::{BucketMode, BucketOptions, Node, Sender, Start};
use tempfile::TempDir;
use tokio::task::JoinSet;

use crate::jetstream::JetStream;
use crate::minio::Minio;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

static RECORD: [u8; 1024] = [b'x'; 1024];
const STREAM_BYTES: usize = 512 << 20;
const OBJECT_BYTES: usize = 8 << 20;
const PARALLEL_PUTS: usize = 8;
/// The pause before each record at low load: fewer than the ten entries a second that safe mode allows by default.
const PAUSE: Duration = Duration::from_millis(110);
/// Stands in for a disk that the node does not share with the server.
const MEMORY: &str = "/dev/shm";
const SAMPLES: usize = 21;
const PACED_SECONDS: usize = 4;

#[tokio::main]
async fn main() -> Result<()> {
    if !std::env::args().any(|argument| argument == "--bench") {
        return Ok(());
    }
    let mut rounds = Vec::new();
    for number in 1..=std::env::args().find_map(|argument| argument.parse().ok()).unwrap_or(5usize).max(1) {
        eprintln!("round {number}");
        rounds.push(round().await?);
    }
    for (row, (name, _)) in rounds[0].iter().enumerate() {
        let [lowest, median, highest] = spread(rounds.iter().map(|round| round[row].1).collect());
        println!("{name:<46} {median:>8.2} ({lowest:.2} to {highest:.2})");
    }
    Ok(())
}

/// Measures everything once, with new servers.
async fn round() -> Result<Vec<(&'static str, f64)>> {
    let minio = Minio::start().ok_or("minio is not on the PATH")?;
    let open = |prefix| netchan_store_bucket::open_with(&minio.url(prefix), minio.env());
    let safe = |prefix| open(prefix).map(|bucket| Some(BucketOptions::new(bucket).mode(BucketMode::Safe)));

    // A new server is slower.
    put_rate(&open("warm-up")?).await?;
    let plain = open("plain")?;
    let put_rate = put_rate(&plain).await?;
    let put_delay =
        delay(async |number| put(plain.clone(), format!("small/{number}"), RECORD[..].into()).await).await?;
    let disk = std::env::temp_dir();
    let publish_rate = publish_rate(safe("publish")?).await?;
    let (safe_rate, safe_delay) = rate_and_delay(&disk, safe("safe")?).await?;
    let (apart_rate, _) = rate_and_delay(Path::new(MEMORY), safe("apart")?).await?;
    let (local_rate, local_delay) = rate_and_delay(&disk, None).await?;
    let [one_entries, one_requests] = request_rates(safe("one")?, 1).await?;
    let [many_entries, many_requests] = request_rates(safe("many")?, 1000).await?;
    drop(minio);

    let mut jetstream = JetStream::start()?;
    let jetstream_delay = delay(async |_| jetstream.publish(&RECORD, 1)).await?;
    let (began, bytes) = (Instant::now(), STREAM_BYTES / 8);
    jetstream.publish(&RECORD, bytes / RECORD.len())?;
    let jetstream_rate = megabytes_per_second(bytes, began);
    Ok(vec![
        ("MB/s, plain PUTs", put_rate),
        ("MB/s, safe mode", safe_rate),
        ("  of plain PUTs", safe_rate / put_rate),
        ("MB/s, safe mode, no receiver", publish_rate),
        ("  of plain PUTs", publish_rate / put_rate),
        ("MB/s, safe mode, node's directory in memory", apart_rate),
        ("  of plain PUTs", apart_rate / put_rate),
        ("MB/s, without a bucket", local_rate),
        ("MB/s, JetStream with three replicas", jetstream_rate),
        ("acknowledgement, ms, small PUT", put_delay),
        ("acknowledgement, ms, safe mode", safe_delay),
        ("  in small PUTs", safe_delay / put_delay),
        ("acknowledgement, ms, without a bucket", local_delay),
        ("acknowledgement, ms, JetStream", jetstream_delay),
        ("entries/s, 1 channel", one_entries),
        ("entries/s, 1,000 channels", many_entries),
        ("requests/s, 1 channel", one_requests),
        ("requests/s, 1,000 channels", many_requests),
    ])
}

/// Returns the lowest, the median and the highest.
fn spread(mut values: Vec<f64>) -> [f64; 3] {
    values.sort_by(f64::total_cmp);
    [0, values.len() / 2, values.len() - 1].map(|index| values[index])
}

fn megabytes_per_second(bytes: usize, began: Instant) -> f64 {
    bytes as f64 / 1e6 / began.elapsed().as_secs_f64()
}

/// Returns the median milliseconds of `operation` at low load.
async fn delay(mut operation: impl AsyncFnMut(usize) -> Result<()>) -> Result<f64> {
    let mut times = Vec::new();
    for number in 0..SAMPLES {
        tokio::time::sleep(PAUSE).await;
        let began = Instant::now();
        operation(number).await?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
    }
    Ok(spread(times)[1])
}

async fn put(bucket: ObjectBucket, name: String, bytes: Bytes) -> Result<()> {
    let (done, reply) = tokio::sync::oneshot::channel();
    bucket.send(Request::Create { name, bytes }, Box::new(move |reply| drop(done.send(reply))));
    match reply.await? {
        Reply::Done => Ok(()),
        other => Err(format!("a PUT failed: {other:?}").into()),
    }
}

async fn put_rate(bucket: &ObjectBucket) -> Result<f64> {
    let object = Bytes::from(vec![b'x'; OBJECT_BYTES]);
    let began = Instant::now();
    let mut puts = JoinSet::new();
    for number in 0..STREAM_BYTES / OBJECT_BYTES {
        puts.spawn(put(bucket.clone(), format!("large/{number}"), object.clone()));
        if puts.len() == PARALLEL_PUTS {
            puts.join_next().await.ok_or("no PUT is running")???;
        }
    }
    puts.join_all().await.into_iter().collect::<Result<()>>()?;
    Ok(megabytes_per_second(STREAM_BYTES, began))
}

async fn start_node(parent: &Path, bucket: Option<BucketOptions>) -> Result<(TempDir, Node)> {
    let dir = tempfile::tempdir_in(parent)?;
    let builder = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0");
    Ok((dir, bucket.into_iter().fold(builder, |builder, bucket| builder.bucket(bucket)).start().await?))
}

async fn send_stream(sender: &Sender) -> Result<()> {
    for _ in 0..STREAM_BYTES / RECORD.len() {
        sender.send(&RECORD[..]).await?;
    }
    Ok(sender.flush().await?)
}

/// Returns the rate at which records become durable without a receiver.
async fn publish_rate(bucket: Option<BucketOptions>) -> Result<f64> {
    let (_dir, node) = start_node(&std::env::temp_dir(), bucket).await?;
    let sender = node.sender("stream").open().await?;
    let began = Instant::now();
    send_stream(&sender).await?;
    let rate = megabytes_per_second(STREAM_BYTES, began);
    node.shutdown(Duration::from_secs(10)).await?;
    Ok(rate)
}

/// Returns the rate of a stream to a receiver, and the delay of an acknowledgement.
async fn rate_and_delay(parent: &Path, bucket: Option<BucketOptions>) -> Result<(f64, f64)> {
    let (_dir, node) = start_node(parent, bucket).await?;
    let sender = node.sender("single").open().await?;
    let delay = delay(async |_| Ok(sender.send(&RECORD[..]).await?.durable().await?)).await?;

    let records = STREAM_BYTES / RECORD.len();
    let sender = node.sender("stream").open().await?;
    let other = Node::builder().start().await?;
    let address = node.local_addr().ok_or("the node does not listen")?;
    let mut receiver = other.receiver(format!("{address}/stream")).from(Start::Earliest).open().await?;
    let began = Instant::now();
    let receiving = tokio::spawn(async move {
        for _ in 0..records {
            receiver.recv().await?.ok_or("the channel has ended")?;
        }
        Result::Ok(())
    });
    send_stream(&sender).await?;
    receiving.await??;
    let rate = megabytes_per_second(STREAM_BYTES, began);
    node.shutdown(Duration::from_secs(10)).await?;
    Ok((rate, delay))
}

/// Returns the entries, and all requests, a second at a steady load.
async fn request_rates(bucket: Option<BucketOptions>, channels: usize) -> Result<[f64; 2]> {
    let (_dir, node) = start_node(&std::env::temp_dir(), bucket).await?;
    let opening: JoinSet<_> = (0..channels).map(|number| node.sender(format!("c{number}")).open()).collect();
    let senders = opening.join_all().await.into_iter().collect::<std::result::Result<Vec<_>, _>>()?;
    // Uses up the entries that are allowed at once after a pause.
    send_paced(&senders, 1).await?;
    let status = || node.own_bucket_status().ok_or("the node has no bucket");
    let (before, began) = (status()?, Instant::now());
    send_paced(&senders, PACED_SECONDS).await?;
    let (after, seconds) = (status()?, began.elapsed().as_secs_f64());
    node.shutdown(Duration::from_secs(10)).await?;
    Ok([after.journal_puts - before.journal_puts, after.requests - before.requests]
        .map(|count| count as f64 / seconds))
}

/// Sends 1,000 records a second to the channels in turn, and waits until they are durable.
async fn send_paced(senders: &[Sender], seconds: usize) -> Result<()> {
    let mut ticks = tokio::time::interval(Duration::from_millis(1));
    for sender in senders.iter().cycle().take(1000 * seconds) {
        ticks.tick().await;
        sender.send(&RECORD[..]).await?;
    }
    for sender in senders {
        sender.flush().await?;
    }
    Ok(())
}
