//! The one decision whether records may be removed without a request (spec/32-removal.md).
//!
//! A record is *needed* while a queue has not finished it, or while its channel waits for cursors and one has not passed it. Each cause
//! of a removal overrides a need only at its own bound:
//!
//! | cause | needed records stay |
//! |---|---|
//! | a limit of age, size, number or free space | up to the size of the hold |
//! | the cleaning of keys | the same; and those that a reader's pass needs, for as long as the cleaner may wait |
//! | a truncation to the maximum number of records | always |
//! | room for new records | only in a queue |
//! | the idle time of the channel | until the channel and those cursors have been silent for [`SILENCE`] |
//!
//! A program that only reads a log removes nothing of it, needed or not.
//!
//! A date of expiry, a truncation and a deletion are requests, and do not come here.

use std::sync::atomic::Ordering;
use std::time::Duration;

use netchan_proto::limits::HOLD_SILENCE as SILENCE;
use netchan_proto::{Offset, Timestamp};

use super::handle::LogCore;
use super::log_clock::Reading;
use crate::Retention;
use crate::clock::{Clock, nanos};
use crate::sync::locked;
use crate::table_sizes::table_sizes;

/// Why records are to go.
pub(crate) enum Cause<'a> {
    /// A limit of retention is exceeded, and the log has so many bytes.
    Limit { bytes: u64 },
    /// The log has far more records than it is to keep. A log that is too large for its cursors loses whole segments to a `Limit`
    /// instead, and no more than it has to.
    Surplus,
    /// The records are out of date, or moved. `may_wait` is true while the log and its volume have room for the sake of a reader.
    Cleaning { bytes: u64, may_wait: bool },
    /// New records need the room.
    Room,
    /// The channel's idle time is over, and it has been unused for so long.
    Idle { unused: Duration, grace: &'a mut Grace },
}

/// The gate's answer. Whoever acts on one that overrides a need calls [`LogCore::warn_if_needed`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The records are needed, and stay.
    Keep,
    /// They may go, since nobody needs them or their channel does not wait for that.
    Remove,
    /// They are needed, and go because the log has more bytes than its hold allows.
    Outgrown { bytes: u64, hold: u64 },
    /// They are needed, and go because their cursors have been silent for too long.
    Abandoned,
}

impl Verdict {
    pub(crate) fn may_remove(self) -> bool {
        self != Verdict::Keep
    }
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
    /// Returns true if this program has only read the log, and so leaves its limits to those that write.
    pub(super) fn is_spared(&self) -> bool {
        if !self.env.spares_unchanged.load(Ordering::Relaxed) {
            return false;
        }
        let state = locked(&self.state);
        !state.expects_changes && !state.has_own_epoch()
    }

    /// Decides whether the records before `before` may go. If a limit or a lack of room has to wait, the log is trimmed again once the
    /// cursors have moved.
    pub(crate) fn ask_gate(&self, retention: &Retention, before: Offset, cause: Cause<'_>) -> Verdict {
        // Such a program applies only an idle time that it has set itself.
        if self.is_spared() && !matches!(cause, Cause::Idle { .. }) {
            return Verdict::Keep;
        }
        if matches!(cause, Cause::Cleaning { may_wait: true, .. }) && self.is_held_by_pass(before) {
            return Verdict::Keep;
        }
        let Some(hold) = retention.hold_cursors else { return Verdict::Remove };
        let Some(this) = self.this.upgrade() else { return Verdict::Remove };
        let is_queue = retention.is_queue();
        let is_needed = || self.env.pins.is_pinned(&this, before, is_queue);
        match cause {
            Cause::Idle { unused, grace } => self.judge_idle(before, is_queue, unused, grace),
            Cause::Room if !is_queue => Verdict::Remove,
            _ if !is_needed() => Verdict::Remove,
            Cause::Limit { bytes } | Cause::Cleaning { bytes, .. } if bytes > hold => {
                Verdict::Outgrown { bytes, hold }
            }
            Cause::Limit { .. } | Cause::Cleaning { .. } | Cause::Surplus | Cause::Room => {
                tracing::debug!(channel = %self.name, before = before.0, "kept for cursors");
                Verdict::Keep
            }
        }
    }

    fn judge_idle(&self, before: Offset, is_queue: bool, unused: Duration, grace: &mut Grace) -> Verdict {
        let Some(heard) = self.env.pins.last_heard(self, before, is_queue) else { return Verdict::Remove };
        let clock = &*self.env.options.clock;
        let used = clock.now().plus_nanos(-nanos(unused.min(SILENCE)));
        if grace.is_over(heard.max(used), clock) { Verdict::Abandoned } else { Verdict::Keep }
    }

    /// Warns if the records before `before`, which are being removed, were still needed.
    pub(crate) fn warn_if_needed(&self, verdict: Verdict, before: Offset) {
        match verdict {
            Verdict::Keep | Verdict::Remove => {}
            Verdict::Outgrown { bytes, hold } => tracing::warn!(
                channel = %self.name, before = before.0, bytes, max = hold,
                "removing records that cursors have not reached: the channel is too large to keep them"
            ),
            Verdict::Abandoned => tracing::warn!(
                channel = %self.name,
                "a channel expires with records that cursors have not reached: they have been silent for 30 days"
            ),
        }
    }
}
