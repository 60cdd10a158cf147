//! The logs of followed directories and patterns, which come and go, also while nothing runs.
//!
//! A new name is not always a new log. It may be a rotated file, a log that was moved, or a second name of a file whose lines are sent
//! anyway. Identities tell these apart, and the [`registry`] keeps them from one run to the next. A scan looks at the [`moves`] of known logs, and at [`renamed`] exports, then at the
//! [`grouping`] of new files, and ends with the [`opening`] of new logs.

mod grouping;
mod moves;
mod opening;
mod renamed;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use self::opening::Waiting;
use super::identity::Identity;
use super::place::{Hash, WINDOW};
use super::registry::{self, Entry};
use super::rotation;
use super::{Directory, Log, SavedPlace};
use crate::input::content::{Content, FileId, Version};
use crate::input::files;
use crate::terminal::status::Status;

/// How often directories are read. A new file is followed when it is there the second time.
pub(crate) const SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// How long a log and its rotated files must be gone before it is closed.
const GONE_TIME: Duration = Duration::from_secs(60);

/// A change in the logs to follow.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// A log is followed from now on. If the channel does not know it as `known_as`, its rotated files are sent first, but not the `skipped` ones.
    New { log: Log, known_as: PathBuf, skipped: Vec<PathBuf> },
    /// A log and its rotated files are gone.
    Gone(PathBuf),
    /// A log of an earlier run is gone, and may not have been sent. It is remembered until its saved place is removed.
    Missing(Missing),
    /// A new file was removed before it could be followed.
    Missed(PathBuf),
    /// A file is left out until it changes, and why. A warning has said so.
    Unreadable(PathBuf, String),
    /// The path of a log means something else from now on: the log was moved, or another one was moved over it.
    Left(PathBuf),
}

/// A log that an earlier run has followed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Missing {
    pub(crate) log: PathBuf,
    pub(crate) known_as: PathBuf,
    /// Its directory has no file at all, and may be a volume that is not mounted yet.
    pub(crate) may_return: bool,
}

/// Which logs one command can follow.
pub(crate) struct Rules {
    /// The logs that the command line names. They are followed whatever happens.
    pub(crate) named: Vec<PathBuf>,
    /// Files that the command writes. They may not exist yet.
    pub(crate) written: Vec<PathBuf>,
    pub(crate) max_logs: usize,
    /// The channel knows logs by their file names alone.
    pub(crate) is_by_name: bool,
    /// Fields are read from the lines.
    pub(crate) needs_utf8: bool,
    pub(crate) place_of: PlaceOf,
}

/// Tells where this machine saves the place of a log, or the registry of a directory.
pub(crate) type PlaceOf = Box<dyn Fn(&Path) -> Option<SavedPlace> + Send>;

/// A directory or pattern, with its registry.
#[derive(Debug)]
struct Watched {
    dir: Directory,
    place: Option<SavedPlace>,
    /// The registry's bytes. `None` in the first run.
    saved: Option<Vec<u8>>,
    /// When an earlier run changed them last, in nanoseconds since 1970.
    last_change: i64,
    /// Its entries that are not followed, and were reported.
    skipped: Vec<PathBuf>,
}

/// A file in a directory.
#[derive(Clone, Copy, Debug)]
struct Listed {
    /// The number of the directory or pattern.
    of: usize,
    file: Identity,
    version: Version,
}

/// A log that is followed, or was by an earlier run.
#[derive(Debug)]
struct Followed {
    of: usize,
    entry: Entry,
    is_open: bool,
    missing_since: Option<Instant>,
}

/// A file that is no log of its own.
#[derive(Debug)]
struct LeftOut {
    file: Identity,
    /// It is an export that was renamed: the length and the hash of its first bytes. With others it is a new one.
    head: Option<(u64, Hash)>,
    /// Only its name makes it a rotation of this log: since when, and its length.
    doubt: Option<(PathBuf, Instant, u64)>,
    /// It is a renamed export, and had what was sent of it in this version.
    compared: Option<Version>,
}

impl LeftOut {
    fn new(file: Identity) -> LeftOut {
        LeftOut { file, head: None, doubt: None, compared: None }
    }
}

