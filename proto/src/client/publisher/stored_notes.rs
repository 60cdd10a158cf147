//! The notes that the node may have of this publisher. Any other proves that a second program uses the producer id.

use std::collections::VecDeque;

use crate::wire::{Note, PublishNote};

/// In the order in which they were stored or sent.
#[derive(Debug, Default)]
pub(super) struct StoredNotes(VecDeque<PublishNote>);

impl StoredNotes {
    /// Adds a note that is about to be sent. The node has all records before `written`, and so the notes between them.
    pub(super) fn push(&mut self, note: PublishNote, written: u64) {
        self.0.drain(..self.last_before(written));
        self.0.push_back(note);
    }

    /// The node has refused the newest note.
    pub(super) fn refuse_last(&mut self) {
        self.0.pop_back();
    }

    /// The node has stored the newest note.
    pub(super) fn confirm_last(&mut self) {
        self.0.drain(..self.0.len().saturating_sub(1));
    }

    /// True if the node can have this note if it has the records before `next_sequence`, and all of them are from here.
    pub(super) fn allow(&self, note: &Note, next_sequence: u64) -> bool {
        self.0.range(self.last_before(next_sequence)..).any(|stored| stored.note == *note)
    }

    /// The last note with a record after it, of those before `sequence`.
    fn last_before(&self, sequence: u64) -> usize {
        self.0.iter().rposition(|note| note.next_sequence < sequence).unwrap_or(0)
    }
}
