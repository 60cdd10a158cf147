//! Parses and prints times: `10m`, `1h30m`, RFC 3339, and the forms of `calendar`.
//!
//! A relative time stays relative, because the clock of the channel's node resolves `10m`, not the clock of this machine.

mod calendar;
pub(crate) mod format;
mod zones;

use std::io::Write;
use std::time::Duration;

use jiff::tz::TimeZone;
use jiff::{Span, SpanRelativeTo, ZonedDateTime};
use netchan_proto::Timestamp;

use self::format::TimeFormat;
use crate::error::{Error, ErrorKind};
use crate::field_path::FieldPath;

/// A time, absolute or relative to now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// This long before now.
    Ago(Duration),
    At(Timestamp),
}

impl When {
    /// The absolute time.
    pub fn at(self, now: Timestamp) -> Timestamp {
        match self {
            When::At(time) => time,
            When::Ago(ago) => {
                let ago = i64::try_from(ago.as_nanos()).unwrap_or(i64::MAX);
                Timestamp(now.0.saturating_sub(ago))
            }
        }
    }
}

/// The source of the event time of records. It is parsed from one of these texts:
///
/// - a time: `now`, `10m` before now, `2026-11-21T08:15:00Z`;
/// - a [`FieldPath`], with `{s}`, `{ms}`, `{us}` or `{ns}` after it for the unit of numbers;
/// - a format of `strptime`, such as `%Y-%m-%d %H:%M:%S`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EventTime {
    /// The same time for all records. A relative time is resolved when each record is sent.
    #[doc(hidden)]
    When(When),
    /// A field of the payload, which is a JSON object: its path, and the unit of a number in it.
    #[doc(hidden)]
    Field(Vec<String>, TimeUnit),
    /// The first time in this format that stands in the payload.
    #[doc(hidden)]
    InText(Box<TimeFormat>),
}

/// Unit of a number that counts from 1970: how many there are in a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeUnit(i64);

impl TimeUnit {
    /// Parses the value of `field`: RFC 3339, or a number with or without a fraction.
    ///
    /// # Errors
    /// The value is neither, or the number is too large for the unit.
    pub(crate) fn read(self, field: &str, value: &[u8]) -> Result<Timestamp, Error> {
        let value = String::from_utf8_lossy(value);
        if let Some(time) = self.number(&value) {
            return Ok(Timestamp(time));
        }
        let has_year = value.trim_start().bytes().take_while(u8::is_ascii_digit).count() >= 4;
        match parse(&value) {
            // A number has the unit that the user named.
            // `10:30` and `today` would get the day of sending.
            Ok(When::At(time)) if has_year && !value.bytes().all(|byte| byte.is_ascii_digit()) => Ok(time),
            _ => Err(match self.better_unit(&value) {
                Some((unit, suffix)) => Error::new(
                    ErrorKind::BadTime { meant: Some(format!("{field}{{{suffix}}}")) },
                    format!("{field}: {value} looks like {unit}"),
                ),
                None => Error::new(
                    ErrorKind::BadTime { meant: None },
                    format!(
                        "{field}: {value:?} is not a time: expected RFC 3339 (2026-11-21T08:15:00Z) or a number since 1970"
                    ),
                ),
            }),
        }
    }

    /// The smaller unit in which a number is a time of this century: its name, and its suffix.
    fn better_unit(self, text: &str) -> Option<(&'static str, &'static str)> {
        const CENTURY: std::ops::Range<i64> = 946_684_800_000_000_000..4_102_444_800_000_000_000;
        let units = [
            (1_000, "milliseconds", "ms"),
            (1_000_000, "microseconds", "us"),
            (1_000_000_000, "nanoseconds", "ns"),
        ];
        let found = units.into_iter().find(|&(unit, ..)| {
            unit > self.0 && TimeUnit(unit).number(text).is_some_and(|time| CENTURY.contains(&time))
        });
        found.map(|(_, name, suffix)| (name, suffix))
    }

    fn number(self, text: &str) -> Option<i64> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
        let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        if !digits(whole.strip_prefix('-').unwrap_or(whole)) || !digits(fraction) {
            return None;
        }
        // Nanoseconds need at most 9 digits.
        let fraction = format!("{fraction:0<18}");
        let one = i128::from(1_000_000_000 / self.0);
        let part = fraction[..18].parse::<i128>().ok()? * one / 1_000_000_000_000_000_000;
        let part = if whole.starts_with('-') { -part } else { part };
        i64::try_from(whole.parse::<i128>().ok()?.checked_mul(one)? + part).ok()
    }
}

