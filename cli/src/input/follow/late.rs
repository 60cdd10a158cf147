//! Lines that some writers still append to a rotated file, while others write to the new one.
//!
//! The channel counts the records of both files in one sequence. So a [`Place`](super::place::Place) is saved at each change between them, which names
//! the other file too.

use std::io;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::current::{Current, End};
use super::past::Mark;
use super::place::Relation;
use super::{Out, Tail, packed};
use crate::input::content::FileId;

/// How long a rotated file is read on after its last line, unless it is the newest one.
pub(super) const LATE_TIME: Duration = Duration::from_secs(60);
/// Rotated files that are read on at a time.
const MAX_LATE: usize = 4;

/// A rotated file that was read to its end.
#[derive(Debug)]
pub(super) struct Late {
    file: Current,
    /// When its last line was found.
    since: Instant,
}

impl Tail {
    /// The next file is read: lines may still be appended to the one before.
    pub(super) fn leave(&mut self, old: Current) -> io::Result<()> {
        self.past.add(old.mark()?);
        // A copy gets no more lines.
        if old.is_original && self.options.split.delimiter().is_some() {
            if self.late.len() == MAX_LATE {
                self.late.remove(0);
            }
            self.late.push(Late { file: old, since: Instant::now() });
        }
        Ok(())
    }

    /// Hands over what was appended to rotated files since.
    pub(super) fn read_late(&mut self, out: Out<'_>) -> Result<()> {
        let Some(delimiter) = self.options.split.delimiter() else { return Ok(()) };
        // A quiet writer may have the newest one open for hours. A deleted file is closed, to free its space.
        let newest = self
            .late
            .last()
            .map(|late| &late.file.content)
            .filter(|file| !file.is_deleted())
            .map(|file| file.id);
        self.late.retain(|late| {
            Some(late.file.content.id) == newest || late.since.elapsed() < self.options.pauses.late
        });
        for Late { file, since } in &mut self.late {
            let version = file.content.version()?;
            if file.seen == Some(version) || !file.is_intact()? {
                continue;
            }
            // It has become a log of its own.
            if self.options.files.iter().any(|log| {
                *log != self.path && log.metadata().is_ok_and(|log| FileId::of(&log) == file.content.id)
            }) {
                file.seen = Some(version);
                continue;
            }
            // Damage was reported when the file was read.
            if !packed::unless_damaged(file.content.has(delimiter, file.offset))? {
                file.seen = Some(version);
                continue;
            }
            if !std::mem::take(&mut self.begins_late) {
                // The next records are not where the last place says.
                file.placed = None;
            }
            (file.is_named, self.is_late_last) = (false, true);
            file.beside =
                self.current.as_ref().map(|current| current.beside_other(Relation::Newer)).transpose()?;
            file.read(&self.options, End::Lines, out)?;
            *since = Instant::now();
            self.past.add(file.mark()?);
            if let Some(current) = &mut self.current {
                (current.placed, current.is_named) = (None, false);
                current.beside = Some(file.beside_other(Relation::Older)?);
            }
        }
        self.begins_late = false;
        Ok(())
    }

    /// Goes on with the file that the place names beside its own.
    pub(super) fn go_beside(&mut self) -> Result<()> {
        let Some(beside) = self.current.as_ref().and_then(|current| current.beside.clone()) else {
            return Ok(());
        };
        let time = self.current.as_ref().map_or(i64::MAX, |current| current.modified);
        let found = self.find_beside(&beside, time, |content| beside.is_in(content))?;
        if beside.relation == Relation::Older {
            // One that has turned out to be a log of its own has another sender.
            if let Some((content, path)) = found.filter(|(_, path)| !self.options.files.contains(path)) {
                let file = Current::new(content, path, beside.offset, beside.line)?;
                self.late.push(Late { file, since: Instant::now() });
            }
            return Ok(());
        }
        // The last lines were late ones. Those after the place come first, and then the newer file.
        let newer = found.map(|(content, path)| Current::new(content, path, beside.offset, beside.line));
        if let Some(newer) = newer.transpose()?
            && let Some(mut late) = self.current.replace(Current { is_original: true, ..newer })
        {
            self.begins_late = beside.relation == Relation::Newer;
            late.beside = Some(beside).filter(|_| self.begins_late);
            if let Some(current) = &mut self.current {
                current.beside = Some(late.beside_other(Relation::Older)?);
            }
            self.late.push(Late { file: late, since: Instant::now() });
        }
        Ok(())
    }

    /// Files that are read on are no new ones, nor is the last one before the current, which may have been compressed since.
    pub(super) fn mark_late(&mut self) -> io::Result<()> {
        if let Some(beside) = self.current.as_ref().and_then(|current| current.beside.as_ref()) {
            self.past.add(Mark::beside(beside));
        }
        let marks: Vec<Mark> = self.late.iter().map(|late| late.file.mark()).collect::<io::Result<_>>()?;
        marks.into_iter().for_each(|mark| self.past.add(mark));
        Ok(())
    }
}
