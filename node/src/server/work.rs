//! What a worker needs from the disk, in one job: its results are stored, its answers are made durable, and its next jobs are read.
//!
//! Doing all of it at once costs one sync, however many jobs it is for. Blocks.

use std::collections::{BTreeMap, VecDeque};

use netchan_proto::batch::known_headers::CALL;
use netchan_proto::groups::message::JobMessage;
use netchan_proto::groups::{Answer, Assigned, Dead, UNSTORED, WorkerId};
use netchan_proto::partition::key_hash;
use netchan_proto::wire::ErrorFrame;
use netchan_proto::{AsRecord, ErrorCode, Instant, Offset, Record};
use netchan_store::{Log, LogError};

use super::error_frame::error_frame;
use super::outcomes::{
    Appended, DEAD, RESULTS, append, beside, dead_record, name_beside, refusal, refused_dead, result_record,
    sync,
};
use crate::core::groups::{JobGroup, size_of};
use crate::core::job_clock::JobClock;
use crate::core::node::NodeCore;

/// Encoded jobs after which the worker gets no more this time, in bytes.
const JOBS_BYTES: usize = 256 << 10;
/// Jobs that are taken at once. Those for which there is no room are put back.
const JOBS_AT_ONCE: usize = 16;
/// Jobs that are found to be due later, after which the worker gets no more this time.
const MAX_POSTPONED: usize = 16 << 10;
/// Reads that look for keys in one job.
const KEY_READS: usize = 16;

/// A result to store.
#[derive(Debug)]
pub(super) struct StoredResult {
    /// Its number among the worker's answers.
    pub(super) answer: u64,
    /// The attempt at the job that has it.
    pub(super) attempt: u32,
    pub(super) result: Record,
}

/// What is to be done for a worker.
#[derive(Debug)]
pub(super) struct WorkOrder {
    pub(super) worker: WorkerId,
    /// Results to store, whose jobs are done then.
    pub(super) results: Vec<StoredResult>,
    /// Otherwise the jobs of these results need not be read again.
    pub(super) may_have_calls: bool,
    /// Whether it gets more jobs.
    pub(super) wants_more: bool,
    /// An operator has deleted the records before this offset since the worker last got jobs.
    pub(super) truncated: Option<Offset>,
    pub(super) now: Instant,
}

/// What was done for a worker.
#[derive(derive_more::Debug, Default)]
pub(super) struct Worked {
    /// Messages for it.
    #[debug("{} bytes", messages.len())]
    pub(super) messages: Vec<u8>,
    /// When the jobs were taken that are on their way.
    pub(super) then: Instant,
    /// Everything in the sealed channel is done.
    pub(super) is_finished: bool,
    /// One of the jobs in `messages` is a stored call.
    pub(super) has_calls: bool,
    /// The reason why a dead job could not be stored.
    pub(super) unburied: Option<ErrorFrame>,
}

impl WorkOrder {
    /// Does it. Blocks.
    pub(super) fn carry_out(mut self, node: &NodeCore, group: &JobGroup) -> Result<Worked, ErrorFrame> {
        let mut worked = Worked { then: self.now, ..Worked::default() };
        if let Err(error) = self.store_results(node, group, &mut worked) {
            group.forget_results();
            // The group may be closed with this stream, and has to remember that these jobs are not to blame for its end.
            group.save(self.now, node.job_clock().moment()).map_err(error_frame)?;
            return Err(error);
        }
        bury(node, group, self.now, &mut worked);
        if self.wants_more {
            if let Some(start) = self.truncated {
                skip_truncated(group, start, &mut worked.messages);
            }
            group.release_due(self.now, node.job_clock().steady());
            find_keys(group, &mut worked.messages).map_err(error_frame)?;
            self.next_jobs(group, node.job_clock(), &mut worked)?;
            group.records().shrink();
        }
        group.save(self.now, node.job_clock().moment()).map_err(error_frame)?;
        worked.is_finished = group.is_finished();
        if worked.is_finished && are_all_finished(node, group.log()) {
            seal_results(node, group)?;
        }
        Ok(worked)
    }

