//! Serves channels from memory to publishers and receivers, with a thread for each connection.
//!
//! `cargo run -p netchan-proto --example server -- 127.0.0.1:4747`
//!
//! It is no complete node: it creates a channel when a peer names it, never frees a record, and refuses filters, requests and jobs.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)] // the IO that proto leaves to its caller

mod log;
#[path = "../tcp/mod.rs"]
mod tcp;

use std::collections::btree_map::{BTreeMap, Entry};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use bytes::Bytes;
use netchan_proto::batch::BatchStream;
use netchan_proto::conn::{Connection, ConnectionError, Event};
use netchan_proto::limits::CREDIT_WINDOW;
use netchan_proto::rules::Rules;
use netchan_proto::wire::{
    End, ErrorFrame, KnownProducers, Opened, Progress, PublishOpen, PublishOpened, Seeked, StreamId,
};
use netchan_proto::{ChannelName, Durability, ErrorCode, LogId, Offset, Roles, Side, Start};

use self::log::{EPOCH, Log, clock};
use self::tcp::{Result, configure, exchange, now, random};

type Logs = BTreeMap<ChannelName, Log>;

fn main() -> Result<()> {
    let address: SocketAddr = std::env::args().nth(1).ok_or("usage: server IP:PORT")?.parse()?;
    if !address.ip().is_loopback() {
        return Err("this server asks for no token; give it a loopback address".into());
    }
    serve(&TcpListener::bind(address)?)
}

pub(crate) fn serve(listener: &TcpListener) -> Result<()> {
    let logs = Arc::new(Mutex::default());
    loop {
        let (mut socket, peer) = listener.accept()?;
        let connection = Connection::new(configure(&socket, Side::Listener, Roles::SENDS)?, now());
        let mut session = Session { connection, readers: BTreeMap::new(), writers: BTreeMap::new() };
        let logs = Arc::clone(&logs);
        thread::spawn(move || {
            if let Err(error) = session.run(&mut socket, &logs) {
                eprintln!("{peer}: {error:?}");
                // The last frame tells the peer why, if it still listens.
                let _ = exchange(&mut session.connection, &mut socket);
            }
        });
    }
}

/// A connection and its streams.
struct Session {
    connection: Connection,
    readers: BTreeMap<StreamId, Reader>,
    writers: BTreeMap<StreamId, Writer>,
}

/// The stream of a receiver.
struct Reader {
    name: ChannelName,
    /// The unsent part of a batch, and the offset after that batch.
    rest: Bytes,
    next: Offset,
    has_caught_up: bool,
}

/// The stream of a publisher.
struct Writer {
    open: PublishOpen,
    /// Joins the ranges of bytes into batches, and checks them.
    batches: BatchStream,
    received: u64,
}

impl Session {
    fn run(&mut self, socket: &mut TcpStream, logs: &Mutex<Logs>) -> Result<()> {
        loop {
            exchange(&mut self.connection, socket)?;
            self.connection.handle_timeout(now())?;
            let mut logs = logs.lock().map_err(|_| "another thread has panicked")?;
            loop {
                match self.connection.poll_event(now()) {
                    Ok(Some(event)) => self.on_event(event, &mut logs)?,
                    Ok(None) => break,
                    Err(ConnectionError::Closed) => return Ok(()),
                    Err(error) => return Err(error.into()),
                }
            }
            for (id, reader) in &mut self.readers {
                reader.send(*id, log(&mut logs, &reader.name)?, &mut self.connection);
            }
        }
    }

