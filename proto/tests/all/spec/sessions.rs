//! Two real connections produce the sessions in the spec byte for byte.
//!
//! A session is played in the order of the page: what the connections do not say by themselves is what their owners ask for.

use std::collections::VecDeque;

use bytes::{Buf, BufMut, Bytes};
use netchan_proto::conn::{Connection, ConnectionConfig, Event, Transport};
use netchan_proto::groups::message::JobMessages;
use netchan_proto::limits::PEER_TIMEOUT;
use netchan_proto::subscription::{Delivery, Subscription};
use netchan_proto::wire::{End, FrameHeader, FrameType, Hello, Message, PREFACE, Roles, StreamId, Welcome};
use netchan_proto::{ChannelName, Instant, NodeId, Offset, Position, Side, Start, Token};

use super::form::{BINDING, frame};
use super::pages::{Example, certificate, page};

const NOW: Instant = Instant(0);

/// The frames of a session.
fn messages(session: &[Example]) -> impl Iterator<Item = Message> {
    let frames = session.iter().filter(|line| line.form != "PREFACE");
    frames.filter_map(|line| Some(frame(&line.bytes).ok()?.1))
}

/// A connection that begins as in this session.
fn connection(side: Side, session: &[Example], token: Option<&str>) -> Connection {
    let mut config = ConnectionConfig {
        side,
        node: NodeId([if side == Side::Dialler { 0xd1 } else { 0xe2 }; 16]),
        roles: Roles::NONE,
        nonce: [0; 16],
        token: token.map(|token| Token::new(token).unwrap()),
        grants: std::sync::Arc::default(),
        trusted: false,
        peer_timeout: PEER_TIMEOUT,
    };
    for message in messages(session) {
        match (side, message) {
            (Side::Dialler, Message::Hello(Hello { roles, nonce, .. }))
            | (Side::Listener, Message::Welcome(Welcome { roles, nonce, .. })) => {
                (config.roles, config.nonce) = (roles, nonce);
            }
            _ => {}
        }
    }
    Connection::new(config, NOW)
}

fn said(connection: &mut Connection) -> Bytes {
    let out = connection.outbound();
    out.copy_to_bytes(out.remaining())
}

fn hear(connection: &mut Connection, bytes: &[u8]) -> Vec<Event> {
    connection.read_buf().put_slice(bytes);
    connection.received(bytes.len(), NOW);
    std::iter::from_fn(|| connection.poll_event(NOW).unwrap()).collect()
}

/// Has the owner of a connection ask for this frame.
fn ask(connection: &mut Connection, stream: StreamId, message: Message) {
    match message {
        Message::Open(open) => assert_eq!(connection.open(&open).unwrap(), stream),
        Message::Opened(opened) => connection.opened(stream, &opened),
        Message::Data(range) => connection.data(stream, range.bytes),
        Message::End(end) => connection.end(stream, end),
        Message::Work(work) => assert_eq!(connection.work(&work).unwrap(), stream),
        Message::Call(call) => assert_eq!(connection.call(&call).unwrap(), stream),
        Message::Credit(total) => connection.grant(stream, total),
        Message::Close(_) => connection.close_stream(stream),
        Message::PublishOpen(open) => assert_eq!(connection.publish_open(&open).unwrap(), stream),
        Message::PublishOpened(opened) => connection.publish_opened(stream, &opened),
        Message::Publish(range) => {
            assert!(connection.room(stream) >= range.bytes.len(), "not enough credit");
            connection.publish(stream, range.bytes);
        }
        Message::PublishAck(ack) => connection.publish_ack(stream, &ack),
        Message::PublishClose => connection.publish_close(stream),
        other => panic!("no session asks for {other:?}"),
    }
}

/// Plays a session and compares all bytes. Returns what the owners of the connections were told.
fn play(session: Vec<Example>, token: Option<&str>) -> Vec<Event> {
    play_over(|_| (), session, token)
}

