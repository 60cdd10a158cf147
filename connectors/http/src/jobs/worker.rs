//! The native worker that gets the jobs of a group for all clients. The node therefore applies its usual rules for keys and turns.
//!
//! It has no limit of attempts. The node would otherwise blame a job when this worker is lost, although no client may have seen that job, and
//! would stop all clients to run it alone. Each take brings its own limit instead.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use netchan::workers::{Job, Worker};
use netchan::{AsRecord, ChannelName, Error, ErrorKind, Node, Offset};
use netchan_proto::limits::GATHER_TIME;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::places::Places;
use super::request::{Assign, Settings, Take};
use crate::limits::JOB_PAGE;
use crate::lock::lock;
use crate::stream::PATIENCE;

/// A take waits this long after its first job for more. Meanwhile the node also learns how many it wants.
const LINGER: Duration = Duration::from_millis(2);
/// Jobs that no client has taken go back after this time, as they do from any worker.
const STOCK_TIME: Duration = Duration::from_secs(1);
/// An unused worker leaves its group after this time. Until then it would keep out workers that distribute in another way.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// It stays this long after a take that has passed many delayed jobs and got none. The next take then need not pass them again.
const LONG_IDLE_TIME: Duration = Duration::from_secs(15 * 60);
/// No client gives up this soon. An older take may have lost its client, since Varnish and HAProxy do not pass a hang-up on.
pub(super) const FRESH_TIME: Duration = Duration::from_secs(2);
/// A node that has found so many delayed jobs since the last look is still on its way through a backlog.
const MANY_DELAYED: usize = 1000;

#[derive(Debug)]
pub(super) struct SharedWorker {
    /// It is dropped before `stock`, so that those jobs lose no attempt.
    worker: Worker,
    pub(super) assign: Assign,
    /// It gets no job before then. By key, a worker of several partitions first waits for the others.
    pub(super) ready_at: Instant,
    /// The channel for its results, if that was sealed when it was opened.
    pub(super) sealed_results: Option<String>,
    /// Takes ask one after the other. A thousand that wait would otherwise have the node hand out jobs for all of them.
    turn: tokio::sync::Mutex<()>,
    places: Places,
    /// The channel, or its first partition.
    first_log: String,
    /// A channel may get its type until its first record, so this is asked at the first job.
    is_json: OnceLock<bool>,
    /// The delayed jobs that the node had found at the last look.
    delayed: AtomicUsize,
    stock: Mutex<Stock>,
}

/// All that has arrived and no response has yet. It outlasts a request that is dropped.
#[derive(Debug)]
pub(super) struct Stock {
    jobs: VecDeque<(Job, Instant)>,
    /// The offsets of jobs that were deleted before they had run.
    pub(super) gone: Vec<Gone>,
    /// The bytes of the newest job, by which the next take estimates how many fit into a response.
    job_len: usize,
    used: Instant,
    stays_until: Instant,
}

/// The state of the worker after a take has had its turn.
pub(super) enum Gathered {
    /// The stock has what came in time, which may be nothing.
    Running,
    /// The channel is sealed and all its jobs are done, or the node stops.
    Finished,
    Failed(Error),
}

/// The result of a take's turn. No other take adds to the stock until this is dropped.
pub(super) struct Turn<'a> {
    pub(super) gathered: Gathered,
    _lock: tokio::sync::MutexGuard<'a, ()>,
}

#[derive(Debug)]
pub(super) struct Gone {
    pub(super) from: Offset,
    pub(super) to: Offset,
    pub(super) message: String,
}