/// Directories and patterns, and which of their files are followed.
pub(crate) struct Directories {
    all: Vec<Watched>,
    rules: Rules,
    logs: BTreeMap<PathBuf, Followed>,
    /// The file that each named log was last, which may have another name in a directory.
    named: BTreeMap<PathBuf, Identity>,
    left_out: BTreeMap<PathBuf, LeftOut>,
    waiting: BTreeMap<PathBuf, Waiting>,
    /// The new logs of the last scan, whether they wait or not.
    candidates: Vec<PathBuf>,
    /// Directories that a pattern matches, and that could not be read.
    unread: Vec<PathBuf>,
    /// Files that waited as copies of others, or were a named log in another directory. Their rotated files have the same lines.
    copies: BTreeSet<PathBuf>,
    /// The first file at each path that the command writes to. It stays open, whichever name it gets.
    written: Vec<Option<FileId>>,
    is_first_scan: bool,
    gone_time: Duration,
    status: Status,
}

impl Directories {
    /// Nothing is followed before the first scan.
    pub(crate) fn new(all: Vec<Directory>, rules: Rules, status: Status) -> Directories {
        let (logs, named, left_out, waiting, candidates, unread) = Default::default();
        let mut directories = Directories {
            all: Vec::new(),
            written: vec![None; rules.written.len()],
            rules,
            logs,
            named,
            left_out,
            waiting,
            candidates,
            unread,
            copies: BTreeSet::new(),
            is_first_scan: true,
            gone_time: GONE_TIME,
            status,
        };
        all.into_iter().for_each(|dir| directories.add(dir));
        directories
    }

    /// Follows another directory from the next scan on. Blocks.
    pub(crate) fn add(&mut self, dir: Directory) {
        let place = (self.rules.place_of)(&dir.path.join(&dir.pattern));
        let (saved, last_change) = place.as_ref().and_then(SavedPlace::read).unzip();
        let of = self.all.len();
        for (path, entry) in registry::decode(saved.as_deref().unwrap_or_default()) {
            if !self.rules.named.contains(&path) && self.logs.get(&path).is_none_or(|log| !log.is_open) {
                self.logs.insert(path, Followed { of, entry, is_open: false, missing_since: None });
            }
        }
        self.all.push(Watched {
            dir,
            place,
            saved,
            last_change: last_change.unwrap_or(i64::MAX),
            skipped: Vec::new(),
        });
    }

    /// Returns whether an earlier run has followed the directories. To be called before they are saved.
    pub(crate) fn were_followed(&self) -> bool {
        self.all.iter().all(|watched| watched.saved.is_some())
    }

    /// The logs that are followed, or will be, with the named ones.
    pub(crate) fn logs(&self) -> Vec<PathBuf> {
        let new = self.candidates.iter().filter(|log| !self.logs.contains_key(*log));
        self.rules.named.iter().chain(self.logs.keys()).chain(new).cloned().collect()
    }

    /// Reads the directories, and returns what has changed. Blocks.
    ///
    /// # Errors
    /// One cannot be read, or a named log is now in another one.
    pub(crate) fn scan(&mut self) -> Result<Vec<Change>> {
        let files = self.list()?;
        let named = self.rules.named.iter().map(|log| (log.clone(), registry::identity(log)));
        self.named.extend(named.filter(|(_, file)| *file != Identity(0)));
        for Watched { dir, skipped, .. } in &mut self.all {
            dir.mention_skipped(skipped).into_iter().for_each(|warning| self.status.warn(warning));
        }
        let earlier: Vec<Identity> = self.left_out.values().map(|left_out| left_out.file).collect();
        self.left_out.retain(|path, left_out| files.get(path).is_some_and(|now| now.file == left_out.file));
        self.forget_rewritten(&files);
        let mut changes = self.close_overwritten(&files);
        changes.extend(self.follow_moves(&files));
        changes.extend(self.close_gone(&files));
        for (path, listed) in self.unknown(&files) {
            if self.is_other_name(&path, listed.file, &files) {
                if self
                    .named
                    .iter()
                    .any(|(log, file)| *file == listed.file && log.file_name() == path.file_name())
                {
                    self.copies.insert(path.clone());
                }
                let start = || Content::open(&path, true).and_then(|file| file.bytes(0, WINDOW)).ok();
                let head = self.former_log(&path, listed.file).and_then(|_| start());
                let head = head.map(|head| (head.len() as u64, Hash::of(&head)));
                self.left_out.insert(path, LeftOut { head, ..LeftOut::new(listed.file) });
            }
        }
        self.check_named()?;
        self.adopt_changed(&files);
        let mut waiting = std::mem::take(&mut self.waiting);
        self.candidates.clear();
        let to_open = self.group(&files, &earlier);
        self.candidates = to_open.iter().map(|(log, _)| log.path.clone()).collect();
        for (log, of) in to_open {
            let before = waiting.remove(&log.path);
            if self.may_open(&log.path, files.get(&log.path).map(|listed| listed.file), before, &mut changes)
            {
                changes.push(self.open(log, of, &files));
            }
        }
        changes.extend(self.missed(waiting, &files));
        self.warn_of_growing(&files);
        self.is_first_scan = false;
        Ok(changes)
    }

