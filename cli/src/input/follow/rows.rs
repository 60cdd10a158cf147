//! Tells a new export from an edited one of the same name, by some of the rows that were sent.

use std::fmt;
use std::io::{BufRead, BufReader};
use std::num::ParseIntError;
use std::path::Path;
use std::str::FromStr;

use super::place::Hash;
use super::{Options, rotation};
use crate::input::content::Content;
use crate::input::split::Split;

/// Rows that are remembered of the beginning of a file, and of its end.
const COUNT: usize = 4;

/// Hashes of the first and last rows of an export. `None` for a log, or if they are not known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rows(Option<Vec<Hash>>);

impl Rows {
    /// Those in the first bytes of the file at `path`, and in the bytes before `offset`.
    pub(super) fn new(path: &Path, (head, tail): (&[u8], &[u8]), offset: u64, options: &Options) -> Rows {
        if !is_export(path, options) {
            return Rows(None);
        }
        let header = usize::from(is_table(path, options));
        let is_cut = offset > tail.len() as u64;
        let first = head.split(|byte| *byte == b'\n').skip(header).filter_map(hash).take(COUNT);
        let mut last: Vec<_> = tail.split(|byte| *byte == b'\n').skip(header.max(is_cut.into())).collect();
        last.reverse();
        let rows: Vec<Hash> = first.chain(last.into_iter().filter_map(hash).take(COUNT)).collect();
        // Longer rows than these bytes say nothing.
        Rows(Some(rows).filter(|rows| !is_cut || rows.len() > COUNT))
    }

    pub(super) fn or(self, other: Rows) -> Rows {
        Rows(self.0.or(other.0))
    }

    /// Returns whether the file at `path` is an export that has none of them.
    pub(super) fn are_missing_in(&self, path: &Path, options: &Options) -> bool {
        let Some(rows) = self.0.as_ref().filter(|_| is_export(path, options)) else { return false };
        let Ok(input) = Content::open(path, true).and_then(|content| content.from(0)) else { return false };
        let mut lines = BufReader::new(input).split(b'\n');
        lines.all(|line| line.is_ok_and(|line| hash(&line).is_none_or(|row| !rows.contains(&row))))
    }
}

/// Returns whether the first line of a file of this name is a header, which the next export has too.
pub(super) fn is_table(path: &Path, options: &Options) -> bool {
    let name = rotation::without_packing(rotation::name(path)).to_ascii_lowercase();
    options.split == Split::Rows || name.ends_with(b".csv") || name.ends_with(b".tsv")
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

/// `-` if they are not known, or else each one followed by a comma.
impl fmt::Display for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            None => f.write_str("-"),
            Some(rows) => rows.iter().try_for_each(|row| write!(f, "{row},")),
        }
    }
}

impl FromStr for Rows {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Rows, ParseIntError> {
        let rows = (text != "-").then(|| text.split_terminator(',').map(str::parse).collect());
        rows.transpose().map(Rows)
    }
}
