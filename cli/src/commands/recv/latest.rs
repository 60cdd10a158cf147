//! Looks at the latest records of the channels, to say why a command may not find what was meant. [`misspelt`](super::misspelt) and
//! [`current`](super::current) know the reasons.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netchan::{ErrorKind, Filter, Node, Pattern, Received, Record, Start, Target};
use netchan_formats::headers::UNTERMINATED;
use netchan_proto::filter::terms::{Field, Term};
use serde::de::IgnoredAny;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::current::{self, Unreadable};
use super::event_time;
use super::misspelt::Names;
use super::notices::ANSWER_TIME;
use crate::args;
use crate::terminal::status::Status;

/// Between looks at a channel without records.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// Channels of a pattern whose earlier records are looked at, and that a message names.
const MAX_CHANNELS: usize = 8;
/// Shorter names of channels are one letter apart on purpose.
const MIN_NAME: usize = 4;
/// Records that are looked at if the last one is no JSON.
const RECENT: u64 = 16;
/// Records that the node searches for another key.
const SEARCHED: u64 = 10_000;

/// The result of comparing the filter's fields with the latest records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Fields {
    #[default]
    Unknown,
    /// It compares only numbers, and the records have them.
    Numbers,
    /// It cannot judge any of them, for a reason that was named.
    Unfit,
}

/// Says what the command line expects and the latest records lack. Unless these are given, it gets them, and waits for a first one until the `end`.
pub(super) async fn mention(
    node: Node,
    args: args::Recv,
    mut latest: Vec<(String, Record)>,
    mut end: oneshot::Receiver<()>,
    status: Status,
) -> Fields {
    let names = Names::new(&args);
    // A check that cannot fire looks like one that finds all well.
    let is_check = args.current && args.filter.is_some();
    let is_terse = status.is_quiet() && !is_check;
    let is_alert = !args.no_follow && args.filter.is_some();
    if !args.can_ask() || is_terse && !is_alert {
        return Fields::Unknown;
    }
    if names.is_empty() && !args.current {
        if timeout(FIRST_PAUSE, end).await.is_err() {
            mention_missing(&node, &args, status).await;
        }
        return Fields::Unknown;
    }
    let mut pause = FIRST_PAUSE;
    while latest.is_empty() {
        let _ =
            timeout(ANSWER_TIME, add_latest(&node, &args, names.has_json().then_some(&names), &mut latest))
                .await;
        if !latest.is_empty() {
            break;
        }
        if timeout(pause, &mut end).await.is_ok() {
            return Fields::Unknown;
        }
        if pause == FIRST_PAUSE {
            mention_missing(&node, &args, status).await;
        }
        pause = MAX_PAUSE.min(pause * 2);
    }
    // A deletion has no value, and so shows nothing about the fields of the others.
    latest.retain(|(_, record)| !(args.each_key && record.is_deletion()));
    if latest.is_empty() {
        return Fields::Unknown;
    }
    let mut channels_of = BTreeMap::<String, Vec<String>>::new();
    if args.current && !args.each_key {
        let found = timeout(ANSWER_TIME, recent_hints(&node, &args.target, &latest)).await;
        for (hint, channel) in found.unwrap_or_default() {
            channels_of.entry(hint.to_owned()).or_default().push(channel);
        }
    }
    let filter = args.filter.as_ref().map_or("", |filter| filter.text());
    let is_unfit = |record| {
        names.cannot_compare(record)
            || args.current && !args.each_key && current::has_no_value(record, filter, names.terms())
    };
    let fields = match &latest {
        all if all.iter().all(|(_, record)| is_unfit(record)) => Fields::Unfit,
        all if all.iter().all(|(_, record)| names.finds_numbers_in(record)) => Fields::Numbers,
        _ => Fields::Unknown,
    };
    let mut seen = BTreeSet::new();
    for (channel, record) in &latest {
        let mut hints = if is_terse { names.misspelt(record) } else { names.hints(record) };
        if args.current && !is_terse {
            if !args.each_key && record.key().is_none() && !Pattern::is_meant(&args.target) {
                hints.extend(names.other_sensor(record));
            }
            // Those hints say why the value is missing.
            let is_explained = !hints.is_empty();
            let missing = current::missing_value(record, names.terms()).filter(|_| !args.each_key);
            let blank = || names.blank(record).filter(|_| args.filter.is_none());
            hints.extend(missing.or_else(blank).filter(|_| !is_explained));
            if args.by != Some(args::By::EventTime) {
                hints.extend(current::hints(record, names.terms(), &args, status.is_quiet()));
            }
        } else if !is_terse
            && !is_json(record)
            && !latest.iter().any(|(other, record)| other == channel && !names.hints(record).is_empty())
        {
            hints.extend(current::unreadable(record, names.terms()).map(|Unreadable { field, kind }| {
                let what = if field == "payload" { kind } else { "JSON" };
                format!("the latest record is no {what}, so that the comparison of {field} is false")
            }));
            let has_json_term =
                names.terms().iter().any(|term| matches!(term.field, Field::Json(_)) && !term.is_negated);
            if hints.is_empty() && has_json_term && !latest.iter().any(|(_, record)| is_json(record)) {
                let has_lines = record.payload.starts_with(b"{")
                    && memchr::memmem::find(&record.payload, b"\n{").is_some();
                hints.push(match has_lines {
                    true => "the latest record has several JSON lines, and is received whole if any of them matches: a channel of the type application/json stores each as a record".into(),
                    false => "the latest records are not JSON, so that they have no json.FIELD: `payload contains` searches lines".into(),
                });
            }
        }
        let is_earlier = !seen.insert(channel);
        for hint in hints {
            let hint = if is_earlier { hint.replace("latest record", "latest JSON record") } else { hint };
            let channels = channels_of.entry(hint).or_default();
            channels.extend((channels.last() != Some(channel)).then(|| channel.clone()));
        }
    }
    if channels_of.is_empty()
        && !args.current
        && let Some(hint) = names.missing_in_all(latest.iter().map(|(_, record)| record))
    {
        status.tell(format_args!("{}: {hint}", args.target));
    }
    for (hint, mut channels) in channels_of {
        channels.sort();
        let (named, others) = channels.split_at(channels.len().min(MAX_CHANNELS));
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        status.warn(format_args!("{}{more}: {hint}", named.join(", ")));
    }
    fields
}

