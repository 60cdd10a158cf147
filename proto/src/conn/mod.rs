//! The state machine of one connection, for both roles: framing, handshake, streams, flow control,
//! keep-alive.
//!
//! The owner of the byte stream drives it:
//!
//! 1. While [`wants_read`](Connection::wants_read) is true, read bytes into [`read_buf`](Connection::read_buf) and
//!    call [`received`](Connection::received).
//! 2. Handle [events](Connection::poll_event) until there are none. Unhandled input stays in the read buffer, which
//!    stops reading and thus slows down the peer.
//! 3. Write [`outbound`](Connection::outbound), which is a [`bytes::Buf`].
//! 4. Call [`handle_timeout`](Connection::handle_timeout) at the [`deadline`](Connection::deadline).
//!
//! Every method may be called at any time. A receiver passes the events of its stream to a
//! [`Subscription`](crate::subscription::Subscription).

mod access;
pub mod auth;
mod end_point;
mod event;
mod handshake;
mod input;
mod liveness;
mod outbound;
mod phase;
mod publishing;
mod rate_limit;
mod receiving;
mod requests;
mod serves;
mod shared_credit;
mod stream_events;
mod streams;
mod transport;
mod window;
mod working;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};

pub use self::access::Opening;
pub use self::event::{ConnectionError, Event, Full, Peer};
use self::input::Input;
use self::liveness::Liveness;
pub use self::outbound::Outbound;
use self::phase::Phase;
use self::rate_limit::{RateLimit, is_limited};
use self::shared_credit::SharedCredit;
use self::streams::{InboundFlow, OutboundFlow, Refused, Stream, Streams};
pub use self::transport::Transport;
use self::window::RoundTrip;
#[doc(hidden)]
pub use self::window::Window;
use crate::conn::auth::Token;
use crate::error_code::ErrorCode;
use crate::limits::{
    HANDSHAKE_TIMEOUT, IDLE_TIME, MAX_FRAME, MAX_HANDSHAKE_FRAME, MAX_OUTBOUND_BYTES, MIN_READ, PING_INTERVAL,
};
use crate::permissions::Permissions;
use crate::rights::Rights;
pub use crate::types::Side;
use crate::types::{Instant, NodeId};
use crate::wire::{
    Call, DecodeError, ErrorFrame, FRAME_HEADER_LEN, FrameHeader, FrameType, GoAway, Message, Roles, Serves,
    StreamId, Work,
};

/// The configuration of a connection.
#[derive(Clone, Debug)]
pub struct ConnectionConfig {
    /// Whether this side opened or accepted the byte stream.
    pub side: Side,
    /// The id of this node.
    pub node: NodeId,
    /// The roles of this node on the connection.
    pub roles: Roles,
    /// Sixteen random bytes, new for each connection.
    pub nonce: [u8; 16],
    /// The token of this node. A dialler uses it if the peer requires one; a listener requires it from the
    /// peer.
    pub token: Option<Token>,
    /// Additional tokens that a listener accepts, with the permissions of their holders. The holder of
    /// `token` has all permissions.
    pub grants: Arc<[(Token, Permissions)]>,
    /// Whether the transport has authenticated the peer, so that no token is required.
    pub trusted: bool,
    /// Time without an answer to a PING after which the connection is closed. A PING is sent after as much silence, or
    /// after [`PING_INTERVAL`] if that is less.
    pub peer_timeout: Duration,
}

/// What happens at a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Deadline {
    /// The connection fails if the handshake is not complete.
    Handshake,
    /// Unused buffers are freed.
    Idle,
    /// A PING is sent.
    Ping,
    /// The connection fails because the peer has not answered a PING.
    Silence,
}

/// Totals of a connection's traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Bytes read.
    pub bytes_in: u64,
    /// Bytes written.
    pub bytes_out: u64,
    /// Complete frames read.
    pub frames_in: u64,
    /// Frames written or queued.
    pub frames_out: u64,
}

