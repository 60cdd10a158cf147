//! Finds the files that a rotation made: `app.log.1`, `app.log-20261219.gz`, `app-20261219.log` beside `app.log`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use super::identity::Identity;
use crate::input::content::{Content, FileId, Version};

/// Endings of compressed files. Those of gzip are read.
const PACKED: [&[u8]; 4] = [b".gz", b".xz", b".zst", b".bz2"];
/// Endings that a rotation may put after its number or date, as logrotate's `addextension` does.
const ADDED: [&[u8]; 4] = [b".old", b".bak", b".log", b".txt"];
/// Words in dates.
const MONTHS: [&[u8]; 12] =
    [b"Jan", b"Feb", b"Mar", b"Apr", b"May", b"Jun", b"Jul", b"Aug", b"Sep", b"Oct", b"Nov", b"Dec"];
/// How often a directory is read in which files are renamed all the time.
const MAX_LISTS: usize = 100;
/// The digits of a short date.
pub(super) const DATE: usize = 6;

/// A file in the directory of a log.
#[derive(Clone, Debug)]
pub(super) struct Neighbour {
    pub(super) path: PathBuf,
    pub(super) id: FileId,
    /// `None` if the file system does not know.
    pub(super) created: Option<SystemTime>,
    /// When it was last modified, in nanoseconds since 1970.
    pub(super) modified: i64,
}