impl SharedWorker {
    pub(super) async fn open(
        node: &Node,
        name: &ChannelName,
        settings: &Settings,
    ) -> Result<Arc<Self>, Error> {
        // The worker would look for a missing channel on other members, with the rights of the node.
        let has_partitions = match node.info(format!("./{name}")).await {
            Err(error) if !matches!(error.kind(), ErrorKind::Partitioned { .. }) => return Err(error),
            info => info.is_err(),
        };
        let waits_for_others = has_partitions && settings.assign == Assign::ByKey;
        let results = format!("{}.results", name.base());
        let are_results_sealed = node.info(format!("./{results}")).await.is_ok_and(|info| info.sealed);
        let builder = node.worker(format!("./{name}")).group(&settings.group).attempts(0);
        let builder = match settings.assign {
            Assign::Any => builder,
            Assign::ByKey => builder.by_key(),
            Assign::InTurn => builder.in_turn(),
        };
        let now = Instant::now();
        let stock =
            Stock { jobs: VecDeque::new(), gone: Vec::new(), job_len: 1, used: now, stays_until: now };
        let worker = builder.wait(false).give_up_after(PATIENCE).open().await?;
        if settings.assign != Assign::Any {
            // A client with a long lease may be gone, and the others' keys must not wait for it.
            worker.keep_share_only_while_asking();
        }
        Ok(Arc::new(SharedWorker {
            worker,
            assign: settings.assign,
            ready_at: Instant::now() + if waits_for_others { GATHER_TIME } else { Duration::ZERO },
            sealed_results: are_results_sealed.then_some(results),
            turn: tokio::sync::Mutex::default(),
            places: Places::default(),
            first_log: if has_partitions { format!("./{name}@0") } else { format!("./{name}") },
            is_json: OnceLock::new(),
            delayed: AtomicUsize::new(0),
            stock: Mutex::new(stock),
        }))
    }

    pub(super) fn stock(&self) -> MutexGuard<'_, Stock> {
        let mut stock = lock(&self.stock);
        stock.used = Instant::now();
        stock
    }

    /// Waits for the take's turn, and [gathers](Self::gather). Returns `None` if its turn has not come by `until`. Cancel safe.
    ///
    /// Takes come in the order of their arrival. But once `fresh_until` has passed, one gives way to all newer ones.
    pub(super) async fn gather_in_turn(
        &self,
        most: usize,
        fresh_until: Instant,
        until: Instant,
    ) -> Option<Turn<'_>> {
        let place = self.places.join();
        loop {
            let gathering = async {
                let lock = timeout_at(until, self.turn.lock()).await.ok()?;
                Some(Turn { gathered: self.gather(most, until).await, _lock: lock })
            };
            let giving_way = async {
                sleep_until(fresh_until).await;
                place.until_overtaken().await;
            };
            tokio::select! {
                biased;
                gathered = gathering => return gathered,
                () = giving_way => timeout_at(until, place.until_newest()).await.ok()?,
            }
        }
    }

    /// Returns true if the node is still looking for a due job behind delayed ones.
    pub(super) fn is_passing_delayed(&self, node: &Node, name: &ChannelName, group: &str) -> bool {
        let found = node.postponed_jobs(name, group);
        found.saturating_sub(self.delayed.swap(found, Ordering::Relaxed)) >= MANY_DELAYED
    }

    /// Finds out what [`is_json`](Self::is_json) returns, once there is a job.
    pub(super) async fn learn_type(&self, node: &Node) {
        if self.is_json.get().is_none()
            && self.stock().has_jobs()
            && let Ok(described) = node.settings(&self.first_log).await
        {
            self.is_json.get_or_init(|| described.content.is_some_and(|content| content.as_str() == "json"));
        }
    }

    /// By key, has the node store a client's lease, so that a crash does not end it. The future is ready when that is durable.
    pub(super) fn keep(&self, job: &Job, lease: Duration) -> Option<BoxFuture<'static, Result<(), Error>>> {
        if self.assign == Assign::ByKey { job.keep_for(lease) } else { None }
    }

    /// Waits until the jobs in the stock are [kept](Self::keep) for this lease. A job that is lost meanwhile tells its client so later.
    pub(super) async fn keep_stock(&self, lease: Duration) {
        let storing: Vec<_> = self.stock().jobs.iter().filter_map(|(job, _)| self.keep(job, lease)).collect();
        join_all(storing).await;
    }

    pub(super) fn is_json(&self) -> bool {
        self.is_json.get() == Some(&true)
    }

    /// Fills the stock with up to `most` jobs, and waits for the first `until` then. Cancel safe.
    async fn gather(&self, most: usize, mut until: Instant) -> Gathered {
        let missing = {
            let mut stock = self.stock();
            stock.return_void_jobs();
            if stock.has_jobs() || !stock.gone.is_empty() {
                until = Instant::now() + LINGER;
            }
            most.min(JOB_PAGE.div_ceil(stock.job_len)).saturating_sub(stock.jobs.len())
        };
        let mut asked: FuturesUnordered<_> = (0..missing).map(|_| self.worker.next()).collect();
        while let Ok(Some(next)) = timeout_at(until, asked.next()).await {
            let mut stock = self.stock();
            match next {
                Ok(Some(job)) => stock.push(job),
                Ok(None) => return Gathered::Finished,
                Err(error) => {
                    let ErrorKind::Gap { from, to, .. } = error.kind() else {
                        return Gathered::Failed(error);
                    };
                    tracing::error!(%error, "jobs are gone that were not done");
                    stock.gone.push(Gone { from, to, message: error.to_string() });
                }
            }
            until = until.min(stock.used + LINGER);
        }
        Gathered::Running
    }

    /// Returns the jobs that have waited too long to the node.
    pub(super) fn return_old_jobs(&self) {
        let mut stock = lock(&self.stock);
        let old = stock.jobs.partition_point(|(_, came)| came.elapsed() >= STOCK_TIME);
        for (job, _) in stock.jobs.drain(..old) {
            // The answer is sent although nobody waits for it.
            drop(job.give_back());
        }
    }

    pub(super) fn was_used_lately(&self) -> bool {
        let stock = lock(&self.stock);
        stock.used.elapsed() < IDLE_TIME || Instant::now() < stock.stays_until
    }
}

