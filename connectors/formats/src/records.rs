//! Builds records from pieces of the input, with key and headers.
//!
//! These come from the options, from a delimiter or a field in the line, or from a line that is a whole record as JSON.

use bytes::Bytes;
use memchr::memmem;
use netchan_proto::batch::known_headers::{CONTENT_TYPE, EVENT_TIME, JOB_DELAY};
use netchan_proto::limits::{MAX_KEY, MAX_PAYLOAD};
use netchan_proto::{AsRecord, NewRecord, RecordRef, Timestamp};

use crate::encoding::{not_utf8, trim};
use crate::error::Error;
use crate::headers::{TIME_INHERITED, UNTERMINATED};
use crate::json;
use crate::line_times::LineTimes;
use crate::split::Piece;
use crate::time::{self, EventTime, When};

/// How a piece of the input is read.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LineFormat {
    /// As a payload.
    Payload,
    /// As a key, the first of these delimiters, and a payload. Without the delimiter: as a payload without a key.
    Keyed(Vec<u8>),
    /// As a payload that is a JSON object, with the key in the field at this path.
    KeyField(Vec<String>),
    /// As a record, as [`Style::Json`](crate::Style::Json) writes it.
    Json,
}

/// Fields for records that do not have their own.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RecordDefaults {
    /// The key of records without one.
    pub key: Option<String>,
    /// Headers for every record.
    pub headers: Vec<(String, String)>,
    /// The event time, or the field that has it.
    pub event_time: Option<EventTime>,
    /// Another value than a time in that field counts as missing.
    pub allows_bad_time: bool,
    /// The header `content-type`.
    pub content_type: Option<String>,
}

/// Builds records of one format.
#[derive(Clone, Debug)]
pub struct RecordBuilder {
    format: LineFormat,
    /// Pieces are lines of a text with fields: empty ones are no records, and how they end does not matter.
    is_text: bool,
    /// Something is read from the lines, which have to be UTF-8 for that.
    needs_utf8: bool,
    key: Option<Bytes>,
    /// Headers for every record.
    headers: Vec<(String, String)>,
    /// The event time, where it is not the same for all records.
    event_time: Option<EventTime>,
    allows_bad_time: bool,
    /// Records with these headers alone, encoded once: for a terminated piece, and for one without a delimiter.
    terminated: NewRecord,
    unterminated: NewRecord,
}

/// A record that borrows from its piece where that is possible. A sender takes it as it is.
#[derive(Debug)]
#[non_exhaustive]
pub enum Built<'a> {
    #[doc(hidden)]
    Borrowed(RecordRef<'a>),
    #[doc(hidden)]
    Owned(NewRecord),
}

impl AsRecord for Built<'_> {
    fn as_record(&self) -> RecordRef<'_> {
        match self {
            Built::Borrowed(record) => *record,
            Built::Owned(record) => record.as_record(),
        }
    }
}

impl RecordBuilder {
    /// Builds records from pieces of this format. `is_lines` if they end with a newline.
    pub fn new(format: LineFormat, is_lines: bool, defaults: RecordDefaults) -> RecordBuilder {
        let RecordDefaults { key, mut headers, event_time, allows_bad_time, content_type } = defaults;
        let event_time = match event_time {
            // `now`: the time at which each record is sent.
            Some(EventTime::When(When::Ago(ago))) if ago.is_zero() => event_time,
            // A JSON record may have a time of its own, so that no header can be the same for all.
            Some(EventTime::When(when)) if format == LineFormat::Json => {
                Some(EventTime::When(When::At(when.at(time::now()))))
            }
            Some(EventTime::When(when)) => {
                headers.push((EVENT_TIME.to_owned(), when.at(time::now()).to_rfc3339()));
                None
            }
            event_time => event_time,
        };
        headers.extend(content_type.map(|content_type| (CONTENT_TYPE.to_owned(), content_type)));
        let terminated = headers.iter().fold(NewRecord::default(), with_header);
        let unterminated = terminated.clone().header(UNTERMINATED, "");
        let key = key.map(|key| Bytes::from(key.into_bytes()));
        let has_fields = format != LineFormat::Payload || matches!(event_time, Some(EventTime::Field(..)));
        let is_text = is_lines && has_fields;
        let needs_utf8 = is_text || is_lines && matches!(event_time, Some(EventTime::InText(_)));
        RecordBuilder {
            format,
            is_text,
            needs_utf8,
            key,
            headers,
            event_time,
            allows_bad_time,
            terminated,
            unterminated,
        }
    }

