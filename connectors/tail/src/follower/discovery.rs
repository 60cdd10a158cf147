//! Finds the files of the inputs, at the start and as they appear, and puts their logs in order.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::Follower;
use super::drain::Phase;
use super::grouping::Candidate;
use super::turns::MAX_OPEN;
use crate::disk::{MILLISECOND, MINUTE, SECOND, Stat, Time, between};
use crate::event::{Error, ErrorKind, EventKind, Reason};
use crate::fs::inputs::{Input, Pattern};
use crate::fs::listing::Listing;
use crate::ledger::store;
use crate::ledger::{Key, Kind, Location, legacy};
use crate::log::{Duty, Log, Terms};
use crate::names::{self, directory};
use crate::options::Identity;

/// The time between two searches, and the time that each input or directory adds to it.
const INTERVAL: Time = 450 * MILLISECOND;
const INTERVAL_EACH: Time = 2 * MILLISECOND;

/// Files with times this close may have been copied together, in any order.
const SAME_TIME: Time = 2 * SECOND;

/// The time that a writer has to rename a file that it has finished, and given an old time.
const RENAME_TIME: Time = 6 * SECOND;

#[derive(Debug, Default)]
pub(super) struct Discovery {
    /// `None` during the first search.
    pub(super) searched_at: Option<Time>,
    /// The serials of the listings at the last search. Empty if the next one is needed anyway.
    serials: Vec<u64>,
    /// The logs whose files have changed since the last scan.
    pub(super) changed: BTreeSet<Key>,
    /// The files of the last search that are no logs. One becomes a log when it is there the second time.
    sighted: BTreeSet<PathBuf>,
    /// Those that were there for the first time, and had content.
    fresh: Vec<(PathBuf, u64)>,
    mentioned: BTreeSet<PathBuf>,
    /// The first file at each excluded path. It stays open, whichever name it gets.
    excluded: BTreeMap<usize, Stat>,
    /// The paths from which an earlier release has derived the producers of renamed logs.
    pub(super) renamed: BTreeMap<PathBuf, PathBuf>,
}

impl Discovery {
    pub(super) fn search_again(&mut self) {
        self.serials.clear();
    }
}

impl Follower {
    pub(super) fn start(&mut self) -> Result<(), Error> {
        self.logs.iter().for_each(|(key, log)| self.index.add_saved(&*self.cx.disk, *key, &log.ledger));
        let (mut dirs, mut patterns) = (BTreeSet::new(), Vec::new());
        for input in &self.cx.inputs.all {
            match input {
                Input::File(file) | Input::DatedLink { target: file, .. } => {
                    dirs.insert(directory(file).join(""))
                }
                Input::Pattern(pattern) => {
                    patterns.push(self.cx.options.key(&pattern.path()));
                    dirs.insert(pattern.dir.join(""))
                }
            };
        }
        if let Some(store) = &self.cx.store {
            let lists = dirs.iter().map(|dir| self.cx.options.key(dir)).chain(patterns.iter().copied());
            self.discovery.renamed = lists.flat_map(|key| legacy::renamed(store.legacy(), key)).collect();
            patterns.retain(|key| store.followed_since(*key).is_none());
        }
        let candidates = self.candidates()?;
        let mut keys = self.group(candidates)?;
        if self.cx.options.follows {
            self.sort(&mut keys, patterns.is_empty() && !self.cx.options.from_start);
            if keys.is_empty() {
                self.cx
                    .options
                    .inputs
                    .clone()
                    .iter()
                    .for_each(|input| self.cx.report(input, EventKind::Empty));
            }
        }
        keys.extend(self.revive(&dirs)?);
        self.hand_over()?;
        for (at, key) in keys.into_iter().enumerate() {
            let is_urgent =
                !self.cx.options.follows || at < MAX_OPEN || self.logs[&key].has_work(&self.cx.options);
            if is_urgent { self.enqueue(key) } else { self.unchecked.push_back(key) }
        }
        self.discovery.searched_at = Some(self.cx.disk.now());
        self.tidy();
        if self.cx.options.follows {
            self.hold(true);
            // If this fails, so does saving the ledgers, which is reported.
            let _ = self
                .cx
                .store
                .iter()
                .try_for_each(|store| patterns.iter().try_for_each(|key| store.set_followed(*key)));
        } else if self.cx.options.identity != Identity::Local {
            let unreached = self
                .logs
                .values_mut()
                .filter(|log| log.terms.duty == Duty::Send && log.ledger.channel.is_none());
            unreached.take(MAX_OPEN).for_each(|log| log.save(&mut self.cx));
        }
        Ok(())
    }

