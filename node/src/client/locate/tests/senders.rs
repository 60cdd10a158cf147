//! The member that a sender by name chooses, and the answer of `locate`.

use super::*;

fn sender() -> Locator {
    locator(|wanted| {
        (wanted.if_missing, wanted.cursor, wanted.may_create) = (IfMissing::Waits, cursor(), true)
    })
}

/// The member that is chosen, or 0 if this machine has the channel or is to create it.
fn choose_with(world: &mut World, locator: &mut Locator) -> Result<u8, String> {
    let mut vacancy = Vacancy::default();
    let chosen = world.run(|cx| vacancy.poll(cx, locator)).map_err(|error| error.to_string())?;
    assert_eq!(locator.chosen.get().is_some(), matches!(chosen, Chosen::Member));
    if let Chosen::Here { unanswered } = chosen
        && let Some(error) = may_be_on(&unanswered)
    {
        return Err(error.to_string());
    }
    Ok(locator.place.as_ref().map_or(0, number_of))
}

fn choose(world: &mut World) -> Result<u8, String> {
    choose_with(world, &mut sender())
}

/// Member 1 has owned a bucket that member 2 follows.
fn with_vacancy() -> World {
    let mut world = World::member(2);
    (world.nodes[1].bucket, world.nodes[1].mood) = (Some("s3://b"), Mood::Down);
    (world.nodes[2].bucket, world.nodes[2].mood) = (Some("s3://b"), Mood::Follower);
    world
}

#[test]
fn a_sender_takes_an_existing_channel_and_creates_one_only_if_it_can() {
    assert_eq!(choose(&mut World::member(2).holding(&[0, 1])), Ok(0));
    assert_eq!(choose(&mut World::member(2).holding(&[2])), Ok(2));
    assert_eq!(choose(&mut World::member(2)), Ok(0));
    assert_fails(choose(&mut World::outsider(2)), false, "no member of the cluster has this channel");
}

#[test]
fn a_sender_creates_no_second_channel_beside_distant_holders_and_chooses_as_workers_do() {
    let mut world = World::member(3).holding(&[2, 3]).far(3000);
    assert_eq!(choose(&mut world), Ok(2));
    let mut world = World::member(3).holding(&[2, 3]).far(3000);
    world.nodes[3].cursor = Some(1);
    assert_eq!(choose(&mut world), Ok(3));
}

#[test]
fn a_sender_creates_no_channel_on_a_member_that_is_wrongly_listed_with_it() {
    let mut world = World::member(2);
    world.nodes[1].is_listed_holder = Some(true);
    assert_eq!(choose(&mut world), Ok(0));

    // The list is that of before a stranger took the holder's address.
    let mut locator = sender();
    let mut listing = Listing::new(None, Some(&name()));
    locator.found = world.run(|cx| listing.poll(cx)).unwrap();
    world.nodes[1].id = id(9);
    assert_fails(choose_with(&mut world, &mut locator), false, "another node has taken the address");
}

// NC-MEM-077
#[test]
fn a_sender_creates_nothing_while_a_member_has_not_answered() {
    let (alive, failed, left) = (MemberState::Alive, MemberState::Failed, MemberState::Left);
    for (mood, state) in [(Mood::Frozen, alive), (Mood::Down, alive), (Mood::Off, failed), (Mood::Down, left)]
    {
        let mut world = World::member(2);
        world.nodes[1].mood = mood;
        world.nodes[1].state = state;
        assert_fails(choose(&mut world), false, "may be on node1");
        assert!(world.now < 3000);
        assert_eq!(choose(&mut world.holding(&[2])), Ok(2));
    }
    let mut world = World::member(2);
    world.nodes[0].lists_all = false;
    assert_fails(choose(&mut world), false, "not now");
}

// NC-MEM-077
#[test]
fn a_sender_asks_the_remembered_members_while_that_of_its_machine_is_not_running() {
    let stopped = || {
        let mut world = World::guest(2);
        world.nodes[0].cluster = None;
        world
    };
    assert_eq!(choose(&mut stopped()), Ok(0));
    assert_eq!(choose(&mut stopped().holding(&[2])), Ok(2));
    let mut world = stopped();
    world.nodes[1].id = id(9);
    assert_fails(choose(&mut world), false, "which is down");
}

// NC-MEM-078
#[test]
fn a_sender_on_a_new_member_learns_of_a_node_that_is_down() {
    let mut world = World::member(2);
    world.nodes[0].is_new = true;
    world.nodes[2].mood = Mood::Off;
    world.nodes[2].state = MemberState::Failed;
    assert_fails(choose(&mut world), false, "may be on node2");
}

// NC-MEM-079
#[test]
fn a_sender_creates_nothing_before_a_seed_has_answered() {
    let unjoined = |mood, seeds: &[u8]| {
        let mut world = World::guest(1);
        world.files.members = seeds.iter().map(|seed| format!("seed {}\n", remote(*seed))).collect();
        world.nodes[1].cluster = Some(2);
        world.nodes[1].mood = mood;
        world
    };
    for mood in [Mood::Down, Mood::Frozen, Mood::Off] {
        assert_fails(choose(&mut unjoined(mood, &[1])), false, "has not reached its cluster");
    }
    assert_eq!(choose(&mut unjoined(Mood::Serves, &[1])), Ok(0));
    assert_eq!(choose(&mut unjoined(Mood::Serves, &[1]).holding(&[1])), Ok(1));

    // The first node of a cluster may have its own name among its seeds.
    for (others, is_created) in [(&[][..], true), (&[1], false)] {
        let mut world = unjoined(Mood::Down, others);
        world.nodes.push(world.nodes[0].clone());
        world.nodes[2].state = MemberState::Replies;
        world.files.members += &format!("seed {}\n", remote(2));
        assert_eq!(choose(&mut world).is_ok(), is_created);
    }
}

