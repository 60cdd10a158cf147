//! The one decision whether records may be removed without a request (spec/32-removal.md).
//!
//! A record is *needed* while a queue has not finished it, or while its channel waits for cursors and one has not passed it. Each cause
//! of a removal overrides a need only at its own bound:
//!
//! | cause | needed records stay |
//! |---|---|
//! | a limit of age, size, number or free space | up to the size of the hold |
//! | the cleaning of keys | the same; and those that a reader's pass needs, for as long as the cleaner may wait |
//! | room for new records | only in a queue |
//! | the idle time of the channel | until the channel and those cursors have been silent for [`SILENCE`] |
//!
//! A date of expiry, a truncation and a deletion are requests, and do not come here.

use std::time::Duration;

use netchan_proto::limits::HOLD_SILENCE as SILENCE;
use netchan_proto::{Offset, Timestamp};

use super::handle::LogCore;
use super::log_clock::Reading;
use crate::Retention;
use crate::clock::Clock;
use crate::table_sizes::table_sizes;

/// Why records are to go.
pub(crate) enum Cause<'a> {
    /// A limit of retention is exceeded, and the log has so many bytes.
    Limit { bytes: u64 },
    /// The records are out of date, or moved. `may_wait` is true while the log and its volume have room for the sake of a reader.
    Cleaning { bytes: u64, may_wait: bool },
    /// New records need the room.
    Room,
    /// The channel's idle time is over, and it has been unused for so long.
    Idle { unused: Duration, grace: &'a mut Grace },
}

/// The time that a running node gives a silent reader to come back.
///
/// After a start, a suspension or a jump of the clock, every reader seems to have been silent, though it had no chance to speak.
#[derive(Default)]
pub(crate) struct Grace(Option<Reading>);

impl Grace {
    /// Returns true once `heard` has been too long ago at every call for the whole time of grace.
    pub(crate) fn is_over(&mut self, heard: Timestamp, clock: &dyn Clock) -> bool {
        if clock.now().since(heard) < SILENCE {
            self.0 = None;
            return false;
        }
        self.0.get_or_insert_with(|| Reading::new(clock)).elapsed(clock) >= table_sizes().grace
    }
}

impl LogCore {
    /// Decides whether the records before `before` may go. If a limit or a lack of room has to wait, the log is trimmed again once the
    /// cursors have moved.
    pub(crate) fn may_remove(&self, retention: &Retention, before: Offset, cause: Cause<'_>) -> bool {
        if matches!(cause, Cause::Cleaning { may_wait: true, .. }) && self.is_held_by_pass(before) {
            return false;
        }
        let (Some(hold), Some(this)) = (retention.hold_cursors, self.this.upgrade()) else { return true };
        let (pins, is_queue) = (&self.env.pins, retention.is_queue());
        match cause {
            Cause::Room => !is_queue || !pins.is_pinned(&this, before, is_queue),
            Cause::Limit { .. } | Cause::Cleaning { .. } if !pins.is_pinned(&this, before, is_queue) => true,
            Cause::Limit { bytes } | Cause::Cleaning { bytes, .. } if bytes <= hold => {
                tracing::debug!(channel = %self.name, before = before.0, bytes, "kept for cursors");
                false
            }
            Cause::Limit { bytes } | Cause::Cleaning { bytes, .. } => {
                tracing::warn!(
                    channel = %self.name, before = before.0, bytes, max = hold,
                    "removing records that cursors have not reached: the channel is too large to keep them"
                );
                true
            }
            Cause::Idle { unused, grace } => {
                let Some(heard) = pins.last_heard(self, before, is_queue) else { return true };
                let clock = &*self.env.options.clock;
                let used = clock.now().plus_nanos(-crate::clock::nanos(unused.min(SILENCE)));
                let is_abandoned = grace.is_over(heard.max(used), clock);
                if is_abandoned {
                    tracing::warn!(
                        channel = %self.name,
                        "a channel expires with records that cursors have not reached: they have been silent for 30 days"
                    );
                }
                is_abandoned
            }
        }
    }
}
