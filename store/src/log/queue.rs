//! Batches that wait to be committed: one that takes new records, and full ones before it.

use std::collections::VecDeque;

use netchan_proto::batch::known_headers::JOB_DELAY;
use netchan_proto::batch::record::Headers;
use netchan_proto::batch::{AtomicBatch, BatchBuilder};
use netchan_proto::limits::BATCH_TARGET;
use netchan_proto::{Offset, ProducerId, RecordRef, Timestamp};

use super::cache::CountedBytes;
use super::log_clock::LogClock;
use crate::AppendError;
use crate::clock::Clock;

/// Records of a burst between two readings of the clock. The records of a partition are ordered with those of the others by time, so
/// that each needs its own.
const RECORDS_PER_CLOCK: u32 = 32;
/// Readings of the clock without a pause that make a burst.
const BURST: u8 = 32;
/// Nanoseconds without a record that count as a pause: about the time to write a record and have it read.
const PAUSE: i64 = 50_000;
/// Records after a pause that their sender may write itself. More are a stream.
const FEW: u8 = 4;
/// All logs together have a backlog of at most so many full queues. Beyond that, each takes records until it has a full batch.
const FULL_QUEUES: usize = 2;
/// The smallest buffer of a batch.
const MIN_BUFFER: usize = 256;

#[derive(Debug)]
pub(super) struct BatchQueue {
    open: Option<BatchBuilder>,
    full: VecDeque<BatchBuilder>,
    /// The producer's sequence that continues the open batch, if a producer fills it.
    open_sequence: u64,
    /// Bytes of full batches, and of batches being committed.
    backlog: CountedBytes,
    /// The size of the next batch's buffer: what the last one needed.
    buffer_size: usize,
    max_bytes: usize,
    /// Bytes that the queue may take because of the channel's size limit.
    room: u64,
    /// The index of keys or the cleaner has to catch up before the queue takes more.
    pub(super) is_paused: bool,
    /// The largest append refused since the queue was last empty.
    refused_bytes: usize,
    pub(super) times: LogClock,
    /// Records until the clock is read again, and from one reading to the next.
    clock_left: u32,
    records_per_clock: u32,
    /// Readings of the clock since the last pause. Stops at 255.
    readings: u8,
    /// Records appended to an empty queue since the last pause. Stops at 255.
    since_pause: u8,
}

