//! Workers with a served node: the jobs that wait in them, and what they say while they have nothing to answer.

use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use netchan_node::ErrorKind;
use netchan_node::client::jobs::caller::{CallQueue, CallReply, CallerRole};
use netchan_node::client::jobs::worker::{Asking, TakenJob, WorkQueue, WorkerRole};
use netchan_node::client::jobs::{JobClient, Role};
use netchan_proto::groups::MessageFlow;
use netchan_proto::groups::message::JobMessage;
use netchan_proto::limits::{CREDIT_WINDOW, MAX_CALLS, RETURN_TIME};
use netchan_proto::wire::{Assign, Call, CursorKey, CursorSet, Request, Start, StreamId, Work};
use netchan_proto::{CursorName, Instant, Offset, Record, Timestamp};

use crate::scripted_node::client_node;
use crate::served_node::ServedNode;
use crate::test_node::{Link, TestNode, name};
use crate::wire::{NodeEnd, Unread, Wire};

const LEASE: Duration = Duration::from_secs(30);

pub(super) fn work(worker: &str, assign: Assign) -> Work {
    Work {
        name: name("jobs"),
        group: CursorName::new("workers").unwrap(),
        worker: worker.to_owned(),
        assign,
        wait: false,
        room: 0,
        max_attempts: 5,
        lease: LEASE,
        credit: CREDIT_WINDOW,
    }
}

/// A program that works on one job at a time.
struct Program {
    core: JobClient<WorkerRole>,
    queue: Arc<WorkQueue>,
    served: ServedNode,
    asking: Option<Asking>,
}

impl Program {
    fn new(node: &Arc<TestNode>, worker: &str) -> Program {
        Program::assigned(node, worker, Assign::Any)
    }

    fn assigned(node: &Arc<TestNode>, worker: &str, assign: Assign) -> Program {
        let queue = WorkQueue::new(name("jobs"), worker.bytes().map(u64::from).sum());
        let role = WorkerRole { work: work(worker, assign), queue: Arc::clone(&queue) };
        let core = JobClient::new(&client_node(), role, name("jobs"), None, None);
        Program { core, queue, served: ServedNode::new(Arc::clone(node)), asking: None }
    }

    fn run(&mut self, wire: &mut Wire) {
        wire.run(&mut Unread(&mut self.core), &mut self.served);
    }

    /// The next job, if there is one now. Otherwise it goes on asking.
    fn take(&mut self, wire: &mut Wire) -> Option<TakenJob> {
        let mut asking = self.asking.take().unwrap_or_else(|| self.queue.asking());
        for _ in 0..2 {
            if let Poll::Ready(job) = asking.poll_take(Waker::noop()) {
                return job.unwrap();
            }
            self.run(wire);
        }
        self.asking = Some(asking);
        None
    }

    fn done(&mut self, job: &TakenJob, wire: &mut Wire) {
        self.queue.answer(job.id, JobMessage::Done(job.record.offset.0));
        self.run(wire);
    }
}

/// NC-WRK-029
#[test]
fn jobs_that_have_waited_behind_slow_ones_go_to_another_worker() {
    let node = Arc::new(TestNode::new());
    node.fill(&node.log("jobs"), 60, false);
    let (mut first, mut second) = (Program::new(&node, "a"), Program::new(&node, "b"));
    let mut wire = Wire::new();
    for _ in 0..40 {
        let job = first.take(&mut wire).unwrap();
        first.done(&job, &mut wire);
    }
    assert!(second.take(&mut wire).is_none(), "the first one has the others ahead");
    let mut others = 0;
    while let Some(job) = first.take(&mut wire) {
        wire.now = wire.now.plus(Duration::from_millis(700));
        first.run(&mut wire);
        while let Some(job) = second.take(&mut wire) {
            second.done(&job, &mut wire);
            others += 1;
        }
        first.done(&job, &mut wire);
    }
    assert!(others > 10, "the second one got {others}");
}

/// NC-WRK-035: the node may think that it has a job.
#[test]
fn a_worker_that_waits_for_a_job_says_so_once_in_a_lease() {
    let node = Arc::new(TestNode::new());
    node.log("jobs");
    let (mut program, mut wire) = (Program::new(&node, "a"), Wire::new());
    assert!(program.take(&mut wire).is_none());
    for _ in 0..3 {
        let before = wire.passed_to_peer;
        wire.now = wire.now.plus(LEASE);
        program.run(&mut wire);
        assert!(wire.passed_to_peer > before);
    }
}

