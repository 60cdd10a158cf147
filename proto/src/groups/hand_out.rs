//! Gives ready jobs to the workers that have room.

use std::time::Duration;

use super::job::{Job, State};
use super::open::Loss;
use super::workers::Worker;
use super::{Assigned, Group, LOST, WorkerId};
use crate::types::{Instant, Offset};
use crate::wire::Assign;

impl Group {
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
        if self.can_relieve(worker) {
            self.workers.share_reserved();
        }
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

    fn can_relieve(&self, worker: WorkerId) -> bool {
        self.assign == Assign::Any && self.workers.can_relieve(worker)
    }

    /// Gives a job to a worker. `None` if it was lost in its last attempt, or waits until the worker has no other job.
    fn hold(&mut self, worker: WorkerId, number: u64, now: Instant) -> Option<Assigned> {
        let (max_attempts, holds_any) = (self.workers.max_attempts(worker), self.holds_any(worker));
        let job = self.jobs.get_mut(&number)?;
        let has_failed = job.has_failed || job.loss.is_some();
        let failures = job.failures.saturating_add(has_failed.into());
        let attempts_left = (max_attempts > 0).then(|| max_attempts.saturating_sub(failures));
        if job.loss == Some(Loss::Alone) && attempts_left == Some(0) {
            self.fail(number, max_attempts, LOST.to_owned());
            return None;
        }
        // If a job kills its worker, this tells it from its neighbours.
        let runs_alone = job.loss.is_some() && matches!(attempts_left, Some(0 | 1));
        self.workers.set_single(worker, runs_alone.then_some(number));
        if runs_alone && holds_any {
            job.state = State::Ready;
            self.workers.reserve(worker, number);
            self.note(number);
            return None;
        }
        job.failures = failures;
        job.has_failed = false;
        job.loss = None;
        job.has_neighbours = holds_any;
        job.holder = self.workers.get(worker).and_then(Worker::number);
        job.attempts = job.attempts.saturating_add(1);
        job.state = State::Held { by: worker, since: now, until: None };
        let attempt = job.attempts;
        self.add_neighbour(worker);
        self.workers.queue(worker, number);
        self.begin_queued(worker, now);
        self.note(number);
        Some(Assigned { number, attempt })
    }

    /// How many of the earlier attempts at a job that is held have not failed.
    #[must_use]
    pub fn excused(&self, number: u64) -> u32 {
        self.jobs.get(&number).map_or(0, |job| job.attempts.saturating_sub(1).saturating_sub(job.failures))
    }

    /// `worker` is about to hold another job.
    pub(super) fn add_neighbour(&mut self, worker: WorkerId) {
        if let Some(number) = self.workers.get(worker).and_then(Worker::only_job)
            && let Some(job) = self.jobs.get_mut(&number)
        {
            job.has_neighbours = true;
            self.note(number);
        }
    }

    /// The worker begins those of its jobs for which it has room by now, and so do their leases.
    pub(super) fn begin_queued(&mut self, worker: WorkerId, now: Instant) {
        while let Some((number, end)) = self.workers.begin_next(worker, now) {
            if let Some(Job { state: State::Held { until, .. }, .. }) = self.jobs.get_mut(&number) {
                *until = Some(end);
                self.note(number);
            }
        }
    }

    /// Returns true if `worker` holds the job `number`.
    #[must_use]
    pub fn holds(&self, worker: WorkerId, number: u64) -> bool {
        let state = self.jobs.get(&number).map(|job| job.state);
        matches!(state, Some(State::Held { by, .. }) if by == worker)
    }

    /// Returns true if `worker` may hold another job.
    #[must_use]
    pub fn has_room(&self, worker: WorkerId) -> bool {
        self.workers.has_room(worker)
    }

    /// Returns true if `worker` is in the group.
    #[must_use]
    pub fn has_worker(&self, worker: WorkerId) -> bool {
        self.workers.get(worker).is_some()
    }

    /// Returns true if `worker` holds a job.
    #[must_use]
    pub fn holds_any(&self, worker: WorkerId) -> bool {
        self.workers.get(worker).is_some_and(Worker::holds_any)
    }

    /// Returns true if a job is ready for `worker`, or records before `end` are to be looked at.
    #[must_use]
    pub fn has_jobs(&self, worker: WorkerId, end: Offset) -> bool {
        self.workers.has_ready(worker)
            || self.can_relieve(worker)
            || (self.schedule.is_due && !self.has_enough_jobs())
            || (self.next < end.0 && !self.is_full())
    }

    /// A job that `worker` has [taken](Self::take) is not sent to it: it is handed out as if nothing had happened.
    pub fn put_back(&mut self, worker: WorkerId, number: u64) {
        if self.holds(worker, number) {
            self.undo_attempt(number);
            self.set_ready(number);
        }
    }

    /// Takes a job from its worker, and does not count the attempt.
    pub(super) fn undo_attempt(&mut self, number: u64) {
        self.release(number);
        if let Some(job) = self.jobs.get_mut(&number) {
            (job.attempts, job.state) = (job.attempts.saturating_sub(1), State::Behind);
            job.holder = None; // the last attempt is now that of the worker before, which may come back
        }
    }

    /// A busy `worker` gets no jobs for now, since too much is on its way to it. Others are woken for those that any may get.
    pub fn set_busy(&mut self, worker: WorkerId, is_busy: bool) {
        self.workers.set_busy(worker, is_busy);
    }

    /// Sets the round trip to `worker`. It gets jobs ahead for that time too, if it does them quickly.
    pub fn set_round_trip(&mut self, worker: WorkerId, round_trip: Duration) {
        self.workers.set_round_trip(worker, round_trip);
    }

    /// A worker for which there is something to [`take`](Self::take), until there is none. Wake it.
    pub fn take_woken(&mut self) -> Option<WorkerId> {
        self.workers.take_woken()
    }
}
