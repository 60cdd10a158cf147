//! Publishers with a scripted node, over a wire that can be cut anywhere.

use std::future::Future;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use netchan_node::{DisconnectReason, ErrorKind, Event, Machine, Publisher, PublisherOptions};
use netchan_proto::limits::{BACKOFF_FIRST, BATCH_TARGET};
use netchan_proto::wire::KnownProducers;
use netchan_proto::{Durability, Instant, NewRecord, Offset};

use crate::publishing::{now, numbers, options, poll, publisher, send};
use crate::scripted_node::ScriptedNode;
use crate::wire::{WakeCount, Wire};

#[test]
fn records_arrive_in_order_and_their_offsets_are_known() {
    let (mut core, _handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    let mut wire = Wire::new();
    let sent = send(&sender, 0..10);
    assert!(sent[3].offset().is_none() && now(sent[3].written()).is_none());
    let record = NewRecord::new("10").key("k").header("h", "v");
    now(sender.send(&record)).unwrap().unwrap();
    wire.run(&mut core, &mut peer);
    assert_eq!(peer.published(), numbers(0..11));
    for (index, sent) in sent.iter().enumerate() {
        assert_eq!(sent.offset(), Some(Offset(index as u64)));
        now(sent.durable()).unwrap().unwrap();
        now(sent.written()).unwrap().unwrap();
    }
    now(sender.flush()).unwrap().unwrap();
}

#[test]
fn each_record_arrives_once_after_a_cut_at_any_byte() {
    let play = |wire: &mut Wire, durability| {
        let (mut core, handle, sender) = publisher(options());
        let mut peer = ScriptedNode::new();
        (peer.window, peer.durability) = (300, durability);
        let first = send(&sender, 0..20);
        wire.run(&mut core, &mut peer);
        let second = send(&sender, 20..50);
        let mut closing = pin!(handle.close());
        wire.run(&mut core, &mut peer);
        let closed = closing.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert!(matches!(closed, Poll::Ready(Ok(()))), "{closed:?}");
        for sent in first.iter().chain(&second) {
            now(sent.written()).unwrap().unwrap();
        }
        assert!(core.is_over());
        peer.published()
    };
    for durability in [Durability::Sync, Durability::Os] {
        let mut whole = Wire { step: 50, ..Wire::new() };
        assert_eq!(play(&mut whole, durability), numbers(0..50));
        let mut cuts = 0;
        for abrupt in [false, true] {
            for (to_client, bytes) in [(true, whole.passed_to_client), (false, whole.passed_to_peer)] {
                for cut in 1..bytes {
                    let mut wire = Wire { abrupt, step: 1 + cut % 97, ..Wire::new() };
                    *(if to_client { &mut wire.to_client } else { &mut wire.to_peer }) = cut;
                    let told = format!("cut at {cut}, to_client {to_client}, abrupt {abrupt}");
                    assert_eq!(play(&mut wire, durability), numbers(0..50), "{told}");
                    cuts += 1;
                }
            }
        }
        assert!(cuts > 2000, "{cuts}");
    }
}

/// NC-PUB-015
#[test]
fn a_publisher_opens_another_stream_only_after_it_has_lost_the_last() {
    let (mut core, _handle, sender) = publisher(options());
    let (mut peer, mut wire) = (ScriptedNode::new(), Wire::new());
    for connections in 1..=2 {
        // At first PUBLISH_OPEN stays unanswered.
        for making in [true, true, false, false] {
            peer.making = making;
            send(&sender, 0..1);
            wire.run(&mut core, &mut peer);
        }
        assert_eq!((peer.opens, peer.published().len()), (connections, 4 * connections));
        peer.disconnect();
    }
}

#[test]
fn records_that_are_sent_again_are_stored_once() {
    // The node has everything, but reports only what it had when the connection was made again.
    let (mut core, _handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    peer.acknowledges = false;
    let mut wire = Wire::new();
    let sent = send(&sender, 0..5);
    wire.run(&mut core, &mut peer);
    assert_eq!(peer.published().len(), 5);
    assert!(now(sent[0].durable()).is_none());
    peer.acknowledges = true;
    peer.disconnect();
    let after = send(&sender, 5..6);
    wire.run(&mut core, &mut peer);
    assert_eq!(peer.published(), numbers(0..6));
    now(sent[4].durable()).unwrap().unwrap();
    assert_eq!(sent[4].offset(), None, "what was found there has no offset to tell");
    assert_eq!(after[0].offset(), Some(Offset(5)));
}

fn waits(handle: &Publisher) -> Vec<Duration> {
    std::iter::from_fn(|| handle.events().try_next())
        .filter_map(|event| if let Event::Lost { retry_in, .. } = event { Some(retry_in) } else { None })
        .collect()
}

#[test]
fn progress_without_acknowledgements_resets_the_backoff() {
    let (mut core, handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    peer.acknowledges = false;
    let mut wire = Wire { dials: usize::MAX, ..Wire::new() };
    for number in 0..12 {
        send(&sender, number..number + 1);
        wire.run(&mut core, &mut peer);
        peer.disconnect();
    }
    assert_eq!(peer.published(), numbers(0..12));
    let waits = waits(&handle);
    assert!(waits.len() > 8 && waits.iter().all(|wait| *wait <= BACKOFF_FIRST), "{waits:?}");
}

/// The log has half a batch, so each PUBLISH_OPENED reports the same records. Only the first report is progress.
#[test]
fn without_progress_the_backoff_grows() {
    let (mut core, handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    peer.acknowledges = false;
    let mut wire = Wire { dials: usize::MAX, ..Wire::new() };
    send(&sender, 0..6);
    wire.run(&mut core, &mut peer);
    peer.producers.values_mut().for_each(|producer| producer.next = 3);
    peer.window = 0;
    waits(&handle);
    for _ in 0..8 {
        peer.disconnect();
        wire.run(&mut core, &mut peer);
    }
    let waits = waits(&handle);
    assert!(waits.iter().any(|wait| *wait > 10 * BACKOFF_FIRST), "{waits:?}");
}

#[test]
fn records_are_batched_while_there_is_no_connection() {
    let (mut core, _handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    let mut wire = Wire::new();
    let payload = vec![7u8; 1000];
    let count = 4 * BATCH_TARGET / 1000;
    for _ in 0..count {
        now(sender.send(&payload)).unwrap().unwrap();
    }
    wire.run(&mut core, &mut peer);
    assert_eq!(peer.published.len(), count);
    // Five batches: a few frames, not hundreds.
    assert!(wire.passed_to_peer < count * 1008 + 3000, "{}", wire.passed_to_peer);
}

#[test]
fn senders_wait_when_the_publisher_is_full() {
    let (mut core, _handle, sender) = publisher(PublisherOptions { max_unacknowledged: 10_000, ..options() });
    let mut peer = ScriptedNode::new();
    peer.acknowledges = false;
    let mut wire = Wire::new();
    let large = vec![1u8; 50_000];
    now(sender.send(&large)).unwrap().unwrap();
    assert_eq!(sender.try_send("x").unwrap_err().kind(), ErrorKind::Full);
    let (woken, waker) = WakeCount::new();
    let mut cx = Context::from_waker(&waker);
    let mut waiting = Box::pin(sender.send("next"));
    let mut dropped = Box::pin(sender.send("never"));
    assert!(waiting.as_mut().poll(&mut cx).is_pending());
    assert!(dropped.as_mut().poll(&mut cx).is_pending());
    drop(dropped);
    wire.run(&mut core, &mut peer);
    assert!(waiting.as_mut().poll(&mut cx).is_pending());
    assert_eq!(woken.count(), 0);
    peer.acknowledges = true;
    peer.disconnect();
    wire.run(&mut core, &mut peer);
    assert_eq!(woken.count(), 1);
    assert!(waiting.as_mut().poll(&mut cx).is_ready());
    wire.run(&mut core, &mut peer);
    let published: Vec<usize> = peer.published.iter().map(|(_, payload)| payload.len()).collect();
    assert_eq!(published, [50_000, 4]);
}

#[test]
fn unacknowledged_bytes_stay_within_the_limit() {
    let limit = 100_000;
    let (mut core, _handle, sender) = publisher(PublisherOptions { max_unacknowledged: limit, ..options() });
    let mut peer = ScriptedNode::new();
    let mut wire = Wire::new();
    let mut taken = 0;
    for _ in 0..50 {
        let mut before = taken;
        while sender.try_send(vec![0u8; 500]).is_ok() {
            taken += 1;
        }
        assert!((taken - before) * 508 <= limit);
        before = taken;
        wire.run(&mut core, &mut peer);
        assert_eq!(peer.published.len(), before);
    }
    assert!(taken > 50 * 150);
}

#[test]
fn only_an_idle_driver_is_woken_by_a_record() {
    let (mut core, _handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    Wire::new().run(&mut core, &mut peer);
    let (woken, waker) = WakeCount::new();
    core.work(Instant(1), &waker);
    assert_eq!(woken.count(), 0);
    send(&sender, 0..10);
    assert_eq!(woken.count(), 1);
    core.work(Instant(1), &waker);
    send(&sender, 10..20);
    assert_eq!(woken.count(), 2);
}

#[test]
fn an_acknowledgement_wakes_waiting_tasks() {
    let (mut core, _handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    let mut wire = Wire::new();
    let sent = send(&sender, 0..1);
    let (woken, waker) = WakeCount::new();
    let mut cx = Context::from_waker(&waker);
    let mut durable = sent[0].durable();
    assert!(Pin::new(&mut durable).poll(&mut cx).is_pending());
    assert!(Pin::new(&mut durable).poll(&mut cx).is_pending());
    let mut flush = sender.flush();
    assert!(Pin::new(&mut flush).poll(&mut cx).is_pending());
    drop(flush);
    wire.run(&mut core, &mut peer);
    assert_eq!(woken.count(), 1);
    assert!(matches!(poll(&mut durable), Poll::Ready(Ok(()))));
}

#[test]
fn weaker_modes_acknowledge_written_then_durable() {
    let (mut core, _handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    peer.durability = Durability::Os;
    let mut wire = Wire::new();
    let sent = send(&sender, 0..3);
    wire.run(&mut core, &mut peer);
    now(sent[2].written()).unwrap().unwrap();
    assert_eq!(sent[2].offset(), Some(Offset(2)));
    assert!(now(sent[2].durable()).is_none());
    peer.sync();
    wire.run(&mut core, &mut peer);
    now(sent[2].durable()).unwrap().unwrap();
}

/// NC-PUB-005
#[test]
fn durability_is_known_after_a_reconnect() {
    let (mut core, _handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    peer.durability = Durability::Os;
    let mut wire = Wire::new();
    let sent = send(&sender, 0..3);
    wire.run(&mut core, &mut peer);
    peer.disconnect();
    wire.run(&mut core, &mut peer);
    peer.sync();
    wire.run(&mut core, &mut peer);
    now(sent[0].durable()).unwrap().unwrap();
    assert_eq!(peer.published(), numbers(0..3));
}

#[test]
fn records_over_the_size_limit_are_refused() {
    let (mut core, _handle, sender) = publisher(options());
    let record = NewRecord::new("x").key(vec![0; 70_000]);
    assert_eq!(sender.try_send(&record).unwrap_err().kind(), ErrorKind::TooLarge);
    let mut peer = ScriptedNode::new();
    Wire::new().run(&mut core, &mut peer);
    assert!(peer.published.is_empty());
}

#[test]
fn the_largest_record_can_be_sent_with_a_small_window() {
    let (mut core, _handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    peer.window = 10_000;
    let sent = now(sender.send(vec![9u8; 16 << 20])).unwrap().unwrap();
    Wire::new().run(&mut core, &mut peer);
    now(sent.durable()).unwrap().unwrap();
    assert_eq!(peer.published[0].1.len(), 16 << 20);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a thread that blocks is what is tested")]
fn a_blocking_thread_can_wait_for_the_futures() {
    struct Unpark(std::thread::Thread);
    impl std::task::Wake for Unpark {
        fn wake(self: std::sync::Arc<Self>) {
            self.0.unpark();
        }
    }
    fn block_on<T>(future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        let waker = std::sync::Arc::new(Unpark(std::thread::current())).into();
        loop {
            match future.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(value) => return value,
                Poll::Pending => std::thread::park(),
            }
        }
    }
    let (mut core, handle, sender) = publisher(PublisherOptions { max_unacknowledged: 2_000, ..options() });
    let user = std::thread::spawn(move || {
        for number in 0..3000u32 {
            block_on(sender.send(number.to_string())).unwrap();
        }
        block_on(sender.flush()).unwrap();
        block_on(sender.close())
    });
    drop(handle);
    let mut peer = ScriptedNode::new();
    let mut wire = Wire { dials: usize::MAX, ..Wire::new() };
    while !core.is_over() {
        wire.run(&mut core, &mut peer);
        std::thread::yield_now();
    }
    user.join().unwrap().unwrap();
    assert_eq!(peer.published(), numbers(0..3000));
}

#[test]
fn a_failed_connection_attempt_is_reported_as_an_event() {
    let (mut core, handle, sender) = publisher(options());
    let sent = send(&sender, 0..1);
    core.disconnected(DisconnectReason::Io("connection refused".to_owned()), Instant(1));
    assert!(matches!(handle.events().try_next(), Some(Event::Lost { .. })));
    assert!(now(sent[0].written()).is_none());
    let mut peer = ScriptedNode::new();
    Wire::new().run(&mut core, &mut peer);
    now(sent[0].durable()).unwrap().unwrap();
}

/// A publisher whose connection is lost after five records, to a node that then knows no producer with a record before `from`.
/// `known_at_first`: what the node says about producers in the first PUBLISH_OPENED.
fn forgotten_after(
    acknowledges: bool,
    known_at_first: Option<KnownProducers>,
    known: Option<KnownProducers>,
) -> (Result<(), ErrorKind>, Vec<String>) {
    let (mut core, _handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    (peer.acknowledges, peer.known) = (acknowledges, known_at_first);
    let mut wire = Wire { dials: usize::MAX, ..Wire::new() };
    let sent = send(&sender, 0..5);
    wire.run(&mut core, &mut peer);
    assert_eq!(peer.published(), numbers(0..5));
    peer.disconnect();
    (peer.acknowledges, peer.known) = (true, known);
    peer.producers.clear();
    wire.run(&mut core, &mut peer);
    let later = now(sender.send("5"));
    wire.run(&mut core, &mut peer);
    let last = later.and_then(Result::ok).unwrap_or_else(|| sent[4].clone());
    (now(last.durable()).unwrap().map_err(|error| error.kind()), peer.published())
}

fn known(from: u64, end: u64) -> Option<KnownProducers> {
    Some(KnownProducers { from: Offset(from), end: Offset(end) })
}

/// NC-PUB-035
#[test]
fn records_in_doubt_are_not_sent_again_to_a_node_that_forgot_the_producer() {
    let (fate, published) = forgotten_after(false, known(0, 0), known(1000, 5000));
    assert_eq!((fate, published), (Err(ErrorKind::Forgotten), numbers(0..5)));
}

/// NC-PUB-035: the log ended at 2000 when the records were sent, so it would know their producer.
#[test]
fn records_in_doubt_are_sent_again_to_a_node_that_would_know_the_producer() {
    let (fate, published) = forgotten_after(false, known(1000, 2000), known(1000, 2000));
    assert_eq!(
        (fate, published.len()),
        (Ok(()), 11),
        "the scripted node keeps what it says it does not have"
    );
}

/// NC-PUB-012, NC-PUB-035
#[test]
fn a_forgotten_publisher_without_records_in_doubt_continues_its_numbers() {
    for (first, then) in [(known(0, 0), known(1000, 5000)), (None, None)] {
        let (fate, published) = forgotten_after(true, first, then);
        assert_eq!((fate, published), (Ok(()), numbers(0..6)));
    }
}

/// NC-PUB-035
#[test]
fn a_partly_stored_batch_is_not_sent_again_to_a_node_that_forgot_the_producer() {
    let (mut core, _handle, sender) = publisher(options());
    let (mut peer, mut wire) = (ScriptedNode::new(), Wire { dials: usize::MAX, ..Wire::new() });
    (peer.acknowledges, peer.known) = (false, known(0, 2000));
    let sent = send(&sender, 0..5);
    wire.run(&mut core, &mut peer);
    peer.disconnect();
    peer.producers.values_mut().for_each(|producer| producer.next = 3);
    wire.run(&mut core, &mut peer);
    let before = peer.published();

    peer.disconnect();
    peer.known = known(1000, 5000);
    peer.producers.clear();
    wire.run(&mut core, &mut peer);
    assert_eq!(peer.published(), before);
    assert_eq!(now(sent[4].durable()).unwrap().unwrap_err().kind(), ErrorKind::Forgotten);
}

/// NC-PUB-057: the node forgets the producer's records, which are before `known from`, but not before the end that it has
/// last reported.
#[test]
fn a_publisher_that_was_forgotten_between_two_reconnects_reports_no_loss() {
    for is_ack_lost in [false, true] {
        let (mut core, _handle, sender) = publisher(options());
        let (mut peer, mut wire) = (ScriptedNode::new(), Wire { dials: usize::MAX, ..Wire::new() });
        (peer.acknowledges, peer.known) = (!is_ack_lost, known(0, 0));
        send(&sender, 0..5);
        wire.run(&mut core, &mut peer);
        peer.sync();
        peer.disconnect();
        (peer.acknowledges, peer.known) = (true, known(0, 1005));
        wire.run(&mut core, &mut peer);

        peer.disconnect();
        peer.known = known(300, 4305);
        peer.producers.clear();
        wire.run(&mut core, &mut peer);
        send(&sender, 5..6);
        wire.run(&mut core, &mut peer);
        now(sender.flush()).unwrap().unwrap();
        assert_eq!(peer.published(), numbers(0..6), "{is_ack_lost}");
    }
}

/// NC-PUB-035
#[test]
fn a_forgotten_publisher_neither_awaits_its_written_records_nor_reports_them_as_lost() {
    let (mut core, _handle, sender) = publisher(options());
    let (mut peer, mut wire) = (ScriptedNode::new(), Wire { dials: usize::MAX, ..Wire::new() });
    (peer.durability, peer.known) = (Durability::Os, known(0, 0));
    send(&sender, 0..5);
    wire.run(&mut core, &mut peer);
    assert!(now(sender.flush()).is_none());
    peer.known = known(1000, 5000);
    for _ in 0..2 {
        peer.disconnect();
        peer.producers.clear();
        wire.run(&mut core, &mut peer);
        now(sender.flush()).unwrap().unwrap();
    }
}

/// NC-MIN-005
#[test]
fn written_records_are_sent_again_to_a_node_that_has_forgotten_only_others() {
    let mut peer = ScriptedNode::new();
    let (mut core, _handle, other) =
        publisher(PublisherOptions { producer: netchan_proto::ProducerId([99; 16]), ..options() });
    send(&other, 0..3);
    Wire::new().run(&mut core, &mut peer);
    peer.sync();
    peer.disconnect();

    let ((mut core, _handle, sender), mut wire) = (publisher(options()), Wire::new());
    core.resend_written();
    (peer.durability, peer.known) = (Durability::Os, known(3, 3));
    send(&sender, 3..5);
    wire.run(&mut core, &mut peer);
    peer.disconnect();
    peer.lose_power();
    peer.producers.clear();
    wire.run(&mut core, &mut peer);
    assert_eq!(peer.published(), numbers(0..5));
}
