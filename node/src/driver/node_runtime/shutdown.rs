//! The order in which a node stops.
//!
//! Its workers finish first, while all else works: a job may still send, call and receive. Its publishers follow, while it still serves:
//! they may publish to this very node, need the cluster to find their channel, or have to take over the data directory. With a shared
//! directory, the workers of other machines finish next. Then it tells its peers, ends its tasks, and closes the directory.

use std::sync::{Arc, Weak};
use std::time::Duration;

use netchan_proto::Instant;

use crate::client::jobs::{Closing, HoldsJobs};
use crate::client::publisher::{SendQueue, Untold};
use crate::driver::tasks::Tasks;
use crate::driver::{NodeRuntime, Runtime, ShutdownReport};
use crate::error::Error;
use crate::reply::oneshot;
use crate::sync::Mutex;
use crate::wake::lock;

/// Peers are told at the latest when one part in so many of the time is left, so that an unreachable node does not take all of it.
const PEERS_PART: u32 = 10;
/// The same for publishers, and jobs that take too long. They deliver during the jobs too, so they need little time afterwards.
const PUBLISHERS_PART: u32 = 5;

/// The progress of a shutdown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    #[default]
    Running,
    /// Publishers take no more records, and deliver those that they have.
    Delivering,
    /// The node serves no new streams, and does not take the data directory.
    Closing,
}

/// The state that a node keeps for its shutdown.
#[derive(Debug)]
pub(super) struct Shutdown<Task> {
    state: Mutex<State>,
    workers: Tasks<Task>,
    publishers: Tasks<Task>,
    /// Each call has a task, which goes on if its future is dropped.
    calls: Tasks<Task>,
    /// The failed records of publishers that are gone, and whose error the program never got.
    pub(super) untold: Arc<Untold>,
}

impl<Task> Shutdown<Task> {
    pub(super) fn new(uses_stderr: bool) -> Shutdown<Task> {
        Shutdown {
            state: Mutex::default(),
            workers: Tasks::default(),
            publishers: Tasks::default(),
            calls: Tasks::default(),
            untold: Arc::new(Untold::new(uses_stderr)),
        }
    }

    /// The queues of all publishers.
    pub(super) fn queues(&self) -> Vec<Arc<SendQueue>> {
        let state = lock(&self.state);
        let delivering = state.deliveries.iter().map(|delivery| Arc::clone(&delivery.queue));
        state.queues.iter().filter_map(Weak::upgrade).chain(delivering).collect()
    }
}

#[derive(Debug, Default)]
struct State {
    stage: Stage,
    /// The queues of publishers, until the shutdown moves them to `deliveries`.
    queues: Vec<Weak<SendQueue>>,
    deliveries: Vec<Delivery>,
    callers: Vec<Weak<dyn Closing>>,
    /// The queues of workers, until the shutdown moves them to `draining`.
    workers: Vec<Weak<dyn HoldsJobs>>,
    draining: Option<Vec<Arc<dyn HoldsJobs>>>,
}

/// A publisher that was told to finish. It is kept so that each call reports its records.
#[derive(Clone, Debug)]
struct Delivery {
    queue: Arc<SendQueue>,
    /// A sender that was closed before may have ended its stream, and then never learns of a sync.
    was_closed: bool,
}

impl Delivery {
    /// Counts the records that are left, and warns of them unless the program has got their error.
    fn report(&self) -> u64 {
        if self.queue.is_of_push() {
            return 0;
        }
        let is_told = self.queue.is_end_told();
        self.queue.count_untold_in(None);
        let records = if self.was_closed { self.queue.unacknowledged() } else { self.queue.undurable() };
        // The two may be the same records.
        let records = records.max(self.queue.lost_untold());
        if records > 0 && !is_told {
            tracing::warn!(channel = %self.queue.name(), records, "the node has shut down with records that may be lost");
        }
        records
    }
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    pub(super) fn stage(&self) -> Stage {
        lock(&self.shutdown.state).stage
    }

