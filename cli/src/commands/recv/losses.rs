//! Has the node also send the records that follow a sender's loss, whatever the filter: a search is not to seem complete.

use netchan::{Filter, Record, Timestamp};

use crate::args;
use crate::input::{AFTER_LOSS, LOST_SINCE};

/// Nanoseconds by which lost lines may be older than their mark says.
const MARGIN: i64 = 3_600_000_000_000;

/// The same command with a filter that lets these records pass too, unless that would be too large.
pub(super) fn with_marked(args: &args::Recv) -> args::Recv {
    // With --by event-time the command reads all records, but lost lines are older than the record after them.
    let since = args.wanted_from.filter(|since| args.start.last.is_none() && *since > Timestamp(0));
    let since = since.map(|since| format!(" and time >= {since}")).unwrap_or_default();
    let until =
        args.events_until.map(|until| format!(" and not header.{LOST_SINCE} > {}", until.plus_nanos(MARGIN)));
    let until = until.unwrap_or_default();
    let wider = |own: &Filter| {
        Filter::parse(&format!("({}) or (header.{AFTER_LOSS} exists{since}{until})", own.text())).ok()
    };
    args::Recv {
        filter: args.filter.as_ref().and_then(wider).or_else(|| args.filter.clone()),
        ..args.clone()
    }
}

/// Returns whether a record with the mark has come only for that, and is to be left out.
pub(super) fn is_unwanted(record: &Record, own: Option<&Filter>) -> bool {
    own.is_some_and(|own| own.matches(&record.into()) == Ok(false))
}
