//! Splits a generation into records, from a position up to what a scan has seen of it.

use std::io::{self, BufReader, Read, Take};

use bytes::Bytes;
use netchan_formats::csv::{RowEnds, Table};
use netchan_formats::encoding::trim;
use netchan_formats::{Chunk, Found, InputError, MAX_MEASURED, Split, Splitter, json};

use super::content::{Content, Input};
use crate::event::ErrorKind;
use crate::ledger::{Ahead, End, Position, Rest};
use crate::mark::{Ends, Mark, WINDOW};
use crate::options::Options;

pub(crate) enum Item {
    /// The reader is still before these: see [`Reader::advance`].
    Records(Chunk),
    Excess(Bytes),
    TooLong(InputError),
    End(Option<Rest>),
}

/// The part that the last record of a file has in the next one.
pub(crate) enum Joint {
    None,
    /// More may follow soon.
    Open,
    /// The whole record, and its end in the next file.
    Record(Chunk, Mark),
}

/// One run through the new bytes.
pub(crate) struct Pass {
    splitter: Splitter<Take<Input>>,
    pub(crate) until: Mark,
    pub(crate) end: End,
    /// The size and time with which the file was known to have `until`.
    checked: Option<(u64, i64)>,
    is_in_excess: bool,
    rest: Option<Rest>,
}

pub(crate) struct Reader {
    pub(crate) content: Content,
    /// The bytes before the next record.
    pub(crate) ends: Ends,
    pub(crate) line: u64,
    /// The header of a table, once it is passed.
    header: Option<Vec<u8>>,
    /// The open record has no delimiter after its last line, up to here.
    searched: u64,
}

impl Reader {
    /// Begins at a position, or after the record there if the channel has that, and only the note tells its end.
    pub(crate) fn new(content: Content, at: &Position, ahead: Ahead) -> io::Result<Reader> {
        let ends = content.ends(at.mark.len.saturating_add(ahead.first_len.unwrap_or(0)))?;
        Ok(Reader {
            content,
            ends,
            line: at.line + u64::from(ahead.first_len.is_some()),
            header: None,
            searched: 0,
        })
    }

    /// Passes records, of which only `len` bytes may be in this file.
    pub(crate) fn advance(&mut self, chunk: &Chunk, len: Option<u64>) {
        self.ends.push(
            len.and_then(|len| chunk.bytes().get(..usize::try_from(len).ok()?)).unwrap_or(chunk.bytes()),
        );
        self.line += chunk.count();
    }

    fn go_to(&mut self, offset: u64, line: u64) -> io::Result<()> {
        (self.ends, self.line) = (self.content.ends(offset)?, line);
        Ok(())
    }

    /// Returns the records before the position that are not too long.
    fn before(
        &self,
        options: &Options,
    ) -> io::Result<impl Iterator<Item = Result<Chunk, InputError>> + use<>> {
        let input = self.content.from(0)?.take(self.ends.len);
        let rows = self.content.row_ends(options)?;
        let splitter = (self.ends.len > 0)
            .then(|| Splitter::new(input, options.split.clone(), options.limit).in_table(rows).rereading());
        Ok(splitter.into_iter().flatten().filter_map(|found| match found {
            Ok(Found::Records(chunk)) => Some(Ok(chunk)),
            Ok(Found::Excess(_)) | Err(InputError::TooLong { .. }) => None,
            Err(error) => Some(Err(error)),
        }))
    }

    /// Returns the table after the rows before the position. Its columns may have changed in any of them.
    pub(crate) fn table(&self, options: &Options) -> Result<Option<Table>, ErrorKind> {
        let Some(mut table) = options.table.clone() else { return Ok(None) };
        for chunk in self.before(options)? {
            chunk?.pieces().for_each(|row| table.pass(row.payload));
        }
        Ok(Some(table))
    }

    fn row_ends(&mut self, options: &Options) -> io::Result<RowEnds> {
        if let (Split::Rows(rows), None) = (&options.split, &self.header) {
            let find = |chunk: Chunk| {
                chunk.pieces().find(|row| rows.is_header(row.payload)).map(|row| row.payload.to_vec())
            };
            self.header = self.before(options)?.map_while(Result::ok).find_map(find);
        }
        Ok(self.content.row_ends(options)?.after(self.header.as_deref()))
    }

    fn splitter(&mut self, options: &Options, until: u64) -> io::Result<Splitter<Take<Input>>> {
        let input = self.content.from(self.ends.len)?.take(until.saturating_sub(self.ends.len));
        let splitter =
            Splitter::new(input, options.split.clone(), options.limit).skipping(options.skips_invalid);
        Ok(splitter.in_table(self.row_ends(options)?).after(self.line))
    }

