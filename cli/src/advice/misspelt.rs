//! Finds JSON fields and headers in `--filter` that are misspelt, and numbers in quotes. They cause no error: such a filter never matches.

use netchan::{Filter, Record, Timestamp};
use netchan_formats::Template;
use netchan_formats::spelling::similar;
use netchan_proto::batch::known_headers::EVENT_TIME;
use netchan_proto::filter::View;
use netchan_proto::filter::terms::{Field, Operand, Term, Test};
use serde_json::Value;

use crate::args;

/// Fields of a record that a message lists.
const MAX_NAMES: usize = 12;

/// Words in the names of fields that tell sensors apart. Others, such as a state, are what a filter asks about.
const SENSOR_FIELDS: [&str; 6] = ["sensor", "id", "name", "device", "room", "host"];

/// The parts of records that a command line names.
pub(crate) struct Names {
    terms: Vec<Term>,
    /// The paths of the JSON fields in the format.
    printed: Vec<Vec<String>>,
    /// Records that do not match are passed over for good.
    saves: bool,
}

impl Names {
    pub(crate) fn new(args: &args::Recv) -> Names {
        let printed = args.format.iter().flat_map(Template::json_fields).map(<[String]>::to_vec);
        Names {
            terms: args.filter.as_ref().map(Filter::terms).unwrap_or_default(),
            printed: printed.collect(),
            saves: args.keeps_place(),
        }
    }

    pub(super) fn terms(&self) -> &[Term] {
        &self.terms
    }

    pub(crate) fn has_json(&self) -> bool {
        self.terms.iter().any(|term| matches!(term.field, Field::Json(_)))
    }

    /// Returns true if no record can give a hint.
    pub(crate) fn is_empty(&self) -> bool {
        let has_header = self.terms.iter().any(|term| matches!(term.field, Field::Header(_)));
        !self.has_json() && !has_header && !self.terms.iter().any(compares_payload)
    }

    /// Returns true if the filter compares only JSON fields that are numbers in `record` with numbers, and names no header but the event time.
    pub(super) fn finds_numbers_in(&self, record: &Record) -> bool {
        let json = serde_json::from_slice(&record.payload).unwrap_or(Value::Null);
        self.terms.iter().all(|term| match &term.field {
            Field::Json(path) => {
                term.test.bound() == Some(&Operand::Number) && value_at(&json, path).is_number()
            }
            Field::Header(name) => name == EVENT_TIME,
            _ => true,
        })
    }

