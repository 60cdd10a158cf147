//! A worker: jobs that were received and are not taken yet, and answers that are on their way.
//!
//! If the connection is lost, the program goes on with its jobs. On the next one the worker says which those are, and sends the answers
//! again that were not settled.

mod keep;
mod leases;
mod role;
pub(super) mod share;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::task::{Poll, Waker};
use std::time::Duration;

use netchan_proto::groups::MessageFlow;
use netchan_proto::groups::message::JobMessage;
use netchan_proto::limits::RETURN_TIME;
use netchan_proto::wire::Assign;
use netchan_proto::{ChannelName, Holder, Instant, LogId, Offset, Record};

use self::keep::StreamKeep;
use self::leases::{Contact, Lease};
pub use self::role::WorkerRole;
use self::share::Share;
use super::{Closing, HoldsJobs};
use crate::error::{Error, ErrorKind};
use crate::reply::Reply;
use crate::sync::Mutex;
use crate::wake::lock;

/// Time after which a job that the program has not taken goes back to the node, and after which a program that asks for none gets
/// none.
pub(super) const IDLE_TIME: Duration = Duration::from_secs(1);
/// Queued bytes at which further answers wait.
const MAX_QUEUED: usize = 256 << 10;

/// What an answer has come to.
pub type Settled = Reply<Result<(), Error>>;

/// A job that was taken.
#[derive(Debug)]
pub struct TakenJob {
    /// The record. Its offset is the job's number.
    pub record: Record,
    /// How often it was handed out, with this time.
    pub attempt: u32,
    /// How many of the earlier attempts have failed.
    pub failures: u32,
    /// Tells it apart from all others that the worker has taken.
    pub id: u64,
}

/// What the node has to know of a job to leave it to its worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Attempt {
    number: u64,
    attempt: u32,
}

/// A job that was not taken yet.
#[derive(Debug)]
struct WaitingJob {
    record: Record,
    attempt: u32,
    failures: u32,
    came: Instant,
    /// The node was told that it waits. Such jobs are before the others.
    is_told: bool,
}

/// What a worker's handles share with its driver.
#[derive(Debug)]
pub struct WorkQueue {
    name: ChannelName,
    /// A random number, by which the node knows the worker after a lost connection.
    number: u64,
    /// The driver renews the leases of the jobs that the program has.
    renews: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    jobs: VecDeque<WaitingJob>,
    /// How many of them were handed out before, perhaps to this worker.
    repeated: usize,
    /// How many attempts at the job that comes next have not failed.
    excused: u32,
    /// Tasks that wait for a job, and one that waits for the end.
    takers: Vec<(u64, Waker)>,
    ending: Option<Waker>,
    last_taker: u64,
    /// Jobs that were taken and not answered, by their ids.
    taken: BTreeMap<u64, Lease>,
    contact: Contact,
    keep: StreamKeep,
    last_taken: u64,
    /// Tasks that wait for a job.
    asking: usize,
    /// How many jobs the node was told on this connection that the program works on at the same time.
    room: Option<usize>,
    /// Since when the program has asked for nothing although the node may keep jobs for it.
    idle_since: Option<Instant>,
    /// The jobs that the program has do not keep its share of keys or turns.
    gives_up_share: bool,
    answers: VecDeque<Answer>,
    /// Answers that were sent and are not settled, in order.
    unsettled: VecDeque<Answer>,
    settled: u64,
    /// When something was said last.
    said: Instant,
    /// Records that nobody could work on.
    gaps: VecDeque<Error>,
    is_closing: bool,
    /// The time at which a shutdown has told the program to stop its jobs, and that at which they go back to the node.
    interrupted: Option<(Instant, Instant)>,
    /// Some have gone back while the program still worked on them.
    has_returned_taken: bool,
    has_drained: bool,
    /// The log in which the numbers of the jobs are offsets.
    log: LogId,
    /// An operator has deleted its records before this offset.
    truncated_before: Offset,
    is_sealed: bool,
    is_connected: bool,
    /// The connections that were lost.
    lost: u32,
    /// Since when only answers keep it from ending, and there is no connection.
    away_since: Option<Instant>,
    /// The node does not know yet who the worker is, and which jobs it still has.
    is_new: bool,
    /// So many of the answers are from before the connection was lost. The node gets them before it hands out more.
    again: usize,
    /// The program works on jobs that belong to others by now, so the node thinks that it has time for more than it has.
    is_overrated: bool,
    /// The connection was lost before the last answers had taken effect.
    has_lost_answers: bool,
    /// The jobs that it has lost, answered or not, since it began to close.
    abandoned: usize,
    /// It has ended: because of an error, or since all is done.
    ended: Option<Option<Error>>,
    driver: Option<Waker>,
    /// Set if the worker has other logs too.
    share: Option<Share>,
    /// The node that serves the log, for a worker of all members.
    holder: Option<Holder>,
}

