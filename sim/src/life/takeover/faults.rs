//! The things that happen to the nodes and their bucket. They overlap, and each one ends by itself.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use netchan_store::disk::SimDisk;

use super::{APPS, NODES, Takeovers};
use crate::life::coverage::chance;
use crate::life::faults::any_failure;
use crate::life::program::SHUTDOWN_TIME;
use crate::life::{SECOND, pause};
use crate::runtime::{Machine, note, now, random, set_bucket_faults, sleep, spawn, timeout};

#[derive(Clone, Copy, Debug)]
enum Fault {
    Restart,
    Kill,
    PowerCut,
    /// The machine comes back with an empty disk.
    Wipe,
    /// The node's process is suspended.
    Freeze,
    /// The machine reaches neither its clients nor the bucket.
    Outage,
    CutFromBucket,
    BucketAway,
    FlakyBucket,
    FailingDisk,
    RestartOfClient,
}

impl Fault {
    const ALL: [Fault; 11] = {
        use Fault::*;
        [
            Restart,
            Kill,
            PowerCut,
            Wipe,
            Freeze,
            Outage,
            CutFromBucket,
            BucketAway,
            FlakyBucket,
            FailingDisk,
            RestartOfClient,
        ]
    };

    fn plural(self) -> &'static str {
        match self {
            Fault::Restart => "restarts",
            Fault::Kill => "kills",
            Fault::PowerCut => "power cuts",
            Fault::Wipe => "wiped disks",
            Fault::Freeze => "freezes",
            Fault::Outage => "outages",
            Fault::CutFromBucket => "cuts from the bucket",
            Fault::BucketAway => "outages of the bucket",
            Fault::FlakyBucket => "flaky buckets",
            Fault::FailingDisk => "failing disks",
            Fault::RestartOfClient => "restarts of clients",
        }
    }
}

impl Takeovers {
    /// Returns when all faults have ended, and all programs run.
    pub(super) async fn cause_faults(self: &Arc<Self>) {
        let mut faults = vec![Fault::Freeze];
        faults.extend(Fault::ALL.into_iter().filter(|_| chance(50)));
        let mut under_way = Vec::new();
        for _ in 0..random(|rng| rng.among(3..=10)) {
            pause(20 * SECOND).await;
            if self.has_finding() {
                break;
            }
            let fault = random(|rng| rng.pick(&faults));
            under_way.push(spawn(Arc::clone(self).cause(fault)));
        }
        join_all(under_way).await;
    }

    async fn cause(self: Arc<Self>, fault: Fault) {
        let owner = self.state().owner.map(|(_, owner)| owner).filter(|_| chance(70));
        let machine = match fault {
            Fault::RestartOfClient => random(|rng| rng.pick(&APPS)),
            _ => owner.unwrap_or_else(|| random(|rng| rng.pick(&NODES))),
        };
        // Half of them outlast the time after which a follower takes over.
        let time = random(|rng| rng.time(SECOND, 30 * SECOND));
        note(&format!("FAULT {fault:?} on {machine:?} for {time:?}"));
        self.state().report.count(fault.plural());
        match fault {
            Fault::Restart
            | Fault::RestartOfClient
            | Fault::Kill
            | Fault::PowerCut
            | Fault::Wipe
            | Fault::Freeze => {
                return self.interrupt(machine, fault, time).await;
            }
            Fault::Outage => machine.go_offline(time),
            Fault::CutFromBucket => machine.cut_from_bucket(time),
            Fault::BucketAway => NODES.into_iter().for_each(|machine| machine.cut_from_bucket(time)),
            Fault::FlakyBucket => set_bucket_faults(random(|rng| rng.pick(&[5, 30]))),
            Fault::FailingDisk => {
                machine.set_disk_failure(Some(any_failure()));
                let mut state = self.state();
                state.disk_fails_until = state.disk_fails_until.max(Some(now().plus(time)));
            }
        }
        sleep(time).await;
        match fault {
            Fault::FlakyBucket => set_bucket_faults(0),
            Fault::FailingDisk => machine.set_disk_failure(None),
            _ => {}
        }
    }

    /// Keeps a machine's program from running for some time.
    async fn interrupt(self: &Arc<Self>, machine: Machine, fault: Fault, time: Duration) {
        let Some(process) = self.state().running.remove(&machine) else { return };
        match fault {
            Fault::Freeze => {
                process.pause(time);
                sleep(time).await;
                note(&format!("{machine:?} is resumed"));
                self.state().running.insert(machine, process);
                return;
            }
            Fault::Kill => {
                process.die_after(random(|rng| rng.among(0..=30)));
                timeout(SECOND, process.ended()).await;
                process.kill();
            }
            Fault::PowerCut => machine.reboot_with(machine.disk()),
            Fault::Wipe => machine.reboot_with(SimDisk::new(random(|rng| rng.number()))),
            _ => {
                process.terminate();
                // A node gives a bucket that does not answer as long again.
                if timeout(3 * SHUTDOWN_TIME, process.ended()).await.is_none() {
                    self.violate(format!("the shutdown of {machine:?} does not end"));
                }
            }
        }
        sleep(time).await;
        self.start(machine);
    }
}
