//! Finds the jobs that a caller had sent before it lost its connection, and what has become of them.
//!
//! A job has the caller's number in its header `call`, and a result that of its job. So the logs say all that has to survive the
//! node. Blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use netchan_proto::wire::{ErrorFrame, Start};
use netchan_proto::{Offset, Record, Timestamp};
use netchan_store::{Log, LogError};

use super::error_frame::error_frame;
use super::outcomes::{DEAD, RESULTS, job_of, name_beside};
use crate::core::groups::{JobGroup, size_of};
use crate::core::job_records::LogPart;
use crate::core::job_records::REASON;
use crate::core::node::NodeCore;

/// How much earlier than its job a result can be by the node's clock, which may have been set back.
const SLACK: Duration = Duration::from_secs(60);
/// Jobs that are remembered besides those that the caller asks for, so that the log need not be read again when it asks for more.
const MAX_OTHERS: usize = 4096;

/// Bytes of results at which a search stops, until they are sent.
const MAX_FOUND: usize = 256 << 10;

/// The jobs of one caller from an offset on, and what has become of them.
#[derive(Debug)]
pub(super) struct CallFinder {
    caller: u64,
    from: Offset,
    jobs: CallerJobs,
    results: Outcomes,
    dead: Outcomes,
}

/// The jobs that a caller asks for, and some of its others.
#[derive(Debug, Default)]
struct CallerJobs {
    /// By the caller's numbers.
    offsets: BTreeMap<u64, Offset>,
    all: BTreeSet<Offset>,
    others: usize,
    /// All jobs with these numbers are known.
    known: Range<u64>,
}

impl CallerJobs {
    /// None yet. A caller asks in the order of its numbers, so those before the first one of `asked` are left out.
    fn new(asked: &BTreeSet<u64>) -> CallerJobs {
        let first = asked.first().copied().unwrap_or(0);
        CallerJobs { known: first..u64::MAX, ..CallerJobs::default() }
    }

    fn add(&mut self, asked: &BTreeSet<u64>, number: u64, at: Offset) {
        if number < self.known.start {
            return;
        }
        let is_other = !asked.contains(&number);
        if is_other && self.others == MAX_OTHERS {
            self.known.end = self.known.end.min(number);
            return;
        }
        self.others += usize::from(is_other);
        self.offsets.insert(number, at);
        self.all.insert(at);
    }

    /// Whether it is known where these are, or that they are missing.
    fn has_all(&self, asked: &BTreeSet<u64>) -> bool {
        asked.iter().all(|number| self.known.contains(number) || self.offsets.contains_key(number))
    }
}

/// What was found of a call.
#[derive(Debug)]
pub(super) enum Found {
    /// The log does not have it.
    Nothing(Record),
    /// It is not finished, and its caller gets the result.
    Waiting,
    /// Its result.
    Result(Record),
    /// There is none, for this reason.
    Refused(u64, String),
}

/// What a job has found of some calls, and its finder for the next ones.
#[derive(Debug)]
pub(super) struct FoundCalls {
    pub(super) finder: Box<CallFinder>,
    pub(super) found: Vec<Found>,
    /// Calls to be found later, when the results of the others are sent.
    pub(super) left: Vec<(Offset, Record)>,
}

/// The records of `NAME.results` or `NAME.dead` about the caller's jobs, by job.
#[derive(Debug)]
struct Outcomes {
    kind: &'static str,
    since: Timestamp,
    /// Up to where it was read; `None` before that.
    next: Option<Offset>,
    jobs: BTreeMap<u64, Offset>,
}

impl CallFinder {
    /// Finds the jobs from `from` on that the caller with the random number `caller` has sent, at least those with the numbers `asked`.
    pub(super) fn new(
        group: &JobGroup,
        caller: u64,
        from: Offset,
        asked: &BTreeSet<u64>,
    ) -> Result<CallFinder, ErrorFrame> {
        let log = group.log();
        // What an earlier stream of the caller has appended is visible then.
        match log.sync() {
            Ok(_) | Err(LogError::Sealed { .. }) => {}
            Err(error) => return Err(error_frame(error)),
        }
        let (mut jobs, mut since) = (CallerJobs::new(asked), Timestamp(i64::MAX));
        read_all(log, from, |record| {
            if let Some(call) = record.headers().call().filter(|call| call.caller == caller) {
                jobs.add(asked, call.number, record.offset);
                since = since.min(record.timestamp);
            }
        })
        .map_err(error_frame)?;
        let since = since.plus_nanos(-i64::try_from(SLACK.as_nanos()).unwrap_or(0));
        let outcomes = |kind| Outcomes { kind, since, next: None, jobs: BTreeMap::new() };
        Ok(CallFinder { caller, from, jobs, results: outcomes(RESULTS), dead: outcomes(DEAD) })
    }

