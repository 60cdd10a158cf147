//! Records are never skipped silently.

use std::fs;
use std::process::Command;

use netchan::{Before, Node, Offset};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::fixture::Site;
use crate::handover::start_owner;

/// Asserts that every kind of read at `offset` gets 410 with these fields. Returns the records after the problem.
async fn gone(site: &Site, offset: &str, fields: Value) -> String {
    let mut next = Value::Null;
    for query in ["", "format=lines", "live=long-poll", "live=sse", "filter=offset==99"] {
        let mut error = site.get(&format!("a?offset={offset}&{query}")).await.is(410).json().await;
        error.as_object_mut().unwrap().remove("message").unwrap();
        next = error.as_object_mut().unwrap().remove("next").unwrap();
        assert_eq!(error, fields, "{query}");
    }
    site.read(&format!("a?offset={}", next.as_str().unwrap())).await
}

/// NC-HTP-004
#[tokio::test]
async fn truncated_records_are_a_gap() {
    let site = Site::new().await;
    let offset = site.call("PUT a", &[], "0").await.offset();
    let site = site.restart().await;
    site.send("a", &["1", "2", "3"]).await;
    for (to, rest) in [(3, "[3]"), (4, "[]")] {
        site.node.truncate("a", Before::Offset(Offset(to))).await.unwrap();
        let gap = json!({"error": "gap", "from": 1, "to": to, "reason": "retention"});
        assert_eq!(gone(&site, &offset, gap).await, rest);
        assert_eq!(site.read("a").await, rest);
        let next = site.get("a?since=1h").await.is(410).offset();
        assert_eq!(site.read(&format!("a?offset={next}")).await, rest);
    }
}

/// NC-CUR-045
#[tokio::test]
async fn a_read_from_a_restored_cursor_is_a_rollback_until_the_next_commit() {
    read_from_a_restored_cursor(false).await;
}

/// NC-CUR-045
#[tokio::test(flavor = "multi_thread")]
async fn a_service_beside_the_holder_of_the_directory_tells_a_restored_cursor_too() {
    read_from_a_restored_cursor(true).await;
}

async fn read_from_a_restored_cursor(has_other_holder: bool) {
    const CURSOR: &str = "PUT /v1/cursor/a?name=c";
    let site = Site::new().await;
    let offset = site.call("PUT a", &[], "0").await.offset();
    site.call(CURSOR, &[], &json!({"offset": offset}).to_string()).await.is(204);
    site.send("a", &["1"]).await;
    let dir = site.stop().await;
    fs::write(dir.path().join("restored"), "").unwrap();

    let holder = has_other_holder.then(|| start_owner(dir.path()));
    let site = Site::start(Node::builder().shared(has_other_holder), dir).await;
    assert_eq!(site.node.gateway().is_none(), has_other_holder);
    let error = site.get("a?from_cursor=c").await.is(410).error("rollback").await;
    assert_eq!((&error["from"], &error["next"]), (&json!(1), &json!(offset)));
    let stored = site.get("/v1/cursor/a?name=c").await.json().await;
    let rollback = json!({"error": "rollback", "from": 1});
    assert_eq!(gone(&site, stored["offset"].as_str().unwrap(), rollback).await, "[1]");
    site.call(CURSOR, &[], &json!({"offset": offset}).to_string()).await.is(204);
    assert_eq!(site.read("a?from_cursor=c").await, "[1]");
    assert!(holder.is_none_or(|mut holder| holder.wait().unwrap().success()));
}

