//! Atomic appends: conditions, notes, the order of answers, and limits.

use std::ops::Range;

use netchan_proto::conn::Event;
use netchan_proto::limits::{
    CREDIT_WINDOW, MAX_APPEND, MAX_CONTROL_RATE, MAX_NOTES, MAX_PAYLOAD, MAX_PRODUCERS,
};
use netchan_proto::wire::{AckLevel, Append, Note, PublishNote, StreamId};
use netchan_proto::{Durability, ErrorCode, Offset, ProducerId, Start};
use netchan_store::Log;

use crate::test_node::{Link, TestNode, append, batch, batch_of, name, options};

const MODES: [Durability; 3] = [Durability::Sync, Durability::Interval, Durability::Os];

/// A node with a log, and a stream that publishes to it.
struct Scene {
    link: Link,
    id: StreamId,
    log: Log,
    node: TestNode,
}

impl Scene {
    fn new() -> Scene {
        Scene::on(TestNode::new(), Durability::Sync)
    }

    fn on(node: TestNode, durability: Durability) -> Scene {
        let (log, mut link) = (node.log_with("a", options(durability)), Link::new(&node));
        Scene { id: link.publish_open("a", 1), link, log, node }
    }

    /// Queues APPEND without its batch.
    fn begin(&mut self, sequences: Range<u64>, if_next: Option<u64>, note: Option<&'static str>) {
        let note = note.map(|text| Note::new(text).unwrap());
        self.link.peer.append(
            self.id,
            &Append::new(sequences.start, sequences.count() as u32, if_next.map(Offset), note),
        );
    }

    /// Queues a batch, if there are sequences.
    fn send(&mut self, sequences: Range<u64>) {
        if !sequences.is_empty() {
            self.link.peer.publish(self.id, batch(1, sequences.start, &vec![&b"x"[..]; sequences.count()]));
        }
    }

    fn append(&mut self, sequences: Range<u64>, if_next: Option<u64>, note: Option<&'static str>) {
        self.begin(sequences.clone(), if_next, note);
        self.send(sequences);
        self.link.pump();
    }

    /// Replaces the stream, and returns the producer's next sequence and note.
    fn reopen(&mut self) -> (u64, String) {
        self.id = self.link.publish_open("a", 1);
        let opened = self.link.publish_opened(self.id);
        (opened.next_sequence, String::from_utf8(opened.note.bytes().to_vec()).unwrap())
    }

    fn after_power_cut(&self) -> (u64, String) {
        let disk = self.node.disk.fork(1);
        disk.lose_all();
        Scene::on(TestNode::on(disk, None, |_| ()), self.log.durability()).reopen()
    }

    fn replies(&self) -> Vec<u64> {
        let next = |event: &Event| if let Event::AppendReply(_, next) = event { Some(next.0) } else { None };
        self.link.events.iter().filter_map(next).collect()
    }

    fn error(&mut self) -> Option<ErrorCode> {
        self.link.pump();
        assert_eq!(self.link.error, None);
        self.link.stream_error(self.id).map(|error| error.code)
    }
}

/// NC-APP-001, NC-APP-011, NC-APP-015
#[test]
fn records_and_note_are_durable_at_the_first_acknowledgement() {
    for mode in MODES {
        let mut scene = Scene::on(TestNode::new(), mode);
        assert!(scene.link.peer.peer_serves().appends);
        for (first, before, note) in [(0, "", "a"), (2, "a", "b")] {
            scene.link.events.clear();
            scene.begin(first..first + 2, None, Some(note));
            scene.send(first..first + 2);
            while scene.link.turn() {
                let (left, is_answered) = (scene.after_power_cut(), !scene.link.acks(scene.id).is_empty());
                assert!(
                    left == (first + 2, note.into()) || !is_answered && left == (first, before.into()),
                    "{mode}: {left:?}"
                );
            }
            let levels: Vec<_> = scene.link.acks(scene.id).iter().map(|ack| ack.level).collect();
            assert_eq!(
                levels,
                [AckLevel::Written, AckLevel::Durable][usize::from(mode == Durability::Sync)..]
            );
        }
        scene.node.core.delete(&name("a")).unwrap();
        assert_eq!(scene.node.store.state().scan(b"note/"), []);
    }
}

/// NC-APP-014, NC-APP-015
#[test]
fn a_conflict_stores_nothing_and_frees_its_sequences() {
    let mut scene = Scene::new();
    scene.append(0..2, Some(0), Some("kept"));
    append(&scene.log, "only queued");
    scene.append(2..4, Some(2), None);
    scene.append(2..4, Some(4), Some("refused"));
    assert_eq!((scene.replies(), scene.log.queued()), (vec![3, 3], Offset(3)));
    scene.append(2..4, Some(3), None);
    assert_eq!(scene.after_power_cut(), (4, "kept".into()));
}

