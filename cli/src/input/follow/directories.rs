//! The logs of followed directories and patterns, which come and go, also while nothing runs.
//!
//! A new name is not always a new log. It may be a rotated file, a log that was moved, or a second name of a file whose lines are sent
//! anyway. Identities tell these apart, and the [`registry`] keeps them from one run to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::identity::Identity;
use super::place::{Hash, WINDOW, begins_with};
use super::registry::{self, Entry};
use super::rotation::{self, Name};
use super::{Directory, Known, Log, Role, SavedPlace, SentLog, is_compressed_twin, packed, roles, rows};
use crate::input::content::{Content, FileId, Version};
use crate::input::encoding::Kind;
use crate::input::files;
use crate::terminal::status::Status;

/// How often directories are read. A new file is followed when it is there the second time.
pub(crate) const SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// How long a log and its rotated files must be gone before it is closed.
const GONE_TIME: Duration = Duration::from_secs(60);
/// A file that still grows after this time is no copy that a rotation makes.
const COPY_TIME: Duration = Duration::from_secs(10);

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
}

/// A log that is not followed yet, as it was in the last scan.
#[derive(Debug)]
struct Waiting {
    file: Option<Identity>,
    version: Option<Version>,
    obstacle: Option<Obstacle>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Obstacle {
    Growing,
    Damaged,
    /// It has the name and the lines of a copy of this file.
    Copy(PathBuf),
    Other(String),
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
                self.left_out.insert(path, LeftOut { file: listed.file, head, doubt: None });
            }
        }
        self.check_named()?;
        let mut waiting = std::mem::take(&mut self.waiting);
        self.candidates.clear();
        let to_open = self.group(&files, &earlier);
        self.candidates = to_open.iter().map(|(log, _)| log.path.clone()).collect();
        for (log, of) in to_open {
            let before = waiting.remove(&log.path);
            if self.may_open(&log.path, files.get(&log.path).map(|listed| listed.file), before) {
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

    /// The export that a file was before it got a name such as `yesterday.csv`.
    fn former_log(&self, path: &Path, file: Identity) -> Option<&Followed> {
        let is_it = |(log, followed): &(&PathBuf, &Followed)| {
            followed.entry.files.contains(&file)
                && log.as_path() != path
                && log.extension() == path.extension()
                && log.extension().is_some_and(|extension| extension != "log")
                && !rotation::is_rotated(path, log)
        };
        self.logs.iter().find(is_it).map(|(_, followed)| followed)
    }

    /// Forgets which export a renamed file was, once another one is written into it.
    fn forget_rewritten(&mut self, files: &BTreeMap<PathBuf, Listed>) {
        let is_rewritten = |(path, listed): &(&PathBuf, &Listed)| {
            let has_other_head = |head| {
                Content::open(path, true)
                    .and_then(|file| begins_with(&file, head))
                    .is_ok_and(|is_same| !is_same)
            };
            let may_be_so = match self.left_out.get(*path) {
                Some(left_out) => left_out.head.is_some_and(has_other_head),
                None => self.is_first_scan && !self.logs.contains_key(*path),
            };
            may_be_so && self.has_unsent_content(path, listed)
        };
        let rewritten: Vec<_> = files.iter().filter(is_rewritten).collect();
        for (path, listed) in rewritten {
            self.status.warn(format_args!(
                "{} was written anew, and is sent from its first line: any rows that it had before are in the channel twice",
                path.display()
            ));
            self.left_out.remove(path);
            self.logs.values_mut().for_each(|log| log.entry.files.retain(|file| *file != listed.file));
        }
    }

    /// Returns whether a renamed export begins like nothing that was sent under its earlier name.
    fn has_unsent_content(&self, path: &Path, listed: &Listed) -> bool {
        let saved =
            self.former_log(path, listed.file).and_then(|log| (self.rules.place_of)(&log.entry.known_as));
        let Some((last, saved)) = saved.and_then(|saved| Some((saved.load()?, saved))) else { return false };
        (!self.is_first_scan || listed.version.modified > last.place.modified)
            && !last.place.is_blank()
            && !Known::local(last.note).is_in(path)
            && SentLog::load(saved).is_some_and(|list| list.has_nothing_of(path))
    }

    /// Forgets the logs over which the file of another log was moved, as by `mv latest.log previous.log`.
    fn close_overwritten(&mut self, files: &BTreeMap<PathBuf, Listed>) -> Vec<Change> {
        let is_overwritten = |(path, log): &(&PathBuf, &Followed)| {
            let new =
                files.get(*path).filter(|now| !log.entry.files.contains(&now.file) && !path.is_symlink());
            new.is_some_and(|now| self.logs.values().any(|other| other.entry.files.contains(&now.file)))
        };
        let paths: Vec<PathBuf> =
            self.logs.iter().filter(is_overwritten).map(|(path, _)| path.clone()).collect();
        let close = |path| self.logs.remove(&path)?.is_open.then_some(Change::Left(path));
        paths.into_iter().filter_map(close).collect()
    }

    /// Finds the logs that are missing because they or their directories were renamed. They are opened again under their new paths.
    fn follow_moves(&mut self, files: &BTreeMap<PathBuf, Listed>) -> Vec<Change> {
        let (mut unknown, mut closed) = (self.unknown(files), Vec::new());
        let missing: Vec<PathBuf> =
            self.logs.keys().filter(|log| !unknown.is_empty() && !log.exists()).cloned().collect();
        for old in missing {
            let Some(Followed { entry, .. }) = self.logs.get(&old) else { continue };
            let is_in_same_dir = |(path, _): &(PathBuf, Listed)| {
                path.file_name() == old.file_name() && directory_of(path) == entry.dir
            };
            let is_same_file = |(path, listed): &(PathBuf, Listed)| entry.has_moved(&old, path, listed.file);
            let found =
                unknown.iter().position(is_in_same_dir).or_else(|| unknown.iter().position(is_same_file));
            let Some(((path, Listed { of, .. }), log)) =
                found.and_then(|at| Some((unknown.remove(at), self.logs.remove(&old)?)))
            else {
                continue;
            };
            self.status.say(format_args!("{} was moved to {}", old.display(), path.display()));
            closed.extend(log.is_open.then_some(Change::Left(old)));
            self.logs.insert(path, Followed { of, is_open: false, missing_since: None, ..log });
        }
        closed
    }

    /// Notes the files that the logs are now, and forgets the logs that have been gone for a while.
    fn close_gone(&mut self, files: &BTreeMap<PathBuf, Listed>) -> Vec<Change> {
        let (listed, mut changes): (BTreeSet<u64>, _) =
            (files.values().map(|listed| listed.file.0).collect(), Vec::new());
        self.logs.retain(|path, log| {
            let Entry { files: earlier, dir, .. } = &mut log.entry;
            if let Some(now) = files.get(path).filter(|now| earlier.last() != Some(&now.file)) {
                earlier.retain(|file| listed.contains(&file.0));
                earlier.push(now.file);
            }
            if files.contains_key(path) {
                *dir = directory_of(path);
            }
            let is_there = files.contains_key(path)
                || earlier.iter().any(|file| listed.contains(&file.0))
                || !rotation::rotated(path, &[]).is_ok_and(|rotated| rotated.is_empty());
            let since = *log.missing_since.get_or_insert_with(Instant::now);
            log.missing_since.take_if(|_| is_there);
            if is_there {
                return true;
            }
            if log.is_open && since.elapsed() >= self.gone_time {
                log.is_open = false;
                changes.push(Change::Gone(path.clone()));
            }
            // The place is removed when the channel has all lines, or their loss was reported. A compressed file takes it over.
            let known_as = &log.entry.known_as;
            let has_place = !files.contains_key(&rotation::name_after_gzip(path))
                && (self.rules.place_of)(known_as).is_some_and(|saved| saved.load().is_some());
            let may_return = files.values().all(|listed| listed.of != log.of);
            if has_place && self.is_first_scan {
                changes.push(Change::Missing(Missing {
                    log: path.clone(),
                    known_as: known_as.clone(),
                    may_return,
                }));
            }
            log.is_open || has_place || may_return
        });
        changes
    }

    /// Returns whether a new file has the lines of a log, though it is not named like its rotations.
    fn is_other_name(&self, path: &Path, file: Identity, files: &BTreeMap<PathBuf, Listed>) -> bool {
        if let Some(plain) = rotation::unpacked(path) {
            let is_followed = self.logs.contains_key(&plain) || self.rules.named.contains(&plain);
            let is_twin =
                files.contains_key(&plain) && is_compressed_twin(path, std::slice::from_ref(&plain));
            if is_twin || is_followed && !plain.exists() {
                return true;
            }
            let is_complete =
                || Content::open(path, true).is_ok_and(|file| packed::damage(&file, path).is_none());
            if is_followed && is_complete() {
                self.status.warn(format_args!(
                    "{} is not followed: it counts as an earlier file of {}. If it has lines which that never had, give it another name",
                    path.display(),
                    plain.display()
                ));
                return true;
            }
        }
        let is_named = |log: &&PathBuf| self.named.get(*log) == Some(&file);
        let followed = self.logs.iter().find(|(_, log)| log.entry.files.contains(&file)).map(|(log, _)| log);
        let Some(log) = followed.or_else(|| self.rules.named.iter().find(is_named)) else { return false };
        if !rotation::is_rotated(path, log) && !log.is_symlink() {
            self.status.warn(format_args!(
                "{} is not followed: it was {}, and no line of it is sent twice",
                path.display(),
                log.display()
            ));
        }
        true
    }

    /// Leaves out the new files that are rotations of open logs. Returns the logs to open, those of earlier runs first, each with the
    /// number of its directory. `earlier` are the files that were left out before, under any name.
    fn group(&mut self, files: &BTreeMap<PathBuf, Listed>, earlier: &[Identity]) -> Vec<(Log, usize)> {
        let closed = self.logs.iter().filter(|(_, log)| !log.is_open && log.missing_since.is_none());
        let mut to_open: Vec<_> = closed.map(|(path, log)| (Log::alone(path.clone()), log.of)).collect();
        let unknown: Vec<PathBuf> = self.unknown(files).into_iter().map(|(path, _)| path).collect();
        if unknown.is_empty() {
            return to_open;
        }
        // Between a rotation and the next line there may be no log. Other files with a number may be logs of their own.
        let will_be_renamed = |log: &Log| {
            rotation::name(&log.path).ends_with(b".log")
                && log.rotated.iter().all(|file| matches!(Name::of(file, &log.path), Some(Name::Number(_))))
        };
        let missing = Log::missing(unknown.iter().map(PathBuf::as_path)).into_iter().filter(will_be_renamed);
        // A log under another name may have brought its rotated files along.
        let others = self.left_out.keys().filter(|path| rotation::log_of(path).is_none()).cloned();
        // And it may have left them behind.
        let left = self.logs.values().map(|log| log.entry.known_as.clone()).filter(|path| !path.exists());
        let logs: Vec<PathBuf> = self.logs().into_iter().chain(others).chain(left).collect();
        let paths: BTreeSet<PathBuf> =
            missing.map(|log| log.path).chain(logs.clone()).chain(unknown.clone()).collect();
        let is_sibling = |file: &&PathBuf| paths.iter().any(|log| self.is_sibling(file, log, files));
        let own: Vec<PathBuf> = unknown.iter().filter(is_sibling).chain(&logs).cloned().collect();
        for mut log in Log::group_around(paths.into_iter().collect(), &[], &own) {
            log.rotated.retain(|file| unknown.contains(file));
            if logs.contains(&log.path) {
                let separate = self.take_separate(&mut log, files);
                to_open.extend(
                    separate
                        .into_iter()
                        .filter_map(|file| Some((Log::alone(file.clone()), files.get(&file)?.of))),
                );
                self.leave_out_rotated(&log, files, earlier);
            } else {
                let of =
                    [&log.path].into_iter().chain(&log.rotated).find_map(|path| Some(files.get(path)?.of));
                to_open.extend(of.map(|of| (log, of)));
            }
        }
        to_open
    }

    /// Returns whether `file` is a log of its own, though a rotation of `log` could have its name: `worker-1.log` beside `worker.log`, or
    /// `orders-20260101.csv` beside `orders.csv`. It is unless some file shows that `log` is rotated to such names.
    fn is_sibling(&self, file: &Path, log: &Path, files: &BTreeMap<PathBuf, Listed>) -> bool {
        let is_doubtful =
            |file: &Path| rotation::is_rotated(file, log) && !Log::alone(log.to_owned()).has_usual_name(file);
        if !is_doubtful(file) {
            return false;
        }
        let known = self.logs.get(log).map(|log| &log.entry);
        let known_as = known.map_or(log, |known| &known.known_as);
        let place = (self.rules.place_of)(known_as).and_then(|saved| saved.load()).map(|saved| saved.place);
        let was_log = |path: &Path, listed: &Listed| {
            let has_sent_lines =
                |file: Content| place.as_ref().is_some_and(|place| place.names_start_of(&file));
            known.is_some_and(|known| known.files.contains(&listed.file))
                || Content::open(path, true).is_ok_and(has_sent_lines)
                || roles::is_copy_of(path, log)
        };
        // Logs of their own are not compressed under a short number.
        let is_packed =
            |path: &Path| rotation::unpacked(path).is_some() && !rotation::excludes_numbers(path, log);
        let mut others = files.iter().filter(|(path, _)| is_doubtful(path) && !self.logs.contains_key(*path));
        !others.any(|(path, listed)| was_log(path, listed) || is_packed(path))
    }

    /// Removes the dated files from `log` that no rotation of it has made, as `--resume` decides it, and returns them.
    fn take_separate(&self, log: &mut Log, files: &BTreeMap<PathBuf, Listed>) -> Vec<PathBuf> {
        // An empty file may become a copy in a moment.
        let may_be_separate = |file: &PathBuf| {
            rotation::date(file, &log.path).is_some()
                && !log.has_usual_name(file)
                && files.get(file).is_some_and(|listed| listed.version.len > 0)
        };
        let new: Vec<PathBuf> = log.rotated.iter().filter(|file| may_be_separate(file)).cloned().collect();
        let known_as = self.logs.get(&log.path).map_or(&log.path, |known| &known.entry.known_as);
        let saved = (self.rules.place_of)(known_as).filter(|_| !new.is_empty());
        let Some(last) = saved.as_ref().and_then(SavedPlace::load) else { return Vec::new() };
        let all = log.clone().with_all_rotated(&self.logs());
        let roles = all.roles(&Known::local(last.note), saved.and_then(SentLog::load).as_ref());
        let is_separate = |(file, role): &(PathBuf, Role)| *role == Role::Separate && new.contains(file);
        let separate: Vec<PathBuf> =
            all.rotated.into_iter().zip(roles).filter(is_separate).map(|(file, _)| file).collect();
        log.rotated.retain(|file| !separate.contains(file));
        separate
    }

    fn leave_out_rotated(&mut self, log: &Log, files: &BTreeMap<PathBuf, Listed>, earlier: &[Identity]) {
        let mut doubtful = Log::alone(log.path.clone());
        for (path, listed) in log.rotated.iter().filter_map(|path| Some((path, files.get(path)?))) {
            let is_new = !earlier.contains(&listed.file) && rotation::unpacked(path).is_none();
            let mut doubt = (is_new && !log.path.is_symlink())
                .then(|| (log.path.clone(), Instant::now(), listed.version.len));
            if doubt
                .take_if(|_| !log.has_usual_name(path) || roles::is_no_rotation(path, &log.path))
                .is_some()
            {
                doubtful.rotated.push(path.clone());
            }
            self.left_out.insert(path.clone(), LeftOut { file: listed.file, head: None, doubt });
        }
        doubtful.not_followed().inspect(|warning| self.status.warn(warning));
    }

    /// Returns whether a log can be followed now. Otherwise it waits. `before` is what it was in the last scan.
    fn may_open(&mut self, log: &Path, file: Option<Identity>, before: Option<Waiting>) -> bool {
        let version = log.metadata().ok().map(|metadata| Version::of(&metadata));
        let Some(Waiting { version: last, obstacle: reported, .. }) =
            before.or(self.is_first_scan.then_some(Waiting { file, version, obstacle: None }))
        else {
            self.waiting.insert(log.to_owned(), Waiting { file, version, obstacle: None });
            return false;
        };
        let known_as = self.known_as(log);
        let open = self.logs.values().filter(|log| log.is_open).map(|log| &log.entry.known_as);
        let open: Vec<&PathBuf> = open.chain(&self.rules.named).collect();
        let namesake =
            open.iter().find(|other| self.rules.is_by_name && other.file_name() == known_as.file_name());
        let obstacle = match (Content::open(log, true), namesake) {
            _ if open.len() >= self.rules.max_logs => {
                Some(Obstacle::Other(format!("one command takes {} files", self.rules.max_logs)))
            }
            (_, Some(other)) => Some(Obstacle::Other(format!(
                "{} has the same file name, and --source knows a file by that",
                other.display()
            ))),
            (Err(error), _) => version.map(|_| Obstacle::Other(error.to_string())),
            (Ok(content), _) => match self.unreadable(&content, log) {
                Some(why) => Some(Obstacle::Other(why)),
                // A compressed file is read only when it is complete.
                None if content.is_gzip && last != version => Some(Obstacle::Growing),
                None if last == version
                    && matches!(reported, Some(Obstacle::Damaged | Obstacle::Copy(_))) =>
                {
                    reported.clone()
                }
                None => packed::damage(&content, log)
                    .map(|_| Obstacle::Damaged)
                    .or_else(|| self.original_of(log, version).map(Obstacle::Copy)),
            },
        };
        if let Some(Obstacle::Copy(_)) = obstacle {
            self.copies.insert(log.to_owned());
        }
        let why = match &obstacle {
            None => return true,
            Some(Obstacle::Growing) => None,
            Some(Obstacle::Damaged) => Some("it is incomplete or damaged".to_owned()),
            Some(Obstacle::Copy(original)) => {
                Some(format!("it is a copy of {}, until it gets other lines", original.display()))
            }
            Some(Obstacle::Other(why)) => Some(why.clone()),
        };
        if let Some(why) = why.filter(|_| obstacle != reported) {
            self.status.warn(format_args!("{} is left out as it is now: {why}", log.display()));
        }
        self.waiting.insert(log.to_owned(), Waiting { file, version, obstacle });
        false
    }

    /// Why a new log is no text that can be sent.
    fn unreadable(&self, content: &Content, log: &Path) -> Option<String> {
        let kind = Kind::of(&content.bytes(0, 8).ok()?)?;
        let is_unreadable = match kind {
            Kind::Utf16 { .. } => self.rules.needs_utf8,
            Kind::Packed { .. } => !self.logs.contains_key(log),
        };
        is_unreadable.then(|| format!("it {}", kind.advice()))
    }

    /// The file of which a new log is a copy. That is remembered until the copy changes: the original may be edited or rotated.
    fn original_of(&self, log: &Path, version: Option<Version>) -> Option<PathBuf> {
        let original = files::name_of_original(log).filter(|_| !self.logs.contains_key(log))?;
        let (saved, version) = (
            (self.rules.place_of)(log).map(|saved| saved.beside("copy")),
            version.map(|it| format!("{} {}", it.len, it.modified))?,
        );
        if saved.as_ref().and_then(SavedPlace::read).is_some_and(|(bytes, _)| bytes == version.as_bytes()) {
            return Some(original);
        }
        let original = files::original_of(log)?;
        // Without it, the copy is sent once its original has changed.
        let _ = saved.map(|saved| saved.write(version.as_bytes(), false));
        Some(original)
    }

    /// The path by which the channel knows a log, or will.
    fn known_as(&self, log: &Path) -> PathBuf {
        if let Some(known) = self.logs.get(log) {
            return known.entry.known_as.clone();
        }
        let entries = self.logs.values().map(|other| &other.entry);
        // A pattern has its own registry, and `--resume` uses that of the directory.
        let resumed =
            log.parent().and_then(|dir| registry::registered_as(log, &(self.rules.place_of)(&dir.join(""))?));
        let is_free = |known_as: &PathBuf| entries.clone().all(|other| other.known_as != *known_as);
        resumed.filter(is_free).unwrap_or_else(|| registry::unused_path(log, entries))
    }

    fn open(&mut self, log: Log, of: usize, files: &BTreeMap<PathBuf, Listed>) -> Change {
        let known_as = self.known_as(&log.path);
        if let Some(known) = self.logs.get_mut(&log.path) {
            known.is_open = true;
            return Change::New { log, known_as, skipped: Vec::new() };
        }
        let appeared = if self.is_first_scan { Vec::new() } else { log.rotated.clone() };
        let mut log = log.with_all_rotated(&self.logs());
        let rotated = log.rotated.iter().filter_map(|path| Some((path.clone(), files.get(path)?.file)));
        self.left_out.extend(rotated.map(|(path, file)| (path, LeftOut { file, head: None, doubt: None })));
        if self.copies.remove(&log.path) {
            log.rotated.clear();
        }
        // They are older than the first run, or belong to the log that had this path. Otherwise all their lines are new.
        let skips = self.all.get(of).is_some_and(|watched| watched.saved.is_none()) || known_as != log.path;
        let skipped = log.rotated.extract_if(.., |file| skips && !appeared.contains(file)).collect();
        self.warn_of_copy(&log, files);
        let file = files.get(&log.path).map(|listed| listed.file);
        let entry =
            Entry { known_as: known_as.clone(), dir: directory_of(&log.path), files: Vec::from_iter(file) };
        self.logs.insert(log.path.clone(), Followed { of, entry, is_open: true, missing_since: None });
        Change::New { log, known_as, skipped }
    }

    /// Warns if another log, or a rotated file, begins with all lines of a new log. Equal content proves no copy, so that it is sent.
    fn warn_of_copy(&self, new: &Log, files: &BTreeMap<PathBuf, Listed>) {
        let len = |path: &Path| files.get(path).map(|listed| listed.version.len);
        // The first scan would compare each file with each other one.
        let may_be_it = |other: &&PathBuf| {
            !new.rotated.contains(other) && (!self.is_first_scan || len(other) == len(&new.path))
        };
        let mut others = self.logs.keys().chain(self.left_out.keys()).filter(may_be_it);
        let new = &new.path;
        // An export without rows has the header of all others.
        let has_rows = || {
            let start = Content::open(new, true).and_then(|file| file.bytes(0, WINDOW)).unwrap_or_default();
            !rows::has_table_name(new) || start.trim_ascii_end().contains(&b'\n')
        };
        if let Some(log) =
            others.find(|other| *other != new && roles::is_copy_of(new, other)).filter(|_| has_rows())
        {
            self.status.warn(format_args!(
                "{} has only lines that {} has too, and they may be sent from both: keep copies in another directory",
                new.display(),
                log.display()
            ));
        }
    }

    /// The new files of the last scan that have no name any more. Others that waited were reported with their obstacle.
    fn missed(&self, waiting: BTreeMap<PathBuf, Waiting>, files: &BTreeMap<PathBuf, Listed>) -> Vec<Change> {
        let is_missed = |(path, Waiting { file, version, obstacle }): &(PathBuf, Waiting)| {
            matches!(obstacle, None | Some(Obstacle::Growing))
                && version.is_some_and(|version| version.len > 0)
                && !path.exists()
                && !rotation::name_after_gzip(path).exists()
                && !self.logs.contains_key(path)
                && files.values().all(|listed| Some(listed.file) != *file)
        };
        waiting.into_iter().filter(is_missed).map(|(path, _)| Change::Missed(path)).collect()
    }

    /// Warns of files that are named like rotations, but are written like logs.
    fn warn_of_growing(&mut self, files: &BTreeMap<PathBuf, Listed>) {
        for (path, LeftOut { doubt, .. }) in &mut self.left_out {
            let Some(now) = files.get(path).map(|listed| listed.version.len) else { continue };
            let grows = |(_, since, len): &mut (PathBuf, Instant, u64)| {
                std::mem::replace(len, now) < now && since.elapsed() > COPY_TIME
            };
            if let Some((log, ..)) = doubt.take_if(grows) {
                Log { path: log, rotated: vec![path.clone()] }
                    .not_followed()
                    .inspect(|warning| self.status.warn(warning));
            }
        }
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
