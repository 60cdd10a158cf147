//! Checks that a store has all that the owners have acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use netchan_proto::batch::{Batch, BatchHeader};
use netchan_proto::{ChannelName, Epoch, LogId, Offset};
use netchan_store::{Log, MIN_SEGMENT_BYTES, Store};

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
}

fn number(bytes: &[u8]) -> u64 {
    bytes.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

/// Reads all channels of a store.
pub(super) fn read(store: &Store) -> Result<BTreeMap<LogId, Found>, Box<dyn Error>> {
    let mut found = BTreeMap::new();
    for name in CHANNELS {
        if let Some(log) = store.open_existing(&ChannelName::new(name)?)? {
            if log.settings()?.options.segment_bytes != MIN_SEGMENT_BYTES {
                return Err(format!("{log:?} has lost its settings").into());
            }
            let position = Offset(number(&store.state().get(&log.id().0).unwrap_or_default()));
            found.insert(
                log.id(),
                Found { first: log.first(), values: values(&log)?, position, is_sealed: log.is_sealed() },
            );
        }
    }
    Ok(found)
}

fn values(log: &Log) -> Result<Vec<u64>, Box<dyn Error>> {
    let (mut values, mut next) = (Vec::new(), log.first());
    while next < log.visible() {
        let mut read = log.read(next, 16 << 10)?;
        while let Some(header) = read.bytes.first_chunk() {
            let header = BatchHeader::decode(header, &log.id().0)?;
            for record in Batch::verify_body(header, read.bytes.split_to(header.stored_len()))?.records() {
                values.extend(
                    Some(record?)
                        .filter(|record| record.offset >= next)
                        .map(|record| number(&record.payload)),
                );
            }
        }
        next = read.next;
    }
    Ok(values)
}

#[derive(Default)]
pub(super) struct Oracle {
    /// With the term of the owner that acknowledged it.
    facts: Vec<(u64, LogId, Fact)>,
    /// Changes that were begun, and may or may not have happened.
    pub(super) maybe_deleted: BTreeSet<LogId>,
    maybe_truncated: BTreeMap<LogId, Offset>,
    seen: BTreeMap<(LogId, Epoch, Offset), u64>,
}

impl Oracle {
    pub(super) fn acknowledge(&mut self, term: u64, log: LogId, fact: Fact) {
        self.facts.push((term, log, fact));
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

    /// Checks that a store is consistent, and has what was acknowledged before `term`.
    pub(super) fn check(&self, logs: &BTreeMap<LogId, Found>, term: u64) -> Result<(), String> {
        for (id, log) in logs {
            if log.first > self.maybe_truncated.get(id).copied().unwrap_or_default() {
                return Err(format!("{id} has lost its records before {}", log.first));
            }
            if log.position > log.first.plus(log.values.len() as u64) {
                return Err(format!("the position {} is beyond the end of {id}", log.position));
            }
        }
        for &(by, id, fact) in self.facts.iter().filter(|(by, ..)| *by < term) {
            let holds = logs.get(&id).map_or(self.maybe_deleted.contains(&id), |log| match fact {
                Fact::Exists => true,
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
