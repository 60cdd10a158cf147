//! Channels with partitions: creating, opening and listing them.

use netchan_proto::conn::Event;
use netchan_proto::wire::{ErrorFrame, Open, Opened, PublishOpen, Request, Seek, StreamId};
use netchan_proto::{ErrorCode, Offset, Partitions, ProducerId, Settings, Start};

use crate::test_node::{Link, TestNode, append, batch, name};

fn publish(link: &mut Link, channel: &str, create: bool, partitions: Option<u16>) -> StreamId {
    let open = PublishOpen {
        name: name(channel),
        create,
        durability: None,
        producer: ProducerId([7; 16]),
        content: None,
        partitions: partitions.map(|count| Partitions::new(count).unwrap()),
        settings: Settings::default(),
        required: Settings::default(),
    };
    let id = link.peer.publish_open(&open).unwrap();
    link.pump();
    id
}

fn read(link: &mut Link, channel: &str, wait: bool) -> StreamId {
    let open = Open { name: name(channel), start: Start::Earliest, wait, credit: 1 << 20, filter: None };
    let id = link.peer.open(&open).unwrap();
    link.pump();
    id
}

fn opened(link: &Link, id: StreamId) -> Option<Opened> {
    link.events.iter().find_map(|event| match event {
        Event::Opened(stream, opened) if *stream == id => Some(opened.clone()),
        _ => None,
    })
}

fn is_partitioned(error: Option<ErrorFrame>, count: u64) {
    let error = error.expect("it is refused");
    assert_eq!((error.code, error.at, error.retryable), (ErrorCode::PARTITIONED, Some(Offset(count)), false));
    assert!(error.text.contains(&format!("{count} partitions")), "{}", error.text);
}

fn names(node: &TestNode) -> Vec<String> {
    node.store.list(None, "", 100).unwrap().iter().map(|info| info.name.to_string()).collect()
}

/// NC-PRT-006, NC-PRT-007
#[test]
fn publishing_with_a_number_of_partitions_creates_them_all() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = publish(&mut link, "x@2", true, Some(4));
    let four = Partitions::new(4).ok();
    assert_eq!(link.publish_opened(id).partitions, four);
    assert_eq!(names(&node), ["x@0", "x@1", "x@2", "x@3"]);
    link.publish(id, batch(7, 0, &[b"a"]));
    let reading = read(&mut link, "x@2", false);
    assert_eq!(opened(&link, reading).unwrap().partitions, four);
    link.peer.seek(reading, &Seek { seek_id: 1, start: Start::Earliest });
    link.pump();
    let seeked = link.events.iter().find_map(|event| match event {
        Event::Seeked(_, seeked) => Some(seeked.opened.partitions),
        _ => None,
    });
    assert_eq!(seeked, Some(four));
    // For a channel without partitions no number is reported.
    node.log("plain");
    let plain = publish(&mut link, "plain", false, None);
    assert_eq!(link.publish_opened(plain).partitions, None);
    let plain = read(&mut link, "plain", false);
    assert_eq!(opened(&link, plain).unwrap().partitions, None);
    // Without a number, or with the right one, nothing changes.
    for said in [None, Some(4)] {
        let again = publish(&mut link, "x@0", false, said);
        assert_eq!(link.publish_opened(again).partitions, four);
    }
}

/// NC-PRT-008, NC-PRT-009, NC-PRT-010, NC-PRT-011
#[test]
fn a_wrong_number_of_partitions_is_refused_with_the_actual_one() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    publish(&mut link, "x@0", true, Some(3));
    for (channel, said) in [("x@0", Some(2)), ("x@1", Some(4)), ("x@3", None), ("x@3", Some(4)), ("x", None)]
    {
        for create in [false, true] {
            let id = publish(&mut link, channel, create, said);
            is_partitioned(link.stream_error(id), 3);
        }
    }
    for channel in ["x", "x@3"] {
        for wait in [false, true] {
            let id = read(&mut link, channel, wait);
            is_partitioned(link.stream_error(id), 3);
        }
    }
    for ask in [
        |link: &mut Link| link.peer.request(Request::Stat(name("x"))).unwrap(),
        |link: &mut Link| link.peer.request(Request::Seal(name("x"))).unwrap(),
        |link: &mut Link| link.peer.request(Request::Delete(name("x"))).unwrap(),
    ] {
        let id = ask(&mut link);
        link.pump();
        is_partitioned(link.stream_error(id), 3);
    }
    assert_eq!(names(&node), ["x@0", "x@1", "x@2"]);
}

/// NC-PRT-012, NC-PRT-013
#[test]
fn opening_a_partition_of_an_unpartitioned_channel_fails() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    for (create, said) in [(false, None), (true, None), (false, Some(4))] {
        let id = publish(&mut link, "x@0", create, said);
        assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::NO_CHANNEL, "{create} {said:?}");
    }
    append(&node.log("plain"), "mine");
    let id = publish(&mut link, "plain@0", true, Some(1));
    assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::EXISTS);
    assert_eq!(names(&node), ["plain"]);
}

/// NC-PRT-014
#[test]
fn publishing_to_one_partition_creates_missing_ones() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let first = publish(&mut link, "x@0", true, Some(3));
    let log = link.publish_opened(first).log;
    for number in [1, 2] {
        node.store.delete(&name(&format!("x@{number}"))).unwrap();
    }
    let absent = read(&mut link, "x@1", false);
    assert_eq!(link.stream_error(absent).unwrap().code, ErrorCode::NO_CHANNEL, "reading makes nothing");
    let id = publish(&mut link, "x@0", false, None);
    assert_eq!(link.publish_opened(id).log, log);
    assert_eq!(names(&node), ["x@0"], "who is to make nothing makes nothing");
    let id = publish(&mut link, "x@0", true, None);
    assert_eq!(link.publish_opened(id).log, log);
    assert_eq!(names(&node), ["x@0", "x@1", "x@2"]);
}

/// NC-PRT-015
#[test]
fn a_reader_that_waits_is_told_that_the_channel_has_partitions() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let (plain, beyond, part) =
        (read(&mut link, "x", true), read(&mut link, "x@7", true), read(&mut link, "x@1", true));
    assert!([plain, beyond, part].iter().all(|id| link.stream_error(*id).is_none()));
    publish(&mut link, "x@0", true, Some(2));
    link.pump();
    is_partitioned(link.stream_error(plain), 2);
    is_partitioned(link.stream_error(beyond), 2);
    assert_eq!(opened(&link, part).unwrap().partitions, Partitions::new(2).ok());
}