    pub(super) fn is_closing(&self) -> bool {
        self.stage() == Stage::Closing
    }

    /// Runs the driver of a link, which a shutdown waits for while the node still serves.
    pub(in crate::driver) fn spawn_link(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.shutdown.publishers.add(Rt::spawn(Box::pin(task)));
    }

    /// Warns of lost records, on stderr if no log would show that.
    pub(crate) fn warn_of_loss(&self, loss: &Error) {
        self.shutdown.untold.warn(loss);
    }

    /// Has a publisher finish at the shutdown.
    pub(in crate::driver) fn deliver_at_shutdown(&self, queue: &Arc<SendQueue>) {
        let mut state = lock(&self.shutdown.state);
        if state.stage != Stage::Running {
            return queue.begin_close();
        }
        queue.count_untold_in((!queue.is_of_push()).then(|| Arc::clone(&self.shutdown.untold)));
        state.queues.retain(|queue| queue.strong_count() > 0);
        state.queues.push(Arc::downgrade(queue));
    }

    /// Has a caller finish at the shutdown.
    pub(in crate::driver) fn close_caller_at_shutdown(&self, caller: &Arc<impl Closing + 'static>) {
        let mut state = lock(&self.shutdown.state);
        if state.stage != Stage::Running {
            return caller.begin_close();
        }
        state.callers.retain(|caller| caller.strong_count() > 0);
        let caller = Arc::downgrade(caller);
        state.callers.push(caller);
    }

    /// Has a worker's queue give out no more jobs once the shutdown begins.
    pub(in crate::driver) fn drain_at_shutdown(&self, queue: &Arc<impl HoldsJobs + 'static>) {
        let mut state = lock(&self.shutdown.state);
        if state.draining.is_some() {
            return queue.begin_close();
        }
        state.workers.retain(|queue| queue.strong_count() > 0);
        let queue = Arc::downgrade(queue);
        state.workers.push(queue);
    }

    /// Runs the driver of a worker, which a shutdown waits for before all else.
    pub(in crate::driver) fn spawn_worker(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.shutdown.workers.add(Rt::spawn(Box::pin(task)));
    }

    /// See [`Node::shutdown`](crate::Node::shutdown).
    pub(crate) async fn shut_down(self: Arc<Self>, deadline: Duration) -> Result<ShutdownReport, Error> {
        tracing::info!(?deadline, "the node stops");
        let draining = self.drain_workers();
        if draining.is_empty() {
            self.close_clients();
        }
        let (runtime, began, (reply, result)) = (Arc::clone(&self), self.now(), oneshot());
        self.shutdown.calls.add(Rt::spawn(Box::pin(async move {
            let untold = Arc::clone(&runtime.shutdown.untold);
            let result = runtime.finish_shutdown(began, deadline, draining).await;
            match result {
                Err(error) if !reply.is_awaited() => {
                    untold.warn(format_args!("the shutdown has failed: {error}"))
                }
                result => reply.send(result),
            }
        })));
        result.await?
    }

    pub(crate) fn is_draining(&self) -> bool {
        lock(&self.shutdown.state).draining.is_some()
    }

    /// Tells workers to begin no more jobs, and returns their queues.
    fn drain_workers(&self) -> Vec<Arc<dyn HoldsJobs>> {
        let mut state = lock(&self.shutdown.state);
        let workers = state.workers.drain(..).filter_map(|queue| queue.upgrade()).collect();
        let draining = state.draining.get_or_insert(workers).clone();
        drop(state);
        draining.iter().for_each(|queue| queue.begin_close());
        draining
    }

