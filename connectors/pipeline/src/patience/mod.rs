//! Decides when a command stops waiting for a node or a channel that is not there, from the events of its receiver or sender.
//!
//! A handle waits for ever by default, since either side may start first. A command that was asked for what is there now gives up on a
//! host that does not answer, a connection that does not come back, or a channel that nobody creates.

mod unreadable;

use std::time::Duration;

use netchan::{Error, ErrorKind, Event, Holder};
use tokio::time::Instant;

use self::unreadable::Unreadable;

/// The limit for a lost connection to come back, where waiting is limited and no time was given.
pub const RECONNECT: Duration = Duration::from_secs(30);
/// The shortest wait for a node on this machine to start: of two programs that start at once in one directory, one may
/// connect before the other listens.
pub const NODE_STARTS: Duration = Duration::from_secs(2);
/// The shortest wait after the holder of the data directory has announced its end. It may be this command's own node, which returns the
/// directory to a standby within about three seconds: a short limit must not end the command for that.
const HANDOVER: Duration = Duration::from_secs(5);

/// The deadline for the connection to a channel.
#[derive(Clone, Debug)]
pub struct Patience {
    /// The limits before the first connection and after it. `None` is for ever.
    first: Option<Duration>,
    later: Option<Duration>,
    was_connected: bool,
    is_local: bool,
    /// The connection goes to the holder of the data directory.
    uses_directory: bool,
    /// That holder is changing.
    is_handed_over: bool,
    /// Several channels are received: a connection is enough, unless a time to wait for one was given.
    is_pattern: bool,
    has_wildcard: bool,
    /// Since when there is no connection or no channel, and why.
    missing: Option<(Instant, Error)>,
    /// The nodes of the cluster that cannot be reached. They may have a channel that all others lack.
    lost_holders: Vec<Holder>,
    /// `None` for a command that follows, which waits for such channels for ever.
    unreadable: Option<Unreadable>,
}

/// What an event means for the wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The wait is over.
    Connected,
    /// There is no connection.
    Lost,
    /// The node lacks the channel.
    NoChannel,
    /// The node is reached, and no channel has matched the pattern yet.
    NoMatch,
}

/// What a command gives up on.
#[derive(Debug)]
pub enum Outage<'a> {
    /// There is no connection or no channel.
    Missing {
        /// The last reason.
        why: &'a Error,
        /// How long it was waited for.
        limit: Duration,
    },
    /// Only channels are left that their node cannot open.
    Unreadable {
        /// The error of the first.
        why: &'a Error,
        /// Their number.
        count: usize,
    },
}

impl Patience {
    /// Waits for `wait` each time. By default it waits for ever for the first connection, or not at all with `fail_fast`. A
    /// connection that was lost may take for ever to come back if the command `follows`, and else 30 s.
    #[must_use]
    pub fn new(target: &str, wait: Option<Duration>, fail_fast: bool, follows: bool) -> Patience {
        let has_wildcard = target.contains('*');
        Patience {
            first: wait.or(fail_fast.then_some(Duration::ZERO)),
            later: wait.or((!follows).then_some(RECONNECT)),
            was_connected: false,
            is_local: false,
            uses_directory: false,
            is_handed_over: false,
            is_pattern: has_wildcard,
            has_wildcard,
            missing: None,
            lost_holders: Vec::new(),
            unreadable: (!follows).then(Unreadable::new),
        }
    }

    /// For a node on this machine, which may just be starting: the first connection may take 2 s in any case.
    #[must_use]
    pub fn local(self, is_local: bool) -> Patience {
        Patience { is_local, uses_directory: is_local, ..self }
    }

    /// For a connection to the program that holds the data directory.
    #[must_use]
    pub fn through_holder(self) -> Patience {
        Patience { uses_directory: true, ..self }
    }

    /// For the receiver of a pattern, even if the pattern is a plain name.
    #[must_use]
    pub fn of_pattern(self) -> Patience {
        Patience { is_pattern: true, ..self }
    }

    /// Takes note of an event that happened at `now`.
    pub fn see(&mut self, event: &Event, now: Instant) -> Option<Change> {
        if let Some(unreadable) = &mut self.unreadable {
            unreadable.see(event, now);
        }
        match event {
            // With a time to wait, a channel must match in that time.
            Event::Connected { .. } if self.is_pattern && !self.was_connected && self.waits() => {
                self.set_missing(self.no_match(), now);
                Some(Change::NoMatch)
            }
            Event::Connected { .. } if !self.is_pattern => None,
            Event::Connected { .. } | Event::Opened { .. } | Event::Resumed { .. } | Event::Joined { .. } => {
                self.set_connected();
                Some(Change::Connected)
            }
            Event::Lost { why, .. } => {
                self.is_handed_over |= self.uses_directory && why.kind() == ErrorKind::Busy;
                self.set_missing(why.clone(), now);
                Some(Change::Lost)
            }
            Event::GoingAway { .. } => {
                self.is_handed_over = self.uses_directory;
                None
            }
            Event::Waiting => {
                self.set_missing(Error::new(ErrorKind::NoChannel, "there is no such channel"), now);
                Some(Change::NoChannel)
            }
            Event::HolderLost { holder, .. }
            | Event::HolderBack { holder, .. }
            | Event::HolderRetired { holder, .. } => {
                self.lost_holders.retain(|lost| lost.node() != holder.node());
                if matches!(event, Event::HolderLost { .. }) && !self.was_connected {
                    self.lost_holders.push(holder.clone());
                }
                if self.missing().is_some_and(|(_, why)| why.kind() == ErrorKind::NoChannel) {
                    self.set_missing(self.no_match(), now);
                }
                None
            }
            _ => None,
        }
    }

