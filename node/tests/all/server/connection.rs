//! A served connection: tokens, roles, who connects, requests, shutdown and faults.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Buf;
use netchan_node::{
    ConnectingMachine, DialOut, DisconnectReason, ErrorKind, Machine, NodeConfig, NodeCore, ReceiverCore,
    ReceiverOptions, Served,
};
use netchan_proto::conn::{ConnectionConfig, ConnectionError, Event};
use netchan_proto::limits::MAX_LIST;
use netchan_proto::wire::{
    Done, ErrorFrame, FrameHeader, List, Message, NamePrefix, PREFACE, Reply, Request, Roles, StreamId,
};
use netchan_proto::{ChannelName, ErrorCode, Instant, LogInfo, Offset, Side, Start, Token};

use crate::test_node::{Link, TestNode, append, batch, name, peer_config};

fn with_token(token: &str, side: Side) -> ConnectionConfig {
    ConnectionConfig { token: Some(Token::new(token).unwrap()), ..peer_config(side) }
}

fn stat(link: &mut Link, channel: &str) -> Result<LogInfo, ErrorFrame> {
    let id = link.peer.request(Request::Stat(name(channel))).unwrap();
    link.pump();
    link.events
        .iter()
        .find_map(|event| match event {
            Event::Reply(stream, Reply::Stat(info)) if *stream == id => Some(Ok(info.clone())),
            Event::StreamError(stream, error) if *stream == id => Some(Err(error.clone())),
            _ => None,
        })
        .unwrap()
}

fn list(link: &mut Link, after: Option<ChannelName>, prefix: &str) -> (bool, Vec<String>) {
    let id =
        link.peer.request(Request::List(List { after, prefix: NamePrefix::new(prefix).unwrap() })).unwrap();
    link.pump();
    link.events
        .iter()
        .find_map(|event| match event {
            Event::Reply(stream, Reply::List(reply)) if *stream == id => {
                Some((reply.more, reply.logs.iter().map(|info| info.name.to_string()).collect()))
            }
            _ => None,
        })
        .unwrap()
}

fn done(link: &mut Link, id: StreamId) -> Result<Done, ErrorFrame> {
    link.pump();
    link.events
        .iter()
        .find_map(|event| match event {
            Event::Reply(stream, Reply::Done(done)) if *stream == id => Some(Ok(*done)),
            Event::StreamError(stream, error) if *stream == id => Some(Err(error.clone())),
            _ => None,
        })
        .unwrap()
}

/// NC-STR-032, NC-STR-033, NC-STR-034
#[test]
fn stat_list_seal_and_delete_are_answered() {
    let node = TestNode::new();
    let log = node.log("orders/eu");
    node.fill(&log, 3, false);
    node.log("orders/us");
    node.log("other");
    let mut link = Link::new(&node);
    let info = stat(&mut link, "orders/eu").unwrap();
    assert_eq!((info.id, info.next, info.sealed), (log.id(), Offset(3), false));
    assert_eq!(stat(&mut link, "none").unwrap_err().code, ErrorCode::NO_CHANNEL);
    assert_eq!(list(&mut link, None, "").1, ["orders/eu", "orders/us", "other"]);
    assert_eq!(list(&mut link, None, "orders/").1, ["orders/eu", "orders/us"]);
    assert_eq!(list(&mut link, Some(name("orders/eu")), "").1, ["orders/us", "other"]);

    let seal = link.peer.request(Request::Seal(name("orders/eu"))).unwrap();
    assert_eq!(done(&mut link, seal), Ok(Done { final_offset: Some(Offset(3)) }));
    let again = link.peer.request(Request::Seal(name("orders/eu"))).unwrap();
    assert_eq!(done(&mut link, again), Ok(Done { final_offset: Some(Offset(3)) }));
    assert!(stat(&mut link, "orders/eu").unwrap().sealed);
    let missing = link.peer.request(Request::Seal(name("none"))).unwrap();
    assert_eq!(done(&mut link, missing).unwrap_err().code, ErrorCode::NO_CHANNEL);

    let delete = link.peer.request(Request::Delete(name("other"))).unwrap();
    assert_eq!(done(&mut link, delete), Ok(Done { final_offset: None }));
    let again = link.peer.request(Request::Delete(name("other"))).unwrap();
    assert_eq!(done(&mut link, again).unwrap_err().code, ErrorCode::NO_CHANNEL);
    assert_eq!(list(&mut link, None, "").1, ["orders/eu", "orders/us"]);
}

