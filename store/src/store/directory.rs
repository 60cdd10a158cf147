//! The files and directories of a data directory, without the contents of logs.

use std::collections::HashMap;
use std::io;

use netchan_proto::{ChannelName, LogId, NodeId, Offset, Timestamp};

use super::catalogue::Identity;
use super::identity::Identities;
use super::shared_sync::SharedSync;
use crate::disk::{Disk, Open, if_found};
use crate::log::segment::{identity_of_segment, is_segment};
use crate::meta::{self, Meta, TRASH, failed, join};
use crate::{Commit, LogOptions, StoreError, parallel, quarantine};

/// The suffix of an empty directory which says that the one without it is deleted. overlayfs cannot rename those of an image.
const DELETED: &str = ".deleted";
/// The suffix of a directory with the copy of a log under a new id.
pub(crate) const COPY: &str = ".new";

/// A channel's directory.
pub(crate) fn path(id: LogId) -> String {
    format!("channels/{id}")
}

/// The node's identity. Creates one if there is none.
pub(super) fn node(
    disk: &dyn Disk,
    identities: &mut Identities,
    has_journal: bool,
) -> Result<NodeId, StoreError> {
    if let Some(bytes) = meta::read_small(disk, "node")? {
        if bytes == meta::RENEWING {
            return Err(StoreError::Renewing);
        }
        return meta::decode_node(&bytes).ok_or_else(|| StoreError::Damaged {
            path: "node".to_owned(),
            what: "its checksum is wrong; removing the file gives the node a new identity",
        });
    }
    let node = NodeId(identities.next());
    meta::replace(disk, "", "node", &meta::encode_node(node, has_journal))?;
    Ok(node)
}

/// The state log's meta. Creates it if there is none.
pub(super) fn state_meta(
    disk: &dyn Disk,
    identities: &mut Identities,
    now: Timestamp,
) -> Result<Meta, StoreError> {
    if let Some(meta) = find_meta(disk, "state")? {
        return Ok(meta);
    }
    let damaged = |what| StoreError::Damaged { path: "state".to_owned(), what };
    let meta = Meta {
        name: ChannelName::new("state").map_err(|_| damaged("its name is refused"))?,
        id: LogId(identities.next()),
        created: now,
        options: LogOptions { segment_bytes: 64 << 20, ..LogOptions::default() },
        start: Offset::ZERO,
        content: None,
    };
    meta::replace(disk, "state", "meta", &meta.encode())?;
    Ok(meta)
}

/// The names in the directory `channels`.
pub(crate) fn list(disk: &dyn Disk) -> Result<Vec<String>, StoreError> {
    disk.list("channels").map_err(failed("listing", "channels"))
}

/// The metas of all channels in a [`list`], in the order of their names. Removes directories whose creation or deletion was interrupted.
/// The meta of a `known` channel is not read, and is only a [placeholder](Identity::placeholder).
pub(crate) fn channels(
    disk: &dyn Disk,
    mut names: Vec<String>,
    commit: Commit,
    known: &HashMap<LogId, Identity>,
) -> Result<Vec<Meta>, StoreError> {
    // A process that created or deleted a channel may have been killed before it synced the directory.
    let is_read_only = disk.is_read_only();
    if !is_read_only {
        sync_entries(disk)?;
    }
    let deleted: Vec<LogId> =
        names.iter().filter_map(|name| name.strip_suffix(DELETED)?.parse().ok()).collect();
    if !is_read_only {
        deleted.iter().try_for_each(|id| delete_in_place(disk, *id))?;
    }
    let mut metas = Vec::with_capacity(names.len());
    names.retain(|name| {
        let found = name.parse().ok().filter(|id| !deleted.contains(id)).and_then(|id| known.get(&id));
        found.inspect(|identity| metas.push(identity.placeholder())).is_none()
    });
    // A meta that is not found this way is read again below, where its error is handled.
    let threads = parallel::few_threads(commit, names.len());
    let intact = parallel::map(threads, &names, |name| meta(disk, name.parse().ok()?).ok().flatten());
    for (name, intact) in names.into_iter().zip(intact) {
        let dir = join("channels", &name);
        if name.ends_with(TRASH) {
            if !is_read_only {
                remove_dir_all(disk, &dir)?;
            }
            continue;
        }
        let Some(id) = name.parse().ok().filter(|id| !deleted.contains(id)) else { continue };
        match intact.map_or_else(|| find_meta(disk, &dir), |meta| Ok(Some(meta)))? {
            Some(meta) if meta.id == id => metas.push(meta),
            Some(_) => tracing::error!(dir, "ignoring a directory: its meta belongs to another channel"),
            None if has_segments(disk, &dir)? => {
                tracing::error!(
                    dir,
                    "ignoring a channel: its meta and the heads of all segments are damaged"
                );
            }
            None if is_read_only => {}
            None => remove_without_segments(disk, &dir)?,
        }
    }
    metas.sort_unstable_by(|a, b| (&a.name, a.created, a.id).cmp(&(&b.name, b.created, b.id)));
    let mut channels: Vec<Meta> = Vec::with_capacity(metas.len());
    for meta in metas {
        match channels.last_mut() {
            Some(older) if older.name == meta.name => {
                if let Some(other) = choose(disk, older, meta)? {
                    let id = other.id;
                    tracing::error!(channel = %other.name, %id, "ignoring a second channel with this name");
                }
            }
            _ => channels.push(meta),
        }
    }
    Ok(channels)
}

