//! Copies of a log that both go on: a restored backup, or a data directory that was copied to another machine. A position of one
//! is recognised in the other, and no record is skipped in silence.

use crate::rig::*;
use netchan_proto::{Durability, Epoch, Offset, Position, Start};
use netchan_store::disk::SimDisk;
use netchan_store::{Log, LogError, Resolved, RolledBack, Store, StoreOptions};

const SECOND: i64 = 1_000_000_000;

/// A data directory on a machine whose clock is set by hand.
struct Copy {
    disk: SimDisk,
    clock: HandClock,
    store: Store,
    log: Log,
}

impl Copy {
    fn open(disk: SimDisk, clock: &HandClock) -> Copy {
        let options = StoreOptions { seed: Some(7 + disk.operations()), ..options(clock) };
        let store = Store::open(std::sync::Arc::new(disk.clone()), options).unwrap();
        let log = store.create_or_open(&name("a"), &small(Durability::Sync)).unwrap();
        Copy { disk, clock: clock.clone(), store, log }
    }

    /// Restarts the process that has the directory open.
    fn reopen(self) -> Copy {
        self.store.close();
        self.clock.0.fetch_add(SECOND / 100, std::sync::atomic::Ordering::Relaxed);
        Copy::open(self.disk, &self.clock)
    }

    /// Copies the directory. Nothing has it open at the new place.
    fn backup(&self) -> SimDisk {
        let disk = self.disk.fork(1);
        disk.kill();
        disk
    }

    fn send(&self, texts: impl IntoIterator<Item = u32>) {
        for text in texts {
            append(&self.log, &text.to_string());
            commit(&self.store);
        }
    }

    fn end(&self) -> Position {
        let offset = self.log.visible();
        Position { log: self.log.id(), epoch: self.log.epoch_before(offset), offset }
    }

    fn resume(&self, position: Position) -> Result<Resolved, LogError> {
        self.log.resolve(&Start::Resume(position))
    }

    /// Checks that reading from `position` continues at the offset `end`, and that this is told.
    #[track_caller]
    fn is_rolled_back(&self, position: Position, end: u64) {
        let (epoch, end) = (position.epoch, Offset(end));
        let rolled_back = Some(RolledBack { epoch, end });
        assert_eq!(self.resume(position).unwrap(), Resolved { start: end, gap_from: None, rolled_back });
    }
}

fn clock() -> HandClock {
    let clock = HandClock::default();
    clock.set(1_700_000_000 * SECOND);
    clock
}

/// NC-POS-008, NC-POS-009, NC-DSK-050
#[test]
fn a_position_behind_a_restored_backup_continues_where_the_backup_ended() {
    let clock = clock();
    let log = Copy::open(SimDisk::new(1), &clock);
    log.send(0..100);
    let backup = log.backup();
    // The same epoch goes on, then a later one.
    log.send(100..120);
    let same_epoch = log.end();
    let log = log.reopen();
    log.send(120..150);
    let later_epoch = log.end();
    log.store.close();

    let log = Copy::open(backup, &clock);
    for position in [same_epoch, later_epoch] {
        log.is_rolled_back(position, 100); // nothing is appended yet
    }
    log.send(9000..9200);
    for position in [same_epoch, later_epoch] {
        log.is_rolled_back(position, 100);
    }
    let log = log.reopen();
    log.send(9200..9300);
    log.is_rolled_back(later_epoch, 100);
    let common = Position { offset: Offset(90), epoch: Epoch(1), ..same_epoch };
    assert_eq!(log.resume(common).unwrap().rolled_back, None);
}

/// A copy of a log without records begins its first epoch by itself.
#[test]
fn a_restored_backup_of_an_empty_channel_is_recognised() {
    let clock = clock();
    let log = Copy::open(SimDisk::new(1), &clock);
    let backup = log.backup();
    log.send(0..50);
    let position = log.end();
    let log = Copy::open(backup, &clock);
    log.is_rolled_back(position, 0);
    log.send(100..180);
    log.is_rolled_back(position, 0);
}

/// NC-POS-010
#[test]
fn two_copies_that_both_go_on_never_take_a_position_of_the_other_for_their_own() {
    let clock = clock();
    let original = Copy::open(SimDisk::new(1), &clock);
    original.send(0..100);
    let copy = Copy::open(original.backup(), &clock);
    copy.send(1000..1050);
    original.send(100..150);
    // The original was not opened again, so its records tell where the copy began to differ.
    copy.is_rolled_back(original.end(), 100);
    // The original has records of its own from before and after the copy's epoch began.
    let is_other = |result: Result<Resolved, LogError>| {
        assert!(matches!(&result, Err(LogError::OtherLog { theirs, ours }) if theirs == ours), "{result:?}");
    };
    is_other(original.resume(copy.end()));
    copy.send(1050..1100);
    is_other(original.resume(copy.end()));
    let original = original.reopen();
    original.send(150..160);
    is_other(original.resume(copy.end()));
    is_other(copy.resume(Position { offset: Offset(130), ..original.end() }));
}

