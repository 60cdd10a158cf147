//! `netchan-sim --seeds N [--from N]` runs seeds; `netchan-sim --seed N [--trace]` replays one.

use std::ops::RangeInclusive;
use std::process::ExitCode;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use netchan_sim::members::Report;
use netchan_sim::{bucket, life, members};

const USAGE: &str = "\
netchan-sim [SIMULATION] --seeds N [--from N] [--keep-going]
    Runs N seeds, from 0 or from --from on. It stops at the first violation, unless --keep-going is given.
netchan-sim [SIMULATION] --seed N [--trace]
    Runs one seed. --trace prints what happens, and for whole nodes a hash of all steps.
netchan-sim --scale N
    Prints figures of a cluster of N members, at least 3.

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

const SIMULATIONS: [(&str, Simulation); 8] = [
    ("--life", life::run),
    ("--keys", life::keys::run),
    ("--cluster", life::cluster::run),
    ("--takeover", life::takeover::run),
    ("--members", members::run),
    ("--collector", members::run_collector),
    ("--bucket", bucket::run),
    ("--bucket-keys", bucket::run_with_keys),
];

enum Command {
    Help,
    Scale(usize),
    Run(Campaign),
}

struct Campaign {
    simulation: Simulation,
    seeds: RangeInclusive<u64>,
    trace: bool,
    keep_going: bool,
}

/// The command line options.
#[derive(Default)]
struct Options {
    seeds: Option<u64>,
    from: Option<u64>,
    seed: Option<u64>,
    trace: bool,
    keep_going: bool,
    simulation: Option<Simulation>,
    scale: Option<u64>,
}

fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Command, String> {
    let mut options = Options::default();
    while let Some(argument) = arguments.next() {
        let mut number = || {
            let text = arguments.next().ok_or_else(|| format!("{argument} wants a number"))?;
            text.parse::<u64>().map_err(|error| format!("{argument} {text}: {error}"))
        };
        match argument.as_str() {
            "--seeds" => options.seeds = Some(number()?),
            "--from" => options.from = Some(number()?),
            "--seed" => options.seed = Some(number()?),
            "--scale" => options.scale = Some(number()?),
            "--trace" => options.trace = true,
            "--keep-going" => options.keep_going = true,
            "--help" | "-h" => return Ok(Command::Help),
            other => {
                let found = SIMULATIONS.into_iter().find(|(flag, _)| *flag == other);
                let (_, simulation) = found.ok_or_else(|| format!("{other} is not an option"))?;
                if options.simulation.replace(simulation).is_some() {
                    return Err("choose only one simulation".to_owned());
                }
            }
        }
    }
    command_of(&options)
}

fn command_of(options: &Options) -> Result<Command, String> {
    let seeds = match (options.scale, options.seed, options.seeds, options.from) {
        (Some(count @ 3..), None, None, None) => return Ok(Command::Scale(count as usize)),
        (Some(_), ..) => return Err("--scale wants at least 3 members, and no seeds".to_owned()),
        (None, Some(seed), None, None) => seed..=seed,
        (None, None, Some(count @ 1..), from) => {
            let first = from.unwrap_or(0);
            first..=first.checked_add(count - 1).ok_or("there are not so many seeds")?
        }
        _ => return Err("give either --seed, or --seeds with at least 1".to_owned()),
    };
    let simulation = options.simulation.unwrap_or(life::run);
    Ok(Command::Run(Campaign { simulation, seeds, trace: options.trace, keep_going: options.keep_going }))
}

fn main() -> ExitCode {
    match parse(std::env::args().skip(1)) {
        Ok(Command::Help) => println!("{USAGE}"),
        Ok(Command::Scale(count)) => print!("{}", members::measure(count)),
        Ok(Command::Run(campaign)) => return run_seeds(campaign),
        Err(error) => {
            eprintln!("{error}\n\n{USAGE}");
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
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

fn run_seeds(Campaign { simulation, seeds, trace, keep_going }: Campaign) -> ExitCode {
    let watchdog = start_watchdog();
    let began = Instant::now();
    let mut all = Report::default();
    let mut ran = 0;
    let mut failed = 0;
    for seed in seeds {
        let _ = watchdog.send(seed);
        let report = simulation(seed, trace);
        ran += 1;
        report.trace.iter().for_each(|line| println!("{line}"));
        all.add_counts(&report);
        if let Some(violation) = report.violation {
            println!("VIOLATION in seed {seed}: {violation}");
            failed += 1;
            if !keep_going {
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
