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
    /// The sequences at which the positions jump, with the position there. Only the last one that is durable matters.
    jumps: Mutex<VecDeque<(u64, Position)>>,
}

impl Trail {
    pub(super) fn new(queue: Arc<SendQueue>, start: Option<Position>) -> Trail {
        let jumps = Mutex::new(start.map(|at| (queue.durable(), at)).into_iter().collect());
        Trail { queue, jumps }
    }

    pub(super) fn jump(&self, sequence: u64, at: Position) {
        let (mut jumps, durable) = (lock(&self.jumps), self.queue.durable());
        let passed = jumps.partition_point(|(sequence, _)| *sequence <= durable);
        jumps.drain(..passed.saturating_sub(1));
        jumps.push_back((sequence, at));
    }

    /// The position after the last durable record; `None` for a new copy.
    pub(crate) fn position(&self) -> Option<Position> {
        let (jumps, durable) = (lock(&self.jumps), self.queue.durable());
        let (sequence, at) = jumps.iter().take_while(|(sequence, _)| *sequence <= durable).last()?;
        Some(Position { offset: at.offset.plus(durable - sequence), ..*at })
    }
}
