//! The moment at which a group is saved, and the time that has passed when it is restored.

use std::time::Duration;

use crate::types::Timestamp;

/// A reading of a clock that nobody sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Steady {
    /// Readings with the same number count from the same moment, such as the boot of a machine.
    pub boot: u64,
    /// The time since that moment.
    pub time: Duration,
}

/// The readings of a node's clocks at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// The time by the clock, which may be set.
    pub wall: Timestamp,
    /// The time by the steady clock, if the node has one.
    pub steady: Option<Steady>,
}

impl From<Timestamp> for Moment {
    fn from(wall: Timestamp) -> Moment {
        Moment { wall, steady: None }
    }
}

/// The longest pause that is believed if no steady clock has measured it. Beyond that the clock was set (NC-DSK-111).
const MAX_PAUSE: Duration = Duration::from_secs(365 * 86_400);

impl Moment {
    /// The part of a `delay` from this moment on that is left at `now`, in a node that has been running for `uptime`.
    pub(super) fn left_of(self, delay: Duration, now: Moment, uptime: Duration) -> Duration {
        match (self.steady, now.steady) {
            // `now` can be the earlier one, if the group was saved while another stream was about to open it.
            (Some(then), Some(now)) if then.boot == now.boot => {
                then.time.saturating_add(delay).saturating_sub(now.time)
            }
            // An earlier run has saved the group, so at least this run has passed, however far the clock is behind.
            (_, Some(_)) => delay.saturating_sub(self.until(now).max(uptime)),
            (_, None) => delay.saturating_sub(self.until(now)),
        }
    }

    /// The time from this moment until `now`.
    pub(super) fn until(self, now: Moment) -> Duration {
        match self.steady.zip(now.steady) {
            Some((then, now)) if then.boot == now.boot => now.time.saturating_sub(then.time),
            _ => Some(now.wall.since(self.wall)).filter(|pause| *pause <= MAX_PAUSE).unwrap_or_default(),
        }
    }
}
