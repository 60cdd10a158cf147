//! Sends files over several runs, each killed at any moment, without losing or repeating a record: for `send --resume` and
//! `--follow`.
//!
//! Each file has a producer in the channel, whose log counts its records (the sequence). So how many records an earlier run sent
//! is known exactly. Which bytes they were is known from a [`Place`]: a record with this sequence begins here. It is saved with the
//! producer *before* the records after it are sent. The next run goes there, and passes over the records that the log has.
//!
//! A log may be rotated at any time, also while nothing runs. [`rotation`] then finds the file that the place is in, and those
//! that came after it in the [`series`], but none of the [`past`]. A log that was [`copied`] and truncated may have the same lines again. Lines
//! that come [`late`] to a rotated file are sent too, records that a rotation has split are [`joined`], and the [`history`] knows what the log was
//! while nobody could read it. Not every file with such a name is a rotation: see [`roles`] and [`backup`]. Logs come and go in
//! [`directories`]. The [`backlog`] is what a first run leaves out, and [`checksums`] find edits.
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
mod history;
mod identity;
mod joined;
mod late;
mod link;
mod logs;
mod measured;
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

use std::cell::Cell;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use netchan::Timestamp;

pub(crate) use self::backlog::Backlog;
pub(crate) use self::chunk_start::ChunkStart;
use self::copied::Truncation;
use self::current::{Current, End};
pub(crate) use self::directories::{Change, Directories, Rules, SCAN_INTERVAL};
pub(crate) use self::directory::Directory;
use self::history::History;
pub(crate) use self::history::Watcher;
use self::identity::Identity;
use self::joined::Rest;
use self::late::Late;
pub(crate) use self::link::EarlierTarget;
pub(crate) use self::logs::Log;
pub(crate) use self::measured::{Measured, ReadFile};
pub(crate) use self::past::Beginning;
use self::past::{Mark, Past};
use self::place::{Note, Relation};
pub(crate) use self::place::{Place, machine, producer};
pub(crate) use self::registry::{Registered, forget, register, registered_as};
pub(crate) use self::roles::{Role, is_compressed_twin, is_copy_of, is_no_rotation};
pub(crate) use self::rotation::{dated_target, name_after_gzip, name_before_gzip};
pub(crate) use self::rows::Rows;
pub(crate) use self::saved::SavedPlace;
pub(crate) use self::sent::SentLog;
use self::series::Series;
use crate::args::time::in_message;
use crate::input::content::{Content, FileId};
use crate::input::split::Split;
use crate::input::{PlaceWhen, Step};
use crate::terminal::status::Status;
use crate::terminal::units::counted;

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

const KEEP_ROTATED: &str = "keep rotated files in the log's directory until they are sent (in logrotate: a high `rotate`, and no `olddir`)";
const FILL_GAP: &str =
    "If you have rotated files elsewhere, put them back and run the command with --resume for them and";
const SHARED_SOURCE: &str = "This also happens if two machines share a --source or /etc/machine-id";

/// How files are read.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub(crate) split: Split,
    /// Bytes of the longest record.
    pub(crate) limit: usize,
    /// Goes on for ever: a file may be missing, and lost lines are no error.
    pub(crate) follows: bool,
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
    /// It is a followed export that has the place, but other rows before it.
    pub(crate) is_edited: bool,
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
    /// Rotated files that may still get lines, the newest last.
    late: Vec<Late>,
    /// The last place was one in them, or will be.
    is_late_last: bool,
    /// The records after the place of an earlier run are in one of them.
    begins_late: bool,
    /// The channel has no place to go on from. The next run needs one even if nothing is sent, since the log may be rotated until then.
    is_first_run: bool,
    history: History,
    /// See [`Beginning::is_left`] and [`Beginning::file`].
    is_left: Arc<AtomicBool>,
    first_file: Option<Content>,
    /// What to tell the user first.
    lost: Option<String>,
    /// The last file was not found again.
    has_gap: bool,
    /// Since when the new file after a rotation has content.
    next_since: Option<Instant>,
    /// The log, while the file before it is still read. It may be deleted meanwhile.
    upcoming: Option<Content>,
    /// The newest rotated file that cannot be read here: when it was modified.
    unreadable: Option<i64>,
    /// The file that was empty when the last run saved its place there.
    was_empty: Option<Identity>,
    /// The user was told that a line waits for its end.
    has_mentioned_rest: bool,
    /// The backup that was named last.
    backup: Cell<Option<FileId>>,
}

