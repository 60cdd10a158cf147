//! The state log: what it says after damage, and after its end.

use crate::rig::*;
use netchan_store::StoreError;
use netchan_store::disk::{Disk, SimDisk};

/// NC-DSK-044, NC-DSK-070: damage takes the changes that it hit, and none before or after them.
#[test]
fn a_damaged_change_is_left_out_and_those_on_both_sides_of_it_hold() {
    let disk = SimDisk::new(1);
    let store = open(&disk);
    for n in 0..9_u8 {
        store.state().put(&[b'k', n], &[n]).unwrap();
    }
    store.state().put(b"last", b"before").unwrap();
    store.state().put(b"last", b"after").unwrap();
    store.close();
    let path = format!("state/{:020}.log", 0);
    let good = disk.contents(&path).unwrap();
    let places: Vec<usize> =
        (4096..good.len()).step_by(8).filter(|at| good[*at..].starts_with(b"NCB1")).collect();
    assert_eq!(places.len(), 11);
    for (batch, in_header) in [(0, true), (4, true), (4, false), (8, false)] {
        let disk = disk.fork(batch as u64);
        let mut bad = good.clone();
        bad[places[batch] + if in_header { 20 } else { 70 }] ^= 1;
        disk.overwrite(&path, bad.clone());
        for look in 0..2 {
            let store = open(&disk);
            for n in 0..9_u8 {
                let expected = (usize::from(n) != batch).then_some(vec![n]);
                let value = store.state().get(&[b'k', n]).map(|value| value.to_vec());
                assert_eq!(value, expected, "batch {batch}, key {n}, look {look}");
            }
            assert_eq!(store.state().get(b"last").unwrap(), &b"after"[..]);
            assert_eq!(store.state().scan(b"k").len(), 8);
            store.close();
        }
        assert_eq!(disk.contents(&path).unwrap()[..bad.len()], bad, "opening has changed it");
        // RepairReport, it says the same.
        netchan_store::repair(&disk, &[], false, |_| (), |_| ()).unwrap();
        let store = open(&disk);
        assert_eq!(store.state().scan(b"k").len(), 8);
        assert_eq!(store.state().get(b"last").unwrap(), &b"after"[..]);
    }
}

#[test]
fn a_store_that_is_closed_takes_no_change_and_no_channel() {
    let disk = SimDisk::new(1);
    let store = open(&disk);
    store.create_or_open(&name("a"), &small(netchan_proto::Durability::Sync)).unwrap();
    store.state().put(b"key", b"value").unwrap();
    store.close();
    store.close();
    let files =
        |disk: &SimDisk| (disk.list("channels").unwrap(), disk.contents(&format!("state/{:020}.log", 0)));
    let before = files(&disk);
    assert!(matches!(store.state().put(b"key", b"other"), Err(StoreError::Closed)));
    assert!(matches!(store.state().remove(b"key"), Err(StoreError::Closed)));
    for channel in ["a", "b"] {
        let opened = store.create_or_open(&name(channel), &small(netchan_proto::Durability::Sync));
        assert!(matches!(opened, Err(StoreError::Closed)), "{opened:?}");
    }
    assert!(matches!(store.open_existing(&name("a")), Err(StoreError::Closed)));
    assert!(matches!(store.delete(&name("a")), Err(StoreError::Closed)));
    assert!(matches!(store.delete(&name("b")), Err(StoreError::NoChannel { .. })));
    assert_eq!(files(&disk), before);
    let store = open(&disk);
    assert_eq!(store.state().get(b"key").unwrap(), &b"value"[..]);
    assert!(store.contains(&name("a")) && !store.contains(&name("b")));
}

/// What is set again and again is written over, but not each time: as little is written as was set, and a little more.
#[test]
fn the_state_log_is_compacted_when_most_of_it_is_stale_and_not_before() {
    let disk = SimDisk::new(1);
    let store = open(&disk);
    let state = store.state();
    let value = vec![7; 10_000];
    for n in 0..300_u32 {
        state.put(&n.to_le_bytes(), &value).unwrap();
    }
    // Three megabytes that count.
    let before = disk.operations();
    for n in 0..50_u32 {
        state.put(&n.to_le_bytes(), &value).unwrap();
    }
    let operations = disk.operations() - before;
    assert!(operations < 50 * 6, "{operations}");
    assert!(disk.used() < 8 << 20, "{}", disk.used());
    // Most of it goes: what is left is written once, soon.
    for n in 0..300_u32 {
        state.remove(&n.to_le_bytes()).unwrap();
    }
    for n in 0..400_u32 {
        state.put(b"one", &n.to_le_bytes()).unwrap();
    }
    assert!(disk.used() < 1280 << 10, "{}", disk.used());
    for n in 0..2000_u32 {
        state.put(b"one", &[&value[..1000], &n.to_le_bytes()].concat()).unwrap();
        assert!(disk.used() < 5 << 20, "{}", disk.used());
    }
    store.close();
    let store = open(&disk);
    assert_eq!(store.state().scan(b"").len(), 1);
    assert!(store.state().get(b"one").unwrap().ends_with(&1999_u32.to_le_bytes()));
}

