//! Doubts about records that were read or written all the same.

use netchan_proto::Timestamp;

use crate::error::Error;

/// A record was read or written, but perhaps not as it was meant.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Warning {
    /// The delimiter is CRLF, and the input has only newlines.
    NoCarriageReturns,
    /// The delimiter is a newline, and the input has only carriage returns.
    NoNewlines,
    /// Each line is a record, and the input begins with JSON over several lines.
    IndentedJson,
    /// No line at the start of the input matches the `pattern` of first lines.
    NoFirstLine { pattern: String },

    /// A row of CSV is taken as the header of those after it.
    NewHeader,
    /// A row is taken as values, but has the name of the key.
    MayBeHeader,
    /// A row with this `start` is taken as values, but may be a footer or a line of totals.
    MayBeFooter { start: String },
    /// A row is taken as values, but follows an empty one and looks like a header.
    MayBeNextTable,
    /// The lines of a quoted field look like rows.
    MayBeStrayQuotes,

    /// The `time` in this `field` is in 1970: its clock was not set, or it has another unit.
    TimeIn1970 { time: Timestamp, field: String },
    /// The event time is in the future.
    TimeInFuture(Timestamp),
    /// The word after this time is read as its zone, though earlier lines had none.
    UnexpectedZone(Timestamp),
    /// The offset of the zone with this name is not known, so the time counts as local.
    UnknownZone(String),
    /// The `time` is over a day before the last one. It `may_be_quoted` in a stack trace.
    TimeGoesBack { time: Timestamp, may_be_quoted: bool },
    /// The time is taken from another line of a record than its first.
    TimeOfLaterLine,
    /// A line has no valid time, and `why`. It gets none, since no earlier line had one.
    NoTime { why: Error },
    /// The same, but it gets an earlier one. If it `is_marked`, it has the header [`TIME_INHERITED`](crate::headers::TIME_INHERITED).
    TimeInherited { why: Error, is_marked: bool },
    /// So many `lines` in a row had no valid time, and `why`.
    ManyWithoutTime { lines: u64, why: Error },

    /// A template has a JSON field, and the payload is no JSON object.
    NoObject(Error),
    /// A JSON field of a template is not UTF-8, and is written with U+FFFD.
    NotUtf8,
    /// The payload lacks a `field` of the template, but has a `similar` one.
    Misspelt { field: String, similar: String },
}