impl std::str::FromStr for EventTime {
    type Err = Error;

    fn from_str(text: &str) -> Result<EventTime, Error> {
        if text.contains('%') {
            return Ok(EventTime::InText(Box::new(TimeFormat::new(text)?)));
        }
        let time = parse(text);
        if let Ok(when) = time {
            return Ok(EventTime::When(when));
        }
        if let (true, Err(error)) = (text.is_empty() || text.starts_with(|c: char| c.is_ascii_digit()), time)
        {
            return Err(error.into());
        }
        let (path, unit) = match text.split_once('{') {
            None => (text, 1),
            Some((path, "s}")) => (path, 1),
            Some((path, "ms}")) => (path, 1_000),
            Some((path, "us}")) => (path, 1_000_000),
            Some((path, "ns}")) => (path, 1_000_000_000),
            Some((_, other)) => {
                return Err(
                    format!("unknown unit {{{other}: expected {{s}}, {{ms}}, {{us}} or {{ns}}").into()
                );
            }
        };
        Ok(EventTime::Field(path.parse::<FieldPath>()?.0, TimeUnit(unit)))
    }
}

/// The time on this machine's clock.
pub fn now() -> Timestamp {
    Timestamp(nanos(jiff::Timestamp::now()).unwrap_or(i64::MAX))
}

/// Nanoseconds since 1970, if they fit an `i64` (the years 1677 to 2262).
fn nanos(time: jiff::Timestamp) -> Option<i64> {
    i64::try_from(time.as_nanosecond()).ok()
}

/// Parses a time: `now`, a duration before now (`1h` or `-1h`), a number since 1970, or a date or time of day, which may have a zone. Without a
/// zone it is local time.
///
/// # Errors
/// The text is not a time; the message shows valid ones.
pub fn parse(text: &str) -> Result<When, String> {
    parse_at(text, &ZonedDateTime::now())
}

/// Parses a duration before now. `None` if the text does not look like one.
///
/// # Errors
/// It looks like a duration, but is not a valid one.
pub fn parse_duration(text: &str) -> Result<Option<Duration>, String> {
    if text == "now" {
        return Ok(Some(Duration::ZERO));
    }
    // As for journalctl, -1h is an hour ago.
    let length = text.strip_prefix('-').unwrap_or(text);
    if (1..10).contains(&length.len()) && length.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(format!("add a unit: {length}d (days), {length}h, {length}m or {length}s"));
    }
    // With a colon it could be a duration for the parser, but people mean the time of day.
    if !text.contains(':')
        && let Ok(span) = length.trim_end_matches("ago").trim_end().parse::<Span>()
    {
        if text.starts_with('+') {
            return Err("a duration counts back from now, and cannot have a +".into());
        }
        if span.get_years() != 0 || span.get_months() != 0 {
            return Err("the length of a month or a year varies: use days".into());
        }
        let length =
            span.to_duration(SpanRelativeTo::days_are_24_hours()).map_err(|error| error.to_string())?;
        return Duration::try_from(length).map(Some).map_err(|_| "a duration cannot be negative".into());
    }
    Ok(None)
}

/// Like [`parse`], at the time `now`, whose zone is that of times without one.
fn parse_at(text: &str, now: &ZonedDateTime) -> Result<When, String> {
    let text = text.trim();
    if let Some(ago) = parse_duration(text)? {
        return Ok(When::Ago(ago));
    }
    // As in filters and in headers.
    if let Some(time) = Timestamp::from_rfc3339(text) {
        return Ok(When::At(time));
    }
    if text.rsplit_once('.').is_some_and(|(_, rest)| rest.bytes().take_while(u8::is_ascii_digit).count() > 9)
    {
        return Err("a second has at most nine decimal places".into());
    }
    // A leap second counts as the first second of the next minute. jiff takes it for the second before.
    let is_leap = text
        .split([' ', 'T', 't'])
        .nth(1)
        .and_then(|time| time.split(':').nth(2))
        .is_some_and(|second| second.starts_with("60"));
    let time = text.parse::<jiff::Timestamp>().ok().or_else(|| calendar::parse(text, now)).ok_or(
        "expected a duration (10m, 1h30m, 2d), a date or a time (yesterday, 08:15, 2026-11-21, '2026-11-21 08:15'), RFC 3339 \
         (2026-11-21T08:15:00Z) or a number since 1970",
    )?;
    nanos(time)
        .map(|time| When::At(Timestamp(time).plus_nanos(if is_leap { 1_000_000_000 } else { 0 })))
        .ok_or_else(|| "the year must be between 1677 and 2262".into())
}

