//! Typed values: types that change, and workers that cannot decode their jobs.

use std::sync::mpsc;
use std::time::Duration;

use netchan_std::{EncryptionKey, Error, ErrorKind, Node, Record, Start};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::handle::{key, refusal};

fn node() -> (Node, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    (Node::builder().data_dir(dir.path()).start().unwrap(), dir)
}

/// Fills the sealed channel `jobs`. Those that `is_bad` selects have another key.
fn send_jobs(node: &Node, count: u32, is_bad: impl Fn(u32) -> bool) {
    let [good, bad] =
        [key(), other_key()].map(|key| node.sender("jobs").json::<u32>().encrypt(&key).open().unwrap());
    for job in 0..count {
        if is_bad(job) { &bad } else { &good }.send(&job).unwrap();
    }
    good.seal().unwrap();
}

fn other_key() -> EncryptionKey {
    EncryptionKey::new([8; 32])
}

/// Returns the number of jobs that were done, and whether the worker has stopped because it cannot decode.
fn work(node: &Node, key: &EncryptionKey) -> (usize, bool) {
    let (done, jobs) = mpsc::channel();
    let worker = node.worker("jobs").json::<u32>().encrypt(key).open().unwrap();
    let ended = worker.run(1, move |job| done.send(job.value));
    let ended = ended.inspect_err(|error| {
        assert!(matches!(error.kind(), ErrorKind::Decode { .. }) && !error.is_retryable(), "{error}")
    });
    (jobs.try_iter().count(), ended.is_err())
}

fn dead(node: &Node) -> Vec<Record> {
    let all = node.receiver_of("*").from(Start::Earliest).follow(false).open().unwrap().map(Result::unwrap);
    all.filter(|received| received.channel.as_str() == "jobs.dead").map(|received| received.record).collect()
}

#[test]
fn a_worker_with_the_wrong_key_stops_and_leaves_all_jobs() {
    for count in [1, 2, 3, 100] {
        let (node, _dir) = node();
        send_jobs(&node, count, |_| false);
        for _restart in 0..3 {
            assert_eq!(work(&node, &other_key()), (0, true));
        }
        assert_eq!((work(&node, &key()), dead(&node).len()), ((count as usize, false), 0));
    }
}

#[test]
fn a_worker_stops_when_the_senders_change_their_key() {
    let (node, _dir) = node();
    send_jobs(&node, 15, |job| job >= 5);
    assert_eq!((work(&node, &key()), dead(&node).len()), ((5, true), 0));
}

#[test]
fn a_few_bad_jobs_are_moved_to_dead() {
    let check = |count: u32, bad: usize, is_bad: fn(u32) -> bool| {
        let (node, _dir) = node();
        send_jobs(&node, count, is_bad);
        assert_eq!((work(&node, &key()), dead(&node).len()), ((count as usize - bad, false), bad));
    };
    check(2, 1, |job| job < 1);
    check(3, 2, |job| job < 2);
    check(14, 9, |job| job >= 5);
    check(100, 25, |job| job % 4 == 0);
}

#[test]
fn the_reason_of_a_dead_job_quotes_no_encrypted_value() -> Result<(), Error> {
    let (node, _dir) = node();
    let jobs = node.sender("jobs").json::<String>().encrypt(&key()).open()?;
    jobs.send(&"secret".into())?;
    jobs.seal()?;
    assert_eq!(work(&node, &key()), (0, false));
    let headers = String::from_utf8_lossy(dead(&node)[0].as_ref().headers).into_owned();
    assert!(headers.contains("expected type") && !headers.contains("secret"), "{headers}");
    Ok(())
}

#[test]
fn a_typed_job_can_be_put_off() -> Result<(), Error> {
    let (node, _dir) = node();
    send_jobs(&node, 1, |_| false);
    let worker = node.worker("jobs").json::<u32>().encrypt(&key()).open()?;
    worker.next()?.unwrap().later(Duration::from_millis(1))?;
    assert_eq!(worker.into_inner().next()?.unwrap().attempt(), 2);
    Ok(())
}

#[test]
fn only_handles_that_encrypt_refuse_bytes_on_plain_threads() -> Result<(), Error> {
    let (node, _dir) = node();
    let secret = node.sender("secret").partitions(2).json::<u32>().encrypt(&key()).open()?;
    assert_eq!(refusal(secret.try_send("1")), ErrorKind::Content);
    assert_eq!(refusal(secret.send_to_partition(0, "1")), ErrorKind::Content);
    assert_eq!(refusal((*secret).send_batch(["1"])), ErrorKind::Content);
    assert_eq!(refusal((*secret.typed_partition(0)?).send("1")), ErrorKind::Content);
    secret.send_batch(&[1, 2])?;
    assert!(!secret.is_closed() && secret.shortage().is_none());
    secret.clone().into_inner().send_batch(["by", "choice"])?;
    assert_eq!(secret.seal()?.iter().map(|end| end.0).collect::<Vec<_>>(), [2, 2]);
    assert!(secret.is_closed());
    node.sender("open").partitions(2).json::<u32>().open()?.try_send("1").map(drop)
}

#[test]
fn json_values_stay_readable_when_their_type_grows() -> Result<(), Error> {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Before {
        Paid { cents: u32, rate: f64 },
    }
    #[derive(Serialize, Deserialize, Debug, PartialEq)]
    #[serde(tag = "type")]
    enum After {
        Cancelled,
        Paid { cents: i64, rate: f64, waiter: Option<String> },
    }
    let ((node, _dir), mut rng) = (node(), fastrand::Rng::with_seed(1));
    let rates: Vec<f64> = (0..100).map(|_| rng.f64()).collect();
    let sender = node.sender("events").json::<Before>().open()?;
    sender.append(rates.iter().map(|&rate| Before::Paid { cents: 321, rate })).wait()?;
    let values = node
        .receiver("events")
        .from(Start::Earliest)
        .follow(false)
        .filter("json.cents == 321")
        .json::<After>()
        .open()?;
    assert_eq!(values.position().unwrap().offset.0, 0);
    assert!(values.map(|it| it.unwrap().value).eq(rates.iter().map(|&rate| After::Paid {
        cents: 321,
        rate,
        waiter: None
    })));
    Ok(())
}
