//! Streams of records from a sending process to a receiving one.
//!
//! | module | has |
//! |---|---|
//! | `case` | the work to do |
//! | `systems` | the trait that a system implements, and one file for each |
//! | `source`, `sink` | the records that a system sends, and the count of those that it delivers |
//! | `client` | the sending and the receiving process, and the messages that control them |
//! | `distance` | a proxy that delays connections |
//! | `measure` | one measurement: starts the processes, checks the counts, computes the figures |
//! | `report`, `plot` | Markdown, JSON and SVG |

mod case;
mod client;
mod distance;
mod measure;
mod plot;
mod report;
mod sink;
mod source;
mod systems;

use std::fs;
use std::num::NonZero;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::builder::PossibleValuesParser;

use self::case::{CASES, Case, Variant, Work};
use self::client::{Side, Task};
use self::measure::Series;
use self::report::{Outcome, Report, Table};
use self::sink::Sink;
use self::source::Source;
use self::systems::{Baseline, SYSTEMS, System};
use crate::conditions::{Conditions, parse_seconds};
use crate::server::{Program, Server};

#[derive(clap::Args)]
pub struct Options {
    /// Systems to measure, separated by commas [default: all]
    #[arg(long, value_delimiter = ',', value_parser = system_ids())]
    systems: Vec<String>,
    /// Cases to measure, separated by commas [default: all]
    #[arg(long, value_delimiter = ',')]
    cases: Vec<Work>,
    /// Variants of the cases, separated by commas [default: all]
    #[arg(long, value_delimiter = ',')]
    variants: Vec<Variant>,
    /// Rounds; each measures every system once
    #[arg(long, default_value = "5")]
    runs: NonZero<usize>,
    /// Duration of one measurement
    #[arg(long, default_value = "5", value_parser = parse_seconds)]
    seconds: Duration,
    /// Also measure the netchan of this build of the comparison; `run` builds it if this is a commit
    #[arg(long, value_name = "PROGRAM")]
    baseline: Vec<PathBuf>,
    /// Directory for peers.md, peers.json and peers.svg
    #[arg(long, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/target/results"))]
    out: PathBuf,
}

fn system_ids() -> PossibleValuesParser {
    SYSTEMS.iter().map(|system| system.about().id).into()
}

impl Options {
    fn systems(&self) -> impl Iterator<Item = &'static dyn System> {
        let is_chosen = |id| self.systems.is_empty() || self.systems.iter().any(|chosen| chosen == id);
        SYSTEMS.iter().copied().filter(move |system| is_chosen(system.about().id)).flat_map(|system| {
            let builds = self.baseline.iter().filter(move |_| system.has_baseline());
            std::iter::once(system).chain(builds.map(move |program| Baseline::of(system, program)))
        })
    }

    fn cases(&self) -> impl Iterator<Item = &'static Case> {
        let cases = CASES.iter().filter(|case| self.cases.is_empty() || self.cases.contains(&case.work));
        cases.filter(|case| self.variants.is_empty() || self.variants.contains(&case.variant))
    }

    /// The servers that the chosen systems need.
    pub fn programs(&self) -> Vec<Program> {
        self.systems().filter_map(|system| system.about().server).collect()
    }
}

/// Measures the chosen cases, prints a table for each, and writes the report. Fails at the end if a measurement did.
pub fn compare(options: &Options) -> Result<()> {
    let out = &options.out;
    fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
    let began = Instant::now();
    let conditions = Conditions::new(options.runs.get(), options.seconds)?;
    let mut report = Report { conditions, tables: Vec::new() };
    print!("{report}");
    let mut servers: Vec<_> = options.systems().map(|_| None).collect();
    for case in options.cases() {
        let table = in_turns(case, options, &mut servers);
        print!("{table}");
        report.tables.push(table);
        // After each case, so that an interrupted run leaves its figures.
        fs::write(out.join("peers.md"), report.to_string())?;
        fs::write(out.join("peers.json"), serde_json::to_string_pretty(&report)?)?;
        fs::write(out.join("peers.svg"), plot::Plot(&report).to_string())?;
    }
    eprintln!("\nWrote the report to {} after {:.0?}.", out.display(), began.elapsed());
    ensure!(!report.has_failures(), "some measurements failed");
    Ok(())
}

/// Measures one case in the order A B C A B C. A system that fails once gets no figures for the case.
///
/// `servers` has a place for each system, in which a server can outlive the case.
fn in_turns(case: &'static Case, options: &Options, servers: &mut [Option<Server>]) -> Table {
    let mut turns = Vec::new();
    for (system, server) in options.systems().zip(servers) {
        let outcome = system.lacks(case).map_or(Outcome::Rounds(Vec::new()), Outcome::Unsupported);
        if matches!(outcome, Outcome::Unsupported(_)) {
            *server = None;
        }
        turns.push((system.about(), Series::new(system, case, options.seconds, server), outcome));
    }
    for _ in 0..options.runs.get() {
        for (_, series, outcome) in &mut turns {
            let Outcome::Rounds(rounds) = outcome else { continue };
            match series.measure() {
                Ok(figures) => rounds.push(figures),
                Err(error) => *outcome = Outcome::Failed(format!("{error:#}")),
            }
        }
    }
    Table::new(case, turns.into_iter().map(|(about, _, outcome)| (about, outcome)).collect())
}

/// The main function of a client process. `task` is a [`Task`] as JSON.
pub fn run_client(task: &str) -> Result<()> {
    let Task { system, side, setup } = serde_json::from_str(task)?;
    let system = SYSTEMS.iter().find(|known| known.about().id == system).context("unknown system")?;
    match side {
        Side::Sender => system.send(&setup, &mut Source::new(&setup)),
        Side::Receiver => Sink::run(&setup, |sink| system.receive(&setup, sink)),
    }
}
