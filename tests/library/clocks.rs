//! Delayed jobs while the clock is set.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use netchan::{Clock, NewRecord, Node, Retention, StoreOptions, Timestamp};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

struct SetClock {
    began: Instant,
    days: AtomicI64,
}

impl Clock for SetClock {
    fn now(&self) -> Timestamp {
        let days = self.days.load(Ordering::Relaxed);
        Timestamp::from(SystemTime::now()).plus_nanos(days * 86_400_000_000_000)
    }

    fn steady(&self) -> Option<Duration> {
        Some(self.began.elapsed())
    }

    fn boot(&self) -> Option<u64> {
        Some(1)
    }
}

async fn start(dir: &Path, clock: &Arc<SetClock>) -> Node {
    let store = StoreOptions { clock: Arc::clone(clock) as _, ..StoreOptions::default() };
    Node::builder().data_dir(dir).store(store).start().await.unwrap()
}

async fn send(node: &Node, job: NewRecord) {
    let sender = node.sender("jobs").retention(Retention::queue()).open().await.unwrap();
    sender.append([job]).await.unwrap();
}

// NC-WRK-086
#[tokio::test]
async fn a_clock_that_is_set_makes_no_job_early_and_strands_none() {
    for (days, restarts) in [(-2, false), (-2, true), (2, false), (2, true)] {
        let dir = tempfile::tempdir().unwrap();
        let clock = Arc::new(SetClock { began: Instant::now(), days: AtomicI64::new(0) });
        let mut node = start(dir.path(), &clock).await;
        send(&node, NewRecord::new("in an hour").delay(HOUR)).await;
        send(&node, NewRecord::new("before").delay(SECOND / 2)).await;
        if restarts {
            node.shutdown(HOUR).await.unwrap();
        }
        clock.days.store(days, Ordering::Relaxed);
        if restarts {
            node = start(dir.path(), &clock).await;
        }
        send(&node, NewRecord::new("after").delay(SECOND / 2)).await;

        let worker = node.worker("jobs").open().await.unwrap();
        for expected in ["before", "after"] {
            let job = tokio::time::timeout(60 * SECOND, worker.next()).await.unwrap().unwrap().unwrap();
            assert_eq!(job.payload, expected);
            assert!(clock.began.elapsed() >= SECOND / 2);
            job.done().await.unwrap();
        }
        let queues = node.queues("jobs").await.unwrap();
        assert_eq!((queues[0].waiting, queues[0].delayed), (0, 1));
    }
}
