//! The newest segment's file: opens it, reserves space in it, and replaces it by the next one when it is full.

use std::io::{self, IoSlice};
use std::sync::Arc;

use netchan_proto::{Durability, Timestamp};

use super::epochs::Epochs;
use super::handle::LogCore;
use super::segment::{self, NewHead};
use super::space::{MIN_STEP, goes_on};
use super::state::{Refusal, SpaceLimit};
use super::waiters::wake_all;
use super::writer::{WriteFailure, Writer, fatal, retryable};
use crate::disk::{DiskFile, Open};
use crate::error::{is_short_of_files, is_shortage};
use crate::sync::locked;
use crate::{StoreError, WhenFull, reserve};

/// The largest step of preallocation. Larger ones take long on fragmented volumes.
const MAX_STEP: u64 = 8 << 20;
/// A log that syncs each commit is busy once it has written so many bytes since it was last idle. A few small commits in a row are common
/// in a channel that is quiet for the rest of the minute.
const BUSY_AFTER: u64 = 2 * PAGE;
/// Preallocation ends at multiples of this.
const PAGE: u64 = 4096;
/// The largest commit that zeros are written ahead of. Larger ones need the disk's bandwidth more than a short sync.
const MAX_SMALL_COMMIT: u64 = 8 << 10;
/// The most pages of zeros that are written at once.
const ZERO_PAGES: u64 = 16;

static ZEROS: [u8; PAGE as usize] = [0; PAGE as usize];

impl LogCore {
    /// Syncs the newest segment. The journal has to hear of a failure, which the system may report only here.
    pub(super) fn sync_segment(&self, file: &dyn DiskFile) -> Result<(), WriteFailure> {
        self.env.journal.sync_segment(self.id, file).map_err(fatal("syncing"))
    }

    /// Has the journal restore its entries of this log, while nothing is written to it.
    pub(crate) fn restore_entries(&self) -> Result<(), StoreError> {
        let mut writer = locked(&self.writer);
        self.env.journal.restore(self.id)?;
        // A reader may have missed them before the log was suspect. The log would report them as damaged until it is opened again.
        let segments = locked(&self.state).segments.clone();
        if !writer.is_stopped && segments.iter().any(|segment| segment.index().has_damage()) {
            writer.poison(
                self,
                &fatal("restoring")(io::Error::other("records were read while it lacked them")),
            );
        }
        Ok(())
    }
}

impl Writer {
    /// The newest segment's file. Opens it again if the log was evicted.
    pub(super) fn open_file(&mut self, log: &LogCore) -> Result<Arc<dyn DiskFile>, WriteFailure> {
        if let Some(file) = &self.file {
            return Ok(Arc::clone(file));
        }
        let file = log.env.disk.open(&self.segment.path, Open::Write).map_err(|error| {
            // This process has had the file open, so a refusal is likely to pass, as while a backup holds it.
            let is_refused = error.kind() == io::ErrorKind::PermissionDenied;
            let failure = retryable("opening")(error);
            WriteFailure { may_retry: failure.may_retry || is_refused, ..failure }
        })?;
        self.segment.set_open_file(Some(Arc::clone(&file)));
        self.file = Some(Arc::clone(&file));
        log.enter_cache();
        Ok(file)
    }

    /// Does what earlier failures left to do, before anything is written: completes the recovery, begins the next segment.
    pub(super) fn prepare(&mut self, log: &LogCore, now: Timestamp) -> Result<(), WriteFailure> {
        self.complete_recovery(log)?;
        if self.must_roll { self.roll(log, now) } else { Ok(()) }
    }

