//! Sizes, durations and limits on the command line.

use std::time::Duration;

use netchan_formats::time;

/// The shortest lease of a job. A worker says three times within it that it still works.
const MIN_LEASE: Duration = Duration::from_millis(100);

/// A duration above zero.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    match duration_or_zero(text)? {
        Duration::ZERO => Err("must be longer than 0".into()),
        duration => Ok(duration),
    }
}

/// The time within which a worker answers, or says that it still works.
pub(super) fn lease(text: &str) -> Result<Duration, String> {
    match duration(text)? {
        lease if lease < MIN_LEASE => Err(format!("must be at least {MIN_LEASE:?}, or jobs are done twice")),
        lease => Ok(lease),
    }
}

pub(super) fn heartbeat(text: &str) -> Result<Duration, String> {
    let time = duration(text)?;
    if (15..=3600).contains(&time.as_secs()) { Ok(time) } else { Err("must be from 15s to 1h".into()) }
}

/// The time until a vanished peer is noticed, within what TCP keepalive can do.
pub(super) fn peer_timeout(text: &str) -> Result<Duration, String> {
    let time = duration(text)?;
    if (6..=3600).contains(&time.as_secs()) { Ok(time) } else { Err("must be from 6s to 1h".into()) }
}

pub(super) fn duration_or_zero(text: &str) -> Result<Duration, String> {
    if text.trim_start().starts_with('-') {
        return Err("a duration cannot be negative".into());
    }
    time::parse_duration(text.trim())?
        .ok_or_else(|| "expected a duration, such as 30s, 10m, 12h or 7d".into())
}

/// The value of a limit, or `none`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limit<T>(pub(crate) Option<T>);

pub(super) fn limit<T>(
    text: &str,
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Result<Limit<T>, String> {
    if text == "none" { Ok(Limit(None)) } else { parse(text).map(|value| Limit(Some(value))) }
}

pub(super) fn age_limit(text: &str) -> Result<Limit<Duration>, String> {
    limit(text, duration)
}

pub(super) fn window(text: &str) -> Result<u64, String> {
    Some(size(text)?).filter(|bytes| *bytes >= 1 << 20).ok_or_else(|| "must be at least 1M".into())
}

pub(super) fn size_limit(text: &str) -> Result<Limit<u64>, String> {
    limit(text, size)
}

pub(super) fn count_limit(text: &str) -> Result<Limit<u64>, String> {
    limit(text, |text| text.parse().map_err(|_| "expected a number, or `none`".to_owned()))
}

pub(super) fn size(text: &str) -> Result<u64, String> {
    let wrong = || "expected a number of bytes, or a whole number with K, M, G or T, such as 500M".to_owned();
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let shift = match text[digits.len()..].to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 10,
        "m" | "mb" | "mib" => 20,
        "g" | "gb" | "gib" => 30,
        "t" | "tb" | "tib" => 40,
        _ => return Err(wrong()),
    };
    let number: u64 = digits.parse().map_err(|_| wrong())?;
    number.checked_mul(1 << shift).ok_or_else(|| "too large: it must be below 16,777,216T".into())
}
