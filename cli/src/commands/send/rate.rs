//! Keeps to the number of records a second that `--rate` allows.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// A delay for `--rate` that is not worth a sleep.
const MIN_SLEEP: Duration = Duration::from_millis(1);
/// A sender this late is not made to catch up with `--rate`.
const MAX_LATE: Duration = Duration::from_millis(50);

/// The limit of `--rate`.
pub(super) struct RateLimit {
    start: Instant,
    per_second: u64,
}

impl RateLimit {
    pub(super) fn new(per_second: u64) -> RateLimit {
        RateLimit { start: Instant::now(), per_second }
    }

    /// Waits until the record after the first `sent` may be sent. Time that was lost for want of input is not made up for.
    pub(super) async fn wait(&mut self, sent: u64) {
        let due = u128::from(sent) * 1_000_000_000 / u128::from(self.per_second);
        let due = Duration::from_nanos(u64::try_from(due).unwrap_or(u64::MAX));
        let elapsed = self.start.elapsed();
        if due > elapsed + MIN_SLEEP {
            sleep(due - elapsed).await;
        } else if elapsed > due + MAX_LATE {
            self.start += elapsed - due;
        }
    }
}