/// The file after the current one.
enum Next {
    None,
    /// It has content only since a moment.
    Soon,
    File(Content, PathBuf),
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
        let mut tail = Tail::from_start(path, options, beginning);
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
        let Beginning { past, time, history, is_left, file, .. } = beginning;
        Tail {
            path,
            options,
            current: None,
            rotated_after: Some(time),
            past,
            late: Vec::new(),
            is_late_last: false,
            begins_late: false,
            is_first_run: true,
            history,
            is_left,
            first_file: file,
            lost: None,
            has_gap: false,
            next_since: None,
            upcoming: None,
            unreadable: None,
            was_empty: None,
            has_mentioned_rest: false,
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
            // Looked for before reading: what was written before the writer went on is read then.
            let next = self.next(out)?;
            if self.is_truncated()? {
                self.recover(out)?;
                continue;
            }
            let Some(current) = &mut self.current else { return Ok(Reached::End) };
            let Options { follows, is_complete, pauses, status, .. } = self.options;
            let waits = follows && (!is_complete || current.is_in_quotes) && matches!(next, Next::None);
            if waits && !self.has_mentioned_rest && current.is_quiet(pauses.line)? {
                self.has_mentioned_rest = true;
                status.tell(unfinished(&self.path, current));
            }
            let is_quiet = current.is_quiet(if current.is_in_quotes { QUOTE_TIME } else { pauses.line })?;
            let end = match next {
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
                    if truncation == Truncation::Overwritten && !self.options.seals {
                        // The next run would take the other file for a rotation, if the last place stayed there.
                        current.modified = current.content.version()?.modified;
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
                Rest::None if current.rest.is_some() => current.read(&self.options, End::Last, out)?,
                Rest::None => {}
            }
            self.report_gone(&new, is_log, out)?;
            if is_log {
                self.warn_unless_kept(&new.content)?;
            }
            let Some(current) = &mut self.current else { return Ok(Reached::End) };
            // An empty file tells nothing.
            let beside = match current.offset {
                0 => current.beside.clone().filter(|beside| beside.relation == Relation::Older),
                _ => Some(current.beside_other(Relation::Older)?),
            };
            if let Some(old) = self.current.replace(Current { beside, ..new }) {
                self.leave(old)?;
            }
            (self.next_since, self.rotated_after, self.upcoming) = (None, None, None);
        }
    }