/// A time that the user gave, in the local zone.
pub fn in_message(time: Timestamp) -> String {
    strftime(time, "%F %T%.f %Z").unwrap_or_default()
}

/// The longest text that is tried as a time.
const MAX_TIME: usize = 80;

/// Parses the longest time with which `text` begins. Returns how many bytes it takes, too.
pub fn at_start(text: &str, now: &ZonedDateTime) -> Option<(usize, When)> {
    let is_end = |c: char| matches!(c, '(' | ')' | ',' | '\'' | '"' | '<' | '>' | '=' | '!' | '\n');
    let end = text.find(is_end).unwrap_or(text.len());
    let between = |c: char| c.is_whitespace() || matches!(c, '+' | '-');
    let ends = text[..end].match_indices(between).map(|(at, _)| at).take_while(|at| *at <= MAX_TIME);
    let mut ends: Vec<usize> = ends.chain([end]).filter(|end| (1..=MAX_TIME).contains(end)).collect();
    ends.reverse();
    ends.into_iter().find_map(|end| {
        let word = text[..end].trim_end();
        parse_at(word, now).ok().map(|when| (word.len(), when))
    })
}

/// The time as a timestamp. `None` if its year is before 1677 or after 2262.
pub fn from_jiff(time: jiff::Timestamp) -> Option<Timestamp> {
    nanos(time).map(Timestamp)
}

/// The time of `now` as a timestamp.
pub fn timestamp(now: &ZonedDateTime) -> Timestamp {
    Timestamp(nanos(now.timestamp()).unwrap_or(i64::MAX))
}

/// The time as RFC 3339 in UTC, always with nine digits after the second.
pub fn rfc3339(time: Timestamp) -> String {
    match jiff::Timestamp::from_nanosecond(i128::from(time.0)) {
        Ok(time) => time.strftime("%Y-%m-%dT%H:%M:%S.%9fZ").to_string(),
        Err(_) => time.0.to_string(),
    }
}

/// Prints times as RFC 3339, like [`rfc3339`], but formats each second only once.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clock {
    second: Option<i64>,
    text: String,
}

impl Clock {
    /// Appends the time to `out`.
    pub(crate) fn push(&mut self, out: &mut Vec<u8>, time: Timestamp) {
        let (second, nanos) = (time.0.div_euclid(1_000_000_000), time.0.rem_euclid(1_000_000_000));
        if self.second != Some(second) {
            // The first second of the range begins before it; its times are formatted whole.
            self.text = time.0.checked_sub(nanos).map_or_else(String::new, |whole| rfc3339(Timestamp(whole)));
            self.second = Some(second);
        }
        match self.text.strip_suffix("000000000Z") {
            Some(text) => {
                out.extend_from_slice(text.as_bytes());
                let _ = write!(out, "{nanos:09}Z");
            }
            None => out.extend_from_slice(rfc3339(time).as_bytes()),
        }
    }
}

