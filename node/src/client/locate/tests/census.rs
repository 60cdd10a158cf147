//! The nodes to which a client of all holders connects.

use netchan_proto::retirement::{Notice, Retirements, State};
use netchan_proto::{Instant, Timestamp};

use super::*;

fn census() -> Census {
    Census::new(None, "here", false, false)
}

/// Looks once, and returns the nodes whose notices were read.
fn look_with(
    world: &mut World,
    census: &mut Census,
    known: &Retirements,
) -> Result<Option<Vec<NodeId>>, ErrorKind> {
    let keepers = world.run(|cx| census.poll(cx, known)).map_err(|error| error.kind())?;
    keepers.iter().for_each(|_| census.on_notices_read(known, Instant(world.now * 1_000_000)));
    Ok(keepers)
}

/// Looks once, and returns the number of each node, with a `?` if it is not running.
fn look(world: &mut World, census: &mut Census) -> Result<String, ErrorKind> {
    look_with(world, census, &Retirements::default())?;
    let describe = |it: &crate::client::holders::Listed| {
        format!("{}{}", it.holder.node().0[0] - 1, if it.is_running { "" } else { "?" })
    };
    Ok(census.nodes().map(describe).collect::<Vec<_>>().join(" "))
}

#[test]
fn all_nodes_are_listed_and_this_machines_without_an_address() {
    for (world, expected) in
        [(World::member(2), "0 1 2"), (World::guest(2), "0 1 2"), (World::outsider(2), "1 2")]
    {
        let (mut world, mut census) = (world.far(3000), census());
        assert_eq!(
            [look(&mut world, &mut census), look(&mut world, &mut census)],
            [Ok(expected.into()), Ok(expected.into())]
        );
        assert!(census.node(id(0)).is_none_or(|here| here.addresses.is_empty()));
    }
}

// NC-ALL-012
#[test]
fn a_node_that_is_down_is_listed_if_any_member_knows_it() {
    let mut world = World::member(4);
    world.nodes[..3].iter_mut().for_each(|node| node.is_new = true);
    world.nodes[4].mood = Mood::Off;
    world.nodes[4].state = MemberState::Failed;
    assert_eq!(look(&mut world, &mut census()), Ok("0 1 2 3 4?".into()));
}

// NC-MEM-078
#[test]
fn a_large_cluster_is_listed_by_its_seeds_and_a_few_members() {
    let mut world = World::member(100);
    world.facts.seeds = vec![remote(50)];
    world.nodes.iter_mut().for_each(|node| node.is_new = node.id != id(50));
    world.nodes[100].state = MemberState::Failed;
    assert!(look(&mut world, &mut census()).unwrap().ends_with("99 100?"));
    let lists = world.asked.iter().filter(|it| matches!(it, Question::Members(Some(_), None)));
    assert_eq!(lists.count(), 9);
}

#[test]
fn only_a_guest_goes_on_without_a_node_on_its_machine() {
    let mut world = World::guest(2);
    (world.nodes[0].mood, world.nodes[0].cluster, world.facts.seeds) = (Mood::Down, None, vec![remote(1)]);
    assert_eq!(look(&mut world, &mut census()), Err(ErrorKind::Unreachable));
    assert_eq!(look(&mut world, &mut Census::new(None, "here", true, false)), Ok("1 2".into()));
}

#[test]
fn the_remembered_members_stand_in_for_a_member_that_is_not_running() {
    let mut world = World::guest(2);
    world.nodes[0].cluster = None;
    assert_eq!(look(&mut world, &mut census()), Ok("0 1 2".into()));
}

#[test]
fn other_nodes_take_turns_when_the_seed_fails_and_the_one_that_answers_is_kept() {
    let (mut world, mut census) = (World::outsider(3), census());
    look(&mut world, &mut census).unwrap();
    (world.nodes[1].mood, world.nodes[1].state) = (Mood::Frozen, MemberState::Failed);
    assert_eq!(look(&mut world, &mut census), Err(ErrorKind::Unreachable));
    assert_eq!(look(&mut world, &mut census), Ok("1? 2 3".into()));
    world.asked.clear();
    look(&mut world, &mut census).unwrap();
    assert_eq!(world.asked, [Question::Members(Some(remote(2)), None)]);

    (world.nodes[1].mood, world.nodes[2].mood, world.nodes[2].state) =
        (Mood::Serves, Mood::Down, MemberState::Left);
    assert_eq!(look(&mut world, &mut census), Ok("1 2? 3".into()));
}

#[test]
fn a_stranger_at_a_members_address_is_not_believed() {
    let (mut world, mut census) = (World::outsider(3), census());
    world.nodes[3].cluster = Some(2);
    look(&mut world, &mut census).unwrap();
    (world.nodes[1].mood, world.nodes[2].id, world.nodes[2].cluster) = (Mood::Down, id(9), Some(2));
    assert!((0..4).all(|_| look(&mut world, &mut census).is_err()));
    assert_eq!(census.nodes().count(), 2);
}

#[test]
fn the_first_look_waits_for_the_local_network() {
    let mut world = World::outsider(2);
    world.facts = Facts { has_lan: true, ..Facts::default() };
    world.after(1000, |world| world.facts.neighbours = vec![address(1)]);
    assert_eq!((look(&mut world, &mut census()), world.now / 100), (Ok("1 2".into()), 10));
}

// NC-HST-023
#[test]
fn notices_are_read_when_the_running_members_change_and_a_node_that_has_ended_is_left_out() {
    let (mut world, mut census, mut known) =
        (World::member(2).holding(&[1]), census(), Retirements::default());
    known.apply(Notice { node: id(2), state: State::Gone }, Timestamp(0));
    assert_eq!(look_with(&mut world, &mut census, &known), Ok(Some(vec![])));
    assert_eq!((look_with(&mut world, &mut census, &known), census.nodes().count()), (Ok(None), 3));
    world.nodes[2].state = MemberState::Left;
    assert_eq!(
        (look_with(&mut world, &mut census, &known), census.nodes().count()),
        (Ok(Some(vec![id(1)])), 2)
    );
    world.now += 5000;
    assert_eq!(look_with(&mut world, &mut census, &known), Ok(Some(vec![id(1)])));
}

#[test]
fn a_client_that_resumes_waits_for_the_nodes_with_notices() {
    let (mut world, mut census) = (World::member(2).holding(&[1]), Census::new(None, "here", false, true));
    assert_eq!(look_with(&mut world, &mut census, &Retirements::default()), Ok(Some(vec![id(1)])));
}
