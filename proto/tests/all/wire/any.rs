//! Random messages for property tests, and one message of each kind.

use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use netchan_proto::conn::auth::Side;
use netchan_proto::limits::{MAX_ERROR_TEXT, MAX_NOTE, MAX_PARTITIONS, MAX_ROOM};
use netchan_proto::rules::{PayloadRule, Rules};
use netchan_proto::settings::Setting;
use netchan_proto::wire::*;
use netchan_proto::{
    AsRecord, ChannelName, Content, CursorName, Digest, Durability, Epoch, ErrorCode, Filter, LogId,
    NewRecord, NodeId, Offset, Partitions, Pattern, Permissions, Position, Positions, ProducerId, Record,
    Settings, Timestamp,
};
use proptest::prelude::*;
use proptest::strategy::ValueTree;

use crate::spec::examples::example_frames;

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![any::<u64>(), 0..3u64, Just(u64::MAX), Just(u64::MAX - 1), Just(1 << 63)]
}

fn offset() -> impl Strategy<Value = Offset> {
    number().prop_map(Offset)
}

fn maybe_offset() -> impl Strategy<Value = Option<Offset>> {
    prop::option::of((0..u64::MAX).prop_map(Offset))
}

fn time() -> impl Strategy<Value = Timestamp> {
    number().prop_map(|nanos| Timestamp(nanos.cast_signed()))
}

fn epoch() -> impl Strategy<Value = Epoch> {
    any::<u32>().prop_map(Epoch)
}

fn log() -> impl Strategy<Value = LogId> {
    any::<[u8; 16]>().prop_map(LogId)
}

fn position() -> impl Strategy<Value = Position> {
    (log(), epoch(), offset()).prop_map(|(log, epoch, offset)| Position { log, epoch, offset })
}

fn code() -> impl Strategy<Value = ErrorCode> {
    any::<u16>().prop_map(ErrorCode)
}

fn millis() -> impl Strategy<Value = Duration> {
    any::<u32>().prop_map(|millis| Duration::from_millis(millis.into()))
}

pub(crate) fn name() -> impl Strategy<Value = ChannelName> {
    prop_oneof![
        "[a-zé_-]{1,20}(/[a-z0-9]{1,9}){0,3}".prop_map(|name| ChannelName::new(&name).unwrap()),
        Just(ChannelName::new(&"n".repeat(255)).unwrap()),
        "[a-z]{1,9}(/[a-z]{1,9})?@([0-9]|[1-9][0-9]{1,2})".prop_map(|name| ChannelName::new(&name).unwrap()),
    ]
}

fn durability() -> impl Strategy<Value = Durability> {
    prop_oneof![Just(Durability::Sync), Just(Durability::Interval), Just(Durability::Os)]
}

fn note() -> impl Strategy<Value = Note> {
    prop::collection::vec(any::<u8>(), 0..=MAX_NOTE).prop_map(|note| Note::new(note).unwrap())
}

fn start() -> impl Strategy<Value = Start> {
    prop_oneof![
        Just(Start::Earliest),
        Just(Start::Latest),
        offset().prop_map(Start::Offset),
        time().prop_map(Start::Time),
        number().prop_map(|nanos| Start::Ago(Duration::from_nanos(nanos))),
        number().prop_map(Start::Last),
        position().prop_map(Start::Resume),
    ]
}

fn filter() -> impl Strategy<Value = Option<Filter>> {
    const TEXTS: &[&str] =
        &["key ^= 'user.'", "json.a[0].'é' in (1, null) or not (time > 2026-01-01T00:00:00Z)", " size<5 "];
    prop::option::of(prop::sample::select(TEXTS).prop_map(|text| Filter::parse(text).unwrap()))
}

fn opened() -> impl Strategy<Value = Opened> {
    (
        log(),
        epoch(),
        durability(),
        any::<bool>(),
        [offset(), offset(), offset()],
        time(),
        content(),
        partitions(),
    )
        .prop_map(
            |(log, epoch, durability, sealed, [first, next, start], clock, content, partitions)| Opened {
                log,
                epoch,
                durability,
                sealed,
                first,
                next,
                start,
                clock,
                content,
                partitions,
            },
        )
}

fn partitions() -> impl Strategy<Value = Option<Partitions>> {
    prop::option::of((1..=MAX_PARTITIONS).prop_map(|count| Partitions::new(count).unwrap()))
}

