//! Passes connections on to the program that holds the data directory, while this one serves peers but does not hold it.
//!
//! 1. This node does the handshake with the peer, as the holder would: TLS ends here, and the limits are this node's.
//! 2. It connects to the holder, and introduces the peer with the token and the rights that it has proven to have (RELAYED in
//!    spec/37-relays.md).
//! 3. It copies frames in both directions. Those about the cluster stay here: this node is the member, not the holder.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use netchan_proto::conn::{Connection, ConnectionConfig, ConnectionError, Event, Outbound};
use netchan_proto::limits::{
    CLOSE_TIMEOUT, HANDSHAKE_TIMEOUT, MAX_CARRIED, MAX_MEMBER_DATAGRAM, SERVED_TIMEOUT,
};
use netchan_proto::wire::{
    FRAME_HEADER_LEN, FrameHeader, FrameType, GoAway, Message, PREFACE, Relayed, Request, Serves, StreamId,
    TokenRights,
};
use netchan_proto::{ErrorCode, Instant, Permissions, Rights, Side};

use crate::core::budget::ConnectionPermit;
use crate::core::node::NodeCore;
use crate::core::tally::Counted;
use crate::driver::node_runtime::drive_served;
use crate::driver::stream_driver::{StreamDriver, work};
use crate::driver::tls::{Security, TlsStream};
use crate::driver::waiting::within;
use crate::driver::{BoxFuture, NodeRuntime, Runtime, Timer};
use crate::error::{Error, ErrorKind};
use crate::machine::{DisconnectReason, Machine};
use crate::server::Served;

/// Bytes read at a time. Each relayed connection holds twice as many.
const READ: usize = 16 << 10;
/// Reads after which the task lets others run.
const TURNS: u32 = 64;
/// The longest frame that stays here: DATAGRAMS.
const MAX_OWN_FRAME: usize = 4 + MAX_CARRIED * (2 + MAX_MEMBER_DATAGRAM);

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// Passes a peer's connection on to the program that holds the data directory, unless this one has taken it by then.
    pub(super) fn pass_on(
        self: &Arc<Self>,
        stream: TlsStream<Rt>,
        address: Option<SocketAddr>,
        permit: ConnectionPermit,
    ) {
        let peer = address.map(|address| address.to_string()).unwrap_or_default();
        let runtime = Arc::clone(self);
        self.spawn_served(address, async move {
            if let Err(error) = runtime.pass_to_holder(stream, &peer, permit).await {
                tracing::info!(peer, %error, "a connection was dropped: the data directory cannot be opened");
            }
        });
    }

    /// Serves this machine's channels on a stream of the program, whichever program holds them. Returns why the stream ended.
    pub(crate) async fn serve_stream(
        self: Arc<Self>,
        stream: Rt::Stream,
        side: Side,
    ) -> Result<DisconnectReason, Error> {
        let (stream, peer) = (TlsStream::new(stream, Security::Plain), "a stream");
        // The peer may have no way to connect again.
        let kept = self.directory.keep();
        let Some(socket) = self.other_holder().await? else {
            return Ok(self.serve(stream, side, false, peer).await);
        };
        drop(kept);
        // The holder expects the stream numbers of a dialling peer, and would acknowledge records without the bucket.
        if side == Side::Dialler || self.settings.bucket.is_some() {
            let with = if side == Side::Dialler { "Side::Dialler" } else { "a bucket" };
            let what =
                format!("serve_stream() with {with} works only in the program that holds the data directory");
            return Err(Error::new(ErrorKind::Locked, what));
        }
        let (node, timer) = (self.node(), self.runtime().timer());
        node.pass_on();
        let served = Served::new(&node, side, false, timer.now()).called_from(peer);
        let mut relayed = pin!(relay(Arc::downgrade(&self), node.clone(), &socket, served, stream, timer));
        // A shutdown cancels only the node's own tasks. It wakes this one through `served`.
        let ended = poll_fn(|cx| match relayed.as_mut().poll(cx) {
            Poll::Pending if node.is_stopping() => {
                let text = "the node is stopping".to_owned();
                Poll::Ready(ConnectionError::Ours { code: ErrorCode::GOING_AWAY, text }.into())
            }
            polled => polled,
        });
        Ok(ended.await)
    }

    async fn pass_to_holder(
        self: Arc<Self>,
        stream: TlsStream<Rt>,
        peer: &str,
        permit: ConnectionPermit,
    ) -> io::Result<()> {
        let socket = self.find().await.map_err(io::Error::other)?;
        let (node, timer) = (self.node(), self.runtime().timer());
        // A node that is dropped stops listening.
        let runtime = Arc::downgrade(&self);
        drop(self);
        if socket.is_some() {
            node.pass_on();
        }
        let served = Served::new(&node, Side::Listener, false, timer.now());
        let served = served.called_from(peer).with_permit(permit);
        match socket {
            None => drop(drive_served::<Rt>(served, stream, timer).await),
            Some(socket) => drop(relay(runtime, node, &socket, served, stream, timer).await),
        }
        Ok(())
    }
}

