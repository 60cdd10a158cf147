//! Redis Streams: pipelined `XADD` and blocking `XREAD`. This client speaks RESP itself and allocates nothing for
//! a record, which leaves the cores to the server.

use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::net::TcpStream;

use anyhow::{Result, bail};

use super::{About, Case, Program, Setup, Sink, Source, System, Tally, Work};
use crate::streams::sink::on_threads;

const BUFFER: usize = 64 << 10;
/// Unanswered `XADD` commands. It must exceed what fits into the buffer, or the sender would wait for itself.
const WINDOW: usize = 8192;
/// Entries of one `XREAD`. At a distance they are 8 MiB.
const COUNT: &str = "1000";
const DISTANT_COUNT: &str = "8192";

pub enum Redis {
    Default,
    /// With `appendfsync always`.
    Syncing,
}

impl System for Redis {
    fn about(&self) -> About {
        let (id, name, durability, server) = match self {
            Redis::Default => ("redis", "Redis Streams", "memory, snapshots", Program::Redis),
            Redis::Syncing => ("redis-sync", "Redis Streams, always", "fdatasync", Program::RedisSyncing),
        };
        About { id, name, durability, server: Some(server) }
    }

    fn lacks(&self, case: &Case) -> Option<&'static str> {
        match self {
            Redis::Default => (case.work == Work::Filter).then_some("XREAD has no filter"),
            Redis::Syncing => super::differs_in_writes(case),
        }
    }

    fn send(&self, setup: &Setup, source: &mut Source) -> Result<()> {
        let mut connection = Connection::open(setup)?;
        let head = |name: String| {
            let (len, size) = (name.len(), setup.size);
            format!("*5\r\n$4\r\nXADD\r\n${len}\r\n{name}\r\n$1\r\n*\r\n$1\r\np\r\n${size}\r\n")
        };
        let heads: Vec<_> = stream_names(setup).map(head).collect();
        let mut unanswered = 0;
        source.ready()?;
        while let Some(record) = source.next() {
            for part in [heads[record.topic].as_bytes(), record.payload, b"\r\n"] {
                connection.output.write_all(part)?;
            }
            if setup.is_paced() {
                connection.output.flush()?;
            }
            if unanswered < setup.window(WINDOW) {
                unanswered += 1;
            } else {
                connection.string()?;
            }
        }
        connection.output.flush()?;
        for _ in 0..unanswered {
            connection.string()?;
        }
        source.finish()
    }

    fn receive(&self, setup: &Setup, sink: &Sink) -> Result<Vec<Tally>> {
        let connections = (0..setup.receivers()).map(|_| Connection::open(setup)).collect::<Result<_>>()?;
        let names: Vec<_> = stream_names(setup).collect();
        let count = if setup.behind_proxy.is_some() { DISTANT_COUNT } else { COUNT };
        sink.ready()?;
        on_threads(connections, |mut connection| {
            let mut tally = sink.tally(names.len());
            let mut ids = vec![b"0".to_vec(); names.len()];
            while tally.expects_more() {
                connection.request_entries(count, &names, &ids)?;
                connection.read_entries(&mut ids, &mut tally)?;
            }
            Ok(tally)
        })
    }
}

/// The name of a stream is its number.
fn stream_names(setup: &Setup) -> impl Iterator<Item = String> {
    (0..setup.channels()).map(|channel| channel.to_string())
}

struct Connection {
    input: BufReader<TcpStream>,
    output: BufWriter<TcpStream>,
    scratch: Vec<u8>,
}

impl Connection {
    fn open(setup: &Setup) -> Result<Connection> {
        let stream = TcpStream::connect(setup.address)?;
        stream.set_nodelay(true)?;
        let input = BufReader::with_capacity(BUFFER, stream.try_clone()?);
        Ok(Connection { input, output: BufWriter::with_capacity(BUFFER, stream), scratch: Vec::new() })
    }

    /// Asks for the entries after `ids`, which has one id for each name.
    fn request_entries(&mut self, count: &str, names: &[String], ids: &[Vec<u8>]) -> Result<()> {
        let read = ["XREAD", "COUNT", count, "BLOCK", "0", "STREAMS"];
        write!(self.output, "*{}\r\n", read.len() + names.len() + ids.len())?;
        let words = read.into_iter().map(str::as_bytes).chain(names.iter().map(String::as_bytes));
        for word in words.chain(ids.iter().map(Vec::as_slice)) {
            write!(self.output, "${}\r\n", word.len())?;
            self.output.write_all(word)?;
            self.output.write_all(b"\r\n")?;
        }
        Ok(self.output.flush()?)
    }

    /// Reads the reply `[[name, [[id, [field, payload]], ..]], ..]`, and advances `ids`.
    fn read_entries(&mut self, ids: &mut [Vec<u8>], tally: &mut Tally) -> Result<()> {
        for _ in 0..self.length()? {
            self.length()?;
            let channel: usize = str::from_utf8(self.string()?)?.parse()?;
            for _ in 0..self.length()? {
                self.length()?;
                self.string()?.clone_into(&mut ids[channel]);
                self.length()?;
                self.string()?;
                tally.add(self.string()?);
            }
        }
        Ok(())
    }

    /// Reads the line that begins an array or a string.
    fn length(&mut self) -> Result<usize> {
        self.scratch.clear();
        self.input.read_until(b'\n', &mut self.scratch)?;
        match &self.scratch[..] {
            [b'*' | b'$', digits @ .., b'\r', b'\n'] if digits.iter().all(u8::is_ascii_digit) => {
                Ok(digits.iter().fold(0, |len, digit| len * 10 + usize::from(digit - b'0')))
            }
            [] => bail!("Redis has closed the connection"),
            line => bail!("unexpected reply from Redis: {}", line.escape_ascii()),
        }
    }

    fn string(&mut self) -> Result<&[u8]> {
        let len = self.length()?;
        self.scratch.resize(len + 2, 0);
        self.input.read_exact(&mut self.scratch)?;
        Ok(&self.scratch[..len])
    }
}
