//! Reads parts of a file, either from the disk or only from the system's cache.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::disk::DiskFile;
use crate::disk::read::read_exactly;

/// The most bytes that are read at once without blocking. More would hold up the other tasks of the thread.
const MAX_AT_ONCE: usize = 256 << 10;

/// Keeps the bytes of its last read, so that near parts need no further one.
pub(super) struct Reader {
    file: Arc<dyn DiskFile>,
    may_block: bool,
    at: u64,
    bytes: Bytes,
}

impl Reader {
    pub(super) fn new(file: Arc<dyn DiskFile>, may_block: bool) -> Reader {
        Reader { file, may_block, at: 0, bytes: Bytes::new() }
    }

    pub(super) fn file(&self) -> &dyn DiskFile {
        &*self.file
    }

    /// Returns `len` bytes at `pos`, fewer only where the file ends. If it has to read, it reads `ahead` bytes at least.
    pub(super) fn get(&mut self, pos: u64, len: usize, ahead: usize) -> io::Result<Bytes> {
        let start = pos.checked_sub(self.at).and_then(|start| usize::try_from(start).ok());
        if let Some(start) = start.filter(|start| start.saturating_add(len) <= self.bytes.len()) {
            return Ok(self.bytes.slice(start..start + len));
        }
        let wanted = len.max(ahead);
        let bytes =
            if self.may_block { read_exactly(&*self.file, pos, wanted)? } else { self.cached(pos, wanted)? };
        self.at = pos;
        self.bytes = bytes.into();
        Ok(self.bytes.slice(..len.min(self.bytes.len())))
    }

    fn cached(&self, pos: u64, len: usize) -> io::Result<Vec<u8>> {
        if len > MAX_AT_ONCE {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let mut bytes = vec![0; len];
        let mut filled = 0;
        while filled < len {
            match self.file.try_read_at(&mut bytes[filled..], pos + filled as u64)? {
                0 => break,
                count => filled += count,
            }
        }
        bytes.truncate(filled);
        Ok(bytes)
    }
}
