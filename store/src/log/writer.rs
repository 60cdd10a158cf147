//! What the thread that commits a log needs, under a lock of its own that is held during disk operations.

use std::io;
use std::sync::Arc;

use netchan_proto::batch::BatchBuilder;
use netchan_proto::{Digest, Durability, Epoch, Offset, Timestamp};

use super::committer::Timer;
use super::producers::Producers;
use super::segment::Segment;
use super::segment_size::SegmentSize;
use super::state::State;
use super::tail::StoredBatch;
use super::torn_tail::TornTail;
use super::uncertain::Uncertain;
use crate::LogOptions;
use crate::disk::DiskFile;
use crate::error::{is_short_of_space, is_shortage};
use crate::link::Ticket;

#[derive(Debug)]
pub(super) struct Writer {
    pub(super) options: LogOptions,
    /// When the next segment begins.
    pub(super) segment_size: SegmentSize,
    /// The newest segment, and its file while that is open.
    pub(super) segment: Arc<Segment>,
    pub(super) file: Option<Arc<dyn DiskFile>>,
    /// When the segment was created.
    pub(super) created: Timestamp,
    /// Where the segment's batches begin.
    pub(super) data_start: u64,
    /// Where its last batch of records begins; 0 without one.
    pub(super) last_batch: u64,
    /// Where the next batch goes.
    pub(super) pos: u64,
    /// The end of the disk space reserved for the file. At least `pos`.
    pub(super) allocated: u64,
    /// The end of the zeros that were written to the reserved space.
    pub(super) zeroed: u64,
    /// The bytes that were written since the log was opened, or last evicted as idle.
    pub(super) bytes_since_idle: u64,

    /// The end of the records on the disk. In safe mode they count as durable when the bucket has confirmed `ticket`.
    pub(super) durable: Offset,
    pub(super) ticket: Ticket,
    pub(super) written: Offset,
    pub(super) last_time: Timestamp,
    pub(super) previous_crc: u32,
    /// The digest of all records, if it is known.
    pub(super) digest: Option<Digest>,
    /// The producers of the records before `written`.
    pub(super) producers: Producers,
    /// The newest epoch covered by a sync. Records of a later one become visible only after a sync.
    pub(super) synced_epoch: Epoch,
    /// When the oldest record that waits for a sync was written.
    pub(super) unsynced_since: Option<Timestamp>,

    pub(super) timer: Option<Timer>,
    /// Nothing is written any more: the log failed, or was closed or deleted.
    pub(super) is_stopped: bool,
    /// What the log is short of, while it cannot write for that reason.
    pub(super) stalled: Option<Arc<str>>,
    /// When a stalled or blocked log tries again.
    pub(super) retry_at: Option<Timestamp>,
    /// When a log with too many records is trimmed.
    pub(super) trim_at: Option<Timestamp>,
    /// Batches that the last write had no space for. They come before everything else, at the same place: a part of them may be on the
    /// disk, and the header of the next batch has their checksum.
    pub(super) unwritten: Encoded,
    /// The file of a next segment may exist. Nothing may follow in the current one.
    pub(super) must_roll: bool,
    /// The log was opened without a sync. A power cut could bring back a next segment that was removed after a failure, and that
    /// would hide later records.
    pub(super) must_sync_dir: bool,
    /// Bytes after the end of the log. Nothing is written before they are set aside.
    pub(super) torn_tail: Option<TornTail>,
    /// The end of the log that may be in memory only, because there was no space to write it again when the log was opened. It is
    /// written again before anything else is, and does not count as durable until then.
    pub(super) uncertain: Option<Uncertain>,
}

/// Batches that have left the queue, and have their final bytes.
#[derive(Debug, Default)]
pub(super) struct Encoded {
    pub(super) batches: Vec<StoredBatch>,
    /// The room that they still take in the queue. Compression may have made them smaller.
    pub(super) queued_bytes: usize,
}

impl Encoded {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn stored_bytes(&self) -> u64 {
        self.batches.iter().map(|batch| batch.bytes.len() as u64).sum()
    }
}

/// The first batches of a group, for which the newest segment has room.
#[derive(Default)]
pub(super) struct Fitting {
    pub(super) batches: usize,
    pub(super) bytes: u64,
}

impl Writer {
    /// Whether committing the queue takes one write to an open file with reserved space, and no sync.
    pub(super) fn needs_only_a_write(&self, state: &State) -> bool {
        let end = self.pos + (state.queue.byte_len() as u64).next_multiple_of(8);
        self.options.durability != Durability::Sync
            && self.file.is_some()
            && self.has_nothing_to_mend(state)
            && end <= self.allocated.min(self.segment_limit())
            && state.epochs.last() <= self.synced_epoch
            && state.sync_wanted <= self.durable
    }

    /// Returns true if the log works, and nothing has to come before its next write.
    pub(super) fn has_nothing_to_mend(&self, state: &State) -> bool {
        !self.is_stopped
            && self.stalled.is_none()
            && !self.must_roll
            && !self.must_sync_dir
            && self.torn_tail.is_none()
            && self.uncertain.is_none()
            && state.queue.times.is_saved()
    }

    /// Whether the log was opened with records or a seal that are still not known to be on disk.
    pub(super) fn is_unproven(&self) -> bool {
        self.uncertain.as_ref().is_some_and(|uncertain| uncertain.is_unproven)
    }

    /// The size in bytes at which the newest segment is full.
    pub(super) fn segment_limit(&self) -> u64 {
        self.segment_size.limit(self.written.0.saturating_sub(self.segment.base.0), self.data_start)
    }

    /// Finds the batches that fit into the segment. One that is larger than a segment gets its own.
    pub(super) fn fitting(&self, batches: &[BatchBuilder]) -> Fitting {
        let limit = self.segment_limit();
        let mut fitting = Fitting::default();
        for batch in batches {
            let stored = batch.byte_len().next_multiple_of(8) as u64;
            let end = self.pos + fitting.bytes;
            if end + stored > limit && end > self.data_start {
                break;
            }
            fitting.batches += 1;
            fitting.bytes += stored;
        }
        fitting
    }
}

/// A disk operation that failed while committing.
pub(super) struct WriteFailure {
    /// What was tried, as in "writing".
    pub(super) action: &'static str,
    pub(super) source: io::Error,
    /// Nothing was written, and it can be tried again when the shortage is over. Any other failure poisons the log.
    pub(super) may_retry: bool,
}

impl WriteFailure {
    /// Whether more space on the volume would help.
    pub(super) fn needs_space(&self) -> bool {
        self.may_retry && is_short_of_space(&self.source)
    }
}

/// For operations that must not be tried again.
pub(super) fn fatal(action: &'static str) -> impl FnOnce(io::Error) -> WriteFailure {
    move |source| WriteFailure { action, source, may_retry: false }
}

/// For operations before anything is written: they can be tried again after a shortage.
pub(super) fn retryable(action: &'static str) -> impl FnOnce(io::Error) -> WriteFailure {
    move |source| WriteFailure { action, may_retry: is_shortage(&source), source }
}
