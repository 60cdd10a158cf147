//! Runs a [`Race`] among the addresses of a list.

use std::future::poll_fn;
use std::task::{Poll, ready};
use std::time::Duration;

use crate::client::locate::Race;
use crate::driver::{BoxFuture, Timer};
use crate::error::Error;

/// Asks one candidate whether it serves.
pub(super) type Probe<T> = Box<dyn Fn() -> BoxFuture<Result<T, Error>> + Send>;

/// The result of the first probe that succeeds. Earlier ones have a head start.
///
/// # Errors
/// The last error of each, once all have failed and `patience` is over.
pub(super) fn first_found<T>(
    probes: Vec<Probe<T>>,
    patience: Duration,
    mut timer: impl Timer,
) -> impl Future<Output = Result<T, Vec<Error>>> {
    let mut race = Race::new(probes.len(), patience, timer.now());
    poll_fn(move |cx| {
        loop {
            if let Poll::Ready(found) =
                race.poll(timer.now(), |index| probes[index](), |probe| probe.as_mut().poll(cx))
            {
                return Poll::Ready(found);
            }
            ready!(timer.poll(race.deadline(), cx));
        }
    })
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;
    use crate::client::locate::patience;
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
