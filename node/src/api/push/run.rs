//! Lists the matching logs, and runs their copies side by side in one task. A copy that fails holds up no other.

use std::collections::{BTreeSet, VecDeque};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use netchan_proto::{ChannelName, Instant, LogId, LogInfo, Offset};

use super::finished::Finished;
use super::log::lost_at_hub;
use super::{Class, Push};
use crate::client::publisher::Publisher;
use crate::driver::{BoxFuture, Runtime};
use crate::error::{Error, ErrorCause, ErrorKind};
use crate::target::{Names, meant_by};
use crate::wake::lock;

/// The pause between two looks for new channels. Only a channel's first record waits for it.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// The first and the longest pause before a push that follows tries a failed channel again. Most causes need a person.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(60)];
/// The pause before the same error of a channel is reported again, so that the attempts do not fill a device's log.
const REPORT_PAUSE: Duration = Duration::from_secs(600);
/// Logs that a push follows at the same time. Each keeps its place until it is sealed or deleted.
const MAX_FOLLOWED: usize = 1024;
/// Logs that are copied at the same time otherwise. Few are enough, since each copy ends and makes room for the next.
const MAX_AT_ONCE: usize = 32;

pub(super) async fn run<Rt: Runtime>(push: Arc<Push<Rt>>) -> Result<u64, Error> {
    // Both come before the first list, so that no channel falls between them and it.
    push.renew_hold().await;
    let mut reporter = push.first_deletions().await?;
    let listing: BoxFuture<_> = Box::pin(list(Arc::clone(&push), BTreeSet::new()));
    let mut copies = Copies {
        push: Arc::clone(&push),
        listing: Some(listing),
        known: BTreeSet::new(),
        last: Vec::new(),
        unreadable: BTreeSet::new(),
        waiting: VecDeque::new(),
        running: Vec::new(),
        finished: Finished::default(),
        failure: None,
    };
    if push.options.follows {
        let mut reporting = pin!(push.follow_deletions(reporter));
        return poll_fn(|cx| {
            let _ = reporting.as_mut().poll(cx);
            copies.poll(cx)
        })
        .await;
    }
    let copied = poll_fn(|cx| copies.poll(cx)).await;
    if copied.as_ref().is_err_and(|error| push.class_of(error) == Class::Fatal) {
        return copied;
    }
    let fetched = push.fetch_deletions(&mut reporter).await;
    let reported = push.report_fetched(&mut reporter).await;
    copied.and_then(|records| fetched.and(reported).map(|()| records))
}

/// A log that has ended and its sender, unless it was not copied at all.
type Copied = Result<Option<(LogInfo, Publisher)>, Error>;

/// The channels that match.
#[derive(Default)]
struct Listed {
    logs: Vec<LogInfo>,
    unreadable: Vec<Error>,
}

struct Copies<Rt: Runtime> {
    push: Arc<Push<Rt>>,
    /// `None` once a push that does not follow has its list.
    listing: Option<BoxFuture<Result<Listed, Error>>>,
    /// The logs of the last list that wait, run or are done.
    known: BTreeSet<LogId>,
    /// All logs of the last list.
    last: Vec<LogInfo>,
    /// The channels of the last list that could not be opened. They are reported.
    unreadable: BTreeSet<ChannelName>,
    waiting: VecDeque<LogInfo>,
    running: Vec<(LogId, BoxFuture<Copied>)>,
    finished: Finished,
    /// The first error of a channel.
    failure: Option<Error>,
}

