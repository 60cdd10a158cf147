//! Finds JSON fields and headers in `--filter` and `--format` that are misspelt, and numbers in quotes. They cause no error: such a filter never matches.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netchan::{Filter, Node, Pattern, Received, Record, Start, Timestamp};
use netchan_proto::batch::known_headers::EVENT_TIME;
use netchan_proto::filter::View;
use regex::Regex;
use serde::de::IgnoredAny;
use serde_json::Value;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::notices::ANSWER_TIME;
use super::source::is_future;
use crate::args::format::{Field, Part};
use crate::args::{self, By, time};
use crate::terminal::status::Status;

/// Between looks at a channel without records.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// Channels of a pattern that are looked at without `--current`, and that a message names.
const MAX_CHANNELS: usize = 8;
/// A value that is sent so long after its event is not taken for a fresh one.
const LATE: Duration = Duration::from_secs(60);
/// Records that are looked at if the last one is no JSON, or has a key.
const RECENT: u64 = 16;
/// Shorter names are similar to each other by chance.
const MIN_NAME: usize = 3;

/// Names the fields that recent records lack, if they have one of nearly the same name. Waits for a first record until the `end`.
pub(super) async fn mention(node: Node, args: args::Recv, mut end: oneshot::Receiver<()>, status: Status) {
    let (paths, filter) = (paths(&args), args.filter.as_ref().map_or("", |filter| filter.text()));
    let has_fields = !paths.is_empty() || compares_payload(filter) || filter.contains("header.");
    if !has_fields && !args.current || args.via.is_some() || status.is_quiet() {
        return;
    }
    let (mut pause, mut latest) = (FIRST_PAUSE, Vec::new());
    loop {
        let _ = timeout(ANSWER_TIME, add_latest(&node, &args, &mut latest)).await;
        if !latest.is_empty() {
            break;
        }
        if timeout(pause, &mut end).await.is_ok() {
            return;
        }
        pause = MAX_PAUSE.min(pause * 2);
    }
    let saves = args.filter.is_some() && (args.position.is_some() || args.cursor.is_some());
    let mut channels_of = BTreeMap::<String, Vec<String>>::new();
    if args.current
        && !Pattern::is_meant(&args.target)
        && latest.iter().any(|(_, record)| record.key().is_some())
        && let Ok(Ok(last)) = timeout(ANSWER_TIME, last_records(&node, &args.target, RECENT)).await
        && last.windows(2).any(|pair| pair[0].key() != pair[1].key())
    {
        status.tell(format_args!(
            "{} has several keys, and --current gives only its newest record. For one key, use --last 1 --filter \"key == 'KEY'\"",
            args.target
        ));
    }
    for (channel, record) in latest {
        let is_late = |at: &Timestamp| at.plus_nanos(LATE.as_nanos() as i64) < record.timestamp;
        if args.current && !filter.contains(EVENT_TIME) && record.event_time().as_ref().is_some_and(is_late) {
            let hint = "the current value was sent late, or had no time and got that of the line before. `time` is the time of sending: to find old values, filter by header.event-time";
            channels_of.entry(hint.into()).or_default().push(channel.clone());
        }
        if args.current && record.event_time().is_some_and(|at| is_future(at, time::now())) {
            let hint = "the event time of the current value is in the future, so that it does not look old when it is";
            channels_of.entry(hint.into()).or_default().push(channel.clone());
        }
        if args.current
            && let Some(hint) = missing_number(&record, filter)
        {
            channels_of.entry(hint).or_default().push(channel.clone());
        }
        let json = serde_json::from_slice(&record.payload);
        let in_json = json.map(|json| hints(&json, filter, &paths)).unwrap_or_default();
        let in_json = in_json
            .into_iter()
            .map(|hint| (hint, filter.contains("not json") || filter.contains("not payload")));
        let in_header = header_hint(&record, filter)
            .map(|hint| (hint, filter.replace("and not header.event-time", "").contains("not header")));
        for (hint, is_negated) in in_json.chain(in_header) {
            let effect = match (is_negated, saves) {
                (true, _) => " Such a comparison is false, so with `not` the record matches",
                (false, true) => " The saved position moves past records that do not match",
                (false, false) => "",
            };
            channels_of.entry(hint + effect).or_default().push(channel.clone());
        }
    }
    for (hint, channels) in channels_of {
        let (named, others) = channels.split_at(channels.len().min(MAX_CHANNELS));
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        status.tell(format_args!("{}{more}: {hint}", named.join(", ")));
    }
}

/// After a range of times without a record: says so if the records have event times, which may have been meant.
pub(super) async fn mention_event_times(node: &Node, args: &args::Recv, status: Status) {
    if args.start.since.is_none() || args.until.is_none() || args.by != By::Time || args.via.is_some() {
        return;
    }
    let mut latest = Vec::new();
    let _ = timeout(ANSWER_TIME, add_latest(node, args, &mut latest)).await;
    if latest.iter().any(|(_, record)| record.event_time().is_some()) {
        status.tell(
            "nothing was found by the time of sending; --by event-time goes by the times in the records",
        );
    }
}

