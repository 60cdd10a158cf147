//! Compares the rates of plain records, of patterns, of awaited writes and of jobs with those of a release, and appends with batches.
//! `benches/beside` builds it with that release; otherwise this build stands on both sides, which shows the noise.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

#[cfg(not(released))]
use netchan_tokio as released;
use tokio::task::JoinSet;

type Outcome<T> = Result<T, Box<dyn Error>>;

const RECORD: &[u8] = &[7; 100];
const RECORDS: u32 = 2_000_000;
/// The batches or appends of one round, each of 100 records.
const BATCHES: u32 = 500;
const ROUNDS: usize = 41;
/// The channels that a pattern matches. Together they hold `RECORDS`.
const MATCHES: u32 = 100;
/// Writers that each wait for their record, and the records that each sends in a round.
const WRITERS: u32 = 64;
const WRITES: u32 = 1000;
/// Each of these opens and closes up to 10,000 channels.
const AWAITED_ROUNDS: usize = 15;
/// The jobs of one round, and its calls.
const JOBS: u32 = 50_000;
const CALLS: u32 = 320;
const DEADLINE: Duration = Duration::from_secs(60);

/// Runs `$body` with a sender into a new channel, another node, and the channel's address.
macro_rules! with_channel {
    ($netchan:ident, $is_remote:expr, |$sender:ident, $other:ident, $target:ident| $body:block) => {{
        let dir = tempfile::tempdir()?;
        let node = $netchan::Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").start().await?;
        let $other = $netchan::Node::builder().start().await?;
        let $target = format!("{}/log", node.local_addr().ok_or("not listening")?);
        let $sender = if $is_remote { $other.sender(&$target) } else { node.sender("log") }.open().await?;
        $sender.info().await?;
        let rates = $body;
        $other.shutdown(DEADLINE).await?;
        node.shutdown(DEADLINE).await?;
        Ok(rates)
    }};
}

/// The rates of sending until all is durable, and of receiving that over TCP.
macro_rules! plain {
    ($netchan:ident, $is_remote:expr) => {
        with_channel!($netchan, $is_remote, |sender, other, target| {
            let began = Instant::now();
            for _ in 0..RECORDS {
                sender.send(RECORD).await?;
            }
            sender.flush().await?;
            let sending = rate(RECORDS, began);
            let mut receiver = other.receiver(&target).from($netchan::Start::Earliest).open().await?;
            let began = Instant::now();
            for _ in 0..RECORDS {
                std::hint::black_box(receiver.recv().await?.ok_or("sealed")?);
            }
            [sending, rate(RECORDS, began)]
        })
    };
}

/// The rate of batches that `$store` makes durable one after another.
macro_rules! batches {
    ($netchan:ident, $is_remote:expr, |$sender:ident| $store:expr) => {
        with_channel!($netchan, $is_remote, |$sender, other, target| {
            let began = Instant::now();
            for _ in 0..BATCHES {
                $store.await?;
            }
            [rate(100 * BATCHES, began)]
        })
    };
}

/// The rate at which a pattern receives the channels in `$dir` over TCP.
macro_rules! pattern {
    ($netchan:ident, $dir:expr) => {{
        let node = $netchan::Node::builder().data_dir($dir.path()).listen("127.0.0.1:0").start().await?;
        let other = $netchan::Node::builder().start().await?;
        let target = format!("{}/c/*", node.local_addr().ok_or("not listening")?);
        let began = Instant::now();
        let mut receiver = other.receiver_of(&target).from($netchan::Start::Earliest).open().await?;
        for _ in 0..RECORDS {
            std::hint::black_box(receiver.recv().await?.ok_or("sealed")?);
        }
        let rates = [rate(RECORDS, began)];
        other.shutdown(DEADLINE).await?;
        node.shutdown(DEADLINE).await?;
        Ok(rates)
    }};
}

/// The rate of writers that each wait until their record is durable, and take the channels in `$dir` in turn.
macro_rules! awaited {
    ($netchan:ident, $dir:expr, $channels:expr) => {{
        let node = $netchan::Node::builder().data_dir($dir.path()).start().await?;
        let mut senders = Vec::new();
        for channel in 0..$channels {
            senders.push(node.sender(format!("c{channel}")).open().await?);
        }
        let senders = Arc::new(senders);
        let began = Instant::now();
        let mut writers = JoinSet::new();
        for writer in 0..WRITERS {
            let senders = Arc::clone(&senders);
            writers.spawn(async move {
                for write in 0..WRITES {
                    let sender = &senders[(write * WRITERS + writer) as usize % senders.len()];
                    sender.send(RECORD).await?.durable().await?;
                }
                Ok::<(), $netchan::Error>(())
            });
        }
        writers.join_all().await.into_iter().collect::<Result<(), _>>()?;
        let rates = [rate(WRITERS * WRITES, began)];
        node.shutdown(DEADLINE).await?;
        Ok(rates)
    }};
}