    /// Passes records that another producer has sent. An invalid line among them makes it stop early, so that none is lost.
    pub(crate) fn skip(&mut self, options: &Options, mut records: u64) -> Result<(), ErrorKind> {
        let (mut table, mut splitter) = (self.table(options)?, self.splitter(options, u64::MAX)?);
        while let (1.., Some(Ok(Found::Records(chunk)))) = (records, splitter.next()) {
            let mut lines = 0;
            for piece in chunk.pieces() {
                lines += u64::from(records > 0);
                let is_record =
                    table.as_mut().is_none_or(|table| matches!(table.read(piece.payload), Ok(Some(_))));
                records = records.saturating_sub(is_record.into());
            }
            self.ends.push(&chunk.bytes()[..chunk.clone().skip(lines)]);
            self.line += lines;
        }
        Ok(())
    }

    /// Passes the NUL bytes that a writer which does not append leaves in a truncated log. Returns their number.
    pub(crate) fn pass_hole(&mut self, options: &Options, until: u64) -> io::Result<u64> {
        if self.ends.len > 0 || !options.split.is_lines() || self.content.bytes(0, 1)? != [0] {
            return Ok(0);
        }
        let bytes = BufReader::new(self.content.from(0)?.take(until)).bytes();
        self.go_to(bytes.take_while(|byte| matches!(byte, Ok(0))).count() as u64, 0)?;
        Ok(self.ends.len)
    }

    /// Passes the newline of a line that was sent without one. Returns true if the line has grown instead.
    pub(crate) fn pass_line_end(&mut self, options: &Options, until: u64) -> io::Result<bool> {
        if self.line == 0
            || !options.split.is_text()
            || self.ends.tail.ends_with(b"\n")
            || self.ends.len >= until
        {
            return Ok(false);
        }
        let newline = [self.content.row_ends(options)?.newline()];
        if self.ends.tail.ends_with(&newline) {
            return Ok(false);
        }
        let next = self.content.bytes(self.ends.len, if until - self.ends.len > 1 { 2 } else { 1 })?;
        let end = [&b"\r\n"[..], b"\n", &newline].into_iter().find(|end| next.starts_with(end));
        self.ends.push(end.unwrap_or_default());
        Ok(end.is_none() && !b"\r".starts_with(&next))
    }

    /// Goes back before a row or a JSON object that has grown, since its rest alone would be invalid. Returns false for any other line.
    pub(crate) fn go_back(&mut self, options: &Options) -> Result<bool, ErrorKind> {
        if !options.needs_utf8 || options.split.is_multiline() {
            return Ok(false);
        }
        let (table, rest) = (self.table(options)?, self.content.bytes(self.ends.len, WINDOW)?);
        let newlines = [b'\n', self.content.row_ends(options)?.newline()];
        let is_cut = |row: &[u8]| match &table {
            // Two whole rows lack only the newline between them.
            Some(table) => {
                !table.fits(row)
                    || !rest.split(|byte| newlines.contains(byte)).take(1).all(|rest| table.fits(rest))
            }
            None => trim(row).starts_with(b"{") && json::at_path(row, &[]).is_err(),
        };
        let chunk = self.before(options)?.last().transpose()?;
        let Some(row) =
            chunk.iter().flat_map(Chunk::pieces).last().filter(|row| row.unterminated && is_cut(row.payload))
        else {
            return Ok(false);
        };
        self.go_to(self.ends.len - row.payload.len() as u64, self.line - 1)?;
        Ok(true)
    }

    /// Returns true if the open record may be read now: it has a new delimiter, or is too long to be measured.
    fn may_end(&self, options: &Options, until: u64, end: End) -> io::Result<bool> {
        let Some(delimiter) = options.split.delimiter().filter(|_| end != End::All) else { return Ok(true) };
        let start = self.ends.len.max(self.searched.saturating_sub(delimiter.len() as u64));
        let is_endless = !options.skips_invalid
            && until.saturating_sub(self.ends.len) / MAX_MEASURED > options.limit as u64;
        Ok(is_endless
            || self.content.contains(delimiter, start, until)?
            || self.content.row_ends(options)?.newline() == b'\r'
                && self.content.contains(b"\r", start, until)?)
    }

    pub(crate) fn begin_pass(&mut self, options: &Options, until: Mark, end: End) -> io::Result<Pass> {
        // A long line that grows is read from its beginning only once it is finished.
        let is_long = self.searched > self.ends.len + WINDOW as u64 && end == End::Nothing;
        let rest = (is_long && !self.may_end(options, until.len, end)?).then_some(Rest::Delimiter);
        let splitter = self.splitter(options, until.len)?.growing(end != End::All);
        Ok(Pass { splitter, until, end, checked: None, is_in_excess: false, rest })
    }