/// NC-APP-012, NC-APP-013, NC-APP-016
#[test]
fn sequences_are_checked_before_the_condition_and_the_note() {
    let mut scene = Scene::new();
    scene.append(0..2, Some(0), Some("first"));
    scene.append(2..4, Some(2), Some("second"));
    scene.reopen();
    scene.append(0..2, Some(0), Some("first"));
    assert!(matches!(scene.link.acks(scene.id)[..], [ack] if ack.count == 2 && ack.first_offset.is_none()));
    scene.append(2..2, None, Some("outdated"));
    scene.append(2..5, Some(0), Some("overlap"));
    assert_eq!((scene.error(), scene.replies()), (Some(ErrorCode::SUPERSEDED), vec![4]));
    assert_eq!((scene.reopen(), scene.log.queued()), ((4, "second".into()), Offset(4)));
}

/// NC-APP-016, NC-APP-020, NC-APP-021
#[test]
fn a_reply_comes_after_durable_acknowledgements_and_before_the_end() {
    for mode in MODES {
        for (end, if_next, note) in [(3, Some(0), None), (2, None, Some("alone"))] {
            let mut scene = Scene::on(TestNode::new(), mode);
            scene.send(0..1);
            scene.link.pump();
            scene.send(1..2);
            scene.begin(2..end, if_next, note);
            scene.send(2..end);
            scene.link.peer.publish_close(scene.id);
            while scene.replies().is_empty() {
                assert!(scene.link.turn(), "{mode}: no reply");
            }
            assert_eq!(scene.after_power_cut(), (2, note.unwrap_or_default().into()));
            scene.link.pump();
            let [.., Event::PublishAck(_, ack), Event::AppendReply(_, Offset(2)), Event::End(..)] =
                scene.link.events[..]
            else {
                panic!("{mode}: {:?}", scene.link.events)
            };
            assert_eq!((ack.level, ack.first_sequence), (AckLevel::Durable, 1));
        }
    }
}

/// NC-APP-005, NC-APP-006, NC-APP-015
#[test]
fn anything_but_its_batch_after_append_ends_the_stream() {
    let mistakes: [fn(&mut Scene); 6] = [
        |scene| scene.send(0..1),
        |scene| scene.send(0..3),
        |scene| scene.send(1..3),
        |scene| scene.begin(0..2, None, None),
        |scene| scene.link.peer.publish_close(scene.id),
        |scene| {
            scene.link.peer.publish_note(scene.id, &PublishNote { next_sequence: 0, note: Note::default() })
        },
    ];
    for mistake in mistakes {
        let mut scene = Scene::new();
        scene.begin(0..2, None, Some("lost"));
        scene.link.pump();
        mistake(&mut scene);
        assert_eq!((scene.error(), scene.reopen()), (Some(ErrorCode::PROTOCOL), (0, String::new())));
        scene.append(0..2, None, None);
        assert_eq!(scene.reopen(), (2, String::new()));
    }
}

/// NC-APP-005, NC-APP-006
#[test]
fn append_within_a_batch_or_after_a_hole_ends_the_stream() {
    let whole = batch(1, 0, &[b"a"]);
    for (len, first) in [(1, 0), (whole.len() - 1, 0), (whole.len(), 2)] {
        let mut scene = Scene::new();
        scene.link.publish(scene.id, whole.slice(..len));
        scene.begin(first..first, None, Some("a"));
        assert_eq!(scene.error(), Some(ErrorCode::PROTOCOL));
    }
}

/// Ends the claim of the scene, and fills the table without a checkpoint, as earlier releases do.
fn forget_producers(log: &netchan_store::Log) {
    log.release(&log.claim(ProducerId([1; 16])));
    for other in 1..=MAX_PRODUCERS as u128 {
        append(log, "x");
        log.keep_producer(&log.claim(ProducerId(other.to_le_bytes())));
    }
}

/// NC-APP-019
#[test]
fn a_publisher_hears_from_the_node_while_its_batch_arrives_slowly() {
    let (mut scene, mut rest) = (Scene::new(), batch(1, 0, &[&[0; 1000]]));
    scene.begin(0..1, None, None);
    for (seconds, credits) in [(0, 0), (4, 0), (1, 1), (4, 1), (1, 2)] {
        scene.link.wait(std::time::Duration::from_secs(seconds));
        scene.link.publish(scene.id, rest.split_to(100));
        assert_eq!(
            scene.link.events.iter().filter(|event| matches!(event, Event::Credit(_))).count(),
            credits
        );
    }
    scene.link.publish(scene.id, rest);
    assert_eq!((scene.error(), scene.log.queued()), (None, Offset(1)));
}

