//! Splits an input into records: at newlines, at another delimiter, or not at all.
//!
//! A read takes whatever is available: a trickle is passed on at once, a flood in large chunks. The reading thread hands over
//! chunks of records, never single ones. This module knows nothing of channels.

use std::io::{self, Read};

use bytes::{Buf, Bytes, BytesMut};
use memchr::memmem::Finder;
use regex::bytes::Regex;
use tokio::sync::mpsc;

use super::csv::RowEnds;
use super::encoding::after_nuls;

/// Bytes of one read.
const READ: usize = 128 << 10;
/// Bytes of one buffer, which several reads share.
const BUFFER: usize = 1 << 20;
/// A record that is too long is read on to report its size, up to this many times the limit.
pub(crate) const MAX_MEASURED: u64 = 64;
/// A record of several lines ends before the line that would make it longer than this: the pattern may match no line at all.
const MAX_MULTILINE: usize = 1 << 20;

/// So many lines without a match at the start of an input suggest a wrong pattern.
const MIN_UNMATCHED: usize = 3;
/// Lines of which `--multiline` is expected to match one.
const MIN_LINES: usize = 2;

/// Characters of a record of several lines that a message quotes.
const QUOTED: usize = 40;

/// How the input is split.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Split {
    /// At each occurrence of these bytes (at least one), which are part of no record.
    At(Vec<u8>),
    /// Before each line that matches: the lines after it belong to its record.
    Before(FirstLine),
    /// At each newline that is not in a quoted field of CSV.
    Rows(RowEnds),
    /// Not at all.
    Whole,
}

impl Split {
    /// The word for a record in messages: `line`, `row` or `record`.
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Split::At(delimiter) if delimiter == b"\n" => "line",
            Split::Rows(_) => "row",
            _ => "record",
        }
    }

    /// Names a record in messages: `line 7`. One of several lines is quoted instead, since an editor cannot go to its number.
    pub(crate) fn name_of(&self, number: u64, record: &[u8]) -> String {
        if !self.is_multiline() {
            return format!("{} {number}", self.word());
        }
        let bytes = &record[..record.len().min(QUOTED * 4)];
        let line: String =
            String::from_utf8_lossy(bytes).chars().take_while(|c| *c != '\n').take(QUOTED).collect();
        format!("the record that begins {line:?}")
    }

    /// The bytes after a record.
    pub(crate) fn delimiter(&self) -> Option<&[u8]> {
        match self {
            Split::At(delimiter) => Some(delimiter),
            Split::Before(_) | Split::Rows(_) => Some(b"\n"),
            Split::Whole => None,
        }
    }

    pub(crate) fn delimiter_len(&self) -> usize {
        self.delimiter().map_or(0, <[u8]>::len)
    }

    pub(crate) fn is_rows(&self) -> bool {
        matches!(self, Split::Rows(_))
    }

    /// Where the rows of a table end, after its `header` if that was passed.
    pub(crate) fn row_ends(&self, header: Option<&[u8]>) -> RowEnds {
        match self {
            Split::Rows(first) => first.clone().after(header),
            _ => RowEnds::default(),
        }
    }

    /// Whether records are lines, or consist of lines.
    pub(crate) fn is_lines(&self) -> bool {
        self.delimiter() == Some(b"\n")
    }

    /// Whether records end with a line, of Unix or of Windows.
    pub(crate) fn is_text(&self) -> bool {
        self.delimiter().is_some_and(|delimiter| delimiter.ends_with(b"\n"))
    }

    /// A warning if `start`, the first bytes of the input `name`, has several lines of which none begins a record.
    pub(crate) fn unmatched(&self, start: &[u8], name: impl std::fmt::Display) -> Option<String> {
        let first = match self {
            Split::Before(first) => first,
            Split::At(delimiter)
                if delimiter == b"\r\n" && start.contains(&b'\n') && !start.contains(&b'\r') =>
            {
                return Some(format!(
                    "the lines of {name} end without a carriage return, so --delimiter '\\r\\n' makes one record of them: leave it out"
                ));
            }
            Split::At(delimiter)
                if delimiter == b"\n"
                    && !start.contains(&b'\n')
                    && start.iter().filter(|byte| **byte == b'\r').count() >= MIN_UNMATCHED =>
            {
                return Some(format!(
                    "{name} has carriage returns but no newline, and becomes one record: if they end its lines, add --delimiter '\\r'"
                ));
            }
            Split::At(delimiter) if delimiter == b"\n" && start.starts_with(b"{\n ") => {
                return Some(format!(
                    "{name} begins with JSON over several lines, and each line becomes a record: `jq -c .` makes one line of each object"
                ));
            }
            _ => return None,
        };
        let mut lines = start.split(|byte| *byte == b'\n');
        (lines.clone().nth(MIN_LINES).is_some() && !lines.any(|line| first.0.is_match(line))).then(|| {
            format!(
                "none of the first lines of {name} matches --multiline '{}': all lines up to a match, a pause or 1 MiB become one record",
                first.as_str()
            )
        })
    }

    /// Whether more lines may belong to a record whose last line is complete.
    pub(crate) fn is_multiline(&self) -> bool {
        matches!(self, Split::Before(_))
    }
}

