//! Nodes that join, are restarted, and come back.

use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::members::{Config, Event, InvalidConfig, Members, Standing, Timing};

use super::net::{Net, address, config, id, slow};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn two_nodes_know_each_other_in_a_second() {
    let mut net = Net::new();
    net.start(1, &[]);
    net.start(2, &[address(1)]);
    net.run(SECOND);
    assert_eq!((net.known(1), net.known(2)), (vec!["n2".into()], vec!["n1".into()]));
    assert_eq!(net.told(1), ["n2 joined"]);
}

/// NC-MEM-031
#[test]
fn all_know_all_whoever_each_one_asked_and_whoever_starts_first() {
    let mut net = Net::new();
    for node in (1..=20).rev() {
        net.start(node, &[address((node / 2).max(1))]);
    }
    net.run(SECOND * 5);
    for node in 1..=20 {
        assert_eq!(net.known(node).len(), 19, "node {node}");
        let joined = net.told(node).iter().filter(|told| told.ends_with("joined")).count();
        assert_eq!(joined, 19, "each joined once: {:?}", net.told(node));
    }
}

/// NC-MEM-023: without any address of its own, a node learns where it can be reached.
#[test]
fn a_node_learns_its_address_from_the_member_that_it_asks() {
    let mut net = Net::of(1..=2);
    assert_eq!(net.node(2).me().addresses, [address(2)]);
    net.start(3, &[address(1)]);
    net.run(SECOND * 2);
    let seen = net.node(2).members().find(|member| member.node == id(3)).unwrap().addresses.clone();
    assert_eq!(seen, [address(3)], "node 2 has it from the others, and could reach node 3");
}

/// A tunnel: node 2 is seen at another address than the one that it was told to announce.
#[test]
fn a_node_behind_a_tunnel_is_reached_at_the_address_that_others_see() {
    let mut net = Net::of(1..=2);
    let inner = ([172, 18, 0, 9], 4747).into();
    net.start_as(Config { addresses: vec![inner], ..config(3, 1) }, address(3), &[address(1)]);
    net.run(SECOND * 60);
    let member = net.node(2).members().find(|member| member.node == id(3)).unwrap().clone();
    assert_eq!(member.addresses, [inner, address(3)]);
    assert_eq!(net.told(2), ["n3 joined"], "and stays a member");
}

/// NC-MEM-032
#[test]
fn seeds_are_tried_for_ever_with_growing_pauses() {
    let mut net = Net::new();
    net.start(2, &[address(1)]);
    net.run(SECOND * 600);
    let tried = net.sent.len();
    assert!((60..100).contains(&tried), "{tried} attempts in ten minutes");
    net.sent.clear();
    net.start(1, &[]);
    net.run(SECOND * 11);
    assert_eq!(net.known(2), ["n1"]);
    net.sent.clear();
    net.run(SECOND * 60);
    let kinds = net.kinds_to(address(1));
    let greetings = kinds.iter().filter(|kind| *kind == "HELLO").count();
    assert!(kinds.len() > 50 && greetings <= 2, "members are not looked for, but asked for an address");
}

/// NC-MEM-020, NC-MEM-022
#[test]
fn a_restart_with_another_address_is_understood_as_the_same_node() {
    let mut net = Net::of(1..=4);
    net.kill(3);
    net.start_as(config(3, 2), address(30), &[address(1)]);
    net.run(SECOND * 20);
    for node in [1, 2, 4] {
        assert_eq!(net.told(node), ["n3 changed"], "node {node}");
        let member = net.node(node).members().find(|member| member.node == id(3)).unwrap().clone();
        assert_eq!(member.addresses, [address(30)]);
    }
}

/// NC-MEM-024
#[test]
fn a_node_whose_clock_was_set_back_is_a_member_again_after_a_restart() {
    let mut net = Net::new();
    net.start(1, &[]);
    net.start_as(config(2, 1_000_000), address(2), &[address(1)]);
    net.run(SECOND * 2);
    for epoch in [5, 1_000_000] {
        net.kill(2);
        net.start_as(config(2, epoch), address(2), &[address(1)]);
        net.run(SECOND * 3);
        assert!(net.node(2).me().epoch > 1_000_000);
        let session = net.node(2).me().session;
        let known = net.node(1).members().next().unwrap().session;
        assert_eq!(known, session, "{:?}", net.told(1));
    }
    assert_eq!(net.told(1), ["n2 joined", "n2 changed", "n2 changed"]);
}

#[test]
fn a_seed_that_is_restarted_without_seeds_is_found_by_the_others() {
    let mut net = Net::of(1..=3);
    net.kill(1);
    net.start_as(config(1, 2), address(1), &[]);
    net.run(SECOND * 4);
    assert_eq!(net.known(1), ["n2", "n3"]);
    assert_eq!((net.told(2), net.told(3)), (vec!["n1 changed".into()], vec!["n1 changed".into()]));
}

