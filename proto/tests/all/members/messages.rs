//! Messages between members.

use std::time::Duration;

use bytes::Bytes;
use netchan_proto::limits::{
    LONG_MESSAGE_TIME, MAX_INBOX, MAX_INBOX_BYTES, MAX_LONG_MESSAGE, MAX_MEMBER_MESSAGE, MAX_OUTBOX,
    MEMBER_MEMORY,
};
use netchan_proto::members::{Config, Event, MessageId, SendError, Undelivered};
use netchan_proto::wire::MessagePart;

use super::net::{Net, address, config, id, slow};

const SECOND: Duration = Duration::from_secs(1);

fn outcomes(net: &Net) -> Vec<(MessageId, Result<(), Undelivered>)> {
    let events = net.events.iter().filter_map(|(_, _, event)| match event {
        Event::Delivery { message, result, .. } => Some((*message, *result)),
        _ => None,
    });
    events.collect()
}

/// NC-MEM-050
#[test]
fn messages_arrive_once_and_in_order_while_a_third_of_all_datagrams_is_lost() {
    let mut net = Net::of(1..=3);
    let mut count = 0u32;
    net.filter(move |_| {
        count += 1;
        !count.is_multiple_of(3)
    });
    let mut received = Vec::new();
    for round in 0..20u8 {
        let now = net.now;
        for part in 0..10 {
            net.node(1).send(now, id(2), vec![round, part].into()).unwrap();
        }
        net.run(SECOND * 2);
        received.extend(std::iter::from_fn(|| net.node(2).poll_message()).map(|message| message.bytes));
    }
    net.run(SECOND * 10);
    received.extend(std::iter::from_fn(|| net.node(2).poll_message()).map(|message| message.bytes));
    let expected: Vec<_> =
        (0..20).flat_map(|round| (0..10).map(move |part| Bytes::from(vec![round, part]))).collect();
    assert_eq!(received, expected);
    assert!(outcomes(&net).iter().all(|(_, result)| result.is_ok()));
    assert_eq!(outcomes(&net).len(), 200);
}

/// NC-MEM-051
#[test]
fn a_full_inbox_is_told_to_the_sender() {
    let mut net = Net::of(1..=2);
    for _ in 0..MAX_INBOX / 32 {
        let now = net.now;
        (0..32).for_each(|_| assert!(net.node(1).send(now, id(2), "x".into()).is_ok()));
        net.run(SECOND / 10);
    }
    assert!(outcomes(&net).iter().all(|(_, result)| result.is_ok()));
    net.events.clear();
    let now = net.now;
    let refused = net.node(1).send(now, id(2), "one too many".into()).unwrap();
    net.run(SECOND / 10);
    assert_eq!(outcomes(&net), [(refused, Err(Undelivered::InboxFull))]);
    assert!(net.node(2).poll_message().is_some());
    let now = net.now;
    net.node(1).send(now, id(2), "fits".into()).unwrap();
    net.run(SECOND / 10);
    assert_eq!(outcomes(&net).last().unwrap().1, Ok(()));
}

#[test]
fn what_cannot_be_sent_is_refused() {
    let mut net = Net::of(1..=2);
    let now = net.now;
    let send = |net: &mut Net, to, len| net.node(1).send(now, to, vec![7; len].into());
    assert_eq!(send(&mut net, id(9), 1), Err(SendError::NotMember));
    assert_eq!(send(&mut net, id(2), MAX_MEMBER_MESSAGE + 1), Err(SendError::TooLong));
    (0..MAX_OUTBOX).for_each(|_| assert!(send(&mut net, id(2), MAX_MEMBER_MESSAGE).is_ok()));
    assert_eq!(send(&mut net, id(2), 1), Err(SendError::Full));
    net.run(SECOND);
    assert_eq!(std::iter::from_fn(|| net.node(2).poll_message()).count(), MAX_OUTBOX);
}

