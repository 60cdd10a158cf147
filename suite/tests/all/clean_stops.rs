//! A service that is stopped cleanly repeats no job. `NETCHAN_RESTARTS` sets the number of restarts.

use std::fs;
use std::future::poll_fn;
use std::path::Path;
use std::sync::mpsc;
use std::task::Poll;
use std::thread;
use std::time::{Duration, Instant};

use netchan_node::Node;
use netchan_node::api::prelude::{NewRecord, Start};
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::TestRuntime;
use netchan_tokio::Tokio;

const DEADLINE: Duration = Duration::from_secs(120);
const AT_ONCE: usize = 4;

/// Runs blocking work on a thread, whatever the runtime.
fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> impl Future<Output = T> {
    let (done, result) = mpsc::channel();
    let mut start = Some((work, done));
    poll_fn(move |cx| {
        if let Some((work, done)) = start.take() {
            let waker = cx.waker().clone();
            thread::spawn(move || done.send(work()).map(|()| waker.wake()));
        }
        result.try_recv().map_or(Poll::Pending, Poll::Ready)
    })
}

fn restart<Rt: TestRuntime>(is_remote: bool) {
    let restarts = std::env::var("NETCHAN_RESTARTS").map_or(10, |count| count.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let holder =
        || Rt::wait(|| Node::<Rt>::builder().data_dir(dir.path()).listen("127.0.0.1:0").start()).unwrap();
    let hub = is_remote.then(holder);
    let at = hub.as_ref().map(|hub| format!("{}/", hub.local_addr().unwrap())).unwrap_or_default();
    let (mut ran, mut longest) = (Vec::new(), Duration::ZERO);

    for run in 0..restarts {
        let node = if is_remote { Rt::wait(|| Node::<Rt>::builder().start()).unwrap() } else { holder() };
        let [jobs, out] =
            ["jobs", "out"].map(|name| Rt::wait(|| node.sender(at.clone() + name).open()).unwrap());
        Rt::send_batch(&jobs, vec![NewRecord::new("job"); 50]).unwrap();
        let worker = Rt::wait(|| node.worker(at.clone() + ["jobs", "job*"][run % 2]).open()).unwrap();
        let (begin, begun) = mpsc::channel();
        let running = thread::spawn(|| {
            Rt::wait(|| {
                worker.run(AT_ONCE, move |job| {
                    begin.send(job.offset.0).unwrap();
                    let out = out.clone();
                    on_thread(move || {
                        thread::sleep(Duration::from_millis(job.offset.0 % 5 * 10));
                        Rt::send(&out, NewRecord::new(job.offset.to_string())).map(drop)
                    })
                })
            })
        });
        ran.extend(begun.iter().take(AT_ONCE + run % 7));
        let began = Instant::now();
        Rt::wait(|| node.shutdown(DEADLINE)).unwrap().into_result().unwrap();
        longest = longest.max(began.elapsed());
        assert!(longest < Duration::from_secs(25), "the stop has waited for a lease or its deadline");
        running.join().unwrap().unwrap();
        ran.extend(begun.try_iter());
    }

    ran.sort_unstable();
    assert!(ran.is_sorted_by(|a, b| a < b), "a job has run twice: {ran:?}");
    let node = hub.unwrap_or_else(holder);
    assert_eq!(Rt::wait(|| node.groups("jobs")).unwrap()[0].done, ran.len() as u64);
    let mut out = Rt::wait(|| node.receiver("out").from(Start::Earliest).follow(false).open()).unwrap();
    assert_eq!(std::iter::from_fn(|| Rt::recv(&mut out).unwrap()).count(), ran.len());
    println!("{restarts} restarts, {} jobs of up to 40 ms; the longest stop took {longest:?}", ran.len());
}

#[test]
fn with_its_own_queue_on_each_runtime() {
    restart::<Tokio>(false);
    restart::<Smol>(false);
    restart::<Std>(false);
}

#[test]
fn with_a_remote_queue_on_each_runtime() {
    restart::<Tokio>(true);
    restart::<Smol>(true);
    restart::<Std>(true);
}

#[test]
fn a_shutdown_reports_records_that_their_node_has_lost_unless_a_flush_has() {
    for flushes in [false, true] {
        let (dir, address) = (tempfile::tempdir().unwrap(), netchan_suite::free_address().to_string());
        let hub =
            |name| Node::<Std>::builder().data_dir(dir.path().join(name)).listen(&address).start().unwrap();
        let first = hub("data");
        first.sender("a").open().unwrap();
        first.shutdown(DEADLINE).unwrap();
        copy_files(&dir.path().join("data"), &dir.path().join("backup"));
        let (second, node) = (hub("data"), Node::<Std>::builder().start().unwrap());
        let sender = node.sender(format!("{address}/a")).open().unwrap();
        sender.send("lost").unwrap().durable().unwrap();
        second.shutdown(DEADLINE).unwrap();
        let _restored = hub("backup");
        sender.send("kept").unwrap().written().unwrap();
        assert!(!flushes || sender.flush().is_err());
        assert_eq!(netchan_suite::report_of(node.shutdown(DEADLINE)).records, u64::from(!flushes));
    }
}

fn copy_files(from: &Path, to: &Path) {
    if from.is_file() {
        fs::copy(from, to).unwrap();
    } else if from.is_dir() {
        fs::create_dir(to).unwrap();
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            copy_files(&entry.path(), &to.join(entry.file_name()));
        }
    }
}
