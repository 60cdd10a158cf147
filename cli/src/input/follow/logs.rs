//! Finds the rotated files among the files of a command line: `app.log*` names one log, not several.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::rotation::{self, Name, excludes_numbers, is_rotated, log_of, may_be_another};
use crate::terminal::units::files_are;

/// A log, with those of its rotated files that were given too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Log {
    pub(crate) path: PathBuf,
    pub(crate) rotated: Vec<PathBuf>,
}

impl Log {
    pub(crate) fn alone(path: PathBuf) -> Log {
        Log { path, rotated: Vec::new() }
    }

    /// The log that exists, and of which `file` has the usual name of a rotation.
    pub(crate) fn of_rotated(file: &Path) -> Option<PathBuf> {
        log_of(file).filter(|log| log.exists() && Log::alone(log.clone()).has_usual_name(file))
    }

    /// The logs that do not exist, although some of `paths` are named like their rotated files.
    pub(crate) fn missing<'a>(paths: impl Iterator<Item = &'a Path>) -> Vec<Log> {
        let mut logs = BTreeMap::<_, Vec<_>>::new();
        for path in paths {
            if let Some(log) = log_of(path).filter(|log| !log.exists() && !may_be_another(path, log)) {
                logs.entry(log).or_default().push(path.to_owned());
            }
        }
        logs.into_iter().map(|(path, rotated)| Log { path, rotated }).collect()
    }

    /// The same with the rotated files that it has now, whether they were given or not. `others` are logs of their own.
    pub(crate) fn with_all_rotated(self, others: &[PathBuf]) -> Log {
        let Ok(files) = rotation::rotated(&self.path, others) else { return self };
        let mut rotated: Vec<_> = files.into_iter().map(|file| file.path).chain(self.rotated).collect();
        rotated.sort();
        rotated.dedup();
        Log { rotated, ..self }
    }

    /// Returns whether none of its rotated files is newer than one with a lower number. Logs that are written side by side have any order.
    pub(crate) fn grows_older_with_numbers(&self) -> bool {
        let mut files: Vec<_> =
            self.rotated.iter().map(|file| (Name::of(file, &self.path), rotation::modified(file))).collect();
        files.retain(|(name, _)| matches!(name, Some(Name::Number(_))));
        files.sort();
        files.is_sorted_by(|lower, higher| lower.1 >= higher.1)
    }

    /// The start of a sentence about its rotated files.
    pub(crate) fn rotated_in_words(&self) -> Option<String> {
        files_are(&self.rotated)
    }

    /// Words for a shell that give the log and files which are named like its first rotated one.
    pub(crate) fn pattern(&self) -> String {
        let log = self.path.display();
        let around = || {
            let (stem, extension) = (self.path.file_stem()?.to_str()?, self.path.extension()?.to_str()?);
            let file = self.rotated.first().filter(|file| !rotation::has_counter_at_end(file, &self.path))?;
            let separator = file.file_name()?.to_str()?.strip_prefix(stem)?.chars().next()?;
            Some(self.path.with_file_name(format!("{stem}{separator}[0-9]*.{extension}*")))
        };
        around().map_or_else(|| format!("{log}*"), |files| format!("{log} {}", files.display()))
    }

    /// The warning that `--follow` leaves its rotated files out, if it has any: they may be files of their own.
    pub(crate) fn not_followed(&self) -> Option<String> {
        Some(format!(
            "{} not followed: such names count as rotations of {}. They may be sent when that is replaced or \
             rewritten, or never. If they are files of their own, and their lines are not in the channel, rename them",
            self.rotated_in_words()?,
            self.path.display()
        ))
    }

    /// A warning if one of `others`, which are sent on their own, is most likely a rotation of this log: `app.1.log`.
    pub(crate) fn mention_likely_rotation(&self, others: &[PathBuf]) -> Option<String> {
        let file = others.iter().find(|other| is_rotated(other, &self.path) && self.has_usual_name(other))?;
        Some(format!(
            "{} is followed as a log of its own. If it is a rotation of {}, lines are sent twice: leave it out, or put the pattern in quotes",
            file.display(),
            self.path.display()
        ))
    }

    /// Assigns each rotated file to its log. `named` are the paths that are not from a directory: a numbered file among them, such as
    /// `worker-1.log`, is a log of its own.
    pub(crate) fn group(paths: Vec<PathBuf>, named: &[PathBuf]) -> Vec<Log> {
        Log::group_around(paths, named, &[])
    }

    /// The same if some paths are known to be logs of their `own`, whatever their names.
    pub(super) fn group_around(paths: Vec<PathBuf>, named: &[PathBuf], own: &[PathBuf]) -> Vec<Log> {
        let is_surely_of = |path: &Path, log: &Path| is_rotated(path, log) && !may_be_another(path, log);
        let is_of = |path: &PathBuf, log: &Path| {
            // A log is rotated in one way only.
            let may_be = || {
                !named.contains(path)
                    && !paths.iter().any(|other| is_rotated(other, log) && excludes_numbers(other, log))
            };
            is_surely_of(path, log) || is_rotated(path, log) && may_be()
        };
        let (rotated, logs): (Vec<_>, Vec<_>) = paths
            .iter()
            .cloned()
            .partition(|path| !own.contains(path) && paths.iter().any(|log| is_of(path, log)));
        let mut logs: Vec<Log> = logs.into_iter().map(Log::alone).collect();
        for path in rotated {
            match logs.iter_mut().find(|log| is_of(&path, &log.path)) {
                Some(log) => log.rotated.push(path),
                None => logs.push(Log::alone(path)),
            }
        }
        logs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `log < its rotated files`, for each log.
    fn grouped(paths: &str, named: &str) -> String {
        let split = |text: &str| text.split_whitespace().map(PathBuf::from).collect::<Vec<_>>();
        let show = |log: Log| {
            let rotated = log.rotated.iter().map(|path| format!(" < {}", path.display()));
            format!("{}{}", log.path.display(), rotated.collect::<String>())
        };
        Log::group(split(paths), &split(named)).into_iter().map(show).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn rotated_files_belong_to_their_log_and_numbered_logs_are_their_own() {
        for (paths, named, expected) in [
            ("a.log a.log.1 a.log.2.gz b.log", "", "a.log < a.log.1 < a.log.2.gz, b.log"),
            ("d/a.log a.log.1", "", "d/a.log, a.log.1"),
            ("w-1.log w.log", "", "w.log < w-1.log"),
            ("w-1.log w.log", "w-1.log w.log", "w-1.log, w.log"),
            ("w-1.log w.log w.log.1", "", "w-1.log, w.log < w.log.1"),
            ("a.log a-20261219.log a-20261219.log.1", "", "a.log < a-20261219.log, a-20261219.log.1"),
            ("a.1.log a.2.log.gz a.log", "", "a.log < a.1.log < a.2.log.gz"),
            ("a.log.1 a.log.2", "", "a.log.1, a.log.2"),
        ] {
            assert_eq!(grouped(paths, named), expected, "{paths}");
        }
    }
}
