//! Writes records into the body of a response, or into the data of an event.

use std::collections::VecDeque;
use std::mem::{replace, take};

use bytes::Bytes;
use netchan::{BorrowedRecord, ChannelName, Position};
use netchan_formats::{Encoder, Escape, Style};
use serde::de::{Error, IgnoredAny};

use super::headers::MediaType;
use super::query::Format;
use super::upload::without_byte_order_mark;
use crate::limits::{CHUNK, EVENT};
use crate::response::PLAIN_TEXT;

enum Form {
    /// The payloads with nothing between them.
    Joined,
    /// The payloads as a JSON array.
    Array,
    Lines,
    /// Lines in which the line breaks of JSON are spaces.
    JsonLines,
    /// A line of JSON for each record.
    Records(Box<Encoder>),
}

/// Records that are not sent yet.
pub(super) struct Chunk {
    form: Form,
    pub(super) media_type: MediaType,
    bytes: Vec<u8>,
    /// Earlier parts, whose memory is used again once they are sent.
    parts: VecDeque<Bytes>,
    /// The opening bracket was written, perhaps in an earlier part.
    is_in_array: bool,
}

impl Chunk {
    pub(super) fn new(format: Option<Format>, stored: &MediaType) -> Chunk {
        let (form, media_type) = match format {
            None if stored.is_json() => (Form::Array, &*stored.0),
            None => (Form::Joined, &*stored.0),
            Some(Format::Lines) if stored.is_json() => (Form::JsonLines, PLAIN_TEXT),
            Some(Format::Lines) => (Form::Lines, PLAIN_TEXT),
            Some(Format::Records) => {
                let encoder = Encoder::new(Style::Json, Vec::new(), Escape::Off).with_fields(false, true);
                (Form::Records(Box::new(encoder)), "application/x-ndjson")
            }
        };
        Chunk {
            form,
            media_type: MediaType(media_type.to_owned()),
            bytes: Vec::new(),
            parts: VecDeque::new(),
            is_in_array: false,
        }
    }

    /// Returns true if events need base64.
    pub(super) fn is_binary(&self) -> bool {
        matches!(self.form, Form::Joined) && !self.media_type.is_text()
    }

    /// Returns true if its records are pieces of one text.
    pub(super) fn is_running_text(&self) -> bool {
        matches!(self.form, Form::Joined) && self.media_type.is_text()
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Fails if an array needs JSON, and a native sender has stored something else.
    #[inline]
    pub(super) fn push(
        &mut self,
        channel: &ChannelName,
        record: &BorrowedRecord<'_>,
        after: Position,
    ) -> serde_json::Result<()> {
        match &mut self.form {
            Form::Joined => self.bytes.extend_from_slice(record.payload),
            Form::Array => {
                validate_json(element(record))?;
                self.push_element(record);
            }
            Form::JsonLines => {
                self.bytes.extend(
                    json_payload(record)
                        .iter()
                        .map(|&byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }),
                );
                self.bytes.push(b'\n');
            }
            Form::Lines => {
                self.bytes.extend_from_slice(record.payload);
                self.bytes.push(b'\n');
            }
            Form::Records(encoder) => encoder.push_borrowed(&mut self.bytes, channel, || after, record),
        }
        Ok(())
    }

    pub(super) fn is_array(&self) -> bool {
        matches!(self.form, Form::Array)
    }

    /// Adds a record to an array. It must be valid JSON.
    #[inline]
    pub(super) fn push_element(&mut self, record: &BorrowedRecord<'_>) {
        self.bytes.push(if replace(&mut self.is_in_array, true) { b',' } else { b'[' });
        self.bytes.extend_from_slice(element(record));
    }

    /// Takes the bytes of a body that goes on.
    pub(super) fn take_part(&mut self) -> Bytes {
        // New memory for each part would cost a fault for each of its pages.
        let sent = self.parts.front().is_some_and(Bytes::is_unique).then(|| self.parts.pop_front()).flatten();
        let part = Bytes::from(replace(
            &mut self.bytes,
            sent.map_or_else(|| Vec::with_capacity(CHUNK + EVENT), Vec::from),
        ));
        self.bytes.clear();
        self.parts.truncate(1);
        self.parts.push_back(part.clone());
        part
    }

    /// Like [`take_part`](Self::take_part), but keeps no memory for the next one.
    pub(super) fn take_small_part(&mut self) -> Bytes {
        self.parts.clear();
        take(&mut self.bytes).into()
    }

    /// Takes a whole body, or its last part.
    pub(super) fn take(&mut self) -> Vec<u8> {
        if matches!(self.form, Form::Array) {
            self.bytes.extend_from_slice(if take(&mut self.is_in_array) { b"]" } else { b"[]" });
        }
        take(&mut self.bytes)
    }
}

#[inline]
fn element<'a>(record: &BorrowedRecord<'a>) -> &'a [u8] {
    without_byte_order_mark(json_payload(record))
}

/// A deletion has no payload, and would otherwise stop every reader of its JSON channel.
#[inline]
fn json_payload<'a>(record: &BorrowedRecord<'a>) -> &'a [u8] {
    let is_deletion = record.payload.is_empty() && record.key().is_some() && record.headers().is_deletion();
    if is_deletion { b"null" } else { record.payload }
}

/// Takes half the time of parsing a `RawValue`, which would limit the rate of a backlog.
pub(super) fn validate_json(value: &[u8]) -> serde_json::Result<()> {
    // `IgnoredAny` does not check the encoding of strings.
    if !value.is_ascii() {
        str::from_utf8(value).map_err(serde_json::Error::custom)?;
    }
    serde_json::from_slice::<IgnoredAny>(value).map(drop)
}

#[cfg(test)]
mod tests {
    use serde_json::value::RawValue;

    use super::*;

    #[test]
    fn a_value_with_any_one_fault_is_valid_if_an_upload_would_be() {
        let whole = r#" {"a":[1,-0.5e+3,true,null,{}],"é\n\ud800":"\\\"","b":1e999} "#.as_bytes();
        assert!(validate_json(whole).is_ok());
        for (at, byte) in (0..whole.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            for rest in [&whole[at..], &whole[at + 1..], &[]] {
                let value = [&whole[..at], &[byte], rest].concat();
                let expected = serde_json::from_slice::<&RawValue>(&value).is_ok();
                assert_eq!(validate_json(&value).is_ok(), expected, "{}", value.escape_ascii());
            }
        }
    }
}
