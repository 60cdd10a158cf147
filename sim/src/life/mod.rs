//! One life of a small system, whose programs use the public API on the simulated [runtime](crate::runtime).
//!
//! ```text
//! senders, one-off senders -> events -> stage -> derived      receivers read both
//! a sender, a caller -> jobs -> workers, which send to events
//! a sender -> parts@*                                         a projection and guests read these
//! senders -> rooms/*, which come and go                       so do these, and latecomers
//! a device -> its logs/** -> push -> hosts/device/logs/**     and these
//! an operator on the hub, and one on the device
//! ```
//!
//! When a seed fails, first suppose that the product is wrong. A commit that widens an excuse says which promise of the manual permits that
//! outcome. [`NOT_DRAWN`] lists what no seed meets.
//!
//! | file | contents |
//! |---|---|
//! | `plan` | the choices of a seed: roles, their programs, kinds of faults; `families`: the settings of channels |
//! | `program` | starts and stops a node with its roles; `roles`: what they do |
//! | `faults` | restarts, kills, restores, poor disks, links and clocks, silence, and a quiet stretch without any |
//! | `ledger` | the oracle for records, removals, warnings and errors; `growth`: that for memory and files; `breaches`: that for the protocol |
//! | `coverage` | the options, settings and removals that a run has tried; `not_drawn`: what none tries |
//! | `known` | findings that are not mended yet |
//! | `keys` | the same life with indexes, transfers, and a channel that keeps the latest record of each key |
//! | `cluster` | another life with the same tools: members of a cluster, and programs that find their channels by name |
//! | `takeover` | a third one: nodes that share a bucket, and their clients |

mod breaches;
pub mod cluster;
mod coverage;
mod families;
mod faults;
mod growth;
pub mod keys;
mod known;
mod ledger;
mod not_drawn;
mod plan;
mod program;
mod roles;
pub mod takeover;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use netchan_proto::Instant;

pub use self::coverage::Coverage;
pub use self::known::{KNOWN, Known};
pub use self::ledger::excused_shares;
use self::ledger::{Cause, Ledger};
pub use self::not_drawn::{NOT_DRAWN, NotDrawn};
use self::plan::{Flow, Plan, Program};
use self::roles::Saved;
use crate::members::Report;
use crate::runtime::{Process, block_on, lock, note, now, observe, random, sleep};

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(86_400);
/// The silence after which a cursor no longer keeps an idle channel, and a pattern's cursor holds nothing.
const LONG_SILENCE: Duration = Duration::from_secs(30 * 86_400);
/// The time that the system gets for each step of the end, such as recovering from the last fault.
const PATIENCE: Duration = Duration::from_secs(300);
/// The time for such a step if one machine is far away.
const FAR_PATIENCE: Duration = Duration::from_secs(3600);

/// The parts of a life, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Faults,
    /// Operators no longer remove anything.
    Healed,
    /// Nobody sends or reads, but operators repeat their settings.
    Abandoned,
    /// Only the nodes run.
    Forgotten,
}

struct Life {
    plan: Arc<Plan>,
    /// The hub's store is on a simulated disk, but its standby locks a real file here.
    hub_dir: tempfile::TempDir,
    ledger: Mutex<Ledger>,
    coverage: Mutex<Coverage>,
    /// The programs that run, and that no fault is stopping.
    running: Mutex<BTreeMap<Program, Process>>,
    /// The readers' own databases, which no fault harms.
    saved: Mutex<BTreeMap<Flow, Saved>>,
    /// The map of the last watcher.
    watched: Mutex<BTreeMap<Bytes, Bytes>>,
    index_files: Mutex<keys::Archive>,
    phase: Mutex<Phase>,
    /// Readers that only visit a pattern stay away until then.
    no_visits_until: Mutex<Instant>,
    /// While this is set, senders send nothing new.
    is_silent: AtomicBool,
}

/// The result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// Its violation, and counts of what has happened.
    pub report: Report,
    /// The hash of all steps and events.
    pub hash: u64,
    /// The things that it has tried.
    pub coverage: Coverage,
}

/// Runs a seed. With `prints`, its events are printed, and the report's trace has their hash.
pub fn run(seed: u64, prints: bool) -> Report {
    report_of(outcome(seed, prints), prints)
}

fn report_of(Outcome { mut report, hash, .. }: Outcome, prints: bool) -> Report {
    report.trace.extend(prints.then(|| format!("hash {hash:016x}")));
    report
}

/// Like [`run`], with more details.
pub fn outcome(seed: u64, prints: bool) -> Outcome {
    live(Plan::new(seed), seed, prints)
}

