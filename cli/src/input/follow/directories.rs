//! The logs of followed directories and patterns, which come and go, also while nothing runs.
//!
//! A new name is not always a new log. It may be a rotated file, a log that was moved, or a second name of a file whose lines are sent
//! anyway. Identities tell these apart, and the [`registry`] keeps them from one run to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::identity::Identity;
use super::registry::{self, Entry};
use super::rotation::{self, Name};
use super::{Directory, Log, SavedPlace, is_compressed_twin, packed};
use crate::input::content::{Content, FileId, Version};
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
    /// A log is followed from now on. If the channel does not know it by the second path, its rotated files are sent first.
    New(Log, PathBuf),
    /// A log and its rotated files are gone, or have another path.
    Gone(PathBuf),
}

/// Which logs one command can follow.
#[derive(Clone, Debug)]
pub(crate) struct Rules {
    /// The logs that the command line names. They are followed whatever happens.
    pub(crate) named: Vec<PathBuf>,
    /// Files that the command writes.
    pub(crate) written: Vec<FileId>,
    pub(crate) max_logs: usize,
    /// The channel knows logs by their file names alone.
    pub(crate) is_by_name: bool,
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
    /// Only its name makes it a rotation of this log: since when, and its length.
    doubt: Option<(PathBuf, Instant, u64)>,
}

/// Directories and patterns, and which of their files are followed.
#[derive(Debug)]
pub(crate) struct Directories {
    /// Each with the place of its registry, and what that has: `None` in its first run.
    all: Vec<(Directory, Option<SavedPlace>, Option<Vec<u8>>)>,
    rules: Rules,
    logs: BTreeMap<PathBuf, Followed>,
    left_out: BTreeMap<PathBuf, LeftOut>,
    /// Logs that are not followed yet, as they were last, and whether a warning has said why.
    waiting: BTreeMap<PathBuf, (Option<Version>, bool)>,
    /// Directories that a pattern matches, and that could not be read.
    unread: Vec<PathBuf>,
    is_first_scan: bool,
    gone_time: Duration,
    status: Status,
}

impl Directories {
    /// Nothing is followed before the first scan. Each directory comes with the place of its registry.
    pub(crate) fn new(
        all: Vec<(Directory, Option<SavedPlace>)>,
        rules: Rules,
        status: Status,
    ) -> Directories {
        let load = |(dir, place): (Directory, Option<SavedPlace>)| {
            let saved = place.as_ref().and_then(SavedPlace::read);
            (dir, place, saved)
        };
        let all: Vec<_> = all.into_iter().map(load).collect();
        let mut logs = BTreeMap::new();
        for (of, (.., saved)) in all.iter().enumerate() {
            let followed =
                |(path, entry)| (path, Followed { of, entry, is_open: false, missing_since: None });
            logs.extend(registry::decode(saved.as_deref().unwrap_or_default()).into_iter().map(followed));
        }
        logs.retain(|path, _| !rules.named.contains(path));
        let (left_out, waiting, unread) = Default::default();
        Directories {
            all,
            rules,
            logs,
            left_out,
            waiting,
            unread,
            is_first_scan: true,
            gone_time: GONE_TIME,
            status,
        }
    }

    /// The logs that are followed, or will be, with the named ones.
    pub(crate) fn logs(&self) -> Vec<PathBuf> {
        self.rules.named.iter().chain(self.logs.keys()).cloned().collect()
    }

    /// Reads the directories, and returns what has changed. Blocks.
    ///
    /// # Errors
    /// One cannot be read.
    pub(crate) fn scan(&mut self) -> Result<Vec<Change>> {
        let files = self.list()?;
        let earlier: Vec<Identity> = self.left_out.values().map(|left_out| left_out.file).collect();
        self.left_out.retain(|path, left_out| files.get(path).is_some_and(|now| now.file == left_out.file));
        let mut changes = self.follow_moves(&files);
        changes.extend(self.close_gone(&files));
        for (path, listed) in self.unknown(&files) {
            if self.is_other_name(&path, listed.file, &files) {
                self.left_out.insert(path, LeftOut { file: listed.file, doubt: None });
            }
        }
        let mut waiting = std::mem::take(&mut self.waiting);
        for (log, of) in self.group(&files, &earlier) {
            let before = waiting.remove(&log.path);
            if self.may_open(&log.path, before) {
                changes.push(self.open(log, of, &files));
            }
        }
        self.warn_of_growing(&files);
        self.is_first_scan = false;
        Ok(changes)
    }

