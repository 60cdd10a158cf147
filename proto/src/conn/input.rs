//! The read buffer of a connection.
//!
//! Its size follows the amount of data that the peer sends, within a limit. An idle connection has no buffer.

use std::collections::VecDeque;

use bytes::{Buf, BytesMut};

use crate::limits::{MAX_FRAME, MAX_FULL_BUFFERS, MAX_READ, MIN_READ};
use crate::wire::FRAME_HEADER_LEN;

/// The smallest buffer that is worth using again.
const MIN_REUSED: usize = MAX_READ / 4;

/// The read buffer, and the size of the next read.
#[derive(derive_more::Debug)]
pub(super) struct Input {
    #[debug("{} bytes", bytes.len())]
    bytes: BytesMut,
    /// Earlier buffers, while their records are in use. They are used again after that: memory that the allocator returns to
    /// the operating system has to be cleared page by page when it comes back, which takes longer than reading into it.
    #[debug("{}", full.len())]
    full: VecDeque<BytesMut>,
    max_full: usize,
    /// `bytes` was given up, and nothing was read since.
    is_given_up: bool,
    read_size: usize,
    /// The limit for buffered bytes.
    limit: usize,
    /// Length of the first frame, if only its header has arrived.
    frame_len: usize,
}

impl Default for Input {
    fn default() -> Input {
        Input {
            bytes: BytesMut::new(),
            full: VecDeque::new(),
            max_full: MAX_FULL_BUFFERS,
            is_given_up: false,
            read_size: MIN_READ,
            limit: MAX_READ,
            frame_len: 0,
        }
    }
}

impl Input {
    /// The buffer to read into, with spare capacity.
    pub(super) fn room(&mut self) -> &mut BytesMut {
        self.is_given_up = false;
        let missing = self.frame_len.saturating_sub(self.bytes.len()).next_power_of_two();
        let size = self.read_size.max(missing).min(self.limit);
        if self.bytes.is_empty() && self.bytes.capacity() > 4 * size {
            self.bytes = BytesMut::new();
        }
        let is_full = self.bytes.capacity() - self.bytes.len() < size / 2;
        // Less than `size`, so that a buffer can be used again with the start of a frame in it.
        if is_full && !self.bytes.try_reclaim(size / 4 * 3) {
            self.replace_full(size);
        }
        &mut self.bytes
    }

    /// Continues in another buffer, with room for `size` more bytes.
    fn replace_full(&mut self, size: usize) {
        if size < MIN_REUSED || self.max_full == 0 {
            self.full = VecDeque::new();
            return self.bytes.reserve(size);
        }
        let held = self.bytes.len();
        let is_free = self.full.front_mut().is_some_and(|oldest| oldest.try_reclaim(held + size / 2));
        let free = if is_free { self.full.pop_front() } else { None };
        let mut next = free.unwrap_or_else(|| BytesMut::with_capacity(held + size));
        next.extend_from_slice(&self.bytes);
        self.bytes.clear();
        let mut full = std::mem::replace(&mut self.bytes, next);
        // One that no record refers to was too small.
        if !full.try_reclaim(full.capacity() + 1) {
            self.full.push_back(full);
        }
        if self.full.len() > self.max_full {
            self.full.pop_front();
        }
    }

    /// Whether to read more: there is less than one frame of the maximum size, and the limit is not reached.
    pub(super) fn has_space(&self) -> bool {
        self.bytes.len() < self.limit.min(FRAME_HEADER_LEN + MAX_FRAME)
    }

    /// Adapts the size of reads after one that returned `count` bytes.
    pub(super) fn received(&mut self, count: usize) {
        if count >= self.read_size / 2 {
            self.read_size = (self.read_size * 2).min(MAX_READ);
        } else if count < self.read_size / 16 {
            self.read_size = (self.read_size / 2).max(MIN_READ);
        }
    }

    /// The buffered bytes.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns true if the first frame was incomplete when it was last looked at.
    pub(super) fn is_within_frame(&self) -> bool {
        self.frame_len > 0
    }

    /// Whether the limit prevents a frame from being completed.
    pub(super) fn is_limited(&self) -> bool {
        !self.has_space() && self.bytes.len() < self.frame_len
    }

    /// Removes the first `count` bytes and returns them.
    pub(super) fn take(&mut self, count: usize) -> BytesMut {
        self.frame_len = 0;
        self.bytes.split_to(count.min(self.bytes.len()))
    }

    /// Discards the first `count` bytes.
    pub(super) fn skip(&mut self, count: usize) {
        self.bytes.advance(count.min(self.bytes.len()));
    }

    /// Sets the length of the first frame, which is incomplete.
    pub(super) fn set_frame_len(&mut self, len: usize) {
        self.frame_len = len;
    }

    /// Limits buffered bytes and the size of a read. Memory is scarce then, so that no buffer is kept.
    pub(super) fn set_limit(&mut self, limit: usize) {
        (self.full, self.max_full) = (VecDeque::new(), 0);
        self.limit = limit.clamp(MIN_READ, MAX_READ);
    }

    /// Frees the empty buffer of a peer that sends little.
    pub(super) fn read_would_block(&mut self) {
        if self.bytes.is_empty() && self.read_size == MIN_READ {
            self.bytes = BytesMut::new();
        }
    }

