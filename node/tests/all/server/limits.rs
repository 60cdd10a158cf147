//! Limits on the memory that peers use together, and which connections are closed when it is short.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use netchan_node::{DisconnectReason, Limits, Machine, NodeConfig, NodeCore};
use netchan_proto::limits::{
    CONNECTION_COST, CREDIT_WINDOW, HOLD_TIME, LARGE_TIME, MAX_MEMORY, MAX_OUTBOUND_BYTES, STREAM_COST,
};
use netchan_proto::subscription::Subscription;
use netchan_proto::wire::{Counter, Open, StreamId, Watch};
use netchan_proto::{ErrorCode, Pattern, Start};

use crate::test_node::{Link, TestNode, append, batch};

/// A node with so much memory for its peers, whose logs keep next to nothing in memory.
fn node_with_memory(memory: usize) -> TestNode {
    let mut node = TestNode::with(|options| options.tail_cache = 1);
    node.core = NodeCore::new(NodeConfig {
        store: Some(node.store.clone()),
        clock: Arc::new(node.clock.clone()),
        seed: Some(3),
        limits: Limits { memory, ..Limits::default() },
        ..NodeConfig::default()
    })
    .unwrap();
    node
}

fn held(node: &TestNode) -> u64 {
    node.core.status().counters.get(Counter::MEMORY_HELD).unwrap()
}

/// A peer that opens a channel with many records, and does not read its socket.
fn slow_reader(node: &TestNode) -> Link {
    let mut link = Link::new(node);
    link.pump();
    let open = Open {
        name: crate::test_node::name("much"),
        start: Start::Earliest,
        wait: false,
        credit: u64::MAX,
        filter: None,
    };
    link.peer.open(&open).unwrap();
    link.peer_reads = false;
    link.pump();
    link
}

fn fill(node: &TestNode) {
    let log = node.log("much");
    for _ in 0..100 {
        append(&log, vec![7; 60_000]);
        node.commit();
    }
}

/// NC-LIM-012
#[test]
fn slow_readers_stay_within_the_memory_limit_and_do_not_block_others() {
    const MEMORY: usize = 4 << 20;
    let node = node_with_memory(MEMORY);
    fill(&node);
    let mut slow: Vec<Link> = (0..100).map(|_| slow_reader(&node)).collect();
    // The minimum that each connection needs comes on top.
    assert!(held(&node) <= (MEMORY + 100 * 2 * CONNECTION_COST) as u64, "{}", held(&node));
    let last = slow.last_mut().unwrap().machine.connection().unwrap();
    let held_by_one = bytes::Buf::remaining(last.outbound());
    assert!(held_by_one < MAX_OUTBOUND_BYTES / 4, "{held_by_one}");
    let mut good = Link::new(&node);
    let id = good.read("much", Start::Earliest);
    for _ in 0..HOLD_TIME.as_secs() + 2 {
        slow.iter_mut().for_each(|link| link.wait(Duration::from_secs(1)));
        good.wait(Duration::from_secs(1));
    }
    assert_eq!(good.reader(id).got.len(), 100);
}

/// NC-LIM-013
#[test]
fn stalled_connections_are_closed_only_when_memory_is_short() {
    for (memory, is_short) in [(700 << 10, true), (1 << 30, false)] {
        let node = node_with_memory(memory);
        fill(&node);
        let mut all: Vec<Link> = (0..60).map(|_| slow_reader(&node)).collect();
        let mut given_up = 0;
        for _ in 0..HOLD_TIME.as_secs() + 2 {
            all.iter_mut().for_each(|link| link.wait(Duration::from_secs(1)));
        }
        for link in &mut all {
            if let Some(DisconnectReason::Connection(error)) = link.machine.ended() {
                assert_eq!(error.code(), Some(ErrorCode::CALM));
                given_up += 1;
            }
        }
        if is_short {
            assert!(given_up > 0 && given_up < 60, "{given_up}: as many as it takes");
        } else {
            assert_eq!(given_up, 0);
            // Data that was sent in part is released too.
            let most = all.len() * (MAX_OUTBOUND_BYTES + STREAM_COST);
            assert!(held(&node) <= most as u64, "{} of {most}", held(&node));
        }
    }
}

