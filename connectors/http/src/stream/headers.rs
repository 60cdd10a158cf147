//! The protocol's headers, and its spelling of positions and numbers.

use std::fmt;

use hyper::header::{CONTENT_TYPE, HeaderName};
use hyper::http::request::Parts;
use netchan::{Epoch, Offset, Position};

use crate::limits::MAX_TEXT;
use crate::response::{JSON, Refusal};

pub(super) const NEXT_OFFSET: HeaderName = HeaderName::from_static("stream-next-offset");
pub(super) const UP_TO_DATE: HeaderName = HeaderName::from_static("stream-up-to-date");
pub(super) const CLOSED: HeaderName = HeaderName::from_static("stream-closed");
pub(super) const TTL: HeaderName = HeaderName::from_static("stream-ttl");
pub(super) const EXPIRES_AT: HeaderName = HeaderName::from_static("stream-expires-at");
pub(super) const STREAM_SEQ: HeaderName = HeaderName::from_static("stream-seq");
pub(super) const PRODUCER_ID: HeaderName = HeaderName::from_static("producer-id");
pub(super) const PRODUCER_EPOCH: HeaderName = HeaderName::from_static("producer-epoch");
pub(super) const PRODUCER_SEQ: HeaderName = HeaderName::from_static("producer-seq");

/// The response headers that pages of allowed origins can read. With cookies, browsers do not take `*` for all.
pub(crate) const EXPOSED: &str = "Stream-Next-Offset, Stream-Up-To-Date, Stream-Closed, Stream-Cursor, Stream-TTL, Stream-Expires-At, \
    Stream-SSE-Data-Encoding, Producer-Epoch, Producer-Seq, Producer-Expected-Seq, Producer-Received-Seq, ETag, Location, Retry-After, \
    WWW-Authenticate, Allow, *";

/// The largest whole number that JavaScript represents exactly.
const MAX_NUMBER: u64 = (1 << 53) - 1;

/// A position as the protocol's offset, whose text sorts as the positions do.
#[derive(Clone, Copy, Debug)]
pub(super) struct StreamOffset(pub(super) Position);

impl StreamOffset {
    /// Also takes the native spelling, which the format `records` has.
    pub(super) fn parse(text: &str) -> Result<Position, Refusal> {
        text.replace('_', ":")
            .parse::<Position>()
            .ok()
            .filter(|position| position.offset != Offset::NONE)
            .ok_or_else(|| Refusal::invalid("an offset is -1, now, or a value of Stream-Next-Offset"))
    }

    /// Parses the value of `If-Match`. A proxy that compresses a response marks its tag as weak, or appends `-gzip` or the like.
    pub(super) fn of_tag(tag: &str) -> Option<Position> {
        let tag = tag.strip_prefix("W/").unwrap_or(tag).trim_matches('"');
        StreamOffset::parse(
            tag.split_once('-')
                .filter(|(_, coding)| coding.bytes().all(|byte| byte.is_ascii_alphanumeric()))
                .map_or(tag, |(offset, _)| offset),
        )
        .ok()
    }

    /// Offset 0 is valid with any epoch here, but conditions and receivers take only the first.
    pub(super) fn exact(position: Position) -> Position {
        if position.offset == Offset::ZERO { Position { epoch: Epoch(0), ..position } } else { position }
    }
}

impl fmt::Display for StreamOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position { log, epoch, offset } = self.0;
        write!(f, "{:032x}_{:010}_{:020}", u128::from_be_bytes(log.0), epoch.0, offset.0)
    }
}

/// A value of `Content-Type`. Case and parameters do not count in comparisons.
#[derive(Clone, Debug)]
pub(super) struct MediaType(pub(super) String);

impl MediaType {
    pub(super) fn bytes() -> MediaType {
        MediaType("application/octet-stream".to_owned())
    }

    pub(super) fn of(request: &Parts) -> Result<Option<MediaType>, Refusal> {
        let is_name = |name: &str| {
            !name.is_empty()
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$&^_.+-".contains(&byte))
        };
        match text(request, &CONTENT_TYPE)?.map(|text| MediaType(text.to_owned())) {
            Some(given)
                if !given
                    .essence()
                    .split_once('/')
                    .is_some_and(|(kind, sub)| is_name(kind) && is_name(sub)) =>
            {
                Err(Refusal::invalid("Content-Type must be a media type, such as application/json"))
            }
            given => Ok(given),
        }
    }

    /// The message for a write of another type into a channel of this one.
    pub(super) fn advice(&self) -> String {
        format!("this channel needs the header `Content-Type: {}`", self.0)
    }

    fn essence(&self) -> &str {
        self.0.split(';').next().unwrap_or_default().trim_ascii()
    }

    pub(super) fn is_json(&self) -> bool {
        self.essence().eq_ignore_ascii_case(JSON)
    }

    /// No name for this type is registered.
    pub(super) fn is_json_lines(&self) -> bool {
        let names =
            ["application/x-ndjson", "application/ndjson", "application/jsonl", "application/x-jsonlines"];
        names.iter().any(|name| self.essence().eq_ignore_ascii_case(name))
    }

    pub(super) fn is_text(&self) -> bool {
        self.0.split('/').next().is_some_and(|kind| kind.eq_ignore_ascii_case("text"))
    }
}

impl PartialEq for MediaType {
    fn eq(&self, other: &MediaType) -> bool {
        self.essence().eq_ignore_ascii_case(other.essence())
    }
}

/// A header that is short enough to be stored.
pub(super) fn text<'a>(request: &'a Parts, name: &HeaderName) -> Result<Option<&'a str>, Refusal> {
    let mut values = request.headers.get_all(name).iter().map(|value| str::from_utf8(value.as_bytes()));
    match (values.next(), values.next()) {
        (None, _) => Ok(None),
        (Some(Ok(text)), None) if (1..=MAX_TEXT).contains(&text.len()) => Ok(Some(text)),
        _ => Err(Refusal::invalid(format!(
            "the header {name} must occur once, with 1 to {MAX_TEXT} bytes of UTF-8"
        ))),
    }
}

pub(super) fn number(request: &Parts, name: &HeaderName) -> Result<Option<u64>, Refusal> {
    let Some(text) = text(request, name)? else { return Ok(None) };
    match text.parse::<u64>() {
        Ok(number) if number <= MAX_NUMBER && number.to_string() == text => Ok(Some(number)),
        _ => Err(Refusal::invalid(format!(
            "the header {name} must be a number from 0 to {MAX_NUMBER}, without leading zeros"
        ))),
    }
}

/// Returns true if the request closes its channel.
pub(super) fn closes(request: &Parts) -> bool {
    request.headers.get(CLOSED).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"))
}
