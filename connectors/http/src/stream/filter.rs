//! Keeps a filter from judging several JSON lines by the first one.
//!
//! Outside JSON channels, an upload is one record whatever it contains. So the filter is widened to pass the records that it cannot judge,
//! and the read fails at the first of those.

use std::sync::LazyLock;

use netchan::{BorrowedRecord, Filter};
use netchan_proto::filter::View;
use netchan_proto::filter::terms::Field;

use super::headers::MediaType;
use crate::response::Refusal;

/// It leaves out indented JSON, and a log message with one JSON line in it. Unlike uploaded lines, such a message does not end with a newline.
static SEVERAL_VALUES: LazyLock<Option<Filter>> = LazyLock::new(|| {
    let (after_json, after_text) = (r"^\s*\{.*\n\s*\{", r"\n\{[^\n]*\}\r?\n(.*\n)?(\{|$)");
    let lines = format!("payload matches '(?s){after_json}|{after_text}'");
    Filter::parse(&format!(r"payload contains '\n' and {lines} and not payload is json")).ok()
});
/// This also finds a line that is split between two uploads.
static NOT_ONE_VALUE: LazyLock<Option<Filter>> =
    LazyLock::new(|| Filter::parse(r"not payload is json and payload matches '\S'").ok());

/// Recognises the records that a read's filter cannot judge.
#[derive(Clone, Copy, Default)]
pub(super) struct Guard(Option<&'static Filter>);

impl Guard {
    #[inline]
    pub(super) fn refuses(self, record: &BorrowedRecord<'_>) -> bool {
        self.0.is_some_and(|it| {
            it.matches(&View { payload: record.payload, ..View::default() }).unwrap_or(true)
        })
    }
}

/// Returns the filter with which to read a channel of this type.
pub(super) fn prepare(text: Option<&str>, stored: &MediaType) -> Result<(Option<Filter>, Guard), Refusal> {
    let Some(text) = text else { return Ok((None, Guard::default())) };
    let parse = |text: &str| Filter::parse(text).map_err(|error| Refusal::from(netchan::Error::from(error)));
    let filter = parse(text)?;
    let guard = if stored.is_json_lines() && filter.reads_payload() {
        NOT_ONE_VALUE.as_ref()
    } else if !stored.is_json() && filter.terms().iter().any(|term| matches!(term.field, Field::Json(_))) {
        SEVERAL_VALUES.as_ref()
    } else {
        None
    };
    // `or` binds least tightly, so neither side needs parentheses.
    let widened = guard.map_or(Ok(filter), |guard| parse(&format!("{text} or {}", guard.text())))?;
    Ok((Some(widened), Guard(guard)))
}
