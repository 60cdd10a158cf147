//! Finds the lines of a log that another ledger has sent: before a move, under another source or address, or without notes.
//!
//! Equal content is not enough, since two programs may write the same lines. The file must also have the id or the exact time of the other
//! generation, or a related name.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};

use super::Follower;
use crate::disk::{Disk, SECOND, Time, is_since};
use crate::event::{Error, EventKind, Reason};
use crate::fs::content::Content;
use crate::ledger::{Generation, Key, Kind, Ledger, Location, Position, State, Twin};
use crate::log::{Context, Duty, Log};
use crate::mark::{Mark, hash_of_split};
use crate::names::{self, directory, name};
use crate::options::Identity;

/// Ledgers that are compared for equal content alone. A directory may have thousands of equal files.
const MAX_EQUAL: usize = 16;

/// A property by which a ledger can be found.
#[derive(Hash)]
enum Clue<'a> {
    File(u64),
    Content(Mark, Option<Time>),
    Path(&'a Path),
    InDirectory(u64, &'a [u8]),
}

#[derive(Debug, Default)]
pub(super) struct Index(BTreeSet<(u64, [u8; 16])>);

impl Clue<'_> {
    fn hashed(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::new().hash_one(self)
    }

    fn of(generation: &Generation) -> [Clue<'_>; 3] {
        let Generation { version, seen, .. } = *generation;
        [Clue::File(version.id), Clue::Content(seen, Some(version.modified)), Clue::Content(seen, None)]
    }
}

impl Index {
    fn insert(&mut self, clue: &Clue<'_>, key: Key) {
        self.0.insert((clue.hashed(), key.to_be_bytes()));
    }

    fn find(&self, clue: &Clue<'_>) -> impl Iterator<Item = Key> + use<'_> {
        let (hash, most) =
            (clue.hashed(), if matches!(clue, Clue::Content(..)) { MAX_EQUAL } else { usize::MAX });
        self.0
            .range((hash, [0; 16])..=(hash, [u8::MAX; 16]))
            .take(most)
            .map(|(_, key)| Key::from_be_bytes(*key))
    }

    pub(super) fn add(&mut self, key: Key, ledger: &Ledger) {
        let logs = names::logs_of(&ledger.path);
        let paths = logs
            .iter()
            .filter(|(_, it)| it.style == names::Style::Suffix || ledger.kind != Kind::Log)
            .map(|(log, _)| Clue::Path(log));
        let own = [Clue::Path(&ledger.path), Clue::InDirectory(ledger.directory, name(&ledger.path))];
        ledger
            .generations
            .iter()
            .flat_map(Clue::of)
            .chain(paths)
            .chain(own)
            .for_each(|clue| self.insert(&clue, key));
    }

    /// The same for a ledger of an earlier run, whose directory may have been replaced by a link.
    pub(super) fn add_saved(&mut self, disk: &dyn Disk, key: Key, ledger: &Ledger) {
        self.add(key, ledger);
        self.insert(&Clue::Path(&resolved(disk, &ledger.path)), key);
    }

    /// Enters the file that a new log has. Returns the logs that may have it too.
    pub(super) fn enter_file(&mut self, disk: &dyn Disk, key: Key, path: &Path, id: u64) -> Vec<Key> {
        let target = disk.resolve(path).unwrap_or_else(|_| path.to_owned());
        let clues = [Clue::File(id), Clue::Path(&target)];
        clues.iter().for_each(|clue| self.insert(clue, key));
        clues.iter().flat_map(|clue| self.find(clue)).collect()
    }

    pub(super) fn has_file(&self, id: u64) -> bool {
        self.find(&Clue::File(id)).next().is_some()
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(Key) -> bool) {
        self.0.retain(|(_, key)| is_kept(Key::from_be_bytes(*key)));
    }
}

fn resolved(disk: &dyn Disk, path: &Path) -> PathBuf {
    disk.resolve_dir(directory(path))
        .map_or_else(|_| path.to_owned(), |dir| dir.join(path.file_name().unwrap_or_default()))
}

/// Returns the paths that a log may have had before gzip or gunzip.
fn other_packing(path: &Path) -> PathBuf {
    names::unpacked(path).unwrap_or_else(|| {
        let mut packed = path.to_owned();
        packed.as_mut_os_string().push(".gz");
        packed
    })
}

/// Returns the logs from which the files of a ledger may have come: by a rotation, also into a directory below, by gzip, or as a copy.
fn origins(ledger: &Ledger) -> Vec<PathBuf> {
    let mut logs: Vec<PathBuf> = names::logs_of(&ledger.path).into_iter().map(|(log, _)| log).collect();
    let is_archive = ledger.generations.iter().all(|it| it.location != Location::Head);
    let archived = logs.iter().chain(is_archive.then_some(&ledger.path));
    let above: Vec<_> =
        archived.filter_map(|log| Some(log.parent()?.with_file_name(log.file_name()?))).collect();
    logs.extend(above.into_iter().chain([other_packing(&ledger.path)]).chain(names::copy_of(&ledger.path)));
    logs
}

/// The relation of another ledger's path to a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kin {
    None,
    Same,
    /// The log's files may have come from it.
    Origin,
    /// It is named like a rotation of the log.
    Rotation,
    /// Both are old rotations of one log, and may be backups of one file.
    Backup,
}

