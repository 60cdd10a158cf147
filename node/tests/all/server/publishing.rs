//! Streams that publish: acknowledgements, credit and sequences.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use netchan_node::{NodeConfig, NodeCore, Served};
use netchan_proto::batch::Batch;
use netchan_proto::limits::{CREDIT_WINDOW, MAX_PRODUCERS};
use netchan_proto::wire::{AckLevel, End, Note, PublishAck, PublishNote, PublishOpen};
use netchan_proto::{
    AsRecord, Durability, ErrorCode, Instant, LogOptions, Offset, Partitions, ProducerId, Retention,
    Settings, Side, Start,
};

use crate::test_node::{Link, TestNode, append, batch, batch_of, name, options, peer_config};

fn payloads(node: &TestNode, channel: &str) -> Vec<String> {
    let mut link = Link::new(node);
    let id = link.read(channel, Start::Earliest);
    link.reader(id).texts().iter().map(|text| (*text).to_owned()).collect()
}

fn durable(first_sequence: u64, count: u64, first_offset: Option<u64>) -> PublishAck {
    PublishAck {
        level: AckLevel::Durable,
        epoch: netchan_proto::Epoch(1),
        first_sequence,
        count,
        first_offset: first_offset.map(Offset),
    }
}

/// NC-PUB-017, NC-PUB-018, NC-PUB-019
#[test]
fn published_records_are_appended_and_acknowledged_with_their_offsets() {
    let node = TestNode::new();
    append(&node.log("my_log"), "mine");
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    let opened = link.publish_opened(id);
    assert_eq!(
        (opened.next_sequence, opened.credit, opened.durability),
        (0, CREDIT_WINDOW, Durability::Sync)
    );
    link.publish(id, batch(1, 0, &[b"a", b"b"]));
    link.publish(id, batch(1, 2, &[b"c"]));
    assert_eq!(link.acks(id), [durable(0, 2, Some(1)), durable(2, 1, Some(3))]);
    assert_eq!(payloads(&node, "my_log"), ["mine", "a", "b", "c"]);
}

#[test]
fn records_are_not_acknowledged_before_they_are_synced() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    link.commits = None;
    link.publish(id, batch(1, 0, &[b"a"]));
    let log = node.log("my_log");
    assert_eq!((log.queued(), log.durable()), (Offset(1), Offset(0)));
    assert_eq!(link.acks(id), []);
    let syncs = node.disk.syncs();
    node.commit();
    assert!(node.disk.syncs() > syncs);
    link.pump();
    assert_eq!(link.acks(id), [durable(0, 1, Some(0))]);
}

/// NC-PUB-023
#[test]
fn a_failed_sync_is_reported_as_an_error() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    node.disk.fail_sync(1);
    link.publish(id, batch(1, 0, &[b"a"]));
    assert_eq!(link.acks(id), []);
    let error = link.stream_error(id).unwrap();
    assert_eq!((error.code, error.retryable), (ErrorCode::POISONED, true));
    let again = link.publish_open("my_log", 1);
    let next = link.publish_opened(again).next_sequence;
    let records: &[&[u8]] = if next == 0 { &[b"a", b"b"] } else { &[b"b"] };
    link.publish(again, batch(1, next, records));
    assert_eq!(payloads(&node, "my_log"), ["a", "b"]);
}

/// NC-PUB-005, NC-PUB-013, NC-PUB-014, NC-PUB-020, NC-PUB-021
#[test]
fn records_sent_again_after_a_reconnect_are_stored_once() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    link.publish(id, batch(1, 0, &[b"a", b"b"]));
    link.commits = None;
    link.publish(id, batch(1, 2, &[b"c", b"d"]));
    assert_eq!(link.acks(id).len(), 1, "the second is not known to be safe");
    drop(link);
    let served = Served::new(&node.core, Side::Listener, false, Instant(0));
    let mut link = Link::between(served, peer_config(Side::Dialler));
    link.pump();
    assert_eq!(node.log("my_log").durable(), Offset(2));
    let id = link.publish_open("my_log", 1);
    assert_eq!(link.publish_opened(id).next_sequence, 4);
    assert_eq!(node.log("my_log").durable(), Offset(4), "told before it was safe");
    link.commits = Some(node.store.clone());
    // A publisher that ignores the reported sequence sends everything again, and more.
    link.publish(id, batch(1, 0, &[b"a", b"b"]));
    link.publish(id, batch(1, 2, &[b"c", b"d", b"e"]));
    assert_eq!(link.acks(id), [durable(0, 2, None), durable(2, 2, None), durable(4, 1, Some(4))]);
    assert_eq!(payloads(&node, "my_log"), ["a", "b", "c", "d", "e"]);
}

