//! A disk in memory whose unsynced contents are lost in a power cut, as a seed decides.
//!
//! After a power cut, any subset of the 512-byte sectors written to a file since its last sync is on disk. Its length is the old one, the
//! new one, or one in between. Of the changes to a directory since its last sync, any subset is on disk. All open handles fail after a
//! power cut, and the disk can be used again.
//!
//! Errors are reported as on Linux. Pages that could not be written back count as clean: until the power is cut they read as they were
//! written, and the next sync succeeds. The next sync of each handle that was open then reports the error once. A handle opened later
//! reports it only if no other has.
//!
//! As on ext4 with Linux 6.12, a sector whose first writeback has failed never reaches the disk, however often it is written and synced,
//! until it was [dropped from memory](DiskFile::drop_cached). Under the rules of Windows, writing it again is enough.
//!
//! | file | contents |
//! |---|---|
//! | `mod` | the disk: its names, its power, its settings |
//! | `inode` | a file and a directory: on disk, in memory, and after a power cut |
//! | `file` | an open file |
//! | `faults` | which operations fail, and how |
//! | `windows` | the operations that Windows refuses |

mod faults;
mod file;
mod inode;
mod windows;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::handles::Handles;
use super::{Disk, DiskFile, DiskLock, Open, Space};
use crate::os::Errno;
pub use faults::Fault;
use faults::Outcome;
use file::SimFile;
use inode::{Dir, DirOperation, File, Inode};
use windows::{Windows, deny_if};

/// The inode of the data directory.
const ROOT: u64 = 0;

/// A simulated disk. Clones are the same disk.
#[derive(Clone)]
pub struct SimDisk(Arc<Mutex<Sim>>, Handles);

#[derive(Clone)]
struct Sim {
    random: fastrand::Rng,
    inodes: BTreeMap<u64, Inode>,
    next_inode: u64,
    /// Counts power cuts and killed processes. Handles of earlier generations fail.
    generation: u64,
    is_on: bool,
    operations: u64,
    syncs: u64,
    bytes_read: u64,
    cut_at: Option<u64>,
    /// The number of the operation that fails, and how.
    fault: Option<(u64, Fault)>,
    is_read_only: bool,
    failing_sync: Option<u64>,
    failing_write: Option<u64>,
    capacity: u64,
    max_file_len: u64,
    /// Whether every write fails with ENOSPC.
    is_full: bool,
    open_files: usize,
    max_open_files: usize,
    locked: bool,
    /// Present if the rules of Windows apply.
    windows: Option<Windows>,
}

fn off() -> io::Error {
    io::Error::other("the power was cut")
}

fn missing() -> io::Error {
    io::ErrorKind::NotFound.into()
}

impl Sim {
    fn dir(&mut self, path: &str) -> io::Result<&mut Dir> {
        let mut inode = ROOT;
        for name in path.split('/').filter(|name| !name.is_empty()) {
            inode = match self.inodes.get(&inode) {
                Some(Inode::Dir(dir)) => *dir.now.get(name).ok_or_else(missing)?,
                _ => return Err(missing()),
            };
        }
        match self.inodes.get_mut(&inode) {
            Some(Inode::Dir(dir)) => Ok(dir),
            _ => Err(missing()),
        }
    }

    fn split(path: &str) -> (&str, &str) {
        path.rsplit_once('/').unwrap_or(("", path))
    }

    fn lookup(&mut self, path: &str) -> io::Result<u64> {
        let (dir, name) = Sim::split(path);
        self.dir(dir)?.now.get(name).copied().ok_or_else(missing)
    }

    fn file(&mut self, inode: u64) -> io::Result<&mut File> {
        match self.inodes.get_mut(&inode) {
            Some(Inode::File(file)) => Ok(file),
            _ => Err(missing()),
        }
    }

    fn make(&mut self, path: &str, inode: Inode) -> io::Result<u64> {
        let (dir, name) = Sim::split(path);
        let id = self.next_inode;
        self.dir(dir)?.apply(DirOperation::Link(name.to_owned(), id));
        self.next_inode += 1;
        self.inodes.insert(id, inode);
        Ok(id)
    }

