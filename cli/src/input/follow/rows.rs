//! Tells a new export from an edited one of the same name, by some of the rows that were sent, and finds edits by a checksum.

use std::fmt;
use std::io::{BufRead, BufReader};
use std::num::ParseIntError;
use std::path::Path;
use std::str::FromStr;

use netchan_formats::Split;
use netchan_formats::csv::Table;

use super::measured::checksum;
use super::place::Hash;
use super::{Options, rotation};
use crate::input::content::Content;

/// Rows that are remembered of the beginning of a file, and of its end.
const COUNT: usize = 4;

/// A longer file has no checksum: all of it is read for each comparison.
pub(super) const MAX_CHECKED: u64 = 64 << 20;

/// Hashes of some rows of an export, and of a file that [is checked](is_checked), which has a checksum too. A log has neither.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rows {
    /// Hashes of the first and last ones.
    some: Option<Vec<Hash>>,
    /// The length and the checksum of all.
    all: Option<(u64, u32)>,
}

impl Rows {
    /// Those before `offset` in the file at `path`, with its first bytes, those before the offset, and the checksum of all.
    pub(super) fn new(
        path: &Path,
        (head, tail): (&[u8], &[u8]),
        (offset, checksum): (u64, Option<u32>),
        options: &Options,
    ) -> Rows {
        let is_cut = offset > tail.len() as u64;
        let all = checksum.filter(|_| is_cut).map(|checksum| (offset, checksum));
        if !is_export(path, options) && !is_checked(path, options) {
            return Rows::default();
        }
        let header = header_lines(path, head, options);
        let mut table = options.table.clone();
        table.iter_mut().for_each(|table| {
            head.split(|byte| *byte == b'\n').take(header).for_each(|line| table.pass(line))
        });
        let hash =
            |line: &[u8]| hash(line).filter(|_| !table.as_ref().is_some_and(|table| table.is_filler(line)));
        let first = head.split(|byte| *byte == b'\n').skip(header).filter_map(hash).take(COUNT);
        let mut last: Vec<_> = tail.split(|byte| *byte == b'\n').skip(header.max(is_cut.into())).collect();
        last.reverse();
        let rows: Vec<Hash> = first.chain(last.into_iter().filter_map(hash).take(COUNT)).collect();
        // Longer rows than these bytes say nothing.
        // So do rows of several lines, but any file has none of no rows.
        let is_unknown = rows.is_empty()
            && head.split(|byte| *byte == b'\n').skip(header).any(|line| line.contains(&b'"'));
        let some = Some(rows).filter(|rows| !is_unknown && (!is_cut || rows.len() > COUNT));
        Rows { some, all }
    }

    pub(super) fn or(self, other: Rows) -> Rows {
        Rows { some: self.some.or(other.some), all: self.all.or(other.all) }
    }

    pub(super) fn has_checksum(&self) -> bool {
        self.all.is_some()
    }

    /// Returns whether the checksum is that of so many bytes.
    pub(super) fn has_checksum_of(&self, len: u64) -> bool {
        self.all.is_some_and(|(checked, _)| checked == len)
    }

    /// Returns whether the file at `path` has other bytes in their place.
    pub(super) fn differ_from(&self, path: &Path) -> bool {
        self.has_checksum() && Content::open(path, true).is_ok_and(|content| self.differ_in(&content))
    }

    /// The same for a file that is open.
    pub(super) fn differ_in(&self, content: &Content) -> bool {
        self.all.is_some_and(|(len, sent)| checksum(content, len).is_some_and(|now| now != sent))
    }

    /// Returns whether the file at `path` has more than half of the remembered ones. The first half may be a banner that each file has.
    pub(super) fn are_mostly_in(&self, path: &Path) -> bool {
        let Some(rows) = self.some.as_ref().filter(|rows| !rows.is_empty()) else { return false };
        let Ok(input) = Content::open(path, true).and_then(|content| content.from(0)) else { return false };
        let mut missing = rows.clone();
        BufReader::new(input).split(b'\n').map_while(Result::ok).filter_map(|line| hash(&line)).any(|found| {
            missing.retain(|row| *row != found);
            2 * missing.len() < rows.len()
        })
    }

    /// Returns whether the file at `path` is an export that has none of them.
    pub(super) fn are_missing_in(&self, path: &Path, options: &Options) -> bool {
        let Some(rows) = self.some.as_ref().filter(|_| is_export(path, options)) else { return false };
        let Ok(input) = Content::open(path, true).and_then(|content| content.from(0)) else { return false };
        let mut lines = BufReader::new(input).split(b'\n');
        lines.all(|line| line.is_ok_and(|line| hash(&line).is_none_or(|row| !rows.contains(&row))))
    }
}

/// How many lines of a file that begins with `head` are a header or a title above it, which the next export has too.
pub(super) fn header_lines(path: &Path, head: &[u8], options: &Options) -> usize {
    let titles = match &options.split {
        Split::Rows(rows) if options.table.as_ref().is_some_and(Table::has_header_row) => {
            head.split(|byte| *byte == b'\n').position(|line| rows.is_header(line))
        }
        _ => None,
    };
    titles.unwrap_or(0) + usize::from(is_table(path, options))
}

fn is_table(path: &Path, options: &Options) -> bool {
    options.split.is_rows() || has_table_name(path)
}

pub(crate) fn has_table_name(path: &Path) -> bool {
    let name = rotation::without_packing(rotation::name(path)).to_ascii_lowercase();
    name.ends_with(b".csv") || name.ends_with(b".tsv")
}

pub(crate) fn has_json_name(path: &Path) -> bool {
    path.extension().is_some_and(|ending| {
        ["json", "jsonl", "ndjson"].iter().any(|json| ending.eq_ignore_ascii_case(json))
    })
}

/// Returns whether any edit of such a file has it sent again. Nobody edits a log, and it may grow fast.
pub(super) fn is_checked(path: &Path, options: &Options) -> bool {
    options.follows && (is_export(path, options) || options.split.is_lines() && has_json_name(path))
}

/// Returns whether it is usual that such a file is written anew.
pub(super) fn is_export(path: &Path, options: &Options) -> bool {
    options.split.is_lines()
        && (is_table(path, options)
            || options.is_complete && !options.seals && !rotation::name(path).ends_with(b".log"))
}

fn hash(line: &[u8]) -> Option<Hash> {
    Some(line.trim_ascii()).filter(|line| !line.is_empty()).map(Hash::of)
}

/// `-` if no rows are known, or else each one followed by a comma; then `/LENGTH:CHECKSUM`, if that is known.
impl fmt::Display for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.some {
            None => f.write_str("-")?,
            Some(rows) => rows.iter().try_for_each(|row| write!(f, "{row},"))?,
        }
        self.all.iter().try_for_each(|(len, checksum)| write!(f, "/{len}:{checksum}"))
    }
}

impl FromStr for Rows {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Rows, ParseIntError> {
        let (some, all) = text.split_once('/').unwrap_or((text, ""));
        let some = (some != "-").then(|| some.split_terminator(',').map(str::parse).collect()).transpose()?;
        let all = match all.split_once(':') {
            Some((len, checksum)) => Some((len.parse()?, checksum.parse()?)),
            None => None,
        };
        Ok(Rows { some, all })
    }
}
