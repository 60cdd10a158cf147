//! The meaning of file names: rotations, backups, temporary files and exports.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

/// Endings of compressed files. Only gzip is read.
const PACKED: [&str; 4] = [".gz", ".xz", ".zst", ".bz2"];

/// Endings that a rotation may put after its counter, as logrotate's `addextension` does.
const ADDED: [&str; 4] = [".old", ".bak", ".log", ".txt"];

/// Words in dates.
const DATE_WORDS: [&str; 13] =
    ["W", "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// Digits of the shortest date, and of the shortest one that begins with the year.
const DATE: usize = 6;
const FULL_DATE: usize = 8;

pub(crate) fn name(path: &Path) -> &[u8] {
    path.file_name().unwrap_or_default().as_bytes()
}

pub(crate) fn directory(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new("/"))
}

/// Splits a name before its last dot.
pub(crate) fn stem_and_extension(name: &[u8]) -> (&[u8], &[u8]) {
    name.split_at(memchr::memrchr(b'.', name).filter(|dot| *dot > 0).unwrap_or(name.len()))
}

fn strip<'a>(name: &'a [u8], endings: &[&str]) -> Option<&'a [u8]> {
    endings.iter().find_map(|ending| name.strip_suffix(ending.as_bytes())).filter(|rest| !rest.is_empty())
}

fn plain_name(path: &Path) -> &[u8] {
    strip(name(path), &PACKED).unwrap_or(name(path))
}

/// Returns the path that a compressed file had before.
pub(crate) fn unpacked(path: &Path) -> Option<PathBuf> {
    Some(path.with_file_name(OsStr::from_bytes(strip(name(path), &PACKED)?)))
}

pub(crate) fn is_log(path: &Path) -> bool {
    name(path).ends_with(b".log")
}

/// Returns true for `.csv` and `.tsv`, also if they are compressed.
pub fn is_table(path: &Path) -> bool {
    strip(&plain_name(path).to_ascii_lowercase(), &[".csv", ".tsv"]).is_some()
}

pub(crate) fn is_json(path: &Path) -> bool {
    strip(&name(path).to_ascii_lowercase(), &[".json", ".jsonl", ".ndjson"]).is_some()
}

/// Returns true if such a file gets another name when it is complete.
pub(crate) fn is_temporary(path: &Path) -> bool {
    strip(name(path), &[".tmp", ".part", ".partial", ".filepart", ".crdownload"]).is_some()
}

/// Returns true for hidden files, and for the lock files of Microsoft Office.
pub(crate) fn is_hidden(path: &Path) -> bool {
    name(path).starts_with(b".") || name(path).starts_with(b"~$")
}

/// Returns the original of `a.csv~`, `a.csv.bak` or `a.csv.orig`.
pub(crate) fn backup_of(path: &Path) -> Option<PathBuf> {
    Some(path.with_file_name(OsStr::from_bytes(strip(name(path), &["~", ".bak", ".orig"])?)))
}

/// Returns the original of `a (1).csv`, `a - Copy.csv`, `Copy of a.csv` or `a-backup.log`.
pub(crate) fn copy_of(path: &Path) -> Option<PathBuf> {
    static ADDED: LazyLock<Option<Regex>> = LazyLock::new(|| {
        Regex::new(
            r"(?i)^copy( \(\d+\))? of |( -)? (\((\d+|copy)\)|copy( \(?\d+\)?)?)|[-_.](copy|backup|bak)\b",
        )
        .ok()
    });
    let name = path.file_name()?.to_str()?;
    let added = ADDED.as_ref()?.find_iter(name).last()?;
    Some(path.with_file_name([&name[..added.start()], &name[added.end()..]].concat()))
}

/// Matches a name against a pattern with `*`. As in a shell, that does not match the dot of a hidden name.
pub(crate) fn matches(pattern: &[u8], name: &[u8]) -> bool {
    if !pattern.contains(&b'*') || name.starts_with(b".") && !pattern.starts_with(b".") {
        return pattern == name;
    }
    let mut parts = pattern.split(|byte| *byte == b'*');
    let (first, last) = (parts.next().unwrap_or_default(), parts.next_back().unwrap_or_default());
    let middle = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    let after = |rest: &[u8], part: &[u8]| memchr::memmem::find(rest, part).map(|at| at + part.len());
    middle.and_then(|middle| parts.try_fold(middle, |rest, part| Some(&rest[after(rest, part)?..]))).is_some()
}

/// The kinds of name that a rotated file may have, the surest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Style {
    /// `app.log.1`, `app.log-20261219`.
    Suffix,
    /// `app.1.log`, `app-20261219.log`.
    Infix,
    /// `worker-1.log` and `orders-20261219.csv`, which may as well be logs of their own.
    Sibling,
    /// `app.log.gz`.
    Packed,
}

/// The place in the order of rotations that a name tells.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Counter {
    Number(u64),
    /// The largest unit comes first.
    Date(Vec<u64>),
    /// `.old`, `-19-12-2026`.
    Unordered,
}

