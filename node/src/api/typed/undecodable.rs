//! Tells a bad job from a worker with the wrong key or type. Both look the same at first, so a job that cannot be decoded is put
//! off until the worker has tried others.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::{Offset, Timestamp};

use super::TypedJob;
use crate::api::worker::Job;
use crate::driver::Runtime;
use crate::error::Error;
use crate::sync::Mutex;
use crate::typed::Form;
use crate::wake::lock;

/// How long a job is put off.
const DELAY: Duration = Duration::from_secs(1);
/// A worker stops when it cannot decode this many jobs in a row.
const MAX_IN_A_ROW: usize = 10;
/// A worker that has never decoded a job stops before it fails one of this many.
const MAX_FROM_THE_START: usize = 3;

/// The history of decoding, shared by all tasks of a worker.
#[derive(Clone, Default)]
pub(super) struct Undecodable(Arc<Mutex<History>>);

#[derive(Default)]
struct History {
    has_decoded: bool,
    /// The undecodable jobs since the last good one. The time tells apart the jobs of different logs.
    in_a_row: Vec<(Offset, Timestamp)>,
    /// The number of those when the worker stopped.
    stopped_at: Option<usize>,
}

enum Verdict {
    PutOff,
    Fail,
    Stop { jobs: usize },
}

impl History {
    fn decoded(&mut self) {
        self.has_decoded = true;
        self.in_a_row.clear();
    }

    fn judge(&mut self, job: (Offset, Timestamp), attempt: u32) -> Verdict {
        // Bad jobs that were far apart can return together, so those do not count against a worker that has decoded others.
        let is_back = self.in_a_row.contains(&job) || self.has_decoded && attempt > 1;
        if !is_back {
            self.in_a_row.push(job);
        }
        let limit = if is_back && !self.has_decoded { MAX_FROM_THE_START } else { MAX_IN_A_ROW };
        self.stopped_at = self.stopped_at.or(Some(self.in_a_row.len()).filter(|jobs| *jobs >= limit));
        match self.stopped_at {
            Some(jobs) => Verdict::Stop { jobs },
            None if is_back => Verdict::Fail,
            None => Verdict::PutOff,
        }
    }
}

impl Undecodable {
    /// Decodes a job, or answers it and returns `None`.
    ///
    /// # Errors
    /// The worker has to stop.
    pub(super) fn decode<Rt: Runtime, T: 'static>(
        &self,
        job: Job<Rt>,
        form: &Form<T>,
    ) -> Result<Option<TypedJob<Rt, T>>, Error> {
        let error = match form.decode(&job, job.channel()) {
            Ok(value) => {
                lock(&self.0).decoded();
                return Ok(Some(TypedJob::new(value, job, form.clone())));
            }
            Err(error) => error,
        };
        let verdict = lock(&self.0).judge((job.offset, job.timestamp), job.attempt());
        match verdict {
            Verdict::PutOff => job.put_off(DELAY),
            Verdict::Fail => {
                let error = form.public_reason(&error, &job, job.channel());
                tracing::warn!(%error, "a job has failed");
                job.fail(error);
            }
            Verdict::Stop { jobs } => {
                job.put_off(DELAY);
                let text = format!(
                    "the worker has stopped, because it cannot decode {jobs} jobs in a row; check its key and its type"
                );
                return Err(error.about(text).for_good());
            }
        }
        Ok(None)
    }
}
