//! The journal's two files, and the mark that keeps earlier releases out while they exist.
//!
//! The mark is a newer format number in the data directory's file `node`. A release that does not know the journal refuses such a
//! directory. It would otherwise take the holes in the segments for the ends of the logs, and cut acknowledged records off.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Bytes;

use super::entries::Entries;
use super::format::{self, PAGE, ROUNDS_AT};
use crate::disk::read::read_exactly;
use crate::disk::{Disk, DiskFile, Open, if_found};
use crate::meta::{self, failed};
use crate::table_sizes::{MAX_SHARED_COMMIT, table_sizes};
use crate::{StoreError, quarantine};

const PATHS: [&str; 2] = ["journal.0", "journal.1"];
/// More than a file can have. The rest of a longer one is not read.
const MAX_READ: u64 = 64 << 20;
/// A file grows by so many zeros at a time. Most syncs then change neither its length nor its blocks, and take one write less.
static ZEROS: [u8; 256 << 10] = [0; 256 << 10];

fn growth() -> usize {
    ZEROS.len().min(table_sizes().journal / 4)
}

/// The length that no file exceeds. The last two rounds begin before the file is full, and entries take less than twice their batches.
pub(super) fn max_len() -> u64 {
    let sizes = table_sizes();
    (ROUNDS_AT + sizes.journal + 4 * sizes.round_logs * MAX_SHARED_COMMIT + growth()) as u64
}

pub(super) struct JournalFile {
    path: &'static str,
    /// See [`open`](Self::open).
    kept_open: Option<Arc<dyn DiskFile>>,
    /// A random number in its head, with which each of its rounds begins.
    salt: u64,
    /// The end of its rounds.
    pos: usize,
    /// The end of the file.
    len: usize,
}

impl JournalFile {
    pub(super) fn path(&self) -> &'static str {
        self.path
    }

    /// Opens the file for one round. That costs little beside the sync, and leaves the logs all descriptors that the process has. On
    /// Windows it stays open, since a virus scanner makes each closing take milliseconds.
    pub(super) fn open(&mut self, disk: &dyn Disk) -> io::Result<Arc<dyn DiskFile>> {
        if let Some(file) = &self.kept_open {
            return Ok(Arc::clone(file));
        }
        let file = disk.open(self.path, Open::Write)?;
        if cfg!(windows) {
            self.kept_open = Some(Arc::clone(&file));
        }
        Ok(file)
    }

    pub(super) fn salt(&self) -> u64 {
        self.salt
    }

    pub(super) fn has_rounds(&self) -> bool {
        self.pos > ROUNDS_AT
    }

    pub(super) fn is_full(&self) -> bool {
        self.pos >= ROUNDS_AT + table_sizes().journal
    }

    /// Durably drops all rounds. Their bytes stay, and no longer match the salt.
    ///
    /// A power cut meanwhile leaves each copy of the head old or new. With the old salt, a start finds the rounds again, and writes their
    /// entries once more.
    pub(super) fn reset(&mut self, disk: &dyn Disk, how: Open, salt: u64) -> Result<(), StoreError> {
        let file = disk.open(self.path, how).map_err(failed("opening", self.path))?;
        self.salt = salt;
        self.pos = ROUNDS_AT;
        let heads = format::encode_heads(salt);
        file.write_all_at(&[IoSlice::new(&heads)], 0).map_err(failed("writing", self.path))?;
        file.sync().map_err(failed("syncing", self.path))
    }

    /// Writes a round, which the caller syncs. After an error of either, the file must take no other.
    pub(super) fn append(&mut self, open: &dyn DiskFile, round: &[u8]) -> io::Result<()> {
        let at = self.pos;
        self.pos += round.len();
        let mut zeros: &[u8] = &[];
        if self.pos > self.len {
            zeros = &ZEROS[..growth()];
            self.len = self.pos + zeros.len();
        }
        open.write_all_at(&[IoSlice::new(round), IoSlice::new(zeros)], at as u64)
    }
}

/// Marks the directory, and then creates both files, all durably.
pub(super) fn create(disk: &dyn Disk, salts: &mut fastrand::Rng) -> Result<[JournalFile; 2], StoreError> {
    // The mark is durable first, since files without it are refused as those of another time.
    meta::mark_node(disk, true)?;
    let mut create = |path| {
        let mut file = JournalFile { path, kept_open: None, salt: 0, pos: ROUNDS_AT, len: ROUNDS_AT };
        file.reset(disk, Open::CreateNew, salts.u64(1..)).map(|()| file)
    };
    let files = [create(PATHS[0])?, create(PATHS[1])?];
    // A round syncs only its file. Without this, a power cut could take the file's name, and all its rounds with it.
    sync_directory(disk)?;
    Ok(files)
}

/// Removes both files, and then the mark. All entries must be durable in their segments.
pub(super) fn remove(disk: &dyn Disk) -> Result<(), StoreError> {
    for path in PATHS {
        if_found(disk.remove_file(path)).map_err(failed("removing", path))?;
    }
    // Otherwise a power cut could bring a file back into a directory without the mark, which would then be refused.
    sync_directory(disk)?;
    meta::mark_node(disk, false)
}

