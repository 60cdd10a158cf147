//! Reads or syncs the files of many channels with several threads, since each of those calls may wait for the disk.

use std::panic::resume_unwind;
use std::thread::{Builder, scope};

use crate::Commit;

/// Fewer items are not worth a thread.
const MIN_SHARE: usize = 64;
/// Each has a file open.
const MAX_THREADS: usize = 8;

/// Maps the items in order. A store without threads of its own starts none for this either.
pub(crate) fn map<T: Sync, U: Send>(commit: Commit, items: &[T], read: impl Fn(&T) -> U + Sync) -> Vec<U> {
    let read_all = |share: &[T]| share.iter().map(&read).collect::<Vec<U>>();
    if commit == Commit::Manual || items.len() <= MIN_SHARE {
        return read_all(items);
    }
    scope(|scope| {
        let shares = items.chunks(items.len().div_ceil(MAX_THREADS).max(MIN_SHARE));
        let threads: Vec<_> = shares
            .map(|share| (share, Builder::new().spawn_scoped(scope, move || read_all(share))))
            .collect();
        let results = threads.into_iter().flat_map(|(share, thread)| match thread {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            Err(_) => read_all(share),
        });
        results.collect()
    })
}
