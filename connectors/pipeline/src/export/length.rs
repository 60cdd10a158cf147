//! The length of an output file that is saved with a position. After a kill the file is truncated to it, since the records behind it
//! are received again.

use std::ffi::OsString;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::{DirEntryExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use sha2::{Digest, Sha256};

use crate::error::{Context, Error, Result};
use crate::export::event::{Event, Events};

/// Bytes at each end of an output by which an edit is noticed.
const CHECKED: u64 = 256;

/// The length of an output file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Length {
    pub(crate) bytes: u64,
    /// Of some of these bytes. After an edit, the length would cut a record in two.
    pub(crate) checksum: Option<u32>,
    /// Finds the file after a rename.
    pub(crate) file: Option<Origin>,
}

/// The file that a run has written, and under which name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) identity: u64,
    /// A checksum of the name. A run with a copy of the position and another output is not to touch the file.
    pub(crate) name: u32,
}

impl Length {
    /// The length to save for the first `bytes` of `file`, which was opened as `path`.
    pub(crate) fn of(file: &File, path: &Path, bytes: u64) -> Length {
        let Some(metadata) = file.metadata().ok().filter(Metadata::is_file) else {
            return Length::plain(bytes);
        };
        let origin = identity(&metadata).map(|identity| Origin { identity, name: checksum_of_name(path) });
        Length { bytes, checksum: checksum_before(file, bytes), file: origin }
    }

    /// A length that fits any file.
    pub(crate) fn plain(bytes: u64) -> Length {
        Length { bytes, checksum: None, file: None }
    }

    fn was_edited(self, file: &File) -> bool {
        self.checksum.zip(checksum_before(file, self.bytes)).is_some_and(|(then, now)| then != now)
    }
}

/// The inode, with a hash of the creation time in its upper half. `None` without that time: another file may get the inode of a deleted output.
fn identity(metadata: &Metadata) -> Option<u64> {
    let created = metadata.created().ok()?.duration_since(UNIX_EPOCH).ok().filter(|time| !time.is_zero())?;
    let hash = short(Sha256::new_with_prefix(created.as_nanos().to_le_bytes()));
    Some(metadata.ino() ^ (u64::from(hash) << 32))
}

/// A checksum of the first bytes and the last ones before `end`, if the file has them.
fn checksum_before(file: &File, end: u64) -> Option<u32> {
    let len = end.min(CHECKED);
    let (mut hash, mut bytes) = (Sha256::new(), vec![0; usize::try_from(len).ok()?]);
    for start in [0, end - len] {
        file.read_exact_at(&mut bytes, start).ok()?;
        hash.update(&bytes);
    }
    Some(short(hash))
}

fn checksum_of_name(path: &Path) -> u32 {
    short(Sha256::new_with_prefix(path.file_name().unwrap_or_default().as_encoded_bytes()))
}

fn short(hash: Sha256) -> u32 {
    let [a, b, c, d, ..]: [u8; 32] = hash.finalize().into();
    u32::from_le_bytes([a, b, c, d])
}

/// The length that was saved for the output at `path`.
///
/// # Errors
/// There is none: the run before had no output file.
pub(crate) fn saved_length(path: &Path, length: Option<Length>) -> Result<Length> {
    let Some(length) = length else {
        return Err(Error::Unusable(format!(
            "the position was saved by a run without an output file, so that it does not say how much of {} to keep: use a new \
             position file, and a new output too unless you start after the records that it has",
            path.display()
        )));
    };
    Ok(length)
}

/// The length of an output file in bytes.
///
/// # Errors
/// Its metadata cannot be read.
pub(crate) fn length_of(file: &File, path: &Path) -> Result<u64> {
    let metadata =
        file.metadata().with_context(|| format!("the output {} cannot be read", path.display()))?;
    Ok(metadata.len())
}

