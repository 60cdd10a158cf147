//! The sizes of the tables that fill with time. A simulation shrinks them, so that minutes fill what would take months.

use std::cell::Cell;
use std::time::Duration;

use netchan_proto::limits::{
    HOLD_GRACE, MAX_DELETIONS, MAX_NODE_CURSORS, MAX_ORPHANS, MAX_PATTERN_CURSORS, MAX_PRODUCERS,
};

/// The most epochs remembered. Positions of older, forgotten epochs are taken to be valid.
pub(crate) const MAX_EPOCHS: usize = 256;

#[derive(Clone, Copy)]
pub(crate) struct TableSizes {
    pub(crate) producers: usize,
    pub(crate) epochs: usize,
    pub(crate) node_cursors: usize,
    pub(crate) orphans: usize,
    pub(crate) pattern_cursors: usize,
    pub(crate) deletions: usize,
    /// The time that a silent reader gets before its hold ends.
    pub(crate) grace: Duration,
    /// The changed channels by which a watcher may fall behind.
    pub(crate) changes: usize,
    /// The bytes that are written to the state log before it may be compacted.
    pub(crate) state_log: usize,
}

const REAL: TableSizes = TableSizes {
    producers: MAX_PRODUCERS,
    epochs: MAX_EPOCHS,
    node_cursors: MAX_NODE_CURSORS,
    orphans: MAX_ORPHANS,
    pattern_cursors: MAX_PATTERN_CURSORS,
    deletions: MAX_DELETIONS,
    grace: HOLD_GRACE,
    changes: 1 << 16,
    state_log: 1 << 20,
};
const SHRUNK: TableSizes = TableSizes {
    producers: 32,
    epochs: 8,
    node_cursors: 48,
    orphans: 32,
    pattern_cursors: 32,
    deletions: 32,
    grace: Duration::from_secs(60),
    changes: 32,
    state_log: 8 << 10,
};

thread_local! {
    static IS_SHRUNK: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn table_sizes() -> TableSizes {
    if IS_SHRUNK.get() { SHRUNK } else { REAL }
}

/// Sets whether the stores of this thread have small tables. It is for the simulator, whose stores use no other thread.
#[doc(hidden)]
pub fn shrink_tables(is_shrunk: bool) {
    IS_SHRUNK.set(is_shrunk);
}
