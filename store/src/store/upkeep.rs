//! The work that is due at a channel's deadline: closes its log if that is idle, opens it for retention by age, or lets it expire.
//!
//! Every open log has a deadline. A closed one has a deadline only if it will expire, or records of it will become too old.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use netchan_proto::{ChannelName, LogId, Timestamp};

use super::channel::{Channel, Slot};
use super::lifetime::IN_USE;
use super::{Store, close_note_key};
use crate::StoreError;
use crate::log::{Log, Reading};
use crate::meta::Meta;
use crate::sync::locked;

/// An idle log that cannot be closed is looked at again after this many idle times.
const RETRY_FACTOR: u32 = 6;

impl Store {
    pub(super) fn start_upkeep(&self) {
        let store = Arc::downgrade(&self.0);
        self.0.env.committer.on_deadline(move |name, now| {
            if let Some(store) = store.upgrade() {
                Store(store).on_deadline(name, now);
            }
        });
        let env = &self.0.env;
        let store = Arc::downgrade(&self.0);
        env.committer.on_checkpoint(move |now| Store(store.upgrade()?).maintain_journal(now));
        if env.journal.may_exist() {
            env.committer.checkpoint_in(self.0.opened.time(), Some(Duration::ZERO));
        }
    }

    /// Runs a checkpoint of the commit journal if one is due. Returns the time until the next.
    fn maintain_journal(&self, now: Timestamp) -> Option<Duration> {
        let journal = &self.0.env.journal;
        let by_id: LazyLock<HashMap<LogId, Arc<Channel>>, _> =
            LazyLock::new(|| self.all_channels().into_iter().map(|channel| (channel.id, channel)).collect());
        journal.maintain(now, &|id| {
            // The slot keeps the log from being opened meanwhile.
            let slot = by_id.get(&id).map(|channel| locked(&channel.slot));
            match slot.as_ref().and_then(|slot| slot.log.as_ref()) {
                Some(log) => log.0.restore_entries(),
                None => journal.restore(id),
            }
        })
    }

    /// From now on, retention and cleaning remove nothing from a log until it gets a record or new settings, or
    /// [`Log::begin_changes`] is called. It is for a program that may only look into the directory, which may be a backup.
    /// [`apply_time_limits`](Self::apply_time_limits) ends this.
    pub fn spare_unchanged_logs(&self) {
        self.0.env.spares_unchanged.store(true, Ordering::Relaxed);
    }

    /// From now on, lets channels expire, and applies the maximum age also to those that nobody has opened. A program that only looks into
    /// a directory, which may be a backup, should not call it. That work begins after [`idle_after`](crate::StoreOptions::idle_after).
    pub fn apply_time_limits(&self) {
        self.apply_time_limits_after(self.0.env.options.idle_after);
    }

    /// Begins the work of [`apply_time_limits`](Self::apply_time_limits) at once, unless a log has been opened.
    pub fn apply_time_limits_if_unused(&self) {
        if !self.0.has_opened_log.load(Ordering::Relaxed) {
            self.apply_time_limits_after(Duration::ZERO);
        }
    }

    fn apply_time_limits_after(&self, delay: Duration) {
        if self.0.env.is_read_only || self.0.applies_time_limits.swap(true, Ordering::Relaxed) {
            return;
        }
        let env = &self.0.env;
        env.spares_unchanged.store(false, Ordering::Relaxed);
        let now = env.options.clock.now();
        for channel in self.all_channels() {
            let slot = locked(&channel.slot);
            if let Some(left) = self.first_deadline(&channel, &slot, now) {
                env.committer.set_deadline(&slot.meta.name, now, left.max(delay));
            }
        }
    }

    fn first_deadline(&self, channel: &Channel, slot: &Slot, now: Timestamp) -> Option<Duration> {
        let is_in_use =
            slot.log.is_some() || slot.expiry.as_ref().is_some_and(|expiry| expiry.used == IN_USE);
        if is_in_use || slot.is_placeholder {
            return Some(Duration::ZERO);
        }
        first_trim_in(&slot.meta, now).into_iter().chain(self.time_to_expiry(channel, slot)).min()
    }

    /// Opens a log that nobody has asked for.
    pub(super) fn load_for_upkeep(&self, slot: &mut Slot) -> Result<Log, StoreError> {
        // A clock that was ahead at the start would make the records too old.
        let clock = Some(self.0.opened).filter(|opened| !opened.is_ahead_of(&*self.0.env.options.clock));
        self.load(slot, clock)
    }

