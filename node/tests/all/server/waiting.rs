//! Senders that wait for receivers, on the node with the log, with a scripted receiver.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use netchan_node::{Error, ErrorKind, Sender};
use netchan_proto::conn::{ConnectionConfig, Event};
use netchan_proto::limits::MAX_AWAITS;
use netchan_proto::wire::{End, FRAME_HEADER_LEN, FrameHeader, FrameType, PREFACE, Roles, StreamId};
use netchan_proto::{ErrorCode, Offset, Side, Start};

use crate::test_node::{ALL, Link, TestNode, ThreadWaker, peer_config};

/// A receiver that can confirm records.
fn confirming_receiver(node: &TestNode) -> Link {
    Link::of(node, ConnectionConfig { roles: ALL.and(Roles::TELLS), ..peer_config(Side::Dialler) })
}

fn sender(node: &TestNode) -> Sender {
    Sender::local(node.log("my_log")).served_by(&node.core)
}

fn poll<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// The offsets that the receiver was asked to confirm since the last call.
fn asked(link: &mut Link) -> Vec<u64> {
    let events = std::mem::take(&mut link.events);
    let asked = |event| match event {
        Event::Await(_, end) => Some(end.0),
        _ => None,
    };
    events.into_iter().filter_map(asked).collect()
}

/// The AWAIT and DATA frames that the node has sent, in their order.
fn awaits_and_data(link: &Link) -> Vec<FrameType> {
    let mut rest = &link.said[PREFACE.len()..];
    let mut kinds = Vec::new();
    while let Some(header) = rest.first_chunk::<FRAME_HEADER_LEN>() {
        let header = FrameHeader::decode(header).unwrap();
        kinds.push(header.kind);
        rest = &rest[FRAME_HEADER_LEN + header.len as usize..];
    }
    kinds.retain(|kind| [FrameType::AWAIT, FrameType::DATA].contains(kind));
    kinds
}

fn confirm(link: &mut Link, id: StreamId, end: u64) {
    link.peer.tell_received(id, Offset(end));
    link.pump();
}

#[track_caller]
fn comes_to<T>(future: Pin<&mut impl Future<Output = Result<T, Error>>>) -> T {
    match poll(future) {
        Poll::Ready(done) => done.unwrap(),
        Poll::Pending => panic!("it waits still"),
    }
}

/// NC-STR-042
#[test]
fn receivers_that_cannot_confirm_are_counted_but_not_awaited() {
    let node = TestNode::new();
    let sender = sender(&node);
    let mut link = Link::new(&node);
    link.read("my_log", Start::Earliest);
    assert_eq!(sender.receivers().unwrap(), 1);
    assert!(poll(pin!(sender.wait_until_ready(1))).is_ready());
    sender.try_send("x").unwrap();
    let mut done = pin!(sender.done());
    assert!(poll(done.as_mut()).is_pending(), "it is not acknowledged");
    link.pump();
    assert_eq!(comes_to(done), 0);
    assert_eq!(asked(&mut link), [0u64; 0]);
}

/// NC-STR-042, NC-STR-044
#[test]
fn one_confirmation_covers_all_records_before_it() {
    let node = TestNode::new();
    let sender = sender(&node);
    let mut link = confirming_receiver(&node);
    let id = link.read("my_log", Start::Earliest);
    (0..3).for_each(|_| drop(sender.try_send("x").unwrap()));
    link.pump();
    assert_eq!(asked(&mut link), [0u64; 0], "nobody waits");
    let mut first = pin!(sender.done());
    assert!(poll(first.as_mut()).is_pending());
    link.pump();
    sender.try_send("x").unwrap();
    let mut second = pin!(sender.done());
    assert!(poll(second.as_mut()).is_pending());
    link.pump();
    assert_eq!(asked(&mut link), [3, 4]);
    assert!(poll(first.as_mut()).is_pending() && poll(second.as_mut()).is_pending());
    confirm(&mut link, id, 4);
    assert_eq!((comes_to(first), comes_to(second)), (1, 1));
    // It is not asked again for what it has confirmed.
    assert_eq!(comes_to(pin!(sender.done())), 1);
    link.pump();
    assert_eq!(asked(&mut link), [0u64; 0]);
}

