//! The planner: pure functions of a ledger, a snapshot and the time.
//!
//! [`align`] finds the file of each generation, with the [`order`] of rotated files and the rules for [`copies`]. [`schedule`] chooses the next
//! thing to read, and [`ending`] says what it means that a generation is over.

pub(crate) mod align;
mod copies;
pub(crate) mod ending;
mod order;
pub(crate) mod schedule;

use std::path::PathBuf;

use crate::disk::{Stat, Time};
use crate::ledger::{Generation, Location, Version};
use crate::mark::{Checksum, Mark};
use crate::names::Rotation;

/// The reason why a file is in the snapshot of a log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Role {
    /// It has the log's name.
    Head,
    Rotated(Rotation),
    /// It has the id of a generation.
    Renamed,
    /// It has no name in the directory, and is kept open for the generation with this number.
    Held(u64),
}

/// A file in a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Entry {
    pub(crate) path: PathBuf,
    pub(crate) stat: Stat,
    pub(crate) role: Role,
    /// The inputs include it, so it can be a log of its own.
    pub(crate) is_input: bool,
}

impl Entry {
    pub(crate) fn rotation(&self) -> Option<&Rotation> {
        if let Role::Rotated(rotation) = &self.role { Some(rotation) } else { None }
    }

    pub(crate) fn is_sure_rotation(&self) -> bool {
        self.rotation().is_some_and(Rotation::is_sure)
    }

    pub(crate) fn number(&self) -> Option<u64> {
        self.rotation()?.number()
    }

    pub(crate) fn version(&self) -> Version {
        Version::new(&self.stat, self.role == Role::Head)
    }

    pub(crate) fn location(&self) -> Location {
        match self.role {
            Role::Head => Location::Head,
            Role::Rotated(_) => Location::Rotated,
            Role::Renamed => Location::Renamed,
            Role::Held(_) => Location::Held,
        }
    }

    /// Returns true if the file cannot be a copy of `other`, since it was there first.
    pub(crate) fn predates(&self, other: &Entry) -> bool {
        self.stat.created.zip(other.stat.created).is_some_and(|(own, other)| own < other)
    }
}

/// Answers questions about the content of a snapshot's files, by their indexes. A file that cannot be read has none.
pub(crate) trait Contents {
    fn has(&self, file: usize, mark: &Mark) -> bool;
    fn has_checksum(&self, file: usize, checksum: Checksum) -> bool;
    /// Returns true if `whole` begins with all of `part`, which is not empty.
    fn is_start_of(&self, part: usize, whole: usize) -> bool;
    fn len(&self, file: usize) -> u64;
    /// Returns its first 4 KiB.
    fn head(&self, file: usize) -> &[u8];
    fn is_gzip(&self, file: usize) -> bool;
    /// Returns true if not even its beginning can be read.
    fn is_opaque(&self, file: usize) -> bool;
}

/// The inputs of an alignment.
#[derive(Clone, Copy)]
pub(crate) struct Scene<'a> {
    pub(crate) generations: &'a [Generation],
    pub(crate) files: &'a [Entry],
    pub(crate) contents: &'a dyn Contents,
    pub(crate) now: Time,
    /// The last scan was a moment ago, so no file has come and gone since.
    pub(crate) is_watched: bool,
    /// An edit anywhere makes a file another generation.
    pub(crate) is_strict: bool,
}

impl Scene<'_> {
    fn head(&self) -> Option<usize> {
        self.files.iter().position(|file| file.role == Role::Head)
    }

    /// Returns true if a file begins with all that was seen of a generation.
    pub(crate) fn has(&self, file: usize, generation: &Generation) -> bool {
        let is_unedited =
            || generation.checksum.is_none_or(|sum| !self.is_strict || self.contents.has_checksum(file, sum));
        self.files[file].version() == generation.version
            || self.contents.has(file, &generation.seen) && is_unedited()
    }

    /// Returns true if a file may have been written since the newest generation was.
    fn is_fresh(&self, file: usize) -> bool {
        let newest = self.generations.iter().rfind(|it| it.written > Time::MIN);
        newest.is_none_or(|it| crate::disk::is_since(self.files[file].stat.modified, it.written))
    }
}
