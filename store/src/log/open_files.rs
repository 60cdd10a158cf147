//! A disk that keeps the number of open files within a limit, by closing those of logs that can be evicted. It also tells the store's
//! [`Activity`] of each write and sync.

use std::fmt;
use std::io::{self, IoSlice};
use std::sync::Arc;

use super::cache::{Evict, LogCache};
use crate::activity::Activity;
use crate::disk::{Disk, DiskFile, DiskLock, Open, Space};
use crate::error::is_short_of_files;

/// Wraps a disk, and counts the files opened through it.
pub(crate) struct FewFiles<L> {
    disk: Arc<dyn Disk>,
    cache: Arc<LogCache<L>>,
    activity: Arc<Activity>,
}

impl<L: Evict> FewFiles<L> {
    pub(crate) fn new(disk: Arc<dyn Disk>, cache: Arc<LogCache<L>>, activity: Arc<Activity>) -> FewFiles<L> {
        FewFiles { disk, cache, activity }
    }

    /// Runs `open`. If there are no file descriptors left, closes all files that can be closed and runs it once more.
    fn with_files<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match open() {
            Err(error) if is_short_of_files(&error) => {
                tracing::debug!(open = self.cache.open_files(), %error, "closing files of idle logs");
                self.cache.close_all_files();
                open()
            }
            done => done,
        }
    }
}

impl<L> fmt::Debug for FewFiles<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.disk.fmt(f)
    }
}

impl<L: Evict + Send + Sync + 'static> Disk for FewFiles<L> {
    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.activity.run(|| self.disk.create_dir(path))
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        self.with_files(|| self.disk.list(path))
    }

    fn open(&self, path: &str, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        self.cache.make_way_for_file();
        let file = self.with_files(|| self.disk.open(path, how))?;
        self.cache.file_opened();
        Ok(Arc::new(CountedFile {
            file,
            cache: Arc::clone(&self.cache),
            activity: Arc::clone(&self.activity),
        }))
    }

    fn size(&self, path: &str) -> io::Result<u64> {
        self.with_files(|| self.disk.size(path))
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
        self.with_files(|| self.activity.run(|| self.disk.sync_dir(path)))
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

/// An open file, counted until it is dropped.
struct CountedFile<L: Evict> {
    file: Arc<dyn DiskFile>,
    cache: Arc<LogCache<L>>,
    activity: Arc<Activity>,
}

impl<L: Evict> fmt::Debug for CountedFile<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.file.fmt(f)
    }
}

impl<L: Evict> Drop for CountedFile<L> {
    fn drop(&mut self) {
        self.cache.file_closed();
    }
}

impl<L: Evict + Send + Sync> DiskFile for CountedFile<L> {
    fn read_at(&self, into: &mut Vec<u8>, at: u64) -> io::Result<usize> {
        self.file.read_at(into, at)
    }

    fn try_read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        self.file.try_read_at(into, at)
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        self.activity.run(|| self.file.write_all_at(parts, at))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.activity.run(|| self.file.allocate(len))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.activity.run(|| self.file.set_len(len))
    }

    fn start_writeback(&self, bytes: std::ops::Range<u64>) -> io::Result<()> {
        self.activity.run(|| self.file.start_writeback(bytes))
    }

    fn drop_cached(&self, bytes: std::ops::Range<u64>) {
        self.file.drop_cached(bytes);
    }

    fn sync(&self) -> io::Result<()> {
        self.activity.run(|| self.file.sync())
    }

    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }
}
