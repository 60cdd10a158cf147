//! Notices that the file which is being read was changed in another way than by appending lines to it.

use std::io;
use std::time::{Duration, Instant};

use anyhow::Result;
use netchan_formats::csv::Table;
use netchan_formats::encoding::trim;
use netchan_formats::{Chunk, json};

use super::current::{Current, rows_before};
use super::measured::running_checksum;
use super::place::{WINDOW, window_before};
use super::{Options, POLL_INTERVAL, packed, rows};
use crate::input::content::Version;

/// A compressed log that has changed is reported when it has not been whole for this long.
const PACKING_TIME: Duration = Duration::from_secs(1);
/// The most lines of a file that is taken for a single value.
pub(super) const VALUE_LINES: u64 = 2;

impl Current {
    /// Returns whether the file still has the bytes that were read.
    pub(super) fn is_intact(&self) -> io::Result<bool> {
        if self.is_edited {
            return Ok(false);
        }
        // A compressed one was compared when it was opened, which takes long.
        if self.content.is_gzip && self.seen.is_none() || self.seen == Some(self.content.version()?) {
            return Ok(true);
        }
        // Of an export with one row only the header was sent, which the next one has too.
        if let Some(row) = self
            .last_rows
            .first()
            .filter(|_| self.line == 1 && self.table.as_ref().is_some_and(Table::has_header_row))
            .map(Chunk::bytes)
            && !self.content.bytes(self.offset, row.len()).is_ok_and(|now| now == row)
        {
            return Ok(false);
        }
        // Before the first record was sent, there may be one that waits for its end.
        let is_head = self.offset > 0 && !self.content.is_gzip
            || self.content.bytes(0, self.head.len()).is_ok_and(|head| head == self.head);
        match window_before(&self.content, self.offset) {
            Err(error) if packed::is_damage(&error) => Ok(false),
            tail => Ok(is_head && tail? == self.tail),
        }
    }

    /// Has a file that is checked keep a checksum of what is read. The bytes before that count as they are now, unless they were edited since the last place.
    pub(super) fn begin_checksum(&mut self, options: &Options) {
        if !rows::is_checked(&self.path, options) || self.offset > rows::MAX_CHECKED || self.content.is_gzip {
            self.sum = None;
        } else if self.sum.is_none() {
            self.sum = running_checksum(&self.content, self.offset);
            self.is_edited |= self.is_log && self.rows.differ_in(&self.content);
            if !self.rows.has_checksum() {
                self.rows = self.rows_now(options);
            }
        }
    }

    /// Compares a checked file with what was read, if it was changed but has kept its length and its time, as `cp -p` can make it.
    pub(super) fn notice_change(&mut self, options: &Options) -> io::Result<()> {
        if !self.is_log || !rows::is_checked(&self.path, options) {
            return Ok(());
        }
        let changed = self.content.changed()?;
        if std::mem::replace(&mut self.changed, changed) != changed
            && self.seen == Some(self.content.version()?)
        {
            self.is_edited |= window_before(&self.content, self.offset).is_ok_and(|tail| tail != self.tail)
                || self.rows.differ_in(&self.content);
        }
        Ok(())
    }

    /// Returns whether the log is compressed, and is being written anew: it cannot be read before it is whole. Says so if that lasts.
    pub(super) fn waits_for_packing(&mut self, options: &Options) -> io::Result<bool> {
        if !self.is_log || !self.content.is_gzip {
            return Ok(false);
        }
        let version = self.content.version()?;
        match &mut self.unfinished {
            _ if self.seen.is_none_or(|seen| seen == version) => self.unfinished = None,
            Some((checked, since)) if *checked == version => {
                if since.take_if(|since| since.elapsed() >= PACKING_TIME).is_some() {
                    let path = self.path.display();
                    options
                        .status
                        .tell(format_args!("{path} has changed, and is not a whole gzip file: waiting"));
                }
            }
            _ => {
                self.unfinished =
                    packed::damage(&self.content, &self.path).map(|_| (version, Some(Instant::now())))
            }
        }
        Ok(self.unfinished.is_some())
    }

