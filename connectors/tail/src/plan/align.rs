//! Aligns the files of a snapshot with the generations of a ledger, one to one and in order.
//!
//! A file can be a generation only if it has its hashes. Among such files the same id wins, then the same time, then the oldest. So rename, gzip,
//! copytruncate, new times and reused inodes need no rules of their own. A file after the last known one is new.

use std::cmp::Reverse;
use std::ops::Range;

use super::copies::{self, Truncation};
use super::order::{self, By};
use super::{Role, Scene};
use crate::disk::{MILLISECOND, MINUTE, SECOND, Time, between, is_since};
use crate::ledger::{Generation, Location, State};
use crate::mark::{Mark, prefixes};
use crate::names::{Style, name, unpacked};

/// The time that a rotation may take between two renames.
const RENAME_TIME: Time = 250 * MILLISECOND;

/// A copy may be so much older than the last line before the truncation: logrotate syncs it first.
pub(crate) const COPY_AGE: Time = MINUTE;

/// Files and generations are given by their indexes in the scene.
#[derive(Debug, Default)]
pub(crate) struct Alignment {
    /// The file of each generation.
    pub(crate) files: Vec<Option<usize>>,
    /// New generations, the oldest first. `None` stands for files that may have come and gone.
    pub(crate) new: Vec<Option<usize>>,
    /// Unknown files among those that the log has gone past.
    pub(crate) strays: Vec<usize>,
    /// Copies, each with its original.
    pub(crate) copies: Vec<(usize, usize)>,
    /// Files may have come and gone before this one, or it may be a later one with the lines of its generation.
    pub(crate) may_miss: Option<usize>,
    /// The log is taken as new, but may be this copy with more lines.
    pub(crate) may_repeat: Option<usize>,
}

/// Returns `None` while a rotation seems to be under way.
pub(crate) fn align(scene: &Scene<'_>) -> Option<Alignment> {
    let result = Alignment { files: vec![None; scene.generations.len()], ..Alignment::default() };
    let mut aligner =
        Aligner { scene, owners: vec![None; scene.files.len()], line: Vec::new(), by: By::Time, result };
    aligner.match_returned_log();
    aligner.match_by_id();
    aligner.match_by_time();
    aligner.line_up();
    aligner.check_truncation()?;
    aligner.match_by_content();
    aligner.find_new()?;
    aligner.match_the_rest();
    Some(aligner.result)
}

struct Aligner<'a> {
    scene: &'a Scene<'a>,
    /// The generation of each file.
    owners: Vec<Option<usize>>,
    /// The files that have a place in the order, the oldest first and the log last.
    line: Vec<usize>,
    by: By,
    result: Alignment,
}

impl<'a> Aligner<'a> {
    fn pair(&mut self, generation: usize, file: Option<usize>) {
        if let Some(file) = file {
            (self.owners[file], self.result.files[generation]) = (Some(generation), Some(file));
        }
    }

    /// Returns the generations without a file, the oldest first.
    fn unmatched(&self) -> Vec<(usize, &'a Generation)> {
        let can_have_file = |it: &Generation| it.state != State::Moved && it.location != Location::Unseen;
        let all = self.scene.generations.iter().enumerate();
        all.filter(|(at, it)| self.result.files[*at].is_none() && can_have_file(it)).collect()
    }

    fn free(&self) -> impl DoubleEndedIterator<Item = usize> {
        (0..self.owners.len()).filter(|file| self.owners[*file].is_none())
    }

    fn held(&self, generation: &Generation) -> Option<usize> {
        self.free().find(|file| {
            self.scene.files[*file].role == Role::Held(generation.number) && self.scene.has(*file, generation)
        })
    }

    /// gzip and editors put the log aside under a name that says so. A new file with its bytes is then the log again, and no successor.
    fn match_returned_log(&mut self) {
        let Scene { files, generations, contents, .. } = *self.scene;
        let (Some(head), Some(at)) = (self.scene.head(), generations.iter().rposition(|it| !it.is_blank()))
        else {
            return;
        };
        let (log, last) = (&files[head], &generations[at]);
        let own = files.iter().find(|it| it.stat.has_id(last.version.id) && !it.stat.is_deleted);
        let aside = own.map_or(&last.path, |own| &own.path);
        let is_saved = name(aside).strip_suffix(b"~") == Some(name(&log.path));
        let is_unpacked = unpacked(aside).as_ref() == Some(&log.path)
            && (log.stat.modified == last.version.modified
                || files.iter().all(|it| it.path != *aside)
                    && is_telling(contents.head(head), last.seen.len));
        if (is_saved || is_unpacked) && last.state.is_followed() && self.scene.has(head, last) {
            self.pair(at, Some(head));
        }
    }

