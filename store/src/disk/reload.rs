//! Finds the bytes that the system has failed to write, and still shows from its cache.
//!
//! Writing them again is not always enough. On ext4 with Linux 6.12, a block whose first write has failed stays marked as unwritten for as
//! long as its page is cached. Later writes and syncs succeed, and the block reads as zeros once the page is gone.

use std::io::{self, IoSlice};

use super::DiskFile;
use super::read::read_exactly;

/// The most that Linux caches as one piece. It drops only the pieces that lie wholly within a range.
const CHUNK: u64 = 2 << 20;

/// Reads a file from the disk again, from byte `from` to its end, and writes what only the cache had. Returns true if it has written
/// anything, which the caller then syncs.
///
/// The bytes before `from` must be durable. The file must have been synced since its last write, with whatever result, and nobody may write
/// to it meanwhile: a page that waits to be written is not dropped.
pub(crate) fn reload(file: &dyn DiskFile, from: u64) -> io::Result<bool> {
    let size = file.size()?;
    let mut has_written = false;
    let mut at = from;
    while at < size {
        let start = at - at % CHUNK;
        let end = start + CHUNK;
        let len = (end.min(size) - at) as usize;
        let cached = read_exactly(file, at, len);
        file.drop_cached(start..end);
        // Bytes that cannot be read are not in the cache, so there is nothing to save.
        if let Ok(cached) = cached
            && !read_exactly(file, at, len).is_ok_and(|on_disk| on_disk == cached)
        {
            file.write_all_at(&[IoSlice::new(&cached)], at)?;
            has_written = true;
        }
        at = end;
    }
    Ok(has_written)
}
