//! The depth of a queue, and an operator's changes beside its workers.

use std::time::Duration;

use netchan_tokio::{
    Before, Error, ErrorKind, NewRecord, Node, Offset, Retention, Settings, Start, Timestamp,
};

const DAY: Duration = Duration::from_secs(86_400);

/// The open, waiting and delayed jobs of the one group.
async fn depth(node: &Node) -> Result<[u64; 3], Error> {
    let [queue] = &node.queues("jobs").await?[..] else { panic!("there is not exactly one group") };
    Ok([queue.open, queue.waiting, queue.delayed])
}

/// NC-WRK-099
#[tokio::test]
async fn a_queue_has_its_depth_before_and_after_a_worker_and_delayed_jobs_do_not_age_it() -> Result<(), Error>
{
    let node = Node::builder().in_memory().start().await?;
    let jobs = node.sender("jobs").retention(Retention::queue()).open().await?;
    jobs.append([NewRecord::new("reminder").delay(DAY)]).await?;
    assert_eq!((depth(&node).await?, node.queues("").await?[0].oldest), ([0, 0, 1], Timestamp::MIN));
    jobs.append(["one"]).await?;
    assert_eq!(depth(&node).await?, [0, 1, 1]);

    let worker = node.worker("jobs").open().await?;
    let one = worker.next().await?.unwrap();
    assert_eq!(depth(&node).await?, [1, 0, 1]);
    let sent = one.timestamp;
    one.done().await?;
    worker.drain().await?;
    assert_eq!((depth(&node).await?, node.queues("").await?[0].oldest), ([0, 0, 1], Timestamp::MIN));
    jobs.append(["two"]).await?;
    assert!(node.queues("").await?[0].oldest > sent);

    node.truncate("jobs", Before::Offset(node.info("jobs").await?.next)).await?;
    assert_eq!(depth(&node).await?, [0, 0, 0]);
    Ok(())
}

/// NC-WRK-099
#[tokio::test]
async fn a_job_that_a_worker_has_put_off_is_delayed_until_its_time() -> Result<(), Error> {
    let node = Node::builder().in_memory().start().await?;
    node.sender("jobs").open().await?.append(["tomorrow", "soon"]).await?;
    let worker = node.worker("jobs").open().await?;
    worker.next().await?.unwrap().later(DAY).await?;
    let soon = worker.next().await?.unwrap();
    assert_eq!((depth(&node).await?, node.queues("").await?[0].oldest), ([1, 0, 1], soon.timestamp));
    soon.later(Duration::from_secs(1)).await?;
    worker.drain().await?;
    // An autoscaler has to see it come due without a worker.
    let due = async { while depth(&node).await.unwrap() != [0, 1, 1] {} };
    tokio::time::timeout(Duration::from_secs(120), due).await.unwrap();
    Ok(())
}

/// NC-WRK-099
#[tokio::test]
async fn each_queue_is_listed_once_over_many_pages_and_no_other_channel_without_a_group() -> Result<(), Error>
{
    let node = Node::builder().in_memory().start().await?;
    let names: Vec<_> = (100..200).map(|number| format!("q{number}")).collect();
    for (index, name) in names.iter().enumerate() {
        node.create(name, Settings::default().retention(Retention::queue())).await?;
        node.create(format!("{name}-plain"), Settings::default()).await?;
        if index % 3 == 0 || index < 60 {
            assert!(node.worker(name).group("own").follow(false).open().await?.next().await?.is_none());
        }
    }
    assert_eq!(
        Vec::from_iter(node.queues("").await?.iter().map(|queue| queue.key.channel.to_string())),
        names
    );
    Ok(())
}

/// NC-WRK-028
#[tokio::test]
async fn a_worker_does_not_wait_for_a_delayed_job_that_is_truncated() -> Result<(), Error> {
    let node = Node::builder().in_memory().start().await?;
    node.sender("jobs")
        .open()
        .await?
        .append([NewRecord::new("reminder").delay(DAY), NewRecord::new("now")])
        .await?;
    let worker = node.worker("jobs").follow(false).open().await?;
    worker.next().await?.unwrap().done().await?;
    node.truncate("jobs", Before::Offset(node.info("jobs").await?.next)).await?;
    assert!(matches!(worker.next().await.unwrap_err().kind(), ErrorKind::Gap { .. }));
    assert!(worker.next().await?.is_none());
    Ok(())
}

