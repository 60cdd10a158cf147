//! The times of entries, by which a bucket keeps earlier states and a restore finds one.
//!
//! A chain has a time of its own, which goes on as time passes, whatever the owner's clock is set to. The history expires by that time.
//! Stamps also list how the clock has differed from it, so that a restore finds a moment by what the clock showed.

use std::time::Duration;

use bytes::Bytes;

use super::entry::{Change, Entry};
use super::names::Object;
use crate::types::Timestamp;

const MAGIC: &[u8; 8] = b"NCSTAMP1";
/// The clock was not set if it differs by less from what is expected.
const TOLERANCE: Duration = Duration::from_secs(1);
/// A clock that is adjusted without a jump gains or loses less than this part of the time.
const MAX_DRIFT: u32 = 1000;
/// The longest pause between two entries that is believed if no steady clock has measured it.
const MAX_PAUSE: Duration = Duration::from_hours(365 * 24);
/// Each shift makes every later entry 16 bytes longer.
const MAX_SHIFTS: usize = 32;

/// A change of the owner's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Shift {
    /// The chain's time when it was noticed.
    from: Timestamp,
    /// Nanoseconds by which the clock is ahead of the chain's time from then on.
    ahead: i64,
}

/// The time of an entry, and how long its owner keeps earlier states.
///
/// It follows the entry's bytes of segments, where no extent points, so that readers which do not know it pass over it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// When the entry was made, in the chain's time. It is not before that of the previous entry.
    pub time: Timestamp,
    /// The length of the history.
    pub history: Duration,
    /// Oldest first.
    shifts: Vec<Shift>,
}

impl Stamp {
    /// The first stamp of a history.
    #[must_use]
    pub fn new(time: Timestamp, history: Duration) -> Stamp {
        Stamp { time, history, shifts: Vec::new() }
    }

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
        let (millis, rest) = rest.split_first_chunk()?;
        let shifts = rest.as_chunks().0.as_chunks().0.iter().take(MAX_SHIFTS).map(|&[from, ahead]| Shift {
            from: Timestamp(i64::from_le_bytes(from)),
            ahead: i64::from_le_bytes(ahead),
        });
        Some(Stamp {
            time: Timestamp(i64::from_le_bytes(*time)),
            history: Duration::from_millis(u64::from_le_bytes(*millis)),
            shifts: shifts.collect(),
        })
    }

    /// The data of an entry with these bytes of segments, and this stamp.
    pub(super) fn after(&self, segments: &[u8]) -> Bytes {
        let millis = i64::try_from(self.history.as_millis()).unwrap_or(i64::MAX);
        let shifts = self.shifts.iter().flat_map(|shift| [shift.from.0, shift.ahead]);
        let numbers = [self.time.0, millis].into_iter().chain(shifts).flat_map(i64::to_le_bytes);
        let mut data = [segments, MAGIC].concat();
        data.extend(numbers);
        data.into()
    }

    fn ahead(&self) -> i64 {
        self.shifts.last().map_or(0, |shift| shift.ahead)
    }

    /// The time that the owner's clock showed.
    pub(super) fn clock(&self) -> Timestamp {
        self.time.plus_nanos(self.ahead())
    }

    /// The stamp of a later moment, at which the clock shows `clock`. `passed` is the time since this one, if that was measured.
    pub(super) fn later(&self, clock: Timestamp, passed: Option<Duration>, history: Duration) -> Stamp {
        let believed = Timestamp(clock.0.saturating_sub(self.ahead()));
        let expected = self.time.plus_nanos(nanos(passed.unwrap_or_default()));
        let tolerance = TOLERANCE + passed.unwrap_or_default() / MAX_DRIFT;
        let most_ahead = if passed.is_some() { tolerance } else { MAX_PAUSE };
        let mut shifts = self.shifts.clone();
        if expected.since(believed) <= tolerance && believed.since(expected) <= most_ahead {
            return Stamp { time: believed.max(self.time), history, shifts };
        }
        shifts.push(Shift { from: expected, ahead: clock.0.saturating_sub(expected.0) });
        if shifts.len() > MAX_SHIFTS {
            shifts.remove(0);
            shifts[0].from = Timestamp::MIN;
        }
        Stamp { time: expected, history, shifts }
    }

    /// The oldest time of the chain that must be restorable.
    pub(super) fn start(&self) -> Timestamp {
        self.time.plus_nanos(-nanos(self.history))
    }

    /// The chain's time when the clock last showed `clock`. A time that it has skipped is counted from the nearest one that it showed.
    pub(super) fn time_at(&self, clock: Timestamp) -> Timestamp {
        let unshifted = Shift { from: Timestamp::MIN, ahead: 0 };
        // An idle owner makes no entry, so its clock has gone on after this stamp. An open end would let a clock that is far behind
        // hide all earlier times.
        let mut end = self.time.plus_nanos(nanos(self.history));
        let mut candidates = Vec::new();
        for shift in self.shifts.iter().rev().chain([&unshifted]) {
            let time = Timestamp(clock.0.saturating_sub(shift.ahead));
            let start = shift.from.max(self.start());
            candidates.push((start.since(time).max(time.since(end)), time));
            if shift.from < self.start() {
                break;
            }
            end = shift.from;
        }
        candidates.into_iter().min_by_key(|(distance, _)| *distance).map_or(clock, |(_, time)| time)
    }
}

fn nanos(time: Duration) -> i64 {
    i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)
}

/// A binary search for the newest checkpoint that is not after a time. One without a stamp is from before the history.
#[derive(Debug)]
pub(super) struct Search {
    time: Timestamp,
    /// In ascending order, between `found` and `later`.
    candidates: Vec<u64>,
    pub(super) found: Option<u64>,
    /// The oldest checkpoint after the time, and what the clock showed then.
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
            Some(Some(stamp)) if stamp.time > self.time => {
                self.later = Some((number, stamp.clock()));
                self.candidates.retain(|other| *other < number);
            }
            Some(_) => {
                self.found = Some(number);
                self.candidates.retain(|other| *other > number);
            }
        }
    }
}
