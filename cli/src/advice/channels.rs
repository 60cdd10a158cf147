//! Channels that are missing or empty, or lack some of the records that `recv` is asked for.

use netchan::{LogInfo, Offset, Pattern, Target, Timestamp, parse_pattern};
use netchan_formats::time;

use super::errors::leaves_out_deeper_names;
use crate::args;
use crate::terminal::status::Notice;

/// Shorter names of channels are one letter apart on purpose.
const MIN_NAME: usize = 4;

/// Advice for a pattern in a cluster, where only this machine's channels are matched. `missing` says what else may be there.
pub(crate) fn of_other_nodes(args: &args::Recv, missing: Option<String>) -> Option<String> {
    let is_here = parse_pattern(&args.target).is_ok_and(|(remote, _)| remote.is_none());
    let is_in_cluster = missing.is_some() || args.cluster.is_given();
    (is_in_cluster && is_here && !args.all && Pattern::is_meant(&args.target)).then(|| {
        format!(
            "A pattern selects channels of one node, here this machine's; --all receives those of all nodes, and {}",
            missing.as_deref().unwrap_or("netchan ls --all lists the channels of the cluster")
        )
    })
}

/// Advice for a name or a pattern for which there is no channel.
pub(crate) fn while_waiting(args: &args::Recv, is_local: bool) -> String {
    let target = &args.target;
    if let Some(advice) = of_other_nodes(args, None) {
        return format!(". {advice}");
    }
    let elsewhere = (is_local && !args.cluster.is_given())
        .then(|| format!(". On another machine, it would be HOST:PORT/{target}"));
    let levels = leaves_out_deeper_names(target).then(|| {
        format!(". netchan ls lists the names: if they have more levels, '{target}*' matches all levels")
    });
    let down = args.all.then(|| ". A node that is down may have it: netchan members lists them".to_owned());
    elsewhere.into_iter().chain(levels).chain(down).collect()
}

/// Advice for a name that is no channel, but the first level of others, or one letter away from one. Its node has `all` these.
pub(crate) fn meant(target: &str, all: &[LogInfo]) -> Option<String> {
    let Target { remote, name } = target.parse().ok()?;
    let name = name.as_str();
    let names = || all.iter().map(|info| info.name.as_str());
    if names().any(|other| other == name) {
        return None;
    }
    let is_below = |other: &&str| other.strip_prefix(name).is_some_and(|rest| rest.starts_with('/'));
    if let Some(first) = names().find(is_below) {
        return Some(format!("netchan recv '{target}/**' receives {first} and all others below that name"));
    }
    let near = names().find(|other| name.len() >= MIN_NAME && strsim::osa_distance(other, name) == 1)?;
    Some(match remote {
        Some(remote) => {
            format!("did you mean {remote}/{near}? netchan ls {remote} lists the existing channels")
        }
        None => format!("did you mean {near}? netchan ls lists the existing channels"),
    })
}

/// `--each` counts by channel, which is easily taken for by key.
pub(crate) fn each_of_one(args: &args::Recv) -> Option<Notice> {
    let text = format!("{} is one channel, so --each has no effect: it does not go by keys", args.target);
    args.each.then_some(Notice::Tell(text))
}

/// Names the channels whose records from `since` on may have been deleted. It is for a search that begins at the oldest record, and so meets no gap.
pub(crate) fn deleted_records(channels: &[LogInfo], since: Timestamp) -> Option<Notice> {
    let is_cut =
        |info: &&LogInfo| info.first > Offset::ZERO && (info.first == info.next || info.first_time > since);
    let mut cut = channels.iter().filter(is_cut);
    let LogInfo { name, first, next, first_time, .. } = cut.next()?;
    let others = match cut.count() {
        0 => String::new(),
        count => format!(". The same holds for {count} more of the channels (netchan ls shows them)"),
    };
    let what = match first == next {
        true => "is empty".to_owned(),
        false => format!(
            "begins at {}, the time of its oldest remaining record, and may lack some that are asked for",
            time::rfc3339(*first_time)
        ),
    };
    Some(Notice::Tell(format!("{name} {what}: its earlier records were deleted{others}")))
}

/// Warns if the channel has no current value.
pub(crate) fn without_value(LogInfo { name, first, next, .. }: &LogInfo) -> Option<Notice> {
    let why = if *next == Offset::ZERO {
        "nothing was sent to it yet"
    } else {
        "its records were deleted: by `netchan truncate`, or by retention if the channel has no --least-records 1"
    };
    (first == next).then(|| Notice::Warn(format!("{name} has no current value: {why}")))
}
