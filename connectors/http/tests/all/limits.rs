//! The table of limits in `docs/http.md`.

use std::pin::pin;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use http_body_util::StreamBody;
use hyper::body::Frame;
use netchan::{ProducerId, Retention, WhenFull};
use netchan_http::Server;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, pause, sleep};

use crate::fixture::{BYTES, CLOSE, Reply, SECOND, Site, exchange, request, wait_until};

const MIB: usize = 1 << 20;

/// A POST whose body stops after so many bytes, and never ends.
async fn unfinished(site: &Site, bytes: usize) -> Reply {
    let parts = stream::iter([Ok(Frame::data(Bytes::from(vec![0; bytes])))]).chain(stream::pending());
    site.answer(request("POST a", &[BYTES], "").map(|_| StreamBody::new(parts))).await
}

/// The channel `a` has so many MiB, in records of 128 KiB.
async fn filled(mib: usize) -> Site {
    let (site, record) = (Site::in_memory().await, "x".repeat(MIB / 8));
    for _ in 0..8 * mib {
        site.send("a", &[&record]).await;
    }
    site
}

#[tokio::test]
async fn connections_beyond_the_limit_are_closed() {
    let site = filled(1).await;
    let server = Server::builder("127.0.0.1:0").max_connections(2).bind().await.unwrap();
    server.serve(site.service.clone()).unwrap();
    let connect = || exchange(server.local_addr(), request("GET a?live=sse&offset=now", &[], ""));
    let (_first, second) = (connect().await.unwrap(), connect().await.unwrap());
    assert!(connect().await.is_none());
    drop(second);
    wait_until(async || connect().await.is_some()).await;
}

