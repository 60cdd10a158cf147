//! A node's status: its counters, and the list of its readers and publishers.

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use netchan_node::{Machine, NodeConfig, NodeCore, Served};
use netchan_proto::conn::{ConnectionConfig, Event};
use netchan_proto::limits::{HANDSHAKE_TIMEOUT, MAX_READERS, SERVED_TIMEOUT};
use netchan_proto::subscription::Subscription;
use netchan_proto::wire::{
    Counter, CounterKind, Counters, NodeStatus, Open, ReaderInfo, ReaderKind, Readers, ReadersReply, Reply,
    Request, Roles,
};
use netchan_proto::{Durability, ErrorCode, Instant, NodeId, Offset, Side, Start, Timestamp, Token};
use netchan_store::{LogOptions, Retention};

use crate::test_node::{Link, TestNode, append, batch, name, options, peer_config};

/// The node's status, requested over this connection.
fn status(link: &mut Link) -> NodeStatus {
    let id = link.peer.request(Request::Status).unwrap();
    link.pump();
    let told = link.events.iter().find_map(|event| match event {
        Event::Reply(stream, Reply::Status(status)) if *stream == id => Some(status.clone()),
        _ => None,
    });
    told.unwrap()
}

fn counters(node: &TestNode) -> Counters {
    node.core.status().counters
}

fn page(link: &mut Link, after: u64, channel: Option<&str>) -> ReadersReply {
    let id = link.peer.request(Request::Readers(Readers { after, channel: channel.map(name) })).unwrap();
    link.pump();
    let told = link.events.iter().find_map(|event| match event {
        Event::Reply(stream, Reply::Readers(reply)) if *stream == id => Some(reply.clone()),
        _ => None,
    });
    told.unwrap()
}

fn readers(node: &TestNode) -> Vec<ReaderInfo> {
    node.core.all_readers(None, usize::MAX).readers
}

fn role(roles: Roles) -> ConnectionConfig {
    ConnectionConfig { roles, ..peer_config(Side::Dialler) }
}

/// NC-STA-001
#[test]
fn every_status_request_gets_a_reply_or_an_error() {
    let node = TestNode::new();
    let mut link = Link::of(&node, role(Roles::default())); // status needs no role
    let status = status(&mut link);
    assert_eq!((status.node, status.node == NodeId::NONE), (node.core.id(), false));
    assert!(status.version.starts_with("netchan "), "{}", status.version);
    assert!(status.started < status.now && status.uptime() > Duration::ZERO);
    assert_eq!(page(&mut link, 0, None).readers, []);

    let nothing = NodeCore::new(NodeConfig { seed: Some(1), ..NodeConfig::default() }).unwrap();
    let served = Served::new(&nothing, Side::Listener, false, Instant(0));
    let mut link = Link::between(served, peer_config(Side::Dialler));
    link.pump();
    let asked = [
        link.peer.request(Request::Status).unwrap(),
        link.peer.request(Request::Readers(Readers::default())).unwrap(),
    ];
    link.pump();
    for id in asked {
        assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::DENIED);
    }
}

#[test]
fn status_requires_the_token() {
    let node = TestNode::with_token("secret");
    let token = Some(Token::new("wrong").unwrap());
    let mut link = Link::of(&node, ConnectionConfig { token, ..peer_config(Side::Dialler) });
    assert!(!link.peer.is_ready());
    assert_eq!(link.events, []);
    let before = counters(&node);
    assert_eq!((before.handshakes_denied(), before.handshakes_done()), (Some(1), Some(0)));
    // A peer without any token ends the connection itself.
    link = Link::new(&node);
    assert!(!link.peer.is_ready());
    assert_eq!(counters(&node).handshakes_denied(), Some(2));
}

/// NC-STA-004: a node without a store has no counters of channels and logs.
#[test]
fn counters_that_a_node_does_not_have_are_left_out() {
    let nothing = NodeCore::new(NodeConfig { seed: Some(1), ..NodeConfig::default() }).unwrap();
    let counters = nothing.status().counters;
    assert_eq!((counters.channels(), counters.syncs(), counters.volume_free()), (None, None, None));
    assert_eq!((counters.connections_open(), counters.bytes_in()), (Some(0), Some(0)));
    let node = TestNode::new();
    assert_eq!(node.core.status().counters.channels(), Some(0));
}

