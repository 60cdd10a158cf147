//! Two more costs of a node, each beside a baseline: a start with many channels, and reading a backlog of JSON over HTTP.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::load::Case;
use super::node::NodeProcess;
use crate::conditions::Conditions;
use crate::spread::Spread;

const ONE: Case = Case { channels: 1, writers: 1 };
/// As in `benches/over-http`: 256 MiB of values, uploaded in arrays of 650.
const VALUE: &str =
    r#"{"level":"info","user":12345,"message":"xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"}"#;
const UPLOADS: usize = 4088;

#[derive(clap::Args)]
pub struct Options {
    /// The other build of the comparison; `run` builds it if this is a commit
    #[arg(long, value_name = "PROGRAM")]
    baseline: PathBuf,
    /// Rounds; each measures both builds once
    #[arg(long, alias = "runs", default_value = "5")]
    rounds: NonZero<usize>,
    /// The channels of the node that starts
    #[arg(long, default_value = "100000")]
    channels: NonZero<usize>,
    /// Also measure starts as after a reboot. This empties the machine's page cache, and needs root
    #[arg(long)]
    cold: bool,
}

impl Options {
    /// Prints a row with the times that `measure` returns for this build, which is 0, and for the baseline.
    fn row(&self, what: &str, mut measure: impl FnMut(usize) -> Result<Duration>) -> Result<()> {
        let mut times = [Vec::new(), Vec::new()];
        for build in (0..2).cycle().take(2 * self.rounds.get()) {
            times[build].push(measure(build)?.as_secs_f64());
        }
        let cells = [Spread::of(&times[0]), Spread::of(&times[1]), Spread::of_ratios(&times[1], &times[0])];
        println!("| {what} | {} |", cells.map(Spread::cell).join(" | "));
        Ok(())
    }

    fn backlog(&self, programs: &[PathBuf; 2]) -> Result<()> {
        let dirs = [tempfile::tempdir()?, tempfile::tempdir()?];
        let start = |build: usize| NodeProcess::start(&programs[build], dirs[build].path(), ONE);
        let (nodes, array) = ([start(0)?, start(1)?], format!("[{}]", [VALUE; 650].join(",")));
        for node in &nodes {
            request(node.http, "PUT", "")?;
            (0..UPLOADS).try_for_each(|_| request(node.http, "POST", &array).map(drop))?;
        }
        let read = |address| {
            let began = Instant::now();
            ensure!(
                request(address, "GET", "")? > (UPLOADS * (array.len() - 1)) as u64,
                "the backlog is short"
            );
            Ok(began.elapsed())
        };
        self.row("256 MiB of JSON values of 100 B, uploaded to this node", |build| read(nodes[build].http))?;
        nodes.into_iter().try_for_each(NodeProcess::stop)?;
        self.row("the same at the first read after a start", |build| read(start(build)?.http))
    }

    fn starts(&self, programs: &[PathBuf; 2]) -> Result<()> {
        let (dir, channels) = (tempfile::tempdir()?, self.channels.get());
        let mut node =
            NodeProcess::start(&programs[0], dir.path(), Case { channels, writers: super::WRITERS })?;
        node.embedded(Duration::ZERO, 0)?;
        node.stop()?;
        // Each node is killed when it is dropped.
        let start = |program: &Path| {
            let began = Instant::now();
            NodeProcess::start(program, dir.path(), ONE).map(|_node| began.elapsed())
        };
        start(&programs[1])?;
        self.row(&format!("start after a kill, {channels} channels"), |build| start(&programs[build]))?;
        if self.cold {
            self.row("the same with an empty page cache", |build| {
                rustix::fs::syncfs(File::open(dir.path())?)?;
                fs::write("/proc/sys/vm/drop_caches", "3")?;
                fs::read(&programs[build])?;
                start(&programs[build])
            })?;
        }
        Ok(())
    }
}

pub fn compare(options: &Options) -> Result<()> {
    let programs = [std::env::current_exe()?, options.baseline.clone()];
    println!("{}", Conditions::new(options.rounds.get(), Duration::ZERO)?);
    println!("| | seconds | baseline | times as fast |\n|---|---|---|---|");
    options.backlog(&programs)?;
    options.starts(&programs)
}

/// Makes a request on a connection of its own, and returns the length of the response.
fn request(address: SocketAddr, method: &str, body: &str) -> Result<u64> {
    let (mut socket, mut status) = (TcpStream::connect(address)?, String::new());
    let head = "HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Type: application/json";
    socket.write_all(
        format!("{method} /v1/stream/json {head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes(),
    )?;
    let mut response = BufReader::with_capacity(1 << 20, socket);
    response.read_line(&mut status)?;
    ensure!(status.starts_with("HTTP/1.1 20"), "the node answered {status}");
    Ok(io::copy(&mut response, &mut io::sink())?)
}
