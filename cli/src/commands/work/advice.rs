//! Messages for a group that cannot do all jobs of its channel.

use anyhow::anyhow;
use netchan::{CursorName, Error, ErrorKind, Node, Target};

use crate::terminal::status::Status;
use crate::terminal::units::counted;

/// Warns if the group is about to take over a cursor that is after some jobs.
pub(super) async fn warn_of_cursor(node: &Node, target: &Target, group: &CursorName, status: Status) {
    if let Some(skipped @ 1..) = skipped(node, &target.to_string(), group).await {
        status.warn(format_args!(
            "{target}: the group {group} begins at the cursor of the same name, and skips the {} before it. To do all jobs, choose \
             another --group",
            counted(skipped, "job")
        ));
    }
}

/// The records before a cursor that is no group yet. `None` also if the node does not tell.
async fn skipped(node: &Node, channel: &str, name: &CursorName) -> Option<u64> {
    let cursor = node.cursors(channel).await.ok()?.into_iter().find(|cursor| cursor.key.cursor == *name)?;
    if node.groups(channel).await.ok()?.iter().any(|group| group.key == cursor.key) {
        return None;
    }
    let info = node.info(channel).await.ok()?;
    info.next.0.saturating_sub(info.first.0).checked_sub(cursor.behind(&info)?)
}

/// Adds what to do to an error that ends a worker of `target`.
pub(super) fn explain(error: anyhow::Error, target: &str) -> anyhow::Error {
    let channel = without_partition(target);
    match error.downcast_ref::<Error>() {
        Some(cause) if cause.partitions().is_some() => {
            anyhow!("{channel} has no such partition: `netchan info {channel}` lists those that it has")
        }
        Some(cause) if cause.kind() == ErrorKind::Sealed => anyhow!(
            "{error}. Deleting {channel}.results deletes the results of all groups: keep them first, with `netchan copy {channel}.results NEW`"
        ),
        _ => error,
    }
}

fn without_partition(target: &str) -> &str {
    target
        .rsplit_once('@')
        .filter(|(_, number)| number.parse::<u16>().is_ok())
        .map_or(target, |(channel, _)| channel)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_place_is_not_taken_for_a_partition() {
        assert_eq!(
            ["jobs@1", "@prod/jobs", "@prod/jobs@1"].map(without_partition),
            ["jobs", "@prod/jobs", "@prod/jobs"]
        );
    }
}
