//! Gives lines the times that stand in them, as the header `event-time`.
//!
//! A line without a time, such as one of a stack trace, gets that of the line before. So does an indented one that only quotes a time.

use std::borrow::Cow;

use jiff::tz::TimeZone;
use netchan_proto::{AsRecord, NewRecord, Record, Timestamp};

use crate::error::Error;
use crate::headers::TIME_INHERITED;
use crate::json;
use crate::split::{FirstLine, Split};
use crate::time::format::{Known, TimeFormat};
use crate::time::{self, Clock, TimeUnit};
use crate::warning::Warning;

/// Nanoseconds by which the clock of a writer may be ahead.
const AHEAD: i64 = 300_000_000_000;
/// Nanoseconds by which the lines of a log may be out of order, as at the end of summer time.
const BEHIND: i64 = 2 * 3_600_000_000_000;
/// Nanoseconds of a difference that no mix of time zones explains.
const DAY: i64 = 86_400_000_000_000;
/// As many lines without a time, one after the other, are no stack trace: the log may have another format.
const MANY: u64 = 1_000;
/// The times of a clock that was not set, and of seconds that are read as a smaller unit, in nanoseconds.
#[doc(hidden)]
pub const YEAR_1970: std::ops::Range<i64> = 0..365 * 86_400 * 1_000_000_000;
/// The length of a time in a header.
const HEADER_TIME: usize = "2026-01-02T03:04:05.123456789Z".len();

/// The times of one file's lines.
#[derive(Debug)]
pub struct LineTimes {
    place: Place,
    /// A field with another value than a time counts as missing.
    allows_bad: bool,
    /// The fields are columns of CSV.
    has_columns: bool,
    /// For records of several lines: the pattern, and whether it has matched yet.
    first_line: Option<(FirstLine, bool)>,
    /// The time of the line before.
    last: Option<Timestamp>,
    /// The encoded headers of a record with the time `in_headers`.
    headers: Vec<u8>,
    /// Where the headers after the time begin.
    others_at: usize,
    in_headers: Option<Timestamp>,
    clock: Clock,
    text: Vec<u8>,
    counts: Counts,
    /// Lines without a time since the last one that had one.
    run: u64,
    /// A warning was given that a time may be wrong.
    has_doubted: bool,
    /// A time in the text had no zone after it.
    has_lacked_zone: bool,
    /// No earlier time is in the future, or one was reported.
    latest: Timestamp,
    warning: Option<Warning>,
}

/// Where the time stands in a line.
#[derive(Debug)]
enum Place {
    /// `unindented` is the time of the last line that was not indented.
    InText {
        format: Box<TimeFormat>,
        zone: TimeZone,
        known: Known,
        unindented: Option<Timestamp>,
    },
    Field {
        path: Vec<String>,
        unit: TimeUnit,
    },
}

/// How many lines had which time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct Counts {
    /// Their own.
    pub own: u64,
    /// That of the line before.
    pub before: u64,
    /// None.
    pub none: u64,
}

impl LineTimes {
    /// Times in this format, wherever they stand.
    pub(crate) fn in_text(format: Box<TimeFormat>) -> LineTimes {
        LineTimes::new(Place::InText {
            format,
            zone: TimeZone::system(),
            known: Known::default(),
            unindented: None,
        })
    }

    /// Times in the field at this path, of lines that are JSON objects.
    pub(crate) fn in_field(path: Vec<String>, unit: TimeUnit) -> LineTimes {
        LineTimes::new(Place::Field { path, unit })
    }

    /// Sets whether a field with another value than a time counts as missing.
    pub(crate) fn allowing_bad(self, allows_bad: bool) -> LineTimes {
        LineTimes { allows_bad, ..self }
    }

    /// Sets how records begin: the late rest of a stack trace has the time of its entry, whatever it quotes.
    pub fn split_by(self, split: &Split) -> LineTimes {
        match (split, &self.place) {
            (Split::Before(first), Place::InText { .. }) => {
                LineTimes { first_line: Some((first.clone(), false)), ..self }
            }
            _ => LineTimes { has_columns: split.is_rows(), ..self },
        }
    }

