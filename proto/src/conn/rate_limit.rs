//! The rate limit on control frames, which cost this side work but carry no data.

use crate::limits::MAX_CONTROL_RATE;
use crate::types::Instant;
use crate::wire::{FrameType, Reply};

/// Whether frames of this type count against the limit. CURSOR_COMMIT does not, because receivers commit as
/// fast as they read. Nor does LOOKUP, which is how a client reads; the limit of streams bounds those under way.
pub(super) fn is_limited(kind: FrameType) -> bool {
    match kind {
        FrameType::PING
        | FrameType::PONG
        | FrameType::SEEK
        | FrameType::CLOSE
        | FrameType::PUBLISH_NOTE
        | FrameType::PUBLISH_CLOSE => true,
        FrameType::CURSOR_COMMIT | FrameType::LOOKUP => false,
        kind => kind.access().is_some() || kind.is_ignorable(),
    }
}

/// Frames per second that each watched channel adds to the limit: its stream has to be opened, moved and closed.
const RATE_A_CHANNEL: u64 = 2;
/// Seconds after which the bucket is full.
const BURST: u64 = 4;
/// What a frame takes from the bucket. Each nanosecond adds the rate.
const COST: u64 = 1_000_000_000;

/// The number of control frames that the peer may send now: a token bucket.
#[derive(Debug)]
pub(super) struct RateLimit {
    level: u64,
    /// Frames per second.
    rate: u64,
    at: Instant,
    /// Frames beside the bucket, for channels in ENDS. They do not lapse, since a receiver may come to a channel much later.
    earned: u64,
}

impl RateLimit {
    pub(super) fn full(now: Instant) -> RateLimit {
        let rate = u64::from(MAX_CONTROL_RATE);
        RateLimit { level: rate * BURST * COST, rate, at: now, earned: 0 }
    }

    /// Raises the limit for `count` more watched channels; `total` channels count by now.
    pub(super) fn add_watched(&mut self, count: usize, total: usize) {
        self.rate = self.rate.max(u64::from(MAX_CONTROL_RATE) + RATE_A_CHANNEL * total as u64);
        self.fill(count.min(total) as u64 * RATE_A_CHANNEL * BURST * COST);
    }

    /// Allows the frames that open and close `count` channels.
    pub(super) fn add_ends(&mut self, count: usize) {
        self.earned = self.earned.saturating_add(count as u64 * RATE_A_CHANNEL * BURST);
    }

    /// Allows one more frame after a page that announces another. A long list takes more requests than a burst.
    pub(super) fn allow_next_page(&mut self, reply: &Reply) {
        let has_more = match reply {
            Reply::List(page) => page.more,
            Reply::Cursors(page) => page.more,
            Reply::Groups(page) => page.more,
            Reply::Queues(page) => page.more,
            Reply::Deletions(page) => {
                // A receiver asks again and commits for each deletion, however fast they come.
                self.add_ends(page.deletions.len());
                page.more
            }
            _ => false,
        };
        self.fill(u64::from(has_more) * COST);
    }

    fn fill(&mut self, amount: u64) {
        self.level = self.level.saturating_add(amount).min(self.rate * BURST * COST);
    }

    pub(super) fn take(&mut self, now: Instant) -> bool {
        self.fill(now.0.saturating_sub(self.at.0).saturating_mul(self.rate));
        self.at = self.at.max(now);
        let left = self.level.checked_sub(COST);
        self.level = left.unwrap_or(self.level);
        left.is_some() || self.earned.checked_sub(1).inspect(|left| self.earned = *left).is_some()
    }
}
