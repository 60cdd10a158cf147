//! A channel's retention, in words and as JSON.

use netchan::{Keys, LogOptions, Retention, Settings, WhenFull};
use netchan_formats::time::rfc3339;
use serde_json::{Value, json};

use crate::terminal::units::{age, bytes, counted};

pub(crate) fn retention(settings: &Settings) -> Retention {
    settings.apply_to(&LogOptions::default()).retention
}

/// The channel's key mode. An older node reports `latest` only as the minimum that stands for it.
pub(crate) fn keys(settings: &Settings) -> Keys {
    if retention(settings).is_latest() { Keys::Latest } else { settings.key_mode().unwrap_or_default() }
}

/// The minimum of records, unless that only stands for [`Keys::Latest`].
fn least_records(retention: &Retention) -> Option<u64> {
    retention.keep_records.filter(|_| !retention.is_latest())
}

/// Describes a channel's limits, the records that are never trimmed, and its behaviour without space.
pub(crate) fn describe(retention: &Retention) -> String {
    let Retention {
        max_age,
        max_bytes,
        max_records,
        min_free,
        keep_bytes,
        keep_records: _,
        ceiling,
        hold_cursors,
        when_full,
    } = *retention;
    let full = match when_full {
        WhenFull::Block => Some("senders wait when it is full".to_owned()),
        WhenFull::TrimOldest if retention.is_queue() => {
            Some("finished jobs are trimmed when it is full".to_owned())
        }
        WhenFull::TrimOldest => Some("the oldest records are trimmed when it is full".to_owned()),
        _ => None,
    };
    let above_ceiling =
        |size| if ceiling.is_some_and(|ceiling| size > ceiling) { " (the ceiling comes first)" } else { "" };
    let parts = [
        retention.is_latest().then(|| "the newest record of each key".to_owned()),
        max_age.map(|max| format!("about {}", age(max))),
        max_bytes.map(|size| format!("about {}{}", bytes(size), above_ceiling(size))),
        max_records.map(|count| format!("about {}", counted(count, "record"))),
        min_free.map(|size| format!("leaves {} free", bytes(size))),
        keep_bytes.map(|size| format!("at least {}", bytes(size))),
        least_records(retention).map(|count| format!("at least {}", counted(count, "record"))),
        ceiling.map(|size| format!("never more than {}", bytes(size))),
        hold_cursors.map(|size| match retention.is_queue() {
            true => "all unfinished jobs (a queue)".to_owned(),
            false => format!("holds up to {} for cursors{}", bytes(size), above_ceiling(size)),
        }),
        full,
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() { "everything".to_owned() } else { parts.join(", ") }
}

/// Describes when a whole channel is deleted, if ever.
pub(crate) fn expiry(settings: &Settings) -> Option<String> {
    let idle = settings.expires_idle().map(|time| format!("after {} without use", age(time)));
    let date = settings.expires_at().map(|time| format!("at {}", rfc3339(time)));
    idle.into_iter().chain(date).reduce(|idle, date| format!("{idle}, or {date}"))
}

/// Describes what a channel keeps, its index, and its expiry.
pub(crate) fn summary(settings: &Settings) -> String {
    let index = if keys(settings) == Keys::Indexed { ", with an index of its keys" } else { "" };
    let keeps = describe(&retention(settings)) + index;
    match expiry(settings) {
        Some(expiry) => format!("{keeps}; it expires {expiry}"),
        None => keeps,
    }
}

/// Retention as JSON. A limit that is not set is null.
pub(crate) fn json(retention: &Retention) -> Value {
    json!({
        "max_age_ns": retention.max_age.map(|age| u64::try_from(age.as_nanos()).unwrap_or(u64::MAX)),
        "max_bytes": retention.max_bytes,
        "max_records": retention.max_records,
        "min_free": retention.min_free,
        "least_bytes": retention.keep_bytes,
        "least_records": least_records(retention),
        "ceiling": retention.ceiling,
        "hold_cursors": retention.hold_cursors.filter(|_| !retention.is_queue()),
        "queue": retention.is_queue(),
        "when_full": match retention.when_full {
            WhenFull::Block => "block",
            WhenFull::TrimOldest => "trim-oldest",
            _ => "fail",
        },
    })
}
