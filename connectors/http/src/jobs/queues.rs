//! The workers and open jobs of one service.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use netchan::{ChannelName, Error, ErrorKind, Node};
use tokio::sync::{Notify, SetOnce};
use tokio::time::sleep;

use super::held::Held;
use super::request::Settings;
use super::table::Table;
use super::worker::SharedWorker;
use crate::limits::MAX_WORKERS;
use crate::lock::lock;
use crate::response::Refusal;

/// A lease ends at most this much too late.
const SWEEP_INTERVAL: Duration = Duration::from_millis(250);
/// A stop looks this often whether the last job is answered.
const STOP_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(crate) struct Queues {
    pub(super) node: Node,
    pub(super) long_poll: Duration,
    pub(super) stopping: SetOnce<()>,
    workers: Mutex<HashMap<(ChannelName, Settings), Arc<SharedWorker>>>,
    /// Held while a worker is opened, so that clients which begin together get the same one.
    opening: tokio::sync::Mutex<()>,
    /// Wakes the sweeper, which sleeps while there is no worker.
    opened: Arc<Notify>,
    table: Mutex<Table<Held>>,
}

impl Queues {
    pub(crate) fn start(node: &Node, long_poll: Duration) -> Arc<Queues> {
        let queues = Arc::new(Queues {
            node: node.clone(),
            long_poll,
            stopping: SetOnce::new(),
            workers: Mutex::default(),
            opening: tokio::sync::Mutex::default(),
            opened: Arc::default(),
            table: Mutex::default(),
        });
        tokio::spawn(sweep_while_used(Arc::downgrade(&queues), Arc::clone(&queues.opened)));
        queues
    }

    pub(super) fn table(&self) -> MutexGuard<'_, Table<Held>> {
        lock(&self.table)
    }

    pub(super) async fn worker(
        &self,
        name: &ChannelName,
        settings: &Settings,
    ) -> Result<Arc<SharedWorker>, Refusal> {
        let key = (name.clone(), settings.clone());
        let known = || lock(&self.workers).get(&key).cloned();
        if let Some(worker) = known() {
            return Ok(worker);
        }
        let _opening = self.opening.lock().await;
        if let Some(worker) = known() {
            return Ok(worker);
        }
        if lock(&self.workers).len() >= MAX_WORKERS {
            return Err(Refusal::busy(format!(
                "clients take the jobs of {MAX_WORKERS} other groups; try again"
            )));
        }
        let worker = Box::pin(SharedWorker::open(&self.node, name, settings)).await.map_err(refusal)?;
        lock(&self.workers).insert(key.clone(), Arc::clone(&worker));
        self.opened.notify_one();
        Ok(worker)
    }

    /// Makes the next take open another worker.
    pub(super) fn forget(&self, ended: &Arc<SharedWorker>) {
        lock(&self.workers).retain(|_, worker| !Arc::ptr_eq(worker, ended));
    }

    /// Hands out no more jobs. Answers are still accepted.
    pub(crate) fn stop(&self) {
        let _ = self.stopping.set(()); // a second call changes nothing
    }

    pub(crate) async fn all_answered(&self) {
        while !self.table().is_empty() {
            sleep(STOP_INTERVAL).await;
        }
    }

    /// Returns all jobs to the node, whose shutdown would otherwise wait for them.
    pub(crate) fn close(&self) {
        self.table().lose_all().into_iter().for_each(|(held, lease_left)| held.interrupt(lease_left));
        lock(&self.workers).clear();
    }

    /// Returns true if anything is left to look after.
    fn sweep(&self) -> bool {
        let expired = self.table().lose_expired(Held::grace);
        expired.into_iter().for_each(Held::expire);
        let has_workers = {
            let mut workers = lock(&self.workers);
            workers.retain(|_, worker| {
                worker.return_old_jobs();
                // A take that waits, or a job that a client has, holds a further reference.
                worker.was_used_lately() || Arc::strong_count(worker) > 1
            });
            !workers.is_empty()
        };
        has_workers || !self.table().is_empty()
    }
}

impl Drop for Queues {
    fn drop(&mut self) {
        self.close();
        self.opened.notify_one();
    }
}

pub(super) fn refusal(error: Error) -> Refusal {
    match error.kind() {
        ErrorKind::NoChannel | ErrorKind::Deleted => Refusal::not_found(
            "this machine has no such channel; `netchan create NAME --queue` creates one for jobs",
        ),
        _ => error.into(),
    }
}

async fn sweep_while_used(queues: Weak<Queues>, opened: Arc<Notify>) {
    while let Some(is_busy) = queues.upgrade().map(|queues| queues.sweep()) {
        if is_busy { sleep(SWEEP_INTERVAL).await } else { opened.notified().await }
    }
}
