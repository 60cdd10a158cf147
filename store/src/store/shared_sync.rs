//! Lets threads that need the same sync share one.

use std::sync::PoisonError;

use crate::StoreError;
use crate::sync::{Condvar, Mutex, locked};

#[derive(Default)]
pub(crate) struct SharedSync {
    rounds: Mutex<Rounds>,
    done: Condvar,
}

#[derive(Default)]
struct Rounds {
    begun: u64,
    done: u64,
    /// The last round that has failed.
    failed: Option<(u64, StoreError)>,
}

impl SharedSync {
    /// Waits for a sync that begins after this call, and runs `sync` if no other thread does. Fails if any has failed meanwhile, because
    /// a later one need not write what that has lost.
    pub(super) fn run(&self, sync: impl Fn() -> Result<(), StoreError>) -> Result<(), StoreError> {
        let mut rounds = locked(&self.rounds);
        let (past, needed) = (rounds.done, rounds.begun + 1);
        while rounds.done < needed {
            if rounds.done < rounds.begun {
                rounds = self.done.wait(rounds).unwrap_or_else(PoisonError::into_inner);
                continue;
            }
            rounds.begun = needed;
            drop(rounds);
            let synced = sync();
            rounds = locked(&self.rounds);
            rounds.done = needed;
            if let Err(error) = synced {
                rounds.failed = Some((needed, error));
            }
            self.done.notify_all();
        }
        rounds
            .failed
            .as_ref()
            .filter(|(round, _)| *round > past)
            .map_or(Ok(()), |(_, error)| Err(error.clone()))
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
    use std::time::Duration;

    use super::*;

    #[test]
    fn threads_share_syncs_and_each_is_covered_by_a_later_one() {
        let (shared, written, durable) = (SharedSync::default(), AtomicU64::new(0), AtomicU64::new(0));
        let sync = || {
            let covered = written.load(SeqCst);
            std::thread::sleep(Duration::from_millis(5));
            durable.store(covered, SeqCst);
            Ok(())
        };
        let write = |_| {
            let own = written.fetch_add(1, SeqCst) + 1;
            shared.run(sync).unwrap();
            assert!(durable.load(SeqCst) >= own);
        };
        assert!(shared.run(|| Err(StoreError::Closed)).is_err());
        std::thread::scope(|scope| (0..16).for_each(|_| drop(scope.spawn(|| (0..20).for_each(write)))));
        assert!(locked(&shared.rounds).done < 16 * 20);
    }
}
