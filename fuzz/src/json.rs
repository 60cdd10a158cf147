//! JSON: connectors and filters find the fields that serde_json finds, and records survive being written as JSON.

use netchan_formats::json::{at_path, first_at_path, without_nan};
use netchan_formats::{Escape, FieldPath, LineFormat, Piece, RecordBuilder, RecordDefaults, Style};
use netchan_proto::filter::{Filter, View};
use netchan_proto::limits::MAX_FILTER_JSON_DEPTH;
use netchan_proto::{AsRecord, NewRecord, Offset, Timestamp};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::Operations;
use crate::template::written;

/// A line with the path of a field, and a document.
pub fn json_fields(data: &[u8]) {
    let mut input = Operations::new(data);
    let (path, document) = (input.line(), input.rest());
    validity(document);
    as_record(&path, document);
    if let Ok(FieldPath(path)) = path.parse() {
        field(&path, document);
    }
}

fn field(path: &[String], document: &[u8]) {
    let (first, last) = (first_at_path(document, path), at_path(document, path));
    let Ok(object @ Value::Object(_)) = serde_json::from_slice(document) else { return };
    // serde_json gives this name a meaning of its own.
    if String::from_utf8_lossy(document).contains("$serde_json") {
        return;
    }
    let (first, last) = (first.expect("an object"), last.expect("an object"));
    let value = path.iter().try_fold(&object, |value, name| value.get(name));
    match value {
        None | Some(Value::Null) => assert_eq!(last, None),
        Some(Value::String(text)) => assert_eq!(last.as_deref(), Some(text.as_bytes())),
        Some(_) => assert_eq!(last.and_then(|json| serde_json::from_slice(&json).ok()).as_ref(), value),
    }

    // Of two fields with one name a filter takes the first, and serde_json the last.
    let field = path.iter().fold("json".to_owned(), |field, name| field + "." + &quoted(name.as_bytes()));
    assert_filter(&format!("{field} != null"), document, first.is_some());
    if let Some(text) = first {
        assert_filter(&format!("{field} ^= '' and {field} != {}", quoted(&text)), document, false);
    }
}

fn validity(document: &[u8]) {
    if document.iter().filter(|byte| b"[{".contains(byte)).count() > MAX_FILTER_JSON_DEPTH {
        return;
    }
    // Filters also accept a byte-order mark, other encodings in strings, and NaN, which is only replaced within objects.
    let text = String::from_utf8_lossy(document);
    let in_object = format!("{{{}", text.strip_prefix('\u{feff}').unwrap_or(&text));
    let is_json = serde_json::from_slice::<&RawValue>(&without_nan(in_object.as_bytes())[1..]).is_ok();
    assert_filter("payload is json", document, is_json);
}

fn as_record(name: &str, bytes: &[u8]) {
    let builder = RecordBuilder::new(LineFormat::Json, true, RecordDefaults::default());
    if let Err(error) = builder.build_with(Piece::new(bytes), None) {
        assert!(!error.to_string().is_empty());
    }
    let record =
        NewRecord::new(bytes.to_vec()).key(name.to_owned()).header("a", bytes).event_time(Timestamp(1));
    for escape in [Escape::Off, Escape::On] {
        let line = written(Style::Json, escape, &record);
        let read = builder.build_with(Piece::new(&line), None).expect("a valid line").expect("a record");
        let [read, sent] = [read.as_record(), record.as_record()].map(|it| (it.key, it.headers, it.payload));
        assert_eq!(read, sent);
    }
}

/// Asserts the answer of a filter, unless it exceeds a limit.
#[track_caller]
fn assert_filter(text: &str, payload: &[u8], expected: bool) {
    let view = View { offset: Offset(0), timestamp: Timestamp(0), key: None, headers: &[], payload };
    match Filter::parse(text) {
        Ok(filter) => assert_ne!(filter.matches(&view), Ok(!expected), "{text}"),
        Err(error) => assert!(text.len() > 100, "{text}: {error}"),
    }
}

fn quoted(text: &[u8]) -> String {
    format!("'{}'", text.escape_ascii())
}
