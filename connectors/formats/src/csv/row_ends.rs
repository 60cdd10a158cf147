//! Finds the ends of rows. The first line of a file decides if a carriage return alone is one.

use std::io::{self, Read};

use super::header::{Columns, KeyColumn};
use super::{BYTE_ORDER_MARK, Quoting, SEPARATORS, clean};

/// Bytes of one read in the search for the end of the first line.
const BLOCK: u64 = 4096;

/// The bytes that end a row outside quotes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Newline {
    /// The first line has not ended yet.
    #[default]
    Unknown,
    Lf,
    /// Another program may append lines with LF to a file with CR.
    CrOrLf,
}

/// How far the search for the end of a row has come, so that no byte is looked at again when more arrive.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Search {
    at: usize,
    quoting: Quoting,
    /// The first newline within quotes.
    line_end: Option<usize>,
    /// The first line has a carriage return without LF, and so many separators. Those within quotes do not count.
    has_lone_cr: bool,
    separators: usize,
}

/// Finds the ends of the rows of one file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowEnds {
    /// `None` before the header.
    separator: Option<u8>,
    is_padded: bool,
    key: KeyColumn,
    newline: Newline,
    /// The separators that a first line with a lone carriage return needs to be several rows. With fewer, it may be one row of the given columns.
    min_separators: usize,
}

impl RowEnds {
    pub(super) fn new(columns: Option<&Columns>, key: KeyColumn) -> RowEnds {
        RowEnds {
            separator: columns.map(|columns| columns.separator),
            is_padded: columns.is_some_and(|columns| columns.is_padded),
            key,
            newline: Newline::Unknown,
            min_separators: columns
                .map(|columns| columns.names.len())
                .filter(|count| *count > 1)
                .unwrap_or(0),
        }
    }

    /// Learns from the first line of a `file` how its rows end, for a splitter that gets only a part of it. A row has at most `limit` bytes.
    #[doc(hidden)]
    pub fn in_file(self, mut file: impl Read, limit: usize) -> io::Result<RowEnds> {
        let (mut first, mut search, mut bytes) = (self, Search::default(), Vec::new());
        while first.newline == Newline::Unknown {
            let before = bytes.len();
            let read = file.by_ref().take(BLOCK).read_to_end(&mut bytes);
            // The first line may end before the damage in a compressed file.
            if bytes.len() == before {
                return read.map(|_| first);
            }
            if first.end(&bytes, &mut search, false).is_some() || bytes.len() - 1 > limit {
                first.pass_row();
            }
        }
        Ok(first)
    }

    /// Returns the last byte of the file's first line, or LF if that is not known.
    #[doc(hidden)]
    pub fn newline(&self) -> u8 {
        if self.newline == Newline::CrOrLf { b'\r' } else { b'\n' }
    }

    /// Takes note that a row has ended. Later ones do not change how rows end.
    pub(crate) fn pass_row(&mut self) {
        if self.newline == Newline::Unknown {
            self.newline = Newline::Lf;
        }
    }

    /// For the rows after `header`, if that was passed, and no other was before.
    #[doc(hidden)]
    pub fn after(mut self, header: Option<&[u8]>) -> RowEnds {
        if let (None, Some(header)) = (self.separator, header) {
            let columns = Columns::parse(clean(header));
            self.separator = Some(columns.as_ref().map_or(b',', |columns| columns.separator));
            self.is_padded = columns.is_ok_and(|columns| columns.is_padded);
        }
        self
    }

    /// Returns whether `row` is the header, if no row before it is.
    #[doc(hidden)]
    pub fn is_header(&self, row: &[u8]) -> bool {
        self.key.is_header(row)
    }

    /// The newline after the first row of `bytes`. A row with a stray quote ends with its first line, so that it takes no others along.
    /// `is_all` if no more bytes follow.
    pub(crate) fn find(&mut self, bytes: &[u8], search: &mut Search, is_all: bool) -> Option<usize> {
        let end = self.end(bytes, search, is_all)?;
        *search = Search::default();
        self.pass_row();
        if self.separator.is_none() && self.is_header(&bytes[..end]) {
            *self = self.clone().after(Some(&bytes[..end]));
        }
        Some(end)
    }

    /// Returns whether an unfinished row ends within quotes.
    #[doc(hidden)]
    pub fn is_in_quotes(&self, row: &[u8]) -> bool {
        self.pass(Quoting::Start, row) == Quoting::Quoted
    }

    /// The state after the next bytes of a row.
    pub(crate) fn pass(&self, quoting: Quoting, bytes: &[u8]) -> Quoting {
        let bytes = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes);
        bytes.iter().fold(quoting, |quoting, byte| self.next(quoting, *byte))
    }

    fn next(&self, quoting: Quoting, byte: u8) -> Quoting {
        let is_separator = self.separator.map_or_else(|| SEPARATORS.contains(&byte), |it| it == byte);
        let padding = quoting.after_padding(byte, is_separator).filter(|_| self.is_padded);
        padding.unwrap_or_else(|| quoting.after(byte, is_separator || byte == self.newline()))
    }

    fn end(&mut self, bytes: &[u8], search: &mut Search, is_all: bool) -> Option<usize> {
        if search.at < BYTE_ORDER_MARK.len() && bytes.starts_with(BYTE_ORDER_MARK) {
            *search = Search { at: BYTE_ORDER_MARK.len(), ..Search::default() };
        }
        let Search { at: start, mut quoting, mut line_end, mut has_lone_cr, mut separators } = *search;
        let (is_first, newline) = (self.newline == Newline::Unknown, self.newline());
        for (at, &byte) in bytes.iter().enumerate().skip(start) {
            let next = self.next(quoting, byte);
            if is_first && byte != b'\n' {
                // Only the byte after a carriage return tells it from CRLF, and that may come with the next read.
                has_lone_cr |= quoting != Quoting::Quoted && bytes[..at].ends_with(b"\r");
                separators += usize::from(next == Quoting::Start && Some(byte) == self.separator);
                if has_lone_cr && separators >= self.min_separators {
                    return self.end_at_cr(bytes, search, is_all);
                }
            }
            let is_stray = matches!((quoting, next), (Quoting::Closed | Quoting::Padding, Quoting::Plain))
                && byte != b'\r';
            if line_end.is_some() && is_stray {
                return line_end;
            }
            if byte == b'\n' || byte == newline {
                if next == Quoting::Start {
                    return Some(at);
                }
                line_end = line_end.or(Some(at));
            }
            quoting = next;
        }
        if has_lone_cr && is_all {
            return self.end_at_cr(bytes, search, is_all);
        }
        *search = Search { at: bytes.len(), quoting, line_end, has_lone_cr, separators };
        line_end.filter(|_| is_all && quoting == Quoting::Quoted)
    }

    /// Searches the first row again, now that carriage returns are known to end rows.
    fn end_at_cr(&mut self, bytes: &[u8], search: &mut Search, is_all: bool) -> Option<usize> {
        (self.newline, *search) = (Newline::CrOrLf, Search::default());
        self.end(bytes, search, is_all)
    }
}
