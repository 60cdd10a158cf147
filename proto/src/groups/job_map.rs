//! A map by job number. A job is looked up about ten times on its way, which takes too long in a tree.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use crate::limits::MAX_ROOM;

/// Its order depends on nothing but what was done with it. The node chooses the numbers, so they need no secret hash.
pub(super) type JobMap<T> = HashMap<u64, T, BuildHasherDefault<NumberHasher>>;

/// Gives back the memory of a map that had far more jobs, but not what one busy worker needs again and again.
pub(super) fn shrink<T>(jobs: &mut JobMap<T>) {
    let needed = jobs.len().max(MAX_ROOM as usize);
    if jobs.capacity() > 4 * needed {
        jobs.shrink_to(needed);
    }
}

/// Consecutive numbers that lie side by side in the map. Jobs come and go in order, so one cache miss serves several.
const NEIGHBOURS: u64 = 8;

/// Fibonacci hashing, folded so that numbers with equal low bits are spread too.
#[derive(Debug, Default)]
pub(super) struct NumberHasher(u64);

impl Hasher for NumberHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64((*byte).into()));
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = self.0.rotate_left(8) ^ number;
    }

    fn finish(&self) -> u64 {
        let (block, within) =
            ((self.0 / NEIGHBOURS).wrapping_mul(0x9e37_79b9_7f4a_7c15), self.0 % NEIGHBOURS);
        // The map takes the place from the lowest bits, and tells neighbours apart by the highest.
        block ^ (block >> 32) ^ within ^ within.rotate_right(NEIGHBOURS.ilog2())
    }
}
