//! Records as JSON, one object per line, which is read back without loss.
//!
//! Written fields: `channel`, `epoch` and `position` (where `Added` has them), `offset`, `time`, `event_time` and `content_type` (if the headers have them;
//! they are among the headers too), `key`, `headers`, `payload`. Bytes that are not UTF-8 are in base64, in `key_base64`,
//! `value_base64` and `payload_base64`. Read are the same fields, and shorter forms for people: headers as an object, any JSON
//! value as payload, and `delay` for the seconds until a job is due. The log assigns offsets, epochs, positions and times itself. So those of the input are dropped, and its time becomes the
//! header [`EVENT_TIME`], unless there is one.

use std::borrow::Cow;
use std::fmt;
use std::io::Write;
use std::sync::LazyLock;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use netchan_proto::batch::known_headers::{CONTENT_TYPE, EVENT_TIME, JOB_DELAY};
use netchan_proto::{AsRecord, BorrowedRecord, ChannelName, NewRecord, Position, Record, Timestamp};
use regex::bytes::{Captures, Regex};
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::error::Error;
use crate::time::{self, Clock, When};

/// Fields that a record does not have itself.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Added<'a> {
    pub(crate) channel: Option<&'a ChannelName>,
    /// The position after the record, which has its epoch too.
    pub(crate) position: Option<Position>,
}

