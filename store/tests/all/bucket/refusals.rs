//! Buckets and directories that must not be used together.

use netchan_store::bucket::BucketMode;
use netchan_store::disk::Disk;

use super::*;
use crate::rig::{segment, try_open};

// NC-BKT-010
#[test]
fn a_server_that_overwrites_gets_no_entry() {
    let bucket = Memory { overwrites: true, ..Memory::default() };
    assert_eq!(refusal(Owner::start(&SimDisk::new(1), &bucket.options())), BucketError::IgnoresConditions);
    assert_eq!(bucket.objects().keys().collect::<Vec<_>>(), ["probe"]);
}

// NC-BKT-040
#[test]
fn a_bucket_and_a_directory_of_different_origins_stay_as_they_are() {
    let ((linked, ..), (_, bucket, _), plain) = (backed_up(2), backed_up(5), SimDisk::new(3));
    send(&open(&plain), 0..2);
    let before = bucket.objects().clone();
    for disk in [&linked, &plain] {
        for mode in [BucketMode::Backup, BucketMode::Safe] {
            assert_eq!(
                refusal(Owner::start(disk, &bucket.options().mode(mode))),
                BucketError::OtherDirectory
            );
        }
        assert_eq!(refusal(bucket.restore(disk)), BucketError::OtherDirectory);
        assert_eq!(stored(disk), records(0..2));
    }
    assert_eq!(refusal(Owner::start(&SimDisk::new(4), &bucket.options())), BucketError::NotRestored);
    assert_eq!(*bucket.objects(), before);
    assert_eq!(refusal(Owner::start(&linked, &Memory::default().options())), BucketError::Behind);
    assert_eq!(refusal(Memory::default().restore(&SimDisk::new(4))), BucketError::Empty);
}

// NC-BKT-044
#[test]
fn a_backup_stops_when_a_restored_directory_goes_on_with_it() {
    let (disk, bucket, _) = backed_up(2);
    let first = Owner::start(&disk, &bucket.options()).unwrap();
    let second = Owner::start(&bucket.successor(), &bucket.options()).unwrap();
    send(&second.store, 2..3);
    second.close();
    send(&first.store, 2..9);
    first.store.close();
    assert_eq!(refusal(first.replica.close()), BucketError::Replaced);
    for mode in [BucketMode::Backup, BucketMode::Safe] {
        assert_eq!(refusal(Owner::start(&disk, &bucket.options().mode(mode))), BucketError::NotRestored);
    }
    assert_eq!((stored(&disk), stored(&bucket.restored())), (records(0..9), records(0..3)));
}

// NC-BKT-046
#[test]
fn a_restored_directory_continues_a_backup_only_after_its_stop_or_when_it_is_told_to() {
    let (disk, bucket, _) = backed_up(2);
    let restored_before_the_start = bucket.restored();
    let first = Owner::start(&disk, &bucket.options()).unwrap();
    first.uploaded();
    let newest = bucket.restore_with(Restore::newest).unwrap().0;
    for drill in [restored_before_the_start, bucket.restored(), newest] {
        for mode in [BucketMode::Backup, BucketMode::Safe] {
            assert_eq!(refusal(Owner::start(&drill, &bucket.options().mode(mode))), BucketError::InUse);
        }
    }
    send(&first.store, 2..4);
    first.close();

    // The second node stops without a word to the bucket, as if its machine were lost.
    let way = bucket.for_another_node();
    let second = Owner::start(&bucket.restored(), &way.options()).unwrap();
    send(&second.store, 4..5);
    second.store.close();
    second.uploaded();
    way.set_away(true);
    second.replica.close().unwrap();
    let disk = bucket.restored();
    assert_eq!(refusal(Owner::start(&disk, &bucket.options())), BucketError::InUse);
    Restore::new(bucket.clone()).take_over().onto(Arc::new(disk.clone()), &mut |_| ()).unwrap();
    assert_eq!(texts(&send(&Owner::start(&disk, &bucket.options()).unwrap().store, 5..6)), records(0..6));
}

// NC-BKT-046
#[test]
fn a_copy_of_a_stopped_directory_leaves_the_running_backup_alone() {
    let (disk, bucket, _) = backed_up(2);
    let copy = disk.fork(2);
    let owner = Owner::start(&disk, &bucket.options()).unwrap();
    owner.uploaded();
    assert_eq!(refusal(Owner::start(&copy, &bucket.options())), BucketError::InUse);
    Restore::new(bucket.clone()).take_over().onto(Arc::new(copy.clone()), &mut |_| ()).unwrap();
    assert_eq!(texts(&send(&Owner::start(&copy, &bucket.options()).unwrap().store, 2..3)), records(0..3));
}

