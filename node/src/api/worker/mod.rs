//! Workers, which share the records of a channel: each record is handled by one of them.

mod builder;
mod groups;
mod intake;
mod job;
mod retries;
pub(super) mod run;
pub(super) mod undecodable;

use std::fmt;
use std::future::poll_fn;
use std::sync::{Arc, Weak};

use netchan_proto::ChannelName;

pub use self::builder::WorkerBuilder;
use self::intake::Intake;
pub use self::job::Job;
pub use self::run::{Handling, Outcome};
use crate::api::time_limit::RunInTime;
use crate::client::jobs::Closing;
use crate::driver::{NodeRuntime, Runtime};
use crate::error::Error;
use crate::event::{Event, Events};

/// Gets jobs: the records of a channel, shared with the other workers of its group. A job that is not answered, because
/// its worker has failed or is gone, is given to another one, so that none is lost.
///
/// It holds as many jobs as the program works on at the same time, and some more while it answers them within
/// milliseconds. Dropped, it takes no more jobs; those that the program still has can be answered.
///
/// One worker can have many logs, which take turns: the partitions of a channel, the channels that match a pattern, and
/// those of [all](WorkerBuilder::all) members of a cluster.
///
/// # Examples
/// [`run`](Self::run) answers each job with the result of a function, here for up to four jobs at a time. [`Job`] shows how to answer by hand.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// # node.sender("orders").open().await?.append(["one coffee", "two teas"]).await?;
/// # node.seal("orders").await?;
/// let worker = node.worker("orders").open().await?;
/// let working = worker.run(4, |job| async move {
///     println!("making {:?}", job.payload);
///     Ok::<_, netchan::Error>(()) // After an error, the job would be tried again.
/// });
/// working.await?; // It returns when the channel is sealed and all jobs are done.
/// # Ok(()) }
/// ```
#[must_use = "dropped, it gets no jobs"]
pub struct Worker<Rt: Runtime> {
    intake: Arc<Intake>,
    name: ChannelName,
    events: Events,
    refuses_bytes: bool,
    _runtime: Arc<NodeRuntime<Rt>>,
}

impl<Rt: Runtime> Worker<Rt> {
    /// The same worker, whose jobs take no bytes as results. Dropping it does not close the worker.
    pub(super) fn refusing_bytes(&self) -> Worker<Rt> {
        Worker {
            intake: self.intake(),
            name: self.name.clone(),
            events: self.events.clone(),
            refuses_bytes: true,
            _runtime: Arc::clone(&self._runtime),
        }
    }

    pub(super) fn intake(&self) -> Arc<Intake> {
        Arc::clone(&self.intake)
    }

    /// The channel's name. For a pattern it has `_` in place of each `*`; [`Job::channel`] has that of a job.
    #[must_use]
    pub fn name(&self) -> &ChannelName {
        &self.name
    }

    /// Returns the next job, or `None` if the channel is sealed and every job of the group is done. Several tasks may
    /// wait for jobs of one worker. A worker of a pattern or of [all](WorkerBuilder::all) members waits for further channels
    /// instead, as long as it [follows](WorkerBuilder::follow).
    ///
    /// # Errors
    /// [`ErrorKind::Gap`](crate::ErrorKind::Gap) once, for records that are gone before anybody has worked on them. Any
    /// other error has ended the worker. A lost connection is not an error.
    ///
    /// # Cancel safety
    /// Cancel safe: no job is lost.
    pub fn next(&self) -> Rt::Output<Result<Option<Job<Rt>>, Error>> {
        let (intake, refuses_bytes) = (self.intake(), self.refuses_bytes);
        Rt::try_run(async move {
            let mut job = intake.next().await?;
            job.iter_mut().for_each(|job| job.refuses_bytes = refuses_bytes);
            Ok(job)
        })
    }

    /// Waits for the next event of the connection: connected, lost, resumed. `None` if the worker has ended. Jobs come meanwhile.
    ///
    /// A worker of many logs reports [`Event::Joined`] whenever it opens one, [`Event::Left`] at its end, and
    /// [`Event::Unavailable`] if its node refuses it. The other logs go on then.
    ///
    /// # Cancel safety
    /// Cancel safe: no event is lost.
    #[must_use = "the event is in the result"]
    pub fn next_event(&self) -> Rt::Output<Option<Event>> {
        let events = self.events.clone();
        Rt::run_or(|_| None, async move { poll_fn(|cx| events.poll_next(cx)).await })
    }

    /// Returns a handle that stops this worker gently, also while it [runs](Self::run).
    /// [`Node::shutdown`](crate::Node::shutdown) does the same for all workers of a node.
    #[must_use]
    pub fn stopper(&self) -> Stopper {
        Stopper(Arc::downgrade(&self.intake))
    }

    /// Lets other workers have its keys and turns once it has not asked for a second, also while it has jobs.
    #[doc(hidden)]
    pub fn keep_share_only_while_asking(&self) {
        self.intake.single.iter().for_each(|queue| queue.keep_share_only_while_asking());
        self.intake.pool.keep_share_only_while_asking();
    }

    /// Takes no more jobs. Ready when all that the program has are answered, and the answers have taken effect.
    ///
    /// # Errors
    /// The error that has ended the worker.
    ///
    /// # Cancel safety
    /// The worker takes no more jobs even if this is dropped.
    pub fn drain(self) -> Rt::Output<Result<(), Error>> {
        self.intake.begin_close();
        let intake = Arc::clone(&self.intake);
        Rt::try_run(async move { poll_fn(|cx| intake.poll_ended(cx.waker())).await })
    }
}

impl<Rt: Runtime> fmt::Debug for Worker<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker").field("channel", self.name()).finish_non_exhaustive()
    }
}

impl<Rt: Runtime> Drop for Worker<Rt> {
    fn drop(&mut self) {
        if !self.refuses_bytes {
            self.intake.begin_close();
        }
    }
}

/// Stops a worker from another task or thread. Made by [`Worker::stopper`].
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// # node.sender("orders").open().await?;
/// let worker = node.worker("orders").open().await?;
/// let stopper = worker.stopper();
/// let working = tokio::spawn(worker.run(4, |_job| async { Ok::<_, netchan::Error>(()) }));
///
/// stopper.stop();
/// working.await??;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Stopper(Weak<Intake>);

impl Stopper {
    /// Makes the worker begin no more jobs. This does not wait: [`Worker::run`] returns when those that it has begun are finished, and
    /// [`Worker::next`] returns `None`.
    pub fn stop(&self) {
        self.0.upgrade().inspect(|intake| intake.begin_close());
    }
}
