//! Workers and callers over a served connection: what the node answers to each message, and when a stream ends.

mod operators;
mod receipts;

use std::time::Duration;

use bytes::Bytes;
use netchan_node::{Job, Machine};
use netchan_proto::batch::known_headers::{CALL, CallId};
use netchan_proto::conn::{ConnectionConfig, Event};
use netchan_proto::groups::MessageFlow;
use netchan_proto::groups::message::JobMessage;
use netchan_proto::limits::{BACKOFF_MAX, MAX_CALLS, RETURN_TIME};
use netchan_proto::wire::{
    Assign, Call, CursorKey, CursorSet, CursorTake, Cursors, End, ErrorFrame, Request, StreamId, Work,
};
use netchan_proto::{
    AsRecord, CursorName, ErrorCode, NewRecord, Offset, Record, Roles, Side, Start, Timestamp,
};
use netchan_store::disk::SimDisk;

use crate::test_node::{Link, TestNode, append, name, peer_config};

const CREDIT: u64 = 1 << 20;

/// A stream of a worker or a caller that the test speaks for.
struct Stream {
    flow: MessageFlow,
    /// The events of the link that were looked at.
    seen: usize,
}

fn work(link: &mut Link, worker: &str, assign: Assign) -> Stream {
    work_with(link, worker, |work| work.assign = assign)
}

fn work_with(link: &mut Link, worker: &str, change: impl FnOnce(&mut Work)) -> Stream {
    let mut work = Work {
        name: name("jobs"),
        group: CursorName::new("workers").unwrap(),
        worker: worker.to_owned(),
        assign: Assign::Any,
        wait: false,
        room: 1,
        max_attempts: 3,
        lease: Duration::from_secs(30),
        credit: CREDIT,
    };
    change(&mut work);
    let id = link.peer.work(&work).unwrap();
    link.pump();
    Stream { flow: MessageFlow::new(id, CREDIT, CREDIT), seen: 0 }
}

fn call(link: &mut Link, group: &str) -> Stream {
    let call = Call { name: name("jobs"), group: CursorName::new(group).unwrap(), credit: CREDIT };
    let id = link.peer.call(&call).unwrap();
    link.pump();
    Stream { flow: MessageFlow::new(id, CREDIT, CREDIT), seen: 0 }
}

impl Stream {
    fn id(&self) -> StreamId {
        self.flow.id()
    }

    /// Sends messages, and returns what came since the last time.
    fn say(&mut self, link: &mut Link, messages: &[JobMessage]) -> Vec<JobMessage> {
        messages.iter().for_each(|message| self.flow.push(message));
        self.flow.send(&mut link.peer);
        link.pump();
        self.hear(link)
    }

    fn hear(&mut self, link: &mut Link) -> Vec<JobMessage> {
        for event in &link.events[self.seen..] {
            match event {
                Event::Data(id, data) if *id == self.id() => self.flow.received(data.clone()),
                _ => {}
            }
        }
        self.seen = link.events.len();
        std::iter::from_fn(|| self.flow.next_message().unwrap()).collect()
    }
}

/// The numbers and attempts of the jobs among these messages.
fn jobs(messages: &[JobMessage]) -> Vec<(u64, u32)> {
    let job = |message: &JobMessage| match message {
        JobMessage::Job { attempt, record } => Some((record.offset.0, *attempt)),
        _ => None,
    };
    messages.iter().filter_map(job).collect()
}

fn record(number: u64, payload: &'static str) -> Record {
    Record::new(Offset(number), Timestamp(0), Bytes::from_static(payload.as_bytes()))
}

fn key() -> CursorKey {
    CursorKey { channel: name("jobs"), cursor: CursorName::new("workers").unwrap() }
}

fn is_moved(error: Option<ErrorFrame>) {
    let error = error.expect("the stream has ended");
    assert_eq!((error.code, error.retryable), (ErrorCode::CURSOR_MOVED, true));
}

