//! Formats a node's bucket status for the commands that show it.

use std::path::Path;

use netchan::{BucketRole, BucketStatus};
use netchan_store::disk::RealDisk;
use serde_json::{Value, json};

use crate::terminal::status::Plain;
use crate::terminal::units::bytes;

/// The URL of the bucket that a data directory was last used with, if that can be read.
pub(super) fn linked(dir: &Path) -> Option<String> {
    netchan_store::bucket::linked_url(&RealDisk::existing(dir).ok()?).ok()?
}

/// The URL of the bucket that a data directory owns, and with which `serve` goes on by default.
pub(super) fn owned(dir: &Path) -> Option<String> {
    netchan_store::bucket::owned_url(&RealDisk::existing(dir).ok()?).ok()?
}

/// Role, lag and error in one line.
pub(super) fn line(status: &BucketStatus) -> String {
    let mut parts = vec![status.role.to_string(), format!("{} mode", status.mode)];
    let lag = bytes(status.lag_bytes);
    parts.extend(match (status.role, status.lag_bytes) {
        (BucketRole::Owner | BucketRole::Follower, 0) if status.error.is_none() => {
            Some("up to date".to_owned())
        }
        (_, 0) => None,
        _ => Some(format!("{lag} and {:.1} s behind", status.lag.as_secs_f64())),
    });
    if status.evicted_bytes > 0 {
        parts.push(format!("{} evicted", bytes(status.evicted_bytes)));
    }
    let error = status.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
    Plain(format!("{}, at {}{error}", parts.join(", "), status.url)).to_string()
}

pub(super) fn json(status: &BucketStatus) -> Value {
    json!({
        "url": status.url,
        "mode": status.mode.to_string(),
        "role": status.role.to_string(),
        "entry": status.entry,
        "lag_bytes": status.lag_bytes,
        "lag_seconds": status.lag.as_secs_f64(),
        "local_bytes": status.local_bytes,
        "evicted_bytes": status.evicted_bytes,
        "error": status.error,
    })
}
