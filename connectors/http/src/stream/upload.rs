//! Reads the body of a write within its limits, and splits it into records.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::header::{CONTENT_ENCODING, EXPECT};
use hyper::http::request::Parts;
use netchan::NewRecord;
use netchan_formats::json;
use netchan_proto::limits::MAX_BATCH_RECORDS;
use serde::de::{Deserializer, IgnoredAny, SeqAccess, Visitor};
use serde_json::value::RawValue;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};

use super::headers::MediaType;
use crate::limits::{MAX_BODY, MAX_DISCARDED, MIN_UPLOAD, TIMEOUT};
use crate::response::Refusal;

/// The memory that a waiting write takes besides its body.
const OVERHEAD: usize = 16 << 10;

/// The body of a request, before it is read.
pub(crate) type Upload = UnsyncBoxBody<Bytes, Refusal>;

/// Reads and drops the rest of a refused body, in the background. Closing a socket with unread bytes sends a reset, which can erase the answer
/// (RFC 9112, section 9.6). Returns false if the connection may have to end all the same.
pub(crate) fn discard(request: &Parts, mut body: Upload) -> bool {
    if body.is_end_stream() {
        return true;
    }
    let fits = body.size_hint().upper().is_some_and(|size| size <= MAX_DISCARDED as u64);
    // Such a client waits before it sends, and reading would invite it to.
    if request.headers.contains_key(EXPECT) || body.size_hint().lower() > MAX_DISCARDED as u64 {
        return false;
    }
    tokio::spawn(timeout(TIMEOUT, async move {
        let mut size = 0;
        while size <= MAX_DISCARDED
            && let Some(Ok(frame)) = body.frame().await
        {
            size += frame.data_ref().map_or(0, Bytes::len);
        }
    }));
    fits
}

/// A whole body, which counts towards the memory of all.
pub(crate) struct Payload {
    bytes: Vec<u8>,
    /// They take the place of `bytes` for `/v1/records/`.
    pub(super) whole_records: Vec<NewRecord>,
    memory: OwnedSemaphorePermit,
}

impl Payload {
    /// Calls `permit` before it takes the first byte.
    pub(super) async fn read(
        request: &Parts,
        body: &mut Upload,
        memory: &Arc<Semaphore>,
        permit: impl Fn() -> Result<(), Refusal>,
    ) -> Result<Payload, Refusal> {
        if request.headers.get_all(CONTENT_ENCODING).iter().any(|encoding| encoding != "identity") {
            return Err(Refusal::new(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "unsupported",
                "compressed bodies are not supported",
            ));
        }
        let reserve = |bytes: usize| {
            Arc::clone(memory)
                .try_acquire_many_owned(u32::try_from(bytes).unwrap_or(u32::MAX))
                .map_err(|_| Refusal::busy("too many writes are waiting, and nothing was stored; try again"))
        };
        let check_size = |bytes: u64| match bytes > MAX_BODY as u64 {
            true => Err(Refusal::too_large(format!("a body has at most {MAX_BODY} bytes"))),
            false => Ok(()),
        };
        check_size(body.size_hint().lower())?;
        let mut payload =
            Payload { bytes: Vec::new(), whole_records: Vec::new(), memory: reserve(OVERHEAD)? };
        let late = |_| Refusal::new(StatusCode::REQUEST_TIMEOUT, "timeout", "the body arrives too slowly");
        let (mut deadline, mut due) = (Instant::now() + TIMEOUT, MIN_UPLOAD);
        while let Some(frame) = timeout_at(deadline, body.frame()).await.map_err(late)? {
            let part = frame?.into_data().unwrap_or_default();
            if payload.is_empty() && !part.is_empty() {
                permit()?;
            }
            check_size((payload.bytes.len() + part.len()) as u64)?;
            payload.memory.merge(reserve(part.len())?);
            payload.bytes.extend_from_slice(&part);
            if payload.bytes.len() >= due {
                (deadline, due) = (Instant::now() + TIMEOUT, payload.bytes.len() + MIN_UPLOAD);
            }
        }
        // A body without a length does not tell that it has ended.
        if !body.is_end_stream() {
            *body = Upload::default();
        }
        Ok(payload)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty() && self.whole_records.is_empty()
    }

    pub(crate) fn text(&self) -> &[u8] {
        without_byte_order_mark(&self.bytes)
    }

