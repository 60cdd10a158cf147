//! Opens a new log, or has it wait until it can be read.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use netchan_formats::encoding::Kind;

use super::{Change, Directories, Followed, LeftOut, Listed, directory_of};
use crate::input::content::{Content, Version};
use crate::input::files;
use crate::input::follow::identity::Identity;
use crate::input::follow::registry::{self, Entry};
use crate::input::follow::{Log, SavedPlace, packed, roles, rotation};

/// A log that is not followed yet, as it was in the last scan.
#[derive(Debug)]
pub(super) struct Waiting {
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

impl Directories {
    /// Returns whether a log can be followed now. Otherwise it waits, which may be one of the `changes`. `before` is what it was in the last scan.
    pub(super) fn may_open(
        &mut self,
        log: &Path,
        file: Option<Identity>,
        before: Option<Waiting>,
        changes: &mut Vec<Change>,
    ) -> bool {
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
                Some(format!("it was made as a copy of {}", original.display()))
            }
            Some(Obstacle::Other(why)) => Some(why.clone()),
        };
        if let Some(why) = why.filter(|_| obstacle != reported) {
            self.status.warn(format_args!("{} is left out until it changes: {why}", log.display()));
            if !matches!(obstacle, Some(Obstacle::Copy(_))) {
                changes.push(Change::Unreadable(log.to_owned(), why));
            }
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
    pub(super) fn known_as(&self, log: &Path) -> PathBuf {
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

    pub(super) fn open(&mut self, log: Log, of: usize, files: &BTreeMap<PathBuf, Listed>) -> Change {
        let known_as = self.known_as(&log.path);
        if let Some(known) = self.logs.get_mut(&log.path) {
            known.is_open = true;
            // The channel may have been deleted, so that this is a first run again.
            let beside = self.is_first_scan.then(|| log.clone().with_all_rotated(&self.logs()).rotated);
            let mut skipped = beside.unwrap_or_default();
            skipped.retain(|file| !log.rotated.contains(file) && log.has_usual_name(file));
            return Change::New { log, known_as, skipped };
        }
        let appeared = if self.is_first_scan { Vec::new() } else { log.rotated.clone() };
        let mut log = log.with_all_rotated(&self.logs());
        let rotated = log.rotated.iter().filter_map(|path| Some((path.clone(), files.get(path)?.file)));
        self.left_out.extend(rotated.map(|(path, file)| (path, LeftOut::new(file))));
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
        if let Some(log) = others.find(|other| *other != new && roles::has_rows_of(new, other)) {
            self.status.warn(format_args!(
                "{} has only lines that {} has too, and they may be sent from both. If that is not meant, keep copies in another directory",
                new.display(),
                log.display()
            ));
        }
    }

    /// The new files of the last scan that have no name any more. Others that waited were reported with their obstacle.
    pub(super) fn missed(
        &self,
        waiting: BTreeMap<PathBuf, Waiting>,
        files: &BTreeMap<PathBuf, Listed>,
    ) -> Vec<Change> {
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
}
