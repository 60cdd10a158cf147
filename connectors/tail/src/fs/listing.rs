//! The names in directories. A directory is read again only when it has changed.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::disk::{DirEntry, Disk, MILLISECOND, MINUTE, SECOND, Stat, Time, between};

/// A directory can change again within this time without getting a new one; within two seconds, if its times are whole seconds.
const TICK: Time = 20 * MILLISECOND;

/// Some network file systems give a directory no new time at all.
const MAX_AGE: Time = 10 * SECOND;

#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// Changes with the entries. It is 0 for a missing directory.
    pub(crate) serial: u64,
    pub(crate) id: u64,
    /// Sorted by name.
    pub(crate) entries: Vec<DirEntry>,
}

impl Listing {
    pub(crate) fn with_prefix<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = &'a DirEntry> {
        let first = self.entries.partition_point(|entry| entry.name.as_bytes() < prefix);
        self.entries[first..].iter().take_while(move |entry| entry.name.as_bytes().starts_with(prefix))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Listings {
    /// Each with the directory's metadata and the time, from before it was read.
    known: BTreeMap<PathBuf, (Arc<Listing>, Stat, Time)>,
    serial: u64,
}

impl Listings {
    pub(crate) fn get(&mut self, disk: &dyn Disk, dir: &Path) -> io::Result<Arc<Listing>> {
        match self.read(disk, dir) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                Ok(Arc::default())
            }
            listing => listing,
        }
    }

    fn read(&mut self, disk: &dyn Disk, dir: &Path) -> io::Result<Arc<Listing>> {
        let (now, stat, known) = (disk.now(), disk.stat(dir)?, self.known.get(dir));
        let tick = if stat.changed % SECOND == 0 { 2 * SECOND } else { TICK };
        if let Some((listing, before, time)) = known
            && *before == stat
            && between(*time, stat.changed) > tick
            && between(now, *time) < MAX_AGE
        {
            return Ok(Arc::clone(listing));
        }
        let mut entries = disk.list(dir)?;
        entries.sort_unstable();
        self.serial += 1;
        let listing = match known {
            Some((listing, ..)) if (listing.id, &listing.entries) == (stat.id, &entries) => {
                Arc::clone(listing)
            }
            _ => Arc::new(Listing { serial: self.serial, id: stat.id, entries }),
        };
        self.known.insert(dir.to_owned(), (Arc::clone(&listing), stat, now));
        Ok(listing)
    }

    pub(crate) fn forget_unused(&mut self, now: Time) {
        self.known.retain(|_, (.., time)| between(now, *time) < MINUTE);
    }
}