/// Appends `record` to `out` as one line.
pub(crate) fn write(out: &mut Vec<u8>, clock: &mut Clock, added: Added<'_>, record: &BorrowedRecord<'_>) {
    out.push(b'{');
    if let Some(channel) = added.channel {
        field(out, "channel", channel.as_str().as_bytes());
        out.push(b',');
    }
    // Writing to a Vec cannot fail.
    if let Some(holder) = record.holder() {
        let _ = write!(out, r#""node":"{}","#, holder.node());
        field(out, "node_name", holder.name().as_bytes());
        out.push(b',');
    }
    let _ = write!(out, r#""offset":{}"#, record.offset);
    if let Some(position) = added.position {
        let _ = write!(out, r#","epoch":{},"position":"{position}""#, position.epoch.0);
    }
    out.extend_from_slice(br#","time":""#);
    clock.push(out, record.timestamp);
    out.push(b'"');
    if let Some(time) = record.headers().event_time() {
        out.push(b',');
        field(out, "event_time", time.to_rfc3339().as_bytes());
    }
    if let Some(content_type) = record.headers().content_type() {
        out.push(b',');
        field(out, "content_type", content_type.as_bytes());
    }
    if let Some(key) = record.key() {
        out.push(b',');
        field(out, "key", key);
    }
    if record.headers().next().is_some() {
        out.extend_from_slice(b",\"headers\":");
        header_list(out, record);
    }
    out.push(b',');
    field(out, "payload", record.payload);
    out.extend_from_slice(b"}\n");
}

/// Appends the headers as a list, which keeps their order, and names that occur twice.
pub fn write_headers(out: &mut Vec<u8>, record: &Record) {
    header_list(out, &record.into());
}

fn header_list(out: &mut Vec<u8>, record: &BorrowedRecord<'_>) {
    out.push(b'[');
    for (at, (name, value)) in record.headers().enumerate() {
        out.extend_from_slice(if at == 0 { b"{" } else { b",{" });
        field(out, "name", name.as_bytes());
        out.push(b',');
        field(out, "value", value);
        out.push(b'}');
    }
    out.push(b']');
}

/// `"name":"text"`, or `"name_base64":"..."` if the value is not UTF-8.
fn field(out: &mut Vec<u8>, name: &str, value: &[u8]) {
    out.push(b'"');
    out.extend_from_slice(name.as_bytes());
    match std::str::from_utf8(value) {
        Ok(text) => {
            out.extend_from_slice(b"\":");
            string(out, text);
        }
        Err(_) => {
            out.extend_from_slice(b"_base64\":\"");
            out.extend_from_slice(BASE64_STANDARD.encode(value).as_bytes());
            out.push(b'"');
        }
    }
}

/// A JSON string.
pub(crate) fn string(out: &mut Vec<u8>, text: &str) {
    // Writing to a Vec cannot fail.
    let _ = serde_json::to_writer(out, text);
}

/// The fields that a line to be sent may have.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a `payload`")]
struct Line<'a> {
    #[serde(rename = "channel")]
    _channel: Option<IgnoredAny>,
    #[serde(rename = "node")]
    _node: Option<IgnoredAny>,
    #[serde(rename = "node_name")]
    _node_name: Option<IgnoredAny>,
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
    #[serde(rename = "epoch")]
    _epoch: Option<IgnoredAny>,
    #[serde(rename = "position")]
    _position: Option<IgnoredAny>,
    #[serde(borrow)]
    time: Option<Cow<'a, str>>,
    #[serde(borrow)]
    event_time: Option<Cow<'a, str>>,
    #[serde(borrow)]
    content_type: Option<Cow<'a, str>>,
    #[serde(borrow)]
    key: Option<Cow<'a, str>>,
    #[serde(borrow)]
    key_base64: Option<Cow<'a, str>>,
    #[serde(borrow, default)]
    headers: Headers<'a>,
    #[serde(borrow)]
    payload: Option<&'a RawValue>,
    #[serde(borrow)]
    payload_base64: Option<Cow<'a, str>>,
    delay: Option<f64>,
}

/// Headers, as a list of objects or as one object.
#[derive(Default)]
struct Headers<'a>(Vec<Header<'a>>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header<'a> {
    #[serde(borrow)]
    name: Cow<'a, str>,
    #[serde(borrow)]
    value: Option<Cow<'a, str>>,
    #[serde(borrow)]
    value_base64: Option<Cow<'a, str>>,
}

impl<'de: 'a, 'a> Deserialize<'de> for Headers<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Headers<'a>, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = Headers<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(r#"headers as {"name":"value"} or [{"name":"..","value":".."}]"#)
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
                let mut headers = Vec::new();
                while let Some(header) = list.next_element()? {
                    headers.push(header);
                }
                Ok(Headers(headers))
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut headers = Vec::new();
                while let Some((name, value)) = map.next_entry::<Text<'de>, Text<'de>>()? {
                    headers.push(Header { name: name.0, value: Some(value.0), value_base64: None });
                }
                Ok(Headers(headers))
            }
        }
        deserializer.deserialize_any(Either)
    }
}

/// A string, borrowed if it has no escapes.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// Reads an object that is to be sent.
///
/// # Errors
/// Says what is wrong with it, and in which field, on one line.
pub fn read(object: &[u8]) -> Result<NewRecord, String> {
    // Serde would take an array for the fields in their order.
    if object.trim_ascii_start().starts_with(b"[") {
        return Err("it is an array, and not an object with a `payload`".to_owned());
    }
    read_with(object, |_| Ok(None)).map_err(|error| {
        let mut json = serde_json::Deserializer::from_slice(object);
        match serde_path_to_error::deserialize::<_, Line<'_>>(&mut json) {
            Err(found) if found.inner().is_data() && found.path().iter().len() > 0 => {
                // The names of headers are not tracked.
                format!("{error}, in `{}`", found.path().to_string().trim_end_matches(".?"))
            }
            _ => error.to_string(),
        }
    })
}

