//! The command line of `netchan verify`.

use clap::Args;

use super::options::Home;

const VERIFY_HELP: &str = "\
Examples:
  netchan verify
  netchan verify app --json
  netchan verify build7:4747/app         # on another node: receives the whole channel
  netchan verify --data-dir . || true    # another data directory";

/// Find damaged or lost records
///
/// It reads every byte of the channels, checks all checksums and the order of records, and reports what is damaged and where. It changes
/// nothing and takes no lock, so it can run beside the node. The exit code is 1 if something is damaged.
///
/// `(state)` is the log in which a node keeps its cursors. The counts include deleted records whose disk space has not been freed yet.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = VERIFY_HELP)]
pub(crate) struct Verify {
    /// Channels: NAME, HOST:PORT/NAME or @PLACE/NAME [default: all channels of this machine]
    #[arg(value_name = "CHANNEL")]
    pub(crate) targets: Vec<String>,
    /// Print a JSON object for each channel
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) home: Home,
}
