//! Splits an input into records: at newlines, at another delimiter, or not at all.
//!
//! A read takes whatever is available: a trickle is passed on at once, a flood in large chunks.

use std::io::{self, Read};

use bytes::{Buf, Bytes, BytesMut};
use memchr::memmem::Finder;
use regex::bytes::Regex;

use crate::csv::{Quoting, RowEnds, Search};
use crate::encoding::after_nuls;
use crate::warning::Warning;

/// Bytes of one read.
const READ: usize = 128 << 10;
/// Bytes of one buffer, which several reads share.
const BUFFER: usize = 1 << 20;
/// The greatest limit for the bytes of a record: the ends in a chunk have 32 bits.
const MAX_LIMIT: usize = 1 << 30;
/// A record that is too long is read on to report its size, up to this many times the limit.
#[doc(hidden)]
pub const MAX_MEASURED: u64 = 64;
/// A record of several lines ends before the line that would make it longer than this: the pattern may match no line at all.
const MAX_MULTILINE: usize = 1 << 20;

/// So many lines without a match at the start of an input suggest a wrong pattern.
const MIN_UNMATCHED: usize = 3;
/// Lines of which the pattern of first lines is expected to match one.
const MIN_LINES: usize = 2;

/// Characters of a record of several lines that a message quotes.
const QUOTED: usize = 40;

/// How the input is split.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Split {
    /// At each occurrence of these bytes, which are part of no record. Without any bytes, it is [`Whole`](Self::Whole).
    At(Vec<u8>),
    /// Before each line that matches: the lines after it belong to its record.
    Before(FirstLine),
    /// At each newline that is not in a quoted field of CSV. A carriage return alone is one too, if the first line ends so.
    Rows(RowEnds),
    /// Not at all.
    Whole,
}

impl Split {
    /// The word for a record in messages: `line`, `row` or `record`.
    #[doc(hidden)]
    pub fn word(&self) -> &'static str {
        match self {
            Split::At(delimiter) if delimiter == b"\n" => "line",
            Split::Rows(_) => "row",
            _ => "record",
        }
    }

    /// Names a record in messages: `line 7`. One of several lines is quoted instead, since an editor cannot go to its number.
    #[doc(hidden)]
    pub fn name_of(&self, number: u64, record: &[u8]) -> String {
        if !self.is_multiline() {
            return format!("{} {number}", self.word());
        }
        let bytes = &record[..record.len().min(QUOTED * 4)];
        let line: String =
            String::from_utf8_lossy(bytes).chars().take_while(|c| *c != '\n').take(QUOTED).collect();
        format!("the record that begins {line:?}")
    }

    /// The bytes after a record.
    #[doc(hidden)]
    pub fn delimiter(&self) -> Option<&[u8]> {
        match self {
            Split::At(delimiter) => Some(delimiter),
            Split::Before(_) | Split::Rows(_) => Some(b"\n"),
            Split::Whole => None,
        }
    }

    #[doc(hidden)]
    pub fn delimiter_len(&self) -> usize {
        self.delimiter().map_or(0, <[u8]>::len)
    }

    #[doc(hidden)]
    pub fn is_rows(&self) -> bool {
        matches!(self, Split::Rows(_))
    }

    /// Where the rows of a table end, after its `header` if that was passed.
    #[doc(hidden)]
    pub fn row_ends(&self, header: Option<&[u8]>) -> RowEnds {
        match self {
            Split::Rows(first) => first.clone().after(header),
            _ => RowEnds::default(),
        }
    }

    /// Whether records are lines, or consist of lines.
    #[doc(hidden)]
    pub fn is_lines(&self) -> bool {
        self.delimiter() == Some(b"\n")
    }

    /// Whether records end with a line, of Unix or of Windows.
    #[doc(hidden)]
    pub fn is_text(&self) -> bool {
        self.delimiter().is_some_and(|delimiter| delimiter.ends_with(b"\n"))
    }

    /// Returns a warning if `start`, the first bytes of an input, suggests that it is split in the wrong way.
    pub fn unmatched(&self, start: &[u8]) -> Option<Warning> {
        let count = |byte| memchr::memchr_iter(byte, start).count();
        match (self, self.delimiter()?) {
            (Split::Before(first), _) => {
                let mut lines = start.split(|byte| *byte == b'\n');
                (count(b'\n') >= MIN_LINES && !lines.any(|line| first.0.is_match(line)))
                    .then(|| Warning::NoFirstLine { pattern: first.as_str().to_owned() })
            }
            (Split::At(_), b"\r\n") if count(b'\n') > 0 && count(b'\r') == 0 => {
                Some(Warning::NoCarriageReturns)
            }
            (Split::At(_), b"\n") if count(b'\n') == 0 && count(b'\r') >= MIN_UNMATCHED => {
                Some(Warning::NoNewlines)
            }
            (Split::At(_), b"\n") if start.starts_with(b"{\n ") => Some(Warning::IndentedJson),
            _ => None,
        }
    }

    /// Whether more lines may belong to a record whose last line is complete.
    #[doc(hidden)]
    pub fn is_multiline(&self) -> bool {
        matches!(self, Split::Before(_))
    }
}