impl Neighbour {
    /// Opens the file, also if it was renamed since the directory was read. Returns its path now.
    ///
    /// # Errors
    /// It cannot be read. [`NotFound`](io::ErrorKind::NotFound) if it was deleted.
    pub(super) fn open(&self, unpacks: bool) -> io::Result<(Content, PathBuf)> {
        let mut path = self.path.clone();
        for _ in 0..MAX_LISTS {
            match Content::open(&path, unpacks) {
                Ok(content) if content.id == self.id => return Ok((content, path)),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            let files = neighbours(path.parent().unwrap_or(Path::new("/")), |_, _| true)?;
            match files.into_iter().find(|file| file.id == self.id) {
                Some(file) => path = file.path,
                None => break,
            }
        }
        Err(io::ErrorKind::NotFound.into())
    }
}

/// The first file that `is_it` accepts, of those that may be the one with this identity: wherever that was renamed to, then the
/// log itself, then rotated files, the newest first, since a rotation may copy or compress. `others` are logs of their own.
///
/// # Errors
/// The directory cannot be read.
pub(super) fn find(
    log: &Path,
    identity: Option<Identity>,
    unpacks: bool,
    others: &[PathBuf],
    is_it: impl Fn(&Content) -> io::Result<bool>,
) -> io::Result<Option<(Content, PathBuf)>> {
    let (dir, name) = place_of(log);
    let is_rotated = rotated_names(log, &name);
    // `gzip app.log` is a rotation by hand.
    let packed = name_after_gzip(&dir.join(&name));
    let is_named = |other: &OsStr| {
        other == name
            || (is_rotated(other) || dir.join(other) == packed) && !others.contains(&dir.join(other))
    };
    let is_same =
        |file: &Neighbour| identity.is_some_and(|identity| identity.matches(file.id.inode, file.created));
    let mut files = neighbours(&dir, |other, inode| {
        is_named(other) || identity.is_some_and(|identity| identity.may_have(inode))
    })?;
    // Any new file may have got the inode of a deleted log, and a copy of its lines begins alike.
    files.retain(|file| is_same(file) || file.path.file_name().is_some_and(is_named));
    files.sort_by_key(|file| {
        let is_log = file.path.file_name() == Some(&name);
        (!is_same(file), !is_log, Reverse(file.modified))
    });
    for file in files {
        // A file that cannot be read is not the one: it may be half compressed.
        if let Ok((content, path)) = file.open(unpacks)
            && is_it(&content).unwrap_or(false)
        {
            return Ok(Some((content, path)));
        }
    }
    Ok(None)
}

/// Rotated files of `log`, in any order. `others` are logs of their own.
///
/// # Errors
/// The directory cannot be read.
pub(super) fn rotated(log: &Path, others: &[PathBuf]) -> io::Result<Vec<Neighbour>> {
    let (dir, name) = place_of(log);
    let is_rotated = rotated_names(log, &name);
    let mut files = neighbours(&dir, |other, _| is_rotated(other) && !others.contains(&dir.join(other)))?;
    // A log is rotated in one way only.
    if files.iter().any(|file| excludes_numbers(&file.path, log)) {
        files.retain(|file| !may_be_another(&file.path, log));
    }
    // Beside `app.log.2`, `app.log.1.bak` is somebody's backup.
    let has_added = |file: &Neighbour| {
        let rest = without_packing(self::name(&file.path)).strip_prefix(name.as_encoded_bytes());
        rest.is_some_and(|rest| without_added(rest) != rest)
    };
    if !files.iter().all(has_added) {
        files.retain(|file| !has_added(file));
    }
    // While a file is compressed, both are there.
    files.retain(|file| !unpacked(&file.path).is_some_and(|path| path.exists()));
    Ok(files)
}

/// Selects the rotated files of `log`, whose name without links is `real`. Those of a [dated](dated_target) link include its earlier targets.
fn rotated_names(log: &Path, real: &OsStr) -> impl Fn(&OsStr) -> bool {
    let newest = date(Path::new(real), log);
    move |other| {
        let is_earlier = |newest| date(Path::new(other), log).is_some_and(|date| &date < newest);
        has_rotated_name(other.as_encoded_bytes(), real.as_encoded_bytes())
            || newest.as_ref().is_some_and(is_earlier)
    }
}

/// The target of a link that is rotated by pointing it to the next file, which has its name with a date: `app.log -> app-20261219.log`.
pub(crate) fn dated_target(log: &Path) -> Option<PathBuf> {
    Some(real(log)).filter(|target| date(target, log).is_some())
}

/// The name that a compressed file had before.
pub(super) fn unpacked(path: &Path) -> Option<PathBuf> {
    let path = path.as_os_str().as_encoded_bytes();
    let path = PACKED.iter().find_map(|ending| path.strip_suffix(*ending))?;
    Some(PathBuf::from(OsStr::from_bytes(path)))
}

/// The name that a file had if gzip has compressed it since, and no file has that name now.
pub(crate) fn name_before_gzip(path: &Path) -> Option<PathBuf> {
    unpacked(path).filter(|before| name(path).ends_with(b".gz") && !before.exists())
}

pub(crate) fn name_after_gzip(path: &Path) -> PathBuf {
    let mut packed = path.as_os_str().to_owned();
    packed.push(".gz");
    packed.into()
}

/// The path of a log without links: its rotated files are where it points to.
pub(super) fn real(log: &Path) -> PathBuf {
    log.canonicalize().unwrap_or_else(|_| log.to_owned())
}

/// The directory and name of a log.
fn place_of(log: &Path) -> (PathBuf, std::ffi::OsString) {
    let log = real(log);
    let name = log.file_name().unwrap_or_default().to_owned();
    (log.parent().unwrap_or(Path::new("/")).to_owned(), name)
}

/// Files in `dir`. A file that is renamed while the directory is read can be missing or be there twice, so it is read until two
/// lists are the same.
fn neighbours(dir: &Path, is_wanted: impl Fn(&OsStr, u64) -> bool) -> io::Result<Vec<Neighbour>> {
    let mut files = list(dir, &is_wanted)?;
    for _ in 0..MAX_LISTS {
        let names = |files: &[Neighbour]| {
            files.iter().map(|file| (file.path.clone(), file.id)).collect::<BTreeMap<_, _>>()
        };
        let again = list(dir, &is_wanted)?;
        if names(&again) == names(&files) {
            return Ok(again);
        }
        files = again;
    }
    Ok(files)
}

fn list(dir: &Path, is_wanted: impl Fn(&OsStr, u64) -> bool) -> io::Result<Vec<Neighbour>> {
    use std::os::unix::fs::DirEntryExt;
    let mut files = Vec::new();
    let entries = match fs::read_dir(dir) {
        // It is created, or created again, with the log.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(files),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        if !is_wanted(&entry.file_name(), entry.ino()) {
            continue;
        }
        // It may have been renamed or deleted meanwhile.
        let Ok(metadata) = entry.metadata() else { continue };
        if metadata.is_file() {
            let modified = Version::of(&metadata).modified;
            let (id, created) = (FileId::of(&metadata), metadata.created().ok());
            files.push(Neighbour { path: entry.path(), id, created, modified });
        }
    }
    Ok(files)
}

/// Whether `path` is named as a rotated file of `log`.
pub(super) fn is_rotated(path: &Path, log: &Path) -> bool {
    path.parent() == log.parent() && has_rotated_name(name(path), name(log))
}

/// Whether a rotated file of `log` may as well be another log, as `worker-1.log` beside `worker.log`: for a short number in its name.
pub(super) fn may_be_another(path: &Path, log: &Path) -> bool {
    let (path, log) = (name(path), name(log));
    let digits = |name: &[u8]| name.iter().filter(|byte| byte.is_ascii_digit()).count();
    let number = digits(path).saturating_sub(digits(log));
    // `app.log.1`, `syslog.1`
    let is_at_end = path.strip_prefix(log).is_some_and(|rest| rest.starts_with(b".") || log.contains(&b'.'));
    let is_packed = PACKED.iter().any(|ending| path.ends_with(ending));
    (1..DATE).contains(&number) && !is_at_end && !is_packed
}

