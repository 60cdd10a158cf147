//! Streams of workers and callers: messages survive any split, credit and memory are limited, and only the frames of the
//! spec's table are accepted.

use std::time::Duration;

use bytes::Bytes;
use netchan_proto::conn::{Connection, Event};
use netchan_proto::groups::message::{JobMessage, JobMessages, MESSAGE_PREFIX};
use netchan_proto::groups::{Answer, Group, MessageFlow, WorkerId, WorkerOptions};
use netchan_proto::limits::{MAX_GROUP_WAITING, MAX_KEY, MAX_REASON};
use netchan_proto::wire::{Assign, End, ErrorFrame, FrameType, Message, Opened, Range, StreamId, Work};
use netchan_proto::{
    AsRecord, Durability, Epoch, ErrorCode, Instant, LogId, NewRecord, Offset, Record, Timestamp,
};
use proptest::prelude::*;

use crate::memory::allocated_by;
use crate::pair::{Pair, drain, feed, frame};
use crate::spec::pages::page;

fn record() -> impl Strategy<Value = Record> {
    let bytes = || prop::collection::vec(any::<u8>(), 0..200);
    let large = prop::collection::vec(any::<u8>(), 0..5000);
    let payload = prop_oneof![4 => bytes(), 1 => large];
    (any::<u64>(), any::<i64>(), payload, prop::option::of(bytes()), prop::option::of("[a-z]{0,9}")).prop_map(
        |(number, time, payload, key, header)| {
            let record = NewRecord::new(payload);
            let record = if let Some(key) = key { record.key(key) } else { record };
            let record = if let Some(header) = header { record.header("name", header) } else { record };
            Record::copied(Offset(number), Timestamp(time), &record.as_record())
        },
    )
}

fn message() -> impl Strategy<Value = JobMessage> {
    let number = any::<u64>;
    let time = || any::<u32>().prop_map(|millis| Duration::from_millis(millis.into()));
    let reason = || prop_oneof!["[ -~é]{0,100}", Just("x".repeat(MAX_REASON))];
    prop_oneof![
        (any::<u32>(), record()).prop_map(|(attempt, record)| JobMessage::Job { attempt, record }),
        number().prop_map(JobMessage::Settled),
        (number(), number()).prop_map(|(number, answer)| JobMessage::Late(number, answer)),
        (number(), number()).prop_map(|(from, to)| JobMessage::Gone(from, to)),
        number().prop_map(|start| JobMessage::Truncated(Offset(start))),
        (any::<u16>(), reason()).prop_map(|(code, text)| JobMessage::Warning(ErrorCode(code), text)),
        (number(), 1..u64::MAX, reason())
            .prop_map(|(number, answer, reason)| JobMessage::ResultRefused(number, answer, reason)),
        number().prop_map(JobMessage::Done),
        record().prop_map(JobMessage::Result),
        (number(), any::<u32>(), reason())
            .prop_map(|(number, attempt, reason)| JobMessage::Failed(number, attempt, reason)),
        (number(), any::<u32>(), time())
            .prop_map(|(number, attempt, delay)| JobMessage::Later(number, attempt, delay)),
        (number(), any::<u32>()).prop_map(|(job, attempt)| JobMessage::Returned(job, attempt)),
        (number(), any::<u32>()).prop_map(|(job, attempt)| JobMessage::Working(job, attempt)),
        (number(), any::<u32>(), time())
            .prop_map(|(number, attempt, delay)| JobMessage::Postponed(number, attempt, delay)),
        any::<u32>().prop_map(JobMessage::Excused),
        number().prop_map(JobMessage::Waiting),
        number().prop_map(JobMessage::Room),
        Just(JobMessage::Drain),
        (time(), any::<bool>(), record()).prop_map(|(timeout, is_stored, record)| JobMessage::Call {
            timeout,
            is_stored,
            record
        }),
        (number(), time(), record()).prop_map(|(from, age, record)| JobMessage::CallAgain {
            from: Offset(from),
            age,
            record: Record::copied(record.offset, Timestamp(0), &record.as_ref()),
        }),
        (number(), any::<u32>()).prop_map(|(caller, lost)| JobMessage::Back { caller, lost }),
        number().prop_map(JobMessage::Cancel),
        number().prop_map(JobMessage::Taken),
        record().prop_map(JobMessage::Answer),
        (number(), reason()).prop_map(|(number, reason)| JobMessage::Refused(number, reason)),
        (number(), number()).prop_map(|(count, next)| JobMessage::Workers { count, next: Offset(next) }),
    ]
}

