//! One life of a cluster of whole nodes, whose programs name channels without an address while members fail and move.
//!
//! ```text
//! three to five members, each with a disk      one has `orders`, one `jobs`, and two have a log called `twins`
//! guests on the machines of some members       they reach the cluster through their member's socket
//! two applications that are no members         they ask the members that `find_through` names
//! ```
//!
//! The cluster is *calm* from the moment at which all faults have ended and all members know each other, until the next fault. A search
//! in a calm cluster must give the documented answer. At other times it may fail, but it must never lead a handle to another log.
//!
//! | file | contents |
//! |---|---|
//! | `plan` | the choices of a seed: members, round trips, roles, kinds of faults |
//! | `program` | starts and stops a node with its roles; `roles`: what they do |
//! | `faults` | kills, pauses, outages, and members that return elsewhere |
//! | `calm` | decides whether the cluster is calm |
//! | `choices` | the oracle for searches: which log is chosen, which errors are true, and who may create a channel |
//! | `records` | the oracle for records: each is stored once, and reaches each reader of its log once |

mod calm;
mod choices;
mod faults;
mod plan;
mod program;
mod records;
mod roles;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::join_all;
use netchan_proto::Instant;

use self::calm::Calm;
use self::choices::Choices;
use self::plan::{Plan, Program};
use self::records::Records;
use super::{Coverage, Outcome, PATIENCE, report_of, supervise};
use crate::members::Report;
use crate::runtime::{Machine, Process, lock, note, now, observe, sleep};

/// The time between two looks at something that the run waits for.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

struct Cluster {
    plan: Plan,
    /// The stores are on simulated disks, but each member remembers the others in a real file below this.
    directory: tempfile::TempDir,
    state: Mutex<State>,
    coverage: Mutex<Coverage>,
}

#[derive(Default)]
struct State {
    report: Report,
    /// The machine that has each member's data directory now, and the port on which the member listens.
    sites: Vec<(Machine, u16)>,
    running: BTreeMap<Program, Process>,
    /// The programs that a fault is stopping or moving. Other such faults leave them alone.
    taken: BTreeSet<Program>,
    calm: Calm,
    choices: Choices,
    records: Records,
    /// The time at which the latest completed step of each role has begun, by the role's index in the plan.
    progress: BTreeMap<usize, Instant>,
    /// While this is set, senders send nothing new, and no handle is opened again without need.
    is_silent: bool,
}

/// Runs a seed. With `prints`, its events are printed, and the report's trace has their hash.
pub fn run(seed: u64, prints: bool) -> Report {
    report_of(outcome(seed, prints), prints)
}

/// Like [`run`], with more details.
pub fn outcome(seed: u64, prints: bool) -> Outcome {
    // Members sync that file at each change. On a real disk this would take most of a run's time.
    let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    let directory = directory.expect("there is a directory for temporary files");
    let plan = Plan::new(seed);
    let sites = (0..plan.members).map(plan::first_site).collect();
    let state = Mutex::new(State { sites, ..State::default() });
    let cluster = Arc::new(Cluster { plan, directory, state, coverage: Mutex::default() });
    let ending = supervise(seed, prints, Arc::clone(&cluster).live());
    let mut report = std::mem::take(&mut cluster.state().report);
    report.violation = ending.violation.or(report.violation);
    report.violation = report.violation.map(|text| format!("{text} (network: {:?})", cluster.plan.network));
    let coverage = std::mem::take(&mut *lock(&cluster.coverage));
    Outcome { report, hash: ending.hash, coverage }
}

impl State {
    /// Notes the finding in `verdict`, if it has one. Only the first one counts, since others may follow from it.
    fn judge(&mut self, verdict: Result<(), String>) {
        if let (Err(text), None) = (verdict, &self.report.violation) {
            note(&format!("FINDING {text}"));
            self.report.violation = Some(text);
        }
    }

    fn address_of(&self, member: usize) -> SocketAddr {
        let (machine, port) = self.sites[member];
        SocketAddr::new(machine.address().ip(), port)
    }
}

impl Cluster {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn has_finding(&self) -> bool {
        self.state().report.violation.is_some()
    }

    async fn live(self: Arc<Self>) {
        note(&format!("{:?}", self.plan));
        let cluster = Arc::clone(&self);
        observe(move |machine, store, _| {
            store.into_iter().for_each(|store| cluster.state().note_logs(&cluster.plan, machine, store));
        });
        self.plan.round_trips().for_each(|(machine, time)| machine.set_round_trip(time));
        self.plan.programs().for_each(|program| self.start(program));
        if self.plan.begins_calm {
            self.wait_for_calm().await;
            self.wait_for_progress().await;
        }
        self.cause_faults().await;

        note("PHASE healed");
        self.wait_for_calm().await;
        self.wait_for_progress().await;
        self.wait_for_readers().await;

        if self.has_finding() {
            return;
        }

        // This comes last, since a restart would hide a handle that is stuck.
        note("PHASE positions and cursors return to their logs");
        let clients = self.plan.programs().filter(|program| !matches!(program, Program::Member(_)));
        join_all(clients.map(|program| self.restart(program))).await;
        self.wait_for_progress().await;
        self.wait_for_readers().await;
        *self.state().report.counts.entry("simulated seconds").or_default() += now().0 / 1_000_000_000;
    }

    async fn wait_for_calm(&self) {
        self.expect(|state| state.calm.complaint(self.plan.members)).await;
    }

    /// Waits until each role has begun and completed a step from now on.
    async fn wait_for_progress(&self) {
        let since = now();
        self.state().is_silent = false;
        self.expect(|state| {
            let is_stuck = |index: &usize| state.progress.get(index).is_none_or(|at| *at < since);
            let mut stuck = (0..self.plan.roles.len()).filter(is_stuck).map(|index| self.plan.roles[index]);
            stuck.find(|(role, _)| role.has_steps()).map(|who| format!("{who:?} makes no progress"))
        })
        .await;
    }

    /// Stops the senders, and waits until all that is stored has been read and worked on.
    async fn wait_for_readers(&self) {
        self.state().is_silent = true;
        let stored = self.read_disks();
        self.expect(|state| state.records.missing(&self.plan, &stored)).await;
        // Records that were under way have arrived meanwhile, so the disks are read again.
        let stored = self.read_disks();
        let mut state = self.state();
        let verdict = state.records.compare(&stored);
        state.judge(verdict);
    }

    /// Waits until there is no `complaint`. It is a violation if there still is one after [`PATIENCE`].
    async fn expect(&self, complaint: impl Fn(&State) -> Option<String>) {
        let since = now();
        while !self.has_finding() {
            let Some(text) = complaint(&self.state()) else { return };
            if now().since(since) > PATIENCE {
                self.state().judge(Err(text));
            }
            sleep(LOOK_INTERVAL).await;
        }
    }
}