/// Returns the reasons why the filter or the fields at `paths` do not apply to a channel's latest record.
fn hints(json: &Value, filter: &str, paths: &[Vec<String>]) -> Vec<String> {
    let mut hints = Vec::new();
    if filter.contains("json.") {
        if json.is_number() && !compares_payload(filter) {
            hints.push(
                "the latest record is a number, and has no fields: compare it as in `payload > 30`.".into(),
            );
        }
        if let Some((field, number)) = quoted_number(json, filter) {
            hints.push(format!("{field} is a number in the latest record, and never matches the text '{number}': leave out the quotes."));
        }
        if let Some(field) = quoted_time(json, filter) {
            hints.push(format!(
                "{field} is compared with text, letter by letter: to compare times, leave out the quotes."
            ));
        }
        if let Some((field, text)) = unreadable_number(json, filter) {
            hints.push(format!(
                "{field} is {text:?} in the latest record, which is not a number such as 33.5."
            ));
        }
    } else if json.is_object() && compares_payload(filter) {
        hints.push(
            "the latest record is a JSON object, and no number: compare one of its fields, as json.NAME."
                .into(),
        );
    }
    hints.extend(paths.iter().filter_map(|path| {
        Some(format!(
            "the latest record has no field {}. Did you mean {}?",
            path.join("."),
            similar(json, path)?
        ))
    }));
    hints
}

/// Says if a current value is empty, or if the filter passes over it for want of a number.
fn missing_number(record: &Record, filter: &str) -> Option<String> {
    if record.payload.trim_ascii().is_empty() {
        return Some("the current value is an empty line".into());
    }
    let comparison = Regex::new(r"(not\s+)?\b(json\.[\w.]+)\s*[<>]=?\s*-?[\d.]+(?:[\s)]|$)").ok()?;
    let field = comparison.captures(filter).filter(|found| found.get(1).is_none())?.get(2)?.as_str();
    let is_number = Filter::parse(&format!("{field} < 0 or {field} >= 0")).ok()?;
    let view = View { payload: &record.payload, ..View::default() };
    (is_number.matches(&view) == Ok(false))
        .then(|| format!("the current value has no number in {field}, so that the comparison is false"))
}

/// Names a header of the filter that the record lacks, if it has a similar one, or if that is the event time.
fn header_hint(record: &Record, filter: &str) -> Option<String> {
    let headers = Value::from_iter(record.headers().map(|(name, _)| (name, Value::Null)));
    let named = Regex::new(r#"'[^']*'|"[^"]*"|(?:^|[\s(])header\.([\w-]+)"#).ok()?;
    let mut missing = named
        .captures_iter(filter)
        .filter_map(|found| Some(found.get(1)?.as_str().to_owned()))
        .filter(|name| headers.get(name).is_none());
    missing.find_map(|name| match similar(&headers, std::slice::from_ref(&name)) {
        Some(meant) => Some(format!("the latest record has no header {name}. Did you mean {meant}?")),
        None => (name == EVENT_TIME).then(|| {
            "the latest record has no event time, only its time of sending: see `send --event-time`.".into()
        }),
    })
}

fn compares_payload(filter: &str) -> bool {
    filter.contains("payload")
        && Regex::new(r"\bpayload\s*[<>]=?\s*-?\d").is_ok_and(|comparison| comparison.is_match(filter))
}

/// The paths of the JSON fields that the command line names.
fn paths(args: &args::Recv) -> Vec<Vec<String>> {
    let in_format = args.format.iter().flat_map(|format| &format.0).filter_map(|part| match part {
        Part::Field(Field::Json(path), _) => Some(path.clone()),
        _ => None,
    });
    let mut paths: Vec<_> = in_format.collect();
    if let Some(filter) = &args.filter
        && let Ok(field) = Regex::new(r"(?:^|[\s(])json\.([\w.]+)")
    {
        let found = field.captures_iter(filter.text());
        paths.extend(found.map(|found| found[1].split('.').map(String::from).collect()));
    }
    paths.sort();
    paths.dedup();
    paths
}

/// A field that is a number in `json`, and the number in quotes with which the filter compares it.
fn quoted_number<'a>(json: &Value, filter: &'a str) -> Option<(&'a str, &'a str)> {
    let comparison = Regex::new(r#"\b(json\.[\w.]+)\s*(?:[<>]=?|==)\s*['"](-?[\d.]+)['"]"#).ok()?;
    let mut found = comparison
        .captures_iter(filter)
        .map(|found| found.extract().1)
        .map(|[field, number]| (field, number));
    found.find(|(field, _)| value_of(json, field).is_number())
}

/// A field that the filter compares with a time in quotes, which has another form than the field has in `json`.
fn quoted_time<'a>(json: &Value, filter: &'a str) -> Option<&'a str> {
    let comparison = Regex::new(r#"\b(json\.[\w.]+)\s*[<>]=?\s*['"]\d{4}-\d\d-\d\d([ T])([^'"]+)"#).ok()?;
    let (_, [field, separator, time]) = comparison.captures(filter)?.extract();
    (value_of(json, field).as_str()?.get(10..11) != Some(separator) || time.contains(['+', '-']))
        .then_some(field)
}

