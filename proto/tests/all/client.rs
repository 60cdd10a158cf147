//! A receiver and a publisher by themselves, against a scripted node in virtual time.

mod appends;

use std::time::Duration;

use netchan_proto::batch::{Batch, BatchBuilder, Stamp};
use netchan_proto::client::{
    ClientError, Publisher, PublisherEvent, Receiver, ReceiverEvent, Reconnect, SendError,
};
use netchan_proto::conn::{Connection, Event};
use netchan_proto::rules::Rules;
use netchan_proto::wire::{
    AckLevel, End, ErrorFrame, Gap, GapReason, Note, Opened, PublishAck, PublishOpened, StreamId,
};
use netchan_proto::{
    AsRecord, Durability, Epoch, ErrorCode, Instant, LogId, Offset, ProducerId, Side, Start, Timestamp,
};

use crate::pair::{config, connection, drain, feed};

const NOW: Instant = Instant(0);
const LOG: LogId = LogId([5; 16]);
const PRODUCER: ProducerId = ProducerId([7; 16]);
const STREAM: StreamId = StreamId(1);

type Poll<C, E> = fn(&mut C, &mut Reconnect, Instant) -> Result<Option<E>, ClientError>;

struct Script<C, E> {
    client: C,
    poll: Poll<C, E>,
    reconnect: Reconnect,
    node: Connection,
    /// The node's events on the current connection.
    seen: Vec<Event>,
}

impl<C, E> Script<C, E> {
    fn new(client: C, poll: Poll<C, E>) -> Self {
        let (reconnect, node) = (Reconnect::new(1), connection(Side::Listener));
        let mut script = Script { client, poll, reconnect, node, seen: Vec::new() };
        script.connect();
        script
    }

    /// Replaces the connection, and runs until the client has asked for its stream.
    fn connect(&mut self) {
        self.connect_to(connection(Side::Listener));
    }

    fn connect_to(&mut self, node: Connection) {
        (self.node, self.seen) = (node, Vec::new());
        self.reconnect.on_connected(config(Side::Dialler, None), NOW);
        assert!(self.next().unwrap().is_none());
    }

    /// Moves bytes until the client has an event, or all is quiet.
    fn next(&mut self) -> Result<Option<E>, ClientError> {
        loop {
            if let Some(event) = (self.poll)(&mut self.client, &mut self.reconnect, NOW)? {
                return Ok(Some(event));
            }
            let client = self.reconnect.connection().unwrap();
            let (up, down) = (drain(client), drain(&mut self.node));
            if up.is_empty() && down.is_empty() {
                return Ok(None);
            }
            self.seen.extend(feed(&mut self.node, &up, NOW).unwrap());
            client.read_buf().extend_from_slice(&down);
            client.received(down.len(), NOW);
        }
    }
}

impl Script<Publisher, PublisherEvent> {
    fn publisher() -> Self {
        Script::new(Publisher::new("demo".parse().unwrap(), PRODUCER), Publisher::poll)
    }

    fn accept(&mut self, next_sequence: u64) -> Result<Option<PublisherEvent>, ClientError> {
        self.accept_with(next_sequence, Note::default())
    }

    fn accept_with(&mut self, next_sequence: u64, note: Note) -> Result<Option<PublisherEvent>, ClientError> {
        let opened = PublishOpened {
            log: LOG,
            epoch: Epoch(1),
            durability: Durability::Sync,
            next_sequence,
            credit: 1 << 30,
            note,
            partitions: None,
            known: None,
            rules: Rules::default(),
        };
        self.node.publish_opened(STREAM, &opened);
        self.next()
    }

    fn acknowledge(&mut self, first_sequence: u64) {
        assert_eq!(self.next(), Ok(None));
        let (level, first_offset) = (AckLevel::Durable, Some(Offset(first_sequence)));
        let ack = PublishAck { level, epoch: Epoch(1), first_sequence, count: 1, first_offset };
        self.node.publish_ack(STREAM, &ack);
        assert_eq!(self.next(), Ok(Some(PublisherEvent::Acknowledged(ack))));
    }
}

impl Script<Receiver, ReceiverEvent> {
    fn receiver() -> Self {
        Script::new(Receiver::new("demo".parse().unwrap(), Start::Earliest), Receiver::poll)
    }

