//! The file that is being read: hands over its records from a place on, and the places between them.

use std::io::{self, Read};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use netchan_formats::csv::Table;
use netchan_formats::encoding::Kind;
use netchan_formats::{Chunk, Found, InputError, MAX_MEASURED, Split, Splitter};
use netchan_proto::crc::RunningCrc;

use super::chunk_start::ChunkStart;
use super::identity::Identity;
use super::past::Mark;
use super::place::{Beside, Hash, Place, Relation, WINDOW, head_until, window_before};
use super::rows::Rows;
use super::{Options, Out, packed};
use crate::input::content::{Content, Version};
use crate::input::{Origin, PlaceWhen, Step};
use crate::terminal::formats;

/// Bytes after which a place is saved again. A run after a kill reads at most as many that were sent.
const PLACE_BYTES: u64 = 4 << 20;
/// Bytes of a record that is too long, in one step, and of an unfinished line whose beginning is looked for.
const EXCESS: usize = 1 << 20;

/// What is sent of the end of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// Nothing of a record to which more may belong.
    Open,
    /// The same, until no line has followed for a while.
    Waiting,
    /// Complete lines, though more may belong to their record.
    Lines,
    /// All that is there.
    Last,
}

/// The file that is being read.
#[derive(Debug)]
pub(super) struct Current {
    pub(super) content: Content,
    pub(super) path: PathBuf,
    pub(super) origin: Origin,
    /// Where the next record begins, and the records before.
    pub(super) offset: u64,
    pub(super) line: u64,
    /// The first bytes, and those before `offset`, of at most [`WINDOW`] bytes.
    pub(super) head: Vec<u8>,
    pub(super) tail: Vec<u8>,
    /// The file when it was read last.
    pub(super) seen: Option<Version>,
    /// The offset after that read, if it left nothing. The length of a compressed file does not tell.
    pub(super) seen_end: Option<u64>,
    /// The file when a read last found it longer.
    pub(super) grown: Option<Version>,
    /// See [`Content::changed`].
    pub(super) changed: i128,
    /// When it was modified while it was the log: older files were modified before, and newer ones later. A rotated file may get any time.
    pub(super) modified: i64,
    /// It is the log, under its own name.
    pub(super) is_log: bool,
    /// The offset of the last place that was handed over, and when.
    pub(super) placed: Option<(u64, Instant)>,
    /// It ends with an unfinished record, whose end is not before this offset.
    pub(super) rest: Option<u64>,
    /// When that is sent if no more lines come, though its first line is all that tells where a record begins.
    pub(super) rest_due: Option<Instant>,
    /// That record, if files are complete: it is sent if the file is overwritten before it is quiet. After a stray quote these are several rows.
    pub(super) last_rows: Vec<Chunk>,
    /// That record is a row with a quote that is not closed.
    pub(super) is_in_quotes: bool,
    /// The last record ended where the file did at that time. Only a place tells the next run.
    pub(super) is_place_due: bool,
    /// Its name was handed over.
    pub(super) is_named: bool,
    /// The columns of the row at `offset`, once they were needed.
    pub(super) table: Option<Table>,
    /// The hashes and the checksum of an export's rows, as of its last place.
    pub(super) rows: Rows,
    /// The checksum of the bytes before `offset` as they were read, once it was needed.
    pub(super) sum: Option<RunningCrc>,
    /// One of these rows has changed since.
    pub(super) is_edited: bool,
    /// A warning was given that its first lines are not split as the options say.
    pub(super) is_unmatched: bool,
    /// A notice was given that it was written again with the same lines.
    pub(super) has_mentioned_same: bool,
    /// It is the log itself, or was that before it was renamed, and so no copy of it.
    pub(super) is_original: bool,
    /// It is younger than the log, and so a copy of it: what it ends with goes on there.
    pub(super) is_copy: bool,
    /// It is a copy of the log, which was seen to be truncated since.
    pub(super) is_log_truncated: bool,
    /// It is compressed, and was not whole in this version. Since when, until that is reported.
    pub(super) unfinished: Option<(Version, Option<Instant>)>,
    /// Another file was renamed over it, which may have been replaced in turn.
    pub(super) is_replaced: bool,
    /// It cannot be unpacked after `offset`, which was reported.
    pub(super) is_damaged: bool,
    /// It was deleted, because this compressed file or copy has taken its place.
    pub(super) packed: Option<Content>,
    /// The other file that its places name.
    pub(super) beside: Option<Beside>,
}

