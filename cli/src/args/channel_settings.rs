//! The command lines of `netchan create`, `set` and `truncate`.

use clap::builder::Resettable;
use clap::{Arg, Args};
use netchan::{Settings, Timestamp};
use netchan_formats::time::{self, When};

use super::options::{Home, IdleExpiry, Keeping, Limits};
use super::units::{Limit, limit};

const CREATE_HELP: &str = "\
Examples:
  netchan create audit --keep-age 90d
  netchan create chat/7 --expire-idle 30d --expire-at 2099-01-01
  netchan create clicks --partitions 8
  netchan create prices --keys latest
  netchan create mails --queue --ceiling 10G
  netchan create build7:4747/metrics --durability os --keep-age 7d --hold-cursors 20G
  netchan create payments --durability sync --unsealable";

/// Create a channel
///
/// If the channel exists with the same settings, nothing changes. If its settings differ, the command fails: `netchan set`
/// changes the limits.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = CREATE_HELP)]
pub(crate) struct Create {
    /// Channel: NAME, HOST:PORT/NAME or @PLACE/NAME
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    /// Number of partitions, 1 to 1024
    ///
    /// The key of a record selects its partition; records without a key are distributed round-robin. The number cannot change later.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub(crate) partitions: Option<u16>,
    #[command(flatten)]
    pub(crate) keeping: Keeping,
    #[command(flatten)]
    pub(crate) expiry: Expiry,
    #[command(flatten)]
    pub(crate) home: Home,
}

const SET_HELP: &str = "\
Examples:
  netchan set app --keep-age 30d --keep-size 50G --keep-records 1000000
  netchan set app --keep-age none
  netchan set orders --keys indexed                # for netchan get
  netchan set app --expire-idle 90d --expire-at none
  netchan set app --ceiling 60G --when-full block
  netchan set app --keep-free 1M --least-size 10M --least-records 1000
  netchan set build7:4747/app --keep-age 7d --hold-cursors 20G
  netchan set 'logs/*' --keep-age 7d               # each channel one level below logs";

/// Change a channel's retention, size limits and index
///
/// Limits that are not given stay as they are; `none` removes one. The oldest records are deleted first, and a receiver that still
/// wanted them reports a gap. Disk space is freed in segments, so a channel can take up to twice its limits, plus a few MiB.
/// --ceiling is exceeded by one batch of records at most. New limits also apply to the records that the channel has already;
/// those in a large segment may stay until all of it can be deleted. The command counts what it deletes at once;
/// with --keep-age, more may go shortly after.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = SET_HELP, mut_args = without_variable)]
pub(crate) struct Set {
    /// Channel, or a pattern for several: NAME, 'logs/*', HOST:PORT/NAME or @PLACE/NAME
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    #[command(flatten)]
    pub(crate) limits: Limits,
    #[command(flatten)]
    pub(crate) expiry: Expiry,
    #[command(flatten)]
    pub(crate) home: Home,
}

/// The times at which a whole channel is deleted.
#[derive(Clone, Debug, Args)]
pub(crate) struct Expiry {
    #[command(flatten)]
    idle: IdleExpiry,
    /// Delete the whole channel at this date or time (2099-01-01), or `none`
    #[arg(long, value_name = "TIME", value_parser = date_limit)]
    expire_at: Option<Limit<Timestamp>>,
}

impl Expiry {
    /// Adds the options that were given to `settings`.
    pub(crate) fn added_to(&self, settings: Settings) -> Settings {
        let mut settings = self.idle.added_to(settings);
        if let Some(Limit(time)) = self.expire_at {
            settings = settings.expire_at(time);
        }
        settings
    }
}

fn date_limit(text: &str) -> Result<Limit<Timestamp>, String> {
    limit(text, |text| match time::parse(text)? {
        When::Ago(_) => Err("give a date, or use --expire-idle for a duration".into()),
        When::At(time) => Ok(time),
    })
}

/// Defaults of new channels do not change one that exists.
fn without_variable(arg: Arg) -> Arg {
    let is_limit = arg.get_value_names().is_some() && arg.get_help_heading().is_none();
    let arg = if is_limit { arg.env(Resettable::Reset) } else { arg };
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    match help.split_once(" [default") {
        Some((help, _)) => arg.help(help.to_owned()),
        None => arg,
    }
}

const TRUNCATE_HELP: &str = "\
Examples:
  netchan truncate app --before 100 --yes          # 100 becomes the first offset
  netchan truncate app --before 7d --yes           # records older than a week
  netchan truncate build7:4747/app --before 2026-01-01 --yes
  netchan truncate 'logs/**' --before 7d --yes     # a pattern takes a time, not an offset";

/// Delete a channel's oldest records
///
/// Retention settings do not protect them. A receiver that still wanted them reports a gap. `--before now` deletes all.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = TRUNCATE_HELP)]
pub(crate) struct Truncate {
    /// Channel, or a pattern for several: NAME, 'logs/*', HOST:PORT/NAME or @PLACE/NAME
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    /// Delete records before this offset or time (100, 7d, 2026-01-01)
    #[arg(long, value_name = "OFFSET|TIME", value_parser = before, allow_hyphen_values = true)]
    pub(crate) before: Before,
    /// Don't ask for confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) home: Home,
}

/// The first record to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Before {
    Offset(u64),
    Time(When),
}

fn before(text: &str) -> Result<Before, String> {
    match text.parse() {
        Ok(offset) => Ok(Before::Offset(offset)),
        Err(_) => time::parse(text).map(Before::Time),
    }
}
