//! The machine's file system, below one directory.

use std::fmt;
use std::fs::{self, File, TryLockError};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::UNIX_EPOCH;

use netchan_proto::bucket::Extent;

use super::fence::Fence;
use super::handles::Handles;
use super::{Disk, DiskFile, DiskLock, Open, Place, Space};
use crate::files::inherit_owner;
use crate::os;

/// The most buffers that one pwritev takes (IOV_MAX of Linux and the BSDs).
const MAX_PARTS: usize = 1024;

/// A directory of the real file system.
#[derive(Clone)]
pub struct RealDisk {
    /// Canonical, so it begins with `\\?\` on Windows. `/` separates nothing in such a path, but `join` converts it.
    root: PathBuf,
    /// As the program has named it, with its links.
    named_root: PathBuf,
    handles: Handles,
    fence: Fence,
    /// See [`only_for_reading`](Self::only_for_reading). It is set once the lock was left alone.
    onlooker: Option<Arc<OnceLock<()>>>,
}

impl fmt::Debug for RealDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RealDisk").field("root", &self.root).finish()
    }
}

impl RealDisk {
    /// The data directory `root`. Creates it and its parents if they are missing, durably, and so that only this user can open them. A
    /// directory that exists keeps its permissions. The files in it are this user's alone, too; those that root creates get the
    /// directory's owner. On Windows, new files and
    /// directories inherit the access control list of their parent instead.
    ///
    /// # Errors
    /// The file system's error.
    pub fn new(root: impl Into<PathBuf>) -> io::Result<RealDisk> {
        let root = root.into();
        create_durably(&root)?;
        RealDisk::existing(root)
    }

    /// The data directory `root`, which must exist. For programs that only read.
    ///
    /// # Errors
    /// The file system's error.
    pub fn existing(root: impl AsRef<Path>) -> io::Result<RealDisk> {
        let named_root = std::path::absolute(&root)?;
        let root = match named_root.canonicalize() {
            // Some RAM disks and virtual drives of Windows cannot tell a final path.
            Err(_) if named_root.is_dir() => named_root.clone(),
            root => root?,
        };
        Ok(RealDisk {
            handles: Handles::of(&root),
            fence: Fence::default(),
            onlooker: None,
            root,
            named_root,
        })
    }

    /// For a program that changes nothing. Where its lock could stop a writer that it cannot see, it takes none, and the disk is read-only.
    #[doc(hidden)]
    #[must_use]
    pub fn only_for_reading(self) -> RealDisk {
        RealDisk { onlooker: Some(Arc::default()), ..self }
    }

    /// The data directory.
    pub fn root(&self) -> &Path {
        &self.root
    }
}

