//! Atomic appends, on the host, network and faults of the main simulation.
//!
//! A stage reads the channel `in`, and appends one output for each input to `out`, with its position as the note. Other programs append
//! to `out` too, with and without a condition, remotely and in the node's process. The seeds take turns with the durability of `out`.
//!
//! | file | contents |
//! |---|---|
//! | `ledger` | the oracle: all appends with their answers, and what the logs must therefore hold |
//! | `client` | the driver of a publisher or receiver |
//! | `program` | the stage and the other writers |

mod client;
mod ledger;
mod program;

use std::time::Duration;

use netchan_proto::{Durability, Instant};
use netchan_store::{Log, LogOptions};

use self::ledger::{Channel, Ledger};
use self::program::{Place, Program, Role};
use crate::env::{Actor, Env, Event, Party};
use crate::host::Host;
use crate::members::Report;
use crate::oracle::{Checked, Oracle, Violation, violated};
use crate::workload::{Fault, Plan};

const PROGRAMS: [(Role, Place, Channel); 7] = [
    (Role::Stage, Place::Remote, Channel::Output),
    (Role::Plain, Place::Local, Channel::Input),
    (Role::Plain, Place::Local, Channel::Output),
    (Role::Plain, Place::Remote, Channel::Output),
    (Role::Conditional, Place::Local, Channel::Output),
    (Role::Conditional, Place::Remote, Channel::Output),
    (Role::Conditional, Place::Remote, Channel::Output),
];
/// The stage's index in [`PROGRAMS`].
const STAGE: usize = 0;
/// The time for completion after the last fault, and the interval at which that is checked.
const BOUND: Duration = Duration::from_secs(2_000);
const LOOK: Duration = Duration::from_secs(1);
/// The number of events after which a run is considered to be in an endless loop.
const MOST_EVENTS: u64 = 3_000_000;
/// The probability in percent that the node dies in a job, which may store a note, or in a commit. The plan's faults seldom hit those.
const DEATHS: u64 = 2;

struct World {
    env: Env,
    host: Host,
    /// The host reports its main channel here, which is never created.
    oracle: Oracle,
    ledger: Ledger,
    programs: Vec<Program>,
    /// The logs in the order of [`Channel::ALL`], while the node is up.
    logs: Vec<Log>,
}

/// Runs a seed. With `prints`, its events are printed.
pub fn run(seed: u64, prints: bool) -> Report {
    let durability = [Durability::Sync, Durability::Interval, Durability::Os][(seed % 3) as usize];
    // Compression depends on the same remainder, so each plan is run with all durabilities.
    let mut env = Env::new(Plan { durability, jobs: None, ..Plan::with_workers(seed / 3) }, prints);
    env.schedule.after(Duration::ZERO, Event::Start);
    env.schedule.after(env.plan.chaos, Event::Look);
    for (index, (at, _)) in env.plan.faults.iter().enumerate() {
        env.schedule.at(*at, Event::Fault(index));
    }
    let programs =
        PROGRAMS.into_iter().enumerate().map(|(number, kind)| Program::new(number, kind, &mut env)).collect();
    let (host, oracle) = (Host::new(&env, Vec::new()), Oracle::new(durability));
    let mut world = World { env, host, oracle, ledger: Ledger::default(), programs, logs: Vec::new() };
    let violation = world.run().err().map(|Violation(text)| text);
    let (mut counts, counters) = (world.ledger.counts(), world.env.counters);
    counts.extend([
        ("events", counters.events),
        ("kills of the node", counters.kills),
        ("kills of programs", counters.publisher_crashes),
        ("power cuts", counters.power_cuts),
        ("cut connections", counters.cuts),
        ("disk failures", counters.disk_failures),
    ]);
    Report { violation, counts, ..Report::default() }
}

/// Returns true if faults still occur, and writers begin appends.
fn is_chaos(env: &Env) -> bool {
    env.now() < Instant(0).plus(env.plan.chaos)
}

impl World {
    fn run(&mut self) -> Checked {
        let mut woken = Vec::new();
        while let Some(event) = self.env.schedule.next_event() {
            self.env.counters.events += 1;
            if self.env.counters.events > MOST_EVENTS
                || self.env.now() > Instant(0).plus(self.env.plan.chaos + BOUND)
            {
                break;
            }
            self.env.clock.follow(self.env.now());
            if matches!(event, Event::Look) && self.unsettled().is_empty() {
                self.logs.clear();
                self.host.final_power_cut(&mut self.env, &mut self.oracle)?;
                self.open_logs()?;
                return self.ledger.check_complete();
            }
            self.handle(event)?;
            self.env.wakes.take(&mut woken);
            for actor in woken.drain(..) {
                let wait = self.env.turn();
                self.env.schedule.after(wait, Event::Run(actor));
            }
        }
        violated!("these programs do not finish: {:?}", self.unsettled())
    }