/// Serves a connection by passing it on to the holder, until it ends. Returns why it did.
async fn relay<Rt: Runtime>(
    runtime: Weak<NodeRuntime<Rt>>,
    node: NodeCore,
    socket: &Path,
    mut served: Served,
    peer: TlsStream<Rt>,
    mut timer: Rt::Timer,
) -> DisconnectReason {
    // What follows the handshake is for the holder.
    served.connection().into_iter().for_each(|connection| connection.stop_when_ready(true));
    let mut driver = StreamDriver::<Rt>::new(peer, timer);
    let admitted = poll_fn(|cx| driver.poll_handshake(&mut served, cx)).await;
    if let Err(lost) = admitted {
        driver.report(lost.clone(), &mut served);
        return served.ended().cloned().unwrap_or(lost);
    }
    let peer;
    (peer, timer) = driver.into_parts();
    let introduced = within(&mut timer, HANDSHAKE_TIMEOUT, introduce::<Rt>(&node, socket, &mut served)).await;
    let (holder, mut inwards, outwards) = match introduced {
        Ok(introduced) => introduced,
        Err(why) => {
            tracing::info!(%why, "a connection could not be passed on to the holder of the data directory");
            let (code, text) = match why {
                DisconnectReason::Connection(
                    ConnectionError::Ours { code, text } | ConnectionError::Theirs { code, text },
                ) => (code, text),
                why => (ErrorCode::GOING_AWAY, why.to_string()),
            };
            if let Some(connection) = served.connection() {
                connection.close_with(code, &text);
            }
            // The peer is not at fault, whatever the holder says.
            let ended = ConnectionError::Ours { code: ErrorCode::GOING_AWAY, text };
            served.disconnected(ended.into(), timer.now());
            return drive_served::<Rt>(served, peer, timer).await;
        }
    };
    if let Some(connection) = served.connection() {
        inwards.unread = connection.take_unparsed();
        connection.stop_when_ready(false);
    }
    let mut relay = Relay {
        runtime,
        node,
        served,
        peer,
        holder,
        inwards,
        outwards,
        own: None,
        worker: None,
        has_said_goodbye: false,
    };
    let mut until = None;
    let ended = poll_fn(|cx| relay.poll(&mut timer, &mut until, cx)).await;
    let Relay { mut served, peer, .. } = relay;
    if served.is_over() {
        return drive_served::<Rt>(served, peer, timer).await;
    }
    let why = ended.map_or_else(DisconnectReason::from, |()| DisconnectReason::Eof);
    served.disconnected(why.clone(), timer.now());
    why
}

