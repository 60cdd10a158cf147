//! Filters that are valid, and probably mean something else than their writer thinks.

use std::ffi::OsString;

use netchan::{Filter, Timestamp};
use netchan_formats::headers::AFTER_LOSS;
use netchan_proto::batch::known_headers::EVENT_TIME;
use netchan_proto::filter::terms::{Field, Operand, Term, Test};
use regex::Regex;

use crate::args;
use crate::terminal::status::Notice;

/// The advice for a filter that matches no record, if there is no better one.
const CHECK_FIELDS: &str = "if you expected one, check its fields with --last 1 --json. A field that a record lacks never matches, == compares \
    the whole value, and a number that the filter has in quotes is text";

/// `time < 10m` reads like "younger than", and is the opposite. The filter's own text has the time that this stands for, so it takes the
/// `words` of the command line.
pub(crate) fn ages(words: &[OsString]) -> Vec<Notice> {
    let Ok(age) = Regex::new(r"time\s*([<>])=?\s*(\d+[smhd])\s*($|\)|and|or)") else { return Vec::new() };
    let notice = |word: &OsString| {
        let word = word.to_string_lossy();
        let found = age.captures(&word).filter(|_| !word.contains(['\'', '"']))?;
        let age = &found[2];
        let which = if &found[1] == "<" { "older" } else { "newer" };
        Some(Notice::Tell(format!(
            "{age} in the filter means `{age} ago`, so that this comparison is true for {which} records. Write `{age} ago` to avoid this notice"
        )))
    };
    words.iter().filter_map(notice).collect()
}

/// `value > 30` is valid, but compares the whole payload.
pub(crate) fn value(args: &args::Recv) -> Option<Notice> {
    let filter = args.filter.as_ref().map(Filter::text).filter(|text| text.contains("value"))?;
    let compares = Regex::new(r"(^|[\s(])value\s*[<>=!]=?\s*-?\d").ok()?.is_match(filter);
    let text = "`value` in the filter is the whole payload. Write json.value for a field of JSON records; `payload` avoids this notice";
    compares.then(|| Notice::Tell(text.into()))
}

/// `time < 10m ago` finds the silent channels once, but no record tells that one falls silent later.
pub(crate) fn fixed_times(args: &args::Recv, now: Timestamp) -> Vec<Notice> {
    let mut warnings = Vec::new();
    let reads_back = args.start.from.is_some() || args.start.since.is_some() || args.until.is_some();
    if args.no_follow || reads_back {
        return warnings;
    }
    let terms = args.filter.as_ref().map(Filter::terms).unwrap_or_default();
    let is_past = |term: &Term| {
        term.field == Field::Time
            && !term.is_negated
            && matches!(term.test, Test::Less(Operand::Time(before)) if before <= now)
    };
    if terms.iter().any(is_past) {
        let text = "`time <` in the filter matches no new record, so a channel that falls silent is not noticed: for that, run recv with \
                    --current --no-follow at intervals";
        warnings.push(Notice::Warn(text.into()));
    }
    // Only a start in the past means the same all the time.
    let is_age = |term: &Term| {
        let is_start =
            !term.is_negated && matches!(term.test, Test::Greater(Operand::Time(start)) if start < now);
        matches!((&term.field, term.test.bound()), (Field::Header(name), Some(Operand::Time(_))) if name == EVENT_TIME)
            && !is_start
    };
    if terms.iter().any(is_age) {
        let text = "times in the filter, such as now and 10m ago, stay as they were when this command began: to check the age of values, run recv \
                    with --current --no-follow at intervals";
        warnings.push(Notice::Warn(text.into()));
    }
    warnings
}

/// Says what the filter may have been meant to be, after none of the records matched. `has_fields` if they are known to have its fields.
pub(crate) fn no_match(args: &args::Recv, has_fields: bool) -> Option<Notice> {
    let advice = no_match_advice(args).filter(|advice| !(has_fields && advice == CHECK_FIELDS))?;
    Some(Notice::Tell(format!("no record matched the filter: {advice}")))
}

fn no_match_advice(args: &args::Recv) -> Option<String> {
    let filter = args.filter.as_ref()?;
    if let Some(condition) = filter.anywhere_in_payload() {
        return Some(format!(
            "~ compares its pattern with the whole payload. To find it anywhere in the payload, write {condition}"
        ));
    }
    // A job that asks again and again expects to find nothing.
    if args.keeps_place() || args.current {
        return None;
    }
    let text = filter.text().replace("header.event-time", "");
    if Regex::new(r"contains\s*['\x22][^'\x22]*(\||\.\*)").is_ok_and(|it| it.is_match(&text)) {
        return Some("`contains` takes its text as it is; `matches` takes a regular expression".to_owned());
    }
    if text.contains("matches") && text.contains(r"\|") {
        return Some(r"regular expressions are those of grep -E: write a|b for a or b, not a\|b".to_owned());
    }
    if text.contains("matches") && Regex::new(r"\\\{\d").is_ok_and(|it| it.is_match(&text)) {
        return Some(r"regular expressions are those of grep -E: write a{2}, not a\{2\}".to_owned());
    }
    if text.contains("matches") && text.contains(r"\\") {
        return Some(r"backslashes in a regular expression are not doubled: write \d, not \\d".to_owned());
    }
    if text.contains("matches") && !text.is_ascii() && (text.contains(r"\w") || text.contains(r"\b")) {
        return Some(r"\w and \b know only the letters of ASCII; \S matches any other too".to_owned());
    }
    if text == format!("header.{AFTER_LOSS} exists") {
        return Some("no sender has reported a loss".to_owned());
    }
    if Regex::new("header.file == '[^/]").is_ok_and(|it| it.is_match(&text)) {
        return Some("--file-header gives the absolute path: $= '/NAME' compares its end".to_owned());
    }
    if text.starts_with("payload == '") {
        return Some("== compares the whole payload; `contains` finds a text in it".to_owned());
    }
    let has_line_ends = text.contains(['^', '$']) || text.contains(".*") || text.contains(".+");
    if text.contains("matches") && has_line_ends && !text.contains("(?") {
        return Some("if records have several lines, (?s) lets . match a newline, and (?m) lets ^ and $ match at each line. A line that ends with CRLF needs \\r?$".to_owned());
    }
    if text.contains("contains") && !text.is_ascii() {
        return Some(
            "letters beyond ASCII are compared in UTF-8; in Latin-1 lines, `matches` finds them with a dot"
                .to_owned(),
        );
    }
    // Logs have their levels in upper case.
    if Regex::new("^payload contains '[a-z ]+'$").is_ok_and(|it| it.is_match(&text)) {
        return Some("`contains` tells upper from lower case; `icontains` does not".to_owned());
    }
    (text.contains("json.") || text.contains("header.")).then(|| CHECK_FIELDS.to_owned())
}
