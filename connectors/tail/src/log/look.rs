//! Brings the ledger up to date with the files.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;

use netchan_formats::encoding;

use super::measure::Gauge;
use super::{Context, Duty, Log};
use crate::disk::{MILLISECOND, SECOND, Stat, Time, between};
use crate::event::{ErrorKind, EventKind, Reason};
use crate::fs::inputs::original_of;
use crate::fs::probe::Probe;
use crate::fs::snapshot::Snapshot;
use crate::ledger::{Generation, Kind, Ledger, Location, Obstacle, State, Version, legacy, store};
use crate::names::directory;
use crate::plan::align::{Alignment, align};
use crate::plan::{Contents, Entry, Role, Scene};

/// A log that was not looked at for this long may have been files that were not seen.
const PAUSE: Time = SECOND;

/// A file that cannot be read counts as being written, or as about to get its owner, until it has been unchanged for this long.
const SETTLE_TIME: Time = 1000 * MILLISECOND;

/// Nanoseconds between two comparisons of a checksum, for each byte that it covers.
const CHECK_TIME: u64 = 8;

impl Log {
    fn is_watched(&self, now: Time) -> bool {
        self.sight.time.is_some_and(|time| between(now, time) < PAUSE)
    }

    fn head(&self) -> Option<&Generation> {
        self.ledger.generations.last().filter(|last| last.is_head())
    }

    /// Looks at the log and its `depth` newest files, and at all others only if more has happened than that the log has grown.
    pub(crate) fn glance(&mut self, cx: &mut Context, depth: usize) -> Result<(), ErrorKind> {
        let (now, head) = (cx.disk.now(), cx.disk.stat(&self.ledger.path).ok());
        let is_unchanged = |it: &Generation| match it.location {
            Location::Head => true,
            Location::Held => false,
            _ => cx.disk.stat(&it.path).is_ok_and(|stat| Version::new(&stat, false) == it.version),
        };
        if self.sight.is_stale
            || !self.ledger.generations.iter().rev().take(depth).filter(|it| it.has_file).all(is_unchanged)
        {
            return self.look(cx);
        }
        let (known, listing) = (self.head(), self.sight.listing);
        let mut has_same_names = || {
            let dir = directory(known.map_or(&self.ledger.path, |known| &known.path));
            cx.listings.get(&*cx.disk, dir).is_ok_and(|now| now.serial == listing)
        };
        let is_done = match (head, known) {
            (Some(head), Some(known)) if Version::new(&head, true) == known.version => {
                self.held.is_empty() || has_same_names()
            }
            (Some(head), Some(known))
                if head.id == known.version.id && head.size > known.seen.len && !known.is_blank() =>
            {
                let pause = known.checksum.map_or(0, |sum| sum.len.saturating_mul(CHECK_TIME));
                if self.sight.time.is_some_and(|time| now.abs_diff(time) < pause) {
                    return Ok(());
                }
                known.state == State::Pending
                    && self.is_watched(now)
                    && has_same_names()
                    && self.grow(cx, head, now)?
            }
            (None, None) => has_same_names(),
            _ => false,
        };
        if !is_done {
            return self.look(cx);
        }
        self.sight.time = Some(now);
        Ok(())
    }

    /// Takes the new lines of the log. Returns false if it has changed in another way.
    fn grow(&mut self, cx: &mut Context, stat: Stat, now: Time) -> io::Result<bool> {
        let at = self.ledger.generations.len() - 1;
        let mut grown = self.ledger.generations[at].clone();
        let snapshot = Snapshot {
            files: vec![Entry { path: grown.path.clone(), stat, role: Role::Head, is_input: true }],
            ..Snapshot::default()
        };
        let probe = Probe::new(&*cx.disk, &snapshot, cx.options.unpacks());
        if probe.is_gzip(0)
            || probe.whole(0).1.is_some()
            || !self.scene(cx, &self.ledger, &probe, now).has(0, &grown)
        {
            return Ok(false);
        }
        self.gauge(cx, &probe, now).measure(&mut grown, 0);
        let is_valid = probe.is_valid()?;
        if is_valid {
            (self.ledger.generations[at], self.grown_at) = (grown, now);
            self.set_progress(at);
        }
        Ok(is_valid)
    }

