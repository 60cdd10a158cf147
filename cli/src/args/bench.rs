//! The command lines of `netchan bench` and `netchan bench soak`.

use std::num::{NonZeroU32, NonZeroU64};
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use serde::{Deserialize, Serialize};

use super::options::Durability;
use super::units::size;

const BENCH_HELP: &str = "\
Examples:
  netchan bench stream catch-up --size 64,1K --seconds 0.2 --runs 3        # two cases, two sizes
  netchan bench latency --rate 2000 --seconds 0.5 --runs 1 --plots plots   # draws plots/latency.svg
  netchan bench stream --dir . --seconds 0.2 --runs 1                      # on this disk
  netchan bench stream --connect build7:4747 --token s3cret --seconds 0.2 --runs 1
  netchan bench publish --durability interval --seconds 0.2 --runs 1 --json | jq .rows
  netchan bench publish --keys 1000 --seconds 0.2 --runs 1
  netchan bench fan-out --receivers 3 --size 1K --seconds 0.1 --runs 1
  netchan bench stream --tls --seconds 0.2 --runs 1                        # what encryption costs
  netchan bench stream --runtimes tokio,smol,std --seconds 0.2 --runs 1
  netchan bench filter --size 100 --seconds 0.2 --runs 1
  netchan bench channels --channels 50 --rate 500 --seconds 0.5 --runs 1
  netchan bench idle --channels 50 --connections 50 --settle 0.5 --runs 1 --check
  netchan bench soak --minutes 0.05                                        # watches a loaded node";

/// Measure throughput and latency on this machine
///
/// Two processes exchange records over loopback TCP, with one `send` and one `recv` call for each record. Figures are medians
/// over the runs. Next to them stands what the machine itself can do, measured in the same runs: framed TCP without netchan, write +
/// fdatasync, fdatasync alone, memcpy.
///
/// Latency counts from the moment at which a record was due, so a stall delays all records that were due meanwhile (no coordinated omission).
///
/// Without a case, everything is measured, which takes some minutes.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = BENCH_HELP, args_conflicts_with_subcommands = true)]
pub(crate) struct Bench {
    #[command(subcommand)]
    pub(crate) mode: Option<Mode>,
    /// Cases to measure [default: all]
    #[arg(value_enum, value_name = "CASE")]
    pub(crate) cases: Vec<Case>,
    /// Payload sizes, separated by commas
    #[arg(long, value_name = "SIZES", value_delimiter = ',', value_parser = size, default_value = "100,1K")]
    pub(crate) size: Vec<u64>,
    /// Duration of each measurement in seconds
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = number)]
    pub(crate) seconds: f64,
    /// Number of runs
    #[arg(long, value_name = "N", default_value = "5")]
    pub(crate) runs: NonZeroU32,
    /// When a record is acknowledged [default: sync; for latency os and sync]
    #[arg(long, value_name = "WHEN", value_enum)]
    pub(crate) durability: Option<Durability>,
    /// Print a JSON object
    #[arg(long)]
    pub(crate) json: bool,
    /// Exit with code 1 if a figure misses its target
    #[arg(long)]
    pub(crate) check: bool,
    /// Draw latency.svg and sizes.svg into this directory
    #[arg(long, value_name = "DIR")]
    pub(crate) plots: Option<PathBuf>,
    /// Directory for the channels, deleted at the end [default: the system's temporary directory]
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Measure through this running node
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) connect: Option<String>,
    /// The token of that node. The list of processes may show it: prefer NETCHAN_TOKEN
    #[arg(long, value_name = "TOKEN", env = "NETCHAN_TOKEN", hide_default_value = true)]
    pub(crate) token: Option<String>,
    /// Measure stream, catch-up, latency and idle connections with TLS as well, and compare
    #[arg(long, help_heading = CASES)]
    pub(crate) tls: bool,
    /// Runtimes for stream and latency, separated by commas
    #[arg(long, help_heading = CASES, value_enum, value_name = "RUNTIMES", value_delimiter = ',', default_value = "tokio")]
    pub(crate) runtimes: Vec<Runtime>,
    /// Number of different keys of the records [default: records without keys]
    #[arg(long, help_heading = CASES, value_name = "N")]
    pub(crate) keys: Option<NonZeroU32>,
    /// Records a second in latency, and over all channels in channels
    #[arg(long, help_heading = CASES, value_name = "N", default_value = "10000")]
    pub(crate) rate: NonZeroU64,
    /// Number of receivers in fan-out
    #[arg(long, help_heading = CASES, value_name = "N", default_value = "10")]
    pub(crate) receivers: NonZeroU32,
    /// Number of channels in channels and idle
    #[arg(long, help_heading = CASES, value_name = "N", default_value = "1000")]
    pub(crate) channels: NonZeroU32,
    /// Number of idle connections in idle
    #[arg(long, help_heading = CASES, value_name = "N", default_value = "2000")]
    pub(crate) connections: NonZeroU32,
    /// Seconds for which a node's memory must be constant before idle reads it; logs free theirs after 10 s without use
    #[arg(long, help_heading = CASES, value_name = "SECONDS", default_value = "12", value_parser = number)]
    pub(crate) settle: f64,
    /// Run one process of a benchmark, which the first line of stdin describes
    #[arg(long, hide = true)]
    pub(crate) role: bool,
}

