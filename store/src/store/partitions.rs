//! Channels with partitions: several logs under one name, all of which are created or none.
//!
//! The number of partitions is stored only in the meta file of each partition. From any one of them the names of the others follow, and
//! missing ones can be created. Names are checked under the lock of all channels, so that a channel never exists both with partitions
//! and without.

use std::num::NonZeroU16;
use std::sync::Arc;
use std::task::Waker;

use netchan_proto::{ChannelName, Keys, Partitions, Settings};

use super::channel::{Channel, Channels};
use super::{Store, directory};
use crate::disk::Disk;
use crate::log::{Log, size_limits};
use crate::meta::{self, Meta};
use crate::sync::locked;
use crate::{LogOptions, StoreError};

/// Restores the number of partitions in meta files that were created again from a segment's head, which does not have it.
///
/// # Errors
/// The disk's error.
pub(super) fn restore_counts(disk: &dyn Disk, metas: &mut [Meta]) -> Result<(), StoreError> {
    for at in 0..metas.len() {
        let name = &metas[at].name;
        if name.partition().is_none() || metas[at].options.partitions.is_some() {
            continue;
        }
        let base = name.base();
        let mut others =
            metas.iter().filter(|meta| meta.name.partition().is_some() && meta.name.base() == base);
        metas[at].options.partitions = others.find_map(|meta| meta.options.partitions);
        if metas[at].options.partitions.is_some() && !disk.is_read_only() {
            let dir = directory::path(metas[at].id);
            meta::replace(disk, &dir, "meta", &metas[at].encode())?;
        }
    }
    Ok(())
}

impl Channels {
    /// The number of partitions of channel `base`, according to those for which `counts` returns true. `None` if it has none.
    fn partitions(&self, base: &ChannelName, counts: impl Fn(&Channel) -> bool) -> Option<Partitions> {
        // The first of its partitions' names.
        let first = base.with_partition(0).ok()?;
        let is_partition = |name: &ChannelName| {
            name.as_str().strip_prefix(base.as_str()).is_some_and(|rest| rest.starts_with('@'))
        };
        let mut partitions = self.by_name.range(first..).take_while(|(name, _)| is_partition(name));
        partitions.find_map(|(_, channel)| if counts(channel) { channel.partitions } else { None })
    }

    /// The error for opening a channel that does not exist, if its name belongs to a channel with partitions. Partitions that are being
    /// created do not count, because that may fail.
    pub(super) fn open_refusal(&self, name: &ChannelName) -> Option<StoreError> {
        self.refusal(name, Channel::exists)
    }

    fn refusal(&self, name: &ChannelName, counts: impl Fn(&Channel) -> bool) -> Option<StoreError> {
        let base = name.base();
        let count = self.partitions(&base, counts)?;
        let is_partition = name.partition().is_some_and(|number| number < count.get());
        (!is_partition).then_some(StoreError::Partitioned { name: base, count })
    }

    /// Takes the wakers of tasks that wait for the name of a channel that now has partitions, or for a partition that it does not have.
    pub(super) fn take_refused(&mut self, base: &ChannelName) -> Vec<Waker> {
        let names = self.waiting.range(base.clone()..).map(|(name, _)| name);
        let names = names.take_while(|name| name.as_str().starts_with(base.as_str()));
        let names: Vec<_> = names.filter(|name| name.base() == *base).cloned().collect();
        names.iter().filter_map(|name| self.waiting.remove(name)).flatten().collect()
    }

    /// Checks that a channel of this name can be created: as one of `count` partitions, or as a channel without partitions.
    pub(super) fn check_new(&self, name: &ChannelName, count: Option<Partitions>) -> Result<(), StoreError> {
        if let Some(refusal) = self.refusal(name, |_| true) {
            return Err(refusal);
        }
        let Some(number) = name.partition() else { return Ok(()) };
        let base = name.base();
        if self.by_name.contains_key(&base) {
            return Err(StoreError::Exists { name: base });
        }
        match (self.partitions(&base, |_| true), count) {
            (Some(has), Some(count)) if has != count => {
                Err(StoreError::Partitioned { name: base, count: has })
            }
            (_, Some(count)) if number < count.get() => Ok(()),
            (_, Some(count)) => Err(StoreError::Partitioned { name: base, count }),
            (_, None) => Err(StoreError::NoChannel { name: name.clone() }),
        }
    }
}

impl Store {
    /// The number of partitions of a channel; `None` if it has none or does not exist. Never blocks.
    #[must_use]
    pub fn partitions(&self, name: &ChannelName) -> Option<Partitions> {
        locked(&self.0.channels).partitions(&name.base(), |_| true)
    }

