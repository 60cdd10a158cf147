//! Workers that share a channel's records, over real sockets, on each runtime.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use netchan_node::api::prelude::{ErrorKind, Event, NewRecord, Retention, Settings, Start, WhenFull};
use netchan_node::api::{Job, Worker, WorkerBuilder};
use netchan_node::{Node, NodeBuilder};
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::{TestRuntime, wait_until};
use netchan_tokio::Tokio;
use tempfile::TempDir;

/// A node that has the channels, and one whose workers connect to it.
struct Rig<Rt: TestRuntime> {
    node: Node<Rt>,
    other: Node<Rt>,
    dir: TempDir,
}

impl<Rt: TestRuntime> Rig<Rt> {
    fn start() -> Rig<Rt> {
        let dir = tempfile::tempdir().unwrap();
        let builder = NodeBuilder::<Rt>::default().data_dir(dir.path()).listen("127.0.0.1:0");
        let node = Rt::wait(move || builder.start()).unwrap();
        let other = Rt::wait(|| NodeBuilder::<Rt>::default().start()).unwrap();
        Rig { node, other, dir }
    }

    fn sender(&self, name: &str) -> Rt::Sender {
        let builder = self.node.sender(name);
        Rt::wait(move || builder.open()).unwrap()
    }

    fn send(&self, name: &str, count: usize) -> Rt::Sender {
        let sender = self.sender(name);
        for number in 0..count {
            Rt::send(&sender, NewRecord::new(number.to_string()).key(format!("k{}", number % 7))).unwrap();
        }
        sender
    }

    fn worker(&self, name: &str, set: impl FnOnce(WorkerBuilder<Rt>) -> WorkerBuilder<Rt>) -> Worker<Rt> {
        let address = self.node.local_addr().unwrap();
        let builder =
            set(self.other.worker(format!("{address}/{name}")).retry_delay(Duration::ZERO, Duration::ZERO));
        Rt::wait(move || builder.open()).unwrap()
    }

    fn received(&self, name: &str) -> Vec<(String, String)> {
        let builder = self.node.receiver(name).from(Start::Earliest);
        let mut receiver = Rt::wait(move || builder.open()).unwrap();
        let mut records = Vec::new();
        while let Some(record) = Rt::recv(&mut receiver).unwrap() {
            let job = record.headers().get("job").map(|job| String::from_utf8(job.to_vec()).unwrap());
            records.push((job.unwrap_or_default(), String::from_utf8(record.payload.to_vec()).unwrap()));
        }
        records
    }
}

fn next<Rt: TestRuntime>(worker: &Worker<Rt>) -> Option<Job<Rt>> {
    Rt::wait(|| worker.next()).unwrap()
}

fn text(job: &[u8]) -> String {
    String::from_utf8(job.to_vec()).unwrap()
}

/// NC-WRK-020, NC-WRK-040: and the results are sealed after the last one.
fn workers_share_the_jobs_and_their_results_are_kept<Rt: TestRuntime>() {
    let rig = Rig::<Rt>::start();
    let sender = rig.send("jobs", 500);
    let seen = Arc::new(Mutex::new(Vec::new()));
    let workers: Vec<_> = (0..3)
        .map(|number| {
            let (worker, seen) = (rig.worker("jobs", |worker| worker), Arc::clone(&seen));
            std::thread::spawn(move || {
                Rt::wait(move || {
                    worker.run(4, move |job| {
                        seen.lock().unwrap().push((number, job.offset.0));
                        async move { Ok::<_, String>(format!("{} done", text(&job.payload))) }
                    })
                })
            })
        })
        .collect();
    wait_until(|| !seen.lock().unwrap().is_empty());
    Rt::seal(&sender).unwrap();
    workers.into_iter().for_each(|worker| worker.join().unwrap().unwrap());
    let seen = seen.lock().unwrap();
    assert_eq!(seen.len(), 500, "each job once");
    assert_eq!(seen.iter().map(|(_, job)| *job).collect::<BTreeSet<_>>(), (0..500).collect());
    let results: BTreeSet<_> = rig.received("jobs.results").into_iter().collect();
    assert_eq!(results, (0..500).map(|job| (job.to_string(), format!("{job} done"))).collect());
}

fn results_that_cannot_be_sealed_stay_open<Rt: TestRuntime>() {
    let rig = Rig::<Rt>::start();
    Rt::wait(|| rig.node.create("jobs.results", Settings::default().unsealable(true))).unwrap();
    Rt::seal(&rig.send("jobs", 3)).unwrap();
    let worker = rig.worker("jobs", |worker| worker);
    Rt::wait(move || worker.run(1, |_| async { Ok::<_, String>("done") })).unwrap();
    let results = Rt::wait(|| rig.node.info("jobs.results")).unwrap();
    assert_eq!((results.next.0, results.sealed), (3, false));
}

