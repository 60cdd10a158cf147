//! The age of records when the clock is set: it is the time that passed.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use netchan_proto::{AsRecord, Durability, NewRecord, Offset, Start, Timestamp};
use netchan_store::disk::SimDisk;
use netchan_store::{Clock, Log, LogOptions, Retention, Store, StoreOptions};

use crate::rig::*;

const SECOND: i64 = 1_000_000_000;
const HOUR: i64 = 3600 * SECOND;
const DAY: i64 = 24 * HOUR;
/// 2026-01-01.
const NOW: i64 = 1_767_225_600 * SECOND;

/// A clock that can be set, and one that cannot.
#[derive(Default)]
struct Clocks {
    steady: AtomicI64,
    set_by: AtomicI64,
    boot: AtomicU64,
}

impl Clock for Clocks {
    fn now(&self) -> Timestamp {
        Timestamp(self.steady.load(Ordering::Relaxed) + self.set_by.load(Ordering::Relaxed))
    }

    fn steady(&self) -> Option<Duration> {
        Some(Duration::from_nanos(self.steady.load(Ordering::Relaxed).unsigned_abs()))
    }

    fn boot(&self) -> Option<u64> {
        Some(self.boot.load(Ordering::Relaxed))
    }
}

struct Machine {
    disk: SimDisk,
    clocks: Arc<Clocks>,
    store: Store,
    log: Log,
}

impl Machine {
    /// A machine whose clock shows `clock`, with a channel that keeps records for a week.
    fn new(clock: i64) -> Machine {
        let (disk, clocks) = (SimDisk::new(1), Arc::new(Clocks::default()));
        clocks.set_by.store(clock, Ordering::Relaxed);
        let (store, log) = open_channel(&disk, &clocks);
        Machine { disk, clocks, store, log }
    }

    fn restart(&mut self) {
        self.store.close();
        (self.store, self.log) = open_channel(&self.disk, &self.clocks);
    }