    /// Returns whether a record continues the one before.
    fn is_rest(&mut self, record: &[u8]) -> bool {
        let Some((first, has_matched)) = &mut self.first_line else { return false };
        let begins = first.begins(record);
        *has_matched |= begins;
        *has_matched && !begins
    }

    fn new(place: Place) -> LineTimes {
        let headers = NewRecord::default().event_time(Timestamp(0)).as_record().headers.to_vec();
        LineTimes {
            place,
            allows_bad: false,
            has_columns: false,
            first_line: None,
            last: None,
            others_at: headers.len(),
            headers,
            in_headers: None,
            clock: Clock::default(),
            text: Vec::new(),
            counts: Counts::default(),
            run: 0,
            has_doubted: false,
            has_lacked_zone: false,
            latest: Timestamp::MIN,
            warning: None,
        }
    }

    /// Begins with the lines after `before`, which were sent earlier; nothing if it is another file.
    #[doc(hidden)]
    pub fn begin(&mut self, before: &[u8]) {
        if let Place::InText { unindented, .. } = &mut self.place {
            *unindented = None;
        }
        self.first_line.iter_mut().for_each(|(_, has_matched)| *has_matched = false);
        self.last = before.split(|byte| *byte == b'\n').fold(None, |last, line| match self.is_rest(line) {
            true if last.is_some() => last,
            _ => self.find(line).ok().flatten().filter(|time| self.is_handed_on(*time)).or(last),
        });
        self.run = 0;
    }

    /// Passes over a line that is not sent, and begins with `head`. Its stack trace is to have its time.
    #[doc(hidden)]
    pub fn pass(&mut self, head: &[u8]) {
        if matches!(self.place, Place::InText { .. }) && !self.is_rest(head) {
            self.last = self.find(head).ok().flatten().or(self.last);
        }
    }

    #[doc(hidden)]
    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// Takes the warning about the last line.
    #[inline]
    pub fn take_warning(&mut self) -> Option<Warning> {
        self.warning.take()
    }

    /// The time of the next line: the first that stands in it, or else that of the line before.
    ///
    /// # Errors
    /// The field has another value than a time.
    pub(crate) fn next(&mut self, line: &[u8]) -> Result<Option<Timestamp>, Error> {
        if self.is_rest(line) && self.last.is_some() {
            return Ok(self.last);
        }
        let (found, garbled) = match self.find(line) {
            Err(why) if self.allows_bad => (None, Some(why)),
            Err(why) => return Err(why),
            Ok(found) => (found, None),
        };
        if let Some(time) = found {
            self.counts.own += 1;
            if let Place::Field { path, .. } = &self.place
                && YEAR_1970.contains(&time.0)
                && !std::mem::replace(&mut self.has_doubted, true)
            {
                self.warning = Some(Warning::TimeIn1970 { time, field: path.join(".") });
            }
            if time > self.latest {
                self.latest = time::now().plus_nanos(AHEAD);
                if time > self.latest {
                    self.latest = Timestamp(i64::MAX);
                    self.warning = Some(Warning::TimeInFuture(time));
                }
            }
            if let Place::InText { known, .. } = &self.place {
                if known.has_zone() && self.has_lacked_zone && !std::mem::replace(&mut self.has_doubted, true)
                {
                    self.warning = Some(Warning::UnexpectedZone(time));
                }
                self.has_lacked_zone |= !known.has_zone();
            }
            if let Place::InText { known, .. } = &self.place
                && let Some(zone) = known.unclear_zone()
                && !std::mem::replace(&mut self.has_doubted, true)
            {
                self.warning = Some(Warning::UnknownZone(zone.to_owned()));
            }
            if matches!(self.place, Place::InText { .. })
                && self.last.is_some_and(|last| time < last.plus_nanos(-DAY) && is_plausible(last))
            {
                self.warning
                    .get_or_insert(Warning::TimeGoesBack { time, may_be_quoted: self.first_line.is_none() });
            }
            if self.is_handed_on(time) {
                self.last = Some(time);
            }
            self.run = 0;
            return Ok(Some(time));
        }
        self.run += 1;
        let is_first = if self.last.is_some() {
            self.counts.before += 1;
            self.counts.before == 1
        } else {
            self.counts.none += 1;
            self.run == 1
        };
        let without_time = |why| match self.last {
            Some(_) => Warning::TimeInherited { why, is_marked: self.is_inherited() },
            None => Warning::NoTime { why },
        };
        if let Some(why) = garbled {
            self.warning = Some(without_time(why));
        } else if is_first || self.last.is_some() && self.run == MANY {
            let missing = match &self.place {
                Place::InText { format, .. } => format!("no time in the format '{}'", format.text()),
                Place::Field { path, .. } if self.has_columns => {
                    format!("no time in the column '{}'", path.join("."))
                }
                Place::Field { .. } if is_first && line.trim_ascii().is_empty() => "the line is empty".into(),
                Place::Field { path, .. } => {
                    match json::at_path(String::from_utf8_lossy(line).as_bytes(), &[]) {
                        Err(why) if is_first => {
                            format!("no JSON object with a field '{}' ({why})", path.join("."))
                        }
                        _ => format!("no field '{}'", path.join(".")),
                    }
                }
            };
            self.warning = Some(match is_first {
                true => without_time(missing.into()),
                false => Warning::ManyWithoutTime { lines: MANY, why: missing.into() },
            });
        }
        Ok(self.last)
    }