/// The state of one connection.
#[derive(derive_more::Debug)]
pub struct Connection {
    config: ConnectionConfig,
    /// Tokens that a listener accepts besides those of `config`.
    tokens: Arc<[(Token, Rights)]>,
    transport: Transport,
    /// The binding `tls-server-end-point`, if it is known. After WELCOME, only if the proofs cover it.
    end_point: Option<Box<[u8]>>,
    phase: Phase,
    peer: Option<Peer>,
    rights: Rights,
    /// The token of this side that the peer has proven to hold.
    proven: Option<Token>,
    /// See [`take_relayed_address`](Self::take_relayed_address).
    relayed_address: Option<Box<str>>,
    input: Input,
    paused: bool,
    /// See [`stop_when_ready`](Self::stop_when_ready).
    stops_when_ready: bool,
    ended: bool,
    out: Outbound,
    /// See [`hold_written`](Self::hold_written).
    held: usize,
    /// Queued output at which no more data is accepted.
    output_limit: usize,
    #[debug(skip)]
    scratch: Vec<u8>,
    streams: Streams,
    peer_serves: Serves,
    serves_appends: bool,
    serves_ends: bool,
    serves_key_conditions: bool,
    serves_compression: bool,
    /// Streams that were not sent because the peer does not serve their type, until that is reported.
    unserved: VecDeque<(StreamId, FrameType)>,
    shared: SharedCredit,
    started: Instant,
    /// The time of the last poll.
    now: Instant,
    last_received: Instant,
    round_trip: RoundTrip,
    max_window: u64,
    /// PING is sent this much sooner than usual.
    ping_lead: Duration,
    /// Whether bytes have arrived since the connection was last idle.
    busy: bool,
    pinged: Option<Instant>,
    liveness: Liveness,
    rate_limit: RateLimit,
    /// See [`take_control_frames`](Self::take_control_frames).
    control_frames: u32,
    traffic: Traffic,
}

impl Connection {
    /// A connection over a new byte stream. Its first output is available at once.
    pub fn new(config: ConnectionConfig, now: Instant) -> Connection {
        let mut connection = Connection {
            streams: Streams::new(config.side),
            peer_serves: Serves::default(),
            serves_appends: false,
            serves_ends: false,
            serves_key_conditions: false,
            serves_compression: false,
            unserved: VecDeque::new(),
            shared: SharedCredit::default(),
            transport: Transport::Plain,
            end_point: None,
            phase: Phase::Preface { hello: None },
            peer: None,
            tokens: Arc::default(),
            rights: Rights::default(),
            proven: None,
            relayed_address: None,
            input: Input::default(),
            paused: false,
            stops_when_ready: false,
            ended: false,
            out: Outbound::default(),
            held: 0,
            output_limit: MAX_OUTBOUND_BYTES,
            scratch: Vec::new(),
            started: now,
            now,
            last_received: now,
            round_trip: RoundTrip::default(),
            max_window: crate::limits::MAX_WINDOW,
            ping_lead: Duration::ZERO,
            busy: true,
            pinged: None,
            liveness: Liveness::default(),
            rate_limit: RateLimit::full(now),
            control_frames: 0,
            traffic: Traffic::default(),
            config,
        };
        connection.start_handshake();
        connection
    }

    /// Accepts these tokens too, whose rights may differ by channel. To be called before the first bytes arrive.
    #[must_use]
    pub fn accept(mut self, tokens: Arc<[(Token, Rights)]>) -> Connection {
        self.tokens = tokens;
        self
    }

    /// Tells the connection how its bytes are protected, if by something else than [`Transport::Plain`]. Call it before the first
    /// bytes are passed to it or, on the dialler's side, written.
    pub fn set_transport(&mut self, transport: Transport) {
        self.transport = transport;
        self.restart_handshake();
    }

    /// Tells a connection over TLS the listener's certificate, in DER, at the same time as [`set_transport`](Self::set_transport).
    ///
    /// Token proofs cover the certificate if the TLS library of either side has no exporter. Such a side calls only this method.
    pub fn set_listener_certificate(&mut self, certificate: &[u8]) {
        self.end_point = Some(end_point::binding(certificate));
        self.restart_handshake();
    }

    // ---- bytes in ----

    /// The buffer to read from the socket into. It has a spare capacity of at least a few KiB, and more if
    /// the peer sends a lot.
    pub fn read_buf(&mut self) -> &mut BytesMut {
        self.input.room()
    }

    /// Optional: call this when a read from the socket would block. It frees the read buffer of a connection
    /// with little traffic.
    pub fn read_would_block(&mut self) {
        self.input.read_would_block();
    }

    /// Gives up a large read buffer that is not in use, so that another connection can have it meanwhile.
    #[doc(hidden)]
    pub fn take_spare_buffer(&mut self) -> Option<BytesMut> {
        self.input.take_spare()
    }

