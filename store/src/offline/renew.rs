//! Gives a data directory that was copied an identity of its own (spec/08-disk.md).
//!
//! 1. Each log is copied under a new id to `channels/<old id>.new`. A store that opens the directory removes these copies.
//! 2. The file `node` says that a renewal is under way, which keeps stores of all versions out.
//! 3. The state log is changed to the new ids, and the copies replace the logs. This can be repeated.
//! 4. `node` gets the new id.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;

use netchan_proto::{LogId, NodeId, Position, Positions};

use super::copy_log::copy_log;
use super::files::read_decoded;
use super::verify::verify;
use crate::disk::Disk;
use crate::link::Link;
use crate::meta::{self, Meta, failed, join};
use crate::state_log::{Change, NOTE};
use crate::store::close_note_key;
use crate::store::directory::{self, COPY};
use crate::store::shared_sync::SharedSync;
use crate::{ClusterFile, Commit, StateLog, Store, StoreError, StoreOptions, cursor_entry};

/// Files that belong to the old identity: the node's key for TLS, and the list of its clones.
const OUTDATED: [&str; 2] = ["tls.pem", ClusterFile::Clones.name()];

/// Gives the node and all logs of a data directory new ids, so that others can tell it from the directory that it is a copy of. Returns
/// the node's id. It needs free space for a copy of all logs, and blocks on the disk.
///
/// Records, offsets, settings, cursors, groups and the sequences of producers stay. Positions that are kept elsewhere belong to the old
/// logs. `translate` can change those: it gets the new id of each log by its old one, and after an interruption some of them again.
///
/// ```
/// use std::sync::Arc;
/// use netchan_store::{Store, StoreOptions, disk::SimDisk, renew_ids};
///
/// let disk = Arc::new(SimDisk::new(1));
/// let id = renew_ids(disk.clone(), |_| Ok(()))?;
/// assert_eq!(Store::open(disk, StoreOptions::default())?.node_id(), id);
/// # Ok::<(), netchan_store::StoreError>(())
/// ```
///
/// # Errors
/// [`StoreError::Locked`] while a store has the directory, and [`StoreError::Damaged`] if it needs a [`repair`](crate::repair). After
/// [`StoreError::Io`] or a crash, the directory is as before, or refuses to open with [`StoreError::Renewing`] until another call has
/// finished the work.
pub fn renew_ids(
    disk: Arc<dyn Disk>,
    translate: impl FnOnce(&BTreeMap<LogId, LogId>) -> io::Result<()>,
) -> Result<NodeId, StoreError> {
    let store = Store::open_with(Arc::clone(&disk), StoreOptions::default(), true)?;
    let renewed = renew(&*disk, &store, translate);
    store.close();
    renewed
}

fn renew(
    disk: &dyn Disk,
    store: &Store,
    translate: impl FnOnce(&BTreeMap<LogId, LogId>) -> io::Result<()>,
) -> Result<NodeId, StoreError> {
    if !meta::is_renewing(disk)? {
        check(disk)?;
        let give_up = || directory::remove_copies(disk, &directory::list(disk)?);
        copy_logs(disk, store).inspect_err(|_| drop(give_up()))?;
    }
    // The bucket belongs to the original.
    Link::remove(disk)?;
    // Also when it is there: the run that wrote it may have failed to sync it.
    meta::replace(disk, "", "node", meta::RENEWING)?;
    let mut ids = BTreeMap::new();
    for old in directory::copies(&directory::list(disk)?) {
        let path = join(&copy_path(old), "meta");
        let meta = read_decoded(disk, &path, Meta::decode).map_err(failed("reading", &path))?;
        ids.insert(
            old,
            meta.ok_or(StoreError::Damaged { path, what: "it is missing, or its checksum is wrong" })?.id,
        );
    }
    let changes = state_changes(store.state(), &ids);
    store.state().put_all(changes.iter().map(|(key, value)| (&key[..], value.as_deref())))?;
    translate(&ids).map_err(failed("changing", "the files that name a log"))?;
    for (&old, &new) in &ids {
        if !directory::is_moved(disk, old) {
            directory::delete(disk, old, &SharedSync::default())?;
        }
        let copy = copy_path(old);
        disk.rename(&copy, &directory::path(new)).map_err(failed("renaming", &copy))?;
    }
    disk.sync_dir("channels").map_err(failed("syncing", "channels"))?;
    for name in OUTDATED {
        match disk.remove_file(name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed.map_err(failed("removing", name))?,
        }
    }
    disk.sync_dir("").map_err(failed("syncing", "the data directory"))?;
    let node = NodeId(store.new_id());
    meta::replace(disk, "", "node", &meta::encode_node(node, false))?;
    Ok(node)
}

/// Fails if a log is damaged: its copy would end at the damage.
fn check(disk: &dyn Disk) -> Result<(), StoreError> {
    let mut damaged = None;
    verify(disk, &[], |mut log| damaged = damaged.take().or(log.problems.pop()), |_| ())
        .map_err(failed("reading", "the data directory"))?;
    damaged.map_or(Ok(()), |problem| {
        Err(StoreError::Damaged { path: problem.path, what: "it needs a repair first" })
    })
}

fn copy_logs(disk: &dyn Disk, store: &Store) -> Result<(), StoreError> {
    for meta in directory::channels(disk, directory::list(disk)?, Commit::Manual, &HashMap::new())? {
        copy_log(disk, &directory::path(meta.id), &copy_path(meta.id), &meta, LogId(store.new_id()))?;
    }
    disk.sync_dir("channels").map_err(failed("syncing", "channels"))
}

fn copy_path(old: LogId) -> String {
    directory::path(old) + COPY
}

/// The changes that replace old ids in the state log. Any first part of them loses nothing.
fn state_changes(state: &StateLog, ids: &BTreeMap<LogId, LogId>) -> Vec<Change> {
    let mut changes = Vec::new();
    for (&old, &new) in ids {
        for [from, to] in [[old, new].map(close_note_key), [old, new].map(|id| [NOTE, &id.0].concat())] {
            for (key, value) in state.scan(&from) {
                changes.push(([&to, &key[from.len()..]].concat(), Some(value.to_vec())));
                changes.push((key.to_vec(), None));
            }
        }
    }
    changes.extend(state.scan(cursor_entry::PREFIX).into_iter().filter_map(|(key, value)| {
        let mut cursor = cursor_entry::decode(cursor_entry::parse_key(&key)?, &value)?;
        let moved = cursor.info.position.iter().map(|at| Position {
            log: *ids.get(&at.log).unwrap_or(&at.log),
            epoch: at.epoch,
            offset: at.offset,
        });
        cursor.info.position = Positions::new(moved).ok()?;
        Some((key.to_vec(), Some(cursor_entry::encode(&cursor))))
    }));
    changes
}
