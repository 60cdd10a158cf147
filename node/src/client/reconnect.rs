//! The life of a client's connection, which is the same for receivers, publishers, workers, callers and requests.
//!
//! ```text
//!     ┌──────────────── the pause is over ────────────────┐
//!     ▼                                                   │
//!    Due ───────── the attempt fails (1, 2) ─────────► Waiting
//!     │                                                ▲     ▲
//!     │ connected                                      │     │ the byte stream is closed,
//!     ▼                                                │     │ or a second has passed (1, 2)
//!    Up ──────── the byte stream ends (1, 2) ──────────┘     │
//!     │                                                      │
//!     └─── a side breaks the protocol, is silent (1), ───► Failed
//!          or restarts because its stream has failed
//!
//!    any state ─── a refusal, no way to connect, or the time to give up (3) ───► Over
//!
//!    The client hears of it in   1: on_interrupted   2: on_retry   3: on_end
//! ```
//!
//! Proto has the states and their times. [`Reconnect`] adds this node's identity and tokens, and remembers why connections were lost.
//! [`Client`] takes the transitions. The driver makes the byte stream; see [`crate::Machine`].

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use netchan_proto::client::parts::Passed;
use netchan_proto::conn::{ConnectionConfig, ConnectionError, Event as Frame};
use netchan_proto::{ErrorCode, Instant, NodeId, Roles, Side, client};

use crate::core::node::NodeCore;
use crate::core::tokens::ClientToken;
use crate::error::{Error, ErrorKind, Subject};
use crate::machine::DisconnectReason;

/// When to stop trying to reach a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GiveUp {
    /// The time without a connection after which it ends with [`ErrorKind::Unreachable`].
    pub after: Duration,
    /// When the first connection was wanted.
    pub since: Instant,
}

/// A machine that lives on a [`Reconnect`]. It says what frames and losses mean for its streams, and the provided methods do the rest.
pub(super) trait Client {
    fn reconnect(&mut self) -> &mut Reconnect;

    /// Handles a frame of the connection.
    fn on_frame(&mut self, frame: Frame, now: Instant);

    /// Does what a frame or a failure of the connection may have made possible.
    fn after_frame(&mut self, _now: Instant) {}

    /// The streams are gone, and another connection may follow. This comes twice for a connection that fails and is then closed.
    fn on_interrupted(&mut self, loss: &Loss, now: Instant);

    /// The next attempt is due after `retry_in`. `loss` is the first thing that went wrong with the last one.
    fn on_retry(&mut self, loss: &Loss, retry_in: Duration, now: Instant);

    /// The streams are gone, and no other connection would help them. Attempts go on unless the client finishes its `Reconnect`, since
    /// a shared connection may have newcomers.
    fn on_end(&mut self, loss: &Loss);

    /// Returns the error to end with, if `error` shows that the peer is too old for this client.
    fn peer_too_old(&mut self, _error: &ConnectionError) -> Option<Error> {
        None
    }

    /// Handles one frame. Returns false if there is none.
    fn take_frame(&mut self, now: Instant) -> bool {
        match self.reconnect().poll_frame(now) {
            Some(Ok(frame)) => self.on_frame(frame, now),
            Some(Err(error)) => self.connection_failed(error, now),
            None => return false,
        }
        self.after_frame(now);
        true
    }

    /// Handles up to `budget` frames, so that a fast peer cannot hold up other tasks. Wakes `waker` if there may be more.
    fn take_frames(&mut self, budget: usize, now: Instant, waker: &Waker) {
        if (0..budget).all(|_| self.take_frame(now)) {
            waker.wake_by_ref();
        }
    }

    /// Closes the connection, because the peer has sent what it must not.
    fn peer_broke_protocol(&mut self, what: &str, now: Instant) {
        if let Some(connection) = self.reconnect().connection() {
            let error = connection.close_with(ErrorCode::PROTOCOL, what);
            self.connection_failed(error, now);
        }
    }

    /// Handles an error of the connection. Its byte stream stays until the driver has written the frame that tells the peer why.
    fn connection_failed(&mut self, error: ConnectionError, now: Instant) {
        let too_old = self.peer_too_old(&error);
        let reconnect = self.reconnect();
        // Anybody can connect to a client that listens, so a refusal is final only if this side has dialled, or the peer has the token.
        let is_final = too_old.is_some() || reconnect.is_final(&error);
        let reason = too_old.map_or(DisconnectReason::Connection(error), DisconnectReason::Failed);
        reconnect.failure.get_or_insert_with(|| reason.clone());
        reconnect.on_failed(now);
        let loss = reconnect.loss(reason);
        if is_final { self.on_end(&loss) } else { self.on_interrupted(&loss, now) }
    }

