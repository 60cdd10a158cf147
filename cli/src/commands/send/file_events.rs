//! The messages about followed files: their events, their errors, and the answer to SIGUSR1.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use anyhow::anyhow;
use netchan::Timestamp;
use netchan_formats::time::in_message;
use netchan_tail::{ErrorKind, Event, EventKind, Follower, LogStatus, Reason};

use crate::input::files;
use crate::terminal::formats;
use crate::terminal::status::Status;
use crate::terminal::units::{bytes, counted};

/// Of more logs, those that are sent whole are only counted. A stop names so many with unsent lines.
const MAX_LISTED: usize = 8;

const SECOND: i64 = 1_000_000_000;

pub(super) fn error(error: netchan_tail::Error) -> anyhow::Error {
    refusal(&error.path, error.kind)
}

/// Adds a remedy to the reason why a file is not sent.
pub(super) fn refusal(path: &Path, why: ErrorKind) -> anyhow::Error {
    let remedy = match why {
        ErrorKind::Io(error) => return anyhow!(error).context(files::cannot_read(path)),
        ErrorKind::Input(error) => return anyhow!(error).context(path.display().to_string()),
        ErrorKind::Changed => {
            ". To send all that it has now, give it alone and add --from-start. This also happens if two machines share a --source or /etc/machine-id"
        }
        ErrorKind::Grown | ErrorKind::NoNote => ". To send it again, give it alone and add --from-start",
        ErrorKind::OtherSplit => ": run once with --resume and the earlier --multiline, --delimiter or --csv",
        ErrorKind::SameName(_) => ": send them by two commands, each with another --source",
        ErrorKind::NotAFile => ", as --follow and --resume need",
        ErrorKind::Followed(_) => ". To send it with other options, stop that process first",
        ErrorKind::PartOf(_) => ": give that too. --from-start would send its lines a second time",
        _ => "",
    };
    anyhow!("{} {why}{remedy}", path.display())
}

pub(super) struct Wording {
    pub(super) target: String,
    /// The word for a record: line or row.
    pub(super) word: &'static str,
    pub(super) follows: bool,
    /// The channel had records at the start, so a file that is new to it may have been sent under another name.
    pub(super) has_records: AtomicBool,
    /// The number of invalid lines of each log.
    pub(super) skipped: Mutex<BTreeMap<PathBuf, u64>>,
    /// The only input of `--resume`, if it is a link.
    pub(super) link: Option<PathBuf>,
    pub(super) status: Status,
}

impl Wording {
    pub(super) fn count_skipped(&self, log: &Path) {
        *self.skipped.lock().unwrap_or_else(PoisonError::into_inner).entry(log.to_owned()).or_default() += 1;
    }