/// `bytes`, divided into ranges whose lengths are those of `cuts`, over and over.
fn ranges(bytes: Vec<u8>, cuts: &[usize]) -> Vec<Bytes> {
    let (mut rest, mut cuts) = (Bytes::from(bytes), cuts.iter().cycle());
    let mut ranges = Vec::new();
    while !rest.is_empty() {
        ranges.push(rest.split_to(rest.len().min(*cuts.next().unwrap())));
    }
    ranges
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    /// NC-WRK-004
    #[test]
    fn messages_survive_any_split_into_ranges(
        sent in prop::collection::vec(message(), 1..10),
        cuts in prop::collection::vec(1usize..100, 1..5),
        at_once in any::<bool>(),
    ) {
        let mut bytes = Vec::new();
        sent.iter().for_each(|message| message.put(&mut bytes));
        let (total, mut messages, mut received) = (bytes.len(), JobMessages::default(), Vec::new());
        for range in ranges(bytes, &cuts) {
            messages.push(range);
            while !at_once && let Some(message) = messages.next_message().unwrap() {
                received.push(message);
            }
        }
        while let Some(message) = messages.next_message().unwrap() {
            received.push(message);
        }
        prop_assert_eq!(received, sent);
        prop_assert_eq!((messages.consumed(), messages.held()), (total as u64, 0));
    }

    /// NC-WRK-008, NC-LIM-001, NC-LIM-006: valid messages with wrong bytes, and any bytes.
    #[test]
    fn any_bytes_are_read_or_refused_at_little_cost(
        sent in prop::collection::vec(message(), 0..5),
        wrong in prop::collection::vec((any::<prop::sample::Index>(), any::<[u8; 4]>()), 0..4),
        more in prop::collection::vec(any::<u8>(), 0..200),
        cuts in prop::collection::vec(1usize..3000, 1..4),
    ) {
        let mut bytes = Vec::new();
        sent.iter().for_each(|message| message.put(&mut bytes));
        bytes.extend(more);
        for (at, with) in wrong {
            if bytes.len() >= 4 {
                let at = at.index(bytes.len() - 3);
                bytes[at..at + 4].copy_from_slice(&with);
            }
        }
        let allowed = 6 * bytes.len() + 512;
        let ranges = ranges(bytes, &cuts);
        let ((), allocated) = allocated_by(|| {
            let mut messages = JobMessages::default();
            for range in ranges {
                messages.push(range);
                while let Ok(Some(message)) = messages.next_message() {
                    drop(message);
                }
            }
        });
        prop_assert!(allocated.peak <= allowed, "{:?} of {}", allocated, allowed);
    }
}

/// NC-WRK-008: a length announces 16 MiB, of which little comes.
#[test]
fn a_long_message_takes_memory_only_as_it_arrives() {
    let record = Record::new(Offset(1), Timestamp(0), vec![7; 16 << 20].into());
    let mut bytes = Vec::new();
    JobMessage::Result(record).put(&mut bytes);
    for arrived in [4, MESSAGE_PREFIX, 1000, 100_000] {
        let ranges = ranges(bytes[..arrived].to_vec(), &[700]);
        let (next, allocated) = allocated_by(|| {
            let mut messages = JobMessages::default();
            for range in ranges {
                messages.push(range);
                assert_eq!(messages.next_message(), Ok(None));
            }
            messages.partial_len()
        });
        assert_eq!(next, bytes.len());
        assert!(allocated.peak <= 4 * arrived + 512, "{allocated:?} for {arrived}");
    }
}

/// NC-WRK-009
#[test]
fn a_long_reason_is_cut_between_characters() {
    let mut bytes = Vec::new();
    JobMessage::Failed(1, 2, "x".to_owned() + &"é".repeat(MAX_KEY)).put(&mut bytes);
    let mut messages = JobMessages::default();
    messages.push(bytes.into());
    let cut = "x".to_owned() + &"é".repeat(511);
    assert_eq!(messages.next_message(), Ok(Some(JobMessage::Failed(1, 2, cut))));
}

fn opened() -> Opened {
    Opened {
        log: LogId([9; 16]),
        epoch: Epoch(0),
        durability: Durability::Sync,
        sealed: false,
        first: Offset(0),
        next: Offset(5),
        start: Offset(0),
        clock: Timestamp(1),
        content: None,
        partitions: None,
    }
}

