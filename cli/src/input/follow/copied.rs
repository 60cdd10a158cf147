//! Copies that a rotation makes of the log before it truncates it.
//!
//! A job may write the same lines every night. So the log can begin with all that its copy has, though these are new lines: which of them were
//! sent is decided by what was seen of the log, and by times. Where neither tells, lines are rather sent twice, with a warning.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::current::Current;
use super::edits::VALUE_LINES;
use super::identity::Identity;
use super::messages::{edited, emptied, how_to_keep, overwritten, overwritten_without_newline, replaced};
use super::past::Mark;
use super::place::{Place, WINDOW};
use super::series::Series;
use super::{Options, Out, Tail, backup, packed, rotation, rows};
use crate::input::Step;
use crate::input::content::{Content, Version};

/// Nanoseconds by which a copy may be older than the last line before the truncation: logrotate syncs it first.
const COPY_AGE: i64 = 60_000_000_000;

/// The state of a log after a copy of it was read to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Truncation {
    /// It was truncated since, and has new lines.
    Truncated,
    /// It still has all that was copied.
    Copied,
    /// The other file was copied over it, or a file with all its lines has replaced it.
    Overwritten,
    /// The copy was made a moment ago: the log may be truncated next.
    Soon,
    /// It begins with all that the copy has, and may have been truncated or not.
    Unclear,
}

/// Bytes of a file without a newline that is taken for a single value.
const MAX_VALUE: usize = 256;

