//! Jobs through a queue to one worker, which answers each; and calls, whose results the caller waits for.

mod beanstalkd;
#[cfg(feature = "http")]
mod http;
mod nats;
mod netchan;
mod queue;
mod redis;

use std::num::NonZero;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use self::queue::Queue;
use crate::server::Program;
use crate::spread::Spread;

/// Calls in one round, one after another.
const CALLS: usize = 2000;

#[derive(clap::Args)]
pub struct Options {
    /// Jobs in one round
    #[arg(default_value = "200000")]
    jobs: NonZero<usize>,
    /// Rounds, after one that warms up
    #[arg(default_value = "5")]
    runs: NonZero<usize>,
    /// Measure only the systems whose name contains one of these
    system: Vec<String>,
}

impl Options {
    fn systems(&self) -> impl Iterator<Item = (&'static str, System)> {
        let is_chosen = |name: &str| self.system.iter().any(|part| name.contains(part));
        SYSTEMS.iter().copied().filter(move |(name, _)| self.system.is_empty() || is_chosen(name))
    }

    /// The servers that the chosen systems need.
    pub fn programs(&self) -> Vec<Program> {
        self.systems().filter_map(|(_, system)| system.program()).collect()
    }
}

#[derive(Clone, Copy)]
enum System {
    Netchan {
        is_stored: bool,
    },
    #[cfg(feature = "http")]
    Http,
    JetStream,
    CoreNats,
    Redis,
    Beanstalkd,
}

const SYSTEMS: &[(&str, System)] = &[
    ("netchan", System::Netchan { is_stored: true }),
    ("netchan, in memory", System::Netchan { is_stored: false }),
    #[cfg(feature = "http")]
    ("netchan over HTTP", System::Http),
    ("JetStream", System::JetStream),
    ("core NATS", System::CoreNats),
    ("Redis Streams", System::Redis),
    ("beanstalkd", System::Beanstalkd),
];

impl System {
    fn program(self) -> Option<Program> {
        match self {
            System::Netchan { .. } => None,
            #[cfg(feature = "http")]
            System::Http => None,
            System::JetStream | System::CoreNats => Some(Program::Nats),
            System::Redis => Some(Program::Redis),
            System::Beanstalkd => Some(Program::Beanstalkd),
        }
    }
}

/// The figures of a system, one for each round.
#[derive(Default)]
struct Rounds {
    /// Jobs a second, from the first one sent until the last answer was acknowledged.
    rates: Vec<f64>,
    /// The median time from a call to its result, in microseconds.
    calls: Vec<f64>,
}

/// Returns one round's entries of [`Rounds`].
async fn measure(queue: impl Queue, jobs: usize) -> Result<(f64, f64)> {
    let began = Instant::now();
    queue.work(jobs).await?;
    let rate = jobs as f64 / began.elapsed().as_secs_f64();
    let mut times = Vec::with_capacity(CALLS);
    queue.call(CALLS, &mut times).await?;
    times.sort_unstable();
    Ok((rate, times[CALLS / 2].as_secs_f64() * 1e6))
}

/// Measures the systems in turns, and prints their medians and ratios.
#[tokio::main]
pub async fn compare(options: &Options) -> Result<()> {
    let mut rows = Vec::new();
    for (name, system) in options.systems() {
        rows.push((name, system, system.program().map(Program::start).transpose()?, Rounds::default()));
    }
    let names: Vec<_> = SYSTEMS.iter().map(|(name, _)| name).collect();
    ensure!(!rows.is_empty(), "no such system; choose from {names:?}");
    let jobs = options.jobs.get();
    for round in 0..=options.runs.get() {
        for (name, system, server, rounds) in &mut rows {
            let address = server.as_ref().map(|server| server.address).context("no server");
            let measured = match *system {
                System::Netchan { is_stored } => measure(netchan::Jobs::start(is_stored).await?, jobs).await,
                #[cfg(feature = "http")]
                System::Http => measure(http::Jobs::start().await?, jobs).await,
                System::JetStream => measure(nats::JetStream::connect(address?).await?, jobs).await,
                System::CoreNats => measure(nats::Core::connect(address?).await?, jobs).await,
                System::Redis => measure(redis::Streams(address?), jobs).await,
                System::Beanstalkd => measure(beanstalkd::Tube(address?), jobs).await,
            };
            let (rate, call) = measured.context(*name)?;
            if round > 0 {
                rounds.rates.push(rate);
                rounds.calls.push(call);
            }
        }
    }
    let (base, .., first) = &rows[0];
    println!("| system | jobs a second | {base} ÷ this | call, µs | {base} ÷ this |\n|---|---|---|---|---|");
    for (name, .., rounds) in &rows {
        let cells = [
            Spread::of(&rounds.rates),
            Spread::of_ratios(&first.rates, &rounds.rates).filter(|_| name != base),
            Spread::of(&rounds.calls),
            Spread::of_ratios(&first.calls, &rounds.calls).filter(|_| name != base),
        ];
        println!("| {name} | {} |", cells.map(Spread::cell).join(" | "));
    }
    Ok(())
}
