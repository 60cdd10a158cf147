//! The choices of a seed. Each seed leaves out some roles and faults: a fault excuses some outcomes, so all together would hide bugs.

use std::collections::BTreeMap;
use std::time::Duration;

use netchan_proto::Settings;

use super::SECOND;
use super::families::{Family, Giver, Setup};
use super::keys::KeyPlan;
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
    /// A few writes or syncs fail.
    FailingDisk,
    SlowDisk,
    /// A bit of a stored batch changes.
    Damage,
    /// The clocks are set back.
    ClockBack,
    /// The clocks are set forward.
    ClockAhead,
    Cut,
    Outage,
    SlowLink,
    /// Nothing is sent for weeks, during which programs are stopped or suspended, or for minutes while they run.
    Silence,
    /// All programs of a machine stop at once, so that the files of its indexes can be spoiled.
    Maintenance,
}

impl Fault {
    pub(super) const OTHERS: [Fault; 12] = {
        use Fault::*;
        [
            Kill,
            PowerCut,
            Restore,
            FullDisk,
            FailingDisk,
            SlowDisk,
            Damage,
            ClockBack,
            Cut,
            Outage,
            SlowLink,
            Silence,
        ]
    };

    pub(super) fn plural(self) -> &'static str {
        match self {
            Fault::Restart => "restarts",
            Fault::Kill => "kills",
            Fault::PowerCut => "power cuts",
            Fault::Restore => "restores",
            Fault::FullDisk => "full disks",
            Fault::FailingDisk => "failing disks",
            Fault::SlowDisk => "slow disks",
            Fault::Damage => "damages",
            Fault::ClockBack => "clocks set back",
            Fault::ClockAhead => "clocks set forward",
            Fault::Cut => "cuts",
            Fault::Outage => "outages",
            Fault::SlowLink => "slow links",
            Fault::Silence => "silences",
            Fault::Maintenance => "maintenances",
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

/// The way of a family's records to a program that must get each of them, or be told why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Flow {
    Events,
    Stage,
    Derived,
    Jobs,
    Parts,
    Rooms,
    Push,
    Hosts,
    /// Its receiver keeps a map of the keys.
    Prices,
}

impl Flow {
    /// Those of a life without keys.
    const PLAIN: [Flow; 8] = [
        Flow::Events,
        Flow::Stage,
        Flow::Derived,
        Flow::Jobs,
        Flow::Parts,
        Flow::Rooms,
        Flow::Push,
        Flow::Hosts,
    ];

    pub(super) fn source(self) -> Family {
        match self {
            Flow::Events | Flow::Stage => Family::Events,
            Flow::Derived => Family::Derived,
            Flow::Jobs => Family::Jobs,
            Flow::Parts => Family::Parts,
            Flow::Rooms => Family::Rooms,
            Flow::Push => Family::Logs,
            Flow::Hosts => Family::Copies,
            Flow::Prices => Family::Prices,
        }
    }

    /// The family in which its records arrive, if it copies them.
    pub(super) fn destination(self) -> Option<Family> {
        match self {
            Flow::Stage => Some(Family::Derived),
            Flow::Push => Some(Family::Copies),
            _ => None,
        }
    }

    pub(super) fn has_pattern(self) -> bool {
        matches!(self, Flow::Parts | Flow::Rooms | Flow::Push | Flow::Hosts)
    }

    pub(super) fn cursor(self) -> &'static str {
        match self {
            Flow::Stage => "stage",
            Flow::Jobs => "staff",
            Flow::Push => "hub",
            _ => "reader",
        }
    }
}

/// The habits of a flow's reader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    /// Otherwise it reads what is there, and returns after a pause. Only then can its channels become idle while it runs.
    pub(super) follows: bool,
    pub(super) has_cursor: bool,
    /// It stores its positions itself, and a cursor only trails them.
    pub(super) saves: bool,
    pub(super) reports_deletions: bool,
}