impl BatchQueue {
    pub(super) fn new(
        backlog: CountedBytes,
        max_bytes: usize,
        times: LogClock,
        is_partition: bool,
    ) -> BatchQueue {
        BatchQueue {
            open: None,
            full: VecDeque::new(),
            open_sequence: 0,
            backlog,
            buffer_size: MIN_BUFFER,
            max_bytes,
            room: u64::MAX,
            is_paused: false,
            refused_bytes: 0,
            times,
            clock_left: 0,
            records_per_clock: if is_partition { 1 } else { RECORDS_PER_CLOCK },
            readings: 0,
            since_pause: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_none() && self.full.is_empty()
    }

    /// Bytes of all batches, with those being committed.
    #[inline]
    pub(super) fn byte_len(&self) -> usize {
        self.backlog.get() + self.open.as_ref().map_or(0, BatchBuilder::byte_len)
    }

    /// Whether `bytes` more fit. An empty queue takes any number, or the largest records could never be appended.
    #[inline]
    fn fits(&self, bytes: usize) -> bool {
        let queued = self.byte_len();
        let len = queued + bytes;
        // By what is queued and not by `len`, or small records could keep a large one out forever.
        let has_memory = queued < BATCH_TARGET || self.backlog.of_all_logs() / FULL_QUEUES < self.max_bytes;
        !self.is_paused && (queued == 0 || len <= self.max_bytes && len as u64 <= self.room && has_memory)
    }

    pub(super) fn set_room(&mut self, bytes: u64) {
        self.room = bytes;
    }

    /// Checks that `bytes` more fit.
    #[inline]
    pub(super) fn admit(&mut self, bytes: usize) -> Result<(), AppendError> {
        if self.fits(bytes) {
            return Ok(());
        }
        self.refused_bytes = self.refused_bytes.max(bytes);
        Err(AppendError::Full)
    }

    /// Whether the largest append that was refused would fit now.
    pub(super) fn has_space_again(&self) -> bool {
        self.fits(self.refused_bytes)
    }

    /// Adds a record, which gets `offset`. `from` is its producer and sequence.
    #[inline]
    pub(super) fn push(
        &mut self,
        offset: Offset,
        record: &RecordRef<'_>,
        from: Option<(ProducerId, u64)>,
        clock: &dyn Clock,
    ) {
        let time = if Headers::decode(record.headers).has(JOB_DELAY) {
            self.clock_left = 1;
            self.times.read_for_delay(clock)
        } else if self.clock_left == 0 || self.open.is_none() {
            self.read_clock(clock)
        } else {
            self.times.tick()
        };
        self.clock_left -= 1;
        let continues = self.open.as_ref().is_some_and(|open| {
            open.producer() == from.map(|(id, _)| id)
                && from.is_none_or(|(_, sequence)| sequence == self.open_sequence)
                && open.fits(time, record)
        });
        if !continues {
            self.close_batch();
        }
        let open = self
            .open
            .get_or_insert_with(|| BatchBuilder::reusing(Vec::with_capacity(self.buffer_size), offset, from));
        open.push(time, record);
        if let Some((_, sequence)) = from {
            self.open_sequence = sequence.saturating_add(1);
        }
    }

    /// Returns the time of the next record. Only a burst saves readings: behind a slow disk, a batch stays open for seconds.
    fn read_clock(&mut self, clock: &dyn Clock) -> Timestamp {
        let before = self.times.newest();
        let time = self.times.read(clock);
        let has_paused = time >= before.plus_nanos(PAUSE);
        self.readings = if has_paused { 0 } else { self.readings.saturating_add(1) };
        self.clock_left = if self.readings >= BURST { self.records_per_clock } else { 1 };
        time
    }

    /// Takes the records out of `batch`, and adds them as one batch that begins at `offset`.
    pub(super) fn push_atomic(&mut self, offset: Offset, batch: &mut AtomicBatch, clock: &dyn Clock) {
        self.close_batch();
        let time = if batch.has_delay() { self.times.read_for_delay(clock) } else { self.times.read(clock) };
        if let Some(batch) = batch.take(offset, time) {
            self.times.tick_to(batch.last_time());
            self.backlog.add(batch.byte_len());
            self.full.push_back(batch);
        }
    }

    #[cold]
    fn close_batch(&mut self) {
        if let Some(open) = self.open.take() {
            self.backlog.add(open.byte_len());
            self.buffer_size = open.byte_len().clamp(MIN_BUFFER, BATCH_TARGET).next_power_of_two();
            self.full.push_back(open);
        }
    }

    /// Moves up to about `max` bytes of batches into `group`, the oldest first. They count as queued until
    /// [`release`](Self::release).
    pub(super) fn take_group(&mut self, max: usize, group: &mut Vec<BatchBuilder>) {
        let mut bytes = 0;
        while bytes < max {
            let Some(batch) = self.full.pop_front() else { break };
            bytes += batch.byte_len();
            group.push(batch);
        }
        if self.full.is_empty() && bytes < max {
            // The open batch was waiting for the disk, not for more records.
            self.close_batch();
            group.extend(self.full.pop_front());
        }
    }

    /// Puts batches back that were taken and not written.
    pub(super) fn put_back(&mut self, group: impl DoubleEndedIterator<Item = BatchBuilder>) {
        for batch in group.rev() {
            self.full.push_front(batch);
        }
    }

    /// Batches of `bytes` bytes were committed.
    pub(super) fn release(&mut self, bytes: usize) {
        self.backlog.subtract(bytes);
        if self.backlog.get() == 0 {
            self.refused_bytes = 0;
        }
    }

    /// Drops all batches.
    pub(super) fn clear(&mut self) {
        self.open = None;
        self.full.clear();
        self.backlog.subtract(self.backlog.get());
    }

    /// Counts what was just appended to an empty queue, after a record at `before`. Says whether it is among the first few
    /// records after a pause.
    pub(super) fn count_after_pause(&mut self, before: Timestamp) -> bool {
        if self.times.newest() >= before.plus_nanos(PAUSE) {
            self.since_pause = 0;
        }
        self.since_pause = self.since_pause.saturating_add(1);
        self.since_pause <= FEW
    }

    /// A time later than that of every record, for the seal.
    pub(super) fn seal_time(&mut self, clock: &dyn Clock) -> Timestamp {
        self.times.read(clock)
    }
}
