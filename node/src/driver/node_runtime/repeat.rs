//! The loop for all that wakes nobody and may block, such as a locked file or a port in use.

use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use super::was_shut_down;
use crate::driver::waiting::pause;
use crate::driver::{NodeRuntime, Runtime};
use crate::error::Error;

/// Calls `attempt` on a thread that may block until it is ready: first after `delay`, and then after each `interval`.
///
/// It holds the node only during the calls, so that dropping the node ends it. It fails then, or if an attempt could not be run.
pub(in crate::driver) async fn repeat<Rt: Runtime, T: Send + 'static>(
    runtime: Weak<NodeRuntime<Rt>>,
    mut delay: Duration,
    interval: Duration,
    attempt: impl FnOnce(Arc<NodeRuntime<Rt>>) -> Poll<T> + Clone + Send + 'static,
) -> Result<T, Error> {
    loop {
        // Even a timer that is due may wait for the runtime's next tick.
        if !delay.is_zero() {
            let timer = runtime.upgrade().ok_or_else(was_shut_down)?.runtime.timer();
            pause(timer, delay).await;
        }
        let (runtime, attempt) = (Weak::clone(&runtime), attempt.clone());
        let polled = Rt::spawn_blocking(move || runtime.upgrade().map(attempt)).await?;
        if let Poll::Ready(result) = polled.ok_or_else(was_shut_down)? {
            return Ok(result);
        }
        delay = interval;
    }
}
