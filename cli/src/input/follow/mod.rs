//! Sends files over several runs, each killed at any moment, without losing or repeating a record: for `send --resume` and
//! `--follow`.
//!
//! Each file has a producer in the channel, whose log counts its records (the sequence). So how many records an earlier run sent
//! is known exactly. Which bytes they were is known from a [`Place`]: a record with this sequence begins here. It is saved with the
//! producer *before* the records after it are sent. The next run goes there, and passes over the records that the log has.
//!
//! A log may be rotated at any time, also while nothing runs. [`rotation`] then finds the file that the place is in, and those
//! that came [`next`] in the [`series`], but none of the [`past`]. A log that was [`copied`] and truncated may have the same lines again. Lines
//! that come [`late`] to a rotated file are sent too, records that a rotation has split are [`joined`], and the [`history`] knows what the log was
//! while nobody could read it, and the [`versions`] of an export are kept in case it is [`overwritten`]. Not every file with such a name is a rotation: see [`roles`] and [`backup`]. Logs come and go in
//! [`directories`]. The [`backlog`] is what a first run leaves out or later ones have [`missed`], and [`edits`] are noticed, also by [`checksums`].
//!
//! This machine also lists the files that were [`sent`], or [`measured`] by a plain `send`, for their [`recognition`] under other paths. Their [`rows`] tell a new export from an edit.

mod backlog;
mod backup;
mod checksums;
mod chunk_start;
mod copied;
mod current;
mod directories;
mod directory;
mod edits;
mod history;
mod identity;
mod joined;
mod late;
mod link;
mod logs;
mod measured;
mod messages;
mod missed;
mod next;
mod overwritten;
mod packed;
mod past;
mod place;
mod recognition;
mod registry;
mod resume;
mod roles;
mod rotation;
mod rows;
mod saved;
mod sent;
mod series;
#[cfg(test)]
mod tests;
mod versions;

use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use netchan_formats::Split;
use netchan_formats::csv::Table;

pub(crate) use self::backlog::Backlog;
pub(crate) use self::chunk_start::ChunkStart;
use self::copied::Truncation;
use self::current::{Current, End};
pub(crate) use self::directories::{Change, Directories, Missing, Rules, SCAN_INTERVAL};
pub(crate) use self::directory::Directory;
use self::history::History;
pub(crate) use self::history::Watcher;
pub(crate) use self::identity::Identity;
use self::joined::Rest;
use self::late::Late;
pub(crate) use self::link::EarlierTarget;
pub(crate) use self::logs::Log;
pub(crate) use self::measured::{Measured, ReadFile};
use self::next::Next;
pub(crate) use self::packed::unpacking_advice;
pub(crate) use self::past::Beginning;
use self::past::Past;
use self::place::{Note, Relation};
pub(crate) use self::place::{Place, machine, producer};
pub(crate) use self::registry::{Registered, forget, register, registered_as};
pub(crate) use self::roles::{Role, is_compressed_twin, is_copy_of, is_no_rotation};
pub(crate) use self::rotation::{dated_target, modified, name_after_gzip, name_before_gzip};
pub(crate) use self::rows::{Rows, has_json_name, has_table_name};
pub(crate) use self::saved::SavedPlace;
pub(crate) use self::sent::SentLog;
pub(crate) use self::versions::Versions;
use crate::input::content::{Content, FileId};
use crate::input::{Origin, PlaceWhen, Step};
use crate::terminal::status::Status;

/// How often files are looked at.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Bytes before a place in which the last event time is looked for: more than a stack trace has.
const BEFORE: u64 = 64 << 10;
/// The longest time between two places, if records were sent meanwhile.
const PLACE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a new file must have had content before the old one is left: other writers may still have that open.
const REOPEN_TIME: Duration = Duration::from_millis(250);
/// The same if the old file ends in the middle of a line, whose writer may be about to finish it.
const LINE_TIME: Duration = Duration::from_secs(5);
/// How long a complete table may end within quotes, before the opening one counts as a stray one.
const QUOTE_TIME: Duration = Duration::from_secs(60);
/// How long a copy of the log must be unchanged before the log counts as truncated: that follows at once.
const COPY_TIME: Duration = Duration::from_secs(5);

/// How long the last record of a file waits for more lines, if it may have several.
pub(crate) const RECORD_TIME: Duration = Duration::from_secs(1);

