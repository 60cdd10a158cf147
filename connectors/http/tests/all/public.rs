//! Public channels. `benches/behind-cache` reads them through a real cache.

use netchan::{ErrorKind, Tokens};
use tokio::time::sleep;

use crate::fixture::{Reply, SECOND, Site, wait_until};

const MAIN: &str = "authorization: Bearer main";
const STRANGER: [&str; 2] = ["origin: https://other.example", "sec-fetch-site: cross-site"];

/// Returns the offsets before and after the one record of `scores/a`, and the first of `private`.
async fn site() -> (Site, [String; 3]) {
    let site = Site::in_memory().await;
    let (first, private) =
        (site.call("PUT scores/a", &[], "").await, site.call("PUT private", &[], "").await);
    let end = site.call("POST scores/a", &[], "1").await.offset();
    site.call("POST private", &[], "1").await.is(204);
    site.node.set_tokens(Tokens::new().main("main")).unwrap();
    site.service.set_public(["scores/**"]).unwrap();
    (site, [first.offset(), end, private.offset()])
}

fn cursor(reply: &Reply) -> u64 {
    reply.header("stream-cursor").parse().unwrap()
}

/// NC-HTP-061
#[tokio::test(start_paused = true)]
async fn only_long_polls_of_a_public_channel_at_an_exact_offset_are_shared() {
    let (site, [first, end, private]) = site().await;
    for (line, expected) in [
        (format!("GET scores/a?live=long-poll&offset={first}"), "public, s-maxage=60"),
        (
            format!("GET scores/a?live=long-poll&offset={first}&format=records&since=1h"),
            "public, s-maxage=60",
        ),
        (format!("GET scores/a?live=long-poll&offset={end}&cursor=1"), "public, s-maxage=1"),
        (format!("GET scores/a?live=long-poll&offset={end}"), "private, no-store"),
        (
            format!("GET scores/a?live=long-poll&offset={first}&filter=size>0").replace('>', "%3E"),
            "private, no-cache",
        ),
        (format!("GET scores/a?live=long-poll&offset={private}&cursor=1"), "private, no-store"),
        (format!("GET scores/a?live=sse&offset={first}"), "private, no-cache, no-store"),
        (format!("GET scores/a?offset={first}"), "private, no-cache"),
        ("GET scores/a?live=long-poll&offset=-1&cursor=1".into(), "private, no-cache"),
        ("GET scores/a?live=long-poll&from_cursor=c&cursor=1".into(), "private, no-cache"),
        ("GET scores/a?live=long-poll&offset=now&cursor=1".into(), "private, no-store"),
        ("HEAD scores/a".into(), "private, no-store"),
        (format!("GET private?live=long-poll&offset={private}&cursor=1"), "private, no-cache"),
    ] {
        assert_eq!(site.call(&line, &[MAIN], "").await.header("cache-control"), expected, "{line}");
    }
}

/// NC-HTP-064
#[tokio::test(start_paused = true)]
async fn behind_a_proxy_a_long_poll_that_counts_from_now_gets_its_offset_at_once() {
    let (site, _) = site().await;
    for channel in ["scores/a", "private"] {
        let end = site.call(&format!("HEAD {channel}"), &[MAIN], "").await.offset();
        for start in ["offset=now", "last=0"] {
            let began = tokio::time::Instant::now();
            let line = format!("GET {channel}?live=long-poll&{start}");
            site.call(&line, &[MAIN, "via: 1.1 cache"], "").await.is(204).has("stream-next-offset", &end);
            assert!(began.elapsed().as_secs() < 10, "{line}");
        }
    }
}

/// NC-HTP-064
#[tokio::test(start_paused = true)]
async fn without_a_proxy_a_long_poll_at_now_waits_for_the_next_record() {
    let (site, _) = site().await;
    for channel in ["scores/a", "private"] {
        let line = format!("GET {channel}?live=long-poll&offset=now");
        let (reply, end) = tokio::join!(site.call(&line, &[MAIN], ""), async {
            wait_until(async || !site.node.readers(channel).await.unwrap().readers.is_empty()).await;
            site.call(&format!("POST {channel}"), &[MAIN], "2").await.offset()
        });
        reply.is(200).has("stream-next-offset", &end);
    }
}