/// The pattern for the first line of a record that may have several. It is made from a [`Regex`].
#[derive(Clone, Debug)]
pub struct FirstLine(Regex);

impl FirstLine {
    #[doc(hidden)]
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Returns whether the first line of a record matches.
    #[doc(hidden)]
    pub fn begins(&self, record: &[u8]) -> bool {
        let line = &record[..memchr::memchr(b'\n', record).unwrap_or(record.len())];
        self.is_first(line.strip_suffix(b"\r").unwrap_or(line))
    }

    /// A crash may leave NUL bytes before a line.
    fn is_first(&self, line: &[u8]) -> bool {
        self.0.is_match(after_nuls(line))
    }

    /// Returns whether a line that matches may cease to when it grows.
    fn looks_ahead(&self) -> bool {
        ["$", r"\b", r"\B", r"\z", r"\>"].iter().any(|assertion| self.as_str().contains(assertion))
    }
}

impl From<Regex> for FirstLine {
    fn from(regex: Regex) -> FirstLine {
        FirstLine(regex)
    }
}

impl PartialEq for FirstLine {
    fn eq(&self, other: &FirstLine) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for FirstLine {}

/// One record of the input, without its delimiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Piece<'a> {
    /// Its bytes.
    pub payload: &'a [u8],
    /// The input ended after it without a delimiter.
    pub unterminated: bool,
}

impl<'a> Piece<'a> {
    /// Returns a piece that has had its delimiter.
    pub fn new(payload: &'a [u8]) -> Piece<'a> {
        Piece { payload, unterminated: false }
    }
}

/// Whole records of the input, in order, with the delimiters between them.
#[derive(Clone, Debug)]
pub struct Chunk {
    bytes: Bytes,
    /// Where each record ends in `bytes`; its delimiter follows.
    ends: Vec<u32>,
    delimiter_len: usize,
    unterminated: bool,
    is_open: bool,
}

impl Chunk {
    /// Its bytes before one of its pieces.
    #[doc(hidden)]
    pub fn before(&self, piece: Piece<'_>) -> Option<&[u8]> {
        self.bytes().get(..piece.payload.as_ptr().addr().checked_sub(self.bytes().as_ptr().addr())?)
    }

    /// Its records.
    pub fn pieces(&self) -> impl Iterator<Item = Piece<'_>> {
        let mut from = 0;
        let last = self.ends.len().saturating_sub(1);
        self.ends.iter().enumerate().map(move |(at, &end)| {
            let end = end as usize;
            let payload = &self.bytes[from..end];
            from = end + self.delimiter_len;
            Piece { payload, unterminated: self.unterminated && at == last }
        })
    }

    /// How many records it has.
    pub fn count(&self) -> u64 {
        self.ends.len() as u64
    }

    /// The bytes of the input that it covers, delimiters included.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Whether its last record is the input's last, without a delimiter.
    #[doc(hidden)]
    pub fn is_unterminated(&self) -> bool {
        self.unterminated
    }

    /// Whether it is a single record that only the end of the input has ended: more may belong to it.
    #[doc(hidden)]
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Drops the first `count` records, or all, and returns how many bytes these had.
    #[doc(hidden)]
    pub fn skip(&mut self, count: u64) -> usize {
        let count = usize::try_from(count).unwrap_or(usize::MAX).min(self.ends.len());
        let Some(last) = count.checked_sub(1) else { return 0 };
        let dropped = (self.ends[last] as usize + self.delimiter_len).min(self.bytes.len());
        self.bytes.advance(dropped);
        self.ends.drain(..count);
        for end in &mut self.ends {
            *end -= u32::try_from(dropped).unwrap_or(u32::MAX);
        }
        dropped
    }
}

/// An item of a [`Splitter`].
#[derive(Clone, Debug)]
pub enum Found {
    /// The next records.
    Records(Chunk),
    /// The next bytes of a record that is too long. An error follows the last ones.
    Excess(Bytes),
}

