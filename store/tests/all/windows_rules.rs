//! The store under the rules of Windows for open files. Other modules repeat their tests with `also_under_windows_rules!`.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use netchan_proto::{Durability, Offset};
use netchan_store::disk::{Disk, Open, RealDisk, SimDisk};
use netchan_store::{Log, LogError, Retention, Store};

use crate::rig::{HandClock, append, name, open, options, segment, small, texts};

#[track_caller]
fn assert_denied<T>(result: io::Result<T>) {
    assert_eq!(result.err().map(|error| error.kind()), Some(ErrorKind::PermissionDenied));
}

/// The channel `a`, with several segments that are open for reading.
fn filled(store: &Store) -> Log {
    let log = store.create_or_open(&name("a"), &small(Durability::Sync)).unwrap();
    for _ in 0..4 {
        append(&log, &"x".repeat(3000));
        log.sync().unwrap();
    }
    assert!(texts(&log).len() == 4 && log.info().segments > 2);
    log
}

#[test]
fn the_simulated_disk_refuses_what_windows_refuses() {
    let disk = SimDisk::windows(1).other_program();
    disk.create_dir("dir").unwrap();
    disk.open("dir/a", Open::CreateNew).unwrap();
    disk.open("dir/b", Open::CreateNew).unwrap();
    let file = disk.open("dir/a", Open::Read).unwrap();
    assert_denied(file.sync());
    assert_denied(file.set_len(1));
    assert_denied(disk.rename("dir", "other"));
    assert_denied(disk.rename("dir/b", "dir/a"));
    disk.remove_file("dir/a").unwrap();
    assert_eq!(disk.list("dir").unwrap(), ["a", "b"]);
    assert_denied(disk.open("dir/a", Open::Read));
    assert_denied(disk.open("dir/a", Open::CreateNew));
    drop(file);
    assert_eq!(disk.list("dir").unwrap(), ["b"]);
    disk.rename("dir", "other").unwrap();

    let lock = disk.try_lock("LOCK").unwrap();
    let read = || disk.open("LOCK", Open::Read)?.read_at(&mut Vec::with_capacity(1), 0);
    assert_denied(read());
    drop(lock);
    read().unwrap();
}

#[test]
fn open_files_are_replaced_and_removed_and_their_names_used_again() {
    let dir = tempfile::tempdir().unwrap();
    for disk in [&SimDisk::windows(1) as &dyn Disk, &RealDisk::new(dir.path()).unwrap()] {
        let [_old, new] = ["a", "b"].map(|path| disk.open(path, Open::CreateNew).unwrap());
        disk.rename("b", "a").unwrap();
        new.set_len(7).unwrap();
        assert_eq!(disk.size("a").unwrap(), 7);
        disk.remove_file("a").unwrap();
        disk.open("a", Open::CreateNew).unwrap();
        let space = disk.space().unwrap();
        assert!(0 < space.free && space.free <= space.total && !disk.is_read_only());
    }
}

#[test]
fn a_channel_is_deleted_while_its_log_and_that_of_a_closed_store_hold_its_files() {
    let (dir, sim) = (tempfile::tempdir().unwrap(), SimDisk::windows(1));
    let disks: [&dyn Fn() -> Arc<dyn Disk>; 2] =
        [&|| Arc::new(sim.clone()), &|| Arc::new(RealDisk::new(dir.path()).unwrap())];
    for (disk, is_windows) in disks.into_iter().zip([true, cfg!(windows)]) {
        let open = || Store::open(disk(), options(&HandClock::default())).unwrap();
        let store = open();
        let earlier = filled(&store);
        store.close();
        let store = open();
        let log = store.open_existing(&name("a")).unwrap().unwrap();
        assert_eq!(texts(&earlier), texts(&log));
        store.delete(&name("a")).unwrap();
        assert!(disk().list("channels").unwrap().is_empty());
        if is_windows {
            assert!(matches!(log.read(Offset(0), 1 << 20), Err(LogError::Deleted)));
        }
    }
}

#[test]
fn a_channel_stays_whole_while_another_program_prevents_its_deletion() {
    let disk = SimDisk::windows(1);
    let store = open(&disk);
    let held = disk.other_program().open(&segment(&filled(&store), 0), Open::Read).unwrap();
    store.delete(&name("a")).unwrap_err();
    assert_eq!(texts(&store.open_existing(&name("a")).unwrap().unwrap()).len(), 4);
    drop(held);
    store.delete(&name("a")).unwrap();
}

#[test]
fn a_power_cut_leaves_no_gap_after_a_trimmed_segment_that_another_program_holds() {
    let disk = SimDisk::windows(1);
    let store = open(&disk);
    let log = filled(&store);
    let _held = disk.other_program().open(&segment(&log, 0), Open::Read).unwrap();
    log.set_retention(Retention { max_bytes: Some(1), ..Retention::default() }).unwrap();
    assert!(log.first() > Offset(0));
    log.set_retention(Retention::default()).unwrap();
    disk.crash();
    assert_eq!(texts(&open(&disk).open_existing(&name("a")).unwrap().unwrap()).len(), 4);
}

#[test]
#[cfg(windows)]
fn the_lock_file_cannot_be_removed_while_it_is_held() {
    let dir = tempfile::tempdir().unwrap();
    let _lock = RealDisk::new(dir.path()).unwrap().try_lock("LOCK").unwrap().unwrap();
    std::fs::remove_file(dir.path().join("LOCK")).unwrap_err();
}