    fn unsettled(&self) -> Vec<usize> {
        let inputs = self.logs.get(Channel::Input as usize).map(Log::queued);
        (0..PROGRAMS.len())
            .filter(|number| inputs.is_none_or(|inputs| !self.programs[*number].is_settled(inputs)))
            .collect()
    }

    fn handle(&mut self, event: Event) -> Checked {
        let World { env, host, oracle, ledger, programs, logs } = self;
        let dies = is_chaos(env) && env.rng.percent(DEATHS);
        match event {
            Event::Start => {
                host.start(env, oracle)?;
                self.open_logs()?;
            }
            Event::Run(Actor::Served(link)) => host.run_served(env, link, false)?,
            Event::Alarm(Actor::Served(link)) if host.is_due(env, link) => {
                host.run_served(env, link, true)?
            }
            Event::Wire(socket) if host.holds(socket) => host.run_served(env, socket.link, false)?,
            Event::Wire(socket) => {
                if let Some(program) = programs.iter_mut().find(|program| program.holds(socket)) {
                    program.run(env, host, logs, ledger)?;
                }
            }
            Event::Run(Actor::Remote(Party::Publisher(number)))
            | Event::Alarm(Actor::Remote(Party::Publisher(number))) => {
                programs[number].run(env, host, logs, ledger)?
            }
            Event::Job { life, job } if life == env.life() && dies => {
                host.die_after(env.rng.among(0..=8));
                host.run_job(env, oracle, job)?;
                self.die_at_work(None);
            }
            Event::Job { life, job } if life == env.life() => host.run_job(env, oracle, job)?,
            Event::Commit(_) if dies && logs.iter().any(|log| log.written() < log.queued()) => {
                let operations = env.rng.among(0..=24);
                self.die_at_work(Some(operations));
            }
            Event::Commit(life) => {
                host.commit(env, oracle, life)?;
                if logs.iter().any(|log| log.poisoned().is_some()) {
                    host.mend_disk();
                    env.counters.disk_failures += 1;
                    self.open_logs()?;
                }
            }
            Event::Fault(index) => self.go_wrong(self.env.plan.faults[index].1),
            Event::Look => env.schedule.after(LOOK, Event::Look),
            _ => {}
        }
        Ok(())
    }

    /// Opens and checks the logs after a start or a failure of the disk.
    fn open_logs(&mut self) -> Checked {
        self.stop_local_programs();
        let Some(node) = self.host.node() else { violated!("the node is down") };
        for (channel, durability) in
            Channel::ALL.into_iter().zip([Durability::Sync, self.env.plan.durability])
        {
            let log =
                node.open_log(&channel.name(), &LogOptions { durability, ..Host::log_options(&self.env) })?;
            self.ledger.audit(channel, &log)?;
            self.logs.push(log);
        }
        Ok(())
    }

    fn stop_local_programs(&mut self) {
        self.logs.clear();
        for program in self.programs.iter_mut().filter(|program| program.place == Place::Local) {
            program.kill(&mut self.env, Duration::ZERO);
        }
    }

    fn die(&mut self, is_power_cut: bool, mid_commit: Option<u64>, back: Duration) {
        self.host.die(&mut self.env, &mut self.oracle, is_power_cut, mid_commit, back);
        self.stop_local_programs();
        // A stage that survives sends its append again. Only one that dies too depends on the stored note.
        for program in self.programs.iter_mut().filter(|program| program.place == Place::Remote) {
            if self.env.rng.percent(50) {
                program.kill(&mut self.env, back);
            }
        }
    }

    fn die_at_work(&mut self, mid_commit: Option<u64>) {
        let is_power_cut = self.env.rng.percent(50);
        self.die(is_power_cut, mid_commit, self.env.plan.chaos / 500);
    }

    fn go_wrong(&mut self, fault: Fault) {
        let World { env, host, programs, .. } = self;
        env.trace.say(env.now(), || format!("fault: {fault:?}"));
        match (fault, env.network.any_link(&mut env.rng)) {
            (Fault::Cut, Some(link)) => {
                env.cut(link);
                env.counters.cuts += 1;
            }
            (Fault::Silence, Some(link)) => env.network.silence(link, &mut env.rng),
            (Fault::Stall(time), Some(link)) => env.stall(link, env.now().plus(time)),
            (Fault::RefuseDials(time), _) => env.refuses_until = env.now().plus(time),
            (Fault::Kill { back, mid_commit }, _) => self.die(false, mid_commit, back),
            (Fault::PowerCut { back, mid_commit }, _) => self.die(true, mid_commit, back),
            (Fault::Disk(failure), _) => {
                host.fail_disk(failure);
                env.disk_failed = true;
            }
            (Fault::ReceiverCrash { back } | Fault::PublisherCrash { back }, _) => {
                programs[STAGE].kill(env, back)
            }
            (Fault::ClockJump(millis), _) => env.clock.jump(millis * 1_000_000),
            _ => {}
        }
    }
}
