//! Says at the start where the records may be fewer than the command line suggests.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use netchan::{Filter, LogInfo, Node, Offset, Pattern, Timestamp};
use netchan_formats::headers::AFTER_LOSS;
use netchan_formats::time;
use netchan_proto::batch::known_headers::EVENT_TIME;
use netchan_proto::filter::terms::{Field, Operand, Term, Test};
use regex::Regex;
use rustix::fs::{Access, access};
use tokio::time::timeout;

use crate::args::{self, From};
use crate::terminal::status::Status;

/// How long to wait for the node. Receiving says why it does not answer.
pub(super) const ANSWER_TIME: Duration = Duration::from_secs(1);

/// The advice for a filter that matches no record, if there is no better one.
pub(super) const CHECK_FIELDS: &str = "if you expected one, check its fields with --last 1 --json. A field that a record lacks never matches, == compares \
    the whole value, and a number that the filter has in quotes is text";

/// `time < 10m` reads like "younger than", and is the opposite. The filter's own text has the time that this stands for.
pub(super) fn mention_age(status: Status) {
    let Ok(age) = Regex::new(r"time\s*([<>])=?\s*(\d+[smhd])\s*($|\)|and|or)") else { return };
    for word in std::env::args_os() {
        if let Some(found) = age.captures(&word.to_string_lossy())
            && !word.to_string_lossy().contains(['\'', '"'])
        {
            let (age, which) = (&found[2], if &found[1] == "<" { "older" } else { "newer" });
            status.tell(format_args!("{age} in the filter means `{age} ago`, so that this comparison is true for {which} records. Write `{age} ago` to avoid this notice"));
        }
    }
}

/// `value > 30` is valid, but compares the whole payload.
pub(super) fn mention_value(args: &args::Recv, status: Status) {
    let text = args.filter.as_ref().map(Filter::text).filter(|text| text.contains("value"));
    let compares = |text| Regex::new(r"(^|[\s(])value\s*[<>=!]=?\s*-?\d").is_ok_and(|it| it.is_match(text));
    if text.is_some_and(compares) {
        status.tell(
            "`value` in the filter is the whole payload. Write json.value for a field of JSON records; `payload` avoids this notice",
        );
    }
}

/// `time < 10m ago` finds the silent channels once, but no record tells that one falls silent later.
pub(super) fn mention_silence(args: &args::Recv, status: Status) {
    let is_past = |term: &Term| {
        term.field == Field::Time
            && !term.is_negated
            && matches!(term.test, Test::Less(Operand::Time(before)) if before <= time::now())
    };
    let reads_back = args.start.from.is_some() || args.start.since.is_some() || args.until.is_some();
    if !args.no_follow && !reads_back && args.filter.iter().flat_map(Filter::terms).any(|term| is_past(&term))
    {
        status.warn(
            "`time <` in the filter matches no new record, so a channel that falls silent is not noticed: for that, run recv with \
             --current --no-follow at intervals",
        );
    }
    // Only a start in the past means the same all the time.
    let is_age = |term: &Term| {
        let is_start = !term.is_negated
            && matches!(term.test, Test::Greater(Operand::Time(start)) if start < time::now());
        matches!((&term.field, term.test.bound()), (Field::Header(name), Some(Operand::Time(_))) if name == EVENT_TIME)
            && !is_start
    };
    if !args.no_follow && !reads_back && args.filter.iter().flat_map(Filter::terms).any(|term| is_age(&term))
    {
        status.warn(
            "times in the filter, such as now and 10m ago, stay as they were when this command began: to check the age of values, run recv \
             with --current --no-follow at intervals",
        );
    }
}

/// The shell's `read` fails at a line without a newline, and a loop over it does nothing.
pub(super) fn mention_read(args: &args::Recv, status: Status) {
    let reads =
        |command| Regex::new(r"(^|;|&&|\bwhile)\s*(IFS=\S*\s+)?read\s").is_ok_and(|it| it.is_match(command));
    if args.format.is_none() && !args.json && args.exec.as_deref().is_some_and(reads) {
        status
            .warn("`read` exits with 1, since a record has no newline: add --format '%s\\n', or use $(cat)");
    }
}

/// The command of an alert may run for the first time when it matters most.
pub(super) fn mention_missing_program(args: &args::Recv, status: Status) {
    // It may have another way, or define a function.
    let command = args.exec.as_deref().filter(|command| !command.contains("||") && !command.contains("()"));
    let is_plain = |word: &str| word.chars().all(|c| c.is_alphanumeric() || "./_-".contains(c));
    let Some(program) = command.and_then(|command| command.split_whitespace().next()) else {
        return;
    };
    let why = match program {
        _ if !is_plain(program) => None,
        path if path.contains('/') => {
            access(path, Access::EXEC_OK).err().map(|error| io::Error::from(error).to_string())
        }
        name => {
            let found =
                Command::new("sh").args(["-c", "command -v -- \"$0\"", name]).stdin(Stdio::null()).output();
            found.is_ok_and(|found| !found.status.success()).then(|| match Path::new(name).is_file() {
                true => format!("it is not in PATH; write ./{name}"),
                false => "it is not in PATH".to_owned(),
            })
        }
    };
    if let Some(why) = why {
        status.warn(format_args!("--exec: {program} cannot be run: {why}; receiving all the same"));
    }
}

