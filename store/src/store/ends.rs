//! Tells where channels end, and which of those ends have moved, without opening their logs.

use std::task::Waker;

use netchan_proto::limits::MAX_LIST;
use netchan_proto::wire::{ChannelEnd, Ends};
use netchan_proto::{ChannelName, Epoch, LogId, Offset};

use super::channel::Slot;
use super::{CreationTicket, Store};
use crate::sync::locked;

/// Reports all channels, and then each one that is created, written, sealed or deleted. Made by [`Store::watch_ends`].
#[derive(Debug)]
pub struct EndWatcher {
    store: Store,
    id: u64,
    /// Its place in the order of creation, until it has reported all channels.
    listed: Option<u64>,
}

impl EndWatcher {
    /// The next channels that match, perhaps none. `waker` is woken when there may be more. Returns `None` if the watcher has fallen
    /// so far behind that it must be replaced. `matches` must not call the store. Never blocks.
    ///
    /// Call [`Store::end`] for each channel that comes without an end. Until then its changes may not be reported.
    pub fn poll(&mut self, matches: impl Fn(&ChannelName) -> bool, waker: &Waker) -> Option<Ends> {
        let store = &self.store;
        let Some(after) = self.listed else {
            let names = store.0.changes.next(self.id, matches, waker)?;
            return Some(Ends::new(false, names.into_iter().map(|name| store.try_end(name)).collect()));
        };
        let mut ticket = CreationTicket::default();
        let created = store.created_after(after, MAX_LIST, matches, &mut ticket, Waker::noop());
        store.forget_ticket(&mut ticket);
        self.listed = created.more.then_some(created.after);
        waker.wake_by_ref();
        Some(Ends::new(
            !created.more,
            created.channels.into_iter().map(|(name, _)| store.try_end(name)).collect(),
        ))
    }
}

impl Drop for EndWatcher {
    fn drop(&mut self) {
        self.store.0.changes.remove_watcher(self.id);
    }
}

impl Store {
    /// Begins to watch the ends of channels. Never blocks.
    #[must_use]
    pub fn watch_ends(&self) -> EndWatcher {
        EndWatcher { store: self.clone(), id: self.0.changes.add_watcher(), listed: Some(0) }
    }

    /// The id of a channel's log; [`LogId::NONE`] if there is no such channel. Never blocks.
    #[must_use]
    pub fn log_id(&self, name: &ChannelName) -> LogId {
        self.channel(name).map_or(LogId::NONE, |channel| channel.id)
    }

    /// The end of a channel, unless it cannot be read. Blocks on the disk.
    #[must_use]
    pub fn end(&self, name: ChannelName) -> ChannelEnd {
        let Some(channel) = self.channel(&name) else { return ChannelEnd::new(name, LogId::NONE) };
        let mut slot = locked(&channel.slot);
        if slot.log.is_none()
            && let Err(error) = self.info(&channel, &mut slot)
        {
            tracing::debug!(channel = %name, %error, "cannot find the end of a channel");
        }
        slot.end()
    }

    fn try_end(&self, name: ChannelName) -> ChannelEnd {
        let Some(channel) = self.channel(&name) else { return ChannelEnd::new(name, LogId::NONE) };
        channel.slot.try_lock().map_or_else(|_| ChannelEnd::new(name, channel.id), |slot| slot.end())
    }
}

impl Slot {
    /// The end, if it is in memory. The next change of it is reported.
    fn end(&self) -> ChannelEnd {
        let mut end = ChannelEnd::new(self.meta.name.clone(), self.meta.id);
        if let (Some(log), Some(reporter)) = (&self.log, &self.reporter) {
            log.0.wake_at_change(reporter);
            let (sealed, next) = (log.is_sealed(), log.visible());
            // A log that has failed may end elsewhere once a receiver has opened it again.
            (end.epoch, end.next, end.sealed) =
                (log.epoch_before(next), (!log.0.is_poisoned()).then_some(next), sealed);
        } else if let Some(info) = self.closed_info() {
            let epoch = if info.next > Offset::ZERO { info.epoch } else { Epoch(0) };
            (end.epoch, end.next, end.sealed) = (epoch, Some(info.next), info.sealed);
        }
        end
    }
}
