//! Receivers and publishers with a served node, over a wire that can be cut anywhere.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use netchan_node::{
    ConnectingMachine, ErrorKind, Machine, Names, PendingRequest, PublisherOptions, ReceiverCore,
    ReceiverOptions, Sender, listed_channels,
};
use netchan_proto::wire::{Done, List, NamePrefix, Note, Reply, Request};
use netchan_proto::{Durability, Epoch, Instant, Offset, Pattern, Position, Start};
use netchan_store::disk::SimDisk;
use netchan_store::{LogOptions, Retention};

use crate::publishing::{PRODUCER, now, poll, publisher, send};
use crate::scripted_node::client_node;
use crate::served_node::ServedNode;
use crate::test_node::{TestNode, append, name, options};
use crate::wire::{ClientEnd, Got, NodeEnd, WakeCount, Wire};

fn receiver(options: ReceiverOptions) -> ReceiverCore {
    ReceiverCore::new(&client_node(), options)
}

fn from_start() -> ReceiverOptions {
    ReceiverOptions { start: Start::Earliest, ..ReceiverOptions::new(name("my_log")) }
}

fn records(range: std::ops::Range<u64>) -> Vec<Got> {
    range.map(|offset| Got::Record(offset, offset.to_string())).collect()
}

fn with_over(mut got: Vec<Got>) -> Vec<Got> {
    got.push(Got::Over);
    got
}

fn publishing() -> PublisherOptions {
    PublisherOptions::new(name("my_log"), PRODUCER)
}

/// All records of a log, as a receiver gets them.
fn content(served: &ServedNode) -> Vec<Got> {
    let mut reader = receiver(ReceiverOptions { follow: false, ..from_start() });
    Wire::new().run(&mut reader, &mut ServedNode::new(Arc::clone(&served.node)))
}

fn filled(count: u64, apart: bool, seal: bool) -> ServedNode {
    let node = TestNode::new();
    let log = node.log("my_log");
    node.fill(&log, count, apart);
    if seal {
        log.seal().unwrap();
    }
    ServedNode::new(node)
}

#[test]
#[ignore = "slow"]
fn a_receiver_gets_each_record_once_after_a_cut_at_any_byte() {
    for apart in [false, true] {
        let mut whole = Wire::new();
        assert_eq!(
            whole.run(&mut receiver(from_start()), &mut filled(12, apart, true)),
            with_over(records(0..12))
        );
        let mut served = filled(12, apart, true);
        let mut cuts = 0;
        for abrupt in [false, true] {
            for (to_client, bytes) in [(true, whole.passed_to_client), (false, whole.passed_to_peer)] {
                for cut in 1..bytes {
                    let mut wire = Wire { abrupt, step: 1 + cut % 97, ..Wire::new() };
                    *(if to_client { &mut wire.to_client } else { &mut wire.to_peer }) = cut;
                    let got = wire.run(&mut receiver(from_start()), &mut served);
                    assert_eq!(
                        got,
                        with_over(records(0..12)),
                        "cut at {cut}, to_client {to_client}, abrupt {abrupt}"
                    );
                    cuts += 1;
                }
            }
        }
        assert!(cuts > 1000, "{cuts}");
    }
}

