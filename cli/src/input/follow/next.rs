//! Finds the file of a log that is read next: the first one, or the one after a rotation.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};

use super::current::Current;
use super::identity::Identity;
use super::past::Mark;
use super::rotation::{name_after_gzip, rotated};
use super::series::Series;
use super::{Out, Pauses, Tail, backup, messages, packed, rows};
use crate::input::Step;
use crate::input::content::{Content, FileId};
use crate::terminal::units::counted;

/// The file after the current one.
pub(super) enum Next {
    None,
    /// It has content only since a moment.
    Soon,
    File(Content, PathBuf),
}

impl Tail {
    /// A file is about to be read. Tells of files before it that were deleted before that.
    pub(super) fn report_gone(&self, file: &Current, is_log: bool, out: Out<'_>) -> Result<()> {
        let keep = messages::how_to_keep(&self.path, &self.options);
        let is_after_deleted =
            self.current.as_ref().is_some_and(|last| last.is_gone() && last.content.id != file.content.id);
        // It may have got its lines just before it was rotated, or be an export that is only named like a rotation.
        let is_explained = || {
            self.history.is_complete(&self.path)
                && (self.history.has_blank() || rows::is_export(&self.path, &self.options))
        };
        let is_unseen = || !self.history.has_seen(&file.content) && !is_explained();
        let was_log = self.upcoming.as_ref().is_some_and(|log| log.id == file.content.id);
        if is_after_deleted && !is_log && !was_log && !file.head.is_empty() && is_unseen() {
            out(Step::Lost(format!(
                "{} was rotated while this command was suspended or held up. If files before {} were deleted meanwhile, their lines are lost to \
                 the channel; {keep}",
                self.path.display(),
                file.path.display()
            )))?;
        }
        if rows::is_export(&self.path, &self.options) {
            self.history.pass(&file.content);
        }
        let gone = self.history.read(&file.content, &self.path, is_log);
        // If the log was truncated since it was opened, what it had is among them, and is read from its copy.
        let gone = gone.saturating_sub(usize::from(gone > 0 && !file.is_intact()?));
        self.report_deleted(gone, out)
    }

    /// Tells of so many files of the log that are `gone` unread.
    pub(super) fn report_deleted(&self, gone: usize, out: Out<'_>) -> Result<()> {
        if gone == 0 {
            return Ok(());
        }
        let keep = messages::how_to_keep(&self.path, &self.options);
        let (were, they, their) = if gone == 1 { ("was", "it", "its") } else { ("were", "they", "their") };
        let is_export = rows::is_export(&self.path, &self.options);
        let files = match is_export {
            true => format!("{} {were} replaced or removed", counted(gone as u64, "version")),
            false => format!(
                "{} {were} moved away, compressed other than by gzip, or deleted",
                counted(gone as u64, "rotated file")
            ),
        };
        let unless = if is_export { ", unless a later version has them too" } else { "" };
        out(Step::Lost(format!(
            "{}: {files} before {they} could be sent, and {their} lines are lost to the channel{unless}; {keep}",
            self.path.display()
        )))
    }