    /// Calls `spare` for a buffer in place of the one that was given up, if the next read needs it.
    #[doc(hidden)]
    pub fn use_spare_buffer(&mut self, spare: impl FnOnce() -> Option<BytesMut>) {
        self.input.use_spare(spare);
    }

    /// Whether to read from the socket. False while a complete frame is unhandled, while the peer does not
    /// read its replies, and beyond the [`limit`](Self::limit).
    pub fn wants_read(&self) -> bool {
        !self.ended && !self.is_over() && !self.paused && self.input.has_space() && !self.is_output_full()
    }

    /// Limits the unparsed input to about `input` bytes, and the queued output at which no more data is
    /// accepted to `output` bytes. Both are clamped to a range in which the connection works.
    pub fn limit(&mut self, input: usize, output: usize) {
        self.input.set_limit(input);
        self.output_limit = output.clamp(MIN_READ, MAX_OUTBOUND_BYTES);
    }

    /// Pauses or resumes reading, for example while earlier input waits for memory or the disk.
    pub fn pause(&mut self, paused: bool) {
        self.paused = paused;
    }

    /// Whether the connection would read more if it was not paused or had a higher input
    /// [`limit`](Self::limit).
    pub fn wants_memory(&self) -> bool {
        self.paused || self.input.is_limited()
    }

    /// The number of bytes that were read but not parsed. If there is no event left, they are a part of a
    /// frame.
    pub fn unparsed(&self) -> usize {
        self.input.bytes().len()
    }

    /// Whether to parse nothing after the handshake, for a program that passes on what follows.
    pub fn stop_when_ready(&mut self, stops: bool) {
        self.stops_when_ready = stops;
    }

    /// Takes the bytes that were read but not parsed.
    pub fn take_unparsed(&mut self) -> BytesMut {
        self.input.take(self.unparsed())
    }

    /// Tells the connection that `count` bytes were read into [`read_buf`](Self::read_buf).
    pub fn received(&mut self, count: usize, now: Instant) {
        if count > 0 {
            self.traffic.bytes_in += count as u64;
            self.note_input(now);
            self.note_progress(count, now);
            if self.liveness.secured.is_none() && self.transport.binding().is_some() {
                self.liveness.secured = Some(now);
            }
            if self.input.is_within_frame() {
                self.show_life(now);
            }
            self.input.received(count);
        }
    }

    /// Tells the connection that the byte stream has ended. Events of complete frames are still returned.
    pub fn end_of_stream(&mut self) {
        self.ended = true;
    }

    /// The next event; `None` if more bytes are needed.
    ///
    /// # Errors
    /// [`ConnectionError`], once. The connection has then ended: write the remaining
    /// [`outbound`](Self::outbound) bytes and close the byte stream.
    pub fn poll_event(&mut self, now: Instant) -> Result<Option<Event>, ConnectionError> {
        self.now = now.max(self.last_received);
        while !self.is_over() && !self.is_output_full() {
            if self.stops_when_ready && self.is_ready() {
                return Ok(None);
            }
            if !self.unserved.is_empty() {
                return Ok(self.take_unserved());
            }
            let Some((header, payload)) = self.next_frame()? else {
                return if self.ended { Err(self.close(ConnectionError::Closed)) } else { Ok(None) };
            };
            let event = if self.phase == Phase::Ready {
                self.on_frame(header, payload, now)?
            } else {
                self.on_handshake(header, payload)?
            };
            if event.is_some() {
                return Ok(event);
            }
        }
        Ok(None)
    }

    // ---- bytes out ----

    /// The bytes to write. Advance the buffer by the number of bytes written.
    pub fn outbound(&mut self) -> &mut Outbound {
        &mut self.out
    }

    /// Whether there are bytes to write.
    pub fn has_outbound(&self) -> bool {
        self.out.has_remaining()
    }

    /// Tells the connection how many of the bytes that it wrote its transport still holds.
    pub fn hold_written(&mut self, bytes: usize) {
        self.held = bytes;
        self.traffic = self.traffic();
    }

    /// The number of bytes that wait until the peer takes them.
    #[must_use]
    pub fn unsent(&self) -> usize {
        self.out.remaining() + self.held
    }

    // ---- time ----

    /// Sends PING after this much `silence` already. The peer is given up no sooner for that.
    pub fn ping_after(&mut self, silence: Duration) {
        self.ping_lead = PING_INTERVAL.min(self.config.peer_timeout).saturating_sub(silence);
    }