    /// Tells publishers and callers to finish.
    fn close_clients(&self) -> Vec<Delivery> {
        let mut state = lock(&self.shutdown.state);
        if state.stage == Stage::Running {
            state.stage = Stage::Delivering;
            let queues = state.queues.drain(..).filter_map(|queue| queue.upgrade());
            state.deliveries =
                queues.map(|queue| Delivery { was_closed: queue.is_refusing(), queue }).collect();
        }
        let (callers, deliveries) = (std::mem::take(&mut state.callers), state.deliveries.clone());
        drop(state);
        callers.iter().filter_map(Weak::upgrade).for_each(|caller| caller.begin_close());
        deliveries.iter().for_each(|delivery| delivery.queue.close_durably());
        deliveries
    }

    async fn finish_shutdown(
        self: Arc<Self>,
        began: Instant,
        deadline: Duration,
        draining: Vec<Arc<dyn HoldsJobs>>,
    ) -> Result<ShutdownReport, Error> {
        let (until, Shutdown { workers, publishers, .. }) = (began.plus(deadline), &self.shutdown);
        self.bucket.stop(deadline);
        workers.wait(began.plus(deadline - deadline / PUBLISHERS_PART), self.runtime.timer()).await;
        // These may still be done, but can no longer send. So a failure is not theirs, and costs them no attempt.
        let unfinished = || draining.iter().map(|queue| queue.unfinished() as u64).sum::<u64>();
        let (late, now) = (unfinished(), self.now());
        // Half of the time until the peers are told is left for the answers to get there.
        let returns_at = began.plus(deadline - (deadline / PUBLISHERS_PART + deadline / PEERS_PART) / 2);
        draining.iter().for_each(|queue| queue.interrupt(now, returns_at));
        let deliveries = self.close_clients();
        // Another program may go on with the queues at once, where remote workers cannot reach it to keep their jobs.
        // They get half of the time that is left, since the groups still have to be saved.
        let (node, dismissed_until) = (self.node(), self.now().plus(until.since(self.now()) / 2));
        if self.settings.shared {
            node.dismiss_workers();
        }
        for tasks in [workers, publishers] {
            tasks.wait(began.plus(deadline - deadline / PEERS_PART), self.runtime.timer()).await;
        }
        self.poll_until(dismissed_until, || !node.dismisses_workers() || node.remote_workers().is_zero())
            .await;
        self.correct_retirement().await;

        lock(&self.shutdown.state).stage = Stage::Closing;
        self.stop_serving(until, deadline);
        // Waits for a thread that is just taking over the data directory, whose node must be shut down too.
        let turn = Arc::clone(&self.directory.turn);
        Rt::spawn_blocking(move || drop(lock(&turn))).await?;
        self.stop_serving(until, deadline);
        self.forget_seeds();
        // A node that never accepted on it would leave peers waiting until its last handle is dropped.
        drop(self.given_listener.take());
        self.socket_task.end(until, self.runtime.timer()).await;
        let connections = self.tasks.end(until, self.runtime.timer()).await
            + workers.end(until, self.runtime.timer()).await
            + publishers.end(until, self.runtime.timer()).await;
        // Only now, since jobs receive, and publishers ask, until their tasks have ended.
        self.ending.end();

        let jobs = late.max(unfinished());
        if jobs > 0 {
            tracing::warn!(jobs, "the node has shut down with jobs that may run again");
        }
        let records = self.shutdown.untold.records() + deliveries.iter().map(Delivery::report).sum::<u64>();
        let node = self.node();
        if node.has_directory() {
            Rt::spawn_blocking(move || node.close()).await??;
        }
        lock(&self.committer).take();
        if let Some(error) = self.lost_at_return.get() {
            return Err(error.clone());
        }
        let report = ShutdownReport { connections, records, jobs };
        // Jobs that are left run again, so they are no loss.
        if records > 0 {
            report.into_result()?;
        }
        Ok(report)
    }

    fn stop_serving(&self, until: Instant, deadline: Duration) {
        let node = self.node();
        node.cluster().inspect(|cluster| cluster.leave());
        node.shut_down(until.since(self.now()));
        self.bucket.stop(deadline);
    }
}