    fn store_results(
        &mut self,
        node: &NodeCore,
        group: &JobGroup,
        worked: &mut Worked,
    ) -> Result<(), ErrorFrame> {
        if self.results.is_empty() {
            return Ok(());
        }
        let mut refused = with_results(node, group, self.results.first().map(|it| &it.result), |results| {
            let mut part = None;
            let mut refused = BTreeMap::new();
            for StoredResult { answer, result, .. } in &self.results {
                let job = match self.may_have_calls {
                    true => {
                        group.records().read(group.log(), result.offset, &mut part).ok().and_then(Result::ok)
                    }
                    false => None,
                };
                let record = result_record(group, result, job);
                // The refusal of an empty result loses nothing.
                if let Appended::Refused(why) = append(results, &record.as_record())?
                    && size_of(result) > 0
                {
                    refused.insert(*answer, format!("{} refuses its result: {why}", results.name()));
                }
            }
            sync(results).map(|()| refused)
        })?;
        for StoredResult { answer, attempt, result } in self.results.drain(..) {
            let number = result.offset.0;
            if let Some(why) = refused.remove(&answer) {
                // The job's next attempt would fare no better, and the other jobs are to go on.
                group.reject(self.worker, number, attempt);
                let failure = (Assigned { number, attempt }, Answer::Failed(why.clone()));
                group.answer(self.worker, [failure], self.now, |_, _| {});
                let text = format!("the job at offset {number} is dead, since {why}");
                JobMessage::ResultRefused(number, answer, text).put(&mut worked.messages);
            } else if !group.stored(self.worker, attempt, result, self.now) {
                JobMessage::Late(number, answer).put(&mut worked.messages);
            }
        }
        Ok(())
    }

    /// Encodes the jobs that the worker gets next. It holds no others, so that those for which its connection has no room can be done
    /// by others.
    fn next_jobs(
        &self,
        group: &JobGroup,
        clock: &JobClock,
        Worked { messages, has_calls, .. }: &mut Worked,
    ) -> Result<(), ErrorFrame> {
        let (mut jobs, mut part, mut postponed) = (VecDeque::new(), None, 0);
        while messages.len() < JOBS_BYTES && postponed < MAX_POSTPONED {
            if jobs.is_empty() {
                jobs.extend(group.take(self.worker, self.now, JOBS_AT_ONCE));
            }
            let Some(job) = jobs.front().copied() else { return Ok(()) };
            if job.number >= UNSTORED {
                jobs.pop_front();
                group.encode_call(job, messages);
                continue;
            }
            let offset = Offset(job.number);
            let (from, to) = match group.records().read(group.log(), offset, &mut part) {
                Ok(Ok(record)) => {
                    jobs.pop_front();
                    if let Some(due) = clock.due(group.log(), record) {
                        group.postpone(self.worker, job.number, due, self.now, clock.steady());
                        postponed += 1;
                        continue;
                    }
                    *has_calls |= record.headers().get(CALL).is_some();
                    let time = record.timestamp;
                    JobMessage::put_job(job, group.excused(job), time, &record.as_ref(), messages);
                    continue;
                }
                Err(LogError::Trimmed { to, .. }) => {
                    group.put_back(self.worker, jobs.drain(..)); // nobody holds them, so they are skipped
                    if let Some(from) = group.skip_to(to) {
                        JobMessage::Gone(from.0, to.0).put(messages);
                    }
                    continue;
                }
                Ok(Err(to)) => (offset, to),
                Err(LogError::Damaged { from, to, .. }) => (from, to),
                // What was read goes to the worker first. Otherwise it would have failed, and be dead in the end.
                Err(_) if !messages.is_empty() => break,
                Err(error) => {
                    group.put_back(self.worker, jobs);
                    return Err(error_frame(error));
                }
            };
            let channel = group.log().name();
            tracing::error!(%channel, from = from.0, to = to.0, "jobs are damaged on disk, and skipped");
            JobMessage::Gone(from.0, to.0).put(messages);
            while let Some(job) = jobs.front().copied().filter(|job| job.number < to.0) {
                jobs.pop_front();
                group.gone(self.worker, job.number, self.now);
            }
        }
        group.put_back(self.worker, jobs);
        Ok(())
    }
}

/// Tells readers that no more results will come. Results that can never be sealed stay open, and the jobs are done all the same.
fn seal_results(node: &NodeCore, group: &JobGroup) -> Result<(), ErrorFrame> {
    let name = name_beside(group.log(), RESULTS)?;
    // The node has stored nothing in a channel with partitions, so its end is for others to decide.
    if node.store().is_some_and(|store| store.partitions(&name).is_some()) {
        return Ok(());
    }
    with_results(node, group, None, |results| match results.seal() {
        Ok(_) | Err(LogError::Unsealable) => Ok(()),
        Err(error) => Err(refusal(&name, error)),
    })
}

