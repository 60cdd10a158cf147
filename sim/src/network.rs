//! A simulated network of byte streams, with latency, bandwidth, fragmentation, bounded buffers, silence and interruptions.
//!
//! A `Link` is a connection with a `Pipe` in each direction. It transfers bytes without knowledge of frames.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netchan_proto::{Instant, Side};
use std::time::Duration;

use crate::rng::Rng;

/// The bytes that arrive together on a line with a bandwidth.
const PACKET: usize = 1400;

/// The number of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Socket {
    /// The connection.
    pub link: LinkId,
    /// The side of the connection.
    pub side: Side,
}

impl Socket {
    /// The other end.
    pub fn peer(self) -> Socket {
        Socket { link: self.link, side: self.side.other() }
    }
}

/// How a byte stream ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// In order, after everything written was read.
    Eof,
    /// With an error.
    Reset,
}

/// The result of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// This number of bytes.
    Bytes(usize),
    /// Nothing has arrived.
    Nothing,
    /// The byte stream has ended.
    Ended(Ending),
}

/// A socket to check at a time.
pub type Wake = (Instant, Socket);

/// The properties of a connection.
#[derive(Clone, Copy, Debug)]
pub struct LinkConditions {
    /// Time from writing to arrival.
    pub latency: Duration,
    /// Capacity of one direction in bytes, including unread ones.
    pub capacity: usize,
    /// Whether reads return few bytes at a time.
    pub is_choppy: bool,
    /// The line whose [bandwidth](Network::set_bandwidth) it shares with other connections.
    pub line: Option<usize>,
}

impl LinkConditions {
    /// Random properties.
    pub fn any(rng: &mut Rng) -> LinkConditions {
        let capacity = if rng.percent(15) { rng.among(600..=9000) } else { rng.among(16_000..=300_000) };
        LinkConditions {
            latency: rng.time(Duration::from_micros(10), Duration::from_millis(120)),
            capacity: usize::try_from(capacity).unwrap_or(usize::MAX),
            is_choppy: rng.percent(25),
            line: None,
        }
    }
}

#[derive(Debug)]
struct Pipe {
    chunks: VecDeque<(Instant, Bytes)>,
    /// Buffered bytes: in transit, unread, or written to a peer that no longer exists.
    held: usize,
    /// When the newest bytes arrive.
    last: Instant,
    /// Whether written bytes are lost.
    is_lost: bool,
    /// The end of the stream, after the writer closed it.
    ending: Option<(Instant, Ending)>,
    /// From this time on, the writer is told that the reader has closed.
    unread_from: Option<Instant>,
    writer_waits: bool,
}

impl Pipe {
    fn new(now: Instant) -> Pipe {
        Pipe {
            chunks: VecDeque::new(),
            held: 0,
            last: now,
            is_lost: false,
            ending: None,
            unread_from: None,
            writer_waits: false,
        }
    }
}

/// A connection.
#[derive(Debug)]
struct Link {
    conditions: LinkConditions,
    /// The pipes written by the dialler and by the listener.
    pipes: [Pipe; 2],
    is_open: [bool; 2],
}

/// All connections.
#[derive(Debug, Default)]
pub struct Network {
    links: BTreeMap<LinkId, Link>,
    made: u64,
    /// The bytes a second of each line that is limited, in each direction.
    bandwidths: BTreeMap<usize, u64>,
    uploaded: BTreeMap<usize, u64>,
}

fn index(side: Side) -> usize {
    match side {
        Side::Dialler => 0,
        Side::Listener => 1,
    }
}

impl Network {
    /// Limits a line to so many bytes a second, or lifts its limit.
    pub fn set_bandwidth(&mut self, line: usize, rate: Option<u64>) {
        self.bandwidths.remove(&line);
        self.bandwidths.extend(rate.map(|rate| (line, rate)));
    }

    /// The limit of a line, in bytes a second.
    pub fn bandwidth(&self, line: usize) -> Option<u64> {
        self.bandwidths.get(&line).copied()
    }

    /// The line of a connection, if it has one.
    pub fn line_of(&self, id: LinkId) -> Option<usize> {
        self.links.get(&id)?.conditions.line
    }

    /// The bytes that listeners have read from a line.
    pub fn uploaded(&self, line: usize) -> u64 {
        self.uploaded.get(&line).copied().unwrap_or(0)
    }

