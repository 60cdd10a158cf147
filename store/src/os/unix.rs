//! System calls of Linux, macOS and the BSDs.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{Access, AtFlags, Gid, Uid, accessat, chownat};
pub(crate) use rustix::io::Errno;
use rustix::process::{Resource, getegid, geteuid, getrlimit};
use rustix::time::{ClockId, clock_gettime};

/// The errors of macOS for an `fcntl` that the file system lacks.
const UNSUPPORTED_FCNTL: [Errno; 4] = [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOTTY, Errno::INVAL];

fn is_one_of(error: &io::Error, codes: &[Errno]) -> bool {
    codes.iter().any(|code| error.raw_os_error() == Some(code.raw_os_error()))
}

/// Returns true if there are no more file descriptors. The file that was to be opened is unchanged.
pub(crate) fn is_short_of_files(error: &io::Error) -> bool {
    is_one_of(error, &[Errno::MFILE, Errno::NFILE])
}

/// Returns true if another program holds the file, as a share of Windows reports it. Nothing was changed.
pub(crate) fn is_in_use(error: &io::Error) -> bool {
    is_one_of(error, &[Errno::BUSY])
}

/// The time by a clock that nobody sets.
pub(crate) fn steady_time() -> Option<Duration> {
    // On other systems this clock goes on while the machine sleeps, or there is none that does.
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    let clock = ClockId::Monotonic;
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let clock = ClockId::Boottime;
    let time = clock_gettime(clock);
    Some(Duration::new(u64::try_from(time.tv_sec).ok()?, u32::try_from(time.tv_nsec).ok()?))
}

/// Identifies the moment from which [`steady_time`] counts. Only Linux has these files.
pub(crate) fn boot_id() -> Option<u64> {
    let mut id = std::fs::read("/proc/sys/kernel/random/boot_id").ok().filter(|id| !id.is_empty())?;
    // A container can have a steady clock that is shifted against that of its machine.
    id.extend(std::fs::read("/proc/self/timens_offsets").unwrap_or_default());
    Some(netchan_proto::partition::key_hash(&id))
}

pub(crate) fn max_open_files() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

pub(crate) fn max_file_len() -> Option<u64> {
    getrlimit(Resource::Fsize).current
}

/// The total and the available bytes of the volume that holds `dir`.
pub(crate) fn space(dir: &Path) -> io::Result<(u64, u64)> {
    // The `statvfs` of macOS counts blocks in 32 bits.
    #[cfg(target_vendor = "apple")]
    let (block, stat) = rustix::fs::statfs(dir).map(|stat| (u64::from(stat.f_bsize), stat))?;
    #[cfg(not(target_vendor = "apple"))]
    let (block, stat) = rustix::fs::statvfs(dir).map(|stat| (stat.f_frsize, stat))?;
    let bytes = |blocks: u64| blocks.saturating_mul(block);
    Ok((bytes(stat.f_blocks), bytes(stat.f_bavail)))
}

pub(crate) fn inodes(dir: &Path) -> Option<(u64, u64)> {
    rustix::fs::statvfs(dir).ok().filter(|stat| stat.f_files > 0).map(|stat| (stat.f_favail, stat.f_files))
}

pub(crate) fn inode(entry: &std::fs::DirEntry) -> u64 {
    std::os::unix::fs::DirEntryExt::ino(entry)
}

/// The inode of a directory, or 0 where it may change: overlays, FAT and network file systems make numbers up.
#[cfg(target_os = "linux")]
pub(crate) fn lasting_inode(path: &Path, found: &std::fs::Metadata) -> u64 {
    if rustix::fs::statfs(path).is_ok_and(|stat| is_plain(&stat)) { found.ino() } else { 0 }
}

/// The inode of a directory. Its birth time is not enough here, since a copy may keep that.
#[cfg(not(target_os = "linux"))]
pub(crate) fn lasting_inode(_path: &Path, found: &std::fs::Metadata) -> u64 {
    found.ino()
}

/// Tells a file from all others that exist at the same time.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FileId(u64, u64);

pub(crate) fn file_id(file: &std::fs::Metadata) -> FileId {
    FileId(file.dev(), file.ino())
}

pub(crate) fn is_read_only(dir: &Path) -> bool {
    rustix::fs::statvfs(dir).is_ok_and(|stat| stat.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY))
        // A snapshot of btrfs is read-only by a flag of its own, on a mount that is not.
        || rustix::fs::access(dir, Access::WRITE_OK) == Err(Errno::ROFS)
}

