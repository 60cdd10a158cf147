//! Copies of a log that somebody made by hand, and that are named like rotations: `cp app.log app.log.old`.
//!
//! Equal content does not prove a copy, since a job may write the same lines after each rotation. But a log is rotated to one kind of
//! name, so a file is a backup if its name is of another kind, and another file begins with all that it has.

use std::io::{self, Read};
use std::path::Path;

use super::Tail;
use super::rotation::{self, Neighbour};
use super::series::Series;
use crate::input::content::Content;

/// Bytes that are compared at a time.
const BLOCK: u64 = 64 << 10;
/// The [`kind`] of logrotate's names with `dateext`.
const DATED: &[u8] = b"-D";

impl Tail {
    /// Returns whether `file` is a backup of another rotated file, and says so.
    pub(super) fn skips_backup(&self, file: &Neighbour, content: &Content, series: &Series) -> bool {
        let log = rotation::real(&self.path);
        let Some(own) = kind(&file.path, &log) else { return false };
        // Of two equal files, one must stay.
        let rank = |file: &Neighbour| {
            let kind = kind(&file.path, &log).unwrap_or_default();
            (!is_numbered(&kind), kind != DATED, file.created, kind)
        };
        let is_original = |other: &&Neighbour| {
            kind(&other.path, &log).is_some_and(|kind| kind != own)
                && other.open(self.unpacks()).is_ok_and(|(original, _)| {
                    if rank(other) < rank(file) {
                        is_start_of(content, &original)
                    } else {
                        !is_numbered(&own) && has_grown_to(content, &original)
                    }
                })
        };
        let Some(original) = series.files.iter().find(is_original) else { return false };
        if self.backup.replace(Some(file.id)) != Some(file.id) {
            self.options.status.warn(not_sent(&file.path, &original.path));
        }
        true
    }

    /// Returns whether the current file is a backup of the `next` rotated one: the log was rotated while its backup was read.
    pub(super) fn is_at_backup_of(&self, next: &Content, path: &Path) -> bool {
        let log = rotation::real(&self.path);
        self.current.as_ref().filter(|current| !current.is_original && !current.is_log_truncated).is_some_and(
            |current| {
                let kinds = kind(&current.path, &log).zip(kind(path, &log));
                kinds.is_some_and(|(own, other)| own != other && !is_numbered(&own))
                    && is_start_of(&current.content, next)
            },
        )
    }

    /// Returns whether `log` was overwritten with the current file, as by `cp orders-20260101.csv orders.csv`. That is not done with a
    /// `.log`, which may have the same lines by itself.
    pub(super) fn is_copied_to(&self, log: &Content) -> bool {
        let name = rotation::name(&self.path);
        self.current.as_ref().is_some_and(|current| {
            let is_export = !name.ends_with(b".log")
                && !rotation::has_counter_at_end(&current.path, &self.path)
                && rotation::date(&current.path, &self.path).is_some();
            is_export
                && !current.is_original
                && log.len().ok() == Some(current.offset)
                && is_start_of(log, &current.content)
        })
    }

    /// Returns whether the current file is a backup of the log: that begins with all of it, and no rotation gives such names.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub(super) fn is_at_backup(&self) -> io::Result<bool> {
        let Some(current) = &self.current else { return Ok(false) };
        let log = rotation::real(&self.path);
        let Some(own) = kind(&current.path, &log) else { return Ok(false) };
        let is_in_log = || {
            Content::open(&log, self.unpacks())
                .is_ok_and(|log| current.may_be_copy_of(&log) && has_grown_to(&current.content, &log))
        };
        if is_numbered(&own) || self.history.is_new(&self.path) || !is_in_log() {
            return Ok(false);
        }
        let files = rotation::rotated(&self.path, &self.options.files)?;
        let is_earlier_backup = |file: &Neighbour| {
            file.open(self.unpacks()).is_ok_and(|(content, _)| has_grown_to(&content, &current.content))
        };
        let older = files.iter().filter(|file| file.modified < current.modified && !is_earlier_backup(file));
        let used: Vec<_> = older.filter_map(|file| kind(&file.path, &log)).collect();
        let is_used = |kind: &[u8]| used.iter().any(|used| used == kind);
        Ok(if own == DATED {
            !is_used(DATED) && !used.is_empty()
        } else {
            !is_used(&own) || used.iter().any(|kind| is_numbered(kind))
        })
    }
}

pub(super) fn not_sent(backup: &Path, original: &Path) -> String {
    format!(
        "{} counts as a copy of {}, which begins with all its lines: these are sent once, not from both files",
        backup.display(),
        original.display()
    )
}

/// Returns the part that a rotation has added to the name of `log`, with `N` for each short number and `D` for each long one: `.N`, `-N-N-N`, `.old`.
/// A dot follows if that stands before an extension.
fn kind(path: &Path, log: &Path) -> Option<Vec<u8>> {
    let counter = rotation::counter(rotation::without_packing(rotation::name(path)), rotation::name(log))?;
    let parts = counter.chunk_by(|a, b| a.is_ascii_digit() && b.is_ascii_digit());
    let letter = |part: &[u8]| match part {
        [other] if !other.is_ascii_digit() => *other,
        _ if part.len() < rotation::DATE => b'N',
        _ => b'D',
    };
    let is_at_end = rotation::without_packing(rotation::name(path)).ends_with(counter);
    Some(parts.map(letter).chain((!is_at_end).then_some(b'.')).collect())
}

/// Returns whether a [`kind`] is that of `app.log.1` or `app.1.log`.
fn is_numbered(kind: &[u8]) -> bool {
    matches!(kind, b".N" | b".N.")
}

/// Returns whether `whole` has all of `part`, and then more.
fn has_grown_to(part: &Content, whole: &Content) -> bool {
    part.len().ok() < whole.len().ok() && is_start_of(part, whole)
}

/// Returns whether `whole` begins with all of `part`, which is not empty. A file that cannot be read does not.
pub(super) fn is_start_of(part: &Content, whole: &Content) -> bool {
    let compare = || -> io::Result<bool> {
        if !(1..=whole.len()?).contains(&part.len()?) {
            return Ok(false);
        }
        let (mut part, mut whole) = (part.from(0)?, whole.from(0)?);
        loop {
            let (mut ours, mut theirs) = (Vec::new(), Vec::new());
            let count = part.by_ref().take(BLOCK).read_to_end(&mut ours)?;
            whole.by_ref().take(count as u64).read_to_end(&mut theirs)?;
            if count == 0 || ours != theirs {
                return Ok(count == 0);
            }
        }
    };
    compare().unwrap_or(false)
}