    /// The connections of a line.
    pub fn links_of(&self, line: usize) -> Vec<LinkId> {
        self.links.iter().filter(|(_, link)| link.conditions.line == Some(line)).map(|(id, _)| *id).collect()
    }

    /// The time that a byte takes on a limited line. Connections that are sending get equal shares, as with TCP.
    fn time_per_byte(&self, socket: Socket, now: Instant) -> Option<Duration> {
        let line = self.links.get(&socket.link)?.conditions.line?;
        let rate = self.bandwidths.get(&line)?;
        let is_sending =
            |id: &LinkId| *id == socket.link || self.links[id].pipes[index(socket.side)].last > now;
        let sending = self.links_of(line).into_iter().filter(is_sending).count() as u64;
        Some(Duration::from_nanos(sending * 1_000_000_000 / rate))
    }

    /// Opens a connection.
    pub fn connect(&mut self, conditions: LinkConditions, now: Instant) -> LinkId {
        self.made += 1;
        let id = LinkId(self.made);
        let pipes = [Pipe::new(now), Pipe::new(now)];
        self.links.insert(id, Link { conditions, pipes, is_open: [true; 2] });
        id
    }

    /// Writes as much as the buffer takes. Adds sockets to check to `wakes`.
    ///
    /// # Errors
    /// The peer has closed, and this side knows.
    pub fn write(
        &mut self,
        socket: Socket,
        from: &mut impl Buf,
        now: Instant,
        rng: &mut Rng,
        wakes: &mut Vec<Wake>,
    ) -> Result<usize, Ending> {
        let time_per_byte = self.time_per_byte(socket, now);
        let link = self.links.get_mut(&socket.link).ok_or(Ending::Reset)?;
        let conditions = link.conditions;
        let pipe = &mut link.pipes[index(socket.side)];
        if pipe.unread_from.is_some_and(|from| from <= now) {
            return Err(Ending::Reset);
        }
        let count = from.remaining().min(conditions.capacity.saturating_sub(pipe.held));
        pipe.writer_waits = count < from.remaining();
        if count == 0 {
            return Ok(0);
        }
        let mut bytes = from.copy_to_bytes(count);
        pipe.held += count;
        if pipe.is_lost || pipe.unread_from.is_some() {
            return Ok(count);
        }
        if let Some(time) = time_per_byte {
            for packet in bytes.chunks(PACKET) {
                pipe.last = pipe.last.max(now.plus(conditions.latency)).plus(time * packet.len() as u32);
                pipe.chunks.push_back((pipe.last, bytes.slice_ref(packet)));
                wakes.push((pipe.last, socket.peer()));
            }
            return Ok(count);
        }
        let mut parts = if count > 1 && rng.percent(10) { 2 } else { 1 };
        while parts > 0 {
            let part = if parts == 1 { bytes.len() } else { rng.index(bytes.len()) + 1 };
            let jitter = Duration::from_nanos(rng.among(0..=conditions.latency.as_nanos() as u64 / 4));
            pipe.last = pipe.last.max(now.plus(conditions.latency + jitter));
            if part > 0 {
                pipe.chunks.push_back((pipe.last, bytes.split_to(part)));
                wakes.push((pipe.last, socket.peer()));
            }
            parts -= 1;
        }
        Ok(count)
    }

    /// Reads some of the bytes that have arrived.
    pub fn read(
        &mut self,
        socket: Socket,
        into: &mut BytesMut,
        now: Instant,
        rng: &mut Rng,
        wakes: &mut Vec<Wake>,
    ) -> Read {
        let Some(link) = self.links.get_mut(&socket.link) else { return Read::Ended(Ending::Reset) };
        let LinkConditions { latency, capacity, is_choppy, line } = link.conditions;
        let pipe = &mut link.pipes[index(socket.side.other())];
        let spare = into.capacity() - into.len();
        let mut room = if is_choppy && rng.percent(50) { spare.min(rng.index(700) + 1) } else { spare };
        let mut count = 0;
        while room > 0
            && let Some((at, chunk)) = pipe.chunks.front_mut()
            && *at <= now
        {
            let part = chunk.split_to(chunk.len().min(room));
            into.put_slice(&part);
            room -= part.len();
            count += part.len();
            if chunk.is_empty() {
                pipe.chunks.pop_front();
            }
        }
        pipe.held -= count;
        if let Some(line) = line.filter(|_| socket.side == Side::Listener) {
            *self.uploaded.entry(line).or_default() += count as u64;
        }
        if count > 0 {
            if pipe.writer_waits && pipe.held < capacity {
                pipe.writer_waits = false;
                wakes.push((now.plus(latency), socket.peer()));
            }
            return Read::Bytes(count);
        }
        match pipe.ending {
            Some((at, ending)) if at <= now && pipe.chunks.is_empty() => Read::Ended(ending),
            _ => Read::Nothing,
        }
    }