#[test]
#[ignore = "slow"]
fn a_publisher_stores_each_record_once_after_a_cut_at_any_byte() {
    let play = |wire: &mut Wire, durability: Durability| {
        let node = TestNode::new();
        node.log_with("my_log", options(durability));
        let mut served = ServedNode::new(node);
        let (mut core, handle, sender) = publisher(publishing());
        let first = send(&sender, 0..6);
        wire.run(&mut core, &mut served);
        now(sender.note(6, Note::new("six").unwrap())).unwrap().unwrap();
        let second = send(&sender, 6..15);
        let mut closing = pin!(handle.close());
        wire.run(&mut core, &mut served);
        let closed = closing.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert!(matches!(closed, Poll::Ready(Ok(()))), "{closed:?}");
        for sent in first.iter().chain(&second) {
            now(sent.written()).unwrap().unwrap();
        }
        assert_eq!(served.node.log("my_log").next_sequence(PRODUCER), 15);
        content(&served)
    };
    for durability in [Durability::Sync, Durability::Os] {
        let mut whole = Wire::new();
        assert_eq!(play(&mut whole, durability), with_over(records(0..15)));
        let mut cuts = 0;
        for (to_client, bytes) in [(true, whole.passed_to_client), (false, whole.passed_to_peer)] {
            for cut in 1..bytes {
                let mut wire = Wire { abrupt: cut % 2 == 0, step: 1 + cut % 97, ..Wire::new() };
                *(if to_client { &mut wire.to_client } else { &mut wire.to_peer }) = cut;
                let told = format!("cut at {cut}, to_client {to_client}, {durability}");
                assert_eq!(play(&mut wire, durability), with_over(records(0..15)), "{told}");
                cuts += 1;
            }
        }
        assert!(cuts > 600, "{cuts}");
    }
}

#[test]
fn acknowledged_records_survive_a_power_cut_at_any_disk_operation() {
    let (mut operation, mut unsure) = (1, 0);
    loop {
        let disk = SimDisk::new(operation);
        let node = TestNode::on(disk.clone(), None, |_| ());
        node.log("my_log");
        let begin = disk.operations();
        let mut served = ServedNode::new(node);
        disk.cut_power_at(operation);
        let (mut core, handle, sender) = publisher(publishing());
        let mut sent = send(&sender, 0..5);
        let mut wire = Wire { dials: 2, ..Wire::new() };
        wire.run(&mut core, &mut served);
        sent.extend(send(&sender, 5..9));
        wire.run(&mut core, &mut served);
        let acknowledged = sent.iter().filter(|sent| matches!(now(sent.durable()), Some(Ok(())))).count();
        let was_cut = disk.operations() >= begin + operation;
        served.disconnect();
        served.node.store.close();
        disk.crash();
        drop(served);

        let node = TestNode::on(disk.clone(), None, |_| ());
        let safe = node.core.existing_log(&name("my_log")).unwrap().next_sequence(PRODUCER);
        assert!(
            safe >= acknowledged as u64,
            "{acknowledged} acknowledged, {safe} there, operation {operation}"
        );
        let mut served = ServedNode::new(node);
        let mut closing = pin!(handle.close());
        let mut wire = Wire { now: wire.now.plus(Duration::from_secs(30)), ..Wire::new() };
        core.handle_timeout(wire.now);
        wire.run(&mut core, &mut served);
        let closed = closing.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert!(matches!(closed, Poll::Ready(Ok(()))), "{closed:?} at operation {operation}");
        assert_eq!(content(&served), with_over(records(0..9)), "operation {operation}");
        unsure += usize::from(acknowledged < 9);
        if !was_cut {
            assert!(operation > 5 && unsure > 3, "{operation}, {unsure}");
            return;
        }
        operation += 1;
    }
}

#[test]
fn a_following_receiver_gets_published_records() {
    let mut served = ServedNode::new(TestNode::new());
    let mut reader = receiver(from_start());
    let mut wire = Wire::new();
    // The receiver connects first, and waits.
    assert_eq!(wire.run(&mut reader, &mut served), []);
    let (mut core, _handle, sender) = publisher(publishing());
    let sent = send(&sender, 0..3);
    Wire::new().run(&mut core, &mut ServedNode::new(Arc::clone(&served.node)));
    assert_eq!(sent[2].offset(), Some(Offset(2)));
    now(sender.flush()).unwrap().unwrap();
    assert_eq!(wire.run(&mut reader, &mut served), records(0..3));
    assert_eq!(wire.dials, 9);
}

