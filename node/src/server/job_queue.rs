//! The blocking jobs of one served connection, and their results.
//!
//! Limits how many run at once. Every job has a result: one that is dropped or panics gives [`JobResult::NotDone`].

use std::collections::VecDeque;
use std::sync::Arc;

use netchan_proto::wire::StreamId;

use super::job_result::JobResult;
use crate::core::budget::{Budget, Waiter};
use crate::job::Job;
use crate::wake::{DriverWaker, Mailbox};

/// Jobs of one connection that run at the same time; the others wait here.
const MAX_JOBS: usize = 4;

/// The result of a job, and the stream it is for.
#[derive(Debug)]
pub(super) struct Completion {
    pub(super) stream: StreamId,
    pub(super) result: JobResult,
}

/// The jobs of one connection.
#[derive(Debug)]
pub(super) struct JobQueue {
    completions: Arc<Mailbox<Completion>>,
    waiting: VecDeque<WaitingJob>,
    running: usize,
}

#[derive(Debug)]
struct WaitingJob {
    stream: StreamId,
    job: Job,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Usual,
    /// It applies a filter. Only some of a node's jobs may do so at once, or slow filters would hold up everything else.
    Filters,
    /// It has almost nothing to say to the peer, and runs also if that reads nothing.
    Quiet,
}

impl JobQueue {
    pub(super) fn new(driver: &Arc<DriverWaker>) -> JobQueue {
        JobQueue { completions: Arc::new(Mailbox::new(driver)), waiting: VecDeque::new(), running: 0 }
    }

    /// Queues a job for `stream`. The streams limit how many they queue.
    pub(super) fn push(&mut self, stream: StreamId, work: impl FnOnce() -> JobResult + Send + 'static) {
        self.queue(stream, Kind::Usual, JobResult::NotDone, work);
    }

    /// Queues a job that applies a filter.
    pub(super) fn push_filtering(
        &mut self,
        stream: StreamId,
        work: impl FnOnce() -> JobResult + Send + 'static,
    ) {
        self.queue(stream, Kind::Filters, JobResult::NotDone, work);
    }

    /// Queues a job that has almost nothing to say to the peer.
    pub(super) fn push_quiet(&mut self, stream: StreamId, work: impl FnOnce() -> JobResult + Send + 'static) {
        self.queue(stream, Kind::Quiet, JobResult::NotDone, work);
    }

    /// Queues a job for several streams. `undone` is its result if it does not run.
    pub(super) fn push_shared(
        &mut self,
        undone: JobResult,
        work: impl FnOnce() -> JobResult + Send + 'static,
    ) {
        self.queue(StreamId::CONNECTION, Kind::Usual, undone, work);
    }

    fn queue(
        &mut self,
        stream: StreamId,
        kind: Kind,
        undone: JobResult,
        work: impl FnOnce() -> JobResult + Send + 'static,
    ) {
        let completions = Arc::clone(&self.completions);
        let outcome = Outcome { completions, stream, result: undone };
        let job = Job::new(move || outcome.complete(work()));
        self.waiting.push_back(WaitingJob { stream, job, kind });
    }

    /// Drops the jobs of `stream` that have not begun. Otherwise a peer that opens and closes streams could fill the queue
    /// faster than the disk empties it.
    pub(super) fn forget(&mut self, stream: StreamId) {
        let before = self.waiting.len();
        self.waiting.retain(|waiting| waiting.stream != stream);
        // A dropped job posts a completion too, which counts as that of a running one.
        self.running += before - self.waiting.len();
    }

    /// The next job to run, if the node's budget has room for it; otherwise `waiter` is woken when it has. `is_full`: the peer does not
    /// read what it was told, so that no job may tell it more.
    pub(super) fn take_job(&mut self, is_full: bool, budget: &Budget, waiter: &Arc<Waiter>) -> Option<Job> {
        if self.running >= MAX_JOBS || self.waiting.is_empty() {
            return None;
        }
        // Without a permit to filter, a later job that does not filter goes first.
        let mut filter_permit = None;
        let index = self.waiting.iter().position(|waiting| match waiting.kind {
            Kind::Quiet => true,
            _ if is_full => false,
            Kind::Usual => true,
            Kind::Filters => {
                filter_permit = filter_permit.take().or_else(|| budget.take_filter_job(waiter));
                filter_permit.is_some()
            }
        })?;
        let filter_permit = filter_permit.filter(|_| self.waiting[index].kind == Kind::Filters);
        let permit = budget.take_job(waiter)?;
        let WaitingJob { job, .. } = self.waiting.remove(index)?;
        self.running += 1;
        Some(Job::new(move || {
            job.run();
            drop((permit, filter_permit));
        }))
    }

