//! How long `netchan` waits for a node or a channel that is not there.
//!
//! The library itself waits forever, since either side may start first. The program stops waiting for a host that does not answer,
//! a `--via` command that ends or a channel that nobody creates, if it was asked for what is there now.

use std::future::pending;
use std::path::PathBuf;
use std::time::Duration;

use netchan::{Error, ErrorKind, Event};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::connect::holder;
use crate::connect::unreadable::Unreadable;
use crate::terminal::events::reason;
use crate::terminal::status::Status;
use crate::terminal::units::{age, counted};

/// The limit for a lost connection to come back, where waiting is limited and `--wait` was not given.
pub(crate) const RECONNECT: Duration = Duration::from_secs(30);
/// The shortest wait for a node on this machine to start: of two programs that start at once in one directory, one may
/// connect before the other listens.
const NODE_STARTS: Duration = Duration::from_secs(2);
/// The shortest wait after the holder of the data directory has announced its end. It may be this command's own node, which returns the
/// directory to `serve` within about three seconds: a short `--wait` must not end the command for that.
const HANDOVER: Duration = Duration::from_secs(5);
/// How long a channel may be missing before that is reported: a script may start its sender just after the receiver.
const SENDER_STARTS: Duration = Duration::from_secs(1);
/// How often to say that there is still no connection or no channel.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// Time without an answer after which a warning is printed. A node on this machine answers within much less.
const ANSWER: Duration = Duration::from_secs(1);

/// A deadline for the connection to a channel, moved by the events of its receiver or sender.
#[derive(Clone, Debug)]
pub(crate) struct ConnectTimeout {
    /// The limits before the first connection and after it. `None`: forever.
    first: Option<Duration>,
    later: Option<Duration>,
    was_connected: bool,
    is_local: bool,
    /// The connection goes to the holder of the data directory, and that is changing.
    uses_directory: bool,
    is_handed_over: bool,
    /// Several channels are received: a connection is enough, unless a time to wait for one was given.
    is_pattern: bool,
    /// Since when there is no connection or no channel, and why.
    missing: Option<(Instant, Error)>,
    /// `None` for a command that follows, which waits for such channels for ever.
    unreadable: Option<Unreadable>,
    /// When to say that there is no connection or no channel.
    report_at: Option<Instant>,
    was_reported: bool,
    silent_owner: Option<SilentOwner>,
    /// As the user named it.
    target: String,
    /// Added to the message that there is no channel.
    advice: String,
}

/// News from a receiver that a library holds.
pub(crate) enum Seen {
    Event(Event),
    /// Until these are handled, nothing waits for the connection.
    Records,
}

/// Another program has the data directory open, and has not answered yet.
#[derive(Clone, Debug)]
struct SilentOwner {
    dir: PathBuf,
    /// When to warn that it hangs, or is no node.
    warn_at: Instant,
}

impl ConnectTimeout {
    /// Waits for `wait` each time. By default it waits forever for the first connection, or not at all with `fail_fast`; a
    /// connection that was lost may take forever to come back if it `follows`, else 30 s.
    pub(crate) fn new(
        target: &str,
        wait: Option<Duration>,
        fail_fast: bool,
        follows: bool,
    ) -> ConnectTimeout {
        let (first, later) = match wait {
            Some(_) => (wait, wait),
            None => (fail_fast.then_some(Duration::ZERO), (!follows).then_some(RECONNECT)),
        };
        ConnectTimeout {
            first,
            later,
            was_connected: false,
            is_local: false,
            uses_directory: false,
            is_handed_over: false,
            is_pattern: target.contains('*'),
            missing: None,
            unreadable: (!follows).then(Unreadable::new),
            report_at: None,
            was_reported: false,
            silent_owner: None,
            target: target.to_owned(),
            advice: String::new(),
        }
    }

    /// For a node on this machine, which may just be starting: the first connection may take 2 s in any case.
    pub(crate) fn local(mut self, is_local: bool) -> ConnectTimeout {
        (self.is_local, self.uses_directory) = (is_local, is_local);
        self
    }

    /// For the receiver of a pattern, even if the pattern is a plain name.
    pub(crate) fn of_pattern(self) -> ConnectTimeout {
        ConnectTimeout { is_pattern: true, ..self }
    }

