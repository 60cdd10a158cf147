//! A run by seed: members send numbered records while they are killed, join and swap addresses. One receiver of all holders, which is
//! killed too, must get each record once, and in order for its log.

use std::collections::BTreeMap;
use std::time::Duration;

use netchan_node::client::holders::{HoldersCore, Listed};
use netchan_node::{
    ChannelPositions, ConnectingMachine, DisconnectReason, MERGE_WINDOW, Machine, Next, PatternOptions,
    Received,
};
use netchan_proto::members::{Standing, Timing};
use netchan_proto::{Holder, NodeId, Pattern, Side, Start};

use super::Report;
use super::cluster::Cluster;
use super::sender::{CHANNELS, Failure, Sender, Wires};
use crate::network::{LinkConditions, Network, Socket};
use crate::rng::Rng;

const HOSTS: usize = 20;
const FAULTS: usize = 200;
const TICK: Duration = Duration::from_millis(25);
/// The ticks after the last fault in which all records must arrive.
const SETTLING: usize = 4800;

/// How many records of each node and channel the output has.
type Output = BTreeMap<(NodeId, String), u64>;

/// The process of the receiver.
struct Collector {
    core: HoldersCore,
    sockets: BTreeMap<NodeId, Socket>,
    nodes: Vec<Listed>,
    output: Output,
}

struct Run {
    cluster: Cluster,
    wires: Wires,
    senders: Vec<Sender>,
    collector: Collector,
    /// What survives a kill of the collector.
    saved: (ChannelPositions, Output),
    report: Report,
}

/// Runs one seed.
#[must_use]
pub fn run_collector(seed: u64, trace: bool) -> Report {
    let (mut report, outcome) = match Run::new(seed) {
        Ok(mut run) => {
            let outcome = run.run();
            (run.report, outcome)
        }
        Err(failure) => (Report::default(), Err(failure)),
    };
    report.trace.retain(|_| trace);
    Report { violation: outcome.err().map(|failure| failure.to_string()), ..report }
}

impl Collector {
    fn start(
        wires: &mut Wires,
        (positions, output): (ChannelPositions, Output),
    ) -> Result<Collector, Failure> {
        let options = PatternOptions {
            start: Start::ZERO,
            resume: Some(positions),
            merge: wires.rng.percent(30).then_some(MERGE_WINDOW),
            ..PatternOptions::new(Pattern::new("logs/**")?)
        };
        let core = HoldersCore::new(&wires.node(None)?, options);
        Ok(Collector { core, sockets: BTreeMap::new(), nodes: Vec::new(), output })
    }

    fn take(&mut self, Received { channel, record }: Received) -> Result<(), Failure> {
        let node = record.holder().ok_or("a record has no node")?.node();
        let count = self.output.entry((node, channel.to_string())).or_default();
        if record.payload != format!("{node} {count}") {
            return Err(format!("{channel} of {node}: {:?} came in place of {count}", record.payload).into());
        }
        *count += 1;
        Ok(())
    }
}

impl Run {
    fn new(seed: u64) -> Result<Run, Failure> {
        let cluster = Cluster::new(seed, HOSTS, Timing::lan());
        let mut wires = Wires {
            network: Network::default(),
            rng: Rng::new(!seed),
            now: cluster.now,
            clock: Default::default(),
        };
        let senders = (0..HOSTS).map(|_| Sender::new(wires.rng.number())).collect();
        let collector = Collector::start(&mut wires, Default::default())?;
        Ok(Run { cluster, wires, senders, collector, saved: Default::default(), report: Report::default() })
    }

    fn run(&mut self) -> Result<(), Failure> {
        (0..HOSTS / 2).try_for_each(|host| self.start(host))?;
        for _ in 0..FAULTS {
            for _ in 0..self.wires.rng.among(1..=40) {
                let host = self.wires.rng.index(HOSTS);
                self.senders[host].send(&mut self.wires)?;
                self.tick()?;
            }
            self.fault()?;
        }
        (0..HOSTS).try_for_each(|host| self.start(host))?;
        let mut sent = Output::new();
        for (host, sender) in self.cluster.hosts.iter().zip(&self.senders) {
            let counts = CHANNELS.into_iter().zip(sender.sent).filter(|(_, count)| *count > 0);
            sent.extend(counts.map(|(channel, count)| ((host.node, channel.to_owned()), count)));
        }
        self.report.counts.insert("records", sent.values().sum());
        for _ in 0..SETTLING {
            self.tick()?;
            if self.collector.output == sent {
                return Ok(());
            }
        }
        sent.retain(|log, count| self.collector.output.get(log) != Some(count));
        Err(format!("these logs have not arrived whole: {sent:?}").into())
    }

