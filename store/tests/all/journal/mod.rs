//! The commit journal: many logs share one sync (spec/34-journal.md).

mod model;
mod parallel;
mod writeback;

use std::io::ErrorKind;
use std::num::NonZeroUsize;
use std::sync::Arc;

use netchan_proto::crc::crc32c;
use netchan_proto::wire::Counter;
use netchan_proto::{Durability, Offset, ProducerId};
use netchan_store::disk::{Disk, Fault, SimDisk};
use netchan_store::{
    Clock, Commit, Log, LogOptions, RepairStep, Store, StoreError, StoreOptions, renew_ids, repair, verify,
};

use crate::append_queue::published;
use crate::rig::{HandClock, HookedDisk, append, durable, name, options, segment, texts, try_open};

const JOURNAL: [&str; 2] = ["journal.0", "journal.1"];
const ROUNDS_AT: usize = 8192;
const SECOND: i64 = 1_000_000_000;

fn counter(store: &Store, wanted: Counter) -> u64 {
    store.counters().into_iter().find(|(counter, _)| *counter == wanted).unwrap().1
}

fn is_marked(disk: &SimDisk) -> bool {
    disk.contents("node").is_some_and(|node| node.starts_with(b"NCNODE02"))
}

fn has_journal(disk: &SimDisk) -> bool {
    JOURNAL.iter().any(|path| disk.size(path).is_ok())
}

/// A store with ten channels.
struct Busy {
    disk: SimDisk,
    clock: HandClock,
    store: Store,
    logs: Vec<Log>,
}

impl Busy {
    fn new() -> Busy {
        Busy::on(SimDisk::new(1), |options| options)
    }

    fn on(disk: SimDisk, change: impl Fn(StoreOptions) -> StoreOptions) -> Busy {
        let clock = HandClock::default();
        let store = Store::open(Arc::new(disk.clone()), change(options(&clock))).unwrap();
        let create =
            |index| store.create_or_open(&name(&format!("c{index}")), &LogOptions::default()).unwrap();
        Busy { logs: (0..10).map(create).collect(), disk, clock, store }
    }

    /// Commits a record in each of the first channels, and returns the number of syncs.
    fn write(&self, channels: usize, text: &str) -> u64 {
        let before = self.disk.syncs();
        let ends: Vec<_> = self.logs[..channels].iter().map(|log| append(log, text).plus(1)).collect();
        self.wait(0);
        assert!(self.logs.iter().zip(ends).all(|(log, end)| log.durable() == end));
        self.disk.syncs() - before
    }

    fn wait(&self, seconds: i64) {
        self.clock.set(self.clock.now().0 + seconds * SECOND);
        self.store.run_commits(self.clock.now());
    }

    /// The disk after two rounds and a power cut that has left them in the journal alone.
    fn cut() -> (SimDisk, Vec<String>) {
        let busy = Busy::new();
        busy.write(10, "one");
        busy.write(10, "two");
        busy.disk.lose_all();
        (busy.disk.clone(), busy.logs.iter().map(|log| segment(log, 0)).collect())
    }
}

fn records(disk: &SimDisk, channel: &str) -> Vec<String> {
    texts(&try_open(disk).unwrap().open_existing(&name(channel)).unwrap().unwrap())
}

fn problems(disk: &SimDisk) -> (u64, Vec<(String, u64)>) {
    let (mut records, mut problems) = (0, Vec::new());
    let each = |report: netchan_store::VerifyReport| {
        records += if report.name.is_some() { report.records } else { 0 };
        problems.extend(report.problems.into_iter().map(|problem| (problem.path, problem.byte)));
    };
    verify(disk, &[], each, |_| ()).unwrap();
    (records, problems)
}

fn change(disk: &SimDisk, path: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = disk.contents(path).unwrap();
    change(&mut bytes);
    disk.overwrite(path, bytes);
}

// NC-JRN-010
#[test]
fn eight_channels_with_small_commits_share_one_sync() {
    let busy = Busy::new();
    assert_eq!((busy.write(7, "few"), has_journal(&busy.disk)), (7, false));
    busy.write(8, "the first round");
    assert_eq!([busy.write(10, &"x".repeat(8000)), busy.write(10, &"x".repeat(8193))], [1, 10]);
    busy.store.disable_journal();
    assert_eq!(busy.write(10, "alone again"), 10);
}

