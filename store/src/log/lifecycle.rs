//! Syncs, seals, evicts, closes and deletes a log.

use std::io::IoSlice;
use std::sync::{Arc, TryLockError};

use netchan_proto::batch::{HEADER_LEN, header_crc, seal_batch};
use netchan_proto::{ChannelName, LogId, Offset, Position, Timestamp};

use super::cache::{Evict, EvictReason, Usage};
use super::closed::CloseNote;
use super::handle::{Log, LogCore};
use super::pins::PinnedLog;
use super::state::{Refusal, State};
use super::waiters::wake_all;
use super::writer::{Writer, fatal};
use crate::LogError;
use crate::disk::READ_ONLY;
use crate::sync::locked;

/// Bytes of a seal.
const SEAL_LEN: u64 = HEADER_LEN as u64 + 8;

impl Log {
    /// Makes all queued records durable, whatever the log's durability, and returns their end. Blocks on the disk.
    ///
    /// # Errors
    /// [`LogError`].
    pub fn sync(&self) -> Result<Offset, LogError> {
        let log = &*self.0;
        let target = locked(&log.state).queued;
        let mut writer = locked(&log.writer);
        loop {
            {
                let state = locked(&log.state);
                if state.durable >= target {
                    return Ok(state.durable);
                }
                if writer.durable >= target {
                    break;
                }
                // A deletion has dropped the queue, and waits for the writer.
                let is_final = |failure: &LogError| writer.is_stopped || matches!(failure, LogError::Deleted);
                if let Some(failure) = state.failure().filter(is_final) {
                    return Err(failure);
                }
            }
            writer.commit(log, log.now(), true);
            if let Some(why) = writer.stalled.clone() {
                return Err(LogError::Stalled { why });
            }
        }
        // Without the writer, so that other syncs can share the upload.
        let ticket = writer.ticket;
        drop(writer);
        let uploaded = log.env.wait_for_bucket(ticket);
        uploaded
            .map(|()| self.durable())
            .map_err(|error| LogError::Poisoned { why: error.to_string().into() })
    }

    /// Ends the channel: later appends are refused. Makes queued records durable first, and the seal is durable when this returns.
    /// Sealing a sealed log has no effect. Blocks on the disk.
    ///
    /// # Errors
    /// [`LogError::Unsealable`]; [`LogError::Stalled`], after which sealing again continues. After other errors the log may or may
    /// not be sealed when it is opened again.
    pub fn seal(&self) -> Result<Offset, LogError> {
        let log = &*self.0;
        if log.env.is_read_only && !self.is_sealed() {
            return Err(LogError::Stalled { why: READ_ONLY.into() });
        }
        {
            let mut wake = Vec::new();
            let mut state = locked(&log.state);
            if let Some(failure) = state.failure() {
                return Err(failure);
            }
            if log.unsealable {
                return Err(LogError::Unsealable);
            }
            if !matches!(state.refusal, Some(Refusal::Sealed(_))) {
                state.begin_epoch(&*log.env.options.clock);
                let at = state.queued;
                state.refuse(Refusal::Sealed(at), &mut wake);
            }
            drop(state);
            wake_all(wake);
        }
        let mut writer = locked(&log.writer);
        if locked(&log.state).sealed_at.is_none() {
            writer.seal(log, log.now());
        } else if writer.is_unproven() {
            writer.commit(log, log.now(), true);
        }
        let state = locked(&log.state);
        match (state.sealed_at.filter(|_| !writer.is_unproven()), state.failure(), &writer.stalled) {
            (Some(at), ..) => Ok(at),
            (None, None, Some(why)) => Err(LogError::Stalled { why: Arc::clone(why) }),
            (None, failure, _) => Err(failure.unwrap_or(LogError::Closed)),
        }
    }
}

impl LogCore {
    /// Refuses appends. What is queued is still committed.
    pub(crate) fn stop_appends(&self) {
        let mut wake = Vec::new();
        let mut state = locked(&self.state);
        state.is_closed = true;
        state.refuse(Refusal::Closed, &mut wake);
        drop(state);
        wake_all(wake);
    }

    /// Refuses appends. Those who wait for queued records go on waiting, since [`close`](Self::close) follows.
    pub(crate) fn begin_close(&self) {
        locked(&self.state).is_closing = true;
        self.stop_appends();
    }

    /// Refuses appends, makes the queue durable, and returns what to note of the log's end.
    pub(crate) fn close(&self) -> CloseNote {
        self.stop_appends();
        locked(&self.writer).close(self, self.now());
        locked(&self.state).is_closing = false;
        // Waiters whose watermark was reached are awake. The others learn that it will not be.
        let mut wake = Vec::new();
        locked(&self.state).waiters.take_all(&mut wake);
        wake_all(wake);
        self.finish_key_files();
        self.evict(EvictReason::Closed);
        locked(&self.writer).close_note(&locked(&self.state))
    }

