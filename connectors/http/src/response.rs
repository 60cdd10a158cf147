//! Responses: their bodies, and the form that all errors have.

use std::fmt::{self, Display, Write};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::stream::{BoxStream, Stream};
use hyper::body::{Frame, SizeHint};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue, IntoHeaderName, RETRY_AFTER};
use hyper::{HeaderMap, StatusCode};
use netchan::{Error, ErrorCause, ErrorKind};
use serde_json::{Value, json};

pub(crate) const JSON: &str = "application/json";
pub(crate) const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

pub(crate) type Response = hyper::Response<Body>;

/// The body of a response of a [`Service`](crate::Service).
pub struct Body(Kind);

enum Kind {
    Whole(Bytes),
    Streamed(BoxStream<'static, io::Result<Bytes>>),
}

impl Body {
    pub(crate) fn whole(bytes: impl Into<Bytes>) -> Body {
        Body(Kind::Whole(bytes.into()))
    }

    pub(crate) fn streamed(parts: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> Body {
        Body(Kind::Streamed(Box::pin(futures_util::StreamExt::fuse(parts))))
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match &mut self.0 {
            Kind::Whole(bytes) if bytes.is_empty() => Poll::Ready(None),
            Kind::Whole(bytes) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes))))),
            Kind::Streamed(parts) => parts.as_mut().poll_next(cx).map_ok(Frame::data),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(&self.0, Kind::Whole(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Kind::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Kind::Streamed(_) => SizeHint::default(),
        }
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Body").finish_non_exhaustive()
    }
}

pub(crate) fn empty(status: StatusCode) -> Response {
    let mut response = Response::new(Body::whole(""));
    *response.status_mut() = status;
    response
}

pub(crate) fn typed(status: StatusCode, media_type: &str, body: impl Into<Bytes>) -> Response {
    empty(status).map(|_| Body::whole(body)).with(CONTENT_TYPE, media_type)
}

pub(crate) fn plain(status: StatusCode, text: impl Into<Bytes>) -> Response {
    typed(status, PLAIN_TEXT, text)
}

/// Sets headers of a response or a refusal.
pub(crate) trait WithHeaders: Sized {
    fn header_map(&mut self) -> &mut HeaderMap;

    /// A value with control characters is left out, so that none can begin another header.
    fn with(mut self, name: impl IntoHeaderName, value: impl Display) -> Self {
        let mut text = String::with_capacity(64); // the length of an offset

        // A value that is given as a string would have to be ASCII.
        if write!(text, "{value}").is_ok()
            && let Ok(value) = HeaderValue::try_from(text.into_bytes())
        {
            self.header_map().insert(name, value);
        }
        self
    }

    /// A header that is `true` or missing.
    fn with_flag(self, name: impl IntoHeaderName, is_set: bool) -> Self {
        if is_set { self.with(name, true) } else { self }
    }
}

impl WithHeaders for Response {
    fn header_map(&mut self) -> &mut HeaderMap {
        self.headers_mut()
    }
}

/// An error for the client: a JSON object with the code `error` and a `message`.
#[derive(Clone, Debug)]
pub(crate) struct Refusal(Box<hyper::Response<Value>>);

impl Refusal {
    pub(crate) fn new(status: StatusCode, code: &str, message: impl Display) -> Refusal {
        let mut response = hyper::Response::new(json!({"error": code, "message": message.to_string()}));
        *response.status_mut() = status;
        Refusal(Box::new(response))
    }

    pub(crate) fn invalid(message: impl Display) -> Refusal {
        Refusal::new(StatusCode::BAD_REQUEST, "invalid", message)
    }

    /// A parameter or a field of the body is unknown, missing or invalid.
    pub(crate) fn wrong(field: &str, why: impl Display) -> Refusal {
        Refusal::invalid(format!("{field}: {why}")).field("field", field)
    }