/// NC-WRK-035
#[test]
fn a_program_that_asks_for_no_job_stops_no_other_one() {
    for assign in [Assign::InTurn, Assign::ByKey] {
        for has_asked in [false, true] {
            let node = Arc::new(TestNode::new());
            node.fill(&node.log("jobs"), 20, false);
            let mut programs = ["a", "b"].map(|name| Program::assigned(&node, name, assign));
            let mut wire = Wire::new();
            let mut count = 0;
            if has_asked {
                while let Some(job) = programs[0].take(&mut wire) {
                    programs[0].done(&job, &mut wire);
                    count += 1;
                }
                programs[0].asking = None;
                node.fill(&node.log("jobs"), 20, false);
            }
            programs.iter_mut().for_each(|program| program.run(&mut wire));
            for _ in 0..3 {
                while let Some(job) = programs[1].take(&mut wire) {
                    programs[1].done(&job, &mut wire);
                    count += 1;
                }
                wire.now = wire.now.plus(Duration::from_secs(1));
                programs.iter_mut().for_each(|program| program.run(&mut wire));
            }
            assert_eq!(count, if has_asked { 40 } else { 20 }, "{assign:?}, {has_asked}");
        }
    }
}

/// Two programs, of which the first works on the only job, and the second waits for one.
fn one_job_for_two() -> (Program, Program, TakenJob, Wire) {
    let node = Arc::new(TestNode::new());
    node.fill(&node.log("jobs"), 1, false);
    let (mut first, mut second) = (Program::new(&node, "a"), Program::new(&node, "b"));
    let mut wire = Wire::new();
    let job = first.take(&mut wire).unwrap();
    assert!(second.take(&mut wire).is_none());
    (first, second, job, wire)
}

/// NC-WRK-039
#[test]
fn a_job_is_done_once_although_its_worker_loses_the_connection() {
    let mut is_unknown = 0;
    for cut in 0..120 {
        let (mut first, mut second, job, mut wire) = one_job_for_two();
        (wire.to_peer, wire.abrupt) = (cut, true);
        first.run(&mut wire); // while the program works
        let settled = first.queue.answer(job.id, JobMessage::Done(0));
        first.run(&mut wire); // while it answers
        match settled.poll(Waker::noop()) {
            Poll::Ready(Ok(())) => {}
            Poll::Ready(Err(error)) if error.kind() == ErrorKind::JobLost => is_unknown += 1,
            other => panic!("cut after {cut} bytes: {other:?}"),
        }
        wire.now = wire.now.plus(2 * RETURN_TIME);
        assert!(second.take(&mut wire).is_none(), "cut after {cut} bytes: the job was done");
    }
    assert!(is_unknown < 5, "{is_unknown}");
}

/// NC-WRK-064
#[test]
fn a_job_that_comes_again_before_its_answer_is_sent_is_not_done_again() {
    let queue = WorkQueue::new(name("jobs"), 1);
    let mut role = WorkerRole { work: work("a", Assign::Any), queue: Arc::clone(&queue) };
    let mut receive = |attempt| {
        let record = Record::new(Offset(0), Timestamp(0), Bytes::new());
        role.on_message(JobMessage::Job { attempt, record }, Instant(1)).unwrap();
    };
    receive(1);
    let Poll::Ready(Ok(Some(job))) = queue.asking().poll_take(Waker::noop()) else { panic!("no job") };
    queue.answer(job.id, JobMessage::Done(0));
    receive(2);
    assert!(queue.asking().poll_take(Waker::noop()).is_pending());
}

/// NC-WRK-039
#[test]
fn a_job_goes_to_another_worker_if_the_first_does_not_come_back() {
    let (mut first, mut second, job, mut wire) = one_job_for_two();
    first.served.disconnect();
    assert!(second.take(&mut wire).is_none());
    wire.now = wire.now.plus(RETURN_TIME);
    let again = second.take(&mut wire).unwrap();
    assert_eq!((again.record.offset, again.attempt), (job.record.offset, 2));
    first.run(&mut wire);
    let settled = first.queue.answer(job.id, JobMessage::Done(0));
    first.run(&mut wire);
    let lost = settled.poll(Waker::noop());
    assert!(matches!(&lost, Poll::Ready(Err(error)) if error.kind() == ErrorKind::JobLost), "{lost:?}");
    second.done(&again, &mut wire);
}

fn caller_role(queue: &Arc<CallQueue>) -> CallerRole {
    let call = Call { name: name("jobs"), group: CursorName::new("workers").unwrap(), credit: CREDIT_WINDOW };
    CallerRole { call, queue: Arc::clone(queue) }
}

fn job() -> Record {
    Record::new(Offset(0), Timestamp(0), Bytes::from_static(b"x"))
}