fn play_over(
    set_transport: impl Fn(&mut Connection),
    session: Vec<Example>,
    token: Option<&str>,
) -> Vec<Event> {
    let mut dialler = connection(Side::Dialler, &session, token);
    let mut listener = connection(Side::Listener, &session, token);
    set_transport(&mut dialler);
    set_transport(&mut listener);
    let mut lines = VecDeque::from(session);
    let mut events = Vec::new();
    if !lines.iter().any(|line| line.form == "PREFACE") {
        exchange(&mut dialler, &mut listener, |_, _| {});
    }
    loop {
        events.extend(exchange(&mut dialler, &mut listener, |side, said| take(&mut lines, side, said)));
        let Some(next) = lines.front() else { return events };
        let (stream, message) = frame(&next.bytes).unwrap();
        let side = if next.name == "D" { &mut dialler } else { &mut listener };
        ask(side, stream, message);
    }
}

/// Lets both connections talk until they have nothing to say.
fn exchange(
    dialler: &mut Connection,
    listener: &mut Connection,
    mut compare: impl FnMut(&str, &[u8]),
) -> Vec<Event> {
    let mut events = Vec::new();
    loop {
        let (from_dialler, from_listener) = (said(dialler), said(listener));
        if from_dialler.is_empty() && from_listener.is_empty() {
            return events;
        }
        compare("D", &from_dialler);
        compare("L", &from_listener);
        events.extend(hear(listener, &from_dialler));
        events.extend(hear(dialler, &from_listener));
    }
}

/// Takes the next frames of one side from the session; their bytes must be `said`.
fn take(lines: &mut VecDeque<Example>, side: &str, mut said: &[u8]) {
    while !said.is_empty() {
        let at = lines.iter().position(|line| line.name == side).expect("the session has more lines");
        let line = lines.remove(at).unwrap();
        let len = line.bytes.len().min(said.len());
        assert_eq!(&said[..len], line.bytes, "{side}: {}", line.form);
        said = &said[len..];
    }
}

/// The sessions on a page.
fn sessions(number: &str) -> Vec<Vec<Example>> {
    page(number).blocks().into_iter().filter(|block| block[0].name == "D").collect()
}

/// NC-EXT-003: grease is the first frame of each side once it is READY.
#[test]
fn two_connections_reproduce_the_session_of_the_overview() {
    let events = play(sessions("00").remove(0), None);
    let told: Vec<_> = events.iter().filter(|event| !matches!(event, Event::Ready(_))).collect();
    assert!(
        matches!(told[..], [Event::OpenRequest(..), Event::Opened(..), Event::Data(..), Event::End(..)]),
        "{told:?}"
    );
}

#[test]
fn two_connections_reproduce_the_handshake_with_a_token() {
    let events = play(sessions("04").remove(0), Some("secret"));
    assert!(matches!(events[..], [Event::Ready(_), Event::Ready(_)]), "{events:?}");
}

/// NC-TLS-006
#[test]
fn two_connections_reproduce_the_handshake_over_tls() {
    let tls = |side: &mut Connection| side.set_transport(Transport::Tls(BINDING));
    let events = play_over(tls, sessions("24").remove(0), Some("secret"));
    assert!(matches!(events[..], [Event::Ready(_), Event::Ready(_)]), "{events:?}");
}

/// NC-TLS-014, NC-TLS-015
#[test]
fn two_connections_reproduce_the_handshake_without_an_exporter() {
    let tls = |side: &mut Connection| side.set_listener_certificate(&certificate().bytes);
    let events = play_over(tls, sessions("24").remove(1), Some("secret"));
    assert!(matches!(events[..], [Event::Ready(_), Event::Ready(_)]), "{events:?}");
}

/// NC-FLW-002, NC-STR-024
#[test]
fn two_connections_reproduce_the_publishing_example() {
    let events = play(sessions("10").remove(0), None);
    assert!(events.iter().any(|event| matches!(event, Event::End(_, End::Closed))), "{events:?}");
}

