//! Reports what `serve` does: that it serves, and each change of its role in a bucket.

use std::future::pending;
use std::path::Path;
use std::time::{Duration, Instant};

use netchan::{BucketMode, BucketRole, BucketStatus, Error, Node};
use netchan_store::bucket::TroubleLog;
use tokio::time::{sleep, timeout};

use crate::terminal::status::Status;

/// The time between two looks at the role.
const INTERVAL: Duration = Duration::from_millis(100);

/// Ready with the reason when the node can serve no more. Cancel safe.
pub(super) async fn report(node: &Node, dir: &Path, status: Status) -> Error {
    let place = node.local_addr().map_or_else(|| "to this machine".to_owned(), |addr| format!("on {addr}"));
    let serving = format!("serving {} {place}", dir.display());
    let (mut before, mut was_owner) = (BucketRole::Starting, false);
    let (mut trouble, started) = (TroubleLog::default(), Instant::now());
    while let Some(BucketStatus { url, mode, role, error, failed_requests, .. }) = node.own_bucket_status() {
        let why = error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
        match role {
            BucketRole::Starting | BucketRole::Follower | BucketRole::Owner if role == before => {
                match trouble.observe(error.as_deref(), failed_requests, started.elapsed()) {
                    Some(line) if error.is_some() => status.warn(line),
                    Some(line) => status.tell(line),
                    None => {}
                }
            }
            _ if role == before => {}
            BucketRole::Owner => {
                was_owner = true;
                status.tell(format_args!("owner of {url}, in {mode} mode"));
                status.tell(&serving);
            }
            BucketRole::CutOff => {
                status.warn(format_args!("cut off from {url}, and refusing clients until it answers{why}"));
            }
            _ if mode == BucketMode::Backup && role.is_final() => {
                status.warn(format_args!("the backup has stopped, but the node goes on serving{why}"));
            }
            BucketRole::Starting | BucketRole::Follower | BucketRole::Replaced => {
                if std::mem::take(&mut was_owner) {
                    status.warn(format_args!("replaced: another node has taken over {url}"));
                }
                if role == BucketRole::Follower {
                    status
                        .tell(format_args!("follower of {url}: waiting to take over, and to serve {place}"));
                }
            }
            _ => {}
        }
        before = role;
        if node.is_holder() {
            sleep(INTERVAL).await;
        } else if let Ok(Err(error)) = timeout(INTERVAL, node.wait_until_owner()).await {
            return error;
        }
    }
    status.tell(serving);
    pending().await
}
