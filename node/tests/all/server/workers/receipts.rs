//! The result of a stored call is with its caller or in `jobs.results` before its worker is told that it is done.

use netchan_proto::limits::CONFIRM_TIME;

use super::*;

/// A caller and a worker, each on its own connection.
struct Rig {
    node: TestNode,
    calling: Link,
    caller: Stream,
    working: Link,
    worker: Stream,
}

impl Rig {
    /// The calls 0 and 1 are stored, and the worker has the first.
    fn new() -> Rig {
        let node = TestNode::new();
        node.log("jobs");
        let mut calling = Link::new(&node);
        let mut caller = call(&mut calling, "workers");
        let first = |number| JobMessage::Call {
            timeout: Duration::ZERO,
            is_stored: true,
            record: stored_call(number),
        };
        caller.say(&mut calling, &[first(0), first(1)]);
        let mut working = Link::new(&node);
        let mut worker = work(&mut working, "w", Assign::Any);
        assert_eq!(jobs(&worker.hear(&mut working)), [(0, 1)]);
        Rig { node, calling, caller, working, worker }
    }

    fn worker_says(&mut self, messages: &[JobMessage]) -> Vec<JobMessage> {
        self.working.pump();
        let told = self.worker.say(&mut self.working, messages);
        self.calling.pump();
        told
    }

    fn caller_says(&mut self, messages: &[JobMessage]) -> Vec<(u64, String)> {
        answers(&self.caller.say(&mut self.calling, messages))
    }

    fn connect_caller_again(&mut self) {
        self.calling = Link::new(&self.node);
        self.caller = call(&mut self.calling, "workers");
    }

    fn results(&self) -> u64 {
        self.node.log("jobs.results").visible().0
    }
}

fn result(job: u64) -> JobMessage {
    JobMessage::Result(record(job, "receipt"))
}

/// NC-WRK-120, NC-WRK-121
#[test]
fn a_result_that_its_caller_confirms_is_settled_and_not_stored() {
    let mut rig = Rig::new();
    let told = rig.worker_says(&[result(0)]);
    assert_eq!(jobs(&told), [(1, 1)], "the worker has room meanwhile");
    assert!(!told.contains(&JobMessage::Settled(1)));
    assert_eq!(rig.caller_says(&[]), [(0, "receipt".to_owned())]);
    rig.caller_says(&[JobMessage::Taken(0)]);
    assert_eq!(rig.worker_says(&[]), [JobMessage::Settled(1)]);
    assert_eq!(rig.results(), 0);
}

/// NC-WRK-120, NC-WRK-121
#[test]
fn a_result_is_stored_if_its_caller_gives_up_while_it_is_on_the_way() {
    let mut rig = Rig::new();
    rig.worker_says(&[result(0)]);
    rig.caller_says(&[JobMessage::Cancel(0)]);
    assert_eq!(rig.worker_says(&[]), [JobMessage::Settled(1)]);
    assert_eq!(rig.results(), 1);
}

/// NC-WRK-120
#[test]
fn a_silent_caller_holds_up_its_worker_once() {
    let mut rig = Rig::new();
    rig.worker_says(&[result(0)]);
    rig.working.wait(CONFIRM_TIME);
    assert_eq!(rig.worker_says(&[]), [JobMessage::Settled(1)]);
    assert_eq!(rig.worker_says(&[result(1)]), [JobMessage::Settled(2)]);
    assert_eq!(rig.results(), 2);
    assert_eq!(rig.caller_says(&[]).len(), 2, "it still gets each result once");
}

/// NC-WRK-056, NC-WRK-120
#[test]
fn a_caller_gets_what_was_lost_with_its_connection_also_after_the_job_is_removed() {
    for (answer, text) in [(result(0), "receipt"), (JobMessage::Done(0), "")] {
        for is_removed in [false, true] {
            let mut rig = Rig::new();
            rig.worker_says(std::slice::from_ref(&answer));
            rig.connect_caller_again();
            assert_eq!(rig.worker_says(&[]), [JobMessage::Settled(1)]);
            let log = rig.node.log("jobs");
            if is_removed {
                log.truncate_before(Offset(1)).unwrap();
            }
            let told = rig.caller.say(&mut rig.calling, &[again(0)]);
            assert_eq!(answers(&told), [(0, text.to_owned())]);
            assert!(matches!(told.last(), Some(JobMessage::Answer(it)) if it.headers().count() == 0));
            assert_eq!(log.visible(), Offset(2), "the job is not stored again");
        }
    }
}

/// NC-WRK-120
#[test]
fn a_job_that_is_done_without_a_result_while_its_caller_is_away_has_an_empty_one() {
    let mut rig = Rig::new();
    rig.connect_caller_again();
    rig.worker_says(&[JobMessage::Done(0)]);
    assert_eq!(rig.caller_says(&[again(0)]), [(0, String::new())]);
}

/// NC-WRK-122
#[test]
fn the_header_of_a_stored_job_does_not_lead_to_its_result() {
    let mut rig = Rig::new();
    let told = rig.worker_says(&[result(0)]);
    let Some(JobMessage::Job { record: seen, .. }) = told.last() else { panic!("{told:?}") };
    assert_eq!(seen.headers().get(CALL), Some(b"34ee5a381a5fdc2-1".as_slice()));

    let mut link = Link::new(&rig.node);
    let mut other = call(&mut link, "workers");
    let back = JobMessage::Back { caller: seen.headers().call().unwrap().caller, lost: 9 };
    let copy = JobMessage::CallAgain { from: Offset(0), age: Duration::ZERO, record: seen.clone() };
    other.say(&mut link, &[back, copy]);
    rig.worker_says(&[result(1)]);
    assert_eq!(answers(&other.say(&mut link, &[])), []);
    assert_eq!(rig.caller_says(&[]).len(), 2);
}

/// NC-WRK-056
#[test]
fn a_result_of_another_call_at_that_offset_is_not_the_answer() {
    let mut rig = Rig::new();
    for call in ["", "00000000000002b-0"] {
        append(&rig.node.log("jobs.results"), NewRecord::new("theirs").header("job", "0").header(CALL, call));
    }
    rig.node.commit();
    let past_the_jobs = CursorSet { key: key(), start: Start::Latest, make: false };
    rig.working.peer.request(Request::CursorSet(past_the_jobs)).unwrap();
    rig.working.pump();
    rig.connect_caller_again();
    let told = rig.caller_says(&[again(0)]);
    assert!(told[0].1.contains("has no stored result"), "{told:?}");
}

/// NC-WRK-120
#[test]
fn a_confirmed_job_is_finished_while_an_earlier_result_waits() {
    let mut rig = Rig::new();
    rig.worker_says(&[result(0)]);
    rig.worker_says(&[result(1)]);
    rig.caller_says(&[JobMessage::Taken(1)]);
    assert_eq!(rig.worker_says(&[]), []);
    let listed = rig.node.core.list_groups(&Cursors { channel: None, after: None }).unwrap();
    assert_eq!(listed.groups[0].done, 1);
}