    /// Gives up a buffer of the largest size, if it is empty and no record refers to it.
    pub(super) fn take_spare(&mut self) -> Option<BytesMut> {
        let is_spare = self.bytes.is_empty() && self.bytes.try_reclaim(MAX_READ);
        self.is_given_up |= is_spare;
        is_spare.then(|| std::mem::take(&mut self.bytes))
    }

    /// Continues in a spare buffer, if the next read needs a large one.
    pub(super) fn use_spare(&mut self, spare: impl FnOnce() -> Option<BytesMut>) {
        if std::mem::take(&mut self.is_given_up)
            && self.read_size >= MIN_REUSED
            && let Some(spare) = spare()
        {
            self.bytes = spare;
            self.bytes.clear();
        }
    }

    /// Frees the empty buffer after a time without traffic.
    pub(super) fn free_unused(&mut self) {
        self.read_size = MIN_READ;
        self.full = VecDeque::new();
        if self.bytes.is_empty() {
            self.bytes = BytesMut::new();
        }
    }

    /// Frees everything after the end of the connection.
    pub(super) fn clear(&mut self) {
        (self.bytes, self.full) = (BytesMut::new(), VecDeque::new());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(input: &mut Input, count: usize) {
        assert!(input.has_space());
        let room = input.room();
        room.resize(room.len() + count, 7);
        input.received(count);
    }

    #[test]
    fn reads_grow_with_traffic_and_an_idle_connection_has_no_buffer() {
        let (mut input, mut largest) = (Input::default(), 0);
        for _ in 0..20 {
            let count = input.room().capacity();
            largest = largest.max(count);
            read(&mut input, count.min(60_000));
            input.take(usize::MAX);
        }
        assert!(largest >= MAX_READ / 2);
        input.free_unused();
        assert_eq!(input.bytes.capacity(), 0);
        input.room().extend_from_slice(b"something");
        input.read_would_block();
        assert_eq!(input.bytes(), b"something");
        input.take(9);
        input.room();
        input.read_would_block();
        assert_eq!(input.bytes.capacity(), 0);
        assert!(input.room().capacity() <= MIN_READ);
    }

    #[test]
    fn a_full_buffer_is_used_again_once_its_records_are_dropped() {
        let mut input = Input { read_size: MAX_READ, ..Input::default() };
        let (mut held, mut buffers) = (VecDeque::new(), std::collections::BTreeSet::new());
        for round in 0..100 {
            let room = input.room();
            buffers.insert(room.as_ptr().addr());
            let free = room.capacity() - room.len();
            read(&mut input, free);
            held.push_back((round, input.take(input.bytes().len() - round)));
            if held.len() > MAX_FULL_BUFFERS {
                let (round, records) = held.pop_front().unwrap();
                assert!(records.iter().all(|&byte| byte == 7), "{round}");
            }
        }
        assert!(buffers.len() <= 2 * MAX_FULL_BUFFERS, "{buffers:?}");
        held.clear();
        input.free_unused();
        assert!(input.full.is_empty());
        input.set_limit(MAX_READ);
        for _ in 0..10 {
            read(&mut input, MAX_READ / 2);
            held.push_back((0, input.take(usize::MAX)));
        }
        assert!(input.full.is_empty(), "with a limit, no buffer is kept");
    }

    #[test]
    fn a_buffer_goes_to_another_connection_only_when_nothing_in_it_is_needed() {
        let mut input = Input { read_size: MAX_READ, ..Input::default() };
        read(&mut input, MAX_READ / 2);
        assert!(input.take_spare().is_none(), "it has unparsed bytes");
        input.use_spare(|| unreachable!("it has a buffer"));
        let records = input.take(usize::MAX);
        assert!(input.take_spare().is_none(), "records refer to it");
        let address = records.as_ptr();
        drop(records);
        let spare = input.take_spare();
        assert_eq!(input.bytes.capacity(), 0);
        input.use_spare(|| spare);
        assert_eq!(input.room().as_ptr(), address);
    }

    #[test]
    fn one_buffer_is_enough_for_a_program_that_keeps_no_records() {
        let mut input = Input::default();
        for _ in 0..30 {
            let free = input.room().spare_capacity_mut().len();
            read(&mut input, free);
            input.take(input.bytes().len() - 1000);
            assert!(input.full.is_empty());
        }
    }

    // NC-LIM-008
    #[test]
    fn reads_shrink_when_the_peer_sends_less() {
        let mut input = Input::default();
        for _ in 0..20 {
            let count = input.room().capacity();
            read(&mut input, count.min(60_000));
            input.take(usize::MAX);
        }
        for _ in 0..10 {
            read(&mut input, 16);
            input.take(usize::MAX);
        }
        assert!(input.room().capacity() <= 4 * MIN_READ, "{}", input.room().capacity());
    }

    #[test]
    fn buffered_bytes_stay_within_the_limit() {
        let mut input = Input::default();
        input.set_limit(0);
        input.set_frame_len(FRAME_HEADER_LEN + MAX_FRAME);
        while input.has_space() {
            assert!(input.room().capacity() <= 2 * MIN_READ);
            read(&mut input, 1000);
        }
        assert!(input.bytes().len() < MIN_READ + 1000);
        input.set_limit(MAX_READ);
        assert!(input.has_space());
        assert!(input.room().capacity() >= FRAME_HEADER_LEN + MAX_FRAME, "the rest comes in one read");
    }
}
