//! Conditions that end `send` although the library would wait: no connection for too long, and a full disk.

use std::future::{Future, pending};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::anyhow;
use netchan::{ErrorKind, Event, Node, Target};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until};

use super::connections::Events;
use super::full;
use super::sender::ChannelSender;
use super::sources::OpenLogs;
use crate::advice::errors::{SEALED, with_outcome};
use crate::connect::timeout::ConnectTimeout;
use crate::terminal::events::{self, reason};
use crate::terminal::status::Status;

/// How long the disk must be full at least: retention may free space at once.
const FULL_TIME: Duration = Duration::from_millis(500);
const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often idle senders are checked.
const CLOSED_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A connection that lasts so long after a full disk shows that there is space again: else it is lost with the next record.
const SPACE_IS_BACK: Duration = Duration::from_secs(1);

/// Prints the events of the connections to the node that has the channel. Ready with an error when
/// the connection was missing for too long. Prints no more once it is dropped.
pub(super) fn connection_lost(
    is_holder: bool,
    mut events: Events,
    target: &Target,
    mut timeout: ConnectTimeout,
    waits_for_space: bool,
    status: Status,
) -> impl Future<Output = anyhow::Error> + use<> {
    let (mut lost, receiver) = oneshot::channel();
    let target = target.to_string();
    tokio::spawn(async move {
        let mut is_full = false;
        // The last connection while the disk was full, and when to believe it.
        let mut connected: Option<(Event, Instant)> = None;
        loop {
            let believed_at = connected.as_ref().map(|(_, at)| *at);
            tokio::select! {
                biased;
                // The node stops: a connection that ends now has not failed.
                () = lost.closed() => return,
                Some(event) = events.next() => {
                    match &event {
                        Event::Lost { why, .. } => {
                            (is_full, connected) = (why.kind() == ErrorKind::DiskFull, None);
                        }
                        Event::Connected { .. } | Event::Opened { .. } | Event::Resumed { .. } if is_full => {
                            connected = Some((event, Instant::now() + SPACE_IS_BACK));
                            continue;
                        }
                        _ => {}
                    }
                    timeout.see(&event, Instant::now());
                    // A file's producer connects to its own node too, which is of interest only if it refuses records.
                    if !is_holder || matches!(event, Event::Lost { .. }) {
                        events::print(&event, &target, status);
                    }
                    if let Event::Lost { why, .. } = &event
                        && why.kind() == ErrorKind::DiskFull
                        && !waits_for_space
                    {
                        let why = reason(why, &target);
                        let _ = lost.send(anyhow!("{target}: {why}; to wait until there is space, add --wait 1h"));
                        return;
                    }
                }
                () = sleep_until(believed_at.unwrap_or_else(Instant::now)), if believed_at.is_some() => {
                    is_full = false;
                    if let Some((event, _)) = connected.take() {
                        timeout.see(&event, Instant::now());
                        events::print(&event, &target, status);
                    }
                }
                error = timeout.expired(status) => {
                    let _ = lost.send(error);
                    return;
                }
            }
        }
    });
    async move {
        match receiver.await {
            Ok(error) => error,
            Err(_) => pending().await,
        }
    }
}

/// Ready with an error when the disk with this machine's channels has been full for as long as records may wait.
pub(super) async fn disk_full(
    sender: ChannelSender,
    node: &Node,
    target: &Target,
    dir: PathBuf,
    wait: Option<Duration>,
) -> anyhow::Error {
    let limit = wait.unwrap_or_default().max(FULL_TIME);
    let mut since = Instant::now();
    loop {
        sleep(DISK_CHECK_INTERVAL).await;
        match sender.shortage() {
            None => since = Instant::now(),
            Some(_) if since.elapsed() < limit => {}
            Some(_) if wait.is_none() && full::blocks(node, target, &sender).await => return pending().await,
            Some(why) => {
                let dir = dir.display();
                return anyhow!(
                    "{}: nothing more can be written in {dir} ({why}): free space or raise the limit, then send again",
                    sender.name()
                );
            }
        }
    }
}

/// Waits for [`disk_full`] once `node` has returned the data directory. Until then a full channel refuses the next record, but afterwards
/// sending would only wait for room in its queue.
pub(super) async fn after_return(node: &Node, full: impl Future<Output = anyhow::Error>) -> anyhow::Error {
    while node.is_holder() {
        sleep(CLOSED_CHECK_INTERVAL).await;
    }
    full.await
}

/// Ready with the reason when one of `senders` takes no more records. A quiet log would show that only with its next line.
pub(super) async fn closed(senders: OpenLogs) -> anyhow::Error {
    loop {
        sleep(CLOSED_CHECK_INTERVAL).await;
        if let Some(sender) = senders.now().iter().find(|sender| sender.is_closed()) {
            let error = match sender.publisher() {
                Some(_) => sender.close().await.err(),
                // Closing a sender of this node's own log does not say why that has ended, but a refused record does.
                None => sender.try_send("").err().filter(|error| error.kind() != ErrorKind::Sealed),
            };
            return error.map_or_else(
                || anyhow!("{} is sealed, and takes no more records; {SEALED}", sender.name()),
                with_advice,
            );
        }
    }
}

/// Ready when the channel of `senders` is deleted. A quiet pipe would show that only with its next line, and lose it.
pub(super) async fn deleted(senders: OpenLogs) -> netchan::Error {
    loop {
        sleep(CLOSED_CHECK_INTERVAL).await;
        if let Some(sender) = senders.now().iter().find(|sender| sender.is_closed()) {
            // A closed sender refuses each record, and says why.
            return match sender.try_send("") {
                Err(error) if error.kind() == ErrorKind::Deleted => error,
                _ => pending().await,
            };
        }
    }
}

/// Says what has happened and what follows, if one of `senders` has ended because the channel no longer has lines that it had acknowledged.
pub(super) async fn restored(senders: OpenLogs) -> Option<&'static str> {
    for sender in senders.now().iter().filter(|sender| sender.is_closed()) {
        match sender.close().await.map_err(|error| error.kind()) {
            Err(ErrorKind::Config) => {
                return Some(
                    "its node was restored from a backup or lost power: looking for the lines that it lacks",
                );
            }
            Err(ErrorKind::OtherLog) => {
                return Some(
                    "the channel was created again, or its node was restored from a backup without it. Sending the files again, but not \
                     their rotations: `netchan send CHANNEL FILE* --resume`, with the same options, adds those",
                );
            }
            _ => {}
        }
    }
    None
}

/// Adds what to do to an error that ends the sending of a file over several runs.
pub(super) fn with_advice(error: netchan::Error) -> anyhow::Error {
    match error.kind() {
        ErrorKind::Superseded => anyhow!(
            "another run has taken over a file of this one, which ends. If that run has ended too, or the node was restored from a \
             backup, run this command again: it loses and repeats nothing. Cloned machines need a `--source NAME` each"
        ),
        ErrorKind::OtherLog => anyhow!(
            "the channel was deleted and created again, or its node was restored from a backup without it. It has none of the lines that were sent. \
             Run this command again: it sends the present file, and says how to add the rotated ones"
        ),
        ErrorKind::Sealed => anyhow!("{error}; {SEALED}"),
        ErrorKind::Deleted => with_outcome(
            error.into(),
            "The next run creates it again, and sends the file as it is, from its first line. To remove records and let \
             senders go on where they are, use `netchan truncate CHANNEL --before now` instead of `netchan rm`",
        ),
        _ => error.into(),
    }
}
