//! A request gets in exactly if its token, its host and the site of its page allow that.

use std::net::{Ipv4Addr, Ipv6Addr};

use hyper::Method;
use netchan::Tokens;

use super::request::{self, Request, bare, channel, header};
use super::site::Site;
use crate::Operations;

/// A line with the allowed origin, a line with the node's token or nothing, and a request.
pub fn http_access(data: &[u8]) {
    let mut input = Operations::new(data);
    let (setting, token) = (input.line(), input.raw_line());
    let Some(request) = request::parse(&mut input, "") else { return };
    Site::with(&setting, async |site| {
        let friend = origin(&setting).expect("no browser can send the origin that was accepted");
        let mut preflight = bare("OPTIONS", "/");
        preflight.headers_mut().insert("origin", friend.parse().expect("a header"));
        assert_eq!(site.answer(&preflight).await.status(), 204, "{setting} does not allow {friend}");

        // HMAC pads its key with zeros, so zeros at the end of a token do not count.
        let has_token = token.last().is_some_and(|last| *last != 0)
            && site.node.set_tokens(Tokens::new().main(token)).is_ok();
        let response = site.answer(&request).await;
        let sent = header(request.headers(), "origin");
        let allowed = sent.filter(|sent| sent.is_ascii() && (friend == "*" || friend == *sent));
        assert_eq!(header(response.headers(), "access-control-allow-origin"), allowed);
        let status = response.status().as_u16();
        if allowed.is_none() && is_from_another_site(&request) {
            return assert_eq!(status, 403);
        }
        let is_guarded =
            channel(&request).is_some() || ["/metrics", "/v1/node"].contains(&request.uri().path());
        // A malformed request may be refused before its rights are looked up.
        if is_guarded && request.method() != Method::OPTIONS && ![400, 405].contains(&status) {
            let is_trusted = host(&request).is_none_or(|host| is_trusted(host, &friend));
            assert_eq!(status == 401, has_token && bearer(&request) != Some(token));
            assert_eq!(status == 403, !has_token && !is_trusted);
        }
    });
}

fn bearer(request: &Request) -> Option<&[u8]> {
    let mut words = request.headers().get("authorization")?.as_bytes().splitn(2, |byte| *byte == b' ');
    words
        .next()
        .filter(|scheme| scheme.eq_ignore_ascii_case(b"bearer"))
        .and(words.next())
        .map(<[u8]>::trim_ascii)
}

fn host(request: &Request) -> Option<&str> {
    header(request.headers(), "host").or(request.uri().authority().map(|authority| authority.as_str()))
}

fn is_from_another_site(request: &Request) -> bool {
    let get = |name| header(request.headers(), name);
    let is_link = request.method() == Method::GET && get("sec-fetch-dest") == Some("document");
    match (get("sec-fetch-site"), get("origin")) {
        (Some(site), _) => !["same-origin", "none"].contains(&site) && !is_link,
        (None, Some(origin)) => {
            !origin.is_ascii() || origin.split_once("://").is_none_or(|(_, own)| Some(own) != host(request))
        }
        (None, None) => false,
    }
}

fn is_trusted(host: &str, friend: &str) -> bool {
    let host = host.to_ascii_lowercase();
    let is_local = name_and_port(&host).is_some_and(|(name, _)| {
        name.starts_with('[')
            || name.parse::<Ipv4Addr>().is_ok()
            || format!(".{name}").ends_with(".localhost")
    });
    is_local || friend.ends_with(&format!("://{host}"))
}

/// The value of `Origin` for a page at this URL.
fn origin(url: &str) -> Option<String> {
    if url == "*" {
        return Some(url.to_owned());
    }
    let url = url.to_ascii_lowercase();
    let (scheme, rest) = url.split_once("://").filter(|_| url.starts_with(char::is_alphabetic))?;
    let (name, port) = name_and_port(rest.split(['/', '#']).next()?)?;
    Some(match (scheme, port) {
        (_, None) | ("http", Some(80)) | ("https", Some(443)) => format!("{scheme}://{name}"),
        (_, Some(port)) => format!("{scheme}://{name}:{port}"),
    })
}

fn name_and_port(host: &str) -> Option<(String, Option<u16>)> {
    let (name, rest) = if let Some(rest) = host.strip_prefix('[') {
        let (address, rest) = rest.split_once(']')?;
        address.parse::<Ipv6Addr>().ok()?;
        (format!("[{address}]"), rest)
    } else {
        let rest = host.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "-._".contains(c));
        (host.strip_suffix(rest).filter(|name| !name.is_empty())?.to_owned(), rest)
    };
    match rest.as_bytes() {
        [] | [b':'] => Some((name, None)),
        [b':', b'0'..=b'9', ..] => Some((name, Some(rest[1..].parse().ok()?))),
        _ => None,
    }
}
