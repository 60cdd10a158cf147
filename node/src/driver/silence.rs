//! The one rule for waiting on a peer: it may be slow, but not silent (docs/limits.md).
//!
//! Receivers and requests drive their connections within the task that polls them. So a connection leaves its signs of life in a
//! thread-local counter, and [`unless_silent`] compares that before and after it polls some work. The work needs no plumbing, and the
//! traffic of other tasks cannot keep it alive.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use netchan_proto::limits::PEER_TIMEOUT;

use crate::driver::Timer;

/// The default time for a peer that refuses each connection. That is an answer, so it needs less patience than silence.
const REFUSED_TIME: Duration = Duration::from_secs(10);

thread_local! {
    static SIGNS: Cell<Signs> = const { Cell::new(Signs([0; 4])) };
}

/// Something that a connection has noticed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sign {
    /// A dialler's TCP handshake is complete.
    Accepted,
    /// Bytes other than heartbeats have arrived, or a step of the handshake is complete.
    Heard,
    /// An attempt has failed, or its connection has ended soon. A node that turns every client away sends bytes too, so these do not count.
    Refused,
    /// A connection that had lasted is gone.
    Lost,
}

impl Sign {
    pub(super) fn give(self) {
        let mut signs = SIGNS.get();
        signs.0[self as usize] = signs.0[self as usize].wrapping_add(1);
        SIGNS.set(signs);
    }
}

/// How often this thread has seen each sign.
#[derive(Clone, Copy, Debug)]
struct Signs([u32; 4]);

impl Signs {
    fn has_more(self, sign: Sign, before: Signs) -> bool {
        self.0[sign as usize] != before.0[sign as usize]
    }
}

/// Polls an attempt to connect, and returns whether a peer has accepted it meanwhile. An attempt may ask other nodes where to go, for any
/// length of time, so all other signs are dropped.
pub(super) fn poll_attempt<T>(poll: impl FnOnce() -> T) -> (T, bool) {
    let before = SIGNS.get();
    let polled = poll();
    (polled, SIGNS.replace(before).has_more(Sign::Accepted, before))
}

/// Polls some work, and returns whether a peer of its connections was heard meanwhile.
pub(super) fn poll_heard<T>(poll: impl FnOnce() -> T) -> (T, bool) {
    let before = SIGNS.get();
    (poll(), SIGNS.get().has_more(Sign::Heard, before))
}

/// Runs `work` until the connections that it drives have brought no byte for the time of `wait`, and returns `None` then. By default that is
/// 15 seconds, or 10 while connections are refused.
pub async fn unless_silent<T>(
    mut timer: impl Timer,
    wait: Option<Duration>,
    work: impl Future<Output = T>,
) -> Option<T> {
    let (mut work, mut heard) = (pin!(work), timer.now());
    // The last sign that stands even if the present attempt is refused.
    let (mut confirmed, mut default) = (heard, PEER_TIMEOUT);
    poll_fn(|cx| {
        let before = SIGNS.get();
        if let Poll::Ready(done) = work.as_mut().poll(cx) {
            return Poll::Ready(Some(done));
        }
        let has = |sign| SIGNS.get().has_more(sign, before);
        if has(Sign::Heard) {
            (heard, default) = (timer.now(), PEER_TIMEOUT);
        }
        if has(Sign::Lost) {
            confirmed = heard;
        }
        if has(Sign::Refused) {
            (heard, default) = (confirmed, REFUSED_TIME);
        }
        timer.poll(Some(heard.plus(wait.unwrap_or(default))), cx).map(|()| None)
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;
    use crate::driver::connect::tests::Clock;

    /// The second at which the wait ends, if the work calls `each_second` until then.
    fn end(wait: Option<u64>, each_second: impl Fn(u64)) -> Option<u64> {
        let clock = Clock::default();
        let work = poll_fn(|_| {
            each_second(*clock.0.lock().unwrap() / 1000);
            Poll::<()>::Pending
        });
        let mut waiting = pin!(unless_silent(clock.clone(), wait.map(Duration::from_secs), work));
        (0..1000).find(|second| {
            *clock.0.lock().unwrap() = second * 1000;
            waiting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready()
        })
    }

    fn give_if(is_time: bool, sign: Sign) {
        is_time.then(|| sign.give());
    }

    #[test]
    fn a_wait_ends_only_after_its_time_without_a_byte() {
        assert_eq!(end(None, |_| {}), Some(15));
        assert_eq!(end(None, |second| give_if(second % 14 == 0, Sign::Heard)), None);
        assert_eq!(end(None, |second| give_if(second <= 100, Sign::Heard)), Some(115));
        assert_eq!(end(Some(60), |second| give_if(second <= 100, Sign::Heard)), Some(160));
        assert_eq!(end(Some(u64::MAX), |_| {}), None);
    }

    #[test]
    fn a_node_that_turns_each_connection_away_does_not_prolong_a_wait() {
        let turn_away = |second| if second % 2 == 0 { Sign::Refused.give() } else { Sign::Heard.give() };
        assert_eq!(end(None, turn_away), Some(10));
        assert_eq!(end(Some(30), turn_away), Some(30));
    }

    #[test]
    fn a_wait_begins_anew_when_a_connection_that_has_lasted_is_lost() {
        let cut = |second| match second {
            ..100 => Sign::Heard.give(),
            100 => Sign::Lost.give(),
            _ => Sign::Refused.give(),
        };
        assert_eq!(end(None, cut), Some(109));
    }

    #[test]
    fn answers_to_a_search_within_an_attempt_do_not_prolong_a_wait() {
        assert_eq!(end(None, |_| assert!(!poll_attempt(|| Sign::Heard.give()).1)), Some(15));
        assert!(poll_attempt(|| Sign::Accepted.give()).1);
    }
}