/// Something that the program says of a job.
#[derive(Debug)]
struct Answer {
    message: JobMessage,
    /// The job, if it was taken.
    of: Option<Attempt>,
    settled: Option<Arc<Settled>>,
    /// The node has said that it came too late.
    is_late: bool,
}

impl Answer {
    fn new(message: JobMessage, of: Option<Attempt>, settled: Option<Arc<Settled>>) -> Answer {
        Answer { message, of, settled, is_late: false }
    }

    /// It came too late. Returns what waits for it.
    fn set_late(&mut self) -> Option<Arc<Settled>> {
        self.is_late = true;
        self.settled.take()
    }

    /// Whether it says that this job is done, and may have taken effect.
    fn is_done(&self, job: u64) -> bool {
        let is_done = matches!(self.message, JobMessage::Done(_) | JobMessage::Result(_));
        is_done && !self.is_late && self.message.answers() == Some(job)
    }
}

/// The replies that tasks wait for.
fn replies(answers: impl IntoIterator<Item = Answer>) -> Vec<Arc<Settled>> {
    answers.into_iter().filter_map(|answer| answer.settled).collect()
}

impl State {
    fn push_job(&mut self, record: Record, attempt: u32, failures: u32, came: Instant) {
        // The node handed the job out again before the answer came, which counts for that attempt too.
        let job = record.offset.0;
        // A lease has ended although the job waited here.
        if let Some(index) = self
            .jobs
            .iter()
            .take_while(|it| it.is_told || attempt > 1)
            .position(|it| it.record.offset.0 == job)
        {
            self.remove_job(index);
        }
        if attempt > 1 {
            self.taken.values_mut().filter(|lease| lease.job.number == job).for_each(Lease::set_lost);
        }
        if attempt == 1 || !self.unsettled.iter().chain(&self.answers).any(|answer| answer.is_done(job)) {
            self.repeated += usize::from(attempt > 1);
            self.jobs.push_back(WaitingJob { record, attempt, failures, came, is_told: false });
        }
    }

    fn remove_job(&mut self, index: usize) -> Option<WaitingJob> {
        let job = if index == 0 { self.jobs.pop_front() } else { self.jobs.remove(index) }?;
        self.repeated -= usize::from(job.attempt > 1);
        Some(job)
    }

    /// Gives the program the next gap or job.
    fn take(&mut self) -> Option<Result<TakenJob, Error>> {
        if let Some(gap) = self.gaps.pop_front() {
            return Some(Err(gap));
        }
        self.take_job(0).map(Ok)
    }

    fn take_job(&mut self, index: usize) -> Option<TakenJob> {
        if self.is_closing || !self.contact.may_begin() {
            return None;
        }
        let WaitingJob { record, attempt, failures, is_told, .. } = self.remove_job(index)?;
        if is_told {
            self.answers.push_back(Answer::new(JobMessage::Working(record.offset.0, 0), None, None));
        }
        self.last_taken += 1;
        self.taken.insert(self.last_taken, Lease::new(Attempt { number: record.offset.0, attempt }));
        self.idle_since = None;
        Some(TakenJob { record, attempt, failures, id: self.last_taken })
    }

    /// The program has done a job. If it has got the same job again meanwhile, that counts for that attempt too.
    fn forget_repeated(&mut self, job: Option<u64>) {
        if self.repeated > 0 {
            self.jobs.retain(|waiting| Some(waiting.record.offset.0) != job);
            self.repeated = self.jobs.iter().filter(|waiting| waiting.attempt > 1).count();
        }
    }

