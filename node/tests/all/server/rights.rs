//! Every request of the protocol with every right, for channels that the token's pattern matches and for others.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use netchan_node::{Served, Tokens};
use netchan_proto::conn::{Connection, ConnectionConfig, ConnectionError, Event};
use netchan_proto::limits::MAX_CURSORS;
use netchan_proto::wire::{
    Assign, Call, CursorKey, CursorSet, Cursors, FRAME_HEADER_LEN, FrameHeader, FrameType, List, Message,
    Open, PublishOpen, Readers, Reply, Request, SettingsChange, StreamId, Watch, Work,
};
use netchan_proto::{
    CursorName, ErrorCode, Instant, Offset, Partitions, Pattern, Permissions, Positions, ProducerId,
    Settings, Side, Start, Timestamp, Token,
};

use crate::test_node::{Link, TestNode, name, peer_config};

const NONE: Permissions = Permissions::NONE;
const READ: Permissions = Permissions::READ;
const STATUS: Permissions = Permissions::STATUS;
const CURSORS: Permissions = Permissions::CURSORS;

type Send = dyn Fn(&mut Connection, &str) -> StreamId;

/// A frame that opens a stream.
struct Row {
    kind: FrameType,
    /// The rights that it needs.
    needs: Permissions,
    /// Whether it needs them for the channel that it names.
    names_channel: bool,
    send: Box<Send>,
}

fn key(channel: &str) -> CursorKey {
    CursorKey { channel: name(channel), cursor: CursorName::new("c").unwrap() }
}

fn work(channel: &str) -> Work {
    Work {
        name: name(channel),
        group: CursorName::new("g").unwrap(),
        worker: "w".to_owned(),
        assign: Assign::Any,
        wait: false,
        room: 1,
        max_attempts: 1,
        lease: Duration::from_secs(1),
        credit: 1 << 16,
    }
}

fn open(channel: &str) -> Open {
    Open { name: name(channel), start: Start::Earliest, wait: true, credit: 1 << 20, filter: None }
}