fn live(plan: Plan, seed: u64, prints: bool) -> Outcome {
    let (coverage, running, saved, watched, index_files, no_visits_until, is_silent) = Default::default();
    let hub_dir = tempfile::tempdir().expect("cannot create a temporary directory");
    let plan = Arc::new(plan);
    let (ledger, phase) = (Mutex::new(Ledger::new(Arc::clone(&plan))), Mutex::new(Phase::Faults));
    let life = Arc::new(Life {
        plan,
        hub_dir,
        ledger,
        coverage,
        running,
        saved,
        watched,
        index_files,
        phase,
        no_visits_until,
        is_silent,
    });
    netchan_store::shrink_tables(true);
    let ending = supervise(seed, prints, Arc::clone(&life).live());
    netchan_store::shrink_tables(false);
    let mut report = std::mem::take(&mut life.ledger().report);
    report.violation = ending.violation.or(report.violation);
    let mut coverage = std::mem::take(&mut *lock(&life.coverage));
    life.ledger().add_pairs(&mut coverage);
    Outcome { report, hash: ending.hash, coverage }
}

/// How a life has ended.
struct Ending {
    hash: u64,
    /// A panic or a breach of the protocol. It goes before the finding of the life's own oracle, which may follow from it.
    violation: Option<String>,
}

/// Runs a life under the rules that hold for all of them: no task panics, and no program breaks the protocol.
fn supervise(seed: u64, prints: bool, life: impl Future<Output = ()> + Send + 'static) -> Ending {
    let run = AssertUnwindSafe(|| block_on(seed, prints, life));
    let (hash, breach) = breaches::watch(|| catch_unwind(run));
    match hash {
        Ok(hash) => Ending { hash, violation: breach },
        Err(_) => Ending { hash: 0, violation: Some("a task has panicked".to_owned()) },
    }
}

/// Sleeps for up to `most`, and often for much less.
async fn pause(most: Duration) {
    sleep(random(|rng| rng.time(most / 100, most))).await;
}

impl Life {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    fn phase(&self) -> Phase {
        *lock(&self.phase)
    }

    fn enter(&self, phase: Phase) {
        note(&format!("PHASE {phase:?}"));
        *lock(&self.phase) = phase;
    }

    async fn wait_for_visitors(&self) {
        let until = *lock(&self.no_visits_until);
        sleep(until.max(now()).since(now())).await;
    }

    async fn live(self: Arc<Self>) {
        note(&format!("{:?}", self.plan));
        Program::ALL
            .into_iter()
            .for_each(|program| note(&format!("{program:?} runs on {:?}", program.machine())));
        let life = Arc::clone(&self);
        observe(move |machine, store, changes| life.ledger().changed(machine, store, changes));
        self.plan.far.into_iter().for_each(|(machine, time)| machine.set_round_trip(time));
        self.ledger().add_span(Cause::Away(Program::Server), Duration::ZERO);
        Program::ALL.into_iter().for_each(|program| self.start(program));
        self.cause_faults().await;

        self.enter(Phase::Healed);
        let healed = now();
        let roles = || self.plan.roles.iter().map(|(role, _)| *role).filter(|role| role.must_progress());
        self.expect(|ledger| roles().find_map(|role| ledger.stuck_role(role, healed))).await;
        if self.plan.checks_growth && !self.ledger().has_finding() {
            self.check_growth().await;
        }
        self.is_silent.store(true, Ordering::Relaxed);
        let wrong_view = |ledger: &Ledger| {
            lock(&self.saved).iter().find_map(|(flow, saved)| ledger.wrong_view(*flow, &saved.view))
        };
        self.expect(|ledger| ledger.missing().or_else(|| wrong_view(ledger))).await;
        self.ledger().probe_jobs();
        if let Some(keys) = self.plan.keys {
            self.audit(keys).await;
        }
        let is_abandoned = self.plan.keys.is_none_or(|keys| keys.is_abandoned);
        if is_abandoned && self.ledger().unexpired(true).is_some() && !self.ledger().has_finding() {
            self.abandon().await;
        }
    }

    /// Ends all uses, and waits until the channels with an expiry are gone.
    async fn abandon(self: &Arc<Self>) {
        self.enter(Phase::Abandoned);
        join_all(Program::ALL.map(|program| self.restart(program, SECOND))).await;
        self.expect(|ledger| ledger.unexpired(false)).await;
        self.enter(Phase::Forgotten);
        // The idle time of a channel that was in use at a stop begins when its node has run for ten seconds.
        sleep(15 * SECOND).await;
        self.freeze(LONG_SILENCE + DAY);
        self.expect(|ledger| ledger.unexpired(true)).await;
        self.ledger().report.count("runs in which unused channels expire");
    }

    /// Waits until there is no `complaint`. It is a violation if there still is one after [`PATIENCE`].
    ///
    /// A reader on a long line needs longer for a backlog. In such a run each complaint gets a quarter of [`FAR_PATIENCE`].
    async fn expect(&self, complaint: impl Fn(&Ledger) -> Option<String>) {
        let since = now();
        let mut first_seen = BTreeMap::new();
        let (for_each, most) =
            if self.plan.far.is_some() { (FAR_PATIENCE / 4, FAR_PATIENCE) } else { (PATIENCE, PATIENCE) };
        while !self.ledger().has_finding() {
            let Some(text) = complaint(&self.ledger()) else { return };
            if now().since(*first_seen.entry(text.clone()).or_insert_with(now)) > for_each
                || now().since(since) > most
            {
                self.ledger().violate(text);
            }
            sleep(2 * SECOND).await;
        }
    }
}
