//! Workers over HTTP. Most tests have paused time, so that leases cost nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use netchan::{NewRecord, Retention, Settings, Start, WhenFull};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::{BYTES, SECOND, Site, TIMEOUT, soon, wait_until};

impl Site {
    /// The jobs of one take. `path` is a channel and its parameters.
    pub(crate) async fn take(&self, path: &str) -> Vec<Value> {
        let mut reply = self.call(&format!("POST /v1/jobs/{path}"), &[], "").await.is(200).json().await;
        serde_json::from_value(reply["jobs"].take()).unwrap()
    }

    /// Takes until it has this many jobs.
    async fn take_exactly<const N: usize>(&self, path: &str) -> [Value; N] {
        let mut jobs = Vec::new();
        wait_until(async || {
            jobs.extend(self.take(&format!("{path}&max={}", N - jobs.len())).await);
            jobs.len() == N
        })
        .await;
        jobs.try_into().unwrap()
    }

    /// The status of each answer.
    async fn answers(&self, channel: &str, answers: Vec<Value>) -> Vec<String> {
        let body = json!({"answers": answers}).to_string();
        let reply = self.call(&format!("POST /v1/answers/{channel}"), &[], &body).await.is(200).json().await;
        let statuses = reply["answers"].as_array().unwrap().iter();
        statuses.map(|it| it["status"].as_str().unwrap().to_owned()).collect()
    }

    async fn say(&self, job: &Value, action: &str, more: Value) -> String {
        self.answers("a", vec![answer(job, action, more)]).await.remove(0)
    }

    async fn done(&self, job: &Value) -> String {
        self.say(job, "done", json!({})).await
    }

    /// Done and dead jobs of the first group.
    async fn finished(&self) -> u64 {
        self.node.cursors("a").await.unwrap()[0].position.only().unwrap().offset.0
    }

    async fn records(&self, channel: &str) -> Vec<netchan::Record> {
        let receiver = self.node.receiver(channel).from(Start::Earliest).follow(false).wait(false);
        let (mut receiver, mut records) = (receiver.open().await.unwrap(), Vec::new());
        while let Some(record) = receiver.recv().await.unwrap() {
            records.push(record);
        }
        records
    }
}

fn answer(job: &Value, action: &str, mut more: Value) -> Value {
    (more["receipt"], more["action"]) = (job["receipt"].clone(), action.into());
    more
}

/// Its payload and attempt.
fn seen(job: &Value) -> (&str, u64) {
    (job["payload"].as_str().unwrap(), job["attempt"].as_u64().unwrap())
}

async fn with_jobs(jobs: &[&str]) -> Site {
    let site = Site::in_memory().await;
    site.send("a", jobs).await;
    site
}

async fn send_keyed(site: &Site, jobs: impl IntoIterator<Item = (impl ToString, impl ToString)>) {
    let jobs = jobs.into_iter().map(|(key, text)| NewRecord::new(text.to_string()).key(key.to_string()));
    site.node.sender("a").open().await.unwrap().append(jobs).await.unwrap();
}

