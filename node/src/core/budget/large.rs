//! Permits for batches that are larger than any window. Together they take as much memory as the largest batch.

use std::sync::Arc;

use netchan_proto::limits::MAX_BATCH;

use super::{Budget, Waiter};
use crate::wake::lock;

#[derive(Debug, Default)]
pub(super) struct LargeBatches {
    pub(super) bytes: usize,
    /// The sum of the permits' claims, each of which is at least its bytes.
    claimed: usize,
    /// The largest claim that was refused. Smaller ones wait too until it fits, or they could keep it out forever.
    wanted: usize,
}

impl LargeBatches {
    fn take(&mut self, bytes: usize, claim: usize) -> bool {
        self.wanted = self.wanted.max(claim);
        let fits = self.claimed == 0 || self.claimed + self.wanted <= MAX_BATCH;
        if fits {
            *self = LargeBatches { bytes: self.bytes + bytes, claimed: self.claimed + claim, wanted: 0 };
        }
        fits
    }
}

impl Budget {
    /// A permit to receive `bytes`. Only one at a time is for data that `may_grow` beyond that. `None`: `waiter` is woken when one is released.
    pub(crate) fn take_large(
        &self,
        bytes: usize,
        may_grow: bool,
        waiter: &Arc<Waiter>,
    ) -> Option<LargeBatchPermit> {
        let bytes = bytes.max(1);
        let claim = if may_grow { bytes.max(MAX_BATCH / 2 + 1) } else { bytes };
        let take = || {
            lock(&self.0.large).take(bytes, claim).then(|| LargeBatchPermit {
                budget: self.clone(),
                bytes,
                claim,
            })
        };
        let taken = take().or_else(|| {
            self.0.large_batch_queue.join(waiter);
            take()
        });
        taken.inspect(|_| self.0.large_batch_queue.leave(waiter))
    }

    /// Returns true if a connection waits for a permit.
    pub(crate) fn is_large_wanted(&self) -> bool {
        self.0.large_batch_queue.has_waiters()
    }
}

/// Permission to receive a batch larger than any window.
#[derive(Debug)]
pub(crate) struct LargeBatchPermit {
    budget: Budget,
    bytes: usize,
    claim: usize,
}

impl LargeBatchPermit {
    /// Bytes that are counted for the batch.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns true if the node has no other large batch.
    pub(crate) fn is_alone(&self) -> bool {
        lock(&self.budget.0.large).bytes == self.bytes
    }
}

impl Drop for LargeBatchPermit {
    fn drop(&mut self) {
        let mut large = lock(&self.budget.0.large);
        large.bytes -= self.bytes;
        large.claimed -= self.claim;
        drop(large);
        self.budget.0.large_batch_queue.wake_next();
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    /// NC-LIM-014
    #[test]
    fn smaller_batches_share_the_memory_until_a_larger_one_waits() {
        let budget = Budget::new(Default::default());
        let take = |mib: usize| budget.take_large(mib << 20, false, &Waiter::new(&Arc::default()));
        let mut held: Vec<_> = std::iter::from_fn(|| take(2)).collect();
        assert_eq!((held.len(), budget.held()), (8, 16 << 20));
        held.truncate(1);
        assert!(take(2).is_some() && take(16).is_none() && take(2).is_none());
        held.clear();
        assert!(take(16).is_some());
    }
}