/// NC-STR-032
#[test]
fn a_long_list_comes_in_pages() {
    let node = TestNode::new();
    for channel in 0..MAX_LIST + 5 {
        node.log(&format!("c{channel:04}"));
    }
    let mut link = Link::new(&node);
    let (more, first) = list(&mut link, None, "");
    assert_eq!((more, first.len()), (true, MAX_LIST));
    let (more, rest) = list(&mut link, Some(name(first.last().unwrap())), "");
    assert_eq!((more, rest.len()), (false, 5));
}

#[test]
fn a_peer_with_the_token_is_served() {
    let node = TestNode::with_token("secret");
    let log = node.log("my_log");
    node.fill(&log, 2, false);
    let mut link = Link::of(&node, with_token("secret", Side::Dialler));
    assert!(link.peer.is_ready());
    let id = link.read("my_log", Start::Earliest);
    assert_eq!(link.reader(id).got.len(), 2);
}

#[test]
fn a_peer_without_a_valid_token_is_rejected() {
    let node = TestNode::with_token("secret");
    node.log("my_log");
    for peer in [with_token("guess", Side::Dialler), peer_config(Side::Dialler)] {
        let mut link = Link::of(&node, peer);
        link.pump();
        assert!(link.machine.is_over());
        assert!(!link.peer.is_ready());
        let ours = node.core.id().0;
        assert!(!link.said.windows(16).any(|bytes| bytes == ours), "the node's identity was told");
        assert!(!link.said.windows(6).any(|bytes| bytes == b"my_log"));
        let code = match link.machine.ended().unwrap() {
            DisconnectReason::Connection(error) => error.code().unwrap(),
            other => panic!("{other:?}"),
        };
        assert!(matches!(code, ErrorCode::AUTH_FAILED | ErrorCode::AUTH_REQUIRED), "{code}");
    }
}

/// NC-HSK-009
#[test]
fn each_connection_has_a_new_nonce_on_both_sides() {
    let mut nonces = BTreeSet::new();
    let mut note_nonce = |said: &[u8]| {
        let (header, rest) = said[PREFACE.len()..].split_first_chunk().unwrap();
        let header = FrameHeader::decode(header).unwrap();
        match Message::decode(&header, rest[..header.len as usize].to_vec().into()).unwrap() {
            Message::Hello(hello) => nonces.insert(hello.nonce),
            Message::Welcome(welcome) => nonces.insert(welcome.nonce),
            other => panic!("{other:?}"),
        }
    };
    for _ in 0..2 {
        let node = NodeCore::new(NodeConfig::default()).unwrap();
        let mut receiver = ReceiverCore::new(&node, ReceiverOptions::new(name("my_log")));
        for _ in 0..2 {
            let served = Served::new(&node, Side::Listener, false, Instant(0));
            let mut link = Link::between(served, peer_config(Side::Dialler));
            link.pump();
            note_nonce(&link.said);

            receiver.connected(Side::Dialler, false, Instant(0));
            let outbound = receiver.connection().unwrap().outbound();
            note_nonce(&outbound.copy_to_bytes(outbound.remaining()));
            receiver.disconnected(DisconnectReason::Eof, Instant(0));
        }
    }
    assert_eq!(nonces.len(), 8);
}

#[test]
fn a_trusted_connection_needs_no_token() {
    let node = TestNode::with_token("secret");
    node.log("my_log");
    let served = Served::new(&node.core, Side::Listener, true, Instant(0));
    let mut link = Link::between(served, peer_config(Side::Dialler));
    link.pump();
    let id = link.read("my_log", Start::Earliest);
    assert!(link.reader(id).opened.is_some());
}

