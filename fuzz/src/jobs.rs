//! Workers: messages about jobs, and the stored state of a group.

use std::time::Duration;

use bytes::Bytes;
use netchan_proto::groups::message::JobMessages;
use netchan_proto::groups::{Answer, Group, RestoredAt, UNSTORED, WorkerId, WorkerOptions};
use netchan_proto::wire::Assign;
use netchan_proto::{Instant, Offset, Timestamp};

use crate::Operations;

/// The length of the ranges, followed by messages. Each that is read is written as it came, except for fields that its kind does
/// not use and for text that is not UTF-8.
pub fn job_messages(data: &[u8]) {
    let mut input = Operations::new(data);
    let len = usize::from(input.byte()).max(1);
    let bytes = input.rest();
    let mut messages = JobMessages::default();
    let (mut at, mut arrived) = (0, 0);
    for range in bytes.chunks(len) {
        arrived += range.len();
        messages.push(Bytes::copy_from_slice(range));
        loop {
            match messages.next_message() {
                Ok(Some(message)) => {
                    let mut again = Vec::new();
                    message.put(&mut again);
                    let from = std::mem::replace(
                        &mut at,
                        usize::try_from(messages.consumed()).unwrap_or(usize::MAX),
                    );
                    assert!(at <= arrived && again.get(4) == bytes.get(from + 4), "the kind is the same");
                    let mut same = JobMessages::default();
                    same.push(again.into());
                    assert!(same.next_message().is_ok_and(|same| same.is_some()));
                }
                Ok(None) => break,
                Err(_) => return,
            }
        }
        assert!(messages.held() <= 3 * (arrived - at) + 64, "memory follows what arrived");
    }
}

/// What to do with a group, followed by its stored state. Whatever it was, each job is given to one worker at a time, and what is
/// stored is read again.
pub fn group(data: &[u8]) {
    let mut input = Operations::new(data);
    let assign = match input.byte() % 3 {
        0 => Assign::Any,
        1 => Assign::InTurn,
        _ => Assign::ByKey,
    };
    let (steps, position) = (input.bytes(16), Offset(u64::from(input.byte())));
    let (mut now, wall) = (Instant(0), Timestamp(1_767_225_600_000_000_000));
    let Some(mut group) =
        Group::restore(assign, position, input.rest(), RestoredAt { now, wall, ..RestoredAt::default() })
    else {
        return;
    };
    assert!(group.position() >= position && group.next() >= group.position());
    let end = Offset((group.next().0 + 8).min(UNSTORED));
    let workers = ["a", "b"].map(|name| group.join(options(name)));
    let mut held: Vec<(WorkerId, u64)> = Vec::new();
    for step in steps {
        let worker = if step & 1 == 0 { workers[0] } else { workers[1] };
        match step >> 1 & 7 {
            0..=2 => {
                if let Some(from) = group.wants_keys() {
                    let keys = (from.0..end.0).take(100).map(|at| (Offset(at), Some(at % 3)));
                    group.add(keys, Offset(end.0.min(from.0.saturating_add(100)).max(from.0)));
                }
                let mut jobs = Vec::new();
                group.take(worker, end, now, usize::MAX, &mut jobs);
                for job in jobs {
                    assert!(held.iter().all(|(_, other)| *other != job.number), "held by another one");
                    held.push((worker, job.number));
                }
            }
            3..=5 => {
                if let Some((worker, number)) = held.pop() {
                    let answer = match step >> 4 {
                        0..=9 => Answer::Done,
                        10 | 11 => Answer::Failed(String::new()),
                        12 => Answer::Later(Duration::from_secs(1)),
                        13 => Answer::Postponed(Duration::from_secs(1)),
                        _ => Answer::Returned,
                    };
                    assert!(group.answer(worker, number, 0, answer, now));
                }
            }
            6 => {
                now = now.plus(Duration::from_millis(100));
                if let Some(dead) = group.take_dead() {
                    group.buried(dead.number);
                }
            }
            _ => group.roll_back(Offset(end.0 - 1)),
        }
        held.retain(|(worker, number)| group.holds(*worker, *number));
    }
    let saved = group.save(now, wall);
    let at = RestoredAt { now, wall, ..RestoredAt::default() };
    let restored =
        |saved: &[u8]| Group::restore(assign, group.position(), saved, at).map(|it| it.save(now, wall));
    let again = restored(&saved).expect("it can be read");
    assert_eq!(restored(&again), Some(again), "it is read as it was stored");
}

fn options(name: &str) -> WorkerOptions {
    WorkerOptions { name: name.to_owned(), room: 4, lease: Duration::from_secs(3600), max_attempts: 3 }
}