/// A sender that is started for each line has hundreds of epochs a day, and only the last 256 are remembered.
/// NC-POS-012
#[test]
fn a_position_of_a_forgotten_epoch_is_valid_if_the_record_before_it_has_that_epoch() {
    let clock = clock();
    let mut log = Copy::open(SimDisk::new(1), &clock);
    log.send(0..10);
    let backup = log.backup();
    log = log.reopen();
    log.send(10..20);
    let position = log.end();
    let many = |mut log: Copy| {
        for n in 0..300 {
            log = log.reopen();
            log.send([n]);
        }
        log
    };
    assert_eq!(many(log).resume(position).unwrap().rolled_back, None);
    let restored = many(Copy::open(backup, &clock));
    assert!(matches!(restored.resume(position), Err(LogError::OtherLog { .. })));
}

/// Backups are taken and restored at random; a restored one makes those useless that were taken later. Every position that a
/// receiver ever had is valid, or rolled back to exactly the last record that it has in common with the log.
#[test]
fn after_any_series_of_restored_backups_the_common_records_are_found() {
    for seed in 0..30 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let clock = clock();
        let mut log = Copy::open(SimDisk::new(seed), &clock);
        let mut backups: Vec<SimDisk> = Vec::new();
        let mut seen: Vec<(Position, Vec<String>)> = Vec::new();
        let mut next = 0;
        for _ in 0..40 {
            clock.0.fetch_add(rng.i64(1..SECOND), std::sync::atomic::Ordering::Relaxed);
            match rng.u8(0..10) {
                0..5 => {
                    let count = rng.u32(1..8);
                    log.send(next..next + count);
                    next += count;
                    seen.push((log.end(), texts(&log.log)));
                }
                5..7 => log = log.reopen(),
                7..9 => backups.push(log.backup()),
                _ if backups.is_empty() => {}
                _ => {
                    let index = rng.usize(..backups.len());
                    backups.truncate(index + 1);
                    log.store.close();
                    log = Copy::open(backups[index].fork(seed), &clock);
                }
            }
            let here = texts(&log.log);
            for (position, had) in &seen {
                let common = here.iter().zip(had).take_while(|(here, had)| here == had).count() as u64;
                let resolved = log.resume(*position).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
                assert_eq!(resolved.start, Offset(common), "seed {seed}: {position:?}");
                assert_eq!(resolved.rolled_back.is_some(), common < had.len() as u64, "seed {seed}");
            }
        }
    }
}

/// Copies are made at random, and all of them go on. A position that was read from one is valid in another only if that has all
/// records before it; else the receiver is told.
#[test]
fn no_copy_skips_records_in_silence() {
    let mut told = 0;
    for seed in 0..30 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let clock = clock();
        let mut copies = vec![Some(Copy::open(SimDisk::new(seed), &clock))];
        let mut seen: Vec<(Position, Vec<String>)> = Vec::new();
        let mut next = 0;
        for _ in 0..40 {
            clock.0.fetch_add(rng.i64(1..SECOND), std::sync::atomic::Ordering::Relaxed);
            let index = rng.usize(..copies.len());
            let copy = copies[index].take().unwrap();
            let copy = match rng.u8(0..10) {
                0..6 => {
                    let count = rng.u32(1..4);
                    copy.send(next..next + count);
                    next += count;
                    seen.push((copy.end(), texts(&copy.log)));
                    copy
                }
                6..8 => copy.reopen(),
                _ => {
                    copies.push(Some(Copy::open(copy.backup().fork(next.into()), &clock)));
                    copy
                }
            };
            copies[index] = Some(copy);
        }
        for copy in copies.iter().flatten() {
            let here = texts(&copy.log);
            for (position, had) in &seen {
                let is_common = here.starts_with(had);
                match copy.resume(*position) {
                    Ok(Resolved { rolled_back: None, .. }) => assert!(is_common, "seed {seed}: {position:?}"),
                    _ if is_common => panic!("seed {seed}: {position:?} is refused"),
                    _ => told += 1,
                }
            }
        }
    }
    assert!(told > 1000, "{told}");
}