impl Current {
    pub(super) fn new(mut content: Content, path: PathBuf, offset: u64, line: u64) -> Result<Current> {
        let what = || format!("{} cannot be read", path.display());
        let tail = window_before(&content, offset).with_context(what)?;
        let modified = content.sync().with_context(what)?.modified;
        let head = head_until(&content, content.synced()).with_context(what)?;
        Ok(Current {
            content,
            path,
            origin: Origin::Same,
            offset,
            line,
            head,
            tail,
            seen: None,
            seen_end: None,
            grown: None,
            changed: 0,
            modified,
            is_log: false,
            placed: None,
            rest: None,
            rest_due: None,
            last_rows: Vec::new(),
            is_in_quotes: false,
            is_place_due: false,
            is_named: false,
            table: None,
            rows: Rows::default(),
            sum: None,
            is_edited: false,
            is_unmatched: false,
            has_mentioned_same: false,
            is_original: false,
            is_copy: false,
            is_log_truncated: false,
            unfinished: None,
            is_replaced: false,
            is_damaged: false,
            packed: None,
            beside: None,
        })
    }

    /// The start of the file that follows one which was modified at `time`.
    pub(super) fn after(time: i64, content: Content, path: PathBuf, is_log: bool) -> Result<Current> {
        let mut next = Current {
            is_original: is_log,
            origin: Origin::Replacement,
            ..Current::new(content, path, 0, 0)?
        };
        if !is_log && next.head.is_empty() {
            // A place in an empty file is found by its time alone, and a new one would hide the files after it.
            next.modified = next.modified.min(time);
        }
        Ok(next)
    }

    /// Returns whether the file is deleted, and no file is known that has taken its place.
    pub(super) fn is_gone(&self) -> bool {
        self.content.is_deleted() && self.packed.as_ref().is_none_or(Content::is_deleted)
    }

    /// Returns whether it ends within a line.
    pub(super) fn has_open_line(&self) -> bool {
        self.rest.is_some() && self.rest_due.is_none()
    }

    /// Returns whether it ends within a line, and has not changed for this long.
    pub(super) fn is_quiet(&self, time: Duration) -> io::Result<bool> {
        let Some(seen) = self.seen.filter(|_| self.has_open_line()) else { return Ok(false) };
        Ok(seen.age() >= time && seen == self.content.version()?)
    }

    pub(super) fn place(&self, options: &Options) -> Place {
        Place {
            file: Identity::of(&self.content),
            modified: self.modified,
            offset: self.offset,
            line: self.line,
            head: (self.head.len() as u64, Hash::of(&self.head)),
            tail: Hash::of(&self.tail),
            split: Hash::of_split(&options.split),
            len: None,
            beside: self.beside.clone(),
        }
    }

    /// What places in another file say of this one.
    pub(super) fn beside_other(&self, relation: Relation) -> io::Result<Beside> {
        Beside::new(relation, &self.content, self.offset, self.line)
    }

    pub(super) fn mark(&self) -> io::Result<Mark> {
        let content = self.packed.as_ref().unwrap_or(&self.content);
        Mark::new(content, self.offset, Some(Hash::of(&self.tail)))
    }

    pub(super) fn hand_over_place(&mut self, when: PlaceWhen, options: &Options, out: Out<'_>) -> Result<()> {
        self.hand_over_place_of(None, when, options, out)
    }

    /// Hands over the place of the next record, and its length if another run could not tell.
    pub(super) fn hand_over_place_of(
        &mut self,
        len: Option<u64>,
        when: PlaceWhen,
        options: &Options,
        out: Out<'_>,
    ) -> Result<()> {
        self.see_head()?;
        self.placed = Some((self.offset, Instant::now()));
        self.is_place_due = len.is_some();
        self.begin_checksum(options);
        // The earlier checksum tells the next run of an edit, if this one ends now.
        if !self.is_edited {
            self.rows = self.rows_now(options);
            self.is_edited = self.is_log && self.rows.differ_in(&self.content);
        }
        out(Step::Place { place: Place { len, ..self.place(options) }, when, rows: self.rows.clone() })
    }