/// NC-STR-038
#[test]
fn a_worker_needs_the_role_of_a_receiver_and_a_caller_that_of_a_publisher() {
    let node = TestNode::new();
    node.log("jobs");
    let denied = Some(ErrorCode::DENIED);
    for (roles, codes) in [(Roles::RECEIVES, [None, denied]), (Roles::PUBLISHES, [denied, None])] {
        let mut link = Link::of(&node, ConnectionConfig { roles, ..peer_config(Side::Dialler) });
        let streams = [work(&mut link, "a", Assign::Any), call(&mut link, "workers")];
        assert_eq!(streams.map(|stream| link.stream_error(stream.id()).map(|error| error.code)), codes);
    }
}

/// NC-WRK-007
#[test]
fn messages_that_are_malformed_or_of_the_other_side_end_the_stream() {
    let node = TestNode::new();
    node.fill(&node.log("jobs"), 3, false);
    let unknown_kind = {
        let mut message = Vec::new();
        JobMessage::Done(0).put(&mut message);
        message[4] = 99;
        message
    };
    let settled = {
        let mut message = Vec::new();
        JobMessage::Settled(1).put(&mut message);
        message
    };
    for (bytes, code) in [(unknown_kind, ErrorCode::MALFORMED), (settled, ErrorCode::PROTOCOL)] {
        let mut link = Link::new(&node);
        let (worker, caller) = (work(&mut link, "w", Assign::Any), call(&mut link, "workers"));
        for stream in [worker, caller] {
            link.peer.data(stream.id(), Bytes::from(bytes.clone()));
            link.pump();
            assert_eq!(link.stream_error(stream.id()).map(|error| error.code), Some(code));
            assert!(link.error.is_none(), "the connection goes on");
        }
    }
}

/// NC-WRK-015
#[test]
fn an_answer_to_a_job_that_the_worker_does_not_hold_is_late_before_it_is_settled() {
    let node = TestNode::new();
    node.fill(&node.log("jobs"), 2, false);
    let mut link = Link::new(&node);
    let mut worker = work(&mut link, "w", Assign::Any);
    assert_eq!(jobs(&worker.hear(&mut link)), [(0, 1)]);
    let told = worker.say(&mut link, &[JobMessage::Done(0), JobMessage::Failed(0, 0, "no".into())]);
    let late = told.iter().position(|message| *message == JobMessage::Late(0, 2)).unwrap();
    let settled = told.iter().position(|message| *message == JobMessage::Settled(2)).unwrap();
    assert!(late < settled, "{told:?}");
    assert_eq!(jobs(&told), [(1, 1)], "the job stays done");
    let told = worker.say(&mut link, &[JobMessage::Result(record(7, "nobody has asked"))]);
    assert_eq!(told, [JobMessage::Late(7, 3), JobMessage::Settled(3)]);
}

/// NC-WRK-017, NC-WRK-021
#[test]
fn a_worker_that_closes_its_stream_gets_the_end_at_once_and_its_jobs_have_failed() {
    let node = TestNode::new();
    node.fill(&node.log("jobs"), 1, false);
    let mut link = Link::new(&node);
    let mut first = work(&mut link, "a", Assign::Any);
    let mut second = work(&mut link, "b", Assign::Any);
    assert_eq!(jobs(&first.hear(&mut link)), [(0, 1)]);
    assert_eq!(jobs(&second.hear(&mut link)), []);
    link.peer.close_stream(first.id());
    link.pump();
    assert_eq!(link.end_of(first.id()), Some(End::Closed));
    assert_eq!(jobs(&second.hear(&mut link)), [(0, 2)]);
}

/// NC-WRK-028
#[test]
fn a_worker_goes_on_after_records_that_were_deleted_before_it_came() {
    for assign in [Assign::Any, Assign::InTurn, Assign::ByKey] {
        let node = TestNode::new();
        let log = node.log("jobs");
        node.fill(&log, 3, true);
        let mut link = Link::new(&node);
        call(&mut link, "workers"); // the group begins at the first record
        drop(link);
        log.truncate_before(Offset(3)).unwrap();
        let mut link = Link::new(&node);
        let mut worker = work(&mut link, "w", assign);
        assert_eq!(worker.hear(&mut link), [JobMessage::Gone(0, 3)], "{assign:?}");
        node.fill(&log, 1, false);
        link.pump();
        assert_eq!(jobs(&worker.hear(&mut link)), [(3, 1)], "{assign:?}");
    }
}