    /// Says if the filter compares fields with limits, and none of these JSON objects has any field that it names.
    pub(super) fn missing_in_all<'a>(&self, records: impl Iterator<Item = &'a Record>) -> Option<String> {
        let paths = self.terms.iter().filter_map(|term| match &term.field {
            Field::Json(path) => Some((path, term)),
            _ => None,
        });
        let (first, term) = paths.clone().next()?;
        let all: Vec<Value> =
            records.filter_map(|record| serde_json::from_slice(&record.payload).ok()).collect();
        let names: Vec<_> =
            all.first()?.as_object()?.keys().take(MAX_NAMES).map(|name| format!("{name:?}")).collect();
        let is_missing = |(path, term): (&Vec<String>, &Term)| {
            term.test.bound() == Some(&Operand::Number)
                && all.iter().all(|json| value_at(json, path).is_null())
        };
        (!names.is_empty() && paths.clone().all(is_missing)).then(|| {
            format!(
                "the latest record has no value for json.{}; its fields are {}.{}",
                first.join("."),
                names.join(", "),
                self.effect(&term.field)
            )
        })
    }

    /// Returns the reasons why the filter does not apply to a channel's latest record.
    pub(crate) fn hints(&self, record: &Record) -> Vec<String> {
        let json = json_of(record);
        let hint = |term: &Term| Some(self.hint(term, record, &json)? + self.effect(&term.field));
        self.terms.iter().filter_map(hint).collect()
    }

    /// Returns whether the filter compares a field that this record spells otherwise, or only limits that each have a [hint](Self::hints).
    pub(super) fn cannot_compare(&self, record: &Record) -> bool {
        let json = json_of(record);
        let is_named = |name: &String| {
            self.terms.iter().any(|term| matches!(&term.field, Field::Json(path) if path.join(".") == *name))
        };
        let is_misspelt = |term: &Term| match &term.field {
            Field::Json(path) => {
                term.test != Test::Other && similar(&json, path).is_some_and(|meant| !is_named(&meant))
            }
            _ => false,
        };
        let is_unfit = |term: &Term| term.test.bound().is_some() && self.hint(term, record, &json).is_some();
        self.terms.iter().any(is_misspelt) || !self.terms.is_empty() && self.terms.iter().all(is_unfit)
    }

    /// The hints about fields of the filter that the record has in another spelling.
    pub(super) fn misspelt(&self, record: &Record) -> Vec<String> {
        let json = json_of(record);
        let paths = self.terms.iter().filter_map(|term| match &term.field {
            Field::Json(path) => Some(path),
            _ => None,
        });
        paths.filter_map(|path| missing_field(&json, path)).collect()
    }

    /// Says if the filter selects by a text in a field, and the newest record has another one: the channel may have several sensors.
    pub(super) fn other_sensor(&self, record: &Record) -> Option<String> {
        let json = json_of(record);
        self.terms.iter().find(|term| term.test.bound().is_some())?;
        let (field, value) = self.terms.iter().find_map(|term| match (&term.field, &term.test) {
            (Field::Json(path), Test::Equal(Operand::Text(_))) if !term.is_negated => {
                Some((path, value_at(&json, path).as_str()?))
            }
            _ => None,
        })?;
        let is_wanted = |term: &Term| matches!(&term.test, Test::Equal(Operand::Text(text)) if text == value);
        let field = field.join(".");
        (self.terms.iter().all(|term| !is_wanted(term)) && field.split(['.', '_']).any(|word| SENSOR_FIELDS.contains(&word))).then(|| {
            format!("--current gives only the newest record, whose {field} is {value:?}: send with --key-field {field}, and add --each-key")
        })
    }

    /// Says if the format prints JSON fields, and this object has none of them.
    pub(super) fn blank(&self, record: &Record) -> Option<String> {
        // NaN is no JSON, and is printed as nothing, like null.
        let text = String::from_utf8_lossy(&record.payload);
        let text = ["NaN", "-Infinity", "Infinity"]
            .iter()
            .fold(text.into_owned(), |text, word| text.replace(word, "null"));
        let json: Value = serde_json::from_str(&text).ok().filter(Value::is_object)?;
        let first = self.printed.first()?.join(".");
        // A misspelt one is named when it is printed.
        let is_blank =
            self.printed.iter().all(|path| value_at(&json, path).is_null() && similar(&json, path).is_none());
        is_blank.then(|| format!("the current value has nothing in the field {first}"))
    }

    fn hint(&self, term: &Term, record: &Record, json: &Value) -> Option<String> {
        // A filter that has both suits channels of both kinds.
        let has_both = self.terms.iter().any(compares_payload)
            && self.terms.iter().any(|term| matches!(term.field, Field::Json(_)));
        match &term.field {
            Field::Header(name) => missing_header(record, name),
            Field::Json(_) if json.is_number() && !has_both => Some(
                "the latest record is a number, and has no fields: compare it as in `payload > 30`.".into(),
            ),
            Field::Json(path) => missing_field(json, path).or_else(|| other_type(json, path, &term.test)),
            _ if compares_payload(term) && json.is_object() && !has_both => Some(
                "the latest record is a JSON object, and no number: compare one of its fields, as json.NAME."
                    .into(),
            ),
            _ => None,
        }
    }

    /// Describes the effect of false tests of this field.
    fn effect(&self, field: &Field) -> &'static str {
        match self.terms.iter().filter(|term| term.field == *field).all(|term| term.is_negated) {
            true => " Such a comparison is false, so with `not` the record matches",
            false if self.saves => " The saved position moves past records that do not match",
            false => "",
        }
    }
}

/// The payload, or null if it is no JSON. One text in another encoding does not spoil it.
fn json_of(record: &Record) -> Value {
    serde_json::from_str(String::from_utf8_lossy(&record.payload).trim_start_matches('\u{feff}'))
        .unwrap_or(Value::Null)
}

fn compares_payload(term: &Term) -> bool {
    term.field == Field::Payload && term.test.bound() == Some(&Operand::Number)
}

fn value_at<'a>(json: &'a Value, path: &[String]) -> &'a Value {
    path.iter().fold(json, |json, step| match step.parse::<usize>() {
        Ok(index) if json.is_array() => &json[index],
        _ => &json[step],
    })
}

fn missing_field(json: &Value, path: &[String]) -> Option<String> {
    Some(format!("the latest record has no field {}. Did you mean {}?", path.join("."), similar(json, path)?))
}

/// Names a header that the record lacks, if it has a similar one, or if that is the event time.
fn missing_header(record: &Record, name: &str) -> Option<String> {
    let headers = Value::from_iter(record.headers().map(|(name, _)| (name, Value::Null)));
    match similar(&headers, &[name.to_owned()]) {
        Some(meant) => Some(format!("the latest record has no header {name}. Did you mean {meant}?")),
        None => (name == EVENT_TIME && headers.get(name).is_none()).then(|| {
            "the latest record has no event time, only its time of sending: see `send --event-time`.".into()
        }),
    }
}

