//! Marks of files that were removed on purpose, and that the bucket may still have. Any other missing file is lost or evicted.
//!
//! A tombstone is an empty file, so that a full volume can take it. That of a meta file stands for the whole log.

use std::collections::BTreeSet;
use std::io;

use netchan_proto::bucket::FileName;

use super::DIR;
use crate::disk::{Disk, Open, if_found};
use crate::error::is_short_of_space;
use crate::reserve;

const SUFFIX: &str = ".gone";

fn path(file: FileName) -> String {
    mark_path(file, SUFFIX)
}

pub(super) fn mark_path(file: FileName, suffix: &str) -> String {
    format!("{DIR}/{}{suffix}", file.to_string().replace('/', "-"))
}

/// Marks a file durably, before it is removed.
pub(super) fn add(disk: &dyn Disk, file: FileName) -> io::Result<()> {
    match disk.open(&path(file), Open::CreateNew) {
        Err(error) if is_short_of_space(&error) && reserve::give_up(disk) => add(disk, file),
        // A removal must be able to free space. At worst the file comes back from the bucket.
        Err(error) if is_short_of_space(&error) => Ok(()),
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => disk.sync_dir(DIR),
    }
}

pub(crate) fn list(disk: &dyn Disk) -> io::Result<BTreeSet<FileName>> {
    marked(disk, SUFFIX)
}

/// The files that have a mark with this suffix.
pub(super) fn marked(disk: &dyn Disk, suffix: &str) -> io::Result<BTreeSet<FileName>> {
    let names = if_found(disk.list(DIR))?.unwrap_or_default();
    Ok(names
        .iter()
        .filter_map(|name| FileName::parse(&name.strip_suffix(suffix)?.replace('-', "/")))
        .collect())
}

/// Removes the mark of a file that the bucket no longer has. It does no harm if it stays.
pub(crate) fn forget(disk: &dyn Disk, file: FileName) {
    let _ = disk.remove_file(&path(file));
}

/// Durably removes the marks that are `void`.
pub(crate) fn withdraw(disk: &dyn Disk, is_void: impl Fn(&FileName) -> bool) -> io::Result<()> {
    list(disk)?.into_iter().filter(is_void).try_for_each(|file| disk.remove_file(&path(file)))?;
    if_found(disk.sync_dir(DIR)).map(drop)
}
