//! The state of a group of workers: which jobs are open, and which worker gets which (spec/23-workers.md).
//!
//! A job is a record of the channel, numbered by its offset, or a call that is not stored, numbered from [`UNSTORED`] on. This
//! state machine knows only numbers and keys. Its owner reads the records, sends them, and stores what
//! [`saved`](Group::save) returns.
//!
//! A job's way: *ready* (or waiting for an earlier one with its key), *held* by a worker, then finished and forgotten; or ready
//! again after a failure; or *dead* after too many attempts, until its owner has [moved it away](Group::buried). If its worker's
//! connection is lost, it waits for that worker for a moment.

mod flow;
mod job_map;
pub mod message;
mod open;
mod records;
mod saved;
mod workers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeBounds;
use std::time::Duration;

pub use self::flow::MessageFlow;
use self::job_map::JobMap;
use self::open::{Open, OpenRecords};
pub use self::saved::RestoredAt;
use self::workers::{Worker, Workers};
pub use self::workers::{WorkerId, WorkerOptions};
use crate::limits::{MAX_GROUP_JOBS, MAX_GROUP_WAITING, RETURN_TIME};
use crate::types::{Instant, Offset};
use crate::wire::Assign;

/// The number of the first job that is not stored in the channel.
pub const UNSTORED: u64 = 1 << 63;

/// The end of the lease of a job whose result waits for the disk.
const ANSWERED: Instant = Instant(u64::MAX);
/// Why an attempt has failed whose worker did not come back.
const LOST: &str = "the worker was lost";

/// A job that a worker is to get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assigned {
    /// Its number.
    pub number: u64,
    /// How often it was handed out, with this time.
    pub attempt: u32,
}

/// What a worker says of a job that it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It is done.
    Done,
    /// It has failed, for this reason.
    Failed(String),
    /// It is to be handed out again after this time.
    Later(Duration),
    /// It was not begun.
    Returned,
}

/// A job that has failed too often.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dead {
    /// Its number.
    pub number: u64,
    /// How often it was handed out.
    pub attempts: u32,
    /// Why the last attempt failed.
    pub reason: String,
}

/// How many jobs a group has, and has had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupCounts {
    /// Held by workers.
    pub held: u64,
    /// Looked at, and neither held nor finished.
    pub waiting: u64,
    /// Done, since the group began.
    pub done: u64,
    /// Failed too often, since the group began.
    pub failed: u64,
    /// The workers.
    pub workers: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// In the ready set of a worker, or of all.
    Ready,
    /// An earlier job with its key is not finished.
    Behind,
    /// To be ready again.
    Delayed(Instant),
    /// Its worker has lost the connection, and may come back. To be ready again.
    Lost(Instant),
    Held {
        by: WorkerId,
        since: Instant,
        /// The end of its lease. `None`: the worker got it beyond its room, and has not begun it.
        until: Option<Instant>,
    },
    Dead,
}

#[derive(Clone, Copy, Debug)]
struct Job {
    /// How often it was handed out.
    attempts: u32,
    /// The hash of its key, if that is known.
    key: Option<u64>,
    state: State,
    /// The worker that worked on it was lost. Whether that was its last attempt is up to the next worker.
    was_begun: bool,
    /// The random number of the worker that got it last, if that is known.
    holder: Option<u64>,
    /// Its worker holds it and has said that it has not begun it: the last attempt does not count yet.
    is_waiting: bool,
}

impl Job {
    fn new(key: Option<u64>, before: Open) -> Job {
        Job {
            attempts: before.attempts,
            key,
            state: State::Behind,
            was_begun: before.is_begun,
            holder: None,
            is_waiting: false,
        }
    }

    /// What is stored of it.
    fn open(&self) -> Open {
        if self.is_waiting {
            return Open { attempts: self.attempts.saturating_sub(1), is_begun: false, until: None };
        }
        let until =
            if let State::Delayed(until) | State::Lost(until) = self.state { Some(until) } else { None };
        let is_begun = match self.state {
            State::Held { until, .. } => until.is_some(),
            State::Dead => true,
            State::Ready | State::Behind | State::Delayed(_) | State::Lost(_) => self.was_begun,
        };
        Open { attempts: self.attempts, is_begun, until }
    }
}

