//! Counts the cursors in the state log, and chooses the orphans to drop: cursors whose channel does not exist (spec/17-cursors.md).
//!
//! An orphan also tells a receiver that it has run before, and so has to read new channels from their start. The time of its name's
//! *first use* is therefore stored before it is dropped.

use std::collections::{BTreeSet, HashMap};

use netchan_proto::wire::{CursorInfo, CursorKey};
use netchan_proto::{ChannelName, CursorName, Timestamp};

use super::{Change, Values};
use crate::cursor_entry::{self as entry, StoredCursor, decode_cursor};
use crate::table_sizes::table_sizes;

/// Begins the key of a first use. The cursor's name follows.
const FIRST_USE: &[u8] = b"store/first-use/";

/// All but `channels` and `limit` is derived from the values of the state log.
#[derive(Default)]
pub(crate) struct CursorIndex {
    /// The existing channels, each with the number of its cursors.
    pub(super) channels: HashMap<ChannelName, usize>,
    /// The number of cursors that these channels have, and may have.
    pub(crate) living: usize,
    pub(crate) limit: usize,
    orphans: BTreeSet<Orphan>,
    /// The number of cursors with each name, and when the first was created.
    names: HashMap<CursorName, (usize, Timestamp)>,
    /// The keys of first uses, in the order in which they are dropped.
    first_uses: BTreeSet<(Timestamp, Vec<u8>)>,
}

/// The least is dropped first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Orphan {
    /// It keeps the records of the next channel of its name: it is a group, or has no position yet.
    is_waiting: bool,
    moved: Timestamp,
    key: CursorKey,
}

impl From<StoredCursor> for Orphan {
    fn from(StoredCursor { info, group, .. }: StoredCursor) -> Orphan {
        Orphan { is_waiting: !group.is_empty() || info.position.is_empty(), moved: info.moved, key: info.key }
    }
}

/// The earliest creation and the latest move among the dropped cursors of one name.
#[derive(Clone, Copy)]
struct FirstUse {
    created: Timestamp,
    moved: Timestamp,
}

impl FirstUse {
    fn key(name: &CursorName) -> Vec<u8> {
        [FIRST_USE, name.as_str().as_bytes()].concat()
    }

    fn encode(self) -> Vec<u8> {
        [self.created.0, self.moved.0].map(i64::to_le_bytes).concat()
    }

    fn decode(key: &[u8], value: &[u8]) -> Option<FirstUse> {
        let [created, moved] = value.as_chunks().0.first_chunk()?.map(i64::from_le_bytes).map(Timestamp);
        key.starts_with(FIRST_USE).then_some(FirstUse { created, moved })
    }
}

impl CursorIndex {
    pub(super) fn new(channels: impl Iterator<Item = ChannelName>) -> CursorIndex {
        let channels = channels.map(|name| (name, 0)).collect();
        CursorIndex { channels, limit: table_sizes().node_cursors, ..CursorIndex::default() }
    }

    pub(crate) fn orphans(&self) -> usize {
        self.orphans.len()
    }

    pub(crate) fn has_channel(&self, channel: &ChannelName) -> bool {
        self.channels.contains_key(channel)
    }

    pub(crate) fn has_room_in(&self, channel: &ChannelName) -> bool {
        self.living < self.limit || !self.has_channel(channel)
    }

    pub(crate) fn most_in_a_channel(&self) -> usize {
        self.channels.values().copied().max().unwrap_or(0)
    }

    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        if let Some(first_use) = FirstUse::decode(key, value) {
            self.first_uses.insert((first_use.moved, key.to_vec()));
        }
        let Some(cursor) = decode_cursor(key, value) else { return };
        let CursorInfo { key, created, .. } = &cursor.info;
        let (count, first) = self.names.entry(key.cursor.clone()).or_insert((0, *created));
        (*count, *first) = (*count + 1, (*first).min(*created));
        if let Some(count) = self.channels.get_mut(&key.channel) {
            *count += 1;
            self.living += 1;
        } else {
            self.orphans.insert(cursor.into());
        }
    }

    /// Undoes [`add`](Self::add).
    pub(super) fn remove(&mut self, key: &[u8], value: &[u8]) {
        if let Some(first_use) = FirstUse::decode(key, value) {
            self.first_uses.remove(&(first_use.moved, key.to_vec()));
        }
        let Some(cursor) = decode_cursor(key, value) else { return };
        match self.names.get_mut(&cursor.info.key.cursor) {
            Some((count @ 2.., _)) => *count -= 1,
            _ => drop(self.names.remove(&cursor.info.key.cursor)),
        }
        let count = self.channels.get_mut(&cursor.info.key.channel);
        if !self.orphans.remove(&cursor.into()) {
            count.into_iter().for_each(|count| *count -= 1);
            self.living -= 1;
        }
    }
}

impl Values<'_> {
    pub(crate) fn cursor_index(&self) -> &CursorIndex {
        &self.0.cursors
    }

    fn stored_first_use(&self, name: &CursorName) -> Option<FirstUse> {
        let key = FirstUse::key(name);
        FirstUse::decode(&key, self.get(&key)?)
    }

    /// The time when `name` was first used, if a receiver may not find its cursors: some were dropped, or it `lists` them, and
    /// there are more than an earlier release does.
    pub(crate) fn hidden_first_use(&self, name: &CursorName, lists: bool) -> Option<Timestamp> {
        let index = self.cursor_index();
        let dropped = self.stored_first_use(name).map(|first_use| first_use.created);
        let kept = index.names.get(name).map(|(_, first)| *first);
        let is_hidden =
            dropped.is_some() || (lists && index.living + index.orphans() > table_sizes().orphans);
        dropped.into_iter().chain(kept).min().filter(|_| is_hidden)
    }

    /// The number of cursors with this name, orphans included.
    pub(crate) fn cursors_named(&self, name: &CursorName) -> usize {
        self.cursor_index().names.get(name).map_or(0, |(count, _)| *count)
    }

    /// The change that lets a name start anew when its last cursor is deleted on request.
    pub(crate) fn forget_first_use(&self, name: &CursorName) -> Option<Change> {
        self.stored_first_use(name).map(|_| (FirstUse::key(name), None))
    }

    /// The changes that drop one orphan or one first use, if there are too many.
    pub(super) fn next_excess(&self) -> Option<Vec<Change>> {
        let (index, most) = (self.cursor_index(), table_sizes().orphans);
        if index.first_uses.len() > most {
            return Some(vec![(index.first_uses.first()?.1.clone(), None)]);
        }
        let Orphan { key, moved, .. } = index.orphans.first().filter(|_| index.orphans() > most)?;
        let moved = self.stored_first_use(&key.cursor).map_or(*moved, |earlier| earlier.moved.max(*moved));
        let first_use = FirstUse { created: self.hidden_first_use(&key.cursor, true)?, moved };
        tracing::debug!(channel = %key.channel, cursor = %key.cursor, "dropping a cursor without a channel");
        // A power cut can keep the first change without the second.
        Some(vec![(FirstUse::key(&key.cursor), Some(first_use.encode())), (entry::key_of(key), None)])
    }
}
