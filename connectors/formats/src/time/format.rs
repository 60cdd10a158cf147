//! Finds times in text by a format of `strptime`, such as `%Y-%m-%d %H:%M:%S`.
//!
//! jiff parses a time at a given place. Logs have millions of lines with numbers in them, so that a simple [shape](Part) of the format
//! selects the places that are worth it.

use jiff::civil::Date;
use jiff::fmt::strtime::{self, BrokenDownTime};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp, ToSpan, ZonedDateTime};

use super::zones::Zone;

/// A time without its year is the last one that is at most this far ahead: it may have another zone.
const YEAR_AHEAD: SignedDuration = SignedDuration::from_hours(24);
/// The same for a time without a date.
const DAY_AHEAD: SignedDuration = SignedDuration::from_mins(1);
/// Years that are tried: 29 February exists every four years, most often.
const YEARS: i16 = 8;

/// A format with at least a time of day or a date.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeFormat {
    text: String,
    /// The format up to the whole second, if a fraction and a zone end it.
    format: String,
    fraction: Option<Fraction>,
    /// A zone is last. It may have more forms than jiff reads.
    has_zone: bool,
    /// It ends with a space, after which comes the message, and no zone.
    is_local: bool,
    shape: Vec<Part>,
}

/// The decimal places of a second at the end of a format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fraction {
    /// `%f`: digits.
    Digits,
    /// `%.f`: a point and digits, or nothing.
    Point,
}

/// The last text that was parsed up to the whole second. The next lines of a log often have the same.
#[derive(Clone, Debug, Default)]
pub(crate) struct Known {
    text: Vec<u8>,
    zone: Zone,
    time: Timestamp,
}

impl Known {
    /// Returns whether a zone followed it.
    pub(crate) fn has_zone(&self) -> bool {
        self.zone != Zone::default()
    }

    /// The name of its zone, if that does not tell the offset.
    pub(crate) fn unclear_zone(&self) -> Option<&str> {
        if let Zone::Unclear(name) = &self.zone { Some(name) } else { None }
    }
}

/// A part of the shape that each text in the format has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    /// At least one digit. Spaces may stand before.
    Digits,
    /// At least one letter.
    Letters,
    /// Any amount of white space.
    Space,
    Byte(u8),
}

impl TimeFormat {
    /// Checks the format by a time that is printed and read in it.
    ///
    /// # Errors
    /// Says what is wrong.
    pub(crate) fn new(text: &str) -> Result<TimeFormat, String> {
        let (text, is_local) = (text.trim(), text.ends_with(' '));
        // People write a Z for that of the text, which is not local time.
        let zone = ["%z", "%:z", "%Z", "Z"].into_iter().find_map(|zone| text.strip_suffix(zone));
        let whole = zone.unwrap_or(text).trim_end();
        let (format, fraction) = without_fraction(whole);
        let mut shape = Vec::new();
        add_parts(&mut shape, format.as_bytes());
        let (text, format) = (text.to_owned(), format.to_owned());
        let format = TimeFormat { text, format, fraction, has_zone: zone.is_some(), is_local, shape };
        if format.shape.is_empty() {
            return Err(
                "a format of times begins with a number, a name or a text, as '%Y-%m-%d %H:%M:%S' does"
                    .into(),
            );
        }
        let now = ZonedDateTime::now();
        let sample =
            strtime::format(whole, &now).map_err(|error| format!("not a format of times: {error}"))?;
        if let Err(error) = BrokenDownTime::parse_prefix(whole, &sample) {
            return Err(format!("not a format that can be read: {error}"));
        }
        if whole.contains("%s") && ["%M", "%R"].iter().any(|minute| whole.contains(minute)) {
            return Err("%s is the seconds since 1970, and %S the second of a minute".into());
        }
        let sample = if format.has_zone { sample + "+0000" } else { sample };
        if format.parse(sample.as_bytes(), now.time_zone(), &mut Known::default()).is_none() {
            return Err("a part of the date or the time is missing (%m is the month, %M the minute): a whole format is '%Y-%m-%d %H:%M:%S'".into());
        }
        Ok(format)
    }

