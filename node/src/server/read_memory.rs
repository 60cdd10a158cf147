//! The memory of one connection for log data: what is being read from a log, was read ahead, or is being sent.
//!
//! The more streams there are, the smaller their reads; the less memory the node has free, the smaller the reads of all
//! connections, except fast ones. Streams that find no memory are queued; a stream that cannot send what it has read releases
//! it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use netchan_proto::limits::BATCH_TARGET;
use netchan_proto::wire::StreamId;
use netchan_store::{Batches, Buffer, BufferPool, Part};

use crate::core::budget::{Budget, Reservation, SHARE};

/// Log bytes that one connection may hold: one read that is being sent, and one that was read ahead.
const MAX_HELD_BYTES: usize = 2 * MAX_READ_BYTES;
/// The largest and the smallest read.
const MAX_READ_BYTES: usize = 1 << 20;
const MIN_READ_BYTES: usize = BATCH_TARGET;
/// The largest read that is not ahead of time. It is made within a call of `work`, and stays in the processor's cache until it
/// is sent.
const MAX_DIRECT_READ_BYTES: usize = 256 << 10;

/// Permission to hold the data of one read, released on drop.
#[derive(Debug)]
pub(super) struct ReadPermit {
    held: Arc<AtomicUsize>,
    /// Moves to the data in [`keep`](Self::keep).
    reservation: Option<Reservation>,
    buffers: BufferPool,
    size: usize,
}

impl ReadPermit {
    /// The size of the read in bytes.
    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// A buffer for the read.
    pub(super) fn buffer(&self) -> Buffer {
        self.buffers.take(self.size)
    }

    /// Returns the same data, which counts as held until its last slice is dropped. Data that fills less than half of the read
    /// is copied, to free the buffer.
    pub(super) fn keep(&mut self, data: Bytes) -> Bytes {
        let Some(mut reservation) = self.reservation.take().filter(|_| !data.is_empty()) else {
            return Bytes::new();
        };
        // Filtered batches are sparse: a record takes more bytes there than it did in the log.
        if let Some(more) = data.len().checked_sub(self.size).filter(|more| *more > 0) {
            self.size += more;
            self.held.fetch_add(more, Ordering::AcqRel);
            reservation.set(self.size);
        }
        if data.len() > self.size / 2 {
            return Bytes::from_owner(CountedBytes { data, _reservation: reservation });
        }
        let data = Bytes::copy_from_slice(&data);
        let unused = self.size - data.len();
        self.size -= unused;
        self.held.fetch_sub(unused, Ordering::AcqRel);
        reservation.set(self.size);
        Bytes::from_owner(CountedBytes { data, _reservation: reservation })
    }

    /// As [`keep`](Self::keep), for what the log returned.
    pub(super) fn keep_part(&mut self, part: Part) -> Part {
        match part {
            Part::Batches(run) => Part::Batches(Batches { bytes: self.keep(run.bytes), ..run }),
            Part::OfBatch { bytes, at, len, records, next } => {
                Part::OfBatch { bytes: self.keep(bytes), at, len, records, next }
            }
        }
    }
}

impl Drop for ReadPermit {
    fn drop(&mut self) {
        self.held.fetch_sub(self.size, Ordering::AcqRel);
    }
}

struct CountedBytes {
    data: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for CountedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// The memory of one connection for log data.
#[derive(Debug)]
pub(super) struct ReadMemory {
    budget: Budget,
    /// The connection's transfer rate, in bytes per second.
    rate: u64,
    held: Arc<AtomicUsize>,
    /// Streams that wait for memory.
    queue: VecDeque<StreamId>,
    /// The first of them waits for memory that other connections hold.
    needs_others: bool,
}

impl ReadMemory {
    pub(super) fn new(budget: &Budget) -> ReadMemory {
        ReadMemory {
            budget: budget.clone(),
            rate: 0,
            held: Arc::default(),
            queue: VecDeque::new(),
            needs_others: false,
        }
    }

    /// Sets the connection's transfer rate, in bytes per second.
    pub(super) fn set_rate(&mut self, rate: u64) {
        self.rate = rate;
    }

