//! Commands that go by the time of sending where the time of the event may be meant, and records that lack the latter.

use netchan::{Filter, LogInfo, Received, Timestamp};
use netchan_formats::time;
use netchan_proto::filter::terms::{Field, Term};

use crate::args;
use crate::terminal::status::Notice;

/// Says so if all records were stored after `--until`, as those of a copy or of an old file are.
pub(crate) fn stored_later(channels: &[LogInfo], args: &args::Recv, now: Timestamp) -> Option<Notice> {
    let first = channels.iter().filter(|info| info.first < info.next).map(|info| info.first_time).min()?;
    (args.until?.at(now) < first).then(|| {
        Notice::Tell(format!(
            "{}: the first record was stored at {}, after --until; --by event-time goes by the times of the events, if `send --event-time` has stored them",
            args.target,
            time::rfc3339(first)
        ))
    })
}

/// For the first record that a search by event time has judged by its time of sending.
pub(crate) fn missing(Received { channel, record }: &Received) -> Notice {
    Notice::Tell(format!(
        "{channel} has records without an event time, the first at offset {}: they count by their time of sending",
        record.offset
    ))
}

/// For the first record that such a search has left out for a time which is not its own.
pub(crate) fn inherited(Received { channel, record }: &Received) -> Notice {
    Notice::Tell(format!(
        "{channel} has records that were sent in this time without a valid event time, and have that of an earlier line. Those for which that \
         is too early are left out, the first at offset {}. Without --by, --filter 'header.time-inherited exists' finds both them and those that are shown",
        record.offset
    ))
}

/// Returns true if the command has gone by the time of sending without asking for that: with `--since`, or with a filter that has found nothing.
pub(crate) fn may_be_meant(args: &args::Recv, is_empty: bool) -> bool {
    let is_bound = |term: Term| term.field == Field::Time && term.test.bound().is_some();
    let has_range = is_empty && !args.current && args.filter.iter().flat_map(Filter::terms).any(is_bound);
    args.by.is_none() && (args.start.since.is_some() || has_range)
}

/// For a filter by `time`, over records that have event times.
pub(crate) fn for_filter() -> Notice {
    Notice::Tell("`time` is the time of sending; the time in the lines is header.event-time".into())
}

/// For a `--since` that would select other records by their event times.
pub(crate) fn for_since(is_empty: bool) -> Notice {
    let found = if is_empty { "nothing was found" } else { "these records were selected" };
    Notice::Tell(format!(
        "{found} by the time of sending; --by event-time goes by the times in the lines, and --by time hides this notice"
    ))
}