    /// Adds advice to the message that there is no channel.
    pub(crate) fn advise(self, advice: String) -> ConnectTimeout {
        ConnectTimeout { advice, ..self }
    }

    /// Another program has `dir` open: [`expired`](Self::expired) warns once if it does not answer soon.
    pub(crate) fn warn_if_silent(mut self, dir: PathBuf) -> ConnectTimeout {
        self.silent_owner = Some(SilentOwner { dir, warn_at: Instant::now() + ANSWER });
        self.uses_directory = true;
        self
    }

    /// Takes note of an event that happened at `now`.
    pub(crate) fn see(&mut self, event: &Event, now: Instant) {
        if let Some(unreadable) = &mut self.unreadable {
            unreadable.see(event, now);
        }
        if matches!(
            event,
            Event::Connected { .. } | Event::Opened { .. } | Event::Resumed { .. } | Event::Waiting
        ) {
            self.silent_owner = None;
        }
        let has_other_reason = match event {
            Event::Lost { .. } => self.is_channel_missing(),
            Event::Waiting => !self.is_channel_missing(),
            Event::Connected { .. } => self.is_pattern && !self.is_channel_missing(),
            _ => false,
        };
        if has_other_reason {
            // The next report is not to wait for its minute.
            self.report_at = None;
        }
        match event {
            // With a time to wait, a channel must match in that time.
            Event::Connected { .. } if self.is_pattern && !self.was_connected && self.waits() => {
                self.report_at.get_or_insert(now + NODE_STARTS);
                let why =
                    if self.target.contains('*') { "no channel matches" } else { "there is no such channel" };
                self.set_missing(Error::new(ErrorKind::NoChannel, why), now);
            }
            Event::Connected { .. } if self.is_pattern => self.set_connected(),
            Event::Opened { .. } | Event::Resumed { .. } | Event::Joined { .. } => self.set_connected(),
            Event::Lost { why, .. } => {
                self.is_handed_over |= self.uses_directory && why.kind() == ErrorKind::Busy;
                // Most lost connections are back soon, and a node on this machine may be starting.
                let is_brief = self.was_connected || self.is_local || self.silent_owner.is_some();
                self.report_at.get_or_insert(if is_brief { now + NODE_STARTS } else { now });
                self.set_missing(why.clone(), now);
            }
            Event::GoingAway { .. } => self.is_handed_over = self.uses_directory,
            Event::Waiting => {
                self.report_at.get_or_insert(now + SENDER_STARTS);
                self.set_missing(Error::new(ErrorKind::NoChannel, "there is no such channel"), now);
            }
            _ => {}
        }
    }

    /// Returns true if the node has answered that it has no such channel.
    pub(crate) fn is_channel_missing(&self) -> bool {
        self.missing.as_ref().is_some_and(|(_, why)| why.kind() == ErrorKind::NoChannel)
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.missing.is_none()
    }

    pub(crate) fn is_local(&self) -> bool {
        self.is_local
    }

    /// Whether it waits for a channel that is missing.
    fn waits(&self) -> bool {
        self.first.is_none_or(|first| !first.is_zero())
    }

    fn advice_for(&self, why: &Error) -> &str {
        if why.kind() == ErrorKind::NoChannel { &self.advice } else { "" }
    }

    fn set_connected(&mut self) {
        (self.was_connected, self.missing, self.report_at) = (true, None, None);
        self.is_handed_over = false;
    }

    fn set_missing(&mut self, why: Error, now: Instant) {
        let since = self.missing.take().map_or(now, |(since, _)| since);
        self.missing = Some((since, why));
    }

