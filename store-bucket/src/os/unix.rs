//! Files on Unix, which only this user can read.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use netchan_store::disk::{Disk, RealDisk};

pub(crate) const EXPECTED_PATH: &str = "expected an absolute path, as in file:///mnt/backup";

/// The permissions within a data directory.
const PRIVATE_FILE: u32 = 0o600;
const PRIVATE_DIR: u32 = 0o700;

pub(crate) fn create_file(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(PRIVATE_FILE).open(path)
}

pub(crate) fn create_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().mode(PRIVATE_DIR).create(dir)
}

pub(crate) fn make_private(dir: &Path, found: &Metadata) {
    if found.permissions().mode() & 0o077 != 0 {
        // Some file systems have no permissions.
        let _ = fs::set_permissions(dir, Permissions::from_mode(PRIVATE_DIR));
    }
}

/// The store knows which errors only say that a share cannot sync directories.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    RealDisk::existing(dir)?.sync_dir("")
}

/// The name of a deleted file is free at once.
pub(crate) fn may_be_pending_delete(_: &io::Error) -> bool {
    false
}

/// Takes the error of a link in a directory that is known to be writable.
pub(crate) fn has_no_hard_links(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::Unsupported)
}