    /// Gives the jobs back that the program has not taken.
    fn return_jobs(&mut self) {
        self.return_jobs_before(Offset::NONE);
    }

    fn return_jobs_before(&mut self, end: Offset) {
        for job in self.jobs.iter().filter(|job| job.record.offset < end) {
            let returned = JobMessage::Returned(job.record.offset.0, job.attempt);
            self.answers.push_back(Answer::new(returned, None, None));
            self.repeated -= usize::from(job.attempt > 1);
        }
        self.jobs.retain(|job| job.record.offset >= end);
    }

    /// The answer with this number on the stream has no effect. Returns the reply that a task waits for.
    fn set_late(&mut self, answer: u64) -> Option<Arc<Settled>> {
        let index = usize::try_from(answer.checked_sub(self.settled + 1)?).ok()?;
        self.unsettled.get_mut(index)?.set_late()
    }

    /// When to give back the jobs that a shutdown has interrupted. By key, the program first gets the time to stop that it would have after
    /// a lost connection, since the next job with that key begins at once.
    fn returns_taken_at(&self, assign: Assign) -> Option<Instant> {
        let (since, at) = self.interrupted.filter(|_| !self.taken.is_empty())?;
        Some(if assign == Assign::ByKey { at.max(since.plus(RETURN_TIME)) } else { at })
    }

    fn return_taken(&mut self) {
        self.has_returned_taken = true;
        for Lease { job, .. } in std::mem::take(&mut self.taken).values() {
            self.answers.push_back(Answer::new(
                JobMessage::Returned(job.number, job.attempt),
                Some(*job),
                None,
            ));
        }
    }

    /// Sends answers until so much is queued that others wait.
    fn send_answers(&mut self, flow: &mut MessageFlow, at_most: usize) {
        for _ in 0..at_most {
            if flow.queued() >= MAX_QUEUED {
                return;
            }
            let Some(answer) = self.answers.pop_front() else { return };
            self.again = self.again.saturating_sub(1);
            flow.push(&answer.message);
            if answer.message.answers().is_some() {
                self.unsettled.push_back(answer);
            }
        }
    }

    /// Tells the node which jobs the worker still has, after another connection was lost.
    fn say_what_it_has(&self, flow: &mut MessageFlow) {
        let answered = self.answers.iter().filter_map(|answer| answer.of);
        let mut jobs = BTreeMap::new();
        for Attempt { number, attempt } in self.taken.values().map(|lease| lease.job).chain(answered) {
            let last = jobs.entry(number).or_insert(attempt);
            *last = attempt.max(*last);
        }
        jobs.into_iter().for_each(|(number, attempt)| flow.push(&JobMessage::Working(number, attempt)));
    }

    /// Forgets the jobs that are not `kept`, and returns the program's answers to them, but for those known to be late.
    fn forget(&mut self, kept: impl Fn(Attempt) -> bool) -> Vec<Answer> {
        let taken = self.taken.len();
        self.taken.retain(|_, lease| kept(lease.job));
        let is_kept = |answer: &Answer| answer.of.map_or(self.is_connected, &kept);
        self.again = self.answers.iter().take(self.again).filter(|answer| is_kept(answer)).count();
        let (kept, gone): (VecDeque<_>, VecDeque<_>) =
            std::mem::take(&mut self.answers).into_iter().partition(is_kept);
        self.answers = kept;
        let gone: Vec<_> = gone.into_iter().filter(|answer| answer.of.is_some() && !answer.is_late).collect();
        if self.is_closing {
            self.abandoned += taken - self.taken.len() + gone.len();
        }
        gone
    }

    /// When to end without a connection for the last answers. Their jobs were given to others by then.
    fn gives_up_at(&self, lease: Duration) -> Option<Instant> {
        self.away_since.map(|since| since.plus(lease))
    }

    /// When to say something although nothing has changed: the node may think that the worker hangs, since it has not answered all.
    fn speaks_at(&self, lease: Duration) -> Option<Instant> {
        (self.asking > 0 && self.room > Some(0)).then(|| self.said.plus(lease))
    }

