//! Listeners and streams on the simulated [network](crate::network). A connection between machines uses the line of the one that dials.
//! It also has the round trip and the outages of the one that accepts.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BytesMut;
use netchan_node::driver::Accepted;
use netchan_proto::conn::Outbound;
use netchan_proto::{Instant, Side};

use super::executor::{Event, now, random, sleep, with};
use super::{Machine, Process, lock};
use crate::network::{Ending, LinkConditions, LinkId, Network, Read, Socket, Wake};
use crate::rng::Rng;

/// The time after which the system gives up a silent connection.
pub const KEEPALIVE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Port {
    Tcp(SocketAddr),
    Unix(Machine),
}

#[derive(Default)]
pub(super) struct Sockets {
    network: Network,
    listeners: BTreeMap<Port, (Process, Weak<Mutex<Backlog>>)>,
    /// The ends of connections, by their link and whether they have dialled.
    open: BTreeMap<(LinkId, bool), Open>,
    offline_until: BTreeMap<Machine, Instant>,
    /// The lines that are long, with their round trips.
    round_trips: BTreeMap<Machine, Duration>,
}

struct Open {
    socket: Socket,
    owner: Process,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

fn key(socket: Socket) -> (LinkId, bool) {
    (socket.link, socket.side == Side::Dialler)
}

fn open<T>(socket: Socket, act: impl FnOnce(&mut Open) -> T) -> Option<T> {
    with(|world| world.sockets.open.get_mut(&key(socket)).map(act))
}

fn sockets_of(is_meant: impl Fn(Process) -> bool) -> Vec<Socket> {
    with(|world| {
        world.sockets.open.values().filter(|open| is_meant(open.owner)).map(|open| open.socket).collect()
    })
}

/// Acts on the network, and schedules the wake-ups that follow from it.
fn network<T>(act: impl FnOnce(&mut Network, Instant, &mut Rng, &mut Vec<Wake>) -> T) -> T {
    with(|world| {
        let mut wakes = Vec::new();
        let result = act(&mut world.sockets.network, world.schedule.now(), &mut world.rng, &mut wakes);
        wakes.into_iter().for_each(|(at, socket)| world.schedule.at(at, Event::Wire(socket)));
        result
    })
}

pub(super) fn wake(socket: Socket) {
    let wakers = open(socket, |open| [open.reader.take(), open.writer.take()]);
    wakers.into_iter().flatten().flatten().for_each(Waker::wake);
}

pub(super) fn cut(link: LinkId) {
    network(|network, now, rng, wakes| network.cut(link, now, rng, wakes));
}

fn close(socket: Socket) {
    if with(|world| world.sockets.open.remove(&key(socket))).is_some() {
        network(|network, now, _, wakes| network.close(socket, Ending::Eof, now, wakes));
    }
}

/// One end of a connection.
#[derive(Debug)]
pub struct Stream(Socket);

impl Stream {
    pub(super) fn poll_read(&self, into: &mut BytesMut, cx: &Context<'_>) -> Poll<io::Result<usize>> {
        match network(|network, now, rng, wakes| network.read(self.0, into, now, rng, wakes)) {
            Read::Bytes(count) => Poll::Ready(Ok(count)),
            Read::Ended(Ending::Eof) => Poll::Ready(Ok(0)),
            Read::Ended(Ending::Reset) => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
            Read::Nothing => {
                open(self.0, |open| open.reader.replace(cx.waker().clone()));
                Poll::Pending
            }
        }
    }

    pub(super) fn poll_write(&self, from: &mut Outbound, cx: &Context<'_>) -> Poll<io::Result<usize>> {
        // A killed process finishes its step and runs destructors, of which no peer may learn.
        if open(self.0, |open| open.owner).is_none_or(Process::is_dying) {
            return Poll::Pending;
        }
        match network(|network, now, rng, wakes| network.write(self.0, from, now, rng, wakes)) {
            Ok(0) => {
                open(self.0, |open| open.writer.replace(cx.waker().clone()));
                Poll::Pending
            }
            written => Poll::Ready(written.map_err(|_| io::ErrorKind::BrokenPipe.into())),
        }
    }

