//! RabbitMQ streams: batched publishes with confirms, and subscriptions with credit for many chunks.
//!
//! This client speaks the stream protocol itself. The crate `rabbitmq-stream-client` 0.11 grants credit for only
//! one chunk at a time and allocates several times for each record, which would count against the server.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;

use anyhow::{Result, ensure};
use bytes::{Buf, BufMut};

use super::{About, Case, Program, Setup, Sink, Source, System, Tally, Work};
use crate::streams::sink::on_threads;
use crate::tls;

const DECLARE_PUBLISHER: u16 = 0x01;
const PUBLISH: u16 = 0x02;
const CONFIRM: u16 = 0x03;
const SUBSCRIBE: u16 = 0x07;
const DELIVER: u16 = 0x08;
const CREDIT: u16 = 0x09;
const CREATE: u16 = 0x0d;
const DELETE: u16 = 0x0e;
const PEER_PROPERTIES: u16 = 0x11;
const SASL_HANDSHAKE: u16 = 0x12;
const SASL_AUTHENTICATE: u16 = 0x13;
const TUNE: u16 = 0x14;
const OPEN: u16 = 0x15;
/// Set in the key of a response.
const RESPONSE: u16 = 0x8000;

const OK: u16 = 1;
const STREAM_EXISTS: u16 = 5;
const FROM_FIRST: u16 = 1;
const FROM_NEXT: u16 = 3;
const EMPTY_MAP: &[u8] = &[0; 4];
/// The start of an AMQP 1.0 data section. A `u32` length and the payload follow.
const DATA_SECTION: [u8; 4] = [0x00, 0x53, 0x75, 0xb0];
const SECTION_HEADER: usize = DATA_SECTION.len() + 4;

/// The ids of a connection's publishers and subscriptions are one byte.
const STREAMS_PER_CONNECTION: usize = 250;
/// Unconfirmed records of a connection.
const WINDOW: usize = 20_000;
/// Chunks on their way to a subscription. The server chooses their size.
const CHUNKS: u16 = 10;
const DISTANT_CHUNKS: u16 = 64;

#[derive(Clone, Copy)]
pub enum RabbitMq {
    Plain,
    Tls,
}

impl System for RabbitMq {
    fn about(&self) -> About {
        let (id, name, server) = match self {
            RabbitMq::Plain => ("rabbitmq", "RabbitMQ streams", Program::RabbitMq),
            RabbitMq::Tls => ("rabbitmq-tls", "RabbitMQ streams, TLS", Program::RabbitMqTls),
        };
        About { id, name, durability: "page cache", server: Some(server) }
    }

    fn lacks(&self, case: &Case) -> Option<&'static str> {
        match self {
            RabbitMq::Plain => {
                (case.work == Work::Filter).then_some("the stream protocol filters only whole chunks")
            }
            RabbitMq::Tls => super::with_tls(case),
        }
    }

    fn send(&self, setup: &Setup, source: &mut Source) -> Result<()> {
        let names = stream_names(setup);
        let mut connections = Vec::new();
        for names in names.chunks(STREAMS_PER_CONNECTION) {
            let mut connection = Connection::open(setup, *self)?;
            for (id, name) in (0..).zip(names) {
                connection.request(CREATE, &[name, EMPTY_MAP])?;
                connection.request(DECLARE_PUBLISHER, &[&[id], &string(""), name])?;
            }
            connections.push(connection);
        }
        let batch_bytes = match setup.work {
            Work::Delay => 0,
            Work::Channels => 16 << 10,
            _ => 128 << 10,
        };
        let mut batches = vec![Batch::default(); names.len()];
        source.ready()?;
        while let Some(record) = source.next() {
            let batch = &mut batches[record.topic];
            batch.push(record.payload);
            if batch.bytes.len() >= batch_bytes || record.is_last() {
                let connection = &mut connections[record.topic / STREAMS_PER_CONNECTION];
                connection.publish((record.topic % STREAMS_PER_CONNECTION) as u8, batch)?;
                connection.await_confirms(setup.window(WINDOW))?;
            }
        }
        connections.iter_mut().try_for_each(|connection| connection.await_confirms(0))?;
        source.finish()?;
        // The next measurement has the same server. It reuses many streams, because creating them takes long.
        if let [name] = &names[..] {
            Connection::open(setup, *self)?.request(DELETE, &[name])?;
        }
        Ok(())
    }

    fn receive(&self, setup: &Setup, sink: &Sink) -> Result<Vec<Tally>> {
        let chunks = if setup.behind_proxy.is_some() { DISTANT_CHUNKS } else { CHUNKS };
        let from = if setup.work.reads_backlog() { FROM_FIRST } else { FROM_NEXT }.to_be_bytes();
        let mut connections = Vec::new();
        for _ in 0..setup.receivers() {
            for names in stream_names(setup).chunks(STREAMS_PER_CONNECTION) {
                let mut connection = Connection::open(setup, *self)?;
                for (id, name) in (0..).zip(names) {
                    connection.request(SUBSCRIBE, &[&[id], name, &from, &chunks.to_be_bytes(), EMPTY_MAP])?;
                }
                connections.push((connection, sink.tally(names.len())));
            }
        }
        sink.ready()?;
        on_threads(connections, |(mut connection, mut tally)| {
            let mut used = [0; STREAMS_PER_CONNECTION];
            while tally.expects_more() {
                let mut frame = connection.read(DELIVER)?;
                let id = frame.get_u8();
                read_chunk(frame, &mut tally)?;
                let used = &mut used[usize::from(id)];
                *used += 1;
                if *used == CHUNKS / 2 {
                    connection.write(CREDIT, &[&[id], &std::mem::take(used).to_be_bytes()])?;
                }
            }
            Ok(tally)
        })
    }
}