    /// When to give jobs back, since others may have time for them.
    fn gives_back_at(&self) -> Option<Instant> {
        let waits_since = self.jobs.front().map(|waiting| waiting.came).filter(|_| self.contact.may_begin());
        waits_since.into_iter().chain(self.idle_since).min().map(|since| since.plus(IDLE_TIME))
    }

    /// Tells the node how many jobs the program works on. One that has not asked for a while gets none, and one that is slower than
    /// it was gets none ahead.
    fn set_room(&mut self, flow: &mut MessageFlow, lease: Duration, now: Instant) {
        let room = if self.gives_up_share && self.asking == 0 { 0 } else { self.taken.len() + self.asking };
        let told = self.room.unwrap_or(0);
        let is_idle = self.asking == 0 && room <= told && self.room != Some(room);
        self.idle_since = if is_idle { self.idle_since.or(Some(now)) } else { None };
        let was_overrated = self.is_overrated;
        self.is_overrated &= self.asking == 0;
        let is_over = self.is_overrated || self.gives_back_at().is_some_and(|at| at <= now);
        if is_over {
            self.return_jobs();
            self.idle_since = None;
        }
        let must_speak = self.speaks_at(lease).is_some_and(|at| at <= now);
        if room > told || ((is_over || was_overrated) && self.room != Some(room)) || must_speak {
            self.room = Some(room);
            flow.push(&JobMessage::Room(room as u64));
        }
    }
}

impl WorkQueue {
    /// The queue of a worker of the channel `name`, with a random number.
    #[must_use]
    pub fn new(name: ChannelName, number: u64) -> Arc<WorkQueue> {
        Arc::new(WorkQueue { name, number, renews: AtomicBool::new(false), state: Mutex::default() })
    }

    /// The channel.
    #[must_use]
    pub fn name(&self) -> &ChannelName {
        &self.name
    }

    /// The worker's random number.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Returns true if the channel was sealed when the worker last connected.
    pub(crate) fn is_sealed(&self) -> bool {
        lock(&self.state).is_sealed
    }

    /// Returns true if an operator has deleted the record of this job.
    pub(crate) fn is_truncated(&self, job: Offset) -> bool {
        job < lock(&self.state).truncated_before
    }

    pub(crate) fn is_closing(&self) -> bool {
        lock(&self.state).is_closing
    }

    /// Returns true once a shutdown waits no longer for the jobs.
    pub(crate) fn is_interrupted(&self) -> bool {
        lock(&self.state).interrupted.is_some()
    }

    /// The error with which the worker ends if jobs have outlasted a shutdown.
    pub(super) fn outlasted(&self) -> Option<Error> {
        let text = "jobs have outlasted the shutdown, and will be done again";
        lock(&self.state)
            .has_returned_taken
            .then(|| Error::new(ErrorKind::JobLost, text).of(&self.name).for_good())
    }

    pub(crate) fn keep_share_only_while_asking(&self) {
        lock(&self.state).gives_up_share = true;
    }

    pub(super) fn set_holder(&self, holder: Option<Holder>) {
        lock(&self.state).holder = holder;
    }

    /// Whether the worker has ended because its name stands for several partitions.
    pub(crate) fn has_partitions(&self) -> bool {
        self.name.partition().is_none()
            && matches!(&lock(&self.state).ended, Some(Some(error)) if error.partitions().is_some())
    }

    /// Asks for a job.
    pub fn asking(self: &Arc<Self>) -> Asking {
        let mut state = lock(&self.state);
        state.asking += 1;
        state.last_taker += 1;
        Asking { queue: Arc::clone(self), id: state.last_taker }
    }

    /// The next job or gap, if one has arrived.
    pub(crate) fn try_take(&self) -> Option<Result<TakenJob, Error>> {
        lock(&self.state).take()
    }

    fn poll_take(&self, id: u64, waker: &Waker) -> Poll<Result<Option<TakenJob>, Error>> {
        let mut state = lock(&self.state);
        if let Some(taken) = state.take() {
            return Poll::Ready(taken.map(Some));
        }
        if let Some(ended) = &state.ended {
            return Poll::Ready(ended.clone().map_or(Ok(None), Err));
        }
        if state.is_closing {
            return Poll::Ready(Ok(None));
        }
        state.takers.retain(|(other, _)| *other != id);
        state.takers.push((id, waker.clone()));
        if Some(state.taken.len() + state.asking) > state.room {
            wake(state.driver.take()); // it tells the node
        }
        Poll::Pending
    }