    pub(super) fn finish(&self) {
        network(|network, now, _, wakes| network.finish(self.0, Ending::Eof, now, wakes));
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        close(self.0);
    }
}

/// Two connected streams of the current process, from one machine to another or within the machine.
pub(super) fn pair(ends: Option<(Machine, Machine)>) -> (Stream, Stream) {
    let line = ends.map(|(from, _)| from.line());
    let round_trip = ends.and_then(|(from, to)| from.round_trip_to(to));
    let link = network(|network, now, rng, _| {
        let any = LinkConditions::any(rng);
        let latency = line.map_or(Duration::from_micros(10), |_| any.latency);
        // TCP widens its window on a long line. Without that, one large record would take a minute.
        let (latency, capacity) =
            round_trip.map_or((latency, any.capacity), |time| (time / 2, any.capacity.max(64 << 10)));
        network.connect(LinkConditions { latency, capacity, line, ..any }, now)
    });
    let stream = |side| {
        let (socket, owner) = (Socket { link, side }, Process::current());
        with(|world| {
            world.sockets.open.insert(key(socket), Open { socket, owner, reader: None, writer: None })
        });
        Stream(socket)
    };
    (stream(Side::Dialler), stream(Side::Listener))
}

pub(super) async fn connect(port: Port) -> io::Result<Stream> {
    let ends = match port {
        Port::Tcp(address) => Some((Process::current().machine, Machine::at(address))),
        Port::Unix(_) => None,
    };
    if let Some((from, to)) = ends {
        let round_trip = random(|rng| rng.time(Duration::from_micros(50), Duration::from_millis(50)));
        let round_trip = from.round_trip_to(to).unwrap_or(round_trip);
        sleep(from.offline_for().max(to.offline_for()) + round_trip).await;
    }
    let (owner, backlog) = listener_on(port).ok_or(io::ErrorKind::ConnectionRefused)?;
    let (near, far) = pair(ends);
    open(far.0, |open| open.owner = owner);
    let address = ends.map(|(from, _)| SocketAddr::new(from.address().ip(), near.0.link.0 as u16));
    lock(&backlog).waiting.push_back(Accepted { stream: far, address });
    let waker = lock(&backlog).waker.take();
    waker.into_iter().for_each(Waker::wake);
    Ok(near)
}

fn listener_on(port: Port) -> Option<(Process, Arc<Mutex<Backlog>>)> {
    with(|world| {
        world.sockets.listeners.get(&port).and_then(|(owner, backlog)| Some((*owner, backlog.upgrade()?)))
    })
}

/// Accepts connections until it is dropped.
#[derive(Debug)]
pub struct Listener(Arc<Mutex<Backlog>>);

#[derive(Debug, Default)]
struct Backlog {
    waiting: VecDeque<Accepted<Stream>>,
    waker: Option<Waker>,
}

impl Listener {
    pub(super) fn bind(port: Port) -> io::Result<Listener> {
        // The file of a Unix socket is replaced.
        if matches!(port, Port::Tcp(_)) && listener_on(port).is_some() {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let backlog = Arc::default();
        with(|world| world.sockets.listeners.insert(port, (world.current, Arc::downgrade(&backlog))));
        Ok(Listener(backlog))
    }

    pub(super) fn poll_accept(&self, cx: &Context<'_>) -> Poll<Accepted<Stream>> {
        let mut backlog = lock(&self.0);
        backlog.waker = Some(cx.waker().clone());
        backlog.waiting.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}

impl Process {
    /// Closes the sockets that a cycle of references has kept.
    pub(super) fn close_sockets(self) {
        with(|world| world.sockets.listeners.retain(|_, (owner, _)| *owner != self));
        sockets_of(|owner| owner == self).into_iter().for_each(close);
    }
}

impl Machine {
    fn line(self) -> usize {
        self.0.into()
    }

    /// The longer of the round trips that are set for the two machines.
    pub(super) fn round_trip_to(self, other: Machine) -> Option<Duration> {
        with(|world| world.sockets.round_trips.get(&self).max(world.sockets.round_trips.get(&other)).copied())
    }

    /// The rest of the machine's outage, which is zero if there is none.
    pub(super) fn offline_for(self) -> Duration {
        let until = with(|world| world.sockets.offline_until.get(&self).copied()).unwrap_or_default();
        until.max(now()).since(now())
    }

    /// The time that so many bytes take on the machine's line, if they have it to themselves.
    pub(super) fn time_for(self, bytes: usize) -> Duration {
        let rate = with(|world| world.sockets.network.bandwidth(self.line()));
        rate.map_or(Duration::ZERO, |rate| Duration::from_secs(bytes as u64) / rate as u32)
    }

    /// The connections between this machine and others, whichever has dialled.
    fn links(self) -> Vec<LinkId> {
        let sockets = sockets_of(|owner| owner.machine == self);
        with(|world| {
            let network = &world.sockets.network;
            let accepted = sockets.iter().filter(|socket| socket.side == Side::Listener);
            let is_remote = |link: &LinkId| network.line_of(*link).is_some_and(|line| line != self.line());
            let mut links = network.links_of(self.line());
            links.extend(accepted.map(|socket| socket.link).filter(is_remote));
            links
        })
    }

    /// Limits the machine's line to so many bytes a second, or lifts the limit.
    pub fn set_bandwidth(self, rate: Option<u64>) {
        network(|network, _, _, _| network.set_bandwidth(self.line(), rate));
    }

    /// Sets the round trip of the machine's datagrams and later connections. By default each draws one of up to a quarter of a second.
    pub fn set_round_trip(self, time: Duration) {
        with(|world| world.sockets.round_trips.insert(self, time));
    }

    /// The connections that are open on the machine's line.
    pub fn connections(self) -> usize {
        network(|network, _, _, _| network.links_of(self.line()).len())
    }

    /// The bytes that its peers have read from the machine's line.
    pub fn uploaded(self) -> u64 {
        network(|network, _, _, _| network.uploaded(self.line()))
    }

    /// Interrupts the machine's connections to others. Both ends get an error.
    pub fn cut_line(self) {
        self.links().into_iter().for_each(cut);
    }

    /// Takes the machine's line away for some time. Nobody gets an error.
    pub fn go_offline(self, time: Duration) {
        let links = self.links();
        with(|world| {
            world.sockets.offline_until.insert(self, world.schedule.now().plus(time));
            for link in links {
                world.sockets.network.silence(link, &mut world.rng);
                world.schedule.after(KEEPALIVE, Event::Keepalive(link));
            }
        });
    }

    pub(super) fn silence_connections(self) {
        for socket in sockets_of(|owner| owner.machine == self) {
            network(|network, now, _, wakes| network.vanish(socket, now.plus(Duration::from_secs(1)), wakes));
            with(|world| world.schedule.after(KEEPALIVE, Event::Keepalive(socket.link)));
        }
    }
}
