//! One connection to the peer. It checks the rules that hold in every case, and answers the frames that a peer may send at
//! any time, so that a case only has to say what is special about it.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use crate::decode::{self, FRAME_HEADER};
use crate::layouts::{Place, TABLES, parameters};
use crate::scope::Scope;
use crate::stream::{MAX_RANGE, Stream};
use crate::transcript::Transcript;
use crate::transport::Transport;
use crate::value::{Item, NONE};
use crate::{Profile, Stop};

pub(crate) const PREFACE: &[u8] = b"\x89NCH\r\n\x1a\n";
/// The number of items that may wait for a step.
const MAX_UNREAD: usize = 4096;
/// The parameter of SERVES that declares APPEND.
pub(crate) const APPENDS: u64 = 0x17;

/// The state that all connections of a case share.
#[derive(Default)]
pub(crate) struct Context {
    pub(crate) scope: Scope,
    pub(crate) transcript: Transcript,
}

pub(crate) struct Connection {
    /// Counted from 1 within a case.
    number: usize,
    profile: Profile,
    socket: TcpStream,
    transport: Transport,
    input: Vec<u8>,
    has_preface: bool,
    /// The frame types in the peer's SERVES; empty if they are not known.
    served: Vec<u8>,
    serves_appends: bool,
    streams: BTreeMap<u64, Stream>,
    last_peer_stream: u64,
    /// Items that no step has taken, by stream. Frames that open a stream are under 0.
    unread: BTreeMap<u64, VecDeque<Item>>,
    /// The number of a worker's answers on its stream.
    answers: u64,
    /// The kit sends Settled for each of them.
    pub(crate) settles: bool,
    /// The kit acknowledges a publisher's records and its close without a step.
    pub(crate) acknowledges: bool,
    /// A worker's room.
    pub(crate) room: u64,
    /// The peer's ERROR on stream 0.
    pub(crate) error: Option<Item>,
    pub(crate) is_closed: bool,
    pub(crate) write_size: usize,
    pub(crate) range_size: usize,
}

impl Connection {
    pub(crate) fn new(
        number: usize,
        profile: Profile,
        socket: TcpStream,
        timeout: Duration,
    ) -> io::Result<Connection> {
        socket.set_nonblocking(false)?;
        socket.set_nodelay(true)?;
        socket.set_write_timeout(Some(timeout))?;
        Ok(Connection {
            number,
            profile,
            socket,
            transport: if profile == Profile::Server {
                Transport::Plain
            } else {
                Transport::Undecided(number)
            },
            input: Vec::new(),
            has_preface: false,
            served: Vec::new(),
            serves_appends: false,
            streams: BTreeMap::new(),
            last_peer_stream: 0,
            unread: BTreeMap::new(),
            answers: 0,
            settles: true,
            acknowledges: false,
            room: 0,
            error: None,
            is_closed: false,
            write_size: usize::MAX,
            range_size: MAX_RANGE,
        })
    }

    pub(crate) fn stream(&mut self, number: u64) -> Result<&mut Stream, String> {
        self.streams.get_mut(&number).ok_or_else(|| format!("stream {number} was never opened (NC-FRM-011)"))
    }

    pub(crate) fn next_item(&mut self, stream: u64) -> Option<Item> {
        self.unread.get_mut(&stream)?.pop_front()
    }

    /// A failed write fails no case: the peer may have refused the first bytes, and its ERROR is still to be read.
    pub(crate) fn write(&mut self, title: &str, bytes: &[u8], context: &mut Context) {
        context.transcript.add(format!("{} kit:  {title}", self.number), bytes);
        self.transmit(bytes, context);
    }

    fn transmit(&mut self, bytes: &[u8], context: &mut Context) {
        let bytes = self.transport.encrypt(bytes.to_vec());
        if let Err(error) = bytes.chunks(self.write_size).try_for_each(|piece| self.socket.write_all(piece)) {
            context.transcript.add(format!("{} kit:  cannot write: {error}", self.number), &[]);
            self.disconnect();
        }
    }

