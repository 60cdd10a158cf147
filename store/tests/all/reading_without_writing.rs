//! Reading on a disk that takes no byte: one that is full to the last, and one that is read-only.

use std::sync::Arc;
use std::time::Duration;

use crate::rig::sim_disk;
use crate::rig::*;
use netchan_proto::{AsRecord, Durability, Offset, Timestamp};
use netchan_store::disk::{Disk, Fault, SimDisk};
use netchan_store::{AppendError, LogError, LogOptions, Retention, Store, StoreError};

fn numbered(count: u64) -> Vec<String> {
    (0..count).map(|number| format!("record {number}")).collect()
}

/// A disk with a channel whose process was killed, or has closed its store.
fn used(sent: &[String], durability: Durability, is_closed: bool) -> SimDisk {
    let disk = sim_disk(1);
    let store = open(&disk);
    let log = store.create_or_open(&name("a"), &small(durability)).unwrap();
    for text in sent {
        append(&log, text);
        commit(&store);
    }
    match is_closed {
        true => store.close(),
        false => disk.kill(),
    }
    disk
}

// NC-DSK-045
#[test]
fn a_full_disk_can_be_read_and_emptied() {
    let sent = numbered(300);
    for (durability, is_closed) in
        [(Durability::Sync, true), (Durability::Sync, false), (Durability::Os, true), (Durability::Os, false)]
    {
        let disk = used(&sent, durability, is_closed);
        disk.set_full(true);
        let store = open(&disk);
        assert_eq!(store.list(None, "", 9).unwrap().len(), 1);
        let log = store.open_existing(&name("a")).unwrap().unwrap();
        assert_eq!(texts(&log), sent);
        // A channel that is deleted on it is gone, also for the next process.
        let fork = disk.fork(2);
        let other = open(&fork);
        other.delete(&name("a")).unwrap();
        assert!(!other.contains(&name("a")));
        fork.kill();
        assert!(!open(&fork).contains(&name("a")));
        // Once there is space, it goes on by itself.
        append(&log, "waits");
        commit(&store);
        assert!(log.poisoned().is_none() && log.shortage().is_some());
        disk.set_full(false);
        assert_eq!(log.sync().unwrap(), Offset(301));
        assert_eq!(append(&log, "and on"), Offset(301));
        log.sync().unwrap();
        disk.crash();
        assert_eq!(texts(&open(&disk).open_existing(&name("a")).unwrap().unwrap()).len(), 302);
    }
}

// NC-DSK-045
#[test]
fn records_of_a_failed_sync_count_as_durable_only_once_they_are_on_disk() {
    let kept = |disk: &SimDisk| {
        let disk = disk.fork(3);
        disk.lose_all();
        texts(&open(&disk).open_existing(&name("a")).unwrap().unwrap()).len()
    };
    for durability in [Durability::Sync, Durability::Os] {
        let disk = sim_disk(1);
        let store = open(&disk);
        let log = store.create_or_open(&name("a"), &small(durability)).unwrap();
        append(&log, "0");
        append(&log, "1");
        log.sync().unwrap();
        append(&log, "2");
        disk.fail_sync(1);
        assert!(matches!(log.sync(), Err(LogError::Poisoned { .. })));
        // The system has reported the error, and takes the record for written.
        disk.set_full(true);
        let log = store.open_existing(&name("a")).unwrap().unwrap();
        assert_eq!((texts(&log).len(), log.durable(), kept(&disk)), (3, Offset(2), 2));
        assert!(matches!(log.sync(), Err(LogError::Stalled { .. })));
        assert!(matches!(log.seal(), Err(LogError::Stalled { .. })));
        store.close();
        let store = open(&disk);
        let log = store.open_existing(&name("a")).unwrap().unwrap();
        assert_eq!((texts(&log).len(), log.durable()), (3, Offset(2)), "closing proves nothing");
        // It is written again by itself once there is space.
        disk.set_full(false);
        commit(&store);
        assert_eq!((log.durable(), kept(&disk)), (Offset(3), 3));
    }
}

// NC-DSK-045
#[test]
fn a_seal_counts_as_durable_only_once_it_is_on_disk() {
    let disk = sim_disk(1);
    let store = open(&disk);
    let log = store.create_or_open(&name("a"), &small(Durability::Sync)).unwrap();
    append(&log, "0");
    log.sync().unwrap();
    disk.fail_sync(1);
    assert!(log.seal().is_err());
    disk.set_full(true);
    let log = store.open_existing(&name("a")).unwrap().unwrap();
    assert!(matches!(log.seal(), Err(LogError::Stalled { .. })));
    disk.set_full(false);
    assert_eq!(log.seal().unwrap(), Offset(1));
    disk.lose_all();
    assert!(open(&disk).open_existing(&name("a")).unwrap().unwrap().is_sealed());
}