/// The requests among the examples of the spec, each as a row.
fn requests() -> impl Iterator<Item = Row> {
    include_str!("../../../../spec/vectors.json").lines().filter_map(|example| {
        let bytes = example.split_once(r#""bytes": ""#)?.1.split_once('"')?.0;
        let bytes = bytes.as_bytes().chunks(2).map(|digits| std::str::from_utf8(digits).unwrap());
        let bytes: Vec<u8> = bytes.map(|digits| u8::from_str_radix(digits, 16).unwrap()).collect();
        let (header, payload) = bytes.split_first_chunk()?;
        let header = FrameHeader::decode(header).ok()?;
        let Ok(Message::Request(request)) = Message::decode(&header, Bytes::copy_from_slice(payload)) else {
            return None;
        };
        let names_channel = request.channel().is_some();
        // The second page of a list is the only one with a name for which no right is needed.
        let has_name = [r#""demo""#, r#""orders/eu""#, r#""sums""#].iter().any(|name| example.contains(name));
        assert_eq!(names_channel, has_name && header.kind != FrameType::LIST, "{example}");
        let needs = header.kind.access()?.right;
        let send =
            move |peer: &mut Connection, channel: &str| peer.request(renamed(&request, channel)).unwrap();
        Some(Row { kind: header.kind, needs, names_channel, send: Box::new(send) })
    })
}

/// The same request for another channel.
fn renamed(request: &Request, channel: &str) -> Request {
    if let Request::PatternCursor(asked) = request {
        let mut inside = asked.clone();
        inside.pattern = "in/*".parse().unwrap();
        return Request::PatternCursor(inside);
    }
    let Some(from) = request.channel() else { return request.clone() };
    let named = |name: &str| [&[u8::try_from(name.len()).unwrap()], name.as_bytes()].concat();
    let (from, to) = (named(from.as_str()), named(channel));
    let (mut frame, stream) = (Vec::new(), StreamId::first(Side::Dialler));
    Message::Request(request.clone()).encode(stream, &mut frame);
    let (mut payload, mut rest) = (Vec::new(), &frame[FRAME_HEADER_LEN..]);
    while let Some((first, others)) = rest.split_first() {
        rest = rest.strip_prefix(&*from).inspect(|_| payload.extend(&to)).unwrap_or_else(|| {
            payload.push(*first);
            others
        });
    }
    let header = FrameHeader { len: u32::try_from(payload.len()).unwrap(), kind: request.kind(), stream };
    match Message::decode(&header, payload.into()) {
        Ok(Message::Request(renamed)) => renamed,
        other => panic!("{other:?}"),
    }
}

/// All frames that open a stream.
fn rows() -> Vec<Row> {
    let opening = |kind, needs, names_channel, send: fn(&mut Connection, &str) -> StreamId| Row {
        kind,
        needs,
        names_channel,
        send: Box::new(send),
    };
    let opening = [
        opening(FrameType::OPEN, READ, true, |peer, channel| peer.open(&open(channel)).unwrap()),
        opening(FrameType::PUBLISH_OPEN, Permissions::PUBLISH, true, |peer, channel| {
            let open = PublishOpen {
                name: name(channel),
                create: false,
                durability: None,
                producer: ProducerId([5; 16]),
                content: None,
                partitions: None,
                settings: Settings::default(),
                required: Settings::default(),
            };
            peer.publish_open(&open).unwrap()
        }),
        opening(FrameType::WATCH, READ, false, |peer, _| {
            peer.watch(&Watch { pattern: Pattern::new("**").unwrap() }).unwrap()
        }),
        opening(FrameType::WATCH_ENDS, READ, false, |peer, _| {
            peer.watch_ends(&Watch { pattern: Pattern::new("**").unwrap() }).unwrap()
        }),
        opening(FrameType::WORK, READ.and(CURSORS), true, |peer, channel| peer.work(&work(channel)).unwrap()),
        opening(FrameType::CALL, Permissions::PUBLISH, true, |peer, channel| {
            let group = CursorName::new("g").unwrap();
            peer.call(&Call { name: name(channel), group, credit: 1 << 16 }).unwrap()
        }),
    ];
    opening.into_iter().chain(requests()).collect()
}

/// A new request needs an example in the spec, and another new frame a row above.
#[test]
fn the_table_has_every_frame_that_opens_a_stream() {
    let rows: BTreeSet<_> = rows().iter().map(|row| row.kind.to_string()).collect();
    let opens = |kind: &&FrameType| kind.access().is_some();
    let all: BTreeSet<_> = FrameType::ALL.iter().filter(opens).map(ToString::to_string).collect();
    assert_eq!(rows, all);
}

/// A peer with the token `secret`.
fn with_token(node: &TestNode, secret: &str) -> Link {
    let token = Some(Token::new(secret).unwrap());
    Link::of(node, ConnectionConfig { token, ..peer_config(Side::Dialler) })
}

/// NC-ADM-031, NC-ADM-040, NC-ADM-041: a refusal is the same whether the channel exists or not.
#[test]
fn a_right_permits_its_own_requests_for_channels_that_match() {
    let mut cells = 0;
    for row in rows() {
        for (is_inside, channel, missing) in
            [(true, "in/there", "in/nowhere"), (false, "out/there", "out/nowhere")]
        {
            let node = TestNode::new();
            let log = node.log(channel);
            node.fill(&log, 3, false);
            let is_permitted = |may: Permissions| may.has(row.needs) && (is_inside || !row.names_channel);
            let single = Permissions::EACH.iter().map(|(right, _)| *right);
            let mut all: Vec<_> = single.chain([NONE, row.needs, Permissions::ALL]).collect();
            // What is permitted may change the channel.
            all.sort_by_key(|may| is_permitted(*may));
            for may in all {
                let what = format!("{} for {channel} with the right to {may}", row.kind);
                node.core.set_tokens(Tokens::new().main("the first").grant_on("some", may, "in/**")).unwrap();
                let mut link = with_token(&node, "some");
                let served = (row.send)(&mut link.peer, channel);
                let nowhere = (row.send)(&mut link.peer, missing);
                link.pump();
                let errors = [served, nowhere].map(|id| link.stream_error(id));
                cells += 1;
                if is_permitted(may) {
                    let codes = errors.map(|error| error.map(|error| error.code));
                    assert!(!codes.contains(&Some(ErrorCode::PERMISSION)), "{what}: {codes:?}");
                    continue;
                }
                let [served, nowhere] =
                    errors.map(|error| error.unwrap_or_else(|| panic!("{what} was permitted")));
                assert_eq!((served.code, served.retryable), (ErrorCode::PERMISSION, false), "{what}");
                let lacking =
                    if is_inside || !row.names_channel { may.lacking(row.needs) } else { row.needs };
                assert!(served.text.contains(&lacking.to_string()), "{what}: {}", served.text);
                assert_eq!(served, nowhere, "{what}: nothing else is told");
                assert!(!node.store.contains(&name(missing)) && node.store.contains(&name(channel)));
                assert!(node.store.cursors().list(None, None, 1).is_empty(), "{what}");
                let state = (log.first(), log.visible(), log.is_sealed());
                assert_eq!(state, (Offset(0), Offset(3), false), "{what}");
            }
        }
    }
    assert_eq!(cells, rows().len() * (Permissions::EACH.len() + 3) * 2);
}

/// The reply to a request.
fn ask(link: &mut Link, request: Request) -> Reply {
    let id = link.peer.request(request).unwrap();
    link.pump();
    let replies = link.events.iter().filter_map(|event| match event {
        Event::Reply(stream, reply) if *stream == id => Some(reply.clone()),
        _ => None,
    });
    replies.last().unwrap_or_else(|| panic!("{:?}", link.stream_error(id)))
}

/// The channels in the reply, in its order, and whether there are more.
fn listed(reply: Reply) -> (Vec<String>, bool) {
    let (names, more): (Vec<_>, _) = match reply {
        Reply::List(list) => (list.logs.into_iter().map(|log| log.name).collect(), list.more),
        Reply::Cursors(list) => {
            (list.cursors.into_iter().map(|cursor| cursor.key.channel).collect(), list.more)
        }
        Reply::Queues(list) => (list.queues.into_iter().map(|it| it.group.key.channel).collect(), list.more),
        Reply::Groups(list) => (list.groups.into_iter().map(|group| group.key.channel).collect(), list.more),
        Reply::Readers(list) => (list.readers.into_iter().map(|reader| reader.channel).collect(), list.more),
        other => panic!("{other:?}"),
    };
    (names.iter().map(ToString::to_string).collect(), more)
}

fn watched(link: &Link) -> Vec<String> {
    let frames = link.events.iter().filter_map(|event| match event {
        Event::Watched(_, watched) => Some(watched.channels.clone()),
        _ => None,
    });
    frames.flatten().map(|channel| channel.name.to_string()).collect()
}

/// NC-ADM-042, NC-ADM-043
#[test]
fn lists_have_no_trace_of_channels_that_the_peer_may_not_read() {
    let node = TestNode::new();
    let tokens = Tokens::new().main("the first").grant("monitor", STATUS);
    let tokens = tokens.grant_on("some", READ.and(CURSORS), "in/**").grant("some", STATUS);
    node.core.set_tokens(tokens).unwrap();
    let mut first = with_token(&node, "the first");
    for level in ["in", "out"] {
        let _ = node.log(&format!("{level}/a"));
        let two = Settings::default().partitions(Partitions::new(2).ok());
        ask(&mut first, Request::Create(SettingsChange { name: name(&format!("{level}/p")), settings: two }));
    }
    let channels = ["in/a", "in/p@0", "in/p@1", "out/a", "out/p@0", "out/p@1"];
    for channel in channels {
        ask(
            &mut first,
            Request::CursorSet(CursorSet { key: key(channel), start: Start::Earliest, make: true }),
        );
        first.peer.open(&open(channel)).unwrap();
        first.peer.work(&work(channel)).unwrap();
    }
    first.pump();

    let mut some = with_token(&node, "some");
    let seen = channels[..3].iter().map(ToString::to_string).collect::<Vec<_>>();
    assert_eq!(listed(ask(&mut some, Request::List(List::default()))), (seen.clone(), false));
    let mut cursors = listed(ask(&mut some, Request::Cursors(Cursors::default())));
    cursors.0.dedup();
    assert_eq!(cursors, (seen.clone(), false));
    assert_eq!(listed(ask(&mut some, Request::Groups(Cursors::default()))), (seen.clone(), false));
    assert_eq!(listed(ask(&mut some, Request::Queues(Cursors::default()))), (seen.clone(), false));
    let (mut readers, _) = listed(ask(&mut some, Request::Readers(Readers::default())));
    readers.dedup();
    assert_eq!(readers, seen);
    let Reply::Status(status) = ask(&mut some, Request::Status) else { panic!() };
    assert_eq!(status.counters.iter().count(), 0, "they count all channels");

    let watch = some.peer.watch(&Watch { pattern: Pattern::new("**").unwrap() }).unwrap();
    some.pump();
    let (mut before, said) = (watched(&some), some.said.len());
    before.sort();
    assert_eq!((before, some.stream_error(watch)), (seen, None));
    let _ = node.log("out/new");
    some.pump();
    assert_eq!(some.said.len(), said, "not a byte");
    let _ = node.log("in/new");
    some.pump();
    assert_eq!(watched(&some).last().unwrap(), "in/new");

    let mut monitor = with_token(&node, "monitor");
    let (readers, _) = listed(ask(&mut monitor, Request::Readers(Readers::default())));
    assert!(readers.contains(&"out/a".to_owned()), "whose token has no patterns sees all: {readers:?}");
    let Reply::Status(status) = ask(&mut monitor, Request::Status) else { panic!() };
    assert!(status.counters.iter().count() > 20);
}

/// NC-ADM-042: pages are full, and say whether more follows, as if hidden channels did not exist.
#[test]
fn hidden_channels_take_no_room_in_pages() {
    let node = TestNode::new();
    node.core.set_tokens(Tokens::new().grant_on("some", READ, "b/*")).unwrap();
    for index in 0..=MAX_CURSORS {
        for level in ["a", "b", "c"] {
            let key = key(&format!("{level}/{index:03}"));
            node.store.cursors().set(&key, &Positions::default(), true, Timestamp(0)).unwrap();
        }
    }
    let mut some = with_token(&node, "some");
    let (first, more) = listed(ask(&mut some, Request::Cursors(Cursors::default())));
    assert_eq!((first.len(), more), (MAX_CURSORS, true));
    let after = Some(key(first.last().unwrap()));
    let rest = listed(ask(&mut some, Request::Cursors(Cursors { channel: None, after })));
    assert_eq!(rest, (vec![format!("b/{MAX_CURSORS:03}")], false));
}

/// NC-ADM-046
#[test]
fn a_connection_ends_when_its_token_is_gone_or_has_other_rights() {
    let all = || Tokens::new().main("the first").grant_on("some", READ, "in/**");
    for (tokens, secret, continues) in [
        (all().grant("another", READ), "some", true),
        (all().grant("another", READ), "the first", true),
        (Tokens::new().main("other").grant("the first", Permissions::ALL), "the first", true),
        (Tokens::new().main("the first"), "some", false),
        (all().grant("some", READ), "some", false),
        (Tokens::new().main("other"), "the first", false),
    ] {
        let what = format!("{secret} with {tokens:?}");
        let node = TestNode::new();
        node.core.set_tokens(all()).unwrap();
        let mut link = with_token(&node, secret);
        assert!(link.peer.is_ready());
        node.core.set_tokens(tokens).unwrap();
        link.pump();
        assert_eq!(link.machine.ended().is_none(), continues, "{what}");
        // The peer connects again.
        let code = link.error.as_ref().and_then(ConnectionError::code);
        assert_eq!(code, (!continues).then_some(ErrorCode::GOING_AWAY), "{what}");
    }
}

/// NC-ADM-046
#[test]
fn a_handshake_that_began_with_earlier_tokens_does_not_succeed() {
    let node = TestNode::with_token("the first");
    let token = Some(Token::new("the first").unwrap());
    let served = Served::new(&node.core, Side::Listener, false, Instant(0));
    node.core.set_tokens(Tokens::new().main("other")).unwrap();
    let mut link = Link::between(served, ConnectionConfig { token, ..peer_config(Side::Dialler) });
    link.pump();
    assert!(!link.peer.is_ready() && link.machine.ended().is_some());
}