/// A field that the filter compares with a number, and its text in `json`, if that has digits and more: `33,5`, `46 C`.
fn unreadable_number<'a>(json: &'a Value, filter: &'a str) -> Option<(&'a str, &'a str)> {
    let comparison = Regex::new(r"\b(json\.[\w.]+)\s*[<>]=?\s*-?[\d.]+(?:[\s)]|$)").ok()?;
    comparison.captures_iter(filter).find_map(|found| {
        let (_, [field]) = found.extract();
        let text = value_of(json, field).as_str()?;
        let is_unreadable =
            text.contains(|c: char| c.is_ascii_digit()) && text.trim().parse::<f64>().is_err();
        is_unreadable.then_some((field, text))
    })
}

/// The value of a filter's `field`, such as `json.a.b`.
fn value_of<'a>(json: &'a Value, field: &str) -> &'a Value {
    field.split('.').skip(1).fold(json, |json, name| &json[name])
}

/// Adds the last record of the channel, or of those that match and got one most recently. `--current` asks about each one.
async fn add_latest(node: &Node, args: &args::Recv, latest: &mut Vec<(String, Record)>) -> Option<()> {
    let target = args.target.as_str();
    if args.current && Pattern::is_meant(target) {
        let mut all = node.receiver_of(target).from(Start::Last(1)).follow(false).open().await.ok()?;
        let mut seen = BTreeSet::new();
        while let Some(Received { channel, record }) = all.recv().await.ok()? {
            if seen.insert(channel.clone()) {
                latest.push((channel.to_string(), record));
            }
        }
        return Some(());
    }
    let mut names = vec![target.to_owned()];
    if Pattern::is_meant(target) {
        let mut channels = node.channels(target).await.ok()?;
        channels.sort_by_key(|info| Reverse(info.last_time));
        let place = netchan::parse_pattern(target)
            .ok()?
            .0
            .map_or_else(|| ".".to_owned(), |remote| remote.to_string());
        names = channels.iter().take(MAX_CHANNELS).map(|info| format!("{place}/{}", info.name)).collect();
    }
    for name in names {
        let mut last = last_records(node, &name, 1).await.unwrap_or_default().pop();
        let is_json = |record: &Record| serde_json::from_slice::<IgnoredAny>(&record.payload).is_ok();
        if !args.current && !paths(args).is_empty() && last.as_ref().is_some_and(|last| !is_json(last)) {
            last = last_records(node, &name, RECENT)
                .await
                .unwrap_or_default()
                .into_iter()
                .rfind(is_json)
                .or(last);
        }
        latest.extend(last.map(|record| (name.trim_start_matches("./").to_owned(), record)));
    }
    Some(())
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

/// The path in `json` that was probably meant, if it does not have `path`.
fn similar(json: &Value, path: &[String]) -> Option<String> {
    let (name, rest) = path.split_first()?;
    let fields = json.as_object()?;
    if let Some(inner) = fields.get(name) {
        return Some(format!("{name}.{}", similar(inner, rest)?));
    }
    // The prefix of filters, in a format.
    if name == "json" && rest.first().is_some_and(|first| fields.contains_key(first)) {
        return Some(rest.join("."));
    }
    let is_similar = |other: &&String| {
        let distance = strsim::osa_distance(&name.to_lowercase(), &other.to_lowercase());
        let has_other_number =
            !name.chars().filter(char::is_ascii_digit).eq(other.chars().filter(char::is_ascii_digit));
        distance <= usize::from(name.len() >= MIN_NAME) && !has_other_number
    };
    let dotted = path.join(".");
    if fields.contains_key(&dotted) {
        return Some(format!("\"{dotted}\""));
    }
    let outer = || {
        fields
            .iter()
            .find(|(_, inner)| inner.get(name).is_some())
            .map(|(outer, _)| format!("{outer}.{dotted}"))
    };
    fields.keys().find(is_similar).cloned().or_else(outer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_near_miss_is_named() {
        let json = serde_json::json!({"celsius": 1, "user": {"name": 2}, "t": 3, "temp1": 4, "pm2.5": 5});
        for (path, expected) in [
            ("celcius", Some("celsius")),
            ("user.nmae", Some("user.name")),
            ("json.celsius", Some("celsius")),
            ("T", Some("t")),
            ("pm2.5", Some("\"pm2.5\"")),
            ("name", Some("user.name")),
            ("celsius", None),
            ("error", None),
            ("v", None),
            ("temp2", None),
        ] {
            let path: Vec<String> = path.split('.').map(String::from).collect();
            assert_eq!(similar(&json, &path).as_deref(), expected, "{path:?}");
        }
    }
}