fn content() -> impl Strategy<Value = Option<Content>> {
    prop::option::of("[a-z0-9._-]{1,30}(\\+[a-z0-9._-]{1,30}){0,2}".prop_map(|names| names.parse().unwrap()))
}

fn range() -> impl Strategy<Value = Range> {
    (number(), prop::collection::vec(any::<u8>(), 1..300))
        .prop_map(|(at, bytes)| Range { at, bytes: bytes.into() })
}

fn info() -> impl Strategy<Value = LogInfo> {
    (
        (name(), log(), epoch(), durability(), any::<bool>()),
        [offset(), offset(), offset()],
        [time(), time(), time()],
        [number(), number()],
    )
        .prop_map(
            |(
                (name, id, epoch, durability, sealed),
                [first, next, durable],
                [first_time, last_time, created],
                [bytes, segments],
            )| LogInfo {
                name,
                id,
                epoch,
                durability,
                sealed,
                first,
                next,
                durable,
                first_time,
                last_time,
                created,
                bytes,
                segments,
            },
        )
}

fn handshake() -> BoxedStrategy<Message> {
    let versions = |least| prop::collection::vec(any::<u16>(), least..=MAX_VERSIONS);
    let hash = any::<[u8; 32]>;
    let side = prop_oneof![Just(Side::Dialler), Just(Side::Listener)];
    let auth = prop_oneof![Just(AuthMethod::None), Just(AuthMethod::Token)];
    prop_oneof![
        (versions(1), any::<u16>(), any::<[u8; 16]>(), any::<[u8; 16]>()).prop_map(
            |(versions, roles, node, nonce)| Message::Hello(Hello {
                versions,
                roles: Roles(roles),
                node: NodeId(node),
                nonce
            })
        ),
        (any::<u16>(), any::<u16>(), any::<[u8; 16]>(), any::<[u8; 16]>(), auth, hash()).prop_map(
            |(version, roles, node, nonce, auth, hello)| Message::Welcome(Welcome {
                version,
                roles: Roles(roles),
                node: NodeId(node),
                nonce,
                auth,
                hello
            })
        ),
        (code(), versions(0), millis()).prop_map(|(code, versions, retry_after)| Message::Reject(Reject {
            code,
            versions,
            retry_after
        })),
        (side, hash()).prop_map(|(side, proof)| Message::Auth(Auth { side, proof })),
        (
            prop::collection::vec((any::<u16>(), prop::collection::vec(any::<u8>(), 1..=64)), 0..=16),
            prop::option::of(hash())
        )
            .prop_map(|(tokens, binding)| {
                let token = |(bits, key): (u16, Vec<u8>)| RelayedToken {
                    may: Permissions::from_bits(bits),
                    key: key.into(),
                };
                let tokens = tokens.into_iter().map(token).collect();
                Message::Relayed(Relayed { tokens, binding, ..Relayed::default() })
            }),
    ]
    .boxed()
}

fn control() -> BoxedStrategy<Message> {
    let text = prop_oneof!["[a-zé ]{0,40}", Just("x".repeat(MAX_ERROR_TEXT))];
    prop_oneof![
        number().prop_map(Message::Ping),
        number().prop_map(Message::Pong),
        (code(), millis()).prop_map(|(code, drain)| Message::GoAway(GoAway { code, drain })),
        (code(), any::<bool>(), maybe_offset(), text)
            .prop_map(|(code, retryable, at, text)| Message::Error(ErrorFrame { code, retryable, at, text })),
        any::<[u8; 16]>().prop_map(|bytes| Message::grease(&bytes)),
    ]
    .boxed()
}

