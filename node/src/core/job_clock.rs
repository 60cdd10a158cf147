//! The times by which a node's jobs wait. Setting the system's clock changes none of them.

use std::cell::OnceCell;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::groups::{Moment, RestoredAt, Steady};
use netchan_proto::{Instant, Record, Timestamp};
use netchan_store::{Clock, Log};

#[derive(derive_more::Debug)]
pub(crate) struct JobClock {
    #[debug(skip)]
    clock: Arc<dyn Clock>,
    /// The node's start by the clock, and by [`steady`](Self::steady).
    started: Timestamp,
    started_steady: Timestamp,
}

impl JobClock {
    pub(crate) fn new(clock: &Arc<dyn Clock>) -> JobClock {
        JobClock { clock: Arc::clone(clock), started: clock.now(), started_steady: steady(&**clock) }
    }

    /// The time by the steady clock. Its origin means nothing, so it must not be stored or shown.
    pub(crate) fn steady(&self) -> Timestamp {
        steady(&*self.clock)
    }

    /// The [steady](Self::steady) time at which a job of this log is due. `None` if it is due now. May wait for the disk.
    pub(crate) fn due(&self, log: &Log, job: &Record) -> Option<Timestamp> {
        self.due_times(log)(job)
    }

    /// Like [`due`](Self::due), with one reading of the clocks for jobs that are all in the log already.
    pub(crate) fn due_times(&self, log: &Log) -> impl Fn(&Record) -> Option<Timestamp> {
        let reading = OnceCell::new();
        move |job: &Record| {
            let delay = job.headers().delay()?;
            let (age_of, now) = reading.get_or_init(|| (log.job_ages(), self.steady()));
            let left = delay.saturating_sub(age_of(job.timestamp));
            (!left.is_zero()).then(|| later(*now, left))
        }
    }

    /// The time that is stored with a group.
    pub(crate) fn moment(&self) -> Moment {
        let steady = self.clock.boot().zip(self.clock.steady()).map(|(boot, time)| Steady { boot, time });
        Moment { wall: self.clock.now(), steady }
    }

    /// The times with which a group is restored. Call it when it is `now`: the group's jobs would be early by any time in between.
    pub(crate) fn restored_at(&self, now: Instant) -> RestoredAt {
        let Moment { wall, steady } = self.moment();
        let uptime = self.steady().since(self.started_steady);
        // After a reboot only the clock tells how long the node was away, and it may have been set forward since.
        let wall = wall.min(later(self.started, uptime));
        RestoredAt { now, wall, steady, uptime, ..RestoredAt::default() }
    }
}

/// Without a steady clock, the clock is believed.
fn steady(clock: &dyn Clock) -> Timestamp {
    clock.steady().map_or_else(|| clock.now(), |time| later(Timestamp(0), time))
}

pub(crate) fn later(time: Timestamp, by: Duration) -> Timestamp {
    time.plus_nanos(i64::try_from(by.as_nanos()).unwrap_or(i64::MAX))
}
