//! The end of a log that may be in memory only. After a failed sync the system may have pages that it believes to be on disk and that are
//! not. The next sync writes them only if they were written again, and on some systems only if they were [reloaded](crate::disk::reload) too.
//!
//! That may need disk space. Without it the log opens all the same and can be read, but what is uncertain does not count as durable.

use std::io::{self, IoSlice};

use super::scan::{Checked, Location, Window, check};
use super::segment::SegmentHead;
use crate::disk::DiskFile;
use crate::disk::reload::reload;

/// Bytes written again at a time.
const CHUNK: usize = 1 << 20;

/// The head of a segment, and its last batches.
#[derive(Debug)]
pub(super) struct Uncertain {
    /// The first batch that may not be on disk.
    pub(super) from: Location,
    /// The first byte that may not be on disk. It is 0 unless a durable batch shows that the head is there.
    pub(super) start: u64,
    /// The byte at which the last batch ends.
    pub(super) end: u64,
    /// Whether there are records or a seal that nothing proves to be on disk.
    pub(super) is_unproven: bool,
}

impl Uncertain {
    /// Writes the bytes that the file has once more. The caller syncs, and then calls [`confirm`](Self::confirm).
    pub(super) fn rewrite(&self, file: &dyn DiskFile, seed: &[u8; 16]) -> io::Result<()> {
        // Recovery copes with a damaged head.
        if let Some(head) = SegmentHead::read_whole(file)? {
            file.write_all_at(&[IoSlice::new(&head)], 0)?;
        }
        self.read_batches(file, seed, |bytes, pos| file.write_all_at(&[IoSlice::new(bytes)], pos))
    }

    /// Makes sure that the disk has what was just synced, and will take what is written after it. Returns true if that takes another sync.
    pub(super) fn confirm(&self, file: &dyn DiskFile, seed: &[u8; 16]) -> io::Result<bool> {
        let has_written = reload(file, self.start)?;
        // The system may have dropped a page by itself before the reload could save it.
        self.read_batches(file, seed, |_, _| Ok(()))?;
        Ok(has_written)
    }

    /// Passes the batches to `each` in chunks, with their place. They are checked first: if the system has dropped their pages from
    /// memory, the file has something else there.
    fn read_batches(
        &self,
        file: &dyn DiskFile,
        seed: &[u8; 16],
        each: impl Fn(&[u8], u64) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut window = Window::new(file, CHUNK);
        let mut at = self.from;
        let mut bytes = Vec::new();
        // The place of `bytes` in the file.
        let mut pos = at.pos;
        while at.pos < self.end {
            let Checked::Whole(header, _) = check(&mut window, seed, at)? else {
                let what = format!("the batch at byte {}, which was not synced, has changed", at.pos);
                return Err(io::Error::new(io::ErrorKind::InvalidData, what));
            };
            bytes.extend_from_slice(window.get(at.pos, header.stored_len())?);
            at = at.after(&header);
            if bytes.len() >= CHUNK || at.pos >= self.end {
                each(&bytes, pos)?;
                bytes.clear();
                pos = at.pos;
            }
        }
        Ok(())
    }
}
