//! Decides which files are logs, and which are rotations or second names of one.
//!
//! The name decides for `app.log.1`. A file such as `orders-20261219.csv` is a log of its own, unless the alignment of `orders.csv` claims it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::Follower;
use crate::event::{Error, ErrorKind, EventKind, Reason};
use crate::fs::content::is_copy;
use crate::ledger::{Key, Kind, Ledger, State, legacy};
use crate::log::{Duty, Log, Terms};
use crate::names::{self, Counter, Rotation, Style, directory};
use crate::options::Identity;

/// A file of the inputs.
pub(super) struct Candidate {
    pub(super) path: PathBuf,
    pub(super) sends_rotated: bool,
    /// The dated link that points to it, or has done so.
    pub(super) link: Option<(PathBuf, Duty)>,
}

impl Candidate {
    pub(super) fn new(path: PathBuf) -> Candidate {
        Candidate { path, sends_rotated: false, link: None }
    }
}

impl Follower {
    /// Returns the path from which a log's producer is derived, if that is not its own.
    fn known_as(&self, path: &Path) -> Option<PathBuf> {
        let (renamed, mut free) = (&self.discovery.renamed, path.to_owned());
        while renamed.values().any(|taken| *taken == free) {
            free.as_mut_os_string().push("~");
        }
        renamed.get(path).cloned().or(Some(free).filter(|free| free != path))
    }

    pub(super) fn key_of(&self, path: &Path) -> Key {
        self.cx.options.key(self.known_as(path).as_deref().unwrap_or(path))
    }

    pub(super) fn has_ledger(&self, path: &Path) -> bool {
        let key = self.key_of(path);
        self.cx.unloaded.contains_key(&key)
            || self
                .logs
                .get(&key)
                .is_some_and(|log| log.ledger.kind == Kind::Log && !log.ledger.generations.is_empty())
    }

    /// Returns the new logs among the candidates, in their order, after a first look at each.
    pub(super) fn group(&mut self, candidates: Vec<Candidate>) -> Result<Vec<Key>, Error> {
        let given: BTreeSet<&Path> = candidates.iter().map(|it| &*it.path).collect();
        let (mut found, mut siblings) = (Vec::new(), Vec::new());
        for (at, candidate) in candidates.iter().enumerate() {
            let path = &candidate.path;
            if let Some(original) = self.original_among(path, &given) {
                if names::unpacked(path).is_none() {
                    self.mention(path, Reason::Copy(original));
                }
                continue;
            }
            let (log, duty) = match (&candidate.link, self.log_of(path, &given)) {
                (Some((_, duty)), _) => (path.clone(), *duty),
                (None, None) => (path.clone(), Duty::Send),
                (None, Some((log, name, duty))) => {
                    siblings.extend((!name.is_sure()).then(|| (at, log.clone())));
                    if given.contains(&*log) {
                        continue;
                    }
                    (log, duty)
                }
            };
            found.extend(self.activate(&log, self.terms(candidate, duty))?.map(|key| (at, key)));
        }
        let parents: BTreeSet<Key> =
            siblings.iter().filter_map(|(_, log)| self.cx.heads.get(log).copied()).collect();
        for key in found.iter().map(|(_, key)| *key).chain(parents) {
            self.with(key, Log::look)?;
        }
        for (at, log) in siblings {
            let path = &candidates[at].path;
            let claims = |log: &Log| {
                log.ledger.generations.iter().any(|it| it.has_file && it.path == *path)
                    || log.sight.copies.iter().any(|(copy, _)| copy == path)
            };
            match self.cx.heads.get(&log).map(|key| &*self.logs[key]) {
                Some(log) if log.sight.is_stale && self.cx.options.follows => self.discovery.search_again(),
                Some(log) if claims(log) => {}
                _ => {
                    let Some(key) = self.activate(path, self.terms(&candidates[at], Duty::Send))? else {
                        continue;
                    };
                    self.with(key, Log::look)?;
                    found.push((at, key));
                }
            }
        }
        Ok(self.in_order(found))
    }

    /// A run that does not follow sends files such as `orders-20261219.csv` before `orders.csv`, the oldest first.
    fn in_order(&self, mut found: Vec<(usize, Key)>) -> Vec<Key> {
        let places: BTreeMap<Key, usize> = found.iter().map(|(at, key)| (*key, *at)).collect();
        found.sort_by_cached_key(|(at, key)| {
            let ledger = &self.logs[key].ledger;
            let is_moved = |it: &Rotation| {
                !self.cx.options.follows && (it.number().is_none() || !self.cx.inputs.is_named(&ledger.path))
            };
            let mut logs = names::logs_of(&ledger.path).into_iter().filter(|(_, it)| is_moved(it));
            match logs.find_map(|(log, it)| Some((*places.get(self.cx.heads.get(&log)?)?, it.counter))) {
                Some((log, date @ Counter::Date(_))) => (log, false, date, 0),
                Some((log, _)) => (log, false, Counter::Unordered, ledger.written()),
                None => (*at, true, Counter::Unordered, 0),
            }
        });
        found.into_iter().map(|(_, key)| key).collect()
    }