/// A group of workers.
#[derive(Debug)]
pub struct Group {
    assign: Assign,
    /// The records that are not finished, as they are stored: those before `next` are in `jobs`, and there are none after `seen`.
    open: OpenRecords,
    /// The first record that is to be looked at. It is open, or not before `seen`.
    next: u64,
    /// The end of what was looked at before the group was restored.
    seen: u64,
    /// What was looked at and is not finished.
    jobs: JobMap<Job>,
    /// How many of them are not stored.
    unstored: usize,
    next_unstored: u64,
    /// The unfinished jobs of each key, in order.
    keys: BTreeMap<u64, VecDeque<u64>>,
    delayed: BTreeSet<(Instant, u64)>,
    dead: VecDeque<Dead>,
    workers: Workers,
    done: u64,
    failed: u64,
    is_stopping: bool,
}

impl Group {
    /// A group that begins at `start`, and has finished nothing.
    #[must_use]
    pub fn new(assign: Assign, start: Offset) -> Group {
        Group {
            assign,
            open: OpenRecords::default(),
            next: start.0,
            seen: start.0,
            jobs: JobMap::default(),
            unstored: 0,
            next_unstored: UNSTORED,
            keys: BTreeMap::new(),
            delayed: BTreeSet::new(),
            dead: VecDeque::new(),
            workers: Workers::default(),
            done: 0,
            failed: 0,
            is_stopping: false,
        }
    }

    /// How jobs are distributed.
    #[must_use]
    pub fn assign(&self) -> Assign {
        self.assign
    }

    /// Changes how jobs are distributed. `false`: not while there are workers.
    pub fn set_assign(&mut self, assign: Assign) -> bool {
        if self.assign == assign || !self.workers.is_empty() {
            return self.assign == assign;
        }
        self.assign = assign;
        let calls = self.jobs_in(UNSTORED..);
        self.look_again();
        for (number, call) in calls {
            self.insert(number, call.key, call.open());
        }
        true
    }

    /// What it has to do.
    #[must_use]
    pub fn counts(&self) -> GroupCounts {
        let held = self.workers.held() as u64;
        GroupCounts {
            held,
            waiting: (self.open.len() + self.unstored as u64).saturating_sub(held),
            done: self.done,
            failed: self.failed,
            workers: self.workers.len() as u64,
        }
    }

    /// A worker joins. Jobs that wait are distributed anew.
    pub fn join(&mut self, options: WorkerOptions) -> WorkerId {
        let id = self.workers.join(options);
        self.distribute();
        id
    }

    /// A worker works on another number of jobs at the same time. While that is 0, others get those that would be its own.
    pub fn set_room(&mut self, worker: WorkerId, room: u64) {
        self.hear(worker);
        if self.workers.set_room(worker, room) {
            self.distribute();
        }
        if room > 0 {
            self.take_back(worker);
        }
    }

    /// A worker says on a new connection who it is, by a random number, and how many it has `lost` before. It can
    /// [keep](Self::working) the jobs that it has. On an earlier connection it gets no others, although that may seem to be alive.
    pub fn introduce(&mut self, worker: WorkerId, number: u64, lost: u32, now: Instant) {
        for earlier in self.workers.introduce(worker, number, lost) {
            self.leave(earlier, true, now);
        }
    }

    /// What `worker` had on earlier connections and has not named by now did not reach it: it is handed out again, and has not failed.
    fn take_back(&mut self, worker: WorkerId) {
        let Some(holder) = self.workers.take_returning(worker) else { return };
        let is_its = |(_, number): &&(Instant, u64)| {
            self.jobs
                .get(number)
                .is_some_and(|job| matches!(job.state, State::Lost(_)) && job.holder == Some(holder))
        };
        let left: Vec<(Instant, u64)> = self.delayed.iter().filter(is_its).copied().collect();
        for (until, number) in left {
            self.delayed.remove(&(until, number));
            if let Some(job) = self.jobs.get_mut(&number) {
                job.was_begun = false;
            }
            self.set_ready(number);
        }
    }

    /// A worker gets no more jobs, and leaves once it has finished those that it has. What would be its own goes to others.
    pub fn drain(&mut self, worker: WorkerId) {
        self.hear(worker);
        self.workers.drain(worker);
        self.take_back(worker);
        self.distribute();
    }

