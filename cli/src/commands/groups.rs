//! Groups of workers in the output of `netchan info` and `top`.

use netchan::{Error, ErrorKind, GroupInfo, Node, Timestamp};
use netchan_formats::time;
use serde_json::{Value, json};

use crate::terminal::units::counted;

/// The groups of `place`: a channel, or a node. Nodes that are older than groups have none.
///
/// # Errors
/// The node cannot be asked.
pub(super) async fn groups(node: &Node, place: &str) -> Result<Vec<GroupInfo>, Error> {
    match node.groups(place).await {
        Err(error) if error.kind() == ErrorKind::Unsupported => Ok(Vec::new()),
        groups => groups,
    }
}

pub(super) fn json(group: &GroupInfo) -> Value {
    json!({
        "group": group.key.cursor.as_str(),
        "workers": group.workers,
        "open": group.open,
        "waiting": group.waiting,
        "done": group.done,
        "failed": group.failed,
        "position": group.position.0,
        "oldest": oldest(group).map(time::rfc3339),
    })
}

/// The numbers of a group in one line. `age` writes the time since a moment.
pub(super) fn line(group: &GroupInfo, age: impl FnOnce(Timestamp) -> String) -> String {
    let GroupInfo { workers, open, waiting, done, failed, .. } = group;
    let oldest = oldest(group).map_or_else(String::new, |time| format!(", the oldest for {}", age(time)));
    let workers = counted(*workers, "worker");
    format!("{workers}, {open} open, {waiting} waiting{oldest}, {done} done, {failed} failed")
}

/// The time of the oldest job that is not done.
fn oldest(group: &GroupInfo) -> Option<Timestamp> {
    (group.oldest != Timestamp::MIN && group.open + group.waiting > 0).then_some(group.oldest)
}
