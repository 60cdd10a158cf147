//! The copy of one log: a producer in the destination, and its last checkpoint.

use netchan::{AsRecord, LogId, Note, Position, Sender};

use super::checkpoint::Checkpoint;
use crate::error::{Error, Result};

#[derive(Debug)]
pub(super) struct Lane {
    pub(super) sender: Sender,
    log: LogId,
    /// The sequence numbers of this run's first record, and of the next one.
    first: u64,
    sequence: u64,
    checkpoint: Option<Checkpoint>,
}

impl Lane {
    /// Asks the destination how far the producer of `sender` has copied `log`.
    pub(super) async fn resume(sender: Sender, log: LogId) -> Result<Lane> {
        let earlier = sender.producer().await?;
        let note = String::from_utf8_lossy(earlier.note.bytes());
        let checkpoint = (!note.is_empty()).then(|| note.parse()).transpose()?;
        Ok(Lane { sender, log, first: earlier.next_sequence, sequence: earlier.next_sequence, checkpoint })
    }

    /// The position in the source after the last record that was copied, by any run.
    pub(super) fn position(&self) -> Option<Position> {
        self.checkpoint.map(|checkpoint| checkpoint.position(self.log, self.sequence))
    }

    /// How many records this run has sent.
    pub(super) fn copied(&self) -> u64 {
        self.sequence - self.first
    }

    /// Sends the record that the source has `at` this position.
    pub(super) async fn send(&mut self, record: &(impl AsRecord + Sync), at: Position) -> Result<()> {
        let found = Checkpoint { sequence: self.sequence, offset: at.offset, epoch: at.epoch };
        if !self.checkpoint.is_some_and(|checkpoint| checkpoint.leads_to(found)) {
            let note = Note::new(found.to_string()).map_err(|error| Error::Unusable(error.to_string()))?;
            self.sender.note(self.sequence, note).await?;
            self.checkpoint = Some(found);
        }
        self.sender.send(record).await?;
        self.sequence += 1;
        Ok(())
    }
}
