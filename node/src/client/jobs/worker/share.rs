//! One log's share of a worker that has many: how much room its node is told, and the jobs that wait for their turn.
//!
//! A node tells of a job only by handing it out, so such a worker gets more jobs than its program can begin. It keeps their leases.
//! If any worker may do them, it returns them after a second and the log keeps its turn. By key and in turn they stay: the node would
//! give them to the same worker again, and without room it would give this worker's keys to others.

use std::collections::HashSet;
use std::time::Duration;

use bytes::Bytes;
use netchan_proto::groups::message::JobMessage;
use netchan_proto::groups::{MessageFlow, UNSTORED};
use netchan_proto::limits::{AHEAD_TIME, TURN_TIME};
use netchan_proto::wire::{Assign, Work};
use netchan_proto::{Instant, Offset};

use super::{Answer, IDLE_TIME, State, TakenJob, WaitingJob, WorkQueue};
use crate::error::{Error, ErrorKind};
use crate::wake::lock;

/// What the program wants of all logs together.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Demand {
    /// It has asked for a job lately, or has to keep its keys.
    pub(crate) is_active: bool,
    /// Tasks that wait for a job, for each log, rounded up.
    pub(crate) asking: usize,
    /// Keys that it works on.
    pub(crate) keys: usize,
    /// Unless it is active, its jobs do not keep its share of keys or turns.
    pub(crate) gives_up_share: bool,
}

/// The claim of a log whose jobs were returned. Without it, the nearest node would win each time that the program asks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Turn {
    #[default]
    None,
    /// It gets no room before its turn.
    Owed,
    /// A task waits for its job, until then once the node is told.
    Called(Option<Instant>),
    /// No job came: other workers have done them.
    Missed,
}

#[derive(Debug, Default)]
pub(super) struct Share {
    demand: Demand,
    turn: Turn,
    /// By key: the other workers have reached the log too, so that this stream may have room.
    is_gathered: bool,
    /// When the leases of waiting jobs are renewed.
    renews_at: Option<Instant>,
    /// Jobs that waited when the stream was lost.
    unbegun: Vec<WaitingJob>,
    pub(super) deadline: Option<Instant>,
}

/// What a log has for a task that asks.
pub(crate) enum Offer {
    Job(TakenJob),
    Gap(Error),
    /// It is this log's turn, and its node is asked for a job.
    Coming,
    Nothing,
}

impl Share {
    /// Tells the node the room for this log, and which jobs wait.
    pub(super) fn work(&mut self, state: &mut State, flow: &mut MessageFlow, work: &Work, now: Instant) {
        for WaitingJob { record, attempt, failures, .. } in self.unbegun.drain(..) {
            flow.push(&JobMessage::Working(record.offset.0, attempt));
            state.push_job(record, attempt, failures, now);
        }
        // By key they stay: a node that has restarted does not know their keys yet, and would give them to any worker.
        if state.room.is_none() && work.assign != Assign::ByKey {
            state.return_jobs();
            state.send_answers(flow, usize::MAX);
        }
        if work.assign == Assign::ByKey && !self.is_gathered {
            self.deadline = self.keep_leases(state, flow, work.lease, now);
            return;
        }
        self.turn = match self.turn {
            Turn::Called(None) => Turn::Called(Some(now.plus(TURN_TIME))),
            Turn::Called(Some(until)) if until <= now => {
                super::wake(state.driver.take()); // it frees the other logs
                Turn::Missed
            }
            turn => turn,
        };
        if state.room.is_none() {
            state.jobs.iter_mut().for_each(|job| job.came = now);
        }
        let room = self.fit(state, work.assign, now);
        if state.room != Some(room) || (room > 0 && state.said.plus(work.lease) <= now) {
            (state.room, state.said) = (Some(room), now);
            flow.push(&JobMessage::Room(room as u64));
        }
        let times = [
            self.keep_leases(state, flow, work.lease, now),
            state.jobs.front().map(|job| job.came.plus(IDLE_TIME)).filter(|at| *at > now),
            (room > 0).then(|| state.said.plus(work.lease)),
            if let Turn::Called(until) = self.turn { until } else { None },
        ];
        self.deadline = times.into_iter().flatten().min();
    }

    /// Gives back the jobs that the program has no time for, and returns the room.
    fn fit(&mut self, state: &mut State, assign: Assign, now: Instant) -> usize {
        let Demand { is_active, asking, keys, gives_up_share } = self.demand;
        let taken = state.taken.len();
        let is_slow = state.jobs.front().is_some_and(|job| job.came.plus(IDLE_TIME) <= now);
        if !state.jobs.is_empty() && (!is_active || (is_slow && assign == Assign::Any)) {
            self.turn = if assign == Assign::Any { Turn::Owed } else { Turn::None };
            state.return_jobs();
        }
        if !is_active && gives_up_share {
            return 0;
        }
        if !is_active || self.turn == Turn::Owed {
            return taken;
        }
        // Jobs that wait for their key must not keep others out.
        let blocked = if asking > 0 { state.jobs.len().min(keys) } else { 0 };
        let needed = (taken + blocked + asking).max(1);
        if !is_slow {
            return needed.max(state.room.unwrap_or(0));
        }
        while let Some(job) = state.remove_job(keys + asking + 1) {
            let returned = JobMessage::Returned(job.record.offset.0, job.attempt);
            state.answers.push_back(Answer::new(returned, None, None));
        }
        needed
    }

