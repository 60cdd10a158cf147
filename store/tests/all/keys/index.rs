//! The files and the memory of an index, and the setting that turns it on.

use netchan_proto::Partitions;
use netchan_store::{StoreError, repair};

use super::*;

/// NC-KEY-040
#[test]
fn a_start_reads_the_files_of_the_index_instead_of_the_records() {
    let scene = Scene::indexed();
    (0..200).for_each(|n| _ = scene.write(&put(&format!("k{n}"), "x".repeat(3000))));
    scene.check();
    let read_by_a_lookup = |scene: Scene| {
        let before = scene.disk.bytes_read();
        assert_eq!(scene.newest("k0").unwrap().unwrap().offset, Offset(0));
        scene.disk.bytes_read() - before
    };
    let with_files = read_by_a_lookup(scene.restarted(|_| ()));
    let remove_files =
        |disk: &SimDisk| scene.files(".keys").iter().for_each(|it| disk.remove_file(it).unwrap());
    let without_files = read_by_a_lookup(scene.after(1, remove_files));
    assert!(without_files > 600_000 && with_files < without_files, "{with_files}, {without_files}");
}

/// NC-KEY-040
#[test]
fn no_changed_byte_of_an_index_file_changes_an_answer() {
    let scene = Scene::indexed();
    scene.fill(20, 3);
    scene.check();
    scene.store.close();
    let path = &scene.files(".keys")[0];
    let bytes = scene.disk.contents(path).unwrap();
    for at in (0..bytes.len()).filter(|at| *at < 128 || bytes[*at] != 0) {
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        scene.after(1, |disk| disk.overwrite(path, changed)).check();
    }
}

/// NC-KEY-040
#[test]
fn a_disk_that_takes_no_index_file_still_gives_answers() {
    let scene = Scene::indexed();
    scene.fill(100, 7);
    let files = scene.files(".keys");
    let scene = scene.restarted(|disk| files.iter().for_each(|path| disk.remove_file(path).unwrap()));
    scene.disk.set_full(true);
    scene.check();
    assert_eq!(scene.files(".keys"), [""; 0]);
}

/// NC-KEY-041
#[test]
fn index_files_go_with_their_segment_also_if_an_earlier_release_has_removed_that() {
    let scene = Scene::indexed();
    scene.fill(200, 7);
    scene.check();
    let stale = |scene: &Scene| {
        let oldest = scene.files(".log")[0].replace(".log", ".keys");
        scene.files(".keys").into_iter().filter(|path| *path < oldest).count()
    };
    let old: Vec<_> =
        scene.files(".keys").into_iter().map(|it| (scene.disk.contents(&it).unwrap(), it)).collect();
    scene.log.truncate_before(Offset(150)).unwrap();
    assert!(stale(&scene) == 0 && scene.files(".keys").len() < old.len());
    let scene = scene.restarted(|disk| {
        for (bytes, path) in &old {
            let _ = disk.open(path, netchan_store::disk::Open::CreateNew);
            disk.overwrite(path, bytes.clone());
        }
    });
    scene.check();
    assert_eq!(stale(&scene), 0);
}

