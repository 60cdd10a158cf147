//! Channels that keep only the newest record of each key.

use std::sync::Arc;

use netchan_proto::limits::MAX_HEADERS;
use netchan_proto::wire::CursorKey;
use netchan_proto::{CursorName, Partitions, Timestamp};
use netchan_store::{Commit, StoreError, StoreOptions, WhenFull};

use super::*;

const SEGMENT: u64 = 8 << 10;

fn holding() -> LogOptions {
    LogOptions { retention: Retention { hold_cursors: Some(1 << 30), ..latest().retention }, ..latest() }
}

impl Scene {
    /// Creates or moves the one cursor.
    fn set_cursor(&self, to: Position) {
        let key = CursorKey { channel: name("a"), cursor: CursorName::new("c").unwrap() };
        self.store.cursors().set(&key, &to.into(), true, Timestamp(0)).unwrap();
    }
}

/// NC-KEY-050
#[test]
fn no_power_cut_in_a_cleaning_loses_a_value_or_brings_one_back() {
    for at in 1.. {
        let scene = Scene::new(at, &holding());
        scene.set_cursor(scene.end());
        scene.write(&put("kept", "value"));
        scene.write(&put("deleted", "value"));
        scene.fill(40, 3);
        scene.write(&NewRecord::deletion("deleted"));
        scene.fill(100, 3);
        let values = scene.values();
        assert_eq!(values.len(), 4);
        scene.set_cursor(scene.end());
        scene.disk.cut_power_at(at);
        commit(&scene.store);
        for (failure, seed) in [SimDisk::kill, SimDisk::lose_all, SimDisk::crash].into_iter().zip(at * 10..) {
            let left = scene.after(seed, failure);
            assert_eq!(left.values(), values, "seed {seed}");
            left.check();
        }
        if scene.disk.is_on() {
            return assert!(at > 5 && scene.log.first() > Offset(42), "{at}: {:?}", scene.log.info());
        }
    }
}

/// NC-KEY-050, NC-KEY-051
#[test]
fn the_disk_stays_bounded_over_a_hundred_cleanings_and_no_value_outlives_its_delete() {
    let scene = Scene::new(1, &latest());
    (0..50).for_each(|n| _ = scene.write(&put(&format!("never changed {n}"), format!("{n:<100}"))));
    let (mut cleanings, mut used) = (0, Vec::new());
    for round in 0.. {
        let (first, key) = (scene.log.first(), format!("deleted {round}"));
        scene.write(&put(&key, "a secret"));
        scene.fill(10, 10);
        scene.write(&NewRecord::deletion(key));
        let values = scene.values();
        assert!(values.len() == 60 && !values.values().any(|value| value == "a secret"));
        cleanings += usize::from(scene.log.first() > first);
        used.push(scene.files("").iter().map(|path| scene.disk.size(path).unwrap()).sum::<u64>());
        if cleanings == 100 {
            break;
        }
    }
    let (early, late) = used.split_at(used.len() / 4);
    let (early, late) = (*early.iter().max().unwrap(), *late.iter().max().unwrap());
    println!("at most {early} bytes in the first quarter, and {late} afterwards");
    assert!(late <= early + 3 * SEGMENT && late < 20 * SEGMENT, "{early}, {late}");
    assert_eq!(scene.newest("deleted 0").unwrap(), None);
    scene.check();
}

/// NC-KEY-051
#[test]
fn a_log_whose_records_are_all_current_is_not_cleaned() {
    let scene = Scene::new(1, &latest());
    scene.fill(400, 400);
    assert_eq!((scene.log.first(), scene.log.visible()), (Offset(0), Offset(400)));
}

/// NC-KEY-051
#[test]
fn a_channel_that_only_short_programs_write_to_is_cleaned_too() {
    let mut scene = Scene::new(1, &latest());
    for n in 0..60 {
        scene.log.append(&put("k", format!("{n:<1000}")).as_record()).unwrap();
        scene = scene.restarted(|_| ());
    }
    // Half of each of these segments is its head. Without cleaning there would be twenty.
    assert!(scene.log.info().bytes < 7 * SEGMENT, "{:?}", scene.log.info());
}