/// Whether a rotated file shows that `log` is not rotated to names that [may be another log](may_be_another). `app.2.log.gz` does not.
pub(super) fn excludes_numbers(path: &Path, log: &Path) -> bool {
    !may_be_another(unpacked(path).as_deref().unwrap_or(path), log)
}

/// `app.log.1` and `app.log-20261219`, but not `app-20261219.log`.
pub(super) fn has_counter_at_end(path: &Path, log: &Path) -> bool {
    name(path).starts_with(name(log))
}

/// When a file was last modified, in nanoseconds since 1970.
pub(crate) fn modified(path: &Path) -> Option<i64> {
    Some(Version::of(&path.metadata().ok()?).modified)
}

pub(super) fn without_packing(name: &[u8]) -> &[u8] {
    PACKED.iter().find_map(|ending| name.strip_suffix(*ending)).unwrap_or(name)
}

pub(super) fn name(path: &Path) -> &[u8] {
    path.file_name().unwrap_or_default().as_encoded_bytes()
}

/// Whether a rotation of `log` gives files such names: with a number, a date or `old`, after the name or before its extension.
fn has_rotated_name(name: &[u8], log: &[u8]) -> bool {
    counter(without_packing(name), log).is_some()
}

/// What a rotation has added to the name of a log: `.1`, `-20261219`.
pub(super) fn counter<'a>(name: &'a [u8], log: &[u8]) -> Option<&'a [u8]> {
    if let Some(rest) = name.strip_prefix(log) {
        return Some(without_added(rest)).filter(|rest| is_counter(rest));
    }
    let dot = log.iter().rposition(|&byte| byte == b'.').filter(|&dot| dot > 0)?;
    let (stem, extension) = log.split_at(dot);
    name.strip_prefix(stem)?.strip_suffix(extension).filter(|rest| is_counter(rest))
}

fn without_added(counter: &[u8]) -> &[u8] {
    ADDED
        .iter()
        .find_map(|ending| counter.strip_suffix(*ending))
        .filter(|rest| !rest.is_empty())
        .unwrap_or(counter)
}

/// The log of which `path` is a rotated file by its name.
pub(super) fn log_of(path: &Path) -> Option<PathBuf> {
    let name = without_packing(name(path));
    let dot = name.iter().rposition(|&byte| byte == b'.');
    let ends = [name.len()].into_iter().chain(dot);
    let mut logs = ends
        .flat_map(|end| (1..end).map(move |start| (start, end)))
        .filter(|&(start, end)| is_counter(&name[start..end]))
        .map(|(start, end)| path.with_file_name(OsStr::from_bytes(&[&name[..start], &name[end..]].concat())));
    // `web-1-20261219.log` belongs to `web-1.log`.
    logs.clone().find(|log| date(path, log).is_some()).or_else(|| logs.next())
}

/// `.1`, `-20261219`, `.2026-12-19T08:15`, `.old`.
fn is_counter(text: &[u8]) -> bool {
    match text {
        [b'.' | b'-' | b'_', b'o', b'l', b'd'] => true,
        [b'.' | b'-' | b'_', rest @ ..] => {
            let mut words = rest.split(|byte| byte.is_ascii_digit() || b".-_:TZ".contains(byte));
            let is_date = rest.iter().filter(|byte| byte.is_ascii_digit()).count() >= DATE;
            rest.iter().any(u8::is_ascii_digit)
                && words.all(|word| word.is_empty() || is_date && (word == b"W" || MONTHS.contains(&word)))
        }
        _ => false,
    }
}

/// Digits of the shortest date that begins with the year.
const FULL_DATE: usize = 8;

/// The place in the order that a name tells.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Name {
    /// `.1`, `-12`.
    Number(u64),
    /// `-20261219`, `.2026-12-19.1`, `-1766131200`: the largest unit first.
    Date(Vec<u64>),
}

