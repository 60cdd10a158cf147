//! Every frame in every state of a stream, compared to the tables of the spec.

use super::*;
use crate::spec::examples::example_frames;

/// One of each frame for `stream`.
pub(crate) fn every_frame() -> Vec<Message> {
    let range = Range { at: 0, bytes: Bytes::from_static(b"x") };
    let mut frames = vec![
        Message::Hello(Hello { versions: vec![1], roles: Roles(0), node: NodeId::NONE, nonce: [0; 16] }),
        Message::Welcome(Welcome {
            version: 1,
            roles: Roles(0),
            node: NodeId::NONE,
            nonce: [0; 16],
            auth: netchan_proto::wire::AuthMethod::None,
            hello: [0; 32],
        }),
        Message::Reject(Reject { code: ErrorCode::VERSION, versions: vec![1], retry_after: Duration::ZERO }),
        Message::Auth(Auth { side: Side::Dialler, proof: [0; 32] }),
        Message::Relayed(Relayed::default()),
        Message::Ping(1),
        Message::Pong(1),
        Message::GoAway(GoAway { code: ErrorCode::GOING_AWAY, drain: Duration::ZERO }),
        Message::Error(ErrorFrame::new(ErrorCode::INTERNAL, "x")),
        Message::Open(open(10)),
        Message::Opened(opened()),
        Message::Credit(100),
        Message::Seek(Seek { seek_id: 1, start: Start::Earliest }),
        Message::Seeked(Seeked { seek_id: 1, opened: opened() }),
        Message::Data(range.clone()),
        Message::Progress(Progress { scanned: Offset(0), next: Offset(0), clock: Timestamp(0) }),
        Message::Gap(Gap { from: Offset(0), to: Offset(1), why: GapReason::Retention, epoch: Epoch(1) }),
        Message::Truncated(Truncated { epoch: Epoch(1), log_epoch: Epoch(2), end: Offset(0) }),
        Message::End(End::Sealed { final_offset: Offset(0) }),
        Message::Close(ErrorCode::NONE),
        Message::Waiting,
        Message::Received(Offset(1)),
        Message::Await(Offset(1)),
        Message::PublishOpen(publish_open()),
        Message::PublishOpened(publish_opened(10)),
        Message::Publish(range),
        Message::PublishAck(PublishAck {
            level: AckLevel::Durable,
            epoch: Epoch(1),
            first_sequence: 0,
            count: 1,
            first_offset: None,
        }),
        Message::PublishNote(PublishNote { next_sequence: 0, note: Note::default() }),
        Message::PublishClose,
        Message::Append(Append::new(0, 1, None, None)),
        Message::AppendReply(Offset(0)),
        Message::Watch(watch()),
        Message::Watched(Watched::default()),
        Message::WatchEnds(watch()),
        Message::Ends(netchan_proto::wire::Ends::default()),
        Message::Work(work()),
        Message::Call(call()),
        Message::Digest(netchan_proto::Digest::START),
    ];
    frames.extend(
        example_frames().into_iter().filter(|frame| matches!(frame, Message::Request(_) | Message::Reply(_))),
    );
    frames.sort_by_key(Message::kind);
    frames.dedup_by_key(|frame| frame.kind());
    frames
}

pub(crate) fn cursor_key() -> CursorKey {
    CursorKey { channel: name(), cursor: CursorName::new("worker").unwrap() }
}

pub(crate) fn cursor() -> CursorInfo {
    CursorInfo {
        key: cursor_key(),
        generation: 2,
        taken: 1,
        created: Timestamp(1),
        moved: Timestamp(2),
        position: Position { log: info().id, epoch: Epoch(1), offset: Offset(1) }.into(),
    }
}

pub(crate) fn keep() -> SettingsChange {
    SettingsChange { name: name(), settings: Settings::default().max_records(Some(7)) }
}

pub(crate) fn truncate() -> Truncate {
    Truncate { name: name(), before: Before::Offset(Offset(3)) }
}

fn watch() -> Watch {
    Watch { pattern: Pattern::new("logs/**").unwrap() }
}

fn work() -> Work {
    Work {
        name: name(),
        group: cursor_key().cursor,
        worker: "w1".to_owned(),
        assign: Assign::Any,
        wait: true,
        room: 1,
        max_attempts: 5,
        lease: Duration::from_secs(30),
        credit: 10,
    }
}

fn call() -> Call {
    Call { name: name(), group: cursor_key().cursor, credit: 10 }
}

