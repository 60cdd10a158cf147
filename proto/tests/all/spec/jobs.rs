//! The examples of the page about workers: messages, who gets which job, and the stored state of a group.

use std::time::Duration;

use bytes::Bytes;
use netchan_proto::groups::message::{JobMessage, JobMessages};
use netchan_proto::groups::{Answer, Group, RestoredAt, WorkerOptions};
use netchan_proto::partition::key_hash;
use netchan_proto::wire::Assign;
use netchan_proto::{Instant, Offset, Record, Timestamp};

use super::pages::{Example, Page, page};

/// The decoded form of a message, as in the captions of examples.
pub(super) fn message_form(bytes: &[u8]) -> String {
    let mut messages = JobMessages::default();
    messages.push(Bytes::copy_from_slice(bytes));
    let message = match messages.next_message() {
        Ok(message) => message.expect("a whole message"),
        Err(_) => return "refused".to_owned(),
    };
    let mut again = Vec::new();
    message.put(&mut again);
    assert_eq!(again, bytes, "it has only one encoding");
    match message {
        JobMessage::Job { attempt, record } => record_form("Job", &format!("attempt: {attempt}, "), &record),
        JobMessage::Settled(count) => format!("Settled {{ count: {count} }}"),
        JobMessage::Late(number, answer) => format!("Late {{ number: {number}, answer: {answer} }}"),
        JobMessage::Gone(from, to) => format!("Gone {{ from: {from}, to: {to} }}"),
        JobMessage::Result(record) => record_form("Result", "", &record),
        JobMessage::Failed(number, attempt, reason) => {
            format!("Failed {{ number: {number}, attempt: {attempt}, reason: {reason:?} }}")
        }
        JobMessage::Later(number, attempt, delay) => {
            format!("Later {{ number: {number}, attempt: {attempt}, delay: {} }}", delay.as_millis())
        }
        JobMessage::Postponed(number, attempt, delay) => {
            format!("Postponed {{ number: {number}, attempt: {attempt}, delay: {} }}", delay.as_millis())
        }
        JobMessage::Excused(count) => format!("Excused {{ count: {count} }}"),
        JobMessage::Drain => "Drain".to_owned(),
        JobMessage::Room(count) => format!("Room {{ count: {count} }}"),
        JobMessage::Call { timeout, is_stored, record } => {
            let fields = format!("timeout: {}, stored: {is_stored}, ", timeout.as_millis());
            record_form("Call", &fields, &record)
        }
        JobMessage::Answer(record) => record_form("Answer", "", &record),
        JobMessage::Refused(number, reason) => {
            format!("Refused {{ number: {number}, reason: {reason:?} }}")
        }
        JobMessage::CallAgain { from, record, .. } => {
            record_form("CallAgain", &format!("from: {from}, "), &record)
        }
        JobMessage::Working(number, attempt) => format!("Working {{ number: {number}, attempt: {attempt} }}"),
        JobMessage::Returned(number, attempt) => {
            format!("Returned {{ number: {number}, attempt: {attempt} }}")
        }
        JobMessage::Back { caller, lost } => format!("Back {{ caller: {caller}, lost: {lost} }}"),
        JobMessage::Workers { count, next } => format!("Workers {{ count: {count}, next: {next} }}"),
        other => {
            let debug = format!("{other:?}");
            let (name, number) = debug.trim_end_matches(')').split_once('(').expect("a number");
            format!("{name} {{ number: {number} }}")
        }
    }
}

fn record_form(name: &str, fields: &str, record: &Record) -> String {
    let text = |bytes: &[u8]| format!("{:?}", String::from_utf8_lossy(bytes));
    let key = record.key().map(|key| format!("key: {}, ", text(key))).unwrap_or_default();
    let headers: Vec<_> = record.headers().map(|(name, value)| format!("{name}={}", text(value))).collect();
    let headers =
        if headers.is_empty() { String::new() } else { format!("headers: [{}], ", headers.join(", ")) };
    let (number, time, payload) = (record.offset.0, record.timestamp.0, text(&record.payload));
    format!("{name} {{ number: {number}, {fields}time: {time}, {key}{headers}payload: {payload} }}")
}

/// NC-WRK-005, NC-WRK-006
#[test]
fn the_messages_in_the_spec_decode_to_their_captions() {
    let page = page("23");
    let examples: Vec<Example> = page.blocks_of("job").into_iter().flatten().collect();
    for Example { name, form, bytes } in &examples {
        assert_eq!(message_form(bytes), *form, "{name}");
    }
    let kinds = page.rows().into_iter().filter(|row| row.len() == 7 && row[0].parse::<u8>().is_ok());
    let mut count = 0;
    for row in kinds {
        count += 1;
        let has_kind = |example: &&Example| example.bytes.get(4) == row[0].parse().ok().as_ref();
        let example = examples.iter().find(has_kind).unwrap_or_else(|| panic!("{row:?} has no example"));
        assert_eq!(example.form.split(' ').next(), Some(row[1]));
    }
    assert_eq!(count, 20);
}

