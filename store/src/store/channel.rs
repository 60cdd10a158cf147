//! The channels of a store: creates and opens their logs.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Waker;

use netchan_proto::{ChannelName, Keys, LogId, LogInfo, Offset, Partitions, Settings, Timestamp};

use super::catalogue::Identity;
use super::creation_order::CreationOrder;
use super::lifetime::{Expiry, Held, Uses};
use super::{Store, directory};
use crate::disk::Disk;
use crate::log::{CloseNote, IdleLog, Log, Past, Reading, size_limits};
use crate::meta::{self, Meta};
use crate::sync::{Mutex, locked};
use crate::{LogOptions, StoreError, parallel};

#[derive(Default)]
pub(super) struct Channels {
    /// With channels that are being created.
    pub(super) by_name: BTreeMap<ChannelName, Arc<Channel>>,
    /// Wakers of tasks that wait for a channel to be created.
    pub(super) waiting: BTreeMap<ChannelName, Vec<Waker>>,
    pub(super) created: CreationOrder,
}

/// One channel. Its slot is locked while it is created, opened or deleted, which blocks on the disk. The lock of [`Channels`] is taken
/// after it.
pub(super) struct Channel {
    pub(super) id: LogId,
    /// It is never locked during a disk operation.
    pub(super) uses: Mutex<Uses>,
    pub(super) exists: AtomicBool,
    pub(super) slot: Mutex<Slot>,
    /// Its size on disk when that was last determined; 0 before.
    bytes: AtomicU64,
    /// The number of partitions, of which this is one.
    pub(super) partitions: Option<Partitions>,
    created: Timestamp,
}

/// Where a channel's meta comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The channel is about to be created.
    New,
    Meta,
    Catalogue,
}

pub(super) struct Slot {
    pub(super) meta: Meta,
    /// The meta is a placeholder from the catalogue. Only its identity may be used before [`read_meta`](Self::read_meta).
    pub(super) is_placeholder: bool,
    /// The log, while it is open.
    pub(super) log: Option<Log>,
    /// Takes its place once it was closed for being idle.
    pub(super) idle: Option<Box<IdleLog>>,
    /// The description from its files, while it has never been open.
    pub(super) listed: Option<Box<LogInfo>>,
    /// Reports a change of the open log to the watchers.
    pub(super) reporter: Option<Waker>,
    pub(super) expiry: Option<Box<Expiry>>,
    /// Set once its idle time was over while it had needed records.
    pub(super) held: Option<Box<Held>>,
    /// The open log was asked for again since its last deadline.
    pub(super) was_used: bool,
    /// Somebody has got the log. An opening for retention does not count, so the first caller still sets the options.
    was_returned: bool,
    pub(super) is_deleted: bool,
    /// A deletion failed when it may have been done: it must be finished before anything else.
    pub(super) must_delete: bool,
    /// The end of the durable records when the log failed, until it is opened again.
    durable: Offset,
}

impl Slot {
    pub(super) fn read_meta(&mut self, disk: &dyn Disk) -> Result<(), StoreError> {
        if self.is_placeholder {
            (self.meta, self.is_placeholder) = (directory::read_meta(disk, &self.meta)?, false);
        }
        Ok(())
    }

    pub(super) fn is_listed(&self, channel: &Channel) -> bool {
        channel.exists() && !self.is_deleted && !self.must_delete
    }

    pub(super) fn is_unread(&self) -> bool {
        self.log.is_none() && self.closed_info().is_none()
    }

    pub(super) fn closed_info(&self) -> Option<&LogInfo> {
        self.idle.as_ref().map(|idle| &idle.info).or(self.listed.as_deref())
    }
}

impl Channel {
    pub(super) fn new(meta: Meta, origin: Origin, expiry: Option<Expiry>) -> Arc<Channel> {
        Arc::new(Channel {
            id: meta.id,
            uses: Mutex::default(),
            exists: AtomicBool::new(origin != Origin::New),
            created: meta.created,
            bytes: AtomicU64::new(0),
            partitions: meta::partition_count(&meta.options),
            slot: Mutex::new(Slot {
                meta,
                is_placeholder: origin == Origin::Catalogue,
                log: None,
                idle: None,
                listed: None,
                reporter: None,
                expiry: expiry.map(Box::new),
                held: None,
                was_used: false,
                was_returned: false,
                is_deleted: false,
                must_delete: false,
                durable: Offset::ZERO,
            }),
        })
    }

