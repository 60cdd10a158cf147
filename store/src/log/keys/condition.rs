//! Decides whether the keys of an append are unchanged since a position.
//!
//! Only the [recent](super::recent) keys are checked under the lock that gives the append its offsets. For an older position, the index first
//! shows that nothing has changed up to a recent one. So a condition is exact without a lock that is held while the disk is read.

use bytes::Bytes;
use netchan_proto::batch::AtomicBatch;
use netchan_proto::keys::index_hash;
use netchan_proto::{LogId, Position};

use super::search::{Search, Stop};
use super::table::Key;
use crate::log::handle::Log;
use crate::log::state::State;
use crate::sync::locked;
use crate::{AppendError, KeyCheck, LogError};

impl Log {
    /// Searches the index for an append that has failed with [`AppendError::Unchecked`]. Returns the position to try it with next, which
    /// means the same as its old ones. Blocks on the disk.
    ///
    /// # Errors
    /// The log is closed, or cannot be read.
    pub fn check_keys(&self, check: &KeyCheck) -> Result<Position, LogError> {
        // Records that were queued before the index was turned on are neither among the recent ones nor visible to the index.
        let has_unknown = |state: &State| {
            state.recent.as_ref().is_some_and(|recent| recent.since(state.visible()).is_none())
        };
        if has_unknown(&locked(&self.0.state)) {
            self.sync()?;
        }
        let search = Search::new(&self.0, true);
        let since = check.since;
        // No log has this position, so the append gets its conflict like any other, after the check for duplicates.
        let changed = Position { log: LogId::NONE, ..since };
        let keys: Vec<Key<'_>> = check.keys.iter().map(|key| Key::new(self.id(), key)).collect();
        let checked = search.view().and_then(|view| {
            let is_unchanged = view.first <= since.offset
                && locked(&self.0.state).has(self.id(), &since)
                && search.newest(&view, &keys, since.offset)?.iter().all(Option::is_none)
                && view.runs_from(since.offset).iter().all(|run| view.hole(run, since.offset).is_none());
            Ok(if is_unchanged { view.end } else { changed })
        });
        match checked {
            Ok(position) => Ok(position),
            Err(Stop::Later) => Ok(since),
            Err(Stop::Failed(LogError::Damaged { .. })) => Ok(changed),
            Err(Stop::Failed(error)) => Err(error),
        }
    }
}

impl State {
    /// Fails unless the index may answer. That of a closed log may be out of date, since another program may have the directory.
    pub(super) fn check_index(&self) -> Result<(), LogError> {
        match self.failure() {
            Some(failure) => Err(failure),
            None if self.is_closed => Err(LogError::Closed),
            None if self.recent.is_none() => Err(LogError::NoIndex),
            None => Ok(()),
        }
    }

    /// Returns true if the log had the same records before the position when that was taken.
    pub(super) fn has(&self, log: LogId, position: &Position) -> bool {
        position.log == log
            && position.offset <= self.visible()
            && self.epochs.before(position.offset) == position.epoch
    }

    /// Checks the condition on the keys of an append, if it has one.
    pub(in crate::log) fn check_keys(&self, batch: &AtomicBatch) -> Result<(), AppendError> {
        let positions = batch.keys_unchanged();
        let Some(recent) = &self.recent else {
            return if positions.is_empty() { Ok(()) } else { Err(AppendError::NoIndex) };
        };
        let Some(&since) = positions.iter().min_by_key(|position| position.offset) else { return Ok(()) };
        let keys = batch
            .condition_keys()
            .map_err(|_| AppendError::Keys { why: "an append can depend on at most 64 keys" })?;
        let conflict = AppendError::Conflict { next: self.queued };
        // A removed record may have had one of the keys.
        if since.offset < self.first() || !positions.iter().all(|position| self.has(recent.log, position)) {
            return Err(conflict);
        }
        let Some(mut later) = recent.since(since.offset) else {
            let keys = keys.into_iter().map(Bytes::copy_from_slice).collect();
            return Err(AppendError::Unchecked(Box::new(KeyCheck { keys, since })));
        };
        let hashes: Vec<u64> = keys.iter().map(|key| index_hash(recent.log, key)).collect();
        if later.any(|hash| hashes.contains(&hash)) { Err(conflict) } else { Ok(()) }
    }
}
