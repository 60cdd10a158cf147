//! Decides by event times which record is current.

use std::time::Duration;

use netchan::{Record, Timestamp};
use netchan_formats::{YEAR_1970, own_time};

/// A record whose event time is in the future counts as at most this old.
const LATE: Duration = Duration::from_secs(600);

/// Nanoseconds by which a right clock may be ahead of the node's.
const DRIFT: i64 = 5_000_000_000;

/// Which of the records of one sensor is current by their event times.
#[derive(Debug)]
pub(super) struct ByEvent<T>(Option<(Timestamp, T)>);

impl<T: Clone> ByEvent<T> {
    pub(super) fn new() -> ByEvent<T> {
        ByEvent(None)
    }

    /// Notes the next record, for which `value` stands. Returns the earlier one that stays current, if this one is late. A wrong clock hides neither
    /// its record nor later ones.
    pub(super) fn earlier(&mut self, record: &Record, value: &T) -> Option<T> {
        let sent = record.timestamp;
        let time = own_time(record).filter(|time| !YEAR_1970.contains(&time.0))?;
        let latest = match &self.0 {
            before if time > sent.plus_nanos(DRIFT) => {
                let recent = sent.plus_nanos(-(LATE.as_nanos() as i64));
                before.as_ref().map_or(recent, |(latest, _)| recent.max(*latest))
            }
            Some((latest, kept)) if time < *latest => return Some(kept.clone()),
            _ => time,
        };
        self.0 = Some((latest, value.clone()));
        None
    }
}
