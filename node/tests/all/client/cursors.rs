//! Receivers with a cursor, with a served node, over a wire that can be cut anywhere.

use std::sync::Arc;
use std::task::Waker;

use netchan_node::{
    ConnectingMachine, DisconnectReason, Error, ErrorKind, Machine, Next, PendingRequest, ReceiverCore,
    ReceiverOptions,
};
use netchan_proto::conn::Connection;
use netchan_proto::wire::{CursorKey, CursorSet, Reply, Request};
use netchan_proto::{CursorName, Instant, Offset, Positions, Side, Start};

use crate::scripted_node::client_node;
use crate::served_node::ServedNode;
use crate::test_node::{TestNode, append, name};
use crate::wire::{ClientEnd, Got, NodeEnd, Wire};

fn cursor() -> CursorName {
    CursorName::new("worker").unwrap()
}

fn key() -> CursorKey {
    CursorKey { channel: name("my_log"), cursor: cursor() }
}

fn filled(count: u64, seal: bool) -> Arc<TestNode> {
    let node = TestNode::new();
    let log = node.log("my_log");
    node.fill(&log, count, true);
    if seal {
        log.seal().unwrap();
    }
    Arc::new(node)
}

/// A receiver with a cursor, driven until it has so many records or has committed.
struct CursorReceiver {
    core: ReceiverCore,
    /// Records that it may still take.
    wants: usize,
    commits: bool,
    outcome: Option<Result<(), Error>>,
}

impl CursorReceiver {
    fn cursor(start: Start) -> CursorReceiver {
        let options = ReceiverOptions {
            start,
            follow: false,
            cursor: Some(cursor()),
            ..ReceiverOptions::new(name("my_log"))
        };
        CursorReceiver {
            core: ReceiverCore::new(&client_node(), options),
            wants: 0,
            commits: false,
            outcome: None,
        }
    }

    fn take(&mut self, wire: &mut Wire, served: &mut ServedNode, count: usize) -> Vec<Got> {
        self.wants = count;
        wire.run(self, served)
    }

    fn commit(
        &mut self,
        wire: &mut Wire,
        served: &mut ServedNode,
        to: impl Into<Positions>,
    ) -> Result<(), Error> {
        self.core.commit(to.into());
        (self.commits, self.outcome) = (true, None);
        wire.run(self, served);
        self.commits = false;
        self.outcome.take().expect("an outcome")
    }

    fn commit_all(&mut self, wire: &mut Wire, served: &mut ServedNode) -> Result<(), Error> {
        let position = self.core.position().expect("it has begun");
        self.commit(wire, served, position)
    }
}