fn work(credit: u64) -> Work {
    Work {
        name: "jobs".parse().unwrap(),
        group: "workers".parse().unwrap(),
        worker: "w1".to_owned(),
        assign: Assign::Any,
        wait: true,
        room: 1,
        max_attempts: 5,
        lease: Duration::from_secs(30),
        credit,
    }
}

/// NC-WRK-010, NC-WRK-011
#[test]
fn messages_longer_than_the_window_arrive_in_both_directions() {
    const WINDOW: u64 = 1000;
    let mut pair = Pair::ready();
    let id = pair.dialler.work(&work(WINDOW)).unwrap();
    pair.run();
    pair.listener.opened(id, &opened());
    pair.run();
    assert_eq!((pair.dialler.room(id), pair.listener.room(id)), (0, 1000));
    let mut worker = MessageFlow::new(id, WINDOW, WINDOW);
    let mut node = MessageFlow::new(id, WINDOW, 0);
    // The second fits the window, but not the credit that the first leaves.
    let lengths = [100, 900, 10, 900, 5000, 70_000, 0, 1000, 200_000, 1];
    let sent: Vec<JobMessage> = lengths
        .iter()
        .map(|len| JobMessage::Result(Record::new(Offset(1), Timestamp(0), vec![7; *len].into())))
        .collect();
    sent.iter().for_each(|message| [&mut worker, &mut node].into_iter().for_each(|flow| flow.push(message)));
    let mut received = [0, 0];
    for _ in 0..3000 {
        for (flow, connection) in [(&mut worker, &mut pair.dialler), (&mut node, &mut pair.listener)] {
            flow.send(connection);
            flow.grant(connection, true);
        }
        let seen = pair.run();
        let told = [(&mut worker, seen.dialler), (&mut node, seen.listener)];
        for ((flow, events), received) in told.into_iter().zip(&mut received) {
            for event in events {
                if let Event::Data(_, data) = event {
                    flow.received(data);
                }
            }
            while let Some(message) = flow.next_message().unwrap() {
                assert!(message == sent[*received]);
                *received += 1;
            }
        }
    }
    assert_eq!(received, [sent.len(); 2]);
}

/// The table of 03-frames for streams of jobs: a frame and its cells for NEW, OPENING, OPEN and CLOSING.
fn table() -> Vec<(String, Vec<String>)> {
    let page = page("03");
    let table =
        page.text.split("A stream of a worker or a caller").nth(1).unwrap().split("\n\n").nth(1).unwrap();
    let rows = table.lines().skip(2).map(|line| {
        let cells: Vec<String> =
            line.trim_matches('|').split('|').map(|cell| cell.trim().to_owned()).collect();
        (cells[0].clone(), cells[1..].to_vec())
    });
    rows.collect()
}

const OPENING: usize = 1;
const OPEN: usize = 2;
const CLOSING: usize = 3;

/// Plays `steps` on a stream of jobs, as its node or as its worker. Step 0 is what this side does itself, the others are frames of
/// the peer, up to one that the table does not allow.
fn accepts_what_the_table_allows(is_node: bool, steps: &[usize]) {
    let (table, credit) = (table(), 1 << 20);
    let mut pair = Pair::ready();
    let id = pair.dialler.work(&work(credit)).unwrap();
    pair.run();
    let (connection, peer) = if is_node { (&mut pair.listener, "X") } else { (&mut pair.dialler, "S") };
    // The state before CLOSE tells what the peer may still send.
    let (mut state, mut before, mut at) = (OPENING, OPENING, 0);
    for step in steps {
        if *step == 0 {
            own_step(connection, id, is_node, &mut state, &mut before);
            continue;
        }
        let message = match step {
            1 => Message::Waiting,
            2 => Message::Opened(opened()),
            3 | 4 => Message::Data(Range { at, bytes: Bytes::from_static(b"x") }),
            5 => Message::Credit(at),
            6 => Message::Close(ErrorCode::NONE),
            7 => Message::End(End::Closed),
            8 => Message::Error(ErrorFrame::new(ErrorCode::INTERNAL, "")),
            9 => Message::PublishClose,
            _ => Message::Work(work(credit)),
        };
        let kind = message.kind().to_string();
        let cells = table.iter().find(|(kinds, _)| kinds.split(", ").any(|name| name == kind));
        let cell = |state: usize| cells.map_or("-", |(_, cells)| &*cells[state]);
        let may = |state| cell(state).split([' ', ',']).any(|word| word == peer);
        let is_allowed = match message.kind() {
            FrameType::ERROR => !is_node,
            FrameType::END => may(state),
            _ => may(state) && (state != CLOSING || may(before)),
        };
        let told = feed(connection, &frame(id.0, &message), Instant(0));
        assert_eq!(told.is_ok(), is_allowed, "{kind} in state {state}, node: {is_node}: {told:?}");
        let Ok(events) = told else { return };
        let is_last = message.kind() == FrameType::ERROR || cell(state).ends_with("OVER");
        assert!(is_node || is_last || events.is_empty() == (state == CLOSING), "{kind}: {events:?}");
        if is_last {
            return;
        }
        at += u64::from(message.kind() == FrameType::DATA);
        match (cell(state), state) {
            (cell, _) if cell.ends_with("to OPEN") => state = OPEN,
            (cell, _) if cell.ends_with("to CLOSING") => (before, state) = (state, CLOSING),
            (_, CLOSING) if message.kind() == FrameType::OPENED => before = OPEN,
            _ => {}
        }
    }
}

