//! In any series of requests, each response agrees with what the node has stored, and a refused request stores nothing.

use bytes::Bytes;
use hyper::Method;
use jiff::Timestamp;

use super::request::{self, Request, bare, channel, header, media_type};
use super::site::{Response, Site};
use super::{notes, reads, records};
use crate::Operations;

const MAX_REQUESTS: usize = 6;

/// Requests as text. If the first has the method `NOTE`, its body is stored as the state of an earlier run.
pub fn http_protocol(data: &[u8]) {
    let mut input = Operations::new(data);
    let Some(first) = request::parse(&mut input, "") else { return };
    Site::with("*", async |site| {
        let has_note = first.method() == "NOTE";
        let is_unknown = has_note && notes::store(site, &first).await;
        let (mut next, mut log) = (Some(first), String::new());
        for _ in 0..MAX_REQUESTS {
            let Some(request) = next else { break };
            let before = site.channels().await;
            let response = site.answer(&request).await;
            // A panic in a task of the service is a 503 too.
            if response.status().is_server_error() {
                let text = String::from_utf8_lossy(response.body());
                assert!(
                    text.contains("no cluster") || (is_unknown && text.contains("unknown format")),
                    "{text}"
                );
            }
            // A note can seal or delete its channel at any request, and can have a type that no header can carry.
            if !has_note {
                check(site, &request, &response, &before).await;
            }
            if let Some((id, _)) =
                header(response.headers(), "stream-next-offset").and_then(|it| it.split_once('_'))
            {
                log = id.to_owned();
            }
            next = request::parse(&mut input, &log);
        }
    });
}

async fn check(site: &Site, request: &Request, response: &Response, before: &[(String, u64, bool)]) {
    if request.method().is_safe() || !response.status().is_success() {
        assert_eq!(site.channels().await, before);
    }
    let Some(name) = channel(request).filter(|_| response.status().is_success()) else { return };
    let stored_type = async || media_type(site.answer(&bare("HEAD", request.uri().path())).await.headers());
    match *request.method() {
        Method::GET if response.status() == 200 => {
            reads::check(request, response, &stored_type().await, &site.payloads(&name).await);
        }
        Method::PUT | Method::POST => {
            let start =
                before.iter().find(|(known, ..)| *known == name).map_or(0, |(_, end, _)| *end as usize);
            check_write(request, response, &stored_type().await, start, &site.payloads(&name).await[start..]);
        }
        Method::DELETE => assert!(site.channels().await.iter().all(|(known, ..)| *known != name)),
        _ => {}
    }
}

fn check_write(request: &Request, response: &Response, stored_type: &str, start: usize, stored: &[Bytes]) {
    let both = |name| [request.headers(), response.headers()].map(|headers| header(headers, name));
    let assert_echo = |name| assert_eq!(both(name)[0], both(name)[1], "{name}");
    assert_eq!(both("stream-next-offset")[1].map(reads::offset), Some(start + stored.len()));
    let is_put = request.method() == Method::PUT;
    let is_repeated = match is_put {
        true => response.status() == 200,
        false => response.status() == 204 && request.headers().contains_key("producer-id"),
    };
    if is_repeated {
        return assert!(stored.is_empty());
    }
    assert_eq!(records::split(request, stored_type).as_deref(), Some(stored));
    let mut encodings = request.headers().get_all("content-encoding").iter();
    assert!(
        encodings.all(|it| it.as_bytes().eq_ignore_ascii_case(b"identity")),
        "an encoded body was stored"
    );
    let [closes, closed] =
        both("stream-closed").map(|it| it.is_some_and(|it| it.eq_ignore_ascii_case("true")));
    assert_eq!(closes, closed);
    if is_put {
        assert_echo("stream-ttl");
        let [sent, kept] =
            both("stream-expires-at").map(|time| time.map(|time| time.parse::<Timestamp>().ok()));
        // jiff takes a leap second for the second before it.
        assert!(sent == kept || both("stream-expires-at")[0].is_some_and(|time| time.contains(":60")));
    } else {
        assert_echo("producer-epoch");
        assert_echo("producer-seq");
        if let Some(tag) = header(request.headers(), "if-match").filter(|tag| *tag != "*") {
            assert_eq!(reads::offset(tag.trim_matches('"')), start);
        }
    }
}
