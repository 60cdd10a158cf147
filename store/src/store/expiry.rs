//! Deletes whole channels at a date, or once they have been unused for long enough (spec/08-disk.md).
//!
//! Appends do nothing for this: the time of the last record is looked up before a channel is deleted.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use netchan_proto::{ChannelName, LogId, Settings};

use super::Store;
use super::channel::{Channel, Slot};
use super::lifetime::{Expiry, Held, IN_USE};
use crate::StoreError;
use crate::log::gate::{Cause, Verdict};
use crate::log::{Log, Reading};
use crate::sync::locked;
use crate::table_sizes::table_sizes;

/// The stored time of the last use is this much later, so that the jitter between two clocks causes no writes.
const MARGIN: i64 = 100_000_000;

/// Keeps a channel from expiring as idle until it is dropped. Made by [`Store::begin_use`].
#[derive(derive_more::Debug)]
#[debug("ChannelUse({})", channel.id)]
pub struct ChannelUse {
    store: Store,
    channel: Arc<Channel>,
}

impl Drop for ChannelUse {
    fn drop(&mut self) {
        let mut uses = locked(&self.channel.uses);
        uses.readers -= 1;
        uses.last = Some((self.store.reading(), Duration::ZERO));
    }
}

/// Lets the idle time of an unsealed channel begin anew whenever it runs out, until this is dropped. Made by [`Store::open_sender`].
///
/// Unlike a [`ChannelUse`] it stores nothing when it begins, since a program may open a sender for each record.
#[derive(derive_more::Debug)]
#[debug("OpenSender({})", _0.id)]
pub struct OpenSender(Arc<Channel>);

impl Drop for OpenSender {
    fn drop(&mut self) {
        locked(&self.0.uses).senders -= 1;
    }
}

impl Store {
    /// Keeps a channel for a sender that may be quiet for long, if the channel exists. Never blocks.
    #[must_use]
    pub fn open_sender(&self, name: &ChannelName) -> Option<OpenSender> {
        let channel = self.channel(name)?;
        locked(&channel.uses).senders += 1;
        Some(OpenSender(channel))
    }

    /// Durably sets the expiry of all channels to "never", and returns those that had one. Opens no log. Blocks on the disk.
    pub(crate) fn lift_expiry(&self) -> Result<Vec<(ChannelName, Settings)>, StoreError> {
        // A channel without a stored expiry would get that of its PUT again (spec/31-http.md).
        let never = Settings::default().expire_idle(None).expire_at(None);
        let mut lifted = Vec::new();
        for channel in self.all_channels() {
            let mut slot = locked(&channel.slot);
            let before = slot.expiry.as_ref().map(|expiry| expiry.settings.clone());
            if let Some(before) = before.filter(Settings::expires) {
                self.set_expiry(&channel, &mut slot, &never)?;
                lifted.push((slot.meta.name.clone(), before));
            }
        }
        self.0.state.sync().map(|()| lifted)
    }

    /// Marks a channel as being read, if it exists. Blocks on the disk.
    #[must_use]
    pub fn begin_use(&self, name: &ChannelName) -> Option<ChannelUse> {
        let channel = self.channel(name)?;
        {
            let mut slot = locked(&channel.slot);
            locked(&channel.uses).readers += 1;
            slot.held = None;
            self.save_use(&channel, &mut slot);
        }
        Some(ChannelUse { store: self.clone(), channel })
    }

    /// Notes that a channel was just read, so that its idle time begins anew. Never blocks.
    pub fn note_use(&self, name: &ChannelName) {
        if let Some(channel) = self.channel(name) {
            locked(&channel.uses).last = Some((self.reading(), Duration::ZERO));
        }
    }

    /// A channel's settings of [expiry](Settings::expire_idle); none if it never had any. May wait for the disk.
    #[must_use]
    pub fn expiry(&self, name: &ChannelName) -> Settings {
        let of = |channel: Arc<Channel>| Some(locked(&channel.slot).expiry.as_ref()?.settings.clone());
        self.channel(name).and_then(of).unwrap_or_default()
    }

