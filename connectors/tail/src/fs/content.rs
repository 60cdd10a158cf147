//! The content of an open file: as it is, or unpacked if it is gzip. Offsets count bytes of the content.

use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::sync::Arc;

use flate2::bufread::MultiGzDecoder;
use netchan_formats::csv::RowEnds;
use netchan_proto::crc::RunningCrc;

use crate::disk::{Disk, File};
use crate::mark::{Checksum, Ends, MAX_CHECKED, Mark, WINDOW, hash};
use crate::options::Options;

const GZIP: [u8; 2] = [0x1f, 0x8b];

/// Bytes of one read.
const BLOCK: usize = 64 << 10;

pub(crate) type Input = Box<dyn Read + Send>;

#[derive(Clone, Debug)]
pub(crate) struct Content {
    pub(crate) file: Arc<dyn File>,
    pub(crate) is_gzip: bool,
}

impl Content {
    pub(crate) fn new(file: Arc<dyn File>, unpacks: bool) -> io::Result<Content> {
        let plain = Content { file, is_gzip: false };
        Ok(Content { is_gzip: unpacks && plain.bytes(0, GZIP.len())? == GZIP, ..plain })
    }

    pub(crate) fn open(disk: &dyn Disk, path: &Path, unpacks: bool) -> io::Result<Content> {
        Content::new(disk.open(path)?, unpacks)
    }

    /// Returns a reader from `offset` on. Of a compressed file, all before that is unpacked first.
    pub(crate) fn from(&self, offset: u64) -> io::Result<Input> {
        let file = Arc::clone(&self.file);
        if !self.is_gzip {
            return Ok(Box::new(ReadAt { file, offset }));
        }
        let mut decoder = MultiGzDecoder::new(BufReader::new(ReadAt { file, offset: 0 }));
        io::copy(&mut decoder.by_ref().take(offset), &mut io::sink())?;
        Ok(Box::new(decoder))
    }

    /// Returns fewer than `count` bytes if the content ends before.
    pub(crate) fn bytes(&self, offset: u64, count: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(count.min(BLOCK));
        self.from(offset)?.take(count as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Returns up to `count` bytes before `offset`.
    pub(crate) fn before(&self, offset: u64, count: usize) -> io::Result<Vec<u8>> {
        let count = usize::try_from(offset).map_or(count, |offset| offset.min(count));
        let bytes = self.bytes(offset - count as u64, count)?;
        if bytes.len() == count { Ok(bytes) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    /// Calls `take` with each block of the first `len` bytes.
    pub(crate) fn for_blocks(&self, len: u64, mut take: impl FnMut(&[u8])) -> io::Result<()> {
        let mut input = BufReader::with_capacity(BLOCK, self.from(0)?.take(len));
        while let block @ [_, ..] = input.fill_buf()? {
            take(block);
            input.consume(BLOCK);
        }
        Ok(())
    }

    /// Returns the ends of the first `len` bytes.
    pub(crate) fn ends(&self, len: u64) -> io::Result<Ends> {
        Ok(Ends { len, head: self.before(len.min(WINDOW as u64), WINDOW)?, tail: self.before(len, WINDOW)? })
    }

    /// Returns the ends of what a file of `size` bytes has, as far as it can be read. gzip is unpacked for that: its trailer has the
    /// length of the last member alone, modulo 4 GiB.
    pub(crate) fn measure(&self, size: u64) -> (Ends, io::Result<()>) {
        let mut ends = Ends::default();
        let result = match self.is_gzip {
            true => self.for_blocks(u64::MAX, |block| ends.push(block)),
            false => self.ends(size).map(|all| ends = all),
        };
        (ends, result)
    }

    /// Returns the ends of its rows, before the header. Without CSV nothing is read.
    pub(crate) fn row_ends(&self, options: &Options) -> io::Result<RowEnds> {
        let rows = options.split.row_ends(None);
        if options.split.is_rows() { rows.in_file(self.from(0)?, options.limit) } else { Ok(rows) }
    }

    pub(crate) fn has(&self, mark: &Mark) -> bool {
        self.before(mark.head_len, WINDOW).is_ok_and(|head| mark.begins_like(&head))
            && self.before(mark.len, WINDOW).is_ok_and(|tail| hash(&tail) == mark.tail)
    }

    pub(crate) fn checksum(&self, len: u64) -> Option<Checksum> {
        let mut crc = RunningCrc::default();
        self.for_blocks(len, |block| crc.update(block)).ok()?;
        Some(Checksum { len, crc: crc.finish() })
    }

    /// Returns true if it begins with all of `part`, which has these `ends` and is not empty.
    pub(crate) fn begins_with(&self, part: &Content, ends: &Ends) -> bool {
        let len = ends.len;
        len > 0 && self.has(&ends.mark()) && (len > MAX_CHECKED || self.checksum(len) == part.checksum(len))
    }

    /// Returns true if `text` lies between two offsets.
    pub(crate) fn contains(&self, text: &[u8], start: u64, end: u64) -> io::Result<bool> {
        let (mut input, mut bytes) = (self.from(start)?.take(end.saturating_sub(start)), Vec::new());
        while input.by_ref().take(BLOCK as u64).read_to_end(&mut bytes)? > 0 {
            if memchr::memmem::find(&bytes, text).is_some() {
                return Ok(true);
            }
            // The block may end within the text.
            bytes.drain(..bytes.len().saturating_sub(text.len()));
        }
        Ok(false)
    }
}

/// Returns true if the file `original` begins with all of `copy`.
pub(crate) fn is_copy(disk: &dyn Disk, copy: &Path, original: &Path) -> bool {
    let compare = || {
        let (original, copy) = (Content::open(disk, original, true)?, Content::open(disk, copy, true)?);
        io::Result::Ok(original.begins_with(&copy, &copy.measure(copy.file.stat()?.size).0))
    };
    compare().unwrap_or(false)
}

struct ReadAt {
    file: Arc<dyn File>,
    offset: u64,
}

impl Read for ReadAt {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(self.offset, into)?;
        self.offset += count as u64;
        Ok(count)
    }
}