    /// Since when the peer owes an answer: to PING, or in the handshake.
    pub fn unanswered_since(&self) -> Option<Instant> {
        if self.is_ready() { self.pinged } else { Some(self.started) }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout), and what will happen.
    pub fn deadline(&self) -> Option<(Instant, Deadline)> {
        match (self.phase, self.pinged) {
            (Phase::Over, _) => None,
            (Phase::Ready, Some(sent)) => {
                Some((sent.plus(self.config.peer_timeout).plus(self.ping_lead), Deadline::Silence))
            }
            (Phase::Ready, None) if self.busy => Some((self.last_received.plus(IDLE_TIME), Deadline::Idle)),
            (Phase::Ready, None) => Some((self.next_ping(), Deadline::Ping)),
            // A stranger must not keep a connection open by sending slowly. A dialler has chosen its peer.
            // TLS has had a time of its own: with it, both would take three round trips behind a relay that connects at once.
            _ if self.config.side == Side::Listener => Some((
                self.liveness.secured.unwrap_or(self.started).plus(HANDSHAKE_TIMEOUT),
                Deadline::Handshake,
            )),
            _ => Some((self.last_received.plus(HANDSHAKE_TIMEOUT), Deadline::Handshake)),
        }
    }

    /// Handles all deadlines up to `now`. Read from the socket first, because bytes that are waiting there
    /// prove that the peer is alive.
    ///
    /// # Errors
    /// [`ConnectionError`] if the peer did not answer in time.
    pub fn handle_timeout(&mut self, now: Instant) -> Result<(), ConnectionError> {
        if self.busy && now >= self.last_received.plus(IDLE_TIME) {
            self.busy = false;
            self.input.free_unused();
            self.out.free_unused();
            self.scratch = Vec::new();
        }
        match self.deadline() {
            Some((at, what)) if at <= now => match what {
                Deadline::Idle => Ok(()),
                Deadline::Ping => {
                    self.pinged = Some(now);
                    self.ping(now);
                    Ok(())
                }
                Deadline::Silence => Err(self.fail(ErrorCode::TIMEOUT, "the peer has stopped answering")),
                Deadline::Handshake => Err(self.fail(ErrorCode::TIMEOUT, "the handshake took too long")),
            },
            _ => Ok(()),
        }
    }

    // ---- state ----

    /// Whether the handshake is complete and streams can be opened.
    pub fn is_ready(&self) -> bool {
        self.phase == Phase::Ready
    }

    /// Whether the connection has ended. There may still be bytes to write.
    pub fn is_over(&self) -> bool {
        self.phase == Phase::Over
    }

    /// Whether the transport has authenticated the peer. Not if a program that it has authenticated passes the connection on.
    pub fn is_trusted(&self) -> bool {
        self.config.trusted
    }

    /// The peer's identity and permissions, after the handshake.
    pub fn peer(&self) -> Option<&Peer> {
        self.peer.as_ref()
    }

    /// What the peer may do, and with which channels. Nothing before the handshake is complete.
    pub fn rights(&self) -> &Rights {
        &self.rights
    }

    /// The token with which the peer has proven itself. `None` if it needed none.
    pub fn proven(&self) -> Option<&Token> {
        self.proven.as_ref()
    }

    /// Takes the peer's address, if a program that passes this connection on has told it.
    pub fn take_relayed_address(&mut self) -> Option<Box<str>> {
        self.relayed_address.take()
    }

    /// Ends the connection and sends an error to the peer.
    pub fn close_with(&mut self, code: ErrorCode, text: &str) -> ConnectionError {
        self.fail(code, text)
    }

    /// Tells the peer that this side will shut down after `drain`.
    pub fn go_away(&mut self, drain: Duration) {
        self.send(StreamId::CONNECTION, &Message::GoAway(GoAway { code: ErrorCode::GOING_AWAY, drain }));
    }

    /// Totals of the connection's traffic.
    pub fn traffic(&self) -> Traffic {
        // A transport adds bytes of its own to those that it holds, yet a total never falls.
        let sent = self.out.written().saturating_sub(self.held as u64);
        Traffic { bytes_out: sent.max(self.traffic.bytes_out), ..self.traffic }
    }

