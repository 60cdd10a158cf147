//! Receivers by pattern with a cursor in each channel, with a served node, over a wire that can be cut.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use netchan_node::{
    ConnectingMachine, DisconnectReason, Error, ErrorKind, Machine, Next, PatternCore, PatternOptions,
};
use netchan_proto::conn::Connection;
use netchan_proto::limits::{MAX_SLOTS, SLOT_TIME};
use netchan_proto::wire::CursorKey;
use netchan_proto::{CursorName, Instant, Offset, Pattern, Position, Side, Start, Timestamp};

use crate::scripted_node::client_node;
use crate::served_node::ServedNode;
use crate::test_node::{TestNode, append, name};
use crate::wire::{ClientEnd, Got, NodeEnd, Wire};

fn options(start: Start) -> PatternOptions {
    PatternOptions {
        start,
        cursor: Some(CursorName::new("worker").unwrap()),
        ..PatternOptions::new(Pattern::new("logs/**").unwrap())
    }
}

/// A receiver that takes only so many records, and its wire.
struct Client {
    core: PatternCore,
    wants: usize,
    outcome: Option<Option<Result<(), Error>>>,
}

/// What each channel gave, as the first offset and the number of records.
type Found = BTreeMap<String, (u64, u64)>;

struct Run {
    client: Client,
    wire: Wire,
    served: ServedNode,
}

impl Run {
    fn new(node: &Arc<TestNode>, options: PatternOptions) -> Run {
        let core = PatternCore::new(&client_node(), options);
        let client = Client { core, wants: 0, outcome: None };
        Run { client, wire: Wire::new(), served: ServedNode::new(Arc::clone(node)) }
    }

    fn got(&mut self, count: usize) -> Vec<Got> {
        self.client.wants = count;
        self.wire.run(&mut self.client, &mut self.served)
    }

    /// Receives at most so many records. They must be in order.
    fn take(&mut self, count: usize) -> Found {
        let mut found = Found::new();
        for got in self.got(count) {
            match got {
                Got::Record(offset, text) => {
                    let (channel, payload) = text.split_once(": ").unwrap();
                    assert_eq!(payload, offset.to_string());
                    let (first, count) = found.entry(channel.to_owned()).or_insert((offset, 0));
                    assert_eq!(offset, *first + *count, "{channel}");
                    *count += 1;
                }
                Got::Over => {}
                Got::Error(error) => panic!("{error:?}"),
            }
        }
        found
    }

    fn outcome(&mut self) -> Result<(), Error> {
        self.client.wants = 0;
        self.client.outcome = Some(None);
        self.wire.run(&mut self.client, &mut self.served);
        self.client.outcome.take().flatten().expect("an outcome")
    }

    fn commit_received(&mut self) -> Result<(), Error> {
        let positions = self.client.core.positions();
        self.client.core.commit(&positions, self.wire.now);
        self.outcome()
    }

    fn commit(&mut self, channel: &str, position: Position) -> Result<(), Error> {
        self.client.core.commit(&[(name(channel), position)].into_iter().collect(), self.wire.now);
        self.outcome()
    }

    fn position(&self, channel: &str) -> Position {
        self.client.core.position(&name(channel)).unwrap()
    }

    fn next_turn(&mut self) {
        self.wire.now = self.wire.now.plus(SLOT_TIME);
        self.client.core.handle_timeout(self.wire.now);
    }
}

impl ClientEnd for Client {
    fn turn(&mut self, now: Instant, got: &mut Vec<Got>) -> bool {
        if let Some(outcome @ None) = &mut self.outcome {
            self.core.work(now, Waker::noop());
            *outcome = self.core.take_outcome();
            return outcome.is_some();
        }
        if self.wants == 0 {
            self.core.work(now, Waker::noop());
            return false;
        }
        match self.core.next(now) {
            Next::Record(received) => {
                self.wants -= 1;
                let text = String::from_utf8(received.record.payload.to_vec()).unwrap();
                got.push(Got::Record(received.record.offset.0, format!("{}: {text}", received.channel)));
            }
            Next::Error(error) => got.push(Got::Error(error.kind())),
            Next::Over => {
                self.wants = 0;
                got.push(Got::Over);
            }
            Next::Idle => return false,
        }
        true
    }
}

impl Machine for Client {
    fn connection(&mut self) -> Option<&mut Connection> {
        self.core.connection()
    }
    fn work(&mut self, now: Instant, waker: &Waker) {
        self.core.work(now, waker);
    }
    fn deadline(&self) -> Option<Instant> {
        self.core.deadline()
    }
    fn handle_timeout(&mut self, now: Instant) {
        self.core.handle_timeout(now);
    }
    fn disconnected(&mut self, why: DisconnectReason, now: Instant) {
        self.core.disconnected(why, now);
    }
    fn is_over(&self) -> bool {
        self.core.is_over()
    }
}

