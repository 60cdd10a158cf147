//! Finds and checks batches in a segment's file.

use std::io;

use netchan_proto::Offset;
use netchan_proto::batch::{BatchHeader, HEADER_LEN, MAGIC, header_crc};
use netchan_proto::crc::crc32c;
use netchan_proto::limits::MAX_BATCH;

use crate::disk::DiskFile;
use crate::disk::read::read_exactly;

/// Bytes read at a time to search for a batch after damage.
const SEARCH_CHUNK: usize = 1 << 20;

/// Where a batch begins: the offset of its first record, and its byte in the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) offset: Offset,
    pub(crate) pos: u64,
}

impl Location {
    /// Where the batch after this one begins, if `header` is this one's.
    pub(crate) fn after(self, header: &BatchHeader) -> Location {
        Location { offset: header.next_offset(), pos: self.pos + header.stored_len() as u64 }
    }
}

/// Reads a file in large chunks and hands out parts of them.
pub(crate) struct Window<'a> {
    file: &'a dyn DiskFile,
    bytes: Vec<u8>,
    at: u64,
    chunk: usize,
}

impl<'a> Window<'a> {
    /// Reads `chunk` bytes at a time.
    pub(crate) fn new(file: &'a dyn DiskFile, chunk: usize) -> Window<'a> {
        Window { file, bytes: Vec::new(), at: 0, chunk }
    }

    /// `len` bytes at `pos`, fewer only where the file ends.
    pub(crate) fn get(&mut self, pos: u64, len: usize) -> io::Result<&[u8]> {
        let inside = pos
            .checked_sub(self.at)
            .and_then(|start| usize::try_from(start).ok())
            .filter(|start| start.saturating_add(len) <= self.bytes.len());
        let start = match inside {
            Some(start) => start,
            None => {
                self.bytes = read_exactly(self.file, pos, len.max(self.chunk))?;
                self.at = pos;
                0
            }
        };
        let end = self.bytes.len().min(start + len);
        Ok(&self.bytes[start..end])
    }
}

/// How much of a batch is intact.
pub(crate) enum Checked {
    /// All of it; with its header's CRC.
    Whole(BatchHeader, u32),
    /// Only its header.
    Header(BatchHeader),
    Nothing,
}

/// Checks the batch that should begin at `at`.
pub(crate) fn check(window: &mut Window<'_>, seed: &[u8; 16], at: Location) -> io::Result<Checked> {
    let bytes = window.get(at.pos, HEADER_LEN)?;
    let Some(chunk) = bytes.first_chunk::<HEADER_LEN>() else { return Ok(Checked::Nothing) };
    let crc = header_crc(chunk);
    let header = match BatchHeader::decode(chunk, seed) {
        Ok(header) if header.base_offset == at.offset && !header.sparse => header,
        _ => return Ok(Checked::Nothing),
    };
    let stored = window.get(at.pos, header.stored_len())?;
    let body_end = HEADER_LEN + header.body_len as usize;
    if stored.len() < header.stored_len() || crc32c(&stored[HEADER_LEN..body_end]) != header.body_crc {
        return Ok(Checked::Header(header));
    }
    Ok(Checked::Whole(header, crc))
}

/// The first batch at or after byte `from` whose header is intact and `fits`. Batches begin at multiples of 8.
pub(crate) fn search(
    file: &dyn DiskFile,
    seed: &[u8; 16],
    from: u64,
    end: u64,
    fits: impl Fn(&BatchHeader) -> bool,
) -> io::Result<Option<(Location, BatchHeader)>> {
    let mut pos = from.next_multiple_of(8);
    while pos < end {
        let bytes = read_exactly(file, pos, SEARCH_CHUNK + HEADER_LEN)?;
        let mut at = 0;
        while at + HEADER_LEN <= bytes.len() && at < SEARCH_CHUNK {
            if bytes[at..].starts_with(&MAGIC)
                && let Some(chunk) = bytes[at..].first_chunk()
                && let Ok(header) = BatchHeader::decode(chunk, seed)
                && header.stored_len() <= MAX_BATCH
                && fits(&header)
            {
                return Ok(Some((Location { offset: header.base_offset, pos: pos + at as u64 }, header)));
            }
            at += 8;
        }
        if bytes.len() < SEARCH_CHUNK + HEADER_LEN {
            return Ok(None);
        }
        pos += SEARCH_CHUNK as u64;
    }
    Ok(None)
}
