//! One life of three whole nodes that share a bucket in safe mode, and of clients that know all three addresses.
//!
//! ```text
//! senders -> orders -> receivers        lookups ask all nodes, each node alone, and each node from within
//! a sender -> jobs -> workers
//! ```
//!
//! Nodes stop, crash, lose their disks, freeze, and are cut off from the bucket. None of that excuses a lost, doubled or stale record, and
//! only a failing disk excuses an error of a sender.
//!
//! | file | contents |
//! |---|---|
//! | `programs` | the nodes and their clients |
//! | `faults` | what happens to the nodes and the bucket |
//! | `records` | the oracle |

mod faults;
mod programs;
mod records;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use netchan_proto::Instant;

use self::programs::{ROLES, Role};
use self::records::Records;
use super::{Coverage, Outcome, PATIENCE, SECOND, report_of, supervise};
use crate::members::Report;
use crate::runtime::{Machine, Process, lock, note, now, sleep};

const NODES: [Machine; 3] = [Machine(1), Machine(2), Machine(3)];
const APPS: [Machine; 2] = [Machine(4), Machine(5)];

#[derive(Default)]
struct Takeovers {
    state: Mutex<State>,
    coverage: Mutex<Coverage>,
}

#[derive(Default)]
struct State {
    report: Report,
    /// The program of each machine, unless a fault has taken it.
    running: BTreeMap<Machine, Process>,
    /// The number of the newest entry that an owner was seen with, and that owner.
    owner: Option<(u64, Machine)>,
    /// The last time at which a write or sync may have failed.
    disk_fails_until: Option<Instant>,
    records: Records,
    /// The time at which the latest completed step of each role has begun.
    progress: BTreeMap<Role, Instant>,
    /// While this is set, senders send nothing new.
    is_silent: bool,
}

/// Runs a seed. With `prints`, its events are printed, and the report's trace has their hash.
pub fn run(seed: u64, prints: bool) -> Report {
    report_of(outcome(seed, prints), prints)
}

/// Like [`run`], with more details.
pub fn outcome(seed: u64, prints: bool) -> Outcome {
    let life = Arc::new(Takeovers::default());
    netchan_store::shrink_tables(true);
    let ending = supervise(seed, prints, Arc::clone(&life).live());
    netchan_store::shrink_tables(false);
    let mut report = std::mem::take(&mut life.state().report);
    report.violation = ending.violation.or(report.violation);
    let coverage = std::mem::take(&mut *lock(&life.coverage));
    Outcome { report, hash: ending.hash, coverage }
}

impl Takeovers {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn has_finding(&self) -> bool {
        self.state().report.violation.is_some()
    }

    /// Notes a finding. Only the first one counts, since others may follow from it.
    fn violate(&self, text: String) {
        if !self.has_finding() {
            note(&format!("FINDING {text}"));
            self.state().report.violation = Some(text);
        }
    }

    /// Has the oracle check something, and counts that under this name.
    fn check(&self, what: &'static str, check: impl FnOnce(&mut Records) -> Result<(), String>) {
        let verdict = check(&mut self.state().records);
        self.state().report.count(what);
        if let Err(text) = verdict {
            self.violate(text);
        }
    }

    async fn live(self: Arc<Self>) {
        NODES.into_iter().chain(APPS).for_each(|machine| self.start(machine));
        self.wait_for_progress().await;
        self.cause_faults().await;

        note("PHASE healed");
        self.wait_for_progress().await;
        self.state().is_silent = true;
        self.expect(|state| state.records.missing()).await;
        if !self.has_finding() {
            self.check("restores", |records| records.compare_with_bucket());
        }
    }

    /// Waits until each role has begun and completed a step from now on.
    async fn wait_for_progress(&self) {
        let since = now();
        self.expect(|state| {
            let mut roles = ROLES.into_iter().map(|(role, _)| role).filter(|role| role.must_progress());
            let stuck = roles.find(|role| state.progress.get(role).is_none_or(|at| *at < since))?;
            Some(format!("{stuck:?} makes no progress"))
        })
        .await;
    }

    /// Waits until there is no `complaint`. It is a violation if there still is one after [`PATIENCE`].
    async fn expect(&self, complaint: impl Fn(&State) -> Option<String>) {
        let since = now();
        while !self.has_finding() {
            let Some(text) = complaint(&self.state()) else { return };
            if now().since(since) > PATIENCE {
                self.violate(text);
            }
            sleep(SECOND).await;
        }
    }
}
