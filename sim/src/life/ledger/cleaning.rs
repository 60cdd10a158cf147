//! The oracle for channels that keep the latest record of each key: only current values move, none is removed, and the size has a bound.

use std::collections::BTreeMap;

use bytes::Bytes;
use netchan_proto::batch::known_headers::MOVED;
use netchan_proto::{Instant, Record};

use super::logs::{HEAD, History, Place};
use super::{Cause, Ledger};
use crate::life::families::Family;
use crate::life::plan::{Fault, HUB};
use crate::runtime::now;

/// The most bytes that a record takes besides its key and payload, if it has a batch of its own.
const OVERHEAD: u64 = 160;
/// The bytes that senders can add before the cleaner has its turn, or makes them wait: a large record, and eight segments.
const MAX_GROWTH: u64 = 256 << 10;

pub(super) fn is_moved(record: &Record) -> bool {
    record.headers().get(MOVED).is_some()
}

impl Place {
    pub(super) fn is_moved(&self) -> bool {
        is_moved(&self.record)
    }
}

impl History {
    pub(super) fn is_latest(&self) -> bool {
        self.options.is_some_and(|options| options.retention.is_latest())
    }

    /// The cleaner aims at twice the live bytes and two segments, but only estimates the former.
    fn bound(&self, live: u64) -> u64 {
        3 * live + 4 * self.options.unwrap_or_default().segment_bytes
    }
}

impl Ledger {
    fn values(&self, log: &History) -> impl Iterator<Item = &Place> {
        self.newest_of_each_key(log.places.last().copied()).filter(|place| !place.record.is_deletion())
    }

    /// Judges that the cleaner appends a record again. Any but the current value of its key would undo a put or a deletion.
    pub(super) fn check_move(&mut self, id: usize, index: usize, record: &Record) {
        let log = &self.logs[index];
        let is_original = |place: &Place| {
            let original = &place.record;
            place.id == id
                && original.key() == record.key()
                && original.first_timestamp() == record.first_timestamp()
        };
        if !(log.is_latest() && self.values(log).any(is_original)) {
            self.violate(format!(
                "#{id} is moved to {} of {}, but is no current value",
                record.offset, log.name
            ));
        }
        self.report.count("moved records");
    }

    /// Judges a map that a reader which began at `since` calls complete. The channel must have been just that, at some time since.
    pub(in crate::life) fn completed(
        &mut self,
        since: Instant,
        map: &BTreeMap<Bytes, Bytes>,
        was_whole: bool,
    ) {
        let is_map_at = |last: Option<usize>| {
            let values = self.newest_of_each_key(last).filter(|place| !place.record.is_deletion());
            let values = values.filter_map(|place| Some((place.record.key()?, &place.record.payload)));
            values.collect::<BTreeMap<_, _>>().into_iter().eq(map)
        };
        let is_price = |index: &usize| self.logs[self.places[*index].log].family == Family::Prices;
        // A state is out of date once its next record is acknowledged, unless that is lost again.
        let is_outdated = |last: Option<usize>| {
            (0..self.places.len()).filter(is_price).map(|index| &self.places[index]).any(|next| {
                let is_acknowledged =
                    self.sent[next.id].acknowledged.is_some_and(|at| next.written <= at && at < since);
                let is_kept = next.lost.is_none() && self.logs[next.log].gone.is_none();
                next.previous == last && is_acknowledged && is_kept
            })
        };
        let mut states = (0..self.places.len()).rev().filter(is_price).map(Some).chain([None]);
        if !states.any(|last| is_map_at(last) && !is_outdated(last)) {
            self.violate(format!(
                "a complete map has the keys {:?}, but the channel never had these values",
                map.keys()
            ));
        }
        self.report.count(if was_whole { "whole maps after a loss" } else { "whole maps" });
    }

    /// Judges that a reader which began at `since` returns a value that its map has. A lost record may have been sent again.
    pub(in crate::life) fn put_again(&mut self, since: Instant, record: &Record) {
        if !self.logs.iter().any(|log| log.family == Family::Prices && log.rolled_back >= Some(since)) {
            self.violate(format!("a watcher gets the value at {} twice", record.offset));
        }
    }

    /// Describes a current value before `first`.
    pub(super) fn removed_value(&self, log: &History, first: u64) -> Option<String> {
        let place = self.values(log).find(|place| place.offset < first)?;
        Some(format!("#{} at {} is the value of its key", place.id, place.offset))
    }

    /// Judges the logs after a crash, which may have taken the moves that a removal has relied on.
    pub(super) fn check_values(&mut self) {
        let mut logs = self.logs.iter().filter(|log| log.is_latest() && log.gone.is_none());
        let loss = logs.find_map(|log| Some((log, self.removed_value(log, log.first)?)));
        if let Some((log, why)) = loss {
            self.violate(format!("{} begins at {} after a crash, although {why}", log.name, log.first));
        }
    }

    /// The bytes of a log's batches, and at most how many of them its current values take.
    fn sizes(&self, log: &History) -> (u64, u64) {
        let places = log.places.iter().skip(log.first as usize).map(|place| &self.places[*place]);
        let size = |it: &Record| (it.payload.len() + it.key().map_or(0, |key| key.len())) as u64 + OVERHEAD;
        (
            places.map(|place| place.bytes - if place.begins_segment { HEAD } else { 0 }).sum(),
            self.values(log).map(|place| size(&place.record)).sum(),
        )
    }

    /// Judges the size of a log that has begun a segment.
    pub(super) fn check_size(&mut self, index: usize) {
        if !self.logs[index].is_latest() {
            return;
        }
        let (bytes, live) = self.sizes(&self.logs[index]);
        self.logs[index].most_live = self.logs[index].most_live.max(live);
        let log = &self.logs[index];
        let is_exempt = |cause: &Cause| {
            *cause == Cause::Fault(Fault::FullDisk, HUB)
                || matches!(cause, Cause::Change(name) if *name == log.name)
        };
        let hold = log.options.and_then(|options| options.retention.hold_cursors).unwrap_or(0);
        if bytes > log.bound(log.most_live).max(hold) + MAX_GROWTH && !self.affected(now(), is_exempt) {
            self.violate(format!(
                "{} has {bytes} bytes, but never more than {} live ones",
                log.name, log.most_live
            ));
        }
    }

    /// Describes a log of prices that is too large for one whose cleaning is due, and that no cursor holds.
    pub(in crate::life) fn uncleaned(&self) -> Option<String> {
        let log = self.logs.iter().rfind(|log| log.family == Family::Prices && log.gone.is_none())?;
        let (bytes, live) = self.sizes(log);
        (bytes > log.bound(live)).then(|| format!("{} keeps {bytes} bytes for {live} live ones", log.name))
    }
}
