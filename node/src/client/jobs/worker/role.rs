//! What a worker says to its node, and what it does with the node's messages.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;

use netchan_proto::conn::{Connection, Full};
use netchan_proto::groups::message::JobMessage;
use netchan_proto::groups::{MessageFlow, PROBE, UNSTORED};
use netchan_proto::wire::{End, GapReason, Opened, Roles, StreamId, Work};
use netchan_proto::{ErrorCode, Instant, Offset};

use super::{Answer, WorkQueue, replies, wake};
use crate::client::jobs::Role;
use crate::error::{Error, ErrorKind};
use crate::event::Source;
use crate::wake::lock;

/// The role of a worker.
#[derive(Debug)]
pub struct WorkerRole {
    /// How it works.
    pub work: Work,
    /// What the program takes and answers.
    pub queue: Arc<WorkQueue>,
}

impl Role for WorkerRole {
    const ROLES: Roles = Roles::RECEIVES;
    const SOURCE: Source = Source::Worker;

    fn open(&self, connection: &mut Connection) -> Result<StreamId, Full> {
        // It says first which jobs it has, and then for how many more it has room.
        connection.work(&Work { room: 0, ..self.work.clone() })
    }

    fn set_driver(&self, waker: &Waker) {
        lock(&self.queue.state).driver = Some(waker.clone());
    }

    fn opened(&mut self, opened: &Opened) {
        let mut state = lock(&self.queue.state);
        let is_other = std::mem::replace(&mut state.log, opened.log) != opened.log;
        let gone = if is_other { state.forget(|_| false) } else { Vec::new() };
        (state.is_connected, state.is_new, state.away_since) = (true, true, None);
        state.is_sealed = opened.sealed;
        state.truncated_before = Offset::ZERO;
        if let Some(share) = &mut state.share {
            share.forget_before(opened.first);
        }
        drop(state);
        self.queue.say_lost(replies(gone), "the channel was deleted");
    }

    fn work(&mut self, flow: Option<&mut MessageFlow>, now: Instant) {
        let mut state = lock(&self.queue.state);
        if state.returns_taken_at(self.work.assign).is_some_and(|at| at <= now) {
            state.return_taken();
        }
        let Some(flow) = flow else {
            state.keep_leases(None, &self.work, false, now);
            let has_answers_only = state.is_closing && state.taken.is_empty() && state.ended.is_none();
            state.away_since = has_answers_only.then(|| state.away_since.unwrap_or(now));
            if state.gives_up_at(self.work.lease).is_some_and(|at| at <= now) {
                let gone = state.forget(|_| false);
                state.away_since = None;
                state.has_lost_answers |= !gone.is_empty();
                drop(state);
                self.queue.say_lost(replies(gone), "there was no connection for the time of a lease");
            }
            return;
        };
        state.has_lost_answers = false; // it goes on
        if std::mem::take(&mut state.is_new) {
            flow.push(&JobMessage::Back { caller: self.queue.number, lost: state.lost });
            state.repeat_keep(flow);
            state.say_what_it_has(flow);
        }
        let again = state.again;
        state.send_answers(flow, again);
        let renews = self.queue.renews.load(Ordering::Relaxed);
        if state.again > 0 {
            state.keep_leases(Some(flow), &self.work, renews, now);
            state.said = now;
            return;
        }
        if state.is_closing && !state.has_drained {
            state.has_drained = true;
            flow.push(&JobMessage::Drain);
        }
        let queued = flow.queued();
        match state.share.take() {
            Some(mut share) => {
                share.work(&mut state, flow, &self.work, now);
                state.share = Some(share);
            }
            None => state.set_room(flow, self.work.lease, now),
        }
        if state.has_drained {
            state.return_jobs();
        }
        state.send_answers(flow, usize::MAX);
        state.keep_leases(Some(flow), &self.work, renews, now);
        if flow.queued() > queued {
            state.said = now;
        }
    }