/// Names the channel that may be meant, if the command waits for one that does not exist.
async fn mention_missing(node: &Node, args: &args::Recv, status: Status) {
    let target = &args.target;
    if !args.no_follow
        && !Pattern::is_meant(target)
        && let Ok(Err(error)) = timeout(ANSWER_TIME, node.info(target)).await
        && error.kind() == ErrorKind::NoChannel
        && let Some(advice) = channels_meant(node, target).await
    {
        status.warn(format_args!("{target} does not exist yet: {advice}"));
    }
}

/// Advice for a name that is no channel, but the first level of others, or one letter away from one.
pub(super) async fn channels_meant(node: &Node, target: &str) -> Option<String> {
    let Target { remote, name } = target.parse().ok()?;
    let (prefix, place) =
        remote.map(|remote| (format!("{remote}/"), format!(" {remote}"))).unwrap_or_default();
    let all = timeout(ANSWER_TIME, node.channels(format!("{prefix}**"))).await.ok()?.ok()?;
    let (names, name) = (all.iter().map(|info| info.name.as_str()), name.as_str());
    if names.clone().any(|other| other == name) {
        return None;
    }
    if let Some(first) =
        names.clone().find(|other| other.strip_prefix(name).is_some_and(|rest| rest.starts_with('/')))
    {
        return Some(format!("netchan recv '{target}/**' receives {first} and all others below that name"));
    }
    let near =
        names.into_iter().find(|other| name.len() >= MIN_NAME && strsim::osa_distance(other, name) == 1)?;
    Some(format!("did you mean {prefix}{near}? netchan ls{place} lists the existing channels"))
}

/// Hints about the current value that the records before it give, for some of the channels.
async fn recent_hints(node: &Node, target: &str, latest: &[(String, Record)]) -> Vec<(&'static str, String)> {
    let is_unterminated = |record: &Record| record.headers().any(|(name, _)| name == UNTERMINATED);
    // What is cut off of an object leaves no JSON, which other hints say.
    let may_be_cut = |record: &Record| is_unterminated(record) && !record.payload.starts_with(b"{");
    let mut found = Vec::new();
    let (likely, others): (Vec<_>, Vec<_>) =
        latest.iter().partition(|(_, record)| record.key().is_some() || may_be_cut(record));
    for (channel, record) in likely.into_iter().chain(others).take(MAX_CHANNELS) {
        let name = if Pattern::is_meant(target) { at_node_of(target, channel) } else { target.to_owned() };
        if has_other_key(node, &name, record.key().map(|key| &**key)).await.is_ok_and(|has| has) {
            let hint = "there are several keys, and --current gives only the newest record of a channel: --each-key gives that of each key";
            found.push((hint, channel.clone()));
        }
        if may_be_cut(record)
            && matches!(last_records(node, &name, 2).await.as_deref(), Ok([before, _]) if !is_unterminated(before))
        {
            found.push((
                "the current value may be cut off: unlike the one before, it came without a newline",
                channel.clone(),
            ));
        }
    }
    found
}

/// Returns whether one of the last records of a channel has a key that is not `key`.
async fn has_other_key(node: &Node, channel: &str, key: Option<&[u8]>) -> Result<bool, netchan::Error> {
    let escaped: String = key.unwrap_or_default().iter().map(|byte| format!("\\x{byte:02x}")).collect();
    let builder = node.receiver(channel).from(Start::Last(SEARCHED)).filter(format!("key != '{escaped}'"));
    Ok(builder.follow(false).wait(false).open().await?.recv().await?.is_some())
}

