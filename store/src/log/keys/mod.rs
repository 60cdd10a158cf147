//! The index of a log's keys, and the cleaning of a log that keeps only the newest record of each (spec/33-keys.md).
//!
//! The index follows the log as a reader does, so a commit never waits for it. It divides the visible records into *runs*, and knows of
//! each run where the records of its keys are. A search asks the runs from the newest back.
//!
//! ```text
//!   segments  |          0.log          |      900.log       |
//!   runs      |  0.keys   |  450.keys   | 900.keys | growing |    not indexed yet    | not visible yet |
//!   recent                                                [ the hashes of the newest keys ............ ]
//! ```
//!
//! All that a run knows is a cache. It is a table in memory, or a file, and when both are missing the records are read again.
//!
//! | files | contents |
//! |---|---|
//! | `state` | what a log has in memory for all this |
//! | `recent` | the keys of the newest records, under the lock of the log's state |
//! | `table`, `bloom`, `file`, `reader` | the keys of one run in memory and on disk; reading with or without blocking |
//! | `run`, `memory` | a run and its caches; the budget for those of all logs |
//! | `search`, `build` | a search through the runs; adding records to them |
//! | `lookup`, `condition` | what readers and senders call |
//! | `clean`, `live` with `samples`, `moves`, `pass` | the cleaning; how much of a log is still current; moving that out of the oldest segment; the readers that this waits for |
//! | `upkeep` | the work in the background |
//!
//! Locks are taken in the order cleaner, writer, building, saving, run, state. Nobody opens a file while it holds the lock of a run, since
//! that may close the files of any run.

mod bloom;
mod build;
mod clean;
mod condition;
mod file;
mod live;
mod lookup;
pub(super) mod memory;
mod moves;
mod pass;
mod reader;
pub(super) mod recent;
mod run;
mod samples;
mod search;
pub(super) mod state;
mod table;
mod upkeep;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use netchan_proto::{Keys, Offset};

pub use self::pass::Pass;
use self::recent::Recent;
use super::handle::{Log, LogCore};
use super::waiters::wake_all;
use crate::sync::locked;

impl Log {
    /// The channel's key mode.
    #[must_use]
    pub fn keys(&self) -> Keys {
        let state = locked(&self.0.state);
        match state.recent {
            None => Keys::None,
            Some(_) if state.retention.is_latest() => Keys::Latest,
            Some(_) => Keys::Indexed,
        }
    }
}

impl LogCore {
    /// Turns the index on. It is built when it is needed.
    pub(crate) fn begin_index(&self) {
        let mut state = locked(&self.state);
        if state.recent.is_none() {
            state.recent = Some(Box::new(Recent::new(self.id, state.queued)));
            state.update_key_rules();
            self.keys.cleaned_at.store(state.visible().0, Ordering::Relaxed);
            self.keys.is_on.store(true, Ordering::Relaxed);
        }
    }

    /// Turns the index off, and removes its files. Blocks on the disk.
    pub(crate) fn end_index(&self) {
        let _building = locked(&self.keys.building);
        let _saving = locked(&self.keys.saving);
        let mut state = locked(&self.state);
        state.recent = None;
        state.update_key_rules();
        drop(state);
        self.keys.is_on.store(false, Ordering::Relaxed);
        *locked(&self.keys.runs) = Arc::default();
        self.keys.end.store(0, Ordering::Release);
        self.remove_key_files(Offset::NONE);
    }

    /// Removes the files of the runs that begin before `end`, whoever has written them.
    fn remove_key_files(&self, end: Offset) {
        let disk = &*self.env.disk;
        if self.env.is_read_only {
            return;
        }
        for name in disk.list(&self.dir).unwrap_or_default() {
            if file::first_of(&name).is_some_and(|first| first < end) {
                // One that stays is never used, and goes with the next segment.
                let _ = disk.remove_file(&format!("{}/{name}", self.dir));
            }
        }
    }

    /// Has senders wait for the work in the background, or lets them go on.
    fn pause_appends(&self, is_paused: bool) {
        let mut wake = Vec::new();
        let mut state = locked(&self.state);
        let was_paused = std::mem::replace(&mut state.queue.is_paused, is_paused);
        if was_paused && !is_paused {
            state.waiters.capacity.take_all(&mut wake);
        }
        drop(state);
        wake_all(wake);
    }
}