/// Otherwise the receiver would confirm the record only when its user asks for the next one.
#[test]
fn await_is_sent_before_the_record() {
    let node = TestNode::new();
    let sender = sender(&node);
    let mut link = confirming_receiver(&node);
    let id = link.read("my_log", Start::Earliest);
    let mut sending = pin!(sender.send_to(1, "x"));
    assert!(poll(sending.as_mut()).is_pending());
    link.pump();
    assert_eq!(awaits_and_data(&link), [FrameType::AWAIT, FrameType::DATA]);
    assert!(poll(sending.as_mut()).is_pending(), "it was sent, and not received");
    confirm(&mut link, id, 1);
    assert_eq!(comes_to(sending).offset(), Some(Offset(0)));
}

/// The same for a record that another thread sends in the middle of the stream's turn. A backlog makes that turn long.
#[test]
fn await_is_sent_before_a_record_that_arrives_during_a_turn() {
    const BACKLOG: u64 = 300;
    for _ in 0..20 {
        let node = TestNode::new();
        let sender = sender(&node);
        let mut link = confirming_receiver(&node);
        link.commits = None;
        link.read("my_log", Start::Earliest);
        node.fill(&node.log("my_log"), BACKLOG, true);

        let mut sending = pin!(sender.send_to(1, "x"));
        thread::scope(|scope| {
            let pumping = scope.spawn(|| link.pump());
            // A thread that sleeps would wake up after the turn.
            while node.core.status().counters.records_delivered() == Some(0) && !pumping.is_finished() {
                thread::yield_now();
            }
            assert!(poll(sending.as_mut()).is_pending());
            node.commit();
        });
        link.pump();

        let frames = awaits_and_data(&link);
        assert!(frames.contains(&FrameType::AWAIT));
        assert_eq!(frames.last(), Some(&FrameType::DATA));
    }
}

/// A receiver that begins later does not have the record; one that confirmed it and left still counts.
#[test]
fn only_receivers_that_began_before_a_record_count_for_it() {
    let node = TestNode::new();
    let sender = sender(&node);
    let (mut early, mut late) = (confirming_receiver(&node), confirming_receiver(&node));
    let id = early.read("my_log", Start::Earliest);
    let mut sending = pin!(sender.send_to(2, "x"));
    assert!(poll(sending.as_mut()).is_pending());
    early.pump();
    late.read("my_log", Start::Latest);
    confirm(&mut early, id, 1);
    assert!(poll(sending.as_mut()).is_pending());
    drop(early);
    assert_eq!(sender.receivers().unwrap(), 1);
    let mut third = confirming_receiver(&node);
    let id = third.read("my_log", Start::Earliest);
    assert_eq!(asked(&mut third), [1], "who comes meanwhile is asked too");
    confirm(&mut third, id, 1);
    comes_to(sending);
    assert_eq!(asked(&mut late), [0u64; 0]);
}

/// NC-STR-046
#[test]
fn unanswered_awaits_are_limited() {
    let node = TestNode::new();
    let sender = sender(&node);
    let mut link = confirming_receiver(&node);
    let id = link.read("my_log", Start::Earliest);
    let many = MAX_AWAITS as u64 + 10;
    let mut sending: Vec<_> = (0..many).map(|_| Box::pin(sender.send_to(1, "x"))).collect();
    assert!(sending.iter_mut().all(|sending| poll(sending.as_mut()).is_pending()));
    link.pump();
    assert_eq!(asked(&mut link), (1..=MAX_AWAITS as u64).collect::<Vec<_>>());
    confirm(&mut link, id, 10);
    assert_eq!(asked(&mut link), (1..=10).map(|more| MAX_AWAITS as u64 + more).collect::<Vec<_>>());
    confirm(&mut link, id, many);
    sending.iter_mut().for_each(|sending| drop(comes_to(sending.as_mut())));
}

/// NC-STR-047
#[test]
fn confirming_invisible_records_is_an_error() {
    let node = TestNode::new();
    let sender = sender(&node);
    let mut link = confirming_receiver(&node);
    let id = link.read("my_log", Start::Earliest);
    let mut sending = pin!(sender.send_to(1, "x"));
    assert!(poll(sending.as_mut()).is_pending());
    link.pump();
    confirm(&mut link, id, 2);
    assert_eq!(link.reader(id).error.as_ref().unwrap().code, ErrorCode::PROTOCOL);
    assert!(poll(sending.as_mut()).is_pending());
    assert_eq!(sender.receivers().unwrap(), 0);
}

