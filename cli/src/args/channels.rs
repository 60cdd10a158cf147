//! The command lines of `netchan ls`, `info`, `seal` and `rm`.

use clap::Args;

use super::options::{Cluster, Home};

const LS_HELP: &str = "\
Examples:
  netchan ls
  netchan ls logs/ --json | jq -r .name        # names that begin with logs/
  netchan ls 'logs/*'                          # one level below logs
  netchan ls build7:4747                       # on another node
  netchan ls --all --join build7:4747          # on all nodes of the cluster
  netchan ls 'build7:4747/logs/**'             # any number of levels
  netchan ls @prod --token-file token";

/// List channels
#[derive(Clone, Debug, Args)]
#[command(after_long_help = LS_HELP)]
pub(crate) struct Ls {
    /// Channels to list: PREFIX, PATTERN, HOST:PORT or HOST:PORT/PREFIX [default: all of this machine]
    ///
    /// In a pattern `*` matches any text within one level of the name, and `**` any number of levels. If no name begins with PREFIX, the
    /// command fails, unless PREFIX ends in a slash.
    #[arg(value_name = "CHANNELS", default_value = "", hide_default_value = true)]
    pub(crate) place: String,
    /// List the channels of all nodes of the cluster, as HOST:PORT/NAME
    #[arg(long)]
    pub(crate) all: bool,
    /// Print a JSON object for each channel
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) home: Home,
}

const INFO_HELP: &str = "\
Examples:
  netchan info app
  netchan info app --json | jq .retention
  netchan info build7:4747/app --json | jq .durable";

/// Show a channel's details: records, sizes, times, settings
#[derive(Clone, Debug, Args)]
#[command(after_long_help = INFO_HELP)]
pub(crate) struct Info {
    /// Channel, or a pattern for several: NAME, 'logs/*', HOST:PORT/NAME or @PLACE/NAME
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    /// Print a JSON object
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) home: Home,
}

const SEAL_HELP: &str = "\
Examples:
  netchan seal app
  netchan seal build7:4747/app";

/// Mark a channel as complete for good: receivers end, later sends are refused
///
/// A seal cannot be undone, and the command does not ask. Further records need another channel, or `netchan rm` of this one.
/// `netchan create --unsealable` makes a channel that refuses it.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = SEAL_HELP)]
pub(crate) struct Seal {
    /// Channel: NAME, HOST:PORT/NAME or @PLACE/NAME
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    #[command(flatten)]
    pub(crate) home: Home,
}

const RM_HELP: &str = "\
Examples:
  netchan rm app --yes
  netchan rm build7:4747/app --yes
  netchan rm 'logs/*' --yes               # without --yes it lists them and asks";

/// Delete a channel and all its records
///
/// A running `send` to it ends with an error. The next one creates it again: `send --follow` and `--resume` then send their files from the first line. To remove the
/// records alone, so that senders go on where they are, use `netchan truncate CHANNEL --before now`.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = RM_HELP)]
pub(crate) struct Rm {
    /// Channel, or a pattern for several: NAME, 'logs/*', HOST:PORT/NAME or @PLACE/NAME
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    /// Don't ask for confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) home: Home,
}
