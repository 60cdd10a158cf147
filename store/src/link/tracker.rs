//! The state that a store and the thread of its bucket share: the durable changes that the bucket lacks, and who waits for them.
//!
//! The store reports a change after its sync, and before anything depends on it. So the reports up to any moment describe a directory
//! that a power failure could leave. They hold no bytes of segments: the files are the queue.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use netchan_proto::LogId;
use netchan_proto::bucket::{BucketError, BucketMode, BucketRole, BucketStatus, FileName};
use netchan_proto::limits::MAX_EXTENT;

use super::blocks::{Blocks, Place};
use super::lease::Lease;
use crate::disk::DiskLock;
use crate::{Clock, StoreError};

pub(crate) type Hook = Box<dyn Fn() + Send + Sync>;
/// Gets an error if the bucket will never confirm the change.
type Waiter = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

/// The place of a change among all changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

/// A change to a file.
#[derive(Clone, Debug)]
pub(crate) enum Update {
    Replaced(Bytes),
    /// So many bytes of a segment are durable.
    Grown(u64),
    Removed,
}

/// All changes from the cut before it up to a ticket.
#[derive(Debug, Default)]
pub(crate) struct Cut {
    pub(crate) updates: BTreeMap<FileName, Update>,
    pub(crate) ticket: Ticket,
    /// By how much segments have grown.
    pub(crate) bytes: u64,
}

#[derive(Default)]
pub(crate) struct Tracked {
    pub(crate) next_cut: Cut,
    confirmed: Ticket,
    waiters: BTreeMap<Ticket, Vec<Waiter>>,
    /// The segments on the disk, with their durable length and the ticket of that.
    pub(crate) local: BTreeMap<FileName, (u64, Ticket)>,
    /// The segments that only the bucket has, with their length.
    pub(crate) evicted: BTreeMap<FileName, u64>,
    pub(crate) blocks: Blocks,
    /// Logs whose end is only known after their recovery.
    pub(crate) unrecovered: Vec<LogId>,
    /// All logs have reported their end. No cut is taken before that, and so nobody waits for one.
    pub(crate) is_recovered: bool,

    pub(crate) status: BucketStatus,
    pub(crate) error: Option<BucketError>,
    /// The time when the bucket's thread ended. The lag goes on growing from there.
    pub(crate) ended: Option<std::time::Instant>,
    pub(crate) role_wakers: Vec<Waker>,
    /// The directory's lock, until the role is final and no store is open.
    lock: Option<Box<dyn DiskLock>>,
    pub(crate) has_store: bool,
    pub(crate) wants_close: bool,
    /// The time that the bucket may make no progress before the node gives up.
    pub(crate) patience: Option<Duration>,
}

impl Tracked {
    pub(crate) fn update(&mut self, file: FileName, update: Update) -> Ticket {
        let ticket = Ticket(self.next_cut.ticket.0 + 1);
        match update {
            Update::Replaced(_) => {}
            Update::Grown(len) => {
                let before = match self.local.get(&file) {
                    Some(&(known, earlier)) if known == len => return earlier,
                    known => known.map_or(0, |(len, _)| *len),
                };
                self.local.insert(file, (len, ticket));
                self.next_cut.bytes += len.saturating_sub(before);
                self.status.local_bytes = self.status.local_bytes + len - before;
            }
            Update::Removed => {
                file.remove_from(&mut self.next_cut.updates);
                self.status.local_bytes -=
                    file.remove_from(&mut self.local).iter().map(|(len, _)| len).sum::<u64>();
                self.status.evicted_bytes -= file.remove_from(&mut self.evicted).iter().sum::<u64>();
            }
        }
        self.next_cut.updates.insert(file, update);
        self.next_cut.ticket = ticket;
        ticket
    }

    pub(crate) fn take_cut(&mut self) -> Cut {
        let next = Cut { ticket: self.next_cut.ticket, ..Cut::default() };
        std::mem::replace(&mut self.next_cut, next)
    }

    /// Notes that a segment is read from the bucket from now on.
    pub(crate) fn evict(&mut self, file: FileName, len: u64) {
        self.status.local_bytes -= self.local.remove(&file).map_or(0, |(len, _)| len);
        self.status.evicted_bytes += len;
        self.evicted.insert(file, len);
    }

    /// True if the bucket has all changes.
    pub(crate) fn is_uploaded(&self) -> bool {
        self.confirmed == self.next_cut.ticket
    }

    /// The reason why the bucket confirms nothing more, if so.
    pub(crate) fn failure(&self) -> Option<StoreError> {
        let with_url = |source| StoreError::Bucket { url: self.status.url.clone(), source };
        self.status.role.is_final().then(|| self.error.clone().map_or(StoreError::Closed, with_url))
    }
}

pub(crate) struct Tracker {
    tracked: Mutex<Tracked>,
    changed: Condvar,
    /// Its lock is taken after that of `tracked`.
    lease: Mutex<Lease>,
    /// The mode of the status, for commits, which should not take the lock. It is settled before a store is opened.
    is_safe: AtomicBool,
    pub(crate) local_size: Option<u64>,
    /// Wakes the thread of the bucket.
    pub(crate) wake: Hook,
    /// In a simulation: lets time pass, in place of waiting for that thread.
    pump: Option<Hook>,
}

impl Tracker {
    pub(crate) fn new(
        status: BucketStatus,
        local_size: Option<u64>,
        lock: Box<dyn DiskLock>,
        wake: Hook,
        pump: Option<Hook>,
        clock: Arc<dyn Clock>,
    ) -> Tracker {
        let is_safe = AtomicBool::new(status.mode == BucketMode::Safe);
        let tracked = Mutex::new(Tracked { status, lock: Some(lock), ..Tracked::default() });
        let lease = Mutex::new(Lease::new(clock));
        Tracker { tracked, changed: Condvar::new(), lease, is_safe, local_size, wake, pump }
    }