    /// Sorts the logs of directories, which are in the order of their names, as a running follower would have met them.
    fn sort(&self, keys: &mut [Key], is_later_run: bool) {
        let ledger = |key: &Key| &self.logs[key].ledger;
        keys.sort_by_key(|key| !self.cx.inputs.is_named(&ledger(key).path));
        let named = keys.partition_point(|key| self.cx.inputs.is_named(&ledger(key).path));
        // Numbered or dated names are believed.
        let letters =
            |key: &Key| ledger(key).path.to_string_lossy().replace(|c: char| c.is_ascii_digit(), "");
        let misleads = |pair: &[Key]| {
            ledger(&pair[0]).written().saturating_sub(ledger(&pair[1]).written()) > SAME_TIME
                && letters(&pair[0]) != letters(&pair[1])
        };
        if is_later_run || keys[named..].windows(2).any(misleads) {
            // The time of a file that has only grown is that of its last line, not of its next one.
            let is_begun =
                |key: &Key| ledger(key).current().is_some_and(|at| ledger(key).generations[at].is_in_place());
            keys[named..].sort_by_cached_key(|key| (!is_begun(key), ledger(key).written()));
        }
        keys.sort_by_key(|key| ledger(key).generations.is_empty());
    }

    /// Takes up the logs of earlier runs that the inputs no longer give: they may have unsent lines, or the channel may have lost some.
    fn revive(&mut self, dirs: &BTreeSet<PathBuf>) -> Result<Vec<Key>, Error> {
        let (disk, options) = (&*self.cx.disk, &self.cx.options);
        let is_ours = |log: &&Log| {
            let ledger = &log.ledger;
            let dir = directory(&ledger.path);
            let is_given = match options.follows {
                true if options.command.is_some() && ledger.command == options.command => {
                    !self.cx.inputs.has(&ledger.path) || !disk.exists(&ledger.path)
                }
                true => self.cx.inputs.has(&ledger.path) && !disk.exists(&ledger.path),
                false => dirs.contains(dir) && !options.seals && store::is_gone(disk, ledger),
            };
            is_given
                && ledger.kind == Kind::Log
                && self.key_of(&ledger.path) == log.key
                && disk.resolve_dir(dir).is_ok_and(|now| now == dir)
        };
        let unused = self
            .logs
            .values()
            .map(|log| &**log)
            .filter(|log| log.terms.duty == Duty::None && !self.cx.heads.contains_key(&log.ledger.path));
        let mut found: Vec<_> =
            unused.filter(is_ours).map(|log| (log.ledger.written(), log.ledger.path.clone())).collect();
        found.retain(|(_, path)| {
            !names::logs_of(path).iter().any(|(log, it)| it.is_sure() && self.cx.heads.contains_key(log))
        });
        found.sort_unstable();
        let mut keys = Vec::new();
        for (_, path) in found.split_off(found.len().saturating_sub(MAX_OPEN)) {
            let Some(key) = self.activate(&path, Terms { duty: Duty::Send, ..Terms::default() })? else {
                continue;
            };
            self.with(key, |log, cx| {
                log.look(cx)?;
                // Its rotated files were not given.
                if !cx.options.follows
                    && (!log.sends()
                        || log
                            .ledger
                            .generations
                            .iter()
                            .any(|it| it.has_file && it.location != Location::Held))
                {
                    log.terms.duty = Duty::None;
                }
                Ok(())
            })?;
            keys.push(key);
        }
        Ok(keys)
    }

    /// Searches for new logs, if that is due. During a drain it always is.
    pub(super) fn discover(&mut self) -> Result<(), Error> {
        let now = self.cx.disk.now();
        let interval = INTERVAL + INTERVAL_EACH * Time::try_from(self.discovery.serials.len()).unwrap_or(0);
        let is_recent = self.discovery.searched_at.is_some_and(|time| between(now, time) < interval);
        if is_recent && self.phase == Phase::Running { Ok(()) } else { self.search() }
    }

