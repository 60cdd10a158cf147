//! Closes a log that nobody uses, and keeps the little that lets it go on as if it had stayed open.

use std::time::Duration;

use netchan_proto::{LogInfo, Timestamp};

use super::cache::{Evict, EvictReason};
use super::closed::CloseNote;
use super::handle::{Log, LogCore};
use super::log_clock::{LogClock, Reading};
use super::state::{Refusal, State};
use super::writer::Writer;
use crate::clock::nanos;
use crate::meta::Meta;
use crate::sync::locked;

/// Opening reads the whole newest segment, and lists the others. A larger log stays open, since its memory is little beside its data.
const MAX_NEWEST_BYTES: u64 = 1 << 20;
const MAX_SEGMENTS: usize = 64;

/// The part of a closed idle log that stays in memory.
pub(crate) struct IdleLog {
    pub(crate) info: LogInfo,
    /// A log remembers only 256 epochs, so a pause must not begin a new one.
    pub(super) has_own_epoch: bool,
    pub(super) must_sync_dir: bool,
    /// It tells a clock that was set meanwhile from time that has passed.
    pub(super) times: LogClock,
}

impl Writer {
    /// Returns true if all is durable, and nothing is left to repair or to try again.
    fn is_clean(&self, state: &State) -> bool {
        let is_healthy = match state.refusal {
            Some(Refusal::Sealed(_)) => state.sealed_at.is_some(),
            ref refusal => refusal.is_none(),
        };
        is_healthy
            && state.durable == state.queued
            && state.queue.times.is_saved()
            && !self.is_stopped
            && !self.must_roll
            && self.stalled.is_none()
            && self.torn_tail.is_none()
            && self.uncertain.is_none()
            && self.trim_at.is_none()
    }
}

impl LogCore {
    /// Returns true until a sweep has found the log unused.
    pub(crate) fn is_cached(&self) -> bool {
        self.usage.is_queued()
    }

    /// Leaves the files as closing would, and returns what to note of their end. `None` if the log still has work to do.
    pub(crate) fn checkpoint(&self, now: Timestamp) -> Option<CloseNote> {
        {
            let mut writer = self.writer.try_lock().ok().filter(|writer| !writer.is_stopped)?;
            self.consider_cleaning();
            writer.trim_old(self, now);
        }
        let is_evicted = self.evict(EvictReason::Idle);
        let writer = self.writer.try_lock().ok()?;
        let state = locked(&self.state);
        (is_evicted && writer.is_clean(&state)).then(|| writer.close_note(&state))
    }

    /// The time that has passed since the last append, whatever the clock was set to.
    pub(crate) fn unwritten_for(&self) -> Duration {
        let (mut times, now) =
            (locked(&self.state).queue.times.clone(), Reading::new(&*self.env.options.clock));
        if times.newest() == Timestamp::MIN {
            return Duration::MAX;
        }
        times.see(now);
        now.time().since(times.sent_at(times.newest()))
    }

    /// The time until the newest segment is to be closed for its age, or the oldest to be removed. Zero if that is overdue or unknown.
    fn time_until_trim(&self, writer: &Writer, now: Timestamp) -> Option<Duration> {
        let retention = &writer.options.retention;
        let age = retention.max_age?;
        let (segments, is_sealed) = {
            let state = locked(&self.state);
            (state.segments.clone(), state.sealed_at.is_some())
        };
        if segments.get(1).is_some_and(|second| second.head(&*self.env.disk).is_err()) {
            return Some(Duration::ZERO);
        }
        let can_roll = !is_sealed && writer.pos > writer.data_start;
        let roll = can_roll.then(|| writer.created.plus_nanos(nanos(age / 2)).since(now));
        let before_seal = writer.has_records_before_seal(self).then_some(writer.last_time);
        let sent = self
            .newest_before(segments.get(1..)?)
            .or(before_seal)
            .map(|newest| locked(&self.state).queue.times.sent_at(newest));
        // Only new records can free those that are kept as a minimum.
        let has_minimum = retention.keep_records.is_some() || retention.keep_bytes.is_some();
        let removal = sent.map(|sent| sent.plus_nanos(nanos(age)).plus_nanos(1).since(now));
        roll.into_iter().chain(removal.filter(|left| !(has_minimum && left.is_zero()))).min()
    }
}

impl Log {
    /// Closes a log that has no other handle, after a [checkpoint](LogCore::checkpoint). Returns its current meta too, and the
    /// time until retention by age has something to do. `None` if it has to stay open.
    pub(crate) fn close_idle(&self, now: Timestamp) -> Option<(Meta, IdleLog, Option<Duration>)> {
        let log = &*self.0;
        let mut writer = log.writer.try_lock().ok()?;
        // Only an open log watches free space and cursors, and tries a removal again.
        let is_watching = writer.options.retention.min_free.is_some()
            || log.env.pins.is_waiting(&log.name)
            || locked(&log.unremoved).is_some()
            || log.has_key_work();
        if is_watching || writer.pos > MAX_NEWEST_BYTES || locked(&log.state).segments.len() > MAX_SEGMENTS {
            return None;
        }
        let (trim_in, info) = (log.time_until_trim(&writer, now), self.info());
        let state = locked(&log.state);
        // A failed read, as from a bucket that is away, must not be remembered.
        let is_unread = info.first < info.next && info.first_time == Timestamp::MIN;
        if is_unread || trim_in == Some(Duration::ZERO) || !writer.is_clean(&state) {
            return None;
        }
        // A timer may still hold this log when the next one is open.
        writer.is_stopped = true;
        let (has_own_epoch, times) = (state.has_own_epoch(), state.queue.times.clone());
        let meta = log.meta(writer.options, state.start, self.content().cloned());
        Some((meta, IdleLog { info, has_own_epoch, must_sync_dir: writer.must_sync_dir, times }, trim_in))
    }
}
