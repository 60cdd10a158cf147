//! LOOKUP: what it selects, its pages, and its errors.

use netchan_node::Tokens;
use netchan_proto::conn::ConnectionConfig;
use netchan_proto::limits::{LOOKUP_PAGE, MAX_CONTROL_RATE, MAX_LISTED_KEYS, MAX_LOOKUP_KEY, MAX_STREAMS};
use netchan_proto::subscription::Subscription;
use netchan_proto::wire::FrameType;
use netchan_proto::{Filter, Partitions, Permissions, Record, Side, Start, Token};

use super::*;
use crate::test_node::peer_config;

/// The request for the page after this one.
fn after(mut asked: Lookup, page: &LookupReply) -> Lookup {
    asked.after = Some((page.position, page.next.unwrap()));
    asked
}

/// The offsets in this page and in each later one.
fn pages(scene: &mut Scene, asked: &Lookup, first: LookupReply) -> Vec<Vec<u64>> {
    assert!(first.is_first);
    let (mut all, mut page) = (vec![offsets(&first)], first);
    while page.next.is_some() {
        let next = scene.lookup(after(asked.clone(), &page)).unwrap();
        assert_eq!((next.is_first, next.position), (false, page.position));
        all.push(offsets(&next));
        page = next;
    }
    all
}

/// Two such records fill a page exactly.
fn half_page(key: &str) -> NewRecord {
    record(key, vec![0; LOOKUP_PAGE / 2 - 27 - key.len()])
}

/// NC-KEY-011
#[test]
fn each_kind_selects_its_records_and_has_the_visible_end() {
    let mut scene = Scene::with(Keys::Indexed);
    assert!(scene.link.peer.peer_serves().types.contains(&FrameType::LOOKUP));
    let (log, long) = (scene.log("a"), "k".repeat(MAX_LOOKUP_KEY));
    assert_eq!(
        scene.lookup(each_key("a")),
        Ok(LookupReply::new(Position { log: log.id(), epoch: Epoch(0), offset: Offset(0) }))
    );
    log.set_content(&"json".parse().unwrap()).unwrap();
    scene.put(
        "a",
        [record("ann", "1"), record("bob", "2"), NewRecord::new("0"), record("", "3"), record(&long, "4")],
    );
    scene.put("a", [record("ann", "5").header("by", "card")]);
    scene.link.commits = None;
    append(&log, record("ann", "6"));

    let page = scene.lookup(newest("a", "ann")).unwrap();
    assert_eq!(page.position, Position { log: log.id(), epoch: log.info().epoch, offset: Offset(6) });
    assert_eq!(
        (page.is_first, page.next, page.partition, page.content),
        (true, None, None, "json".parse().ok())
    );
    let [found] = &page.records[..] else { panic!("{:?}", page.records) };
    let expected =
        Record::copied(Offset(5), log.info().last_time, &record("ann", "5").header("by", "card").as_record());
    assert_eq!((&found.record, found.epoch), (&expected, page.position.epoch));
    let rows: [(Lookup, &[u64]); 6] = [
        (history("a", "ann"), &[0, 5]),
        (history("a", ""), &[3]),
        (newest("a", &long), &[4]),
        (newest("a", &long[1..]), &[]),
        (newest("a", "an"), &[]),
        (each_key("a"), &[1, 3, 4, 5]),
    ];
    for (asked, expected) in rows {
        assert_eq!(scene.found(asked.clone()).unwrap(), expected, "{asked:?}");
    }
}

/// NC-KEY-011
#[test]
fn truncated_records_are_not_found() {
    let mut scene = Scene::with(Keys::Indexed);
    scene.put("a", ["bob", "ann", "ann"].map(|key| record(key, "x")));
    assert_eq!(scene.found(each_key("a")), Ok(vec![0, 2]));
    scene.truncate(2).unwrap();
    for (asked, expected) in
        [(newest("a", "bob"), vec![]), (history("a", "ann"), vec![2]), (each_key("a"), vec![2])]
    {
        assert_eq!(scene.found(asked), Ok(expected));
    }
}

