//! Notes of publishers: their place between batches, and their limit.

use netchan_proto::limits::MAX_NOTES;
use netchan_proto::wire::{Note, PublishNote};
use netchan_proto::{ErrorCode, Offset};

use crate::test_node::{Link, TestNode, batch, name};

fn note(next_sequence: u64, text: &'static str) -> PublishNote {
    PublishNote { next_sequence, note: Note::new(text).unwrap() }
}

/// NC-PUB-024
#[test]
fn a_note_is_stored_between_the_records_around_it() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    assert!(link.publish_opened(id).note.bytes().is_empty());
    link.commits = None;
    link.publish(id, batch(1, 0, &[b"a"]));
    link.hold_jobs = true;
    link.peer.publish_note(id, &note(1, "after a"));
    link.publish(id, batch(1, 1, &[b"b"]));
    let log = node.log("my_log");
    assert_eq!(log.queued(), Offset(1), "b overtook the note");
    link.hold_jobs = false;
    link.jobs.pop_front().unwrap().run();
    assert_eq!(log.durable(), Offset(1), "the note is kept before what it is about");
    link.pump();
    assert_eq!(log.queued(), Offset(2));
    node.commit();
    let disk = node.disk.clone();
    drop((link, log));
    disk.crash();
    drop(node);
    let node = TestNode::on(disk, None, |_| ());
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    let opened = link.publish_opened(id);
    assert_eq!((opened.next_sequence, &opened.note.bytes()[..]), (2, &b"after a"[..]));
    let other = link.publish_open("my_log", 2);
    assert!(link.publish_opened(other).note.bytes().is_empty());
    node.core.delete(&name("my_log")).unwrap();
    assert!(node.store.state().scan(b"note/").is_empty(), "notes go with their channel");
}

/// NC-PUB-025
#[test]
fn a_note_within_a_batch_ends_the_stream() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let whole = batch(1, 0, &[b"a"]);
    for len in [1, whole.len() - 1] {
        let id = link.publish_open("my_log", 1);
        link.publish(id, whole.slice(..len));
        link.peer.publish_note(id, &note(0, "early"));
        link.pump();
        assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::PROTOCOL);
    }
}

/// NC-PUB-026
#[test]
fn a_note_replaces_only_that_of_its_producer_and_channel() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let notes = [("a", 1, "replaced"), ("a", 2, "producer"), ("b", 1, "channel"), ("a", 1, "later")];
    for (channel, producer, text) in notes {
        let id = link.publish_open(channel, producer);
        link.peer.publish_note(id, &note(0, text));
        link.pump();
    }
    for &(channel, producer, text) in &notes[1..] {
        let id = link.publish_open(channel, producer);
        assert_eq!(link.publish_opened(id).note.bytes(), text);
    }
}

/// NC-PUB-031
#[test]
fn waiting_notes_are_limited() {
    for (count, code) in [(MAX_NOTES, None), (MAX_NOTES + 1, Some(ErrorCode::CALM))] {
        let node = TestNode::new();
        let mut link = Link::new(&node);
        let id = link.publish_open("my_log", 1);
        link.hold_jobs = true;
        (0..count).for_each(|_| link.peer.publish_note(id, &note(0, "x")));
        link.pump();
        assert_eq!(link.stream_error(id).map(|error| error.code), code);
    }
}
