//! The command line of `netchan retire`.

use std::time::Duration;

use clap::Args;

use super::options::{Cluster, Home};
use super::recv::cursor;
use super::units::duration_or_zero;

const RETIRE_HELP: &str = "\
Examples:
  netchan retire 'logs/**' --cursor archive --wait 25s
  netchan retire --gone web1 --join build7:4747";

/// Wait until this machine's records are collected, before it ends for good
///
/// Run it after the senders have stopped, while `netchan serve` still runs. After exit code 0 the disk can go, and collectors with --all
/// forget the node once it stops. See docs/fleets.md.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = RETIRE_HELP, mut_arg("join", |join| join.help(JOIN).long_help(None)))]
pub(crate) struct Retire {
    /// Channels of this machine that must be collected: a NAME, or a PATTERN such as 'logs/**'
    #[arg(value_name = "PATTERN", required_unless_present = "gone", requires = "cursors")]
    pub(crate) pattern: Option<String>,
    /// The --cursor of a collector, or the --group of workers; can be repeated
    ///
    /// For one that reads only some of the channels, write CURSOR=PATTERN. Other cursors of these channels are waited for too.
    #[arg(long = "cursor", value_name = "CURSOR", value_parser = collector)]
    pub(crate) cursors: Vec<String>,
    /// Give up after this time, with exit code 1
    #[arg(long, value_name = "TIME", value_parser = duration_or_zero, default_value = "25s")]
    pub(crate) wait: Duration,
    /// Instead, have collectors forget a node that has vanished: its name or id, as `netchan members` lists them
    #[arg(long, value_name = "NODE", conflicts_with_all = ["pattern", "cursors", "wait"], value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) gone: Option<String>,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) home: Home,
}

fn collector(text: &str) -> Result<String, String> {
    cursor(text.split_once('=').map_or(text, |(name, _)| name)).map(|_| text.to_owned())
}

const JOIN: &str = "A permanent node that tells the collectors; can be repeated [default: those that this machine has joined]";