    /// Durably changes the settings of [expiry](Settings::expire_idle) among `changes`. A new value counts as a use. Once the store is opened
    /// again, they apply only after [`apply_time_limits`](Self::apply_time_limits). Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError::NoChannel`], and as [`StateLog::put`](crate::StateLog::put).
    pub fn change_expiry(&self, name: &ChannelName, changes: &Settings) -> Result<(), StoreError> {
        let no_channel = || StoreError::NoChannel { name: name.clone() };
        let channel = self.channel(name).ok_or_else(no_channel)?;
        let mut slot = locked(&channel.slot);
        if slot.is_deleted {
            return Err(no_channel());
        }
        // A job that sets the same value every day must not keep the channel for ever.
        let is_same = |old: &Expiry| Expiry::new(changes, Some(old), old.used).settings == old.settings;
        match slot.expiry.as_deref_mut() {
            Some(old) if is_same(old) => {
                old.is_own = true;
                self.hasten_deadline(&channel, &slot);
            }
            _ => self.set_expiry(&channel, &mut slot, changes)?,
        }
        self.0.state.sync()
    }

    /// Gives each channel that never had an expiry the one that `of` returns for its log, except partitions. Opens no log. Blocks on the disk.
    ///
    /// # Errors
    /// As [`StateLog::put`](crate::StateLog::put).
    pub fn import_expiry(&self, of: impl Fn(LogId) -> Option<Settings>) -> Result<(), StoreError> {
        for channel in self.all_channels() {
            let Some(settings) = of(channel.id).filter(|_| channel.partitions.is_none()) else { continue };
            let mut slot = locked(&channel.slot);
            if slot.expiry.is_none() && channel.exists() {
                self.set_expiry(&channel, &mut slot, &settings)?;
            }
        }
        self.0.state.sync()
    }

    /// The caller syncs the state log.
    pub(super) fn set_expiry(
        &self,
        channel: &Channel,
        slot: &mut Slot,
        changes: &Settings,
    ) -> Result<(), StoreError> {
        let now = self.reading();
        let used = if locked(&channel.uses).readers > 0 { IN_USE } else { now.time().plus_nanos(MARGIN) };
        let expiry = Expiry::new(changes, slot.expiry.as_deref(), used);
        self.0.state.put_hint(&Expiry::key(channel.id), &expiry.encode())?;
        locked(&channel.uses).last = Some((now, Duration::ZERO));
        slot.expiry = Some(Box::new(expiry));
        self.hasten_deadline(channel, slot);
        Ok(())
    }

    /// Has the channel looked at when it expires, or else as soon as a log that was just opened.
    pub(super) fn hasten_deadline(&self, channel: &Channel, slot: &Slot) {
        if let Some(left) = self.time_to_expiry(channel, slot) {
            let env = &self.0.env;
            env.committer.set_deadline(
                &slot.meta.name,
                env.options.clock.now(),
                left.min(env.options.idle_after),
            );
        }
    }

    fn reading(&self) -> Reading {
        Reading::new(&*self.0.env.options.clock)
    }

    /// It may be too long if the log is closed.
    fn unused_for(&self, channel: &Channel, slot: &Slot, expiry: &Expiry) -> Duration {
        let clock = &*self.0.env.options.clock;
        let unwritten = slot.log.as_ref().map_or(Duration::MAX, |log| log.0.unwritten_for());
        let mut uses = locked(&channel.uses);
        let unused = uses.unused_for(clock).unwrap_or_else(|| expiry.unused_for(self.0.opened, clock));
        if unwritten < unused {
            uses.last = Some((self.reading(), unwritten));
        }
        unused.min(unwritten)
    }

    /// Stores the time of the last use, if the stored one is out of date.
    pub(super) fn save_use(&self, channel: &Channel, slot: &mut Slot) {
        let Some(expiry) = slot.expiry.as_deref().filter(|expiry| expiry.settings.expires_idle().is_some())
        else {
            return;
        };
        let used = if locked(&channel.uses).readers > 0 {
            IN_USE
        } else {
            let unused = i64::try_from(self.unused_for(channel, slot, expiry).as_nanos()).unwrap_or(i64::MAX);
            self.0.env.options.clock.now().plus_nanos(-unused)
        };
        if (used..=used.plus_nanos(2 * MARGIN)).contains(&expiry.used) || !channel.exists() {
            return;
        }
        let expiry = Expiry { used: used.plus_nanos(MARGIN), ..expiry.clone() };
        match self.0.state.put_hint(&Expiry::key(channel.id), &expiry.encode()) {
            Ok(()) => self.keep_saved(channel, slot, expiry),
            Err(error) => {
                tracing::debug!(channel = %slot.meta.name, %error, "cannot store the time of a channel's use")
            }
        }
    }

