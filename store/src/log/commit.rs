//! Committing: writes queued batches in groups, syncs them, and moves the watermarks.
//!
//! | step | after a power cut before the next step |
//! |---|---|
//! | 1. A change of the clock is saved. | The log ignores a change that no record follows. |
//! | 2. Space is reserved. | The file may end with zeros, which recovery passes over. |
//! | 3. The batches are written. | Any of their sectors may be there. [Recovery](super::recover) keeps those before the first torn one. |
//! | 4. The file is synced. | They are there. A sender that was not told sends them again, and its sequences show the repeat. |
//! | 5. The watermarks move, which tells senders and readers. | They are there. |
//!
//! The *watermarks* are the ends of the written and of the durable records. With the durability `Sync`, readers see only the latter. The other
//! durabilities leave step 4 to a timer or a waiter, except for the first records of an epoch and the last of a segment.
//!
//! The writer's lock lets one thread at a time commit a log. The state's lock is taken for moments, and never held during a disk
//! operation. After a failed sync the writer is stopped, and after a failed write that did not just lack disk space: nothing is tried
//! again on the same file.
//!
//! A large group starts its writeback while it is still being written, which gains up to a fifth without a second thread. Small
//! groups of many logs share their sync in a [round](super::round) instead.

use std::io::{self, IoSlice};
use std::sync::Arc;

use netchan_proto::batch::{BatchBuilder, Stamp, header_crc};
use netchan_proto::{Durability, Epoch, Offset, Timestamp};

use super::committer::{CommitTarget, Effort, Timer};
use super::handle::LogCore;
use super::log_clock::{self, ClockFile};
use super::state::{Refusal, SpaceLimit, State};
use super::tail::StoredBatch;
use super::waiters::wake_all;
use super::writer::{Encoded, WriteFailure, Writer, fatal, retryable};
use crate::disk::DiskFile;
use crate::error::is_shortage;
use crate::sync::locked;
use crate::table_sizes::MAX_SHARED_COMMIT;
use crate::{StoreError, WhenFull, reserve};

/// About the most bytes of batches written at once, and covered by one sync.
const GROUP_BYTES: usize = 4 << 20;
/// A group that is synced is written in pieces of about this size. The disk takes one while the next is copied.
const PIECE_BYTES: u64 = 512 << 10;

impl CommitTarget for LogCore {
    fn commit(&self, effort: Effort, now: Timestamp) -> Option<Effort> {
        let left = match effort {
            Effort::Write => self.commit_by_write(now),
            Effort::Small | Effort::Disk => self.commit_scheduled(&mut locked(&self.writer), now),
        };
        self.env.cache.shrink();
        left
    }

    fn commit_round(logs: &[Arc<LogCore>], now: Timestamp) -> Vec<Option<Effort>> {
        super::round::commit(logs, now)
    }

    fn on_timer(&self, timer: Timer, now: Timestamp) {
        locked(&self.writer).on_timer(self, timer, now);
    }

    fn maintain_keys(&self) -> bool {
        self.work_on_keys()
    }
}

impl LogCore {
    /// Commits a group for a log that is marked as scheduled. Says what it has to be scheduled again for.
    fn commit_scheduled(&self, writer: &mut Writer, now: Timestamp) -> Option<Effort> {
        writer.commit(self, now, false);
        self.next_effort(writer)
    }

    /// Decides after a commit whether the log stays scheduled. That must happen before another thread gets the writer and finds that it
    /// can continue. A stalled log has a timer instead.
    pub(super) fn next_effort(&self, writer: &Writer) -> Option<Effort> {
        let mut state = locked(&self.state);
        let owes_sync = state.sync_wanted > writer.durable && state.failure().is_none();
        state.is_scheduled = writer.stalled.is_none() && (!state.queue.is_empty() || owes_sync);
        state.is_scheduled.then(|| self.effort(&state))
    }

    /// Estimates the cost of the next commit.
    pub(super) fn effort(&self, state: &State) -> Effort {
        if state.durability != Durability::Sync {
            return Effort::Write;
        }
        let may_share = self.env.journal.is_enabled() && !self.is_state_log();
        if may_share && state.queue.byte_len() <= MAX_SHARED_COMMIT { Effort::Small } else { Effort::Disk }
    }

