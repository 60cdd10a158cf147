//! Nodes and the network between them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use netchan_proto::members::{Config, Event, Members, MessageId, Timing, Undelivered};
use netchan_proto::{Instant, NodeId, SessionId, Token};

use crate::rng::Rng;

/// Datagrams that a socket keeps for a process that is paused.
const SOCKET_BUFFER: usize = 256;
/// When a run begins.
const START: Instant = Instant(10_000_000_000);

/// A computer with a node, or without one while its process does not run.
pub(super) struct Host {
    pub(super) node: NodeId,
    pub(super) members: Option<Members>,
    address: SocketAddr,
    /// The hosts at which the node looks for the cluster.
    seeds: Vec<usize>,
    epoch: u64,
    paused_until: Option<Instant>,
    socket: VecDeque<(SocketAddr, Bytes)>,
    /// When the next wake-up is in the queue.
    wakes: Option<Instant>,
}

impl Host {
    /// The run of the node's process, if there is one.
    pub(super) fn session(&self) -> Option<SessionId> {
        self.members.as_ref().map(|members| members.me().session)
    }
}

/// A message from one node to another.
#[derive(Debug)]
pub(super) struct Sent {
    from: SessionId,
    to: NodeId,
    number: MessageId,
    pub(super) has_arrived: bool,
    /// What the sender was told.
    pub(super) result: Option<Result<(), Undelivered>>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    Datagram { to: usize, from: SocketAddr, bytes: Bytes },
    Wake(usize),
}

/// The faults of the network.
#[derive(Debug, Default)]
pub(super) struct Faults {
    /// Lost datagrams, in percent.
    pub(super) loss: u64,
    /// Links that work in the other direction only: from, to.
    pub(super) one_way: BTreeSet<(usize, usize)>,
    /// Hosts that only reach each other.
    pub(super) island: BTreeSet<usize>,
}

/// The whole simulation.
pub(super) struct Cluster {
    pub(super) now: Instant,
    pub(super) hosts: Vec<Host>,
    pub(super) faults: Faults,
    pub(super) rng: Rng,
    /// Events with the host that reported them, to be taken by the caller.
    pub(super) events: Vec<(usize, Instant, Event)>,
    /// All messages, by their content.
    pub(super) messages: Vec<Sent>,
    queue: BinaryHeap<Reverse<(Instant, u64, Due)>>,
    serial: u64,
    by_address: BTreeMap<SocketAddr, usize>,
    timing: Timing,
}

/// The address of a host after it has moved `moves` times.
fn address(host: usize, moves: u8) -> SocketAddr {
    let [.., a, b] = u32::try_from(host).unwrap_or(0).to_be_bytes();
    ([10, moves, a, b], 4747).into()
}

impl Cluster {
    pub(super) fn new(seed: u64, hosts: usize, timing: Timing) -> Cluster {
        let mut rng = Rng::new(seed);
        let host = |host| Host {
            node: NodeId(rng.bytes16()),
            members: None,
            address: address(host, 0),
            seeds: Vec::new(),
            epoch: 0,
            paused_until: None,
            socket: VecDeque::new(),
            wakes: None,
        };
        Cluster {
            now: START,
            hosts: (0..hosts).map(host).collect(),
            faults: Faults::default(),
            rng,
            events: Vec::new(),
            messages: Vec::new(),
            queue: BinaryHeap::new(),
            serial: 0,
            by_address: (0..hosts).map(|host| (address(host, 0), host)).collect(),
            timing,
        }
    }

    /// The time since the run began.
    pub(super) fn time(&self) -> Duration {
        self.now.since(START)
    }

    /// Starts the node of a host, which looks for the cluster at the other hosts `seeds`.
    pub(super) fn start(&mut self, host: usize, seeds: &[usize]) {
        let mut seed = [0; 32];
        seed[..16].copy_from_slice(&self.rng.bytes16());
        let (now, timing) = (self.now, self.timing);
        let this = &mut self.hosts[host];
        this.epoch += 1000;
        let config = Config {
            node: this.node,
            epoch: this.epoch,
            name: format!("host{host}"),
            addresses: vec![],
            token: Token::new("secret").ok(),
            timing,
            seed,
        };
        this.members = Some(Members::new(config, now).expect("a valid configuration"));
        this.seeds = seeds.to_vec();
        this.socket.clear();
        (this.paused_until, this.wakes) = (None, None);
        self.resolve_seeds(host);
    }

    fn resolve_seeds(&mut self, host: usize) {
        let seeds = self.hosts[host].seeds.iter();
        let addresses: Vec<_> = seeds.map(|seed| self.hosts[*seed].address).collect();
        if let Some(members) = &mut self.hosts[host].members {
            members.set_seeds(self.now, &addresses);
        }
        self.after(host);
    }

    /// Gives a host another address. Its node does not notice; the names of seeds resolve to it from now on.
    pub(super) fn relocate(&mut self, host: usize) {
        let before = self.hosts[host].address;
        let std::net::IpAddr::V4(ip) = before.ip() else { return };
        self.by_address.remove(&before);
        self.hosts[host].address = address(host, ip.octets()[1].wrapping_add(1));
        self.by_address.insert(self.hosts[host].address, host);
        (0..self.hosts.len()).for_each(|host| self.resolve_seeds(host));
    }