impl ClientEnd for CursorReceiver {
    fn turn(&mut self, now: Instant, got: &mut Vec<Got>) -> bool {
        if self.commits && self.outcome.is_none() {
            self.core.work(now, Waker::noop());
            self.outcome = self.core.take_outcome();
            return self.outcome.is_some();
        }
        if self.wants == 0 {
            self.core.work(now, Waker::noop());
            return false;
        }
        match self.core.next(now) {
            Next::Record(record) => {
                self.wants -= 1;
                got.push(Got::Record(record.offset.0, String::from_utf8(record.payload.to_vec()).unwrap()));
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

impl Machine for CursorReceiver {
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

impl ConnectingMachine for CursorReceiver {
    fn wants_connect(&self, now: Instant) -> bool {
        self.core.wants_connect(now)
    }
    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        self.core.connected(side, trusted, now);
    }
}

fn records(range: std::ops::Range<u64>) -> Vec<Got> {
    range.map(|offset| Got::Record(offset, offset.to_string())).collect()
}

fn stands(node: &TestNode) -> Option<u64> {
    Some(node.store.cursors().get(&key())?.position.only()?.offset.0)
}

fn set(served: &mut ServedNode, start: Start) {
    let request = Request::CursorSet(CursorSet { key: key(), start, make: false });
    assert!(matches!(replies(served, request).as_deref(), Ok([Reply::Cursor(_)])));
}

fn replies(served: &mut ServedNode, request: Request) -> Result<Vec<Reply>, Error> {
    struct Client(PendingRequest);
    impl ClientEnd for Client {
        fn turn(&mut self, now: Instant, _: &mut Vec<Got>) -> bool {
            self.0.work(now, Waker::noop());
            false
        }
    }
    impl Machine for Client {
        fn connection(&mut self) -> Option<&mut Connection> {
            self.0.connection()
        }
        fn work(&mut self, now: Instant, waker: &Waker) {
            self.0.work(now, waker);
        }
        fn deadline(&self) -> Option<Instant> {
            self.0.deadline()
        }
        fn handle_timeout(&mut self, now: Instant) {
            self.0.handle_timeout(now);
        }
        fn disconnected(&mut self, why: DisconnectReason, now: Instant) {
            self.0.disconnected(why, now);
        }
        fn is_over(&self) -> bool {
            self.0.is_over()
        }
    }
    impl ConnectingMachine for Client {
        fn wants_connect(&self, now: Instant) -> bool {
            self.0.wants_connect(now)
        }
        fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
            self.0.connected(side, trusted, now);
        }
    }
    let mut client = Client(PendingRequest::new(&client_node(), request, "there"));
    Wire::new().run(&mut client, served);
    client.0.take_replies().expect("a reply")
}

/// NC-CUR-013: uncommitted records come again, committed ones do not.
#[test]
fn the_next_receiver_continues_from_the_committed_position() {
    let node = filled(10, true);
    let served = || ServedNode::new(Arc::clone(&node));
    let (mut a, mut wire, mut peer) = (CursorReceiver::cursor(Start::Earliest), Wire::new(), served());
    assert_eq!(a.take(&mut wire, &mut peer, 4), records(0..4));
    assert_eq!(stands(&node), Some(0), "nothing moves by what is received");
    let third = a.core.position().unwrap();
    assert_eq!(a.take(&mut wire, &mut peer, 2), records(4..6));
    a.commit(&mut wire, &mut peer, third).unwrap();
    assert_eq!(stands(&node), Some(4));
    assert_eq!(a.commit(&mut wire, &mut peer, Positions::default()).unwrap_err().kind(), ErrorKind::Config);
    drop(a);

    let (mut b, mut wire, mut peer) = (CursorReceiver::cursor(Start::Latest), Wire::new(), served());
    assert_eq!(b.take(&mut wire, &mut peer, 9), [records(4..10), vec![Got::Over]].concat());
    // Also after the end.
    b.commit_all(&mut wire, &mut peer).unwrap();
    assert_eq!(stands(&node), Some(10));
    assert_eq!(b.commit(&mut wire, &mut peer, third).unwrap_err().kind(), ErrorKind::CursorBack);
    // The connection may be lost by then.
    peer.disconnect();
    b.commit_all(&mut wire, &mut peer).unwrap();
    drop(b);
    let mut c = CursorReceiver::cursor(Start::Earliest);
    assert_eq!(c.take(&mut Wire::new(), &mut served(), 9), [Got::Over]);
}

/// The address of a node that is off may belong to another one for a while.
#[test]
fn a_receiver_that_waited_at_another_node_goes_on_where_it_was() {
    let node = filled(10, false);
    let served = || ServedNode::new(Arc::clone(&node));
    let (mut a, mut wire, mut peer) = (CursorReceiver::cursor(Start::Earliest), Wire::new(), served());
    assert_eq!(a.take(&mut wire, &mut peer, 3), records(0..3));
    a.commit_all(&mut wire, &mut peer).unwrap();
    assert_eq!(a.take(&mut wire, &mut peer, 3), records(3..6));
    let mut other = ServedNode::new(Arc::new(TestNode::new()));
    assert_eq!(a.take(&mut wire, &mut other, 0), []);
    a.disconnected(DisconnectReason::Moved, wire.now);
    let mut peer = served();
    assert_eq!(a.take(&mut wire, &mut peer, 1), records(6..7));
    a.commit_all(&mut wire, &mut peer).unwrap();
    assert_eq!(stands(&node), Some(7));
}

#[test]
fn a_receiver_that_has_lost_the_node_at_which_it_waited_takes_the_cursor_of_the_next() {
    let (mut a, mut wire) = (CursorReceiver::cursor(Start::Earliest), Wire::new());
    assert_eq!(a.take(&mut wire, &mut ServedNode::new(TestNode::new()), 1), []);
    a.disconnected(DisconnectReason::Eof, wire.now);
    assert_eq!(a.take(&mut wire, &mut ServedNode::new(filled(10, false)), 3), records(0..3));
}

/// NC-CUR-020: the earlier receiver gets an error, and neither commits nor receives any more.
#[test]
fn the_last_receiver_to_take_a_cursor_has_it() {
    let node = filled(10, false);
    let served = || ServedNode::new(Arc::clone(&node));
    let (mut a, mut a_wire, mut a_peer) = (CursorReceiver::cursor(Start::Earliest), Wire::new(), served());
    assert_eq!(a.take(&mut a_wire, &mut a_peer, 3), records(0..3));
    a.commit_all(&mut a_wire, &mut a_peer).unwrap();
    assert_eq!(a.take(&mut a_wire, &mut a_peer, 2), records(3..5));

    let (mut b, mut b_wire, mut b_peer) = (CursorReceiver::cursor(Start::Earliest), Wire::new(), served());
    assert_eq!(b.take(&mut b_wire, &mut b_peer, 1), records(3..4), "what was not committed comes again");
    let told = a.commit_all(&mut a_wire, &mut a_peer).unwrap_err();
    assert_eq!((told.kind(), told.is_retryable()), (ErrorKind::CursorTaken, false));
    assert_eq!(stands(&node), Some(3));
    let last = a.take(&mut a_wire, &mut a_peer, 9);
    assert_eq!(last, [Got::Error(ErrorKind::CursorTaken), Got::Over]);
    assert_eq!(a.commit_all(&mut a_wire, &mut a_peer).unwrap_err().kind(), ErrorKind::CursorTaken);
    b.commit_all(&mut b_wire, &mut b_peer).unwrap();
    assert_eq!(stands(&node), Some(4));

    // Reconnecting does not take the cursor back.
    let mut c = CursorReceiver::cursor(Start::Earliest);
    assert_eq!(c.take(&mut Wire::new(), &mut served(), 1), records(4..5));
    b_peer.disconnect();
    assert_eq!(b.take(&mut b_wire, &mut b_peer, 1), records(4..5));
    assert_eq!(b.commit_all(&mut b_wire, &mut b_peer).unwrap_err().kind(), ErrorKind::CursorTaken);
}

/// NC-CUR-019
#[test]
fn setting_a_cursor_moves_its_receiver() {
    let node = filled(10, false);
    let served = || ServedNode::new(Arc::clone(&node));
    for at_end in [false, true] {
        let (mut a, mut wire, mut peer) = (CursorReceiver::cursor(Start::Earliest), Wire::new(), served());
        set_if_missing(&node, &mut served(), Start::Earliest);
        let count = if at_end { 20 } else { 6 };
        let _ = a.take(&mut wire, &mut peer, count);
        a.commit_all(&mut wire, &mut peer).map_or_else(|error| panic!("{error}"), drop);
        set(&mut served(), Start::Offset(Offset(2)));
        let before = a.core.position().unwrap();
        let told = a.commit_all(&mut wire, &mut peer).unwrap_err();
        assert_eq!((told.kind(), told.is_retryable()), (ErrorKind::CursorMoved, false));
        // Records that were read before cannot be committed any more: that would undo the move.
        let late = a.commit(&mut wire, &mut peer, before).unwrap_err();
        assert_eq!((late.kind(), stands(&node)), (ErrorKind::CursorMoved, Some(2)));
        assert_eq!(a.take(&mut wire, &mut peer, 3), records(2..5), "at the end: {at_end}");
        let late = a.commit(&mut wire, &mut peer, before).unwrap_err();
        assert_eq!((late.kind(), stands(&node)), (ErrorKind::CursorMoved, Some(2)));
        a.commit_all(&mut wire, &mut peer).unwrap();
        assert_eq!(stands(&node), Some(5));

        // Another receiver has taken the cursor in between.
        set(&mut served(), Start::Earliest);
        let mut b = CursorReceiver::cursor(Start::Earliest);
        assert_eq!(b.take(&mut Wire::new(), &mut served(), 1), records(0..1));
        assert_eq!(a.commit_all(&mut wire, &mut peer).unwrap_err().kind(), ErrorKind::CursorTaken);

        let deleted = replies(&mut served(), Request::CursorDelete(key()));
        assert!(matches!(deleted.as_deref(), Ok([Reply::Done(_)])));
        let late = b.commit_all(&mut Wire::new(), &mut served());
        assert_eq!(late.unwrap_err().kind(), ErrorKind::NoCursor);
    }
}

/// Sets the cursor back for the next round.
fn set_if_missing(node: &TestNode, served: &mut ServedNode, start: Start) {
    if stands(node).is_some() {
        set(served, start);
    }
}

/// No record is lost, no committed record comes again, and a commit without a reply is made once.
#[test]
#[ignore = "slow"]
fn committed_cursors_are_exact_after_a_cut_at_any_byte() {
    let play = |wire: &mut Wire| {
        let node = filled(12, true);
        let mut peer = ServedNode::new(Arc::clone(&node));
        let mut a = CursorReceiver::cursor(Start::Earliest);
        let mut got = a.take(wire, &mut peer, 5);
        a.commit_all(wire, &mut peer).unwrap();
        assert_eq!(stands(&node), Some(5));
        got.extend(a.take(wire, &mut peer, 4));
        a.commit_all(wire, &mut peer).unwrap();
        assert_eq!(stands(&node), Some(9));
        got.extend(a.take(wire, &mut peer, 4));
        a.commit_all(wire, &mut peer).unwrap();
        assert_eq!(stands(&node), Some(12));
        assert_eq!(got, [records(0..12), vec![Got::Over]].concat());
    };
    let mut whole = Wire::new();
    play(&mut whole);
    let mut cuts = 0;
    for (to_client, bytes) in [(true, whole.passed_to_client), (false, whole.passed_to_peer)] {
        for cut in 1..bytes {
            let mut wire = Wire { abrupt: cut % 2 == 0, step: 1 + cut % 97, ..Wire::new() };
            *(if to_client { &mut wire.to_client } else { &mut wire.to_peer }) = cut;
            play(&mut wire);
            cuts += 1;
        }
    }
    assert!(cuts > 1000, "{cuts}");
}

/// NC-CUR-012: a receiver that takes a moved cursor again, and gets no answer, still has it.
#[test]
#[ignore = "slow"]
fn a_moved_cursor_keeps_its_receiver_after_a_cut_at_any_byte() {
    // Returns how many bytes passed while the cursor was taken again. The wire is cut after so many of them.
    let play = |cut_to_client: usize, cut_to_peer: usize| {
        let node = filled(12, true);
        let served = || ServedNode::new(Arc::clone(&node));
        let (mut a, mut wire, mut peer) = (CursorReceiver::cursor(Start::Earliest), Wire::new(), served());
        assert_eq!(a.take(&mut wire, &mut peer, 5), records(0..5));
        a.commit_all(&mut wire, &mut peer).unwrap();
        set(&mut served(), Start::Offset(Offset(2)));
        let before = (wire.passed_to_client, wire.passed_to_peer);
        (wire.to_client, wire.to_peer) = (cut_to_client, cut_to_peer);
        assert_eq!(a.commit_all(&mut wire, &mut peer).unwrap_err().kind(), ErrorKind::CursorMoved);
        assert_eq!(a.take(&mut wire, &mut peer, 3), records(2..5));
        let passed = (wire.passed_to_client - before.0, wire.passed_to_peer - before.1);
        a.commit_all(&mut wire, &mut peer).unwrap();
        assert_eq!(stands(&node), Some(5));

        let mut b = CursorReceiver::cursor(Start::Earliest);
        assert_eq!(b.take(&mut Wire::new(), &mut served(), 1), records(5..6));
        assert_eq!(a.commit_all(&mut wire, &mut peer).unwrap_err().kind(), ErrorKind::CursorTaken);
        passed
    };
    let (to_client, to_peer) = play(usize::MAX, usize::MAX);
    assert!(to_client > 100 && to_peer > 100, "{to_client} {to_peer}");
    for cut in 1..to_client {
        play(cut, usize::MAX);
    }
    for cut in 1..to_peer {
        play(usize::MAX, cut);
    }
}

/// NC-CUR-005, NC-CUR-010
#[test]
fn a_cursor_survives_a_restart_and_can_precede_its_channel() {
    let node = Arc::new(TestNode::new());
    let (mut a, mut wire) = (CursorReceiver::cursor(Start::Latest), Wire::new());
    let mut peer = ServedNode::new(Arc::clone(&node));
    assert_eq!(a.take(&mut wire, &mut peer, 9), []);
    let log = node.log("my_log");
    node.fill(&log, 3, false);
    // Without follow: the records that existed when it opened the channel.
    assert_eq!(a.take(&mut wire, &mut peer, 2), records(0..2));
    a.commit_all(&mut wire, &mut peer).unwrap();
    peer.disconnect();
    node.store.close();
    let disk = node.disk.fork(3);
    disk.kill();
    let node = Arc::new(TestNode::on(disk, None, |_| ()));
    let log = node.log("my_log");
    append(&log, "3");
    node.commit();
    let mut b = CursorReceiver::cursor(Start::Latest);
    let mut peer = ServedNode::new(Arc::clone(&node));
    assert_eq!(b.take(&mut Wire::new(), &mut peer, 9), [records(2..4), vec![Got::Over]].concat());
    // The first receiver connects to the restarted node, and does not have the cursor any more.
    let late = a.commit_all(&mut wire, &mut ServedNode::new(Arc::clone(&node)));
    assert_eq!(late.unwrap_err().kind(), ErrorKind::CursorTaken);
}