/// The local time in a `strftime` format. `None` if the format is invalid.
pub fn strftime(time: Timestamp, form: &str) -> Option<String> {
    let time = jiff::Timestamp::from_nanosecond(i128::from(time.0)).ok()?;
    jiff::fmt::strtime::format(form, &time.to_zoned_datetime(TimeZone::system())).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<When, String> {
        parse_at(text, &ZonedDateTime::now().with_time_zone(TimeZone::fixed(jiff::tz::offset(2))))
    }

    #[test]
    fn event_time_is_a_time_or_a_field() {
        let read = |text: &str| text.parse::<EventTime>();
        assert_eq!(read("now"), Ok(EventTime::When(When::Ago(Duration::ZERO))));
        assert_eq!(read("10m"), Ok(EventTime::When(When::Ago(Duration::from_secs(600)))));
        assert_eq!(read("a.b{us}"), Ok(EventTime::Field(vec!["a".into(), "b".into()], TimeUnit(1_000_000))));
        for bad in ["", "2026-13-01", "a{m}", "a{ms", "a..b", "{ms}"] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_field_holds_rfc3339_or_a_number_in_its_unit() {
        for (text, unit, expected) in [
            ("0", 1, Some(0)),
            ("-1.5", 1, Some(-1_500_000_000)),
            ("1767225600.123456789", 1, Some(1_767_225_600_123_456_789)),
            ("1767225600123.25", 1_000, Some(1_767_225_600_123_250_000)),
            ("7", 1_000_000_000, Some(7)),
            ("2026-01-01T00:00:00Z", 1_000, Some(1_767_225_600_000_000_000)),
            ("9223372036", 1, Some(9_223_372_036_000_000_000)),
            ("9223372037", 1, None),
            ("99999999999999999999999999999999999999999999", 1, None),
            ("1e3", 1, None),
            ("", 1, None),
            ("-", 1, None),
            ("10m", 1, None),
            ("soon", 1, None),
        ] {
            let found = TimeUnit(unit).read("at", text.as_bytes()).ok();
            assert_eq!(found, expected.map(Timestamp), "{text} {unit}");
        }
    }

    #[test]
    fn a_number_in_a_smaller_unit_is_an_error_that_names_the_unit() {
        for (text, unit, hint) in [
            ("1767225600123", 1, "ts{ms}"),
            ("1767225600123456", 1, "ts{us}"),
            ("1767225600123456", 1_000, "ts{us}"),
            ("1767225600123456789", 1_000, "ts{ns}"),
        ] {
            let error = TimeUnit(unit).read("ts", text.as_bytes()).unwrap_err();
            assert_eq!(error.kind(), &ErrorKind::BadTime { meant: Some(hint.into()) });
        }
    }

    #[test]
    fn a_number_without_a_unit_is_an_error_that_shows_units() {
        assert!(read("30").unwrap_err().starts_with("add a unit: 30d"));
    }

    #[test]
    fn a_duration_is_a_time_before_now() {
        for (text, seconds) in [
            ("10m", 600),
            ("1h30m", 5400),
            ("90s", 90),
            ("2d", 172_800),
            ("1w", 604_800),
            ("now", 0),
            ("5m ago", 300),
            ("-5m", 300),
            ("-1h30m", 5400),
        ] {
            assert_eq!(read(text), Ok(When::Ago(Duration::from_secs(seconds))), "{text}");
        }
        assert_eq!(read("250ms"), Ok(When::Ago(Duration::from_millis(250))));
    }

    #[test]
    fn a_date_without_a_zone_is_local_time() {
        let at = |text: &str| Ok(When::At(Timestamp(nanos(text.parse().unwrap()).unwrap())));
        assert_eq!(read("2026-11-21T08:15:00.123456789Z"), at("2026-11-21T08:15:00.123456789Z"));
        assert_eq!(read("2026-11-21T08:15:00+02:00"), at("2026-11-21T06:15:00Z"));
        assert_eq!(read("2026-11-21T08:15"), at("2026-11-21T06:15:00Z"));
        assert_eq!(read("2026-11-21 08:15:00"), at("2026-11-21T06:15:00Z"));
        assert_eq!(read("2026-11-21"), at("2026-11-20T22:00:00Z"));
        assert_eq!(read("00:30:00"), read("00:30"));
        assert!(matches!(read("00:30:00"), Ok(When::At(_))), "not a duration");
    }

    #[test]
    fn times_mean_the_same_as_in_filters() {
        for text in ["2016-12-31T23:59:60Z", "2016-12-31T23:59:60.5Z", "2026-01-01T00:00:00.123456789+01:00"]
        {
            assert_eq!(read(text), Ok(When::At(Timestamp::from_rfc3339(text).unwrap())), "{text}");
        }
        assert_eq!(read("2017-01-01 01:59:60"), read("2017-01-01 02:00:00"));
        for text in ["2026-01-01T00:00:00.1234567891Z", "2026-01-01T00:00:00.1234567891"] {
            assert!(read(text).unwrap_err().contains("nine decimal places"), "{text}");
            assert_eq!(Timestamp::from_rfc3339(text), None);
        }
    }

    #[test]
    fn an_invalid_time_is_an_error() {
        for text in
            ["", "soon", "10", "2026-13-01", "+5m", "--5m", "-30", "1y", "2mo", "9999-01-01T00:00:00Z"]
        {
            assert!(read(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_printed_time_parses_to_the_same_nanosecond() {
        for nanos in [0, 1, 1_795_245_300_123_456_789, -1, 1_795_245_300_000_000_000] {
            let text = rfc3339(Timestamp(nanos));
            assert_eq!(read(&text), Ok(When::At(Timestamp(nanos))), "{text}");
        }
        assert_eq!(rfc3339(Timestamp(0)), "1970-01-01T00:00:00.000000000Z");
    }
    #[test]
    fn a_clock_prints_the_same_as_rfc3339() {
        let mut clock = Clock::default();
        for nanos in [0, 1, 999_999_999, 1_000_000_000, -1, i64::MIN, i64::MAX, 1_795_245_300_123_456_789] {
            let mut out = Vec::new();
            clock.push(&mut out, Timestamp(nanos));
            assert_eq!(String::from_utf8(out).unwrap(), rfc3339(Timestamp(nanos)));
        }
    }
}
