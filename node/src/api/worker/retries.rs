//! The delays between the attempts at a job.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::Timestamp;
use netchan_store::Clock;

/// The attempts after which a job is dead, if the program sets no other number.
const DEFAULT_ATTEMPTS: u32 = 5;

/// The node's clock. It is only read, so a panic cannot leave it inconsistent.
#[derive(derive_more::Debug)]
pub(super) struct CallClock(#[debug(skip)] pub(super) AssertUnwindSafe<Arc<dyn Clock>>);

/// The times of an attempt whose caller waits until a deadline.
#[derive(Debug)]
pub(super) struct CallTimes {
    clock: Arc<CallClock>,
    began: Timestamp,
    deadline: Timestamp,
}

impl CallTimes {
    pub(super) fn begin(clock: &Arc<CallClock>, deadline: Timestamp) -> CallTimes {
        CallTimes { clock: Arc::clone(clock), began: clock.0.now(), deadline }
    }

    /// The longest delay that leaves time for the remaining attempts, if they take as long as this one.
    pub(super) fn longest_delay(&self, retries: &Retries, failures: u32) -> Duration {
        let now = self.clock.0.now();
        if now > self.deadline {
            return Duration::MAX; // nobody waits any more
        }
        let left = retries.attempts.checked_sub(failures).unwrap_or(DEFAULT_ATTEMPTS).max(1);
        let spare = self.deadline.since(now).saturating_sub(now.since(self.began).saturating_mul(left));
        // The attempt that succeeds may take longer, so all delays together use less than half of the spare time.
        spare / left / 4
    }
}

/// The number of attempts, and the delays after those that fail.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retries {
    /// 0 for no limit.
    pub(super) attempts: u32,
    pub(super) first_delay: Duration,
    pub(super) max_delay: Duration,
}

/// The same as those of `netchan work` and of Python.
impl Default for Retries {
    fn default() -> Retries {
        let (first_delay, max_delay) = (Duration::from_millis(500), Duration::from_secs(30));
        Retries { attempts: DEFAULT_ATTEMPTS, first_delay, max_delay }
    }
}

impl Retries {
    /// The delay after so many failures; `None` if the job is dead then.
    pub(super) fn delay(&self, failures: u32, random: u64) -> Option<Duration> {
        let doubled = self.first_delay.saturating_mul(1 << failures.saturating_sub(1).min(31));
        let longest = doubled.saturating_add(doubled / 4).min(self.max_delay);
        // Jobs that have failed together are not to come back together, at the longest delay either.
        let jitter = longest / (5 * 256) * u32::from(random.to_le_bytes()[0]);
        (self.attempts == 0 || failures < self.attempts).then(|| (longest - jitter).max(self.first_delay))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_longest_and_are_spread() {
        let seconds = Duration::from_secs;
        let retries = Retries { attempts: 6, first_delay: seconds(4), max_delay: seconds(30) };
        let delays =
            |random| (1..9).map_while(|it| Some(retries.delay(it, random)?.as_secs())).collect::<Vec<_>>();
        assert_eq!([delays(255), delays(0)], [[4, 8, 16, 24, 24], [5, 10, 20, 30, 30]]);
        let endless = Retries { attempts: 0, first_delay: Duration::MAX, max_delay: Duration::MAX };
        assert_eq!(endless.delay(u32::MAX, 7), Some(Duration::MAX));
    }
}
