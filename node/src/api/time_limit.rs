//! A time limit for the waits of a thread.

use std::cell::RefCell;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use netchan_proto::Instant;

use crate::driver::{BoxFuture, FAR_FUTURE, Runtime, Timer};
use crate::error::{Error, ErrorKind};

/// A deadline, and its clock.
type Limit = Option<(Instant, Box<dyn Timer>)>;

thread_local! {
    static LIMIT: RefCell<Limit> = const { RefCell::new(None) };
}

/// Defines the function `timeout` of a runtime whose methods block.
#[doc(hidden)]
#[macro_export]
macro_rules! blocking_timeout {
    ($runtime:ty) => {
        /// Calls `work`, and limits all its waits in netchan to `time` together: `timeout(time, || worker.next())`.
        ///
        /// After that time, a method that would wait returns [`ErrorKind::TimedOut`], and `next_event` returns `None`. The effect is
        /// that of a dropped future: see "Cancel safety" at the method. Limits can be nested.
        ///
        /// Methods that take a time keep their own.
        pub fn timeout<T>(time: ::std::time::Duration, work: impl FnOnce() -> T) -> T {
            $crate::api::with_time_limit::<$runtime, T>(time, work)
        }
    };
}

/// Calls `work`, and limits its waits to `time` together, or to the rest of an outer limit.
#[doc(hidden)]
pub fn with_time_limit<Rt: Runtime, T>(time: Duration, work: impl FnOnce() -> T) -> T {
    let clock = Rt::new().timer();
    let deadline = clock.now().plus(time.min(time_left().unwrap_or(FAR_FUTURE)));
    let _outer = Restore(LIMIT.replace(Some((deadline, Box::new(clock)))));
    work()
}

/// The rest of this thread's time limit, if it has one.
pub(super) fn time_left() -> Option<Duration> {
    // The destructor of another thread-local value may flush a sender.
    let left =
        LIMIT.try_with(|limit| limit.borrow().as_ref().map(|(deadline, clock)| deadline.since(clock.now())));
    left.ok().flatten()
}

pub(super) fn timed_out() -> Error {
    Error::new(ErrorKind::TimedOut, "timed out")
}

/// Restores the outer limit, also after a panic.
struct Restore(Limit);

impl Drop for Restore {
    fn drop(&mut self) {
        LIMIT.set(self.0.take());
    }
}

/// [`Runtime::run`] within the time limit of the calling thread.
pub(super) trait RunInTime: Runtime {
    /// At the limit, `late` makes the result.
    fn run_or<T: Send + 'static>(
        late: fn(Error) -> T,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Self::Output<T> {
        match time_left() {
            None => Self::run(work),
            Some(time) => Self::run_within(time, late, Box::pin(work)),
        }
    }

    /// `work` is boxed, so that this is not compiled again for each method of the handles.
    fn run_within<T: Send + 'static>(
        time: Duration,
        late: fn(Error) -> T,
        mut work: BoxFuture<T>,
    ) -> Self::Output<T> {
        let mut timer = Self::new().timer();
        let deadline = timer.now().plus(time);
        Self::run(poll_fn(move |cx| match work.as_mut().poll(cx) {
            Poll::Pending => timer.poll(Some(deadline), cx).map(|()| late(timed_out())),
            ready => ready,
        }))
    }

    fn try_run<T: Send + 'static>(
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Self::Output<Result<T, Error>> {
        Self::run_or(Err, work)
    }
}

impl<Rt: Runtime> RunInTime for Rt {}
