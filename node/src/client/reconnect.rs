//! Proto's reconnecting connection, with this node's identity and tokens, and with the reasons of losses as errors.
//!
//! The driver makes the byte stream; see [`crate::Machine`].

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

pub(crate) use netchan_proto::client::parts::Passed;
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
    failure: Option<Error>,
    /// Why the last connection was lost or could not be made.
    last_loss: Option<Error>,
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
        (self.side, self.failure) = (side, None);
    }

    /// The next frame of the connection, if there is one. A refused token is not final while there is another one to try.
    pub(crate) fn poll_frame(&mut self, now: Instant) -> Option<Result<Frame, ConnectionError>> {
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
                self.failure = Some(Error::new(ErrorKind::Unreachable, "another node has its address"));
            }
            _ => {}
        }
        Some(frame)
    }

    /// The connection is of no more use: the driver writes what is queued, then reports it gone.
    pub(crate) fn fail(&mut self, why: Error, now: Instant) {
        self.failure.get_or_insert(why);
        self.inner.on_failed(now);
    }

    /// Closes a connection that works, because its stream failed with `why`, and makes another one.
    pub(crate) fn restart(&mut self, why: Error, now: Instant) {
        self.failure.get_or_insert(why);
        self.inner.on_stream_failed(now);
    }

    /// The connection is gone, or could not be made. Gives the reason that was known first, and the time until the next
    /// attempt; `None` if no connection is wanted.
    pub(crate) fn lost(&mut self, why: Error, now: Instant) -> Option<(Error, Duration)> {
        let why = self.failure.take().filter(|_| self.inner.connection().is_some()).unwrap_or(why);
        let why = self.name_peer(why);
        let wait = self.inner.on_lost(now)?;
        self.last_loss = Some(why.clone());
        Some((why, wait))
    }

    /// Adds the node of the last connection to an error.
    pub(crate) fn name_peer(&self, error: Error) -> Error {
        error.with_peer(self.last_peer)
    }

    /// Returns true if the token was refused, and another one is being tried.
    pub(crate) fn tries_other_token(&self) -> bool {
        self.token.is_renewed()
    }

    /// The error to report for `why`. If the program can make no other connection, it says why one side refused the last one.
    pub(crate) fn error_of(&self, why: &DisconnectReason, about: impl Subject) -> Error {
        let is_refusal =
            |why: &&Error| matches!(why.kind(), ErrorKind::Auth | ErrorKind::Version | ErrorKind::Denied);
        match (why, self.last_loss.as_ref().filter(is_refusal)) {
            (DisconnectReason::Final(_), Some(refusal)) => refusal.clone(),
            _ => why.to_error(about),
        }
    }

    /// The error after [`Passed::GivenUp`]. `about` is the channel.
    pub(crate) fn given_up(&self, about: impl Subject) -> Error {
        given_up(self.give_up_after, self.last_loss.as_ref(), about)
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
