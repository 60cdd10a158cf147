//! The store's view of a disk: the [`Disk`] trait, the real file system and a simulated one.
//!
//! Paths are relative to the data directory, with `/` between names. They contain only hexadecimal digits and fixed words. A created, renamed or
//! removed directory entry is durable once the directory was synced. A file's bytes are durable once the file was synced through the
//! handle that wrote them.

mod fence;
mod handles;
mod presence;
pub(crate) mod read;
mod real;
pub(crate) mod reload;
mod sim;

use std::fmt;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;

pub use real::RealDisk;
pub use sim::{Fault, SimDisk};

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Open {
    /// Opens an existing file for reading.
    Read,
    /// Opens an existing file for reading and writing.
    Write,
    /// Creates a file for reading and writing. Fails if it exists.
    CreateNew,
}

/// Why nothing can be written to a disk that [can only be read](Disk::is_read_only).
pub(crate) const READ_ONLY: &str = "its file system is read-only";

/// `None` if an operation has failed because its file or directory does not exist.
pub(crate) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// The size of a volume, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// All bytes.
    pub total: u64,
    /// Bytes that this process may still use.
    pub free: u64,
}

/// The values that tell a directory from its copies. They outlast a restart, so no device number is among them.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// 0 if the file system may give it another number when it is mounted again.
    pub inode: u64,
    /// Nanoseconds since 1970; 0 if unknown.
    pub born: u64,
    /// A hash of the machine's id and the path.
    pub address: u64,
}

/// A data directory on some disk.
pub trait Disk: Send + Sync + fmt::Debug {
    /// Creates a directory, unless it exists. Its parent must exist.
    ///
    /// # Errors
    /// The disk's error.
    fn create_dir(&self, path: &str) -> io::Result<()>;
    /// The names in a directory, in any order.
    ///
    /// # Errors
    /// The disk's error.
    fn list(&self, path: &str) -> io::Result<Vec<String>>;
    /// Opens a file.
    ///
    /// # Errors
    /// The disk's error.
    fn open(&self, path: &str, how: Open) -> io::Result<Arc<dyn DiskFile>>;
    /// The length of a file in bytes.
    ///
    /// # Errors
    /// The disk's error.
    fn size(&self, path: &str) -> io::Result<u64> {
        self.open(path, Open::Read)?.size()
    }
    /// Renames a file or directory. Replaces an existing file of the new name.
    ///
    /// # Errors
    /// The disk's error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file.
    ///
    /// # Errors
    /// The disk's error.
    fn remove_file(&self, path: &str) -> io::Result<()>;
    /// Removes an empty directory.
    ///
    /// # Errors
    /// The disk's error.
    fn remove_dir(&self, path: &str) -> io::Result<()>;
    /// Makes the entries of a directory durable. The data directory itself is `""`.
    ///
    /// # Errors
    /// The disk's error.
    fn sync_dir(&self, path: &str) -> io::Result<()>;
    /// The size of the volume, and how much of it is free.
    ///
    /// # Errors
    /// The disk's error; [`Unsupported`](io::ErrorKind::Unsupported) if the file system does not know its size.
    fn space(&self) -> io::Result<Space>;
    /// The number of free inodes and that of all inodes, if the file system has a fixed number.
    fn inodes(&self) -> Option<(u64, u64)> {
        None
    }

    /// Whether the file system can only be read.
    fn is_read_only(&self) -> bool {
        false
    }
    /// Fails if another program has taken the directory although this one has its lock, or the directory is gone.
    #[doc(hidden)]
    fn check_owner(&self) -> io::Result<()> {
        Ok(())
    }
    /// Returns true if another program may take the directory although this one has its lock.
    #[doc(hidden)]
    fn is_shared(&self) -> bool {
        false
    }
    /// The place of a directory, if that is known.
    #[doc(hidden)]
    fn place(&self, _dir: &str) -> Option<Place> {
        None
    }
    /// The length that no file can exceed, as a limit of this process says. `None` without a limit.
    fn max_file_len(&self) -> Option<u64> {
        None
    }
    /// Locks the file `path`, and creates it if it is missing. `None` if it is locked already. Dropping the guard releases the lock. Several
    /// processes can lock a file of a read-only file system, but not while one that can write has the lock.
    ///
    /// # Errors
    /// The disk's error.
    fn try_lock(&self, path: &str) -> io::Result<Option<Box<dyn DiskLock>>>;
}

/// A lock that is held until it is dropped.
pub trait DiskLock: Send + Sync + fmt::Debug {}

/// An open file. On Windows its methods may fail with [`NotFound`](io::ErrorKind::NotFound) once the file was removed or replaced, or
/// its directory renamed.
pub trait DiskFile: Send + Sync + fmt::Debug {
    /// Reads at byte `at` into the spare capacity of `into`. Returns the number of bytes; 0 at the end of the file.
    ///
    /// # Errors
    /// The disk's error.
    fn read_at(&self, into: &mut Vec<u8>, at: u64) -> io::Result<usize>;
    /// Reads at byte `at` if the system has the bytes in memory. Returns the number of bytes, which is smaller if the rest is only on
    /// disk.
    ///
    /// # Errors
    /// The bytes cannot be read without waiting for the disk. [`read_at`](Self::read_at) may succeed.
    fn try_read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        let _ = (into, at);
        Err(io::ErrorKind::WouldBlock.into())
    }
    /// Writes all of `parts`, one after the other, at byte `at`. After an error some of them may be written.
    ///
    /// # Errors
    /// The disk's error.
    fn write_all_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()>;
    /// Extends the file to at least `len` bytes, with disk space reserved for them. New bytes are zero.
    ///
    /// # Errors
    /// The disk's error.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// Truncates or extends the file.
    ///
    /// # Errors
    /// The disk's error.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Has the system begin to write these bytes to the disk, so that the next [`sync`](Self::sync) ends sooner. It makes nothing durable.
    ///
    /// # Errors
    /// The disk's error, which counts as that of a sync.
    fn start_writeback(&self, _bytes: Range<u64>) -> io::Result<()> {
        Ok(())
    }
    /// Has the system forget the pages in this range that it believes to be on the disk, so that the next read shows what the disk has.
    /// The default does nothing, which is enough where a failed write can simply be made again. A wrapper must pass it on.
    fn drop_cached(&self, _bytes: Range<u64>) {}
    /// Makes all writes through this handle durable, and the file's length.
    ///
    /// # Errors
    /// The disk's error. Any write since the last successful sync may be lost, even if a later sync succeeds.
    fn sync(&self) -> io::Result<()>;
    /// The file's length in bytes.
    ///
    /// # Errors
    /// The disk's error.
    fn size(&self) -> io::Result<u64>;
}