fn sync_directory(disk: &dyn Disk) -> Result<(), StoreError> {
    disk.sync_dir("").map_err(failed("syncing", "the data directory"))
}

/// The contents of the files that a data directory has.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(super) entries: Entries,
    pub(crate) has_files: bool,
    pub(crate) damage: Vec<Damage>,
}

/// A file that may have lost durable rounds.
#[derive(Debug)]
pub(crate) struct Damage {
    pub(crate) path: &'static str,
    /// The first damaged byte.
    pub(crate) byte: u64,
    pub(crate) contents: Bytes,
}

impl Damage {
    /// Stands for the directory of a log in reports.
    pub(crate) const DIR: &str = "journal";
    pub(crate) const WHAT: &str =
        "the commit journal is damaged: after a power cut, the newest records of some channels may be lost";

    /// Returns the path of the copy.
    pub(crate) fn keep_copy(&self, disk: &dyn Disk) -> io::Result<String> {
        let path = quarantine::free_path(disk, "", self.path)?;
        let copy = disk.open(&path, Open::CreateNew)?;
        copy.write_all_at(&[IoSlice::new(&self.contents)], 0)?;
        copy.sync().map(|()| path)
    }
}

/// Reads both files, and fails if they belong to other segments. Takes no lock and changes nothing.
pub(crate) fn read(disk: &dyn Disk) -> Result<Found, StoreError> {
    read_with(disk, |file, len| Ok(Contents { bytes: read_exactly(file, 0, len)?, unreadable_at: None }))
}

/// As [`read`], but takes pages that cannot be read for damage. A start must not: the error may pass.
pub(crate) fn salvage(disk: &dyn Disk) -> Result<Found, StoreError> {
    read_with(disk, |file, len| {
        if let Ok(bytes) = read_exactly(file, 0, len) {
            return Ok(Contents { bytes, unreadable_at: None });
        }
        let mut contents = Contents { bytes: Vec::new(), unreadable_at: None };
        for at in (0..len).step_by(PAGE) {
            match read_exactly(file, at as u64, PAGE) {
                Ok(page) => contents.bytes.extend(page),
                Err(_) => contents.unreadable_at = contents.unreadable_at.or(Some(at as u64)),
            }
            contents.bytes.resize(len.min(at + PAGE), 0);
        }
        Ok(contents)
    })
}

struct Contents {
    /// Zeros stand for the pages that could not be read.
    bytes: Vec<u8>,
    unreadable_at: Option<u64>,
}

fn read_with(
    disk: &dyn Disk,
    read: impl Fn(&dyn DiskFile, usize) -> io::Result<Contents>,
) -> Result<Found, StoreError> {
    let read_file = |path| {
        let file = disk.open(path, Open::Read)?;
        let len = file.size()?.min(MAX_READ);
        read(&*file, usize::try_from(len).unwrap_or(usize::MAX))
    };
    let mut found = Found::default();
    for path in PATHS {
        let Some(contents) = if_found(read_file(path)).map_err(failed("reading", path))? else { continue };
        found.has_files = true;
        let bytes = Bytes::from(contents.bytes);
        let decoded = format::decode(path, &bytes)?;
        found.entries.extend(decoded.entries);
        if let Some(byte) = decoded.damaged_at.or(contents.unreadable_at) {
            found.damage.push(Damage { path, byte, contents: bytes });
        }
    }
    if found.has_files && is_foreign(disk)? {
        return Err(StoreError::ForeignJournal);
    }
    // Either file may be the older one.
    found.entries.sort();
    Ok(found)
}

/// Returns true if the directory has a journal that is refused. The files exist only while `node` is marked. So one without the mark is from
/// another time, and the segments are likely to be too.
///
/// # Errors
/// `node` cannot be read.
pub fn is_foreign(disk: &dyn Disk) -> Result<bool, StoreError> {
    // In this order: a store that runs beside a reader removes the files before the mark.
    Ok(meta::node_mark(disk)? == Some(false) && PATHS.iter().any(|path| disk.size(path).is_ok()))
}

/// The journal that an earlier process has left.
#[derive(Default)]
pub(super) struct Left {
    pub(super) entries: Entries,
    /// There is a file, or the mark.
    pub(super) needs_removal: bool,
}

/// Keeps a copy of each damaged file, since the next checkpoint removes it. Its intact rounds count all the same.
pub(super) fn take_over(disk: &dyn Disk, found: Found) -> Result<Left, StoreError> {
    for damage in found.damage {
        let copy = damage.keep_copy(disk).unwrap_or_else(|error| format!("none: {error}"));
        tracing::error!(damage.path, damage.byte, copy, "{}", Damage::WHAT);
    }
    // A power cut during the creation or the removal may leave only the mark.
    let needs_removal = found.has_files || meta::node_mark(disk)? == Some(true);
    Ok(Left { entries: found.entries, needs_removal })
}