#[tokio::test]
async fn headers_have_their_limits() {
    let site = Site::new().await;
    site.call("PUT a", &[&format!("x: {}", "x".repeat(31 << 10))], "").await.is(201);
    let server = site.server().await;
    let (mut socket, mut status) = (TcpStream::connect(server.local_addr()).await.unwrap(), [0; 12]);
    socket
        .write_all(format!("GET / HTTP/1.1\r\nx: {}\r\n\r\n", "x".repeat(32 << 10)).as_bytes())
        .await
        .unwrap();
    socket.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 431");
    for (epoch, name) in (0..).zip(["content-type", "producer-id", "stream-seq"]) {
        for (bytes, status) in [(201, 400), (200, 200)] {
            let header = format!("{name}: {:x<bytes$}", "application/json;x=");
            site.produce((epoch, 0), &[&header], "1").await.is(status);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_has_at_most_16_mib_and_65536_records() {
    let site = Site::in_memory().await;
    site.call("PUT a", &[BYTES], &"x".repeat(16 * MIB)).await.is(201);
    site.call("POST a", &[BYTES], &"x".repeat(16 * MIB + 1)).await.is(413).error("too_large").await;
    unfinished(&site, 16 * MIB + 1).await.is(413);
    assert_eq!(site.read("a").await.len(), 16 * MIB);
    site.call("PUT b", &[], &format!("{:?}", vec![0; 65_536])).await.is(201);
    site.call("POST b", &[], &format!("{:?}", vec![0; 65_537])).await.is(413);
    assert_eq!(site.node.info("b").await.unwrap().next.0, 65_536);
}

#[tokio::test(start_paused = true)]
async fn unfinished_bodies_get_128_mib_and_a_minute() {
    let (site, start) = (Site::in_memory().await, Instant::now());
    site.call("PUT a", &[BYTES], "").await.is(201);
    let statuses = join_all((0..9).map(async |_| unfinished(&site, 15 * MIB).await.status())).await;
    assert_eq!(statuses, [408, 408, 408, 408, 408, 408, 408, 408, 429]);
    assert_eq!(start.elapsed().as_secs(), 60);
    unfinished(&site, 15 * MIB).await.is(408);
    assert_eq!(site.read("a").await, "");
}

#[tokio::test(start_paused = true)]
async fn a_write_to_a_full_channel_fails_within_a_minute_and_reads_go_on() {
    for (when_full, headers, status, seconds) in [
        (WhenFull::Block, &[BYTES][..], 503, 60),
        (WhenFull::Block, &[BYTES, "stream-seq: a"], 503, 60),
        (WhenFull::Fail, &[BYTES], 507, 0),
    ] {
        let mut site = Site::in_memory().await;
        let retention = Retention { ceiling: Some(MIB as u64), when_full, ..Retention::default() };
        site.node.sender("a").retention(retention).open().await.unwrap();
        site.call("POST a", &[BYTES], &"x".repeat(2 * MIB)).await.is(204);
        sleep(5 * SECOND).await;
        let start = Instant::now();
        site.call("POST a", headers, "y").await.is(status);
        assert_eq!(start.elapsed().as_secs(), seconds);
        site.replace_service();
        assert_eq!(site.read("a").await.len(), 2 * MIB);
    }
}

#[tokio::test]
async fn a_connection_whose_headers_do_not_end_is_closed() {
    let server = Server::builder("127.0.0.1:0").bind().await.unwrap();
    let start = Instant::now();
    let mut socket = TcpStream::connect(server.local_addr()).await.unwrap();
    socket.write_all(b"GET / HTTP/1.1\r\n").await.unwrap();
    // Paused time runs on while the kernel is busy, so this client waits in real time.
    let (mut socket, (done, closed)) = (socket.into_std().unwrap(), tokio::sync::oneshot::channel());
    socket.set_nonblocking(false).unwrap();
    socket.set_read_timeout(Some(crate::fixture::TIMEOUT)).unwrap();
    std::thread::spawn(move || {
        done.send(std::io::Read::read(&mut socket, &mut [0]).map_err(|error| error.kind()))
    });
    pause();
    assert!(matches!(closed.await.unwrap(), Ok(0) | Err(std::io::ErrorKind::ConnectionReset)));
    assert!(start.elapsed() >= 60 * SECOND);
}

#[tokio::test]
async fn a_client_that_reads_nothing_is_disconnected() {
    let site = Site::in_memory().await;
    site.send("a", &["x"]).await;
    let (server, socket, start) = (site.server().await, TcpSocket::new_v4().unwrap(), Instant::now());
    socket.set_recv_buffer_size(4096).unwrap();
    let mut socket = socket.connect(server.local_addr()).await.unwrap();
    socket.write_all(b"GET /v1/stream/a?format=lines&live=sse&offset=now HTTP/1.1\r\n\r\n").await.unwrap();
    socket.read_u8().await.unwrap();
    pause();
    // The size of the kernel's buffers is not known.
    for _ in 0..100 {
        site.send("a", &[&"x".repeat(MIB)]).await;
        sleep(25 * SECOND).await;
        if site.node.readers("a").await.unwrap().readers.is_empty() {
            return assert!(start.elapsed() >= 60 * SECOND);
        }
    }
    panic!("the client is still connected");
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_has_a_chunk_and_a_read_that_is_not_live_has_all() {
    let site = filled(6).await;
    site.node.seal("a").await.unwrap();
    let first =
        site.get("a?offset=-1&live=long-poll").await.has("stream-up-to-date", "").has("stream-closed", "");
    let rest = site.get(&format!("a?offset={}", first.offset())).await.has("stream-closed", "true");
    let (first, rest) = (first.text().await.len(), rest.text().await.len());
    assert_eq!((first, first + rest), (MIB / 4, 6 * MIB));
    assert_eq!(site.read("a?format=lines").await.len(), 6 * MIB + 48);
    let event = site.get("a?offset=-1&live=sse&format=lines").await.next_is("data").await;
    assert_eq!(event.data.len(), MIB / 8 + 1);
}

async fn get_in_http_1_0(site: &Site, path: &str) -> Reply {
    let mut request = request(&format!("GET {path}"), &[], "");
    *request.version_mut() = hyper::Version::HTTP_10;
    site.answer(request).await
}

/// Lets a second pass whenever `work` has to wait, as on a slow disk.
async fn slowly<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        if let Some(result) = work.as_mut().now_or_never() {
            return result;
        }
        // The paused clock stands still while a job blocks.
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn finding_a_length_for_http_1_0_ends_after_30_seconds() {
    let (site, query) = (filled(48).await, "a?filter=offset!=0");
    let start = Instant::now();
    slowly(get_in_http_1_0(&site, query)).await.is(400).error("unsupported").await;
    assert!((30 * SECOND..60 * SECOND).contains(&start.elapsed()));
    let first =
        slowly(get_in_http_1_0(&site, &format!("{query}&offset=-1"))).await.has("stream-up-to-date", "");
    let len = 48 * MIB - MIB / 8 - site.read(&format!("{query}&offset={}", first.offset())).await.len();
    assert_eq!(first.has("content-length", &len.to_string()).text().await.len(), len);
}

#[tokio::test(start_paused = true)]
async fn a_long_response_has_a_length_in_http_1_0() {
    let (site, value) = (Site::in_memory().await, format!("\"{}\"", "x".repeat(MIB / 8)));
    let get = async |path: &str| get_in_http_1_0(&site, path).await;
    site.call("PUT a", &[], "").await.is(201);
    for _ in 0..7 {
        site.send("a", &[&value]).await;
    }
    for path in ["a", "a?offset=-1", "a?format=records&last=5", "a?filter=offset!=6"] {
        let all = site.read(path).await;
        let reply = get(path).await.has("stream-up-to-date", "true");
        assert!(reply.has("content-length", &all.len().to_string()).text().await == all, "{path}");
    }
    let all = site.read("a").await;
    site.copy_into("a", ["no JSON"]).await;
    get("a").await.is(400).has("stream-next-offset", "");
    let before = get("a?offset=-1").await.has("stream-up-to-date", "");
    get(&format!("a?offset={}", before.offset())).await.is(422);
    assert!(before.has("content-length", &all.len().to_string()).text().await == all);
}

#[tokio::test]
async fn readers_and_unused_connections_leave_room_for_writes_and_monitoring() {
    let site = filled(1).await;
    let server = Server::builder("127.0.0.1:0").max_connections(16).bind().await.unwrap();
    server.serve(site.service.clone()).unwrap();
    let call = |line, header, body| exchange(server.local_addr(), request(line, &[header], body));
    let listen = |header| call("GET a?live=sse&offset=now", header, "");
    let readers = join_all((0..100).map(|_| listen(BYTES))).await;
    assert_eq!(readers.iter().flatten().filter(|reply| reply.status() == 200).count(), 14);
    listen(BYTES).await.unwrap().is(503).has("connection", "close");
    call("GET /v1/key/a?key=k", BYTES, "").await.unwrap().is(503);
    assert!(listen("accept: text/event-stream").await.is_none());
    let _unused = join_all((0..3).map(|_| TcpStream::connect(server.local_addr()))).await;
    call("POST a", BYTES, "x").await.unwrap().is(204);
    call("PUT /v1/key/a?key=k", BYTES, "x").await.unwrap().is(204);
    call("GET /healthz", BYTES, "").await.unwrap().is(200);
    let metrics = call("GET /metrics", BYTES, "").await.unwrap().text().await;
    let posts = r#"requests_total{method="POST",code="204"} 1"#;
    for series in ["live_reads 14", "connections_limit 16", "connections_refused_total 89", posts] {
        assert!(metrics.contains(&format!("\nnetchan_http_{series}\n")), "{series} in {metrics}");
    }
}

// NC-HTP-010
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_producer_and_stream_seq_outlast_thousands_of_other_named_producers() {
    let mut site = Site::in_memory().await;
    site.call("PUT a", &[], "0").await.is(201);
    site.produce((0, 0), &["stream-seq: a"], "0").await.is(200);
    site.replace_service();
    for id in 1..=4200_u128 {
        let sender = site.node.sender("a").producer(ProducerId(id.to_be_bytes())).open().await.unwrap();
        sender.append(["0"]).await.unwrap();
    }
    site.produce((0, 0), &["stream-seq: a"], "0").await.is(204);
    site.produce((0, 1), &["stream-seq: a"], "1").await.is(409);
    site.produce((0, 1), &[], "1").await.is(200);
    site.produce((0, 0), &["producer-id: new"], "2").await.is(200);
    assert_eq!(site.read("a?last=3").await, "[0,1,2]");
    site.produce((0, 1), &["producer-id: new", "stream-seq: b"], "3").await.is(200);
    site.call("POST a", &[CLOSE], "4").await.is(204);
    assert_eq!(site.read("a?last=3").await, "[2,3,4]");
}
