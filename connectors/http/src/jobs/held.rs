//! A job that a client has, and the ways in which that ends. Each answer is sent even if its future is dropped.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use netchan::Error;
use netchan::workers::Job;
use netchan_proto::limits::{KEY_CONTACT_TIME, RETURN_TIME};

use super::request::{Assign, Outcome};
use super::worker::SharedWorker;

#[derive(Debug)]
pub(super) struct Held {
    pub(super) job: Job,
    /// The worker stays in its group while a client has one of its jobs.
    pub(super) worker: Arc<SharedWorker>,
    /// Its response had no other job.
    pub(super) is_alone: bool,
}

impl Held {
    /// The future is ready when the answer is durable.
    pub(super) fn settle(self, outcome: Outcome) -> BoxFuture<'static, Result<(), Error>> {
        let job = self.job;
        match outcome {
            Outcome::Done(None) => job.done(),
            Outcome::Done(Some(result)) => job.done_with(result),
            Outcome::Retry { delay: Some(delay), .. } if job.retry_delay().is_some() => job.later(delay),
            Outcome::Retry { reason, .. } => job.failed(reason),
            Outcome::Reject { reason } => job.give_up(reason),
            Outcome::Return => job.give_back(),
        }
    }

    /// The attempt has failed without an answer. That makes the job dead only if no other job can have been the cause (NC-WRK-084).
    pub(super) fn expire(self) {
        let is_by_key = self.worker.assign == Assign::ByKey;
        drop(match self.job.retry_delay() {
            None if self.is_alone && !self.job.is_lost() => self.job.failed("the lease was over"),
            // The client's clock has begun the lease a little later than ours.
            _ => self.job.later(if is_by_key { RETURN_TIME } else { Duration::ZERO }),
        });
    }

    /// The service stops while the client may still work. By key the job waits as after a crash, so that its key stays in order.
    pub(super) fn interrupt(self) {
        drop(match self.worker.assign {
            Assign::ByKey => self.job.later(KEY_CONTACT_TIME + RETURN_TIME),
            Assign::Any | Assign::InTurn => self.job.give_back(),
        });
    }
}