fn reading() -> BoxedStrategy<Message> {
    let why = prop_oneof![Just(GapReason::Retention), Just(GapReason::Damaged)];
    prop_oneof![
        (name(), start(), any::<bool>(), number(), filter()).prop_map(
            |(name, start, wait, credit, filter)| {
                Message::Open(Open { name, start, wait, credit, filter })
            }
        ),
        opened().prop_map(Message::Opened),
        number().prop_map(Message::Credit),
        (any::<u32>(), start()).prop_map(|(seek_id, start)| Message::Seek(Seek { seek_id, start })),
        (any::<u32>(), opened()).prop_map(|(seek_id, opened)| Message::Seeked(Seeked { seek_id, opened })),
        range().prop_map(Message::Data),
        (offset(), offset(), time()).prop_map(|(scanned, next, clock)| Message::Progress(Progress {
            scanned,
            next,
            clock
        })),
        (0..1000u64, 1..1000u64, why, epoch()).prop_map(|(from, len, why, epoch)| Message::Gap(Gap {
            from: Offset(from),
            to: Offset(from + len),
            why,
            epoch
        })),
        (1..=u64::MAX).prop_filter_map("none", |number| Digest::from_number(number).map(Message::Digest)),
        (epoch(), epoch(), offset()).prop_map(|(epoch, log_epoch, end)| Message::Truncated(Truncated {
            epoch,
            log_epoch,
            end
        })),
        (0..u64::MAX).prop_map(|end| Message::End(End::Sealed { final_offset: Offset(end) })),
        Just(Message::End(End::Closed)),
        code().prop_map(Message::Close),
        Just(Message::Waiting),
        (0..u64::MAX).prop_map(|end| Message::Received(Offset(end))),
        (0..u64::MAX).prop_map(|end| Message::Await(Offset(end))),
    ]
    .boxed()
}

fn rules() -> impl Strategy<Value = Rules> {
    let payload = prop_oneof![Just(PayloadRule::Any), Just(PayloadRule::Json), Just(PayloadRule::Encoded)];
    (any::<bool>(), any::<bool>(), any::<u16>(), partitions(), payload).prop_map(
        |(needs_key, limits_key, number, count, payload)| Rules {
            needs_key,
            limits_key,
            partition: count.map(|count| (number, count)),
            payload,
        },
    )
}

fn known() -> impl Strategy<Value = Option<KnownProducers>> {
    let known = (0..u64::MAX, 0..u64::MAX);
    prop::option::of(known.prop_map(|(from, end)| KnownProducers { from: Offset(from), end: Offset(end) }))
}

fn append() -> impl Strategy<Value = Append> {
    let positions = prop::collection::vec(position(), 0..3);
    let with_records = (number(), 1..=65_536u32, maybe_offset(), proptest::option::of(note()), positions)
        .prop_map(|(first, count, if_next, note, positions)| {
            let mut append = Append::new(first.min(u64::MAX - u64::from(count)), count, if_next, note);
            append.keys_unchanged = positions;
            append
        });
    let note_alone = (number(), note()).prop_map(|(first, note)| Append::new(first, 0, None, Some(note)));
    prop_oneof![with_records, note_alone]
}

fn publishing() -> BoxedStrategy<Message> {
    let level = prop_oneof![Just(AckLevel::Written), Just(AckLevel::Durable)];
    prop_oneof![
        (
            name(),
            any::<bool>(),
            prop::option::of(durability()),
            any::<[u8; 16]>(),
            content(),
            partitions(),
            settings(),
            settings()
        )
            .prop_map(
                |(name, create, durability, producer, content, partitions, settings, required)| {
                    Message::PublishOpen(PublishOpen {
                        settings,
                        required,
                        partitions: partitions.filter(|_| name.partition().is_some()),
                        name,
                        create,
                        durability,
                        producer: ProducerId(producer),
                        content,
                    })
                }
            ),
        (log(), epoch(), durability(), number(), number(), note(), partitions(), known(), rules()).prop_map(
            |(log, epoch, durability, next_sequence, credit, note, partitions, known, rules)| {
                Message::PublishOpened(PublishOpened {
                    partitions,
                    known,
                    log,
                    epoch,
                    durability,
                    next_sequence,
                    credit,
                    note,
                    rules,
                })
            }
        ),
        range().prop_map(Message::Publish),
        (level, epoch(), 0..1u64 << 60, 1..1u64 << 60, maybe_offset()).prop_map(
            |(level, epoch, first_sequence, count, first_offset)| Message::PublishAck(PublishAck {
                level,
                epoch,
                first_sequence,
                count,
                first_offset
            })
        ),
        (number(), note())
            .prop_map(|(next_sequence, note)| Message::PublishNote(PublishNote { next_sequence, note })),
        Just(Message::PublishClose),
        append().prop_map(Message::Append),
        (0..u64::MAX).prop_map(|next| Message::AppendReply(Offset(next))),
    ]
    .boxed()
}