    pub(super) fn exists(&self) -> bool {
        self.exists.load(Ordering::Acquire)
    }

    /// Whether its log is open, and its size on disk. While the channel is being opened or created, the last known size.
    pub(super) fn size(&self, disk: &dyn Disk) -> (bool, u64) {
        let Ok(slot) = self.slot.try_lock() else { return (false, self.bytes.load(Ordering::Relaxed)) };
        let known = self.bytes.load(Ordering::Relaxed);
        let bytes = match (&slot.log, &slot.idle) {
            (Some(log), _) => log.0.bytes(),
            (None, Some(idle)) => idle.info.bytes,
            _ if known > 0 => known,
            _ => directory::bytes(disk, slot.meta.id),
        };
        self.bytes.store(bytes, Ordering::Relaxed);
        (slot.log.is_some(), bytes)
    }
}

impl Store {
    /// The channel of this name, if it exists.
    pub(super) fn channel(&self, name: &ChannelName) -> Option<Arc<Channel>> {
        locked(&self.0.channels).by_name.get(name).filter(|channel| channel.exists()).cloned()
    }

    /// All channels, also those that are being created.
    pub(super) fn all_channels(&self) -> Vec<Arc<Channel>> {
        locked(&self.0.channels).by_name.values().cloned().collect()
    }

    /// Opens the channel's log, and creates the channel if it does not exist. `options` apply to a new channel, and to the first opening
    /// of its log since the store was opened, which saves them. Later calls leave them as they are. A log that has failed is opened
    /// again. For a partition, all missing partitions are created. Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError`]; [`StoreError::Partitioned`] for a channel with partitions; [`NoChannel`](StoreError::NoChannel) for a partition of
    /// a channel that has none, if `options` do not give their number.
    pub fn create_or_open(&self, name: &ChannelName, options: &LogOptions) -> Result<Log, StoreError> {
        if name.partition().is_some() {
            self.create_partitions_of(name, options)?;
        }
        self.create_expiring(name, options, &Settings::default())
    }