    /// A record has arrived, so some channel can still be read.
    pub fn see_record(&mut self) {
        self.unreadable.iter_mut().for_each(Unreadable::see_record);
    }

    /// Ends the wait without an event.
    pub fn set_connected(&mut self) {
        self.was_connected = true;
        self.is_handed_over = false;
        self.missing = None;
    }

    /// Since when there is no connection or no channel, and why.
    #[must_use]
    pub fn missing(&self) -> Option<(Instant, &Error)> {
        self.missing.as_ref().map(|(since, why)| (*since, why))
    }

    /// Returns true if it has had its channel before.
    #[must_use]
    pub fn was_connected(&self) -> bool {
        self.was_connected
    }

    /// See [`local`](Self::local).
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.is_local
    }

    /// See [`of_pattern`](Self::of_pattern).
    #[must_use]
    pub fn is_pattern(&self) -> bool {
        self.is_pattern
    }

    /// When to give up, and on what, unless an event comes first.
    #[must_use]
    pub fn deadline(&self) -> Option<(Instant, Outage<'_>)> {
        self.missing_deadline().or_else(|| self.unreadable_deadline())
    }

    fn missing_deadline(&self) -> Option<(Instant, Outage<'_>)> {
        let (since, why) = self.missing()?;
        let limit = if !self.was_connected {
            let may_be_starting = self.is_local && why.kind() == ErrorKind::Unreachable;
            if may_be_starting { self.first?.max(NODE_STARTS) } else { self.first? }
        } else if self.is_handed_over {
            self.later?.max(HANDOVER)
        } else {
            self.later?
        };
        Some((since.checked_add(limit)?, Outage::Missing { why, limit }))
    }

    /// A full disk gets the time of a missing channel, and another error that of a lost connection.
    fn unreadable_deadline(&self) -> Option<(Instant, Outage<'_>)> {
        let left = self.unreadable.as_ref()?.left()?;
        let limit = if left.why.kind() == ErrorKind::DiskFull { self.first? } else { self.later? };
        let deadline = left.since.checked_add(limit.max(NODE_STARTS))?;
        Some((deadline, Outage::Unreadable { why: left.why, count: left.count }))
    }

    fn no_match(&self) -> Error {
        let unknown = "no node that answers has such a channel";
        let why = match &self.lost_holders[..] {
            [] if self.has_wildcard => "no channel matches".to_owned(),
            [] => "there is no such channel".to_owned(),
            [holder] => format!("{unknown}, and {holder} cannot be reached"),
            [holder, others @ ..] => {
                format!("{unknown}, and {holder} and {} more cannot be reached", others.len())
            }
        };
        Error::new(ErrorKind::NoChannel, why)
    }

    /// Returns true if it waits for a channel that is missing.
    fn waits(&self) -> bool {
        self.first.is_none_or(|first| !first.is_zero())
    }

    fn set_missing(&mut self, why: Error, now: Instant) {
        let since = self.missing.take().map_or(now, |(since, _)| since);
        self.missing = Some((since, why));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lost() -> Event {
        let why = Error::new(ErrorKind::Unreachable, "host: connection refused");
        Event::Lost { why, retry_in: Duration::ZERO }
    }

    fn resumed() -> Event {
        Event::Resumed { at: 0 }
    }

    fn new(wait: Option<u64>, fail_fast: bool, follows: bool) -> Patience {
        Patience::new("x", wait.map(Duration::from_secs), fail_fast, follows)
    }

    /// The deadline, in seconds after the first of these events, which come a second apart.
    fn deadline(mut timeout: Patience, events: &[Event]) -> Option<u64> {
        let start = Instant::now();
        for (event, second) in events.iter().zip(0..) {
            timeout.see(event, start + Duration::from_secs(second));
        }
        timeout.deadline().map(|(deadline, _)| (deadline - start).as_secs())
    }

    #[test]
    fn by_default_it_waits_forever() {
        for events in [vec![], vec![lost()], vec![Event::Waiting], vec![resumed(), lost()]] {
            assert_eq!(deadline(new(None, false, true), &events), None, "{events:?}");
        }
    }

    #[test]
    fn failing_fast_ends_at_the_first_failure_but_lets_a_lost_connection_return() {
        let fail_fast = || new(None, true, false);
        assert_eq!(deadline(fail_fast(), &[lost()]), Some(0));
        assert_eq!(deadline(fail_fast(), &[]), None);
        assert_eq!(deadline(fail_fast(), &[resumed()]), None);
        assert_eq!(deadline(fail_fast(), &[resumed(), lost()]), Some(31), "30 s after the loss");
        assert_eq!(deadline(new(None, true, true), &[resumed(), lost()]), None);
        assert_eq!(deadline(fail_fast().local(true), &[lost()]), Some(2), "a node may be starting");
        assert_eq!(deadline(fail_fast().local(true), &[Event::Waiting]), Some(0));
    }

    #[test]
    fn a_given_limit_holds_before_and_after_and_counts_from_the_first_loss() {
        let given = || new(Some(7), true, false);
        for events in [vec![lost()], vec![Event::Waiting], vec![lost(), lost()], vec![Event::Waiting, lost()]]
        {
            assert_eq!(deadline(given(), &events), Some(7), "{events:?}");
        }
        assert_eq!(deadline(given(), &[resumed(), lost(), lost()]), Some(8));
        assert_eq!(deadline(given(), &[lost(), resumed()]), None);
    }
}