/// NC-PUB-032: late bytes of an earlier run of the program are refused.
#[test]
fn an_older_stream_of_the_same_producer_is_superseded() {
    let node = TestNode::new();
    let mut old = Link::new(&node);
    let before = old.publish_open("my_log", 1);
    old.publish(before, batch(1, 0, &[b"a"]));
    let mut new = Link::new(&node);
    let id = new.publish_open("my_log", 1);
    assert_eq!(new.publish_opened(id).next_sequence, 1);
    old.publish(before, batch(1, 1, &[b"of the old life"]));
    assert_eq!(old.stream_error(before).unwrap().code, ErrorCode::SUPERSEDED);
    new.publish(id, batch(1, 1, &[b"b"]));
    assert_eq!(new.acks(id), [durable(1, 1, Some(1))]);
    assert_eq!(payloads(&node, "my_log"), ["a", "b"]);
}

/// NC-PUB-008
#[test]
fn published_records_get_their_times_from_the_node() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    node.clock.0.store(5_000_000_000, Ordering::Relaxed);
    // Their own times are 0 and 1.
    link.publish(id, batch(1, 0, &[b"a", b"b"]));
    let info = node.log("my_log").info();
    assert_eq!([info.first_time, info.last_time].map(|time| time.0 / 1_000_000_000), [5, 5]);
}

#[test]
fn each_producer_has_its_own_sequences() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let (one, two) = (link.publish_open("my_log", 1), link.publish_open("my_log", 2));
    link.publish(one, batch(1, 0, &[b"a"]));
    link.publish(two, batch(2, 0, &[b"b"]));
    link.publish(one, batch(1, 1, &[b"c"]));
    assert_eq!(payloads(&node, "my_log"), ["a", "b", "c"]);
}

/// NC-PUB-017, NC-PUB-018
#[test]
fn weaker_modes_acknowledge_written_then_durable() {
    for durability in [Durability::Os, Durability::Interval] {
        let node = TestNode::new();
        node.log_with("my_log", options(durability));
        let mut link = Link::new(&node);
        let id = link.publish_open("my_log", 1);
        assert_eq!(link.publish_opened(id).durability, durability);
        for sequence in 0..5 {
            link.publish(id, batch(1, sequence, &[b"x"]));
        }
        let levels = |link: &Link, level| {
            link.acks(id)
                .iter()
                .filter(|ack| ack.level == level)
                .map(|ack| ack.first_sequence)
                .collect::<Vec<_>>()
        };
        assert_eq!(levels(&link, AckLevel::Written), [0, 1, 2, 3, 4]);
        link.wait(Duration::from_secs(1));
        link.wait(Duration::from_secs(1));
        assert_eq!(levels(&link, AckLevel::Durable), [0, 1, 2, 3, 4], "{durability}");
    }
}

#[test]
fn weaker_modes_sync_at_most_once_a_second() {
    for durability in [Durability::Os, Durability::Interval] {
        let node = TestNode::new();
        node.log_with("my_log", options(durability));
        let mut link = Link::new(&node);
        let id = link.publish_open("my_log", 1);
        link.publish(id, batch(1, 0, &[b"x"]));
        let syncs = node.disk.syncs();
        for sequence in 1..100 {
            link.publish(id, batch(1, sequence, &[b"x"]));
        }
        assert!(node.disk.syncs() - syncs <= 2, "{} syncs", node.disk.syncs() - syncs);
    }
}

/// NC-PUB-002, NC-PUB-004
#[test]
fn a_publisher_creates_the_channel_with_the_requested_durability() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let mut open = PublishOpen {
        name: name("new"),
        create: false,
        durability: Some(Durability::Os),
        producer: ProducerId([1; 16]),
        content: None,
        partitions: None,
        settings: Settings::default(),
        required: Settings::default(),
    };
    let refused = link.peer.publish_open(&open).unwrap();
    link.pump();
    assert_eq!(link.stream_error(refused).unwrap().code, ErrorCode::NO_CHANNEL);
    open.create = true;
    let made = link.peer.publish_open(&open).unwrap();
    link.pump();
    assert_eq!(link.publish_opened(made).durability, Durability::Os);
    open.durability = Some(Durability::Sync);
    let again = link.peer.publish_open(&open).unwrap();
    link.pump();
    assert_eq!(link.publish_opened(again).durability, Durability::Os, "an existing channel stays as it is");
}