// NC-BKT-046
#[test]
fn the_changes_of_a_drill_do_not_enter_the_backup() {
    let changes: [fn(&Store); 3] = [
        |store| drop(store.state().put(b"k", b"v")),
        |store| drop(send(store, 2..3)),
        |store| store.delete(&store.list(None, "", 1).unwrap()[0].name).unwrap(),
    ];
    for change in changes {
        let (_, bucket, _) = backed_up(2);
        let drill = bucket.restored();
        let store = Store::open(Arc::new(drill.clone()), StoreOptions::default()).unwrap();
        change(&store);
        store.close();
        drop(store);
        let served = Owner::start(&drill.fork(2), &bucket.options());
        assert!(refusal(served).to_string().contains("used after its restore"));
        let recovered = Restore::new(bucket.clone()).take_over().onto(Arc::new(drill), &mut |_| ());
        assert!(refusal(recovered).to_string().contains("used after its restore"));
    }
}

// NC-BKT-046
#[test]
fn a_restored_directory_that_was_only_read_continues_the_backup() {
    let (_, bucket, _) = backed_up(1);
    let first = Owner::start(&bucket.restored(), &bucket.options()).unwrap();
    send(&first.store, 1..2);
    first.uploaded();
    let disk = bucket.restored();
    let store = Store::open(Arc::new(disk.clone()), StoreOptions::default()).unwrap();
    assert_eq!(texts(&store.open_existing(&name("a")).unwrap().unwrap()), records(0..2));
    store.close();
    drop(store);
    Restore::new(bucket.clone()).take_over().onto(Arc::new(disk.clone()), &mut |_| ()).unwrap();
    Owner::start(&disk, &bucket.options()).unwrap().close();
}

// NC-BKT-048
#[test]
fn a_snapshot_of_the_volume_neither_ends_the_backup_nor_brings_a_deleted_channel_back() {
    let (disk, bucket, _) = backed_up(2);
    let owner = Owner::start(&disk, &bucket.options()).unwrap();
    owner.uploaded();
    let snapshot = disk.fork(2);
    owner.store.delete(&name("a")).unwrap();
    owner.uploaded();
    assert_eq!(refusal(Owner::start(&snapshot.fork(3), &bucket.options())), BucketError::NotRestored);
    owner.close();
    assert_eq!(refusal(Owner::start(&snapshot.fork(3), &bucket.options())), BucketError::NotRestored);
    assert_eq!(refusal(bucket.restore(&snapshot)), BucketError::NotRestored);
    Owner::start(&disk, &bucket.options()).unwrap().close();
}

#[test]
fn a_restore_that_leaves_the_bucket_can_neither_take_over_nor_leave_records_there() {
    let (_, bucket, _) = backed_up(2);
    for option in [Restore::take_over, Restore::newest] {
        let restored = bucket.restore_with(|restore| option(restore.salvage()));
        assert!(matches!(refusal(restored), BucketError::Refused(_)));
    }
}

// NC-BKT-043
#[test]
fn an_old_copy_of_the_disk_that_has_gone_on_is_not_overwritten() {
    let (disk, bucket, _) = backed_up(2);
    let owner = Owner::start(&disk, &bucket.options()).unwrap();
    let copy = disk.fork(2);
    // Without a mark, as from an earlier release, only the records show that it is old.
    for mark in copy.list("replica").unwrap().iter().filter(|name| name.ends_with(".sent")) {
        copy.remove_file(&format!("replica/{mark}")).unwrap();
    }
    let log = send(&owner.store, 2..5);
    owner.close();
    send(&open(&copy), 7..8);
    assert_eq!(
        refusal(Owner::start(&copy, &bucket.options())),
        BucketError::Diverged { path: segment(&log, 0) }
    );
    assert_eq!(stored(&copy), [records(0..2), records(7..8)].concat());
    assert_eq!(stored(&bucket.restored()), records(0..5));
}

// NC-BKT-002
#[test]
fn a_restore_is_whole_or_names_the_object_that_is_damaged() {
    let sample = super::format::sample();
    let objects = sample.objects().clone();
    let newest = objects.keys().rfind(|name| name.starts_with("journal")).unwrap();
    let mut named = std::collections::BTreeSet::new();
    for (object, is_removed) in
        objects.keys().flat_map(|object| [(object, false), (object, object != newest)])
    {
        sample.objects().insert(object.clone(), objects[object].iter().map(|byte| !byte).collect());
        sample.objects().retain(|name, _| !is_removed || name != object);
        let disk = SimDisk::new(1);
        let restored = sample.restore(&disk);
        *sample.objects() = objects.clone();
        if restored.is_err() {
            let error = refusal(restored);
            assert!(
                matches!(&error, BucketError::Damaged { object: name, .. } if name == object),
                "{object}: {error}"
            );
            assert!(disk.used() == 0 || matches!(try_open(&disk), Err(StoreError::NeedsBucket { .. })));
            named.insert(&object[..4]);
            sample.restore(&disk).unwrap();
        }
        assert_eq!(stored(&disk), records(8..12), "{object}");
    }
    assert_eq!(named, ["data", "jour"].into());

    sample.objects().retain(|name, _| name != "checkpoint/00000000000000000004");
    let only = "checkpoint/00000000000000000007";
    sample.objects().insert(only.to_owned(), "damaged".into());
    let error = refusal(sample.restore(&SimDisk::new(1)));
    assert!(matches!(&error, BucketError::Damaged { object, .. } if object == only), "{error}");
}
