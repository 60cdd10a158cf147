//! Moves a job from one state to the next, and keeps the indexes of the group in step.

use std::collections::BTreeMap;
use std::ops::RangeBounds;

use super::job::{Job, State};
use super::open::Open;
use super::{Dead, Group, UNSTORED, job_map};
use crate::types::Instant;
use crate::wire::Assign;

impl Group {
    /// The jobs with these numbers, in ascending order.
    pub(super) fn jobs_in(&self, numbers: impl RangeBounds<u64>) -> BTreeMap<u64, Job> {
        let jobs = self.jobs.iter().filter(|(number, _)| numbers.contains(number));
        jobs.map(|(number, job)| (*number, *job)).collect()
    }

    pub(super) fn insert(&mut self, number: u64, key: Option<u64>, mut before: Open) {
        let is_by_key = self.assign == Assign::ByKey;
        let is_behind = is_by_key && key.is_some_and(|key| self.keys.push(key, number));
        if is_behind && number < UNSTORED {
            return self.open.set(number..number + 1, before);
        }
        self.jobs.insert(number, Job::new(key, before));
        if is_behind {
            return;
        }
        if is_by_key {
            before.until = before.until.map(|until| until.max(self.restart_fence));
        }
        match before.until {
            Some(until) => self.set_delayed(number, until),
            None => self.set_ready(number),
        }
    }

    /// Notes what is to be stored of a job.
    pub(super) fn note(&mut self, number: u64) {
        if let Some(job) = self.jobs.get(&number).filter(|_| number < UNSTORED) {
            let open = self.to_store(job);
            self.open.set(number..number + 1, open);
        }
    }

    /// The part of a job that is stored, without a loss that would be no failure of it.
    pub(super) fn to_store(&self, job: &Job) -> Open {
        let mut open = job.open();
        if let State::Held { by, .. } = job.state
            && (self.is_stopping || self.workers.max_attempts(by) == 0)
        {
            open.loss = None;
        }
        open
    }

    /// Has `number` handed out to whom it belongs.
    pub(super) fn set_ready(&mut self, number: u64) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        if let Some(until) = job.key.and_then(|key| self.fences.get(&key).copied()) {
            return self.set_delayed(number, until);
        }
        job.state = State::Ready;
        self.workers.push_ready(self.assign, number, job.key);
        self.note(number);
    }

    pub(super) fn set_delayed(&mut self, number: u64, until: Instant) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        job.state = State::Delayed(until);
        self.delayed.insert((until, number));
        self.workers.wake_for(self.assign, number, job.key);
        self.note(number);
    }

    pub(super) fn wake_delayed(&mut self, now: Instant) {
        self.fences.retain(|_, until| now < *until);
        if self.schedule.deadline.take_if(|at| *at <= now).is_some() {
            self.schedule.is_due = true;
            self.workers.wake_all();
        }
        while let Some((until, number)) = self.delayed.first().copied()
            && until <= now
        {
            self.delayed.pop_first();
            self.set_ready(number);
        }
    }

    /// Distributes what is ready anew, since the workers have changed.
    pub(super) fn distribute(&mut self) {
        if self.assign == Assign::Any {
            self.workers.share_reserved();
            self.workers.wake_free();
        } else {
            self.workers.take_all_ready().into_iter().for_each(|number| self.set_ready(number));
        }
        // The worker that noted when the next delay is over may be the one that is gone.
        if let Some((_, number)) = self.delayed.first() {
            self.workers.wake_for(self.assign, *number, self.jobs.get(number).and_then(|job| job.key));
        }
        if self.schedule.len() > 0 || self.workers.has_single() {
            self.workers.wake_all();
        }
    }

    /// The worker does not hold it any more.
    pub(super) fn release(&mut self, number: u64) {
        if let Some(Job { state: State::Held { by, until, .. }, is_waiting, .. }) = self.jobs.get_mut(&number)
        {
            *is_waiting = false;
            self.workers.release(*by, *until, number);
        }
    }

    /// A worker is lost that has not begun the job: it is handed out again, and has not failed.
    pub(super) fn give_back(&mut self, number: u64) {
        self.release(number);
        self.set_ready(number);
    }

    /// An attempt has failed: the job is handed out again, or is dead.
    pub(super) fn fail(&mut self, number: u64, max_attempts: u32, reason: String) {
        self.release(number);
        let Some(job) = self.jobs.get_mut(&number) else { return };
        let attempts = job.failures.saturating_add(1);
        if !job.is_rejected && (max_attempts == 0 || attempts < max_attempts) {
            job.has_failed = job.loss.is_none();
            return self.set_ready(number);
        }
        job.state = State::Dead;
        self.dead.push_back(Dead { number, attempts, reason });
        self.note(number);
    }

    /// Forgets a job, and makes the next one with its key ready.
    pub(super) fn finish(&mut self, number: u64) {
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
        self.advance_key(number, job.key);
    }

    /// Removes a job from the queue of its key, and makes the next one ready.
    pub(super) fn advance_key(&mut self, number: u64, key: Option<u64>) {
        if let Some(next) = key.and_then(|key| self.keys.remove(key, number)) {
            self.bring_up(next, key);
        }
    }

    /// Makes a job ready that has waited for its key or its time.
    pub(super) fn bring_up(&mut self, number: u64, key: Option<u64>) {
        let job = self
            .jobs
            .entry(number)
            .or_insert_with(|| Job::new(key, self.open.get(number).unwrap_or_default()));
        // A worker that was back before the group has looked at the key has it already.
        if job.state == State::Behind {
            self.set_ready(number);
        }
    }
}
