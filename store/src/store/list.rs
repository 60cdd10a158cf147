//! Lists of channels, and the store's counters.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use netchan_proto::wire::Counter;
use netchan_proto::{ChannelName, LogId, LogInfo};

use super::channel::{Channel, Slot};
use super::{Store, directory};
use crate::clock::nanos;
use crate::sync::locked;
use crate::{Log, StoreError, parallel};

impl Store {
    /// Whether the channel exists. Never blocks.
    pub fn contains(&self, name: &ChannelName) -> bool {
        locked(&self.0.channels).by_name.get(name).is_some_and(|channel| channel.exists())
    }

    /// Describes up to `limit` channels after `after` whose names begin with `prefix`, in the order of names. Reads a few headers of
    /// logs that are not open, and opens only those that were not closed cleanly. Blocks on the disk.
    ///
    /// # Errors
    /// That of the first channel that cannot be opened. [`list_where`](Self::list_where) also describes the others.
    pub fn list(
        &self,
        after: Option<&ChannelName>,
        prefix: &str,
        limit: usize,
    ) -> Result<Vec<LogInfo>, StoreError> {
        let entries = self.list_where(after, limit, |name| name.as_str().starts_with(prefix));
        entries.into_iter().map(|(_, info)| info).collect()
    }

    /// As [`list`](Self::list), for the channels for whose names `matches` returns true, which must not call the store. Each channel
    /// comes with its description, or with the reason why it cannot be opened.
    pub fn list_where(
        &self,
        after: Option<&ChannelName>,
        limit: usize,
        matches: impl Fn(&ChannelName) -> bool,
    ) -> Vec<(ChannelName, Result<LogInfo, StoreError>)> {
        let next = |after: Option<&ChannelName>| {
            let channels = locked(&self.0.channels);
            let start = after.map_or(Bound::Unbounded, Bound::Excluded);
            let mut later = channels.by_name.range::<ChannelName, _>((start, Bound::Unbounded));
            later.find(|(name, channel)| matches(name) && channel.exists()).map(|(name, _)| name.clone())
        };
        let mut names = std::iter::successors(next(after), |name| next(Some(name)));
        let first: Vec<ChannelName> = names.by_ref().take(limit).collect();
        self.prepare_infos(&first);
        let info = |channel: &Channel| self.info(channel, &mut locked(&channel.slot));
        let entries = first.into_iter().chain(names).filter_map(|name| {
            let info = info(&*self.channel(&name)?).transpose()?;
            Some((name, info))
        });
        entries.take(limit).collect()
    }

    /// As [`list`](Self::list) for all channels, but leaves out those that are being opened or changed, or would have to be recovered.
    #[doc(hidden)]
    pub fn list_ready(&self) -> Vec<LogInfo> {
        let info = |channel: Arc<Channel>| {
            let slot = channel.slot.try_lock().ok().filter(|slot| slot.is_listed(&channel))?;
            slot.closed_info().cloned().or_else(|| slot.log.as_ref().map(Log::info))
        };
        self.all_channels().into_iter().filter_map(info).collect()
    }

    /// Reads or recovers these channels side by side, so that they can then be described without a wait. Blocks on the disk.
    #[doc(hidden)]
    pub fn prepare_infos(&self, names: &[ChannelName]) {
        let options = &self.0.env.options;
        // One that is locked may be in the hands of a checkpoint, which does not open it.
        let may_be_unread =
            |channel: &Arc<Channel>| channel.slot.try_lock().map_or(true, |slot| slot.is_unread());
        let mut unread: Vec<_> =
            names.iter().filter_map(|name| self.channel(name)).filter(may_be_unread).collect();
        parallel::map(parallel::few_threads(options.commit, unread.len()), &unread, |channel| {
            channel.slot.try_lock().into_iter().for_each(|mut slot| self.read_info(&mut slot));
        });
        unread.retain(may_be_unread);
        let threads = parallel::many_threads(options, unread.len());
        if threads > 1 {
            // The caller meets each error again, and reports it.
            parallel::map(threads, &unread, |channel| drop(self.info(channel, &mut locked(&channel.slot))));
        }
    }

    /// The names of the channels after `after`, in order.
    #[doc(hidden)]
    pub fn names_after(&self, after: Option<&ChannelName>) -> impl Iterator<Item = ChannelName> {
        let next = |after: Option<&ChannelName>| {
            let channels = locked(&self.0.channels);
            let start = after.map_or(Bound::Unbounded, Bound::Excluded);
            channels
                .by_name
                .range::<ChannelName, _>((start, Bound::Unbounded))
                .next()
                .map(|(name, _)| name.clone())
        };
        std::iter::successors(next(after), move |name| next(Some(name)))
    }

    /// Returns true if the channel exists and is a queue. Opens no log. Blocks on the disk.
    #[doc(hidden)]
    pub fn is_queue(&self, name: &ChannelName) -> bool {
        let Some(channel) = self.channel(name) else { return false };
        let mut slot = locked(&channel.slot);
        if !slot.is_listed(&channel) || slot.read_meta(&*self.0.env.disk).is_err() {
            return false;
        }
        slot.log.as_ref().map_or(slot.meta.options.retention, Log::retention).is_queue()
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
        if !slot.is_listed(channel) {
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
    /// lengths of files, once for each log that is not open, and so may block on it. While the disk is stalled, it leaves out all
    /// that could wait for it.
    pub fn counters(&self) -> Vec<(Counter, u64)> {
        let mut counters = Vec::new();
        self.0.env.counters.report(&mut counters);
        counters.push((Counter::DISK_WAIT, nanos(self.0.env.activity.longest_wait()).cast_unsigned()));
        let mut channels = self.all_channels();
        channels.retain(|channel| channel.exists());
        counters.push((Counter::CHANNELS, channels.len() as u64));
        if self.disk_stall().is_some() {
            return counters;
        }
        let mut open = 0;
        let mut bytes = 0;
        for channel in &channels {
            let (is_open, size) = channel.size(&*self.0.env.disk);
            open += u64::from(is_open);
            bytes += size;
        }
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