/// NC-KEY-020
#[test]
fn a_deletion_is_returned_like_any_record() {
    let mut scene = Scene::with(Keys::Latest);
    scene.put(
        "a",
        [record("ann", "1"), NewRecord::deletion("ann"), record("bob", "2").header("netchan-deleted", "no")],
    );
    assert_eq!(scene.found(history("a", "ann")), Ok(vec![0, 1]));
    assert_eq!(scene.found(newest("a", "ann")), Ok(vec![1]));
    let page = scene.lookup(each_key("a")).unwrap();
    assert_eq!(offsets(&page), [1, 2]);
    assert!(page.records.iter().all(|found| found.record.is_deletion()));
    let reader = scene.link.read("a", Start::Earliest);
    assert_eq!(scene.link.reader(reader).texts(), ["1", "", "2"]);
}

/// NC-KEY-012
#[test]
fn a_lookup_needs_a_channel_with_an_index() {
    let mut scene = Scene::with(Keys::None);
    for (channel, code) in [("a", ErrorCode::NO_INDEX), ("b", ErrorCode::NO_CHANNEL)] {
        for asked in [newest(channel, "ann"), history(channel, "ann"), each_key(channel)] {
            assert_eq!(scene.found(asked), Err(code));
        }
    }
    assert!(!scene.node.store.contains(&name("b")));
}

/// NC-KEY-012, NC-KEY-016
#[test]
fn keys_are_listed_up_to_their_limit() {
    let mut scene = Scene::with(Keys::Indexed);
    scene.put("a", (0..MAX_LISTED_KEYS).map(|number| record(&number.to_string(), "x")));
    let first = scene.lookup(each_key("a")).unwrap();
    scene.put("a", [record("4000", "newer than the first page")]);
    let all = pages(&mut scene, &each_key("a"), first);
    assert!(all.len() > 1 && all.concat().into_iter().eq(0..MAX_LISTED_KEYS as u64));
    scene.put("a", [NewRecord::deletion("one more")]);
    assert_eq!(scene.found(each_key("a")), Err(ErrorCode::DENIED));
    assert_eq!(scene.found(newest("a", "7")), Ok(vec![7]));
}

/// NC-KEY-013
#[test]
fn the_partition_of_the_key_answers() {
    let (mut scene, count) = (Scene::on(TestNode::new()), Partitions::new(4).unwrap());
    scene.create("p", with(Keys::Indexed).partitions(Some(count))).unwrap();
    for key in ["ann", "bob", "carl", "dora", ""] {
        let number = count.of_key(key.as_bytes());
        let (own, other) = (format!("p@{number}"), format!("p@{}", (number + 1) % 4));
        scene.put(&own, [record(key, "x")]);
        let page = scene.lookup(newest("p", key)).unwrap();
        assert_eq!(
            (page.partition, page.position.log, page.records.len()),
            (Some(number), scene.log(&own).id(), 1)
        );
        assert_eq!(scene.lookup(history("p", key)).as_ref(), Ok(&page));
        assert_eq!(scene.lookup(newest(&own, key)), Ok(page));
        assert_eq!(scene.found(newest(&other, key)), Ok(vec![]));
    }
    assert_eq!(scene.found(each_key("p")), Err(ErrorCode::PARTITIONED));
}

/// NC-ADM-031, NC-ADM-040
#[test]
fn a_lookup_needs_the_right_to_read_its_channel() {
    let mut scene = Scene::on(TestNode::new());
    for channel in ["in/a", "out/a"] {
        scene.create(channel, with(Keys::Indexed).partitions(Partitions::new(1).ok())).unwrap();
        scene.put(&format!("{channel}@0"), [record("ann", "secret")]);
    }
    let tokens =
        Tokens::new().grant_on("reader", Permissions::READ, "in/*").grant("writer", Permissions::PUBLISH);
    scene.node.core.set_tokens(tokens).unwrap();
    for (secret, channel, expected) in [
        ("reader", "in/a", Ok(vec![0])),
        ("reader", "in/a@0", Ok(vec![0])),
        ("reader", "out/a", Err(ErrorCode::PERMISSION)),
        ("reader", "out/a@0", Err(ErrorCode::PERMISSION)),
        ("writer", "in/a", Err(ErrorCode::PERMISSION)),
    ] {
        let token = Some(Token::new(secret).unwrap());
        scene.link = Link::of(&scene.node, ConnectionConfig { token, ..peer_config(Side::Dialler) });
        assert_eq!(scene.found(newest(channel, "ann")), expected, "{secret} in {channel}");
    }
}