fn a_worker_is_told_of_results_that_block_and_goes_on_once_they_have_room<Rt: TestRuntime>() {
    let rig = Rig::<Rt>::start();
    let retention = Retention { ceiling: Some(1 << 20), when_full: WhenFull::Block, ..Retention::default() };
    Rt::wait(|| rig.node.create("jobs.results", Settings::default().retention(retention))).unwrap();
    Rt::seal(&rig.send("jobs", 8)).unwrap();
    let worker = Arc::new(rig.worker("jobs", |worker| worker));
    let working = Arc::clone(&worker);
    let answering = std::thread::spawn(move || {
        while let Some(job) = next(&working) {
            // The answer fails with its stream, and the job then comes again.
            let _ = Rt::wait(move || job.done_with(vec![b'x'; 300 << 10]));
        }
    });
    let is_told = |event| matches!(event, Event::Lost { why, .. } if why.kind() == ErrorKind::DiskFull);
    while !is_told(Rt::wait(|| worker.next_event()).unwrap()) {}
    Rt::wait(|| rig.node.change("jobs.results", Settings::default().ceiling(None))).unwrap();
    answering.join().unwrap();
    let jobs: BTreeSet<_> = rig.received("jobs.results").into_iter().map(|(job, _)| job).collect();
    assert_eq!(jobs.len(), 8);
}

/// NC-WRK-021, NC-WRK-022: also one that panics.
fn a_job_without_an_answer_goes_to_another_worker_and_is_dead_in_the_end<Rt: TestRuntime>() {
    let rig = Rig::<Rt>::start();
    let sender = rig.send("jobs", 2);
    let first = rig.worker("jobs", |worker| worker.attempts(3));
    let job = next(&first).unwrap();
    assert_eq!((job.offset.0, job.attempt()), (0, 1));
    let second = rig.worker("jobs", |worker| worker.attempts(3));
    let other = next(&second).unwrap();
    assert_eq!((other.offset.0, other.attempt()), (1, 1));
    drop(job);
    let again = next(&second).unwrap();
    assert_eq!((again.offset.0, again.attempt()), (0, 2));
    Rt::wait(move || other.done()).unwrap();
    Rt::wait(move || again.failed("it is broken")).unwrap();
    drop(first);
    let last = next(&second).unwrap();
    assert_eq!((last.offset.0, last.attempt()), (0, 3));
    Rt::wait(move || last.failed("still broken")).unwrap();
    Rt::seal(&sender).unwrap();
    assert!(next(&second).is_none());
    let builder = rig.node.receiver("jobs.dead").from(Start::Earliest).follow(false);
    let mut dead = Rt::wait(move || builder.open()).unwrap();
    let record = Rt::recv(&mut dead).unwrap().unwrap();
    let header = |name| text(record.headers().get(name).unwrap());
    assert_eq!(record.payload, "0");
    assert_eq!(
        (header("job"), header("attempts"), header("reason")),
        ("0".into(), "3".into(), "still broken".into())
    );
    assert!(Rt::recv(&mut dead).unwrap().is_none());
}

/// NC-WRK-038
#[test]
fn a_job_whose_node_is_restarted_is_not_dead_after_its_only_attempt() {
    let mut rig = Rig::<Tokio>::start();
    rig.send("jobs", 1);
    let worker = rig.worker("jobs", |worker| worker.attempts(1));
    let job = next(&worker).unwrap();
    let dir = rig.dir.path().to_owned();
    let node = rig.node.clone();
    Tokio::wait(move || node.shutdown(Duration::from_secs(5))).unwrap();
    let builder = NodeBuilder::<Tokio>::default().data_dir(dir).listen("127.0.0.1:0");
    rig.node = Tokio::wait(move || builder.start()).unwrap();
    let other = rig.worker("jobs", |worker| worker.attempts(1));
    let again = next(&other).unwrap();
    assert_eq!((again.offset.0, again.attempt()), (0, 2));
    drop((job, worker));
    Tokio::wait(move || again.done()).unwrap();
}

/// NC-WRK-050, NC-WRK-054
fn a_caller_gets_the_result_of_its_job<Rt: TestRuntime>() {
    let rig = Rig::<Rt>::start();
    let sender = rig.sender("sums");
    let worker = rig.worker("sums", |worker| worker);
    let working = std::thread::spawn(move || {
        Rt::wait(move || {
            worker.run(2, |job| async move {
                assert!(job.deadline().is_some_and(|deadline| deadline > job.timestamp));
                let sum = text(&job.payload).parse::<u64>().map(|number| (number + 1).to_string());
                sum.map_err(|error| error.to_string())
            })
        })
    });
    for (job, is_stored) in [("1", true), ("41", false), ("99", true)] {
        let answer = Rt::call(&sender, NewRecord::new(job), Duration::from_secs(10), is_stored).unwrap();
        assert_eq!(text(&answer.payload), (job.parse::<u64>().unwrap() + 1).to_string());
    }
    for is_stored in [true, false] {
        let failed = Rt::call(&sender, NewRecord::new("x"), Duration::from_secs(10), is_stored).unwrap_err();
        assert_eq!(failed.kind(), ErrorKind::JobFailed, "{failed}");
    }
    assert_eq!(Rt::info(&sender).unwrap().next.0, 3, "calls in memory are not stored");
    Rt::seal(&sender).unwrap();
    working.join().unwrap().unwrap();
}