    fn terms(&self, candidate: &Candidate, duty: Duty) -> Terms {
        let is_start = self.discovery.searched_at.is_none();
        Terms {
            duty,
            part_of: candidate.link.as_ref().map(|(link, _)| link.clone()),
            sends_rotated: candidate.sends_rotated || !is_start,
            from_start: self.cx.options.from_start && is_start,
            has_appeared: !is_start || !self.cx.disk.exists(&candidate.path),
            ..Terms::default()
        }
    }

    /// Returns the file of which `path` is a backup or a compressed twin, if both are sent.
    fn original_among(&self, path: &Path, given: &BTreeSet<&Path>) -> Option<PathBuf> {
        let (disk, options) = (&*self.cx.disk, &self.cx.options);
        let is_sent = |file: &PathBuf| {
            options.unpacks()
                && (given.contains(&**file) || self.cx.heads.contains_key(file))
                && !self.has_ledger(path)
        };
        let is_twin = |plain: &PathBuf| {
            disk.exists(plain) && (!names::name(path).ends_with(b".gz") || is_copy(disk, path, plain))
        };
        let is_known =
            |original: &PathBuf| !options.follows && !options.from_start && self.has_ledger(original);
        names::unpacked(path)
            .filter(is_sent)
            .filter(is_twin)
            .or_else(|| names::backup_of(path).filter(is_sent).filter(is_known))
    }

    /// Returns the log that a file may be a rotation of, and the duty for that.
    fn log_of(&mut self, file: &Path, given: &BTreeSet<&Path>) -> Option<(PathBuf, Rotation, Duty)> {
        let (disk, follows, logs) = (&*self.cx.disk, self.cx.options.follows, names::logs_of(file));
        let is_named = self.cx.inputs.is_named(file);
        let is_sent = |log: &Path| given.contains(log) || self.cx.heads.contains_key(log);
        // A log of the inputs may have been created since they were listed.
        let is_ours = |log: &Path| self.cx.inputs.has(log) || !disk.exists(log);
        let is_rotation = |log: &Path| {
            names::logs_of(log).iter().any(|(other, it)| it.style == Style::Suffix && is_sent(other))
        };
        let Some((log, name)) =
            logs.iter().find(|(log, _)| (is_sent(log) || self.has_ledger(log)) && !is_rotation(log)).cloned()
        else {
            // Between a rotation and the next line there may be no log. A few of its files may also be given from an archive.
            let will_be_renamed = |(log, it): &(PathBuf, Rotation)| {
                it.style == Style::Suffix && it.number().is_some() && names::is_log(log) && is_ours(log)
            };
            let (log, name) = logs
                .into_iter()
                .find(will_be_renamed)
                .filter(|_| !(self.has_ledger(file) || follows && is_named))?;
            let listing = self.cx.listings.get(disk, directory(file)).ok()?;
            let mut others = listing.entries.iter().map(|entry| file.with_file_name(&entry.name));
            return others
                .all(|other| !names::is_rotation(&other, &log) || self.cx.inputs.has(&other))
                .then_some((log, name, Duty::Send));
        };
        let is_numbered_log = is_named
            && name.number().is_some()
            && names::unpacked(file).is_none()
            && (follows || !name.is_sure());
        if name.style != Style::Suffix && (is_numbered_log || self.has_ledger(file))
            || name.style == Style::Packed && !self.cx.options.unpacks()
        {
            return None;
        }
        match is_sent(&log) {
            true => Some((log, name, Duty::Send)),
            false if self.cx.options.from_start || follows && is_named => None,
            false if is_ours(&log) => Some((log, name, Duty::Send)),
            false => (!follows && name.is_sure()).then_some((log, name, Duty::Observe)),
        }
    }

