//! Compares the response to a GET with the records that a native receiver gets.

use std::mem::take;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use netchan_formats::{LineFormat, Piece, RecordBuilder, RecordDefaults};
use netchan_proto::AsRecord;
use serde_json::Value;

use super::request::{Request, header, parameter};
use super::site::Response;

/// Checks a response with the status 200 from a channel that has this type and these payloads.
pub(super) fn check(request: &Request, response: &Response, media_type: &str, payloads: &[Bytes]) {
    let (live, format) = (parameter(request, "live"), parameter(request, "format"));
    let (is_json, has_events) = (media_type == "application/json", live.as_deref() == Some("sse"));
    let Some(mut next) = start(request, payloads.len()) else { return };
    let is_base64 = has_events && format.is_none() && !is_json && !media_type.starts_with("text/");
    assert_eq!(response.headers().contains_key("stream-sse-data-encoding"), is_base64);
    if has_events && format.is_none() && media_type.starts_with("text/") {
        return check_text(&events(response.body()), payloads, next);
    }
    let mut compare = |body: &[u8], end: &str| {
        let part = &payloads[next..offset(end)];
        next += part.len();
        let expected = match format.as_deref() {
            Some("records") => return assert_eq!(from_records(body), part),
            Some(_) => as_lines(part, is_json),
            None if is_json => [b"[", &part.join(&b',')[..], b"]"].concat(),
            None => part.concat(),
        };
        match has_events {
            true if is_base64 => assert_eq!(BASE64_STANDARD.decode(body), Ok(expected)),
            true => assert_eq!(body, as_text(&expected).as_bytes()),
            false => assert_eq!(body, expected),
        }
    };
    if has_events {
        for Event { kind, data, id } in events(response.body()) {
            if kind == "data" {
                compare(data.as_bytes(), &id);
            } else {
                let control: Value = serde_json::from_str(&data).expect("JSON");
                assert_eq!((&*kind, control["streamNextOffset"].as_str()), ("control", Some(&*id)));
            }
        }
    } else {
        compare(response.body(), header(response.headers(), "stream-next-offset").expect("an offset"));
    }
    assert!(next == payloads.len() || live.as_deref() == Some("long-poll"), "records are missing");
}

/// NC-HTP-009: the events up to each id have the whole characters of the records up to there.
fn check_text(events: &[Event], payloads: &[Bytes], start: usize) {
    let continues = matches!(payloads[start..].concat()[..], [b'\n' | 0x80..0xc0, ..]);
    let text_until = |end: usize, is_closed: bool| {
        let bytes = payloads[if continues { 0 } else { start }..end].concat();
        let last = bytes.utf8_chunks().last().map_or(&[][..], |chunk| chunk.invalid());
        let waits = !is_closed && str::from_utf8(last).is_err_and(|error| error.error_len().is_none());
        as_text(&bytes[..bytes.len() - if waits { last.len() } else { 0 }])
    };
    let mut text = text_until(start, false);
    for Event { kind, data, id } in events {
        if kind == "data" {
            text += data;
        } else {
            let control: Value = serde_json::from_str(data).expect("JSON");
            assert_eq!((&**kind, control["streamNextOffset"].as_str()), ("control", Some(&**id)));
            assert_eq!(text, text_until(offset(id), control["streamClosed"] == true));
        }
    }
    assert_eq!(events.last().map(|last| (&*last.kind, offset(&last.id))), Some(("control", payloads.len())));
}

/// The number of records before a position in either spelling.
pub(super) fn offset(position: &str) -> usize {
    position.rsplit(['_', ':']).next().and_then(|last| last.parse().ok()).expect("a position")
}

/// The first record of a read. Returns `None` for times and filters, which have their own targets.
pub(super) fn start(request: &Request, end: usize) -> Option<usize> {
    if parameter(request, "since").or(parameter(request, "filter")).is_some() {
        return None;
    }
    let has_events = parameter(request, "live").as_deref() == Some("sse");
    let resumed = header(request.headers(), "last-event-id").filter(|id| has_events && !id.is_empty());
    Some(match resumed.or(parameter(request, "offset").as_deref()) {
        None | Some("-1") => {
            parameter(request, "last").map_or(0, |last| end.saturating_sub(last.parse().expect("a number")))
        }
        Some("now") => end,
        Some(position) => offset(position),
    })
}

fn as_lines(payloads: &[Bytes], is_json: bool) -> Vec<u8> {
    let unbroken = |byte: &u8| if is_json && b"\r\n".contains(byte) { b' ' } else { *byte };
    payloads.iter().flat_map(|payload| payload.iter().map(unbroken).chain(*b"\n")).collect()
}

fn from_records(body: &[u8]) -> Vec<Vec<u8>> {
    let builder = RecordBuilder::new(LineFormat::Json, true, RecordDefaults::default());
    let payload = |line: &str| {
        let record = builder.build_with(Piece::new(line.as_bytes()), None).expect("a valid line");
        record.expect("a record").as_record().payload.to_vec()
    };
    str::from_utf8(body).expect("UTF-8").lines().map(payload).collect()
}

fn as_text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace("\r\n", "\n").replace('\r', "\n")
}

#[derive(Default)]
struct Event {
    kind: String,
    data: String,
    id: String,
}

/// Parses an event stream as a browser does, but panics at the fields that a browser would ignore.
fn events(stream: &[u8]) -> Vec<Event> {
    let (mut all, mut event) = (Vec::new(), Event::default());
    for line in as_text(stream).lines() {
        let (field, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "event" => event.kind = value.to_owned(),
            "data" => event.data.extend([value, "\n"]),
            "id" => event.id = value.to_owned(),
            _ => {
                assert_eq!((line, event.data.pop()), ("", Some('\n')));
                all.push(take(&mut event));
            }
        }
    }
    all
}