    /// A file is about to be read. Tells of files before it that were deleted before that.
    fn report_gone(&self, file: &Current, is_log: bool, out: Out<'_>) -> Result<()> {
        let is_after_deleted =
            self.current.as_ref().is_some_and(|last| last.is_gone() && last.content.id != file.content.id);
        if is_after_deleted && !is_log && !file.head.is_empty() && !self.history.has_seen(&file.content) {
            out(Step::Lost(format!(
                "{} was rotated while this command was suspended or held up. If files before {} were deleted meanwhile, their lines are lost to \
                 the channel; {KEEP_ROTATED}",
                self.path.display(),
                file.path.display()
            )))?;
        }
        let gone = self.history.read(&file.content, &self.path, is_log);
        // If the log was truncated since it was opened, what it had is among them, and is read from its copy.
        let gone = gone.saturating_sub(usize::from(gone > 0 && !file.is_intact()?));
        if gone == 0 {
            return Ok(());
        }
        let (files, them, their) = match gone {
            1 => ("1 rotated file was".to_owned(), "it", "its"),
            _ => (format!("{gone} rotated files were"), "they", "their"),
        };
        out(Step::Lost(format!(
            "{}: {files} moved away, compressed other than by gzip, or deleted before {them} could be sent, and {their} lines are \
             lost to the channel; {KEEP_ROTATED}",
            self.path.display()
        )))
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

    /// The file and the offset up to which records were handed over.
    pub(crate) fn reached(&self) -> Option<(FileId, u64)> {
        self.current.as_ref().map(|current| (current.content.id, current.offset))
    }

    /// Opens the first file. Returns whether there is one.
    fn begin(&mut self, out: Out<'_>) -> Result<bool> {
        if self.is_left.load(Ordering::Relaxed) {
            return Ok(false);
        }
        let deleted = self.first_file.take().filter(Content::is_deleted);
        let rotated = match self.rotated_after {
            Some(time) => self.first_rotated(time, None, out)?,
            None => None,
        };
        let found = match rotated {
            Some(found) => Some(found),
            None => self.open_log()?.or_else(|| Some((deleted?, self.path.clone()))),
        };
        let Some((content, path)) = found else {
            return Ok(false);
        };
        let (time, is_log) = (self.rotated_after, path == self.path);
        let first = Current::after(time.unwrap_or(i64::MAX), content, path, is_log)?;
        if let Some(time) = time.filter(|_| is_log)
            && self.first_rotated(time, None, out)?.is_some()
        {
            // It was rotated since the directory was read.
            return self.begin(out);
        }
        self.report_gone(&first, is_log, out)?;
        let beside = self.past.newest(&self.path, &self.options.files)?;
        // An empty file cannot be recognised once it is compressed or copied, and no older one shows that none is missing.
        let may_be_gone = self.was_empty.take().is_some_and(|file| !file.is_of(&first.content));
        if may_be_gone && !is_log && beside.is_none() && !first.head.is_empty() {
            self.options.status.tell(format_args!(
                "{} was empty at the last run, and has been rotated since: sending from {}, the oldest file. If older ones were deleted \
                 meanwhile, their lines were not sent",
                self.path.display(),
                first.path.display()
            ));
        }
        self.current = Some(Current { beside, ..first });
        Ok(true)
    }

    /// Opens the file under its own name. `None` if there is none yet.
    fn open_log(&self) -> Result<Option<(Content, PathBuf)>> {
        match Content::open(&self.path, self.unpacks()) {
            Ok(content) => {
                let dir = self.path.parent().unwrap_or(Path::new("/"));
                // The next run would know the file by another path, and send it again.
                ensure!(
                    !self.options.follows || dir.canonicalize().is_ok_and(|resolved| resolved == dir),
                    "the directory {} has become a link: start again to follow the file there",
                    dir.display()
                );
                Ok(Some((content, self.path.clone())))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.options.follows => Ok(None),
            Err(error) => Err(error).with_context(|| format!("{} cannot be read", self.path.display())),
        }
    }

    /// The oldest rotated file after the current one that can be read, or after `time` if there is no current one.
    fn first_rotated(
        &mut self,
        time: i64,
        current: Option<FileId>,
        out: Out<'_>,
    ) -> Result<Option<(Content, PathBuf)>> {
        let log = fs::metadata(&self.path).ok().map(|metadata| FileId::of(&metadata));
        let series = Series::look(&self.path, &self.options.files, current, |file| self.past.age(file))?;
        for file in series.after(current, time) {
            if Some(file.id) == log || Some(file.id) == current {
                continue;
            }
            let why = match file.open(self.unpacks()) {
                Ok((content, _)) if self.past.has(&content, &series, current) => continue,
                // It may be an old one, and going there would make the assumed order look certain.
                Ok((content, _))
                    if series.is_assumed && current.is_some() && content.len().is_ok_and(|len| len == 0) =>
                {
                    continue;
                }
                Ok((content, _)) if self.skips_backup(file, &content, &series) => {
                    self.past.add(Mark::new(&content, content.len()?, None)?);
                    continue;
                }
                Ok((content, path)) => match packed::advice(&content, &path, self.options.follows) {
                    Some(advice) if self.options.follows => advice,
                    Some(advice) => bail!(advice),
                    None => match packed::damage(&content, &path) {
                        Some(damage) => damage,
                        None => return Ok(Some((content, path))),
                    },
                },
                // gzip has finished since the directory was read.
                Err(_) if !file.path.exists() && name_after_gzip(&file.path).exists() => {
                    return self.first_rotated(time, current, out);
                }
                // It was deleted.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => format!("{} was not sent: {error}", file.path.display()),
            };
            if self.unreadable.is_none_or(|time| file.modified > time) {
                self.unreadable = Some(file.modified);
                out(Step::Lost(why))?;
            }
        }
        Ok(None)
    }

    /// The file after the current one, if the current one was rotated away.
    fn next(&mut self, out: Out<'_>) -> Result<Next> {
        let Some(current) = &mut self.current else { return Ok(Next::None) };
        let log = fs::metadata(&self.path).ok();
        current.is_log = log.as_ref().is_some_and(|log| FileId::of(log) == current.content.id);
        if current.is_log || self.is_left.load(Ordering::Relaxed) {
            self.upcoming = None;
            return Ok(Next::None);
        }
        // Before the directory is read: gzip deletes a file that is there under another name.
        let is_upcoming_deleted = self.upcoming.as_ref().is_some_and(Content::is_deleted);
        let log_created = log.as_ref().and_then(|log| log.created().ok());
        let is_younger = log_created.zip(current.content.created).is_some_and(|(log, file)| log <= file);
        current.is_copy = !current.content.is_gzip && (is_younger || current.is_log_truncated);
        let is_line_open = current.has_open_line() && !current.is_copy;
        let is_within_line = self.options.follows && is_line_open;
        // Some writers may still have it open, and write to it after the next files were rotated.
        let modified = current.modified.min(current.content.version()?.modified);
        let time = self.rotated_after.map_or(modified, |time| time.max(modified));
        let was_gone = current.is_gone();
        if was_gone {
            let place = current.place(&self.options);
            if place.is_blank() && current.content.version()?.len > 0 {
                // Its first lines tell which file that is.
                return Ok(Next::Soon);
            }
            let packed = self.find_rotated(&place, modified)?.map(|(content, _)| content);
            if let Some(current) = &mut self.current {
                current.packed = packed;
            }
        }
        let id = self.current.as_ref().map(|current| current.packed.as_ref().unwrap_or(&current.content).id);
        if !self.is_at_backup()?
            && let Some((content, path)) = self.first_rotated(time, id, out)?
        {
            // If gzip has finished since, this may be the current file again.
            let has_just_gone = !was_gone && self.current.as_ref().is_some_and(Current::is_gone);
            return Ok(if has_just_gone { Next::Soon } else { Next::File(content, path) });
        }
        // A new log may get its owner later.
        let now = Content::open(&self.path, self.unpacks()).ok();
        match &self.upcoming {
            // Unless a longer version was renamed over it.
            Some(deleted) if is_upcoming_deleted => {
                if deleted.len()? > 0 && now.as_ref().is_none_or(|now| !backup::is_start_of(deleted, now)) {
                    let mut name = self.path.clone();
                    name.as_mut_os_string().push(" (deleted)");
                    return Ok(Next::File(deleted.try_clone()?, name));
                }
                self.upcoming = now;
            }
            Some(_) => {}
            None => self.upcoming = now,
        }
        if log.is_none_or(|log| log.len() == 0) {
            return Ok(Next::None);
        }
        let Pauses { reopen, line, .. } = self.options.pauses;
        if self.next_since.get_or_insert_with(Instant::now).elapsed()
            < if is_within_line { line } else { reopen }
        {
            return Ok(Next::Soon);
        }
        Ok(self.open_log()?.map_or(Next::None, |(content, path)| Next::File(content, path)))
    }
}

fn cannot_list(path: &Path) -> String {
    format!("the directory of {} cannot be read", path.display())
}

fn gone(path: &Path, lines: u64, modified: Option<i64>) -> String {
    format!(
        "{0}: the file of which {1} sent{2} is gone, or was edited. If it had unsent lines, or later files are gone too, those are lost; the files \
         that are left are sent from their first lines. {FILL_GAP} {0}. To avoid this, {KEEP_ROTATED}",
        path.display(),
        if lines == 1 { "1 line was".to_owned() } else { format!("{lines} lines were") },
        modified.map(|time| format!(", up to {},", in_message(Timestamp(time)))).unwrap_or_default(),
    )
}

fn unfinished(path: &Path, current: &Current) -> String {
    let path = path.display();
    if current.is_in_quotes {
        format!(
            "row {} of {path} has an open quote: it and the lines after it wait for the closing one",
            current.line + 1
        )
    } else {
        format!(
            "the last line of {path} has no newline yet, and waits for it. If such files are complete, add --complete"
        )
    }
}

fn replaced(path: &Path) -> String {
    format!("{} was replaced: sending the new file from its first line", path.display())
}

fn emptied(path: &Path, lines: u64) -> String {
    format!(
        "{0} was emptied or edited, with {1} before that: it is sent from its first line again. If unsent lines were removed, they are not sent. \
         {FILL_GAP} {0}",
        path.display(),
        counted(lines, "sent line")
    )
}

fn edited(log: &Path) -> String {
    format!(
        "{} was edited or replaced, and has lines that were sent before: all its lines are sent, so that after an edit some are in the \
         channel twice. To avoid this, only append to it",
        log.display()
    )
}