/// NC-WRK-050, NC-WRK-053
#[test]
fn a_caller_sends_nothing_before_it_knows_the_workers_and_gives_each_call_its_own_answer() {
    let queue = CallQueue::new(name("jobs"), 42);
    let (mut role, mut flow) =
        (caller_role(&queue), MessageFlow::new(StreamId(1), CREDIT_WINDOW, CREDIT_WINDOW));
    let [(first, answered), (second, refused)] =
        [true, false].map(|is_stored| queue.call(job(), None, is_stored));
    role.work(Some(&mut flow), Instant(0));
    assert_eq!(flow.queued(), 0);
    role.on_message(JobMessage::Workers { count: 1, next: Offset(0) }, Instant(0)).unwrap();
    role.work(Some(&mut flow), Instant(0));
    assert!(flow.queued() > 0 && first != second);

    role.on_message(JobMessage::Refused(second, "dead".into()), Instant(0)).unwrap();
    assert!(
        matches!(refused.poll(Waker::noop()), Poll::Ready(Err(error)) if error.kind() == ErrorKind::JobFailed)
    );
    assert!(answered.poll(Waker::noop()).is_pending());
    let result = Record::new(Offset(first), Timestamp(0), Bytes::from_static(b"y"));
    role.on_message(JobMessage::Answer(result), Instant(0)).unwrap();
    assert!(matches!(answered.poll(Waker::noop()), Poll::Ready(Ok(result)) if result.payload == "y"));
}

/// NC-WRK-019
#[test]
fn a_worker_and_a_caller_begin_again_after_the_cursor_of_their_group_was_moved() {
    let node = Arc::new(TestNode::new());
    node.fill(&node.log("jobs"), 1, false);
    let (mut worker, mut wire) = (Program::new(&node, "a"), Wire::new());
    let first = worker.take(&mut wire).unwrap();
    worker.done(&first, &mut wire);
    let queue = CallQueue::new(name("jobs"), 42);
    let mut caller = JobClient::new(&client_node(), caller_role(&queue), name("jobs"), None, None);
    let (mut served, mut other_wire) = (ServedNode::new(Arc::clone(&node)), Wire::new());
    other_wire.run(&mut Unread(&mut caller), &mut served);

    let key = CursorKey { channel: name("jobs"), cursor: CursorName::new("workers").unwrap() };
    let mut link = Link::new(&node);
    link.peer.request(Request::CursorSet(CursorSet { key, start: Start::Earliest, make: false })).unwrap();
    link.pump();

    let again = worker.take(&mut wire).unwrap();
    assert_eq!(again.record.offset, first.record.offset);
    worker.done(&again, &mut wire);
    let (_, reply) = queue.call(job(), None, true);
    other_wire.run(&mut Unread(&mut caller), &mut served);
    let call = worker.take(&mut wire).unwrap();
    worker.done(&call, &mut wire);
    other_wire.run(&mut Unread(&mut caller), &mut served);
    assert!(matches!(reply.poll(Waker::noop()), Poll::Ready(Ok(_))));
}

/// NC-WRK-058
#[test]
fn a_caller_whose_calls_were_not_answered_in_time_can_make_others() {
    let node = Arc::new(TestNode::new());
    let log = node.log("jobs");
    let queue = CallQueue::new(name("jobs"), 42);
    let mut caller = JobClient::new(&client_node(), caller_role(&queue), name("jobs"), None, None);
    let (mut served, mut wire) = (ServedNode::new(Arc::clone(&node)), Wire::new());
    let is_late = |(_, reply): &(u64, Arc<CallReply>)| match reply.poll(Waker::noop()) {
        Poll::Ready(result) => result.unwrap_err().kind() == ErrorKind::TimedOut,
        Poll::Pending => false,
    };

    let calls: Vec<_> =
        (0..MAX_CALLS + 10).map(|_| queue.call(job(), Some(Duration::from_secs(5)), true)).collect();
    let (_, in_memory) = queue.call(job(), None, false);
    wire.run(&mut Unread(&mut caller), &mut served);
    assert_eq!(log.visible(), Offset(MAX_CALLS as u64), "the others wait in the caller");
    let mut worker = Program::new(&node, "a");
    let mut other_wire = Wire::new();
    let call = worker.take(&mut other_wire).expect("a call in memory does not wait for the stored ones");
    worker.done(&call, &mut other_wire);
    wire.run(&mut Unread(&mut caller), &mut served);
    assert!(matches!(in_memory.poll(Waker::noop()), Poll::Ready(Ok(_))));

    wire.now = wire.now.plus(Duration::from_secs(5));
    wire.run(&mut Unread(&mut caller), &mut served);
    assert!(calls.iter().all(is_late));
    let _call = queue.call(job(), None, true);
    wire.run(&mut Unread(&mut caller), &mut served);
    assert_eq!(log.visible(), Offset(MAX_CALLS as u64 + 1));
}
