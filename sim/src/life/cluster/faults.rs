//! The things that happen to a cluster. They overlap, and each one ends by itself.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::crc::crc32c;

use super::Cluster;
use super::plan::{Fault, MACHINES, Program};
use crate::life::coverage::chance;
use crate::life::program::SHUTDOWN_TIME;
use crate::life::{SECOND, pause};
use crate::process_disk::{Failure, Operation};
use crate::runtime::{Machine, note, random, sleep, spawn, timeout};

/// The longest fault. Members with the default timing notice a failure after a third of it.
const LONGEST: Duration = Duration::from_secs(20);

/// The way in which a program ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stop {
    Clean,
    Kill,
    PowerCut,
}

impl Cluster {
    /// Returns when all faults have ended, and all programs run.
    pub(super) async fn cause_faults(self: &Arc<Self>) {
        let mut under_way = Vec::new();
        for fault in &self.plan.faults {
            pause(12 * SECOND).await;
            if !self.has_finding() {
                under_way.push(spawn(Arc::clone(self).cause(*fault)));
            }
        }
        for task in under_way {
            task.await;
        }
    }

    async fn cause(self: Arc<Self>, fault: Fault) {
        let member = random(|rng| rng.index(self.plan.members));
        let other = (member + 1 + random(|rng| rng.index(self.plan.members - 1))) % self.plan.members;
        let programs: Vec<Program> = self.plan.programs().collect();
        let program = if chance(60) { Program::Member(member) } else { random(|rng| rng.pick(&programs)) };
        let (machine, time) = (self.state().machine_of(program), random(|rng| rng.time(SECOND / 5, LONGEST)));
        let stop = random(|rng| rng.pick(&[Stop::Clean, Stop::Kill, Stop::PowerCut]));
        note(&format!("FAULT {fault:?} begins for {time:?}"));
        self.state().calm.begin_fault();
        let has_happened = match fault {
            Fault::Restart => self.interrupt(&[program], Stop::Clean, time, || ()).await,
            Fault::Kill => self.interrupt(&[program], Stop::Kill, time, || ()).await,
            Fault::PowerCut => {
                self.interrupt(&self.programs_of(&[member]), Stop::PowerCut, time, || ()).await
            }
            Fault::NewPort => {
                self.interrupt(&self.programs_of(&[member])[..1], stop, time, || self.change_port(member))
                    .await
            }
            Fault::Move | Fault::Takeover => {
                let relocate = || self.move_directory(member, fault == Fault::Takeover);
                self.interrupt(&self.programs_of(&[member]), stop, time, relocate).await
            }
            Fault::Swap => {
                self.interrupt(&self.programs_of(&[member, other]), stop, time, || self.swap(member, other))
                    .await
            }
            Fault::Unreadable => self.lock_out(member, stop, time).await,
            Fault::Pause => self.pause(program, time).await,
            Fault::Outage | Fault::Cut | Fault::SlowLink | Fault::Loss => {
                disturb(fault, machine, time).await;
                true
            }
        };
        note(&format!("FAULT {fault:?} has ended"));
        if has_happened {
            self.state().report.count(fault.plural());
        }
        self.state().calm.end_fault();
        self.update_calm();
    }

    /// These members, and then their guests.
    fn programs_of(&self, members: &[usize]) -> Vec<Program> {
        self.plan
            .programs()
            .filter(|program| program.member().is_some_and(|it| members.contains(&it)))
            .collect()
    }

    /// Restarts a program that is no member. The cluster stays calm.
    pub(super) async fn restart(self: &Arc<Self>, program: Program) {
        self.interrupt(&[program], Stop::Clean, Duration::ZERO, || ()).await;
    }

    /// Stops programs, calls `meanwhile`, and starts them again. Returns false, and does nothing, if another fault has one of them.
    async fn interrupt(
        self: &Arc<Self>,
        programs: &[Program],
        stop: Stop,
        downtime: Duration,
        meanwhile: impl FnOnce(),
    ) -> bool {
        if !self.take(programs) {
            return false;
        }
        // A guest goes first, since its shutdown would wait for its member.
        for program in programs.iter().rev() {
            self.stop(*program, stop, downtime).await;
        }
        sleep(downtime).await;
        meanwhile();
        for program in programs {
            self.start(*program);
            self.state().taken.remove(program);
        }
        true
    }

    fn take(&self, programs: &[Program]) -> bool {
        let mut state = self.state();
        let is_free = programs.iter().all(|program| !state.taken.contains(program));
        state.taken.extend(programs.iter().filter(|_| is_free));
        is_free
    }

