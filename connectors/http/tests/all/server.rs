//! How servers and services start and stop. The program's tests cover HTTPS and addresses beyond loopback.

use netchan::ErrorKind;
use netchan_http::{MetricsServer, Server, Service};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::fixture::{SECOND, Site, TIMEOUT, exchange, request, soon};

#[tokio::test]
async fn only_the_health_is_good_before_the_node_has_started() {
    let server = Server::builder("127.0.0.1:0").bind().await.unwrap();
    let metrics = MetricsServer::bind("127.0.0.1:0", false).await.unwrap();
    assert_eq!(server.url(), format!("http://{}", server.local_addr()));
    let expect = async |address, statuses: [u16; 3]| {
        for (line, status) in ["GET /healthz", "GET /ready", "GET a"].into_iter().zip(statuses) {
            exchange(address, request(line, &[], "")).await.unwrap().is(status);
        }
    };
    expect(server.local_addr(), [200, 503, 503]).await;
    assert!(
        exchange(server.local_addr(), request("GET a", &["accept: text/event-stream"], "")).await.is_none()
    );
    expect(metrics.local_addr(), [200, 503, 404]).await;
    let site = Site::new().await;
    site.send("a", &["x"]).await;
    server.serve(site.service.clone()).unwrap();
    metrics.serve(&site.node);
    expect(server.local_addr(), [200, 200, 200]).await;
    expect(metrics.local_addr(), [200, 200, 404]).await;
}

#[tokio::test]
async fn wrong_settings_have_their_kinds_of_errors() {
    let site = Site::in_memory().await;
    let (server, dir) = (site.server().await, tempfile::tempdir().unwrap());
    assert_eq!(server.serve(site.service.clone()).unwrap_err().kind(), ErrorKind::Config);
    for address in [&server.local_addr().to_string(), "127.0.0.1"] {
        assert_eq!(Server::builder(address).bind().await.unwrap_err().kind(), ErrorKind::Io);
    }
    let service = || Service::builder(&site.node);
    let origins = [
        "a.example",
        "https://a.example/b",
        "https://*.example",
        "http://[::1]0:8000",
        "http://a.example:80a",
        "http://a.example:65536",
        "http://:8000",
        "://a.example",
    ]
    .map(|origin| service().allow_origin(origin));
    for builder in
        origins.into_iter().chain([SECOND / 11, 3601 * SECOND].map(|time| service().long_poll(time)))
    {
        assert_eq!(builder.open().unwrap_err().kind(), ErrorKind::Config);
    }
    let builder = service();
    assert_eq!(std::thread::spawn(|| builder.open()).join().unwrap().unwrap_err().kind(), ErrorKind::Config);

    let file = dir.path().join("both.pem");
    let https = || Server::builder("127.0.0.1:0").certificate(&file, &file).bind();
    assert_eq!(https().await.unwrap_err().kind(), ErrorKind::Config);
    let [own, other] =
        [(); 2].map(|()| rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap());
    std::fs::write(&file, own.cert.pem() + &own.signing_key.serialize_pem()).unwrap();
    let server = https().await.unwrap();
    assert!(server.url().starts_with("https://"));
    std::fs::write(&file, own.cert.pem() + &other.signing_key.serialize_pem()).unwrap();
    assert_eq!(server.reload_certificate().unwrap_err().kind(), ErrorKind::Config);
}

#[tokio::test]
async fn a_shutdown_lets_a_write_finish_within_its_deadline() {
    for deadline in [TIMEOUT, SECOND / 100] {
        let site = Site::in_memory().await;
        site.send("a", &["x"]).await;
        let server = site.server().await;
        let mut events = site.get("a?live=sse&offset=now").await;
        let mut socket = TcpStream::connect(server.local_addr()).await.unwrap();
        socket
            .write_all(b"PUT /v1/stream/b HTTP/1.1\r\nexpect: 100-continue\r\ncontent-length: 1\r\n\r\n")
            .await
            .unwrap();
        socket.read_exact(&mut [0; "HTTP/1.1 100 Continue\r\n\r\n".len()]).await.unwrap();
        let (stopping, mut answer) = (tokio::spawn(server.shutdown(deadline)), String::new());
        events.next_is("").await;
        if deadline == TIMEOUT {
            socket.write_all(b"x").await.unwrap();
        }
        soon(socket.read_to_string(&mut answer)).await.unwrap();
        assert_eq!(answer.get(..12), (deadline == TIMEOUT).then_some("HTTP/1.1 201"));
        stopping.await.unwrap();
    }
}

#[tokio::test]
async fn dropping_a_server_closes_its_connections() {
    let site = Site::in_memory().await;
    site.send("a", &["x"]).await;
    let server = site.server().await;
    let events = exchange(server.local_addr(), request("GET a?live=sse&offset=now", &[], "")).await.unwrap();
    drop(server);
    events.body().await.unwrap_err();
}