fn status() -> BoxedStrategy<Message> {
    let counters = prop::collection::vec((any::<prop::sample::Index>(), number()), 0..30).prop_map(|told| {
        told.into_iter()
            .map(|(which, value)| (Counter::ALL[which.index(Counter::ALL.len())], value))
            .collect::<Counters>()
    });
    let node = || any::<[u8; 16]>().prop_map(NodeId);
    let status = (node(), "[ -~é]{0,40}", time(), time(), counters).prop_map(
        |(node, version, started, now, counters)| NodeStatus { node, version, started, now, counters },
    );
    let asked = (number(), prop::option::of(name())).prop_map(|(after, channel)| Readers { after, channel });
    let kind = prop_oneof![Just(ReaderKind::Reads), Just(ReaderKind::Publishes)];
    let info = (
        (1..u64::MAX, kind, node(), name(), "[ -~é]{0,40}"),
        [maybe_offset(), maybe_offset()],
        [time(), time()],
        [number(), number(), number(), number()],
    )
        .prop_map(
            |(
                (id, kind, node, channel, peer),
                [offset, next],
                [since, time],
                [behind, credit, records, bytes],
            )| ReaderInfo {
                id,
                kind,
                node,
                since,
                offset,
                next,
                time,
                behind,
                credit,
                records,
                bytes,
                channel,
                peer,
            },
        );
    let reply =
        (any::<bool>(), time(), prop::collection::vec(info, 0..8)).prop_map(|(more, now, mut readers)| {
            readers.sort_by_key(|reader| reader.id);
            readers.dedup_by_key(|reader| reader.id);
            ReadersReply { more: more && !readers.is_empty(), now, readers }
        });
    prop_oneof![
        Just(Message::Request(Request::Status)),
        status.prop_map(|value| Message::Reply(Reply::Status(value))),
        asked.prop_map(|value| Message::Request(Request::Readers(value))),
        reply.prop_map(|value| Message::Reply(Reply::Readers(value))),
    ]
    .boxed()
}

fn members() -> BoxedStrategy<Message> {
    let asked = (any::<[u8; 16]>(), prop::option::of(name()))
        .prop_map(|(after, channel)| ListMembers { after: NodeId(after), channel });
    let state = prop::sample::select(vec![
        MemberState::Alive,
        MemberState::Failed,
        MemberState::Left,
        MemberState::Replies,
    ]);
    let address = (any::<std::net::IpAddr>(), any::<u16>()).prop_map(Into::into);
    let node = prop::array::uniform16(1..=u8::MAX).prop_map(NodeId);
    let info = (node, state, any::<bool>(), time(), "[ -~é]{0,30}", prop::collection::vec(address, 0..6))
        .prop_map(|(node, state, is_carried, since, name, addresses)| MemberInfo {
            node,
            state,
            is_carried,
            since,
            name,
            addresses,
        });
    let reply = (any::<bool>(), prop::collection::vec(info, 0..8)).prop_map(|(more, mut members)| {
        members.sort_by_key(|member| member.node);
        members.dedup_by_key(|member| member.node);
        MembersReply { more: more && !members.is_empty(), members }
    });
    prop_oneof![
        asked.prop_map(|value| Message::Request(Request::Members(value))),
        reply.prop_map(|value| Message::Reply(Reply::Members(value))),
        (any::<u16>(), prop::collection::vec(prop::collection::vec(any::<u8>(), 41..60), 0..5)).prop_map(
            |(port, datagrams)| {
                let datagrams = datagrams.into_iter().map(Bytes::from).collect();
                Message::Request(Request::Datagrams(Datagrams { port, datagrams }))
            }
        ),
    ]
    .boxed()
}

