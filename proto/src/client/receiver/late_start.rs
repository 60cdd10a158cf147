//! The start of a receiver that had to wait for the sender: records sent during the wait are received.
//!
//! A start that depends on when the sender is asked ("new records", "ten minutes ago") counts from when the wait began. That
//! moment is found by the sender's clock alone, so the clocks of the two machines may differ.

use std::time::Duration;

use super::Receiver;
use crate::client::reconnect::Reconnect;
use crate::wire::Seek;
use crate::{Start, Timestamp};

/// A cursor that is created after a wait begins this much earlier: the sender finds its position some time after the wait was
/// measured.
const ALLOWANCE: Duration = Duration::from_secs(1);

/// The age of `start` when it is resolved. `None` if that does not matter.
fn duration_of(start: &Start) -> Option<Duration> {
    match start {
        Start::Latest => Some(Duration::ZERO),
        Start::Ago(ago) => Some(*ago),
        _ => None,
    }
}

impl Reconnect {
    /// Where to create a cursor that should have been created at `start` when the wait began.
    #[doc(hidden)]
    pub fn start_before_wait(&self, start: Start) -> Start {
        match (duration_of(&start), self.waited()) {
            (Some(before), Some(waited)) => {
                Start::Ago(before.saturating_add(waited).saturating_add(ALLOWANCE))
            }
            _ => start,
        }
    }
}

impl Receiver {
    /// Notes before OPEN whether `start` had to wait.
    pub(super) fn note_wait(&mut self, start: Start, reconnect: &Reconnect) {
        self.before_wait = reconnect.waited().and(duration_of(&start));
    }

    /// After OPENED: if the start had to wait, seeks it as of when the wait began. `clock` was the sender's time in between.
    pub(super) fn seek_start_of_wait(&mut self, clock: Timestamp, reconnect: &mut Reconnect) {
        let (Some(before), Some(waited)) = (self.before_wait.take(), reconnect.waited()) else { return };
        let nanos = i64::try_from(before.saturating_add(waited).as_nanos()).unwrap_or(i64::MAX);
        let start = Start::Time(clock.plus_nanos(nanos.saturating_neg()));
        self.reset_to(start);
        // If the sender's clock is set back, later records have earlier times, and are wanted.
        self.start_time = Timestamp::MIN;
        if let (Some(stream), Some(seek_id), Some(connection)) =
            (self.stream, self.pending_seek, reconnect.connection())
        {
            connection.seek(stream.id, &Seek { seek_id, start });
        }
    }
}