    /// Says which jobs wait. Returns when to do so next.
    fn keep_leases(
        &mut self,
        state: &mut State,
        flow: &mut MessageFlow,
        lease: Duration,
        now: Instant,
    ) -> Option<Instant> {
        let is_due = self.renews_at.take_if(|at| *at <= now).is_some();
        let told = if is_due { 0 } else { state.jobs.partition_point(|job| job.is_told) };
        for job in state.jobs.range_mut(told..) {
            let at = job.came.plus(AHEAD_TIME.min(lease / 3));
            if now < at && !job.is_told {
                return Some(self.renews_at.map_or(at, |renews_at| renews_at.min(at)));
            }
            job.is_told = true;
            flow.push(&JobMessage::Waiting(job.record.offset.0));
            self.renews_at.get_or_insert(now.plus(lease / 3));
        }
        self.renews_at
    }

    /// Forgets the waiting jobs whose records were deleted while there was no stream.
    pub(super) fn forget_before(&mut self, first: Offset) {
        self.unbegun.retain(|job| job.record.offset >= first);
    }

    /// The stream is lost while these jobs wait. The next one names them, so that they lose no attempt.
    pub(super) fn lost(&mut self, jobs: impl IntoIterator<Item = WaitingJob>, may_return: bool) {
        let mut unbegun = std::mem::take(&mut self.unbegun);
        unbegun.extend(jobs);
        unbegun.retain(|job| may_return && job.record.offset.0 < UNSTORED);
        *self = Share { unbegun, ..Share::default() };
    }
}

impl WorkQueue {
    /// Makes this the queue of one log among many, with this demand. Returns whether it has missed its turn.
    pub(crate) fn share(&self, demand: Demand) -> bool {
        let mut state = lock(&self.state);
        let share = state.share.get_or_insert_default();
        share.demand = demand;
        share.turn == Turn::Missed
    }

    pub(crate) fn set_gathered(&self) {
        lock(&self.state).share.get_or_insert_default().is_gathered = true;
    }

    pub(crate) fn forget_turn(&self) {
        if let Some(share) = &mut lock(&self.state).share {
            share.turn = Turn::None;
        }
    }

    /// Takes the first job that has none of these keys.
    pub(crate) fn offer(&self, keys: &HashSet<Bytes>) -> Offer {
        let state = &mut *lock(&self.state);
        if let Some(gap) = state.gaps.pop_front() {
            return Offer::Gap(gap);
        }
        let Some(share) = state.share.as_mut().filter(|_| !state.is_closing && state.room.is_some()) else {
            return Offer::Nothing;
        };
        let is_free = |job: &WaitingJob| job.record.key().is_none_or(|key| !keys.contains(key));
        match (state.jobs.iter().position(is_free), share.turn) {
            (Some(index), _) => {
                share.turn = Turn::None;
                if let Some(holder) = &state.holder {
                    state.jobs[index].record.set_holder(holder.clone());
                }
                state.take_job(index).map_or(Offer::Nothing, Offer::Job)
            }
            (None, Turn::Owed) => {
                share.turn = Turn::Called(None);
                super::wake(state.driver.take());
                Offer::Coming
            }
            (None, Turn::Called(_)) => Offer::Coming,
            (None, Turn::None | Turn::Missed) => Offer::Nothing,
        }
    }

    /// Whether the program has jobs of this log.
    pub(crate) fn has_taken(&self) -> bool {
        !lock(&self.state).taken.is_empty()
    }

    /// Whether the program may be waiting for an answer to take effect.
    pub(crate) fn is_awaited(&self) -> bool {
        let state = lock(&self.state);
        state.unsettled.iter().chain(&state.answers).any(|answer| answer.settled.is_some())
    }

    /// Lets the tasks go on that wait for their answers to take effect. Those are still sent if the node comes back. Returns what the
    /// tasks are told, if there are such answers.
    pub(crate) fn release_answers(&self) -> Option<Error> {
        let mut state = lock(&self.state);
        state.answers.front()?;
        let waiting: Vec<_> = state.answers.iter_mut().filter_map(|answer| answer.settled.take()).collect();
        drop(state);
        let text = "an answer has not reached the node, which is away; its job may be done again";
        let error = Error::new(ErrorKind::JobLost, text).of(&self.name);
        waiting.iter().for_each(|settled| settled.send(Err(error.clone())));
        Some(error)
    }
}