    /// The format as the user typed it.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The next place from `from` on where a time may begin: not within a number or a word.
    #[inline]
    pub(crate) fn next_start(&self, line: &[u8], from: usize) -> Option<usize> {
        let is_first = |byte: u8| match self.shape.first() {
            Some(Part::Letters) => byte.is_ascii_alphabetic(),
            Some(Part::Byte(first)) => byte == *first,
            _ => byte.is_ascii_digit(),
        };
        let is_inner = |at: usize| {
            // The `m` that ends a colour code is no part of a word.
            let is_coloured = || {
                line[..at].strip_suffix(b"m").is_some_and(|code| {
                    code.iter()
                        .rev()
                        .skip_while(|byte| byte.is_ascii_digit() || **byte == b';')
                        .take(2)
                        .eq(b"[\x1b")
                })
            };
            at > 0
                && is_first(line[at - 1])
                && !is_coloured()
                && !matches!(self.shape.first(), Some(Part::Byte(_)))
        };
        (from..line.len()).find(|&at| is_first(line[at]) && !is_inner(at))
    }

    /// Parses the time with which `text` begins. Without a zone it has that of `local`.
    pub(crate) fn parse(&self, text: &[u8], local: &TimeZone, known: &mut Known) -> Option<Timestamp> {
        let len = known.text.len();
        if len > 0 && text.starts_with(&known.text) && self.ends_before(text.get(len)) {
            let (zone, nanos) = self.parse_rest(&text[len..], local)?;
            if zone == known.zone {
                return known.time.checked_add(SignedDuration::from_nanos(nanos)).ok();
            }
        }
        if !self.has_shape(text) {
            return None;
        }
        let (time, len) = BrokenDownTime::parse_prefix(&self.format, text).ok()?;
        let (zone, nanos) = self.parse_rest(&text[len..], local)?;
        let within = time.offset().map(TimeZone::fixed);
        // A leap second counts as the first second of the next minute. jiff takes it for the second before.
        let is_leap = time.second() == Some(59) && text[..len].windows(5).any(|end| end == b"59:60");
        let time = resolve(time, &within.unwrap_or_else(|| zone.or(local)))?
            .checked_add(SignedDuration::from_secs(is_leap.into()))
            .ok()?;
        known.text.clear();
        known.text.extend_from_slice(&text[..len]);
        (known.zone, known.time) = (zone, time);
        time.checked_add(SignedDuration::from_nanos(nanos)).ok()
    }

    /// Returns whether the part up to the whole second ends before this byte, whatever follows it.
    fn ends_before(&self, next: Option<&u8>) -> bool {
        self.format.ends_with(|c: char| c.is_ascii_punctuation())
            || next.is_none_or(|next| *next != b':' && !next.is_ascii_alphanumeric())
    }

    fn ends_in_seconds(&self) -> bool {
        self.format.ends_with("%S") || self.format.ends_with("%T")
    }

    /// Parses the zone, which may follow also if the format has none, and the nanoseconds of the second.
    fn parse_rest(&self, mut text: &[u8], local: &TimeZone) -> Option<(Zone, i64)> {
        let mut nanos = 0;
        let before_digits = match (self.fraction, text.first()) {
            (Some(Fraction::Digits), _) => Some(0),
            (Some(Fraction::Point), Some(b'.')) => Some(1),
            (None, _) if self.ends_in_seconds() && begins_with_fraction(text) => Some(1),
            _ => None,
        };
        if let Some(before_digits) = before_digits {
            text = &text[before_digits..];
            let len = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
            let digits = text[..len].iter().chain([&b'0'; 9]).take(9);
            nanos = digits.fold(0, |nanos, digit| nanos * 10 + i64::from(digit - b'0'));
            text = &text[len..];
            if !(1..=9).contains(&len) {
                return None;
            }
        }
        if !self.has_zone {
            let text = if self.is_local { &[] } else { text };
            return Some((Zone::after(text, local), nanos));
        }
        Some((Zone::at_start(text.trim_ascii_start(), local)?, nanos))
    }