/// A channel on the node of `pattern`.
fn at_node_of(pattern: &str, channel: &str) -> String {
    match netchan::parse_pattern(pattern) {
        Ok((Some(remote), _)) => format!("{remote}/{channel}"),
        _ => format!("./{channel}"),
    }
}

/// After `--since`, or a filter by `time` that finds nothing: says so if event times, which may have been meant, select other records.
pub(super) async fn mention_event_times(node: &Node, args: &args::Recv, is_empty: bool, status: Status) {
    if args.can_ask()
        && !status.is_quiet()
        && let Ok(Some(Received { channel, record })) = timeout(ANSWER_TIME, event_time::first_without(node, args)).await
        // If the latest one has none, that was said.
        && let Ok(Ok(last)) = timeout(ANSWER_TIME, last_records(node, &at_node_of(&args.target, channel.as_str()), 1)).await
        && last.iter().any(|last| last.event_time().is_some())
    {
        status.tell(format_args!(
            "{channel} has records without an event time, the first at offset {}: they count by their time of sending",
            record.offset
        ));
    }
    if args.can_ask()
        && !status.is_quiet()
        && let Ok(Some(Received { channel, record })) =
            timeout(ANSWER_TIME, event_time::first_inherited(node, args)).await
    {
        status.tell(format_args!(
            "{channel} has records that were sent in this time without a valid event time, and have that of an earlier line. Those for which that \
             is too early are left out, the first at offset {}. Without --by, --filter 'header.time-inherited exists' finds both them and those that are shown",
            record.offset
        ));
    }
    let is_bound = |term: &Term| term.field == Field::Time && term.test.bound().is_some();
    let has_range =
        is_empty && !args.current && args.filter.iter().flat_map(Filter::terms).any(|term| is_bound(&term));
    if args.start.since.is_none() && !has_range || args.by.is_some() || !args.can_ask() || status.is_quiet() {
        return;
    }
    let mut latest = Vec::new();
    let _ = timeout(ANSWER_TIME, add_latest(node, args, None, &mut latest)).await;
    let has_times = latest.iter().any(|(_, record)| record.event_time().is_some());
    if args.start.since.is_none() {
        if has_times {
            status.tell("`time` is the time of sending; the time in the lines is header.event-time");
        }
        return;
    }
    // Earlier records may have event times. In a long channel the search may not end in time.
    let differs = async {
        let found = timeout(ANSWER_TIME, event_time::selects_others(node, args)).await;
        found.ok().flatten().unwrap_or(has_times && args.until.is_some())
    };
    if (has_times || is_empty) && differs.await {
        let found = if is_empty { "nothing was found" } else { "these records were selected" };
        status.tell(format_args!(
            "{found} by the time of sending; --by event-time goes by the times in the lines, and --by time hides this notice"
        ));
    }
}

/// Adds the last record of each channel. With `json_names`, some that are no JSON are followed by a recent one that is, and has these names
/// if any has.
async fn add_latest(
    node: &Node,
    args: &args::Recv,
    json_names: Option<&Names>,
    latest: &mut Vec<(String, Record)>,
) -> Option<()> {
    let target = args.target.as_str();
    if Pattern::is_meant(target) {
        let mut all = node.receiver_of(target).from(Start::Last(1)).follow(false).open().await.ok()?;
        let mut seen = BTreeSet::new();
        while let Some(Received { channel, record }) = all.recv().await.ok()? {
            if seen.insert(channel.clone()) {
                latest.push((channel.to_string(), record));
            }
        }
    } else {
        let name = target.trim_start_matches("./");
        latest.extend(
            last_records(node, target, 1).await.ok()?.into_iter().map(|record| (name.to_owned(), record)),
        );
    }
    let names = json_names.filter(|_| !args.current)?;
    let others = latest.iter().filter(|(_, record)| !is_json(record)).map(|(channel, _)| channel.clone());
    for channel in others.take(MAX_CHANNELS).collect::<Vec<_>>() {
        let name = if Pattern::is_meant(target) { at_node_of(target, &channel) } else { target.to_owned() };
        let recent = last_records(node, &name, RECENT).await.unwrap_or_default().into_iter();
        let best = recent.filter(is_json).max_by_key(|record| names.hints(record).is_empty());
        latest.extend(best.map(|record| (channel, record)));
    }
    Some(())
}

fn is_json(record: &Record) -> bool {
    serde_json::from_slice::<IgnoredAny>(&record.payload).is_ok()
}

async fn last_records(node: &Node, channel: &str, count: u64) -> Result<Vec<Record>, netchan::Error> {
    let mut receiver =
        node.receiver(channel).from(Start::Last(count)).follow(false).wait(false).open().await?;
    let mut records = Vec::new();
    while (records.len() as u64) < count
        && let Some(record) = receiver.recv().await?
    {
        records.push(record);
    }
    Ok(records)
}
