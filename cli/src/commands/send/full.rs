//! What happens while the channel has no space: records wait for it, and the user is told which channel is full.

use std::future::pending;
use std::time::Duration;

use anyhow::anyhow;
use netchan::{AsRecord, Counter, Error, ErrorKind, Node, Sender, Sent, Target, WhenFull};
use netchan_proto::limits::MAX_PAYLOAD;
use tokio::time::{Instant, sleep, timeout};

use super::sender::ChannelSender;
use super::sources::OpenLogs;
use crate::commands::retention::retention;
use crate::terminal::status::Status;
use crate::terminal::units::{age, bytes};

/// How long records wait before this is said.
const PATIENCE: Duration = Duration::from_secs(1);

/// How often a record is sent again that the channel had no space for.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Sends a record. If a channel of this node has no space for it, it waits.
///
/// # Errors
/// There was no space for as long as `wait`; or another error of the channel.
#[inline]
pub(super) async fn send(
    sender: &ChannelSender,
    record: impl AsRecord,
    wait: Option<Duration>,
) -> Result<Sent, Error> {
    match sender.send(&record).await {
        Err(error) if error.kind() == ErrorKind::DiskFull => send_later(sender, record, wait, error).await,
        sent => sent,
    }
}

/// Sends a record that was refused with the error `full`, as soon as there is space.
async fn send_later(
    sender: &ChannelSender,
    record: impl AsRecord,
    wait: Option<Duration>,
    full: Error,
) -> Result<Sent, Error> {
    let Some(wait) = wait.filter(|wait| !wait.is_zero()) else {
        return Err(Error::new(full.kind(), format!("{full}; to wait until there is space, add --wait 1h")));
    };
    let start = Instant::now();
    loop {
        sleep(RETRY_INTERVAL).await;
        match sender.send(&record).await {
            Err(error) if error.kind() != ErrorKind::DiskFull => return Err(error),
            Err(error) if start.elapsed() >= wait => {
                return Err(Error::new(error.kind(), format!("{error}; waited {} for space", age(wait))));
            }
            Err(_) => {}
            sent => return sent,
        }
    }
}

/// Prints once which channel is full, and what makes room. Each of `senders` sends to one log of `target`. `waits`: records wait for
/// space also if the channel refuses them.
pub(super) async fn report(
    node: &Node,
    target: &Target,
    senders: OpenLogs,
    waits: bool,
    status: Status,
) -> ! {
    loop {
        sleep(PATIENCE).await;
        for sender in &senders.now() {
            if !is_waiting(sender).await {
                continue;
            }
            if let Some(text) = describe(node, target, sender, waits).await {
                status.warn(text);
                pending::<!>().await;
            }
        }
    }
}

/// Ready with an error when another node has had no space for its queued records for as long as `patience`. It cannot refuse those that
/// it had taken before another program filled the volume, so its senders would wait for ever.
pub(super) async fn stuck(
    node: &Node,
    target: &Target,
    senders: OpenLogs,
    patience: Option<Duration>,
) -> anyhow::Error {
    let Some(patience) = patience else { return pending().await };
    let mut since = Instant::now();
    loop {
        sleep(PATIENCE).await;
        if !has_stuck_sender(node, target, &senders).await {
            since = Instant::now();
        } else if since.elapsed() >= patience {
            return anyhow!(
                "the volume of {target} is full. Its node stores the records that it has queued if it gets space before it stops; to wait \
                 for that, give a longer --wait, such as 1h"
            );
        }
    }
}

/// Leaves out channels whose senders are meant to wait.
async fn has_stuck_sender(node: &Node, target: &Target, senders: &OpenLogs) -> bool {
    for sender in &senders.now() {
        if is_waiting(sender).await
            && let Ok(stored) = node.settings(name_of(target, sender)).await
            && retention(&stored.settings).when_full != WhenFull::Block
            && is_stuck(node, target, sender).await
        {
            return true;
        }
    }
    false
}

/// Returns true if the log is another node's, and takes nothing while its volume is full.
async fn is_stuck(node: &Node, target: &Target, sender: &Sender) -> bool {
    sender.publisher().is_some()
        && has_no_space_left(node, target).await
        && stands_still(node, &name_of(target, sender)).await
}

/// Whether records have waited for a while.
async fn is_waiting(sender: &Sender) -> bool {
    match sender.publisher() {
        Some(publisher) => timeout(PATIENCE, publisher.settled()).await.is_err(),
        None => sender.shortage().is_some(),
    }
}

/// Whether senders of the channel wait for space, as its `--when-full` says.
pub(super) async fn blocks(node: &Node, target: &Target, sender: &ChannelSender) -> bool {
    let Some(log) = sender.logs().first().map(|sender| name_of(target, sender)) else { return false };
    node.settings(log).await.is_ok_and(|stored| retention(&stored.settings).when_full == WhenFull::Block)
}

/// The log of `target` that a sender sends to.
fn name_of(target: &Target, sender: &Sender) -> String {
    Target { name: sender.name().clone(), ..target.clone() }.to_string()
}

/// What fills the channel, and what to do. `None` if it has room, or its node does not say.
async fn describe(node: &Node, target: &Target, sender: &Sender, waits: bool) -> Option<String> {
    // Another node that refuses records is reported as a lost connection.
    let is_refused = waits && sender.publisher().is_none();
    let log = name_of(target, sender);
    let retention = retention(&node.settings(&log).await.ok()?.settings);
    if retention.when_full != WhenFull::Block && !is_refused {
        return (waits && is_stuck(node, target, sender).await).then(|| {
            format!("the volume of {target} is full. Records that it has queued wait until there is space")
        });
    }
    let info = node.info(&log).await.ok()?;
    // The next segment, an eighth of the ceiling, may not fit any more.
    if let Some(ceiling) = retention.ceiling.filter(|ceiling| info.bytes >= ceiling - ceiling / 8) {
        return Some(format!(
            "{target} is full: it has reached its --ceiling of {}, and sending waits for room. To make some, raise it with \
             `netchan set {target} --ceiling SIZE`, or have the oldest records deleted with `netchan set {target} --when-full \
             trim-oldest` (a queue deletes only finished jobs)",
            bytes(ceiling)
        ));
    }
    let why = match sender.shortage() {
        Some(why) => why.to_string(),
        // Another node does not say why.
        None if stands_still(node, &log).await => "its volume may be nearly full".to_owned(),
        None => return None,
    };
    Some(format!("{target} takes no records for now: {why}. Sending waits until there is space"))
}

/// Returns true if the log takes no record for a while. A slow disk would take some.
async fn stands_still(node: &Node, log: &str) -> bool {
    let Ok(before) = node.info(log).await else { return false };
    sleep(PATIENCE).await;
    node.info(log).await.is_ok_and(|info| info.next == before.next)
}

/// Returns true if a single record may be too large for the volume of the target's node.
async fn has_no_space_left(node: &Node, target: &Target) -> bool {
    let place = target.remote.as_ref().map(ToString::to_string).unwrap_or_default();
    let free = node.status(place).await.ok().and_then(|status| status.counters.get(Counter::VOLUME_FREE));
    free.is_some_and(|free| free < MAX_PAYLOAD as u64)
}