/// A state of a stream: how to reach it, which side to test, and which frames are allowed.
struct State {
    what: &'static str,
    reach: fn() -> (Connection, u32),
    allowed: Vec<FrameType>,
}

pub(crate) fn dialler_after(ask: fn(&mut Connection) -> StreamId, answer: &[Message]) -> (Connection, u32) {
    let mut pair = Pair::ready();
    let id = ask(&mut pair.dialler);
    drain(&mut pair.dialler);
    for message in answer {
        feed(&mut pair.dialler, &frame(id.0, message), Instant(0)).unwrap();
    }
    (pair.dialler, id.0)
}

fn listener_after(asked: &Message, answer: fn(&mut Connection)) -> (Connection, u32) {
    let mut pair = Pair::ready();
    feed(&mut pair.listener, &frame(1, asked), Instant(0)).unwrap();
    answer(&mut pair.listener);
    (pair.listener, 1)
}

/// The types that open a stream.
fn opening() -> Vec<FrameType> {
    FrameType::ALL.iter().copied().filter(|kind| kind.access().is_some()).collect()
}

fn states() -> Vec<State> {
    use FrameType as T;
    vec![
        State {
            what: "reading, opening",
            reach: || dialler_after(|c| c.open(&open(10)).unwrap(), &[]),
            allowed: vec![T::OPENED, T::WAITING, T::ERROR],
        },
        State {
            what: "reading",
            reach: || dialler_after(|c| c.open(&open(10)).unwrap(), &[Message::Opened(opened())]),
            allowed: vec![T::DATA, T::PROGRESS, T::GAP, T::TRUNCATED, T::DIGEST, T::AWAIT, T::END, T::ERROR],
        },
        State {
            what: "reading, seeking",
            reach: || {
                let (mut dialler, id) =
                    dialler_after(|c| c.open(&open(10)).unwrap(), &[Message::Opened(opened())]);
                dialler.seek(StreamId(id), &Seek { seek_id: 1, start: Start::Earliest });
                (dialler, id)
            },
            allowed: vec![
                T::DATA,
                T::PROGRESS,
                T::GAP,
                T::TRUNCATED,
                T::DIGEST,
                T::AWAIT,
                T::END,
                T::ERROR,
                T::SEEKED,
            ],
        },
        State {
            what: "publishing, opening",
            reach: || dialler_after(|c| c.publish_open(&publish_open()).unwrap(), &[]),
            allowed: vec![T::PUBLISH_OPENED, T::ERROR],
        },
        State {
            what: "publishing",
            reach: || {
                let opened = Message::PublishOpened(publish_opened(10));
                dialler_after(|c| c.publish_open(&publish_open()).unwrap(), &[opened])
            },
            allowed: vec![T::CREDIT, T::PUBLISH_ACK, T::APPEND_REPLY, T::ERROR],
        },
        State {
            what: "publishing, closing",
            reach: || {
                let opened = Message::PublishOpened(publish_opened(10));
                let (mut dialler, id) =
                    dialler_after(|c| c.publish_open(&publish_open()).unwrap(), &[opened]);
                dialler.publish_close(StreamId(id));
                (dialler, id)
            },
            allowed: vec![T::CREDIT, T::PUBLISH_ACK, T::APPEND_REPLY, T::ERROR, T::END],
        },
        State {
            what: "asking STAT",
            reach: || dialler_after(|c| c.request(Request::Stat(name())).unwrap(), &[]),
            allowed: vec![T::STAT_REPLY, T::ERROR],
        },
        State {
            what: "asking LIST",
            reach: || {
                let list = |c: &mut Connection| {
                    c.request(Request::List(List { after: None, prefix: NamePrefix::new("").unwrap() }))
                        .unwrap()
                };
                dialler_after(list, &[])
            },
            allowed: vec![T::LIST_REPLY, T::ERROR],
        },
        State {
            what: "asking SEAL",
            reach: || dialler_after(|c| c.request(Request::Seal(name())).unwrap(), &[]),
            allowed: vec![T::DONE, T::ERROR],
        },
        State {
            what: "asking STATUS",
            reach: || dialler_after(|c| c.request(Request::Status).unwrap(), &[]),
            allowed: vec![T::STATUS_REPLY, T::ERROR],
        },
        State {
            what: "asking READERS",
            reach: || dialler_after(|c| c.request(Request::Readers(Readers::default())).unwrap(), &[]),
            allowed: vec![T::READERS_REPLY, T::ERROR],
        },
        State {
            what: "asking CURSOR_TAKE",
            reach: || {
                let take =
                    CursorTake { key: cursor_key(), start: Start::Earliest, make: true, wait: true, mine: 0 };
                let mut pair = Pair::ready();
                let id = pair.dialler.request(Request::CursorTake(take.clone())).unwrap();
                drain(&mut pair.dialler);
                (pair.dialler, id.0)
            },
            allowed: vec![T::CURSOR_REPLY, T::ERROR],
        },
        State {
            what: "asking CURSOR_DELETE",
            reach: || dialler_after(|c| c.request(Request::CursorDelete(cursor_key())).unwrap(), &[]),
            allowed: vec![T::DONE, T::ERROR],
        },
        State {
            what: "asking CURSORS",
            reach: || dialler_after(|c| c.request(Request::Cursors(Cursors::default())).unwrap(), &[]),
            allowed: vec![T::CURSORS_REPLY, T::ERROR],
        },
        State {
            what: "asking CREATE",
            reach: || dialler_after(|c| c.request(Request::Create(keep())).unwrap(), &[]),
            allowed: vec![T::DESCRIPTION, T::ERROR],
        },
        State {
            what: "asking CHANGE",
            reach: || dialler_after(|c| c.request(Request::Change(keep())).unwrap(), &[]),
            allowed: vec![T::DESCRIPTION, T::ERROR],
        },
        State {
            what: "asking TRUNCATE",
            reach: || dialler_after(|c| c.request(Request::Truncate(truncate())).unwrap(), &[]),
            allowed: vec![T::DESCRIPTION, T::ERROR],
        },
        State {
            what: "asking DESCRIBE",
            reach: || dialler_after(|c| c.request(Request::Describe(name())).unwrap(), &[]),
            allowed: vec![T::DESCRIPTION, T::ERROR],
        },
        State {
            what: "asked CREATE",
            reach: || listener_after(&Message::Request(Request::Create(keep())), |_| ()),
            allowed: vec![],
        },
        State {
            what: "asked CURSOR_COMMIT",
            reach: || {
                let commit = CursorCommit { key: cursor_key(), generation: 1, position: cursor().position };
                listener_after(&Message::Request(Request::CursorCommit(commit)), |_| ())
            },
            allowed: vec![],
        },
        State {
            what: "watching",
            reach: || dialler_after(|c| c.watch(&watch()).unwrap(), &[]),
            allowed: vec![T::WATCHED, T::ERROR],
        },
        State {
            what: "watching, closing",
            reach: || {
                let (mut dialler, id) = dialler_after(|c| c.watch(&watch()).unwrap(), &[]);
                dialler.close_stream(StreamId(id));
                (dialler, id)
            },
            allowed: vec![T::WATCHED, T::ERROR, T::END],
        },
        State {
            what: "watching ends",
            reach: || dialler_after(|c| c.watch_ends(&watch()).unwrap(), &[]),
            allowed: vec![T::ENDS, T::ERROR],
        },
        State {
            what: "watched",
            reach: || listener_after(&Message::Watch(watch()), |_| ()),
            allowed: vec![T::CLOSE],
        },
        State {
            what: "working, opening",
            reach: || dialler_after(|c| c.work(&work()).unwrap(), &[]),
            allowed: vec![T::OPENED, T::WAITING, T::ERROR],
        },
        State {
            what: "working",
            reach: || dialler_after(|c| c.work(&work()).unwrap(), &[Message::Opened(opened())]),
            allowed: vec![T::DATA, T::CREDIT, T::END, T::ERROR],
        },
        State {
            what: "calling, closing",
            reach: || {
                let (mut dialler, id) =
                    dialler_after(|c| c.call(&call()).unwrap(), &[Message::Opened(opened())]);
                dialler.close_stream(StreamId(id));
                (dialler, id)
            },
            allowed: vec![T::DATA, T::CREDIT, T::END, T::ERROR],
        },
        State {
            what: "calling, closing before it is opened",
            reach: || {
                let (mut dialler, id) = dialler_after(|c| c.call(&call()).unwrap(), &[]);
                dialler.close_stream(StreamId(id));
                (dialler, id)
            },
            allowed: vec![T::OPENED, T::WAITING, T::END, T::ERROR],
        },
        State {
            what: "worked for, opening",
            reach: || listener_after(&Message::Work(work()), |_| ()),
            allowed: vec![T::CREDIT, T::CLOSE],
        },
        State {
            what: "called",
            reach: || {
                listener_after(&Message::Call(call()), |c| {
                    c.opened(StreamId(1), &opened());
                    c.grant(StreamId(1), 10);
                })
            },
            allowed: vec![T::DATA, T::CREDIT, T::CLOSE],
        },
        State {
            what: "serving, opening",
            reach: || listener_after(&Message::Open(open(10)), |_| ()),
            allowed: vec![T::CREDIT, T::CLOSE],
        },
        State {
            what: "serving",
            reach: || listener_after(&Message::Open(open(10)), |c| c.opened(StreamId(1), &opened())),
            allowed: vec![T::CREDIT, T::SEEK, T::CLOSE],
        },
        State {
            what: "serving, awaiting",
            reach: || {
                listener_after(&Message::Open(open(10)), |c| {
                    c.opened(StreamId(1), &opened());
                    c.await_received(StreamId(1), Offset(1));
                })
            },
            allowed: vec![T::CREDIT, T::SEEK, T::CLOSE, T::RECEIVED],
        },
        State {
            what: "accepting, opening",
            reach: || listener_after(&Message::PublishOpen(publish_open()), |_| ()),
            allowed: vec![],
        },
        State {
            what: "accepting",
            reach: || {
                listener_after(&Message::PublishOpen(publish_open()), |c| {
                    c.publish_opened(StreamId(1), &publish_opened(10));
                })
            },
            allowed: vec![T::PUBLISH, T::PUBLISH_NOTE, T::APPEND, T::PUBLISH_CLOSE],
        },
        State {
            what: "asked",
            reach: || listener_after(&Message::Request(Request::Stat(name())), |_| ()),
            allowed: vec![],
        },
        State {
            what: "a stream that is over",
            reach: || {
                listener_after(&Message::Open(open(10)), |c| {
                    c.opened(StreamId(1), &opened());
                    c.end(StreamId(1), End::Closed);
                })
            },
            // Frames on an ended stream are ignored, but its number cannot be reused.
            allowed: vec![
                T::CREDIT,
                T::SEEK,
                T::CLOSE,
                T::RECEIVED,
                T::AWAIT,
                T::PUBLISH,
                T::PUBLISH_NOTE,
                T::APPEND,
                T::PUBLISH_CLOSE,
                T::OPENED,
                T::SEEKED,
                T::DATA,
                T::PROGRESS,
                T::GAP,
                T::TRUNCATED,
                T::DIGEST,
                T::END,
                T::WAITING,
                T::PUBLISH_OPENED,
                T::PUBLISH_ACK,
                T::APPEND_REPLY,
                T::WATCHED,
                T::ENDS,
                T::ERROR,
            ]
            .into_iter()
            .chain(FrameType::ALL.iter().filter_map(|kind| kind.reply()))
            .collect(),
        },
        State { what: "a stream that never was", reach: || (Pair::ready().listener, 1), allowed: opening() },
    ]
}

