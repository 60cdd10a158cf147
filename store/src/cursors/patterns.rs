//! Pattern cursors: a cursor's name with a pattern, for which matching channels count as unread until they have that cursor
//! (spec/32-removal.md). So the creation of a channel writes nothing, and no reader can come too late.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netchan_proto::wire::{CursorKey, DeletionsPlace, PatternCursor};
use netchan_proto::{CursorName, Pattern, Timestamp};

use super::{CursorError, Cursors};
use crate::StoreError;
use crate::clock::Clock;
use crate::log::gate::Grace;
use crate::pattern_entry::{PREFIX, StoredPattern, key_of, prefix_of};
use crate::state_log::{Change, Values};
use crate::table_sizes::table_sizes;

/// A renewal is stored only after this time, so that a receiver on a link that breaks often does not cause a sync for each connection.
const STORE_EVERY: Duration = Duration::from_secs(600);

/// The grace of each pattern cursor that holds, by its key.
pub(crate) type Graces = BTreeMap<Vec<u8>, Grace>;

impl Cursors {
    /// Stores or renews a pattern cursor. If the table is full, the one that has been silent longest makes room. Durable when this
    /// returns. Blocks on the disk.
    ///
    /// # Errors
    /// [`CursorError::Store`].
    pub fn renew_pattern(&self, asked: &PatternCursor, now: Timestamp) -> Result<(), CursorError> {
        self.state.change(|values| {
            let old = values.pattern(&asked.cursor, &asked.pattern);
            let before = old.as_ref().and_then(|old| old.place);
            let place = match asked.place {
                // It never moves back for a receiver that was replaced, nor past the list of a node that was restored.
                DeletionsPlace::After(number) => before.max(Some(number.min(values.last_deletion()))),
                DeletionsPlace::Clear => None,
                _ => before,
            };
            let is_recent = |renewed: &Timestamp| *renewed <= now && now.since(*renewed) < STORE_EVERY;
            let new = StoredPattern {
                cursor: asked.cursor.clone(),
                pattern: asked.pattern.clone(),
                renewed: old.as_ref().map(|old| old.renewed).filter(is_recent).unwrap_or(now),
                place,
                holds: true,
                has_missed: old.as_ref().is_some_and(|old| old.has_missed)
                    && place.is_some_and(|place| place < values.last_dropped_deletion()),
            };
            let room = old.is_none().then(|| make_room(values)).flatten();
            Ok(((), room.into_iter().chain((old.as_ref() != Some(&new)).then(|| new.change())).collect()))
        })
    }

    /// The names and patterns of the pattern cursors that hold channels.
    #[must_use]
    pub fn holds(&self) -> Vec<(CursorName, Pattern)> {
        self.state.read(|values| {
            values.patterns(PREFIX).filter(|it| it.holds).map(|it| (it.cursor, it.pattern)).collect()
        })
    }

    /// The deleted channels with unread records that a pattern cursor has yet to be told of, each with the name of that cursor.
    #[must_use]
    pub fn untold(&self) -> BTreeSet<CursorKey> {
        self.state.read(|values| values.untold_deletions())
    }

    /// Ends the holds of the pattern cursors that have been silent for too long.
    pub(crate) fn end_silent_holds(&self, graces: &mut Graces, clock: &dyn Clock) -> Result<(), StoreError> {
        let mut silent = |values: &Values<'_>| -> Vec<StoredPattern> {
            let mut earlier = std::mem::take(graces);
            let is_silent = |stored: &StoredPattern| {
                let key = key_of(&stored.cursor, &stored.pattern);
                let grace = earlier.remove(&key).unwrap_or_default();
                graces.entry(key).or_insert(grace).is_over(stored.renewed, clock)
            };
            values.patterns(PREFIX).filter(|stored| stored.holds).filter(is_silent).collect()
        };
        // A change would sync, also when there is nothing to do.
        if self.state.read(&mut silent).is_empty() {
            return Ok(());
        }
        self.state.change(|values| {
            let end = |stored: StoredPattern| {
                tracing::warn!(
                    pattern = %stored.pattern, cursor = %stored.cursor,
                    "a cursor has been silent for 30 days, and holds no new channels until it returns"
                );
                StoredPattern { holds: false, ..stored }.change()
            };
            Ok(((), silent(values).into_iter().map(end).collect()))
        })
    }
}

/// The changes by which no pattern cursor takes the place of a deleted cursor. With the last cursor of a name they go entirely, so that
/// the name starts anew.
pub(super) fn release(values: &Values<'_>, key: &CursorKey, is_last: bool) -> Vec<Change> {
    let prefix = prefix_of(&key.cursor);
    let matching = values.patterns(&prefix).filter(|stored| stored.pattern.matcher().covers(&key.channel));
    let change = |stored: StoredPattern| match is_last {
        true => Some((key_of(&stored.cursor, &stored.pattern), None)),
        // An orphan has no records to free, so tidying up ends no hold.
        false => (stored.holds && values.cursor_index().has_channel(&key.channel))
            .then(|| StoredPattern { holds: false, ..stored }.change()),
    };
    matching.filter_map(change).collect()
}

fn make_room(values: &Values<'_>) -> Option<Change> {
    if values.count(PREFIX) < table_sizes().pattern_cursors {
        return None;
    }
    let dropped = values.patterns(PREFIX).min_by_key(|stored| (stored.holds, stored.renewed))?;
    if dropped.holds {
        tracing::warn!(
            pattern = %dropped.pattern, cursor = %dropped.cursor,
            "too many patterns have cursors; the one that has been silent longest holds no new channels until it returns"
        );
    }
    Some((key_of(&dropped.cursor, &dropped.pattern), None))
}
