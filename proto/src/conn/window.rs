//! A connection's round trip, and the credit windows that grow with it (spec/38-reference.md).

use std::time::Duration;

use super::Connection;
use crate::limits::MAX_ROUND_TRIP;
use crate::types::Instant;
use crate::wire::{Message, StreamId};

/// A window doubles if it is consumed in fewer round trips than this: then it is the credit that limits the rate.
const GROW_WITHIN: u32 = 2;
/// It halves if that takes more than this many. The distance between the two keeps it from swinging.
const SHRINK_BEYOND: u32 = 8;

/// The times that PINGs took.
#[derive(Debug, Default)]
pub(super) struct RoundTrip {
    /// The time of the unanswered PING, which is also its token.
    sent: Option<Instant>,
    shortest: Option<Duration>,
}

impl RoundTrip {
    pub(super) fn on_pong(&mut self, token: u64, now: Instant) {
        if let Some(sent) = self.sent.take_if(|sent| sent.0 == token) {
            self.shortest = Some(now.since(sent).min(self.shortest.unwrap_or(MAX_ROUND_TRIP)));
        }
    }
}

impl Connection {
    /// Sends PING to learn the [round trip](Self::round_trip), unless that was done before. Call it before granting credit: behind
    /// data, the answer would also wait for a slow program to read that.
    pub fn measure_round_trip(&mut self) {
        if self.is_ready() && self.round_trip.sent.is_none() && self.round_trip.shortest.is_none() {
            self.ping(self.now);
        }
    }

    /// The shortest time in which the peer has answered a PING, at most [`MAX_ROUND_TRIP`]. It is zero until then.
    pub fn round_trip(&self) -> Duration {
        self.round_trip.shortest.unwrap_or_default()
    }

    /// Sets the size up to which the windows of this side grow. The default is [`MAX_WINDOW`](crate::limits::MAX_WINDOW).
    pub fn set_max_window(&mut self, bytes: u64) {
        self.max_window = bytes;
    }

    /// Returns true until the last PING is answered. The peer has then read all that was sent before it.
    #[doc(hidden)]
    pub fn awaits_pong(&self) -> bool {
        self.round_trip.sent.is_some()
    }

    #[doc(hidden)]
    pub fn ping(&mut self, now: Instant) {
        self.round_trip.sent = Some(now);
        self.send(StreamId::CONNECTION, &Message::Ping(now.0));
    }
}

/// The number of bytes that a peer may send on a stream beyond those that are consumed.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct Window {
    /// `initial <= size`.
    initial: u64,
    size: u64,
    /// The start of the current measurement, and the bytes consumed by then.
    since: Option<(Instant, u64)>,
}

impl Window {
    pub fn new(initial: u64) -> Window {
        Window { initial, size: initial, since: None }
    }

    pub fn initial(&self) -> u64 {
        self.initial
    }

    pub fn size(&self) -> u64 {
        self.size
    }

    /// The least credit that is worth a frame. It does not grow, since credit that is held back is missing from the window.
    pub fn step(&self) -> u64 {
        self.initial / 4
    }

    /// Adapts the size to the rate at which the total `consumed` rises, up to `max` and the connection's limit. It never falls below
    /// the initial size.
    pub fn adapt(&mut self, consumed: u64, max: u64, connection: &Connection) {
        self.adapt_at(consumed, max.min(connection.max_window), connection.round_trip(), connection.now);
    }

    fn adapt_at(&mut self, consumed: u64, max: u64, round_trip: Duration, now: Instant) {
        let (began, before) = self.since.filter(|_| consumed > 0).unwrap_or((now, consumed));
        // Data comes in bursts, so a measurement can end well beyond one window.
        let windows = consumed.saturating_sub(before) as f64 / self.size.max(1) as f64;
        let (size, since) = match now.since(began) {
            took if took > round_trip * SHRINK_BEYOND => (self.size / 2, (now, consumed)),
            _ if windows < 1.0 => (self.size, (began, before)),
            took if took.div_f64(windows) < round_trip * GROW_WITHIN => {
                (self.size.saturating_mul(2), (now, consumed))
            }
            _ => (self.size, (now, consumed)),
        };
        (self.size, self.since) = (size.min(max).max(self.initial), Some(since));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(50);

    /// The sizes of a window of 100 bytes, up to 800, after each whole window was consumed in so many milliseconds.
    fn sizes<const N: usize>(round_trip: Duration, times: [u64; N]) -> [u64; N] {
        let (mut window, mut consumed, mut now) = (Window::new(100), 0, Instant(0));
        window.adapt_at(0, 800, round_trip, now);
        times.map(|millis| {
            (consumed, now) = (consumed + window.size(), now.plus(Duration::from_millis(millis)));
            window.adapt_at(consumed, 800, round_trip, now);
            window.size()
        })
    }

    /// NC-FLW-015
    #[test]
    fn a_window_doubles_while_it_limits_the_rate_and_halves_when_it_is_not_needed() {
        assert_eq!(sizes(ROUND_TRIP, [50, 99, 50, 50]), [200, 400, 800, 800]);
        assert_eq!(sizes(ROUND_TRIP, [100, 50, 50, 400, 401, 401, 401]), [100, 200, 400, 400, 200, 100, 100]);
        assert_eq!(sizes(Duration::ZERO, [0, 0]), [100, 100], "the round trip is unknown");
    }

    /// NC-FLW-016
    #[test]
    fn only_the_quickest_answer_to_a_ping_counts() {
        let mut trip = RoundTrip::default();
        let mut answer = |token, took| {
            trip.sent = Some(Instant(7));
            trip.on_pong(token, Instant(7).plus(took));
            trip.shortest
        };
        assert_eq!(answer(8, ROUND_TRIP), None);
        assert_eq!(answer(7, 9 * MAX_ROUND_TRIP), Some(MAX_ROUND_TRIP));
        assert_eq!(answer(7, ROUND_TRIP), Some(ROUND_TRIP));
        assert_eq!(answer(7, 2 * ROUND_TRIP), Some(ROUND_TRIP));
    }
}
