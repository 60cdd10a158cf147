//! The cursors of a restored directory.

use netchan_proto::wire::{CursorKey, DeletionsPlace, PatternCursor};
use netchan_proto::{CursorName, Offset, Positions, Start, Timestamp};
use netchan_store::bucket::BucketMode;

use super::*;

const NOW: Timestamp = Timestamp(1);

fn key(cursor: &str) -> CursorKey {
    CursorKey { channel: name("a"), cursor: CursorName::new(cursor).unwrap() }
}

fn at(store: &Store, offset: u64) -> Positions {
    store.cursors().resolve(&send(store, 0..0), &Start::Offset(Offset(offset))).unwrap()
}

/// A bucket with three records, and cursors after the first.
fn with_cursors(mode: BucketMode, cursors: &[&str]) -> (SimDisk, Memory) {
    let (disk, bucket) = (sim_disk(1), Memory::default());
    let owner = Owner::start(&disk, &bucket.options().mode(mode)).unwrap();
    send(&owner.store, 0..3);
    for cursor in cursors {
        owner.store.cursors().take(&key(cursor), None, Some(&at(&owner.store, 1)), NOW).unwrap();
    }
    owner.close();
    (disk, bucket)
}

/// The offset of the roll-back that the cursor's next receiver is told.
fn roll_back(store: &Store, cursor: &str) -> Option<u64> {
    let position = store.cursors().take(&key(cursor), None, None, NOW).unwrap().position.only().unwrap();
    let resolved = send(store, 0..0).resolve(&Start::Resume(position)).unwrap();
    resolved.rolled_back.map(|it| it.end.0)
}

/// NC-CUR-045, NC-POS-036, NC-BKT-080, NC-DSK-195
#[test]
fn each_receiver_is_told_a_roll_back_until_its_cursor_is_committed_or_set() {
    let names = ["committed", "advanced", "set", "silent"];
    let disk = with_cursors(BucketMode::Backup, &names).1.restored();
    let store = open(&disk);
    assert_eq!(names.map(|name| roll_back(&store, name)), [Some(1); 4]);
    let (cursors, log) = (store.cursors(), send(&store, 3..5));
    for (name, offset) in [("committed", Some(1)), ("advanced", Some(4)), ("silent", None)] {
        let taken = cursors.take(&key(name), None, None, NOW).unwrap();
        let position = offset.map_or(taken.position, |offset| at(&store, offset));
        cursors.commit(&log, &key(name), taken.generation, &position, NOW).unwrap();
    }
    cursors.set(&key("set"), &at(&store, 1), false, NOW).unwrap();
    assert_eq!(cursors.get(&key("silent")).unwrap().position, at(&store, 1));
    store.close();
    let store = open(&disk);
    assert_eq!(names.map(|name| roll_back(&store, name)), [None, None, None, Some(1)]);
}

/// NC-BKT-080
#[test]
fn nothing_is_rolled_back_in_the_owners_directory_nor_from_a_bucket_in_safe_mode() {
    let (disk, bucket) = with_cursors(BucketMode::Backup, &["c"]);
    bucket.restore(&disk).unwrap();
    assert_eq!(roll_back(&open(&disk), "c"), None);
    let bucket = with_cursors(BucketMode::Safe, &["c"]).1;
    assert_eq!(roll_back(&open(&bucket.restored()), "c"), None);
    let part = bucket.restore_with(|restore| restore.channels("a".parse().unwrap())).unwrap().0;
    assert_eq!(roll_back(&open(&part), "c"), Some(1));
}

/// NC-BKT-080
#[test]
fn a_directory_that_was_only_opened_after_its_restore_continues_the_backup() {
    let bucket = with_cursors(BucketMode::Backup, &["c"]).1;
    let disk = bucket.restored();
    Store::open(Arc::new(disk.clone()), StoreOptions::default()).unwrap().close();
    let owner = Owner::start(&disk, &bucket.options()).unwrap();
    assert_eq!(roll_back(&owner.store, "c"), Some(1));
    owner.close();
}

/// NC-BKT-046
#[test]
fn the_place_of_a_push_without_a_cursor_is_no_change_of_a_restored_directory() {
    for (pattern, continues) in
        [(PatternCursor::stand_in(["push"]).unwrap(), true), ("**".parse().unwrap(), false)]
    {
        let bucket = with_cursors(BucketMode::Backup, &[]).1;
        let disk = bucket.restored();
        let store = Store::open(Arc::new(disk.clone()), StoreOptions::default()).unwrap();
        let place = PatternCursor::new(pattern, CursorName::new("push").unwrap(), DeletionsPlace::After(1));
        store.cursors().renew_pattern(&place, NOW).unwrap();
        store.close();
        assert_eq!(Owner::start(&disk, &bucket.options()).map(Owner::close).is_ok(), continues);
    }
}
