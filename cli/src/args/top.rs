//! The command line of `netchan top`.

use std::time::Duration;

use clap::Args;

use super::options::Home;
use super::units::duration;

const TOP_HELP: &str = "\
Examples:
  netchan top build7:4747 --once               # one sample, as text
  netchan top build7:4747 --once --json --interval 200ms | jq .channels";

/// Watch a node live: channels, rates, receivers and their lag, disk
///
/// `netchan top` watches the node of this machine, `netchan top build7:4747` another one, and `netchan top build7:4747/orders` only the
/// channels whose names begin with `orders`. Enter opens a channel, `s` sorts, `/` filters, and `?` lists all keys. If the node
/// restarts, `top` reconnects.
///
/// LAG counts the records that a connected receiver has not been sent yet; it may not have processed the others. BEHIND is the age of the
/// oldest of these. CURSOR-LAG counts those
/// that the slowest cursor has not committed, also while no receiver runs. `netchan cursor ls` lists all cursors.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = TOP_HELP)]
pub(crate) struct Top {
    /// PREFIX, HOST:PORT or HOST:PORT/PREFIX [default: the node of this machine]
    #[arg(value_name = "NODE", default_value = "", hide_default_value = true)]
    pub(crate) place: String,
    /// Time between samples
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "1s")]
    pub(crate) interval: Duration,
    /// Print one sample as text and exit
    ///
    /// The rates in it are measured over one interval.
    #[arg(long)]
    pub(crate) once: bool,
    /// Print the sample as a JSON object
    #[arg(long, requires = "once")]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) home: Home,
}