    /// Saves the registries that have changed. To be called when the first places of new logs are saved. Blocks.
    pub(crate) fn save(&mut self) {
        for (of, (_, place, saved)) in self.all.iter_mut().enumerate() {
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
        for (of, (dir, ..)) in self.all.iter().enumerate() {
            let cannot = || format!("the directory {} cannot be read", dir.path.display());
            for path in dir.list(&mut unread).with_context(cannot)? {
                let Ok(metadata) = path.metadata() else { continue };
                let (id, version) = (FileId::of(&metadata), Version::of(&metadata));
                if !self.rules.written.contains(&id) {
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
            let is_same_file = |(path, listed): &(PathBuf, Listed)| {
                let is_kept_beside = rotation::is_rotated(path, &old)
                    || path.parent() == old.parent() && rotation::has_counter_at_end(path, &old);
                entry.files.last() == Some(&listed.file) && !is_kept_beside
            };
            let found =
                unknown.iter().position(is_in_same_dir).or_else(|| unknown.iter().position(is_same_file));
            let Some(((path, Listed { of, .. }), log)) =
                found.and_then(|at| Some((unknown.remove(at), self.logs.remove(&old)?)))
            else {
                continue;
            };
            self.status.say(format_args!("{} was moved to {}", old.display(), path.display()));
            closed.extend(log.is_open.then_some(Change::Gone(old)));
            self.logs.insert(path, Followed { of, is_open: false, missing_since: None, ..log });
        }
        closed
    }

    /// Notes the files that the logs are now, and forgets the logs that have been gone for a while.
    fn close_gone(&mut self, files: &BTreeMap<PathBuf, Listed>) -> Vec<Change> {
        let (listed, mut closed): (BTreeSet<u64>, _) =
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
            let is_gone = !is_there && (!log.is_open || since.elapsed() >= self.gone_time);
            closed.extend((is_gone && log.is_open).then(|| Change::Gone(path.clone())));
            !is_gone
        });
        closed
    }

    /// Returns whether a new file has the lines of a log, though it is not named like its rotations.
    fn is_other_name(&self, path: &Path, file: Identity, files: &BTreeMap<PathBuf, Listed>) -> bool {
        if let Some(plain) = rotation::unpacked(path) {
            let is_followed = self.logs.contains_key(&plain) || self.rules.named.contains(&plain);
            if is_followed && !plain.exists()
                || files.contains_key(&plain) && is_compressed_twin(path, &[plain])
            {
                return true;
            }
        }
        let is_named = |log: &&PathBuf| files.get(*log).is_some_and(|listed| listed.file == file);
        let followed = self.logs.iter().find(|(_, log)| log.entry.files.contains(&file)).map(|(log, _)| log);
        let Some(log) = followed.or_else(|| self.rules.named.iter().find(is_named)) else { return false };
        if !rotation::is_rotated(path, log) && !log.is_symlink() {
            self.status.warn(format_args!(
                "{} is not followed: it was {}, and its lines are sent as those of that log",
                path.display(),
                log.display()
            ));
        }
        true
    }

    /// Leaves out the new files that are rotations of open logs. Returns the logs to open, those of earlier runs first, each with the
    /// number of its directory. `earlier` are the files that were left out before, under any name.
    fn group(&mut self, files: &BTreeMap<PathBuf, Listed>, earlier: &[Identity]) -> Vec<(Log, usize)> {
        let closed = self.logs.iter().filter(|(_, log)| !log.is_open);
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
        let logs: Vec<PathBuf> = self.logs().into_iter().chain(others).collect();
        let paths: BTreeSet<PathBuf> =
            missing.map(|log| log.path).chain(logs.clone()).chain(unknown.clone()).collect();
        for mut log in Log::group(paths.into_iter().collect(), &logs) {
            log.rotated.retain(|file| unknown.contains(file));
            if logs.contains(&log.path) {
                self.leave_out_rotated(&log, files, earlier);
            } else {
                let of =
                    [&log.path].into_iter().chain(&log.rotated).find_map(|path| Some(files.get(path)?.of));
                to_open.extend(of.map(|of| (log, of)));
            }
        }
        to_open
    }

    fn leave_out_rotated(&mut self, log: &Log, files: &BTreeMap<PathBuf, Listed>, earlier: &[Identity]) {
        let mut doubtful = Log::alone(log.path.clone());
        for (path, listed) in log.rotated.iter().filter_map(|path| Some((path, files.get(path)?))) {
            let is_new = !earlier.contains(&listed.file) && rotation::unpacked(path).is_none();
            let mut doubt = (is_new && !log.path.is_symlink())
                .then(|| (log.path.clone(), Instant::now(), listed.version.len));
            if doubt.take_if(|_| !log.has_usual_name(path)).is_some() {
                doubtful.rotated.push(path.clone());
            }
            self.left_out.insert(path.clone(), LeftOut { file: listed.file, doubt });
        }
        doubtful.not_followed().inspect(|warning| self.status.warn(warning));
    }

    /// Returns whether a log can be followed now. Otherwise it waits. `before` is what it was in the last scan.
    fn may_open(&mut self, log: &Path, before: Option<(Option<Version>, bool)>) -> bool {
        let version = log.metadata().ok().map(|metadata| Version::of(&metadata));
        let (is_unchanged, is_reported) =
            before.map_or((false, false), |(last, is_reported)| (last == version, is_reported));
        let known_as = self.logs.get(log).map_or(log, |log| &log.entry.known_as);
        let open = self.logs.values().filter(|log| log.is_open).map(|log| &log.entry.known_as);
        let open: Vec<&PathBuf> = open.chain(&self.rules.named).collect();
        let namesake =
            open.iter().find(|other| self.rules.is_by_name && other.file_name() == known_as.file_name());
        let waits = |why: String| Some(Some(format!("{} is not followed yet: {why}", log.display())));
        let obstacle = match (Content::open(log, true), namesake) {
            _ if before.is_none() && !self.is_first_scan => Some(None),
            _ if open.len() >= self.rules.max_logs => {
                waits(format!("one command takes {} files", self.rules.max_logs))
            }
            (_, Some(other)) => waits(format!(
                "{} has the same file name, and --source knows a file by that",
                other.display()
            )),
            (Err(error), _) => version.and_then(|_| waits(error.to_string())),
            // A compressed file is read only when it is complete.
            (Ok(content), _) if content.is_gzip && !self.is_first_scan && (!is_unchanged || is_reported) => {
                self.waiting.insert(log.to_owned(), (version, is_unchanged));
                return false;
            }
            (Ok(content), _) => packed::damage(&content, log).map(Some),
        };
        let Some(warning) = obstacle else { return true };
        warning.iter().filter(|_| !is_reported).for_each(|warning| self.status.warn(warning));
        self.waiting.insert(log.to_owned(), (version, warning.is_some()));
        false
    }

    fn open(&mut self, log: Log, of: usize, files: &BTreeMap<PathBuf, Listed>) -> Change {
        if let Some(known) = self.logs.get_mut(&log.path) {
            known.is_open = true;
            return Change::New(log, known.entry.known_as.clone());
        }
        let mut log = log.with_all_rotated(&self.logs());
        let rotated = log.rotated.iter().filter_map(|path| Some((path.clone(), files.get(path)?.file)));
        self.left_out.extend(rotated.map(|(path, file)| (path, LeftOut { file, doubt: None })));
        // Any other log has appeared since the first run, and so have all its lines.
        if self.all.get(of).is_some_and(|(.., saved)| saved.is_none()) {
            log.not_followed().inspect(|warning| self.status.warn(warning));
            log.rotated.clear();
        }
        // A log that was moved away keeps the path by which the channel knows it.
        let mut known_as = log.path.clone();
        while self.logs.values().any(|other| other.entry.known_as == known_as) {
            known_as.as_mut_os_string().push("~");
        }
        let file = files.get(&log.path).map(|listed| listed.file);
        let entry =
            Entry { known_as: known_as.clone(), dir: directory_of(&log.path), files: Vec::from_iter(file) };
        self.logs.insert(log.path.clone(), Followed { of, entry, is_open: true, missing_since: None });
        Change::New(log, known_as)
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
    let dir = file.parent().and_then(|dir| dir.metadata().ok());
    dir.map_or(Identity(0), |dir| Identity::new(FileId::of(&dir).inode, dir.created().ok()))
}

#[cfg(test)]
impl Directories {
    pub(super) fn closing_at_once(self) -> Directories {
        Directories { gone_time: Duration::ZERO, ..self }
    }
}