/// Decides which of two channels has the name that both claim, and puts it into `older`. One without segments was never completely
/// created, so it is removed. The store never creates two complete ones; if there are two all the same, the older one keeps the name
/// and the other is returned.
fn choose(disk: &dyn Disk, older: &mut Meta, newer: Meta) -> Result<Option<Meta>, StoreError> {
    let other = match has_segments(disk, &path(older.id))? {
        true => newer,
        false => std::mem::replace(older, newer),
    };
    let dir = path(other.id);
    if has_segments(disk, &dir)? {
        return Ok(Some(other));
    }
    if disk.is_read_only() {
        return Ok(None);
    }
    tracing::warn!(channel = %other.name, dir, "removing a channel that was not completely created");
    remove_without_segments(disk, &dir).map(|()| None)
}

/// Removes the directory of a channel that was not completely created or removed. Leaves it if it has any file beside the meta and those
/// of its index, which somebody may need.
fn remove_without_segments(disk: &dyn Disk, dir: &str) -> Result<(), StoreError> {
    let names = disk.list(dir).map_err(failed("listing", dir))?;
    if names.iter().all(|name| name == "meta" || name == "meta.tmp" || name.ends_with(".keys")) {
        // A killed process may have removed the last segment without a sync. A power cut would bring it back, and its channel with it.
        disk.sync_dir(dir).map_err(failed("syncing", dir))?;
        return remove_dir_all(disk, dir);
    }
    tracing::error!(dir, ?names, "ignoring a directory that is no channel and not empty");
    Ok(())
}

/// A channel's meta; `None` if it is missing or damaged.
pub(super) fn meta(disk: &dyn Disk, id: LogId) -> Result<Option<Meta>, StoreError> {
    let bytes = meta::read_small(disk, &join(&path(id), "meta"))?;
    Ok(bytes.and_then(|bytes| Meta::decode(&bytes)).filter(|meta| meta.id == id))
}

/// The meta for a placeholder. A damaged one is replaced, as it is at a start without a catalogue.
pub(super) fn read_meta(disk: &dyn Disk, placeholder: &Meta) -> Result<Meta, StoreError> {
    let dir = path(placeholder.id);
    let is_own = |meta: &Meta| meta.id == placeholder.id && meta.name == placeholder.name;
    let found = find_meta(disk, &dir)?;
    if found.is_none() && is_unwritten(disk, &dir)? {
        // A start has noted it after a kill in its creation, and a power cut has then taken the meta. It never had a record.
        if !disk.is_read_only() {
            meta::replace(disk, &dir, "meta", &placeholder.encode())?;
        }
        return Ok(placeholder.clone());
    }
    let Some(mut meta) = found.filter(is_own) else {
        let what =
            "neither it nor the head of a segment belongs to this channel; restore it, or delete the channel";
        return Err(StoreError::Damaged { path: join(&dir, "meta"), what });
    };
    if meta.options.partitions != placeholder.options.partitions {
        meta.options.partitions = placeholder.options.partitions;
        if !disk.is_read_only() {
            meta::replace(disk, &dir, "meta", &meta.encode())?;
        }
    }
    Ok(meta)
}

/// Returns true if a directory has no meta, and no file with more than the head of a segment.
fn is_unwritten(disk: &dyn Disk, dir: &str) -> Result<bool, StoreError> {
    const HEAD: u64 = 4096;
    let is_empty = |name: &String| name != "meta" && disk.size(&join(dir, name)).is_ok_and(|len| len <= HEAD);
    Ok(disk.list(dir).map_err(failed("listing", dir))?.iter().all(is_empty))
}

/// The meta in a directory. Replaces a damaged one by what the head of a segment says, with default options.
fn find_meta(disk: &dyn Disk, dir: &str) -> Result<Option<Meta>, StoreError> {
    let path = join(dir, "meta");
    let found = meta::read_small(disk, &path)?;
    if let Some(meta) = found.as_deref().and_then(Meta::decode) {
        return Ok(Some(meta));
    }
    for name in disk.list(dir).map_err(failed("listing", dir))? {
        if !is_segment(&name) {
            continue;
        }
        let path = join(dir, &name);
        let file = disk.open(&path, Open::Read).map_err(failed("opening", &path))?;
        if let Some((id, name, created)) = identity_of_segment(&*file).map_err(failed("reading", &path))? {
            tracing::error!(channel = %name, dir, "the channel's meta is damaged: creating it again from a segment's head");
            let meta = Meta::from_head(name, id, created);
            if disk.is_read_only() {
                return Ok(Some(meta));
            }
            if found.is_some() {
                quarantine::set_aside(disk, dir, "meta")
                    .map_err(failed("setting aside", &join(dir, "meta")))?;
            }
            meta::replace(disk, dir, "meta", &meta.encode())?;
            return Ok(Some(meta));
        }
    }
    Ok(None)
}