    fn match_by_id(&mut self) {
        let (scene, mut ids) = (self.scene, Vec::new());
        for (at, generation) in self.unmatched().into_iter().rev() {
            // A log that is truncated has had several generations under one id.
            if ids.contains(&generation.version.id) {
                continue;
            }
            ids.push(generation.version.id);
            let is_it = |file: &usize| {
                let entry = &scene.files[*file];
                entry.stat.has_id(generation.version.id)
                    && match &entry.role {
                        Role::Held(_) => false,
                        // Copies may have been made of an empty log since, and come before its file.
                        Role::Rotated(name) if generation.location == Location::Head => {
                            !(generation.is_blank() && name.is_sure())
                        }
                        Role::Head => self.is_untruncated(generation, *file),
                        _ => true,
                    }
                    && scene.has(*file, generation)
            };
            let file = self.free().find(is_it);
            self.pair(at, file);
        }
    }

    /// Returns true if the log cannot have been truncated, provided that it has a generation's id and hashes.
    fn is_untruncated(&self, generation: &Generation, head: usize) -> bool {
        let stat = self.scene.files[head].stat;
        match generation.location {
            _ if generation.is_blank() => false,
            Location::Head if generation.is_aside => false,
            Location::Head => {
                (stat.modified, stat.size) == (generation.version.modified, generation.seen.len)
            }
            // It was renamed back.
            _ => generation.state.is_followed() && !generation.is_copied,
        }
    }

    /// gzip and `cp -p` keep the time of a file.
    fn match_by_time(&mut self) {
        let Scene { files, contents, .. } = *self.scene;
        let head = self.scene.head().map(|head| files[head].stat);
        for (at, generation) in self.unmatched().into_iter().filter(|(_, it)| it.seen.len > 0) {
            let (is_open, time) = (generation.location == Location::Head, generation.version.modified);
            if is_open && head.is_some_and(|head| head.has_id(generation.version.id)) {
                continue;
            }
            let is_it = |file: &usize| match files[*file].stat.modified {
                _ if files[*file].rotation().is_none() => false,
                modified if modified == time && !contents.is_opaque(*file) => {
                    self.scene.has(*file, generation)
                        && (!generation.is_measured || contents.len(*file) == generation.seen.len)
                }
                modified => {
                    (modified == time || !is_open && between(modified, time) < SECOND)
                        && contents.is_opaque(*file)
                }
            };
            let file = self.free().find(is_it);
            self.pair(at, file);
            // The open original can still be read.
            if file.is_some_and(|file| contents.is_opaque(file)) && generation.unsent() > 0 {
                self.pair(at, self.held(generation));
            }
        }
    }

    /// Puts the files in order, without backups and known strays.
    fn line_up(&mut self) {
        let Scene { files, generations, .. } = *self.scene;
        let backup = |file| Some((file, copies::original_of(self.scene, file, &self.owners)?));
        self.result.copies = self.free().filter_map(backup).collect();
        let is_in_order = |file: &usize| match self.owners[*file] {
            Some(at) => !generations[at].is_aside,
            None => self.result.copies.iter().all(|(copy, _)| copy != file),
        };
        let is_rotated = |file: &usize| files[*file].rotation().is_some_and(|it| it.style != Style::Packed);
        self.line = (0..files.len()).filter(is_rotated).filter(is_in_order).collect();
        self.by = order::sort(self.scene, &mut self.line, &self.owners);
        // A foreign note has replaced the generations that these were kept for.
        let is_orphan = |file: &usize| matches!(files[*file].role, Role::Held(of) if generations.iter().all(|it| it.number != of));
        self.line.extend((0..files.len()).filter(is_orphan).chain(self.scene.head()));
    }