/// NC-HTP-060
#[tokio::test(start_paused = true)]
async fn without_a_token_only_the_plain_reads_of_a_public_stream_work() {
    let (site, _) = site().await;
    for line in [
        "GET scores/a",
        "HEAD scores/a",
        "GET scores/a?last=1&format=lines",
        "GET scores/a?live=sse&offset=-1",
    ] {
        site.call(line, &["host: cdn.example"], "").await.is(200);
    }
    site.call("GET scores/a", &["authorization: Bearer wrong"], "").await.is(200);
    for line in [
        "GET private",
        "GET scores/a?filter=size==1",
        "GET scores/a?since=1h",
        "GET scores/a?from_cursor=c",
        "POST scores/a",
        "PUT scores/b",
        "DELETE scores/a",
        "GET /v1/key/scores/a?key=k",
        "GET /v1/cursor/scores/a?name=c",
        "POST /v1/jobs/scores/a",
        "GET /channels/scores/a",
        "GET /v1/node",
    ] {
        assert_eq!(site.call(line, &[], "").await.status(), 401, "{line}");
    }
}

/// NC-HTP-062
#[tokio::test(start_paused = true)]
async fn readers_that_began_at_different_times_agree_on_the_cursor_after_a_record() {
    let (site, [first, end, _]) = site().await;
    let poll = async |offset: &str, given: u64| {
        cursor(&site.get(&format!("scores/a?live=long-poll&offset={offset}&cursor={given}")).await)
    };
    let early = poll(&first, 0).await;
    let waited = poll(&end, poll(&end, early).await).await;
    assert!(waited > early);
    site.call("POST scores/a", &[MAIN], "2").await.is(204);
    // The interval of the real clock may end between two responses.
    let [one, other, third] = [poll(&end, early).await, poll(&end, waited).await, poll(&end, early).await];
    assert!(one > waited && (other == one || other == third));
    assert_eq!(poll(&end, one + 5000).await, one + 5001);
}

/// NC-HTP-063
#[tokio::test]
async fn the_page_of_any_site_reads_without_cookies_and_can_do_no_more() {
    let site = Site::new().await;
    site.call("PUT a", &[], "1").await.is(201);
    site.call("GET a", &STRANGER, "").await.is(403);
    site.service.set_public(["*"]).unwrap();
    let friend = format!("origin: {}", crate::fixture::FRIEND);
    for (line, headers, status) in [
        ("GET a", &STRANGER[..], 200),
        ("GET a", &[&friend], 200),
        ("GET a", &[], 200),
        ("GET b", &STRANGER, 404),
    ] {
        let reply = site.call(line, headers, "").await.is(status).has("access-control-allow-origin", "*");
        reply.has("access-control-allow-credentials", "").has("vary", "");
    }
    site.call("GET a?since=1h", &STRANGER, "").await.is(401);
    site.call("POST a", &STRANGER, "1").await.is(403).has("access-control-allow-origin", "");
    for (method, status) in [("GET", 204), ("POST", 403)] {
        let asked = format!("access-control-request-method: {method}");
        site.call("OPTIONS a", &[STRANGER[0], STRANGER[1], &asked], "").await.is(status);
    }
}

/// NC-HTP-060, NC-HTP-061
#[tokio::test(start_paused = true)]
async fn a_channel_that_is_made_private_is_so_for_reads_that_wait() {
    let (site, [_, end, _]) = site().await;
    for wrong in [vec!["a b"], vec!["scores/a@0"], vec!["a"; 65]] {
        assert_eq!(site.service.set_public(wrong).unwrap_err().kind(), ErrorKind::Config);
    }
    site.get("scores/a").await.is(200);
    let line = format!("GET scores/a?live=long-poll&offset={end}&cursor=1");
    let (stranger, owner, _) =
        tokio::join!(site.call(&line, &[], ""), site.call(&line, &[MAIN], ""), async {
            sleep(SECOND).await;
            site.service.set_public([""; 0]).unwrap();
            site.call("POST scores/a", &[MAIN], "2").await.is(204)
        });
    stranger.is(401);
    owner.is(200).has("cache-control", "private, no-cache");
}
