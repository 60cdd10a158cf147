//! Checks what a node reports about its bucket. The bucket itself is not asked: only the node need have its keys.

use std::path::Path;
use std::time::Duration;

use netchan::{BucketRole, BucketStatus};

use super::Finding;
use crate::commands::bucket;

/// A longer lag is reported.
const MAX_LAG: Duration = Duration::from_secs(60);

/// Judges the role, the lag and the error of the node with this name.
pub(super) fn check(name: &str, status: &BucketStatus) -> Finding {
    let what = format!("{name}: {}", bucket::line(status));
    match status.role {
        BucketRole::Replaced | BucketRole::Failed => Finding::problem(
            "bucket",
            what,
            "nothing is uploaded any more; remove the cause, and restart the node",
        ),
        role if role == BucketRole::CutOff || status.error.is_some() => Finding::problem(
            "bucket",
            what,
            "check the bucket's server, the network to it, and the node's keys",
        ),
        _ if status.lag > MAX_LAG => {
            Finding::warning("bucket", what, "the bucket, or the network to it, is slower than the senders")
        }
        _ => Finding::ok("bucket", what),
    }
}

/// Reports a data directory that has a bucket, while no node uses that.
pub(super) fn check_unused(dir: &Path) -> Option<Finding> {
    let url = bucket::linked(dir)?;
    let what = format!("no node keeps {} and {url} in step now", dir.display());
    Some(Finding::warning("bucket", what, "run `netchan serve` with --bucket"))
}
