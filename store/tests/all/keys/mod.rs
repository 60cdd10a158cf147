//! State by key (spec/33-keys.md). Each answer of the index is compared with that of a full scan.

mod cleaning;
mod conditions;
mod index;
mod model;

use std::collections::BTreeMap;

use bytes::Bytes;
use netchan_proto::batch::AtomicBatch;
use netchan_proto::wire::{Lookup, LookupReply, Select};
use netchan_proto::{AsRecord, Durability, Keys, NewRecord, Offset, Position, Record, Settings};
use netchan_store::disk::{Disk, SimDisk};
use netchan_store::{AppendError, Log, LogError, LogOptions, Retention, Store, shrink_tables};

use crate::rig::*;

/// The value of each key that has one.
type Values = BTreeMap<Bytes, Bytes>;

/// A store with the channel `a`. Its runs have 16 records, and its segments 8 KiB.
struct Scene {
    disk: SimDisk,
    store: Store,
    log: Log,
}

fn latest() -> LogOptions {
    let retention = Retention { keep_records: Retention::LATEST, ..Retention::default() };
    LogOptions { retention, ..small(Durability::Sync) }
}

fn put(key: &str, value: impl ToString) -> NewRecord {
    NewRecord::new(value.to_string()).key(key.to_owned())
}

impl Scene {
    fn new(seed: u64, options: &LogOptions) -> Scene {
        shrink_tables(true);
        let disk = sim_disk(seed);
        let store = open(&disk);
        let keys = if options.retention.is_latest() { Keys::Latest } else { Keys::Indexed };
        let log = store.create_expiring(&name("a"), options, &Settings::default().keys(keys)).unwrap();
        Scene { disk, store, log }
    }

    fn indexed() -> Scene {
        Scene::new(1, &small(Durability::Sync))
    }

    /// The next life of the store, on a copy of the disk that `event` has happened to.
    fn after(&self, seed: u64, event: impl FnOnce(&SimDisk)) -> Scene {
        let disk = self.disk.fork(seed);
        event(&disk);
        disk.cut_power_at(1 << 40);
        let store = open(&disk);
        let log = store.open_existing(&name("a")).unwrap().unwrap();
        Scene { disk, store, log }
    }

    fn restarted(&self, event: impl FnOnce(&SimDisk)) -> Scene {
        self.store.close();
        self.after(1, event)
    }

    fn write(&self, record: &NewRecord) -> Offset {
        let offset = self.log.append(&record.as_record()).unwrap();
        commit(&self.store);
        offset
    }

    /// Writes records of about 200 bytes whose keys are `k0`, `k1` and so on in turn.
    fn fill(&self, records: usize, keys: usize) {
        for n in 0..records {
            self.write(&put(&format!("k{}", n % keys), format!("{n:<100}")));
        }
    }

    /// Appends as a node does, which has the index searched when the recent keys do not decide.
    fn append_if(&self, records: &[NewRecord], positions: &[Position]) -> Result<Offset, AppendError> {
        let mut batch = AtomicBatch::default();
        records.iter().for_each(|record| batch.push(&record.as_record()).unwrap());
        positions.iter().for_each(|position| batch.if_keys_unchanged(*position).unwrap());
        for _ in 0..10 {
            match self.log.append_atomic(&mut batch, None) {
                Err(AppendError::Unchecked(check)) => {
                    batch.set_keys_unchanged(self.log.check_keys(&check).unwrap());
                }
                outcome => return outcome,
            }
        }
        panic!("the condition is never decided");
    }

    /// All pages of an answer, as one.
    fn lookup(&self, select: Select) -> Result<LookupReply, LogError> {
        let (mut asked, mut records) = (Lookup::new(name("a"), select), Vec::new());
        for _ in 0..100 {
            let at_once = self.log.try_lookup(&asked);
            let Some(mut page) = self.log.lookup(&asked)? else { continue };
            assert!(at_once.is_none_or(|at_once| at_once == page));
            assert_eq!(page.is_first, asked.after.is_none());
            records.append(&mut page.records);
            let Some(next) = page.next else {
                page.records = records;
                return Ok(page);
            };
            asked.after = Some((page.position, next));
        }
        panic!("the lookup never ends");
    }

