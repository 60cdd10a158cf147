//! Jobs that are due later.
//!
//! The owner of a group finds the time in the record, when it reads the job for a worker. So the schedule is not stored: it is found
//! again after a restart.
//!
//! Its times are those of a steady clock with any origin. Unlike an [`Instant`], that goes on while the machine sleeps.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::{Group, UNSTORED, WorkerId};
use crate::types::{Instant, Timestamp};

/// Bytes for a job, with the slack of the set.
const JOB_BYTES: usize = 64;
/// The longest time between two looks at the steady clock, since the machine may sleep meanwhile.
const CLOCK_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The time, number and key of each.
    jobs: BTreeSet<(Timestamp, u64, Option<u64>)>,
    /// The time at which `is_due` is to be set.
    pub(super) deadline: Option<Instant>,
    /// [`Group::release_due`] may find a job.
    pub(super) is_due: bool,
}

impl Schedule {
    /// The estimated memory in use, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.jobs.len() * JOB_BYTES
    }

    pub(super) fn len(&self) -> usize {
        self.jobs.len()
    }

    /// Removes these jobs, and returns their numbers and keys.
    pub(super) fn remove(&mut self, numbers: &Range<u64>) -> Vec<(u64, Option<u64>)> {
        let jobs = self.jobs.iter().map(|(_, number, key)| (*number, *key));
        let gone = jobs.filter(|(number, _)| numbers.contains(number)).collect();
        self.jobs.retain(|(_, number, _)| !numbers.contains(number));
        gone
    }

    fn set_timer(&mut self, now: Instant, steady: Timestamp) {
        let wait = self.jobs.first().map(|(due, ..)| due.since(steady).min(CLOCK_INTERVAL));
        self.is_due = wait == Some(Duration::ZERO);
        self.deadline = wait.filter(|_| !self.is_due).map(|wait| now.plus(wait));
    }
}

impl Group {
    /// The number of jobs that are [postponed](Self::postpone).
    #[doc(hidden)]
    #[must_use]
    pub fn postponed(&self) -> usize {
        self.schedule.len()
    }

    /// A record that `worker` has [taken](Self::take) is not sent to it, since it is `due` later. `steady` is the time by the same clock.
    pub fn postpone(
        &mut self,
        worker: WorkerId,
        number: u64,
        due: Timestamp,
        now: Instant,
        steady: Timestamp,
    ) {
        if number >= UNSTORED || !self.holds(worker, number) {
            return;
        }
        self.undo_attempt(number);
        if let Some(job) = self.jobs.remove(&number) {
            self.open.set(number..number + 1, job.open());
            self.schedule.jobs.insert((due, number, job.key));
            self.schedule.set_timer(now, steady);
        }
    }

    /// Makes the [postponed](Self::postpone) jobs ready whose time has come. Call it before [`take`](Self::take).
    pub fn release_due(&mut self, now: Instant, steady: Timestamp) {
        while let Some((due, number, key)) = self.schedule.jobs.first().copied()
            && due <= steady
            && !self.has_enough_jobs()
        {
            self.schedule.jobs.pop_first();
            self.bring_up(number, key);
        }
        self.schedule.set_timer(now, steady);
    }
}
