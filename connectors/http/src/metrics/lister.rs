//! Lists the channels for the page of metrics, which must not wait while they are recovered after a crash.

use std::sync::Arc;
use std::time::Duration;

use netchan::{Error, LogInfo, Node};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// The time that a page waits for the whole list. Prometheus gives up after 10 s.
const PATIENCE: Duration = Duration::from_secs(1);

/// It lets one whole list run at a time, since each keeps a thread.
#[derive(Clone, Debug)]
pub(super) struct Lister(Arc<Semaphore>);

impl Lister {
    pub(super) fn new() -> Lister {
        Lister(Arc::new(Semaphore::new(1)))
    }

    /// All channels, or those that are ready if that takes long. The whole list then goes on, so that a later page has all.
    pub(super) async fn channels(&self, node: &Node) -> Result<Vec<LogInfo>, Error> {
        if let Ok(turn) = Arc::clone(&self.0).try_acquire_owned() {
            let asked = node.clone();
            let whole = tokio::spawn(async move {
                let _turn = turn;
                asked.channels("").await
            });
            if let Ok(Ok(listed)) = timeout(PATIENCE, whole).await {
                return listed;
            }
        }
        node.ready_channels().await
    }
}
