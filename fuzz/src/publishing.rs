//! Both ends of a stream that publishes, with batches, notes, appends and their answers in any order.

use std::sync::Arc;
use std::task::Waker;

use bytes::{Buf, Bytes};
use netchan_node::{Machine, NodeConfig, NodeCore, Served};
use netchan_proto::batch::{AtomicBatch, Stamp};
use netchan_proto::client::{Publisher, PublisherEvent, Reconnect};
use netchan_proto::conn::{Connection, ConnectionConfig, Event};
use netchan_proto::wire::{AckLevel, Append, End, Note, PublishAck, PublishNote, PublishOpened, StreamId};
use netchan_proto::{AsRecord, Durability, Epoch, Instant, Keys, NewRecord, Offset, Roles, Side, Timestamp};
use netchan_store::disk::SimDisk;
use netchan_store::{Commit, LogOptions, Store, StoreOptions};

use crate::Operations;
use crate::connection::{append, config, publish_open, publish_opened};

const NOW: Instant = Instant(0);
const STEPS: usize = 100;
/// Enough rounds of IO for a handshake and the opening of a stream.
const ROUNDS: usize = 6;

/// Plays a faulty publisher to a node, or a faulty node to a publisher.
pub fn publishing(data: &[u8]) {
    let mut input = Operations::new(data);
    let bits = input.byte();
    let durability = if bits & 2 == 0 { Durability::Sync } else { Durability::Os };
    let keys = if bits & 4 == 0 { Keys::Indexed } else { Keys::None };
    if bits & 1 == 0 { node(durability, keys, input) } else { publisher(durability, input) }
}

fn records(count: u32) -> AtomicBatch {
    let mut batch = AtomicBatch::default();
    let record = NewRecord::new("x").key(count.to_string());
    (0..count).for_each(|_| batch.push(&record.as_record()).expect("a few records fit"));
    batch
}

fn batch(first: u64, count: u32) -> Bytes {
    let stamp = Stamp {
        seed: &publish_open().producer.0,
        epoch: Epoch(0),
        durable_offset: Offset(0),
        previous_crc: 0,
    };
    records(count).take(Offset(first), Timestamp(0)).map(|batch| batch.finish(stamp).1).unwrap_or_default()
}

fn carry(from: &mut Connection, to: &mut Connection) {
    if to.wants_read() {
        let len = from.outbound().remaining();
        to.read_buf().extend_from_slice(&from.outbound().copy_to_bytes(len));
        to.received(len, NOW);
    }
}

/// A mistake ends only its stream, and no answer promises more than is durable.
fn node(durability: Durability, keys: Keys, mut input: Operations<'_>) {
    let options = StoreOptions { commit: Commit::Manual, seed: Some(1), ..StoreOptions::default() };
    let store = Store::open(Arc::new(SimDisk::new(1)), options).expect("an empty disk");
    let options = LogOptions { durability, segment_bytes: 16 << 10, ..LogOptions::default() };
    let log = store.create_or_open(&publish_open().name, &options).expect("a new log");
    store.change_keys(log.name(), keys).expect("an index can be added");
    let core =
        NodeCore::new(NodeConfig { store: Some(store.clone()), seed: Some(1), ..NodeConfig::default() })
            .expect("a node");
    let mut served = Served::new(&core, Side::Listener, false, NOW);
    let mut peer =
        Connection::new(ConnectionConfig { roles: Roles::PUBLISHES, ..config(Side::Dialler, None) }, NOW);
    let (mut id, mut next, mut first, mut rounds) = (StreamId(0), 0, 0, ROUNDS);
    for _ in 0..STEPS {
        for _ in 0..rounds {
            served.work(NOW, Waker::noop());
            std::iter::from_fn(|| served.take_job()).for_each(|job| job.run());
            let connection = served.connection().expect("it is connected");
            carry(&mut peer, connection);
            carry(connection, &mut peer);
            while let Some(event) = peer.poll_event(NOW).expect("the connection stays") {
                match event {
                    Event::Ready(_) | Event::End(..) | Event::StreamError(..) => {
                        id = peer.publish_open(&publish_open()).unwrap_or(id)
                    }
                    Event::PublishOpened(_, opened) => next = opened.next_sequence,
                    Event::PublishAck(
                        _,
                        PublishAck { level: AckLevel::Durable, first_offset: Some(offset), count, .. },
                    ) => assert!(offset.plus(count) <= log.durable()),
                    Event::AppendReply(_, offset) => {
                        assert!(offset <= log.durable());
                        next = first;
                    }
                    _ => {}
                }
            }
            store.run_commits(Timestamp(0));
        }
        if input.is_empty() {
            break;
        }
        let (choice, mut append) = (input.byte(), append(next, &mut input));
        append.keys_unchanged.iter_mut().for_each(|position| position.log = log.id());
        let mut bytes = Bytes::new();
        match choice & 15 {
            0 => next = u64::from(input.byte() & 15),
            1 => id = peer.publish_open(&publish_open()).unwrap_or(id),
            2 => peer.publish_close(id),
            3 => peer.publish_note(id, &PublishNote { next_sequence: next, note: Note::default() }),
            4 => peer.append(id, &append),
            5 => bytes = batch(next, 1).slice(..usize::from(input.byte() % 80)),
            other => {
                if other > 7 {
                    peer.append(id, &append);
                }
                (bytes, first, next) = (batch(next, append.count), next, append.sequences().end);
            }
        }
        bytes.truncate(peer.room(id));
        peer.publish(id, bytes);
        rounds = usize::from(choice >> 5);
    }
    store.close();
}