    /// Makes a path a log of this run, unless it is one already, or the second name of one.
    pub(super) fn activate(&mut self, path: &Path, mut terms: Terms) -> Result<Option<Key>, Error> {
        let key = self.key_of(path);
        self.load(key);
        let disk = &*self.cx.disk;
        if self.cx.heads.contains_key(path) {
            return Ok(None);
        }
        if let Ok(stat) = disk.stat(path) {
            let is_same = |log: &Log| {
                log.sends() && disk.stat(&log.ledger.path).is_ok_and(|other| other.is_same_file(&stat))
            };
            if self
                .index
                .enter_file(disk, key, path, stat.id)
                .iter()
                .filter_map(|other| self.logs.get(other))
                .any(|log| is_same(log))
            {
                return Ok(None);
            }
        } else if self.cx.inputs.is_named(path) {
            self.cx.report(path, EventKind::Awaited);
        }
        if let Some(other) = self.logs.get(&key).filter(|log| log.sends()).map(|log| log.ledger.path.clone())
        {
            match self.cx.disk.exists(&other) {
                _ if self.discovery.searched_at.is_none()
                    && (self.cx.inputs.is_named(path) || !self.cx.options.follows) =>
                {
                    return Err(Error::new(path, ErrorKind::SameName(other)));
                }
                true => {
                    self.mention(path, Reason::Unreadable(ErrorKind::SameName(other).to_string()));
                    return Ok(None);
                }
                false => drop(self.cx.heads.remove(&other)),
            }
        }
        terms.known_as = self.known_as(path);
        let (store, options) = (self.cx.store.as_ref(), &self.cx.options);
        let log = self.logs.entry(key).or_insert_with(|| {
            let mut ledger = Ledger::default();
            store
                .and_then(|store| legacy::place(store.legacy(), key))
                .filter(|note| note.sequence == 0)
                .inspect(|note| ledger.import(note));
            Box::new(Log::new(key, ledger, None))
        });
        let is_followed = self.cx.is_followed_by_other(&log.ledger);
        if is_followed && !options.follows {
            terms.duty = Duty::Observe;
        }
        let command = if options.follows && !is_followed {
            options.command.clone()
        } else {
            log.ledger.command.clone()
        };
        if directory(&log.ledger.path) != directory(path) {
            // With a source, this is the same log as the one in the other directory, whose files no longer count.
            for it in &mut log.ledger.generations {
                it.path = path.with_file_name(it.path.file_name().unwrap_or_default());
            }
        }
        if (&*log.ledger.path, &log.ledger.command) != (path, &command) {
            (log.ledger.path, log.ledger.command) = (path.to_owned(), command);
            log.set_changed();
        }
        // Its rotated files from before its first run stay left out, also in a new channel.
        terms.sends_rotated &= log.ledger.generations.is_empty();
        log.ledger.has_source = matches!(options.identity, Identity::Source(_));
        log.take_up(terms);
        self.cx.heads.insert(path.to_owned(), key);
        self.unannounced.insert(key);
        Ok(Some(key))
    }

    /// Reports how a log begins, once the channel and the other ledgers have had their say.
    pub(super) fn announce(&mut self, key: Key) {
        let original = self.equal_log(key);
        let Some(log) = self.logs.get_mut(&key).filter(|log| log.sends()) else { return };
        let path = &log.ledger.path;
        let generations = &log.ledger.generations;
        let is_new = log.is_first_run && !generations.iter().any(|it| it.sent.is_adopted);
        if log.terms.duty == Duty::SendIfBegun {
            if !is_new {
                self.begun_links.insert(log.name().to_owned());
            } else if !self.begun_links.contains(log.name()) {
                log.terms.duty = Duty::None;
            }
            return;
        }
        let is_copy = generations.last().is_some_and(|last| last.state == State::Copy);
        if let Some(original) = names::copy_of(path).filter(|_| is_copy) {
            self.cx.report(path, EventKind::LeftOut(Reason::Copy(original)));
        } else if log.ledger.kind == Kind::Added && generations.iter().any(|it| it.unsent() > 0) {
            self.cx.report(path, EventKind::Added);
        } else if is_new
            && log.terms.part_of.is_none()
            && (log.terms.has_appeared || generations.iter().any(|it| it.unsent() > 0))
        {
            self.cx.report(path, EventKind::New { has_appeared: log.terms.has_appeared });
            original.into_iter().for_each(|original| self.cx.report(path, EventKind::MayRepeat(original)));
        }
        let is_given = |file: &Path| !self.cx.options.follows && self.cx.inputs.has(file);
        let left_out: Vec<_> = generations
            .iter()
            .filter(|it| {
                it.state == State::LeftOut && it.has_file && it.version.size > 0 && !is_given(&it.path)
            })
            .collect();
        if let (true, [older @ .., newest]) = (log.is_first_run, &left_out[..]) {
            self.cx.report(
                &newest.path,
                EventKind::LeftOut(Reason::BeforeFirstRun { log: path.clone(), more: older.len() }),
            );
        }
    }
}
