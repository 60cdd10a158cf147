//! Counts what the logs of a store do while it is open. A log adds to the counters once per group or sync, not per record.

use std::sync::atomic::{AtomicU64, Ordering};

use netchan_proto::wire::Counter;

use crate::clock::Clock;

/// The first bucket of sync times, in nanoseconds. Each further one is twice as long.
const FIRST_BUCKET: u64 = 64_000;
/// The number of buckets. Longer syncs are in none.
const BUCKETS: usize = 15;

#[derive(Debug, Default)]
pub(crate) struct Counters {
    records: AtomicU64,
    bytes: AtomicU64,
    writes: AtomicU64,
    syncs: AtomicU64,
    sync_nanos: AtomicU64,
    sync_buckets: [AtomicU64; BUCKETS],
    failed_logs: AtomicU64,
    rounds: AtomicU64,
    checkpoints: AtomicU64,
}

impl Counters {
    /// Counts a group of batches that was written.
    pub(crate) fn wrote(&self, records: u64, bytes: u64) {
        add(&self.records, records);
        add(&self.bytes, bytes);
        add(&self.writes, 1);
    }

    /// Runs `sync`, and counts it with its duration.
    pub(crate) fn time_sync<E>(
        &self,
        clock: &dyn Clock,
        sync: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        let before = clock.now();
        sync()?;
        let nanos = u64::try_from(clock.now().since(before).as_nanos()).unwrap_or(u64::MAX);
        add(&self.syncs, 1);
        add(&self.sync_nanos, nanos);
        if let Some(bucket) = self.sync_buckets.get(bucket_of(nanos)) {
            add(bucket, 1);
        }
        Ok(())
    }

    /// Counts a log that has failed.
    pub(crate) fn log_failed(&self) {
        add(&self.failed_logs, 1);
    }

    pub(crate) fn round_done(&self) {
        add(&self.rounds, 1);
    }

    pub(crate) fn checkpoint_done(&self) {
        add(&self.checkpoints, 1);
    }

    /// Appends all counters with their values.
    pub(crate) fn report(&self, counters: &mut Vec<(Counter, u64)>) {
        counters.extend([
            (Counter::RECORDS_APPENDED, get(&self.records)),
            (Counter::BYTES_APPENDED, get(&self.bytes)),
            (Counter::WRITES, get(&self.writes)),
            (Counter::SYNC_TIME, get(&self.sync_nanos)),
            (Counter::LOGS_FAILED, get(&self.failed_logs)),
            (Counter::JOURNAL_ROUNDS, get(&self.rounds)),
            (Counter::JOURNAL_CHECKPOINTS, get(&self.checkpoints)),
        ]);
        // Read the buckets before the total, so that their sum never exceeds it.
        let mut sum = 0;
        for ((counter, _), bucket) in Counter::sync_steps().zip(&self.sync_buckets) {
            sum += get(bucket);
            counters.push((counter, sum));
        }
        counters.push((Counter::SYNCS, get(&self.syncs).max(sum)));
    }
}

/// The first bucket that includes `nanos`; `BUCKETS` or more if there is none.
fn bucket_of(nanos: u64) -> usize {
    nanos.div_ceil(FIRST_BUCKET).max(1).next_power_of_two().trailing_zeros() as usize
}

fn add(count: &AtomicU64, more: u64) {
    count.fetch_add(more, Ordering::Relaxed);
}

fn get(count: &AtomicU64) -> u64 {
    count.load(Ordering::Relaxed)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use netchan_proto::{AsRecord, ChannelName, Timestamp};

    use super::*;
    use crate::disk::SimDisk;
    use crate::{Commit, LogOptions, Store, StoreOptions};

    #[test]
    fn sizes_of_channels_are_reported_without_opening_their_logs() {
        let disk = SimDisk::new(1);
        let open = || {
            let options = StoreOptions { commit: Commit::Manual, ..StoreOptions::default() };
            Store::open(Arc::new(disk.clone()), options).unwrap()
        };
        let sizes = |store: &Store| {
            let counters = store.counters();
            [Counter::CHANNELS, Counter::LOGS_OPEN, Counter::BYTES_ON_DISK]
                .map(|counter| counters.iter().find(|(known, _)| *known == counter).unwrap().1)
        };
        let store = open();
        let options = LogOptions { segment_bytes: 64 << 10, ..LogOptions::default() };
        for name in ["a", "b"] {
            let log = store.create_or_open(&ChannelName::new(name).unwrap(), &options).unwrap();
            for _ in 0..5 {
                log.append(&vec![7; 30_000][..].as_record()).unwrap();
                store.run_commits(Timestamp(0));
            }
        }
        let bytes = store.list(None, "", 9).unwrap().iter().map(|info| info.bytes).sum();
        assert_eq!(sizes(&store), [2, 2, bytes]);
        store.close();
        drop(store);
        let store = open();
        assert_eq!(sizes(&store), [2, 0, bytes]);
        store.open_existing(&ChannelName::new("a").unwrap()).unwrap();
        assert_eq!(sizes(&store), [2, 1, bytes]);
        store.delete(&ChannelName::new("b").unwrap()).unwrap();
        assert_eq!(sizes(&store), [1, 1, bytes / 2]);
    }

    #[test]
    fn each_duration_is_in_the_first_bucket_that_includes_it() {
        let buckets: Vec<u64> = Counter::sync_steps().map(|(_, nanos)| nanos).collect();
        assert_eq!(buckets.len(), BUCKETS);
        for nanos in [0, 1, 63_999, 64_000, 64_001, 128_000, 128_001, 5_000_000, 1_048_576_000] {
            let index = bucket_of(nanos);
            assert!(
                nanos <= buckets[index] && (index == 0 || nanos > buckets[index - 1]),
                "{nanos} in {index}"
            );
        }
        assert!(bucket_of(1_048_576_001) == BUCKETS && bucket_of(u64::MAX / 2) > BUCKETS);
    }
}