    /// The offset from which a failure has kept appended records from becoming durable, and that failure.
    pub(crate) fn lost(&self) -> Option<(Offset, LogError)> {
        let writer = locked(&self.writer);
        let state = locked(&self.state);
        // Records of an earlier run do not count: a log on a full disk can be read without a sync.
        let has_appended = writer.written < state.queued || writer.unsynced_since.is_some();
        let cause = match state.failure() {
            Some(LogError::Deleted) => return None,
            Some(poisoned @ LogError::Poisoned { .. }) => poisoned,
            _ => LogError::Stalled { why: writer.stalled.clone()? },
        };
        (has_appended && writer.durable < state.queued).then_some((writer.durable, cause))
    }

    /// Refuses appends before a deletion, unless there is a record from `end` on. Returns true if it did.
    pub(crate) fn refuse_after(&self, end: Offset) -> bool {
        let mut wake = Vec::new();
        let mut state = locked(&self.state);
        let is_at_end = state.queued == end;
        if is_at_end {
            state.refuse(Refusal::Deleted, &mut wake);
        }
        drop(state);
        wake_all(wake);
        is_at_end
    }

    /// Refuses everything, because the channel's files are about to be removed.
    pub(crate) fn begin_delete(&self) {
        let mut wake = Vec::new();
        let mut state = locked(&self.state);
        state.refuse(Refusal::Deleted, &mut wake);
        state.queue.clear();
        state.tail.clear();
        drop(state);
        wake_all(wake);
        locked(&self.writer).is_stopped = true;
        self.finish_key_files();
    }

    /// Begins a new segment, and returns its first offset.
    pub(crate) fn roll(&self) -> Offset {
        let mut writer = locked(&self.writer);
        writer.roll_unless_empty(self, self.now());
        writer.written
    }

    /// Removes every segment before the one that contains `offset`.
    pub(crate) fn remove_before(&self, offset: Offset) {
        let _writer = locked(&self.writer);
        self.trim_before(offset);
    }
}

impl Evict for LogCore {
    fn usage(&self) -> &Usage {
        &self.usage
    }

    fn evict(&self, reason: EvictReason) -> bool {
        if reason == EvictReason::Memory {
            locked(&self.state).tail.clear();
            return false;
        }
        let mut writer = match self.writer.try_lock() {
            Ok(writer) => writer,
            Err(TryLockError::Poisoned(writer)) => writer.into_inner(),
            Err(TryLockError::WouldBlock) => return false,
        };
        if !writer.close_file(self, reason, self.now()) {
            return false;
        }
        let has_tail = {
            let mut state = locked(&self.state);
            if reason != EvictReason::Files {
                state.tail.clear();
                let visible = state.visible();
                state.recent.iter_mut().for_each(|recent| recent.shrink(visible));
            }
            !state.tail.is_empty()
        };
        drop(writer);
        let open = std::mem::take(&mut *locked(&self.open_segments));
        open.iter().for_each(|segment| segment.set_open_file(None));
        self.keys.close_files();
        !has_tail
    }
}

impl PinnedLog for LogCore {
    fn name(&self) -> &ChannelName {
        &self.name
    }

    fn id(&self) -> LogId {
        self.id
    }

    fn resume_offset(&self, position: &Position) -> Offset {
        let state = locked(&self.state);
        position.offset.min(state.epochs.end_of(position.epoch, state.visible()))
    }

    fn trim_soon(&self) {
        if let Some(this) = self.this.upgrade() {
            self.env.committer.set_timer(self.now(), None, &this);
        }
    }
}

impl Writer {
    pub(super) fn close_note(&self, state: &State) -> CloseNote {
        let is_sealed = state.sealed_at.is_some() && !self.is_unproven();
        CloseNote { durable: self.durable, last_batch: self.last_batch, is_sealed }
    }

