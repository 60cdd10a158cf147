//! Tokens, origins and hosts.

use netchan::{Node, Permissions, Tokens};
use netchan_http::Service;

use crate::fixture::{CLOSE, FRIEND, Site};

const BEARER: &str = "authorization: Bearer some";

fn grant(site: &Site, rights: &str, channels: &str) {
    let (tokens, rights) = (Tokens::new().main("main"), rights.parse().unwrap());
    let tokens = if channels.is_empty() {
        tokens.grant("some", rights)
    } else {
        tokens.grant_on("some", rights, channels)
    };
    site.node.set_tokens(tokens).unwrap();
}

/// NC-HTP-006, NC-HTP-043
#[tokio::test]
async fn each_request_needs_exactly_its_rights() {
    const ALL: [&str; 7] = ["read", "status", "publish", "create", "seal", "delete", "cursors"];
    let site = Site::new().await;
    let end = site.call("PUT q", &[], "1").await.offset();
    let commit = format!(r#"{{"offset": "{end}"}}"#);
    for (line, headers, body, needs) in [
        ("PUT a", &[][..], "", "create"),
        ("PUT b", &[], "1", "create,publish"),
        ("PUT c", &[CLOSE], "", "create,seal"),
        ("PUT d", &["stream-ttl: 9999"], "", "create,delete"),
        ("PUT e", &["stream-expires-at: 2200-01-01T00:00:00Z"], "", "create,delete"),
        ("POST a", &[], "1", "publish"),
        ("POST a", &[CLOSE], "", "seal"),
        ("POST b", &[CLOSE], "1", "seal,publish"),
        ("GET a", &[], "", "read"),
        ("HEAD a", &[], "", "read"),
        ("GET /channels/a", &[], "", "read"),
        ("GET /metrics", &[], "", "read,status"),
        ("DELETE a", &[], "", "delete"),
        ("POST /v1/records/q", &[], r#"{"payload": 1}"#, "publish"),
        ("PUT /v1/cursor/q?name=c", &[], &commit, "cursors"),
        ("GET /v1/cursor/q?name=c", &[], "", "read"),
        ("GET q?from_cursor=c", &[], "", "read"),
        ("DELETE /v1/cursor/q?name=c", &[], "", "cursors"),
        ("POST /v1/jobs/q", &[], "", "read,cursors"),
        ("POST /v1/answers/q", &[], r#"{"answers": []}"#, "read,cursors"),
        ("POST /v1/records/q", &[CLOSE], r#"{"payload": 1}"#, "seal,publish"),
    ] {
        let status = async |token: &[&str]| site.call(line, &[headers, token].concat(), body).await.status();
        for lacks in needs.split(',') {
            grant(&site, &ALL.into_iter().filter(|right| *right != lacks).collect::<Vec<_>>().join(","), "");
            assert_eq!(status(&[BEARER]).await, 403, "{line} without {lacks}");
        }
        grant(&site, needs, "other/**");
        assert_eq!(status(&[BEARER]).await, 403, "{line}");
        grant(&site, needs, "");
        assert_eq!([status(&[]).await, status(&["authorization: Bearer som"]).await], [401; 2], "{line}");
        // A look-up fails without a cluster.
        let class = if line == "GET /channels/a" { 5 } else { 2 };
        assert_eq!(status(&[BEARER]).await / 100, class, "{line}");
    }
    for path in ["/", "/healthz", "/ready"] {
        site.get(path).await.is(200);
    }
}

/// NC-HTP-006
#[tokio::test]
async fn a_response_gets_no_more_records_once_its_token_lacks_the_right() {
    let site = Site::in_memory().await;
    for _ in 0..16 {
        site.send("a", &[&"x".repeat(100_000)]).await;
    }
    grant(&site, "read", "a");
    let all = site.call("GET a?format=lines", &[BEARER], "").await.is(200);
    let mut events = site.call("GET a?live=sse&offset=now", &[BEARER], "").await.is(200);
    grant(&site, "read", "b");
    site.send("a", &["secret"]).await;
    assert_eq!(events.next_is("error").await.json()["error"], "forbidden");
    events.next_is("").await;
    all.body().await.unwrap_err();
}

#[tokio::test]
async fn the_pages_data_has_only_the_channels_of_the_token() {
    let site = Site::new().await;
    site.send("public", &["x"]).await;
    site.send("hidden", &["x"]).await;
    let _receiver = site.node.receiver("hidden").cursor("c").open().await.unwrap();
    let _worker = site.node.worker("hidden").open().await.unwrap();
    assert!(site.read("/v1/node").await.contains("hidden"));
    grant(&site, "read,status", "pub*");
    let text = site.call("GET /v1/node", &[BEARER], "").await.is(200).text().await;
    assert!(text.contains("public") && !text.contains("hidden"), "{text}");
    grant(&site, "publish", "");
    site.call("GET /v1/node", &[BEARER], "").await.is(403);
    site.get("/v1/node").await.is(401).has("www-authenticate", "Bearer");
}

#[tokio::test]
async fn the_node_tells_the_current_rights_of_a_token() {
    let site = Site::in_memory().await;
    let rights = || {
        [None, Some("main"), Some("some"), Some("other"), Some("")]
            .map(|token| Some(site.node.rights(token.map(str::as_bytes))?.everywhere()))
    };
    assert_eq!(rights(), [Some(Permissions::ALL); 5]);
    grant(&site, "read", "");
    assert_eq!(rights(), [None, Some(Permissions::ALL), Some(Permissions::READ), None, None]);
}

#[tokio::test]
async fn pages_of_other_sites_can_neither_read_nor_write() {
    let site = Site::new().await;
    site.call("PUT a", &[], "").await.is(201);
    for header in [
        "origin: https://other.example",
        "origin: null",
        "origin: http://localhost:8000",
        "origin: http://app.example.com",
        "sec-fetch-site: cross-site",
        "sec-fetch-site: same-site",
        "host: other.example",
        "host: localhost.other.example",
        "host: é.example",
        "sec-fetch-site: é",
        "host: other.example:.localhost",
        "host: ]127.0.0.1[",
    ] {
        for line in ["GET a", "POST a", "PUT b", "DELETE a", "GET /v1/node", "GET /metrics"] {
            let reply = site.call(line, &[header], "").await.has("access-control-allow-origin", "");
            assert_eq!(reply.status(), 403, "{line} with {header}");
        }
    }
    for header in ["origin: http://localhost", "host: [::1]:80", "host: 127.0.0.1", "host: app.example.com"] {
        site.call("GET a", &[header], "").await.is(200);
    }
    let link = ["sec-fetch-site: cross-site", "sec-fetch-dest: document"];
    site.call("GET a", &link, "").await.is(200).has("content-security-policy", "sandbox; default-src 'none'");
    site.call("POST a", &link, "1").await.is(403);
    grant(&site, "read", "");
    site.call("GET a", &[BEARER, "host: other.example"], "").await.is(200);
}

#[tokio::test]
async fn an_allowed_origin_can_write() {
    for allowed in [
        FRIEND,
        "HTTPS://App.example.com:443/",
        "https://app.example.com:0443",
        "https://app.example.com:",
        "*",
    ] {
        let mut site = Site::in_memory().await;
        site.service = Service::builder(&site.node)
            .insecure(true)
            .allow_origin(allowed)
            .allow_origin("http://b.example")
            .open()
            .unwrap();
        for (line, status) in [("OPTIONS a", 204), ("GET a", 404), ("PUT a", 201)] {
            let reply =
                site.call(line, &[&format!("origin: {FRIEND}"), "sec-fetch-site: cross-site"], "").await;
            reply
                .is(status)
                .has("access-control-allow-origin", FRIEND)
                .has("access-control-allow-credentials", if allowed == "*" { "" } else { "true" });
        }
    }
}

#[tokio::test]
async fn a_node_that_admits_clients_by_certificate_is_not_open_to_all() {
    let dir = tempfile::tempdir().unwrap();
    let (file, own) =
        (dir.path().join("both.pem"), rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap());
    std::fs::write(&file, own.cert.pem() + &own.signing_key.serialize_pem()).unwrap();
    let node = Node::builder().data_dir(dir.path().join("data")).listen("127.0.0.1:0");
    let node = node.tls_certificate(&file, &file).tls_authorities(&file).start().await.unwrap();
    let peer = Node::builder().start().await.unwrap();
    peer.channels(node.local_addr().unwrap().to_string()).await.unwrap_err();
    assert_eq!(node.rights(None), None);
}

/// NC-ADM-070
#[tokio::test]
async fn a_service_in_a_server_that_shows_no_user_needs_a_token() {
    let mut site = Site::in_memory().await;
    site.send("a", &["secret"]).await;
    site.service = Service::builder(&site.node).open().unwrap();
    for line in ["GET a", "DELETE a", "GET /v1/node", "GET /metrics"] {
        let refusal = site.call(line, &[], "").await.is(403).text().await;
        assert!(refusal.contains("token") && refusal.contains("insecure"), "{line}: {refusal}");
    }
    site.get("/healthz").await.is(200);
    grant(&site, "read", "");
    site.call("GET a", &[BEARER], "").await.is(200);
}

/// NC-HTP-070
#[tokio::test]
async fn public_channels_open_nothing_else_to_a_cache_of_the_same_user() {
    let site = Site::new().await;
    for name in ["scores/final", "private"] {
        site.send(name, &["1"]).await;
    }
    site.service.set_public(["scores/**"]).unwrap();
    site.call("GET scores/final", &[], "").await.is(200);
    for line in ["GET private", "DELETE scores/final", "POST scores/final", "GET /v1/node", "GET /metrics"] {
        site.call(line, &[], "").await.is(401);
    }
}
