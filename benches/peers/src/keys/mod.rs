//! State by key: lookups, conditional appends, and channels that keep the newest record of each key.
//!
//! | module | has |
//! |---|---|
//! | `rows` | the work of each row, its checks and its goal |
//! | `systems` | the traits that the rows use, and one file for each system |
//! | `data` | keys and values, and the check of an answer |
//! | `measure` | rounds, and the rate of several clients |
//! | `report` | the table |

mod data;
mod measure;
mod report;
mod rows;
mod systems;

use std::num::NonZero;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use self::measure::Plan;
use self::rows::{Row, Rows};
pub use self::systems::node::run_node;
use crate::conditions::{Conditions, parse_seconds};
use crate::server::Program;

/// Time for a row beyond a multiple of its measurements. A client would wait for ever for a node that has crashed.
const GRACE: Duration = Duration::from_secs(300);

#[derive(clap::Args)]
pub struct Options {
    /// Rows to measure, separated by commas [default: all]
    #[arg(long, value_delimiter = ',')]
    rows: Vec<Row>,
    /// Rounds; each measures both sides of a row once
    #[arg(long, alias = "runs", default_value = "5")]
    rounds: NonZero<u32>,
    /// Duration of one measurement
    #[arg(long, default_value = "2", value_parser = parse_seconds)]
    seconds: Duration,
}

impl Options {
    fn rows(&self) -> impl Iterator<Item = Row> {
        Row::value_variants().iter().copied().filter(|row| self.rows.is_empty() || self.rows.contains(row))
    }

    /// The servers that the chosen rows need.
    pub fn programs(&self) -> Vec<Program> {
        self.rows().filter_map(Row::program).collect()
    }
}

/// Measures the chosen rows, and prints each when it is done. Fails at the end if a row did.
///
/// All clients share one thread, which leaves the other cores to the server.
#[tokio::main(flavor = "current_thread")]
pub async fn compare(options: &Options) -> Result<()> {
    let plan = Plan { rounds: options.rounds.get(), duration: options.seconds };
    let limit = (plan.duration * 10).saturating_mul(plan.rounds) + GRACE;
    println!("{}\n{}", Conditions::new(plan.rounds as usize, plan.duration)?, report::HEAD);
    let (began, mut rows, mut has_failed) = (Instant::now(), Rows::default(), false);
    for row in options.rows() {
        let measured = tokio::time::timeout(limit, rows.measure(row, plan)).await;
        match measured.with_context(|| format!("gave up after {limit:?}")).flatten() {
            Ok(lines) => lines.iter().for_each(|line| println!("{}", line.text(row))),
            Err(error) => {
                println!("{}", report::failure(row, &error));
                has_failed = true;
            }
        }
    }
    eprintln!("\nDone after {:.0?}.", began.elapsed());
    ensure!(!has_failed, "some rows failed");
    Ok(())
}