/// NC-WRK-024
#[test]
fn of_ten_workers_in_turn_each_gets_the_jobs_with_its_number() {
    let rig = Rig::<Tokio>::start();
    let seen = Arc::new(Mutex::new(vec![Vec::new(); 10]));
    let workers: Vec<_> = (0..10)
        .map(|number: usize| {
            let (worker, seen) =
                (rig.worker("jobs", |it| it.in_turn().name(number.to_string())), Arc::clone(&seen));
            std::thread::spawn(move || {
                let seen = move |job: Arc<Job<Tokio>>| {
                    seen.lock().unwrap()[number].push(job.offset.0);
                    async { Ok::<_, String>(()) }
                };
                Tokio::wait(move || worker.run(4, seen)).unwrap();
            })
        })
        .collect();
    let sender = rig.sender("jobs");
    let counting = sender.clone();
    assert_eq!(
        Tokio::wait(move || Box::pin(async move { counting.workers("workers", 10).await })).unwrap(),
        10
    );
    for number in 0..10_000 {
        Tokio::send(&sender, NewRecord::new(number.to_string())).unwrap();
    }
    Tokio::seal(&sender).unwrap();
    workers.into_iter().for_each(|worker| worker.join().unwrap());
    for (number, jobs) in seen.lock().unwrap().iter_mut().enumerate() {
        jobs.sort_unstable();
        assert_eq!(*jobs, (0..1000).map(|round| round * 10 + number as u64).collect::<Vec<_>>());
    }
}

/// Whether somebody works on a job with the key, and the last of them.
type Key = Mutex<(bool, Option<u64>)>;

/// NC-WRK-025: `NETCHAN_CHANGES` is how often a worker joins or leaves.
#[test]
fn jobs_with_a_key_are_done_in_order_while_workers_come_and_go() {
    let changes = std::env::var("NETCHAN_CHANGES").map_or(20, |changes| changes.parse().unwrap());
    let rig = Rig::<Tokio>::start();
    let sender = rig.sender("jobs");
    let keys: Arc<Vec<Key>> = Arc::new((0..500).map(|_| Mutex::default()).collect());
    let start = |name: usize| {
        let keys = Arc::clone(&keys);
        let worker = rig.worker("jobs", |it| it.by_key().name(name.to_string()));
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let working = std::thread::spawn(move || {
            Tokio::wait(move || {
                Box::pin(async move {
                    work_by_key(&worker, &keys, stopped).await;
                    worker.drain().await.unwrap();
                })
            });
        });
        (stop, working)
    };
    let mut workers: Vec<_> = (0..5).map(start).collect();
    let sending = std::thread::spawn({
        let sender = sender.clone();
        move || {
            for number in 0..changes * 200 {
                let record = NewRecord::new("").key((number * 7919 % 500).to_string());
                Tokio::send(&sender, record).unwrap();
                if number % 200 == 0 {
                    std::thread::sleep(Duration::from_millis(10));
                }
            }
        }
    });
    for change in 0..changes {
        if change % 2 == 0 {
            workers.push(start(5 + change));
        } else {
            let (stop, working) = workers.remove(0);
            stop.send(()).unwrap();
            working.join().unwrap();
        }
    }
    sending.join().unwrap();
    Tokio::seal(&sender).unwrap();
    workers.into_iter().for_each(|(_stop, working)| working.join().unwrap());
    let last = keys.iter().filter_map(|key| key.lock().unwrap().1).max();
    assert_eq!(last, Some(changes as u64 * 200 - 1));
}

/// Works until it is stopped. Checks that nobody else has a job with the same key, and that none comes too early.
async fn work_by_key(worker: &Worker<Tokio>, keys: &[Key], mut stopped: tokio::sync::oneshot::Receiver<()>) {
    loop {
        let job = tokio::select! {
            job = worker.next() => job.unwrap(),
            _ = &mut stopped => return,
        };
        let Some(job) = job else { return };
        let key = &keys[text(job.key().unwrap()).parse::<usize>().unwrap()];
        let before = std::mem::replace(&mut *key.lock().unwrap(), (true, Some(job.offset.0)));
        assert!(!before.0 && before.1 < Some(job.offset.0), "{before:?} before {}", job.offset);
        tokio::task::yield_now().await;
        key.lock().unwrap().0 = false;
        job.done().await.unwrap();
    }
}

macro_rules! on_each_runtime {
    ($($name:ident)*) => {$(
        mod $name {
            use super::*;

            #[test]
            fn tokio() {
                super::$name::<Tokio>();
            }

            #[test]
            fn smol() {
                super::$name::<Smol>();
            }

            #[test]
            fn threads() {
                super::$name::<Std>();
            }
        }
    )*};
}

on_each_runtime! {
    workers_share_the_jobs_and_their_results_are_kept
    results_that_cannot_be_sealed_stay_open
    a_worker_is_told_of_results_that_block_and_goes_on_once_they_have_room
    a_job_without_an_answer_goes_to_another_worker_and_is_dead_in_the_end
    a_caller_gets_the_result_of_its_job
}
