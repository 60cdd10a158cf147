//! Refuses a plain `send` of lines that `--follow` has sent to the same channel: a warning would come too late. After `--resume` it only warns.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use netchan_tail::Options;
use netchan_tail::once::{SentBefore, sent_before};
use tokio::time::sleep;

use super::sender::{Channel, ChannelSender};
use crate::terminal::status::Status;

/// Files of a plain `send` that are looked up in the ledgers, and that get one.
pub(super) const MAX_FILES: usize = 256;

/// The least time that the node has to say that the channel is another one. It may just be starting.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// The most time. Each step of an attempt has a limit, but a search for the channel has none.
const SEARCH_TIME: Duration = Duration::from_secs(60);

/// Waits for the node only if a file was sent before.
///
/// # Errors
/// One of the `files` is followed, or was under any name.
pub(super) async fn check(
    files: &[&Path],
    options: &Options,
    channel: Channel<'_>,
    sender: &ChannelSender,
    status: Status,
) -> Result<()> {
    let (target, mut found) = (channel.target, sent_before(options, &files[..files.len().min(MAX_FILES)]));
    found.retain(|it| it.channel.is_none() || channel.args.partitions.is_none());
    if !found.is_empty() {
        tokio::select! {
            id = channel.id(sender) => {
                let id = id?;
                found.retain(|it| it.channel.is_none_or(|before| before == id));
            }
            _ = async { tokio::join!(sleep(ANSWER_TIME), channel.connections.first_failure()) } => {}
            () = sleep(SEARCH_TIME) => {}
        }
    }
    if let Some(SentBefore { file, .. }) = found.iter().find(|it| it.was_followed) {
        bail!(
            "lines of {} were sent to {target} with --follow, and would be there twice. --follow or --resume sends only the rest; a pipe sends all again",
            file.display()
        );
    }
    if let Some(SentBefore { file, .. }) = found.first() {
        status.warn(format_args!("{} is sent whole, though an earlier run with --resume has sent it to {target}: --resume sends only the rest", file.display()));
    }
    Ok(())
}