/// NC-PUB-004, NC-PUB-037
#[test]
fn a_publisher_creates_the_channel_with_its_settings_and_the_node_chooses_the_others() {
    let chosen = LogOptions {
        retention: Retention { max_records: Some(9), min_free: Some(7), ..Retention::default() },
        unsealable: true,
        ..LogOptions::default()
    };
    let mut node = TestNode::new();
    let config = NodeConfig { store: Some(node.store.clone()), created: chosen, ..NodeConfig::default() };
    node.core = NodeCore::new(NodeConfig { clock: Arc::new(node.clock.clone()), ..config }).unwrap();
    let mut link = Link::new(&node);
    let asked = Settings::default().max_records(None).ceiling(Some(1 << 20)).durability(Durability::Interval);
    let mut open = PublishOpen {
        name: name("new"),
        create: true,
        durability: Some(Durability::Os),
        producer: ProducerId([1; 16]),
        content: None,
        partitions: None,
        settings: asked,
        required: Settings::default(),
    };
    link.peer.publish_open(&open).unwrap();
    let parted = PublishOpen { name: name("parts@1"), partitions: Partitions::new(3).ok(), ..open.clone() };
    link.peer.publish_open(&parted).unwrap();
    link.pump();
    let retention =
        Retention { max_records: None, min_free: Some(7), ceiling: Some(1 << 20), ..Retention::default() };
    for channel in ["new", "parts@0", "parts@1", "parts@2"] {
        let options = node.log(channel).settings().unwrap().options;
        assert_eq!((options.retention, options.unsealable), (retention, true), "{channel}");
        assert_eq!(options.durability, Durability::Os, "{channel}: that of the frame");
    }
    let settings = open.settings.clone().partitions(Partitions::new(2).ok());
    link.peer
        .publish_open(&PublishOpen { name: name("whole"), durability: None, settings, ..open.clone() })
        .unwrap();
    link.pump();
    let options = node.log("whole").settings().unwrap().options;
    assert_eq!((options.durability, options.partitions), (Durability::Interval, None));
    open.settings = Settings::default().ceiling(None);
    link.peer.publish_open(&open).unwrap();
    link.pump();
    let kept = node.log("new").settings().unwrap().options.retention;
    assert_eq!(kept, retention, "an existing channel stays as it is");
}

#[test]
fn a_full_log_grants_no_credit() {
    let node = TestNode::with(|options| options.max_queued = 300_000);
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    link.commits = None;
    let mut sent = 0u64;
    let mut rest = Bytes::new();
    while rest.is_empty() {
        rest = link.offer(id, batch(1, sent, &[&[7; 50_000]]));
        sent += 1;
    }
    let log = node.log("my_log");
    assert!(log.queued() < Offset(7), "{}", log.queued());
    assert!(sent * 50_000 <= CREDIT_WINDOW + 300_000 + 50_000, "{sent}");
    link.commits = Some(node.store.clone());
    link.pump();
    link.publish(id, rest);
    assert_eq!(log.durable(), Offset(sent));
    assert_eq!(link.acks(id).iter().map(|ack| ack.count).sum::<u64>(), sent);
}

#[test]
fn a_postponed_batch_is_appended_when_the_log_has_room() {
    let node = TestNode::with(|options| options.max_queued = 100_000);
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    link.commits = None;
    let log = node.log("my_log");
    while log.append(&vec![0; 10_000].as_record()).is_ok() {}
    let queued = log.queued();
    link.publish(id, batch(1, 0, &[&[1; 10_000]]));
    assert_eq!(log.queued(), queued);
    node.commit();
    link.pump();
    assert_eq!(log.queued(), queued.plus(1));
}

