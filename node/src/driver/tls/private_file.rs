//! Writes small files of the data directory that only this user can read.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

/// Replaces a file as a whole: after a power failure it has its old content or the new one.
pub(super) fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension(format!("{}.tmp", std::process::id()));
    let written = write(&temporary, content);
    let replaced = written.and_then(|()| fs::rename(&temporary, path));
    if replaced.is_err() {
        let _ = fs::remove_file(&temporary);
    }
    replaced
}

/// Creates the file, and its directory, if they are missing.
fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut dirs = DirBuilder::new();
    let mut options = OpenOptions::new();
    crate::os::make_private(&mut options, &mut dirs);
    if let Some(dir) = path.parent() {
        dirs.recursive(true).create(dir)?;
    }
    let is_new = !path.exists();
    let mut file = options.write(true).truncate(true).create(true).open(path)?;
    if is_new {
        netchan_store::files::inherit_owner(path);
    }
    file.write_all(content)?;
    file.sync_all()
}