    fn fault(&mut self) -> Result<(), Failure> {
        let [a, b] = [(); 2].map(|()| self.wires.rng.index(HOSTS));
        let what = match self.wires.rng.index(4) {
            _ if !self.senders[a].is_up() => self.start(a).map(|()| "joins")?,
            0 => {
                self.collector.sockets.values().for_each(|socket| self.wires.close(*socket));
                self.collector = Collector::start(&mut self.wires, self.saved.clone())?;
                "kills of the collector"
            }
            1 => {
                self.kill(a);
                self.kill(b);
                self.cluster.swap(a, b);
                self.start(a).and(self.start(b)).map(|()| "swaps")?
            }
            _ => {
                self.kill(a);
                "kills"
            }
        };
        self.report.count(what);
        self.report.trace.push(format!("{:?} {what}: hosts {a} and {b}", self.cluster.time()));
        Ok(())
    }

    fn start(&mut self, host: usize) -> Result<(), Failure> {
        if !self.senders[host].is_up() {
            self.cluster.hosts[host].node = self.senders[host].start(&mut self.wires)?;
            self.cluster.start(host, &[0, 1, 2]);
        }
        Ok(())
    }

    fn kill(&mut self, host: usize) {
        self.senders[host].kill(&mut self.wires);
        self.cluster.kill(host);
    }

    fn tick(&mut self) -> Result<(), Failure> {
        self.cluster.run(TICK);
        self.cluster.events.clear();
        self.wires.now = self.cluster.now;
        self.wires.clock.follow(self.cluster.now);
        self.senders.iter_mut().for_each(|sender| sender.serve(&mut self.wires));
        if self.wires.rng.percent(5) {
            self.ask_a_member();
        }
        self.drive_collector();
        // Often fewer than have arrived, so that positions are saved within batches.
        for _ in 0..self.wires.rng.among(1..=60) {
            match self.collector.core.next(self.wires.now) {
                Next::Record(received) => self.collector.take(received)?,
                Next::Idle => break,
                Next::Error(error) => return Err(error.into()),
                Next::Over => return Err("the collector has ended".into()),
            }
        }
        if self.wires.rng.percent(10) {
            self.saved = (self.collector.core.positions(), self.collector.output.clone());
        }
        Ok(())
    }

    /// Tells the collector what any one member knows of the others, however little or outdated that is.
    fn ask_a_member(&mut self) {
        let Some(members) = &self.cluster.hosts[self.wires.rng.index(HOSTS)].members else { return };
        let nodes = members.nodes().map(|(member, standing, _)| {
            Listed::new(
                Holder::new(member.node, &member.name),
                standing == Standing::Alive,
                members.addresses(member.node),
            )
        });
        self.collector.nodes = nodes.collect();
        self.collector.core.set_nodes(&self.collector.nodes, None, self.wires.now);
    }

    fn drive_collector(&mut self) {
        let Run {
            collector: Collector { core, sockets, nodes, .. }, wires, cluster, senders, report, ..
        } = self;
        let mut before = std::mem::take(sockets);
        for (node, machine) in core.machines() {
            wires.tell_time(machine);
            if let Some(socket) = before.remove(&node) {
                sockets.extend(wires.pump(socket, machine).then_some((node, socket)));
            } else if machine.wants_connect(wires.now) {
                let addresses = nodes
                    .iter()
                    .filter(|listed| listed.holder.node() == node)
                    .flat_map(|listed| &listed.addresses);
                let hosts: Vec<_> = addresses
                    .filter_map(|address| cluster.host_at(*address))
                    .filter(|host| senders[*host].is_up())
                    .collect();
                if hosts.is_empty() {
                    machine.disconnected(DisconnectReason::Io("refused".into()), wires.now);
                    continue;
                }
                let host = wires.rng.pick(&hosts);
                if cluster.hosts[host].node != node {
                    report.count("connections to a stranger");
                }
                let socket = Socket {
                    link: wires.network.connect(LinkConditions::any(&mut wires.rng), wires.now),
                    side: Side::Dialler,
                };
                senders[host].accept(socket.peer(), wires.now);
                machine.connected(Side::Dialler, false, wires.now);
                sockets.insert(node, socket);
            }
        }
        before.into_values().for_each(|socket| wires.close(socket));
    }
}
