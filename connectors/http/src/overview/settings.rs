//! The settings of the channel that the page shows.

use netchan::{Content, Keys, LogOptions, Settings, WhenFull};
use netchan_formats::time::rfc3339;
use serde_json::{Value, json};

/// Durations are in seconds, and a limit that is not set is `null`.
pub(super) fn json(settings: &Settings, content: Option<&Content>) -> Value {
    let LogOptions { durability, compression, retention, unsealable, .. } =
        settings.apply_to(&LogOptions::default());
    // That mode is stored as a huge minimum of records, which is all that an earlier release reports of it.
    let (keys, keep_records) = match retention.is_latest() {
        true => (Keys::Latest, None),
        false => (settings.key_mode().unwrap_or_default(), retention.keep_records),
    };
    json!({
        "content": content.map(Content::as_str),
        "durability": durability.to_string(),
        "compression": compression.to_string(),
        "keys": keys.to_string(),
        "unsealable": unsealable,
        "max_age": retention.max_age.map(|age| age.as_secs_f64()),
        "max_bytes": retention.max_bytes,
        "max_records": retention.max_records,
        "min_free": retention.min_free,
        "keep_bytes": retention.keep_bytes,
        "keep_records": keep_records,
        "hold_cursors": retention.hold_cursors,
        "queue": retention.is_queue(),
        "ceiling": retention.ceiling,
        "when_full": match retention.when_full {
            WhenFull::Block => "block",
            WhenFull::TrimOldest => "trim",
            _ => "fail",
        },
        "expire_idle": settings.expires_idle().map(|time| time.as_secs_f64()),
        "expire_at": settings.expires_at().map(rfc3339),
    })
}
