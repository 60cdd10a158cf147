//! What appenders, readers and the committer of a log share, under one lock that is held for nanoseconds. Nothing here touches
//! the disk.

use std::sync::Arc;
use std::task::Waker;

use netchan_proto::batch::record::Headers;
use netchan_proto::batch::{AtomicBatch, BatchBuilder, HEADER_LEN, PRODUCER_PREFIX, RECORD_PREFIX};
use netchan_proto::rules::{Rules, Sends};
use netchan_proto::{
    Compression, Digest, Durability, Epoch, Offset, Partitions, ProducerId, Record, RecordRef, Timestamp,
};

use super::cache::CountedBytes;
use super::claims::Claims;
use super::epochs::{Epochs, number_at};
use super::keys::recent::Recent;
use super::log_clock::LogClock;
use super::producers::Producers;
use super::queue::BatchQueue;
use super::results::{Appended, ChangeCount, Claim, Watermark};
use super::segment::Segment;
use super::tail::Tail;
use super::waiters::{ByOffset, Waiters};
use crate::clock::Clock;
use crate::{AppendError, LogError, Retention, StoreOptions, WhenFull};

/// Why a log takes no records.
#[derive(Clone, Debug)]
pub(super) enum Refusal {
    Sealed(Offset),
    Deleted,
    Closed,
    Poisoned(Arc<str>),
    NoSpace(SpaceLimit),
    Stalled(Arc<str>),
}

/// The limit that leaves no space for more records.
#[derive(Clone, Copy, Debug)]
pub(super) enum SpaceLimit {
    /// The share of the volume that must stay free.
    Volume,
    /// The channel's own limit, in bytes.
    Channel(u64),
}

/// The offsets of a log are ordered, which [`State::changed`] checks:
///
/// ```text
/// start <= first <= durable <= written <= queued
///   |        |         |          |          |
///   |        |         |          |          end of the records appended
///   |        |         |          end of those on their way to the disk
///   |        |         end of those that survive a power cut
///   |        first record still on disk and not truncated
///   end of the truncated records
/// ```
#[derive(Debug)]
pub(super) struct State {
    /// Records before this were truncated, whether or not their bytes are still on disk.
    pub(super) start: Offset,
    pub(super) durable: Offset,
    /// The end of the records found when the log was opened. Readers may see them, also while there is no disk space to make sure that
    /// they are durable.
    found: Offset,
    pub(super) written: Offset,
    pub(super) queued: Offset,
    /// At most `queued`. A waiter needs records before this to be durable, though the log's durability asks for no sync.
    pub(super) sync_wanted: Offset,
    /// The end of the log, once its seal is durable.
    pub(super) sealed_at: Option<Offset>,
    /// The digest of the sealed log's records, if it is known.
    pub(super) digest: Option<Digest>,
    /// The first record and its time, as last read. Otherwise each list of channels would open the file, and keep the log from being idle.
    pub(super) first_time: Option<(Offset, Timestamp)>,
    /// The time of the newest written record.
    pub(super) written_time: Timestamp,
    /// That of the newest durable record, or an earlier one.
    durable_time: Timestamp,

    /// Oldest first. Never empty.
    pub(super) segments: Vec<Arc<Segment>>,
    /// Where the visible part of the newest segment ends.
    pub(super) visible_pos: u64,
    pub(super) tail: Tail,

    pub(super) queue: BatchQueue,
    /// Whether the log is in the committer's queue, or being committed.
    pub(super) is_scheduled: bool,
    pub(super) refusal: Option<Refusal>,
    /// The store is being closed, which will still make the queue durable.
    pub(super) is_closing: bool,
    /// It takes no more records, also if `refusal` still tells of a seal.
    pub(super) is_closed: bool,
    /// Set if the log has an index of its keys.
    pub(super) recent: Option<Box<Recent>>,
    /// Its number among the channel's partitions, and their count.
    partition: Option<(u16, Partitions)>,
    /// Set if there are any. Payloads are checked before the lock is taken.
    pub(super) key_rules: Option<Rules>,
    pub(super) epochs: Epochs,
    /// Whether an epoch began since the log was opened.
    has_own_epoch: bool,
    /// Whether a sender, a worker or an operator has come since the log was opened.
    pub(super) expects_changes: bool,
    /// When the log was created. `None` if that was when it was opened: no copy of it has an epoch yet.
    created_before: Option<Timestamp>,
    pub(super) claims: Claims,