    /// Answers the job that was taken with this `id`. The reply says whether the answer has taken effect.
    pub fn answer(&self, id: u64, message: JobMessage) -> Arc<Settled> {
        let settled = Arc::new(Settled::default());
        self.push_answer(id, message, Some(Arc::clone(&settled)));
        settled
    }

    /// As [`answer`](Self::answer), with a reply only if somebody waits for it.
    pub(crate) fn push_answer(&self, id: u64, message: JobMessage, settled: Option<Arc<Settled>>) {
        let mut state = lock(&self.state);
        let Some(mut lease) = state.taken.remove(&id) else {
            drop(state);
            return self.say_lost(settled, "the lease or the connection was lost since");
        };
        // A renewal that still waits is not needed any more.
        lease.keep.reply(true);
        if matches!(message, JobMessage::Done(_) | JobMessage::Result(_)) {
            state.forget_repeated(message.answers());
        }
        state.answers.push_back(Answer::new(message, Some(lease.job), settled));
        let driver = state.driver.take();
        drop(state);
        wake(driver);
    }

    /// Ready when the worker has ended. Only the last task that polled is woken.
    pub fn poll_ended(&self, waker: &Waker) -> Poll<Result<(), Error>> {
        let mut state = lock(&self.state);
        match &state.ended {
            Some(ended) => Poll::Ready(ended.clone().map_or(Ok(()), Err)),
            None => {
                state.ending = Some(waker.clone());
                Poll::Pending
            }
        }
    }

    fn say_lost(&self, answers: impl IntoIterator<Item = Arc<Settled>>, why: &str) {
        answers.into_iter().for_each(|settled| settled.send(Err(self.job_lost(why))));
    }

    pub(crate) fn job_lost(&self, why: &str) -> Error {
        let text = format!("the answer has no effect: {why}, and the job is given to another worker");
        Error::new(ErrorKind::JobLost, text).of(&self.name)
    }
}

/// A task that waits for a job.
#[derive(Debug)]
#[must_use = "dropped, it no longer waits"]
pub struct Asking {
    queue: Arc<WorkQueue>,
    id: u64,
}

impl Asking {
    /// The next job; `None` once there will be no more.
    pub fn poll_take(&mut self, waker: &Waker) -> Poll<Result<Option<TakenJob>, Error>> {
        self.queue.poll_take(self.id, waker)
    }
}

impl Drop for Asking {
    fn drop(&mut self) {
        let mut state = lock(&self.queue.state);
        state.asking -= 1;
        let before = state.takers.len();
        state.takers.retain(|(other, _)| *other != self.id);
        // It may have been woken for a job that another one can take now.
        let was_woken = state.takers.len() == before && !state.jobs.is_empty();
        let next = if was_woken { state.takers.pop() } else { None };
        drop(state);
        wake(next.map(|(_, waker)| waker));
    }
}

impl Closing for WorkQueue {
    fn begin_close(&self) {
        let mut state = lock(&self.state);
        state.is_closing = true;
        let takers = std::mem::take(&mut state.takers).into_iter().map(|(_, waker)| waker);
        let driver = state.driver.take();
        drop(state);
        takers.chain(driver).for_each(Waker::wake);
    }
}

impl HoldsJobs for WorkQueue {
    fn unfinished(&self) -> usize {
        let state = lock(&self.state);
        let answers = state.unsettled.iter().chain(&state.answers).filter(|answer| answer.of.is_some());
        state.taken.len() + answers.count() + state.abandoned
    }

    fn interrupt(&self, now: Instant, returns_at: Instant) {
        let mut state = lock(&self.state);
        state.interrupted.get_or_insert((now, returns_at));
        state.taken.values_mut().for_each(Lease::set_lost);
        let driver = state.driver.take();
        drop(state);
        wake(driver);
    }
}

fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}
