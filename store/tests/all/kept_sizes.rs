//! How much a log keeps that was asked to keep little, with the segment size that nobody has set.

use std::sync::Arc;

use crate::rig::*;
use netchan_proto::{AsRecord, Durability, Offset, Partitions, Timestamp};
use netchan_store::disk::SimDisk;
use netchan_store::{AppendError, Log, LogOptions, Retention, Store, StoreError, StoreOptions, WhenFull};

const MIB: u64 = 1 << 20;

struct Scene {
    disk: SimDisk,
    clock: HandClock,
    store: Store,
    log: Log,
}

fn with(retention: Retention) -> Scene {
    let (disk, clock) = (SimDisk::new(1), HandClock::default());
    let store = Store::open(Arc::new(disk.clone()), options(&clock)).unwrap();
    let log = store.create_or_open(&name("a"), &LogOptions { retention, ..LogOptions::default() }).unwrap();
    Scene { disk, clock, store, log }
}

impl Scene {
    /// Lets two seconds go by.
    fn wait(&self) {
        for _ in 0..2 {
            let now = self.clock.0.load(std::sync::atomic::Ordering::Relaxed) + 1_000_000_000;
            self.clock.set(now);
            self.store.run_commits(Timestamp(now));
        }
    }

    /// Sends `count` records of `size` bytes, and commits them in groups of a few.
    fn send(&self, count: u64, size: usize) {
        for n in 0..count {
            self.log.append(&vec![7; size][..].as_record()).unwrap();
            if n % 8 == 7 {
                commit(&self.store);
            }
        }
        commit(&self.store);
    }

    fn records(&self) -> u64 {
        self.log.visible().0 - self.log.first().0
    }
}

// NC-DSK-082
#[test]
fn a_log_keeps_its_size_and_at_most_twice_that() {
    for max in [2 * MIB, 12 * MIB] {
        let scene = with(Retention { max_bytes: Some(max), ..Retention::default() });
        for sent in 0..40 {
            scene.send(64, 16 << 10);
            let bytes = scene.log.info().bytes;
            assert!(sent < max / MIB || (max..=2 * max).contains(&bytes), "{bytes} of {max}");
        }
    }
}

// NC-DSK-082
#[test]
fn a_log_keeps_its_records_and_at_most_twice_as_many() {
    let scene = with(Retention { max_records: Some(10), ..Retention::default() });
    scene.send(1000, 5);
    scene.wait();
    assert!((10..=20).contains(&scene.records()), "{}", scene.records());
    // A program that sends and ends has no time to wait.
    scene.send(1000, 5);
    scene.store.close();
    let store = open(&scene.disk);
    let log = store.open_existing(&name("a")).unwrap().unwrap();
    let (records, gaps) = read_from(&log, log.first(), 1 << 20);
    assert!((10..=20).contains(&records.len()) && gaps.is_empty(), "{}", records.len());
    // Large records take no more than a few MiB.
    let scene = Scene { store, log, ..scene };
    scene.send(2000, 16 << 10);
    scene.wait();
    assert!(scene.log.info().bytes < 2 * MIB, "{}", scene.log.info().bytes);
}

#[test]
fn a_limit_of_all_records_there_can_be_keeps_them_all() {
    let scene = with(Retention { max_records: Some(u64::MAX), ..Retention::default() });
    scene.send(20, 5);
    scene.wait();
    assert_eq!(scene.records(), 20);
}

// NC-DSK-083
#[test]
fn a_minimum_of_records_counts_more_than_the_maximum() {
    let scene = with(Retention { max_records: Some(10), keep_records: Some(100), ..Retention::default() });
    scene.send(1000, 5);
    scene.wait();
    assert!((100..=200).contains(&scene.records()), "{}", scene.records());
}

// NC-DSK-086
#[test]
fn a_log_whose_oldest_records_go_when_it_is_full_never_refuses_a_record() {
    let retention =
        Retention { ceiling: Some(8 * MIB), when_full: WhenFull::TrimOldest, ..Retention::default() };
    let scene = with(retention);
    for sent in 0..40 {
        scene.send(64, 16 << 10);
        let bytes = scene.log.info().bytes;
        assert!(sent < 8 || (6 * MIB..=8 * MIB).contains(&bytes), "{bytes}");
    }
    // A record that takes more than all others leave replaces them.
    for _ in 0..3 {
        scene.send(1, 6 << 20);
        assert!(scene.log.info().bytes <= 8 * MIB, "{}", scene.log.info().bytes);
    }
    scene.send(1000, 5);
}

