//! Workers of many logs, and calls to another member, over real sockets, on each runtime.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use netchan_node::api::prelude::{ErrorKind, NewRecord};
use netchan_node::api::{Job, Worker, WorkerBuilder};
use netchan_node::{Event, Node, NodeBuilder};
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::{TestRuntime, wait_until};
use netchan_tokio::Tokio;
use tempfile::tempdir;

fn member<Rt: TestRuntime>(dir: &Path, name: &str, seed: Option<&Node<Rt>>) -> Node<Rt> {
    let builder = NodeBuilder::<Rt>::default().data_dir(dir.join(name)).listen("127.0.0.1:0").name(name);
    let builder = builder.join(seed.map(|seed| seed.local_addr().unwrap().to_string()));
    Rt::wait(move || builder.start()).unwrap()
}

/// Sends a job for each key.
fn send<Rt: TestRuntime>(node: &Node<Rt>, channel: &str, keys: &[&'static str]) {
    let sender = Rt::wait(|| node.sender(channel).open()).unwrap();
    for key in keys {
        Rt::send(&sender, NewRecord::new(*key).key(*key)).unwrap();
    }
}

fn open<Rt: TestRuntime>(builder: WorkerBuilder<Rt>) -> Worker<Rt> {
    Rt::wait(move || builder.open()).unwrap()
}

fn next<Rt: TestRuntime>(worker: &Worker<Rt>) -> Job<Rt> {
    Rt::wait(|| worker.next()).unwrap().unwrap()
}

fn done<Rt: TestRuntime>(job: Job<Rt>) {
    Rt::wait(|| job.done()).unwrap();
}

fn wait_for<Rt: TestRuntime>(worker: &Worker<Rt>, is_it: impl Fn(Event) -> bool) {
    while !is_it(Rt::wait(|| worker.next_event()).unwrap()) {}
}

/// NC-WRK-072
fn logs_take_turns_and_a_busy_worker_leaves_their_jobs_to_others<Rt: TestRuntime>() {
    let dir = tempdir().unwrap();
    let node = member::<Rt>(dir.path(), "a", None);
    ["jobs/a", "jobs/b", "jobs/c"].iter().for_each(|channel| send(&node, channel, &["k"; 40]));
    let busy = open(node.worker("jobs/*"));
    let mut channels = BTreeSet::new();
    for _ in 0..39 {
        let job = next(&busy);
        channels.insert(job.channel().clone());
        done(job);
    }
    assert_eq!(channels.len(), 3);
    let (long, other) = (next(&busy), open(node.worker("jobs/*").follow(false)));
    for _ in 0..80 {
        let job = next(&other);
        assert_eq!(job.attempt(), 1);
        done(job);
    }
    done(long);
    assert!(Rt::wait(|| other.next()).unwrap().is_none());
    send(&node, "jobs/later", &["k"]);
    assert_eq!(next(&busy).channel().as_str(), "jobs/later");
}

/// NC-WRK-073, NC-WRK-075
fn a_job_waits_for_its_key_in_another_log_and_keeps_its_lease<Rt: TestRuntime>() {
    let dir = tempdir().unwrap();
    let node = member::<Rt>(dir.path(), "a", None);
    send(&node, "jobs/a", &["same"]);
    send(&node, "jobs/b", &[]);
    let worker = open(node.worker("jobs/*").by_key().attempts(1).lease(Duration::from_secs(3)));
    let first = next(&worker);
    send(&node, "jobs/b", &["same", "other"]);
    let other = next(&worker);
    assert_eq!(other.payload, "other");
    done(other);
    for _ in 0..35 {
        first.still_working();
        std::thread::sleep(Duration::from_millis(100));
    }
    done(first);
    let second = next(&worker);
    assert_eq!((second.channel().as_str(), second.attempt()), ("jobs/b", 1));
    done(second);
    Rt::wait(|| worker.drain()).unwrap();
}

/// NC-WRK-076
fn holders_come_go_and_return<Rt: TestRuntime>() {
    let dir = tempdir().unwrap();
    let a = member::<Rt>(dir.path(), "a", None);
    let worker = open(a.worker("jobs").all());
    let next_of = |holder: &str, payload: &str| {
        let job = next(&worker);
        assert_eq!((job.holder().unwrap().name(), &*job.payload), (holder, payload.as_bytes()));
        job
    };
    let b = member(dir.path(), "b", Some(&a));
    send(&b, "jobs", &["1"]);
    let job = next_of("b", "1");
    Rt::wait(|| b.shutdown(Duration::ZERO)).unwrap();
    assert_eq!(Rt::wait(|| job.done()).unwrap_err().kind(), ErrorKind::JobLost);
    send(&a, "jobs", &["2"]);
    done(next_of("a", "2"));

    let b = member(dir.path(), "b", Some(&a));
    send(&b, "jobs", &["3"]);
    done(next_of("b", "3"));
    Rt::wait(|| b.delete("jobs")).unwrap();
    send(&b, "jobs", &["4"]);
    done(next_of("b", "4"));
    Rt::wait(|| worker.drain()).unwrap();
}

/// NC-WRK-076
fn a_typed_worker_goes_on_beside_a_log_of_another_content<Rt: TestRuntime>() {
    let dir = tempdir().unwrap();
    let node = member::<Rt>(dir.path(), "a", None);
    send(&node, "jobs/bytes", &["k"]);
    drop(Rt::wait(|| node.sender("jobs/values").typed::<u8>().open()).unwrap());
    let encoded = Rt::wait(|| node.sender("jobs/values").encoded().open()).unwrap();
    Rt::send(&encoded, NewRecord::new("A").key("A")).unwrap();
    let worker = Rt::wait(|| node.worker("jobs/*").all().follow(false).typed::<u8>().open()).unwrap();
    let job = Rt::wait(|| worker.next()).unwrap().unwrap();
    assert_eq!((job.value, job.channel().as_str()), (b'A', "jobs/values"));
    Rt::wait(|| job.done()).unwrap();
    assert_eq!(Rt::wait(|| worker.next()).unwrap_err().kind(), ErrorKind::Content);
}

/// NC-POS-034
fn the_channel_of_another_member_is_called_by_its_name<Rt: TestRuntime>() {
    let dir = tempdir().unwrap();
    let a = member::<Rt>(dir.path(), "a", None);
    let b = member(dir.path(), "b", Some(&a));
    send(&a, "jobs", &[]);
    wait_until(|| !Rt::wait(|| b.list_members("jobs")).unwrap().is_empty());
    let worker = open(a.worker("jobs"));
    let sender = Rt::wait(|| b.sender("jobs").in_cluster().open()).unwrap();
    Rt::send(&sender, NewRecord::new("sent")).unwrap();
    done(next(&worker));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let job = next(&worker);
            Rt::wait(|| job.done_with("result")).unwrap();
        });
        assert_eq!(
            Rt::call(&sender, NewRecord::new("job"), Duration::from_secs(60), true).unwrap().payload,
            "result"
        );
    });
    assert!(Rt::wait(|| b.channels("")).unwrap().is_empty());
    send(&b, "jobs", &[]);
    wait_for(&worker, |event| matches!(event, Event::OtherHolder { holder, .. } if holder.name() == "b"));
}

macro_rules! on_each_runtime {
    ($($name:ident),*) => {
        mod on_tokio { $(#[test] fn $name() { super::$name::<super::Tokio>(); })* }
        mod on_smol { $(#[test] fn $name() { super::$name::<super::Smol>(); })* }
        mod on_threads { $(#[test] fn $name() { super::$name::<super::Std>(); })* }
    };
}

on_each_runtime!(
    logs_take_turns_and_a_busy_worker_leaves_their_jobs_to_others,
    a_job_waits_for_its_key_in_another_log_and_keeps_its_lease,
    holders_come_go_and_return,
    a_typed_worker_goes_on_beside_a_log_of_another_content,
    the_channel_of_another_member_is_called_by_its_name
);