    /// Handles the end of the byte stream, or of an attempt to connect one.
    fn connection_lost(&mut self, reason: DisconnectReason, now: Instant) {
        if reason.is_final() {
            let loss = self.reconnect().final_loss(reason);
            self.reconnect().on_lost(now);
            return self.on_end(&loss);
        }
        let loss = self.reconnect().loss(reason.clone());
        self.on_interrupted(&loss, now);
        if let Some((loss, retry_in)) = self.reconnect().back_off(reason, now) {
            self.on_retry(&loss, retry_in, now);
        }
    }

    /// Handles the deadline of the connection, if it has passed.
    fn check_connection(&mut self, now: Instant) {
        match self.reconnect().check_deadline(now) {
            Passed::Nothing => {}
            Passed::Silent(error) => self.connection_failed(error, now),
            // A peer that does not read the last frames must not delay the next attempt.
            Passed::Unheard => self.connection_lost(DisconnectReason::Eof, now),
            Passed::GivenUp => {
                let Reconnect { give_up_after, last_loss, last_peer, .. } = self.reconnect();
                let cause = Cause::GivenUp { after: *give_up_after, last_loss: last_loss.clone() };
                let loss = Loss { cause, peer: *last_peer };
                self.on_end(&loss);
            }
        }
    }
}

/// The reason why a client has no connection. It is not an [`Error`] yet, since each user of a shared connection names its own channel.
#[derive(Debug)]
pub(super) struct Loss {
    cause: Cause,
    peer: Option<NodeId>,
}

#[derive(Debug)]
enum Cause {
    Lost(DisconnectReason),
    GivenUp { after: Duration, last_loss: Option<DisconnectReason> },
}

impl Loss {
    /// The error to report. `about` is the channel or the peer.
    pub(super) fn to_error(&self, about: impl Subject) -> Error {
        let error_of = |reason: &DisconnectReason| reason.to_error(&about).with_peer(self.peer);
        match &self.cause {
            Cause::Lost(reason) => error_of(reason),
            Cause::GivenUp { after, last_loss } => {
                given_up(*after, last_loss.as_ref().map(error_of).as_ref(), &about).with_peer(self.peer)
            }
        }
    }

    /// Returns true if the next connection leads to another node.
    pub(super) fn is_move(&self) -> bool {
        matches!(self.cause, Cause::Lost(DisconnectReason::Moved))
    }
}

/// A connection that is made again when it is lost.
#[derive(Debug)]
pub(crate) struct Reconnect {
    inner: client::Reconnect,
    node: NodeCore,
    roles: Roles,
    token: ClientToken,
    /// This program's side of the last connection.
    side: Side,
    give_up_after: Duration,
    /// The first reason for which the current connection has failed.
    failure: Option<DisconnectReason>,
    /// Why the last connection was lost or could not be made.
    last_loss: Option<DisconnectReason>,
    /// The node of the last handshake. Errors name it also when its connection is gone.
    last_peer: Option<NodeId>,
}

impl Reconnect {
    /// Connects at once, as `node`, with `roles`.
    pub(crate) fn new(node: &NodeCore, roles: Roles) -> Reconnect {
        Reconnect {
            inner: client::Reconnect::new(node.seed()),
            node: node.clone(),
            roles,
            token: ClientToken::default(),
            side: Side::Dialler,
            give_up_after: Duration::ZERO,
            failure: None,
            last_loss: None,
            last_peer: None,
        }
    }

    pub(crate) fn node(&self) -> &NodeCore {
        &self.node
    }

    /// Sets when to stop trying. Default: never.
    pub(crate) fn giving_up(mut self, give_up: Option<GiveUp>) -> Reconnect {
        if let Some(GiveUp { after, since }) = give_up {
            self.inner.give_up_after(after, since);
            self.give_up_after = after;
        }
        self
    }