impl Tail {
    /// The oldest rotated file with this place that was modified after `time`, and was not sent.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub(super) fn find_rotated(&self, place: &Place, time: i64) -> io::Result<Option<(Content, PathBuf)>> {
        let series = Series::look(&self.path, &self.options.files, None, |file| self.past.age(file))?;
        let is_it =
            |content: &Content| place.is_in(content).unwrap_or(false) && !self.past.has_all_of(content);
        let mut later = series.files.iter().filter(|file| file.modified >= time);
        Ok(later.find_map(|file| {
            let opened = file.open(self.unpacks()).ok();
            opened.filter(|(content, _)| is_it(content) && !self.skips_backup(file, content, &series))
        }))
    }

    /// Compares the current file, which is read to its end, with the `next` one.
    pub(super) fn truncation_of(&self, next: &Content, path: &Path) -> io::Result<Truncation> {
        let Some(current) = &self.current else { return Ok(Truncation::Truncated) };
        if path == self.path && self.is_copied_to(next) {
            self.options.status.warn(backup::not_sent(path, &current.path));
            return Ok(Truncation::Overwritten);
        }
        if path == self.path && self.is_replaced_by(current, next)? {
            if !backup::is_start_of(&current.content, next) {
                if rows::is_checked(path, &self.options) {
                    return Ok(Truncation::Truncated);
                }
                self.options.status.warn(format_args!(
                    "{} was edited in its middle, and only what follows the sent lines is sent",
                    path.display()
                ));
            }
            return Ok(Truncation::Overwritten);
        }
        let truncation = if path == self.path && !self.history.is_new(path) {
            current.compare_with(next, &self.options)?
        } else {
            Truncation::Truncated
        };
        if truncation == Truncation::Unclear && self.is_at_backup()? || self.is_at_backup_of(next, path) {
            self.options.status.warn(backup::not_sent(&current.path, path));
            return Ok(Truncation::Copied);
        }
        Ok(truncation)
    }

    /// Whether `log` is a later version of the `current` file, renamed over it as exports and rsync do. A log that has rotated files may
    /// have the same lines as new ones.
    fn is_replaced_by(&self, current: &Current, log: &Content) -> io::Result<bool> {
        let is_plain = current.packed.is_none() && !current.content.is_gzip && !log.is_gzip;
        Ok(is_plain
            && current.path == self.path
            && current.offset > 0
            && (current.is_replaced || current.content.was_deleted_after(log))
            && current.place(&self.options).is_in(log)?
            && rotation::rotated(&self.path, &self.options.files)?.is_empty())
    }

    /// Returns true if the current file was truncated, also if it has the same lines again.
    pub(super) fn is_truncated(&self) -> io::Result<bool> {
        let Some(current) = &self.current else { return Ok(false) };
        let is_log = current.path == self.path;
        if !current.is_intact()? || is_log && self.history.is_truncated(current.content.id, current.offset) {
            return Ok(true);
        }
        let version = current.content.version()?;
        let is_rewritten = |seen: Version| seen.len == version.len && seen.modified != version.modified;
        // Without a copy, somebody has touched it.
        Ok(current.is_log
            && current.seen.is_some_and(is_rewritten)
            && self.find_rotated(&current.place(&self.options), current.modified)?.is_some())
    }

    /// The current file was truncated: a rotation has copied it before, and what was not read is in the copy. If there is no copy,
    /// somebody has emptied or edited the file.
    pub(super) fn recover(&mut self, out: Out<'_>) -> Result<()> {
        let Some(mut current) = self.current.take() else { return Ok(()) };
        let place = current.place(&self.options);
        let copy = match self.find_rotated(&place, place.modified)? {
            // It may have got an older time.
            None => self.find_rotated(&place, i64::MIN)?,
            copy => copy,
        };
        if let Some((content, path)) = copy {
            let (is_original, is_named) = (false, false);
            self.current = Some(Current {
                content,
                path,
                seen: None,
                is_original,
                is_named,
                is_log_truncated: true,
                is_edited: false,
                sum: None,
                ..current
            });
            return Ok(());
        }
        let has_first_bytes = |copy: &Content| {
            copy.bytes(0, current.head.len()).is_ok_and(|head| current.head.starts_with(&head))
        };
        if self.go_to_short_copy(&place, has_first_bytes)? {
            return Ok(());
        }
        if place.is_blank() {
            // Nothing was read, so that the copy is a file like any other.
        } else if packed::unless_damaged(current.has_lines_in(&current.content, &self.options))? {
            self.options.status.warn(edited(&self.path));
        } else if current.line == 0
            && current.head.len() < MAX_VALUE
            && !current.head.contains(&b'\n')
            && self.options.split.is_text()
            && !self.options.split.is_rows()
        {
            current
                .last_rows
                .drain(..)
                .filter(|_| current.placed.is_some())
                .try_for_each(|rows| out(Step::Chunk(rows)))?;
            if !std::mem::replace(&mut self.has_mentioned_value, true) {
                self.options.status.warn(overwritten_without_newline(&self.path, &self.options));
            }
        } else if !current.last_rows.is_empty() && current.placed.is_some() {
            current.last_rows.drain(..).try_for_each(|rows| out(Step::Chunk(rows)))?;
            self.options.status.tell(replaced(&self.path));
        } else if current.seen.is_some_and(|seen| {
            seen.len == current.offset || current.content.is_gzip && current.seen_end == Some(current.offset)
        }) {
            match rows::is_export(&self.path, &self.options) {
                true => self.options.status.tell(replaced(&self.path)),
                // A sensor writes each value over the last.
                false if is_value(&current, &self.path) => self.mention_overwritten(),
                false
                    if current.line <= VALUE_LINES
                        && std::mem::replace(&mut self.has_mentioned_value, true) => {}
                false => self.options.status.warn(emptied(&self.path, &self.options, current.line)),
            }
        } else {
            self.lost = Some(emptied(&self.path, &self.options, current.line));
        }
        self.has_gap = !place.is_blank();
        self.rotated_after = Some(current.seen.map_or(place.modified, |seen| seen.modified));
        Ok(())
    }

    /// Warns once that the log is a value which each next one replaces.
    fn mention_overwritten(&mut self) {
        if !std::mem::replace(&mut self.has_mentioned_value, true) {
            self.options.status.warn(overwritten(&self.path));
        }
    }

    /// Goes to the end of a copy that `begins_alike`, and ends before `place`: the lines between the copy and the truncation were sent too.
    /// Returns whether there is one.
    pub(super) fn go_to_short_copy(
        &mut self,
        place: &Place,
        begins_alike: impl Fn(&Content) -> bool,
    ) -> Result<bool> {
        let series = Series::look(&self.path, &self.options.files, None, |file| self.past.age(file))?;
        let before = place.beside.as_ref().map(Mark::beside);
        let is_it = |(copy, _): &(Content, PathBuf)| {
            copy.len().is_ok_and(|len| (1..place.offset).contains(&len))
                && begins_alike(copy)
                && !self.past.has_all_of(copy)
                && before.as_ref().is_none_or(|before| !before.is_of(copy).unwrap_or(true))
        };
        let since = place.modified.saturating_sub(COPY_AGE);
        let recent = series.files.iter().filter(|file| file.modified >= since);
        let Some((copy, path)) = recent.filter_map(|file| file.open(self.unpacks()).ok()).find(is_it) else {
            return Ok(false);
        };
        let len = copy.len()?;
        let end = Current::new(copy, path, len, place.line)?;
        self.current = Some(Current {
            is_log_truncated: true,
            beside: place.beside.clone(),
            modified: place.modified.min(end.modified),
            ..end
        });
        Ok(true)
    }

    /// Warns if the log is another file than the current one, and no rotation has kept that: it was edited, or moved out of sight.
    pub(super) fn warn_unless_kept(&mut self, log: &Content) -> Result<()> {
        let Some(current) = self.current.as_ref().filter(|current| current.packed.is_none()) else {
            return Ok(());
        };
        let rotated = rotation::rotated(&self.path, &self.options.files)?;
        let is_kept = rotated.iter().any(|file| file.id == current.content.id);
        if is_kept {
            return Ok(());
        }
        // xz and its like give their file the time of the original, in seconds.
        let modified = current.content.version()?.modified;
        let is_packed = |file: &Path| {
            rotation::without_packing(rotation::name(file)) != rotation::name(file)
                && rotation::modified(file).is_some_and(|time| time.abs_diff(modified) < 1_000_000_000)
        };
        if current.has_lines_in(log, &self.options)? {
            self.options.status.warn(edited(&self.path));
        } else if rows::is_export(&self.path, &self.options) && current.content.is_deleted() {
            self.options.status.tell(replaced(&self.path));
        } else if current.content.is_deleted() && rotated.is_empty() && is_value(current, &self.path) {
            self.mention_overwritten();
        } else if current.path == self.path
            && current.content.is_deleted()
            && current.offset > 0
            && !rotated.iter().any(|file| is_packed(&file.path))
            && !self.path.is_symlink()
        {
            self.options.status.warn_often(
                "replaced",
                format_args!(
                    "{}. If it is an edited version, its lines are in the channel twice. If it was rotated, lines may be missing: keep rotated files beside it (no `olddir`)",
                    replaced(&self.path)
                ),
            );
        } else if current.path == self.path
            && !current.content.is_deleted()
            && !self.path.is_symlink()
            && !self.is_found_by_scans(&current.content)
        {
            self.options.status.warn(format_args!(
                "{} was moved to another directory, or to a name without a number or date. That file is finished, but other such \
                 files can be missed without a message: {}",
                self.path.display(),
                how_to_keep(&self.path, &self.options)
            ));
        }
        Ok(())
    }

    /// Returns whether `file` is now another table of a followed directory, in which such names are not missed.
    fn is_found_by_scans(&self, file: &Content) -> bool {
        let find = || {
            rotation::find(&self.path, Some(Identity::of(file)), false, &[], |other| Ok(other.id == file.id))
        };
        self.options.scans && find().ok().flatten().is_some_and(|(_, path)| rows::has_table_name(&path))
    }
}