    /// The connection has checked that the frame is allowed on its stream.
    fn on_event(&mut self, event: Event, logs: &mut Logs) -> Result<()> {
        match event {
            Event::OpenRequest(id, open) if open.filter.is_none() => {
                if let Some(opened) = self.start_reader(id, open.name, open.start, logs)? {
                    self.connection.opened(id, &opened);
                }
            }
            Event::SeekRequest(id, seek) => {
                let reader = self.readers.remove(&id).ok_or("unknown stream")?;
                if let Some(opened) = self.start_reader(id, reader.name, seek.start, logs)? {
                    self.connection.seeked(id, &Seeked { seek_id: seek.seek_id, opened });
                }
            }
            Event::PublishRequest(id, open) => self.start_writer(id, log(logs, &open.name)?, open),
            Event::PublishData(id, range) => {
                let writer = self.writers.get_mut(&id).ok_or("unknown stream")?;
                let log = log(logs, &writer.open.name)?;
                if let Err(error) = writer.append(id, range, log, &mut self.connection) {
                    self.writers.remove(&id);
                    self.connection
                        .stream_error(id, ErrorFrame::new(ErrorCode::MALFORMED, error.to_string()));
                }
            }
            Event::NoteRequest(id, stored) => {
                let open = &self.writers.get(&id).ok_or("unknown stream")?.open;
                log(logs, &open.name)?.producer(open.producer).note = stored.note;
            }
            Event::CloseRequest(id) | Event::PublishCloseRequest(id) => {
                self.readers.remove(&id);
                self.writers.remove(&id);
                self.connection.end(id, End::Closed);
            }
            other => {
                if let Some(opening) = other.opening() {
                    let error = ErrorFrame::new(ErrorCode::UNSUPPORTED, "this server is only an example");
                    self.connection.stream_error(opening.stream, error);
                }
            }
        }
        Ok(())
    }

    /// Returns the answer for the receiver, or ends the stream if the log has no such start.
    fn start_reader(
        &mut self,
        id: StreamId,
        name: ChannelName,
        start: Start,
        logs: &mut Logs,
    ) -> Result<Option<Opened>> {
        match log(logs, &name)?.open(start) {
            Ok(opened) => {
                let reader = Reader { name, rest: Bytes::new(), next: opened.start, has_caught_up: false };
                self.readers.insert(id, reader);
                Ok(Some(opened))
            }
            Err(error) => {
                self.connection.stream_error(id, error);
                Ok(None)
            }
        }
    }

    /// Tells a publisher which of its records the log has, so that it sends the others.
    fn start_writer(&mut self, id: StreamId, log: &mut Log, open: PublishOpen) {
        let opened = PublishOpened {
            log: log.id,
            epoch: EPOCH,
            durability: Durability::Sync,
            next_sequence: log.producer(open.producer).next_sequence,
            note: log.producer(open.producer).note.clone(),
            credit: CREDIT_WINDOW,
            partitions: None,
            known: Some(KnownProducers { from: Offset::ZERO, end: log.end() }),
            rules: Rules::default(),
        };
        self.connection.publish_opened(id, &opened);
        self.writers.insert(id, Writer { batches: BatchStream::new(open.producer.0), open, received: 0 });
    }
}

impl Reader {
    /// Sends as much of the log as the receiver's credit allows.
    fn send(&mut self, id: StreamId, log: &Log, connection: &mut Connection) {
        while let room @ 1.. = connection.room(id) {
            if self.rest.is_empty() {
                let Some(batch) = log.batch_at(self.next) else { break };
                (self.rest, self.next) = (batch.stored().clone(), batch.header().next_offset());
            }
            connection.data(id, self.rest.split_to(room.min(self.rest.len())));
        }
        if !self.has_caught_up && self.rest.is_empty() && self.next == log.end() {
            self.has_caught_up = true;
            connection.progress(id, &Progress { scanned: self.next, next: self.next, clock: clock() });
        }
    }
}

impl Writer {
    fn append(
        &mut self,
        id: StreamId,
        range: Bytes,
        log: &mut Log,
        connection: &mut Connection,
    ) -> Result<()> {
        self.received += range.len() as u64;
        self.batches.push(range);
        while let Some(batch) = self.batches.next_batch()? {
            log.append(self.open.producer, &batch)?.for_each(|ack| connection.publish_ack(id, &ack));
        }
        if connection.credit(id) < CREDIT_WINDOW / 2 {
            connection.grant(id, self.received + CREDIT_WINDOW);
        }
        Ok(())
    }
}

/// The log of a channel, which is created if it is new.
fn log<'a>(logs: &'a mut Logs, name: &ChannelName) -> Result<&'a mut Log> {
    Ok(match logs.entry(name.clone()) {
        Entry::Occupied(entry) => entry.into_mut(),
        Entry::Vacant(entry) => entry.insert(Log::new(LogId(random()?))),
    })
}
