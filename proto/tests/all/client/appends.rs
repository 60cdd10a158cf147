//! The atomic appends of a publisher.

use std::ops::Range;

use netchan_proto::batch::{AppendTooLarge, AtomicBatch};
use netchan_proto::limits::{MAX_APPEND, MAX_BATCH_RECORDS, MAX_CONDITION_KEYS, MAX_PAYLOAD};
use netchan_proto::{NewRecord, Position, Roles};

use super::*;

fn note(text: &'static str) -> Note {
    Note::new(text).unwrap()
}

fn records(count: usize) -> AtomicBatch {
    let mut batch = AtomicBatch::default();
    (0..count).for_each(|_| batch.push(&"x".as_record()).unwrap());
    batch
}

fn announcing() -> Connection {
    let mut config = config(Side::Listener, None);
    config.roles = config.roles.and(Roles::ANNOUNCES);
    Connection::new(config, NOW)
}

fn position(offset: u64) -> Position {
    Position { log: LOG, epoch: Epoch(1), offset: Offset(offset) }
}

/// Records whose keys must be unchanged since offset 4.
fn conditional(count: usize) -> AtomicBatch {
    let mut batch = records(count);
    batch.if_keys_unchanged(position(4)).unwrap();
    batch
}

impl Script<Publisher, PublisherEvent> {
    fn appending() -> Self {
        let mut script = Script::publisher();
        script.reopen(0, "").unwrap();
        script
    }

    /// Connects to a node that declares appends, and runs until the publisher has sent what it has.
    fn reopen(&mut self, next_sequence: u64, text: &'static str) -> Result<(), ClientError> {
        self.connect_to(announcing().serving_appends().serving_key_conditions());
        self.accept_with(next_sequence, note(text))?;
        self.seen.clear();
        assert_eq!(self.next(), Ok(None));
        Ok(())
    }

    fn append(
        &mut self,
        count: usize,
        if_next: Option<u64>,
        text: Option<&'static str>,
    ) -> Result<Range<u64>, SendError> {
        let sequences = self.client.append(&mut records(count), if_next.map(Offset), text.map(note).as_ref());
        assert_eq!(self.next(), Ok(None));
        sequences
    }

    fn reply(&mut self, next: u64) -> Result<Option<PublisherEvent>, ClientError> {
        self.node.append_reply(STREAM, Offset(next));
        self.next()
    }
}

/// NC-APP-030
#[test]
fn plain_appends_are_pipelined_in_batches_of_their_own() {
    let mut script = Script::appending();
    script.client.send("before").unwrap();
    assert_eq!(script.client.append(&mut records(2), None, None), Ok(1..3));
    script.client.send("between").unwrap();
    assert_eq!(script.append(3, None, None), Ok(4..7));
    let sent = script.seen.iter().map(|event| match event {
        Event::AppendRequest(_, append) => ("append", append.count),
        Event::PublishData(_, sent) => {
            ("batch", Batch::verify(sent.clone(), &PRODUCER.0).unwrap().header().record_count)
        }
        other => panic!("{other:?}"),
    });
    assert_eq!(
        sent.collect::<Vec<_>>(),
        [("batch", 1), ("append", 2), ("batch", 2), ("batch", 1), ("append", 3), ("batch", 3)]
    );
}

/// NC-APP-030
#[test]
fn nothing_follows_a_condition_or_a_note_until_it_is_answered() {
    for (count, if_next, text) in [(1, Some(0), None), (1, None, Some("a")), (0, None, Some("a"))] {
        let mut script = Script::appending();
        script.append(count, if_next, text).unwrap();
        let mut kept = records(1);
        assert_eq!(script.client.append(&mut kept, None, None), Err(SendError::Full));
        assert_eq!(script.client.send("early"), Err(SendError::Full));
        assert_eq!(script.client.note(note("early")), Err(SendError::Full));
        match count {
            0 => assert_eq!(script.reply(7), Ok(Some(PublisherEvent::Noted { next: Offset(7) }))),
            _ => script.acknowledge(0),
        }
        assert_eq!(script.client.append(&mut kept, None, None), Ok(count as u64..count as u64 + 1));
    }
}

/// NC-APP-031, NC-APP-032
#[test]
fn a_conflict_frees_the_sequences_and_disowns_the_note() {
    let mut script = Script::appending();
    assert_eq!(script.append(3, Some(0), Some("refused")), Ok(0..3));
    assert_eq!(script.reply(7), Ok(Some(PublisherEvent::Conflict { next: Offset(7) })));
    script.reopen(0, "").unwrap();
    assert_eq!(script.seen, []);
    assert_eq!(script.client.send("next"), Ok(0));
    assert_eq!(script.reopen(0, "refused"), Err(ClientError::ForeignNote));
}

/// NC-APP-032
#[test]
fn an_unanswered_append_is_sent_again_unless_the_node_has_its_records() {
    for (count, next, stored, is_resent) in
        [(2, 0, "", true), (2, 2, "a", false), (0, 0, "", true), (0, 0, "a", true)]
    {
        let mut script = Script::appending();
        script.append(count, (count > 0).then_some(4), Some("a")).unwrap();
        let sent = std::mem::take(&mut script.seen);
        script.reopen(next, stored).unwrap();
        assert_eq!(script.seen, if is_resent { sent } else { Vec::new() });
        assert_eq!(script.client.send("next").is_err(), is_resent);
    }
}

/// NC-APP-033
#[test]
fn a_sequence_within_an_append_is_that_of_another_program() {
    let mut script = Script::appending();
    script.append(3, None, Some("a")).unwrap();
    assert_eq!(script.reopen(2, "a"), Err(ClientError::ForeignRecords { next_sequence: 2 }));
}

