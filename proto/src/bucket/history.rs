//! The times of entries, by which a bucket keeps earlier states and a restore finds one.

use std::time::Duration;

use bytes::Bytes;

use super::entry::{Change, Entry};
use super::names::Object;
use crate::types::Timestamp;

const MAGIC: &[u8; 8] = b"NCSTAMP1";

/// The time of an entry, and how long its owner keeps earlier states.
///
/// It follows the entry's bytes of segments, where no extent points, so that readers which do not know it pass over it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// When the entry was made. It is not before that of the previous entry.
    pub time: Timestamp,
    /// The length of the history.
    pub history: Duration,
}

impl Stamp {
    /// The stamp of an entry, if its owner keeps a history.
    #[must_use]
    pub fn of(entry: &Entry) -> Option<Stamp> {
        let own_len = entry.changes.iter().find_map(|change| match change {
            Change::Append(_, extent) | Change::Move(_, extent)
                if extent.object == Object::Entry(entry.number) =>
            {
                Some(extent.object_len as usize)
            }
            _ => None,
        });
        let (time, rest) =
            entry.data.get(own_len.unwrap_or(0)..)?.strip_prefix(MAGIC)?.split_first_chunk()?;
        let history = Duration::from_millis(u64::from_le_bytes(*rest.first_chunk()?));
        Some(Stamp { time: Timestamp(i64::from_le_bytes(*time)), history })
    }

    /// The data of an entry with these bytes of segments, and this stamp.
    pub(super) fn after(self, segments: &[u8]) -> Bytes {
        let millis = i64::try_from(self.history.as_millis()).unwrap_or(i64::MAX);
        [segments, MAGIC, &self.time.0.to_le_bytes(), &millis.to_le_bytes()].concat().into()
    }

    /// The oldest time that must be restorable at `now`.
    pub(super) fn start(self, now: Timestamp) -> Timestamp {
        Timestamp(now.0.saturating_sub(i64::try_from(self.history.as_nanos()).unwrap_or(i64::MAX)))
    }
}

/// A binary search for the newest checkpoint that is not after a time. One without a stamp is from before the history.
#[derive(Debug)]
pub(super) struct Search {
    time: Timestamp,
    /// In ascending order, between `found` and `later`.
    candidates: Vec<u64>,
    pub(super) found: Option<u64>,
    /// The oldest checkpoint after the time, and its own time.
    pub(super) later: Option<(u64, Timestamp)>,
}

impl Search {
    pub(super) fn new(time: Timestamp, checkpoints: impl Iterator<Item = u64>) -> Search {
        let mut candidates: Vec<u64> = checkpoints.collect();
        candidates.sort_unstable();
        Search { time, candidates, found: None, later: None }
    }

    /// The checkpoint whose entry is needed next. `None` at the end.
    pub(super) fn candidate(&self) -> Option<u64> {
        self.candidates.get(self.candidates.len() / 2).copied()
    }

    /// Takes the entry of the candidate. Without one, that checkpoint is passed over.
    pub(super) fn date(&mut self, entry: Option<&Entry>) {
        let Some(number) = self.candidate() else { return };
        match entry.map(Stamp::of) {
            None => self.candidates.retain(|other| *other != number),
            Some(Some(Stamp { time, .. })) if time > self.time => {
                self.later = Some((number, time));
                self.candidates.retain(|other| *other < number);
            }
            Some(_) => {
                self.found = Some(number);
                self.candidates.retain(|other| *other > number);
            }
        }
    }
}