fn kin(disk: &dyn Disk, log: &Log, other: &Ledger) -> Kin {
    let own = &log.ledger;
    let path = resolved(disk, &other.path);
    let is_in_same_dir = own.directory != 0 && own.directory == other.directory;
    match own.kind {
        Kind::Added if log.terms.may_be_backup && names::is_rotation(&path, log.name()) => Kin::Backup,
        Kind::Added => Kin::None,
        // A source says by itself which paths are the same.
        _ if path == own.path && own.has_source && other.has_source => Kin::None,
        _ if path == own.path || is_in_same_dir && name(&path) == name(&own.path) => Kin::Same,
        _ if origins(own).contains(&path) => Kin::Origin,
        _ if path.parent() == own.path.parent() && names::Rotation::of(&path, &own.path).is_some() => {
            Kin::Rotation
        }
        _ => Kin::None,
    }
}

/// Returns true if a file begins with what was sent of a generation.
pub(crate) fn has_sent_part(content: &Content, generation: &Generation) -> bool {
    let is_unedited = || generation.checksum.is_none_or(|sum| content.checksum(sum.len) == Some(sum));
    match content.has(&generation.seen) {
        true => content.has(&generation.sent.mark) && is_unedited(),
        false => generation.sent.line > 1 && content.has(&generation.sent.mark),
    }
}

/// Returns true if a generation is still in its own file, and that is not the one with this id.
fn is_elsewhere(cx: &Context, generation: &Generation, id: u64) -> bool {
    let is_its = |file: Content| {
        file.file.stat().is_ok_and(|stat| stat.has_id(generation.version.id)) && file.has(&generation.seen)
    };
    id != generation.version.id
        && Content::open(&*cx.disk, &generation.path, cx.options.unpacks()).is_ok_and(is_its)
}

/// Returns true if a log such as `orders-20261219.csv` may be a rotation of `origin` from before the two files that a note names.
fn may_have_sent(origin: &Ledger, log: &Ledger) -> bool {
    let shape = |file: &Path| names::Rotation::of(file, &origin.path).map(|it| it.shape);
    origin.known_since > Some(log.written())
        && origin
            .generations
            .iter()
            .any(|it| it.location == Location::Rotated && it.has_file && shape(&it.path) == shape(&log.path))
}

