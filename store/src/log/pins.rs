//! Records that retention must keep because a cursor has not passed them (spec/08-disk.md, NC-DSK-087 to 089).
//!
//! A pattern cursor pins all records of a matching log in which its cursor has no position.
//!
//! A cursor pins from every position at which a power cut may restore it: its last durable position, and those of later changes.
//! This table has its own lock, so that trimming never waits for the state log, which is locked during disk operations. Logs with
//! pinned segments are registered here, and trimmed once the cursors have moved.
//!
//! The lock is taken after a log's writer lock and after the state log's table, and before a log's state lock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use netchan_proto::wire::CursorKey;
use netchan_proto::{ChannelName, CursorName, LogId, Matcher, Offset, Position, Positions, Timestamp};

use crate::cursor_entry as entry;
use crate::pattern_entry::{self, StoredPattern};
use crate::sync::{Mutex, locked};

/// A log whose records cursors can pin.
pub(crate) trait PinnedLog {
    fn name(&self) -> &ChannelName;

    fn id(&self) -> LogId;

    /// The offset at which a reader at `position` continues: at most the end of the position's epoch.
    fn resume_offset(&self, position: &Position) -> Offset;

    /// Has the committer trim the log soon. Does not wait.
    fn trim_soon(&self);
}

/// The positions of all cursors, and the logs that wait for them to move.
pub(crate) struct RetentionPins<L>(Mutex<Table<L>>);

struct Table<L> {
    /// For each cursor, its changes from the last durable one on.
    cursors: BTreeMap<Bytes, Vec<Change>>,
    /// The offsets and keys of changes that may not be durable yet.
    pending: VecDeque<(Offset, Bytes)>,
    waiting: BTreeMap<ChannelName, WaitingLog<L>>,
    /// The pattern cursors that hold, by their keys.
    patterns: BTreeMap<Bytes, PatternHold>,
    /// One of them has stopped holding, which may free any of the waiting logs.
    has_lost_pattern: bool,
}

struct PatternHold {
    cursor: CursorName,
    matcher: Matcher,
    renewed: Timestamp,
}

/// Where a change puts a cursor.
struct Change {
    /// The change's record in the state log.
    offset: Offset,
    /// `None` if the cursor was deleted.
    position: Option<Positions>,
    moved: Timestamp,
    is_group: bool,
}

/// A log with a segment that would have been trimmed.
struct WaitingLog<L> {
    log: Weak<L>,
    /// The end of that segment.
    before: Offset,
    is_queue: bool,
}

impl Change {
    /// Whether records of `log` before `before` are still to be read from here.
    fn pins<L: PinnedLog>(&self, log: &L, before: Offset) -> bool {
        let Some(positions) = &self.position else { return false };
        // A cursor without a position reads everything. One that is in another log reads nothing of this one.
        let is_here = |position: &Position| position.log == log.id();
        positions.is_empty()
            || positions.iter().any(|position| is_here(&position) && log.resume_offset(&position) < before)
    }
}

impl<L: PinnedLog> Table<L> {
    fn is_pinned(&self, log: &L, before: Offset, is_queue: bool) -> bool {
        self.needs(log, before, is_queue).next().is_some()
    }

    /// For each reader that needs records of `log` before `before`, the time when it was last heard of.
    fn needs(&self, log: &L, before: Offset, is_queue: bool) -> impl Iterator<Item = Timestamp> {
        let name = log.name();
        // A cursor of a partitioned channel may be stored under the channel's own name.
        let names = std::iter::once(name.clone()).chain(name.partition().map(|_| name.base()));
        let changes = names.flat_map(|name| self.cursors_of(&name)).flatten();
        let own = changes.filter(move |change| change.pins(log, before)).map(|change| change.moved);
        let matching = self.patterns.values().filter(move |hold| hold.matcher.covers(name));
        let behind = matching.filter(move |hold| !self.has_passed(log, &hold.cursor, before));
        // Nobody has come for the jobs yet.
        let first_group = (is_queue && !self.have_groups_begun(log)).then_some(Timestamp::MIN);
        own.chain(behind.map(|hold| hold.renewed)).chain(first_group)
    }

    /// Returns true if the cursor is in this log, and has passed the records before `before`.
    fn has_passed(&self, log: &L, cursor: &CursorName, before: Offset) -> bool {
        let key = entry::key_of(&CursorKey { channel: log.name().clone(), cursor: cursor.clone() });
        let has_passed = |change: &Change| {
            change.position.as_ref().is_some_and(|at| at.of(log.id()).is_some()) && !change.pins(log, before)
        };
        self.cursors.get(&key[..]).is_some_and(|changes| changes.iter().all(has_passed))
    }

