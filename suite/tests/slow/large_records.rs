//! Records around and above the size of a credit window, sent by several programs at once to a node with its usual memory.

use std::time::Duration;

use netchan_node::api::prelude::{NewRecord, Start};
use netchan_node::{Node, NodeBuilder};
use netchan_suite::{TestRuntime, with_time_limit};
use netchan_tokio::Tokio;

const SIZES: [usize; 6] = [900_000, 950_000, 1_000_000, 1_048_000, 1_100_000, 2_500_000];

fn node(dir: &tempfile::TempDir) -> Node<Tokio> {
    let builder = NodeBuilder::<Tokio>::default().data_dir(dir.path()).listen("127.0.0.1:0");
    Tokio::wait(move || builder.start()).unwrap()
}

fn elsewhere() -> Node<Tokio> {
    Tokio::wait(|| NodeBuilder::<Tokio>::default().start()).unwrap()
}

#[test]
fn they_are_stored_and_received() {
    with_time_limit(|| {
        let dir = tempfile::tempdir().unwrap();
        let node = node(&dir);
        let address = node.local_addr().unwrap();
        let senders: Vec<_> = (0..6)
            .map(|number| {
                std::thread::spawn(move || {
                    let builder = elsewhere().sender(format!("{address}/x{number}"));
                    let sender = Tokio::wait(move || builder.open()).unwrap();
                    for size in SIZES {
                        Tokio::send(&sender, NewRecord::new(vec![number; size])).unwrap();
                    }
                    Tokio::seal(&sender).unwrap();
                })
            })
            .collect();
        senders.into_iter().for_each(|sender| sender.join().unwrap());
        for number in 0..6 {
            let builder = elsewhere().receiver(format!("{address}/x{number}")).from(Start::Earliest);
            let mut receiver = Tokio::wait(move || builder.open()).unwrap();
            let received = std::iter::from_fn(|| Tokio::recv(&mut receiver).unwrap());
            assert_eq!(received.map(|record| record.payload.len()).collect::<Vec<_>>(), SIZES);
        }
    });
}

/// As jobs, as their results, and in calls.
#[test]
fn they_are_jobs_and_results_too() {
    with_time_limit(|| {
        let dir = tempfile::tempdir().unwrap();
        let node = node(&dir);
        let address = node.local_addr().unwrap();
        let builder = node.sender("jobs");
        let sender = Tokio::wait(move || builder.open()).unwrap();
        for size in SIZES {
            Tokio::send(&sender, NewRecord::new(vec![7; size])).unwrap();
        }
        let builder = elsewhere().worker(format!("{address}/jobs"));
        let worker = Tokio::wait(move || builder.open()).unwrap();
        let working = std::thread::spawn(move || {
            Tokio::wait(move || worker.run(2, |job| async move { Ok::<_, String>(job.payload.clone()) }))
        });
        let builder = elsewhere().sender(format!("{address}/jobs"));
        let caller = Tokio::wait(move || builder.open()).unwrap();
        for is_stored in [true, false] {
            for size in SIZES {
                let job = NewRecord::new(vec![8; size]);
                let result = Tokio::call(&caller, job, Duration::from_secs(20), is_stored).unwrap();
                assert_eq!(result.payload.len(), size);
            }
        }
        Tokio::seal(&sender).unwrap();
        working.join().unwrap().unwrap();
        let builder = node.receiver("jobs.results").from(Start::Earliest);
        let mut results = Tokio::wait(move || builder.open()).unwrap();
        let mut sizes: Vec<_> = std::iter::from_fn(|| Tokio::recv(&mut results).unwrap())
            .map(|result| result.payload.len())
            .collect();
        sizes.sort_unstable();
        assert_eq!(sizes, SIZES);
    });
}
