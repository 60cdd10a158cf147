//! Cursors: the saved positions of named receivers (spec/17-cursors.md), stored in the state log.
//!
//! This file decides which changes are allowed: only the receiver with the newest generation moves a cursor, a commit never moves it
//! back, and its position must be one of its channel's log. No receiver moves the cursor of a group of workers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use netchan_proto::limits::MAX_CHANNEL_CURSORS;
use netchan_proto::wire::{CursorInfo, CursorKey};
use netchan_proto::{ChannelName, CursorName, LogId, Offset, Position, Positions, Start, Timestamp};

use crate::cursor_entry::{PREFIX, StoredCursor, decode, decode_cursor, encode, key_of, prefix_of};
use crate::log::Log;
use crate::state_log::{Change, StateLog, Values};
use crate::{LogError, StoreError};

mod groups;
pub(crate) mod patterns;
pub(crate) mod restored;

pub use self::groups::{GroupState, StoredGroup};

/// The key of the last generation given to any cursor.
const LAST_GENERATION: &[u8] = b"store/cursors";
/// Cursors that a list fetches at a time. Commits wait meanwhile.
const LIST_SLICE: usize = 64;

/// Why a cursor was not taken, moved or deleted. Nothing was changed, unless the disk failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CursorError {
    /// There is no such cursor.
    #[error("there is no cursor {} of {}", .0.cursor, .0.channel)]
    NoCursor(CursorKey),
    /// Another receiver has taken the cursor since.
    #[error("the cursor {} of {} was taken by another receiver, and only that one can move it", .0.cursor, .0.channel)]
    Taken(CursorKey),
    /// A receiver has asked for the cursor of a group of workers.
    #[error(
        "the cursor {} of {} belongs to a group of workers, whose jobs a receiver would skip: give the receiver another cursor",
        .0.cursor, .0.channel
    )]
    OfGroup(CursorKey),
    /// A group of workers has asked for the cursor of a receiver.
    #[error(
        "the cursor {} of {} belongs to a receiver, and the group would skip what that has read: give the group another name, or set \
         the cursor to the offset at which the group is to begin",
        .0.cursor, .0.channel
    )]
    OfReceiver(CursorKey),
    /// The cursor was set since this receiver has taken it.
    #[error("the cursor {} of {} was set to another position since it was taken", .0.cursor, .0.channel)]
    Moved(CursorKey),
    /// The commit is before the cursor's position.
    #[error("the cursor is already at offset {at}, and a commit cannot move it back")]
    Back {
        /// The cursor's offset.
        at: Offset,
    },
    /// The limit of cursors is reached.
    #[error("{what} has reached the limit of {limit} cursors: delete some")]
    TooMany {
        /// The channel or the node.
        what: &'static str,
        /// The limit.
        limit: usize,
    },
    /// The position is not in the channel's log ([`LogError::OtherLog`], [`LogError::BeyondEnd`]), or the log could not be read.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The disk failed, or the store is closed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The cursors of a store; see [`Store::cursors`](crate::Store::cursors).
#[derive(Clone, Debug)]
pub struct Cursors {
    state: StateLog,
    /// No deleted cursor had a higher generation. Accessed only within changes of `state`, which run one at a time.
    deleted_up_to: Arc<AtomicU64>,
}

impl Cursors {
    pub(crate) fn new(state: &StateLog) -> Cursors {
        let last = state.get(LAST_GENERATION).map_or(0, |value| decode_generation(&value));
        Cursors { state: state.clone(), deleted_up_to: Arc::new(AtomicU64::new(last)) }
    }

    /// Lets `change` take, commit and set cursors without waiting for the disk each time. Its changes are durable only once this
    /// has succeeded. Blocks on the disk.
    ///
    /// # Errors
    /// [`CursorError::Store`].
    pub fn with_one_sync(&self, change: impl FnOnce(&Cursors)) -> Result<(), CursorError> {
        change(&Cursors { state: self.state.deferring_sync(), ..self.clone() });
        Ok(self.state.sync()?)
    }

    /// The cursor with this key.
    #[must_use]
    pub fn get(&self, key: &CursorKey) -> Option<CursorInfo> {
        Some(decode(key.clone(), &self.state.get(&key_of(key))?)?.info)
    }

    /// At most `limit` cursors after `after`, in the order of channels and names; only those of `channel`, if one is given.
    #[must_use]
    pub fn list(
        &self,
        channel: Option<&ChannelName>,
        after: Option<&CursorKey>,
        limit: usize,
    ) -> Vec<CursorInfo> {
        self.collect(channel, after, limit, |cursor| Some(cursor.info))
    }

