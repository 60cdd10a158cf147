//! Cursors over a served connection.

use netchan_proto::conn::{ConnectionConfig, Event, Full};
use netchan_proto::limits::{MAX_CHANNEL_CURSORS, MAX_CONTROL_RATE, MAX_CURSORS};
use netchan_proto::wire::{
    CursorCommit, CursorInfo, CursorKey, CursorSet, CursorTake, Cursors, CursorsReply, Done, ErrorFrame,
    Reply, Request, StreamId,
};
use netchan_proto::{CursorName, Epoch, ErrorCode, LogId, Offset, Position, Positions, Roles, Side, Start};
use netchan_store::Log;

use crate::test_node::{Link, TestNode, name, peer_config};

fn key(channel: &str, cursor: &str) -> CursorKey {
    CursorKey { channel: name(channel), cursor: CursorName::new(cursor).unwrap() }
}

fn at(log: &Log, offset: u64) -> Positions {
    let offset = Offset(offset);
    Position { log: log.id(), epoch: log.epoch_before(offset), offset }.into()
}

fn offset(info: &CursorInfo) -> Option<u64> {
    info.position.only().map(|position| position.offset.0)
}

/// The reply or the error on a stream.
fn reply(link: &mut Link, asked: Result<StreamId, Full>) -> Result<Event, ErrorFrame> {
    let id = asked.unwrap();
    link.pump();
    if let Some(error) = link.stream_error(id) {
        return Err(error);
    }
    let is_for = |event: &&Event| match event {
        Event::Reply(stream, Reply::Cursor(_))
        | Event::Reply(stream, Reply::Cursors(_))
        | Event::Reply(stream, Reply::Done(_)) => *stream == id,
        _ => false,
    };
    Ok(link.events.iter().find(is_for).unwrap().clone())
}

fn cursor(replied: Result<Event, ErrorFrame>) -> Result<CursorInfo, (ErrorCode, Option<u64>)> {
    match replied {
        Ok(Event::Reply(_, Reply::Cursor(info))) => Ok(info),
        Ok(other) => panic!("{other:?}"),
        Err(error) => Err((error.code, error.at.map(|at| at.0))),
    }
}

type Answered = Result<CursorInfo, (ErrorCode, Option<u64>)>;

fn take(link: &mut Link, key: &CursorKey, start: Start, make: bool, mine: u64) -> Answered {
    let asked = link.peer.request(Request::CursorTake(CursorTake {
        key: key.clone(),
        start,
        make,
        wait: false,
        mine,
    }));
    cursor(reply(link, asked))
}

/// Takes a cursor that may precede its channel.
fn take_early(link: &mut Link, key: &CursorKey) -> Answered {
    let key = key.clone();
    let take = CursorTake { key, start: Start::Latest, make: true, wait: true, mine: 0 };
    let asked = link.peer.request(Request::CursorTake(take.clone()));
    cursor(reply(link, asked))
}

fn commit(link: &mut Link, key: &CursorKey, generation: u64, position: Positions) -> Answered {
    let asked =
        link.peer.request(Request::CursorCommit(CursorCommit { key: key.clone(), generation, position }));
    cursor(reply(link, asked))
}

fn set(link: &mut Link, key: &CursorKey, start: Start, make: bool) -> Answered {
    let asked = link.peer.request(Request::CursorSet(CursorSet { key: key.clone(), start, make }));
    cursor(reply(link, asked))
}

fn delete(link: &mut Link, key: &CursorKey) -> Result<(), ErrorCode> {
    let asked = link.peer.request(Request::CursorDelete(key.clone()));
    match reply(link, asked) {
        Ok(Event::Reply(_, Reply::Done(Done { final_offset: None }))) => Ok(()),
        Ok(other) => panic!("{other:?}"),
        Err(error) => Err(error.code),
    }
}

fn page(link: &mut Link, asked: Cursors) -> CursorsReply {
    let asked = link.peer.request(Request::Cursors(asked.clone()));
    match reply(link, asked) {
        Ok(Event::Reply(_, Reply::Cursors(reply))) => reply,
        other => panic!("{other:?}"),
    }
}