    /// A worker is gone: the jobs that it works on have failed, and those that it got ahead are handed out again. If it
    /// `may_return`, that waits for [`RETURN_TIME`], in which it can [keep](Self::working) them. Returns whether there are such jobs.
    pub fn leave(&mut self, worker: WorkerId, may_return: bool, now: Instant) -> bool {
        let Some(gone) = self.workers.leave(worker) else { return false };
        let begun = gone.begun().map(|number| (number, !self.is_stopping));
        let held: Vec<(u64, bool)> = begun.chain(gone.queued().map(|number| (number, false))).collect();
        let (until, mut are_lost) = (now.plus(RETURN_TIME), false);
        for (number, is_begun) in held {
            match self.jobs.get_mut(&number) {
                Some(job) if job.is_waiting => self.put_back(worker, number),
                Some(job) if may_return && number < UNSTORED => {
                    (job.state, job.was_begun) = (State::Lost(until), is_begun);
                    are_lost |= self.delayed.insert((until, number));
                    self.note(number);
                }
                _ if is_begun => self.fail(number, gone.max_attempts(), LOST.to_owned()),
                _ => self.give_back(number),
            }
        }
        self.distribute();
        are_lost
    }

    /// The node stops. Workers lose their jobs by that, which is no failure: those jobs are handed out again when the node is back. Returns
    /// whether this is news, which is to be [saved](Self::save).
    pub fn stop(&mut self) -> bool {
        let is_new = !std::mem::replace(&mut self.is_stopping, true);
        if is_new {
            let is_held =
                |(number, job): (&u64, &Job)| matches!(job.state, State::Held { .. }).then_some(*number);
            let held: Vec<u64> = self.jobs.iter().filter_map(is_held).collect();
            held.into_iter().for_each(|number| self.note(number));
        }
        is_new
    }

    /// Adds a job that is not stored. `key` is the hash of its key. Returns its number.
    pub fn call(&mut self, key: Option<u64>) -> u64 {
        let number = self.next_unstored;
        self.next_unstored += 1;
        self.unstored += 1;
        self.insert(number, key, Open::default());
        number
    }

    /// Forgets a job that is not stored. A worker that holds it learns so from its answer.
    pub fn cancel(&mut self, number: u64) {
        if number >= UNSTORED {
            if let Some(State::Held { by, .. }) = self.jobs.get(&number).map(|job| job.state) {
                self.workers.wake(Some(by)); // it may begin the next one
            }
            self.finish(number);
        }
    }

    /// The next call that is ready for `worker`, if it has room. To be called whenever it was woken, until there is none.
    pub fn take_call(&mut self, worker: WorkerId, now: Instant) -> Option<Assigned> {
        self.begin_queued(worker, now);
        self.workers.seen(worker);
        while self.workers.has_room(worker) {
            let number = self.workers.take_ready(worker, true)?;
            if let Some(job) = self.hold(worker, number, now) {
                return Some(job);
            }
        }
        None
    }

    /// Adds the jobs to `jobs` that `worker` gets next, as many as it has room for, up to `at_most`. `end` is the channel's visible
    /// end.
    pub fn take(
        &mut self,
        worker: WorkerId,
        end: Offset,
        now: Instant,
        at_most: usize,
        jobs: &mut Vec<Assigned>,
    ) {
        self.wake_delayed(now);
        if self.assign == Assign::InTurn && !self.workers.is_empty() {
            while self.next < end.0 && !self.is_full() {
                self.look_at(self.next, None);
            }
        }
        let at_most = jobs.len().saturating_add(at_most);
        while jobs.len() < at_most && self.workers.has_room(worker) {
            let number = match self.workers.take_ready(worker, false) {
                Some(number) => number,
                None if self.assign == Assign::Any && self.next < end.0 && !self.is_full() => {
                    let Some(number) = self.look_at_next(now) else { continue };
                    number
                }
                None => return,
            };
            jobs.extend(self.hold(worker, number, now));
        }
    }