    /// Gives every record one more header.
    pub fn header(mut self, name: &str, value: &str) -> RecordBuilder {
        self.headers.push((name.to_owned(), value.to_owned()));
        self.terminated = self.terminated.header(name, value);
        self.unterminated = self.terminated.clone().header(UNTERMINATED, "");
        self
    }

    /// A record with this payload, and only the headers that all have.
    #[doc(hidden)]
    pub fn bare(&self, payload: &[u8]) -> NewRecord {
        self.with_headers(NewRecord::new(payload.to_vec()), false)
    }

    /// Whether fields or times are read from lines of text, which have to be UTF-8 for that.
    #[doc(hidden)]
    pub fn needs_utf8(&self) -> bool {
        self.needs_utf8
    }

    /// The most bytes that a piece can have, so that each valid record fits.
    pub fn max_input_len(&self) -> usize {
        match &self.format {
            LineFormat::Payload | LineFormat::KeyField(_) => MAX_PAYLOAD,
            LineFormat::Keyed(delimiter) => MAX_PAYLOAD + MAX_KEY + delimiter.len(),
            // JSON takes up to six characters for a byte.
            LineFormat::Json => 7 * MAX_PAYLOAD,
        }
    }

    /// Whether records have a payload alone, apart from an unterminated one.
    #[doc(hidden)]
    pub fn is_plain(&self) -> bool {
        self.format == LineFormat::Payload
            && self.key.is_none()
            && self.headers.is_empty()
            && self.event_time.is_none()
    }

    /// Whether a line was to be a record as JSON, and is another JSON object: one without a payload.
    #[doc(hidden)]
    pub fn expects_payload_field(&self, line: &[u8]) -> bool {
        let has = |field: &str| json::at_path(line, &[field.to_owned()]).map(|value| value.is_some());
        self.format == LineFormat::Json && has("payload") == Ok(false) && has("payload_base64") == Ok(false)
    }

    /// Returns the state that finds the event times in the lines of one input. `None` if these are not read from the lines.
    pub fn line_times(&self) -> Option<LineTimes> {
        match &self.event_time {
            Some(EventTime::InText(format)) => Some(LineTimes::in_text(format.clone())),
            Some(EventTime::Field(path, unit)) => {
                Some(LineTimes::in_field(path.clone(), *unit).allowing_bad(self.allows_bad_time))
            }
            _ => None,
        }
    }

    #[cfg(test)]
    fn build<'a>(&'a self, piece: Piece<'a>) -> Result<Option<Built<'a>>, String> {
        self.build_with(piece, None).map_err(|error| error.to_string())
    }

