//! Where a client goes once it has opened a log.

use super::*;

/// A client that has opened the log of `holder`, the only one so far.
fn reading(world: World, holder: u8) -> (World, Locator) {
    let (mut world, mut locator) = (world.holding(&[holder]), waiting());
    assert_eq!(world.connect(&mut locator), Ok(holder));
    open(&locator, holder, log(100 + holder));
    world.asked.clear();
    (world, locator)
}

fn has_successor(world: &mut World, locator: &mut Locator) -> bool {
    let mut successor = Successor::new(locator.place.clone().unwrap());
    world.run(|cx| successor.poll(cx, locator))
}

#[test]
fn a_client_of_its_own_node_returns_without_a_question() {
    let (mut world, mut locator) = reading(World::member(2), 0);
    assert_eq!((world.connect(&mut locator), world.asked.len()), (Ok(0), 0));
}

#[test]
fn a_client_returns_to_its_node_and_asks_no_other() {
    let (world, mut locator) = reading(World::member(2), 2);
    let mut world = world.holding(&[0, 1]);
    assert_eq!((world.connect(&mut locator), world.asked.len()), (Ok(2), 1));
}

#[test]
fn a_namesake_is_never_taken_for_the_log() {
    let (world, mut locator) = reading(World::member(2), 2);
    let mut world = world.holding(&[0, 1]);
    world.nodes[2].mood = Mood::Down;
    assert_fails(world.connect(&mut locator), false, "no connection");
}

// NC-TKO-002
#[test]
fn a_client_follows_its_log_past_a_frozen_node_and_a_frozen_namesake() {
    for world in [World::member(3), World::guest(3), World::outsider(3)] {
        let (world, mut locator) = reading(world, 2);
        let (began, mut world) = (world.now, world.holding(&[3]));
        (world.nodes[2].mood, world.nodes[3].mood) = (Mood::Frozen, Mood::Frozen);
        world.after(1000, |world| world.nodes[1].log = Some(log(102)));
        assert_eq!(world.connect(&mut locator), Ok(1));
        assert!(world.now - began < 5000, "{}", world.now - began);
    }
}

// NC-TKO-003
#[test]
fn the_first_search_fails_at_once_and_the_second_outlasts_a_takeover() {
    let (mut world, mut locator) = reading(World::member(2), 1);
    world.nodes[1].mood = Mood::Down;
    world.after(6000, |world| world.nodes[2].log = Some(log(101)));
    assert_fails(world.connect(&mut locator), false, "no connection");
    assert_eq!((world.connect(&mut locator), locator.failures), (Ok(2), 0));
}

#[test]
fn a_successor_is_found_with_a_round_trip_of_seconds() {
    for (world, holder) in [(World::member(3), 2), (World::outsider(3), 2), (World::guest(3), 0)] {
        let (world, mut locator) = reading(world, holder);
        let mut world = world.far(3000);
        (world.nodes[usize::from(holder)].mood, world.nodes[3].log) = (Mood::Down, Some(log(100 + holder)));
        world.nodes[3].answer_time = 0;
        assert_eq!(world.connect(&mut locator), Ok(3));
    }
}

#[test]
fn this_machine_may_take_over() {
    let (mut world, mut locator) = reading(World::guest(1), 1);
    (world.nodes[1].mood, world.nodes[0].log) = (Mood::Down, Some(log(101)));
    assert_eq!(world.connect(&mut locator), Ok(0));
}

#[test]
fn a_guest_asks_the_remembered_members_when_its_own_node_is_silent() {
    let (mut world, mut locator) = reading(World::guest(2), 1);
    (world.nodes[1].mood, world.nodes[2].log) = (Mood::Down, Some(log(101)));
    world.nodes[0].mood = Mood::Frozen;
    assert_eq!(world.connect(&mut locator), Ok(2));
}

#[test]
fn a_guest_without_a_successor_tries_its_own_node_again() {
    let (mut world, mut locator) = reading(World::guest(2), 0);
    world.nodes[0].mood = Mood::Down;
    assert_eq!(world.connect(&mut locator), Ok(0));
}

#[test]
fn a_client_follows_its_node_when_two_have_swapped_their_addresses() {
    let (mut world, mut locator) = reading(World::member(2), 1);
    world.nodes.swap(1, 2);
    world.nodes[2].mood = Mood::Down;
    assert_fails(world.connect(&mut locator), false, "another node has taken the address");
    // The node is followed also without the log, since only it can tell of the deletion.
    (world.nodes[2].mood, world.nodes[2].log) = (Mood::Serves, Some(log(7)));
    assert_eq!(world.connect(&mut locator), Ok(2));
}

#[test]
fn a_node_without_the_log_is_left_only_if_another_one_has_it() {
    let (mut world, mut locator) = reading(World::member(2), 1);
    world.nodes[1].log = None;
    assert_eq!(world.connect(&mut locator), Ok(1));
    world.nodes[2].log = Some(log(101));
    assert_eq!(world.connect(&mut locator), Ok(2));
}

#[test]
fn a_refused_token_is_left_to_the_client() {
    let (mut world, mut locator) = reading(World::member(1), 1);
    world.nodes[1].mood = Mood::RefusesToken;
    assert_eq!(world.connect(&mut locator), Ok(1));
}

// NC-TKO-004
#[test]
fn a_silent_node_is_left_only_for_one_that_has_its_log() {
    let (mut world, mut locator) = reading(World::member(2), 1);
    assert!(!has_successor(&mut world, &mut locator));
    (world.nodes[1].mood, world.nodes[2].log) = (Mood::Frozen, Some(log(7)));
    assert!(!has_successor(&mut world, &mut locator));
    world.nodes[2].log = Some(log(101));
    assert!(has_successor(&mut world, &mut locator));
    assert_eq!(locator.place.as_ref().map(number_of), Some(2));

    let mut waiting = waiting();
    world.connect(&mut waiting).unwrap_err();
    waiting.place = Some(Place::Here);
    assert!(!has_successor(&mut world, &mut waiting), "it has no log that could move");
}
