//! The disk of a data directory that has a bucket. It leaves tombstones, also while the bucket is not in use. With a tracker it reports
//! replaced and removed files, and shows evicted segments as if they were there. A log reports the growth of its segments itself.

use std::fmt;
use std::io::{self, IoSlice};
use std::sync::Arc;

use netchan_proto::bucket::FileName;

use super::tombstones;
use super::tracker::{Tracker, Update};
use crate::disk::{Disk, DiskFile, DiskLock, Open, Space, if_found};
use crate::meta;

pub(crate) struct LinkedDisk {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) tracker: Option<Arc<Tracker>>,
}

impl LinkedDisk {
    /// The evicted segment at `path`. Ask after the disk has not found it: a segment is noted as evicted before it is removed.
    fn evicted(&self, path: &str) -> Option<EvictedFile> {
        let (tracker, file) = (Arc::clone(self.tracker.as_ref()?), FileName::parse(path)?);
        let len = *tracker.lock().evicted.get(&file)?;
        Some(EvictedFile { tracker, file, len })
    }

    /// Reports a rename in `dir` once it is durable, and waits until it counts.
    fn report_rename(&self, dir: &str, file: FileName, update: Update) -> io::Result<()> {
        let Some(tracker) = &self.tracker else { return Ok(()) };
        let synced = self.disk.sync_dir(dir);
        // A new log waits only once, for its first segment.
        let is_new = tracker.lock().local.range(file.and_later()).next().is_none();
        let ticket = tracker.report(file, update);
        if is_new { synced } else { synced.and_then(|()| tracker.wait(ticket)) }
    }
}

/// The meta file in `dir`, if that is a log's directory.
fn meta_in(dir: &str) -> Option<FileName> {
    FileName::parse(&meta::join(dir, "meta"))
}

impl fmt::Debug for LinkedDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.disk.fmt(f)
    }
}

impl Disk for LinkedDisk {
    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let mut names = self.disk.list(path)?;
        if let (Some(tracker), Some(meta)) = (&self.tracker, meta_in(path)) {
            names.extend(
                tracker.lock().evicted.range(meta.and_later()).map(|(file, _)| file.kind.to_string()),
            );
            names.sort_unstable();
            names.dedup();
        }
        Ok(names)
    }

    fn open(&self, path: &str, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(path, how).or_else(|error| Ok(Arc::new(self.evicted(path).ok_or(error)?) as _))
    }

    fn size(&self, path: &str) -> io::Result<u64> {
        self.disk.size(path).or_else(|error| Ok(self.evicted(path).ok_or(error)?.len))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if let Some(log) = meta_in(from) {
            tombstones::add(&*self.disk, log)?;
            self.disk.rename(from, to)?;
            return self.report_rename("channels", log, Update::Removed);
        }
        let Some(file) = FileName::parse(to).filter(|file| !file.is_segment()) else {
            return self.disk.rename(from, to);
        };
        let contents = meta::contents(&*self.disk.open(from, Open::Read)?)?;
        self.disk.rename(from, to)?;
        self.report_rename(&file.dir(), file, Update::Replaced(bytes::Bytes::copy_from_slice(&contents)))
    }

    fn remove_file(&self, path: &str) -> io::Result<()> {
        let Some(file) = FileName::parse(path) else { return self.disk.remove_file(path) };
        let is_unknown = |tracker: &Arc<Tracker>| {
            let tracked = tracker.lock();
            file.is_segment() && !tracked.local.contains_key(&file) && !tracked.evicted.contains_key(&file)
        };
        // The name of a segment whose creation failed is used again.
        if self.tracker.as_ref().is_some_and(is_unknown) {
            return self.disk.remove_file(path);
        }
        tombstones::add(&*self.disk, file)?;
        if_found(self.disk.remove_file(path))?;
        if let Some(tracker) = &self.tracker {
            tracker.report(file, Update::Removed);
        }
        Ok(())
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.disk.create_dir(path)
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

    fn max_file_len(&self) -> Option<u64> {
        self.disk.max_file_len()
    }

    fn try_lock(&self, path: &str) -> io::Result<Option<Box<dyn DiskLock>>> {
        self.disk.try_lock(path)
    }
}

/// A closed segment that only the bucket has.
#[derive(derive_more::Debug)]
struct EvictedFile {
    #[debug(skip)]
    tracker: Arc<Tracker>,
    file: FileName,
    len: u64,
}

fn unchangeable() -> io::Result<()> {
    Err(io::Error::other("an evicted segment cannot be changed"))
}

impl DiskFile for EvictedFile {
    fn read_at(&self, into: &mut Vec<u8>, at: u64) -> io::Result<usize> {
        if at >= self.len {
            return Ok(0);
        }
        let bytes = self.tracker.read((self.file, at), into.capacity() - into.len())?;
        into.extend_from_slice(&bytes);
        Ok(bytes.len())
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.len)
    }

    fn write_all_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
        unchangeable()
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        unchangeable()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        unchangeable()
    }

    fn sync(&self) -> io::Result<()> {
        unchangeable()
    }
}
