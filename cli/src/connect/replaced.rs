//! Notices that the data directory was moved, deleted or replaced, as by a restore, while this program has it open.

use std::fs::File;
use std::future::pending;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Error, anyhow};
use tokio::time::sleep;

use super::holder::locker;
use crate::terminal::status::Status;

/// How often to look.
const INTERVAL: Duration = Duration::from_millis(500);

/// Ready when another data directory has taken the path of the one that this program holds: nobody else would find what it writes. Warns
/// if that path is gone. Cancel safe.
pub(crate) async fn watch(dir: Option<PathBuf>, status: Status) -> Error {
    let Some(dir) = dir else { return pending().await };
    let id = |file: &File| file.metadata().ok().map(|file| (file.dev(), file.ino()));
    let is_held = |lock: &File| locker(lock).is_some_and(|program| program.pid == std::process::id());
    let (mut lock, mut has_warned) = (None, false);
    loop {
        let now = match File::open(dir.join("LOCK")) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                sleep(INTERVAL).await;
                continue;
            }
            now => now.ok(),
        };
        let dir = dir.display();
        if !lock.as_ref().is_some_and(|lock| id(lock) != now.as_ref().and_then(id) && is_held(lock)) {
            (lock, has_warned) = (now, false);
        } else if now.is_some() {
            return anyhow!(
                "the data directory {dir} was replaced while this command had it open, and what was sent until now is in the earlier one. Run \
                 the command again. Before a restore, stop all commands of this machine"
            );
        } else if !std::mem::replace(&mut has_warned, true) {
            status.warn(format_args!(
                "the data directory {dir} was moved or deleted while this command has it open: other commands do not find what is sent now. Stop this one"
            ));
        }
        sleep(INTERVAL).await;
    }
}
