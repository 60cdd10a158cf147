//! The position in the source up to which a copy is durable, for a cursor that trails it.

use std::collections::VecDeque;
use std::sync::Arc;

use netchan_proto::Position;

use crate::client::publisher::SendQueue;
use crate::sync::Mutex;
use crate::wake::lock;

/// Maps the acknowledgements of a lane's sender to positions. It does not keep that sender open.
#[derive(Debug)]
pub(crate) struct Trail {
    queue: Arc<SendQueue>,
    /// In the order of their sequences. Of those that the destination has confirmed, only the last matters.
    jumps: Mutex<VecDeque<Jump>>,
}

/// A note of the lane: the record with this sequence comes from this position.
#[derive(Debug)]
struct Jump {
    sequence: u64,
    at: Position,
    /// The destination has said that it has the note.
    is_answered: bool,
}

impl Jump {
    /// A note gets no acknowledgement, so only the record after it proves that it has arrived. A cursor that moved sooner could be
    /// ahead of the destination, and the next run would take that for a loss.
    fn is_confirmed(&self, durable: u64) -> bool {
        self.is_answered || self.sequence < durable
    }
}

impl Trail {
    pub(super) fn new(queue: Arc<SendQueue>, start: Option<Position>) -> Trail {
        let start = start.map(|at| Jump { sequence: queue.durable(), at, is_answered: true });
        Trail { queue, jumps: Mutex::new(start.into_iter().collect()) }
    }

    pub(super) fn jump(&self, sequence: u64, at: Position) {
        let (mut jumps, durable) = (lock(&self.jumps), self.queue.durable());
        let passed = jumps.partition_point(|jump| jump.sequence < durable);
        jumps.drain(..passed.saturating_sub(1));
        jumps.push_back(Jump { sequence, at, is_answered: false });
    }

    /// The destination has answered an append with the note of the last jump.
    pub(super) fn confirm(&self) {
        let mut jumps = lock(&self.jumps);
        let earlier = jumps.len().saturating_sub(1);
        jumps.drain(..earlier);
        jumps.iter_mut().for_each(|jump| jump.is_answered = true);
    }

    /// The position after the last durable record; `None` for a new copy.
    pub(crate) fn position(&self) -> Option<Position> {
        let (jumps, durable) = (lock(&self.jumps), self.queue.durable());
        let Jump { sequence, at, .. } = jumps.iter().take_while(|jump| jump.is_confirmed(durable)).last()?;
        Some(Position { offset: at.offset.plus(durable.saturating_sub(*sequence)), ..*at })
    }
}