    /// As [`commit_scheduled`](Self::commit_scheduled), if that takes one write and no other thread commits the log.
    pub(super) fn commit_by_write(&self, now: Timestamp) -> Option<Effort> {
        let Ok(mut writer) = self.writer.try_lock() else { return Some(Effort::Disk) };
        if !writer.needs_only_a_write(&locked(&self.state)) {
            return Some(Effort::Disk);
        }
        self.commit_scheduled(&mut writer, now)
    }

    /// Saves the changes of the clock, by which the times of unwritten records are understood.
    pub(super) fn save_clock(&self, changes: ClockFile) -> Result<(), WriteFailure> {
        let saved = log_clock::save(&*self.env.disk, &self.dir, &changes);
        saved.map_err(into_io_error).map_err(retryable("saving the clock of the log at"))?;
        locked(&self.state).queue.times.set_saved(changes);
        Ok(())
    }
}

impl Writer {
    /// Commits one group of the queue. Syncs it if the durability, a new epoch, a waiter or `force` asks for that.
    pub(super) fn commit(&mut self, log: &LogCore, now: Timestamp, force: bool) {
        if self.is_stopped {
            return;
        }
        log.usage.touch();
        // This ends, because each attempt to make space removes a segment or the reserve.
        while let Err(failure) = self.try_commit(log, now, force) {
            if !failure.needs_space() || !self.has_records_to_write(log) {
                return self.fail(log, &failure, now);
            }
            match self.make_space(log, now) {
                Ok(true) => {}
                Ok(false) => return self.fail(log, &failure, now),
                Err(failure) => return self.fail(log, &failure, now),
            }
        }
        self.trim_if_too_many(log, now);
        self.resume(log);
    }

    /// Commits until the queue is empty, or the log stalls or fails.
    pub(super) fn commit_queue(&mut self, log: &LogCore, now: Timestamp) {
        while !self.is_stopped && self.has_records_to_write(log) {
            self.commit(log, now, true);
            if self.stalled.is_some() {
                return;
            }
        }
    }

    fn has_records_to_write(&self, log: &LogCore) -> bool {
        !self.unwritten.is_empty() || !locked(&log.state).queue.is_empty()
    }

    /// Frees space on a full volume, as far as the retention settings allow. Returns true if there is more now.
    fn make_space(&mut self, log: &LogCore, now: Timestamp) -> Result<bool, WriteFailure> {
        let retention = &self.options.retention;
        if retention.when_full == WhenFull::TrimOldest && log.trim_for_space(retention, SpaceLimit::Volume, 1)
        {
            return Ok(true);
        }
        // Cursors and deletions must work on a full volume, since they are what empties it.
        if log.is_state_log() {
            return Ok(reserve::give_up(&*log.env.disk));
        }
        self.give_way(log, now)
    }

    fn try_commit(&mut self, log: &LogCore, now: Timestamp, force: bool) -> Result<(), WriteFailure> {
        let mut group = Vec::new();
        let mut state = locked(&log.state);
        state.queue.take_group(GROUP_BYTES, &mut group);
        let epoch = state.epochs.last();
        let is_sync_awaited = state.sync_wanted > self.durable;
        let clock_changes = state.queue.times.unsaved().filter(|_| !group.is_empty());
        drop(state);

        let has_work = !group.is_empty()
            || !self.unwritten.is_empty()
            || self.unsynced_since.is_some()
            || self.is_unproven();
        if !has_work && self.stalled.is_none() {
            return Ok(()); // a log that was only read is closed without a write
        }
        // A reader must not see an epoch that a power cut can take. The next start could use its number for other records, and the
        // reader would not notice the roll-back.
        let begins_epoch = epoch > self.synced_epoch;
        let sync = force || self.options.durability == Durability::Sync || begins_epoch || is_sync_awaited;

        // The clock comes first. Without its changes, the times of these records would make them seem older or younger after a restart.
        let saved = clock_changes.map_or(Ok(()), |changes| log.save_clock(changes));
        let mut group = group.into_iter();
        let done = saved.and_then(|()| self.write_group(log, &mut group, epoch, sync, now));
        if done.is_err() {
            locked(&log.state).put_back(group);
        }
        done
    }