    /// Writes the seal after everything that was queued.
    fn seal(&mut self, log: &LogCore, now: Timestamp) {
        self.commit_queue(log, now);
        // Records that are to expire then go like those of any closed segment.
        if self.options.retention.max_age.is_some() && self.stalled.is_none() {
            self.roll_unless_empty(log, now);
        }
        if self.is_stopped || self.stalled.is_some() {
            return;
        }
        let ready = self.prepare(log, now).and_then(|()| self.reserve(log, self.pos + SEAL_LEN));
        if let Err(failure) = ready {
            return self.fail(log, &failure, now);
        }
        let (epoch, time) = {
            let mut state = locked(&log.state);
            if matches!(state.refusal, Some(Refusal::Deleted)) {
                return; // the deletion has dropped the queue
            }
            (state.epochs.last(), state.queue.seal_time(&*log.env.options.clock))
        };
        let (_, bytes) = seal_batch(self.written, time, self.digest, self.stamp(log, epoch));
        self.previous_crc = header_crc(&bytes);
        self.unsynced_since = Some(now);
        let done = self.open_file(log).and_then(|file| {
            file.write_all_at(&[IoSlice::new(&bytes)], self.pos).map_err(fatal("writing"))?;
            log.sync_segment(&*file)?;
            log.env.upload(&self.segment, self.pos + bytes.len() as u64).map_err(fatal("uploading"))
        });
        if let Err(failure) = done {
            return self.fail(log, &failure, now);
        }
        self.pos += bytes.len() as u64;
        self.unsynced_since = None;
        self.durable = self.written;
        let mut wake = Vec::new();
        let mut state = locked(&log.state);
        state.set_durable(self.durable, &mut wake);
        state.visible_pos = self.pos;
        state.sealed_at = Some(self.written);
        state.digest = self.digest;
        state.changed(&mut wake);
        state.waiters.take_all(&mut wake);
        drop(state);
        wake_all(wake);
        tracing::info!(channel = %log.name, offset = self.written.0, "sealed");
    }

    /// Commits everything, releases reserved disk space, and stops.
    fn close(&mut self, log: &LogCore, now: Timestamp) {
        self.commit_queue(log, now);
        self.commit(log, now, true);
        if self.is_stopped {
            return;
        }
        self.trim_old(log, now);
        self.release_reserved(log);
        self.is_stopped = true;
        tracing::debug!(channel = %log.name, durable = self.durable.0, "closed the log");
        self.file = None;
    }

    /// Syncs and closes the file. False if an idle log has records in its queue.
    fn close_file(&mut self, log: &LogCore, reason: EvictReason, now: Timestamp) -> bool {
        if !self.is_stopped {
            let is_idle = reason == EvictReason::Idle;
            if is_idle && self.stalled.is_none() && !locked(&log.state).queue.is_empty() {
                return false;
            }
            if let Err(failure) = self.sync_written(log, now) {
                self.fail(log, &failure, now);
            } else if is_idle {
                self.release_reserved(log);
                self.bytes_since_idle = 0;
            }
        }
        self.file = None;
        self.segment.set_open_file(None);
        true
    }
}

#[cfg(test)]
mod tests {
    use netchan_proto::AsRecord;

    use super::*;
    use crate::disk::SimDisk;
    use crate::{Commit, LogOptions, Store, StoreOptions};

    #[test]
    fn closing_reports_a_failed_write_a_failed_sync_and_a_full_disk() {
        let lost = |fault: fn(&SimDisk)| {
            let (disk, options) =
                (SimDisk::new(1), StoreOptions { commit: Commit::Manual, ..StoreOptions::default() });
            let store = Store::open(Arc::new(disk.clone()), options).unwrap();
            let log = store.create_or_open(&ChannelName::new("a").unwrap(), &LogOptions::default()).unwrap();
            log.append(&"durable".as_record()).unwrap();
            log.sync().unwrap();
            log.append(&"queued".as_record()).unwrap();
            fault(&disk);
            store.close();
            store.lost_at_close()
        };
        assert!(lost(|_| ()).is_none());
        assert!(matches!(lost(|disk| disk.fail_write(1)), Some((_, Offset(1), _))));
        assert!(matches!(lost(|disk| disk.fail_sync(1)), Some((_, Offset(1), LogError::Poisoned { .. }))));
        assert!(matches!(lost(|disk| disk.set_full(true)), Some((_, Offset(1), LogError::Stalled { .. }))));
    }

    // A deletion first refuses appends, and then waits for the writer, which syncing and sealing hold.
    #[test]
    fn syncing_or_sealing_a_log_that_is_being_deleted_fails() {
        let options = StoreOptions { commit: Commit::Manual, min_free_percent: 0, ..StoreOptions::default() };
        let store = Store::open(Arc::new(SimDisk::new(1)), options).unwrap();
        let log = store.create_or_open(&ChannelName::new("a").unwrap(), &LogOptions::default()).unwrap();
        log.append(&"record".as_record()).unwrap();
        {
            let mut state = locked(&log.0.state);
            state.refuse(Refusal::Deleted, &mut Vec::new());
            state.queue.clear();
        }
        assert!(matches!(log.sync(), Err(LogError::Deleted)));
        locked(&log.0.writer).seal(&log.0, Timestamp(0));
        assert_eq!(log.sealed_at(), None);
        assert!(matches!(log.seal(), Err(LogError::Deleted)));
    }
}