/// Each counter, with what makes it grow and the state of the connection before that.
#[test]
fn ended_connections_are_counted_by_reason() {
    type Step = fn(&mut Link);
    let rubbish: Step = |link| {
        let connection = link.machine.connection().unwrap();
        connection.read_buf().put_slice(b"GET / HTTP/1.1\r\n\r\n");
        connection.received(18, Instant(0));
        link.turn_anyway();
    };
    let cases: [(Counter, bool, Step); 6] = [
        (Counter::HANDSHAKES_FOREIGN, false, rubbish),
        (Counter::PEERS_AT_FAULT, true, rubbish),
        (Counter::HANDSHAKES_LATE, false, |link| {
            link.now = link.now.plus(HANDSHAKE_TIMEOUT);
            link.machine.handle_timeout(link.now);
        }),
        (Counter::HANDSHAKES_LEFT, false, |link| {
            link.machine.disconnected(netchan_node::DisconnectReason::Eof, link.now)
        }),
        (Counter::PEERS_SILENT, true, |link| {
            link.peer_reads = false;
            for wait in [Duration::from_secs(15), SERVED_TIMEOUT] {
                link.now = link.now.plus(wait);
                link.machine.handle_timeout(link.now);
            }
        }),
        // A peer that closes its connection is not counted as a fault.
        (Counter::HANDSHAKES_DONE, true, |link| {
            link.machine.disconnected(netchan_node::DisconnectReason::Eof, link.now)
        }),
    ];
    for (counter, proven, step) in cases {
        let node = TestNode::new();
        let served = Served::new(&node.core, Side::Listener, false, Instant(0));
        let mut link = Link::between(served, peer_config(Side::Dialler));
        if proven {
            link.pump();
        }
        let before = counters(&node);
        assert_eq!((before.connections_open(), before.connections_accepted()), (Some(1), Some(1)));
        assert_eq!(before.connections_unproven(), Some(u64::from(!proven)));
        step(&mut link);
        drop(link);
        let after = counters(&node);
        assert_eq!((after.connections_open(), after.connections_unproven()), (Some(0), Some(0)), "{counter}");
        let ends = [
            Counter::HANDSHAKES_DONE,
            Counter::HANDSHAKES_DENIED,
            Counter::HANDSHAKES_FOREIGN,
            Counter::HANDSHAKES_LATE,
            Counter::HANDSHAKES_LEFT,
            Counter::PEERS_AT_FAULT,
            Counter::PEERS_SILENT,
        ];
        let expected: Vec<u64> = ends
            .iter()
            .map(|end| u64::from(*end == counter || (proven && *end == Counter::HANDSHAKES_DONE)))
            .collect();
        assert_eq!(ends.map(|end| after.get(end).unwrap()).to_vec(), expected, "{counter}");
    }
}

/// NC-STA-005
#[test]
fn counters_never_decrease() {
    let node = TestNode::new();
    let log = node.log("a");
    node.fill(&log, 10, true);
    let mut before = node.core.status();
    let mut links = Vec::new();
    for round in 0..6 {
        let mut link = Link::new(&node);
        link.read("a", Start::Earliest);
        let publisher = link.publish_open("b", round);
        link.publish(publisher, batch(round, 0, &[b"x", b"y"]));
        links.push(link);
        if round % 2 == 1 {
            links.remove(0);
        }
        let now = node.core.status();
        assert_eq!((now.node, now.started), (before.node, before.started));
        let mut grown = 0;
        for (counter, value) in
            now.counters.iter().filter(|(counter, _)| counter.kind() == CounterKind::Counter)
        {
            let was = before.counters.get(counter).unwrap();
            assert!(value >= was, "{counter}: {was} and then {value}");
            grown += u32::from(value > was);
        }
        assert!(grown > 10, "only {grown} have grown");
        before = now;
    }
    drop(links);
    let after = counters(&node);
    assert_eq!((after.readers(), after.publishers(), after.connections_open()), (Some(0), Some(0), Some(0)));
    assert_eq!((after.readers_opened(), after.publishers_opened()), (Some(6), Some(6)));
    assert_eq!((after.records_delivered(), after.records_published()), (Some(60), Some(12)));
    assert_eq!(after.records_appended(), Some(22));
}

