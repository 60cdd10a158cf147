//! A node is killed while others transfer between accounts, and put and delete keys. Its index files are then tampered with.
//!
//! By default it is killed 4 times. NETCHAN_KILLS=100 makes a long run, and NETCHAN_SEED another one.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use netchan::{ErrorKind, Keys, Lookup, NewRecord, Node, Record, Sender, Start};

use super::{create_small, index_files};
use crate::damage::channel_dir;
use crate::program::{Random, TIMEOUT, TestDir, wait_until};

const ACCOUNTS: u64 = 12;
const BALANCE: i64 = 1000;
/// Senders into each channel.
const SENDERS: u64 = 3;
/// The keys of each sender of values. It changes the higher ones seldom, so that the cleaner has to move them.
const KEYS: u64 = 20;
/// A cleaned directory has about 200 KiB. It may grow by eight segments while it is cleaned, but not again after each restart.
const MAX_DIRECTORY: u64 = 1 << 20;
const VALUE_LEN: usize = 1000;

/// The acknowledged value of each key; `None` if it is deleted.
type Values = BTreeMap<String, Option<String>>;

#[derive(Debug, Default)]
struct Counts {
    transfers: AtomicU64,
    conflicts: AtomicU64,
    puts: AtomicU64,
    deletions: AtomicU64,
}

/// The shared state of the senders of a round.
#[derive(Clone)]
struct Round {
    counts: Arc<Counts>,
    is_over: Arc<AtomicBool>,
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

fn balance(record: &Record) -> i64 {
    text(&record.payload).trim().parse().unwrap()
}

fn account(number: u64, balance: i64) -> NewRecord {
    NewRecord::new(format!("{balance:300}")).key(number.to_string())
}

async fn transfer(sender: Sender, lookup: Lookup, mut random: Random, round: Round) {
    while !round.is_over.load(Relaxed) {
        let from = random.below(ACCOUNTS);
        let (to, amount) = ((from + 1 + random.below(ACCOUNTS - 1)) % ACCOUNTS, 1 + random.below(50) as i64);
        let (payer, payee) =
            (lookup.get(from.to_string()).await.unwrap(), lookup.get(to.to_string()).await.unwrap());
        let records = [
            account(from, balance(&payer.record.unwrap()) - amount),
            account(to, balance(&payee.record.unwrap()) + amount),
        ];
        let count = match sender
            .append(records)
            .if_keys_unchanged(payer.position)
            .if_keys_unchanged(payee.position)
            .await
        {
            Ok(_) => &round.counts.transfers,
            Err(error) if matches!(error.kind(), ErrorKind::Conflict { .. }) => &round.counts.conflicts,
            Err(error) => panic!("{error}"),
        };
        count.fetch_add(1, Relaxed);
    }
}

/// Returns the changes. Each sender has its own keys, so their order is known.
async fn put_and_delete(sender: Sender, number: u64, mut random: Random, round: Round) -> Values {
    let mut values = Values::new();
    while !round.is_over.load(Relaxed) {
        for _ in 0..=random.below(12) {
            let key = format!("{number}.{}", (0..3).fold(KEYS - 1, |most, _| random.below(most + 1)));
            let value = (random.below(4) > 0).then(|| format!("{:VALUE_LEN$}", random.below(u64::MAX)));
            let (record, count) = match value.clone() {
                Some(value) => (NewRecord::new(value).key(key.clone()), &round.counts.puts),
                None => (NewRecord::deletion(key.clone()), &round.counts.deletions),
            };
            sender.send(record).await.unwrap();
            count.fetch_add(1, Relaxed);
            values.insert(key, value);
        }
        sender.flush().await.unwrap();
    }
    values
}

/// The records of each key since its last deletion, by a full scan. Asserts that `get` and `history` give the same.
async fn checked_histories(node: &Node, channel: &str, keys: &[String]) -> BTreeMap<String, Vec<Record>> {
    let lookup = node.lookup(channel).open().await.unwrap();
    let extent = async || node.info(channel).await.map(|info| (info.first, info.next)).unwrap();
    loop {
        let before = extent().await;
        let mut scanned: BTreeMap<_, Vec<Record>> =
            keys.iter().map(|key| (key.clone(), Vec::new())).collect();
        let mut receiver = node.receiver(channel).from(Start::Earliest).follow(false).open().await.unwrap();
        while let Some(received) = receiver.recv().await.transpose() {
            match received {
                Ok(record) => {
                    let history = scanned.get_mut(&text(record.key().unwrap())).unwrap();
                    if record.is_deletion() { history.clear() } else { history.push(record) }
                }
                Err(error) => assert!(matches!(error.kind(), ErrorKind::Gap { .. }), "{error}"),
            }
        }
        let ask = |key: &String| {
            let (newest, history) = (lookup.get(key.clone()), lookup.history(key.clone()));
            async move { (newest.await.unwrap().record, history.await.unwrap().records) }
        };
        let answers = futures_util::future::join_all(scanned.keys().map(ask)).await;
        // The cleaner may still be at work, and then the scan was of other records.
        if extent().await == before {
            for ((key, scanned), (newest, history)) in scanned.iter().zip(answers) {
                assert_eq!(newest.as_ref(), scanned.last(), "{channel}, key {key}");
                assert_eq!(&history, scanned, "{channel}, key {key}");
            }
            return scanned;
        }
    }
}

/// Deletes, cuts and replaces the index files of a channel.
struct Tampering {
    channel: PathBuf,
    /// The first version that was seen of each file.
    earlier: BTreeMap<PathBuf, Vec<u8>>,
    deleted: u64,
    cut: u64,
    replaced: u64,
}

impl Tampering {
    fn new(channel: PathBuf) -> Tampering {
        Tampering { channel, earlier: BTreeMap::new(), deleted: 0, cut: 0, replaced: 0 }
    }