    /// Gives a job to a worker; `None` if its last attempt failed when the node stopped.
    fn hold(&mut self, worker: WorkerId, number: u64, now: Instant) -> Option<Assigned> {
        let max_attempts = self.workers.max_attempts(worker);
        let job = self.jobs.get_mut(&number)?;
        if std::mem::take(&mut job.was_begun) && max_attempts > 0 && job.attempts >= max_attempts {
            self.fail(number, max_attempts, LOST.to_owned());
            return None;
        }
        job.holder = self.workers.get(worker).and_then(Worker::number);
        job.attempts = job.attempts.saturating_add(1);
        job.state = State::Held { by: worker, since: now, until: None };
        let attempt = job.attempts;
        self.workers.queue(worker, number);
        self.begin_queued(worker, now);
        self.note(number);
        Some(Assigned { number, attempt })
    }

    /// The worker begins those of its jobs for which it has room by now, and so do their leases.
    fn begin_queued(&mut self, worker: WorkerId, now: Instant) {
        while let Some((number, end)) = self.workers.begin_next(worker, now) {
            if let Some(Job { state: State::Held { until, .. }, .. }) = self.jobs.get_mut(&number) {
                *until = Some(end);
                self.note(number);
            }
        }
    }

    /// Whether `worker` holds the job `number`.
    #[must_use]
    pub fn holds(&self, worker: WorkerId, number: u64) -> bool {
        let state = self.jobs.get(&number).map(|job| job.state);
        matches!(state, Some(State::Held { by, .. }) if by == worker)
    }

    /// Whether `worker` may hold another job.
    #[must_use]
    pub fn has_room(&self, worker: WorkerId) -> bool {
        self.workers.has_room(worker)
    }

    /// Whether there is such a worker.
    #[must_use]
    pub fn has_worker(&self, worker: WorkerId) -> bool {
        self.workers.get(worker).is_some()
    }

    /// Whether `worker` holds a job.
    #[must_use]
    pub fn holds_any(&self, worker: WorkerId) -> bool {
        self.workers.get(worker).is_some_and(Worker::holds_any)
    }

    /// Whether a job is ready for `worker`, or records before `end` are to be looked at.
    #[must_use]
    pub fn has_jobs(&self, worker: WorkerId, end: Offset) -> bool {
        self.workers.has_ready(worker) || (self.next < end.0 && !self.is_full())
    }

    /// Whether [`take_dead`](Self::take_dead) returns one.
    #[must_use]
    pub fn has_dead(&self) -> bool {
        !self.dead.is_empty()
    }

    /// A worker's answer to this attempt, or to any if that is 0. `false`: it does not hold the job any more, and the answer has no
    /// effect. A job that is done counts as done whichever attempt has done it.
    pub fn answer(
        &mut self,
        worker: WorkerId,
        number: u64,
        attempt: u32,
        answer: Answer,
        now: Instant,
    ) -> bool {
        let mut is_accepted = false;
        self.answer_all(worker, [(Assigned { number, attempt }, answer)], now, |_, accepted| {
            is_accepted = accepted.is_some()
        });
        is_accepted
    }

    /// As [`answer`](Self::answer), for answers that came together: a job that is answered among them needs no lease first.
    /// `each` gets each job's number, and its answer if that has an effect.
    pub fn answer_all(
        &mut self,
        worker: WorkerId,
        answers: impl IntoIterator<Item = (Assigned, Answer)>,
        now: Instant,
        mut each: impl FnMut(u64, Option<&Answer>),
    ) {
        self.hear(worker);
        for (job, answer) in answers {
            each(job.number, self.accept(worker, job, &answer, now).then_some(&answer));
        }
        self.begin_queued(worker, now);
    }

    fn accept(&mut self, worker: WorkerId, job: Assigned, answer: &Answer, now: Instant) -> bool {
        let Assigned { number, attempt } = job;
        let Some(job) = self.jobs.get(&number) else { return false };
        let State::Held { by, since, .. } = job.state else { return false };
        let is_of_this = attempt == 0 || attempt == job.attempts || *answer == Answer::Done;
        if by != worker || !is_of_this {
            return false;
        }
        match answer {
            Answer::Done => {
                self.workers.done(worker, since, now);
                self.done = self.done.saturating_add(1);
                self.finish(number);
            }
            Answer::Failed(reason) => self.fail(number, self.workers.max_attempts(worker), reason.clone()),
            Answer::Later(delay) => {
                self.release(number);
                self.set_delayed(number, now.plus(*delay));
            }
            Answer::Returned => {
                self.workers.returned(worker);
                self.put_back(worker, number);
            }
        }
        true
    }