#[test]
fn a_node_can_connect_to_its_receiver() {
    let node = TestNode::with_token("secret");
    let log = node.log("my_log");
    node.fill(&log, 3, false);
    let mut dial_out = DialOut::new(&node.core, "receiver:1", Instant(0));
    assert!(dial_out.wants_connect(Instant(0)));
    dial_out.connected(Side::Dialler, false, Instant(0));
    assert!(!dial_out.wants_connect(Instant(0)));
    let mut link = Link::between(dial_out, with_token("secret", Side::Listener));
    link.commits = Some(node.store.clone());
    link.pump();
    let reader = link.read("my_log", Start::Earliest);
    assert_eq!(reader.0 % 2, 0, "the listener opens even streams");
    let publisher = link.publish_open("my_log", 1);
    link.publish(publisher, batch(1, 0, &[b"from there"]));
    assert_eq!(link.reader(reader).texts(), ["0", "1", "2", "from there"]);

    // It connects again after a loss, with a longer wait each time.
    let mut dial_out = link.machine;
    let now = Instant(1_000_000_000);
    dial_out.disconnected(DisconnectReason::Eof, now);
    assert!(!dial_out.wants_connect(now));
    let at = dial_out.deadline().unwrap();
    assert!(at > now && dial_out.wants_connect(at) && !dial_out.is_over());
}

#[test]
fn a_node_does_not_connect_again_after_a_final_refusal() {
    let node = TestNode::with_token("secret");
    let mut dial_out = DialOut::new(&node.core, "receiver:1", Instant(0));
    dial_out.connected(Side::Dialler, false, Instant(0));
    let mut link = Link::between(dial_out, with_token("another", Side::Listener));
    link.pump();
    let mut dial_out = link.machine;
    dial_out.disconnected(DisconnectReason::Eof, Instant(0));
    assert!(dial_out.is_over());
    assert_eq!(dial_out.error().unwrap().kind(), ErrorKind::Auth);
    assert_eq!(dial_out.deadline(), None);
}

/// NC-STR-038
#[test]
fn a_peer_can_do_only_what_its_announced_roles_allow() {
    let node = TestNode::new();
    node.log("my_log");
    let reads = ConnectionConfig { roles: Roles::RECEIVES, ..peer_config(Side::Dialler) };
    let mut link = Link::of(&node, reads);
    let id = link.publish_open("my_log", 1);
    assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::DENIED);
    let delete = link.peer.request(Request::Delete(name("my_log"))).unwrap();
    assert_eq!(done(&mut link, delete).unwrap_err().code, ErrorCode::DENIED);
    let id = link.read("my_log", Start::Earliest);
    assert!(link.reader(id).opened.is_some());

    let publishes = ConnectionConfig { roles: Roles::PUBLISHES, ..peer_config(Side::Dialler) };
    let mut link = Link::of(&node, publishes);
    let id = link.read("my_log", Start::Earliest);
    assert_eq!(link.reader(id).error.as_ref().unwrap().code, ErrorCode::DENIED);
    let id = link.publish_open("my_log", 1);
    assert_eq!(link.publish_opened(id).next_sequence, 0);
}

/// NC-STR-006
#[test]
fn a_node_without_channels_refuses_requests() {
    let node = NodeCore::new(NodeConfig { seed: Some(1), ..NodeConfig::default() }).unwrap();
    let served = Served::new(&node, Side::Listener, false, Instant(0));
    let mut link = Link::between(served, peer_config(Side::Dialler));
    link.pump();
    let id = link.read("my_log", Start::Earliest);
    assert_eq!(link.reader(id).error.as_ref().unwrap().code, ErrorCode::DENIED);
    assert_eq!(stat(&mut link, "my_log").unwrap_err().code, ErrorCode::DENIED);
    let id = link.publish_open("my_log", 1);
    assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::DENIED);
}

