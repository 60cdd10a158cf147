//! Finds and reads the files of a data directory, beside a store that may be using it.

use std::io;

use netchan_proto::Offset;

use crate::StoreError;
use crate::disk::{Disk, Open};
use crate::log::segment::base_of;
use crate::meta::{self, join};

/// Reads and decodes a small file; `None` if it is missing or damaged.
pub(super) fn read_decoded<T>(
    disk: &dyn Disk,
    path: &str,
    decode: impl Fn(&[u8]) -> Option<T>,
) -> io::Result<Option<T>> {
    let bytes = meta::read_small(disk, path).map_err(io::Error::other)?;
    Ok(bytes.and_then(|bytes| decode(&bytes)))
}

/// The segments in a directory with their first offsets, in order. None if the directory does not exist.
pub(super) fn segments(disk: &dyn Disk, dir: &str) -> io::Result<Vec<(String, Offset)>> {
    let names = match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        names => names?,
    };
    let mut segments: Vec<_> =
        names.iter().filter_map(|name| Some((join(dir, name), base_of(name)?))).collect();
    segments.sort_unstable_by_key(|(_, base)| *base);
    Ok(segments)
}

/// Fails if a log has a file of a later format. Other errors are left to the reading that follows.
pub(super) fn check_formats(disk: &dyn Disk, dir: &str) -> Result<(), StoreError> {
    // A segment's head is as long as the longest small file, and also ends in its CRC.
    let heads = segments(disk, dir).unwrap_or_default().into_iter().map(|(path, _)| path);
    heads.chain([join(dir, "clock")]).try_for_each(|path| match meta::read_small(disk, &path) {
        Err(error @ StoreError::LaterFormat { .. }) => Err(error),
        _ => Ok(()),
    })
}

/// The bytes of a directory's segments. A segment that cannot be read counts as empty.
pub(super) fn segment_bytes(disk: &dyn Disk, dir: &str) -> u64 {
    let segments = segments(disk, dir).unwrap_or_default();
    segments.iter().map(|(path, _)| disk.size(path).unwrap_or(0)).sum()
}

/// Whether a directory exists and has something in it.
pub(super) fn has_entries(disk: &dyn Disk, dir: &str) -> bool {
    disk.list(dir).is_ok_and(|names| !names.is_empty())
}

pub(super) fn file_exists(disk: &dyn Disk, path: &str) -> bool {
    disk.open(path, Open::Read).is_ok()
}