    /// Sets a torn tail aside and writes uncertain bytes again, if there was no space for that when the log was opened.
    fn complete_recovery(&mut self, log: &LogCore) -> Result<(), WriteFailure> {
        if self.torn_tail.is_none() && self.uncertain.is_none() {
            return Ok(());
        }
        let file = self.open_file(log)?;
        if let Some(torn) = &mut self.torn_tail {
            let done = torn.set_aside(&*log.env.disk, &log.dir, &*file);
            done.map_err(retryable("setting aside the torn tail of"))?;
            // What follows may fail, and the next attempt must not copy again.
            self.torn_tail = None;
            self.allocated = self.pos;
        }
        if let Some(uncertain) = &self.uncertain {
            uncertain.rewrite(&*file, &log.id.0).map_err(retryable("rewriting"))?;
        }
        // The cut must be durable before new batches take the place of the torn tail, or a power cut could mix the two.
        log.sync_segment(&*file)?;
        if let Some(uncertain) = &self.uncertain
            && uncertain.confirm(&*file, &log.id.0).map_err(fatal("rewriting"))?
        {
            log.sync_segment(&*file)?;
        }
        self.uncertain = None;
        self.note_synced(log);
        self.publish(log, &mut Vec::new());
        Ok(())
    }

    /// Whether only the newest segment is left to make space for `len` more bytes. Then it has to be closed, so that it can go.
    pub(super) fn must_give_way(&self, log: &LogCore, len: u64) -> bool {
        let end = self.pos + len;
        let retention = &self.options.retention;
        retention.when_full == WhenFull::TrimOldest
            && end > self.allocated
            && self.pos > self.data_start
            && locked(&log.state).segments.len() == 1
            && log
                .space_shortfall(retention, self.allocated, end - self.allocated)
                .is_some_and(|(_, missing)| log.can_free(retention, missing))
    }

    /// Makes space on a full volume by removing the newest segment, if that is the only one and the settings allow it. The next one
    /// must exist before, for which there is the store's reserve. Says whether there is more space.
    pub(super) fn give_way(&mut self, log: &LogCore, now: Timestamp) -> Result<bool, WriteFailure> {
        let is_only = self.pos > self.data_start && locked(&log.state).segments.len() == 1;
        if !is_only || !self.unwritten.is_empty() || !log.can_free(&self.options.retention, 0) {
            return Ok(false);
        }
        self.sync_written(log, now)?;
        let mut rolled = self.roll(log, now);
        if rolled.as_ref().is_err_and(WriteFailure::needs_space) && reserve::give_up(&*log.env.disk) {
            rolled = self.roll(log, now);
        }
        rolled?;
        let has_removed = log.trim_for_space(&self.options.retention, SpaceLimit::Volume, 1);
        reserve::restore(&*log.env.disk);
        Ok(has_removed)
    }

    /// Opens the file and reserves disk space up to `end`, or for a busy log further, in growing steps. When the volume is nearly
    /// full, the log takes no more records, but those in the queue are written as long as there is space. After this a write lacks
    /// nothing, so batches taken from the queue need not be put back.
    pub(super) fn reserve(&mut self, log: &LogCore, end: u64) -> Result<(), WriteFailure> {
        if self.must_sync_dir {
            // A failed sync cannot be repeated. One that could not open the directory has not been tried.
            log.env.disk.sync_dir(&log.dir).map_err(|source| WriteFailure {
                action: "syncing the directory of",
                may_retry: is_short_of_files(&source),
                source,
            })?;
            self.must_sync_dir = false;
        }
        let file = self.open_file(log)?;
        if end <= self.allocated {
            return Ok(());
        }
        let least = end.next_multiple_of(PAGE);
        let mut target = self.choose_reservation(log, end);
        let mut reserved = file.allocate(target);
        if target > least && reserved.as_ref().is_err_and(is_shortage) {
            target = least;
            reserved = file.allocate(least);
        }
        match reserved {
            Ok(()) => {}
            Err(error) if is_shortage(&error) => {
                // Other files can use what was reserved.
                if file.set_len(self.pos).is_ok() {
                    self.allocated = self.pos;
                }
                return Err(retryable("reserving space in")(error));
            }
            // A file system that cannot reserve space fails at the write itself, where it matters.
            Err(error) => tracing::debug!(channel = %log.name, %error, "cannot reserve disk space"),
        }
        self.allocated = target;
        Ok(())
    }

