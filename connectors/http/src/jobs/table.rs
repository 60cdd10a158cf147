//! The jobs that clients have, by their receipts.
//!
//! A receipt is the number of one hand-out, and a hash of that number and the channel under a secret of this table. So no receipt of
//! another channel, or from before a restart, can be taken for one of its own.
//!
//! The table is in memory only. A job counts as done when the node has stored its answer, so after a crash all others run again.
//! By key, the node stores the length of the longest lease, and waits that long first.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use netchan::ChannelName;
use tokio::time::Instant;

use crate::limits::{JOB_MEMORY, MAX_OPEN_JOBS};

/// The reason why a receipt has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stale {
    /// Its job was answered before.
    Repeated,
    /// An earlier answer is not stored yet.
    Pending,
    /// Its job was taken away.
    Lost,
    Unknown,
}

/// The number of a hand-out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Id(u64);

/// The further jobs that a table can take.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    pub(super) jobs: usize,
    pub(super) bytes: usize,
}

#[derive(Debug)]
struct Open<J> {
    /// `None` while its answer is being stored.
    job: Option<J>,
    bytes: usize,
    lease: Duration,
    since: Instant,
}

#[derive(Debug)]
pub(super) struct Table<J> {
    secret: RandomState,
    last: Id,
    open: HashMap<Id, Open<J>>,
    bytes: usize,
    /// The hand-outs after `forgotten` that have ended without an answer. All others that have ended were answered.
    lost: BTreeSet<Id>,
    forgotten: Id,
}

impl<J> Default for Table<J> {
    fn default() -> Table<J> {
        Table {
            secret: RandomState::new(),
            last: Id::default(),
            open: HashMap::new(),
            bytes: 0,
            lost: BTreeSet::new(),
            forgotten: Id::default(),
        }
    }
}

impl<J> Table<J> {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// `None` if it is full.
    pub(super) fn room(&self) -> Option<Room> {
        let jobs = MAX_OPEN_JOBS.saturating_sub(self.open.len());
        let bytes = JOB_MEMORY.saturating_sub(self.bytes);
        (jobs > 0 && bytes > 0).then_some(Room { jobs, bytes })
    }

    /// Begins the lease of a job, and returns its receipt.
    pub(super) fn insert(&mut self, channel: &ChannelName, job: J, bytes: usize, lease: Duration) -> String {
        self.last.0 += 1;
        self.bytes += bytes;
        self.open.insert(self.last, Open { job: Some(job), bytes, lease, since: Instant::now() });
        self.receipt(channel, self.last)
    }

    fn receipt(&self, channel: &ChannelName, id: Id) -> String {
        format!("{:x}-{:016x}", id.0, self.secret.hash_one((channel.base().as_str(), id)))
    }

    pub(super) fn find(&self, channel: &ChannelName, receipt: &str) -> Result<(Id, &J), Stale> {
        let id = receipt.split_once('-').and_then(|(id, _)| u64::from_str_radix(id, 16).ok()).map(Id);
        let id = id.filter(|id| self.receipt(channel, *id) == receipt).ok_or(Stale::Unknown)?;
        match self.open.get(&id) {
            Some(open) => Ok((id, open.job.as_ref().ok_or(Stale::Pending)?)),
            None if id <= self.forgotten => Err(Stale::Unknown),
            None if self.lost.contains(&id) => Err(Stale::Lost),
            None => Err(Stale::Repeated),
        }
    }

    /// Begins a lease again, and returns its job and its length. A new length also holds for later renewals.
    pub(super) fn renew(&mut self, id: Id, lease: Option<Duration>) -> Option<(&J, Duration)> {
        let open = self.open.get_mut(&id)?;
        open.lease = lease.unwrap_or(open.lease);
        open.since = Instant::now();
        Some((open.job.as_ref()?, open.lease))
    }

    /// Like [`lose`](Self::lose), and returns the rest of the job's lease too.
    pub(super) fn take_back(&mut self, id: Id) -> Option<(J, Duration)> {
        let left = self.open.get(&id).map(|open| open.lease.saturating_sub(open.since.elapsed()))?;
        Some((self.lose(id)?, left))
    }

