//! System calls of Windows. Names in quotes are pages of Microsoft's Win32 documentation.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::windows::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use windows_sys::Win32::Foundation as codes;
use windows_sys::Win32::Storage::FileSystem::{
    FILE_FLAG_BACKUP_SEMANTICS, FILE_SHARE_READ, FILE_SHARE_WRITE,
};

/// The most bytes that are copied in order to write several parts with one call.
const MAX_GATHERED: usize = 256 << 10;

/// The error codes that the simulated disk reports, by their names on Unix.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Errno(u32);

impl Errno {
    pub(crate) const IO: Errno = Errno(codes::ERROR_IO_DEVICE);
    pub(crate) const MFILE: Errno = Errno(codes::ERROR_TOO_MANY_OPEN_FILES);
    pub(crate) const NOSPC: Errno = Errno(codes::ERROR_DISK_FULL);
    pub(crate) const ROFS: Errno = Errno(codes::ERROR_WRITE_PROTECT);
}

impl From<Errno> for io::Error {
    fn from(code: Errno) -> io::Error {
        io::Error::from_raw_os_error(code.0.cast_signed())
    }
}

fn is_one_of(error: &io::Error, codes: &[u32]) -> bool {
    error.raw_os_error().is_some_and(|code| codes.contains(&code.cast_unsigned()))
}

/// Returns true if there are no more handles. The file that was to be opened is unchanged.
pub(crate) fn is_short_of_files(error: &io::Error) -> bool {
    is_one_of(error, &[codes::ERROR_TOO_MANY_OPEN_FILES])
}

/// Returns true if another program holds the file, or a part of it. Nothing was changed.
pub(crate) fn is_in_use(error: &io::Error) -> bool {
    is_one_of(error, &[codes::ERROR_SHARING_VIOLATION, codes::ERROR_LOCK_VIOLATION])
}

/// `Instant` reads the performance counter, which goes on while the machine sleeps ("Acquiring high-resolution time stamps").
pub(crate) fn steady_time() -> Option<Duration> {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    Some(START.elapsed())
}

/// [`steady_time`] counts from a moment in this process.
pub(crate) fn boot_id() -> Option<u64> {
    None
}

pub(crate) fn max_open_files() -> Option<u64> {
    None
}

pub(crate) fn max_file_len() -> Option<u64> {
    None
}

/// The total and the available bytes of the volume that holds `dir`.
pub(crate) fn space(dir: &Path) -> io::Result<(u64, u64)> {
    fs4::statvfs(dir).map(|stats| (stats.total_space(), stats.available_space()))
}

pub(crate) fn inodes(_: &Path) -> Option<(u64, u64)> {
    None
}

pub(crate) fn inode(_: &std::fs::DirEntry) -> u64 {
    0
}

pub(crate) fn lasting_inode(_: &Path, _: &std::fs::Metadata) -> u64 {
    0
}

pub(crate) fn is_read_only(dir: &Path) -> bool {
    open_dir_for_writing(dir).is_err_and(|error| error.kind() == io::ErrorKind::ReadOnlyFilesystem)
}

/// New files have the rights of their directory anyway.
pub(crate) fn inherit_owner(_: &Path) -> io::Result<()> {
    Ok(())
}

/// New files inherit the access control list of their directory.
pub(crate) fn file_options() -> OpenOptions {
    OpenOptions::new()
}

/// Without `FILE_SHARE_DELETE`, nobody can remove or rename the file while it is open.
pub(crate) fn lock_file_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.share_mode(FILE_SHARE_READ | FILE_SHARE_WRITE);
    options
}

pub(crate) fn dir_builder() -> DirBuilder {
    DirBuilder::new()
}

/// Windows cannot lock a directory, and need not: see [`lock_file_options`].
pub(crate) fn lockable_dir(_path: &Path) -> io::Result<Option<File>> {
    Ok(None)
}

/// The locks of Windows also hold on network shares.
pub(crate) fn is_shared_volume(_dir: &Path) -> bool {
    false
}

/// A data directory has no socket here.
pub(crate) fn is_served(_dir: &Path) -> bool {
    false
}

/// Repeats a refused open, rename or removal for about a second, because virus scanners and indexers open new files for a moment.
pub(crate) fn retry_while_in_use<T>(change: impl Fn() -> io::Result<T>) -> io::Result<T> {
    for attempt in 0..10 {
        match change() {
            Err(error)
                if is_one_of(&error, &[codes::ERROR_ACCESS_DENIED, codes::ERROR_SHARING_VIOLATION]) =>
            {
                std::thread::sleep(Duration::from_millis(1 << attempt));
            }
            done => return done,
        }
    }
    change()
}

fn open_dir_for_writing(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

/// A sync needs write access ("FlushFileBuffers").
pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    open_dir_for_writing(path)?.sync_all()
}

/// Returns true if [`sync_dir`] failed because this directory can never be synced.
pub(crate) fn cannot_sync_dir(error: &io::Error) -> bool {
    let unsupported = [
        codes::ERROR_ACCESS_DENIED,
        codes::ERROR_INVALID_FUNCTION,
        codes::ERROR_INVALID_PARAMETER,
        codes::ERROR_NOT_SUPPORTED,
    ];
    is_one_of(error, &unsupported)
}

pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    file.sync_all()
}

pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    file.sync_data()
}

/// Reads into the spare capacity of `into`.
pub(crate) fn read_at(file: &File, into: &mut Vec<u8>, at: u64) -> io::Result<usize> {
    let len = into.len();
    into.resize(into.capacity(), 0);
    let read = file.seek_read(&mut into[len..], at);
    into.truncate(len + read.as_ref().unwrap_or(&0));
    read
}

/// Writes some bytes of `parts`, and returns their number. Windows has no vectored write for buffered files.
pub(crate) fn write_at(file: &File, parts: &[IoSlice<'_>], at: u64) -> io::Result<usize> {
    let mut len = 0;
    let fitting = parts.iter().map(|part| &part[..]).take_while(|part| {
        len += part.len();
        len <= MAX_GATHERED
    });
    let fitting: Vec<&[u8]> = fitting.collect();
    match parts.first() {
        Some(first) if fitting.len() < 2 => file.seek_write(first, at),
        _ => file.seek_write(&fitting.concat(), at),
    }
}

/// Extends a file to `len` bytes. That reserves their space, unless the file is sparse or compressed.
pub(crate) fn allocate(file: &File, _size: u64, len: u64) -> io::Result<()> {
    file.set_len(len)
}

/// Nobody can remove or rename a data directory while its lock file is open, so nothing has to be told apart.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FileId;

pub(crate) fn file_id(_file: &std::fs::Metadata) -> FileId {
    FileId
}
