//! Batches that the node has written, and that a power failure could still take (spec NC-MIN-005).

use std::collections::VecDeque;

use super::{Outgoing, UnackedBatch};

/// With durability os, the node may never say that they are durable.
const MAX_BYTES: usize = 4 << 20;

/// The last batches that were acknowledged, without a hole.
#[derive(Debug, Default)]
pub(super) struct Written {
    batches: VecDeque<UnackedBatch>,
    bytes: usize,
    /// The first sequence that can be kept. Appends and notes are not repeated, and so neither is anything before them.
    first: u64,
}

impl Written {
    pub(super) fn push(&mut self, item: Outgoing) {
        match item {
            Outgoing::Batch(batch) => {
                self.bytes += batch.bytes.len();
                self.batches.push_back(UnackedBatch { cost: 0, ..batch });
            }
            Outgoing::Note(note) => self.first = note.next_sequence,
            Outgoing::Append(append) => self.first = append.sequences().end,
        }
    }

    /// Drops the batches that end at `durable` or before, and those beyond the limit.
    pub(super) fn trim(&mut self, durable: u64) {
        while let Some(oldest) = self.batches.front()
            && (oldest.end <= durable.max(self.first) || self.bytes > MAX_BYTES)
        {
            self.bytes -= oldest.bytes.len();
            self.batches.pop_front();
        }
    }

    /// Removes all batches, and returns those that end after `durable`.
    pub(super) fn take(&mut self, durable: u64) -> VecDeque<UnackedBatch> {
        self.trim(durable);
        std::mem::take(self).batches
    }
}