    /// Returns the end up to which space is to be reserved for a write up to `end`. Trims the log or refuses records if space is short.
    fn choose_reservation(&mut self, log: &LogCore, end: u64) -> u64 {
        let retention = self.options.retention;
        let allocated = self.allocated;
        let shortfall_at = |target: u64| log.space_shortfall(&retention, allocated, target - allocated);
        let step = if self.is_busy() { allocated.clamp(MIN_STEP, MAX_STEP) } else { 0 };
        let mut target = (end + step).min(self.segment_limit().max(end)).next_multiple_of(PAGE);
        let mut shortfall = shortfall_at(target);
        if let Some((limit, bytes)) = shortfall
            && retention.when_full == WhenFull::TrimOldest
            && log.trim_for_space(&retention, limit, bytes)
        {
            shortfall = shortfall_at(target);
        }
        // Space that is only reserved ahead is no reason to refuse a record.
        if shortfall.is_some() {
            target = end.next_multiple_of(PAGE);
            shortfall = shortfall_at(target);
        }
        match shortfall {
            Some((limit, _)) if !goes_on(&retention, limit) => self.refuse_for_space(log, limit),
            None if !self.is_busy() => return end,
            _ => {}
        }
        target
    }

    /// Only a busy log reserves space ahead. Releasing that takes a sync, which would double the cost of a rare write.
    fn is_busy(&self) -> bool {
        match self.options.durability {
            Durability::Sync => self.bytes_since_idle > BUSY_AFTER,
            // With reserved space, a sender writes its record itself, and need not wake a thread.
            _ => true,
        }
    }

    /// As [`reserve`](Self::reserve), but a log that is not busy asks for nothing within the page that it has. Those calls would take most
    /// of a round's time. The write may then lack space, so this is only for logs that would just wait for it.
    pub(super) fn reserve_in_round(&mut self, log: &LogCore, end: u64) -> Result<(), WriteFailure> {
        let retention = &self.options.retention;
        let may_wait = retention.ceiling.is_none() && retention.when_full != WhenFull::TrimOldest;
        if may_wait && !self.is_busy() && end <= self.allocated.next_multiple_of(PAGE) {
            self.allocated = self.allocated.max(end);
        }
        self.reserve(log, end)
    }