/// NC-APP-034
#[test]
fn the_records_of_another_run_do_not_pass_for_an_append() {
    for (was_sent, next_sequence) in [(true, 0), (true, 1), (false, 0), (false, 1)] {
        let mut script = Script::publisher();
        let open = netchan_proto::wire::PublishOpen {
            name: "demo".parse().unwrap(),
            create: true,
            durability: None,
            producer: PRODUCER,
            content: None,
            partitions: None,
            settings: netchan_proto::Settings::default(),
            required: netchan_proto::Settings::default(),
        };
        script.client = Publisher::with(open, true, Publisher::MAX_UNACKNOWLEDGED);
        script.reopen(0, "").unwrap();
        script.client.append(&mut records(1), None, None).unwrap();
        if was_sent {
            assert_eq!(script.next(), Ok(None));
            script.node.stream_error(STREAM, netchan_proto::wire::ErrorFrame::new(ErrorCode::SUPERSEDED, ""));
            assert!(matches!(script.next(), Ok(Some(PublisherEvent::Interrupted(_)))));
        }
        let foreign = (next_sequence > 0).then_some(ClientError::ForeignRecords { next_sequence });
        assert_eq!(script.reopen(next_sequence, "").err(), foreign);
    }
}

/// NC-APP-035
#[test]
fn a_reply_that_answers_no_append_is_refused() {
    for appends in [&[][..], &[(None, None)], &[(None, Some("a"))], &[(None, None), (Some(0), None)]] {
        let mut script = Script::appending();
        for &(if_next, text) in appends {
            script.append(1, if_next, text).unwrap();
        }
        match script.reply(7) {
            Err(ClientError::Connection(error))
            | Ok(Some(PublisherEvent::Interrupted(ClientError::Connection(error)))) => {
                assert_eq!(error.code(), Some(ErrorCode::PROTOCOL))
            }
            other => panic!("{appends:?}: {other:?}"),
        }
    }
}

/// NC-APP-002
#[test]
fn each_connection_must_declare_appends() {
    let mut script = Script::appending();
    script.append(1, None, None).unwrap();
    script.connect();
    script.accept(0).unwrap();
    assert_eq!(script.next(), Err(ClientError::NoAppends));
}

#[test]
fn an_append_without_records_needs_a_note_and_no_condition() {
    let mut script = Script::appending();
    assert_eq!(script.append(0, None, None), Err(SendError::Empty));
    assert_eq!(script.append(0, Some(0), Some("a")), Err(SendError::Empty));
    script.client.close();
    assert_eq!(script.append(1, None, None), Err(SendError::Closed));
}

/// NC-APP-007
#[test]
fn a_batch_takes_records_up_to_its_limits() {
    assert_eq!(records(MAX_BATCH_RECORDS).push(&"".as_record()), Err(AppendTooLarge::Batch));
    let (mut batch, rest) = (AtomicBatch::default(), MAX_APPEND - MAX_PAYLOAD - 16);
    batch.push(&vec![0u8; MAX_PAYLOAD].as_record()).unwrap();
    assert_eq!(batch.push(&vec![0u8; rest + 1].as_record()), Err(AppendTooLarge::Batch));
    batch.push(&vec![0u8; rest].as_record()).unwrap();
    assert_eq!((batch.len(), batch.byte_len()), (2, MAX_APPEND));
}

/// NC-KEY-030
#[test]
fn each_connection_must_declare_conditions_on_keys() {
    let mut script = Script::appending();
    script.client.append(&mut conditional(1), None, None).unwrap();
    assert_eq!(script.next(), Ok(None));
    script.connect_to(announcing().serving_appends());
    script.accept(0).unwrap();
    assert_eq!(script.next(), Err(ClientError::NoKeyConditions));
    assert!(
        !script.seen.iter().any(|event| matches!(event, Event::AppendRequest(..) | Event::PublishData(..)))
    );
}

/// NC-KEY-032
#[test]
fn a_condition_on_keys_is_awaited_sent_again_and_refused_like_the_other() {
    let mut script = Script::appending();
    assert_eq!(script.client.append(&mut conditional(0), None, Some(&note("a"))), Err(SendError::Empty));
    assert_eq!(script.client.append(&mut conditional(2), None, None), Ok(0..2));
    assert_eq!(script.next(), Ok(None));
    assert_eq!(script.client.send("early"), Err(SendError::Full));
    let sent = std::mem::take(&mut script.seen);
    assert!(matches!(&sent[0], Event::AppendRequest(_, append) if append.keys_unchanged == [position(4)]));
    script.reopen(0, "").unwrap();
    assert_eq!(script.seen, sent);
    assert_eq!(script.reply(7), Ok(Some(PublisherEvent::Conflict { next: Offset(7) })));
    assert_eq!(script.client.send("next"), Ok(0));
}

#[test]
fn only_different_keys_and_positions_count_towards_the_limit_of_a_condition() {
    let mut batch = records(1);
    for number in (0..MAX_CONDITION_KEYS as u64).chain(0..9) {
        batch.push(&NewRecord::new("x").key(number.to_string()).as_record()).unwrap();
        batch.if_keys_unchanged(position(number)).unwrap();
    }
    assert_eq!(batch.condition_keys().map(|keys| keys.len()), Ok(MAX_CONDITION_KEYS));
    assert_eq!(batch.if_keys_unchanged(position(99)), Err(AppendTooLarge::Condition));
    batch.push(&NewRecord::new("x").key("").as_record()).unwrap();
    assert_eq!(batch.condition_keys(), Err(AppendTooLarge::Condition));
}
