//! The route of keys.

use std::path::Path;

use futures_util::future::join_all;
use netchan::{Compression, Keys, Lz4, NewRecord, Partitions, Settings, Tokens};
use serde_json::{Value, json};

use crate::fixture::{BYTES, CLOSE, FRIEND, Reply, Site, TEXT};

const ABSENT: &str = "if-none-match: *";
const PRESENT: &str = "if-match: *";

fn mode(keys: Keys) -> Settings {
    Settings::default().keys(keys)
}

fn if_match(reply: &Reply) -> String {
    format!("if-match: {}", reply.header("etag"))
}

impl Site {
    /// Gives the site a JSON channel `a`.
    async fn with_channel(self, settings: Settings) -> Site {
        self.node.create("a", settings).await.unwrap();
        self.call("PUT a", &[], "").await.is(201);
        self
    }

    /// A request for a key of the channel `a`. More parameters may follow the key.
    async fn key(&self, method: &str, key: &str, headers: &[&str], body: &str) -> Reply {
        self.call(&format!("{method} /v1/key/a?key={key}"), headers, body).await
    }

    async fn value(&self, key: &str) -> String {
        self.key("GET", key, &[], "").await.is(200).text().await
    }

    async fn lines(&self, path: &str) -> Vec<Value> {
        self.read(path).await.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    async fn end(&self) -> u64 {
        self.node.info("a").await.unwrap().next.0
    }
}

/// NC-HTP-030
#[tokio::test]
async fn a_key_is_any_bytes_in_the_query_and_never_a_channel() {
    let site = Site::new().await.with_channel(mode(Keys::Indexed)).await;
    let (lookup, longest) = (site.node.lookup("a").open().await.unwrap(), "k".repeat(1024));
    let keys: [(&str, &[u8]); 6] = [
        ("", b""),
        ("%00%ff%2B%26=", b"\0\xff+&="),
        ("a+b%20c", b"a b c"),
        ("../../stream/a", b"../../stream/a"),
        ("%25ff", b"%ff"),
        (&longest, longest.as_bytes()),
    ];
    for (number, (text, bytes)) in keys.into_iter().enumerate() {
        site.key("PUT", text, &[], &number.to_string()).await.is(204);
        assert_eq!(lookup.get(bytes).await.unwrap().record.unwrap().payload, number.to_string());
        assert_eq!(site.value(text).await, number.to_string());
        site.key("DELETE", text, &[], "").await.is(204);
        assert!(lookup.get(bytes).await.unwrap().record.is_none());
    }
    let too_long = format!("?key={longest}k");
    for query in ["", "?", "?key", "?key=a&b", "?key=a&key=b", "?key=%", "?key=%f", "?key=%zz", &too_long] {
        for method in ["GET", "PUT", "DELETE"] {
            site.call(&format!("{method} /v1/key/a{query}"), &[], "").await.is(400).error("invalid").await;
        }
    }
    site.key("DELETE", "k&history=true", &[], "").await.is(400);
    site.key("DELETE", "k", &[], "1").await.is(400);
    site.key("POST", "k", &[], "1").await.is(405).has("allow", "GET, HEAD, PUT, DELETE");
    assert_eq!(site.end().await, 12);
}

/// NC-HTP-031
#[tokio::test]
async fn a_read_has_the_newest_value_and_the_end_as_its_tag() {
    for keys in [Keys::Indexed, Keys::Latest] {
        let site = Site::new().await.with_channel(mode(keys)).await;
        let end = async || format!("\"{}\"", site.call("HEAD a", &[], "").await.offset());
        site.key("GET", "ann", &[], "").await.is(404).has("etag", &end().await).error("no_key").await;
        site.get("/v1/key/b?key=ann").await.is(404).has("etag", "").error("not_found").await;
        for (key, value) in [("ann", "1"), ("ann", "[2,3]"), ("bob", "4")] {
            site.key("PUT", key, &[], value).await.is(204);
        }
        let tag = end().await;
        for (method, body) in [("GET", "[2,3]"), ("HEAD", "")] {
            let reply = site.key(method, "ann", &[], "").await.is(200).has("etag", &tag);
            let reply = reply.has("content-type", "application/json").has("content-length", "5");
            assert_eq!(reply.has("cache-control", "private, no-cache").text().await, body);
        }
        let cached = format!("if-none-match: {tag}");
        site.key("GET", "ann", &[&cached], "").await.is(304).has("etag", &tag);
        site.key("DELETE", "ann", &[], "").await.is(204);
        let reply = site.key("HEAD", "ann", &[&cached], "").await.is(404);
        reply.has("etag", &end().await).has("cache-control", "private, no-store");
        let later = site.lines(&format!("a?format=records&offset={}", tag.trim_matches('"'))).await;
        assert_eq!((later.len(), &later[0]["key"]), (1, &json!("ann")));
        assert_eq!(site.restart().await.value("bob").await, "4");
    }
}

/// NC-HTP-032
#[tokio::test]
async fn a_history_has_the_lines_of_the_stream_since_the_last_deletion() {
    let mut site = Site::new().await.with_channel(mode(Keys::Indexed)).await;
    let history = "/v1/key/a?key=ann&history=true";
    site.key("PUT", "ann", &[], "0").await.is(204);
    site.key("DELETE", "ann", &[], "").await.is(204);
    assert_eq!(site.read(history).await, "");
    // Each start begins an epoch, and the large value does not fit into a reply of the node.
    for value in [json!(1), json!("x".repeat(100_000)), json!(3)] {
        site = site.restart().await;
        site.key("PUT", "ann", &[], &value.to_string()).await.is(204);
        site.key("PUT", "bob", &[], "0").await.is(204);
    }
    let all = site.lines("a?format=records&filter=key=='ann'").await;
    assert!(all.len() == 5 && site.lines(history).await == all[2..]);
    let reply = site.get(history).await.has("content-type", "application/x-ndjson");
    site.key("PUT", "ann", &[&if_match(&reply)], "4").await.is(204);
}

/// NC-HTP-033
#[tokio::test]
async fn a_value_has_the_type_of_its_channel() {
    let site = Site::new().await.with_channel(mode(Keys::Indexed)).await;
    for (headers, body, status) in
        [(&[][..], "", 400), (&[], "1 2", 400), (&[], "{", 400), (&[TEXT], "1", 409)]
    {
        site.key("PUT", "k", headers, body).await.is(status);
    }
    site.key("PUT", "k", &["content-encoding: gzip"], "1").await.is(415);
    for header in ["stream-ttl: 5", "producer-id: p", CLOSE] {
        site.key("PUT", "k", &[header], "1").await.is(400).error("unsupported").await;
    }
    assert_eq!(site.end().await, 0);
    site.key("PUT", "k", &[], "\u{feff} [] ").await.is(204);
    assert_eq!(site.value("k").await, "[]");

    site.copy_into("a", [NewRecord::new("<html>").key("k")]).await;
    let invalid = site.key("GET", "k", &[], "").await.is(422);
    site.key("PUT", "k", &[&if_match(&invalid)], "1").await.is(204);

    // Neither a value nor a header of its record chooses the type, and a channel of HTML cannot run.
    site.node.create("b", mode(Keys::Latest)).await.unwrap();
    let sender = site.node.sender("b").open().await.unwrap();
    sender.append([NewRecord::new("<html>").key("k").header("content-type", "text/html")]).await.unwrap();
    let reply = site.get("/v1/key/b?key=k").await.has("content-type", "application/octet-stream");
    reply
        .has("x-content-type-options", "nosniff")
        .has("content-security-policy", "sandbox; default-src 'none'");
    site.call("PUT /v1/key/b?key=k", &[BYTES], "").await.is(204);
    assert_eq!(site.read("/v1/key/b?key=k").await, "");
}

/// NC-HTP-033
#[tokio::test]
async fn typed_values_are_json_and_transformed_ones_are_their_stored_bytes() {
    let site = Site::new().await;
    let plain = site.node.sender("a").settings(mode(Keys::Latest)).json::<u32>().open().await.unwrap();
    site.key("PUT", "k", &[], "7").await.is(204);
    let lookup = site.node.lookup("a").json::<u32>().open().await.unwrap();
    assert_eq!(lookup.get("k").await.unwrap().record.unwrap().value, 7);
    drop(plain);

    site.node.sender("b").settings(mode(Keys::Latest)).json::<u32>().transform(Lz4).open().await.unwrap();
    site.call("PUT /v1/key/b?key=k", &[], "7").await.is(409);
    site.call("PUT /v1/key/b?key=k", &[BYTES], "as stored").await.is(204);
    let reply = site.get("/v1/key/b?key=k").await.has("content-type", "application/octet-stream");
    assert_eq!([reply.text().await, site.read("b").await], ["as stored"; 2]);
}

/// NC-HTP-039
#[tokio::test]
async fn a_deletion_is_null_in_a_stream_of_json() {
    let site = Site::new().await.with_channel(mode(Keys::Latest)).await;
    for (method, body) in [("PUT", "1"), ("DELETE", ""), ("PUT", "2")] {
        site.key(method, "k", &[], body).await.is(204);
    }
    assert_eq!([site.read("a").await, site.read("a?format=lines").await], ["[1,null,2]", "1\nnull\n2\n"]);
    assert!(site.read("a?format=records").await.contains("netchan-deleted"));
}

async fn try_conditions(site: &Site) {
    let empty = format!("if-match: {}", site.call("HEAD a", &[], "").await.offset());
    site.key("PUT", "bob", &[&empty], "0").await.is(204);
    let missing = if_match(&site.key("GET", "ann", &[], "").await.is(404));
    site.key("PUT", "ann", &[PRESENT], "0").await.is(412).error("no_key").await;
    let first = if_match(&site.key("PUT", "ann", &[&missing], "1").await.is(204));
    site.key("PUT", "ann", &[&missing], "0").await.is(412).has("etag", "").error("changed").await;
    site.key("PUT", "ann", &[ABSENT], "0").await.is(412).error("exists").await;
    site.key("PUT", "bob", &[PRESENT], "1").await.is(204);
    let second = if_match(&site.key("PUT", "ann", &[&first.replace(": ", ": W/")], "2").await.is(204));
    site.key("DELETE", "ann", &[&first], "").await.is(412);
    assert_eq!(site.value("ann").await, "2");
    let deleted = if_match(&site.key("DELETE", "ann", &[&second], "").await.is(204));
    site.key("DELETE", "ann", &[PRESENT], "").await.is(412);
    site.key("PUT", "ann", &[ABSENT], "3").await.is(204);
    site.key("PUT", "ann", &[&deleted], "0").await.is(412);
    let foreign = format!("if-match: {}_0_0", "1".repeat(32));
    site.key("PUT", "new", &[&foreign], "0").await.is(412);
    let list = format!("{first}, \"1\"");
    for headers in [&["if-match: 7"][..], &[&list], &["if-none-match: \"1\""], &[ABSENT, PRESENT]] {
        site.key("PUT", "ann", headers, "0").await.is(400);
    }
    assert_eq!(site.end().await, 6);
}

/// NC-HTP-034
#[tokio::test]
async fn a_condition_holds_while_its_own_key_is_unchanged() {
    for keys in [Keys::Indexed, Keys::Latest] {
        let site = Site::new().await.with_channel(mode(keys)).await;
        try_conditions(&site).await;
        let tag = if_match(&site.key("PUT", "ann", &[], "4").await);
        site.restart().await.key("PUT", "ann", &[&tag], "5").await.is(204);
    }
}

/// Eight clients add to one counter, each by the tag of its own last write for as long as that works.
async fn count_together(site: &Site) {
    let created = join_all((0..8).map(async |_| site.key("PUT", "n", &[ABSENT], "0").await.status())).await;
    assert_eq!([204, 412].map(|status| created.iter().filter(|it| **it == status).count()), [1, 7]);
    join_all((0..8).map(async |_| {
        let (mut known, mut added) = (None, 0);
        while added < 5 {
            let (tag, count) = match known.take() {
                Some(known) => known,
                None => {
                    let reply = site.key("GET", "n", &[], "").await.is(200);
                    (if_match(&reply), reply.json().await.as_u64().unwrap())
                }
            };
            let reply = site.key("PUT", "n", &[&tag], &(count + 1).to_string()).await;
            if reply.status() != 412 {
                (known, added) = (Some((if_match(&reply.is(204)), count + 1)), added + 1);
            }
        }
    }))
    .await;
    assert_eq!(site.value("n").await, "40");
}

/// NC-HTP-034, NC-HTP-035
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writers_lose_no_update() {
    count_together(&Site::new().await.with_channel(mode(Keys::Latest)).await).await;
}

/// NC-HTP-035
#[tokio::test(flavor = "multi_thread")]
async fn the_tag_of_a_write_is_the_position_right_after_its_record() {
    let site = Site::new().await.with_channel(mode(Keys::Indexed)).await;
    let put =
        async |n: u64| site.key("PUT", "k", &[], &n.to_string()).await.is(204).header("etag").to_owned();
    let tags = join_all((0..30).map(put)).await;
    let values: Vec<usize> = serde_json::from_str(&site.read("a").await).unwrap();
    for (offset, value) in (1..).zip(values) {
        assert!(tags[value].ends_with(&format!("_{offset:020}\"")), "{} at {offset}", tags[value]);
    }
}

/// NC-HTP-036
#[tokio::test]
async fn each_request_for_a_key_needs_exactly_its_rights() {
    const ALL: [&str; 6] = ["read", "status", "publish", "create", "seal", "delete"];
    let site = Site::new().await.with_channel(mode(Keys::Latest)).await;
    for (method, key, headers, body, needs) in [
        ("PUT", "k", &[][..], "1", "publish"),
        ("PUT", "new", &[ABSENT], "1", "publish,read"),
        ("GET", "k", &[], "", "read"),
        ("HEAD", "k", &[], "", "read"),
        ("GET", "k&history=true", &[], "", "read"),
        ("DELETE", "new", &[PRESENT], "", "publish,read"),
        ("DELETE", "k", &[], "", "publish"),
    ] {
        let status = async |rights: &str, channels: &str| {
            site.node.set_tokens(Tokens::new().grant_on("some", rights.parse().unwrap(), channels)).unwrap();
            site.key(method, key, &[headers, &["authorization: Bearer some"]].concat(), body).await.status()
        };
        for lacks in needs.split(',') {
            let others: Vec<_> = ALL.into_iter().filter(|right| *right != lacks).collect();
            assert_eq!(status(&others.join(","), "a").await, 403, "{method} without {lacks}");
        }
        assert_eq!([status(needs, "b").await, status(needs, "a").await / 100], [403, 2], "{method}");
        site.key(method, key, headers, body).await.is(401);
    }
}

/// NC-HTP-036
#[tokio::test]
async fn origins_and_signed_tokens_apply_to_keys() {
    let site = Site::new().await.with_channel(mode(Keys::Latest)).await;
    let origin = format!("origin: {FRIEND}");
    let asks = [&origin, "access-control-request-method: PUT", "access-control-request-headers: if-match"];
    let allowed = site.key("OPTIONS", "k", &asks, "").await.has("access-control-allow-headers", "if-match");
    assert!(allowed.header("access-control-allow-methods").contains("PUT, POST, DELETE"));
    for (method, body, status) in [("GET", "", 404), ("DELETE", "", 204), ("PUT", "1", 204)] {
        site.key(method, "k", &["origin: https://other.example"], body).await.is(403);
        let reply = site.key(method, "k", &[&origin], body).await.is(status);
        assert!(
            reply
                .has("access-control-allow-origin", FRIEND)
                .header("access-control-expose-headers")
                .contains("ETag")
        );
    }
    site.service.set_jwt_keys([[1; 32]]).unwrap();
    let token = crate::signed::sign(&[1; 32], json!({}));
    assert_eq!(site.value(&format!("k&token={token}")).await, "1");
    site.key("DELETE", &format!("k&token={token}"), &[], "").await.is(403);
    site.key("GET", "k", &[], "").await.is(401);
}

/// NC-HTP-037
#[tokio::test]
async fn what_a_channel_cannot_do_with_keys_is_refused_by_name() {
    let site = Site::new().await.with_channel(Settings::default()).await;
    let tag = if_match(&site.key("PUT", "k", &[], "1").await.is(204));
    for (method, key, headers) in [
        ("GET", "k", &[][..]),
        ("GET", "k&history=true", &[]),
        ("DELETE", "k", &[&*tag]),
        ("DELETE", "k", &[PRESENT]),
    ] {
        site.key(method, key, headers, "").await.is(409).error("no_index").await;
    }
    site.node.change("a", mode(Keys::Indexed)).await.unwrap();
    site.key("PUT", "k", &[&tag], "2").await.is(204);
    site.node.seal("a").await.unwrap();
    site.key("PUT", "k", &[], "3").await.is(409).has("stream-closed", "true").error("closed").await;
    assert_eq!(site.value("k").await, "2");
    site.call("PUT /v1/key/b?key=k", &[], "1").await.is(404).error("not_found").await;
    assert!(!site.has("b").await);
}

async fn try_records_without_a_key(site: &Site) {
    site.node.create("b", mode(Keys::Latest)).await.unwrap();
    site.call("PUT b", &[], "1").await.is(409).error("needs_key").await;
    site.call("PUT b", &[], "").await.is(201);
    let producer = ["producer-id: p", "producer-epoch: 0", "producer-seq: 0"];
    for headers in [&[][..], &producer, &["stream-seq: 1"], &[CLOSE]] {
        site.call("PUT /v1/key/b?key=k", &[], "1").await.is(204);
        site.call("POST b", headers, "2").await.is(409).error("needs_key").await;
    }
    site.call("POST b", &[CLOSE], "").await.is(204);
    assert_eq!(site.read("b").await, "[1,1,1,1]");
}

/// NC-HTP-037
#[tokio::test]
async fn a_channel_of_latest_records_takes_none_from_the_stream_route() {
    try_records_without_a_key(&Site::new().await).await;
}

/// The service has handles of each channel when a native program replaces it with the next.
async fn try_new_logs(site: &Site) {
    for count in [0, 0, 4, 3, 7, 0] {
        let partitions = Partitions::new(count).ok();
        site.node.create("c", mode(Keys::Indexed).partitions(partitions)).await.unwrap();
        for key in ["ann", "bob", "cay", "dan"] {
            let (get, put) = (format!("/v1/key/c?key={key}"), format!("PUT /v1/key/c?key={key}"));
            if key != "ann" {
                site.get(&get).await.is(404).error("no_key").await;
            }
            let tag = if_match(&site.call(&put, &[BYTES], "old").await.is(204));
            site.call(&put, &[BYTES, &tag], key).await.is(204);
            let number = partitions.map(|count| format!("@{}", count.of_key(key.as_bytes())));
            let own = format!("/v1/key/c{}?key={key}", number.unwrap_or_default());
            assert_eq!([site.read(&get).await, site.read(&own).await], [key; 2]);
        }
        site.node.delete("c").await.unwrap();
    }
    site.get("/v1/key/c?key=ann").await.is(404).error("not_found").await;
    site.call("DELETE /v1/key/c?key=ann", &[], "").await.is(404).error("not_found").await;
}

/// NC-HTP-038
#[tokio::test]
async fn a_key_goes_to_its_partition_of_the_present_channel() {
    try_new_logs(&Site::new().await).await;
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn keys_work_over_kept_connections_while_another_program_has_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let mut owner = crate::handover::start_owner(dir.path());
    let site = Site::start(netchan::Node::builder().shared(true), dir).await;
    let site = site.with_channel(mode(Keys::Latest)).await;
    assert!(site.node.gateway().is_none());
    try_conditions(&site).await;

    let counter = async |counter| site.node.status("").await.unwrap().counters.get(counter).unwrap();
    let before = counter(netchan::Counter::CONNECTIONS_ACCEPTED).await;
    count_together(&site).await;
    let accepted = counter(netchan::Counter::CONNECTIONS_ACCEPTED).await - before;
    // Asking for the counter takes one, and a busy machine may let the handles go idle.
    assert!((1..10).contains(&accepted), "{accepted} connections");

    try_records_without_a_key(&site).await;
    try_new_logs(&site).await;
    let tag = if_match(&site.key("PUT", "ann", &[], "4").await.is(204));
    assert!(tokio::task::spawn_blocking(move || owner.wait()).await.unwrap().unwrap().success());
    site.key("PUT", "ann", &[&tag], "5").await.is(204);
    assert_eq!(site.value("ann").await, "5");
}

#[tokio::test]
async fn values_and_histories_have_their_limits() {
    let site = Site::in_memory().await;
    site.node.create("a", mode(Keys::Indexed)).await.unwrap();
    let largest = "x".repeat(16 << 20);
    site.key("PUT", "k", &[BYTES], &format!("{largest}x")).await.is(413);
    site.key("PUT", "small", &[BYTES], "1").await.is(204);
    for _ in 0..2 {
        site.key("PUT", "k", &[BYTES], &largest).await.is(204);
    }
    site.key("GET", "k&history=true", &[], "").await.is(422).error("too_long").await;
    let mut unread = Vec::new();
    for _ in 0..8 {
        unread.push(site.key("GET", "k", &[], "").await.is(200));
    }
    site.key("GET", "k", &[], "").await.is(429).has("retry-after", "1");
    assert_eq!(site.value("small").await, "1");
    unread.pop();
    assert!(site.value("k").await == largest);
}

fn index_files(path: &Path) -> usize {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| index_files(&entry.unwrap().path())).sum(),
        Err(_) => path.extension().is_some_and(|extension| extension == "keys").into(),
    }
}

