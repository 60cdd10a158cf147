//! The records of a channel, from which its readers' views, its map and the fates of its jobs follow.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// The key of the jobs at which every worker fails.
pub(crate) const BAD: &str = "bad";
/// Each partition gets at least one of these keys.
pub(crate) const KEYS_OF_ALL_PARTITIONS: [&str; 4] = ["ann", "bob", "cid", "dan"];
const DELETED: &str = "netchan-deleted";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Record {
    pub(crate) key: String,
    /// `None` deletes the key. The blanks that make a value large are left out.
    pub(crate) value: Option<String>,
}

impl Record {
    /// Reads the form of `recv --json`.
    pub(crate) fn parse(json: &Value) -> Record {
        let headers = json["headers"].as_array().map_or(&[][..], Vec::as_slice);
        let is_deletion = headers.iter().any(|header| header["name"] == DELETED);
        let payload = json["payload"].as_str().unwrap_or_default();
        let key = json["key"].as_str().unwrap_or_default().to_owned();
        Record { key, value: (!is_deletion).then(|| payload.trim_end_matches(' ').to_owned()) }
    }

    pub(crate) fn deletion(key: &str) -> Record {
        Record { key: key.to_owned(), value: None }
    }

    /// The form of `send --json`.
    pub(crate) fn json(&self) -> Value {
        match &self.value {
            Some(value) => json!({"key": self.key, "payload": value}),
            None => json!({"key": self.key, "payload": "", "headers": {DELETED: ""}}),
        }
    }

    pub(crate) fn payload(&self) -> &str {
        self.value.as_deref().unwrap_or_default()
    }
}

/// The newest value of each key that has one.
pub(crate) fn map_of(records: &[Record]) -> Vec<Record> {
    let newest: BTreeMap<&str, &Record> = records.iter().map(|record| (&*record.key, record)).collect();
    newest.into_values().filter(|record| record.value.is_some()).cloned().collect()
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Channel {
    /// All records since the last truncation, also those that a cleaning has removed.
    pub(crate) records: Vec<Record>,
    /// It keeps only the newest record of each key.
    pub(crate) is_map: bool,
    pub(crate) has_index: bool,
    pub(crate) is_queue: bool,
    pub(crate) has_partitions: bool,
    pub(crate) has_json_values: bool,
    /// Its type is JSON too, so that it takes nothing else.
    pub(crate) is_json: bool,
    pub(crate) is_sealed: bool,
    pub(crate) is_truncated: bool,
}

impl Channel {
    pub(crate) fn truncate(&mut self) {
        self.records.clear();
        self.is_truncated = true;
    }

    /// The part of a sequence of records that all its readers agree on.
    pub(crate) fn view(&self, records: &[Record]) -> Vec<Record> {
        let mut view = if self.is_map { map_of(records) } else { records.to_vec() };
        if self.has_partitions {
            view.sort_by(|a, b| a.key.cmp(&b.key));
        }
        view
    }

    /// The records of a key since its last deletion.
    pub(crate) fn history(&self, key: &str) -> Vec<Record> {
        let of_key = self.records.iter().rev().filter(|record| record.key == key);
        let mut history: Vec<_> = of_key.take_while(|record| record.value.is_some()).cloned().collect();
        history.reverse();
        history
    }

    /// The jobs that each group finishes, and those that die, in any order. A deletion is neither.
    pub(crate) fn fates(&self) -> (Vec<Record>, Vec<Record>) {
        let jobs = self.records.iter().filter(|record| record.value.is_some());
        jobs.cloned().partition(|job| job.key != BAD)
    }

    /// The words of which a refusal must have one: it has to name what this channel is.
    pub(crate) fn reasons_to_refuse(&self) -> Vec<&'static str> {
        let reasons = [
            (self.is_map, "latest"),
            (self.is_map, "newest"),
            (!self.has_index, "index"),
            (!self.is_queue, "not a queue"),
            (self.has_index, "shorter key"),
            (self.has_partitions, "partition"),
            (self.is_json, "JSON"),
            (self.is_sealed, "sealed"),
            (self.is_sealed, "closed"),
        ];
        reasons.into_iter().filter_map(|(applies, word)| applies.then_some(word)).collect()
    }
}
