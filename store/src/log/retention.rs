//! Retention: removes the oldest closed segments, whole ones only, as the channel's [`Retention`](crate::Retention) says.
//!
//! First readers learn that the log begins later, then the file is removed, and the removal is made durable before the next one.
//! So the segments on disk are always consecutive.
//!
//! Records that the maximum size or number asks to keep stay with their segment. A log with more than twice the records to keep is
//! truncated to them: many small records fit a segment.
//!
//! The age of a segment is the time that passed since its last record was sent, also if the clock was changed since: see
//! [`log_clock`](super::log_clock).
//!
//! Each removal asks the [gate](super::gate) whether the records are still needed.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::{Offset, Timestamp};

use super::gate::Cause;
use super::handle::{Log, LogCore};
use super::pins::PinnedLog;
use super::segment::Segment;
use super::state::{Refusal, SpaceLimit};
use super::waiters::wake_all;
use crate::clock::nanos;
use crate::sync::locked;
use crate::{LogOptions, Retention};

/// Records that go later than this after their time are worth a warning.
const OVERDUE: Duration = Duration::from_secs(86_400);

/// The oldest segment of a log, which may be removed.
struct Candidate<'a> {
    /// The segments after it.
    later: &'a [Arc<Segment>],
    /// Bytes of the log without it; 0 unless a limit needs them.
    bytes_left: u64,
    /// Records of the log without it.
    records_left: u64,
    /// Bytes removed before it.
    removed: u64,
    /// Only the bucket has it, so its removal frees nothing on the volume.
    is_evicted: bool,
}

impl Log {
    /// Says that a sender or a worker has come, so that the limits apply also in a store that
    /// [spares unchanged logs](crate::Store::spare_unchanged_logs). Blocks on the disk if the log is full.
    pub fn begin_changes(&self) {
        let log = &*self.0;
        let was_spared = log.is_spared();
        let mut state = locked(&log.state);
        state.expects_changes = true;
        let is_full = matches!(state.refusal, Some(Refusal::NoSpace(_)));
        let has_hold = state.retention.hold_cursors.is_some();
        drop(state);
        if is_full {
            // A reader may have left records that can go. The first new one must not be refused for them.
            let mut writer = locked(&log.writer);
            if !writer.is_stopped {
                writer.trim_old(log, log.now());
                log.has_space_again();
            }
        } else if was_spared && has_hold {
            log.trim_soon();
        }
    }
}

impl LogCore {
    /// Removes what the retention settings do not keep at `now`. The caller holds the writer's lock.
    pub(super) fn trim(&self, options: &LogOptions, now: Timestamp) {
        self.resume_cleaning();
        let retention = &options.retention;
        let Retention { max_age, max_bytes, max_records, min_free, .. } = retention;
        let has_limit =
            max_age.is_some() || max_bytes.is_some() || max_records.is_some() || min_free.is_some();
        if !has_limit && !retention.is_queue() {
            return;
        }
        // Before the segments, which wait for the cursors that are furthest behind.
        self.truncate_to_max_records(options);
        let missing = retention.min_free.and_then(|min| Some(min.saturating_sub(self.env.free_bytes()?)));
        let missing = missing.unwrap_or(0);
        let needs_bytes = retention.max_bytes.is_some() || missing > 0;
        if max_age.is_some() {
            self.see_clock(self.now());
        }
        let expired = max_age.map(|age| self.time_since(now.plus_nanos(nanos(age).saturating_neg())));
        let mut first_expired = None;
        let removed = self.remove_while(
            retention,
            needs_bytes,
            |bytes| Cause::Limit { bytes },
            |oldest| {
                let newest =
                    expired.and_then(|time| self.newest_before(oldest.later).filter(|newest| *newest < time));
                first_expired = first_expired.or(newest);
                !has_limit || newest.is_some()
                || retention.max_bytes.is_some_and(|max| oldest.bytes_left >= max)
                || retention.max_records.is_some_and(|max| oldest.records_left >= max)
                // Not until the volume has that much free: others may take the space, and readers keep removed files open.
                || oldest.removed < missing && !oldest.is_evicted
            },
        );
        if let (1.., Some(age), Some(newest)) = (removed, max_age, first_expired) {
            self.tell_overdue(*age, now, newest);
        }
    }

    /// Whether the log has more than twice the records that the settings ask to keep.
    pub(super) fn has_too_many_records(&self, retention: &Retention) -> bool {
        let Some(most) = retention.max_records else { return false };
        let state = locked(&self.state);
        let most = most.max(retention.keep_records.unwrap_or(0)).saturating_mul(2);
        state.visible().0.saturating_sub(state.first().0) > most
    }

    /// Truncates a log that has more than twice the records to keep. The caller holds the writer's lock.
    pub(super) fn truncate_to_max_records(&self, options: &LogOptions) {
        let retention = &options.retention;
        // The size of the newest records is not known, so a minimum of bytes keeps all that are left.
        if !self.has_too_many_records(retention) || retention.keep_bytes.is_some() {
            return;
        }
        let keep = retention.max_records.max(retention.keep_records).unwrap_or(0);
        let (first, start) = {
            let state = locked(&self.state);
            (state.first(), Offset(state.durable.min(state.visible()).0.saturating_sub(keep)))
        };
        if start <= first || !self.ask_gate(retention, start, Cause::Surplus).may_remove() {
            return;
        }
        if let Err(error) = self.begin_at(options, start) {
            tracing::warn!(channel = %self.name, %error, "cannot remove the oldest records; trying again later");
        }
    }