    /// As [`list`](Self::list), with the items that `select` makes of the cursors.
    fn collect<T>(
        &self,
        channel: Option<&ChannelName>,
        after: Option<&CursorKey>,
        limit: usize,
        select: impl Fn(StoredCursor) -> Option<T>,
    ) -> Vec<T> {
        let prefix = channel.map_or_else(|| PREFIX.to_vec(), prefix_of);
        let (mut next, mut items) = (Some(after.map(key_of).unwrap_or_default()), Vec::new());
        while let Some(after) = next.filter(|_| items.len() < limit) {
            let slice: Vec<_> = self.state.read(|values| {
                let entries = values.scan_after(&prefix, Some(&after)).take(LIST_SLICE);
                entries.map(|(key, value)| (key.clone(), value.clone())).collect()
            });
            let found = slice.iter().filter_map(|(key, value)| select(decode_cursor(key, value)?));
            items.extend(found.take(limit - items.len()));
            next = slice.last().map(|(key, _)| key.to_vec());
        }
        items
    }

    /// Sets how many cursors the existing channels may have together, until the store is closed. The default is
    /// [`MAX_NODE_CURSORS`](netchan_proto::limits::MAX_NODE_CURSORS). A lower limit deletes none.
    pub fn set_limit(&self, limit: usize) {
        self.state.set_cursor_limit(limit);
    }

    /// The start of a new cursor in `log` whose receiver asks for `start`.
    ///
    /// A receiver learns from its other cursors that it has run before. If it may have failed to find them, a channel that was created
    /// since is read from offset 0, so that none of its records is skipped. Only a receiver `by_pattern` has to search for them.
    #[must_use]
    pub fn start_of_new(&self, log: &Log, name: &CursorName, start: Start, by_pattern: bool) -> Start {
        // A receiver that has waited for its node sends `Ago` in place of `Latest`.
        let is_relative = matches!(start, Start::Earliest | Start::Latest | Start::Last(_) | Start::Ago(_));
        let first_use = self.state.read(|values| values.hidden_first_use(name, by_pattern));
        if is_relative && first_use.is_some_and(|first| first <= log.0.created) { Start::ZERO } else { start }
    }

    /// Resolves `start` in `log` to a position for a cursor. It may be before the log's first record; then the receiver is told a gap.
    /// Blocks on the disk.
    ///
    /// # Errors
    /// As [`Log::resolve`]; [`LogError::BeyondEnd`] for a position that was rolled back.
    pub fn resolve(&self, log: &Log, start: &Start) -> Result<Positions, LogError> {
        let resolved = log.resolve(start)?;
        if let (Start::Resume(position), Some(rolled_back)) = (start, resolved.rolled_back) {
            return Err(LogError::BeyondEnd { asked: position.offset, end: rolled_back.end });
        }
        if let Start::Resume(position) = start {
            return Ok((*position).into());
        }
        let offset = resolved.gap_from.unwrap_or(resolved.start);
        Ok(Position { log: log.id(), epoch: log.epoch_before(offset), offset }.into())
    }

    /// Gives the cursor a new generation. From now on only commits with that generation move it. Creates a missing cursor at position
    /// `create`, if given. With a generation in `own`, fails if another receiver has taken the cursor since that one; it may be repeated
    /// if its result was lost. Durable when this returns. Blocks on the disk.
    ///
    /// After a restore, the returned position leads to a roll-back, until the cursor is committed or set.
    ///
    /// # Errors
    /// [`CursorError::NoCursor`], [`CursorError::Taken`], [`CursorError::OfGroup`], [`CursorError::TooMany`], [`CursorError::Store`].
    pub fn take(
        &self,
        key: &CursorKey,
        own: Option<u64>,
        create: Option<&Positions>,
        now: Timestamp,
    ) -> Result<CursorInfo, CursorError> {
        self.state.change(|values| {
            let mut cursor = match (find_for_receiver(values, key)?, create) {
                (Some(cursor), _) => cursor,
                (None, Some(position)) if own.is_none() => new_cursor(values, key, position, now)?,
                (None, _) => return Err(CursorError::NoCursor(key.clone())),
            };
            let is_mine =
                |own| [cursor.info.taken, cursor.previous].contains(&own) || own > last_generation(values);
            if own.is_some_and(|own| !is_mine(own)) {
                return Err(CursorError::Taken(key.clone()));
            }
            cursor.previous = own.unwrap_or(0);
            cursor.info.generation = next_generation(values, now);
            cursor.info.taken = cursor.info.generation;
            Ok((restored::for_receiver(values, &cursor.info), changes(values, &cursor)))
        })
    }

