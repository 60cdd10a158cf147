//! One life of a small system, whose programs use the public API on the simulated [runtime](crate::runtime).
//!
//! ```text
//! senders, one-off senders -> events -> stage -> derived      receivers with cursors read both
//! a sender -> jobs -> workers, which send to events
//! a sender -> rooms/*, which come and go                      patterns with cursors read these
//! a device -> its logs/* -> push -> hosts/device/logs/*       and these
//! ```
//!
//! | file | contents |
//! |---|---|
//! | `plan` | the choices of a seed: roles, their programs, kinds of faults |
//! | `program` | starts and stops a node with its roles; `roles`: what they do |
//! | `faults` | restarts, kills, restores, full disks, poor links and silence |
//! | `ledger` | the oracle for records, jobs and errors; `growth`: that for memory and files |
//! | `known` | findings that are not mended yet |

mod faults;
mod growth;
mod known;
mod ledger;
mod plan;
mod program;
mod roles;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

pub use self::known::{KNOWN, Known};
use self::ledger::Ledger;
use self::plan::{Plan, Program};
use crate::members::Report;
use crate::runtime::{Process, block_on, lock, note, now, random, sleep};

const SECOND: Duration = Duration::from_secs(1);
/// The time that the system gets to recover after the last fault, and again to deliver the last records.
const PATIENCE: Duration = Duration::from_secs(180);

struct Life {
    plan: Plan,
    /// The hub's store is on a simulated disk, but its standby locks a real file here.
    hub_dir: tempfile::TempDir,
    ledger: Mutex<Ledger>,
    /// The programs that run, and that no fault is stopping.
    running: Mutex<BTreeMap<Program, Process>>,
    /// While this is set, senders send nothing new.
    is_silent: AtomicBool,
}

/// Runs a seed. With `prints`, its events are printed, and the report's trace has their hash.
pub fn run(seed: u64, prints: bool) -> Report {
    let (mut report, hash) = run_with_hash(seed, prints);
    report.trace.extend(prints.then(|| format!("hash {hash:016x}")));
    report
}

/// Like [`run`], and also returns the hash of all steps and events.
pub fn run_with_hash(seed: u64, prints: bool) -> (Report, u64) {
    let (ledger, running, is_silent) = Default::default();
    let hub_dir = tempfile::tempdir().expect("there is a directory for temporary files");
    let life = Arc::new(Life { plan: Plan::new(seed), hub_dir, ledger, running, is_silent });
    netchan_store::shrink_tables(true);
    let hash = catch_unwind(AssertUnwindSafe(|| block_on(seed, prints, Arc::clone(&life).live())));
    netchan_store::shrink_tables(false);
    let mut report = std::mem::take(&mut life.ledger().report);
    if hash.is_err() {
        report.violation = Some("a task has panicked".to_owned());
    }
    (report, hash.unwrap_or_default())
}

/// Sleeps for up to `most`, and often for much less.
async fn pause(most: Duration) {
    sleep(random(|rng| rng.time(most / 100, most))).await;
}

impl Life {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    async fn live(self: Arc<Self>) {
        note(&format!("{:?}", self.plan));
        Program::ALL.into_iter().for_each(|program| self.start(program));
        self.cause_faults().await;

        note("the faults have ended");
        let healed = now();
        let senders = || self.plan.roles.iter().map(|(role, _)| *role).filter(|role| role.sends());
        self.expect(|ledger| senders().find_map(|role| ledger.stuck_sender(role, healed))).await;
        if self.plan.checks_growth && !self.ledger().has_finding() {
            self.check_growth().await;
        }
        self.is_silent.store(true, Ordering::Relaxed);
        self.expect(|ledger| ledger.missing(&self.plan)).await;
    }

    /// Waits until there is no `complaint`. One that stays is a violation.
    async fn expect(&self, complaint: impl Fn(&Ledger) -> Option<String>) {
        let since = now();
        while !self.ledger().has_finding() {
            let Some(text) = complaint(&self.ledger()) else { return };
            if now().since(since) > PATIENCE {
                self.ledger().violate(text);
            }
            sleep(SECOND).await;
        }
    }
}