impl Reading {
    pub(super) fn any(rng: &mut Rng) -> Reading {
        let has_cursor = rng.percent(80);
        Reading {
            follows: rng.percent(55),
            has_cursor,
            saves: !has_cursor || rng.percent(25),
            reports_deletions: rng.percent(60),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// Keeps a sender open for long, and pauses for up to this time.
    Sender(&'static str, Duration),
    /// Starts a process for each few records, as cron does.
    OneOffs(&'static str),
    /// Creates, fills and deletes channels with this prefix.
    Rooms(&'static str),
    Stage,
    Receiver(Flow),
    /// Keeps a view of the channels that match a pattern.
    Projection(Flow),
    /// Reads this pattern with a cursor of a new name, and never returns to that.
    Guests(&'static str),
    /// Reads only the new records of the rooms, for a moment.
    Latecomer,
    Worker,
    /// Sends jobs, and waits for their results.
    Caller,
    /// Sends to all partitions by key, or to one.
    Partitioner,
    Push,
    /// Changes, truncates, seals and deletes the channels of a machine.
    Operator(Machine),
    /// Takes the directory or the port once it is free, as `netchan serve` does.
    Hold,
    /// Looks keys up in the channels of a machine.
    Searcher(Machine),
    /// Moves amounts between accounts.
    Teller,
    /// Reads the prices as a map.
    Watcher,
}

impl Role {
    pub(super) fn must_progress(self) -> bool {
        matches!(
            self,
            Role::Sender(..)
                | Role::OneOffs(_)
                | Role::Rooms(_)
                | Role::Searcher(_)
                | Role::Teller
                | Role::Caller
                | Role::Partitioner
        )
    }

    pub(super) fn flow(self) -> Option<Flow> {
        match self {
            Role::Stage => Some(Flow::Stage),
            Role::Receiver(flow) | Role::Projection(flow) => Some(flow),
            Role::Worker => Some(Flow::Jobs),
            Role::Push => Some(Flow::Push),
            _ => None,
        }
    }

    /// Returns true if the role writes, reads or changes the channels of this family.
    pub(super) fn uses(self, family: Family) -> bool {
        match self {
            Role::Sender(name, _) | Role::OneOffs(name) | Role::Rooms(name) | Role::Guests(name) => {
                Family::of(name) == family
            }
            Role::Operator(machine) | Role::Searcher(machine) => family.machine() == machine,
            Role::Latecomer => family == Family::Rooms,
            Role::Worker | Role::Caller => matches!(family, Family::Jobs | Family::Results),
            Role::Partitioner => family == Family::Parts,
            Role::Teller => family == Family::Accounts,
            Role::Watcher => family == Family::Prices,
            _ => {
                self.flow().is_some_and(|flow| flow.source() == family || flow.destination() == Some(family))
            }
        }
    }

    /// The name of its kind.
    pub(super) fn name(self) -> String {
        format!("{self:?}").chars().take_while(char::is_ascii_alphabetic).collect()
    }
}

/// A thing that an operator does to a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Set,
    /// Sets the values that the channel has already, as a script in cron does.
    Repeat,
    Truncate,
    Delete,
    Seal,
    DeleteGuestCursors,
    SwitchIndex,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sharing {
    Any,
    ByKey,
    InTurn,
}

/// A removal that needs several rare choices at once. Some seeds make those for all families, so that it meets each reader in CI.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Focus {
    PowerCut,
    TrimOldest,
    Idle,
}

impl Focus {
    fn of(seed: u64) -> Option<Focus> {
        match seed % 20 {
            3 => Some(Focus::PowerCut),
            7 => Some(Focus::TrimOldest),
            11 => Some(Focus::Idle),
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) roles: Vec<(Role, Program)>,
    pub(super) faults: Vec<Fault>,
    pub(super) orders: Vec<Order>,
    pub(super) families: BTreeMap<Family, Setup>,
    pub(super) readings: BTreeMap<Flow, Reading>,
    /// A machine with a long line, and its round trip.
    pub(super) far: Option<(Machine, Duration)>,
    /// The stage passes on one of so many events.
    pub(super) stage_takes: usize,
    pub(super) reuses_names: bool,
    /// The chance in percent that a room is deleted before it has been read.
    pub(super) haste: u64,
    pub(super) sharing: Sharing,
    /// Most sends wait only until their records are written, which leaves something for a power cut to take.
    pub(super) seldom_syncs: bool,
    pub(super) has_token: bool,
    /// The server gets its data directory back from the programs that borrow it.
    pub(super) has_standby: bool,
    pub(super) checks_growth: bool,
    pub(super) keys: Option<KeyPlan>,
}

impl Plan {
    /// The settings of a family's senders. They require their protection, unless the operator may take it away.
    pub(super) fn of_senders(&self, family: Family) -> Settings {
        let settings = self.families[&family].given_by(Giver::Creator);
        if self.may_lower_protection() { settings.only_if_new() } else { settings }
    }

    pub(super) fn may_lower_protection(&self) -> bool {
        self.orders.iter().any(|order| matches!(order, Order::Set | Order::SwitchIndex))
    }

    pub(super) fn new(seed: u64) -> Plan {
        Plan::draw(seed, seed % GROWTH_EVERY == 99) // the first hundred seeds run in CI
    }

    pub(super) fn draw(seed: u64, checks_growth: bool) -> Plan {
        let mut rng = Rng::new(!seed);
        let share = rng.pick(&[0, 20, 40, 70]);
        let mut faults = vec![Fault::Restart];
        faults.extend(Fault::OTHERS.into_iter().filter(|_| rng.percent(share)));
        keep_clock_for_restores(&mut faults);
        // After a reboot, nothing tells a clock that was set forward from the time that the machine was off.
        if faults.contains(&Fault::ClockBack) && !faults.contains(&Fault::PowerCut) {
            faults.push(Fault::ClockAhead);
        }
        let orders = [
            Order::Set,
            Order::Repeat,
            Order::Truncate,
            Order::Delete,
            Order::Seal,
            Order::DeleteGuestCursors,
        ];
        let far = (rng.pick(&[DEVICE, DEVICE, APPS[0]]), rng.pick(&[SECOND / 2, 2 * SECOND]));
        let mut plan = Plan {
            roles: draw_roles(&mut rng, checks_growth || Focus::of(seed).is_some()),
            faults,
            orders: orders.into_iter().filter(|_| rng.percent(50)).collect(),
            families: Family::PLAIN.map(|family| (family, Setup::any(family, &mut rng))).into(),
            readings: Flow::PLAIN.map(|flow| (flow, Reading::any(&mut rng))).into(),
            far: rng.percent(25).then_some(far),
            stage_takes: rng.pick(&[1, 3, 100]),
            reuses_names: rng.percent(80),
            haste: rng.pick(&[1, 20, 100]),
            sharing: rng.pick(&[Sharing::Any, Sharing::Any, Sharing::ByKey, Sharing::InTurn]),
            seldom_syncs: rng.percent(25),
            has_token: rng.percent(20),
            has_standby: rng.percent(60),
            checks_growth,
            keys: None,
        };
        if checks_growth {
            plan.make_steady();
        } else if let Some(focus) = Focus::of(seed) {
            plan.focus_on(focus);
        }
        plan
    }

    fn focus_on(&mut self, focus: Focus) {
        self.families.iter_mut().for_each(|(family, setup)| setup.focus_on(*family, focus));
        self.orders.retain(|order| *order != Order::Set);
        match focus {
            Focus::PowerCut => (self.faults, self.seldom_syncs) = (vec![Fault::PowerCut], true),
            Focus::TrimOldest => {}
            Focus::Idle => {
                self.faults.push(Fault::Silence);
                self.readings.values_mut().for_each(|reading| reading.follows = false);
            }
        }
    }

    /// Gives every channel a bound, and every room a new name.
    fn make_steady(&mut self) {
        self.families = Family::PLAIN.map(|family| (family, Setup::steady(family))).into();
        for (flow, reading) in &mut self.readings {
            (reading.follows, reading.has_cursor) = (*flow != Flow::Hosts, true);
        }
        self.orders.retain(|order| *order != Order::Set);
        // Partitions never expire, so they would keep the cursors of all guests.
        self.roles.retain(|(role, _)| *role != Role::Guests(Family::Parts.pattern()));
        (self.reuses_names, self.haste) = (false, 20);
        // A program that only borrows the directory lets no channel expire that it has found there (docs/many-channels.md).
        self.has_standby = true;
    }

    /// The flows that read this family.
    pub(super) fn flows_from(&self, family: Family) -> impl Iterator<Item = Flow> {
        let is_played = |flow: &Flow| self.roles.iter().any(|(role, _)| role.flow() == Some(*flow));
        self.readings.keys().copied().filter(move |flow| flow.source() == family).filter(is_played)
    }

    /// The program that reads a flow, or one of the two with a worker.
    pub(super) fn reader_of(&self, flow: Flow) -> Option<Program> {
        self.roles.iter().find(|(role, _)| role.flow() == Some(flow)).map(|(_, program)| *program)
    }

    /// Returns true if the stage passes this record on.
    pub(super) fn is_staged(&self, id: usize) -> bool {
        id.is_multiple_of(self.stage_takes)
    }
}

/// A restore needs a clock that is not behind (docs/backup.md).
pub(super) fn keep_clock_for_restores(faults: &mut Vec<Fault>) {
    if faults.contains(&Fault::Restore) {
        faults.retain(|fault| *fault != Fault::ClockBack);
    }
}

pub(super) fn draw_roles(rng: &mut Rng, takes_all: bool) -> Vec<(Role, Program)> {
    let busy = |channel| Role::Sender(channel, 4 * SECOND);
    let device = [
        busy("logs/a"),
        Role::Sender("logs/b", 60 * SECOND),
        Role::Rooms("logs/rooms/"),
        Role::Operator(DEVICE),
        Role::Push,
        Role::Projection(Flow::Hosts),
        Role::Guests("hosts/device/logs/rooms/*"),
    ];
    let optional: [(u64, &[Role]); 6] = [
        (35, &[Role::OneOffs("events"), Role::Sender("events", 60 * SECOND)]),
        (40, &[Role::Stage, Role::OneOffs("derived"), Role::Receiver(Flow::Derived)]),
        (40, &[busy("jobs"), Role::Worker, Role::Worker]),
        (25, &[Role::Partitioner, Role::Projection(Flow::Parts), Role::Guests("parts@*")]),
        (50, &[Role::Rooms("rooms/"), Role::Projection(Flow::Rooms), Role::Guests("rooms/*")]),
        (50, &device),
    ];
    let events = Role::Sender("events", rng.pick(&[4 * SECOND, 60 * SECOND]));
    let mut roles = vec![Role::Hold, Role::Operator(HUB), events, Role::Receiver(Flow::Events)];
    roles.extend(
        optional
            .into_iter()
            .filter(|(chance, _)| takes_all || rng.percent(*chance))
            .flat_map(|(_, roles)| roles),
    );
    if roles.contains(&Role::Worker) && rng.percent(60) {
        roles.push(Role::Caller);
    }
    // Its visits would keep the rooms from being idle.
    if roles.contains(&Role::Rooms("rooms/")) && !takes_all && rng.percent(40) {
        roles.push(Role::Latecomer);
    }
    let mut program_of = |role: Role| match role {
        Role::Hold => Program::Server,
        _ if role.uses(Family::Logs) => Program::Device,
        _ => rng.pick(&Program::ALL[..4]),
    };
    roles.into_iter().map(|role| (role, program_of(role))).collect()
}
