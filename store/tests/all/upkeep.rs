//! Channels that nobody uses: their logs close, and their records still age.

mod ends;
mod expiry;
mod needed;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use netchan_proto::{Content, Offset, Timestamp};
use netchan_store::disk::SimDisk;
use netchan_store::{Clock, Log, LogOptions, Retention, Store, StoreOptions};

use crate::rig::*;

const SECOND: i64 = 1_000_000_000;
const HOUR: i64 = 3600;

/// A steady clock, and a system clock that can be set apart from it.
#[derive(Default)]
struct Clocks {
    passed: AtomicI64,
    error: AtomicI64,
}

impl Clock for Clocks {
    fn now(&self) -> Timestamp {
        let passed = self.passed.fetch_add(1, Ordering::Relaxed);
        Timestamp(1_800_000_000 * SECOND + passed + self.error.load(Ordering::Relaxed))
    }

    fn steady(&self) -> Option<Duration> {
        Some(Duration::from_nanos(self.passed.load(Ordering::Relaxed).unsigned_abs()))
    }
}

struct Scene {
    disk: SimDisk,
    clocks: Arc<Clocks>,
    store: Store,
}

impl Scene {
    fn new() -> Scene {
        Scene::on(SimDisk::new(1), Arc::default())
    }

    fn on(disk: SimDisk, clocks: Arc<Clocks>) -> Scene {
        let options = StoreOptions { clock: Arc::<Clocks>::clone(&clocks), ..options(&HandClock::default()) };
        Scene { store: Store::open(Arc::new(disk.clone()), options).unwrap(), disk, clocks }
    }

    fn killed(self) -> Scene {
        self.disk.kill();
        let scene = Scene::on(self.disk, self.clocks);
        scene.store.apply_time_limits();
        scene
    }

    fn pass(&self, seconds: i64) {
        for _ in 0..seconds / 5 {
            self.clocks.passed.fetch_add(5 * SECOND, Ordering::Relaxed);
            self.store.run_commits(self.clocks.now());
        }
    }

    fn send(&self, channel: &str, text: &str) -> Log {
        let log = self.store.create_or_open(&name(channel), &LogOptions::default()).unwrap();
        append(&log, text);
        log.sync().unwrap();
        log
    }

    fn is_open(&self, channel: &str) -> bool {
        self.store.get_open(&name(channel)).is_some()
    }
}

fn for_an_hour() -> Retention {
    Retention { max_age: Some(Duration::from_secs(3600)), ..Retention::default() }
}

// NC-DSK-140
#[test]
fn an_idle_log_closes_and_goes_on_without_a_sync_or_a_new_epoch() {
    let scene = Scene::new();
    let epoch = scene.send("a", "0").epoch();
    for round in 1..300 {
        let listed = scene.store.list(None, "", 9).unwrap();
        scene.pass(40);
        assert_eq!(scene.store.list(None, "", 9).unwrap(), listed);
        assert!(!scene.is_open("a"));
        let syncs = scene.disk.syncs();
        scene.store.open_existing(&name("a")).unwrap();
        assert_eq!(scene.disk.syncs(), syncs);
        assert_eq!(scene.send("a", &round.to_string()).epoch(), epoch);
    }
    scene.pass(40);
    let scene = scene.killed();
    let log = scene.send("a", "300");
    assert!(log.epoch() > epoch);
    assert_eq!(texts(&log), (0..=300).map(|round| round.to_string()).collect::<Vec<_>>());
}

#[test]
fn logs_that_fall_idle_one_after_another_close_together() {
    let scene = Scene::new();
    let tick = || {
        scene.clocks.passed.fetch_add(SECOND / 100, Ordering::Relaxed);
        scene.store.run_commits(scene.clocks.now());
    };
    for channel in 0..300 {
        scene.send(&format!("c{channel}"), "a record");
        tick();
    }
    // The threads of a committer then find many notes for each sync of the state log.
    let has_synced = |_: &u32| {
        let before = scene.disk.syncs();
        tick();
        scene.disk.syncs() > before
    };
    let times = (0..6000).filter(has_synced).count();
    assert!((0..300).all(|channel| !scene.is_open(&format!("c{channel}"))));
    assert!(times < 10, "they closed at {times} times");
}

// NC-DSK-140
#[test]
fn a_closed_log_keeps_the_settings_that_were_changed_while_it_was_open() {
    let scene = Scene::new();
    let open = || scene.store.create_or_open(&name("a"), &LogOptions::default()).unwrap();
    open().set_content(&Content::new("json").unwrap()).unwrap();
    scene.send("a", "1").set_retention(for_an_hour()).unwrap();
    scene.send("a", "2").truncate_before(Offset(1)).unwrap();
    open().seal().unwrap();
    let settings = open().settings().unwrap();
    for _ in 0..8 {
        scene.store.list(None, "", 9).unwrap();
        scene.pass(5);
    }
    assert!(!scene.is_open("a"));
    assert_eq!((open().settings().unwrap(), open().is_sealed()), (settings, true));
    assert_eq!(texts(&open()), ["2"]);
}

