//! The rules for a channel's settings, whoever gives them.

use std::time::Duration;

use netchan_proto::limits::MAX_NAME;
use netchan_proto::{ChannelName, Durability, Keys, LogOptions, Retention, Settings, WhenFull};
use netchan_store::{MAX_SEGMENT_BYTES, MIN_SEGMENT_BYTES};

use crate::error::{Error, ErrorKind};

/// With less, a channel could expire before its first record. A 0 may also be meant as "never".
pub(super) const MIN_IDLE: Duration = Duration::from_secs(1);

/// Refuses a name that leaves no room for the names that a channel with these options needs beside it.
pub(super) fn check_name(name: &ChannelName, options: &LogOptions) -> Result<(), Error> {
    if let Some(count) = options.partitions {
        check_ending(name, &format!("@{}", count.get() - 1), &format!("a channel with {count} partitions"))?;
    }
    if options.retention.is_queue() {
        check_name_of_jobs(name)?;
    }
    Ok(())
}

/// Refuses a name that leaves no room for `NAME.results`. The name of the dead jobs is shorter.
pub(crate) fn check_name_of_jobs(name: &ChannelName) -> Result<(), Error> {
    check_ending(name, ".results", "a channel with jobs")
}

fn check_ending(name: &ChannelName, ending: &str, channel: &str) -> Result<(), Error> {
    let len = name.base().as_str().len();
    let most = MAX_NAME - ending.len();
    if len <= most {
        return Ok(());
    }
    let what = format!(
        "the name is too long: it has {len} bytes, and that of {channel} can have {most}, to leave room for NAME{ending}; use a shorter one"
    );
    Err(Error::new(ErrorKind::Denied, what))
}

/// Refuses a compression that this build lacks: the records would be stored without it.
pub(crate) fn check_compression(options: &LogOptions) -> Result<(), Error> {
    if options.compression.is_known() {
        return Ok(());
    }
    let what =
        format!("this node was built without {} compression; nothing was changed", options.compression);
    Err(Error::new(ErrorKind::Unsupported, what))
}

/// Refuses the minimum of records that a creator has chosen beside [`Keys::Latest`]. Both are stored in one field, so the store cannot see it.
pub(crate) fn check_keys(settings: &Settings, options: &LogOptions) -> Result<(), Error> {
    if settings.key_mode() != Some(Keys::Latest) || options.retention.is_latest() {
        return Ok(());
    }
    let what = "a channel with `--keys latest` cannot have a minimum of records; nothing was changed";
    Err(Error::new(ErrorKind::Denied, what))
}

/// `options` without what a channel with [`Keys::Latest`] cannot have.
pub(super) fn fit_for_latest(options: LogOptions) -> LogOptions {
    let Retention { hold_cursors, when_full, .. } = options.retention;
    let retention = Retention {
        hold_cursors: hold_cursors.filter(|_| !options.retention.is_queue()),
        when_full: if when_full == WhenFull::TrimOldest { WhenFull::default() } else { when_full },
        ..Retention::default()
    };
    LogOptions { retention, durability: Durability::Sync, ..options }
}

/// `options` with the given settings applied, within the limits that a log has.
pub(crate) fn merge(settings: &Settings, options: &LogOptions) -> LogOptions {
    let mut options = settings.apply_to(options);
    options.segment_bytes = options.segment_bytes.clamp(MIN_SEGMENT_BYTES, MAX_SEGMENT_BYTES);
    options
}
