//! The disk of one node process. After the process has ended, it can change nothing.
//!
//! `SimDisk` loses unsynced data in a power failure. `ProcessDisk` wraps it, decides which process may still
//! use it, and can end a process between two operations of a commit.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use netchan_store::Log;
use netchan_store::disk::{Disk, DiskFile, DiskLock, Open, SimDisk, Space};

use crate::workload::DiskFailure;

/// The disk of one process.
#[derive(Clone, Debug)]
pub struct ProcessDisk {
    disk: SimDisk,
    life: Arc<Life>,
}

/// The changes that a process has made to its disk.
#[derive(Debug, Default)]
pub struct Changes {
    /// The paths that were created, renamed or removed.
    pub entries: Vec<String>,
    /// The parts of writes to channels, each with the path of its file. A write that has failed is among them, since some of it may stay.
    pub writes: Vec<(Arc<str>, Bytes)>,
}

#[derive(Debug, Default)]
struct Life {
    is_recording: bool,
    changes: Mutex<Option<Changes>>,
    /// The number of operations before the process ends.
    left: AtomicU64,
    /// The log that is checked during writes and syncs.
    watched: Mutex<Option<Log>>,
    /// Its visible end when the last write began.
    visible: AtomicU64,
    /// A visible end that was too high before the following sync.
    seen_early: AtomicU64,
    /// Its number counts down.
    failure: Mutex<Option<DiskFailure>>,
}

/// More operations than any run has.
const LONG: u64 = u64::MAX / 2;

impl Life {
    fn check(&self) -> io::Result<()> {
        if self.left.load(Relaxed) == 0 { Err(io::Error::other("the process is dead")) } else { Ok(()) }
    }

    fn visible(&self) -> Option<u64> {
        let watched = self.watched.lock().unwrap_or_else(PoisonError::into_inner);
        watched.as_ref().map(|log| log.visible().0)
    }

    /// A write begins. Its records must not be visible yet.
    fn on_write(&self) {
        if let Some(visible) = self.visible() {
            self.visible.store(visible, Relaxed);
        }
    }

    /// A sync begins. The records written since the last one must not be visible yet.
    fn on_sync(&self) {
        if let Some(visible) = self.visible()
            && visible > self.visible.swap(u64::MAX, Relaxed)
        {
            self.seen_early.fetch_max(visible, Relaxed);
        }
    }

    fn spend(&self) -> io::Result<()> {
        self.check()?;
        self.left.fetch_sub(1, Relaxed);
        Ok(())
    }

    fn record(&self, add: impl FnOnce(&mut Changes)) {
        if self.is_recording {
            add(self.changes.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert_default());
        }
    }

    fn spend_on_entry(&self, path: &str) -> io::Result<()> {
        self.spend().inspect(|()| self.record(|changes| changes.entries.push(path.to_owned())))
    }
}

impl ProcessDisk {
    /// The disk for one process.
    pub fn new(disk: &SimDisk) -> ProcessDisk {
        ProcessDisk::recording(disk, false)
    }

    /// Like [`new`](Self::new). With `is_recording` it keeps its changes until they are [taken](Self::take_changes).
    pub fn recording(disk: &SimDisk, is_recording: bool) -> ProcessDisk {
        ProcessDisk {
            disk: disk.clone(),
            life: Arc::new(Life {
                is_recording,
                left: AtomicU64::new(LONG),
                visible: AtomicU64::new(u64::MAX),
                ..Life::default()
            }),
        }
    }