    /// Takes the newest rotated file out of the order if it is a copy of the log, and that was not truncated.
    fn check_truncation(&mut self) -> Option<()> {
        let [.., copy, head] = self.line[..] else { return Some(()) };
        if Some(head) != self.scene.head() || self.owners[copy].or(self.owners[head]).is_some() {
            return Some(());
        }
        let is_only_in_head =
            |last: &Generation| self.free().filter(|file| self.scene.has(*file, last)).eq([head]);
        if self.result.files.last() == Some(&None)
            && self.scene.generations.last().is_some_and(is_only_in_head)
        {
            return Some(());
        }
        match copies::truncation(self.scene, copy, head) {
            Truncation::Done => {}
            Truncation::NotDone => {
                self.line.retain(|file| *file != copy);
                self.result.copies.push((copy, head));
            }
            Truncation::Soon => return None,
            Truncation::Unknown => self.result.may_repeat = Some(copy),
        }
        Some(())
    }

    /// Returns the part of the line between the files of the generations before and after the one at `at`.
    fn window(&self, at: usize) -> Range<usize> {
        let place = |file: &Option<usize>| self.line.iter().position(|other| Some(*other) == *file);
        let start = self.result.files[..at].iter().rev().find_map(place).map_or(0, |before| before + 1);
        let end = self.result.files[at..].iter().find_map(place).unwrap_or(self.line.len());
        start..end.max(start)
    }

    fn match_by_content(&mut self) {
        let scene = self.scene;
        let mut unmatched = self.unmatched();
        unmatched.retain(|(_, it)| !it.is_aside && it.seen.len > 0);
        // Rotations delete the oldest file first, so a generation after a known file is still there.
        let unanchored: Vec<usize> =
            unmatched.iter().map(|(at, _)| *at).filter(|at| self.window(*at).start == 0).collect();
        let has_new_archive = !unmatched.is_empty() && self.free().any(|file| scene.contents.is_gzip(file));
        let was_rotated = self.line.iter().any(|file| {
            self.owners[*file].is_none() && scene.files[*file].is_sure_rotation() && scene.is_fresh(*file)
        });
        let is_plain_rotation =
            scene.is_watched && unmatched.iter().all(|(_, it)| it.location == Location::Head);
        let is_likely_deleted = |at: usize, it: &Generation| {
            let may_be_packed = has_new_archive && unpacked(&it.path).is_none();
            unanchored.contains(&at)
                && (it.location == Location::Held || it.location == Location::Rotated && !may_be_packed)
        };
        // A file with a long generation may also begin with a short one, such as a header alone.
        unmatched.sort_by_key(|(at, it)| (Reverse(it.seen.len), is_likely_deleted(*at, it)));
        for (at, generation) in unmatched {
            let Some(file) = self.by_content(at) else { continue };
            let is_rival =
                |it: &Generation| it.number != generation.number && it.seen.len > 0 && scene.has(file, it);
            let repeats = || {
                !scene.has(file, generation)
                    || !is_telling(scene.contents.head(file), generation.seen.len)
                    || scene.generations.iter().any(is_rival)
                    || self.free().any(|other| {
                        other != file && self.line.contains(&other) && scene.has(other, generation)
                    })
            };
            if unanchored.contains(&at) && !is_plain_rotation && was_rotated && repeats() {
                self.result.may_miss = Some(file);
            }
            self.pair(at, Some(file));
        }
    }

    fn by_content(&self, at: usize) -> Option<usize> {
        let (scene, generation) = (self.scene, &self.scene.generations[at]);
        let was_later = |file: usize| {
            scene.generations[at + 1..].iter().any(|it| scene.files[file].stat.has_id(it.version.id))
        };
        let window = || {
            self.line[self.window(at)]
                .iter()
                .copied()
                .filter(|file| self.owners[*file].is_none() && !was_later(*file))
        };
        let is_likely = |file: &usize| {
            let entry = &scene.files[*file];
            match &entry.role {
                Role::Head => self.may_continue(at, *file),
                // Another export may have the same header.
                Role::Rotated(name) if !name.is_sure() => {
                    !entry.is_input && entry.stat.created.unwrap_or(entry.stat.modified) >= generation.written
                }
                _ => is_since(entry.stat.modified, generation.written),
            }
        };
        let is_packed_log =
            |file: &usize| scene.files[*file].rotation().is_some_and(|it| it.style == Style::Packed);
        let others = window()
            .filter(|file| scene.files[*file].role != Role::Head)
            .chain(self.free().filter(is_packed_log));
        let whole = window().filter(is_likely).chain(others).find(|file| scene.has(*file, generation));
        whole.or_else(|| window().find(|file| self.is_short_copy(generation, *file)))
    }

