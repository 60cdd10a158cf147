//! Stores with a bucket in memory, on real threads. Faults at random moments are in `sim/`.

mod backup;
mod cursors;
mod distance;
mod format;
mod history;
mod refusals;
mod safe;
mod salvage;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use netchan_proto::Durability;
use netchan_store::bucket::{
    Bucket, BucketError, BucketOptions, Replica, Reply, Request, Restore, Restored, restore,
};
use netchan_store::disk::SimDisk;
use netchan_store::{Log, Store, StoreError, StoreOptions};

use crate::rig::{append, name, open, sim_disk, small, texts};

/// One node's view of a bucket.
#[derive(Clone, Debug, Default)]
struct Memory {
    objects: Arc<Mutex<BTreeMap<String, Bytes>>>,
    failure: Arc<Mutex<Option<Reply>>>,
    overwrites: bool,
}

impl Memory {
    fn objects(&self) -> MutexGuard<'_, BTreeMap<String, Bytes>> {
        self.objects.lock().unwrap()
    }

    fn for_another_node(&self) -> Memory {
        Memory { objects: Arc::clone(&self.objects), ..Memory::default() }
    }

    fn set_away(&self, is_away: bool) {
        *self.failure.lock().unwrap() = is_away.then(|| Reply::Unavailable("away".to_owned()));
    }

    fn options(&self) -> BucketOptions {
        BucketOptions::new(self.clone()).interval(Duration::ZERO)
    }

    fn restore(&self, disk: &SimDisk) -> Result<(), StoreError> {
        restore(Arc::new(disk.clone()), Arc::new(self.for_another_node()), &mut |_| ()).map(drop)
    }

    fn restore_with(
        &self,
        options: impl FnOnce(Restore) -> Restore,
    ) -> Result<(SimDisk, Restored), StoreError> {
        let disk = sim_disk(9);
        let restored =
            options(Restore::new(self.for_another_node())).onto(Arc::new(disk.clone()), &mut |_| ())?;
        disk.lose_all();
        Ok((disk, restored))
    }

    fn size(&self) -> usize {
        self.objects().values().map(Bytes::len).sum()
    }

    fn restored(&self) -> SimDisk {
        let disk = sim_disk(9);
        self.restore(&disk).unwrap();
        disk.lose_all();
        disk
    }

    /// A restored directory that may continue the backup, whether or not its node has stopped.
    fn successor(&self) -> SimDisk {
        self.restore_with(Restore::take_over).unwrap().0
    }
}

impl Bucket for Memory {
    fn url(&self) -> &str {
        "memory:"
    }

    fn send(&self, request: Request, done: Box<dyn FnOnce(Reply) + Send>) {
        let mut objects = self.objects();
        done(self.failure.lock().unwrap().clone().unwrap_or_else(|| match request {
            Request::Create { name, .. } if objects.contains_key(&name) && !self.overwrites => Reply::Exists,
            Request::Create { name, bytes } => {
                objects.insert(name, bytes);
                Reply::Done
            }
            Request::Get { name, range } => objects.get(&name).map_or(Reply::Absent, |bytes| {
                let (range, within) = (range.unwrap_or(0..u64::MAX), |at: u64| bytes.len().min(at as usize));
                Reply::Bytes(bytes.slice(within(range.start)..within(range.end)))
            }),
            Request::List { folder } => {
                Reply::Names(objects.keys().filter(|name| name.starts_with(folder)).cloned().collect())
            }
            Request::Delete { names } => {
                objects.retain(|name, _| !names.contains(name));
                Reply::Done
            }
        }));
    }
}

struct Owner {
    replica: Replica,
    store: Store,
}

impl Owner {
    fn start(disk: &SimDisk, options: &BucketOptions) -> Result<Owner, StoreError> {
        let replica = Replica::start(Arc::new(disk.clone()), options)?;
        let store = replica.open_store(StoreOptions { min_free_percent: 0, ..StoreOptions::default() })?;
        Ok(Owner { replica, store })
    }

    fn uploaded(&self) {
        until(|| self.replica.status().lag_bytes == 0);
    }

    fn close(self) {
        self.store.close();
        self.replica.close().unwrap();
    }
}

#[track_caller]
fn until(holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < Duration::from_secs(60), "it never happened");
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn records(numbers: std::ops::Range<u32>) -> Vec<String> {
    numbers.map(|number| format!("{number:500}")).collect()
}

/// Makes records durable in the channel `a`. Seven fill a segment.
fn send(store: &Store, numbers: std::ops::Range<u32>) -> Log {
    let log = store.create_or_open(&name("a"), &small(Durability::Sync)).unwrap();
    for text in records(numbers) {
        append(&log, &text);
        log.sync().unwrap();
    }
    log
}

/// A directory and a bucket that both have so many records, and their closed log.
fn backed_up(count: u32) -> (SimDisk, Memory, Log) {
    let (disk, bucket) = (sim_disk(1), Memory::default());
    let owner = Owner::start(&disk, &bucket.options()).unwrap();
    let log = send(&owner.store, 0..count);
    owner.close();
    (disk, bucket, log)
}

fn stored(disk: &SimDisk) -> Vec<String> {
    texts(&open(&disk.fork(1)).open_existing(&name("a")).unwrap().unwrap())
}

#[track_caller]
fn refusal<T>(result: Result<T, StoreError>) -> BucketError {
    match result.map(drop) {
        Err(StoreError::Bucket { source, .. }) => source,
        other => panic!("{other:?}"),
    }
}
