//! The keys of a log's newest records, also of those that are only queued. The condition of an append is decided by them, under the same
//! lock that gives it its offsets.

use std::collections::VecDeque;

use netchan_proto::keys::index_hash;
use netchan_proto::{LogId, Offset};

use crate::table_sizes::table_sizes;

/// Stands for a record without a key. A key with this hash can only have needless conflicts.
const NO_KEY: u64 = 0;

/// One hash for each offset from `first` to the end of the queue.
#[derive(derive_more::Debug)]
pub(in crate::log) struct Recent {
    pub(super) log: LogId,
    first: Offset,
    #[debug("{} hashes", hashes.len())]
    hashes: VecDeque<u64>,
    /// The cleaner needs the hashes from here on.
    pub(super) held_from: Option<Offset>,
}

impl Recent {
    pub(super) fn new(log: LogId, first: Offset) -> Recent {
        Recent { log, first, hashes: VecDeque::new(), held_from: None }
    }

    /// Notes the key of the next record. Inlined, the hash would also slow down the appends of logs without an index.
    #[inline(never)]
    pub(in crate::log) fn push(&mut self, key: Option<&[u8]>) {
        self.hashes.push_back(key.map_or(NO_KEY, |key| index_hash(self.log, key)));
    }

    /// The hashes of the records from `offset` on; `None` if the first of them are forgotten.
    pub(super) fn since(&self, offset: Offset) -> Option<impl ExactSizeIterator<Item = u64>> {
        let skipped = usize::try_from(offset.0.checked_sub(self.first.0)?).ok()?;
        Some(self.hashes.range(skipped.min(self.hashes.len())..).copied())
    }

    /// Forgets all but the last few of the records that the index can read. Those few spare most conditions the disk.
    pub(in crate::log) fn trim(&mut self, visible: Offset) {
        self.forget_before(Offset(visible.0.saturating_sub(table_sizes().recent_keys)));
    }

    /// Frees the memory of an idle log.
    pub(in crate::log) fn shrink(&mut self, visible: Offset) {
        self.forget_before(visible);
        self.hashes.shrink_to_fit();
    }

    fn forget_before(&mut self, offset: Offset) {
        let end = self.held_from.map_or(offset, |held| held.min(offset));
        let count = end.0.saturating_sub(self.first.0).min(self.hashes.len() as u64);
        self.hashes.drain(..count as usize);
        self.first = self.first.plus(count);
    }
}