/// How files are read.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub(crate) split: Split,
    /// With `--csv`, before the first row of a file.
    pub(crate) table: Option<Table>,
    /// Bytes of the longest record.
    pub(crate) limit: usize,
    /// Goes on for ever: a file may be missing, and lost lines are no error.
    pub(crate) follows: bool,
    /// Directories are followed, so that a file with a new name may be found there.
    pub(crate) scans: bool,
    /// What has no delimiter at the end of the last file is a record too: at once, or if it `follows`, when the file is quiet.
    pub(crate) is_complete: bool,
    /// The channel is sealed at the end, and may be so already: no place is saved that no record follows.
    pub(crate) seals: bool,
    /// Something is read from the lines, which must be UTF-8 for that.
    pub(crate) needs_utf8: bool,
    /// Records that are too long do not end the input.
    pub(crate) skips: bool,
    /// All files that are sent, none of which is the rotated file of another.
    pub(crate) files: Arc<[PathBuf]>,
    pub(crate) status: Status,
    pub(crate) pauses: Pauses,
}

/// Times between steps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pauses {
    /// See [`PLACE_INTERVAL`].
    place: Duration,
    /// See [`REOPEN_TIME`].
    reopen: Duration,
    /// See [`LINE_TIME`].
    line: Duration,
    /// See [`COPY_TIME`].
    copy: Duration,
    /// See [`RECORD_TIME`].
    record: Duration,
    /// See [`late::LATE_TIME`].
    late: Duration,
    /// See [`resume::RENAME_TIME`].
    rename: Duration,
}

impl Pauses {
    /// For logs of followed directories. A new file at a log's path is read only after a scan, which may find that it is another log.
    pub(crate) fn with_scans(self) -> Pauses {
        Pauses { reopen: self.reopen + 2 * SCAN_INTERVAL, ..self }
    }
}

impl Default for Pauses {
    fn default() -> Pauses {
        Pauses {
            place: PLACE_INTERVAL,
            reopen: REOPEN_TIME,
            line: LINE_TIME,
            copy: COPY_TIME,
            record: RECORD_TIME,
            late: late::LATE_TIME,
            rename: resume::RENAME_TIME,
        }
    }
}

/// What the channel knows of a file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Known {
    /// Its records in the channel.
    pub(crate) sequence: u64,
    /// The producer's note; empty if there is none.
    pub(crate) note: String,
    /// The note was saved on this machine alone, before the channel was reached.
    pub(crate) is_local: bool,
    /// The file is an export that has none of the rows that were sent last.
    pub(crate) is_replaced: bool,
    /// The file lacks the place, but has most of the rows that are remembered of it.
    pub(crate) has_rows: bool,
    /// This machine has a checksum of all that is before the place.
    pub(crate) has_checksum: bool,
    /// It is followed, and has the place, but other rows before it.
    pub(crate) is_edited: bool,
    /// All lines before the place were skipped as invalid.
    pub(crate) is_rejected: bool,
    /// This machine's list for the log.
    pub(crate) sent: Option<SentLog>,
}

impl Known {
    /// Returns whether the file at `path` has what was sent.
    pub(crate) fn is_in(&self, path: &Path) -> bool {
        let Ok(Note::Place { place, .. }) = self.note.parse() else { return false };
        Content::open(path, true).and_then(|content| place.is_in(&content)).unwrap_or(false)
    }

    /// The same, or the place where a run began that never reached the channel, if the channel knows nothing.
    pub(crate) fn or_local(self, unreached: Option<String>) -> Known {
        let note = unreached.filter(|_| self.sequence == 0 && self.note.is_empty());
        note.map_or(self, Known::local)
    }

    /// A place that the channel does not have yet.
    pub(crate) fn local(note: String) -> Known {
        Known { note, is_local: true, ..Known::default() }
    }

    /// Whether the channel had more records when the note was saved: it remembers a limited number of producers.
    pub(crate) fn is_forgotten(&self) -> bool {
        matches!(self.note.parse(), Ok(Note::Place { sequence, .. }) if sequence > self.sequence)
    }
}

/// Where a run begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Start {
    /// Records after the place that are in the channel already.
    pub(crate) skip: u64,
    /// The place, in bytes of the file.
    pub(crate) offset: u64,
}

/// What [`Tail::read`] found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reached {
    /// The end of the newest file.
    End,
    /// The end of a rotated file. The next one is read soon.
    Rotation,
    /// A record to which more lines may belong. It is sent soon.
    OpenRecord,
}