    /// The size of all files that have a name.
    fn used(&self) -> u64 {
        let dirs = self.inodes.values().filter_map(|inode| match inode {
            Inode::Dir(dir) => Some(dir),
            Inode::File(_) => None,
        });
        let named = dirs.flat_map(|dir| dir.now.values());
        let used = |inode: &u64| match self.inodes.get(inode) {
            Some(Inode::File(file)) => file.now.len() as u64,
            _ => 0,
        };
        named.map(used).sum()
    }

    fn power_on(&mut self) {
        for inode in self.inodes.values_mut() {
            match inode {
                Inode::File(file) => file.crash(&mut self.random),
                Inode::Dir(dir) => dir.crash(&mut self.random),
            }
        }
        (self.is_on, self.cut_at) = (true, None);
        if let Some(windows) = &mut self.windows {
            windows.delete_pending.clear();
        }
        self.end_processes();
    }

    /// Invalidates all handles and locks.
    fn end_processes(&mut self) {
        self.generation += 1;
        self.locked = false;
        self.open_files = 0;
        self.close_all_handles();
    }

    /// Returns true if failed writebacks behave as on ext4 with Linux 6.12.
    fn is_linux(&self) -> bool {
        self.windows.is_none()
    }

    fn lose_writeback(&mut self) {
        let sticks = self.is_linux();
        for inode in self.inodes.values_mut() {
            if let Inode::File(file) = inode
                && file.is_dirty()
            {
                file.lose_writeback(sticks);
            }
        }
    }
}

impl SimDisk {
    /// An empty disk. `seed` decides what survives a power cut.
    pub fn new(seed: u64) -> SimDisk {
        SimDisk(
            Arc::new(Mutex::new(Sim {
                random: fastrand::Rng::with_seed(seed),
                inodes: BTreeMap::from([(ROOT, Inode::Dir(Dir::default()))]),
                next_inode: ROOT + 1,
                generation: 0,
                is_on: true,
                operations: 0,
                syncs: 0,
                bytes_read: 0,
                cut_at: None,
                fault: None,
                is_read_only: false,
                failing_sync: None,
                failing_write: None,
                capacity: u64::MAX,
                max_file_len: u64::MAX,
                is_full: false,
                open_files: 0,
                max_open_files: usize::MAX,
                locked: false,
                windows: None,
            })),
            Handles::default(),
        )
    }

    /// An empty disk that treats open files as a [`RealDisk`](super::RealDisk) does on the strictest file systems of Windows.
    pub fn windows(seed: u64) -> SimDisk {
        let disk = SimDisk::new(seed);
        disk.sim().windows = Some(Windows::default());
        SimDisk(disk.0, Handles::tracked())
    }

    /// The same disk as another program sees it. Under the rules of [Windows](SimDisk::windows), its open files are in the store's way.
    #[must_use]
    pub fn other_program(&self) -> SimDisk {
        SimDisk(Arc::clone(&self.0), Handles::default())
    }

    fn sim(&self) -> MutexGuard<'_, Sim> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A copy of the disk with all its contents, synced or not, and no lock. `seed` decides what survives a power cut of the copy.
    #[must_use]
    pub fn fork(&self, seed: u64) -> SimDisk {
        let mut sim = self.sim().clone();
        sim.random = fastrand::Rng::with_seed(seed);
        sim.locked = false;
        sim.close_all_handles();
        let handles = if sim.windows.is_some() { Handles::tracked() } else { Handles::default() };
        SimDisk(Arc::new(Mutex::new(sim)), handles)
    }

    /// Kills the process that uses the disk: its handles fail and its locks are released, but all that it wrote stays. After
    /// [`SimDisk::cut_power_at`] has cut the power, this turns it on again without loss.
    pub fn kill(&self) {
        let mut sim = self.sim();
        if !sim.is_on {
            (sim.is_on, sim.cut_at) = (true, None);
        }
        sim.end_processes();
    }

