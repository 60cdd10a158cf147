//! Reasons why the newest record of a channel may not be the current value that `--current` is asked for.

use std::time::Duration;

use netchan::{Filter, Record, Timestamp};
use netchan_formats::json;
use netchan_proto::batch::known_headers::EVENT_TIME;
use netchan_proto::filter::View;
use netchan_proto::filter::terms::{Field, Operand, Term};

use crate::args::{self, is_future};

/// A value that is sent so long after its event is not taken for a fresh one.
const LATE: Duration = Duration::from_secs(600);

/// Says if the event time of the value is late or in the future. `terms` are those of the filter. If `is_quiet`, only what misleads that is said.
pub(super) fn hints(
    record: &Record,
    terms: &[Term],
    args: &args::Recv,
    is_quiet: bool,
    now: Timestamp,
) -> Vec<String> {
    let mut hints = Vec::new();
    let Some(event_time) = record.event_time() else { return hints };
    let bounds =
        terms.iter().filter(|term| matches!(&term.field, Field::Header(name) if name == EVENT_TIME)).count();
    let limit = terms.iter().find_map(|term| match (&term.field, term.test.bound()) {
        (Field::Time, Some(Operand::Time(limit))) => Some(*limit),
        _ => None,
    });
    let advice = match limit {
        _ if bounds > 0 => None,
        Some(limit) => (event_time < limit && limit <= record.first_timestamp())
            .then_some(". `time` is the time of sending: to find old values, filter by header.event-time"),
        None if is_quiet => None,
        None => (event_time.plus_nanos(LATE.as_nanos() as i64) < record.first_timestamp()).then_some(
            match args.keeps_place() {
                true => ": --current goes by the order of sending",
                false => ": --current goes by the order of sending, unless --by event-time is given",
            },
        ),
    };
    hints.extend(advice.map(|advice| {
        format!("the current value has an old event time, so it was sent late or its clock is wrong{advice}")
    }));
    if bounds == 1 && is_future(event_time, now) {
        hints.push(
            "the event time of the current value is in the future, so that the filter takes it as fresh until then; `or header.event-time > now` finds such values"
                .into(),
        );
    }
    hints
}

/// Says if the value is empty, or if the filter passes over it for want of a number or a time.
pub(crate) fn missing_value(record: &Record, terms: &[Term]) -> Option<String> {
    if record.payload.trim_ascii().is_empty() {
        return Some("the current value is an empty line".into());
    }
    let Unreadable { field, kind } = unreadable(record, terms)?;
    if field != "payload" && json::at_path(&record.payload, &[]).is_err() {
        return Some(format!(
            "the current value is no JSON object, and has no {kind} in {field}, so that the comparison is false"
        ));
    }
    Some(format!("the current value has no {kind} in {field}, so that the comparison is false"))
}

/// Returns whether the filter tests the payload only by limits, and the record lacks the values for them. Of alternatives, one is enough.
pub(super) fn has_no_value(record: &Record, filter: &str, terms: &[Term]) -> bool {
    let of_payload = || terms.iter().filter(|term| matches!(term.field, Field::Payload | Field::Json(_)));
    let has_and = filter
        .split(|c: char| c.is_whitespace() || "()".contains(c))
        .any(|word| word.eq_ignore_ascii_case("and"));
    of_payload().all(|term| term.test.bound().is_some())
        && unreadable(record, terms).is_some()
        && (has_and || of_payload().all(|term| unreadable(record, std::slice::from_ref(term)).is_some()))
}

/// A field that does not have the kind of value that it is compared with.
pub(super) struct Unreadable {
    pub(super) field: String,
    /// `number` or `time`.
    pub(super) kind: &'static str,
}

/// Finds a comparison with a limit that cannot be true for this record. If the filter compares several fields with numbers, or with times, one
/// is enough: it may be for several kinds of sensors.
pub(super) fn unreadable(record: &Record, terms: &[Term]) -> Option<Unreadable> {
    let view = View { payload: &record.payload, ..View::default() };
    [("number", "0"), ("time", "1970-01-01T00:00:00Z")].into_iter().find_map(|(kind, limit)| {
        let is_of_kind = |term: &&Term| match term.test.bound() {
            Some(Operand::Number) => kind == "number",
            Some(Operand::Time(_)) => kind == "time",
            _ => false,
        };
        let mut fields = terms
            .iter()
            .filter(is_of_kind)
            .filter_map(|term| Some((spelling(&term.field)?, term.is_negated)));
        let (field, _) = fields.clone().next()?;
        // The filter reads more than valid JSON, so it is asked itself.
        let is_unreadable = |(field, is_negated): (String, bool)| {
            let any = Filter::parse(&format!("{field} < {limit} or {field} >= {limit}"));
            !is_negated && any.is_ok_and(|any| any.matches(&view) == Ok(false))
        };
        fields.all(is_unreadable).then_some(Unreadable { field, kind })
    })
}

/// The payload or one of its fields, as a filter has it.
fn spelling(field: &Field) -> Option<String> {
    let step = |name: &String| match name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
        // It may be an index or a name.
        true if name.parse::<u32>().is_ok() => None,
        true => Some(format!(".{name}")),
        false => Some(format!(".{name:?}")),
    };
    match field {
        Field::Payload => Some("payload".into()),
        Field::Json(path) => Some(format!("json{}", path.iter().map(step).collect::<Option<String>>()?)),
        _ => None,
    }
}
