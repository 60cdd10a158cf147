//! Which logs have files open and batches in memory, and which of them give that up first.
//!
//! Evicting a log closes its files and drops its cached batches. Nothing else changes: watermarks, queue, epochs, producers,
//! claims and waiters stay for as long as the log is open, and the next read or write opens a file again. No recovery runs
//! then, because the store holds the data directory's lock and nobody else can have written.
//!
//! A file that a log writes through is closed only when nothing in it waits for a sync. What does is synced first, through that
//! same file; so no sync ever vouches for writes through another descriptor. Batches that the journal has made durable wait for none. A log that is being committed is not evicted, and
//! an idle one only when its queue is empty.
//!
//! Logs are evicted from the front of a queue, for three reasons:
//! - a sweep every `idle_after` takes those that were not used since the last sweep. They also release preallocated space;
//! - the batches in memory of all logs exceed `tail_budget`. This drops only batches, also of a log that is being committed;
//! - `max_open_files` are open, or the system has no more file descriptors.
//!
//! Any thread may have to evict a log, so it only tries that log's writer lock and never waits for it. The queue is not locked
//! meanwhile.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use crate::sync::{Mutex, locked};

/// Bytes of newest batches that each log may keep, however many logs there are, while a quarter of the budget is free.
const MIN_TAIL: usize = 64 << 10;
/// Logs among which an eviction looks for an unused one. If all are in use, a longer search only costs time.
const MAX_SPARED: usize = 16;

/// A log that can be evicted.
pub(crate) trait Evict {
    fn usage(&self) -> &Usage;

    /// Gives up what `reason` asks for. False if the log is busy, or may still have something to give up.
    fn evict(&self, reason: EvictReason) -> bool;
}

/// Why a log is evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EvictReason {
    /// Other logs need its files. It keeps its batches in memory, and its place in the queue.
    Files,
    /// Other logs need its memory. It keeps its files, since closing one takes a sync, and its place in the queue.
    Memory,
    /// It was not used for a while.
    Idle,
    /// It takes no more records.
    Closed,
}

/// Whether a log is in the cache's queue, and whether it was used since the last sweep.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    is_queued: AtomicBool,
    was_used: AtomicBool,
}

impl Usage {
    pub(super) fn is_queued(&self) -> bool {
        self.is_queued.load(Ordering::Acquire)
    }

    /// Keeps the log from being evicted as idle by the next sweep.
    pub(crate) fn touch(&self) {
        self.was_used.store(true, Ordering::Relaxed);
    }
}

/// The logs of a store that have files open or batches in memory.
pub(crate) struct LogCache<L> {
    max_files: usize,
    tail_budget: usize,
    open_files: AtomicUsize,
    tail_bytes: Arc<AtomicUsize>,
    backlog_bytes: Arc<AtomicUsize>,
    logs: Mutex<VecDeque<Weak<L>>>,
}

impl<L: Evict> LogCache<L> {
    pub(crate) fn new(max_files: usize, tail_budget: usize) -> Arc<LogCache<L>> {
        Arc::new(LogCache {
            max_files,
            tail_budget,
            open_files: AtomicUsize::new(0),
            tail_bytes: Arc::default(),
            backlog_bytes: Arc::default(),
            logs: Mutex::default(),
        })
    }

    /// Adds a log that has something to give up. Says whether it is the only one.
    pub(crate) fn insert(&self, log: &Weak<L>, usage: &Usage) -> bool {
        usage.touch();
        if usage.is_queued.swap(true, Ordering::AcqRel) {
            return false;
        }
        let mut logs = locked(&self.logs);
        logs.push_back(Weak::clone(log));
        logs.len() == 1
    }

    pub(crate) fn is_empty(&self) -> bool {
        locked(&self.logs).is_empty()
    }

    /// A counter for one log's batches in memory, which adds to the total of all logs.
    pub(crate) fn tail_counter(&self) -> CountedBytes {
        CountedBytes { own: 0, all: Arc::clone(&self.tail_bytes) }
    }

