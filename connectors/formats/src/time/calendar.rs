//! Times as people type them: `yesterday 08:00`, `00:30`, `2026-03-04 05:06 +0100`, and numbers since 1970.

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ToSpan, ZonedDateTime};

/// Parses a time of one of these forms. `now` gives today's date and the zone of times without one.
pub(super) fn parse(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    if let Some(time) = since_1970(text) {
        return Some(time);
    }
    let (text, zone) = match zone_at_end(text) {
        Some((text, zone)) => (text, zone),
        None => (text, now.time_zone().clone()),
    };
    // As in the logs of web servers.
    if let Ok(time) = DateTime::strptime("%d/%b/%Y:%H:%M:%S", text) {
        return zone.to_timestamp(time).ok();
    }
    let today = now.with_time_zone(zone.clone()).date();
    let (day, time) = match text.split_once([' ', 'T']) {
        Some((day, time)) => (day, Some(time.trim_start())),
        None if text.contains(':') => ("today", Some(text)),
        None => (text, None),
    };
    let day = match day {
        "today" => today,
        "yesterday" => today.checked_sub(1.day()).ok()?,
        day => day.parse::<Date>().ok()?,
    };
    let time = time.map_or(Some(Time::midnight()), time_of_day)?;
    Some(day.to_datetime(time).to_zoned_datetime(zone).ok()?.timestamp())
}

/// Parses a time of day, whose hour may have one digit.
fn time_of_day(text: &str) -> Option<Time> {
    match text.find(':') {
        Some(1) => format!("0{text}").parse().ok(),
        _ => text.parse().ok(),
    }
}

/// Seconds, milliseconds, microseconds or nanoseconds since 1970: their number of digits tells which, from 2001 to 2286.
fn since_1970(text: &str) -> Option<Timestamp> {
    let number = text.parse::<i64>().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()))?;
    match text.len() {
        10 => Timestamp::from_second(number).ok(),
        13 => Timestamp::from_millisecond(number).ok(),
        16 => Timestamp::from_microsecond(number).ok(),
        19 => Timestamp::from_nanosecond(number.into()).ok(),
        _ => None,
    }
}

/// Splits off `UTC`, `GMT`, `Z`, `+0100` or `+01:00`.
fn zone_at_end(text: &str) -> Option<(&str, TimeZone)> {
    for utc in ["UTC", "GMT", "Z", "utc", "z"] {
        if let Some(text) = text.strip_suffix(utc) {
            return Some((text.trim_end(), TimeZone::UTC));
        }
    }
    // After a time: the dashes of a date are no sign.
    let at = text.rfind(['+', '-']).filter(|&at| text[..at].contains(':'))?;
    let (len, offset) = offset_at_start(&text.as_bytes()[at..])?;
    (at + len == text.len()).then(|| (text[..at].trim_end(), TimeZone::fixed(offset)))
}

/// Reads `UTC`, `GMT`, `Z`, `+0100` or `+01:00` at the beginning of a text. Returns its length, too.
pub(super) fn offset_at_start(text: &[u8]) -> Option<(usize, Offset)> {
    for utc in ["UTC", "GMT", "Z"] {
        if text.starts_with(utc.as_bytes()) {
            return Some((utc.len(), Offset::UTC));
        }
    }
    let number = |at: usize| match text.get(at..at + 2)? {
        [tens @ b'0'..=b'9', ones @ b'0'..=b'9'] => {
            Some(i32::from(tens - b'0') * 10 + i32::from(ones - b'0'))
        }
        _ => None,
    };
    let minutes_at = if text.get(3) == Some(&b':') { 4 } else { 3 };
    let seconds = (number(1)? * 60 + number(minutes_at)?) * 60;
    let seconds = match text.first()? {
        b'+' => seconds,
        b'-' => -seconds,
        _ => return None,
    };
    Offset::from_seconds(seconds).ok().map(|offset| (minutes_at + 2, offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_understood_as_people_type_them() {
        // 01:30 on 5 March, an hour east of UTC.
        let now = "2026-03-05T01:30:00+01:00[+01:00]".parse::<ZonedDateTime>().unwrap();
        for (text, expected) in [
            ("today", "2026-03-04T23:00:00Z"),
            ("yesterday", "2026-03-03T23:00:00Z"),
            ("yesterday 08:00", "2026-03-04T07:00:00Z"),
            ("00:30", "2026-03-04T23:30:00Z"),
            ("00:30:15 UTC", "2026-03-05T00:30:15Z"),
            ("1:00", "2026-03-05T00:00:00Z"),
            ("yesterday 8:00:05", "2026-03-04T07:00:05Z"),
            ("2026-03-04T5:06Z", "2026-03-04T05:06:00Z"),
            ("04/Mar/2026:05:06:07 +0200", "2026-03-04T03:06:07Z"),
            ("today UTC", "2026-03-05T00:00:00Z"),
            ("2026-03-04", "2026-03-03T23:00:00Z"),
            ("2026-03-04 05:06", "2026-03-04T04:06:00Z"),
            ("2026-03-04 05:06 UTC", "2026-03-04T05:06:00Z"),
            ("2026-03-04T05:06Z", "2026-03-04T05:06:00Z"),
            ("2026-03-04 05:06:07.5+0200", "2026-03-04T03:06:07.5Z"),
            ("2026-03-04 05:06 -03:30", "2026-03-04T08:36:00Z"),
            ("1772600767", "2026-03-04T05:06:07Z"),
            ("1772600767001", "2026-03-04T05:06:07.001Z"),
            ("1772600767000001", "2026-03-04T05:06:07.000001Z"),
            ("1772600767000000001", "2026-03-04T05:06:07.000000001Z"),
        ] {
            assert_eq!(parse(text, &now), Some(expected.parse().unwrap()), "{text}");
        }
        for other in [
            "",
            "10",
            "soon",
            "24:10",
            ":10",
            "1:0",
            "2026-02-30",
            "yesterday morning",
            "05:06 +1",
            "+0100",
            "10m",
        ] {
            assert_eq!(parse(other, &now), None, "{other}");
        }
    }
}