    /// Saves the registries that have changed. To be called when the first places of new logs are saved. Blocks.
    pub(crate) fn save(&mut self) {
        for (of, Watched { place, saved, .. }) in self.all.iter_mut().enumerate() {
            let logs = self.logs.iter().filter(|(_, log)| log.of == of);
            let bytes = registry::encode(logs.map(|(path, log)| (&**path, &log.entry)));
            if saved.as_ref() != Some(&bytes) {
                // If this fails, so does saving the places of its logs, which is reported.
                let _ = place.as_ref().map(|place| place.write(&bytes, true));
                *saved = Some(bytes);
            }
        }
    }

    /// The files that there are now, without those that this command writes, and without links to others of them.
    fn list(&mut self) -> Result<BTreeMap<PathBuf, Listed>> {
        let (mut files, mut unread) = (BTreeMap::new(), Vec::new());
        // If one is created between this and the listing, the next scan leaves it out, before it is followed.
        for (path, id) in self.rules.written.iter().zip(&mut self.written) {
            *id = id.or_else(|| files::id(path));
        }
        for (of, Watched { dir, last_change, .. }) in self.all.iter().enumerate() {
            let cannot = || format!("the directory {} cannot be read", dir.path.display());
            for path in dir.list(&mut unread).with_context(cannot)? {
                let Ok(metadata) = path.metadata() else { continue };
                let (id, version) = (FileId::of(&metadata), Version::of(&metadata));
                // Only one that was compressed while nothing ran can have lines that are still to be sent.
                let is_archive = dir.matched_before_gzip(&path)
                    && version.modified <= *last_change
                    && !self.logs.contains_key(&path)
                    && rotation::unpacked(&path).is_none_or(|plain| !self.logs.contains_key(&plain));
                if !is_archive && !self.written.contains(&Some(id)) {
                    let file = Identity::new(id.inode, metadata.created().ok());
                    files.entry(path).or_insert(Listed { of, file, version });
                }
            }
        }
        for (dir, error) in unread.iter().filter(|(dir, _)| !self.unread.contains(dir)) {
            self.status.warn(format_args!("the directory {} is not followed yet: {error}", dir.display()));
        }
        self.unread = unread.into_iter().map(|(dir, _)| dir).collect();
        // The targets of a dated link are its rotated files.
        let is_second_name = |path: &&PathBuf| {
            path.is_symlink()
                && rotation::dated_target(path).is_none()
                && files.contains_key(&rotation::real(path))
        };
        let links: Vec<PathBuf> = files.keys().filter(is_second_name).cloned().collect();
        files.retain(|path, _| !links.contains(path));
        Ok(files)
    }

    /// Fails if a named log has lost its path, and has its name in another directory: its reader would miss the next rotation.
    fn check_named(&self) -> Result<()> {
        for (log, file) in self.named.iter().filter(|(log, _)| log.symlink_metadata().is_err()) {
            let is_it = |(path, other): &(&PathBuf, &LeftOut)| {
                other.file == *file && path.file_name() == log.file_name()
            };
            if let Some((path, _)) = self.left_out.iter().find(is_it) {
                bail!("{} is {} now: start again to follow it there", log.display(), path.display());
            }
        }
        Ok(())
    }

    /// The files that are neither logs nor left out.
    fn unknown(&self, files: &BTreeMap<PathBuf, Listed>) -> Vec<(PathBuf, Listed)> {
        let is_known = |path| {
            self.logs.contains_key(path)
                || self.left_out.contains_key(path)
                || self.rules.named.contains(path)
        };
        files
            .iter()
            .filter(|(path, _)| !is_known(*path))
            .map(|(path, listed)| (path.clone(), *listed))
            .collect()
    }
}

/// The identity of a file's directory; 0 if that is gone.
fn directory_of(file: &Path) -> Identity {
    file.parent().map_or(Identity(0), registry::identity)
}

#[cfg(test)]
impl Directories {
    pub(super) fn closing_at_once(self) -> Directories {
        Directories { gone_time: Duration::ZERO, ..self }
    }
}
