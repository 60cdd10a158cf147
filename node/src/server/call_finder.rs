//! Finds the jobs that a caller had sent before it lost its connection, and what has become of them.
//!
//! A job has a hash of the caller's number in its header `call`. Its result has that header too, and the job's offset. So the logs
//! say all that has to survive the node. Blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use netchan_proto::batch::known_headers::{CALL, CallId};
use netchan_proto::wire::{ErrorFrame, Start};
use netchan_proto::{AsRecord, NewRecord, Offset, Record, RecordRef, Timestamp};
use netchan_store::{Log, LogError};

use super::error_frame::error_frame;
use super::outcomes::{DEAD, RESULTS, job_of, labels, name_beside};
use crate::core::groups::{JobGroup, size_of};
use crate::core::job_records::LogPart;
use crate::core::job_records::REASON;
use crate::core::node::NodeCore;

/// How much earlier than its job a result can be by the node's clock, which may have been set back.
const SLACK: Duration = Duration::from_secs(60);
/// Jobs that are remembered besides those that the caller asks for, so that the log need not be read again when it asks for more.
const MAX_OTHERS: usize = 4096;

const NO_RESULT: &str = "the job is finished, and has no stored result: it had none, or that was deleted, or the group's cursor was moved past the job";

/// Bytes of results at which a search stops, until they are sent.
const MAX_FOUND: usize = 256 << 10;

/// A call that an earlier stream may have sent.
#[derive(Clone, Debug)]
pub(super) struct CallAgain {
    pub(super) id: CallId,
    /// Its job is at this offset or later.
    pub(super) from: Offset,
    pub(super) age: Duration,
    pub(super) record: Record,
}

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
        // A later job with the same header is a copy.
        if number < self.known.start || self.offsets.contains_key(&number) {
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
    pub(super) left: Vec<CallAgain>,
}

/// The records of `NAME.results` or `NAME.dead` about the caller's jobs, by job.
#[derive(Debug)]
struct Outcomes {
    kind: &'static str,
    caller: u64,
    start: Start,
    /// The caller has jobs from 0.1.2 or before, whose results do not name their calls.
    takes_unnamed: bool,
    /// Up to where it was read; `None` before that.
    next: Option<Offset>,
    jobs: BTreeMap<u64, Offset>,
}

impl CallFinder {
    /// Finds the jobs that the caller has sent from its call `first` on, at least those with the numbers `asked`.
    pub(super) fn new(
        node: &NodeCore,
        group: &JobGroup,
        first: &CallAgain,
        asked: &BTreeSet<u64>,
    ) -> Result<CallFinder, ErrorFrame> {
        let log = group.log();
        // What an earlier stream of the caller has appended is visible then.
        match log.sync() {
            Ok(_) | Err(LogError::Sealed { .. }) => {}
            Err(error) => return Err(error_frame(error)),
        }
        let caller = first.id.caller;
        let from = first.from;
        let (mut jobs, mut since) = (CallerJobs::new(asked), Timestamp(i64::MAX));
        let mut has_old_jobs = false;
        let mut see = |record: &Record, job: Option<Offset>| {
            if let Some((job, number)) = job.zip(call_number(caller, record)) {
                jobs.add(asked, number, job);
                since = since.min(record.timestamp);
                has_old_jobs |= record.headers().call().is_some_and(|call| call.caller == caller);
            }
        };
        read_all(log, from, |job| see(job, Some(job.offset))).map_err(error_frame)?;
        // A queue removes finished jobs, of which only their outcomes tell then.
        if from < log.first() {
            let sent = before(node.clock(), first.age + SLACK);
            for kind in [RESULTS, DEAD] {
                let Some(outcomes) = open_outcomes(node, group, kind)? else { continue };
                let start = outcomes.resolve(&Start::Time(sent)).map_err(error_frame)?.start;
                read_all(&outcomes, start, |it| see(it, job_of(group, it))).map_err(error_frame)?;
            }
        }
        let start = Start::Time(before(since, SLACK));
        let outcomes = |kind| Outcomes { takes_unnamed: has_old_jobs, ..Outcomes::new(kind, caller, start) };
        Ok(CallFinder { caller, from, jobs, results: outcomes(RESULTS), dead: outcomes(DEAD) })
    }

    /// Whether [`new`](Self::new) would find no more of these.
    pub(super) fn has_all(&self, first: &CallAgain, asked: &BTreeSet<u64>) -> bool {
        self.caller == first.id.caller && self.from <= first.from && self.jobs.has_all(asked)
    }