    /// Closes only this direction, since a reset could overtake the last frames.
    pub(crate) fn disconnect(&self) {
        let _ = self.socket.shutdown(Shutdown::Write);
    }

    pub(crate) fn send(&mut self, frame: Item, context: &mut Context) -> Result<(), Stop> {
        let frame = context.scope.complete(frame)?;
        let (layout, number) = (TABLES.layout(frame.name)?, frame.number("stream")?);
        if frame.name == "APPEND" && !self.serves_appends {
            return Err(Stop::Skipped("SERVES does not declare appends".into()));
        }
        if layout.place == Place::Opening {
            let is_served = self.served.iter().any(|served| layout.frame_type == Some(u64::from(*served)));
            if !is_served && !self.served.is_empty() {
                return Err(Stop::Skipped(format!("SERVES lacks {}", frame.name)));
            }
            self.streams.entry(number).or_insert_with(|| Stream::new(&frame));
        }
        if let Some(stream) = self.streams.get_mut(&number) {
            stream.on_sent(&frame);
        }
        let bytes = context.scope.frame(frame.clone())?;
        context.scope.set(frame.name, &bytes[FRAME_HEADER..]);
        self.write(&TABLES.describe(&frame), &bytes, context);
        Ok(())
    }

    /// Sends a stream's queued bytes as far as its credit allows.
    pub(crate) fn flush(&mut self, number: u64, context: &mut Context) -> Result<(), Stop> {
        let most = self.range_size;
        while let Some(frame) = self.stream(number)?.next_range(most) {
            self.send(frame.with("stream", number), context)?;
        }
        Ok(())
    }

    pub(crate) fn on_end(&mut self, context: &mut Context) {
        context.transcript.add(format!("{} peer: end of the byte stream", self.number), &self.input);
        self.is_closed = true;
        self.disconnect();
    }

    pub(crate) fn on_bytes(&mut self, bytes: &[u8], context: &mut Context) -> Result<(), Stop> {
        self.input.extend(self.transport.decrypt(bytes)?);
        self.transmit(&[], context);
        loop {
            let (item, size) = match self.decode() {
                Ok(Some(decoded)) => decoded,
                Ok(None) => return Ok(()),
                Err(why) => {
                    context.transcript.add(format!("{} peer: invalid bytes", self.number), &self.input);
                    return Err(why.into());
                }
            };
            let bytes: Vec<u8> = self.input.drain(..size).collect();
            context.transcript.add(format!("{} peer: {}", self.number, TABLES.describe(&item)), &bytes);
            if std::mem::replace(&mut self.has_preface, true) {
                context.scope.set(item.name, &bytes[FRAME_HEADER..]);
                self.on_frame(item, context)?;
            }
        }
    }

    fn decode(&self) -> Result<Option<(Item, usize)>, String> {
        if self.has_preface {
            return decode::frame(&self.input);
        }
        ensure!(self.input.iter().zip(PREFACE).all(|(a, b)| a == b), "the preface is wrong (NC-INV-001)");
        Ok((self.input.len() >= PREFACE.len()).then(|| (Item::new("preface"), PREFACE.len())))
    }

    fn on_frame(&mut self, frame: Item, context: &mut Context) -> Result<(), Stop> {
        ensure!(self.error.is_none(), "{} follows ERROR on stream 0 (NC-ERR-001)", frame.name);
        let number = frame.number("stream")?;
        match frame.name {
            "UNKNOWN" => return Ok(()),
            "PING" => return self.send(Item { name: "PONG", ..frame }, context),
            "HELLO" => {
                context.scope.set("exporter", &*self.transport.binding(false));
                context.scope.set("end-point", &*self.transport.binding(true));
            }
            "SERVES" => {
                self.served = frame.bytes("types")?.to_vec();
                self.serves_appends =
                    parameters(frame.bytes("parameters")?).into_iter().flatten().any(|(id, _)| id == APPENDS);
            }
            "ERROR" if number == 0 => self.error = Some(frame.clone()),
            name if TABLES.place(name) == Place::Opening => return self.on_opening(number, frame, context),
            _ if number != 0 => return self.on_stream_frame(number, frame, context),
            _ => {}
        }
        self.keep(0, frame)
    }