    #[inline]
    fn has_shape(&self, text: &[u8]) -> bool {
        let mut rest = text;
        let skip = |rest: &[u8], is: fn(&u8) -> bool| rest.iter().take_while(|byte| is(byte)).count();
        self.shape.iter().all(|part| {
            let len = match part {
                Part::Space => skip(rest, u8::is_ascii_whitespace),
                Part::Digits => {
                    rest = &rest[skip(rest, |byte| *byte == b' ')..];
                    skip(rest, u8::is_ascii_digit)
                }
                Part::Letters => skip(rest, u8::is_ascii_alphabetic),
                Part::Byte(byte) => usize::from(rest.first() == Some(byte)),
            };
            rest = &rest[len..];
            len > 0 || *part == Part::Space
        })
    }
}

/// Whether a fraction of a second follows that the format does not mention: `.123456`, or `,123` as many logs in Java have it. After a
/// comma there may also be the next field of CSV.
fn begins_with_fraction(text: &[u8]) -> bool {
    let Some((point, rest)) = text.split_first() else { return false };
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    match point {
        b'.' => digits > 0,
        b',' => (1..=9).contains(&digits) && rest.get(digits).is_some_and(|next| b" \t]".contains(next)),
        _ => false,
    }
}

/// Splits off the decimal places at the end of a format: `%f`, `%3f`, `%.f`, `%N`.
fn without_fraction(format: &str) -> (&str, Option<Fraction>) {
    let Some(rest) = format.strip_suffix(['f', 'N']) else { return (format, None) };
    let rest = rest.trim_end_matches(|c: char| c.is_ascii_digit());
    match (rest.strip_suffix("%."), rest.strip_suffix('%')) {
        (Some(rest), _) => (rest, Some(Fraction::Point)),
        (None, Some(rest)) => (rest, Some(Fraction::Digits)),
        (None, None) => (format, None),
    }
}

/// Adds the parts of a format. Returns false where it has something that these do not describe.
fn add_parts(shape: &mut Vec<Part>, format: &[u8]) -> bool {
    let mut rest = format.iter().copied();
    while let Some(byte) = rest.next() {
        let part = if byte == b'%' {
            match rest.find(|byte| !matches!(byte, b'-' | b'_' | b'^' | b'#' | b'0'..=b'9')) {
                Some(b'D') if add_parts(shape, b"%m/%d/%y") => continue,
                Some(b'F') if add_parts(shape, b"%Y-%m-%d") => continue,
                Some(b'R') if add_parts(shape, b"%H:%M") => continue,
                Some(b'T') if add_parts(shape, b"%H:%M:%S") => continue,
                Some(b'%') => Part::Byte(b'%'),
                Some(b'n' | b't') => Part::Space,
                Some(b'a' | b'A' | b'b' | b'B' | b'h' | b'p' | b'P') => Part::Letters,
                Some(
                    b'C' | b'd' | b'e' | b'f' | b'G' | b'g' | b'H' | b'I' | b'j' | b'k' | b'l' | b'M' | b'm'
                    | b'N' | b'S' | b's' | b'U' | b'u' | b'V' | b'W' | b'w' | b'Y' | b'y',
                ) => Part::Digits,
                _ => return false,
            }
        } else if byte.is_ascii_whitespace() {
            Part::Space
        } else {
            Part::Byte(byte)
        };
        match (shape.last(), part) {
            // Numbers without anything between them are one run of digits.
            (Some(Part::Digits), Part::Digits) => {}
            (Some(Part::Digits), Part::Byte(b'0'..=b'9')) => return false,
            (Some(Part::Letters), Part::Letters) => {}
            (Some(Part::Letters), Part::Byte(byte)) if byte.is_ascii_alphabetic() => return false,
            _ => shape.push(part),
        }
    }
    true
}

