//! Lists channels and groups for the page of metrics, which must not wait while their logs are recovered after a crash.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use netchan::{Error, LogInfo, Node, QueueInfo};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::lock::lock;

/// The time that a page waits for each list. Prometheus gives up after 10 s.
const PATIENCE: Duration = Duration::from_secs(1);

/// It lets one list of each kind run at a time, since each keeps a thread.
#[derive(Clone, Debug)]
pub(super) struct Lister {
    channels: Arc<Semaphore>,
    groups: Arc<Semaphore>,
    /// The newest list of groups that has ended, also if no page has waited for it.
    last_groups: Arc<Mutex<Vec<QueueInfo>>>,
}

impl Lister {
    pub(super) fn new() -> Lister {
        Lister {
            channels: Arc::new(Semaphore::new(1)),
            groups: Arc::new(Semaphore::new(1)),
            last_groups: Arc::default(),
        }
    }

    /// The channels that can be opened, or those that are ready if that takes long. The page counts the others as omitted.
    pub(super) async fn channels(&self, node: &Node) -> Result<Vec<LogInfo>, Error> {
        let asked = node.clone();
        match if_quick(&self.channels, async move { asked.channel_entries("").await }).await {
            Some(entries) => Ok(entries?.into_iter().flatten().collect()),
            None => node.ready_channels().await,
        }
    }

    /// All groups, or the previous list if that takes long: a metric that is left out would resolve its alert.
    pub(super) async fn groups(&self, node: &Node) -> Result<Vec<QueueInfo>, Error> {
        let asked = node.clone();
        let last = Arc::clone(&self.last_groups);
        let list = move || asked.own_queues().map(|groups| *lock(&last) = groups);
        if_quick(&self.groups, async move { spawn_blocking(list).await.unwrap_or(Ok(())) })
            .await
            .transpose()?;
        Ok(lock(&self.last_groups).clone())
    }
}

/// Waits for `list` for a while. It goes on afterwards, so that a later page finds the logs recovered.
async fn if_quick<T: Send + 'static>(
    turns: &Arc<Semaphore>,
    list: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    let turn = Arc::clone(turns).try_acquire_owned().ok()?;
    let running = tokio::spawn(async move {
        let _turn = turn;
        list.await
    });
    timeout(PATIENCE, running).await.ok()?.ok()
}
