//! The choices of a seed. Each seed leaves out some roles and faults: a fault excuses some outcomes, so all together would hide bugs.

use std::time::Duration;

use netchan_proto::{Durability, LogOptions, Retention};

use super::SECOND;
use crate::rng::Rng;
use crate::runtime::Machine;

pub(super) const HUB: Machine = Machine(1);
pub(super) const DEVICE: Machine = Machine(2);
pub(super) const APPS: [Machine; 2] = [Machine(3), Machine(4)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// A program shuts down, and starts again.
    Restart,
    Kill,
    PowerCut,
    /// A disk is copied, and later replaced by that copy.
    Restore,
    FullDisk,
    Cut,
    Outage,
    SlowLink,
    /// Nothing is sent for weeks, during which programs are stopped or suspended, or for minutes while they run.
    Silence,
}

impl Fault {
    const OTHERS: [Fault; 8] = {
        use Fault::*;
        [Kill, PowerCut, Restore, FullDisk, Cut, Outage, SlowLink, Silence]
    };

    pub(super) fn plural(self) -> &'static str {
        match self {
            Fault::Restart => "restarts",
            Fault::Kill => "kills",
            Fault::PowerCut => "power cuts",
            Fault::Restore => "restores",
            Fault::FullDisk => "full disks",
            Fault::Cut => "cuts",
            Fault::Outage => "outages",
            Fault::SlowLink => "slow links",
            Fault::Silence => "silences",
        }
    }
}

/// One of so many seeds goes on with a steady load, which takes far longer than the rest.
const GROWTH_EVERY: u64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Program {
    /// Listens on the hub.
    Server,
    /// Shares the server's data directory.
    Neighbour,
    Device,
    /// Has no data directory.
    App(usize),
}

impl Program {
    pub(super) const ALL: [Program; 5] =
        [Program::Server, Program::Neighbour, Program::App(0), Program::App(1), Program::Device];

    pub(super) fn machine(self) -> Machine {
        match self {
            Program::Server | Program::Neighbour => HUB,
            Program::Device => DEVICE,
            Program::App(number) => APPS[number],
        }
    }
}

/// The way of records to a program that must get each of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Flow {
    Events,
    Derived,
    Jobs,
    Rooms,
    Hosts,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// Keeps one sender open, and pauses for up to this time.
    Sender(&'static str, Duration),
    /// Starts a process for each few records, as cron does.
    OneOffs(&'static str),
    /// Creates, fills and deletes channels.
    Rooms,
    Stage,
    Receiver(&'static str, Flow),
    Pattern(&'static str, Flow),
    Worker,
    Push,
    /// Takes the directory or the port once it is free, as `netchan serve` does.
    Hold,
}

impl Role {
    pub(super) fn sends(self) -> bool {
        matches!(self, Role::Sender(..) | Role::OneOffs(_) | Role::Rooms)
    }
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) roles: Vec<(Role, Program)>,
    pub(super) faults: Vec<Fault>,
    /// The settings of channels.
    pub(super) created: LogOptions,
    /// The stage passes on one of so many events.
    pub(super) stage_takes: usize,
    pub(super) reuses_names: bool,
    pub(super) works_by_key: bool,
    /// The server gets its data directory back from the programs that borrow it.
    pub(super) has_standby: bool,
    pub(super) checks_growth: bool,
}

impl Plan {
    pub(super) fn new(seed: u64) -> Plan {
        let mut rng = Rng::new(!seed);
        let checks_growth = seed % GROWTH_EVERY == 99; // the first hundred seeds run in CI
        let busy = |channel| Role::Sender(channel, 4 * SECOND);
        let optional: [&[Role]; 5] = [
            &[Role::OneOffs("events"), Role::Sender("events", 60 * SECOND)],
            &[Role::Stage, Role::OneOffs("derived"), Role::Receiver("derived", Flow::Derived)],
            &[busy("jobs"), Role::Worker, Role::Worker],
            &[Role::Rooms, Role::Pattern("rooms/*", Flow::Rooms)],
            &[busy("logs/a"), busy("logs/b"), Role::Push, Role::Pattern("hosts/**", Flow::Hosts)],
        ];
        let mut roles = vec![Role::Hold, busy("events"), Role::Receiver("events", Flow::Events)];
        roles.extend(optional.into_iter().filter(|_| checks_growth || rng.percent(50)).flatten());
        let mut program_of = |role| match role {
            Role::Hold => Program::Server,
            Role::Push | Role::Sender("logs/a" | "logs/b", _) => Program::Device,
            _ => rng.pick(&Program::ALL[..4]),
        };
        let roles = roles.into_iter().map(|role| (role, program_of(role))).collect();

        let share = rng.pick(&[0, 20, 40, 70]);
        let mut faults = vec![Fault::Restart];
        faults.extend(Fault::OTHERS.into_iter().filter(|_| rng.percent(share)));
        // The simulation of one node judges what weaker modes may lose.
        let must_sync = faults.contains(&Fault::PowerCut) || rng.percent(70);
        let retention = Retention {
            max_bytes: Some(if checks_growth { 64 << 10 } else { rng.pick(&[32 << 10, 4 << 20]) }),
            max_age: rng.percent(25).then_some(86_400 * SECOND),
            ..Retention::default()
        };
        let durability =
            if must_sync { Durability::Sync } else { rng.pick(&[Durability::Interval, Durability::Os]) };
        Plan {
            roles,
            faults,
            created: LogOptions { durability, retention, segment_bytes: 16 << 10, ..LogOptions::default() },
            stage_takes: rng.pick(&[1, 3, 100]),
            reuses_names: rng.percent(90),
            works_by_key: rng.percent(30),
            has_standby: rng.percent(60),
            checks_growth,
        }
    }

    /// Returns false if no channel reaches its limits.
    pub(super) fn deletes_old_records(&self) -> bool {
        self.created.retention.max_age.is_some() || self.created.retention.max_bytes < Some(1 << 20)
    }

    /// The flows in which a record of this channel must arrive.
    pub(super) fn flows(&self, channel: &str, id: usize) -> &'static [Flow] {
        let has_stage = self.roles.iter().any(|(role, _)| *role == Role::Stage);
        match channel {
            "events" if has_stage && id.is_multiple_of(self.stage_takes) => &[Flow::Events, Flow::Derived],
            "events" => &[Flow::Events],
            "derived" => &[Flow::Derived],
            "jobs" => &[Flow::Jobs],
            _ if channel.starts_with("rooms/") => &[Flow::Rooms],
            _ => &[Flow::Hosts],
        }
    }
}