    pub(super) fn rows_now(&self, options: &Options) -> Rows {
        let sum = self.sum.clone().map(RunningCrc::finish);
        Rows::new(&self.path, (&self.head, &self.tail), (self.offset, sum), options)
    }

    /// The file may have got more of its first bytes.
    fn see_head(&mut self) -> io::Result<()> {
        if self.head.len() < WINDOW {
            let head = head_until(&self.content, self.content.synced())?;
            // Otherwise it was truncated this moment, or is a copy that has not been synced yet.
            if self.offset == 0 && !head.is_empty() || head.starts_with(&self.head) {
                self.head = head;
            }
        }
        Ok(())
    }

    /// Hands over the place after the last record, if that was not done for this long.
    pub(super) fn settle(&mut self, options: &Options, after: Duration, out: Out<'_>) -> Result<()> {
        match self.placed {
            Some((offset, at)) if offset != self.offset && at.elapsed() >= after => {
                self.hand_over_place(PlaceWhen::Idle, options, out)
            }
            None if options.follows => self.hand_over_place(PlaceWhen::NewFile, options, out),
            _ => Ok(()),
        }
    }

    /// Hands over the records after `offset`, and what `end` says of the last one.
    pub(super) fn read(&mut self, options: &Options, mut end: End, out: Out<'_>) -> Result<()> {
        let version = self.content.version()?;
        let is_seen = self.seen == Some(version);
        if !self.last_rows.is_empty() && !self.is_intact()? {
            // It was overwritten this moment, and only these are left of it.
            return Ok(());
        }
        if matches!(end, End::Waiting | End::Lines)
            && let Some(len) = self.end_of_stalled_record(version, options)?
        {
            self.read_until(len, options, End::Lines, out)?;
            self.seen = None;
            return self.read(options, End::Open, out);
        }
        if end == End::Waiting {
            let is_due = is_seen && self.rest_due.is_some_and(|due| due <= Instant::now());
            end = if is_due { End::Lines } else { End::Open };
        }
        if !self.check_rewrite(version, options)? {
            return Ok(());
        }
        let is_unchanged = is_seen || end != End::Last && self.only_rest_grew(version, options)?;
        if is_unchanged && (end == End::Open || self.rest.is_none()) {
            return self.settle(options, options.pauses.place, out);
        }
        self.read_until(u64::MAX, options, end, out)
    }

    /// Where the complete lines of a record of several lines end, if its writer has stopped within a line: it may have crashed.
    fn end_of_stalled_record(&self, version: Version, options: &Options) -> io::Result<Option<u64>> {
        let may_be_stalled = options.split.is_multiline() && !options.is_complete && !self.content.is_gzip;
        if !may_be_stalled
            || version.len <= self.offset
            || version.age() < options.pauses.line
            || !self.is_intact()?
        {
            return Ok(None);
        }
        let count = (version.len - self.offset).min(EXCESS as u64);
        let last = self.content.bytes(version.len - count, usize::try_from(count).unwrap_or(EXCESS))?;
        let unfinished = memchr::memrchr(b'\n', &last).map(|at| last.len() - at - 1).filter(|len| *len > 0);
        Ok(unfinished.map(|len| version.len.saturating_sub(len as u64)).filter(|end| *end > self.offset))
    }