/// As root, gives a new file or directory the owner of the directory that it is in.
pub(crate) fn inherit_owner(path: &Path) -> io::Result<()> {
    let (true, Some(parent), Some(name)) = (geteuid().is_root(), path.parent(), path.file_name()) else {
        return Ok(());
    };
    // The owner could put a link in the place of either, so both calls use one handle and follow none from there.
    let dir = File::open(parent)?;
    let found = dir.metadata()?;
    if found.uid() == 0 {
        return Ok(());
    }
    let give = |user, group| chownat(&dir, name, Some(user), Some(group), AtFlags::SYMLINK_NOFOLLOW);
    give(Uid::from_raw(found.uid()), Gid::from_raw(found.gid()))?;
    // In a container, root may be allowed to give a file away, and not to open those of others.
    if accessat(&dir, name, Access::READ_OK | Access::WRITE_OK, AtFlags::empty()).is_err() {
        give(geteuid(), getegid())?;
    }
    Ok(())
}

/// Creates files that only this user can read.
pub(crate) fn file_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

pub(crate) fn lock_file_options() -> OpenOptions {
    file_options()
}

/// Creates directories that only this user can open.
pub(crate) fn dir_builder() -> DirBuilder {
    let mut builder = DirBuilder::new();
    builder.mode(0o700);
    builder
}

/// Opens a directory in order to lock it, because somebody may remove its lock file.
pub(crate) fn lockable_dir(path: &Path) -> io::Result<Option<File>> {
    File::open(path).map(Some)
}

/// Returns true unless the file system is known to be this kernel's alone. Others may pass a lock on to nobody.
#[cfg(target_os = "linux")]
pub(crate) fn is_shared_volume(dir: &Path) -> bool {
    const OVERLAYFS: u32 = 0x794c_7630;
    rustix::fs::statfs(dir).is_ok_and(|stat| !is_plain(&stat) && stat.f_type as u32 != OVERLAYFS)
}

/// Returns true if the file system is known to be this kernel's alone, and to store its files itself.
#[cfg(target_os = "linux")]
pub(crate) fn is_plain(stat: &rustix::fs::StatFs) -> bool {
    // ext2 to ext4, XFS, btrfs, tmpfs, ZFS and F2FS.
    const PLAIN: [u32; 6] = [0xef53, 0x5846_5342, 0x9123_683e, 0x0102_1994, 0x2fc1_2fc1, 0xf2f5_2010];
    PLAIN.contains(&(stat.f_type as u32))
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn is_shared_volume(_dir: &Path) -> bool {
    false
}

/// Returns true if a node listens on the socket of this data directory.
pub(crate) fn is_served(dir: &Path) -> bool {
    // In a copy of a directory, the file names the socket of the original.
    let is_own = |path: &String| {
        dir.metadata().is_ok_and(|dir| path.ends_with(&format!("-{:x}-{:x}.socket", dir.dev(), dir.ino())))
    };
    let elsewhere = std::fs::read_to_string(dir.join("socket.at")).ok().filter(is_own);
    // Linux has this short name for a path that is too long for a socket.
    let through_handle = |dir: File| UnixStream::connect(format!("/proc/self/fd/{}/socket", dir.as_raw_fd()));
    UnixStream::connect(dir.join("socket")).is_ok()
        || File::open(dir).and_then(through_handle).is_ok()
        || elsewhere.is_some_and(|path| UnixStream::connect(path).is_ok())
}

/// Open files never keep a rename or removal from succeeding here.
pub(crate) fn retry_while_in_use<T>(change: impl Fn() -> io::Result<T>) -> io::Result<T> {
    change()
}

pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    sync_all(&File::open(path)?)
}

/// Returns true if [`sync_dir`] failed because this directory can never be synced.
pub(crate) fn cannot_sync_dir(error: &io::Error) -> bool {
    is_one_of(
        error,
        &[
            Errno::INVAL,
            Errno::ACCESS,
            Errno::PERM,
            Errno::OPNOTSUPP,
            Errno::NOTSUP,
            Errno::NOSYS,
            Errno::BADF,
        ],
    )
}

pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    file.sync_all().or_else(|error| fall_back_to_fsync(file, error))
}

pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    file.sync_data().or_else(|error| fall_back_to_fsync(file, error))
}

/// On macOS std syncs with `F_FULLFSYNC`, which some file systems lack. Other errors are final: a second sync could hide lost writes.
fn fall_back_to_fsync(file: &File, error: io::Error) -> io::Result<()> {
    if cfg!(target_vendor = "apple") && is_one_of(&error, &UNSUPPORTED_FCNTL) {
        return Ok(rustix::io::retry_on_intr(|| rustix::fs::fsync(file))?);
    }
    Err(error)
}