/// A node with so many jobs of 300 KiB. A worker's credit is enough for three. One is on its way then, and one more is queued.
fn large_jobs(count: usize) -> TestNode {
    let node = TestNode::new();
    let log = node.log("jobs");
    for _ in 0..count {
        append(&log, vec![7; 300 << 10]);
    }
    node.commit();
    node
}

/// NC-WRK-037
#[test]
fn jobs_for_which_a_slow_connection_has_no_room_go_to_another_worker() {
    let node = large_jobs(8);
    let mut link = Link::new(&node);
    let mut slow = work_with(&mut link, "a", |work| work.room = 64);
    assert_eq!(jobs(&slow.hear(&mut link)), [(0, 1), (1, 1), (2, 1)]);
    let mut other = work_with(&mut link, "b", |work| work.room = 64);
    assert_eq!(jobs(&other.hear(&mut link)), [(5, 1), (6, 1), (7, 1)]);
}

/// NC-WRK-037
#[test]
fn slow_workers_do_not_wake_each_other_for_a_job() {
    let node = large_jobs(11);
    let mut link = Link::new(&node);
    let mut slow = ["a", "b"].map(|name| work_with(&mut link, name, |work| work.room = 64));
    let mut third = work(&mut link, "c", Assign::Any);
    assert_eq!(jobs(&third.hear(&mut link)), [(10, 1)]);
    link.peer.close_stream(third.id());
    link.pump(); // comes to rest
    link.peer.grant(slow[0].id(), 4 * CREDIT);
    link.pump();
    assert_eq!(jobs(&slow[0].hear(&mut link)).last(), Some(&(10, 2)));
}

/// NC-WRK-021: the job that stores the answer does not run, since the worker reads nothing.
#[test]
fn a_job_goes_to_another_worker_although_an_answer_of_the_first_waits() {
    let node = TestNode::new();
    node.fill(&node.log("jobs"), 2, false);
    let mut links = [Link::new(&node), Link::new(&node)];
    let mut first = work_with(&mut links[0], "a", |work| work.room = 2);
    assert_eq!(jobs(&first.hear(&mut links[0])), [(0, 1), (1, 1)]);
    let mut second = work(&mut links[1], "b", Assign::Any);
    links[0].hold_jobs = true;
    links[0].wait(Duration::from_secs(10));
    first.say(&mut links[0], &[JobMessage::Done(0)]);
    links.iter_mut().for_each(|link| link.wait(Duration::from_secs(20)));
    links[1].pump();
    assert_eq!(jobs(&second.hear(&mut links[1])), [(1, 2)]);
}

/// NC-WRK-022
#[test]
fn the_last_attempt_of_a_worker_that_reads_nothing_ends_in_the_channel_with_dead_jobs() {
    let node = large_jobs(5);
    let mut link = Link::new(&node);
    for name in ["a", "b", "c", "d", "e"] {
        work_with(&mut link, name, |work| {
            (work.room, work.max_attempts, work.lease) = (1, 1, Duration::from_secs(1));
        });
    }
    link.now = link.now.plus(Duration::from_secs(2));
    link.machine.handle_timeout(link.now);
    link.turn_anyway();
    link.pump();
    assert_eq!(node.log("jobs.dead").visible(), Offset(5));
    assert!(link.machine.deadline().is_none_or(|at| at > link.now), "{:?}", link.machine.deadline());
}

