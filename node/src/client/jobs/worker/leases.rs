//! The worker's own view of its leases: it renews them, and tells the program of a job that it may no longer hold.
//!
//! A node that has given a job to another worker may be unable to say so. So the worker asks with a probe, which the node answers after
//! all earlier messages, and counts its jobs as lost when no probe of the last [`contact_time`] is answered.

use std::sync::atomic::Ordering;
use std::task::{Poll, Waker};
use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::groups::message::JobMessage;
use netchan_proto::groups::{MessageFlow, PROBE, UNSTORED, contact_time};
use netchan_proto::limits::RETURN_TIME;
use netchan_proto::wire::{Assign, Work};

use super::keep::JobKeep;
use super::{Answer, Attempt, State, WorkQueue, wake};
use crate::wake::lock;

/// Renewals and probes within a lease, or within the contact time if that is shorter.
const TICKS: u32 = 5;

/// A job that the program works on. Dropped, it wakes the tasks that wait for its loss.
#[derive(Debug)]
pub(super) struct Lease {
    pub(super) job: Attempt,
    /// The first tick after it was taken or renewed. The program's side has no clock.
    since: Option<Instant>,
    /// The program is told to stop. An answer is still sent, since the node may accept it.
    pub(super) is_lost: bool,
    pub(super) keep: JobKeep,
    watchers: Vec<Waker>,
}

impl Lease {
    pub(super) fn new(job: Attempt) -> Lease {
        Lease { job, since: None, is_lost: false, keep: JobKeep::default(), watchers: Vec::new() }
    }

    pub(super) fn set_lost(&mut self) {
        self.is_lost = true;
        self.keep.reply(false);
        self.watchers.drain(..).for_each(Waker::wake);
    }

    fn renew(&mut self) -> JobMessage {
        self.since = None;
        // A call in memory is forgotten when its caller gives up, which is no reason to stop half way.
        JobMessage::Working(self.job.number, if self.job.number < UNSTORED { self.job.attempt } else { 0 })
    }

    fn age(&self, now: Instant) -> Duration {
        self.since.map_or(Duration::ZERO, |since| now.since(since))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.set_lost();
    }
}

/// The jobs that the program has not taken. By key, those that may have been under way for long are checked first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Arrivals {
    #[default]
    Valid,
    Doubtful,
    /// All were named before the probe that is under way.
    Named,
}

/// The contact to the node.
#[derive(Debug, Default)]
pub(super) struct Contact {
    /// The node has had the stream at this time or later.
    confirmed: Option<Instant>,
    /// The time at which the probe was sent that is under way.
    probe: Option<Instant>,
    arrivals: Arrivals,
    tick_at: Option<Instant>,
    pub(super) deadline: Option<Instant>,
}

impl Contact {
    /// Returns true if the program may begin the jobs that wait.
    pub(super) fn may_begin(&self) -> bool {
        self.arrivals == Arrivals::Valid
    }

    pub(super) fn on_job(&mut self, work: &Work, now: Instant) {
        if work.assign != Assign::ByKey {
            self.confirmed = Some(now);
        } else if self.is_old(work, now) || !self.may_begin() {
            self.arrivals = Arrivals::Doubtful;
        }
    }

    /// The node has answered the probe. Returns true if the program may begin jobs again.
    pub(super) fn on_reply(&mut self, work: &Work, now: Instant) -> bool {
        self.confirmed = self.confirmed.max(self.probe.take());
        if self.arrivals != Arrivals::Named {
            return false;
        }
        self.arrivals = if self.is_old(work, now) { Arrivals::Doubtful } else { Arrivals::Valid };
        self.may_begin()
    }

    pub(super) fn on_stream_lost(&mut self) {
        self.probe = None;
        if self.arrivals == Arrivals::Named {
            self.arrivals = Arrivals::Doubtful;
        }
    }

    fn age(&self, now: Instant) -> Duration {
        self.confirmed.map_or(Duration::MAX, |confirmed| now.since(confirmed))
    }

    /// Returns true if a job by key that begins now might be stopped before the next probe is answered.
    fn is_old(&self, work: &Work, now: Instant) -> bool {
        work.assign == Assign::ByKey && self.age(now) >= contact_time(work.assign, work.lease) / 2
    }
}

