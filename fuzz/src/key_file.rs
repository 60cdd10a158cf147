//! Searching a log whose index files were changed: every answer equals that of a full scan, and forged files cause no panic.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use netchan_proto::batch::{AtomicBatch, Batch, BatchSpan};
use netchan_proto::crc::{crc32c, crc32c_seeded};
use netchan_proto::wire::{Lookup, Select};
use netchan_proto::{AsRecord, ChannelName, Epoch, Keys, NewRecord, Offset, Position, Record, Timestamp};
use netchan_store::disk::{Disk, SimDisk};
use netchan_store::{AppendError, Clock, Commit, Log, LogOptions, Store, StoreOptions, shrink_tables};

use crate::Operations;

const RECORDS: u64 = 80;
/// The last key has no records.
const KEYS: u64 = 10;
const HEAD_LEN: usize = 88;
/// A search that has not answered after so many attempts never will.
const ATTEMPTS: usize = 10;

/// A data directory with one indexed log, before any change.
struct Original {
    disk: SimDisk,
    /// The paths and contents of the index files.
    files: Vec<(String, Vec<u8>)>,
    checksums: BTreeSet<u32>,
}

static ORIGINAL: LazyLock<Original> = LazyLock::new(write_log);

/// Changes index files, before the store opens or after it has read them, and searches the log in every way.
pub fn key_file(data: &[u8]) {
    shrink_tables(true);
    let mut input = Operations::new(data);
    let (bits, disk) = (input.byte(), ORIGINAL.disk.fork(1));
    let (mends, is_in_use) = (bits & 1 != 0, bits & 2 != 0);
    let store = open(&disk);
    let log = is_in_use.then(|| open_log(&store)).inspect(|log| search(log, true));
    let mut is_forged = false;
    for _ in 0..8 {
        if input.is_empty() {
            break;
        }
        let (path, _) = any_file(&mut input);
        let mut bytes = disk.contents(path).unwrap_or_default();
        change(&mut bytes, &mut input);
        if mends {
            let len = bytes.len() as u32;
            put(&mut bytes, 80, &len.to_le_bytes());
        }
        // The fuzzer sees what is compared, so it may also find a checksum by itself.
        each_checksum(&mut bytes, |stored, right| {
            *stored = if mends { right } else { *stored };
            is_forged |= *stored == right && !ORIGINAL.checksums.contains(&right);
        });
        disk.overwrite(path, bytes);
    }
    search(&log.unwrap_or_else(|| open_log(&store)), !is_forged);
    store.close();
    shrink_tables(false);
}

fn any_file(input: &mut Operations<'_>) -> &'static (String, Vec<u8>) {
    &ORIGINAL.files[usize::from(input.byte()) % ORIGINAL.files.len()]
}

fn change(bytes: &mut Vec<u8>, input: &mut Operations<'_>) {
    let at = usize::from(input.word()) % (bytes.len() + 1);
    match input.byte() % 8 {
        0 => bytes.truncate(at),
        1 => bytes.clone_from(&any_file(input).1),
        2 => {
            let (other, len) = (&any_file(input).1, usize::from(input.byte()));
            let from = usize::from(input.word()) % other.len();
            put(bytes, at, &other[from..other.len().min(from + len)]);
        }
        3 => {
            let len = usize::from(input.word());
            bytes.splice(at.., input.bytes(len).iter().copied());
        }
        4 => put(bytes, at, &vec![0; input.step()]),
        5 => put(bytes, at, &vec![0xff; input.step() % 9]),
        _ => {
            let value = input.byte();
            bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= value);
        }
    }
}

/// Overwrites bytes as far as the file reaches.
fn put(bytes: &mut [u8], at: usize, new: &[u8]) {
    bytes.iter_mut().skip(at).zip(new).for_each(|(byte, new)| *byte = *new);
}