#[test]
fn a_retention_gap_is_reported_once() {
    let node = TestNode::new();
    let small = LogOptions {
        segment_bytes: 8 << 10,
        retention: Retention { max_bytes: Some(16 << 10), ..Retention::default() },
        ..LogOptions::default()
    };
    let log = node.log_with("my_log", small);
    for _ in 0..100 {
        append(&log, vec![b'x'; 1000]);
        node.commit();
    }
    let first = log.first();
    assert!(first > Offset(0));
    let mut served = ServedNode::new(node);
    let mut reader =
        receiver(ReceiverOptions { start: Start::Offset(Offset(0)), follow: false, ..from_start() });
    let got = Wire::new().run(&mut reader, &mut served);
    assert!(
        matches!(got[0], Got::Error(ErrorKind::Gap { from: Offset(0), to, .. }) if to == first),
        "{:?}",
        got[0]
    );
    assert_eq!(got.len() as u64, 1 + (100 - first.0) + 1);
}

#[test]
fn a_position_in_a_rolled_back_log_is_reported_once() {
    let disk = SimDisk::new(1);
    let node = TestNode::on(disk.clone(), None, |_| ());
    let log = node.log_with("my_log", options(Durability::Os));
    node.fill(&log, 3, true);
    log.sync().unwrap();
    for number in 3..6 {
        append(&log, number.to_string());
        node.commit();
    }
    let mut served = ServedNode::new(node);
    let mut reader = receiver(from_start());
    let mut wire = Wire::new();
    assert_eq!(wire.run(&mut reader, &mut served), records(0..6));
    served.disconnect();
    disk.crash();
    drop(served);
    let node = TestNode::on(disk, None, |_| ());
    let log = node.core.existing_log(&name("my_log")).unwrap();
    let kept = log.queued().0;
    assert!((3..6).contains(&kept), "the power cut took nothing: {kept}");
    for number in kept..kept + 2 {
        append(&log, number.to_string());
    }
    node.commit();
    let mut served = ServedNode::new(node);
    let got = wire.run(&mut reader, &mut served);
    let truncated = ErrorKind::Truncated { epoch: Epoch(1), end: Offset(kept) };
    assert_eq!(got, [vec![Got::Error(truncated)], records(kept..kept + 2)].concat());
    let position = reader.position().unwrap();
    assert_eq!(position, Position { log: log.id(), epoch: Epoch(2), offset: Offset(kept + 2) });
}

#[test]
fn seeking_continues_from_the_requested_start() {
    let mut served = filled(30, true, false);
    let mut reader = receiver(from_start());
    let mut wire = Wire::new();
    assert_eq!(wire.run(&mut reader, &mut served), records(0..30));
    for (start, from) in [(Start::Offset(Offset(7)), 7), (Start::Last(4), 26), (Start::Earliest, 0)] {
        reader.seek(start);
        assert_eq!(wire.run(&mut reader, &mut served), records(from..30), "{start:?}");
    }
    assert_eq!(wire.dials, 9);
}

#[test]
fn a_remote_seal_ends_the_channel_for_all() {
    let mut served = ServedNode::new(TestNode::new());
    let (mut core, _handle, sender) = publisher(publishing());
    send(&sender, 0..4);
    let mut sealing = Box::pin(sender.seal());
    assert!(poll(&mut sealing).is_pending());
    Wire::new().run(&mut core, &mut served);
    assert_eq!(now(sealing).unwrap().unwrap(), Offset(4));
    let mut reader = receiver(from_start());
    assert_eq!(Wire::new().run(&mut reader, &mut served), with_over(records(0..4)));
}

#[test]
fn a_restarted_producer_resumes_from_its_note() {
    let mut served = ServedNode::new(TestNode::new());
    {
        let (mut core, _handle, sender) = publisher(publishing());
        send(&sender, 0..5);
        now(sender.note(5, Note::new("after 5").unwrap())).unwrap().unwrap();
        send(&sender, 5..7);
        Wire::new().run(&mut core, &mut served);
    }
    let (mut core, _handle, sender) = publisher(PublisherOptions { resume: true, ..publishing() });
    Wire::new().run(&mut core, &mut served);
    let producer = now(sender.producer()).unwrap().unwrap();
    assert_eq!((producer.next_sequence, &producer.note.bytes()[..]), (7, &b"after 5"[..]));
    send(&sender, 7..9);
    Wire::new().run(&mut core, &mut served);
    assert_eq!(content(&served), with_over(records(0..9)));
}

