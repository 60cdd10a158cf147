//! The committer's threads sleep while there is nothing to write, and take a log from the queue once for all that is in it.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use netchan_proto::wire::Counter;
use netchan_proto::{Durability, Offset};
use netchan_store::LogOptions;
use netchan_store::disk::{Disk, SimDisk};
use netchan_store::{Commit, Store, StoreOptions};

use crate::rig::{self, HandClock, HookedDisk, append, durable, name, small};

#[test]
fn a_thread_that_has_nothing_to_do_sleeps_until_it_has() {
    let clock = HandClock::default();
    let options = StoreOptions {
        commit: Commit::Threads(NonZeroUsize::MIN),
        // A log that is opened rests in an hour: there is something to wait for.
        idle_after: Duration::from_secs(3600),
        ..rig::options(&clock)
    };
    let store = Store::open(Arc::new(SimDisk::new(1)), options).unwrap();
    let log = store.create_or_open(&name("a"), &small(Durability::Sync)).unwrap();
    append(&log, "x");
    durable(&log, Offset(1));
    // Each look at the queue is one at the clock, which goes on by a microsecond. That none comes is no event to wait for.
    let before = clock.0.load(Ordering::Relaxed);
    std::thread::sleep(Duration::from_millis(50));
    let looks = (clock.0.load(Ordering::Relaxed) - before) / 1000;
    assert!(looks < 10, "{looks}");
    append(&log, "y");
    durable(&log, Offset(2));
    store.close();
}

#[test]
fn however_much_is_appended_to_a_log_it_waits_for_a_thread_once() {
    let (disk, clock) = (Arc::new(HookedDisk::new(SimDisk::new(1))), HandClock::default());
    let options = StoreOptions { commit: Commit::Threads(NonZeroUsize::MIN), ..rig::options(&clock) };
    let store = Store::open(Arc::clone(&disk) as Arc<dyn Disk>, options).unwrap();
    let [a, b] = ["a", "b"].map(|it| store.create_or_open(&name(it), &small(Durability::Sync)).unwrap());
    append(&b, "x");
    durable(&b, Offset(1));
    // The one thread there is hangs in a sync of the other log.
    let (there, go) = disk.hang_next_sync();
    append(&a, "x");
    there.recv().unwrap();
    for _ in 0..1000 {
        append(&b, "x");
    }
    // Whatever is taken from the queue is taken at a time, and the clock goes on by a microsecond each time it is read.
    let before = clock.0.load(Ordering::Relaxed);
    drop(go);
    durable(&b, Offset(1001));
    store.close();
    let looks = (clock.0.load(Ordering::Relaxed) - before) / 1000;
    assert!(looks < 100, "{looks}");
}

#[test]
#[ignore = "slow"]
fn a_sync_that_hangs_shows_in_the_counters_until_it_returns() {
    let disk = Arc::new(HookedDisk::new(SimDisk::new(1)));
    let store = Store::open(Arc::clone(&disk) as _, StoreOptions::default()).unwrap();
    let [stuck, other] =
        ["stuck", "other"].map(|it| store.create_or_open(&name(it), &LogOptions::default()).unwrap());
    let wait = || store.counters().into_iter().find(|(counter, _)| *counter == Counter::DISK_WAIT).unwrap().1;
    // The syncs of another channel go on, and must not hide it.
    let sync_other_until = |is_over: &dyn Fn() -> bool| {
        let began = std::time::Instant::now();
        while !is_over() {
            assert!(began.elapsed().as_secs() < 120);
            append(&other, "record");
            other.sync().unwrap();
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
    };
    let (has_begun, go) = disk.hang_next_sync();
    append(&stuck, "record");
    has_begun.recv().unwrap();
    sync_other_until(&|| store.disk_stall().is_some());
    assert!(wait() >= 5_000_000_000);
    drop(go);
    sync_other_until(&|| wait() == 0);
    durable(&stuck, netchan_proto::Offset(1));
}