/// NC-WRK-028
#[tokio::test]
async fn a_job_that_is_truncated_while_it_runs_does_not_come_again() -> Result<(), Error> {
    let node = Node::builder().in_memory().start().await?;
    let jobs = node.sender("jobs").open().await?;
    jobs.append(["purged", "kept", "kept too"]).await?;
    let worker = node.worker("jobs").follow(false).open().await?;
    let purged = worker.next().await?.unwrap();
    node.truncate("jobs", Before::Offset(Offset(1))).await?;
    let mut purged = Some(purged);
    loop {
        match worker.next().await {
            Ok(Some(job)) => {
                assert_ne!(job.payload, "purged");
                job.done().await?;
                if let Some(purged) = purged.take() {
                    purged.later(Duration::ZERO).await?;
                }
            }
            Ok(None) => return Ok(()),
            Err(error) => assert!(matches!(error.kind(), ErrorKind::Gap { .. }), "{error}"),
        }
    }
}

/// NC-WRK-040
#[tokio::test]
async fn results_of_text_do_not_claim_to_be_json() -> Result<(), Error> {
    let node = Node::builder().in_memory().start().await?;
    node.sender("jobs").json::<u64>().open().await?.append([1, 2]).await?;
    let worker = node.worker("jobs").open().await?;
    for (result, content) in [("sent", None), ("7", Some("json".to_owned()))] {
        worker.next().await?.unwrap().done_with(result).await?;
        assert_eq!(node.settings("jobs.results").await?.content.map(|it| it.to_string()), content);
        node.delete("jobs.results").await?;
    }
    Ok(())
}

/// NC-WRK-137, NC-WRK-138, NC-WRK-019
#[tokio::test]
async fn jobs_that_a_worker_has_fetched_do_not_begin_after_an_operator_has_ended_them() -> Result<(), Error> {
    for act in ["truncate", "delete", "move"] {
        let node = Node::builder().in_memory().start().await?;
        node.sender("jobs/a").open().await?.append(["ended"; 100]).await?;
        let others = node.sender("jobs/b").open().await?;
        // By key, a worker of many logs keeps the jobs that wait for as long as it is busy.
        let worker = node.worker("jobs/*").by_key().open().await?;
        let (first, second) = (worker.next(), worker.next());
        let (first, second) = tokio::try_join!(first, second)?;
        let (running, done) = (first.unwrap(), second.unwrap());
        done.done().await?;
        while node.queues("jobs/a").await?[0].open < 2 {}

        match act {
            "truncate" => drop(node.truncate("jobs/a", Before::Offset(Offset(100))).await?),
            "delete" => node.delete("jobs/a").await?,
            _ => drop(node.set_cursor("jobs/a", "workers", Start::Latest, false).await?),
        }
        if act == "truncate" {
            while !running.is_truncated() {
                tokio::task::yield_now().await;
            }
            running.done().await?;
        } else {
            running.lost().await;
        }
        others.append(["marker"]).await?;
        loop {
            match worker.next().await {
                Ok(job) => break assert_eq!(job.unwrap().payload, "marker", "{act}"),
                Err(error) => assert!(matches!(error.kind(), ErrorKind::Gap { .. }), "{error}"),
            }
        }
    }
    Ok(())
}

/// NC-WRK-136
#[tokio::test]
async fn a_dead_job_keeps_its_own_headers_however_long_they_are() -> Result<(), Error> {
    let node = Node::builder().in_memory().start().await?;
    let jobs = node.sender("jobs").open().await?;
    let worker = node.worker("jobs").open().await?;
    for (room, labels) in [(40, &["job", "attempts", "reason"][..]), (20, &["job"]), (0, &[])] {
        let context = vec![b'x'; (64 << 10) - "context".len() - 6 - room];
        jobs.append([NewRecord::new("job").header("context", context.clone())]).await?;
        let job = worker.next().await?.unwrap();
        let offset = job.offset;
        job.give_up("a long reason").await?;
        let mut dead = node.receiver("jobs.dead").from(Start::Offset(offset)).open().await?;
        let dead = dead.recv().await?.unwrap();
        assert_eq!(dead.headers().get("context"), Some(&context[..]));
        let names = dead.headers().map(|(name, _)| name).take_while(|name| *name != "context");
        assert_eq!(names.collect::<Vec<_>>(), labels);
    }
    Ok(())
}