    /// The encoded headers of the next line: its time, and the `others`.
    ///
    /// # Errors
    /// The field has another value than a time.
    #[inline]
    pub(crate) fn next_headers<'a>(&'a mut self, line: &[u8], others: &'a [u8]) -> Result<&'a [u8], Error> {
        let Some(time) = self.next(line)? else { return Ok(others) };
        let marked = self
            .is_inherited()
            .then(|| [others, NewRecord::default().header(TIME_INHERITED, "").as_record().headers].concat());
        let others = marked.as_deref().unwrap_or(others);
        if self.in_headers != Some(time) || self.headers[self.others_at..] != *others {
            self.set_headers(time, others);
        }
        Ok(&self.headers)
    }

    /// Returns whether the last line lacked the field, and got the time of an earlier one.
    #[inline]
    pub(crate) fn is_inherited(&self) -> bool {
        self.run > 0 && self.last.is_some() && matches!(self.place, Place::Field { .. })
    }

    /// Returns whether later lines without a time get this one. The lines of a stack trace stay with their entry, but one reading's wrong clock is not
    /// to spoil the next.
    #[inline]
    fn is_handed_on(&self, time: Timestamp) -> bool {
        // `latest` spares a look at the clock, until a time was in the future.
        let is_known =
            time <= self.latest && self.latest != Timestamp(i64::MAX) && !YEAR_1970.contains(&time.0);
        matches!(self.place, Place::InText { .. }) || is_known || is_plausible(time)
    }

    fn set_headers(&mut self, time: Timestamp, others: &[u8]) {
        let end = self.others_at;
        self.headers.truncate(end);
        self.headers.extend_from_slice(others);
        self.text.clear();
        self.clock.push(&mut self.text, time);
        self.headers[end - HEADER_TIME..end].copy_from_slice(&self.text);
        self.in_headers = Some(time);
    }

    fn find(&mut self, line: &[u8]) -> Result<Option<Timestamp>, Error> {
        let (format, zone, known, unindented) = match &mut self.place {
            Place::InText { format, zone, known, unindented } => (format, zone, known, unindented),
            Place::Field { path, unit } => {
                // A line that is no JSON, such as one of a stack trace, has no such field.
                let field_of = |line: &[u8]| {
                    let in_other_case =
                        || json::at_path(line, &[json::name_in_any_case(line, path)?]).ok().flatten();
                    json::at_path(line, path).map(|text| text.or_else(in_other_case))
                };
                // As for a filter, another encoding in other fields does not matter.
                let text = field_of(line).or_else(|error| match String::from_utf8_lossy(line) {
                    Cow::Borrowed(_) => Err(error),
                    Cow::Owned(line) => field_of(line.as_bytes()),
                });
                let text = text.ok().flatten();
                let text = text.filter(|text| !text.is_empty());
                return text.map(|text| unit.read(&path.join("."), &text)).transpose();
            }
        };
        let mut from = 0;
        while let Some(at) = format.next_start(line, from) {
            if let Some(time) = format.parse(&line[at..], zone, known) {
                let time = time::from_jiff(time);
                let is_far = |(time, last): (Timestamp, Timestamp)| {
                    let latest = time::now().plus_nanos(AHEAD);
                    last <= latest && (time < last.plus_nanos(-BEHIND) || time > latest)
                };
                if !line.first().is_some_and(u8::is_ascii_whitespace) && !line[..at].contains(&b'\n') {
                    *unindented = time;
                } else if !line[..at].trim_ascii().is_empty() && time.zip(*unindented).is_some_and(is_far) {
                    return Ok(None);
                } else if unindented.is_none()
                    && line[..at].contains(&b'\n')
                    && !std::mem::replace(&mut self.has_doubted, true)
                {
                    self.warning = Some(Warning::TimeOfLaterLine);
                }
                return Ok(time);
            }
            from = at + 1;
        }
        Ok(None)
    }
}

