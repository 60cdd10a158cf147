//! Clients that are slow, stalled or gone, and proxies.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use netchan::Tokens;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, pause, sleep};
use tower_service::Service as _;

use crate::fixture::{BYTES, CLOSE, SECOND, Site, request, soon};

const KIB: usize = 1 << 10;

/// A channel `a` of so many records of 1 KiB.
async fn filled(count: usize) -> Site {
    let site = Site::in_memory().await;
    let sender = site.node.sender("a").open().await.unwrap();
    for part in (0..count).collect::<Vec<_>>().chunks(100) {
        sender.append(part.iter().map(|number| format!("{number:01024}"))).await.unwrap();
    }
    site
}

#[tokio::test(start_paused = true)]
async fn an_upload_may_take_any_time_at_16_kib_a_minute() {
    let mut site = Site::in_memory().await;
    for (channel, pause, status) in [("a", 3 * SECOND, 201), ("b", 4 * SECOND, 408)] {
        let parts = stream::iter(0..1000).then(move |_| async move {
            sleep(pause).await;
            Ok::<_, !>(Frame::data(Bytes::from(vec![0; KIB])))
        });
        let upload = request(&format!("PUT {channel}"), &[BYTES], "").map(|_| StreamBody::new(parts));
        assert_eq!(site.service.call(upload).await.unwrap().status(), status);
    }
}

#[tokio::test]
async fn a_client_that_sends_its_whole_body_first_gets_the_status_of_a_refusal() {
    let site = Site::in_memory().await;
    site.node.set_tokens(Tokens::new().main("main")).unwrap();
    let server = site.server().await;
    let mut socket = TcpStream::connect(server.local_addr()).await.unwrap();
    for (token, size, status) in [("wrong", 8 << 20, "401"), ("main", 17 << 20, "413")] {
        let head = format!(
            "PUT /v1/stream/a HTTP/1.1\r\nauthorization: Bearer {token}\r\ncontent-length: {size}\r\n\r\n"
        );
        soon(socket.write_all(&[head.into_bytes(), vec![0; size]].concat())).await.unwrap();
        let mut answer = Vec::new();
        while !answer.ends_with(b"}\n") {
            answer.push(soon(socket.read_u8()).await.unwrap());
        }
        assert!(answer.starts_with(format!("HTTP/1.1 {status}").as_bytes()), "{}", answer.escape_ascii());
    }
    let huge = site.call("PUT a", &["authorization: Bearer wrong"], &"x".repeat((32 << 20) + 1)).await;
    huge.is(401).has("connection", "close");
}

// NC-HTP-025
#[tokio::test(start_paused = true)]
async fn a_long_response_has_a_length_behind_a_proxy() {
    let site = filled(1000).await;
    site.get("a").await.has("content-length", "");
    for header in ["x-forwarded-for: 10.0.0.7", "via: 1.1 Caddy", "forwarded: for=10.0.0.7"] {
        let reply = site.call("GET a", &[header], "").await.has("content-length", "1024000");
        assert_eq!(reply.text().await.len(), 1000 * KIB);
    }
}

#[tokio::test]
async fn an_idle_connection_of_a_proxy_lasts_longer_than_the_proxy_keeps_it() {
    let site = Site::in_memory().await;
    let server = site.server().await;
    let mut sockets = Vec::new();
    for (path, header) in [("v1/node", ""), ("healthz", "via: 1.1 a\r\n"), ("v1/node", "via: 1.1 a\r\n")] {
        let mut socket = TcpStream::connect(server.local_addr()).await.unwrap();
        socket.write_all(format!("GET /{path} HTTP/1.1\r\n{header}\r\n").as_bytes()).await.unwrap();
        socket.read_u8().await.unwrap();
        sockets.push(socket);
    }
    let start = Instant::now();
    pause();
    for (mut socket, seconds) in sockets.into_iter().zip([30..600, 30..600, 601..1200]) {
        // Without a near timer, the paused clock would jump past the closing of the socket.
        let ticking = async {
            loop {
                sleep(SECOND).await;
            }
        };
        let mut rest = Vec::new();
        tokio::select! {
            _ = socket.read_to_end(&mut rest) => {}
            () = ticking => {}
        }
        assert!(seconds.contains(&start.elapsed().as_secs()), "{:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_readers_share_a_budget_and_the_others_still_get_everything() {
    let site = filled(2000).await;
    let (all, mut stalled, mut sizes) = (site.read("a").await, Vec::new(), Vec::new());
    for _ in 0..40 {
        let mut reply = site.get("a").await;
        let part = reply.response.frame().await.unwrap().unwrap().into_data().unwrap();
        sizes.push(part.len() / KIB);
        stalled.push((reply, part));
    }
    assert!(sizes[..32].iter().all(|size| *size >= 256) && sizes[32..] == [16; 8], "{sizes:?}");

    let (mut reply, first) = stalled.pop().unwrap();
    let next = tokio::time::timeout(Duration::from_secs(5), reply.response.frame()).await;
    assert!(next.is_err(), "it has one part on its way");
    let mut received = first.to_vec();
    drop(first);
    while let Some(part) = reply.response.frame().await {
        received.extend(part.unwrap().into_data().unwrap());
    }
    assert!(received == all.as_bytes());

    stalled.truncate(31);
    assert_eq!(site.read("a").await, all, "a share is free again");
}

#[tokio::test(start_paused = true)]
async fn readers_that_wait_for_new_records_have_no_share_of_the_budget() {
    let (site, mut waiting) = (filled(2000).await, Vec::new());
    for _ in 0..40 {
        let mut reply = site.get("a?live=sse&last=1").await;
        reply.next_is("data").await;
        waiting.push(tokio::spawn(async move { reply.next_is("data").await }));
    }
    sleep(SECOND).await;
    assert!(site.get("a?offset=-1&live=long-poll").await.text().await.len() >= 256 * KIB);
}

// NC-HTP-026
#[tokio::test(start_paused = true)]
async fn a_read_has_the_headers_of_expiry_since_caches_turn_head_into_get() {
    let site = Site::in_memory().await;
    site.call("PUT a", &["stream-ttl: 600"], "1").await.is(201);
    site.get("a").await.has("stream-ttl", "600");
}

// NC-HTP-027
#[tokio::test(start_paused = true)]
async fn an_event_source_resumes_by_a_parameter_and_rests_after_a_seal() {
    let site = Site::in_memory().await;
    let after_first = site.call("PUT a", &[], "1").await.offset();
    site.call("POST a", &[CLOSE], "2").await.is(204);
    for offset in ["-1", "now"] {
        let events = site.read(&format!("a?live=sse&offset={offset}&lastEventId={after_first}")).await;
        assert!(events.contains("data:[2]\n") && events.contains("\nretry: 1728000000\n"), "{events}");
    }
}
