//! The setting `keys`, and what a channel refuses that keeps the latest records.

use std::time::Duration;

use netchan_node::{NodeConfig, NodeCore};
use netchan_proto::limits::MAX_HEADERS;
use netchan_proto::settings::Setting;
use netchan_proto::wire::{Append, Assign, Call, Note, PublishNote, PublishOpen, Work};
use netchan_proto::{CursorName, Durability, LogOptions, Partitions, ProducerId, Retention, WhenFull};

use super::*;

const DENIED: Option<ErrorCode> = Some(ErrorCode::DENIED);

fn mode(description: Result<Description, ErrorCode>) -> Result<Option<Keys>, ErrorCode> {
    description.map(|description| description.settings.key_mode())
}

impl Scene {
    fn describe(&mut self, channel: &str) -> Result<Description, ErrorCode> {
        self.described(Request::Describe(name(channel)))
    }

    /// Has PUBLISH_OPEN create a channel, and returns its error.
    fn open_with(&mut self, channel: &str, settings: Settings) -> Option<ErrorCode> {
        let open = PublishOpen {
            name: name(channel),
            create: true,
            durability: None,
            producer: ProducerId([1; 16]),
            content: None,
            partitions: None,
            settings,
            required: Settings::default(),
        };
        let id = self.link.peer.publish_open(&open).unwrap();
        self.error(id)
    }
}

/// NC-KEY-001
#[test]
fn a_creator_chooses_any_value() {
    for (keys, described) in
        [(Keys::None, None), (Keys::Indexed, Some(Keys::Indexed)), (Keys::Latest, Some(Keys::Latest))]
    {
        let mut scene = Scene::with(keys);
        assert_eq!(scene.open_with("b", with(keys)), None);
        for channel in ["a", "b"] {
            assert_eq!(mode(scene.describe(channel)), Ok(described));
            assert_eq!(mode(scene.create(channel, with(keys))), Ok(described));
            let other = Keys::from_code((keys.code() + 1) % 3).unwrap();
            assert_eq!(mode(scene.create(channel, with(other))), Err(ErrorCode::EXISTS));
            assert_eq!(scene.open_with(channel, with(other)), None);
            assert_eq!(mode(scene.describe(channel)), Ok(described));
        }
    }
}

/// NC-KEY-001
#[test]
fn an_index_is_added_and_removed_at_any_time() {
    let mut scene = Scene::with(Keys::None);
    for round in 1..=2 {
        scene.put("a", [record("ann", "without an index")]);
        assert_eq!(mode(scene.change("a", with(Keys::Indexed))), Ok(Some(Keys::Indexed)));
        assert_eq!(
            mode(scene.change("a", Settings::default().max_records(Some(99)))),
            Ok(Some(Keys::Indexed))
        );
        assert_eq!(scene.found(history("a", "ann")), Ok((0..round).collect()));
        assert_eq!(mode(scene.change("a", with(Keys::None))), Ok(None));
        assert_eq!(scene.found(history("a", "ann")), Err(ErrorCode::NO_INDEX));
    }
}

/// NC-KEY-002
#[test]
fn latest_is_the_same_as_its_minimum_of_records() {
    let mut scene = Scene::with(Keys::Latest);
    scene.create("b", Settings::default().keep_records(Some(u64::MAX - 1))).unwrap();
    for channel in ["a", "b"] {
        let settings = scene.change(channel, Settings::default().keep_records(None)).unwrap().settings;
        assert_eq!(
            (settings.key_mode(), settings.get(Setting::KEEP_RECORDS)),
            (Some(Keys::Latest), Some(u64::MAX - 1))
        );
    }
}

/// NC-KEY-003
#[test]
fn the_limits_and_the_durability_of_the_node_are_not_for_latest() {
    let mut node = TestNode::new();
    let retention = Retention { max_records: Some(5), hold_cursors: Some(1 << 30), ..Retention::default() };
    let created = LogOptions { durability: Durability::Os, retention, ..LogOptions::default() };
    node.core =
        NodeCore::new(NodeConfig { store: Some(node.store.clone()), created, ..NodeConfig::default() })
            .unwrap();
    let mut scene = Scene::on(node);
    for (keys, expected) in
        [(Keys::Indexed, (Durability::Os, Some(5))), (Keys::Latest, (Durability::Sync, None))]
    {
        let (created, published) = (format!("created/{keys}"), format!("published/{keys}"));
        scene.create(&created, with(keys)).unwrap();
        assert_eq!(scene.open_with(&published, with(keys)), None);
        for channel in [created, published] {
            let options = scene.describe(&channel).unwrap().settings.apply_to(&LogOptions::default());
            assert_eq!((options.durability, options.retention.max_records), expected, "{channel}");
            assert_eq!(options.retention.hold_cursors, Some(1 << 30), "{channel}");
        }
    }
}