#[test]
fn the_largest_record_can_be_published() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    link.step = 200_000;
    let ids = [link.publish_open("one", 1), link.publish_open("two", 2)];
    let large = vec![9; 16 << 20];
    // Both at once: one waits until the other's batch is complete.
    let mut rest = [batch(1, 0, &[&large]), batch(2, 0, &[&large])];
    for _ in 0..200 {
        for (id, rest) in ids.iter().zip(&mut rest) {
            let room = link.peer.room(*id).min(rest.len());
            link.peer.publish(*id, rest.split_to(room));
            link.turn();
        }
    }
    for (id, rest) in ids.iter().zip(rest) {
        link.publish(*id, rest);
    }
    for id in ids {
        assert_eq!(link.acks(id).len(), 1);
    }
    assert_eq!(node.log("two").durable(), Offset(1));
}

#[test]
fn only_one_batch_of_a_connection_at_a_time_may_be_larger_than_its_window() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let window = usize::try_from(CREDIT_WINDOW).unwrap();
    let (one, two) = (link.publish_open("one", 1), link.publish_open("two", 2));
    let large = vec![9; 4 << 20];
    let (mut first, mut second) = (batch(1, 0, &[&large]), batch(2, 0, &[&large]));
    link.publish(one, first.split_to(window));
    assert!(link.peer.room(one) > 0);
    link.publish(two, second.split_to(window));
    assert_eq!(link.peer.room(two), 0);
    link.publish(one, first);
    assert_eq!(link.acks(one).len(), 1);
    assert!(link.peer.room(two) > 0);
    link.publish(two, second);
    assert_eq!(link.acks(two).len(), 1);
}

#[test]
fn a_failed_publisher_releases_the_large_batch_permission() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let window = usize::try_from(CREDIT_WINDOW).unwrap();
    let (one, two) = (link.publish_open("one", 1), link.publish_open("two", 2));
    let large = vec![9; 4 << 20];
    link.publish(one, batch(1, 0, &[&large]).split_to(window));
    link.publish(two, batch(2, 0, &[&large]).split_to(window));
    assert_eq!(link.peer.room(two), 0);
    for _ in 0..65 {
        link.peer.publish_note(one, &PublishNote { next_sequence: 0, note: Note::default() });
    }
    link.pump();
    assert_eq!(link.stream_error(one).unwrap().code, ErrorCode::CALM);
    assert!(link.peer.room(two) > 0);
}

/// NC-PUB-003
#[test]
fn publishing_to_a_sealed_channel_fails_with_sealed() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    link.publish(id, batch(1, 0, &[b"a"]));
    node.core.seal(&name("my_log")).unwrap();
    link.publish(id, batch(1, 1, &[b"b"]));
    assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::SEALED);
    assert_eq!(payloads(&node, "my_log"), ["a"]);
    let again = link.publish_open("my_log", 1);
    assert_eq!(link.publish_opened(again).next_sequence, 1, "who lost an answer still learns what is in it");
}

#[test]
fn publishing_to_a_deleted_channel_fails_with_deleted() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    node.core.delete(&name("my_log")).unwrap();
    link.publish(id, batch(1, 0, &[b"a"]));
    assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::DELETED);
}

// NC-STR-035
#[test]
fn deleting_a_channel_ends_a_publisher_that_sends_nothing() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let (new, idle) = (link.publish_open("new", 1), link.publish_open("my_log", 2));
    link.publish(idle, batch(2, 0, &[b"a"]));
    assert_eq!(link.acks(idle).len(), 1);
    for (id, channel) in [(new, "new"), (idle, "my_log")] {
        assert!(link.stream_error(id).is_none());
        node.core.delete(&name(channel)).unwrap();
        link.pump();
        assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::DELETED);
    }
}

/// NC-PUB-028
#[test]
fn close_is_answered_after_the_last_acknowledgement() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    link.commits = None;
    link.publish(id, batch(1, 0, &[b"a"]));
    link.peer.publish_close(id);
    link.pump();
    assert_eq!(link.end_of(id), None);
    node.commit();
    link.pump();
    assert_eq!(link.acks(id).len(), 1);
    assert_eq!(link.end_of(id), Some(End::Closed));
}

/// NC-PUB-029
#[test]
fn a_close_within_a_batch_is_a_protocol_error() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let whole = batch(1, 0, &[b"a"]);
    for len in [1, whole.len() - 1] {
        let id = link.publish_open("my_log", 1);
        link.publish(id, whole.slice(..len));
        link.peer.publish_close(id);
        link.pump();
        assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::PROTOCOL);
    }
}

