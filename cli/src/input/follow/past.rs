//! The rotated files that are not to be sent: those that were read to their end, and those from before the first run.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use netchan_formats::Split;

use super::history::History;
use super::identity::Identity;
use super::logs::Log;
use super::place::{Beside, Hash, Place, Relation, WINDOW, begins_with, head_until, window_before};
use super::rotation::{self, Neighbour};
use super::series::{Age, Series};
use super::versions::Versions;
use crate::input::content::{Content, FileId, Version};

/// What is remembered of a file: enough to know it again after it was renamed, touched or compressed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    /// Which file it is, as long as that is there.
    file: Identity,
    /// Bytes of it that were read.
    pub(super) offset: u64,
    /// Length and hash of the first bytes.
    pub(super) head: (u64, Hash),
    /// The hash of the bytes before `offset`, if they are known.
    tail: Option<Hash>,
}

impl Mark {
    /// # Errors
    /// The file cannot be read.
    pub(super) fn new(content: &Content, offset: u64, tail: Option<Hash>) -> io::Result<Mark> {
        let head = head_until(content, offset)?;
        Ok(Mark { file: Identity::of(content), offset, head: (head.len() as u64, Hash::of(&head)), tail })
    }

    /// The file that a place names beside its own.
    pub(super) fn beside(beside: &Beside) -> Mark {
        let Beside { file, offset, head, tail, .. } = *beside;
        Mark { file, offset, head: (offset.min(WINDOW as u64), head), tail: Some(tail) }
    }

    /// Whether `content` begins as the file did.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(super) fn is_head_of(&self, content: &Content) -> io::Result<bool> {
        begins_with(content, self.head)
    }

    /// Whether `file` is this very file. Inodes are used again, also within the resolution of the times.
    fn is_file(&self, file: &Neighbour) -> bool {
        let is_same = || file.open(true).and_then(|(content, _)| self.is_head_of(&content));
        self.file.is_exactly(file.id.inode, file.created) && is_same().unwrap_or(false)
    }

    /// Whether `content` is the file, though its time may be new.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(super) fn is_of(&self, content: &Content) -> io::Result<bool> {
        Ok(self.file.is_of(content) && self.is_head_of(content)? || self.is_all_of(content)?)
    }

    /// Whether `content` is all that was read of the file.
    fn is_all_of(&self, content: &Content) -> io::Result<bool> {
        let Some(last) = self.offset.checked_sub(1) else { return Ok(false) };
        if !self.is_head_of(content)? {
            return Ok(false);
        }
        // It may have got more lines since. Short files may begin alike.
        let may_be_longer = self.offset >= WINDOW as u64;
        Ok(match self.tail.filter(|_| may_be_longer) {
            Some(tail) => Hash::of(&window_before(content, self.offset)?) == tail,
            None => content.bytes(last, 2)?.len() == 1,
        })
    }
}

/// Rotated files that are not to be sent.
#[derive(Debug, Default)]
pub(super) struct Past(Vec<Mark>);

impl Past {
    pub(super) fn of<'a>(files: impl Iterator<Item = &'a Neighbour>) -> Past {
        let mark = |file: &Neighbour| {
            let (content, _) = file.open(true).ok()?;
            Mark::new(&content, content.len().ok()?, None).ok()
        };
        Past(files.filter_map(mark).collect())
    }

    /// Whether it has this very file.
    fn knows(&self, file: &Neighbour) -> bool {
        self.0.iter().any(|mark| mark.is_file(file))
    }

    /// Whether all of this very file was read.
    pub(super) fn has_all_of(&self, content: &Content) -> bool {
        let file = Identity::of(content);
        let is_it = |mark: &Mark| mark.file == file && mark.is_head_of(content).unwrap_or(false);
        let len = content.len().unwrap_or(u64::MAX);
        self.0.iter().any(|mark| mark.offset > 0 && mark.offset >= len && is_it(mark))
    }

    /// What a file is to the one that is read.
    pub(super) fn age(&self, file: &Neighbour) -> Option<Age> {
        self.knows(file).then_some(Age::Older)
    }

    /// The newest of the files that has content, for places in the file after it: so the next run knows which others are old.
    ///
    /// # Errors
    /// The directory or the file cannot be read.
    pub(super) fn newest(&mut self, log: &Path, others: &[PathBuf]) -> io::Result<Option<Beside>> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let series = Series::look(log, others, None, |file| self.age(file))?;
        for file in series.files.iter().rev() {
            // It may have been deleted meanwhile.
            let Ok((content, _)) = file.open(true) else { continue };
            if !self.has(&content, &series, None) {
                continue;
            }
            let offset = content.len()?;
            if offset > 0 {
                return Beside::new(Relation::Older, &content, offset, 0).map(Some);
            }
        }
        Ok(None)
    }

    pub(super) fn add(&mut self, mark: Mark) {
        self.0.retain(|other| other.file != mark.file);
        self.0.push(mark);
    }

    /// Whether a file is one of them. One that is not in the `series` any more may have been compressed, but not to a file that comes after
    /// the `current` one: that may only have the same lines.
    pub(super) fn has(&mut self, content: &Content, series: &Series, current: Option<FileId>) -> bool {
        let file = Identity::of(content);
        if self.0.iter().any(|mark| mark.file == file && mark.is_head_of(content).unwrap_or(false)) {
            return true;
        }
        if series.tells_what_follows(current) {
            return false;
        }
        let is_gone = |mark: &Mark| !series.files.iter().any(|file| mark.is_file(file));
        let is_it = |mark: &&mut Mark| mark.is_all_of(content).unwrap_or(false) && is_gone(mark);
        let Some(mark) = self.0.iter_mut().find(is_it) else { return false };
        mark.file = file;
        true
    }
}

