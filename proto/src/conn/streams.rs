//! The streams of a connection and their state.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::outbound::Outbound;
use crate::limits::{MAX_DATA, MAX_MATCHES, MAX_STREAMS};
use crate::types::Side;
use crate::wire::{FrameType, StreamId, data_prefix};

/// Flow control of a stream on which this side sends batches.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct OutboundFlow {
    /// Total number of bytes that the peer allows.
    pub(super) limit: u64,
    /// Total number of bytes sent.
    pub(super) sent: u64,
    /// Bytes sent since OPENED or SEEKED.
    pub(super) at: u64,
    /// CREDIT frames that the peer may still send in answer to data.
    pub(super) earned: u32,
}

impl OutboundFlow {
    pub(super) fn allow(&mut self, limit: u64) {
        self.limit = self.limit.max(limit);
    }

    pub(super) fn credit(&self) -> u64 {
        self.limit.saturating_sub(self.sent)
    }
}

/// Flow control of a stream on which this side receives batches.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct InboundFlow {
    /// Total number of bytes that this side allows.
    pub(super) granted: u64,
    /// Total number of bytes received.
    pub(super) received: u64,
    /// Bytes received since OPENED or SEEKED.
    pub(super) at: u64,
}

/// The kind and state of a stream, as this side sees it.
#[derive(Debug)]
pub(super) enum Stream {
    /// This side receives the peer's channel.
    Receiving { flow: InboundFlow, opened: bool, closing: bool, seeks: u32 },
    /// Both sides send messages about jobs. `opened`: the node with the channel has accepted the stream.
    Jobs { outbound: OutboundFlow, inbound: InboundFlow, opened: bool, closing: bool, is_node: bool },
    /// This side publishes to the peer's channel.
    Publishing { flow: OutboundFlow, opened: bool, closing: bool },
    /// This side sent a request, and waits for a frame of type `reply`.
    Requesting { reply: FrameType },
    /// This side watches the peer's channels.
    Watching { closing: bool, ends: bool },
    /// The peer receives a channel of this side.
    Sending { flow: OutboundFlow, opened: bool, awaits: u32 },
    /// The peer publishes to a channel of this side.
    Accepting { flow: InboundFlow, opened: bool, closing: bool },
    /// The peer watches this side's channels.
    Announcing,
    /// The peer waits for the reply to its request.
    Replying,
}

impl Stream {
    /// Whether a CREDIT frame answers data. It then does not count against the rate limit on control frames.
    pub(super) fn earns_credit(&mut self) -> bool {
        match self {
            Stream::Sending { flow, .. }
            | Stream::Publishing { flow, .. }
            | Stream::Jobs { outbound: flow, .. } => {
                let earned = flow.earned.checked_sub(1);
                flow.earned = earned.unwrap_or(0);
                earned.is_some()
            }
            _ => false,
        }
    }
}

/// All open streams of a connection.
#[derive(Debug)]
pub(super) struct Streams {
    side: Side,
    table: BTreeMap<StreamId, Stream>,
    next: Option<StreamId>,
    /// The highest id that the peer has used.
    highest: StreamId,
    own: Receiving,
    peers: Receiving,
}

/// The streams on which one side receives channels. One for each watched channel does not count towards [`MAX_STREAMS`].
#[derive(Debug, Default)]
struct Receiving {
    open: usize,
    /// Channels in the WATCHED frames to that side, up to `max_watched`.
    watched: usize,
    max_watched: usize,
}

/// Why the peer cannot open a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refused {
    /// The id is not one of the peer's side, or has been used before.
    Number,
    /// There are too many open streams.
    TooMany,
}

impl Streams {
    pub(super) fn new(side: Side) -> Streams {
        Streams {
            side,
            table: BTreeMap::new(),
            next: Some(StreamId::first(side)),
            highest: StreamId(0),
            own: Receiving::default(),
            peers: Receiving::default(),
        }
    }

    fn receiving(&mut self, receiver: Side) -> &mut Receiving {
        if receiver == self.side { &mut self.own } else { &mut self.peers }
    }

    /// The count that `stream` belongs to, if it receives a channel.
    fn count_of(&mut self, stream: &Stream) -> Option<&mut Receiving> {
        match stream {
            Stream::Receiving { .. } => Some(&mut self.own),
            Stream::Sending { .. } => Some(&mut self.peers),
            _ => None,
        }
    }