    /// Memory for a read that is sent next, for one of `readers` streams. The stream can send `wanted` bytes of it. `None`: it is
    /// queued.
    pub(super) fn take(&mut self, stream: StreamId, readers: usize, wanted: usize) -> Option<ReadPermit> {
        let max = wanted.clamp(MIN_READ_BYTES, MAX_DIRECT_READ_BYTES).next_power_of_two();
        let is_next = self.queue.front().is_none_or(|first| *first == stream);
        if is_next && let Some(permit) = self.reserve(readers, max) {
            self.queue.pop_front();
            self.needs_others = false;
            return Some(permit);
        }
        if !self.queue.contains(&stream) {
            self.queue.push_back(stream);
        }
        self.needs_others = self.share() < MIN_READ_BYTES;
        None
    }

    /// Memory for reading ahead, if no stream waits for it, and no other connection, unless this one is so fast that it is free
    /// again before others miss it.
    pub(super) fn take_spare(&mut self, readers: usize) -> Option<ReadPermit> {
        let is_missed = self.budget.has_memory_waits()
            && !self.budget.is_quickly_sent(self.rate, self.held() + MIN_READ_BYTES);
        if self.has_waiters() || is_missed { None } else { self.reserve(readers, MAX_READ_BYTES) }
    }

    /// Whether a stream waits for memory that other connections hold.
    pub(super) fn is_starved(&self) -> bool {
        self.needs_others && self.has_waiters()
    }

    /// Returns true if a stream should hold no log data beyond its credit, because others have a better use for the memory.
    ///
    /// That is so if a stream of this connection waits for memory, or the node is short of it and this connection is slow. Data that
    /// `is_cheap` to read again yields sooner: as soon as it makes the reads of other connections smaller.
    pub(super) fn is_wanted_by_others(&self, is_cheap: bool) -> bool {
        self.has_waiters()
            || (self.budget.is_short() && !self.budget.is_quickly_sent(self.rate, self.held()))
            || (is_cheap && self.budget.held().saturating_sub(self.held()) > MAX_READ_BYTES)
    }

    /// Bytes that are held.
    pub(super) fn held(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }

