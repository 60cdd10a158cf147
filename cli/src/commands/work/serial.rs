//! Blocking work beside the tasks that renew leases.

use tokio::sync::Mutex;

/// Writes to stderr, whose reader may stall.
pub(super) static STDERR: Serial = Serial(Mutex::const_new(()));

/// Runs one kind of blocking work in order, so that it takes one thread however many jobs there are.
#[derive(Debug, Default)]
pub(super) struct Serial(Mutex<()>);

impl Serial {
    /// The result is the default if the program is ending.
    pub(super) async fn run<T: Default + Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let _turn = self.0.lock().await;
        tokio::task::spawn_blocking(work).await.unwrap_or_default()
    }
}
