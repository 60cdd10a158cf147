//! Which publisher may append as each producer, and all that an open log knows of their sequences.

use std::collections::{BTreeMap, BTreeSet};

use netchan_proto::{Offset, ProducerId};

use super::producers::{Entry, Producers};
use super::results::Claim;
use crate::table_sizes::table_sizes;

/// Producers that publish between two checkpoints. A producer outlasts three such rounds in the table: that of its record, one in which
/// it turns out to be quiet, and one while its mark is synced.
fn max_unsaved() -> usize {
    table_sizes().producers / 4
}

/// Where a producer stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// Its next sequence, which is not 0.
    At(u64),
    /// It has no record at or after this offset.
    SilentFrom(Offset),
}

/// The newest claim of a producer, which keeps its sequence when the table drops it.
#[derive(Debug)]
struct Held {
    claim: Claim,
    entry: Option<Entry>,
}

/// The producers of a log at one moment.
pub(crate) struct Snapshot {
    pub(crate) end: Offset,
    pub(crate) known_from: Offset,
    pub(crate) standings: BTreeMap<ProducerId, Standing>,
    /// Those with a claim, whose claim or last record is from before the last checkpoint. No short sender is among them.
    pub(crate) lasting: BTreeSet<ProducerId>,
}

#[derive(Debug)]
pub(super) struct Claims {
    table: Producers,
    held: BTreeMap<ProducerId, Held>,
    last_number: u64,
    /// The log's end at the last checkpoint, and the producers that have published since.
    saved_to: Offset,
    unsaved: usize,
}

impl Claims {
    pub(super) fn new(table: Producers) -> Claims {
        let unsaved = table.iter().count();
        Claims { table, held: BTreeMap::new(), last_number: 0, saved_to: Offset::ZERO, unsaved }
    }

    pub(super) fn get(&self, producer: ProducerId) -> Option<Entry> {
        self.table.get(producer).or_else(|| self.held.get(&producer)?.entry)
    }

    /// Notes that the producer's sequences before `next` are in the log, the last at `last`.
    pub(super) fn note(&mut self, producer: ProducerId, next: u64, last: Offset) {
        self.unsaved += usize::from(self.table.get(producer).is_none_or(|old| old.last < self.saved_to));
        self.table.note(producer, next, last);
        if let Some(held) = self.held.get_mut(&producer) {
            held.entry = Some(Entry { next, last });
        }
    }

    /// Claims `producer` in a log that ends at `end`. Earlier claims of it are not valid any more.
    pub(super) fn add(&mut self, producer: ProducerId, end: Offset) -> Claim {
        self.last_number += 1;
        let entry = self.get(producer);
        let claim = Claim {
            producer,
            next_sequence: entry.map_or(0, |entry| entry.next),
            is_known: entry.is_some(),
            known_from: self.table.known_from(),
            end,
            is_copy: false,
            number: self.last_number,
        };
        self.held.insert(producer, Held { claim, entry });
        claim
    }

    /// Completes the claim of a producer that the table has dropped.
    pub(super) fn recall(&mut self, claim: &mut Claim, standing: Standing) {
        match standing {
            Standing::At(next) => (claim.next_sequence, claim.is_known) = (next, true),
            Standing::SilentFrom(offset) => claim.known_from = offset,
        }
        if self.is_current(claim) {
            // Its records are durable, so a duplicate has no later offset to wait for.
            let entry = claim.is_known.then_some(Entry { next: claim.next_sequence, last: Offset::ZERO });
            self.held.insert(claim.producer, Held { claim: *claim, entry });
        }
    }

    pub(super) fn is_current(&self, claim: &Claim) -> bool {
        self.held.get(&claim.producer).is_some_and(|held| held.claim.number == claim.number)
    }

    pub(super) fn release(&mut self, claim: &Claim) {
        if self.is_current(claim) {
            self.held.remove(&claim.producer);
        }
    }

    pub(super) fn needs_checkpoint(&self) -> bool {
        self.unsaved >= max_unsaved()
    }

    /// Notes the log's end at the last checkpoint. Returns false if the table has dropped a producer that has published since.
    pub(super) fn set_saved(&mut self, end: Offset) -> bool {
        if self.saved_to != end || self.needs_checkpoint() {
            self.saved_to = end;
            self.unsaved = self.table.iter().filter(|(_, entry)| entry.last >= end).count();
        }
        self.table.known_from() <= end
    }

    pub(super) fn snapshot(&self, end: Offset) -> Snapshot {
        let standing = |entry: Entry| match entry.next {
            0 => Standing::SilentFrom(Offset::ZERO),
            next => Standing::At(next),
        };
        let mut standings: BTreeMap<_, _> =
            self.table.iter().map(|(id, entry)| (id, standing(entry))).collect();
        let mut lasting = BTreeSet::new();
        for (&id, Held { claim, entry }) in &self.held {
            standings.entry(id).or_insert(entry.map_or(Standing::SilentFrom(claim.known_from), standing));
            if claim.end < self.saved_to || entry.is_some_and(|entry| entry.last < self.saved_to) {
                lasting.insert(id);
            }
        }
        Snapshot { end, known_from: self.table.known_from(), standings, lasting }
    }
}