fn has_segments(disk: &dyn Disk, dir: &str) -> Result<bool, StoreError> {
    Ok(disk.list(dir).map_err(failed("listing", dir))?.iter().any(|name| is_segment(name)))
}

/// The size of a channel's segments in bytes. A segment that cannot be read counts as empty.
pub(super) fn bytes(disk: &dyn Disk, id: LogId) -> u64 {
    let dir = path(id);
    let names = disk.list(&dir).unwrap_or_default();
    let segments = names.iter().filter(|name| is_segment(name));
    segments.map(|name| disk.size(&join(&dir, name)).unwrap_or(0)).sum()
}

/// Creates a channel's directory and meta durably. From then on the channel exists.
pub(super) fn create(disk: &dyn Disk, meta: &Meta, entries: &SharedSync) -> Result<(), StoreError> {
    let dir = path(meta.id);
    disk.create_dir(&dir).map_err(failed("creating", &dir))?;
    meta::replace(disk, &dir, "meta", &meta.encode())?;
    entries.run(|| sync_entries(disk))
}

fn sync_entries(disk: &dyn Disk) -> Result<(), StoreError> {
    disk.sync_dir("channels").map_err(failed("syncing", "channels"))
}

/// Removes what a failed [`create`] has left, as far as possible. The next opening of the store removes the rest, because there is no
/// segment. Opens no file: the reason may be that there are no file descriptors left.
pub(super) fn remove_uncreated(disk: &dyn Disk, id: LogId) {
    let dir = path(id);
    for name in ["meta", "meta.tmp"] {
        let _ = disk.remove_file(&join(&dir, name));
    }
    let _ = disk.remove_dir(&dir);
}

/// Returns true if [`delete`] has renamed or marked a channel's directory, though perhaps not durably.
pub(crate) fn is_moved(disk: &dyn Disk, id: LogId) -> bool {
    is_marked(disk, id) || disk.list(&path(id)).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

pub(crate) fn is_marked(disk: &dyn Disk, id: LogId) -> bool {
    disk.list(&(path(id) + DELETED)).is_ok()
}

/// Marks a channel as deleted, durably, and then removes its directory and the mark.
fn delete_in_place(disk: &dyn Disk, id: LogId) -> Result<(), StoreError> {
    let (dir, mark) = (path(id), path(id) + DELETED);

    disk.create_dir(&mark).map_err(failed("creating", &mark))?;
    sync_entries(disk)?;
    if if_found(disk.list(&dir)).map_err(failed("listing", &dir))?.is_some() {
        // A bucket drops the whole channel with its meta.
        if_found(disk.remove_file(&join(&dir, "meta"))).map_err(failed("removing", &dir))?;
        remove_dir_all(disk, &dir)?;
        sync_entries(disk)?;
    }
    disk.remove_dir(&mark).map_err(failed("removing", &mark))
}

/// Renames a channel's directory durably, so that the channel no longer exists, and removes it.
pub(crate) fn delete(disk: &dyn Disk, id: LogId, entries: &SharedSync) -> Result<(), StoreError> {
    let dir = path(id);
    let trash = format!("{dir}{TRASH}");
    if is_marked(disk, id) {
        return delete_in_place(disk, id);
    }
    if is_moved(disk, id) {
        // The sync of an earlier attempt failed. Another sync would not write that rename, so it is undone and done again.
        disk.rename(&trash, &dir).map_err(failed("setting aside", &dir))?;
    }
    match disk.rename(&dir, &trash) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => return delete_in_place(disk, id),
        renamed => renamed.map_err(failed("setting aside", &dir))?,
    }
    entries.run(|| sync_entries(disk))?;
    if let Err(error) = remove_dir_all(disk, &trash) {
        tracing::warn!(trash, %error, "cannot remove a deleted channel's files: the next start does");
    }
    Ok(())
}

/// The logs in a [`list`] that have a copy under a new id.
pub(crate) fn copies(names: &[String]) -> impl Iterator<Item = LogId> {
    names.iter().filter_map(|name| name.strip_suffix(COPY)?.parse().ok())
}

/// Removes the copies of a renewal that was given up. One without its original is all that is left of the log, and stays.
pub(crate) fn remove_copies(disk: &dyn Disk, names: &[String]) -> Result<(), StoreError> {
    let mut spare = copies(names).filter(|id| !is_moved(disk, *id));
    spare.try_for_each(|id| remove_dir_all(disk, &(path(id) + COPY)))
}

/// Removes a directory with its files.
fn remove_dir_all(disk: &dyn Disk, dir: &str) -> Result<(), StoreError> {
    for name in disk.list(dir).map_err(failed("listing", dir))? {
        let path = join(dir, &name);
        disk.remove_file(&path).map_err(failed("removing", &path))?;
    }
    disk.remove_dir(dir).map_err(failed("removing", dir))
}