/// NC-WRK-040, NC-WRK-051
#[test]
fn a_result_is_stored_if_its_caller_is_lost_again_while_its_calls_are_searched() {
    let node = TestNode::new();
    append(&node.log("jobs"), stored_call(1));
    node.commit();
    let mut link = Link::new(&node);
    let mut caller = call(&mut link, "workers");
    link.hold_jobs = true;
    caller.say(&mut link, &[again(1)]);
    let searches = std::mem::take(&mut link.jobs);
    assert_eq!(searches.len(), 1);
    let mut other = Link::new(&node);
    let mut worker = work(&mut other, "w", Assign::Any); // so the group stays open
    drop(link);
    searches.into_iter().for_each(Job::run);
    worker.say(&mut other, &[JobMessage::Result(record(0, "one"))]);
    assert_eq!(node.log("jobs.results").visible(), Offset(1));
}

/// NC-WRK-050
#[test]
fn a_caller_is_told_at_once_that_the_only_worker_was_lost_on_the_last_attempt() {
    for closes in [false, true] {
        let node = TestNode::new();
        node.log("jobs");
        let mut links = [Link::new(&node), Link::new(&node)];
        let mut caller = call(&mut links[0], "workers");
        let mut worker = work_with(&mut links[1], "w", |work| work.max_attempts = 1);
        let record = record(1, "x");
        let in_memory = JobMessage::Call { timeout: Duration::ZERO, is_stored: false, record };
        assert_eq!(answers(&caller.say(&mut links[0], &[in_memory])), []);
        links[1].pump();
        assert_eq!(jobs(&worker.hear(&mut links[1])), [(1 << 63, 1)]);
        let [mut link, other] = links;
        if closes {
            let mut other = other;
            other.peer.close_stream(worker.id());
            other.pump();
        } else {
            drop(other);
        }
        link.pump();
        assert_eq!(answers(&caller.hear(&mut link)), [(1, "the worker was lost".to_owned())]);
    }
}

/// A record with a key and a header of almost 64 KiB each, and nothing else.
fn without_payload(number: u64) -> Record {
    let large = vec![b'k'; 65_000];
    Record::copied(
        Offset(number),
        Timestamp(0),
        &NewRecord::new("").key(large.clone()).header("h", large).as_record(),
    )
}

impl Stream {
    /// Sends messages as credit allows. Returns how many bytes the node does not take.
    fn offer(&mut self, link: &mut Link, messages: impl Iterator<Item = JobMessage>) -> usize {
        messages.for_each(|message| self.flow.push(&message));
        while self.flow.send(&mut link.peer) {
            link.pump();
        }
        self.flow.queued()
    }
}

/// NC-WRK-052
#[test]
fn keys_and_headers_of_calls_in_memory_count() {
    let node = TestNode::new();
    node.log("jobs");
    let mut link = Link::new(&node);
    let mut caller = call(&mut link, "workers");
    let calls = (0..40).map(|number| JobMessage::Call {
        timeout: Duration::ZERO,
        is_stored: false,
        record: without_payload(number),
    });
    assert_eq!(caller.offer(&mut link, calls), 0);
    let refused = answers(&caller.hear(&mut link));
    assert_eq!(refused.len(), 8, "4 MiB are room for 32: {refused:?}");
}

/// NC-WRK-052
#[test]
fn the_calls_of_all_streams_that_are_in_memory_have_a_limit() {
    let node = TestNode::new();
    node.log("jobs");
    let mut links: Vec<Link> = (0..20).map(|_| Link::new(&node)).collect();
    let taken = links.iter_mut().map(|link| {
        let mut caller = call(link, "workers");
        let calls = (0..30).map(|number| JobMessage::Call {
            timeout: Duration::ZERO,
            is_stored: false,
            record: without_payload(number),
        });
        assert_eq!(caller.offer(link, calls), 0);
        30 - answers(&caller.hear(link)).len()
    });
    let taken: Vec<usize> = taken.collect();
    assert_eq!((taken[0], taken[15], taken[19]), (30, 30, 2), "{taken:?}");
}

