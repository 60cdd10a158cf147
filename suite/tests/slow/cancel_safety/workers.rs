//! Schedules with workers and callers. Each job is done once, and each call gets the result of its own job.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use netchan_node::Sender;
use netchan_node::api::prelude::{Durability, ErrorKind, NewRecord, Start};
use netchan_node::api::{Job, Typed, Worker};
use netchan_suite::payload;

use super::async_runtime::AsyncRuntime;
use super::channel::Fixture;
use super::dropping::{DropAfter, DropCounts, both};

/// Longer than a schedule: no job is taken from a worker because the machine is slow.
const LEASE: Duration = Duration::from_secs(600);

/// The jobs that are done, and how many of them with a result.
#[derive(Debug, Default)]
struct Done {
    jobs: BTreeSet<u64>,
    results: usize,
    /// A job that was handed out after it was done.
    repeated: Option<u64>,
}

/// Runs a schedule. An answer is sent even if its future is dropped, and no job that is done is handed out again.
///
/// NC-WRK-002, NC-WRK-014, NC-WRK-016, NC-WRK-018, NC-WRK-040, NC-WRK-061
pub(crate) async fn share<A: AsyncRuntime>(fixture: &Fixture<'_, A>, seed: u64) {
    let (pair, counts) = (&fixture.pair, fixture.counts);
    let (name, rng) = (format!("jobs-{seed}"), &mut fastrand::Rng::with_seed(seed));
    let unwilling = A::future(pair.client.worker(pair.target(&name)).wait(false).open()).await.unwrap();
    let refused = A::future(unwilling.next()).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::NoChannel, "{refused}");
    let mut worker = open(fixture, &name, rng).await;
    let early = counts.cut("Worker::next", DropAfter::random_bounded(rng), A::future(worker.next())).await;
    assert!(early.ready().is_none(), "there is no channel yet");
    let sender = A::future(pair.server.sender(&name).durability(Durability::Os).open()).await.unwrap();
    let count = rng.u64(5..40);
    for number in 0..count {
        sender.send(payload(number)).await.unwrap();
    }
    let done = Arc::new(Mutex::new(Done::default()));
    let is_done = || done.lock().unwrap_or_else(PoisonError::into_inner).jobs.len() as u64 == count;
    while !is_done() {
        match rng.u8(..12) {
            0 => {
                let drained = counts.cut("Worker::drain", DropAfter::random(rng), A::future(worker.drain()));
                drained.await.ready().map(Result::unwrap);
                worker = open(fixture, &name, rng).await;
            }
            1 => {
                let running = A::future(run(worker, &done));
                let ran = counts.cut("Worker::run", DropAfter::random_bounded(rng), running).await;
                assert!(ran.ready().is_none(), "the channel is not sealed");
                worker = open(fixture, &name, rng).await;
            }
            2 => {
                let event = A::future(worker.next_event());
                let event = counts.cut("Worker::next_event", DropAfter::random_bounded(rng), event).await;
                assert!(event.ready().is_none_or(|event| event.is_some()), "it has not ended");
            }
            _ => {
                let next =
                    counts.cut("Worker::next", DropAfter::random_bounded(rng), A::future(worker.next()));
                if let Some(job) = next.await.ready() {
                    answer(counts, job.unwrap().expect("more jobs"), &done, rng).await;
                }
            }
        }
    }
    assert_eq!(A::future(pair.server.seal(&name)).await.unwrap().0, count);
    loop {
        let next = counts.cut("Worker::next", DropAfter::random(rng), A::future(worker.next())).await;
        if let Some(next) = next.ready() {
            break assert!(next.unwrap().is_none());
        }
    }
    A::future(run(open(fixture, &name, rng).await, &done)).await.unwrap();
    let results = {
        let done = done.lock().unwrap();
        assert_eq!(done.repeated, None);
        done.results
    };
    check(fixture, &name, count, results, rng).await;
}