/// NC-HTP-050, NC-HTP-052
#[tokio::test(start_paused = true)]
async fn each_action_has_its_effect() {
    let site = with_jobs(&["plain", "result", "retry", "delay", "reject", "return"]).await;
    let jobs: [Value; 6] = site.take_exactly("a?wait=1").await;
    let actions = [
        ("done", json!({})),
        ("done", json!({"result": {"payload": {"sum": 3}, "key": "k", "headers": {"h": "v"}}})),
        ("retry", json!({"reason": "down"})),
        ("retry", json!({"delay": 10})),
        ("reject", json!({"reason": "no such user"})),
        ("return", json!({})),
    ];
    let answers = jobs.iter().zip(actions).map(|(job, (action, more))| answer(job, action, more)).collect();
    assert_eq!(site.answers("a", answers).await, ["ok"; 6]);
    let began = Instant::now();

    let [result] = &site.records("a.results").await[..] else { panic!() };
    assert_eq!((&*result.payload, &**result.key().unwrap()), (&br#"{"sum":3}"#[..], &b"k"[..]));
    assert_eq!((result.headers().get("job"), result.headers().get("h")), (Some(&b"1"[..]), Some(&b"v"[..])));
    let [dead] = &site.records("a.dead").await[..] else { panic!() };
    assert_eq!((&*dead.payload, dead.headers().get("reason")), (&b"reject"[..], Some(&b"no such user"[..])));

    site.node.seal("a").await.unwrap();
    for (expected, least, most) in
        [(("return", 1), 0, 400), (("retry", 2), 400, 1000), (("delay", 2), 9900, 11_000)]
    {
        let [job] = site.take_exactly("a?lease=5").await;
        assert_eq!(seen(&job), expected);
        assert!((least..most).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
        assert_eq!(site.done(&job).await, "ok");
    }
    let last = site.call("POST /v1/jobs/a", &[], "").await.is(200).json().await;
    assert_eq!(last, json!({"jobs": [], "gone": [], "finished": true}));
}

/// NC-HTP-050
#[tokio::test(start_paused = true)]
async fn a_take_waits_for_a_first_job_and_each_group_gets_all() {
    let site = with_jobs(&[]).await;
    for (path, seconds) in [("a", 20), ("a?wait=3", 3), ("a?wait=0", 1), ("a?wait=3600", 20)] {
        let began = Instant::now();
        assert!(site.take(path).await.is_empty());
        assert_eq!(began.elapsed().as_secs(), seconds, "{path}");
    }
    let began = Instant::now();
    let (first, second, ()) = tokio::join!(site.take("a?max=100"), site.take("a?group=other"), async {
        sleep(5 * SECOND).await;
        site.send("a", &["x"]).await;
    });
    assert_eq!((seen(&first[0]), seen(&second[0]), began.elapsed().as_secs()), (("x", 1), ("x", 1), 5));
    site.call("POST /v1/jobs/missing", &[], "").await.is(404);
}

/// NC-HTP-051
#[tokio::test(start_paused = true)]
async fn a_vanished_client_costs_its_lease_and_a_renewal_keeps_a_job() {
    let site = with_jobs(&["vanishes", "renews"]).await;
    let ([gone, kept], began) = (site.take_exactly("a?lease=10").await, Instant::now());
    assert_eq!(site.say(&kept, "renew", json!({"lease": 100})).await, "ok");
    site.send("a", &["other"]).await;
    let [other] = site.take_exactly("a?wait=1").await;
    assert_eq!((seen(&other), site.done(&other).await), (("other", 1), "ok".to_owned()));

    let [again] = site.take_exactly("a?lease=1000").await;
    assert_eq!((seen(&again), began.elapsed().as_secs()), (("vanishes", 2), 10));
    assert_eq!(site.done(&gone).await, "lost");
    for _ in 0..5 {
        sleep(80 * SECOND).await;
        assert_eq!(site.say(&kept, "renew", json!({})).await, "ok");
    }
    assert_eq!([site.done(&kept).await, site.done(&again).await], ["ok"; 2]);
    assert_eq!(site.finished().await, 3);
}

/// NC-HTP-053
#[tokio::test]
async fn no_stale_receipt_settles_a_job() {
    let site = Site::new().await;
    site.send("a", &["0", "1", "2"]).await;
    site.send("b", &["0"]).await;
    let ([first, second], [foreign]) =
        (site.take_exactly("a?wait=1").await, site.take_exactly("b?wait=1").await);
    assert_eq!(site.answers("a", vec![answer(&first, "done", json!({})); 2]).await, ["ok", "pending"]);
    assert_eq!(site.done(&first).await, "repeated");
    assert_eq!(site.say(&second, "return", json!({})).await, "ok");
    let [_, _] = site.take_exactly("a?lease=1000").await;
    assert_eq!(site.done(&second).await, "repeated");
    for receipt in [foreign["receipt"].clone(), "".into(), "4-0000000000000000".into()] {
        assert_eq!(site.done(&json!({"receipt": receipt})).await, "unknown");
    }
    assert_eq!(site.finished().await, 1);

    let site = site.restart().await;
    let [one, two] = site.take_exactly("a?lease=1000").await;
    assert_eq!([site.done(&first).await, site.done(&second).await], ["unknown"; 2]);
    assert_eq!(site.finished().await, 1);

    site.node.delete("a").await.unwrap();
    site.send("a", &["new 0", "new 1", "new 2"]).await;
    assert_eq!(site.done(&one).await, "lost");
    let new: [Value; 3] = site.take_exactly("a?lease=1000").await;
    assert_eq!(site.done(&two).await, "lost");
    assert_eq!(
        (new.each_ref().map(|job| seen(job).0), site.finished().await),
        (["new 0", "new 1", "new 2"], 0)
    );
}

/// NC-HTP-054
#[tokio::test(start_paused = true)]
async fn only_the_job_that_kills_its_clients_is_dead() {
    for attempts in [1, 3] {
        let site = with_jobs(&["good", "poison", "good too"]).await;
        site.node.seal("a").await.unwrap();
        let (path, mut done) = (format!("a?max=10&lease=2&attempts={attempts}"), 0);
        while site.node.groups("a").await.unwrap().first().is_none_or(|group| group.position.0 < 3) {
            let jobs = site.take(&path).await;
            if jobs.iter().all(|job| seen(job).0 != "poison") {
                done += join_all(jobs.iter().map(|job| site.done(job))).await.len();
            }
        }
        let [dead] = &site.records("a.dead").await[..] else { panic!() };
        assert_eq!((done, &*dead.payload), (2, &b"poison"[..]));
        assert_eq!(dead.headers().get("attempts"), Some(attempts.max(2).to_string().as_bytes()));
    }
}

/// NC-HTP-052
#[tokio::test(start_paused = true)]
async fn the_last_retry_makes_a_job_dead_also_with_a_delay() {
    let site = with_jobs(&["x"]).await;
    for _ in 0..2 {
        let [job] = site.take_exactly("a?attempts=2").await;
        assert_eq!(site.say(&job, "retry", json!({"delay": 1, "reason": "down"})).await, "ok");
    }
    assert_eq!(site.records("a.dead").await[0].headers().get("reason"), Some(&b"down"[..]));
}

/// NC-HTP-052
#[tokio::test(start_paused = true)]
async fn later_uses_no_attempt_and_a_lease_that_ends_uses_one() {
    let site = with_jobs(&["x"]).await;
    let began = Instant::now();
    for attempt in 1..=4 {
        let [job] = site.take_exactly("a?attempts=2").await;
        assert_eq!((&job["attempt"], &job["failures"]), (&json!(attempt), &json!(0)));
        assert_eq!(site.say(&job, "later", json!({"delay": 10})).await, "ok");
    }
    let [_] = site.take_exactly("a?attempts=2&lease=1").await;
    assert_eq!(began.elapsed().as_secs(), 40);
    let [job] = site.take_exactly("a?attempts=2").await;
    assert_eq!((&job["attempt"], &job["failures"]), (&json!(6), &json!(1)));
    let body = json!({"answers": [answer(&job, "later", json!({}))]}).to_string();
    site.call("POST /v1/answers/a", &[], &body).await.is(400);
    assert_eq!(site.say(&job, "retry", json!({})).await, "ok");
    assert_eq!(site.records("a.dead").await[0].headers().get("attempts"), Some(&b"2"[..]));
}

/// NC-HTP-055
#[tokio::test(start_paused = true)]
async fn by_key_a_stop_uses_no_attempt_and_raises_the_fencing_token() {
    let mut site = Site::in_memory().await;
    send_keyed(&site, [("k", "x")]).await;
    let [_] = site.take_exactly("a?assign=by_key&lease=5").await;
    site.replace_service();
    let [again] = site.take_exactly("a?assign=by_key").await;
    assert_eq!((&again["attempt"], &again["failures"]), (&json!(2), &json!(0)));
}

/// NC-HTP-050
#[tokio::test(start_paused = true)]
async fn a_group_is_shared_with_native_workers_that_distribute_alike() {
    let site = Site::in_memory().await;
    send_keyed(&site, (0..200).map(|number| (number % 50, number))).await;
    let worker = site.node.worker("a").by_key().open().await.unwrap();
    let first = worker.next().await.unwrap().unwrap();
    site.call("POST /v1/jobs/a", &[], "").await.is(409).error("conflict").await;
    site.node.seal("a").await.unwrap();
    let native = async {
        let mut next = Some(first);
        let mut count = 0;
        while let Some(job) = next {
            sleep(SECOND / 10).await;
            job.done().await.unwrap();
            (next, count) = (worker.next().await.unwrap(), count + 1);
        }
        count
    };
    let over_http = async {
        let mut count = 0;
        while site.finished().await < 200 {
            for job in site.take("a?assign=by_key&max=10").await {
                assert_eq!(site.done(&job).await, "ok");
                count += 1;
            }
        }
        count
    };
    let (native, over_http) = soon(async { tokio::join!(native, over_http) }).await;
    assert!(native + over_http == 200 && native > 1 && over_http > 1, "{native} and {over_http}");
}

/// NC-HTP-055
#[tokio::test]
async fn a_stop_waits_for_answers_and_costs_the_other_jobs_no_attempt() {
    let site = Site::new().await;
    site.send("a", &["answered"]).await;
    let ([job], server) = (site.take_exactly("a?lease=1000").await, site.server().await);
    let waiting = async { site.call("POST /v1/jobs/a", &[], "").await.is(503) };
    tokio::join!(server.shutdown(TIMEOUT), async {
        waiting.await;
        assert_eq!(site.done(&job).await, "ok");
    });

    let site = site.restart().await;
    site.send("a", &["interrupted"]).await;
    let [_] = site.take_exactly("a?lease=1000").await;
    let site = site.restart().await;
    let [again] = site.take_exactly("a?lease=1000").await;
    assert_eq!(seen(&again), ("interrupted", 1));
}

/// NC-HTP-055
#[tokio::test(start_paused = true)]
async fn by_key_a_job_waits_for_the_rest_of_its_lease_after_a_stop() {
    let mut site = Site::in_memory().await;
    send_keyed(&site, [("k", "first"), ("k", "second")]).await;
    let [_] = site.take_exactly("a?assign=by_key").await;
    let began = Instant::now();
    assert!(site.take("a?assign=by_key&wait=10").await.is_empty());
    site.replace_service();
    let [again] = site.take_exactly("a?assign=by_key").await;
    assert_eq!(seen(&again).0, "first");
    assert!((30_990..32_000).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
}

/// NC-HTP-055, NC-WRK-130
#[cfg(unix)]
#[tokio::test]
async fn by_key_a_lease_and_its_renewal_survive_a_crash() {
    let survives = async |lease: u32, renewed: Option<u32>| {
        let site = Site::new().await;
        send_keyed(&site, [("k", "first"), ("k", "second")]).await;
        let [job] = site.take_exactly(&format!("a?assign=by_key&lease={lease}")).await;
        if let Some(lease) = renewed {
            assert_eq!(site.say(&job, "renew", json!({"lease": lease})).await, "ok");
        }
        let began = Instant::now();
        let [again] = site.as_after_crash().await.take_exactly("a?assign=by_key").await;
        assert_eq!(seen(&again), ("first", 2));
        assert!(began.elapsed() >= 9 * SECOND, "{:?}", began.elapsed());
    };
    tokio::join!(survives(8, None), survives(4, Some(8)));
}

/// NC-HTP-055
#[tokio::test(start_paused = true)]
async fn by_key_a_renewal_does_not_wait_for_results_that_cannot_be_stored() {
    for when_full in [WhenFull::Block, WhenFull::Fail] {
        let site = Site::in_memory().await;
        let retention = Retention { ceiling: Some(1 << 20), when_full, ..Retention::default() };
        site.node.sender("a.results").retention(retention).open().await.unwrap();
        site.call("POST a.results", &[BYTES], &"x".repeat(2 << 20)).await.is(204);
        send_keyed(&site, [("k", "answered"), ("l", "renewed")]).await;
        let [answered, renewed] = site.take_exactly("a?assign=by_key&lease=300").await;
        let done = site.say(&answered, "done", json!({"result": {"payload": "result"}}));
        assert!(timeout(20 * SECOND, done).await.is_err(), "the result waits");
        for lease in [300, 300, 200] {
            let renewal = site.say(&renewed, "renew", json!({"lease": lease}));
            assert_eq!(timeout(SECOND, renewal).await.as_deref(), Ok("ok"));
        }
        let longer = site.say(&renewed, "renew", json!({"lease": 600}));
        assert_ne!(timeout(SECOND, longer).await.as_deref(), Ok("ok"), "it is not stored yet");
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_of_the_node_does_not_tell_clients_that_the_jobs_are_finished() {
    let site = with_jobs(&[]).await;
    tokio::join!(async { site.call("POST /v1/jobs/a", &[], "").await.is(503) }, async {
        sleep(SECOND).await;
        site.node.shutdown(TIMEOUT).await.unwrap()
    });
}

/// NC-HTP-051, NC-HTP-054
#[tokio::test(start_paused = true)]
async fn by_key_the_next_job_waits_for_a_second_after_the_lease_also_of_a_last_attempt() {
    let site = Site::in_memory().await;
    send_keyed(&site, [("k", "dies"), ("k", "next")]).await;
    let ([_], began) = (site.take_exactly("a?assign=by_key&attempts=1&lease=2").await, Instant::now());
    let [next] = site.take_exactly("a?assign=by_key").await;
    assert_eq!((seen(&next), began.elapsed().as_secs()), (("next", 1), 3));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_seldom_asks_gets_the_jobs_of_partitions_by_key() {
    let site = Site::in_memory().await;
    site.node
        .create("a", Settings::default().partitions(Some(netchan::Partitions::new(2).unwrap())))
        .await
        .unwrap();
    site.send("a@1", &["x"]).await;
    assert_eq!(site.take("a?assign=by_key&wait=0").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn no_job_is_handed_out_while_the_channel_for_its_result_is_sealed() {
    let site = with_jobs(&["x"]).await;
    site.send("a.results", &[]).await;
    site.node.seal("a.results").await.unwrap();
    let error = site.call("POST /v1/jobs/a", &[], "").await.is(409).error("conflict").await;
    assert!(error["message"].as_str().unwrap().starts_with("a.results is sealed"));
    site.node.delete("a.results").await.unwrap();
    let [job] = site.take_exactly("a?wait=5").await;
    assert_eq!(seen(&job), ("x", 1));
}

/// NC-WRK-019, NC-WRK-137, NC-WRK-138
#[tokio::test(start_paused = true)]
async fn jobs_that_were_fetched_for_a_take_are_not_handed_out_after_an_operator_has_ended_them() {
    for act in ["truncate", "delete", "move"] {
        let site = with_jobs(&["runs alone", "ended"]).await;
        let [job] = site.take_exactly("a?attempts=2").await;
        site.say(&job, "retry", json!({"delay": 0})).await;
        // A last attempt comes alone, so the other job of this take stays with the service.
        assert_eq!(site.take("a?attempts=2&max=2").await.len(), 1);
        match act {
            "truncate" => {
                let before = netchan::channels::Before::Offset(netchan::Offset(2));
                site.node.truncate("a", before).await.unwrap();
            }
            "delete" => site.node.delete("a").await.unwrap(),
            _ => drop(site.node.set_cursor("a", "workers", Start::Latest, false).await.unwrap()),
        }
        site.send("a", &["new"]).await;
        sleep(SECOND / 10).await;
        let [job] = site.take_exactly("a?attempts=2").await;
        assert_eq!(seen(&job).0, "new", "{act}");
    }
}

/// NC-HTP-057
#[tokio::test(start_paused = true)]
async fn jobs_that_were_deleted_are_reported_once() {
    let site = with_jobs(&["0", "1"]).await;
    site.node.set_cursor("a", "workers", Start::Earliest, true).await.unwrap();
    site.send("a", &["2"]).await;
    site.node.truncate("a", netchan::channels::Before::Offset(netchan::Offset(2))).await.unwrap();
    let mut gone = Vec::new();
    for _ in 0..3 {
        let reply = site.call("POST /v1/jobs/a?lease=1000", &[], "").await.is(200).json().await;
        gone.extend(reply["gone"].as_array().unwrap().iter().map(|it| json!([it["from"], it["to"]])));
    }
    assert_eq!(gone, [json!([0, 2])]);
}

#[tokio::test(start_paused = true)]
async fn the_jobs_of_all_partitions_come_under_the_name_of_their_channel() {
    let site = Site::in_memory().await;
    site.node
        .create("a", Settings::default().partitions(Some(netchan::Partitions::new(3).unwrap())))
        .await
        .unwrap();
    join_all(["a@0", "a@1", "a@2"].map(async |name| site.send(name, &["x"]).await)).await;
    let jobs: [Value; 3] = site.take_exactly("a?wait=5").await;
    let names: BTreeSet<_> = jobs.iter().map(|job| job["channel"].as_str().unwrap()).collect();
    assert_eq!(names, ["a@0", "a@1", "a@2"].into());
    assert_eq!(join_all(jobs.iter().map(|job| site.done(job))).await, ["ok"; 3]);
}

/// NC-HTP-056
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_response_ends_at_eight_mebibytes_and_a_full_table_refuses_takes() {
    let (site, large) = (with_jobs(&[]).await, bytes::Bytes::from(vec![b'x'; 8 << 20]));
    let sender = site.node.sender("a").open().await.unwrap();
    for _ in 0..17 {
        sender.send(large.clone()).await.unwrap();
    }
    for _ in 0..16 {
        let body = site.call("POST /v1/jobs/a?max=2&lease=100", &[], "").await.is(200).body().await.unwrap();
        assert_eq!(body.len() >> 20, 8);
    }
    site.call("POST /v1/jobs/a", &[], "").await.is(429).error("busy").await;
    sleep(101 * SECOND).await;
    site.call("POST /v1/jobs/a", &[], "").await.is(200);
}

/// NC-HTP-056
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn clients_have_at_most_4096_jobs_of_a_group_and_use_at_most_1024_groups() {
    let site = with_jobs(&["x"; 4100]).await;
    let mut count = 0;
    while let taken @ 1.. = site.take("a?max=1000&lease=1000").await.len() {
        count += taken;
    }
    assert_eq!(count, 4096);

    site.send("b", &[]).await;
    let take = async |group| site.call(&format!("POST /v1/jobs/b?group=g{group}"), &[], "").await.status();
    let statuses = join_all((0..1024).map(take)).await;
    assert_eq!(statuses.iter().filter(|status| **status != 200).collect::<Vec<_>>(), [&429]);
    sleep(10 * SECOND).await;
    assert_eq!(site.node.groups("b").await.unwrap().iter().map(|group| group.workers).max(), Some(0));
}

/// NC-HTP-042
#[tokio::test(start_paused = true)]
async fn a_wrong_field_is_named_and_its_request_has_no_effect() {
    let site = with_jobs(&["x"]).await;
    for query in [
        "maks=1",
        "max=0",
        "max=1001",
        "max=1&max=1",
        "lease=0.5",
        "lease=43201",
        "wait=NaN",
        "assign=key",
        "group=",
    ] {
        let error =
            site.call(&format!("POST /v1/jobs/a?{query}"), &[], "").await.is(400).error("invalid").await;
        assert_eq!(error["field"], query.split('=').next().unwrap());
    }
    site.call("POST /v1/jobs/a", &[], r#"{"max": 5}"#).await.is(400);
    site.get("/v1/jobs/a").await.is(405);
    let [job] = site.take_exactly("a?wait=1").await;
    let done = answer(&job, "done", json!({}));
    for (action, more, field) in [
        ("finish", json!({}), "action"),
        ("done", json!({"reslt": 1}), "reslt"),
        ("done", json!({"delay": 1}), "delay"),
        ("retry", json!({"delay": "1"}), "delay"),
        ("retry", json!({"delay": -1}), "delay"),
        ("renew", json!({"lease": 1e300}), "lease"),
    ] {
        let body = json!({"answers": [answer(&job, action, more)]}).to_string();
        let error = site.call("POST /v1/answers/a", &[], &body).await.is(400).error("invalid").await;
        assert_eq!(error["field"], format!("answers[0].{field}"));
    }
    site.call("POST /v1/answers/a", &[], &json!({"answers": vec![&done; 1001]}).to_string()).await.is(400);
    assert_eq!(site.done(&job).await, "ok");
}

/// NC-HTP-058
#[tokio::test(start_paused = true)]
async fn a_bad_answer_costs_only_its_own_job() {
    let site = with_jobs(&["good", "misspelt", "NaN", "long key", "half"]).await;
    let jobs: [Value; 5] = site.take_exactly("a?attempts=1").await;
    let actions = [
        ("done", json!({})),
        ("done", json!({"reslt": 1})),
        ("done", json!({"result": {"payload": null}})),
        ("done", json!({"result": {"payload": 1, "key": "k".repeat(70_000)}})),
        ("reject", json!({"reason": "HALF"})),
    ];
    let answers: Vec<_> =
        jobs.iter().zip(actions).map(|(job, (action, more))| answer(job, action, more)).collect();
    let body = json!({"answers": answers}).to_string().replace("HALF", r"half of \ud83d");
    let reply = site.call("POST /v1/answers/a", &[], &body).await.is(200).json().await;
    let statuses: Vec<_> = reply["answers"].as_array().unwrap().iter().map(|it| &it["status"]).collect();
    assert_eq!(statuses, ["ok", "invalid", "invalid", "invalid", "ok"]);
    assert!(reply["answers"][1]["message"].as_str().unwrap().starts_with("answers[1].reslt"), "{reply}");
    let dead = site.records("a.dead").await;
    let reasons = dead.iter().map(|it| str::from_utf8(it.headers().get("reason").unwrap()).unwrap());
    assert_eq!(Vec::from_iter(reasons.map(|reason| &reason[..7])), ["the res", "the res", "half of"]);
    assert_eq!(site.done(&jobs[1]).await, "ok");
}

/// NC-HTP-058
#[tokio::test(start_paused = true)]
async fn a_text_becomes_a_string_among_the_results_of_a_json_queue() {
    let site = Site::in_memory().await;
    site.node.create("a", Settings::default()).await.unwrap();
    // The channel gets its type after the first take.
    assert_eq!(site.take("a?wait=0").await.len(), 0);
    site.call("PUT a", &["content-type: application/json"], "").await;
    site.call("POST /v1/records/a", &[], r#"[{"payload":1},{"payload":2}]"#).await.is(204);
    let jobs: [Value; 2] = site.take_exactly("a?wait=1").await;
    for (job, payload) in jobs.iter().zip([json!({"sum": 3}), json!("sent to \"ann\"")]) {
        assert_eq!(site.say(job, "done", json!({"result": {"payload": payload}})).await, "ok");
    }
    assert_eq!(site.get("a.results").await.is(200).json().await, json!([{"sum": 3}, "sent to \"ann\""]));
}

/// A proxy keeps the takes of clients that have given up.
///
/// NC-HTP-059
#[tokio::test(start_paused = true)]
async fn an_old_take_gives_way_to_a_newer_one_and_gets_no_last_attempt() {
    let site = Site::in_memory().await;
    site.node.create("a", Settings::default()).await.unwrap();
    let after = async |seconds, path| {
        sleep(seconds * SECOND).await;
        site.take(path).await.len()
    };
    let send = async |seconds| {
        sleep(seconds * SECOND).await;
        site.send("a", &["x"]).await;
    };
    let path = "a?lease=600";
    assert_eq!(tokio::join!(after(0, path), after(5, path), after(10, path), send(14)), (0, 0, 1, ()));
    let path = "a?attempts=1";
    assert_eq!(tokio::join!(after(0, path), send(5)), (0, ()));
    assert_eq!(seen(&site.take(path).await[0]), ("x", 1));
}

/// Passing them takes real time, so the clock runs.
#[tokio::test]
async fn a_take_that_does_not_wait_gets_a_job_behind_many_delayed_ones() {
    let site = Site::in_memory().await;
    let sender = site.node.sender("a").open().await.unwrap();
    for _ in 0..20 {
        sender.append(vec![NewRecord::new("reminder").delay(86_400 * SECOND); 5000]).await.unwrap();
    }
    sender.append(["due"]).await.unwrap();
    assert_eq!(seen(&site.take("a?wait=0").await[0]), ("due", 1));
}

/// NC-HTP-059
#[tokio::test(start_paused = true)]
async fn the_keys_of_other_jobs_do_not_wait_for_a_client_that_has_vanished() {
    let site = Site::in_memory().await;
    send_keyed(&site, [("first", "x")]).await;
    let [_kept] = site.take_exactly("a?assign=by_key&lease=900").await;
    let worker = site.node.worker("a").by_key().open().await.unwrap();
    send_keyed(&site, (0..40).map(|key| (key, "y"))).await;
    let began = Instant::now();
    for _ in 0..40 {
        worker.next().await.unwrap().unwrap().done().await.unwrap();
    }
    assert!(began.elapsed() < 60 * SECOND);
}

/// Clients vanish, answer late and repeat themselves, while the service is replaced under them.
///
/// NC-HTP-053, NC-HTP-055
#[tokio::test(start_paused = true)]
async fn by_key_no_job_is_settled_twice_or_out_of_order_whatever_clients_do() {
    let seeds = std::env::var("NETCHAN_SEEDS").map_or(5, |count| count.parse().unwrap());
    for seed in 0..seeds {
        let (mut site, mut random) = (Site::in_memory().await, fastrand::Rng::with_seed(seed));
        send_keyed(&site, (0..60).map(|number| (random.u8(..6), number))).await;
        let (mut held, mut done) = (Vec::<Value>::new(), BTreeSet::new());
        let mut newest = BTreeMap::<String, Value>::new();
        while done.len() < 60 {
            match random.u8(..20) {
                0 => site.replace_service(),
                1..=2 => sleep(Duration::from_millis(random.u64(..4000))).await,
                3..=8 => {
                    let path = format!("a?assign=by_key&attempts=0&wait=1&lease=3&max={}", random.u8(1..5));
                    for job in site.take(&path).await {
                        let offset = |job: &Value| job["offset"].as_u64().unwrap();
                        assert!(!done.contains(&offset(&job)), "seed {seed}: {job} was done");
                        let before = newest.insert(job["key"].to_string(), job.clone());
                        let before = before.as_ref().map(offset).filter(|before| *before != offset(&job));
                        assert!(
                            before.is_none_or(|it| it < offset(&job) && done.contains(&it)),
                            "seed {seed}"
                        );
                        held.push(job);
                    }
                }
                _ if held.is_empty() => {}
                _ => {
                    let job = &held[random.usize(held.len().saturating_sub(8)..held.len())];
                    let action = ["done", "done", "done", "retry", "return", "renew"][random.usize(..6)];
                    let more = if action == "retry" { json!({"delay": 1}) } else { json!({}) };
                    if site.say(job, action, more).await == "ok" {
                        assert_eq!(
                            newest[&job["key"].to_string()],
                            *job,
                            "seed {seed}: an old receipt counts"
                        );
                        assert!(
                            action != "done" || done.insert(job["offset"].as_u64().unwrap()),
                            "seed {seed}"
                        );
                    }
                }
            }
        }
        assert_eq!(site.finished().await, 60, "seed {seed}");
    }
}