    /// Whether the power is on. [`SimDisk::cut_power_at`] cuts it.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.sim().is_on
    }

    /// Cuts the power and turns it on again. Unsynced contents may be lost. Open handles fail, and locks are released.
    pub fn crash(&self) {
        self.sim().power_on();
    }

    /// As [`SimDisk::crash`], but all unsynced contents are lost.
    pub fn lose_all(&self) {
        let mut sim = self.sim();
        for inode in sim.inodes.values_mut() {
            match inode {
                Inode::File(file) => file.lose_all(),
                Inode::Dir(dir) => dir.lose_all(),
            }
        }
        sim.power_on();
    }

    /// The number of bytes read so far.
    pub fn bytes_read(&self) -> u64 {
        self.sim().bytes_read
    }

    /// Cuts the power at the `operation`th operation from now that changes the disk; 1 is the next. That operation may have taken effect,
    /// unless it is a sync. Everything fails until [`SimDisk::crash`].
    pub fn cut_power_at(&self, operation: u64) {
        let mut sim = self.sim();
        sim.cut_at = Some(sim.operations + operation);
    }

    /// The number of operations so far that change the disk.
    pub fn operations(&self) -> u64 {
        self.sim().operations
    }

    /// The number of file syncs so far.
    pub fn syncs(&self) -> u64 {
        self.sim().syncs
    }

    /// Makes the `sync`th sync of a file from now fail; 1 is the next.
    pub fn fail_sync(&self, sync: u64) {
        self.sim().failing_sync = Some(sync);
    }

    /// Makes the `write`th write from now fail half way; 1 is the next.
    pub fn fail_write(&self, write: u64) {
        self.sim().failing_write = Some(write);
    }

    /// Makes the `operation`th operation from now that changes the disk fail; 1 is the next.
    pub fn fail_at(&self, operation: u64, fault: Fault) {
        let mut sim = self.sim();
        sim.fault = Some((sim.operations + operation, fault));
    }

    /// Whether the fault set with [`SimDisk::fail_at`] is still to come.
    #[must_use]
    pub fn has_pending_fault(&self) -> bool {
        self.sim().fault.is_some()
    }

    /// Sets whether every operation that changes the disk fails with EROFS.
    pub fn set_read_only(&self, is_read_only: bool) {
        self.sim().is_read_only = is_read_only;
    }

    /// Makes the system write back all dirty pages, and fail: see [`Fault::Writeback`].
    pub fn lose_writeback(&self) {
        self.sim().lose_writeback();
    }

    /// Sets the size of the disk in bytes. Beyond it, operations fail with ENOSPC.
    pub fn set_capacity(&self, bytes: u64) {
        self.sim().capacity = bytes;
    }

    /// Sets the length that no file can exceed. Beyond it, operations fail with EFBIG.
    pub fn set_max_file_len(&self, bytes: u64) {
        self.sim().max_file_len = bytes;
    }

    /// Sets whether every write fails with ENOSPC, also where it replaces bytes: as on a full file system that copies what is written.
    /// Removing, renaming and syncing work.
    pub fn set_full(&self, is_full: bool) {
        self.sim().is_full = is_full;
    }

    /// The size of all files in bytes.
    pub fn used(&self) -> u64 {
        self.sim().used()
    }

    /// Sets how many files may be open. Opening more fails with EMFILE.
    pub fn set_max_open_files(&self, files: usize) {
        self.sim().max_open_files = files;
    }

    /// The number of open files.
    pub fn open_files(&self) -> usize {
        self.sim().open_files
    }

    /// The contents of a file.
    pub fn contents(&self, path: &str) -> Option<Vec<u8>> {
        let mut sim = self.sim();
        let inode = sim.lookup(path).ok()?;
        sim.file(inode).ok().map(|file| file.now.clone())
    }

    /// Replaces the contents of an existing file durably, to damage it.
    pub fn overwrite(&self, path: &str, bytes: Vec<u8>) {
        let mut sim = self.sim();
        if let Ok(inode) = sim.lookup(path)
            && let Ok(file) = sim.file(inode)
        {
            *file = File::durable(bytes);
        }
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimDisk")
    }
}

impl Disk for SimDisk {
    fn create_dir(&self, path: &str) -> io::Result<()> {
        let mut sim = self.sim();
        if sim.lookup(path).is_ok() {
            return if sim.is_on { Ok(()) } else { Err(off()) };
        }
        let outcome = sim.count()?.unless_failed()?;
        sim.make(path, Inode::Dir(Dir::default()))?;
        outcome.result()
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let mut sim = self.sim();
        if !sim.is_on {
            return Err(off());
        }
        Ok(sim.dir(path)?.now.keys().cloned().collect())
    }

