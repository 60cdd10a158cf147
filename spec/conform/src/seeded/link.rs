//! One connection of a seeded run. It answers HELLO and PING at once, and turns the other frames into items.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::mpsc::{self, Sender};
use std::thread;

use crate::connection::{APPENDS, Context, PREFACE};
use crate::decode::{self, FRAME_HEADER};
use crate::layouts::{Place, TABLES};
use crate::stream::Stream;
use crate::value::Item;

/// The roles of a node that has channels and sends SERVES.
const ROLES: u64 = 0x81;

pub(super) struct Link {
    /// Leads to a thread, since a driver that waits to print may not read. It is `None` once the link is closed.
    output: Option<Sender<Vec<u8>>>,
    input: Vec<u8>,
    has_preface: bool,
    wrote_since_ping: bool,
    awaits_pong: bool,
    pub(super) streams: BTreeMap<u64, Stream>,
}

impl Link {
    pub(super) fn new(mut socket: TcpStream) -> io::Result<Link> {
        socket.set_nonblocking(false)?;
        socket.set_nodelay(true)?;
        let (output, pieces) = mpsc::channel::<Vec<u8>>();
        thread::Builder::new().spawn(move || {
            let _ = pieces.iter().try_for_each(|piece| socket.write_all(&piece));
            socket.shutdown(Shutdown::Write)
        })?;
        Ok(Link {
            output: Some(output),
            input: Vec::new(),
            has_preface: false,
            wrote_since_ping: false,
            awaits_pong: false,
            streams: BTreeMap::new(),
        })
    }

    pub(super) fn is_open(&self) -> bool {
        self.output.is_some()
    }

    pub(super) fn close(&mut self) {
        self.output = None;
        self.streams.clear();
    }

    pub(super) fn write(&mut self, bytes: Vec<u8>) {
        if let Some(output) = &self.output {
            // The reading thread reports a broken connection.
            let _ = output.send(bytes);
            self.wrote_since_ping = true;
        }
    }

    pub(super) fn send(&mut self, frame: Item, context: &Context) -> Result<(), String> {
        context.scope.frame(frame).map(|bytes| self.write(bytes))
    }

    /// Returns true if a PONG has shown that the client has read everything. Sends the PING if necessary.
    pub(super) fn confirm(&mut self, context: &Context) -> Result<bool, String> {
        if self.wrote_since_ping && !self.awaits_pong {
            self.send(Item::new("PING"), context)?;
            (self.wrote_since_ping, self.awaits_pong) = (false, true);
        }
        Ok(!self.awaits_pong || !self.is_open())
    }

    /// Returns the items that these bytes complete, with the numbers of their streams.
    pub(super) fn on_bytes(
        &mut self,
        bytes: &[u8],
        context: &mut Context,
    ) -> Result<Vec<(u64, Item)>, String> {
        self.input.extend(bytes);
        if !self.has_preface && self.input.len() >= PREFACE.len() {
            ensure!(self.input.starts_with(PREFACE), "the preface is wrong (NC-INV-001)");
            self.input.drain(..PREFACE.len());
            self.has_preface = true;
        }
        let mut items = Vec::new();
        while self.is_open() {
            let Some((frame, size)) = decode::frame(&self.input)? else { break };
            if frame.name == "HELLO" {
                context.scope.set("HELLO", &self.input[FRAME_HEADER..size]);
            }
            self.input.drain(..size);
            let number = frame.number("stream")?;
            if number == 0 || frame.name == "UNKNOWN" {
                self.on_connection_frame(frame, context)?;
                continue;
            }
            if TABLES.place(frame.name) == Place::Opening {
                self.streams.insert(number, Stream::new(&frame));
            }
            let stream = self.streams.get_mut(&number).ok_or("a stream was never opened (NC-FRM-011)")?;
            items.extend(stream.on_received(frame)?.into_iter().map(|item| (number, item)));
        }
        Ok(items)
    }

    fn on_connection_frame(&mut self, frame: Item, context: &mut Context) -> Result<(), String> {
        match frame.name {
            "HELLO" => {
                let appends = context.scope.encode(Item::new("PARAMETER").with("id", APPENDS))?;
                self.write(PREFACE.to_vec());
                self.send(Item::new("WELCOME").with("roles", ROLES), context)?;
                self.send(Item::new("SERVES").with("channels", 1000).with("parameters", &*appends), context)?;
            }
            "PING" => self.send(Item { name: "PONG", ..frame }, context)?,
            "PONG" => self.awaits_pong = false,
            // On a busy machine, a correct client may time out and connect again.
            "ERROR" => {
                context.transcript.add(format!("peer: {}", TABLES.describe(&frame)), &[]);
                self.close();
            }
            _ => {}
        }
        Ok(())
    }
}