    /// Whether a stream waits for memory.
    fn has_waiters(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Whether `stream` waits for memory.
    pub(super) fn is_queued(&self, stream: StreamId) -> bool {
        self.queue.contains(&stream)
    }

    /// Removes `stream` from the queue.
    pub(super) fn forget(&mut self, stream: StreamId) {
        self.queue.retain(|waiting| *waiting != stream);
    }

    /// What the node can spare for one read.
    fn share(&self) -> usize {
        self.budget.share(self.rate)
    }

    fn reserve(&self, readers: usize, max: usize) -> Option<ReadPermit> {
        let held = self.held.load(Ordering::Acquire);
        let own = (MAX_READ_BYTES / readers.max(1)).max(MIN_READ_BYTES);
        let share = self.share();
        // A power of two: buffers of few sizes are used again.
        let size = 1 << own.min(share).min(max).max(1).ilog2();
        // If memory is short: one read that is sent and one ahead, however many streams there are.
        let is_short = share < own && held + size > 2 * (share + held / SHARE);
        if held + own > MAX_HELD_BYTES || is_short || size < MIN_READ_BYTES {
            return None;
        }
        // Only the connection's own `work` reserves; other threads release.
        self.held.fetch_add(size, Ordering::AcqRel);
        let (held, reservation) = (Arc::clone(&self.held), Some(self.budget.reserve(size)));
        Some(ReadPermit { held, reservation, buffers: self.budget.buffers().clone(), size })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::budget::Limits;

    fn limited(memory: usize) -> ReadMemory {
        ReadMemory::new(&Budget::new(Limits { memory, ..Limits::default() }))
    }

    fn unlimited() -> ReadMemory {
        limited(1 << 30)
    }

    #[test]
    fn reads_without_credit_are_released_when_memory_is_short_unless_the_connection_is_fast() {
        let mut memory = limited(16 << 20);
        let _read = memory.take_spare(1).unwrap();
        assert!(!memory.is_wanted_by_others(true), "nobody else reads");
        let mut others = memory.budget.reserve(2 << 20);
        assert!(memory.is_wanted_by_others(true) && !memory.is_wanted_by_others(false));
        others.set(15 << 20);
        memory.set_rate(100 << 20);
        assert!(!memory.is_wanted_by_others(false));
        memory.set_rate(50 << 20);
        assert!(memory.is_wanted_by_others(false));
    }

    #[test]
    fn streams_get_memory_in_the_order_in_which_they_asked() {
        let mut memory = unlimited();
        let a = memory.take(StreamId(1), 1, usize::MAX).unwrap();
        let b = memory.take_spare(1).unwrap();
        assert!(memory.take(StreamId(3), 1, usize::MAX).is_none());
        assert!(memory.take(StreamId(5), 1, usize::MAX).is_none());
        drop(a);
        assert!(memory.take(StreamId(1), 1, usize::MAX).is_none(), "others came first");
        assert!(memory.take_spare(1).is_none());
        let c = memory.take(StreamId(3), 1, usize::MAX).unwrap();
        drop((b, c));
        memory.forget(StreamId(5));
        assert!(memory.take(StreamId(1), 1, usize::MAX).is_some());
        assert!(!memory.has_waiters());
        assert!(memory.take_spare(1).is_some());
    }

    #[test]
    fn reads_of_one_connection_stay_within_the_limit_with_any_number_of_readers() {
        for readers in 0..300 {
            let mut memory = unlimited();
            let held: Vec<ReadPermit> = (0..600).filter_map(|_| memory.take_spare(readers)).collect();
            let bytes: usize = held.iter().map(|permit| permit.size).sum();
            assert!(bytes <= MAX_HELD_BYTES && bytes > MAX_HELD_BYTES / 2);
            // Up to 16 readers have one read to send and one ahead; up to 32 have one.
            assert!(held.len() >= (2 * readers).min(32));
        }
    }

    #[test]
    fn reads_of_all_connections_stay_within_the_budget() {
        const MEMORY: usize = 8 << 20;
        let first = limited(MEMORY);
        let budget = first.budget.clone();
        let mut all: Vec<ReadMemory> = (0..500).map(|_| ReadMemory::new(&budget)).collect();
        let held: Vec<ReadPermit> =
            all.iter_mut().filter_map(|memory| memory.take(StreamId(1), 1, usize::MAX)).collect();
        assert!(held.len() > 15 && budget.held() <= MEMORY);
        assert!(all.last().unwrap().is_starved() && budget.is_short());
        drop(held);
        assert_eq!(budget.held(), 0);
        assert!(all.last_mut().unwrap().take(StreamId(1), 1, usize::MAX).is_some());
        assert!(!all.last().unwrap().is_starved());
        assert!(first.reserve(1, MAX_READ_BYTES).is_some());
    }

    #[test]
    fn data_counts_as_held_until_its_last_slice_is_dropped() {
        let mut memory = unlimited();
        let mut permit = memory.take(StreamId(1), 1, usize::MAX).unwrap();
        assert_eq!(memory.budget.held(), MAX_DIRECT_READ_BYTES);
        let data = permit.keep(Bytes::from(vec![7; 5000]));
        assert_eq!((memory.budget.held(), memory.held.load(Ordering::Acquire)), (5000, 5000));
        let slice = data.slice(100..101);
        drop((data, permit));
        assert_eq!(memory.held.load(Ordering::Acquire), 0);
        assert_eq!(memory.budget.held(), 5000, "a slice keeps all of the data in memory");
        drop(slice);
        assert_eq!(memory.budget.held(), 0);
    }

    #[test]
    fn reads_have_few_sizes_however_much_memory_there_is() {
        for memory in (600 << 10..20 << 20).step_by(100_000) {
            for readers in [1, 3, 7] {
                let permit = limited(memory).take_spare(readers);
                assert!(
                    permit
                        .is_none_or(|permit| permit.size.is_power_of_two() && permit.size >= MIN_READ_BYTES)
                );
            }
        }
    }

    #[test]
    fn a_fast_connection_reads_ahead_while_others_wait_for_memory() {
        let mut memory = unlimited();
        let _wait = memory.budget.wait_for_memory();
        assert!(memory.take_spare(1).is_none());
        memory.set_rate(1 << 30);
        let sent = memory.take(StreamId(1), 1, usize::MAX).unwrap();
        let ahead = memory.take_spare(1).unwrap();
        assert_eq!((sent.size, ahead.size), (MAX_DIRECT_READ_BYTES, MAX_READ_BYTES));
        drop(ahead);
        memory.set_rate(1 << 20);
        assert!(memory.take_spare(1).is_none());
    }
}
