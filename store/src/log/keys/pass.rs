//! Has the cleaning wait for readers that are on their way to the end of the log.
//!
//! A reader knows the whole map once it has read without a gap to an end that the log had after its beginning. One that is slower than the
//! senders would never get there, since the cleaning overtakes it each time. The hold keeps old records on the disk, so it has two limits:
//! the reader's progress here, and the size of the log in [`clean`](super::clean).
//!
//! A hold is in memory only, and no record depends on it. A reader that loses it gets a gap, and the moved values after that.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use netchan_proto::{Keys, Offset};

use super::state::Progress;
use crate::log::handle::{Log, LogCore};
use crate::sync::locked;

/// A pass holds while the log gains at most so many records for each one that it has read. A reader at half the senders' rate needs two,
/// and some more for the moved records.
const GAINED_FOR_EACH_READ: u64 = 4;

/// A reader's way from its start to the end that the log had then. It holds the cleaning until it is dropped.
#[derive(Debug)]
#[doc(hidden)]
pub struct Pass {
    log: Log,
    progress: Arc<Progress>,
}

impl Progress {
    fn holds(&self, before: Offset, log_end: Offset) -> bool {
        let next = self.next.load(Ordering::Relaxed);
        let read = next.saturating_sub(self.start.0);
        // This is all that a reader gets which hangs.
        let head_start = (self.end.0 - self.start.0) / 2;
        let gained = log_end.0.saturating_sub(self.end.0);
        next < before.0 && gained <= read.saturating_mul(GAINED_FOR_EACH_READ).saturating_add(head_start)
    }
}

impl Pass {
    /// Notes that the reader has got the records before `next`. Returns false once that is the end of the pass.
    #[must_use]
    pub fn advance(&self, next: Offset) -> bool {
        self.progress.next.store(next.0, Ordering::Relaxed);
        next < self.progress.end
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        let own = Arc::downgrade(&self.progress);
        locked(&self.log.0.keys.passes).retain(|pass| !pass.ptr_eq(&own));
        // A cleaner that is at work may have seen the hold, and has yet to note that its work stays due.
        let is_cleaning = self.log.0.keys.cleaner.try_lock().is_err();
        if is_cleaning {
            self.log.0.schedule_keys();
        } else {
            self.log.0.resume_cleaning();
        }
    }
}

impl Log {
    /// Begins a pass from `start` to the visible end. Returns `None` if there is nothing to hold.
    #[doc(hidden)]
    #[must_use]
    pub fn begin_pass(&self, start: Offset) -> Option<Pass> {
        if !self.0.keys.is_on() || self.keys() != Keys::Latest {
            return None;
        }
        let end = Some(self.visible()).filter(|end| start < *end)?;
        let progress = Arc::new(Progress { start, end, next: AtomicU64::new(start.0) });
        locked(&self.0.keys.passes).push(Arc::downgrade(&progress));
        Some(Pass { log: self.clone(), progress })
    }
}

impl LogCore {
    /// Returns true if a pass holds records before `before`.
    pub(in crate::log) fn is_held_by_pass(&self, before: Offset) -> bool {
        let end = locked(&self.state).visible();
        locked(&self.keys.passes).iter().filter_map(Weak::upgrade).any(|pass| pass.holds(before, end))
    }
}
