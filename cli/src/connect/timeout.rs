//! Tells the user that `netchan` waits for a node or a channel, and why it has given up. The library's [`Patience`] decides when.

use std::future::pending;
use std::path::PathBuf;
use std::time::Duration;

use netchan::{Error, ErrorKind, Event};
use netchan_pipeline::patience::{Change, NODE_STARTS, Outage, Patience};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::connect::holder;
use crate::terminal::events::reason;
use crate::terminal::status::Status;
use crate::terminal::units::{age, counted};

/// How long a channel may be missing before that is reported: a script may start its sender just after the receiver.
const SENDER_STARTS: Duration = Duration::from_secs(1);
/// How often to say that there is still no connection or no channel.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// Time without an answer after which a warning is printed. A node on this machine answers within much less.
const ANSWER: Duration = Duration::from_secs(1);

/// A deadline for the connection to a channel, moved by the events of its receiver or sender.
#[derive(Clone, Debug)]
pub(crate) struct ConnectTimeout {
    patience: Patience,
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
    /// See [`Patience::new`].
    pub(crate) fn new(
        target: &str,
        wait: Option<Duration>,
        fail_fast: bool,
        follows: bool,
    ) -> ConnectTimeout {
        ConnectTimeout {
            patience: Patience::new(target, wait, fail_fast, follows),
            report_at: None,
            was_reported: false,
            silent_owner: None,
            target: target.to_owned(),
            advice: String::new(),
        }
    }

    /// See [`Patience::local`].
    pub(crate) fn local(self, is_local: bool) -> ConnectTimeout {
        ConnectTimeout { patience: self.patience.local(is_local), ..self }
    }

    /// See [`Patience::of_pattern`].
    pub(crate) fn of_pattern(self) -> ConnectTimeout {
        ConnectTimeout { patience: self.patience.of_pattern(), ..self }
    }

    /// Adds advice to the message that there is no channel.
    pub(crate) fn advise(self, advice: String) -> ConnectTimeout {
        ConnectTimeout { advice, ..self }
    }

    /// Another program has `dir` open: [`expired`](Self::expired) warns once if it does not answer soon.
    pub(crate) fn warn_if_silent(self, dir: PathBuf) -> ConnectTimeout {
        let silent_owner = Some(SilentOwner { dir, warn_at: Instant::now() + ANSWER });
        ConnectTimeout { patience: self.patience.through_holder(), silent_owner, ..self }
    }

    /// Takes note of an event that happened at `now`.
    pub(crate) fn see(&mut self, event: &Event, now: Instant) {
        if matches!(
            event,
            Event::Connected { .. } | Event::Opened { .. } | Event::Resumed { .. } | Event::Waiting
        ) {
            self.silent_owner = None;
        }
        let was_channel_missing = self.is_channel_missing();
        let Some(change) = self.patience.see(event, now) else { return };
        // Most lost connections are back soon, and a node on this machine may be starting.
        let may_be_brief = self.patience.was_connected() || self.is_local() || self.silent_owner.is_some();
        let pause = match change {
            Change::Connected => {
                self.report_at = None;
                return;
            }
            Change::Lost if may_be_brief => NODE_STARTS,
            Change::Lost => Duration::ZERO,
            Change::NoChannel => SENDER_STARTS,
            Change::NoMatch => NODE_STARTS,
        };
        let has_other_reason =
            if change == Change::Lost { was_channel_missing } else { !was_channel_missing };
        // Its report is not to wait for the next minute.
        if has_other_reason || self.report_at.is_none() {
            self.report_at = Some(now + pause);
        }
    }

    /// Returns true if the node has answered that it has no such channel.
    pub(crate) fn is_channel_missing(&self) -> bool {
        self.patience.missing().is_some_and(|(_, why)| why.kind() == ErrorKind::NoChannel)
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.patience.missing().is_none()
    }

    pub(crate) fn is_local(&self) -> bool {
        self.patience.is_local()
    }

    fn advice_for(&self, why: &Error) -> &str {
        if why.kind() == ErrorKind::NoChannel { &self.advice } else { "" }
    }

    fn set_connected(&mut self) {
        self.patience.set_connected();
        self.report_at = None;
    }

    /// Ready at the deadline, with the last reason why there is no connection. Until then it says on stderr that there is none:
    /// at once (unless `status` is quiet), and then once a minute. Cancel safe.
    pub(crate) async fn expired(&mut self, status: Status) -> anyhow::Error {
        if self.is_connected() {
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
                self.patience.see_record();
            }
        }
    }

    /// A record has arrived. The events that tell of its connection may wait behind many more.
    pub(crate) fn see_record(&mut self, status: Status) {
        self.patience.see_record();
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
        } else if let Some((since, why)) = self.patience.missing() {
            if status.is_quiet() && since.elapsed() < REPORT_INTERVAL && why.kind() != ErrorKind::DiskFull {
                self.report_at = Some(since + REPORT_INTERVAL);
                return;
            }
            self.was_reported = true;
            // Status lines report each attempt, but not what to do, nor that nothing matches a pattern.
            let advice = self.advice_for(why);
            if status.is_verbose()
                && advice.is_empty()
                && !(self.patience.is_pattern() && self.is_channel_missing())
            {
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
        let Some((deadline, outage)) = self.patience.deadline() else { return pending().await };
        sleep_until(deadline).await;
        match outage {
            Outage::Missing { why, limit } => self.given_up(why, limit),
            Outage::Unreadable { why, count } => {
                let count = counted(count as u64, "channel");
                anyhow::anyhow!("{}: {count} cannot be read ({why}); to wait longer, use --wait", self.target)
            }
        }
    }

    fn given_up(&self, why: &Error, limit: Duration) -> anyhow::Error {
        let target = &self.target;
        let text = reason(why, target);
        let text = if limit.is_zero() {
            format!("{target}: {text}; to wait for it, add --wait 30s")
        } else {
            format!("{target}: {text}; waited {} for it{}", age(limit), self.advice_for(why))
        };
        match why.kind() {
            // The error selects a hint.
            ErrorKind::Unreachable => why.clone().with_text(text).into(),
            _ => anyhow::Error::msg(text),
        }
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

    fn new(wait: Option<u64>, fail_fast: bool, follows: bool) -> ConnectTimeout {
        ConnectTimeout::new("x", wait.map(Duration::from_secs), fail_fast, follows)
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
}