    /// Number of jobs that wait or run.
    pub(super) fn len(&self) -> usize {
        self.running + self.waiting.len()
    }

    /// Whether a job waits or runs.
    pub(super) fn is_busy(&self) -> bool {
        self.len() > 0
    }

    /// Takes the oldest completion.
    pub(super) fn take_completion(&mut self) -> Option<Completion> {
        self.completions.take().inspect(|_| self.running = self.running.saturating_sub(1))
    }
}

/// Posts its result when it is dropped, so that a job that is dropped or panics has one too.
struct Outcome {
    completions: Arc<Mailbox<Completion>>,
    stream: StreamId,
    result: JobResult,
}

impl Outcome {
    fn complete(mut self, result: JobResult) {
        self.result = result;
    }
}

impl Drop for Outcome {
    fn drop(&mut self) {
        let result = std::mem::replace(&mut self.result, JobResult::NotDone);
        self.completions.post(Completion { stream: self.stream, result });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::panic::AssertUnwindSafe;

    fn queue() -> JobQueue {
        JobQueue::new(&Arc::new(DriverWaker::default()))
    }

    fn take_job(queue: &mut JobQueue) -> Option<Job> {
        let waiter = Waiter::new(&Arc::new(DriverWaker::default()));
        queue.take_job(false, &Budget::new(crate::core::budget::Limits::default()), &waiter)
    }

    #[test]
    fn a_job_that_is_dropped_or_panics_has_a_result() {
        let mut queue = queue();
        queue.push(StreamId(1), || JobResult::Noted(Ok(None)));
        queue.push(StreamId(3), || panic!("a test's panic"));
        queue.push(StreamId(5), || JobResult::Noted(Ok(None)));
        take_job(&mut queue).unwrap().run();
        let panicking = take_job(&mut queue).unwrap();
        std::panic::catch_unwind(AssertUnwindSafe(|| panicking.run())).unwrap_err();
        drop(take_job(&mut queue).unwrap());
        let completions: Vec<_> = std::iter::from_fn(|| queue.take_completion()).collect();
        assert_eq!(completions.iter().map(|completion| completion.stream.0).collect::<Vec<_>>(), [1, 3, 5]);
        assert!(matches!(completions[0].result, JobResult::Noted(Ok(None))));
        assert!(matches!(completions[1].result, JobResult::NotDone));
        assert!(matches!(completions[2].result, JobResult::NotDone));
    }

    #[test]
    fn at_most_four_jobs_run_at_once() {
        let mut queue = queue();
        for stream in 0..20 {
            queue.push(StreamId(stream), || JobResult::Noted(Ok(None)));
        }
        let mut running: Vec<_> = std::iter::from_fn(|| take_job(&mut queue)).collect();
        assert_eq!(running.len(), MAX_JOBS);
        running.pop().unwrap().run();
        assert!(take_job(&mut queue).is_none());
        assert!(queue.take_completion().is_some());
        assert!(take_job(&mut queue).is_some());
    }

    #[test]
    fn jobs_of_an_ended_stream_are_dropped() {
        let mut queue = queue();
        for stream in [1, 3, 3, 5] {
            queue.push(StreamId(stream), || JobResult::Noted(Ok(None)));
        }
        queue.forget(StreamId(3));
        while let Some(job) = take_job(&mut queue) {
            job.run();
        }
        let completions = std::iter::from_fn(|| queue.take_completion());
        let done: Vec<_> =
            completions.filter(|completion| !matches!(completion.result, JobResult::NotDone)).collect();
        assert_eq!(done.iter().map(|completion| completion.stream.0).collect::<Vec<_>>(), [1, 5]);
        assert!(!queue.is_busy());
    }
}