/// The name of a file, read as a rotation of a log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Rotation {
    pub(crate) style: Style,
    pub(crate) counter: Counter,
    /// The counter with `N` for each short number and `D` for each long one. One way of rotating gives one shape.
    pub(crate) shape: Vec<u8>,
    /// An ending such as `.bak` follows the counter.
    pub(crate) has_ending: bool,
}

impl Rotation {
    /// Compares the two file names alone.
    pub(crate) fn of(file: &Path, log: &Path) -> Option<Rotation> {
        let (plain, (stem, extension)) = (plain_name(file), stem_and_extension(name(log)));
        let suffix = plain.strip_prefix(name(log));
        let before_ending = suffix.and_then(|suffix| strip(suffix, &ADDED));
        let text = before_ending.or(suffix).or_else(|| plain.strip_prefix(stem)?.strip_suffix(extension))?;
        let is_packed_log = text.is_empty() && plain != name(file);
        if !is_packed_log && !is_counter(text) {
            return None;
        }
        let counter = counter(text).unwrap_or(Counter::Unordered);
        let style = match counter {
            _ if is_packed_log => Style::Packed,
            Counter::Number(_) if !text.starts_with(b".") && (suffix.is_none() || extension.is_empty()) => {
                Style::Sibling
            }
            _ if suffix.is_some() => Style::Suffix,
            Counter::Number(_) => Style::Infix,
            _ if is_log(log) => Style::Infix,
            _ => Style::Sibling,
        };
        let letter = |part: &[u8]| match part {
            [other] if !other.is_ascii_digit() => *other,
            _ if part.len() < DATE => b'N',
            _ => b'D',
        };
        let shape = text.chunk_by(|a, b| a.is_ascii_digit() && b.is_ascii_digit()).map(letter).collect();
        Some(Rotation { style, counter, shape, has_ending: before_ending.is_some() })
    }

    /// Returns true if files with such a name are nearly always rotations.
    pub(crate) fn is_sure(&self) -> bool {
        self.style <= Style::Infix
    }

    pub(crate) fn number(&self) -> Option<u64> {
        if let Counter::Number(number) = self.counter { Some(number) } else { None }
    }
}

/// Returns the date that a file's name has added to that of `log`.
pub(crate) fn date(file: &Path, log: &Path) -> Option<Vec<u64>> {
    if let Counter::Date(date) = Rotation::of(file, log)?.counter { Some(date) } else { None }
}

/// Returns the logs of which `file` may be a rotation, the longest name first.
pub(crate) fn logs_of(file: &Path) -> Vec<(PathBuf, Rotation)> {
    let plain = plain_name(file);
    let (stem, extension) = stem_and_extension(plain);
    let cuts = (1..plain.len()).rev().filter(|cut| b".-_".contains(&plain[*cut]));
    let names = cuts.flat_map(|cut| {
        [stem.get(..cut).map(|stem| [stem, extension].concat()), Some(plain[..cut].to_vec())]
    });
    let logs = [plain.to_vec()]
        .into_iter()
        .chain(names.flatten())
        .map(|log| file.with_file_name(OsStr::from_bytes(&log)));
    let mut logs: Vec<_> = logs.filter_map(|log| Rotation::of(file, &log).map(|it| (log, it))).collect();
    logs.dedup();
    logs
}

/// Returns true if `file` has a usual name for a rotation of `log`.
pub fn is_rotation(file: &Path, log: &Path) -> bool {
    file.parent() == log.parent() && Rotation::of(file, log).is_some_and(|it| it.is_sure())
}

/// Returns true for `.1`, `-20261219`, `.2026-12-19T08:15` and `.old`.
fn is_counter(text: &[u8]) -> bool {
    let [b'.' | b'-' | b'_', rest @ ..] = text else { return false };
    let digits = rest.iter().filter(|byte| byte.is_ascii_digit()).count();
    let is_of_date = |word: &[u8]| digits >= DATE && DATE_WORDS.iter().any(|known| known.as_bytes() == word);
    let mut words = rest.split(|byte| byte.is_ascii_digit() || b".-_:TZ".contains(byte));
    rest == b"old" || digits > 0 && words.all(|word| word.is_empty() || is_of_date(word))
}

fn counter(text: &[u8]) -> Option<Counter> {
    let text =
        std::str::from_utf8(text).ok().filter(|text| !text.contains(|c: char| c.is_ascii_lowercase()))?;
    let groups: Vec<&str> =
        text.split(|c: char| !c.is_ascii_digit()).filter(|group| !group.is_empty()).collect();
    let numbers: Vec<u64> = groups.iter().map(|group| group.parse().ok()).collect::<Option<_>>()?;
    match (groups.first()?.len(), &numbers[..]) {
        (..FULL_DATE, &[number @ ..100_000]) => Some(Counter::Number(number)),
        (4, &[1970..=2999, 1..=12, ..]) => Some(Counter::Date(numbers)),
        // The time may follow the day without a separator.
        (len @ FULL_DATE.., _) => {
            let (year, month) = (groups[0][..4].parse().ok()?, groups[0][4..6].parse().ok()?);
            let is_since_1970 = len >= 10 && groups[0].starts_with('1');
            (matches!((year, month), (1970..=2999, 1..=12)) || is_since_1970)
                .then_some(Counter::Date(numbers))
        }
        _ => None,
    }
}