/// What the first line of a record matches, if that may have several.
#[derive(Clone, Debug)]
pub(crate) struct FirstLine(Regex);

impl FirstLine {
    pub(crate) fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Returns whether the first line of a record matches.
    pub(crate) fn begins(&self, record: &[u8]) -> bool {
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
pub(crate) struct Piece<'a> {
    pub(crate) payload: &'a [u8],
    /// The input ended after it without a delimiter.
    pub(crate) unterminated: bool,
}

/// Whole records of the input, in order, with the delimiters between them.
#[derive(Clone, Debug)]
pub(crate) struct Chunk {
    bytes: Bytes,
    /// Where each record ends in `bytes`; its delimiter follows.
    ends: Vec<u32>,
    delimiter_len: usize,
    unterminated: bool,
    is_open: bool,
}

impl Chunk {
    /// Its bytes before one of its pieces.
    pub(crate) fn before(&self, piece: Piece<'_>) -> Option<&[u8]> {
        self.bytes().get(..piece.payload.as_ptr().addr().checked_sub(self.bytes().as_ptr().addr())?)
    }

    /// Its records.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = Piece<'_>> {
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
    pub(crate) fn count(&self) -> u64 {
        self.ends.len() as u64
    }

    /// The bytes of the input that it covers, delimiters included.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Whether its last record is the input's last, without a delimiter.
    pub(crate) fn is_unterminated(&self) -> bool {
        self.unterminated
    }

    /// Whether it is a single record that only the end of the input has ended: more may belong to it.
    pub(crate) fn is_open(&self) -> bool {
        self.is_open
    }

    /// Drops the first `count` records, or all, and returns how many bytes these had.
    pub(crate) fn skip(&mut self, count: u64) -> usize {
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

/// What a [`Splitter`] finds in the input.
#[derive(Clone, Debug)]
pub(crate) enum Found {
    Records(Chunk),
    /// The next bytes of a record that is too long. An error follows the last ones.
    Excess(Bytes),
}

/// Why the input could not be read to its end. The records before were returned.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InputError {
    #[error(
        "{word} {number}: it has {}{size} bytes; {limit} is the most a record can have",
        if *.at_least { "at least " } else { "" }
    )]
    TooLong { word: &'static str, number: u64, size: u64, at_least: bool, limit: usize },
    #[error("the input cannot be read after {word} {after}")]
    Read { word: &'static str, after: u64, source: io::Error },
}

impl InputError {
    /// Whether the records after it follow.
    pub(crate) fn can_be_skipped(&self) -> bool {
        matches!(self, InputError::TooLong { at_least: false, .. })
    }
}

/// Splits an input into chunks. An iterator that blocks while it reads. It goes on after a record that is too long.
#[derive(Debug)]
pub(crate) struct Splitter<R> {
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
    is_done: bool,
}

impl<R: Read> Splitter<R> {
    /// Splits `input`, whose records may have at most `limit` bytes.
    pub(crate) fn new(input: R, split: Split, limit: usize) -> Splitter<R> {
        let finder = Finder::new(split.delimiter().unwrap_or_default()).into_owned();
        let buffer = BytesMut::with_capacity(BUFFER);
        Splitter {
            rows: split.row_ends(None),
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
            is_done: false,
        }
    }

    /// Passes over records of any length, if `skips`.
    pub(crate) fn skipping(self, skips: bool) -> Splitter<R> {
        Splitter { most: if skips { u64::MAX } else { self.most }, ..self }
    }

    /// Leaves an unfinished last line with the lines before it, if the input `grows` and it may yet belong to them.
    pub(crate) fn growing(self, grows: bool) -> Splitter<R> {
        Splitter { grows, ..self }
    }

    /// Begins within a table.
    pub(crate) fn in_table(self, rows: RowEnds) -> Splitter<R> {
        Splitter { rows, ..self }
    }

    /// Counts from the record after so many, in messages.
    pub(crate) fn after(self, records: u64) -> Splitter<R> {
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
            // Each row is searched from its start.
            while let Some(end) = self.rows.find(&self.buffer[self.scanned..], false) {
                ends.push(index(self.scanned + end));
                self.scanned += end + 1;
            }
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
        (self.scanned, self.line) = (0, 0);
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
        (self.excess, self.has_more) = (None, true);
        self.rescan();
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
            && let Some(end) = self.rows.find(&self.buffer, true)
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

/// Runs `read` on a thread of its own, at most `ahead` items ahead of the receiver. A thread that blocks in a read when the
/// program ends is not waited for.
pub(crate) fn on_a_thread<T: Send + 'static>(
    ahead: usize,
    read: impl FnOnce(mpsc::Sender<T>) + Send + 'static,
) -> io::Result<mpsc::Receiver<T>> {
    let (sender, receiver) = mpsc::channel(ahead);
    std::thread::Builder::new().name("input".into()).spawn(move || read(sender))?;
    Ok(receiver)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns at most `.1` bytes per read.
    struct Slowly<'a>(&'a [u8], usize);

    impl Read for Slowly<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            let count = self.0.len().min(self.1).min(into.len());
            into[..count].copy_from_slice(&self.0[..count]);
            self.0 = &self.0[count..];
            Ok(count)
        }
    }

