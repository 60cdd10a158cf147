//! The answers of workers, and the jobs that are dead after them.

use super::job::{Job, State};
use super::{ANSWERED, Answer, Assigned, Dead, Group, WorkerId};
use crate::types::Instant;

impl Group {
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

    /// Makes this attempt the job's last one: it is dead after [`Answer::Failed`].
    pub fn reject(&mut self, worker: WorkerId, number: u64, attempt: u32) {
        if self.holds(worker, number)
            && let Some(job) = self.jobs.get_mut(&number)
        {
            job.is_rejected = attempt == 0 || attempt == job.attempts;
        }
    }

    fn accept(&mut self, worker: WorkerId, job: Assigned, answer: &Answer, now: Instant) -> bool {
        let Assigned { number, attempt } = job;
        let Some(job) = self.jobs.get(&number) else { return false };
        let State::Held { by, since, until } = job.state else { return false };
        let is_of_this = attempt == 0 || attempt == job.attempts || *answer == Answer::Done;
        if by != worker || !is_of_this {
            return false;
        }
        match answer {
            Answer::Done => {
                if until != Some(ANSWERED) {
                    self.workers.done(worker, since, now);
                }
                self.done = self.done.saturating_add(1);
                self.finish(number);
            }
            Answer::Failed(reason) => self.fail(number, self.workers.max_attempts(worker), reason.clone()),
            Answer::Later(delay) | Answer::Postponed(delay) => {
                if let Some(job) = self.jobs.get_mut(&number) {
                    job.has_failed = matches!(answer, Answer::Later(_));
                }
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

    /// The result of a job has come, and has to be confirmed or stored: its lease does not end any more. Returns the attempt; `None` if `worker` does
    /// not hold the job.
    pub fn answered(&mut self, worker: WorkerId, number: u64, now: Instant) -> Option<u32> {
        self.hear(worker);
        let Job { attempts, state: State::Held { by, since, .. }, .. } = *self.jobs.get(&number)? else {
            return None;
        };
        if by != worker {
            return None;
        }
        self.workers.done(worker, since, now);
        self.lease(worker, number, since, ANSWERED);
        Some(attempts)
    }

    /// The result of this attempt is stored, or its caller has it. `false`: the job was finished before, or handed out again.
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

    /// Returns true if a job waits for [`take_dead`](Self::take_dead).
    #[must_use]
    pub fn has_dead(&self) -> bool {
        !self.dead.is_empty()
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
}
