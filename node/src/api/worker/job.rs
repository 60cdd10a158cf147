//! A job that a worker has, and its answers.

use std::fmt;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netchan_proto::groups::message::JobMessage;
use netchan_proto::partition::key_hash;
use netchan_proto::{AsRecord, ChannelName, Record, Timestamp};

use super::retries::{CallTimes, Retries};
use crate::api::time_limit::RunInTime;
use crate::client::jobs::pool::Pool;
use crate::client::jobs::worker::{TakenJob, WorkQueue};
use crate::driver::Runtime;
use crate::error::{Error, ErrorKind};
use crate::typed::not_encrypted;

/// A job: a record of the channel that this worker alone has. It dereferences to the [`Record`].
///
/// Answer it when the work is done. A job that is dropped without an answer has failed, and is given to another worker.
/// If it is dropped after its worker was told to [stop](super::Worker::stopper), it goes back without losing an attempt.
/// Each answer is sent at once, and its result says whether it has taken effect: an answer that comes after the
/// [lease](super::WorkerBuilder::lease) or over a lost connection does not
/// ([`ErrorKind::JobLost`]), since the job belongs to another worker then.
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// node.sender("mails").open().await?.send("a reminder").await?;
/// let worker = node.worker("mails").open().await?;
///
/// let job = worker.next().await?.ok_or("sealed")?;
/// job.failed("the mail server is down").await?;
///
/// let again = worker.next().await?.ok_or("sealed")?;
/// assert_eq!(again.attempt(), 2);
/// again.done().await?;
/// # Ok(()) }
/// ```
#[must_use = "a job that is dropped has failed"]
pub struct Job<Rt> {
    job: TakenJob,
    queue: Arc<WorkQueue>,
    /// Set if the worker has many logs.
    pool: Option<Arc<Pool>>,
    retries: Retries,
    call: Option<CallTimes>,
    is_answered: AtomicBool,
    /// Its worker encrypts, so a result must be a value.
    pub(crate) refuses_bytes: bool,
    runtime: PhantomData<fn() -> Rt>,
}

impl<Rt> Job<Rt> {
    pub(super) fn new(
        job: TakenJob,
        queue: Arc<WorkQueue>,
        pool: Option<Arc<Pool>>,
        retries: Retries,
        call: Option<CallTimes>,
    ) -> Job<Rt> {
        Job {
            job,
            queue,
            pool,
            retries,
            call,
            is_answered: AtomicBool::new(false),
            refuses_bytes: false,
            runtime: PhantomData,
        }
    }