    pub(super) durability: Durability,
    pub(super) retention: Retention,
    pub(super) compression: Compression,
    min_free_percent: u8,

    changes: u64,
    pub(super) waiters: Waiters,
}

/// What opening a log found.
pub(super) struct Opened {
    pub(super) segments: Vec<Arc<Segment>>,
    pub(super) durable: Offset,
    pub(super) end: Offset,
    pub(super) end_pos: u64,
    /// Its newest time is that of the newest record.
    pub(super) times: LogClock,
    pub(super) epochs: Epochs,
    pub(super) producers: Producers,
    pub(super) is_sealed: bool,
    pub(super) durability: Durability,
    pub(super) retention: Retention,
    pub(super) compression: Compression,
    pub(super) start: Offset,
    pub(super) digest: Option<Digest>,
    pub(super) created_before: Option<Timestamp>,
    pub(super) partition: Option<(u16, Partitions)>,
    pub(super) has_own_epoch: bool,
}

impl State {
    pub(super) fn new(
        opened: Opened,
        options: &StoreOptions,
        tail_bytes: CountedBytes,
        backlog: CountedBytes,
    ) -> State {
        let sealed_at = opened.is_sealed.then_some(opened.end);
        State {
            // Only durable records are truncated. If a power cut took some all the same, the log ends before `start`.
            start: opened.start.min(opened.end),
            durable: opened.durable,
            found: opened.end,
            written: opened.end,
            queued: opened.end,
            sync_wanted: Offset::ZERO,
            sealed_at,
            digest: opened.digest.filter(|_| opened.is_sealed),
            first_time: None,
            written_time: opened.times.newest(),
            durable_time: opened.times.newest(),
            segments: opened.segments,
            visible_pos: opened.end_pos,
            tail: Tail::new(tail_bytes, options.tail_cache),
            queue: BatchQueue::new(backlog, options.max_queued, opened.times, opened.partition.is_some()),
            is_scheduled: false,
            refusal: sealed_at.map(Refusal::Sealed),
            is_closing: false,
            is_closed: false,
            recent: None,
            partition: opened.partition,
            key_rules: None,
            epochs: opened.epochs,
            has_own_epoch: opened.has_own_epoch,
            expects_changes: false,
            created_before: opened.created_before,
            claims: Claims::new(opened.producers),
            durability: opened.durability,
            retention: opened.retention,
            compression: opened.compression,
            min_free_percent: options.min_free_percent,
            changes: 1,
            waiters: Waiters::default(),
        }
    }

    /// Derives the rules for keys from the index and the retention. To be called when one of them has changed.
    pub(super) fn update_key_rules(&mut self) {
        let rules = Rules {
            needs_key: self.retention.is_latest(),
            limits_key: self.recent.is_some(),
            partition: self.partition,
            ..Rules::default()
        };
        self.key_rules = (!rules.is_empty()).then_some(rules);
    }

