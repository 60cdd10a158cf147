//! Reads a channel's settings from its files, beside a store that may have them open.

use std::io;

use netchan_proto::{ChannelName, LogId};

use super::lifetime::Expiry;
use crate::ChannelSettings;
use crate::disk::Disk;
use crate::meta::{Meta, join, read_small};
use crate::state_log::NOTE;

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
