//! Whole channels expire, and never before their time.

use netchan_proto::Settings;

use super::*;

fn idle_hour() -> Settings {
    Settings::default().expire_idle(Some(Duration::from_secs(3600)))
}

impl Scene {
    fn expiring() -> Scene {
        let scene = Scene::new();
        scene.store.create_expiring(&name("a"), &LogOptions::default(), &idle_hour()).unwrap();
        scene
    }

    #[track_caller]
    fn expires_in(&self, seconds: i64) {
        self.pass(seconds - 5);
        assert!(self.store.contains(&name("a")), "too early");
        self.pass(10);
        assert!(!self.store.contains(&name("a")), "too late");
        let keys = self.store.state().scan(b"");
        assert!(matches!(&keys[..], [(key, _)] if key.starts_with(b"deleted/")), "{keys:?}");
    }
}

// NC-DSK-142
#[test]
fn each_use_renews_the_idle_time_whatever_the_clock_is_set_to() {
    let uses: [fn(&Scene); 3] = [
        |scene| drop(scene.send("a", "x")),
        |scene| {
            let date = scene.clocks.now().plus_nanos(1000 * HOUR * SECOND);
            scene.store.change_expiry(&name("a"), &Settings::default().expire_at(Some(date))).unwrap();
        },
        |scene| {
            let _reader = scene.store.begin_use(&name("a"));
            scene.pass(3 * HOUR);
        },
    ];
    for (renew, error) in uses.into_iter().flat_map(|it| [0, 100 * HOUR, -100 * HOUR].map(|by| (it, by))) {
        let scene = Scene::expiring();
        scene.pass(HOUR / 2);
        renew(&scene);
        scene.clocks.error.store(error * SECOND, Ordering::Relaxed);
        scene.pass(HOUR / 2);
        scene.store.open_existing(&name("a")).unwrap().unwrap();
        scene.expires_in(HOUR / 2);
    }
}

// NC-DSK-142
#[test]
fn a_setting_that_is_repeated_is_no_use() {
    let scene = Scene::expiring();
    scene.pass(HOUR / 2);
    scene.store.change_expiry(&name("a"), &idle_hour().expire_at(None)).unwrap();
    scene.expires_in(HOUR / 2);
}

// NC-DSK-143
#[test]
fn the_idle_time_goes_on_over_restarts_and_counts_from_a_record_just_before_a_kill() {
    let mut scene = Scene::expiring();
    scene.pass(HOUR / 2);
    scene.send("a", "x");
    for round in 0..10 {
        scene = scene.killed();
        let operations = scene.disk.operations();
        scene.pass(300);
        assert!(round > 4 || scene.disk.operations() == operations);
    }
    scene.expires_in(600);
}

// NC-DSK-143
#[test]
fn a_channel_that_was_read_at_a_stop_gets_one_new_idle_time() {
    let scene = Scene::expiring();
    drop(scene.store.begin_use(&name("a")));
    scene.store.close();
    scene.pass(5 * HOUR);
    let scene = scene.killed();
    scene.pass(5);
    scene.store.close();
    scene.killed().expires_in(HOUR - 5);
}

// NC-DSK-142
#[test]
fn a_date_holds_also_for_a_channel_in_use_and_a_visitor_deletes_nothing() {
    let scene = Scene::expiring();
    let date = Settings::default().expire_at(Some(scene.clocks.now().plus_nanos(600 * SECOND)));
    scene.store.change_expiry(&name("a"), &date).unwrap();
    let _in_use = (scene.store.begin_use(&name("a")), scene.send("a", "x"));
    scene.expires_in(600);

    let scene = Scene::expiring();
    scene.store.close();
    let scene = Scene::on(scene.disk, scene.clocks);
    scene.pass(2 * HOUR);
    assert!(scene.store.open_existing(&name("a")).unwrap().is_some());
    assert!(scene.killed().store.open_existing(&name("a")).unwrap().is_none());
}

// NC-DSK-144
#[test]
fn no_power_cut_leaves_a_new_channel_without_its_expiry() {
    for cut in 1.. {
        let scene = Scene::on(SimDisk::new(cut), Arc::default());
        scene.disk.cut_power_at(cut);
        if scene.store.create_expiring(&name("a"), &LogOptions::default(), &idle_hour()).is_ok() {
            return assert!(cut > 5);
        }
        scene.disk.crash();
        let store = Scene::on(scene.disk, scene.clocks).store;
        assert_eq!(store.expiry(&name("a")).expires(), store.contains(&name("a")), "cut {cut}");
    }
}
