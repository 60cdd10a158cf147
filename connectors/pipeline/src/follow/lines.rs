//! Turns the lines of one input into records, and numbers them as their producer does.
//!
//! A note says which sequence belongs to a place in a file. The channel may have records beyond its last note, so a run reads these
//! again, and counts them without sending them. Every run must therefore take the same lines for records.

use std::path::{Path, PathBuf};

use netchan::{AsRecord, Note, Sender, Timestamp};
use netchan_formats::csv::Table;
use netchan_formats::headers::{AFTER_LOSS, LOST_SINCE, MAY_REPEAT};
use netchan_formats::{Built, LineTimes, Piece, RecordBuilder, Split};
use netchan_tail::{Begin, Checkpoint};

use crate::error::{Error, Result};

/// The place of a sender in its input.
#[derive(Debug)]
pub struct Lines {
    /// The builder for the current file.
    pub builder: RecordBuilder,
    /// For CSV.
    pub table: Option<Table>,
    /// The event times, if they are in the text.
    pub times: Option<LineTimes>,
    /// Lines of the current file that were read. The caller counts each one before it asks for its record.
    pub read: u64,
    /// The builder for lines up to a number, which may have been sent from an earlier version of the file.
    repeating: RecordBuilder,
    pub(super) repeats_until: u64,
    /// The sequence of the next record that is sent.
    pub(super) sequence: u64,
    /// The next records that are in the channel already.
    skip: u64,
    /// The log, once a file of it has begun.
    log: Option<PathBuf>,
    /// The next record is to say that lines may be lost, since the last ones were written.
    is_after_loss: bool,
    sent_until: Option<Timestamp>,
    /// A part of a line that is too long has come, and its end has not.
    is_in_excess: bool,
    /// The channel has refused a line since the last note of [`store_note`](Self::store_note).
    needs_note: bool,
    /// The last record borrows from these.
    object: Vec<u8>,
    after_loss: Option<RecordBuilder>,
}

impl Lines {
    /// Nothing is read yet.
    pub fn new(builder: &RecordBuilder, split: &Split) -> Lines {
        Lines {
            builder: builder.clone(),
            table: None,
            times: builder.line_times().map(|times| times.split_by(split)),
            read: 0,
            repeating: builder.clone(),
            repeats_until: 0,
            sequence: 0,
            skip: 0,
            log: None,
            is_after_loss: false,
            sent_until: None,
            is_in_excess: false,
            needs_note: false,
            object: Vec::new(),
            after_loss: None,
        }
    }

    /// The log, if the input is followed and has begun.
    pub fn log(&self) -> Option<&Path> {
        self.log.as_deref()
    }

    /// The sequence of the next record that is sent.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Returns true while the channel has later records. An earlier run has dealt with these lines, also with the invalid ones.
    pub fn is_behind(&self) -> bool {
        self.skip > 0
    }

    /// Returns true if each further line of this chunk that has its delimiter is a record as it is, without [`record`](Self::record).
    pub fn is_plain(&self) -> bool {
        self.builder.is_plain()
            && self.read >= self.repeats_until
            && self.skip == 0
            && self.table.is_none()
            && !self.is_after_loss
    }

    /// The builder for the line that was read last.
    pub fn last_builder(&self) -> &RecordBuilder {
        if self.read <= self.repeats_until { &self.repeating } else { &self.builder }
    }

    /// Returns the record for the line that was read last. `None` if it is no record, or in the channel already.
    ///
    /// # Errors
    /// Says what is wrong with the line.
    #[inline]
    pub fn record<'a>(
        &'a mut self,
        mut piece: Piece<'a>,
    ) -> Result<Option<Built<'a>>, netchan_formats::Error> {
        if let Some(table) = &mut self.table {
            let Some(object) = table.read(piece.payload)? else { return Ok(None) };
            self.object = object;
            piece = Piece::new(&self.object);
        }
        let mut builder = if self.read <= self.repeats_until { &self.repeating } else { &self.builder };
        if let Some(log) = self.log.as_ref().filter(|_| self.is_after_loss) {
            let marked = builder.clone().header(AFTER_LOSS, &log.to_string_lossy());
            let marked = self
                .sent_until
                .into_iter()
                .fold(marked, |marked, time| marked.header(LOST_SINCE, &time.to_rfc3339()));
            builder = self.after_loss.insert(marked);
        }
        match builder.build_with(piece, self.times.as_mut())? {
            Some(record) if self.skip > 0 => {
                // One that was too large is not in the channel.
                self.skip -= u64::from(record.as_record().check().is_ok());
                Ok(None)
            }
            record => Ok(record),
        }
    }

    /// The sender has taken a record.
    #[inline]
    pub fn count_sent(&mut self) {
        self.sequence += 1;
        self.is_after_loss = false;
    }

    /// The channel has refused a record.
    pub fn count_refused(&mut self) {
        self.needs_note = true;
    }

    /// Returns true if the place of the next line must be stored before it is sent. A run that continued from an earlier place would
    /// count a refused line among those that the channel has.
    #[inline]
    pub fn needs_note(&self) -> bool {
        self.needs_note
    }

    /// Sees the next bytes of a line that is too long. The lines after it may need the event time at its beginning.
    pub fn pass_excess(&mut self, bytes: &[u8]) {
        if !std::mem::replace(&mut self.is_in_excess, true) {
            self.times.iter_mut().for_each(|times| times.pass(bytes));
        }
    }

    /// Counts a line that is too long. For the receivers of a log, it is a loss.
    pub fn pass_too_long(&mut self) {
        (self.is_in_excess, self.read) = (false, self.read + 1);
        self.is_after_loss |= self.log.is_some() && self.skip == 0;
    }

    /// Stores the note of the present place, unless the channel is further: a note counts for the producer's next sequence.
    ///
    /// # Errors
    /// The sender has ended.
    pub async fn store_note(&mut self, sender: &Sender, note: Option<String>) -> Result<()> {
        let Some(note) = note.filter(|_| self.skip == 0) else { return Ok(()) };
        let note = Note::new(note).map_err(|error| Error::Unusable(error.to_string()))?;
        self.needs_note = false;
        Ok(sender.note(self.sequence, note).await?)
    }

    pub(super) fn begin(&mut self, begin: Begin) {
        if !begin.before.is_empty() {
            self.times.iter_mut().for_each(|times| times.begin(&begin.before));
        }
        self.skip = self.sequence.saturating_sub(begin.sequence);
        (self.is_after_loss, self.sent_until) = (begin.is_after_loss, begin.sent_until.or(self.sent_until));
        self.repeating = self.builder.clone().header(MAY_REPEAT, &begin.log.to_string_lossy());
        (self.log, self.read, self.table) = (Some(begin.log), begin.line, begin.table);
    }

    /// Returns the sequence of the record after a checkpoint.
    pub(super) fn pass_checkpoint(&mut self, checkpoint: &Checkpoint) -> u64 {
        // A loss that no record has reported yet keeps the time at which it began.
        if !self.is_after_loss {
            self.sent_until = checkpoint.written().or(self.sent_until);
        }
        self.sequence - self.skip
    }
}