    /// Creates a channel with `count` partitions, durably. If some of them exist, creates the missing ones with the same options. After a
    /// crash some partitions may exist, and the next call creates the others. Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError::Partitioned`] if the channel has another number of partitions, [`StoreError::Exists`] if it has none, and
    /// [`StoreError::Name`] if a partition's name would be too long: nothing was created. [`StoreError::Io`]: some partitions may have
    /// been created.
    pub fn create_partitioned(
        &self,
        name: &ChannelName,
        count: Partitions,
        options: &LogOptions,
    ) -> Result<(), StoreError> {
        self.create_partitioned_with(name, count, options, Keys::None)
    }

    /// As [`create_partitioned`](Self::create_partitioned). With [`Keys::Indexed`], each partition of a new channel gets an index.
    #[doc(hidden)]
    pub fn create_partitioned_with(
        &self,
        name: &ChannelName,
        count: Partitions,
        options: &LogOptions,
        keys: Keys,
    ) -> Result<(), StoreError> {
        let names: Vec<_> =
            count.all().map(|number| name.with_partition(number)).collect::<Result<_, _>>()?;
        let last = names.last().unwrap_or(name);
        let existing = {
            let channels = locked(&self.0.channels);
            channels.check_new(last, Some(count))?;
            let exists =
                |name: &&ChannelName| channels.by_name.get(*name).is_some_and(|channel| channel.exists());
            // The usual case: every publisher of a partition calls this.
            if names.iter().all(|name| exists(&name)) {
                return Ok(());
            }
            names.iter().find(exists).cloned()
        };
        if existing.is_none() {
            size_limits::check(&LogOptions { partitions: NonZeroU16::new(count.get()), ..*options })?;
        }
        let model = existing.map(|name| self.open_existing(&name)).transpose()?.flatten();
        let settings = Settings::default().keys(model.as_ref().map_or(keys, Log::keys));
        let options =
            model.map(|log| log.settings()).transpose()?.map_or(*options, |settings| settings.options);
        let options = LogOptions { partitions: NonZeroU16::new(count.get()), ..options };
        let missing: Vec<Arc<Channel>> = {
            let mut channels = locked(&self.0.channels);
            channels.check_new(last, Some(count))?;
            let all = names.iter().map(|name| self.reserve(&mut channels, name, &options));
            let all: Vec<_> = all.collect::<Result<_, _>>()?;
            all.into_iter().filter(|channel| !channel.exists()).collect()
        };
        for (at, channel) in missing.iter().enumerate() {
            self.create_reserved(channel, &options, &settings).inspect_err(|_| {
                missing[at..].iter().for_each(|channel| self.release_name(channel));
            })?;
        }
        Ok(())
    }

    /// Opens the log of a partition. Creates all missing partitions, if their number is known from `options` or from an existing one.
    /// `options` apply to new partitions. Blocks on the disk.
    ///
    /// # Errors
    /// As [`create_partitioned`](Self::create_partitioned); [`StoreError::NoChannel`] if the number is not known.
    pub fn open_partition(&self, name: &ChannelName, options: &LogOptions) -> Result<Log, StoreError> {
        self.create_partitions_of(name, options)?;
        self.open_existing(name)?.ok_or_else(|| StoreError::NoChannel { name: name.clone() })
    }

    /// Creates the partition `name` and all others of its channel, as far as they are missing.
    pub(super) fn create_partitions_of(
        &self,
        name: &ChannelName,
        options: &LogOptions,
    ) -> Result<(), StoreError> {
        let base = name.base();
        let count = meta::partition_count(options).or_else(|| self.partitions(&base));
        let count = count.ok_or_else(|| StoreError::NoChannel { name: name.clone() })?;
        locked(&self.0.channels).check_new(name, Some(count))?;
        self.create_partitioned(&base, count, options)
    }

    /// Creates a channel whose name is reserved. Another thread may have done so in the meantime, or have failed to.
    fn create_reserved(
        &self,
        channel: &Channel,
        options: &LogOptions,
        settings: &Settings,
    ) -> Result<(), StoreError> {
        let mut slot = locked(&channel.slot);
        if channel.exists() {
            return Ok(());
        }
        if !slot.is_deleted {
            self.prepare(channel, &mut slot, settings)?;
            return self.open_slot(channel, &mut slot, Some(options)).map(drop);
        }
        let name = slot.meta.name.clone();
        drop(slot);
        self.create_expiring(&name, options, settings).map(drop)
    }

    /// Releases the reserved name of a channel that was not created.
    fn release_name(&self, channel: &Channel) {
        let mut slot = locked(&channel.slot);
        if !channel.exists() && !slot.is_deleted {
            self.give_up_name(&mut slot);
        }
    }
}
