//! The oracle. It knows only what programs were told and which faults happened when, and looks into no node.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use netchan_node::driver::ShutdownReport;
use netchan_node::{Error, ErrorKind};
use netchan_proto::{Instant, Offset, Record};

use super::KNOWN;
use super::plan::{DEVICE, Fault, Flow, HUB, Plan, Program, Role};
use crate::members::Report;
use crate::runtime::{Machine, note, now};

/// The time after a fault within which programs may still notice it, through timeouts and back-offs.
const AFTERMATH: Duration = Duration::from_secs(45);

/// Something that can excuse an outcome.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Fault(Fault, Machine),
    /// A restore takes back what this disk has stored meanwhile.
    Undone(Machine),
    Stopped(Program),
    /// A shutdown has reported jobs that may run again.
    JobsLeft,
    Deletion(String),
}

impl Cause {
    fn is_rough(&self) -> bool {
        matches!(self, Cause::Fault(fault, _) if *fault != Fault::Restart)
    }
}

struct Span {
    cause: Cause,
    from: Instant,
    to: Instant,
}

struct Sent {
    channel: String,
    at: Instant,
    acknowledged: Option<Instant>,
    offset: Option<Offset>,
}

#[derive(Clone, Copy)]
struct Arrival {
    offset: Offset,
    at: Instant,
    committed: Option<Instant>,
}

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) report: Report,
    has_known_finding: bool,
    spans: Vec<Span>,
    /// All records. The index is a record's id.
    sent: Vec<Sent>,
    arrivals: BTreeMap<(Flow, usize), Arrival>,
    /// The records that the open receiver of each flow has got since its last commit.
    uncommitted: BTreeMap<Flow, BTreeSet<usize>>,
    /// The reported gaps, each with its channel.
    gaps: BTreeMap<Flow, Vec<(String, Range<Offset>)>>,
    jobs_begun: BTreeMap<usize, (Instant, Program)>,
    progress: BTreeMap<Role, Instant>,
}

fn payload(id: usize) -> String {
    format!("{id} ").repeat(if id % 97 == 50 { 3_000 } else { 1 + id % 40 })
}

impl Ledger {
    /// Notes a finding. Only the first one counts, since others may follow from it.
    pub(super) fn violate(&mut self, text: String) {
        if self.has_finding() {
            return;
        }
        note(&format!("FINDING {text}"));
        match KNOWN.iter().find(|known| known.matches(&text)) {
            Some(known) => {
                self.has_known_finding = true;
                self.report.count(known.name);
            }
            None => self.report.violation = Some(text),
        }
    }

    pub(super) fn has_finding(&self) -> bool {
        self.has_known_finding || self.report.violation.is_some()
    }

    pub(super) fn begin_span(&mut self, cause: Cause) -> usize {
        self.spans.push(Span { cause, from: now(), to: Instant(u64::MAX) });
        self.spans.len() - 1
    }

    /// A deletion that gets no answer may still take effect for a while.
    pub(super) fn begin_deletion(&mut self, channel: &str) -> usize {
        let span = self.begin_span(Cause::Deletion(channel.to_owned()));
        self.spans[span].to = now().plus(AFTERMATH);
        self.report.count("deletions");
        span
    }

    pub(super) fn end_span(&mut self, span: usize) {
        self.spans[span].to = now();
    }

    fn happened(&self, from: Instant, to: Instant, is_meant: impl Fn(&Cause) -> bool) -> bool {
        self.spans.iter().rev().any(|span| span.from <= to && from <= span.to && is_meant(&span.cause))
    }

    fn affected(&self, since: Instant, is_meant: impl Fn(&Cause) -> bool) -> bool {
        self.happened(Instant(since.0.saturating_sub(AFTERMATH.as_nanos() as u64)), now(), is_meant)
    }

    /// Returns true if a restore may have taken back something that was stored between these times.
    fn is_undone(&self, machine: Machine, from: Instant, to: Instant) -> bool {
        self.happened(from, to, |cause| *cause == Cause::Undone(machine))
    }

    pub(super) fn new_record(&mut self, channel: &str) -> (usize, String) {
        let id = self.sent.len();
        note(&format!("#{id} is sent to {channel}"));
        self.sent.push(Sent { channel: channel.to_owned(), at: now(), acknowledged: None, offset: None });
        (id, payload(id))
    }

    pub(super) fn acknowledge(&mut self, id: usize, offset: Option<Offset>) {
        self.sent[id].offset = offset;
        note(&format!("#{id} is acknowledged"));
        self.sent[id].acknowledged = Some(now());
        self.report.count("acknowledged records");
    }

    pub(super) fn progressed(&mut self, role: Role) {
        self.progress.insert(role, now());
    }

    fn identify(&self, record: &Record) -> usize {
        let id = String::from_utf8_lossy(&record.payload).split(' ').next().and_then(|id| id.parse().ok());
        id.filter(|id| *id < self.sent.len() && record.payload == payload(*id))
            .expect("nobody has sent this record")
    }

