//! Finds JSON fields in `--filter` and `--format` that are misspelt, and numbers in quotes. They cause no error: such a filter never matches.

use std::time::Duration;

use netchan::{Node, Pattern, Record, Start};
use regex::Regex;
use serde_json::Value;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::notices::ANSWER_TIME;
use crate::args;
use crate::args::format::{Field, Part};
use crate::terminal::status::Status;

/// Between looks at a channel without records.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// Shorter names are similar to each other by chance.
const MIN_NAME: usize = 3;

/// Names the fields that a recent record lacks, if it has one of nearly the same name. Waits for a first record until the `end`.
pub(super) async fn mention(node: Node, args: args::Recv, mut end: oneshot::Receiver<()>, status: Status) {
    let paths = paths(&args);
    let compares_payload = args.filter.as_ref().is_some_and(|filter| {
        Regex::new(r"\bpayload\s*[<>]=?\s*-?\d").is_ok_and(|comparison| comparison.is_match(filter.text()))
    });
    if paths.is_empty() && !compares_payload || args.via.is_some() || status.is_quiet() {
        return;
    }
    let mut pause = FIRST_PAUSE;
    let (channel, record) = loop {
        if let Ok(Some(found)) = timeout(ANSWER_TIME, recent(&node, &args.target)).await {
            break found;
        }
        if timeout(pause, &mut end).await.is_ok() {
            return;
        }
        pause = MAX_PAUSE.min(pause * 2);
    };
    let Ok(json) = serde_json::from_slice::<Value>(&record.payload) else { return };
    let saves = args.filter.is_some() && (args.position.is_some() || args.cursor.is_some());
    let effect = if saves { " Later runs do not look again at records that do not match now" } else { "" };
    if json.is_number()
        && !compares_payload
        && args.filter.as_ref().is_some_and(|filter| filter.text().contains("json."))
    {
        status.tell(format_args!(
            "{channel}: the latest record is a number, and has no fields: compare it as in `payload > 30`.{effect}"
        ));
    }
    if compares_payload && json.is_object() {
        status.tell(format_args!("{channel}: the latest record is a JSON object, and no number: compare one of its fields, as json.NAME.{effect}"));
    }
    if let Some((field, number)) = args.filter.as_ref().and_then(|filter| quoted_number(&json, filter.text()))
    {
        status.tell(format_args!("{channel}: {field} is a number in the latest record, and never matches the text '{number}': leave out the quotes.{effect}"));
    }
    for path in paths {
        if let Some(similar) = similar(&json, &path) {
            status.tell(format_args!(
                "{channel}: the latest record has no field {}. Did you mean {similar}?{effect}",
                path.join(".")
            ));
        }
    }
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
    found.find(|(field, _)| field.split('.').skip(1).fold(json, |json, name| &json[name]).is_number())
}

/// The last record of the channel, or of one that matches.
async fn recent(node: &Node, target: &str) -> Option<(String, Record)> {
    let name = match Pattern::is_meant(target) {
        true => {
            let newest =
                node.channels(target).await.ok()?.into_iter().max_by_key(|info| info.last_time)?.name;
            let remote = netchan::parse_pattern(target).ok()?.0;
            remote.map_or_else(|| format!("./{newest}"), |remote| format!("{remote}/{newest}"))
        }
        false => target.to_owned(),
    };
    let receiver = node.receiver(&name).from(Start::Last(1)).follow(false).wait(false);
    let record = receiver.open().await.ok()?.recv().await.ok()??;
    Some((name.trim_start_matches("./").to_owned(), record))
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
    fields.keys().find(is_similar).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_near_miss_is_named() {
        let json = serde_json::json!({"celsius": 1, "user": {"name": 2}, "t": 3, "temp1": 4});
        for (path, expected) in [
            ("celcius", Some("celsius")),
            ("user.nmae", Some("user.name")),
            ("json.celsius", Some("celsius")),
            ("T", Some("t")),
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
