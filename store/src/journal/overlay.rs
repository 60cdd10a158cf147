//! Reads segments together with their entries in the journal, for a program that must not change anything, or a disk that takes no write.

use std::io::{self, IoSlice};
use std::ops::Deref;
use std::sync::Arc;

use netchan_proto::LogId;
use netchan_proto::bucket::FileName;

use super::entries::{Entries, Entry, by_segment, compare};
use super::files::Found;
use crate::disk::{Disk, DiskFile, DiskLock, Open, Space};

#[derive(derive_more::Debug)]
#[debug("{:?}", &**disk)]
pub(crate) struct Overlay<D: Deref<Target: Disk>> {
    disk: D,
    entries: Entries,
}

impl<D: Deref<Target: Disk>> Overlay<D> {
    pub(crate) fn new(disk: D, journal: Found) -> Overlay<D> {
        Overlay { disk, entries: journal.entries }
    }

    fn entries_of(&self, path: &str) -> Option<(FileName, &[Entry])> {
        let name = FileName::parse(path)?;
        by_segment(name.log, self.entries.of(name.log)).find(|(segment, _)| *segment == name)
    }
}

impl<D: Deref<Target: Disk> + Send + Sync> Disk for Overlay<D> {
    fn open(&self, path: &str, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.disk.open(path, how)?;
        let Some((name, entries)) = self.entries_of(path) else { return Ok(file) };
        Ok(patched(file, name.log, entries))
    }

    fn size(&self, path: &str) -> io::Result<u64> {
        if self.entries_of(path).is_some() {
            self.open(path, Open::Read)?.size()
        } else {
            self.disk.size(path)
        }
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.disk.create_dir(path)
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        self.disk.list(path)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove_file(&self, path: &str) -> io::Result<()> {
        self.disk.remove_file(path)
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        self.disk.remove_dir(path)
    }

    fn sync_dir(&self, path: &str) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn space(&self) -> io::Result<Space> {
        self.disk.space()
    }

    fn inodes(&self) -> Option<(u64, u64)> {
        self.disk.inodes()
    }

    fn is_read_only(&self) -> bool {
        self.disk.is_read_only()
    }

    fn check_owner(&self) -> io::Result<()> {
        self.disk.check_owner()
    }

    fn try_lock(&self, path: &str) -> io::Result<Option<Box<dyn DiskLock>>> {
        self.disk.try_lock(path)
    }
}

/// Returns a file that reads as if the segment had these entries.
pub(super) fn patched(file: Arc<dyn DiskFile>, log: LogId, entries: &[Entry]) -> Arc<dyn DiskFile> {
    let entries = compare(&*file, log, entries).valid.to_vec();
    Arc::new(Patched { file, entries })
}

/// A segment with its entries.
#[derive(Debug)]
struct Patched {
    file: Arc<dyn DiskFile>,
    entries: Vec<Entry>,
}

impl Patched {
    fn end(&self) -> u64 {
        self.entries.last().map_or(0, Entry::end)
    }
}

impl DiskFile for Patched {
    fn read_at(&self, into: &mut Vec<u8>, at: u64) -> io::Result<usize> {
        let start = into.len();
        let spare = into.capacity() - start;
        let mut len = self.file.read_at(into, at)?;
        if len == 0 {
            // A power cut may have left the file shorter than its entries.
            let missing = to_usize(self.end().saturating_sub(at));
            len = missing.min(spare);
            into.resize(start + len, 0);
        }
        let read = &mut into[start..];
        let first = self.entries.partition_point(|entry| entry.end() <= at);
        for entry in self.entries[first..].iter().take_while(|entry| entry.pos < at + len as u64) {
            // Neither start is beyond its end, unless a damaged journal has entries that overlap.
            let target = read.get_mut(to_usize(entry.pos.saturating_sub(at))..).unwrap_or_default();
            let source = entry.batch.get(to_usize(at.saturating_sub(entry.pos))..).unwrap_or_default();
            let overlap = target.len().min(source.len());
            target[..overlap].copy_from_slice(&source[..overlap]);
        }
        Ok(len)
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.file.size()?.max(self.end()))
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    fn write_all_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}