    /// Fails with `UnexpectedEof` if the file was truncated or overwritten meanwhile.
    pub(crate) fn next(&mut self, pass: &mut Pass, options: &Options) -> Result<Item, ErrorKind> {
        // Even no bytes would be a record.
        if options.split == Split::Whole && self.line > 0 && self.ends.len >= pass.until.len {
            return Ok(Item::End(None));
        }
        let (found, until) = (pass.rest.is_none().then(|| pass.splitter.next()).flatten(), pass.until.len);
        let now = self.content.file.stat().map(|stat| (stat.size, stat.changed))?;
        let is_same = pass.checked.replace(now).map_or(self.content.is_gzip, |checked| checked == now);
        let is_cut = match &found {
            Some(Ok(Found::Records(chunk))) => {
                chunk.is_open() && self.ends.len + (chunk.bytes().len() as u64) < until
            }
            found => found.is_none() && pass.rest.is_none() && self.ends.len < until,
        };
        if is_cut || !is_same && !self.content.has(&pass.until) {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        match found {
            Some(Ok(Found::Records(chunk))) => {
                let is_due = pass.end == End::All || pass.end >= End::Record && !chunk.is_unterminated();
                if !chunk.is_open() || is_due {
                    return Ok(Item::Records(chunk));
                }
                pass.rest = Some(match chunk.is_unterminated() {
                    _ if options.split.is_rows() && self.row_ends(options)?.is_in_quotes(chunk.bytes()) => {
                        Rest::Quote
                    }
                    true => Rest::Delimiter,
                    false => Rest::NextRecord,
                });
                if let Some(lines) = complete_lines(chunk.bytes(), options).filter(|_| pass.end == End::Lines)
                {
                    return Ok(Item::Records(lines));
                }
            }
            Some(Ok(Found::Excess(bytes)))
                if pass.is_in_excess || self.may_end(options, until, pass.end)? =>
            {
                pass.is_in_excess = true;
                return Ok(Item::Excess(bytes));
            }
            Some(Ok(Found::Excess(_))) => pass.rest = Some(Rest::Delimiter),
            Some(Err(error)) => {
                pass.is_in_excess = false;
                return self.pass_too_long(error, until, options).map(Item::TooLong);
            }
            None => {}
        }
        self.searched = if pass.rest == Some(Rest::Delimiter) { until } else { 0 };
        Ok(Item::End(pass.rest))
    }

    fn pass_too_long(
        &mut self,
        mut error: InputError,
        until: u64,
        options: &Options,
    ) -> Result<InputError, ErrorKind> {
        let InputError::TooLong { number, size, at_least: false, .. } = &mut error else {
            return Err(error.into());
        };
        if options.split.is_multiline() {
            // Positions count records, and the message has a line number.
            *number = 1;
            self.content.for_blocks(self.ends.len, |block| {
                *number += memchr::memchr_iter(b'\n', block).count() as u64
            })?;
        }
        self.go_to(until.min(self.ends.len + *size + options.split.delimiter_len() as u64), self.line + 1)?;
        Ok(error)
    }

    /// Looks for the end of the open record, which is so many bytes long, at the beginning of the `next` file. `end` says what of that file's own end counts.
    pub(crate) fn joint(
        &self,
        len: u64,
        (next, next_len): (&Content, u64),
        end: End,
        options: &Options,
    ) -> io::Result<Joint> {
        // The next file of a table begins with a header, and a writer that does not append leaves a hole.
        let is_per_file = options.split.is_rows() || options.split == Split::Whole;
        if is_per_file || len >= options.limit as u64 || next.bytes(0, 1)? == [0] {
            return Ok(Joint::None);
        }
        let both = self.content.from(self.ends.len)?.take(len).chain(next.from(0)?.take(next_len));
        let Some(found) = first_chunk(both, end != End::All, options) else { return Ok(Joint::None) };
        let bytes = &found.bytes()[..found.clone().skip(1)];
        let record = match end {
            _ if !found.is_open() || end == End::All => first_chunk(bytes, false, options),
            End::Lines => complete_lines(bytes, options),
            End::Record if !found.is_unterminated() => Some(found.clone()),
            _ => return Ok(Joint::Open),
        };
        match record.map(|record| ((record.bytes().len() as u64).saturating_sub(len), record)) {
            Some((more @ 1.., record)) => Ok(Joint::Record(record, next.ends(more)?.mark())),
            _ => Ok(Joint::None),
        }
    }
}

fn first_chunk(input: impl Read, grows: bool, options: &Options) -> Option<Chunk> {
    match Splitter::new(input, options.split.clone(), options.limit).growing(grows).next()? {
        Ok(Found::Records(chunk)) => Some(chunk),
        _ => None,
    }
}

/// Returns a record of several lines without its unfinished last one.
fn complete_lines(record: &[u8], options: &Options) -> Option<Chunk> {
    first_chunk(&record[..=memchr::memrchr(b'\n', record)?], false, options)
}