    /// How often the job was handed out, with this time: 1 for the first. It also grows after [`later`](Self::later), so with the offset
    /// it is a fencing token.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.job.attempt
    }

    /// How many of the earlier attempts have failed. Only these count towards the [limit](super::WorkerBuilder::attempts). Without a
    /// limit, those whose worker was lost are left out.
    #[must_use]
    pub fn failures(&self) -> u32 {
        self.job.failures
    }

    /// Until when the program that [called](crate::Sender::call) the workers waits for the result, by its clock: the time for
    /// what this job asks of others. `None` if nobody waits, or without a limit.
    #[must_use]
    pub fn deadline(&self) -> Option<Timestamp> {
        self.job.record.headers().deadline()
    }

    /// Says that the worker still works on the job, which begins its lease anew.
    pub fn still_working(&self) {
        self.queue.still_working(self.job.id);
    }

    pub(super) fn is_of_sealed_channel(&self) -> bool {
        self.queue.is_sealed()
    }

    /// Has the leases of all this worker's jobs renewed, as [`run`](super::Worker::run) does.
    #[doc(hidden)]
    pub fn renew_until_answered(&self) {
        self.queue.renew_leases();
    }

    /// Returns true once the job is [lost](Self::lost). Blocking work can check it between its steps.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.queue.poll_lost(self.job.id, None).is_ready()
    }

    /// Returns true if an operator has deleted the job since it was taken.
    #[doc(hidden)]
    #[must_use]
    pub fn is_truncated(&self) -> bool {
        self.queue.is_truncated(self.offset)
    }

    /// The [delay](super::WorkerBuilder::retry_delay) before the next attempt if this one fails; `None` if it is the last.
    #[must_use]
    pub fn retry_delay(&self) -> Option<Duration> {
        let seed = [self.queue.number(), self.offset.0, self.attempt().into()].map(u64::to_le_bytes);
        let failures = self.failures().saturating_add(1);
        let delay = self.retries.delay(failures, key_hash(seed.as_flattened()))?;
        Some(self.call.as_ref().map_or(delay, |call| delay.min(call.longest_delay(&self.retries, failures))))
    }

    /// The job has failed, and no retry would help: it is moved to the channel `NAME.dead`. This does not wait, and later answers have no
    /// effect, so a function of [`run`](super::Worker::run) can call it and return anything.
    pub fn reject(&self, reason: impl fmt::Display) {
        self.answer(JobMessage::Rejected(self.offset.0, self.attempt(), reason.to_string()));
    }

    fn failure(&self, reason: impl fmt::Display) -> JobMessage {
        match self.retry_delay().filter(|delay| !delay.is_zero()) {
            _ if self.queue.is_interrupted() => self.returned(),
            Some(delay) => JobMessage::Later(self.offset.0, self.attempt(), delay),
            None => JobMessage::Failed(self.offset.0, self.attempt(), reason.to_string()),
        }
    }

    /// The answer after which this attempt does not count.
    fn returned(&self) -> JobMessage {
        JobMessage::Returned(self.offset.0, self.attempt())
    }

    /// The job is done. Does not wait.
    pub(crate) fn finish(&self, result: Option<impl AsRecord>) {
        self.answer(result.map_or(JobMessage::Done(self.offset.0), |result| self.result(&result)));
    }

    /// Sends an answer without waiting for its effect.
    fn answer(&self, answer: JobMessage) {
        if self.is_first_answer() {
            self.queue.push_answer(self.job.id, answer, None);
            self.release();
        }
    }

    /// Finishes a job that has nothing to do.
    pub(super) fn pass_over(&self) {
        self.answer(JobMessage::Done(self.job.record.offset.0));
    }

    /// True once: only the first answer is sent.
    fn is_first_answer(&self) -> bool {
        !self.is_answered.swap(true, Ordering::AcqRel)
    }

    /// Lets the worker begin the next job with this key.
    fn release(&self) {
        if let Some(pool) = &self.pool {
            pool.release(self.job.record.key());
        }
    }

    /// The job's channel, with the number of its partition if it has some. For a worker of
    /// [all](super::WorkerBuilder::all) members, [`holder`](Record::holder) is its node.
    #[must_use]
    pub fn channel(&self) -> &ChannelName {
        self.queue.name()
    }

    /// The job has failed. Does not wait. During a stop that is not held against it: the same signal may have ended a process that it needs.
    pub(crate) fn fail(&self, reason: impl fmt::Display) {
        // A panic drops the worker too, and may be the job's fault.
        let is_stopped = self.queue.is_closing() && !std::thread::panicking();
        self.answer(if is_stopped { self.returned() } else { self.failure(reason) });
    }

    /// Like [`later`](Self::later), but it does not wait.
    pub(crate) fn put_off(&self, delay: Duration) {
        self.answer(JobMessage::Postponed(self.offset.0, self.attempt(), delay));
    }

    /// The message for a result. It has the job's key if it has none of its own.
    fn result(&self, result: &impl AsRecord) -> JobMessage {
        let mut result = result.as_record();
        let key = self.job.record.key();
        result.key = result.key.or(key.map(|key| &**key));
        JobMessage::Result(Record::copied(self.job.record.offset, self.job.record.timestamp, &result))
    }
}