/// The time in this zone. A year or a date that it does not have is the latest one that is not in the future.
fn resolve(mut time: BrokenDownTime, zone: &TimeZone) -> Option<Timestamp> {
    if let Some(time) = time.timestamp() {
        return Some(time);
    }
    let at = |time: &BrokenDownTime| zone.to_timestamp(time.to_datetime().ok()?).ok();
    if time.year().is_some() || time.iso_week_year().is_some() {
        return at(&time);
    }
    let now = Timestamp::now();
    let today = now.to_zoned_datetime(zone.clone()).date();
    if time.month().is_some() || time.day_of_year().is_some() {
        return (today.year() - YEARS..=today.year() + 1).rev().find_map(|year| {
            time.set_year(Some(year)).ok()?;
            at(&time).filter(|found| *found <= now + YEAR_AHEAD)
        });
    }
    time.hour()?;
    [Some(today), today.checked_sub(1.day()).ok()].into_iter().flatten().find_map(|day: Date| {
        time.set_year(Some(day.year())).ok()?;
        time.set_month(Some(day.month())).ok()?;
        time.set_day(Some(day.day())).ok()?;
        at(&time).filter(|found| *found <= now + DAY_AHEAD)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first time in a line, an hour east of UTC.
    fn first(format: &str, line: &str) -> Option<String> {
        let (format, line) = (TimeFormat::new(format).unwrap(), line.as_bytes());
        let zone = TimeZone::fixed(jiff::tz::offset(1));
        let mut from = 0;
        while let Some(at) = format.next_start(line, from) {
            if let Some(time) = format.parse(&line[at..], &zone, &mut Known::default()) {
                return Some(time.to_string());
            }
            from = at + 1;
        }
        None
    }

    #[test]
    fn the_first_time_in_a_line_is_found_as_logs_have_it() {
        for (format, line, expected) in [
            ("%Y-%m-%d %H:%M:%S", "2026-03-04 05:06:07,123 INFO a", "2026-03-04T04:06:07.123Z"),
            ("%F %T", "2026-03-04 05:06:07.25+02:00 a", "2026-03-04T03:06:07.25Z"),
            ("%F %T", "2026-03-04 05:06:07,12 a", "2026-03-04T04:06:07.12Z"),
            ("%F %T", "2026-03-04 05:06:07,123,a", "2026-03-04T04:06:07Z"),
            ("%Y-%m-%d %H:%M:%S,%f", "2026-03-04 05:06:07,123 INFO a", "2026-03-04T04:06:07.123Z"),
            ("%Y-%m-%d %H:%M:%S%.f", "[12] app-2026-03-04 05:06:07.5: a", "2026-03-04T04:06:07.5Z"),
            ("%F %T", "12:30 in 2026-03-04 05:06:07 2027-01-01 00:00:00", "2026-03-04T04:06:07Z"),
            ("%d/%b/%Y:%H:%M:%S %z", "::1 - - [04/Mar/2026:05:06:07 -0330] \"GET /", "2026-03-04T08:36:07Z"),
            ("[%d/%b/%Y:%H:%M:%S %z]", "[a] [04/Mar/2026:05:06:07 -0330] x", "2026-03-04T08:36:07Z"),
            ("%Y-%m-%dT%H:%M:%SZ", "at=2026-03-04T05:06:07Z", "2026-03-04T05:06:07Z"),
            ("%Y-%m-%dT%H:%M:%S%z", "2026-03-04T05:06:07+02:00", "2026-03-04T03:06:07Z"),
            ("%Y-%m-%d %H:%M:%S %Z", "2026-03-04 05:06:07 UTC", "2026-03-04T05:06:07Z"),
            ("%a %b %e %H:%M:%S %Y", "On Wed Mar  4 05:06:07 2026: a", "2026-03-04T04:06:07Z"),
            ("%Y%m%d%H%M%S", "x20260304050607", "2026-03-04T04:06:07Z"),
            ("%s", "a 1772600767 b", "2026-03-04T05:06:07Z"),
            ("%FT%T%.f%z", "2026-03-04T05:06:07.123456Z x", "2026-03-04T05:06:07.123456Z"),
            ("%FT%T%.f %z", "2026-03-04T05:06:07+0100 x", "2026-03-04T04:06:07Z"),
            ("%s.%f", "1772600767.25", "2026-03-04T05:06:07.25Z"),
            ("%F %T %Z", "2026-03-04 05:06:07 EST", "2026-03-04T10:06:07Z"),
            // A zone that the format does not have.
            ("%d-%b-%Y %T", "[04-Jul-2026 05:06:07 Europe/Athens] a", "2026-07-04T02:06:07Z"),
            ("%F %T", "2026-03-04 05:06:07.5 JST [7]", "2026-03-03T20:06:07.5Z"),
            ("%Y-%m-%dT%H:%M:%S", "2026-03-04T05:06:07Z a", "2026-03-04T05:06:07Z"),
            ("%Y-%m-%dT%H:%M:%S", "2026-03-04T05:06:07.125+02:00 a", "2026-03-04T03:06:07.125Z"),
            ("%Y-%m-%d %H:%M:%S,%f", "2026-03-04 05:06:07,125 +0200", "2026-03-04T03:06:07.125Z"),
            ("%Y-%m-%d %H:%M", "2026-03-04 05:06:07 UTC [7]", "2026-03-04T05:06:00Z"),
            ("%b %d %Y %H:%M:%S", "Wed Mar 04 2026 05:06:07 GMT-0330 (x)", "2026-03-04T08:36:07Z"),
            ("%b %d %Y %H:%M:%S %z", "Wed Mar 04 2026 05:06:07 GMT-0330 (x)", "2026-03-04T08:36:07Z"),
            ("[%d/%b/%Y:%H:%M:%S %z]", "[04/Mar/2026:05:06:07 -0330] +0200", "2026-03-04T08:36:07Z"),
            ("%Y-%m-%d %H:%M:%S", "2026-03-04 05:06:07 -1234 a", "2026-03-04T04:06:07Z"),
            ("%Y-%m-%d %H:%M:%S", "2026-03-04 05:06:07 Zoe", "2026-03-04T04:06:07Z"),
            ("%Y-%m-%d %H:%M:%S", "2026-03-04 05:06:07-05:30:00", "2026-03-04T04:06:07Z"),
        ] {
            assert_eq!(first(format, line).as_deref(), Some(expected), "{format}: {line}");
        }
        for (format, line) in [
            ("%Y-%m-%d %H:%M:%S", ""),
            ("%Y-%m-%d %H:%M:%S", "  at org.example.Main(Main.java:12) 2026-03-04"),
            ("%Y-%m-%d %H:%M:%S", "2026-13-04 05:06:07"),
            ("%H:%M", "112:30"),
            ("%Y-%m-%dT%H:%M:%S%z", "2026-03-04T05:06:07"),
        ] {
            assert_eq!(first(format, line), None, "{format}: {line}");
        }
    }

    #[test]
    fn a_year_or_a_date_that_is_missing_is_the_latest_that_is_not_in_the_future() {
        let now = ZonedDateTime::now().with_time_zone(TimeZone::fixed(jiff::tz::offset(1)));
        for (format, ago, expected) in [
            ("%b %e %H:%M:%S", 2.hours(), 2.hours()),
            ("%b %e %H:%M:%S", 300.days(), 300.days()),
            ("%H:%M:%S", 1.hour(), 1.hour()),
            ("%H:%M:%S", 23.hours(), 23.hours()),
        ] {
            let line = strtime::format(format, &(&now - ago)).unwrap();
            let expected = (&now - expected).timestamp().as_second();
            let found: Timestamp = first(format, &line).unwrap().parse().unwrap();
            assert_eq!(found.as_second(), expected, "{line}");
        }
    }

    #[test]
    fn a_format_without_a_time_is_refused() {
        for format in ["%", "%%", "%q", "%Y-%m-%d %", "%M", "%p", "%z", "%x", "%Q %H", "100%"] {
            assert!(TimeFormat::new(format).is_err(), "{format}");
        }
    }
}
