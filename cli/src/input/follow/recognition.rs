//! Knows a file again that is new to the channel by its path, from the lists of what was [sent](super::sent).
//!
//! Equal content is not enough, since two programs may write the same lines. It must also be the same file, have the path of the log or
//! the name of its rotations, or have kept its time while the log has gone.

use std::io::{self, Read};
use std::path::Path;

use super::identity::Identity;
use super::place::{Hash, Place, WINDOW, window_before};
use super::sent::{SentFile, SentLog};
use super::{Log, Options, rotation};
use crate::input::content::Content;
use crate::input::split::{Found, Split, Splitter};

/// How much of a file was sent before.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    /// Only its offset, line and tail are those of the file.
    pub(crate) end: Place,
    /// The next run for the log will send the rest.
    pub(crate) is_current: bool,
}

impl SentLog {
    /// Returns whether its path leads to `log`, also through a link that has replaced a directory.
    fn is_at(&self, log: &Path) -> bool {
        self.path.file_name() == log.file_name() && self.resolved().is_some_and(|path| path == log)
    }

    fn resolved(&self) -> Option<std::path::PathBuf> {
        Some(self.path.parent()?.canonicalize().ok()?.join(self.path.file_name()?))
    }

    /// The place at which `log` goes on, in it or in a rotated file, if this is its list from another path or another command. Blocks.
    pub(crate) fn place_in(&self, log: &Path, options: &Options) -> Option<Place> {
        let is_here = self.is_at(log);
        if !is_here && (self.path.file_name() != log.file_name() || self.path.exists()) {
            return None;
        }
        let last = self.files.last().filter(|last| last.place.split == Hash::of_split(&options.split))?;
        let is_it = |content: &Content| {
            Ok((is_here || self.has_moved(last, content, log)) && last.is_start_of(content))
        };
        let unpacks = options.split != Split::Whole;
        match rotation::find(log, Some(last.place.file), unpacks, &options.files, is_it).ok()? {
            Some((content, _)) => last.end_in(&content, options).ok(),
            // What has become of the file is found out as after any restart.
            None => (is_here && self.path != log && self.producer.is_some()).then(|| last.place.clone()),
        }
    }

    /// The longest beginning of `file` that was sent from this log. Blocks.
    pub(crate) fn part_of(&self, file: &Path, options: &Options) -> Option<Part> {
        let content = Content::open(file, options.split != Split::Whole).ok()?;
        let log = self.resolved().unwrap_or_else(|| self.path.clone());
        let is_rotated = rotation::is_rotated(file, &log)
            && (!rotation::may_be_another(file, &log) || Log::alone(log.clone()).has_usual_name(file));
        let is_named = is_rotated || rotation::unpacked(file).is_some_and(|plain| plain == log);
        let split = Hash::of_split(&options.split);
        let is_it = |(_, sent): &(usize, &SentFile)| {
            sent.place.split == split
                && (is_named || self.has_moved(sent, &content, file))
                && sent.is_start_of(&content)
        };
        let (at, sent) =
            self.files.iter().enumerate().filter(is_it).max_by_key(|(_, sent)| sent.place.offset)?;
        let is_current =
            at + 1 == self.files.len() && self.producer.is_some() && Log::of_rotated(file) == Some(log);
        let end = sent.end_in(&content, options).ok().filter(|end| is_current || end.offset > 0)?;
        Some(Part { end, is_current })
    }

    /// Returns whether `content` at `path` is the file that was sent, if it has its lines. `mv` to another volume keeps only the time.
    fn has_moved(&self, sent: &SentFile, content: &Content, path: &Path) -> bool {
        let has_its_time = content.version().is_ok_and(|version| version.modified == sent.place.modified);
        let is_long_log = sent.place.offset >= WINDOW as u64
            && self.path.file_name() == path.file_name()
            && rotation::name(path).ends_with(b".log");
        sent.place.file.is_surely_of(content) || (has_its_time || is_long_log) && !self.path.exists()
    }
}

impl SentFile {
    /// The place after the last record that was sent. Lines that were skipped make it an earlier one.
    fn end_in(&self, content: &Content, options: &Options) -> io::Result<Place> {
        let (mut end, mut more) = (Place { len: None, ..self.place.clone() }, self.more);
        if let Some(len) = self.place.len.filter(|_| more > 0) {
            (end.offset, end.line, more) = (end.offset + len, end.line + 1, more - 1);
        }
        for found in Splitter::new(content.from(end.offset)?, options.split.clone(), options.limit) {
            let (Ok(Found::Records(mut chunk)), 1..) = (found, more) else { break };
            let count = more.min(chunk.count());
            (end.offset, end.line, more) =
                (end.offset + chunk.skip(count) as u64, end.line + count, more - count);
        }
        Ok(Place { tail: Hash::of(&window_before(content, end.offset)?), ..end })
    }
}

/// A reader that remembers what a [`Place`] at its end needs.
pub(crate) struct Measured<R> {
    input: R,
    offset: u64,
    head: Vec<u8>,
    tail: Vec<u8>,
}

impl<R> Measured<R> {
    pub(crate) fn new(input: R) -> Measured<R> {
        Measured { input, offset: 0, head: Vec::new(), tail: Vec::new() }
    }

    /// The place after all that was read of `content`, which were so many lines.
    ///
    /// # Errors
    /// Its time cannot be read.
    pub(crate) fn place(&self, content: &Content, line: u64, split: &Split) -> io::Result<Place> {
        Ok(Place {
            file: Identity::of(content),
            offset: self.offset,
            line,
            head: (self.head.len() as u64, Hash::of(&self.head)),
            tail: Hash::of(&self.tail),
            ..Place::first(content.version()?.modified, None, split)
        })
    }
}

impl<R: Read> Read for Measured<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(into)?;
        let bytes = &into[..count];
        self.offset += count as u64;
        self.head.extend_from_slice(&bytes[..count.min(WINDOW - self.head.len())]);
        self.tail.extend_from_slice(&bytes[count.saturating_sub(WINDOW)..]);
        self.tail.drain(..self.tail.len().saturating_sub(WINDOW));
        Ok(count)
    }
}
