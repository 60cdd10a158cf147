//! The time that a publisher has gone without its node. Those that share a connection each have their own.

use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::limits::PEER_TIMEOUT;

use crate::client::reconnect::{GiveUp, Reconnect, given_up};
use crate::error::{Error, Subject};

/// The time within which a node that reads its connection shows that it is alive.
const JOIN_TIME: Duration = Duration::from_secs(5);
/// A publisher that has nothing to send looks this often whether a task has begun to wait for its node. Only records and requests wake
/// it, since a wake-up for each wait would slow down senders that have a connection.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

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
    /// It has nothing to send, so its time does not run.
    is_resting: bool,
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
        if self.is_resting {
            return None;
        }
        let (since, limit) = self.unreachable_since.zip(self.limit)?;
        let time = if link.is_connecting() { limit.max(self.step_time) } else { limit };
        Some(link.last_step().map_or(since, |step| step.max(since)).plus(time))
    }

    /// Returns true if it has a limit, and no node.
    pub(super) fn may_give_up(&self) -> bool {
        self.limit.is_some() && self.unreachable_since.is_some()
    }

    /// Stops its time. Returns when to look again whether it needs the node.
    pub(super) fn rest(&mut self, now: Instant) -> Instant {
        self.is_resting = true;
        now.plus(LOOK_INTERVAL)
    }

    /// Lets its time begin anew, if it has rested. Returns true if so.
    pub(super) fn end_rest(&mut self, now: Instant) -> bool {
        let has_rested = std::mem::take(&mut self.is_resting);
        if has_rested {
            self.unreachable_since = Some(now);
        }
        has_rested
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