/// A line about a key: its text, its hash, the weights of the workers, and who gets its jobs.
pub(super) struct Weighed {
    /// `#N` for the job N without a key.
    pub(super) key: String,
    pub(super) hash: String,
    pub(super) weights: Vec<String>,
    pub(super) worker: String,
}

/// The workers of the lines about keys.
pub(super) const WORKERS: [&str; 4] = ["w1", "w2", "w3", "host7/2"];

pub(super) fn weighed(page: &Page) -> Vec<Weighed> {
    let mut lines = page.text.lines();
    let mut found = Vec::new();
    while lines.by_ref().any(|line| line == "```workers") {
        found.extend(lines.by_ref().take_while(|line| *line != "```").map(|line| {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let [key, hash, weights @ .., worker] = &words[..] else { panic!("{line}") };
            let key = key.trim_start_matches('-').to_owned();
            Weighed { key, hash: hash.clone(), weights: weights.to_vec(), worker: worker.clone() }
        }));
    }
    found
}

/// NC-WRK-026
#[test]
fn each_key_goes_to_the_worker_that_the_spec_names() {
    let lines = weighed(&page("23"));
    assert!(lines.len() >= 10);
    for Weighed { key, hash, weights, worker } in lines {
        let number = key.strip_prefix('#').map_or(0, |number| number.parse().unwrap());
        let hashed = if key.starts_with('#') { number } else { key_hash(key.as_bytes()) };
        assert_eq!(format!("{hashed:016x}"), hash, "{key}");
        let heaviest = weights.iter().zip(WORKERS).max().unwrap();
        assert_eq!(heaviest.1, worker, "{key}");

        let mut group = Group::new(Assign::ByKey, Offset(number));
        let workers = WORKERS.map(|name| group.join(options(name, 1)));
        let key = (!key.starts_with('#')).then_some(hashed);
        group.add([(Offset(number), key)], Offset(number + 1));
        for (id, name) in workers.into_iter().zip(WORKERS) {
            let mut jobs = Vec::new();
            group.take(id, Offset(number + 1), Instant(0), usize::MAX, &mut jobs);
            assert_eq!(jobs.len(), usize::from(name == worker), "{name}");
        }
    }
}

fn options(name: &str, room: u32) -> WorkerOptions {
    WorkerOptions { name: name.to_owned(), room, lease: Duration::from_secs(10), max_attempts: 1 }
}

/// NC-WRK-032
#[test]
fn the_state_of_a_group_is_stored_as_in_the_example() {
    let page = page("08");
    let block = page.text.split("```group\n").nth(1).unwrap().split("\n```").next().unwrap();
    let (caption, bytes) = block.split_once('\n').unwrap();
    assert!(caption.contains("position 5, looked at up to 12"));
    let bytes: Vec<u8> = bytes.split(' ').map(|byte| u8::from_str_radix(byte, 16).unwrap()).collect();

    let (now, wall) = (Instant(0), Timestamp(1_767_225_600_000_000_000));
    let mut group = Group::new(Assign::Any, Offset(0));
    let worker = group.join(options("w1", 12));
    let take = |group: &mut Group| {
        let mut jobs = Vec::new();
        group.take(worker, Offset(12), now, usize::MAX, &mut jobs);
        jobs.len()
    };
    assert_eq!(take(&mut group), 12);
    assert!(group.answer(worker, 11, 0, Answer::Later(Duration::ZERO), now));
    assert_eq!(take(&mut group), 1);
    assert!(group.answer(worker, 11, 0, Answer::Later(Duration::from_millis(1500)), now));
    for done in [0, 1, 2, 3, 6, 7, 10] {
        assert!(group.answer(worker, done, 0, Answer::Done, now));
    }
    for returned in [8, 9] {
        assert!(group.answer(worker, returned, 0, Answer::Returned, now));
    }
    assert!(group.answer(worker, 4, 0, Answer::Failed("no".to_owned()), now));
    let dead = group.take_dead().unwrap();
    group.buried(dead.number);
    assert_eq!(group.position(), Offset(5));
    assert_eq!(group.save(now, wall), bytes, "{:02x?}", group.save(now, wall));
    let restored =
        Group::restore(Assign::Any, Offset(5), &bytes, RestoredAt { now, wall, ..RestoredAt::default() })
            .unwrap();
    assert_eq!(restored.save(now, wall), bytes);
    assert_eq!(restored.next(), Offset(12));
}
