//! When an export commits its cursor: after records were written, at most once per interval, and at the end.
//!
//! The output is written first, the position committed second. A process killed in between receives some records again, and
//! skips none.

use std::time::Duration;

use netchan::ChannelPositions;
use tokio::time::Instant;

/// The position to commit, and when.
#[derive(Clone, Debug)]
pub(super) struct CommitSchedule {
    every: Duration,
    due: Instant,
    /// After the last record of each channel that was written.
    written: ChannelPositions,
    committed: ChannelPositions,
    /// `written` has changed since [`is_due`](Self::is_due) was last called.
    is_fresh: bool,
}

impl CommitSchedule {
    /// Commits at most once per `every`.
    pub(super) fn new(every: Duration) -> CommitSchedule {
        let due = Instant::now() + every;
        let (written, committed) = Default::default();
        CommitSchedule { every, due, written, committed, is_fresh: false }
    }

    /// All records before these positions were written.
    pub(super) fn set_written(&mut self, positions: ChannelPositions) {
        self.is_fresh |= self.written != positions;
        self.written = positions;
    }

    /// When to commit again although nothing new was written: that finds out whether the cursor is still this receiver's.
    pub(super) fn due(&self) -> Instant {
        self.due
    }

    /// Whether something new is to be committed now.
    pub(super) fn is_due(&mut self) -> bool {
        std::mem::take(&mut self.is_fresh) && (self.every.is_zero() || Instant::now() >= self.due)
    }

    /// The positions to commit at the end, unless they are committed already.
    pub(super) fn uncommitted(&self) -> Option<&ChannelPositions> {
        (self.written != self.committed).then_some(&self.written)
    }

    /// Starts a commit, for which the reader must have all that was written. Returns the positions, also if they are committed already.
    pub(super) fn begin(&mut self) -> Option<ChannelPositions> {
        self.is_fresh = false;
        // With an interval of 0 each write is committed; while there is none, once a second is enough.
        self.due = Instant::now() + if self.every.is_zero() { Duration::from_secs(1) } else { self.every };
        (self.written != ChannelPositions::default()).then(|| self.written.clone())
    }

    /// The positions are committed.
    pub(super) fn set_committed(&mut self, positions: ChannelPositions) {
        self.committed = positions;
    }

    /// Forgets what was written: the cursor was moved elsewhere, and receiving continues from there.
    pub(super) fn reset(&mut self) {
        *self = CommitSchedule { due: self.due, ..CommitSchedule::new(self.every) };
    }
}

#[cfg(test)]
mod tests {
    use netchan::{Epoch, LogId, Offset, Position};

    use super::*;

    fn at(offset: u64) -> ChannelPositions {
        let position = Position { log: LogId([1; 16]), epoch: Epoch(1), offset: Offset(offset) };
        [("x".parse().unwrap(), position)].into_iter().collect()
    }

    #[test]
    fn only_written_records_are_committed_and_a_moved_cursor_forgets_them() {
        let mut schedule = CommitSchedule::new(Duration::ZERO);
        assert!(!schedule.is_due() && schedule.uncommitted().is_none() && schedule.begin().is_none());
        schedule.set_written(at(3));
        assert!(schedule.is_due() && !schedule.is_due());
        assert_eq!((schedule.uncommitted(), schedule.clone().begin()), (Some(&at(3)), Some(at(3))));
        schedule.set_committed(at(3));
        assert_eq!((schedule.uncommitted(), schedule.clone().begin()), (None, Some(at(3))));
        schedule.set_written(at(5));
        assert_eq!(schedule.uncommitted(), Some(&at(5)));
        schedule.reset();
        assert!(!schedule.is_due() && schedule.uncommitted().is_none());
    }

    #[test]
    fn commits_are_no_more_frequent_than_the_interval() {
        let mut schedule = CommitSchedule::new(Duration::from_secs(3600));
        schedule.set_written(at(3));
        assert!(!schedule.is_due());
        assert_eq!(schedule.uncommitted(), Some(&at(3)));
    }
}