    pub(super) fn opened(&mut self, flow: Flow) {
        self.uncommitted.remove(&flow);
    }

    pub(super) fn arrived(&mut self, flow: Flow, record: &Record) {
        let (id, earlier) = self.note_arrival(flow, record);
        let is_repeated = !self.uncommitted.entry(flow).or_default().insert(id);
        let Some(Arrival { at, committed, .. }) = earlier else { return };
        if (is_repeated || committed.is_some())
            && !self.is_undone(HUB, self.sent[id].at, committed.unwrap_or(at))
            && !self.is_deleted(id)
        {
            let when = if is_repeated { "in one receiver" } else { "after its commit" };
            self.violate(format!("{flow:?}: #{id} arrives again {when}"));
        }
    }

    /// Returns the record's id, and its arrival before this one.
    fn note_arrival(&mut self, flow: Flow, record: &Record) -> (usize, Option<Arrival>) {
        let (id, offset) = (self.identify(record), record.offset);
        note(&format!("#{id} arrives in {flow:?} at offset {offset}"));
        self.report.count("arrivals");
        let earlier = self.arrivals.insert((flow, id), Arrival { offset, at: now(), committed: None });
        if let Some(earlier) = earlier
            && earlier.offset != offset
            && !self.is_undone(HUB, self.sent[id].at, earlier.at)
        {
            self.violate(format!("{flow:?}: #{id} is stored twice, at {} and {offset}", earlier.offset));
        }
        (id, earlier)
    }

    pub(super) fn committed(&mut self, flow: Flow) {
        note(&format!("{flow:?} is committed"));
        for id in self.uncommitted.remove(&flow).unwrap_or_default() {
            self.arrivals.entry((flow, id)).and_modify(|arrival| arrival.committed = Some(now()));
        }
    }

    /// Forgets the records that were rolled back. Those whose source still has them must arrive again.
    pub(super) fn discard(&mut self, flow: Flow, error: &Error) {
        let (ErrorKind::Truncated { end, .. }, Some(channel)) = (error.kind(), error.channel()) else {
            return;
        };
        let is_in_channel =
            |id: usize| flow == Flow::Derived || channel.as_str().ends_with(&self.sent[id].channel);
        self.arrivals.retain(|(of, id), arrival| *of != flow || arrival.offset < end || !is_in_channel(*id));
    }

    /// Takes the errors that report a loss, and returns the others.
    pub(super) fn told(&mut self, flow: Flow, error: Error) -> Result<(), Error> {
        match error.kind() {
            ErrorKind::Gap { from, to, .. } => {
                let channel = error.channel().expect("a gap names its channel").to_string();
                self.gaps.entry(flow).or_default().push((channel, from..to));
                self.report.count("gaps");
            }
            ErrorKind::Truncated { .. }
                if self.affected(Instant(0), |cause| matches!(cause, Cause::Undone(_))) =>
            {
                self.report.count("rollbacks");
            }
            _ => return Err(error),
        }
        note(&format!("{flow:?} is told: {error}"));
        Ok(())
    }

    pub(super) fn begin_job(&mut self, program: Program, job: &Record) {
        let id = self.identify(job);
        note(&format!("#{id} is begun by {program:?}"));
        self.report.count("jobs");
        if let Some((first, worker)) = self.jobs_begun.insert(id, (now(), program))
            && !self.affected(first, |cause| cause.is_rough() || *cause == Cause::JobsLeft)
        {
            let is_holder = |cause: &Cause| matches!(cause, Cause::Stopped(other) if other.machine() == HUB && *other != worker);
            let is_unfinished = !self.arrivals.contains_key(&(Flow::Jobs, id));
            let state = if is_unfinished { "unfinished" } else { "finished" };
            let stopped =
                if self.happened(first, now(), is_holder) { "its queue's node" } else { "its worker" };
            self.violate(format!("the {state} job #{id} runs again after a clean stop of {stopped}"));
        }
    }

    pub(super) fn end_job(&mut self, job: &Record) {
        self.note_arrival(Flow::Jobs, job);
    }

    /// Judges a shutdown that began at `since`. It may leave something only if the hub could not be reached.
    pub(super) fn stopped(&mut self, program: Program, since: Instant, report: &ShutdownReport) {
        let Err(error) = report.into_result() else { return };
        note(&format!("{program:?}: {error}"));
        let is_remote = program.machine() != HUB;
        let is_other = |other: Program| other.machine() == HUB && (is_remote || other != program);
        let is_restored = report.records > 0 && self.is_undone(HUB, Instant(0), now());
        if !is_restored
            && !self.affected(since, |cause| {
                cause.is_rough() || matches!(cause, Cause::Stopped(other) if is_other(*other))
            })
        {
            self.violate(format!("{program:?}, without a fault: {error}"));
        }
        if report.jobs > 0 {
            self.spans.push(Span { cause: Cause::JobsLeft, from: since, to: now() });
        }
    }

