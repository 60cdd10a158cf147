//! An operator's act reaches the workers at once, and a result or a dead job that cannot be stored stops no other job.

use netchan_proto::limits::{MAX_HEADERS, MAX_NAME};
use netchan_proto::wire::{Before, SettingsChange, Truncate};
use netchan_proto::{Keys, Partitions, Retention, Settings};

use super::*;

/// A worker with room for one job, which has the first of three.
fn busy_worker(node: &TestNode) -> (Link, Stream) {
    node.fill(&node.log("jobs"), 3, false);
    let mut link = Link::new(node);
    let mut worker = work(&mut link, "w", Assign::Any);
    assert_eq!(jobs(&worker.hear(&mut link)), [(0, 1)]);
    (link, worker)
}

fn create(node: &TestNode, channel: &str, settings: Settings) -> Result<(), netchan_node::Error> {
    node.core.create(&SettingsChange { name: name(channel), settings }).map(drop)
}

fn partitions(count: u16) -> Settings {
    Settings::default().partitions(Some(Partitions::new(count).unwrap()))
}

/// NC-WRK-137
#[test]
fn a_worker_without_room_is_told_that_its_channel_was_deleted() {
    for is_sealed in [false, true] {
        let node = TestNode::new();
        let (mut link, worker) = busy_worker(&node);
        if is_sealed {
            node.core.seal(&name("jobs")).unwrap();
            link.pump();
        }
        node.core.delete(&name("jobs")).unwrap();
        link.pump();
        assert_eq!(link.stream_error(worker.id()).unwrap().code, ErrorCode::DELETED);
    }
}

/// NC-WRK-019
#[test]
fn a_worker_begins_again_if_its_cursor_is_moved_while_its_answer_is_stored() {
    let node = TestNode::new();
    let (mut link, mut worker) = busy_worker(&node);
    link.hold_jobs = true;
    worker.say(&mut link, &[JobMessage::Done(0)]);
    let mut operator = Link::new(&node);
    let position = CursorSet { key: key(), start: Start::Earliest, make: false };
    operator.peer.request(Request::CursorSet(position)).unwrap();
    operator.pump();
    std::mem::take(&mut link.jobs).into_iter().for_each(Job::run);
    link.pump();
    is_moved(link.stream_error(worker.id()));
}

/// NC-WRK-138
#[test]
fn each_worker_is_told_of_a_truncation_and_gets_no_job_back_that_it_returns() {
    let node = TestNode::new();
    let (mut link, mut first) = busy_worker(&node);
    let mut second = work(&mut link, "other", Assign::Any);
    assert_eq!(jobs(&second.hear(&mut link)), [(1, 1)]);
    node.core.truncate(&Truncate { name: name("jobs"), before: Before::Offset(Offset(2)) }).unwrap();
    link.pump();
    for worker in [&mut first, &mut second] {
        assert_eq!(worker.hear(&mut link), [JobMessage::Truncated(Offset(2))]);
    }
    let told = second.say(&mut link, &[JobMessage::Returned(1, 1)]);
    assert!(told.contains(&JobMessage::Gone(1, 2)), "{told:?}");
    assert_eq!(jobs(&told), [(2, 1)]);
    assert_eq!(first.say(&mut link, &[JobMessage::Done(0)]), [JobMessage::Settled(1)], "it had begun");
}

/// NC-WRK-132
#[test]
fn a_job_whose_result_is_refused_is_dead_and_the_others_go_on() {
    let long_headers = NewRecord::new("").key("k").header("h", vec![b'x'; MAX_HEADERS - 8]);
    let long_headers = Record::copied(Offset(0), Timestamp(0), &long_headers.as_record());
    for (keys, result) in [(Keys::Latest, record(0, "no key")), (Keys::None, long_headers)] {
        let node = TestNode::new();
        create(&node, "jobs.results", Settings::default().keys(keys)).unwrap();
        let (mut link, mut worker) = busy_worker(&node);
        assert_eq!(worker.offer(&mut link, [JobMessage::Result(result)].into_iter()), 0);
        let told = worker.hear(&mut link);
        let is_refusal = |it: &JobMessage| matches!(it, JobMessage::ResultRefused(0, 1, why) if why.contains("jobs.results refuses"));
        assert!(told.iter().any(is_refusal), "{told:?}");
        assert_eq!(jobs(&told).first(), Some(&(1, 1)));
        assert_eq!(node.log("jobs.dead").visible(), Offset(1));
    }
}