/// NC-MEM-024: the others greet it, and it cannot be the newest run for them.
#[test]
fn a_seed_whose_clock_was_set_back_is_found_by_the_others() {
    let mut net = Net::new();
    net.start_as(config(1, 1_000_000), address(1), &[]);
    net.start(2, &[address(1)]);
    net.run(SECOND * 2);
    net.kill(1);
    net.start_as(config(1, 5), address(1), &[]);
    net.run(SECOND * 30);
    assert_eq!((net.known(1), net.known(2)), (vec!["n2".into()], vec!["n1".into()]));
    let session = net.node(1).me().session;
    assert_eq!(net.node(2).members().next().unwrap().session, session);
}

/// NC-MEM-033, NC-MEM-044
#[test]
fn the_parts_of_a_cut_network_find_each_other_again_in_15_seconds() {
    let mut net = Net::of(1..=8);
    net.cut_after(3);
    net.run(SECOND * 60);
    assert_eq!((net.known(1).len(), net.known(8).len()), (2, 4));
    net.events.clear();
    net.filter(|_| true);
    net.run(SECOND * 15);
    for node in 1..=8 {
        assert_eq!(net.known(node).len(), 7, "node {node}: {:?}", net.told(node));
        let failed = net.told(node).iter().filter(|told| told.ends_with("failed")).count();
        assert_eq!(failed, 0, "node {node} believes no old news: {:?}", net.told(node));
    }
}

/// NC-MEM-034
#[test]
fn a_member_that_missed_the_news_fetches_the_list() {
    let mut net = Net::of(1..=20);
    net.filter(|sent| sent.to != address(20) && sent.from != address(20));
    net.start(21, &[address(1)]);
    net.run(SECOND * 2);
    assert_eq!(net.known(20).len(), 19);
    // What the new node sends itself is still lost.
    net.filter(|sent| (sent.from, sent.to) != (address(21), address(20)));
    net.run(SECOND * 6);
    assert_eq!(net.known(20).len(), 20);
}

#[test]
fn nodes_that_are_gone_are_listed_with_what_became_of_them() {
    let mut net = Net::new();
    net.start_as(Config { timing: slow(), ..config(1, 1) }, address(1), &[]);
    (2..=3).for_each(|node| net.start(node, &[address(1)]));
    net.run(SECOND * 2);
    net.kill(2);
    let now = net.now;
    net.node(3).leave(now);
    net.run(SECOND * 20);
    let nodes: Vec<_> = net.node(1).nodes().map(|(member, standing, _)| (member.node, standing)).collect();
    assert_eq!(nodes, [(id(2), Standing::Failed), (id(3), Standing::Left)]);
    net.run(SECOND * 25 * 3600);
    assert_eq!(net.node(1).nodes().count(), 0, "after a day they are no peers");
    // NC-MEM-038
    let absent = |net: &mut Net| Vec::from_iter(net.node(1).absent().map(|(known, _)| known.name.clone()));
    assert_eq!(absent(&mut net), ["n2", "n3"]);
    net.node(1).forget_absent(|node| node == id(2));
    assert_eq!(absent(&mut net), ["n3"]);
}

#[test]
fn what_cannot_be_a_member_is_refused() {
    let new = |change: fn(&mut Config)| {
        let mut config = config(1, 1);
        change(&mut config);
        Members::new(config, Instant(0)).map(|_| ()).unwrap_err()
    };
    let unspecified = ([0, 0, 0, 0], 4747).into();
    assert_eq!(new(|config| config.node = netchan_proto::NodeId::NONE), InvalidConfig::Node);
    assert_eq!(new(|config| config.name = "x".repeat(65)), InvalidConfig::Name);
    assert_eq!(new(|config| config.name = "a\x1b[2J".into()), InvalidConfig::Name);
    assert_eq!(new(|config| config.addresses = vec![address(1); 5]), InvalidConfig::Addresses { count: 5 });
    assert_eq!(
        new(|config| config.addresses = vec![([0, 0, 0, 0], 4747).into()]),
        InvalidConfig::Address { address: unspecified }
    );
    let slow = Timing { ping_timeout: Duration::from_secs(1), ..Timing::lan() };
    assert!(matches!(
        Members::new(Config { timing: slow, ..config(1, 1) }, Instant(0)),
        Err(InvalidConfig::Timing(_))
    ));
}

#[test]
fn the_same_seeds_and_inputs_give_the_same_datagrams() {
    let run = || {
        let mut net = Net::of(1..=5);
        net.kill(4);
        net.run(SECOND * 20);
        net.sent.into_iter().map(|sent| sent.bytes).collect::<Vec<_>>()
    };
    assert_eq!(run(), run());
}

#[test]
fn joined_tells_what_the_node_says_about_itself() {
    let mut net = Net::new();
    net.start(1, &[]);
    net.start(2, &[address(1)]);
    net.run(SECOND);
    let me = net.node(2).me().clone();
    assert!(net.events.iter().any(|(at, _, event)| *at == address(1) && *event == Event::Joined(me.clone())));
}