    fn on_opening(&mut self, number: u64, frame: Item, context: &mut Context) -> Result<(), Stop> {
        let is_listener = self.profile == Profile::Server;
        ensure!(number.is_multiple_of(2) == is_listener, "stream {number} is of the other side (NC-FRM-007)");
        ensure!(number > self.last_peer_stream, "the number of stream {number} is too low (NC-FRM-008)");
        self.last_peer_stream = number;
        let mut stream = Stream::new(&frame);
        stream.on_received(frame.clone())?;
        stream.is_optional = false;
        self.streams.insert(number, stream);
        match (self.profile, frame.name) {
            (Profile::Receiver, "OPEN") | (Profile::Publisher, "PUBLISH_OPEN") => {}
            (Profile::Worker, "WORK") => (self.room, self.answers) = (frame.number("room")?, 0),
            _ => {
                let code = TABLES.codes.number("UNSUPPORTED")?;
                return self.send(Item::new("ERROR").with("stream", number).with("code", code), context);
            }
        }
        self.keep(0, frame)
    }

    fn on_stream_frame(&mut self, number: u64, frame: Item, context: &mut Context) -> Result<(), Stop> {
        let stream = self.stream(number)?;
        if frame.name == "ERROR"
            && stream.is_optional
            && frame.number("code") == TABLES.codes.number("UNSUPPORTED")
        {
            return Err(Stop::Skipped(format!("the peer does not support this {}", stream.opening.name)));
        }
        let (name, is_over) = (frame.name, stream.is_over);
        for item in stream.on_received(frame)? {
            if item.name != name {
                context.transcript.add(format!("        = {}", TABLES.describe(&item)), &[]);
            }
            if !is_over {
                self.answer(number, &item, context)?;
            }
            self.keep(number, item.with("stream", number))?;
        }
        self.flush(number, context)
    }

    /// Does the duties of a server that no case is about.
    fn answer(&mut self, number: u64, item: &Item, context: &mut Context) -> Result<(), Stop> {
        match item.name {
            "CLOSE" => self.send(Item::new("END").with("stream", number).with("why", 2), context)?,
            "PUBLISH_CLOSE" if self.acknowledges => {
                self.send(Item::new("END").with("stream", number).with("why", 2), context)?
            }
            "RECORD" if self.acknowledges => {
                let ack = Item::new("PUBLISH_ACK").with("stream", number).with("offset", NONE);
                self.send(ack.with("sequence", item.number("offset")?), context)?
            }
            "Room" => self.room = item.number("number")?,
            "Done" | "Result" | "Failed" | "Later" | "Returned" => {
                self.answers += 1;
                let is_probe = item.number("number")? == NONE;
                let late =
                    is_probe.then(|| Item::new("Late").with("number", NONE).with("time", self.answers));
                let settled = self.settles.then(|| Item::new("Settled").with("number", self.answers));
                for message in late.into_iter().chain(settled) {
                    self.stream(number)?.queue(&context.scope.message(message)?);
                }
                if item.name == "Returned" && !is_probe {
                    self.stream(number)?.queue_job_again(item.number("number")?);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn keep(&mut self, stream: u64, item: Item) -> Result<(), Stop> {
        let unread = self.unread.entry(stream).or_default();
        ensure!(
            unread.len() < MAX_UNREAD,
            "the peer sent over {MAX_UNREAD} items that the case does not expect"
        );
        unread.push_back(item);
        Ok(())
    }
}

impl Drop for Connection {
    /// Ends the thread that reads from a clone of the socket.
    fn drop(&mut self) {
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}