async fn open<A: AsyncRuntime>(fixture: &Fixture<'_, A>, name: &str, rng: &mut fastrand::Rng) -> Worker<A> {
    loop {
        let pair = &fixture.pair;
        let builder =
            if rng.bool() { pair.server.worker(name) } else { pair.client.worker(pair.target(name)) };
        let opening = A::future(builder.lease(LEASE).attempts(0).open());
        let opened = fixture.counts.cut("WorkerBuilder::open", DropAfter::random(rng), opening).await;
        if let Some(opened) = opened.ready() {
            break opened.unwrap();
        }
    }
}

fn run<A: AsyncRuntime>(
    worker: Worker<A>,
    done: &Arc<Mutex<Done>>,
) -> netchan_suite::Output<A, Result<(), netchan_node::Error>> {
    let done = Arc::clone(done);
    worker.run(2, move |job| {
        let (mut done, number) = (done.lock().unwrap(), job.offset.0);
        if !done.jobs.insert(number) {
            done.repeated = Some(number);
        }
        async { Ok::<_, String>(()) }
    })
}

async fn answer<A: AsyncRuntime>(
    counts: &DropCounts,
    job: Job<A>,
    done: &Mutex<Done>,
    rng: &mut fastrand::Rng,
) {
    let (number, when) = (job.offset.0, DropAfter::random(rng));
    assert!(job.payload == payload(number));
    assert!(!done.lock().unwrap().jobs.contains(&number), "job {number} was done");
    if number == 0 {
        let lost = counts.cut("Job::lost", DropAfter::random_bounded(rng), A::future(job.lost())).await;
        assert!(lost.ready().is_none() && !job.is_lost());
    }
    if let Some(kept) = job.keep_for(Duration::from_millis(rng.u64(1..20))) {
        drop(counts.cut("Job::keep_for", DropAfter::random(rng), A::future(kept)).await);
    }
    let answered = match rng.u8(..11) {
        0 => return,
        1 => counts.cut("Job::failed", when, A::future(job.failed("once more"))).await,
        2 => {
            let later = job.later(Duration::from_millis(rng.u64(..20)));
            counts.cut("Job::later", when, A::future(later)).await
        }
        3 | 4 => {
            {
                let mut done = done.lock().unwrap();
                done.jobs.insert(number);
                done.results += 1;
            }
            counts.cut("Job::done_with", when, A::future(job.done_with(number.to_string()))).await
        }
        5 => counts.cut("Job::give_back", when, A::future(job.give_back())).await,
        6 => {
            done.lock().unwrap().jobs.insert(number);
            counts.cut("Job::give_up", when, A::future(job.give_up("no use"))).await
        }
        7 => counts.cut("Job::retry_after", when, A::future(job.retry_after(Duration::ZERO))).await,
        _ => {
            done.lock().unwrap().jobs.insert(number);
            counts.cut("Job::done", when, A::future(job.done())).await
        }
    };
    answered.ready().map(Result::unwrap);
}