    /// The new time is by today's clock, and cannot be compared with that of the store's opening. So this run goes on from memory.
    fn keep_saved(&self, channel: &Channel, slot: &mut Slot, expiry: Expiry) {
        let now = self.reading();
        locked(&channel.uses).last.get_or_insert((now, now.time().since(expiry.used.plus_nanos(-MARGIN))));
        slot.expiry = Some(Box::new(expiry));
    }

    /// The time until the channel may expire.
    pub(super) fn time_to_expiry(&self, channel: &Channel, slot: &Slot) -> Option<Duration> {
        let expiry = slot
            .expiry
            .as_deref()
            .filter(|expiry| expiry.is_own || self.0.applies_time_limits.load(Ordering::Relaxed))?;
        let date = expiry.settings.expires_at().map(|at| at.since(self.0.env.options.clock.now()));
        let idle = expiry.settings.expires_idle().map(|idle| {
            let options = &self.0.env.options;
            // Each look opens the log, so a channel that is held is looked at about as often as it could expire.
            let pause = idle.min(table_sizes().grace).max(options.idle_after);
            let held =
                slot.held.as_ref().map(|held| pause.saturating_sub(held.asked.elapsed(&*options.clock)));
            idle.saturating_sub(self.unused_for(channel, slot, expiry)).max(held.unwrap_or_default())
        });
        date.into_iter().chain(idle).min()
    }

    /// Like [`get_open`](Self::get_open), but `None` for a channel that is due to be deleted.
    #[doc(hidden)]
    pub fn get_unexpired(&self, name: &ChannelName) -> Option<crate::Log> {
        let channel = self.channel(name)?;
        let slot = channel.slot.try_lock().ok()?;
        slot.log
            .clone()
            .filter(|_| !slot.must_delete && self.time_to_expiry(&channel, &slot) != Some(Duration::ZERO))
    }

    /// Deletes the channel if it has expired, or if an earlier deletion is unfinished.
    pub(super) fn delete_if_due(&self, channel: &Channel, slot: &mut Slot) -> Result<(), StoreError> {
        let is_due = |slot: &Slot| self.time_to_expiry(channel, slot) == Some(Duration::ZERO);
        if !channel.exists() || self.0.is_closed.load(Ordering::Acquire) {
            return Ok(());
        }
        if slot.must_delete {
            return self.delete_slot(channel, slot);
        }
        if !is_due(slot) {
            return Ok(());
        }
        let date = slot.expiry.as_ref().and_then(|expiry| expiry.settings.expires_at());
        if date.is_none_or(|date| date > self.0.env.options.clock.now()) {
            if locked(&channel.uses).senders > 0 && !slot.log.as_ref().is_some_and(Log::is_sealed) {
                locked(&channel.uses).last = Some((self.reading(), Duration::ZERO));
                return Ok(());
            }
            let log = slot.log.clone().map_or_else(|| self.load_for_upkeep(slot), Ok)?;
            let end = log.queued();
            if !is_due(slot) {
                return Ok(());
            }
            let verdict = self.ask_gate(channel, slot, &log);
            // A sender may append at any moment, and then the channel is not idle.
            if !verdict.may_remove() || !log.0.refuse_after(end) {
                return Ok(());
            }
            log.0.warn_if_needed(verdict, end);
        }
        tracing::info!(channel = %slot.meta.name, "the channel has expired");
        self.delete_slot(channel, slot)
    }

    /// Asks the gate whether an idle channel may go with its records.
    fn ask_gate(&self, channel: &Channel, slot: &mut Slot, log: &Log) -> Verdict {
        let unused = slot.expiry.as_deref().map(|expiry| self.unused_for(channel, slot, expiry));
        let mut grace = slot.held.take().map(|held| held.grace).unwrap_or_default();
        let retention = log.0.current_meta().options.retention;
        let end = log.visible();
        if log.first() >= end {
            return Verdict::Remove;
        }
        let cause = Cause::Idle { unused: unused.unwrap_or_default(), grace: &mut grace };
        let verdict = log.0.ask_gate(&retention, end, cause);
        if !verdict.may_remove() {
            slot.held = Some(Box::new(Held { asked: self.reading(), grace }));
        }
        verdict
    }
}