/// The event time of a received record, unless it is only that of an earlier line, or further ahead than a wrong time zone explains.
#[doc(hidden)]
pub fn own_time(record: &Record) -> Option<Timestamp> {
    let latest = record.timestamp.plus_nanos(DAY);
    record.event_time().filter(|time| *time <= latest && record.headers().get(TIME_INHERITED).is_none())
}

/// Returns whether a time is neither in the future, nor that of a clock which was not set.
fn is_plausible(time: Timestamp) -> bool {
    !YEAR_1970.contains(&time.0) && time <= time::now().plus_nanos(AHEAD)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::EventTime;

    fn times(format: &str) -> LineTimes {
        let format = Box::new(TimeFormat::new(format).unwrap());
        LineTimes::new(Place::InText {
            format,
            zone: TimeZone::UTC,
            known: Known::default(),
            unindented: None,
        })
    }

    #[test]
    fn a_line_without_a_time_gets_that_of_the_line_before() {
        let mut times = times("%Y-%m-%d %H:%M:%S");
        let lines = [
            ("# log", None),
            ("2026-01-01 00:00:01 a", Some(1)),
            (" at Main.java:12", Some(1)),
            ("2026-01-01 00:00:01 b", Some(1)),
            ("2026-01-01 00:00:01", Some(1)),
            ("2026-01-01 00:00:02 c", Some(2)),
        ];
        for (line, second) in lines {
            let expected = second.map(|second| Timestamp(1_767_225_600_000_000_000 + second * 1_000_000_000));
            assert_eq!(times.next(line.as_bytes()).unwrap(), expected, "{line}");
            assert_eq!(times.take_warning().is_some(), line == "# log" || line.starts_with(" at"));
        }
        assert_eq!(times.counts(), Counts { own: 4, before: 1, none: 1 });
        times.begin(b"");
        assert_eq!(times.next(b"another file").unwrap(), None);
        times.begin(b"2026-01-01 00:00:01 a\n2026-01-01 00:00:02 b\n at c\n");
        assert_eq!(times.next(b" at d").unwrap(), Some(Timestamp(1_767_225_602_000_000_000)));
    }

    #[test]
    fn the_time_is_read_beside_a_field_in_latin_1_and_broken_json_is_named() {
        let Ok(EventTime::Field(path, unit)) = "ts".parse() else { panic!() };
        let mut times = LineTimes::in_field(path, unit);
        let time = times.next(b"{\"ts\":1767225600,\"unit\":\"\xb0C\"}").unwrap();
        assert_eq!((time, times.take_warning()), (Some(Timestamp(1_767_225_600_000_000_000)), None));
        times.next(br#"{"ts":1767225601,"celsius":022}"#).unwrap();
        let Some(Warning::TimeInherited { why, .. }) = times.take_warning() else { panic!() };
        assert!(why.to_string().contains("invalid number"));
    }

    #[test]
    fn a_line_that_is_no_json_or_lacks_the_field_gets_the_time_of_the_line_before() {
        let Ok(EventTime::Field(path, unit)) = "at.s".parse() else { panic!() };
        let mut times = LineTimes::in_field(path, unit);
        for (line, second) in [
            ("starting", None),
            ("{\"at\":{\"s\":1767225601}}", Some(1)),
            ("panicked at main.rs:7", Some(1)),
            ("{\"level\":\"info\"}", Some(1)),
            ("{\"at\":{\"s\":\"2026-01-01T00:00:02Z\"}}", Some(2)),
        ] {
            let expected = second.map(|second| Timestamp((1_767_225_600 + second) * 1_000_000_000));
            assert_eq!(times.next(line.as_bytes()).unwrap(), expected, "{line}");
        }
        assert_eq!(times.counts(), Counts { own: 2, before: 2, none: 1 });
        for time in ["soon", "today", "10:30"] {
            assert!(times.next(format!(r#"{{"at":{{"s":"{time}"}}}}"#).as_bytes()).is_err(), "{time}");
        }
    }

    #[test]
    fn an_entry_without_a_time_does_not_get_one_that_its_stack_trace_quotes() {
        let mut times = times("%Y-%m-%d %H:%M:%S");
        let first = times.next(b"2026-01-01 00:00:01 a").unwrap();
        assert_eq!(times.next(b"2026-01-01T00:00:02 b\nError: expired 2025-11-01 09:00:00").unwrap(), first);
        assert!(times.take_warning().is_some());
    }

    #[test]
    fn an_entry_after_nul_bytes_has_its_own_time() {
        let split = Split::Before(regex::bytes::Regex::new("^2").unwrap().into());
        let mut times = times("%Y-%m-%d %H:%M:%S").split_by(&split);
        assert!(
            times.next(b"2026-01-01 00:00:01 a").unwrap()
                < times.next(b"\0\x002026-01-01 00:00:02 b").unwrap()
        );
    }

    #[test]
    fn no_zone_follows_a_format_that_ends_with_a_space() {
        let mut times = times("%Y-%m-%d %H:%M:%S ");
        for rest in ["a", "EST b", "-1000 EUR"] {
            let time = times.next(format!("2026-01-01 00:00:00 {rest}").as_bytes()).unwrap();
            assert_eq!(time, Some(Timestamp(1_767_225_600_000_000_000)), "{rest}");
        }
    }

    #[test]
    fn a_reading_without_a_time_gets_none_from_a_wrong_clock() {
        let Ok(EventTime::Field(path, unit)) = "t".parse() else { panic!() };
        let mut times = LineTimes::in_field(path, unit);
        times.next(br#"{"t":5}"#).unwrap();
        assert_eq!(times.next(b"{}").unwrap(), None);
        let good = times.next(br#"{"t":1767225600}"#).unwrap();
        for wrong in [r#"{"t":5}"#, r#"{"t":4102444800}"#] {
            assert_ne!(times.next(wrong.as_bytes()).unwrap(), good);
            assert_eq!(times.next(b"{}").unwrap(), good, "after {wrong}");
        }
    }

    #[test]
    fn a_time_that_goes_on_is_not_taken_for_the_one_before() {
        let mut times = times("%d/%m/%Y %H");
        for (line, hour) in
            [("1/1/2026 1 a", 1), ("1/1/2026 12 a", 12), ("1/1/2026 1 b", 1), ("1/1/2026 1", 1)]
        {
            let expected = Timestamp(1_767_225_600_000_000_000 + hour * 3_600_000_000_000);
            assert_eq!(times.next(line.as_bytes()).unwrap(), Some(expected), "{line}");
        }
    }

    #[test]
    fn the_first_line_without_a_time_and_many_in_a_row_are_reported_once() {
        let mut times = times("%Y-%m-%d %H:%M:%S");
        times.next(b"2026-01-01 00:00:01 a").unwrap();
        let warnings = (0..5 * MANY).filter(|_| {
            times.next(b"x").unwrap();
            times.take_warning().is_some()
        });
        assert_eq!(warnings.count(), 2);
    }

    #[test]
    fn headers_are_those_of_a_record_with_this_event_time() {
        let mut times = times("%s%.f");
        for (line, nanos, value) in [
            ("1767225600.5", 500_000_000, "1"),
            ("1767225600.25", 250_000_000, "1"),
            ("1767225600.25", 250_000_000, "22"),
            ("1767225601", 1_000_000_000, "3"),
        ] {
            let others = NewRecord::default().header("a", value);
            let expected = NewRecord::default()
                .event_time(Timestamp(1_767_225_600_000_000_000 + nanos))
                .header("a", value);
            let headers = times.next_headers(line.as_bytes(), others.as_record().headers).unwrap();
            assert_eq!(headers, expected.as_record().headers, "{line}");
        }
    }
}
