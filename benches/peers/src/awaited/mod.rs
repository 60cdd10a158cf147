//! Awaited writes: each writer waits until its record is durable, and then sends the next one to a random channel.
//!
//! | module | has |
//! |---|---|
//! | `writers` | a writer for each system |
//! | `load` | writers that run until they are stopped |
//! | `usage` | what a record costs |
//! | `node` | a node of this or another build, in a process of its own |
//! | `costs` | the start of such a node, and its backlog over HTTP |
//! | `idle` | what idle channels cost it |

pub mod costs;
pub mod idle;
mod load;
mod node;
mod usage;
mod writers;

use std::collections::BTreeMap;
use std::fs::File;
use std::net::SocketAddr;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
use tokio::runtime::{Builder, Runtime};

use self::load::Case;
use self::node::NodeProcess;
pub use self::node::run_node;
use self::usage::{Cost, Rounds};
use self::writers::{Http, JetStream, Native, Pipelined, Producer, Redis};
use crate::conditions::{Conditions, parse_seconds};
use crate::server::Program;

const WRITERS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Way {
    Embedded,
    Remote,
    Http,
    Producer,
    Redis,
    RedisPipelined,
    RedisRewriting,
    Jetstream,
}

impl Way {
    /// `None` for the ways that lead to netchan.
    fn peer(self) -> Option<Program> {
        match self {
            Way::Embedded | Way::Remote | Way::Http | Way::Producer => None,
            Way::Redis | Way::RedisPipelined | Way::RedisRewriting => Some(Program::RedisSyncing),
            Way::Jetstream => Some(Program::NatsSyncing),
        }
    }
}

#[derive(clap::Args)]
pub struct Options {
    /// Ways to write, separated by commas
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "embedded,remote,http,producer,redis,redis-pipelined,redis-rewriting,jetstream"
    )]
    ways: Vec<Way>,
    /// Numbers of channels, separated by commas. With 1, a lone writer is measured too
    #[arg(long, value_delimiter = ',', default_value = "1,100,10000")]
    channels: Vec<NonZero<usize>>,
    /// Rounds; each measures every way once
    #[arg(long, alias = "runs", default_value = "5")]
    rounds: NonZero<usize>,
    /// Shortest duration of one measurement
    #[arg(long, default_value = "3", value_parser = parse_seconds)]
    seconds: Duration,
    /// A node that uses its journal is measured until it has finished so many checkpoints. `redis-rewriting` rewrites as often
    #[arg(long, default_value = "3")]
    checkpoints: u64,
    /// Also measure the netchan of this build of the comparison; `run` builds it if this is a commit
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,
}

/// The rounds of each way, and whether their build is the baseline.
type Results = BTreeMap<(Way, bool), Rounds>;

impl Options {
    pub fn programs(&self) -> Vec<Program> {
        self.ways.iter().filter_map(|way| way.peer()).collect()
    }

    fn cases(&self) -> impl Iterator<Item = Case> {
        let lone = self.channels.contains(&NonZero::<usize>::MIN).then_some(Case { channels: 1, writers: 1 });
        lone.into_iter()
            .chain(self.channels.iter().map(|count| Case { channels: count.get(), writers: WRITERS }))
    }

    /// Measures the ways that lead to netchan. The node stops afterwards, so that no checkpoint disturbs another system.
    fn netchan(&self, clients: &Runtime, program: &Path, dir: &Path, case: Case) -> Result<Vec<(Way, Cost)>> {
        let mut node = NodeProcess::start(program, dir, case)?;
        let mut costs = Vec::new();
        for &way in &self.ways {
            let load = match way {
                Way::Embedded => None,
                Way::Remote => {
                    let senders = clients.block_on(Native::remote(node.native, 0..case.channels))?;
                    Some(clients.block_on(senders.load(case))?)
                }
                Way::Http => Some(clients.block_on(Http::load(node.http, case))?),
                Way::Producer => Some(clients.block_on(Producer::load(node.http, case))?),
                _ => continue,
            };
            let cost = match load {
                Some(load) => {
                    load.measure(clients, node.id(), || node.wait(self.seconds, self.checkpoints))?
                }
                None => node.embedded(self.seconds, self.checkpoints)?,
            };
            costs.push((way, cost));
        }
        node.stop()?;
        Ok(costs)
    }