/// The rates of jobs without and with a result, and of stored calls by one caller and by 16. The worker is connected by TCP.
macro_rules! jobs {
    ($netchan:ident) => {
        with_channel!($netchan, false, |sender, other, target| {
            let worker = other.worker(&target).open().await?;
            let mut rates = [0.0; 4];
            for (index, has_result) in [(0, false), (1, true)] {
                let began = Instant::now();
                for _ in 0..JOBS {
                    sender.send(RECORD).await?;
                }
                let mut answers = Vec::new();
                for _ in 0..JOBS {
                    let job = worker.next().await?.ok_or("sealed")?;
                    answers.push(if has_result { job.done_with(RECORD) } else { job.done() });
                }
                for answer in answers {
                    answer.await?;
                }
                rates[index] = rate(JOBS, began);
            }
            tokio::spawn(worker.run(16, |job| async move { Ok::<_, String>(job.payload.clone()) }));
            for (index, count) in [(2, 1), (3, 16)] {
                let began = Instant::now();
                let mut callers = JoinSet::new();
                for sender in std::iter::repeat_n(sender.clone(), count) {
                    callers.spawn(async move {
                        for _ in 0..CALLS {
                            sender.call(RECORD).await?;
                        }
                        Ok::<(), $netchan::Error>(())
                    });
                }
                callers.join_all().await.into_iter().collect::<Result<(), _>>()?;
                rates[index] = rate(CALLS * count as u32, began);
            }
            rates
        })
    };
}

/// Returns a directory with the channels for a pattern. The release writes them, so that both sides can read them.
async fn matches() -> Outcome<tempfile::TempDir> {
    let dir = tempfile::tempdir()?;
    let node = released::Node::builder().data_dir(dir.path()).start().await?;
    for channel in 0..MATCHES {
        let sender = node.sender(format!("c/{channel}")).open().await?;
        for _ in 0..RECORDS / MATCHES {
            sender.send(RECORD).await?;
        }
        sender.flush().await?;
    }
    node.shutdown(DEADLINE).await?;
    Ok(dir)
}

fn rate(records: u32, began: Instant) -> f64 {
    f64::from(records) / began.elapsed().as_secs_f64()
}

fn quartiles(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    [1, 2, 3].map(|quarter| values[values.len() * quarter / 4])
}

/// Measures both sides in turns, and prints the medians of their rates and of the ratios.
async fn compare<const N: usize>(
    place: &str,
    count: usize,
    names: [&str; N],
    ours: impl AsyncFn() -> Outcome<[f64; N]>,
    theirs: impl AsyncFn() -> Outcome<[f64; N]>,
) -> Outcome<()> {
    let mut rounds = Vec::new();
    for round in 0..count {
        rounds.push(if round % 2 == 0 {
            [ours().await?, theirs().await?]
        } else {
            let first = theirs().await?;
            [ours().await?, first]
        });
    }
    for (index, name) in names.into_iter().enumerate() {
        let [ours, theirs] = [0, 1].map(|side| quartiles(rounds.iter().map(|round| round[side][index]))[1]);
        let [low, median, high] = quartiles(rounds.iter().map(|[ours, theirs]| ours[index] / theirs[index]));
        println!(
            "{place}, {name}: {ours:.0} and {theirs:.0} records/s, ratio {median:.2} (quartiles {low:.2} to {high:.2})"
        );
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let (places, wanted) =
        ([("local sender", false), ("remote sender", true)], std::env::args().nth(1).unwrap_or_default());
    for (place, is_remote) in places.into_iter().filter(|(place, _)| place.starts_with(&wanted)) {
        compare(
            place,
            ROUNDS,
            ["send", "recv"],
            async || plain!(netchan_tokio, is_remote),
            async || plain!(released, is_remote),
        )
        .await?;
        let appends = async || batches!(netchan_tokio, is_remote, |sender| sender.append([RECORD; 100]));
        let flushes = async || {
            batches!(released, is_remote, |sender| {
                sender.send_batch([RECORD; 100]).await?;
                sender.flush()
            })
        };
        compare(place, ROUNDS, ["append beside send_batch with flush"], appends, flushes).await?;
    }
    if "pattern".starts_with(&wanted) {
        let [our_dir, their_dir] = [matches().await?, matches().await?];
        let ours = async || pattern!(netchan_tokio, our_dir);
        let theirs = async || pattern!(released, their_dir);
        compare("pattern", ROUNDS, [&format!("{MATCHES} channels")], ours, theirs).await?;
    }
    if "jobs".starts_with(&wanted) {
        let names = ["without results", "with results", "calls of one caller", "calls of 16 callers"];
        compare("jobs", AWAITED_ROUNDS, names, async || jobs!(netchan_tokio), async || jobs!(released))
            .await?;
    }
    for channels in [1, 100, 10_000].into_iter().filter(|_| "awaited".starts_with(&wanted)) {
        let [our_dir, their_dir] = [tempfile::tempdir()?, tempfile::tempdir()?];
        let ours = async || awaited!(netchan_tokio, our_dir, channels);
        let theirs = async || awaited!(released, their_dir, channels);
        compare("awaited writes", AWAITED_ROUNDS, [&format!("{channels} channels")], ours, theirs).await?;
    }
    Ok(())
}
