//! Tells rotated files from files of their own among those given to `--resume`.
//!
//! Names alone cannot: `orders-20260101.csv` may be yesterday's `orders.csv`, or another export. The log's place in the channel shows
//! whether the log has been rotated, and a file that appears while it has not is no rotation.

use std::path::{Path, PathBuf};

use super::past::Mark;
use super::place::{Note, Place};
use super::rotation::{self, date};
use super::{Known, Log, backup};
use crate::input::content::{Content, Version};

/// What a file is that is named like a rotation of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// A part of the log.
    Rotation,
    /// A part of the log, unless an earlier run has sent it on its own.
    Doubtful,
    /// A file with its own place in the channel.
    Separate,
}

impl Log {
    /// Returns the role of each of its rotated files, given what the channel knows of the log. Blocks.
    pub(crate) fn roles(&self, known: &Known) -> Vec<Role> {
        let files = self.rotated.iter();
        let place = match known.note.parse() {
            Ok(Note::Place { place, .. }) => place,
            _ if known.note.is_empty() => return files.map(|file| self.first_role(file)).collect(),
            _ => return vec![Role::Doubtful; files.len()],
        };
        let log = open(&self.path);
        let is_rotated = self.is_rotated_since(&place, log.as_ref());
        let last_date = place.beside.as_ref().and_then(|beside| {
            let is_it = |file: &&PathBuf| {
                open(file).is_some_and(|content| Mark::beside(beside).is_of(&content).unwrap_or(false))
            };
            self.rotated.iter().filter(is_it).filter_map(|file| date(file, &self.path)).max()
        });
        let is_after_rotations = |file: &Path| match (date(file, &self.path), &last_date) {
            _ if place.beside.is_none() => true,
            (Some(date), Some(last)) => date > *last,
            (Some(_), None) => is_modified_since(file, &place),
            (None, _) => false,
        };
        let is_copy =
            |file| open(file).zip(log.as_ref()).is_some_and(|(file, log)| backup::is_start_of(&file, log));
        let role = |file| match is_after_rotations(file) {
            _ if self.has_counter_at_end(file) => Role::Rotation,
            true if !is_rotated && !is_copy(file) => Role::Separate,
            false if self.has_usual_name(file) => Role::Rotation,
            _ => Role::Doubtful,
        };
        files.map(|file| role(file)).collect()
    }

    /// Returns whether the rotated files may have lines that were not sent. Blocks.
    pub(crate) fn has_rest(&self, known: &Known) -> bool {
        let Ok(Note::Place { place, .. }) = known.note.parse() else { return !self.rotated.is_empty() };
        self.rotated.iter().any(|file| is_modified_since(file, &place) || known.is_in(file))
    }

    /// The role of a file if nothing of the log was sent. All lines are sent once in either role.
    fn first_role(&self, file: &Path) -> Role {
        if self.path.exists() && self.has_usual_name(file) { Role::Doubtful } else { Role::Separate }
    }

    /// Returns whether the log may have been rotated since `place` was saved.
    fn is_rotated_since(&self, place: &Place, log: Option<&Content>) -> bool {
        let has_place = |content: &Content| place.is_in(content).unwrap_or(false);
        let is_in_rotated = || self.rotated.iter().filter_map(|file| open(file)).any(|file| has_place(&file));
        let Some(log) = log else { return is_in_rotated() };
        let is_untouched = place.file.is_of(log) && !is_modified_since(&self.path, place);
        if place.is_blank() {
            return !is_untouched && place.beside.is_some();
        }
        !has_place(log) || !is_untouched && is_in_rotated()
    }

    /// `app.log.1` and `app.log-20261219`, but not `app-20261219.log`.
    fn has_counter_at_end(&self, file: &Path) -> bool {
        rotation::name(file).starts_with(rotation::name(&self.path))
    }

    /// Returns whether files of such names are nearly always rotations: also `app-20261219.log` and `app.1.log`, but not `worker-1.log`
    /// or `orders-20261219.csv`.
    fn has_usual_name(&self, file: &Path) -> bool {
        let stem = rotation::name(&self.path).strip_suffix(b"log").filter(|stem| stem.ends_with(b"."));
        self.has_counter_at_end(file)
            || stem.is_some_and(|stem| {
                rotation::name(file).starts_with(stem) || !rotation::may_be_another(file, &self.path)
            })
    }
}

/// An unreadable file proves nothing here. It is reported when it is to be sent.
fn open(file: &Path) -> Option<Content> {
    Content::open(file, true).ok()
}

fn is_modified_since(file: &Path, place: &Place) -> bool {
    file.metadata().is_ok_and(|metadata| Version::of(&metadata).modified > place.modified)
}
