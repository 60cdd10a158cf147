//! Runs a function for each job.

use std::fmt;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use netchan_proto::groups::message::JobMessage;
use netchan_proto::{NewRecord, Record};

use super::{Intake, Job, Worker};
use crate::client::jobs::Closing;
use crate::driver::{BoxFuture, Runtime};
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

impl<Rt: Runtime> Worker<Rt> {
    /// Calls `work` for each job, for `at_once` jobs at a time, until the channel is sealed and every job is done. What it
    /// returns is the job's result; if it returns an error or panics, the job has failed.
    ///
    /// # Errors
    /// The error that has ended the worker.
    ///
    /// # Cancel safety
    /// Dropped, it takes no more jobs, and those that are worked on have failed.
    pub fn run<F, W, R, E>(self, at_once: usize, work: F) -> Rt::Output<Result<(), Error>>
    where
        F: Fn(Arc<Job<Rt>>) -> W + Send + Sync + 'static,
        W: Future<Output = Result<R, E>> + Send + 'static,
        R: Outcome + 'static,
        E: fmt::Display + Send + 'static,
    {
        let work = Arc::new(work);
        Rt::run(async move {
            let tasks: Vec<Rt::TaskHandle> = (0..at_once.max(1))
                .map(|_| {
                    let (intake, work) = (Arc::clone(&self.intake), Arc::clone(&work));
                    let task: BoxFuture<()> =
                        Box::pin(async move { work_on::<Rt, _, _, _, _>(&intake, &*work).await });
                    Rt::spawn(task)
                })
                .collect();
            for task in tasks {
                task.await;
            }
            self.intake.begin_close();
            poll_fn(|cx| self.intake.poll_ended(cx.waker())).await
        })
    }
}

async fn work_on<Rt, F, W, R, E>(intake: &Intake, work: &F)
where
    Rt: Runtime,
    F: Fn(Arc<Job<Rt>>) -> W,
    W: Future<Output = Result<R, E>> + Send,
    R: Outcome,
    E: fmt::Display,
{
    loop {
        let job = match intake.next::<Rt>().await {
            Ok(Some(job)) => Arc::new(job),
            Err(error) if matches!(error.kind(), ErrorKind::Gap { .. }) => {
                tracing::error!(%error, "records are gone before anybody has worked on them");
                continue;
            }
            Ok(None) | Err(_) => return,
        };
        let (number, attempt) = (job.offset.0, job.attempt());
        let answer = match caught(|| work(Arc::clone(&job))).await {
            Some(Ok(outcome)) => match outcome.result() {
                Some(result) => job.result(&result),
                None => JobMessage::Done(number),
            },
            Some(Err(error)) => JobMessage::Failed(number, attempt, error.to_string()),
            None => JobMessage::Failed(number, attempt, "the worker has panicked".to_owned()),
        };
        job.answer(answer);
    }
}

/// What the future returns; `None` if it panics.
async fn caught<W: Future>(work: impl FnOnce() -> W) -> Option<W::Output> {
    // Nothing that the work has left inconsistent is used here after a panic.
    let mut work = pin!(catch_unwind(AssertUnwindSafe(work)).ok()?);
    poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(cx))) {
        Ok(polled) => polled.map(Some),
        Err(_) => Poll::Ready(None),
    })
    .await
}

/// So that a function can return the record that it got.
impl Outcome for Record {
    fn result(self) -> Option<NewRecord> {
        Some(NewRecord::new(self.payload))
    }
}
