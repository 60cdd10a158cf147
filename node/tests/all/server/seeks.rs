//! Seeks of a reader: the order and the content of their answers, and their limit.

use netchan_proto::conn::Event;
use netchan_proto::limits::MAX_SEEKS;
use netchan_proto::wire::{Open, Seek};
use netchan_proto::{Epoch, ErrorCode, Offset, Position, Start};

use crate::test_node::{Link, TestNode, append, name};

/// NC-STR-010
#[test]
fn seeks_are_answered_in_order() {
    let node = TestNode::new();
    let log = node.log("my_log");
    node.fill(&log, 20, true);
    let mut link = Link::new(&node);
    let id = link.read("my_log", Start::Earliest);
    link.seek(id, Start::Offset(Offset(15)));
    link.pump();
    link.seek(id, Start::Earliest);
    link.seek(id, Start::Last(2));
    link.seek(id, Start::Offset(Offset(19)));
    link.pump();
    let reader = link.reader(id);
    assert_eq!(reader.seeked, [1, 2, 3, 4]);
    let expected: Vec<u64> = (0..20).chain(15..20).chain(19..20).collect();
    assert_eq!(reader.offsets(), expected);
    append(&log, "on");
    link.pump();
    assert_eq!(link.reader(id).got.last().unwrap().0, 20);
}

/// NC-STR-036, NC-POS-004
#[test]
fn the_answer_to_a_seek_has_the_epoch_of_the_record_before_it() {
    let earlier = TestNode::new();
    earlier.fill(&earlier.log("my_log"), 3, false);
    earlier.store.close();
    earlier.disk.kill();
    let node = TestNode::on(earlier.disk.clone(), None, |_| ());
    let log = node.log("my_log");
    node.fill(&log, 3, false);
    let (old, new) = (Epoch(1), log.epoch());
    assert!(old < new);
    let resume = |epoch, offset| Start::Resume(Position { log: log.id(), epoch, offset: Offset(offset) });
    let mut link = Link::new(&node);
    let open =
        Open { name: name("my_log"), start: Start::Latest, wait: false, credit: 1 << 20, filter: None };
    let id = link.peer.open(&open).unwrap();
    link.pump();
    for (start, offset, epoch) in [
        (Start::Offset(Offset(3)), 3, old),
        (Start::Offset(Offset(4)), 4, new),
        (resume(new, 5), 5, new),
        // These two are rolled back, to the offsets 3 and 6.
        (resume(old, 5), 5, old),
        (resume(new, 9), 9, new),
    ] {
        link.events.clear();
        link.peer.seek(id, &Seek { seek_id: 1, start });
        link.pump();
        let Event::Seeked(_, seeked) = &link.events[0] else { panic!("{:?}", link.events) };
        assert_eq!((seeked.opened.start, seeked.opened.epoch), (Offset(offset), epoch), "{start:?}");
    }
}

/// NC-STR-037
#[test]
fn unanswered_seeks_are_limited() {
    for (count, code) in [(MAX_SEEKS, None), (MAX_SEEKS + 1, Some(ErrorCode::CALM))] {
        let node = TestNode::new();
        node.log("my_log");
        let mut link = Link::new(&node);
        let id = link.read("my_log", Start::Earliest);
        link.hold_jobs = true;
        (0..count).for_each(|_| link.seek(id, Start::Earliest));
        link.pump();
        assert_eq!(link.reader(id).error.as_ref().map(|error| error.code), code);
    }
}