/// Hands over a step. An error means that nobody takes it any more.
type Out<'a> = &'a mut dyn FnMut(Step) -> Result<()>;

/// A file that is read on as it grows, through its rotations.
#[derive(Debug)]
pub(crate) struct Tail {
    path: PathBuf,
    options: Options,
    /// `None` before there is a file.
    current: Option<Current>,
    /// Only rotated files that were modified after this time come next, and none of those in `past`.
    rotated_after: Option<i64>,
    past: Past,
    /// It knows the rotated files that other runs have sent on their own.
    sent: Option<SentLog>,
    /// Rotated files that may still get lines, the newest last.
    late: Vec<Late>,
    /// The last place was one in them, or will be.
    is_late_last: bool,
    /// The records after the place of an earlier run are in one of them.
    begins_late: bool,
    /// The channel has no place to go on from. The next run needs one even if nothing is sent, since the log may be rotated until then.
    is_first_run: bool,
    history: History,
    versions: Versions,
    /// See [`Beginning::is_left`] and [`Beginning::file`].
    is_left: Arc<AtomicBool>,
    first_file: Option<Content>,
    /// What to tell the user first.
    lost: Option<String>,
    /// The last file was not found again.
    has_gap: bool,
    /// That was reported as a loss of all files before the oldest one that is left.
    is_after_loss: bool,
    /// Since when the new file after a rotation has content.
    next_since: Option<Instant>,
    /// The log, while the file before it is still read. It may be deleted meanwhile.
    upcoming: Option<Content>,
    /// The newest rotated file that cannot be read here: when it was modified.
    unreadable: Option<i64>,
    /// The file that was empty when the last run saved its place there.
    was_empty: Option<Identity>,
    /// See [`Beginning::is_awaited`].
    is_awaited: bool,
    /// It is an old rotation that is sent on its own, so that its last line gets no end.
    is_finished: bool,
    /// The user was told that a line waits for its end.
    has_mentioned_rest: bool,
    /// A warning was given that a file of one value was overwritten.
    has_mentioned_value: bool,
    /// The backup that was named last.
    backup: Cell<Option<FileId>>,
}

impl Tail {
    /// Goes to where the file's next record is. Blocks.
    ///
    /// # Errors
    /// A file cannot be read, or it was changed otherwise than by a rotation, and is not `follow`ed.
    pub(crate) fn open(
        path: PathBuf,
        options: Options,
        beginning: Beginning,
        known: &Known,
    ) -> Result<(Tail, Start)> {
        let mut tail = Tail { sent: known.sent.clone(), ..Tail::from_start(path, options, beginning) };
        let start = match known.note.as_str() {
            "" => {
                ensure!(
                    known.sequence == 0,
                    "{} records of {} are in the channel, but not the note that an earlier run saved with them. To send the \
                     file from its first line, add --from-start",
                    known.sequence,
                    tail.path.display()
                );
                Start::default()
            }
            note => {
                (tail.rotated_after, tail.is_first_run, tail.first_file) = (None, known.is_local, None);
                let start = tail.go_to(note.parse()?, known)?;
                if let Some(current) = tail.current.as_mut().filter(|_| known.is_local) {
                    // The channel needs a place before its first record.
                    current.placed = None;
                }
                start
            }
        };
        Ok((tail, start))
    }

    /// Sets the files that are sent, when they have changed.
    pub(crate) fn set_files(&mut self, files: &Arc<[PathBuf]>) {
        self.options.files = Arc::clone(files);
    }

    /// For an old rotation: has its last line sent even without an end, unless it may still grow, or would end the command as invalid.
    pub(crate) fn take_as_finished(&mut self) {
        let Options { needs_utf8, skips, pauses, .. } = self.options;
        let is_old =
            |file: Content| file.is_gzip || file.version().is_ok_and(|version| version.age() >= pauses.line);
        self.is_finished = (skips || !needs_utf8) && Content::open(&self.path, true).is_ok_and(is_old);
    }