/// The group has finished, and its results are complete.
async fn check<A: AsyncRuntime>(
    fixture: &Fixture<'_, A>,
    name: &str,
    count: u64,
    results: usize,
    rng: &mut fastrand::Rng,
) {
    let pair = &fixture.pair;
    let groups = loop {
        let listing = A::future(pair.client.groups(pair.target(name)));
        let listed = fixture.counts.cut("Node::groups", DropAfter::random(rng), listing).await;
        if let Some(groups) = listed.ready() {
            break groups.unwrap();
        }
    };
    assert_eq!(groups.len(), 1);
    assert_eq!(
        (groups[0].done + groups[0].failed, groups[0].position.0, groups[0].waiting),
        (count, count, 0)
    );
    let own = A::future(pair.server.own_cursors());
    if let Some(own) = fixture.counts.cut("Node::own_cursors", DropAfter::random(rng), own).await.ready() {
        assert!(own.unwrap().iter().any(|cursor| cursor.key == groups[0].key));
    }
    let own = A::future(pair.server.own_notes(netchan_proto::ProducerId(*b"one without note")));
    if let Some(own) = fixture.counts.cut("Node::own_notes", DropAfter::random(rng), own).await.ready() {
        assert!(own.unwrap().is_empty());
    }
    let import =
        A::future(pair.server.import_expiry(netchan_proto::ProducerId(*b"one without note"), |_| None));
    if let Some(imported) =
        fixture.counts.cut("Node::import_expiry", DropAfter::random(rng), import).await.ready()
    {
        imported.unwrap();
    }
    let queues = A::future(pair.client.queues(pair.target(name)));
    if let Some(queues) = fixture.counts.cut("Node::queues", DropAfter::random(rng), queues).await.ready() {
        assert_eq!(queues.unwrap()[0].key, groups[0].key);
    }
    let own = A::future(pair.server.own_groups());
    if let Some(own) = fixture.counts.cut("Node::own_groups", DropAfter::random(rng), own).await.ready() {
        assert!(own.unwrap().iter().any(|group| group.key == groups[0].key));
    }
    let builder = pair.client.receiver(pair.target(&format!("{name}.results"))).from(Start::Earliest);
    let mut receiver = A::future(builder.open()).await.unwrap();
    let mut received = BTreeSet::new();
    while let Some(result) = receiver.recv().await.unwrap() {
        assert_eq!(result.headers().get("job"), Some(&*result.payload));
        assert!(received.insert(result.payload));
    }
    assert_eq!(received.len(), results);
}

/// Runs a schedule in which callers give up.
///
/// NC-WRK-003, NC-WRK-050, NC-WRK-051, NC-WRK-052, NC-WRK-053
pub(crate) async fn call<A: AsyncRuntime>(fixture: &Fixture<'_, A>, seed: u64) {
    let (pair, counts) = (&fixture.pair, fixture.counts);
    let (name, rng) = (format!("calls-{seed}"), &mut fastrand::Rng::with_seed(seed));
    drop(A::future(pair.server.sender(&name).durability(Durability::Os).open()).await.unwrap());
    let worker = open(fixture, &name, rng).await;
    let working = A::future(worker.run(3, |job| async move { Ok::<_, String>(job.payload.clone()) }));
    let calling = async {
        let sender = match rng.bool() {
            true => A::future(pair.server.sender(&name).open()).await.unwrap(),
            false => A::future(pair.client.sender(pair.target(&name)).open()).await.unwrap(),
        };
        wait_for_workers(counts, &sender, rng).await;
        let other = A::future(pair.client.worker(pair.target(&name)).by_key().open()).await.unwrap();
        let refused = A::future(other.next()).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::Exists, "{refused}");
        let mut stored = 0..=0;
        for number in 0..rng.u64(5..30) {
            let (is_stored, when) = (rng.bool(), DropAfter::random(rng));
            let call = sender.call(NewRecord::new(payload(number))).timeout(LEASE);
            let call = if is_stored { call } else { call.in_memory() };
            let called = counts.cut("Sender::call", when, call).await;
            let has_begun = called.has_begun();
            if let Some(result) = called.ready() {
                assert!(result.unwrap().payload == payload(number));
                stored = stored.start() + u64::from(is_stored)..=stored.end() + u64::from(is_stored);
            } else if has_begun && is_stored {
                stored = *stored.start()..=stored.end() + 1;
            }
        }
        let end = A::future(pair.server.seal(&name)).await.unwrap().0;
        assert!(stored.contains(&end), "{end} of {stored:?}");
    };
    let (worked, ()) = both(working, calling).await;
    worked.unwrap();
}

