//! Checks that a store has all that the owners have acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use netchan_proto::batch::{Batch, BatchHeader};
use netchan_proto::{ChannelName, Epoch, Keys, LogId, Offset, Record};
use netchan_store::{Log, MIN_SEGMENT_BYTES, Store};

use super::keys;

pub(super) const CHANNELS: [&str; 3] = ["a", "b", "c"];

/// Something about a log that stays true once it was acknowledged.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fact {
    Exists,
    /// The record at this offset has this value.
    Record(Offset, u64),
    /// The state log has this position in the log, or a later one.
    Position(Offset),
    Truncated(Offset),
    Sealed,
    Deleted,
}

/// A log as a store has it.
pub(super) struct Found {
    first: Offset,
    values: Vec<u64>,
    position: Offset,
    is_sealed: bool,
    is_latest: bool,
    wrong_answer: Option<String>,
}

impl Found {
    pub(super) fn is_cleaned(&self) -> bool {
        self.is_latest && self.first > Offset::ZERO
    }
}

fn number(bytes: &[u8]) -> u64 {
    bytes.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

/// Reads all channels of a store.
pub(super) fn read(store: &Store, has_keys: bool) -> Result<BTreeMap<LogId, Found>, Box<dyn Error>> {
    let mut found = BTreeMap::new();
    for name in CHANNELS {
        if let Some(log) = store.open_existing(&ChannelName::new(name)?)? {
            if log.settings()?.options.segment_bytes != MIN_SEGMENT_BYTES {
                return Err(format!("{log:?} has lost its settings").into());
            }
            let position = Offset(number(&store.state().get(&log.id().0).unwrap_or_default()));
            let wrong_answer = if has_keys { keys::wrong_answer(&log)? } else { None };
            let (first, is_latest) = (log.first(), log.keys() == Keys::Latest);
            let values = records(&log)?.iter().map(|record| number(&record.payload)).collect();
            found.insert(
                log.id(),
                Found { first, values, position, is_sealed: log.is_sealed(), is_latest, wrong_answer },
            );
        }
    }
    Ok(found)
}

pub(super) fn records(log: &Log) -> Result<Vec<Record>, Box<dyn Error>> {
    let (mut records, mut next) = (Vec::new(), log.first());
    while next < log.visible() {
        let mut read = log.read(next, 16 << 10)?;
        while let Some(header) = read.bytes.first_chunk() {
            let header = BatchHeader::decode(header, &log.id().0)?;
            for record in Batch::verify_body(header, read.bytes.split_to(header.stored_len()))?.records() {
                records.extend(Some(record?).filter(|record| record.offset >= next));
            }
        }
        next = read.next;
    }
    Ok(records)
}

#[derive(Default)]
pub(super) struct Oracle {
    /// With the term of the owner that acknowledged it.
    facts: Vec<(u64, LogId, Fact)>,
    /// Changes that were begun, and may or may not have happened.
    pub(super) maybe_deleted: BTreeSet<LogId>,
    maybe_truncated: BTreeMap<LogId, Offset>,
    seen: BTreeMap<(LogId, Epoch, Offset), u64>,
    /// The offset at which each value with a key was appended. A move gives it another one.
    pub(super) appended: BTreeMap<(LogId, u64), Offset>,
}

impl Oracle {
    pub(super) fn acknowledge(&mut self, term: u64, log: LogId, fact: Fact) {
        self.facts.push((term, log, fact));
    }

    /// The latest term in which something was acknowledged.
    pub(super) fn newest_term(&self) -> u64 {
        self.facts.iter().map(|(term, ..)| *term).max().unwrap_or(0)
    }

    pub(super) fn may_truncate(&mut self, log: LogId, before: Offset) {
        let known = self.maybe_truncated.entry(log).or_default();
        *known = before.max(*known);
    }

    /// Notes a visible record. It may be rolled back, but its position never stands for another one.
    pub(super) fn see(&mut self, position: (LogId, Epoch, Offset), value: u64) -> Result<(), String> {
        match self.seen.insert(position, value) {
            Some(other) if other != value => Err(format!("two records were visible at {position:?}")),
            _ => Ok(()),
        }
    }

    /// Returns true if the key of a record has this value or a later one, or has none since this or a later record has deleted it.
    fn is_current_or_replaced(&self, id: LogId, log: &Found, at: Offset, value: u64) -> bool {
        let has_key = |other: u64| keys::key_of(other) == keys::key_of(value);
        match log.values.iter().rfind(|other| has_key(**other)) {
            Some(newest) => self.appended.get(&(id, *newest)).is_some_and(|offset| *offset >= at),
            None => self.appended.range((id, 0)..=(id, u64::MAX)).any(|((_, other), offset)| {
                has_key(*other) && keys::is_deletion(*other) && (at..log.first).contains(offset)
            }),
        }
    }

    /// Checks that a store is consistent, and has what was acknowledged before `term`.
    pub(super) fn check(&self, logs: &BTreeMap<LogId, Found>, term: u64) -> Result<(), String> {
        for (id, log) in logs {
            log.wrong_answer.clone().map_or(Ok(()), Err)?;
            if !log.is_latest && log.first > self.maybe_truncated.get(id).copied().unwrap_or_default() {
                return Err(format!("{id} has lost its records before {}", log.first));
            }
            if log.position > log.first.plus(log.values.len() as u64) {
                return Err(format!("the position {} is beyond the end of {id}", log.position));
            }
        }
        for &(by, id, fact) in self.facts.iter().filter(|(by, ..)| *by < term) {
            let holds = logs.get(&id).map_or(self.maybe_deleted.contains(&id), |log| match fact {
                Fact::Exists => true,
                Fact::Record(at, value)
                    if log.is_latest && !self.is_current_or_replaced(id, log, at, value) =>
                {
                    false
                }
                Fact::Record(at, value) => {
                    at < log.first || log.values.get((at.0 - log.first.0) as usize) == Some(&value)
                }
                Fact::Position(at) => log.position >= at,
                Fact::Truncated(before) => log.first >= before,
                Fact::Sealed => log.is_sealed,
                Fact::Deleted => false,
            });
            if !holds {
                return Err(format!("{fact:?} of {id} was acknowledged in term {by}, and is lost"));
            }
        }
        Ok(())
    }
}