/// The size after `option` in an error's text.
fn advised(text: &str, option: &str) -> Option<u64> {
    let (_, rest) = text.rsplit_once(&format!("{option} "))?;
    let word = rest.split_whitespace().next().unwrap();
    let digits = word.trim_end_matches(char::is_alphabetic);
    let shift = ["", "K", "M", "G"].iter().position(|unit| word[digits.len()..] == **unit).unwrap() * 10;
    Some(digits.parse::<u64>().unwrap() << shift)
}

// NC-ADM-039
#[test]
fn limits_are_refused_if_a_full_log_could_never_remove_a_record_and_those_that_are_advised_work() {
    let try_limits = |retention: Retention| {
        let (disk, clock) = (SimDisk::new(1), HandClock::default());
        let store = Store::open(Arc::new(disk.clone()), options(&clock)).unwrap();
        let log = store.create_or_open(&name("a"), &LogOptions { retention, ..LogOptions::default() })?;
        let (scene, ceiling) = (Scene { disk, clock, store, log }, retention.ceiling.unwrap());
        for size in [16 << 10, 60 << 10] {
            for _ in 0..2 * ceiling / size as u64 {
                let append = || scene.log.append(&vec![7; size][..].as_record());
                if let Err(AppendError::Full) = append() {
                    commit(&scene.store);
                    append().unwrap_or_else(|error| panic!("{retention:?}: {error}"));
                }
            }
        }
        assert!(scene.log.first() > Offset(0), "{retention:?}");
        Ok::<_, StoreError>(())
    };
    let (mut accepted, mut refused) = (0, 0);
    for ceiling in [MIB, 2 * MIB] {
        for percent in [60, 74, 80, 99, 200] {
            let (some, ceiling) = (Some(ceiling * percent / 100), Some(ceiling));
            let keeps = Retention { max_bytes: some, ceiling, ..Retention::default() };
            let when_full = WhenFull::TrimOldest;
            let has_floor = Retention { keep_bytes: some, ceiling, when_full, ..Retention::default() };
            for retention in [keeps, has_floor] {
                let Err(error) = try_limits(retention) else {
                    accepted += 1;
                    continue;
                };
                refused += 1;
                let text = error.to_string();
                assert!(matches!(error, StoreError::Limits { .. }) && percent > 74, "{percent} {text}");
                let max_bytes = advised(&text, "--keep-size").or(retention.max_bytes);
                let keep_bytes = advised(&text, "--least-size").or(retention.keep_bytes);
                try_limits(Retention { max_bytes, keep_bytes, ..retention }).expect(&text);
                try_limits(Retention { ceiling: advised(&text, "--ceiling"), ..retention }).expect(&text);
            }
        }
    }
    assert!(accepted > 6 && refused > 6, "{accepted} {refused}");
}

// NC-ADM-039
#[test]
fn a_change_to_limits_that_contradict_each_other_changes_nothing() {
    let good = Retention { max_bytes: Some(4 * MIB), ceiling: Some(8 * MIB), ..Retention::default() };
    let scene = with(good);
    for bad in [
        Retention { max_bytes: Some(8 * MIB), ..good },
        Retention { ceiling: Some(4 * MIB), ..good },
        Retention { keep_bytes: Some(8 * MIB), ..good },
    ] {
        let error = scene.log.set_retention(bad).unwrap_err();
        assert!(matches!(error, StoreError::Limits { .. }), "{error}");
        assert_eq!(scene.log.settings().unwrap().options.retention, good);
        let options = LogOptions { retention: bad, ..LogOptions::default() };
        let count = Partitions::new(2).unwrap();
        assert!(scene.store.create_partitioned(&name("parts"), count, &options).is_err());
    }
    assert_eq!(scene.store.partitions(&name("parts")), None);
}

// NC-ADM-039
#[test]
fn limits_that_an_older_segment_would_block_are_refused_and_the_advised_ones_work() {
    let scene = with(Retention::default());
    scene.send(200, 100_000);
    let limits =
        |ceiling| Retention { max_bytes: Some(4 * MIB), ceiling: Some(ceiling), ..Retention::default() };
    let error = scene.log.set_retention(limits(22 * MIB)).unwrap_err().to_string();
    assert!(error.contains("use --ceiling 25M or more"), "{error}");
    scene.log.set_retention(limits(25 * MIB)).unwrap();
    scene.send(200, 100_000);
    scene.log.set_retention(limits(8 * MIB)).unwrap();
    scene.send(200, 100_000);
    assert_eq!(scene.log.durable(), Offset(600));
}

