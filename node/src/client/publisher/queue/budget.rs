//! Memory that the queues of several publishers share. Each has a little of its own, and borrows more while it is full.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use netchan_proto::client::parts::Outbox;
use netchan_proto::limits::BATCH_TARGET;

/// A queue always has this much, so that none waits for another. It borrows in the same steps.
const STEP: usize = BATCH_TARGET;

/// The bytes that no queue has borrowed.
#[derive(Clone, Debug)]
pub(crate) struct MemoryBudget(Arc<AtomicUsize>);

impl MemoryBudget {
    pub(crate) fn new(bytes: usize) -> MemoryBudget {
        MemoryBudget(Arc::new(AtomicUsize::new(bytes)))
    }
}

/// The part of a budget that one queue has.
#[derive(Debug)]
pub(super) struct Loan {
    budget: MemoryBudget,
    bytes: usize,
}

impl Loan {
    pub(super) fn new(budget: MemoryBudget, outbox: &mut Outbox) -> Loan {
        outbox.set_limit(STEP);
        Loan { budget, bytes: 0 }
    }

    /// Raises the limit of the outbox. Returns false if it would have more than it leaves to the others.
    #[cold]
    pub(super) fn grow(&mut self, outbox: &mut Outbox) -> bool {
        let take = |free: usize| free.checked_sub(STEP).filter(|left| *left > self.bytes);
        let has_grown = self.budget.0.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok();
        if has_grown {
            self.bytes += STEP;
            outbox.set_limit(STEP + self.bytes);
        }
        has_grown
    }

    /// Returns what the outbox does not use.
    pub(super) fn shrink(&mut self, outbox: &mut Outbox) {
        let used = outbox.bytes().saturating_sub(STEP).min(self.bytes);
        self.budget.0.fetch_add(std::mem::replace(&mut self.bytes, used) - used, Ordering::Relaxed);
        outbox.set_limit(STEP + used);
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.budget.0.fetch_add(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use netchan_proto::{AsRecord, ProducerId};

    use super::super::SendQueue;
    use super::*;

    #[test]
    fn queues_stay_within_their_budget_and_return_it() {
        let budget = MemoryBudget::new(1 << 20);
        let queues =
            [(); 20].map(|()| SendQueue::new("a".parse().unwrap(), ProducerId([1; 16]), Some(0), 8 << 20));
        queues.iter().for_each(|queue| queue.share(budget.clone()));
        let fill = |queue: &SendQueue| {
            1024 * std::iter::from_fn(|| queue.push(&vec![0; 1016].as_record(), None).ok()).count()
        };
        let filled = queues.each_ref().map(fill);
        assert!(filled[0] > 512 << 10 && filled[19] > STEP / 2, "{filled:?}");
        assert!(filled.iter().sum::<usize>() <= (1 << 20) + 20 * STEP);
        queues[0].release(filled[0], 0);
        assert!(fill(&queues[19]) > 2 * STEP);
        drop(queues);
        assert_eq!(budget.0.load(Ordering::Relaxed), 1 << 20);
    }
}
