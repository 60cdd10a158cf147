//! Lists the files of a followed directory or pattern.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::place::SECOND;
use super::rotation;
use crate::input::content::Version;
use crate::input::files::{is_backup, is_lock_file, is_temporary};

/// After this time without a change, the writer of a temporary file may have died.
const STALE_TIME: Duration = Duration::from_secs(60);
/// The time that a writer has to rename a file that it has finished.
const RENAME_TIME: Duration = Duration::from_secs(6);

/// A directory, or the files below it that match a pattern.
#[derive(Clone, Debug)]
pub(crate) struct Directory {
    /// Without links.
    pub(crate) path: PathBuf,
    /// The rest of the path, in whose names `*` stands for any text. Empty for all files of the directory.
    pub(crate) pattern: PathBuf,
}

impl Directory {
    /// Its files, and links to files, by name; also those that gzip has made of files that match. A missing directory has none. Directories below it that cannot be read are added to `unread`.
    pub(super) fn list(&self, unread: &mut Vec<(PathBuf, io::Error)>) -> io::Result<Vec<PathBuf>> {
        let mut names: Vec<&[u8]> = self.pattern.iter().map(OsStrExt::as_bytes).collect();
        let Some(last) = names.pop() else {
            let is_skipped = |name: &[u8]| is_lock_file(name) || is_temporary(name) || is_backup(name);
            return entries(&self.path, |name| matches(b"*", name) && !is_skipped(name), Path::is_file);
        };
        let mut below = |dirs: Vec<PathBuf>, has_name: &dyn Fn(&[u8]) -> bool, is_kind: fn(&Path) -> bool| {
            let mut found = Vec::new();
            for dir in dirs {
                match entries(&dir, has_name, is_kind) {
                    Ok(entries) => found.extend(entries),
                    Err(error) if dir == self.path => return Err(error),
                    Err(error) => unread.push((dir, error)),
                }
            }
            Ok(found)
        };
        // Only these backups are reported.
        let skips_backups = names.is_empty() && last.ends_with(b"*");
        let mut dirs = vec![self.path.clone()];
        for name in names {
            dirs = below(dirs, &|dir| matches(name, dir), Path::is_dir)?
                .iter()
                .filter_map(|dir| dir.canonicalize().ok())
                .collect();
        }
        below(
            dirs,
            &|file| {
                let is_skipped = skips_backups && is_backup(file);
                matches(last, file) && !is_skipped
                    || file.strip_suffix(b".gz").is_some_and(|plain| matches(last, plain))
            },
            Path::is_file,
        )
    }

    /// Returns whether one of its files matches only by the name that it had before gzip.
    pub(super) fn matched_before_gzip(&self, file: &Path) -> bool {
        self.pattern.file_name().is_some_and(|pattern| !matches(pattern.as_bytes(), rotation::name(file)))
    }

    /// Warnings of the directories, backups and abandoned files in it that are not followed. `mentioned` has those that were there before, and then those of now.
    pub(super) fn mention_skipped(&self, mentioned: &mut Vec<PathBuf>) -> Vec<String> {
        let pattern = self.pattern.as_os_str().as_bytes();
        if !pattern.is_empty() && !pattern.ends_with(b"*") {
            return Vec::new();
        }
        let is_listed = |name: &[u8]| pattern.is_empty() && matches(b"*", name);
        let all = entries(&self.path, |_| true, |_| true).unwrap_or_default();
        let find = |has_name: &dyn Fn(&[u8]) -> bool, is_kind: fn(&Path) -> bool| -> Vec<PathBuf> {
            all.iter().filter(|path| has_name(rotation::name(path)) && is_kind(path)).cloned().collect()
        };
        let dirs = find(&is_listed, Path::is_dir);
        let pattern = if pattern.is_empty() { b"*" } else { pattern };
        let backups = find(&|name| matches(pattern, name) && is_backup(name), Path::is_file);
        let is_stale = |file: &Path| {
            // `cp -p` gives an old time to a file that is about to be renamed.
            let changed = |it: &Metadata| Version { len: 0, modified: it.ctime().saturating_mul(SECOND) };
            file.metadata().is_ok_and(|it| {
                it.is_file() && Version::of(&it).age() >= STALE_TIME && changed(&it).age() >= RENAME_TIME
            })
        };
        let unfinished = find(&|name| is_listed(name) && is_temporary(name), is_stale);
        let new = |found: &[PathBuf]| {
            let mut new = found.iter().filter(|path| !mentioned.contains(path));
            let (first, more) = (new.next()?.display(), new.count());
            Some(format!(
                "{first} is not followed{}",
                if more > 0 { format!(" (and {more} more)") } else { String::new() }
            ))
        };
        let path = self.path.display();
        let warnings = [
            new(&dirs).map(|new| {
                format!(
                    "the directory {new}: for the files in all of them, give the pattern '{path}/*/*' too"
                )
            }),
            new(&backups).map(|new| format!("{new}: names that end in ~, .bak or .orig count as backups")),
            new(&unfinished).map(|new| {
                format!("{new}: its name says that it is unfinished, but it was last written over a minute ago. If it is complete, rename it")
            }),
        ];
        *mentioned = [dirs, backups, unfinished].concat();
        warnings.into_iter().flatten().collect()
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
}
