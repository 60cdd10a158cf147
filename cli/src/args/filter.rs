//! Parses filters, in which times may stand as `--since` takes them.
//!
//! They are resolved here, by this machine's clock and time zone: the language that nodes understand has neither.

use std::borrow::Cow;

use jiff::ZonedDateTime;
use netchan::Filter;
use netchan_formats::time::{self, When};
use netchan_proto::Timestamp;
use netchan_proto::filter::{FilterError, UnknownValue};
use regex::{Captures, Regex};
use unicode_width::UnicodeWidthStr;

/// Parses a filter. The error shows the filter with a mark under the mistake.
pub(crate) fn parse(text: &str) -> Result<Filter, String> {
    if text.trim().is_empty() {
        return Err("the filter is empty".into());
    }
    parse_at(text, &ZonedDateTime::now())
}

/// One filter that matches the records which match each of these.
///
/// # Errors
/// It would be too large.
pub(crate) fn all_of(filters: &[Filter]) -> Result<Option<Filter>, String> {
    if filters.len() < 2 {
        return Ok(filters.first().cloned());
    }
    let texts: Vec<_> = filters.iter().map(|filter| format!("({})", filter.text())).collect();
    Filter::parse(&texts.join(" and "))
        .map(Some)
        .map_err(|error| format!("the --filter options together: {error}"))
}

fn parse_at(text: &str, now: &ZonedDateTime) -> Result<Filter, String> {
    // Why no time could be read, and where: the bytes from there to the end.
    let mut unread = None;
    let filter =
        Filter::parse_with_times(&without_quotes_of_times(text), |value| match read_time(value, now) {
            Ok(read) => Some(read),
            Err(why) => {
                unread = why.map(|why| (value.text.len(), why));
                None
            }
        });
    filter.map_err(|error| match unread {
        Some((left, why)) if text.len() - left == error.at => {
            marked(text, &error, &format!("line {}, column {}: {why}", error.line, error.column))
        }
        _ if text
            .get(error.at..)
            .is_some_and(|rest| rest.starts_with("event_time") || rest.starts_with("event-time")) =>
        {
            marked(text, &error, &format!("{error}; the event time is header.event-time"))
        }
        _ if text.get(..error.at).is_some_and(|before| before.contains("contains"))
            && error.problem.expects_escape() =>
        {
            marked(text, &error, &format!("{error}; for a regular expression, write `matches` or `imatches`"))
        }
        _ if text.get(error.at..).is_some_and(|rest| rest.starts_with("=~")) => {
            marked(text, &error, &format!("{error}; for a regular expression, write `matches`"))
        }
        _ if text.split_at_checked(error.at).is_some_and(is_decimal_comma) => {
            marked(text, &error, &format!("{error}; write a number with a point, as in 30.5"))
        }
        _ if text.get(error.at..).is_some_and(|rest| rest.starts_with("not ")) => marked(
            text,
            &error,
            &format!("{error}; `not` comes before the field, as in: not payload contains 'x'"),
        ),
        _ if text
            .get(error.at..)
            .is_some_and(|rest| ["AND ", "OR ", "NOT "].iter().any(|word| rest.starts_with(word))) =>
        {
            marked(text, &error, &format!("{error}; write and, or and not in lower case"))
        }
        _ if error.problem.expects_text() && text.get(error.at..).is_some_and(is_word) => {
            marked(text, &error, &format!("{error}; for this text, write '{}'", text[error.at..].trim_end()))
        }
        _ if error.at == 0 && is_plain_text(text) => marked(
            text,
            &error,
            &format!("{error}; to search for this text, write \"payload contains '{text}'\""),
        ),
        _ => match compared_name(text, &error) {
            Some("channel") => marked(
                text,
                &error,
                &format!("{error}; a filter cannot see the name of the channel: select channels by CHANNEL, which may be a pattern"),
            ),
            Some(name) => {
                let near = ["time", "payload", "offset", "size", "key"].into_iter().find(|field| strsim::osa_distance(field, name) == 1);
                let near = near.map(|field| format!("did you mean {field}? Otherwise, ")).unwrap_or_default();
                marked(text, &error, &format!("{error}; {near}a field of JSON records is json.{name}"))
            }
            None => marked(text, &error, &error.to_string()),
        },
    })
}

/// Puts spaces in place of the quotes of times that the time or the event time is compared with: as text, they would compare wrongly.
fn without_quotes_of_times(text: &str) -> Cow<'_, str> {
    let quoted = r#"'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*""#;
    let compared =
        format!(r"((?:^|[\s(])(?:time|header\.event-time)\s*(?:[<>]=?|[=!]=)\s*)({quoted})|{quoted}");
    let Ok(compared) = Regex::new(&compared) else { return Cow::Borrowed(text) };
    compared.replace_all(text, |found: &Captures<'_>| {
        let inner = found.get(2).and_then(|value| value.as_str().get(1..value.len() - 1));
        let is_time = |inner: &&str| match found[1].contains(['<', '>']) {
            true => time::parse(inner).is_ok(),
            false => inner.parse::<jiff::Timestamp>().is_ok(),
        };
        match inner.filter(is_time) {
            Some(time) => format!("{} {time} ", &found[1]),
            None => found[0].to_owned(),
        }
    })
}

/// The word that stands where a field was expected, if it is compared with something.
fn compared_name<'a>(text: &'a str, error: &FilterError) -> Option<&'a str> {
    let rest = text.get(error.at..).filter(|_| error.problem.expects_field())?;
    let (name, after) = rest.split_at(rest.find(|c: char| !c.is_alphanumeric() && !"_.".contains(c))?);
    (name.starts_with(char::is_alphabetic) && after.trim_start().starts_with(['<', '>', '=', '!']))
        .then_some(name)
}