/// Why the input could not be read to its end. The records before were returned.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each variant describes its fields")]
#[non_exhaustive]
pub enum InputError {
    /// The `word` (line, row or record) with this `number` has `size` bytes, or `at_least` so many, which is above the `limit`.
    #[error(
        "{word} {number}: it has {}{size} bytes; {limit} is the most a record can have",
        if *.at_least { "at least " } else { "" }
    )]
    TooLong { word: &'static str, number: u64, size: u64, at_least: bool, limit: usize },
    /// The row with this `number` has several lines, and more bytes than the `limit`. The input ends here, since the next lines may be rows or not.
    #[error(
        "row {number}: with the lines in its quotes it has more than {limit} bytes, the most a row can have. If a quote is a stray one, correct it"
    )]
    QuotedTooLong { number: u64, limit: usize },
    /// Reading has failed `after` so many records.
    #[error("the input cannot be read after {word} {after}")]
    Read { word: &'static str, after: u64, source: io::Error },
}

impl InputError {
    /// Whether the records after it follow.
    pub fn can_be_skipped(&self) -> bool {
        matches!(self, InputError::TooLong { at_least: false, .. })
    }
}

/// Splits an input into chunks. An iterator that blocks while it reads. It goes on after a record that is too long.
#[derive(Debug)]
pub struct Splitter<R> {
    input: R,
    split: Split,
    finder: Finder<'static>,
    limit: usize,
    buffer: BytesMut,
    /// The start of `buffer` that is known to have no delimiter, or only those between the lines of a record.
    scanned: usize,
    /// Where the first line begins in `buffer` that was not compared with the pattern of first lines.
    line: usize,
    rows: RowEnds,
    /// For the end of the row that begins at `scanned`.
    search: Search,
    /// After the bytes of a row that were returned as too long.
    quoting: Quoting,
    /// Records returned so far, and those that were too long.
    records: u64,
    failed: Option<InputError>,
    /// `buffer` begins with the rest of a record that is too long: how many of its bytes were returned.
    excess: Option<u64>,
    /// Lines before `buffer`, if a record may have several.
    lines: u64,
    /// A longer record ends the input.
    most: u64,
    /// The buffer may have complete records that were not searched for.
    has_more: bool,
    /// More may be appended to the input, also to its last line.
    grows: bool,
    is_reread: bool,
    is_done: bool,
}

impl<R: Read> Splitter<R> {
    /// Splits `input`, whose records may have at most `limit` bytes, and at most 1 GiB.
    pub fn new(input: R, split: Split, limit: usize) -> Splitter<R> {
        let split = if split.delimiter_len() == 0 { Split::Whole } else { split };
        let limit = limit.min(MAX_LIMIT);
        let finder = Finder::new(split.delimiter().unwrap_or_default()).into_owned();
        let buffer = BytesMut::with_capacity(BUFFER);
        Splitter {
            rows: split.row_ends(None),
            search: Search::default(),
            quoting: Quoting::Start,
            input,
            split,
            finder,
            limit,
            buffer,
            scanned: 0,
            line: 0,
            records: 0,
            failed: None,
            excess: None,
            lines: 0,
            most: limit as u64 * MAX_MEASURED,
            has_more: false,
            grows: false,
            is_reread: false,
            is_done: false,
        }
    }

    /// Passes over records of any length, if `skips`.
    pub fn skipping(self, skips: bool) -> Splitter<R> {
        Splitter { most: if skips { u64::MAX } else { self.most }, ..self }
    }

    /// Ends at a record that is too long without reading on for its size. The rest of a pipe may never come.
    #[doc(hidden)]
    pub fn without_measuring(self) -> Splitter<R> {
        Splitter { most: 0, ..self }
    }

    /// Passes over all that is too long in an input that was sent before. An earlier release has taken a quote that stays open for a stray one.
    #[doc(hidden)]
    pub fn rereading(self) -> Splitter<R> {
        Splitter { is_reread: true, ..self.skipping(true) }
    }

    /// Leaves an unfinished last line with the lines before it, if the input `grows` and it may yet belong to them.
    #[doc(hidden)]
    pub fn growing(self, grows: bool) -> Splitter<R> {
        Splitter { grows, ..self }
    }

    /// Begins within a table.
    #[doc(hidden)]
    pub fn in_table(self, rows: RowEnds) -> Splitter<R> {
        Splitter { rows, ..self }
    }

    /// Counts from the record after so many, in messages.
    #[doc(hidden)]
    pub fn after(self, records: u64) -> Splitter<R> {
        Splitter { records, ..self }
    }