/// Long keys are not counted for more than they are.
#[test]
fn the_state_log_is_not_compacted_while_all_of_it_counts() {
    let disk = SimDisk::new(1);
    let store = open(&disk);
    for n in 0..6000_u32 {
        let key = [&[b'k'; 100][..], &n.to_le_bytes()].concat();
        store.state().put(&key, &[7; 100]).unwrap();
    }
    assert!(disk.used() > 1 << 20, "{}", disk.used());
    assert_eq!(disk.list("state").unwrap().iter().filter(|name| name.ends_with(".log")).count(), 1);
    assert!(disk.contents(&format!("state/{:020}.log", 0)).is_some());
}

/// NC-DSK-072
#[test]
fn changes_during_a_compaction_of_many_keys_are_kept() {
    let disk = SimDisk::new(1);
    let store = open(&disk);
    let keys: Vec<_> = (0..10_000_u32).map(u32::to_be_bytes).collect();
    std::thread::scope(|scope| {
        store.state().put_all(keys.iter().map(|key| (&key[..], Some(&b"old"[..])))).unwrap();
        let filling =
            scope.spawn(|| (0..60).for_each(|_| store.state().put(b"large", &[0; 50_000]).unwrap()));
        for (index, key) in keys.iter().step_by(7).enumerate().take_while(|_| !filling.is_finished()) {
            store.state().put_all([(&key[..], (index % 2 == 0).then_some(&b"new"[..]))]).unwrap();
        }
    });
    assert!(disk.contents(&format!("state/{:020}.log", 0)).is_none(), "it was compacted");
    let expected = store.state().scan(b"");
    disk.lose_all();
    assert!(open(&disk).state().scan(b"") == expected);
}

/// NC-DSK-073
#[test]
fn the_next_change_after_a_failed_write_or_sync_is_durable_with_all_before_it() {
    let failures: [fn(&SimDisk, u64); 2] = [SimDisk::fail_sync, SimDisk::fail_write];
    for (seed, fail) in failures.into_iter().enumerate() {
        // A second failure meets the log while it is opened again.
        for second in 0..4 {
            let disk = SimDisk::new(seed as u64);
            let store = open(&disk);
            let state = store.state();
            state.put_all([(&b"kept"[..], Some(&b"1"[..])), (b"removed", Some(b"2"))]).unwrap();
            fail(&disk, 1);
            state.put_all([(&b"removed"[..], None), (b"set", Some(&[3; 2000][..]))]).unwrap_err();
            if second > 0 {
                fail(&disk, second);
                let _ = state.put(b"later", b"4");
                fail(&disk, u64::MAX);
            }
            state.remove(b"removed").unwrap();
            state.put(b"later", b"5").unwrap();
            let expected = state.scan(b"");
            assert!(state.get(b"kept").is_some() && state.get(b"removed").is_none());
            disk.lose_all();
            assert_eq!(open(&disk).state().scan(b""), expected, "failure {seed}, then {second}");
        }
    }
}

// NC-DSK-173
#[test]
fn defaults_survive_a_power_cut_and_those_of_a_later_format_are_not_taken_for_none() {
    use netchan_proto::{Pattern, Settings};
    let disk = SimDisk::new(1);
    let defaults = netchan_store::ChannelDefaults {
        general: Settings::default().max_records(Some(5)),
        by_pattern: vec![(Pattern::new("jobs/**").unwrap(), Settings::default().hold_cursors(Some(7)))],
    };
    let store = open(&disk);
    store.set_defaults(&defaults).unwrap();
    disk.lose_all();
    let store = open(&disk);
    assert_eq!(store.defaults().unwrap(), defaults);
    assert_eq!(store.state().get(b"store/defaults").unwrap(), "NCDFLT01\n9 5\nfor jobs/** 14 7\n");

    let operations = disk.operations();
    store.set_defaults(&defaults).unwrap();
    assert_eq!(disk.operations(), operations);

    store.state().put(b"store/defaults", b"NCDFLT02\n9 5\n").unwrap();
    assert!(matches!(store.defaults(), Err(StoreError::LaterFormat { .. })));
}
