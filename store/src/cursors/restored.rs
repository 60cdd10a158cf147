//! Gives each receiver's cursor a roll-back after a restore (spec/17-cursors.md).
//!
//! A backup has the cursors of its own time. Their receivers may have gone on to records that are lost now, and nothing tells how far. So
//! each is told that the log was rolled back to its cursor, until it moves that again.
//!
//! A restore only leaves a file, since it may lack the segments to open the store. The next store marks each cursor in the state log.

use std::io;

use netchan_proto::Position;
use netchan_proto::wire::{CursorInfo, CursorKey};

use super::{Cursors, find};
use crate::StoreError;
use crate::cursor_entry::{PREFIX, decode_cursor, key_of};
use crate::disk::{Disk, Open, if_found};
use crate::meta::failed;
use crate::state_log::{Change, Values};

const FILE: &str = "restored";
/// Begins the key of a mark. The key of its cursor follows.
pub(crate) const MARK: &[u8] = b"restored/";

/// Durably notes that the directory may be older than what its receivers have seen.
pub(crate) fn note_restore(disk: &dyn Disk) -> Result<(), StoreError> {
    match disk.open(FILE, Open::CreateNew) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(failed("creating", FILE)(error)),
        _ => disk.sync_dir("").map_err(failed("syncing", "the data directory")),
    }
}

impl Cursors {
    /// Marks the cursors of all receivers, if a restore has left its file.
    pub(crate) fn mark_restored(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        if if_found(disk.size(FILE)).map_err(failed("reading", FILE))?.is_none() {
            return Ok(());
        }
        self.state.change(|values| {
            let cursors =
                values.scan_after(PREFIX, None).filter_map(|(key, value)| decode_cursor(key, value));
            let marks = cursors
                .filter(|cursor| !cursor.is_group())
                .map(|cursor| (mark_key(&cursor.info.key), Some(mark_value(&cursor.info).to_vec())));
            Ok::<_, StoreError>(((), marks.collect()))
        })?;
        disk.remove_file(FILE).map_err(failed("removing", FILE))?;
        disk.sync_dir("").map_err(failed("syncing", "the data directory"))
    }

    /// As [`get`](Self::get), with the position at which a receiver has to resume. After a restore, that leads to a roll-back.
    #[must_use]
    pub fn get_for_receiver(&self, key: &CursorKey) -> Option<CursorInfo> {
        self.state.read(|values| Some(for_receiver(values, &find(values, key)?.info)))
    }
}

fn mark_key(key: &CursorKey) -> Vec<u8> {
    [MARK, &key_of(key)].concat()
}

/// It ties the mark to one state of one cursor. An earlier release moves cursors, and orphans are dropped, without regard to their marks.
fn mark_value(info: &CursorInfo) -> [u8; 8] {
    info.moved.0.to_le_bytes()
}

/// The position that makes the log report the roll-back, if the cursor is marked.
pub(super) fn pending_roll_back(values: &Values<'_>, info: &CursorInfo) -> Option<Position> {
    if values.get(&mark_key(&info.key))?[..] != mark_value(info) {
        return None;
    }
    info.position.only().map(Position::restored)
}

pub(super) fn for_receiver(values: &Values<'_>, info: &CursorInfo) -> CursorInfo {
    let position = pending_roll_back(values, info).map_or_else(|| info.position.clone(), Into::into);
    CursorInfo { position, ..info.clone() }
}

/// The change that removes the cursor's mark, if it has one.
pub(super) fn unmark(values: &Values<'_>, key: &CursorKey) -> Option<Change> {
    let key = mark_key(key);
    values.get(&key).is_some().then_some((key, None))
}
