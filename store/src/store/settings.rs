//! Reads a channel's settings from its files, beside a store that may have them open, and lifts the expiry of restored channels.

use std::io;

use netchan_proto::{ChannelName, LogId, Settings};

use super::Store;
use super::lifetime::Expiry;
use crate::disk::Disk;
use crate::meta::{Meta, join, read_small};
use crate::state_log::NOTE;
use crate::sync::locked;
use crate::{ChannelSettings, StoreError};

/// The settings of the channel `name`; `None` if no intact meta file has this name. Takes no lock and changes nothing.
///
/// # Errors
/// The disk's error.
pub fn channel_settings(disk: &dyn Disk, name: &ChannelName) -> io::Result<Option<ChannelSettings>> {
    for entry in disk.list("channels")? {
        let Ok(id) = entry.parse::<LogId>() else { continue };
        let dir = join("channels", &entry);
        let bytes = read_small(disk, &join(&dir, "meta")).map_err(io::Error::other)?;
        if let Some(meta) = bytes.and_then(|bytes| Meta::decode(&bytes))
            && meta.name == *name
            && meta.id == id
        {
            return Ok(Some(ChannelSettings {
                log: id,
                options: meta.options,
                start: meta.start,
                content: meta.content,
                digest: crate::log::sealed_digest(disk, &dir, id)?,
            }));
        }
    }
    Ok(None)
}

/// Returns true if this entry of the state log lets a channel expire.
pub(crate) fn is_expiring(key: &[u8], value: &[u8]) -> bool {
    let log = key.strip_prefix(NOTE).and_then(|rest| rest.first_chunk());
    log.is_some_and(|log| key == Expiry::key(LogId(*log)))
        && Expiry::decode(value).is_some_and(|expiry| expiry.settings.expires())
}

impl Store {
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
}