    /// The result of a job has come, and has to be stored: its lease does not end any more. Returns the attempt; `None` if `worker` does
    /// not hold the job.
    pub fn answered(&mut self, worker: WorkerId, number: u64) -> Option<u32> {
        self.hear(worker);
        let Job { attempts, state: State::Held { by, since, .. }, .. } = *self.jobs.get(&number)? else {
            return None;
        };
        if by != worker {
            return None;
        }
        self.lease(worker, number, since, ANSWERED);
        Some(attempts)
    }

    /// The result of this attempt is stored. `false`: the job was finished before, or handed out again.
    pub fn stored(&mut self, worker: WorkerId, number: u64, attempt: u32, now: Instant) -> bool {
        if self.answer(worker, number, attempt, Answer::Done, now) {
            return true;
        }
        // The connection of the worker was lost meanwhile.
        let is_lost =
            |job: &Job| job.attempts == attempt && !matches!(job.state, State::Held { .. } | State::Dead);
        let is_done = self.jobs.get(&number).is_some_and(is_lost);
        if is_done {
            self.done = self.done.saturating_add(1);
            self.finish(number);
        }
        is_done
    }

    /// A job that `worker` has [taken](Self::take) is not sent to it: it is handed out as if nothing had happened.
    pub fn put_back(&mut self, worker: WorkerId, number: u64) {
        if !self.holds(worker, number) {
            return;
        }
        self.release(number);
        if let Some(job) = self.jobs.get_mut(&number) {
            job.attempts = job.attempts.saturating_sub(1);
            job.holder = None; // the last attempt is now that of the worker before, which may come back
        }
        self.set_ready(number);
    }

    /// A worker still works on a job, which gets a new lease. `attempt`: if it got the job on a connection that was lost, the number
    /// of that attempt, or else 0. `false`: the job is finished, or another worker has it.
    pub fn working(&mut self, worker: WorkerId, number: u64, attempt: u32, now: Instant) -> bool {
        self.hear(worker);
        let is_held = self.holds(worker, number) || self.give_to_its_worker(worker, number, attempt, now);
        if let Some(State::Held { since, .. }) =
            self.jobs.get(&number).map(|job| job.state).filter(|_| is_held)
        {
            self.lease(worker, number, since, self.workers.lease_end(worker, now));
        }
        is_held
    }

    /// A worker has not begun a job, which gets a new lease. If the worker loses the job before it says that it is
    /// [working](Self::working), the attempt does not count.
    pub fn waiting(&mut self, worker: WorkerId, number: u64, now: Instant) {
        if self.working(worker, number, 0, now)
            && let Some(job) = self.jobs.get_mut(&number)
        {
            job.is_waiting = true;
            self.note(number);
        }
    }

    /// Whether a job is [waiting](Self::waiting) in its worker.
    #[must_use]
    pub fn is_waiting(&self, number: u64) -> bool {
        self.jobs.get(&number).is_some_and(|job| job.is_waiting)
    }

    /// `worker` is back on another connection, and keeps the job if nobody got it meanwhile.
    fn give_to_its_worker(&mut self, worker: WorkerId, number: u64, attempt: u32, now: Instant) -> bool {
        if attempt == 0 || number >= UNSTORED || !self.has_worker(worker) {
            return false;
        }
        let is_new = !self.jobs.contains_key(&number);
        if is_new {
            let Some(open) = self.unseen(number).filter(|open| open.attempts == attempt) else {
                return false;
            };
            self.jobs.insert(number, Job::new(None, open));
        }
        let its_number = self.workers.get(worker).and_then(Worker::number);
        let Some(job) = self.jobs.get(&number) else { return false };
        if job.attempts != attempt || job.holder.is_some_and(|holder| Some(holder) != its_number) {
            return false;
        }
        match job.state {
            State::Ready => self.workers.remove_ready(number),
            State::Delayed(until) | State::Lost(until) => drop(self.delayed.remove(&(until, number))),
            State::Held { .. } => self.release(number), // by a worker that has not said who it is
            State::Behind if is_new => {}
            State::Behind | State::Dead => return false,
        }
        if let Some(job) = self.jobs.get_mut(&number) {
            (job.state, job.was_begun) = (State::Held { by: worker, since: now, until: None }, false);
            job.holder = its_number;
        }
        true
    }