// NC-DSK-045
#[test]
fn bytes_that_have_changed_since_they_were_checked_are_not_written_again() {
    let sent = numbered(3);
    let disk = used(&sent, Durability::Sync, false);
    disk.set_full(true);
    let store = open(&disk);
    let log = store.open_existing(&name("a")).unwrap().unwrap();
    assert_eq!((log.durable(), log.visible()), (Offset(2), Offset(3)));
    // The system drops pages that it takes for written, and reads what is on disk.
    let path = segment(&log, 0);
    let mut bytes = disk.contents(&path).unwrap();
    let last = bytes.iter().rposition(|&byte| byte != 0).unwrap();
    bytes[last - 4..=last].fill(0);
    disk.overwrite(&path, bytes);
    disk.set_full(false);
    assert!(matches!(log.sync(), Err(LogError::Poisoned { .. })));
    assert_eq!(log.durable(), Offset(2));
    assert_eq!(texts(&store.open_existing(&name("a")).unwrap().unwrap()), sent[..2]);
}

// NC-DSK-045
#[test]
fn a_torn_tail_is_set_aside_once_however_often_the_rest_of_the_recovery_fails() {
    let disk = used(&numbered(3), Durability::Sync, false);
    let log = open(&disk).open_existing(&name("a")).unwrap().unwrap();
    let path = segment(&log, 0);
    disk.kill();
    let mut bytes = disk.contents(&path).unwrap();
    let last = bytes.iter().rposition(|&byte| byte != 0).unwrap();
    bytes.resize(bytes.len().max(last + 40), 0);
    bytes[last + 8..last + 40].fill(7);
    disk.overwrite(&path, bytes);
    disk.set_full(true);
    let store = open(&disk);
    let log = store.open_existing(&name("a")).unwrap().unwrap();
    for _ in 0..30 {
        // There is space for the copy, and for nothing else.
        disk.set_full(false);
        disk.fail_at(7, Fault::NoSpace);
        commit(&store);
        disk.set_full(true);
        commit(&store);
    }
    let dir = path.rsplit_once('/').unwrap().0;
    let copies = disk.list(dir).unwrap().iter().filter(|name| name.ends_with(".bad")).count();
    assert_eq!(copies, 1);
    drop(log);
}

// NC-DSK-007
#[test]
fn a_read_only_disk_can_be_read_up_to_damage() {
    let sent = numbered(20);
    let disk = used(&sent, Durability::Sync, true);
    let store = open(&disk);
    let path = segment(&store.open_existing(&name("a")).unwrap().unwrap(), 0);
    let partitions = LogOptions { partitions: std::num::NonZeroU16::new(2), ..small(Durability::Sync) };
    let part = store.open_partition(&name("p@1"), &partitions).unwrap();
    let meta = format!("channels/{}/meta", part.id());
    store.close();
    let mut bytes = disk.contents(&path).unwrap();
    let last = bytes.iter().rposition(|&byte| byte != 0).unwrap();
    bytes[last - 4..=last].fill(0);
    disk.overwrite(&path, bytes);
    disk.overwrite(&meta, vec![1, 2, 3]);
    disk.set_read_only(true);
    let store = open(&disk);
    assert_eq!(texts(&store.open_existing(&name("a")).unwrap().unwrap()), sent[..19]);
    assert!(store.open_existing(&name("p@1")).unwrap().is_some());
}

// NC-DSK-007
#[test]
fn a_read_only_disk_can_be_read_and_nothing_else() {
    let sent = numbered(300);
    let disk = used(&sent, Durability::Sync, true);
    let clock = HandClock::default();
    let store = Store::open(Arc::new(disk.clone()), options(&clock)).unwrap();
    let retention = Retention { max_age: Some(Duration::from_secs(60)), ..Retention::default() };
    let log = store.create_or_open(&name("a"), &LogOptions { retention, ..small(Durability::Sync) }).unwrap();
    let id = log.id();
    store.close();
    disk.set_read_only(true);
    clock.set(1 << 60); // long after all records should have gone
    let store = Store::open(Arc::new(disk.clone()), options(&clock)).unwrap();
    assert_eq!(store.list(None, "", 9).unwrap()[0].next, Offset(300));
    let log = store.open_existing(&name("a")).unwrap().unwrap();
    store.run_commits(Timestamp(1 << 61));
    assert_eq!(texts(&log), sent);
    assert_eq!(log.sync().unwrap(), Offset(300));
    let is_refused = |done: Result<(), StoreError>| {
        let error = done.unwrap_err().to_string();
        assert!(error.contains("read-only") || error.contains("Read-only"), "{error}");
    };
    is_refused(log.truncate_before(Offset(7)).map(drop));
    is_refused(log.set_retention(Retention::default()));
    is_refused(store.delete(&name("a")));
    is_refused(store.create_or_open(&name("a"), &small(Durability::Sync)).map(drop));
    is_refused(store.create_or_open(&name("b"), &small(Durability::Sync)).map(drop));
    is_refused(store.state().put(b"key", b"value"));
    let refused = "x".as_record();
    assert!(matches!(log.append(&refused), Err(AppendError::Stalled { .. })));
    store.close();
    disk.set_read_only(false);
    assert_eq!(open(&disk).open_existing(&name("a")).unwrap().unwrap().id(), id);
}

also_under_windows_rules!(
    a_full_disk_can_be_read_and_emptied,
    a_read_only_disk_can_be_read_up_to_damage,
    a_read_only_disk_can_be_read_and_nothing_else,
);