// NC-DSK-140
#[test]
fn idle_logs_are_listed_without_recovery_after_a_kill_also_those_that_stay_open() {
    let scene = Scene::new();
    let _handle = scene.send("held", "x");
    scene.send("large", &"x".repeat(1 << 20));
    scene.send("small", "x");
    scene.send("space", "x").set_retention(Retention { min_free: Some(1), ..Retention::default() }).unwrap();
    scene.pass(60);
    let open = |scene: &Scene| ["held", "large", "small", "space"].map(|channel| scene.is_open(channel));
    assert_eq!(open(&scene), [true, true, false, true]);
    let (listed, operations) = (scene.store.list(None, "", 9).unwrap(), scene.disk.operations());
    scene.pass(HOUR);
    assert_eq!(scene.disk.operations(), operations);
    let scene = scene.killed();
    assert_eq!(scene.store.list(None, "", 9).unwrap(), listed);
    assert_eq!(open(&scene), [false; 4]);
}

// NC-DSK-141, NC-DSK-085
#[test]
fn records_of_an_unused_channel_go_at_their_age_whatever_the_clock_is_set_to() {
    for (restarts, error) in
        [false, true].into_iter().flat_map(|it| [0, 100 * HOUR, -100 * HOUR].map(|by| (it, by)))
    {
        let mut scene = Scene::new();
        scene.send("a", "old").set_retention(for_an_hour()).unwrap();
        let path = segment(&scene.send("a", "old"), 0);
        if restarts {
            scene = scene.killed();
        }
        scene.pass(60);
        assert!(!scene.is_open("a"));
        scene.clocks.error.store(error * SECOND, Ordering::Relaxed);
        scene.pass(HOUR - 70);
        assert!(scene.disk.contents(&path).is_some(), "too early: {restarts}, {error}");
        // A log that was never open cannot tell whether the clock was wrong before or is now, so its age starts again.
        scene.pass(if restarts && error < 0 { HOUR } else { 80 });
        assert!(scene.disk.contents(&path).is_none(), "too late: {restarts}, {error}");
        assert!(!scene.is_open("a"));
    }
}

#[test]
fn a_store_that_only_visits_a_directory_leaves_unopened_channels_alone() {
    let scene = Scene::new();
    scene.send("a", "x").set_retention(for_an_hour()).unwrap();
    scene.store.close();
    let scene = Scene::on(scene.disk, scene.clocks);
    scene.pass(2 * HOUR);
    assert_eq!(scene.store.list(None, "", 1).unwrap()[0].first, Offset(0));
}

// NC-DSK-085
#[test]
fn a_clock_that_is_corrected_right_after_the_start_deletes_nothing() {
    let scene = Scene::new();
    scene.send("a", "x").set_retention(for_an_hour()).unwrap();
    scene.clocks.error.store(8 * HOUR * SECOND, Ordering::Relaxed);
    let scene = scene.killed();
    scene.pass(5);
    scene.clocks.error.store(0, Ordering::Relaxed);
    scene.pass(HOUR - 60);
    assert_eq!(scene.store.list(None, "", 1).unwrap()[0].first, Offset(0));
    scene.pass(120);
    assert_eq!(scene.store.list(None, "", 1).unwrap()[0].first, Offset(1));
}

// NC-DSK-085
#[test]
fn a_clock_that_is_set_forward_deletes_nothing_of_a_sealed_idle_log() {
    let scene = Scene::new();
    scene.pass(60);
    scene.send("a", "x").set_retention(for_an_hour()).unwrap();
    scene.pass(HOUR * 3 / 4);
    scene.send("a", "y").seal().unwrap();
    scene.pass(60);
    scene.clocks.error.store(100 * HOUR * SECOND, Ordering::Relaxed);
    scene.pass(60);
    let info = &scene.store.list(None, "", 1).unwrap()[0];
    // The third segment has the seal.
    assert_eq!((info.first, info.segments), (Offset(0), 3));
}

// NC-DSK-082, NC-DSK-141
#[test]
fn the_last_records_of_a_sealed_log_go_at_their_age() {
    for restarts in [false, true] {
        let mut scene = Scene::new();
        scene.send("a", "old").set_retention(for_an_hour()).unwrap();
        let path = segment(&scene.send("a", "old"), 0);
        scene.send("a", "last").seal().unwrap();
        if restarts {
            scene = scene.killed();
        }
        scene.pass(HOUR - 10);
        assert!(scene.disk.contents(&path).is_some(), "too early: {restarts}");
        scene.pass(HOUR / 2);
        assert!(scene.disk.contents(&path).is_none(), "too late: {restarts}");
        let info = &scene.store.list(None, "", 1).unwrap()[0];
        assert_eq!((info.first, info.next, info.sealed), (Offset(3), Offset(3), true));
    }
}

