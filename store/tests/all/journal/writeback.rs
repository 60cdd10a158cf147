//! The system fails to write the segments while only the journal has their records, and tells whoever syncs them next.

use netchan_store::LogError;
use netchan_store::disk::Open;

use super::*;

/// A store whose segments the system has just failed to write, and the records of each channel.
fn failed() -> (Busy, Vec<String>) {
    let busy =
        Busy::on(SimDisk::new(1), |options| StoreOptions { idle_after: std::time::Duration::MAX, ..options });
    // They outgrow a small log, so that closing has reserved space to release.
    let sent: Vec<_> = (0..3).map(|number| format!("{number:03000}")).collect();
    sent.iter().for_each(|text| _ = busy.write(10, text));
    busy.disk.lose_writeback();
    (busy, sent)
}

#[track_caller]
fn assert_only_in_segments(disk: &SimDisk, sent: &[String]) {
    disk.lose_all();
    assert!(!has_journal(disk));
    assert!((0..10).all(|index| records(disk, &format!("c{index}")) == sent));
}

// NC-JRN-017
#[test]
fn a_stop_saves_the_records() {
    let (busy, sent) = failed();
    busy.store.close();
    assert_only_in_segments(&busy.disk, &sent);
}

// NC-JRN-017
#[test]
fn a_stop_that_is_the_first_to_be_told_saves_them_too() {
    let busy = Busy::new();
    busy.write(10, "one");
    busy.disk.lose_writeback();
    busy.store.close();
    assert_only_in_segments(&busy.disk, &["one".to_owned()]);
}

// NC-JRN-017
#[test]
fn a_repeated_checkpoint_saves_them_beside_the_open_logs() {
    let (busy, sent) = failed();
    busy.wait(31);
    assert!(has_journal(&busy.disk));
    busy.wait(11);
    assert!(busy.logs.iter().all(|log| texts(log) == sent));
    assert_only_in_segments(&busy.disk, &sent);
}

// NC-JRN-017
#[test]
fn a_start_or_a_repair_saves_them_although_only_a_killed_process_was_told() {
    let tools: [fn(&SimDisk); 2] =
        [|disk| try_open(disk).unwrap().close(), |disk| repair(disk, &[], false, |_| (), |_| ()).unwrap()];
    for tool in tools {
        let (busy, sent) = failed();
        busy.wait(31);
        busy.disk.kill();
        tool(&busy.disk);
        assert_only_in_segments(&busy.disk, &sent);
    }
}

// NC-JRN-013
#[test]
fn a_checkpoint_saves_them_although_only_another_program_was_told() {
    let busy = Busy::new();
    // The block of the next records is on the disk after this checkpoint, so it takes writes again after a failed one.
    busy.write(10, "one");
    busy.wait(31);
    busy.write(10, "two");
    // The logs close their files, and those that they open later report no error that is known.
    busy.wait(11);
    busy.wait(11);
    busy.disk.lose_writeback();
    for log in &busy.logs {
        assert!(busy.disk.open(&segment(log, 0), Open::Write).unwrap().sync().is_err());
    }
    busy.store.close();
    assert_only_in_segments(&busy.disk, &["one".to_owned(), "two".to_owned()]);
}

// NC-JRN-018
#[test]
fn a_log_acknowledges_nothing_after_a_failure_that_only_a_checkpoint_was_told() {
    let busy = Busy::new();
    busy.write(10, "one");
    // The logs close their files, and those that they open later report no error that is known.
    busy.wait(11);
    busy.wait(11);
    busy.disk.lose_writeback();
    busy.wait(11);
    let log = &busy.logs[0];
    append(log, "refused");
    assert!(log.sync().is_err() && log.poisoned().is_some());

    let log = busy.store.open_existing(log.name()).unwrap().unwrap();
    append(&log, "last");
    log.sync().unwrap();
    busy.wait(11);
    assert_eq!(counter(&busy.store, Counter::JOURNAL_CHECKPOINTS), 1);
    busy.disk.lose_all();
    assert_eq!(records(&busy.disk, "c0"), ["one", "refused", "last"]);
}

/// A store with one record in each channel. The system has failed to write them, and has forgotten that of the first.
fn forgotten() -> Busy {
    let busy = Busy::new();
    busy.write(10, "one");
    // The logs drop their newest records from memory.
    busy.wait(11);
    busy.wait(11);
    busy.disk.lose_writeback();
    busy.disk.open(&segment(&busy.logs[0], 0), Open::Read).unwrap().drop_cached(0..u64::MAX);
    busy
}

// NC-JRN-019
#[test]
fn a_suspect_log_is_read_with_its_entries_although_they_cannot_be_written() {
    let busy = forgotten();
    busy.wait(11);
    busy.disk.set_read_only(true);
    busy.disk.open(&segment(&busy.logs[0], 0), Open::Read).unwrap().drop_cached(0..u64::MAX);
    busy.wait(11);
    assert_eq!(texts(&busy.logs[0]), ["one"]);
}

// NC-JRN-017
#[test]
fn records_that_a_reader_has_missed_are_read_once_they_are_restored() {
    let busy = forgotten();
    let log = &busy.logs[0];
    assert!(matches!(log.read(Offset(0), 1000), Err(LogError::Damaged { .. })));
    busy.wait(11);
    busy.wait(11);
    assert_eq!(texts(&busy.store.open_existing(log.name()).unwrap().unwrap()), ["one"]);
}

// NC-JRN-017
#[test]
fn a_log_that_is_opened_while_its_checkpoint_fails_stays_suspect() {
    let (disk, clock) = (SimDisk::new(1), HandClock::default());
    let hooked = Arc::new(HookedDisk::new(disk.clone()));
    let options = StoreOptions { idle_after: std::time::Duration::from_secs(1), ..options(&clock) };
    let store = Store::open(Arc::clone(&hooked) as _, options).unwrap();
    let names: Vec<_> = (0..10).map(|index| name(&format!("c{index}"))).collect();
    names
        .iter()
        .for_each(|name| _ = append(&store.create_or_open(name, &LogOptions::default()).unwrap(), "one"));
    let wait = |seconds: i64| {
        clock.set(clock.now().0 + seconds * SECOND);
        store.run_commits(clock.now());
    };
    [0, 2, 2, 2, 2].into_iter().for_each(wait);
    assert_eq!(counter(&store, Counter::LOGS_OPEN), 0);
    disk.lose_writeback();

    // The opening has found its log not suspect when the whole checkpoint runs, and fails.
    let (checkpointing, later) = (store.clone(), clock.now().plus_nanos(31 * SECOND));
    hooked.on_open_for_writing(move || _ = checkpointing.run_commits(later));
    clock.set(later.0);
    store.open_existing(&names[0]).unwrap();
    assert_eq!(counter(&store, Counter::JOURNAL_CHECKPOINTS), 0);
    wait(11);
    assert_only_in_segments(&disk, &["one".to_owned()]);
}