    fn open(&self, path: &str, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        self.1.open(path, how, || {
            let mut sim = self.sim();
            if !sim.is_on {
                return Err(off());
            }
            if sim.open_files >= sim.max_open_files {
                return Err(Errno::MFILE.into());
            }
            sim.check_not_pending(path)?;
            let found = sim.lookup(path);
            let inode = match (how, found) {
                (Open::CreateNew, Ok(_)) => return Err(io::ErrorKind::AlreadyExists.into()),
                (Open::CreateNew, Err(_)) => {
                    let outcome = sim.count()?.unless_failed()?;
                    let inode = sim.make(path, Inode::File(File::default()))?;
                    outcome.result()?;
                    inode
                }
                (Open::Write, Ok(_)) if sim.is_read_only => return Err(Errno::ROFS.into()),
                (_, found) => found?,
            };
            Ok(Arc::new(SimFile::new(self, &mut sim, inode, how != Open::Read)?))
        })
    }

    fn size(&self, path: &str) -> io::Result<u64> {
        let mut sim = self.sim();
        if !sim.is_on {
            return Err(off());
        }
        let inode = sim.lookup(path)?;
        sim.check_not_pending(path)?;
        Ok(sim.file(inode)?.now.len() as u64)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.1.rename(from, to, || {
            let mut sim = self.sim();
            sim.check_rename(from, to)?;
            let outcome = sim.count()?.unless_failed()?;
            let inode = sim.lookup(from)?;
            let ((from_dir, from), (to_dir, to)) = (Sim::split(from), Sim::split(to));
            if from_dir != to_dir {
                return Err(io::ErrorKind::Unsupported.into());
            }
            sim.dir(from_dir)?.apply(DirOperation::Rename(from.to_owned(), to.to_owned(), inode));
            outcome.result()
        })
    }

    fn remove_file(&self, path: &str) -> io::Result<()> {
        self.1.remove(self, path, || {
            let mut sim = self.sim();
            if sim.is_on {
                let inode = sim.lookup(path)?;
                sim.file(inode)?;
                sim.check_not_pending(path)?;
                deny_if(sim.is_locked(inode))?;
            }
            let outcome = sim.count()?.unless_failed()?;
            if sim.defer_removal(path) {
                return outcome.result();
            }
            let (dir, name) = Sim::split(path);
            sim.dir(dir)?.apply(DirOperation::Unlink(name.to_owned()));
            outcome.result()
        })
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        let mut sim = self.sim();
        if !sim.is_on {
            return Err(off());
        }
        if !sim.dir(path)?.now.is_empty() {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        let outcome = sim.count()?.unless_failed()?;
        let (dir, name) = Sim::split(path);
        sim.dir(dir)?.apply(DirOperation::Unlink(name.to_owned()));
        outcome.result()
    }

    fn sync_dir(&self, path: &str) -> io::Result<()> {
        let mut sim = self.sim();
        if sim.is_on && sim.open_files >= sim.max_open_files {
            return Err(Errno::MFILE.into()); // a sync opens the directory
        }
        let outcome = sim.count()?;
        let dir = sim.dir(path)?;
        match outcome {
            Outcome::Done => dir.sync(),
            Outcome::Fails(Errno::ROFS) if dir.pending.is_empty() => return Ok(()),
            Outcome::Cut | Outcome::Fails(_) => {}
        }
        outcome.result()
    }

    fn space(&self) -> io::Result<Space> {
        let sim = self.sim();
        Ok(Space { total: sim.capacity, free: sim.capacity.saturating_sub(sim.used()) })
    }

    fn is_read_only(&self) -> bool {
        self.sim().is_read_only
    }

    fn max_file_len(&self) -> Option<u64> {
        Some(self.sim().max_file_len).filter(|len| *len < u64::MAX)
    }

    fn try_lock(&self, path: &str) -> io::Result<Option<Box<dyn DiskLock>>> {
        let mut sim = self.sim();
        if sim.lookup(path).is_err() {
            let outcome = sim.count()?.unless_failed()?;
            sim.make(path, Inode::File(File::default()))?;
            outcome.result()?;
        }
        if !sim.is_on {
            return Err(off());
        }
        if sim.locked {
            return Ok(None);
        }
        sim.locked = true;
        if let (Ok(inode), Some(windows)) = (sim.lookup(path), &mut sim.windows) {
            windows.lock = Some(inode);
        }
        let generation = sim.generation;
        Ok(Some(Box::new(SimLock { disk: self.clone(), generation })))
    }
}

#[derive(Debug)]
struct SimLock {
    disk: SimDisk,
    generation: u64,
}

impl DiskLock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut sim = self.disk.sim();
        if sim.generation == self.generation {
            sim.locked = false;
        }
    }
}
