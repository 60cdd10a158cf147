//! Records that a rotation has split: their first lines end the old file, and the others begin the new one. A single line is split only if the log
//! was copied and truncated while it was written.

use std::io::Read;
use std::time::Instant;

use anyhow::Result;
use netchan_formats::{Chunk, Found, Splitter};

use super::current::{Current, due};
use super::place::Relation;
use super::{Options, Out};
use crate::input::Step;

/// What the old file's last record has in the new one.
#[derive(Debug)]
pub(super) enum Rest {
    /// Nothing.
    None,
    /// More lines may follow soon.
    Open,
    /// The record, of which so many bytes are in the old file and in the new one.
    Lines { record: Chunk, old: u64, new: u64 },
}

impl Current {
    /// Looks for the end of the unfinished last record at the beginning of `new`, which gets no more lines if it `is_finished`.
    ///
    /// # Errors
    /// A file cannot be read.
    pub(super) fn rest_in(&self, new: &Current, is_finished: bool, options: &Options) -> Result<Rest> {
        // The next file of a table begins with a header.
        let Some(delimiter) =
            options.split.delimiter().filter(|_| self.rest.is_some() && !options.split.is_rows())
        else {
            return Ok(Rest::None);
        };
        let mut bytes = Vec::new();
        self.content.from(self.offset)?.take(options.limit as u64).read_to_end(&mut bytes)?;
        // The writer of a renamed file finishes its line there, and one that does not append leaves a hole in a truncated one.
        let is_cut = !bytes.ends_with(delimiter);
        if is_cut && (!self.is_copy || bytes.len() >= options.limit) || new.content.bytes(0, 1)? == [0] {
            return Ok(Rest::None);
        }
        let old = bytes.len();
        let first = |input: &mut dyn Read, grows| {
            let found = Splitter::new(input, options.split.clone(), options.limit).growing(grows).next();
            if let Some(Ok(Found::Records(chunk))) = found { Some(chunk) } else { None }
        };
        let Some(found) = first(&mut bytes.chain(new.content.from(0)?), !is_finished) else {
            return Ok(Rest::None);
        };
        let Some(record) = found.pieces().next() else { return Ok(Rest::None) };
        let mut len = record.payload.len() + if record.unterminated { 0 } else { delimiter.len() };
        if len > old && found.is_open() && !is_finished {
            let due = due(new.content.version()?, options);
            let is_line = !options.split.is_multiline();
            if found.is_unterminated() && (options.follows || is_line) || due > Instant::now() {
                return Ok(Rest::Open);
            }
            // What an unfinished line belongs to is not known: it waits for its end in the new file.
            len = memchr::memrchr(b'\n', &found.bytes()[..len]).map_or(0, |at| at + 1);
        }
        if len <= old {
            return Ok(Rest::None);
        }
        let record = first(&mut &found.bytes()[..len], false);
        Ok(record.map_or(Rest::None, |record| Rest::Lines {
            record,
            old: old as u64,
            new: (len - old) as u64,
        }))
    }

    /// Hands over the unfinished last record with its lines in `new`, which is read on after them.
    ///
    /// # Errors
    /// A file cannot be read, or nobody takes the steps.
    pub(super) fn hand_over_joined(
        &mut self,
        new: Current,
        (record, old, more): (Chunk, u64, u64),
        options: &Options,
        out: Out<'_>,
    ) -> Result<Current> {
        let new = Current {
            is_original: new.is_original,
            origin: new.origin,
            ..Current::new(new.content, new.path, more, 0)?
        };
        if self.has_open_line() {
            options.status.tell_often("joined", format_args!(
                "{} ends within a line, and looks like a copy that a rotation has made: that line is sent together with the first one of {}",
                self.path.display(),
                new.path.display()
            ));
        }
        self.beside = Some(new.beside_other(Relation::Joined)?);
        self.hand_over_place_of(Some(old), self.next_place(), options, out)?;
        self.pass(old, 1)?;
        (self.rest, self.rest_due) = (None, None);
        out(Step::Chunk(record))?;
        Ok(new)
    }
}
