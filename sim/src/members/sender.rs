//! The data directory of a member, which sends numbered records and serves them.

use std::sync::Arc;
use std::task::Waker;

use netchan_node::{DisconnectReason, Machine, NodeConfig, NodeCore, Served};
use netchan_proto::{AsRecord, ChannelName, Instant, NodeId, Side};
use netchan_store::disk::SimDisk;
use netchan_store::{Clock, Commit, LogOptions, Store, StoreOptions};

use crate::clock::WallClock;
use crate::network::{Ending, Network, Read, Socket};
use crate::process_disk::ProcessDisk;
use crate::rng::Rng;

/// Why a run has failed.
pub(super) type Failure = Box<dyn std::error::Error>;

/// The channels of every sender.
pub(super) const CHANNELS: [&str; 2] = ["logs/app", "logs/web/access"];

/// The byte streams between all programs, which are polled at every tick.
pub(super) struct Wires {
    pub(super) network: Network,
    pub(super) rng: Rng,
    pub(super) now: Instant,
    pub(super) clock: Arc<WallClock>,
}

impl Wires {
    /// A node with this store.
    pub(super) fn node(&mut self, store: Option<Store>) -> Result<NodeCore, Failure> {
        let (clock, seed) = (Arc::clone(&self.clock), Some(self.rng.number()));
        Ok(NodeCore::new(NodeConfig { store, clock, seed, ..NodeConfig::default() })?)
    }

    /// Writes and reads once. Returns whether the byte stream is still there.
    pub(super) fn pump(&mut self, socket: Socket, machine: &mut dyn Machine) -> bool {
        let (Wires { network, rng, now, .. }, wakes) = (&mut *self, &mut Vec::new());
        let is_up = machine.connection().is_some_and(|connection| {
            if connection.has_outbound()
                && network.write(socket, connection.outbound(), *now, rng, wakes).is_err()
            {
                return false;
            }
            match connection
                .wants_read()
                .then(|| network.read(socket, connection.read_buf(), *now, rng, wakes))
            {
                Some(Read::Bytes(count)) => connection.received(count, *now),
                Some(Read::Ended(_)) => connection.end_of_stream(),
                Some(Read::Nothing) | None => {}
            }
            !connection.is_over() || connection.has_outbound()
        });
        if !is_up {
            self.close(socket);
            machine.disconnected(DisconnectReason::Eof, self.now);
        }
        is_up
    }

    pub(super) fn close(&mut self, socket: Socket) {
        self.network.close(socket, Ending::Eof, self.now, &mut Vec::new());
    }

    pub(super) fn tell_time(&self, machine: &mut dyn Machine) {
        if machine.deadline().is_some_and(|at| at <= self.now) {
            machine.handle_timeout(self.now);
        }
    }
}

struct Process {
    disk: ProcessDisk,
    store: Store,
    node: NodeCore,
    served: Vec<(Socket, Served)>,
}

pub(super) struct Sender {
    disk: SimDisk,
    process: Option<Process>,
    /// The durable records of each channel.
    pub(super) sent: [u64; CHANNELS.len()],
}

impl Sender {
    pub(super) fn new(seed: u64) -> Sender {
        Sender { disk: SimDisk::new(seed), process: None, sent: Default::default() }
    }

    pub(super) fn is_up(&self) -> bool {
        self.process.is_some()
    }

    pub(super) fn start(&mut self, wires: &mut Wires) -> Result<NodeId, Failure> {
        let (clock, seed) = (Arc::clone(&wires.clock), Some(wires.rng.number()));
        let disk = ProcessDisk::new(&self.disk);
        let store = Store::open(
            Arc::new(disk.clone()),
            StoreOptions { commit: Commit::Manual, clock, seed, ..StoreOptions::default() },
        )?;
        let node = wires.node(Some(store.clone()))?;
        Ok(self.process.insert(Process { disk, store, node, served: Vec::new() }).node.id())
    }

    /// Kills the process, or cuts the power: then no peer is told.
    pub(super) fn kill(&mut self, wires: &mut Wires) {
        let Some(process) = self.process.take() else { return };
        process.disk.die_after(0);
        let is_power_cut = wires.rng.percent(25);
        if is_power_cut {
            self.disk.crash();
        }
        for (socket, _) in process.served {
            match is_power_cut {
                true => wires.network.vanish(socket, wires.now, &mut Vec::new()),
                false => wires.close(socket),
            }
        }
    }

    /// Sends the next few numbers of one channel.
    pub(super) fn send(&mut self, wires: &mut Wires) -> Result<(), Failure> {
        let Some(Process { node, store, .. }) = &self.process else { return Ok(()) };
        let channel = wires.rng.index(CHANNELS.len());
        let log = node.open_log(&ChannelName::new(CHANNELS[channel])?, &LogOptions::default())?;
        for _ in 0..wires.rng.among(1..=8) {
            log.append(&format!("{} {}", node.id(), self.sent[channel]).as_record())?;
            self.sent[channel] += 1;
        }
        while log.visible().0 < self.sent[channel] && store.run_commits(wires.clock.now()) {}
        Ok(())
    }

    pub(super) fn accept(&mut self, socket: Socket, now: Instant) {
        if let Some(Process { node, served, .. }) = &mut self.process {
            served.push((socket, Served::new(node, Side::Listener, false, now)));
        }
    }

    pub(super) fn serve(&mut self, wires: &mut Wires) {
        let Some(process) = &mut self.process else { return };
        process.served.retain_mut(|(socket, served)| {
            served.work(wires.now, Waker::noop());
            while let Some(job) = served.take_job() {
                job.run();
            }
            wires.tell_time(served);
            wires.pump(*socket, served)
        });
    }
}