// NC-JRN-010
#[test]
fn there_are_no_rounds_without_enough_space_or_files() {
    let limits: [fn(&SimDisk); 2] =
        [|disk| disk.set_capacity(70 << 20), |disk| disk.set_max_file_len(32 << 20)];
    for limit in limits {
        let busy = Busy::new();
        limit(&busy.disk);
        assert_eq!((busy.write(10, "one"), has_journal(&busy.disk)), (10, false));
    }
    let busy = Busy::on(SimDisk::new(1), |options| StoreOptions { max_open_files: 31, ..options });
    assert_eq!((busy.write(10, "one"), has_journal(&busy.disk)), (10, false));
}

// NC-JRN-003, NC-JRN-004
#[test]
fn a_file_has_the_documented_bytes() {
    let busy = Busy::new();
    busy.write(8, "one");
    let bytes = busy.disk.contents(JOURNAL[0]).unwrap();
    let (head, round) = (&bytes[..20], &bytes[ROUNDS_AT..]);
    assert_eq!((&head[..8], &head[16..]), (&b"NCJRNL01"[..], &crc32c(&head[..16]).to_le_bytes()[..]));
    assert_eq!(head, &bytes[4096..4116]);
    let entries = busy.logs[..8].iter().map(|log| {
        let batch = busy.disk.contents(&segment(log, 0)).unwrap().split_off(4096);
        [&log.id().0[..], &0_u64.to_le_bytes(), &4096_u64.to_le_bytes(), &batch].concat()
    });
    let entries = entries.collect::<Vec<_>>().concat();
    let checked = [&u32::try_from(entries.len()).unwrap().to_le_bytes()[..], &entries].concat();
    assert!(round.starts_with(&[&head[8..16], &crc32c(&checked).to_le_bytes(), &checked].concat()));
}

// NC-JRN-011, NC-JRN-020
#[test]
fn a_checkpoint_follows_after_30_seconds_and_the_files_go_after_a_quiet_minute() {
    let busy = Busy::new();
    busy.write(10, "one");
    let state = || {
        (counter(&busy.store, Counter::JOURNAL_CHECKPOINTS), has_journal(&busy.disk), is_marked(&busy.disk))
    };
    let states = [29, 2, 58, 3].map(|seconds| (busy.wait(seconds), state()).1);
    assert_eq!(states, [(0, true, true), (1, true, true), (1, true, true), (2, false, false)]);
    busy.write(10, "two");
    assert!(is_marked(&busy.disk));
    busy.store.close();
    busy.disk.lose_all();
    assert!(!has_journal(&busy.disk) && !is_marked(&busy.disk));
    assert_eq!(records(&busy.disk, "c9"), ["one", "two"]);
}

// NC-JRN-011
#[test]
#[ignore = "slow"]
fn steady_use_keeps_both_files_at_their_size() {
    let (busy, text) = (Busy::new(), "x".repeat(8000));
    (0..1300).for_each(|_| _ = busy.write(10, &text));
    assert_eq!(counter(&busy.store, Counter::JOURNAL_CHECKPOINTS), 3);
    assert!(JOURNAL.iter().all(|path| (32 << 20..33 << 20).contains(&busy.disk.size(path).unwrap())));
}

#[test]
fn a_clock_that_is_set_back_puts_no_checkpoint_off() {
    let busy = Busy::new();
    busy.wait(86_400);
    busy.write(10, "one");
    busy.wait(-86_400);
    assert_eq!(counter(&busy.store, Counter::JOURNAL_CHECKPOINTS), 1);
}

// NC-JRN-012
#[test]
fn after_a_failed_round_each_log_syncs_its_own_file_and_rounds_resume_later() {
    let busy = Busy::new();
    busy.write(10, "one");
    busy.disk.fail_sync(1);
    assert_eq!([busy.write(10, "two"), busy.write(10, "three")], [11, 10]);
    busy.wait(11);
    busy.write(10, "four");
    assert_eq!(busy.write(10, "five"), 1);
    busy.disk.lose_all();
    assert_eq!(records(&busy.disk, "c3"), ["one", "two", "three", "four", "five"]);
}

// NC-JRN-013
#[test]
fn a_failed_checkpoint_keeps_the_journal_and_is_repeated() {
    let busy =
        Busy::on(SimDisk::new(1), |options| StoreOptions { idle_after: std::time::Duration::MAX, ..options });
    busy.write(10, "one");
    busy.disk.fail_sync(3);
    busy.wait(31);
    let (cut, before) = (busy.disk.fork(1), busy.disk.syncs());
    cut.lose_all();
    assert!((0..10).all(|index| records(&cut, &format!("c{index}")) == ["one"]));
    busy.wait(11);
    assert_eq!(
        busy.disk.syncs() - before,
        3,
        "the one segment before and after it is read again, and `node`"
    );
    busy.disk.lose_all();
    assert!(
        !has_journal(&busy.disk) && (0..10).all(|index| records(&busy.disk, &format!("c{index}")) == ["one"])
    );
}