    fn limit(&self) -> Option<Duration> {
        let may_start = |(_, why): &(Instant, Error)| self.is_local && why.kind() == ErrorKind::Unreachable;
        match self.missing.as_ref().is_some_and(may_start) {
            _ if self.was_connected && self.is_handed_over => self.later.map(|later| later.max(HANDOVER)),
            _ if self.was_connected => self.later,
            true => self.first.map(|first| first.max(NODE_STARTS)),
            false => self.first,
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let (since, _) = self.missing.as_ref()?;
        since.checked_add(self.limit()?)
    }

    /// Ready at the deadline, with the last reason why there is no connection. Until then it says on stderr that there is none:
    /// at once (unless `status` is quiet), and then once a minute. Cancel safe.
    pub(crate) async fn expired(&mut self, status: Status) -> anyhow::Error {
        if self.missing.is_none() {
            self.report_connected(status);
        }
        loop {
            let silent_at = self.silent_owner.as_ref().map(|owner| owner.warn_at);
            let Some(report_at) = silent_at.into_iter().chain(self.report_at).min() else {
                return self.at_deadline().await;
            };
            tokio::select! {
                biased;
                error = self.at_deadline() => return error,
                () = sleep_until(report_at) => self.report(status),
            }
        }
    }

    /// Runs `work`, which passes on the `events` of its connection.
    ///
    /// # Errors
    /// That of [`expired`](Self::expired).
    pub(crate) async fn limit_waits_of<T>(
        &mut self,
        work: impl Future<Output = T>,
        events: &mut mpsc::UnboundedReceiver<Seen>,
        status: Status,
    ) -> anyhow::Result<T> {
        let mut work = std::pin::pin!(work);
        let done = loop {
            tokio::select! {
                biased;
                done = &mut work => break done,
                Some(seen) = events.recv() => self.note(seen),
                error = self.expired(status) => return Err(error),
            }
        };
        while let Ok(seen) = events.try_recv() {
            self.note(seen);
        }
        Ok(done)
    }

    fn note(&mut self, seen: Seen) {
        match seen {
            Seen::Event(event) => self.see(&event, Instant::now()),
            Seen::Records => {
                self.set_connected();
                self.unreadable.iter_mut().for_each(Unreadable::see_record);
            }
        }
    }

    /// A record has arrived. The events that tell of its connection may wait behind many more.
    pub(crate) fn see_record(&mut self, status: Status) {
        self.unreadable.iter_mut().for_each(Unreadable::see_record);
        if self.was_reported {
            self.set_connected();
            self.report_connected(status);
        }
    }

    /// Says that the wait is over, if it was reported.
    pub(crate) fn report_connected(&mut self, status: Status) {
        if std::mem::take(&mut self.was_reported) && !status.is_verbose() {
            status.tell(format_args!("{}: connected", self.target));
        }
    }

    fn report(&mut self, status: Status) {
        self.report_at = Some(Instant::now() + REPORT_INTERVAL);
        if let Some(SilentOwner { dir, .. }) = self.silent_owner.take() {
            status.warn(format_args!(
                "{} has {} open and does not answer: waiting for it",
                holder::name(&dir),
                dir.display()
            ));
        } else if let Some((since, why)) = &self.missing {
            if status.is_quiet() && since.elapsed() < REPORT_INTERVAL && why.kind() != ErrorKind::DiskFull {
                self.report_at = Some(*since + REPORT_INTERVAL);
                return;
            }
            self.was_reported = true;
            // Status lines report each attempt, but not what to do, nor that nothing matches a pattern.
            let advice = self.advice_for(why);
            if status.is_verbose() && advice.is_empty() && !(self.is_pattern && self.is_channel_missing()) {
                return;
            }
            let why_text = reason(why, &self.target);
            match why.kind() {
                ErrorKind::NoChannel => {
                    let text = format!("{}: {why_text}; waiting for one{advice}", self.target);
                    if status.is_quiet() { status.warn(text) } else { status.tell(text) }
                }
                _ => status.warn(format_args!("{}: {why_text}; retrying", self.target)),
            }
        }
    }

    async fn at_deadline(&self) -> anyhow::Error {
        match (self.deadline(), &self.missing, self.limit()) {
            (Some(deadline), Some((_, why)), Some(limit)) => {
                sleep_until(deadline).await;
                let (target, text) = (&self.target, reason(why, &self.target));
                let text = if limit.is_zero() {
                    format!("{target}: {text}; to wait for it, add --wait 30s")
                } else {
                    let advice = self.advice_for(why);
                    format!("{target}: {text}; waited {} for it{advice}", age(limit))
                };
                match why.kind() {
                    // The error selects a hint.
                    ErrorKind::Unreachable => why.clone().with_text(text).into(),
                    _ => anyhow::Error::msg(text),
                }
            }
            _ => self.at_unreadable_deadline().await,
        }
    }

    /// Ready when only channels are left that cannot be opened. A full disk gets the time of a missing channel, and another error that of
    /// a lost connection.
    async fn at_unreadable_deadline(&self) -> anyhow::Error {
        let Some(left) = self.unreadable.as_ref().and_then(Unreadable::left) else { return pending().await };
        let limit = if left.why.kind() == ErrorKind::DiskFull { self.first } else { self.later };
        let Some(deadline) = limit.and_then(|limit| left.since.checked_add(limit.max(NODE_STARTS))) else {
            return pending().await;
        };
        sleep_until(deadline).await;
        let count = counted(left.count as u64, "channel");
        anyhow::anyhow!("{}: {count} cannot be read ({}); to wait longer, use --wait", self.target, left.why)
    }
}

/// Runs `work`, for any length of time if `wait` is `None` or 0.
///
/// # Errors
/// The node has been silent for the time of `wait`.
pub(crate) async fn answered<T>(
    target: &str,
    wait: Option<Duration>,
    work: impl Future<Output = T>,
) -> anyhow::Result<T> {
    let wait = wait.filter(|wait| !wait.is_zero()).unwrap_or(Duration::MAX);
    let done = netchan::unless_silent(Some(wait), work).await;
    done.ok_or_else(|| anyhow::anyhow!("{target}: no answer; waited {} for it", age(wait)))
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

    fn new(wait: Option<u64>, fail_fast: bool, follows: bool) -> ConnectTimeout {
        ConnectTimeout::new("x", wait.map(Duration::from_secs), fail_fast, follows)
    }

    /// The deadline, in seconds after the first of these events, which come a second apart.
    fn deadline(mut timeout: ConnectTimeout, events: &[Event]) -> Option<u64> {
        let start = Instant::now();
        for (event, second) in events.iter().zip(0..) {
            timeout.see(event, start + Duration::from_secs(second));
        }
        timeout.deadline().map(|deadline| (deadline - start).as_secs())
    }

    #[test]
    fn an_outage_during_the_wait_for_a_channel_is_reported_soon() {
        let (mut timeout, now) = (new(None, false, true), Instant::now());
        timeout.see(&Event::Waiting, now);
        timeout.report(Status::new(false, false));
        timeout.see(&lost(), now);
        assert_eq!(timeout.report_at, Some(now));
    }

    #[test]
    fn a_channel_that_is_missing_after_an_outage_is_reported_soon() {
        let (mut timeout, now) = (new(None, false, true), Instant::now());
        timeout.see(&lost(), now);
        timeout.report(Status::new(false, false));
        timeout.see(&Event::Waiting, now);
        assert_eq!(timeout.report_at, Some(now + SENDER_STARTS));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_is_down_is_reported_at_once_and_then_each_minute() {
        let (mut timeout, began) = (new(None, false, true), Instant::now());
        timeout.see(&lost(), began);
        for minutes in 1..=3 {
            let before_next = began + REPORT_INTERVAL * minutes - Duration::from_secs(1);
            assert!(
                tokio::time::timeout_at(before_next, timeout.expired(Status::new(false, false)))
                    .await
                    .is_err()
            );
            assert!(timeout.was_reported);
            assert_eq!(timeout.report_at, Some(began + REPORT_INTERVAL * minutes));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_holder_that_does_not_listen_yet_has_a_second_to_answer() {
        let mut timeout = new(None, false, true).warn_if_silent("data".into());
        timeout.see(&lost(), Instant::now());
        for has_warned in [false, true] {
            let expired = timeout.expired(Status::new(false, false));
            assert!(tokio::time::timeout(ANSWER * 3 / 4, expired).await.is_err());
            assert_eq!(timeout.silent_owner.is_none(), has_warned);
        }
    }

    #[test]
    fn quiet_reports_only_a_long_outage() {
        for (outage, is_reported) in [(NODE_STARTS, false), (REPORT_INTERVAL, true)] {
            let mut timeout = new(None, false, true);
            timeout.see(&lost(), Instant::now() - outage);
            timeout.report(Status::new(false, true));
            assert_eq!(timeout.was_reported, is_reported);
        }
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