fn is_decimal_comma((before, rest): (&str, &str)) -> bool {
    before.ends_with(|c: char| c.is_ascii_digit()) && matches!(rest.as_bytes(), [b',', b'0'..=b'9', ..])
}

fn is_word(text: &str) -> bool {
    (text.starts_with(char::is_alphabetic) || text.trim_end().parse::<u64>().is_ok())
        && is_plain_text(text)
        && !text.trim_end().contains(' ')
}

/// Returns true for words without operators or quotes, as one gives them to grep.
fn is_plain_text(text: &str) -> bool {
    !text.trim().is_empty() && text.chars().all(|c| c.is_alphanumeric() || " _-.:/".contains(c))
}

/// Reads the longest time at the beginning of the value.
///
/// # Errors
/// There is none. The text says why, if that is more than the filter's own error says.
fn read_time(value: UnknownValue<'_>, now: &ZonedDateTime) -> Result<(usize, Timestamp), Option<String>> {
    let UnknownValue { text, is_time, .. } = value;
    if text.starts_with(['\'', '"']) {
        return Err(is_time.then(|| "a time has no quotes".into()));
    }
    let Some((len, when)) = time::at_start(text, now) else {
        let word = text.split([' ', '\t', '\r', '\n', ')', ',']).next().unwrap_or_default();
        return Err(time::parse(word).err().filter(|_| is_time && !word.is_empty()));
    };
    let read = &text[..len];
    if let (When::Ago(_), false) = (when, is_time || read == "now" || read.ends_with("ago")) {
        return Err(Some(format!(
            "expected a time, a number or a text in quotes; for the time {read} before now write `{read} ago`"
        )));
    }
    Ok((len, when.at(time::timestamp(now))))
}

fn marked(text: &str, error: &FilterError, message: &str) -> String {
    let line = text.lines().nth(error.line - 1).unwrap_or_default();
    let shown = |text: &str| text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect::<String>();
    let before: String = line.chars().take(error.column - 1).collect();
    let width = shown(&before).width();
    format!("{message}\n\n  {}\n  {}^", shown(line), " ".repeat(width))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 01:30 on 5 March, an hour east of UTC.
    fn read(text: &str) -> Result<String, String> {
        let now = "2026-03-05T01:30:00+01:00[+01:00]".parse::<ZonedDateTime>().unwrap();
        parse_at(text, &now).map(|filter| filter.text().replace(".000000000Z", "Z"))
    }

    #[test]
    fn times_are_read_as_since_reads_them() {
        for (text, expected) in [
            ("time > yesterday", "time > 2026-03-03T23:00:00Z"),
            (
                "time > yesterday and time < 2026-03-04 05:06",
                "time > 2026-03-03T23:00:00Z and time < 2026-03-04T04:06:00Z",
            ),
            ("(time>00:30)", "(time>2026-03-04T23:30:00Z)"),
            ("time > 00:30:15 UTC or key exists", "time > 2026-03-05T00:30:15Z or key exists"),
            ("time in (today, yesterday 08:00 UTC)", "time in (2026-03-04T23:00:00Z, 2026-03-04T08:00:00Z)"),
            ("time > 1h30m", "time > 2026-03-04T23:00:00Z"),
            ("time > 5 minutes ago", "time > 2026-03-05T00:25:00Z"),
            ("time <= now - 1h", "time <= 2026-03-05T00:30:00Z - 1h"),
            ("time > yesterday+8h", "time > 2026-03-03T23:00:00Z+8h"),
            ("time > 2026-03-04 05:06 + 1h", "time > 2026-03-04T04:06:00Z + 1h"),
            ("time > 2026-03-04 05:06 - 1h", "time > 2026-03-04T04:06:00Z - 1h"),
            ("time > 2026-03-04 05:06 -0330", "time > 2026-03-04T08:36:00Z"),
            ("time > 2026-03-04T05:06", "time > 2026-03-04T04:06:00Z"),
            ("time > 2026-03-04\n and size > 5", "time > 2026-03-03T23:00:00Z\n and size > 5"),
            ("time > 1772600767", "time > 2026-03-04T05:06:07Z"),
            ("time > 2026-03-04T05:06:07Z", "time > 2026-03-04T05:06:07Z"),
            ("header.event-time > 1h", "header.event-time > 2026-03-04T23:30:00Z"),
            ("header.at > 1h ago", "header.at > 2026-03-04T23:30:00Z"),
            ("json.at >= 00:30", "json.at >= 2026-03-04T23:30:00Z"),
            ("json.n > 1772600767 or key == 'now'", "json.n > 1772600767 or key == 'now'"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_time_that_cannot_be_read_is_named_with_its_place() {
        for (text, message) in [
            ("time > 10", "line 1, column 8: add a unit: 10d"),
            ("time > soon", "line 1, column 8: expected a duration (10m"),
            ("time > 2026-13-04", "line 1, column 8: expected a duration (10m"),
            ("time > yesterday morning", "line 1, column 18: expected 'and', 'or' or the end"),
            ("time in ('today')", "line 1, column 10: a time has no quotes"),
            ("json.latency > 10s", "for the time 10s before now write `10s ago`"),
            ("payload < 10m", "column 11: expected a time, a number"),
            ("key == today", "line 1, column 8: expected a text in quotes"),
            ("payload contains ERROR", "for this text, write 'ERROR'"),
            ("payload contains 500", "for this text, write '500'"),
            ("tim < 10m ago", "did you mean time?"),
            ("channel == 'a'", "cannot see the name of the channel"),
            ("event_time > 1h", "the event time is header.event-time"),
            ("time >", "line 1, column 7: expected a time"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(message) && error.ends_with('^'), "{text}: {error}");
        }
    }
}