    /// Moves the cursor forward to `position` in `log`, if `generation` is its newest. Durable when this returns, whatever the
    /// channel's durability. Blocks on the disk.
    ///
    /// If a restored backup lacks `generation`, or the whole cursor, the commit brings it back.
    ///
    /// # Errors
    /// [`CursorError`].
    pub fn commit(
        &self,
        log: &Log,
        key: &CursorKey,
        generation: u64,
        position: &Positions,
        now: Timestamp,
    ) -> Result<CursorInfo, CursorError> {
        self.state.change(|values| {
            let found = find_for_receiver(values, key)?;
            if self.is_lost(values, found.as_ref(), generation, now) {
                valid_in_log(log, position)?;
                let mut info = found.map_or_else(|| new_cursor(values, key, position, now), Ok)?.info;
                (info.generation, info.taken) = (generation, generation);
                (info.position, info.moved) = (position.clone(), now);
                let cursor = StoredCursor { info, previous: 0, group: Vec::new() };
                return Ok((cursor.info.clone(), changes_of_move(values, &cursor)));
            }
            let mut cursor = found.ok_or_else(|| CursorError::NoCursor(key.clone()))?;
            let info = &mut cursor.info;
            if generation != info.generation {
                let is_mine = generation == info.taken || generation > last_generation(values);
                return Err(if is_mine { CursorError::Moved } else { CursorError::Taken }(key.clone()));
            }
            // A receiver of several channels commits all their positions, also one whose roll-back it has yet to get.
            let pending = restored::pending_roll_back(values, info);
            if pending.is_some() && pending == position.only() {
                return Ok((restored::for_receiver(values, info), Vec::new()));
            }
            let to = valid_in_log(log, position)?;
            if !info.position.is_empty() {
                let current = in_log(log, &info.position)?;
                // Records that were rolled back do not count.
                let rolled_back = log.resolve(&Start::Resume(current))?.rolled_back;
                let at = rolled_back.map_or(current.offset, |rolled_back| rolled_back.end);
                if to.offset < at {
                    return Err(CursorError::Back { at });
                }
            }
            if info.position == *position {
                return Ok((cursor.info, Vec::from_iter(restored::unmark(values, key))));
            }
            (info.position, info.moved) = (position.clone(), now);
            let mut changes = vec![(key_of(key), Some(encode(&cursor)))];
            changes.extend(restored::unmark(values, key));
            Ok((cursor.info, changes))
        })
    }

    /// Returns whether `generation` was given after a backup that is now restored, and nobody has taken or set the cursor since.
    fn is_lost(
        &self,
        values: &Values<'_>,
        cursor: Option<&StoredCursor>,
        generation: u64,
        now: Timestamp,
    ) -> bool {
        let known = cursor
            .map_or_else(|| self.deleted_up_to.load(Ordering::Relaxed), |cursor| cursor.info.generation);
        // The upper limit keeps a peer from using up the generations.
        known < generation && generation < next_generation(values, now)
    }

    /// Moves the cursor to `position` for an operator: forward or back, whoever uses it. A group begins anew there. Creates a missing
    /// cursor if `create` is true. Durable when this returns. Blocks on the disk.
    ///
    /// # Errors
    /// [`CursorError::NoCursor`], [`CursorError::TooMany`], [`CursorError::Store`].
    pub fn set(
        &self,
        key: &CursorKey,
        position: &Positions,
        create: bool,
        now: Timestamp,
    ) -> Result<CursorInfo, CursorError> {
        self.state.change(|values| {
            let mut cursor = moved(values, find(values, key), key, position, create, now)?;
            // It stays a group, or a receiver could take it before the next worker comes.
            if cursor.is_group() {
                cursor.group = position.only().map(groups::encode_next).unwrap_or_default();
            }
            Ok((cursor.info.clone(), changes_of_move(values, &cursor)))
        })
    }

    /// As [`set`](Self::set), for a receiver that keeps its position itself and shows it in the cursor.
    ///
    /// # Errors
    /// Those of `set`, and [`CursorError::OfGroup`].
    pub fn trail(
        &self,
        key: &CursorKey,
        position: &Positions,
        create: bool,
        now: Timestamp,
    ) -> Result<CursorInfo, CursorError> {
        self.state.change(|values| {
            let mut cursor = moved(values, find_for_receiver(values, key)?, key, position, create, now)?;
            // No receiver has this generation, so it only keeps groups away.
            cursor.previous = cursor.info.generation;
            Ok((cursor.info.clone(), changes_of_move(values, &cursor)))
        })
    }

