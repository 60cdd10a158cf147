//! Lists of channels, and the store's counters.

use std::ops::Bound;

use std::sync::atomic::Ordering;

use netchan_proto::wire::Counter;
use netchan_proto::{ChannelName, LogId, LogInfo};

use super::channel::{Channel, Slot};
use super::{Store, directory};
use crate::sync::locked;
use crate::{StoreError, parallel};

impl Store {
    /// Whether the channel exists. Never blocks.
    pub fn contains(&self, name: &ChannelName) -> bool {
        locked(&self.0.channels).by_name.get(name).is_some_and(|channel| channel.exists())
    }

    /// Describes up to `limit` channels after `after` whose names begin with `prefix`, in the order of names. Reads a few headers of
    /// logs that are not open, and opens only those that were not closed cleanly. Leaves out channels that cannot be opened. Blocks on
    /// the disk.
    pub fn list(&self, after: Option<&ChannelName>, prefix: &str, limit: usize) -> Vec<LogInfo> {
        self.list_where(after, limit, |name| name.as_str().starts_with(prefix))
    }

    /// As [`list`](Self::list), for the channels for whose names `matches` returns true. It must not call the store.
    pub fn list_where(
        &self,
        after: Option<&ChannelName>,
        limit: usize,
        matches: impl Fn(&ChannelName) -> bool,
    ) -> Vec<LogInfo> {
        let next = |after: Option<&ChannelName>| {
            let channels = locked(&self.0.channels);
            let start = after.map_or(Bound::Unbounded, Bound::Excluded);
            let mut later = channels.by_name.range::<ChannelName, _>((start, Bound::Unbounded));
            later.find(|(name, channel)| matches(name) && channel.exists()).map(|(name, _)| name.clone())
        };
        let mut names = std::iter::successors(next(after), |name| next(Some(name)));
        let first: Vec<ChannelName> = names.by_ref().take(limit).collect();
        let mut unread: Vec<_> = first.iter().filter_map(|name| self.channel(name)).collect();
        unread.retain(|channel| channel.slot.try_lock().is_ok_and(|slot| slot.is_unread()));
        parallel::map(self.0.env.options.commit, &unread, |channel| {
            self.read_info(&mut locked(&channel.slot))
        });
        let info = |channel: &Channel| self.info(channel, &mut locked(&channel.slot));
        let infos = first.into_iter().chain(names).filter_map(|name| match info(&*self.channel(&name)?) {
            Ok(info) => info,
            Err(error) => {
                tracing::warn!(channel = %name, %error, "cannot open a channel: leaving it out of a list");
                None
            }
        });
        infos.take(limit).collect()
    }

    /// The ID and name of each log, in the order of names. Never blocks.
    #[doc(hidden)]
    pub fn names(&self) -> Vec<(LogId, ChannelName)> {
        let channels = locked(&self.0.channels);
        let existing = channels.by_name.iter().filter(|(_, channel)| channel.exists());
        existing.map(|(name, channel)| (channel.id, name.clone())).collect()
    }

    /// Describes a channel, if it exists. Opens its log only if that was not closed cleanly.
    pub(super) fn info(&self, channel: &Channel, slot: &mut Slot) -> Result<Option<LogInfo>, StoreError> {
        if slot.is_deleted || slot.must_delete || !channel.exists() {
            return Ok(None);
        }
        self.read_info(slot);
        if let Some(info) = slot.closed_info() {
            return Ok(Some(info.clone()));
        }
        // A list is no use of a log: monitoring would keep all of them open.
        if let Some(log) =
            slot.log.as_ref().filter(|log| !log.0.is_poisoned() && !self.0.is_closed.load(Ordering::Acquire))
        {
            return Ok(Some(log.info()));
        }
        self.open_slot(channel, slot, None).map(|log| Some(log.info()))
    }

    /// Describes a log from its files, if it was closed cleanly and nothing is known of it yet.
    fn read_info(&self, slot: &mut Slot) {
        if slot.is_unread()
            && !self.0.env.journal.has(slot.meta.id)
            && let Some(closed) = self.close_note(slot.meta.id)
            && slot.read_meta(&*self.0.env.disk).is_ok()
        {
            let dir = directory::path(slot.meta.id);
            match crate::log::info_without_opening(&*self.0.env.disk, &dir, &slot.meta, closed) {
                Ok(info) => slot.listed = info.map(Box::new),
                Err(error) => {
                    tracing::debug!(channel = %slot.meta.name, %error, "opening a log to describe it")
                }
            }
        }
    }

    /// Counters of what the logs did since the store was opened, and of the space they take. Opens no log. Asks the disk for the
    /// lengths of files, once for each log that is not open, and so may block on it.
    pub fn counters(&self) -> Vec<(Counter, u64)> {
        let mut counters = Vec::new();
        self.0.env.counters.report(&mut counters);
        let channels = self.all_channels();
        let (mut existing, mut open, mut bytes) = (0, 0, 0);
        for channel in channels.iter().filter(|channel| channel.exists()) {
            let (is_open, size) = channel.size(&*self.0.env.disk);
            existing += 1;
            open += u64::from(is_open);
            bytes += size;
        }
        counters.push((Counter::CHANNELS, existing));
        counters.push((Counter::LOGS_OPEN, open));
        counters.push((Counter::BYTES_ON_DISK, bytes));
        self.0.state.read(|values| {
            let index = values.cursor_index();
            counters.push((Counter::CURSORS, index.living as u64));
            counters.push((Counter::CURSORS_LIMIT, index.limit as u64));
            counters.push((Counter::CURSORS_ORPHANED, index.orphans() as u64));
            counters.push((Counter::CHANNEL_CURSORS_MAX, index.most_in_a_channel() as u64));
            counters.push((Counter::STATE_SIZE, values.bytes() as u64));
        });
        if let Some((free, all)) = self.0.env.disk.inodes() {
            counters.extend([(Counter::VOLUME_INODES_FREE, free), (Counter::VOLUME_INODES_LIMIT, all)]);
        }
        if let Ok(space) = self.0.env.disk.space() {
            counters.extend([(Counter::VOLUME_FREE, space.free), (Counter::VOLUME_TOTAL, space.total)]);
        }
        counters
    }
}
