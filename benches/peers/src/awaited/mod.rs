//! Awaited writes: each writer waits until its record is durable, and then sends the next one to a random channel.
//!
//! | module | has |
//! |---|---|
//! | `writers` | a writer for each system |
//! | `load` | writers that run until they are stopped |
//! | `node` | a node of this or another build, in a process of its own |
//! | `costs` | the start of such a node, and its backlog over HTTP |

pub mod costs;
mod load;
mod node;
mod writers;

use std::collections::BTreeMap;
use std::fs::File;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
use tokio::runtime::{Builder, Runtime};

use self::load::{Case, Load};
use self::node::NodeProcess;
pub use self::node::run_node;
use self::writers::{Http, JetStream, Native, Redis};
use crate::conditions::{Conditions, parse_seconds};
use crate::server::Program;
use crate::spread::Spread;

const WRITERS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Way {
    Embedded,
    Remote,
    Http,
    Redis,
    Jetstream,
}

#[derive(clap::Args)]
pub struct Options {
    /// Ways to write, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "embedded,remote,http,redis,jetstream")]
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
    /// A node that uses its journal is measured until it has finished so many checkpoints
    #[arg(long, default_value = "3")]
    checkpoints: u64,
    /// Also measure the netchan of this build of the comparison; `run` builds it if this is a commit
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,
}

/// The rates of each round, by the way and whether the build is the baseline.
type Rates = BTreeMap<(Way, bool), Vec<f64>>;

impl Options {
    pub fn programs(&self) -> Vec<Program> {
        let programs = [(Way::Redis, Program::RedisSyncing), (Way::Jetstream, Program::NatsSyncing)];
        programs.into_iter().filter(|(way, _)| self.ways.contains(way)).map(|(_, program)| program).collect()
    }

    fn cases(&self) -> impl Iterator<Item = Case> {
        let lone = self.channels.contains(&NonZero::<usize>::MIN).then_some(Case { channels: 1, writers: 1 });
        lone.into_iter()
            .chain(self.channels.iter().map(|count| Case { channels: count.get(), writers: WRITERS }))
    }

    /// Measures the ways that lead to netchan. The node stops afterwards, so that no checkpoint disturbs another system.
    fn netchan(&self, clients: &Runtime, program: &Path, dir: &Path, case: Case) -> Result<Vec<(Way, f64)>> {
        let mut node = NodeProcess::start(program, dir, case)?;
        let mut rates = Vec::new();
        for &way in &self.ways {
            let load = match way {
                Way::Embedded => None,
                Way::Remote => Some(clients.block_on(Native::remote(node.native, case))?),
                Way::Http => Some(clients.block_on(Http::load(node.http, case))?),
                Way::Redis | Way::Jetstream => continue,
            };
            let rate = match load {
                Some(load) => load.measure(clients, || node.wait(self.seconds, self.checkpoints))?,
                None => node.embedded(self.seconds, self.checkpoints)?,
            };
            rates.push((way, rate));
        }
        node.stop()?;
        Ok(rates)
    }

    fn peer(&self, clients: &Runtime, way: Way, case: Case) -> Result<Option<f64>> {
        let (_server, load): (_, Load) = match way {
            Way::Redis => {
                let server = Program::RedisSyncing.start()?;
                let load = clients.block_on(Redis::load(server.address, case))?;
                (server, load)
            }
            Way::Jetstream => {
                let server = Program::NatsSyncing.start()?;
                let load = clients.block_on(JetStream::load(server.address, case))?;
                (server, load)
            }
            Way::Embedded | Way::Remote | Way::Http => return Ok(None),
        };
        let wait = || {
            sleep(self.seconds);
            Ok(())
        };
        load.measure(clients, wait).map(Some)
    }

    fn in_turns(&self, clients: &Runtime, case: Case) -> Result<Rates> {
        let mut builds = vec![(false, std::env::current_exe()?, tempfile::tempdir()?)];
        if let Some(program) = &self.baseline {
            builds.push((true, program.clone(), tempfile::tempdir()?));
        }
        let mut rates = Rates::new();
        for _ in 0..self.rounds.get() {
            for (is_baseline, program, dir) in &builds {
                rustix::fs::syncfs(File::open(dir)?)?;
                for (way, rate) in self.netchan(clients, program, dir.path(), case)? {
                    rates.entry((way, *is_baseline)).or_default().push(rate);
                }
            }
            for &way in &self.ways {
                if let Some(rate) = self.peer(clients, way, case)? {
                    rates.entry((way, false)).or_default().push(rate);
                }
            }
        }
        Ok(rates)
    }
}

/// Measures each case, and prints its rows when it is done. All remote clients share one thread.
pub fn compare(options: &Options) -> Result<()> {
    let clients = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    println!("{}", Conditions::new(options.rounds.get(), options.seconds)?);
    println!(
        "| channels | writers | way | records/s | ÷ baseline | ÷ Redis | ÷ JetStream |\n|---|---|---|---|---|---|---|"
    );
    for case in options.cases() {
        let rates = options.in_turns(&clients, case)?;
        for (&(way, _), own) in rates.iter().filter(|((_, is_baseline), _)| !is_baseline) {
            let beside = [(way, true), (Way::Redis, false), (Way::Jetstream, false)].map(|other| {
                let others = rates.get(&other).filter(|_| way < Way::Redis);
                Spread::cell(others.and_then(|others| Spread::of_ratios(own, others)))
            });
            let (Case { channels, writers }, own) = (case, Spread::cell(Spread::of(own)));
            println!("| {channels} | {writers} | {way:?} | {own} | {} |", beside.join(" | "));
        }
    }
    Ok(())
}