/// Pairs the generations of two ledgers that are not paired yet. Sure evidence comes first, then names, from the oldest file on.
fn find_twins(cx: &Context, log: &Log, other: &Log, kin: Kin) -> Vec<Twin> {
    // A log that is truncated has had several generations under one id.
    let has_id = |ours: &Generation, theirs: &Generation| {
        ours.version.id == theirs.version.id
            && other
                .ledger
                .generations
                .iter()
                .rfind(|it| it.version.id == theirs.version.id)
                .is_some_and(|last| last.number == theirs.number)
    };
    let is_sure = |ours: &Generation, theirs: &Generation| {
        // Archives and builds give whole seconds to many files.
        let has_time =
            ours.version.modified == theirs.version.modified && ours.version.modified % SECOND != 0;
        has_time || has_id(ours, theirs) && ours.location != Location::Head
    };
    let is_likely = |ours: &Generation, theirs: &Generation| {
        let (is_head, is_later) =
            (ours.location == Location::Head, is_since(ours.version.modified, theirs.written));
        has_id(ours, theirs)
            || match kin {
                Kin::None => false,
                Kin::Same => is_later && !theirs.is_aside && (!is_head || theirs.location == Location::Head),
                Kin::Origin => is_later && (!theirs.is_aside || theirs.state != State::Done),
                // Each dated export may be copied to a fixed name.
                Kin::Rotation if is_head => {
                    ours.seen == theirs.seen
                        && !names::is_rotation(&other.ledger.path, &log.ledger.path)
                        && names::date(&other.ledger.path, &log.ledger.path).is_some()
                }
                Kin::Rotation => is_later,
                Kin::Backup => true,
            }
    };
    let mut twins: Vec<Twin> = log
        .ledger
        .twins
        .iter()
        .filter(|twin| twin.ledger == other.key && other.ledger.index(twin.theirs).is_some())
        .copied()
        .collect();
    let known = twins.len();
    for fits in [&is_sure as &dyn Fn(&Generation, &Generation) -> bool, &is_likely] {
        for theirs in other.ledger.generations.iter().filter(|it| it.seen.len > 0 && it.state != State::Copy)
        {
            let is_twin = |(at, ours): &(usize, &Generation)| {
                let may_be_copy =
                    kin == Kin::Backup || kin == Kin::Rotation && ours.location == Location::Head;
                ours.has_file
                    && fits(ours, theirs)
                    && twins.iter().all(|twin| twin.ours != ours.number && twin.theirs != theirs.number)
                    && log.content(cx, *at).is_ok_and(|content| has_sent_part(&content, theirs))
                    && (may_be_copy && is_likely(ours, theirs) || !is_elsewhere(cx, theirs, ours.version.id))
            };
            let ours = log.ledger.generations.iter().enumerate().find(is_twin);
            twins.extend(ours.map(|(_, ours)| Twin {
                ledger: other.key,
                theirs: theirs.number,
                ours: ours.number,
            }));
        }
    }
    twins.split_off(known)
}

impl Follower {
    /// Returns the ledgers that share a clue or a twin with a log, also unloaded ones.
    fn similar(&self, key: Key) -> BTreeSet<Key> {
        let ledger = &self.logs[&key].ledger;
        let (files, origins) =
            (ledger.generations.iter().filter(|it| it.has_file && it.seen.len > 0), origins(ledger));
        let paths = origins.iter().chain([&ledger.path]).map(|path| Clue::Path(path));
        let clues = files
            .flat_map(Clue::of)
            .chain(paths)
            .chain([Clue::InDirectory(ledger.directory, name(&ledger.path))]);
        clues
            .flat_map(|clue| self.index.find(&clue))
            .chain(ledger.twins.iter().map(|twin| twin.ledger))
            .collect()
    }

    /// Returns the other ledgers that may have files of a log.
    fn relatives(&self, key: Key) -> Vec<(Key, Kin)> {
        let (log, ledger, keys) = (&self.logs[&key], &self.logs[&key].ledger, self.similar(key));
        // Another run may be adding a rotation while its log is followed. Later files are new to the ledgers of other commands.
        let may_have = |other: &&Log| {
            other.key != key
                && (other.ledger.kind == Kind::Added) == (ledger.kind == Kind::Added)
                && (other.sends() || self.unannounced.contains(&key))
        };
        let others = keys.iter().filter_map(|other| self.logs.get(other).map(|log| &**log)).filter(may_have);
        others.map(|other| (other.key, kin(&*self.cx.disk, log, &other.ledger))).collect()
    }

