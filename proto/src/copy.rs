//! How far a copy is, as its destination stores it (spec/30-fleets.md). This is no public API.
//!
//! The copy's producer ID belongs to the log that is copied, so the destination counts how many of its records it has. A checkpoint maps
//! this count to a position in the source. It is stored before the records that follow it.

use sha2::{Digest, Sha256};

use crate::wire::Note;
use crate::{ChannelName, Epoch, LogId, Offset, Position, ProducerId};

/// The producer ID of all copies of this log into this channel.
#[must_use]
pub fn producer_id(to: &ChannelName, log: LogId) -> ProducerId {
    let mut hash = Sha256::new();
    hash.update("netchan copy\0");
    hash.update(to.as_str());
    hash.update([0]);
    hash.update(log.0);
    let digest: [u8; 32] = hash.finalize().into();
    ProducerId(std::array::from_fn(|at| digest[at]))
}

/// Returns true if a copy has written this note.
#[must_use]
pub fn is_checkpoint(note: &Note) -> bool {
    str::from_utf8(note.bytes()).ok().and_then(Checkpoint::parse).is_some()
}

/// The copy of one log.
#[derive(Debug)]
pub struct Progress {
    log: LogId,
    /// The sequence numbers of this run's first record, and of the next one.
    first: u64,
    sequence: u64,
    checkpoint: Option<Checkpoint>,
}

/// The producer of a copy has a note that no copy has written.
#[derive(Debug, thiserror::Error)]
#[error("the producer's note is not that of a copy: {0:?}")]
pub struct OtherNote(String);

impl Progress {
    /// Continues the copy of `log`, whose producer has this next sequence number and this note.
    pub fn resume(log: LogId, sequence: u64, note: &Note) -> Result<Progress, OtherNote> {
        let checkpoint = match &*String::from_utf8_lossy(note.bytes()) {
            "" => None,
            text => Some(Checkpoint::parse(text).ok_or_else(|| OtherNote(text.to_owned()))?),
        };
        Ok(Progress { log, first: sequence, sequence, checkpoint })
    }

    /// The position in the source after the last record that was copied, by any run.
    #[must_use]
    pub fn position(&self) -> Option<Position> {
        let Checkpoint { sequence, offset, epoch } = self.checkpoint?;
        let offset = Offset(offset.0.saturating_add(self.sequence.saturating_sub(sequence)));
        Some(Position { log: self.log, epoch, offset })
    }

    /// The number of records that this run has counted.
    #[must_use]
    pub fn copied(&self) -> u64 {
        self.sequence - self.first
    }

    /// Counts the record that the source has `at` this position. Returns its sequence number and a note, if that must be stored before it.
    pub fn advance(&mut self, at: Position) -> Option<(u64, Note)> {
        let note = self.skip_to(at);
        self.sequence = self.sequence.saturating_add(1);
        note
    }

    /// The next record is `at` this position or later. Returns a note like [`advance`](Self::advance).
    pub fn skip_to(&mut self, at: Position) -> Option<(u64, Note)> {
        if self.position() == Some(at) {
            return None;
        }
        let sequence = self.sequence;
        self.checkpoint = Some(Checkpoint { sequence, offset: at.offset, epoch: at.epoch });
        let note = Note::new(format!("copy1 {sequence} {} {}", at.offset.0, at.epoch.0));
        Some((sequence, note.expect("three numbers fit in a note")))
    }
}

/// Where the record with a sequence number came from. The records after it follow one another in both channels, up to the next
/// checkpoint.
#[derive(Clone, Copy, Debug)]
struct Checkpoint {
    sequence: u64,
    offset: Offset,
    epoch: Epoch,
}

impl Checkpoint {
    fn parse(text: &str) -> Option<Checkpoint> {
        let mut words = text.strip_prefix("copy1 ")?.split(' ');
        let sequence = words.next()?.parse().ok()?;
        let offset = Offset(words.next()?.parse().ok()?);
        let epoch = Epoch(words.next()?.parse().ok()?);
        words.next().is_none().then_some(Checkpoint { sequence, offset, epoch })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: LogId = LogId([7; 16]);

    // NC-HST-001
    #[test]
    fn the_producer_belongs_to_the_log_and_the_destination() {
        assert_eq!(
            producer_id(&ChannelName::new("web1/app").unwrap(), LOG).to_string(),
            "71128b6ba0a548db323692cc5e4f5c4d"
        );
    }

    // NC-HST-002
    #[test]
    fn a_checkpoint_gives_the_position_of_later_records() {
        let note = |text: &str| Note::new(text.to_owned()).unwrap();
        let at = |offset, epoch| Position { log: LOG, epoch: Epoch(epoch), offset: Offset(offset) };
        let mut progress = Progress::resume(LOG, 14, &note("copy1 10 500 3")).unwrap();
        assert_eq!(progress.position(), Some(at(504, 3)));
        assert_eq!(progress.advance(at(504, 3)), None);
        assert_eq!(progress.advance(at(506, 3)), Some((15, note("copy1 15 506 3"))), "after a gap");
        assert_eq!(progress.advance(at(507, 4)), Some((16, note("copy1 16 507 4"))), "in another epoch");
        assert_eq!((progress.position(), progress.copied()), (Some(at(508, 4)), 3));
        assert_eq!(Progress::resume(LOG, 0, &note("")).unwrap().position(), None);
        for bad in ["copy1 1 2", "copy1 1 2 3 4", "copy1 x 2 3", "file1 1 2 3"] {
            assert!(Progress::resume(LOG, 0, &note(bad)).is_err(), "{bad}");
        }
    }
}
