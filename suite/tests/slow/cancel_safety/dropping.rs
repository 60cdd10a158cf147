//! Polls a future a number of times and drops it while it is pending.

use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::{Mutex, PoisonError};
use std::task::Poll;

/// When to drop a future.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DropAfter {
    /// After it was pending this many times; 0 means before the first poll.
    Waits(u32),
    /// After this many polls, without waiting for its waker.
    Polled(u32),
    /// Never.
    Never,
}

/// The result of a future that may have been dropped.
#[derive(Debug)]
pub(crate) enum Outcome<T> {
    Ready(T),
    Dropped { polls: u32 },
}

impl DropAfter {
    /// For futures that become ready in any case. They are usually polled and dropped.
    pub(crate) fn random(rng: &mut fastrand::Rng) -> DropAfter {
        match rng.u32(..10) {
            0 => DropAfter::Waits(0),
            1 => DropAfter::Never,
            2 | 3 => DropAfter::Polled(rng.u32(1..300)),
            4..=6 => DropAfter::Waits(1),
            _ => DropAfter::Waits(rng.u32(1..6)),
        }
    }

    /// For futures that may never become ready.
    pub(crate) fn random_bounded(rng: &mut fastrand::Rng) -> DropAfter {
        match rng.u32(..4) {
            0 => DropAfter::Waits(rng.u32(..2)),
            _ => DropAfter::Polled(rng.u32(..400)),
        }
    }
}

impl<T> Outcome<T> {
    pub(crate) fn ready(self) -> Option<T> {
        match self {
            Outcome::Ready(output) => Some(output),
            Outcome::Dropped { .. } => None,
        }
    }

    /// Whether the future was polled.
    pub(crate) fn has_begun(&self) -> bool {
        !matches!(self, Outcome::Dropped { polls: 0 })
    }
}

/// For a function: how often its future was ready, and after how many polls it was dropped.
#[derive(Clone, Debug, Default)]
pub(crate) struct Count {
    pub(crate) ready: u64,
    pub(crate) dropped: BTreeMap<u32, u64>,
}

/// The counts of a runtime.
#[derive(Debug, Default)]
pub(crate) struct DropCounts(Mutex<BTreeMap<&'static str, Count>>);

impl DropCounts {
    pub(crate) fn by_name(&self) -> BTreeMap<&'static str, Count> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Polls `future`, drops it according to `when`, and counts the result for the function `what`.
    pub(crate) async fn cut<F: Future>(
        &self,
        what: &'static str,
        when: DropAfter,
        future: F,
    ) -> Outcome<F::Output> {
        let done = cut(when, future).await;
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let count = counts.entry(what).or_default();
        match &done {
            Outcome::Ready(_) => count.ready += 1,
            Outcome::Dropped { polls } => *count.dropped.entry(*polls).or_default() += 1,
        }
        done
    }
}

async fn cut<F: Future>(when: DropAfter, future: F) -> Outcome<F::Output> {
    let (mut future, mut polls) = (pin!(future), 0);
    poll_fn(|cx| {
        if let DropAfter::Waits(0) | DropAfter::Polled(0) = when {
            return Poll::Ready(Outcome::Dropped { polls });
        }
        if let Poll::Ready(output) = future.as_mut().poll(cx) {
            return Poll::Ready(Outcome::Ready(output));
        }
        polls += 1;
        match when {
            DropAfter::Waits(most) | DropAfter::Polled(most) if polls == most => {
                return Poll::Ready(Outcome::Dropped { polls });
            }
            DropAfter::Polled(_) => {
                cx.waker().wake_by_ref();
                std::thread::yield_now();
            }
            DropAfter::Waits(_) | DropAfter::Never => {}
        }
        Poll::Pending
    })
    .await
}

/// Runs two futures concurrently in one task.
pub(crate) async fn both<A: Future, B: Future>(first: A, second: B) -> (A::Output, B::Output) {
    let (mut first, mut second) = (pin!(first), pin!(second));
    let (mut of_first, mut of_second) = (None, None);
    poll_fn(|cx| {
        if of_first.is_none()
            && let Poll::Ready(output) = first.as_mut().poll(cx)
        {
            of_first = Some(output);
        }
        if of_second.is_none()
            && let Poll::Ready(output) = second.as_mut().poll(cx)
        {
            of_second = Some(output);
        }
        match (of_first.take(), of_second.take()) {
            (Some(first), Some(second)) => Poll::Ready((first, second)),
            (first, second) => {
                (of_first, of_second) = (first, second);
                Poll::Pending
            }
        }
    })
    .await
}
