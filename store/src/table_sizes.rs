//! The sizes of the tables that fill with time. A simulation shrinks them, so that minutes fill what would take months.

use std::cell::Cell;
use std::time::Duration;

use netchan_proto::limits::{
    HOLD_GRACE, MAX_DELETIONS, MAX_KEY_MEMORY, MAX_NODE_CURSORS, MAX_ORPHANS, MAX_PATTERN_CURSORS,
    MAX_PRODUCERS,
};

/// The most epochs remembered. Positions of older, forgotten epochs are taken to be valid.
pub(crate) const MAX_EPOCHS: usize = 256;
/// The records of a run of an index, apart from those of its last batch.
pub(crate) const RUN_RECORDS: u64 = 1 << 18;
/// The most bytes of a commit that shares its sync with others. A larger one is worth its own, and is not written twice.
pub(crate) const MAX_SHARED_COMMIT: usize = 8 << 10;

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
    /// The bytes of memory for the indexes of keys.
    pub(crate) key_memory: usize,
    /// A run of an index takes no batch that begins so many records after its own beginning.
    pub(crate) run_records: u64,
    /// The visible records whose keys a condition finds in memory. A sender that is further behind has to wait for a thread.
    pub(crate) recent_keys: u64,
    /// The bytes of new records at which they are indexed although nobody has asked.
    pub(crate) unindexed_bytes: u64,
    /// The bytes that a cleaner reads and moves at a time.
    pub(crate) cleaned_bytes: usize,
    /// The bytes of rounds at which a file of the commit journal is full.
    pub(crate) journal: usize,
    /// The logs that have to be due for rounds to begin, and the most logs of a round.
    pub(crate) round_start: usize,
    pub(crate) round_logs: usize,
    /// The channels from which a store keeps a catalogue.
    pub(crate) catalogue: usize,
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
    key_memory: MAX_KEY_MEMORY,
    run_records: RUN_RECORDS,
    recent_keys: 8192,
    unindexed_bytes: 1 << 20,
    cleaned_bytes: 4 << 20,
    journal: 32 << 20,
    round_start: 8,
    round_logs: 256,
    catalogue: 256,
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
    key_memory: 4 << 10,
    run_records: 16,
    recent_keys: 4,
    unindexed_bytes: 1 << 10,
    cleaned_bytes: 2 << 10,
    journal: 8 << 10,
    round_start: 2,
    round_logs: 8,
    catalogue: 4,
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