    /// This lock is taken last: after those of a log, and never during a disk operation.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Tracked> {
        self.tracked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_mode(&self, mode: BucketMode) {
        let mut tracked = self.lock();
        tracked.status.mode = mode;
        self.is_safe.store(mode == BucketMode::Safe, Ordering::Relaxed);
    }

    pub(crate) fn is_safe(&self) -> bool {
        self.is_safe.load(Ordering::Relaxed)
    }

    pub(crate) fn lease(&self) -> MutexGuard<'_, Lease> {
        self.lease.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if no other node can have acknowledged a record by now.
    pub(crate) fn is_sole_owner(&self) -> bool {
        let lease = self.lease();
        !self.is_safe() || lease.covers(lease.now())
    }

    /// Blocks until it is known that no other node had taken over at the time of the call. Returns false if the role ends first.
    pub(crate) fn wait_until_sole_owner(&self) -> bool {
        // The next entry that is sent covers this time, however slow the bucket is.
        let asked_at = self.lease().now();
        self.wait_until(|tracked| match tracked.status.role {
            _ if !self.is_safe() || self.lease().covers(asked_at) => Some(true),
            BucketRole::Owner => None,
            _ => Some(false),
        })
    }

    /// Makes a change that threads or tasks may wait for.
    pub(crate) fn announce(&self, change: impl FnOnce(&mut Tracked)) {
        let mut tracked = self.lock();
        let role = tracked.status.role;
        change(&mut tracked);
        let wakers =
            if tracked.status.role == role { Vec::new() } else { std::mem::take(&mut tracked.role_wakers) };
        let failed = tracked.failure().map(|error| (error, std::mem::take(&mut tracked.waiters)));
        if failed.is_some() && !tracked.has_store {
            tracked.lock = None;
        }
        drop(tracked);
        wakers.into_iter().for_each(Waker::wake);
        self.changed.notify_all();
        if let Some((error, waiters)) = failed {
            waiters.into_values().flatten().for_each(|waiter| waiter(Err(error.clone())));
        }
    }

    /// Blocks until `ready` returns something.
    pub(crate) fn wait_until<T>(&self, mut ready: impl FnMut(&mut Tracked) -> Option<T>) -> T {
        let mut tracked = self.lock();
        loop {
            if let Some(result) = ready(&mut tracked) {
                return result;
            }
            tracked = match &self.pump {
                None => self.changed.wait(tracked).unwrap_or_else(PoisonError::into_inner),
                Some(pump) => {
                    drop(tracked);
                    pump();
                    self.lock()
                }
            };
        }
    }

    /// Notes a change that is durable on the disk.
    pub(crate) fn report(&self, file: FileName, update: Update) -> Ticket {
        let mut tracked = self.lock();
        let size = |cut: &Cut| (cut.updates.is_empty(), cut.bytes / u64::from(MAX_EXTENT));
        let before = size(&tracked.next_cut);
        let ticket = tracked.update(file, update);
        if size(&tracked.next_cut) != before {
            (self.wake)();
        }
        ticket
    }

    /// True if a change counts as durable; `None` while that is open.
    fn outcome(&self, tracked: &Tracked, ticket: Ticket) -> Option<Result<(), StoreError>> {
        let counts = !self.is_safe() || !tracked.is_recovered || ticket <= tracked.confirmed;
        if counts { Some(Ok(())) } else { tracked.failure().map(Err) }
    }

    /// Blocks until a change counts as durable. The waiters of earlier changes have run by then.
    pub(crate) fn wait(&self, ticket: Ticket) -> io::Result<()> {
        self.wait_until(|tracked| self.outcome(tracked, ticket)).map_err(io::Error::other)
    }

    /// Runs `waiter` when a change counts as durable, which may be now.
    pub(crate) fn after(&self, ticket: Ticket, waiter: Waiter) {
        let mut tracked = self.lock();
        let Some(outcome) = self.outcome(&tracked, ticket) else {
            return tracked.waiters.entry(ticket).or_default().push(waiter);
        };
        drop(tracked);
        waiter(outcome);
    }

    /// Notes that the bucket has all changes up to `ticket`.
    pub(crate) fn confirm(&self, ticket: Ticket) {
        let mut tracked = self.lock();
        while let Some(due) = tracked.waiters.first_entry().filter(|first| *first.key() <= ticket) {
            let due = due.remove();
            drop(tracked);
            due.into_iter().for_each(|waiter| waiter(Ok(())));
            tracked = self.lock();
        }
        tracked.confirmed = tracked.confirmed.max(ticket);
        drop(tracked);
        self.changed.notify_all();
    }

    /// Reads up to `len` bytes of an evicted segment, and at least one. Blocks on the bucket.
    pub(super) fn read(&self, place: Place, len: usize) -> io::Result<Bytes> {
        self.wait_until(|tracked| {
            if !tracked.evicted.contains_key(&place.0) {
                return Some(Err(io::ErrorKind::NotFound.into()));
            }
            let read = tracked.blocks.read(place, len);
            if read.is_none() || !tracked.blocks.ahead.is_empty() {
                (self.wake)();
            }
            if read.is_none() && (tracked.blocks.is_stalled || tracked.status.role.is_final()) {
                let what = "only the bucket has these records, and it is not available";
                return Some(Err(io::Error::new(io::ErrorKind::TimedOut, what)));
            }
            read.map(|read| read.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error)))
        })
    }
}