/// Truncates an output file to the length that a saved position belongs to, and returns its length. An empty file is a new one,
/// after a rotation: the renamed one is truncated. A longer one stays as it is if nothing was written after that position
/// (`is_closed`), or if it was edited.
///
/// # Errors
/// A part of it is lost, or it cannot be truncated.
pub(crate) fn truncate_to(
    file: &File,
    path: &Path,
    saved: Length,
    is_closed: bool,
    events: &Events,
) -> Result<u64> {
    let (length, expected) = (length_of(file, path)?, saved.bytes);
    if length == 0 {
        if !is_closed {
            truncate_renamed(path, saved, events)?;
        }
        return Ok(0);
    }
    if length < expected {
        return Err(Error::Unusable(format!(
            "{} has {length} bytes, but {expected} were written before the saved position: it is not the output that \
             was written, or a part of it is lost. Move it away, and a new file gets the records after that position",
            path.display()
        )));
    }
    if length == expected || is_closed {
        return Ok(length);
    }
    if saved.was_edited(file) {
        events.report(Event::Edited(path.to_owned()));
        return Ok(length);
    }
    remove_end(file, path, expected, events)?;
    Ok(expected)
}

/// Truncates the file that a killed run has written as `path`, or warns if that cannot be done.
fn truncate_renamed(path: &Path, saved: Length, events: &Events) -> Result<()> {
    let is_same = |origin: Origin| path.metadata().is_ok_and(|it| identity(&it) == Some(origin.identity));
    let is_replaced = saved.file.is_some_and(|origin| !is_same(origin));
    match is_replaced.then(|| find_renamed(path, saved)).flatten() {
        Some((file, path)) => remove_end(&file, &path, saved.bytes, events)?,
        None if saved.bytes > 0 || is_replaced => events.report(Event::Rotated(path.to_owned())),
        None => {}
    }
    Ok(())
}

/// Opens the file of a saved length, if it was written as `path`, is still beside that, was not edited, and no other run writes to it.
fn find_renamed(path: &Path, saved: Length) -> Option<(File, PathBuf)> {
    let wanted = saved.file.filter(|origin| origin.name == checksum_of_name(path))?.identity;
    let is_it = |it: Metadata| it.is_file() && it.len() >= saved.bytes && identity(&it) == Some(wanted);
    let entries = fs::read_dir(path.canonicalize().ok()?.parent()?).ok()?;
    let found = entries
        .flatten()
        .find(|entry| wanted as u32 == entry.ino() as u32 && entry.metadata().is_ok_and(is_it))?
        .path();
    let file = OpenOptions::new().read(true).write(true).open(&found).ok()?;
    let is_free = !matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock));
    (is_free && file.metadata().is_ok_and(is_it) && !saved.was_edited(&file)).then_some((file, found))
}

/// Removes what a file has after `length`, and says so.
fn remove_end(file: &File, path: &Path, length: u64, events: &Events) -> Result<()> {
    let Some(excess @ 1..) = length_of(file, path)?.checked_sub(length) else { return Ok(()) };
    let kept = keep_end(path, length).ok();
    file.set_len(length)
        .and_then(|()| file.sync_data())
        .with_context(|| format!("{} cannot be truncated", path.display()))?;
    events.report(Event::Truncated { path: path.to_owned(), bytes: excess, kept });
    Ok(())
}

/// Copies what a file has after `length` into a hidden one beside it, and returns the path of that.
fn keep_end(path: &Path, length: u64) -> io::Result<PathBuf> {
    let mut name = OsString::from(".");
    name.extend([path.file_name().unwrap_or_default(), ".removed".as_ref()]);
    let (kept, mut file) = (path.with_file_name(name), File::open(path)?);
    file.seek(SeekFrom::Start(length))?;
    // It may be a link that somebody else has put there.
    let _ = fs::remove_file(&kept);
    io::copy(&mut file, &mut OpenOptions::new().write(true).create_new(true).mode(0o600).open(&kept)?)?;
    Ok(kept)
}