    /// Writes a group, over as many segments as it needs. After a failure `group` has the batches that were not touched.
    fn write_group(
        &mut self,
        log: &LogCore,
        group: &mut std::vec::IntoIter<BatchBuilder>,
        epoch: Epoch,
        sync: bool,
        now: Timestamp,
    ) -> Result<(), WriteFailure> {
        self.prepare(log, now)?;
        if !self.unwritten.is_empty() {
            self.reserve(log, self.pos + self.unwritten.stored_bytes())?;
            let unwritten = std::mem::take(&mut self.unwritten);
            self.write_encoded(log, unwritten, sync, now)?;
        }
        loop {
            let fitting = self.fitting(group.as_slice());
            if self.must_give_way(log, fitting.bytes) {
                self.sync_written(log, now)?;
                self.roll(log, now)?;
                continue;
            }
            // Space comes before encoding, since an encoded batch cannot go back into the queue.
            if fitting.batches > 0 {
                self.reserve(log, self.pos + fitting.bytes)?;
            }
            let encoded = self.encode_all(log, group.by_ref().take(fitting.batches), epoch);
            let is_full = !group.as_slice().is_empty();
            // Recovery checks only the newest segment, so a full one is synced before the next exists.
            self.write_encoded(log, encoded, sync || is_full, now)?;
            if !is_full {
                return Ok(());
            }
            self.roll(log, now)?;
        }
    }

    /// Writes the batches, and frees their room in the queue. Without disk space for them they wait in `unwritten`.
    fn write_encoded(
        &mut self,
        log: &LogCore,
        mut encoded: Encoded,
        sync: bool,
        now: Timestamp,
    ) -> Result<(), WriteFailure> {
        if let Err(failure) = self.write(log, &mut encoded.batches, sync, now) {
            if failure.may_retry {
                self.unwritten = encoded;
            }
            return Err(failure);
        }
        self.release(log, encoded.queued_bytes);
        Ok(())
    }

    /// Frees the room that committed batches took in the queue.
    pub(super) fn release(&self, log: &LogCore, queued_bytes: usize) {
        let room = log.room(&self.options.retention);
        let mut wake = Vec::new();
        {
            let mut state = locked(&log.state);
            state.queue.set_room(room);
            state.release(queued_bytes, &mut wake);
        }
        wake_all(wake);
    }

    /// Gives the batches their headers. Each has the checksum of the one before, by which recovery tells it from the bytes of a torn tail.
    pub(super) fn encode_all(
        &mut self,
        log: &LogCore,
        batches: impl ExactSizeIterator<Item = BatchBuilder>,
        epoch: Epoch,
    ) -> Encoded {
        let mut encoded = Encoded { batches: Vec::with_capacity(batches.len()), queued_bytes: 0 };
        for batch in batches {
            encoded.queued_bytes += batch.byte_len();
            let (header, bytes) = batch.finish_as(self.stamp(log, epoch), self.options.compression);
            self.previous_crc = header_crc(&bytes);
            self.digest = self.digest.map(|digest| digest.with(&header, &bytes));
            encoded.batches.push(StoredBatch { header, bytes });
        }
        encoded
    }