    fn run(&mut self, random: &mut Random) {
        let files = index_files(&self.channel);
        for (age, file) in files.iter().rev().enumerate() {
            let bytes = fs::read(file).unwrap();
            self.earlier.entry(file.clone()).or_insert_with(|| bytes.clone());
            // The newest files answer most lookups. Sparing most others keeps a long run quick.
            match random.below(if age < 6 { 4 } else { 40 }) {
                0 => {
                    fs::remove_file(file).unwrap();
                    self.deleted += 1;
                }
                1 => {
                    fs::write(file, &bytes[..random.below(bytes.len().max(1) as u64) as usize]).unwrap();
                    self.cut += 1;
                }
                2 => {
                    // An older version of this file, or else an older file.
                    let mut older = self.earlier.range::<PathBuf, _>(..=file).rev();
                    if let Some((_, older)) = older.find(|(_, older)| **older != bytes) {
                        fs::write(file, older).unwrap();
                        self.replaced += 1;
                    }
                }
                _ => {}
            }
        }
        // A file comes back whose segment may be gone.
        if let Some((file, bytes)) = self.earlier.iter().rfind(|(file, _)| !files.contains(file)) {
            fs::write(file, bytes).unwrap();
            self.replaced += 1;
        }
    }
}

fn size(dir: &Path) -> u64 {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().metadata().unwrap().len()).sum()
}

