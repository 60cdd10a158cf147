//! Messages for a group that cannot do all jobs of its channel.

use anyhow::anyhow;
use netchan::Error;

/// Adds what to do to an error that ends a worker of `target`.
pub(crate) fn explain(error: anyhow::Error, target: &str) -> anyhow::Error {
    let channel = without_partition(target);
    match error.downcast_ref::<Error>() {
        Some(cause) if cause.partitions().is_some() => {
            anyhow!("{channel} has no such partition: `netchan info {channel}` lists those that it has")
        }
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