/// Reads a line that is to be sent. Its event time is the first of: the header, the field `event_time`, what the function
/// `event_time` finds in the payload, the field `time`.
///
/// # Errors
/// Says what is wrong with it, on one line.
pub(crate) fn read_with(
    line: &[u8],
    event_time: impl FnOnce(&[u8]) -> Result<Option<Timestamp>, Error>,
) -> Result<NewRecord, Error> {
    let line: Line<'_> = serde_json::from_slice(line).map_err(|error| message(&error))?;
    let payload = match (line.payload, line.payload_base64) {
        (Some(_), Some(_)) => return Err("it has both `payload` and `payload_base64`".into()),
        (Some(payload), None) => source_or_text(payload)?,
        (None, Some(text)) => decoded("payload_base64", &text)?,
        (None, None) => return Err("it has neither `payload` nor `payload_base64` (null is no value)".into()),
    };
    let mut record = NewRecord::new(payload);
    match (line.key, line.key_base64) {
        (Some(_), Some(_)) => return Err("it has both `key` and `key_base64`".into()),
        (Some(key), None) => record = record.key(key.into_owned().into_bytes()),
        (None, Some(text)) => record = record.key(decoded("key_base64", &text)?),
        (None, None) => {}
    }
    let (mut has_event_time, mut has_content_type) = (false, false);
    for header in line.headers.0 {
        has_event_time |= header.name == EVENT_TIME;
        has_content_type |= header.name == CONTENT_TYPE;
        record = match (header.value, header.value_base64) {
            (Some(value), None) => record.header(&header.name, &*value),
            (None, Some(text)) => record.header(&header.name, decoded("value_base64", &text)?),
            _ => {
                return Err(
                    format!("the header {:?} needs either `value` or `value_base64`", header.name).into()
                );
            }
        };
    }
    if let Some(seconds) = line.delay {
        if record.headers().has(JOB_DELAY) && !record.headers().is_of_dead_job() {
            return Err("it has both `delay` and the header `job-delay`".into());
        }
        let delay = Duration::try_from_secs_f64(seconds).map_err(|_| "`delay` is no number of seconds")?;
        record = record.delay(delay);
    }
    if !has_event_time {
        let given = match &line.event_time {
            Some(time) => Some(time_of("event_time", time)?),
            None => event_time(record.as_record().payload)?,
        };
        let time = line.time.map(|time| time_of("time", &time)).transpose()?;
        record = given.or(time).into_iter().fold(record, NewRecord::event_time);
    }
    if let (Some(content_type), false) = (line.content_type, has_content_type) {
        record = record.content_type(&content_type);
    }
    Ok(record)
}

fn time_of(field: &str, text: &str) -> Result<Timestamp, String> {
    match time::parse(text) {
        Ok(When::At(at)) => Ok(at),
        _ => Err(format!("`{field}` is {text:?}, not a time in RFC 3339 as 2026-11-21T08:15:00Z")),
    }
}

/// The event time of the header, or else the time at which the log appended the record.
pub(crate) fn event_time(record: &BorrowedRecord<'_>) -> Timestamp {
    record.headers().event_time().unwrap_or(record.timestamp)
}

/// The value at `path` in an object: the text of a string, or the JSON of any other value. `None` if it is missing or null. Of a field
/// that is there twice the last counts, as in most JSON parsers.
///
/// # Errors
/// `line` is not a JSON object.
pub fn at_path(line: &[u8], path: &[String]) -> Result<Option<Vec<u8>>, String> {
    choose_at_path(line, path, |_, later| later)
}

/// The same, but the first field of a name counts, as in a filter.
pub fn first_at_path(line: &[u8], path: &[String]) -> Result<Option<Vec<u8>>, String> {
    choose_at_path(line, path, |earlier, _| earlier)
}

/// The name of the field of an object that is `path` but for its case, as the column of an export may be.
pub(crate) fn name_in_any_case(line: &[u8], path: &[String]) -> Option<String> {
    let [name] = path else { return None };
    let Fields(fields) = serde_json::from_slice(line).ok()?;
    fields
        .into_iter()
        .find(|(field, _)| field.0.eq_ignore_ascii_case(name))
        .map(|(field, _)| field.0.into_owned())
}

/// Chooses between two values of one name.
type Choice = for<'a> fn(&'a RawValue, &'a RawValue) -> &'a RawValue;