/// NC-PUB-010, NC-PUB-011
#[test]
fn damaged_batches_and_sequence_gaps_end_the_stream() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    let mut bad = batch(1, 0, &[b"abc"]).to_vec();
    bad[73] ^= 1;
    link.publish(id, bad.into());
    assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::MALFORMED);
    let id = link.publish_open("my_log", 1);
    link.publish(id, batch(2, 0, &[b"a"]));
    assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::MALFORMED, "another producer's batch");
    let id = link.publish_open("my_log", 1);
    link.publish(id, batch(1, 0, &[b"a"]));
    link.publish(id, batch(1, 2, &[b"c"]));
    assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::PROTOCOL);
    assert_eq!(payloads(&node, "my_log"), ["a"]);
}

#[test]
fn a_batch_may_arrive_one_byte_at_a_time() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    for byte in batch(1, 0, &[b"slow", b"ly"]) {
        link.publish(id, Bytes::copy_from_slice(&[byte]));
    }
    assert_eq!(link.acks(id), [durable(0, 2, Some(0))]);
}

#[test]
fn a_connection_can_publish_and_read_the_same_channel() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let publisher = link.publish_open("my_log", 1);
    let reader = link.read("my_log", Start::Earliest);
    for sequence in 0..20 {
        link.publish(publisher, batch(1, sequence, &[b"x"]));
        assert_eq!(link.reader(reader).got.len() as u64, sequence + 1);
    }
}

/// Publishes a record of each of so many other producers without a checkpoint, as earlier releases do. Producer 1 is away.
fn publish_as_others(node: &TestNode, channel: &str, count: usize) {
    let log = node.log(channel);
    log.release(&log.claim(ProducerId([1; 16])));
    for number in 0..count as u64 {
        let mut producer = [0xff; 16];
        producer[..8].copy_from_slice(&number.to_le_bytes());
        let claim = log.claim(ProducerId(producer));
        let stored = batch_of(producer, 0, &[b"other"]);
        log.append_batch(&claim, &Batch::verify(stored, &producer).unwrap()).unwrap();
        if number % 256 == 0 {
            node.commit();
        }
    }
    node.commit();
}

/// NC-PUB-033, NC-PUB-034
#[test]
fn a_publisher_is_told_which_producers_the_node_still_knows() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    let known = link.publish_opened(id).known.unwrap();
    assert_eq!((known.from, known.end), (Offset(0), Offset(0)));
    link.publish(id, batch(1, 0, &[b"a", b"b"]));
    publish_as_others(&node, "my_log", MAX_PRODUCERS - 1);
    let id = link.publish_open("my_log", 1);
    assert_eq!(link.publish_opened(id).next_sequence, 2, "as many as the limit are known");
    publish_as_others(&node, "my_log", MAX_PRODUCERS + 1);
    let id = link.publish_open("my_log", 1);
    let opened = link.publish_opened(id);
    let known = opened.known.unwrap();
    assert_eq!((opened.next_sequence, known.end), (0, node.log("my_log").durable()));
    assert!(Offset(1) < known.from && known.from < known.end, "{known:?}");
}

/// NC-PUB-036
#[test]
fn a_forgotten_producer_that_starts_again_is_refused() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    link.peer.publish_note(id, &PublishNote { next_sequence: 0, note: Note::default() });
    link.publish(id, batch(1, 0, &[b"a"]));
    assert_eq!(link.acks(id).len(), 1);
    publish_as_others(&node, "my_log", MAX_PRODUCERS + 1);
    let end = node.log("my_log").queued();
    // Also if it first stores a note, as `send --resume` does.
    for with_note in [false, true, false] {
        let id = link.publish_open("my_log", 1);
        assert_eq!(link.publish_opened(id).next_sequence, 0);
        if with_note {
            link.peer.publish_note(id, &PublishNote { next_sequence: 0, note: Note::new("x").unwrap() });
        }
        link.offer(id, batch(1, 0, &[b"a"]));
        assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::FORGOTTEN);
        assert_eq!(node.log("my_log").queued(), end);
    }
    // One that was running all the time continues its numbers, and one without a note is new.
    for (producer, first) in [(1, 1), (2, 0)] {
        let id = link.publish_open("my_log", producer);
        link.publish(id, batch(producer, first, &[b"b"]));
        assert_eq!(link.acks(id).len(), 1);
    }
}