    /// Returns true if the log may be a generation or a later version of it, as an export or rsync renames one over it.
    fn may_continue(&self, at: usize, head: usize) -> bool {
        let Scene { generations, files, .. } = *self.scene;
        let was_renamed_over = |old: usize| {
            let (old, new) = (files[old].stat, files[head].stat);
            old.id == new.id || old.is_deleted && new.created.is_some_and(|created| created <= old.changed)
        };
        at + 1 == generations.len()
            && generations[at].location == Location::Head
            && self.held(&generations[at]).is_none_or(was_renamed_over)
    }

    /// Returns true if a file is the copy of a truncated log, and lacks the lines from between the copy and the truncation.
    fn is_short_copy(&self, generation: &Generation, file: usize) -> bool {
        let Scene { files, contents, .. } = *self.scene;
        let (id, seen) = (generation.version.id, generation.seen);
        let begins_alike = || match &generation.prefixes[..] {
            [] => contents.has(file, &Mark::new(seen.head_len, seen.head, seen.head)),
            known => known.starts_with(&prefixes(contents.head(file))),
        };
        generation.location == Location::Head
            && files.iter().any(|other| other.stat.has_id(id))
            && files[file].rotation().is_some_and(|it| it.is_sure() || !files[file].is_input)
            && !files[file].stat.has_id(id)
            && files[file].stat.modified >= generation.written.saturating_sub(COPY_AGE)
            && begins_alike()
            && (1..seen.len).contains(&contents.len(file))
    }

    fn find_new(&mut self) -> Option<()> {
        let (scene, last) = (self.scene, self.scene.generations.last());
        if scene.head().is_some_and(|head| self.owners[head].is_some()) {
            self.result.may_repeat = None;
            return Some(());
        }
        let start = self.window(scene.generations.len()).start;
        let is_anchored = start > 0 && self.by != By::Time;
        let is_after = |(place, file): &(usize, &usize)| match is_anchored {
            true => *place >= start,
            false => scene.is_fresh(**file) || scene.files[**file].rotation().is_none(),
        };
        let later = self.line.iter().enumerate().filter(is_after).map(|(_, file)| *file);
        let new: Vec<usize> =
            later.filter(|file| self.owners[*file].is_none() && self.may_be_new(*file)).collect();
        let has_rotated = new.iter().any(|file| scene.files[*file].rotation().is_some());
        let last_file = self.result.files.last().copied().flatten();
        let checks_gaps = !scene.is_watched && last.is_some() && (has_rotated || last_file.is_some());
        let has_unseen_lines = |file: &usize| {
            scene.files[*file].rotation().is_some_and(|it| it.is_sure() || !scene.is_watched)
                && scene.contents.len(*file) > 0
        };
        let mut before = is_anchored.then(|| self.line[start - 1]);
        // The loss of a generation that may have grown is reported when it ends.
        if new.iter().any(has_unseen_lines)
            && before.or(last_file).is_none()
            && last.is_some_and(|last| last.location != Location::Head || self.held(last).is_some())
        {
            self.result.new.push(None);
        }
        // Nothing tells whether a log that was empty or missing has had other files before the first new one.
        if let Some(last) = last.filter(|last| {
            (last.is_blank() || has_rotated && last.location != Location::Head)
                && last.version.id != 0
                && self.held(last).is_none()
        }) && !scene.is_watched
            && !scene.is_strict
            && start == 0
            && last_file.is_none()
            && self.result.new.is_empty()
        {
            self.result.may_miss =
                new.first().copied().filter(|first| !scene.files[*first].stat.has_id(last.version.id));
        }
        for file in new {
            if checks_gaps && before.is_some_and(|before| order::has_gap(scene.files, before, file, self.by))
            {
                if scene
                    .files
                    .iter()
                    .any(|it| it.rotation().is_some() && between(scene.now, it.stat.changed) < RENAME_TIME)
                {
                    return None;
                }
                self.result.new.push(None);
            }
            self.result.new.push(Some(file));
            before = Some(file);
        }
        Some(())
    }

