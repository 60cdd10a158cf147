//! Notices that known logs were moved, overwritten or removed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::{Change, Directories, Followed, Listed, Missing, directory_of};
use crate::input::content::Content;
use crate::input::follow::identity::Identity;
use crate::input::follow::place::begins_with;
use crate::input::follow::registry::Entry;
use crate::input::follow::rotation;
use crate::input::follow::{Known, SentLog};

impl Directories {
    /// The export that a file was before it got a name such as `yesterday.csv`.
    pub(super) fn former_log(&self, path: &Path, file: Identity) -> Option<&Followed> {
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
    pub(super) fn forget_rewritten(&mut self, files: &BTreeMap<PathBuf, Listed>) {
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
    pub(super) fn close_overwritten(&mut self, files: &BTreeMap<PathBuf, Listed>) -> Vec<Change> {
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
    pub(super) fn follow_moves(&mut self, files: &BTreeMap<PathBuf, Listed>) -> Vec<Change> {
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
    pub(super) fn close_gone(&mut self, files: &BTreeMap<PathBuf, Listed>) -> Vec<Change> {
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
}