impl Name {
    /// `None` if the name does not tell the order, as `-19-12-2026`.
    pub(super) fn of(path: &Path, log: &Path) -> Option<Name> {
        let counter = std::str::from_utf8(counter(without_packing(name(path)), name(log))?).ok()?;
        if counter.contains(|c: char| c.is_ascii_lowercase()) {
            return None;
        }
        let groups: Vec<&str> =
            counter.split(|c: char| !c.is_ascii_digit()).filter(|group| !group.is_empty()).collect();
        let numbers: Vec<u64> = groups.iter().map(|group| group.parse().ok()).collect::<Option<_>>()?;
        match (groups.first()?.len(), &numbers[..]) {
            (..FULL_DATE, &[number]) if number < 100_000 => Some(Name::Number(number)),
            (4, &[1970..=2999, 1..=12, ..]) => Some(Name::Date(numbers)),
            // The year, month and day may be followed by the time without a separator.
            (len @ FULL_DATE.., &[first, ..]) => {
                let date = first / 10_u64.pow(u32::try_from(len - FULL_DATE).ok()?);
                let is_date =
                    (1970..=2999).contains(&(date / 10_000)) && (1..=12).contains(&(date / 100 % 100));
                // Seconds or smaller units since 1970.
                let is_time = len >= 10 && groups[0].starts_with('1');
                (is_date || is_time).then_some(Name::Date(numbers))
            }
            _ => None,
        }
    }
}

/// The date in the name of a file of `log`, the largest unit first.
pub(super) fn date(path: &Path, log: &Path) -> Option<Vec<u64>> {
    match Name::of(path, log)? {
        Name::Date(date) => Some(date),
        Name::Number(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn names_of_rotated_files_are_recognised_and_other_logs_are_not() {
        for name in [
            "app.log.1",
            "app.log.12.gz",
            "app.log-20261219",
            "app.log-20261219.xz",
            "app.log.2026-12-19T08:15",
            "app.log.old",
            "app-2026-12-19.log",
            "app.1.log.gz",
        ] {
            assert!(has_rotated_name(name.as_bytes(), b"app.log"), "{name}");
            assert_eq!(log_of(Path::new(name)), Some("app.log".into()), "{name}");
        }
        for name in [
            "app.log",
            "app.log.gz",
            "app.log.bak",
            "app.log.offset",
            "app.log~",
            "app.log.",
            "app2.log",
            "app-errors.log",
            "app-errors.log.1",
            "app.logs.1",
            "xapp.log.1",
        ] {
            assert!(!has_rotated_name(name.as_bytes(), b"app.log"), "{name}");
        }
        assert!(has_rotated_name(b"syslog.1", b"syslog") && !has_rotated_name(b"syslog2", b"syslog"));
    }

    #[test]
    fn a_file_is_found_under_its_new_name_and_not_mistaken_for_the_one_with_the_old_name() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        fs::write(path("app.log.1"), "one").unwrap();
        let files = rotated(&path("app.log"), &[]).unwrap();
        fs::rename(path("app.log.1"), path("app.log.2")).unwrap();
        fs::write(path("app.log.1"), "two").unwrap();
        let (content, now) = files[0].open(true).unwrap();
        assert_eq!((content.bytes(0, 3).unwrap(), now), (b"one".to_vec(), path("app.log.2")));
        drop(content);
        fs::remove_file(path("app.log.2")).unwrap();
        assert_eq!(files[0].open(true).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_file_that_has_got_the_inode_of_a_deleted_log_is_not_taken_for_it() {
        let dir = tempfile::tempdir().unwrap();
        let (log, other) = (dir.path().join("app.log"), dir.path().join("received"));
        fs::write(&other, "one").unwrap();
        let file = Content::open(&other, true).unwrap();
        let is_found = |identity| find(&log, Some(identity), true, &[], |_| Ok(true)).unwrap().is_some();
        let deleted = Identity::new(file.id.inode, Some(SystemTime::UNIX_EPOCH + Duration::from_secs(1000)));
        assert!(!is_found(deleted));
        assert!(is_found(Identity::of(&file)), "renamed");
        assert!(is_found(Identity::new(file.id.inode, None)), "without a creation time");
        fs::rename(other, dir.path().join("app.log.1")).unwrap();
        assert!(is_found(deleted), "a rotation may be a copy");
    }

    #[test]
    fn a_short_number_in_a_name_may_mean_another_log() {
        for (path, log, expected) in [
            ("worker-1.log", "worker.log", true),
            ("worker.12.log", "worker.log", true),
            ("worker-1", "worker", true),
            ("node1-2.log", "node1.log", true),
            ("worker-1.log.gz", "worker.log", false),
            ("worker-old.log", "worker.log", false),
            ("worker-20261219.log", "worker.log", false),
            ("worker.log.1", "worker.log", false),
            ("worker.log-1", "worker.log", false),
            ("syslog.1", "syslog", false),
        ] {
            assert_eq!(may_be_another(Path::new(path), Path::new(log)), expected, "{path}");
        }
    }
}
