//! The native worker that gets the jobs of a group for all clients. The node therefore applies its usual rules for keys and turns.
//!
//! It has no limit of attempts. The node would otherwise blame a job when this worker is lost, although no client may have seen that job, and
//! would stop all clients to run it alone. Each take brings its own limit instead.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use netchan::workers::{Job, Worker};
use netchan::{AsRecord, ChannelName, Error, ErrorKind, Node, Offset};
use netchan_proto::limits::GATHER_TIME;
use tokio::time::{Instant, timeout_at};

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
        let stock = Stock { jobs: VecDeque::new(), gone: Vec::new(), job_len: 1, used: Instant::now() };
        Ok(Arc::new(SharedWorker {
            worker: builder.wait(false).give_up_after(PATIENCE).open().await?,
            assign: settings.assign,
            ready_at: Instant::now() + if waits_for_others { GATHER_TIME } else { Duration::ZERO },
            sealed_results: are_results_sealed.then_some(results),
            turn: tokio::sync::Mutex::default(),
            stock: Mutex::new(stock),
        }))
    }

    pub(super) fn stock(&self) -> MutexGuard<'_, Stock> {
        let mut stock = lock(&self.stock);
        stock.used = Instant::now();
        stock
    }

    pub(super) async fn turn(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    /// Fills the stock with up to `most` jobs, and waits for the first `until` then. Returns false if the worker has ended. Cancel safe.
    pub(super) async fn gather(&self, most: usize, mut until: Instant) -> Result<bool, Error> {
        let missing = {
            let stock = self.stock();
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
                Ok(None) => return Ok(false),
                Err(error) => {
                    let ErrorKind::Gap { from, to, .. } = error.kind() else { return Err(error) };
                    tracing::error!(%error, "records are gone before anybody has worked on them");
                    stock.gone.push(Gone { from, to, message: error.to_string() });
                }
            }
            until = until.min(stock.used + LINGER);
        }
        Ok(true)
    }

    /// Returns the jobs that have waited too long to the node. Returns true if the worker was used lately.
    pub(super) fn tidy(&self) -> bool {
        let mut stock = lock(&self.stock);
        let old = stock.jobs.partition_point(|(_, came)| came.elapsed() >= STOCK_TIME);
        stock.jobs.drain(..old).for_each(|(job, _)| drop(job.give_back()));
        stock.used.elapsed() < IDLE_TIME
    }
}

impl Stock {
    pub(super) fn has_jobs(&self) -> bool {
        !self.jobs.is_empty()
    }

    fn push(&mut self, job: Job) {
        // The client's own lease is kept in the table, and may be longer than that of the shared worker.
        job.renew_until_answered();
        self.job_len = len(&job);
        self.jobs.push_back((job, self.used));
    }

    /// Takes the jobs for one response. The last one may exceed `bytes`.
    pub(super) fn take(&mut self, take: &Take, most: usize, bytes: usize) -> Vec<Job> {
        // If the last attempt of a job that has failed before kills its client, no other job is to die with it.
        let runs_alone = |job: &Job| job.attempt() > 1 && take.is_last(job.attempt());
        let (mut count, mut used) = (0, 0);
        for (job, _) in self.jobs.iter().take(most.min(take.max)) {
            if used >= bytes || runs_alone(job) {
                break;
            }
            (count, used) = (count + 1, used + len(job));
        }
        self.jobs.drain(..count.max(1).min(self.jobs.len())).map(|(job, _)| job).collect()
    }
}

/// About the memory that a job takes.
pub(super) fn len(job: &Job) -> usize {
    let record = job.as_record();
    size_of::<Job>() + record.payload.len() + record.key.map_or(0, <[u8]>::len) + record.headers.len()
}