    /// Gives two hosts each other's address.
    pub(super) fn swap(&mut self, a: usize, b: usize) {
        (self.hosts[a].address, self.hosts[b].address) = (self.hosts[b].address, self.hosts[a].address);
        self.by_address.extend([a, b].map(|host| (self.hosts[host].address, host)));
        (0..self.hosts.len()).for_each(|host| self.resolve_seeds(host));
    }

    /// The host that has this address now.
    pub(super) fn host_at(&self, address: SocketAddr) -> Option<usize> {
        self.by_address.get(&address).copied()
    }

    /// Sends a message from one host to another, if that is a member for the sender.
    pub(super) fn send(&mut self, from: usize, to: usize) {
        let (now, to) = (self.now, self.hosts[to].node);
        let content = self.messages.len().to_le_bytes().to_vec();
        let Some(members) = &mut self.hosts[from].members else { return };
        if let Ok(number) = members.send(now, to, content.into()) {
            let from = members.me().session;
            self.messages.push(Sent { from, to, number, has_arrived: false, result: None });
        }
        self.after(from);
    }

    /// Ends the process of a host without a farewell.
    pub(super) fn kill(&mut self, host: usize) {
        self.hosts[host].members = None;
    }

    /// The node of a host leaves. Its process ends when it has said farewell.
    pub(super) fn leave(&mut self, host: usize) {
        let now = self.now;
        if let Some(members) = &mut self.hosts[host].members {
            members.leave(now);
        }
        self.after(host);
    }

    /// Stops the process of a host for a while.
    pub(super) fn pause(&mut self, host: usize, time: Duration) {
        let until = self.now.plus(time);
        (self.hosts[host].paused_until, self.hosts[host].wakes) = (Some(until), Some(until));
        self.schedule(until, Due::Wake(host));
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now.plus(time);
        while let Some(Reverse((at, _, _))) = self.queue.peek() {
            if *at > end {
                break;
            }
            let Some(Reverse((at, _, due))) = self.queue.pop() else { break };
            self.now = self.now.max(at);
            match due {
                Due::Datagram { to, from, bytes } => self.arrive(to, from, bytes),
                Due::Wake(host) => self.wake(host),
            }
        }
        self.now = end;
    }

    fn schedule(&mut self, at: Instant, due: Due) {
        self.serial += 1;
        self.queue.push(Reverse((at, self.serial, due)));
    }

    fn arrive(&mut self, to: usize, from: SocketAddr, bytes: Bytes) {
        let (now, host) = (self.now, &mut self.hosts[to]);
        let Some(members) = &mut host.members else { return };
        if host.paused_until.is_some() {
            if host.socket.len() < SOCKET_BUFFER {
                host.socket.push_back((from, bytes));
            }
            return;
        }
        members.handle_datagram(now, from, &bytes);
        self.after(to);
    }

    fn wake(&mut self, at: usize) {
        let (now, host) = (self.now, &mut self.hosts[at]);
        if host.wakes != Some(now) {
            return; // another wake-up has taken its place
        }
        host.wakes = None;
        let Some(members) = &mut host.members else { return };
        // A process that goes on may look at its timers or at its socket first.
        let has_paused = host.paused_until.take().is_some();
        if has_paused && self.rng.percent(50) {
            members.handle_timeout(now);
        }
        while let Some((from, bytes)) = host.socket.pop_front() {
            members.handle_datagram(now, from, &bytes);
        }
        if members.poll_timeout().is_some_and(|timeout| timeout <= now) {
            members.handle_timeout(now);
        }
        self.after(at);
    }

    /// Takes what a node has to say.
    fn after(&mut self, at: usize) {
        let mut datagrams = Vec::new();
        let (now, host) = (self.now, &mut self.hosts[at]);
        let Some(members) = &mut host.members else { return };
        let session = members.me().session;
        while let Some(event) = members.poll_event() {
            if let Event::Delivery { to, message, result } = event {
                let is_it = |sent: &&mut Sent| (sent.from, sent.to, sent.number) == (session, to, message);
                self.messages.iter_mut().rfind(is_it).into_iter().for_each(|sent| sent.result = Some(result));
            }
            self.events.push((at, now, event));
        }
        while let Some(message) = members.poll_message() {
            let content = message.bytes.first_chunk().map_or(0, |content| usize::from_le_bytes(*content));
            self.messages[content].has_arrived = true;
        }
        datagrams.extend(std::iter::from_fn(|| members.poll_transmit()));
        let address = host.address;
        let timeout = members.poll_timeout().map(|timeout| timeout.max(now));
        match timeout {
            Some(timeout) if host.wakes.is_none_or(|wakes| wakes > timeout) => {
                host.wakes = Some(timeout);
                self.schedule(timeout, Due::Wake(at));
            }
            Some(_) => {}
            None => host.members = None, // it has left
        }
        for datagram in datagrams {
            let Some(&to) = self.by_address.get(&datagram.to) else { continue };
            let faults = &self.faults;
            let is_cut = faults.island.contains(&at) != faults.island.contains(&to);
            if is_cut || faults.one_way.contains(&(at, to)) || self.rng.percent(self.faults.loss) {
                continue;
            }
            let delay = Duration::from_micros(self.rng.among(100..=3000));
            self.schedule(now.plus(delay), Due::Datagram { to, from: address, bytes: datagram.bytes });
        }
    }
}
