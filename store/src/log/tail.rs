//! A log's newest batches in memory, for readers that follow it.

use std::collections::VecDeque;

use bytes::Bytes;
use netchan_proto::Offset;
use netchan_proto::batch::BatchHeader;

use super::cache::CountedBytes;

/// Bytes of newest batches that a log keeps while no reader follows it.
const UNREAD_TAIL: usize = 4 << 10;
/// Memory that a batch takes beside its bytes.
const BATCH_OVERHEAD: usize = 160;

/// A batch as it is on disk.
#[derive(Clone, derive_more::Debug)]
pub(super) struct StoredBatch {
    pub(super) header: BatchHeader,
    #[debug("{} bytes", bytes.len())]
    pub(super) bytes: Bytes,
}

impl StoredBatch {
    fn memory(&self) -> usize {
        self.bytes.len() + BATCH_OVERHEAD
    }
}

#[derive(Debug)]
pub(super) struct Tail {
    batches: VecDeque<StoredBatch>,
    bytes: CountedBytes,
    max_bytes: usize,
    /// Whether the tail was read since it was last cleared.
    is_read: bool,
}

impl Tail {
    pub(super) fn new(bytes: CountedBytes, max_bytes: usize) -> Tail {
        Tail { batches: VecDeque::new(), bytes, max_bytes, is_read: false }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// From now on batches are worth keeping.
    pub(super) fn note_read(&mut self) {
        self.is_read = true;
    }

    /// Adds batches and drops the oldest beyond the limits. Without readers nearly all memory is freed at once, while it is in
    /// the processor's cache: a later reader begins on the disk, whose newest pages the system has cached.
    pub(super) fn push(&mut self, batches: &mut Vec<StoredBatch>, limit: usize) {
        for batch in batches.drain(..) {
            self.bytes.add(batch.memory());
            self.batches.push_back(batch);
        }
        let max = self.max_bytes.min(if self.is_read { limit } else { UNREAD_TAIL });
        while self.bytes.get() > max {
            let Some(oldest) = self.batches.pop_front() else { break };
            self.bytes.subtract(oldest.memory());
        }
    }

    pub(super) fn clear(&mut self) {
        self.is_read = false;
        self.batches = VecDeque::new();
        self.bytes.subtract(self.bytes.get());
    }

    /// The batch that contains `offset`, which is visible.
    pub(super) fn get(&self, offset: Offset) -> Option<&StoredBatch> {
        let oldest = self.batches.front()?;
        if offset < oldest.header.base_offset {
            return None;
        }
        // Most readers are at the end, and a search would fetch a dozen other batches into the processor's cache.
        if let Some(newest) = self.batches.back().filter(|newest| newest.header.base_offset == offset) {
            return Some(newest);
        }
        let index = self.batches.partition_point(|batch| batch.header.next_offset() <= offset);
        self.batches.get(index)
    }
}
