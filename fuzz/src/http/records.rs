//! A channel's name, type and records come back as they were sent, in every form of response.

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use netchan::ChannelName;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use serde_json::value::RawValue;

use super::reads;
use super::request::{Request, bare, media_type};
use super::site::Site;
use crate::Operations;

/// A line with a channel's name, a line with its media type, and a body.
pub fn http_records(data: &[u8]) {
    let mut input = Operations::new(data);
    let (name, content_type, body) = (input.line(), input.raw_line().trim_ascii(), input.rest());
    let (Ok(valid), Ok(content_type)) = (ChannelName::new(&name), HeaderValue::from_bytes(content_type))
    else {
        return;
    };
    let path = format!("/v1/stream/{}", utf8_percent_encode(&name, NON_ALPHANUMERIC));
    let mut put = bare("PUT", &path).map(|_| Bytes::copy_from_slice(body));
    put.headers_mut().insert(CONTENT_TYPE, content_type.clone());
    let media_type = media_type(put.headers());
    let is_reserved = valid.partition().is_some() || name == "__ds" || name.starts_with("__ds/");
    let is_storable = content_type.len() <= 200 && str::from_utf8(content_type.as_bytes()).is_ok();
    let expected =
        split(&put, &media_type).filter(|_| !is_reserved && is_storable && is_media_type(&media_type));
    Site::with("*", async |site| {
        let created = site.answer(&put).await;
        assert_eq!(created.status(), if expected.is_some() { 201 } else { 400 });
        let Some(payloads) = expected else { return assert_eq!(site.channels().await, []) };
        assert_eq!(created.headers()[CONTENT_TYPE], content_type);
        assert_eq!(site.payloads(&name).await, payloads);
        for format in ["", "format=lines", "format=records"] {
            for live in ["", "live=sse&offset=-1"] {
                let get = bare("GET", &format!("{path}?{format}&{live}"));
                reads::check(&get, &site.answer(&get).await, &media_type, &payloads);
            }
        }
        // These pages are slow to make, and letters need no escaping.
        if !name.chars().all(char::is_alphanumeric) {
            check_listings(site, &name, payloads.len()).await;
        }
    });
}

/// The records in the body of a write to a channel of this type, or `None` if it must be refused.
pub(super) fn split(request: &Request, stored_type: &str) -> Option<Vec<Bytes>> {
    let body = request.body();
    if body.is_empty() {
        return Some(Vec::new());
    }
    if stored_type != "application/json" {
        return Some(vec![body.clone()]);
    }
    let text = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    let values = if media_type(request.headers()) == stored_type {
        let whole: &RawValue = serde_json::from_slice(text).ok()?;
        serde_json::from_str(whole.get()).unwrap_or(vec![whole])
    } else {
        let lines = text.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
        lines.map(|line| serde_json::from_slice(line).ok()).collect::<Option<_>>()?
    };
    Some(values.iter().map(|value| body.slice_ref(value.get().as_bytes())).collect())
}

fn is_media_type(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "/!#$&-^_.+".contains(c);
    text.chars().all(is_allowed) && text.split('/').map(str::is_empty).eq([false, false])
}

async fn check_listings(site: &Site, name: &str, end: usize) {
    let overview = site.answer(&bare("GET", "/v1/node")).await;
    assert_eq!(serde_json::from_slice::<Value>(overview.body()).expect("JSON")["channels"][0]["name"], name);
    // A name has no control characters, so a label escapes it as JSON does.
    let sample = format!("netchan_channel_next_offset{{channel={}}} {end}", Value::from(name));
    let metrics = site.answer(&bare("GET", "/metrics")).await;
    assert!(String::from_utf8_lossy(metrics.body()).lines().any(|line| line == sample), "{sample}");
}