    /// The jobs that `worker` was to get at `then` are on their way only now, and their leases begin.
    pub fn begin_leases(&mut self, worker: WorkerId, then: Instant, now: Instant) {
        let Some(held) = self.workers.get(worker) else { return };
        for number in held.begun().chain(held.queued()).collect::<Vec<_>>() {
            let Some(job) = self.jobs.get_mut(&number) else { continue };
            let State::Held { since, until, .. } = &mut job.state else { continue };
            if *since != then {
                continue;
            }
            *since = now;
            self.workers.set_store_wait(worker, now.since(then), now);
            if until.is_some() {
                self.lease(worker, number, now, self.workers.lease_end(worker, now));
            }
        }
    }

    /// Gives `worker` a lease of a job that ends then, in place of the one that it may have.
    fn lease(&mut self, worker: WorkerId, number: u64, since: Instant, until: Instant) {
        self.release(number);
        self.workers.begin(worker, number, until);
        if let Some(job) = self.jobs.get_mut(&number) {
            job.state = State::Held { by: worker, since, until: Some(until) };
        }
        self.note(number);
    }

    /// Whether `worker` gets no jobs for now, since too much is on its way to it. Others are woken for those that any may get.
    pub fn set_busy(&mut self, worker: WorkerId, is_busy: bool) {
        self.workers.set_busy(worker, is_busy);
    }

    /// A worker has said something: it gets jobs again, if it got none.
    fn hear(&mut self, worker: WorkerId) {
        if self.workers.set_silent(worker, false) {
            self.distribute();
        }
    }

    /// Takes the jobs from `worker` whose lease is over, which have failed, and makes those ready whose delay is over. The worker
    /// gets no more before it says something: it may hang, and others can do them.
    pub fn handle_timeout(&mut self, worker: WorkerId, now: Instant) {
        self.wake_delayed(now);
        while let Some((until, number)) = self.workers.first_lease(worker)
            && until <= now
        {
            if self.workers.set_silent(worker, true) {
                let queued: Vec<u64> =
                    self.workers.get(worker).into_iter().flat_map(Worker::queued).collect();
                queued.into_iter().for_each(|number| self.give_back(number));
                self.distribute();
            }
            if self.is_waiting(number) {
                self.put_back(worker, number);
                continue;
            }
            let reason = "the worker did not answer in time".to_owned();
            self.fail(number, self.workers.max_attempts(worker), reason);
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) for `worker`.
    #[must_use]
    pub fn deadline(&self, worker: WorkerId) -> Option<Instant> {
        let delayed = self.delayed.first().map(|(until, _)| *until);
        let lease =
            self.workers.first_lease(worker).map(|(until, _)| until).filter(|until| *until != ANSWERED);
        lease.into_iter().chain(delayed).min()
    }

    /// The next job that has failed too often. Store it elsewhere, then call [`buried`](Self::buried).
    pub fn take_dead(&mut self) -> Option<Dead> {
        self.dead.pop_front()
    }

    /// A dead job is stored elsewhere.
    pub fn buried(&mut self, number: u64) {
        if self.jobs.get(&number).is_some_and(|job| job.state == State::Dead) {
            self.failed = self.failed.saturating_add(1);
            self.finish(number);
        }
    }

    /// A dead job could not be stored elsewhere: [`take_dead`](Self::take_dead) returns it again.
    pub fn not_buried(&mut self, dead: Dead) {
        self.dead.push_back(dead);
    }

    /// A worker for which there is something to [`take`](Self::take), until there is none. Wake it.
    pub fn take_woken(&mut self) -> Option<WorkerId> {
        self.workers.take_woken()
    }

    /// Whether so much is open that nothing new is handed out.
    fn is_full(&self) -> bool {
        let limit = if self.assign == Assign::Any { MAX_GROUP_JOBS } else { MAX_GROUP_WAITING };
        self.jobs.len() - self.unstored >= limit
    }

    /// The jobs with these numbers, in ascending order.
    fn jobs_in(&self, numbers: impl RangeBounds<u64>) -> BTreeMap<u64, Job> {
        let jobs = self.jobs.iter().filter(|(number, _)| numbers.contains(number));
        jobs.map(|(number, job)| (*number, *job)).collect()
    }

    fn insert(&mut self, number: u64, key: Option<u64>, before: Open) {
        self.jobs.insert(number, Job::new(key, before));
        if let Some(key) = key.filter(|_| self.assign == Assign::ByKey) {
            let queue = self.keys.entry(key).or_default();
            queue.push_back(number);
            if queue.len() > 1 {
                return self.note(number);
            }
        }
        match before.until {
            Some(until) => self.set_delayed(number, until),
            None => self.set_ready(number),
        }
    }

    /// Notes what is to be stored of a job.
    fn note(&mut self, number: u64) {
        if let Some(job) = self.jobs.get(&number).filter(|_| number < UNSTORED) {
            let mut open = job.open();
            open.is_begun &= !(self.is_stopping && matches!(job.state, State::Held { .. }));
            self.open.set(number..number + 1, open);
        }
    }

    /// Has `number` handed out to whom it belongs.
    fn set_ready(&mut self, number: u64) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        job.state = State::Ready;
        self.workers.push_ready(self.assign, number, job.key);
        self.note(number);
    }

