//! The epochs of a log, with the offset at which each begins. A new one begins each time the log is opened and appended to.
//!
//! An epoch's number says how old the log was when it began. Two copies of a log that both go on, such as a restored backup and
//! the log that it replaces, thus have epochs with different numbers, and a position in one is recognised in the other.

use netchan_proto::{Epoch, Offset, Timestamp};

use crate::table_sizes::table_sizes;

/// The bits of an epoch's number that hold the fraction of the log's age.
const FRACTION_BITS: u32 = 26;

/// The number of an epoch that begins at `now` in a log of this age, unless the log had a higher one: the age in nanoseconds as a
/// floating-point number, with 6 bits for the exponent and 26 for the fraction. It tells apart openings that are a microsecond apart
/// in the first minute, and half a second after a year. No clock makes it exceed `u32`; 67 million numbers remain above the highest.
pub(super) fn number_at(created: Timestamp, now: Timestamp) -> Epoch {
    let age = u64::try_from(now.0.saturating_sub(created.0)).unwrap_or(0);
    let Some(exponent) = age.checked_ilog2() else { return Epoch(0) };
    let fraction = (age << (u64::BITS - 1 - exponent)) << 1 >> (u64::BITS - FRACTION_BITS);
    Epoch(exponent << FRACTION_BITS | u32::try_from(fraction).unwrap_or(0))
}

/// Whether a record of this time is newer than the beginning of `epoch`, in a log that was created at `created`. False for an
/// epoch whose number is no age: earlier versions counted from 1.
pub(super) fn is_after(time: Timestamp, created: Timestamp, epoch: Epoch) -> bool {
    epoch.0 >> FRACTION_BITS > 0 && number_at(created, time) > epoch
}

/// Pairs of an epoch and its first offset, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Epochs(Vec<(Epoch, Offset)>);

impl Epochs {
    pub(crate) fn last(&self) -> Epoch {
        self.0.last().map_or(Epoch(0), |&(epoch, _)| epoch)
    }

    pub(super) fn pairs(&self) -> &[(Epoch, Offset)] {
        &self.0
    }

    /// Notes that `epoch` begins at `first`, if it is new.
    pub(crate) fn note(&mut self, epoch: Epoch, first: Offset) {
        if epoch <= self.last() {
            return;
        }
        // An epoch whose first batch was never written has no records: the new one replaces it.
        while self.0.last().is_some_and(|&(_, offset)| offset >= first) {
            self.0.pop();
        }
        if self.0.len() == table_sizes().epochs {
            self.0.remove(0);
        }
        self.0.push((epoch, first));
    }

    /// Where the records of `epoch` end: at the first record of a later one, or at `end`.
    pub(super) fn end_of(&self, epoch: Epoch, end: Offset) -> Offset {
        self.0.iter().find(|&&(later, _)| later > epoch).map_or(end, |&(_, first)| first.min(end))
    }

    /// The epoch of the record before `offset`; 0 if there is none or it was forgotten.
    pub(super) fn before(&self, offset: Offset) -> Epoch {
        let begun = self.0.iter().take_while(|&&(_, first)| first < offset);
        begun.last().map_or(Epoch(0), |&(epoch, _)| epoch)
    }

    /// Whether the log has records of `epoch`, as far as it remembers.
    pub(super) fn contains(&self, epoch: Epoch) -> bool {
        self.0.binary_search_by_key(&epoch, |&(epoch, _)| epoch).is_ok()
    }

    /// Whether `epoch` is older than those remembered.
    pub(super) fn has_forgotten(&self, epoch: Epoch) -> bool {
        self.0.len() == table_sizes().epochs && self.0.first().is_some_and(|&(oldest, _)| epoch < oldest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_ends_where_the_next_one_begins() {
        let mut epochs = Epochs::default();
        epochs.note(Epoch(1), Offset(0));
        epochs.note(Epoch(2), Offset(10));
        epochs.note(Epoch(2), Offset(11));
        epochs.note(Epoch(5), Offset(20));
        let end = Offset(30);
        assert_eq!(epochs.end_of(Epoch(1), end), Offset(10));
        assert_eq!(epochs.end_of(Epoch(3), end), Offset(20));
        assert_eq!(epochs.end_of(Epoch(5), end), end);
        assert_eq!(epochs.end_of(Epoch(9), end), end);
        let before: Vec<u32> = [0, 1, 10, 11, 20, 21].map(|at| epochs.before(Offset(at)).0).to_vec();
        assert_eq!(before, [0, 1, 1, 2, 2, 5]);
    }

    #[test]
    fn an_epoch_has_a_higher_number_the_later_it_begins() {
        let created = Timestamp(1_700_000_000_000_000_000);
        let number = |age| number_at(created, created.plus_nanos(age)).0;
        assert_eq!([i64::MIN, -1, 0, 1].map(number), [0; 4]);
        let ages = (1..62).flat_map(|power| [0, 1, 2].map(|more| (1 << power) + more * (1 << power) / 3));
        let numbers: Vec<u32> = ages.map(number).collect();
        assert!(numbers.is_sorted());
        let (second, minute, year) = (1_000_000_000, 60_000_000_000, 365 * 86_400_000_000_000);
        assert!(number(minute) < number(minute + 1_000) && number(year) < number(year + second / 2));
        let highest = number_at(Timestamp::MIN, Timestamp(i64::MAX)).0;
        assert!(highest < u32::MAX - 60_000_000, "{highest}");
    }

    #[test]
    fn the_oldest_epochs_are_forgotten_beyond_the_limit() {
        let mut epochs = Epochs::default();
        for epoch in 1..=300 {
            epochs.note(Epoch(epoch), Offset(u64::from(epoch)));
        }
        assert_eq!(epochs.pairs().len(), table_sizes().epochs);
        assert!(epochs.has_forgotten(Epoch(44)));
        assert!(!epochs.has_forgotten(Epoch(45)));
    }
}