/// An append is answered at most once, and only a conflict frees sequences.
fn publisher(durability: Durability, mut input: Operations<'_>) {
    const ID: StreamId = StreamId(1);
    let (mut publisher, mut reconnect) = (Publisher::with(publish_open(), false, 1000), Reconnect::new(1));
    let connect = |reconnect: &mut Reconnect| {
        reconnect.on_connected(config(Side::Dialler, None), NOW);
        Connection::new(
            ConnectionConfig { roles: Roles::SENDS.and(Roles::ANNOUNCES), ..config(Side::Listener, None) },
            NOW,
        )
    };
    let mut peer = connect(&mut reconnect).serving_appends().serving_key_conditions();
    let (mut next, mut stored, mut last) = (0, 0, None::<Append>);
    for _ in 0..STEPS {
        for _ in 0..ROUNDS {
            match publisher.poll(&mut reconnect, NOW) {
                Err(_) | Ok(Some(PublisherEvent::Closed)) => return,
                Ok(Some(PublisherEvent::Conflict { .. })) => {
                    next = last.take().filter(Append::has_condition).expect("a condition").first_sequence
                }
                Ok(Some(PublisherEvent::Noted { .. })) => {
                    assert_eq!(last.take().expect("an append").count, 0)
                }
                Ok(_) => assert!(publisher.durable_sequence() <= next),
            }
            let Some(connection) = reconnect.connection() else { break };
            carry(connection, &mut peer);
            while let Ok(Some(event)) = peer.poll_event(NOW) {
                if let Event::PublishRequest(id, _) = event {
                    peer.publish_opened(
                        id,
                        &PublishOpened { durability, next_sequence: stored, ..publish_opened(&mut input) },
                    );
                }
            }
            carry(&mut peer, connection);
        }
        if input.is_empty() {
            break;
        }
        let choice = input.byte();
        let number = u64::from(choice >> 6);
        match choice & 15 {
            0 if number == 0 => peer = connect(&mut reconnect),
            0 if number == 1 => peer = connect(&mut reconnect).serving_appends(),
            0 | 1 => peer = connect(&mut reconnect).serving_appends().serving_key_conditions(),
            2 if number == 0 => publisher.close(),
            2 if number == 1 => peer.end(ID, End::Closed),
            2 => stored = u64::from(input.byte()) % (next + 2),
            3 => drop(publisher.note(Note::default())),
            4 => next += u64::from(publisher.send("x").is_ok()),
            5..=7 => peer.append_reply(ID, Offset(number)),
            8..=10 => {
                let level = if choice & 16 == 0 { AckLevel::Durable } else { AckLevel::Written };
                peer.publish_ack(
                    ID,
                    &PublishAck {
                        level,
                        epoch: Epoch(1),
                        first_sequence: stored,
                        count: number + 1,
                        first_offset: None,
                    },
                );
                stored = next.min(stored + number + 1);
            }
            _ => {
                let append = append(next, &mut input);
                let mut batch = records(append.count);
                append.keys_unchanged.iter().for_each(|position| batch.set_keys_unchanged(*position));
                if let Ok(sequences) = publisher.append(&mut batch, append.if_next, append.note.as_ref()) {
                    assert_eq!(sequences, append.sequences());
                    (next, last) = (sequences.end, Some(append));
                }
            }
        }
    }
}
