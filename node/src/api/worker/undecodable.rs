//! Tells a bad job from a worker with the wrong key or type. Both look the same at first, so a job that cannot be decoded is put
//! off until the worker has tried others.

use std::time::Duration;

use netchan_proto::{Offset, Timestamp};

use super::Job;
use crate::error::Error;
use crate::sync::Mutex;
use crate::typed::Form;
use crate::wake::lock;

/// How long a job is put off.
const DELAY: Duration = Duration::from_secs(1);
/// For an upgrade, the delay grows by that much with each attempt, up to this one.
const GROWING_ATTEMPTS: u32 = 30;
/// A worker stops when it cannot decode this many jobs in a row.
const MAX_IN_A_ROW: usize = 10;
/// A worker that has never decoded a job stops before it fails one of this many.
const MAX_FROM_THE_START: usize = 3;

/// The part of the program that decides whether the worker goes on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Judge {
    #[cfg_attr(not(feature = "serde"), expect(dead_code, reason = "a typed `run` needs serde"))]
    Run,
    /// The caller of `next`, which gets each error.
    Caller,
}

/// The history of decoding, shared by all tasks of a worker.
#[derive(Debug)]
pub(crate) struct Undecodable {
    upgrade_time: Duration,
    follows: bool,
    history: Mutex<History>,
}

#[derive(Debug, Default)]
struct History {
    /// A job was decrypted, or needed no key. Until then no job fails: each restart with a wrong key would fail some more.
    has_key: bool,
    has_decoded: bool,
    /// The undecodable jobs since the last good one. The time tells apart the jobs of different logs.
    in_a_row: Vec<(Offset, Timestamp)>,
    /// The number of those when the worker stopped.
    stopped_at: Option<usize>,
}

enum Verdict {
    AwaitUpgrade(Duration),
    PutOff,
    Fail,
    Stop { jobs: usize },
}

impl History {
    fn decoded(&mut self) {
        (self.has_key, self.has_decoded) = (true, true);
        self.in_a_row.clear();
    }

    fn judge(&mut self, job: (Offset, Timestamp), attempt: u32, may_get_more: bool) -> Verdict {
        // Bad jobs that were far apart can return together, so those do not count against a worker that has decoded others.
        let is_back = self.in_a_row.contains(&job) || self.has_decoded && attempt > 1;
        if !is_back {
            self.in_a_row.push(job);
        }
        let limit = match is_back {
            // No further job can show whether the key is right.
            true if !self.has_key && !may_get_more => 1,
            true if !self.has_decoded => MAX_FROM_THE_START,
            _ => MAX_IN_A_ROW,
        };
        self.stopped_at = self.stopped_at.or(Some(self.in_a_row.len()).filter(|jobs| *jobs >= limit));
        match self.stopped_at {
            Some(jobs) => Verdict::Stop { jobs },
            None if is_back && self.has_key => Verdict::Fail,
            None => Verdict::PutOff,
        }
    }
}

impl Undecodable {
    pub(super) fn new(upgrade_time: Duration, follows: bool) -> Undecodable {
        Undecodable { upgrade_time, follows, history: Mutex::default() }
    }

    /// Decodes a job, or answers it and returns `None`.
    ///
    /// # Errors
    /// The job is answered, and `run` has to stop or the caller has to be told.
    pub(crate) fn decode<Rt, T: 'static>(
        &self,
        job: &Job<Rt>,
        form: &Form<T>,
        judge: Judge,
    ) -> Result<Option<T>, Error> {
        if job.is_deletion() {
            job.pass_over();
            return Ok(None);
        }
        let error = match form.decode(job, job.channel()) {
            Ok(value) => {
                lock(&self.history).decoded();
                return Ok(Some(value));
            }
            Err(error) => error,
        };
        let reason = form.public_reason(&error, job, job.channel());
        match self.verdict(job, form.lacks_key(job, job.channel()), judge) {
            Verdict::AwaitUpgrade(delay) => {
                tracing::warn!(error = %reason, "a job waits for a newer worker");
                job.put_off(delay);
                return Ok(None);
            }
            Verdict::PutOff => {
                tracing::warn!(error = %reason, "a job is put off");
                job.put_off(DELAY);
            }
            Verdict::Fail => {
                tracing::warn!(error = %reason, "a job has failed");
                job.fail(reason);
            }
            Verdict::Stop { jobs } => {
                job.put_off(DELAY);
                let text = format!(
                    "the worker has stopped, because it cannot decode {jobs} jobs in a row; check its key and its type"
                );
                return Err(error.about(text).for_good());
            }
        }
        if judge == Judge::Caller { Err(error) } else { Ok(None) }
    }

    fn verdict<Rt>(&self, job: &Job<Rt>, lacks_key: bool, judge: Judge) -> Verdict {
        let may_get_more = self.follows && !job.is_of_sealed_channel();
        let mut history = lock(&self.history);
        history.has_key |= !lacks_key;
        match (self.upgrade_delay(job.attempt()), judge) {
            (Some(delay), _) if history.has_key => Verdict::AwaitUpgrade(delay),
            (_, Judge::Caller) if history.has_key => Verdict::Fail,
            (_, Judge::Caller) if may_get_more => Verdict::PutOff,
            _ => history.judge((job.offset, job.timestamp), job.attempt(), may_get_more),
        }
    }

    /// The next delay of a job, unless it has waited long enough. The node counts the attempts, so this holds over restarts.
    fn upgrade_delay(&self, attempt: u32) -> Option<Duration> {
        let step = attempt.clamp(1, GROWING_ATTEMPTS);
        let waited = DELAY * (step * (step - 1) / 2) + DELAY * step * attempt.saturating_sub(step);
        (waited < self.upgrade_time).then(|| DELAY * step)
    }
}
