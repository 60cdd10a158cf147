//! The disk of one node process. After the process has ended, it can change nothing.
//!
//! `SimDisk` loses unsynced data in a power failure. `ProcessDisk` wraps it, decides which process may still
//! use it, can end a process between two operations of a commit, and lets writes and syncs of chosen files fail.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use netchan_store::disk::{Disk, DiskFile, DiskLock, Open, SimDisk, Space};

use crate::runtime::lock;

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
    /// The parts of writes to channels. A write that has failed is among them, since some of it may stay.
    pub writes: Vec<Write>,
    /// The paths of the files whose write or sync has failed.
    pub failures: Vec<Arc<str>>,
}

/// Bytes that were written to a file.
#[derive(Debug)]
pub struct Write {
    /// The file.
    pub path: Arc<str>,
    /// The byte of the file at which they begin.
    pub at: u64,
    /// What was written.
    pub bytes: Bytes,
}

/// An operation on a file that can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// It fails after half of its bytes.
    Write,
    /// It loses the pages that it should have written.
    Sync,
    /// An existing segment cannot be opened, as if it belonged to another user.
    Open,
}

/// Operations that are going to fail with an IO error.
#[derive(Clone, Debug)]
pub struct Failure {
    /// Their kind.
    pub operation: Operation,
    /// The beginning of their files' paths.
    pub prefix: &'static str,
    /// So many such operations succeed first.
    pub spared: u64,
    /// So many fail then.
    pub count: u64,
}

/// The next failure of a disk, whichever process meets it.
pub type NextFailure = Arc<Mutex<Option<Failure>>>;

#[derive(Debug, Default)]
struct Life {
    is_recording: bool,
    changes: Mutex<Option<Changes>>,
    /// The number of operations before the process ends.
    left: AtomicU64,
    failure: NextFailure,
}

/// More operations than any run has.
const LONG: u64 = u64::MAX / 2;

impl Life {
    fn check(&self) -> io::Result<()> {
        if self.left.load(Relaxed) == 0 { Err(io::Error::other("the process is dead")) } else { Ok(()) }
    }

    fn spend(&self) -> io::Result<()> {
        self.check()?;
        self.left.fetch_sub(1, Relaxed);
        Ok(())
    }

    fn record(&self, add: impl FnOnce(&mut Changes)) {
        if self.is_recording {
            add(lock(&self.changes).get_or_insert_default());
        }
    }

    fn spend_on_entry(&self, path: &str) -> io::Result<()> {
        self.spend().inspect(|()| self.record(|changes| changes.entries.push(path.to_owned())))
    }

    /// Counts an operation, and returns true if it has to fail.
    fn fails(&self, operation: Operation, path: &Arc<str>) -> bool {
        let mut failure = lock(&self.failure);
        let is_meant =
            |it: &&mut Failure| it.operation == operation && path.starts_with(it.prefix) && it.count > 0;
        let Some(failure) = failure.as_mut().filter(is_meant) else { return false };
        if failure.spared > 0 {
            failure.spared -= 1;
            return false;
        }
        failure.count -= 1;
        self.record(|changes| changes.failures.push(Arc::clone(path)));
        true
    }
}

impl ProcessDisk {
    /// The disk for one process.
    pub fn new(disk: &SimDisk) -> ProcessDisk {
        ProcessDisk::failing(disk, NextFailure::default(), false)
    }

    /// A disk that meets each `failure` that is set. With `is_recording` it keeps its changes until they are [taken](Self::take_changes).
    pub fn failing(disk: &SimDisk, failure: NextFailure, is_recording: bool) -> ProcessDisk {
        let life = Life { is_recording, left: AtomicU64::new(LONG), failure, ..Life::default() };
        ProcessDisk { disk: disk.clone(), life: Arc::new(life) }
    }

    /// Returns the changes since the last call, if there are any.
    pub fn take_changes(&self) -> Option<Changes> {
        lock(&self.life.changes).take()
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
        if how != Open::CreateNew && path.ends_with(".log") && self.life.fails(Operation::Open, &path.into())
        {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let file = self.disk.open(path, how)?;
        Ok(Arc::new(MortalFile {
            file,
            path: path.into(),
            disk: self.disk.clone(),
            life: Arc::clone(&self.life),
        }))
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
    disk: SimDisk,
    life: Arc<Life>,
}

impl MortalFile {
    fn record_write(&self, parts: &[IoSlice<'_>], mut at: u64, changes: &mut Changes) {
        for part in parts {
            // Zeros only prepare the file.
            if self.path.starts_with("channels/") && part.iter().take(64).any(|byte| *byte != 0) {
                changes.writes.push(Write {
                    path: Arc::clone(&self.path),
                    at,
                    bytes: Bytes::copy_from_slice(part),
                });
            }
            at += part.len() as u64;
        }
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
        self.life.spend()?;
        if self.life.fails(Operation::Write, &self.path) {
            self.disk.fail_write(1);
        }
        self.life.record(|changes| self.record_write(parts, at, changes));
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
        self.life.spend()?;
        if self.life.fails(Operation::Sync, &self.path) {
            self.disk.fail_sync(1);
        }
        self.file.sync()
    }

    fn size(&self) -> io::Result<u64> {
        self.life.check()?;
        self.file.size()
    }
}
