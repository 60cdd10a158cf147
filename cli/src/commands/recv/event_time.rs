//! `recv --by event-time`: has `--since` and `--until` go by the event times of records.
//!
//! A channel is ordered by the time at which records were added, so that event times can only be compared record by record: by a
//! filter, at the channel's node.

use netchan::{Error, ErrorKind, Filter, Node, Received, Start, Timestamp};
use netchan_formats::headers::TIME_INHERITED;
use netchan_formats::time::{self, When};

use crate::args::{self, By, From, is_future};
use crate::terminal::status::Status;

/// The same command without `--by event-time`, unless that is for `--current`.
///
/// # Errors
/// Says which arguments contradict each other.
pub(super) fn resolve(mut args: args::Recv, status: Status) -> Result<args::Recv, String> {
    if let Some(time) = args.until.filter(|until| args.start.since == Some(*until))
        && args::check_range(time, time, time::now()).is_ok()
    {
        status.warn(
            "--since and --until are the same time, and --until ends before its time: no record can match",
        );
    }
    if args.by != Some(By::EventTime) {
        if args.start.last.is_some() {
            // The search and the receiver must end at the same time.
            args.until = args.until.map(|until| When::At(until.at(time::now())));
        }
        return match (&args.start.from, &args.start.since) {
            (Some(_), Some(_)) => Err("--from and --since both say where to start: use one of them".into()),
            _ => Ok(args),
        };
    }
    check(&args)?;
    if args.current {
        return Ok(args);
    }
    let now = time::now();
    if let (Some(since), Some(until)) = (args.start.since, args.until) {
        args::check_range(since, until, now)?;
    }
    let since = args.start.since.take().map(|since| since.at(now));
    let until = args.until.map(|until| until.at(now));
    if since.is_some() {
        args.start.from.get_or_insert(From::Earliest);
    }
    if until.is_some_and(|until| until <= now) {
        args.start.from.get_or_insert(From::Earliest);
        (args.until, args.no_follow) = (None, true);
    } else {
        args.until = until.map(When::At);
    }
    if let Some(since) = since.filter(|since| is_future(*since, now)) {
        let next = match args.no_follow {
            true => "only records with such event times are received",
            false => "waiting for records with such event times",
        };
        status.warn(format_args!("--since {} is in the future: {next}", time::in_message(since)));
    }
    args.without_event_time = Some(format!("not header.event-time exists{}", and(args.filter.as_ref())));
    args.filter = Some(filter(since, until, args.filter.as_ref())?);
    (args.by, args.events_until) = (Some(By::Time), until);
    Ok(args)
}

/// Returns whether `--by event-time` would select other records, of those that were sent from `--since` on; with `--until`, of all. `None` if
/// the node cannot tell.
pub(super) async fn selects_others(node: &Node, args: &args::Recv) -> Option<bool> {
    let (since, until) = (args.wanted_from?, args.until.map(|until| until.at(time::now())));
    let by_event = filter(Some(since), until, None).ok()?;
    let by_time =
        format!("time >= {since}{}", until.map(|at| format!(" and time < {at}")).unwrap_or_default());
    let other = and(args.filter.as_ref());
    let differs = format!("(({0}) and not ({by_time}) or {by_time} and not ({0})){other}", by_event.text());
    let start = if until.is_some() { Start::Earliest } else { Start::Time(since) };
    Some(first(node, args, start, &differs).await.ok()?.is_some())
}

/// The first record that a search by event time has judged by its time of sending, and that the rest of the filter matches.
pub(super) async fn first_without(node: &Node, args: &args::Recv) -> Option<Received> {
    first(node, args, Start::Earliest, args.without_event_time.as_ref()?).await.ok()?
}

/// The first record that was sent since the start of a search by event time, but has inherited an earlier time.
pub(super) async fn first_inherited(node: &Node, args: &args::Recv) -> Option<Received> {
    let since = args.wanted_from.filter(|_| args.without_event_time.is_some())?;
    let until = args.events_until.map(|until| format!(" and time < {until}")).unwrap_or_default();
    let filter = format!("header.{TIME_INHERITED} exists and header.event-time < {since}{until}");
    first(node, args, Start::Time(since), &filter).await.ok()?
}

/// Returns true if records were deleted that were sent at `since` or later.
pub(super) async fn has_gap_since(node: &Node, args: &args::Recv, since: Timestamp) -> Result<bool, Error> {
    let receiver = node.receiver_of(&args.target).from(Start::Time(since)).until(since).follow(false);
    match receiver.open().await?.recv().await {
        Err(error) if matches!(error.kind(), ErrorKind::Gap { .. }) => Ok(true),
        received => received.map(|_| false),
    }
}

/// The first stored record of the command's channels that matches `filter`.
async fn first(
    node: &Node,
    args: &args::Recv,
    start: Start,
    filter: &str,
) -> Result<Option<Received>, Error> {
    node.receiver_of(&args.target).from(start).filter(filter).follow(false).open().await?.recv().await
}

/// What adds a filter to a condition.
fn and(filter: Option<&Filter>) -> String {
    filter.map(|filter| format!(" and ({})", filter.text())).unwrap_or_default()
}

fn check(args: &args::Recv) -> Result<(), String> {
    let other = if args.start.since.is_none() && args.until.is_none() && !args.current {
        match args.start.last {
            None => "it says what --since, --until and --current mean: add one of them",
            Some(_) => {
                "--last counts records in the order in which they were sent: leave out --by, or select records by their event \
                 times with --since or --until"
            }
        }
    } else if args.merge.is_some() {
        "--merge orders records by the time at which they were sent: leave out --merge. To order by event time, end the command \
         with: --no-follow --format '%e %c %s' --null | sort -zs -k1,1 | tr '\\0' '\\n'"
    } else if args.position.is_some() || args.cursor.is_some() {
        let option = if args.cursor.is_some() { "--cursor" } else { "--position" };
        if args.current {
            return Err(format!("--current --by event-time cannot be used with {option}: leave out --by"));
        }
        return Err(format!(
            "--by event-time cannot be used with {option}: the next run would continue after all records that this one passes \
             over. To receive new records of any event time, leave out --by; to select some of them in each run, use --filter \
             'header.event-time > TIME'"
        ));
    } else {
        return Ok(());
    };
    Err(format!("--by event-time: {other}"))
}

/// Selects records by event time, and by `other` too. One without a valid event time counts by its own time: both comparisons with
/// the header are false for it.
fn filter(
    since: Option<Timestamp>,
    until: Option<Timestamp>,
    other: Option<&Filter>,
) -> Result<Filter, String> {
    let since = since
        .map(|at| format!("(header.event-time >= {at} or time >= {at} and not header.event-time < {at})"));
    let until = until
        .map(|at| format!("(header.event-time < {at} or time < {at} and not header.event-time >= {at})"));
    let other = other.map(|other| format!("({})", other.text()));
    let all: Vec<String> = since.into_iter().chain(until).chain(other).collect();
    Filter::parse(&all.join(" and "))
        .map_err(|error| format!("--filter is too large for --by event-time: {}", error.problem))
}