/// Returns whether the `current` file of `log` is as short as one with a sensor's value, and is not named like a log.
fn is_value(current: &Current, log: &Path) -> bool {
    (1..=VALUE_LINES).contains(&current.line) && !rotation::name(log).ends_with(b".log")
}

impl Current {
    /// Returns whether this file may have been copied from `log`, without a truncation since.
    pub(super) fn may_be_copy_of(&self, log: &Content) -> bool {
        // A file in which a place was saved counts as an original after a restart, but none is younger than its log.
        let may_be_copy = match log.created.zip(self.content.created) {
            Some((log, file)) if log != file => log < file,
            _ => !self.is_original,
        };
        may_be_copy && !self.is_log_truncated && !self.content.is_gzip
    }

    /// Compares `log` with this file, which may be a copy of it.
    ///
    /// # Errors
    /// One of them cannot be read.
    fn compare_with(&self, log: &Content, options: &Options) -> io::Result<Truncation> {
        if !self.may_be_copy_of(log) || !self.place(options).is_in(log)? {
            return Ok(Truncation::Truncated);
        }
        let (log, copy) = (log.version()?, self.content.version()?);
        Ok(if log.modified <= copy.modified {
            Truncation::Copied
        } else if log.len <= copy.len {
            // Written to, and no longer than before.
            Truncation::Truncated
        } else if copy.age() < options.pauses.copy {
            Truncation::Soon
        } else {
            Truncation::Unclear
        })
    }

    /// Returns whether `log` is an edited version of this file, in which a line begins as the unfinished one does.
    pub(super) fn is_rest_kept_by(&self, log: &Content, options: &Options) -> io::Result<bool> {
        if !self.has_open_line() || !self.content.is_deleted() || self.packed.is_some() || log.is_gzip {
            return Ok(false);
        }
        let rest = [&b"\n"[..], &self.content.bytes(self.offset, WINDOW)?].concat();
        Ok(log.has(&rest, 0)? && self.has_lines_in(log, options)?)
    }

    /// Returns whether `log` has the first or the last line that was sent of this file. Every export of a table has the same header line.
    fn has_lines_in(&self, log: &Content, options: &Options) -> io::Result<bool> {
        let Some(delimiter) = options.split.delimiter().filter(|_| self.offset > 0) else { return Ok(false) };
        let line_end = |text: &[u8]| memchr::memmem::find(text, delimiter).map(|at| at + delimiter.len());
        let header = (0..rows::header_lines(&self.path, &self.head, options))
            .fold(0, |at, _| at + line_end(&self.head[at..]).unwrap_or(0));
        if self.offset <= header as u64 {
            return Ok(false);
        }
        let first = line_end(&self.head[header..]).map_or(&self.head[..], |end| &self.head[..header + end]);
        if log.bytes(0, first.len())? == first {
            return Ok(true);
        }
        let before = self.tail.strip_suffix(delimiter).unwrap_or(&self.tail);
        let last = memchr::memmem::rfind(before, delimiter).map(|at| &self.tail[at + delimiter.len()..]);
        last.filter(|last| last.len() > delimiter.len()).map_or(Ok(false), |last| log.has(last, 0))
    }
}
