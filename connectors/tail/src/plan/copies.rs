//! Tells a rotation from a copy whose original is still there.
//!
//! Equal content proves no copy, since a job may write the same lines after each rotation.

use super::Scene;
use crate::disk::{MILLISECOND, SECOND, Time, between};
use crate::names::{Rotation, Style};

/// The time within which a rotation truncates the log that it has copied.
const TRUNCATION_TIME: Time = 5 * SECOND;

/// A write sets the time of a file before its length.
const WRITE_TIME: Time = 100 * MILLISECOND;

/// The state of a log that begins with all of its newest rotated file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Truncation {
    /// It was truncated, and has got the same lines again.
    Done,
    NotDone,
    /// The next scans may tell.
    Soon,
    Unknown,
}

pub(super) fn truncation(scene: &Scene<'_>, copy: usize, head: usize) -> Truncation {
    let (file, log, last) = (&scene.files[copy], &scene.files[head], scene.generations.last());
    if file.predates(log) || scene.contents.is_gzip(copy) || !scene.contents.is_start_of(copy, head) {
        return Truncation::Done;
    }
    let (is_first_look, file, log) = (last.is_none() && !file.is_input, file.stat, log.stat);
    let is_same_log = last.is_none_or(|last| log.has_id(last.version.id));
    let is_rewritten = last.is_some_and(|last| is_same_log && last.seen.len == log.size);
    if log.size == file.size && (is_rewritten || log.modified > file.modified) {
        if between(scene.now, log.modified) < WRITE_TIME { Truncation::Soon } else { Truncation::Done }
    } else if is_same_log && log.modified <= file.modified.min(file.created.unwrap_or(Time::MAX))
        || scene.is_watched
        || is_first_look
    {
        Truncation::NotDone
    } else if between(scene.now, file.modified) < TRUNCATION_TIME {
        Truncation::Soon
    } else {
        Truncation::Unknown
    }
}

/// Returns the original of a backup such as `app.log.old`: a file that begins with all of it, and whose name is more likely that of the log's own files.
pub(super) fn original_of(scene: &Scene<'_>, backup: usize, owners: &[Option<usize>]) -> Option<usize> {
    let (file, name) = (&scene.files[backup], scene.files[backup].rotation()?);
    let is_alike = |other: &Rotation| {
        (other.style, &other.shape, other.has_ending) == (name.style, &name.shape, name.has_ending)
    };
    let is_rotation = |other: usize| owners[other].is_some_and(|at| !scene.generations[at].is_aside);
    let used: Vec<_> =
        (0..owners.len()).filter(|it| is_rotation(*it)).filter_map(|it| scene.files[it].rotation()).collect();
    let is_used = used.iter().any(|other| is_alike(other));
    let is_numbered = |it: &Rotation| it.shape == b".N";
    let is_of_logrotate =
        name.shape == b"-D" && name.style == Style::Suffix && !name.has_ending && used.is_empty();
    if name.is_sure() && (is_numbered(name) || is_used) {
        return None;
    }
    (0..owners.len()).find(|&other| {
        let is_longer = || scene.contents.len(other) > scene.contents.len(backup);
        let has_all = || scene.contents.is_start_of(backup, other);
        match scene.files[other].rotation() {
            // Of two equal files, one must stay.
            Some(its) => {
                !is_alike(its)
                    && has_all()
                    && (is_numbered(its)
                        || is_rotation(other)
                        || is_longer()
                        || scene.files[other].predates(file))
            }
            None if Some(other) != scene.head() => false,
            // Each dated export may be copied to a fixed name.
            None if !name.is_sure() => has_all() && (!file.predates(&scene.files[other]) || !is_longer()),
            None => {
                !is_of_logrotate
                    && !file.predates(&scene.files[other])
                    && !scene.contents.is_gzip(backup)
                    && has_all()
                    && (is_longer() || scene.files[other].stat.modified <= file.stat.modified)
            }
        }
    })
}
