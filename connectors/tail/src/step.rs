//! The requests of a follower to the program that has the channel.

use std::path::PathBuf;

use bytes::Bytes;
use netchan_formats::csv::Table;
use netchan_formats::{Chunk, InputError, Piece};
use netchan_proto::Timestamp;

use crate::ledger::Key;
use crate::ledger::note::Note;
use crate::mark::Ends;

/// The next thing to do for a producer. Steps are to be taken in order.
#[derive(Debug)]
#[non_exhaustive]
pub enum Step {
    /// Open a sender with this producer, and give the channel's answer to [`Follower::opened`](crate::Follower::opened).
    Open,
    /// The next records are those of another file.
    Begin(Box<Begin>),
    /// Send these records.
    Records(Records),
    /// The next bytes of a record that is too long. `TooLong` follows the last ones.
    Excess(Bytes),
    /// Here was a record that is too long.
    TooLong(InputError),
    /// Store its note, and call [`Follower::acknowledge`](crate::Follower::acknowledge) once all records before it are durable.
    Checkpoint(Box<Checkpoint>),
    /// Close the sender.
    Close,
}

/// The point in a file at which reading begins.
#[derive(Debug)]
#[non_exhaustive]
pub struct Begin {
    /// The log.
    pub log: PathBuf,
    /// The file that is read.
    pub file: PathBuf,
    /// Lines or rows of the file before this point.
    pub line: u64,
    /// The sequence number of the next valid record. Those below the producer's next sequence are in the channel: count them, but send neither them nor notes.
    pub sequence: u64,
    /// For CSV: the table after the rows before this point.
    pub table: Option<Table>,
    /// Up to 64 KiB before this point, to find the last event time in.
    pub before: Vec<u8>,
    /// Lines may be lost before the next record that is sent.
    pub is_after_loss: bool,
    /// The time at which the last line before was written, roughly.
    pub sent_until: Option<Timestamp>,
}

/// Consecutive records of a file.
#[derive(Debug)]
#[non_exhaustive]
pub struct Records {
    /// The records.
    pub chunk: Chunk,
    /// For CSV and JSON Lines: lines up to this number may have been sent before, from an earlier version of the file.
    pub repeats_until: u64,
    pub(crate) start: Option<Box<(Note, Ends)>>,
}

impl Records {
    /// Returns the note to store if the piece at `index` is invalid, and ends the run. The user can then correct that line.
    pub fn note_before(&self, piece: Piece<'_>, index: u64, sequence: u64) -> Option<String> {
        let (mut note, mut ends) = *self.start.clone()?;
        ends.push(self.chunk.before(piece)?);
        (note.seen, note.position.mark) = (ends.mark(), ends.mark());
        note.position.line += index;
        // Nothing would be left to know the file by.
        (ends.len > 0).then(|| Note { sequence, ..note }.to_string())
    }
}

/// A position between two records.
#[derive(Clone, Debug)]
pub struct Checkpoint {
    pub(crate) log: Key,
    pub(crate) serial: u64,
    pub(crate) note: Note,
    pub(crate) is_noted: bool,
    /// The line before was too long.
    pub(crate) is_after_loss: bool,
}

impl Checkpoint {
    /// Returns the producer's note, if one is due. `sequence` is that of the next record.
    pub fn note(&self, sequence: u64) -> Option<String> {
        self.is_noted.then(|| Note { sequence, ..self.note }.to_string())
    }

    /// Returns the time at which the lines before it were written, roughly.
    pub fn written(&self) -> Option<Timestamp> {
        (self.note.position.line > 0).then_some(Timestamp(self.note.position.written))
    }
}
