//! Measures the overhead of idle channels: idle streams beside a busy one, rare writes, and resident memory after a load.

use std::fs::File;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
use futures_util::future::try_join_all;
use tokio::runtime::Runtime;
use tokio::time::interval;

use super::WRITERS;
use super::load::{Case, Load, Writer};
use super::node::NodeProcess;
use super::usage::{Meter, Rounds};
use super::writers::{Http, Native, RECORD};
use crate::conditions::{Conditions, parse_seconds};
use crate::lines::Lines;
use crate::spread::rounded;

const CHANNELS: usize = 10_000;
/// The most senders that share a connection.
const MAX_LINK_SENDERS: usize = 120;
/// A node that is started for this opens no other channel.
const ONE: Case = Case { channels: 1, writers: WRITERS };
/// The time between two rare writes to one channel.
const PERIOD: Duration = Duration::from_secs(60);
/// By then, each channel has had its first write since the start, which also syncs its directory.
const WARM_UP: Duration = PERIOD;
/// A round of rare writes has one sweep for idle logs.
const ROUND: Duration = Duration::from_secs(10);
/// The records that each channel has before, so that it is not new.
const OLD_RECORDS: usize = 100;
const REST: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, ValueEnum)]
enum Row {
    Streams,
    RareHttp,
    RareRemote,
    Memory,
}

#[derive(clap::Args)]
pub struct Options {
    /// Rows, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "streams,rare-http,rare-remote,memory")]
    rows: Vec<Row>,
    /// Rounds of each row but `memory`
    #[arg(long, alias = "runs", default_value = "5")]
    rounds: NonZero<usize>,
    /// Duration of one load at the full rate
    #[arg(long, default_value = "3", value_parser = parse_seconds)]
    seconds: Duration,
    /// Also measure the netchan of this build of the comparison; `run` builds it if this is a commit
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,
}

struct Bench<'a> {
    options: &'a Options,
    clients: Runtime,
    /// The name and the program of each.
    builds: Vec<(&'static str, PathBuf)>,
}

