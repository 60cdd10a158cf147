//! Runs a function for each value of a worker.

use std::any::TypeId;
use std::fmt;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Typed, TypedJob};
use crate::api::blocking::BlockingRuntime;
use crate::api::worker::Worker;
use crate::api::worker::run::{Plain, attempt};
use crate::api::worker::undecodable::Judge;
use crate::driver::Runtime;
use crate::error::Error;

/// The value of a function for typed jobs: a future of its result, or with threads the result itself. `Kind` tells the two apart.
#[diagnostic::on_unimplemented(
    note = "return a future of a `Result`, or with `netchan::blocking` the `Result` itself"
)]
pub trait TypedHandling<Rt, U, E, Kind>: Send {
    #[doc(hidden)]
    fn outcome(self) -> impl Future<Output = Result<U, E>> + Send;
}

impl<Rt, W: Future<Output = Result<U, E>> + Send, U, E> TypedHandling<Rt, U, E, ()> for W {
    fn outcome(self) -> impl Future<Output = Result<U, E>> + Send {
        self
    }
}

impl<Rt: BlockingRuntime, U: Send, E: Send> TypedHandling<Rt, U, E, Plain<()>> for Result<U, E> {
    async fn outcome(self) -> Result<U, E> {
        self
    }
}

impl<Rt: Runtime, T: Send + Sync + 'static> Typed<Worker<Rt>, T> {
    /// Calls `work` for each job, like [`Worker::run`]. It returns a future of a `Result`, or with threads the `Result` itself. Its value
    /// is the job's result, encoded like the jobs; `()` is none.
    ///
    /// A job whose value cannot be decoded is put off for a second, and fails after that, unless it
    /// [waits for an upgrade](super::TypedBuilder::wait_for_upgrade). A worker that encrypts fails none before it has decrypted one.
    ///
    /// # Errors
    /// [`ErrorKind::Decode`](crate::ErrorKind::Decode) if the worker seems to have the wrong key or type: it cannot decode 10 jobs in a row,
    /// or it has decoded none of at least 3, or it has decrypted none and expects no more. The remaining jobs stay in the queue.
    /// Otherwise like [`Worker::run`].
    ///
    /// # Cancel safety
    /// Like [`Worker::run`].
    pub fn run<F, W, U, E, Kind: 'static>(self, at_once: usize, work: F) -> Rt::Output<Result<(), Error>>
    where
        F: Fn(Arc<TypedJob<Rt, T>>) -> W + Send + Sync + 'static,
        W: TypedHandling<Rt, U, E, Kind> + 'static,
        U: Serialize + DeserializeOwned + 'static,
        E: fmt::Display + 'static,
    {
        let (work, has_result) = (Arc::new(work), TypeId::of::<U>() != TypeId::of::<()>());
        let intake = self.handle.intake();
        self.handle.for_each(at_once, move |job| {
            let value = intake.undecodable.decode(&job, &self.form, Judge::Run);
            let job = value.map(|value| Some(TypedJob::new(value?, job, self.form.clone())));
            let work = Arc::clone(&work);
            async move {
                let Some(job) = job?.map(Arc::new) else { return Ok(()) };
                let value = attempt(|| work(Arc::clone(&job)).outcome()).await;
                match value.map(|value| has_result.then(|| job.encode(&value)).transpose()) {
                    Ok(Ok(result)) => job.finish(result),
                    Ok(Err(error)) => job.fail(error),
                    Err(reason) => job.fail(reason),
                }
                Ok(())
            }
        })
    }
}
