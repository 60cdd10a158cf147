//! The list of deleted logs.

use std::sync::Arc;

use netchan_proto::wire::{CursorKey, Deletions, DeletionsPlace, DeletionsReply, PatternCursor};
use netchan_proto::{CursorName, Offset, Start, Timestamp};
use netchan_store::disk::SimDisk;
use netchan_store::{LogOptions, Store, shrink_tables};

use crate::rig::*;

fn open_at(disk: &SimDisk, clock: &HandClock) -> Store {
    Store::open(Arc::new(disk.clone()), options(clock)).unwrap()
}

fn cursor() -> CursorName {
    CursorName::new("c").unwrap()
}

/// Creates a channel with three records, whose cursor has passed one.
fn fill_three(store: &Store, channel: &str) {
    let log = store.create_or_open(&name(channel), &LogOptions::default()).unwrap();
    for _ in 0..3 {
        append(&log, "x");
    }
    log.sync().unwrap();
    let (cursors, key) = (store.cursors(), CursorKey { channel: name(channel), cursor: cursor() });
    cursors
        .set(&key, &cursors.resolve(&log, &Start::Offset(Offset(1))).unwrap(), true, Timestamp(0))
        .unwrap();
}

fn come_and_go(store: &Store, channel: &str) {
    fill_three(store, channel);
    store.delete(&name(channel)).unwrap();
}

fn page(store: &Store, pattern: &str, after: Option<u64>) -> DeletionsReply {
    let asked = Deletions::new(pattern.parse().unwrap(), Some(cursor()), after);
    store.deletions(&asked, |channel| channel.as_str() != "a/hidden")
}

fn set_place(store: &Store, pattern: &str, place: u64) {
    let asked = PatternCursor::new(pattern.parse().unwrap(), cursor(), DeletionsPlace::After(place));
    store.cursors().renew_pattern(&asked, Timestamp(0)).unwrap();
}

// NC-REM-012
#[test]
fn after_any_power_cut_a_log_is_either_there_or_in_the_list_with_its_offsets() {
    for is_open in [true, false] {
        for cut in 1.. {
            let (disk, clock) = (SimDisk::new(cut), HandClock::default());
            let mut store = open_at(&disk, &clock);
            fill_three(&store, "a");
            if !is_open {
                disk.kill();
                store = open_at(&disk, &clock);
            }
            disk.cut_power_at(cut);
            let is_deleted = store.delete(&name("a")).is_ok();
            disk.crash();
            let store = open_at(&disk, &clock);
            let listed = page(&store, "*", Some(Deletions::BEGINNING)).deletions;
            let offsets: Vec<_> = listed.iter().map(|it| (it.first, it.end, it.cursor)).collect();
            let expected =
                (!store.contains(&name("a"))).then_some((Offset(0), Some(Offset(3)), Some(Offset(1))));
            assert_eq!(offsets, Vec::from_iter(expected), "cut {cut}");
            if is_deleted {
                assert!(cut > 3 && expected.is_some());
                break;
            }
        }
    }
}

// NC-REM-007, NC-REM-011
#[test]
fn pages_have_the_visible_deletions_after_the_place() {
    let store = open_at(&SimDisk::new(1), &HandClock::default());
    come_and_go(&store, "a/before");
    let first = page(&store, "a/*", None);
    assert!(first.after.is_none() && first.deletions.is_empty());
    set_place(&store, "a/*", u64::MAX - 1);
    set_place(&store, "a/*", Deletions::BEGINNING);
    let names: Vec<_> = (0..200).map(|number| format!("a/{number}")).collect();
    ["b", "a/hidden"]
        .into_iter()
        .chain(names.iter().map(String::as_str))
        .for_each(|it| come_and_go(&store, it));

    let one = page(&store, "a/*", None);
    let two = page(&store, "a/*", Some(one.next));
    assert_eq!((one.after, one.more, two.more), (Some(first.next), true, false));
    assert_eq!(
        one.deletions.iter().chain(&two.deletions).map(|it| it.name.to_string()).collect::<Vec<_>>(),
        names
    );
}