    /// Returns the changes since the last call, if there are any.
    pub fn take_changes(&self) -> Option<Changes> {
        self.life.changes.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Checks from now on that no record of this log, which has the durability `Sync`, is visible before it
    /// was synced.
    pub fn watch(&self, log: Option<Log>) {
        *self.life.watched.lock().unwrap_or_else(PoisonError::into_inner) = log;
        // Earlier values belong to another log or are out of date.
        self.life.visible.store(u64::MAX, Relaxed);
    }

    /// The visible end, if it was too high at some time.
    pub fn seen_early(&self) -> Option<u64> {
        Some(self.life.seen_early.load(Relaxed)).filter(|end| *end > 0)
    }

    /// Lets a write or sync of a channel fail. The state log is spared, since only a restart opens it again.
    pub(crate) fn fail_in_channels(&self, failure: Option<DiskFailure>) {
        *self.life.failure.lock().unwrap_or_else(PoisonError::into_inner) = failure;
    }

    /// Returns true once the process has ended.
    pub fn is_dead(&self) -> bool {
        self.life.left.load(Relaxed) == 0
    }

    /// Ends the process after this number of operations that change the disk.
    pub fn die_after(&self, operations: u64) {
        self.life.left.store(operations, Relaxed);
    }
}

impl Disk for ProcessDisk {
    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.life.spend_on_entry(path)?;
        self.disk.create_dir(path)
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        self.life.check()?;
        self.disk.list(path)
    }

    fn open(&self, path: &str, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        if how == Open::CreateNew { self.life.spend_on_entry(path) } else { self.life.check() }?;
        let file = self.disk.open(path, how)?;
        let failing_disk = path.starts_with("channels/").then(|| self.disk.clone());
        Ok(Arc::new(MortalFile { file, path: path.into(), failing_disk, life: Arc::clone(&self.life) }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.life.spend_on_entry(from)?;
        self.disk.rename(from, to)
    }

    fn remove_file(&self, path: &str) -> io::Result<()> {
        self.life.spend_on_entry(path)?;
        self.disk.remove_file(path)
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        self.life.spend_on_entry(path)?;
        self.disk.remove_dir(path)
    }

    fn sync_dir(&self, path: &str) -> io::Result<()> {
        self.life.spend()?;
        self.disk.sync_dir(path)
    }

    fn space(&self) -> io::Result<Space> {
        self.life.check()?;
        self.disk.space()
    }

    fn try_lock(&self, path: &str) -> io::Result<Option<Box<dyn DiskLock>>> {
        self.life.spend()?;
        self.disk.try_lock(path)
    }
}

#[derive(Debug)]
struct MortalFile {
    file: Arc<dyn DiskFile>,
    path: Arc<str>,
    failing_disk: Option<SimDisk>,
    life: Arc<Life>,
}

impl MortalFile {
    /// Counts a sync or a write, and has it fail if its number has come.
    fn count(&self, is_sync: bool) {
        let Some(disk) = &self.failing_disk else { return };
        let mut failure = self.life.failure.lock().unwrap_or_else(PoisonError::into_inner);
        let (left, fail): (_, fn(&SimDisk, u64)) = match (&mut *failure, is_sync) {
            (Some(DiskFailure::Sync(left)), true) => (left, SimDisk::fail_sync),
            (Some(DiskFailure::Write(left)), false) => (left, SimDisk::fail_write),
            _ => return,
        };
        if *left == 1 {
            fail(disk, 1);
        }
        *left = left.saturating_sub(1);
    }
}

impl DiskFile for MortalFile {
    fn read_at(&self, into: &mut Vec<u8>, at: u64) -> io::Result<usize> {
        self.life.check()?;
        self.file.read_at(into, at)
    }

    fn try_read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        self.life.check()?;
        self.file.try_read_at(into, at)
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        self.life.on_write();
        self.life.spend()?;
        self.count(false);
        self.life.record(|changes| {
            // Zeros only prepare the file.
            let parts = parts
                .iter()
                .filter(|part| self.failing_disk.is_some() && part.iter().take(64).any(|byte| *byte != 0));
            changes.writes.extend(parts.map(|part| (Arc::clone(&self.path), Bytes::copy_from_slice(part))));
        });
        self.file.write_all_at(parts, at)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.life.spend()?;
        self.file.allocate(len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.life.spend()?;
        self.file.set_len(len)
    }

    fn drop_cached(&self, bytes: Range<u64>) {
        if self.life.check().is_ok() {
            self.file.drop_cached(bytes);
        }
    }

    fn sync(&self) -> io::Result<()> {
        self.life.on_sync();
        self.life.spend()?;
        self.count(true);
        self.file.sync()
    }

    fn size(&self) -> io::Result<u64> {
        self.life.check()?;
        self.file.size()
    }
}