    /// The same fault of a body, where that is the part `path` of a larger one.
    pub(crate) fn within(self, path: &str) -> Refusal {
        match self.json()["field"].as_str() {
            Some(field) => Refusal::invalid(format!("{path}.{}", self.message()))
                .field("field", format!("{path}.{field}")),
            None => Refusal::wrong(path, self.message()),
        }
    }

    pub(crate) fn message(&self) -> &str {
        self.json()["message"].as_str().unwrap_or_default()
    }

    pub(crate) fn conflict(message: impl Display) -> Refusal {
        Refusal::new(StatusCode::CONFLICT, "conflict", message)
    }

    pub(crate) fn forbidden(message: impl Display) -> Refusal {
        Refusal::new(StatusCode::FORBIDDEN, "forbidden", message)
    }

    pub(crate) fn not_found(message: impl Display) -> Refusal {
        Refusal::new(StatusCode::NOT_FOUND, "not_found", message)
    }

    pub(crate) fn too_large(message: impl Display) -> Refusal {
        Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
    }

    pub(crate) fn busy(message: impl Display) -> Refusal {
        Refusal::new(StatusCode::TOO_MANY_REQUESTS, "busy", message).with(RETRY_AFTER, 1)
    }

    pub(crate) fn unavailable(message: impl Display) -> Refusal {
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message).with(RETRY_AFTER, 1)
    }

    pub(crate) fn method(allowed: &str) -> Refusal {
        let message = format!("this path supports only {allowed}");
        Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "method", message).with(ALLOW, allowed)
    }

    pub(crate) fn field(mut self, name: &str, value: impl Into<Value>) -> Refusal {
        self.0.body_mut()[name] = value.into();
        self
    }

    pub(crate) fn json(&self) -> &Value {
        self.0.body()
    }

    pub(crate) fn into_response(self) -> Response {
        self.0.map(|json| Body::whole(format!("{json}\n"))).with(CONTENT_TYPE, JSON)
    }
}

impl WithHeaders for Refusal {
    fn header_map(&mut self) -> &mut HeaderMap {
        self.0.headers_mut()
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        match error.kind() {
            ErrorKind::NoChannel | ErrorKind::Deleted => {
                Refusal::not_found("this machine has no such channel; PUT creates it at /v1/stream/NAME")
            }
            ErrorKind::Target | ErrorKind::Filter | ErrorKind::BeyondEnd => Refusal::invalid(error),
            ErrorKind::Content if error.why() == Some(ErrorCause::RefusedRecord) => Refusal::invalid(error),
            ErrorKind::Partitioned { count } => {
                let message =
                    format!("the channel has {count} partitions: use one of them; the first is NAME@0");
                Refusal::new(StatusCode::CONFLICT, "partitioned", message).field("partitions", count)
            }
            ErrorKind::Sealed
            | ErrorKind::Exists
            | ErrorKind::Content
            | ErrorKind::Denied
            | ErrorKind::CursorTaken
            | ErrorKind::TooManyCursors
            | ErrorKind::Conflict { .. } => Refusal::conflict(error),
            ErrorKind::NoIndex => {
                let message =
                    "the channel has no index of its keys; `netchan set NAME --keys indexed` adds one";
                Refusal::new(StatusCode::CONFLICT, "no_index", message)
            }
            ErrorKind::Forgotten => {
                let message = "the channel has forgotten this Producer-Id or its \
                               Stream-Seq; compare with its last records, and continue with a new Producer-Id and no Stream-Seq";
                Refusal::new(StatusCode::CONFLICT, "forgotten", message)
            }
            ErrorKind::TooLarge => Refusal::too_large(error),
            ErrorKind::DiskFull => Refusal::new(StatusCode::INSUFFICIENT_STORAGE, "full", error),
            _ => Refusal::unavailable(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_keeps_any_text_without_control_characters() {
        let response = empty(StatusCode::OK).with("kept", "Köln").with("left-out", "a\r\nb: c");
        assert_eq!(response.headers()["kept"].as_bytes(), "Köln".as_bytes());
        assert_eq!(response.headers().len(), 1);
    }
}