    /// The last bytes before where it begins.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(crate) fn before(&self) -> io::Result<Vec<u8>> {
        let Some(Current { content, offset, .. }) = &self.current else { return Ok(Vec::new()) };
        let count = BEFORE.min(*offset);
        content.bytes(offset - count, usize::try_from(count).unwrap_or_default())
    }

    /// Returns whether it reads the log itself, not a rotated file.
    pub(crate) fn is_in_log(&self) -> bool {
        self.current.as_ref().is_some_and(|current| current.path == self.path)
    }

    /// Where its next record begins, if there is a file.
    pub(crate) fn place(&self) -> Option<Place> {
        self.current.as_ref().map(|current| current.place(&self.options))
    }

    /// Begins with the first line of the file as it was when the command began, whatever was sent before.
    pub(crate) fn from_start(path: PathBuf, options: Options, beginning: Beginning) -> Tail {
        let Beginning { past, time, history, versions, is_left, file, is_awaited, .. } = beginning;
        Tail {
            path,
            options,
            current: None,
            rotated_after: Some(time),
            past,
            sent: None,
            late: Vec::new(),
            is_late_last: false,
            begins_late: false,
            is_first_run: true,
            history,
            versions,
            is_left,
            first_file: file,
            lost: None,
            has_gap: false,
            is_after_loss: false,
            next_since: None,
            upcoming: None,
            unreadable: None,
            was_empty: None,
            is_awaited,
            is_finished: false,
            has_mentioned_rest: false,
            has_mentioned_value: false,
            backup: Cell::new(None),
        }
    }

    /// Hands over what is new in the file, and in those that rotations made. Blocks.
    ///
    /// # Errors
    /// A file cannot be read, a record is too long, or nobody takes the steps.
    pub(crate) fn read(&mut self, out: Out<'_>) -> Result<Reached> {
        if let Some(lost) = self.lost.take() {
            out(Step::Lost(lost))?;
        }
        self.read_versions(out)?;
        if self.begins_late {
            self.read_late(out)?;
        }
        let reached = self.read_current(out)?;
        self.read_late(out)?;
        Ok(reached)
    }

    fn read_current(&mut self, out: Out<'_>) -> Result<Reached> {
        loop {
            if std::mem::take(&mut self.has_gap) {
                out(Step::Gap)?;
            }
            if self.current.is_none() && !self.begin(out)? {
                return Ok(Reached::End);
            }
            self.is_awaited = false;
            // Looked for before reading: what was written before the writer went on is read then.
            let next = self.next(out)?;
            if let Some(current) = &mut self.current {
                current.notice_change(&self.options)?;
                if current.waits_for_packing(&self.options)? {
                    return Ok(Reached::End);
                }
            }
            if self.is_truncated()? {
                self.recover(out)?;
                continue;
            }
            let Some(current) = &mut self.current else { return Ok(Reached::End) };
            let Options { follows, is_complete, pauses, status, .. } = self.options;
            let waits = follows && (!is_complete || current.is_in_quotes) && matches!(next, Next::None);
            if waits && !self.has_mentioned_rest && current.is_quiet(pauses.line)? {
                self.has_mentioned_rest = true;
                status.tell(messages::unfinished(&self.path, current));
            }
            // Whoever takes an export away holds it to be complete, and only this command still has its last row.
            let is_taken =
                !current.is_log && !self.path.exists() && rows::is_export(&self.path, &self.options);
            let quiet_time = |current: &Current| match (is_taken, current.is_in_quotes) {
                (true, _) => pauses.reopen.min(REOPEN_TIME),
                (false, true) => QUOTE_TIME,
                (false, false) => pauses.line,
            };
            let is_quiet = current.is_quiet(quiet_time(current))?;
            let end = match next {
                Next::None if self.is_finished => End::Last,
                Next::None if self.options.is_complete && (is_quiet || !self.options.follows) => End::Last,
                Next::None => End::Waiting,
                // The last record may go on there.
                Next::Soon | Next::File(..) => End::Open,
            };
            current.read(&self.options, end, out)?;
            let (content, path) = match next {
                Next::File(content, path) => (content, path),
                Next::Soon => return Ok(Reached::Rotation),
                Next::None if !current.is_intact()? => continue,
                // The last line of an old file comes before the lines of the next one, which may correct it.
                Next::None
                    if end == End::Waiting && is_complete && current.is_quiet(quiet_time(current))? =>
                {
                    continue;
                }
                Next::None if current.rest_due.is_some() => return Ok(Reached::OpenRecord),
                Next::None => return Ok(Reached::End),
            };
            let is_log = path == self.path;
            let truncation = self.truncation_of(&content, &path)?;
            let Some(current) = &mut self.current else { return Ok(Reached::End) };
            match truncation {
                Truncation::Truncated => {}
                Truncation::Copied | Truncation::Overwritten => {
                    self.history.read(&content, &self.path, is_log);
                    (current.content, current.path) = (content, path);
                    (current.is_original, current.seen, current.is_named) = (is_log, None, false);
                    (current.rows, current.sum, current.is_replaced) = (Rows::default(), None, false);
                    if truncation == Truncation::Overwritten && !self.options.seals {
                        // The next run would take the other file for a rotation, if the last place stayed there.
                        let version = current.content.version()?;
                        current.modified = version.modified;
                        current.mention_same_lines(version.len, &self.options);
                        current.hand_over_place(current.next_place(), &self.options, out)?;
                    }
                    continue;
                }
                Truncation::Soon => return Ok(Reached::Rotation),
                Truncation::Unclear => self.options.status.warn(format_args!(
                    "{} begins with all lines of its copy {}, and is sent from its first line. If it was not truncated after it was \
                     copied, these lines are in the channel twice",
                    self.path.display(),
                    current.path.display()
                )),
            }
            let mut new = Current::after(current.modified, content, path, is_log)?;
            // A rotation since the directory was read has put another file before the log. A later one shows in its first bytes.
            if is_log && !matches!(self.next(out)?, Next::File(_, path) if path == self.path) {
                continue;
            }
            let Some(current) = &mut self.current else { return Ok(Reached::End) };
            match current.rest_in(
                &new,
                !is_log || self.options.is_complete && !self.options.follows,
                &self.options,
            )? {
                Rest::Open => return Ok(Reached::OpenRecord),
                Rest::Lines { record, old, new: more } => {
                    new = current.hand_over_joined(new, (record, old, more), &self.options, out)?;
                }
                Rest::None if is_log && current.is_rest_kept_by(&new.content, &self.options)? => {}
                Rest::None if current.rest.is_some() => current.read(&self.options, End::Last, out)?,
                Rest::None => {}
            }
            self.report_gone(&new, is_log, out)?;
            let was_log =
                self.upcoming.as_ref().is_some_and(|log| log.id == new.content.id && !log.is_deleted());
            if is_log || was_log {
                self.warn_unless_kept(&new.content)?;
            }
            // An export may have its earlier rows again, also if they were kept.
            if !rows::is_export(&self.path, &self.options) && (!is_log || self.is_current_rotated()) {
                new.origin = Origin::Rotation;
            }
            let Some(current) = &mut self.current else { return Ok(Reached::End) };
            // An empty file tells nothing.
            let beside = match current.offset {
                // If it is restored, `--resume` adds its rest as a file of its own.
                _ if current.is_damaged => None,
                0 => current.beside.clone().filter(|beside| beside.relation == Relation::Older),
                _ => Some(current.beside_other(Relation::Older)?),
            };
            if let Some(old) = self.current.replace(Current { beside, ..new }) {
                self.leave(old)?;
            }
            (self.next_since, self.rotated_after, self.upcoming) = (None, None, None);
        }
    }

    /// Saves the place after the last record, unless it is saved. A file that was sealed takes no more notes.
    ///
    /// # Errors
    /// Nobody takes the step.
    pub(crate) fn finish(&mut self, out: Out<'_>) -> Result<()> {
        match &mut self.current {
            Some(current) if !self.options.seals => {
                if (self.is_late_last || self.is_first_run) && current.placed.is_none() {
                    return current.hand_over_place(PlaceWhen::NewFile, &self.options, out);
                }
                current.settle(&self.options, Duration::ZERO, out)
            }
            _ => Ok(()),
        }
    }

    /// The unfinished last line that waits for its end, if there is one.
    pub(crate) fn rest(&self) -> Option<&Path> {
        self.current.as_ref().filter(|current| current.has_open_line()).map(|_| &*self.path)
    }

    /// The number of the row that [`rest`](Self::rest) is about, if it waits for a closing quote.
    pub(crate) fn open_row(&self) -> Option<u64> {
        self.current.as_ref().filter(|current| current.is_in_quotes).map(|current| current.line + 1)
    }

    /// The file and the offset up to which records were handed over.
    pub(crate) fn reached(&self) -> Option<(FileId, u64)> {
        self.current.as_ref().map(|current| (current.content.id, current.offset))
    }
}