    /// Hands over the records in the first `len` bytes.
    fn read_until(&mut self, len: u64, options: &Options, end: End, out: Out<'_>) -> Result<()> {
        if options.split == Split::Whole && self.offset > 0 {
            ensure!(
                self.content.bytes(self.offset, 1)?.is_empty(),
                "{} was sent as one record and has grown since. To send it again, give this file alone and add --from-start. To skip it, \
                 leave it out, or move it out of a given directory",
                self.path.display()
            );
            return Ok(());
        }
        // A line that the file may still lose is not sent: the next run would look for it there, and take the lines after it for others.
        let version = self.content.sync()?;
        // One file is not to hold up the others of its directory.
        if options.scans
            && options.needs_utf8
            && let Some(kind) = self.foreign_kind(options)?
        {
            let (path, why) = (self.path.display().to_string(), kind.advice());
            options
                .status
                .warn_often("unreadable", format_args!("{path} is left out until it changes: it {why}"));
            self.see(version);
            return out(Step::Unreadable(path, format!("it {why}")));
        }
        if options.split.is_lines() {
            self.pass_hole(options)?;
        }
        if self.line > 0 && !options.seals {
            self.pass_line_end(options)?;
        }
        self.begin_checksum(options);
        let rows = options.split.row_ends(header(&self.content, self.offset, options)?.as_deref());
        if !self.is_named || self.rest.is_some() && self.is_earlier_version(options) {
            self.hand_over_name(options, out)?;
        }
        (self.rest, self.rest_due, self.last_rows) = (None, None, Vec::new());
        let most =
            if self.content.is_gzip { u64::MAX } else { version.len.min(len).saturating_sub(self.offset) };
        let input = self.content.from(self.offset)?.take(most);
        let splitter = Splitter::new(input, options.split.clone(), options.limit).skipping(options.skips);
        for found in splitter.in_table(rows.clone()).growing(end != End::Last).after(self.line) {
            // The log may have been truncated during the sync or the read. Its copy must then be read first.
            if self.is_log && !self.is_intact()? {
                return Ok(());
            }
            // Later lines may be the rest of a stack trace, unless the first ones do not match either.
            if let (Ok(Found::Records(chunk)), false) = (&found, self.is_unmatched)
                && (self.offset == 0 || options.split.is_multiline())
                && let Some(warning) = options.split.unmatched(chunk.bytes())
                && (self.offset == 0
                    || options.split.unmatched(&self.content.bytes(0, 16 * WINDOW)?).is_some())
            {
                self.is_unmatched = true;
                options.status.warn(formats::warning(self.path.display(), warning));
            }
            let chunk = match found {
                // It is read again, if it is finished.
                Ok(Found::Excess(_)) => continue,
                Ok(Found::Records(chunk)) if chunk.is_open() && !is_sent(&chunk, end, options) => {
                    self.rest = Some(version.len);
                    self.rest_due = (!chunk.is_unterminated()).then(|| due(version, options));
                    self.is_in_quotes = options.split.is_rows() && rows.is_in_quotes(chunk.bytes());
                    if options.is_complete {
                        let rest = Splitter::new(chunk.bytes(), options.split.clone(), options.limit);
                        self.last_rows = records(rest.in_table(rows)).collect::<Result<_, _>>()?;
                    }
                    self.see_head()?;
                    break;
                }
                Ok(Found::Records(chunk)) => chunk,
                Err(InputError::Read { source, .. })
                    if self.content.is_gzip && !self.is_log && packed::is_damage(&source) =>
                {
                    let text = packed::damaged_rest(&self.path, self.line, &source, options.follows);
                    ensure!(options.follows, text);
                    self.hand_over_place(self.next_place(), options, out)?;
                    (self.is_damaged, self.is_original) = (true, false);
                    out(Step::Lost(text))?;
                    break;
                }
                Err(mut error) => {
                    if let (InputError::TooLong { number, .. }, true) =
                        (&mut error, options.split.is_multiline())
                    {
                        // Places count records.
                        *number = self.lines_before()? + 1;
                    }
                    let InputError::TooLong { size, at_least: false, .. } = error else {
                        return Err(error).with_context(|| self.path.display().to_string());
                    };
                    let len = size + options.split.delimiter_len() as u64;
                    let left =
                        if self.content.is_gzip { len } else { version.len.saturating_sub(self.offset) };
                    if len > left && end != End::Last {
                        // It is not finished.
                        self.rest = Some(version.len);
                        break;
                    }
                    if options.skips {
                        self.hand_over_excess(size, out)?;
                    }
                    self.advance(&[], len.min(left), 1)?;
                    out(Step::TooLong(error))?;
                    if self.is_log && self.offset == version.len {
                        // No later place may follow, and an earlier time would look like an edit.
                        self.modified = version.modified;
                    }
                    if !options.seals {
                        // So that the next run does not come across it again.
                        self.hand_over_place(self.next_place(), options, out)?;
                    }
                    continue;
                }
            };
            let len = (options.split.is_multiline() && chunk.is_open()).then(|| chunk.bytes().len() as u64);
            let is_due = self.placed.is_none_or(|(offset, at)| {
                self.offset - offset >= PLACE_BYTES
                    || at.elapsed() >= options.pauses.place
                    || self.head.is_empty()
            });
            if is_due || self.is_place_due || len.is_some() {
                self.check_text(options)?;
                self.hand_over_place_of(len, self.next_place(), options, out)?;
            }
            if options.needs_utf8 && !options.skips {
                out(Step::ChunkStart(ChunkStart { place: self.place(options), before: self.tail.clone() }))?;
            }
            self.advance(chunk.bytes(), chunk.bytes().len() as u64, chunk.count())?;
            if let Some(table) = &mut self.table {
                chunk.pieces().for_each(|piece| table.pass(piece.payload));
            }
            out(Step::Chunk(chunk))?;
        }
        if self.is_log && !self.is_intact()? {
            return Ok(());
        }
        if self.rest.is_none() && self.line > 0 {
            out(Step::CaughtUp)?;
        }
        self.see(version);
        self.settle(options, options.pauses.place, out)
    }

