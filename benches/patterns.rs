//! Delay and memory of one pattern over many channels: `cargo bench -p netchan-benches --bench patterns [-- WORD]`.
//!
//! The node and the receiver are processes of their own, connected by loopback TCP. The node sends 2,000 records of 100 bytes per
//! second, to one channel after the other. A delay lasts from `send` to `recv`. WORD selects the cases that have it in their name.

use std::error::Error;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use netchan_tokio::{Durability, Node, Start};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The time between two records.
const INTERVAL: Duration = Duration::from_micros(500);
const SIZE: usize = 100;
/// Records of a channel with a backlog: more than its window.
const BACKLOG: usize = 1000;

/// Channels, records, and how they are sent and received.
const CASES: &[(usize, usize, &str)] = &[
    (1, 10_000, "sync"),
    (1000, 10_000, "sync"),
    (10_000, 30_000, "sync"),
    (1, 10_000, "os"),
    (1000, 10_000, "os"),
    (10_000, 30_000, "os"),
    (10_000, 30_000, "merged"),
    (10_000, 10_000 * BACKLOG, "backlog"),
];
/// Without `cargo bench`, only a check that it works.
const CHECKS: &[(usize, usize, &str)] = &[(3, 30, "merged"), (3, 30, "backlog")];

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["node", channels, records, how] => return send(channels.parse()?, records.parse()?, how).await,
        ["receiver", address, records, how] => return receive(address, records.parse()?, how).await,
        _ => {}
    }
    let word = arguments.iter().find(|argument| !argument.starts_with('-')).unwrap_or(&"");
    let cases = if arguments.contains(&"--bench") { CASES } else { CHECKS };
    for (channels, records, how) in cases.iter().filter(|(.., how)| how.contains(word)) {
        println!("{channels} channels, {how}:");
        run(["node", &channels.to_string(), &records.to_string(), how])?;
    }
    Ok(())
}

/// Runs this program in another role.
fn run(arguments: [&str; 4]) -> std::io::Result<()> {
    let status = Command::new(std::env::current_exe()?).args(arguments).status()?;
    status.success().then_some(()).ok_or_else(|| std::io::Error::other(format!("{}: {status}", arguments[0])))
}

async fn send(channels: usize, records: usize, how: &str) -> Result<()> {
    // Not in /tmp, which may be in memory.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let node = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").start().await?;
    let durability = if how == "sync" { Durability::Sync } else { Durability::Os };
    let (stored, live) = if how == "backlog" { (records / channels, 0) } else { (1, records) };
    let mut senders = Vec::new();
    for number in 0..channels {
        let sender = node.sender(format!("logs/{number}")).durability(durability).open().await?;
        for _ in 0..stored {
            sender.send(&[0; SIZE][..]).await?;
        }
        sender.flush().await?;
        senders.push(sender);
    }
    let before = peak_memory();
    let (address, how) = (node.local_addr().ok_or("the node listens")?.to_string(), how.to_owned());
    let receiver = std::thread::spawn(move || run(["receiver", &address, &records.to_string(), &how]));
    for sender in senders.iter().take(live) {
        sender.wait_until_ready(1).await?;
    }
    let mut due = Instant::now();
    for sender in senders.iter().cycle().take(live) {
        // The runtime's timer only has milliseconds. This thread runs no other task.
        due += INTERVAL;
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        let mut payload = [0; SIZE];
        payload[..16].copy_from_slice(&micros()?.to_le_bytes());
        sender.send(&payload[..]).await?;
    }
    receiver.join().map_err(|_| "a thread panicked")??;
    let files = std::fs::read_dir("/dev/fd")?.count();
    println!("  node: {}, before the receiver {before}; {files} descriptors", peak_memory());
    Ok(())
}

async fn receive(address: &str, records: usize, how: &str) -> Result<()> {
    let node = Node::builder().start().await?;
    let began = Instant::now();
    let builder = node.receiver_of(format!("{address}/logs/*"));
    let builder = match how {
        "merged" => builder.merge_by_time(Duration::ZERO),
        "backlog" => builder.from(Start::Earliest),
        _ => builder,
    };
    let mut receiver = builder.open().await?;
    let opened = began.elapsed();
    let (mut delays, mut left) = (Vec::new(), records);
    while left > 0 {
        let payload = receiver.recv().await?.ok_or("the receiver has ended")?.record.payload;
        let sent = u128::from_le_bytes(payload[..16].try_into()?);
        if sent > 0 {
            delays.push(micros()?.saturating_sub(sent));
        }
        left -= usize::from(sent > 0 || how == "backlog");
    }
    delays.sort_unstable();
    match delays.len() {
        0 => println!("  {:.2} M records/s", records as f64 / began.elapsed().as_secs_f64() / 1e6),
        count => println!("  delay: median {} µs, p99 {} µs", delays[count / 2], delays[count * 99 / 100]),
    }
    println!("  receiver: {}; open after {opened:.0?}", peak_memory());
    Ok(())
}

fn micros() -> Result<u128> {
    Ok(SystemTime::UNIX_EPOCH.elapsed()?.as_micros())
}

/// The most memory that this process has had resident. Only Linux tells.
fn peak_memory() -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let kib =
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse().ok());
    kib.map_or_else(|| "unknown memory".to_owned(), |kib: u64| format!("{} MiB", kib >> 10))
}
