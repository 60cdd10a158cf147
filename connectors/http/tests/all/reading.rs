//! Offsets, types, and the parameters of a read.

use netchan::{NewRecord, Start};

use crate::fixture::{BYTES, CLOSE, Site};

/// NC-HTP-001
#[tokio::test]
async fn a_position_has_one_text_in_all_responses_and_over_restarts() {
    let mut site = Site::new().await;
    let mut offsets = vec![site.call("PUT a", &[], "").await.is(201).offset()];
    for round in 0..3 {
        site = site.restart().await;
        assert_eq!(Some(&site.call("HEAD a", &[], "").await.offset()), offsets.last());
        for body in ["1", "2", "[3,4]", "5"] {
            let end = match body {
                "5" => site.produce((0, round), &[], body).await.is(200).offset(),
                _ => site.call("POST a", &[], body).await.is(204).offset(),
            };
            for line in [
                "HEAD a",
                "PUT a",
                "GET a",
                "GET a?offset=now",
                "GET a?format=lines",
                "GET a?filter=offset==0",
            ] {
                assert_eq!(site.call(line, &[], "").await.is(200).offset(), end, "{line}");
            }
            offsets.push(end);
        }
    }
    assert!(offsets.is_sorted_by(|a, b| a < b), "{offsets:#?}");
    assert_eq!(site.read(&format!("a?offset={}", offsets[7])).await, "[5,1,2,3,4,5]");
    let end = site.node.receiver("a").from(Start::Latest).open().await.unwrap().position().unwrap();
    assert_eq!(offsets[12], format!("{}_{:010}_00000000000000000015", end.log, end.epoch.0));
    let site = site.restart().await;
    assert_eq!(site.call("POST a", &[CLOSE], "").await.is(204).offset(), offsets[12]);
    assert_eq!(site.get("a").await.has("stream-closed", "true").offset(), offsets[12]);
}

/// NC-HTP-003
#[tokio::test]
async fn the_type_json_is_the_content_json() {
    let site = Site::new().await;
    site.call("PUT a", &[], "").await.is(201);
    assert_eq!(site.node.settings("a").await.unwrap().content.unwrap().as_str(), "json");
    site.node.sender("typed").json::<u8>().open().await.unwrap().append([1, 2]).await.unwrap();
    assert_eq!(site.get("typed").await.has("content-type", "application/json").text().await, "[1,2]");
    site.send("raw", &["1", "2"]).await;
    assert_eq!(site.get("raw").await.has("content-type", "application/octet-stream").text().await, "12");
    site.call("POST raw", &[], "3").await.is(409).error("conflict").await;
}

#[tokio::test]
async fn since_last_and_filter_select_records() {
    let site = Site::new().await;
    let first = site.call("PUT a", &[], "1").await.offset();
    site.call("POST a", &[], "[2,3,4]").await.is(204);
    for (query, records) in [
        ("since=10h", "[1,2,3,4]"),
        ("since=2200-03-01T09:00:00Z", "[]"),
        ("last=2&offset=-1", "[3,4]"),
        ("last=9", "[1,2,3,4]"),
        ("last=2&filter=offset!=3", "[3]"),
        ("filter=offset==9", "[]"),
        ("filter=offset==1&format=lines", "2\n"),
        ("last=1&live=long-poll", "[4]"),
        (&format!("last=1&offset={first}"), "[2,3,4]"),
    ] {
        let reply = site.get(&format!("a?{query}")).await.is(200).has("stream-up-to-date", "true");
        assert_eq!(reply.text().await, records, "{query}");
    }
    for query in
        ["since=x", "last=-1", "last=1&since=1m", "filter=(", "format=x", "live=sse", "last=1&last=2"]
    {
        site.get(&format!("a?{query}")).await.is(400).error("invalid").await;
    }
}

#[tokio::test]
async fn the_position_of_a_record_works_as_an_offset() {
    let site = Site::new().await;
    let records = [NewRecord::new("one\r").key("k"), NewRecord::new("two")];
    site.node.sender("a").open().await.unwrap().append(records).await.unwrap();
    let site = site.restart().await;
    site.send("a", &["three"]).await;
    let text = site.read("a?format=records").await;
    assert!(
        text.contains(r#""one\r""#) && text.contains(r#""key":"k""#) && text.lines().count() == 3,
        "{text}"
    );
    for (line, rest) in text.lines().zip(["two\nthree\n", "three\n", ""]) {
        let record: serde_json::Value = serde_json::from_str(line).unwrap();
        let position = record["position"].as_str().unwrap();
        assert_eq!(site.read(&format!("a?format=lines&offset={position}")).await, rest);
    }
}

#[tokio::test]
async fn an_etag_covers_the_query_and_the_seal() {
    let site = Site::new().await;
    site.call("PUT a", &[], "[1,2]").await.is(201);
    let tag = format!("if-none-match: {}", site.get("a").await.header("etag"));
    site.call("GET a", &[&tag], "").await.is(304);
    for line in ["GET a?format=lines", "GET a?last=1", "GET a?filter=offset==0"] {
        site.call(line, &[&tag], "").await.is(200);
    }
    site.node.seal("a").await.unwrap();
    site.call("GET a", &[&tag], "").await.is(200).has("stream-closed", "true");
}

#[tokio::test]
async fn each_partition_has_its_url() {
    let site = Site::new().await;
    site.node.sender("a").partitions(4).open().await.unwrap();
    site.call("POST a@3", &[BYTES], "x").await.is(204);
    assert_eq!([site.read("a@3").await, site.read("a@0").await], ["x", ""]);
    assert_eq!(site.get("a").await.is(409).error("partitioned").await["partitions"], 4);
}

#[tokio::test]
async fn json_and_times_are_taken_as_people_write_them() {
    let site = Site::new().await;
    site.call("PUT a", &[], "{\r\n}").await.is(201);
    assert_eq!(site.read("a?format=lines").await, "{  }\n");
    site.copy_into("a", ["\u{feff}1"]).await;
    assert_eq!(site.read("a?since=2020-03-01T09:00:00+01:00").await, "[{\r\n},1]");
    site.copy_into("a", ["", "2"]).await;
    assert!(site.get("a").await.body().await.is_err(), "a single request must not look complete");
}

#[tokio::test(start_paused = true)]
async fn the_lowest_and_the_highest_offset_do_not_stall_a_read() {
    let site = Site::in_memory().await;
    let log = &site.call("PUT a", &[], "1").await.offset()[..32];
    assert_eq!(site.read(&format!("a?offset={log}_{}_0", u32::MAX)).await, "[1]");
    site.get(&format!("a?offset={log}_1_{}", u64::MAX)).await.is(400);
}