    fn split(
        input: &[u8],
        split: &Split,
        limit: usize,
        step: usize,
    ) -> (Vec<(Vec<u8>, bool)>, Option<String>) {
        let mut pieces = Vec::new();
        let mut covered = Vec::new();
        for chunk in Splitter::new(Slowly(input, step), split.clone(), limit) {
            match chunk {
                Ok(Found::Excess(_)) => {}
                Ok(Found::Records(chunk)) => {
                    covered.extend_from_slice(chunk.bytes());
                    assert_eq!(chunk.count() as usize, chunk.pieces().count());
                    pieces.extend(chunk.pieces().map(|piece| (piece.payload.to_vec(), piece.unterminated)));
                }
                Err(error) => return (pieces, Some(error.to_string())),
            }
        }
        assert_eq!(covered, input, "every byte is covered once");
        (pieces, None)
    }

    fn records(found: Option<Result<Found, InputError>>) -> Chunk {
        match found {
            Some(Ok(Found::Records(chunk))) => chunk,
            other => panic!("{other:?}"),
        }
    }

    fn at(delimiter: &[u8]) -> Split {
        Split::At(delimiter.to_vec())
    }

    #[test]
    fn lines_are_kept_together_up_to_the_next_first_one() {
        let stacks = Split::Before(Regex::new("^[0-9]").unwrap().into());
        let found = |input: &str, step| {
            let (pieces, error) = split(input.as_bytes(), &stacks, 100, step);
            let show = |(payload, unterminated): (Vec<u8>, bool)| {
                String::from_utf8(payload).unwrap().replace('\n', "|") + if unterminated { "?" } else { "" }
            };
            let pieces: Vec<String> = pieces.into_iter().map(show).collect();
            pieces.join(" ") + &error.unwrap_or_default()
        };
        for step in [1, 2, 3, 1000] {
            for (input, expected) in [
                ("", ""),
                ("1\n", "1"),
                ("a\nb\n1\n", "a|b 1"),
                ("1\na\n\nb\n2\n3\nc\n", "1|a||b 2 3|c"),
                ("1\na\nb", "1|a|b?"),
                ("1\na\n2", "1|a 2?"),
            ] {
                assert_eq!(found(input, step), expected, "{input:?} {step}");
            }
            let long = "x".repeat(101);
            assert!(found(&format!("1\na\n2{long}\n3\n"), step).starts_with("1|aline 3: it has"));
        }
        let lines = "no first line\n".repeat(100_000);
        let (pieces, _) = split(lines.as_bytes(), &stacks, 16 << 20, 1 << 20);
        assert_eq!(pieces.len(), 2, "a record of 1 MiB, and the rest");
    }

    #[test]
    fn delimiters_split_records_whatever_the_sizes_of_reads() {
        let mut random = 7u64;
        for round in 0..2_000 {
            let mut next = |below: u64| {
                random =
                    random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                (random >> 33) % below
            };
            let input: Vec<u8> = (0..next(40)).map(|_| b"ab\n\0"[next(4) as usize]).collect();
            let delimiter: &[u8] = [&b"\n"[..], b"\0", b"ab", b"aa", b"a\na"][next(5) as usize];
            let step = 1 + next(7) as usize;

            let mut expected = Vec::new();
            let (mut rest, mut from) = (&input[..], 0);
            while let Some(at) = memchr::memmem::find(&rest[from..], delimiter) {
                expected.push((rest[from..from + at].to_vec(), false));
                from += at + delimiter.len();
            }
            rest = &rest[from..];
            if !rest.is_empty() {
                expected.push((rest.to_vec(), true));
            }
            let found = split(&input, &at(delimiter), 1000, step);
            assert_eq!(found, (expected, None), "round {round}: {input:?} by {delimiter:?}, {step} a read");
        }
    }

