//! The position in a stream, as a channel stores it.
//!
//! The channel counts the records of the bridge's producer. The producer's note, stored before each batch, lists the batch's
//! sequences. Together they give the last message that was stored, wherever a kill cuts the batch.
//!
//! A note is `nats1`, then LEB128 numbers: `count`, `after`, the witness's sequence and time, and for each run of messages
//! the sequences skipped before it and its length. An empty run and the origin follow. An earlier release neither writes nor reads
//! those two.

use netchan::{Note, Timestamp};

use crate::error::{Error, Result};

const TAG: &[u8] = b"nats1";
/// The bytes of a note, less the tag, the empty run and six numbers of the largest size.
const RUN_BYTES: usize = 256 - TAG.len() - 2 - 6 * 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Checkpoint {
    /// The producer's records in the channel.
    pub(super) count: u64,
    /// The stream is done up to this sequence.
    pub(super) after: u64,
    /// The newest message seen. Another time at its sequence shows that the stream was replaced.
    pub(super) witness: Option<(u64, Timestamp)>,
    pub(super) origin: Option<Origin>,
}

/// The stream that was read last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    /// A hash of the server's address and the domain.
    pub(super) place: u64,
    pub(super) created: Timestamp,
}

impl Checkpoint {
    /// Moves past as many of the `messages`, whose sequences rise, as one note can list. Returns it and their number.
    pub(super) fn advance(&mut self, messages: &[(u64, Timestamp)]) -> Result<(Note, usize)> {
        let (before, mut runs, mut taken) = (*self, Vec::new(), 0);
        for run in messages.chunk_by(|one, next| next.0 - one.0 == 1) {
            let (length, last) = (runs.len(), run[run.len() - 1]);
            put(&mut runs, [run[0].0 - self.after - 1, run.len() as u64]);
            if runs.len() > RUN_BYTES {
                runs.truncate(length);
                break;
            }
            taken += run.len();
            *self = Checkpoint {
                count: self.count + run.len() as u64,
                after: last.0,
                witness: Some(last),
                ..before
            };
        }
        let (mut note, (sequence, time)) = (TAG.to_vec(), self.witness.unwrap_or((0, Timestamp(0))));
        put(&mut note, [before.count, before.after, sequence, time.0.cast_unsigned()]);
        note.extend(runs);
        if let Some(Origin { place, created }) = self.origin {
            put(&mut note, [0, 0, place, created.0.cast_unsigned()]);
        }
        Ok((Note::new(note).map_err(|why| Error::Invalid(why.to_string()))?, taken))
    }

    /// Returns the position of a producer with this note and `count` records.
    pub(super) fn restore(note: &[u8], count: u64) -> Option<Checkpoint> {
        let mut numbers = note.strip_prefix(TAG)?.split_inclusive(|byte| *byte < 0x80);
        let mut next =
            || Some(numbers.next()?.iter().rfold(0, |high, byte| high << 7 | u64::from(byte & 0x7f)));
        let (mut left, mut after) = (count.checked_sub(next()?)?, next()?);
        let witness = Some((next()?, Timestamp(next()?.cast_signed()))).filter(|witness| witness.0 > 0);
        while let (Some(skipped), Some(length @ 1..)) = (next(), next()) {
            if left > 0 {
                let stored = length.min(left);
                (after, left) = (after.checked_add(skipped)?.checked_add(stored)?, left - stored);
            }
        }
        let origin =
            next().zip(next()).map(|(place, time)| Origin { place, created: Timestamp(time.cast_signed()) });
        (left == 0).then_some(Checkpoint { count, after, witness, origin })
    }
}

fn put<const N: usize>(bytes: &mut Vec<u8>, numbers: [u64; N]) {
    for mut number in numbers {
        while number >= 0x80 {
            bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        bytes.push(number as u8);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_can_be_cut_after_any_record() {
        let origin = Some(Origin { place: u64::MAX, created: Timestamp(-1) });
        let before = Checkpoint { count: 1 << 63, after: 1 << 63, witness: None, origin };
        let sequences = (1..5000).filter(|n| n % 7 != 0 && n % 500 < 300);
        let messages: Vec<_> = sequences.map(|n| (before.after + n, Timestamp(-1))).collect();
        let mut after = before;
        let (note, taken) = after.advance(&messages).unwrap();
        assert!((100..messages.len()).contains(&taken));
        for (count, message) in (before.count + 1..).zip(&messages[..taken]) {
            let found = Checkpoint::restore(note.bytes(), count).unwrap();
            assert_eq!((found.after, found.origin), (message.0, origin));
        }
        assert_eq!(Checkpoint::restore(note.bytes(), after.count), Some(after));
        assert_eq!(Checkpoint::restore(note.bytes(), after.count + 1), None);
        let end_of_runs = note.bytes().len() - 22;
        assert!((0..end_of_runs).all(|cut| Checkpoint::restore(&note.bytes()[..cut], after.count).is_none()));
    }

    #[test]
    fn stored_notes_and_identities_keep_their_meaning() {
        let found = Checkpoint::restore(b"nats1\x02\x0a\x13\x80\x01\x00\x02\x04\x03", 5);
        let expected = Checkpoint { count: 5, after: 17, witness: Some((19, Timestamp(128))), origin: None };
        assert_eq!(found, Some(expected));
        let found = Checkpoint::restore(b"nats1\x02\x0a\x13\x80\x01\x00\x02\x04\x03\x00\x00\x07\x09", 5);
        let origin = Some(Origin { place: 7, created: Timestamp(9) });
        assert_eq!(found, Some(Checkpoint { origin, ..expected }));
        assert_eq!(crate::bridge::identity(&["S", "a"]), 0xdc80b993832a23924c3296fc926fad2c);
    }
}
