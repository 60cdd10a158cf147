//! The logs of followed directories and patterns, which come and go while the command runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::identity::Identity;
use super::{Log, packed, rotation};
use crate::input::content::{Content, FileId, Version};
use crate::terminal::status::Status;

/// How often directories are read. A new file is followed when it is there the second time.
pub(crate) const SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// How long a log and its rotated files must be gone before it is closed.
const GONE_TIME: Duration = Duration::from_secs(60);
/// Endings of files that get another name when they are complete.
const TEMPORARY: [&[u8]; 5] = [b".tmp", b".part", b".partial", b".filepart", b".crdownload"];

/// A directory, or the files below it that match a pattern.
#[derive(Clone, Debug)]
pub(crate) struct Directory {
    /// Without links.
    pub(crate) path: PathBuf,
    /// The rest of the path, in whose names `*` stands for any text. Empty for all files of the directory.
    pub(crate) pattern: PathBuf,
}

impl Directory {
    /// Its files, and links to files, by name. A missing directory has none. Directories below it that cannot be read are added to `unread`.
    fn list(&self, unread: &mut Vec<(PathBuf, io::Error)>) -> io::Result<Vec<PathBuf>> {
        let mut names: Vec<&[u8]> = self.pattern.iter().map(OsStrExt::as_bytes).collect();
        let Some(last) = names.pop() else {
            let is_final =
                |name: &[u8]| matches(b"*", name) && !TEMPORARY.iter().any(|ending| name.ends_with(ending));
            return entries(&self.path, is_final, Path::is_file);
        };
        let mut below = |dirs: Vec<PathBuf>, pattern, is_kind: fn(&Path) -> bool| {
            let mut found = Vec::new();
            for dir in dirs {
                match entries(&dir, |name| matches(pattern, name), is_kind) {
                    Ok(entries) => found.extend(entries),
                    Err(error) if dir == self.path => return Err(error),
                    Err(error) => unread.push((dir, error)),
                }
            }
            Ok(found)
        };
        let mut dirs = vec![self.path.clone()];
        for name in names {
            dirs =
                below(dirs, name, Path::is_dir)?.iter().filter_map(|dir| dir.canonicalize().ok()).collect();
        }
        below(dirs, last, Path::is_file)
    }

    /// Returns whether this is one of its files now.
    pub(crate) fn has(&self, file: &Path) -> bool {
        self.list(&mut Vec::new()).is_ok_and(|files| files.iter().any(|other| other == file))
    }

    /// A warning if it has directories that are not followed.
    pub(crate) fn mention_subdirectories(&self) -> Option<String> {
        let found = entries(&self.path, |name| matches(b"*", name), Path::is_dir).ok()?;
        let first = found.first().filter(|_| self.pattern.as_os_str().is_empty())?;
        let more =
            if found.len() > 1 { format!(", nor are {} more", found.len() - 1) } else { String::new() };
        Some(format!(
            "the directory {} is not followed{more}: for the logs in all of them, give a pattern such as '{}/*/*.log'",
            first.display(),
            self.path.display()
        ))
    }
}

/// The entries of a directory that have such a name and kind, sorted. A missing directory has none.
fn entries(
    dir: &Path,
    has_name: impl Fn(&[u8]) -> bool,
    is_kind: fn(&Path) -> bool,
) -> io::Result<Vec<PathBuf>> {
    let all = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        all => all?,
    };
    let mut paths = all.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| has_name(rotation::name(path)) && is_kind(path));
    paths.sort();
    Ok(paths)
}

/// As in a shell, `*` does not match the dot of a hidden name.
fn matches(pattern: &[u8], name: &[u8]) -> bool {
    if !pattern.contains(&b'*') || name.starts_with(b".") && !pattern.starts_with(b".") {
        return pattern == name;
    }
    let mut parts = pattern.split(|byte| *byte == b'*');
    let (first, last) = (parts.next().unwrap_or_default(), parts.next_back().unwrap_or_default());
    let middle = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    let after = |rest: &[u8], part| memchr::memmem::find(rest, part).map(|at| at + <[u8]>::len(part));
    middle.and_then(|middle| parts.try_fold(middle, |rest, part| Some(&rest[after(rest, part)?..]))).is_some()
}

/// A change in the logs to follow.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// A log has appeared, perhaps with rotated files.
    New(Log),
    /// A log and its rotated files are gone.
    Gone(PathBuf),
}

/// A log that is followed.
#[derive(Debug, Default)]
struct Followed {
    /// The file that had its name last.
    file: Option<Identity>,
    /// That file is in a directory under another name.
    renamed: Option<PathBuf>,
    missing_since: Option<Instant>,
}

