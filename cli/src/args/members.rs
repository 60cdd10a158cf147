//! The command lines of `netchan members` and `find`.

use clap::Args;
use netchan::Pattern;

use super::options::{Cluster, Home};

const MEMBERS_HELP: &str = "\
Examples:
  netchan members --join build7:4747
  netchan members --join build7:4747 --json | jq -r .name
  netchan members --join build7:4747 --watch";

/// List the nodes of the cluster
///
/// `netchan serve --join ADDR` forms a cluster, in which channels are found by their names; it keeps no copies of
/// them. Commands on its machines need no --join. A node that failed or left is listed until some time after it has retired.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = MEMBERS_HELP)]
pub(crate) struct Members {
    /// Print a JSON object for each node
    #[arg(long)]
    pub(crate) json: bool,
    /// Print each change until the command is stopped
    #[arg(short, long)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) home: Home,
}

const FIND_HELP: &str = "\
Examples:
  netchan find 'logs/*' --join build7:4747
  netchan find app --join build7:4747 --json | jq -r .name";

/// Find the nodes of the cluster that have a given channel
///
/// Prints HOST:PORT/NAME for each. With the same --join, `netchan recv NAME --all` receives them all.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = FIND_HELP)]
pub(crate) struct Find {
    /// Name of the channel, or a pattern such as 'logs/*'
    #[arg(value_name = "NAME")]
    pub(crate) name: Pattern,
    /// Print a JSON object for each node
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) home: Home,
}