impl Disk for RealDisk {
    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.fence.check_directory()?;
        let path = self.root.join(path);
        match os::dir_builder().create(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            created => created.inspect(|()| inherit_owner(&path)),
        }
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.root.join(path))? {
            let entry = entry?;
            // The store creates no file whose name is not UTF-8.
            names.extend(entry.file_name().into_string().ok().map(|name| (os::inode(&entry), name)));
        }
        // With a cold cache, files are read faster in the order in which they lie on the disk.
        names.sort_by_key(|(inode, _)| *inode);
        Ok(names.into_iter().map(|(_, name)| name).collect())
    }

    fn open(&self, path: &str, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = os::file_options();
        options.read(true).write(how != Open::Read).create_new(how == Open::CreateNew);
        if how != Open::Read {
            self.fence.check_now()?;
        }
        self.handles.open(path, how, || {
            let path = self.root.join(path);
            let file = os::retry_while_in_use(|| options.open(&path))?;
            if how == Open::CreateNew {
                inherit_owner(&path);
            }
            Ok(Arc::new(RealFile(file, self.fence.clone())))
        })
    }

    fn size(&self, path: &str) -> io::Result<u64> {
        Ok(fs::metadata(self.root.join(path))?.len())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.fence.check_now()?;
        os::retry_while_in_use(|| {
            self.handles.rename(from, to, || fs::rename(self.root.join(from), self.root.join(to)))
        })
    }

    fn remove_file(&self, path: &str) -> io::Result<()> {
        self.fence.check_now()?;
        self.handles.remove(self, path, || os::retry_while_in_use(|| fs::remove_file(self.root.join(path))))
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        self.fence.check_directory()?;
        os::retry_while_in_use(|| fs::remove_dir(self.root.join(path)))
    }

    fn sync_dir(&self, path: &str) -> io::Result<()> {
        sync_dir(&self.root.join(path))
    }

    fn space(&self) -> io::Result<Space> {
        let (total, free) = os::space(&self.root)?;
        if total == 0 {
            // Some network and FUSE file systems do not know their size.
            return Err(io::ErrorKind::Unsupported.into());
        }
        Ok(Space { total, free })
    }

    fn max_file_len(&self) -> Option<u64> {
        os::max_file_len()
    }

    fn inodes(&self) -> Option<(u64, u64)> {
        os::inodes(&self.root)
    }

    fn is_read_only(&self) -> bool {
        self.onlooker.as_ref().is_some_and(|it| it.get().is_some()) || os::is_read_only(&self.root)
    }

    fn check_owner(&self) -> io::Result<()> {
        self.fence.check_now()
    }

    fn is_shared(&self) -> bool {
        self.fence.is_raised()
    }

    fn place(&self, dir: &str) -> Option<Place> {
        let path = self.root.join(dir);
        let found = fs::metadata(&path).ok()?;
        let born = found.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let machine = fs::read("/etc/machine-id").unwrap_or_default();
        Some(Place {
            inode: os::lasting_inode(&path, &found),
            born: born.map_or(0, |time| time.as_nanos() as u64),
            address: Extent::hash_of(&[&machine[..], self.root.as_os_str().as_encoded_bytes()].concat()),
        })
    }

    fn try_lock(&self, path: &str) -> io::Result<Option<Box<dyn DiskLock>>> {
        let dir = os::lockable_dir(&self.root)?;
        let path = self.root.join(path);
        let is_read_only = self.is_read_only();
        let (file, lock): (_, Lock) = if is_read_only {
            // A copy need not have the lock file.
            let file =
                File::open(&path).map(Some).or_else(|_| dir.as_ref().map(File::try_clone).transpose())?;
            (file, File::try_lock_shared)
        } else {
            let mut options = os::lock_file_options();
            options.read(true).write(true).create(true).truncate(false);
            let is_new = !path.exists();
            let file = options.open(&path)?;
            if is_new {
                inherit_owner(&path);
            }
            (Some(file), File::try_lock)
        };
        // Not every file system can lock a directory.
        if let Some(Err(TryLockError::WouldBlock)) = dir.as_ref().map(lock) {
            return Ok(None);
        }
        match file.as_ref().map_or(Ok(()), lock) {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Err(error),
        }
        let twin = File::open(&path).ok().filter(|twin| !is_read_only && twin.try_lock().is_ok());
        let is_shared = twin.is_some() || os::is_shared_volume(&self.root) || Fence::was_raised(&path);
        let lock = Box::new(RealLock { file, dir, _twin: twin, fence: self.fence.clone() });
        match &self.onlooker {
            _ if is_read_only => {}
            _ if !is_shared => self.fence.watch(&path, &self.named_root),
            _ if os::is_served(&self.root) => return Ok(None),
            Some(onlooker) => {
                onlooker.get_or_init(|| ());
                return Ok(Some(Box::new(RealLock {
                    file: None,
                    dir: None,
                    _twin: None,
                    fence: Fence::default(),
                })));
            }
            None => self.fence.raise(&path, &self.named_root)?,
        }
        Ok(Some(lock))
    }
}

/// Locks a file, for one process or shared.
type Lock = fn(&File) -> Result<(), TryLockError>;

/// Creates a directory and its parents, as far as they are missing, and syncs the directories that they are in. Also that of a directory
/// which exists: the process that created it may have been killed before it synced.
fn create_durably(path: &Path) -> io::Result<()> {
    let absolute = std::path::absolute(path)?;
    let missing: Vec<&Path> = absolute.ancestors().take_while(|dir| !dir.exists()).collect();
    os::dir_builder().recursive(true).create(&absolute)?;
    if cfg!(windows) && os::is_read_only(&absolute) {
        return Ok(()); // a sync needs write access there
    }
    let above = missing.iter().skip(1).filter_map(|dir| dir.parent());
    for parent in absolute.parent().into_iter().chain(above) {
        sync_dir(parent)?;
    }
    Ok(())
}

/// Syncs a directory, where that is possible: some network and FUSE file systems neither need nor support it.
fn sync_dir(path: &Path) -> io::Result<()> {
    match os::sync_dir(path) {
        Err(error) if os::cannot_sync_dir(&error) => {
            tracing::debug!(path = %path.display(), %error, "this directory cannot be synced");
            Ok(())
        }
        done => done,
    }
}

/// Dropping it releases the lock. The lock file itself stays: another process could have opened it, and would lock a removed file.
#[derive(Debug)]
struct RealLock {
    file: Option<File>,
    dir: Option<File>,
    /// A second handle that got the lock too. Where a lock belongs to the process, closing it would release that.
    _twin: Option<File>,
    fence: Fence,
}

impl DiskLock for RealLock {}

impl Drop for RealLock {
    fn drop(&mut self) {
        self.fence.lower();
        // Closing is not enough: a child that is being started shares the handles for a moment, and Windows may release a lock late.
        for file in self.file.iter().chain(&self.dir) {
            let _ = file.unlock();
        }
    }
}