#[test]
fn large_records_are_published_and_received() {
    let mut served = ServedNode::new(TestNode::new());
    let (mut core, _handle, sender) = publisher(publishing());
    let sizes = [3 << 20, 100, 900_000, 950_000, 1_000_000, 1_048_000, 1_100_000, 16 << 20, 0];
    for size in sizes {
        let mut sending = Box::pin(sender.send(vec![b'z'; size]));
        while poll(&mut sending).is_pending() {
            Wire::new().run(&mut core, &mut served);
        }
    }
    Wire::new().run(&mut core, &mut served);
    now(sender.flush()).unwrap().unwrap();
    let got = content(&served);
    let lengths: Vec<usize> = got
        .iter()
        .filter_map(|got| if let Got::Record(_, text) = got { Some(text.len()) } else { None })
        .collect();
    assert_eq!(lengths, sizes);
}

/// Sends a request and returns the pages of its reply.
fn pages(served: &mut ServedNode, request: Request) -> Result<Vec<Reply>, ErrorKind> {
    let mut request = PendingRequest::new(&client_node(), request, "there:4747");
    let mut wire = Wire::new();
    wire.run(&mut request, served);
    assert!(request.is_over());
    request.take_replies().unwrap().map_err(|error| error.kind())
}

/// Sends a request whose reply has one page.
fn reply(served: &mut ServedNode, request: Request) -> Result<Reply, ErrorKind> {
    let mut pages = pages(served, request)?;
    assert_eq!(pages.len(), 1);
    Ok(pages.remove(0))
}

impl ClientEnd for PendingRequest {
    fn turn(&mut self, now: Instant, _: &mut Vec<Got>) -> bool {
        self.work(now, Waker::noop());
        false
    }
}

#[test]
fn requests_get_their_replies() {
    let mut served = filled(3, true, false);
    let Ok(Reply::Stat(info)) = reply(&mut served, Request::Stat(name("my_log"))) else { panic!() };
    assert_eq!((info.next, info.sealed), (Offset(3), false));
    assert_eq!(reply(&mut served, Request::Stat(name("none"))), Err(ErrorKind::NoChannel));
    let done = |final_offset| Ok(Reply::Done(Done { final_offset }));
    assert_eq!(reply(&mut served, Request::Seal(name("my_log"))), done(Some(Offset(3))));
    assert_eq!(reply(&mut served, Request::Delete(name("my_log"))), done(None));
    assert_eq!(reply(&mut served, Request::Delete(name("my_log"))), Err(ErrorKind::NoChannel));
}

