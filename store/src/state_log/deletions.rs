//! The list of the last deleted logs, from which a receiver learns what it has not read (spec/32-removal.md).

use std::collections::BTreeSet;

use netchan_proto::limits::{MAX_DELETIONS_BYTES, MAX_LIST, WATCH_NAMES};
use netchan_proto::wire::{CursorKey, Deletion, Deletions, DeletionsReply};
use netchan_proto::{ChannelName, CursorName, Epoch, LogId, Offset, Position, Timestamp};

use super::{Change, StateLog, Values};
use crate::StoreError;
use crate::cursor_entry::{self, decode_cursor, prefix_of};
use crate::pattern_entry::{self, StoredPattern};
use crate::table_sizes::table_sizes;

/// Begins the key of a deletion. Its number follows, with the highest byte first, so that the keys are in order.
const PREFIX: &[u8] = b"deleted/";
/// The key of the number of the last deletion that was dropped from the list.
const LAST_DROPPED: &[u8] = b"store/dropped-deletion";

/// The size of the list. It is derived from the values of the state log.
#[derive(Default)]
pub(super) struct DeletionsSize {
    count: usize,
    bytes: usize,
}

impl DeletionsSize {
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        if key.starts_with(PREFIX) {
            (self.count, self.bytes) = (self.count + 1, self.bytes + value.len());
        }
    }

    pub(super) fn remove(&mut self, key: &[u8], value: &[u8]) {
        if key.starts_with(PREFIX) {
            (self.count, self.bytes) = (self.count - 1, self.bytes - value.len());
        }
    }
}

fn key_of(number: u64) -> Vec<u8> {
    [PREFIX, &number.to_be_bytes()].concat()
}

fn number_of(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(key.strip_prefix(PREFIX)?.try_into().ok()?))
}

/// The log's id and its offsets, the channel's name, and then the name and offset of each cursor.
fn encode(deletion: &Deletion, cursors: impl Iterator<Item = (CursorName, Offset)>) -> Vec<u8> {
    let offsets = [deletion.first, deletion.end.unwrap_or(Offset::NONE)].map(|offset| offset.0.to_le_bytes());
    let mut value =
        [&deletion.log.0[..], &offsets.concat(), deletion.name.as_str().as_bytes(), &[0]].concat();
    for (cursor, offset) in cursors {
        value.extend([cursor.as_str().as_bytes(), &[0], &offset.0.to_le_bytes()].concat());
    }
    value
}

/// The deletion in an entry of the state log, with the offset of `cursor`.
fn decode(key: &[u8], value: &[u8], cursor: Option<&CursorName>) -> Option<Deletion> {
    let (log, mut rest) = value.split_first_chunk()?;
    let (first, end) = (take_offset(&mut rest)?, take_offset(&mut rest)?);
    let name = ChannelName::new(take_text(&mut rest)?).ok()?;
    let mut deletion = Deletion::new(number_of(key)?, name, LogId(*log));
    (deletion.first, deletion.end) = (first, Some(end).filter(|end| *end != Offset::NONE));
    deletion.cursor = cursor.and_then(|wanted| {
        let mut cursors = std::iter::from_fn(|| Some((take_text(&mut rest)?, take_offset(&mut rest)?)));
        cursors.find(|(name, _)| *name == wanted.as_str()).map(|(_, offset)| offset)
    });
    Some(deletion)
}

fn take_text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let (text, after) = rest.split_at(rest.iter().position(|byte| *byte == 0)?);
    *rest = &after[1..];
    std::str::from_utf8(text).ok()
}

