//! The output queue of a connection. Small frames are copied to one buffer; batches are queued without a
//! copy.
//!
//! It implements [`bytes::Buf`]: write its chunks with a vectored write and advance it by the number of bytes
//! written.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes, BytesMut};

/// Ranges up to this length are copied to the buffer, which is cheaper than another slice in a vectored
/// write.
const COPY_BELOW: usize = 2048;

/// The output queue of a connection.
#[derive(derive_more::Debug, Default)]
pub struct Outbound {
    #[debug(skip)]
    queue: VecDeque<Bytes>,
    /// Bytes after those in `queue`.
    #[debug(skip)]
    copied: BytesMut,
    len: usize,
    written: u64,
    /// Whether the slices in `queue` keep no larger buffer alive.
    compact: bool,
}

impl Outbound {
    /// Appends a copy of a small frame.
    pub(crate) fn copy(&mut self, frame: &[u8]) {
        self.len += frame.len();
        self.copied.extend_from_slice(frame);
    }

    /// Appends a range of batches, or other bytes.
    pub fn queue(&mut self, range: Bytes) {
        if range.len() <= COPY_BELOW {
            return self.copy(&range);
        }
        self.len += range.len();
        if !self.copied.is_empty() {
            self.queue.push_back(self.copied.split().freeze());
        }
        self.queue.push_back(range);
        self.compact = false;
    }

    /// Copies queued slices, unless that was done before. A slice keeps its whole read buffer alive until the
    /// peer has read it.
    pub fn compact(&mut self) {
        if std::mem::replace(&mut self.compact, true) || self.queue.is_empty() {
            return;
        }
        let mut copy = Vec::with_capacity(self.len - self.copied.len());
        self.queue.drain(..).for_each(|bytes| copy.extend_from_slice(&bytes));
        self.queue.shrink_to(1);
        self.queue.push_back(copy.into());
    }

    /// Frees unused buffers.
    pub(crate) fn free_unused(&mut self) {
        if self.len == 0 {
            *self = Outbound { written: self.written, ..Outbound::default() };
        }
    }

    /// The total number of bytes written.
    pub(crate) fn written(&self) -> u64 {
        self.written
    }
}

impl Buf for Outbound {
    fn remaining(&self) -> usize {
        self.len
    }

    fn chunk(&self) -> &[u8] {
        self.queue.front().map_or(&self.copied, |front| front)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let copied: &[u8] = &self.copied;
        let chunks = self.queue.iter().map(|bytes| &bytes[..]).chain((!copied.is_empty()).then_some(copied));
        let mut filled = 0;
        for (slice, chunk) in slices.iter_mut().zip(chunks) {
            *slice = IoSlice::new(chunk);
            filled += 1;
        }
        filled
    }

    /// Like [`Buf::advance`], but stops at the end if `count` is too high.
    fn advance(&mut self, count: usize) {
        let mut count = count.min(self.len);
        self.len -= count;
        self.written += count as u64;
        while let Some(front) = self.queue.front_mut() {
            if count < front.len() {
                return front.advance(count);
            }
            count -= front.len();
            self.queue.pop_front();
        }
        self.copied.advance(count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compacted_output_keeps_no_larger_buffer_alive() {
        let run: Bytes = (0..=255).cycle().take(1 << 20).collect();
        let mut out = Outbound::default();
        out.copy(b"abc");
        out.queue(run.slice(..5000));
        out.copy(b"def");
        out.queue(run.slice(9000..14_000));
        out.copy(b"ghi");
        out.advance(1000);
        let (len, written) = (out.remaining(), out.written());
        let expected = [&b"abc"[..], &run[..5000], b"def", &run[9000..14_000], b"ghi"].concat();
        out.compact();
        assert!(run.is_unique());
        assert_eq!((out.remaining(), out.written()), (len, written));
        let at = out.chunk().as_ptr();
        out.compact();
        assert_eq!(out.chunk().as_ptr(), at, "a second call does not copy again");
        out.queue(run.slice(..3000));
        out.compact();
        assert!(run.is_unique());
        assert_eq!(out.copy_to_bytes(len + 3000), [&expected[1000..], &run[..3000]].concat());
    }

    #[test]
    fn bytes_are_written_in_order() {
        for step in 1..5000 {
            let mut out = Outbound::default();
            out.copy(b"abc");
            out.queue(Bytes::from(vec![1; 3000]));
            out.copy(b"def");
            out.queue(Bytes::from_static(b"small"));
            out.queue(Bytes::from(vec![2; 4000]));
            out.copy(b"ghi");
            let expected: Vec<u8> = [&b"abc"[..], &[1; 3000], b"defsmall", &[2; 4000], b"ghi"].concat();
            let mut read = Vec::new();
            while out.has_remaining() {
                let mut slices = [IoSlice::new(&[]); 8];
                let filled = out.chunks_vectored(&mut slices);
                let flat = slices[..filled].iter().map(|slice| &**slice).collect::<Vec<_>>().concat();
                assert_eq!(flat.len(), out.remaining());
                let take = step.min(flat.len());
                read.extend_from_slice(&flat[..take]);
                drop(flat);
                out.advance(take);
            }
            assert_eq!(read, expected);
        }
    }
}
