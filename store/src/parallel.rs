//! Reads or syncs the files of many channels with several threads, since each of those calls may wait for the disk.
//!
//! A store without threads of its own starts none for this either. Each thread has a file open.

use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{Builder, scope};

use crate::{Commit, StoreOptions};

/// Fewer reads are not worth a thread.
const MIN_SHARE: usize = 64;
const FEW_THREADS: usize = 8;

/// The threads for so many small reads, or for syncs that nobody waits for.
pub(crate) fn few_threads(commit: Commit, items: usize) -> usize {
    match commit {
        Commit::Manual => 1,
        Commit::Threads(_) => items.div_ceil(MIN_SHARE).min(FEW_THREADS),
    }
}

/// The threads for so many syncs that somebody waits for, as at a start or a stop. A disk does many of them in the time of one.
pub(crate) fn many_threads(options: &StoreOptions, items: usize) -> usize {
    match options.commit {
        Commit::Manual => 1,
        Commit::Threads(threads) => {
            threads.get().saturating_mul(2).min(options.max_open_files / 4).min(items / 2)
        }
    }
}

/// Maps the items, and returns the results in their order. The caller's thread is one of the `threads`.
pub(crate) fn map<T: Sync, U: Send>(threads: usize, items: &[T], work: impl Fn(&T) -> U + Sync) -> Vec<U> {
    if threads <= 1 {
        return items.iter().map(work).collect();
    }
    let next = AtomicUsize::new(0);
    let take_turns = || {
        let turn = || {
            let index = next.fetch_add(1, Ordering::Relaxed);
            items.get(index).map(|item| (index, work(item)))
        };
        std::iter::from_fn(turn).collect::<Vec<_>>()
    };
    let mut results = scope(|scope| {
        // The others do the share of a thread that cannot be started.
        let started: Vec<_> =
            (1..threads).flat_map(|_| Builder::new().spawn_scoped(scope, take_turns)).collect();
        let mut results = take_turns();
        for thread in started {
            results.extend(thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
        }
        results
    });
    results.sort_unstable_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}