    fn set(&self, clock: i64) {
        self.clocks.set_by.store(clock - self.clocks.steady.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Lets time pass, with what is due each minute.
    fn wait(&self, time: i64) {
        for _ in 0..time / (60 * SECOND) {
            self.clocks.steady.fetch_add(60 * SECOND, Ordering::Relaxed);
            self.store.run_commits(self.clocks.now());
        }
    }

    fn send(&self, text: &str) {
        self.log.append(&text.as_record()).unwrap();
        self.store.run_commits(self.clocks.now());
    }

    /// Sends a delayed job, and returns its time.
    fn send_job(&self) -> Timestamp {
        let offset = self.log.append(&NewRecord::new("job").delay(Duration::ZERO).as_record()).unwrap();
        self.store.run_commits(self.clocks.now());
        read_from(&self.log, offset, 1 << 20).0[0].timestamp
    }

    fn hours_since(&self, time: Timestamp) -> f64 {
        (self.log.job_ages()(time).as_secs_f64() / 36.0).round() / 100.0
    }

    /// The records that are found as those of the last `time`.
    fn of_last(&self, time: i64) -> Vec<String> {
        let start = self.log.resolve(&Start::Ago(Duration::from_nanos(time.unsigned_abs()))).unwrap().start;
        let records = read_from(&self.log, start, 1 << 20).0;
        records.iter().map(|record| String::from_utf8(record.payload.to_vec()).unwrap()).collect()
    }
}

fn open_channel(disk: &SimDisk, clocks: &Arc<Clocks>) -> (Store, Log) {
    let clock = Arc::clone(clocks) as Arc<dyn Clock>;
    let store = Store::open(Arc::new(disk.clone()), StoreOptions { clock, ..options(&HandClock::default()) })
        .unwrap();
    let week = Some(Duration::from_secs(7 * 86_400));
    let retention = Retention { max_age: week, ..Retention::default() };
    let log = store.create_or_open(&name("a"), &LogOptions { retention, ..small(Durability::Sync) }).unwrap();
    (store, log)
}

// NC-DSK-085
#[test]
fn a_clock_that_jumps_forward_makes_no_record_older() {
    // From 1970, from eight hours behind, and into the year 2100.
    for (before, after) in [(0, NOW), (NOW - 8 * HOUR, NOW), (NOW, 4_102_444_800 * SECOND)] {
        for restarts in [false, true] {
            let mut machine = Machine::new(before);
            machine.wait(HOUR);
            machine.send("before");
            machine.wait(HOUR);
            machine.set(after);
            machine.wait(HOUR);
            if restarts {
                machine.restart();
            }
            machine.send("after");
            machine.wait(6 * DAY);
            let case = format!("from {before} to {after}, restarts: {restarts}");
            assert_eq!(machine.log.first(), Offset(0), "{case}");
            assert_eq!(machine.of_last(6 * DAY + HOUR / 2), ["after"], "{case}");
            assert_eq!(machine.of_last(6 * DAY + 3 * HOUR), ["before", "after"], "{case}");
            machine.send("last");
            machine.wait(6 * DAY);
            assert!(machine.log.first() > Offset(0), "{case}: it is older than a week");
        }
    }
}

// NC-DSK-085
#[test]
fn records_from_before_a_long_sleep_are_as_old_as_the_clock_says() {
    let mut machine = Machine::new(NOW);
    machine.send("before");
    machine.store.close();
    machine.clocks.steady.fetch_add(30 * DAY, Ordering::Relaxed);
    machine.restart();
    assert_eq!(machine.of_last(29 * DAY), [""; 0]);
    assert_eq!(machine.of_last(31 * DAY), ["before"]);
    machine.wait(HOUR);
    assert_eq!(machine.log.first(), Offset(1));
}

// NC-DSK-113
#[test]
fn a_short_visit_to_another_time_leaves_searches_exact() {
    for wrong in [0, NOW - 8 * HOUR, NOW + 8 * HOUR, NOW + 90 * 365 * DAY] {
        let machine = Machine::new(NOW);
        for minute in 0..10 {
            machine.send(&minute.to_string());
            machine.wait(60 * SECOND);
        }
        let right = machine.clocks.now().0;
        machine.set(wrong);
        machine.send("10");
        machine.wait(60 * SECOND);
        machine.set(right + 60 * SECOND);
        for minute in 11..20 {
            machine.send(&minute.to_string());
            machine.wait(60 * SECOND);
        }
        for minutes in 1..20_i64 {
            let found = machine.of_last(minutes * 60 * SECOND + SECOND);
            assert_eq!(
                found.len(),
                usize::try_from(minutes).unwrap(),
                "{found:?} of {minutes} minutes, {wrong}"
            );
        }
    }
}

/// Programs that have the channel open for a moment each, so that no timer fires.
// NC-DSK-080
#[test]
fn short_programs_remove_old_records_too() {
    let mut machine = Machine::new(NOW);
    for day in 0..40 {
        machine.clocks.steady.fetch_add(DAY, Ordering::Relaxed);
        machine.send(&day.to_string());
        machine.store.run_commits(machine.clocks.now());
        machine.restart();
    }
    let first = machine.log.first().0;
    assert!((28..=33).contains(&first), "40 days, of which a week is kept: the first record is {first}");
}

// NC-DSK-196
#[test]
fn a_delayed_job_ages_by_the_time_that_has_passed_also_if_the_clock_is_set_between_two_runs() {
    for step in [-400 * DAY, -DAY, -HOUR, 60 * SECOND, DAY, 400 * DAY] {
        let mut machine = Machine::new(NOW);
        machine.clocks.steady.store(100 * DAY, Ordering::Relaxed);
        let job = machine.send_job();
        for hours in [2.0, 4.0, 6.0] {
            machine.store.close();
            machine.clocks.steady.fetch_add(2 * HOUR, Ordering::Relaxed);
            machine.clocks.set_by.fetch_add(step, Ordering::Relaxed);
            (machine.store, machine.log) = open_channel(&machine.disk, &machine.clocks);
            assert_eq!(machine.hours_since(job), hours, "{step}");
        }
    }
}

// NC-DSK-196
#[test]
fn after_a_reboot_the_clock_tells_how_long_the_machine_was_off_unless_it_is_behind() {
    for (clock, hours) in [(NOW + 3 * DAY, 48.0), (0, 0.0)] {
        let mut machine = Machine::new(NOW);
        let job = machine.send_job();
        machine.set(NOW + DAY);
        assert_eq!(machine.hours_since(job), 0.0);
        machine.store.close();
        machine.clocks.boot.store(1, Ordering::Relaxed);
        machine.set(clock);
        (machine.store, machine.log) = open_channel(&machine.disk, &machine.clocks);
        assert_eq!(machine.hours_since(job), hours);
        machine.wait(HOUR);
        assert_eq!(machine.hours_since(job), hours + 1.0);
    }
}

// NC-DSK-196
#[test]
fn a_delayed_job_is_new_also_if_the_clock_is_set_back_to_just_after_the_previous_record() {
    let machine = Machine::new(NOW);
    machine.send("before");
    machine.clocks.steady.fetch_add(HOUR, Ordering::Relaxed);
    machine.set(NOW + SECOND / 2);
    assert_eq!(machine.hours_since(machine.send_job()), 0.0);
}

// NC-DSK-196
#[test]
fn a_log_without_an_anchor_gets_one_when_the_age_of_a_job_is_asked() {
    let mut machine = Machine::new(NOW);
    machine.send("as an earlier release stores a job");
    let job = read_from(&machine.log, Offset(0), 1 << 20).0[0].timestamp;
    assert_eq!(machine.hours_since(job), 0.0);
    machine.store.close();
    machine.clocks.steady.fetch_add(HOUR, Ordering::Relaxed);
    machine.clocks.set_by.fetch_add(DAY, Ordering::Relaxed);
    (machine.store, machine.log) = open_channel(&machine.disk, &machine.clocks);
    assert_eq!(machine.hours_since(job), 1.0);
}

// NC-DSK-196
#[test]
fn a_delayed_job_is_new_also_if_the_clock_is_set_within_a_burst() {
    for step in [-DAY, DAY] {
        let machine = Machine::new(NOW);
        machine.send_job();
        machine.clocks.set_by.fetch_add(step, Ordering::Relaxed);
        assert_eq!(machine.hours_since(machine.send_job()), 0.0);
    }
}

// NC-DSK-196
#[test]
fn a_delayed_job_ages_while_the_machine_is_off_for_over_a_year() {
    let mut machine = Machine::new(NOW);
    let job = machine.send_job();
    machine.store.close();
    machine.clocks.boot.store(1, Ordering::Relaxed);
    machine.set(NOW + 500 * DAY);
    (machine.store, machine.log) = open_channel(&machine.disk, &machine.clocks);
    assert_eq!(machine.hours_since(job), 12_000.0);
}