    fn note_pattern(&mut self, key: &[u8], value: Option<&[u8]>) {
        match value.and_then(|value| StoredPattern::decode(key, value)).filter(|stored| stored.holds) {
            Some(StoredPattern { cursor, pattern, renewed, .. }) => {
                let hold = PatternHold { cursor, matcher: pattern.matcher(), renewed };
                self.patterns.insert(Bytes::copy_from_slice(key), hold);
            }
            None => self.has_lost_pattern |= self.patterns.remove(key).is_some(),
        }
    }

    /// Returns true if the log has a group, and none that is still in an earlier log of its name.
    fn have_groups_begun(&self, log: &L) -> bool {
        let is_here = |at: &Positions| at.only().is_some_and(|position| position.log == log.id());
        let mut groups = self.cursors_of(log.name()).flatten().filter(|change| change.is_group).peekable();
        groups.peek().is_some() && groups.all(|group| group.position.as_ref().is_some_and(is_here))
    }

    /// The waiting logs that a cursor of `channel` can pin: its own, or those of its partitions.
    fn waiting_for(&self, channel: &ChannelName) -> impl Iterator<Item = ChannelName> {
        let later = channel.with_partition(0).into_iter().flat_map(|first| self.waiting.range(first..));
        let partitions = later.take_while(move |(name, _)| name.base() == *channel);
        self.waiting.get_key_value(channel).into_iter().chain(partitions).map(|(name, _)| name.clone())
    }

    fn cursors_of(&self, name: &ChannelName) -> impl Iterator<Item = &Vec<Change>> + use<'_, L> {
        let prefix = entry::prefix_of(name);
        let cursors = self.cursors.range(Bytes::copy_from_slice(&prefix)..);
        cursors.take_while(move |(key, _)| key.starts_with(&prefix)).map(|(_, changes)| changes)
    }
}

impl<L: PinnedLog> RetentionPins<L> {
    pub(crate) fn new() -> RetentionPins<L> {
        let (cursors, pending, waiting, patterns) = Default::default();
        RetentionPins(Mutex::new(Table { cursors, pending, waiting, patterns, has_lost_pattern: false }))
    }

    /// Notes that the state log's record at `offset` sets `key` to `value`, or removes it. The new position pins at once; the
    /// one before it also does until the change is durable.
    pub(crate) fn note(&self, offset: Offset, key: &[u8], value: Option<&[u8]>) {
        if key.starts_with(pattern_entry::PREFIX) {
            return locked(&self.0).note_pattern(key, value);
        }
        if !entry::is_key(key) {
            return;
        }
        let cursor = value.and_then(|value| entry::decode_cursor(key, value));
        let is_group = cursor.as_ref().is_some_and(entry::StoredCursor::is_group);
        let moved = cursor.as_ref().map_or(Timestamp::MIN, |cursor| cursor.info.moved);
        let position = cursor.map(|cursor| cursor.info.position);
        let key = Bytes::copy_from_slice(key);
        let mut table = locked(&self.0);
        // Most cursors have one change, and a vector would reserve four.
        let changes = table.cursors.entry(key.clone()).or_insert_with(|| Vec::with_capacity(1));
        changes.push(Change { offset, position, moved, is_group });
        table.pending.push_back((offset, key));
    }

    /// Notes that the state log is durable up to `end`: older positions pin nothing any more. Logs that this unpins are trimmed
    /// soon.
    pub(crate) fn settle(&self, end: Offset) {
        let mut unpinned = Vec::new();
        let mut table = locked(&self.0);
        let mut moved = BTreeSet::new();
        while table.pending.front().is_some_and(|(offset, _)| *offset < end) {
            let Some((_, key)) = table.pending.pop_front() else { break };
            let Some(changes) = table.cursors.get_mut(&key) else { continue };
            let durable = changes.iter().rposition(|change| change.offset < end).unwrap_or(0);
            changes.drain(..durable);
            if let [Change { position: None, .. }] = &changes[..] {
                table.cursors.remove(&key);
            }
            if !table.waiting.is_empty() {
                moved.extend(entry::channel_of(&key));
            }
        }
        let affected: Vec<ChannelName> = match std::mem::take(&mut table.has_lost_pattern) {
            true => table.waiting.keys().cloned().collect(),
            false => moved.iter().flat_map(|channel| table.waiting_for(channel)).collect(),
        };
        for name in affected {
            let Some(waits) = table.waiting.remove(&name) else { continue };
            match waits.log.upgrade() {
                Some(log) if table.is_pinned(&log, waits.before, waits.is_queue) => {
                    drop(table.waiting.insert(name, waits))
                }
                log => unpinned.extend(log),
            }
        }
        drop(table);
        unpinned.iter().for_each(|log| log.trim_soon());
    }

