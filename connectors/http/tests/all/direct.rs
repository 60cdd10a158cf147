//! Reads and producers that use the logs without a connection.

use futures_util::future::join_all;
use netchan::{Compression, Limits, Node, Settings};
use serde_json::{Value, json};

use crate::fixture::{Site, soon};

#[tokio::test]
async fn live_readers_are_receivers_but_need_none_of_the_nodes_connections() {
    let node = Node::builder().limits(Limits { connections: 10, ..Limits::default() });
    let site = Site::start(node, tempfile::tempdir().unwrap()).await;
    site.call("PUT a", &[], "").await.is(201);
    let paths = ["a?live=sse&offset=now", "a?live=sse&offset=now&filter=json==1"];
    let readers = join_all(paths.repeat(50).into_iter().map(|path| site.get(path))).await;
    assert_eq!(site.node.readers("a").await.unwrap().readers.len(), 100);
    let sender = site.node.sender("a").open().await.unwrap();
    sender.send("1").await.unwrap();
    assert_eq!(soon(sender.done()).await.unwrap(), 100);
    for mut events in readers {
        assert_eq!(events.next_is("data").await.data, "[1]");
    }
}

#[tokio::test]
async fn any_start_and_filter_finds_its_records_in_memory_and_on_disk() {
    for compression in [Compression::None, Compression::Lz4] {
        let mut site = Site::new().await;
        site.node
            .create("a", Settings::default().compression(compression).segment_bytes(1 << 20))
            .await
            .unwrap();
        site.call("PUT a", &[], "").await.is(201);
        let mut all: Vec<Value> = Vec::new();
        for count in [3, 3000, 1, 2500, 7] {
            let new: Vec<_> = (all.len()..).take(count).map(|n| json!([n % 1000, "x".repeat(200)])).collect();
            let end = site.call("POST a", &[], &json!(new).to_string()).await.offset();
            all.extend(new);
            for last in [1, 2, 1500, 9999] {
                let mut wanted = all[all.len().saturating_sub(last)..].to_vec();
                for filter in ["", "json%5B0%5D==2"] {
                    let reply = site.get(&format!("a?last={last}&filter={filter}")).await;
                    assert!(
                        reply.has("stream-next-offset", &end).json().await == json!(wanted),
                        "{last} {filter}"
                    );
                    wanted.retain(|value| value[0] == 2);
                }
            }
            site = site.restart().await;
        }
    }
}

#[tokio::test]
async fn producers_that_share_syncs_store_each_request_once_over_clean_restarts_under_load() {
    let mut site = Site::new().await;
    site.call("PUT a", &[], "").await.is(201);
    let mut next = [0; 100];
    for goal in [3, 6, 9] {
        let producers = next.iter_mut().enumerate().map(async |(id, next)| {
            while *next < goal {
                let (producer, body) = (format!("producer-id: {id}"), format!("[[{id},{next}]]"));
                assert!(site.produce((0, *next), &[&producer], &body).await.status() < 300);
                *next += 1;
            }
        });
        // The others are cut off wherever they are.
        let (_, _, others) = futures_util::future::select_all(producers.map(Box::pin)).await;
        join_all(others.into_iter().filter(|_| goal == 9)).await;
        site = site.restart().await;
    }
    let mut stored: Vec<(usize, u64)> = serde_json::from_str(&site.read("a").await).unwrap();
    stored.sort_by_key(|(id, _)| *id);
    assert!(stored.into_iter().eq((0..100).flat_map(|id| (0..9).map(move |sequence| (id, sequence)))));
}

/// A log's table has room for 4,096.
#[tokio::test]
#[ignore = "slow"]
async fn producers_outlast_ten_tables_of_others() {
    let mut site = Site::in_memory().await;
    site.call("PUT a", &[], "").await.is(201);
    let produce = async |site: &Site, id| site.produce((0, 0), &[&format!("producer-id: {id}")], "0").await;
    for first in (0..41_000).step_by(200) {
        join_all((first..first + 200).map(async |id| produce(&site, id).await.is(200))).await;
    }
    site.replace_service();
    for id in (0..41_000).step_by(97) {
        produce(&site, id).await.is(204);
    }
    assert_eq!(site.node.info("a").await.unwrap().next.0, 41_000);
}

#[tokio::test(start_paused = true)]
async fn a_channel_takes_nothing_from_the_moment_of_its_expiry() {
    let site = Site::in_memory().await;
    site.call("PUT a", &["stream-ttl: 1"], "").await.is(201);
    site.produce((0, 0), &[], "0").await.is(200);
    tokio::time::sleep(std::time::Duration::from_millis(1010)).await;
    site.produce((0, 1), &[], "1").await.is(404);
}

#[tokio::test]
async fn a_producer_that_loses_a_race_learns_the_new_end_and_can_try_again() {
    let site = Site::new().await;
    let first = site.call("PUT a", &[], "").await.offset();
    let racers = (0..8).map(async |id| {
        let mut end = first.clone();
        loop {
            let reply = site
                .produce((0, 0), &[&format!("producer-id: {id}"), &format!("if-match: {end}")], "0")
                .await;
            assert!(reply.offset() > end);
            if reply.status() == 200 {
                break;
            }
            end = reply.is(412).offset();
        }
    });
    join_all(racers).await;
    assert_eq!(site.node.info("a").await.unwrap().next.0, 8);
}