async fn wait_for_workers(counts: &DropCounts, sender: &Sender, rng: &mut fastrand::Rng) {
    loop {
        let waiting = sender.workers("workers", 1);
        if let Some(workers) = counts.cut("Sender::workers", DropAfter::random(rng), waiting).await.ready() {
            break assert_eq!(workers.unwrap(), 1);
        }
    }
}

/// Runs a schedule with values. A worker answers each with the next number.
pub(crate) async fn exchange<A: AsyncRuntime>(fixture: &Fixture<'_, A>, seed: u64) {
    let (pair, counts) = (&fixture.pair, fixture.counts);
    let (name, rng) = (format!("numbers-{seed}"), &mut fastrand::Rng::with_seed(seed));
    let sender = A::future(pair.server.sender(&name).typed::<u64>().open()).await.unwrap();
    let worker: Typed<Worker<A>, u64> = loop {
        let opening = pair.client.worker(pair.target(&name)).lease(LEASE).attempts(0).typed::<u64>().open();
        let opened = counts.cut("TypedBuilder::open", DropAfter::random(rng), A::future(opening)).await;
        if let Some(opened) = opened.ready() {
            break opened.unwrap();
        }
    };
    let mut rng_of_worker = rng.fork();
    let working = async {
        let rng = &mut rng_of_worker;
        loop {
            let next = counts.cut("Typed::next", DropAfter::random(rng), A::future(worker.next())).await;
            let Some(next) = next.ready() else { continue };
            let Some(job) = next.unwrap() else { break };
            let (value, when) = (job.value, DropAfter::random(rng));
            let answered = match rng.u8(..6) {
                0 => counts.cut("TypedJob::failed", when, A::future(job.failed("once more"))).await,
                2 => {
                    counts.cut("TypedJob::later", when, A::future(job.later(Duration::from_millis(1)))).await
                }
                1 if value >= 1000 => counts.cut("TypedJob::done", when, A::future(job.done())).await,
                _ => {
                    let next = value + 1;
                    counts.cut("TypedJob::done_with", when, A::future(job.done_with(&next))).await
                }
            };
            answered.ready().map(Result::unwrap);
        }
    };
    let calling = async {
        for number in 0..rng.u64(5..20) {
            let call = sender.call::<u64>(&number).timeout(LEASE);
            if let Some(result) = counts.cut("Typed::call", DropAfter::random(rng), call).await.ready() {
                assert_eq!(result.unwrap(), number + 1);
            }
            sender.send(&(1000 + number)).await.unwrap();
        }
        A::future(pair.server.seal(&name)).await.unwrap();
    };
    both(working, calling).await;
    let drained = counts.cut("Typed::drain", DropAfter::random(rng), A::future(worker.drain())).await;
    drained.ready().map(Result::unwrap);
    call_partitions(fixture, &format!("{name}-parts"), rng).await;
}

/// A call gets its result after a call and a worker that were dropped.
async fn call_partitions<A: AsyncRuntime>(fixture: &Fixture<'_, A>, name: &str, rng: &mut fastrand::Rng) {
    let (node, counts) = (&fixture.pair.server, fixture.counts);
    let sender = A::future(node.sender(name).partitions(2).typed::<u8>().open()).await.unwrap();
    let open = || A::future(node.worker(name).lease(LEASE).typed::<u8>().open());
    let run = |worker: Typed<Worker<A>, u8>| {
        A::future(worker.run(1, |job| async move { Ok::<_, String>(job.value + 1) }))
    };
    let call = (*sender).call(NewRecord::new(vec![1]));
    assert!(
        counts.cut("PartitionedSender::call", DropAfter::random_bounded(rng), call).await.ready().is_none()
    );
    let running = run(open().await.unwrap());
    assert!(counts.cut("Typed::run", DropAfter::random_bounded(rng), running).await.ready().is_none());
    let calling = async {
        assert_eq!(sender.call::<u8>(&7).await.unwrap(), 8);
        sender.seal().await.unwrap();
    };
    both(run(open().await.unwrap()), calling).await.0.unwrap();
}