    pub(super) fn is_waiting(&self, name: &ChannelName) -> bool {
        locked(&self.0).waiting.contains_key(name)
    }

    /// Forgets a log that is deleted.
    pub(crate) fn forget(&self, name: &ChannelName) {
        locked(&self.0).waiting.remove(name);
    }

    /// The last sign of the readers that need records of `log` before `before`. `None` if there is none.
    pub(super) fn last_heard(&self, log: &L, before: Offset, is_queue: bool) -> Option<Timestamp> {
        locked(&self.0).needs(log, before, is_queue).max()
    }

    /// Returns true if a cursor pins records of `log` before `before`. If so, the log is trimmed once none does. All records of a queue
    /// are pinned until it has a group.
    pub(super) fn is_pinned(&self, log: &Arc<L>, before: Offset, is_queue: bool) -> bool {
        let mut table = locked(&self.0);
        let is_pinned = table.is_pinned(log, before, is_queue);
        if is_pinned {
            table
                .waiting
                .insert(log.name().clone(), WaitingLog { log: Arc::downgrade(log), before, is_queue });
        }
        is_pinned
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::SimDisk;
    use crate::{Commit, Log, LogOptions, Store, StoreOptions};
    use netchan_proto::wire::CursorKey;
    use netchan_proto::{CursorName, Timestamp};

    /// Three logs; the key of a cursor of the first one; and a function that gives the cursor's value at an offset.
    fn logs() -> (Store, [Log; 3], Bytes, impl Fn(u64) -> Bytes) {
        let options = StoreOptions { commit: Commit::Manual, min_free_percent: 0, ..StoreOptions::default() };
        let store = Store::open(Arc::new(SimDisk::new(1)), options).unwrap();
        let create =
            |name| store.create_or_open(&ChannelName::new(name).unwrap(), &LogOptions::default()).unwrap();
        let logs = ["a", "b", "c"].map(create);
        for _ in 0..10 {
            logs[0].append(&netchan_proto::AsRecord::as_record(&"record")).unwrap();
        }
        logs[0].sync().unwrap();
        let cursor = CursorKey { channel: logs[0].name().clone(), cursor: CursorName::new("c").unwrap() };
        let (state, cursors, log) = (store.state().clone(), store.cursors(), logs[0].clone());
        let set = move |offset| {
            let offset = Offset(offset);
            let at = Position { log: log.id(), epoch: log.epoch_before(offset), offset };
            cursors.set(&cursor, &at.into(), true, Timestamp(1)).unwrap();
            state.scan(b"cursor/").pop().unwrap().1
        };
        set(0);
        let key = store.state().scan(b"cursor/").pop().unwrap().0;
        (store, logs, key, set)
    }

    // NC-DSK-089
    #[test]
    fn a_cursor_pins_from_its_old_position_until_the_change_that_moves_it_is_durable() {
        let (_store, [log, ..], key, set) = logs();
        let (from, to) = (set(0), set(10));
        for settled_between in [false, true] {
            let pins = RetentionPins::new();
            pins.note(Offset(0), &key, Some(&from));
            if settled_between {
                pins.settle(Offset(1));
            }
            pins.note(Offset(1), &key, Some(&to));
            pins.settle(Offset(1));
            assert!(pins.is_pinned(&log.0, Offset(5), false), "the second change is not durable");
            pins.settle(Offset(2));
            assert!(!pins.is_pinned(&log.0, Offset(5), false) && pins.is_pinned(&log.0, Offset(11), false));
            pins.note(Offset(2), &key, None);
            pins.settle(Offset(2));
            assert!(pins.is_pinned(&log.0, Offset(11), false), "nor is the third");
            pins.settle(Offset(3));
            assert!(!pins.is_pinned(&log.0, Offset(11), false));
            assert!(locked(&pins.0).cursors.is_empty() && locked(&pins.0).pending.is_empty());
        }
    }

    #[test]
    fn deleted_logs_do_not_stay_registered() {
        let (store, [log, other, third], _, set) = logs();
        let pins = &log.0.env.pins;
        let waiting = || locked(&pins.0).waiting.keys().map(ToString::to_string).collect::<Vec<_>>();
        assert!(pins.is_pinned(&log.0, Offset(5), false));
        assert!(pins.is_pinned(&other.0, Offset(1), true) && pins.is_pinned(&third.0, Offset(1), true));
        assert_eq!(waiting(), ["a", "b", "c"]);
        store.delete(other.name()).unwrap();
        assert_eq!(waiting(), ["a", "c"]);
        store.delete(third.name()).unwrap();
        set(10);
        assert_eq!(waiting(), [""; 0], "the first log is unpinned");
    }
}