fn word(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

/// Calls `visit` with each stored checksum that can be found, and with its right value. Those that others cover come first.
fn each_checksum(bytes: &mut [u8], mut visit: impl FnMut(&mut u32, u32)) -> Option<()> {
    let mut check = |bytes: &mut [u8], at: usize, right: Option<u32>| {
        if let (Some(stored), Some(right)) = (word(bytes, at), right) {
            let mut stored = stored as u32;
            visit(&mut stored, right);
            put(bytes, at, &stored.to_le_bytes());
        }
    };
    let crc = |bytes: &[u8], at: usize, len: usize| bytes.get(at..)?.get(..len).map(crc32c);
    let (pages, filter_len) = (word(bytes, 68)?, word(bytes, 72)?);
    let directory = HEAD_LEN + filter_len.min(bytes.len());
    for page in 0..pages.min(bytes.len() / 4) {
        let (Some(start), Some(end)) =
            (word(bytes, directory + 4 * page), word(bytes, directory + 4 * page + 4))
        else {
            break;
        };
        let Some(end) = end.checked_sub(4).filter(|crc_at| start <= *crc_at && end <= bytes.len()) else {
            continue;
        };
        let mut at = start;
        while at < end {
            let name_len = word(bytes, at)? & 0xffff;
            at += 2 + (name_len & 0x7fff) + 8;
            if name_len & 0x8000 != 0 {
                let list = word(bytes, at).zip(word(bytes, at + 4));
                check(bytes, at + 8, list.and_then(|(list_at, len)| crc(bytes, list_at, len)));
                at += 12;
            }
        }
        let seed = [&bytes[24..32], &bytes[64..68], &(page as u32).to_le_bytes()].concat();
        check(bytes, end, Some(crc32c_seeded(seed.first_chunk()?, &bytes[start..end])));
    }
    check(bytes, 76, crc(bytes, HEAD_LEN, filter_len));
    check(bytes, 84, crc(bytes, 0, 84));
    Some(())
}

/// Makes each run write the same bytes, so that a failure can be repeated.
struct StoppedClock;

impl Clock for StoppedClock {
    fn now(&self) -> Timestamp {
        Timestamp(1)
    }
}

fn open(disk: &SimDisk) -> Store {
    let options = StoreOptions {
        commit: Commit::Manual,
        seed: Some(1),
        clock: Arc::new(StoppedClock),
        ..StoreOptions::default()
    };
    Store::open(Arc::new(disk.clone()), options).expect("no index file keeps a store from opening")
}

fn open_log(store: &Store) -> Log {
    let name = ChannelName::new("a").expect("a valid name");
    let options = LogOptions { segment_bytes: 16 << 10, ..LogOptions::default() };
    store.create_or_open(&name, &options).expect("no index file keeps a log from opening")
}

/// The first key is empty. The long ones give a file several pages, and some of them are stored as digests.
fn key(number: u64) -> Bytes {
    vec![b'k'; (number * number * 5) as usize].into()
}

/// The number of the record's key, if it has one.
fn key_at(offset: u64) -> Option<u64> {
    (offset % 7 != 3).then_some((offset * offset / 5 + offset / 16) % (KEYS - 1))
}

fn record(offset: u64) -> NewRecord {
    key_at(offset)
        .into_iter()
        .fold(NewRecord::new(offset.to_string()), |record, number| record.key(key(number)))
}

fn write_log() -> Original {
    let disk = SimDisk::new(1);
    let store = open(&disk);
    let log = open_log(&store);
    store.change_keys(log.name(), Keys::Indexed).expect("an index can be added");
    for offset in 0..RECORDS {
        log.append(&record(offset).as_record()).expect("there is room");
        if offset % 3 == 1 {
            store.run_commits(Timestamp(1));
        }
    }
    assert!(lookup(&log, Select::EachKey).is_some() && log.visible().0 == RECORDS);
    store.close();
    let (dir, mut files, mut checksums) = (format!("channels/{}", log.id()), Vec::new(), BTreeSet::new());
    for name in
        disk.list(&dir).expect("the log has a directory").iter().filter(|name| name.ends_with(".keys"))
    {
        let path = format!("{dir}/{name}");
        let mut bytes = disk.contents(&path).expect("it is a file");
        each_checksum(&mut bytes, |stored, right| {
            assert_eq!(*stored, right, "the target finds the checksums");
            checksums.insert(right);
        });
        files.push((path, bytes));
    }
    assert!(
        files.len() >= 4 && files.iter().any(|(_, bytes)| word(bytes, 68) > Some(1)),
        "several files and pages"
    );
    Original { disk, files, checksums }
}

/// Searches for each key. With forged files the answers may be wrong, but have only records of the log.
fn search(log: &Log, is_exact: bool) {
    let check = |what: &str, found: Option<Vec<u64>>, expected: &[u64]| {
        assert!(!is_exact || found.as_deref() == Some(expected), "{what}: {found:?} instead of {expected:?}");
    };
    let mut newest = Vec::new();
    for number in 0..KEYS {
        let all: Vec<u64> = (0..RECORDS).filter(|offset| key_at(*offset) == Some(number)).collect();
        let (key, last) = (key(number), &all[all.len().saturating_sub(1)..]);
        check("the newest record", lookup(log, Select::Newest(key.clone())), last);
        check("the history", lookup(log, Select::History(key.clone())), &all);
        check("the filter", filter(log, &key), &all);
        for since in last.iter().flat_map(|last| [*last, last + 1]).filter(|since| *since < RECORDS) {
            assert!(
                is_unchanged(log, &key, since) == Some(last[0] < since) || !is_exact,
                "the condition since {since}"
            );
        }
        newest.extend(last);
    }
    newest.sort_unstable();
    check("each key", lookup(log, Select::EachKey), &newest);
}

fn genuine_offset(found: &Record) -> u64 {
    let expected = Record::copied(found.offset, found.timestamp, &record(found.offset.0).as_record());
    assert_eq!(*found, expected, "a record that the log does not have");
    found.offset.0
}

fn lookup(log: &Log, select: Select) -> Option<Vec<u64>> {
    let asked = Lookup::new(log.name().clone(), select);
    let answer =
        log.try_lookup(&asked).map(Ok).or_else(|| (0..ATTEMPTS).find_map(|_| log.lookup(&asked).transpose()));
    let page = answer.expect("the lookup never ends").ok()?;
    Some(page.records.iter().map(|found| genuine_offset(&found.record)).collect())
}

/// Reads as a node does for a filter that requires the key.
fn filter(log: &Log, key: &Bytes) -> Option<Vec<u64>> {
    let (mut at, mut found) = (Offset(0), Vec::new());
    while at.0 < RECORDS {
        let mut read = log.read_key(key, at, 2 << 10).or_else(|| log.read(at, 1).ok())?;
        assert!(read.first <= at && at < read.next, "a read that leads nowhere");
        while !read.bytes.is_empty() {
            let batch = Batch::verify(read.bytes.split_to(BatchSpan::at(&read.bytes).len), &log.id().0);
            let records =
                batch.expect("an intact batch").records().map(|record| record.expect("an intact record"));
            found.extend(
                records.filter(|record| record.key() == Some(key)).map(|record| genuine_offset(&record)),
            );
        }
        at = read.next;
    }
    Some(found)
}

/// Decides the condition of an append by the index, and appends nothing.
fn is_unchanged(log: &Log, key: &Bytes, since: u64) -> Option<bool> {
    let mut batch = AtomicBatch::default();
    batch.push(&NewRecord::default().key(key.clone()).as_record()).expect("one record fits");
    batch.set_keys_unchanged(Position { log: log.id(), epoch: Epoch(1), offset: Offset(since) });
    match log.append_atomic(&mut batch, None) {
        Err(AppendError::Unchecked(check)) => Some(log.check_keys(&check).ok()?.log == log.id()),
        other => panic!("the position is not older than the opening of the log: {other:?}"),
    }
}
