//! Warns of a node's limits that stop work when they are reached.

use netchan_proto::limits::MAX_CHANNEL_CURSORS;
use netchan_proto::wire::Counters;

use super::Finding;

/// Reports each limit of which 80 % are used.
pub(super) fn check(node: &str, counters: &Counters) -> Vec<Finding> {
    let inodes = counters.volume_inodes_free().zip(counters.volume_inodes_limit());
    let tables = [
        (
            "cursors",
            counters.cursors().zip(counters.cursors_limit()),
            "cursors",
            "delete unused ones with `netchan cursor rm`, or raise --max-cursors",
        ),
        (
            "cursors",
            counters.channel_cursors_max().map(|most| (most, MAX_CHANNEL_CURSORS as u64)),
            "cursors in one channel",
            "delete unused ones with `netchan cursor rm`",
        ),
        (
            "streams",
            counters.pattern_streams().zip(counters.pattern_streams_limit()),
            "streams of patterns",
            "further channels have to take turns: raise --max-peer-memory",
        ),
        (
            "groups",
            counters.group_fill_percent().map(|percent| (percent, 100)),
            "% of a group's room for unfinished jobs in use",
            "a full group takes no new jobs: add workers, or give delayed jobs a channel of their own",
        ),
        (
            "inodes",
            inodes.map(|(free, all)| (all.saturating_sub(free), all)),
            "inodes in use on its volume",
            "each channel needs three or more: delete some, or let them expire with `netchan set --expire-idle`",
        ),
    ];
    let findings = tables.into_iter().filter_map(|(topic, fill, things, help)| {
        let (count, limit) = fill.filter(|(count, limit)| *count >= limit - limit / 5)?;
        let finding = if count < limit { Finding::warning } else { Finding::problem };
        Some(finding(topic, format!("{node} has {count} of at most {limit} {things}"), help))
    });
    findings.collect()
}

#[cfg(test)]
mod tests {
    use netchan_proto::wire::Counter;

    use super::*;

    #[test]
    fn each_limit_is_reported_from_80_percent_on() {
        for (counter, below, reported) in [
            (Counter::CURSORS, 79, 80),
            (Counter::CHANNEL_CURSORS_MAX, 819, 820),
            (Counter::PATTERN_STREAMS, 79, 80),
            (Counter::GROUP_FILL_PERCENT, 79, 80),
            (Counter::VOLUME_INODES_FREE, 21, 20),
        ] {
            let limits =
                [Counter::CURSORS_LIMIT, Counter::PATTERN_STREAMS_LIMIT, Counter::VOLUME_INODES_LIMIT]
                    .map(|limit| (limit, 100));
            let findings =
                |value| check("a node", &limits.into_iter().chain([(counter, value)]).collect()).len();
            assert_eq!((findings(below), findings(reported)), (0, 1), "{counter}");
        }
    }
}
