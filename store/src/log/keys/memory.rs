//! The one budget for the tables and Bloom filters of all logs.
//!
//! A table is needed as soon as it is built, so it pushes others out. A filter only saves reads, so it gets free memory, or that of a run
//! that nobody has used for a while. Otherwise searches through more filters than fit would read each of them every time.

use std::collections::VecDeque;
use std::sync::Weak;
use std::sync::atomic::{AtomicUsize, Ordering};

use netchan_proto::Timestamp;

use crate::sync::{Mutex, locked};
use crate::table_sizes::table_sizes;

/// Nanoseconds without a use after which a run gives its memory to any other. With less, two busy logs would take turns at losing theirs.
const UNUSED: i64 = 10_000_000_000;

/// A run of the index, as the budget sees it.
pub(super) trait Holder: Send + Sync {
    fn used_at(&self) -> Timestamp;

    /// Drops its table and its filter, after the budget has taken it off the list of holders.
    fn drop_memory(&self);
}

#[derive(Default)]
pub(crate) struct KeyMemory {
    used: AtomicUsize,
    holders: Mutex<Holders>,
}

#[derive(Default)]
struct Holders {
    /// The runs that have memory. The front one is asked first to give it up.
    runs: VecDeque<Weak<dyn Holder>>,
    /// The length at which runs that are gone are removed.
    sweep_at: usize,
}

impl KeyMemory {
    /// The bytes in use.
    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    pub(super) fn change(&self, before: usize, after: usize) {
        self.used.fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
    }

    /// Notes that a run has memory now.
    pub(super) fn add_holder(&self, run: Weak<impl Holder + 'static>) {
        let mut holders = locked(&self.holders);
        if holders.runs.len() >= holders.sweep_at {
            holders.runs.retain(|run| run.strong_count() > 0);
            holders.sweep_at = (holders.runs.len() * 2).max(16);
        }
        holders.runs.push_back(run);
    }

    fn fits(&self, more: usize) -> bool {
        self.used() + more <= table_sizes().key_memory
    }

    /// Returns true if there is room for a filter of this size, after unused runs have given theirs up. The caller has locked no run.
    pub(super) fn make_room(&self, len: usize, now: Timestamp) -> bool {
        while !self.fits(len) {
            if !self.evict_front(|run| is_unused(run, now)) {
                return false;
            }
        }
        true
    }

    /// Takes memory from other runs than `growing` until the budget is kept, first from unused ones. The caller has locked no run.
    pub(super) fn shrink(&self, growing: &dyn Holder, now: Timestamp) {
        for takes_any in [false, true] {
            let mut left = if self.fits(0) { 0 } else { locked(&self.holders).runs.len() };
            while left > 0 && !self.fits(0) {
                left -= 1;
                self.evict_front(|run| {
                    !std::ptr::addr_eq(run, growing) && (takes_any || is_unused(run, now))
                });
            }
        }
    }

    /// Takes the memory of the front run, or moves that to the back. Returns false if it stays, or there is none.
    fn evict_front(&self, may_go: impl FnOnce(&dyn Holder) -> bool) -> bool {
        let Some(front) = locked(&self.holders).runs.pop_front() else { return false };
        match front.upgrade() {
            Some(run) if may_go(&*run) => run.drop_memory(),
            Some(_) => {
                locked(&self.holders).runs.push_back(front);
                return false;
            }
            None => {}
        }
        true
    }
}

/// A time of use in the future means that the clock was set back.
fn is_unused(run: &dyn Holder, now: Timestamp) -> bool {
    now.0.abs_diff(run.used_at().0) > UNUSED.cast_unsigned()
}
