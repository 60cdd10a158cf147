//! PUT, POST and DELETE, beside native senders and each other.

use futures_util::future::join_all;
use netchan::{LogOptions, Node, Settings, Start};
use tempfile::TempDir;

use crate::fixture::{BYTES, CLOSE, Site, TEXT};

/// NC-HTP-002
#[tokio::test]
async fn each_element_of_an_array_is_a_record() {
    let site = Site::new().await;
    site.call("PUT a", &[], r#"[1.50, [2], {"b": 3}]"#).await.is(201);
    site.call("PUT a", &[], "9").await.is(200);
    site.call("POST a", &[], "[9,9,").await.is(400);
    site.call("POST a", &[CLOSE], "4").await.is(204);
    let mut receiver = site.node.receiver("a").from(Start::Earliest).open().await.unwrap();
    for payload in ["1.50", "[2]", r#"{"b": 3}"#, "4"] {
        assert_eq!(receiver.recv().await.unwrap().unwrap().payload, payload);
    }
    assert!(receiver.recv().await.unwrap().is_none());
    site.call("PUT text", &[TEXT], "[1,\n2]").await.is(201);
    assert_eq!(site.node.info("text").await.unwrap().next.0, 1);
}

/// NC-HTP-002
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_requests_stay_whole_and_learn_their_offsets() {
    let site = Site::new().await;
    site.call("PUT a", &[], "").await.is(201);
    site.call("POST a", &[], "0").await.is(204);
    let bodies: Vec<_> = (0..24).map(|number| vec![number; 1 + number % 3]).collect();
    let post = async |body| site.call("POST a", &[], &format!("{body:?}")).await.is(204).offset();
    let ends = join_all(bodies.iter().map(post)).await;
    let all: Vec<usize> = serde_json::from_str(&site.read("a").await).unwrap();
    assert_eq!(all.len(), 49);
    for (body, end) in bodies.iter().zip(ends) {
        assert!(all[..end[44..].parse().unwrap()].ends_with(body), "{body:?} at {end} of {all:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_concurrent_requests_with_a_condition_is_stored() {
    let site = Site::new().await;
    let if_match = format!("if-match: {}", site.call("PUT a", &[], "0").await.offset());
    let producer = ["producer-id: p", "producer-epoch: 0", "producer-seq: 0"];
    for (headers, won, lost) in [
        (&[&*if_match][..], 204, 412),
        (&["stream-seq: b"], 204, 409),
        (&producer, 200, 204),
        (&[CLOSE], 204, 409),
    ] {
        let mut all = join_all((0..4).map(async |_| site.call("POST a", headers, "1").await.status())).await;
        all.sort_unstable();
        assert_eq!(all, [won, lost, lost, lost], "{headers:?}");
    }
    assert_eq!(site.read("a").await, "[0,1,1,1,1]");
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_write_is_stored_whole_or_not_at_all() {
    let site = Site::in_memory().await;
    site.call("PUT a", &[], "").await.is(201);
    for sequence in 0..40 {
        tokio::select! {
            biased;
            _ = site.produce((0, sequence), &[], "[1,2]") => {}
            () = async { for _ in 0..sequence { tokio::task::yield_now().await } } => {}
        }
        assert!(site.produce((0, sequence), &[], "[1,2]").await.status() < 300);
    }
    assert_eq!(site.read("a?format=lines").await, "1\n2\n".repeat(40));
}

#[tokio::test]
async fn the_type_producers_and_stream_seq_outlast_a_restart() {
    let site = Site::new().await;
    site.call("PUT a", &[TEXT], "0").await.is(201);
    site.produce((1, 0), &[TEXT, "stream-seq: m"], "1").await.is(200);
    let site = site.restart().await;
    site.call("POST a", &[TEXT, "stream-seq: m"], "x").await.is(409);
    site.produce((1, 0), &[TEXT, "stream-seq: m"], "1").await.is(204);
    site.produce((0, 1), &[TEXT], "x").await.is(403).error("stale_epoch").await;
    site.produce((1, 2), &[TEXT], "x").await.is(409).error("sequence_gap").await;
    site.produce((1, 1), &[TEXT, CLOSE], "2").await.is(200);
    let site = site.restart().await;
    site.produce((1, 1), &[TEXT, CLOSE], "2").await.is(204).has("stream-closed", "true");
    assert_eq!(site.get("a").await.has("content-type", "text/plain").text().await, "012");
}

#[tokio::test]
async fn a_write_notices_what_native_programs_did_to_the_channel() {
    let site = Site::new().await;
    site.call("PUT a", &[], "").await.is(201);
    let old = site.produce((0, 0), &[], "1").await.is(200).offset();
    site.call("POST a", &[], "2").await.is(204);
    site.node.delete("a").await.unwrap();
    site.send("a", &["x"]).await;
    site.call("POST a", &[], "3").await.is(409).error("conflict").await;
    site.call("POST a", &[BYTES, &format!("if-match: {old}")], "3").await.is(412);
    site.produce((0, 0), &[BYTES], "y").await.is(200);
    site.call("POST a", &[BYTES], "z").await.is(204);
    site.node.seal("a").await.unwrap();
    site.call("POST a", &[BYTES], "4").await.is(409).error("closed").await;
    assert_eq!(site.read("a").await, "xyz");
    site.call("DELETE a", &[], "").await.is(204);
    site.call("POST a", &[BYTES], "5").await.is(404);
    assert!(!site.has("a").await);
}

/// A crash during PUT leaves such an empty channel too.
#[tokio::test]
async fn put_uses_the_nodes_retention_and_sets_up_an_empty_channel() {
    let mut options = LogOptions::default();
    options.retention.max_records = Some(77);
    let site = Site::start(Node::builder().created(options), TempDir::new().unwrap()).await;
    site.call("PUT new", &[], "").await.is(201);
    let settings = site.node.settings("new").await.unwrap().settings;
    assert_eq!(settings.apply_to(&LogOptions::default()).retention.max_records, Some(77));
    site.node.create("a", Settings::default()).await.unwrap();
    assert_eq!(site.read("a").await, "");
    site.call("PUT a", &[], "1").await.is(201);
    assert_eq!(site.read("a").await, "[1]");
}

#[tokio::test]
async fn a_request_that_cannot_be_done_stores_nothing() {
    let site = Site::new().await;
    site.call("PUT a", &["stream-forked-from: /v1/stream/b"], "").await.is(400).error("unsupported").await;
    site.call("PUT __ds/subscriptions/a", &[], "").await.is(400).error("unsupported").await;
    site.call("PUT a", &["content-type: \u{a0}text/plain"], "").await.is(400);
    site.call("PUT a", &["content-encoding: gzip"], "").await.is(415);
    let mut twice = crate::fixture::request("PUT a", &["content-encoding: identity"], "");
    twice.headers_mut().append("content-encoding", "gzip".parse().unwrap());
    site.answer(twice).await.is(415);
    site.call("PUT a", &[], "{").await.is(400);
    assert!(site.node.channels("").await.unwrap().is_empty());
    site.node.sender("a").unsealable(true).open().await.unwrap();
    for line in ["PUT a", "POST a"] {
        site.call(line, &[BYTES, CLOSE], "x").await.is(409);
    }
    assert_eq!(site.read("a").await, "");
}

#[tokio::test]
async fn plain_writes_through_another_program_all_use_one_producer() {
    use sha2::{Digest, Sha256};

    let dir = tempfile::tempdir().unwrap();
    let holder = netchan::Node::builder().data_dir(dir.path()).start().await.unwrap();
    let site = Site::start(netchan::Node::builder().shared(true), dir).await;
    site.call("PUT a", &[], "").await.is(201);
    for reply in futures_util::future::join_all((0..5).map(|_| site.call("POST a", &[], "1"))).await {
        reply.is(204);
    }
    let id = [&netchan::ProducerId::RESERVED_PREFIX, &Sha256::digest("plain")[6..16]].concat();
    let sender =
        holder.sender("a").producer(netchan::ProducerId(id.try_into().unwrap())).open().await.unwrap();
    assert_eq!(sender.producer().await.unwrap().next_sequence, 5);
}

#[tokio::test]
async fn a_channel_that_could_not_exist_is_refused() {
    let site = Site::in_memory().await;
    site.call("PUT a", &["stream-expires-at: 2020-01-01T00:00:00Z"], "1").await.is(400);
    site.call("PUT a@1", &[], "1").await.is(400);
}