#[test]
fn bytes_and_frames_match_the_traffic_of_the_connections() {
    let node = TestNode::new();
    let log = node.log("a");
    append(&log, vec![7; 300_000]);
    node.commit();
    let mut link = Link::new(&node);
    let reader = link.read("a", Start::Earliest);
    let said = link.said.len() as u64;
    let data: usize = link.reader(reader).ranges.iter().map(Bytes::len).sum();
    let counters = counters(&node);
    assert_eq!(counters.bytes_out(), Some(said));
    assert_eq!(counters.bytes_delivered(), Some(data as u64));
    assert_eq!(counters.records_delivered(), Some(1));
    // WELCOME, grease, SERVES, OPENED, DATA, and at most a PROGRESS.
    let ranges = link.reader(reader).ranges.len() as u64;
    let frames = counters.frames_out().unwrap();
    assert!((4 + ranges..=5 + ranges).contains(&frames), "{frames} frames with {ranges} ranges");
    let heard = link.peer.traffic();
    assert_eq!((counters.bytes_in(), counters.frames_in()), (Some(heard.bytes_out), Some(heard.frames_out)));
    assert_eq!((heard.bytes_in, heard.frames_in), (said, frames));
}

/// With a batch larger than a frame and small ones, from memory and from disk, and a reader that stops in the middle.
#[test]
fn records_count_as_delivered_when_their_batch_is_complete() {
    let node = TestNode::with(|options| options.tail_cache = 64 << 10);
    let log = node.log("a");
    node.fill(&log, 30, true);
    append(&log, vec![7; 200_000]);
    node.fill(&log, 20, false);
    let mut link = Link::new(&node);
    for expected in [51, 102] {
        let reader = link.read("a", Start::Earliest);
        assert_eq!(link.reader(reader).got.len(), 51);
        assert_eq!(counters(&node).records_delivered(), Some(expected));
        let info = readers(&node).pop().unwrap();
        assert_eq!((info.records, info.offset, info.lag()), (51, Some(Offset(51)), Some(0)));
        let bytes: usize = link.reader(reader).ranges.iter().map(Bytes::len).sum();
        assert_eq!(info.bytes, bytes as u64);
    }
    // Credit for the small batches and a part of the large one.
    let open = Open {
        name: name("a"),
        start: Start::Earliest,
        wait: false,
        credit: 30 * 80 + 100_000,
        filter: None,
    };
    link.peer.open(&open).unwrap();
    link.pump();
    let stuck = readers(&node).pop().unwrap();
    assert_eq!((stuck.records, stuck.offset, stuck.lag(), stuck.credit), (30, Some(Offset(30)), Some(21), 0));
    assert!(stuck.behind > 200_000 && stuck.behind < 300_000, "{} bytes", stuck.behind);
    assert_eq!(counters(&node).records_delivered(), Some(132));
}

#[test]
fn records_that_are_sent_again_count_once() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    for (round, published) in [(0, 3), (1, 3)] {
        let id = link.publish_open("a", 9);
        link.publish(id, batch(9, 0, &[b"1", b"2", b"3"]));
        assert_eq!(counters(&node).records_published(), Some(published), "round {round}");
    }
    assert_eq!(counters(&node).records_appended(), Some(3));
    let publishers = readers(&node);
    assert_eq!(
        publishers.iter().map(|info| (info.kind, info.records)).collect::<Vec<_>>(),
        [(ReaderKind::Publishes, 3), (ReaderKind::Publishes, 0)]
    );
    assert_eq!(publishers[0].offset, Some(Offset(3)));
    assert_eq!(publishers[0].lag(), None, "who publishes is not behind");
}

#[test]
fn log_writes_and_syncs_are_counted_with_their_durations() {
    let node = TestNode::new();
    let (log, lazy) = (node.log("a"), node.log_with("b", options(Durability::Os)));
    let before = counters(&node);
    node.fill(&log, 5, true);
    node.fill(&lazy, 7, true);
    let since = counters(&node).since(&before);
    assert_eq!((since.records_appended(), since.writes()), (Some(12), Some(12)));
    // The first records after opening a log are synced in any mode.
    assert_eq!(since.syncs(), Some(6));
    // The manual clock advances by a microsecond between the two calls.
    assert_eq!(
        (since.sync_time(), since.syncs_64us(), since.syncs_1049ms()),
        (Some(6_000), Some(6), Some(6))
    );
    assert_eq!(since.sync_quantile(0.99), Some(Duration::from_micros(64)));
    let bytes = since.bytes_appended().unwrap();
    assert!((12 * 72..12 * 100).contains(&bytes), "{bytes} bytes");
}

