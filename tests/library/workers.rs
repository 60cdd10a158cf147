//! Functions for jobs: their leases, their failures, and time limits with threads.

use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use netchan::blocking::{self, timeout};
use netchan::{EncryptionKey, ErrorKind, NewRecord, Node, Start};
use tempfile::TempDir;

const SECOND: Duration = Duration::from_secs(1);

fn node_with(jobs: &[&str]) -> (TempDir, blocking::Node) {
    let dir = tempfile::tempdir().unwrap();
    let node = blocking::Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").start().unwrap();
    let sender = node.sender("jobs").open().unwrap();
    sender.send_batch(jobs.iter().copied()).unwrap();
    sender.seal().unwrap();
    (dir, node)
}

#[test]
fn run_renews_the_lease_of_a_plain_closure() {
    let (_dir, node) = node_with(&["slow"]);
    let worker = node.worker("jobs").lease(2 * SECOND).attempts(1).open().unwrap();
    let ran = worker.run(2, |job| {
        thread::sleep(5 * SECOND);
        if job.is_lost() { Err("lost") } else { Ok("done") }
    });
    ran.unwrap();
    let group = &node.groups("jobs").unwrap()[0];
    assert_eq!((group.done, group.failed), (1, 0));
}

/// NC-WRK-081
#[test]
fn a_function_is_told_of_a_lease_that_is_over_and_of_a_node_that_is_away() {
    for channel in ["jobs", "job*"] {
        let (_dir, node) = node_with(&["a"]);
        let other = blocking::Node::builder().start().unwrap();
        let worker =
            other.worker(format!("{}/{channel}", node.local_addr().unwrap())).lease(SECOND).open().unwrap();
        let unrenewed = worker.next().unwrap().unwrap();
        assert_eq!(timeout(120 * SECOND, || unrenewed.lost()).kind(), ErrorKind::JobLost);
        drop(unrenewed);

        let (tell, told) = mpsc::channel();
        thread::spawn(|| {
            worker.run(1, move |job| tell.send(None).and_then(|()| tell.send(Some(job.lost().kind()))))
        });
        assert_eq!(told.recv_timeout(120 * SECOND), Ok(None));
        node.shutdown(Duration::ZERO).unwrap();
        assert_eq!(told.recv_timeout(120 * SECOND), Ok(Some(ErrorKind::JobLost)));
    }
}

#[test]
fn a_time_limit_ends_any_blocking_wait_and_loses_nothing() {
    let (_dir, node) = node_with(&[]);
    let (sender, worker) = (node.sender("empty").open().unwrap(), node.worker("empty").open().unwrap());
    let mut receiver = node.receiver("empty").from(Start::Earliest).open().unwrap();
    let errors = timeout(SECOND / 100, || {
        while worker.next_event().or_else(|| receiver.next_event()).is_some() {}
        let nested = timeout(Duration::MAX, || worker.next());
        [
            nested.err(),
            receiver.recv_batch(9).err(),
            sender.workers("workers", 2).err(),
            sender.send_to(9, "a").err(),
        ]
    });
    assert_eq!(errors.map(|error| error.unwrap().kind()), [ErrorKind::TimedOut; 4]);
    sender.send("a").unwrap();
    assert_eq!(receiver.recv().unwrap().unwrap().payload, "a");
    let _unanswered = worker.next().unwrap().unwrap();
    assert_eq!(timeout(SECOND / 100, || worker.drain()).unwrap_err().kind(), ErrorKind::TimedOut);
}

#[tokio::test]
async fn jobs_wait_for_their_delay_and_their_retry_unless_they_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::builder().data_dir(dir.path()).start().await.unwrap();
    let (sender, began) = (node.sender("jobs").open().await.unwrap(), Instant::now());
    sender.send(NewRecord::new("a").delay(SECOND / 2)).await.unwrap();
    sender.seal().await.unwrap();
    let worker = node.worker("jobs").retry_delay(SECOND / 2, SECOND).open().await.unwrap();
    let ran = worker.run(1, |job| async move {
        if job.attempt() == 2 {
            job.reject("for good");
        }
        Err::<(), _>("for now")
    });
    ran.await.unwrap();
    assert!(began.elapsed() >= SECOND * 9 / 10);
    let mut dead = node.receiver("jobs.dead").from(Start::Earliest).open().await.unwrap();
    let dead = dead.recv().await.unwrap().unwrap();
    assert_eq!(
        ["attempts", "reason"].map(|name| dead.headers().get(name).unwrap()),
        [&b"2"[..], b"for good"]
    );
}

#[test]
fn typed_workers_run_closures_and_futures_and_drain() {
    let ((_dir, node), key) = (node_with(&[]), EncryptionKey::new([7; 32]));
    let sender = node.sender("numbers").typed::<u32>().encrypt(&key).open().unwrap();
    let open = |group| node.worker("numbers").typed::<u32>().group(group).encrypt(&key).open().unwrap();
    let (squares, quiet) = (open("workers"), open("quiet"));
    let running = [
        thread::spawn(|| squares.run(2, |job| Ok::<_, String>(job.value * job.value))),
        thread::spawn(|| quiet.run(1, |_| async { Ok::<_, String>(()) })),
    ];
    assert_eq!(sender.call::<u32>(&12).wait().unwrap(), 144);
    sender.call::<()>(&3).group("quiet").wait().unwrap();
    open("workers").drain().unwrap();
    sender.seal().unwrap();
    running.into_iter().for_each(|thread| thread.join().unwrap().unwrap());
    let results = node.receiver("numbers.results").from(Start::Earliest).typed::<u32>().encrypt(&key);
    assert_eq!(results.open().unwrap().map(|result| result.unwrap().value).collect::<Vec<_>>(), [9]);
}

/// NC-VAL-030
#[test]
fn a_result_is_refused_by_a_caller_with_other_fields() {
    #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    struct Size {
        width: u32,
        height: u32,
    }
    #[derive(Debug, serde::Serialize, serde::Deserialize)]
    struct Swapped {
        height: u32,
        width: u32,
    }
    let ((_dir, node), key) = (node_with(&[]), EncryptionKey::new([7; 32]));
    let size = || Size { width: 1, height: 2 };
    let sender = node.sender("sizes").typed::<Size>().encrypt(&key).open().unwrap();
    let worker = node.worker("sizes").typed::<Size>().encrypt(&key).open().unwrap();
    let running = thread::spawn(move || worker.run(1, move |_| Ok::<_, String>(size())));
    assert_eq!(sender.call::<Size>(&size()).wait().unwrap(), size());
    let refused = sender.call::<Swapped>(&size()).wait().unwrap_err();
    assert!(refused.to_string().contains("other fields"), "{refused}");

    // A stage may pass on the headers of its input.
    sender.send_with(&size(), NewRecord::default().header("nc-shape", "00").header("own", "1")).unwrap();
    sender.seal().unwrap();
    running.join().unwrap().unwrap();
    let results = || node.receiver("sizes.results").from(Start::Earliest);
    assert_eq!(
        results().typed::<Size>().encrypt(&key).open().unwrap().recv().unwrap().unwrap().value,
        size()
    );
    assert!(results().typed::<Swapped>().encrypt(&key).open().unwrap().recv().is_err());
}