impl<Rt: Runtime> Copies<Rt> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<u64, Error>> {
        while let Some(Poll::Ready(listed)) = self.listing.as_mut().map(|listing| listing.as_mut().poll(cx)) {
            let Listed { mut logs, unreadable } = listed?;
            self.on_unreadable(unreadable);
            // Such a log is not deleted, so it stays as it was last seen.
            logs.extend(self.last.iter().filter(|log| self.unreadable.contains(&log.name)).cloned());
            self.last.clone_from(&logs);
            self.add(logs);
        }
        let most = if self.push.options.follows { MAX_FOLLOWED } else { MAX_AT_ONCE };
        let mut index = 0;
        loop {
            while self.running.len() < most
                && let Some(log) = self.waiting.pop_front()
            {
                lock(&self.push.progress).running.insert(log.id);
                self.running.push((log.id, Box::pin(copy_again_and_again(Arc::clone(&self.push), log))));
            }
            let Some((_, copy)) = self.running.get_mut(index) else { break };
            let Poll::Ready(copied) = copy.as_mut().poll(cx) else {
                index += 1;
                continue;
            };
            let (log, _) = self.running.swap_remove(index);
            lock(&self.push.progress).running.remove(&log);
            match copied {
                Err(error) if self.push.class_of(&error) == Class::Fatal => return Poll::Ready(Err(error)),
                Err(error) if self.failure.is_some() => self.push.report(error),
                Err(error) => self.failure = Some(error),
                Ok(Some((log, sender))) if self.push.options.follows => self.finished.add(log, sender),
                Ok(_) => {}
            }
        }
        if self.listing.is_some() || !self.running.is_empty() {
            return Poll::Pending;
        }
        Poll::Ready(self.failure.take().map_or(Ok(self.push.sent.load(Ordering::Relaxed)), Err))
    }

    /// Reports each channel when it becomes unreadable. A push that does not follow fails with the first, after it has copied the others.
    fn on_unreadable(&mut self, errors: Vec<Error>) {
        let names = errors.iter().filter_map(Error::channel).cloned().collect();
        let reported = std::mem::replace(&mut self.unreadable, names);
        for error in errors {
            if !self.push.options.follows && self.failure.is_none() {
                self.failure = Some(error);
            } else if !error.channel().is_some_and(|name| reported.contains(name)) {
                self.push.report(error);
            }
        }
    }

    /// Queues the new logs of a list, and asks for the next one.
    fn add(&mut self, mut logs: Vec<LogInfo>) {
        let listed: BTreeSet<LogId> = logs.iter().map(|log| log.id).collect();
        // The codec of a log is certain only with its first record.
        logs.retain(|log| log.next > Offset::ZERO);
        let earlier = std::mem::replace(&mut self.known, logs.iter().map(|log| log.id).collect());
        self.waiting.retain(|log| listed.contains(&log.id));
        let (push, before) = (Arc::clone(&self.push), self.waiting.len());
        // An older source leaves out a log that it cannot open for the moment. Its copy goes on, and a second one would fight with that.
        let is_running = |log: &LogInfo| self.running.iter().any(|(id, _)| *id == log.id);
        self.waiting.extend(logs.into_iter().filter(|log| !earlier.contains(&log.id) && !is_running(log)));
        self.listing = None;
        if push.options.follows {
            if (before + self.running.len()..self.waiting.len() + self.running.len())
                .contains(&(MAX_FOLLOWED * 4 / 5))
            {
                tracing::warn!(pattern = %push.pattern, "a push has reached 80 % of its limit of {MAX_FOLLOWED} channels");
            }
            if self.waiting.len() > before && self.waiting.len() + self.running.len() > MAX_FOLLOWED {
                let text = format!(
                    "only {MAX_FOLLOWED} channels are pushed at a time; the others wait until some are sealed or deleted"
                );
                push.report(Error::new(ErrorKind::Full, text).of(&push.pattern));
            }
            self.waiting.extend(self.finished.take_due(&self.known, push.runtime.now()));
            lock(&push.progress).set_listed(&listed);
            self.listing = Some(Box::pin(async move {
                push.runtime.pause(INTERVAL).await;
                push.save_cursors().await;
                push.renew_hold().await;
                list(push, listed).await
            }));
        }
    }
}

/// Lists the matching logs. New ones get their cursors at once, even without a record: an older source has no pattern cursors.
async fn list<Rt: Runtime>(push: Arc<Push<Rt>>, known: BTreeSet<LogId>) -> Result<Listed, Error> {
    let names = Names::Prefix(Names::Pattern(push.pattern.clone()).prefix());
    let entries =
        push.patiently(|| Arc::clone(&push.runtime).channels(names.clone(), push.source.clone())).await?;
    let is_meant = meant_by(&push.pattern);
    let mut listed = Listed::default();
    for entry in entries {
        match entry {
            Ok(log) if is_meant(&log.name) => listed.logs.push(log),
            Err(error) if error.channel().is_some_and(&is_meant) => listed.unreadable.push(error),
            _ => {}
        }
    }
    if listed.logs.is_empty()
        && listed.unreadable.is_empty()
        && !push.options.follows
        && !push.has_matched_deleted().await?
    {
        return Err(Error::new(ErrorKind::NoChannel, format!("no channel matches {}", push.pattern)));
    }
    for log in listed.logs.iter().filter(|log| !known.contains(&log.id)) {
        let _ = push.open_cursor(log).await; // the log's copy reports a refusal
    }
    Ok(listed)
}

/// Copies a log until it ends, or another attempt is of no use.
async fn copy_again_and_again<Rt: Runtime>(push: Arc<Push<Rt>>, log: LogInfo) -> Copied {
    let mut reported: Option<(ErrorKind, Instant)> = None;
    let ([shortest, longest], mut pause, mut is_loss_told) = (RETRY_PAUSES, Duration::ZERO, false);
    loop {
        let began = push.runtime.now();
        let error = match push.copy(&log, &mut is_loss_told).await {
            Ok(sender) => return Ok(sender.map(|sender| (log, sender))),
            Err(error) if error.kind() == ErrorKind::Deleted && push.options.follows => {
                let text = format!("{error}; the records that are still here are sent again");
                error.with_text(text)
            }
            Err(error) => error,
        };
        is_loss_told |= error.kind() == ErrorKind::Deleted;
        pause = match error.kind() {
            kind if kind == ErrorKind::OtherLog || error.why() == Some(ErrorCause::RecordsLost) => {
                if !std::mem::replace(&mut is_loss_told, true) {
                    push.report(lost_at_hub(error.channel().unwrap_or(&log.name)));
                }
                INTERVAL
            }
            _ if push.class_of(&error) == Class::Fatal => return Err(error),
            // The last push before the end may run beside one that follows, and goes first.
            ErrorKind::Superseded if !push.options.follows => INTERVAL,
            _ if !push.options.follows => return Err(error),
            kind => {
                let now = push.runtime.now();
                if reported.is_none_or(|(earlier, at)| earlier != kind || now.since(at) >= REPORT_PAUSE) {
                    reported = Some((kind, now));
                    push.report(error);
                }
                if now.since(began) > longest { shortest } else { (pause * 2).clamp(shortest, longest) }
            }
        };
        push.runtime.pause(pause).await;
    }
}
