//! The choices of a seed.

use std::time::Duration;

use netchan_proto::members::Timing;

use crate::life::SECOND;
use crate::rng::Rng;
use crate::runtime::Machine;

/// The channel that one member creates, and that others send to by name.
pub(super) const ORDERS: &str = "orders";
/// The name under which two members have a log each.
pub(super) const TWINS: &str = "twins";
/// The channel of the workers. Only one member ever creates it.
pub(super) const JOBS: &str = "jobs";
/// Channels of one member that nobody asks for until the cluster is calm. Members remember answers for minutes, so only the first
/// search for a name has to wait for them.
pub(super) const SPARES: [&str; 4] = ["spare0", "spare1", "spare2", "spare3"];
/// A name that no member has.
pub(super) const NOWHERE: &str = "nowhere";

/// The machines that can have a member. At least one is always free.
pub(super) const MACHINES: [Machine; 6] =
    [Machine(1), Machine(2), Machine(3), Machine(4), Machine(5), Machine(6)];
const APPS: [Machine; 2] = [Machine(11), Machine(12)];
/// The longest round trip that the default timing of members is meant for: a probe waits 250 ms for its answer.
const LAN_ROUND_TRIP: Duration = Duration::from_millis(250);

/// The machine and the port with which a member begins.
pub(super) fn first_site(member: usize) -> (Machine, u16) {
    (MACHINES[member], MACHINES[member].address().port())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Program {
    Member(usize),
    /// It works through the member with this number, and moves with that one's data directory.
    Guest(usize),
    /// It has no data directory, and is no member.
    App(Machine),
}

impl Program {
    /// The member whose channels are those of this program's machine.
    pub(super) fn member(self) -> Option<usize> {
        match self {
            Program::Member(member) | Program::Guest(member) => Some(member),
            Program::App(_) => None,
        }
    }
}

/// The way in which a receiver goes on when it is opened again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Memory {
    /// It begins at the first record of whichever log it finds.
    None,
    Position,
    Cursor,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Creates the channel on its own member, and sends to it.
    Home(&'static str),
    /// Sends to whichever member has the channel.
    Sender(&'static str),
    Receiver(&'static str, Memory),
    /// Reads the records that there are, and ends.
    Visitor(&'static str),
    /// Asks where the channel is.
    Locator(&'static str),
    /// Creates the [`SPARES`] on its own member.
    HomeOfSpares,
    /// Looks for the next of the [`SPARES`], in one of three ways.
    FirstSearch,
    Worker,
    /// Receives both twins.
    Collector,
    /// Reads the records that both twins have, and ends.
    Census,
    /// Works on the records of both twins.
    WorkerOfAll,
}

impl Role {
    /// Returns true if the role acts by itself. The others wait for records, and are judged by those that they get.
    pub(super) fn has_steps(self) -> bool {
        matches!(
            self,
            Role::Home(_) | Role::Sender(_) | Role::Visitor(_) | Role::Locator(_) | Role::FirstSearch
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Restart,
    Kill,
    PowerCut,
    Pause,
    Outage,
    Cut,
    SlowLink,
    Loss,
    /// A member returns on another port.
    NewPort,
    /// A member's data directory moves to a free machine.
    Move,
    /// Two members return at each other's address.
    Swap,
    /// A member's logs return under another node id on another machine, which is how clients see a takeover from a bucket.
    Takeover,
    /// A member returns, and cannot open its channels for a while.
    Unreadable,
}

impl Fault {
    const ALL: [(Fault, &'static str); 13] = [
        (Fault::Restart, "restarts"),
        (Fault::Kill, "kills"),
        (Fault::PowerCut, "power cuts"),
        (Fault::Pause, "pauses"),
        (Fault::Outage, "outages"),
        (Fault::Cut, "cuts"),
        (Fault::SlowLink, "slow links"),
        (Fault::Loss, "losses of datagrams"),
        (Fault::NewPort, "new ports"),
        (Fault::Move, "moves"),
        (Fault::Swap, "swaps"),
        (Fault::Takeover, "takeovers"),
        (Fault::Unreadable, "unreadable channels"),
    ];

    pub(super) fn plural(self) -> &'static str {
        Fault::ALL[self as usize].1
    }
}

/// The round trips between machines.
#[derive(Clone, Copy, Debug)]
pub(super) enum Network {
    /// All have this one.
    Even(Duration),
    /// Each connection and each datagram draws one of up to a quarter of a second.
    Uneven,
    /// One machine is this far from the others.
    OneFar(Machine, Duration),
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) members: usize,
    pub(super) network: Network,
    pub(super) has_token: bool,
    /// Faults wait until the cluster has formed, and each role has worked in it.
    pub(super) begins_calm: bool,
    /// Channels are created only after this time, so that their readers come first.
    pub(super) creation_delay: Duration,
    pub(super) roles: Vec<(Role, Program)>,
    /// The faults, in the order in which they begin.
    pub(super) faults: Vec<Fault>,
}

impl Plan {
    pub(super) fn new(seed: u64) -> Plan {
        let rng = &mut Rng::new(seed ^ 0xc1a5);
        let members = 3 + rng.index(3);
        let far = rng.pick(&[SECOND / 2, 2 * SECOND]);
        let network = match rng.index(10) {
            0 => Network::Even(far),
            1 => Network::OneFar(rng.pick(&[MACHINES[0], MACHINES[1], APPS[0]]), far),
            2..5 => Network::Uneven,
            _ => Network::Even(rng.time(SECOND / 5000, SECOND / 20)),
        };
        let mut faults: Vec<Fault> = Fault::ALL.iter().map(|(fault, _)| *fault).collect();
        // Runs with few kinds of faults reach states that other faults would end.
        let kept = rng.pick(&faults);
        faults.retain(|fault| *fault == kept || rng.percent(40));
        let faults = (0..rng.among(2..=8)).map(|_| rng.pick(&faults)).collect();
        Plan {
            members,
            network,
            has_token: rng.percent(30),
            begins_calm: rng.percent(60),
            creation_delay: rng.pick(&[0, 0, 3, 8]) * SECOND,
            roles: draw_roles(rng, members),
            faults,
        }
    }

    pub(super) fn programs(&self) -> impl Iterator<Item = Program> + use<> {
        let mut programs: Vec<Program> = (0..self.members).map(Program::Member).collect();
        programs.extend(self.roles.iter().map(|(_, program)| *program));
        programs.sort_unstable();
        programs.dedup();
        programs.into_iter()
    }

    /// Returns true if this member creates the channel whatever the others have.
    pub(super) fn is_home(&self, member: usize, name: &str) -> bool {
        let is_meant = |role| match role {
            Role::Home(home) => home == name,
            Role::HomeOfSpares => SPARES.contains(&name),
            _ => false,
        };
        self.roles.iter().any(|(role, program)| is_meant(*role) && *program == Program::Member(member))
    }

    /// The machines that have a fixed round trip.
    pub(super) fn round_trips(&self) -> impl Iterator<Item = (Machine, Duration)> {
        MACHINES.into_iter().chain(APPS).filter_map(|machine| match self.network {
            Network::Even(time) => Some((machine, time)),
            Network::Uneven => None,
            Network::OneFar(far, time) => Some((machine, if machine == far { time } else { SECOND / 1000 })),
        })
    }

    fn longest_round_trip(&self) -> Duration {
        self.round_trips().map(|(_, time)| time).max().unwrap_or(LAN_ROUND_TRIP)
    }

    /// The timing of members that are too far apart for the default one.
    pub(super) fn timing(&self) -> Option<Timing> {
        (self.longest_round_trip() > LAN_ROUND_TRIP).then(Timing::wan)
    }

    /// The time within which a new channel or a new member is known to all who ask. Its node looks for new channels five times a second,
    /// and each question, answer and repetition takes half a round trip.
    pub(super) fn news_time(&self) -> Duration {
        SECOND + 3 * self.longest_round_trip()
    }
}

fn draw_roles(rng: &mut Rng, members: usize) -> Vec<(Role, Program)> {
    let twin = rng.index(members);
    let other_twin = (twin + 1 + rng.index(members - 1)) % members;
    let homes =
        [(ORDERS, rng.index(members)), (JOBS, rng.index(members)), (TWINS, twin), (TWINS, other_twin)];
    let mut roles = homes.map(|(name, member)| (Role::Home(name), Program::Member(member))).to_vec();

    let mut others = vec![Role::Worker, Role::Sender(rng.pick(&[ORDERS, ORDERS, TWINS]))];
    for memory in [Memory::None, Memory::Position, Memory::Cursor] {
        others.push(Role::Receiver(rng.pick(&[ORDERS, TWINS, TWINS]), memory));
    }
    let optional = [
        Role::Worker,
        Role::Sender(JOBS),
        Role::Sender(ORDERS),
        Role::Visitor(rng.pick(&[ORDERS, TWINS])),
        Role::Locator(rng.pick(&[ORDERS, TWINS, TWINS, NOWHERE])),
        rng.pick(&[Role::Collector, Role::WorkerOfAll]),
        Role::Census,
    ];
    others.extend(optional.into_iter().filter(|_| rng.percent(45)));
    if rng.percent(50) {
        roles.push((Role::HomeOfSpares, Program::Member(rng.index(members))));
        others.push(Role::FirstSearch);
    }
    let guest = Program::Guest(rng.index(members));
    for role in others {
        let (member, app) = (Program::Member(rng.index(members)), Program::App(rng.pick(&APPS)));
        roles.push((role, rng.pick(&[member, member, app, app, guest])));
    }
    roles
}