fn refused(code: ErrorCode) -> Answered {
    Err((code, None))
}

/// NC-CUR-007, NC-CUR-010, NC-CUR-011, NC-CUR-012, NC-CUR-022
#[test]
fn a_cursor_is_created_once_at_the_requested_start() {
    let node = TestNode::new();
    let log = node.log("a");
    node.fill(&log, 10, false);
    let mut link = Link::new(&node);
    let key = key("a", "c");
    assert_eq!(take(&mut link, &key, Start::Latest, false, 0), refused(ErrorCode::NO_CURSOR));
    assert_eq!(commit(&mut link, &key, u64::MAX, at(&log, 1)), refused(ErrorCode::NO_CURSOR));
    assert_eq!(set(&mut link, &key, Start::Latest, false), refused(ErrorCode::NO_CURSOR));
    assert_eq!(delete(&mut link, &key), Err(ErrorCode::NO_CURSOR));
    // A cursor that does not exist cannot have a previous owner, and is not created without the flag.
    assert_eq!(take(&mut link, &key, Start::Latest, true, 5), refused(ErrorCode::NO_CURSOR));
    let beyond = take(&mut link, &key, Start::Offset(Offset(11)), true, 0);
    assert_eq!(beyond.unwrap_err().0, ErrorCode::OFFSET_BEYOND_END);

    let made = take(&mut link, &key, Start::Last(3), true, 0).unwrap();
    assert_eq!((offset(&made), made.taken), (Some(7), made.generation));
    let again = take(&mut link, &key, Start::Offset(Offset(99)), true, 0).unwrap();
    assert_eq!(offset(&again), Some(7), "a cursor that is there stays where it is");
    let generation = made.generation;
    assert_eq!(take(&mut link, &key, Start::Latest, true, generation), refused(ErrorCode::CURSOR_TAKEN));
    assert!(take(&mut link, &key, Start::Latest, false, again.generation).is_ok());
    assert_eq!(delete(&mut link, &key), Ok(()));
    assert_eq!(offset(&set(&mut link, &key, Start::Earliest, true).unwrap()), Some(0));

    // A cursor that precedes its channel begins with the first record.
    let early = self::key("later", "c");
    assert_eq!(take(&mut link, &early, Start::Latest, true, 0), refused(ErrorCode::NO_CHANNEL));
    let made = take_early(&mut link, &early).unwrap();
    assert_eq!(offset(&made), None);
    let nothing = at(&log, 0);
    assert_eq!(commit(&mut link, &early, made.generation, nothing), refused(ErrorCode::NO_CHANNEL));
    assert_eq!(set(&mut link, &early, Start::Latest, false), refused(ErrorCode::NO_CHANNEL));
    let log = node.log("later");
    node.fill(&log, 3, false);
    let moved = commit(&mut link, &early, made.generation, at(&log, 2)).unwrap();
    assert_eq!(offset(&moved), Some(2));
}

