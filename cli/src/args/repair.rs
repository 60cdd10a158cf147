//! The command line of `netchan repair`.

use clap::Args;

use super::options::Home;

const REPAIR_HELP: &str = "\
Examples:
  netchan repair --dry-run              # shows what it would do, for all channels
  netchan repair app
  netchan repair ./data --json          # another data directory
  netchan repair --without-bucket       # the bucket is gone for good
  netchan repair --new-id               # on a machine that was cloned with its data directory
  netchan repair && netchan verify";

/// Repair damaged channels of this machine
///
/// Stop the node that uses the data directory first. If the directory has a bucket, what is damaged in any channel is fetched from there.
/// Records that are not damaged stay, and receivers report the lost ones as a gap. No
/// data is destroyed: a damaged file is first copied to one that ends in `.bad`. A repair that was interrupted can be run again. The exit
/// code is 1 if something could not be repaired; the report says what to do.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = REPAIR_HELP)]
pub(crate) struct Repair {
    /// Channel, or data directory such as ./data [default: all channels of this machine]
    ///
    /// If a directory NAME exists here, it is taken as the data directory.
    #[arg(value_name = "DIR|NAME")]
    pub(crate) target: Option<String>,
    /// Report what would be done, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Give a copied data directory, and its channels, ids of their own
    ///
    /// Records, cursors and groups stay. It needs free space for a copy of all channels. See docs/membership.md.
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) new_id: bool,
    /// Do not ask the directory's bucket, and declare damaged records lost
    #[arg(long, conflicts_with = "new_id")]
    pub(crate) without_bucket: bool,
    /// Print a JSON object for each channel
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) home: Home,
}