    /// Sets the number of channels in the SERVES to `receiver`.
    pub(super) fn set_max_watched(&mut self, receiver: Side, channels: u32) {
        self.receiving(receiver).max_watched = (channels as usize).min(MAX_MATCHES);
    }

    /// Counts the channels in a WATCHED to `receiver`, and returns how many count by now.
    pub(super) fn add_watched(&mut self, receiver: Side, channels: usize) -> usize {
        let receiving = self.receiving(receiver);
        receiving.watched = (receiving.watched + channels).min(receiving.max_watched);
        receiving.watched
    }

    /// Adds a stream, unless there are too many.
    fn insert(&mut self, id: StreamId, stream: Stream) -> bool {
        let exempt = self.own.open.min(self.own.watched) + self.peers.open.min(self.peers.watched);
        let has_room = self.table.len() < MAX_STREAMS + exempt;
        match self.count_of(&stream) {
            Some(count) if has_room || count.open < count.watched => count.open += 1,
            None if has_room => {}
            _ => return false,
        }
        self.table.insert(id, stream);
        true
    }

    pub(super) fn len(&self) -> usize {
        self.table.len()
    }

    pub(super) fn get_mut(&mut self, id: StreamId) -> Option<&mut Stream> {
        self.table.get_mut(&id)
    }

    pub(super) fn get(&self, id: StreamId) -> Option<&Stream> {
        self.table.get(&id)
    }

    pub(super) fn remove(&mut self, id: StreamId) {
        if let Some(count) = self.table.remove(&id).and_then(|stream| self.count_of(&stream)) {
            count.open -= 1;
        }
    }

    pub(super) fn clear(&mut self) {
        self.table.clear();
        (self.own.open, self.peers.open) = (0, 0);
    }

    /// Opens a stream of this side; `None` if there are too many.
    pub(super) fn open(&mut self, stream: Stream) -> Option<StreamId> {
        let id = self.next.filter(|id| self.insert(*id, stream))?;
        self.next = id.next();
        Some(id)
    }

    /// Returns true once this side has used its last stream number.
    pub(super) fn are_numbers_used_up(&self) -> bool {
        self.next.is_none()
    }

    /// Opens a stream of the peer.
    pub(super) fn accept(&mut self, id: StreamId, stream: Stream) -> Result<(), Refused> {
        if id.opener() != Some(self.side.other()) || id <= self.highest {
            return Err(Refused::Number);
        }
        self.highest = id;
        if self.insert(id, stream) { Ok(()) } else { Err(Refused::TooMany) }
    }

    /// Whether the stream `id` existed but has ended. Frames that the peer sent before it knew are ignored.
    pub(super) fn is_past(&self, id: StreamId) -> bool {
        !self.table.contains_key(&id)
            && match id.opener() {
                Some(side) if side == self.side => self.next.is_none_or(|next| id < next),
                Some(_) => id <= self.highest,
                None => false,
            }
    }
}

/// CREDIT frames that the peer may send for each range. It sends one whenever a quarter of the window is
/// free.
const CREDITS_A_RANGE: u32 = 4;

/// Sends `range` in as many frames as necessary and returns their number.
pub(super) fn send_ranges(
    out: &mut Outbound,
    kind: FrameType,
    id: StreamId,
    flow: &mut OutboundFlow,
    mut range: Bytes,
) -> u64 {
    let mut frames = 0;
    while !range.is_empty() {
        let part = range.split_to(range.len().min(MAX_DATA));
        out.copy(&data_prefix(kind, id, flow.at, part.len()));
        flow.at += part.len() as u64;
        flow.sent += part.len() as u64;
        flow.earned = flow.earned.saturating_add(CREDITS_A_RANGE);
        out.queue(part);
        frames += 1;
    }
    frames
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conn::{Connection, ConnectionConfig};
    use crate::wire::{Request, Roles};
    use crate::{Instant, NodeId};

    // NC-FRM-008
    #[test]
    fn a_connection_ends_when_its_stream_numbers_are_used_up() {
        let config = ConnectionConfig {
            side: Side::Dialler,
            node: NodeId::NONE,
            roles: Roles::RECEIVES,
            nonce: [0; 16],
            token: None,
            grants: Default::default(),
            trusted: true,
            peer_timeout: crate::limits::PEER_TIMEOUT,
        };
        let mut connection = Connection::new(config, Instant(0));
        connection.streams.next = Some(StreamId(u32::MAX));
        assert!(connection.request(Request::Status).is_ok() && !connection.is_over());
        assert!(connection.request(Request::Status).is_err() && connection.is_over());
    }
}
