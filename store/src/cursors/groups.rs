//! Stores the state of each group of workers with the cursor of its name (spec/08-disk.md).
//!
//! So a group is listed, moved, deleted and holds back retention like any cursor.

use netchan_proto::wire::CursorKey;
use netchan_proto::{ChannelName, Epoch, Offset, Position, Start, Timestamp};

use super::{CursorError, Cursors, changes, find, last_generation, new_cursor, next_generation};
use crate::LogError;
use crate::cursor_entry::{StoredCursor, decode_cursor, encode, key_of, prefix_of};
use crate::log::Log;

/// Bytes before the group's own state: the epoch and the offset up to which it has looked at the log.
const PREFIX_LEN: usize = 12;

/// A group as it was stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredGroup {
    /// Needed to [save](Cursors::save_group) it.
    pub generation: u64,
    /// All records before it are finished.
    pub position: Offset,
    /// What else the group knows; empty for a new one.
    pub state: Vec<u8>,
    /// The group has not seen the log's records from here on, whatever its state says.
    pub end: Offset,
}

/// What to store of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupState {
    /// All records before it are finished.
    pub position: Offset,
    /// The end of what the group has looked at.
    pub next: Offset,
    /// What else it knows.
    pub state: Vec<u8>,
}

impl Cursors {
    /// Takes a group over, and creates it if there is none: at the log's first record, or at offset 0 if it is the log's first group,
    /// which so learns of jobs that were deleted. A cursor that an operator has [set](Self::set) becomes a group if `may_take`,
    /// and one that a receiver has used since never does. Durable when this returns. Blocks on the disk.
    ///
    /// # Errors
    /// [`CursorError::OfReceiver`], [`CursorError::TooMany`], [`CursorError::Log`], [`CursorError::Store`].
    pub fn open_group(
        &self,
        log: &Log,
        key: &CursorKey,
        now: Timestamp,
        may_take: bool,
    ) -> Result<StoredGroup, CursorError> {
        let has_group =
            self.groups(Some(log.name()), None, usize::MAX).iter().any(|(_, at, _)| at.log == log.id());
        let start = if has_group { log.first() } else { Offset::ZERO };
        self.state.change(|values| {
            let mut cursor = match find(values, key) {
                Some(cursor) if cursor.is_receivers() || !(cursor.is_group() || may_take) => {
                    return Err(CursorError::OfReceiver(key.clone()));
                }
                Some(cursor) => cursor,
                None => new_cursor(values, key, &at(log, start).into(), now)?,
            };
            // A position in another log is that of a channel that was deleted: all records of this one are new to the group.
            let position = cursor.info.position.only().filter(|position| position.log == log.id());
            let position = match position {
                Some(position) => seen(log, position)?,
                None => {
                    cursor.group.clear();
                    start
                }
            };
            let (end, state) = match cursor.group.split_at_checked(PREFIX_LEN) {
                Some((next, state)) => (seen(log, decode(log, next))?, state.to_vec()),
                None => (position, Vec::new()),
            };
            if !cursor.is_group() {
                cursor.group = encode_next(at(log, position)); // it is a group from now on
            }
            cursor.info.position = at(log, position).into();
            cursor.info.generation = next_generation(values, now);
            cursor.info.taken = cursor.info.generation;
            cursor.previous = 0;
            let group = StoredGroup { generation: cursor.info.generation, position, state, end };
            Ok((group, changes(values, &cursor)))
        })
    }

    /// At most `limit` groups after `after`, in the order of channels and names, with their positions and what else they know; only
    /// those of `channel`, if one is given.
    #[must_use]
    pub fn groups(
        &self,
        channel: Option<&ChannelName>,
        after: Option<&CursorKey>,
        limit: usize,
    ) -> Vec<(CursorKey, Position, Vec<u8>)> {
        self.collect(channel, after, limit, |cursor| {
            let position = cursor.info.position.only()?;
            Some((cursor.info.key, position, cursor.group.get(PREFIX_LEN..)?.to_vec()))
        })
    }

    /// Whether all groups of a channel have finished all records before `end`. A position in another log is that of a channel that was
    /// deleted.
    #[must_use]
    pub fn are_groups_at(&self, log: &Log, end: Offset) -> bool {
        let is_at = |position: Position| position.log == log.id() && position.offset >= end;
        let cursors = self.state.scan(&prefix_of(log.name()));
        let cursors = cursors.iter().filter_map(|(key, value)| decode_cursor(key, value));
        let mut groups = cursors.filter(StoredCursor::is_group);
        groups.all(|group| group.info.position.only().is_some_and(is_at))
    }

    /// Stores what `state` returns, which no other call does in between, if `generation` is the newest of the group's cursor. Durable
    /// when this returns. Blocks on the disk.
    ///
    /// # Errors
    /// [`CursorError::NoCursor`], [`CursorError::Taken`], [`CursorError::Moved`], [`CursorError::Store`].
    pub fn save_group(
        &self,
        log: &Log,
        key: &CursorKey,
        generation: u64,
        now: Timestamp,
        state: impl FnOnce() -> GroupState,
    ) -> Result<(), CursorError> {
        self.state.change(|values| {
            let mut cursor = find(values, key).ok_or_else(|| CursorError::NoCursor(key.clone()))?;
            if generation != cursor.info.generation {
                let is_moved = generation == cursor.info.taken || generation > last_generation(values);
                return Err(if is_moved { CursorError::Moved } else { CursorError::Taken }(key.clone()));
            }
            let GroupState { position, next, state } = state();
            let group = [encode_next(at(log, next)), state].concat();
            let position = at(log, position).into();
            if cursor.group == group && cursor.info.position == position {
                return Ok(((), Vec::new()));
            }
            if cursor.info.position != position {
                (cursor.info.position, cursor.info.moved) = (position, now);
            }
            cursor.group = group;
            Ok(((), vec![(key_of(key), Some(encode(&cursor)))]))
        })
    }
}

fn at(log: &Log, offset: Offset) -> Position {
    Position { log: log.id(), epoch: log.epoch_before(offset), offset }
}

pub(super) fn encode_next(next: Position) -> Vec<u8> {
    [&next.epoch.0.to_le_bytes()[..], &next.offset.0.to_le_bytes()].concat()
}

fn decode(log: &Log, next: &[u8]) -> Position {
    let (epoch, offset) = next.split_at(4);
    let epoch = epoch.try_into().map_or(0, u32::from_le_bytes);
    let offset = offset.try_into().map_or(0, u64::from_le_bytes);
    Position { log: log.id(), epoch: Epoch(epoch), offset: Offset(offset) }
}

/// Up to where the records before `position` are still in the log, or were deleted by retention: less if it was rolled back.
fn seen(log: &Log, position: Position) -> Result<Offset, LogError> {
    let resolved = log.resolve(&Start::Resume(position))?;
    Ok(resolved.rolled_back.map_or(position.offset, |rolled_back| rolled_back.end))
}
