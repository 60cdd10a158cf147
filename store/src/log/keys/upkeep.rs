//! The work on a log's keys that the committer's threads do between commits: indexing new records, and cleaning.
//!
//! Only writing and serving set it off, so a program that just reads a data directory changes none of its records.

use std::sync::atomic::Ordering;

use netchan_proto::{Keys, Offset};

use super::search::{Search, Stop};
use super::state::Turn;
use crate::log::handle::{Log, LogCore};
use crate::sync::locked;
use crate::table_sizes::table_sizes;

/// Senders wait while the index lacks so many of their bytes. Otherwise senders that are faster than the index would make each lookup
/// slower than the one before.
const MAX_BACKLOG: u64 = 32 << 20;
/// Pieces that are cleaned when the store is closed. A short program adds far less, and a stop stays quick.
const PIECES_AT_CLOSE: usize = 32;

impl Log {
    /// Cleans before the log is closed. A channel that only short programs write to would otherwise never be cleaned.
    pub(crate) fn clean_before_close(&self) {
        // The queued records may fill a segment, which makes the cleaning due.
        if self.keys() == Keys::Latest && (self.queued() == self.durable() || self.sync().is_ok()) {
            for _ in 0..PIECES_AT_CLOSE {
                if !self.0.clean() {
                    break;
                }
            }
        }
    }
}

impl LogCore {
    /// Has the work done soon.
    pub(crate) fn schedule_keys(&self) {
        let Some(this) = self.this.upgrade().filter(|_| self.keys.is_on()) else { return };
        let mut turn = locked(&self.keys.turn);
        let was_idle = *turn == Turn::Idle;
        *turn = if was_idle { Turn::Taken } else { Turn::Again };
        drop(turn);
        if was_idle {
            self.env.committer.schedule_keys(this);
        }
    }

    pub(in crate::log) fn has_key_work(&self) -> bool {
        *locked(&self.keys.turn) != Turn::Idle
    }

    /// Does a share of the work. Returns true if the log has to be queued again.
    pub(in crate::log) fn work_on_keys(&self) -> bool {
        *locked(&self.keys.turn) = Turn::Taken;
        let search = Search::new(self, true);
        let backlog = &self.keys.backlog;
        let is_cleaning_behind = self.is_cleaning_behind();
        let before = backlog.load(Ordering::Relaxed);
        self.pause_appends(is_cleaning_behind || before > MAX_BACKLOG);
        let has_more = match search.view() {
            Err(Stop::Later) => true,
            // After a failure nobody must wait for the index. The next lookup reports it.
            Ok(_) | Err(Stop::Failed(_)) => {
                backlog.store(0, Ordering::Relaxed);
                self.pause_appends(is_cleaning_behind);
                self.clean()
            }
        };
        search.save_runs();
        if !has_more {
            self.pause_appends(false);
        }
        let mut turn = locked(&self.keys.turn);
        *turn = if has_more || *turn == Turn::Again { Turn::Taken } else { Turn::Idle };
        *turn == Turn::Taken
    }

    /// Notes that batches of `len` bytes were written.
    #[inline]
    pub(in crate::log) fn keys_written(&self, len: u64) {
        if self.keys.is_on()
            && self.keys.backlog.fetch_add(len, Ordering::Relaxed) + len >= table_sizes().unindexed_bytes
        {
            self.schedule_keys();
        }
    }

    /// Has the cleaner look at a log that keeps the latest records, if it has new ones.
    pub(in crate::log) fn consider_cleaning(&self) {
        let state = locked(&self.state);
        if state.retention.is_latest() && state.queued.0 != self.keys.cleaned_at.load(Ordering::Relaxed) {
            self.keys.is_cleaning_due.store(true, Ordering::Relaxed);
        }
    }

    /// Has the cleaner look at a log that keeps the latest records, also if it has no new ones.
    pub(crate) fn clean_soon(&self) {
        if locked(&self.state).retention.is_latest() {
            self.keys.is_cleaning_due.store(true, Ordering::Relaxed);
            self.schedule_keys();
        }
    }

    /// Goes on with a cleaning that is due.
    pub(in crate::log) fn resume_cleaning(&self) {
        if self.keys.is_cleaning_due.load(Ordering::Relaxed) {
            self.schedule_keys();
        }
    }

    /// Waits for a file that is being written. A log that is closed or deleted begins no further one.
    pub(in crate::log) fn finish_key_files(&self) {
        drop(locked(&self.keys.saving));
    }

    /// The oldest segment was removed, and `base` is that of the next one.
    pub(in crate::log) fn keys_removed(&self, base: Offset) {
        if self.keys.is_on() {
            self.keys.close_files();
            self.remove_key_files(base);
            self.schedule_keys();
        }
    }
}
