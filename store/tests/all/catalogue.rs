//! The catalogue: a start need not read each channel's meta, and finds the same channels with any catalogue as with none.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::{Durability, LogInfo, Partitions};
use netchan_store::disk::{Disk, Open, SimDisk};
use netchan_store::{Clock, LogOptions, Retention, Store, StoreError, shrink_tables};

use crate::rig::{HandClock, append, name, open, options, small, texts};

const PATH: &str = "catalogue";

fn create(store: &Store, index: usize) -> netchan_store::Log {
    store.create_or_open(&name(&format!("c{index}")), &small(Durability::Os)).unwrap()
}

/// A closed store with so many channels, each with a record. Also returns their meta files.
fn channels(count: usize) -> (SimDisk, Vec<String>) {
    let disk = SimDisk::new(1);
    let store = open(&disk);
    let metas = (0..count).map(|index| {
        let log = create(&store, index);
        append(&log, "record");
        format!("channels/{}/meta", log.id())
    });
    let metas = metas.collect();
    store.close();
    (disk, metas)
}

// NC-DSK-160
#[test]
fn from_256_channels_on_a_start_reads_no_meta() {
    assert!(channels(255).0.size(PATH).is_err());
    let (disk, metas) = channels(300);
    let bytes = disk.contents(PATH).unwrap();
    assert_eq!(bytes.len(), 8 + (0..300).map(|index| 31 + format!("c{index}").len()).sum::<usize>());
    assert!(bytes.starts_with(b"NCCATAL1") && bytes[34..37] == *b"\x02c0");
    metas.iter().for_each(|meta| disk.overwrite(meta, b"damaged".to_vec()));
    assert_eq!(open(&disk).names().len(), 300);
    assert!(
        metas.iter().all(|meta| disk.contents(meta).unwrap() == b"damaged"),
        "reading one would have mended it"
    );
}

// NC-DSK-161
#[test]
fn the_channels_are_the_same_with_any_catalogue_as_with_none() {
    let described = |disk: &SimDisk| -> Vec<(LogInfo, LogOptions)> {
        let store = open(&disk.fork(0));
        let options =
            |info: &LogInfo| store.open_existing(&info.name).unwrap().unwrap().settings().unwrap().options;
        store.list(None, "", 99).unwrap().into_iter().map(|info| (info.clone(), options(&info))).collect()
    };
    shrink_tables(true);
    for seed in 0..30 {
        let (disk, mut random, mut earlier) =
            (SimDisk::new(seed), fastrand::Rng::with_seed(seed), vec![Vec::new()]);
        open(&disk)
            .create_partitioned(&name("p"), Partitions::new(2).unwrap(), &LogOptions::default())
            .unwrap();
        for _ in 0..8 {
            let store = open(&disk);
            disk.cut_power_at(random.u64(1..200));
            for index in (0..12).map(|_| random.usize(..10)).collect::<Vec<_>>() {
                let channel = name(&format!("c{index}"));
                let _ = store
                    .delete(&channel)
                    .or_else(|_| store.create_or_open(&channel, &small(Durability::Os)).map(drop));
            }
            drop(store);
            disk.crash();
            earlier.extend(disk.contents(PATH));
            let without = disk.fork(0);
            let _ = without.remove_file(PATH);
            let expected = described(&without);
            assert_eq!(described(&disk), expected, "seed {seed}");
            let mut other = earlier[random.usize(..earlier.len())].clone();
            other.get_mut(random.usize(..400)).into_iter().for_each(|byte| *byte ^= 4);
            drop(without.open(PATH, Open::CreateNew));
            without.overwrite(PATH, other);
            assert_eq!(described(&without), expected, "seed {seed}");
        }
    }
    shrink_tables(false);
}

// NC-DSK-160
#[test]
fn channels_that_come_and_go_do_not_let_it_grow() {
    shrink_tables(true);
    let (disk, _) = channels(10);
    let (store, len) = (open(&disk), disk.size(PATH).unwrap());
    for _ in 0..200 {
        store.delete(create(&store, 10).name()).unwrap();
        assert!(disk.size(PATH).unwrap() < 3 * len);
    }
    shrink_tables(false);
}

// NC-DSK-162
#[test]
fn a_damaged_meta_is_mended_at_its_first_use() {
    shrink_tables(true);
    let (disk, metas) = channels(5);
    let (store, count) = (open(&disk), Partitions::new(2).unwrap());
    store.create_partitioned(&name("p"), count, &LogOptions::default()).unwrap();
    let partition = format!("channels/{}/meta", store.log_id(&name("p@1")));
    store.close();
    let segment = metas[1].replace("meta", "00000000000000000000.log");
    [&metas[0], &metas[1], &segment, &partition]
        .into_iter()
        .for_each(|path| disk.overwrite(path, vec![7; 99]));
    let store = open(&disk);
    assert_eq!(texts(&store.open_existing(&name("c0")).unwrap().unwrap()), ["record"]);
    assert_eq!(store.open_existing(&name("p@1")).unwrap().unwrap().partitions(), Some(count));
    assert!(matches!(store.open_existing(&name("c1")), Err(StoreError::Damaged { .. })));
    store.delete(&name("c1")).unwrap();
    assert_eq!(store.open_existing(&name("c2")).unwrap().unwrap().durability(), Durability::Os);
    shrink_tables(false);
}

#[test]
fn a_channel_that_nobody_opens_still_loses_its_old_records() {
    shrink_tables(true);
    let ((disk, _), clock) = (channels(5), HandClock::default());
    let store = open(&disk);
    create(&store, 0)
        .set_retention(Retention { max_age: Some(Duration::from_secs(60)), ..Retention::default() })
        .unwrap();
    store.close();
    let store = Store::open(Arc::new(disk), options(&clock)).unwrap();
    store.apply_time_limits();
    for step in 1..20 {
        clock.set(step * 20_000_000_000);
        store.run_commits(clock.now());
    }
    assert_eq!(store.list(None, "", 2).unwrap().iter().map(|info| info.first.0).collect::<Vec<_>>(), [1, 0]);
    shrink_tables(false);
}