    fn peer(&self, clients: &Runtime, way: Way, case: Case) -> Result<Option<Cost>> {
        let Some(program) = way.peer() else { return Ok(None) };
        let server = program.start()?;
        let load = match way {
            Way::Jetstream => clients.block_on(JetStream::load(server.address, case))?,
            Way::RedisPipelined => clients.block_on(Pipelined::load(server.address, case))?,
            _ => clients.block_on(Redis::load(server.address, case))?,
        };
        let wait = || {
            if way == Way::RedisRewriting {
                return self.rewrite(clients, server.address);
            }
            sleep(self.seconds);
            Ok(())
        };
        load.measure(clients, server.process.0.id(), wait).map(Some)
    }

    /// Has Redis rewrite its file once for each checkpoint of netchan, within the time of a measurement if it can.
    fn rewrite(&self, clients: &Runtime, redis: SocketAddr) -> Result<()> {
        let times = u32::try_from(self.checkpoints.max(1))?;
        for _ in 0..times {
            while !clients.block_on(Redis::rewrite(redis))? {
                sleep(Duration::from_millis(20));
            }
            sleep(self.seconds / times);
        }
        Ok(())
    }

    fn in_turns(&self, clients: &Runtime, case: Case) -> Result<Results> {
        let mut builds = vec![(false, std::env::current_exe()?, tempfile::tempdir()?)];
        if let Some(program) = &self.baseline {
            builds.push((true, program.clone(), tempfile::tempdir()?));
        }
        let mut results = Results::new();
        for _ in 0..self.rounds.get() {
            for (is_baseline, program, dir) in &builds {
                rustix::fs::syncfs(File::open(dir)?)?;
                for (way, cost) in self.netchan(clients, program, dir.path(), case)? {
                    results.entry((way, *is_baseline)).or_default().0.push(cost);
                }
            }
            for &way in &self.ways {
                if let Some(cost) = self.peer(clients, way, case)? {
                    results.entry((way, false)).or_default().0.push(cost);
                }
            }
        }
        Ok(results)
    }
}

/// The runtime of all remote clients, which share one thread.
fn clients() -> Result<Runtime> {
    Ok(Builder::new_multi_thread().worker_threads(1).enable_all().build()?)
}

/// Measures each case, and prints its rows when it is done.
pub fn compare(options: &Options) -> Result<()> {
    let clients = clients()?;
    println!("{}", Conditions::new(options.rounds.get(), options.seconds)?);
    println!(
        "| channels | writers | way | records/s | ÷ baseline | ÷ Redis | ÷ JetStream \
         | server µs | ÷ baseline | disk requests | flushes | bytes |\n{}|",
        "|---".repeat(12)
    );
    for case in options.cases() {
        let results = options.in_turns(&clients, case)?;
        for (&(way, _), own) in results.iter().filter(|((_, is_baseline), _)| !is_baseline) {
            let beside = |other| results.get(&other).filter(|_| way.peer().is_none());
            let cells = [
                own.cell(|cost| cost.rate),
                own.ratio(beside((way, true)), |cost| cost.rate),
                own.ratio(beside((Way::Redis, false)), |cost| cost.rate),
                own.ratio(beside((Way::Jetstream, false)), |cost| cost.rate),
                own.cell(|cost| cost.server_micros),
                own.ratio(beside((way, true)), |cost| cost.server_micros),
                own.disk_cells(),
            ];
            println!("| {} | {} | {way:?} | {} |", case.channels, case.writers, cells.join(" | "));
        }
    }
    Ok(())
}
