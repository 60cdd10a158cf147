//! The oracle. It compares what programs were told with what the disks hold, and with the faults and orders that have happened.
//!
//! It decides from its own notes whether a reader still needs a record. Of a cursor it believes only that it exists.
//!
//! | file | contents |
//! |---|---|
//! | `excuses` | the faults and orders that have happened, and what they excuse |
//! | `logs` | follows each log on the disks: its records, its settings and its end |
//! | `disks` | failed writes and syncs, and damaged records |
//! | `removals` | permits each removal, and expects abandoned channels to go |
//! | `acks` | checks that acknowledged records are stored once and in order, and that a sender admits a loss |
//! | `arrivals` | checks that each record arrives once or is reported, and that views are right |
//! | `restores` | knows the cursors whose readers a restore must tell of a roll-back |
//! | `jobs` | checks the repeats, attempts and order of jobs |
//! | `delays` | checks that no job begins before its time |
//! | `seals` | checks that a seal ends a log, and that nothing else does |
//! | `partitions` | checks the partition of each key, and that none is missing |
//! | `warnings` | checks that each report of a loss is true |
//! | `errors` | finds an excuse for each other error |
//! | `shutdowns` | finds one for each shutdown that leaves something |
//! | `answers` | compares each answer about keys with a scan |
//! | `transfers` | checks the conditions of appends, their conflicts, and the sum of all balances |
//! | `cleaning` | checks the moves, removals and size of channels that keep the latest record of each key |

mod acks;
mod answers;
mod arrivals;
mod cleaning;
mod delays;
mod disks;
mod errors;
mod excuses;
mod jobs;
mod logs;
mod partitions;
mod removals;
mod restores;
mod seals;
mod shutdowns;
mod transfers;
mod warnings;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::Instant;

pub(super) use self::acks::Ack;
use self::acks::{Sender, Sent};
pub(super) use self::answers::{Answer, Question};
use self::arrivals::Reader;
pub(super) use self::arrivals::View;
pub(super) use self::errors::Witness;
pub(super) use self::excuses::Cause;
use self::excuses::Span;
pub use self::excuses::excused_shares;
use self::jobs::JobRun;
use self::logs::{History, Place};
use self::restores::Restore;
pub(super) use self::shutdowns::Shutdown;
use self::transfers::Transfer;
pub(super) use self::transfers::{BALANCE, balance_of};
use super::KNOWN;
use super::plan::{Flow, Plan, Role};
use crate::members::Report;
use crate::runtime::{note, now};

pub(super) struct Ledger {
    plan: Arc<Plan>,
    pub(super) report: Report,
    has_known_finding: bool,
    spans: Vec<Span>,
    /// When the clocks were set forward, and by how much.
    pub(super) set_ahead: Vec<(Instant, Duration)>,
    /// All records. The index is a record's id.
    sent: Vec<Sent>,
    senders: Vec<Sender>,
    /// The number of times that a program has started.
    runs: usize,
    /// All logs that have ever existed, in the order of their creation.
    logs: Vec<History>,
    places: Vec<Place>,
    readers: BTreeMap<Flow, Reader>,
    restores: Vec<Restore>,
    /// The last run of the job at each place.
    jobs: BTreeMap<usize, JobRun>,
    /// For the job at each place, the last attempt that has put it off, and until when.
    put_off: BTreeMap<usize, (u32, Instant)>,
    progress: BTreeMap<Role, Instant>,
    /// Each is known by the id of its first record.
    transfers: BTreeMap<usize, Transfer>,
}

impl Ledger {
    pub(super) fn new(plan: Arc<Plan>) -> Ledger {
        Ledger {
            readers: plan.readings.keys().map(|flow| (*flow, Reader::default())).collect(),
            plan,
            report: Report::default(),
            has_known_finding: false,
            spans: Vec::new(),
            set_ahead: Vec::new(),
            sent: Vec::new(),
            senders: Vec::new(),
            runs: 0,
            logs: Vec::new(),
            places: Vec::new(),
            restores: Vec::new(),
            jobs: BTreeMap::new(),
            put_off: BTreeMap::new(),
            progress: BTreeMap::new(),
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

    pub(super) fn progressed(&mut self, role: Role) {
        self.progress.insert(role, now());
    }

    pub(super) fn stuck_role(&self, role: Role, since: Instant) -> Option<String> {
        self.progress.get(&role).is_none_or(|at| *at < since).then(|| format!("{role:?} makes no progress"))
    }
}