    /// Removes the oldest segments until `missing` bytes are free, as far as the settings allow. Says whether any was removed.
    pub(super) fn trim_for_space(&self, retention: &Retention, limit: SpaceLimit, missing: u64) -> bool {
        let helps = |oldest: &Candidate<'_>| !oldest.is_evicted || matches!(limit, SpaceLimit::Channel(_));
        let count = self.remove_while(
            retention,
            true,
            |_| Cause::Room,
            |oldest| oldest.removed < missing && helps(oldest),
        );
        if count > 0 {
            tracing::info!(channel = %self.name, segments = count, missing, "removed the oldest records to make space");
        }
        count > 0
    }

    /// Removes the oldest closed segments as long as `is_unwanted` says so, the settings' minimum is kept, and the gate
    /// agrees. `cause` gets the size of the log. Returns how many were removed.
    fn remove_while(
        &self,
        retention: &Retention,
        needs_bytes: bool,
        cause: impl Fn(u64) -> Cause<'static>,
        mut is_unwanted: impl FnMut(&Candidate<'_>) -> bool,
    ) -> usize {
        let (segments, first, visible, active) = {
            let state = locked(&self.state);
            (state.segments.clone(), state.first(), state.visible(), state.visible_pos)
        };
        let Some((_, closed)) = segments.split_last() else { return 0 };
        let needs_bytes = needs_bytes || retention.keep_bytes.is_some() || retention.hold_cursors.is_some();
        let len = |segment: &Segment| segment.closed_len(&*self.env.disk).unwrap_or(0);
        let mut bytes = if needs_bytes { self.bytes_of(closed).saturating_add(active) } else { 0 };
        let mut removed = 0;
        for (at, oldest) in closed.iter().enumerate() {
            let later = &segments[at + 1..];
            let len = if needs_bytes { len(oldest) } else { 0 };
            let records = |from: Offset| visible.0.saturating_sub(from.max(first).0);
            let records_left = later.first().map_or(0, |next| records(next.base));
            let candidate = Candidate {
                later,
                bytes_left: bytes.saturating_sub(len),
                records_left,
                removed,
                is_evicted: self.env.is_evicted(oldest),
            };
            let keeps_minimum = retention.keep_records.is_none_or(|min| records_left >= min)
                && retention.keep_bytes.is_none_or(|min| candidate.bytes_left >= min);
            if !keeps_minimum || !is_unwanted(&candidate) {
                return at;
            }
            let end = segments[at + 1].base;
            let verdict = self.ask_gate(retention, end, cause(bytes));
            if !verdict.may_remove() {
                return at;
            }
            self.warn_if_needed(verdict, end);
            if !self.remove_oldest(oldest) {
                return at;
            }
            bytes = bytes.saturating_sub(len);
            removed += len;
        }
        closed.len()
    }

    /// The time of the last record before the segments `later`.
    pub(super) fn newest_before(&self, later: &[Arc<Segment>]) -> Option<Timestamp> {
        // Instead of a damaged head the next one is used, so the segment may stay longer.
        let mut heads = later.iter().filter_map(|segment| segment.head(&*self.env.disk).ok().flatten());
        heads.next().map(|head| head.previous_time)
    }

    /// Logs that records go long after their time. An open store removes them soon, so either no program had it open, or the clock
    /// was changed in the meantime.
    fn tell_overdue(&self, max_age: Duration, now: Timestamp, newest: Timestamp) {
        let age = now.since(locked(&self.state).queue.times.sent_at(newest));
        if age > max_age * 2 + OVERDUE {
            tracing::warn!(
                channel = %self.name, age_hours = age.as_secs() / 3600, max_age_hours = max_age.as_secs() / 3600,
                "removing records that are much older than the maximum age, by the clock"
            );
        }
    }

    /// Removes every segment before the one that contains `offset`. The caller holds the writer's lock.
    pub(super) fn trim_before(&self, offset: Offset) {
        loop {
            let oldest = {
                let state = locked(&self.state);
                match &state.segments[..] {
                    [oldest, next, ..] if next.base <= offset => Arc::clone(oldest),
                    _ => return,
                }
            };
            if !self.remove_oldest(&oldest) {
                return;
            }
        }
    }

    /// Removes the oldest segment durably. Returns false if its file, or that of a segment before it, may still exist.
    ///
    /// No newer one may be removed then. A power cut could otherwise leave a gap in the log, and in a map an old value without the
    /// deletion that came after it.
    pub(super) fn remove_oldest(&self, oldest: &Arc<Segment>) -> bool {
        let mut unremoved = locked(&self.unremoved);
        if unremoved.as_ref().is_some_and(|segment| !self.remove_file(segment)) {
            return false;
        }
        *unremoved = None;
        let mut wake = Vec::new();
        let mut state = locked(&self.state);
        if !state.segments.first().is_some_and(|first| Arc::ptr_eq(first, oldest)) {
            return false;
        }
        debug_assert!(state.segments.len() > 1, "the newest segment is removed");
        state.segments.remove(0);
        let first = state.first();
        let base = state.segments[0].base;
        state.changed(&mut wake);
        drop(state);
        wake_all(wake);
        tracing::info!(channel = %self.name, from = oldest.base.0, to = first.0, "trimmed");
        let is_removed = self.remove_file(oldest);
        self.close_segment(oldest); // an open file would keep its space on the volume
        self.keys_removed(base);
        if !is_removed {
            *unremoved = Some(Arc::clone(oldest));
        }
        is_removed
    }

    fn remove_file(&self, segment: &Segment) -> bool {
        let removed = match self.env.disk.remove_file(&segment.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => self.env.disk.sync_dir(&self.dir),
        };
        if let Err(error) = &removed {
            // If the log is opened again before the next attempt, the segment's records are back.
            tracing::warn!(
                channel = %self.name, path = segment.path, %error, "cannot remove a trimmed segment; trying again later"
            );
        }
        removed.is_ok()
    }
}
