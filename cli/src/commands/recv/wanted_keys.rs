//! The records that `--current` has found, and that the receiver has yet to bring.
//!
//! The cleaning of a map may remove them first. It has then moved each one, unless that was replaced or deleted. So the next record of such
//! a key takes its place.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use netchan::{BorrowedRecord, ChannelName, ChannelPositions, LogId, Offset, Position};
use netchan_proto::batch::known_headers::MOVED;

/// So many times in a row may the cleaning overtake the receiver before it has found any of the missing keys.
const MAX_OVERTAKEN: u32 = 4;

#[derive(Default)]
pub(super) struct WantedKeys {
    logs: BTreeMap<LogId, OfLog>,
    /// All records from these positions on are wanted too.
    until: Option<ChannelPositions>,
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
    has_had_gap: bool,
}

impl WantedKeys {
    pub(super) fn new(until: Option<ChannelPositions>) -> WantedKeys {
        WantedKeys { until, ..WantedKeys::default() }
    }

    pub(super) fn add(&mut self, at: Position, key: Option<Vec<u8>>) {
        self.logs.entry(at.log).or_default().offsets.insert(at.offset, key);
    }

    /// Returns true if this record, which is `at` this position, is to be written.
    pub(super) fn takes(&mut self, channel: &ChannelName, at: Position, record: &BorrowedRecord<'_>) -> bool {
        let log = self.logs.entry(at.log).or_default();
        if log.offsets.remove(&at.offset).is_some() {
            return true;
        }
        let was_missing = record.key().is_some_and(|key| log.missing.remove(key));
        if was_missing {
            self.overtaken = 0;
        }
        let Some(until) = &self.until else { return was_missing && !record.headers().is_deletion() };
        let is_later = until.get_in(channel, at.log).is_none_or(|end| at.offset >= end.offset);
        // Without a gap, a moved record has been written before.
        is_later && (log.has_had_gap || record.headers().get(MOVED).is_none())
    }

    /// Notes a gap. Returns true if that loses nothing, since the values of the wanted keys come again.
    pub(super) fn bridges(&mut self, log: LogId, gap: Range<Offset>) -> bool {
        let log = self.logs.entry(log).or_default();
        log.has_had_gap = true;
        let lost: Vec<_> = log.offsets.range(gap).map(|(_, key)| key.clone()).collect();
        let has_only_keys = lost.iter().all(Option::is_some);
        log.missing.extend(lost.into_iter().flatten());
        self.overtaken += u32::from(!log.missing.is_empty());
        // One that follows may have missed the deletion of a key that it has written.
        let bridges = has_only_keys && self.until.is_none() && self.overtaken <= MAX_OVERTAKEN;
        self.is_end_too_early = bridges;
        bridges
    }

    /// Returns true once if the receiver has to be opened again at its end.
    pub(super) fn take_read_on(&mut self) -> bool {
        std::mem::take(&mut self.is_end_too_early) && self.logs.values().any(|log| !log.missing.is_empty())
    }
}
