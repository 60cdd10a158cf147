//! `netchan-sim --seeds N [--from N]` runs seeds; `netchan-sim --seed N [--trace]` replays one.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use netchan_sim::{Counters, Outcome, appends, bucket, life, members, run, run_workers};

const USAGE: &str = "\
netchan-sim --seeds N [--from N] [--keep-going]   run N seeds, from the first or from --from on
netchan-sim --seed N [--trace]                    run one seed; --trace prints what happens
netchan-sim --workers --seeds N | --seed N ...    the same for workers that share a channel's records
netchan-sim --members --seeds N | --seed N ...    the same for members of a cluster
netchan-sim --collector --seeds N | --seed N ...  the same for a receiver of all members
netchan-sim --bucket --seeds N | --seed N ...     the same for stores that share a bucket
netchan-sim --bucket-keys --seeds N | --seed N    the same for such stores with indexes of keys
netchan-sim --appends --seeds N | --seed N ...    the same for atomic appends
netchan-sim --life --seeds N | --seed N ...       the same for a small system of whole nodes
netchan-sim --keys --seeds N | --seed N ...       the same for that system with lookups, transfers and the latest records of keys
netchan-sim --cluster --seeds N | --seed N ...    the same for a cluster of whole nodes, whose channels are found by name
netchan-sim --scale N                             print figures of a cluster of N members
Ends with 1 at a violation.";

/// Runs a seed of one of the other simulations, with or without a trace.
type Cluster = fn(u64, bool) -> members::Report;

/// The command line options.
#[derive(Debug, Default)]
struct Options {
    seeds: Option<u64>,
    from: u64,
    seed: Option<u64>,
    trace: bool,
    keep_going: bool,
    /// Another simulation than that of one node and its peers.
    cluster: Option<Cluster>,
    workers: bool,
    scale: Option<u64>,
}

impl Options {
    fn run(&self, seed: u64) -> Outcome {
        if self.workers { run_workers(seed, self.trace) } else { run(seed, self.trace) }
    }
}

fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Options, String> {
    let mut options = Options::default();
    while let Some(argument) = arguments.next() {
        let mut number = || {
            let text = arguments.next().ok_or_else(|| format!("{argument} wants a number"))?;
            text.parse::<u64>().map_err(|error| format!("{argument} {text}: {error}"))
        };
        match argument.as_str() {
            "--seeds" => options.seeds = Some(number()?),
            "--from" => options.from = number()?,
            "--seed" => options.seed = Some(number()?),
            "--trace" => options.trace = true,
            "--keep-going" => options.keep_going = true,
            "--members" => options.cluster = Some(members::run),
            "--collector" => options.cluster = Some(members::run_collector),
            "--bucket" => options.cluster = Some(bucket::run),
            "--bucket-keys" => options.cluster = Some(bucket::run_with_keys),
            "--appends" => options.cluster = Some(appends::run),
            "--life" => options.cluster = Some(life::run),
            "--keys" => options.cluster = Some(life::keys::run),
            "--cluster" => options.cluster = Some(life::cluster::run),
            "--workers" => options.workers = true,
            "--scale" => options.scale = Some(number()?),
            other => return Err(format!("{other} is not an option")),
        }
    }
    Ok(options)
}

fn main() -> ExitCode {
    let options = match parse(std::env::args().skip(1)) {
        Ok(Options { scale: Some(count), .. }) if count >= 3 => {
            print!("{}", members::measure(usize::try_from(count).unwrap_or(3)));
            return ExitCode::SUCCESS;
        }
        Ok(options) if options.seeds.is_some() != options.seed.is_some() => options,
        Ok(_) => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
        Err(error) => {
            eprintln!("{error}\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    if let Some(run) = options.cluster {
        return run_clusters(run, &options);
    }
    match options.seed {
        Some(seed) => replay(seed, &options),
        None => run_many(&options),
    }
}

fn replay(seed: u64, options: &Options) -> ExitCode {
    let Outcome { violation, counters, hash, simulated } = options.run(seed);
    println!("seed {seed}: {:.1} simulated seconds, hash {hash:016x}", simulated.as_secs_f64());
    println!("{counters}");
    match violation {
        Some(violation) => {
            println!("VIOLATION in seed {seed}: {violation}");
            ExitCode::FAILURE
        }
        None => ExitCode::SUCCESS,
    }
}

fn run_many(options: &Options) -> ExitCode {
    let (from, count) = (options.from, options.seeds.unwrap_or(0));
    let began = Instant::now();
    let mut told = began;
    let mut counters = Counters::default();
    let mut simulated = Duration::ZERO;
    let mut failed = Vec::new();
    let mut ran = 0;
    let tell = |ran: u64, simulated: Duration, failed: usize| {
        let real = began.elapsed().as_secs_f64().max(1e-9);
        println!(
            "{ran} seeds in {real:.1} s ({:.0} a second); {:.0} simulated seconds, {:.0} per real second; \
             {failed} violations",
            ran as f64 / real,
            simulated.as_secs_f64(),
            simulated.as_secs_f64() / real,
        );
    };
    for seed in from..from.saturating_add(count) {
        let outcome = options.run(seed);
        ran += 1;
        counters.add(&outcome.counters);
        simulated += outcome.simulated;
        if let Some(violation) = outcome.violation {
            println!("VIOLATION in seed {seed}: {violation}");
            failed.push(seed);
            if !options.keep_going {
                break;
            }
        }
        if told.elapsed() > Duration::from_secs(10) {
            told = Instant::now();
            tell(ran, simulated, failed.len());
        }
    }
    tell(ran, simulated, failed.len());
    println!("{counters}");
    match failed.first() {
        Some(seed) => {
            let workers = if options.workers { "--workers " } else { "" };
            println!("replay with {workers}--seed {seed} --trace");
            ExitCode::FAILURE
        }
        None => ExitCode::SUCCESS,
    }
}

fn run_clusters(run: Cluster, options: &Options) -> ExitCode {
    let (from, count) = match options.seed {
        Some(seed) => (seed, 1),
        None => (options.from, options.seeds.unwrap_or(0)),
    };
    let began = Instant::now();
    let mut all = members::Report::default();
    let mut failed = 0;
    for seed in from..from.saturating_add(count) {
        let report = run(seed, options.trace);
        report.trace.iter().for_each(|line| println!("{line}"));
        for (what, count) in report.counts {
            *all.counts.entry(what).or_default() += count;
        }
        if let Some(violation) = report.violation {
            println!("VIOLATION in seed {seed}: {violation}");
            failed += 1;
            if !options.keep_going {
                break;
            }
        }
    }
    println!("{count} seeds in {:.1} s; {failed} violations; {all}", began.elapsed().as_secs_f64());
    if failed > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}
