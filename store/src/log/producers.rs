//! Deduplicates published records: the next sequence of each producer that has published lately.

use std::collections::HashMap;

use netchan_proto::batch::{BatchHeader, HEADER_LEN, PRODUCER_PREFIX};
use netchan_proto::limits::MAX_PRODUCERS;
use netchan_proto::{Offset, ProducerId};

use crate::table_sizes::table_sizes;

/// Producers forgotten at once, in a table of the full size.
const FORGET: usize = 256;
/// Bytes of one producer in a segment's head.
pub(super) const ENTRY_LEN: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The sequence right after the last one in the log.
    pub(super) next: u64,
    /// The offset of its last record.
    pub(super) last: Offset,
}

/// The producers with records in a log.
///
/// If there are too many, those whose last record is oldest are forgotten. `known_from` tells which ones may be missing, so that
/// a producer that is not in the table can be told apart from one that was forgotten.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Producers {
    entries: HashMap<ProducerId, Entry>,
    /// Every producer with a record at or after this offset is in the table.
    known_from: Offset,
}

impl Producers {
    /// An empty table, for a log whose producers before `offset` are not known.
    pub(super) fn unknown_before(offset: Offset) -> Producers {
        Producers { known_from: offset, ..Producers::default() }
    }

    pub(super) fn get(&self, id: ProducerId) -> Option<Entry> {
        self.entries.get(&id).copied()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (ProducerId, Entry)> {
        self.entries.iter().map(|(id, entry)| (*id, *entry))
    }

    /// Every producer with a record at or after this offset is known.
    pub(super) fn known_from(&self) -> Offset {
        self.known_from
    }

    /// Notes that `id`'s sequences before `next` are in the log, the last at `last`.
    pub(super) fn note(&mut self, id: ProducerId, next: u64, last: Offset) {
        let entry = self.entries.entry(id).or_insert(Entry { next, last });
        entry.next = entry.next.max(next);
        entry.last = last;
        self.forget_if_too_many();
    }

    /// Forgets the producers silent for longest if the table would not fit a segment's head.
    fn forget_if_too_many(&mut self) {
        let most = table_sizes().producers;
        if self.entries.len() + usize::from(self.known_from > Offset::ZERO) > most {
            let mut lasts: Vec<Offset> = self.entries.values().map(|entry| entry.last).collect();
            let (_, &mut keep_from, _) = lasts.select_nth_unstable(FORGET * most / MAX_PRODUCERS);
            self.entries.retain(|_, entry| entry.last >= keep_from);
            self.known_from = self.known_from.max(keep_from);
        }
    }

    /// Notes the producer and sequences of a stored batch.
    pub(crate) fn note_batch(&mut self, header: &BatchHeader, stored: &[u8]) {
        if let Some((id, sequence)) = producer_of(header, stored) {
            let next = sequence.saturating_add(u64::from(header.record_count));
            self.note(id, next, Offset(header.next_offset().0.saturating_sub(1)));
        }
    }

    /// The table as stored in a segment's head, ordered by id. `known_from`, if it is not 0, is the entry without an id.
    pub(super) fn encode(&self) -> Vec<u8> {
        let horizon = Entry { next: 0, last: self.known_from };
        let horizon = (self.known_from > Offset::ZERO).then_some((&ProducerId::NONE, &horizon));
        let mut ids: Vec<_> = self.entries.iter().chain(horizon).collect();
        ids.sort_unstable_by_key(|(id, _)| **id);
        let mut bytes = Vec::with_capacity(ids.len() * ENTRY_LEN);
        for (id, entry) in ids {
            bytes.extend_from_slice(&id.0);
            bytes.extend_from_slice(&entry.next.to_le_bytes());
            bytes.extend_from_slice(&entry.last.0.to_le_bytes());
        }
        bytes
    }

    /// Reads what [`Producers::encode`] wrote. An incomplete last entry is ignored.
    pub(super) fn decode(bytes: &[u8]) -> Producers {
        let number = |bytes: &[u8]| bytes.try_into().map_or(0, u64::from_le_bytes);
        let entries = bytes.as_chunks::<ENTRY_LEN>().0.iter().filter_map(|entry| {
            let (id, rest) = entry.split_first_chunk::<16>()?;
            Some((ProducerId(*id), Entry { next: number(&rest[..8]), last: Offset(number(&rest[8..])) }))
        });
        let mut table = Producers::default();
        let mut known_from = None;
        for (id, entry) in entries.take(MAX_PRODUCERS) {
            if id == ProducerId::NONE && entry.next == 0 {
                known_from = Some(entry.last);
            } else {
                table.entries.insert(id, entry);
            }
        }
        // Heads of earlier releases do not have it. A table of this size may have lost some producers.
        let is_full = table.entries.len() > MAX_PRODUCERS - FORGET;
        let oldest = table.entries.values().map(|entry| entry.last).min().filter(|_| is_full);
        table.known_from = known_from.or(oldest).unwrap_or_default();
        table.forget_if_too_many();
        table
    }
}

/// The producer and first sequence of a stored batch. `stored` needs only its header and producer prefix.
pub(super) fn producer_of(header: &BatchHeader, stored: &[u8]) -> Option<(ProducerId, u64)> {
    if !header.has_producer {
        return None;
    }
    let prefix = stored.get(HEADER_LEN..HEADER_LEN + PRODUCER_PREFIX)?;
    let (id, sequence) = prefix.split_first_chunk::<16>()?;
    Some((ProducerId(*id), u64::from_le_bytes(sequence.try_into().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: u64) -> ProducerId {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&n.to_le_bytes());
        ProducerId(bytes)
    }

    #[test]
    fn the_table_is_decoded_as_it_was_encoded() {
        let mut table = Producers::default();
        for n in 1..100 {
            table.note(id(n), n * 3, Offset(n));
        }
        assert_eq!(Producers::decode(&table.encode()), table);
        for n in 100..=MAX_PRODUCERS as u64 * 2 {
            table.note(id(n), n * 3, Offset(n));
            // Encoding is slow, and only a nearly full table can be too long.
            if table.entries.len() + 2 >= MAX_PRODUCERS {
                assert!(table.encode().len() <= MAX_PRODUCERS * ENTRY_LEN);
            }
        }
        assert!(table.known_from() > Offset::ZERO);
        assert_eq!(Producers::decode(&table.encode()), table);
    }

    // NC-DSK-062
    #[test]
    fn the_table_knows_from_which_offset_on_it_is_complete() {
        let mut table = Producers::default();
        for n in 0..3 * MAX_PRODUCERS as u64 {
            let if_only_added = (table.entries.len() + 1, table.known_from());
            table.note(id(n + 1), 1, Offset(n));
            let from = table.known_from().0;
            let unchecked = if (table.entries.len(), table.known_from()) == if_only_added { n } else { from };
            assert!((unchecked..=n).all(|n| table.get(id(n + 1)).is_some()));
            assert!(from == 0 || table.get(id(from)).is_none(), "it says no more than it has to");
        }
    }

    #[test]
    fn a_full_table_of_an_earlier_release_counts_as_incomplete() {
        let encode = |count: u64| -> Vec<u8> {
            let entry = |n: u64| [&id(n).0[..], &1u64.to_le_bytes(), &(n + 50).to_le_bytes()].concat();
            (1..=count).flat_map(entry).collect()
        };
        let from = |count| Producers::decode(&encode(count)).known_from();
        assert_eq!(from((MAX_PRODUCERS - FORGET) as u64), Offset(0));
        assert_eq!(from((MAX_PRODUCERS - FORGET) as u64 + 1), Offset(51));
    }

    #[test]
    fn a_full_table_fits_a_head_again_after_it_was_decoded() {
        let mut table = Producers::default();
        (0..MAX_PRODUCERS as u64).for_each(|n| table.note(id(n + 1), 1, Offset(n + 1)));
        assert_eq!((table.entries.len(), table.known_from()), (MAX_PRODUCERS, Offset(0)));
        let again = Producers::decode(&table.encode());
        assert!(again.encode().len() <= MAX_PRODUCERS * ENTRY_LEN);
        assert!(again.get(id(MAX_PRODUCERS as u64)).is_some() && again.get(id(1)).is_none());
    }

    #[test]
    fn the_producers_silent_for_longest_are_forgotten() {
        let mut table = Producers::default();
        for n in 0..=MAX_PRODUCERS as u64 {
            table.note(id(n), 1, Offset(n));
        }
        assert_eq!(table.entries.len(), MAX_PRODUCERS + 1 - FORGET);
        assert_eq!(table.get(id(0)), None);
        assert!(table.get(id(MAX_PRODUCERS as u64)).is_some());
    }

    #[test]
    fn the_limit_of_producers_is_exact_and_the_oldest_are_forgotten_beyond_it() {
        let mut producers = Producers::default();
        let id = |n: u64| {
            let mut id = [0; 16];
            id[..8].copy_from_slice(&n.to_le_bytes());
            ProducerId(id)
        };
        let most = MAX_PRODUCERS as u64;
        (0..most).for_each(|n| producers.note(id(n), 1, Offset(n)));
        assert!((0..most).all(|n| producers.get(id(n)).is_some()));
        producers.note(id(most), 1, Offset(most));
        let left = (0..=most).filter(|n| producers.get(id(*n)).is_some()).count();
        assert_eq!(left, MAX_PRODUCERS + 1 - FORGET);
        assert!(producers.get(id(FORGET as u64 - 1)).is_none() && producers.get(id(FORGET as u64)).is_some());
    }
}