/// NC-KEY-052
#[test]
fn a_cursor_that_holds_the_log_stops_its_cleaning_until_it_moves() {
    let scene = Scene::new(1, &holding());
    scene.set_cursor(scene.end());
    scene.write(&put("kept", 1));
    scene.fill(200, 3);
    assert_eq!((scene.log.first(), scene.log.visible()), (Offset(0), Offset(201)));
    let passed = scene.end();
    scene.set_cursor(passed);
    commit(&scene.store);
    assert!((Offset(100)..=passed.offset).contains(&scene.log.first()), "{:?}", scene.log.info());
    assert_eq!(scene.values().len(), 4);
}

/// NC-KEY-059
#[test]
fn the_cleaning_waits_for_a_reader_at_half_the_rate_and_goes_on_after_it() {
    // The head of a smaller segment would be much of the log's size.
    let scene = Scene::new(1, &LogOptions { segment_bytes: 64 << 10, ..latest() });
    scene.fill(2400, 1000);
    let mut next = scene.log.first();
    let pass = scene.log.begin_pass(next).unwrap();
    while pass.advance(next) {
        scene.fill(2, 2);
        assert!(scene.log.first() <= next, "overtaken at {next}");
        next = next.plus(1);
    }
    drop(pass);
    commit(&scene.store);
    assert!(scene.log.first() > next, "{:?}", scene.log.info());
}

/// NC-KEY-059
#[test]
fn neither_a_reader_that_hangs_nor_one_after_another_let_the_log_grow_without_a_bound() {
    let scene = Scene::new(1, &latest());
    scene.fill(100, 10);
    let first = scene.log.first();
    let _hanging = scene.log.begin_pass(first).unwrap();
    scene.fill(100, 10);
    assert!(scene.log.first() > first);
    for _ in 0..100 {
        let _next = scene.log.begin_pass(scene.log.first()).unwrap();
        scene.fill(20, 10);
        assert!(scene.log.info().bytes < 20 * SEGMENT, "{:?}", scene.log.info());
    }
}

/// NC-KEY-057
#[test]
fn a_serving_store_goes_on_with_a_cleaning_after_a_restart_and_a_visitor_does_not() {
    let scene = Scene::new(1, &holding());
    scene.set_cursor(scene.end());
    scene.fill(200, 3);
    let end = scene.end();
    scene.store.close();
    for is_serving in [false, true] {
        let disk = scene.disk.fork(1);
        let store = open(&disk);
        if is_serving {
            store.apply_time_limits();
        }
        let log = store.open_existing(&name("a")).unwrap().unwrap();
        let scene = Scene { disk, store, log };
        commit(&scene.store);
        scene.set_cursor(end);
        commit(&scene.store);
        assert_eq!(scene.log.first() > Offset(100), is_serving, "{:?}", scene.log.info());
    }
}

/// A store on a volume of 4 MiB that keeps a quarter of it free.
fn on_small_volume() -> Scene {
    shrink_tables(true);
    let disk = sim_disk(1);
    disk.set_capacity(4 << 20);
    let options = StoreOptions { commit: Commit::Manual, min_free_percent: 25, ..StoreOptions::default() };
    let store = Store::open(Arc::new(disk.clone()), options).unwrap();
    let log = store.create_or_open(&name("a"), &LogOptions { segment_bytes: 64 << 10, ..latest() }).unwrap();
    Scene { disk, store, log }
}

/// NC-KEY-056
#[test]
fn a_map_that_takes_most_of_its_volume_can_be_replaced_again_and_again() {
    let scene = on_small_volume();
    for n in 0..1000 {
        scene.write(&put(&format!("k{}", n % 200), format!("{n:<8000}")));
    }
    assert_eq!(scene.values().len(), 200);
}

/// NC-KEY-056
#[test]
fn a_map_that_has_filled_its_volume_takes_deletions_and_then_records_again() {
    let scene = on_small_volume();
    let try_put = |key: &str| {
        let appended = scene.log.append(&put(key, format!("{:8000}", "")).as_record());
        commit(&scene.store);
        appended
    };
    let count = (0..).take_while(|n| try_put(&format!("k{n}")).is_ok()).count();
    assert!(matches!(try_put("late"), Err(AppendError::NoSpace { .. })));
    // The oldest segments keep all their values, so that these have to be moved first.
    for n in count / 2..count {
        scene.write(&NewRecord::deletion(format!("k{n}")));
    }
    assert!((0..3).any(|_| try_put("late").is_ok()), "{:?}", scene.log.info());
    assert_eq!(scene.values().len(), count / 2 + 1);
}