    /// The same for its batches that wait to be committed.
    pub(crate) fn backlog_counter(&self) -> CountedBytes {
        CountedBytes { own: 0, all: Arc::clone(&self.backlog_bytes) }
    }

    /// Bytes of newest batches that each log may keep now.
    pub(crate) fn tail_limit(&self) -> usize {
        let share = self.tail_budget / locked(&self.logs).len().max(1);
        let has_spare = self.tail_bytes.load(Ordering::Relaxed) < self.tail_budget / 4 * 3;
        if has_spare { share.max(MIN_TAIL).min(self.tail_budget) } else { share }
    }

    /// Whether all logs together keep more batches in memory than the budget allows.
    pub(crate) fn is_over_budget(&self) -> bool {
        self.tail_bytes.load(Ordering::Relaxed) > self.tail_budget
    }

    /// Evicts logs until they are within the memory budget. The caller may hold no lock of a log.
    pub(crate) fn shrink(&self) {
        if self.is_over_budget() {
            self.evict_until(EvictReason::Memory, |cache| !cache.is_over_budget());
        }
    }

    pub(crate) fn open_files(&self) -> usize {
        self.open_files.load(Ordering::Relaxed)
    }

    pub(super) fn file_opened(&self) {
        self.open_files.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn file_closed(&self) {
        self.open_files.fetch_sub(1, Ordering::Relaxed);
    }

    /// Makes way for one more open file, as far as logs can be evicted.
    pub(super) fn make_way_for_file(&self) {
        if self.open_files() >= self.max_files {
            // Several at a time, since each eviction first searches for unused logs.
            let enough = self.max_files - self.max_files / 128;
            self.evict_until(EvictReason::Files, |cache| cache.open_files() < enough);
        }
    }

    /// Closes the files of every log that can be evicted.
    pub(super) fn close_all_files(&self) {
        self.evict_until(EvictReason::Files, |cache| cache.open_files() == 0);
    }

    /// Evicts from the front of the queue: first logs that were not used lately, then any.
    fn evict_until(&self, reason: EvictReason, is_enough: impl Fn(&LogCache<L>) -> bool) {
        for (spare_used, most) in [(true, MAX_SPARED), (false, usize::MAX)] {
            let mut left = locked(&self.logs).len().min(most);
            while left > 0 && !is_enough(self) {
                left -= 1;
                self.try_front(|log| {
                    let is_spared = spare_used && log.usage().was_used.load(Ordering::Relaxed);
                    !is_spared && log.evict(reason)
                });
            }
        }
    }

    /// Evicts the logs that were not used since the last sweep.
    pub(crate) fn sweep(&self) {
        let count = locked(&self.logs).len();
        for _ in 0..count {
            self.try_front(|log| {
                !log.usage().was_used.swap(false, Ordering::Relaxed) && log.evict(EvictReason::Idle)
            });
        }
    }

    /// Takes the log at the front of the queue, and puts it at the back unless it was evicted.
    fn try_front(&self, evict: impl FnOnce(&L) -> bool) {
        let Some(front) = locked(&self.logs).pop_front() else { return };
        let Some(log) = front.upgrade() else { return };
        // From here on, a thread that uses the log inserts it again.
        log.usage().is_queued.store(false, Ordering::Release);
        if !evict(&log) && !log.usage().is_queued.swap(true, Ordering::AcqRel) {
            locked(&self.logs).push_back(front);
        }
    }
}

/// Counts one log's bytes of batches in memory, and adds them to the total of all logs. Dropping it subtracts them.
#[derive(Debug, Default)]
pub(crate) struct CountedBytes {
    own: usize,
    all: Arc<AtomicUsize>,
}

impl CountedBytes {
    #[inline]
    pub(crate) fn get(&self) -> usize {
        self.own
    }

    #[inline]
    pub(crate) fn of_all_logs(&self) -> usize {
        self.all.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&mut self, bytes: usize) {
        self.own += bytes;
        self.all.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn subtract(&mut self, bytes: usize) {
        let bytes = bytes.min(self.own);
        self.own -= bytes;
        self.all.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Drop for CountedBytes {
    fn drop(&mut self) {
        self.subtract(self.own);
    }
}
