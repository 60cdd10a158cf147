//! Records that a cursor needs keep an idle channel, and a pattern cursor holds channels that it has not begun.

use netchan_proto::Settings;
use netchan_proto::wire::{CursorKey, DeletionsPlace, PatternCursor};
use netchan_proto::{CursorName, Start};

use super::*;

const DAY: i64 = 24 * HOUR;

fn held() -> Retention {
    Retention { hold_cursors: Some(1 << 30), ..Retention::default() }
}

fn key(channel: &str) -> CursorKey {
    CursorKey { channel: name(channel), cursor: CursorName::new("hub").unwrap() }
}

impl Scene {
    /// Creates a channel with one record, which expires after an hour.
    fn idle(&self, channel: &str, retention: Retention) {
        let idle = Settings::default().expire_idle(Some(Duration::from_secs(3600)));
        self.store
            .create_expiring(&name(channel), &LogOptions { retention, ..LogOptions::default() }, &idle)
            .unwrap();
        self.send(channel, "x");
    }

    /// Creates a channel that is to keep one record, and sends it ten.
    fn overfull(&self, channel: &str) -> Log {
        let retention = Retention { max_records: Some(1), ..held() };
        let log = self
            .store
            .create_or_open(&name(channel), &LogOptions { retention, ..LogOptions::default() })
            .unwrap();
        (0..10).for_each(|_| drop(self.send(channel, "x")));
        self.pass(10);
        log
    }

    fn renew(&self, pattern: &str) {
        let asked = PatternCursor::new(pattern.parse().unwrap(), key("a").cursor, DeletionsPlace::Keep);
        self.store.cursors().renew_pattern(&asked, self.clocks.now()).unwrap();
    }

    fn set_cursor(&self, channel: &str, start: Start) {
        let (cursors, log) =
            (self.store.cursors(), self.store.open_existing(&name(channel)).unwrap().unwrap());
        cursors.set(&key(channel), &cursors.resolve(&log, &start).unwrap(), true, self.clocks.now()).unwrap();
    }

    /// Lets time pass in which the store does not run.
    fn sleep(&self, seconds: i64) {
        self.clocks.passed.fetch_add(seconds * SECOND, Ordering::Relaxed);
    }

    fn has(&self, channel: &str) -> bool {
        self.store.contains(&name(channel))
    }
}

// NC-REM-001, NC-REM-002
#[test]
fn an_idle_channel_stays_while_it_is_needed_and_for_an_hour_after_thirty_silent_days() {
    let scene = Scene::new();
    for channel in ["own", "p/unread", "p/read", "no-cursor"] {
        scene.idle(channel, held());
    }
    scene.idle("p/no-hold", Retention::default());
    scene.idle("jobs", Retention::queue());
    scene.renew("p/*");
    scene.set_cursor("own", Start::ZERO);
    scene.set_cursor("p/read", Start::Latest);
    let left = |scene: &Scene| -> Vec<&str> {
        let all = ["own", "p/unread", "p/read", "no-cursor", "p/no-hold", "jobs"];
        all.into_iter().filter(|channel| scene.has(channel)).collect()
    };
    scene.pass(HOUR + 60);
    assert_eq!(left(&scene), ["own", "p/unread", "jobs"]);

    scene.sleep(29 * DAY);
    scene.pass(3 * HOUR);
    scene.renew("p/*");
    scene.sleep(2 * DAY);
    let scene = scene.killed();
    scene.pass(HOUR - 60);
    assert_eq!(left(&scene), ["own", "p/unread", "jobs"], "the readers have had no time to return");
    scene.pass(HOUR);
    assert_eq!(left(&scene), ["p/unread"]);

    scene.set_cursor("p/unread", Start::Latest);
    scene.pass(HOUR + 60);
    assert_eq!(left(&scene), [""; 0]);
}

// NC-REM-003
#[test]
fn a_pattern_cursor_holds_a_new_channel_also_after_a_kill_and_when_its_name_is_used_again() {
    let scene = Scene::new();
    scene.renew("p/*");
    let scene = scene.killed();
    assert_eq!(scene.overfull("other").first(), Offset(9));
    for _ in 0..2 {
        let log = scene.overfull("p/a");
        assert_eq!(log.first(), Offset::ZERO);
        scene.set_cursor("p/a", Start::Latest);
        scene.pass(10);
        assert_eq!(log.first(), Offset(9));
        scene.store.delete(&name("p/a")).unwrap();
    }
}

// NC-REM-002, NC-REM-005
#[test]
fn a_silent_pattern_cursor_lets_go_until_it_is_renewed() {
    let scene = Scene::new();
    scene.renew("p/*");
    let (new, begun) = (scene.overfull("p/new"), scene.overfull("p/begun"));
    scene.set_cursor("p/begun", Start::ZERO);
    scene.sleep(31 * DAY);
    scene.pass(HOUR - 60);
    assert_eq!(new.first(), Offset::ZERO);
    scene.pass(300);
    assert_eq!((new.first(), begun.first()), (Offset(9), Offset::ZERO));
    scene.renew("p/*");
    assert_eq!(scene.overfull("p/later").first(), Offset::ZERO);
}

// NC-REM-006
#[test]
fn deleting_a_cursor_frees_the_records_that_its_pattern_holds() {
    for has_own in [false, true] {
        let scene = Scene::new();
        scene.renew("p/*");
        let log = scene.overfull("p/a");
        if has_own {
            scene.set_cursor("p/a", Start::ZERO);
        }
        assert!(scene.store.cursors().delete(&key("other")).is_err());
        scene.store.cursors().delete(&key("p/a")).unwrap();
        scene.pass(10);
        assert_eq!(log.first(), Offset(9));
        assert!(scene.store.cursors().delete(&key("p/a")).is_err());
        assert_eq!(scene.store.state().scan(b"pattern-cursor/"), []);
    }
}

// NC-REM-008
#[test]
fn the_most_silent_pattern_cursor_makes_room() {
    let scene = Scene::new();
    for number in 0..=1024 {
        scene.renew(&format!("p{number}/*"));
    }
    assert_eq!(scene.store.state().scan(b"pattern-cursor/").len(), 1024);
    assert_eq!((scene.overfull("p0/a").first(), scene.overfull("p1/a").first()), (Offset(9), Offset::ZERO));
}