#[test]
fn answers_equal_a_scan_and_nothing_acknowledged_is_undone() {
    let variable = |name, default| std::env::var(name).map_or(default, |value| value.parse().unwrap());
    let (kills, mut random): (u64, _) = (variable("NETCHAN_KILLS", 4), Random(variable("NETCHAN_SEED", 1)));
    let (dir, runtime) = (TestDir::new(), tokio::runtime::Runtime::new().unwrap());
    create_small(&dir, &[("accounts", Keys::Indexed), ("values", Keys::Latest)]);
    let mut tampering = ["accounts", "values"].map(|name| Tampering::new(channel_dir(&dir, name)));
    let (mut server, address) = dir.serve(&format!("--listen {}", netchan_suite::free_address()));
    let (accounts, values) = (format!("{address}/accounts"), format!("{address}/values"));
    let (node, lookup, senders) = runtime.block_on(async {
        let (node, mut senders) = (Node::builder().start().await.unwrap(), Vec::new());
        for _ in 0..SENDERS {
            senders.push((
                node.sender(&accounts).open().await.unwrap(),
                node.sender(&values).open().await.unwrap(),
            ));
        }
        senders[0].0.append((0..ACCOUNTS).map(|number| account(number, BALANCE))).await.unwrap();
        let lookup = node.lookup(&accounts).open().await.unwrap();
        (node, lookup, senders)
    });
    let names: Vec<_> = (0..ACCOUNTS).map(|number| number.to_string()).collect();
    let keys: Vec<_> =
        (0..SENDERS).flat_map(|sender| (0..KEYS).map(move |key| format!("{sender}.{key}"))).collect();
    let (counts, mut acknowledged) = (Arc::new(Counts::default()), Values::new());
    let (mut largest, mut moved) = (0_u64, 0_usize);

    for kill in 1..=kills {
        let round = Round { counts: Arc::clone(&counts), is_over: Arc::default() };
        let (mut transfers, mut changes) = (Vec::new(), Vec::new());
        for ((accounts, values), number) in senders.iter().cloned().zip(0..) {
            let [one, other] = [(); 2].map(|()| Random(random.below(u64::MAX)));
            transfers.push(runtime.spawn(transfer(accounts, lookup.clone(), one, round.clone())));
            changes.push(runtime.spawn(put_and_delete(values, number, other, round.clone())));
        }
        // On any machine, four rounds write more than the directory may hold.
        let puts = counts.puts.load(Relaxed) + MAX_DIRECTORY / 4 / VALUE_LEN as u64;
        let made = counts.transfers.load(Relaxed) + 20;
        wait_until("the senders to get on", || {
            assert!(
                !transfers.iter().any(|it| it.is_finished()) && !changes.iter().any(|it| it.is_finished())
            );
            (counts.puts.load(Relaxed) > puts && counts.transfers.load(Relaxed) > made).then_some(())
        });
        random.pause(Duration::from_millis(50));
        server.kill();
        round.is_over.store(true, Relaxed);
        largest = largest.max(size(&tampering[1].channel));
        assert!(largest <= MAX_DIRECTORY, "kill {kill}: the directory has {largest} bytes");
        if random.below(4) > 0 {
            tampering.iter_mut().for_each(|files| files.run(&mut random));
        }
        server = dir.serve(&format!("--listen {address}")).0;

        let check = async {
            // They repeat what was under way, so afterwards the fate of each record is known.
            for task in transfers {
                task.await.unwrap();
            }
            for task in changes {
                acknowledged.extend(task.await.unwrap());
            }
            let histories = checked_histories(&node, &accounts, &names).await;
            let sum: i64 = histories.values().map(|history| balance(history.last().unwrap())).sum();
            assert_eq!(sum, ACCOUNTS as i64 * BALANCE, "kill {kill}");
            let records = histories.values().map(Vec::len).sum::<usize>() as u64;
            assert_eq!(records, ACCOUNTS + 2 * counts.transfers.load(Relaxed), "kill {kill}");
            for (key, history) in checked_histories(&node, &values, &keys).await {
                let value = history.last().map(|record| text(&record.payload));
                assert_eq!(value, acknowledged.get(&key).cloned().flatten(), "kill {kill}, key {key}");
                moved += history.iter().filter(|record| record.first_timestamp() < record.timestamp).count();
            }
        };
        runtime.block_on(async { tokio::time::timeout(TIMEOUT, check).await }).expect("the senders hang");
    }
    println!(
        "{kills} kills; {counts:?}; {moved} moved records seen; at most {largest} bytes in the directory"
    );
    for (name, Tampering { deleted, cut, replaced, .. }) in ["accounts", "values"].iter().zip(&tampering) {
        println!("index files of {name}: {deleted} deleted, {cut} cut, {replaced} replaced by older ones");
    }
    let tampered: u64 = tampering.iter().map(|files| files.deleted + files.cut + files.replaced).sum();
    assert!(kills < 4 || (moved > 0 && tampered > 0), "the run has shown too little");
}