    fn on_message(&mut self, message: JobMessage, now: Instant) -> Result<(), &'static str> {
        let mut state = lock(&self.queue.state);
        match message {
            // A quick answer after a lost stream gets a job ahead even without room. It may be that of a worker that is not back yet.
            JobMessage::Job { attempt, record } if state.share.is_some() && state.room.is_none() => {
                state.excused = 0;
                state.answers.push_back(Answer::new(
                    JobMessage::Returned(record.offset.0, attempt),
                    None,
                    None,
                ));
            }
            JobMessage::Job { attempt, record } => {
                state.contact.on_job(&self.work, now);
                let excused = std::mem::take(&mut state.excused);
                let failures = attempt.saturating_sub(1).saturating_sub(excused);
                state.push_job(record, attempt, failures, now);
                let taker = state.takers.pop().map(|(_, waker)| waker);
                drop(state);
                wake(taker);
            }
            JobMessage::Excused(count) => state.excused = count,
            JobMessage::Settled(count) => {
                let more = usize::try_from(count.saturating_sub(state.settled)).unwrap_or(usize::MAX);
                if more > state.unsettled.len() {
                    return Err("more answers are settled than were sent");
                }
                state.settled = state.settled.max(count);
                if state.is_closing {
                    state.abandoned +=
                        state.unsettled.range(..more).filter(|it| it.is_late && it.of.is_some()).count();
                }
                state.settle_keep(more);
                let done = replies(state.unsettled.drain(..more));
                drop(state);
                done.iter().for_each(|settled| settled.send(Ok(())));
            }
            JobMessage::Late(PROBE, _) => {
                if state.contact.on_reply(&self.work, now) {
                    state.jobs.iter_mut().for_each(|job| job.came = now);
                    let takers = std::mem::take(&mut state.takers);
                    drop(state);
                    takers.into_iter().for_each(|(_, waker)| waker.wake());
                }
            }
            JobMessage::Late(job, 0) => {
                if let Some(index) = state.jobs.iter().position(|waiting| waiting.record.offset.0 == job) {
                    state.remove_job(index);
                }
                let had = state.taken.len();
                let mut gone = replies(state.forget(|other| other.number != job));
                state.is_overrated |= state.taken.len() < had;
                let sent = state.unsettled.iter_mut().filter(|answer| answer.message.answers() == Some(job));
                gone.extend(sent.filter_map(Answer::set_late));
                drop(state);
                self.queue.say_lost(
                    gone,
                    "the lease or the connection was lost before it was known to have taken effect",
                );
            }
            JobMessage::Late(_, answer) => {
                let late = state.set_late(answer);
                drop(state);
                self.queue.say_lost(late, "it came after the lease was over");
            }
            JobMessage::ResultRefused(_, answer, why) => {
                let refused = state.set_late(answer);
                drop(state);
                let why = Error::refusal(ErrorCode::DENIED, None, &why, &self.queue.name);
                let error = Error::new(ErrorKind::JobFailed, why.to_string()).with_channel(why.channel());
                refused.inspect(|settled| settled.send(Err(error)));
            }
            // The node finds that the records are gone when it is to hand them out again, and reports the gap.
            JobMessage::Truncated(start) => {
                state.truncated_before = start;
                state.return_jobs_before(start);
            }
            JobMessage::Gone(from, to) => {
                let text =
                    format!("offsets {from}-{} are gone, with jobs that were not done", to.saturating_sub(1));
                let kind = ErrorKind::Gap { from: Offset(from), to: Offset(to), why: GapReason::Retention };
                state.gaps.push_back(Error::new(kind, text).of(&self.queue.name));
                let taker = state.takers.pop().map(|(_, waker)| waker);
                drop(state);
                wake(taker);
            }
            _ => return Err("a node does not send this message to a worker"),
        }
        Ok(())
    }

    fn on_end(&mut self, end: End) {
        // All jobs of a sealed channel are done, also those whose answers were lost.
        lock(&self.queue.state).has_lost_answers &= end == End::Closed;
    }

    fn lost(&mut self, why: &Error, may_return: bool) {
        let mut state = lock(&self.queue.state);
        let jobs = std::mem::take(&mut state.jobs);
        if let Some(share) = &mut state.share {
            share.lost(jobs, may_return);
        }
        state.contact.on_stream_lost();
        state.excused = 0;
        (state.repeated, state.room, state.settled) = (0, None, 0);
        (state.is_connected, state.has_drained, state.idle_since) = (false, false, None);
        // Those that are not settled are sent again, before the others.
        let mut answers = std::mem::take(&mut state.unsettled);
        answers.append(&mut state.answers);
        state.answers = answers;
        let gone = state.forget(|job| may_return && job.number < UNSTORED);
        (state.again, state.lost) = (state.answers.len(), state.lost.saturating_add(1));
        state.has_lost_answers = !gone.is_empty();
        drop(state);
        for settled in replies(gone) {
            let text = format!(
                "whether the answer has taken effect is unknown ({why}); the job may be given to another worker"
            );
            settled.send(Err(Error::new(ErrorKind::JobLost, text)));
        }
    }

    fn finish(&mut self, why: Option<Error>) {
        let has_lost_answers = lock(&self.queue.state).has_lost_answers;
        let why = why.or_else(|| {
            let text = "the connection was lost before the last answers had taken effect: their jobs may be done again";
            has_lost_answers.then(|| Error::new(ErrorKind::JobLost, text).of(&self.queue.name).for_good())
        });
        let why = why.or_else(|| self.queue.outlasted());
        let lost = why.clone().unwrap_or_else(|| Error::new(ErrorKind::Closed, "the worker has ended"));
        self.lost(&lost, false);
        let mut state = lock(&self.queue.state);
        state.ended = Some(why);
        let takers = std::mem::take(&mut state.takers).into_iter().map(|(_, waker)| waker);
        let ending = state.ending.take();
        drop(state);
        takers.chain(ending).for_each(Waker::wake);
    }

    fn is_done(&self) -> bool {
        let state = lock(&self.queue.state);
        // With a stream, the node ends it once all answers are settled.
        let has_nothing = state.taken.is_empty() && state.answers.is_empty() && state.unsettled.is_empty();
        state.is_closing && !state.has_drained && has_nothing && state.jobs.is_empty()
    }

    fn deadline(&self) -> Option<Instant> {
        let state = lock(&self.queue.state);
        let leases = state.contact.deadline.into_iter().chain(state.returns_taken_at(self.work.assign));
        if let Some(share) = &state.share {
            return leases.chain(share.deadline).min();
        }
        let times =
            [state.gives_back_at(), state.speaks_at(self.work.lease), state.gives_up_at(self.work.lease)];
        times.into_iter().flatten().chain(leases).min()
    }
}