fn string(text: &str) -> Vec<u8> {
    [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat()
}

fn stream_names(setup: &Setup) -> Vec<Vec<u8>> {
    (0..setup.channels()).map(|channel| string(&format!("bench-{channel}"))).collect()
}

fn read_chunk(mut chunk: &[u8], tally: &mut Tally) -> Result<()> {
    chunk.advance(2); // version, type
    let entries = chunk.get_u16();
    chunk.advance(28); // records, timestamp, epoch, first offset
    let (checksum, len) = (chunk.get_u32(), chunk.get_u32() as usize);
    chunk.advance(8); // lengths of parts that are not delivered
    ensure!(crc32fast::hash(&chunk[..len]) == checksum, "a chunk has the wrong checksum");
    for _ in 0..entries {
        let len = chunk.get_u32() as usize;
        tally.add(&chunk[SECTION_HEADER..len]);
        chunk.advance(len);
    }
    Ok(())
}

/// The records of a stream that wait to be published.
#[derive(Clone, Default)]
struct Batch {
    bytes: Vec<u8>,
    records: u32,
    next_id: u64,
}

impl Batch {
    fn push(&mut self, payload: &[u8]) {
        self.bytes.put_u64(self.next_id);
        self.bytes.put_u32((SECTION_HEADER + payload.len()) as u32);
        self.bytes.put_slice(&DATA_SECTION);
        self.bytes.put_u32(payload.len() as u32);
        self.bytes.put_slice(payload);
        self.records += 1;
        self.next_id += 1;
    }
}

trait Transport: Read + Write + Send {}

impl<T: Read + Write + Send> Transport for T {}

/// Exchanges frames: a `u32` length, a `u16` key, a `u16` version, and fields.
struct Connection {
    stream: BufReader<Box<dyn Transport>>,
    incoming: Vec<u8>,
    outgoing: Vec<u8>,
    unconfirmed: usize,
}

impl Connection {
    fn open(setup: &Setup, mode: RabbitMq) -> Result<Connection> {
        let stream = TcpStream::connect(setup.address)?;
        stream.set_nodelay(true)?;
        let stream: BufReader<Box<dyn Transport>> = match mode {
            RabbitMq::Plain => BufReader::with_capacity(64 << 10, Box::new(stream)),
            RabbitMq::Tls => BufReader::with_capacity(0, Box::new(tls::connect(stream)?)),
        };
        let mut connection =
            Connection { stream, incoming: Vec::new(), outgoing: Vec::new(), unconfirmed: 0 };
        connection.request(PEER_PROPERTIES, &[EMPTY_MAP])?;
        connection.request(SASL_HANDSHAKE, &[])?;
        let login = b"\0guest\0guest";
        connection
            .request(SASL_AUTHENTICATE, &[&string("PLAIN"), &(login.len() as u32).to_be_bytes(), login])?;
        let (max_frame, heartbeat) = (connection.read(TUNE)?.get_u32(), 0u32);
        connection.write(TUNE | RESPONSE, &[&max_frame.to_be_bytes(), &heartbeat.to_be_bytes()])?;
        connection.request(OPEN, &[&string("/")])?;
        Ok(connection)
    }

    fn publish(&mut self, publisher: u8, batch: &mut Batch) -> Result<()> {
        self.write(PUBLISH, &[&[publisher], &batch.records.to_be_bytes(), &batch.bytes])?;
        self.unconfirmed += std::mem::take(&mut batch.records) as usize;
        batch.bytes.clear();
        Ok(())
    }

    /// Waits until at most `window` records are unconfirmed.
    fn await_confirms(&mut self, window: usize) -> Result<()> {
        while self.unconfirmed > window {
            let mut frame = self.read(CONFIRM)?;
            let (_publisher, confirmed) = (frame.get_u8(), frame.get_u32());
            self.unconfirmed -= confirmed as usize;
        }
        Ok(())
    }

    fn request(&mut self, key: u16, fields: &[&[u8]]) -> Result<()> {
        // One request is open at a time, so all can have the same correlation id.
        self.write(key, &[&[0; 4], &fields.concat()])?;
        let mut response = self.read(key | RESPONSE)?;
        let (_correlation, code) = (response.get_u32(), response.get_u16());
        ensure!(matches!(code, OK | STREAM_EXISTS), "RabbitMQ refused request {key:#x} with code {code:#x}");
        Ok(())
    }

    fn write(&mut self, key: u16, fields: &[&[u8]]) -> Result<()> {
        self.outgoing.clear();
        self.outgoing.put_u32(4 + fields.iter().map(|field| field.len() as u32).sum::<u32>());
        self.outgoing.put_u16(key);
        self.outgoing.put_u16(1);
        fields.iter().for_each(|field| self.outgoing.put_slice(field));
        self.stream.get_mut().write_all(&self.outgoing)?;
        Ok(self.stream.get_mut().flush()?)
    }

    /// Reads a frame with this key, and returns its fields.
    fn read(&mut self, expected: u16) -> Result<&[u8]> {
        let mut len = [0; 4];
        self.stream.read_exact(&mut len)?;
        self.incoming.resize(u32::from_be_bytes(len) as usize, 0);
        self.stream.read_exact(&mut self.incoming)?;
        let mut frame = &self.incoming[..];
        let (key, _version) = (frame.get_u16(), frame.get_u16());
        ensure!(key == expected, "RabbitMQ sent frame {key:#x} instead of {expected:#x}");
        Ok(frame)
    }
}
