//! UDP sockets. Each datagram has a delay of its own, so datagrams overtake each other. The faults of both machines' lines apply.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use netchan_node::driver::Datagrams;

use super::executor::{Event, random, with};
use super::{Machine, Process, lock};

/// The datagrams that a socket keeps for a process that does not read, as when it is paused. Later ones are dropped.
const MAX_WAITING: usize = 64;
/// The first port that the system chooses for a socket without one.
const FIRST_FREE_PORT: u16 = 32_768;

#[derive(Default)]
pub(super) struct Ports {
    bound: BTreeMap<SocketAddr, (Process, Weak<Mutex<Inbox>>)>,
    /// The share of its datagrams that each machine loses, in percent.
    losses: BTreeMap<Machine, u64>,
}

#[derive(Default)]
struct Inbox {
    waiting: VecDeque<Datagram>,
    waker: Option<Waker>,
}

pub(super) struct Datagram {
    from: SocketAddr,
    to: SocketAddr,
    bytes: Vec<u8>,
}

fn inbox_at(address: SocketAddr) -> Option<Arc<Mutex<Inbox>>> {
    with(|world| world.ports.bound.get(&address).and_then(|(_, inbox)| inbox.upgrade()))
}

/// Binds a socket of the current process. A machine has one address, and no IPv6.
pub(super) fn bind(address: SocketAddr) -> io::Result<Datagrams> {
    let owner = Process::current();
    let at = |port| SocketAddr::new(owner.machine.address().ip(), port);
    if address.is_ipv6() {
        return Err(io::ErrorKind::AddrNotAvailable.into());
    }
    let mut ports =
        if address.port() == 0 { FIRST_FREE_PORT..=u16::MAX } else { address.port()..=address.port() };
    let port = ports.find(|port| inbox_at(at(*port)).is_none()).ok_or(io::ErrorKind::AddrInUse)?;
    let (from, inbox) = (at(port), Arc::<Mutex<Inbox>>::default());
    with(|world| world.ports.bound.insert(from, (owner, Arc::downgrade(&inbox))));
    Ok(Datagrams {
        address: SocketAddr::new(address.ip(), port),
        send: Box::new(move |bytes, to| {
            // A killed process finishes its step and runs destructors, of which no peer may learn.
            if owner.is_alive() {
                send(Datagram { from, to, bytes: bytes.to_vec() });
            }
            Ok(bytes.len())
        }),
        receive: Box::new(move |into, cx| lock(&inbox).poll_receive(into, cx).map(Ok)),
    })
}

impl Inbox {
    fn poll_receive(&mut self, into: &mut [u8], cx: &Context<'_>) -> Poll<(usize, SocketAddr)> {
        let Some(Datagram { from, bytes, .. }) = self.waiting.pop_front() else {
            self.waker = Some(cx.waker().clone());
            return Poll::Pending;
        };
        let len = bytes.len().min(into.len());
        into[..len].copy_from_slice(&bytes[..len]);
        Poll::Ready((len, from))
    }
}

fn send(datagram: Datagram) {
    let (from, to) = (Machine::at(datagram.from), Machine::at(datagram.to));
    if from.loses_datagram() {
        return;
    }
    let latency = match from.round_trip_to(to) {
        Some(round_trip) => round_trip / 2,
        None => random(|rng| rng.time(Duration::from_micros(10), Duration::from_millis(120))),
    };
    let jitter = Duration::from_nanos(random(|rng| rng.among(0..=latency.as_nanos() as u64 / 4)));
    let transfer = from.time_for(datagram.bytes.len()).max(to.time_for(datagram.bytes.len()));
    with(|world| world.schedule.after(latency + jitter + transfer, Event::Datagram(datagram)));
}

pub(super) fn deliver(datagram: Datagram) {
    let Some(inbox) = inbox_at(datagram.to) else { return };
    if Machine::at(datagram.to).loses_datagram() || lock(&inbox).waiting.len() >= MAX_WAITING {
        return;
    }
    lock(&inbox).waiting.push_back(datagram);
    let waker = lock(&inbox).waker.take();
    waker.into_iter().for_each(Waker::wake);
}

impl Process {
    /// Frees the ports that a cycle of references has kept.
    pub(super) fn close_ports(self) {
        with(|world| world.ports.bound.retain(|_, (owner, _)| *owner != self));
    }
}

impl Machine {
    /// Drops this share of the datagrams from and to the machine, in percent. Its connections are not affected.
    pub fn set_loss(self, percent: u64) {
        with(|world| world.ports.losses.insert(self, percent));
    }

    fn loses_datagram(self) -> bool {
        let loss = with(|world| world.ports.losses.get(&self).copied());
        !self.offline_for().is_zero() || loss.is_some_and(|percent| random(|rng| rng.percent(percent)))
    }
}