impl Stock {
    pub(super) fn has_jobs(&self) -> bool {
        !self.jobs.is_empty()
    }

    /// Returns the jobs that no client may begin any more, as after a deletion of their records or a move of the group's cursor.
    pub(super) fn return_void_jobs(&mut self) {
        for (job, came) in std::mem::take(&mut self.jobs) {
            if job.is_lost() || job.is_truncated() {
                drop(job.give_back());
            } else {
                self.jobs.push_back((job, came));
            }
        }
    }

    pub(super) fn stay_longer(&mut self) {
        self.stays_until = Instant::now() + LONG_IDLE_TIME;
    }

    fn push(&mut self, job: Job) {
        // The client's own lease is kept in the table, and may be longer than that of the shared worker.
        job.renew_until_answered();
        self.job_len = len(&job);
        self.jobs.push_back((job, self.used));
    }

    /// Takes the jobs for one response. The last one may exceed `bytes`.
    pub(super) fn take(&mut self, take: &Take, most: usize, bytes: usize, is_fresh: bool) -> Vec<Job> {
        // If the last attempt of a job that has failed before kills its client, no other job is to die with it.
        let runs_alone = |job: &Job| job.failures() > 0 && take.is_last(job);
        let mut count = 0;
        let mut used = 0;
        for (job, _) in self.jobs.iter().take(most.min(take.max)) {
            if used >= bytes || runs_alone(job) {
                break;
            }
            count += 1;
            used += len(job);
        }
        // The end of this lease would make the job dead. A client that is still there asks again at once, and gets it then.
        let may_die = count <= 1 && self.jobs.front().is_some_and(|(job, _)| take.is_last(job));
        if may_die && !is_fresh {
            return Vec::new();
        }
        // The count is 0 if the first job runs alone.
        let count = count.max(1).min(self.jobs.len());
        self.jobs.drain(..count).map(|(job, _)| job).collect()
    }
}

/// About the memory that a job takes.
pub(super) fn len(job: &Job) -> usize {
    let record = job.as_record();
    size_of::<Job>() + record.payload.len() + record.key.map_or(0, <[u8]>::len) + record.headers.len()
}