    /// What has become of the calls of `caller`, which is a stream of the one whose jobs were found. Stops when the results need much
    /// memory.
    pub(super) fn find_all(
        mut self: Box<Self>,
        node: &NodeCore,
        group: &JobGroup,
        caller: u64,
        calls: Vec<CallAgain>,
    ) -> Result<FoundCalls, ErrorFrame> {
        let (mut found, mut bytes, mut calls) = (Vec::new(), 0, calls.into_iter());
        while bytes < MAX_FOUND
            && let Some(call) = calls.next()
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
        CallAgain { id, record: call, .. }: CallAgain,
    ) -> Result<Found, ErrorFrame> {
        let number = call.offset.0;
        let Some(job) = self.jobs.offsets.get(&id.number).copied() else {
            return Ok(Found::Nothing(call));
        };
        if group.wait_for(caller, &call, job) {
            return Ok(Found::Waiting);
        }
        if let Some(found) = self.outcome(node, group, job, number)? {
            return Ok(found);
        }
        // A clock that was set back gives an outcome an earlier time than its job.
        if self.results.start != Start::Earliest {
            self.results = Outcomes::new(RESULTS, self.caller, Start::Earliest);
            self.dead = Outcomes::new(DEAD, self.caller, Start::Earliest);
        }
        let found = self.outcome(node, group, job, number)?;
        Ok(found.unwrap_or_else(|| Found::Refused(number, NO_RESULT.to_owned())))
    }

    fn outcome(
        &mut self,
        node: &NodeCore,
        group: &JobGroup,
        job: Offset,
        number: u64,
    ) -> Result<Option<Found>, ErrorFrame> {
        if let Some(result) = self.results.find(node, group, job, &self.jobs.all)? {
            return Ok(Some(Found::Result(answer(&result, labels(group, job).len(), number))));
        }
        let Some(dead) = self.dead.find(node, group, job, &self.jobs.all)? else { return Ok(None) };
        let reason = dead.headers().get(REASON).map(String::from_utf8_lossy);
        Ok(Some(Found::Refused(number, reason.unwrap_or_default().into_owned())))
    }
}

/// The number of the call that a record belongs to, if the caller with this random number has made it.
fn call_number(caller: u64, record: &Record) -> Option<u64> {
    let id = CallId { caller, number: record.headers().call()?.number };
    let stored = record.headers().get(CALL)?;
    // Logs of 0.1.2 and before have the header as it was sent.
    (stored == id.concealed().as_bytes() || stored == id.to_string().as_bytes()).then_some(id.number)
}

/// A stored result as its worker has sent it, for the call `number`. It begins with so many labels, and then with that of its call.
fn answer(result: &Record, labels: usize, number: u64) -> Record {
    let mut headers = result.headers().skip(labels).peekable();
    headers.next_if(|(name, _)| *name == CALL);
    let own = headers.fold(NewRecord::default(), |own, (name, value)| own.header(name, value));
    let answer = RecordRef { headers: own.as_record().headers, ..result.as_ref() };
    Record::copied(Offset(number), result.timestamp, &answer)
}

fn before(time: Timestamp, by: Duration) -> Timestamp {
    time.plus_nanos(-i64::try_from(by.as_nanos()).unwrap_or(0))
}

fn open_outcomes(node: &NodeCore, group: &JobGroup, kind: &str) -> Result<Option<Log>, ErrorFrame> {
    let Some(store) = node.store() else { return Ok(None) };
    let name = name_beside(group.log(), kind).map_err(error_frame)?;
    store.open_existing(&name).map_err(error_frame)
}

impl Outcomes {
    fn new(kind: &'static str, caller: u64, start: Start) -> Outcomes {
        Outcomes { kind, caller, start, takes_unnamed: false, next: None, jobs: BTreeMap::new() }
    }

    /// The record about `job`. Remembers those about `jobs`, which may be looked for next.
    fn find(
        &mut self,
        node: &NodeCore,
        group: &JobGroup,
        job: Offset,
        jobs: &BTreeSet<Offset>,
    ) -> Result<Option<Record>, ErrorFrame> {
        let Some(log) = open_outcomes(node, group, self.kind)? else { return Ok(None) };
        if !self.jobs.contains_key(&job.0) {
            let from = match self.next {
                Some(next) => next,
                None => log.resolve(&self.start).map_err(error_frame)?.start,
            };
            let next = read_all(&log, from, |record| {
                if let Some(job) = job_of(group, record).filter(|job| jobs.contains(job))
                    // An earlier queue of this name had other jobs at these offsets.
                    && (call_number(self.caller, record).is_some() || (self.takes_unnamed && record.headers().call().is_none()))
                {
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