/// NC-CUR-014, NC-CUR-015, NC-CUR-016, NC-CUR-017, NC-CUR-018, NC-CUR-021
#[test]
fn a_refused_commit_reports_the_code_and_the_offset() {
    let node = TestNode::new();
    let log = node.log("a");
    node.fill(&log, 10, false);
    let (mut link, mut other) = (Link::new(&node), Link::new(&node));
    let key = key("a", "c");
    let generation = take(&mut link, &key, Start::Offset(Offset(4)), true, 0).unwrap().generation;
    let mut commit = |position| commit(&mut link, &key, generation, position);
    assert_eq!(offset(&commit(at(&log, 6)).unwrap()), Some(6));
    assert_eq!(offset(&commit(at(&log, 6)).unwrap()), Some(6));
    assert_eq!(commit(at(&log, 5)), Err((ErrorCode::CURSOR_BACK, Some(6))));
    assert_eq!(commit(at(&log, 11)), Err((ErrorCode::OFFSET_BEYOND_END, Some(10))));
    let here = at(&log, 7).only().unwrap();
    let elsewhere = Position { log: LogId([9; 16]), ..here };
    assert_eq!(commit(elsewhere.into()), refused(ErrorCode::OTHER_LOG));
    assert_eq!(commit(Position { epoch: Epoch(77), ..here }.into()), refused(ErrorCode::OTHER_LOG));
    assert_eq!(commit(Positions::new([here, elsewhere]).unwrap()), refused(ErrorCode::OTHER_LOG));

    // Reading does not move the cursor.
    let reading = other.read("a", Start::Earliest);
    assert_eq!(other.reader(reading).got.len(), 10);
    assert_eq!(offset(&commit(at(&log, 6)).unwrap()), Some(6));

    let moved = set(&mut other, &key, Start::Earliest, false).unwrap();
    assert_eq!((offset(&moved), moved.taken), (Some(0), generation));
    assert_eq!(commit(at(&log, 8)), refused(ErrorCode::CURSOR_MOVED));
    let past = Position { offset: Offset(12), ..here };
    assert_eq!(
        set(&mut other, &key, Start::Resume(past), false),
        Err((ErrorCode::OFFSET_BEYOND_END, Some(10)))
    );
    assert!(take(&mut other, &key, Start::Latest, false, 0).is_ok());
    assert_eq!(commit(at(&log, 8)), refused(ErrorCode::CURSOR_TAKEN));
}

/// NC-CUR-004
#[test]
fn a_cursor_outlives_its_channel_and_rejects_the_next_one() {
    let node = TestNode::new();
    let log = node.log("a");
    node.fill(&log, 10, false);
    let mut link = Link::new(&node);
    let key = key("a", "c");
    take(&mut link, &key, Start::Offset(Offset(4)), true, 0).unwrap();
    node.core.delete(&name("a")).unwrap();
    let log = node.log("a");
    node.fill(&log, 10, false);
    let taken = take(&mut link, &key, Start::Earliest, true, 0).unwrap();
    assert_eq!(offset(&taken), Some(4));
    let reading = link.read("a", Start::Resume(taken.position.only().unwrap()));
    assert_eq!(link.reader(reading).error.as_ref().unwrap().code, ErrorCode::OTHER_LOG);
    let generation = taken.generation;
    assert_eq!(commit(&mut link, &key, generation, at(&log, 5)), refused(ErrorCode::OTHER_LOG));
    set(&mut link, &key, Start::Earliest, false).unwrap();
    let generation = take(&mut link, &key, Start::Earliest, false, generation).unwrap().generation;
    assert!(commit(&mut link, &key, generation, at(&log, 5)).is_ok());
}

/// NC-CUR-009
#[test]
fn peers_without_the_receiver_role_cannot_take_cursors() {
    let node = TestNode::new();
    let log = node.log("a");
    node.fill(&log, 10, false);
    let config = ConnectionConfig { roles: Roles::PUBLISHES, ..peer_config(Side::Dialler) };
    let mut link = Link::of(&node, config);
    let key = key("a", "c");
    assert_eq!(take(&mut link, &key, Start::Latest, true, 0), refused(ErrorCode::DENIED));
    assert_eq!(commit(&mut link, &key, 1, at(&log, 1)), refused(ErrorCode::DENIED));
    let mut link = Link::of(&node, ConnectionConfig { roles: Roles(0), ..peer_config(Side::Dialler) });
    assert!(set(&mut link, &key, Start::Latest, true).is_ok());
    assert_eq!(page(&mut link, Cursors::default()).cursors.len(), 1);
    assert_eq!(delete(&mut link, &key), Ok(()));
}

