//! Tests of the searches that run beside a connection.

use super::*;
use crate::event::{Event, Source};

/// Returns whether the client has to move, or `None` if the watch is still going on after a minute.
fn watch(world: &mut World, way: &mut Way, locator: &mut Locator) -> Option<bool> {
    world.run_for(60_000, |cx| way.watch.poll(cx, locator))
}

fn connect_and_watch(
    world: &mut World,
    locator: &mut Locator,
    change: impl FnOnce(&mut World) + 'static,
) -> Option<bool> {
    let mut way = world.way(locator).unwrap();
    world.after(500, change);
    watch(world, &mut way, locator)
}

fn with_events() -> (Locator, Events) {
    let events = Events::new("log", Source::Receiver);
    (locator(|wanted| wanted.events = Some(events.clone())), events)
}

// NC-MEM-075
#[test]
fn a_client_that_waits_here_moves_to_a_member_that_gets_the_channel() {
    for if_missing in [IfMissing::Searches, IfMissing::Waits] {
        let (mut world, mut locator) = (World::member(2), locator(|wanted| wanted.if_missing = if_missing));
        assert_eq!(
            connect_and_watch(&mut world, &mut locator, |world| world.nodes[2].log = Some(log(1))),
            Some(true)
        );
        world.asked.clear();
        assert_eq!((world.connect(&mut locator), world.asked.len()), (Ok(2), 1));
    }
}

#[test]
fn a_client_stays_if_the_channel_is_here_or_comes_or_if_it_does_not_search() {
    let create = |world: &mut World| world.nodes[0].log = Some(log(1));
    assert_eq!(
        connect_and_watch(&mut World::member(1).holding(&[0, 1]), &mut waiting(), |_| {}),
        Some(false)
    );
    assert_eq!(connect_and_watch(&mut World::member(1), &mut waiting(), create), Some(false));
    assert_eq!(connect_and_watch(&mut World::member(1), &mut locator(|_| {}), |_| {}), Some(false));
}

#[test]
fn a_client_that_has_opened_a_log_is_not_moved() {
    let (mut world, mut locator) = (World::member(1), waiting());
    let chosen = locator.chosen.clone();
    let open_and_create = move |world: &mut World| {
        chosen.set(ServedLog { node: id(0), log: log(1) }, name()).unwrap();
        world.nodes[1].log = Some(log(2));
    };
    assert_eq!(connect_and_watch(&mut world, &mut locator, open_and_create), Some(false));
}

#[test]
fn a_member_that_is_listed_first_or_has_the_channel_is_not_left() {
    assert_eq!(connect_and_watch(&mut World::member(2).holding(&[2]), &mut waiting(), |_| {}), None);
    let create = |world: &mut World| world.nodes[1].log = Some(log(1));
    assert_eq!(connect_and_watch(&mut World::member(2).holding(&[2]), &mut waiting(), create), None);
}

#[test]
fn a_member_whose_answer_was_outdated_is_left() {
    for is_pattern in [false, true] {
        let (mut world, mut locator) = (World::member(2), waiting());
        (world.nodes[1].is_listed_holder, locator.wanted.is_pattern) = (Some(true), is_pattern);
        let correct =
            |world: &mut World| (world.nodes[1].is_listed_holder, world.nodes[2].log) = (None, Some(log(1)));
        assert_eq!(connect_and_watch(&mut world, &mut locator, correct), Some(true));
        assert_eq!(world.connect(&mut locator), Ok(2));
    }
}

#[test]
fn a_client_that_reports_no_log_learns_it_when_it_is_created() {
    let mut pattern = waiting();
    pattern.wanted.is_pattern = true;
    let sender = Locator::starting_at(Some(&remote(1)), name(), &ChosenLog::default()).unwrap();
    for mut locator in [pattern, sender] {
        let mut world = World::member(1);
        world.nodes[1].is_listed_holder = Some(true);
        assert_eq!(
            connect_and_watch(&mut world, &mut locator, |world| world.nodes[1].log = Some(log(1))),
            Some(false)
        );
        assert_eq!(locator.chosen.get(), Some(ServedLog { node: id(1), log: log(1) }));
    }
}

#[test]
fn each_namesake_is_reported_once_and_a_member_with_the_same_log_is_not() {
    let (mut world, (mut locator, events)) = (World::member(3).holding(&[0, 1]), with_events());
    world.nodes[2].log = Some(log(100));
    let mut way = world.way(&mut locator).unwrap();
    assert_eq!((watch(&mut world, &mut way, &mut locator), world.requests_to(1)), (None, 0));

    open(&locator, 0, log(100));
    world.after(30_000, |world| world.nodes[3].log = Some(log(103)));
    assert_eq!(watch(&mut world, &mut way, &mut locator), None);
    let reported: Vec<_> = std::iter::from_fn(|| events.try_next())
        .map(|event| if let Event::OtherHolder { address, .. } = event { address.port() } else { 0 })
        .collect();
    assert_eq!(reported, [1, 3]);
}

#[test]
fn nobody_looks_for_namesakes_without_a_cluster() {
    let mut guest = World::guest(0);
    guest.nodes[0].cluster = None;
    for world in [World::alone(), guest] {
        let (mut world, (mut locator, _events)) = (world.holding(&[0]), with_events());
        let mut way = world.way(&mut locator).unwrap();
        open(&locator, 0, log(100));
        assert_eq!(watch(&mut world, &mut way, &mut locator), Some(false));
    }
}

#[test]
fn most_look_ups_of_a_node_are_left_to_clients_without_a_channel() {
    let mut world = World::member(1).holding(&[0]);
    let mut begin = |_| {
        let (mut locator, _events) = with_events();
        let mut way = world.way(&mut locator).unwrap();
        world.run_for(1, |cx| way.watch.poll(cx, &mut locator)).is_none().then_some(way)
    };
    let limit = netchan_proto::limits::MAX_LOOK_UPS;
    let watching: Vec<_> = (0..limit).filter_map(&mut begin).collect();
    assert_eq!(watching.len(), limit / 4 - 1);
    drop(watching);
    assert!(begin(0).is_some());
}
