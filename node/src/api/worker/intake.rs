//! Where a worker's jobs come from: one log, or many.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use super::Job;
use super::retries::{CallClock, CallTimes, Retries};
use super::undecodable::Undecodable;
use crate::client::jobs::Closing;
use crate::client::jobs::pool::Pool;
use crate::client::jobs::worker::{TakenJob, WorkQueue};
use crate::error::Error;

/// The queues of a worker.
#[derive(Debug)]
pub(crate) struct Intake {
    /// That of a single channel. If the channel turns out to have partitions, the pool takes over.
    pub(super) single: Option<Arc<WorkQueue>>,
    pub(super) pool: Arc<Pool>,
    pub(super) retries: Retries,
    /// Set if the delays give way to the deadlines of calls.
    pub(super) call_clock: Option<Arc<CallClock>>,
    pub(crate) undecodable: Undecodable,
}

impl Intake {
    /// See [`Worker::next`](super::Worker::next).
    pub(crate) async fn next<Rt>(&self) -> Result<Option<Job<Rt>>, Error> {
        if let Some(queue) = &self.single {
            let job = match queue.try_take() {
                Some(job) => job.map(Some),
                None => {
                    let mut asking = queue.asking();
                    poll_fn(|cx| asking.poll_take(cx.waker())).await
                }
            };
            if job.is_ok() || !queue.has_partitions() {
                return Ok(job?.map(|job| self.begin(job, Arc::clone(queue), None)));
            }
        }
        let mut asking = self.pool.asking();
        let job = poll_fn(|cx| asking.poll_take(cx.waker())).await?;
        Ok(job.map(|(job, queue)| self.begin(job, queue, Some(Arc::clone(&self.pool)))))
    }

    fn begin<Rt>(&self, job: TakenJob, queue: Arc<WorkQueue>, pool: Option<Arc<Pool>>) -> Job<Rt> {
        let call = self.call_clock.as_ref().zip(job.record.headers().deadline());
        Job::new(
            job,
            queue,
            pool,
            self.retries,
            call.map(|(clock, deadline)| CallTimes::begin(clock, deadline)),
        )
    }

    /// Ready when the worker has ended. Only the last task that polled is woken.
    pub(super) fn poll_ended(&self, waker: &Waker) -> Poll<Result<(), Error>> {
        match self.single.as_ref().map(|queue| (queue.poll_ended(waker), queue.has_partitions())) {
            Some((ended, false)) => ended,
            _ => self.pool.poll_ended(waker),
        }
    }
}

impl Closing for Intake {
    fn begin_close(&self) {
        self.single.iter().for_each(|queue| queue.begin_close());
        self.pool.begin_close();
    }
}
