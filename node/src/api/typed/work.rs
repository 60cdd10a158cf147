//! Workers that get values, and calls with values.

use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use super::{Typed, TypedBuilder};
#[cfg(feature = "serde")]
use crate::api::sender::{Call, Sender};
use crate::api::time_limit::RunInTime;
use crate::api::worker::undecodable::Judge;
use crate::api::worker::{Job, Worker, WorkerBuilder};
#[cfg(feature = "serde")]
use crate::api::{PartitionedSender, blocking, blocking::BlockingRuntime, handles::Handles};
use crate::client::jobs::Closing;
use crate::driver::Runtime;
use crate::error::Error;
use crate::typed::Form;

impl<Rt: Runtime, T: Send + 'static> TypedBuilder<WorkerBuilder<Rt>, T> {
    /// Lets a job that cannot be decoded wait this long for a newer worker, before it counts as bad. Use it if senders may get a new
    /// variant or field before the workers do. By default a job does not wait.
    ///
    /// The job is offered again after 1, 2, 3 and up to 30 seconds, which uses none of its [attempts](Self::attempts). Other jobs go
    /// on meanwhile, except those with the same key in a group [by key](Self::by_key).
    pub fn wait_for_upgrade(self, time: Duration) -> Self {
        self.map(|builder| builder.upgrade_time(time))
    }

    /// Begins to work. See [`WorkerBuilder::open`].
    ///
    /// # Errors
    /// Like [`WorkerBuilder::open`]. If the channel has another codec, [`Typed::next`] returns
    /// [`ErrorKind::Content`](crate::ErrorKind::Content).
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn open(self) -> Rt::Output<Result<Typed<Worker<Rt>, T>, Error>> {
        Rt::try_run(async move {
            let (builder, form, wanted) = self.formed()?;
            Ok(Typed::guarded(builder.wanting(wanted).opened().await?, form, Worker::refusing_bytes))
        })
    }
}

/// A job with its value. It dereferences to the [`Job`], whose `payload` is the value as it is stored.
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use netchan::Start;
///
/// node.sender("squares").typed::<u32>().open().await?.send(&12).await?;
///
/// let worker = node.worker("squares").typed::<u32>().open().await?;
/// let job = worker.next().await?.ok_or("sealed")?;
/// let square = job.value * job.value;
/// job.done_with(&square).await?;
///
/// let results = node.receiver("squares.results").from(Start::Earliest).typed::<u32>();
/// assert_eq!(results.open().await?.recv().await?.ok_or("sealed")?.value, 144);
/// # Ok(()) }
/// ```
#[must_use = "a job that is dropped has failed"]
pub struct TypedJob<Rt, T> {
    /// What was sent.
    pub value: T,
    job: Job<Rt>,
    /// For its result.
    #[cfg_attr(not(feature = "serde"), expect(dead_code, reason = "results are values of serde"))]
    form: Form<T>,
}

impl<Rt: Runtime, T: Send + 'static> Typed<Worker<Rt>, T> {
    /// Returns the next job, or `None` if the channel is sealed and every job of the group is done.
    ///
    /// # Errors
    /// [`ErrorKind::Decode`](crate::ErrorKind::Decode) for a job whose value cannot be decoded, once: the job has failed.
    /// If the worker encrypts and has not decrypted any job yet, the job is only put off for a second. If it expects no
    /// further jobs either, it ends with such an error that is not retryable.
    /// Otherwise like [`Worker::next`].
    ///
    /// # Cancel safety
    /// Cancel safe: no job is lost.
    pub fn next(&self) -> Rt::Output<Result<Option<TypedJob<Rt, T>>, Error>> {
        let (intake, form) = (self.handle.intake(), self.form.clone());
        Rt::try_run(async move {
            while let Some(job) = intake.next::<Rt>().await? {
                let decoded = intake.undecodable.decode(&job, &form, Judge::Caller);
                if decoded.as_ref().is_err_and(|error| !error.is_retryable()) {
                    intake.begin_close();
                }
                if let Some(value) = decoded? {
                    return Ok(Some(TypedJob::new(value, job, form)));
                }
            }
            Ok(None)
        })
    }

    /// Takes no more jobs. See [`Worker::drain`].
    ///
    /// # Errors
    /// The error that has ended the worker.
    ///
    /// # Cancel safety
    /// The worker takes no more jobs even if this is dropped.
    pub fn drain(self) -> Rt::Output<Result<(), Error>> {
        self.handle.drain()
    }
}