/// Says if the value at `path` and what it is compared with only look alike.
fn other_type(json: &Value, path: &[String], test: &Test) -> Option<String> {
    let (Test::Equal(operand) | Test::Less(operand) | Test::Greater(operand)) = test else { return None };
    let (field, is_ordered) = (format!("json.{}", path.join(".")), test.bound().is_some());
    let is_number = |text: &str| text.trim().parse::<f64>().is_ok();
    let has_digit = |text: &str| text.contains(|c: char| c.is_ascii_digit());
    match (value_at(json, path), operand) {
        (Value::Number(_), Operand::Text(text)) if has_digit(text) && is_number(text) => Some(format!(
            "{field} is a number in the latest record, and never matches the text '{text}': leave out the quotes."
        )),
        (Value::String(value), Operand::Text(time)) if is_ordered && is_other_form(time, value) => {
            Some(format!(
                "{field} is compared with text, letter by letter: to compare times, leave out the quotes."
            ))
        }
        (Value::String(value), Operand::Number) if is_ordered && !is_number(value) => {
            Some(format!("{field} is {value:?} in the latest record, which is not a number such as 33.5."))
        }
        (Value::Number(number), Operand::Time(time)) => Some(unix_time(&field, &number.to_string(), *time)),
        (Value::String(value), Operand::Time(time)) if is_number(value) => {
            Some(unix_time(&field, value, *time))
        }
        (Value::String(value), Operand::Time(_)) if has_digit(value) && !is_time(value) => Some(format!(
            "{field} is {value:?} in the latest record, which is not a time such as 2026-01-02T03:04:05Z."
        )),
        (Value::Bool(_), Operand::Text(text)) if text == "true" || text == "false" => Some(format!(
            "{field} is true or false in the latest record, and never matches the text '{text}': leave out the quotes."
        )),
        (Value::String(value), Operand::Keyword) if value == "true" || value == "false" => Some(format!(
            "{field} is the text {value:?} in the latest record: compare it with a value in quotes."
        )),
        (Value::Array(_) | Value::Object(_), Operand::Text(_) | Operand::Number | Operand::Time(_)) => {
            Some(format!(
                "{field} is a list or an object in the latest record: compare one of its values, as {field}[0] or {field}.NAME."
            ))
        }
        _ => None,
    }
}

/// The hint for a field with the `number` that is compared with a time.
fn unix_time(field: &str, number: &str, time: Timestamp) -> String {
    let digits = number.split('.').next().unwrap_or_default().len();
    let (unit, nanos) = match digits {
        ..=11 => ("seconds", 1_000_000_000),
        12..=14 => ("milliseconds", 1_000_000),
        15..=17 => ("microseconds", 1_000),
        _ => ("nanoseconds", 1),
    };
    format!(
        "{field} is a number in the latest record, and never matches a time. If it counts {unit} since 1970, compare it with {}, or send with \
         --event-time and filter by header.event-time.",
        time.0 / nanos
    )
}

/// Returns true if a filter can read `text` as a time.
fn is_time(text: &str) -> bool {
    let view = View { payload: text.as_bytes(), ..View::default() };
    Filter::parse("payload >= 0001-01-01T00:00:00Z").is_ok_and(|filter| filter.matches(&view) == Ok(true))
}

/// Returns true if `time` is a date with a time that has a zone, or another separator than `value`.
fn is_other_form(time: &str, value: &str) -> bool {
    let Some((date, rest)) = time.split_at_checked(10) else { return false };
    date.parse::<jiff::civil::Date>().is_ok()
        && rest.starts_with([' ', 'T'])
        && (value.get(10..11) != rest.get(..1) || rest.contains(['+', '-']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_only_looks_like_the_operand_is_named() {
        let json = serde_json::json!({"s": 1_767_225_600, "ms": "1767225600000", "day": "2.1.2026", "at": "2026-01-02",
            "ok": true, "text": "true", "all": [1]});
        let hint = |filter: &str| {
            let term = Filter::parse(filter).unwrap().terms().remove(0);
            let Field::Json(path) = &term.field else { panic!("{filter}") };
            other_type(&json, path, &term.test)
        };
        for (filter, expected) in [
            ("json.s < 2026-01-01T00:00:01Z", "seconds since 1970, compare it with 1767225601,"),
            ("json.ms < 2026-01-01T00:00:01Z", "milliseconds since 1970, compare it with 1767225601000,"),
            ("json.day < 2026-01-01T00:00:00Z", "not a time"),
            ("json.ok == 'true'", "leave out the quotes"),
            ("json.text == true", "a value in quotes"),
            ("json.text > 3", "not a number"),
            ("json.all > 3", "json.all[0]"),
        ] {
            assert!(hint(filter).is_some_and(|hint| hint.contains(expected)), "{filter}: {:?}", hint(filter));
        }
        for filter in [
            "json.at < 2026-01-01T00:00:00Z",
            "json.s > 5",
            "json.ok == true",
            "json.all == null",
            "json.all[0] > 3",
        ] {
            assert_eq!(hint(filter), None, "{filter}");
        }
    }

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