    /// Accepts the stream at `start`, and has that record received.
    fn deliver(&mut self, start: Offset) {
        let (epoch, clock, first) = (Epoch(1), Timestamp(1), Offset::ZERO);
        let opened = Opened {
            log: LOG,
            epoch,
            durability: Durability::Sync,
            sealed: false,
            first,
            next: Offset(9),
            start,
            clock,
            content: None,
            partitions: None,
        };
        self.node.opened(STREAM, &opened);
        let mut batch = BatchBuilder::new(start, None);
        batch.push(clock, &"record".as_record());
        let stamp = Stamp { seed: &LOG.0, epoch, durable_offset: first, previous_crc: 0 };
        self.node.data(STREAM, batch.finish(stamp).1);
        assert!(matches!(self.next(), Ok(Some(ReceiverEvent::Record(record))) if record.offset == start));
    }

    fn asked_start(&self) -> Start {
        let Some(Event::OpenRequest(_, open)) = self.seen.last() else { panic!("{:?}", self.seen) };
        open.start
    }
}

#[test]
fn a_publisher_resends_only_the_records_that_the_node_lacks() {
    let mut script = Script::publisher();
    script.accept(0).unwrap();
    for payload in ["arrived", "cut off"] {
        script.client.send(payload).unwrap();
        assert_eq!(script.next(), Ok(None));
    }
    script.connect();
    script.accept(1).unwrap();
    script.acknowledge(1);
    let [_, _, Event::PublishData(_, sent)] = &script.seen[..] else { panic!("{:?}", script.seen) };
    let record = Batch::verify(sent.clone(), &PRODUCER.0).unwrap().records().next().unwrap().unwrap();
    assert_eq!(record.payload, "cut off");
    assert_eq!(script.client.durable_sequence(), 2);
}

#[test]
fn a_full_publisher_accepts_records_again_after_an_acknowledgement() {
    let mut script = Script::publisher();
    let half = vec![0; Publisher::MAX_UNACKNOWLEDGED / 2];
    assert_eq!(script.client.send(&half), Ok(0));
    assert_eq!(script.client.send(&half), Err(SendError::Full));
    script.accept(0).unwrap();
    script.acknowledge(0);
    assert_eq!(script.client.send(&half), Ok(1));
}

/// NC-PUB-008
#[test]
fn the_times_of_a_published_batch_follow_the_rules_for_batches() {
    let mut script = Script::publisher();
    for payload in ["a", "b", "c"] {
        script.client.send(payload).unwrap();
    }
    script.accept(0).unwrap();
    assert_eq!(script.next(), Ok(None));
    let Some(Event::PublishData(_, bytes)) = script.seen.pop() else { panic!("{:?}", script.seen) };
    let batch = Batch::verify(bytes, &PRODUCER.0).unwrap();
    let times: Vec<_> = batch.records().map(|record| record.unwrap().timestamp).collect();
    assert!(times.len() == 3 && times.is_sorted_by(|a, b| a < b), "{times:?}");
}

/// NC-ERR-015
#[test]
fn an_acknowledgement_of_records_that_were_not_published_is_no_success() {
    let mut script = Script::publisher();
    script.client.send("only").unwrap();
    script.accept(0).unwrap();
    assert_eq!(script.next(), Ok(None));
    let (level, first_offset) = (AckLevel::Durable, Some(Offset(0)));
    script.node.publish_ack(
        STREAM,
        &PublishAck { level, epoch: Epoch(1), first_sequence: 0, count: 2, first_offset },
    );
    let event = script.next();
    assert!(matches!(event, Err(_) | Ok(Some(PublisherEvent::Interrupted(_)))), "{event:?}");
}

/// NC-ERR-015
#[test]
fn an_end_that_does_not_fit_is_not_the_end_of_the_channel() {
    for end in [End::Sealed { final_offset: Offset(9) }, End::Closed] {
        let mut script = Script::receiver();
        script.deliver(Offset(3));
        script.node.end(STREAM, end);
        let event = script.next();
        assert!(matches!(event, Err(_) | Ok(Some(ReceiverEvent::Interrupted(_)))), "{event:?}");
    }
}

