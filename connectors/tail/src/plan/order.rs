//! The order of a log's rotated files. Names tell it where they can, since `gzip -c`, `cp` and `touch` change times.

use std::cmp::Reverse;

use super::{Entry, Scene};
use crate::names::Counter;

/// Rotations are counted below this. A higher number in a name may be a time or a process id.
const MAX_COUNT: u64 = 100;

/// If the newest rotated file has a higher number than this, numbers most likely rise.
const MAX_FIRST: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum By {
    Time,
    Date,
    /// A newer file has a higher number.
    Rising,
    Falling,
}

/// Sorts rotated files, the oldest first. `owners` has the generation of each file of the scene, as far as that is known.
pub(super) fn sort(scene: &Scene<'_>, files: &mut [usize], owners: &[Option<usize>]) -> By {
    let counter = |file: &usize| scene.files[*file].rotation().map(|it| &it.counter);
    // `2026-12-19` and `20261219` cannot be compared.
    let width = |file: &usize| match counter(file) {
        Some(Counter::Date(date)) => date.first()?.checked_ilog10(),
        _ => None,
    };
    let time = |file: &usize| {
        owners[*file].map_or(scene.files[*file].stat.modified, |at| scene.generations[at].written)
    };
    files.sort_by_key(|file| {
        (time(file), scene.files[*file].stat.created, Reverse(scene.files[*file].number()))
    });
    if files.iter().all(|file| width(file).is_some() && width(file) == width(&files[0])) {
        files.sort_by_key(counter);
        return By::Date;
    }
    if files.iter().any(|file| scene.files[*file].number().is_none()) {
        return By::Time;
    }
    files.sort_by_key(counter);
    // Most rotations begin at 1, and never rename an `app.log.0` that an earlier tool has left.
    let (first, others) = (&scene.files[files[0]], &files[1..]);
    let has_stayed = owners[files[0]].is_some_and(|at| scene.generations[at].path == first.path);
    let is_oldest = others.iter().all(|file| time(file) >= time(&files[0]));
    let skipped = usize::from(first.number() == Some(0) && has_stayed && is_oldest);
    if rises(scene, &files[skipped..], owners) {
        return By::Rising;
    }
    files[skipped..].reverse();
    By::Falling
}

/// Returns true if newer files have higher numbers, which takes evidence. `files` are in the order of their numbers.
fn rises(scene: &Scene<'_>, files: &[usize], owners: &[Option<usize>]) -> bool {
    let unknown = || files.iter().copied().filter(|file| owners[*file].is_none());
    let mut known: Vec<(usize, usize)> =
        files.iter().filter_map(|file| Some((owners[*file]?, *file))).collect();
    if known.len() < 2 {
        for (at, generation) in scene.generations.iter().enumerate() {
            if !generation.is_aside
                && generation.seen.len > 0
                && !owners.contains(&Some(at))
                && let [file] = unknown().filter(|file| scene.has(*file, generation)).collect::<Vec<_>>()[..]
                && known.iter().all(|(_, other)| *other != file)
            {
                known.push((at, file));
            }
        }
    }
    known.sort_unstable();
    let number = |file: usize| scene.files[file].number().unwrap_or_default();
    let was_renumbered = |(at, file): &(usize, usize)| {
        let before = &scene.generations[*at];
        owners[*file].is_some() && before.number_in_name.is_some_and(|before| before < number(*file))
    };
    let is_later = |one: &Entry, next: &Entry| {
        let first_time = |it: &Entry| it.stat.created.unwrap_or(i64::MAX).min(it.stat.modified);
        one.stat.modified < next.stat.modified && first_time(one) <= first_time(next)
    };
    let past = || scene.generations.iter().filter(|it| it.seen.len > 0);
    let is_past_gone = known.is_empty()
        && past().next().is_some()
        && !past().any(|it| unknown().any(|file| scene.has(file, it)));
    match known[..] {
        _ if known.iter().any(was_renumbered) => false,
        // Falling numbers begin anew after each rotation. Rising ones do not, once a file is gone.
        [] if is_past_gone => files.first().is_some_and(|first| number(*first) > 1),
        [] => {
            files.len() > 1
                && files.is_sorted_by(|one, next| is_later(&scene.files[*one], &scene.files[*next]))
        }
        [(at, own)] => {
            let is_older = |file: usize| {
                scene.generations[..at].iter().any(|it| {
                    !it.is_aside
                        && it.seen.len > 0
                        && scene.has(file, it)
                        && scene.contents.len(file) == it.seen.len
                })
            };
            let first_new = unknown().find(|file| {
                *file != own && scene.is_fresh(*file) && (owners[own].is_some() || !is_older(*file))
            });
            first_new
                .is_some_and(|new| number(new) > number(own) && !has_gap(scene.files, own, new, By::Rising))
        }
        [.., (_, older), (_, newer)] => number(older) < number(newer),
    }
}

/// Returns true if a number is missing between two neighbours in the order. `newer` may be the log itself.
pub(super) fn has_gap(files: &[Entry], older: usize, newer: usize, by: By) -> bool {
    let mut between = match (by, files[older].number(), files[newer].number()) {
        (By::Rising, Some(older @ ..MAX_COUNT), Some(newer @ ..MAX_COUNT)) => older + 1..newer,
        (By::Falling, Some(older @ ..MAX_COUNT), Some(newer)) => newer + 1..older,
        (By::Falling, Some(older @ ..=MAX_FIRST), None) => 1..older,
        _ => return false,
    };
    between.any(|number| files.iter().all(|file| file.number() != Some(number)))
}
