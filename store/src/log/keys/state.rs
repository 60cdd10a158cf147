//! What a log keeps in memory for its index and its cleaning. The files beside this one have the methods that need the log.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use netchan_proto::Offset;

use super::run::Run;
use super::samples::Samples;
use crate::sync::{Mutex, locked};

/// The index of one log. It has no runs while it is off.
#[derive(Default)]
pub(in crate::log) struct KeyIndex {
    pub(super) is_on: AtomicBool,
    /// Consecutive, and the oldest first. Only the last one grows. A search clones the list, and needs no lock afterwards.
    pub(super) runs: Mutex<Arc<[Arc<Run>]>>,
    /// The end of the records in `runs`.
    pub(super) end: AtomicU64,
    /// Held while records are read for a run, so that two threads never read the same ones.
    pub(super) building: Mutex<()>,
    /// Held while files are written.
    pub(super) saving: Mutex<Saving>,
    /// The runs that have files open, the latest last.
    pub(super) open_runs: Mutex<VecDeque<Weak<Run>>>,
    /// About the bytes that were written since the index last had all records.
    pub(super) backlog: AtomicU64,
    pub(super) turn: Mutex<Turn>,
    /// The log may have enough old records to be cleaned.
    pub(super) is_cleaning_due: AtomicBool,
    /// The visible end when the cleaner last found nothing to do.
    pub(super) cleaned_at: AtomicU64,
    pub(super) cleaner: Mutex<Cleaner>,
    pub(super) passes: Mutex<Vec<Weak<Progress>>>,
}

/// Whether closed runs get files.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Saving {
    #[default]
    On,
    /// A file could not be written. None is tried until the next run begins, or each search would try on a full disk.
    Failed,
}

impl KeyIndex {
    #[inline]
    pub(in crate::log) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    pub(super) fn runs(&self) -> Arc<[Arc<Run>]> {
        Arc::clone(&locked(&self.runs))
    }

    pub(super) fn end(&self) -> Offset {
        Offset(self.end.load(Ordering::Acquire))
    }

    /// Closes the files of all runs. Current reads have their own handles.
    pub(in crate::log) fn close_files(&self) {
        let open = std::mem::take(&mut *locked(&self.open_runs));
        open.iter().filter_map(Weak::upgrade).for_each(|run| run.close_files());
    }
}

/// The place of a log in the committer's queue for this work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Turn {
    #[default]
    Idle,
    /// It is queued, or a thread works on it.
    Taken,
    /// The same, and there is work that this thread may not have seen.
    Again,
}

/// The progress of the cleaning. It is in memory only, and a start finds all of it out again.
#[derive(Default)]
pub(super) struct Cleaner {
    /// No record before this is live any more.
    pub(super) next: Offset,
    /// The bytes of the log above which senders wait. There is none while the cleaner rests.
    pub(super) ceiling: Option<u64>,
    /// The bytes of the log above which it is cleaned, by the last estimate.
    pub(super) target: u64,
    pub(super) samples: Samples,
}

/// How far a reader is that the cleaning [waits for](super::pass).
#[derive(Debug)]
pub(super) struct Progress {
    pub(super) start: Offset,
    pub(super) end: Offset,
    pub(super) next: AtomicU64,
}
