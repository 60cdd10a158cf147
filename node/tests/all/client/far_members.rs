//! A receiver of all holders that does not follow, with a member that the cluster takes for failed.

use std::time::Duration;

use netchan_node::client::holders::{HoldersCore, Listed};
use netchan_node::{ConnectingMachine, DisconnectReason, ErrorKind, Machine, Next, PatternOptions};
use netchan_proto::{Holder, Instant, NodeId, Pattern, Start};

use crate::scripted_node::client_node;
use crate::served_node::ServedNode;
use crate::test_node::TestNode;
use crate::wire::{Unread, Wire};

fn at(second: u64) -> Instant {
    Instant(1).plus(Duration::from_secs(second))
}

fn receiver_of(member: NodeId) -> HoldersCore {
    let options = PatternOptions::new(Pattern::new("app").unwrap());
    let options = PatternOptions { start: Start::Earliest, follow: false, ..options };
    let mut receiver = HoldersCore::new(&client_node(), options);
    receiver.set_nodes(&[Listed::new(Holder::new(member, "far"), false, Vec::new())], None, at(0));
    receiver
}

fn next_at(receiver: &mut HoldersCore, second: u64) -> Next<netchan_node::Received> {
    receiver.machines().for_each(|(_, core)| core.handle_timeout(at(second)));
    receiver.next(at(second))
}

#[test]
fn a_member_with_a_round_trip_of_four_seconds_is_read() {
    let node = TestNode::new();
    node.fill(&node.log("app"), 1, false);
    let mut receiver = receiver_of(node.core.id());
    // TCP takes one round trip, and TLS two more.
    for second in 0..=12 {
        assert!(matches!(next_at(&mut receiver, second), Next::Idle), "after {second} s");
        receiver.machines().filter(|_| second == 4).for_each(|(_, core)| core.connecting(at(second)));
    }
    let (mut wire, mut served) = (Wire { now: at(12), ..Wire::new() }, ServedNode::new(node));
    let first = (0..5).find_map(|_| {
        receiver.machines().for_each(|(_, core)| _ = wire.run(&mut Unread(core), &mut served));
        Some(receiver.next(wire.now)).filter(|next| !matches!(next, Next::Idle))
    });
    assert!(matches!(first, Some(Next::Record(_))), "{first:?}");
}

#[test]
fn a_member_that_refuses_is_reported_within_two_seconds() {
    let mut receiver = receiver_of(NodeId([7; 16]));
    receiver
        .machines()
        .for_each(|(_, core)| core.disconnected(DisconnectReason::Io("refused".into()), at(0)));
    assert!(
        matches!(next_at(&mut receiver, 2), Next::Error(error) if error.kind() == ErrorKind::Unreachable)
    );
}