impl State {
    /// Finds the jobs that are lost. With a stream, it sends a probe when one is due, and if it `renews`, keeps the leases.
    pub(super) fn keep_leases(
        &mut self,
        mut flow: Option<&mut MessageFlow>,
        work: &Work,
        renews: bool,
        now: Instant,
    ) {
        let contact = &mut self.contact;
        if contact.may_begin() && contact.is_old(work, now) {
            contact.arrivals = Arrivals::Doubtful;
        }
        if self.taken.is_empty() && self.jobs.is_empty() {
            (contact.tick_at, contact.deadline) = (None, None);
            return;
        }
        let limit = contact_time(work.assign, work.lease);
        let tick = (limit.min(work.lease) / TICKS).max(Duration::from_millis(1));
        if contact.tick_at.take_if(|at| *at <= now).is_some() {
            for lease in self.taken.values_mut() {
                if let Some(flow) = flow.as_mut().filter(|_| renews) {
                    flow.push(&lease.renew());
                }
                lease.since.get_or_insert(now);
                if lease.age(now) >= work.lease.max(RETURN_TIME) {
                    lease.set_lost();
                }
            }
        }
        let left = limit.saturating_sub(contact.age(now));
        if left.is_zero() {
            self.taken.values_mut().for_each(Lease::set_lost);
        }
        let tick_at = *contact.tick_at.get_or_insert(now.plus(tick));
        contact.deadline = Some(if left.is_zero() { tick_at } else { tick_at.min(now.plus(left)) });

        let is_due = contact.age(now) >= tick / 2 || !contact.may_begin();
        // A probe after the end of a lease would tell the node that a program is well that may hang.
        let is_kept = |lease: &Lease| lease.age(now) + 2 * tick < work.lease;
        if let Some(flow) = flow.filter(|_| is_due && contact.probe.is_none())
            && (!self.jobs.is_empty() || self.taken.values().any(is_kept))
        {
            self.send_probe(flow, now);
        }
    }

    fn send_probe(&mut self, flow: &mut MessageFlow, now: Instant) {
        if !self.contact.may_begin() {
            self.contact.arrivals = Arrivals::Named;
            for job in &self.jobs {
                flow.push(&JobMessage::Working(job.record.offset.0, job.attempt));
                if job.is_told {
                    flow.push(&JobMessage::Waiting(job.record.offset.0));
                }
            }
        }
        let probe = Answer::new(JobMessage::Returned(PROBE, 0), None, None);
        flow.push(&probe.message);
        self.unsettled.push_back(probe);
        self.contact.probe = Some(now);
    }
}

impl WorkQueue {
    /// Tells the node that the worker still works on the job that was taken with this `id`.
    pub fn still_working(&self, id: u64) {
        let mut state = lock(&self.state);
        if let Some(message) = state.taken.get_mut(&id).map(Lease::renew).filter(|_| state.is_connected) {
            state.answers.push_back(Answer::new(message, None, None));
            wake(state.driver.take());
        }
    }

    /// Has the leases of all jobs renewed from now on, until they are answered.
    pub(crate) fn renew_leases(&self) {
        // A store for each job would take the cache line from the other threads.
        if !self.renews.load(Ordering::Relaxed) {
            self.renews.store(true, Ordering::Relaxed);
        }
    }

    /// Ready when the job that was taken with this `id` is lost, or answered.
    pub(crate) fn poll_lost(&self, id: u64, waker: Option<&Waker>) -> Poll<()> {
        let mut state = lock(&self.state);
        let Some(lease) = state.taken.get_mut(&id).filter(|lease| !lease.is_lost) else {
            return Poll::Ready(());
        };
        let waker = waker.filter(|waker| !lease.watchers.iter().any(|other| other.will_wake(waker)));
        lease.watchers.extend(waker.cloned());
        Poll::Pending
    }

    /// Finds the jobs that are lost while there is no stream. Returns when to do so again.
    pub(crate) fn check_leases(&self, work: &Work, now: Instant) -> Option<Instant> {
        let mut state = lock(&self.state);
        state.keep_leases(None, work, false, now);
        state.contact.deadline
    }
}