#[test]
fn status_reports_channels_disk_space_and_failures() {
    let node = TestNode::new();
    let counters = || node.core.status().counters;
    assert_eq!((counters().channels(), counters().logs_open()), (Some(0), Some(0)));
    let (log, _other) = (node.log("a"), node.log("b"));
    node.fill(&log, 5, true);
    let told = counters();
    assert_eq!((told.channels(), told.logs_open()), (Some(2), Some(2)));
    let listed: u64 = node.store.list(None, "", 10).unwrap().iter().map(|info| info.bytes).sum();
    assert_eq!(told.bytes_on_disk(), Some(listed));
    assert!(told.volume_total() > Some(0) && told.volume_free() <= told.volume_total());
    assert_eq!(told.logs_failed(), Some(0));
    node.disk.fail_sync(1);
    append(&log, "lost");
    node.commit();
    assert!(log.poisoned().is_some());
    assert_eq!(counters().logs_failed(), Some(1));
}

#[test]
fn refusals_gaps_and_truncations_are_counted() {
    let node = TestNode::new();
    let kept = LogOptions {
        segment_bytes: 64 << 10,
        retention: Retention { max_bytes: Some(100 << 10), ..Retention::default() },
        ..LogOptions::default()
    };
    let log = node.log_with("a", kept);
    for _ in 0..10 {
        append(&log, vec![7; 30_000]);
        node.commit();
    }
    assert!(log.first() > Offset(0));
    let mut link = Link::new(&node);
    let reader = link.read("a", Start::Earliest);
    link.read("a", Start::Offset(Offset(0)));
    link.read("none", Start::Earliest);
    link.peer.request(Request::Stat(name("none"))).unwrap();
    link.pump();
    let told = counters(&node);
    assert_eq!(link.reader(reader).gaps.len(), 0);
    assert_eq!((told.gaps_told(), told.refusals(), told.truncations_told()), (Some(1), Some(2), Some(0)));
    assert_eq!(told.requests(), Some(1));
}

/// NC-STA-006
#[test]
fn readers_are_listed_in_pages_in_the_order_of_their_arrival() {
    let node = TestNode::new();
    node.log("a");
    node.log("b");
    let mut links: Vec<Link> = Vec::new();
    for number in 0..MAX_READERS + 40 {
        if number % 100 == 0 {
            links.push(Link::new(&node));
        }
        let channel = if number % 4 == 0 { "b" } else { "a" };
        links.last_mut().unwrap().read(channel, Start::Latest);
    }
    let mut link = Link::new(&node);
    let first = page(&mut link, 0, None);
    assert_eq!((first.more, first.readers.len()), (true, MAX_READERS));
    let last = first.readers.last().unwrap().id;
    let rest = page(&mut link, last, None);
    assert_eq!((rest.more, rest.readers.len()), (false, 40));
    let all: Vec<u64> = first.readers.iter().chain(&rest.readers).map(|info| info.id).collect();
    assert!(all.is_sorted_by(|a, b| a < b));
    let of_b = page(&mut link, 0, Some("b"));
    assert_eq!((of_b.more, of_b.readers.len()), (false, (MAX_READERS + 40) / 4));
    assert!(of_b.readers.iter().all(|info| info.channel == name("b")));
    assert_eq!(page(&mut link, 0, Some("none")).readers, []);
    assert_eq!(page(&mut link, u64::MAX, None).readers, []);
    // The same list without pages.
    assert_eq!(readers(&node).iter().map(|info| info.id).collect::<Vec<_>>(), all);
    let some = node.core.all_readers(None, 5);
    assert_eq!((some.more, some.readers.len()), (true, 5));
}

