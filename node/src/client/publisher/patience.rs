//! The time that a publisher has gone without its node. Those that share a connection each have their own.

use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::limits::PEER_TIMEOUT;

use crate::client::reconnect::{GiveUp, Reconnect, given_up};
use crate::error::{Error, Subject};

/// The time within which a node that reads its connection shows that it is alive.
const JOIN_TIME: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Patience {
    /// `None` never gives up.
    limit: Option<Duration>,
    /// The least time for each step of an attempt, however short the limit is.
    step_time: Duration,
    unreachable_since: Option<Instant>,
    /// The same, from the handshake until the first frame of the stream: a node that refuses to serve does not count as reached.
    unserved_since: Option<Instant>,
    last_loss: Option<Error>,
    /// The time at which it leaves the connection that it has joined, unless the node is heard there.
    pub(super) dials_at: Option<Instant>,
}

impl Patience {
    pub(super) fn new(give_up: Option<GiveUp>) -> Patience {
        let (limit, unreachable_since) = give_up.map(|it| (it.after, it.since)).unzip();
        Patience { limit, unreachable_since, ..Patience::default() }
    }

    /// A short limit then tells only when to stop trying a node that refuses. One that is silent may just be far away.
    pub(super) fn finish_attempts(&mut self) {
        self.step_time = PEER_TIMEOUT;
    }

    /// The start of an attempt is no step. Otherwise a peer that never answers would get twice the limit.
    pub(super) fn deadline(&self, link: &Reconnect) -> Option<Instant> {
        let (since, limit) = self.unreachable_since.zip(self.limit)?;
        let time = if link.is_connecting() { limit.max(self.step_time) } else { limit };
        Some(link.last_step().map_or(since, |step| step.max(since)).plus(time))
    }

    /// It has joined a connection that may be dead.
    pub(super) fn on_joined(&mut self, now: Instant) {
        self.dials_at = Some(now.plus(self.limit.map_or(JOIN_TIME, |limit| JOIN_TIME.min(limit / 2))));
    }

    pub(super) fn on_reached(&mut self) {
        self.dials_at = None;
        self.unserved_since = self.unreachable_since.take().or(self.unserved_since);
    }

    pub(super) fn on_served(&mut self) {
        (self.unreachable_since, self.unserved_since, self.dials_at) = (None, None, None);
    }

    /// Returns true if no time runs for it.
    pub(super) fn is_served(&self) -> bool {
        self.unreachable_since.is_none() && self.unserved_since.is_none() && self.dials_at.is_none()
    }

    pub(super) fn on_turned_away(&mut self) {
        self.unreachable_since = self.unserved_since.take().or(self.unreachable_since);
    }

    pub(super) fn on_lost(&mut self, why: &Error, now: Instant) {
        self.unreachable_since.get_or_insert(now);
        (self.unserved_since, self.last_loss) = (None, Some(why.clone()));
    }

    /// The error at the deadline.
    pub(super) fn error(&self, about: impl Subject) -> Error {
        given_up(self.limit.unwrap_or_default(), self.last_loss.as_ref(), about)
    }
}
