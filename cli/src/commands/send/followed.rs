//! Refuses a plain `send` of lines that `--follow` has sent to the same channel: a warning would come too late. After `--resume` it only warns.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::timeout;

use super::logs::{MAX_TAILS, is_of_target, registered_as, saved_place};
use super::sender::{Channel, ChannelSender};
use crate::input::follow::{Log, SentLog};
use crate::terminal::status::Status;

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
            if args.partitions.is_none() && is_of_channel(list, channel, sender).await? {
                return refuse(&path, channel);
            }
        }
    }
    Ok(())
}

/// Warns of the `files` that earlier runs have sent with `--follow` or `--resume`.
pub(super) async fn mention_sent(
    files: &[&Path],
    channel: Channel<'_>,
    sender: &ChannelSender,
    status: Status,
) {
    let Channel { args, target, .. } = channel;
    for given in files.iter().take(MAX_TAILS) {
        let Ok(file) = given.canonicalize() else { continue };
        let log = Log::of_rotated(&file).unwrap_or(file);
        let saved = saved_place(&log, args, target);
        if saved.as_ref().is_none_or(|saved| saved.load().is_none())
            && registered_as(&log, args, target).is_none()
        {
            continue;
        }
        if let Some(list) = saved.and_then(SentLog::load).filter(|_| args.partitions.is_none())
            && !is_of_channel(&list, channel, sender).await.unwrap_or(true)
        {
            continue;
        }
        status.warn(format_args!(
            "{} is sent whole, though an earlier run with --follow or --resume may have sent it to {target}: --resume sends only the rest",
            given.display()
        ));
        return;
    }
}

/// Returns false if the channel of the list was deleted since.
async fn is_of_channel(list: &SentLog, channel: Channel<'_>, sender: &ChannelSender) -> Result<bool> {
    timeout(ANSWER_TIME, channel.id(sender)).await.map_or(Ok(true), |id| id.map(|id| id == list.channel))
}

fn refuse(file: &Path, Channel { target, .. }: Channel<'_>) -> Result<()> {
    bail!(
        "lines of {} were sent to {target} with --follow, and would be there twice. --follow or --resume sends only the rest; a pipe sends all again",
        file.display()
    )
}
