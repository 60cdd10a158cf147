//! The search for the node that serves a client now, among several that may (spec/27-takeover.md).
//!
//! Each candidate is asked on its own schedule, so that a frozen one holds up no other.
//!
//! ```text
//!   due --its time, or all before it have failed--> probed --it serves--> the end
//!    ^                                                |
//!    +------------------it fails----------------------+
//! ```

use std::task::Poll;
use std::time::Duration;

use netchan_proto::Instant;

use crate::error::Error;

/// The time that a probe runs alone before the next one begins too, and the pause before one that has failed is repeated. Less would
/// ask all candidates when the first is merely busy, and more would lengthen each takeover.
const PROBE_PAUSE: Duration = Duration::from_millis(250);
/// The time that probes are repeated without a back-off, which would add up to 5 s to a takeover.
const TAKEOVER_PATIENCE: Duration = Duration::from_secs(15);

/// The time to search after so many searches in a row have failed. The first one ends at once, so that the program learns why.
pub(crate) fn patience(failures: u32) -> Duration {
    if failures == 1 { TAKEOVER_PATIENCE } else { Duration::ZERO }
}

/// The candidates of one search, each with its probe `P` while that is under way.
#[derive(Debug)]
pub(crate) struct Race<P> {
    until: Instant,
    candidates: Vec<Candidate<P>>,
}

#[derive(Debug)]
struct Candidate<P> {
    running: Option<P>,
    /// The time of the next probe, unless one is under way.
    due: Instant,
    failure: Option<Error>,
}

impl<P> Race<P> {
    /// Earlier candidates have a head start.
    pub(crate) fn new(count: usize, patience: Duration, now: Instant) -> Race<P> {
        let candidate = |turn| Candidate { running: None, due: now.plus(PROBE_PAUSE * turn), failure: None };
        Race { until: now.plus(patience), candidates: (0u32..).take(count).map(candidate).collect() }
    }

    /// The result of the first probe that succeeds. `begin` makes the probe of the candidate with an index.
    ///
    /// # Errors
    /// The last error of each candidate, once all have failed and the patience is over.
    pub(crate) fn poll<T>(
        &mut self,
        now: Instant,
        mut begin: impl FnMut(usize) -> P,
        mut poll: impl FnMut(&mut P) -> Poll<Result<T, Error>>,
    ) -> Poll<Result<T, Vec<Error>>> {
        let mut have_failed = true;
        for (index, Candidate { running, due, failure }) in self.candidates.iter_mut().enumerate() {
            // A head start is of no use to those that have failed.
            if running.is_none() && (*due <= now || (have_failed && failure.is_none())) {
                *running = Some(begin(index));
            }
            match running.as_mut().map(&mut poll) {
                Some(Poll::Ready(Ok(found))) => return Poll::Ready(Ok(found)),
                Some(Poll::Ready(Err(error))) => {
                    (*running, *due, *failure) = (None, now.plus(PROBE_PAUSE), Some(error));
                }
                _ => {}
            }
            have_failed &= failure.is_some();
        }
        if have_failed && now >= self.until {
            return Poll::Ready(Err(self.candidates.drain(..).filter_map(|it| it.failure).collect()));
        }
        Poll::Pending
    }

    /// The time at which the next probe begins.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.candidates.iter().filter(|it| it.running.is_none()).map(|it| it.due).min()
    }
}