    /// The zeros to write after a commit of `len` bytes.
    ///
    /// A file system notes in its journal when a reserved block is first written, which makes that sync take half as long
    /// again. So one small commit pays for the blocks of the following ones.
    pub(super) fn zeros_after<'a>(&mut self, len: u64) -> impl Iterator<Item = IoSlice<'a>> + use<'a> {
        let end = self.pos + len;
        let mut pages = 0;
        // Not before the log has shown that it will fill them, and not while space is short.
        let is_worth_it =
            len <= MAX_SMALL_COMMIT && self.bytes_since_idle >= ZERO_PAGES * PAGE && self.stalled.is_none();
        if is_worth_it && end > self.zeroed && self.options.durability == Durability::Sync {
            pages = ZERO_PAGES.min(self.allocated.min(self.segment_limit()).saturating_sub(end) / PAGE);
            self.zeroed = (end + pages * PAGE).next_multiple_of(PAGE);
        }
        (0..pages).map(|_| IoSlice::new(&ZEROS))
    }

    /// Refuses records if an opened log has reached its size limit already. Otherwise each opening would let some more in.
    pub(super) fn refuse_if_full(&mut self, log: &LogCore) {
        let retention = self.options.retention;
        let is_limited = retention.ceiling.is_some()
            && (retention.when_full != WhenFull::TrimOldest || retention.is_queue());
        if let Some(limit) = is_limited.then(|| log.limit_reached(&retention, self.pos)).flatten() {
            self.refuse_for_space(log, limit);
        }
    }

    fn refuse_for_space(&mut self, log: &LogCore, limit: SpaceLimit) {
        let mut wake = Vec::new();
        locked(&log.state).refuse(Refusal::NoSpace(limit), &mut wake);
        wake_all(wake);
        if self.options.retention.when_full == WhenFull::TrimOldest {
            tracing::debug!(channel = %log.name, "no further records until the oldest are removed");
        } else if let SpaceLimit::Channel(bytes) = limit {
            tracing::warn!(channel = %log.name, bytes, "the channel has reached its size limit: refusing further records");
        } else if self.options.retention.when_full == WhenFull::Block {
            log.tell_nearly_full("records wait for space");
        }
        self.retry_if_blocked(log, log.now());
    }

    /// Releases reserved space after the end. What is written is durable already, and zeros after it do no harm: a failure does not
    /// stop the log.
    pub(super) fn release_reserved(&mut self, log: &LogCore) {
        if self.allocated == self.pos || self.torn_tail.is_some() {
            return;
        }
        let released = self.open_file(log).and_then(|file| {
            file.set_len(self.pos).map_err(fatal("cutting"))?;
            log.sync_segment(&*file)
        });
        match released {
            Ok(()) => {
                self.allocated = self.pos;
                self.zeroed = 0;
            }
            Err(failure) => {
                tracing::warn!(channel = %log.name, error = %failure.source, "cannot release reserved disk space");
            }
        }
    }

    /// Closes the segment and begins the next.
    ///
    /// Recovery checks only the newest segment. So all records of this one are durable first, in its file or in the journal. The next
    /// one's head and name are durable before it gets a batch, which also lets the journal rely on finding it.
    pub(super) fn roll(&mut self, log: &LogCore, now: Timestamp) -> Result<(), WriteFailure> {
        self.complete_recovery(log)?;
        debug_assert!(self.durable == self.written, "a segment is closed with records that are not durable");
        if self.allocated > self.pos {
            let file = self.open_file(log)?;
            file.set_len(self.pos).map_err(retryable("cutting the reserved space of"))?;
            // Without this sync a power cut could bring reserved space back into a closed segment.
            log.sync_segment(&*file)?;
            self.allocated = self.pos;
        }
        let epochs = locked(&log.state).epochs.clone();
        let head = self.next_head(log, &epochs, now);
        let created = segment::create(&*log.env.disk, &log.dir, &head, self.must_roll);
        let (segment, file, data_start) = created.map_err(|failure| {
            // If the file is there after a power cut, it hides all that is added to this segment.
            self.must_roll = failure.may_exist;
            WriteFailure {
                action: "creating the segment after",
                source: failure.source,
                may_retry: failure.may_retry,
            }
        })?;
        self.must_roll = false;
        self.must_sync_dir = false; // the creation has synced it
        // Readers and retention take all records of a closed segment for durable.
        log.env.upload(&segment, data_start).map_err(fatal("uploading the segment after"))?;
        let segment = Arc::new(segment);
        let full = std::mem::replace(&mut self.segment, Arc::clone(&segment));
        full.set_len(self.pos);
        self.file = Some(file);
        self.created = now;
        self.data_start = data_start;
        self.pos = data_start;
        self.last_batch = 0;
        self.allocated = data_start;
        self.zeroed = 0;
        self.synced_epoch = epochs.last();
        {
            let mut state = locked(&log.state);
            state.segments.push(segment);
            state.visible_pos = data_start;
        }
        tracing::info!(channel = %log.name, path = full.path, next = self.segment.path, "began a new segment");
        log.enter_cache();
        log.keep_open(&full);
        self.segment_size = log.segment_size(&self.options);
        log.consider_cleaning();
        log.trim(&self.options, now);
        Ok(())
    }

    /// The head of the segment that follows all that is written.
    pub(super) fn next_head<'a>(
        &'a self,
        log: &'a LogCore,
        epochs: &'a Epochs,
        now: Timestamp,
    ) -> NewHead<'a> {
        NewHead {
            log: log.id,
            name: &log.name,
            base: self.written,
            previous_crc: self.previous_crc,
            previous_time: self.last_time,
            created: now,
            epochs,
            producers: &self.producers,
            digest: self.digest,
            lost_to: None,
        }
    }

    /// Begins a new segment if the newest one has any batch.
    pub(super) fn roll_unless_empty(&mut self, log: &LogCore, now: Timestamp) {
        if self.is_stopped {
            return;
        }
        if !self.unwritten.is_empty() {
            return; // they belong to this segment
        }
        let mut rolled = self.sync_written(log, now);
        if rolled.is_ok() && self.pos > self.data_start {
            rolled = self.roll(log, now);
        }
        match rolled {
            Err(failure) if failure.may_retry => {
                tracing::debug!(channel = %log.name, error = %failure.source, "cannot begin a new segment for now");
            }
            Err(failure) => self.poison(log, &failure),
            Ok(()) => {}
        }
    }
}
