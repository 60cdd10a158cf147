//! New ids for a data directory that was copied.

use std::sync::Arc;

use netchan_proto::wire::CursorKey;
use netchan_proto::{CursorName, Durability, NodeId, Offset, Position, Timestamp};
use netchan_store::disk::{Disk, Fault, SimDisk};
use netchan_store::{Log, StoreError, renew_ids, repair, verify};

use crate::rig::sim_disk;
use crate::rig::*;

const CHANNELS: [&str; 2] = ["open", "sealed"];

fn renew(disk: &SimDisk) -> Result<NodeId, StoreError> {
    renew_ids(Arc::new(disk.clone()), |_| Ok(()))
}

fn cursor(log: &Log) -> CursorKey {
    CursorKey { channel: log.name().clone(), cursor: CursorName::new("c").unwrap() }
}

fn position(log: &Log) -> Position {
    Position { log: log.id(), epoch: log.epoch_before(Offset(3)), offset: Offset(3) }
}

fn note(log: &Log) -> Vec<u8> {
    [b"note/", &log.id().0[..], &[7; 16]].concat()
}

fn records() -> Vec<String> {
    (0..9).map(|number| format!("{number:1500}")).collect()
}

/// Channels of several segments, each with a cursor and a producer's note; and the directory of the open one.
fn filled() -> (SimDisk, String) {
    let disk = sim_disk(1);
    let store = open(&disk);
    let [open, sealed] = CHANNELS.map(|channel| {
        let log = store.create_or_open(&name(channel), &small(Durability::Sync)).unwrap();
        for record in records() {
            append(&log, &record);
            log.sync().unwrap();
        }
        store.cursors().set(&cursor(&log), &position(&log).into(), true, Timestamp(1)).unwrap();
        store.state().put(&note(&log), b"note").unwrap();
        log
    });
    sealed.seal().unwrap();
    store.close();
    (disk, format!("channels/{}", open.id()))
}

/// Asserts that all of that is there, and returns the ids of the node and the logs.
fn checked_ids(disk: &SimDisk) -> [[u8; 16]; 3] {
    let store = open(disk);
    let [open, sealed] = CHANNELS.map(|channel| {
        let log = store.open_existing(&name(channel)).unwrap().unwrap();
        assert_eq!(texts(&log), records());
        assert_eq!(store.cursors().get(&cursor(&log)).unwrap().position, position(&log).into());
        assert_eq!(store.state().get(&note(&log)).unwrap(), "note");
        log
    });
    let mut digests = Vec::new();
    let each = |log: netchan_store::VerifyReport| {
        assert!(log.is_intact(), "{log:?}");
        digests.extend(log.digest);
    };
    verify(disk, &[], each, |_| ()).unwrap();
    assert_eq!(digests, [digest(&sealed)]);
    assert_eq!((disk.list("channels").unwrap().len(), store.state().scan(b"note/").len()), (2, 2));
    store.close();
    [store.node_id().0, open.id().0, sealed.id().0]
}

// NC-DSK-120, NC-DSK-121, NC-DSK-122
#[test]
#[ignore = "slow"]
fn all_ids_are_new_or_none_wherever_a_renewal_is_interrupted() {
    let (original, _) = filled();
    let before = checked_ids(&original);
    let is_new = |ids: [[u8; 16]; 3]| ids.iter().all(|id| !before.contains(id));
    let whole = original.fork(0);
    let began = whole.operations();
    renew(&whole).unwrap();
    let mut refusals = 0;
    for at in 1..=whole.operations() - began {
        for way in ["kill", "power cut", "full disk"] {
            let disk = original.fork(at);
            if way == "full disk" {
                disk.fail_at(at, Fault::NoSpace)
            } else {
                disk.cut_power_at(at)
            }
            let _ = renew(&disk);
            // The number of operations varies from run to run, so the fault may not have come.
            disk.fail_at(1 << 40, Fault::NoSpace);
            disk.cut_power_at(1 << 40);
            if way == "power cut" {
                disk.crash()
            } else {
                disk.kill()
            }
            if let Err(error) = try_open(&disk.fork(0)) {
                assert!(matches!(error, StoreError::Renewing), "{way} at {at}: {error}");
                assert!(matches!(repair(&disk, &[], false, drop, |_| ()), Err(StoreError::Renewing)));
                refusals += 1;
            } else {
                let ids = checked_ids(&disk.fork(0));
                assert!(ids == before || is_new(ids), "{way} at {at}");
            }
            renew(&disk).unwrap();
            assert!(is_new(checked_ids(&disk)), "{way} at {at}");
        }
    }
    assert!(refusals > 0);
}

// NC-DSK-120
#[test]
fn damage_is_refused_and_a_repaired_log_keeps_its_gap() {
    let (disk, dir) = filled();
    let path = format!("{dir}/{:020}.log", 0);
    let mut bytes = disk.contents(&path).unwrap();
    bytes[6000] ^= 1;
    disk.overwrite(&path, bytes);
    assert!(matches!(renew(&disk), Err(StoreError::Damaged { .. })));
    repair(&disk, &[], false, drop, |_| ()).unwrap();
    renew(&disk).unwrap();
    verify(&disk, &[], |log| assert!(log.is_intact(), "{log:?}"), |_| ()).unwrap();
    let store = open(&disk);
    let log = store.open_existing(&name("open")).unwrap().unwrap();
    let (records, gaps) = read_from(&log, Offset(0), 1 << 20);
    assert_eq!((records.len(), gaps), (8, vec![(Offset(1), Offset(2))]));
    assert!(disk.list(&format!("channels/{}", log.id())).unwrap().iter().any(|name| name.ends_with(".bad")));
}

#[test]
fn a_log_without_its_oldest_segment_and_with_a_torn_tail_goes_on() {
    let (disk, dir) = filled();
    disk.remove_file(&format!("{dir}/{:020}.log", 0)).unwrap();
    let newest = disk.list(&dir).unwrap().into_iter().filter(|name| name.ends_with(".log")).max().unwrap();
    let path = format!("{dir}/{newest}");
    disk.overwrite(&path, [disk.contents(&path).unwrap(), b"torn".to_vec()].concat());
    renew(&disk).unwrap();
    let store = open(&disk);
    let log = store.open_existing(&name("open")).unwrap().unwrap();
    assert!(log.first() > Offset(0) && records().ends_with(&texts(&log)));
    assert_eq!(append(&log, "more"), Offset(9));
    log.seal().unwrap();
    verify(&disk, &[], |log| assert!(log.is_intact(), "{log:?}"), |_| ()).unwrap();
}

also_under_windows_rules!(
    #[ignore = "slow"]
    all_ids_are_new_or_none_wherever_a_renewal_is_interrupted,
    damage_is_refused_and_a_repaired_log_keeps_its_gap,
    a_log_without_its_oldest_segment_and_with_a_torn_tail_goes_on,
);