// NC-DSK-086
#[test]
fn where_files_cannot_be_larger_no_record_is_removed_for_one_that_fits_none() {
    let retention = Retention { when_full: WhenFull::TrimOldest, ..Retention::default() };
    let (disk, clock) = (SimDisk::new(1), HandClock::default());
    disk.set_max_file_len(MIB);
    let store = Store::open(Arc::new(disk.clone()), options(&clock)).unwrap();
    let log = store.create_or_open(&name("a"), &LogOptions { retention, ..LogOptions::default() }).unwrap();
    let scene = Scene { disk, clock, store, log };
    scene.send(400, 16 << 10);
    let segments = scene.log.info().segments;
    assert!(segments > 5, "{segments}");
    let refused = scene.log.append(&vec![7; 1 << 20][..].as_record()).unwrap_err();
    assert!(refused.to_string().contains("ulimit"), "{refused}");
    scene.send(1, 800 << 10);
    assert_eq!(scene.log.sync().unwrap(), Offset(401));
    // The limit gets smaller than what there is.
    scene.disk.set_max_file_len(8 << 10);
    scene.send(1, 16 << 10);
    scene.wait();
    assert!(scene.log.shortage().is_some() && scene.log.first() == Offset(0));
    scene.disk.set_max_file_len(u64::MAX);
    scene.wait();
    assert_eq!((scene.log.first(), scene.log.visible()), (Offset(0), Offset(402)));
}

// NC-DSK-086
#[test]
fn on_a_small_volume_the_oldest_records_go_too() {
    let retention = Retention { when_full: WhenFull::TrimOldest, ..Retention::default() };
    let (disk, clock) = (SimDisk::new(1), HandClock::default());
    disk.set_capacity(24 * MIB);
    let options = StoreOptions { min_free_percent: 5, ..options(&clock) };
    let store = Store::open(Arc::new(disk.clone()), options).unwrap();
    let log = store.create_or_open(&name("a"), &LogOptions { retention, ..LogOptions::default() }).unwrap();
    let scene = Scene { disk, clock, store, log };
    scene.send(4000, 16 << 10);
    assert!(scene.log.info().bytes > 16 * MIB, "{}", scene.log.info().bytes);
}

// NC-DSK-082
#[test]
fn settings_that_change_take_effect_with_the_next_segment_and_take_nothing_that_is_to_be_kept() {
    let scene = with(Retention::default());
    scene.send(640, 16 << 10);
    assert_eq!(scene.log.info().segments, 1);
    let retention = Retention { max_bytes: Some(2 * MIB), ..Retention::default() };
    scene.log.set_retention(retention).unwrap();
    scene.send(8, 16 << 10);
    assert_eq!(
        (scene.log.info().segments, scene.log.first()),
        (2, Offset(0)),
        "the new records are not enough"
    );
    scene.send(256, 16 << 10);
    assert!((2 * MIB..=4 * MIB).contains(&scene.log.info().bytes), "{}", scene.log.info().bytes);
}

// NC-DSK-022
#[test]
fn a_write_without_space_is_repeated_until_there_is_some() {
    for durability in [Durability::Sync, Durability::Os] {
        let scene = with(Retention::default());
        let log = scene.store.create_or_open(&name("b"), &LogOptions { durability, ..LogOptions::default() });
        let scene = Scene { log: log.unwrap(), ..scene };
        scene.send(20, 100);
        scene.disk.set_full(true);
        scene.log.append(&"waits".as_record()).unwrap();
        scene.wait();
        assert!(scene.log.poisoned().is_none() && scene.log.append(&"x".as_record()).is_err());
        assert_eq!(scene.log.visible(), Offset(20));
        scene.disk.set_full(false);
        scene.wait();
        scene.send(20, 100);
        assert_eq!(scene.log.sync().unwrap(), Offset(41));
        scene.disk.crash();
        let log = open(&scene.disk).open_existing(&name("b")).unwrap().unwrap();
        let (records, gaps) = read_from(&log, Offset(0), 1 << 20);
        assert_eq!((records.len(), &records[20].payload[..], gaps.len()), (41, &b"waits"[..], 0));
    }
}
