//! Messages about files that were replaced, edited or removed between two reads.

use std::path::Path;

use netchan::Timestamp;
use netchan_formats::Split;
use netchan_formats::csv::RowEnds;
use netchan_formats::time::in_message;

use super::current::Current;
use super::place::{Hash, SECOND};
use super::{Options, rows};
use crate::terminal::units::counted;

pub(super) const SHARED_SOURCE: &str =
    "This also happens if two machines share a --source or /etc/machine-id";

/// Advice against losing a file before it is sent.
pub(super) fn how_to_keep(path: &Path, options: &Options) -> &'static str {
    match rows::is_export(path, options) {
        true => "give each export a name of its own, and keep it until it is sent",
        false => {
            "keep rotated files in the log's directory until they are sent (in logrotate: a high `rotate`, and no `olddir`)"
        }
    }
}

/// The word for the units that a place counts.
fn unit(options: &Options) -> &'static str {
    if options.split.is_multiline() { "record" } else { "line" }
}

pub(super) fn cannot_list(path: &Path) -> String {
    format!("the directory of {} cannot be read", path.display())
}

/// How to send rotated files that were out of sight.
fn how_to_add(path: &Path) -> String {
    format!(
        "If you have the rotated files elsewhere, copy them beside the log with numbers that no rotation reaches, such as .90, run this command with `--resume {}*`, and delete the copies",
        path.display()
    )
}

/// For a log whose last file is not found again, after so many `lines` that it had when it was `modified`.
pub(super) fn gone(path: &Path, options: &Options, lines: u64, modified: Option<i64>) -> String {
    let time =
        modified.map(|time| format!(" from about {} on", in_message(Timestamp(time / SECOND * SECOND))));
    format!(
        "{}: lines may be lost{}, up to the oldest file that is left. The file that was read last ({} sent) was deleted, moved or replaced, and later ones may be gone too. {}",
        path.display(),
        time.unwrap_or_default(),
        counted(lines, unit(options)),
        how_to_add(path)
    )
}

pub(super) fn unfinished(path: &Path, current: &Current) -> String {
    let (is_log, path) = (path.extension().is_some_and(|ending| ending == "log"), path.display());
    if current.is_in_quotes {
        format!(
            "row {} of {path} has an open quote: it and the lines after it wait for the closing one (with --complete, at most a minute)",
            current.line + 1
        )
    } else {
        let advice = if is_log { "" } else { ". If such files are complete, add --complete" };
        format!("the last line of {path} has no newline yet, and waits for it{advice}")
    }
}

/// For an export that is there, but not as the last run left it after so many `lines`.
pub(super) fn rewritten(path: &Path, lines: u64) -> String {
    if lines == 0 {
        return format!(
            "{} was replaced before any of it was sent: rows that only an earlier version had are lost",
            path.display()
        );
    }
    format!(
        "{} was edited or replaced since the last run, and is sent from its first line: any rows that were sent already are in the channel \
         twice, and unsent ones that it no longer has are lost",
        path.display()
    )
}

pub(super) fn replaced(path: &Path) -> String {
    format!("{} was replaced: sending its new version, from the first line", path.display())
}

pub(super) fn emptied(path: &Path, options: &Options, lines: u64) -> String {
    format!(
        "{} was emptied or edited after {}, and is sent from its first line. If unsent lines were removed, they are missing in the channel. {}",
        path.display(),
        counted(lines, &format!("sent {}", unit(options))),
        how_to_add(path)
    )
}

/// For a file that is as short as one with a sensor's current value.
pub(super) fn overwritten(path: &Path) -> String {
    format!(
        "{} was emptied, overwritten or replaced: each new content is sent, but one that repeats or is soon overwritten can be missed. To send every value, \
         append it to the file, or pipe it",
        path.display()
    )
}

/// The same if the value has no newline.
pub(super) fn overwritten_without_newline(path: &Path, options: &Options) -> String {
    format!(
        "{} was overwritten while its only line had no newline: such values are {}. End each value with a newline, and append it to the file, or pipe it",
        path.display(),
        if options.is_complete { "sent when the next one comes, or after 5 seconds" } else { "not sent" }
    )
}

pub(super) fn edited(log: &Path) -> String {
    format!(
        "{} was edited or replaced, and is read again from its first line. If some of its lines were sent before, these are in the \
         channel twice{}",
        log.display(),
        if super::has_json_name(log) || super::has_table_name(log) {
            ", and `recv` gets them again (`load` keeps one row for each ID)"
        } else {
            ""
        }
    )
}

/// The option that has a file split so, if its hash tells that.
fn split_name(hash: Hash) -> Option<&'static str> {
    let known = [
        (Split::At(b"\n".into()), "as single lines"),
        (Split::At(b"\0".into()), "with --null"),
        (Split::Rows(RowEnds::default()), "with --csv"),
        (Split::Whole, "with --whole"),
    ];
    known.iter().find(|(split, _)| Hash::of_split(split) == hash).map(|(_, name)| *name)
}

/// How the last run has split a file, if this one does that in another way.
pub(super) fn earlier_split(before: Hash, now: &Split) -> &'static str {
    split_name(before).unwrap_or(match split_name(Hash::of_split(now)) {
        None => "with another --multiline or --delimiter",
        Some(_) => "with --multiline or --delimiter",
    })
}

/// The warning for a run that splits a file otherwise than the last one.
pub(super) fn other_split(path: &Path, before: Hash, now: &Split) -> String {
    let after = match now {
        Split::Before(_) => "with this --multiline",
        _ => split_name(Hash::of_split(now)).unwrap_or("in another way"),
    };
    format!(
        "the last run read {} {}, and those lines are not read again. This command asks to send its new lines {after}. If that is wrong, \
         stop the command if it runs, and give the earlier option again. If the last run was wrong, `netchan rm` the channel and send all again, first with --resume",
        path.display(),
        earlier_split(before, now)
    )
}

/// The error for such a run, if the last one has sent records after its last place.
pub(super) fn needs_split(path: &Path, before: Hash, now: &Split) -> String {
    format!(
        "the last run sent {} {}, and was stopped while it was sending, so that only the same options find where it ended. To change them, run it \
         once more with --resume and the earlier options",
        path.display(),
        earlier_split(before, now)
    )
}