    /// Opens the first file. Returns whether there is one.
    pub(super) fn begin(&mut self, out: Out<'_>) -> Result<bool> {
        if self.is_left.load(Ordering::Relaxed) {
            return Ok(false);
        }
        // It may have been deleted or moved away while the channel was out of reach.
        let first_file = self.first_file.take();
        let rotated = match self.rotated_after {
            Some(time) => self.first_rotated(time, None, out)?,
            None => None,
        };
        let found = match rotated {
            Some(found) => Some(found),
            None => self.open_log()?.or_else(|| Some((first_file?, self.path.clone()))),
        };
        let Some((content, path)) = found else {
            return Ok(false);
        };
        if std::mem::take(&mut self.is_awaited) && path == self.path {
            self.options.status.tell(format_args!("{} is there now: sending it", self.path.display()));
        }
        let (time, is_log) = (self.rotated_after, path == self.path);
        let first = Current::after(time.unwrap_or(i64::MAX), content, path, is_log)?;
        if let Some(time) = time.filter(|_| is_log)
            && self.first_rotated(time, None, out)?.is_some()
        {
            // It was rotated since the directory was read.
            return self.begin(out);
        }
        // Before the log itself, both reports share one mark.
        if std::mem::take(&mut self.is_after_loss) && !is_log {
            self.history.pass_before(&first.content);
        }
        self.report_gone(&first, is_log, out)?;
        let beside = self.past.newest(&self.path, &self.options.files)?;
        // An empty file cannot be recognised once it is compressed or copied, and no older one shows that none is missing.
        let was_there = self.was_empty.is_some_and(|file| file != Identity(0));
        let may_be_gone = self.was_empty.take().is_some_and(|file| !file.is_of(&first.content));
        if may_be_gone && !is_log && beside.is_none() && !first.head.is_empty() {
            self.options.status.tell(format_args!(
                "{} was empty at the last run, and has been rotated since: sending from {}, the oldest file. If older ones were deleted \
                 meanwhile, their lines were not sent",
                self.path.display(),
                first.path.display()
            ));
        }
        if may_be_gone
            && was_there
            && is_log
            && beside.is_none()
            && !rows::is_export(&self.path, &self.options)
        {
            self.options.status.warn(format_args!(
                "{} was empty at the last run, and is another file now, with no rotated one beside it. If the old one got lines and was moved away, as \
                 by logrotate's olddir, they were not sent: send that file alone",
                self.path.display()
            ));
        }
        self.current = Some(Current { beside, ..first });
        Ok(true)
    }

    /// Opens the file under its own name. `None` if there is none yet.
    pub(super) fn open_log(&self) -> Result<Option<(Content, PathBuf)>> {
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
                Ok((content, _))
                    if self.skips_backup(file, &content, &series)
                        || (current.is_some() || !self.is_first_run) && self.was_added(&content) =>
                {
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

    /// Returns whether another run has sent a rotated file on its own.
    pub(super) fn was_added(&self, content: &Content) -> bool {
        self.sent.as_ref().is_some_and(|sent| sent.has_added(content))
    }

    /// Returns whether the current file was kept under the name of a rotation.
    pub(super) fn is_current_rotated(&self) -> bool {
        let id = self.current.as_ref().map(|current| current.packed.as_ref().unwrap_or(&current.content).id);
        rotated(&self.path, &self.options.files)
            .is_ok_and(|files| files.iter().any(|file| Some(file.id) == id))
    }

    /// The file after the current one, if the current one was rotated away.
    pub(super) fn next(&mut self, out: Out<'_>) -> Result<Next> {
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
        let has_left =
            |file: &Content| !file.is_deleted() && now.as_ref().is_some_and(|now| now.id != file.id);
        match &self.upcoming {
            // It was deleted before it was read, or has left the directory, as with logrotate's `olddir`.
            Some(gone) if is_upcoming_deleted || has_left(gone) => {
                // Unless a longer version was renamed over it.
                if gone.len()? > 0 && now.as_ref().is_none_or(|now| !backup::is_start_of(gone, now)) {
                    let mut name = self.path.clone();
                    name.as_mut_os_string().push(if is_upcoming_deleted { " (deleted)" } else { " (moved)" });
                    return Ok(Next::File(gone.try_clone()?, name));
                }
                self.upcoming = now;
            }
            Some(_) => {}
            None => {
                if let (Some(current), Some(now)) = (&mut self.current, &now) {
                    current.is_replaced = current.content.was_deleted_after(now);
                }
                self.upcoming = now;
            }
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
        Ok(match self.open_log()? {
            // It was replaced this moment: the next look finds the file that comes first.
            Some((log, _)) if self.upcoming.as_ref().is_some_and(|upcoming| upcoming.id != log.id) => {
                Next::Soon
            }
            Some((content, path)) => Next::File(content, path),
            None => Next::None,
        })
    }
}
