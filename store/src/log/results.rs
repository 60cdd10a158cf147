//! What the calls of a log take and return.

use bytes::Bytes;
use netchan_proto::batch::BatchHeader;
use netchan_proto::rules::Sends;
use netchan_proto::{Epoch, Offset, ProducerId};

/// Ends of a log's records, which move as records are committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Watermark {
    /// Records before it survive SIGKILL.
    Written,
    /// Records before it survive power loss.
    Durable,
    /// Readers may see records before it.
    Visible,
}

/// Counts a log's changes, so that [`Log::poll_changed`](crate::Log::poll_changed) can tell a new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChangeCount(pub(super) u64);

/// The right to append as a producer, until another publisher claims that producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The producer.
    pub producer: ProducerId,
    /// Its first sequence that was not in the log when it was claimed; 0 if the log did not know it.
    pub next_sequence: u64,
    /// Whether the log knew the producer.
    pub is_known: bool,
    /// If the log did not know the producer, that has no record at or after this offset.
    pub known_from: Offset,
    /// The end of the log when it was claimed: its next record comes at or after it.
    pub end: Offset,
    /// The producer copies another log. Its owner sets this.
    pub is_copy: bool,
    pub(super) number: u64,
}

impl Claim {
    /// A node cannot tell whether a publisher has encoded its payloads.
    pub(super) fn sends(&self) -> Sends {
        if self.is_copy { Sends::Copies } else { Sends::Values }
    }
}

/// The outcome of appending a published batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The offset of its first new record; `None` if all were in the log already.
    pub first_offset: Option<Offset>,
    /// The sequence of that record, or of the batch's first record if all were duplicates.
    pub first_sequence: u64,
    /// How many records were appended.
    pub count: u64,
    /// The offset that a watermark must reach for the batch to count as written or durable, duplicates included.
    pub end: Offset,
}

/// What [`Log::read_tail`](crate::Log::read_tail) finds at an offset.
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TailRead {
    /// The stored batch that contains the offset.
    Batch(#[debug("{} bytes", _0.len())] Bytes, BatchHeader),
    /// The offset is the visible end: there is no record yet.
    End,
    /// The offset is the end, and the log is sealed there.
    Sealed(Offset),
    /// The record was trimmed.
    Gap {
        /// The first readable offset.
        to: Offset,
    },
    /// The batch is not in memory: use [`Log::read`](crate::Log::read).
    NotCached,
    /// The offset is past the visible end.
    Beyond,
}

/// Consecutive whole batches, as stored.
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
pub struct Batches {
    /// The batches. Their checksums were verified.
    #[debug("{} bytes", bytes.len())]
    pub bytes: Bytes,
    /// The offset of the first record in `bytes`: the requested one, or one before it in the same batch.
    pub first: Offset,
    /// The offset to continue at.
    pub next: Offset,
}

/// A piece of a log that fits a buffer.
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
pub enum Part {
    /// Whole batches.
    Batches(Batches),
    /// Some bytes of one batch that is larger than the buffer. The whole batch was verified when its first bytes were read.
    OfBatch {
        /// The bytes.
        #[debug("{} bytes", bytes.len())]
        bytes: Bytes,
        /// Their position in the batch.
        at: usize,
        /// The size of the whole batch in bytes, as stored.
        len: usize,
        /// The number of records in the batch.
        records: u32,
        /// The offset to continue at after the batch.
        next: Offset,
    },
}

/// The end of an epoch that a position lies beyond: the log was rolled back there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RolledBack {
    /// The position's epoch.
    pub epoch: Epoch,
    /// The end of that epoch. Reading continues here.
    pub end: Offset,
}

/// The offset that a [`Start`](netchan_proto::Start) resolves to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resolved {
    /// The offset to read from.
    pub start: Offset,
    /// The requested offset, if records between it and `start` were trimmed.
    pub gap_from: Option<Offset>,
    /// Set if the position lies beyond the end of its epoch.
    pub rolled_back: Option<RolledBack>,
}