    fn read(&mut self) -> io::Result<usize> {
        let old = self.buffer.len();
        if self.buffer.capacity() - old < READ {
            self.buffer.reserve(BUFFER);
        }
        self.buffer.resize(old + READ, 0);
        let read = loop {
            match self.input.read(&mut self.buffer[old..]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => break result,
            }
        };
        self.buffer.truncate(old + *read.as_ref().unwrap_or(&0));
        read
    }

    /// Finds delimiters in the buffer. Each byte is searched once.
    fn scan(&mut self) -> Vec<u32> {
        let Some(delimiter) = self.split.delimiter() else { return Vec::new() };
        let mut ends = Vec::new();
        let from = self.scanned;
        if self.split.is_rows() && self.excess.is_none() {
            while let Some(end) = self.rows.find(&self.buffer[self.scanned..], &mut self.search, false) {
                ends.push(index(self.scanned + end));
                self.scanned += end + 1;
            }
        } else if self.split.is_rows() {
            let found = memchr::memchr2(b'\n', self.rows.newline(), &self.buffer[from..]);
            ends.extend(found.map(|at| index(from + at)));
        } else if let [byte] = delimiter[..] {
            ends.extend(memchr::memchr_iter(byte, &self.buffer[from..]).map(|at| index(from + at)));
            self.scanned = self.buffer.len();
        } else {
            let mut from = from;
            while let Some(at) = self.finder.find(&self.buffer[from..]) {
                ends.push(index(from + at));
                from += at + delimiter.len();
            }
            // The buffer may end with the beginning of a delimiter.
            self.scanned = from.max((self.buffer.len() + 1).saturating_sub(delimiter.len()));
        }
        ends
    }

    /// The ends of the records that are complete in the buffer, of which lines end at `ends`.
    fn records(&mut self, mut ends: Vec<u32>) -> Vec<u32> {
        let mut record = 0;
        if self.split.is_multiline() {
            ends.retain_mut(|end| {
                let (line, line_end) = (self.line, *end as usize);
                self.line = line_end + 1;
                let is_first = self.begins_record(record, line, line_end);
                if is_first {
                    (record, *end) = (line, before(line));
                }
                is_first
            });
        }
        ends
    }

    /// Whether the line is the first of another record than the one that began at `record`.
    fn begins_record(&self, record: usize, line: usize, line_end: usize) -> bool {
        let Split::Before(first) = &self.split else { return false };
        line > record && (line_end - record > MAX_MULTILINE || first.is_first(&self.buffer[line..line_end]))
    }

    /// Searches the buffer from its start again.
    fn rescan(&mut self) {
        (self.scanned, self.line, self.search) = (0, 0, Search::default());
    }

    /// Takes the records that end at `ends` from the buffer, up to the first that is too long.
    fn cut(&mut self, mut ends: Vec<u32>, unterminated: bool) -> Option<Chunk> {
        let delimiter_len = self.split.delimiter_len();
        let mut from = 0;
        let mut good = ends.len();
        for (at, &end) in ends.iter().enumerate() {
            if end as usize - from > self.limit {
                good = at;
                self.excess = Some(0);
                self.rescan();
                break;
            }
            from = end as usize + delimiter_len;
        }
        let unterminated = unterminated && good == ends.len();
        ends.truncate(good);
        let last = *ends.last()? as usize;
        let bytes = self.buffer.split_to(if unterminated { last } else { last + delimiter_len }).freeze();
        self.scanned = self.scanned.saturating_sub(bytes.len());
        self.line = self.line.saturating_sub(bytes.len());
        self.records += ends.len() as u64;
        if self.split.is_multiline() {
            self.lines += memchr::memchr_iter(b'\n', &bytes).count() as u64;
        }
        Some(Chunk { bytes, ends, delimiter_len, unterminated, is_open: false })
    }