impl<Rt: Runtime> Job<Rt> {
    /// Waits until another worker may get the job: its lease is over, or the node has not answered for a lease,
    /// [by key](super::WorkerBuilder::by_key) for at most 5 s. Stop the work then. By key, no job with its key is handed out for another
    /// second. The wait also ends when the job is answered, and when a [shutdown](crate::Node::shutdown) waits no longer for it.
    ///
    /// Returns an error of the kind [`JobLost`](ErrorKind::JobLost), which a function of [`run`](super::Worker::run) can pass on.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn lost(&self) -> Rt::Output<Error> {
        let (queue, id) = (Arc::clone(&self.queue), self.job.id);
        Rt::run_or(std::convert::identity, async move {
            poll_fn(|cx| queue.poll_lost(id, Some(cx.waker()))).await;
            Error::new(ErrorKind::JobLost, "the worker has lost the job, or its contact to the node")
                .of(queue.name())
        })
    }

    /// The job is done, and nobody gets it again.
    ///
    /// # Errors
    /// [`ErrorKind::JobLost`]
    ///
    /// # Cancel safety
    /// The answer is sent even if this is dropped.
    pub fn done(self) -> Rt::Output<Result<(), Error>> {
        self.settled(JobMessage::Done(self.job.record.offset.0))
    }

    /// The job is done, with a result: for the program that [called](crate::Sender::call) the workers, else for the
    /// channel `NAME.results`, as a record with the job's offset in its header `job`.
    ///
    /// # Errors
    /// [`ErrorKind::JobLost`]; [`ErrorKind::Content`] if the worker encrypts, since these bytes would not be: the job has failed then.
    /// [`ErrorKind::JobFailed`] if `NAME.results` refuses this result, and the job is dead.
    ///
    /// # Cancel safety
    /// Like [`done`](Self::done).
    pub fn done_with(self, result: impl AsRecord) -> Rt::Output<Result<(), Error>> {
        self.done_or_failed(if self.refuses_bytes { Err(not_encrypted(self.channel())) } else { Ok(result) })
    }

    /// The job is done if it has a result that can be sent. Otherwise it has failed, and the error is returned.
    pub(crate) fn done_or_failed(
        &self,
        result: Result<impl AsRecord, Error>,
    ) -> Rt::Output<Result<(), Error>> {
        match result {
            Ok(result) => self.settled(self.result(&result)),
            Err(error) => {
                self.fail(&error);
                Rt::try_run(async move { Err(error) })
            }
        }
    }

    /// The job has failed: it is handed out again, or moved to the channel `NAME.dead` after too many
    /// [attempts](super::WorkerBuilder::attempts).
    ///
    /// # Errors
    /// [`ErrorKind::JobLost`]
    ///
    /// # Cancel safety
    /// Like [`done`](Self::done).
    pub fn failed(self, reason: impl fmt::Display) -> Rt::Output<Result<(), Error>> {
        self.settled(self.failure(reason))
    }

    /// Has the job handed out again after this time. That is no failure, so it uses none of the job's [attempts](super::WorkerBuilder::attempts).
    ///
    /// Further answers have no effect, so a function of [`run`](super::Worker::run) can call it and return anything.
    ///
    /// # Errors
    /// [`ErrorKind::JobLost`]
    ///
    /// # Cancel safety
    /// Like [`done`](Self::done).
    pub fn later(&self, delay: Duration) -> Rt::Output<Result<(), Error>> {
        self.settled(JobMessage::Postponed(self.job.record.offset.0, self.job.attempt, delay))
    }

    /// The attempt has failed, and the job is handed out again after this time, also if that was its last attempt.
    ///
    /// # Cancel safety
    /// Like [`done`](Self::done).
    #[doc(hidden)]
    pub fn retry_after(self, delay: Duration) -> Rt::Output<Result<(), Error>> {
        self.settled(JobMessage::Later(self.job.record.offset.0, self.job.attempt, delay))
    }

    /// Like [`reject`](Self::reject), but it waits for the effect.
    ///
    /// # Cancel safety
    /// Like [`done`](Self::done).
    #[doc(hidden)]
    pub fn give_up(self, reason: impl fmt::Display) -> Rt::Output<Result<(), Error>> {
        self.settled(JobMessage::Rejected(self.offset.0, self.attempt(), reason.to_string()))
    }

    /// Has the job handed out again at once. This attempt does not count.
    ///
    /// # Cancel safety
    /// Like [`done`](Self::done).
    #[doc(hidden)]
    pub fn give_back(self) -> Rt::Output<Result<(), Error>> {
        self.settled(self.returned())
    }

    /// Has the node give this job and its key to nobody else for `time` after it has lost the worker or was restarted. That holds once the
    /// result is ready, or at once if there is none.
    ///
    /// # Cancel safety
    /// The node is told even if this is dropped.
    #[doc(hidden)]
    #[must_use]
    pub fn keep_for(&self, time: Duration) -> Option<Rt::Output<Result<(), Error>>> {
        let reply = self.queue.keep(self.job.id, time)?;
        let queue = Arc::clone(&self.queue);
        Some(Rt::try_run(async move {
            let is_kept = poll_fn(|cx| reply.poll(cx.waker())).await;
            if is_kept { Ok(()) } else { Err(queue.job_lost("the lease or the connection was lost since")) }
        }))
    }

    fn settled(&self, answer: JobMessage) -> Rt::Output<Result<(), Error>> {
        let settled = self
            .is_first_answer()
            .then(|| self.queue.answer(self.job.id, answer))
            .inspect(|_| self.release());
        Rt::try_run(async move {
            match settled {
                Some(settled) => poll_fn(|cx| settled.poll(cx.waker())).await,
                None => Ok(()),
            }
        })
    }
}

impl<Rt> Deref for Job<Rt> {
    type Target = Record;

    fn deref(&self) -> &Record {
        &self.job.record
    }
}

impl<Rt> fmt::Debug for Job<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job").field("record", &self.job.record).field("attempt", &self.job.attempt).finish()
    }
}

impl<Rt> Drop for Job<Rt> {
    fn drop(&mut self) {
        if !*self.is_answered.get_mut() {
            self.fail("the worker gave up the job without an answer");
        }
    }
}
