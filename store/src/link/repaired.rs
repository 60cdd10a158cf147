//! Marks of segments that a repair has replaced. The bucket has their damage, so the owner uploads them again and fetches nothing.
//!
//! A repair leaves them only after a mend. Without one, the bucket may have the only intact copy.

use std::collections::BTreeSet;
use std::io;

use netchan_proto::bucket::FileName;

use super::{DIR, tombstones};
use crate::disk::{Disk, Open, if_found};

const SUFFIX: &str = ".repaired";
const MENDED: &str = "replica/mended";

fn create(disk: &dyn Disk, path: &str) -> io::Result<()> {
    match disk.open(path, Open::CreateNew) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => disk.sync_dir(DIR),
    }
}

/// Notes that all damage which is left in the directory is in the bucket too.
pub(crate) fn note_mend(disk: &dyn Disk) -> io::Result<()> {
    create(disk, MENDED)
}

/// Ends the effect of a mend, since the bucket may not have later damage.
pub(crate) fn forget_mend(disk: &dyn Disk) -> io::Result<()> {
    if if_found(disk.size(MENDED))?.is_some() {
        disk.remove_file(MENDED)?;
        disk.sync_dir(DIR)?;
    }
    Ok(())
}

/// Marks a segment durably before it is replaced, if the directory was mended.
pub(crate) fn add(disk: &dyn Disk, segment: &str) -> io::Result<()> {
    match (FileName::parse(segment), if_found(disk.size(MENDED))?) {
        (Some(file), Some(_)) => create(disk, &tombstones::mark_path(file, SUFFIX)),
        _ => Ok(()),
    }
}

pub(crate) fn list(disk: &dyn Disk) -> io::Result<BTreeSet<FileName>> {
    tombstones::marked(disk, SUFFIX)
}

/// Durably removes the mark of a segment.
pub(crate) fn remove(disk: &dyn Disk, file: FileName) -> io::Result<()> {
    disk.remove_file(&tombstones::mark_path(file, SUFFIX))?;
    disk.sync_dir(DIR)
}