    /// What the header of the next batch says of the log. By its durable offset, recovery tells damaged records from a torn tail.
    pub(super) fn stamp<'a>(&self, log: &'a LogCore, epoch: Epoch) -> Stamp<'a> {
        Stamp { seed: &log.id.0, epoch, durable_offset: self.durable, previous_crc: self.previous_crc }
    }

    /// Makes all that is written durable, and moves the watermarks.
    pub(super) fn sync_written(&mut self, log: &LogCore, now: Timestamp) -> Result<(), WriteFailure> {
        self.write(log, &mut Vec::new(), true, now)
    }

    /// Writes `batches`, syncs if asked, and moves the watermarks.
    fn write(
        &mut self,
        log: &LogCore,
        batches: &mut Vec<StoredBatch>,
        sync: bool,
        now: Timestamp,
    ) -> Result<(), WriteFailure> {
        if let Some(last) = batches.last() {
            let epoch = last.header.epoch;
            self.write_batches(log, batches, sync, now)?;
            if !sync {
                self.arm_timer(log, now);
            } else if self.options.durability != Durability::Sync && epoch <= self.synced_epoch {
                // Readers need not wait for a sync that another waiter asked for.
                self.publish(log, batches);
            } else {
                // Readers must not see these before the sync, since a power cut could take them back.
                self.publish_written(log);
            }
        }
        if sync && self.unsynced_since.is_some() {
            self.sync(log)?;
        }
        self.publish(log, batches);
        Ok(())
    }

    /// Writes batches at the end of the segment, and tells nobody yet. `sync` says that a sync follows at once.
    pub(super) fn write_batches(
        &mut self,
        log: &LogCore,
        batches: &[StoredBatch],
        sync: bool,
        now: Timestamp,
    ) -> Result<(), WriteFailure> {
        let Some(last) = batches.last() else { return Ok(()) };
        debug_assert!(!self.is_stopped, "a log that has failed is written again");
        debug_assert!(continues(batches, self.written), "the batches do not continue at {}", self.written);
        debug_assert!(self.durable <= self.written, "more is durable than was written");
        let end = last.header.next_offset();
        let mut parts: Vec<IoSlice<'_>> = batches.iter().map(|batch| IoSlice::new(&batch.bytes)).collect();
        let len: u64 = parts.iter().map(|part| part.len() as u64).sum();
        if sync {
            parts.extend(self.zeros_after(len));
        }
        let file = self.open_file(log)?;
        let mut rest = Rest { first: 0, pos: self.pos };
        if sync {
            rest = write_pieces(&*file, &parts[..batches.len() - 1], self.pos)?;
        }
        let mut written = file.write_all_at(&parts[rest.first..], rest.pos);
        if parts.len() > batches.len() && written.as_ref().is_err_and(is_shortage) {
            // The batches may fit without the zeros.
            written = file.write_all_at(&parts[rest.first..batches.len()], rest.pos);
        }
        // A write that lacks space loses nothing that was written before, and can be repeated. Only a sync cannot.
        written.map_err(retryable("writing"))?;
        log.env.counters.wrote(end.0 - self.written.0, len);
        log.keys_written(len);
        tracing::trace!(
            channel = %log.name, batches = batches.len(), bytes = len, pos = self.pos, next = end.0, "written"
        );
        let mut index = self.segment.index();
        for batch in batches {
            index.note(&batch.header, self.pos);
            self.producers.note_batch(&batch.header, &batch.bytes);
            self.last_batch = self.pos;
            self.pos += batch.bytes.len() as u64;
        }
        drop(index);
        self.bytes_since_idle += len;
        self.written = end;
        self.last_time = last.header.last_time();
        self.unsynced_since.get_or_insert(now);
        Ok(())
    }

    pub(super) fn sync(&mut self, log: &LogCore) -> Result<(), WriteFailure> {
        debug_assert!(!self.is_stopped, "a failed sync is tried again");
        // Only the handle that was open during the writes is sure to hear of their failure. So an eviction syncs before it closes the file.
        let Some(file) = &self.file else {
            return Err(fatal("syncing")(io::Error::other("the file was closed before its sync")));
        };
        log.env.counters.time_sync(&*log.env.options.clock, || log.sync_segment(&**file))?;
        self.unsynced_since = None;
        self.note_synced(log);
        tracing::trace!(channel = %log.name, durable = self.durable.0, "synced");
        let epoch = locked(&log.state).epochs.last();
        if epoch > self.synced_epoch && self.options.durability != Durability::Sync {
            // Otherwise a node that takes over could use the number of a visible epoch again.
            self.wait_for_bucket(log)?;
        }
        self.synced_epoch = self.synced_epoch.max(epoch);
        Ok(())
    }

    /// Moves the written watermark before the sync, if a task waits for it.
    fn publish_written(&self, log: &LogCore) {
        let mut wake = Vec::new();
        let mut state = locked(&log.state);
        if self.options.durability == Durability::Sync && !state.waiters.written.is_empty() {
            state.set_written(self.written, self.last_time, &mut wake);
        }
        drop(state);
        wake_all(wake);
    }

    /// Moves the watermarks, and passes `batches` to the tail in memory.
    pub(super) fn publish(&self, log: &LogCore, batches: &mut Vec<StoredBatch>) {
        let mut wake = Vec::new();
        let tail_limit = log.env.cache.tail_limit();
        debug_assert!(
            batches.is_empty() || self.options.durability != Durability::Sync || self.durable == self.written,
            "records are shown to readers before their sync"
        );
        debug_assert!(
            batches.last().is_none_or(|last| last.header.next_offset() == self.written),
            "the tail in memory would end elsewhere than the log"
        );
        let mut state = locked(&log.state);
        state.set_written(self.written, self.last_time, &mut wake);
        let awaits_upload = log.env.is_safe() && self.durable == self.written && self.durable > state.durable;
        if !log.env.is_safe() {
            state.set_durable(self.durable, &mut wake);
        }
        state.visible_pos = self.pos;
        if !batches.is_empty() {
            state.tail.push(batches, tail_limit);
            state.changed(&mut wake);
        }
        drop(state);
        wake_all(wake);
        if awaits_upload {
            self.publish_after_upload(log);
        }
    }

    /// After a shortage the log stalls and tries again. Any other failure poisons it.
    pub(super) fn fail(&mut self, log: &LogCore, failure: &WriteFailure, now: Timestamp) {
        if !failure.may_retry {
            return self.poison(log, failure);
        }
        let why = self.describe(failure);
        if self.stalled.replace(Arc::clone(&why)).is_none() {
            tracing::error!(channel = %log.name, why = &*why, "the log is stalled; trying again each second");
        }
        let mut wake = Vec::new();
        locked(&log.state).refuse(Refusal::Stalled(why), &mut wake);
        wake_all(wake);
        self.retry_later(log, now);
    }

    /// Takes records again after a commit that succeeded, if the log was stalled.
    fn resume(&mut self, log: &LogCore) {
        if self.stalled.take().is_none() {
            return;
        }
        self.retry_at = None;
        tracing::info!(channel = %log.name, "the log is no longer stalled");
        let mut wake = Vec::new();
        let mut state = locked(&log.state);
        state.resume(&mut wake);
        let schedule = !state.queue.is_empty() && state.must_schedule();
        drop(state);
        wake_all(wake);
        if schedule {
            log.schedule(Effort::Disk);
        }
    }

    pub(super) fn poison(&mut self, log: &LogCore, failure: &WriteFailure) {
        self.is_stopped = true;
        log.env.counters.log_failed();
        let why = self.describe(failure);
        tracing::error!(channel = %log.name, why = &*why, "the log has failed and takes no more records");
        let mut wake = Vec::new();
        let mut state = locked(&log.state);
        state.queue.clear();
        state.refuse(Refusal::Poisoned(why), &mut wake);
        drop(state);
        wake_all(wake);
    }

    fn describe(&self, failure: &WriteFailure) -> Arc<str> {
        format!("{} {}: {}", failure.action, self.segment.path, failure.source).into()
    }
}

