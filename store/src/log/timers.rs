//! What a log does when time passes: interval syncs, retention, and new attempts after a shortage.

use std::time::Duration;

use netchan_proto::{Durability, Timestamp};

use super::committer::Timer;
use super::handle::{Env, LogCore};
use super::writer::Writer;
use crate::Retention;
use crate::clock::nanos;
use crate::sync::locked;

/// How long a log waits after a shortage before it tries again, and until it is trimmed when it has too many records.
const RETRY: Duration = Duration::from_secs(1);
/// Old records are trimmed at least this often, and at most every [`RETRY`].
const MAX_TRIM_INTERVAL: Duration = Duration::from_secs(60);
/// How often a log that must leave space free on the volume checks it.
const FREE_SPACE_INTERVAL: Duration = Duration::from_secs(10);
/// The interval at which a log that leaves syncs to the system is synced for its bucket.
const BUCKET_SYNC_INTERVAL: Duration = Duration::from_secs(1);

impl Writer {
    /// The time when the sync of an interval is due. With a bucket every log has one, since only synced records are uploaded.
    fn sync_due(&self, env: &Env) -> Option<Timestamp> {
        let interval = match self.options.durability {
            Durability::Interval | Durability::Os if env.is_shared => Duration::ZERO,
            Durability::Interval => self.options.interval,
            Durability::Os if env.tracker.is_some() => BUCKET_SYNC_INTERVAL,
            _ => return None,
        };
        Some(self.unsynced_since?.plus_nanos(nanos(interval)))
    }

    /// Does what is due at `now`. `timer` is the one that fired.
    pub(super) fn on_timer(&mut self, log: &LogCore, timer: Timer, now: Timestamp) {
        // The timer may have been replaced while it fired. The new one stays.
        self.timer = self.timer.filter(|armed| *armed != timer);
        if self.is_stopped {
            return;
        }
        // If the clock went back, nothing would be due for as long as it was ahead.
        self.unsynced_since = self.unsynced_since.map(|since| since.min(now));
        let soon = now.plus_nanos(nanos(RETRY));
        self.retry_at = self.retry_at.map(|at| at.min(soon));
        self.trim_at = self.trim_at.map(|at| at.min(soon));
        if self.sync_due(&log.env).is_some_and(|due| due <= now)
            && let Err(failure) = self.sync_written(log, now)
        {
            return self.fail(log, &failure, now);
        }
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
            self.commit(log, now, false);
            // The sync below would repeat one that has just failed, and might succeed without the records.
            if self.is_stopped {
                return;
            }
            if locked(&log.state).is_blocked() && !log.has_space_again() {
                self.retry_if_blocked(log, now);
            }
        }
        if self.trim_at.take_if(|at| *at <= now).is_some()
            && let Err(failure) = self.sync_written(log, now)
        {
            // Only durable records can be truncated.
            return self.fail(log, &failure, now);
        }
        self.trim_old(log, now);
        self.arm_timer(log, now);
    }

    /// Removes what the retention settings do not keep at `now`. Also when the log is closed: short programs see no timer.
    pub(super) fn trim_old(&mut self, log: &LogCore, now: Timestamp) {
        if log.is_spared() {
            return;
        }
        if self.is_segment_old(log, now) {
            self.roll_unless_empty(log, now);
        }
        log.trim(&self.options, now);
        self.trim_sealed(log, now);
    }

    /// Whether the newest segment should be closed for its age: only closed ones are trimmed, and a slow log would never fill it.
    /// Also if it was created by a clock that was ahead, because its time of creation may be needed.
    fn is_segment_old(&self, log: &LogCore, now: Timestamp) -> bool {
        // The seal has to stay the last batch of the newest segment.
        let is_sealed = locked(&log.state).sealed_at.is_some();
        let half_age = self.options.retention.max_age.map(|age| nanos(age / 2));
        !is_sealed
            && half_age.is_some_and(|half| {
                self.created.plus_nanos(half) <= now || self.created > now.plus_nanos(half)
            })
    }

    /// Sets the log's timer for the next thing that is due, unless it fires before that.
    pub(super) fn arm_timer(&mut self, log: &LogCore, now: Timestamp) {
        let Retention { max_age, min_free, .. } = self.options.retention;
        let age_due = max_age.map(|age| nanos(age / 8).clamp(nanos(RETRY), nanos(MAX_TRIM_INTERVAL)));
        let space_due = min_free.map(|_| nanos(FREE_SPACE_INTERVAL));
        let trim_due = [age_due, space_due].into_iter().flatten().min().map(|after| now.plus_nanos(after));
        let due =
            [self.sync_due(&log.env), trim_due, self.trim_at, self.retry_at].into_iter().flatten().min();
        if let Some(due) = due
            && self.timer.is_none_or(|timer| timer.when > due)
            && let Some(log) = log.this.upgrade()
        {
            self.timer = Some(log.env.committer.set_timer(due, self.timer, &log));
        }
    }

    /// Has a log with too many records trimmed soon.
    pub(super) fn trim_if_too_many(&mut self, log: &LogCore, now: Timestamp) {
        if self.trim_at.is_none() && log.has_too_many_records(&self.options.retention) {
            self.trim_at = Some(now.plus_nanos(nanos(RETRY)));
            self.arm_timer(log, now);
        }
    }

    /// Tries again to commit, or to find disk space, after [`RETRY`].
    pub(super) fn retry_later(&mut self, log: &LogCore, now: Timestamp) {
        self.retry_at = Some(now.plus_nanos(nanos(RETRY)));
        self.arm_timer(log, now);
    }

    /// Has the disk space checked again later, if appends wait for it.
    pub(super) fn retry_if_blocked(&mut self, log: &LogCore, now: Timestamp) {
        if locked(&log.state).is_blocked() {
            self.retry_later(log, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use netchan_proto::{AsRecord, ChannelName, Durability};

    use crate::disk::SimDisk;
    use crate::{Commit, LogOptions, Retention, Store, StoreOptions};

    #[test]
    fn a_log_has_one_timer_however_often_it_syncs_and_trims() {
        let options = StoreOptions { commit: Commit::Manual, min_free_percent: 0, ..StoreOptions::default() };
        let store = Store::open(Arc::new(SimDisk::new(1)), options).unwrap();
        let retention = Retention { max_age: Some(Duration::from_secs(1000)), ..Retention::default() };
        let interval = Duration::from_millis(1);
        let options =
            LogOptions { durability: Durability::Interval, interval, retention, ..LogOptions::default() };
        let log = store.create_or_open(&ChannelName::new("a").unwrap(), &options).unwrap();
        let mut now = log.0.now();
        for _ in 0..50 {
            log.append(&"record".as_record()).unwrap();
            store.run_commits(now);
            log.set_retention(retention).unwrap();
            now = now.plus_nanos(1_000_000);
            store.run_commits(now);
            assert!(log.durable() == log.queued() && log.0.env.committer.timers() == 1);
        }
    }
}
