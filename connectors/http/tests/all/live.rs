//! Long polls and server-sent events.

use netchan_http::Service;
use tokio::time::{Instant, sleep};

use crate::fixture::{SECOND, Site};

/// NC-HTP-005
#[tokio::test]
async fn events_resume_at_the_last_id_after_a_restart() {
    let site = Site::new().await;
    site.call("PUT a", &[], "0").await.is(201);
    let mut events = site.get("a?live=sse&offset=now").await.is(200);
    let end = site.call("POST a", &[], "1").await.offset();
    let (data, control) = (events.next_is("data").await, events.event().await.unwrap());
    assert_eq!([data.data, data.id, control.kind, control.id], ["[1]", &end, "control", &end]);
    let site = site.restart().await;
    events.next_is("").await;
    site.send("a", &["2"]).await;
    site.call("GET a?live=sse&offset=now", &["last-event-id: é"], "").await.is(400);
    let mut events = site.call("GET a?live=sse&offset=now", &[&format!("last-event-id: {end}")], "").await;
    assert_eq!(events.next_is("data").await.data, "[2]");
    site.node.seal("a").await.unwrap();
    while events.event().await.unwrap().json()["streamClosed"] != true {}
    assert!(events.event().await.is_none());
}

#[tokio::test]
async fn events_end_with_an_error_when_the_channel_is_deleted() {
    let site = Site::new().await;
    site.call("PUT a", &[], "").await.is(201);
    let mut events = site.get("a?live=sse&offset=-1").await.is(200);
    site.call("DELETE a", &[], "").await.is(204);
    assert_eq!(events.next_is("error").await.json()["error"], "not_found");
    events.next_is("").await;
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_waits_for_a_matching_record_or_its_time() {
    let mut site = Site::in_memory().await;
    site.send("a", &["0"]).await;
    let poll = async |site: &Site, filter: &str| {
        let (start, path) = (Instant::now(), format!("a?live=long-poll&offset=now&filter={filter}"));
        let send = async {
            sleep(SECOND).await;
            site.send("a", &["x"]).await;
        };
        let (reply, ()) = tokio::join!(site.get(&path), send);
        assert_eq!(reply.offset(), site.get("a").await.offset());
        (reply.status(), start.elapsed().as_secs())
    };
    assert_eq!(poll(&site, "").await, (200, 1));
    assert_eq!(poll(&site, "offset==0").await, (204, 20));
    site.service = Service::builder(&site.node).insecure(true).long_poll(5 * SECOND).open().unwrap();
    assert_eq!(poll(&site, "offset==0").await, (204, 5));
}

#[tokio::test(start_paused = true)]
async fn end_live_reads_ends_current_and_later_ones() {
    let site = Site::in_memory().await;
    site.send("a", &["x"]).await;
    let (mut events, start) = (site.get("a?live=sse&offset=now").await, Instant::now());
    site.service.end_live_reads();
    events.next_is("").await;
    site.get("a?live=long-poll&offset=now").await.is(204);
    assert_eq!(site.read("a").await, "x");
    assert!(start.elapsed() < SECOND);
}