    /// Has the other logs of this run give up the files that have moved to a changed one.
    pub(super) fn hand_over(&mut self) -> Result<(), Error> {
        for key in std::mem::take(&mut self.discovery.changed) {
            let Some(log) = self.logs.get(&key).filter(|log| log.sends()) else { continue };
            if log.sight.has_others {
                self.discovery.search_again();
            }
            for (other, kin) in self.relatives(key) {
                if self.logs[&other].sends() {
                    self.pair(key, other, kin)?;
                }
            }
        }
        Ok(())
    }

    fn pair(&mut self, key: Key, other: Key, kin: Kin) -> Result<(), Error> {
        let new = find_twins(&self.cx, &self.logs[&key], &self.logs[&other], kin);
        let Some(log) = self.logs.get_mut(&key) else { return Ok(()) };
        if !new.is_empty() {
            log.ledger.twins.extend(new);
            log.set_changed();
        }
        let is_here = |twin: &&Twin| {
            twin.ledger == other
                && log.ledger.index(twin.ours).is_some_and(|at| log.ledger.generations[at].is_in_place())
        };
        let taken: Vec<u64> = log.ledger.twins.iter().filter(is_here).map(|twin| twin.theirs).collect();
        if log.sends() && !taken.is_empty() && self.logs[&other].sends() {
            self.with(other, |other, cx| other.look(cx).map(|()| other.give_up(cx, &taken)))?;
        }
        Ok(())
    }

    /// Adds empty ledgers for the producers under which the channel may know a new log, in case this machine has none.
    fn add_aliases(&mut self, key: Key) {
        let (ledger, options) = (&self.logs[&key].ledger, &self.cx.options);
        let packed = names::unpacked(&ledger.path)
            .or_else(|| self.cx.inputs.is_named(&ledger.path).then(|| other_packing(&ledger.path)));
        let mut paths = Vec::from_iter(
            packed
                .filter(|path| !options.follows || names::unpacked(path).is_none())
                .filter(|path| options.unpacks() && !self.cx.disk.exists(path) && !self.has_ledger(path)),
        );
        // Earlier releases have given all machines without an id the same one.
        paths.extend((options.identity == Identity::Machine(String::new())).then(|| ledger.path.clone()));
        for path in paths {
            let producer = u128::from_be_bytes(options.identity.producer(&options.channel, &path, 0).0);
            let alias = Ledger { path, producer: Some(producer), ..Ledger::default() };
            self.index.add(producer, &alias);
            self.logs.entry(producer).or_insert_with(|| Box::new(Log::new(producer, alias, None)));
        }
    }

    /// Moves the generations of a log past the lines that their twins have sent. Returns false while that is not known.
    pub(super) fn adopt(&mut self, key: Key) -> Result<bool, Error> {
        if self.cx.options.from_start && !self.logs[&key].terms.has_appeared {
            return Ok(true);
        }
        if self.logs[&key].is_first_run
            && self.logs[&key].ledger.kind == Kind::Log
            && self.unannounced.contains(&key)
        {
            self.add_aliases(key);
        }
        if self.unannounced.contains(&key) {
            self.similar(key).into_iter().for_each(|other| self.load(other));
        }
        let (channel, mut relatives) = (self.logs[&key].ledger.channel, self.relatives(key));
        relatives.retain(|(other, _)| {
            self.logs[other].sends()
                || self.logs[other].ledger.channel.is_none_or(|theirs| Some(theirs) == channel)
        });
        for &(other, kin) in &relatives {
            self.pair(key, other, kin)?;
            let is_twin = self.logs[&key].ledger.twins.iter().any(|twin| twin.ledger == other);
            if (is_twin || kin != Kin::None) && self.ask(other) || is_twin && self.logs[&other].is_giving_up()
            {
                return Ok(false);
            }
        }
        let Some(mut log) = self.logs.remove(&key) else { return Ok(true) };
        for at in (0..log.ledger.generations.len()).rev() {
            self.adopt_generation(&mut log, at, &relatives);
        }
        let is_unknown = !log.ledger.has_records() && !log.is_ahead() && log.ledger.twins.is_empty();
        let mut origins = relatives
            .iter()
            .filter(|(_, kin)| is_unknown && *kin == Kin::Origin)
            .map(|(other, _)| &self.logs[other]);
        if let Some(origin) = origins.find(|other| other.sends() && may_have_sent(&other.ledger, &log.ledger))
        {
            self.cx.report(&log.ledger.path, EventKind::LeftOut(Reason::Stray(origin.ledger.path.clone())));
            log.terms.duty = Duty::None;
        }
        self.logs.insert(key, log);
        self.with(key, Log::look_if_needed).map(|_| true)
    }