    pub(super) fn search(&mut self) -> Result<(), Error> {
        let now = self.cx.disk.now();
        self.discovery.searched_at = Some(now);
        for at in 0..self.cx.options.inputs.len() {
            // A link may be missing for a moment while it is replaced.
            if self.cx.disk.exists(&self.cx.options.inputs[at])
                || names::name(&self.cx.options.inputs[at]).contains(&b'*')
            {
                let _ = self.cx.inputs.resolve(&*self.cx.disk, &self.cx.options, at);
            }
        }
        let candidates = self.candidates()?;
        self.group(candidates)?.into_iter().for_each(|key| self.enqueue(key));
        self.cx.listings.forget_unused(now);
        Ok(())
    }

    /// Returns the files of the inputs that are no logs yet, in the order of the inputs. Returns none if nothing has changed.
    fn candidates(&mut self) -> Result<Vec<Candidate>, Error> {
        let (inputs, cx) = (self.cx.inputs.all.clone(), &mut self.cx);
        let list = |input: &Input| {
            if let Input::Pattern(it) = input {
                it.directories(&*cx.disk, &mut cx.listings)
            } else {
                Vec::new()
            }
        };
        let listed: Vec<_> = inputs.iter().map(list).collect();
        let serials = listed.iter().flatten().map(|(_, listing)| listing.as_ref().map_or(0, |it| it.serial));
        let serials: Vec<u64> = serials.chain(inputs.iter().map(|_| 0)).collect();
        if std::mem::replace(&mut self.discovery.serials, serials) == self.discovery.serials {
            return Ok(Vec::new());
        }
        for (at, path) in cx.options.excluded.iter().enumerate() {
            if let Ok(stat) = cx.disk.stat(path) {
                self.discovery.excluded.entry(at).or_insert(stat);
            }
        }
        self.discovery.mentioned.retain(|path| cx.disk.exists(path));
        let mut found = Vec::new();
        for (input, dirs) in inputs.into_iter().zip(listed) {
            match input {
                Input::File(path) => found.push(Candidate::new(path)),
                Input::DatedLink { link, target } => found.extend(self.targets(&link, target)),
                Input::Pattern(pattern) => {
                    let before = found.len();
                    for (dir, listing) in dirs {
                        match listing {
                            Ok(listing) => found.extend(self.files_in(&pattern, &dir, &listing)),
                            Err(error) if dir == pattern.dir => return Err(Error::new(&dir, error)),
                            Err(error) => {
                                self.mention(&dir, Reason::Unreadable(ErrorKind::Io(error).to_string()))
                            }
                        }
                    }
                    if found.len() == before && !self.cx.options.follows {
                        return Err(Error::new(&pattern.dir, ErrorKind::EmptyDirectory));
                    }
                }
            }
        }
        found.retain(|it| !self.cx.heads.contains_key(&it.path));
        if self.discovery.searched_at.is_some() {
            self.keep_sighted(&mut found);
        }
        Ok(found)
    }

    fn files_in(&mut self, pattern: &Pattern, dir: &Path, listing: &Listing) -> Vec<Candidate> {
        let (now, follows) = (self.cx.disk.now(), self.cx.options.follows);
        let since = self
            .cx
            .store
            .as_ref()
            .and_then(|store| store.followed_since(self.cx.options.key(&pattern.path())));
        let mut found = Vec::new();
        for mut path in listing.entries.iter().map(|entry| dir.join(&entry.name)) {
            // It may have been compressed while no follower ran.
            let plain = names::unpacked(&path)
                .filter(|_| !pattern.matches(&path) && names::name(&path).ends_with(b".gz"));
            if self.cx.heads.contains_key(&path) || !pattern.matches(plain.as_ref().unwrap_or(&path)) {
                continue;
            }
            let Ok(stat) = self.cx.disk.stat(&path) else { continue };
            let is_abandoned =
                between(now, stat.modified) >= MINUTE && between(now, stat.changed) >= RENAME_TIME;
            let is_old_archive = plain.is_some()
                && since.is_none_or(|since| stat.modified <= since)
                && !self.has_ledger(&path);
            let target = self.cx.disk.resolve(&path).unwrap_or_else(|_| path.clone());
            let is_second_name = follows
                && target != path
                && names::date(&target, &path).is_none()
                && self.cx.inputs.has(&target);
            match pattern.skips(&path, stat.is_dir) {
                Some(Reason::Temporary) if follows && !is_abandoned => self.discovery.search_again(),
                Some(reason) => self.mention(&path, reason),
                None if !stat.is_file || is_old_archive || is_second_name => {}
                None if self.discovery.excluded.values().any(|own| own.is_same_file(&stat)) => {}
                None => {
                    if !follows {
                        path = target;
                    }
                    let sends_rotated = follows && (since.is_some() || self.discovery.searched_at.is_some());
                    found.push(Candidate { sends_rotated, ..Candidate::new(path) });
                }
            }
        }
        found
    }

