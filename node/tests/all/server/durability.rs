//! Records and seals survive the failures that the node's answers say they survive.

use std::time::Duration;

use netchan_proto::conn::Event;
use netchan_proto::wire::{AckLevel, End, Reply, Request};
use netchan_proto::{Durability, Offset, Start};
use netchan_store::Log;
use netchan_store::disk::SimDisk;

use crate::test_node::{Link, TestNode, append, batch, name, options};

/// The log as it would be if this failure happened now.
fn after<T>(failure: fn(&SimDisk), node: &TestNode, look: fn(&Log) -> T) -> T {
    let disk = node.disk.fork(1);
    failure(&disk);
    let restarted = TestNode::on(disk, None, |_| ());
    look(&restarted.store.open_existing(&name("my_log")).unwrap().unwrap())
}

/// NC-PUB-016
#[test]
fn acknowledged_records_survive_the_failure_of_their_level() {
    for durability in [Durability::Sync, Durability::Interval, Durability::Os] {
        let node = TestNode::new();
        node.log_with("my_log", options(durability));
        let mut link = Link::new(&node);
        let id = link.publish_open("my_log", 1);
        let check = |link: &Link| {
            let killed = after(SimDisk::kill, &node, Log::visible);
            let cut_off = after(SimDisk::lose_all, &node, Log::visible);
            for ack in link.acks(id) {
                let kept = if ack.level == AckLevel::Durable { cut_off } else { killed };
                assert!(ack.first_sequence + ack.count <= kept.0, "{durability}: {ack:?}");
            }
        };
        for sequence in 0..4 {
            link.peer.publish(id, batch(1, sequence, &[b"x"]));
            while link.turn() {
                check(&link);
            }
        }
        link.wait(Duration::from_secs(1));
        check(&link);
        let last = link.acks(id).pop().unwrap();
        assert_eq!((last.level, last.first_sequence + last.count), (AckLevel::Durable, 4));
    }
}

/// NC-STR-008
#[test]
fn the_visible_end_is_that_of_the_records_that_survive() {
    for (durability, failure) in
        [(Durability::Sync, SimDisk::lose_all as fn(&SimDisk)), (Durability::Os, SimDisk::kill)]
    {
        let node = TestNode::new();
        let log = node.log_with("my_log", options(durability));
        node.fill(&log, 3, true);
        let mut link = Link::new(&node);
        link.commits = None;
        append(&log, "only queued");
        let id = link.read("my_log", Start::Earliest);
        let next = link.reader(id).opened.as_ref().unwrap().next;
        assert_eq!([next, after(failure, &node, Log::visible)], [Offset(3); 2], "{durability}");
    }
}

/// NC-STR-033
#[test]
fn a_seal_is_durable_when_it_is_answered() {
    let node = TestNode::new();
    node.fill(&node.log_with("my_log", options(Durability::Os)), 3, true);
    let mut link = Link::new(&node);
    link.peer.request(Request::Seal(name("my_log"))).unwrap();
    while !link.events.iter().any(|event| matches!(event, Event::Reply(_, Reply::Done(_)))) {
        assert!(link.turn(), "no answer");
    }
    let info = after(SimDisk::lose_all, &node, Log::info);
    assert_eq!((info.sealed, info.next), (true, Offset(3)));
}

/// NC-PUB-028
#[test]
fn in_a_weaker_mode_close_does_not_wait_for_a_sync() {
    let node = TestNode::new();
    let log = node.log_with("my_log", options(Durability::Os));
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    for sequence in 0..4 {
        link.publish(id, batch(1, sequence, &[b"x"]));
    }
    link.commits = None;
    link.peer.publish_close(id);
    link.pump();
    assert_eq!(link.end_of(id), Some(End::Closed));
    assert!(log.durable() < Offset(4));
}