    /// The number of frames since the last call that count against the peer's limit on control frames.
    #[doc(hidden)]
    pub fn take_control_frames(&mut self) -> u32 {
        std::mem::take(&mut self.control_frames)
    }

    /// The number of open streams.
    pub fn stream_count(&self) -> usize {
        self.streams.len()
    }

    /// The number of bytes that can be transferred on a stream before its receiver grants more credit.
    pub fn credit(&self, id: StreamId) -> u64 {
        match self.streams.get(id) {
            Some(
                Stream::Sending { flow, .. }
                | Stream::Publishing { flow, .. }
                | Stream::Jobs { outbound: flow, .. },
            ) => flow.credit(),
            Some(Stream::Receiving { flow, .. } | Stream::Accepting { flow, .. }) => {
                flow.granted.saturating_sub(flow.received)
            }
            _ => 0,
        }
    }

    // ---- frames ----

    fn on_frame(
        &mut self,
        header: FrameHeader,
        payload: Bytes,
        now: Instant,
    ) -> Result<Option<Event>, ConnectionError> {
        let id = header.stream;
        let message = match Message::decode(&header, payload) {
            Ok(message) => message,
            Err(error) if error.ends_stream_only() => return self.refuse(id, error),
            Err(error) => return Err(self.refuse_frame(&header, error)),
        };
        let is_free = match &message {
            Message::Credit(_) => self.streams.get_mut(id).is_some_and(Stream::earns_credit),
            Message::SharedCredit(_) => self.shared.take_earned(),
            message => !is_limited(message.kind()),
        };
        if !is_free && !self.rate_limit.take(now) {
            return Err(self.fail(ErrorCode::CALM, "too many control frames in too short a time"));
        }
        match message {
            Message::Ping(token) => self.send(id, &Message::Pong(token)),
            Message::Pong(token) => self.round_trip.on_pong(token, self.last_received),
            Message::Serves(_) | Message::Ignorable { .. } => {}
            Message::SharedCredit(total) => self.shared.allow(total),
            Message::Heartbeat(seconds) => self.on_heartbeat(seconds),
            Message::GoAway(go_away) => return Ok(Some(Event::GoAway(go_away))),
            Message::Error(error) if id == StreamId::CONNECTION => {
                return Err(self.close(ConnectionError::Theirs { code: error.code, text: error.text }));
            }
            Message::Hello(_)
            | Message::Welcome(_)
            | Message::Reject(_)
            | Message::Auth(_)
            | Message::Relayed(_) => {
                return Err(self.fail(ErrorCode::PROTOCOL, "a handshake frame after the handshake"));
            }
            message => return self.on_stream_frame(id, message),
        }
        Ok(None)
    }

    fn on_stream_frame(&mut self, id: StreamId, message: Message) -> Result<Option<Event>, ConnectionError> {
        match &message {
            Message::Data(range) => self.shared.received += range.bytes.len() as u64,
            Message::Watched(watched) => self.add_watched(self.config.side, watched.channels.len()),
            Message::Ends(ends) => {
                self.add_watched(self.config.side, ends.channels.len());
                self.rate_limit.add_ends(ends.channels.len());
            }
            _ => {}
        }
        let opened = match &message {
            Message::Open(open) => {
                let flow = OutboundFlow { limit: open.credit, ..OutboundFlow::default() };
                Some(Stream::Sending { flow, opened: false, awaits: 0 })
            }
            Message::PublishOpen(_) => {
                Some(Stream::Accepting { flow: InboundFlow::default(), opened: false, closing: false })
            }
            Message::Request(_) => Some(Stream::Replying),
            Message::Watch(_) | Message::WatchEnds(_) => Some(Stream::Announcing),
            Message::Work(Work { credit, .. }) | Message::Call(Call { credit, .. }) => {
                Some(Stream::node_jobs(*credit))
            }
            _ => None,
        };
        if let Some(stream) = opened {
            return match self.streams.accept(id, stream) {
                Ok(()) => Ok(stream_events::opening_event(id, message)),
                Err(refused) => self.refuse_stream(id, refused).map(|()| None),
            };
        }
        if self.streams.is_past(id) {
            return Ok(None); // sent before the peer knew that the stream had ended
        }
        let kind = message.kind();
        let Some(stream) = self.streams.get_mut(id) else {
            return Err(self.fail(ErrorCode::PROTOCOL, &format!("{kind} on stream {id}, which is not open")));
        };
        match stream.on_message(id, message) {
            Ok(stream_events::Outcome { event, over }) => {
                if over {
                    self.streams.remove(id);
                }
                if matches!(event, Some(Event::PublishOpened(..)))
                    && let Some(Stream::Publishing { closing: true, .. }) = self.streams.get(id)
                {
                    self.send(id, &Message::PublishClose);
                }
                Ok(event)
            }
            Err(stream_events::Violation { code, text }) => {
                Err(self.fail(code, &format!("{kind} on stream {id}: {text}")))
            }
        }
    }