/// Connects to the holder, and does the handshake there in the place of a peer that has done its own. Returns the stream, and what
/// is on its way already.
async fn introduce<Rt: Runtime>(
    node: &NodeCore,
    socket: &Path,
    served: &mut Served,
) -> Result<(TlsStream<Rt>, Direction, Direction), DisconnectReason> {
    let unreachable = |error: io::Error| DisconnectReason::Holder(error.to_string());
    let address = served.peer().to_owned();
    let Some((peer, proven)) = served.connection().and_then(|proven| Some((*proven.peer()?, proven))) else {
        return Err(DisconnectReason::Eof);
    };
    let (token, rights) = (proven.proven(), proven.rights());
    let relayed = Relayed {
        tokens: token.iter().map(|token| token.relayed(rights.everywhere())).collect(),
        by_channel: TokenRights::new(token.map(|_| rights)),
        binding: None,
        address: Some(address.into()),
    };
    let mut bytes = PREFACE.to_vec();
    Message::Relayed(relayed).encode(StreamId::CONNECTION, &mut bytes);
    let mut introduction = Outbound::default();
    introduction.queue(bytes.into());
    let config = ConnectionConfig {
        side: Side::Dialler,
        node: peer.node,
        roles: peer.roles,
        nonce: node.nonce(),
        token: token.cloned(),
        grants: Arc::default(),
        trusted: false,
        peer_timeout: SERVED_TIMEOUT,
    };
    // The caller limits the time.
    let now = Instant::default();
    let mut connection = Connection::new(config, now);
    let mut holder = TlsStream::new(Rt::connect_unix(socket).await.map_err(unreachable)?, Security::Plain);
    poll_fn(|cx| {
        loop {
            ready!(poll_write_all(&mut holder, &mut introduction, cx)).map_err(unreachable)?;
            ready!(poll_write_all(&mut holder, connection.outbound(), cx)).map_err(unreachable)?;
            if let Some(Event::Ready(_)) = connection.poll_event(now)? {
                return Poll::Ready(Ok::<_, DisconnectReason>(()));
            }
            if !connection.has_outbound() {
                match ready!(holder.poll_read(connection.read_buf(), cx)).map_err(unreachable)? {
                    0 => connection.end_of_stream(),
                    count => connection.received(count, now),
                }
            }
        }
    })
    .await?;
    proven.announce(served_with(node, connection.peer_serves()));
    let inwards = Direction { unwritten: std::mem::take(connection.outbound()), ..Direction::default() };
    let outwards = Direction { unread: connection.take_unparsed(), ..Direction::default() };
    Ok((holder, inwards, outwards))
}

/// A peer's connection, and the one to the holder that takes its place there.
struct Relay<Rt: Runtime> {
    runtime: Weak<NodeRuntime<Rt>>,
    node: NodeCore,
    served: Served,
    peer: TlsStream<Rt>,
    holder: TlsStream<Rt>,
    /// From the peer to the holder.
    inwards: Direction,
    /// From the holder to the peer. This node's own frames go between those of the holder.
    outwards: Direction,
    /// A frame for this node, and what it has to find out before it can answer, until that is done.
    own: Option<(Option<BoxFuture<()>>, BytesMut)>,
    worker: Option<Counted>,
    has_said_goodbye: bool,
}

impl<Rt: Runtime> Relay<Rt> {
    /// Copies in both directions until both have ended, or until a second after the first one has. Ends the same way once this
    /// node has closed the connection, between two frames.
    fn poll(
        &mut self,
        timer: &mut Rt::Timer,
        until: &mut Option<Instant>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let now = timer.now();
        // A node that stops lets the peer and the holder go on until they are done, or its time is up.
        if !self.node.is_stopping() {
            work::<Rt>(&mut self.served, now, cx);
        }
        let inwards = self.poll_inwards(now, cx)?;
        let outwards = self.poll_outwards(cx)?;
        match (inwards, outwards) {
            (Poll::Ready(()), Poll::Ready(())) => return Poll::Ready(Ok(())),
            (Poll::Pending, Poll::Pending) => return Poll::Pending,
            _ => {}
        }
        let until = *until.get_or_insert_with(|| now.plus(CLOSE_TIMEOUT));
        timer.poll(Some(until), cx).map(Ok)
    }

    /// Tells the holder between two frames that this node stops. Only the holder knows when the peer is done (NC-HSK-036).
    fn announce_stop(&mut self) {
        let dismissal = (self.worker.is_some() && self.node.dismisses_workers()).then_some(CLOSE_TIMEOUT);
        if let Some(drain) = self.node.shutdown_drain().or(dismissal)
            && self.inwards.missing == 0
            && !std::mem::replace(&mut self.has_said_goodbye, true)
        {
            let mut frame = Vec::new();
            Message::GoAway(GoAway { code: ErrorCode::GOING_AWAY, drain })
                .encode(StreamId::CONNECTION, &mut frame);
            self.inwards.unwritten.queue(frame.into());
        }
    }

