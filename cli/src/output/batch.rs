//! The records for one run of the command of `--exec`. Without `--batch` there is one.

use std::collections::BTreeMap;
use std::fmt;

use netchan_proto::{ChannelName, LogId, Position, Record};

/// A batch ends once its records have so many bytes.
const MAX_BYTES: usize = 4 << 20;

/// Records in the order in which they were received.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    entries: Vec<Entry>,
    /// The name of each log in messages.
    logs: BTreeMap<LogId, String>,
    bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) channel: ChannelName,
    /// The position after the record.
    pub(crate) after: Position,
    pub(crate) record: Record,
}

impl Batch {
    /// `label` names the channel in messages.
    pub(crate) fn push(&mut self, entry: Entry, label: impl FnOnce() -> String) {
        self.logs.entry(entry.after.log).or_insert_with(label);
        let record = entry.record.as_ref();
        self.bytes += size_of::<Entry>()
            + record.payload.len()
            + record.headers.len()
            + record.key.map_or(0, <[u8]>::len);
        self.entries.push(entry);
    }

    /// Takes out the records of a log.
    pub(crate) fn remove(&mut self, log: LogId) {
        self.entries.retain(|entry| entry.after.log != log);
        self.logs.remove(&log);
    }

    pub(crate) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub(crate) fn len(&self) -> u64 {
        self.entries.len() as u64
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= MAX_BYTES
    }

    /// A message that the command has `ended` so for these records.
    pub(crate) fn failure(&self, ended: impl fmt::Display) -> String {
        let Some(Entry { after, record, .. }) = self.entries.first() else {
            return format!("the command {ended}");
        };
        let (label, offset) = (self.logs.get(&after.log).map_or("", String::as_str), record.offset);
        let records = match self.len() {
            1 if record.payload.trim_ascii().is_empty() => "the empty record at".to_owned(),
            1 => "the record at".to_owned(),
            count => format!("a batch of {count} records, which begins at"),
        };
        format!("{label}: the command {ended} for {records} offset {offset}")
    }
}
