//! Leases: a worker keeps its jobs by renewing them, and loses them by silence or with its connection.

use std::time::Duration;

use super::job::{Job, State};
use super::open::Loss;
use super::workers::Worker;
use super::{ANSWERED, Group, LOST, UNSTORED, WorkerId};
use crate::limits::{KEY_CONTACT_TIME, RETURN_TIME};
use crate::types::Instant;
use crate::wire::Assign;

/// The time without contact to its node after which a worker with this lease stops its jobs (NC-WRK-081).
#[must_use]
pub fn contact_time(assign: Assign, lease: Duration) -> Duration {
    let time = lease.max(RETURN_TIME);
    if assign == Assign::ByKey { time.min(KEY_CONTACT_TIME) } else { time }
}

impl Group {
    /// Hands out again the jobs of earlier connections that `worker` has not named. They did not reach it, so they have not failed.
    pub(super) fn take_back(&mut self, worker: WorkerId) {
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
                job.loss = None;
            }
            self.set_ready(number);
        }
    }

    /// A worker is gone: the jobs that it works on have failed, and those that it got ahead are handed out again. If it
    /// `may_return`, that waits for [`RETURN_TIME`], by key also for its [`contact_time`]. Meanwhile it can [keep](Self::working) them.
    /// Returns whether there are such jobs.
    pub fn leave(&mut self, worker: WorkerId, may_return: bool, now: Instant) -> bool {
        let until = self.stopped_at(worker, now);
        let Some(gone) = self.workers.leave(worker) else { return false };
        let is_to_blame = !self.is_stopping && gone.counts_losses();
        let begun = gone.begun().map(|number| (number, is_to_blame));
        let held: Vec<(u64, bool)> = begun.chain(gone.queued().map(|number| (number, false))).collect();
        let mut are_lost = false;
        for (number, is_begun) in held {
            let Some(job) = self.jobs.get_mut(&number) else { continue };
            let is_begun = is_begun && !job.is_answered();
            if !may_return && is_begun && !job.is_waiting {
                self.fail(number, gone.max_attempts(), LOST.to_owned());
            } else if may_return && number < UNSTORED && !job.is_waiting {
                (job.state, job.loss) = (State::Lost(until), is_begun.then(|| job.loss_now()));
                are_lost |= self.delayed.insert((until, number));
                self.lost_until = self.lost_until.max(until);
                self.note(number);
            } else {
                if may_return {
                    self.fence(number, until);
                }
                self.take_away(worker, number, is_begun.then_some((gone.max_attempts(), LOST)));
            }
        }
        self.distribute();
        are_lost
    }

    /// The value of [`RestoredAt::lost`](super::RestoredAt::lost) for a group that replaces this one. By key it can be in the future.
    #[must_use]
    pub fn lost_at(&self, now: Instant) -> Option<Instant> {
        let stopped = Instant(0).plus(self.lost_until.since(Instant(0).plus(RETURN_TIME)));
        // All jobs that were handed out before wait for this, so it leaves out the time for which only some are kept.
        (now < self.lost_until).then(|| stopped.min(now.plus(KEY_CONTACT_TIME)))
    }

    /// The value of [`RestoredAt::kept_until`](super::RestoredAt::kept_until) for a group that replaces this one.
    #[must_use]
    pub fn kept_until(&self) -> Instant {
        self.lost_until
    }

    /// The time from which others may have the jobs of a worker that is lost now.
    fn stopped_at(&self, worker: WorkerId, now: Instant) -> Instant {
        let lease = self.workers.lease_end(worker, now).since(now);
        let to_stop =
            if self.assign == Assign::ByKey { contact_time(self.assign, lease) } else { Duration::ZERO };
        now.plus(to_stop.max(self.workers.keep(worker)) + RETURN_TIME)
    }

    /// The worker passes its jobs on to others, who go on for this time when it is lost or the node restarts. Nobody else gets those jobs
    /// meanwhile, and they are not to blame for the loss.
    pub fn set_keep(&mut self, worker: WorkerId, time: Duration) {
        self.workers.set_keep(worker, time);
    }

    /// By key: no job with the key of this one is handed out before `until`.
    fn fence(&mut self, number: u64, until: Instant) {
        if let Some(key) =
            self.jobs.get(&number).and_then(|job| job.key).filter(|_| self.assign == Assign::ByKey)
        {
            self.fences.insert(key, until);
            self.lost_until = self.lost_until.max(until);
        }
    }

    /// Takes a job from a worker that has not answered. `begun` has the worker's max attempts and a reason, if it has begun the job.
    fn take_away(&mut self, worker: WorkerId, number: u64, begun: Option<(u32, &str)>) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        if job.is_waiting {
            return self.put_back(worker, number);
        }
        job.loss = begun.map(|_| job.loss_now());
        match begun.filter(|_| job.loss == Some(Loss::Alone)) {
            Some((max_attempts, reason)) => self.fail(number, max_attempts, reason.to_owned()),
            None => self.give_back(number),
        }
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

    /// Returns true if a job is [waiting](Self::waiting) in its worker.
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
        self.add_neighbour(worker);
        let holds_any = self.holds_any(worker);
        if let Some(job) = self.jobs.get_mut(&number) {
            (job.state, job.loss) = (State::Held { by: worker, since: now, until: None }, None);
            (job.holder, job.has_neighbours) = (its_number, holds_any);
            // An answer that it repeats counts once.
            job.has_failed = false;
            job.failures = job.failures.min(attempt - 1);
            job.key.and_then(|key| self.fences.remove(&key));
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
    pub(super) fn lease(&mut self, worker: WorkerId, number: u64, since: Instant, until: Instant) {
        self.release(number);
        self.workers.begin(worker, number, until);
        if let Some(job) = self.jobs.get_mut(&number) {
            job.state = State::Held { by: worker, since, until: Some(until) };
        }
        self.note(number);
    }

    /// A worker has said something: it gets jobs again, if it got none.
    pub(super) fn hear(&mut self, worker: WorkerId) {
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
            let stopped_at = self.stopped_at(worker, now);
            if self.workers.set_silent(worker, true) {
                let queued: Vec<u64> =
                    self.workers.get(worker).into_iter().flat_map(Worker::queued).collect();
                for number in queued {
                    self.fence(number, stopped_at);
                    self.give_back(number);
                }
                self.distribute();
            }
            self.fence(number, stopped_at);
            let reason = "the worker did not answer in time";
            let is_to_blame = self.workers.get(worker).is_some_and(Worker::counts_losses);
            self.take_away(worker, number, is_to_blame.then(|| (self.workers.max_attempts(worker), reason)));
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) for `worker`.
    #[must_use]
    pub fn deadline(&self, worker: WorkerId) -> Option<Instant> {
        let delayed = self.delayed.first().map(|(until, _)| *until);
        let lease =
            self.workers.first_lease(worker).map(|(until, _)| until).filter(|until| *until != ANSWERED);
        lease.into_iter().chain(delayed).chain(self.schedule.deadline).min()
    }
}
