//! Patterns over more channels than a connection has streams otherwise.

use std::time::Duration;

use netchan_node::{Limits, NodeConfig, NodeCore};
use netchan_proto::limits::{MAX_MEMORY, MAX_PATTERN_STREAMS, SHARED_WINDOW, SMALL_WINDOW};
use netchan_proto::wire::Watch;

use super::*;
use crate::test_node::Link;

fn names(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("logs/{number:04}"))
}

fn add_one(node: &TestNode, channels: usize) {
    names(channels).for_each(|channel| fill(node, &channel, 1));
}

fn all(channels: usize, offsets: std::ops::Range<u64>) -> BTreeMap<String, Vec<u64>> {
    names(channels).map(|channel| (channel, offsets.clone().collect())).collect()
}

fn take_turns(wire: &mut Wire, client: &mut PatternCore, served: &mut ServedNode) -> Vec<Got> {
    let turn = |_| {
        wire.now = wire.now.plus(SLOT_TIME);
        client.handle_timeout(wire.now);
        wire.run(client, served)
    };
    (0..12).flat_map(turn).collect()
}

/// NC-PAT-021
#[test]
fn all_channels_are_received_without_waiting_also_on_the_next_connection() {
    const CHANNELS: usize = 400;
    let node = TestNode::new();
    let (mut served, mut wire) = (ServedNode::new(node), Wire::new());
    let mut client = core(pattern("logs/*"));
    for offset in 0..3 {
        if offset == 2 {
            served.disconnect();
        }
        add_one(&served.node, CHANNELS);
        assert_eq!(by_channel(&wire.run(&mut client, &mut served)), all(CHANNELS, offset..offset + 1));
    }
    assert_eq!(wire.dials, Wire::new().dials - 2);
}

/// NC-PAT-025
#[test]
fn all_channels_are_merged_exactly() {
    let node = TestNode::new();
    let order: Vec<String> = (0..600).map(|number| format!("logs/{:04}", number * 77 % 300)).collect();
    for channel in &order {
        fill(&node, channel, 1);
    }
    let filter = Filter::parse("offset < 2").ok();
    let mut client = core(PatternOptions { merge: Some(Duration::ZERO), filter, ..pattern("logs/*") });
    let record =
        |(channel, number): (&String, u64)| Got::Record(number / 300, format!("{channel}: {}", number / 300));
    let expected: Vec<Got> = order.iter().zip(0..).map(record).collect();
    assert_eq!(Wire::new().run(&mut client, &mut ServedNode::new(node)), expected);
}

/// NC-PAT-035, NC-FLW-013
#[test]
#[ignore = "slow"]
fn backlogs_share_one_window() {
    const CHANNELS: usize = 300;
    for tail_cache in [1, 1 << 20] {
        let node =
            TestNode::with(|options| (options.tail_cache, options.tail_budget) = (tail_cache, 1 << 30));
        for size in [40_000, 70_000] {
            names(CHANNELS).for_each(|channel| {
                append(&node.log(&channel), "x".repeat(size));
            });
            node.commit();
        }
        let (mut served, mut wire) = (ServedNode::new(node), Wire::new());
        let mut client = core(PatternOptions { window: SMALL_WINDOW, ..pattern("logs/*") });
        wire.run(&mut Unread(&mut client), &mut served);
        assert!(client.is_settled());
        let sent = wire.passed_to_client as u64;
        assert!((SHARED_WINDOW..SHARED_WINDOW * 3 / 2).contains(&sent), "{sent}");
        assert_eq!(wire.run(&mut client, &mut served).len(), 2 * CHANNELS);
        assert!(client.positions().iter().all(|(_, position)| position.offset == Offset(2)));
    }
}

/// NC-PAT-034
#[test]
fn a_node_that_returns_as_an_earlier_release_is_still_received() {
    let (mut served, mut wire) = (ServedNode::new(TestNode::new()), Wire::new());
    let mut client = core(pattern("logs/*"));
    for offset in 0..3 {
        served.disconnect();
        served.is_old = offset == 1;
        add_one(&served.node, 300);
        assert_eq!(
            by_channel(&take_turns(&mut wire, &mut client, &mut served)),
            all(300, offset..offset + 1)
        );
    }
}

/// NC-PAT-034, NC-PAT-036
#[test]
fn channels_beyond_the_limit_of_the_node_take_turns() {
    const LEFT: usize = 50;
    let mut node = TestNode::new();
    let limits = Limits { memory: MAX_MEMORY / 16, ..Limits::default() };
    node.core =
        NodeCore::new(NodeConfig { store: Some(node.store.clone()), limits, ..NodeConfig::default() })
            .unwrap();
    add_one(&node, 300);
    // Another receiver takes nearly all streams.
    let mut other = Link::new(&node);
    for number in 0..MAX_SLOTS + MAX_PATTERN_STREAMS / 16 - LEFT {
        if number % 300 == 0 {
            other.peer.watch(&Watch { pattern: Pattern::new("logs/*").unwrap() }).unwrap();
        }
        other.read("logs/0000", Start::Latest);
    }
    let (mut served, mut wire) = (ServedNode::new(node), Wire::new());
    // With an end time, idle channels keep their streams.
    let mut client = core(PatternOptions { until: Some(Timestamp(i64::MAX - 1)), ..pattern("logs/*") });
    let mut got = wire.run(&mut client, &mut served);
    assert_eq!(got.len(), MAX_SLOTS + LEFT);
    got.extend(take_turns(&mut wire, &mut client, &mut served));
    assert_eq!(by_channel(&got), all(300, 0..1));
}
