//! Turns a received record into bytes: its payload, a JSON object, or what a template makes of it.

use netchan_proto::{BorrowedRecord, ChannelName, Position, Record};

use crate::escape::Escape;
use crate::headers::UNTERMINATED;
use crate::json::{self, Added};
use crate::template::{self, Template, Warnings};
use crate::time::Clock;
use crate::warning::Warning;

/// Which parts of a record are written.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Style {
    /// The payload alone.
    Payload,
    /// One JSON object on a line.
    Json,
    /// By a template.
    Template(Template),
}

/// Writes records in one style, and a delimiter after each.
#[derive(Debug)]
pub struct Encoder {
    style: Style,
    delimiter: Vec<u8>,
    escape: Escape,
    clock: Clock,
    warnings: Warnings,
    scratch: Vec<u8>,
    /// Fields that JSON objects have besides those of the record.
    has_channel: bool,
    has_position: bool,
    /// Also a record that had no delimiter in the input gets one.
    ends_all: bool,
}

impl Encoder {
    /// Writes `delimiter` after each record. A JSON object always has its own line instead.
    pub fn new(style: Style, delimiter: Vec<u8>, escape: Escape) -> Encoder {
        let (clock, scratch) = (Clock::default(), Vec::new());
        Encoder {
            style,
            delimiter,
            escape,
            clock,
            warnings: Warnings::default(),
            scratch,
            has_channel: true,
            has_position: false,
            ends_all: false,
        }
    }

    /// Calls `listener` if a template cannot write a JSON field: once for each channel and kind of warning.
    pub fn on_warning(
        mut self,
        listener: impl FnMut(&ChannelName, &Record, Warning) + Send + 'static,
    ) -> Encoder {
        self.warnings.listener = Some(Box::new(listener));
        self
    }

    /// Sets whether JSON objects have the fields `channel` (they do by default), and `epoch` and `position`.
    pub fn with_fields(self, has_channel: bool, has_position: bool) -> Encoder {
        Encoder { has_channel, has_position, ..self }
    }

    /// Sets whether a record that had no delimiter in the input gets one at once, rather than when another record follows.
    pub fn ending_all(self, ends_all: bool) -> Encoder {
        Encoder { ends_all, ..self }
    }

    /// Whether the bytes of a record are exactly those of its payload.
    #[doc(hidden)]
    pub fn writes_payload_unchanged(&self) -> bool {
        self.style == Style::Payload && self.escape == Escape::Off
    }

    /// Appends a record to `out`, without a delimiter. A JSON object has its newline. `after` is the position after the record.
    pub fn push(
        &mut self,
        out: &mut Vec<u8>,
        channel: &ChannelName,
        after: impl FnOnce() -> Position,
        record: &Record,
    ) {
        self.push_borrowed(out, channel, after, &record.into());
    }

    /// Like [`push`](Self::push), for a borrowed record.
    pub fn push_borrowed(
        &mut self,
        out: &mut Vec<u8>,
        channel: &ChannelName,
        after: impl FnOnce() -> Position,
        record: &BorrowedRecord<'_>,
    ) {
        let added = || Added {
            channel: self.has_channel.then_some(channel),
            position: self.has_position.then(after),
        };
        match (&self.style, self.escape) {
            (Style::Payload, escape) => escape.push(out, record.payload),
            (Style::Json, Escape::Off) => {
                json::write(out, &mut self.clock, added(), record);
            }
            (Style::Json, escape) => {
                self.scratch.clear();
                json::write(&mut self.scratch, &mut self.clock, added(), record);
                escape.push_json(out, &self.scratch);
            }
            (Style::Template(format), escape) => {
                template::push(format, out, channel, record, escape, &mut self.clock, &mut self.warnings);
            }
        }
    }

    /// Appends a record and its delimiter to `out`.
    ///
    /// `unterminated` tells whether the previous record was written without a delimiter, and is set for the next call. The
    /// missing delimiter is written first, now that another record follows.
    pub fn push_terminated(
        &mut self,
        out: &mut Vec<u8>,
        channel: &ChannelName,
        after: impl FnOnce() -> Position,
        record: &Record,
        unterminated: &mut bool,
    ) {
        self.push_terminated_borrowed(out, channel, after, &record.into(), unterminated);
    }

    /// Like [`push_terminated`](Self::push_terminated), for a borrowed record.
    pub fn push_terminated_borrowed(
        &mut self,
        out: &mut Vec<u8>,
        channel: &ChannelName,
        after: impl FnOnce() -> Position,
        record: &BorrowedRecord<'_>,
        unterminated: &mut bool,
    ) {
        let is_payload = self.style == Style::Payload;
        let is_open = is_payload && !self.ends_all && record.headers().get(UNTERMINATED).is_some();
        if std::mem::take(unterminated) {
            out.extend_from_slice(self.ending());
        }
        self.push_borrowed(out, channel, after, record);
        match is_open {
            true => *unterminated = true,
            false if self.style == Style::Json => {}
            false => out.extend_from_slice(&self.delimiter),
        }
    }

    /// What each record ends with in the output.
    #[doc(hidden)]
    pub fn ending(&self) -> &[u8] {
        if self.style == Style::Json { b"\n" } else { &self.delimiter }
    }
}
