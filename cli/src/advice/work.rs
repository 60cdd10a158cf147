//! Messages for a group that cannot do all jobs of its channel.

use anyhow::anyhow;
use netchan::{CursorName, Error, ErrorKind, Target};

use crate::terminal::status::Notice;
use crate::terminal::units::counted;

/// Warns if the group is about to take over a cursor that is after `skipped` jobs.
pub(crate) fn skipped_jobs(target: &Target, group: &CursorName, skipped: u64) -> Option<Notice> {
    (skipped > 0).then(|| {
        Notice::Warn(format!(
            "{target}: the group {group} begins at the cursor of the same name, and skips the {} before it. To do all jobs, choose \
             another --group",
            counted(skipped, "job")
        ))
    })
}

/// Adds what to do to an error that ends a worker of `target`.
pub(crate) fn explain(error: anyhow::Error, target: &str) -> anyhow::Error {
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
