//! A connection to another node that is made again when it is lost.
//!
//! Owns when to connect, and which failures are final. The driver makes the byte stream; see [`crate::Machine`].

mod peer_check;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::conn::{Connection, ConnectionConfig, ConnectionError, Event as Frame};
use netchan_proto::limits::{BACKOFF_MAX, CLOSE_TIMEOUT};
use netchan_proto::subscription::backoff::Backoff;
use netchan_proto::wire::ErrorFrame;
use netchan_proto::{ErrorCode, Instant, NodeId, Roles, Side};

use self::peer_check::{Checked, PeerCheck};
use crate::core::node::NodeCore;
use crate::core::tokens::ClientToken;
use crate::error::{Error, ErrorKind};
use crate::machine::{DisconnectReason, is_final};

/// A client that can ask for records within this time did not have to wait.
const PROMPT: Duration = Duration::from_secs(1);

#[derive(Debug)]
enum State {
    /// Backing off until the next attempt.
    Waiting {
        until: Instant,
    },
    /// To connect now, or connecting.
    Due,
    Up {
        connection: Box<Connection>,
    },
    /// Failed; the frames that say why may be written until then.
    Failed {
        connection: Box<Connection>,
        why: Error,
        until: Instant,
    },
    /// No connection is wanted.
    Over,
}

/// When to stop trying to reach a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GiveUp {
    /// The time without a connection after which it ends with [`ErrorKind::Unreachable`].
    pub after: Duration,
    /// When the first connection was wanted.
    pub since: Instant,
}

/// A connection that is made again when it is lost.
#[derive(Debug)]
pub(crate) struct Reconnect {
    node: NodeCore,
    roles: Roles,
    token: ClientToken,
    backoff: Backoff,
    state: State,
    /// This program's side of the last connection.
    side: Side,
    /// When the stream was opened that the connection is for.
    useful_since: Option<Instant>,
    /// When the client was first driven, or has sought another start. Records sent since then are new to it.
    began: Option<Instant>,
    /// Whether an attempt has failed since.
    has_failed: bool,
    /// The time of the last event.
    now: Instant,
    /// The time without a connection after which to give up; `None` never does.
    give_up_after: Option<Duration>,
    /// Since when there is no connection. `None` while there is one, and before the first was wanted.
    unreachable_since: Option<Instant>,
    /// The same, from the handshake until the first frame after it: a node that refuses to serve does not count as reached.
    unserved_since: Option<Instant>,
    /// Why the last connection was lost or could not be made.
    last_loss: Option<Error>,
    /// The only node that may be the peer.
    peer: Option<PeerCheck>,
}

impl Reconnect {
    /// Connects at once, as `node`, with `roles`.
    pub(crate) fn new(node: &NodeCore, roles: Roles) -> Reconnect {
        let backoff = Backoff::new(node.seed());
        Reconnect {
            node: node.clone(),
            roles,
            token: ClientToken::default(),
            backoff,
            state: State::Due,
            side: Side::Dialler,
            useful_since: None,
            began: None,
            has_failed: false,
            now: Instant(0),
            give_up_after: None,
            unreachable_since: None,
            unserved_since: None,
            last_loss: None,
            peer: None,
        }
    }

    /// Sets when to stop trying. Default: never.
    pub(crate) fn giving_up(self, give_up: Option<GiveUp>) -> Reconnect {
        Reconnect {
            give_up_after: give_up.map(|give_up| give_up.after),
            unreachable_since: give_up.map(|give_up| give_up.since),
            ..self
        }
    }

    /// Treats a connection to any other node as a failed attempt: addresses change hands.
    pub(crate) fn only_to(&mut self, peer: NodeId) {
        self.peer = Some(PeerCheck::new(peer));
    }

    /// True if the [only peer](Self::only_to) has last said that it follows the owner of a bucket.
    pub(crate) fn is_to_follower(&self) -> bool {
        self.peer.as_ref().is_some_and(|peer| peer.is_follower)
    }

    /// Ends the back-off, since the peer is known to be back.
    pub(crate) fn retry_now(&mut self) {
        self.backoff.reset();
        if matches!(self.state, State::Waiting { .. }) {
            self.state = State::Due;
        }
    }

    /// Whether there is a connection whose handshake is complete.
    pub(crate) fn is_ready(&self) -> bool {
        matches!(&self.state, State::Up { connection } if connection.is_ready())
            && self.peer.as_ref().is_none_or(|peer| peer.asked.is_none())
    }

    /// The connection, if streams can be opened on it.
    pub(crate) fn ready_connection(&mut self) -> Option<&mut Connection> {
        if self.is_ready() { self.connection() } else { None }
    }

    /// Whether there is a connection, and it has not failed.
    pub(crate) fn is_up(&self) -> bool {
        matches!(self.state, State::Up { .. })
    }

