//! A map by job number. A job is looked up about ten times on its way, which takes too long in a tree.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

/// Its order depends on nothing but what was done with it. The node chooses the numbers, so they need no secret hash.
pub(super) type JobMap<T> = HashMap<u64, T, BuildHasherDefault<NumberHasher>>;

/// Fibonacci hashing, folded so that numbers with equal low bits are spread too.
#[derive(Debug, Default)]
pub(super) struct NumberHasher(u64);

impl Hasher for NumberHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64((*byte).into()));
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = (self.0 ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0 ^ (self.0 >> 32)
    }
}
