//! Committing: writes queued batches in groups, syncs them, and moves the watermarks.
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
use super::log_clock::{self, ClockChange};
use super::state::{Refusal, SpaceLimit, State};
use super::tail::StoredBatch;
use super::waiters::wake_all;
use super::writer::{WriteFailure, Writer, fatal, retryable};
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
        state.is_scheduled = writer.stalled.is_none()
            && (!state.queue.is_empty() || (state.sync_wanted > writer.durable && state.failure().is_none()));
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
    pub(super) fn save_clock(&self, changes: Vec<ClockChange>) -> Result<(), WriteFailure> {
        log_clock::save(&*self.env.disk, &self.dir, &changes).map_err(|error| {
            let source = match error {
                StoreError::Io { source, .. } => source.raw_os_error().map_or_else(
                    || io::Error::new(source.kind(), Arc::clone(&source)),
                    io::Error::from_raw_os_error,
                ),
                error => io::Error::other(error),
            };
            retryable("saving the clock of the log at")(source)
        })?;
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
        loop {
            match self.try_commit(log, now, force) {
                Ok(()) => {
                    self.trim_if_too_many(log, now);
                    return self.resume(log);
                }
                // Ends because there is one segment less each time, or no reserve any more.
                Err(failure) if failure.needs_space() && self.has_records_to_write(log) => {
                    let made = match self.trim_for_queue(log) {
                        true => Ok(true),
                        false if log.is_state_log() => Ok(reserve::give_up(&*log.env.disk)),
                        false => self.give_way(log, now),
                    };
                    match made {
                        Ok(true) => {}
                        Ok(false) => return self.fail(log, &failure, now),
                        Err(failure) => return self.fail(log, &failure, now),
                    }
                }
                Err(failure) => return self.fail(log, &failure, now),
            }
        }
    }

    /// Commits until the queue is empty, or the log stalls or fails.
    pub(super) fn commit_queue(&mut self, log: &LogCore, now: Timestamp) {
        while !self.is_stopped && (!self.unwritten.0.is_empty() || !locked(&log.state).queue.is_empty()) {
            self.commit(log, now, true);
            if self.stalled.is_some() {
                return;
            }
        }
    }

    /// Whether records wait to be written.
    fn has_records_to_write(&self, log: &LogCore) -> bool {
        !self.unwritten.0.is_empty() || !locked(&log.state).queue.is_empty()
    }

    /// Removes the oldest segment to make space for the queue, if the retention settings allow that.
    fn trim_for_queue(&self, log: &LogCore) -> bool {
        let retention = &self.options.retention;
        retention.when_full == WhenFull::TrimOldest && log.trim_for_space(retention, SpaceLimit::Volume, 1)
    }

    fn try_commit(&mut self, log: &LogCore, now: Timestamp, force: bool) -> Result<(), WriteFailure> {
        let mut group = Vec::new();
        let (epoch, sync_wanted, clock_changes) = {
            let mut state = locked(&log.state);
            state.queue.take_group(GROUP_BYTES, &mut group);
            (state.epochs.last(), state.sync_wanted, state.queue.times.unsaved())
        };
        let has_work = !group.is_empty()
            || !self.unwritten.0.is_empty()
            || self.unsynced_since.is_some()
            || self.is_unproven();
        if !has_work && self.stalled.is_none() {
            return Ok(()); // a log that was only read is closed without a write
        }
        let sync = force
            || self.options.durability == Durability::Sync
            || epoch > self.synced_epoch
            || sync_wanted > self.durable;
        let is_saved = match clock_changes {
            Some(changes) if !group.is_empty() => log.save_clock(changes),
            _ => Ok(()),
        };
        let mut group = group.into_iter();
        let done = is_saved.and_then(|()| self.write_group(log, &mut group, epoch, sync, now));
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
        if !self.unwritten.0.is_empty() {
            let len: usize = self.unwritten.0.iter().map(|batch| batch.bytes.len()).sum();
            self.reserve(log, self.pos + len as u64)?;
            let (batches, queued_bytes) = std::mem::take(&mut self.unwritten);
            self.write_queued(log, batches, queued_bytes, sync, now)?;
        }
        loop {
            let (count, len) = self.fitting(group.as_slice());
            if self.must_give_way(log, len) {
                self.write(log, &mut Vec::new(), true, now)?;
                self.roll(log, now)?;
                continue;
            }
            if count > 0 {
                self.reserve(log, self.pos + len)?;
            }
            let mut queued_bytes = 0;
            let mut batches = Vec::with_capacity(count);
            for batch in group.by_ref().take(count) {
                queued_bytes += batch.byte_len();
                batches.push(self.encode(log, batch, epoch));
            }
            let is_full = !group.as_slice().is_empty();
            self.write_queued(log, batches, queued_bytes, sync || is_full, now)?;
            if !is_full {
                return Ok(());
            }
            self.roll(log, now)?;
        }
    }

    /// Writes encoded batches that take `queued_bytes` in the queue. Without disk space for them they wait in `unwritten`.
    fn write_queued(
        &mut self,
        log: &LogCore,
        mut batches: Vec<StoredBatch>,
        queued_bytes: usize,
        sync: bool,
        now: Timestamp,
    ) -> Result<(), WriteFailure> {
        if let Err(failure) = self.write(log, &mut batches, sync, now) {
            if failure.may_retry {
                self.unwritten = (batches, queued_bytes);
            }
            return Err(failure);
        }
        self.release(log, queued_bytes);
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

    pub(super) fn encode(&mut self, log: &LogCore, batch: BatchBuilder, epoch: Epoch) -> StoredBatch {
        let (header, bytes) = batch.finish_as(self.stamp(log, epoch), self.options.compression);
        self.previous_crc = header_crc(&bytes);
        self.digest = self.digest.map(|digest| digest.with(&header, &bytes));
        StoredBatch { header, bytes }
    }

    /// What the header of the next batch says of the log.
    pub(super) fn stamp<'a>(&self, log: &'a LogCore, epoch: Epoch) -> Stamp<'a> {
        Stamp { seed: &log.id.0, epoch, durable_offset: self.durable, previous_crc: self.previous_crc }
    }

    /// Writes `batches`, syncs if asked, and moves the watermarks.
    pub(super) fn write(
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
                self.publish_written(log);
            }
        }
        if sync && self.unsynced_since.is_some() {
            self.sync(log)?;
        }
        self.publish(log, batches);
        Ok(())
    }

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
        let (done, at) =
            if sync { write_pieces(&*file, &parts[..batches.len() - 1], self.pos)? } else { (0, self.pos) };
        let mut written = file.write_all_at(&parts[done..], at);
        if parts.len() > batches.len() && written.as_ref().is_err_and(is_shortage) {
            written = file.write_all_at(&parts[done..batches.len()], at); // they may fit without the zeros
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
        // The file is open: an eviction syncs it before it closes it.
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
        let (earlier, later) = (&pair[0].header, &pair[1].header);
        earlier.next_offset() == later.base_offset
            && earlier.epoch <= later.epoch
            && earlier.last_time() <= later.last_time()
    };
    batches.first().is_none_or(|first| first.header.base_offset == next) && batches.windows(2).all(follows)
}

/// Writes as many whole pieces as `parts` have, and starts their writeback. Returns the number of parts written, and their end.
fn write_pieces(
    file: &dyn DiskFile,
    parts: &[IoSlice<'_>],
    mut at: u64,
) -> Result<(usize, u64), WriteFailure> {
    let (mut done, mut end) = (0, at);
    for (index, part) in parts.iter().enumerate() {
        end += part.len() as u64;
        if end - at >= PIECE_BYTES {
            file.write_all_at(&parts[done..=index], at).map_err(retryable("writing"))?;
            file.start_writeback(at..end).map_err(fatal("syncing"))?;
            (done, at) = (index + 1, end);
        }
    }
    Ok((done, at))
}