/// Reads into the spare capacity of `into`.
pub(crate) fn read_at(file: &File, into: &mut Vec<u8>, at: u64) -> io::Result<usize> {
    Ok(rustix::io::retry_on_intr(|| rustix::io::pread(file, rustix::buffer::spare_capacity(into), at))?)
}

#[cfg(target_os = "linux")]
pub(crate) fn try_read_at(file: &File, into: &mut [u8], at: u64) -> io::Result<usize> {
    let into = &mut [io::IoSliceMut::new(into)];
    Ok(rustix::io::preadv2(file, into, at, rustix::io::ReadWriteFlags::NOWAIT)?)
}

/// Writes some bytes of `parts`, and returns their number.
pub(crate) fn write_at(file: &File, parts: &[IoSlice<'_>], at: u64) -> io::Result<usize> {
    Ok(rustix::io::pwritev(file, parts, at)?)
}

/// Extends a file from `size` to `len` bytes, and reserves their space.
#[cfg(any(target_os = "linux", target_os = "android", target_os = "freebsd"))]
pub(crate) fn allocate(file: &File, size: u64, len: u64) -> io::Result<()> {
    // Without KEEP_SIZE, so that later syncs need not write a new length.
    Ok(rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), size, len - size)?)
}

#[cfg(target_vendor = "apple")]
pub(crate) fn allocate(file: &File, size: u64, len: u64) -> io::Result<()> {
    let mut request = libc::fstore_t {
        fst_flags: libc::F_ALLOCATEALL,
        fst_posmode: libc::F_PEOFPOSMODE, // the length counts from the end of the space that the file has
        fst_offset: 0,
        fst_length: i64::try_from(len - size).map_err(|_| Errno::FBIG)?,
        fst_bytesalloc: 0,
    };
    let descriptor = std::os::fd::AsRawFd::as_raw_fd(file);
    #[allow(
        unsafe_code,
        reason = "rustix's fallocate asks for the whole length again each time a file grows"
    )]
    // SAFETY: F_PREALLOCATE takes a pointer to an `fstore_t`, which outlives the call. The file is open while it is borrowed.
    let status = unsafe { libc::fcntl(descriptor, libc::F_PREALLOCATE, &raw mut request) };
    match (status == -1).then(io::Error::last_os_error) {
        Some(error) if !is_one_of(&error, &UNSUPPORTED_FCNTL) => Err(error),
        _ => file.set_len(len),
    }
}

#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "freebsd", target_vendor = "apple")))]
pub(crate) fn allocate(file: &File, _size: u64, len: u64) -> io::Result<()> {
    file.set_len(len)
}

#[cfg(target_os = "linux")]
pub(crate) fn start_writeback(file: &File, bytes: std::ops::Range<u64>) -> io::Result<()> {
    let (Ok(start), Ok(end)) = (i64::try_from(bytes.start), i64::try_from(bytes.end)) else {
        return Ok(());
    };
    let file = std::os::fd::AsRawFd::as_raw_fd(file);
    #[allow(
        unsafe_code,
        reason = "rustix lacks the call, which makes a stream of 1 KiB records 3 to 20 % faster"
    )]
    // SAFETY: it takes numbers and no pointer, and the file is open while it is borrowed.
    let status = unsafe { libc::sync_file_range(file, start, end - start, libc::SYNC_FILE_RANGE_WRITE) };
    // Other errors say that the call is not available, as in some sandboxes.
    let is_of_disk =
        |error: &io::Error| matches!(error.raw_os_error(), Some(libc::EIO | libc::ENOSPC | libc::EDQUOT));
    (status != 0).then(io::Error::last_os_error).filter(is_of_disk).map_or(Ok(()), Err)
}

#[cfg(target_os = "linux")]
pub(crate) fn drop_cached(file: &File, bytes: std::ops::Range<u64>) {
    let Some(len) = std::num::NonZeroU64::new(bytes.end.saturating_sub(bytes.start)) else { return };
    // It fails only where the call is not available, as in some sandboxes.
    let _ = rustix::fs::fadvise(file, bytes.start, Some(len), rustix::fs::Advice::DontNeed);
}

#[cfg(target_os = "linux")]
pub(crate) fn queued_in_socket(socket: &File) -> u64 {
    let mut bytes: libc::c_int = 0;
    #[allow(unsafe_code, reason = "rustix lacks the call")]
    // SAFETY: TIOCOUTQ takes a pointer to an `int`, which outlives the call. The socket is open while it is borrowed.
    let status = unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    if status == 0 { u64::try_from(bytes).unwrap_or(0) } else { 0 }
}