/// NC-APP-018
#[test]
fn a_forgotten_producer_gets_no_outdated_note() {
    let mut scene = Scene::new();
    scene.append(0..2, None, Some("a"));
    forget_producers(&scene.log);
    scene.id = scene.link.publish_open("a", 1);
    assert_eq!(scene.error(), Some(ErrorCode::FORGOTTEN));
}

/// NC-APP-005
#[test]
fn a_forgotten_producer_cannot_begin_again() {
    let mut scene = Scene::new();
    scene.append(0..2, None, Some("a"));
    scene.reopen();
    forget_producers(&scene.log);
    for end in [0, 2] {
        scene.reopen();
        scene.append(0..end, None, Some("again"));
        assert_eq!(scene.error(), Some(ErrorCode::FORGOTTEN));
    }
}

/// NC-APP-017
#[test]
fn a_superseded_stream_and_a_sealed_channel_take_no_append() {
    for (count, if_next) in [(1, None), (1, Some(9)), (0, None)] {
        let mut scene = Scene::new();
        let newer = scene.link.publish_open("a", 1);
        scene.link.publish(newer, batch(1, 0, &[b"x"]));
        scene.append(0..count, if_next, Some("late"));
        assert_eq!(scene.error(), Some(ErrorCode::SUPERSEDED), "{count} records");
        scene.reopen();
        scene.log.seal().unwrap();
        scene.append(1..1 + count, if_next, Some("late"));
        assert_eq!((scene.error(), scene.reopen()), (Some(ErrorCode::SEALED), (1, String::new())));
    }
}

/// NC-APP-007
#[test]
fn the_largest_append_can_be_received_and_a_larger_one_is_refused() {
    let payload = vec![0; MAX_PAYLOAD];
    for (excess, code, stored) in [(0, None, 2), (1, Some(ErrorCode::MALFORMED), 0)] {
        let mut scene = Scene::new();
        scene.begin(0..2, None, None);
        scene
            .link
            .publish(scene.id, batch(1, 0, &[&payload, &payload[..MAX_APPEND - MAX_PAYLOAD - 16 + excess]]));
        let reader = scene.link.read("a", Start::Earliest);
        assert_eq!((scene.error(), scene.link.reader(reader).got.len()), (code, stored));
    }
}

/// NC-APP-008
#[test]
fn appends_have_no_rate_limit_and_conflicts_return_their_credit() {
    let (mut scene, count) = (Scene::new(), 5 * MAX_CONTROL_RATE as usize);
    let refused = batch(1, 0, &[&vec![0; 2 * CREDIT_WINDOW as usize / count]]);
    for _ in 0..count {
        scene.begin(0..1, Some(9), None);
        scene.link.publish(scene.id, refused.clone());
    }
    assert_eq!((scene.error(), scene.replies().len()), (None, count));
}

/// NC-APP-006, NC-APP-008
#[test]
fn appends_that_wait_for_the_disk_are_limited() {
    for (notes, without_batch, code) in
        [(MAX_NOTES, 1, None), (MAX_NOTES + 1, 0, Some(ErrorCode::CALM)), (1, 2, Some(ErrorCode::PROTOCOL))]
    {
        let mut scene = Scene::new();
        scene.link.hold_jobs = true;
        (0..notes).for_each(|_| scene.begin(0..0, None, Some("x")));
        (0..without_batch).for_each(|_| scene.begin(0..1, None, None));
        assert_eq!(scene.error(), code);
    }
}

/// NC-PUB-040
#[test]
#[ignore = "slow"]
fn senders_that_have_all_connected_before_displace_no_named_producer() {
    let mut scene = Scene::new();
    let mut others = Vec::new();
    for number in 1..=MAX_PRODUCERS as u128 + 100 {
        let (mut link, producer) = (Link::new(&scene.node), number.to_le_bytes());
        others.push((link.publish_open_as("a", ProducerId(producer)), link, producer));
    }
    scene.append(0..2, None, Some("a"));
    scene.link = Link::new(&scene.node);
    for (id, mut link, producer) in others {
        link.publish(id, batch_of(producer, 0, &[b"other"]));
        assert_eq!(link.acks(id).len(), 1);
    }
    assert_eq!(scene.reopen(), (2, "a".into()));
}
