//! The clock that gives records their times and decides what is due.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use netchan_proto::Timestamp;

/// A source of the current time. It may jump, also backwards: logs keep the times of their records increasing.
pub trait Clock: Send + Sync {
    /// Nanoseconds since the Unix epoch.
    fn now(&self) -> Timestamp;

    /// The time since some moment, by a clock that nobody sets and that goes on while the machine sleeps. With it a change of the clock
    /// is told from time that passed. `None`, the default, if there is no such clock.
    fn steady(&self) -> Option<Duration> {
        None
    }

    /// A number for the moment from which [`steady`](Self::steady) counts, such as the machine's boot. Programs that get the same number
    /// can compare their steady times, so jobs keep their delays if the clock is set between two runs. `None`, the default, if it is unknown.
    fn boot(&self) -> Option<u64> {
        None
    }
}

/// The system's clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        let nanos = match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(after) => i64::try_from(after.as_nanos()).unwrap_or(i64::MAX),
            Err(before) => i64::try_from(before.duration().as_nanos()).map_or(i64::MIN, |nanos| -nanos),
        };
        Timestamp(nanos)
    }

    fn steady(&self) -> Option<Duration> {
        crate::os::steady_time()
    }

    fn boot(&self) -> Option<u64> {
        // Where the system does not tell, the steady times of this process are still comparable with each other.
        static BOOT: LazyLock<u64> =
            LazyLock::new(|| crate::os::boot_id().unwrap_or_else(|| RandomState::new().hash_one(0)));
        Some(*BOOT)
    }
}

pub(crate) fn nanos(time: Duration) -> i64 {
    i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_clock_returns_nanoseconds_since_1970() {
        let nanos =
            || i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos()).unwrap();
        let (before, now, after) = (nanos(), SystemClock.now().0, nanos());
        // The clock may be adjusted during the test, but not by a day.
        let day = 86_400_000_000_000;
        assert!(before - day < now && now < after + day, "{before}, {now}, {after}");
        assert!(now > 50 * 365 * day, "{now}");
    }
}
