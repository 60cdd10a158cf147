//! The logs of a worker that has many, by their ids.
//!
//! A log is attached to one [`Link`], or else parked here. It keeps its queue meanwhile, so the program's jobs and answers survive a
//! move to another connection, or to another member that serves the same log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::limits::{ANSWER_PATIENCE, MAX_WORKER_LOGS};
use netchan_proto::wire::Work;
use netchan_proto::{ChannelName, Instant, LogId, Partitions};

use super::Pool;
use super::link::Link;
use super::log_worker::LogWorker;
use super::selection::Selection;
use crate::client::jobs::Role;
use crate::client::jobs::backlog::Backlog;
use crate::client::jobs::stream::{JobStream, StreamEnd};
use crate::client::jobs::worker::{WorkQueue, WorkerRole};
use crate::client::receiver::Wanted;
use crate::error::{Error, ErrorKind};
use crate::event::{Event, Events};

/// The pause before a log is opened again after its stream was lost, and after it was refused.
const LOST_PAUSE: Duration = Duration::from_millis(250);
const REFUSED_PAUSE: Duration = Duration::from_secs(30);
/// How long the answers for a log are kept whose node is away.
const KEEP_TIME: Duration = Duration::from_secs(600);

/// How a worker works on each of its logs.
#[derive(Debug)]
pub(crate) struct LogOptions {
    /// Without the channel's name.
    pub(crate) work: Work,
    pub(crate) content: Option<Wanted>,
    /// See [`WorkQueue::new`].
    pub(crate) number: u64,
    pub(crate) follows: bool,
    /// The logs are the partitions of one channel: the worker ends with them, or with an error of one.
    pub(crate) is_one_channel: bool,
}

/// The logs of a worker. Dropped, the worker has ended.
#[derive(Debug)]
pub(crate) struct Logs {
    pub(crate) options: LogOptions,
    pub(crate) pool: Arc<Pool>,
    pub(crate) events: Events,
    /// Those that are attached or parked.
    known: BTreeSet<LogId>,
    parked: Vec<LogWorker>,
    /// Those that are not opened again. A worker that never ends forgets them at each turn.
    finished: BTreeSet<LogId>,
    partitions: Option<Partitions>,
    /// How many there were.
    count: u64,
    is_over_limit: bool,
    /// What the worker ends with.
    failure: Option<Error>,
}

impl Logs {
    pub(crate) fn new(options: LogOptions, pool: Arc<Pool>, events: Events) -> Logs {
        let (known, finished) = (BTreeSet::new(), BTreeSet::new());
        Logs {
            options,
            pool,
            events,
            known,
            parked: Vec::new(),
            finished,
            partitions: None,
            count: 0,
            is_over_limit: false,
            failure: None,
        }
    }

    /// Whether there has been a log.
    pub(crate) fn has_found(&self) -> bool {
        self.count > 0
    }

    /// Whether there is no log now.
    pub(crate) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Whether the partitions of the one channel are all finished, or one has failed.
    pub(crate) fn is_channel_over(&self) -> bool {
        let count = self.partitions.map_or(1, Partitions::get);
        let is_finished = self.is_empty() && self.finished.len() >= usize::from(count);
        self.options.is_one_channel && (is_finished || self.failure.is_some())
    }

    /// Notes an error for the end.
    fn fail(&mut self, error: Error) {
        self.failure.get_or_insert(error);
    }

    /// No node has a log for the worker, and it does not wait for one.
    pub(crate) fn on_missing(&mut self, selection: &Selection) {
        self.fail(Error::new(ErrorKind::NoChannel, "there is no such channel").of(selection));
    }

    /// No member could be asked for the others yet, and the driver asks again.
    pub(crate) fn on_unanswered(&self, why: Error) {
        self.events.push(Event::Lost { why, retry_in: Duration::from_millis(500) });
    }

    /// Closes the links to a node, because one has failed for good or the node has left the cluster, and parks their logs. The failure
    /// ends a worker of one node, while other members go on.
    pub(crate) fn close_links(&mut self, links: Vec<Link>, now: Instant) -> Result<(), Error> {
        let failure = links.iter().find_map(Link::failure).cloned();
        let holder = links.first().and_then(Link::holder);
        let may_have_logs = links.iter().any(Link::may_have_logs);
        let gone = Error::new(ErrorKind::Unreachable, "the node is no longer in the cluster");
        for mut link in links {
            link.fail(failure.as_ref().unwrap_or(&gone).clone());
            self.take_released(&mut link, now);
        }
        match (failure, holder) {
            (None, _) => {}
            (Some(why), None) => return Err(why),
            (Some(why), _) if !may_have_logs && why.kind() != ErrorKind::Auth => {}
            (Some(why), Some(holder)) if self.options.follows => {
                self.events.push(Event::HolderLost { holder, why })
            }
            (Some(why), Some(holder)) => self.fail(why.of(holder)),
        }
        Ok(())
    }

    pub(crate) fn outcome(&mut self) -> Result<(), Error> {
        self.failure.take().map_or(Ok(()), Err)
    }