/// NC-STA-009, NC-STA-011
#[test]
fn a_stream_is_listed_under_one_id_for_as_long_as_it_is_open() {
    let node = TestNode::new();
    let log = node.log("a");
    node.fill(&log, 3, true);
    let mut link = Link::new(&node);
    link.hold_jobs = true;
    let id = link.read("a", Start::Earliest);
    let opening = readers(&node);
    assert_eq!(opening.iter().map(|info| (info.offset, info.next)).collect::<Vec<_>>(), [(None, None)]);
    assert_eq!((opening[0].lag(), opening[0].records, opening[0].node), (None, 0, NodeId([8; 16])));
    link.hold_jobs = false;
    link.jobs.drain(..).for_each(netchan_node::Job::run);
    link.pump();
    let reading = readers(&node);
    assert_eq!((reading[0].id, reading[0].next, reading[0].lag()), (opening[0].id, Some(Offset(3)), Some(0)));
    assert!(reading[0].since > Timestamp(0) && reading[0].credit > 0);

    // A stream that waits for its channel has no offset.
    let waiting = link.read_with(Subscription::new(name("later"), Start::Earliest, 1 << 20, true));
    assert_eq!(readers(&node).len(), 2);
    assert_eq!((readers(&node)[1].offset, readers(&node)[1].next), (None, None));
    link.readers.clear(); // their last frames are not checked here
    link.peer.close_stream(id);
    link.pump();
    let left = readers(&node);
    assert_eq!((left.len(), &left[0].channel), (1, &name("later")));
    link.peer.close_stream(waiting);
    link.pump();
    assert_eq!(readers(&node), []);

    link.read("a", Start::Latest);
    let publisher = link.publish_open("a", 1);
    let again = readers(&node);
    assert_eq!(
        again.iter().map(|info| info.kind).collect::<Vec<_>>(),
        [ReaderKind::Reads, ReaderKind::Publishes]
    );
    assert!(again[0].id > left[0].id, "no number is used twice");
    link.peer.publish_close(publisher);
    link.pump();
    assert_eq!(readers(&node).len(), 1);
    // When a connection ends, all its streams leave the list.
    link.machine.disconnected(netchan_node::DisconnectReason::Eof, Instant(0));
    assert_eq!(readers(&node), []);
}

#[test]
fn the_list_shows_the_address_and_the_lag_of_a_reader() {
    let node = TestNode::new();
    let log = node.log("a");
    let served = Served::new(&node.core, Side::Listener, false, Instant(0)).called_from("192.0.2.1:99");
    let mut link = Link::between(served, peer_config(Side::Dialler));
    link.pump();
    let open = Open { name: name("a"), start: Start::Earliest, wait: false, credit: 96, filter: None };
    link.peer.open(&open).unwrap();
    link.pump();
    node.clock.0.store(5_000_000_000, std::sync::atomic::Ordering::Relaxed);
    append(&log, "it has credit for this");
    node.commit();
    link.pump();
    node.clock.0.store(7_000_000_000, std::sync::atomic::Ordering::Relaxed);
    append(&log, "and not for this");
    node.commit();
    link.pump();
    node.clock.0.store(10_000_000_000, std::sync::atomic::Ordering::Relaxed);
    let told = node.core.all_readers(None, 1);
    let info = &told.readers[0];
    assert_eq!((info.peer.as_str(), info.lag()), ("192.0.2.1:99", Some(1)));
    assert_eq!(info.lag_time(told.now).unwrap().as_secs(), 3, "since the second was written");
    assert!(info.behind >= 72 && info.behind < 300, "{} bytes", info.behind);
}

/// Connections begin and end in many threads while others read the totals.
#[test]
fn totals_stay_exact_while_connections_end() {
    let node = Arc::new(TestNode::new());
    let log = node.log("a");
    node.fill(&log, 4, true);
    let ended = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        let asking = scope.spawn(|| {
            let (mut last, mut asked) = (0, 0);
            while !ended.load(std::sync::atomic::Ordering::Relaxed) || asked == 0 {
                let now = counters(&node).records_delivered().unwrap();
                assert!(now >= last && now <= 4 * 40, "{last} and then {now}");
                (last, asked) = (now, asked + 1);
            }
        });
        let readers: Vec<_> = (0..4)
            .map(|_| {
                scope.spawn(|| {
                    for _ in 0..10 {
                        let mut link = Link::new(&node);
                        link.read("a", Start::Earliest);
                    }
                })
            })
            .collect();
        readers.into_iter().for_each(|reader| reader.join().unwrap());
        ended.store(true, std::sync::atomic::Ordering::Relaxed);
        asking.join().unwrap();
    });
    let after = counters(&node);
    assert_eq!((after.records_delivered(), after.readers_opened()), (Some(160), Some(40)));
    assert_eq!((after.connections_accepted(), after.connections_open()), (Some(40), Some(0)));
}