    /// As [`create_or_open`](Self::create_or_open) for a channel without partitions. A new one gets the
    /// [expiry](Self::change_expiry) and the [index](Self::change_keys) among `settings`.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn create_expiring(
        &self,
        name: &ChannelName,
        options: &LogOptions,
        settings: &Settings,
    ) -> Result<Log, StoreError> {
        loop {
            let channel = self.reserve(&mut locked(&self.0.channels), name, options)?;
            let mut slot = locked(&channel.slot);
            self.delete_if_due(&channel, &mut slot)?;
            if slot.is_deleted {
                continue;
            }
            if !channel.exists() {
                self.prepare(&channel, &mut slot, settings).inspect_err(|_| self.give_up_name(&mut slot))?;
            }
            return self.open_slot(&channel, &mut slot, Some(options));
        }
    }

    /// Stores the settings of a new channel that its meta file has no room for. They come first, so that no crash leaves a channel
    /// without them.
    pub(super) fn prepare(
        &self,
        channel: &Channel,
        slot: &mut Slot,
        settings: &Settings,
    ) -> Result<(), StoreError> {
        let is_indexed = settings.key_mode() == Some(Keys::Indexed);
        if settings.expires() {
            self.set_expiry(channel, slot, settings)?;
        }
        if is_indexed {
            self.note_index(channel.id)?;
        }
        if settings.expires() || is_indexed { self.0.state.sync() } else { Ok(()) }
    }

    /// Frees the reserved name of a channel that was not created.
    pub(super) fn give_up_name(&self, slot: &mut Slot) {
        slot.is_deleted = true;
        locked(&self.0.channels).by_name.remove(&slot.meta.name);
    }

    /// The channel of this name. If it does not exist, reserves the name, and the caller creates the channel.
    pub(super) fn reserve(
        &self,
        channels: &mut Channels,
        name: &ChannelName,
        options: &LogOptions,
    ) -> Result<Arc<Channel>, StoreError> {
        if let Some(known) = channels.by_name.get(name) {
            return Ok(Arc::clone(known));
        }
        let count = name.partition().and_then(|_| meta::partition_count(options));
        if count.is_none() {
            size_limits::check(options)?;
        }
        channels.check_new(name, count)?;
        let id = LogId(self.new_id());
        let created = self.0.env.options.clock.now();
        let partitions = name.partition().and(options.partitions);
        let options = LogOptions { partitions, ..*options };
        let meta = Meta { name: name.clone(), id, created, options, start: Offset::ZERO, content: None };
        let channel = Channel::new(meta, Origin::New, None);
        channels.by_name.insert(name.clone(), Arc::clone(&channel));
        Ok(channel)
    }

    /// Opens the channel's log with its saved options, if the channel exists. Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError`]; [`StoreError::Partitioned`] for a channel with partitions, and for a partition that it does not have.
    pub fn open_existing(&self, name: &ChannelName) -> Result<Option<Log>, StoreError> {
        let channel = {
            let channels = locked(&self.0.channels);
            match channels.by_name.get(name) {
                Some(channel) => Arc::clone(channel),
                None => return channels.open_refusal(name).map_or(Ok(None), Err),
            }
        };
        let mut slot = locked(&channel.slot);
        self.delete_if_due(&channel, &mut slot)?;
        if slot.is_deleted || !channel.exists() {
            return Ok(None);
        }
        self.open_slot(&channel, &mut slot, None).map(Some)
    }

    /// Opens the channels that have these logs.
    pub(crate) fn open_logs(&self, logs: &BTreeSet<LogId>) -> Result<(), StoreError> {
        let mut channels = self.all_channels();
        channels.retain(|channel| logs.contains(&channel.id));
        let open =
            |channel: &Arc<Channel>| self.open_slot(channel, &mut locked(&channel.slot), None).map(drop);
        let threads = parallel::many_threads(&self.0.env.options, channels.len());
        parallel::map(threads, &channels, open).into_iter().collect()
    }

    /// The channel's log, if it is open already. An idle log without handles closes by itself. Never blocks.
    pub fn get_open(&self, name: &ChannelName) -> Option<Log> {
        let channel = locked(&self.0.channels).by_name.get(name).cloned()?;
        let slot = channel.slot.try_lock().ok()?;
        slot.log.clone()
    }

    /// Opens the log of a channel, and creates the channel if it does not exist yet.
    pub(super) fn open_slot(
        &self,
        channel: &Channel,
        slot: &mut Slot,
        options: Option<&LogOptions>,
    ) -> Result<Log, StoreError> {
        if self.0.is_closed.load(Ordering::Acquire) {
            return Err(StoreError::Closed);
        }
        if options.is_some() && self.0.env.is_read_only {
            return Err(meta::read_only(&directory::path(slot.meta.id)));
        }
        slot.read_meta(&*self.0.env.disk)?;
        slot.was_used = slot.log.is_some();
        if let Some(log) = &slot.log {
            if log.0.is_poisoned() {
                tracing::info!(channel = %slot.meta.name, "opening a log again that had failed");
            } else if options.is_some() && !slot.was_returned {
                log.0.close();
            } else {
                slot.was_returned = true;
                return Ok(log.clone());
            }
            slot.durable = slot.durable.max(log.durable());
            // The log may have changed its settings since it was opened. After a failure, only its file tells how far that got.
            slot.meta = if log.0.is_poisoned() {
                directory::meta(&*self.0.env.disk, slot.meta.id)?.unwrap_or_else(|| slot.meta.clone())
            } else {
                log.0.current_meta()
            };
            self.0.changes.note(&slot.meta.name);
        }
        slot.log = None;
        let is_new = !channel.exists();
        if is_new {
            self.create_directory(slot)?;
        } else if let Some(options) = options.filter(|_| slot.idle.is_none() || !slot.was_returned) {
            self.save_options(slot, options)?;
        }
        let dir = directory::path(slot.meta.id);
        let opened = self.load(slot, None);
        slot.was_returned |= opened.is_ok();
        self.hasten_deadline(channel, slot);
        if is_new {
            // Also if its log cannot be opened for now: the channel's directory is durable.
            tracing::info!(channel = %slot.meta.name, path = dir, "created a channel");
            self.announce(channel, &slot.meta);
            self.add_to_catalogue(&[Identity::of(&slot.meta)]);
        }
        opened
    }

    /// Opens the log from its files. `clock` is as in [`Past`].
    pub(super) fn load(&self, slot: &mut Slot, clock: Option<Reading>) -> Result<Log, StoreError> {
        self.0.has_opened_log.store(true, Ordering::Relaxed);
        slot.read_meta(&*self.0.env.disk)?;
        let (env, meta) = (&self.0.env, &slot.meta);
        env.journal.restore(meta.id)?;
        let note = self.close_note(meta.id).unwrap_or_default();
        let closed = CloseNote { durable: note.durable.max(slot.durable), ..note };
        let past = Past { closed, idle: slot.idle.as_deref(), clock, started: Some(self.0.opened) };
        let log = Log(crate::log::open(env, &directory::path(meta.id), meta, past)?);
        if self.has_index(meta.id) {
            log.0.begin_index();
        }
        // An earlier run may have left its cleaning unfinished, or have waited for a cursor.
        if slot.idle.is_none() && self.0.applies_time_limits.load(Ordering::Relaxed) {
            log.0.clean_soon();
        }
        log.0.wake_at_change(slot.reporter.insert(self.0.changes.waker(meta.name.clone())));
        (slot.log, slot.idle, slot.listed) = (Some(log.clone()), None, None);
        Ok(log)
    }

    fn create_directory(&self, slot: &mut Slot) -> Result<(), StoreError> {
        let disk = &*self.0.env.disk;
        directory::create(disk, &slot.meta, &self.0.entries).inspect_err(|_| {
            // The next attempt creates another directory.
            directory::remove_uncreated(disk, slot.meta.id);
            self.give_up_name(slot);
        })
    }

    /// Saves the options with which an existing channel is opened, if they differ from its own.
    fn save_options(&self, slot: &mut Slot, options: &LogOptions) -> Result<(), StoreError> {
        let own = &slot.meta.options;
        let unsealable = options.unsealable | own.unsealable;
        let options =
            size_limits::changed(own, LogOptions { unsealable, partitions: own.partitions, ..*options })?;
        if options == *own {
            return Ok(());
        }
        let meta = Meta { options, ..slot.meta.clone() };
        let dir = directory::path(meta.id);
        meta::replace(&*self.0.env.disk, &dir, "meta", &meta.encode())?;
        tracing::info!(channel = %meta.name, options = ?meta.options, "changed the channel's options");
        slot.meta = meta;
        Ok(())
    }

    pub(super) fn add_to_catalogue(&self, new: &[Identity]) {
        let Some(catalogue) = &mut *locked(&self.0.catalogue) else { return };
        let identity = |(name, channel): (&ChannelName, &Arc<Channel>)| Identity {
            id: channel.id,
            name: name.clone(),
            created: channel.created,
            partitions: channel.partitions.and_then(|count| NonZeroU16::new(count.get())),
        };
        let all =
            || locked(&self.0.channels).by_name.iter().filter(|(_, it)| it.exists()).map(identity).collect();
        let count = locked(&self.0.channels).by_name.len();
        catalogue.add(&*self.0.env.disk, new, count, all);
    }

    /// Makes a new channel visible, and wakes the tasks that wait for it.
    fn announce(&self, channel: &Channel, meta: &Meta) {
        self.0.state.set_channel(&meta.name, true);
        let mut channels = locked(&self.0.channels);
        channel.exists.store(true, Ordering::Release);
        let mut waiting = channels.waiting.remove(&meta.name).unwrap_or_default();
        if channel.partitions.is_some() {
            waiting.extend(channels.take_refused(&meta.name.base()));
        }
        let watching = channels.created.add(meta.name.clone(), meta.id);
        drop(channels);
        self.0.changes.note(&meta.name);
        waiting.into_iter().chain(watching).for_each(Waker::wake);
    }
}