    #[test]
    fn a_record_may_be_exactly_as_long_as_the_limit() {
        for step in [1, 3, 1000] {
            for delimiter in [&b"\n"[..], b"--"] {
                let input = [b"123", delimiter, b"12345678", delimiter, b"12345678"].concat();
                let (pieces, error) = split(&input, &at(delimiter), 8, step);
                assert_eq!((pieces.len(), error), (3, None));
            }
        }
    }

    #[test]
    fn a_record_over_the_limit_is_reported_with_its_size_after_those_before_it() {
        for step in [1, 4, 1000] {
            for delimiter in [&b"\n"[..], b"--"] {
                for (tail, size) in [(&b"123456789"[..], 9), (&[b'x'; 300], 300)] {
                    for ending in [&b""[..], delimiter, &[delimiter, b"more"].concat()] {
                        let input = [b"a", delimiter, delimiter, tail, ending].concat();
                        let (pieces, error) = split(&input, &at(delimiter), 8, step);
                        assert_eq!(pieces, [(b"a".to_vec(), false), (Vec::new(), false)]);
                        let word = at(delimiter).word();
                        assert_eq!(
                            error.unwrap(),
                            format!("{word} 3: it has {size} bytes; 8 is the most a record can have")
                        );
                    }
                }
            }
        }
    }

    #[test]
    fn a_record_that_is_too_long_comes_in_parts_and_the_records_after_it_follow() {
        for delimiter in [&b"\n"[..], b"--"] {
            let long = [b'x'; 100];
            let input =
                [b"a", delimiter, &long[..9], delimiter, &long, delimiter, b"b", delimiter, b"c"].concat();
            for step in [1, 4, 7, 1000] {
                let (mut pieces, mut errors, mut excess) = (Vec::new(), Vec::new(), Vec::new());
                for chunk in Splitter::new(Slowly(&input, step), at(delimiter), 8).after(10) {
                    match chunk {
                        Ok(Found::Records(chunk)) => {
                            pieces.extend(chunk.pieces().map(|piece| piece.payload.to_vec()));
                        }
                        Ok(Found::Excess(bytes)) => excess.extend_from_slice(&bytes),
                        Err(error) => errors.push(error.to_string()),
                    }
                }
                assert_eq!(pieces, [b"a", b"b", b"c"], "{step}");
                assert_eq!(excess, [b'x'; 109], "{step}");
                assert!(errors.len() == 2 && errors[1].contains(" 13: it has 100 bytes"), "{errors:?}");
            }
        }
    }

    #[test]
    fn an_endless_record_is_refused() {
        let mut splitter = Splitter::new(io::repeat(b'x'), at(b"\n"), 1 << 20);
        let error = splitter.find_map(Result::err).unwrap().to_string();
        assert!(error.starts_with("line 1: it has at least "), "{error}");
        assert!(splitter.next().is_none());
    }

    #[test]
    fn an_unsplit_input_is_one_record_even_if_empty() {
        for input in [&b""[..], b"a\nb\n", &[0; 300_000]] {
            assert_eq!(split(input, &Split::Whole, 1 << 20, 777), (vec![(input.to_vec(), true)], None));
        }
        let (pieces, error) = split(&[1; 2000], &Split::Whole, 1000, 10_000);
        assert!(pieces.is_empty());
        assert_eq!(error.unwrap(), "record 1: it has 2000 bytes; 1000 is the most a record can have");
    }

    #[test]
    fn a_read_error_names_the_last_line() {
        let input = Read::chain(&b"a\nb\nc"[..], Broken);
        struct Broken;
        impl Read for Broken {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::Error::other("gone"))
            }
        }
        let mut splitter = Splitter::new(input, at(b"\n"), 100);
        assert_eq!(records(splitter.next()).count(), 2);
        let error = splitter.next().unwrap().unwrap_err().to_string();
        assert_eq!(error, "the input cannot be read after line 2");
        // Also within a line that is too long.
        let input = Read::chain(Read::chain(&b"a\nb\n"[..], &b"ccccc"[..]), Broken);
        let error = Splitter::new(input, at(b"\n"), 3).find_map(Result::err).unwrap().to_string();
        assert_eq!(error, "the input cannot be read after line 2");
    }

    #[test]
    fn skipping_leaves_the_other_records_unchanged() {
        let chunk = || records(Splitter::new(&b"a\nbb\n\nccc\n"[..], at(b"\n"), 100).next());
        for count in 0..6u64 {
            let mut rest = chunk();
            let dropped = rest.skip(count);
            let all = chunk();
            let left: Vec<_> = all.pieces().skip(count as usize).collect();
            assert_eq!(rest.pieces().collect::<Vec<_>>(), left);
            assert_eq!(all.bytes()[dropped..], *rest.bytes());
        }
    }
}
