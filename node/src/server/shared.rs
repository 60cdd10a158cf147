//! What the streams of one served connection share.

use std::sync::Arc;

use netchan_proto::conn::{Connection, Traffic};
use netchan_proto::groups::MessageFlow;
use netchan_proto::wire::{ErrorFrame, Gap, ReaderKind, Reply, StreamId};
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
    /// Its workers get no more jobs, because their port is about to close.
    pub(super) is_dismissed: bool,
    /// The peer has sent DELETIONS, so its watching streams tell it when to ask again.
    pub(super) asks_for_deletions: bool,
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

    pub(super) fn answer(&mut self, id: StreamId, reply: Result<Reply, ErrorFrame>) {
        match reply {
            Ok(reply) => self.connection.reply(id, reply),
            Err(error) => self.refuse(id, error),
        }
    }

    /// Sends an ERROR frame, which ends a stream of the peer or answers its request.
    pub(super) fn refuse(&mut self, id: StreamId, error: ErrorFrame) {
        log::refused(&self.peer, id, &error);
        self.stats.refusals.add(1);
        self.connection.stream_error(id, error);
    }

    /// Returns true if the window of a stream from the peer may grow. Its data may then have to wait in the socket, before that of
    /// any other stream.
    pub(super) fn may_grow_window(&self) -> bool {
        self.connection.stream_count() == 1 && self.budget.node().is_plentiful()
    }

    /// Returns true if `id` has the permission for a large batch, or needs it and no other stream has it. A batch needs none if the
    /// credit of a window that has shrunk still covers it.
    pub(super) fn may_ask_for_large(&self, id: StreamId, lacks_credit: bool) -> bool {
        self.large_batch.map_or(lacks_credit, |holder| holder == id)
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
        // Less than pauses reading: the peer's credit for the other direction comes behind its messages.
        let max = if self.may_grow_window() { self.budget.node().share(0) / 2 } else { 0 };
        flow.adapt_window(&self.connection, max as u64);
        let (id, large) = (flow.id(), flow.large());
        let mut may_be_large = large > 0 && self.may_ask_for_large(id, flow.lacks_credit());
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