/// Returns true if the batches follow each other from `next` on, and their epochs and times do not go back.
fn continues(batches: &[StoredBatch], next: Offset) -> bool {
    let follows = |pair: &[StoredBatch]| {
        let earlier = &pair[0].header;
        let later = &pair[1].header;
        earlier.next_offset() == later.base_offset
            && earlier.epoch <= later.epoch
            && earlier.last_time() <= later.last_time()
    };
    batches.first().is_none_or(|first| first.header.base_offset == next) && batches.windows(2).all(follows)
}

/// The parts of a write that are still to do.
struct Rest {
    first: usize,
    pos: u64,
}

/// Writes as many whole pieces as `parts` have, and starts their writeback.
fn write_pieces(file: &dyn DiskFile, parts: &[IoSlice<'_>], pos: u64) -> Result<Rest, WriteFailure> {
    let mut rest = Rest { first: 0, pos };
    let mut end = pos;
    for (index, part) in parts.iter().enumerate() {
        end += part.len() as u64;
        if end - rest.pos >= PIECE_BYTES {
            file.write_all_at(&parts[rest.first..=index], rest.pos).map_err(retryable("writing"))?;
            // This may take the error that the sync would have reported.
            file.start_writeback(rest.pos..end).map_err(fatal("syncing"))?;
            rest = Rest { first: index + 1, pos: end };
        }
    }
    Ok(rest)
}

/// Keeps the system's error number, by which a shortage is recognised.
fn into_io_error(error: StoreError) -> io::Error {
    let StoreError::Io { source, .. } = error else { return io::Error::other(error) };
    match source.raw_os_error() {
        Some(number) => io::Error::from_raw_os_error(number),
        None => io::Error::new(source.kind(), source),
    }
}