/// NC-WRK-040
#[test]
fn a_caller_that_reads_more_slowly_than_results_come_gets_them_all() {
    const CALLS: usize = 10_000;
    const WINDOW: u64 = 64 << 10;
    let node = TestNode::new();
    node.log("jobs");
    let (mut link, mut other) = (Link::new(&node), Link::new(&node));
    let group = CursorName::new("workers").unwrap();
    let id = link.peer.call(&Call { name: name("jobs"), group, credit: WINDOW }).unwrap();
    link.pump();
    let mut caller = Stream { flow: MessageFlow::new(id, WINDOW, WINDOW), seen: 0 };
    (0..CALLS as u64).for_each(|number| {
        let record = record(number, "x");
        caller.flow.push(&JobMessage::Call { timeout: Duration::ZERO, is_stored: false, record });
    });
    let mut worker = work_with(&mut other, "w", |work| work.room = 1000);
    let result = |job| JobMessage::Result(Record::new(Offset(job), Timestamp(0), vec![b'r'; 1000].into()));
    let mut told = Vec::new();
    while told.len() < CALLS {
        caller.flow.send(&mut link.peer);
        link.pump();
        other.pump();
        loop {
            let jobs = jobs(&worker.hear(&mut other));
            if jobs.is_empty() {
                break;
            }
            worker.offer(&mut other, jobs.into_iter().map(|(job, _)| result(job)));
        }
        told.extend(answers(&caller.hear(&mut link)));
        caller.flow.grant(&mut link.peer, false);
    }
    let refused = told.iter().find(|(_, text)| text.len() != 1000);
    assert_eq!(refused, None);
}

/// NC-WRK-050, NC-WRK-057
#[test]
fn a_caller_that_uses_a_number_twice_is_refused() {
    let node = TestNode::new();
    let log = node.log("jobs");
    let call_as = |number, is_stored| JobMessage::Call {
        timeout: Duration::ZERO,
        is_stored,
        record: record(number, "x"),
    };
    let back = |caller| JobMessage::Back { caller, lost: 1 };
    for messages in [
        [call_as(1, false), call_as(1, false)],
        [call_as(1, true), call_as(1, false)],
        [call_as(1, false), call_as(1, true)],
        [back(1), back(2)],
    ] {
        let mut link = Link::new(&node);
        let mut caller = call(&mut link, "workers");
        caller.say(&mut link, &messages);
        let error = link.stream_error(caller.id()).map(|error| error.code);
        assert_eq!(error, Some(ErrorCode::PROTOCOL), "{messages:?}");
    }
    let mut link = Link::new(&node);
    let mut caller = call(&mut link, "workers");
    let before = log.visible();
    caller.say(&mut link, &[call_as(1, false), JobMessage::Cancel(1), call_as(1, true)]);
    assert_eq!(log.visible(), before.plus(1), "the number was free again");
}

fn call_to_store(number: u64) -> JobMessage {
    JobMessage::Call { timeout: Duration::ZERO, is_stored: true, record: record(number, "") }
}

/// NC-WRK-058
#[test]
fn a_caller_that_waits_for_many_results_can_go_on() {
    let node = TestNode::new();
    let log = node.log("jobs");
    let mut link = Link::new(&node);
    let mut caller = call(&mut link, "workers");
    let (limit, count) = (MAX_CALLS as u64, MAX_CALLS as u64 + 3);
    assert_eq!(caller.offer(&mut link, (0..count).map(call_to_store)), 0);
    assert_eq!(log.visible(), Offset(count));
    let refused: Vec<u64> = answers(&caller.hear(&mut link)).iter().map(|(number, _)| *number).collect();
    assert_eq!(refused, [limit, limit + 1, limit + 2]);

    let told =
        caller.say(&mut link, &[JobMessage::Cancel(0), call_to_store(count), call_to_store(count + 1)]);
    assert_eq!(answers(&told).iter().map(|(number, _)| *number).collect::<Vec<_>>(), [count + 1]);
    let mut worker = work_with(&mut link, "w", |work| work.room = 2);
    worker
        .say(&mut link, &[JobMessage::Result(record(0, "cancelled")), JobMessage::Result(record(1, "one"))]);
    assert_eq!(answers(&caller.say(&mut link, &[call_to_store(count + 2)])), [(1, "one".to_owned())]);
    assert_eq!(node.log("jobs.results").visible(), Offset(1));
}