fn cursors() -> BoxedStrategy<Message> {
    let cursor = || "[a-zA-Z0-9._-]{1,64}".prop_map(|cursor| CursorName::new(&cursor).unwrap());
    let key = move || (name(), cursor()).prop_map(|(channel, cursor)| CursorKey { channel, cursor });
    let positions = move |least: usize| {
        prop::collection::btree_map(any::<[u8; 16]>(), position(), least..5).prop_map(|map| {
            let positions = map.into_iter().map(|(log, at)| Position { log: LogId(log), ..at });
            Positions::new(positions).unwrap()
        })
    };
    let info = move || {
        (key(), number(), number(), time(), time(), positions(0)).prop_map(
            |(key, generation, taken, created, moved, position)| CursorInfo {
                key,
                generation,
                taken,
                created,
                moved,
                position,
            },
        )
    };
    let reply = (any::<bool>(), prop::collection::vec(info(), 0..8)).prop_map(|(more, mut cursors)| {
        cursors.sort_by(|a, b| a.key.cmp(&b.key));
        cursors.dedup_by(|a, b| a.key == b.key);
        CursorsReply { more: more && !cursors.is_empty(), cursors }
    });
    let commit = (key(), number(), positions(1)).prop_map(|(key, generation, position)| CursorCommit {
        key,
        generation,
        position,
    });
    prop_oneof![
        (key(), start(), any::<[bool; 2]>(), number()).prop_map(|(key, start, [make, wait], mine)| {
            Message::Request(Request::CursorTake(CursorTake { key, start, make, wait, mine }))
        }),
        commit.prop_map(|value| Message::Request(Request::CursorCommit(value))),
        (key(), start(), any::<bool>()).prop_map(|(key, start, make)| Message::Request(Request::CursorSet(
            CursorSet { key, start, make }
        ))),
        key().prop_map(|value| Message::Request(Request::CursorDelete(value))),
        (key(), 1..u64::MAX, any::<bool>(), offset()).prop_flat_map(|(key, place, is_given, end)| {
            let (pattern, cursor) = (key.channel.as_str().parse::<Pattern>().unwrap(), key.cursor);
            let new_place = if is_given { DeletionsPlace::After(place) } else { DeletionsPlace::Keep };
            let asked =
                Deletions::new(pattern.clone(), is_given.then(|| cursor.clone()), is_given.then_some(place));
            let (mut page, mut deletion) =
                (DeletionsReply::default(), Deletion::new(place, key.channel, LogId([1; 16])));
            (deletion.end, page.next) = (is_given.then_some(end).filter(|end| *end != Offset::NONE), place);
            page.after = Some(place - 1).filter(|after| *after > 0);
            page.deletions.extend(page.after.map(|_| deletion));
            prop::sample::select(vec![
                Message::Request(Request::PatternCursor(PatternCursor::new(pattern, cursor, new_place))),
                Message::Request(Request::Deletions(asked)),
                Message::Reply(Reply::Deletions(page)),
            ])
        }),
        info().prop_map(|value| Message::Reply(Reply::Cursor(value))),
        (prop::option::of(name()), prop::option::of(key()))
            .prop_map(|(channel, after)| Message::Request(Request::Cursors(Cursors { channel, after }))),
        reply.prop_map(|value| Message::Reply(Reply::Cursors(value))),
    ]
    .boxed()
}

fn jobs() -> BoxedStrategy<Message> {
    let group = || "[a-zA-Z0-9._-]{1,64}".prop_map(|group| CursorName::new(&group).unwrap());
    let assign = prop_oneof![Just(Assign::Any), Just(Assign::InTurn), Just(Assign::ByKey)];
    let lease = (1..=u32::MAX).prop_map(|millis| Duration::from_millis(millis.into()));
    let numbers = (0..=MAX_ROOM, any::<u32>(), number());
    let info = (name(), group(), prop::array::uniform5(number()), offset(), time()).prop_map(
        |(channel, cursor, [workers, open, waiting, done, failed], position, oldest)| GroupInfo {
            key: CursorKey { channel, cursor },
            workers,
            open,
            waiting,
            done,
            failed,
            position,
            oldest,
        },
    );
    let reply = (any::<bool>(), prop::collection::vec(info, 0..8)).prop_map(|(more, mut groups)| {
        groups.sort_by(|a, b| a.key.cmp(&b.key));
        groups.dedup_by(|a, b| a.key == b.key);
        GroupsReply { more: more && !groups.is_empty(), groups }
    });
    prop_oneof![
        (name(), group(), "[a-zé]{1,32}", assign, any::<bool>(), numbers, lease).prop_map(
            |(name, group, worker, assign, wait, (room, max_attempts, credit), lease)| {
                Message::Work(Work { name, group, worker, assign, wait, room, max_attempts, lease, credit })
            }
        ),
        (name(), group(), number()).prop_map(|(name, group, credit)| Message::Call(Call {
            name,
            group,
            credit
        })),
        prop::option::of(name())
            .prop_map(|channel| Message::Request(Request::Groups(Cursors { channel, after: None }))),
        prop::option::of(name())
            .prop_map(|channel| Message::Request(Request::Queues(Cursors { channel, after: None }))),
        (reply, prop::option::of(number())).prop_map(|(page, delayed)| Message::Reply(match delayed {
            Some(delayed) => {
                let queues =
                    page.groups.into_iter().map(|group| netchan_proto::wire::QueueInfo::new(group, delayed));
                Reply::Queues(netchan_proto::wire::QueuesReply::new(page.more, queues.collect()))
            }
            None => Reply::Groups(page),
        })),
    ]
    .boxed()
}

