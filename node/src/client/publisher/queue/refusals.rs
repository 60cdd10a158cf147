//! Records that were queued before the rule which they break was known, and were taken out of the queue again.
//!
//! Sequences have no holes, so the records after them have moved up. A sender knows its record by a *number*, which stays the same:
//! the sequence that it would have if none had been taken out.

use std::collections::BTreeSet;

use netchan_proto::client::parts::Queued;
use netchan_proto::rules::{BrokenRule, PayloadRule, Rules, Sends};
use netchan_proto::{ChannelName, RecordRef};

use super::{SendQueue, wake};
use crate::error::Error;
use crate::wake::lock;

/// The refusals for which a wait for acknowledgements fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reports {
    /// That of its own record, and earlier ones that the program does not know yet.
    OwnAndEarlier,
    /// Only that of its own record.
    Own,
    /// Only those that the program does not know yet.
    Earlier,
    Nothing,
}

#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// In the order of their numbers.
    removed: Vec<(u64, BrokenRule)>,
    /// The numbers of those for which the program has got no error.
    untold: BTreeSet<u64>,
}

impl Refusals {
    /// The number of a record with this sequence that is queued after all refused ones.
    #[inline]
    pub(super) fn number(&self, sequence: u64) -> u64 {
        sequence.wrapping_add(self.removed.len() as u64)
    }

    /// The sequence of the first record from this number on that was not refused.
    pub(super) fn sequence(&self, number: u64) -> u64 {
        number - self.removed.partition_point(|(removed, _)| *removed < number) as u64
    }

    pub(super) fn get(&self, number: u64) -> Option<BrokenRule> {
        let index = self.removed.binary_search_by_key(&number, |(removed, _)| *removed).ok()?;
        Some(self.removed[index].1)
    }

    pub(super) fn untold(&self) -> u64 {
        self.untold.len() as u64
    }

    /// Fails if this record was refused. The caller gives that error to the program.
    pub(super) fn check_own(&mut self, number: u64, name: &ChannelName) -> Result<(), Error> {
        let Some(rule) = self.get(number) else { return Ok(()) };
        self.untold.remove(&number);
        Err(Error::from(rule).of(name))
    }

    /// Fails once for the refused records up to this number. The caller gives that error to the program.
    pub(super) fn check_up_to(&mut self, number: u64, name: &ChannelName) -> Result<(), Error> {
        let mut told = self.untold.extract_if(..=number, |_| true);
        let Some(first) = told.next() else { return Ok(()) };
        let which = match told.count() {
            0 => format!("record {first} was refused, and the others are stored"),
            more => format!("record {first} and {more} more were refused, and the others are stored"),
        };
        self.get(first).map_or(Ok(()), |rule| Err(Error::from(rule).about(which).of(name)))
    }

    /// Adds records by the rising sequences that they had until now.
    fn add(&mut self, refused: &[(u64, BrokenRule)]) {
        let earlier = self.removed.len();
        let mut passed = 0;
        for &(sequence, rule) in refused {
            while passed < earlier && self.removed[passed].0 <= sequence + passed as u64 {
                passed += 1;
            }
            let number = sequence + passed as u64;
            self.removed.push((number, rule));
            self.untold.insert(number);
        }
        self.removed.sort_by_key(|(number, _)| *number);
    }
}

impl SendQueue {
    /// Sets what the sender knows about its payloads.
    pub(crate) fn set_sends(&self, sends: Sends) {
        let state = &mut *lock(&self.state);
        state.sends = sends;
        state.apply_rules();
    }

    /// The rules that the node has told last, for all senders.
    pub(crate) fn announced(&self) -> Rules {
        lock(&self.state).announced
    }

    /// Fails if the channel is known to need encoded values, and this sender has plain bytes.
    pub(crate) fn check_encoding(&self) -> Result<(), Error> {
        match lock(&self.state).rules {
            Some(Rules { payload: PayloadRule::Encoded, .. }) => {
                Err(Error::from(BrokenRule::NotEncoded).of(&self.name))
            }
            _ => Ok(()),
        }
    }

    /// Checks a record by the rules that are known now.
    pub(crate) fn check(&self, record: &RecordRef<'_>) -> Result<(), Error> {
        lock(&self.state).check_rules(record, &self.name)
    }

    /// The node has told its rules. Records that break them are taken out of the queue, and out of the `earlier` items, which had left it
    /// and are not in the log.
    pub(crate) fn set_rules(&self, rules: Rules, earlier: impl FnOnce() -> Vec<Queued>) {
        let mut guard = lock(&self.state);
        let state = &mut *guard;
        state.announced = rules;
        state.apply_rules();
        // A later run finds its place in the input by counting the records, so such a producer has to end at a refused one.
        if self.can_resume {
            return;
        }
        let Some(rules) = state.rules else { return };
        let sifted = state.outbox.sift(earlier(), state.written, &rules);
        if let Some((_, rule)) = sifted.refused.first() {
            tracing::warn!(channel = %self.name, records = sifted.refused.len(), %rule, "the channel refuses queued records");
        }
        state.refusals.add(&sifted.refused);
        let mut woken = Vec::new();
        let decision = sifted.undecided.and_then(|rule| Some((state.decide(false, &mut woken)?, rule)));
        state.waiting_written.take_all(&mut woken);
        state.waiting_durable.take_all(&mut woken);
        state.waiting_room.take_all(&mut woken);
        drop(guard);
        wake(woken);
        if let Some((decision, rule)) = decision {
            decision.send(Err(Error::from(rule).of(&self.name)));
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn a_record_keeps_its_number_over_several_removals() {
        let mut refusals = Refusals::default();
        refusals.add(&[(1, BrokenRule::NoKey), (2, BrokenRule::NoKey), (5, BrokenRule::NoKey)]);
        // The numbers 0, 3, 4 and 6 have the sequences 0 to 3 now.
        refusals.add(&[(1, BrokenRule::NotJson), (3, BrokenRule::NotJson)]);
        assert_eq!(Vec::from_iter(refusals.untold.clone()), [1, 2, 3, 5, 6]);
        assert_eq!([0, 4, 7].map(|number| refusals.sequence(number)), [0, 1, 2]);
        assert_eq!(refusals.number(2), 7);
    }
}