/// NC-WRK-004, NC-WRK-010: streams of a worker and of a caller.
#[test]
fn two_connections_reproduce_the_examples_of_jobs() {
    let sessions = sessions("23");
    assert_eq!(sessions.len(), 2);
    for session in sessions {
        let (mut from_node, mut to_node) = (JobMessages::default(), JobMessages::default());
        for line in &session {
            if let Ok((_, Message::Data(range))) = frame(&line.bytes) {
                if line.name == "L" { from_node.push(range.bytes) } else { to_node.push(range.bytes) }
            }
        }
        for mut messages in [from_node, to_node] {
            while messages.next_message().unwrap().is_some() {}
            assert_eq!(messages.held(), 0, "whole messages");
        }
        let events = play(session, None);
        assert!(matches!(events.last(), Some(Event::End(..))), "{events:?}");
    }
}

/// NC-MIN-003: the subscription of page 00 resumes as the receiver of page 09 does.
#[test]
fn a_receiver_reconnects_as_in_the_example() {
    let mut subscription =
        Subscription::new(ChannelName::new("demo").unwrap(), Start::Earliest, 1 << 20, false);
    subscription.request();
    for message in messages(&sessions("00")[0]) {
        match message {
            Message::Opened(opened) => subscription.on_opened(opened),
            Message::Data(range) => subscription.on_data(range.bytes).unwrap(),
            _ => {}
        }
    }
    let Ok(Some(Delivery::Batch { batch, .. })) = subscription.next_delivery() else { panic!("no batch") };
    let log = subscription.log().unwrap();
    let processed = Position { log, epoch: batch.header().epoch, offset: Offset(1) };

    let session = sessions("09").remove(0);
    let messages: Vec<_> = messages(&session).collect();
    let resumes =
        |message: &Message| matches!(message, Message::Open(open) if open.start == Start::Resume(processed));
    assert!(messages.iter().any(resumes), "it resumes after the first record");
    let events = play(session, None);
    assert!(matches!(events.last(), Some(Event::End(_, End::Sealed { .. }))), "{events:?}");

    // A receiver without a record resumes where it was told that it starts.
    let mut latest = Subscription::new(ChannelName::new("demo").unwrap(), Start::Latest, 1 << 20, false);
    latest.request();
    let opened = messages.into_iter().find_map(|message| match message {
        Message::Opened(opened) => Some(opened),
        _ => None,
    });
    latest.on_opened(opened.unwrap());
    latest.next_delivery().unwrap();
    latest.on_lost();
    assert_eq!(latest.request().start, Start::Resume(processed));
}

/// NC-MIN-004
#[test]
fn a_publisher_reconnects_as_in_the_example() {
    let events = play(sessions("10").remove(1), None);
    let next = events.iter().find_map(|event| match event {
        Event::PublishOpened(_, opened) => Some(opened.next_sequence),
        _ => None,
    });
    let ack = events.iter().find_map(|event| match event {
        Event::PublishAck(_, ack) => Some((ack.first_sequence, ack.count)),
        _ => None,
    });
    assert_eq!((next, ack), (Some(2), Some((2, 1))));
}

/// NC-MIN-001, NC-EXT-003, NC-EXT-008
#[test]
fn a_connection_works_without_grease() {
    let session = sessions("00").remove(0);
    let mut listener = connection(Side::Listener, &session, None);
    let hello: [&[u8]; 5] = [&[1, 1, 0], &[2, 0], &[5; 16], &[6; 16], &[]];
    let hello = hello.concat();
    let kind = FrameType::HELLO;
    let header = FrameHeader { len: hello.len() as u32, kind, stream: StreamId::CONNECTION }.encode();
    let events = hear(&mut listener, &[&PREFACE[..], &header, &hello].concat());
    assert!(matches!(events[..], [Event::Ready(_)]), "{events:?}");
    let open = session.iter().find(|line| line.form.starts_with("OPEN ")).unwrap();
    let events = hear(&mut listener, &open.bytes);
    assert!(matches!(events[..], [Event::OpenRequest(..)]), "{events:?}");
}