// NC-DSK-170
#[test]
fn an_age_that_is_set_after_the_seal_removes_the_last_records() {
    for restarts in [false, true] {
        let mut scene = Scene::new();
        let log = scene.send("a", "personal");
        let path = segment(&log, 0);
        log.seal().unwrap();
        let digest = log.digest();
        log.set_retention(for_an_hour()).unwrap();
        drop(log);
        if restarts {
            scene = scene.killed();
        }
        scene.pass(HOUR - 10);
        assert!(scene.disk.contents(&path).is_some(), "too early: {restarts}");
        scene.pass(HOUR / 2);
        assert!(scene.disk.contents(&path).is_none(), "too late: {restarts}");
        let log = scene.killed().store.open_existing(&name("a")).unwrap().unwrap();
        assert_eq!((log.first(), log.sealed_at(), log.digest()), (Offset(1), Some(Offset(1)), digest));
    }
}

// NC-DSK-170
#[test]
fn a_minimum_keeps_the_last_records_of_a_sealed_log() {
    let scene = Scene::new();
    let log = scene.send("a", "x");
    log.seal().unwrap();
    log.set_retention(Retention { keep_records: Some(1), ..for_an_hour() }).unwrap();
    scene.pass(2 * HOUR);
    assert_eq!(texts(&log), ["x"]);
}

#[test]
fn the_first_caller_sets_the_options_also_after_retention_has_opened_the_log() {
    for min_free in [None, Some(1)] {
        let scene = Scene::new();
        scene.send("a", "x").set_retention(Retention { min_free, ..for_an_hour() }).unwrap();
        let scene = scene.killed();
        scene.pass(HOUR * 3 / 4);
        assert_eq!(scene.is_open("a"), min_free.is_some());
        let log = scene.send("a", "y");
        assert_eq!((log.settings().unwrap().options, texts(&log).len()), (LogOptions::default(), 2));
    }
}

#[test]
fn a_channel_that_keeps_an_old_record_as_its_minimum_is_not_opened_again() {
    let scene = Scene::new();
    scene.send("a", "last").set_retention(Retention { keep_records: Some(1), ..for_an_hour() }).unwrap();
    scene.pass(2 * HOUR);
    let read = scene.disk.bytes_read();
    scene.pass(10 * HOUR);
    assert_eq!((scene.is_open("a"), scene.disk.bytes_read()), (false, read));
}

// NC-DSK-140
#[test]
fn a_power_cut_while_logs_close_and_open_loses_no_durable_record() {
    for cut in 1.. {
        let scene = Scene::on(SimDisk::new(cut), Arc::default());
        scene.send("a", "x");
        scene.disk.cut_power_at(cut);
        let round = |_| {
            scene.pass(40);
            let log = scene.store.open_existing(&name("a")).ok()??;
            log.append(&netchan_proto::AsRecord::as_record(&"x")).ok()?;
            log.sync().ok()
        };
        let durable = 1 + (0..3).map_while(round).count();
        if scene.disk.is_on() {
            return assert!(cut > 10);
        }
        scene.disk.crash();
        let scene = Scene::on(scene.disk, scene.clocks);
        let listed = scene.store.list(None, "", 1).unwrap()[0].next;
        let found = texts(&scene.store.open_existing(&name("a")).unwrap().unwrap()).len();
        assert!((durable..=durable + 1).contains(&found) && listed.0 == found as u64, "cut {cut}");
    }
}

/// Each reading is a second later, so that deadlines are always due.
#[derive(Default)]
struct Racing(AtomicI64);

impl Clock for Racing {
    fn now(&self) -> Timestamp {
        Timestamp(self.0.fetch_add(SECOND, Ordering::Relaxed))
    }
}

#[test]
fn senders_lose_nothing_while_threads_close_their_logs() {
    let options = StoreOptions { clock: Arc::new(Racing::default()), ..StoreOptions::default() };
    let store = Store::open(Arc::new(SimDisk::new(1)), options).unwrap();
    let open =
        |channel: usize| store.create_or_open(&name(&format!("c{channel}")), &LogOptions::default()).unwrap();
    let (mut sent, mut closed, began) = (vec![0; 20], 0, Instant::now());
    let mut rng = fastrand::Rng::with_seed(1);
    while closed < 100 {
        assert!(began.elapsed() < Duration::from_secs(120), "only {closed} logs were closed");
        let channel = rng.usize(..sent.len());
        closed += usize::from(store.get_open(&name(&format!("c{channel}"))).is_none());
        assert_eq!(append(&open(channel), "x"), Offset(sent[channel]));
        sent[channel] += 1;
        // Commits come before deadlines, so the threads need a pause.
        std::thread::sleep(Duration::from_micros(rng.u64(..2000)));
    }
    for (channel, sent) in sent.into_iter().enumerate() {
        open(channel).sync().unwrap();
        assert_eq!(texts(&open(channel)).len() as u64, sent);
    }
    store.close();
}