// NC-JRN-014, NC-JRN-021
#[test]
fn every_reader_of_a_directory_finds_the_records_of_the_journal() {
    let (disk, segments) = Busy::cut();
    assert_eq!((disk.size(&segments[0]).unwrap(), problems(&disk)), (4096, (20, Vec::new())));
    repair(&disk, &[], true, |report| assert!(report.is_clean(), "{report:?}"), |_| ()).unwrap();
    disk.set_read_only(true);
    assert_eq!(records(&disk, "c0"), ["one", "two"]);
    disk.set_read_only(false);
    assert_eq!(disk.size(&segments[0]).unwrap(), 4096, "none of them has changed a segment");
    let tools: [fn(&SimDisk); 3] = [
        |disk| repair(disk, &[name("c5")], false, |report| assert!(report.is_clean()), |_| ()).unwrap(),
        |disk| _ = renew_ids(Arc::new(disk.clone()), |_| Ok(())).unwrap(),
        |disk| {
            disk.remove_file("node").unwrap();
            let store = try_open(disk).unwrap();
            assert!(is_marked(disk));
            store.close();
        },
    ];
    for tool in tools {
        let disk = disk.fork(1);
        tool(&disk);
        disk.lose_all();
        assert!(!has_journal(&disk) && !is_marked(&disk));
        assert_eq!(records(&disk, "c0"), ["one", "two"]);
    }
}

// NC-JRN-014
#[test]
fn a_full_disk_opens_and_a_channel_that_lacks_records_waits_for_space() {
    let busy = Busy::new();
    busy.write(10, "one");
    busy.disk.kill();
    busy.disk.set_full(true);
    assert_eq!(records(&busy.disk, "c0"), ["one"]);
    let (disk, _) = Busy::cut();
    disk.set_full(true);
    let store = try_open(&disk).unwrap();
    let refused = store.open_existing(&name("c0")).unwrap_err();
    assert!(matches!(refused, StoreError::Io { source, .. } if source.kind() == ErrorKind::StorageFull));
    store.delete(&name("c1")).unwrap();
    disk.set_full(false);
    assert_eq!(texts(&store.open_existing(&name("c0")).unwrap().unwrap()), ["one", "two"]);
}

// NC-JRN-001
#[test]
fn each_batch_of_a_log_has_its_own_place() {
    let (busy, producer) = (Busy::new(), ProducerId([1; 16]));
    let log = &busy.logs[0];
    log.append_batch(&log.claim(producer), &published(producer, 0, "published")).unwrap();
    busy.write(10, "own");
    assert_eq!(counter(&busy.store, Counter::JOURNAL_ROUNDS), 1);
    busy.disk.lose_all();
    assert_eq!(records(&busy.disk, "c0"), ["published", "own"]);
}

// NC-JRN-001
#[test]
fn a_failed_deletion_brings_no_truncated_record_back() {
    let mut failed = 0;
    for operation in 1..6 {
        let busy = Busy::new();
        busy.write(10, "one");
        busy.write(10, "two");
        busy.logs[0].truncate_before(Offset(1)).unwrap();
        busy.disk.fail_at(operation, Fault::Io);
        if busy.store.delete(&name("c0")).is_err()
            && let Some(log) = busy.store.open_existing(&name("c0")).unwrap()
        {
            assert_eq!(log.first(), Offset(1));
            failed += 1;
        }
    }
    assert!(failed > 0);
}

// NC-JRN-014
#[test]
fn either_file_may_have_the_older_rounds() {
    let (disk, _) = Busy::cut();
    let both = disk.contents(JOURNAL[0]).unwrap();
    let second = ROUNDS_AT + 16 + u32::from_le_bytes(*both[ROUNDS_AT + 12..].first_chunk().unwrap()) as usize;
    disk.overwrite(JOURNAL[0], [&both[..ROUNDS_AT], &both[second..]].concat());
    disk.overwrite(JOURNAL[1], both[..second].to_vec());
    assert_eq!(problems(&disk), (20, Vec::new()));
    assert_eq!(records(&disk, "c0"), ["one", "two"]);
}

