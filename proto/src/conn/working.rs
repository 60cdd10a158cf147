//! Methods for streams of jobs, on which both sides send messages (spec/23-workers.md).
//!
//! They end, grant credit and send data like the streams of [`receiving`](super::receiving).

use super::streams::{InboundFlow, OutboundFlow, Stream};
use super::{Connection, Full};
use crate::wire::{Call, Message, StreamId, Work};

impl Stream {
    /// A stream of jobs, as its node sees it. The peer allows `credit` bytes.
    pub(super) fn node_jobs(credit: u64) -> Stream {
        let outbound = OutboundFlow { limit: credit, ..OutboundFlow::default() };
        Stream::Jobs {
            outbound,
            inbound: InboundFlow::default(),
            opened: false,
            closing: false,
            is_node: true,
        }
    }

    fn own_jobs(credit: u64) -> Stream {
        let inbound = InboundFlow { granted: credit, ..InboundFlow::default() };
        Stream::Jobs {
            outbound: OutboundFlow::default(),
            inbound,
            opened: false,
            closing: false,
            is_node: false,
        }
    }
}

impl Connection {
    /// Worker: asks for jobs.
    ///
    /// # Errors
    /// [`Full`] if there are too many open streams.
    pub fn work(&mut self, work: &Work) -> Result<StreamId, Full> {
        self.open_stream(Stream::own_jobs(work.credit), &Message::Work(work.clone()))
    }

    /// Caller: asks to send jobs and get their results.
    ///
    /// # Errors
    /// [`Full`] if there are too many open streams.
    pub fn call(&mut self, call: &Call) -> Result<StreamId, Full> {
        self.open_stream(Stream::own_jobs(call.credit), &Message::Call(call.clone()))
    }
}