/// Directories and patterns, and which of their files are followed.
#[derive(Debug)]
pub(crate) struct Directories {
    all: Vec<Directory>,
    /// Also the files that the command line names, which stay.
    logs: BTreeMap<PathBuf, Followed>,
    named: Vec<PathBuf>,
    /// Files that the command writes.
    written: Vec<FileId>,
    /// The files of the last scan that are not followed, and need not be.
    left_out: BTreeSet<PathBuf>,
    /// The other ones, and whether a warning has said why not yet.
    waiting: BTreeMap<PathBuf, (Version, bool)>,
    /// Directories that a pattern matches, and that could not be read.
    unread: Vec<PathBuf>,
    max_logs: usize,
    gone_time: Duration,
    status: Status,
}

impl Directories {
    /// At most `max_logs` are followed at a time, of which some are `named` and never closed.
    pub(crate) fn new(
        all: Vec<Directory>,
        named: Vec<PathBuf>,
        max_logs: usize,
        status: Status,
    ) -> Directories {
        let (logs, written, left_out, waiting, unread) = Default::default();
        Directories {
            all,
            logs,
            named,
            written,
            left_out,
            waiting,
            unread,
            max_logs,
            gone_time: GONE_TIME,
            status,
        }
    }

    /// The files that there are now, and those of them that a pattern names.
    ///
    /// # Errors
    /// A directory cannot be read.
    pub(crate) fn list(&mut self) -> Result<(Vec<PathBuf>, Vec<PathBuf>)> {
        let (mut files, mut matched, mut unread) = (Vec::new(), Vec::new(), Vec::new());
        for dir in &self.all {
            let found = dir
                .list(&mut unread)
                .with_context(|| format!("the directory {} cannot be read", dir.path.display()))?;
            if !dir.pattern.as_os_str().is_empty() {
                matched.extend_from_slice(&found);
            }
            files.extend(found);
        }
        for (dir, error) in unread.iter().filter(|(dir, _)| !self.unread.contains(dir)) {
            self.status.warn(format_args!("the directory {} is not followed yet: {error}", dir.display()));
        }
        self.unread = unread.into_iter().map(|(dir, _)| dir).collect();
        Ok((files, matched))
    }

    /// These `logs` are followed from the start, and the other `files` of the first list are not. `written` are never followed.
    pub(crate) fn begin(&mut self, logs: &[PathBuf], files: Vec<PathBuf>, written: Vec<FileId>) {
        let followed = |log: &PathBuf| (log.clone(), Followed { file: identity(log), ..Followed::default() });
        (self.logs, self.written) = (logs.iter().map(followed).collect(), written);
        self.left_out = files.into_iter().filter(|file| !logs.contains(file)).collect();
    }

    /// The logs that are followed.
    pub(crate) fn logs(&self) -> Vec<PathBuf> {
        self.logs.keys().cloned().collect()
    }

    /// Reads the directories again. Blocks.
    ///
    /// # Errors
    /// One cannot be read.
    pub(crate) fn scan(&mut self) -> Result<Vec<Change>> {
        let (files, matched) = self.list()?;
        let files: BTreeSet<PathBuf> = files.into_iter().collect();
        self.left_out.retain(|file| files.contains(file));
        self.waiting.retain(|file, _| files.contains(file));
        let mut changes = Vec::new();
        let is_new = |file: &PathBuf| !self.logs.contains_key(file) && !self.left_out.contains(file);
        let mut new: Vec<PathBuf> = files.into_iter().filter(is_new).collect();
        new.retain(|file| !self.leaves_out(file));
        if !new.is_empty() {
            let paths = self.logs().into_iter().chain(new.iter().cloned()).collect();
            let named = [self.logs(), matched].concat();
            for mut log in Log::group(paths, &named) {
                log.rotated.retain(|file| new.contains(file));
                changes.extend(self.see(log).map(Change::New));
            }
        }
        changes.extend(self.close_gone().into_iter().map(Change::Gone));
        Ok(changes)
    }

    /// Leaves a new file out if its lines are sent anyway, or are written by this command. Returns whether it does.
    fn leaves_out(&mut self, file: &Path) -> bool {
        let is_written = file.metadata().is_ok_and(|file| self.written.contains(&FileId::of(&file)));
        let is_packed = rotation::unpacked(file).is_some_and(|plain| self.logs.contains_key(&plain));
        let found = identity(file);
        let same = self.logs.iter_mut().find(|(_, log)| found.is_some() && log.file == found);
        let is_renamed = same.is_some();
        if let Some((path, log)) =
            same.filter(|(path, _)| !rotation::is_rotated(file, path) && !path.is_symlink())
        {
            log.renamed = Some(file.to_owned());
            self.status.warn(format_args!(
                "{} is {} under another name, and is not sent again now. The next run takes it for a new file: move it out of the \
                 directory before that",
                file.display(),
                path.display()
            ));
        }
        let is_left_out = is_written || is_packed || is_renamed;
        if is_left_out {
            self.left_out.insert(file.to_owned());
        }
        is_left_out
    }

