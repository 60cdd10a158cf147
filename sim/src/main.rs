//! `netchan-sim --seeds N [--from N]` runs seeds; `netchan-sim --seed N [--trace]` replays one.

use std::process::ExitCode;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use netchan_sim::members::Report;
use netchan_sim::{bucket, life, members};

const USAGE: &str = "\
netchan-sim [SIMULATION] --seeds N [--from N] [--keep-going]   run N seeds, from the first or from --from on
netchan-sim [SIMULATION] --seed N [--trace]                    run one seed; --trace prints what happens
netchan-sim --scale N                                          print figures of a cluster of N members

Simulations of whole nodes:
  --life          a small system of programs (the default)
  --keys          that system with lookups, transfers and the latest records of keys
  --cluster       a cluster, whose channels are found by name
  --takeover      three nodes that share a bucket, and their clients
Simulations of parts:
  --members       the members of a cluster
  --collector     a receiver of all members
  --bucket        stores that share a bucket
  --bucket-keys   such stores with indexes of keys

The exit code is 1 after a violation.";

/// No seed takes this long unless one of its steps never ends.
const MAX_SEED_TIME: Duration = Duration::from_secs(100);

/// Runs a seed, with or without a trace.
type Simulation = fn(u64, bool) -> Report;

/// The command line options.
#[derive(Debug, Default)]
struct Options {
    seeds: Option<u64>,
    from: u64,
    seed: Option<u64>,
    trace: bool,
    wants_help: bool,
    keep_going: bool,
    simulation: Option<Simulation>,
    scale: Option<u64>,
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
            "--help" => options.wants_help = true,
            "--trace" => options.trace = true,
            "--keep-going" => options.keep_going = true,
            "--life" => options.simulation = Some(life::run),
            "--keys" => options.simulation = Some(life::keys::run),
            "--cluster" => options.simulation = Some(life::cluster::run),
            "--takeover" => options.simulation = Some(life::takeover::run),
            "--members" => options.simulation = Some(members::run),
            "--collector" => options.simulation = Some(members::run_collector),
            "--bucket" => options.simulation = Some(bucket::run),
            "--bucket-keys" => options.simulation = Some(bucket::run_with_keys),
            "--scale" => options.scale = Some(number()?),
            other => return Err(format!("{other} is not an option")),
        }
    }
    Ok(options)
}

fn main() -> ExitCode {
    match parse(std::env::args().skip(1)) {
        Ok(Options { wants_help: true, .. }) => {
            println!("{USAGE}");
            ExitCode::SUCCESS
        }
        Ok(Options { scale: Some(count), .. }) if count >= 3 => {
            print!("{}", members::measure(usize::try_from(count).unwrap_or(3)));
            ExitCode::SUCCESS
        }
        Ok(options) if options.seeds.is_some() != options.seed.is_some() => run_seeds(&options),
        Ok(_) => {
            eprintln!("{USAGE}");
            ExitCode::from(2)
        }
        Err(error) => {
            eprintln!("{error}\n{USAGE}");
            ExitCode::from(2)
        }
    }
}

/// Ends the program if the seed that was sent last takes too long. The simulation cannot interrupt a step.
fn start_watchdog() -> Sender<u64> {
    let (sender, seeds) = mpsc::channel();
    std::thread::spawn(move || {
        let mut seed = 0;
        loop {
            match seeds.recv_timeout(MAX_SEED_TIME) {
                Ok(next) => seed = next,
                Err(RecvTimeoutError::Disconnected) => return,
                Err(RecvTimeoutError::Timeout) => {
                    println!("VIOLATION in seed {seed}: a step does not end");
                    std::process::exit(1);
                }
            }
        }
    });
    sender
}

fn run_seeds(options: &Options) -> ExitCode {
    let run = options.simulation.unwrap_or(life::run);
    let from = options.seed.unwrap_or(options.from);
    let watchdog = start_watchdog();
    let began = Instant::now();
    let mut all = Report::default();
    let mut ran = 0;
    let mut failed = 0;
    for seed in from..from.saturating_add(options.seeds.unwrap_or(1)) {
        let _ = watchdog.send(seed);
        let report = run(seed, options.trace);
        ran += 1;
        report.trace.iter().for_each(|line| println!("{line}"));
        all.add_counts(&report);
        if let Some(violation) = report.violation {
            println!("VIOLATION in seed {seed}: {violation}");
            failed += 1;
            if !options.keep_going {
                break;
            }
        }
    }
    for (what, count) in &all.counts {
        println!("{count:>12} {what}");
    }
    for (outcome, share) in life::excused_shares(&all) {
        println!("{:.1} % of {outcome} would have been excused", 100.0 * share);
    }
    println!("{ran} seeds in {:.1} s; {failed} violations", began.elapsed().as_secs_f64());
    if failed > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}
