//! Bytes after the end of a log, which were being written when the power was cut. They are copied to a file of their own before
//! they are cut off, because they may still be useful.
//!
//! The copy needs disk space. Without it the log opens all the same and can be read, but takes no records until there is space
//! and the torn tail is gone.

use std::io::{self, IoSlice};
use std::ops::Range;

use netchan_proto::Offset;

use crate::disk::read::read_exactly;
use crate::disk::{Disk, DiskFile, Open};
use crate::quarantine;

/// Bytes copied at a time.
const CHUNK: usize = 1 << 20;

/// A range of a file to set aside.
#[derive(Debug)]
pub(crate) struct TornTail {
    from: u64,
    to: u64,
    /// How the name of the copy begins.
    stem: String,
    /// Whether there is a copy, and the range only has to be cut.
    is_copied: bool,
}

/// A torn tail that could not be set aside for lack of space.
pub(super) struct PendingTail {
    pub(super) tail: TornTail,
    pub(super) error: io::Error,
}

impl TornTail {
    /// The bytes from `from` to the last that is not zero, in the segment that begins with `base`.
    pub(crate) fn find(file: &dyn DiskFile, base: Offset, from: u64) -> io::Result<Option<TornTail>> {
        let mut to = None;
        let mut pos = from;
        loop {
            let bytes = read_exactly(file, pos, CHUNK)?;
            if let Some(last) = bytes.iter().rposition(|&byte| byte != 0) {
                to = Some(pos + last as u64 + 1);
            }
            if bytes.len() < CHUNK {
                break;
            }
            pos += CHUNK as u64;
        }
        let stem = format!("{:020}-{from}", base.0);
        Ok(to.map(|to| TornTail { from, to, stem, is_copied: false }))
    }

    /// A whole file.
    pub(crate) fn whole(name: &str, len: u64) -> TornTail {
        TornTail { from: 0, to: len, stem: name.to_owned(), is_copied: false }
    }

    pub(super) fn len(&self) -> u64 {
        self.to - self.from
    }

    /// How the name of the copy begins.
    pub(super) fn stem(&self) -> &str {
        &self.stem
    }

    /// Makes a durable copy, unless an earlier call did, and cuts `file`, which the caller syncs. A failed copy leaves no file.
    pub(crate) fn set_aside(&mut self, disk: &dyn Disk, dir: &str, file: &dyn DiskFile) -> io::Result<()> {
        if !self.is_copied {
            self.copy_aside(disk, dir, file)?;
            self.is_copied = true;
        }
        file.set_len(self.from)
    }

    /// Makes a durable copy. A failed copy leaves no file.
    pub(crate) fn copy_aside(&self, disk: &dyn Disk, dir: &str, file: &dyn DiskFile) -> io::Result<()> {
        let copy = format!("{dir}/{}.tmp", self.stem);
        match disk.remove_file(&copy) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        if let Err(error) = self.copy(disk, dir, &copy, file) {
            let _ = disk.remove_file(&copy); // others may need its space
            return Err(error);
        }
        Ok(())
    }

    /// The copy gets its name once it is complete: one that no earlier copy has.
    fn copy(&self, disk: &dyn Disk, dir: &str, path: &str, file: &dyn DiskFile) -> io::Result<()> {
        let into = disk.open(path, Open::CreateNew)?;
        copy(file, self.from..self.to, &*into, 0)?;
        into.sync()?;
        disk.rename(path, &quarantine::free_path(disk, dir, &self.stem)?)?;
        disk.sync_dir(dir)
    }
}

/// Copies a range of `from` to `pos` in `into`.
pub(crate) fn copy(from: &dyn DiskFile, range: Range<u64>, into: &dyn DiskFile, pos: u64) -> io::Result<()> {
    let mut at = range.start;
    while at < range.end {
        let len = usize::try_from(range.end - at).unwrap_or(CHUNK).min(CHUNK);
        let bytes = read_exactly(from, at, len)?;
        into.write_all_at(&[IoSlice::new(&bytes)], pos + at - range.start)?;
        at += len as u64;
    }
    Ok(())
}