    pub(crate) fn connection(&mut self) -> Option<&mut Connection> {
        match &mut self.state {
            State::Up { connection } | State::Failed { connection, .. } => Some(connection),
            _ => None,
        }
    }

    /// The next frame of the connection, if there is one. This side has no channels, so requests from the peer are refused here;
    /// they are returned all the same, so that the caller's budget counts them.
    pub(crate) fn poll_frame(&mut self, now: Instant) -> Option<Result<Frame, ConnectionError>> {
        self.note_time(now);
        let (State::Up { connection } | State::Failed { connection, .. }) = &mut self.state else {
            return None;
        };
        let frame = loop {
            let frame = connection.poll_event(now).transpose()?;
            let unserved_since = self.unserved_since.take();
            if matches!(&frame, Ok(Frame::StreamError(_, error)) if error.code == ErrorCode::GOING_AWAY) {
                self.unreachable_since = self.unreachable_since.or(unserved_since);
            }
            break match (frame, &mut self.peer) {
                (Ok(frame), Some(peer)) => match peer.check(frame, unserved_since.is_some(), connection) {
                    Checked::Passed(frame) => Ok(frame),
                    Checked::Held => continue,
                    Checked::Refusing(text) => {
                        connection.close_with(ErrorCode::NONE, "connecting again later");
                        Err(ConnectionError::Theirs { code: ErrorCode::GOING_AWAY, text })
                    }
                    Checked::Stranger => {
                        let closed = connection.close_with(ErrorCode::NONE, "another node was meant");
                        self.fail(Error::new(ErrorKind::Unreachable, "another node has its address"), now);
                        return Some(Err(closed));
                    }
                },
                (frame, _) => frame,
            };
        };
        if let Ok(Frame::Ready(_)) = &frame {
            self.unserved_since = self.unreachable_since.take().or(Some(now));
            self.token.on_accepted();
            return Some(frame);
        }
        if let Err(ConnectionError::Theirs { code: ErrorCode::AUTH_FAILED, .. }) = &frame {
            if self.side == Side::Dialler && self.token.renew(self.node.tokens()) {
                let text = "the node refused the token; trying another one".to_owned();
                return Some(Err(ConnectionError::Ours { code: ErrorCode::GOING_AWAY, text }));
            }
            return Some(frame);
        }
        if let Ok(
            Frame::OpenRequest(id, _)
            | Frame::PublishRequest(id, _)
            | Frame::Request(id, _)
            | Frame::WatchRequest(id, _),
        ) = &frame
        {
            let refusal = ErrorFrame::new(ErrorCode::DENIED, "this side has no channels");
            connection.stream_error(*id, refusal);
        }
        Some(frame)
    }

    pub(crate) fn wants_connect(&self, now: Instant) -> bool {
        match self.state {
            State::Waiting { until } => until <= now,
            State::Due => true,
            State::Up { .. } | State::Failed { .. } | State::Over => false,
        }
    }

    fn note_time(&mut self, now: Instant) {
        self.now = now;
        self.began.get_or_insert(now);
    }

    /// For how long the client has waited to ask for records; `None` if it can ask without delay.
    pub(crate) fn waited(&self) -> Option<Duration> {
        let waited = self.now.since(self.began?);
        (self.has_failed || waited > PROMPT).then_some(waited)
    }

    /// The client had to wait from `since` on to learn of its peer.
    pub(crate) fn set_waiting_since(&mut self, since: Instant) {
        (self.began, self.has_failed) = (Some(since), true);
    }

    /// The client wants another start: it waits from now on.
    pub(crate) fn begin_again(&mut self) {
        self.began = None;
        self.has_failed = matches!(self.state, State::Waiting { .. } | State::Failed { .. });
    }