    pub(super) fn print(&self, Event { path, kind, .. }: &Event) {
        let (file, Wording { target, word, status, .. }) = (path.display(), self);
        if let (EventKind::New { .. }, true, Some(link)) =
            (kind, self.has_records.load(Ordering::Relaxed), &self.link)
        {
            status.warn(format_args!("only the present target of the link {} is sent: to miss none, give the directory of its targets instead", link.display()));
        }
        match kind {
            EventKind::Awaited => status.tell(format_args!("{file} does not exist yet: waiting for it, to send it to the channel {target}")),
            EventKind::Empty => status.tell(format_args!("{file}: there are no files yet: waiting for them, to send them to the channel {target}")),
            EventKind::New { has_appeared: true } => status.tell(format_args!("following the new file {file}")),
            EventKind::New { .. } if self.has_records.load(Ordering::Relaxed) => status.tell_often("new file", format_args!("{file}: new to {target}, sending from the first line")),
            EventKind::SentBefore { other, lines } => status.tell_often(
                "sent before",
                format_args!("{file} was sent to {target} before, as {} ({}): sending only what follows. --from-start sends all of it again", other.display(), counted(*lines, word)),
            ),
            EventKind::Moved(from) => status.say(format_args!("following {file}, which was {}", from.display())),
            EventKind::Added => status.tell_often("added", format_args!("{file} is added to {target}, after the later lines that it has already")),
            EventKind::LeftOut(reason) => self.print_left_out(path, reason),
            EventKind::Lost { since, after, before } => status.warn(format_args!(
                "{file}: lines may be lost{}, {}before those of {}: a file was deleted, moved or replaced before it was sent. If you have it, put it beside the log as {file}.90, and give both to --resume",
                since.map(|time| format!(" from about {} on", in_message(Timestamp(time.0 / SECOND * SECOND)))).unwrap_or_default(),
                after.as_ref().map(|after| format!("after those of {} and ", after.display())).unwrap_or_default(),
                before.display()
            )),
            EventKind::Damaged(why) => status.warn(format_args!("{file} {why}. Going on without its unsent lines; once it can be read, --resume adds them")),
            EventKind::Gone(count) => status.warn(format_args!("{file} is gone, and {target} may lack {} of it. If you have a copy, put it back under this name", bytes(*count))),
            EventKind::Held => status.warn_often("held", format_args!("{file} was replaced or removed before the channel had it: its lines are kept, but are lost if this command ends first")),
            EventKind::Restored => status.warn(format_args!("{target} has lost lines of {file}, by a restored backup or a power failure. They are sent again, as far as the files still have them")),
            EventKind::Forgotten => status.warn_often("forgotten", format_args!("{target} has forgotten how many lines of {file} it has, because thousands of other senders have used it since: those of the last second before the last stop may be there twice")),
            EventKind::Replaced => status.tell(format_args!("{file} was replaced: sending its new version")),
            EventKind::Rewritten(lines) => status.warn_often("rewritten", format_args!(
                "{file} was emptied or edited after {}, and is read again from its first line: lines that it has kept are in the channel twice, and unsent ones that it has lost are missing",
                counted(*lines, word)
            )),
            EventKind::Edited(lines) => status.warn_often("edited", format_args!("{file} was saved anew, and goes on after {word} {lines}: an edit before that is not sent. --from-start sends all of it again")),
            EventKind::MayMiss(other) => status.warn_often("unseen", format_args!(
                "{file}: files before or after {} may have come and gone unseen. Keep rotated files beside the log, with a number or a date, until they are sent",
                other.display()
            )),
            EventKind::MayRepeat(other) => status.warn_often("copy", format_args!("{file} begins with all lines of {}, and both are sent. If one is a copy, these are in the channel twice", other.display())),
            EventKind::Unfinished { open_row: Some(row) } => self.print_unfinished(&format!(
                "row {row} of {file} has an open quote: it and the lines after it wait for the closing one. If the quote is a stray one, correct it, or add --complete --skip-invalid"
            )),
            EventKind::Unfinished { .. } => self.print_unfinished(&format!("the last {word} of {file} has no end yet, and waits for it. If such files are complete, add --complete")),
            EventKind::Regrown { line, is_read_again } => status.warn(format_args!(
                "{word} {line} of {file} has grown since it was taken as complete: {}. Write such files under a name that ends in .tmp",
                if *is_read_again { "it is read again" } else { "what was added is the next record" }
            )),
            EventKind::Joined(next) => status.tell_often("joined", format_args!("{file} ends within a line, which is sent together with the first one of {}", next.display())),
            EventKind::Hole(count) => status.tell_often("hole", format_args!("{file} begins with {count} NUL bytes, which are not sent: copytruncate leaves them if the program does not append")),
            EventKind::NoText(advice) => status.warn(format_args!("the lines of {file} are sent as they are, but it {advice}")),
            EventKind::Format(warning) => status.warn(formats::warning(file, warning.clone())),
            EventKind::OtherSplit => status.warn(format_args!("the last run has split {file} with another --multiline, --delimiter or --csv. Only its new lines are split as this command says")),
            EventKind::NotSaved(error) if self.follows => status.tell_often("ledger", format_args!("the ledger of {file} cannot be saved ({error}): the next run knows only its last two files")),
            _ => {}
        }
    }

    fn print_unfinished(&self, text: &str) {
        if self.follows { self.status.tell_often("unfinished", text) } else { self.status.warn(text) }
    }