/// What there was of a log when the command began, which may be long before the channel can be reached.
#[derive(Debug)]
pub(crate) struct Beginning {
    pub(super) past: Past,
    /// Files that come after those were modified after this time.
    pub(super) time: i64,
    /// What the log has been since.
    pub(crate) history: History,
    pub(crate) versions: Versions,
    /// Bytes of the rotated files that the first run sends.
    pub(crate) rotated_len: u64,
    /// Set when the path means something else: the log is read to the end of its open file, and no further.
    pub(crate) is_left: Arc<AtomicBool>,
    /// The file that the log was, in case it is deleted before it is read.
    pub(crate) file: Option<Content>,
    /// There was no such file, and the user was told so.
    pub(super) is_awaited: bool,
}

impl Beginning {
    /// Looks at `log` and its rotated files. The first run begins with the oldest one that was given. `others` are logs of their own.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub(crate) fn look(log: &Log, others: &[PathBuf]) -> io::Result<Beginning> {
        let Log { path, rotated } = log;
        let files = match rotation::rotated(path, others) {
            // A file can be read without the right to list its directory, until it is rotated.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && rotated.is_empty() => Vec::new(),
            files => files?,
        };
        let past = Past::of(files.iter().filter(|file| !rotated.contains(&file.path)));
        let len = |path: &PathBuf| path.metadata().map_or(0, |metadata| metadata.len());
        let time = match path.metadata() {
            Ok(metadata) if rotated.is_empty() => Version::of(&metadata).modified.saturating_sub(1),
            _ => i64::MIN,
        };
        Ok(Beginning {
            past,
            time,
            history: History::default(),
            versions: Versions::default(),
            rotated_len: rotated.iter().map(len).sum(),
            is_left: Arc::default(),
            file: None,
            is_awaited: !path.exists(),
        })
    }

    /// Begins with the rotated files of `log` instead.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub(crate) fn move_to(&mut self, log: &Log, others: &[PathBuf]) -> io::Result<()> {
        Beginning { past: self.past, time: self.time, rotated_len: self.rotated_len, .. } =
            Beginning::look(log, others)?;
        Ok(())
    }

    /// The place where the first run begins: that of the first line, of a log that may be missing.
    ///
    /// # Errors
    /// A file or the directory cannot be read.
    pub(crate) fn place(&mut self, log: &Path, others: &[PathBuf], split: &Split) -> io::Result<Place> {
        let beside = self.past.newest(log, others)?;
        let blank = |modified| Place::first(modified, beside.clone(), split);
        if self.rotated_len > 0 {
            return Ok(blank(self.time));
        }
        match Content::open(log, *split != Split::Whole) {
            Ok(mut content) => blank(self.time).in_file(&mut content),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let rotated = rotation::rotated(log, others)?;
                let last =
                    rotated.iter().filter(|file| self.past.knows(file)).map(|file| file.modified).max();
                Ok(blank(last.unwrap_or(i64::MIN)))
            }
            Err(error) => Err(error),
        }
    }
}