/// NC-KEY-014
#[test]
fn a_flood_of_lookups_is_answered() {
    let mut scene = Scene::with(Keys::Indexed);
    scene.put("a", [record("ann", "1")]);
    // No time passes, so a limit would allow only its burst of four seconds.
    for _ in 0..10 * MAX_CONTROL_RATE as usize / MAX_STREAMS {
        scene.link.events.clear();
        for _ in 0..MAX_STREAMS {
            scene.link.peer.request(Request::Lookup(newest("a", "ann"))).unwrap();
        }
        scene.link.pump();
        let is_answer =
            |event: &&Event| matches!(event, Event::Reply(_, Reply::Lookup(page)) if offsets(page) == [0]);
        assert_eq!(scene.link.events.iter().filter(is_answer).count(), MAX_STREAMS, "{:?}", scene.link.error);
    }
}

/// NC-KEY-016
#[test]
fn all_pages_show_the_channel_as_it_was_at_the_first() {
    let mut scene = Scene::with(Keys::Indexed);
    scene.put("a", ["ann", "bob", "ann", "ann", "bob", "ann", "ann"].map(half_page));
    let first = scene.lookup(history("a", "ann")).unwrap();
    assert_eq!((first.next, first.position.offset), (Some(Offset(3)), Offset(7)));
    scene.put("a", [record("ann", "later")]);
    scene.truncate(3).unwrap();
    scene.link = Link::new(&scene.node);
    assert_eq!(pages(&mut scene, &history("a", "ann"), first), [&[0, 2][..], &[3, 5], &[6]]);
}

/// NC-KEY-017
#[test]
fn a_first_page_voids_those_that_cannot_be_continued() {
    let changes: [fn(&mut Scene, &mut LookupReply); 4] = [
        |scene, _| assert!(scene.truncate(3).is_ok()),
        |scene, _| {
            scene.ask(Request::Delete(name("a"))).unwrap();
            scene.create("a", with(Keys::Indexed)).unwrap();
            scene.put("a", ["ann"; 5].map(half_page));
        },
        |_, page| page.position.epoch = Epoch(2),
        |_, page| page.position.offset = Offset(6),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut scene = Scene::with(Keys::Indexed);
        scene.put("a", ["ann"; 5].map(half_page));
        let mut first = scene.lookup(history("a", "ann")).unwrap();
        change(&mut scene, &mut first);
        let page = scene.lookup(after(history("a", "ann"), &first)).unwrap();
        assert!(page.is_first, "{number}");
        assert_eq!(Ok(page), scene.lookup(history("a", "ann")), "{number}");
    }
}

/// NC-KEY-018
#[test]
fn a_large_record_has_a_page_of_its_own_and_is_received() {
    let scene = Scene::with(Keys::Indexed);
    let large = Bytes::from(vec![7; 300_000]);
    scene.put("a", [record("ann", "before")]);
    // After a start, the large record is the first of its epoch.
    scene.node.store.close();
    let mut scene = Scene::on(TestNode::on(scene.node.disk.clone(), None, |_| ()));
    scene.put("a", [record("ann", large.clone()), record("ann", "after")]);
    let first = scene.lookup(history("a", "ann")).unwrap();
    let page = scene.lookup(after(history("a", "ann"), &first)).unwrap();
    let found = &page.records[0];
    assert!(!found.is_whole && found.record.payload.is_empty() && found.epoch > first.records[0].epoch);
    assert_eq!(pages(&mut scene, &history("a", "ann"), first), [[0], [1], [2]]);

    let start = Start::Resume(Position { epoch: found.epoch, offset: found.record.offset, ..page.position });
    let filter = Filter::parse("offset == 1").ok();
    let reader = scene.link.read_with(Subscription::new(name("a"), start, 1 << 20, false).filtered(filter));
    assert!(scene.link.reader(reader).got == [(1, large)]);
}