/// NC-KEY-053
#[test]
fn a_moved_record_keeps_its_contents_and_tells_its_first_time() {
    let scene = Scene::new(1, &latest());
    scene.write(&put("kept", "value").header("unit", "K"));
    let mut seen = vec![scene.newest("kept").unwrap().unwrap()];
    while seen.len() < 3 {
        scene.fill(20, 3);
        seen.extend(scene.newest("kept").unwrap().filter(|now| now.offset != seen[seen.len() - 1].offset));
    }
    for moved in &seen[1..] {
        assert!(moved.payload == "value" && moved.timestamp > seen[0].timestamp);
        assert_eq!(moved.first_timestamp(), seen[0].timestamp);
        assert_eq!(moved.headers().map(|(name, _)| name).collect::<Vec<_>>(), ["unit", "netchan-moved"]);
    }
}

/// NC-KEY-042, NC-KEY-075
#[test]
fn damage_stops_the_cleaning_and_takes_no_value_with_it() {
    let scene = Scene::new(1, &latest());
    scene.write(&put("kept", "a value"));
    scene.write(&put("damaged", "another value"));
    scene.fill(25, 3);
    let scene = scene.restarted(|disk| {
        damage(disk, &segment(&scene.log, 0), "another value");
        // They would tell that the damaged record has another key.
        scene.files_on(disk, ".keys").iter().for_each(|path| disk.remove_file(path).unwrap());
    });
    scene.fill(200, 3);
    assert_eq!(scene.log.first(), Offset(0));
    let scene = scene.restarted(|disk| netchan_store::repair(disk, &[], false, |_| (), |_| ()).unwrap());
    scene.fill(50, 3);
    assert_eq!(scene.log.first(), Offset(0), "a move would pass the value off as current");
    assert!(matches!(scene.newest("kept"), Err(netchan_store::LogError::Damaged { .. })));

    scene.write(&put("kept", "a value"));
    assert!(matches!(scene.log.truncate_before(Offset(3)), Err(StoreError::Keys { .. })));
    assert_eq!(scene.log.truncate_before(Offset(2)).unwrap(), Offset(2));
    assert_eq!(scene.newest("damaged").unwrap(), None);
    scene.fill(50, 3);
    assert!(scene.log.first() > Offset(100), "{:?}", scene.log.info());
    assert_eq!(scene.newest("kept").unwrap().unwrap().payload, "a value");
}

/// NC-KEY-054
#[test]
fn what_could_lose_a_value_or_bring_one_back_is_refused() {
    let scene = Scene::new(1, &latest());
    let refused = |outcome: Result<(), StoreError>| matches!(outcome, Err(StoreError::Keys { .. }));
    let kept = latest().retention;
    for retention in [
        Retention { max_age: Some(std::time::Duration::from_secs(1)), ..kept },
        Retention { max_bytes: Some(1 << 30), ..kept },
        Retention { max_records: Some(9), ..kept },
        Retention { min_free: Some(9), ..kept },
        Retention { ceiling: Some(1 << 30), ..kept },
        Retention { when_full: WhenFull::TrimOldest, ..kept },
        Retention { hold_cursors: Retention::QUEUE, ..kept },
    ] {
        assert!(refused(scene.log.set_retention(retention)), "{retention:?}");
        assert!(refused(
            scene.store.create_or_open(&name("b"), &LogOptions { retention, ..latest() }).map(drop)
        ));
    }
    let lossy = LogOptions { durability: Durability::Os, ..latest() };
    assert!(refused(scene.store.create_or_open(&name("b"), &lossy).map(drop)));
    assert!(refused(scene.store.create_partitioned(&name("b"), Partitions::new(2).unwrap(), &latest())));
    assert!(refused(scene.log.truncate_before(Offset(0)).map(drop)));
    assert!(
        [Keys::None, Keys::Indexed].iter().all(|keys| refused(scene.store.change_keys(&name("a"), *keys)))
    );
    let plain = scene.store.create_or_open(&name("b"), &small(Durability::Sync)).unwrap();
    assert!(refused(plain.set_retention(kept)) && refused(scene.store.change_keys(&name("b"), Keys::Latest)));
    for record in [NewRecord::new("no key"), put("k", 1).header("h", vec![0; MAX_HEADERS - 40])] {
        assert!(matches!(scene.log.append(&record.as_record()), Err(AppendError::Rule(_))));
        assert!(matches!(scene.append_if(&[put("k", 1), record], &[]), Err(AppendError::Rule(_))));
    }
    let scene = scene.restarted(|_| ());
    assert_eq!((scene.log.keys(), scene.log.visible()), (Keys::Latest, Offset(0)));
}