    /// Takes the next bytes of a record that is too long, of which `before` were returned. `None` if there are none in the buffer,
    /// or the record is over.
    fn take_excess(&mut self, before: u64) -> Option<Bytes> {
        let delimiter_len = self.split.delimiter_len();
        let end = self.scan().first().map(|&end| end as usize);
        // Without an end, what may be the beginning of a delimiter is kept.
        let len =
            end.unwrap_or_else(|| self.buffer.len() - self.buffer.len().min(delimiter_len.saturating_sub(1)));
        if self.split.is_rows() && !self.is_reread {
            self.quoting = self.rows.pass(self.quoting, &self.buffer[..len]);
            if end.is_some() && self.quoting == Quoting::Quoted {
                self.failed = Some(InputError::QuotedTooLong { number: self.records + 1, limit: self.limit });
                (self.excess, self.is_done) = (None, true);
                return None;
            }
        }
        if len > 0 {
            self.excess = Some(before + len as u64);
            self.rescan();
            return Some(self.buffer.split_to(len).freeze());
        }
        if end.is_some() {
            self.buffer.advance(delimiter_len);
            self.end_excess(before, false);
            return None;
        }
        if before > self.most {
            self.end_excess(before, true);
            return None;
        }
        match self.read() {
            Ok(0) => {
                let rest = self.buffer.split().freeze();
                self.end_excess(before + rest.len() as u64, false);
                self.is_done = true;
                (!rest.is_empty()).then_some(rest)
            }
            Ok(_) => None,
            Err(source) => {
                self.excess = None;
                self.fail(source);
                None
            }
        }
    }

    /// The input cannot be read on.
    fn fail(&mut self, source: io::Error) {
        let word = self.split.word();
        self.failed = Some(InputError::Read { word, after: self.records, source });
        self.is_done = true;
    }

    /// The record that is too long had so many bytes.
    fn end_excess(&mut self, size: u64, at_least: bool) {
        (self.records, self.lines) = (self.records + 1, self.lines + 1);
        // Such a line is never one of several.
        let (word, number) =
            if self.split.is_multiline() { ("line", self.lines) } else { (self.split.word(), self.records) };
        self.failed = Some(InputError::TooLong { word, number, size, at_least, limit: self.limit });
        (self.excess, self.has_more, self.quoting) = (None, true, Quoting::Start);
        self.rescan();
        self.rows.pass_row();
        self.is_done |= at_least;
    }

    /// Takes the complete records from the buffer.
    fn take_chunk(&mut self) -> Option<Chunk> {
        let lines = self.scan();
        let mut ends = self.records(lines);
        if ends.is_empty() && self.buffer.len() - self.line > self.limit + self.split.delimiter_len() {
            if self.line > 0 {
                ends.push(before(self.line));
            } else {
                self.excess = Some(0);
                self.rescan();
            }
        }
        self.cut(ends, false)
    }

    /// No more input came for a while: the lines that are there are a record.
    fn take_lines(&mut self) -> Option<Chunk> {
        if self.line > 0 { self.cut(vec![before(self.line)], false) } else { None }
    }

    /// At the end of the input, what is left is a record, usually without a delimiter.
    fn last_chunk(&mut self) -> Option<Chunk> {
        if self.split.is_rows()
            && !self.grows
            && let Some(end) = self.rows.find(&self.buffer, &mut self.search, true)
        {
            self.has_more = true;
            return self.cut(vec![index(end)], false);
        }
        let len = self.buffer.len();
        let is_terminated = self.line > 0 && self.line == len;
        let may_change = self.grows && matches!(&self.split, Split::Before(first) if first.looks_ahead());
        if !is_terminated && !may_change && self.begins_record(0, self.line, len) {
            // The last line is a record of its own. It follows.
            return self.take_lines();
        }
        self.is_done = true;
        if len == 0 && self.split != Split::Whole {
            return None;
        }
        let end = if is_terminated { before(len) } else { index(len) };
        self.cut(vec![end], !is_terminated).map(|chunk| Chunk { is_open: true, ..chunk })
    }
}

fn index(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}

/// The end of the line before the one that begins at `line`.
fn before(line: usize) -> u32 {
    index(line.saturating_sub(1))
}

impl<R: Read> Iterator for Splitter<R> {
    type Item = Result<Found, InputError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(error) = self.failed.take() {
                return Some(Err(error));
            }
            if let Some(before) = self.excess {
                if let Some(bytes) = self.take_excess(before) {
                    return Some(Ok(Found::Excess(bytes)));
                }
                continue;
            }
            if self.is_done {
                return None;
            }
            if std::mem::take(&mut self.has_more) {
                if let Some(chunk) = self.take_chunk() {
                    return Some(Ok(Found::Records(chunk)));
                }
                continue;
            }
            let chunk = match self.read() {
                Ok(0) => self.last_chunk(),
                Ok(_) => self.take_chunk(),
                Err(error) if error.kind() == io::ErrorKind::TimedOut => self.take_lines(),
                Err(source) => {
                    self.fail(source);
                    None
                }
            };
            if chunk.is_some() {
                return chunk.map(|chunk| Ok(Found::Records(chunk)));
            }
        }
    }
}

#[cfg(test)]
mod tests;
