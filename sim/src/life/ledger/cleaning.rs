//! The oracle for channels that keep the latest record of each key: only current values move, none is removed, and the size has a bound.

use netchan_proto::Record;
use netchan_proto::batch::known_headers::MOVED;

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
