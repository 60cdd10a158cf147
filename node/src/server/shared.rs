//! What the streams of one served connection share.

use std::sync::Arc;

use netchan_proto::conn::{Connection, Traffic};
use netchan_proto::groups::MessageFlow;
use netchan_proto::wire::{ErrorFrame, Gap, ReaderKind, StreamId};
use netchan_proto::{ChannelName, Instant, NodeId, Rights};

use super::connection_budget::ConnectionBudget;
use super::job_queue::JobQueue;
use super::log;
use super::read_memory::ReadMemory;
use crate::core::node::NodeCore;
use crate::core::stats::{ConnectionStats, ListedStream};
use crate::wake::DriverWaker;

/// What a stream has done in its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Nothing: it waits for a frame, a job, credit or records.
    Idle,
    /// Something, and there may be more to do.
    Moved,
    /// The stream is over.
    Over,
}

/// What the streams of one connection share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) node: NodeCore,
    pub(super) connection: Connection,
    pub(super) driver: Arc<DriverWaker>,
    pub(super) jobs: JobQueue,
    pub(super) read_memory: ReadMemory,
    pub(super) budget: ConnectionBudget,
    /// The publisher that may send a batch larger than its window.
    pub(super) large_batch: Option<StreamId>,
    /// The number of streams that read.
    pub(super) readers: usize,
    /// Some of them wait for a place in the round.
    pub(super) has_queued_readers: bool,
    pub(super) now: Instant,
    pub(super) stats: ConnectionStats,
    /// The connection's traffic that is counted already.
    pub(super) traffic: Traffic,
    /// The peer's address, for people.
    pub(super) peer: Arc<str>,
}

impl Shared {
    /// Adds a stream of the peer to the node's list.
    pub(super) fn list_stream(&self, kind: ReaderKind, channel: &ChannelName) -> ListedStream {
        let node = self.connection.peer().map_or(NodeId::NONE, |peer| peer.node);
        self.stats.list_stream(kind, channel, (node, &self.peer), self.node.clock())
    }

    /// What the peer's token permits.
    pub(super) fn rights(&self) -> &Rights {
        self.connection.rights()
    }

    /// Sends an ERROR frame, which ends a stream of the peer or answers its request.
    pub(super) fn refuse(&mut self, id: StreamId, error: ErrorFrame) {
        log::refused(&self.peer, id, &error);
        self.stats.refusals.add(1);
        self.connection.stream_error(id, error);
    }

    /// Whether log data that was read and cannot be sent now is to be released, because others need the memory.
    pub(super) fn must_release_reads(&self, lacks_credit: bool) -> bool {
        self.budget.must_release_reads(lacks_credit, self.read_memory.held(), self.now)
    }

    /// Takes the permission for a large batch from `id`, if it has it.
    pub(super) fn release_large_batch(&mut self, id: StreamId) {
        if self.large_batch == Some(id) {
            self.large_batch = None;
            self.budget.release_large();
        }
    }

    /// Grants credit for messages about jobs. One stream at a time may send a message that is larger than its window.
    pub(super) fn grant_messages(&mut self, flow: &mut MessageFlow) {
        let (id, large) = (flow.id(), flow.large());
        let mut may_be_large = large > 0 && self.large_batch.is_none_or(|holder| holder == id);
        if may_be_large {
            may_be_large = self.budget.take_large(large, self.now);
        }
        if may_be_large {
            self.large_batch = Some(id);
        } else {
            self.release_large_batch(id);
        }
        flow.grant(&mut self.connection, may_be_large);
    }

    pub(super) fn send_gap(&mut self, id: StreamId, gap: &Gap) {
        self.stats.gaps_told.add(1);
        self.connection.gap(id, gap);
    }

    /// Counts the connection's traffic since the last call.
    pub(super) fn count_traffic(&mut self) {
        let now = self.connection.traffic();
        let before = std::mem::replace(&mut self.traffic, now);
        if now != before {
            self.stats.bytes_in.add(now.bytes_in - before.bytes_in);
            self.stats.bytes_out.add(now.bytes_out - before.bytes_out);
            self.stats.frames_in.add(now.frames_in - before.frames_in);
            self.stats.frames_out.add(now.frames_out - before.frames_out);
        }
    }
}