#[test]
fn a_list_of_several_pages_is_complete_and_in_order() {
    let node = TestNode::new();
    let names: Vec<String> = (0..300).map(|number| format!("log{number:03}")).collect();
    for name in &names {
        node.log(name);
    }
    node.log("other");
    let mut served = ServedNode::new(node);
    let mut listed = |after: Option<&str>, prefix: &str| {
        let prefix = NamePrefix::new(prefix).unwrap();
        let list = List { after: after.map(name), prefix: prefix.clone() };
        let pages = pages(&mut served, Request::List(list)).unwrap();
        let infos = listed_channels(pages, &prefix.into());
        infos.iter().map(|info| info.name.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(listed(None, "log"), names);
    assert_eq!(listed(Some("log290"), "log"), names[291..]);
    assert_eq!(listed(None, "").len(), 301);
    assert_eq!(listed(None, "zzz"), Vec::<String>::new());
}

/// NC-PAT-008
#[test]
fn a_list_by_pattern_covers_all_pages() {
    let node = TestNode::new();
    let names: Vec<String> = (0..300).map(|number| format!("logs/{}/{number:03}", number % 2)).collect();
    for name in names.iter().map(String::as_str).chain(["logs", "logs/1", "logsx/1/a", "a/1/000"]) {
        node.log(name);
    }
    let local = node.core.clone();
    let mut served = ServedNode::new(node);
    let mut listed = |pattern: &str| {
        let names = Names::Pattern(Pattern::new(pattern).unwrap());
        let list = List { after: None, prefix: names.prefix() };
        let infos = listed_channels(pages(&mut served, Request::List(list)).unwrap(), &names);
        assert_eq!(infos, local.list(None, &names, usize::MAX).unwrap(), "the same on this machine");
        infos.iter().map(|info| info.name.to_string()).collect::<Vec<_>>()
    };
    let odd: Vec<String> = (0..150).map(|number| format!("logs/1/{:03}", 2 * number + 1)).collect();
    assert_eq!(listed("logs/1/*"), odd);
    assert_eq!(listed("logs/**").len(), 302);
    assert_eq!(listed("*/1/00*").len(), 6);
    assert_eq!(listed("**/299"), ["logs/1/299"]);
    assert_eq!(listed("none/*"), Vec::<String>::new());
    let names = Names::Pattern(Pattern::new("logs/1/*").unwrap());
    assert_eq!(local.list(None, &names, 130).unwrap().len(), 130);
}

#[test]
fn a_request_to_an_unreachable_node_fails() {
    let mut request = PendingRequest::new(&client_node(), Request::Stat(name("my_log")), "there:4747");
    assert!(request.wants_connect(Instant(1)));
    request.disconnected(netchan_node::DisconnectReason::Io("connection refused".to_owned()), Instant(1));
    let error = request.take_replies().unwrap().unwrap_err();
    assert_eq!(error.to_string(), "there:4747: my_log: connection refused");
    assert!(request.is_over() && !request.wants_connect(Instant(u64::MAX)));
}

/// While a data directory changes its owner, no process answers for a moment.
#[test]
fn a_request_that_may_wait_is_retried_until_its_deadline() {
    let refused = || netchan_node::DisconnectReason::Io("connection refused".to_owned());
    let new = || {
        PendingRequest::new(&client_node(), Request::Stat(name("my_log")), "this machine")
            .wait_until(Instant(1_000_000_000))
    };
    let mut request = new();
    request.disconnected(refused(), Instant(0));
    assert!(!request.is_over() && !request.wants_connect(Instant(0)));
    let again = request.deadline().unwrap();
    request.handle_timeout(again);
    assert!(request.wants_connect(again));
    let mut served = filled(3, true, false);
    Wire::new().run(&mut request, &mut served);
    let replies = request.take_replies().unwrap().unwrap();
    assert!(matches!(&replies[..], [Reply::Stat(info)] if info.next == Offset(3)));

    let mut request = new();
    request.disconnected(refused(), Instant(1_000_000_000));
    assert_eq!(request.take_replies().unwrap().unwrap_err().kind(), ErrorKind::Unreachable);
}

#[test]
fn after_a_lost_reply_only_a_query_that_may_wait_is_sent_again() {
    let (stat, delete) = (Request::Stat(name("my_log")), Request::Delete(name("my_log")));
    let lost = Err(ErrorKind::Unreachable);
    for (request, until, expected) in [(&stat, u64::MAX, Ok(1)), (&stat, 0, lost), (&delete, u64::MAX, lost)]
    {
        let run = |wire: &mut Wire| {
            let mut request = PendingRequest::new(&client_node(), request.clone(), "this machine")
                .wait_until(Instant(until));
            wire.run(&mut request, &mut filled(3, true, false));
            request.take_replies().unwrap().map(|replies| replies.len()).map_err(|error| error.kind())
        };
        let mut whole = Wire::new();
        assert_eq!(run(&mut whole), Ok(1));
        assert_eq!(run(&mut Wire { to_client: whole.passed_to_client - 1, ..Wire::new() }), expected);
    }
}

#[test]
fn a_local_sender_behaves_like_a_remote_one() {
    let node = TestNode::new();
    let log = node.log("my_log");
    let sender = Sender::local(log);
    let sent = now(sender.send("hello")).unwrap().unwrap();
    assert_eq!(sent.offset(), Some(Offset(0)));
    let mut durable = sent.durable();
    let (woken, waker) = WakeCount::new();
    assert!(Pin::new(&mut durable).poll(&mut Context::from_waker(&waker)).is_pending());
    let mut flush = sender.flush();
    assert!(poll(&mut flush).is_pending());
    node.commit();
    assert_eq!(woken.count(), 1);
    assert!(matches!(poll(&mut durable), Poll::Ready(Ok(()))));
    assert!(matches!(poll(&mut flush), Poll::Ready(Ok(()))));
    assert_eq!(now(sender.info()).unwrap().unwrap().next, Offset(1));
    assert_eq!(now(sender.producer()).unwrap().unwrap_err().kind(), ErrorKind::Config);
}

#[test]
fn senders_to_a_full_local_channel_wait_for_the_disk() {
    let node = TestNode::with(|options| options.max_queued = 64 << 10);
    let sender = Sender::local(node.log("my_log"));
    let payload = vec![1u8; 10_000];
    let mut sent = 0;
    while sender.try_send(&payload).is_ok() {
        sent += 1;
    }
    assert!((1..20).contains(&sent), "{sent}");
    assert_eq!(sender.try_send(&payload).unwrap_err().kind(), ErrorKind::Full);
    let (woken, waker) = WakeCount::new();
    let mut sending = pin!(sender.send(&payload));
    assert!(sending.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    node.commit();
    assert!(woken.count() >= 1);
    assert!(sending.as_mut().poll(&mut Context::from_waker(&waker)).is_ready());
}

#[test]
fn blocking_operations_of_a_local_sender_run_as_jobs() {
    let node = TestNode::new();
    let log = node.log("my_log");
    append(&log, "0");
    let jobs = Arc::new(std::sync::Mutex::new(Vec::new()));
    let place = Arc::clone(&jobs);
    let sender = Sender::local(log).running_jobs_on(Arc::new(move |job| place.lock().unwrap().push(job)));
    let mut asking = Box::pin(sender.info());
    assert!(poll(&mut asking).is_pending());
    jobs.lock().unwrap().pop().unwrap().run();
    assert_eq!(now(asking).unwrap().unwrap().next, Offset(0));
    let mut dropped = Box::pin(sender.seal());
    assert!(poll(&mut dropped).is_pending());
    jobs.lock().unwrap().clear();
    assert_eq!(now(dropped).unwrap().unwrap_err().kind(), ErrorKind::Closed);
    let mut sealing = Box::pin(sender.seal());
    assert!(poll(&mut sealing).is_pending());
    jobs.lock().unwrap().pop().unwrap().run();
    assert_eq!(now(sealing).unwrap().unwrap(), Offset(1));
    assert_eq!(sender.try_send("late").unwrap_err().kind(), ErrorKind::Sealed);
}

fn is_send_and_static(_: impl Future + Send + 'static) {}

#[test]
fn futures_of_senders_and_publishers_are_send() {
    let node = TestNode::new();
    let sender = Sender::local(node.log("my_log"));
    let sent = now(sender.send("x")).unwrap().unwrap();
    is_send_and_static(sent.durable());
    is_send_and_static(sender.flush());
    is_send_and_static(async move {
        sender.send("y").await.unwrap().written().await.unwrap();
        sender.seal().await.unwrap();
        sender.info().await.unwrap();
        let _ = sender.producer().await;
        sender.close().await.unwrap();
    });
}