    /// Returns the files that a link such as `app.log -> app-20261219.log` has pointed to, from the last one that has a ledger.
    fn targets(&mut self, link: &Path, target: PathBuf) -> Vec<Candidate> {
        // A file can be read without the right to list its directory.
        let listing = self.cx.listings.get(&*self.cx.disk, directory(&target)).unwrap_or_default();
        let (newest, options) = (names::date(&target, link).unwrap_or_default(), &self.cx.options);
        let dated = listing
            .entries
            .iter()
            .map(|entry| target.with_file_name(&entry.name))
            .filter_map(|file| Some((names::date(&file, link)?, file)));
        // `app.log.20261219.1` is no target beside `app.log.20261220`, but a rotated file of one.
        let mut earlier: Vec<_> =
            dated.filter(|(date, _)| date.len() == newest.len() && *date < newest).collect();
        earlier.sort_unstable();
        earlier.dedup_by(|(next, _), (date, _)| next == date);
        let is_begun = |file: &Path| {
            let mut names = [file.to_owned()].into_iter().chain(names::unpacked(file));
            names.any(|name| {
                self.logs.get(&self.key_of(&name)).is_some_and(|log| log.ledger.current().is_some())
            })
        };
        let count = match earlier.iter().rev().position(|(_, file)| is_begun(file)) {
            _ if options.from_start || !options.unpacks() => 0,
            // The last one may have got late lines.
            _ if is_begun(&target) => 1,
            Some(last) => {
                self.begun_links.insert(link.to_owned());
                last + 1
            }
            None => MAX_OPEN,
        };
        let earlier = earlier
            .into_iter()
            .rev()
            .take(count)
            .map(|(_, file)| file)
            .take_while(|file| !self.cx.inputs.has(file));
        let files = [(target, Duty::Send)].into_iter().chain(earlier.map(|file| (file, Duty::SendIfBegun)));
        let mut found: Vec<_> = files
            .map(|(file, duty)| Candidate { link: Some((link.to_owned(), duty)), ..Candidate::new(file) })
            .collect();
        found.reverse();
        found
    }

    /// Keeps the files that were there at the last search too. A new one may be about to get its final name.
    fn keep_sighted(&mut self, found: &mut Vec<Candidate>) {
        let before =
            std::mem::replace(&mut self.discovery.sighted, found.iter().map(|it| it.path.clone()).collect());
        let new: Vec<_> = found
            .extract_if(.., |it| !before.contains(&it.path))
            .filter_map(|it| Some((self.cx.disk.stat(&it.path).ok()?, it.path)))
            .collect();
        for (path, id) in std::mem::take(&mut self.discovery.fresh) {
            let is_renamed = || {
                self.index.has_file(id)
                    || new
                        .iter()
                        .any(|(stat, other)| stat.id == id || names::unpacked(other).as_ref() == Some(&path))
            };
            if !self.discovery.sighted.contains(&path)
                && !is_renamed()
                && !names::logs_of(&path).iter().any(|(log, _)| self.cx.heads.contains_key(log))
            {
                self.cx.report(&path, EventKind::LeftOut(Reason::Vanished));
            }
        }
        if !new.is_empty() {
            self.discovery.search_again();
        }
        self.discovery.fresh =
            new.into_iter().filter(|(stat, _)| stat.size > 0).map(|(stat, path)| (path, stat.id)).collect();
    }

    /// Reports a file that is left out, once while it is there.
    pub(super) fn mention(&mut self, path: &Path, reason: Reason) {
        if self.discovery.mentioned.insert(path.to_owned()) {
            self.cx.report(path, EventKind::LeftOut(reason));
        }
    }
}