    /// Judges an error of handles that were opened at `since`. It has ended `role`, if there is one. A fault must explain it.
    pub(super) fn failed(&mut self, program: Program, role: Option<Role>, since: Instant, error: &Error) {
        let who = role.map_or_else(|| format!("{program:?}"), |role| format!("{role:?} of {program:?}"));
        let text = format!("{who} gets {:?}: {error}", error.kind());
        note(&text);
        self.report.count("errors");
        let after =
            |fault| self.affected(since, |cause| matches!(cause, Cause::Fault(it, _) if *it == fault));
        let is_disturbed = self.affected(since, |cause| matches!(cause, Cause::Fault(..)));
        let is_explained = match (error.kind(), role) {
            (_, Some(Role::Push)) => false,
            // A named producer is told to start again once its node has lost records.
            (ErrorKind::Config, Some(Role::Stage)) => after(Fault::Restore),
            (ErrorKind::Config, None) => {
                error.why() == Some(netchan_node::ErrorCause::RecordsLost) && after(Fault::Restore)
            }
            // A sender without a name is remembered only for a while once a fault has cut it off (docs/limits.md).
            (ErrorKind::Forgotten, Some(role)) if role != Role::Stage => {
                self.affected(now(), Cause::is_rough)
            }
            (ErrorKind::DiskFull, _) => after(Fault::FullDisk),
            // Requests are not repeated, and a push reports outages.
            (ErrorKind::Unreachable | ErrorKind::Busy, Some(Role::Rooms) | None) => {
                is_disturbed || since.0 < 1_000_000_000
            }
            (ErrorKind::Closed, Some(Role::Worker)) => {
                self.happened(now(), now(), |cause| *cause == Cause::Stopped(program))
            }
            (
                ErrorKind::Superseded
                | ErrorKind::BeyondEnd
                | ErrorKind::NoCursor
                | ErrorKind::OtherLog
                | ErrorKind::Poisoned
                | ErrorKind::Deleted,
                _,
            ) => after(Fault::Restore),
            _ => false,
        };
        if !is_explained {
            self.violate(text);
        }
    }

    fn is_deleted(&self, id: usize) -> bool {
        let Sent { channel, at, .. } = &self.sent[id];
        self.happened(*at, now(), |cause| matches!(cause, Cause::Deletion(deleted) if deleted == channel))
    }

    /// Returns true if the record is acknowledged and has not arrived, and nobody has deleted it or restored an older disk.
    fn is_owed(&self, flow: Flow, id: usize) -> bool {
        let Sent { at, acknowledged: Some(acknowledged), .. } = self.sent[id] else { return false };
        let home = if flow == Flow::Hosts { DEVICE } else { HUB };
        !self.arrivals.contains_key(&(flow, id))
            && !self.is_in_gap(flow, &self.sent[id])
            && !self.is_undone(home, at, acknowledged)
            && !self.is_deleted(id)
    }

    fn is_in_gap(&self, flow: Flow, sent: &Sent) -> bool {
        let mut gaps = self.gaps.get(&flow).into_iter().flatten();
        gaps.any(|(channel, gap)| {
            *channel == sent.channel && sent.offset.is_none_or(|offset| gap.contains(&offset))
        })
    }

    pub(super) fn has_all_of(&self, room: &str) -> bool {
        !self.sent.iter().enumerate().any(|(id, sent)| sent.channel == room && self.is_owed(Flow::Rooms, id))
    }

    pub(super) fn stuck_sender(&self, role: Role, since: Instant) -> Option<String> {
        self.progress.get(&role).is_none_or(|at| *at < since).then(|| format!("{role:?} makes no progress"))
    }

    /// Describes a flow that lacks more records than were reported as lost.
    pub(super) fn missing(&self, plan: &Plan) -> Option<String> {
        if !plan.deletes_old_records() && !self.gaps.is_empty() {
            return Some(format!("there are gaps without retention: {:?}", self.gaps));
        }
        let mut owed: BTreeMap<Flow, Vec<usize>> = BTreeMap::new();
        for (id, sent) in self.sent.iter().enumerate() {
            for flow in plan.flows(&sent.channel, id).iter().filter(|flow| self.is_owed(**flow, id)) {
                owed.entry(*flow).or_default().push(id);
            }
        }
        owed.into_iter().find_map(|(flow, ids)| {
            // Where a record was copied to, its offset is unknown. So gaps there only excuse as many records as they have.
            let is_copy = |channel: &str| channel == "derived" || channel.starts_with("hosts/");
            let gaps = self.gaps.get(&flow).into_iter().flatten().filter(|(channel, _)| is_copy(channel));
            let (count, reported) = (ids.len() as u64, gaps.map(|(_, gap)| gap.end.0 - gap.start.0).sum());
            (count > reported).then(|| {
                format!(
                    "{flow:?}: {count} records from #{} on never arrive, and {reported} are reported as lost",
                    ids[0]
                )
            })
        })
    }
}