impl ConnectingMachine for Client {
    fn wants_connect(&self, now: Instant) -> bool {
        self.core.wants_connect(now)
    }
    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        self.core.connected(side, trusted, now);
    }
}

fn fill(node: &TestNode, channel: &str, count: u64) {
    let log = node.log(channel);
    let from = log.visible().0;
    for offset in from..from + count {
        append(&log, offset.to_string());
    }
    node.commit();
}

fn filled(channels: &[(&str, u64)]) -> Arc<TestNode> {
    let node = Arc::new(TestNode::new());
    channels.iter().for_each(|(channel, count)| fill(&node, channel, *count));
    node
}

fn key(channel: &str) -> CursorKey {
    CursorKey { channel: name(channel), cursor: CursorName::new("worker").unwrap() }
}

/// The offset of the channel's cursor.
fn stands(node: &TestNode, channel: &str) -> Option<u64> {
    Some(node.store.cursors().get(&key(channel))?.position.only()?.offset.0)
}

/// Moves the cursor, as another program would.
fn set(node: &TestNode, channel: &str, offset: u64) {
    let cursors = node.store.cursors();
    let position = cursors.resolve(&node.log(channel), &Start::Offset(Offset(offset))).unwrap();
    cursors.set(&key(channel), &position, false, Timestamp(0)).unwrap();
}

fn found(channels: &[(&str, u64, u64)]) -> Found {
    channels.iter().map(|(channel, first, count)| ((*channel).to_owned(), (*first, *count))).collect()
}

/// NC-PAT-027, NC-PAT-028
#[test]
fn each_channel_continues_from_its_own_committed_position() {
    let node = filled(&[("logs/a", 5), ("logs/b", 3), ("other", 1)]);
    let mut first = Run::new(&node, options(Start::Earliest));
    assert_eq!(first.take(20), found(&[("logs/a", 0, 5), ("logs/b", 0, 3)]));
    let position = first.position("logs/b");
    first.commit("logs/b", position).unwrap();
    assert_eq!((stands(&node, "logs/a"), stands(&node, "logs/b")), (Some(0), Some(3)));
    drop(first);

    // It was created since the cursors were used, so that all its records are new.
    fill(&node, "logs/c", 2);
    let mut second = Run::new(&node, options(Start::Latest));
    assert_eq!(second.take(20), found(&[("logs/a", 0, 5), ("logs/c", 0, 2)]));
    fill(&node, "logs/d", 2);
    assert_eq!(second.take(20), found(&[("logs/d", 0, 2)]), "it joins in");
    second.commit_received().unwrap();
    assert_eq!(
        ["logs/a", "logs/b", "logs/c", "logs/d"].map(|name| stands(&node, name).unwrap()),
        [5, 3, 2, 2]
    );
    drop(second);
    assert_eq!(Run::new(&node, options(Start::Earliest)).take(20), Found::new());
}

#[test]
fn the_start_applies_if_no_channel_has_the_cursor() {
    let node = filled(&[("logs/a", 5), ("logs/b", 3), ("other", 1)]);
    let mut single = options(Start::Earliest);
    single.pattern = Pattern::new("other").unwrap();
    Run::new(&node, single).take(1);
    // More cursors than a page has, of other names.
    for number in 0..60 {
        let key = CursorKey { cursor: CursorName::new(&number.to_string()).unwrap(), ..key("logs/a") };
        node.store.cursors().take(&key, None, Some(&node_start(&node)), Timestamp(0)).unwrap();
    }
    let mut first = Run::new(&node, options(Start::Last(1)));
    assert_eq!(first.take(20), found(&[("logs/a", 4, 1), ("logs/b", 2, 1)]));
}

fn node_start(node: &TestNode) -> netchan_proto::Positions {
    node.store.cursors().resolve(&node.log("logs/a"), &Start::Earliest).unwrap()
}

/// NC-PAT-030
#[test]
fn a_receiver_that_takes_one_cursor_ends_the_receiver_of_the_pattern() {
    let node = filled(&[("logs/a", 5), ("logs/b", 3)]);
    let mut first = Run::new(&node, options(Start::Earliest));
    first.take(8);
    let mut single = options(Start::Earliest);
    single.pattern = Pattern::new("logs/b").unwrap();
    let mut second = Run::new(&node, single);
    assert_eq!(second.take(1), found(&[("logs/b", 0, 1)]));
    let error = first.commit_received().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::CursorTaken);
    assert!(error.to_string().contains("logs/b"), "{error}");
    fill(&node, "logs/a", 1);
    assert_eq!(first.got(9), [Got::Error(ErrorKind::CursorTaken), Got::Over]);
    second.commit_received().unwrap();
    assert_eq!(stands(&node, "logs/b"), Some(1));

    // Without new records, each commit checks one cursor.
    let mut third = Run::new(&node, options(Start::Earliest));
    third.take(20);
    third.commit_received().unwrap();
    node.store.cursors().take(&key("logs/a"), None, None, Timestamp(0)).unwrap();
    let outcomes = [third.commit_received(), third.commit_received()];
    assert!(outcomes.iter().any(Result::is_err), "{outcomes:?}");
}