/// NC-MEM-052
#[test]
fn messages_to_a_member_that_dies_or_is_restarted_are_reported_as_undelivered() {
    let mut net = Net::of(1..=3);
    net.kill(2);
    let now = net.now;
    net.node(1).send(now, id(2), "never".into()).unwrap();
    net.run(SECOND * 10);
    assert_eq!(outcomes(&net), [(MessageId(1), Err(Undelivered::Gone))]);

    net.kill(3);
    let now = net.now;
    net.node(1).send(now, id(3), "to the earlier run".into()).unwrap();
    net.start_as(config(3, 2), address(3), &[address(1)]);
    net.run(SECOND);
    assert_eq!(outcomes(&net).last(), Some(&(MessageId(1), Err(Undelivered::Gone))));
    let now = net.now;
    net.node(1).send(now, id(3), "to this run".into()).unwrap();
    net.run(SECOND);
    assert_eq!(net.node(3).poll_message().unwrap().bytes, "to this run");
}

/// NC-MEM-054
#[test]
fn messages_reach_a_member_that_slept_until_it_was_forgotten() {
    let mut net = Net::new();
    net.start_as(Config { timing: slow(), ..config(1, 1) }, address(1), &[]);
    net.start(2, &[address(1)]);
    net.run(SECOND * 2);
    let send = |net: &mut Net, message: &'static str| {
        let now = net.now;
        net.node(1).send(now, id(2), message.into()).unwrap();
        net.run(SECOND);
        net.node(2).poll_message().map(|message| message.bytes)
    };
    for message in ["one", "two", "three"] {
        assert_eq!(send(&mut net, message).unwrap(), message);
    }
    net.paused.insert(address(2));
    net.run(MEMBER_MEMORY + SECOND * 60);
    assert_eq!(net.node(1).nodes().count(), 0, "it is forgotten");
    net.paused.clear();
    net.run(SECOND * 20);
    assert_eq!(net.known(1), ["n2"]);
    assert_eq!(send(&mut net, "four").unwrap(), "four");
    assert_eq!(outcomes(&net), [1, 2, 3, 4].map(|number| (MessageId(number), Ok(()))));
}

#[test]
fn a_broadcast_reaches_all_members() {
    let mut net = Net::of(1..=9);
    let now = net.now;
    let sent = net.node(5).broadcast(now, &"hello".into());
    assert!(sent.len() == 8 && sent.iter().all(|(_, result)| result.is_ok()));
    net.run(SECOND / 10);
    for node in (1..=9).filter(|node| *node != 5) {
        let message = net.node(node).poll_message().unwrap();
        assert_eq!((message.from, message.bytes), (id(5), "hello".into()));
    }
}

// NC-MEM-110, NC-MEM-111, NC-MEM-112
#[test]
fn a_long_message_arrives_whole_and_once_and_those_given_up_free_their_room() {
    let mut net = Net::of(1..=2);
    let [from, to] = [1, 2].map(|node| net.node(node).me().session);
    let message = Bytes::from(vec![7; MAX_LONG_MESSAGE]);
    let parts = |number| MessagePart::split(from, to, number, &message);
    let upload = |net: &mut Net, parts: &[MessagePart]| {
        let now = net.now;
        parts.iter().try_for_each(|part| net.node(2).handle_part(now, part))
    };
    assert_eq!(upload(&mut net, &MessagePart::split(from, from, 1, &message)), Err(Undelivered::Gone));
    upload(&mut net, &parts(1)).unwrap();
    (2..=40).for_each(|number| upload(&mut net, &parts(number)[..1]).unwrap());
    assert_eq!(upload(&mut net, &parts(40)[2..]), Err(Undelivered::Gone));
    assert!(!net.node(2).has_messages());
    for number in [40, 1, 1] {
        let now = net.now;
        net.node(1).send_long(now, id(2), number).unwrap();
    }
    net.run(SECOND);
    assert_eq!(Vec::from_iter(outcomes(&net).iter().map(|(_, result)| result.is_ok())), [false, true, false]);
    assert!(net.node(2).poll_message().unwrap().bytes == message && !net.node(2).has_messages());

    let kept = (50..99).take_while(|number| upload(&mut net, &parts(*number)).is_ok()).count();
    assert_eq!(kept, MAX_INBOX_BYTES / MAX_LONG_MESSAGE);
    net.run(LONG_MESSAGE_TIME + SECOND * 11);
    upload(&mut net, &parts(99)).unwrap();
}