/// A saved position overrides `--from`. That is the purpose with `earliest`, but an offset is given to go somewhere else.
pub(super) fn has_exact_start(args: &args::Recv) -> bool {
    matches!(args.start.from, Some(From::Offset(_) | From::Position(_)))
}

/// Advice for a filter that matches no record.
pub(super) fn filter_advice(args: &args::Recv) -> Option<String> {
    let filter = args.filter.as_ref()?;
    if let Some(condition) = filter.anywhere_in_payload() {
        return Some(format!(
            "~ compares its pattern with the whole payload. To find it anywhere in the payload, write {condition}"
        ));
    }
    // A job that asks again and again expects to find nothing.
    if args.cursor.is_some() || args.position.is_some() || args.current {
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

/// `--each` counts by channel, which is easily taken for by key.
pub(super) fn mention_each(args: &args::Recv, status: Status) {
    if args.each {
        status.tell(format_args!(
            "{} is one channel, so --each has no effect: it does not go by keys",
            args.target
        ));
    }
}

/// The time from which records are wanted, if that is given: that of `--since`, or else one before `--until`. `--last` is content with any time.
pub(super) fn wanted_from(args: &args::Recv) -> Option<Timestamp> {
    let has_other_start =
        args.start.from.is_some_and(|from| from != From::Earliest) || args.start.last.is_some();
    let now = time::now();
    let until = args.until.map(|until| until.at(now)).filter(|until| *until <= now).map(|_| Timestamp::MIN);
    let last = args.start.last.filter(|count| *count > 0).map(|_| Timestamp(i64::MAX));
    args.start.since.map(|since| since.at(now)).or(until.filter(|_| !has_other_start)).or(last)
}

/// Names the channels whose records from this time on may have been deleted. A gap cannot tell that: a deleted record has no time. Returns
/// whether it has pointed to event times.
pub(super) async fn mention_deleted(
    node: &Node,
    args: &args::Recv,
    since: Timestamp,
    status: Status,
) -> bool {
    if status.is_quiet() {
        return false;
    }
    let Some(channels) = channels(node, args).await else { return false };
    let is_cut =
        |info: &&LogInfo| info.first > Offset::ZERO && (info.first == info.next || info.first_time > since);
    let mut cut = channels.iter().filter(is_cut);
    let Some(LogInfo { name, first, next, first_time, .. }) = cut.next() else {
        return mention_later(&channels, args, status);
    };
    let others = match cut.count() {
        0 => String::new(),
        count => format!(". The same holds for {count} more of the channels (netchan ls shows them)"),
    };
    let what = match first == next {
        true => "is empty".to_owned(),
        false => format!(
            "begins at {}, the time of its oldest remaining record, and may lack some that are asked for",
            time::rfc3339(*first_time)
        ),
    };
    status.tell(format_args!("{name} {what}: its earlier records were deleted{others}"));
    false
}

/// Names the channels that have no current value. Returns true if there is one, and it is the only channel, or a filter is to check the values.
pub(super) async fn mention_without_value(node: &Node, args: &args::Recv, status: Status) -> bool {
    let mut channels = channels(node, args).await.unwrap_or_default();
    channels.retain(|info| info.first == info.next);
    for LogInfo { name, next, .. } in &channels {
        let why = if *next == Offset::ZERO {
            "nothing was sent to it yet"
        } else {
            "its records were deleted: by `netchan truncate`, or by retention if the channel has no --least-records 1"
        };
        status.warn(format_args!("{name} has no current value: {why}"));
    }
    (args.filter.is_some() || !Pattern::is_meant(&args.target)) && !channels.is_empty()
}

/// The channels that the command receives, if their node answers in time.
async fn channels(node: &Node, args: &args::Recv) -> Option<Vec<LogInfo>> {
    let channels = async {
        match Pattern::is_meant(&args.target) {
            _ if !args.can_ask() => Ok(Vec::new()),
            true => node.channels(&args.target).await,
            false => node.info(&args.target).await.map(|info| vec![info]),
        }
    };
    timeout(ANSWER_TIME, channels).await.ok()?.ok()
}

/// Says so if all records were stored after `--until`, as those of a copy or of an old file are.
fn mention_later(channels: &[LogInfo], args: &args::Recv, status: Status) -> bool {
    let first = channels.iter().filter(|info| info.first < info.next).map(|info| info.first_time).min();
    let first = first.filter(|first| args.until.is_some_and(|until| until.at(time::now()) < *first));
    if let Some(first) = first {
        status.tell(format_args!(
            "{}: the first record was stored at {}, after --until; --by event-time goes by the times of the events, if `send --event-time` has stored them",
            args.target,
            time::rfc3339(first)
        ));
    }
    first.is_some()
}