    fn records(&self, select: Select) -> Vec<Record> {
        let reply = self.lookup(select).unwrap();
        assert_eq!(reply.position, self.end());
        reply.records.into_iter().map(|found| found.record).collect()
    }

    fn newest(&self, key: &str) -> Result<Option<Record>, LogError> {
        Ok(self.lookup(Select::Newest(key.to_owned().into()))?.records.pop().map(|found| found.record))
    }

    fn end(&self) -> Position {
        let offset = self.log.visible();
        Position { log: self.log.id(), epoch: self.log.epoch_before(offset), offset }
    }

    fn scan(&self) -> Vec<Record> {
        let (records, holes) = read_from(&self.log, self.log.first(), 1 << 20);
        assert_eq!(holes, []);
        records
    }

    /// The map of a receiver that begins now.
    fn values(&self) -> Values {
        let mut values = Values::new();
        for record in self.scan() {
            let Some(key) = record.key().cloned() else { continue };
            match record.is_deletion() {
                true => values.remove(&key),
                false => values.insert(key, record.payload),
            };
        }
        values
    }

    /// The records that a filter for the key gives from an offset on.
    fn filtered(&self, key: &Bytes, from: Offset) -> Vec<Record> {
        let (mut at, mut records) = (from, Vec::new());
        while at < self.log.visible() {
            let read = self.log.read_key(key, at, 16 << 10).unwrap();
            let mut next = read.first;
            for batch in batches(self.log.id(), read.bytes) {
                assert_eq!(batch.header().base_offset, next.min(batch.header().base_offset), "a gap");
                next = batch.header().next_offset();
                let is_wanted = |record: &Record| record.offset >= at && record.key() == Some(key);
                records.extend(batch.records().map(Result::unwrap).filter(is_wanted));
            }
            assert!(next == read.next && next > at);
            at = next;
        }
        records
    }

    /// Compares each kind of answer with a full scan.
    fn check(&self) {
        let mut histories = BTreeMap::from([(Bytes::from("never sent"), Vec::new())]);
        for record in self.scan() {
            if let Some(key) = record.key().cloned() {
                histories.entry(key).or_default().push(record);
            }
        }
        let (first, end) = (self.log.first(), self.log.visible());
        let middle = Offset(first.0.midpoint(end.0));
        for (key, history) in &histories {
            assert_eq!(self.records(Select::Newest(key.clone())).last(), history.last());
            assert_eq!(&self.records(Select::History(key.clone())), history);
            assert_eq!(&self.filtered(key, first), history);
            assert_eq!(
                self.filtered(key, middle),
                history[history.partition_point(|it| it.offset < middle)..]
            );
        }
        let mut newest: Vec<Record> =
            histories.into_values().filter_map(|mut history| history.pop()).collect();
        newest.sort_by_key(|record| record.offset);
        assert_eq!(self.records(Select::EachKey), newest);
    }

    /// The paths of the channel's files with this ending, in order.
    fn files(&self, ending: &str) -> Vec<String> {
        self.files_on(&self.disk, ending)
    }

    fn files_on(&self, disk: &SimDisk, ending: &str) -> Vec<String> {
        let dir = format!("channels/{}", self.log.id());
        let names = disk.list(&dir).unwrap().into_iter().filter(|name| name.ends_with(ending));
        let mut paths: Vec<String> = names.map(|name| format!("{dir}/{name}")).collect();
        paths.sort();
        paths
    }
}

/// Inverts the first byte of some text in a file.
fn damage(disk: &SimDisk, path: &str, text: &str) {
    let mut bytes = disk.contents(path).unwrap();
    let at = bytes.windows(text.len()).position(|window| window == text.as_bytes()).unwrap();
    bytes[at] ^= 0xFF;
    disk.overwrite(path, bytes);
}
