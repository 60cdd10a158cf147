//! The records that `--current` has found, and that the receiver has yet to bring.
//!
//! The cleaning of a map may remove them first. It has then moved each one, unless that was replaced or deleted. So the next record of such
//! a key takes its place.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::BuildHasher;
use std::ops::Range;

use netchan::{BorrowedRecord, ChannelName, ChannelPositions, LogId, Offset, Position};
use netchan_proto::batch::known_headers::Effect;

/// So many times in a row may the cleaning go through the whole log before the receiver has found any of the missing keys.
const MAX_OVERTAKEN: u32 = 4;
/// The keys of a log whose moves are left out. Those of further keys are written.
const MAX_WRITTEN: usize = 1_000_000;

#[derive(Default)]
pub(super) struct WantedKeys {
    logs: BTreeMap<LogId, OfLog>,
    /// All records from these positions on are wanted too.
    until: Option<ChannelPositions>,
    is_per_key: bool,
    /// A gap has come, after which the missing keys may lie beyond the receiver's end.
    is_end_too_early: bool,
    overtaken: u32,
}

#[derive(Default)]
struct OfLog {
    /// The key of each record that has not come yet. Only `--each-key` tells keys apart.
    offsets: BTreeMap<Offset, Option<Vec<u8>>>,
    /// The keys whose records were in a gap.
    missing: BTreeSet<Vec<u8>>,
    /// The missing keys come again before this offset, unless the cleaning gets there first.
    end_of_pass: Offset,
    /// The values that were written since the last gap, by the hashes of their keys.
    written: HashMap<u64, u64>,
}

impl OfLog {
    /// Notes a record that is to be written. Returns false if it only moves a value that was written before.
    fn is_news(&mut self, record: &BorrowedRecord<'_>) -> bool {
        let key = self.written.hasher().hash_one(record.key());
        let before = self.written.remove(&key);
        let Some(value) = record.value_id() else { return true };
        if self.written.len() < MAX_WRITTEN {
            self.written.insert(key, value);
        }
        record.effect() == Effect::Value || before != Some(value)
    }
}

impl WantedKeys {
    pub(super) fn new(until: Option<ChannelPositions>, is_per_key: bool) -> WantedKeys {
        WantedKeys { until, is_per_key, ..WantedKeys::default() }
    }

    pub(super) fn add(&mut self, at: Position, key: Option<Vec<u8>>) {
        self.logs.entry(at.log).or_default().offsets.insert(at.offset, key);
    }

    /// Returns true if this record, which is `at` this position, is to be written.
    pub(super) fn takes(&mut self, channel: &ChannelName, at: Position, record: &BorrowedRecord<'_>) -> bool {
        let log = self.logs.entry(at.log).or_default();
        let was_found = log.offsets.remove(&at.offset).is_some();
        let was_missing = record.key().is_some_and(|key| log.missing.remove(key));
        if was_missing {
            self.overtaken = 0;
        }
        let Some(until) = &self.until else {
            return was_found || (was_missing && record.effect() != Effect::Deletion);
        };
        let is_later = until.get_in(channel, at.log).is_none_or(|end| at.offset >= end.offset);
        (was_found || is_later) && (!self.is_per_key || log.is_news(record))
    }

    /// Notes a gap in a map, whose values all come again before `end_of_pass`. Returns true if no wanted key is lost by it.
    pub(super) fn bridges(&mut self, log: LogId, gap: Range<Offset>, end_of_pass: Offset) -> bool {
        let log = self.logs.entry(log).or_default();
        // The reader of the output finds the deleted keys by those that come again.
        log.written.clear();
        let lost: Vec<_> = log.offsets.range(gap.clone()).map(|(_, key)| key.clone()).collect();
        let has_only_keys = lost.iter().all(Option::is_some);
        log.missing.extend(lost.into_iter().flatten());
        // Each cleaned segment may bring a gap of its own, and most of those hide only replaced values.
        if !log.missing.is_empty() && gap.end >= log.end_of_pass {
            self.overtaken += 1;
            log.end_of_pass = end_of_pass;
        }
        // One that follows may have missed the deletion of a key that it has written.
        let bridges = has_only_keys && self.until.is_none() && self.overtaken <= MAX_OVERTAKEN;
        self.is_end_too_early = bridges;
        bridges
    }

    /// Notes that other records take the offsets of a log from `end` on. All of them are wanted.
    pub(super) fn roll_back(&mut self, channel: &ChannelName, end: Position) {
        if let Some(log) = self.logs.get_mut(&end.log) {
            log.offsets.retain(|offset, _| *offset < end.offset);
            log.written.clear();
        }
        if let Some(until) = &mut self.until
            && until.get_in(channel, end.log).is_some_and(|until| until.offset > end.offset)
        {
            until.set(channel.clone(), end);
        }
    }

    /// Wants the records of one log that a later search has `found`, in place of the earlier ones.
    pub(super) fn replace(&mut self, channel: &ChannelName, log: LogId, mut found: WantedKeys) {
        self.logs.insert(log, found.logs.remove(&log).unwrap_or_default());
        let end = found.until.and_then(|until| until.get_in(channel, log));
        if let (Some(until), Some(end)) = (&mut self.until, end) {
            until.set(channel.clone(), end);
        }
    }

    /// Returns true once if the receiver has to be opened again at its end.
    pub(super) fn take_read_on(&mut self) -> bool {
        std::mem::take(&mut self.is_end_too_early) && self.logs.values().any(|log| !log.missing.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use netchan::Epoch;

    use super::*;

    const LOG: LogId = LogId([1; 16]);

    fn wanting_a_key() -> WantedKeys {
        let mut wanted = WantedKeys::new(None, true);
        wanted.add(Position { log: LOG, epoch: Epoch(1), offset: Offset(0) }, Some(b"key".to_vec()));
        wanted
    }

    #[test]
    fn any_number_of_gaps_within_one_pass_is_bridged() {
        let mut wanted = wanting_a_key();
        assert!((0..100).all(|at| wanted.bridges(LOG, Offset(at)..Offset(at + 1), Offset(1000))));
        assert!(wanted.take_read_on());
    }

    #[test]
    fn a_receiver_that_misses_four_whole_passes_gives_up() {
        let mut wanted = wanting_a_key();
        let bridges = |at: &u64| wanted.bridges(LOG, Offset(*at)..Offset(at + 1), Offset(at + 11));
        assert_eq!((0..100).take_while(bridges).count(), 40);
    }
}