    /// There is a new byte stream. An earlier connection is dropped.
    pub(crate) fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        let config = ConnectionConfig {
            side,
            node: self.node.id(),
            roles: self.roles,
            nonce: self.node.nonce(),
            token: self.token.get(self.node.tokens()),
            grants: Arc::default(),
            trusted,
            peer_timeout: self.node.ping_timeout(),
        };
        self.inner.on_connected(config, now);
        self.inner.connection().into_iter().for_each(|it| it.set_max_window(self.node.max_window()));
        (self.side, self.failure) = (side, None);
    }

    /// The next frame of the connection, if there is one. A refused token is not final while there is another one to try.
    fn poll_frame(&mut self, now: Instant) -> Option<Result<Frame, ConnectionError>> {
        let was_up = self.is_up();
        let frame = self.inner.poll_event(now)?;
        match &frame {
            Ok(Frame::Ready(peer)) => {
                self.last_peer = Some(peer.node);
                self.token.on_accepted();
                if let (Some(silence), Some(connection)) = (self.node.heartbeat(), self.inner.connection())
                    && !connection.is_trusted()
                {
                    connection.set_heartbeat(silence);
                }
            }
            Err(ConnectionError::Theirs { code: ErrorCode::AUTH_FAILED, .. })
                if self.side == Side::Dialler && self.token.renew(self.node.tokens()) =>
            {
                let text = "the node refused the token; trying another one".to_owned();
                return Some(Err(ConnectionError::Ours { code: ErrorCode::GOING_AWAY, text }));
            }
            Err(_) if was_up && !self.is_up() => {
                let why = Error::new(ErrorKind::Unreachable, "another node has its address");
                self.failure = Some(DisconnectReason::Failed(why));
            }
            _ => {}
        }
        Some(frame)
    }

    /// The connection is of no more use: the driver writes what is queued, then reports it gone.
    pub(crate) fn fail(&mut self, why: Error, now: Instant) {
        self.failure.get_or_insert(DisconnectReason::Failed(why));
        self.inner.on_failed(now);
    }

    /// Closes a connection that works, because its stream failed with `why`, and makes another one.
    pub(crate) fn restart(&mut self, why: Error, now: Instant) {
        self.failure.get_or_insert(DisconnectReason::Failed(why));
        self.inner.on_stream_failed(now);
    }

    fn loss(&self, reason: DisconnectReason) -> Loss {
        Loss { cause: Cause::Lost(reason), peer: self.last_peer }
    }

    /// If the program can make no other connection, a refusal of the last one tells the user more than that fact does.
    fn final_loss(&self, reason: DisconnectReason) -> Loss {
        let is_refusal = |last: &DisconnectReason| {
            let kind = last.to_error(String::new()).kind();
            matches!(kind, ErrorKind::Auth | ErrorKind::Version | ErrorKind::Denied)
        };
        match (reason, self.last_loss.clone().filter(is_refusal)) {
            (DisconnectReason::Final(_), Some(reason)) | (reason, _) => self.loss(reason),
        }
    }

    /// Begins the pause before the next attempt, and returns its length. Returns `None` if no connection is wanted.
    fn back_off(&mut self, reason: DisconnectReason, now: Instant) -> Option<(Loss, Duration)> {
        // The byte stream of a failed connection just ends, so only the failure says why.
        let reason = self.failure.take().filter(|_| self.inner.connection().is_some()).unwrap_or(reason);
        let wait = self.inner.on_lost(now)?;
        self.last_loss = Some(reason.clone());
        Some((self.loss(reason), wait))
    }

    /// Adds the node of the last connection to an error.
    pub(crate) fn name_peer(&self, error: Error) -> Error {
        error.with_peer(self.last_peer)
    }

    /// Returns true if the token was refused, and another one is being tried.
    pub(crate) fn tries_other_token(&self) -> bool {
        self.token.is_renewed()
    }
}

pub(super) fn given_up(after: Duration, last_loss: Option<&Error>, about: impl Subject) -> Error {
    match last_loss {
        Some(why) => {
            let text = format!("{why}; gave up after {after:?} without a connection");
            Error::new(ErrorKind::Unreachable, text).with_facts_of(why).caused_by(Arc::new(why.clone()))
        }
        None => Error::new(ErrorKind::Unreachable, format!("no connection within {after:?}")).of(about),
    }
}

impl Deref for Reconnect {
    type Target = client::Reconnect;

    #[inline]
    fn deref(&self) -> &client::Reconnect {
        &self.inner
    }
}

impl DerefMut for Reconnect {
    #[inline]
    fn deref_mut(&mut self) -> &mut client::Reconnect {
        &mut self.inner
    }
}