/// Heading of the options that concern some of the cases.
const CASES: &str = "Options of cases";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Mode {
    Soak(Soak),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Case {
    /// Send without a receiver, until all records are durable
    Publish,
    /// Send and receive at the same time
    Stream,
    /// Receive stored records from a node that has just started
    CatchUp,
    /// Time from when a record is due until it is received, at a constant rate
    Latency,
    /// Like stream, with several receivers of one channel
    FanOut,
    /// Time until a record is durable, with many channels at a constant rate
    Channels,
    /// A filter that selects one record of a hundred, compared with receiving all; and a filter on JSON, compared with parsing it
    Filter,
    /// Memory of an idle node, and of each idle connection and channel
    Idle,
}

/// Runtime of the sender and the receiver of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
pub(crate) enum Runtime {
    Tokio,
    Smol,
    /// Plain threads, no runtime
    Std,
}

const SOAK_HELP: &str = "\
Examples:
  netchan bench soak --minutes 0.05 --size 1K --keep-size 64M --json | jq .verdicts
  netchan bench soak --minutes 0.05 --plots plots --dir .   # draws plots/soak.svg";

/// Load a node for a long time, and check that its memory, descriptors and threads don't grow
///
/// A process sends to `netchan serve` and another one receives, at half the rate that they can reach. Meanwhile the node deletes the oldest
/// records. The exit code is 1 if memory, descriptors or threads grow, or if a record is missing.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = SOAK_HELP)]
pub(crate) struct Soak {
    /// Duration in minutes
    #[arg(long, value_name = "MINUTES", default_value = "20", value_parser = number)]
    pub(crate) minutes: f64,
    /// Payload size
    #[arg(long, value_name = "SIZE", value_parser = size, default_value = "100")]
    pub(crate) size: u64,
    /// Delete the channel's oldest records beyond this size
    #[arg(long, value_name = "SIZE", value_parser = size, default_value = "1G")]
    pub(crate) keep_size: u64,
    /// Print a JSON object
    #[arg(long)]
    pub(crate) json: bool,
    /// Draw soak.svg into this directory
    #[arg(long, value_name = "DIR")]
    pub(crate) plots: Option<PathBuf>,
    /// Directory for the channel, deleted at the end [default: the system's temporary directory]
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
}

/// Parses a number of seconds or minutes.
fn number(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(number) if (0.01..=100_000.0).contains(&number) => Ok(number),
        _ => Err("expected a number between 0.01 and 100000".into()),
    }
}