    fn print_left_out(&self, path: &Path, reason: &Reason) {
        let (file, status) = (path.display(), self.status);
        match reason {
            Reason::BeforeFirstRun { log, more } => status.tell(format_args!(
                "{file} {} older than this first run, and left out. To add those lines once, after the newer ones, give {} and its rotated files to --resume, with the same options",
                if *more == 0 { "is".into() } else { format!("and {} are", counted(*more as u64, "more file")) },
                log.display()
            )),
            Reason::Stray(log) => status.tell_often("stray", format_args!(
                "{file} is not sent: it has the name of a rotation of {}, which has gone past it. If the channel lacks its lines, rename it, or give it alone to --resume",
                log.display()
            )),
            Reason::PartOf(log) => status.tell(format_args!("{file} is left out, since its lines are sent as those of {}", log.display())),
            Reason::Followed(process) => status.tell_often("followed", format_args!("{file} is left to process {process}, which follows it and its later rotations")),
            Reason::Vanished => status.warn_often("vanished", format_args!("{file} was gone as soon as it appeared, and is not sent: keep each file until it is in the channel")),
            Reason::Unreadable(why) => status.warn(format_args!("{file} is left out until it changes: it {why}")),
            Reason::Directory if self.follows => status.warn_often("directory", format_args!(
                "the directory {file} is not followed: for the files in all of them, give the pattern '{}' too",
                path.with_file_name("*/*").display()
            )),
            reason => files::warn_of_skipped(path, reason, status),
        }
    }

    /// Says how far the channel is behind each log. `skipped` has the numbers of their invalid lines.
    pub(super) fn report(&self, mut logs: Vec<LogStatus>) {
        let skipped = self.skipped.lock().unwrap_or_else(PoisonError::into_inner).clone();
        logs.retain(|log| log.is_there);
        let mut whole = 0;
        for LogStatus { path, unsent, at_risk, has_lost, .. } in &logs {
            let text = match (*unsent, skipped.get(path)) {
                (0, Some(count)) => format!(
                    "this run has skipped {}; nothing else waits to be sent",
                    counted(*count, "invalid line")
                ),
                (0, None) if *has_lost => {
                    "all its valid lines are in the channel, apart from what was reported as lost".into()
                }
                (0, None) if logs.len() <= MAX_LISTED => "all its valid lines are in the channel".into(),
                (0, None) => {
                    whole += 1;
                    continue;
                }
                (unsent, _) if *at_risk > 0 => format!(
                    "{} are not in the channel yet. Some are from files that are gone, and are lost if this command stops",
                    bytes(unsent)
                ),
                (unsent, _) => format!("{} are not in the channel yet", bytes(unsent)),
            };
            self.status.warn(format_args!("{}: {text}", path.display()));
        }
        if logs.is_empty() {
            self.status.warn("there are no files to send yet");
        } else if whole > 0 {
            let other = if whole < logs.len() { "other " } else { "" };
            self.status.warn(format_args!("all valid lines of {whole} {other}files are in the channel"));
        }
    }

    /// Says what a stop waits for. A second signal ends the process without another message.
    pub(super) fn announce_drain(&self, unsent: u64) {
        if unsent > 0 {
            let (unsent, limit) = (bytes(unsent), Follower::DRAIN_TIME.as_secs());
            self.status.tell(format_args!(
                "stopping: trying for up to {limit} seconds to send the last {unsent}. A second signal leaves them behind"
            ));
        }
    }

    /// Names the logs whose files have more than the channel has acknowledged.
    pub(super) fn warn_of_unsent(&self, logs: impl Iterator<Item = LogStatus>) {
        let mut behind = logs.filter(|log| log.unsent > log.at_risk);
        for LogStatus { path, unsent, at_risk, .. } in behind.by_ref().take(MAX_LISTED) {
            let (file, unsent) = (path.display(), bytes(unsent - at_risk));
            self.status
                .warn(format_args!("{file}: up to {unsent} are unsent: keep the file for the next run"));
        }
        if let more @ 1.. = behind.count() as u64 {
            self.status.warn(format_args!("there are unsent lines in {}", counted(more, "more file")));
        }
    }

    /// Names the logs that lose lines because the command ends. Returns true if there are any.
    pub(super) fn warn_of_dropped(&self, logs: impl Iterator<Item = LogStatus>) -> bool {
        let dropped: Vec<_> = logs.filter(|log| log.at_risk > 0).collect();
        for LogStatus { path, at_risk, .. } in &dropped {
            self.status.warn(format_args!(
                "{}: {} of files that are gone or replaced were not acknowledged, and may be lost",
                path.display(),
                bytes(*at_risk)
            ));
        }
        !dropped.is_empty()
    }
}
