//! A publisher whose batch is refused learns which of its records the log has.

use std::time::Duration;

use netchan_proto::wire::{AckLevel, StreamId};
use netchan_proto::{Durability, ErrorCode, Retention};

use crate::test_node::{Link, TestNode, batch, options};

/// Publishes beyond the ceiling, so that the last batch before it is written, but not durable.
fn overfill(node: &TestNode) -> (Link, StreamId) {
    let mut limited = options(Durability::Os);
    limited.retention = Retention { ceiling: Some(256 << 10), ..Retention::default() };
    let log = node.log_with("x", limited);
    let mut link = Link::new(node);
    let id = link.publish_open("x", 1);
    link.commits = None;
    let mut publish = || link.publish(id, batch(1, log.queued().0, &[&[0; 1 << 10]]));
    while log.shortage().is_none() {
        publish();
        node.commit();
    }
    publish();
    assert!(log.durable() < log.queued());
    assert_eq!(link.stream_error(id), None);
    (link, id)
}

#[test]
fn earlier_batches_are_acknowledged_as_durable_before_the_error() {
    let node = TestNode::new();
    let (mut link, id) = overfill(&node);
    link.commits = node.core.store().cloned();
    link.pump();
    assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::DISK_FULL);
    let durable = link.acks(id).into_iter().filter(|ack| ack.level == AckLevel::Durable);
    assert_eq!(durable.map(|ack| ack.count).sum::<u64>(), node.log("x").queued().0);
}

#[test]
fn a_disk_that_hangs_delays_the_error_by_five_seconds() {
    let node = TestNode::new();
    let (mut link, id) = overfill(&node);
    link.wait(Duration::from_secs(5));
    assert_eq!(link.stream_error(id).unwrap().code, ErrorCode::DISK_FULL);
}
