//! Tells rotated files from files of their own among those given to `--resume`.
//!
//! Names alone cannot: `orders-20260101.csv` may be yesterday's `orders.csv`, or another export. The log's place in the channel shows
//! whether the log has been rotated, and a file that appears while it has not is no rotation.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use super::past::Mark;
use super::place::{Note, Place, has_row_within};
use super::rotation::{self, Name, date, has_counter_at_end, modified};
use super::{Known, Log, SentLog, backup, has_table_name};
use crate::input::content::Content;

/// A first run takes more files than this beside one log for its rotations: a command has only so many connections.
const MAX_SEPARATE: usize = 128;

/// The role of a file that is named like a rotation of a log.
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
    /// Returns the role of each of its rotated files, given what the channel knows of the log, and this machine's list. Blocks.
    pub(crate) fn roles(&self, known: &Known, sent: Option<&SentLog>) -> Vec<Role> {
        let files = self.rotated.iter();
        let place = match known.note.parse() {
            Ok(Note::Place { place, .. }) => place,
            _ if known.note.is_empty() => return files.map(|file| self.first_role(file)).collect(),
            _ => return vec![Role::Doubtful; files.len()],
        };
        let holder = files.clone().filter(|file| known.is_in(file)).min_by_key(|file| date(file, &self.path));
        let is_rotated = self.is_rotated_since(&place, holder.is_some());
        // Otherwise it only begins like the log, with the same header row.
        let holder = holder.filter(|_| is_rotated);
        // A file that was there before the first run is named too, though none of its lines was sent.
        let is_unrotated = |file: &Path| {
            place.beside.as_ref().is_none_or(|beside| beside.line == 0 && !self.has_usual_name(file))
        };
        let last = place.beside.as_ref().and_then(|beside| {
            let is_it = |file: &&PathBuf| {
                open(file).is_some_and(|content| Mark::beside(beside).is_of(&content).unwrap_or(false))
            };
            self.rotated.iter().filter(is_it).max_by_key(|file| date(file, &self.path))
        });
        let last_date = last.and_then(|last| date(last, &self.path));
        // A restore gives all files new times, and the log a new identity.
        let has_true_times =
            open(holder.unwrap_or(&self.path)).is_some_and(|file| place.file.is_surely_of(&file));
        let is_backfill = |file: &Path| {
            has_true_times
                && !self.has_usual_name(file)
                && last.is_some_and(|last| is_created_after(file, last))
        };
        let is_after_rotations = |file: &Path| match (date(file, &self.path), &last_date) {
            _ if is_unrotated(file) || is_backfill(file) => true,
            (Some(date), Some(last)) => date > *last,
            (Some(_), None) => is_modified_since(file, &place),
            (None, _) => false,
        };
        // No rotation lies between the last one that was sent and the file that has the place now.
        let is_between_rotations = |file: &Path| {
            let dates = date(file, &self.path).zip(holder.and_then(|holder| date(holder, &self.path)));
            (place.beside.is_none() || last_date.is_some()) && dates.is_some_and(|(own, next)| own < next)
        };
        let is_copy =
            |file| is_copy_of(file, &self.path) || holder.is_some_and(|holder| is_copy_of(file, holder));
        let is_unsent = |file| {
            date(file, &self.path).is_some()
                && !self.has_usual_name(file)
                && sent.is_some_and(|sent| sent.lacks(file))
        };
        let role = |file| match is_after_rotations(file) {
            _ if has_counter_at_end(file, &self.path) || is_archive(file) => Role::Rotation,
            true if (!is_rotated || is_between_rotations(file)) && !is_copy(file) => Role::Separate,
            false if self.has_usual_name(file) => Role::Rotation,
            _ if is_unsent(file) && !is_copy(file) => Role::Separate,
            _ => Role::Doubtful,
        };
        files.map(|file| role(file)).collect()
    }

    /// Sorts files that are named like its rotations, the oldest first.
    pub(crate) fn sort_by_age(&self, files: &mut [PathBuf]) {
        // Most rotations count up with age.
        files.sort_by_cached_key(|file| {
            (date(file, &self.path), modified(file), Reverse(Name::of(file, &self.path)))
        });
    }

    /// Returns whether both the names and the times of such files say that the oldest is first.
    pub(crate) fn is_surely_sorted(&self, files: &[PathBuf]) -> bool {
        files.is_sorted_by(|one, next| {
            let is_named_older = match (Name::of(one, &self.path), Name::of(next, &self.path)) {
                (Some(Name::Number(one)), Some(Name::Number(next))) => one > next,
                (Some(Name::Date(one)), Some(Name::Date(next))) => one < next,
                _ => false,
            };
            is_named_older && modified(one) <= modified(next)
        })
    }

    /// Returns whether the rotated files may have lines that were not sent. Blocks.
    pub(crate) fn has_rest(&self, known: &Known) -> bool {
        let Ok(Note::Place { place, .. }) = known.note.parse() else { return !self.rotated.is_empty() };
        self.rotated.iter().any(|file| is_modified_since(file, &place) || known.is_in(file))
    }

    /// Returns whether it is surely still the file that the last run read, so that this run reads no other. Blocks.
    pub(crate) fn is_unrotated(&self, known: &Known) -> bool {
        let Ok(Note::Place { place, .. }) = known.note.parse() else { return false };
        !self.is_rotated_since(&place, self.rotated.iter().any(|file| known.is_in(file)))
            && known.is_in(&self.path)
    }

    /// The role of a file if nothing of the log was sent. All lines are sent once in either role.
    fn first_role(&self, file: &Path) -> Role {
        let is_likely = || {
            self.rotated.len() > MAX_SEPARATE
                || self.has_usual_name(file)
                || is_archive(file)
                || is_copy_of(file, &self.path)
        };
        // `app.log.1` will be renamed, but it may also be given alone, from an archive.
        let will_be_renamed = || {
            matches!(Name::of(file, &self.path), Some(Name::Number(_)))
                && rotation::name(&self.path).ends_with(b".log")
                && rotation::rotated(&self.path, &self.rotated).is_ok_and(|not_given| not_given.is_empty())
        };
        let may_be_rotation = if self.path.exists() { is_likely() } else { will_be_renamed() };
        if may_be_rotation { Role::Doubtful } else { Role::Separate }
    }

    /// Returns whether the log may have been rotated since `place` was saved.
    fn is_rotated_since(&self, place: &Place, is_in_rotated: bool) -> bool {
        let Some(log) = open(&self.path) else { return is_in_rotated || place.is_blank() };
        let is_same_file = place.file.is_of(&log);
        let is_touched = !is_same_file || is_modified_since(&self.path, place);
        if place.is_blank() {
            let rotates = place.beside.is_some() || self.rotated.iter().any(|file| self.has_usual_name(file));
            return !is_same_file || is_touched && rotates;
        }
        !place.is_in(&log).unwrap_or(false) || is_touched && is_in_rotated
    }

    /// Returns whether files of such names are nearly always rotations: also `app-20261219.log` and `app.1.json`, but not `worker-1.log`
    /// or `orders-20261219.csv`.
    pub(crate) fn has_usual_name(&self, file: &Path) -> bool {
        let log = rotation::name(&self.path);
        let counter = rotation::counter(rotation::without_packing(rotation::name(file)), log);
        has_counter_at_end(file, &self.path)
            || match Name::of(file, &self.path) {
                Some(Name::Number(_)) => counter.is_some_and(|counter| counter.starts_with(b".")),
                _ => log.ends_with(b".log"),
            }
    }
}

