//! Tests of the choice of nodes that are asked for the members.

use netchan_proto::Timestamp;

use super::super::listing::see_from_here;
use super::super::shared::Named;
use super::*;

/// The number of the node whose list is taken.
fn replier(world: &mut World) -> Result<u8, ErrorKind> {
    let mut listing = Listing::all();
    let members = world.run(|cx| listing.poll(cx)).map_err(|error| error.kind())?;
    Ok(members.iter().find(|member| member.state == MemberState::Replies).unwrap().node.0[0] - 1)
}

fn asks_other_machines(world: &World) -> bool {
    world.asked.iter().any(|it| matches!(it, Question::Members(Some(_), _)))
}

/// A guest whose settings name node 2.
fn guest_with_seed() -> World {
    let mut world = World::guest(3);
    world.facts.seeds = vec![remote(2)];
    world
}

#[test]
fn a_given_node_is_the_only_one_that_is_asked() {
    let (mut world, mut listing) = (World::member(2), Listing::new(Some(remote(2)), None));
    world.run(|cx| listing.poll(cx)).unwrap();
    assert_eq!(world.asked, [Question::Members(Some(remote(2)), None)]);
}

#[test]
fn a_node_that_knows_members_is_believed_also_when_it_lists_no_holder() {
    for mut world in [World::member(2), World::guest(2)] {
        world.facts.neighbours = vec![address(1)];
        assert_eq!(replier(&mut world), Ok(0));
        let mut listing = Listing::new(None, Some(&name()));
        assert_eq!(world.run(|cx| listing.poll(cx)).unwrap(), []);
        assert!(!asks_other_machines(&world));
    }
}

#[test]
fn others_are_asked_if_this_machines_node_is_alone_or_down() {
    for (mut world, mood) in
        [(World::member(2), Mood::Serves), (World::guest(2), Mood::Serves), (World::guest(2), Mood::Down)]
    {
        (world.nodes[0].cluster, world.nodes[0].mood, world.facts.has_fellows) = (Some(2), mood, false);
        world.facts.neighbours = vec![address(1)];
        assert_eq!(replier(&mut world.far(2000)), Ok(1));
    }
    assert_eq!(replier(&mut World::alone()), Err(ErrorKind::Unsupported));
}

#[test]
fn a_node_that_is_alone_does_not_wait_a_handshake_for_a_frozen_seed() {
    let mut world = World::member(1);
    (world.nodes[0].cluster, world.facts.has_fellows, world.facts.seeds) = (Some(2), false, vec![remote(1)]);
    world.nodes[1].mood = Mood::Frozen;
    assert_eq!((replier(&mut world), world.now / 1000), (Ok(0), 5));
}

#[test]
fn a_seed_that_is_off_delays_an_answer_not_at_all_and_a_weaker_reply_by_a_second() {
    for (others, seconds) in [(1, 0), (2, 1)] {
        let mut world = World::outsider(3);
        world.facts.seeds = vec![remote(1), remote(2)];
        (world.nodes[1].mood, world.nodes[2].cluster) = (Mood::Off, Some(others));
        assert_eq!((replier(&mut world), world.now / 1000), (Ok(2), seconds));
    }
}

#[test]
fn seeds_of_the_own_cluster_are_asked_only_once() {
    let mut world = guest_with_seed();
    assert_eq!((replier(&mut world), world.shared.named), (Ok(0), Named::OwnCluster));
    world.asked.clear();
    assert_eq!((replier(&mut world), asks_other_machines(&world)), (Ok(0), false));
}

#[test]
fn seeds_of_another_cluster_come_before_this_machines_node_also_if_they_are_far_away() {
    let mut world = guest_with_seed().far(2000);
    (world.nodes[2].cluster, world.nodes[3].cluster) = (Some(2), Some(2));
    assert_eq!([replier(&mut world), replier(&mut world)], [Ok(2), Ok(2)]);
}

#[test]
fn a_silent_seed_counts_as_one_of_the_own_cluster() {
    let mut world = guest_with_seed();
    world.nodes[2].mood = Mood::Frozen;
    assert_eq!((replier(&mut world), world.now / 1000), (Ok(0), 1));
}

#[test]
fn seeds_that_are_off_are_not_waited_for_in_each_look_and_are_asked_again_later() {
    let mut world = guest_with_seed();
    world.nodes[2].mood = Mood::Off;
    assert_eq!(([replier(&mut world), replier(&mut world)], world.now / 1000), ([Ok(0), Ok(0)], 4));
    (world.nodes[2].mood, world.nodes[2].cluster, world.now) = (Mood::Serves, Some(2), 21_000);
    assert_eq!(replier(&mut world), Ok(2));
}

#[test]
fn a_seed_that_has_left_is_believed_only_if_it_still_replies() {
    let mut world = guest_with_seed();
    world.nodes[2].state = MemberState::Left;
    assert_eq!(replier(&mut world), Ok(2));
    world.shared.named = Named::Node(id(2));
    assert_eq!((replier(&mut world), world.shared.named), (Ok(0), Named::Unknown));
}

#[test]
fn addresses_are_as_this_machine_reaches_them() {
    let replied = "10.0.0.7:4747".parse().unwrap();
    let seen = |state, addresses: &[&str]| {
        let addresses = addresses.iter().map(|address| address.parse().unwrap()).collect();
        let (node, since) = (NodeId([1; 16]), Timestamp(0));
        let mut member = MemberInfo { node, state, is_carried: false, since, name: String::new(), addresses };
        see_from_here(&mut member, replied);
        member.addresses.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(seen(MemberState::Alive, &["127.0.0.1:2", "10.0.0.2:2"]), ["10.0.0.7:2", "10.0.0.2:2"]);
    assert_eq!(seen(MemberState::Replies, &[]), ["10.0.0.7:4747"]);
    assert_eq!(seen(MemberState::Replies, &["127.0.0.1:4747"]), ["10.0.0.7:4747"]);
}
