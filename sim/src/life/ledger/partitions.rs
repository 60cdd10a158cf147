//! Checks that each key has one partition, and that a sender finds or creates all partitions.

use netchan_proto::{ChannelName, Instant, Record};

use super::{Cause, Ledger};
use crate::life::families::{Family, partitions};
use crate::life::plan::HUB;

impl Ledger {
    /// Judges that a record is about to get a place in this log.
    pub(super) fn check_partition(&mut self, id: usize, log: usize, record: &Record) {
        let name = &self.logs[log].name;
        let Some((partition, key)) = name.partition().zip(record.key()) else { return };
        if partition != partitions().of_key(key) {
            self.violate(format!("#{id} with the key {key:?} is stored in {name}"));
        }
        self.report.count("records in partitions");
    }

    /// Judges that a sender of one partition, which was opened at `since`, has stored a record. It has created those that were missing.
    pub(in crate::life) fn opened_partition(&mut self, name: &ChannelName, since: Instant) {
        let logs = self.logs.iter().filter(|log| log.family == Family::Parts && log.has_existed_since(since));
        let present: Vec<Option<u16>> = logs.map(|log| log.name.partition()).collect();
        let missing = partitions().all().find(|number| !present.contains(&Some(*number)));
        if let Some(number) = missing.filter(|_| !self.was_affected_by(since, Cause::Restored(HUB))) {
            self.violate(format!("{name} takes records, but the partition {number} is missing"));
        }
    }
}