    /// Looks at a log that was modified, but has not grown. Returns false if it is not to be read now.
    pub(super) fn check_rewrite(&mut self, version: Version, options: &Options) -> io::Result<bool> {
        if self.is_log && version.len == self.offset && version.modified > self.modified {
            // A write sets the time before the length.
            if options.follows && version.age() < POLL_INTERVAL {
                return Ok(false);
            }
            if self.rows.differ_in(&self.content) {
                self.is_edited = true;
                return Ok(false);
            }
            if self.grown == Some(version) {
                // It has got its last lines under another name.
                self.modified = version.modified;
            } else if self.offset > 2 * WINDOW as u64 && !self.rows.has_checksum_of(self.offset) {
                // Only its first and last bytes were compared.
                options.status.tell(format_args!(
                    "{} was modified, but has not grown: if lines in its middle were edited, that is not sent. To send it again, {}give it \
                     alone and add --from-start, which sends all its lines a second time",
                    self.path.display(),
                    if options.follows { "stop this command, " } else { "" }
                ));
                self.modified = version.modified;
            } else if self.is_intact()? {
                self.mention_same_lines(version.len, options);
            }
        }
        Ok(true)
    }

    /// A last line was sent without its end. If that has come since, it is no record of its own. If a row or an unfinished JSON
    /// object has grown, it is read again: its rest alone would be invalid.
    pub(super) fn pass_line_end(&mut self, options: &Options) -> Result<()> {
        if !options.split.is_text() || self.tail.last().is_none_or(|last| *last == b'\n') {
            return Ok(());
        }
        let next = self.content.bytes(self.offset, 2)?;
        if let Some(end) = [&b"\r\n"[..], b"\n"].into_iter().find(|end| next.starts_with(end)) {
            return Ok(self.advance(end, end.len() as u64, 0)?);
        }
        if b"\r\n".starts_with(&next) || self.rest.is_some() {
            return Ok(());
        }
        let (number, word) = (self.line, options.split.word());
        let is_read_again = options.needs_utf8 && !options.split.is_multiline() && self.go_back(options)?;
        options.status.warn(format_args!(
            "{word} {number} of {} has grown since it was taken as complete: {}. If it was cut off, write such files under a name that ends in .tmp",
            self.path.display(),
            match is_read_again {
                true => format!("it is read again, and the channel has the shorter {word} too, if that was valid"),
                false => format!("it stays in the channel as it was, and what was added is the next {word}"),
            }
        ));
        Ok(())
    }

    /// Goes back to the beginning of the last record, which has no delimiter. Returns false if it is to stay as it was sent.
    fn go_back(&mut self, options: &Options) -> Result<bool> {
        let (mut table, mut last) = (options.table.clone(), None);
        for chunk in rows_before(&self.content, self.offset, options)? {
            let chunk = last.insert(chunk?);
            table.iter_mut().for_each(|table| chunk.pieces().for_each(|row| table.pass(row.payload)));
        }
        let rest = self.content.bytes(self.offset, WINDOW)?;
        let is_cut = |row: &[u8]| match &table {
            // Two whole rows lack only the newline between them.
            Some(table) => {
                !table.fits(row) || !rest.split(|byte| *byte == b'\n').take(1).all(|rest| table.fits(rest))
            }
            None => trim(row).starts_with(b"{") && json::at_path(row, &[]).is_err(),
        };
        let last = last.iter().flat_map(Chunk::pieces).last();
        let Some(row) = last.filter(|row| row.unterminated && is_cut(row.payload)) else { return Ok(false) };
        (self.offset, self.line) = (self.offset - row.payload.len() as u64, self.line - 1);
        self.advance(&[], 0, 0)?;
        // The record may have been the header, and the next run must know that it comes again.
        (self.table, self.is_named, self.is_place_due) = (None, false, true);
        self.placed = self.placed.map(|(_, at)| (self.offset, at));
        Ok(true)
    }

    /// Says once that the log was written again as it was, if it is as short as a file with a sensor's current value.
    pub(super) fn mention_same_lines(&mut self, len: u64, options: &Options) {
        let is_value = (1..=VALUE_LINES).contains(&self.line) && !rows::is_export(&self.path, options);
        if is_value && len == self.offset && !std::mem::replace(&mut self.has_mentioned_same, true) {
            options.status.tell(format_args!(
                "{} was modified, but has the same lines, which are not sent again. To send a value that repeats, append it to the file, or pipe it",
                self.path.display()
            ));
        }
    }
}
