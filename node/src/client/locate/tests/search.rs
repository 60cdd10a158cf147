//! How long members are waited for.

use super::super::search::{Bound, Search};
use super::*;

const KINDS: [fn(u8) -> World; 3] = [World::member, World::guest, World::outsider];

/// The holders that a search without a bound finds, unless it is still going on after an hour.
fn search_on(world: &mut World) -> Option<Vec<u16>> {
    let mut search = Search::new(&name(), Bound::Never, netchan_proto::Instant(0));
    let found = world.run_for(3_600_000, |cx| search.poll(cx))?.unwrap();
    Some(found.iter().map(|member| member.addresses[0].port()).collect())
}

// NC-MEM-121
#[test]
fn a_client_that_does_not_wait_finds_a_holder_with_a_round_trip_of_seconds() {
    for (world, round_trip) in
        KINDS.into_iter().flat_map(|world| [(world, 500), (world, 2000), (world, 3500)])
    {
        assert_eq!(
            world(3).holding(&[3]).far(round_trip).connect(&mut locator(|_| {})),
            Ok(3),
            "{round_trip} ms"
        );
    }
}

#[test]
fn a_holder_is_not_passed_over_because_it_lists_the_members_while_another_seed_lists_the_holders() {
    let mut world = World::outsider(3).holding(&[1, 3]);
    world.facts.seeds = vec![remote(1), remote(3)];
    (world.nodes[1].answer_time, world.nodes[3].lists_all) = (2000, false);
    assert_eq!(world.connect(&mut locator(|_| {})), Ok(1));
}

#[test]
fn a_holder_that_is_not_measured_gets_four_round_trips_of_the_others() {
    for trips in [3, 4] {
        let mut world = World::member(12).holding(&[12]).far(2000);
        (world.nodes[12].answer_time, world.trips) = (7900, trips);
        assert_eq!(world.connect(&mut locator(|_| {})), Ok(12));
        assert_eq!((1..12).filter(|number| world.requests_to(*number) > 0).count(), 8);
    }
}

// NC-MEM-121
#[test]
fn a_channel_that_no_distant_member_has_is_reported_as_missing_after_four_round_trips() {
    let mut world = World::outsider(12).far(2000);
    assert_fails(world.connect(&mut locator(|_| {})), true, "no member");
    assert!((8000..60_000).contains(&world.now), "{}", world.now);
}

#[test]
fn distant_holders_that_answer_one_after_another_are_all_found() {
    for mut client in [locator(|_| {}), waiting()] {
        let mut world = World::member(3).holding(&[1, 2]).far(2000);
        (world.nodes[1].answer_time, world.nodes[2].answer_time) = (2500, 330);
        assert_eq!(world.connect(&mut client), Ok(1));
    }
}

#[test]
fn a_near_holder_does_not_hide_a_distant_one() {
    for (members, mut client) in [(3, locator(|_| {})), (3, waiting()), (12, waiting())] {
        let mut world = World::member(members).holding(&[1, 2]);
        world.nodes[1].answer_time = 500;
        assert_eq!(world.connect(&mut client), Ok(1));
    }
}

#[test]
fn a_holder_is_taken_although_the_last_list_has_failed() {
    let mut world = World::guest(2).holding(&[2]);
    world.nodes[2].answer_time = 310;
    world.after(1, |world| world.nodes[0].lists_all = false);
    assert_eq!(world.connect(&mut locator(|_| {})), Ok(2));
}

#[test]
fn after_a_long_wait_no_member_is_asked_directly() {
    let mut world = World::member(2);
    world.after(5000, |world| world.nodes[2].log = Some(log(1)));
    assert_eq!((search_on(&mut world), world.requests_to(1)), (Some(vec![2]), 0));
}

#[test]
fn a_holder_that_answers_a_direct_question_is_taken_although_it_is_not_listed() {
    let mut world = World::member(3).holding(&[2]);
    world.nodes[2].is_listed_holder = Some(false);
    assert_eq!(world.connect(&mut locator(|_| {})), Ok(2));
}

#[test]
fn a_channel_is_not_missing_because_the_last_list_has_failed() {
    let mut world = World::outsider(2).far(2000);
    world.after(10_000, |world| world.nodes[1].mood = Mood::Down);
    assert_fails(world.connect(&mut locator(|_| {})), true, "no connection");
}

