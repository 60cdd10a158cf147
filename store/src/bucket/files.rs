//! Reads those files of a data directory that a bucket keeps, and compares them with a manifest.

use std::collections::BTreeSet;
use std::{fmt, io};

use bytes::Bytes;
use netchan_proto::LogId;
use netchan_proto::bucket::{BucketError, Extent, FileKind, FileName, Manifest};

use crate::disk::read::read_exactly;
use crate::disk::{Disk, DiskFile, Open, if_found};
use crate::log::scan::{Checked, Location, Window, check};
use crate::log::segment::{HEAD_LEN, SegmentHead};
use crate::log::torn_tail::TornTail;
use crate::reserve::STATE_DIR;
use crate::{StoreError, meta, quarantine};

/// The error of an operation on a file.
pub(super) fn failed(action: &'static str, path: impl fmt::Display) -> impl FnOnce(io::Error) -> BucketError {
    move |error| BucketError::Disk(format!("{action} {path} failed: {error}"))
}

pub(super) fn disk_error(error: StoreError) -> BucketError {
    BucketError::Disk(error.to_string())
}

pub(super) fn list(disk: &dyn Disk) -> Result<BTreeSet<FileName>, BucketError> {
    let names =
        |dir: &str| if_found(disk.list(dir)).map(Option::unwrap_or_default).map_err(failed("listing", dir));
    let logs = names("channels")?.into_iter().filter(|name| name.parse::<LogId>().is_ok());
    let mut files = BTreeSet::new();
    for dir in logs.map(|name| meta::join("channels", &name)).chain([STATE_DIR.to_owned()]) {
        files.extend(names(&dir)?.iter().filter_map(|name| FileName::parse(&meta::join(&dir, name))));
    }
    Ok(files)
}

/// The contents of a small file, unless it is missing or damaged.
pub(super) fn read_small(disk: &dyn Disk, file: FileName) -> Result<Option<Bytes>, BucketError> {
    let bytes = meta::read_small(disk, &file.to_string()).map_err(disk_error)?;
    Ok(bytes.filter(|bytes| meta::without_crc(bytes).is_some()).map(|bytes| Bytes::copy_from_slice(&bytes)))
}

/// Exactly `len` bytes of a segment.
pub(super) fn read(disk: &dyn Disk, file: FileName, pos: u64, len: usize) -> io::Result<Vec<u8>> {
    read_open(&*disk.open(&file.to_string(), Open::Read)?, pos, len)
}

pub(super) fn read_open(file: &dyn DiskFile, pos: u64, len: usize) -> io::Result<Vec<u8>> {
    let bytes = read_exactly(file, pos, len)?;
    if bytes.len() == len { Ok(bytes) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// Those of `extents` whose bytes the disk does not have.
pub(super) fn lacking(disk: &dyn Disk, file: FileName, extents: &[Extent]) -> io::Result<Vec<Extent>> {
    let Some(open) = if_found(disk.open(&file.to_string(), Open::Read))? else { return Ok(extents.to_vec()) };
    // Writing a sector that cannot be read mends it.
    let has = |extent: &Extent| {
        read_exactly(&*open, extent.pos, extent.len as usize).is_ok_and(|bytes| extent.matches(&bytes))
    };
    Ok(extents.iter().filter(|extent| !has(extent)).copied().collect())
}

/// The byte up to which a segment's head and batches have the right checksums.
pub(super) fn intact_len(disk: &dyn Disk, file: FileName) -> u64 {
    let Ok(open) = disk.open(&file.to_string(), Open::Read) else { return 0 };
    let head = read_exactly(&*open, 0, HEAD_LEN).ok().and_then(|bytes| SegmentHead::decode(&bytes));
    let Some(head) = head else { return 0 };
    let (mut window, mut at) =
        (Window::new(&*open, 1 << 20), Location { offset: head.base, pos: head.data_start });
    while let Ok(Checked::Whole(header, _)) = check(&mut window, &head.log.0, at) {
        at = at.after(&header);
    }
    at.pos
}

/// True if the bucket's log begins after this segment, which retention has therefore removed.
pub(super) fn is_trimmed(manifest: &Manifest, file: FileName) -> bool {
    file.is_segment()
        && manifest.segments.range(file.meta().and_later()).next().is_some_and(|(first, _)| *first > file)
}

/// Moves the records that the bucket does not have into files `*.bad`: another node has gone on without them.
pub(super) fn set_aside(disk: &dyn Disk, manifest: &Manifest) -> Result<(), BucketError> {
    for file in list(disk)?.into_iter().filter(|file| !is_trimmed(manifest, *file)) {
        // A file is gone if its directory was set aside.
        if if_found(set_aside_file(disk, manifest, file)).map_err(failed("setting aside", file))?
            == Some(true)
        {
            tracing::warn!(%file, "another node has taken over: what the bucket may not have was moved to *.bad");
        }
    }
    Ok(())
}

fn set_aside_file(disk: &dyn Disk, manifest: &Manifest, file: FileName) -> io::Result<bool> {
    let FileKind::Segment(base) = file.kind else { return Ok(false) };
    if file.log != LogId::NONE && !manifest.small.contains_key(&file.meta()) {
        return quarantine::set_aside(disk, "channels", &file.log.to_string()).map(|_| true);
    }
    let lacking = lacking(disk, file, manifest.extents_from(file, 0))?;
    let same = lacking.first().map_or(manifest.len_of(file), |extent| extent.pos);
    let open = disk.open(&file.to_string(), Open::Write)?;
    let Some(mut tail) = TornTail::find(&*open, base, same)? else { return Ok(false) };
    tail.set_aside(disk, &file.dir(), &*open).map(|()| true)
}