fn choose_at_path(line: &[u8], path: &[String], choice: Choice) -> Result<Option<Vec<u8>>, String> {
    let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
    at_path_of_valid(line, path, choice)
        .or_else(|error| at_path_of_valid(&without_nan(line), path, choice).map_err(|_| error))
}

/// The line with `null` in place of `NaN` and `Infinity`, which are no JSON, but which Python writes, and C as `nan` and `inf`.
pub fn without_nan(line: &[u8]) -> Cow<'_, [u8]> {
    static WORDS: LazyLock<Option<Regex>> =
        LazyLock::new(|| Regex::new(r#"(?-u)("(?:[^"\\]|\\.)*")|-?(?i:nan|inf(?:inity)?)"#).ok());
    let string_or_null =
        |found: &Captures<'_>| found.get(1).map_or(&b"null"[..], |text| text.as_bytes()).to_vec();
    let words = WORDS.as_ref().filter(|_| line.trim_ascii_start().starts_with(b"{"));
    words.map_or(Cow::Borrowed(line), |words| words.replace_all(line, string_or_null))
}

fn at_path_of_valid(line: &[u8], path: &[String], choice: Choice) -> Result<Option<Vec<u8>>, String> {
    if line.starts_with(b"\0\0") {
        return Err("it begins with NUL bytes, as a power failure leaves them".into());
    }
    let mut value: &RawValue = serde_json::from_slice(line).map_err(|error| message(&error))?;
    if !value.get().starts_with('{') {
        return Err("it is JSON, but not an object".into());
    }
    for name in path {
        let found: Fields<'_> = match serde_json::from_str(value.get()) {
            Ok(fields) => fields,
            Err(_) => return Ok(None),
        };
        match found.0.into_iter().filter(|(field, _)| field.0 == *name).map(|(_, inner)| inner).reduce(choice)
        {
            Some(inner) => value = inner,
            None => return Ok(None),
        }
    }
    if value.get() == "null" { Ok(None) } else { source_or_text(value).map(Some) }
}

/// The fields of an object, in order.
struct Fields<'a>(Vec<(Text<'a>, &'a RawValue)>);

impl<'de: 'a, 'a> Deserialize<'de> for Fields<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Fields<'a>, D::Error> {
        struct Object;
        impl<'de> Visitor<'de> for Object {
            type Value = Fields<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut fields = Vec::new();
                while let Some(field) = map.next_entry()? {
                    fields.push(field);
                }
                Ok(Fields(fields))
            }
        }
        deserializer.deserialize_map(Object)
    }
}

fn source_or_text(value: &RawValue) -> Result<Vec<u8>, String> {
    let source = value.get();
    if source.starts_with('"') {
        serde_json::from_str(source)
            .map(String::into_bytes)
            .map_err(|_| format!("{source} is not a valid string"))
    } else {
        Ok(source.as_bytes().to_vec())
    }
}

fn decoded(field: &str, text: &str) -> Result<Vec<u8>, String> {
    BASE64_STANDARD.decode(text).map_err(|error| format!("`{field}` is not base64: {error}"))
}

/// The parser's message, without its line number, which is always 1.
fn message(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let text = match text.rsplit_once(" at line 1 column ") {
        Some((text, column)) => format!("{text} (at character {column})"),
        None => text,
    };
    if error.is_data() { text } else { format!("it is not JSON: {text}") }
}

#[cfg(test)]
mod tests {
    use netchan_proto::{Epoch, LogId};

    use super::*;
    use crate::fixture::received;

    fn line(record: &Record) -> Vec<u8> {
        let mut out = Vec::new();
        let channel = ChannelName::new("a\"b").unwrap();
        let position = Position { log: LogId([7; 16]), epoch: Epoch(3), offset: record.offset.plus(1) };
        let added = Added { channel: Some(&channel), position: Some(position) };
        write(&mut out, &mut Clock::default(), added, &record.into());
        out
    }

