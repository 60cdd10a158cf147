//! A log's size and description, as lists of channels show them.

use std::sync::Arc;

use netchan_proto::{LogInfo, Timestamp};

use super::handle::{Log, LogCore};
use super::segment::Segment;
use super::segment_size::SegmentSize;
use crate::LogOptions;
use crate::sync::locked;

impl Log {
    /// Describes the log. May read the head of its first segment and the lengths of closed ones.
    pub fn info(&self) -> LogInfo {
        let log = &*self.0;
        let (segments, mut info) = {
            let state = locked(&log.state);
            let (first, next) = (state.first(), state.visible());
            let info = LogInfo {
                name: log.name.clone(),
                id: log.id,
                epoch: state.epochs.last(),
                durability: state.durability,
                sealed: state.sealed_at.is_some(),
                first,
                next,
                durable: state.durable,
                first_time: Timestamp::MIN,
                last_time: if next > first { state.written_time } else { Timestamp::MIN },
                created: log.created,
                bytes: state.visible_pos,
                segments: state.segments.len() as u64,
            };
            (state.segments.clone(), info)
        };
        if let Some((_, closed)) = segments.split_last() {
            info.bytes = info.bytes.saturating_add(log.bytes_of(closed));
        }
        info.first_time = log.first_time(info.first, info.next);
        info
    }
}

impl LogCore {
    /// The time of the last record that was written.
    pub(crate) fn written_time(&self) -> Timestamp {
        locked(&self.state).written_time
    }

    /// Bytes of all segments, of the newest up to its visible end. May read the lengths of closed ones.
    pub(crate) fn bytes(&self) -> u64 {
        self.segment_lengths().sum()
    }

    /// The bytes of each segment, newest first. May read the lengths of closed ones.
    pub(super) fn segment_lengths(&self) -> impl Iterator<Item = u64> {
        let (segments, visible_pos) = {
            let state = locked(&self.state);
            (state.segments.clone(), state.visible_pos)
        };
        let closed = segments.into_iter().rev().skip(1);
        std::iter::once(visible_pos)
            .chain(closed.map(|segment| segment.closed_len(&*self.env.disk).unwrap_or(0)))
    }

    /// The size at which the log begins its next segment, if it has these options.
    pub(super) fn segment_size(&self, options: &LogOptions) -> SegmentSize {
        let size = self.env.segment_size(options);
        if options.retention.is_latest() { size.of_latest(self.bytes()) } else { size }
    }

    pub(super) fn bytes_of(&self, closed: &[Arc<Segment>]) -> u64 {
        closed.iter().map(|segment| segment.closed_len(&*self.env.disk).unwrap_or(0)).sum()
    }
}