fn settings() -> impl Strategy<Value = Settings> {
    let numbers = prop::collection::vec((any::<prop::sample::Index>(), number()), 0..20);
    numbers.prop_map(|said| {
        let mut settings = Settings::default();
        for (which, value) in said {
            let setting = *Setting::ALL.get(which.index(Setting::ALL.len() + 1)).unwrap_or(&Setting::KEYS);
            // For some settings only small numbers are valid.
            let _ = settings.set(setting, value) || settings.set(setting, value % 3);
        }
        settings
    })
}

fn administration() -> BoxedStrategy<Message> {
    let keep = || (name(), settings()).prop_map(|(name, settings)| SettingsChange { name, settings });
    let before =
        prop_oneof![(0..u64::MAX).prop_map(|at| Before::Offset(Offset(at))), time().prop_map(Before::Time),];
    let defaults = prop::option::of(number());
    let description = ((name(), log(), offset()), number(), content(), settings(), defaults).prop_map(
        |((name, log, start), digest, content, settings, defaults)| {
            let digest = Digest::from_number(digest);
            Message::Reply(Reply::Description(Description {
                name,
                log,
                start,
                digest,
                content,
                settings,
                defaults,
            }))
        },
    );
    prop_oneof![
        keep().prop_map(|value| Message::Request(Request::Create(value))),
        keep().prop_map(|value| Message::Request(Request::Change(value))),
        (name(), before)
            .prop_map(|(name, before)| Message::Request(Request::Truncate(Truncate { name, before }))),
        (name(), 0..u64::MAX).prop_map(|(name, at)| Message::Request(Request::Loss(
            netchan_proto::wire::Loss { name, at: Offset(at) }
        ))),
        name().prop_map(|value| Message::Request(Request::Describe(value))),
        description,
    ]
    .boxed()
}

fn request() -> BoxedStrategy<Message> {
    let list = (prop::option::of(name()), "[a-z/]{0,30}")
        .prop_map(|(after, prefix)| List { after, prefix: NamePrefix::new(&prefix).unwrap() });
    let reply = (any::<bool>(), prop::collection::vec(info(), 0..8)).prop_map(|(more, mut logs)| {
        logs.sort_by(|a, b| a.name.cmp(&b.name));
        logs.dedup_by(|a, b| a.name == b.name);
        ListReply { more: more && !logs.is_empty(), logs }
    });
    let watch = prop::sample::select(vec!["**", "logs/*", "a/**/b*c", "one"])
        .prop_map(|pattern| Message::Watch(Watch { pattern: Pattern::new(pattern).unwrap() }));
    let made = (name(), log()).prop_map(|(name, log)| WatchedChannel { name, log });
    let watched = (any::<bool>(), prop::collection::vec(made, 0..8))
        .prop_map(|(complete, channels)| Message::Watched(Watched { complete, channels }));
    prop_oneof![
        watch,
        watched,
        name().prop_map(|value| Message::Request(Request::Stat(value))),
        info().prop_map(|value| Message::Reply(Reply::Stat(value))),
        list.prop_map(|value| Message::Request(Request::List(value))),
        reply.prop_map(|value| Message::Reply(Reply::List(value))),
        name().prop_map(|value| Message::Request(Request::Seal(value))),
        name().prop_map(|value| Message::Request(Request::Delete(value))),
        maybe_offset().prop_map(|final_offset| Message::Reply(Reply::Done(Done { final_offset }))),
    ]
    .boxed()
}