/// NC-KEY-054
#[test]
fn latest_refuses_other_ways_to_lose_records() {
    let (mut scene, latest, size) = (Scene::with(Keys::Latest), || with(Keys::Latest), Some(1 << 30));
    scene.put("a", [record("ann", "1")]);
    let before = scene.describe("a");
    for settings in [
        latest().max_age(Some(Duration::from_secs(60))),
        latest().max_bytes(size),
        latest().max_records(Some(5)),
        latest().min_free(size),
        latest().keep_bytes(size),
        latest().keep_records(Some(5)),
        latest().ceiling(size),
        latest().retention(Retention::queue()),
        latest().when_full(WhenFull::TrimOldest),
        latest().partitions(Partitions::new(2).ok()),
        latest().durability(Durability::Os),
        latest().durability(Durability::Interval),
    ] {
        assert_eq!(scene.create("b", settings.clone()).err(), DENIED, "{settings:?}");
        assert_eq!(scene.change("a", settings.clone()).err(), DENIED, "{settings:?}");
        // PUBLISH_OPEN has a parameter of its own for partitions.
        if settings.get(Setting::PARTITIONS).is_none() {
            assert_eq!(scene.open_with("b", settings.clone()), DENIED, "{settings:?}");
        }
        assert_eq!(scene.describe("b"), Err(ErrorCode::NO_CHANNEL), "{settings:?}");
    }
    assert_eq!(scene.truncate(1).err(), DENIED);
    assert_eq!(scene.truncate(0), before);
    let allowed = Settings::default().hold_cursors(size).when_full(WhenFull::Block);
    assert_eq!(mode(scene.change("a", allowed)), Ok(Some(Keys::Latest)));
}

/// NC-KEY-054
#[test]
fn latest_is_fixed_when_a_channel_is_created() {
    for other in [Keys::None, Keys::Indexed] {
        for (from, to) in [(Keys::Latest, other), (other, Keys::Latest)] {
            let mut scene = Scene::with(from);
            let before = scene.describe("a");
            assert_eq!(
                scene.change("a", with(to).hold_cursors(Some(1 << 20))).err(),
                DENIED,
                "{from} to {to}"
            );
            assert_eq!(scene.describe("a"), before);
        }
    }
}

/// NC-KEY-054
#[test]
fn latest_refuses_a_batch_with_a_record_that_it_could_not_clean() {
    // A header has two lengths and its name besides its value.
    let with_headers = |len: usize| record("ann", "x").header("h", vec![0; len - 7]);
    for (last, code, stored) in [
        (NewRecord::new("no key"), DENIED, 1),
        (with_headers(MAX_HEADERS - 48), DENIED, 1),
        (with_headers(MAX_HEADERS - 49), None, 3),
    ] {
        let mut scene = Scene::with(Keys::Latest);
        let id = scene.link.publish_open("a", 1);
        scene.link.peer.publish(id, published(0, &[record("", "before")]));
        scene.link.publish(id, published(1, &[record("bob", "x"), last]));
        assert_eq!((scene.error(id), scene.log("a").queued().0), (code, stored));
        assert_eq!(scene.link.acks(id).iter().map(|ack| ack.count).sum::<u64>(), stored);
    }
}

/// NC-KEY-055
#[test]
fn latest_has_neither_workers_nor_callers() {
    for (keys, code) in [(Keys::Indexed, None), (Keys::Latest, DENIED)] {
        let (mut scene, group) = (Scene::with(keys), CursorName::new("workers").unwrap());
        let work = Work {
            name: name("a"),
            group: group.clone(),
            worker: "w".to_owned(),
            assign: Assign::Any,
            wait: false,
            room: 1,
            max_attempts: 1,
            lease: Duration::from_secs(30),
            credit: 1 << 16,
        };
        let worker = scene.link.peer.work(&work).unwrap();
        assert_eq!(scene.error(worker), code, "{keys}");
        let caller = scene.link.peer.call(&Call { name: name("a"), group, credit: 1 << 16 }).unwrap();
        assert_eq!(scene.error(caller), code, "{keys}");
        assert_eq!(scene.node.store.cursors().list(None, None, 1).is_empty(), code.is_some());
    }
}

/// NC-KEY-060
#[test]
fn latest_takes_the_note_of_a_copy() {
    for row @ (keys, text) in
        [(Keys::Latest, "copy1 0 7 1"), (Keys::Latest, "line 7"), (Keys::Indexed, "copy1 0 7 1")]
    {
        for is_append in [false, true] {
            let (mut scene, note) = (Scene::with(keys), Note::new(text).unwrap());
            let id = scene.link.publish_open("a", 1);
            match is_append {
                true => scene.link.peer.append(id, &Append::new(0, 1, None, Some(note))),
                false => scene.link.peer.publish_note(id, &PublishNote { next_sequence: 0, note }),
            }
            scene.link.peer.publish(id, published(0, &[record("ann", "x")]));
            assert_eq!((scene.error(id), scene.log("a").queued().0), (None, 1), "{row:?}");
        }
    }
}