// NC-JRN-016
#[test]
fn entries_outlast_a_removal_that_is_not_durable() {
    let busy = Busy::new();
    busy.write(10, "one");
    let (removed, dir) = (segment(&busy.logs[0], 0), format!("channels/{}", busy.logs[1].id()));
    busy.disk.remove_file(&removed).unwrap();
    busy.disk.rename(&dir, &format!("{dir}.trash")).unwrap();
    busy.wait(31);
    busy.disk.rename(&format!("{dir}.trash"), &dir).unwrap();
    busy.disk.sync_dir("channels").unwrap();
    busy.disk.lose_all();
    assert!(busy.disk.size(&removed).is_err(), "a segment is back without its records");
    assert_eq!(records(&busy.disk, "c1"), ["one"]);
}

// NC-JRN-005
#[test]
fn damage_before_an_intact_round_is_reported_and_a_torn_round_is_not() {
    let (good, _) = Busy::cut();
    let end = good.contents(JOURNAL[0]).unwrap().iter().rposition(|byte| *byte != 0).unwrap();
    let flipped = |bytes: &[usize]| {
        let disk = good.fork(1);
        change(&disk, JOURNAL[0], |file| bytes.iter().for_each(|at| file[*at] ^= 1));
        disk
    };
    assert_eq!(problems(&flipped(&[end])), (10, Vec::new()));
    assert_eq!(problems(&flipped(&[9])), (20, Vec::new()), "the second head is enough");
    assert_eq!(problems(&flipped(&[9, 4096 + 9])), (0, vec![(JOURNAL[0].to_owned(), 0)]));
    let disk = flipped(&[ROUNDS_AT + 100]);
    assert_eq!(problems(&disk).1[0], (JOURNAL[0].to_owned(), ROUNDS_AT as u64));
    let damaged = disk.contents(JOURNAL[0]);
    let log = try_open(&disk).unwrap().open_existing(&name("c0")).unwrap().unwrap();
    let (records, holes) = crate::rig::read_from(&log, Offset::ZERO, 1 << 20);
    assert_eq!((records.len(), holes), (1, vec![(Offset(0), Offset(1))]));
    assert_eq!(disk.contents("journal.0.bad"), damaged);
    for is_dry_run in [true, false] {
        let disk = flipped(&[ROUNDS_AT + 100]);
        assert_eq!(set_aside(&disk, is_dry_run), ["journal.0.bad"]);
        assert_eq!(disk.contents("journal.0.bad"), damaged.clone().filter(|_| !is_dry_run));
    }
}

/// Repairs, and returns the copies of the journal that are reported.
fn set_aside(disk: &dyn Disk, is_dry_run: bool) -> Vec<String> {
    let mut steps = Vec::new();
    repair(disk, &[], is_dry_run, |report| steps.extend(report.steps), |_| ()).unwrap();
    let copy = |step| match step {
        RepairStep::SetAside { path, to, .. } if JOURNAL.contains(&&*path) => Some(to),
        _ => None,
    };
    steps.into_iter().filter_map(copy).collect()
}

// NC-JRN-006
#[test]
fn an_unreadable_page_stops_a_start_and_a_repair_uses_the_others() {
    let (disk, _) = Busy::cut();
    let failing = Arc::new(HookedDisk::new(disk.clone()).with_bad_byte(JOURNAL[0], 0));
    let refused = Store::open(Arc::clone(&failing) as _, options(&HandClock::default())).unwrap_err();
    assert!(refused.to_string().contains(JOURNAL[0]), "{refused}");
    assert_eq!(set_aside(&*failing, false), ["journal.0.bad"]);
    assert_eq!((has_journal(&disk), records(&disk, "c0")), (false, vec!["one".into(), "two".into()]));
}

// NC-JRN-010
#[test]
fn a_checkpoint_removes_the_journal_from_a_nearly_full_volume() {
    let busy = Busy::on(SimDisk::new(1), |options| StoreOptions { min_free_percent: 5, ..options });
    busy.write(10, "one");
    busy.disk.set_capacity(busy.disk.used() / 100 * 103);
    busy.wait(31);
    assert!(!has_journal(&busy.disk) && !is_marked(&busy.disk));
    busy.disk.lose_all();
    assert_eq!(records(&busy.disk, "c0"), ["one"]);
}

// NC-JRN-003
#[test]
fn a_journal_of_a_later_format_is_refused() {
    let (disk, _) = Busy::cut();
    change(&disk, JOURNAL[1], |file| {
        file[7] = b'2';
        let crc = crc32c(&file[..16]);
        file[16..20].copy_from_slice(&crc.to_le_bytes());
    });
    assert!(matches!(try_open(&disk), Err(StoreError::LaterFormat { .. })));
}

