//! The things that happen to a system. They overlap, and each one ends by itself.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use netchan_node::driver::TaskHandle;
use netchan_proto::Instant;
use netchan_store::disk::SimDisk;

use super::ledger::Cause;
use super::plan::{APPS, DEVICE, Fault, HUB, Program};
use super::program::SHUTDOWN_TIME;
use super::{DAY, Life, SECOND, pause};
use crate::runtime::{Machine, Task, freeze, lock, note, now, random, sleep, spawn, timeout};

impl Life {
    /// Returns when all faults have ended, and all programs run.
    pub(super) async fn cause_faults(self: &Arc<Self>) {
        let mut under_way: Vec<(Fault, Task)> = Vec::new();
        // A life with keys is shorter, so that a campaign can have many more seeds.
        let (most, interval) = if self.plan.keys.is_some() { (14, 20 * SECOND) } else { (24, 30 * SECOND) };
        for _ in 0..random(|rng| rng.among(4..=most)) {
            pause(interval).await;
            let fault = random(|rng| rng.pick(&self.plan.faults));
            under_way.retain(|(_, task)| !task.is_finished());
            match fault {
                _ if self.ledger().has_finding() => break,
                Fault::Silence => {
                    join_all(
                        std::mem::take(&mut under_way).iter_mut().map(|(_, task)| task).collect::<Vec<_>>(),
                    )
                    .await;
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

    async fn cause(self: Arc<Self>, fault: Fault) {
        let program = random(|rng| rng.pick(&Program::ALL));
        let machine = random(|rng| match fault {
            Fault::Restore | Fault::FullDisk | Fault::Maintenance => rng.pick(&[HUB, HUB, DEVICE]),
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
                sleep(time).await;
                self.ledger().end_span(undone);
                self.reboot(machine, copy, Some(copied), SECOND).await;
            }
            Fault::FullDisk => {
                let disk = machine.disk();
                disk.set_capacity(disk.used() + random(|rng| rng.pick(&[0, 5_000, 200_000])));
                sleep(time).await;
                disk.set_capacity(u64::MAX);
            }
            Fault::Cut => machine.cut_line(),
            Fault::Outage => {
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

    pub(super) async fn restart(self: &Arc<Self>, program: Program, downtime: Duration) {
        let Some(process) = lock(&self.running).remove(&program) else { return };
        note(&format!("{program:?} is asked to stop"));
        let span = self.ledger().begin_span(Cause::Stopped(program));
        process.terminate();
        if timeout(SHUTDOWN_TIME + 2 * SECOND, process.ended()).await.is_none() {
            self.ledger().violate(format!("the shutdown of {program:?} takes longer than its deadline"));
        }
        sleep(downtime).await;
        self.start(program);
        self.ledger().end_span(span);
    }

    async fn kill(self: &Arc<Self>, program: Program, downtime: Duration) {
        let Some(process) = lock(&self.running).remove(&program) else { return };
        process.die_after(random(|rng| rng.among(0..=30)));
        timeout(SECOND, process.ended()).await;
        process.kill();
        note(&format!("{program:?} was killed"));
        sleep(downtime).await;
        self.start(program);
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
            _ => freeze(weeks),
        }
        self.is_silent.store(false, Ordering::Relaxed);
    }
}
