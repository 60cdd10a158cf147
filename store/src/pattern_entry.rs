//! How the state log stores a pattern cursor: its key and its value (spec/32-removal.md).

use netchan_proto::{CursorName, Pattern, Timestamp};

/// The prefix of all their keys.
pub(crate) const PREFIX: &[u8] = b"pattern-cursor/";

const HOLDS: u64 = 1;
const HAS_MISSED: u64 = 2;

/// A pattern cursor as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredPattern {
    pub(crate) cursor: CursorName,
    pub(crate) pattern: Pattern,
    /// When its receiver was last heard of.
    pub(crate) renewed: Timestamp,
    /// The number of the last deletion that its receiver has processed, if that asks for them.
    pub(crate) place: Option<u64>,
    /// Matching channels without this cursor count as unread. A hold that has ended keeps its place, for a receiver that returns.
    pub(crate) holds: bool,
    /// A matching deletion after `place` was dropped from the list.
    pub(crate) has_missed: bool,
}

/// The prefix of the keys of all patterns that have this cursor.
pub(crate) fn prefix_of(cursor: &CursorName) -> Vec<u8> {
    [PREFIX, cursor.as_str().as_bytes(), &[0]].concat()
}

pub(crate) fn key_of(cursor: &CursorName, pattern: &Pattern) -> Vec<u8> {
    [&prefix_of(cursor), pattern.as_str().as_bytes()].concat()
}

impl StoredPattern {
    /// The key and the value, as a change of the state log.
    pub(crate) fn change(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        let flags = (u64::from(self.holds) * HOLDS) | (u64::from(self.has_missed) * HAS_MISSED);
        let numbers = [self.renewed.0.cast_unsigned(), self.place.unwrap_or(0), flags];
        (key_of(&self.cursor, &self.pattern), Some(numbers.map(u64::to_le_bytes).concat()))
    }

    /// The pattern cursor in an entry of the state log, if it is one.
    pub(crate) fn decode(key: &[u8], value: &[u8]) -> Option<StoredPattern> {
        let (cursor, pattern) = std::str::from_utf8(key.strip_prefix(PREFIX)?).ok()?.split_once('\0')?;
        let [renewed, place, flags] = value.as_chunks().0.first_chunk()?.map(u64::from_le_bytes);
        Some(StoredPattern {
            cursor: CursorName::new(cursor).ok()?,
            pattern: Pattern::new(pattern).ok()?,
            renewed: Timestamp(renewed.cast_signed()),
            place: (place != 0).then_some(place),
            holds: flags & HOLDS != 0,
            has_missed: flags & HAS_MISSED != 0,
        })
    }
}
