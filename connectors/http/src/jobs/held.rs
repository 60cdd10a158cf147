//! A job that a client has, and the ways in which that ends. Each answer is sent even if its future is dropped.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use netchan::workers::Job;
use netchan::{AsRecord, Error, RecordRef};
use netchan_proto::limits::RETURN_TIME;
use serde::de::IgnoredAny;

use super::request::{Assign, Outcome};
use super::worker::SharedWorker;

#[derive(Debug)]
pub(super) struct Held {
    pub(super) job: Job,
    /// The worker stays in its group while a client has one of its jobs.
    pub(super) worker: Arc<SharedWorker>,
    pub(super) is_last_attempt: bool,
    /// Its response had no other job.
    pub(super) is_alone: bool,
}

impl Held {
    /// The future is ready when the answer is durable.
    pub(super) fn settle(self, outcome: Outcome) -> BoxFuture<'static, Result<(), Error>> {
        let job = self.job;
        match outcome {
            Outcome::Done(None) => job.done(),
            Outcome::Done(Some(result)) => {
                let result = result.as_record();
                let string = self.worker.is_json().then(|| as_json_string(result.payload)).flatten();
                job.done_with(RecordRef { payload: string.as_deref().unwrap_or(result.payload), ..result })
            }
            Outcome::Retry { reason, .. } if self.is_last_attempt => job.give_up(reason),
            Outcome::Retry { delay: Some(delay), .. } => job.retry_after(delay),
            Outcome::Retry { reason, .. } => job.failed(reason),
            Outcome::Later(delay) => job.later(delay),
            Outcome::Reject { reason } => job.give_up(reason),
            Outcome::Return => job.give_back(),
        }
    }

    /// The attempt has failed without an answer. That makes the job dead only if no other job can have been the cause (NC-WRK-084).
    pub(super) fn expire(self) {
        if self.job.is_lost() {
            // The node has stalled, which is no failure of the job.
            drop(self.job.later(Duration::ZERO));
        } else if self.is_last_attempt && self.is_alone {
            drop(self.job.give_up("the lease was over"));
        } else {
            drop(self.job.retry_after(Duration::ZERO));
        }
    }

    /// The time after its lease for which the job stays with its client. By key that must have stopped, and its clock has begun later.
    pub(super) fn grace(&self) -> Duration {
        if self.worker.assign == Assign::ByKey { RETURN_TIME } else { Duration::ZERO }
    }

    /// The job goes back while the client may still work. By key it waits for the rest of the lease, so that its key stays in order.
    pub(super) fn interrupt(self, lease_left: Duration) {
        drop(match self.worker.assign {
            Assign::ByKey => self.job.later(lease_left + RETURN_TIME),
            Assign::Any | Assign::InTurn => self.job.give_back(),
        });
    }
}

/// Quotes a text that is no JSON. Among the results of a JSON queue it would stop their readers, and refusing it would repeat the job.
fn as_json_string(payload: &[u8]) -> Option<Vec<u8>> {
    let text =
        str::from_utf8(payload).ok().filter(|text| serde_json::from_str::<IgnoredAny>(text).is_err())?;
    serde_json::to_vec(text).ok()
}
