//! Writing whole records.

use netchan::{Keys, Settings};
use serde_json::{Value, json};

use crate::fixture::{BYTES, CLOSE, Site};

const POST: &str = "POST /v1/records/a";

/// The keys, headers and payloads of a channel.
async fn contents(site: &Site, channel: &str) -> Vec<Value> {
    let own = |line: &str| {
        let mut record: serde_json::Map<_, _> = serde_json::from_str(line).unwrap();
        record.retain(|name, _| ["key", "headers", "payload"].iter().any(|it| name.starts_with(it)));
        record.into()
    };
    site.read(&format!("{channel}?format=records")).await.lines().map(own).collect()
}

/// NC-HTP-040
#[tokio::test]
async fn records_are_written_as_they_are_read() {
    let site = Site::new().await;
    for channel in ["a", "copy"] {
        site.call(&format!("PUT {channel}"), &[BYTES], "").await.is(201);
    }
    let stored = [
        json!({"key": "k", "headers": [{"name": "h", "value": "1"}, {"name": "h", "value_base64": "/w=="}], "payload": "x"}),
        json!({"key_base64": "/w==", "payload_base64": "/v8="}),
        json!({"headers": [{"name": "job-delay", "value": "1500"}], "payload": r#"{"a":1}"#}),
    ];
    site.call(POST, &[], &json!(stored[..2]).to_string()).await.is(204);
    site.call(POST, &[], "\u{feff}{\r\n \"payload\": {\"a\":1}, \"delay\": 1.5\r\n}\r\n").await.is(204);
    assert_eq!(contents(&site, "a").await, stored);

    let lines = site.read("a?format=records").await;
    site.call("POST /v1/records/copy", &["content-type: application/x-ndjson", CLOSE], &lines).await.is(204);
    let mut copies = contents(&site, "copy").await;
    for copy in &mut copies {
        assert_eq!(copy["headers"].as_array_mut().unwrap().pop().unwrap()["name"], "event-time");
    }
    assert_eq!((&copies[0], &copies[2]), (&stored[0], &stored[2]));
    site.call("POST /v1/records/copy", &[], &lines).await.is(409).error("closed").await;
}

/// NC-HTP-040
#[tokio::test]
async fn a_producer_repeats_whole_records_safely_over_a_restart() {
    let (mut site, body) = (Site::new().await, r#"{"key":"k","payload":1} {"key":"k","payload":2}"#);
    site.call("PUT a", &[], "").await.is(201);
    let headers = ["producer-id: p", "producer-epoch: 0", "producer-seq: 0"];
    for status in [200, 204] {
        site.call(POST, &headers, body).await.is(status);
        site = site.restart().await;
    }
    assert_eq!(site.read("a?filter=key=='k'").await, "[1,2]");
}

/// NC-HTP-041, NC-HTP-042
#[tokio::test]
async fn one_wrong_record_is_named_and_refuses_all() {
    let site = Site::in_memory().await;
    site.node.create("a", Settings::default().keys(Keys::Latest)).await.unwrap();
    site.call("PUT a", &[], "").await.is(201);
    let good = json!({"key": "k", "payload": 1});
    for (record, word) in [
        (json!({"kee": "k", "payload": 1}), "kee"),
        (json!({"key": 5, "payload": 1}), "`key`"),
        (json!({"key": "k"}), "`payload`"),
        (json!({"key": "k", "payload": "no JSON"}), "`payload`"),
        (json!({"key": "k", "payload": 1, "headers": {"h": 1}}), "`headers`"),
        (json!({"key": "k", "payload": 1, "delay": -1}), "`delay`"),
        (json!({"key": "k", "payload": 1, "delay": 1, "headers": {"job-delay": "1"}}), "`delay`"),
        (json!({"key": "k".repeat(70_000), "payload": 1}), "key"),
        (json!(["x"]), "array"),
    ] {
        let error =
            site.call(POST, &[], &json!([good, record]).to_string()).await.is(400).error("invalid").await;
        assert!(error["field"] == "[1]" && error["message"].as_str().unwrap().contains(word), "{error}");
    }
    site.call(POST, &[], &json!([good, {"payload": 1}]).to_string()).await.is(409).error("needs_key").await;
    site.call("POST /v1/records/a?key=k", &[], &good.to_string()).await.is(400);
    site.call(POST, &[], "[]").await.is(400);
    site.call(POST, &[], &"1\n".repeat(65_537)).await.is(413);
    assert_eq!(site.read("a").await, "[]");

    let deletion = json!({"key": "k", "payload": "", "headers": {"netchan-deleted": ""}});
    site.call(POST, &[], &json!([good, deletion]).to_string()).await.is(204);
    site.get("/v1/key/a?key=k").await.is(404).error("no_key").await;
}

/// NC-PUB-061
#[tokio::test]
async fn a_partition_names_the_partition_of_a_foreign_key() {
    let (site, count) = (Site::in_memory().await, netchan::Partitions::new(2).unwrap());
    site.node.create("a", Settings::default().partitions(Some(count))).await.unwrap();
    let (right, body) = (count.of_key(b"ann"), json!({"key": "ann", "payload": "1"}).to_string());
    let text = site.call(&format!("{POST}@{}", 1 - right), &[], &body).await.is(409).text().await;
    assert!(text.contains(&format!("belongs to partition {right}")), "{text}");
    site.call(&format!("{POST}@{right}"), &[], &body).await.is(204);
}