    /// Builds the record of a piece, with the [times](Self::line_times) of its file. `None` for an empty line of a text with fields.
    ///
    /// # Errors
    /// Says what is wrong with the piece.
    #[inline]
    pub fn build_with<'a>(
        &'a self,
        mut piece: Piece<'a>,
        times: Option<&'a mut LineTimes>,
    ) -> Result<Option<Built<'a>>, Error> {
        if self.is_text {
            piece.payload = trim(piece.payload);
            // It may be a sensor's failed reading.
            let sends_any_line = self.allows_bad_time && self.format == LineFormat::Payload;
            if piece.payload.trim_ascii().is_empty() && !sends_any_line {
                return Ok(None);
            }
        }
        self.build_record(piece, times).map(Some).map_err(|why| match std::str::from_utf8(piece.payload) {
            Err(error) if self.is_text => {
                let at = error.valid_up_to();
                let cause = format!("at character {}, {}", at + 1, not_utf8(&piece.payload[at..]));
                // The parser has stumbled over the same byte.
                why.with_text(if why.to_string().contains("invalid unicode") {
                    cause
                } else {
                    format!("{why}; {cause}")
                })
            }
            Ok(text) if self.format == LineFormat::Json && text.trim_start().starts_with('[') => why
                .with_text(format!("{why}; each line must be an object: jq -c '.[]' makes lines of a list")),
            _ => why,
        })
    }

    fn build_record<'a>(
        &'a self,
        piece: Piece<'a>,
        times: Option<&'a mut LineTimes>,
    ) -> Result<Built<'a>, Error> {
        let record = match &self.format {
            LineFormat::Payload => {
                RecordRef { payload: piece.payload, key: self.key.as_deref(), headers: &[] }
            }
            LineFormat::Keyed(delimiter) => self.split_key(piece.payload, delimiter),
            LineFormat::KeyField(path) => {
                let key = json::at_path(piece.payload, path)?;
                let record = NewRecord::new(piece.payload.to_vec());
                let record = match key.map(Bytes::from).or_else(|| self.key.clone()) {
                    Some(key) => record.key(key),
                    None => record,
                };
                let record = self.with_event_time(record, piece.payload, times)?;
                return Ok(Built::Owned(self.with_headers(record, piece.unterminated)));
            }
            LineFormat::Json => return self.read_json(piece.payload, times).map(Built::Owned),
        };
        let times = match times {
            Some(times) if !piece.unterminated => {
                let headers = times.next_headers(piece.payload, self.terminated.as_record().headers)?;
                return Ok(Built::Borrowed(RecordRef { headers, ..record }));
            }
            times => times,
        };
        if self.event_time.is_some() {
            let owned = NewRecord::new(record.payload.to_vec());
            let owned = record.key.map(<[u8]>::to_vec).into_iter().fold(owned, NewRecord::key);
            return Ok(Built::Owned(
                self.with_headers(self.with_event_time(owned, piece.payload, times)?, piece.unterminated),
            ));
        }
        let headers = if piece.unterminated { &self.unterminated } else { &self.terminated };
        Ok(Built::Borrowed(RecordRef { headers: headers.as_record().headers, ..record }))
    }

    fn split_key<'a>(&'a self, line: &'a [u8], delimiter: &[u8]) -> RecordRef<'a> {
        match memmem::find(line, delimiter) {
            Some(at) => {
                RecordRef { payload: &line[at + delimiter.len()..], key: Some(&line[..at]), headers: &[] }
            }
            None => RecordRef { payload: line, key: self.key.as_deref(), headers: &[] },
        }
    }

    fn read_json(&self, line: &[u8], times: Option<&mut LineTimes>) -> Result<NewRecord, Error> {
        let mut record = json::read_with(line, |payload| self.event_time_of(payload, times))?;
        if let (Some(key), None) = (&self.key, record.as_record().key) {
            record = record.key(key.clone());
        }
        // Whether the line of JSON had its newline says nothing about the record in it.
        Ok(self.with_headers(record, false))
    }

    fn with_event_time(
        &self,
        record: NewRecord,
        text: &[u8],
        mut times: Option<&mut LineTimes>,
    ) -> Result<NewRecord, Error> {
        let time = self.event_time_of(text, times.as_deref_mut())?;
        let record = time.into_iter().fold(record, NewRecord::event_time);
        Ok(if times.is_some_and(|times| times.is_inherited()) {
            record.header(TIME_INHERITED, "")
        } else {
            record
        })
    }

    fn event_time_of(
        &self,
        payload: &[u8],
        times: Option<&mut LineTimes>,
    ) -> Result<Option<Timestamp>, Error> {
        match &self.event_time {
            None => Ok(None),
            Some(EventTime::InText(_) | EventTime::Field(..)) => {
                times.map_or(Ok(None), |times| times.next(payload))
            }
            Some(EventTime::When(when)) => Ok(Some(when.at(time::now()))),
        }
    }

    fn with_headers(&self, record: NewRecord, unterminated: bool) -> NewRecord {
        let record = self.headers.iter().fold(record, with_header);
        if unterminated { record.header(UNTERMINATED, "") } else { record }
    }
}

