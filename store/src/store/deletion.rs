//! Deletes channels, and tells receivers which ones were deleted (spec/32-removal.md).
//!
//! A deletion is in the list before the log goes, so that no crash can hide it. The list is read only between deletions, so that it has
//! every log that a receiver has found missing, and none that is still there.

use std::cell::LazyCell;
use std::collections::HashSet;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::task::Waker;

use netchan_proto::wire::{Deletion, Deletions, DeletionsReply};
use netchan_proto::{ChannelName, Position, Timestamp};

use super::channel::{Channel, Slot};
use super::{Store, directory};
use crate::log::pins::PinnedLog;
use crate::state_log::notes;
use crate::sync::locked;
use crate::{StoreError, meta};

impl Store {
    /// Deletes a channel with its files and notes. A channel that is created with the same name later has another identity. Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError::NoChannel`]; [`StoreError::Io`]: the channel may exist again when the store is next opened. If it may be gone by
    /// then, it counts as deleted until then, and the next attempt to open or create it finishes the deletion.
    pub fn delete(&self, name: &ChannelName) -> Result<(), StoreError> {
        let no_channel = || StoreError::NoChannel { name: name.clone() };
        let channel = locked(&self.0.channels).by_name.get(name).cloned().ok_or_else(no_channel)?;
        let mut slot = locked(&channel.slot);
        if slot.is_deleted || !channel.exists() {
            return Err(no_channel());
        }
        if self.0.is_closed.load(Ordering::Acquire) {
            return Err(StoreError::Closed);
        }
        if self.0.env.is_read_only {
            return Err(meta::read_only(&directory::path(slot.meta.id)));
        }
        self.delete_slot(&channel, &mut slot)
    }

    /// A page of the logs that were deleted last, of the channels that are `visible`. Waits for the deletions that are under way.
    pub fn deletions(&self, asked: &Deletions, visible: impl Fn(&ChannelName) -> bool) -> DeletionsReply {
        let last = {
            let _none_under_way = self.0.deleting.write().unwrap_or_else(PoisonError::into_inner);
            self.0.state.read(|values| values.last_deletion())
        };
        let exists = |deletion: &Deletion| self.log_id(&deletion.name) == deletion.log;
        let mut page = self.0.state.read(|values| values.deletions(asked, last, visible));
        // A store that cannot be written has not taken back what a crash has interrupted.
        page.deletions.retain(|deletion| !(self.0.env.is_read_only && exists(deletion)));
        page
    }

    /// Returns true if a receiver of the channels that match should ask for [`deletions`](Self::deletions), and moves `seen` past those
    /// so far. It begins at 0. The waker of [`created_after`](Self::created_after) is woken by a deletion too. Never blocks.
    pub fn has_deleted(&self, seen: &mut u64, matches: impl Fn(&ChannelName) -> bool) -> bool {
        locked(&self.0.channels).created.has_deleted(seen, matches)
    }

    /// Takes back the deletions that a crash has interrupted.
    pub(super) fn undo_deletions(&self) {
        let logs = LazyCell::new(|| self.all_channels().iter().map(|it| it.id).collect::<HashSet<_>>());
        self.0.state.undone_deletions(|log| logs.contains(&log)).into_iter().for_each(|it| self.unlist(it));
    }

    fn unlist(&self, number: u64) {
        if let Err(error) = self.0.state.remove_deletion(number) {
            tracing::warn!(%error, "cannot take back the note of a deletion that has failed");
        }
    }

    pub(super) fn delete_slot(&self, channel: &Channel, slot: &mut Slot) -> Result<(), StoreError> {
        let _under_way = self.0.deleting.read().unwrap_or_else(PoisonError::into_inner);
        let mut deletion = Deletion::new(0, slot.meta.name.clone(), slot.meta.id);
        let is_listed = slot.must_delete;
        let mut last_time = Timestamp::MIN;
        // A damaged log is deleted all the same, without its offsets.
        if let Some(info) = slot.log.is_none().then(|| self.info(channel, slot).ok()?).flatten() {
            (deletion.first, deletion.end) = (info.first, Some(info.next));
            last_time = info.last_time;
        }
        let log = slot.log.take();
        if let Some(log) = &log {
            log.0.begin_delete();
            // If the deletion fails, the log is opened again with its last settings and truncation.
            slot.meta = log.0.current_meta();
            (deletion.first, deletion.end) = (log.first(), Some(log.written()));
            last_time = log.0.written_time();
        }
        let offset_of = |at: &Position| log.as_ref().map_or(at.offset, |log| log.0.resume_offset(at));
        let now = self.0.env.options.clock.now();
        // A full or failing disk must still delete.
        let listed = if is_listed {
            Ok(())
        } else {
            self.0.state.add_deletion(&mut deletion, last_time, now, offset_of)
        };

        let (disk, id, name) = (&*self.0.env.disk, slot.meta.id, &slot.meta.name);
        if let Err(error) = directory::delete(disk, id, &self.0.entries) {
            slot.must_delete = directory::is_moved(disk, id);
            if !slot.must_delete {
                self.unlist(deletion.number);
            }
            return Err(error);
        }
        tracing::info!(channel = %name, %id, "deleted a channel");
        // The deletion may have made room for its note.
        if let Err(error) = listed.or_else(|_| self.0.state.sync()) {
            tracing::warn!(channel = %name, %error, "cannot note a deletion for the receivers that are away");
        }
        drop(log);
        slot.is_deleted = true;
        self.free_name(channel, name);
        Ok(())
    }

    /// Forgets a channel whose files are gone.
    fn free_name(&self, channel: &Channel, name: &ChannelName) {
        channel.exists.store(false, Ordering::Release);
        // These go by the name, so they come before it is free for another channel.
        self.0.state.set_channel(name, false);
        self.0.env.pins.forget(name);
        self.0.env.committer.remove_deadline(name);
        let mut channels = locked(&self.0.channels);
        channels.by_name.remove(name);
        let watching = channels.created.remove(channel.id);
        drop(channels);
        self.0.changes.note(name);
        watching.for_each(Waker::wake);
        let prefixes = [super::close_note_key(channel.id), notes::prefix(channel.id)];
        // Any change also drops the orphans that are too many now.
        let removed = self.0.state.change(|values| {
            let entries = prefixes.iter().flat_map(|prefix| values.scan_after(prefix, None));
            Ok::<_, StoreError>(((), entries.map(|(key, _)| (key.to_vec(), None)).collect()))
        });
        if let Err(error) = removed {
            // The note of a log that does not exist is never read.
            tracing::debug!(channel = %name, %error, "cannot remove the note of a deleted channel");
        }
    }
}
