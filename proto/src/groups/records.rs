//! How a group goes through the records of its channel: which it has looked at, and which are left.

use std::ops::Range;

use super::job::{Job, State};
use super::keys::KeyQueues;
use super::open::Open;
use super::schedule::Schedule;
use super::{Group, UNSTORED};
use crate::limits::{MAX_GROUP_JOBS, MAX_GROUP_MEMORY, MAX_GROUP_RUNS, MAX_GROUP_WAITING};
use crate::types::{Instant, Offset};
use crate::wire::Assign;

/// Bytes for a job that is handed out or next in line, with its indexes.
const JOB_BYTES: usize = 320;

impl Group {
    /// The first record that is not finished. All before it are.
    #[must_use]
    pub fn position(&self) -> Offset {
        self.open.first().map_or(self.next(), Offset)
    }

    /// The end of what it has looked at. Nobody works on the records after it.
    #[must_use]
    pub fn next(&self) -> Offset {
        Offset(self.next.max(self.seen))
    }

    /// Whether all records before `end` are finished, and nothing else is open.
    #[must_use]
    pub fn is_finished(&self, end: Offset) -> bool {
        self.open.is_empty() && self.unstored == 0 && self.next() >= end
    }

    /// Whether the record is finished: done, or dead and moved away.
    #[must_use]
    pub fn has_finished(&self, record: Offset) -> bool {
        record < self.next() && self.open.get(record.0).is_none()
    }

    /// The records before [`next`](Self::next) that are not finished, in ascending order. Each run says whether a worker has put it off
    /// until after `now`.
    #[doc(hidden)]
    pub fn unfinished(&self, now: Instant) -> impl Iterator<Item = (Range<u64>, bool)> {
        self.open.runs().map(move |(range, open)| (range, open.loss.is_none() && open.until > Some(now)))
    }

    /// By key: the next record whose key [`add`](Self::add) needs, if there is room for more.
    #[must_use]
    pub fn wants_keys(&self) -> Option<Offset> {
        (self.assign == Assign::ByKey && !self.is_full()).then_some(Offset(self.next))
    }

    /// By key: adds the records up to `end`, in ascending order, with the hashes of their keys. Records that are missing do not
    /// exist.
    pub fn add(&mut self, records: impl IntoIterator<Item = (Offset, Option<u64>)>, end: Offset) {
        for (Offset(offset), key) in records {
            if offset < self.next || offset >= end.0 {
                continue; // finished before the restart, or looked at
            }
            self.open.remove(self.next..offset);
            self.look_at(offset, key);
        }
        if self.next < end.0 {
            self.open.remove(self.next..end.0);
            self.go_to(end.0);
        }
    }

    /// The log was rolled back to `end`: the records from there on are new.
    pub fn roll_back(&mut self, end: Offset) {
        self.forget(end.0..UNSTORED, &[]);
        (self.next, self.seen) = (self.next.min(end.0), self.seen.min(end.0));
    }

    /// The records before `first` are gone. Returns the first of them that nobody has finished, or works on.
    pub fn skip_to(&mut self, first: Offset) -> Option<Offset> {
        let is_held = |job: &Job| matches!(job.state, State::Held { .. });
        let held = self.jobs_in(..first.0).into_iter().filter(|(_, job)| is_held(job));
        let held: Vec<u64> = held.map(|(number, _)| number).collect();
        let open =
            self.open.runs().flat_map(|(range, _)| range).find(|number| held.binary_search(number).is_err());
        let from = open.map_or(self.next(), Offset);
        self.forget(0..first.0, &held);
        self.go_to(self.next.max(first.0));
        (from < first).then_some(from)
    }

    /// Counts these records as finished, but for the jobs that are `kept`, which are in ascending order.
    fn forget(&mut self, records: Range<u64>, kept: &[u64]) {
        self.keys.remove_behind(&records);
        for (number, key) in self.schedule.remove(&records) {
            self.advance_key(number, key);
        }
        let gone =
            self.jobs_in(records.clone()).into_keys().filter(|number| kept.binary_search(number).is_err());
        gone.for_each(|number| self.finish(number));
        self.open.remove(records);
        kept.iter().for_each(|number| self.note(*number));
    }