    /// `sent` after it was received, written, read and sent again.
    fn round_trip(sent: NewRecord) -> NewRecord {
        let [record] = &received(&[sent])[..] else { panic!("one record") };
        read(&line(record)).unwrap()
    }

    #[test]
    fn a_record_is_written_as_one_line() {
        let sent = [
            NewRecord::new("say \"hi\"\n"),
            NewRecord::new(&b"\xff\0"[..]).key("k").header("a", "1").header("b", [0x80]),
        ];
        let lines: Vec<_> =
            received(&sent).iter().map(|record| String::from_utf8(line(record)).unwrap()).collect();
        let expected = [
            r#"{"channel":"a\"b","offset":7,"epoch":3,"position":"07070707070707070707070707070707:3:8","time":"2026-11-21T07:15:00.900000042Z","payload":"say \"hi\"\n"}"#,
            r#"{"channel":"a\"b","offset":8,"epoch":3,"position":"07070707070707070707070707070707:3:9","time":"2026-11-21T07:15:01.200000042Z","key":"k","headers":[{"name":"a","value":"1"},{"name":"b","value_base64":"gA=="}],"payload_base64":"/wA="}"#,
        ];
        assert_eq!(lines, expected.map(|line| format!("{line}\n")));
    }

    #[test]
    fn event_time_and_content_type_have_fields_if_the_headers_are_valid() {
        let sent = NewRecord::new("p").event_time(Timestamp(5)).content_type("text/plain");
        let written = String::from_utf8(line(&received(&[sent])[0])).unwrap();
        let time = r#""event_time":"1970-01-01T00:00:00.000000005Z","content_type":"text/plain","headers":["#;
        assert!(written.contains(time), "{written}");
        let sent = NewRecord::new("p").header(EVENT_TIME, "long ago").header(CONTENT_TYPE, [0xff]);
        let written = String::from_utf8(line(&received(&[sent])[0])).unwrap();
        assert!(!written.contains("event_time") && !written.contains("content_type"), "{written}");
    }

    #[test]
    fn a_written_record_is_read_back_with_key_headers_payload_and_time() {
        let every_byte: Vec<u8> = (0..=255).collect();
        let time = "2026-11-21T07:15:00.900000042Z";
        for sent in [
            NewRecord::new(""),
            NewRecord::new("\u{0}\u{1b}\u{7f}\u{2028}\"\\/ü🙂"),
            NewRecord::new(every_byte.clone()).key(every_byte.clone()).header("", every_byte.clone()),
            NewRecord::new("x").key("").header("a", "").header("a", "again").header("unterminated", ""),
        ] {
            let expected = sent.clone().header(EVENT_TIME, time);
            assert_eq!(round_trip(sent), expected, "the log's time becomes the event time");
            assert_eq!(round_trip(expected.clone()), expected, "and remains so");
        }
    }

