//! Refuses a plain `send` of lines that `--follow` has sent to the same channel: a warning would come too late.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::timeout;

use super::logs::{MAX_TAILS, is_of_target, saved_place};
use super::sender::{Channel, ChannelSender};
use crate::input::follow::SentLog;

/// How long the node has to say that the channel is another one.
const ANSWER_TIME: Duration = Duration::from_secs(2);

/// Waits for the node only if a file was followed.
///
/// # Errors
/// One of the `files` is followed, or was under any name.
pub(super) async fn check(files: &[&Path], channel: Channel<'_>, sender: &ChannelSender) -> Result<()> {
    let Channel { args, target, .. } = channel;
    let files = || files.iter().take(MAX_TAILS);
    let Some(any) = files().next().and_then(|file| saved_place(file, args, target)) else { return Ok(()) };
    let lists: Vec<SentLog> = SentLog::all(&any)
        .filter(|list| list.saved().was_followed() && is_of_target(list, args, target))
        .collect();
    // `--follow` knows a link by its own path.
    let mut paths: Vec<_> =
        files().flat_map(|file| [file.canonicalize(), std::path::absolute(file)]).flatten().collect();
    paths.dedup();
    for path in paths {
        if saved_place(&path, args, target).is_some_and(|saved| saved.follower().is_some()) {
            return refuse(&path, channel);
        }
        for list in lists.iter().filter(|list| list.has_lines_of(&path)) {
            // The channel may have been deleted since.
            let is_it = async || {
                timeout(ANSWER_TIME, channel.id(sender))
                    .await
                    .map_or(Ok(true), |id| id.map(|id| id == list.channel))
            };
            if args.partitions.is_none() && is_it().await? {
                return refuse(&path, channel);
            }
        }
    }
    Ok(())
}

fn refuse(file: &Path, Channel { target, .. }: Channel<'_>) -> Result<()> {
    bail!(
        "lines of {} were sent to {target} with --follow, and would be there twice. --follow or --resume sends only the rest; a pipe sends all again",
        file.display()
    )
}