    #[inline]
    fn check_key_rules<'a>(
        &self,
        records: impl IntoIterator<Item = RecordRef<'a>>,
        sends: Sends,
    ) -> Result<(), AppendError> {
        let Some(rules) = &self.key_rules else { return Ok(()) };
        let rules = rules.for_sender(sends);
        Ok(records.into_iter().try_for_each(|record| rules.check(&record))?)
    }

    /// Queues one record, whose lengths and payload the caller has checked.
    #[inline(always)]
    pub(super) fn append(
        &mut self,
        record: &RecordRef<'_>,
        sends: Sends,
        clock: &dyn Clock,
    ) -> Result<Offset, AppendError> {
        if self.refusal.is_some() || !self.has_own_epoch {
            self.begin_append(is_bare_deletion(record), clock)?;
        }
        self.check_key_rules([*record], sends)?;
        let bytes = RECORD_PREFIX * 2
            + record.payload.len()
            + record.key.map_or(0, <[u8]>::len)
            + record.headers.len();
        self.queue.admit(bytes)?;
        let offset = self.queued;
        self.push(record, None, clock);
        Ok(offset)
    }

    /// Queues the records of a published batch whose sequences are new. `bytes` is the size of the batch.
    pub(super) fn append_batch(
        &mut self,
        claim: &Claim,
        first_sequence: u64,
        records: &[Record],
        bytes: usize,
        clock: &dyn Clock,
    ) -> Result<Appended, AppendError> {
        if self.refusal.is_some() || !self.has_own_epoch {
            self.begin_append(records.iter().all(|record| is_bare_deletion(&record.as_ref())), clock)?;
        }
        if !self.is_current(claim) {
            return Err(AppendError::Superseded);
        }
        let producer = claim.producer;
        let known = self.claims.get(producer);
        let next = known.map_or(0, |entry| entry.next);
        let known_count = records.partition_point(|record| record.offset.0 < next);
        let Some(first) = records.get(known_count) else {
            // All are duplicates. The last one is at or before the producer's last record.
            let end = known.map_or(self.queued, |entry| entry.last.plus(1));
            return Ok(Appended { first_offset: None, first_sequence, count: 0, end });
        };
        self.check_key_rules(records[known_count..].iter().map(|record| record.as_ref()), claim.sends())?;
        self.queue.admit(bytes + HEADER_LEN + PRODUCER_PREFIX)?;
        let first_offset = self.queued;
        for record in &records[known_count..] {
            self.push(&record.as_ref(), Some((producer, record.offset.0)), clock);
        }
        let count = (records.len() - known_count) as u64;
        let next = records.last().map_or(0, |record| record.offset.0.saturating_add(1));
        self.claims.note(producer, next, Offset(self.queued.0.saturating_sub(1)));
        Ok(Appended {
            first_offset: Some(first_offset),
            first_sequence: first.offset.0,
            count,
            end: self.queued,
        })
    }

    /// Queues the records of `batch` as one batch, and returns the offset of the first.
    pub(super) fn append_atomic(
        &mut self,
        batch: &mut AtomicBatch,
        if_next: Option<Offset>,
        sends: Sends,
        clock: &dyn Clock,
    ) -> Result<Offset, AppendError> {
        let (next, count) = (self.queued, batch.len() as u64);
        if self.refusal.is_some() {
            self.check_refusal(count > 0 && batch.records().all(|record| is_bare_deletion(&record)))?;
        }
        if if_next.is_some_and(|expected| expected != next) {
            return Err(AppendError::Conflict { next });
        }
        self.check_key_rules(batch.records(), sends)?;
        self.check_keys(batch)?;
        if count > 0 {
            self.queue.admit(batch.byte_len() + HEADER_LEN + PRODUCER_PREFIX)?;
            self.begin_epoch(clock);
            if let Some(recent) = &mut self.recent {
                batch.records().for_each(|record| recent.push(record.key));
            }
            self.queue.push_atomic(next, batch, clock);
            self.queued = next.plus(count);
        }
        Ok(next)
    }

    /// As [`append_atomic`](Self::append_atomic) for a producer. Its sequences are checked before the condition, so that an append
    /// that is sent again does not conflict with itself.
    pub(super) fn append_atomic_batch(
        &mut self,
        claim: &Claim,
        first_sequence: u64,
        batch: &mut AtomicBatch,
        if_next: Option<Offset>,
        clock: &dyn Clock,
    ) -> Result<Appended, AppendError> {
        if !self.is_current(claim) {
            return Err(AppendError::Superseded);
        }
        let count = batch.len() as u64;
        let next = first_sequence.saturating_add(count);
        match self.claims.get(claim.producer) {
            Some(known) if known.next >= next => {
                Ok(Appended { first_offset: None, first_sequence, count: 0, end: known.last.plus(1) })
            }
            // No append is stored in part, so another program has used these sequences.
            Some(known) if known.next > first_sequence => Err(AppendError::Superseded),
            _ => {
                let first = self.append_atomic(batch, if_next, claim.sends(), clock)?;
                self.claims.note(claim.producer, next, Offset(self.queued.0.saturating_sub(1)));
                Ok(Appended { first_offset: Some(first), first_sequence, count, end: self.queued })
            }
        }
    }

    #[inline]
    pub(super) fn push(
        &mut self,
        record: &RecordRef<'_>,
        from: Option<(ProducerId, u64)>,
        clock: &dyn Clock,
    ) {
        if let Some(recent) = &mut self.recent {
            recent.push(record.key);
        }
        self.queue.push(self.queued, record, from, clock);
        self.queued = self.queued.plus(1);
    }

    /// Fails if the log takes no records. Else begins an epoch, for the first append since the log was opened.
    #[cold]
    fn begin_append(&mut self, only_deletes: bool, clock: &dyn Clock) -> Result<(), AppendError> {
        self.check_refusal(only_deletes)?;
        self.begin_epoch(clock);
        Ok(())
    }

    fn check_refusal(&self, only_deletes: bool) -> Result<(), AppendError> {
        if let Some(refusal) = &self.refusal {
            return Err(match refusal {
                // Such a log cannot be truncated, so nothing else could make it smaller.
                Refusal::NoSpace(SpaceLimit::Volume) if only_deletes && self.retention.is_latest() => {
                    return Ok(());
                }
                Refusal::Sealed(at) => AppendError::Sealed { at: *at },
                Refusal::Deleted => AppendError::Deleted,
                Refusal::Closed => AppendError::Closed,
                Refusal::Poisoned(why) => AppendError::Poisoned { why: Arc::clone(why) },
                Refusal::NoSpace(_) | Refusal::Stalled(_) if self.is_blocked() => AppendError::Full,
                Refusal::NoSpace(SpaceLimit::Volume) => {
                    AppendError::NoSpace { min_free_percent: self.min_free_percent }
                }
                Refusal::NoSpace(SpaceLimit::Channel(bytes)) => AppendError::AtCeiling { bytes: *bytes },
                Refusal::Stalled(why) => AppendError::Stalled { why: Arc::clone(why) },
            });
        }
        Ok(())
    }

    /// Begins an epoch, unless one began since the log was opened.
    pub(super) fn begin_epoch(&mut self, clock: &dyn Clock) {
        if !self.has_own_epoch {
            self.has_own_epoch = true;
            let by_age = self.created_before.map_or(Epoch(0), |created| number_at(created, clock.now()));
            let next = Epoch(self.epochs.last().0.saturating_add(1)).max(by_age);
            self.epochs.note(next, self.queued);
        }
    }

    /// Whether an epoch began since the log was opened.
    pub(super) fn has_own_epoch(&self) -> bool {
        self.has_own_epoch
    }

    pub(super) fn claim(&mut self, producer: ProducerId) -> Claim {
        self.claims.add(producer, self.queued)
    }

    /// Knows the claim's producer from here on, also if it has no records.
    pub(super) fn keep_producer(&mut self, claim: &Claim) {
        if self.is_current(claim) {
            let next = self.claims.get(claim.producer).map_or(0, |entry| entry.next);
            self.claims.note(claim.producer, next, Offset(self.queued.0.saturating_sub(1)));
        }
    }

    pub(super) fn is_current(&self, claim: &Claim) -> bool {
        self.claims.is_current(claim)
    }

    /// Whether appends wait for space on the disk, as the retention settings ask.
    pub(super) fn is_blocked(&self) -> bool {
        self.retention.when_full == WhenFull::Block
            && matches!(self.refusal, Some(Refusal::NoSpace(_) | Refusal::Stalled(_)))
    }

    /// Puts batches back into the queue that could not be written for now.
    pub(super) fn put_back(&mut self, group: impl DoubleEndedIterator<Item = BatchBuilder>) {
        // A deletion has dropped the queue in the meantime.
        if self.failure().is_none() || matches!(self.refusal, Some(Refusal::Closed)) {
            self.queue.put_back(group);
        }
    }

    /// Notes that batches of `bytes` bytes were committed: there is space in the queue.
    pub(super) fn release(&mut self, bytes: usize, wake: &mut Vec<Waker>) {
        self.queue.release(bytes);
        let visible = self.visible();
        self.recent.iter_mut().for_each(|recent| recent.trim(visible));
        self.waiters.capacity.take_all(wake);
    }

    /// Takes appends again, if a shortage was the reason to refuse them.
    pub(super) fn resume(&mut self, wake: &mut Vec<Waker>) {
        if matches!(self.refusal, Some(Refusal::Stalled(_))) {
            self.refusal = None;
            self.changed(wake);
            self.waiters.capacity.take_all(wake);
        }
    }

    /// Marks the log as scheduled. Says whether it was not, so that the caller has to schedule it.
    #[inline]
    pub(super) fn must_schedule(&mut self) -> bool {
        !std::mem::replace(&mut self.is_scheduled, true)
    }

    /// Whether the record just appended to an empty queue, after one at `before`, may be visible before a sync and is among the
    /// first few after a pause.
    pub(super) fn may_write_at_once(&mut self, before: Timestamp) -> bool {
        self.queue.count_after_pause(before) && self.durability != Durability::Sync
    }

    /// The end of the records that readers may see.
    pub(super) fn visible(&self) -> Offset {
        if self.durability == Durability::Sync { self.durable.max(self.found) } else { self.written }
    }

    /// `now`, or an earlier time while records are not visible yet. None that becomes visible later has an earlier time.
    pub(super) fn complete_to(&self, now: Timestamp) -> Timestamp {
        match self.durability {
            _ if self.visible() == self.queued => now,
            Durability::Sync => now.min(self.durable_time),
            _ => now.min(self.written_time),
        }
    }

    /// The first record that is still there.
    pub(super) fn first(&self) -> Offset {
        self.segments.first().map_or(self.start, |segment| segment.base.max(self.start))
    }

    fn offsets(&self) -> [Offset; 5] {
        [self.start, self.first(), self.durable, self.written, self.queued]
    }

    pub(super) fn change_count(&self) -> ChangeCount {
        ChangeCount(self.changes)
    }

    /// Something that readers can see has changed.
    pub(super) fn changed(&mut self, wake: &mut Vec<Waker>) {
        debug_assert!(
            self.offsets().is_sorted(),
            "start, first, durable, written and queued are out of order: {:?}",
            self.offsets()
        );
        self.changes += 1;
        self.waiters.changed.take_all(wake);
    }

    /// The wakers that wait for `watermark` to move.
    pub(super) fn waiters_for(&mut self, watermark: Watermark) -> &mut ByOffset {
        match watermark {
            Watermark::Written => &mut self.waiters.written,
            Watermark::Visible if self.durability != Durability::Sync => &mut self.waiters.written,
            Watermark::Durable | Watermark::Visible => &mut self.waiters.durable,
        }
    }

    pub(super) fn set_written(&mut self, end: Offset, time: Timestamp, wake: &mut Vec<Waker>) {
        debug_assert!(end <= self.queued, "{end} is written, but only {} is queued", self.queued);
        if end > self.written {
            self.written = end;
            self.written_time = time;
            self.waiters.written.take_reached(end, wake);
        }
    }

    pub(super) fn set_durable(&mut self, end: Offset, wake: &mut Vec<Waker>) {
        debug_assert!(end <= self.written, "{end} is durable, but only {} is written", self.written);
        if end > self.durable {
            self.durable = end;
            if end == self.written {
                self.durable_time = self.written_time;
            }
            self.waiters.durable.take_reached(end, wake);
        }
    }

    /// Notes that the bucket has the records before `end`, of which the last has `time`.
    pub(super) fn set_uploaded(&mut self, end: Offset, time: Timestamp, wake: &mut Vec<Waker>) {
        if end > self.durable {
            self.set_durable(end, wake);
            self.durable_time = time;
            self.changed(wake);
        }
    }

    /// Refuses appends from now on, and wakes all waiters.
    pub(super) fn refuse(&mut self, refusal: Refusal, wake: &mut Vec<Waker>) {
        // The graver reason stays: closing does not replace a seal or a failure, and nothing replaces a deletion.
        let keep = matches!(
            (&self.refusal, &refusal),
            (Some(Refusal::Deleted), _)
                | (Some(Refusal::Poisoned(_) | Refusal::Sealed(_)), Refusal::Closed)
                | (Some(_), Refusal::NoSpace(_))
                | (Some(Refusal::Poisoned(_) | Refusal::Sealed(_) | Refusal::Closed), Refusal::Stalled(_))
        );
        if !keep {
            self.refusal = Some(refusal);
        }
        self.changes += 1;
        self.waiters.take_all(wake);
    }

    /// Why watermarks will not move any more, if so.
    pub(super) fn failure(&self) -> Option<LogError> {
        match &self.refusal {
            Some(Refusal::Poisoned(why)) => Some(LogError::Poisoned { why: Arc::clone(why) }),
            Some(Refusal::Deleted) => Some(LogError::Deleted),
            Some(Refusal::Closed) => Some(LogError::Closed),
            Some(Refusal::Sealed(_) | Refusal::NoSpace(_) | Refusal::Stalled(_)) | None => None,
        }
    }
}

/// Returns true for a deletion without a payload.
fn is_bare_deletion(record: &RecordRef<'_>) -> bool {
    record.payload.is_empty() && record.key.is_some() && Headers::decode(record.headers).is_deletion()
}