#[test]
fn a_channel_whose_cursor_is_moved_continues_there() {
    for follow in [true, false] {
        let node = filled(&[("logs/a", 5), ("logs/b", 3)]);
        let mut run = Run::new(&node, PatternOptions { follow, ..options(Start::Earliest) });
        run.take(20);
        let old = run.position("logs/a");
        set(&node, "logs/a", 2);
        assert_eq!(run.commit_received().unwrap_err().kind(), ErrorKind::CursorMoved, "follow: {follow}");
        assert_eq!((stands(&node, "logs/a"), stands(&node, "logs/b")), (Some(2), Some(3)), "the other moves");
        assert_eq!(run.take(20), found(&[("logs/a", 2, 3)]), "follow: {follow}");
        run.commit("logs/a", old).unwrap();
        assert_eq!(stands(&node, "logs/a"), Some(5));
    }
}

/// NC-PAT-029
#[test]
fn the_cursor_of_a_channel_that_was_created_again_moves_to_its_first_record() {
    let node = filled(&[("logs/a", 5), ("logs/b", 3)]);
    let mut first = Run::new(&node, options(Start::Earliest));
    first.take(20);
    first.commit_received().unwrap();
    node.core.delete(&name("logs/a")).unwrap();
    assert_eq!(first.take(20), Found::new());
    first.commit_received().unwrap();
    fill(&node, "logs/a", 2);
    assert_eq!(first.take(20), found(&[("logs/a", 0, 2)]), "while it is received");
    first.commit_received().unwrap();
    drop(first);
    node.core.delete(&name("logs/a")).unwrap();
    fill(&node, "logs/a", 4);
    let mut second = Run::new(&node, options(Start::Latest));
    assert_eq!(second.take(20), found(&[("logs/a", 0, 4)]), "while it is not");
    second.commit_received().unwrap();
    assert_eq!(stands(&node, "logs/a"), Some(4));
}

/// NC-PAT-031
#[test]
#[ignore = "slow"]
fn many_channels_are_committed_with_a_slot_or_without() {
    commit_many_channels(false);
    commit_many_channels(true);
}

fn commit_many_channels(is_old: bool) {
    let names: Vec<String> = (0..3 * MAX_SLOTS).map(|number| format!("logs/{number:03}")).collect();
    let node = Arc::new(TestNode::new());
    names.iter().for_each(|name| fill(&node, name, 2));
    let mut run = Run::new(&node, options(Start::Earliest));
    run.served.is_old = is_old;
    let mut received = 0;
    for _ in 0..12 {
        received += run.take(usize::MAX).values().map(|(_, count)| count).sum::<u64>();
        run.next_turn();
    }
    assert_eq!(received, 2 * names.len() as u64);
    run.commit_received().unwrap();
    assert!(names.iter().all(|name| stands(&node, name) == Some(2)));

    // One that has no slot at the moment may have more to read when its cursor is moved.
    names.iter().for_each(|name| set(&node, name, 1));
    for name in &names {
        let position = run.position(name);
        assert_eq!(run.commit(name, position).unwrap_err().kind(), ErrorKind::CursorMoved, "{name}");
    }
    let mut received = 0;
    for _ in 0..12 {
        received += run.take(usize::MAX).values().map(|(_, count)| count).sum::<u64>();
        run.next_turn();
    }
    assert_eq!(received, names.len() as u64);
    run.commit_received().unwrap();
    assert!(names.iter().all(|name| stands(&node, name) == Some(2)));
}

#[test]
#[ignore = "slow"]
fn positions_are_committed_in_channels_that_were_not_read_yet() {
    let names: Vec<String> = (0..3 * MAX_SLOTS).map(|number| format!("logs/{number:03}")).collect();
    for follow in [true, false] {
        let node = Arc::new(TestNode::new());
        names.iter().for_each(|name| fill(&node, name, 3));
        let mut run = Run::new(&node, PatternOptions { follow, ..options(Start::Earliest) });
        // Also before there is a connection.
        for offset in [1, 2] {
            let position = |channel: &String| {
                let (log, epoch) = (node.log(channel).id(), node.log(channel).info().epoch);
                (name(channel), Position { log, epoch, offset: Offset(offset) })
            };
            run.client.core.commit(&names.iter().map(position).collect(), run.wire.now);
            run.outcome().unwrap();
            let stand: Vec<_> = names.iter().filter_map(|name| stands(&node, name)).collect();
            assert_eq!(stand, vec![offset; names.len()], "follow: {follow}");
        }
    }
}