    #[test]
    fn shorter_forms_are_read() {
        for (line, expected) in [
            (r#"{"payload":"hi"}"#, NewRecord::new("hi")),
            (r#" { "payload" : { "b":1, "a":2.50 } } "#, NewRecord::new(r#"{ "b":1, "a":2.50 }"#)),
            (r#"{"payload":[1,2]}"#, NewRecord::new("[1,2]")),
            (r#"{"payload":true,"key":"k"}"#, NewRecord::new("true").key("k")),
            (
                r#"{"headers":{"b":"1","a":"2"},"payload":""}"#,
                NewRecord::new("").header("b", "1").header("a", "2"),
            ),
            (
                r#"{"time":"2026-11-21T08:15:00+01:00","payload":""}"#,
                NewRecord::new("").header(EVENT_TIME, "2026-11-21T07:15:00.000000000Z"),
            ),
            (
                r#"{"time":"2026-11-21T08:15:00Z","event_time":"1970-01-01T00:00:01Z","content_type":"text/csv","payload":""}"#,
                NewRecord::new("").event_time(Timestamp(1_000_000_000)).content_type("text/csv"),
            ),
            (
                r#"{"event_time":"1970-01-01T00:00:01Z","content_type":"text/csv","headers":{"content-type":"a","event-time":"b"},"payload":""}"#,
                NewRecord::new("").header("content-type", "a").header("event-time", "b"),
            ),
        ] {
            assert_eq!(read(line.as_bytes()), Ok(expected), "{line}");
        }
    }

    #[test]
    fn an_invalid_line_is_refused_with_the_reason() {
        for (line, why) in [
            ("", "not JSON: EOF"),
            ("hello", "not JSON: expected value (at character 1)"),
            (r#"{"payload":"a"} {"#, "not JSON: trailing characters"),
            ("[]", "it is an array"),
            ("{}", "neither `payload` nor `payload_base64`"),
            (r#"{"payload":null}"#, "null is no value"),
            (r#"{"paylod":"x"}"#, "unknown field `paylod`"),
            (r#"{"payload":"a","payload":"b"}"#, "duplicate field"),
            (r#"{"payload":"a","payload_base64":""}"#, "both `payload` and"),
            (r#"{"payload":"a","key":"","key_base64":""}"#, "both `key` and"),
            (r#"{"payload_base64":"!"}"#, "`payload_base64` is not base64"),
            (r#"{"payload":"a","key":7}"#, "invalid type"),
            (r#"{"payload":"a","headers":{"a":1}}"#, "invalid type"),
            (r#"{"payload":"a","headers":[{"name":"a"}]}"#, "needs either `value`"),
            (r#"{"payload":"a","time":"10m"}"#, "`time` is \"10m\", not a time in RFC 3339"),
            (r#"{"payload":"a","event_time":"now"}"#, "`event_time` is \"now\", not a time in RFC 3339"),
            (r#"{"payload":"\ud800"}"#, "is not a valid string"),
        ] {
            let found = read(line.as_bytes()).unwrap_err();
            assert!(found.contains(why), "{line}: {found}");
        }
    }

    #[test]
    fn a_value_is_found_by_its_path_and_keeps_its_spelling() {
        let line =
            br#"{"a":{"b":"text \"q\"","n":12345678901234567890123,"z":null,"o":{ "x":1}},"d":1,"d":2}"#;
        let at = |path: &str| {
            let path: Vec<_> = path.split('.').map(String::from).collect();
            at_path(line, &path).unwrap().map(|found| String::from_utf8(found).unwrap())
        };
        assert_eq!(at("a.b").as_deref(), Some("text \"q\""));
        assert_eq!(at("a.n").as_deref(), Some("12345678901234567890123"));
        assert_eq!(at("a.o").as_deref(), Some(r#"{ "x":1}"#));
        assert_eq!(at("d").as_deref(), Some("2"));
        assert_eq!(first_at_path(line, &["d".into()]), Ok(Some(b"1".into())));
        for none in ["x", "a.x", "a.b.c", "a.z", "d.x"] {
            assert_eq!(at(none), None, "{none}");
        }
        for bad in ["", "hi", "[1]", "7", r#"{"a":"#] {
            assert!(at_path(bad.as_bytes(), &["a".into()]).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_event_time_falls_back_to_the_logs_time() {
        let sent = [
            NewRecord::new("").header(EVENT_TIME, "2020-01-01T00:00:00Z"),
            NewRecord::new("").header(EVENT_TIME, "long ago"),
        ];
        let times: Vec<_> =
            received(&sent).iter().map(|record| time::rfc3339(event_time(&record.into()))).collect();
        assert_eq!(times, ["2020-01-01T00:00:00.000000000Z", "2026-11-21T07:15:01.200000042Z"]);
        assert!(sent[0].as_record().check().is_ok());
    }
}
