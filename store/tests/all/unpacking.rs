//! Copies of a data directory that are unpacked over it.

use netchan_proto::Durability;
use netchan_store::disk::{Disk, Open, SimDisk};
use netchan_store::{StoreError, repair, verify};

use crate::rig::{append, name, open, sim_disk, small, texts, try_open};

/// Copies files as `tar` does: it replaces those that exist, and removes none.
fn unpack(from: &SimDisk, onto: &SimDisk, dir: &str) {
    for entry in from.list(dir).unwrap() {
        let path = if dir.is_empty() { entry } else { format!("{dir}/{entry}") };
        if from.list(&path).is_ok() {
            onto.create_dir(&path).unwrap();
            unpack(from, onto, &path);
        } else {
            let _ = onto.open(&path, Open::CreateNew);
            onto.overwrite(&path, from.contents(&path).unwrap());
        }
    }
}

fn send(disk: &SimDisk, channel: &str) {
    let store = open(disk);
    append(&store.create_or_open(&name(channel), &small(Durability::Sync)).unwrap(), channel);
    store.close();
}

// NC-DSK-185
#[test]
fn an_older_copy_over_a_newer_directory_is_refused_until_the_named_file_is_removed() {
    for is_snapshot in [false, true] {
        let disk = sim_disk(1);
        send(&disk, "a");
        let running = is_snapshot.then(|| open(&disk));
        let backup = disk.fork(2);
        let store = running.unwrap_or_else(|| open(&disk));
        store.create_or_open(&name("b"), &small(Durability::Sync)).unwrap();
        store.close();

        unpack(&backup, &disk, "");
        let before = disk.operations();
        let Err(StoreError::Mixed { mark }) = try_open(&disk) else { panic!("it was not refused") };
        assert!(matches!(repair(&disk, &[], false, |_| (), |_| ()), Err(StoreError::Mixed { .. })));
        assert!(verify(&disk, &[], |_| (), |_| ()).unwrap_err().to_string().contains("an empty directory"));
        assert_eq!(disk.operations(), before);
        disk.remove_file(&mark).unwrap();
        assert!(open(&disk).has_channel(&name("b")));
    }
}

// NC-DSK-185
#[test]
fn a_backup_that_was_updated_without_deletions_opens() {
    let (disk, backup) = (sim_disk(1), sim_disk(2));
    for channel in ["a", "b", "c"] {
        send(&disk, channel);
        unpack(&disk, &backup, "");
    }
    send(&backup, "d");
    assert_eq!(texts(&open(&backup).open_existing(&name("c")).unwrap().unwrap()), ["c"]);
}
