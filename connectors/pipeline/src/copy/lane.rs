//! The copy of one log: a producer in the destination, and how far it is.

use netchan::{AsRecord, LogId, Position, Sender};
use netchan_proto::copy::Progress;

use crate::error::{Error, Result};

#[derive(Debug)]
pub(super) struct Lane {
    pub(super) sender: Sender,
    pub(super) progress: Progress,
}

impl Lane {
    /// Asks the destination how far the producer of `sender` has copied `log`.
    pub(super) async fn resume(sender: Sender, log: LogId) -> Result<Lane> {
        let earlier = sender.producer().await?;
        let progress = Progress::resume(log, earlier.next_sequence, &earlier.note);
        Ok(Lane { sender, progress: progress.map_err(|error| Error::Unusable(error.to_string()))? })
    }

    /// Sends the record that the source has `at` this position.
    pub(super) async fn send(
        &mut self,
        record: &(impl AsRecord + Sync),
        at: Position,
    ) -> Result<(), netchan::Error> {
        if let Some((sequence, note)) = self.progress.advance(at) {
            self.sender.note(sequence, note).await?;
        }
        self.sender.send(record).await.map(drop)
    }
}