/// NC-HTP-004
#[tokio::test]
async fn a_read_ends_before_damaged_records() {
    let site = Site::new().await;
    site.call("PUT a", &[], "0").await.is(201);
    site.send("a", &["123456789"]).await;
    site.send("a", &["2"]).await;
    let dir = site.stop().await;
    let channel = fs::read_dir(dir.path().join("channels")).unwrap().next().unwrap().unwrap().path();
    let segment = channel.join(format!("{:020}.log", 0));
    let mut bytes = fs::read(&segment).unwrap();
    let at = memchr::memmem::find(&bytes, b"123456789").unwrap();
    bytes[at] ^= 1;
    fs::write(segment, bytes).unwrap();

    let site = Site::start(Node::builder(), dir).await;
    let before = site.get("a?offset=-1").await.is(200).has("stream-up-to-date", "");
    let gap = json!({"error": "gap", "from": 1, "to": 2, "reason": "damaged"});
    assert_eq!(gone(&site, &before.offset(), gap).await, "[2]");
    assert_eq!(before.text().await, "[0]");
    let mut events = site.get("a?live=sse&offset=-1").await;
    assert_eq!(events.next_is("data").await.data, "[0]");
    assert_eq!(events.next_is("error").await.json()["reason"], "damaged");
    events.next_is("").await;
    site.get("a?format=records").await.is(200).body().await.unwrap_err();
}

/// NC-HTP-004
#[tokio::test]
async fn an_older_copy_of_the_directory_is_a_rollback() {
    let site = Site::new().await;
    site.call("PUT a", &[], "0").await.is(201);
    let (dir, copy) = (site.stop().await, TempDir::new().unwrap());
    assert!(
        Command::new("cp").arg("-a").arg(dir.path().join(".")).arg(copy.path()).status().unwrap().success()
    );
    let site = Site::start(Node::builder(), dir).await;
    let offset = site.produce((0, 0), &[], "[1,2]").await.is(200).offset();
    site.stop().await;

    let site = Site::start(Node::builder(), copy).await;
    assert_eq!(gone(&site, &offset, json!({"error": "rollback", "from": 1})).await, "[]");
    site.produce((0, 1), &[], "3").await.is(409).error("sequence_gap").await;
    site.send("a", &["7", "8", "9"]).await;
    assert_eq!(gone(&site, &offset, json!({"error": "rollback", "from": 1})).await, "[7,8,9]");
}

/// NC-HTP-004
#[tokio::test]
async fn a_channel_that_was_created_again_is_another_log() {
    let site = Site::new().await;
    let offset = site.call("PUT a", &[], "0").await.offset();
    site.call("DELETE a", &[], "").await.is(204);
    site.call("PUT a", &[], "[1,2]").await.is(201);
    assert_eq!(gone(&site, &offset, json!({"error": "other_log"})).await, "[1,2]");
}

#[tokio::test]
async fn a_read_of_json_ends_before_a_record_that_is_something_else() {
    let site = Site::new().await;
    site.call("PUT a", &[], "").await.is(201);
    site.copy_into("a", ["0", "1,2", "3"]).await;
    let before = site.get("a?offset=-1").await.has("stream-up-to-date", "");
    let error =
        site.get(&format!("a?offset={}", before.offset())).await.is(422).error("invalid_record").await;
    assert_eq!(before.text().await, "[0]");
    assert_eq!(site.read(&format!("a?offset={}", error["next"].as_str().unwrap())).await, "[3]");
    assert_eq!(site.read("a?format=lines").await, "0\n1,2\n3\n");
}

#[tokio::test]
async fn a_long_response_is_broken_off_at_a_problem_and_its_retry_ends_before_it() {
    let (site, value) = (Site::new().await, format!("{:?}", "x".repeat(300_000)));
    site.call("PUT a", &[], "").await.is(201);
    for record in [&value, &value, "{", &value, &value] {
        site.copy_into("a", [record]).await;
    }
    assert!(site.get("a").await.is(200).body().await.is_err());
    let before = site.get("a?offset=-1").await.is(200).has("stream-up-to-date", "");
    let problem = site.get(&format!("a?offset={}", before.offset())).await.is(422);
    let after = site.read(&format!("a?offset={}", problem.offset())).await;
    assert!(before.text().await == after && after == format!("[{value},{value}]"));
}
