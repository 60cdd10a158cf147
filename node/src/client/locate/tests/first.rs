//! Where a client begins.

use super::*;

fn with_position(holder: u8) -> Locator {
    locator(|wanted| wanted.log = Some(log(100 + holder)))
}

#[test]
fn a_channel_of_this_program_costs_no_file_and_no_member() {
    let mut world = World::alone().holding(&[0]);
    assert_eq!(world.connect(&mut locator(|_| {})), Ok(0));
    assert_eq!(world.asked, [Question::Has(name())]);
}

#[test]
fn a_client_that_begins_to_wait_here_asks_nothing() {
    let mut world = World::member(2).holding(&[1]);
    let mut locator =
        locator(|wanted| (wanted.if_missing, wanted.looks_first) = (IfMissing::Searches, false));
    assert_eq!((world.connect(&mut locator), world.asked.len()), (Ok(0), 0));
}

#[test]
fn every_kind_of_program_takes_the_holder_with_the_lowest_id() {
    for world in [World::member(3), World::guest(3), World::outsider(3)] {
        let mut world = world.holding(&[2, 3]);
        world.nodes[2].answer_time = 200;
        assert_eq!(world.connect(&mut locator(|_| {})), Ok(2));
        assert_eq!(world.requests_to(3), 0);
    }
}

#[test]
fn a_cursor_leads_to_the_holder_that_has_had_it_longest() {
    let mut world = World::member(3).holding(&[1, 2, 3]);
    (world.nodes[2].cursor, world.nodes[3].cursor) = (Some(7), Some(5));
    assert_eq!(world.connect(&mut locator(|wanted| wanted.cursor = cursor())), Ok(3));
}

#[test]
fn a_holder_that_may_have_the_cursor_is_waited_for() {
    let mut world = World::member(2).holding(&[1, 2]);
    world.nodes[2].mood = Mood::Down;
    assert_fails(world.connect(&mut locator(|wanted| wanted.cursor = cursor())), false, "no connection");
}

#[test]
fn a_position_leads_past_a_frozen_holder_to_its_log() {
    let mut world = World::member(2).holding(&[1, 2]);
    world.nodes[1].mood = Mood::Frozen;
    assert_eq!(world.connect(&mut with_position(2)), Ok(2));
    assert!(world.now < 1000, "{}", world.now);
}

#[test]
fn a_position_leads_to_a_member_that_has_not_said_yet_that_it_has_the_channel() {
    let mut world = World::member(2).holding(&[1, 2]);
    world.nodes[2].is_listed_holder = Some(false);
    assert_eq!(world.connect(&mut with_position(2)), Ok(2));
}

#[test]
fn a_position_does_not_begin_at_a_namesake_while_a_member_is_gone() {
    let mut world = World::member(2).holding(&[1]);
    (world.nodes[2].mood, world.nodes[2].state) = (Mood::Down, MemberState::Failed);
    assert_fails(world.connect(&mut with_position(2)), true, "on a node that is gone");
    let mut waiting = with_position(2);
    waiting.wanted.if_missing = IfMissing::Searches;
    assert_fails(world.connect(&mut waiting), false, "on a node that is gone");
}

#[test]
fn only_the_log_of_a_position_leads_away_from_a_channel_of_this_machine() {
    let mut world = World::member(2).holding(&[0, 1]);
    assert_eq!(world.connect(&mut locator(|wanted| wanted.cursor = cursor())), Ok(0));
    assert_eq!([0, 1, 9].map(|holder| world.connect(&mut with_position(holder))), [Ok(0), Ok(1), Ok(0)]);

    world.nodes[2].state = MemberState::Left;
    assert_fails(world.connect(&mut with_position(9)), true, "on a node that is gone");
    let mut pattern = with_position(9);
    pattern.wanted.is_pattern = true;
    assert_eq!(world.connect(&mut pattern), Ok(0));

    let mut alone = World::alone().holding(&[0]);
    assert_eq!(alone.connect(&mut with_position(9)), Ok(0));
    assert_eq!(alone.asked, [Question::Has(name()), Question::Files]);
}

#[test]
fn the_guest_of_a_follower_goes_to_the_owner() {
    let mut world = World::guest(1).holding(&[1]);
    world.nodes[0].mood = Mood::Follower;
    let mut locator =
        locator(|wanted| (wanted.if_missing, wanted.looks_first) = (IfMissing::Searches, false));
    world.after(1, |world| world.nodes[1].answer_time = 0);
    world.now += 1;
    assert_eq!(world.connect(&mut locator), Ok(1));
}