// NC-REM-013
#[test]
fn a_restored_store_gives_no_number_again() {
    let (disk, clock) = (SimDisk::new(1), HandClock::default());
    clock.set(1 << 60);
    let (store, backup) = (open_at(&disk, &clock), disk.fork(2));
    ["a", "b"].into_iter().for_each(|channel| come_and_go(&store, channel));
    let place = page(&store, "*", None).next;
    backup.crash();
    clock.set((1 << 60) + 1_000_000_000);
    let restored = open_at(&backup, &clock);
    come_and_go(&restored, "c");
    assert_eq!(page(&restored, "*", Some(place)).deletions.len(), 1);
}

// NC-REM-014
#[test]
fn only_those_who_may_lack_a_dropped_deletion_are_told_so() {
    shrink_tables(true);
    let store = open_at(&SimDisk::new(1), &HandClock::default());
    ["a/*", "b/*"].into_iter().for_each(|pattern| set_place(&store, pattern, Deletions::BEGINNING));
    (0..100).for_each(|number| come_and_go(&store, &format!("a/{number}")));
    assert_eq!(store.state().scan(b"deleted/").len(), 32);

    let lacking = page(&store, "a/*", None);
    assert!(lacking.missed.is_some_and(|missed| missed < lacking.deletions[0].number));
    assert_eq!(lacking.deletions.len(), 32);
    assert_eq!(page(&store, "b/*", None).missed, None);
    assert_eq!(page(&store, "c/*", Some(Deletions::BEGINNING)).missed, lacking.missed);
    set_place(&store, "a/*", lacking.next);
    (0..100).for_each(|number| come_and_go(&store, &format!("b/{number}")));
    assert_eq!(page(&store, "a/*", None).missed, None);
}

// NC-REM-014
#[test]
#[ignore = "slow"]
fn many_cursors_do_not_make_the_list_large() {
    let store = open_at(&SimDisk::new(1), &HandClock::default());
    let (cursors, channel) = (store.cursors(), name("a"));
    for _ in 0..120 {
        let log = store.create_or_open(&channel, &LogOptions::default()).unwrap();
        let at = cursors.resolve(&log, &Start::ZERO).unwrap();
        let key =
            |number| CursorKey { channel: channel.clone(), cursor: format!("{number:064}").parse().unwrap() };
        let set_all = |cursors: &netchan_store::Cursors| {
            (0..1024).for_each(|number| drop(cursors.set(&key(number), &at, true, Timestamp(0)).unwrap()));
        };
        cursors.with_one_sync(set_all).unwrap();
        store.delete(&channel).unwrap();
    }
    let bytes: usize = store.state().scan(b"deleted/").iter().map(|(_, value)| value.len()).sum();
    assert!((8_000_000..=8 << 20).contains(&bytes), "{bytes}");
}

// NC-REM-012
#[test]
fn a_deletion_is_listed_although_the_state_log_cannot_be_opened_again() {
    let disk = SimDisk::new(1);
    let clock = HandClock::default();
    let hooked = Arc::new(HookedDisk::new(disk.clone()));
    let store = Store::open(Arc::<HookedDisk>::clone(&hooked), options(&clock)).unwrap();
    fill_three(&store, "a/1");
    disk.fail_sync(1);
    store.state().put(b"key", b"lost").unwrap_err();
    hooked.refuse_opening(Some("state/"));
    store.delete(&name("a/1")).unwrap();
    store.state().put(b"key", b"refused").unwrap_err();
    hooked.refuse_opening(None);
    assert_eq!(page(&store, "a/*", Some(Deletions::BEGINNING)).deletions.len(), 1);
    store.state().put(b"key", b"kept").unwrap();
    disk.lose_all();
    assert_eq!(page(&open_at(&disk, &clock), "a/*", Some(Deletions::BEGINNING)).deletions.len(), 1);
}

// NC-REM-012
#[test]
fn a_deletion_on_a_disk_without_a_free_byte_is_listed() {
    let (disk, clock) = (SimDisk::new(1), HandClock::default());
    let store = open_at(&disk, &clock);
    fill_three(&store, "a/1");
    disk.set_capacity(0);
    (0..1_000).find(|_| store.state().put(b"key", &[0; 60_000]).is_err()).unwrap();
    store.delete(&name("a/1")).unwrap();
    assert_eq!(page(&store, "a/*", Some(Deletions::BEGINNING)).deletions.len(), 1);
    disk.set_capacity(u64::MAX);
    store.state().put(b"key", b"kept").unwrap();
    disk.lose_all();
    assert_eq!(page(&open_at(&disk, &clock), "a/*", Some(Deletions::BEGINNING)).deletions.len(), 1);
}
