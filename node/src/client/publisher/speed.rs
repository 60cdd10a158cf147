//! Finds out whether its window is what limits a publisher.

use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::limits::LINK_WINDOW;

/// A publisher is fast if a whole window is acknowledged within this time, while its link has room for more.
const FAST_ROUND: Duration = Duration::from_secs(2);
/// It has to be fast this often in a row to be worth a new connection.
const FAST_ROUNDS: u8 = 2;

#[derive(Debug, Default)]
pub(super) struct Speed {
    /// The bytes of a full window that are not acknowledged yet, and the time by which they should be.
    pub(super) round: Option<(usize, Instant)>,
    pub(super) fast_rounds: u8,
    /// It begins no more batches on this link.
    pub(super) is_leaving: bool,
}

impl Speed {
    /// Returns true if it is worth a connection of its own.
    pub(super) fn is_fast(&self) -> bool {
        self.fast_rounds >= FAST_ROUNDS
    }

    pub(super) fn on_blocked(&mut self, in_flight: usize, now: Instant) {
        let windows = u32::try_from(in_flight / LINK_WINDOW).unwrap_or(u32::MAX).max(1);
        self.round.get_or_insert((in_flight, now.plus(FAST_ROUND * windows)));
    }

    pub(super) fn on_link_full(&mut self) {
        (self.round, self.fast_rounds) = (None, 0);
    }

    pub(super) fn on_acknowledged(&mut self, bytes: usize, now: Instant) {
        // The outbox does not count the padding of batches, so the two sizes differ a little.
        self.round.iter_mut().for_each(|(left, _)| *left = left.saturating_sub(bytes + bytes / 8));
        if let Some((_, due)) = self.round.take_if(|(left, _)| *left == 0) {
            self.fast_rounds = if now <= due { self.fast_rounds.saturating_add(1) } else { 0 };
        }
    }
}
