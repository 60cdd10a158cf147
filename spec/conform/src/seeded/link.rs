//! One connection of a seeded run. It does the handshake and answers PING at once, and turns the other frames into items.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::mpsc::{self, Sender};
use std::thread;

use sha2::{Digest, Sha256};

use super::network::Aim;
use crate::connection::{APPENDS, Context, PREFACE};
use crate::decode::{self, FRAME_HEADER};
use crate::layouts::{Place, TABLES};
use crate::scope::hmac;
use crate::stream::Stream;
use crate::transport::Transport;
use crate::value::Item;

/// The roles of a node that has channels and sends SERVES.
const ROLES: u64 = 0x81;
const NO_EXPORTER: u64 = 0x100;

pub(super) struct Link {
    /// Leads to a thread, since a driver that waits to print may not read. It is `None` once the link is closed.
    output: Option<Sender<Vec<u8>>>,
    transport: Transport,
    input: Vec<u8>,
    has_preface: bool,
    token: String,
    /// The bytes that both proofs cover after their labels. It is `Some` while the client owes its proof.
    challenge: Option<Vec<u8>>,
    /// The frames of streams since the last PING.
    unconfirmed: Vec<Item>,
    /// Those before it, while its PONG is awaited.
    pinged: Option<Vec<Item>>,
    /// Those that a PONG has followed.
    pub(super) confirmed: Vec<Item>,
    pub(super) streams: BTreeMap<u64, Stream>,
}

impl Link {
    pub(super) fn new(number: usize, mut socket: TcpStream, token: &str) -> io::Result<Link> {
        socket.set_nonblocking(false)?;
        socket.set_nodelay(true)?;
        let (output, pieces) = mpsc::channel::<Vec<u8>>();
        thread::Builder::new().spawn(move || {
            let _ = pieces.iter().try_for_each(|piece| socket.write_all(&piece));
            socket.shutdown(Shutdown::Write)
        })?;
        Ok(Link {
            output: Some(output),
            transport: Transport::Undecided(number),
            input: Vec::new(),
            has_preface: false,
            token: token.into(),
            challenge: None,
            unconfirmed: Vec::new(),
            pinged: None,
            confirmed: Vec::new(),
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
            let _ = output.send(self.transport.encrypt(bytes));
        }
    }

    pub(super) fn send(&mut self, mut frame: Item, context: &Context) -> Result<(), String> {
        self.write(context.scope.frame(frame.clone())?);
        if TABLES.place(frame.name) == Place::Stream {
            frame.take("range");
            self.unconfirmed.push(frame);
        }
        Ok(())
    }

    /// Returns true if a PONG has shown that the client has read everything. Sends the PING if necessary.
    pub(super) fn confirm(&mut self, context: &Context) -> Result<bool, String> {
        if !self.unconfirmed.is_empty() && self.pinged.is_none() {
            self.send(Item::new("PING"), context)?;
            self.pinged = Some(std::mem::take(&mut self.unconfirmed));
        }
        Ok(self.pinged.is_none() || !self.is_open())
    }

    /// Returns the items that these bytes complete, with the numbers of their streams.
    pub(super) fn on_bytes(
        &mut self,
        bytes: &[u8],
        aim: &mut Aim,
        context: &mut Context,
    ) -> Result<Vec<(u64, Item)>, String> {
        if !self.is_open() {
            return Ok(Vec::new());
        }
        self.input.extend(self.transport.decrypt(bytes)?);
        self.write(Vec::new());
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
                self.on_connection_frame(frame, aim, context)?;
                continue;
            }
            ensure!(self.challenge.is_none(), "{} comes before AUTH (NC-FRM-020)", frame.name);
            if TABLES.place(frame.name) == Place::Opening {
                self.streams.insert(number, Stream::new(&frame));
            }
            let stream = self.streams.get_mut(&number).ok_or("a stream was never opened (NC-FRM-011)")?;
            items.extend(stream.on_received(frame)?.into_iter().map(|item| (number, item)));
        }
        Ok(items)
    }

    fn on_connection_frame(
        &mut self,
        frame: Item,
        aim: &mut Aim,
        context: &mut Context,
    ) -> Result<(), String> {
        match frame.name {
            "HELLO" | "AUTH" if aim.is_reached_by(frame.name) => self.close(),
            "HELLO" => {
                self.welcome(&frame, context)?;
                if aim.is_reached_by("WELCOME") {
                    self.close();
                } else if self.challenge.is_none() {
                    self.announce(context)?;
                }
            }
            "AUTH" => {
                self.authenticate(&frame, context)?;
                self.announce(context)?;
            }
            "PING" => self.send(Item { name: "PONG", ..frame }, context)?,
            // A client may also send PONG by itself, with another token (NC-FRM-029).
            "PONG" if frame.number("token")? == 0 => {
                self.confirmed.extend(self.pinged.take().into_iter().flatten())
            }
            // On a busy machine, a correct client may time out and connect again.
            "ERROR" => {
                context.transcript.add(format!("peer: {}", TABLES.describe(&frame)), &[]);
                self.close();
            }
            _ => {}
        }
        Ok(())
    }

    fn welcome(&mut self, hello: &Item, context: &mut Context) -> Result<(), String> {
        let no_exporter = hello.number("roles")? & NO_EXPORTER;
        let (binding, mut welcome) = (self.transport.binding(no_exporter != 0), Item::new("WELCOME"));
        if !self.token.is_empty() {
            welcome = welcome.with("auth", 1).with("node", &[0; 16][..]);
        }
        let roles = if binding.is_empty() { ROLES } else { ROLES | no_exporter };
        let frame = context.scope.frame(welcome.with("roles", roles))?;
        let hashes = [context.scope.get("HELLO")?.bytes()?, &frame[FRAME_HEADER..]].map(Sha256::digest);
        self.challenge = (!self.token.is_empty()).then(|| [&hashes[0], &hashes[1], &binding[..]].concat());
        self.write([PREFACE, &frame].concat());
        Ok(())
    }

    fn authenticate(&mut self, auth: &Item, context: &Context) -> Result<(), String> {
        let challenge = self.challenge.take().ok_or("AUTH was not asked for (NC-HSK-006)")?;
        let proof = |label: &str| hmac(self.token.as_bytes(), &[label.as_bytes(), &challenge].concat());
        let is_right = auth.bytes("proof")? == proof("netchan/1 dialler")?;
        ensure!(is_right, "the proof is wrong (NC-HSK-018, NC-TLS-006)");
        let answer = Item::new("AUTH").with("step", 2).with("proof", &*proof("netchan/1 listener")?);
        self.send(answer, context)
    }

    fn announce(&mut self, context: &Context) -> Result<(), String> {
        let appends = context.scope.encode(Item::new("PARAMETER").with("id", APPENDS))?;
        self.send(Item::new("SERVES").with("channels", 1000).with("parameters", &*appends), context)
    }
}