/// NC-WRK-133
#[test]
fn results_that_have_partitions_are_named_and_not_taken_for_the_jobs() {
    let node = TestNode::new();
    create(&node, "jobs.results", partitions(2)).unwrap();
    let (mut link, mut worker) = busy_worker(&node);
    worker.say(&mut link, &[JobMessage::Result(record(0, "one"))]);
    let error = link.stream_error(worker.id()).unwrap();
    assert_eq!(error.code, ErrorCode::DENIED);
    assert!(error.text.contains("netchan rm jobs.results"), "{error:?}");
}

/// NC-WRK-134
#[test]
fn a_worker_is_warned_once_of_a_dead_job_that_cannot_be_stored_and_goes_on() {
    let node = TestNode::new();
    node.log("jobs.dead").seal().unwrap();
    let (mut link, mut worker) = busy_worker(&node);
    let told = worker.say(&mut link, &[JobMessage::Rejected(0, 1, "no".into())]);
    let is_warning = |it: &JobMessage| matches!(it, JobMessage::Warning(ErrorCode::SEALED, why) if why.contains("netchan rm jobs.dead"));
    assert!(told.iter().any(is_warning), "{told:?}");
    assert_eq!(jobs(&told), [(1, 1)]);
    link.wait(Duration::from_secs(3));
    assert_eq!(worker.hear(&mut link), []);

    node.core.delete(&name("jobs.dead")).unwrap();
    link.wait(Duration::from_secs(3));
    assert_eq!(node.log("jobs.dead").visible(), Offset(1));
}

/// NC-WRK-135
#[test]
fn a_name_without_room_for_results_or_partitions_is_refused_at_once() {
    let node = TestNode::new();
    let queue = Settings::default().retention(Retention::queue());
    for (settings, ending) in [(queue.clone(), ".results"), (partitions(11), "@10")] {
        let longest = "n".repeat(MAX_NAME - ending.len());
        let error = create(&node, &format!("{longest}n"), settings.clone()).unwrap_err();
        assert!(error.to_string().contains(&format!("to leave room for NAME{ending}")), "{error}");
        create(&node, &longest, settings).unwrap();
    }
    let plain = "p".repeat(MAX_NAME - 7);
    create(&node, &plain, Settings::default()).unwrap();
    assert!(node.core.change(&SettingsChange { name: name(&plain), settings: queue }).is_err());
    let mut link = Link::new(&node);
    let worker = work_with(&mut link, "w", |work| work.name = name(&plain));
    assert_eq!(link.stream_error(worker.id()).unwrap().code, ErrorCode::DENIED);
}

/// NC-WRK-133
#[test]
fn a_job_does_not_die_because_no_result_can_be_stored() {
    for keeps_group_open in [false, true] {
        let node = TestNode::new();
        node.fill(&node.log("jobs"), 1, false);
        node.log("jobs.results").seal().unwrap();
        let mut link = Link::new(&node);
        if keeps_group_open {
            call(&mut link, "workers");
        }
        let mut worker = work_with(&mut link, "w", |work| work.max_attempts = 1);
        worker.say(&mut link, &[JobMessage::Result(record(0, "one"))]);
        assert_eq!(link.stream_error(worker.id()).unwrap().code, ErrorCode::SEALED);
        let mut other = work_with(&mut link, "other", |work| work.max_attempts = 1);
        link.wait(RETURN_TIME + BACKOFF_MAX);
        assert_eq!(jobs(&other.hear(&mut link)), [(0, 2)]);
    }
}
