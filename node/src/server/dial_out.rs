//! Serves a peer that cannot reach this node: the node connects to the peer, and connects again when the connection is lost.
//!
//! Owns when to connect again, and when that would not help. Each connection is served like an accepted one: only the side that
//! connects is another.

use std::task::Waker;

use netchan_proto::conn::Connection;
use netchan_proto::limits::BACKOFF_MAX;
use netchan_proto::subscription::backoff::Backoff;
use netchan_proto::{Instant, Side};

use super::served::Served;
use crate::core::node::NodeCore;
use crate::error::Error;
use crate::job::Job;
use crate::machine::{ConnectingMachine, DisconnectReason, Machine};

/// Connects to a peer and serves it, again after each loss.
#[derive(Debug)]
pub struct DialOut {
    node: NodeCore,
    peer: String,
    backoff: Backoff,
    served: Option<Served>,
    connected_at: Instant,
    next_attempt: Instant,
    error: Option<Error>,
}

impl DialOut {
    /// Connects at once. `peer` is how errors and logs name the peer.
    #[must_use]
    pub fn new(node: &NodeCore, peer: impl Into<String>, now: Instant) -> DialOut {
        DialOut {
            node: node.clone(),
            peer: peer.into(),
            backoff: Backoff::new(node.seed()),
            served: None,
            connected_at: now,
            next_attempt: now,
            error: None,
        }
    }

    /// The error that no further attempt would cure, if there was one.
    #[must_use]
    pub fn error(&self) -> Option<&Error> {
        self.error.as_ref()
    }

    /// The current connection.
    pub fn served(&mut self) -> Option<&mut Served> {
        self.served.as_mut()
    }
}

impl ConnectingMachine for DialOut {
    fn wants_connect(&self, now: Instant) -> bool {
        self.served.is_none() && !self.is_over() && self.next_attempt <= now
    }

    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        self.connected_at = now;
        self.served = Some(Served::new(&self.node, side, trusted, now).called_from(&*self.peer));
    }
}

impl Machine for DialOut {
    fn connection(&mut self) -> Option<&mut Connection> {
        self.served.as_mut().and_then(Served::connection)
    }

    fn work(&mut self, now: Instant, waker: &Waker) {
        if let Some(served) = &mut self.served {
            served.work(now, waker);
        }
    }

    fn take_job(&mut self) -> Option<Job> {
        self.served.as_mut().and_then(Served::take_job)
    }

    fn deadline(&self) -> Option<Instant> {
        match &self.served {
            Some(served) => served.deadline(),
            None if self.is_over() => None,
            None => Some(self.next_attempt),
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        if let Some(served) = &mut self.served {
            served.handle_timeout(now);
        }
    }

    fn disconnected(&mut self, why: DisconnectReason, now: Instant) {
        let served = self.served.take();
        let was_up = served.is_some();
        let why = served.and_then(|served| served.ended().cloned()).unwrap_or(why);
        if self.node.is_stopping() {
            return;
        }
        if why.is_final() {
            tracing::warn!(peer = self.peer, %why, "the peer refused the connection; not retrying");
            self.error = Some(why.to_error(&self.peer));
            return;
        }
        if was_up && now.since(self.connected_at) > BACKOFF_MAX {
            self.backoff.reset();
        }
        let retry_in = self.backoff.next_wait();
        tracing::info!(peer = self.peer, %why, ?retry_in, "the connection failed or was lost; connecting again");
        self.next_attempt = now.plus(retry_in);
    }

    fn is_over(&self) -> bool {
        self.error.is_some() || (self.served.is_none() && self.node.is_stopping())
    }
}