    /// Ends the output of one side, which can still read.
    pub fn finish(&mut self, socket: Socket, ending: Ending, now: Instant, wakes: &mut Vec<Wake>) {
        let Some(link) = self.links.get_mut(&socket.link) else { return };
        let known = now.plus(link.conditions.latency);
        let out = &mut link.pipes[index(socket.side)];
        if !out.is_lost && out.ending.is_none() {
            out.last = out.last.max(known);
            out.ending = Some((out.last, ending));
            wakes.push((out.last, socket.peer()));
        }
    }

    /// Closes one side, also when its process ends.
    pub fn close(&mut self, socket: Socket, ending: Ending, now: Instant, wakes: &mut Vec<Wake>) {
        self.finish(socket, ending, now, wakes);
        let Some(link) = self.links.get_mut(&socket.link) else { return };
        let known = now.plus(link.conditions.latency);
        let back = &mut link.pipes[index(socket.side.other())];
        if !back.is_lost {
            back.unread_from.get_or_insert(known);
            if back.writer_waits {
                wakes.push((known, socket.peer()));
            }
        }
        self.leave(socket);
    }

    /// The machine at this end loses power. The peer receives nothing and is told only when it writes after
    /// `answers_from`.
    pub fn vanish(&mut self, socket: Socket, answers_from: Instant, wakes: &mut Vec<Wake>) {
        let Some(link) = self.links.get_mut(&socket.link) else { return };
        link.pipes[index(socket.side)].is_lost = true;
        let back = &mut link.pipes[index(socket.side.other())];
        back.unread_from.get_or_insert(answers_from);
        // The peer's kernel retransmits unacknowledged bytes and then learns that the connection is gone.
        if back.held > 0 || back.writer_waits {
            wakes.push((answers_from, socket.peer()));
        }
        self.leave(socket);
    }

    fn leave(&mut self, socket: Socket) {
        if let Some(link) = self.links.get_mut(&socket.link) {
            link.is_open[index(socket.side)] = false;
            if link.is_open == [false; 2] {
                self.links.remove(&socket.link);
            }
        }
    }

    /// Interrupts a connection: bytes in transit are lost from some position on, and both sides get an error.
    pub fn cut(&mut self, id: LinkId, now: Instant, rng: &mut Rng, wakes: &mut Vec<Wake>) {
        let Some(link) = self.links.get_mut(&id) else { return };
        for side in [Side::Dialler, Side::Listener] {
            let pipe = &mut link.pipes[index(side)];
            let mut keep = rng.index(pipe.chunks.iter().map(|(_, chunk)| chunk.len()).sum::<usize>() + 1);
            pipe.chunks.retain_mut(|(_, chunk)| {
                chunk.truncate(keep);
                keep -= chunk.len();
                !chunk.is_empty()
            });
            let last = pipe.chunks.back().map_or(now, |(at, _)| (*at).max(now));
            let ending = if rng.percent(50) { Ending::Eof } else { Ending::Reset };
            pipe.ending = Some((last, ending));
            pipe.unread_from.get_or_insert(now);
            wakes.push((last, Socket { link: id, side: side.other() }));
            wakes.push((now, Socket { link: id, side }));
        }
    }

    /// A connection silently stops to transfer bytes, in one or both directions.
    pub fn silence(&mut self, id: LinkId, rng: &mut Rng) {
        let Some(link) = self.links.get_mut(&id) else { return };
        let which = rng.index(3);
        for (at, pipe) in link.pipes.iter_mut().enumerate() {
            if which == at || which == 2 {
                pipe.is_lost = true;
                let keep = rng.index(pipe.chunks.len() + 1);
                pipe.chunks.truncate(keep);
            }
        }
    }
}