// NC-JRN-022
#[test]
fn a_backup_that_is_unpacked_over_a_journal_is_refused_and_nothing_is_changed() {
    let busy = Busy::new();
    busy.write(7, "saved");
    let backup = busy.disk.fork(1);
    busy.write(10, "later");
    let disk = busy.disk.clone();
    disk.kill();
    for path in busy.logs.iter().map(|log| segment(log, 0)).chain(["node".to_owned()]) {
        disk.overwrite(&path, backup.contents(&path).unwrap());
    }
    let before = disk.operations();
    for is_read_only in [true, false] {
        disk.set_read_only(is_read_only);
        assert!(matches!(try_open(&disk), Err(StoreError::ForeignJournal)));
    }
    assert!(matches!(repair(&disk, &[], false, |_| (), |_| ()), Err(StoreError::ForeignJournal)));
    let refusal = verify(&disk, &[], |_| (), |_| ()).unwrap_err().to_string();
    assert!(refusal.contains("into an empty directory"), "{refusal}");
    assert_eq!(disk.operations(), before);

    JOURNAL.iter().for_each(|path| disk.remove_file(path).unwrap());
    assert_eq!(records(&disk, "c0"), ["saved"]);
}

// NC-JRN-022
#[test]
fn a_power_cut_while_a_missing_node_is_created_leaves_the_journal_usable() {
    for operation in 1..12 {
        let (disk, _) = Busy::cut();
        disk.remove_file("node").unwrap();
        disk.cut_power_at(operation);
        drop(try_open(&disk));
        disk.crash();
        assert_eq!(records(&disk, "c0"), ["one", "two"]);
    }
}

// NC-DSK-163
#[test]
fn a_shared_folder_keeps_no_page_unwritten_after_a_commit() {
    for durability in [Durability::Sync, Durability::Interval, Durability::Os] {
        let (disk, clock) = (SimDisk::new(1), HandClock::default());
        let store = Store::open(Arc::new(HookedDisk::new(disk.clone()).shared()), options(&clock)).unwrap();
        let options = LogOptions { durability, ..LogOptions::default() };
        let create = |index| store.create_or_open(&name(&format!("c{index}")), &options).unwrap();
        let logs: Vec<_> = (0..10).map(create).collect();
        // The first record of a run is always synced.
        for text in ["one", "two"] {
            logs.iter().for_each(|log| _ = append(log, text));
            store.run_commits(clock.now());
        }
        disk.lose_all();
        assert!(!has_journal(&disk));
        assert!(logs.iter().all(|log| records(&disk, log.name().as_str()) == ["one", "two"]), "{durability}");
    }
}

// NC-JRN-015
#[test]
fn entries_do_not_replace_what_an_earlier_release_has_written_without_them() {
    let (disk, _) = Busy::cut();
    disk.rename(JOURNAL[0], "hidden").unwrap();
    let store = try_open(&disk).unwrap();
    append(&store.open_existing(&name("c0")).unwrap().unwrap(), "a longer record in their place");
    store.close();
    disk.rename("hidden", JOURNAL[0]).unwrap();
    disk.remove_file("node").unwrap(); // with it, the journal is refused
    assert_eq!(problems(&disk), (19, Vec::new()));
    try_open(&disk).unwrap().close();
    assert_eq!(records(&disk, "c0"), ["a longer record in their place"]);
    assert_eq!(records(&disk, "c1"), ["one", "two"]);
}

#[test]
fn threads_that_each_await_their_record_lose_none_in_a_power_cut() {
    let threads = Commit::Threads(NonZeroUsize::new(2).unwrap());
    let disk = SimDisk::new(1);
    let store =
        Store::open(Arc::new(disk.clone()), StoreOptions { commit: threads, ..StoreOptions::default() })
            .unwrap();
    let options = LogOptions { durability: Durability::Sync, ..LogOptions::default() };
    let logs: Vec<_> =
        (0..40).map(|index| store.create_or_open(&name(&format!("c{index}")), &options).unwrap()).collect();
    while counter(&store, Counter::JOURNAL_ROUNDS) < 100 {
        std::thread::scope(|scope| {
            for share in logs.chunks(10) {
                scope.spawn(move || {
                    let ends: Vec<_> = share.iter().map(|log| append(log, "record").plus(1)).collect();
                    share.iter().zip(ends).for_each(|(log, end)| durable(log, end));
                });
            }
        });
    }
    let cut = disk.fork(1);
    cut.lose_all();
    assert!(logs.iter().all(|log| records(&cut, log.name().as_str()).len() as u64 == log.queued().0));
}