    fn memory(&self) -> usize {
        (self.jobs.len() - self.unstored) * JOB_BYTES + self.keys.memory() + self.schedule.memory()
    }

    /// The share of its limits for unfinished jobs that it uses. At 100 it takes no new jobs until some are finished.
    #[must_use]
    pub fn fill_percent(&self) -> usize {
        (self.memory() / (MAX_GROUP_MEMORY / 100)).max(self.open.run_count() * 100 / MAX_GROUP_RUNS)
    }

    /// Returns true if the group looks at no further records for now.
    pub(super) fn is_full(&self) -> bool {
        // Keys far ahead are read twice, so that is done only for a worker that would be idle.
        let has_enough_keys =
            || self.open.len() >= MAX_GROUP_WAITING as u64 && !self.workers.has_spare_room();
        self.has_enough_jobs()
            || self.memory() >= MAX_GROUP_MEMORY
            || (self.open.run_count() >= MAX_GROUP_RUNS && self.next >= self.seen)
            || (self.assign == Assign::ByKey && has_enough_keys())
    }

    /// Returns true if as many jobs are ready or held as may be.
    pub(super) fn has_enough_jobs(&self) -> bool {
        let limit = if self.assign == Assign::Any { MAX_GROUP_JOBS } else { MAX_GROUP_WAITING };
        self.jobs.len().saturating_sub(self.unstored + self.delayed.len()) >= limit
    }

    /// Looks at a record, and at none before it any more. It becomes a job if it is open.
    pub(super) fn look_at(&mut self, offset: u64, key: Option<u64>) {
        let open = self.open_at(offset);
        self.go_to(offset + 1);
        if let Some(job) = self.jobs.get_mut(&offset) {
            // Its worker came back before. Earlier jobs with its key are finished, or it would not have got it.
            job.key = key;
            if let Some(key) = key.filter(|_| self.assign == Assign::ByKey) {
                self.keys.push(key, offset);
                // Its attempt has failed meanwhile, and it was made ready for another worker than that of its key.
                if job.state == State::Ready {
                    self.workers.remove_ready(offset);
                    self.set_ready(offset);
                }
            }
        } else if let Some(open) = open {
            self.insert(offset, key, open);
        }
    }

    /// Looks at the next record for a worker that gets it at once. `None`: it is to be handed out later.
    pub(super) fn look_at_next(&mut self, now: Instant) -> Option<u64> {
        let offset = self.next;
        let open = self.open_at(offset)?;
        if open.until.is_some_and(|until| until > now) || self.jobs.contains_key(&offset) {
            self.look_at(offset, None);
            return None;
        }
        self.go_to(offset + 1);
        self.jobs.insert(offset, Job::new(None, open));
        Some(offset)
    }

    /// Looks at all records again that are not finished.
    pub(super) fn look_again(&mut self) {
        self.seen = self.next().0;
        self.jobs.clear();
        (self.keys, self.schedule) = (KeyQueues::default(), Schedule::default());
        self.fences.clear();
        self.delayed.clear();
        self.dead.clear();
        self.workers.take_all_ready();
        self.go_to(self.position().0);
    }

    /// What is known of a record that a worker got before the group was restored, if it was not looked at since.
    pub(super) fn unseen(&self, offset: u64) -> Option<Open> {
        if offset >= self.next && offset < self.seen { self.open.get(offset) } else { None }
    }

    /// What is known of a record that was not looked at; `None` if it is finished.
    fn open_at(&self, offset: u64) -> Option<Open> {
        if offset < self.seen { self.open.get(offset) } else { Some(Open::default()) }
    }

    /// The next record is at `offset`, or after it if that one is finished.
    pub(super) fn go_to(&mut self, offset: u64) {
        let open = (offset < self.seen).then(|| self.open.first_from(offset).unwrap_or(self.seen));
        self.next = open.unwrap_or(offset);
    }
}