    /// Counts the lines before `offset`, by reading them.
    fn lines_before(&self) -> io::Result<u64> {
        let (mut input, mut buffer, mut lines) =
            (self.content.from(0)?.take(self.offset), vec![0; EXCESS], 0);
        loop {
            match input.read(&mut buffer)? {
                0 => return Ok(lines),
                len => lines += memchr::memchr_iter(b'\n', &buffer[..len]).count() as u64,
            }
        }
    }

    /// Says that the next records are of this file, and which columns they have.
    fn hand_over_name(&mut self, options: &Options, out: Out<'_>) -> Result<()> {
        // The columns may have changed in any row. These are read only once another one follows.
        if let (None, Some(table)) = (&self.table, &options.table)
            && !self.content.bytes(self.offset, 1)?.is_empty()
        {
            let mut table = table.clone();
            for chunk in rows_before(&self.content, self.offset, options)? {
                chunk?.pieces().for_each(|piece| table.pass(piece.payload));
            }
            self.table = Some(table);
        }
        self.is_named = self.table.is_some() || options.table.is_none();
        let version = if self.is_earlier_version(options) { " (earlier version)" } else { "" };
        out(Step::File {
            name: format!("{}{version}", self.path.display()),
            lines: self.line,
            table: self.table.clone().map(Box::new),
            origin: self.origin,
        })
    }

    /// Returns whether another table has its path now.
    fn is_earlier_version(&self, options: &Options) -> bool {
        options.split.is_rows() && self.content.is_deleted() && self.path.exists()
    }

    fn see(&mut self, version: Version) {
        if self.seen.is_some_and(|seen| seen.len < version.len) {
            self.grown = Some(version);
        }
        (self.seen, self.seen_end) = (Some(version), self.rest.is_none().then_some(self.offset));
        if self.is_log {
            self.modified = version.modified;
        }
    }

    /// Whether all that is new belongs to the unfinished record. It is read from its beginning only once it is finished, or too long to be
    /// measured.
    fn only_rest_grew(&mut self, version: Version, options: &Options) -> io::Result<bool> {
        let (Some(rest), Some(delimiter)) = (self.rest, options.split.delimiter()) else { return Ok(false) };
        let is_measured = options.skips
            || version.len - self.offset.min(version.len) <= options.limit as u64 * MAX_MEASURED;
        let from = self.offset.max((rest + 1).saturating_sub(delimiter.len() as u64));
        let kept: usize = std::mem::take(&mut self.last_rows).iter().map(|rows| rows.bytes().len()).sum();
        let keeps_row = (1..WINDOW).contains(&kept);
        if self.content.is_gzip
            || keeps_row
            || version.len < rest
            || !is_measured
            || self.content.has(delimiter, from)?
        {
            return Ok(false);
        }
        if self.offset == 0
            && !self.is_unmatched
            && let Some(warning) = options.split.unmatched(&self.content.bytes(0, WINDOW)?)
        {
            self.is_unmatched = true;
            options.status.warn(formats::warning(self.path.display(), warning));
        }
        self.rest = Some(version.len);
        self.see(version);
        Ok(true)
    }

    pub(super) fn next_place(&self) -> PlaceWhen {
        if self.placed.is_none() { PlaceWhen::NewFile } else { PlaceWhen::Due }
    }

    /// Hands over the next `size` bytes, which are a record that is too long.
    fn hand_over_excess(&self, size: u64, out: Out<'_>) -> Result<()> {
        let mut input = self.content.from(self.offset)?.take(size);
        loop {
            let mut bytes = Vec::new();
            if input.by_ref().take(EXCESS as u64).read_to_end(&mut bytes)? == 0 {
                return Ok(());
            }
            out(Step::Excess(Bytes::from(bytes)))?;
        }
    }

