//! Checks that a job runs again only for a cause and as a later attempt, and that the jobs of a key run in their order.

use std::time::Duration;

use netchan_proto::{Instant, Record};

use super::arrivals::Arrival;
use super::excuses::{Excuse, File, Probe, RECOVERY, Route, Span, before_recovery, first_excuse};
use super::logs::{History, Place};
use super::removals::Removal;
use super::{Cause, Ledger};
use crate::life::families::Family;
use crate::life::plan::{Fault, Flow, HUB, Program, Sharing};
use crate::runtime::{note, now};

/// An answer is on the disk after this time, if nothing holds it up.
const ANSWER_TIME: Duration = Duration::from_secs(8);
/// A worker knows of a deletion after this time, also on a long line.
const NEWS_TIME: Duration = Duration::from_secs(4);

#[derive(Clone, Copy)]
pub(super) struct JobRun {
    program: Program,
    attempt: u32,
    began: Instant,
    end: End,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Open,
    Done(Instant),
    Failed,
}

impl Ledger {
    pub(in crate::life) fn begin_job(&mut self, program: Program, job: &Record, attempt: u32) {
        let Some(place) = self.place_of(Flow::Jobs, job) else { return };
        let id = self.places[place].id;
        note(&format!("#{id} is begun by {program:?} as attempt {attempt}"));
        self.report.count("jobs");
        self.check_delays(place, attempt);
        self.check_queue_exists(program, place);
        if self.plan.sharing == Sharing::ByKey {
            self.check_order(place);
        }
        let run = JobRun { program, attempt, began: now(), end: End::Open };
        let Some(earlier) = self.jobs.insert(place, run) else { return };
        // A large job can take longer than its lease over a slow link. Only by key does a worker ask before it begins (docs/workers.md).
        let route = Route { from: program, to: HUB };
        let was_slow = self.happened(self.places[place].written, now(), |cause| route.is_slowed_by(cause));
        if attempt < earlier.attempt && was_slow && self.plan.sharing != Sharing::ByKey {
            return self.report.count("excuse: a slow link delivers an older attempt");
        }
        if earlier.end != End::Failed {
            let excuse = self.excuse_repeat(place, &earlier);
            let state = if earlier.end == End::Open { "unfinished" } else { "finished" };
            self.probe(Probe::RepeatedJob, excuse);
            self.judge(excuse, || format!("the {state} job #{id} runs again without a fault"));
        }
        if attempt <= earlier.attempt {
            self.judge(self.excuse_attempt(&earlier, attempt), || {
                format!("#{id} runs twice as attempt {attempt}")
            });
        }
    }

    pub(in crate::life) fn end_job(&mut self, job: &Record, attempt: u32, is_done: bool) {
        let Some(place) = self.place_of(Flow::Jobs, job) else { return };
        note(&format!("#{} has ended; done: {is_done}", self.places[place].id));
        if is_done {
            self.reader(Flow::Jobs).arrivals.insert(place, Arrival::now());
        }
        if let Some(run) = self.jobs.get_mut(&place).filter(|run| run.attempt == attempt) {
            run.end = if is_done { End::Done(now()) } else { End::Failed };
        }
    }

    /// Describes a call that a worker has done, and whose result has reached neither its caller nor `jobs.results`.
    pub(super) fn homeless_result(&self) -> Option<String> {
        // A job stays open while its result is refused, and one that is removed before it is finished never is.
        let refuses = |log: &History| {
            log.family == Family::Results
                && log.gone.is_none()
                && (log.may_have_refused_since(now()) || self.may_be_sealed(log))
        };
        let is_finished = |place: &Place| {
            let log = &self.logs[place.log];
            let only_finished_go = log.removals_seen.iter().all(|removal| *removal == Removal::Finished);
            let is_kept = log.gone.is_none() && place.lost.is_none() && !place.is_damaged;
            is_kept && (place.offset >= log.highest.0 || only_finished_go) && !self.logs.iter().any(refuses)
        };
        let done = self.jobs.iter().filter(|(_, run)| matches!(run.end, End::Done(_)));
        let mut calls =
            done.map(|(place, _)| &self.places[*place]).filter(|it| it.record.headers().call().is_some());
        let has_home =
            |id: usize| self.sent[id].ack.is_some() || self.places_in(Family::Results, id).next().is_some();
        let call = calls.find(|place| is_finished(place) && !has_home(place.id))?;
        Some(format!("the result of the call #{} is neither with its caller nor stored", call.id))
    }

    /// Returns true if the node can still read the result of a call, which was stored a while ago.
    pub(super) fn keeps_result_of(&self, id: usize) -> bool {
        self.places_in(Family::Results, id).any(|place| {
            let log = &self.logs[place.log];
            let is_kept = log.gone.is_none() && place.lost.is_none() && !place.is_damaged;
            is_kept && place.offset >= log.first && place.written < before_recovery(now())
        })
    }

    /// Asks for each job whether it might have run once more, at any time until now.
    pub(in crate::life) fn probe_jobs(&mut self) {
        let excuses: Vec<Excuse> =
            self.jobs.iter().map(|(place, run)| self.excuse_repeat(*place, run)).collect();
        excuses.into_iter().for_each(|excuse| self.probe(Probe::RepeatedJob, excuse));
    }

    /// The time from which on the node has the answer of this run. Each interruption before then puts it off.
    fn answered_at(&self, run: &JobRun) -> Instant {
        let End::Done(ended) = run.end else { return now() };
        let route = Route { from: run.program, to: HUB };
        let delays = self
            .spans
            .iter()
            .filter(|span| route.is_interrupted_by(&span.cause) || route.is_slowed_by(&span.cause));
        let later = |at: Instant, span: &Span| {
            if span.from <= at { at.max(span.to.plus(RECOVERY)) } else { at }
        };
        delays.fold(ended.plus(ANSWER_TIME), later)
    }

