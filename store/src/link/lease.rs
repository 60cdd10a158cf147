//! The time until which no follower can have taken over from an owner in safe mode.
//!
//! A follower waits for the takeover time after it has seen the owner's last entry, which cannot be before that was sent. The role alone
//! does not say as much: after a pause of the process, other threads may run before the bucket's thread has changed it.

use std::sync::Arc;
use std::time::Duration;

use crate::Clock;

/// A lease ends sooner by this part of the takeover time, since the clocks of two machines do not run at quite the same rate.
const MARGIN_PART: u32 = 100;

pub(crate) struct Lease {
    clock: Arc<dyn Clock>,
    /// The time before the entry that is on its way was first sent.
    sent_at: Option<Duration>,
    end: Duration,
}

impl Lease {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Lease {
        Lease { clock, sent_at: None, end: Duration::ZERO }
    }

    /// The time by a clock that goes on while the machine sleeps.
    pub(crate) fn now(&self) -> Duration {
        let wall = || Duration::from_nanos(self.clock.now().0.max(0).cast_unsigned());
        self.clock.steady().unwrap_or_else(wall)
    }

    pub(crate) fn covers(&self, time: Duration) -> bool {
        time < self.end
    }

    /// Notes whether an entry is on its way. Call it before that is sent.
    pub(crate) fn set_sending(&mut self, is_sending: bool) {
        self.sent_at = is_sending.then(|| self.sent_at.unwrap_or_else(|| self.now()));
    }

    /// Notes that the bucket has that entry.
    pub(crate) fn renew(&mut self, takeover: Duration) {
        if let Some(sent_at) = self.sent_at.take() {
            self.end = sent_at + takeover - takeover / MARGIN_PART;
        }
    }
}
