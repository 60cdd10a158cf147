//! What a log of many closed segments costs: opening it and finding a time in it take what one segment takes, however many there
//! are. (How long it takes is measured by `examples/many_segments.rs`.)

use std::sync::Arc;

use crate::rig::*;
use netchan_proto::{Durability, Offset, Start};
use netchan_store::disk::SimDisk;
use netchan_store::{Log, LogOptions, Store};

/// A log of so many segments of one record each, and the disk that it was opened from; with what opening it took.
fn opened(segments: u64) -> (Arc<HookedDisk>, Store, Log, (u64, u64)) {
    let disk = SimDisk::new(1);
    let store = open(&disk);
    let kept = LogOptions { segment_bytes: 8 << 10, ..small(Durability::Os) };
    let log = store.create_or_open(&name("a"), &kept).unwrap();
    for n in 0..segments {
        append(&log, &format!("{n} {}", "x".repeat(4000)));
        commit(&store);
    }
    assert_eq!(log.info().segments, segments);
    store.close();
    drop((log, store));
    let counting = Arc::new(HookedDisk::new(disk));
    let store = Store::open(counting.clone(), options(&HandClock::default())).unwrap();
    counting.take_counts();
    let log = store.open_existing(&name("a")).unwrap().unwrap();
    let took = counting.take_counts();
    (counting, store, log, took)
}

#[test]
fn opening_reads_the_newest_segment_and_nothing_of_closed_ones() {
    let (_, _, _, few) = opened(3);
    let (_, _, log, many) = opened(300);
    assert_eq!(log.durable(), Offset(300));
    assert_eq!(few, many, "files opened, bytes read");
}

#[test]
fn a_time_is_found_in_as_many_steps_as_the_number_of_segments_has_digits() {
    let records = {
        let (_, _store, log, _) = opened(300);
        read_from(&log, Offset(0), 1 << 20).0
    };
    // The same once more, of which nothing has been read.
    let (disk, _store, log, _) = opened(300);
    for at in [0_usize, 1, 77, 150, 298, 299] {
        disk.take_counts();
        let found = log.resolve(&Start::Time(records[at].timestamp)).unwrap();
        assert_eq!(found.start, records[at].offset);
        let (opens, bytes) = disk.take_counts();
        // 9 heads of 4 KiB, and one segment, which it may have to read from its start.
        assert!(opens <= 11 && bytes <= 11 * 4096 + 2 * 8192, "{opens} files, {bytes} bytes");
        assert_eq!(log.resolve(&Start::Time(records[at].timestamp)).unwrap(), found);
        let (opens, bytes) = disk.take_counts();
        assert!(opens <= 1 && bytes <= 2 * 8192, "again: {opens} files, {bytes} bytes");
    }
}

#[test]
fn what_there_is_to_say_of_a_log_is_said_without_opening_its_closed_segments() {
    let (disk, store, log, _) = opened(300);
    let info = log.info();
    assert_eq!((info.segments, info.next), (300, Offset(300)));
    let (opens, bytes) = disk.take_counts();
    assert!(opens <= 1 && bytes <= 4096 + 8192, "{opens} files, {bytes} bytes");
    store.close();
    // Nor of one that is not open.
    let store = Store::open(disk.clone(), options(&HandClock::default())).unwrap();
    disk.take_counts();
    assert_eq!(store.list(None, "", 10).unwrap(), [info]);
    let (opens, bytes) = disk.take_counts();
    assert!(opens <= 4 && bytes <= 4 * (4096 + 8192), "{opens} files, {bytes} bytes");
}