#[tokio::test]
async fn a_filter_for_one_key_has_the_records_and_offsets_of_a_full_read() {
    for compression in [Compression::None, Compression::Lz4] {
        let settings = mode(Keys::Indexed).compression(compression).segment_bytes(4096);
        let mut site = Site::new().await.with_channel(settings).await;
        let mut wanted = Vec::new();
        for batches in [0..30_u64, 30..60] {
            let sender = site.node.sender("a").open().await.unwrap();
            for batch in batches {
                // Whole segments lack the key, and some batches have it twice.
                let has_key = |n: &u64| batch % 10 < 4 && n.is_multiple_of(31);
                let numbers = batch * 50..(batch + 1) * 50;
                wanted.extend(numbers.clone().filter(has_key));
                let key = |n| if has_key(&n) { "ann".to_owned() } else { format!("ann{}", n % 97) };
                let value = |n: u64| json!([n, n.wrapping_mul(0x9e37_79b9_7f4a_7c15)]).to_string();
                sender.append(numbers.map(|n| NewRecord::new(value(n)).key(key(n)))).await.unwrap();
            }
            drop(sender);
            site = site.restart().await;
        }
        // A lookup waits until the index is complete.
        site.key("HEAD", "ann", &[], "").await.is(200);
        let mut all = site.lines("a?format=records").await;
        all.retain(|line| line["key"] == "ann");
        assert!(all.iter().map(|line| line["offset"].as_u64().unwrap()).eq(wanted));
        let (filtered, end) =
            ("a?format=records&filter=key=='ann'", site.call("HEAD a", &[], "").await.offset());
        assert_eq!(site.lines(filtered).await, all);
        for (at, line) in all.iter().enumerate() {
            let rest = format!("{filtered}&offset={}", line["position"].as_str().unwrap());
            assert_eq!(site.lines(&rest).await, all[at + 1..]);
            site.get(&rest).await.has("stream-next-offset", &end);
        }
        site.get("a?filter=key=='nobody'")
            .await
            .has("stream-next-offset", &end)
            .has("stream-up-to-date", "true");
        let mut events = site.get("a?filter=key=='new'&live=sse&offset=-1").await;
        let tag = site.key("PUT", "new", &[], "1").await.header("etag").replace('"', "");
        let event = events.next_is("data").await;
        assert_eq!([event.data, event.id], ["[1]", &tag]);
        let runs = index_files(site.stop().await.path());
        assert!(runs > 10, "{runs} index files");
    }
}

#[tokio::test]
async fn the_overview_has_the_mode_and_no_minimum_for_it() {
    let site = Site::in_memory().await;
    for keys in [Keys::None, Keys::Indexed, Keys::Latest] {
        site.node.create(keys.to_string(), mode(keys)).await.unwrap();
        let settings = &site.get(&format!("/v1/node?channel={keys}")).await.json().await["settings"];
        assert_eq!([&settings["keys"], &settings["keep_records"]], [&json!(keys.to_string()), &Value::Null]);
    }
}