/// NC-CUR-008, NC-CUR-033
#[test]
fn cursors_are_listed_in_pages_and_limited_in_number() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let count = MAX_CURSORS * 2 + 5;
    for cursor in 0..count {
        take_early(&mut link, &key("a", &format!("{cursor:03}"))).unwrap();
    }
    take_early(&mut link, &key("b", "x")).unwrap();
    let (mut asked, mut sizes, mut found) = (Cursors::default(), Vec::new(), Vec::new());
    loop {
        let page = page(&mut link, asked.clone());
        sizes.push(page.cursors.len());
        found.extend(page.cursors.into_iter().map(|info| info.key));
        if !page.more {
            break;
        }
        asked.after = found.last().cloned();
    }
    assert_eq!(sizes, [MAX_CURSORS, MAX_CURSORS, 6]);
    let mut all: Vec<_> = (0..count).map(|cursor| key("a", &format!("{cursor:03}"))).collect();
    let last_of_a = all.last().cloned();
    all.push(key("b", "x"));
    assert_eq!(found, all);
    let of_a = page(&mut link, Cursors { channel: Some(name("a")), after: last_of_a });
    assert_eq!(of_a, CursorsReply::default());

    for cursor in count..MAX_CHANNEL_CURSORS {
        // Not over the wire, where the rate of requests is limited.
        let key = key("a", &format!("{cursor:04}"));
        node.store.cursors().take(&key, None, Some(&Positions::default()), node.core.clock()).unwrap();
    }
    let one_more = take_early(&mut link, &key("a", "more"));
    assert_eq!(one_more, refused(ErrorCode::TOO_MANY_CURSORS));
    assert!(take_early(&mut link, &key("b", "more")).is_ok());
}

/// NC-FRM-028, NC-CUR-025
#[test]
#[ignore = "slow"]
fn more_cursors_than_a_burst_of_pages_are_listed_and_make_no_receiver_skip_records() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    take_early(&mut link, &key("z", "mine")).unwrap();
    let value = node.store.state().get(b"cursor/z\0mine").unwrap();
    let channels = 5 * MAX_CONTROL_RATE as usize * MAX_CURSORS / 1000;
    for channel in 0..channels {
        node.log(&format!("c{channel}"));
        let keys: Vec<_> = (0..1000).map(|cursor| format!("cursor/c{channel}\0n{cursor}")).collect();
        node.store.state().put_all(keys.iter().map(|key| (key.as_bytes(), Some(&value[..])))).unwrap();
    }
    let (mut after, mut count) = (None, 0);
    while after != Some(key("z", "mine")) {
        link.events.clear();
        let mut cursors = page(&mut link, Cursors { channel: None, after }).cursors;
        count += cursors.len();
        after = Some(cursors.pop().unwrap().key);
    }
    assert_eq!(count, channels * 1000 + 1);

    node.fill(&node.log("younger"), 1, false);
    let alone = take(&mut link, &key("younger", "n0"), Start::Latest, true, 0).unwrap();
    assert_eq!(offset(&alone), Some(1));
    link.peer
        .watch(&netchan_proto::wire::Watch { pattern: netchan_proto::Pattern::new("y*").unwrap() })
        .unwrap();
    let mut start =
        |cursor| offset(&take(&mut link, &key("younger", cursor), Start::Latest, true, 0).unwrap());
    assert_eq!((start("mine"), start("new")), (Some(0), Some(1)));
}

/// NC-CUR-006: replies come after the disk has the change.
#[test]
fn acknowledged_commits_survive_a_power_cut_in_every_mode() {
    for durability in [netchan_proto::Durability::Sync, netchan_proto::Durability::Os] {
        let node = TestNode::new();
        let log = node.log_with("a", crate::test_node::options(durability));
        node.fill(&log, 10, false);
        let mut link = Link::new(&node);
        let key = key("a", "c");
        let taken = take(&mut link, &key, Start::Earliest, true, 0).unwrap();
        commit(&mut link, &key, taken.generation, at(&log, 6)).unwrap();
        let disk = node.disk.fork(1);
        disk.crash();
        let after = TestNode::on(disk, None, |_| ());
        let info = after.store.cursors().get(&key).unwrap();
        assert_eq!((offset(&info), info.generation), (Some(6), taken.generation), "{durability}");
    }
}