    fn set_delayed(&mut self, number: u64, until: Instant) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        job.state = State::Delayed(until);
        self.delayed.insert((until, number));
        self.workers.wake_for(self.assign, number, job.key);
        self.note(number);
    }

    fn wake_delayed(&mut self, now: Instant) {
        while let Some((until, number)) = self.delayed.first().copied()
            && until <= now
        {
            self.delayed.pop_first();
            self.set_ready(number);
        }
    }

    /// Distributes what is ready anew, since the workers have changed.
    fn distribute(&mut self) {
        if self.assign == Assign::Any {
            self.workers.wake_free();
        } else {
            self.workers.take_all_ready().into_iter().for_each(|number| self.set_ready(number));
        }
        // The worker that noted when the next delay is over may be the one that is gone.
        if let Some((_, number)) = self.delayed.first() {
            self.workers.wake_for(self.assign, *number, self.jobs.get(number).and_then(|job| job.key));
        }
    }

    /// The worker does not hold it any more.
    fn release(&mut self, number: u64) {
        if let Some(Job { state: State::Held { by, until, .. }, is_waiting, .. }) = self.jobs.get_mut(&number)
        {
            *is_waiting = false;
            self.workers.release(*by, *until, number);
        }
    }

    /// A worker is lost that has not begun the job: it is handed out again, and has not failed.
    fn give_back(&mut self, number: u64) {
        self.release(number);
        self.set_ready(number);
    }

    /// An attempt has failed: the job is handed out again, or is dead.
    fn fail(&mut self, number: u64, max_attempts: u32, reason: String) {
        self.release(number);
        let Some(job) = self.jobs.get_mut(&number) else { return };
        if max_attempts == 0 || job.attempts < max_attempts {
            return self.set_ready(number);
        }
        job.state = State::Dead;
        self.dead.push_back(Dead { number, attempts: job.attempts, reason });
        self.note(number);
    }

    /// Forgets a job, and makes the next one with its key ready.
    fn finish(&mut self, number: u64) {
        self.release(number);
        let Some(job) = self.jobs.remove(&number) else { return };
        job_map::shrink(&mut self.jobs);
        match job.state {
            State::Ready => self.workers.remove_ready(number),
            State::Delayed(until) | State::Lost(until) => drop(self.delayed.remove(&(until, number))),
            State::Dead => self.dead.retain(|dead| dead.number != number),
            State::Behind | State::Held { .. } => {}
        }
        if number >= UNSTORED {
            self.unstored -= 1;
        } else {
            self.open.remove(number..number + 1);
            if number == self.next {
                self.go_to(number); // its worker had come back before the group looked at it
            }
        }
        let Some(key) = job.key else { return };
        let Some(queue) = self.keys.get_mut(&key) else { return };
        if queue.front() != Some(&number) {
            return queue.retain(|other| *other != number);
        }
        queue.pop_front();
        let Some(next) = queue.front().copied() else { return drop(self.keys.remove(&key)) };
        // A worker that was back before the group has looked at the key has it already.
        if self.jobs.get(&next).is_some_and(|job| job.state == State::Behind) {
            self.set_ready(next);
        }
    }
}

#[cfg(test)]
mod tests;
