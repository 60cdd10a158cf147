//! Cursors whose channels are deleted. The tables are shrunk.

use std::sync::Arc;

use netchan_proto::wire::{Counters, CursorKey};
use netchan_proto::{CursorName, Offset, Positions, Start};
use netchan_store::disk::SimDisk;
use netchan_store::{Clock, Log, LogOptions, Store, StoreOptions, shrink_tables};

use crate::rig::*;

const ORPHANS: u64 = 32;

struct Scene {
    disk: SimDisk,
    clock: HandClock,
    store: Store,
}

fn key(channel: &str, cursor: &str) -> CursorKey {
    CursorKey { channel: name(channel), cursor: CursorName::new(cursor).unwrap() }
}

impl Scene {
    fn new() -> Scene {
        shrink_tables(true);
        let (disk, clock) = (SimDisk::new(1), HandClock::default());
        Scene { store: Store::open(Arc::new(disk.clone()), options(&clock)).unwrap(), disk, clock }
    }

    fn restart(&mut self) {
        self.store.close();
        let options = StoreOptions { seed: Some(self.disk.operations()), ..options(&self.clock) };
        self.store = Store::open(Arc::new(self.disk.clone()), options).unwrap();
    }

    fn create(&self, channel: &str) -> Log {
        self.store.create_or_open(&name(channel), &LogOptions::default()).unwrap()
    }

    fn take(&self, channel: &str, cursor: &str) {
        let cursors = self.store.cursors();
        let at = cursors.resolve(&self.create(channel), &Start::Latest).unwrap();
        cursors.take(&key(channel, cursor), None, Some(&at), self.clock.now()).unwrap();
    }

    fn leave_orphan(&self, channel: &str, cursor: &str) {
        self.take(channel, cursor);
        self.store.delete(&name(channel)).unwrap();
    }

    fn counts(&self) -> (u64, u64) {
        let counters: Counters = self.store.counters().into_iter().collect();
        (counters.cursors().unwrap(), counters.cursors_orphaned().unwrap())
    }

    fn start(&self, channel: &str, cursor: &str, asked: Start) -> Start {
        self.store.cursors().start_of_new(&self.create(channel), &key(channel, cursor).cursor, asked, true)
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        shrink_tables(false);
    }
}

// NC-CUR-024
#[test]
fn the_oldest_orphans_are_dropped_and_groups_and_waiting_cursors_last() {
    let mut scene = Scene::new();
    let (cursors, now) = (scene.store.cursors(), scene.clock.now());
    scene.take("kept", "c");
    cursors.take(&key("awaited", "c"), None, Some(&Positions::default()), now).unwrap();
    cursors.open_group(&scene.create("queue"), &key("queue", "c"), now, false).unwrap();
    scene.store.delete(&name("queue")).unwrap();
    for number in 0..10 * ORPHANS {
        scene.leave_orphan(&format!("chat/{number}"), &format!("c{number}"));
        if number % 100 == 99 {
            scene.restart();
        }
        assert_eq!(scene.counts(), (1, ORPHANS.min(number + 3)));
    }
    let has = |channel, cursor| scene.store.cursors().get(&key(channel, cursor)).is_some();
    assert!(has("kept", "c") && has("awaited", "c") && has("queue", "c"));
    assert!(has("chat/290", "c290") && !has("chat/289", "c289"));
    assert_eq!(scene.store.state().scan(b"store/first-use/").len() as u64, ORPHANS);
    scene.create("queue");
    assert_eq!(scene.counts(), (2, ORPHANS - 1));
}

// NC-CUR-024, NC-CUR-025
#[test]
fn a_receiver_whose_cursors_were_dropped_skips_nothing_in_younger_channels() {
    let mut scene = Scene::new();
    scene.create("older");
    scene.leave_orphan("gone", "mine");
    assert_eq!(scene.start("younger", "mine", Start::Latest), Start::Latest);
    (0..ORPHANS).for_each(|number| scene.leave_orphan(&format!("chat/{number}"), "other"));
    scene.restart();
    assert_eq!(scene.store.cursors().get(&key("gone", "mine")), None);
    assert_eq!(scene.start("younger", "mine", Start::Latest), Start::ZERO);
    assert_eq!(scene.start("younger", "mine", Start::Offset(Offset(3))), Start::Offset(Offset(3)));
    assert_eq!(scene.start("older", "mine", Start::Latest), Start::Latest);
    assert_eq!(scene.start("younger", "new", Start::Latest), Start::Latest);

    scene.take("younger", "mine");
    scene.store.cursors().delete(&key("younger", "mine")).unwrap();
    assert_eq!(scene.start("younger", "mine", Start::Latest), Start::Latest);
}

// NC-CUR-025
#[test]
fn a_receiver_that_does_not_list_all_cursors_skips_nothing_in_younger_channels() {
    let scene = Scene::new();
    scene.take("z", "mine");
    (1..ORPHANS).for_each(|number| scene.take("a", &format!("c{number}")));
    assert_eq!(scene.start("younger", "mine", Start::Latest), Start::Latest);
    scene.take("a", "c0");
    assert_eq!(scene.start("younger", "mine", Start::Latest), Start::ZERO);
}