    /// Parses a body of records in JSON: an array of them, or any number with white space between them, such as lines.
    pub(super) fn into_whole_records(self) -> Result<Payload, Refusal> {
        let invalid = |error| Refusal::invalid(format!("the body is not JSON in UTF-8: {error}"));
        let objects = if self.text().trim_ascii_start().starts_with(b"[") {
            elements(self.text()).map_err(invalid)?
        } else {
            let values = serde_json::Deserializer::from_slice(self.text()).into_iter::<&RawValue>();
            let values = values.take(MAX_BATCH_RECORDS + 1).map(|value| Ok(value?.get().as_bytes()));
            Some(values.collect::<Result<Vec<_>, _>>().map_err(invalid)?)
        };
        let too_many = || Refusal::too_large(format!("a body has at most {MAX_BATCH_RECORDS} records"));
        let objects = objects.filter(|objects| objects.len() <= MAX_BATCH_RECORDS).ok_or_else(too_many)?;
        let parse = |(index, object)| json::read(object).map_err(|why| wrong_record(index, why));
        let whole_records = objects.into_iter().enumerate().map(parse).collect::<Result<_, _>>()?;
        Ok(Payload { bytes: Vec::new(), whole_records, ..self })
    }

    /// The body as the value of a key. Unlike in [`records`](Self::records), an array is one value.
    pub(super) fn value(&self, media_type: &MediaType) -> Result<&[u8], Refusal> {
        if !media_type.is_json() {
            return Ok(&self.bytes);
        }
        let value = serde_json::from_slice::<&RawValue>(self.text());
        let invalid = |error| Refusal::invalid(format!("the body must be one JSON value, in UTF-8: {error}"));
        Ok(value.map_err(invalid)?.get().as_bytes())
    }

    /// A record for each line that is not blank. Each must be a JSON value.
    pub(super) fn json_lines(&self) -> Result<Vec<&[u8]>, Refusal> {
        let mut records = Vec::new();
        let lines = (1..).zip(self.text().split(|byte| *byte == b'\n'));
        for (number, line) in lines.filter(|(_, line)| !line.trim_ascii().is_empty()) {
            if records.len() == MAX_BATCH_RECORDS {
                return Err(Refusal::too_large(format!("a body has at most {MAX_BATCH_RECORDS} lines")));
            }
            let invalid = |_| {
                Refusal::invalid(format!(
                    "line {number} is not one JSON value in UTF-8, so nothing was stored"
                ))
            };
            records.push(serde_json::from_slice::<&RawValue>(line).map_err(invalid)?.get().as_bytes());
        }
        Ok(records)
    }

    /// A record for each element of a JSON array, and one for any other body that is not empty.
    pub(super) fn records(&self, media_type: &MediaType) -> Result<Vec<&[u8]>, Refusal> {
        if self.is_empty() {
            return Ok(Vec::new());
        }
        if !media_type.is_json() {
            return Ok(vec![&self.bytes]);
        }
        let text = self.text();
        let invalid = |error| {
            Refusal::invalid(format!(
                "the body must be one JSON value or array, in UTF-8: {error}; POST JSON lines as application/x-ndjson"
            ))
        };
        if !text.trim_ascii_start().starts_with(b"[") {
            return Ok(vec![serde_json::from_slice::<&RawValue>(text).map_err(invalid)?.get().as_bytes()]);
        }
        elements(text)
            .map_err(invalid)?
            .ok_or_else(|| Refusal::too_large(format!("an array has at most {MAX_BATCH_RECORDS} elements")))
    }
}

/// The elements of an array; `None` if they are too many for an append.
fn elements(text: &[u8]) -> serde_json::Result<Option<Vec<&[u8]>>> {
    let mut json = serde_json::Deserializer::from_slice(text);
    json.deserialize_seq(Elements).and_then(|elements| json.end().map(|()| elements))
}

pub(super) fn wrong_record(index: usize, why: impl fmt::Display) -> Refusal {
    Refusal::wrong(&format!("[{index}]"), format!("this record is invalid, so nothing was stored: {why}"))
}

/// Files from Windows may begin with one, which JSON does not allow.
pub(super) fn without_byte_order_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text)
}

/// Collects the elements of an array, unless they are too many for an append.
struct Elements;

impl<'a> Visitor<'a> for Elements {
    type Value = Option<Vec<&'a [u8]>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut array: A) -> Result<Self::Value, A::Error> {
        let mut records = Vec::new();
        while let Some(element) = array.next_element::<&RawValue>()? {
            if records.len() == MAX_BATCH_RECORDS {
                return IgnoredAny.visit_seq(array).map(|_| None);
            }
            records.push(element.get().as_bytes());
        }
        Ok(Some(records))
    }
}
