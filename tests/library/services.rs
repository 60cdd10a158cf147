//! The ordinary days of a service with workers: stops, outages and deploys.

use std::time::Duration;

use netchan::{Before, EncryptionKey, ErrorKind, Node, Offset, Side, Start};
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex, split};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

async fn node_with(jobs: usize) -> Node {
    let node = Node::builder().in_memory().start().await.unwrap();
    let sender = node.sender("jobs").open().await.unwrap();
    sender.send_batch(vec!["job"; jobs]).await.unwrap();
    sender.flush().await.unwrap();
    node
}

async fn done_and_dead(node: &Node) -> (u64, u64) {
    let group = &node.groups("jobs").await.unwrap()[0];
    (group.done, group.failed)
}

async fn take(time: Duration) -> Result<(), String> {
    sleep(time).await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_ends_with_its_jobs_which_can_still_send() {
    for seconds in [1, 7] {
        let node = node_with(9).await;
        let (worker, same) = (node.worker("jobs").open().await.unwrap(), node.clone());
        let (sent, all_sent) = std::sync::mpsc::channel();
        let running = tokio::spawn(worker.run(4, move |_| {
            let (node, sent) = (same.clone(), sent.clone());
            async move {
                sleep(seconds * SECOND).await;
                sent.send(node.sender("out").open().await.unwrap().append(["x"]).await.unwrap())
            }
        }));
        let began = Instant::now();
        sleep(SECOND / 2).await;
        node.shutdown(10 * SECOND).await.unwrap().into_result().unwrap();
        assert_eq!((began.elapsed().as_secs(), all_sent.try_iter().count()), (seconds.into(), 4));
        running.await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_waits_for_answers_on_a_slow_link() {
    let (hub, node) = (node_with(9).await, node_with(0).await);
    let ((near, one), (other, far)) = (duplex(4096), duplex(4096));
    let (one, other) = (split(one), split(other));
    for (mut from, mut to) in [(one.0, other.1), (other.0, one.1)] {
        tokio::spawn(async move {
            let mut buffer = [0; 100];
            while let count @ 1.. = from.read(&mut buffer).await? {
                sleep(SECOND / 4).await;
                to.write_all(&buffer[..count]).await?;
            }
            to.shutdown().await
        });
    }
    tokio::spawn(hub.serve_stream(far, Side::Listener));
    let worker = node.worker("jobs").over(near, Side::Dialler).open().await.unwrap();
    let running = tokio::spawn(worker.run(4, |_| take(10 * SECOND)));
    sleep(8 * SECOND).await;
    node.shutdown(20 * SECOND).await.unwrap().into_result().unwrap();
    running.await.unwrap().unwrap();
    assert_eq!(done_and_dead(&hub).await, (4, 0));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_reports_the_jobs_that_outlast_it() {
    for name in ["jobs", "job*"] {
        let node = node_with(9).await;
        let running = tokio::spawn(node.worker(name).open().await.unwrap().run(4, |_| take(60 * SECOND)));
        sleep(SECOND).await;
        let report = node.shutdown(10 * SECOND).await.unwrap();
        assert_eq!((report.jobs, report.into_result().unwrap_err().kind()), (4, ErrorKind::JobLost));
        running.await.unwrap().unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_reports_a_job_that_has_failed_because_of_it() {
    let node = node_with(1).await;
    let (worker, same) = (node.worker("jobs").open().await.unwrap(), node.clone());
    tokio::spawn(worker.run(1, move |_| {
        let node = same.clone();
        async move {
            sleep(85 * SECOND).await;
            node.sender("out").open().await.map(drop)
        }
    }));
    sleep(SECOND).await;
    assert_eq!(node.shutdown(100 * SECOND).await.unwrap().jobs, 1);
}

#[tokio::test]
async fn a_shutdown_fails_for_the_records_of_a_stale_token() {
    let dir = tempfile::tempdir().unwrap();
    let hub = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").token("new").start().await.unwrap();
    let node = Node::builder().token("old").start().await.unwrap();
    let sender = node.sender(format!("{}/a", hub.local_addr().unwrap())).open().await.unwrap();
    sender.send_batch(["x"; 10]).await.unwrap();
    let error = node.shutdown(60 * SECOND).await.unwrap_err();
    assert!(error.to_string().contains("10 records"), "{error}");
    assert_eq!(sender.flush().await.unwrap_err().kind(), ErrorKind::Auth);
}

#[tokio::test(start_paused = true)]
async fn a_stopper_ends_a_run_and_the_next_one_reports_deleted_jobs() {
    let node = node_with(100).await;
    let worker = node.worker("jobs").open().await.unwrap();
    let (stopper, began) = (worker.stopper(), Instant::now());
    let stopped = worker.run(1, move |_| {
        stopper.stop();
        take(SECOND)
    });
    stopped.await.unwrap();
    assert_eq!((began.elapsed().as_secs(), done_and_dead(&node).await), (1, (1, 0)));

    node.truncate("jobs", Before::Offset(Offset(90))).await.unwrap();
    let ended = node.worker("jobs").follow(false).open().await.unwrap().run(4, |_| take(SECOND)).await;
    assert!(matches!(ended.unwrap_err().kind(), ErrorKind::Gap { from: Offset(1), to: Offset(90), .. }));
    assert_eq!(done_and_dead(&node).await, (11, 0));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn jobs_outlast_an_outage() {
    for (seconds, attempts) in [(3, 5), (7, 5), (8 * 60, 25)] {
        let (node, back) = (node_with(200).await, Instant::now() + seconds * SECOND);
        let worker = node.worker("jobs").attempts(attempts).follow(false).open().await.unwrap();
        let work = move |_| async move { if Instant::now() < back { Err("no database") } else { Ok(()) } };
        worker.run(4, work).await.unwrap();
        assert_eq!(done_and_dead(&node).await, (200, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_attempt_answers_a_call_before_its_deadline() {
    let node = node_with(0).await;
    tokio::spawn(node.worker("jobs").open().await.unwrap().run(1, |job| async move {
        sleep(SECOND / 10).await;
        if job.attempt() < 5 { Err("not yet") } else { Ok("done") }
    }));
    let sender = node.sender("jobs").open().await.unwrap();
    for millis in [550, 2000, 60_000] {
        let call = || sender.call("").timeout(Duration::from_millis(millis));
        assert_eq!(call().await.unwrap().payload, "done");
        assert_eq!(call().in_memory().await.unwrap().payload, "done");
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_restarted_worker_with_the_wrong_key_kills_no_job() {
    for runs in [true, false] {
        let (node, [right, wrong]) = (node_with(0).await, [1, 2].map(|byte| EncryptionKey::new([byte; 32])));
        let sender = node.sender("jobs").typed::<u32>().encrypt(&right).open().await.unwrap();
        let open = |key| node.worker("jobs").typed::<u32>().encrypt(key).open();
        let supervise = async {
            loop {
                let worker = open(&wrong).await.unwrap();
                let ended =
                    if runs { worker.run(4, |_| take(SECOND)).await } else { worker.next().await.map(drop) };
                assert!(matches!(ended.unwrap_err().kind(), ErrorKind::Decode { .. }));
                sleep(SECOND).await;
            }
        };
        let send = async {
            for job in 0..50 {
                sender.send(&job).await.unwrap();
                sleep(20 * SECOND).await;
            }
        };
        tokio::select! { () = send => {}, () = supervise => {} }
        sender.seal().await.unwrap();
        let last = open(&wrong).await.unwrap();
        while last.next().await.is_err() {}
        open(&right).await.unwrap().run(4, |_| take(SECOND)).await.unwrap();
        assert_eq!(done_and_dead(&node).await, (50, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn jobs_of_a_new_variant_wait_for_the_upgrade_but_not_for_ever() {
    #[derive(serde::Serialize, serde::Deserialize)]
    enum Old {
        Mail,
    }
    #[derive(serde::Serialize, serde::Deserialize)]
    enum New {
        Mail,
        Text,
    }
    for (upgraded_after, expected) in [(10, (40, 0)), (590, (40, 0)), (700, (20, 20))] {
        let node = node_with(0).await;
        let sender = node.sender("jobs").typed::<New>().open().await.unwrap();
        sender.append((0..20).flat_map(|_| [New::Text, New::Mail])).await.unwrap();
        let old = node.worker("jobs").typed::<Old>().wait_for_upgrade(600 * SECOND).open().await.unwrap();
        let (stopper, running) = (old.stopper(), tokio::spawn(old.run(4, |_| take(SECOND))));
        sleep(upgraded_after * SECOND).await;
        stopper.stop();
        running.await.unwrap().unwrap();
        assert_eq!(done_and_dead(&node).await.0, 20);
        let new = node.worker("jobs").typed::<New>().follow(false).open().await.unwrap();
        new.run(4, |_| take(SECOND)).await.unwrap();
        assert_eq!(done_and_dead(&node).await, expected);
    }
}

/// NC-WRK-140, NC-WRK-141
#[tokio::test(start_paused = true)]
async fn later_inside_run_uses_no_attempt_and_does_not_lengthen_the_retry_delay() {
    let node = node_with(1).await;
    let worker = node.worker("jobs").follow(false).open().await.unwrap();
    let (began, (seen, all)) = (Instant::now(), std::sync::mpsc::channel());
    let ran = worker.run(1, move |job| {
        seen.send((job.attempt(), job.failures())).unwrap();
        async move {
            if job.attempt() > 4 {
                return Err("down");
            }
            job.later(60 * SECOND).await.unwrap();
            Ok("ignored")
        }
    });
    ran.await.unwrap();
    let expected = [(1, 0), (2, 0), (3, 0), (4, 0), (5, 0), (6, 1), (7, 2), (8, 3), (9, 4)];
    assert_eq!(all.try_iter().collect::<Vec<_>>(), expected);
    assert!((247..255).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    assert_eq!(done_and_dead(&node).await, (0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_job_that_has_waited_for_an_upgrade_or_was_put_off_by_a_typed_run_has_all_its_attempts() {
    let node = node_with(0).await;
    node.sender("jobs").typed::<u8>().open().await.unwrap().send(&7).await.unwrap();
    let old = node.worker("jobs").typed::<bool>().wait_for_upgrade(600 * SECOND).open().await.unwrap();
    let (stopper, running) = (old.stopper(), tokio::spawn(old.run(1, |_| take(SECOND))));
    sleep(100 * SECOND).await;
    stopper.stop();
    running.await.unwrap().unwrap();
    let new = node.worker("jobs").typed::<u8>().attempts(2).follow(false).open().await.unwrap();
    let ran = new.run(1, |job| async move {
        if job.attempt() < 20 {
            job.later(SECOND).await.unwrap();
        }
        if job.failures() == 0 { Err("once") } else { Ok(job.attempt()) }
    });
    ran.await.unwrap();
    assert_eq!(done_and_dead(&node).await, (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_busy_worker_does_not_lag_by_the_jobs_that_others_have_done() {
    let node = node_with(1).await;
    let busy = node.worker("jobs").open().await.unwrap();
    let _long = busy.next().await.unwrap().unwrap();
    node.sender("jobs").open().await.unwrap().append(["job"; 10]).await.unwrap();
    let other = node.worker("jobs").open().await.unwrap();
    for _ in 0..10 {
        other.next().await.unwrap().unwrap().done().await.unwrap();
    }
    let readers = node.readers("").await.unwrap().readers;
    assert_eq!(readers.iter().filter_map(|reader| reader.lag()).collect::<Vec<_>>(), [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn the_reason_of_a_panic_has_its_message() {
    let node = node_with(2).await;
    let worker = node.worker("jobs").attempts(1).follow(false).open().await.unwrap();
    let ran = worker.run(1, |job| async move {
        assert!(job.offset.0 > 0, "literal");
        assert!(job.offset.0 > 1, "job {}", job.offset);
        take(SECOND).await
    });
    ran.await.unwrap();
    let mut dead = node.receiver("jobs.dead").from(Start::Earliest).open().await.unwrap();
    for message in ["literal", "job 1"] {
        let reason = format!("the worker has panicked: {message}");
        assert_eq!(dead.recv().await.unwrap().unwrap().headers().get("reason"), Some(reason.as_bytes()));
    }
}

/// A node without channels, whose worker reaches the jobs of `hub`.
async fn remote_worker(hub: &Node, by_key: bool) -> (Node, netchan::Worker) {
    let (node, (near, far)) = (Node::builder().start().await.unwrap(), duplex(4096));
    tokio::spawn(hub.serve_stream(far, Side::Listener));
    let worker = node.worker("jobs").attempts(1).over(near, Side::Dialler);
    (node, if by_key { worker.by_key() } else { worker }.open().await.unwrap())
}

// NC-WRK-092
#[tokio::test(start_paused = true)]
async fn a_job_that_a_stop_interrupts_loses_no_attempt() {
    for by_key in [false, true] {
        let hub = node_with(1).await;
        for stop in ["the job outlasts it", "the job gives up", "the job fails", "the run is dropped"] {
            let (node, worker) = remote_worker(&hub, by_key).await;
            let (began, mut attempts) = tokio::sync::mpsc::unbounded_channel();
            let running = tokio::spawn(worker.run(1, move |job| {
                began.send(job.attempt()).unwrap();
                async move {
                    match stop {
                        "the job gives up" => Err(job.lost().await.to_string()),
                        "the job fails" => take(SECOND).await.and(Err("its child was killed".into())),
                        _ => take(3600 * SECOND).await,
                    }
                }
            }));
            assert_eq!(attempts.recv().await, Some(1), "before {stop}");
            if stop == "the run is dropped" {
                running.abort();
            }
            node.shutdown(10 * SECOND).await.unwrap();
        }
        let (_node, worker) = remote_worker(&hub, by_key).await;
        let job = worker.next().await.unwrap().unwrap();
        assert_eq!(job.attempt(), 1);
        drop(job);
        worker.drain().await.unwrap();
        sleep(SECOND).await;
        assert_eq!(done_and_dead(&hub).await, (0, 1), "without a stop, a dropped job has failed");
    }
}
