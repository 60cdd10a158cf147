//! How far a copy is, as its destination stores it.
//!
//! The copy's producer ID belongs to the log that is copied, so the destination counts how many of its records it has. A [`Checkpoint`] maps
//! this count to a position in the source. It is stored before the records that follow it.

use std::fmt;
use std::str::FromStr;

use netchan_proto::{ChannelName, Epoch, LogId, Offset, Position, ProducerId};
use sha2::{Digest, Sha256};

use crate::error::{Error, Result};

/// The producer ID of all copies of this log into this channel.
pub(super) fn producer_id(to: &ChannelName, log: LogId) -> ProducerId {
    let mut hash = Sha256::new();
    hash.update("netchan copy\0");
    hash.update(to.as_str());
    hash.update([0]);
    hash.update(log.0);
    let digest: [u8; 32] = hash.finalize().into();
    ProducerId(std::array::from_fn(|at| digest[at]))
}

/// Where the record with a sequence number came from. The records after it follow one another in both channels, up to the next
/// checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub(super) sequence: u64,
    pub(super) offset: Offset,
    pub(super) epoch: Epoch,
}

impl Checkpoint {
    /// Returns whether `later` follows from this one, so that it need not be stored.
    pub(super) fn leads_to(self, later: Checkpoint) -> bool {
        let records = later.sequence.checked_sub(self.sequence);
        self.epoch == later.epoch && later.offset.0.checked_sub(self.offset.0) == records
    }

    /// The position of the record with the sequence number `next`.
    pub(super) fn position(self, log: LogId, next: u64) -> Position {
        let copied = next.saturating_sub(self.sequence);
        Position { log, epoch: self.epoch, offset: Offset(self.offset.0.saturating_add(copied)) }
    }
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "copy1 {} {} {}", self.sequence, self.offset.0, self.epoch.0)
    }
}

impl FromStr for Checkpoint {
    type Err = Error;

    fn from_str(text: &str) -> Result<Checkpoint> {
        let parse = || {
            let mut words = text.strip_prefix("copy1 ")?.split(' ');
            let sequence = words.next()?.parse().ok()?;
            let offset = Offset(words.next()?.parse().ok()?);
            let epoch = Epoch(words.next()?.parse().ok()?);
            words.next().is_none().then_some(Checkpoint { sequence, offset, epoch })
        };
        parse().ok_or_else(|| Error::Unusable(format!("the producer's note is not that of a copy: {text:?}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_gives_the_position_of_later_records() -> Result<()> {
        let checkpoint = Checkpoint { sequence: 10, offset: Offset(500), epoch: Epoch(3) };
        assert_eq!(checkpoint.to_string().parse::<Checkpoint>()?, checkpoint);
        let position = checkpoint.position(LogId([7; 16]), 14);
        assert_eq!((position.offset, position.epoch), (Offset(504), Epoch(3)));
        let later =
            |sequence, offset, epoch| Checkpoint { sequence, offset: Offset(offset), epoch: Epoch(epoch) };
        assert!(checkpoint.leads_to(later(14, 504, 3)));
        assert!(!checkpoint.leads_to(later(14, 505, 3)), "after a gap");
        assert!(!checkpoint.leads_to(later(14, 504, 4)), "in another epoch");
        for bad in ["", "copy1 1 2", "copy1 1 2 3 4", "copy1 x 2 3", "file1 1 2 3"] {
            assert!(bad.parse::<Checkpoint>().is_err(), "{bad}");
        }
        Ok(())
    }
}