    /// Deletes the cursor, and ends the hold of the [pattern cursors](Self::renew_pattern) that would take its place. Durable when this
    /// returns. Blocks on the disk.
    ///
    /// # Errors
    /// [`CursorError::NoCursor`] if there is neither, [`CursorError::Store`].
    pub fn delete(&self, key: &CursorKey) -> Result<(), CursorError> {
        self.state.change(|values| {
            let found = find(values, key);
            let is_last = values.cursors_named(&key.cursor) == usize::from(found.is_some());
            let mut changes = patterns::release(values, key, is_last);
            if let Some(cursor) = found {
                self.deleted_up_to.fetch_max(cursor.info.generation, Ordering::Relaxed);
                changes.push((key_of(key), None));
                changes.extend(restored::unmark(values, key));
            }
            if changes.is_empty() {
                return Err(CursorError::NoCursor(key.clone()));
            }
            changes.extend(values.forget_first_use(&key.cursor).filter(|_| is_last));
            Ok(((), changes))
        })
    }
}

/// The position in `log`, if `position` has no other. A cursor of a channel with one log has one position.
fn in_log(log: &Log, position: &Positions) -> Result<Position, LogError> {
    match position.only() {
        Some(position) if position.log == log.id() => Ok(position),
        _ => {
            let theirs = position.iter().map(|position| position.log).find(|id| *id != log.id());
            Err(LogError::OtherLog { theirs: theirs.unwrap_or(LogId::NONE), ours: log.id() })
        }
    }
}

/// As [`in_log`], if the log has reached the position and was not rolled back below it.
fn valid_in_log(log: &Log, position: &Positions) -> Result<Position, LogError> {
    let to = in_log(log, position)?;
    if let Some(rolled_back) = log.resolve(&Start::Resume(to))?.rolled_back {
        return Err(LogError::BeyondEnd { asked: to.offset, end: rolled_back.end });
    }
    Ok(to)
}

fn find(values: &Values<'_>, key: &CursorKey) -> Option<StoredCursor> {
    decode(key.clone(), values.get(&key_of(key))?)
}

/// The cursor of a group says which jobs are finished, so a receiver that moved it would finish jobs that nobody has done.
fn find_for_receiver(values: &Values<'_>, key: &CursorKey) -> Result<Option<StoredCursor>, CursorError> {
    match find(values, key) {
        Some(cursor) if cursor.is_group() => Err(CursorError::OfGroup(key.clone())),
        found => Ok(found),
    }
}

/// The cursor that was `found`, or a new one, at `position` and with a new generation.
fn moved(
    values: &Values<'_>,
    found: Option<StoredCursor>,
    key: &CursorKey,
    position: &Positions,
    create: bool,
    now: Timestamp,
) -> Result<StoredCursor, CursorError> {
    let mut cursor = match found {
        Some(cursor) => cursor,
        None if create => new_cursor(values, key, position, now)?,
        None => return Err(CursorError::NoCursor(key.clone())),
    };
    cursor.info.generation = next_generation(values, now);
    cursor.info.position = position.clone();
    cursor.info.moved = now;
    Ok(cursor)
}

/// A new cursor, if the limits allow another one.
fn new_cursor(
    values: &Values<'_>,
    key: &CursorKey,
    position: &Positions,
    now: Timestamp,
) -> Result<StoredCursor, CursorError> {
    if values.count(&prefix_of(&key.channel)) >= MAX_CHANNEL_CURSORS {
        return Err(CursorError::TooMany { what: "the channel", limit: MAX_CHANNEL_CURSORS });
    }
    if !values.cursor_index().has_room_in(&key.channel) {
        return Err(CursorError::TooMany { what: "the node", limit: values.cursor_index().limit });
    }
    let position = position.clone();
    let info = CursorInfo { key: key.clone(), generation: 0, taken: 0, created: now, moved: now, position };
    Ok(StoredCursor { info, previous: 0, group: Vec::new() })
}

/// The highest generation given, also to deleted cursors. A receiver can have a higher one only if an older copy of the data was
/// restored since.
fn last_generation(values: &Values<'_>) -> u64 {
    values.get(LAST_GENERATION).map_or(0, |value| decode_generation(value))
}

fn decode_generation(value: &[u8]) -> u64 {
    value.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

/// Greater than every generation given before. At least the time in milliseconds, so that it is also greater than those given after
/// the copy was made from which the data was restored.
fn next_generation(values: &Values<'_>, now: Timestamp) -> u64 {
    (last_generation(values) + 1).max(u64::try_from(now.0 / 1_000_000).unwrap_or(0))
}

/// The generation comes first, so that no power cut lets it be given twice.
fn changes(values: &Values<'_>, cursor: &StoredCursor) -> Vec<Change> {
    let last = last_generation(values).max(cursor.info.generation);
    vec![
        (LAST_GENERATION.to_vec(), Some(last.to_le_bytes().to_vec())),
        (key_of(&cursor.info.key), Some(encode(cursor))),
    ]
}

/// The same for a cursor that has got a new position.
fn changes_of_move(values: &Values<'_>, cursor: &StoredCursor) -> Vec<Change> {
    let mut changes = changes(values, cursor);
    changes.extend(restored::unmark(values, &cursor.info.key));
    changes
}
