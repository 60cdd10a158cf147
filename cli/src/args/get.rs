//! The command line of `netchan get`.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use netchan_formats::Template;

use super::options::{CONNECTION, Cluster, Home};
use super::recv::{Ending, OUTPUT};
use super::units::duration_or_zero;

const GET_HELP: &str = "\
Exit codes (`netchan --help` has all):
  6 if the key has no value: it was never sent, or is deleted.

Examples:
  netchan get accounts ann
  netchan get accounts ann --history --format '%t %s'
  netchan get build7:4747/accounts ann --wait 10s
  netchan get accounts ann --json | jq -r .position   # for send --if-keys-unchanged
  netchan get accounts ann --raw --via 'ssh build7 netchan serve --stdio'";

/// Print the newest value of a key
///
/// The channel needs an index, which `netchan set CHANNEL --keys indexed` adds. See docs/receiving.md.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = GET_HELP)]
pub(crate) struct Get {
    /// Channel: NAME, HOST:PORT/NAME or @PLACE/NAME
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    /// The key; put -- before one that begins with a dash
    #[arg(value_name = "KEY", allow_negative_numbers = true)]
    pub(crate) key: OsString,
    /// Print all records of the key since it was last deleted, the oldest first
    #[arg(long)]
    pub(crate) history: bool,
    /// Print records in this format, such as '%t %s'; `netchan help recv` lists its fields
    #[arg(short, long, help_heading = OUTPUT, value_name = "FORMAT", conflicts_with = "json", allow_hyphen_values = true)]
    pub(crate) format: Option<Template>,
    /// Print each record as `recv --json` does, with the position of the answer
    ///
    /// The position is for `send --if-keys-unchanged` and `recv --from`. A key without a value gives an object with the position alone.
    #[arg(long, help_heading = OUTPUT, conflicts_with_all = ["null", "delimiter"])]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) ending: Ending,
    /// Print control characters to a terminal unchanged; by default they are escaped there
    #[arg(long, help_heading = OUTPUT, hide_short_help = true)]
    pub(crate) raw: bool,
    /// Wait this long for a node that cannot be reached [default: 0s]
    #[arg(long, help_heading = CONNECTION, value_name = "TIME", value_parser = duration_or_zero)]
    pub(crate) wait: Option<Duration>,
    /// Connect through the stdin and stdout of this shell command, such as 'ssh HOST netchan serve --stdio'
    #[arg(long, help_heading = CONNECTION, value_name = "COMMAND", conflicts_with_all = ["join", "lan", "token", "token_file"], hide_short_help = true)]
    pub(crate) via: Option<String>,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) home: Home,
}