    /// Whether [`new`](Self::new) would find no more of these.
    pub(super) fn has_all(&self, caller: u64, from: Offset, asked: &BTreeSet<u64>) -> bool {
        self.caller == caller && self.from <= from && self.jobs.has_all(asked)
    }

    /// What has become of the calls of `caller`, which is a stream of the one whose jobs were found. Stops when the results need much
    /// memory.
    pub(super) fn find_all(
        mut self: Box<Self>,
        node: &NodeCore,
        group: &JobGroup,
        caller: u64,
        calls: Vec<(Offset, Record)>,
    ) -> Result<FoundCalls, ErrorFrame> {
        let (mut found, mut bytes, mut calls) = (Vec::new(), 0, calls.into_iter());
        while bytes < MAX_FOUND
            && let Some((_, call)) = calls.next()
        {
            let next = self.find(node, group, caller, call)?;
            if let Found::Result(result) = &next {
                bytes += size_of(result);
            }
            found.push(next);
        }
        Ok(FoundCalls { finder: self, found, left: calls.collect() })
    }

    fn find(
        &mut self,
        node: &NodeCore,
        group: &JobGroup,
        caller: u64,
        call: Record,
    ) -> Result<Found, ErrorFrame> {
        let number = call.offset.0;
        let id = call.headers().call();
        let Some(job) = id.and_then(|id| self.jobs.offsets.get(&id.number)).copied() else {
            return Ok(Found::Nothing(call));
        };
        if group.wait_for(caller, &call, job) {
            return Ok(Found::Waiting);
        }
        if let Some(mut result) = self.results.find(node, group, job, &self.jobs.all)? {
            result.offset = Offset(number);
            return Ok(Found::Result(result));
        }
        if let Some(dead) = self.dead.find(node, group, job, &self.jobs.all)? {
            let reason = dead.headers().get(REASON).map(String::from_utf8_lossy);
            return Ok(Found::Refused(number, reason.unwrap_or_default().into_owned()));
        }
        let text = "the job is done, and its result is not stored: it had none, or was lost with the connection. Or the group's cursor was moved past the job";
        Ok(Found::Refused(number, text.to_owned()))
    }
}

impl Outcomes {
    /// The record about `job`. Remembers those about `jobs`, which may be looked for next.
    fn find(
        &mut self,
        node: &NodeCore,
        group: &JobGroup,
        job: Offset,
        jobs: &BTreeSet<Offset>,
    ) -> Result<Option<Record>, ErrorFrame> {
        let Some(store) = node.store() else { return Ok(None) };
        let name = name_beside(group.log(), self.kind).map_err(error_frame)?;
        let Some(log) = store.open_existing(&name).map_err(error_frame)? else { return Ok(None) };
        if !self.jobs.contains_key(&job.0) {
            let from = match self.next {
                Some(next) => next,
                None => log.resolve(&Start::Time(self.since)).map_err(error_frame)?.start,
            };
            let next = read_all(&log, from, |record| {
                if let Some(job) = job_of(group, record).filter(|job| jobs.contains(job)) {
                    self.jobs.insert(job.0, record.offset);
                }
            });
            self.next = Some(next.map_err(error_frame)?);
        }
        let Some(at) = self.jobs.get(&job.0).copied() else { return Ok(None) };
        let part = LogPart::read(&log, at).map_err(error_frame)?;
        Ok(part.from(at).first().filter(|record| record.offset == at).cloned())
    }
}

/// Reads the records from `from` up to the visible end, which it returns. Those that are gone or damaged are left out.
fn read_all(log: &Log, from: Offset, mut see: impl FnMut(&Record)) -> Result<Offset, LogError> {
    let (mut at, end) = (from, log.visible());
    while at < end {
        at = match LogPart::read(log, at) {
            Ok(part) => {
                part.from(at).iter().for_each(&mut see);
                part.end()
            }
            Err(LogError::Trimmed { to, .. } | LogError::Damaged { to, .. }) => to,
            Err(error) => return Err(error),
        };
    }
    Ok(at.max(from))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_read_seldom_for_a_caller_that_asks_for_many_jobs() {
        let (sent, first) = (6 * MAX_OTHERS as u64, 2 * MAX_OTHERS as u64);
        let (mut jobs, mut reads) = (CallerJobs::default(), 0);
        for from in (first..sent).step_by(64) {
            let asked = (from..from + 64).collect();
            if !jobs.has_all(&asked) {
                jobs = CallerJobs::new(&asked);
                (0..sent).for_each(|number| jobs.add(&asked, number, Offset(number)));
                reads += 1;
            }
            assert!(asked.iter().all(|number| jobs.offsets.get(number) == Some(&Offset(*number))));
            assert_eq!((jobs.offsets.len(), jobs.all.len()), (jobs.others + 64, jobs.others + 64));
        }
        assert_eq!(reads, 4);
        assert!(jobs.has_all(&BTreeSet::from([sent])), "it is missing");
        assert!(!jobs.has_all(&BTreeSet::from([first])), "it was left out");
    }
}
