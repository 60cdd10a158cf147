//! Groups of workers in the output of `netchan info` and `top`.

use std::collections::BTreeMap;

use netchan::{Error, ErrorKind, GroupInfo, Node, Offset, QueueInfo, Timestamp};
use netchan_formats::time;
use serde_json::{Value, json};

use crate::terminal::units::counted;

/// The groups of `place`: a channel, or a node. Nodes that are older than groups have none.
///
/// # Errors
/// The node cannot be asked.
pub(super) async fn groups(node: &Node, place: &str) -> Result<Vec<QueueInfo>, Error> {
    match node.queues(place).await {
        Err(error) if error.kind() == ErrorKind::Unsupported => Ok(Vec::new()),
        groups => groups,
    }
}

/// The numbers of each group over all partitions. A sum has no position.
pub(super) fn sums<'a>(groups: impl IntoIterator<Item = &'a QueueInfo>) -> Vec<QueueInfo> {
    let mut sums = BTreeMap::new();
    for part in groups {
        let add = |sum: &mut QueueInfo| {
            sum.group.oldest = oldest(sum).into_iter().chain(oldest(part)).min().unwrap_or(Timestamp::MIN);
            // A worker of the channel is one of each partition.
            sum.group.workers = sum.workers.max(part.workers);
            sum.group.open = sum.open.saturating_add(part.open);
            sum.group.waiting = sum.waiting.saturating_add(part.waiting);
            sum.group.done = sum.done.saturating_add(part.done);
            sum.group.failed = sum.failed.saturating_add(part.failed);
            sum.delayed = sum.delayed.saturating_add(part.delayed);
        };
        sums.entry(&part.key.cursor).and_modify(add).or_insert_with(|| part.clone());
    }
    sums.into_values().collect()
}

pub(super) fn json(group: &QueueInfo) -> Value {
    json!({
        "group": group.key.cursor.as_str(),
        "workers": group.workers,
        "open": group.open,
        "waiting": group.waiting,
        "delayed": group.delayed,
        "done": group.done,
        "failed": group.failed,
        "position": group.position.0,
        "oldest": oldest(group).map(time::rfc3339),
    })
}

/// The numbers of a group in one line. `age` writes the time since a moment.
pub(super) fn line(group: &QueueInfo, age: impl FnOnce(Timestamp) -> String) -> String {
    let GroupInfo { workers, open, waiting, done, failed, .. } = &group.group;
    let delayed = if group.delayed > 0 { format!(", {} delayed", group.delayed) } else { String::new() };
    let oldest = oldest(group).map_or_else(String::new, |time| format!(", the oldest for {}", age(time)));
    let workers = counted(*workers, "worker");
    format!("{workers}, {open} open, {waiting} waiting{oldest}{delayed}, {done} done, {failed} failed")
}

/// Says so if delayed jobs keep finished ones on the disk of a queue that has this `end`.
pub(super) fn kept_by_delay(group: &QueueInfo, end: Offset) -> Option<String> {
    let finished =
        end.0.saturating_sub(group.position.0).saturating_sub(group.open + group.waiting + group.delayed);
    (group.delayed > 0 && finished > 0).then(|| {
        format!(
            "{} on the disk, since offset {} is not finished: give jobs with long delays a queue of their own",
            counted(finished, "finished job"),
            group.position
        )
    })
}

/// The time of the oldest job that is not done.
fn oldest(group: &QueueInfo) -> Option<Timestamp> {
    (group.oldest != Timestamp::MIN && group.open + group.waiting > 0).then_some(group.oldest)
}
