//! Nodes that are cloned, restarted without seeds, or behind a port mapping.

use std::net::SocketAddr;
use std::time::Duration;

use netchan_proto::limits::MAX_SEEDS;
use netchan_proto::members::{Config, Event};

use super::net::{Net, Sent, address, config, id};

const SECOND: Duration = Duration::from_secs(1);

// NC-MEM-090, NC-MEM-091
#[test]
fn clones_name_each_other_also_if_they_reach_only_the_other_members() {
    for (are_apart, time) in [(false, SECOND), (true, SECOND * 30)] {
        let mut net = Net::of(1..=3);
        net.filter(move |sent| !are_apart || sent.from.min(sent.to) < address(3));
        net.start_as(Config { name: "copy".into(), ..config(3, 9) }, address(33), &[address(1)]);
        for time in [time, SECOND * 60] {
            net.run(time);
            assert_eq!(Vec::from_iter(net.node(3).clones()), [("copy", Some(address(33)))]);
            assert_eq!(Vec::from_iter(net.node(33).clones()), [("n3", Some(address(3)))]);
        }
        net.kill(33);
        net.run(SECOND * 45);
        assert_eq!(net.node(3).clones().count(), 0);
    }
}

// NC-MEM-091
#[test]
fn a_node_names_at_most_16_clones() {
    let mut net = Net::new();
    (1..=20).for_each(|at| net.start_as(config(1, at.into()), address(at), &[address(1)]));
    net.run(SECOND);
    assert_eq!(net.node(1).clones().count(), 16);
}

#[test]
fn a_node_that_is_restarted_again_and_again_is_no_clone() {
    let mut net = Net::of(1..=3);
    for (at, epoch) in (3..).zip([100, 50, 20, 10, 200]) {
        net.kill(at);
        net.start_as(config(3, epoch), address(at + 1), &[address(1)]);
        net.run(SECOND * 2);
    }
    assert!(net.events.iter().all(|(_, _, event)| *event != Event::Clones));
}

// NC-MEM-035, NC-MEM-036
#[test]
fn remembered_members_are_found_at_each_other_s_addresses_and_strangers_are_not_joined() {
    let mut net = Net::of(1..=4);
    let remembered = net.node(1).to_remember();
    (1..=4).for_each(|node| net.kill(node));
    net.run(SECOND);
    net.start_as(config(1, 9), address(11), &[]);
    net.start_as(config(7, 9), address(4), &[]);
    let now = net.now;
    net.node(11).recall(now, &remembered);
    net.run(SECOND * 30);
    assert_eq!(net.node(11).to_remember(), remembered);
    for (node, at) in [(2, 3), (3, 2)] {
        net.start_as(config(node, 9), address(at), &[]);
        net.run(SECOND * 15);
    }
    assert_eq!(net.known(11), ["n2", "n3"]);
    assert!(net.known(4).is_empty());

    let now = net.now;
    net.node(11).recall(now, &Vec::from_iter((100..200).map(|node| (id(node), address(node)))));
    let remembered = net.node(11).to_remember();
    assert_eq!((remembered.len(), remembered[0].0), (MAX_SEEDS, id(2)));
}

// NC-MEM-029
#[test]
fn a_node_behind_a_port_mapping_is_connected_to_where_it_advertises() {
    let mut net = Net::of(1..=2);
    let [mapped, translated] = [14747, 50000].map(|port| SocketAddr::new(address(9).ip(), port));
    net.route(move |sent| match sent {
        _ if sent.from == address(3) => vec![Sent { from: translated, ..sent }],
        _ if sent.to.ip() == mapped.ip() => vec![Sent { to: address(3), ..sent }],
        _ => vec![sent],
    });
    net.start(3, &[address(1)]);
    let now = net.now;
    assert!(net.node(3).advertise(now, &[([0; 4], 1).into()]).is_err());
    net.node(3).advertise(now, &[mapped]).unwrap();
    net.run(SECOND * 60);
    for node in [1, 2] {
        assert_eq!(net.node(node).addresses(id(3)), [mapped]);
        assert_eq!(net.told(node), ["n3 joined"]);
    }
}