    fn on_deadline(&self, name: &ChannelName, now: Timestamp) {
        let Some(channel) = locked(&self.0.channels).by_name.get(name).cloned() else { return };
        // The holder of the lock may take long, and is using the channel anyway.
        let Ok(mut slot) = channel.slot.try_lock() else {
            return self.0.env.committer.set_deadline(name, now, self.0.env.options.idle_after);
        };
        if let Err(error) = self.delete_if_due(&channel, &mut slot) {
            tracing::warn!(channel = %name, %error, "cannot delete a channel; trying again later");
            self.0.env.committer.set_deadline(
                name,
                now,
                self.0.env.options.idle_after.saturating_mul(RETRY_FACTOR),
            );
        } else if channel.exists() && !slot.must_delete {
            self.save_use(&channel, &mut slot);
            match self.time_to_expiry(&channel, &slot).into_iter().chain(self.maintain(&mut slot, now)).min()
            {
                Some(after) => self.0.env.committer.set_deadline(name, now, after),
                None => self.0.env.committer.remove_deadline(name),
            }
        }
        drop(slot);
        self.end_silent_holds();
        if let Err(error) = self.0.state.compact_if_due() {
            tracing::debug!(%error, "cannot compact the state log");
        }
    }

    /// It needs no timer of its own: a hold matters only to a log that is open or will expire, and those have deadlines.
    fn end_silent_holds(&self) {
        let options = &self.0.env.options;
        let Ok(mut silent) = self.0.silent_patterns.try_lock() else { return };
        let (looked, graces) = &mut *silent;
        // The looks at a log may be a little less than `idle_after` apart.
        if looked.elapsed(&*options.clock) < options.idle_after / 2 {
            return;
        }
        *looked = Reading::new(&*options.clock);
        if let Err(error) = self.0.cursors.end_silent_holds(graces, &*options.clock) {
            tracing::debug!(%error, "cannot end the holds of silent cursors");
        }
    }

    /// Returns the time until the channel's next deadline.
    fn maintain(&self, slot: &mut Slot, now: Timestamp) -> Option<Duration> {
        let idle_after = self.0.env.options.idle_after;
        let next_look = Some(self.0.env.options.until_idle_look(now));
        let retry = Some(idle_after.saturating_mul(RETRY_FACTOR));
        match &slot.log {
            Some(_) if std::mem::take(&mut slot.was_used) => return next_look,
            // One without a handle does not wait for a sweep: a burst of new channels would keep twice as many logs open.
            Some(log) if log.0.is_cached() && (is_shared(log) || log.0.unwritten_for() < idle_after / 2) => {
                return next_look;
            }
            Some(_) => {}
            None if slot.is_placeholder => {
                let read = slot.read_meta(&*self.0.env.disk).inspect_err(|error| {
                    tracing::warn!(channel = %slot.meta.name, %error, "cannot read a channel's settings");
                });
                return read.map_or(retry, |()| first_trim_in(&slot.meta, now));
            }
            None if slot.meta.options.retention.max_age.is_none() => return None,
            None => {
                if let Err(error) = self.load_for_upkeep(slot) {
                    tracing::warn!(channel = %slot.meta.name, %error, "cannot open a log to delete its old records");
                    return retry;
                }
            }
        }
        let log = slot.log.as_ref()?;
        // Handles come from the slot. If there is none now, nobody can append after the checkpoint.
        let is_shared = is_shared(log);
        if !self.checkpoint(log, now) || is_shared {
            return retry;
        }
        let Some((meta, idle, trim_in)) = log.close_idle(now) else { return retry };
        tracing::debug!(channel = %meta.name, "closed an idle log");

        (slot.meta, slot.log, slot.reporter, slot.idle) = (meta, None, None, Some(Box::new(idle)));
        trim_in
    }

    /// Notes where an idle log ends, so that it can be listed without recovery after a kill. Returns false if it is not idle after all.
    fn checkpoint(&self, log: &Log, now: Timestamp) -> bool {
        log.0.checkpoint(now).is_some_and(|note| {
            self.close_note(log.id()) == Some(note)
                || self.0.state.put_hint(&close_note_key(log.id()), &note.encode()).is_ok()
        })
    }
}

/// Nothing is due before the first segment has half the maximum age.
fn first_trim_in(meta: &Meta, now: Timestamp) -> Option<Duration> {
    // A time in the future says nothing.
    let age = if meta.created > now { Duration::MAX } else { now.since(meta.created) };
    meta.options.retention.max_age.map(|max_age| (max_age / 2).saturating_sub(age))
}

fn is_shared(log: &Log) -> bool {
    Arc::strong_count(&log.0) > 1
}
