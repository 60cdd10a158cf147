//! Options of a store, and the limits of a segment's size.

use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::Timestamp;

use crate::clock::{Clock, SystemClock, nanos};

/// Which threads write and sync appended records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Commit {
    /// A pool of up to this many threads, which grows while more logs wait than threads are free, and shrinks afterwards. One thread at a time commits a
    /// log; several threads overlap the syncs of several logs. Commits without a sync use one thread for two processors at most.
    Threads(NonZeroUsize),
    /// None: [`Store::run_commits`](crate::Store::run_commits) or [`Store::poll_commits`](crate::Store::poll_commits) does it in the
    /// caller's thread. For simulation, and for nodes in memory.
    Manual,
}

/// The highest default of `max_open_files`: an open file costs about 10 KiB of kernel memory.
const MAX_DEFAULT_FILES: usize = 4096;

const DEFAULT_FREE_PERCENT: u8 = 5;
/// On a large volume the default share is far more than the store and the system need.
const ENOUGH_FREE: u64 = 1 << 30;

/// Options for opening a store.
#[derive(Clone)]
pub struct StoreOptions {
    /// Which threads commit. Default: up to 16, because they wait for the disk and not for a processor.
    pub commit: Commit,
    /// While less than this share of the volume is free, in percent, [`Retention::when_full`](crate::Retention::when_full) decides
    /// what happens to appends. Default 5; 0 disables the check. Up to 5, a free GiB is always enough.
    pub min_free_percent: u8,
    /// Bytes that a log queues before appends fail with [`AppendError::Full`](crate::AppendError::Full). Default 8 MiB.
    /// While twice as many wait in the full batches of all logs, a log takes records only until it has queued 64 KiB.
    pub max_queued: usize,
    /// The most bytes of newest batches that one log keeps in memory for readers. Default 4 MiB.
    pub tail_cache: usize,
    /// The most bytes of newest batches that all logs together keep in memory. Default 16 MiB.
    pub tail_budget: usize,
    /// The most files that stay open, beside those in use at the moment. A log whose file was closed opens it again for the next
    /// read or write. Default: half of what the process may open (`RLIMIT_NOFILE`), but at most 4096.
    pub max_open_files: usize,
    /// How long an unused log keeps its open files and memory. It may take up to twice as long. A small log without handles
    /// is then closed, and opens again when it is asked for. Default 10 s.
    pub idle_after: Duration,
    /// The clock. Default: the system's.
    pub clock: Arc<dyn Clock>,
    /// The seed of the identities of the node and of new logs, for simulations that must repeat. `None` (the default) uses the
    /// operating system's randomness.
    pub seed: Option<u64>,
}

impl StoreOptions {
    /// The bytes that must stay free on a volume of `total` bytes, by [`min_free_percent`](Self::min_free_percent).
    #[must_use]
    pub fn min_free(&self, total: u64) -> u64 {
        let share = (total / 100).saturating_mul(self.min_free_percent.into());
        if self.min_free_percent <= DEFAULT_FREE_PERCENT { share.min(ENOUGH_FREE) } else { share }
    }

    /// The time until the next look at whether a log is idle. It is cut short by up to a tenth, so that the looks at many logs fall
    /// together. Those that are closed then share the sync of their notes in the state log.
    pub(crate) fn until_idle_look(&self, now: Timestamp) -> Duration {
        let early = now.0.checked_rem_euclid(nanos(self.idle_after / 10)).unwrap_or(0);
        self.idle_after.saturating_sub(Duration::from_nanos(early.unsigned_abs()))
    }
}

impl Default for StoreOptions {
    fn default() -> StoreOptions {
        StoreOptions {
            commit: Commit::Threads(NonZeroUsize::new(16).unwrap_or(NonZeroUsize::MIN)),
            min_free_percent: DEFAULT_FREE_PERCENT,
            max_queued: 8 << 20,
            tail_cache: 4 << 20,
            tail_budget: 16 << 20,
            max_open_files: default_open_files(),
            idle_after: Duration::from_secs(10),
            clock: Arc::new(SystemClock),
            seed: None,
        }
    }
}

impl fmt::Debug for StoreOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreOptions")
            .field("commit", &self.commit)
            .field("min_free_percent", &self.min_free_percent)
            .field("max_queued", &self.max_queued)
            .field("tail_cache", &self.tail_cache)
            .field("tail_budget", &self.tail_budget)
            .field("max_open_files", &self.max_open_files)
            .field("idle_after", &self.idle_after)
            .field("seed", &self.seed)
            .finish_non_exhaustive()
    }
}

/// Half of the files that this process may open. The rest is for connections and other uses.
fn default_open_files() -> usize {
    crate::os::max_open_files()
        .and_then(|limit| usize::try_from(limit / 2).ok())
        .map_or(MAX_DEFAULT_FILES, |half| half.min(MAX_DEFAULT_FILES))
}

/// The smallest segment: 8 KiB.
pub const MIN_SEGMENT_BYTES: u64 = 8 << 10;
/// The largest segment: 1 GiB.
pub const MAX_SEGMENT_BYTES: u64 = 1 << 30;
