//! The committer starts as many threads as there is work for, up to the number that was asked for, and ends them afterwards.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::{Durability, Offset};
use netchan_store::disk::{Disk, SimDisk};
use netchan_store::{Commit, Store, StoreOptions};

use crate::alone;
use crate::rig::{HookedDisk, append, durable, name, small};

#[cfg(target_os = "linux")]
fn threads() -> usize {
    let tasks = std::fs::read_dir("/proc/self/task").unwrap();
    let names = tasks.filter_map(|task| std::fs::read_to_string(task.unwrap().path().join("comm")).ok());
    names.filter(|name| name.starts_with("netchan-commit")).count()
}

#[test]
fn while_one_sync_hangs_another_log_is_committed_by_another_thread_and_there_are_no_more_than_were_asked_for()
{
    let _alone = alone();
    let disk = Arc::new(HookedDisk::new(SimDisk::new(1)));
    let options = StoreOptions {
        commit: Commit::Threads(NonZeroUsize::new(2).unwrap()),
        min_free_percent: 0,
        // No sync but those that are waited for here.
        idle_after: Duration::from_secs(3600),
        ..StoreOptions::default()
    };
    let store = Store::open(Arc::clone(&disk) as Arc<dyn Disk>, options).unwrap();
    let [a, b, c, d] =
        ["a", "b", "c", "d"].map(|it| store.create_or_open(&name(it), &small(Durability::Sync)).unwrap());
    // The first thread has waited for work before.
    append(&a, "x");
    durable(&a, Offset(1));
    // It takes the next log while yet another one waits: that is for a second thread.
    let (at_a, go_a) = disk.hang_next_sync();
    append(&a, "x");
    at_a.recv().unwrap();
    append(&b, "x");
    append(&c, "x");
    let (at_b, go_b) = disk.hang_next_sync();
    drop(go_a);
    at_b.recv().unwrap();
    // The second thread may have got to the disk first: then it is the other log that hangs.
    let (b, c) = loop {
        match (b.durable(), c.durable()) {
            (Offset(0), Offset(1)) => break (b, c),
            (Offset(1), Offset(0)) => break (c, b),
            _ => std::thread::yield_now(),
        }
    };
    // The second has time while the first hangs.
    append(&a, "x");
    durable(&a, Offset(3));
    // Both hang, and two logs wait: there is no third.
    let (at_c, go_c) = disk.hang_next_sync();
    append(&c, "x");
    at_c.recv().unwrap();
    append(&a, "x");
    append(&d, "x");
    drop(go_b);
    durable(&a, Offset(4));
    durable(&d, Offset(1));
    assert_eq!((b.durable(), c.durable()), (Offset(1), Offset(1)));
    #[cfg(target_os = "linux")]
    assert_eq!(threads(), 2);
    drop(go_c);
    durable(&c, Offset(2));
    store.close();
}

#[cfg(target_os = "linux")]
#[test]
fn threads_without_work_end_and_are_started_again() {
    let _alone = alone();
    let slow =
        HookedDisk::new(SimDisk::new(1)).before_each_sync(|_| std::thread::sleep(Duration::from_millis(5)));
    let options = StoreOptions {
        commit: Commit::Threads(NonZeroUsize::new(6).unwrap()),
        min_free_percent: 0,
        idle_after: Duration::from_millis(500),
        ..StoreOptions::default()
    };
    let disk = Arc::new(slow);
    let store = Store::open(Arc::clone(&disk) as Arc<dyn Disk>, options).unwrap();
    store.disable_journal();
    let create = |index| store.create_or_open(&name(&format!("c{index}")), &small(Durability::Sync)).unwrap();
    let logs: Vec<_> = (0..12).map(create).collect();
    for _ in 0..2 {
        while threads() < 6 {
            logs.iter().for_each(|log| _ = append(log, "x"));
            logs.iter().for_each(|log| durable(log, log.queued()));
        }
        // The threads that stay still sweep.
        while threads() > 2 || disk.disk.open_files() > 0 {
            std::thread::sleep(Duration::from_millis(10));
        }
        assert_eq!(threads(), 2);
    }
    store.close();
}
