//! Publishers: resuming, sealing, closing and failing.

use std::task::{Context, Poll, Waker};

use netchan_node::{DisconnectReason, ErrorKind, Event, Machine, PublisherCore, PublisherOptions, Sender};
use netchan_proto::wire::{ErrorFrame, Note};
use netchan_proto::{Durability, ErrorCode, Instant, LogId, Offset, Token};

use crate::publishing::{PRODUCER, kind, now, numbers, options, poll, publisher, send};
use crate::scripted_node::{ScriptedNode, client_node_with};
use crate::wire::{WakeCount, Wire};

#[test]
fn records_lost_by_the_node_are_reported() {
    let (mut core, handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    peer.durability = Durability::Os;
    let mut wire = Wire::new();
    let mut sent = send(&sender, 0..2);
    wire.run(&mut core, &mut peer);
    peer.sync();
    for batch in 1..4 {
        sent.extend(send(&sender, batch * 2..batch * 2 + 2));
        wire.run(&mut core, &mut peer);
    }
    peer.disconnect();
    peer.lose_power();
    assert_eq!(peer.published(), numbers(0..2));
    wire.run(&mut core, &mut peer);
    // 2..8 were acknowledged as written, and are not kept any more.
    assert_eq!(peer.published(), numbers(0..2));
    let lost = std::iter::from_fn(|| handle.events().try_next())
        .find_map(|event| if let Event::RolledBack { from, to } = event { Some((from, to)) } else { None });
    assert_eq!(lost, Some((2, 8)));
    let after = send(&sender, 8..9);
    wire.run(&mut core, &mut peer);
    peer.sync();
    wire.run(&mut core, &mut peer);
    now(sent[1].durable()).unwrap().unwrap();
    assert_eq!(kind(now(sent[2].durable())), ErrorKind::Poisoned);
    assert_eq!(kind(now(sent[7].durable())), ErrorKind::Poisoned);
    assert_eq!(kind(now(after[0].durable())), ErrorKind::Poisoned, "it stands for the earlier records too");
    assert_eq!(kind(now(sender.flush())), ErrorKind::Poisoned, "not everything is durable");
    assert_eq!(peer.published(), ["0", "1", "8"]);
}

/// NC-PUB-056
#[test]
fn after_a_loss_each_wait_for_durability_fails_and_so_does_close() {
    let (mut core, _handle, sender) = publisher(options());
    let (mut peer, mut wire) = (ScriptedNode::new(), Wire::new());
    peer.durability = Durability::Os;
    send(&sender, 0..2);
    wire.run(&mut core, &mut peer);
    peer.disconnect();
    peer.lose_power();
    let later = send(&sender, 2..3);
    let (mut durable, (woken, waker)) = (Box::pin(later[0].durable()), WakeCount::new());
    assert!(durable.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    wire.run(&mut core, &mut peer);

    assert_eq!(woken.count(), 1);
    assert_eq!(kind(now(durable)), ErrorKind::Poisoned);
    assert_eq!(now(sender.append(["refused"])).unwrap().unwrap_err().kind(), ErrorKind::Poisoned);
    let mut closing = Box::pin(sender.close());
    assert!(poll(&mut closing).is_pending());
    wire.run(&mut core, &mut peer);
    assert_eq!(kind(now(closing)), ErrorKind::Poisoned);
    assert_eq!(peer.published(), ["2"]);
}

/// NC-MIN-005
#[test]
fn written_records_are_sent_again_on_request_up_to_the_limit() {
    for (size, expected) in [(1, 0..6), (1_000_000, 2..6)] {
        let (mut core, handle, sender) = publisher(options());
        core.resend_written();
        let (mut peer, mut wire) = (ScriptedNode::new(), Wire::new());
        peer.durability = Durability::Os;
        let text = |number: u64| number.to_string().repeat(size);
        let mut last = None;
        for number in 0..6 {
            last = Some(now(sender.send(text(number))).unwrap().unwrap());
            wire.run(&mut core, &mut peer);
        }
        for _ in 0..2 {
            peer.disconnect();
            peer.lose_power();
            wire.run(&mut core, &mut peer);
        }
        let lost = std::iter::from_fn(|| handle.events().try_next())
            .find_map(|event| if let Event::RolledBack { to, .. } = event { Some(to) } else { None });
        assert_eq!(lost.unwrap_or(0), expected.start);
        assert_eq!(last.unwrap().offset(), Some(Offset(5 - expected.start)));
        assert!(peer.published().into_iter().eq(expected.map(text)));
    }
}

#[test]
fn a_resuming_sender_ends_when_the_node_has_lost_written_records_and_the_next_one_sends_them() {
    let mut peer = ScriptedNode::new();
    peer.durability = Durability::Os;
    let mut wire = Wire::new();
    let resuming = || publisher(PublisherOptions { resume: true, ..options() });
    let (mut core, _handle, sender) = resuming();
    wire.run(&mut core, &mut peer);
    send(&sender, 0..2);
    wire.run(&mut core, &mut peer);
    peer.sync();
    send(&sender, 2..8);
    wire.run(&mut core, &mut peer);
    peer.disconnect();
    peer.lose_power();
    wire.run(&mut core, &mut peer);
    let error = now(sender.send("8")).unwrap().unwrap_err().to_string();
    assert!(error.contains("lost at least 6 of the records"), "{error}");

    let (mut core, _handle, sender) = resuming();
    wire.dials = 10;
    wire.run(&mut core, &mut peer);
    assert_eq!(now(sender.producer()).unwrap().unwrap().next_sequence, 2);
    send(&sender, 2..9);
    wire.run(&mut core, &mut peer);
    assert_eq!(peer.published(), numbers(0..9));
}

#[test]
fn resuming_continues_from_the_stored_sequence() {
    let mut peer = ScriptedNode::new();
    let mut wire = Wire::new();
    let (mut core, _handle, sender) = publisher(options());
    assert!(now(sender.producer()).is_none());
    send(&sender, 0..7);
    now(sender.note(7, Note::new("at 7").unwrap())).unwrap().unwrap();
    send(&sender, 7..9);
    wire.run(&mut core, &mut peer);
    drop((core, sender));

    let (mut core, _handle, sender) = publisher(PublisherOptions { resume: true, ..options() });
    let mut waiting = Box::pin(sender.send("9"));
    assert!(poll(&mut waiting).is_pending(), "which sequence it has is not known yet");
    let (woken, waker) = WakeCount::new();
    let mut asking = Box::pin(sender.producer());
    assert!(asking.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    wire.dials = 10;
    wire.run(&mut core, &mut peer);
    assert_eq!(woken.count(), 1);
    let producer = now(asking).unwrap().unwrap();
    assert_eq!((producer.id, producer.next_sequence), (PRODUCER, 9));
    assert_eq!(&producer.note.bytes()[..], b"at 7");
    assert!(poll(&mut waiting).is_ready());
    wire.run(&mut core, &mut peer);
    assert_eq!(peer.published(), numbers(0..10));
}

/// NC-PUB-030
#[test]
fn a_note_stays_between_its_records_after_a_cut_at_any_byte() {
    let play = |wire: &mut Wire| {
        let (mut core, handle, sender) = publisher(options());
        let mut peer = ScriptedNode::new();
        for chunk in 0..5 {
            now(sender.note(u64::from(chunk) * 4, Note::new(chunk.to_string()).unwrap())).unwrap().unwrap();
            send(&sender, chunk * 4..chunk * 4 + 4);
        }
        let _ = now(handle.close());
        wire.run(&mut core, &mut peer);
        assert!(core.is_over());
        assert_eq!(&peer.producers[&PRODUCER].note.bytes()[..], b"4");
        assert!(peer.notes.iter().all(|(noted, next)| noted == next), "{:?}", peer.notes);
        peer.published()
    };
    let mut whole = Wire::new();
    assert_eq!(play(&mut whole), numbers(0..20));
    for cut in 1..whole.passed_to_peer {
        assert_eq!(play(&mut Wire { to_peer: cut, ..Wire::new() }), numbers(0..20), "cut at {cut}");
    }
    for cut in 1..whole.passed_to_client {
        assert_eq!(play(&mut Wire { to_client: cut, ..Wire::new() }), numbers(0..20), "cut at {cut}");
    }
}

#[test]
fn a_note_for_another_sequence_is_refused() {
    let (_core, _handle, sender) = publisher(options());
    send(&sender, 0..2);
    assert_eq!(kind(now(sender.note(1, Note::default()))), ErrorKind::Config);
}

#[test]
fn a_producer_id_that_another_program_uses_is_an_error() {
    let mut peer = ScriptedNode::new();
    let (mut core, _handle, sender) = publisher(options());
    send(&sender, 0..3);
    Wire::new().run(&mut core, &mut peer);
    let (mut core, _handle, sender) = publisher(options());
    let sent = send(&sender, 0..1);
    Wire::new().run(&mut core, &mut peer);
    assert_eq!(kind(now(sent[0].written())), ErrorKind::Superseded);
    assert_eq!(peer.published(), numbers(0..3));
}

/// NC-PUB-039: each of two programs has as many records as the other, so that their sequence numbers look right.
#[test]
fn records_of_another_program_do_not_pass_for_unacknowledged_ones() {
    for order in ["abab", "baba", "abba", "aabb", "bbaa"] {
        let mut peer = ScriptedNode::new();
        let resuming = || publisher(PublisherOptions { resume: true, ..options() });
        let mut wires = [Wire::new(), Wire::new()];
        let mut programs = [resuming(), resuming()];
        for (core, wire) in programs.iter_mut().zip(&mut wires) {
            wire.dials = 10;
            wire.run(&mut core.0, &mut peer);
        }
        let mut sent = [Vec::new(), Vec::new()];
        for (program, name) in ["a", "b"].into_iter().enumerate() {
            let sender = &programs[program].2;
            now(sender.note(0, Note::new(name).unwrap())).unwrap().unwrap();
            sent[program] = (0..3).map(|_| now(sender.send(name)).unwrap().unwrap()).collect();
        }
        for program in order.bytes().map(|name| usize::from(name - b'a')) {
            peer.disconnect();
            wires[program].run(&mut programs[program].0, &mut peer);
        }
        let first = usize::from(order.as_bytes()[0] - b'a');
        assert!(sent[first].iter().all(|sent| now(sent.written()).unwrap().is_ok()), "{order}");
        assert_eq!(kind(now(sent[1 - first][0].written())), ErrorKind::Superseded, "{order}");
        assert_eq!(peer.published().len(), 3, "{order}");
    }
}

#[test]
fn a_final_error_fails_all_unacknowledged_records() {
    let cases = [
        (ErrorCode::SEALED, ErrorKind::Sealed),
        (ErrorCode::DELETED, ErrorKind::Deleted),
        (ErrorCode::DENIED, ErrorKind::Denied),
        (ErrorCode::NO_CHANNEL, ErrorKind::NoChannel),
    ];
    for (code, expected) in cases {
        let (mut core, handle, sender) = publisher(options());
        let mut peer = ScriptedNode::new();
        let mut wire = Wire::new();
        let safe = send(&sender, 0..2);
        wire.run(&mut core, &mut peer);
        peer.acknowledges = false;
        let unsure = send(&sender, 2..4);
        wire.run(&mut core, &mut peer);
        peer.disconnect();
        wire.dials = 0;
        wire.run(&mut core, &mut peer);
        wire.dials = 1;
        peer.refuse = Some(ErrorFrame::new(code, "no"));
        let unsent = send(&sender, 4..5);
        let mut flush = sender.flush();
        assert!(poll(&mut flush).is_pending());
        wire.run(&mut core, &mut peer);
        assert!(core.is_over());
        now(safe[1].durable()).unwrap().unwrap();
        let error = now(unsure[0].durable()).unwrap().unwrap_err();
        assert_eq!(error.kind(), expected);
        assert!(error.to_string().contains("record 2 may or may not be in the channel"), "{error}");
        let error = now(unsent[0].written()).unwrap().unwrap_err();
        assert!(error.to_string().contains("record 4 was not sent"), "{error}");
        assert!(matches!(poll(&mut flush), Poll::Ready(Err(_))));
        assert_eq!(sender.try_send("x").unwrap_err().kind(), expected);
        assert_eq!(kind(now(handle.close())), expected);
        assert_eq!(now(sender.info()).unwrap().unwrap_err().kind(), expected);
    }
}

#[test]
fn a_wrong_token_ends_the_publisher() {
    let node = client_node_with(Some(Token::new("wrong").unwrap()));
    let (mut core, handle) = PublisherCore::new(&node, options());
    let sender = Sender::remote(handle);
    let mut peer = ScriptedNode::new();
    peer.token = Some(Token::new("right").unwrap());
    let sent = send(&sender, 0..1);
    let mut wire = Wire::new();
    wire.run(&mut core, &mut peer);
    assert_eq!(kind(now(sent[0].written())), ErrorKind::Auth);
    assert_eq!(wire.dials, 9);
}

#[test]
fn a_full_disk_is_retried() {
    let (mut core, _handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    peer.refuse = Some(ErrorFrame::new(ErrorCode::DISK_FULL, "full"));
    let sent = send(&sender, 0..1);
    let mut wire = Wire { dials: 3, ..Wire::new() };
    wire.run(&mut core, &mut peer);
    assert_eq!(peer.opens, 3);
    peer.refuse = None;
    wire.dials = 1;
    wire.run(&mut core, &mut peer);
    now(sent[0].durable()).unwrap().unwrap();
}

/// NC-PUB-058
#[test]
fn a_recreated_channel_ends_the_publisher() {
    let (mut core, _handle, sender) = publisher(options());
    let mut wire = Wire::new();
    send(&sender, 0..1);
    wire.run(&mut core, &mut ScriptedNode::new());
    let mut peer = ScriptedNode::new();
    peer.log = LogId([8; 16]);
    let sent = send(&sender, 1..2);
    wire.run(&mut core, &mut peer);
    assert_eq!(kind(now(sent[0].written())), ErrorKind::OtherLog);
    assert!(peer.published.is_empty());
}

#[test]
fn sealing_follows_all_records_after_a_cut_at_any_byte() {
    let play = |wire: &mut Wire| {
        let (mut core, _handle, sender) = publisher(options());
        let mut peer = ScriptedNode::new();
        let sent = send(&sender, 0..10);
        let mut sealing = Box::pin(sender.seal());
        assert!(poll(&mut sealing).is_pending());
        assert_eq!(sender.try_send("late").unwrap_err().kind(), ErrorKind::Sealed);
        wire.run(&mut core, &mut peer);
        assert!(peer.sealed);
        assert_eq!(now(sealing).unwrap().unwrap(), Offset(10));
        now(sent[9].durable()).unwrap().unwrap();
        assert_eq!(sender.try_send("late").unwrap_err().kind(), ErrorKind::Sealed);
        let mut info = Box::pin(sender.info());
        assert!(poll(&mut info).is_pending());
        let mut closing = Box::pin(sender.close());
        assert!(poll(&mut closing).is_pending());
        wire.run(&mut core, &mut peer);
        assert!(now(info).unwrap().unwrap().sealed);
        now(closing).unwrap().unwrap();
        peer.published()
    };
    let mut whole = Wire::new();
    assert_eq!(play(&mut whole), numbers(0..10));
    for cut in 1..whole.passed_to_peer {
        assert_eq!(play(&mut Wire { to_peer: cut, ..Wire::new() }), numbers(0..10), "cut at {cut}");
    }
    for cut in 1..whole.passed_to_client {
        assert_eq!(play(&mut Wire { to_client: cut, ..Wire::new() }), numbers(0..10), "cut at {cut}");
    }
}

#[test]
fn a_channel_sealed_by_another_refuses_records() {
    let mut peer = ScriptedNode::new();
    peer.sealed = true;
    let (mut core, _handle, sender) = publisher(options());
    let mut wire = Wire::new();
    wire.run(&mut core, &mut peer);
    assert_eq!(now(sender.producer()).unwrap().unwrap().next_sequence, 0);
    let mut info = Box::pin(sender.info());
    assert!(poll(&mut info).is_pending());
    wire.run(&mut core, &mut peer);
    assert!(now(info).unwrap().unwrap().sealed);
    let sent = send(&sender, 0..1);
    wire.run(&mut core, &mut peer);
    assert_eq!(kind(now(sent[0].written())), ErrorKind::Sealed);
    assert_eq!(sender.try_send("x").unwrap_err().kind(), ErrorKind::Sealed);
}

#[test]
fn requests_wait_until_the_channel_exists() {
    let (mut core, _handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    peer.making = true;
    let mut info = Box::pin(sender.info());
    let mut sealing = Box::pin(sender.seal());
    assert!(poll(&mut info).is_pending() && poll(&mut sealing).is_pending());
    let mut wire = Wire::new();
    wire.run(&mut core, &mut peer);
    assert!(poll(&mut info).is_pending() && poll(&mut sealing).is_pending());
    peer.making = false;
    wire.run(&mut core, &mut peer);
    assert_eq!(now(info).unwrap().unwrap().name, crate::scripted_node::name());
    assert_eq!(now(sealing).unwrap().unwrap(), Offset(0));
}

#[test]
fn unacknowledged_notes_are_limited() {
    let (mut core, _handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    peer.acknowledges = false;
    for number in 0..100 {
        now(sender.note(u64::from(number), Note::new(number.to_string()).unwrap())).unwrap().unwrap();
        send(&sender, number..number + 1);
    }
    let mut wire = Wire::new();
    wire.run(&mut core, &mut peer);
    assert_eq!(peer.published(), numbers(0..32));
    peer.acknowledges = true;
    peer.disconnect();
    wire.run(&mut core, &mut peer);
    assert_eq!(peer.published(), numbers(0..100));
    assert_eq!(&peer.producers[&PRODUCER].note.bytes()[..], b"99");
}

#[test]
fn losing_the_only_byte_stream_fails_waiting_records() {
    let (mut core, _handle, sender) = publisher(options());
    let sent = send(&sender, 0..1);
    core.disconnected(DisconnectReason::Final("the stream ended".to_owned()), Instant(1));
    assert!(core.is_over());
    assert_eq!(kind(now(sent[0].written())), ErrorKind::Unreachable);
}

#[test]
fn closing_from_the_driver_sends_all_records_first() {
    let (mut core, _handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    let sent = send(&sender, 0..3);
    core.begin_close();
    assert_eq!(sender.try_send("x").unwrap_err().kind(), ErrorKind::Closed);
    Wire::new().run(&mut core, &mut peer);
    assert!(core.is_over());
    now(sent[2].durable()).unwrap().unwrap();
}

#[test]
fn dropping_the_last_handle_sends_all_records_and_ends() {
    let (mut core, handle, sender) = publisher(options());
    let mut peer = ScriptedNode::new();
    let sent = send(&sender, 0..5);
    drop(handle);
    let mut wire = Wire { dials: 0, ..Wire::new() };
    wire.run(&mut core, &mut peer);
    assert!(!core.is_over());
    drop(sender);
    wire.dials = 3;
    wire.run(&mut core, &mut peer);
    assert!(core.is_over());
    assert_eq!(peer.published(), numbers(0..5));
    now(sent[4].durable()).unwrap().unwrap();
}

#[test]
fn dropping_the_publisher_fails_waiting_records() {
    let (core, _handle, sender) = publisher(options());
    let sent = send(&sender, 0..1);
    let mut sealing = Box::pin(sender.seal());
    assert!(poll(&mut sealing).is_pending());
    drop(core);
    assert_eq!(kind(now(sent[0].durable())), ErrorKind::Closed);
    assert_eq!(now(sealing).unwrap().unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(sender.try_send("x").unwrap_err().kind(), ErrorKind::Closed);
}

#[test]
fn closing_an_unused_publisher_ends_it_at_once() {
    let (mut core, handle, sender) = publisher(options());
    let mut closing = Box::pin(handle.close());
    assert!(poll(&mut closing).is_pending());
    core.work(Instant(1), Waker::noop());
    assert!(core.is_over());
    now(closing).unwrap().unwrap();
    assert_eq!(sender.try_send("x").unwrap_err().kind(), ErrorKind::Closed);
}