    fn adopt_generation(&mut self, log: &mut Log, at: usize, relatives: &[(Key, Kin)]) {
        let (ours, split) = (&log.ledger.generations[at], hash_of_split(&self.cx.options.split));
        if !ours.has_file || ours.state == State::Copy || log.is_reading(at) {
            return;
        }
        let twin = |twin: &Twin| {
            let (other, (_, kin)) =
                (self.logs.get(&twin.ledger)?, relatives.iter().find(|(key, _)| *key == twin.ledger)?);
            Some((other, &other.ledger.generations[other.ledger.index(twin.theirs)?], *kin))
        };
        let twins: Vec<_> =
            log.ledger.twins.iter().filter(|twin| twin.ours == ours.number).filter_map(twin).collect();
        let lines = |it: &Generation| if it.is_sent_from_start() { it.sent_lines() } else { 0 };
        let is_untouched =
            lines(ours) == 0 && log.ledger.stretches.iter().all(|it| it.generation != ours.number);
        // A position that the twin has adopted may be this log's own, from before a restore.
        let counts = |other: &Log, it: &Generation| {
            let has_records = other.ledger.has_records() || it.ahead.records > 0 || lines(it) == 0;
            other.ledger.channel == log.ledger.channel
                && it.is_sent_from_start()
                && (it.sent.split == split || lines(it) == 0)
                && if it.sent.is_adopted { is_untouched } else { has_records }
        };
        let best = twins.iter().filter(|(other, it, _)| counts(other, it)).max_by_key(|(_, it, _)| lines(it));
        let Some(&(other, theirs, kin)) = best else {
            let was_left_out =
                ours.location != Location::Head && twins.iter().any(|(_, it, _)| it.state == State::LeftOut);
            if is_untouched && ours.state == State::Pending && was_left_out {
                log.ledger.generations[at].leave_out();
                log.set_changed();
            }
            return;
        };
        let is_restored =
            ours.sent.is_adopted && !log.is_ahead() && lines(theirs) < lines(ours) && other.is_restored;
        if lines(theirs) <= lines(ours) && !is_restored {
            return;
        }
        let is_moved = other.ledger.kind == Kind::Log
            && other.ledger.path != log.ledger.path
            && !self.cx.disk.exists(&other.ledger.path);
        let from = other.ledger.path.clone();
        let event = if is_moved {
            EventKind::Moved(from)
        } else {
            EventKind::SentBefore { other: from, lines: lines(theirs) }
        };
        log.report_once(&mut self.cx, event);
        log.jump(at, theirs);
        // The log has gone on from there since.
        if kin == Kin::Same || name(&other.ledger.path) == name(&log.ledger.path) {
            let later = log.ledger.generations[at..]
                .iter_mut()
                .filter(|it| it.state == State::LeftOut && log.is_first_run);
            later.for_each(|it| it.read_from(Position::default()));
        }
    }

    /// Returns another log of this run that has sent just the lines that a log has.
    pub(super) fn equal_log(&self, key: Key) -> Option<PathBuf> {
        let own = self.logs[&key]
            .ledger
            .generations
            .last()
            .filter(|it| it.seen.len > 0 && it.rows.as_ref().is_none_or(|rows| !rows.is_empty()))?;
        let others = self
            .index
            .find(&Clue::Content(own.seen, None))
            .filter(|other| *other != key)
            .filter_map(|other| self.logs.get(&other));
        let mut equal = others.filter(|other| {
            other.terms.duty == Duty::Send
                && other.ledger.generations.iter().any(|it| it.has_file && it.sent.mark == own.seen)
        });
        equal.next().map(|other| other.ledger.path.clone())
    }
}
