//! The things that happen to a system. They overlap, and each one ends by itself.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use netchan_node::driver::TaskHandle;
use netchan_proto::Instant;
use netchan_store::disk::{Disk, Open, SimDisk};

use super::ledger::Cause;
use super::plan::{APPS, DEVICE, Fault, HUB, Program};
use super::program::SHUTDOWN_TIME;
use super::{DAY, Life, PATIENCE, SECOND, pause};
use crate::process_disk::{Failure, Operation};
use crate::runtime::{
    KEEPALIVE, Machine, Process, Task, freeze, lock, note, now, random, set_clock_ahead, set_clock_back,
    sleep, spawn, timeout,
};

/// The length of the stretch of each run in which no fault excuses anything.
const QUIET_TIME: Duration = Duration::from_secs(30);

/// All of a run's together stay below the day that its end waits beyond each limit.
const MAX_CLOCK_STEP: Duration = Duration::from_secs(1800);

impl Life {
    /// Returns when all faults have ended, and all programs run.
    pub(super) async fn cause_faults(self: &Arc<Self>) {
        let mut under_way: Vec<(Fault, Task)> = Vec::new();
        // A life with keys is shorter, so that a campaign can have many more seeds.
        let (most, interval) = if self.plan.keys.is_some() { (14, 20 * SECOND) } else { (24, 30 * SECOND) };
        let count = random(|rng| rng.among(4..=most));
        let before_quiet = random(|rng| rng.among(1..=count - 1));
        for number in 0..count {
            if number == before_quiet {
                join_all(under_way.drain(..).map(|(_, task)| task)).await;
                self.keep_quiet().await;
            }
            pause(interval).await;
            let fault = random(|rng| rng.pick(&self.plan.faults));
            under_way.retain(|(_, task)| !task.is_finished());
            match fault {
                _ if self.ledger().has_finding() => break,
                Fault::Silence => {
                    join_all(under_way.drain(..).map(|(_, task)| task)).await;
                    Arc::clone(self).cause(fault).await;
                }
                // Two copies of a disk could bring back a history that was undone.
                Fault::Restore if under_way.iter().any(|(other, _)| *other == fault) => {}
                _ => under_way.push((fault, spawn(Arc::clone(self).cause(fault)))),
            }
        }
        for (_, task) in under_way {
            task.await;
        }
    }

    /// Waits until the last fault excuses nothing any more. The applications then stop and start, which must harm nobody.
    async fn keep_quiet(self: &Arc<Self>) {
        while !self.ledger().is_quiet() {
            sleep(SECOND).await;
        }
        note("PHASE quiet");
        self.ledger().report.count("quiet stretches");
        for app in 0..APPS.len() {
            sleep(QUIET_TIME / 3).await;
            self.restart(Program::App(app), SECOND).await;
        }
        sleep(QUIET_TIME / 3).await;
    }

    async fn cause(self: Arc<Self>, fault: Fault) {
        let program = random(|rng| rng.pick(&Program::ALL));
        let machine = random(|rng| match fault {
            Fault::Restore
            | Fault::FullDisk
            | Fault::FailingDisk
            | Fault::SlowDisk
            | Fault::Damage
            | Fault::Maintenance => rng.pick(&[HUB, HUB, DEVICE]),
            Fault::Cut | Fault::Outage | Fault::SlowLink => rng.pick(&[DEVICE, APPS[0], APPS[1]]),
            _ => program.machine(),
        });
        let time = random(|rng| rng.time(SECOND / 20, 60 * SECOND));
        note(&format!("FAULT {fault:?} on {machine:?} for {time:?}"));
        self.ledger().report.count(fault.plural());
        let span = self.ledger().begin_span(Cause::Fault(fault, machine));
        match fault {
            Fault::Restart => self.restart(program, time).await,
            Fault::Kill => self.kill(program, time).await,
            Fault::PowerCut => self.reboot(machine, machine.disk(), None, time).await,
            Fault::Restore => {
                let undone = self.ledger().begin_span(Cause::Undone(machine));
                let (copy, copied) = (machine.disk().fork(random(|rng| rng.number())), now());
                copy.set_capacity(u64::MAX);
                // A restore from a bucket leaves this file, and a plain copy does not.
                if random(|rng| rng.percent(50)) {
                    drop(copy.open("restored", Open::CreateNew));
                    copy.sync_dir("").expect("the copy has no faults");
                }
                sleep(time).await;
                self.ledger().end_span(undone);
                self.ledger().add_span(Cause::Restored(machine), SECOND);
                self.reboot(machine, copy, Some(copied), SECOND).await;
            }
            Fault::FullDisk => {
                let disk = machine.disk();
                disk.set_capacity(disk.used() + random(|rng| rng.pick(&[0, 5_000, 200_000])));
                sleep(time).await;
                disk.set_capacity(u64::MAX);
            }
            Fault::FailingDisk => {
                machine.set_disk_failure(Some(failure_for(machine)));
                sleep(time).await;
                machine.set_disk_failure(None);
            }
            Fault::SlowDisk => {
                machine.set_disk_delay(Some(random(|rng| rng.pick(&[SECOND / 5, 2 * SECOND, 10 * SECOND]))));
                sleep(time).await;
                machine.set_disk_delay(None);
            }
            Fault::Damage => self.ledger().damage(machine),
            Fault::ClockBack => set_clock_back(clock_step()),
            Fault::ClockAhead => {
                let step = clock_step();
                self.ledger().set_ahead.push((now(), step));
                set_clock_ahead(step);
            }
            Fault::Cut => {
                self.ledger().add_span(Cause::Offline(machine), Duration::ZERO);
                machine.cut_line();
            }
            Fault::Outage => {
                self.ledger().add_span(Cause::Offline(machine), time.max(KEEPALIVE));
                machine.go_offline(time);
                sleep(time).await;
            }
            Fault::SlowLink => {
                machine.set_bandwidth(Some(random(|rng| rng.pick(&[2_000, 20_000]))));
                sleep(time).await;
                machine.set_bandwidth(None);
            }
            Fault::Silence => self.fall_silent().await,
            Fault::Maintenance => {
                let programs = Program::ALL.into_iter().filter(|program| program.machine() == machine);
                join_all(programs.map(|program| self.restart(program, time))).await;
            }
        }
        note(&format!("FAULT {fault:?} on {machine:?} has ended"));
        self.ledger().end_span(span);
    }