#[test]
fn a_holder_or_a_cluster_that_cannot_be_asked_is_an_error() {
    let mut world = World::member(1).holding(&[1]);
    world.nodes[1].mood = Mood::Down;
    assert_fails(choose(&mut world), false, "no connection");
    world.nodes[1].mood = Mood::RefusesToken;
    assert_fails(choose(&mut world), false, "wrong token");
    let mut world = World::outsider(1);
    world.nodes[1].mood = Mood::Down;
    assert_fails(choose(&mut world), false, "no connection");
}

// NC-TKO-006
#[test]
fn a_sender_waits_for_the_next_owner_also_while_nobody_speaks_for_the_bucket() {
    for log_there in [Some(log(1)), None] {
        let mut world = with_vacancy();
        world.after(5000, |world| world.nodes[2].mood = Mood::Down);
        world.after(9000, move |world| (world.nodes[2].mood, world.nodes[2].log) = (Mood::Serves, log_there));
        match log_there {
            Some(_) => assert_eq!(choose(&mut world), Ok(2)),
            // Nothing shows that the member which is down had no other channels than those of the bucket.
            None => assert_fails(choose(&mut world), false, "may be on node1"),
        }
        assert!(world.now >= 9000);
    }
}

// NC-TKO-006
#[test]
fn a_bucket_that_stays_vacant_fails_the_sender_and_one_that_is_served_delays_nothing() {
    let mut world = with_vacancy();
    assert_fails(choose(&mut world), false, "may be in s3://b");
    assert_eq!(world.now / 1000, 45);
    let mut world = with_vacancy();
    world.nodes[1].mood = Mood::Serves;
    assert_eq!((choose(&mut world), world.now / 1000), (Ok(0), 0));
    world.nodes[2].bucket = None;
    assert_fails(choose(&mut world), false, "create it first");
}

#[test]
fn all_partitions_go_to_the_member_that_was_chosen() {
    let (mut world, mut whole) = (World::member(2).holding(&[1]), sender());
    choose_with(&mut world, &mut whole).unwrap();
    let same = |world: &mut World| {
        let mut partition = locator(|_| {});
        let mut same = SameMember::new(&whole, &partition);
        world.run(|cx| same.poll(cx, &mut partition)).map_err(|error| error.to_string())?;
        Ok(partition.chosen.get().unwrap().node)
    };
    assert_eq!(same(&mut world), Ok(id(1)));
    world.nodes.swap(1, 2);
    assert_fails(same(&mut world), false, "another node has taken the address");
    world.nodes[1].mood = Mood::Down;
    assert_fails(same(&mut world), false, "no connection");
}

/// The ports of the chosen holder, 0 for this machine, and of the namesakes.
fn locate(mut world: World, remote: Option<Remote>) -> Result<Vec<u16>, ErrorKind> {
    let locator = locator(|_| {});
    let mut locate = Locate::new(remote, &locator);
    let located = world.run(|cx| locate.poll(cx, &locator)).map_err(|error| error.kind())?;
    Ok([located.target]
        .iter()
        .chain(&located.others)
        .map(|it| it.remote.as_ref().map_or(0, |at| at.port))
        .collect())
}

#[test]
fn locate_tells_the_holder_and_each_other_log_once() {
    let mut world = World::member(5).holding(&[1, 2, 4, 5]).far(2000);
    (world.nodes[3].log, world.nodes[4].mood) = (Some(log(102)), Mood::Frozen);
    assert_eq!(locate(world, None), Ok(vec![1, 2, 5]));
    assert_eq!(locate(World::member(2).holding(&[0, 1]), None), Ok(vec![0]));
    assert_eq!(locate(World::member(2).holding(&[1, 2]), Some(remote(2))), Ok(vec![2]));
}

#[test]
fn locate_tells_the_address_that_has_answered() {
    let mut world = World::member(1).holding(&[1]);
    world.nodes[1].dead_address = Some(address(99));
    assert_eq!(locate(world, None), Ok(vec![1]));
}

#[test]
fn locate_tells_a_missing_channel_from_a_cluster_that_cannot_be_reached() {
    assert_eq!(locate(World::member(2), None), Err(ErrorKind::NoChannel));
    assert_eq!(locate(World::alone(), None), Err(ErrorKind::NoChannel));
    assert_eq!(locate(World::member(2).holding(&[1]), Some(remote(2))), Err(ErrorKind::NoChannel));
    for has_lan in [false, true] {
        let mut world = World::outsider(1);
        (world.nodes[1].mood, world.facts.has_lan) = (Mood::Down, has_lan);
        assert_eq!(locate(world, None), Err(ErrorKind::Unreachable));
    }
}