fn take_offset(rest: &mut &[u8]) -> Option<Offset> {
    let (bytes, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(Offset(u64::from_le_bytes(*bytes)))
}

impl Values<'_> {
    pub(crate) fn last_dropped_deletion(&self) -> u64 {
        self.get(LAST_DROPPED).and_then(|value| value.first_chunk().copied()).map_or(0, u64::from_le_bytes)
    }

    pub(crate) fn last_deletion(&self) -> u64 {
        let keys = bytes::Bytes::from(key_of(0))..=key_of(u64::MAX).into();
        let last = self.0.values.range(keys).next_back().and_then(|(key, _)| number_of(key));
        last.unwrap_or(Deletions::BEGINNING).max(self.last_dropped_deletion())
    }

    /// The changes that drop the oldest deletion, if there are too many. A power cut can keep the first changes without the last.
    pub(super) fn next_excess_deletion(&self) -> Option<Vec<Change>> {
        let DeletionsSize { count, bytes } = self.0.deletions;
        let is_full = count > table_sizes().deletions || bytes > MAX_DELETIONS_BYTES;
        let (key, value) = self.scan(PREFIX).next().filter(|_| is_full)?;
        let mut changes = Vec::new();
        if let Some(Deletion { number, name, .. }) = decode(key, value, None) {
            let lacks_it = |stored: &StoredPattern| {
                !stored.has_missed
                    && stored.place.is_some_and(|place| place < number)
                    && name.as_str().starts_with(stored.pattern.prefix())
                    && stored.pattern.matcher().covers(&name)
            };
            let lacking = self.patterns(pattern_entry::PREFIX).filter(lacks_it);
            changes.extend(lacking.map(|stored| StoredPattern { has_missed: true, ..stored }.change()));
            changes.push((LAST_DROPPED.to_vec(), Some(number.to_le_bytes().to_vec())));
        }
        changes.push((key.to_vec(), None));
        Some(changes)
    }

    /// The deleted channels whose unread records a pattern cursor that holds has not passed, each with the name of that cursor.
    pub(crate) fn untold_deletions(&self) -> BTreeSet<CursorKey> {
        let mut untold = BTreeSet::new();
        for stored in self.patterns(pattern_entry::PREFIX).filter(|stored| stored.holds) {
            let Some(from) = stored.place.map(key_of) else { continue };
            let matcher = stored.pattern.matcher();
            for (key, value) in self.scan_after(PREFIX, Some(&from)) {
                if let Some(deletion) = decode(key, value, Some(&stored.cursor))
                    && matcher.covers(&deletion.name)
                    && deletion.may_reach(deletion.cursor.unwrap_or(Offset::ZERO))
                {
                    untold.insert(CursorKey { channel: deletion.name, cursor: stored.cursor.clone() });
                }
            }
        }
        untold
    }

    /// The changes that put the cursors without a position into a log that goes with records. Their receivers would otherwise begin
    /// in the next log of that name, and never learn of this one (NC-CUR-046).
    fn place_waiting_cursors(&self, deletion: &Deletion) -> Vec<Change> {
        let mut changes = Vec::new();
        if !deletion.may_reach(Offset::ZERO) {
            return changes;
        }
        let prefix = prefix_of(&deletion.name);
        for mut cursor in self.scan(&prefix).filter_map(|(key, value)| decode_cursor(key, value)) {
            if cursor.info.position.is_empty() && !cursor.is_group() {
                cursor.info.position =
                    Position { log: deletion.log, epoch: Epoch(0), offset: Offset::ZERO }.into();
                changes.push((cursor_entry::key_of(&cursor.info.key), Some(cursor_entry::encode(&cursor))));
            }
        }
        changes
    }

    /// A page of the deletions up to the number `last`, of the channels that are `visible`.
    pub(crate) fn deletions(
        &self,
        asked: &Deletions,
        last: u64,
        visible: impl Fn(&ChannelName) -> bool,
    ) -> DeletionsReply {
        let stored = asked.cursor.as_ref().and_then(|cursor| self.pattern(cursor, &asked.pattern));
        let mut page = DeletionsReply::default();
        (page.after, page.next) = (asked.after.or(stored.as_ref().and_then(|stored| stored.place)), last);
        let Some(after) = page.after else { return page };
        // Only a pattern cursor knows whether any of the dropped deletions has matched.
        let lacks_none =
            |stored: StoredPattern| !stored.has_missed && stored.place.is_some_and(|it| it <= after);
        let dropped = self.last_dropped_deletion();
        page.missed = (after < dropped && !stored.is_some_and(lacks_none)).then_some(dropped);

        let (matcher, from, mut seen) = (asked.pattern.matcher(), key_of(after), after);
        let later = self.scan_after(PREFIX, Some(&from));
        let later = later.filter_map(|(key, value)| decode(key, value, asked.cursor.as_ref()));
        for (count, deletion) in later.take_while(|deletion| deletion.number <= last).enumerate() {
            // Changes of cursors wait meanwhile.
            if count == WATCH_NAMES || page.deletions.len() == MAX_LIST {
                (page.more, page.next) = (true, seen);
                break;
            }
            seen = deletion.number;
            if matcher.covers(&deletion.name) && visible(&deletion.name) {
                page.deletions.push(deletion);
            }
        }
        page
    }
}

impl StateLog {
    /// Adds a deletion to the list, with the places of its log's cursors. It sets the number of `deletion` once that is in the list, even
    /// if the sync fails. `offset_of` tells where a reader at a position would continue, and `last_time` is that of the last record.
    pub(crate) fn add_deletion(
        &self,
        deletion: &mut Deletion,
        last_time: Timestamp,
        now: Timestamp,
        offset_of: impl Fn(&Position) -> Offset,
    ) -> Result<(), StoreError> {
        let last_time = u64::try_from(last_time.0).ok().map(Offset);
        let last_time = CursorName::new(Deletions::LAST_TIME).ok().zip(last_time);
        let entry = |values: &Values<'_>| {
            // With the time in it, the number is new also after an older copy of the data was restored.
            let number = (values.last_deletion() + 1).max(u64::try_from(now.0 / 1_000).unwrap_or(0));
            let prefix = prefix_of(&deletion.name);
            let cursors = values.scan(&prefix).filter_map(|(key, value)| {
                let cursor = decode_cursor(key, value)?.info;
                Some((cursor.key.cursor, offset_of(&cursor.position.of(deletion.log)?)))
            });
            (number, encode(deletion, last_time.clone().into_iter().chain(cursors)))
        };
        let mut number = 0;
        let added = self.change(|values| {
            let value;
            (number, value) = entry(values);
            let mut changes = values.place_waiting_cursors(deletion);
            changes.push((key_of(number), Some(value)));
            Ok(((), changes))
        });
        // The log goes all the same, and receivers that are away have only this entry to learn of it.
        if added.is_err() && self.get(&key_of(number)).is_none() {
            self.change_after_failure(|values| {
                let value;
                (number, value) = entry(values);
                (key_of(number), Some(value))
            });
        }
        if self.get(&key_of(number)).is_some() {
            deletion.number = number;
        }
        added
    }

    /// Takes back a deletion that has failed.
    pub(crate) fn remove_deletion(&self, number: u64) -> Result<(), StoreError> {
        self.remove(&key_of(number)).inspect_err(|_| self.change_after_failure(|_| (key_of(number), None)))
    }

    /// The numbers of the deletions whose logs still exist, because a crash has come between the two steps.
    pub(crate) fn undone_deletions(&self, exists: impl Fn(LogId) -> bool) -> Vec<u64> {
        self.read(|values| {
            let all = values.scan(PREFIX).filter_map(|(key, value)| decode(key, value, None));
            all.filter(|deletion| exists(deletion.log)).map(|it| it.number).collect()
        })
    }
}
