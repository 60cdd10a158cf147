//! Tells when `netchan load` has been working through a backlog for so long that rows may be taken for lost.

use std::time::{Duration, Instant};

/// The time until a notice, and between two.
const INTERVAL: Duration = Duration::from_secs(10);
/// So many records at once have piled up.
const MANY: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// Since when all transactions had [`MANY`] records, or the last notice.
    since: Option<Instant>,
    /// When the last one ended.
    last: Option<Instant>,
}

impl Backlog {
    /// Notes a transaction of so many `records`. Returns whether a notice is due.
    pub(super) fn is_notice_due(&mut self, records: usize, now: Instant) -> bool {
        if self.last.replace(now).is_some_and(|last| now - last >= INTERVAL) || records < MANY {
            self.since = None;
            return false;
        }
        let is_due = now - *self.since.get_or_insert(now) >= INTERVAL;
        self.since.take_if(|_| is_due).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_series_of_large_transactions_is_a_backlog() {
        let notices = |step: u64, records: &[usize]| {
            let (mut backlog, start) = (Backlog::default(), Instant::now());
            let times = (0..).map(|at| start + Duration::from_secs(at * step));
            records.iter().zip(times).filter(|(records, now)| backlog.is_notice_due(**records, *now)).count()
        };
        assert_eq!(notices(4, &[MANY; 8]), 2);
        assert_eq!(notices(4, &[MANY, MANY, MANY, 1, MANY, MANY, MANY]), 0);
        assert_eq!(notices(60, &[MANY; 8]), 0);
    }
}