#[test]
fn a_node_of_this_machine_that_cannot_be_asked_gets_to_say_why() {
    let mut world = World::guest(0);
    world.nodes[0].mood = Mood::Down;
    assert_eq!(world.connect(&mut locator(|_| {})), Ok(0));
}

#[test]
fn without_a_holder_a_client_stays_here_fails_or_tries_again() {
    assert_eq!(World::member(2).connect(&mut locator(|_| {})), Ok(0));
    assert_fails(
        World::outsider(2).connect(&mut locator(|_| {})),
        true,
        "no member of the cluster has this channel",
    );
    assert_fails(World::outsider(2).connect(&mut waiting()), false, "has the channel log yet");
}

#[test]
fn a_pattern_with_a_position_does_not_go_to_a_node_without_its_channel() {
    let mut pattern = waiting();
    (pattern.wanted.is_pattern, pattern.wanted.log) = (true, Some(log(101)));
    assert_fails(World::member(1).connect(&mut pattern), false, "yet");
}

#[test]
fn a_program_without_channels_soon_says_what_it_waits_for_and_then_looks_longer() {
    let (mut world, mut locator) = (World::outsider(1), waiting());
    locator.wanted.looks_first = false;
    let seconds = [(); 3].map(|()| {
        let began = world.now;
        world.connect(&mut locator).unwrap_err();
        (world.now - began) / 500
    });
    assert_eq!((seconds[0], seconds[1], seconds[2] / 4), (0, 1, 30));
}

#[test]
fn a_cluster_that_cannot_be_asked_ends_only_a_client_that_does_not_wait() {
    let mut world = World::outsider(1);
    world.nodes[1].mood = Mood::Down;
    assert_fails(world.connect(&mut locator(|_| {})), true, "no connection");
    assert_fails(world.connect(&mut waiting()), false, "no connection");
    (world.facts.has_storage, world.facts.has_store) = (true, true);
    assert_eq!(world.connect(&mut waiting()), Ok(0));
}

#[test]
fn a_pattern_learns_the_log_of_the_first_partition() {
    let mut world = World::member(1).holding(&[1]);
    world.nodes[1].has_partitions = true;
    let mut pattern = locator(|wanted| wanted.is_pattern = true);
    assert_eq!(world.connect(&mut pattern), Ok(1));
    assert_eq!(pattern.chosen.get(), Some(ServedLog { node: id(1), log: log(101) }));
}

// NC-MEM-075
#[test]
fn a_receiver_waits_at_a_stranger_that_has_the_holders_address() {
    let (mut world, mut locator, mut listing) =
        (World::member(1).holding(&[1]).far(0), waiting(), Listing::new(None, Some(&name())));
    locator.found = world.run(|cx| listing.poll(cx)).unwrap();
    (world.nodes[1].id, world.nodes[1].log) = (id(9), None);
    assert_eq!(world.connect(&mut locator), Ok(1));
}

#[test]
fn a_client_expects_the_node_that_it_was_led_to() {
    let mut locator = locator(|_| {});
    World::member(2).holding(&[1]).connect(&mut locator).unwrap();
    assert_eq!([1, 2].map(|peer| locator.chosen.check_peer(id(peer), name()).is_ok()), [true, false]);
}

#[test]
fn a_client_with_an_address_begins_there_and_follows_only_within_a_cluster() {
    let at = |remote: Option<Remote>| Locator::starting_at(remote.as_ref(), name(), &ChosenLog::default());
    assert!(at(Some(Remote { host: "build7".into(), port: 4747 })).is_none());
    let may_move = |mut world: World, remote| {
        let locator = at(remote).unwrap();
        world.run(|cx| locator.poll_may_move(cx))
    };
    assert!(may_move(World::member(2), Some(remote(2))) && !may_move(World::alone(), Some(remote(2))));
    assert!(may_move(World::guest(2), None) && !may_move(World::member(2), None));

    let (mut world, mut locator) = (World::member(2).holding(&[1]), at(Some(remote(2))).unwrap());
    assert_eq!((world.connect(&mut locator), locator.chosen.get()), (Ok(2), None));
    world = world.holding(&[2]);
    assert_eq!(world.connect(&mut locator), Ok(2));
    assert_eq!(locator.chosen.get(), Some(ServedLog { node: id(2), log: log(102) }));
}