    /// Takes back the logs whose streams have ended.
    pub(crate) fn take_released(&mut self, link: &mut Link, now: Instant) {
        for (mut worker, end) in link.released.drain(..) {
            let channel = worker.stream.name.clone();
            let (why, pause) = match end {
                Some(StreamEnd::Done) => {
                    self.finish(worker, false);
                    continue;
                }
                Some(StreamEnd::Final(why)) => {
                    let is_deleted = matches!(
                        why.kind(),
                        ErrorKind::Deleted | ErrorKind::NoChannel | ErrorKind::Partitioned { .. }
                    );
                    let is_over = is_deleted || self.options.is_one_channel || !self.options.follows;
                    // A log that is tried again keeps its answers. Otherwise a job would run at each try while its result is refused.
                    worker.stream.lost(&why, !is_over);
                    if is_over {
                        if !is_deleted || self.options.is_one_channel {
                            self.fail(why);
                        }
                        self.finish(worker, is_deleted);
                        continue;
                    }
                    (Some(why), REFUSED_PAUSE)
                }
                Some(StreamEnd::Retryable(why)) => (Some(why), LOST_PAUSE),
                Some(StreamEnd::Protocol(_)) | None => (None, LOST_PAUSE),
            };
            if let Some(why) = why.filter(|_| !std::mem::replace(&mut worker.is_unavailable, true)) {
                self.events.push(Event::Unavailable { channel, why });
            }
            worker.away_since.get_or_insert(now);
            worker.gathering = None;
            worker.retry_at = now.plus(pause);
            self.parked.push(worker);
        }
    }

    fn finish(&mut self, worker: LogWorker, is_deleted: bool) {
        self.partitions = self.partitions.or(worker.partitions);
        self.known.remove(&worker.log);
        self.finished.insert(worker.log);
        self.events.push(Event::Left { channel: worker.stream.name.clone(), is_deleted });
    }

    /// Takes on the new logs of the node that `link` watches.
    pub(crate) fn take_announced(&mut self, link: &mut Link, now: Instant) {
        if !self.finished.is_empty() {
            link.offered.retain(|log, _| !self.finished.contains(log));
        }
        // Before the list is complete, it may turn out to be that of another node.
        while link.is_listed()
            && let Some(log) = link.announced.pop_front()
        {
            let Some(name) = link.offered.get(&log).filter(|_| !self.known.contains(&log)) else { continue };
            if self.known.len() == MAX_WORKER_LOGS * 4 / 5 {
                tracing::warn!(channel = %name, "a worker has reached 80 % of its limit of {MAX_WORKER_LOGS} logs");
            }
            if self.known.len() < MAX_WORKER_LOGS {
                self.add(name, log, now);
                continue;
            }
            if !std::mem::replace(&mut self.is_over_limit, true) {
                let text = format!(
                    "a worker has at most {MAX_WORKER_LOGS} logs: further ones wait until others are finished"
                );
                let why = Error::new(ErrorKind::Busy, text).of(name);
                self.events.push(Event::Unavailable { channel: name.clone(), why });
            }
            return link.announced.push_front(log);
        }
    }

    fn add(&mut self, name: &ChannelName, log: LogId, now: Instant) {
        self.count += 1;
        let queue = WorkQueue::new(name.clone(), self.options.number.wrapping_add(self.count));
        self.pool.add(&queue);
        let role =
            WorkerRole { work: Work { name: name.clone(), wait: false, ..self.options.work.clone() }, queue };
        let mut stream = JobStream::new(role, name.clone(), self.options.content.clone());
        stream.backlog = (!self.options.follows).then(|| Backlog::new(&stream.role, self.known.len()));
        self.known.insert(log);
        let pool = Arc::clone(&self.pool);
        self.parked.push(LogWorker {
            stream,
            gathering: None,
            log,
            pool,
            partitions: None,
            away_since: None,
            retry_at: now,
            is_unavailable: false,
        });
    }

    /// Attaches the parked logs that a node has to its `links`, the first of which watches. Returns
    /// whether there was one to attach; the links may all be full then.
    pub(crate) fn attach(&mut self, links: &mut [Link], now: Instant) -> bool {
        let mut has_any = false;
        for index in (0..self.parked.len()).rev() {
            let worker = &self.parked[index];
            let lacks_log = |first: &Link| first.is_listed() && !first.offered.contains_key(&worker.log);
            if self.options.is_one_channel && links.first().is_some_and(lacks_log) {
                self.failure.get_or_insert(
                    Error::new(ErrorKind::Deleted, "the channel was deleted").of(&worker.stream.name),
                );
            }
            if now < worker.retry_at
                || !links.first().is_some_and(|first| first.offered.contains_key(&worker.log))
            {
                continue;
            }
            let Some(link) = links.iter_mut().find(|link| !link.is_full()) else { return true };
            if !link.is_ready() {
                break;
            }
            link.attach(self.parked.swap_remove(index));
            has_any = true;
        }
        has_any
    }

    /// Keeps the program from waiting for logs that are away, and forgets those that are not needed. Returns when to do so again.
    pub(crate) fn check_parked(&mut self, now: Instant) -> Option<Instant> {
        if self.options.follows && !self.options.is_one_channel {
            self.finished.clear();
        }
        let (is_closing, mut deadline) = (self.pool.is_closing(), None);
        self.parked.retain_mut(|worker| {
            let (role, since) = (&worker.stream.role, *worker.away_since.get_or_insert(now));
            let times = [worker.retry_at, since.plus(ANSWER_PATIENCE), worker.retry_at.plus(KEEP_TIME)];
            let [_, is_away, is_gone] = times.map(|at| at <= now);
            let unanswered = is_away.then(|| role.queue.release_answers()).flatten();
            let is_over = is_gone || (is_closing && (is_away || role.is_done()));
            if is_over && !role.queue.has_taken() {
                self.failure = self.failure.take().or(unanswered.filter(|_| is_closing));
                self.known.remove(&worker.log);
                return false;
            }
            let leases = role.queue.check_leases(&role.work, now);
            deadline = times.into_iter().filter(|at| *at > now).chain(leases).chain(deadline).min();
            true
        });
        deadline
    }
}

impl Drop for Logs {
    fn drop(&mut self) {
        self.pool
            .finish(Err(Error::new(ErrorKind::Closed, "the node was stopped").of(&self.options.work.name)));
        self.events.finish();
    }
}