    /// A job can run twice if a worker or the node is lost after the work and before the answer is on disk (docs/workers.md).
    fn excuse_repeat(&self, place: usize, run: &JobRun) -> Excuse {
        let route = Route { from: run.program, to: HUB };
        let answered = self.answered_at(run);
        let meanwhile = |cause: Cause| self.happened(run.began, answered, |it| *it == cause);
        let is_failure = |cause: &Cause| match *cause {
            Cause::Failed(_, File::Log(log)) => {
                matches!(self.logs[log].family, Family::Jobs | Family::Results)
            }
            Cause::Failed(machine, _) => machine == HUB,
            _ => false,
        };
        // A worker may begin a job that it has fetched before its connection broke.
        let fetched = before_recovery(run.began);
        let was_broken = self.happened(fetched, answered, |cause| route.is_broken_by(cause));
        let is_gone = self.logs[self.places[place].log].gone.is_some_and(|(at, _)| at <= answered);
        let is_refused = |log: &History| {
            log.family == Family::Results
                && (log.may_have_refused_since(run.began)
                    || (log.has_existed_since(run.began) && self.may_be_sealed(log)))
        };
        let has_no_room_for_result = self.places[place].record.headers().call().is_some()
            && (meanwhile(Cause::Fault(Fault::FullDisk, HUB)) || self.logs.iter().any(is_refused));
        first_excuse([
            ("excuse: a job is repeated after a crash of its worker", meanwhile(Cause::Crashed(run.program))),
            ("excuse: a job is repeated after a broken connection", was_broken),
            (
                "excuse: a job is repeated after a stop that its worker has missed",
                self.has_missed_stop(run, answered),
            ),
            ("excuse: a job is repeated after a restore", meanwhile(Cause::Undone(HUB))),
            (
                "excuse: a job is repeated after its worker has reported that",
                meanwhile(Cause::JobsLeft(run.program)),
            ),
            ("excuse: a job is repeated after a failed disk", self.happened(fetched, answered, is_failure)),
            ("excuse: a job is repeated since its result is refused", has_no_room_for_result),
            ("excuse: a job is repeated in a deleted queue", is_gone),
        ])
    }

    /// A node that stops waits only for the remote workers that are connected, and not for one that is still recovering from an earlier
    /// absence (docs/workers.md).
    fn has_missed_stop(&self, run: &JobRun, answered: Instant) -> bool {
        let absences: Vec<&Span> = self
            .spans
            .iter()
            .filter(|span| matches!(span.cause, Cause::Away(it) if it.machine() == HUB))
            .collect();
        let is_missed = |pair: &[&Span]| {
            let (earlier, stop) = (pair[0], pair[1]);
            stop.from <= answered
                && run.began <= stop.to
                && earlier.to >= before_recovery(stop.from).max(before_recovery(run.began))
        };
        run.program.machine() != HUB && absences.windows(2).any(is_missed)
    }

    /// The attempt is a fencing token, but a job that a stop has interrupted runs again with the same one. A machine that was
    /// frozen may still begin an older one, which the token is there to refuse (docs/workers.md).
    fn excuse_attempt(&self, run: &JobRun, attempt: u32) -> Excuse {
        // A worker that does not follow stops by itself, and may have fetched later jobs by then.
        let is_visit = !self.plan.readings[&Flow::Jobs].follows;
        let was_stopped = self.happened(run.began, now(), |cause| *cause == Cause::Stopping(run.program));
        let was_frozen = self.happened(before_recovery(now()), now(), |cause| *cause == Cause::Frozen);
        first_excuse([
            ("excuse: a frozen worker begins an older attempt", was_frozen && attempt < run.attempt),
            ("excuse: a stop costs no attempt", was_stopped || (is_visit && run.end == End::Failed)),
            ("excuse: a restore takes attempts back", self.is_undone(HUB, before_recovery(run.began), now())),
        ])
    }

    /// A worker begins no job of a deleted queue, unless the news cannot reach it.
    fn check_queue_exists(&mut self, program: Program, place: usize) {
        let Place { id, log, .. } = self.places[place];
        let Some((deleted, _)) = self.logs[log].gone else { return };
        if now() <= deleted.plus(NEWS_TIME) {
            return;
        }
        let route = Route { from: program, to: HUB };
        let is_cut_off =
            self.affected(deleted, |cause| route.is_broken_by(cause) || route.is_slowed_by(cause));
        let excuse = first_excuse([("excuse: a worker has not heard of a deletion", is_cut_off)]);
        self.judge(excuse, || format!("#{id} begins long after its queue was deleted"));
    }

    /// Counts a deletion that a worker has to hear of.
    pub(super) fn note_deleted_queue(&mut self, log: usize) {
        if self.jobs.iter().any(|(place, run)| self.places[*place].log == log && run.end == End::Open) {
            self.report.count("queues deleted during a job");
        }
    }

    /// A job may begin once the one before it with its key is done, or is gone.
    fn check_order(&mut self, place: usize) {
        let Place { id, log, previous, ref record, .. } = self.places[place];
        let Some(key) = record.key() else { return };
        let mut earlier = std::iter::successors(previous, |place| self.places[*place].previous);
        let Some(before) = earlier.find(|place| self.places[*place].record.key() == Some(key)) else {
            return;
        };
        let is_gone = self.places[before].offset < self.logs[log].highest.0 || self.places[before].is_damaged;
        if !is_gone && !self.has_had(Flow::Jobs, before) {
            self.violate(format!(
                "#{id} begins before #{}, which has its key, is done",
                self.places[before].id
            ));
        }
    }
}
