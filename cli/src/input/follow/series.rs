//! The order of a log's rotated files.
//!
//! Their names tell it, because their times may be new: `gzip -c`, `cp` and `touch` change them. A number in the name is higher for an
//! older file after most rotations, and lower after others. Files that are known to be older or newer than another one show which it is.

use std::io;
use std::path::{Path, PathBuf};

use super::rotation::{self, Name, Neighbour, date};
use crate::input::content::FileId;

/// What a file is to another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Age {
    Older,
    Newer,
}

/// Rotated files of a log, the oldest first.
#[derive(Debug)]
pub(super) struct Series {
    pub(super) files: Vec<Neighbour>,
    /// The names tell the order. Otherwise it is that of the times.
    is_by_name: bool,
    /// That numbers rise is only assumed, for want of a file that is surely older or newer.
    pub(super) is_assumed: bool,
}

impl Series {
    /// The rotated files that `log` has now. See [`new`](Self::new). `others` are logs of their own.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub(super) fn look(
        log: &Path,
        others: &[PathBuf],
        pivot: Option<FileId>,
        age: impl Fn(&Neighbour) -> Option<Age>,
    ) -> io::Result<Series> {
        let files = rotation::rotated(log, others)?;
        let is_dated =
            rotation::dated_target(log).is_some() && files.iter().any(|file| date(&file.path, log).is_some());
        let named_after = if is_dated { log.to_owned() } else { rotation::real(log) };
        Ok(Series::new(files, &named_after, pivot, age))
    }

    /// Sorts rotated files of `log`. `pivot` is one of them, and `age` what is surely known of the others beside it.
    fn new(
        mut files: Vec<Neighbour>,
        log: &Path,
        pivot: Option<FileId>,
        age: impl Fn(&Neighbour) -> Option<Age>,
    ) -> Series {
        files.sort_by(|a, b| a.modified.cmp(&b.modified).then_with(|| a.path.cmp(&b.path)));
        let names: Option<Vec<Name>> = files.iter().map(|file| Name::of(&file.path, log)).collect();
        let Some(mut names) = names else {
            return Series { files, is_by_name: false, is_assumed: false };
        };
        let is_number = |name: &Name| matches!(name, Name::Number(_));
        let count = names.iter().filter(|name| is_number(name)).count();
        // `2026-12-19` and `20261219` cannot be compared.
        let width = |name: &Name| match name {
            Name::Number(_) => None,
            Name::Date(date) => date.first()?.checked_ilog10(),
        };
        if names.windows(2).any(|pair| width(&pair[0]) != width(&pair[1])) {
            // The way of rotation was changed.
            return Series { files, is_by_name: false, is_assumed: false };
        }
        let mut ages: Vec<Option<Age>> =
            files.iter().map(|file| age(file).filter(|_| Some(file.id) != pivot)).collect();
        let has_pivot = files.iter().any(|file| Some(file.id) == pivot);
        // It comes first whichever way the numbers go, and tells nothing of that.
        let stray = (0..files.len()).find(|&at| {
            is_zero(&files[at].path, log)
                && ages[at] == Some(Age::Older)
                && (has_pivot || at + 1 < files.len())
        });
        let stray = stray.map(|at| {
            names.remove(at);
            ages.remove(at);
            files.remove(at)
        });
        let pivot = files.iter().position(|file| Some(file.id) == pivot);
        let rises = count == 0 || rises(&files, &names, pivot, &ages);
        let is_assumed = count > 0 && rises && stray.is_none() && ages.iter().all(Option::is_none);
        let mut named: Vec<(Name, Neighbour)> = names.into_iter().zip(files).collect();
        named.sort_by(|(a, _), (b, _)| if rises { a.cmp(b) } else { b.cmp(a) });
        let files = stray.into_iter().chain(named.into_iter().map(|(_, file)| file)).collect();
        Series { files, is_by_name: true, is_assumed }
    }

    /// Whether the names surely tell which files come after the `last` one.
    pub(super) fn tells_what_follows(&self, last: Option<FileId>) -> bool {
        self.is_by_name && !self.is_assumed && self.files.iter().any(|file| Some(file.id) == last)
    }

    /// The files after the `last` one. If that is not among them, those that were modified after `time`.
    pub(super) fn after(&self, last: Option<FileId>, time: i64) -> impl Iterator<Item = &Neighbour> {
        let at = self.files.iter().position(|file| Some(file.id) == last);
        let is_later = move |(place, file): &(usize, &Neighbour)| match at {
            Some(at) if self.is_by_name => *place > at,
            _ => file.modified > time || file.modified == time && at.is_some_and(|at| *place > at),
        };
        self.files.iter().enumerate().filter(is_later).map(|(_, file)| file)
    }
}

/// Whether `file` is named like `app.log.0`. Most rotations begin at 1, and never rename such a file, which a person or an earlier tool has left.
pub(super) fn is_zero(file: &Path, log: &Path) -> bool {
    Name::of(file, log) == Some(Name::Number(0)) && rotation::has_counter_at_end(file, log)
}

