//! A large group goes to the disk in pieces, before its sync.

use std::io;
use std::sync::{Arc, mpsc};

use netchan_proto::Offset;
use netchan_store::disk::{Disk, SimDisk};
use netchan_store::{Log, LogOptions, Store};

use crate::rig::*;

/// A log with 2 MB in its queue.
fn queued() -> (Arc<HookedDisk>, Store, Log, Vec<String>) {
    let disk = Arc::new(HookedDisk::new(SimDisk::new(1)));
    let store = Store::open(Arc::clone(&disk) as Arc<dyn Disk>, options(&HandClock::default())).unwrap();
    let log = store.create_or_open(&name("a"), &LogOptions::default()).unwrap();
    let records: Vec<String> = (0..100).map(|number| format!("{number:020001}")).collect();
    for record in &records {
        append(&log, record);
    }
    (disk, store, log, records)
}

#[test]
fn pieces_are_visible_only_after_the_sync() {
    let (disk, store, log, records) = queued();
    let (seen, looks) = mpsc::channel();
    let (hooked, watched) = (Arc::clone(&disk), log.clone());
    disk.on_writeback(move || {
        hooked.on_sync(move || seen.send(watched.visible()).unwrap());
        Ok(())
    });
    commit(&store);
    assert_eq!(looks.try_recv(), Ok(Offset(0)));
    assert!(texts(&log) == records);
}

/// NC-DSK-036
#[test]
fn a_failed_writeback_poisons_the_log_like_a_failed_sync() {
    let (disk, store, log, records) = queued();
    disk.on_writeback(|| Err(io::ErrorKind::StorageFull.into()));
    commit(&store);
    assert!(log.poisoned().is_some());
    assert_eq!(log.durable(), Offset(0));
    let reopened = store.create_or_open(&name("a"), &LogOptions::default()).unwrap();
    assert!(records.starts_with(&texts(&reopened)));
}

/// NC-DSK-045
#[test]
fn a_record_that_follows_a_failed_sync_survives_a_power_cut() {
    // After the longer first record, zeros are written ahead, and fail too.
    for first in ["one".to_owned(), "1".repeat(70_000)] {
        let disk = SimDisk::new(1);
        let store = open(&disk);
        let log = store.create_or_open(&name("a"), &LogOptions::default()).unwrap();
        let (failed, last) = ("2".repeat(5000), "3".repeat(5000));
        append(&log, &first);
        log.sync().unwrap();
        append(&log, &failed);
        disk.fail_sync(1);
        log.sync().unwrap_err();
        disk.kill();

        let store = open(&disk);
        let log = store.open_existing(&name("a")).unwrap().unwrap();
        append(&log, &last);
        log.sync().unwrap();
        disk.lose_all();
        assert!(texts(&open(&disk).open_existing(&name("a")).unwrap().unwrap()) == [first, failed, last]);
    }
}
