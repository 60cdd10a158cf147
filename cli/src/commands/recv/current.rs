//! Reasons why the newest record of a channel may not be the current value that `--current` is asked for.

use std::time::Duration;

use netchan::{Filter, Record};
use netchan_proto::batch::known_headers::EVENT_TIME;
use netchan_proto::filter::View;
use netchan_proto::filter::terms::{Field, Operand, Term};

use super::source::is_future;
use crate::args::time;

/// A value that is sent so long after its event is not taken for a fresh one.
const LATE: Duration = Duration::from_secs(600);

/// Says if the event time of the value is late or in the future. `terms` are those of the filter.
pub(super) fn hints(record: &Record, terms: &[Term]) -> Vec<String> {
    let mut hints = Vec::new();
    let Some(event_time) = record.event_time() else { return hints };
    let has_event_time =
        terms.iter().any(|term| matches!(&term.field, Field::Header(name) if name == EVENT_TIME));
    let limit = terms.iter().find_map(|term| match (&term.field, term.test.bound()) {
        (Field::Time, Some(Operand::Time(limit))) => Some(*limit),
        _ => None,
    });
    let advice = match limit {
        _ if has_event_time => None,
        Some(limit) => (event_time < limit && limit <= record.timestamp)
            .then_some(". `time` is the time of sending: to find old values, filter by header.event-time"),
        None => (event_time.plus_nanos(LATE.as_nanos() as i64) < record.timestamp)
            .then_some(": --current goes by the order of sending, not by event times (%e)"),
    };
    hints.extend(advice.map(|advice| {
        format!("the current value was sent late, has a wrong time, or had none and got that of the line before{advice}")
    }));
    if has_event_time && is_future(event_time, time::now()) {
        hints.push(
            "the event time of the current value is in the future, so that the filter takes it as fresh until then; `or header.event-time > now` finds such values"
                .into(),
        );
    }
    hints
}

/// Says if the value is empty, or if the filter passes over it for want of a number.
pub(super) fn missing_number(record: &Record, terms: &[Term]) -> Option<String> {
    if record.payload.trim_ascii().is_empty() {
        return Some("the current value is an empty line".into());
    }
    let field = field_without_number(record, terms)?;
    Some(format!("the current value has no number in {field}, so that the comparison is false"))
}

/// The JSON field that the filter compares with a limit, if it passes over this record for want of a number there.
pub(super) fn field_without_number(record: &Record, terms: &[Term]) -> Option<String> {
    let path = terms.iter().find_map(|term| match &term.field {
        Field::Json(path) if term.test.bound() == Some(&Operand::Number) => Some((path, term.is_negated)),
        _ => None,
    });
    let (path, false) = path? else { return None };
    // The filter reads more than valid JSON, so it is asked itself.
    let field = format!("json.{}", path.join("."));
    let is_plain = |name: &String| !name.contains('.') && name.parse::<u32>().is_err();
    let is_number = Filter::parse(&format!("{field} < 0 or {field} >= 0")).ok()?;
    let view = View { payload: &record.payload, ..View::default() };
    (path.iter().all(is_plain) && is_number.matches(&view) == Ok(false)).then_some(field)
}
