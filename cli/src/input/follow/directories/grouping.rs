//! Decides which new files are logs of their own, and which are rotations or other names of a log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::{Directories, LeftOut, Listed};
use crate::input::content::Content;
use crate::input::follow::identity::Identity;
use crate::input::follow::rotation::{self, Name};
use crate::input::follow::{
    Known, Log, Role, SavedPlace, SentLog, has_table_name, is_compressed_twin, packed, roles,
};

/// A file that still grows after this time is no copy that a rotation makes.
const COPY_TIME: Duration = Duration::from_secs(10);

impl Directories {
    /// Returns whether a new file has the lines of a log, though it is not named like its rotations.
    pub(super) fn is_other_name(
        &self,
        path: &Path,
        file: Identity,
        files: &BTreeMap<PathBuf, Listed>,
    ) -> bool {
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
        if followed.is_some() && has_table_name(path) && !log.is_symlink() {
            self.status.tell(format_args!(
                "{} was renamed to {}: rows that were sent before are not sent again",
                log.display(),
                path.display()
            ));
        } else if !rotation::is_rotated(path, log) && !log.is_symlink() {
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
    pub(super) fn group(
        &mut self,
        files: &BTreeMap<PathBuf, Listed>,
        earlier: &[Identity],
    ) -> Vec<(Log, usize)> {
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
                || roles::has_rows_of(path, log)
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
            self.left_out.insert(path.clone(), LeftOut { doubt, ..LeftOut::new(listed.file) });
        }
        doubtful.not_followed().inspect(|warning| self.status.warn(warning));
    }

    /// Warns of files that are named like rotations, but are written like logs.
    pub(super) fn warn_of_growing(&mut self, files: &BTreeMap<PathBuf, Listed>) {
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