    /// There is a new byte stream. An earlier connection is dropped.
    pub(crate) fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        self.note_time(now);
        let config = ConnectionConfig {
            side,
            node: self.node.id(),
            roles: self.roles.and(Roles::of_this_build()),
            nonce: self.node.nonce(),
            token: self.token.get(self.node.tokens()),
            grants: Arc::default(),
            trusted,
            peer_timeout: self.node.ping_timeout(),
        };
        let connection = Box::new(Connection::new(config, now));
        self.state = State::Up { connection };
        self.peer.iter_mut().for_each(|peer| (peer.asked, peer.refused) = (None, None));
        self.unserved_since = None;
        self.side = side;
        self.useful_since = None;
    }

    /// Returns true if this side has dialled, or the peer has proven its token. Anybody can connect to a receiver that listens, and
    /// such a peer must not end it.
    pub(crate) fn knows_peer(&mut self) -> bool {
        self.side == Side::Dialler
            || self.connection().is_some_and(|connection| connection.proven().is_some())
    }

    /// Whether the token was refused, and another one is being tried.
    pub(crate) fn tries_other_token(&self) -> bool {
        self.token.is_renewed()
    }

    /// Returns true if the next connection would fail in the same way.
    pub(crate) fn is_final(&mut self, error: &ConnectionError) -> bool {
        is_final(error) && self.knows_peer()
    }

    /// The stream that the connection is for was opened.
    pub(crate) fn mark_useful(&mut self, now: Instant) {
        self.useful_since.get_or_insert(now);
    }

    /// The peer works: the next loss starts a new back-off.
    pub(crate) fn mark_progress(&mut self) {
        self.backoff.reset();
    }

    /// The connection is of no more use: the driver writes what is queued, then reports it gone.
    pub(crate) fn fail(&mut self, why: Error, now: Instant) {
        self.state = match std::mem::replace(&mut self.state, State::Over) {
            State::Up { connection } => State::Failed { connection, why, until: now.plus(CLOSE_TIMEOUT) },
            other => other,
        };
    }

    /// Closes a connection that works, because its stream failed with `why`, and makes another one.
    pub(crate) fn restart(&mut self, why: Error, now: Instant) {
        if let Some(connection) = self.connection() {
            connection.close_with(ErrorCode::NONE, "the stream failed; connecting again");
        }
        self.fail(why, now);
    }

    /// The connection is gone, or could not be made. Gives the reason that was known first, and the time until the next
    /// attempt; `None` if no connection is wanted.
    pub(crate) fn lost(&mut self, why: Error, now: Instant) -> Option<(Error, Duration)> {
        self.note_time(now);
        self.has_failed = true;
        let why = match std::mem::replace(&mut self.state, State::Over) {
            State::Over => return None,
            State::Failed { why, .. } => why,
            _ => why,
        };
        self.unreachable_since.get_or_insert(now);
        self.last_loss = Some(why.clone());
        if self.useful_since.take().is_some_and(|since| now.since(since) > BACKOFF_MAX) {
            self.backoff.reset();
        }
        let wait = self.backoff.next_wait();
        self.state = State::Waiting { until: now.plus(wait) };
        Some((why, wait))
    }

    /// The error to report for `why`. If the program can make no other connection, it says why one side refused the last one.
    pub(crate) fn error_of(&self, why: &DisconnectReason, about: impl fmt::Display) -> Error {
        let is_refusal =
            |why: &&Error| matches!(why.kind(), ErrorKind::Auth | ErrorKind::Version | ErrorKind::Denied);
        match (why, self.last_loss.as_ref().filter(is_refusal)) {
            (DisconnectReason::Final(_), Some(refusal)) => refusal.clone(),
            _ => why.to_error(about),
        }
    }

    /// No connection is wanted before [`wake_up`](Self::wake_up).
    pub(crate) fn finish(&mut self) {
        self.state = State::Over;
    }

    /// A connection is wanted again, after [`finish`](Self::finish).
    pub(crate) fn wake_up(&mut self) {
        if matches!(self.state, State::Over) {
            self.state = State::Due;
            self.unreachable_since = None;
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let deadline = match &self.state {
            State::Waiting { until } | State::Failed { until, .. } => Some(*until),
            State::Up { connection } => connection.deadline().map(|(at, _)| at),
            State::Due => None,
            State::Over => return None,
        };
        deadline.into_iter().chain(self.gives_up_at()).min()
    }

    fn gives_up_at(&self) -> Option<Instant> {
        Some(self.unreachable_since?.plus(self.give_up_after?))
    }

    /// The error after [`Passed::GivenUp`]. `about` is the channel.
    pub(crate) fn given_up(&self, about: impl fmt::Display) -> Error {
        let after = self.give_up_after.unwrap_or_default();
        match &self.last_loss {
            Some(why) => {
                let text = format!("{why}; gave up after {after:?} without a connection");
                Error::new(ErrorKind::Unreachable, text).caused_by(Arc::new(why.clone()))
            }
            None => {
                Error::new(ErrorKind::Unreachable, format!("no connection within {after:?}")).about(about)
            }
        }
    }

    /// Handles a deadline that has passed.
    pub(crate) fn handle_timeout(&mut self, now: Instant) -> Passed {
        if !matches!(self.state, State::Over) && self.gives_up_at().is_some_and(|at| at <= now) {
            return Passed::GivenUp;
        }
        match &mut self.state {
            State::Waiting { until } if *until <= now => self.state = State::Due,
            State::Failed { until, .. } if *until <= now => return Passed::Unheard,
            State::Up { connection } => {
                if let Err(error) = connection.handle_timeout(now) {
                    return Passed::Silent(error);
                }
            }
            _ => {}
        }
        Passed::Nothing
    }
}

/// What a passed [deadline](Reconnect::deadline) means for the owner.
#[derive(Debug)]
pub(crate) enum Passed {
    /// Nothing to do.
    Nothing,
    /// The peer was silent for too long.
    Silent(ConnectionError),
    /// The last frames of a failed connection could not be written in time: it is lost.
    Unheard,
    /// There was no connection for so long that no other is to be tried: [`Reconnect::given_up`] has the error.
    GivenUp,
}