    fn scene<'a>(&self, cx: &Context, ledger: &'a Ledger, probe: &'a Probe<'_>, now: Time) -> Scene<'a> {
        let (is_watched, is_strict) = (self.is_watched(now), cx.options.resends_edits(&ledger.path));
        Scene {
            generations: &ledger.generations,
            files: &probe.snapshot.files,
            contents: probe,
            now,
            is_watched,
            is_strict,
        }
    }

    fn gauge<'a>(&'a self, cx: &'a Context, probe: &'a Probe<'a>, now: Time) -> Gauge<'a> {
        Gauge { probe, options: &cx.options, log: &self.ledger.path, limit: self.terms.limit, now }
    }

    /// Aligns the ledger with a snapshot. The log stays stale if the files change meanwhile.
    pub(crate) fn look(&mut self, cx: &mut Context) -> Result<(), ErrorKind> {
        let now = cx.disk.now();
        let snapshot = cx.scanner().snapshot(&self.ledger, &self.held, self.sight.listing)?;
        let signature = BuildHasherDefault::<DefaultHasher>::new().hash_one(&snapshot.files);
        if self.sight.is_stale || signature != self.sight.signature {
            let was_stale = std::mem::replace(&mut self.sight.is_stale, true);
            let disk = std::sync::Arc::clone(&cx.disk);
            let probe = Probe::new(&*disk, &snapshot, cx.options.unpacks());
            if !self.realign(cx, &probe, now, was_stale)? {
                return Ok(());
            }
        }
        let sight = &mut self.sight;
        (sight.is_stale, sight.time, sight.signature, sight.listing) =
            (false, Some(now), signature, snapshot.listing.serial);
        Ok(())
    }

    /// Returns false if it is to be tried again.
    fn realign(
        &mut self,
        cx: &mut Context,
        probe: &Probe<'_>,
        now: Time,
        was_stale: bool,
    ) -> Result<bool, ErrorKind> {
        let (snapshot, mut ledger) = (probe.snapshot, self.ledger.clone());
        let is_young = |file: usize| between(now, snapshot.files[file].stat.changed) < SETTLE_TIME;
        let is_new_head = |file: &Entry| {
            file.role == Role::Head
                && ledger.generations.last().is_none_or(|last| last.version != file.version())
        };
        let head = snapshot.files.iter().position(is_new_head);
        // The log is measured first. A truncation during the alignment then shows afterwards.
        if head.is_some_and(|head| {
            is_young(head) && (was_stale && probe.is_gzip(head) || probe.whole(head).1.is_some())
        }) {
            return Ok(false);
        }
        let obstacle = head.and_then(|head| self.obstacle(cx, probe, head));

        // A file that has got lines before it was compressed is found by all of them.
        for (file, held) in snapshot.held.iter().filter(|(_, held)| !held.is_copy) {
            if let Some(at) = ledger.index(held.generation)
                && self.scene(cx, &ledger, probe, now).has(*file, &ledger.generations[at])
            {
                self.gauge(cx, probe, now).measure(&mut ledger.generations[at], *file);
            }
        }
        let Some(mut alignment) = align(&self.scene(cx, &ledger, probe, now)) else { return Ok(false) };
        if obstacle.is_some() {
            alignment.new.retain(|file| *file != head);
            alignment.files.iter_mut().for_each(|file| *file = file.filter(|file| Some(*file) != head));
        }
        if ledger.kind == Kind::Added {
            alignment.new.clear();
        }
        let mut before_start = self.sight.before_start;
        let is_fresh = self.saved.is_none() && ledger.generations.is_empty() && before_start.is_none();
        let gauge = self.gauge(cx, probe, now);
        let files = gauge.apply(&mut ledger, &alignment);
        if before_start.is_none() {
            let is_wanted = |file: &Entry| {
                file.role == Role::Head || self.terms.sends_rotated || file.is_input && !cx.options.follows
            };
            let is_first = |(it, file): (&Generation, &Option<usize>)| {
                !it.is_aside && file.is_some_and(|file| is_wanted(&snapshot.files[file]))
            };
            let first = ledger.generations.iter().zip(&files).position(is_first).unwrap_or(files.len());
            before_start =
                Some(ledger.generations[..first].iter().rfind(|it| !it.is_blank()).map(|it| it.number));
            if is_fresh {
                ledger.begin_at(first, false);
                ledger.generations.iter_mut().take(first + 1).for_each(|it| it.repeats_until = 0);
            }
        }
        let edited = gauge.measure_all(&mut ledger, &files);
        let is_unready = |(it, file): (&Generation, &Option<usize>)| {
            matches!(it.obstacle, Some(Obstacle::Damaged(_) | Obstacle::Denied(_)))
                && it.state == State::Pending
                && file.is_some_and(is_young)
        };
        let later = cx.scanner().snapshot(&self.ledger, &self.held, self.sight.listing)?;
        if !probe.is_valid()?
            || !snapshot.is_confirmed_by(&later)
            || ledger.generations.iter().zip(&files).any(is_unready)
        {
            return Ok(false);
        }

        self.report_obstacle(cx, obstacle)?;
        self.realign_held(&ledger, snapshot, &files);
        if head.is_some() {
            self.check_copy(cx, &mut ledger);
        }
        ledger.directory = if snapshot.listing.id == 0 { ledger.directory } else { snapshot.listing.id };
        ledger.prune();
        if self.saved.is_none() || store::encode(&ledger)? != store::encode(&self.ledger)? {
            self.set_changed();
        }
        if head.is_some() && self.has_looked() {
            self.grown_at = now;
        }
        edited.into_iter().for_each(|lines| cx.report(&ledger.path, EventKind::Edited(lines)));
        (self.ledger, self.sight.before_start, self.sight.has_changed) = (ledger, before_start, true);
        self.sight.has_others = files.iter().flatten().count() < snapshot.files.len();
        self.report_doubts(cx, &snapshot.files, &alignment);
        Ok(true)
    }

    /// Returns the reason why the file under the log's name cannot be sent as it is.
    fn obstacle(&self, cx: &Context, probe: &Probe<'_>, head: usize) -> Option<String> {
        let is_chosen = self.terms.duty != Duty::SendIfBegun
            && (!cx.options.follows || cx.inputs.is_named(&self.ledger.path));
        let is_refused = |kind: &encoding::Kind| {
            cx.options.needs_utf8 || !is_chosen && matches!(kind, encoding::Kind::Packed { .. })
        };
        let kind = encoding::Kind::of(probe.head(head))
            .filter(|kind| cx.options.split.is_text() && is_refused(kind));
        probe.whole(head).1.as_ref().map(Obstacle::text).or(kind.map(encoding::Kind::advice))
    }

    /// One file is not to hold up the others of a follower, unless that was started with its name.
    fn report_obstacle(&mut self, cx: &mut Context, obstacle: Option<String>) -> Result<(), ErrorKind> {
        let is_fatal =
            !cx.options.follows || self.sight.before_start.is_none() && cx.inputs.is_named(&self.ledger.path);
        match obstacle.clone().filter(|_| obstacle != self.sight.obstacle) {
            Some(why) if is_fatal => return Err(ErrorKind::Unreadable(why)),
            Some(why) => cx.report(&self.ledger.path, EventKind::LeftOut(Reason::Unreadable(why))),
            None => {}
        }
        self.sight.obstacle = obstacle;
        Ok(())
    }

    /// Leaves out a file such as `a (1).csv`, until it changes and its original lacks some of its lines.
    fn check_copy(&self, cx: &mut Context, ledger: &mut Ledger) {
        let is_unsent = !ledger.has_records() && self.reading.is_none() && !cx.inputs.is_named(&ledger.path);
        if let Some(last) =
            ledger.generations.last_mut().filter(|last| is_unsent && last.has_file && last.sent.mark.len == 0)
            && crate::names::copy_of(&ledger.path).is_some()
        {
            let was_copy = cx
                .store
                .as_ref()
                .is_some_and(|store| legacy::is_copy(store.legacy(), self.key, last.version));
            let is_copy = was_copy || original_of(&*cx.disk, &mut cx.listings, &ledger.path).is_some();
            last.state = if is_copy { State::Copy } else { State::Pending };
        }
    }

    fn report_doubts(&mut self, cx: &mut Context, files: &[Entry], alignment: &Alignment) {
        let (log, path) = (&self.ledger.path, |file: usize| files[file].path.clone());
        let copies: Vec<_> =
            alignment.copies.iter().map(|(copy, original)| (path(*copy), path(*original))).collect();
        if self.sends() {
            alignment.may_miss.into_iter().for_each(|file| cx.report(log, EventKind::MayMiss(path(file))));
            alignment
                .may_repeat
                .into_iter()
                .for_each(|file| cx.report(log, EventKind::MayRepeat(path(file))));
            // A run that does not follow adds or reports the strays that it was given, with its backlog.
            let follows = cx.options.follows;
            let is_reported =
                |stray: &&usize| self.sight.is_ledger_whole && (follows || !files[**stray].is_input);
            for stray in alignment.strays.iter().filter(is_reported) {
                cx.report(&path(*stray), EventKind::LeftOut(Reason::Stray(log.clone())));
            }
            for ((file, _), (copy, original)) in alignment.copies.iter().zip(&copies) {
                // A rotation that is watched truncates the log next.
                let may_be_rotation = self.is_watched(cx.disk.now())
                    && !self
                        .ledger
                        .generations
                        .iter()
                        .any(|it| it.path == *copy && it.seen.len == files[*file].stat.size)
                    && files[*file]
                        .rotation()
                        .is_some_and(|it| it.is_sure() && it.counter != crate::names::Counter::Unordered);
                if !may_be_rotation && self.sight.copies.iter().all(|(known, _)| known != copy) {
                    cx.report(copy, EventKind::LeftOut(Reason::Copy(original.clone())));
                }
            }
        }
        (self.sight.copies, self.sight.is_ledger_whole) = (copies, true);
    }
}