impl Bench<'_> {
    /// Returns a data directory with all channels.
    fn filled_dir(&self) -> Result<tempfile::TempDir> {
        let dir = tempfile::tempdir()?;
        let node = NodeProcess::start(&self.builds[0].1, dir.path(), Case { channels: CHANNELS, ..ONE })?;
        self.clients.block_on(async {
            let native = Native::remote(node.native, 0..CHANNELS).await?;
            for senders in native.senders.chunks(WRITERS) {
                let append = |sender: &netchan::Sender| sender.append([RECORD; OLD_RECORDS]).into_future();
                try_join_all(senders.iter().map(append)).await?;
            }
            anyhow::Ok(())
        })?;
        node.stop()?;
        rustix::fs::syncfs(File::open(dir.path())?)?;
        Ok(dir)
    }

    /// Each writer has a connection with one busy stream, and in turns with and without idle ones.
    fn streams(&self, dir: &Path) -> Result<()> {
        println!("\n| build | idle streams | node µs | ÷ none | client µs | ÷ none |\n{}|", "|---".repeat(6));
        for (build, program) in &self.builds {
            let node = NodeProcess::start(program, dir, ONE)?;
            let mut sides = Vec::new();
            for streams in [1, MAX_LINK_SENDERS] {
                let firsts = (0..WRITERS).map(|writer| writer * MAX_LINK_SENDERS);
                let opening = firsts.map(|first| Native::remote(node.native, first..first + streams));
                sides.push((streams - 1, self.clients.block_on(try_join_all(opening))?, Rounds::default()));
            }
            for _ in 0..self.options.rounds.get() {
                for (_, writers, rounds) in &mut sides {
                    let load = self.clients.block_on(Load::new(writers.clone(), ONE))?;
                    rounds.0.push(load.measure(&self.clients, node.id(), || self.wait())?);
                }
            }
            for (idle, _, own) in &sides {
                let none = (*idle > 0).then_some(&sides[0].2);
                let cells = [
                    own.cell(|cost| cost.server_micros),
                    own.ratio(none, |cost| cost.server_micros),
                    own.cell(|cost| cost.client_micros),
                    own.ratio(none, |cost| cost.client_micros),
                ];
                println!("| {build} | {idle} | {} |", cells.join(" | "));
            }
            self.clients.block_on(async { drop(sides) });
            node.stop()?;
        }
        Ok(())
    }

    fn wait(&self) -> Result<()> {
        sleep(self.options.seconds);
        Ok(())
    }

    /// One build after the other, since the disk's counters would mix them.
    fn rare<W: Writer>(
        &self,
        way: &str,
        dir: &Path,
        open: impl AsyncFn(&NodeProcess) -> Result<W>,
    ) -> Result<()> {
        let mut results = Vec::new();
        for (_, program) in &self.builds {
            let node = NodeProcess::start(program, dir, ONE)?;
            let writer = self.clients.block_on(open(&node))?;
            results.push(self.clients.block_on(self.write_rarely(writer, node.id()))?);
            node.stop()?;
            rustix::fs::syncfs(File::open(dir)?)?;
        }
        println!(
            "\n| build | rare writes | node µs | ÷ baseline | disk requests | flushes | bytes |\n{}|",
            "|---".repeat(7)
        );
        for (index, ((build, _), own)) in self.builds.iter().zip(&results).enumerate() {
            let micros = own.cell(|cost| cost.server_micros);
            let ratio = own.ratio(results.get(index + 1), |cost| cost.server_micros);
            println!("| {build} | {way} | {micros} | {ratio} | {} |", own.disk_cells());
        }
        Ok(())
    }

    async fn write_rarely(&self, mut writer: impl Writer, server: u32) -> Result<Rounds> {
        let pause = PERIOD / u32::try_from(CHANNELS)?;
        let (mut ticks, mut channel) = (interval(pause), 0);
        let mut write_for = async |time: Duration| {
            let (meter, records) =
                (Meter::start(server)?, u64::try_from(time.as_micros() / pause.as_micros())?);
            for _ in 0..records {
                ticks.tick().await;
                writer.write(channel).await?;
                channel = (channel + 1) % CHANNELS;
            }
            meter.finish(records)
        };
        write_for(WARM_UP).await?;
        let mut rounds = Rounds::default();
        for _ in 0..self.options.rounds.get() {
            rounds.0.push(write_for(ROUND).await?);
        }
        Ok(rounds)
    }

    /// The builds get their loads one after the other, and rest together.
    fn memory(&self) -> Result<()> {
        let mut resting = Vec::new();
        for (build, program) in &self.builds {
            let dir = self.filled_dir()?;
            let node = NodeProcess::start(program, dir.path(), ONE)?;
            self.wait()?;
            let at_start = node.process.resident_mib()?;
            let load = self.clients.block_on(Http::load(node.http, Case { channels: CHANNELS, ..ONE }))?;
            load.measure(&self.clients, node.id(), || self.wait())?;
            resting.push((build, node, dir, at_start));
        }
        sleep(REST);
        println!(
            "\n| build | MiB at the start | at most | after the rest | ÷ start |\n{}|",
            "|---".repeat(5)
        );
        for (build, node, _dir, at_start) in resting {
            let rested = node.process.resident_mib()?;
            let cells = [at_start, node.process.peak_mib()?, rested, rested / at_start].map(rounded);
            println!("| {build} | {} |", cells.join(" | "));
            node.stop()?;
        }
        Ok(())
    }
}

pub fn compare(options: &Options) -> Result<()> {
    let mut builds = vec![("this", std::env::current_exe()?)];
    builds.extend(options.baseline.clone().map(|program| ("baseline", program)));
    let bench = Bench { options, clients: super::clients()?, builds };
    println!("{}", Conditions::new(options.rounds.get(), options.seconds)?);
    let dir = bench.filled_dir()?;
    let http = async |node: &NodeProcess| Lines::connect(node.http).await.map(Http);
    let remote = async |node: &NodeProcess| Native::remote(node.native, 0..CHANNELS).await;
    for row in &options.rows {
        match row {
            Row::Streams => bench.streams(dir.path())?,
            Row::RareHttp => bench.rare("HTTP", dir.path(), http)?,
            Row::RareRemote => bench.rare("remote", dir.path(), remote)?,
            Row::Memory => bench.memory()?,
        }
    }
    Ok(())
}