    /// Takes a job out for its answer. Its receipt is pending until [`remove`](Self::remove) or [`lose`](Self::lose).
    pub(super) fn begin_answer(&mut self, id: Id) -> Option<J> {
        self.open.get_mut(&id)?.job.take()
    }

    pub(super) fn remove(&mut self, id: Id) -> Option<J> {
        let open = self.open.remove(&id)?;
        self.bytes -= open.bytes;
        open.job
    }

    /// Notes that no answer has taken effect, and returns the job if it was still open.
    pub(super) fn lose(&mut self, id: Id) -> Option<J> {
        self.lost.insert(id);
        if self.lost.len() > MAX_OPEN_JOBS {
            self.forgotten = self.forgotten.max(self.lost.pop_first().unwrap_or_default());
        }
        self.remove(id)
    }

    /// Takes out the jobs whose leases have been over for their `grace`.
    pub(super) fn lose_expired(&mut self, grace: impl Fn(&J) -> Duration) -> Vec<J> {
        let now = Instant::now();
        self.lose_if(|job, until| until + grace(job) <= now).into_iter().map(|(job, _)| job).collect()
    }

    /// Takes out all jobs, each with the rest of its lease.
    pub(super) fn lose_all(&mut self) -> Vec<(J, Duration)> {
        self.lose_if(|_, _| true)
    }

    fn lose_if(&mut self, is_lost: impl Fn(&J, Instant) -> bool) -> Vec<(J, Duration)> {
        let is_lost =
            |open: &Open<J>| open.job.as_ref().is_some_and(|job| is_lost(job, open.since + open.lease));
        let ids: Vec<Id> = self.open.iter().filter(|(_, open)| is_lost(open)).map(|(id, _)| *id).collect();
        ids.into_iter().filter_map(|id| self.take_back(id)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(30);

    // NC-HTP-056
    #[test]
    fn the_table_is_full_at_its_number_of_jobs_or_of_bytes() {
        let (mut table, channel) = (Table::default(), ChannelName::new("a").unwrap());
        for (count, bytes) in [(65_536, 1), (8, 16 << 20)] {
            for _ in 0..count {
                assert!(table.room().is_some());
                table.insert(&channel, (), bytes, LEASE);
            }
            assert!(table.room().is_none());
            assert_eq!(table.lose_all().len(), count);
        }
    }

    // NC-HTP-053
    #[test]
    fn a_receipt_is_pending_until_its_answer_is_stored_or_has_failed() {
        let (mut table, channel) = (Table::default(), ChannelName::new("a").unwrap());
        for outcome in [Stale::Repeated, Stale::Lost] {
            let receipt = table.insert(&channel, (), 1, Duration::ZERO);
            table.begin_answer(table.last).unwrap();
            assert!(table.lose_all().is_empty());
            assert_eq!(table.find(&channel, &receipt), Err(Stale::Pending));
            if outcome == Stale::Lost {
                table.lose(table.last)
            } else {
                table.remove(table.last)
            };
            assert_eq!(table.find(&channel, &receipt), Err(outcome));
        }
    }

    #[test]
    fn a_lost_job_is_never_reported_as_answered_however_many_were_lost_since() {
        let (mut table, channel) = (Table::default(), ChannelName::new("a").unwrap());
        let [kept, first] = [LEASE * 1000, Duration::ZERO].map(|lease| table.insert(&channel, (), 1, lease));
        table.lose_expired(|()| Duration::ZERO);
        assert_eq!(table.find(&channel, &first), Err(Stale::Lost));
        for _ in 0..10 * MAX_OPEN_JOBS {
            table.insert(&channel, (), 1, LEASE);
            table.lose(table.last);
        }
        assert_eq!(table.lost.len(), MAX_OPEN_JOBS);
        assert_eq!(table.find(&channel, &first), Err(Stale::Unknown));
        assert!(table.find(&channel, &kept).is_ok());
    }
}