    /// Notes that the channels of the program's machine may be out of reach from now on, if they depend on this process.
    fn begin_absence(&self, program: Program, process: Process) -> Option<usize> {
        let serves = match program {
            Program::Server | Program::Device => true,
            Program::Neighbour => HUB.holder().is_none_or(|holder| holder == process),
            Program::App(_) => false,
        };
        serves.then(|| self.ledger().begin_span(Cause::Away(program)))
    }

    pub(super) async fn restart(self: &Arc<Self>, program: Program, downtime: Duration) {
        let Some(process) = lock(&self.running).remove(&program) else { return };
        note(&format!("{program:?} is asked to stop"));
        let since = now();
        let absence = self.begin_absence(program, process);
        let stop = self.ledger().begin_span(Cause::Stopping(program));
        process.terminate();
        if timeout(SHUTDOWN_TIME + 2 * SECOND, process.ended()).await.is_none() {
            self.ledger().is_late(program, since);
            timeout(PATIENCE, process.ended()).await;
        }
        self.ledger().end_span(stop);
        sleep(downtime).await;
        self.start(program);
        absence.into_iter().for_each(|span| self.ledger().end_span(span));
    }

    async fn kill(self: &Arc<Self>, program: Program, downtime: Duration) {
        let Some(process) = lock(&self.running).remove(&program) else { return };
        let absence = self.begin_absence(program, process);
        self.ledger().add_span(Cause::Crashed(program), SECOND);
        if absence.is_some() {
            self.ledger().add_span(Cause::NodeCrashed(program.machine()), SECOND);
        }
        process.die_after(random(|rng| rng.among(0..=30)));
        timeout(SECOND, process.ended()).await;
        process.kill();
        note(&format!("{program:?} was killed"));
        sleep(downtime).await;
        self.start(program);
        absence.into_iter().for_each(|span| self.ledger().end_span(span));
    }

    /// Notes that all programs of a machine end now, and are away for some time.
    pub(super) fn note_crash(&self, machine: Machine, downtime: Duration) {
        let mut ledger = self.ledger();
        ledger.add_span(Cause::NodeCrashed(machine), Duration::ZERO);
        for program in Program::ALL.into_iter().filter(|program| program.machine() == machine) {
            ledger.add_span(Cause::Crashed(program), Duration::ZERO);
            ledger.add_span(Cause::Away(program), downtime);
        }
    }

    /// `copied` is the time of the backup, if `disk` is one.
    async fn reboot(
        self: &Arc<Self>,
        machine: Machine,
        disk: SimDisk,
        copied: Option<Instant>,
        downtime: Duration,
    ) {
        note(&format!("{machine:?} loses its power"));
        self.note_crash(machine, downtime);
        // Its peers get no word of it.
        self.ledger().add_span(Cause::Offline(machine), KEEPALIVE);
        self.archive_index_files(machine);
        machine.reboot_with(disk);
        self.ledger().rebooted(machine, copied);
        let mut programs = Program::ALL.to_vec();
        programs
            .retain(|program| program.machine() == machine && lock(&self.running).remove(program).is_some());
        sleep(downtime).await;
        programs.into_iter().for_each(|program| self.start(program));
    }

    async fn fall_silent(self: &Arc<Self>) {
        self.is_silent.store(true, Ordering::Relaxed);
        // The longer time passes the end of a silent cursor's hold.
        let weeks = random(|rng| rng.pick(&[21 * DAY, 35 * DAY]));
        match random(|rng| rng.index(20)) {
            // This passes the longest timeout of a connection. It is rare, since idle programs take as many steps as busy ones.
            0 => sleep(700 * SECOND).await,
            1..6 => sleep(50 * SECOND).await,
            6..13 => drop(join_all(Program::ALL.map(|program| self.restart(program, weeks))).await),
            _ => self.freeze(weeks),
        }
        self.is_silent.store(false, Ordering::Relaxed);
    }

    pub(super) fn freeze(&self, time: Duration) {
        self.ledger().freeze(time);
        freeze(time);
    }
}

/// An even number of seconds. Steps that add up to less than a second are a drift to the node (NC-DSK-111).
fn clock_step() -> Duration {
    Duration::from_secs(random(|rng| rng.time(SECOND, MAX_CLOCK_STEP)).as_secs().next_multiple_of(2))
}

/// Few disks have a journal when a fault comes, so half of those lose its next write or sync.
fn failure_for(machine: Machine) -> Failure {
    let failure = any_failure();
    if machine.disk().contents("journal.0").is_some() && random(|rng| rng.pick(&[true, false])) {
        return Failure { prefix: "journal", spared: 0, ..failure };
    }
    failure
}

pub(super) fn any_failure() -> Failure {
    random(|rng| Failure {
        operation: rng.pick(&[Operation::Write, Operation::Sync, Operation::Sync]),
        prefix: rng.pick(&["channels/", "channels/", "state/", "journal"]),
        spared: rng.among(0..=4),
        count: rng.pick(&[1, 1, 1, 2, 5]),
    })
}
