//! How many bytes a bridge publishes before it waits for the system.
//!
//! A system says nothing until it has read all that was sent before a flush. On a slow link, a large burst would so look like a dead
//! server. The window therefore follows the time that the bytes add to a flush, which the distance alone does not change.

use std::time::Duration;

/// The first window. It passes in about three seconds at 20 kbit/s, far within the time that a server may be silent.
const MIN_BYTES: usize = 8 << 10;
/// A larger window would gain nothing, since a bridge flushes twenty times a second anyway.
const MAX_BYTES: usize = 64 << 20;
/// The window grows while its bytes add less than this to a flush, and shrinks when they add twice as much.
const QUEUE_TIME: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Window {
    bytes: usize,
    /// The shortest flush so far, which stands for the distance.
    quickest: Duration,
}

impl Window {
    pub(crate) fn new() -> Window {
        Window { bytes: MIN_BYTES, quickest: Duration::MAX }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The system has confirmed `bytes`, which took `time` from the first of them.
    pub(crate) fn on_flushed(&mut self, bytes: usize, time: Duration) {
        self.quickest = self.quickest.min(time);
        let queued = time - self.quickest;
        if queued > 2 * QUEUE_TIME {
            self.bytes = MIN_BYTES.max(self.bytes / 2);
        } else if queued < QUEUE_TIME && bytes >= self.bytes {
            // Only a full window shows what the link can carry.
            self.bytes = MAX_BYTES.min(self.bytes * 2);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The last window, and the longest flush, of a bridge with a backlog.
    fn settle(round_trip: f64, bytes_per_second: f64) -> (usize, f64) {
        let (mut window, mut longest) = (Window::new(), 0.0_f64);
        for _ in 0..50 {
            let time = round_trip + window.bytes() as f64 / bytes_per_second;
            window.on_flushed(window.bytes(), Duration::from_secs_f64(time));
            longest = longest.max(time);
        }
        (window.bytes(), longest)
    }

    #[test]
    fn a_flush_stays_short_on_a_narrow_link() {
        for rate in [2_500.0, 6_000.0, 100_000.0] {
            assert!(settle(0.1, rate).1 < 10.0, "{rate} B/s");
        }
    }

    #[test]
    fn distance_alone_does_not_keep_the_window_small() {
        assert_eq!(settle(8.0, 1e9).0, MAX_BYTES);
    }

    #[test]
    fn small_flushes_do_not_open_the_window() {
        let mut window = Window::new();
        (0..50).for_each(|_| window.on_flushed(100, Duration::from_millis(50)));
        assert_eq!(window.bytes(), MIN_BYTES);
    }
}