#[test]
fn one_stall_is_not_taken_for_distance() {
    let (mut world, mut holders) = (World::outsider(2).holding(&[1]), Holders::new(None, &name(), None));
    world.stall = 5000;
    assert_eq!(world.run(|cx| holders.poll(cx)).unwrap().len(), 1);
    assert_eq!(world.now / 1000, 5);
}

#[test]
fn near_members_delay_the_verdict_little_whatever_their_state() {
    for (mood, limit) in [(Mood::Serves, 600), (Mood::Down, 600), (Mood::Frozen, 900), (Mood::Off, 4600)] {
        let mut world = World::member(2);
        world.nodes[2].mood = mood;
        assert_eq!(world.connect(&mut locator(|_| {})), Ok(0));
        assert!((400..limit).contains(&world.now), "{mood:?}: {}", world.now);
    }
}

#[test]
fn a_client_that_goes_on_looking_asks_no_member_directly() {
    let mut world = World::member(2);
    assert_eq!((world.connect(&mut waiting()), world.requests_to(1)), (Ok(0), 0));
}

#[test]
fn nobody_is_waited_for_once_all_members_have_answered() {
    let mut world = World::outsider(2).holding(&[1, 2]);
    assert_eq!(world.connect(&mut locator(|_| {})), Ok(1));
    assert!(world.now < 100, "{}", world.now);
}

#[test]
fn without_a_cluster_a_bounded_search_ends_at_once() {
    let mut world = World::alone();
    assert_eq!((world.connect(&mut locator(|_| {})), world.now), (Ok(0), 0));
}

#[test]
fn the_nodes_of_a_local_network_get_time_to_appear() {
    let lan = || {
        let mut world = World::outsider(1).holding(&[1]);
        world.facts = Facts { has_lan: true, ..Facts::default() };
        world
    };
    let mut world = lan();
    world.after(2000, |world| world.facts.neighbours = vec![address(1)]);
    assert_eq!(world.connect(&mut locator(|_| {})), Ok(1));

    let mut world = lan();
    assert_fails(world.connect(&mut locator(|_| {})), true, "no member");
    assert_eq!(world.now / 1000, 3);
}

#[test]
fn a_refused_token_ends_a_bounded_search_at_once() {
    let mut world = World::outsider(1);
    world.nodes[1].mood = Mood::RefusesToken;
    assert_fails(world.connect(&mut locator(|_| {})), true, "wrong token");
    assert_eq!(world.asked.len(), 1);
}

#[test]
fn a_search_without_a_bound_outlasts_a_cluster_that_is_down() {
    let mut world = World::outsider(2).holding(&[2]);
    world.nodes[1].mood = Mood::Down;
    world.after(60_000, |world| world.nodes[1].mood = Mood::Serves);
    assert_eq!(search_on(&mut world), Some(vec![2]));
    assert!(!world.shared.warns() && world.asked.len() < 80, "{}", world.asked.len());
}

#[test]
fn a_search_without_a_bound_notices_that_another_program_has_joined_a_cluster() {
    let mut world = World::alone();
    world.nodes.push(World::member(1).holding(&[1]).nodes.remove(1));
    world.after(60_000, |world| world.files.seeds = vec![remote(1)]);
    assert_eq!(search_on(&mut world), Some(vec![1]));
    assert!((60_000..63_000).contains(&world.now), "{}", world.now);
}

#[test]
fn a_channel_of_this_machine_ends_a_search_and_comes_before_those_of_members() {
    let mut world = World::member(1);
    world.after(5000, |world| world.nodes[0].log = Some(log(100)));
    assert_eq!(search_on(&mut world), Some(vec![]));
    assert_eq!(search_on(&mut World::member(1).holding(&[0, 1]).far(0)), Some(vec![]));
}

#[test]
fn looks_that_cost_a_connection_come_once_a_second() {
    let looks = |mut world: World| {
        assert_eq!(search_on(&mut world), None);
        world.asked.iter().filter(|it| matches!(it, Question::Members(..))).count().div_ceil(360)
    };
    assert_eq!((looks(World::member(1)) / 10, looks(World::outsider(1)) / 10), (4, 1));
}