fn lookups() -> BoxedStrategy<Message> {
    let bytes = |most| prop::collection::vec(any::<u8>(), 0..most).prop_map(Bytes::from);
    let select = prop_oneof![
        bytes(40).prop_map(Select::Newest),
        bytes(40).prop_map(Select::History),
        Just(Select::EachKey)
    ];
    let asked = (name(), select, position(), maybe_offset()).prop_map(|(name, select, position, next)| {
        let mut asked = Lookup::new(name, select);
        asked.after = next.map(|next| (position, next));
        Message::Request(Request::Lookup(asked))
    });
    let record =
        (bytes(8), bytes(20), 0..3, time(), epoch()).prop_map(|(key, payload, kind, time, epoch)| {
            let new = if kind == 0 { NewRecord::deletion(key) } else { NewRecord::new(payload).key(key) };
            let mut found = FoundRecord::new(Record::copied(Offset(0), time, &new.as_record()), epoch);
            if kind == 1 {
                (found.record, found.is_whole) = (Record::new(Offset(0), time, Bytes::new()), false);
            }
            found
        });
    let records = prop::collection::btree_map(0..100u64, record, 0..4);
    let page = (position(), any::<[bool; 2]>(), prop::option::of(0..MAX_PARTITIONS), content(), records)
        .prop_map(|(position, [is_first, has_next], partition, content, records)| {
            let mut page =
                LookupReply::new(Position { offset: position.offset.max(Offset(101)), ..position });
            page.next = (has_next && !records.is_empty()).then_some(Offset(100));
            (page.is_first, page.partition, page.content) = (is_first, partition, content);
            for (offset, mut found) in records {
                found.record.offset = Offset(offset);
                page.records.push(found);
            }
            Message::Reply(Reply::Lookup(page))
        });
    prop_oneof![asked, page].boxed()
}

pub(crate) fn message() -> impl Strategy<Value = Message> {
    prop_oneof![
        handshake(),
        control(),
        reading(),
        publishing(),
        request(),
        status(),
        cursors(),
        members(),
        jobs(),
        administration(),
        lookups(),
        prop::sample::select(example_frames()),
    ]
}

/// One message of each type, with a value in every optional field.
pub(crate) fn one_of_each() -> Vec<Message> {
    static FOUND: LazyLock<Vec<Message>> = LazyLock::new(find_one_of_each);
    FOUND.clone()
}

fn find_one_of_each() -> Vec<Message> {
    let (mut runner, messages) = (proptest::test_runner::TestRunner::deterministic(), message());
    let mut found = Vec::<Message>::new();
    for tries in 0.. {
        if found.len() == FrameType::ALL.len() + 1 {
            break;
        }
        assert!(tries < 100_000, "a frame type has no example in the spec");
        let message = messages.new_tree(&mut runner).unwrap().current();
        let ignorable = |message: &Message| matches!(message, Message::Ignorable { .. });
        let known =
            |other: &Message| other.kind() == message.kind() || (ignorable(other) && ignorable(&message));
        if !found.iter().any(known) {
            found.push(message);
        }
    }
    found
}

/// A stream on which `kind` is allowed.
pub(crate) fn stream_for(kind: FrameType) -> StreamId {
    match kind.scope() {
        Scope::Connection => StreamId::CONNECTION,
        _ => StreamId(7),
    }
}

/// Encodes `message` and returns its header and payload.
pub(crate) fn frame(message: &Message) -> (FrameHeader, Bytes) {
    let mut out = Vec::new();
    message.encode(stream_for(message.kind()), &mut out);
    if let Message::Data(range) | Message::Publish(range) = message {
        out.extend_from_slice(&range.bytes);
    }
    let header = FrameHeader::decode(out.first_chunk().unwrap()).unwrap();
    assert_eq!(header.len as usize, out.len() - FRAME_HEADER_LEN);
    (header, Bytes::from(out).slice(FRAME_HEADER_LEN..))
}

/// Decodes `payload` as a frame of type `kind`.
pub(crate) fn read(kind: FrameType, payload: impl Into<Bytes>) -> Result<Message, DecodeError> {
    let payload = payload.into();
    let header = FrameHeader { len: payload.len().try_into().unwrap(), kind, stream: stream_for(kind) };
    Message::decode(&header, payload)
}

/// Whether frames of this type end in parameters.
pub(crate) fn has_params(kind: FrameType) -> bool {
    [
        FrameType::HELLO,
        FrameType::WELCOME,
        FrameType::RELAYED,
        FrameType::SERVES,
        FrameType::OPEN,
        FrameType::OPENED,
        FrameType::SEEKED,
        FrameType::PUBLISH_OPEN,
        FrameType::PUBLISH_OPENED,
        FrameType::APPEND,
        FrameType::WORK,
        FrameType::CALL,
        FrameType::BUCKET_REPLY,
    ]
    .contains(&kind)
}
