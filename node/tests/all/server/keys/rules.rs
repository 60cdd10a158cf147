//! The rules for records, towards a publisher that does not check them itself.

use netchan_proto::rules::{PayloadRule, Rules};
use netchan_proto::wire::{Note, PublishNote};
use netchan_proto::{Partitions, Retention};

use super::*;

const DENIED: Option<ErrorCode> = Some(ErrorCode::DENIED);
const CONTENT: Option<ErrorCode> = Some(ErrorCode::CONTENT);

impl Scene {
    fn with_content(keys: Keys, content: &str) -> Scene {
        let scene = Scene::with(keys);
        assert!(scene.log("a").set_content(&content.parse().unwrap()).unwrap());
        scene
    }

    /// Publishes a batch on a new stream of the producer 1, and returns the stream's error.
    fn offer(&mut self, channel: &str, records: &[NewRecord]) -> Option<ErrorCode> {
        let id = self.link.publish_open(channel, 1);
        let next = self.link.publish_opened(id).next_sequence;
        self.link.publish(id, published(next, records));
        self.error(id)
    }

    fn rules(&mut self, channel: &str) -> Rules {
        let id = self.link.publish_open(channel, 2);
        self.link.publish_opened(id).rules
    }
}

/// NC-PUB-061, NC-PUB-062
#[test]
fn a_channel_of_json_refuses_a_batch_with_anything_else() {
    let mut scene = Scene::with_content(Keys::None, "json");
    assert_eq!(scene.rules("a"), Rules { payload: PayloadRule::Json, ..Rules::default() });
    assert_eq!(scene.offer("a", &[record("ann", "1"), record("bob", "dark")]), CONTENT);
    assert_eq!(scene.offer("a", &[record("ann", "1"), NewRecord::deletion("bob")]), None);
    assert_eq!(scene.log("a").queued().0, 2);
}

/// NC-PUB-061, NC-PUB-062
#[test]
fn an_index_refuses_a_key_that_no_lookup_could_find() {
    let (longest, too_long) = ("k".repeat(1024), "k".repeat(1025));
    let mut scene = Scene::with(Keys::None);
    assert!(scene.rules("a").is_empty());
    assert_eq!(scene.offer("a", &[record(&too_long, "1")]), None);
    scene.change("a", with(Keys::Indexed)).unwrap();
    assert!(scene.rules("a").limits_key);
    assert_eq!(scene.offer("a", &[record(&too_long, "2")]), DENIED);
    assert_eq!(scene.offer("a", &[record(&longest, "3"), NewRecord::deletion(too_long.clone())]), None);
    scene.change("a", with(Keys::None)).unwrap();
    assert_eq!(scene.offer("a", &[record(&too_long, "4")]), None);
}

/// NC-PUB-061, NC-PUB-062
#[test]
fn a_partition_takes_only_its_own_keys() {
    let count = Partitions::new(2).unwrap();
    let right = count.of_key(b"ann");
    let [own, other] = [right, 1 - right].map(|number| format!("a@{number}"));
    let queue = Settings::default().retention(Retention::queue());
    for settings in [with(Keys::Indexed), queue, Settings::default()] {
        let mut scene = Scene::on(TestNode::new());
        scene.create("a", settings.partitions(Some(count))).unwrap();
        assert_eq!(scene.rules(&own).partition, Some((right, count)));
        assert_eq!(scene.offer(&own, &[record("ann", "1")]), None);
        assert_eq!(scene.offer(&other, &[NewRecord::new("no key")]), None);
        assert_eq!(scene.offer(&other, &[record("ann", "2")]), DENIED);
        assert_eq!(scene.offer(&other, &[NewRecord::deletion("ann")]), DENIED);
    }
}

/// NC-PUB-063
#[test]
fn a_copy_gets_past_records_that_its_source_has_stored_without_rules() {
    for (note, code) in [("copy1 0 7 1", None), ("line 7", CONTENT)] {
        let mut scene = Scene::with_content(Keys::Indexed, "json");
        let id = scene.link.publish_open("a", 1);
        scene.link.peer.publish_note(id, &PublishNote { next_sequence: 0, note: Note::new(note).unwrap() });
        scene.link.publish(id, published(0, &[record(&"k".repeat(1025), "dark")]));
        assert_eq!(scene.error(id), code);
        assert_eq!(scene.offer("a", &[record("ann", "light")]), code, "on a later stream");
    }
}