    /// Takes the next complete frame from the input.
    fn next_frame(&mut self) -> Result<Option<(FrameHeader, Bytes)>, ConnectionError> {
        if let Phase::Preface { hello } = self.phase
            && !self.take_preface(hello)?
        {
            return Ok(None);
        }
        let Some(bytes) = self.input.bytes().first_chunk::<FRAME_HEADER_LEN>() else { return Ok(None) };
        let limit = if self.phase == Phase::Ready { MAX_FRAME } else { MAX_HANDSHAKE_FRAME };
        let header = match FrameHeader::decode(bytes).and_then(|header| header.within(limit)) {
            Ok(header) => header,
            Err(error) => return Err(self.fail(error.code(), &error.to_string())),
        };
        let whole = FRAME_HEADER_LEN + header.len as usize;
        if self.input.bytes().len() < whole {
            self.input.set_frame_len(whole);
            return Ok(None);
        }
        let mut frame = self.input.take(whole);
        frame.advance(FRAME_HEADER_LEN);
        self.traffic.frames_in += 1;
        Ok(Some((header, frame.freeze())))
    }

    fn decode(&mut self, header: &FrameHeader, payload: Bytes) -> Result<Message, ConnectionError> {
        Message::decode(header, payload).map_err(|error| self.refuse_frame(header, error))
    }

    fn refuse_frame(&mut self, header: &FrameHeader, error: DecodeError) -> ConnectionError {
        self.fail(error.code(), &format!("{}: {error}", header.kind))
    }

    /// Refuses to open a stream. The connection continues.
    fn refuse(&mut self, id: StreamId, error: DecodeError) -> Result<Option<Event>, ConnectionError> {
        match self.streams.accept(id, Stream::Replying) {
            Ok(()) => {
                let frame = ErrorFrame::new(error.code(), error.to_string());
                self.stream_error(id, ErrorFrame { at: error.at(), ..frame });
            }
            Err(refused) => self.refuse_stream(id, refused)?,
        }
        Ok(None)
    }

    fn refuse_stream(&mut self, id: StreamId, refused: Refused) -> Result<(), ConnectionError> {
        match refused {
            Refused::TooMany => {
                let text = "too many open streams";
                self.send(id, &Message::Error(ErrorFrame::new(ErrorCode::TOO_MANY_STREAMS, text)));
                Ok(())
            }
            Refused::Number => {
                let text = "the stream id is in use, or not one that the peer may use";
                Err(self.fail(ErrorCode::PROTOCOL, text))
            }
        }
    }

    /// Queues a frame. After the connection has ended, nothing is sent, so that its ERROR is the last frame.
    fn send(&mut self, id: StreamId, message: &Message) {
        if self.is_over() {
            return;
        }
        self.scratch.clear();
        message.encode(id, &mut self.scratch);
        self.out.copy(&self.scratch);
        self.traffic.frames_out += 1;
        self.control_frames = self.control_frames.saturating_add(is_limited(message.kind()).into());
    }

    /// Sends on a stream unless it has ended.
    fn send_on(&mut self, id: StreamId, message: &Message) {
        if self.streams.get(id).is_some() {
            self.send(id, message);
        }
    }

    /// Ends the connection with an ERROR to the peer.
    fn fail(&mut self, code: ErrorCode, text: &str) -> ConnectionError {
        self.send(StreamId::CONNECTION, &Message::Error(ErrorFrame::new(code, text)));
        self.close(ConnectionError::Ours { code, text: text.to_owned() })
    }

    fn close(&mut self, error: ConnectionError) -> ConnectionError {
        self.phase = Phase::Over;
        self.input.clear();
        self.streams.clear();
        error
    }

    /// Whether the peer does not read its replies. Until it does, no further frames are handled.
    pub fn is_output_full(&self) -> bool {
        self.out.remaining() > self.output_limit + (self.output_limit / 4).max(MIN_READ)
    }
}