/// NC-FRM-009, NC-FRM-010, NC-FRM-011, NC-FRM-019, NC-FRM-021, NC-STR-029, NC-ADM-001
#[test]
fn frames_are_accepted_exactly_where_the_table_allows_them() {
    let mut cells = 0;
    for state in states() {
        for message in every_frame() {
            let (mut connection, id) = (state.reach)();
            drain(&mut connection);
            let on_connection = matches!(
                message.kind(),
                FrameType::HELLO
                    | FrameType::WELCOME
                    | FrameType::REJECT
                    | FrameType::AUTH
                    | FrameType::PING
                    | FrameType::PONG
                    | FrameType::GOAWAY
                    | FrameType::RELAYED
            );
            if on_connection {
                continue;
            }
            let result = feed(&mut connection, &frame(id, &message), Instant(0));
            let allowed = state.allowed.contains(&message.kind());
            let what = format!("{} in '{}'", message.kind(), state.what);
            match result {
                Ok(_) => assert!(allowed, "{what} was taken"),
                Err(error) => {
                    assert!(!allowed, "{what} was refused: {error}");
                    assert!(matches!(error.code(), Some(ErrorCode::PROTOCOL)), "{what}: {error}");
                    assert!(!drain(&mut connection).is_empty(), "{what}: the peer is told");
                }
            }
            cells += 1;
        }
    }
    assert_eq!(
        cells,
        states().len() * (FrameType::ALL.len() - 11),
        "each state takes or refuses each frame of a stream"
    );
}
