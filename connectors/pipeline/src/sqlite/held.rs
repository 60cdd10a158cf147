//! Records of a file that is sent again, which would change a row back. They wait, since the rest of the file may have the later version too.

use std::collections::BTreeMap;

use netchan::Received;

use super::{Change, Outcome, file_of};

/// The last such record of each ID. While there are any, the saved position stays before them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Held(BTreeMap<String, Received>);

impl Held {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether an equal record is held: its file has come once more then, without a later version.
    pub(super) fn has(&self, id: &str, received: &Received) -> bool {
        self.0.get(id).is_some_and(|held| held.record.payload == received.record.payload)
    }

    /// Holds a record, or drops the one that it has overtaken.
    pub(super) fn see(&mut self, received: &Received, outcome: &Outcome) {
        let is_of_same_file =
            |id| self.0.get(id).is_some_and(|held| file_of(&held.record) == file_of(&received.record));
        match outcome {
            Outcome::Held(id) => drop(self.0.insert(id.clone(), received.clone())),
            Outcome::Taken(id, Change::Repeat) if is_of_same_file(id) => drop(self.0.remove(id)),
            Outcome::Taken(id, change) if change.replaces() => drop(self.0.remove(id)),
            Outcome::Rejected { id: Some(id), .. } => drop(self.0.remove(id)),
            _ => {}
        }
    }

    /// Returns the records in the order of sending.
    pub(crate) fn in_order(&self) -> Vec<Received> {
        let mut records: Vec<_> = self.0.values().cloned().collect();
        records.sort_by_key(|received| (received.record.timestamp, received.record.offset));
        records
    }
}