    /// A file such as `worker-1.log` is a new generation only if the log is rotated to such names, or seems to be.
    fn may_be_new(&self, file: usize) -> bool {
        let Scene { files, generations, .. } = *self.scene;
        let Some(name) = files[file].rotation().filter(|it| !it.is_sure()) else { return true };
        let Some(last) = generations
            .last()
            .filter(|last| files.iter().all(|it| it.role != Role::Head || it.version() != last.version))
        else {
            return false;
        };
        let is_alike = |other: &usize| files[*other].rotation().is_some_and(|it| it.shape == name.shape);
        match files[file].is_input {
            true => self.scene.head().is_some() && self.result.files.iter().flatten().any(is_alike),
            false => {
                self.result.files.iter().flatten().any(is_alike)
                    || files[file].stat.created.is_none_or(|time| time >= last.written)
            }
        }
    }

    /// Matches what stands outside the order: open files, the log while it was empty, and files that were put back.
    fn match_the_rest(&mut self) {
        let scene = self.scene;
        let mut rest: Vec<usize> =
            self.free().filter(|file| scene.files[*file].rotation().is_some()).collect();
        rest.retain(|file| {
            !self.result.new.contains(&Some(*file)) && self.result.copies.iter().all(|(copy, _)| copy != file)
        });
        // A copy of the log may still become its rotation.
        if let Some(head) = scene.head() {
            let copies = rest.extract_if(.., |file| {
                !scene.files[*file].predates(&scene.files[head]) && scene.contents.is_start_of(*file, head)
            });
            self.result.copies.extend(copies.map(|copy| (copy, head)));
        }
        let mut unmatched = self.unmatched();
        unmatched.sort_by_key(|(_, it)| Reverse(it.seen.len));
        rest.sort_by_key(|file| scene.files[*file].stat.modified);
        for (at, generation) in unmatched {
            let is_it = |file: &usize| {
                // The log's own copy is here if the ledger has older files in a wrong order, as an imported one may.
                let is_its_copy = generation.location == Location::Head
                    && generation.state == State::Pending
                    && self.held(generation).is_none()
                    && is_since(scene.files[*file].stat.modified, generation.written)
                    && is_telling(scene.contents.head(*file), generation.seen.len);
                let may_be_longer = generation.state == State::Lost || !generation.is_measured || is_its_copy;
                let is_sure = scene.files[*file].is_sure_rotation();
                generation.seen.len > 0
                    && scene.has(*file, generation)
                    && (may_be_longer && is_sure || scene.contents.len(*file) == generation.seen.len)
            };
            let is_same_log = |head: &usize| {
                generation.is_blank()
                    && generation.state == State::Pending
                    && self.owners[*head].is_none()
                    && scene.files[*head].stat.has_id(generation.version.id)
            };
            let file = rest.iter().position(is_it).map(|found| rest.remove(found));
            self.pair(at, file.or_else(|| self.held(generation)).or(scene.head().filter(is_same_log)));
        }
        self.result.new.retain(|file| file.is_none_or(|file| self.owners[file].is_none()));
        // An empty file may be about to become a copy.
        for file in rest.into_iter().filter(|file| {
            (scene.contents.is_opaque(*file) || !scene.contents.head(*file).is_empty())
                && scene.files[*file].is_sure_rotation()
        }) {
            match self.result.files.iter().flatten().find(|known| {
                scene.contents.is_start_of(file, **known)
                    && scene.contents.len(file) < scene.contents.len(**known)
            }) {
                Some(original) => self.result.copies.push((file, *original)),
                None => self.result.strays.push(file),
            }
        }
    }
}

/// Returns true if the first `len` bytes of a file have two different lines. One alone may be a header.
fn is_telling(head: &[u8], len: u64) -> bool {
    let start = usize::try_from(len).ok().and_then(|len| head.get(..len)).unwrap_or(head);
    let newline = if head.contains(&b'\n') { b'\n' } else { b'\r' };
    let mut lines = start.split_inclusive(|byte| *byte == newline);
    lines.next().is_some_and(|first| lines.any(|line| !first.starts_with(line)))
}
