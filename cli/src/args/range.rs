//! The range of time between `--since` and `--until`.

use std::time::Duration;

use netchan::Timestamp;
use netchan_formats::time::{When, in_message, strftime};

/// How much the clock of another machine may be ahead of this one.
const CLOCK_SKEW: Duration = Duration::from_secs(300);

/// Returns true if `time` is later than that of any clock.
pub(crate) fn is_future(time: Timestamp, now: Timestamp) -> bool {
    time > now.plus_nanos(CLOCK_SKEW.as_nanos() as i64)
}

/// Checks that `--since` is not later than `--until`.
///
/// # Errors
/// Names both in local time, and suggests yesterday for a range over midnight.
pub(crate) fn check_range(since: When, until: When, now: Timestamp) -> Result<(), String> {
    if since == until
        && matches!(since, When::At(_))
        && strftime(since.at(now), "%T").as_deref() == Some("00:00:00")
    {
        return Err("--since and --until are the same time, since a date means the start of that day: give the next day to --until".into());
    }
    if since.at(now) <= until.at(now) {
        return Ok(());
    }
    let local = |when: When, form| strftime(when.at(now), form).unwrap_or_default();
    let shown = |when| if let When::At(time) = when { in_message(time) } else { local(when, "%F %T %Z") };
    let is_today = |when| local(when, "%F") == local(When::At(now), "%F");
    let text =
        format!("--since {} is later than --until {}: no record can match", shown(since), shown(until));
    if matches!(since, When::At(_)) && is_today(since) && is_today(until) {
        let time = local(since, "%T");
        let time = time.strip_suffix(":00").unwrap_or(&time);
        return Err(format!("{text}; for a range over midnight, use --since 'yesterday {time}'"));
    }
    Err(text)
}
