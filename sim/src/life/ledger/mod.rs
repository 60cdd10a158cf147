//! The oracle. It compares what programs were told with what the disks hold, and with the faults and orders that have happened.
//!
//! It decides from its own notes whether a reader still needs a record. Of a cursor it believes only that it exists.
//!
//! | file | contents |
//! |---|---|
//! | `logs` | follows each log on the disks: its records, its settings and its end |
//! | `removals` | permits each removal, and expects abandoned channels to go |
//! | `acks` | checks that acknowledged records are stored, and that a sender admits a loss |
//! | `arrivals` | checks that each record arrives once or is reported, and that views are right |
//! | `warnings` | checks that each report of a loss is true |
//! | `errors` | finds a cause for each other error |
//! | `answers` | compares each answer about keys with a scan |
//! | `transfers` | checks the conditions of appends, their conflicts, and the sum of all balances |
//! | `cleaning` | checks the moves, removals and size of channels that keep the latest record of each key |

mod acks;
mod answers;
mod arrivals;
mod cleaning;
mod errors;
mod logs;
mod removals;
mod transfers;
mod warnings;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::{ChannelName, Instant, Offset};

pub(super) use self::acks::Ack;
use self::acks::Sent;
pub(super) use self::answers::{Answer, Question};
use self::arrivals::Reader;
pub(super) use self::arrivals::View;
use self::logs::{History, Place};
use self::transfers::Transfer;
pub(super) use self::transfers::{BALANCE, balance_of};
use super::KNOWN;
use super::plan::{Fault, Flow, Plan, Program, Role};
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
    Deletion(ChannelName),
    Truncation(ChannelName, Offset),
    Change(ChannelName),
}

impl Cause {
    fn is_fault(&self) -> bool {
        matches!(self, Cause::Fault(..) | Cause::Stopped(_))
    }

    fn is_rough(&self) -> bool {
        matches!(self, Cause::Fault(fault, _) if *fault != Fault::Restart)
    }
}

struct Span {
    cause: Cause,
    from: Instant,
    to: Instant,
}

pub(super) struct Ledger {
    plan: Arc<Plan>,
    pub(super) report: Report,
    has_known_finding: bool,
    spans: Vec<Span>,
    /// All records. The index is a record's id.
    sent: Vec<Sent>,
    /// For each sender, those of its records that a node has lost.
    lost_by_sender: Vec<Vec<usize>>,
    /// All logs that have ever existed, in the order of their creation.
    logs: Vec<History>,
    places: Vec<Place>,
    readers: BTreeMap<Flow, Reader>,
    /// The last start of the job at each place.
    jobs_begun: BTreeMap<usize, (Instant, Program)>,
    progress: BTreeMap<Role, Instant>,
    /// Each is known by the id of its first record.
    transfers: BTreeMap<usize, Transfer>,
}

impl Ledger {
    pub(super) fn new(plan: Arc<Plan>) -> Ledger {
        let readers = plan.readings.keys().map(|flow| (*flow, Reader::default())).collect();
        let (report, spans, sent, lost_by_sender, logs, places, jobs_begun, progress) = Default::default();
        let has_known_finding = false;
        Ledger {
            plan,
            report,
            has_known_finding,
            spans,
            sent,
            lost_by_sender,
            logs,
            places,
            readers,
            jobs_begun,
            progress,
            transfers: BTreeMap::new(),
        }
    }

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

    pub(super) fn begin_order(&mut self, cause: Cause) -> usize {
        note(&format!("ORDER {cause:?}"));
        self.report.count("orders");
        self.begin_span(cause)
    }

    /// An order that gets no answer may still take effect for a while.
    pub(super) fn end_order(&mut self, span: usize, is_answered: bool) {
        self.spans[span].to = if is_answered { now() } else { now().plus(AFTERMATH) };
    }

    pub(super) fn end_span(&mut self, span: usize) {
        self.spans[span].to = now();
    }

    fn happened(&self, from: Instant, to: Instant, is_meant: impl Fn(&Cause) -> bool) -> bool {
        self.spans.iter().rev().any(|span| span.from <= to && from <= span.to && is_meant(&span.cause))
    }

    fn is_happening(&self, is_meant: impl Fn(&Cause) -> bool) -> bool {
        self.happened(now(), now(), is_meant)
    }

    fn affected(&self, since: Instant, is_meant: impl Fn(&Cause) -> bool) -> bool {
        self.happened(before_aftermath(since), now(), is_meant)
    }

    /// Returns true if a restore may have taken back something that was stored since this time.
    fn is_undone(&self, machine: Machine, since: Instant) -> bool {
        self.happened(since, now(), |cause| *cause == Cause::Undone(machine))
    }

    pub(super) fn progressed(&mut self, role: Role) {
        self.progress.insert(role, now());
    }

    pub(super) fn stuck_role(&self, role: Role, since: Instant) -> Option<String> {
        self.progress.get(&role).is_none_or(|at| *at < since).then(|| format!("{role:?} makes no progress"))
    }
}

/// The earliest time at which a fault can have ended whose aftermath lasts until `time`.
fn before_aftermath(time: Instant) -> Instant {
    Instant(time.0.saturating_sub(AFTERMATH.as_nanos() as u64))
}
