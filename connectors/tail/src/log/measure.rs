//! Enters an alignment into a ledger, with the lengths and hashes of its files.

use std::path::Path;

use crate::disk::Time;
use crate::fs::probe::Probe;
use crate::ledger::{Generation, Ledger, Location, Position, State};
use crate::mark::{self, Ends, MAX_CHECKED, WINDOW};
use crate::names;
use crate::options::Options;
use crate::plan::align::Alignment;
use crate::plan::{Contents, Role, ending};

/// A mark covers all of a file up to this length.
const COVERED: u64 = 2 * WINDOW as u64;

pub(super) struct Gauge<'a> {
    pub(super) probe: &'a Probe<'a>,
    pub(super) options: &'a Options,
    pub(super) log: &'a Path,
    pub(super) limit: Option<u64>,
    pub(super) now: Time,
}

impl Gauge<'_> {
    /// Moves the generations to their files, and adds the new ones. Returns the file of each.
    pub(super) fn apply(&self, ledger: &mut Ledger, alignment: &Alignment) -> Vec<Option<usize>> {
        let mut files = alignment.files.clone();
        for (generation, file) in ledger.generations.iter_mut().zip(&files) {
            generation.has_file = false;
            file.iter().for_each(|file| self.place(generation, *file));
        }
        for file in &alignment.new {
            let before = ledger.generations.iter().rfind(|it| !it.is_blank());
            let mut new = self.generation(*file, before.map_or(Time::MIN, |it| it.written));
            // An export may have its earlier rows again, also if these were kept.
            let is_replaced =
                |it: &Generation| self.options.is_export(self.log) || new.was_head && !it.is_in_place();
            if before.is_some_and(|it| it.is_sent_from_start() && it.state != State::Moved && is_replaced(it))
            {
                new.repeats_until = u64::MAX;
            }
            ledger.push(new);
            files.push(*file);
        }
        for file in &alignment.strays {
            ledger.push(Generation {
                state: State::Stray,
                is_aside: true,
                ..self.generation(Some(*file), Time::MIN)
            });
            ledger.generations.rotate_right(1);
            files.insert(0, Some(*file));
        }
        // The log is the newest generation, also after copies were made while it was empty.
        if let Some(at) = ledger.generations.iter().position(Generation::is_head) {
            let head = &mut ledger.generations[at];
            head.is_aside = false;
            head.state = if head.state == State::Done { State::Pending } else { head.state };
            ledger.generations[at..].rotate_left(1);
            files[at..].rotate_left(1);
        }
        files
    }

    fn generation(&self, file: Option<usize>, after: Time) -> Generation {
        let mut new = Generation {
            number: self.now.cast_unsigned(),
            location: Location::Unseen,
            written: after,
            ..Generation::default()
        };
        if let Some(file) = file {
            self.place(&mut new, file);
            (new.seen, new.written) =
                (Ends::of(self.probe.head(file)).mark(), self.probe.snapshot.files[file].stat.modified);
            (new.was_head, new.filled_since) = (new.location != Location::Rotated, new.written.min(self.now));
        }
        new
    }

    fn place(&self, generation: &mut Generation, file: usize) {
        let files = &self.probe.snapshot.files;
        let (entry, head) = (&files[file], files.iter().find(|it| it.role == Role::Head));
        if !entry.stat.has_id(generation.version.id) && generation.location != Location::Rotated {
            let is_copy_of = |head: &crate::plan::Entry| {
                head.stat.has_id(generation.version.id)
                    || entry.stat.created.is_some() && !entry.predates(head) && !self.probe.is_gzip(file)
            };
            generation.is_copied = entry.rotation().is_some() && head.is_some_and(is_copy_of);
        }
        (generation.path, generation.number_in_name) = (entry.path.clone(), entry.number());
        (generation.location, generation.has_file) = (entry.location(), true);
        generation.was_rotated |= entry.rotation().is_some();
    }

    /// Returns the lines that were sent of the log, if these may have been edited.
    pub(super) fn measure_all(&self, ledger: &mut Ledger, files: &[Option<usize>]) -> Option<u64> {
        // Notes name the newest rotated file, with its length.
        let newest = ledger
            .generations
            .iter()
            .rposition(|it| it.location == Location::Rotated && !it.is_blank() && !it.is_aside);
        let mut edited = None;
        for (at, (generation, file)) in ledger.generations.iter_mut().zip(files).enumerate() {
            let Some(file) = *file else { continue };
            let version = self.probe.snapshot.files[file].version();
            let is_wanted = generation.is_read() || Some(at) == newest;
            if is_wanted
                || (version != generation.version || !generation.is_measured) && !self.probe.is_gzip(file)
            {
                edited = edited.or(self.may_be_edited(generation, file).then_some(generation.sent.line));
                self.measure(generation, file);
            } else if version != generation.version {
                (generation.version, generation.is_measured) = (version, false);
            }
        }
        let last = ledger.generations.iter().rposition(|it| it.has_file && !it.is_blank()).unwrap_or(0);
        ledger.generations[..last].iter_mut().for_each(|it| it.is_aside |= !it.has_file);
        edited
    }

    /// Returns true if the log was saved anew, and its mark may have missed a change.
    fn may_be_edited(&self, before: &Generation, file: usize) -> bool {
        let stat = self.probe.snapshot.files[file].stat;
        if !matches!(before.location, Location::Head | Location::Renamed)
            || stat.modified == before.version.modified
        {
            return false;
        }
        // A sensor may write the same value again.
        let is_value = (1..=2).contains(&before.sent.line)
            && stat.size == before.version.size
            && !self.options.is_export(self.log);
        match before.checksum {
            _ if before.sent.mark.len <= COVERED && !is_value => false,
            Some(checksum) => {
                !self.options.resends_edits(self.log) && !self.probe.has_checksum(file, checksum)
            }
            // A write sets the time before the length.
            None if stat.size == before.version.size => {
                self.probe.read(file, |it| it.file.stat()).is_ok_and(|now| now.size == stat.size)
            }
            None => !stat.has_id(before.version.id) && !names::is_log(self.log),
        }
    }

    pub(super) fn measure(&self, generation: &mut Generation, file: usize) {
        let (entry, options) = (&self.probe.snapshot.files[file], self.options);
        if generation.quiet_since == 0 {
            generation.quiet_since = entry.stat.modified.min(self.now);
        }
        if generation.is_measured && generation.version == entry.version() {
            return;
        }
        let (whole, obstacle) = self.probe.whole(file);
        (generation.version, generation.is_measured, generation.obstacle) =
            (entry.version(), true, obstacle.clone());
        if self.probe.is_opaque(file) {
            return;
        }
        let part = self
            .limit
            .filter(|limit| *limit < whole.len)
            .and_then(|limit| self.probe.read(file, |it| it.ends(limit)).ok());
        let ends = part.as_ref().unwrap_or(whole);
        if ends.len > generation.seen.len
            || generation.location == Location::Head
            || generation.written == Time::MIN
        {
            (generation.written, generation.quiet_since) =
                (entry.stat.modified, entry.stat.modified.min(self.now));
        }
        if generation.seen.len == 0 {
            generation.filled_since = generation.quiet_since;
        }
        (generation.seen, generation.longest) = (ends.mark(), generation.longest.max(ends.len));
        generation.prefixes =
            if generation.location == Location::Head { mark::prefixes(&ends.head) } else { Vec::new() };
        let is_checked = options.resends_edits(self.log) || !options.follows && !names::is_log(self.log);
        let has_checksum =
            is_checked && (COVERED + 1..=MAX_CHECKED).contains(&ends.len) && !self.probe.is_gzip(file);
        generation.checksum = has_checksum
            .then(|| self.probe.read(file, |it| Ok(it.checksum(ends.len))).ok().flatten())
            .flatten();
        if options.is_export(self.log) || names::is_json(self.log) {
            generation.rows = ending::sample(ends, self.log, options);
        }
        if generation.state == State::LeftOut && generation.skipped.is_none() {
            (generation.skipped, generation.sent) =
                (Some(ends.len), Position { mark: generation.seen, ..Position::default() });
        }
    }
}