    async fn stop(&self, program: Program, stop: Stop, downtime: Duration) {
        let process = self.state().running.remove(&program).expect("no other fault has the program");
        let machine = self.state().machine_of(program);
        match stop {
            Stop::Clean => {
                note(&format!("{program:?} is asked to stop"));
                process.terminate();
                // The program may still be starting, which takes up to a second.
                if timeout(SHUTDOWN_TIME + 3 * SECOND, process.ended()).await.is_none() {
                    self.state()
                        .judge(Err(format!("the shutdown of {program:?} takes longer than its deadline")));
                }
            }
            // The machine stays on while it has a program that this fault has not taken.
            Stop::PowerCut if !self.runs_anything(machine) => {
                note(&format!("{program:?} loses its power"));
                machine.reboot_with(machine.disk());
                machine.go_offline(downtime);
            }
            Stop::Kill | Stop::PowerCut => {
                process.die_after(random(|rng| rng.among(0..=10)));
                timeout(SECOND / 2, process.ended()).await;
                note(&format!("{program:?} is killed"));
            }
        }
        process.kill();
        if let Program::Member(member) = program {
            self.set_view(member, None);
        }
    }

    fn runs_anything(&self, machine: Machine) -> bool {
        let state = self.state();
        state.running.keys().any(|program| state.machine_of(*program) == machine)
    }

    async fn lock_out(self: &Arc<Self>, member: usize, stop: Stop, time: Duration) -> bool {
        let machine = self.state().sites[member].0;
        let failure = Failure { operation: Operation::Open, prefix: "channels/", spared: 0, count: u64::MAX };
        let lock_out = || machine.set_disk_failure(Some(failure));
        if !self.interrupt(&self.programs_of(&[member]), stop, SECOND, lock_out).await {
            return false;
        }
        sleep(time).await;
        machine.set_disk_failure(None);
        true
    }

    async fn pause(&self, program: Program, time: Duration) -> bool {
        if !self.take(&[program]) {
            return false;
        }
        note(&format!("{program:?} is paused"));
        let process = self.state().running[&program];
        process.pause(time);
        sleep(time).await;
        self.state().taken.remove(&program)
    }

    /// The first machine keeps its port, since it is the one seed that all programs have.
    fn change_port(&self, member: usize) {
        let site = &mut self.state().sites[member];
        site.1 += u16::from(site.0 != MACHINES[0]);
        note(&format!("member {member} returns at {site:?}"));
    }

    /// The first machine keeps its member, for the same reason.
    fn move_directory(&self, member: usize, has_new_id: bool) {
        let sites = &mut self.state().sites;
        let free = MACHINES.into_iter().filter(|machine| sites.iter().all(|site| site.0 != *machine));
        let (from, free) = (sites[member].0, free.collect::<Vec<_>>());
        let to = if from == MACHINES[0] { from } else { random(|rng| rng.pick(&free)) };
        note(&format!("member {member} moves from {from:?} to {to:?}"));
        from.swap_disks(to);
        sites[member] = (to, to.address().port());
        if has_new_id {
            renew_node_id(to);
        }
    }

    fn swap(&self, member: usize, other: usize) {
        let sites = &mut self.state().sites;
        note(&format!("members {member} and {other} swap {:?} and {:?}", sites[member], sites[other]));
        sites[member].0.swap_disks(sites[other].0);
        sites.swap(member, other);
    }
}

async fn disturb(fault: Fault, machine: Machine, time: Duration) {
    note(&format!("{fault:?} on {machine:?}"));
    match fault {
        Fault::Outage => machine.go_offline(time),
        Fault::SlowLink => machine.set_bandwidth(Some(random(|rng| rng.pick(&[2_000, 20_000])))),
        // Without any datagrams, members carry them over connections.
        Fault::Loss => machine.set_loss(random(|rng| rng.pick(&[10, 40, 100]))),
        _ => return machine.cut_line(),
    }
    sleep(time).await;
    match fault {
        Fault::SlowLink => machine.set_bandwidth(None),
        Fault::Loss => machine.set_loss(0),
        _ => {}
    }
}

/// Gives a data directory another node id, and leaves its logs as they are. The file has a magic number, the id and a CRC (spec/08-disk.md).
fn renew_node_id(machine: Machine) {
    let Some(mut bytes) = machine.disk().contents("node") else { return };
    bytes.truncate(8);
    bytes.extend(random(|rng| rng.bytes16()));
    bytes.extend(crc32c(&bytes).to_le_bytes());
    machine.disk().overwrite("node", bytes);
}