fn with_header(record: NewRecord, (name, value): &(String, String)) -> NewRecord {
    if name == JOB_DELAY { record.delay_header(value) } else { record.header(name, value) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn defaults(key: Option<&str>, headers: Vec<(String, String)>) -> RecordDefaults {
        RecordDefaults { key: key.map(String::from), headers, ..RecordDefaults::default() }
    }

    fn timed(format: LineFormat, event_time: &str) -> RecordBuilder {
        let event_time = Some(event_time.parse().unwrap());
        let content_type = Some("a/b".into());
        RecordBuilder::new(
            format,
            true,
            RecordDefaults { event_time, content_type, ..RecordDefaults::default() },
        )
    }

    fn piece(payload: &str) -> Piece<'_> {
        Piece { payload: payload.as_bytes(), unterminated: false }
    }

    /// Payload, key and headers, as text.
    fn built(builder: &RecordBuilder, piece: Piece<'_>) -> (String, Option<String>, String) {
        let mut times = builder.line_times();
        let built = builder.build_with(piece, times.as_mut()).unwrap().unwrap();
        let record = built.as_record();
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let headers = netchan_proto::batch::record::Headers::decode(record.headers);
        let headers: Vec<_> = headers.map(|(name, value)| format!("{name}={}", text(value))).collect();
        (text(record.payload), record.key.map(text), headers.join(","))
    }

    fn expected(payload: &str, key: Option<&str>, headers: &str) -> (String, Option<String>, String) {
        (payload.into(), key.map(String::from), headers.into())
    }

    #[test]
    fn key_and_headers_of_the_command_line_apply_to_all_records() {
        let builder = RecordBuilder::new(LineFormat::Payload, true, RecordDefaults::default());
        assert_eq!(built(&builder, piece("a:b")), expected("a:b", None, ""));
        let headers = vec![("n".into(), "1".into()), ("m".into(), String::new())];
        let builder = RecordBuilder::new(LineFormat::Payload, true, defaults(Some("k"), headers));
        assert_eq!(built(&builder, piece("a")), expected("a", Some("k"), "n=1,m="));
        let open = Piece { unterminated: true, ..piece("a") };
        assert_eq!(built(&builder, open), expected("a", Some("k"), "n=1,m=,unterminated="));
    }

    #[test]
    fn a_key_stands_before_the_first_delimiter() {
        let builder =
            RecordBuilder::new(LineFormat::Keyed(b"::".to_vec()), true, defaults(Some("all"), Vec::new()));
        for (line, payload, key) in [
            ("k::v", "v", "k"),
            ("::v", "v", ""),
            ("k::", "", "k"),
            ("k::v::w", "v::w", "k"),
            ("no: key", "no: key", "all"),
        ] {
            assert_eq!(built(&builder, piece(line)), expected(payload, Some(key), ""), "{line}");
        }
        let open = Piece { unterminated: true, ..piece("k::v") };
        assert_eq!(built(&builder, open), expected("v", Some("k"), "unterminated="));
    }

    #[test]
    fn a_key_is_taken_from_a_field_and_the_payload_stays_as_it_was() {
        let path = vec!["user".into(), "id".into()];
        let defaults = defaults(None, vec![("n".into(), "1".into())]);
        let builder = RecordBuilder::new(LineFormat::KeyField(path), true, defaults);
        let line = r#"{"user": {"id": 7}}"#;
        assert_eq!(built(&builder, piece(line)), expected(line, Some("7"), "n=1"));
        assert_eq!(built(&builder, piece("{}")), expected("{}", None, "n=1"));
        assert!(builder.build(piece("no json")).is_err());
    }

    #[test]
    fn a_json_record_has_its_own_key_or_the_default() {
        let defaults = defaults(Some("all"), vec![("n".into(), "1".into())]);
        let builder = RecordBuilder::new(LineFormat::Json, true, defaults);
        let open = Piece { unterminated: true, ..piece(r#"{"payload":"p","headers":{"m":"2"}}"#) };
        assert_eq!(built(&builder, open), expected("p", Some("all"), "m=2,n=1"));
        let own = built(&builder, piece(r#"{"payload":"p","key":"own"}"#));
        assert_eq!(own, expected("p", Some("own"), "n=1"));
        assert!(builder.build(piece("x")).is_err());
        assert!(builder.build(piece("[")).unwrap_err().contains("jq -c '.[]'"));
    }

    #[test]
    fn lines_with_fields_are_read_as_windows_saves_them_and_plain_lines_stay_as_they_are() {
        let keyed = LineFormat::Keyed(b",".to_vec());
        let builder = |format| RecordBuilder::new(format, true, RecordDefaults::default());
        assert_eq!(built(&builder(keyed.clone()), piece("\u{feff}k,v\r")), expected("v", Some("k"), ""));
        let object = piece("\u{feff}{\"id\":1}\r");
        let field = LineFormat::KeyField(vec!["id".into()]);
        assert_eq!(built(&builder(field.clone()), object), expected("{\"id\":1}", Some("1"), ""));
        for format in [keyed, field, LineFormat::Json] {
            for empty in ["", "\r", "  \r", "\u{feff}"] {
                assert!(builder(format.clone()).build(piece(empty)).unwrap().is_none(), "{empty:?}");
            }
        }
        let plain = builder(LineFormat::Payload);
        assert_eq!(built(&plain, piece("\u{feff}\r")), expected("\u{feff}\r", None, ""));
    }

    #[test]
    fn a_byte_that_is_not_utf8_is_named() {
        let builder = RecordBuilder::new(LineFormat::Json, true, RecordDefaults::default());
        let why =
            builder.build(Piece { payload: b"{\"payload\":\"a\xe9\"}", unterminated: false }).unwrap_err();
        assert!(why.contains("at character 14, the byte 0xe9 is not UTF-8"), "{why}");
    }

    #[test]
    fn the_event_time_is_given_for_all_or_read_from_each_record() {
        let line = r#"{"at":"2026-01-01T01:00:00+01:00","s":1.5,"ms":-1,"no":"soon"}"#;
        for (event_time, expected) in [
            ("1970-01-01T00:00:01Z", "event-time=1970-01-01T00:00:01.000000000Z,content-type=a/b"),
            ("at", "event-time=2026-01-01T00:00:00.000000000Z,content-type=a/b"),
            ("s", "event-time=1970-01-01T00:00:01.500000000Z,content-type=a/b"),
            ("ms{ms}", "event-time=1969-12-31T23:59:59.999000000Z,content-type=a/b"),
            ("none", "content-type=a/b"),
        ] {
            for format in [
                LineFormat::Payload,
                LineFormat::KeyField(vec!["none".into()]),
                LineFormat::Keyed(b"#".to_vec()),
            ] {
                assert_eq!(
                    built(&timed(format, event_time), piece(line)),
                    (line.into(), None, expected.into())
                );
            }
        }
        let builder = timed(LineFormat::Payload, "no");
        assert!(builder.build_with(piece(line), builder.line_times().as_mut()).is_err());
        let now = timed(LineFormat::Payload, "now");
        let first = built(&now, piece("x")).2;
        assert!(built(&now, piece("x")).2 >= first && first.starts_with("event-time=2"), "{first}");
    }

    #[test]
    fn event_time_and_type_of_a_json_record_override_the_defaults_and_these_the_logs_time() {
        for (line, expected) in [
            (r#"{"payload":"","event_time":"1970-01-01T00:00:02Z","content_type":"c/d"}"#, "02|c/d"),
            (r#"{"payload":"","headers":{"event-time":"1970-01-01T00:00:03Z"}}"#, "03|a/b"),
            (r#"{"payload":"","time":"1970-01-01T00:00:04Z"}"#, "01|a/b"),
        ] {
            let builder = timed(LineFormat::Json, "1970-01-01T00:00:01Z");
            let built = builder.build(piece(line)).unwrap().unwrap();
            let headers = netchan_proto::batch::record::Headers::decode(built.as_record().headers);
            let time = headers.event_time().unwrap().to_rfc3339();
            assert_eq!(format!("{}|{}", &time[17..19], headers.content_type().unwrap()), expected, "{line}");
        }
    }
}
