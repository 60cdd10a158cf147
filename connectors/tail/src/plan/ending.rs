//! The meaning of a generation's end: a rotation, a new export, an edit or a loss.

use std::path::Path;

use netchan_formats::Split;
use netchan_formats::csv::Table;

use crate::ledger::{Generation, Location};
use crate::mark::{Ends, hash};
use crate::options::Options;

/// Rows that are remembered of each end of an export.
const SAMPLE: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// Nothing is to be said.
    Complete,
    /// Its file has left the log's rotations, and others may do so unseen.
    OutOfSight,
    /// An export with other rows, or the file of another log, has taken its place.
    Replaced,
    /// It was emptied or edited, and the new content is sent whole.
    Rewritten,
    /// The same, but the run leaves that decision to the user.
    Refused,
    Lost,
}

/// The part of a generation's remembered rows that the next one has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shared {
    None,
    SomeOrUnknown,
    Most,
}

#[derive(Clone, Copy)]
pub(crate) struct Succession<'a> {
    pub(crate) old: &'a Generation,
    pub(crate) next: &'a Generation,
    /// A later generation was found among the rotated files.
    pub(crate) was_rotated: bool,
    pub(crate) shared: Shared,
    pub(crate) is_export: bool,
    pub(crate) follows: bool,
    /// The channel has records of the old one.
    pub(crate) has_records: bool,
    /// The old one is an open file that has no name anywhere.
    pub(crate) is_deleted: bool,
    /// The log is missing, and the next file may be one of its own, as `app-20261219.log`.
    pub(crate) is_given_up: bool,
}

impl Succession<'_> {
    pub(crate) fn ending(&self) -> Ending {
        let Succession { old, next, .. } = *self;
        let lacks_lines = old.sent.mark.len < old.longest.max(old.seen.len);
        // The channel may have some or all of these after all.
        let is_ahead = old.ahead.records > 0;
        let is_new_export = self.is_export && self.shared == Shared::None;
        match old.location {
            Location::Unseen => Ending::Lost,
            _ if old.is_blank() => Ending::Complete,

            // Its end is known.
            Location::Rotated if old.has_file && is_ahead => Ending::Complete,
            Location::Rotated | Location::Renamed | Location::Held if lacks_lines => Ending::Lost,
            Location::Rotated => Ending::Complete,
            Location::Held if old.was_rotated || self.is_deleted && self.was_rotated => Ending::Complete,
            Location::Held if self.is_deleted && is_new_export => Ending::Replaced,
            Location::Held if self.is_deleted => Ending::Rewritten,
            Location::Renamed | Location::Held => Ending::OutOfSight,

            // It may have grown before it went.
            Location::Head if next.sent.is_adopted && !self.was_rotated && !lacks_lines => Ending::Replaced,
            Location::Head if self.is_given_up && !lacks_lines => Ending::OutOfSight,
            Location::Head if self.was_rotated => Ending::Lost,
            Location::Head if !self.follows && !self.has_records => Ending::Complete,
            Location::Head if is_new_export && !(self.follows && lacks_lines) => Ending::Replaced,
            Location::Head if !self.follows => Ending::Refused,
            Location::Head if self.shared == Shared::Most => Ending::Rewritten,
            Location::Head if lacks_lines && !is_ahead => Ending::Lost,
            Location::Head if self.is_export || old.version.id == next.version.id => Ending::Rewritten,
            Location::Head => Ending::Lost,
        }
    }
}

pub(crate) fn hash_of_row(line: &[u8]) -> Option<u64> {
    Some(line.trim_ascii()).filter(|line| !line.is_empty()).map(hash)
}

/// Returns hashes of the first and last rows of an export, without the header, titles and totals that the next one has too.
pub(crate) fn sample(ends: &Ends, log: &Path, options: &Options) -> Option<Vec<u64>> {
    let newline = match &options.split {
        Split::Rows(rows) => rows.clone().in_file(&ends.head[..], options.limit).ok()?.newline(),
        _ => b'\n',
    };
    let lines = |bytes| <[u8]>::split(bytes, |byte| *byte == newline);
    let titles = match &options.split {
        Split::Rows(rows) if options.table.as_ref().is_some_and(Table::has_header_row) => {
            lines(&ends.head).position(|line| rows.is_header(line))
        }
        _ => None,
    };
    let (header, is_cut) =
        (titles.unwrap_or(0) + usize::from(options.is_table(log)), ends.len > ends.tail.len() as u64);
    let mut table = options.table.clone();
    table.iter_mut().for_each(|table| lines(&ends.head).take(header).for_each(|line| table.pass(line)));
    let row = |line: &[u8]| {
        hash_of_row(line).filter(|_| !table.as_ref().is_some_and(|table| table.is_filler(line)))
    };
    let first = lines(&ends.head).skip(header).filter_map(row).take(SAMPLE);
    let last: Vec<_> = lines(&ends.tail).skip(header.max(is_cut.into())).collect();
    let rows: Vec<u64> = first.chain(last.into_iter().rev().filter_map(row).take(SAMPLE)).collect();
    // Very long rows tell nothing, nor do rows of several lines.
    let has_quoted_lines = rows.is_empty() && lines(&ends.head).skip(header).any(|line| line.contains(&b'"'));
    Some(rows).filter(|rows| !has_quoted_lines && (!is_cut || rows.len() > SAMPLE))
}