/// NC-ERR-015
#[test]
fn a_publisher_is_closed_only_when_its_records_are_acknowledged() {
    let mut script = Script::publisher();
    script.client.send("last").unwrap();
    script.client.close();
    assert_eq!(script.client.send("late"), Err(SendError::Closed));
    script.accept(0).unwrap();
    assert_eq!(script.next(), Ok(None));
    script.node.end(STREAM, End::Closed);
    assert_eq!(script.next(), Ok(Some(PublisherEvent::Interrupted(ClientError::StreamClosed))));

    script.connect();
    script.accept(0).unwrap();
    script.acknowledge(0);
    script.node.end(STREAM, End::Closed);
    for _ in 0..2 {
        assert_eq!(script.next(), Ok(Some(PublisherEvent::Closed)));
    }
    assert_eq!(script.reconnect.deadline(), None);
}

#[test]
fn only_a_publisher_that_resumes_continues_the_records_of_an_earlier_run() {
    let mut script = Script::publisher();
    assert_eq!(script.accept(5), Err(ClientError::ForeignRecords { next_sequence: 5 }));
    assert_eq!(script.client.send("record"), Err(SendError::Closed));

    let Some(Event::PublishRequest(_, open)) = script.seen.pop() else { panic!("{:?}", script.seen) };
    let mut script = Script::new(Publisher::with(open, true, 1 << 20), Publisher::poll);
    assert_eq!(script.client.send("record"), Err(SendError::Full));
    script.accept(5).unwrap();
    assert_eq!(script.client.send("record"), Ok(5));
    script.client.note(Note::new("line 6").unwrap()).unwrap();
    script.acknowledge(5);
    assert!(matches!(script.seen.last(), Some(Event::NoteRequest(_, note)) if note.next_sequence == 6));
}

#[test]
fn a_receiver_resumes_after_damage_reports_a_gap_and_ends_at_the_seal() {
    let mut script = Script::receiver();
    script.deliver(Offset(0));
    script.node.data(STREAM, vec![0; 100].into());
    assert!(matches!(script.next(), Ok(Some(ReceiverEvent::Interrupted(ClientError::Subscription(_))))));

    script.connect();
    assert!(matches!(script.asked_start(), Start::Resume(position) if position.offset == Offset(1)));
    script.deliver(Offset(1));
    let gap = Gap { from: Offset(2), to: Offset(9), epoch: Epoch(1), why: GapReason::Retention };
    script.node.gap(STREAM, &gap);
    script.node.end(STREAM, End::Sealed { final_offset: Offset(9) });
    assert!(matches!(script.next(), Ok(Some(ReceiverEvent::Gap { from: Offset(2), to: Offset(9), .. }))));
    assert!(matches!(script.next(), Ok(Some(ReceiverEvent::End))));
    assert!(script.client.is_sealed());
}

#[test]
fn a_final_error_is_repeated_until_the_receiver_seeks() {
    let mut script = Script::receiver();
    let error = ErrorFrame::new(ErrorCode::OFFSET_BEYOND_END, "");
    script.node.stream_error(STREAM, error.clone());
    for _ in 0..2 {
        assert_eq!(script.next().unwrap_err(), ClientError::Refused(error.clone()));
        assert_eq!(script.reconnect.on_lost(NOW), None);
    }
    script.client.seek(Start::Last(3), &mut script.reconnect);
    assert!(script.reconnect.wants_connect(NOW));
    script.connect();
    assert_eq!(script.asked_start(), Start::Last(3));
}

#[test]
fn each_step_of_an_attempt_gets_the_time_to_give_up_until_the_attempt_fails() {
    let (mut reconnect, at) = (Reconnect::new(1), |seconds| NOW.plus(Duration::from_secs(seconds)));
    reconnect.give_up_after(Duration::from_secs(5), NOW);
    reconnect.on_connecting(at(4));
    assert_eq!(reconnect.deadline(), Some(at(9)));
    reconnect.on_lost(at(8)).unwrap();
    assert_eq!(reconnect.deadline(), Some(at(5)));
}

#[test]
fn a_client_backs_off_and_gives_up_at_its_time_limit() {
    let (mut reconnect, mut now, limit) = (Reconnect::new(1), NOW, Duration::from_secs(60));
    reconnect.give_up_after(limit, now);
    while reconnect.wants_connect(now) {
        reconnect.on_lost(now).unwrap();
        assert!(!reconnect.wants_connect(now));
        now = reconnect.deadline().unwrap();
        reconnect.handle_timeout(now);
    }
    assert_eq!(now, NOW.plus(limit));
    let mut receiver = Receiver::new("demo".parse().unwrap(), Start::Earliest);
    assert_eq!(receiver.poll(&mut reconnect, now).unwrap_err(), ClientError::Unreachable);
}