/// NC-ERR-013
#[test]
fn a_stopping_node_sends_all_records_before_it_closes() {
    let node = TestNode::new();
    let log = node.log("my_log");
    let mut link = Link::new(&node);
    let reader = link.read("my_log", Start::Earliest);
    let publisher = link.publish_open("my_log", 1);
    link.commits = None;
    append(&log, "queued");
    link.publish(publisher, batch(1, 0, &[b"too"]));
    node.core.shut_down(Duration::from_secs(10));
    link.pump();
    assert!(!link.machine.is_over());
    assert!(link.events.iter().any(|event| matches!(event, Event::GoAway(_))));
    let late = link.read("my_log", Start::Earliest);
    assert_eq!(link.reader(late).error.as_ref().unwrap().code, ErrorCode::GOING_AWAY);
    node.commit();
    link.pump();
    assert!(link.machine.is_over());
    assert_eq!(link.reader(reader).texts(), ["queued", "too"]);
    assert_eq!(link.acks(publisher).len(), 1);
    let error = link.error.unwrap();
    assert_eq!(error.code(), Some(ErrorCode::GOING_AWAY));
    assert!(matches!(error, ConnectionError::Theirs { .. }));
    assert_eq!(link.machine.deadline(), None);
}

/// NC-ERR-012
#[test]
fn a_stopping_node_closes_when_its_drain_time_is_over() {
    let node = TestNode::new();
    let log = node.log("my_log");
    append(&log, "a");
    let mut link = Link::new(&node);
    link.commits = None;
    link.read("my_log", Start::Earliest);
    node.core.shut_down(Duration::from_secs(10));
    append(&log, "never committed");
    link.pump();
    link.wait(Duration::from_secs(9));
    assert!(!link.machine.is_over());
    link.wait(Duration::from_secs(1));
    assert!(link.machine.is_over());
}

#[test]
fn a_stopping_node_does_not_wait_for_a_handshake() {
    let node = TestNode::new();
    node.core.shut_down(Duration::from_secs(10));
    let mut link = Link::new(&node);
    link.pump();
    assert!(link.machine.is_over());
    assert_eq!(link.error.unwrap().code(), Some(ErrorCode::GOING_AWAY));
}

#[test]
fn the_last_frames_are_dropped_if_the_peer_does_not_read_them() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    link.peer_reads = false;
    node.core.shut_down(Duration::ZERO);
    link.pump();
    assert!(link.machine.is_over());
    assert!(link.machine.connection().unwrap().has_outbound());
    link.wait(Duration::from_secs(1));
    assert!(!link.machine.connection().unwrap().outbound().has_remaining());
    assert_eq!(link.machine.deadline(), None);
}

#[test]
fn replies_are_limited_for_a_peer_that_does_not_read() {
    let node = TestNode::new();
    node.log("my_log");
    let mut link = Link::new(&node);
    link.peer_reads = false;
    let mut asked = 0u64;
    for _ in 0..20_000 {
        link.now = link.now.plus(Duration::from_millis(5));
        if link.peer.request(Request::List(List::default())).is_ok() {
            asked += 1;
        }
        link.pump();
    }
    assert!(asked > 0);
    assert!(link.machine.connection().unwrap().outbound().remaining() < 1 << 20);
}

#[test]
fn a_lost_byte_stream_ends_the_connection() {
    let node = TestNode::new();
    let log = node.log("my_log");
    let mut link = Link::new(&node);
    link.read("my_log", Start::Earliest);
    link.machine.disconnected(DisconnectReason::Io("reset".into()), link.now);
    assert!(link.machine.is_over());
    assert_eq!(link.machine.ended(), Some(&DisconnectReason::Io("reset".into())));
    append(&log, "x");
    node.commit();
    link.machine.disconnected(DisconnectReason::Eof, link.now);
    assert_eq!(link.machine.ended(), Some(&DisconnectReason::Io("reset".into())), "the first reason stays");
}

#[test]
fn a_protocol_error_ends_only_its_connection() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let served = link.machine.connection().unwrap();
    served.read_buf().extend_from_slice(&[0xff; 64]);
    served.received(64, Instant(0));
    link.read("my_log", Start::Earliest);
    assert!(link.machine.is_over());
    assert_eq!(link.error.unwrap().code(), Some(ErrorCode::MALFORMED));
    let mut fresh = Link::new(&node);
    assert!(list(&mut fresh, None, "").1.is_empty());
}
