//! Knows a file again that is new to the channel by its path, from the lists of what was [sent](super::sent).
//!
//! Equal content is not enough, since two programs may write the same lines. It must also be the same file, have the path of the log or
//! the name of its rotations, or have kept its time while the log has gone.

use std::io;
use std::path::{Path, PathBuf};

use netchan::Timestamp;
use netchan_formats::{Found, Split, Splitter};

use super::current::header;
use super::identity::Identity;
use super::measured::checksum;
use super::place::{Hash, Place, window_before};
use super::sent::{SentFile, SentLog};
use super::{Log, Options, rotation};
use crate::input::content::Content;

/// How much of a file was sent before.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    /// Only its offset, line and tail are those of the file.
    pub(crate) end: Place,
    /// The next run for the log will send the rest.
    pub(crate) is_current: bool,
}

/// What the channel has of a former file of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The log has not gone past it yet.
    Pending,
    Sent,
    /// The file has changed since it was sent, or was renamed before the log could read it.
    Different,
}

impl SentLog {
    /// Its path now: a link may have replaced a directory.
    fn resolved(&self) -> PathBuf {
        let resolved = || Some(self.path.parent()?.canonicalize().ok()?.join(self.path.file_name()?));
        resolved().unwrap_or_else(|| self.path.clone())
    }

    /// The file with its last place, if `log` is its log: that or a rotated file. `others` are logs of their own. Blocks.
    fn holder(&self, log: &Path, split: &Split, others: &[PathBuf]) -> Option<(&SentFile, Option<Content>)> {
        let is_other = self.path != log && others.contains(&self.path);
        if self.path.file_name() != log.file_name() || is_other || !self.has_split(split) {
            return None;
        }
        let (last, is_here) = (self.files.last()?, self.resolved() == log);
        // After a rename of the directory, a compressed rotation has neither the identity nor the time of its file.
        let is_packed = |content: &Content| {
            content.is_gzip
                && last.place.line > 1
                && rotation::unpacked(log).is_none()
                && self.has_renamed_directory(log, last.place.modified)
                && content.version().is_ok_and(|version| last.place.may_have_time(version.modified))
        };
        let is_it = |content: &Content| {
            Ok((is_here || self.has_moved(last, content) || is_packed(content)) && last.is_start_of(content))
        };
        let found = rotation::find(log, Some(last.place.file), *split != Split::Whole, others, is_it).ok()?;
        if self.is_once()
            && Log::of_rotated(log).is_some()
            && found.as_ref().is_some_and(|(_, path)| path != log)
        {
            // The name of a rotated file is that of no log: the next rotation has given it to another file.
            return None;
        }
        // What has become of the file behind a new link is found out as after any restart.
        let is_linked = is_here && self.path != log && !self.is_once();
        (found.is_some() || is_linked).then(|| (last, found.map(|(content, _)| content)))
    }

    /// Returns whether its directory is gone, and that of `log` can be the same one: it was there at `time`, in nanoseconds since 1970.
    fn has_renamed_directory(&self, log: &Path, time: i64) -> bool {
        let created = || log.parent()?.metadata().ok()?.created().ok();
        self.path.parent().is_some_and(|dir| !dir.exists())
            && created().is_some_and(|created| Timestamp::from(created).0 <= time)
    }

    /// The last place of `log`, if this is its list from another path or another command. Blocks.
    pub(crate) fn last_place_in(&self, log: &Path, split: &Split, others: &[PathBuf]) -> Option<&Place> {
        self.holder(log, split, others).map(|(last, _)| &last.place)
    }

    /// The same after all records that were sent.
    pub(crate) fn place_in(&self, log: &Path, options: &Options) -> Option<Place> {
        match self.holder(log, &options.split, &options.files)? {
            (last, Some(content)) => self.end_in(last, &content, options),
            (last, None) => Some(last.place.clone()),
        }
    }

    /// Returns whether it is a list of `log`, and its last file is still there: that very file, not one that begins alike. Blocks.
    pub(crate) fn has_same_file_at(&self, log: &Path, options: &Options) -> bool {
        let is_same = |(last, content): (&SentFile, Option<Content>)| {
            content.is_some_and(|content| content.is_gzip || last.place.file.is_surely_of(&content))
        };
        self.path == log && self.holder(log, &options.split, &options.files).is_some_and(is_same)
    }

    /// The number of its file with which `file` begins, the longest one. Blocks.
    pub(crate) fn start_of(&self, file: &Path, split: &Split) -> Option<(usize, Content)> {
        self.start_by(file, Some(split))
    }

    /// Returns whether `file` begins with one of its files, however that was split into records. Blocks.
    pub(crate) fn has_lines_of(&self, file: &Path) -> bool {
        self.start_by(file, None).is_some()
    }

    fn start_by(&self, file: &Path, split: Option<&Split>) -> Option<(usize, Content)> {
        let content = Content::open(file, split != Some(&Split::Whole)).ok()?;
        let (log, modified) = (self.resolved(), content.version().ok()?.modified);
        let is_rotated = rotation::is_rotated(file, &log)
            && (!rotation::may_be_another(file, &log) || Log::alone(log.clone()).has_usual_name(file));
        let is_of_same_log =
            self.is_once() && Log::of_rotated(&log).is_some_and(|log| Log::of_rotated(file) == Some(log));
        let is_named =
            is_rotated || is_of_same_log || rotation::unpacked(file).is_some_and(|plain| plain == log);
        let is_it = |(_, sent): &(usize, &SentFile)| {
            let has_moved = self.has_moved(sent, &content) || self.is_early_backup_of(file, &content, sent);
            split.is_none_or(|split| sent.place.split == Hash::of_split(split))
                && (has_moved || is_named && sent.place.may_have_time(modified))
                && sent.is_start_of(&content)
                && !sent.is_edited_in(&content)
                && (has_moved || !sent.is_in_file_before(modified, &log))
        };
        let (at, _) =
            self.files.iter().enumerate().filter(is_it).max_by_key(|(_, sent)| sent.place.offset)?;
        Some((at, content))
    }

