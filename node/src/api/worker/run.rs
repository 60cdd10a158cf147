//! Runs a function for each job.

use std::any::Any;
use std::fmt;
use std::future::{Future, poll_fn};
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use bytes::Bytes;
use netchan_proto::{NewRecord, Record};

use super::{Intake, Job, Worker};
use crate::api::blocking::BlockingRuntime;
use crate::api::time_limit::RunInTime;
use crate::client::jobs::Closing;
use crate::driver::Runtime;
use crate::error::{Error, ErrorKind};

/// What a function for jobs returns: nothing, or a result.
pub trait Outcome: Send {
    /// The result, if there is one.
    fn result(self) -> Option<NewRecord>;
}

impl Outcome for () {
    fn result(self) -> Option<NewRecord> {
        None
    }
}

impl Outcome for NewRecord {
    fn result(self) -> Option<NewRecord> {
        Some(self)
    }
}

impl<T: Outcome> Outcome for Option<T> {
    fn result(self) -> Option<NewRecord> {
        self.and_then(Outcome::result)
    }
}

macro_rules! results {
    ($($ty:ty),*) => {$(
        impl Outcome for $ty {
            fn result(self) -> Option<NewRecord> {
                Some(NewRecord::new(self))
            }
        }
    )*};
}
results!(Bytes, Vec<u8>, String, &'static str);

/// The value of a function for jobs: a future of its result, or with threads the result itself.
#[diagnostic::on_unimplemented(
    note = "return a future of a `Result`, or with `netchan::blocking` the `Result` itself"
)]
pub trait Handling<Rt, R, E>: Send {
    #[doc(hidden)]
    fn outcome(self) -> impl Future<Output = Result<Option<NewRecord>, E>> + Send;
}

/// Tells the result of a plain function from that of a future, for the compiler.
#[derive(Debug)]
pub struct Plain<R>(PhantomData<R>);

impl<Rt, W: Future<Output = Result<R, E>> + Send, R: Outcome, E> Handling<Rt, R, E> for W {
    async fn outcome(self) -> Result<Option<NewRecord>, E> {
        self.await.map(Outcome::result)
    }
}

impl<Rt: BlockingRuntime, R: Outcome, E: Send> Handling<Rt, Plain<R>, E> for Result<R, E> {
    async fn outcome(self) -> Result<Option<NewRecord>, E> {
        self.map(Outcome::result)
    }
}

impl<Rt: Runtime> Worker<Rt> {
    /// Calls `work` for each job, for `at_once` jobs at a time, until the channel is sealed and every job is done. What it
    /// returns is the job's result; if it returns an error or panics, the job has failed. With threads, `work` can be a plain closure.
    ///
    /// The lease of a job is renewed however long `work` takes. Work that must not outlast it checks [`Job::lost`].
    ///
    /// A [stopper](Self::stopper) or [`Node::shutdown`](crate::Node::shutdown) ends it earlier, after the jobs that have begun. One that fails
    /// meanwhile loses no attempt.
    ///
    /// # Errors
    /// The error that has ended the worker. Otherwise [`ErrorKind::Gap`] if jobs were deleted before anybody had worked on them: it logs
    /// each gap at once, does the other jobs, and returns the first gap at its end.
    ///
    /// # Cancel safety
    /// Dropped, it takes no more jobs, and those that are worked on go back without losing an attempt.
    pub fn run<F, W, R, E>(self, at_once: usize, work: F) -> Rt::Output<Result<(), Error>>
    where
        F: Fn(Arc<Job<Rt>>) -> W + Send + Sync + 'static,
        W: Handling<Rt, R, E> + 'static,
        R: 'static,
        E: fmt::Display + Send + 'static,
    {
        let work = Arc::new(work);
        self.for_each(at_once, move |job| {
            let (job, work) = (Arc::new(job), Arc::clone(&work));
            async move {
                match attempt(|| work(Arc::clone(&job)).outcome()).await {
                    Ok(result) => job.finish(result),
                    Err(reason) => job.fail(reason),
                }
                Ok(())
            }
        })
    }

    /// Has `answer` answer all jobs, `at_once` at a time, or until it returns an error.
    pub(crate) fn for_each<A: Future<Output = Result<(), Error>> + Send + 'static>(
        self,
        at_once: usize,
        answer: impl Fn(Job<Rt>) -> A + Clone + Send + 'static,
    ) -> Rt::Output<Result<(), Error>> {
        Rt::try_run(async move {
            let errors = Arc::new(Errors::default());
            let mut tasks: Vec<Rt::TaskHandle> = std::iter::repeat_n(answer, at_once.max(1))
                .map(|answer| Rt::spawn(Box::pin(work_on(self.intake(), answer, Arc::clone(&errors)))))
                .collect();
            // It is dropped before the tasks, so that their jobs find the worker stopping.
            let _stops = StopOnDrop(self.intake());
            for task in &mut tasks {
                task.await;
            }
            self.intake.begin_close();
            let ended = poll_fn(|cx| self.intake.poll_ended(cx.waker())).await;
            // The node reports a gap only once, and may have done so after the tasks have ended.
            while self.intake.next::<Rt>().await.is_err_and(|error| errors.note_gap(error)) {}
            errors.failure.get().cloned().map_or(ended, Err)?;
            errors.gap.get().cloned().map_or(Ok(()), Err)
        })
    }
}

struct StopOnDrop(Arc<Intake>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.begin_close();
    }
}

/// The first error of each sort that the tasks of a run have met.
#[derive(Default)]
struct Errors {
    failure: OnceLock<Error>,
    gap: OnceLock<Error>,
}

impl Errors {
    /// Returns false if the error is no gap.
    fn note_gap(&self, error: Error) -> bool {
        let is_gap = matches!(error.kind(), ErrorKind::Gap { .. });
        if is_gap {
            tracing::error!(%error, "jobs are gone that were not done");
            let _ = self.gap.set(error.for_good());
        }
        is_gap
    }
}

async fn work_on<Rt, A: Future<Output = Result<(), Error>>>(
    intake: Arc<Intake>,
    answer: impl Fn(Job<Rt>) -> A,
    errors: Arc<Errors>,
) {
    loop {
        match intake.next::<Rt>().await {
            Ok(Some(job)) => {
                job.renew_until_answered();
                if let Err(error) = answer(job).await {
                    let _ = errors.failure.set(error);
                    return intake.begin_close();
                }
            }
            Err(error) if errors.note_gap(error.clone()) => {}
            Ok(None) | Err(_) => return,
        }
    }
}

/// The result of `work`, or why it has failed, which may be a panic.
pub(crate) async fn attempt<W, R, E>(work: impl FnOnce() -> W) -> Result<R, String>
where
    W: Future<Output = Result<R, E>>,
    E: fmt::Display,
{
    // Nothing that the work has left inconsistent is used here after a panic.
    let mut work = pin!(catch_unwind(AssertUnwindSafe(work)).map_err(panicked)?);
    poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(cx))) {
        Ok(polled) => polled.map_err(|error| error.to_string()),
        Err(panic) => Poll::Ready(Err(panicked(panic))),
    })
    .await
}

fn panicked(panic: Box<dyn Any + Send>) -> String {
    match panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied()) {
        Some(message) => format!("the worker has panicked: {message}"),
        None => "the worker has panicked".to_owned(),
    }
}

/// So that a function can return the record that it got.
impl Outcome for Record {
    fn result(self) -> Option<NewRecord> {
        Some(NewRecord::new(self.payload))
    }
}
