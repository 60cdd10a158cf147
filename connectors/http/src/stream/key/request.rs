//! The parameters and the conditions of a request for a key.

use bytes::Bytes;
use hyper::header::{IF_MATCH, IF_NONE_MATCH};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use netchan::{Permissions, Position};
use netchan_proto::limits::MAX_LOOKUP_KEY;
use percent_encoding::percent_decode_str;

use crate::access::header;
use crate::response::Refusal;
use crate::stream::headers::{
    self, CLOSED, EXPIRES_AT, MediaType, PRODUCER_ID, STREAM_SEQ, StreamOffset, TTL,
};

pub(in crate::stream) struct KeyRequest {
    pub(in crate::stream) key: Bytes,
    pub(super) action: Action,
}

pub(super) enum Action {
    Get { if_none_match: String },
    History,
    Put(Option<MediaType>, Condition),
    Delete(Condition),
}

/// The precondition of a write.
#[derive(Clone, Copy)]
pub(super) enum Condition {
    None,
    Unchanged(Position),
    /// The key has a value, or with `false` it has none.
    Exists(bool),
}

impl KeyRequest {
    pub(in crate::stream) fn parse(request: &Parts) -> Result<KeyRequest, Refusal> {
        let is_read = match request.method {
            Method::GET | Method::HEAD => true,
            Method::PUT | Method::DELETE => false,
            _ => return Err(Refusal::method("GET, HEAD, PUT, DELETE")),
        };
        let (key, wants_history) = parameters(request.uri.query().unwrap_or_default())?;
        let action = match (is_read, wants_history) {
            (true, true) => Action::History,
            (true, false) => {
                Action::Get { if_none_match: header(request, IF_NONE_MATCH).unwrap_or_default().to_owned() }
            }
            (false, true) => return Err(Refusal::invalid("a history can only be read")),
            _ if request.method == Method::PUT => Action::Put(MediaType::of(request)?, condition(request)?),
            _ => Action::Delete(condition(request)?),
        };
        Ok(KeyRequest { key, action })
    }

    /// A deletion is a record like any other. A condition with `*` looks the key up, and its outcome tells whether the key exists.
    pub(super) fn needs(&self) -> Permissions {
        match self.action {
            Action::Get { .. } | Action::History => Permissions::READ,
            Action::Put(_, Condition::Exists(_)) | Action::Delete(Condition::Exists(_)) => {
                Permissions::PUBLISH.and(Permissions::READ)
            }
            Action::Put(..) | Action::Delete(_) => Permissions::PUBLISH,
        }
    }

    pub(super) fn is_read(&self) -> bool {
        matches!(self.action, Action::Get { .. } | Action::History)
    }
}

/// Returns the key, and true for a history. Unknown parameters are refused: with an `&` left in a key, the request would hit another key.
fn parameters(query: &str) -> Result<(Bytes, bool), Refusal> {
    let (mut key, mut history) = (None, None);
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').map_or((pair, None), |(name, value)| (name, Some(value)));
        let earlier = match (name, value) {
            ("key", Some(value)) => key.replace(value),
            ("history", Some(value @ ("true" | "false"))) => history.replace(value),
            ("token", Some(_)) => None,
            _ => {
                let message =
                    "the parameters are key=KEY, history=true and token=TOKEN; write an & in a key as %26";
                return Err(Refusal::wrong(name, message));
            }
        };
        if earlier.is_some() {
            return Err(Refusal::wrong(name, "it occurs twice"));
        }
    }
    let key = key.ok_or_else(|| Refusal::wrong("key", "it is missing: use /v1/key/NAME?key=KEY"))?;
    Ok((decode(key)?, history == Some("true")))
}

/// Decodes a value of a form to its bytes. `form_urlencoded` would replace those that are not UTF-8.
fn decode(text: &str) -> Result<Bytes, Refusal> {
    let is_escape =
        |rest: &str| rest.as_bytes().get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit));
    if !text.split('%').skip(1).all(is_escape) {
        return Err(Refusal::wrong("key", "two hexadecimal digits must follow each %; write a % as %25"));
    }
    let key: Vec<u8> = percent_decode_str(&text.replace('+', " ")).collect();
    if key.len() > MAX_LOOKUP_KEY {
        return Err(Refusal::wrong("key", format!("it has at most {MAX_LOOKUP_KEY} bytes")));
    }
    Ok(key.into())
}

fn condition(request: &Parts) -> Result<Condition, Refusal> {
    // A client must not believe that its key will expire, or that its retry is recognised.
    let of_streams = [PRODUCER_ID, STREAM_SEQ, CLOSED, TTL, EXPIRES_AT];
    if let Some(name) = of_streams.iter().find(|name| request.headers.contains_key(*name)) {
        let message = format!("the header {name} does not apply to a key");
        return Err(Refusal::new(StatusCode::BAD_REQUEST, "unsupported", message));
    }
    match (headers::text(request, &IF_MATCH)?, headers::text(request, &IF_NONE_MATCH)?) {
        (None, None) => Ok(Condition::None),
        (Some("*"), None) => Ok(Condition::Exists(true)),
        (None, Some("*")) => Ok(Condition::Exists(false)),
        (Some(tag), None) => position(tag).map(Condition::Unchanged),
        (None, Some(_)) => Err(Refusal::invalid("in a write, If-None-Match must be *")),
        (Some(_), Some(_)) => Err(Refusal::invalid("If-Match and If-None-Match cannot be combined")),
    }
}

fn position(tag: &str) -> Result<Position, Refusal> {
    let position = StreamOffset::of_tag(tag).ok_or_else(|| {
        Refusal::invalid("If-Match must be *, one ETag of this route, or a Stream-Next-Offset")
    })?;
    Ok(StreamOffset::exact(position))
}

/// The `ETag` of a position.
pub(super) fn tag(position: Position) -> String {
    format!("\"{}\"", StreamOffset(position))
}