fn own_step(connection: &mut Connection, id: StreamId, is_node: bool, state: &mut usize, before: &mut usize) {
    if is_node && *state == OPENING {
        connection.opened(id, &opened());
        connection.grant(id, 1 << 20);
        *state = OPEN;
    } else if !is_node && *state != CLOSING {
        connection.close_stream(id);
        (*before, *state) = (*state, CLOSING);
    }
    drain(connection);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    /// NC-FRM-019, NC-FRM-022, NC-WRK-010
    #[test]
    fn a_stream_of_jobs_accepts_what_the_table_allows(
        is_node in any::<bool>(), steps in prop::collection::vec(0usize..11, 1..20)
    ) {
        accepts_what_the_table_allows(is_node, &steps);
    }
}

fn join(group: &mut Group, name: &str, room: u32) -> WorkerId {
    let (name, lease) = (name.to_owned(), Duration::from_secs(10));
    group.join(WorkerOptions { name, room, lease, max_attempts: 1 })
}

fn take(group: &mut Group, worker: WorkerId, end: u64) -> Vec<u64> {
    let mut jobs = Vec::new();
    group.take(worker, Offset(end), Instant(0), usize::MAX, &mut jobs);
    jobs.iter().map(|job| job.number).collect()
}

/// NC-WRK-012
#[test]
fn a_worker_that_joins_changes_who_gets_the_jobs_that_nobody_holds() {
    let mut group = Group::new(Assign::InTurn, Offset(0));
    let [a, c] = ["a", "c"].map(|name| join(&mut group, name, 2));
    assert_eq!(take(&mut group, a, 12), [0, 2]);
    let b = join(&mut group, "b", 10);
    assert_eq!(take(&mut group, b, 12), [1, 4, 7, 10]);
    assert_eq!(take(&mut group, c, 12), [5, 8]);
    assert!(group.answer(a, 2, 0, Answer::Done, Instant(0)), "it still has those that it had");
    assert_eq!(take(&mut group, a, 12)[0], 3);
}

/// NC-WRK-013
#[test]
fn a_worker_that_takes_nothing_does_not_hold_up_any_number_of_jobs() {
    let mut group = Group::new(Assign::InTurn, Offset(0));
    let [a, _idle] = ["a", "b"].map(|name| join(&mut group, name, 4096));
    let end = 3 * MAX_GROUP_WAITING as u64;
    loop {
        let jobs = take(&mut group, a, end);
        if jobs.is_empty() {
            break;
        }
        jobs.iter().for_each(|job| assert!(group.answer(a, *job, 0, Answer::Done, Instant(0))));
    }
    assert_eq!(group.counts().waiting, MAX_GROUP_WAITING as u64);
    assert!(group.next() < Offset(end));
}

/// NC-WRK-033
#[test]
fn records_after_a_rollback_are_new() {
    for assign in [Assign::Any, Assign::InTurn] {
        let mut group = Group::new(assign, Offset(0));
        let a = join(&mut group, "a", 5);
        for job in take(&mut group, a, 5) {
            assert!(group.answer(a, job, 0, Answer::Done, Instant(0)));
        }
        group.roll_back(Offset(3));
        assert_eq!(group.position(), Offset(3));
        assert_eq!(take(&mut group, a, 5), [3, 4]);
    }
}