/// NC-WRK-058
#[test]
fn a_caller_that_reads_no_answers_stores_a_limited_number_of_calls() {
    let node = TestNode::new();
    let log = node.log("jobs");
    let mut link = Link::new(&node);
    let group = CursorName::new("workers").unwrap();
    let id = link.peer.call(&Call { name: name("jobs"), group, credit: 0 }).unwrap();
    link.pump();
    let mut caller = Stream { flow: MessageFlow::new(id, CREDIT, CREDIT), seen: 0 };
    let calls = (0..2 * MAX_CALLS as u64).map(call_to_store);
    assert!(caller.offer(&mut link, calls) > 0);
    let beyond = log.visible().0 - MAX_CALLS as u64;
    assert!((1..6000).contains(&beyond), "{beyond}");
}

/// NC-WRK-040
#[test]
fn keys_and_headers_of_results_count_while_they_wait_for_the_disk() {
    let node = TestNode::new();
    node.fill(&node.log("jobs"), 40, false);
    let mut link = Link::new(&node);
    let mut worker = work_with(&mut link, "w", |work| work.room = 40);
    assert_eq!(jobs(&worker.hear(&mut link)).len(), 40);
    link.hold_jobs = true;
    let left = worker.offer(&mut link, (0..40).map(|job| JobMessage::Result(without_payload(job))));
    assert!(left > 2 << 20, "{left}");
}

/// NC-WRK-019
#[test]
fn streams_end_when_the_group_s_cursor_is_moved_or_deleted() {
    let position = CursorSet { key: key(), start: Start::Earliest, make: false };
    for change in [Request::CursorSet(position), Request::CursorDelete(key())] {
        let node = TestNode::new();
        node.fill(&node.log("jobs"), 3, false);
        let mut link = Link::new(&node);
        let mut worker = work(&mut link, "w", Assign::Any);
        let caller = call(&mut link, "workers");
        worker.say(&mut link, &[JobMessage::Done(0)]);
        link.peer.request(change).unwrap();
        link.pump();
        is_moved(link.stream_error(worker.id()));
        is_moved(link.stream_error(caller.id()));
        let mut again = work(&mut link, "w", Assign::Any);
        link.wait(RETURN_TIME);
        assert_eq!(jobs(&again.hear(&mut link)).len(), 1, "it begins again");
    }
}

/// NC-CUR-034, NC-CUR-035
#[test]
fn of_a_group_and_a_receiver_with_one_name_the_later_one_is_refused() {
    let node = TestNode::new();
    node.fill(&node.log("jobs"), 3, false);
    let mut link = Link::new(&node);
    let code = |link: &Link, id| link.stream_error(id).map(|error| error.code);
    let take = |key| CursorTake { key, start: Start::Latest, make: true, wait: false, mine: 0 };

    let worker = work(&mut link, "w", Assign::Any);
    let receiver = link.peer.request(Request::CursorTake(take(key()))).unwrap();
    link.pump();
    assert_eq!(code(&link, receiver), Some(ErrorCode::CURSOR_TAKEN));
    assert_eq!(code(&link, worker.id()), None);

    let cursor = CursorName::new("audit").unwrap();
    link.peer.request(Request::CursorTake(take(CursorKey { cursor: cursor.clone(), ..key() }))).unwrap();
    link.pump();
    for stream in [work_with(&mut link, "w", |work| work.group = cursor), call(&mut link, "audit")] {
        assert_eq!(code(&link, stream.id()), Some(ErrorCode::CURSOR_TAKEN));
    }
}

/// NC-WRK-101
#[test]
fn a_caller_is_told_that_its_channel_was_deleted() {
    let node = TestNode::new();
    node.log("jobs");
    let mut link = Link::new(&node);
    let caller = call(&mut link, "workers");
    node.core.delete(&name("jobs")).unwrap();
    link.pump();
    assert_eq!(link.stream_error(caller.id()).unwrap().code, ErrorCode::DELETED);
}

