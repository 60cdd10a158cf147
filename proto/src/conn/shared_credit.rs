//! Credit that all receiving streams of a connection share, in addition to their own (spec/06-flow.md).

use super::{Connection, Window};
use crate::wire::{Message, StreamId};

/// Totals of the ranges in all DATA frames of a connection.
#[derive(Debug, Default)]
pub(super) struct SharedCredit {
    pub(super) sent: u64,
    pub(super) received: u64,
    /// The total that the peer allows, if it has set one.
    limit: Option<u64>,
    /// SHARED_CREDIT frames that the peer may still send in answer to data.
    pub(super) earned: u64,
    /// The total that this side allows.
    granted: u64,
    window: Option<Window>,
}

impl SharedCredit {
    pub(super) fn allow(&mut self, total: u64) {
        self.limit = self.limit.max(Some(total));
    }

    /// Whether a SHARED_CREDIT frame answers data. It then does not count against the rate limit on control frames.
    pub(super) fn take_earned(&mut self) -> bool {
        let earned = self.earned.checked_sub(1);
        self.earned = earned.unwrap_or(0);
        earned.is_some()
    }
}

impl Connection {
    /// Receiver: keeps the bytes that are on their way or unprocessed, in all streams together, at about `window`. `held` are
    /// those that have arrived and are unprocessed. Call it whenever either may have changed.
    pub fn grant_shared(&mut self, window: u64, held: u64) {
        let total = self.shared.received.saturating_sub(held).saturating_add(window);
        if self.peer_serves.channels > 0 && total.saturating_sub(self.shared.granted) > window / 4 {
            self.shared.granted = total;
            self.send(StreamId::CONNECTION, &Message::SharedCredit(total));
        }
    }

    /// As [`grant_shared`](Self::grant_shared), with a window that grows with the round trip.
    #[doc(hidden)]
    pub fn grant_shared_growing(&mut self, initial: u64, held: u64) {
        let mut window = self.shared.window.unwrap_or(Window::new(initial));
        window.adapt(self.shared.received.saturating_sub(held), u64::MAX, self);
        self.shared.window = Some(window);
        self.grant_shared(window.size(), held);
    }

    /// Sender: whether streams may begin further batches. Those that were begun are completed in any case.
    pub fn has_shared_credit(&self) -> bool {
        self.shared.limit.is_none_or(|limit| self.shared.sent < limit)
    }
}
