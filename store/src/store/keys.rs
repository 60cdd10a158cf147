//! Which channels have an index of their keys (spec/33-keys.md).
//!
//! The state log has that setting, since an earlier release would take a meta file of a new format for damage.

use netchan_proto::{ChannelName, Keys, LogId};

use super::Store;
use crate::StoreError;
use crate::log::size_limits::LATEST_IS_FIXED;
use crate::state_log::notes;
use crate::sync::locked;

/// It has the prefix of notes, so that every release deletes and renames it with its log.
fn key(log: LogId) -> Vec<u8> {
    [&notes::prefix(log)[..], b"#"].concat()
}

impl Store {
    pub(super) fn has_index(&self, log: LogId) -> bool {
        self.0.state.get(&key(log)).is_some()
    }

    /// The caller syncs the state log.
    pub(super) fn note_index(&self, log: LogId) -> Result<(), StoreError> {
        self.0.state.put_hint(&key(log), &[Keys::Indexed.code()])
    }

    /// Durably gives a channel an index of its keys, or takes it away. A new index is built in the background, and lookups wait for it.
    /// Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError::Keys`] for a change to or from [`Keys::Latest`]; [`StoreError::NoChannel`]; and as [`StateLog::put`](crate::StateLog::put).
    pub fn change_keys(&self, name: &ChannelName, keys: Keys) -> Result<(), StoreError> {
        let no_channel = || StoreError::NoChannel { name: name.clone() };
        let channel = self.channel(name).ok_or_else(no_channel)?;
        let mut slot = locked(&channel.slot);
        if slot.is_deleted {
            return Err(no_channel());
        }
        let log = self.open_slot(&channel, &mut slot, None)?;
        match (log.keys(), keys) {
            (before, after) if before == after => {}
            (Keys::None, Keys::Indexed) => {
                self.0.state.put(&key(log.id()), &[keys.code()])?;
                log.0.begin_index();
                log.0.schedule_keys();
            }
            (Keys::Indexed, Keys::None) => {
                self.0.state.remove(&key(log.id()))?;
                log.0.end_index();
            }
            _ => return Err(StoreError::Keys { why: LATEST_IS_FIXED }),
        }
        Ok(())
    }

    /// The bytes of memory that the indexes of all channels take now.
    #[must_use]
    pub fn key_memory(&self) -> usize {
        self.0.env.key_memory.used()
    }
}