/// NC-LIM-012
#[test]
fn further_streams_are_refused_when_memory_is_short() {
    let node = node_with_memory(64 << 10);
    let mut links: Vec<Link> = (0..2).map(|_| Link::new(&node)).collect();
    let mut refused = 0;
    for link in &mut links {
        let waiting = || Subscription::new(crate::test_node::name("nothing_yet"), Start::Earliest, 100, true);
        let ids: Vec<_> = (0..100).map(|_| link.read_with(waiting())).collect();
        assert_eq!(link.reader(ids[0]).error, None);
        for id in ids {
            if let Some(error) = &link.reader(id).error {
                assert_eq!((error.code, error.retryable), (ErrorCode::TOO_MANY_STREAMS, true));
                refused += 1;
            }
        }
    }
    assert!(refused > 100 && refused < 190, "{refused}");
    drop(links);
    assert_eq!(held(&node), 0);
}

fn watch(link: &mut Link, pattern: &str) -> StreamId {
    let id = link.peer.watch(&Watch { pattern: Pattern::new(pattern).unwrap() }).unwrap();
    link.pump();
    id
}

/// A pattern with many different bytes.
fn letters() -> String {
    ('\u{b0}'..'\u{ff}').chain('A'..='Z').chain('a'..='z').collect()
}

/// NC-LIM-012
#[test]
fn further_watches_are_refused_when_memory_is_short() {
    let node = node_with_memory(64 << 10);
    let mut links: Vec<Link> = (0..2).map(|_| Link::new(&node)).collect();
    let mut refused = 0;
    for link in &mut links {
        let ids: Vec<_> = (0..100).map(|_| watch(link, "**")).collect();
        assert_eq!(link.stream_error(ids[0]), None);
        for id in ids {
            if let Some(error) = link.stream_error(id) {
                assert_eq!((error.code, error.retryable), (ErrorCode::TOO_MANY_STREAMS, true));
                refused += 1;
            }
        }
        // A receiver by pattern still works.
        let id = link.read_with(Subscription::new(
            crate::test_node::name("nothing_yet"),
            Start::Earliest,
            100,
            true,
        ));
        assert_eq!(link.reader(id).error, None);
    }
    assert!(refused > 100 && refused < 190, "{refused}");
    drop(links);
    assert_eq!(held(&node), 0);
}

/// NC-LIM-012
#[test]
fn the_memory_of_patterns_is_counted() {
    let node = node_with_memory(1 << 20);
    let mut link = Link::new(&node);
    watch(&mut link, "**");
    assert_eq!(held(&node), STREAM_COST as u64);
    let letters = letters();
    let id = watch(&mut link, &letters);
    // A compiled pattern takes at least 32 bytes for each different byte.
    let distinct = letters.bytes().collect::<BTreeSet<u8>>().len();
    assert!(held(&node) >= (2 * STREAM_COST + 32 * distinct) as u64, "{} of {distinct}", held(&node));
    link.peer.close_stream(id);
    link.pump();
    assert_eq!(held(&node), STREAM_COST as u64);
}

/// NC-LIM-012
#[test]
fn many_watches_in_one_read_stay_within_the_limit() {
    let node = node_with_memory(256 << 10);
    let mut link = Link::new(&node);
    let pattern = Watch { pattern: Pattern::new(&letters()).unwrap() };
    let ids: Vec<StreamId> = (0..200).map(|_| link.peer.watch(&pattern).unwrap()).collect();
    link.pump();
    let refused = ids.iter().filter(|&&id| link.stream_error(id).is_some()).count();
    assert!(refused > 100 && refused < 190, "{refused}");
    assert!(held(&node) < 256 << 10, "{}", held(&node));
}

/// NC-LIM-014
#[test]
fn a_large_batch_waits_for_room_and_a_stalled_one_is_ended() {
    let node = node_with_memory(64 << 20);
    let window = usize::try_from(CREDIT_WINDOW).unwrap();
    let large = vec![9; 17 << 19];
    let (mut slow, mut other) = (Link::new(&node), Link::new(&node));
    let (one, two) = (slow.publish_open("one", 1), other.publish_open("two", 2));
    let (mut first, mut second) = (batch(1, 0, &[&large]), batch(2, 0, &[&large]));
    slow.publish(one, first.split_to(window));
    assert!(slow.peer.room(one) > 0, "it may send the rest");
    other.publish(two, second.split_to(window));
    assert_eq!(other.peer.room(two), 0, "it waits");
    assert!(held(&node) < 10 << 20);
    for _ in 0..LARGE_TIME.as_secs() - 1 {
        slow.wait(Duration::from_secs(1));
    }
    assert_eq!(slow.stream_error(one), None);
    slow.wait(Duration::from_secs(2));
    let error = slow.stream_error(one).unwrap();
    assert_eq!((error.code, error.retryable), (ErrorCode::CALM, true));
    other.pump();
    other.publish(two, second);
    assert_eq!(other.acks(two).len(), 1);
    assert!(slow.error.is_none());
    drop((slow, other));
    assert_eq!(held(&node), 0);
}