#[test]
fn positions_from_before_a_seek_are_committed() {
    let node = filled(&[("logs/a", 5), ("logs/b", 3)]);
    let mut run = Run::new(&node, options(Start::Earliest));
    run.take(20);
    let positions = run.client.core.positions();
    run.client.core.seek(Start::Last(1), run.wire.now);
    run.client.core.commit(&positions, run.wire.now);
    run.outcome().unwrap();
    assert_eq!((stands(&node, "logs/a"), stands(&node, "logs/b")), (Some(5), Some(3)));
    assert_eq!(run.take(20), found(&[("logs/a", 4, 1), ("logs/b", 2, 1)]));
}

#[test]
fn records_that_wait_to_be_merged_are_not_committed() {
    let node = filled(&[("logs/a", 5), ("logs/b", 5)]);
    let merge = Some(Duration::ZERO);
    let mut first = Run::new(&node, PatternOptions { merge, ..options(Start::Earliest) });
    assert_eq!(first.take(3), found(&[("logs/a", 0, 3)]));
    first.commit_received().unwrap();
    assert_eq!((stands(&node, "logs/a"), stands(&node, "logs/b")), (Some(3), Some(0)));
}

#[test]
fn a_seek_is_independent_of_the_cursors() {
    let node = filled(&[("logs/a", 5), ("logs/b", 3)]);
    let mut run = Run::new(&node, options(Start::Earliest));
    run.take(20);
    run.commit_received().unwrap();
    run.client.core.seek(Start::Last(2), run.wire.now);
    assert_eq!(run.take(20), found(&[("logs/a", 3, 2), ("logs/b", 1, 2)]));
    fill(&node, "logs/a", 1);
    assert_eq!(run.take(20), found(&[("logs/a", 5, 1)]));
    run.commit_received().unwrap();
    assert_eq!((stands(&node, "logs/a"), stands(&node, "logs/b")), (Some(6), Some(3)));
}

#[test]
fn committed_cursors_are_exact_after_a_cut_anywhere() {
    let play = |wire: Wire| {
        let node = filled(&[("logs/a", 4), ("logs/b", 3)]);
        let mut run =
            Run { wire, ..Run::new(&node, PatternOptions { follow: false, ..options(Start::Earliest) }) };
        let first = run.take(5);
        run.commit_received().unwrap();
        let rest = run.take(20);
        run.commit_received().unwrap();
        assert_eq!((stands(&node, "logs/a"), stands(&node, "logs/b")), (Some(4), Some(3)));
        let count = |found: &Found, name: &str| found.get(name).map_or(0, |(_, count)| *count);
        for (name, all) in [("logs/a", 4), ("logs/b", 3)] {
            assert_eq!(count(&first, name) + count(&rest, name), all, "{first:?} {rest:?}");
            let from = rest.get(name).map_or(all, |(from, _)| *from);
            assert_eq!(from, count(&first, name), "{first:?} {rest:?}");
        }
        run.wire
    };
    let whole = play(Wire::new());
    for (to_client, bytes) in [(true, whole.passed_to_client), (false, whole.passed_to_peer)] {
        for cut in (1..bytes).step_by(5) {
            let mut wire = Wire { abrupt: cut % 2 == 0, step: 1 + cut % 97, ..Wire::new() };
            *(if to_client { &mut wire.to_client } else { &mut wire.to_peer }) = cut;
            play(wire);
        }
    }
}

#[test]
fn without_follow_nothing_new_is_the_end() {
    let node = filled(&[("logs/a", 5), ("logs/b", 3)]);
    let once = || PatternOptions { follow: false, ..options(Start::Earliest) };
    let mut first = Run::new(&node, once());
    assert_eq!(first.take(20).len(), 2);
    first.commit_received().unwrap();
    for step in [1, 50, usize::MAX] {
        let mut next = Run { wire: Wire { step, ..Wire::new() }, ..Run::new(&node, once()) };
        assert_eq!(next.got(9), [Got::Over], "{step} bytes at a time");
    }
}

/// A restart of the node loses neither cursors nor what was received.
#[test]
fn cursors_are_committed_after_a_reconnect() {
    let node = filled(&[("logs/a", 5), ("logs/b", 3)]);
    let mut run = Run::new(&node, options(Start::Earliest));
    run.take(20);
    run.served.disconnect();
    run.commit_received().unwrap();
    assert_eq!((stands(&node, "logs/a"), stands(&node, "logs/b")), (Some(5), Some(3)));
}