/// NC-WRK-034
#[test]
fn a_channel_that_was_created_again_has_only_new_jobs() {
    let node = TestNode::new();
    node.fill(&node.log("jobs"), 2, false);
    let mut link = Link::new(&node);
    let mut worker = work(&mut link, "w", Assign::Any);
    let told = worker.say(&mut link, &[JobMessage::Done(0), JobMessage::Done(1)]);
    assert!(told.contains(&JobMessage::Settled(2)), "{told:?}");
    node.core.delete(&name("jobs")).unwrap();
    node.fill(&node.log("jobs"), 1, false);
    link.pump();
    let listed = node.core.list_groups(&Cursors { channel: None, after: None }).unwrap();
    assert_eq!((listed.groups[0].waiting, listed.groups[0].done), (1, 0));
    let mut again = work(&mut link, "w", Assign::Any);
    assert_eq!(jobs(&again.hear(&mut link)), [(0, 1)]);
}

fn stored_call(number: u64) -> Record {
    let id = CallId { caller: 42, number };
    let call = NewRecord::new(format!("call {number}")).header(CALL, id.to_string());
    Record::copied(Offset(number), Timestamp(0), &call.as_record())
}

fn again(number: u64) -> JobMessage {
    JobMessage::CallAgain { from: Offset(0), age: Duration::ZERO, record: stored_call(number) }
}

fn answers(messages: &[JobMessage]) -> Vec<(u64, String)> {
    let text = |record: &Record| String::from_utf8(record.payload.to_vec()).unwrap();
    let answer = |message: &JobMessage| match message {
        JobMessage::Answer(record) => Some((record.offset.0, text(record))),
        JobMessage::Refused(number, why) => Some((*number, why.clone())),
        _ => None,
    };
    messages.iter().filter_map(answer).collect()
}

/// NC-WRK-055, NC-WRK-056
#[test]
fn a_caller_that_comes_back_gets_the_results_of_its_calls_and_none_is_stored_twice() {
    let disk = SimDisk::new(1);
    let node = TestNode::on(disk.clone(), None, |_| ());
    let log = node.log("jobs");
    let mut link = Link::new(&node);
    let mut caller = call(&mut link, "workers");
    assert_eq!(caller.hear(&mut link), [JobMessage::Workers { count: 0, next: Offset(0) }]);
    let calls: Vec<_> = (1..=4)
        .map(|number| JobMessage::Call {
            timeout: Duration::ZERO,
            is_stored: true,
            record: stored_call(number),
        })
        .collect();
    caller.say(&mut link, &calls);
    assert_eq!(log.visible(), Offset(4));
    drop(link);

    // Nobody waits for the results of the first two. The third fails for good. Then the node loses power.
    let mut link = Link::new(&node);
    let mut worker = work(&mut link, "w", Assign::Any);
    worker.say(&mut link, &[JobMessage::Result(record(0, "one"))]);
    worker.say(&mut link, &[JobMessage::Done(1)]);
    for _ in 0..3 {
        worker.say(&mut link, &[JobMessage::Failed(2, 0, "it is broken".into())]);
    }
    drop((link, log, node));
    disk.crash();

    let node = TestNode::on(disk, None, |_| ());
    let mut link = Link::new(&node);
    let mut caller = call(&mut link, "workers");
    let later = JobMessage::Call { timeout: Duration::ZERO, is_stored: true, record: stored_call(6) };
    let told = caller.say(&mut link, &[again(1), again(2), again(3), again(4), again(5), later]);
    let told = answers(&told);
    assert_eq!(told[0], (1, "one".to_owned()));
    assert!(told[1].0 == 2 && told[1].1.contains("has no stored result"), "{told:?}");
    assert_eq!(told[2], (3, "it is broken".to_owned()));
    assert_eq!(told.len(), 3);
    let log = node.log("jobs");
    assert_eq!(log.visible(), Offset(6), "the fifth had not come, and the sixth is new");

    link.wait(RETURN_TIME + BACKOFF_MAX);
    let mut worker = work(&mut link, "w", Assign::Any);
    for (job, result) in [(3, "four"), (4, "five"), (5, "six")] {
        worker.say(&mut link, &[JobMessage::Result(record(job, result))]);
    }
    let results = [(4, "four"), (5, "five"), (6, "six")].map(|(call, result)| (call, result.to_owned()));
    assert_eq!(answers(&caller.hear(&mut link)), results);
}

