//! Files on Windows, which inherit the access rights of their folder.

pub(crate) use std::fs::create_dir;
use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::windows::fs::OpenOptionsExt;
use std::path::Path;

pub(crate) const EXPECTED_PATH: &str = "expected an absolute path with a drive, as in file:///D:/backup";

/// Needed to open a directory.
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
const FILE_ADD_SUBDIRECTORY: u32 = 4;
const ERROR_INVALID_FUNCTION: i32 = 1;
const ERROR_NOT_SUPPORTED: i32 = 50;

pub(crate) fn create_file(path: &Path) -> io::Result<File> {
    File::create_new(path)
}

pub(crate) fn make_private(_: &Path, _: &Metadata) {}

/// A sync needs a right to write. At the root of a drive, users may only have the right to add directories.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
    options.open(dir).or_else(|_| options.access_mode(FILE_ADD_SUBDIRECTORY).open(dir))?.sync_all()
}

/// Access to a name is denied while its file is being deleted.
pub(crate) fn may_be_pending_delete(error: &io::Error) -> bool {
    error.kind() == ErrorKind::PermissionDenied
}

pub(crate) fn has_no_hard_links(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(ERROR_INVALID_FUNCTION | ERROR_NOT_SUPPORTED))
}