impl<Rt: Runtime, T: 'static> TypedJob<Rt, T> {
    pub(super) fn new(value: T, mut job: Job<Rt>, form: Form<T>) -> TypedJob<Rt, T> {
        job.refuses_bytes = form.encrypts();
        TypedJob { value, job, form }
    }

    #[cfg(feature = "serde")]
    pub(super) fn encode<U>(&self, result: &U) -> Result<impl netchan_proto::AsRecord + use<Rt, T, U>, Error>
    where
        U: serde::Serialize + serde::de::DeserializeOwned + 'static,
    {
        self.form.of_other::<U>()?.encode_result(result, &self.job, self.job.channel())
    }

    /// Returns the value and the job. If the worker encrypts, that job refuses [`done_with`](Job::done_with).
    pub fn into_parts(self) -> (T, Job<Rt>) {
        (self.value, self.job)
    }

    /// The job is done. See [`Job::done`].
    ///
    /// # Errors
    /// Like [`Job::done`].
    ///
    /// # Cancel safety
    /// Like [`Job::done`].
    pub fn done(self) -> Rt::Output<Result<(), Error>> {
        self.job.done()
    }

    /// The job has failed. See [`Job::failed`].
    ///
    /// # Errors
    /// Like [`Job::failed`].
    ///
    /// # Cancel safety
    /// Like [`Job::done`].
    pub fn failed(self, reason: impl fmt::Display) -> Rt::Output<Result<(), Error>> {
        self.job.failed(reason)
    }

    /// Has the job handed out again after this time. See [`Job::later`].
    ///
    /// # Errors
    /// Like [`Job::later`].
    ///
    /// # Cancel safety
    /// Like [`Job::done`].
    pub fn later(&self, delay: Duration) -> Rt::Output<Result<(), Error>> {
        self.job.later(delay)
    }

    /// The job is done, with a result that is encoded like the jobs. See [`Job::done_with`].
    ///
    /// # Errors
    /// [`ErrorKind::Encode`](crate::ErrorKind::Encode), also for a codec of the program itself: the job has failed then. Without
    /// encryption, [`into_parts`](Self::into_parts) lets the program encode the result. Otherwise like [`Job::done_with`].
    ///
    /// # Cancel safety
    /// Like [`Job::done`].
    #[cfg(feature = "serde")]
    pub fn done_with<U>(self, result: &U) -> Rt::Output<Result<(), Error>>
    where
        U: serde::Serialize + serde::de::DeserializeOwned + 'static,
    {
        self.job.done_or_failed(self.encode(result))
    }
}

impl<Rt, T> Deref for TypedJob<Rt, T> {
    type Target = Job<Rt>;

    fn deref(&self) -> &Job<Rt> {
        &self.job
    }
}

impl<Rt, T> fmt::Debug for TypedJob<Rt, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.job.fmt(f)
    }
}

#[cfg(feature = "serde")]
impl<T: 'static> Typed<Sender, T> {
    /// Sends a value to the workers of the channel, and waits for the result, which is encoded like it. See
    /// [`Sender::call`].
    ///
    /// # Errors
    /// Like [`Sender::call`]; [`ErrorKind::Encode`](crate::ErrorKind::Encode), and
    /// [`ErrorKind::Decode`](crate::ErrorKind::Decode) for the result.
    pub fn call<U>(&self, value: &T) -> Call<U>
    where
        U: serde::Serialize + serde::de::DeserializeOwned + 'static,
    {
        let (form, channel) = (self.form.of_other::<U>(), self.handle.name().clone());
        // A job whose result cannot be decoded is not sent.
        let call = match form.clone().and_then(|_| self.form.encode(value, None, &channel)) {
            Ok(job) => self.handle.call(job),
            Err(error) => self.handle.call("").failing(error),
        };
        call.decoded(move |answer, job, is_stored| form?.decode_answer(&answer, job, is_stored, &channel))
    }
}

#[cfg(feature = "serde")]
impl<Rt: BlockingRuntime, T: 'static> Typed<blocking::Sender<Rt>, T> {
    /// Sends a value to the workers of the channel. [`wait`](blocking::Call::wait) waits for the result, which is encoded
    /// like it. See [`blocking::Sender::call`].
    pub fn call<U>(&self, value: &T) -> blocking::Call<Rt, U>
    where
        U: serde::Serialize + serde::de::DeserializeOwned + 'static,
    {
        let sender = Typed::new(self.handle.inner().clone(), self.form.clone());
        sender.call(value).into()
    }
}

#[cfg(feature = "serde")]
impl<Rt: Handles, T: 'static> Typed<PartitionedSender<Rt, Sender>, T> {
    /// Calls the workers of the partition whose turn it is. The result is encoded like the value. See [`Sender::call`].
    pub fn call<U>(&self, value: &T) -> Call<U>
    where
        U: serde::Serialize + serde::de::DeserializeOwned + 'static,
    {
        Typed::new(self.handle.of.choose(&"").clone(), self.form.clone()).call(value)
    }
}

#[cfg(feature = "serde")]
impl<Rt: BlockingRuntime, T: 'static> Typed<PartitionedSender<Rt, blocking::Sender<Rt>>, T> {
    /// Calls the workers of the partition whose turn it is. The result is encoded like the value. See
    /// [`blocking::Sender::call`].
    pub fn call<U>(&self, value: &T) -> blocking::Call<Rt, U>
    where
        U: serde::Serialize + serde::de::DeserializeOwned + 'static,
    {
        Typed::new(self.handle.of.choose(&"").clone(), self.form.clone()).call(value).into()
    }
}
