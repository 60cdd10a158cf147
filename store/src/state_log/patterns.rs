//! Looks up pattern cursors.

use netchan_proto::{CursorName, Pattern};

use super::Values;
use crate::pattern_entry::{StoredPattern, key_of};

impl Values<'_> {
    pub(crate) fn pattern(&self, cursor: &CursorName, pattern: &Pattern) -> Option<StoredPattern> {
        let key = key_of(cursor, pattern);
        StoredPattern::decode(&key, self.get(&key)?)
    }

    /// The pattern cursors whose keys begin with `prefix`.
    pub(crate) fn patterns<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = StoredPattern> + 'a {
        self.scan(prefix).filter_map(|(key, value)| StoredPattern::decode(key, value))
    }
}
