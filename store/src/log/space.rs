//! Whether there is disk space for more: on the volume, and within the channel's size limit.

use std::num::NonZeroU64;
use std::sync::atomic::Ordering;

use super::handle::{Env, LogCore};
use super::state::{Refusal, SpaceLimit};
use super::waiters::wake_all;
use crate::disk::Space;
use crate::reserve::STATE_DIR;
use crate::sync::locked;
use crate::{Retention, WhenFull};

/// The smallest step in which space is reserved in a segment's file. Steps grow with the segment.
pub(super) const MIN_STEP: u64 = 64 << 10;

impl Env {
    /// The free bytes of the volume, if the disk reports them.
    pub(super) fn free_bytes(&self) -> Option<u64> {
        self.disk.space().ok().map(|space| space.free)
    }

    /// How many bytes the volume would be short of its minimum of free space after another `more` bytes.
    pub(super) fn volume_shortfall(&self, more: u64) -> u64 {
        if self.options.min_free_percent == 0 {
            return 0;
        }
        let shortfall =
            |space: Space| self.options.min_free(space.total).saturating_add(more).saturating_sub(space.free);
        // A volume that does not report its size does not count as full.
        self.disk.space().map_or(0, shortfall)
    }
}

impl LogCore {
    /// Whether this is the store's own log, and no channel's.
    pub(super) fn is_state_log(&self) -> bool {
        self.dir == STATE_DIR
    }

    /// The limit that the log would exceed after another `more` bytes, and by how many. `active` is the size of its newest
    /// segment.
    pub(super) fn space_shortfall(
        &self,
        retention: &Retention,
        active: u64,
        more: u64,
    ) -> Option<(SpaceLimit, u64)> {
        // Cursors and notes may use the space that is to stay free: they take little, and receivers depend on them.
        if self.is_state_log() {
            return None;
        }
        if let Some(bytes) = NonZeroU64::new(self.env.volume_shortfall(more)) {
            return Some((SpaceLimit::Volume, bytes.get()));
        }
        let max = retention.ceiling?;
        let closed = {
            let state = locked(&self.state);
            state.segments.split_last().map(|(_, closed)| closed.to_vec()).unwrap_or_default()
        };
        let size = self.bytes_of(&closed).saturating_add(active).saturating_add(more);
        (size > max).then(|| (SpaceLimit::Channel(max), size - max))
    }

    /// Whether the settings allow the log to remove so many of its records that `missing` bytes are free.
    pub(super) fn can_free(&self, retention: &Retention, missing: u64) -> bool {
        may_remove_all(retention) && missing <= self.bytes()
    }

    /// The bytes that the queue may take because of the channel's size limit: what fits below it. A channel that removes its oldest
    /// records there has room for any number, or for an eighth of the limit if it may have to keep them.
    pub(super) fn room(&self, retention: &Retention) -> u64 {
        let Some(max) = retention.ceiling.filter(|_| !may_remove_all(retention)) else { return u64::MAX };
        let left = max.saturating_sub(self.bytes());
        if retention.when_full == WhenFull::TrimOldest { left.max(max / 8) } else { left }
    }

    /// The limit that leaves no space for more records, if the log can't free any. `active` is the size of its newest segment.
    pub(super) fn limit_reached(&self, retention: &Retention, active: u64) -> Option<SpaceLimit> {
        // Ask for more than nothing, or the next record would find the disk full again.
        let more = retention.ceiling.map_or(MIN_STEP, |max| MIN_STEP.min(max / 8));
        let (limit, missing) = self.space_shortfall(retention, active, more)?;
        (!self.can_free(retention, missing) && !goes_on(retention, limit)).then_some(limit)
    }

    /// Logs once that the volume is nearly full, and what happens to records therefore.
    #[cold]
    pub(super) fn tell_nearly_full(&self, effect: &str) {
        if !self.env.nearly_full.swap(true, Ordering::Relaxed) {
            tracing::warn!(channel = %self.name, "the volume is nearly full: {effect}");
        }
    }

    /// Checks whether there is space again, and if so takes appends again.
    #[cold]
    pub(super) fn has_space_again(&self) -> bool {
        let (retention, active) = {
            let state = locked(&self.state);
            (state.retention, state.visible_pos)
        };
        let room = self.room(&retention);
        locked(&self.state).queue.set_room(room);
        if self.limit_reached(&retention, active).is_some() {
            self.clean_soon();
            return false;
        }
        let mut wake = Vec::new();
        let mut state = locked(&self.state);
        if matches!(state.refusal, Some(Refusal::NoSpace(_))) {
            state.refusal = None;
            state.waiters.capacity.take_all(&mut wake);
            drop(state);
            if self.env.nearly_full.swap(false, Ordering::Relaxed) {
                tracing::info!("the volume has space again: accepting records");
            }
            wake_all(wake);
            return true;
        }
        state.refusal.is_none()
    }
}

/// Whether a log takes records beyond `limit`, after it has removed its older segments. One that may remove all of its records replaces
/// them by new ones, however little of the volume others leave.
pub(super) fn goes_on(retention: &Retention, limit: SpaceLimit) -> bool {
    matches!(limit, SpaceLimit::Volume) && may_remove_all(retention)
}

/// Whether the log may remove any of its records to make space for others.
fn may_remove_all(retention: &Retention) -> bool {
    retention.when_full == WhenFull::TrimOldest
        && !retention.is_queue()
        && retention.keep_bytes.is_none()
        && retention.keep_records.is_none()
}