/// Returns whether a file is compressed in a format that is not read, or stands beside the file that it was compressed from.
fn is_archive(file: &Path) -> bool {
    rotation::unpacked(file).is_some() && rotation::name_before_gzip(file).is_none()
}

/// Returns whether `file` was created later than `other`, and not by compressing an older file, whose time gzip keeps.
fn is_created_after(file: &Path, other: &Path) -> bool {
    let is_newer = modified(file) > modified(other);
    let is_younger =
        |(file, other): (Content, Content)| (is_newer || !file.is_gzip) && file.created > other.created;
    open(file).zip(open(other)).is_some_and(is_younger)
}

/// Returns whether `file` was made by `gzip -k` from one of `files`.
pub(crate) fn is_compressed_twin(file: &Path, files: &[PathBuf]) -> bool {
    rotation::unpacked(file).is_some_and(|plain| files.contains(&plain) && is_copy_of(file, &plain))
}

/// Returns whether `original` begins with all of `file`.
pub(crate) fn is_copy_of(file: &Path, original: &Path) -> bool {
    open(file).zip(open(original)).is_some_and(|(file, original)| backup::is_start_of(&file, &original))
}

/// The same, unless `file` is an export without rows: it has the header of all others.
pub(super) fn has_rows_of(file: &Path, original: &Path) -> bool {
    (!has_table_name(file) || open(file).is_some_and(|file| has_row_within(&file, u64::MAX)))
        && is_copy_of(file, original)
}

/// Returns whether `file` has other lines than `log`, and was created after the last change of that: no rotation has made it.
pub(crate) fn is_no_rotation(file: &Path, log: &Path) -> bool {
    // The log's time is read last, since a rotation may be under way.
    let is_newer = || {
        let file = file.metadata().ok().filter(|file| file.len() > 0)?;
        Some(file.created().ok()? > log.metadata().ok()?.modified().ok()?)
    };
    is_newer() == Some(true) && !is_copy_of(file, log) && is_newer() == Some(true)
}

/// An unreadable file proves nothing here. It is reported when it is to be sent.
fn open(file: &Path) -> Option<Content> {
    Content::open(file, true).ok()
}

fn is_modified_since(file: &Path, place: &Place) -> bool {
    modified(file) > Some(place.modified)
}