    /// Takes note of a log and its new rotated files. Returns it if it is to be followed from now on.
    fn see(&mut self, log: Log) -> Option<Log> {
        if self.logs.contains_key(&log.path) {
            // Rotations that keep the file were recognised by its identity.
            let is_doubtful =
                |file: &&PathBuf| !log.has_usual_name(file) && rotation::unpacked(file).is_none();
            let doubtful =
                Log { rotated: log.rotated.iter().filter(is_doubtful).cloned().collect(), ..log.clone() };
            doubtful.not_followed().inspect(|warning| self.status.warn(warning));
            self.left_out.extend(log.rotated);
            return None;
        }
        let version = Version::of(&log.path.metadata().ok()?);
        let Some((before, is_reported)) = self.waiting.get(&log.path).copied() else {
            self.waiting.insert(log.path, (version, false));
            return None;
        };
        let obstacle = match Content::open(&log.path, true) {
            _ if self.logs.len() >= self.max_logs => Some(format!(
                "{} is not followed yet: one command takes {} files",
                log.path.display(),
                self.max_logs
            )),
            Err(error) => Some(format!("{} is not followed yet: {error}", log.path.display())),
            Ok(content) if content.is_gzip && before != version => {
                self.waiting.insert(log.path, (version, false));
                return None;
            }
            Ok(content) if content.is_gzip && is_reported => return None,
            Ok(content) => packed::damage(&content, &log.path),
        };
        if let Some(warning) = obstacle {
            if !is_reported {
                self.status.warn(warning);
            }
            self.waiting.insert(log.path, (version, true));
            return None;
        }
        self.waiting.remove(&log.path);
        let log = log.with_all_rotated(&self.logs());
        self.left_out.extend(log.rotated.iter().cloned());
        self.logs.insert(log.path.clone(), Followed::default());
        Some(log)
    }

    /// Looks at the logs, and forgets those that have been gone for a while.
    fn close_gone(&mut self) -> Vec<PathBuf> {
        let Directories { logs, named, left_out, gone_time, .. } = self;
        let is_gone = |path: &PathBuf, log: &mut Followed| {
            let file = identity(path);
            log.file = file.or(log.file);
            let is_kept = || {
                named.contains(path)
                    || log.renamed.as_ref().is_some_and(|file| left_out.contains(file))
                    || !rotation::rotated(path, &[]).is_ok_and(|files| files.is_empty())
            };
            if file.is_some() || is_kept() {
                log.missing_since = None;
                return false;
            }
            log.missing_since.get_or_insert_with(Instant::now).elapsed() >= *gone_time
        };
        let gone: Vec<PathBuf> =
            logs.iter_mut().filter_map(|(path, log)| is_gone(path, log).then(|| path.clone())).collect();
        logs.retain(|path, _| !gone.contains(path));
        gone
    }
}

fn identity(path: &Path) -> Option<Identity> {
    let file = path.metadata().ok()?;
    Some(Identity::new(FileId::of(&file).inode, file.created().ok()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_matches_any_text() {
        for (pattern, name, expected) in [
            ("*.log", "app.log", true),
            ("*.log", "app.log.1", false),
            ("a*a", "a", false),
            ("a*b*c", "a-c-b-c", true),
            ("a*b*c", "a-c", false),
            ("**", "x", true),
            ("*.log", ".a.log", false),
            ("a", "ab", false),
        ] {
            assert_eq!(matches(pattern.as_bytes(), name.as_bytes()), expected, "{pattern} {name}");
        }
    }

    #[test]
    fn logs_come_and_go_within_the_limit_and_their_other_names_are_no_logs() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let all = vec![Directory { path: dir.path().to_owned(), pattern: PathBuf::new() }];
        let new = Directories::new(all, Vec::new(), 2, Status::new(false, true));
        let mut directories = Directories { gone_time: Duration::ZERO, ..new };
        let mut after = |change: &dyn Fn()| {
            change();
            (0..3).flat_map(|_| directories.scan().unwrap()).collect::<Vec<_>>()
        };
        let write = |name: &str| fs::write(path(name), name).unwrap();
        let rename = |from: &str, to: &str| fs::rename(path(from), path(to)).unwrap();
        let remove = |name: &str| fs::remove_file(path(name)).unwrap();
        let new = |name: &str| Change::New(Log::alone(path(name)));
        let rotated = Change::New(Log { path: path("a.log"), rotated: vec![path("a.log.1")] });
        assert_eq!(
            after(&|| ["a.log", "a.log.1", "b.part", ".hidden"].into_iter().for_each(write)),
            [rotated]
        );
        assert_eq!(after(&|| rename("b.part", "b")), [new("b")]);
        assert_eq!(after(&|| write("c")), [], "beyond the limit");
        assert_eq!(after(&|| rename("a.log", "a.log.2")), []);
        assert_eq!(after(&|| rename("b", "renamed")), []);
        assert_eq!(after(&|| remove("renamed")), [Change::Gone(path("b")), new("c")]);
        assert_eq!(
            after(&|| ["a.log.1", "a.log.2"].into_iter().for_each(remove)),
            [Change::Gone(path("a.log"))]
        );
    }
}
