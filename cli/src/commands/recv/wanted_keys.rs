//! The records that `--current` has found, and that the receiver has yet to bring.
//!
//! The cleaning of a map may remove them first. It has then moved each one, unless that was replaced or deleted. So the next record of such
//! a key takes its place.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::BuildHasher;
use std::ops::Range;

use netchan::{BorrowedRecord, ChannelName, ChannelPositions, LogId, Offset, Position};
use netchan_proto::batch::known_headers::Effect;

/// So many times in a row may the cleaning overtake the receiver before it has found any of the missing keys.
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
    /// No record has come since the last gap, and the receiver was not opened again.
    is_in_gap: bool,
}

#[derive(Default)]
struct OfLog {
    /// The key of each record that has not come yet. Only `--each-key` tells keys apart.
    offsets: BTreeMap<Offset, Option<Vec<u8>>>,
    /// The keys whose records were in a gap.
    missing: BTreeSet<Vec<u8>>,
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
        self.is_in_gap = false;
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

    /// Notes a gap in a map. Returns true if that loses nothing, since the values of the wanted keys come again.
    pub(super) fn bridges(&mut self, log: LogId, gap: Range<Offset>) -> bool {
        let log = self.logs.entry(log).or_default();
        // The reader of the output finds the deleted keys by those that come again.
        log.written.clear();
        let lost: Vec<_> = log.offsets.range(gap).map(|(_, key)| key.clone()).collect();
        let has_only_keys = lost.iter().all(Option::is_some);
        log.missing.extend(lost.into_iter().flatten());
        // While the output pauses, each cleaned segment brings a gap of its own. That says nothing about the receiver's speed.
        if !self.is_in_gap && !log.missing.is_empty() {
            self.overtaken += 1;
        }
        self.is_in_gap = true;
        // One that follows may have missed the deletion of a key that it has written.
        let bridges = has_only_keys && self.until.is_none() && self.overtaken <= MAX_OVERTAKEN;
        self.is_end_too_early = bridges;
        bridges
    }

    /// Returns true once if the receiver has to be opened again at its end.
    pub(super) fn take_read_on(&mut self) -> bool {
        self.is_in_gap = false;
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
    fn gaps_in_a_row_count_as_one() {
        let mut wanted = wanting_a_key();
        assert!((0..100).all(|at| wanted.bridges(LOG, Offset(at)..Offset(at + 1))));
        assert!(wanted.take_read_on());
    }

    #[test]
    fn a_receiver_that_begins_with_a_gap_five_times_gives_up() {
        let mut wanted = wanting_a_key();
        let reads_on = |at: &u64| wanted.bridges(LOG, Offset(*at)..Offset(at + 1)) && wanted.take_read_on();
        assert_eq!((0..100).take_while(reads_on).count(), 4);
    }
}