/// NC-STR-048
#[test]
fn the_end_is_held_back_until_the_receiver_has_confirmed() {
    let node = TestNode::new();
    let sender = sender(&node);
    let mut link = confirming_receiver(&node);
    let id = link.read("my_log", Start::Earliest);
    sender.try_send("x").unwrap();
    let mut done = pin!(sender.done());
    assert!(poll(done.as_mut()).is_pending());
    link.pump();
    node.core.seal(&crate::test_node::name("my_log")).unwrap();
    link.pump();
    assert_eq!((asked(&mut link), link.reader(id).end), (vec![1], None));
    confirm(&mut link, id, 1);
    assert_eq!(comes_to(done), 1);
    assert_eq!(link.reader(id).end, Some(End::Sealed { final_offset: Offset(1) }));
    // No receiver is connected any more.
    assert_eq!(comes_to(pin!(sender.done())), 0);
}

/// NC-STR-048
#[test]
fn a_stopping_node_does_not_hold_back_the_end() {
    let node = TestNode::new();
    let sender = sender(&node);
    let mut link = confirming_receiver(&node);
    let id = link.read("my_log", Start::Earliest);
    sender.try_send("x").unwrap();
    let mut done = pin!(sender.done());
    assert!(poll(done.as_mut()).is_pending());
    link.pump();
    node.core.seal(&crate::test_node::name("my_log")).unwrap();
    link.pump();
    assert_eq!(link.reader(id).end, None);
    node.core.shut_down(Duration::from_secs(1));
    link.pump();
    assert_eq!(link.reader(id).end, Some(End::Sealed { final_offset: Offset(1) }));
    // It left without confirming.
    assert_eq!(comes_to(done), 0);
    assert!(
        matches!(poll(pin!(sender.wait_until_ready(1))), Poll::Ready(Err(error)) if error.kind() == ErrorKind::Closed)
    );
}

/// NC-STR-045
#[test]
fn after_a_seek_confirmations_are_requested_again() {
    let node = TestNode::new();
    let sender = sender(&node);
    let mut link = confirming_receiver(&node);
    let id = link.read("my_log", Start::Earliest);
    (0..4).for_each(|_| drop(sender.try_send("x").unwrap()));
    let mut done = pin!(sender.done());
    assert!(poll(done.as_mut()).is_pending());
    link.pump();
    assert_eq!(asked(&mut link), [4]);
    link.seek(id, Start::Offset(Offset(2)));
    link.pump();
    assert_eq!(asked(&mut link), [4]);
    assert!(poll(done.as_mut()).is_pending());
    // It sought past the record, so it is not awaited any more.
    link.seek(id, Start::Latest);
    link.pump();
    assert_eq!((asked(&mut link), comes_to(done)), (vec![], 1));
}

/// What is dropped is waited for by nobody.
#[test]
fn a_dropped_wait_requests_no_confirmations() {
    let node = TestNode::new();
    let sender = sender(&node);
    let mut link = confirming_receiver(&node);
    link.read("my_log", Start::Earliest);
    {
        let mut sending = pin!(sender.send_to(1, "x"));
        assert!(poll(sending.as_mut()).is_pending());
    }
    link.pump();
    assert_eq!(asked(&mut link), [0u64; 0]);
    assert_eq!(link.readers.values().next().unwrap().offsets(), [0], "it was sent all the same");
}

/// A sealed channel can still be received, until it is deleted.
#[test]
fn deleting_a_sealed_channel_wakes_waiting_senders() {
    let node = TestNode::new();
    let sender = sender(&node);
    let mut ready = pin!(sender.wait_until_ready(1));
    let parked = ThreadWaker::here();
    let waker = Waker::from(Arc::clone(&parked));
    node.core.seal(&crate::test_node::name("my_log")).unwrap();
    node.commit();
    let mut polled = || ready.as_mut().poll(&mut Context::from_waker(&waker));
    assert!(polled().is_pending());
    node.core.delete(&crate::test_node::name("my_log")).unwrap();
    assert!(parked.wait(), "it was woken");
    let Poll::Ready(told) = polled() else { panic!("it waits still") };
    assert_eq!(told.unwrap_err().kind(), ErrorKind::Deleted);
}

#[test]
fn waiting_for_receivers_needs_a_node() {
    let node = TestNode::new();
    let sender = Sender::local(node.log("my_log"));
    assert_eq!(sender.receivers().unwrap_err().kind(), ErrorKind::Config);
}
