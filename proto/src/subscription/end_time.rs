//! When reading ends that was asked for up to a time.
//!
//! Records have times by the sender's clock, so it decides when that time is over. The sender reports its clock when a stream is
//! opened or sought, and once it has sent everything (PROGRESS). In between it is estimated, and asked for by a seek.

use std::time::Duration;

use crate::types::{Instant, Timestamp};

/// How long after the end time records before it may still become visible. Only for senders that do not take account of these in
/// the clock that they report.
const SETTLE_TIME: Duration = Duration::from_millis(100);
/// The shortest time between two questions for the sender's clock.
const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// The time at which reading ends, and an estimate of the sender's clock, which decides when that is.
#[derive(Debug)]
pub struct EndTime {
    time: Timestamp,
    /// The sender's clock, and when it was that.
    clock: Option<(Timestamp, Instant)>,
    /// When to ask the sender for its clock.
    ask_at: Option<Instant>,
    is_over: bool,
}

impl EndTime {
    /// `None`: reading does not end by time.
    pub fn new(until: Option<Timestamp>) -> EndTime {
        EndTime { time: until.unwrap_or(Timestamp(i64::MAX)), clock: None, ask_at: None, is_over: false }
    }

    /// The first time that is not wanted.
    #[inline]
    pub fn time(&self) -> Timestamp {
        self.time
    }

    /// The sender has opened a stream, or sought in it, and reported its clock.
    pub fn see_opened(&mut self, clock: Timestamp, now: Instant) {
        if self.time < Timestamp(i64::MAX) {
            self.see_clock(clock, now);
            self.ask_later(now);
        }
    }

    /// The sender has sent everything. It reports that no record at or after the channel's end has a time before `clock`. Says
    /// whether none of those is wanted.
    pub fn see_end(&mut self, clock: Timestamp, now: Instant) -> bool {
        if self.time == Timestamp(i64::MAX) {
            return false;
        }
        self.see_clock(clock, now);
        self.is_over |= clock >= self.settled();
        match self.is_over {
            true => self.ask_at = None,
            false => self.ask_later(now),
        }
        self.is_over
    }

    fn see_clock(&mut self, clock: Timestamp, now: Instant) {
        if self.clock.is_none_or(|last| clock > at(last, now)) {
            self.clock = Some((clock, now));
        }
    }

    /// A record at or after the time has come.
    pub fn set_over(&mut self) {
        self.is_over = true;
    }

    /// Whether the sender's clock has passed the time.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// When to ask the sender for its clock, by a seek to the current position.
    pub fn ask_at(&self) -> Option<Instant> {
        self.ask_at
    }

    /// Asks again after a while, unless the sender replies before.
    pub fn ask_later(&mut self, now: Instant) {
        let clock = self.clock.map_or(self.time, |last| at(last, now));
        self.ask_at = Some(now.plus(self.settled().since(clock).max(MIN_INTERVAL)));
    }

    fn settled(&self) -> Timestamp {
        self.time.plus_nanos(i64::try_from(SETTLE_TIME.as_nanos()).unwrap_or(i64::MAX))
    }
}

/// The sender's clock at `now`.
fn at((clock, then): (Timestamp, Instant), now: Instant) -> Timestamp {
    clock.plus_nanos(i64::try_from(now.since(then).as_nanos()).unwrap_or(i64::MAX))
}
