//! The options of `netchan serve` for a bucket, and the command line of `netchan restore`.

use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use clap::{Args, ValueEnum};
use netchan::{BucketMode, BucketOptions, Pattern};
use netchan_formats::time::{self, When};

use super::options::Home;
use super::units::{duration, duration_or_zero, size};

/// The bucket with a copy of the data directory.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Bucket")]
pub(crate) struct Bucket {
    /// Keep a copy of the data directory at s3://BUCKET/PREFIX or file:///PATH [default: as before]
    ///
    /// A directory goes on with the bucket that it owns; `none` declines that. Keys, region and endpoint come from the AWS_ variables.
    /// See docs/bucket.md.
    #[arg(long, value_name = "URL", env = "NETCHAN_BUCKET", conflicts_with = "stdio")]
    bucket: Option<String>,
    /// Choose whether acknowledgements wait for the bucket [default: as before, at first backup]
    #[arg(
        long,
        value_name = "MODE",
        value_enum,
        env = "NETCHAN_BUCKET_MODE",
        conflicts_with = "stdio",
        hide_short_help = true
    )]
    bucket_mode: Option<Mode>,
    /// Keep what is deleted for this long, for `restore --at`; 0s keeps nothing [default: as before, at first 0s]
    #[arg(long, value_name = "TIME", value_parser = duration_or_zero, env = "NETCHAN_BUCKET_HISTORY", conflicts_with = "stdio", hide_short_help = true)]
    bucket_history: Option<Duration>,
    /// Keep about this much on the disk, and read older records from the bucket [default: all]
    #[arg(long, value_name = "SIZE", value_parser = size, env = "NETCHAN_LOCAL_SIZE", conflicts_with = "stdio", hide_short_help = true)]
    local_size: Option<u64>,
    /// Mean time between uploads, which limits their cost [default: 1s, in safe mode 100ms]
    #[arg(long, value_name = "TIME", value_parser = interval, env = "NETCHAN_BUCKET_INTERVAL", conflicts_with = "stdio", hide_short_help = true)]
    bucket_interval: Option<Duration>,
    /// In safe mode, how long this node may be silent before a follower takes over: 1s to 1h [default: as before, at first 5s]
    #[arg(long, value_name = "TIME", value_parser = takeover, env = "NETCHAN_TAKEOVER_AFTER", conflicts_with = "stdio", hide_short_help = true)]
    takeover_after: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Mode {
    /// Upload in the background; `netchan restore` brings back what was uploaded
    Backup,
    /// Durable means that the bucket has it; a second node follows, and takes over
    Safe,
}

/// The value of `--bucket` that asks for no bucket.
const NONE: &str = "none";
const HOUR: Duration = Duration::from_secs(3600);

fn interval(text: &str) -> Result<Duration, String> {
    Some(duration_or_zero(text)?).filter(|time| *time <= HOUR).ok_or_else(|| "must be at most 1h".into())
}

fn takeover(text: &str) -> Result<Duration, String> {
    let is_valid = |time: &Duration| (Duration::from_secs(1)..=HOUR).contains(time);
    Some(duration(text)?).filter(is_valid).ok_or_else(|| "must be from 1s to 1h".into())
}

impl Bucket {
    pub(crate) fn is_given(&self) -> bool {
        self.bucket.is_some() && !self.is_declined()
    }

    pub(crate) fn is_declined(&self) -> bool {
        self.bucket.as_deref() == Some(NONE)
    }

    /// The options for the node, if there is a bucket. `owned` is the URL of the directory's own. Sends no request.
    ///
    /// # Errors
    /// The URL is invalid, or missing beside another option. clap cannot check that: the URL may be in the configuration file.
    pub(crate) fn open(&self, owned: Option<&str>) -> Result<Option<BucketOptions>> {
        if self.is_declined() {
            return Ok(None);
        }
        let Some(url) = self.bucket.as_deref().or(owned) else {
            let options = [
                self.bucket_mode.map(|_| "--bucket-mode"),
                self.bucket_history.map(|_| "--bucket-history"),
                self.local_size.map(|_| "--local-size"),
                self.bucket_interval.map(|_| "--bucket-interval"),
                self.takeover_after.map(|_| "--takeover-after"),
            ];
            let Some(option) = options.into_iter().flatten().next() else { return Ok(None) };
            bail!("{option} needs --bucket URL");
        };
        if self.takeover_after.is_some() && self.bucket_mode != Some(Mode::Safe) {
            bail!("--takeover-after needs --bucket-mode safe: no node takes over from a backup");
        }
        let options = if self.is_given() {
            BucketOptions::new(netchan::bucket::open(url)?)
        } else {
            let bucket = netchan::bucket::open(url).map_err(|error| {
                anyhow!("cannot go on with {url}: {error}. To serve without it, add --bucket none")
            })?;
            // The keys may have been left out with the URL, and a machine without a role looks like a bucket that is away.
            BucketOptions::new(bucket).needs_answer()
        };
        let options = match self.bucket_mode {
            Some(Mode::Backup) => options.mode(BucketMode::Backup),
            Some(Mode::Safe) => options.mode(BucketMode::Safe),
            None => options,
        };
        let options = self.bucket_history.into_iter().fold(options, BucketOptions::history);
        let options = self.local_size.into_iter().fold(options, BucketOptions::local_size);
        let options = self.bucket_interval.into_iter().fold(options, BucketOptions::interval);
        Ok(Some(self.takeover_after.into_iter().fold(options, BucketOptions::takeover)))
    }
}

const RESTORE_HELP: &str = "\
Examples:
  netchan restore file://$PWD/backup --data-dir restored
  netchan restore file://$PWD/backup --data-dir successor --take-over
  netchan restore file://$PWD/backup --data-dir earlier --at 1s --channel 'logs/*'
  netchan restore file://$PWD/backup --data-dir rest --salvage
  netchan restore file://$PWD/backup --data-dir small --newest
  netchan restore file://$PWD/backup --data-dir copy --json && netchan verify --data-dir copy";

/// Fetch a data directory from its bucket
///
/// Channels, cursors, groups and producers come back as `netchan serve --bucket` has uploaded them. The bucket is only read, and a restore
/// that was interrupted can be run again.
///
/// The data directory must be empty, or the one that the bucket belongs to: that gets back what --local-size has evicted, and can then
/// be used without the bucket. With --at, --channel or --salvage it must be empty, and does not belong to the bucket afterwards. See docs/bucket.md.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = RESTORE_HELP)]
pub(crate) struct Restore {
    /// The bucket: s3://BUCKET/PREFIX or file:///PATH
    #[arg(value_name = "URL")]
    pub(crate) url: String,
    /// Let the directory continue the backup although its node has not stopped, as when the machine is lost
    ///
    /// If that node still runs, its backup ends once this directory is served with the bucket.
    #[arg(long, conflicts_with_all = ["at", "channels", "salvage"])]
    pub(crate) take_over: bool,
    /// Leave old records in the bucket, where `serve --bucket` reads them
    #[arg(long, conflicts_with_all = ["at", "channels", "salvage"])]
    pub(crate) newest: bool,
    /// Restore the state of this time, such as 14:30 or 2h; needs `serve --bucket-history`
    #[arg(long, value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    pub(crate) at: Option<When>,
    /// Restore only this channel, or those that match a pattern; can be repeated
    #[arg(long = "channel", value_name = "PATTERN")]
    pub(crate) channels: Vec<Pattern>,
    /// Restore all that is whole although objects are missing or damaged; name the rest, with exit code 3
    #[arg(long)]
    pub(crate) salvage: bool,
    /// Print the result as a JSON object
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) home: Home,
}