    /// Passes over `len` bytes, which are so many lines.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(super) fn pass(&mut self, len: u64, lines: u64) -> io::Result<()> {
        self.advance(&[], len, lines)
    }

    /// Passes over `len` bytes. Without `bytes` those before the new offset are read again.
    pub(super) fn advance(&mut self, bytes: &[u8], len: u64, lines: u64) -> io::Result<()> {
        self.offset += len;
        self.line += lines;
        if bytes.is_empty() {
            self.sum = None;
            self.tail = window_before(&self.content, self.offset)?;
            return Ok(());
        }
        self.sum.iter_mut().for_each(|sum| sum.update(bytes));
        self.tail.extend_from_slice(&bytes[bytes.len().saturating_sub(WINDOW)..]);
        self.tail.drain(..self.tail.len().saturating_sub(WINDOW));
        Ok(())
    }

    /// A writer that does not append leaves a hole at the beginning of a truncated log, which reads as NUL bytes.
    fn pass_hole(&mut self, options: &Options) -> Result<()> {
        if self.offset > 0 || self.content.is_gzip || self.content.bytes(0, 1)? != [0] {
            return Ok(());
        }
        let mut hole = 0;
        for byte in io::BufReader::with_capacity(1 << 20, self.content.from(0)?).bytes() {
            if byte? != 0 {
                break;
            }
            hole += 1;
        }
        options.status.tell_often("hole", format_args!(
            "{} begins with {hole} NUL bytes, which are not sent: copytruncate leaves them if the program does not append",
            self.path.display()
        ));
        self.advance(&[], hole, 0).map_err(Into::into)
    }

    /// The kind of a file that should be text and is not UTF-8, if nothing of it was sent.
    fn foreign_kind(&self, options: &Options) -> io::Result<Option<Kind>> {
        if self.offset > 0 || !options.split.is_text() {
            return Ok(None);
        }
        Ok(Kind::of(&self.content.bytes(0, 8)?))
    }

    /// Fields can be read in UTF-8 only, since places count bytes of the file.
    fn check_text(&self, options: &Options) -> Result<()> {
        let path = self.path.display();
        match self.foreign_kind(options)? {
            Some(kind) if options.needs_utf8 => bail!("{path} {}", kind.advice()),
            Some(kind) => {
                options
                    .status
                    .warn(format_args!("the lines of {path} are sent as they are, but it {}", kind.advice()));
            }
            None => {}
        }
        Ok(())
    }
}

/// The header of a table, if it lies before `offset`.
pub(super) fn header(content: &Content, offset: u64, options: &Options) -> io::Result<Option<Vec<u8>>> {
    let Split::Rows(rows) = &options.split else { return Ok(None) };
    Ok(rows_before(content, offset, options)?.map_while(Result::ok).find_map(|chunk| {
        chunk.pieces().map(|piece| piece.payload).find(|row| rows.is_header(row)).map(<[u8]>::to_vec)
    }))
}

/// The rows before `offset`.
pub(super) fn rows_before(
    content: &Content,
    offset: u64,
    options: &Options,
) -> io::Result<impl Iterator<Item = Result<Chunk, InputError>>> {
    Ok(records(Splitter::new(content.from(0)?.take(offset), options.split.clone(), options.limit)))
}

/// The records that are not too long.
fn records(splitter: Splitter<impl Read>) -> impl Iterator<Item = Result<Chunk, InputError>> {
    splitter.rereading().filter_map(|found| match found {
        Ok(Found::Records(chunk)) => Some(Ok(chunk)),
        Ok(Found::Excess(_)) | Err(InputError::TooLong { .. }) => None,
        Err(error) => Some(Err(error)),
    })
}

/// Whether a record to which more may belong is sent now.
fn is_sent(chunk: &Chunk, end: End, options: &Options) -> bool {
    options.split == Split::Whole || end == End::Last || end == End::Lines && !chunk.is_unterminated()
}

/// When the last lines of a file are sent that was modified then.
pub(super) fn due(version: Version, options: &Options) -> Instant {
    Instant::now() + options.pauses.record.saturating_sub(version.age())
}
