//! Checkpoints: they make the entries durable in their segments, and only then drop them from the journal.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use netchan_proto::{LogId, Timestamp};

use super::Journal;
use super::entries::{self, Entries, Entry};
use super::files::{self, JournalFile};
use super::state::{Checkpoint, Files, PAUSE};
use crate::disk::Open;
use crate::sync::locked;
use crate::{StoreError, parallel};

/// Calls [`Journal::restore`] for a log, and sees to it that nothing else is written to that meanwhile.
type Restore<'a> = &'a (dyn Fn(LogId) -> Result<(), StoreError> + Sync);

impl Journal {
    /// Runs a checkpoint or removes the files, if that is due. Returns the time until it has to be called again.
    pub(crate) fn maintain(&self, now: Timestamp, restore: Restore<'_>) -> Option<Duration> {
        let due_in = self.run_due_checkpoint(now, restore);
        // The files may have changed, so the next round has to look at them.
        self.has_room.store(false, Ordering::Relaxed);
        due_in
    }

    fn run_due_checkpoint(&self, now: Timestamp, restore: Restore<'_>) -> Option<Duration> {
        let _checkpointing = locked(&self.checkpointing);
        self.retire_due_files(now);
        if let Err(error) = self.checkpoint(now, restore) {
            tracing::error!(%error, "cannot finish a checkpoint of the commit journal, which keeps its records; trying again");
            // Further rounds would only add entries that cannot be written back.
            locked(&self.state).files.abandon();
            return Some(PAUSE);
        }
        locked(&self.state).files.due_in(now)
    }

    /// Takes an old file out of use for its checkpoint, or both files if they are no longer worth their space.
    fn retire_due_files(&self, now: Timestamp) {
        let files = &mut locked(&self.state).files;
        let Files::InUse(pair) = files else { return };
        if !pair.has_used_file() && pair.due_in(now).is_zero() {
            if pair.current.has_rounds() {
                self.rotate(files);
            } else {
                files.abandon();
            }
        }
        if !self.has_space(0) {
            files.abandon();
        }
    }

    /// Writes all entries back and removes the files. No log may be written any more.
    pub(crate) fn close(&self) -> Result<(), StoreError> {
        let _checkpointing = locked(&self.checkpointing);
        self.disable();
        locked(&self.state).files.abandon();
        let checkpoint = || self.checkpoint(Timestamp::MIN, &|log| self.restore(log));
        match checkpoint() {
            // It may have been told of a failure that is long over. A second one knows which logs are suspect, and reloads them.
            Err(_) if !self.suspects.is_empty() => checkpoint(),
            done => done,
        }
    }

    fn checkpoint(&self, now: Timestamp, restore: Restore<'_>) -> Result<(), StoreError> {
        let mut state = locked(&self.state);
        let Some(checkpoint) = state.files.begin_checkpoint() else { return Ok(()) };
        let salt = state.salts.u64(1..);
        drop(state);

        // This comes first, and its failure ends the checkpoint: until it has succeeded, the files may have the only durable copy.
        self.write_back(&checkpoint, restore)?;
        self.counters.checkpoint_done();
        match checkpoint {
            Checkpoint::Reuse(file) => self.reuse(file, salt, now),
            Checkpoint::Remove => self.remove_files(),
        }
    }

    /// Makes the entries of a checkpoint durable in their segments. Those of a log for which that fails stay pending.
    fn write_back(&self, checkpoint: &Checkpoint, restore: Restore<'_>) -> Result<(), StoreError> {
        let mut pending = locked(&self.pending);
        if matches!(checkpoint, Checkpoint::Remove) {
            pending.close_current();
        }
        // They stay pending meanwhile, since a log that is opened now still needs them.
        let entries = Arc::clone(&pending.earlier);
        drop(pending);

        let logs = entries.logs().len();
        let threads = match checkpoint {
            // Beside rounds, a checkpoint has time, and leaves most of the disk to them.
            Checkpoint::Reuse(_) => parallel::few_threads(self.options.commit, logs),
            Checkpoint::Remove => parallel::many_threads(&self.options, logs),
        };
        let write = |log, entries: &[Entry]| {
            // A page that the system has failed to write may take no further write, although its sync succeeds.
            if self.suspects.contains(log) {
                restore(log)?;
            }
            entries::write_durably(&*self.disk, log, entries, &self.suspects)
        };
        match entries.write_back(threads, write) {
            Ok(()) => {
                locked(&self.pending).earlier = Arc::new(Entries::default());
                Ok(())
            }
            Err(unwritten) => {
                locked(&self.pending).earlier = Arc::new(unwritten.entries);
                Err(unwritten.error)
            }
        }
    }

    fn reuse(&self, mut file: JournalFile, salt: u64, now: Timestamp) -> Result<(), StoreError> {
        // The new salt is durable before the file takes a round. Under the old one, a start would not recognise that round.
        file.reset(&*self.disk, Open::Write, salt)?;
        locked(&self.state).files.end_checkpoint(file, now);
        Ok(())
    }

    fn remove_files(&self) -> Result<(), StoreError> {
        debug_assert!(locked(&self.pending).is_empty(), "files are removed whose entries are nowhere else");
        files::remove(&*self.disk)?;
        locked(&self.state).files = Files::Absent;
        Ok(())
    }
}
