//! The search for the node that serves a client now, among several that may (spec/27-takeover.md).
//!
//! Each is asked on its own schedule, so that a frozen one holds up no other.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use netchan_proto::Instant;

use crate::driver::{BoxFuture, Timer};
use crate::error::Error;

/// The time that a probe runs alone before the next one begins too, and the pause before one that has failed is repeated.
const PROBE_PAUSE: Duration = Duration::from_millis(250);
/// The time that probes are repeated without a back-off, which would add up to 5 s to a takeover.
const TAKEOVER_PATIENCE: Duration = Duration::from_secs(15);

/// Asks one candidate whether it serves.
pub(in crate::driver) type Probe<T> = Box<dyn Fn() -> BoxFuture<Result<T, Error>> + Send>;

/// The time to search after so many searches in a row have failed. The first one ends at once, so that the program learns why.
pub(in crate::driver) fn patience(failures: u32) -> Duration {
    if failures == 1 { TAKEOVER_PATIENCE } else { Duration::ZERO }
}

struct Candidate<T> {
    probe: Probe<T>,
    running: Option<BoxFuture<Result<T, Error>>>,
    /// The time of the next probe, unless one is under way.
    due: Instant,
    failure: Option<Error>,
}

/// The result of the first probe that succeeds. Earlier ones have a head start.
///
/// # Errors
/// The last error of each, once all have failed and `patience` is over.
pub(in crate::driver) async fn first_found<T>(
    probes: Vec<Probe<T>>,
    patience: Duration,
    mut timer: impl Timer,
) -> Result<T, Vec<Error>> {
    let began = timer.now();
    let candidate = |(probe, turn)| Candidate {
        probe,
        running: None,
        due: began.plus(PROBE_PAUSE * turn),
        failure: None,
    };
    let mut candidates: Vec<_> = probes.into_iter().zip(0u32..).map(candidate).collect();
    poll_fn(|cx| {
        let (now, mut have_failed) = (timer.now(), true);
        for Candidate { probe, running, due, failure } in &mut candidates {
            if running.is_none() && (*due <= now || (have_failed && failure.is_none())) {
                *running = Some(probe());
            }
            match running.as_mut().map(|running| running.as_mut().poll(cx)) {
                Some(Poll::Ready(Ok(found))) => return Poll::Ready(Ok(found)),
                Some(Poll::Ready(Err(error))) => {
                    (*running, *due, *failure) = (None, now.plus(PROBE_PAUSE), Some(error));
                }
                _ => {}
            }
            have_failed &= failure.is_some();
        }
        if have_failed && now.since(began) >= patience {
            return Poll::Ready(Err(candidates.drain(..).filter_map(|it| it.failure).collect()));
        }
        let due = candidates.iter().filter(|it| it.running.is_none()).map(|it| it.due).min();
        if timer.poll(due, cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;
    use crate::driver::connect::tests::Clock;
    use crate::error::ErrorKind;

    const FROZEN: Option<u64> = None;
    const DOWN: Option<u64> = Some(u64::MAX);

    /// The node that is found, and when. Each serves from its time on, in milliseconds.
    fn search(nodes: &[Option<u64>], failures: u32) -> (Option<usize>, u64) {
        let clock = Clock::default();
        let probes = nodes.iter().copied().enumerate().map(|(index, from)| -> Probe<usize> {
            let clock = clock.clone();
            Box::new(move || match from {
                None => Box::pin(pending()),
                Some(from) if from <= *clock.0.lock().unwrap() => Box::pin(ready(Ok(index))),
                Some(_) => Box::pin(ready(Err(Error::new(ErrorKind::Unreachable, "refused")))),
            })
        });
        let mut search = pin!(first_found(probes.collect(), patience(failures), clock.clone()));
        for time in 0..60_000 {
            *clock.0.lock().unwrap() = time;
            if let Poll::Ready(found) = search.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                return (found.ok(), time);
            }
        }
        panic!("the search does not end");
    }

    // NC-TKO-002
    #[test]
    fn a_refusal_delays_nothing_and_a_frozen_node_little() {
        assert_eq!(search(&[Some(0), Some(0)], 0), (Some(0), 0));
        assert_eq!(search(&[DOWN, DOWN, Some(0)], 0), (Some(2), 0));
        assert_eq!(search(&[FROZEN, Some(0)], 0), (Some(1), 250));
        assert_eq!(search(&[FROZEN, Some(5600)], 0), (Some(1), 5750));
    }

    // NC-TKO-003
    #[test]
    fn the_second_search_outlasts_a_takeover() {
        assert_eq!(search(&[DOWN, Some(5600)], 0), (None, 0));
        assert_eq!(search(&[DOWN, Some(5600)], 1), (Some(1), 5750));
        assert_eq!(search(&[DOWN, DOWN], 1), (None, 15_000));
        assert_eq!(search(&[DOWN, DOWN], 2), (None, 0));
    }
}
