//! A time limit for the waits of a thread.

use std::cell::Cell;
use std::time::{Duration, Instant};

thread_local! {
    static DEADLINE: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Calls `work`, and limits all its waits in netchan to `time` together.
///
/// After that time, a method that would wait returns [`ErrorKind::TimedOut`](crate::ErrorKind::TimedOut), and `next_event` returns
/// `None`. The effect is that of a dropped future: see "Cancel safety" at the method. [`Members`](crate::Members) has `recv_timeout`
/// and `next_event_timeout` instead. Limits can be nested.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// use netchan_std::{ErrorKind, Node, timeout};
/// use std::time::Duration;
///
/// let node = Node::builder().data_dir(dir.path()).start()?;
/// let worker = node.worker("jobs").open()?;
/// let nothing = timeout(Duration::from_millis(10), || worker.next());
/// assert_eq!(nothing.unwrap_err().kind(), ErrorKind::TimedOut);
/// # Ok(()) }
/// ```
pub fn timeout<T>(time: Duration, work: impl FnOnce() -> T) -> T {
    let outer = Restore(DEADLINE.get());
    DEADLINE.set(Instant::now().checked_add(time).into_iter().chain(outer.0).min());
    work()
}

pub(crate) fn time_left() -> Option<Duration> {
    DEADLINE.get().map(|deadline| deadline.saturating_duration_since(Instant::now()))
}

/// Restores the outer limit, also after a panic.
struct Restore(Option<Instant>);

impl Drop for Restore {
    fn drop(&mut self) {
        DEADLINE.set(self.0);
    }
}
