//! Receivers that come before the node or before the channel: what is sent after they began to wait reaches them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use netchan_node::{DisconnectReason, PatternCore, PatternOptions, ReceiverCore, ReceiverOptions};
use netchan_proto::{CursorName, Instant, Pattern, Start};

use crate::scripted_node::client_node;
use crate::served_node::ServedNode;
use crate::test_node::{TestNode, name};
use crate::wire::{ClientEnd, Got, Wire};

/// The node's clock when the receiver comes. The receiver's own clock says something else.
const CAME: i64 = 5_000_000_000_000;

/// A channel with a record of two minutes before `CAME`, and records of 2 ms and 2 s after it; sealed. The node's clock is a minute
/// further.
fn node() -> TestNode {
    let node = TestNode::new();
    let log = node.log("my_log");
    for (after, count) in [(-120_000, 1), (2, 2), (2_000, 3)] {
        node.clock.0.store(CAME + after * 1_000_000, Ordering::Relaxed);
        node.fill(&log, count, true);
    }
    log.seal().unwrap();
    node.clock.0.store(CAME + 60_000_000_000, Ordering::Relaxed);
    node
}

fn new_records() -> Vec<Got> {
    [(1, 0), (2, 1), (3, 0), (4, 1), (5, 2)]
        .map(|(offset, text)| Got::Record(offset, text.to_string()))
        .into()
}

/// Drives a client whose first attempt fails, and which reaches the node a minute later.
fn run_late(client: &mut impl ClientEnd) -> Vec<Got> {
    let mut wire = Wire { now: Instant(7_000), ..Wire::new() };
    client.turn(wire.now, &mut Vec::new());
    assert!(client.wants_connect(wire.now));
    client.disconnected(DisconnectReason::Io("connection refused".to_owned()), wire.now);
    wire.now = wire.now.plus(Duration::from_secs(60));
    client.handle_timeout(wire.now);
    wire.run(client, &mut ServedNode::new(node()))
}

/// NC-MIN-008
#[test]
fn a_receiver_that_waits_for_the_node_gets_all_that_is_sent_meanwhile() {
    let mut receiver = ReceiverCore::new(&client_node(), ReceiverOptions::new(name("my_log")));
    assert_eq!(run_late(&mut receiver), [new_records(), vec![Got::Over]].concat());
}

#[test]
fn a_duration_counts_from_when_the_wait_began() {
    for (ago, has_old) in [(60, false), (180, true)] {
        let options = ReceiverOptions {
            start: Start::Ago(Duration::from_secs(ago)),
            ..ReceiverOptions::new(name("my_log"))
        };
        let got = run_late(&mut ReceiverCore::new(&client_node(), options));
        let old = has_old.then(|| Got::Record(0, "0".to_owned()));
        assert_eq!(got, old.into_iter().chain(new_records()).chain([Got::Over]).collect::<Vec<_>>());
    }
}

#[test]
fn a_new_cursor_is_created_where_the_wait_began() {
    let cursor = Some(CursorName::new("worker").unwrap());
    let options = ReceiverOptions { cursor, ..ReceiverOptions::new(name("my_log")) };
    let got = run_late(&mut ReceiverCore::new(&client_node(), options));
    assert_eq!(got, [new_records(), vec![Got::Over]].concat());
}

#[test]
fn a_receiver_by_pattern_that_waits_for_the_node_gets_all_that_is_sent_meanwhile() {
    let options = PatternOptions::new(Pattern::new("my_*").unwrap());
    let got = run_late(&mut PatternCore::new(&client_node(), options));
    let new = new_records().into_iter().map(|got| match got {
        Got::Record(offset, text) => Got::Record(offset, format!("my_log: {text}")),
        other => other,
    });
    assert_eq!(got, new.collect::<Vec<_>>());
}

/// NC-STR-003
#[test]
fn a_receiver_that_waits_for_the_channel_gets_it_from_the_first_record() {
    for start in [Start::Latest, Start::Last(1), Start::Ago(Duration::ZERO)] {
        let options = ReceiverOptions { start, ..ReceiverOptions::new(name("my_log")) };
        let mut receiver = ReceiverCore::new(&client_node(), options);
        let (mut wire, mut served) = (Wire::new(), ServedNode::new(TestNode::new()));
        assert_eq!(wire.run(&mut receiver, &mut served), []);
        let log = served.node.log("my_log");
        served.node.fill(&log, 3, true);
        log.seal().unwrap();
        let all = (0..3).map(|offset| Got::Record(offset, offset.to_string())).chain([Got::Over]);
        assert_eq!(wire.run(&mut receiver, &mut served), all.collect::<Vec<_>>(), "{start:?}");
    }
}

/// Without a wait, the next record is the next one that the node gets.
#[test]
fn a_receiver_that_reaches_the_node_at_once_gets_no_earlier_records() {
    let mut receiver = ReceiverCore::new(&client_node(), ReceiverOptions::new(name("my_log")));
    assert_eq!(Wire::new().run(&mut receiver, &mut ServedNode::new(node())), [Got::Over]);
}
