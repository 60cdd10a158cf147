//! The file system and the clock, behind a trait so that tests can simulate them.

use std::ffi::OsString;
use std::fmt::Debug;
use std::fs::{self, DirBuilder, Metadata, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, DirEntryExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use netchan_proto::Timestamp;
use sha2::{Digest, Sha256};

/// Nanoseconds since 1970, or between two such times.
pub(crate) type Time = i64;

pub(crate) const MILLISECOND: Time = 1_000_000;
pub(crate) const SECOND: Time = 1_000 * MILLISECOND;
pub(crate) const MINUTE: Time = 60 * SECOND;

/// The extension of a file that is about to replace another, before the id of its process.
pub(crate) const UNFINISHED: &str = "new";

/// Returns the distance between two times. A clock that is set back ends a wait, and does not prolong it.
pub(crate) fn between(one: Time, other: Time) -> Time {
    one.saturating_sub(other).saturating_abs()
}

/// Returns true if a file with the time `modified` may have been written at `time` or later. Some programs keep only whole seconds.
pub(crate) fn is_since(modified: Time, time: Time) -> bool {
    modified >= time || modified == time.saturating_sub(time.rem_euclid(SECOND))
}

/// The metadata of a file or directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Stat {
    /// The inode, with a hash of the creation time in its upper half: the inode of a deleted file is used again.
    pub(crate) id: u64,
    pub(crate) inode: u64,
    pub(crate) device: u64,
    pub(crate) size: u64,
    pub(crate) modified: Time,
    /// The last change of any kind. No program can set this time.
    pub(crate) changed: Time,
    pub(crate) created: Option<Time>,
    pub(crate) is_file: bool,
    pub(crate) is_dir: bool,
    pub(crate) is_deleted: bool,
}

impl Stat {
    /// Returns true if a saved id names this file. The first release saved plain inodes.
    pub(crate) fn has_id(&self, id: u64) -> bool {
        id == self.id || id == self.inode
    }

    pub(crate) fn is_same_file(&self, other: &Stat) -> bool {
        (self.device, self.id) == (other.device, other.id)
    }
}

impl From<Metadata> for Stat {
    fn from(file: Metadata) -> Stat {
        // Some file systems give zero for a time that they do not keep.
        let created =
            file.created().ok().filter(|time| *time > UNIX_EPOCH).map(|time| Timestamp::from(time).0);
        let hash = created.map_or(0, |time| {
            let [a, b, c, d, ..]: [u8; 32] = Sha256::digest(i128::from(time).to_le_bytes()).into();
            u32::from_le_bytes([a, b, c, d])
        });
        Stat {
            id: file.ino() ^ (u64::from(hash) << 32),
            inode: file.ino(),
            device: file.dev(),
            size: file.len(),
            modified: file.mtime().saturating_mul(SECOND).saturating_add(file.mtime_nsec()),
            changed: file.ctime().saturating_mul(SECOND).saturating_add(file.ctime_nsec()),
            created,
            is_file: file.is_file(),
            is_dir: file.is_dir(),
            is_deleted: file.nlink() == 0,
        }
    }
}

/// A name in a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DirEntry {
    pub(crate) name: OsString,
    pub(crate) inode: u64,
}

pub(crate) trait Disk: Debug + Send + Sync {
    fn now(&self) -> Time;
    fn stat(&self, path: &Path) -> io::Result<Stat>;
    /// Returns the absolute path without links.
    fn resolve(&self, path: &Path) -> io::Result<PathBuf>;
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
    /// Replaces a file atomically, and creates its directory.
    fn replace(&self, path: &Path, bytes: &[u8], is_synced: bool) -> io::Result<()>;
    fn append(&self, path: &Path, bytes: &[u8]) -> io::Result<()>;
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Creates a file without a name.
    fn temporary(&self, dir: &Path) -> io::Result<Arc<dyn File>>;
    fn is_locked(&self, path: &Path) -> bool;

    fn exists(&self, path: &Path) -> bool {
        self.stat(path).is_ok()
    }

    /// Resolves the part of a directory's path that exists.
    fn resolve_dir(&self, dir: &Path) -> io::Result<PathBuf> {
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        match (self.resolve(dir), dir.parent(), dir.file_name()) {
            (Err(error), Some(parent), Some(name)) if error.kind() == io::ErrorKind::NotFound => {
                Ok(self.resolve_dir(parent)?.join(name))
            }
            (dir, ..) => dir,
        }
    }
}

/// An open file.
pub(crate) trait File: Debug + Send + Sync {
    fn stat(&self) -> io::Result<Stat>;
    fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<usize>;
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    fn sync(&self) -> io::Result<()>;
}

#[derive(Debug)]
pub(crate) struct RealDisk;

fn create_dir(dir: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = dir.ancestors().take_while(|dir| !dir.exists()).collect();
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    missing.into_iter().rev().for_each(inherit_owner);
    Ok(())
}

/// Gives what root has created the owner of its directory, who could otherwise keep no ledger there afterwards.
fn inherit_owner(path: &Path) {
    let parent = path.parent().and_then(|parent| parent.metadata().ok());
    let is_of_root = path.symlink_metadata().is_ok_and(|new| new.uid() == 0);
    if let Some(parent) = parent.filter(|parent| is_of_root && parent.uid() != 0) {
        // Without the right to do so, the files stay those of root.
        let _ = std::os::unix::fs::lchown(path, Some(parent.uid()), Some(parent.gid()));
    }
}

impl Disk for RealDisk {
    fn now(&self) -> Time {
        Timestamp::from(SystemTime::now()).0
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        path.metadata().map(Stat::from)
    }

    fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        path.canonicalize()
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        fs::read_dir(dir)?
            .map(|entry| entry.map(|it| DirEntry { name: it.file_name(), inode: it.ino() }))
            .collect()
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(fs::File::open(path)?))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        fs::read(path)
    }

    fn replace(&self, path: &Path, bytes: &[u8], is_synced: bool) -> io::Result<()> {
        let dir = path.parent().unwrap_or(Path::new("/"));
        create_dir(dir)?;
        let new = path.with_extension(format!("{UNFINISHED}{}", std::process::id()));
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        inherit_owner(&new);
        file.write_all(bytes)?;
        if is_synced {
            file.sync_all()?;
        }
        fs::rename(new, path)?;
        if is_synced { fs::File::open(dir)?.sync_all() } else { Ok(()) }
    }

    fn append(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        OpenOptions::new().append(true).open(path)?.write_all(bytes)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn temporary(&self, dir: &Path) -> io::Result<Arc<dyn File>> {
        create_dir(dir)?;
        Ok(Arc::new(tempfile::tempfile_in(dir)?))
    }

    fn is_locked(&self, path: &Path) -> bool {
        fs::File::open(path).is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }
}

impl File for fs::File {
    fn stat(&self) -> io::Result<Stat> {
        self.metadata().map(Stat::from)
    }

    fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        self.read_at(into, offset)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}