    /// The beginning of `file` that was sent from this log. Blocks.
    pub(crate) fn part_of(&self, file: &Path, options: &Options) -> Option<Part> {
        let (at, content) = self.start_of(file, &options.split)?;
        let is_current =
            at + 1 == self.files.len() && !self.is_once() && Log::of_rotated(file) == Some(self.resolved());
        let end =
            self.end_in(&self.files[at], &content, options).filter(|end| is_current || end.offset > 0)?;
        Some(Part { end, is_current })
    }

    /// Returns whether `file` is in a directory below the log's, and begins with sent lines: gzip leaves no other trace. Blocks.
    pub(crate) fn is_archived_as(&self, file: &Path) -> bool {
        let has_lines = |content: Content| {
            self.files.iter().any(|sent| sent.place.line > 1 && sent.is_start_of(&content))
        };
        self.resolved().parent().is_some_and(|dir| file.starts_with(dir))
            && Content::open(file, true).is_ok_and(has_lines)
    }

    /// Returns whether all of `file` was sent from this log. Blocks.
    pub(crate) fn has_all_of(&self, file: &Path, options: &Options) -> bool {
        let len = || Content::open(file, true).and_then(|content| content.len()).ok();
        self.part_of(file, options).is_some_and(|part| Some(part.end.offset) == len())
    }

    /// Compares a former file of its log, now at `path`, with what was sent of it. `later` are the files that the log has been since. Blocks.
    pub(super) fn state_of(&self, path: &Path, later: &[Identity]) -> io::Result<State> {
        let content = Content::open(path, true)?;
        let is_it = |sent: &&SentFile| sent.place.file.is_of(&content);
        let Some(sent) = self.files.iter().rfind(is_it) else {
            let is_passed = self.files.last().is_some_and(|last| later.contains(&last.place.file));
            return Ok(match is_passed {
                true if self.has_nothing_of(path) => State::Different,
                true => State::Sent,
                false => State::Pending,
            });
        };
        let version = content.version()?;
        Ok(if self.files.iter().skip_while(|sent| !is_it(sent)).all(|sent| is_it(&sent)) {
            State::Pending
        } else if sent.place.has_exact_time(version.modified)
            || version.len == sent.place.offset && sent.place.is_in(&content)? && !sent.is_edited_in(&content)
        {
            State::Sent
        } else {
            State::Different
        })
    }

    /// Returns whether `content` is the file that was sent, if it has its lines. `mv` to another volume keeps only the time.
    fn has_moved(&self, sent: &SentFile, content: &Content) -> bool {
        let has_its_time = content.version().is_ok_and(|version| sent.place.has_exact_time(version.modified));
        // An export may be put away by gzip under any name, and the next one take its path.
        let is_put_away =
            || content.is_gzip && Content::open(&self.path, true).is_ok_and(|now| !sent.is_start_of(&now));
        sent.place.file.is_surely_of(content) || has_its_time && (!self.path.exists() || is_put_away())
    }

    /// The place after all that was sent of a file. `None` if a plain `send` has read other bytes before it: no warning of an edit would come.
    fn end_in(&self, sent: &SentFile, content: &Content, options: &Options) -> Option<Place> {
        if self.checksum.is_some() && self.checksum != checksum(content, sent.place.offset) {
            return None;
        }
        sent.end_in(content, options).ok()
    }
}

impl SentFile {
    /// Returns whether a rotated file of `log` from before `time` can be this one. A later file then only has the same lines.
    fn is_in_file_before(&self, time: i64, log: &Path) -> bool {
        let files = rotation::rotated(log, &[]).unwrap_or_default();
        let mut earlier =
            files.iter().filter(|file| file.modified < time && self.place.may_have_time(file.modified));
        earlier.any(|file| file.open(true).is_ok_and(|(content, _)| self.is_start_of(&content)))
    }

    /// The place after the last record that was sent. Lines that were skipped make it an earlier one.
    fn end_in(&self, content: &Content, options: &Options) -> io::Result<Place> {
        let (mut end, mut more) = (Place { len: None, ..self.place.clone() }, self.more);
        if let Some(len) = self.place.len.filter(|_| more > 0) {
            (end.offset, end.line, more) = (end.offset + len, end.line + 1, more - 1);
        }
        let rows = options.split.row_ends(header(content, end.offset, options)?.as_deref());
        for found in
            Splitter::new(content.from(end.offset)?, options.split.clone(), options.limit).in_table(rows)
        {
            let (Ok(Found::Records(mut chunk)), 1..) = (found, more) else { break };
            let count = more.min(chunk.count());
            (end.offset, end.line, more) =
                (end.offset + chunk.skip(count) as u64, end.line + count, more - count);
        }
        Ok(Place { tail: Hash::of(&window_before(content, end.offset)?), ..end })
    }
}
