//! The limit on the streams of patterns over many channels, for all connections of a node.

use std::sync::atomic::Ordering;

use netchan_proto::limits::{MAX_MEMORY, MAX_PATTERN_STREAMS};

use super::Budget;

/// Permission for a stream that does not count towards the node's memory, released on drop.
#[derive(Debug)]
pub(crate) struct StreamPermit(Budget);

impl Budget {
    /// A permit for one more such stream. Their number is in proportion to the limit on memory.
    pub(crate) fn take_stream(&self) -> Option<StreamPermit> {
        let before = self.0.streams.fetch_add(1, Ordering::Relaxed);
        let permit = StreamPermit(self.clone());
        (before < self.max_streams()).then_some(permit)
    }

    pub(crate) fn streams(&self) -> usize {
        self.0.streams.load(Ordering::Relaxed)
    }

    pub(crate) fn max_streams(&self) -> usize {
        self.0.limits.memory / (MAX_MEMORY / MAX_PATTERN_STREAMS)
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        self.0.0.streams.fetch_sub(1, Ordering::Relaxed);
    }
}