/// Whether a newer file has a higher number: only if all that is known says so. `files` are in the order of their times.
fn rises(files: &[Neighbour], names: &[Name], pivot: Option<usize>, ages: &[Option<Age>]) -> bool {
    let with = |age: Option<Age>| (0..files.len()).filter(move |at| Some(*at) != pivot && ages[*at] == age);
    let mut pairs: Vec<(usize, usize)> = match pivot {
        Some(pivot) if ages.contains(&Some(Age::Older)) => {
            with(Some(Age::Older)).map(|at| (at, pivot)).collect()
        }
        Some(pivot) if ages.contains(&Some(Age::Newer)) => {
            with(Some(Age::Newer)).map(|at| (pivot, at)).collect()
        }
        // There was no older file to be known.
        Some(pivot) => with(None).map(|at| (pivot, at)).collect(),
        None => with(Some(Age::Older)).flat_map(|old| with(None).map(move |new| (old, new))).collect(),
    };
    if pairs.is_empty() {
        let is_later = |at: &usize| files[at - 1].modified < files[*at].modified;
        pairs = (1..files.len()).filter(is_later).map(|at| (at - 1, at)).collect();
    }
    !pairs.is_empty() && pairs.iter().all(|&(older, newer)| names[older] < names[newer])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `name=time`, the files in some order. Returns the names in the order that is found. The pivot is marked with `*`, what is surely
    /// older with `<`.
    fn sorted(files: &str) -> String {
        let (mut all, mut pivot, mut older) = (Vec::new(), None, Vec::new());
        for (inode, word) in (1..).zip(files.split(' ')) {
            let (path, time) = word.trim_end_matches(['*', '<']).split_once('=').unwrap();
            let id = FileId::new(1, inode);
            if word.ends_with('*') {
                pivot = Some(id);
            }
            if word.ends_with('<') {
                older.push(id);
            }
            let modified = time.parse().unwrap();
            all.push(Neighbour { path: PathBuf::from(path), id, created: None, modified });
        }
        let series = Series::new(all, Path::new("a.log"), pivot, |file| {
            older.contains(&file.id).then_some(Age::Older)
        });
        series.files.iter().map(|file| file.path.to_str().unwrap()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn names_tell_the_order_though_times_are_new() {
        for (files, expected) in [
            ("a.log.1=5 a.log.2.gz=9 a.log.3=1", "a.log.3 a.log.2.gz a.log.1"),
            ("a.log.10=3 a.log.9=3 a.log.1=3", "a.log.10 a.log.9 a.log.1"),
            ("a-20261219.log=9 a-20261220.log.gz=3", "a-20261219.log a-20261220.log.gz"),
            ("a.log-2026-12-19.10=1 a.log-2026-12-19.9=2", "a.log-2026-12-19.9 a.log-2026-12-19.10"),
            ("a.log-1766131200=2 a.log-1766131100=3", "a.log-1766131100 a.log-1766131200"),
            ("a.log.2026-12-20=2 a.log-20261219=1", "a.log-20261219 a.log.2026-12-20"),
            // These do not begin with the year.
            ("a-19-12-2026.log=2 a-20-11-2026.log=1", "a-20-11-2026.log a-19-12-2026.log"),
            ("a.log-19122026=2 a.log-20112026=1", "a.log-20112026 a.log-19122026"),
            ("a.log.1=3 a.log-20261220=2 a.log.old=1", "a.log.old a.log-20261220 a.log.1"),
        ] {
            assert_eq!(sorted(files), expected, "{files}");
        }
    }

    #[test]
    fn an_older_file_with_the_number_zero_tells_nothing_of_the_others() {
        for (files, expected) in [
            ("a.log.0=1< a.log.1=3 a.log.2=2*", "a.log.0 a.log.2 a.log.1"),
            ("a.log.0=1< a.log.1=2* a.log.2=3", "a.log.0 a.log.1 a.log.2"),
            ("a.log.0=1< a.log.1=3< a.log.2=2<", "a.log.0 a.log.2 a.log.1"),
            ("a.log.0=3< a.log.1=2< a.log.2=1<", "a.log.2 a.log.1 a.log.0"),
            ("a.log.0=2 a.log.1.gz=3* a.log.2.gz=1<", "a.log.2.gz a.log.1.gz a.log.0"),
        ] {
            assert_eq!(sorted(files), expected, "{files}");
        }
    }

    #[test]
    fn numbers_rise_if_all_that_is_known_says_so() {
        for (files, expected) in [
            ("a-1.log=1 a-2.log=2 a-3.log=3", "a-1.log a-2.log a-3.log"),
            ("a-1.log=1 a-2.log=9* a-3.log=3", "a-3.log a-2.log a-1.log"),
            ("a-1.log=1< a-2.log=9* a-3.log=3", "a-1.log a-2.log a-3.log"),
            ("a-2.log=9* a-3.log=3", "a-2.log a-3.log"),
            ("a.log.1=3 a.log.2=9*", "a.log.2 a.log.1"),
            ("a.log.1=3 a.log.2=9* a.log.3=4<", "a.log.3 a.log.2 a.log.1"),
        ] {
            assert_eq!(sorted(files), expected, "{files}");
        }
    }
}