#[derive(Debug)]
struct RealFile(File, Fence);

impl DiskFile for RealFile {
    fn read_at(&self, into: &mut Vec<u8>, at: u64) -> io::Result<usize> {
        os::read_at(&self.0, into, at)
    }

    #[cfg(target_os = "linux")]
    fn try_read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        os::try_read_at(&self.0, into, at)
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        self.1.check()?;
        write_all(parts, at, |parts, at| os::write_at(&self.0, parts, at))?;
        self.1.check()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.1.check()?;
        let size = self.size()?;
        if size < len { os::allocate(&self.0, size, len) } else { Ok(()) }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.1.check()?;
        self.0.set_len(len)
    }

    #[cfg(target_os = "linux")]
    fn start_writeback(&self, bytes: std::ops::Range<u64>) -> io::Result<()> {
        os::start_writeback(&self.0, bytes)
    }

    #[cfg(target_os = "linux")]
    fn drop_cached(&self, bytes: std::ops::Range<u64>) {
        os::drop_cached(&self.0, bytes);
    }

    fn sync(&self) -> io::Result<()> {
        os::sync_data(&self.0)?;
        // A deleted file syncs without an error. Beside a sync, this look costs next to nothing.
        self.1.check_directory()
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }
}

/// Writes all of `parts` at byte `at`. `write` writes some bytes of what it is given, and returns their number.
fn write_all(
    mut parts: &[IoSlice<'_>],
    mut at: u64,
    mut write: impl FnMut(&[IoSlice<'_>], u64) -> io::Result<usize>,
) -> io::Result<()> {
    // Bytes of the first part that are written already.
    let mut taken = 0;
    while let Some((first, rest)) = parts.split_first() {
        let written = if taken == 0 {
            write(&parts[..parts.len().min(MAX_PARTS)], at)
        } else {
            write(&[IoSlice::new(&first[taken..])], at)
        };
        let mut written = match written {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
            Ok(0) if first.len() > taken => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => written,
        };
        at += written as u64;
        if taken > 0 {
            taken += written;
            if taken == first.len() {
                parts = rest;
                taken = 0;
            }
            continue;
        }
        while let Some((first, rest)) = parts.split_first() {
            if written < first.len() {
                taken = written;
                break;
            }
            written -= first.len();
            parts = rest;
            if written == 0 {
                break;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes parts of these lengths to a file of 3 bytes, with a system call that takes at most `most` bytes and is interrupted
    /// before each write. Each byte differs from the 250 before it.
    fn written(lens: &[usize], most: usize) -> Vec<u8> {
        let mut next = 0_u8;
        let mut bytes = || {
            next = (next + 1) % 251;
            next
        };
        let parts: Vec<Vec<u8>> = lens.iter().map(|&len| (0..len).map(|_| bytes()).collect()).collect();
        let slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        let (mut file, mut was_interrupted) = (vec![0xff; 3], false);
        let done = write_all(&slices, 3, |parts, at| {
            assert!(parts.len() <= MAX_PARTS);
            was_interrupted = !was_interrupted;
            if was_interrupted {
                return Err(io::ErrorKind::Interrupted.into());
            }
            assert_eq!(at, file.len() as u64, "a gap, or bytes written twice");
            let before = file.len();
            file.extend(parts.iter().flat_map(|part| part.iter()).take(most));
            assert!(file.len() <= 3 + lens.iter().sum::<usize>(), "more bytes than the parts have");
            Ok(file.len() - before)
        });
        done.unwrap();
        assert_eq!(file[3..], parts.concat(), "{lens:?}, {most} bytes at a time");
        file
    }

    #[test]
    fn partial_writes_are_continued_until_all_parts_are_written_in_place() {
        let many = vec![1; 2 * MAX_PARTS + 1];
        for lens in [&[][..], &[9], &[0, 5, 0, 3, 7, 0, 1], &[4, 4, 4], &[1; 12], &many] {
            let all: usize = lens.iter().sum();
            for most in (1..=all.min(20)).chain([all + 1]) {
                assert_eq!(written(lens, most).len(), 3 + all);
            }
        }
    }

    #[test]
    fn a_write_that_takes_no_bytes_is_an_error() {
        for before in 0..3 {
            let mut left = before;
            let parts = [IoSlice::new(b"abc"), IoSlice::new(b"d")];
            let refused = write_all(&parts, 0, |_, _| Ok(std::mem::replace(&mut left, 0)));
            assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::WriteZero, "after {before} bytes");
        }
        let refused = write_all(&[IoSlice::new(b"abc")], 0, |_, _| Err(io::ErrorKind::StorageFull.into()));
        assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}
