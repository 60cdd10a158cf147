//! Requests as text: a line with the method and the target, a line for each header, an empty line, and a line with the body.

use bytes::Bytes;
use hyper::HeaderMap;
use percent_encoding::percent_decode_str;

use crate::Operations;

pub(super) type Request = hyper::Request<Bytes>;

/// Returns `None` for a request that hyper would refuse. `LOG` in the head stands for `log`, which no fuzzer can guess.
pub(super) fn parse(input: &mut Operations<'_>, log: &str) -> Option<Request> {
    let line = input.line().replace("LOG", log);
    let (method, target) = line.split_once(' ')?;
    let mut request = hyper::Request::builder().method(method).uri(target);
    while let line @ [_, ..] = input.raw_line() {
        let colon = line.iter().position(|byte| *byte == b':')?;
        let (name, value) = (&line[..colon], line[colon + 1..].trim_ascii());
        request = match str::from_utf8(value) {
            Ok(text) => request.header(name, text.replace("LOG", log).into_bytes()),
            Err(_) => request.header(name, value),
        };
    }
    request.body(Bytes::copy_from_slice(input.raw_line())).ok()
}

pub(super) fn bare(method: &str, target: &str) -> Request {
    hyper::Request::builder().method(method).uri(target).body(Bytes::new()).expect("a valid request")
}

/// The first value of a header. One that is not UTF-8 is still present.
pub(super) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| str::from_utf8(value.as_bytes()).unwrap_or("\u{fffd}"))
}

pub(super) fn parameter(request: &Request, name: &str) -> Option<String> {
    let pairs = request.uri().query()?.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.filter(|(key, _)| decoded(key) == name).map(|(_, value)| decoded(&value.replace('+', " "))).next()
}

pub(super) fn channel(request: &Request) -> Option<String> {
    decoded(request.uri().path()).strip_prefix("/v1/stream/").map(str::to_owned)
}

/// The `Content-Type` in lower case and without parameters.
pub(super) fn media_type(headers: &HeaderMap) -> String {
    let whole = header(headers, "content-type").unwrap_or_default();
    whole.split(';').next().unwrap_or_default().trim_ascii().to_ascii_lowercase()
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