/// NC-LIM-012
#[test]
fn partial_batches_wait_for_memory_and_continue() {
    let node = node_with_memory(400 << 10);
    let mut links: Vec<(Link, _)> = (0..20)
        .map(|n| {
            let mut link = Link::new(&node);
            let id = link.publish_open("log", n);
            (link, id)
        })
        .collect();
    // Partial batches use up the memory.
    let mut rest = Vec::new();
    for (n, (link, id)) in links.iter_mut().enumerate() {
        let mut batch = batch(u8::try_from(n).unwrap(), 0, &[&[1; 60_000]]);
        link.peer.publish(*id, batch.split_to(40_000));
        link.pump();
        rest.push(batch);
    }
    assert!(held(&node) <= 560 << 10, "{}", held(&node));
    assert!(held(&node) > (20 * CONNECTION_COST) as u64);
    // Stalled connections are closed, the others continue.
    let mut all: Vec<_> = links.into_iter().zip(rest).collect();
    for _ in 0..40 {
        all.iter_mut().for_each(|((link, _), _)| link.wait(Duration::from_secs(1)));
        all.retain(|((link, _), _)| !link.machine.is_over());
    }
    let mut came = 0;
    for ((link, id), rest) in &mut all {
        link.publish(*id, std::mem::take(rest));
        came += link.acks(*id).len();
    }
    assert!(came > 0 && came < 20, "{came} got through");
    drop(all);
    assert_eq!(held(&node), 0);
}

/// A publisher that has answered the node's PING after 50 ms.
struct Distant {
    link: Link,
    id: StreamId,
    producer: u8,
    sent: u64,
}

impl Distant {
    fn new(node: &TestNode, producer: u8) -> Distant {
        let mut link = Link::new(node);
        link.peer_reads = false;
        let id = link.publish_open("log", producer);
        link.peer_reads = true;
        link.wait(Duration::from_millis(50));
        Distant { link, id, producer, sent: 0 }
    }

    /// Sends up to so many records of 60 kB, as far as the node takes them.
    fn send(&mut self, records: u64) {
        for _ in 0..records {
            let batch = batch(self.producer, self.sent, &[&[7; 60_000]]);
            if self.link.peer.room(self.id) < batch.len() {
                return;
            }
            self.link.publish(self.id, batch);
            self.sent += 1;
        }
    }

    fn has_grown(&self) -> bool {
        self.link.peer.credit(self.id) > CREDIT_WINDOW
    }
}

/// NC-FLW-017
#[test]
fn only_the_sole_stream_of_a_connection_gets_a_larger_window() {
    let node = node_with_memory(MAX_MEMORY);
    let (mut sole, mut shared) = (Distant::new(&node, 1), Distant::new(&node, 2));
    shared.link.publish_open("other", 3);
    sole.send(20);
    shared.send(20);
    assert!(sole.has_grown() && !shared.has_grown());
}

/// NC-FLW-017, NC-LIM-012
#[test]
fn a_hundred_distant_publishers_on_a_stalled_disk_stay_within_the_memory_and_lose_nothing() {
    let node = node_with_memory(MAX_MEMORY);
    let mut publishers: Vec<_> = (0..100).map(|producer| Distant::new(&node, producer)).collect();
    for publisher in &mut publishers {
        publisher.send(20);
        assert!(publisher.has_grown());
    }
    for publisher in &mut publishers {
        publisher.link.commits = None;
        publisher.send(u64::MAX);
    }
    assert!((MAX_MEMORY / 2..=MAX_MEMORY).contains(&(held(&node) as usize)), "{}", held(&node));
    let sent: u64 = publishers.iter().map(|publisher| publisher.sent).sum();
    for _ in 0..30 {
        node.commit();
        publishers.iter_mut().for_each(|publisher| publisher.link.wait(Duration::from_millis(250)));
    }
    assert_eq!(node.log("log").visible().0, sent);
}

/// NC-LIM-012
#[test]
fn a_hundred_receivers_with_credit_that_stop_reading_stay_within_the_memory() {
    let node = node_with_memory(MAX_MEMORY);
    fill(&node);
    let _stopped: Vec<_> = (0..100).map(|_| slow_reader(&node)).collect();
    assert!((MAX_MEMORY / 4..=MAX_MEMORY).contains(&(held(&node) as usize)), "{}", held(&node));
}
