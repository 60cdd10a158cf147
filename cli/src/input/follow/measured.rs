//! Remembers enough of a file that is read once to know it again: a place at its end, and a checksum.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use netchan_formats::Split;
use netchan_proto::crc::RunningCrc;

use super::identity::Identity;
use super::place::{Hash, Place, WINDOW};
use crate::input::content::Content;

/// Bytes that are read at a time for a checksum.
const BLOCK: usize = 256 << 10;

/// The checksum of the first `len` bytes. `None` if they cannot be read.
pub(super) fn checksum(content: &Content, len: u64) -> Option<u32> {
    running_checksum(content, len).map(RunningCrc::finish)
}

/// The same, to which later bytes can be added.
pub(super) fn running_checksum(content: &Content, len: u64) -> Option<RunningCrc> {
    let mut input = Measured::new(content.from(0).ok()?.take(len));
    io::copy(&mut io::BufReader::with_capacity(BLOCK, &mut input), &mut io::sink()).ok()?;
    Some(input.crc)
}

/// A file that was read to its end.
#[derive(Debug)]
pub(crate) struct ReadFile {
    pub(crate) path: PathBuf,
    pub(super) place: Place,
    pub(super) checksum: u32,
}

/// A reader, and what it has read.
pub(crate) struct Measured<R> {
    input: R,
    offset: u64,
    head: Vec<u8>,
    tail: Vec<u8>,
    crc: RunningCrc,
}

impl<R> Measured<R> {
    pub(crate) fn new(input: R) -> Measured<R> {
        Measured { input, offset: 0, head: Vec::new(), tail: Vec::new(), crc: RunningCrc::default() }
    }

    /// Describes `content` at `path`, of which so many lines were read. `None` if it had none, or is gone.
    pub(crate) fn finish(self, path: &Path, content: &Content, line: u64, split: &Split) -> Option<ReadFile> {
        let place = Place {
            file: Identity::of(content),
            offset: self.offset,
            line,
            head: (self.head.len() as u64, Hash::of(&self.head)),
            tail: Hash::of(&self.tail),
            ..Place::first(content.version().ok()?.modified, None, split)
        };
        (line > 0).then_some(ReadFile { path: path.canonicalize().ok()?, place, checksum: self.crc.finish() })
    }
}

impl<R: Read> Read for Measured<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(into)?;
        let bytes = &into[..count];
        self.offset += count as u64;
        self.crc.update(bytes);
        self.head.extend_from_slice(&bytes[..count.min(WINDOW - self.head.len())]);
        self.tail.extend_from_slice(&bytes[count.saturating_sub(WINDOW)..]);
        self.tail.drain(..self.tail.len().saturating_sub(WINDOW));
        Ok(count)
    }
}