/// NC-WRK-056
#[test]
fn the_results_of_a_caller_that_comes_back_are_read_as_it_takes_them() {
    let node = TestNode::new();
    let log = node.log("jobs");
    (0..20).for_each(|number| {
        append(&log, stored_call(number));
    });
    node.commit();
    let mut link = Link::new(&node);
    let mut worker = work_with(&mut link, "w", |work| work.room = 20);
    let result = |job| JobMessage::Result(Record::new(Offset(job), Timestamp(0), vec![b'r'; 100_000].into()));
    worker.offer(&mut link, (0..20).map(result));
    assert_eq!(node.log("jobs.results").visible(), Offset(20));

    let mut link = Link::new(&node);
    let mut caller = call(&mut link, "workers");
    link.hold_jobs = true;
    caller.offer(&mut link, (0..20).map(again));
    let (mut searches, mut told) = (0, Vec::new());
    while let Some(search) = link.jobs.pop_front() {
        searches += 1;
        search.run();
        link.pump();
        told.extend(caller.hear(&mut link));
        caller.flow.grant(&mut link.peer, false);
        link.pump();
    }
    let numbers: Vec<u64> = answers(&told).iter().map(|(number, _)| *number).collect();
    assert_eq!((searches, numbers), (7, (0..20).collect()));
}

/// NC-WRK-090
#[test]
fn a_call_that_comes_again_without_its_header_is_not_stored() {
    let node = TestNode::new();
    let log = node.log("jobs");
    let mut link = Link::new(&node);
    let mut caller = call(&mut link, "workers");
    caller.say(
        &mut link,
        &[JobMessage::CallAgain { from: Offset(0), age: Duration::ZERO, record: record(1, "x") }],
    );
    assert_eq!(link.stream_error(caller.id()).map(|error| error.code), Some(ErrorCode::PROTOCOL));
    assert_eq!(log.visible(), Offset(0));
}

/// NC-WRK-057: what the lost stream still has to say comes too late.
#[test]
fn a_lost_stream_stores_no_calls_after_its_caller_has_come_back() {
    let node = TestNode::new();
    let log = node.log("jobs");
    let mut links = [Link::new(&node), Link::new(&node)];
    let mut callers = links.each_mut().map(|link| call(link, "workers"));
    let first = JobMessage::Call { timeout: Duration::ZERO, is_stored: true, record: stored_call(1) };
    callers[0].say(&mut links[0], &[first]);
    callers[1].say(&mut links[1], &[JobMessage::Back { caller: 42, lost: 1 }, again(1), again(2)]);
    let stored =
        |number| JobMessage::Call { timeout: Duration::ZERO, is_stored: true, record: stored_call(number) };
    callers[0].say(&mut links[0], &[stored(2), stored(3)]);
    assert_eq!(log.visible(), Offset(2));

    // The third stream has nothing to send again. What comes late from the second does not take its place.
    let mut link = Link::new(&node);
    let mut caller = call(&mut link, "workers");
    caller.say(&mut link, &[JobMessage::Back { caller: 42, lost: 2 }]);
    callers[1].say(&mut links[1], &[JobMessage::Back { caller: 42, lost: 1 }, stored(4)]);
    caller.say(&mut link, &[stored(3)]);
    assert_eq!(log.visible(), Offset(3));
}

/// NC-WRK-056: each group has its own results.
#[test]
fn a_result_of_another_group_is_none_of_this_one() {
    let node = TestNode::new();
    let log = node.log("jobs");
    append(&log, stored_call(1));
    node.commit();
    let mut link = Link::new(&node);
    let mut worker = work(&mut link, "w", Assign::Any);
    worker.say(&mut link, &[JobMessage::Result(record(0, "theirs"))]);
    let mut caller = call(&mut link, "others");
    assert_eq!(answers(&caller.say(&mut link, &[again(1)])), [], "no other has done it");
}
