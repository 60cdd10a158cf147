//! Log data that was read and is being sent: whole batches, or a part of a large one.

use bytes::{Buf, Bytes};
use netchan_proto::Offset;
use netchan_proto::batch::{BatchHeader, BatchSpan};
use netchan_proto::conn::Connection;
use netchan_proto::limits::MAX_DATA;
use netchan_proto::wire::StreamId;

use super::read_memory::ReadPermit;
use crate::core::budget::Reservation;
use crate::core::stats::SentBatches;

/// A byte in a log: `skip` bytes after the start of the batch that contains `offset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BytePosition {
    pub(super) offset: Offset,
    pub(super) skip: usize,
}

impl BytePosition {
    pub(super) fn start_of(offset: Offset) -> BytePosition {
        BytePosition { offset, skip: 0 }
    }
}

/// How much can be sent now.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    pub(super) bytes: usize,
    /// Credit is the limit: waiting for the socket would not help.
    pub(super) by_credit: bool,
    /// Waiting for more room costs nothing: no other stream fills the output buffer meanwhile, or the turn is over anyway.
    pub(super) may_wait: bool,
}

impl Room {
    /// How much to send of a batch of which `left` bytes are to be sent.
    pub(super) fn cut(self, left: usize) -> usize {
        match left {
            left if left <= self.bytes => left,
            // It can be sent whole once the socket has taken some bytes, or in the next turn.
            left if left <= MAX_DATA && !self.by_credit && self.may_wait => 0,
            _ => self.bytes,
        }
    }
}

/// Batches that were read and are being sent, or a part of a large batch.
#[derive(derive_more::Debug)]
pub(super) struct Run {
    pub(super) _permit: Option<ReadPermit>,
    /// Counts the bytes if there is no permit.
    pub(super) _reservation: Option<Reservation>,
    /// What is left to send.
    #[debug("{} bytes", bytes.len())]
    pub(super) bytes: Bytes,
    /// Bytes that were sent, counted from the start of the batch with which the run begins.
    pub(super) sent: usize,
    /// Bytes left of the batch that is partly sent; 0 between batches.
    pub(super) batch_left: usize,
    /// That batch.
    pub(super) batch: BatchSpan,
    /// The offset after the last batch that was sent whole.
    pub(super) sent_to: Option<Offset>,
    /// Where to continue after the run.
    pub(super) next: BytePosition,
    /// For filtered batches: the offset up to which they cover the log, and the header of the last batch that was filtered.
    pub(super) filtered: Option<(Offset, BatchHeader)>,
}

impl Run {
    /// A run from the start of a batch on.
    pub(super) fn new(permit: Option<ReadPermit>, bytes: Bytes, next: BytePosition) -> Run {
        Run {
            _permit: permit,
            _reservation: None,
            bytes,
            sent: 0,
            batch_left: 0,
            batch: BatchSpan::default(),
            sent_to: None,
            next,
            filtered: None,
        }
    }

    /// Sends as many whole batches as there is room for, or a part of one that is too large to be sent whole. Returns the number
    /// of bytes, and the batches that are complete with them.
    pub(super) fn send(
        &mut self,
        stream: StreamId,
        room: Room,
        connection: &mut Connection,
    ) -> (usize, SentBatches) {
        let first = if self.batch_left > 0 { self.batch_left } else { BatchSpan::at(&self.bytes).len };
        let mut count = room.cut(first);
        if count == first {
            while count < self.bytes.len() {
                let more = BatchSpan::at(&self.bytes[count..]).len;
                if count + more > room.bytes.min(MAX_DATA) {
                    break;
                }
                count += more;
            }
        }
        let mut done = SentBatches::default();
        if count > 0 {
            let range = self.bytes.slice(..count);
            done = self.advance(count);
            connection.data(stream, range);
        }
        (count, done)
    }

    /// The first byte that was not sent, for unfiltered batches that were read from `offset` on.
    pub(super) fn unsent(&self, offset: Offset) -> BytePosition {
        match self.sent_to {
            Some(offset) if self.batch_left == 0 => BytePosition::start_of(offset),
            Some(offset) => BytePosition { offset, skip: self.batch.len - self.batch_left },
            None => BytePosition { offset, skip: self.sent },
        }
    }

    /// Removes the first `count` bytes. Returns the batches that end in them.
    pub(super) fn advance(&mut self, mut count: usize) -> SentBatches {
        self.sent += count;
        let mut done = SentBatches::default();
        while count > 0 {
            if self.batch_left == 0 {
                self.batch = BatchSpan::at(&self.bytes);
                self.batch_left = self.batch.len;
            }
            let part = self.batch_left.min(count);
            self.bytes.advance(part);
            self.batch_left -= part;
            count -= part;
            if self.batch_left == 0 {
                done.records += self.batch.records;
                done.next = self.batch.next.or(done.next);
            }
        }
        self.sent_to = done.next.or(self.sent_to);
        done
    }
}