    /// Ready when the peer has ended and everything is written, or this node has closed the connection.
    fn poll_inwards(&mut self, now: Instant, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        for _ in 0..TURNS {
            if self.served.is_over() || self.inwards.is_closed {
                return Poll::Ready(Ok(()));
            }
            self.announce_stop();
            ready!(poll_write_all(&mut self.holder, &mut self.inwards.unwritten, cx))?;
            if let Some((look_up, frame)) = &mut self.own {
                if let Some(running) = look_up {
                    ready!(running.as_mut().poll(cx));
                    *look_up = None;
                }
                let Some(connection) = self.served.connection().filter(|connection| connection.wants_read())
                else {
                    // The peer does not read the answers that it has.
                    return Poll::Pending;
                };
                connection.read_buf().extend_from_slice(frame);
                connection.received(frame.len(), now);
                self.own = None;
                work::<Rt>(&mut self.served, now, cx);
                continue;
            }
            let piece = self.inwards.next(|header| {
                if header.kind == FrameType::WORK {
                    self.worker = Some(self.node.remote_workers().add());
                }
                is_own(&self.node, header)
            });
            match piece {
                Some(Piece::Passed(bytes)) => self.inwards.unwritten.queue(bytes.freeze()),
                Some(Piece::Own(header, frame)) => {
                    let rights = self.served.connection().map(|connection| connection.rights().clone());
                    let look_up =
                        look_up(self.runtime.clone(), rights.unwrap_or_default(), header, frame.clone());
                    self.own = Some((Some(Box::pin(look_up)), frame));
                }
                None => ready!(self.inwards.poll_more(&mut self.peer, &mut self.holder, cx))?,
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Ready when the holder has ended and everything is written, or when the peer has been told that this node has closed the
    /// connection.
    fn poll_outwards(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        for _ in 0..TURNS {
            if self.outwards.is_closed {
                return Poll::Ready(Ok(()));
            }
            ready!(poll_write_all(&mut self.peer, &mut self.outwards.unwritten, cx))?;
            let is_over = self.served.is_over();
            if self.outwards.missing == 0 {
                if let Some(connection) = self.served.connection() {
                    let was_full = connection.is_output_full();
                    ready!(poll_write_all(&mut self.peer, connection.outbound(), cx))?;
                    if was_full {
                        cx.waker().wake_by_ref(); // there is room for further answers
                    }
                }
                if is_over {
                    return Poll::Ready(Ok(()));
                }
            }
            // Its own frames go out after the current one.
            let has_own = self.served.connection().is_some_and(|connection| connection.has_outbound());
            match self.outwards.next(|_| is_over || has_own) {
                Some(Piece::Passed(bytes) | Piece::Own(_, bytes)) => {
                    self.outwards.unwritten.queue(bytes.freeze())
                }
                None => ready!(self.outwards.poll_more(&mut self.holder, &mut self.peer, cx))?,
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

/// Whether a frame of the peer is for this node, as a member of a cluster.
fn is_own(node: &NodeCore, header: &FrameHeader) -> bool {
    matches!(header.kind, FrameType::MEMBERS | FrameType::DATAGRAMS | FrameType::MESSAGE_PART)
        && header.len as usize <= MAX_OWN_FRAME
        && node.cluster().is_some()
}

/// What this node and the holder serve between them. That is unknown if the holder announces nothing.
fn served_with(node: &NodeCore, holder: &Serves) -> Serves {
    let mut serves = holder.clone();
    if !holder.types.is_empty() {
        let is_added = |&kind: &FrameType| {
            !holder.types.contains(&kind) && is_own(node, &FrameHeader { len: 0, kind, stream: StreamId(1) })
        };
        serves.types.extend(Serves::of_this_build().types.into_iter().filter(is_added));
    }
    serves
}

/// If the peer asks for the members with a channel, asks the holder whether it has it.
async fn look_up<Rt: Runtime>(
    runtime: Weak<NodeRuntime<Rt>>,
    rights: Rights,
    header: FrameHeader,
    mut frame: BytesMut,
) {
    frame.advance(FRAME_HEADER_LEN);
    let Ok(Message::Request(Request::Members(asked))) = Message::decode(&header, frame.freeze()) else {
        return;
    };
    // Without the right to it, the peer is refused.
    let channel = asked.channel.filter(|name| rights.on(name).has(Permissions::READ));
    let (Some(name), Some(runtime)) = (channel, runtime.upgrade()) else { return };
    if let Some(cluster) = runtime.node().cluster() {
        let found = runtime.existing(&cluster, [name.clone()].into()).await;
        cluster.note_behind(&name, found.contains(&name));
    }
}

pub(super) fn poll_write_all<Rt: Runtime>(
    to: &mut TlsStream<Rt>,
    from: &mut Outbound,
    cx: &mut Context<'_>,
) -> Poll<io::Result<()>> {
    while from.has_remaining() {
        if ready!(to.poll_write(from, cx))? == 0 {
            return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
        }
    }
    to.poll_flush(cx)
}

/// The bytes on their way in one direction.
#[derive(Default)]
pub(super) struct Direction {
    /// They begin with a frame, or with the rest of one.
    pub(super) unread: BytesMut,
    /// Bytes that the current frame still lacks. 0 between two frames.
    missing: usize,
    unwritten: Outbound,
    has_ended: bool,
    is_closed: bool,
}

/// What comes next in a direction.
pub(super) enum Piece {
    /// Any part of frames that are passed on.
    Passed(BytesMut),
    /// A whole frame that is not.
    Own(FrameHeader, BytesMut),
}

impl Direction {
    /// Takes what has arrived up to the next frame that `is_own`, or that frame once it is complete.
    pub(super) fn next(&mut self, mut is_own: impl FnMut(&FrameHeader) -> bool) -> Option<Piece> {
        let mut passed = 0;
        loop {
            let part = self.missing.min(self.unread.len() - passed);
            (passed, self.missing) = (passed + part, self.missing - part);
            let Some(header) = self.unread[passed..].first_chunk() else { break };
            match FrameHeader::decode(header) {
                Ok(header) if is_own(&header) => {
                    let len = FRAME_HEADER_LEN + header.len as usize;
                    if passed > 0 || self.unread.len() < len {
                        break;
                    }
                    return Some(Piece::Own(header, self.unread.split_to(len)));
                }
                Ok(header) => self.missing = FRAME_HEADER_LEN + header.len as usize,
                // Whoever gets this ends the connection.
                Err(_) => self.missing = usize::MAX,
            }
        }
        (passed > 0).then(|| Piece::Passed(self.unread.split_to(passed)))
    }

    /// Reads more. Once `from` has ended, closes `to`.
    fn poll_more<Rt: Runtime>(
        &mut self,
        from: &mut TlsStream<Rt>,
        to: &mut TlsStream<Rt>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if self.has_ended {
            ready!(to.poll_close(cx));
            self.is_closed = true;
        } else {
            self.unread.reserve(READ);
            self.has_ended = ready!(from.poll_read(&mut self.unread, cx))? == 0;
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use netchan_proto::wire::ListMembers;

    use super::*;

    /// NC-HSK-032
    #[test]
    fn frames_for_this_node_are_taken_out_however_the_bytes_arrive() {
        let frame = |message: Message| {
            let mut bytes = Vec::new();
            message.encode(StreamId(1), &mut bytes);
            bytes
        };
        let own = frame(Message::Request(Request::Members(ListMembers::default())));
        let others = [frame(Message::PublishClose), frame(Message::Request(Request::Status))];
        let all = [&own[..], &others[0], &own, &own, &others[1]].concat();
        for len in 1..=all.len() {
            let (mut direction, mut passed, mut taken) = (Direction::default(), Vec::new(), 0);
            for part in all.chunks(len) {
                direction.unread.extend_from_slice(part);
                while let Some(piece) = direction.next(|header| header.kind == FrameType::MEMBERS) {
                    match piece {
                        Piece::Passed(bytes) => passed.extend_from_slice(&bytes),
                        Piece::Own(_, bytes) => {
                            assert_eq!(bytes, own);
                            taken += 1;
                        }
                    }
                }
            }
            assert_eq!((passed, taken, direction.missing), (others.concat(), 3, 0), "{len} bytes at a time");
        }
    }
}