/// Changes the channel of results. If that was deleted, it is created again: the jobs are not to suffer because nobody wants its records.
fn with_results<T>(
    node: &NodeCore,
    group: &JobGroup,
    first: Option<&Record>,
    change: impl Fn(&Log) -> Result<T, ErrorFrame>,
) -> Result<T, ErrorFrame> {
    let attempt = || change(&group.results(node.store(), || beside(node, group.log(), RESULTS, first))?);
    match attempt() {
        Err(error) if error.code == ErrorCode::DELETED => {
            group.forget_results();
            // With DELETED, the worker would think that its jobs are gone, and end.
            attempt().map_err(|error| match error.code {
                ErrorCode::DELETED => ErrorFrame::new(ErrorCode::CALM, error.text),
                _ => error,
            })
        }
        changed => changed,
    }
}

/// Whether all groups of a sealed channel have finished, in all its partitions if it has some.
fn are_all_finished(node: &NodeCore, log: &Log) -> bool {
    let Some(store) = node.store() else { return false };
    let is_finished = |log: &Log| log.sealed_at().is_some_and(|end| store.cursors().are_groups_at(log, end));
    let Some(count) = log.partitions().filter(|_| log.name().partition().is_some()) else {
        return is_finished(log);
    };
    (0..count.get()).all(|number| {
        let name = log.name().base().with_partition(number).ok();
        let other = name.and_then(|name| store.open_existing(&name).ok().flatten());
        other.is_some_and(|other| is_finished(&other))
    })
}

/// Moves jobs that have failed too often to the channel `NAME.dead`. If that fails, they stay open until it works: others can be
/// done meanwhile.
fn bury(node: &NodeCore, group: &JobGroup, now: Instant, worked: &mut Worked) {
    while group.has_dead(now)
        && let Some(dead) = group.take_dead()
    {
        let to = beside(node, group.log(), DEAD, None);
        let stored = to.and_then(|to| store_dead(group, &to, &dead, &mut worked.messages));
        group.buried(dead, stored.is_ok(), now);
        worked.unburied = stored.err();
    }
}

fn store_dead(group: &JobGroup, to: &Log, dead: &Dead, messages: &mut Vec<u8>) -> Result<(), ErrorFrame> {
    let (offset, mut part) = (Offset(dead.number), None);
    let record = match group.records().read(group.log(), offset, &mut part) {
        Ok(Ok(record)) => record,
        Ok(Err(_)) | Err(LogError::Trimmed { .. } | LogError::Damaged { .. }) => {
            JobMessage::Gone(dead.number, dead.number + 1).put(messages);
            return Ok(());
        }
        Err(error) => return Err(error_frame(error)),
    };
    match append(to, &dead_record(group, record, dead).as_record())? {
        Appended::Queued => sync(to),
        Appended::Refused(why) => Err(refused_dead(to, &why)),
    }
}

/// Drops the jobs that an operator has deleted. Those that are read already, or delayed, would otherwise still run.
fn skip_truncated(group: &JobGroup, start: Offset, messages: &mut Vec<u8>) {
    group.records().clear();
    if let Some(from) = group.skip_to(start) {
        JobMessage::Gone(from.0, start.0).put(messages);
    }
}

/// Reads the keys of the next records, if jobs are distributed by key. Tells the worker of records that are gone.
fn find_keys(group: &JobGroup, messages: &mut Vec<u8>) -> Result<(), LogError> {
    for _ in 0..KEY_READS {
        let Some(from) = group.wants_keys() else { return Ok(()) };
        match group.records().part(group.log(), from) {
            Ok(part) => {
                let keys = part
                    .from(from)
                    .iter()
                    .map(|record| (record.offset, record.key().map(|key| key_hash(key))));
                group.add_keys(keys.collect(), part.end());
            }
            Err(LogError::Trimmed { to, .. }) => {
                if let Some(from) = group.skip_to(to) {
                    JobMessage::Gone(from.0, to.0).put(messages);
                }
            }
            Err(LogError::Damaged { from, to, .. }) => {
                JobMessage::Gone(from.0, to.0).put(messages);
                group.add_keys(Vec::new(), to);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