/// NC-KEY-042
#[test]
fn damage_that_may_hide_a_record_fails_a_lookup_also_after_a_repair() {
    let scene = Scene::indexed();
    scene.write(&put("old", "the first value"));
    let before = scene.end();
    scene.write(&put("old", "the second value"));
    scene.fill(100, 3);
    let (files, path) = (scene.files(".keys"), segment(&scene.log, 0));
    // With its file the index knows the damaged record, and without it only that there is one.
    for has_files in [true, false] {
        let scene = scene.restarted(|disk| {
            damage(disk, &path, "the second value");
            files.iter().filter(|_| !has_files).for_each(|path| disk.remove_file(path).unwrap());
        });
        assert!(matches!(scene.newest("old"), Err(LogError::Damaged { .. })));
        assert!(matches!(scene.lookup(Select::EachKey), Err(LogError::Damaged { .. })));
        assert!(matches!(scene.append_if(&[put("old", 3)], &[before]), Err(AppendError::Conflict { .. })));
        assert_eq!(scene.newest("k0").unwrap().unwrap().offset, Offset(101));
        let scene = scene.restarted(|disk| repair(disk, &[], false, |_| (), |_| ()).unwrap());
        for select in [Select::Newest("old".into()), Select::Newest("absent".into()), Select::EachKey] {
            assert!(matches!(scene.lookup(select), Err(LogError::Damaged { .. })));
        }
        assert!(matches!(scene.append_if(&[put("old", 3)], &[before]), Err(AppendError::Conflict { .. })));
        assert_eq!(scene.newest("k0").unwrap().unwrap().offset, Offset(101));
        scene.write(&put("old", "the third value"));
        assert_eq!(scene.newest("old").unwrap().unwrap().payload, "the third value");
    }
}

/// NC-KEY-043
#[test]
fn ten_times_the_keys_that_memory_has_room_for_are_all_found() {
    let scene = Scene::indexed();
    let mut most = 0;
    for n in 0..2000 {
        scene.write(&put(&format!("a key with the number {n}"), n));
        most = most.max(scene.store.key_memory());
    }
    for n in (0..2000).step_by(7) {
        assert_eq!(scene.newest(&format!("a key with the number {n}")).unwrap().unwrap().offset, Offset(n));
        most = most.max(scene.store.key_memory());
    }
    // The table that is being built stays, whatever the budget of 4 KiB says.
    assert!((1..8 << 10).contains(&most), "{most}");
    let Scene { store, log, .. } = scene;
    drop(log);
    store.delete(&name("a")).unwrap();
    commit(&store);
    assert_eq!(store.key_memory(), 0);
}

/// NC-KEY-044
#[test]
fn an_index_is_added_and_removed_durably() {
    let scene = Scene::indexed();
    scene.fill(100, 7);
    let scene = scene.after(1, SimDisk::lose_all);
    assert_eq!(scene.log.keys(), Keys::Indexed);
    scene.check();
    scene.store.change_keys(&name("a"), Keys::None).unwrap();
    assert_eq!(scene.files(".keys"), [""; 0]);
    let scene = scene.after(1, SimDisk::lose_all);
    assert!(scene.log.keys() == Keys::None && matches!(scene.newest("k0"), Err(LogError::NoIndex)));
    assert!(matches!(scene.append_if(&[put("k0", 1)], &[scene.end()]), Err(AppendError::NoIndex)));
    scene.fill(50, 9);
    scene.store.change_keys(&name("a"), Keys::Indexed).unwrap();
    scene.after(1, SimDisk::lose_all).check();
    scene.store.delete(&name("a")).unwrap();
    assert!(matches!(scene.store.change_keys(&name("a"), Keys::None), Err(StoreError::NoChannel { .. })));
    assert_eq!(scene.store.create_or_open(&name("a"), &LogOptions::default()).unwrap().keys(), Keys::None);
}

/// NC-KEY-044
#[test]
fn no_power_cut_leaves_a_partition_without_its_index() {
    let (count, options) = (Partitions::new(3).unwrap(), small(Durability::Sync));
    for at in 1.. {
        let disk = sim_disk(at);
        let store = open(&disk);
        disk.cut_power_at(at);
        let is_created = store.create_partitioned_with(&name("p"), count, &options, Keys::Indexed).is_ok();
        let left = disk.fork(at);
        left.crash();
        left.cut_power_at(1 << 40);
        let store = open(&left);
        let logs = ["p@0", "p@1", "p@2"].map(|partition| store.open_existing(&name(partition)).unwrap());
        assert!(logs.iter().flatten().all(|log| log.keys() == Keys::Indexed), "{at}");
        if is_created {
            return assert!(at > 3 && logs.iter().all(Option::is_some));
        }
    }
}
