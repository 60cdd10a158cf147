//! The parameters of a read. Unknown ones are ignored, as the protocol demands.

use std::time::{SystemTime, UNIX_EPOCH};

use hyper::Version;
use hyper::header::IF_NONE_MATCH;
use hyper::http::request::Parts;
use netchan::{CursorName, Offset, Start};
use netchan_formats::time::{self, When};

use super::headers::StreamOffset;
use crate::access::{header, is_proxied};
use crate::response::Refusal;

/// Cursors count intervals of this many seconds since 2024-10-09.
const CURSOR_INTERVAL: u64 = 20;
const CURSOR_EPOCH: u64 = 1_728_432_000;
/// The cursor of a public channel rises by this for each record. Readers that were up to so many responses apart agree again after it.
const CURSOR_STEP: u64 = 1024;
/// The names of a read in lists of receivers. `page/consumers.js` knows both.
pub(super) const PEER: &str = "this program";
const PAGE_PEER: &str = "the web page";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Live {
    No,
    LongPoll,
    Events,
}

/// Our additions to the protocol's own form of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Format {
    Lines,
    Records,
}

#[derive(Debug)]
pub(super) struct Query {
    pub(super) start: Start,
    /// The node's cursor whose position takes the place of `start`, if it exists.
    pub(super) from_cursor: Option<CursorName>,
    pub(super) live: Live,
    pub(super) format: Option<Format>,
    pub(super) filter: Option<String>,
    pub(super) if_none_match: String,
    /// It looks like a client of the protocol, which asks for the rest of a response that ends early.
    pub(super) asks_again: bool,
    /// No proxy seems to stand between. HTTP/1.0 counts as a sign of one, since nginx adds no header by default.
    is_direct: bool,
    pub(super) peer: &'static str,
    cursor: Option<u64>,
}

impl Query {
    pub(super) fn parse(request: &Parts) -> Result<Query, Refusal> {
        let get = |name: &str| {
            let all = form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes());
            let mut values = all.filter(|(key, _)| key == name).map(|(_, value)| value.into_owned());
            match (values.next(), values.next()) {
                (value, None) => Ok(value),
                _ => Err(Refusal::invalid(format!("the parameter {name} occurs twice"))),
            }
        };
        let live = match get("live")?.as_deref() {
            None | Some("false") => Live::No,
            Some("long-poll") => Live::LongPoll,
            Some("sse") => Live::Events,
            Some(_) => return Err(Refusal::invalid("live must be long-poll or sse")),
        };
        let format = match get("format")?.as_deref() {
            None => None,
            Some("lines") => Some(Format::Lines),
            Some("records") => Some(Format::Records),
            Some(_) => return Err(Refusal::invalid("format must be lines or records")),
        };
        let beginning = beginning(get("since")?, get("last")?)?;
        let from_cursor = get("from_cursor")?.map(|name| CursorName::new(&name)).transpose();
        let from_cursor = from_cursor.map_err(|why| Refusal::wrong("from_cursor", why))?;
        // Replacements for `EventSource` send the parameter, since a header would need a preflight request.
        let parameter = if live == Live::Events { get("lastEventId")? } else { None };
        let resumed = [header(request, "last-event-id"), parameter.as_deref()].into_iter().flatten();
        let resumed = resumed.filter(|_| live == Live::Events).find(|id| !id.is_empty());
        // Clients repeat the other parameters with each new offset, so the offset comes first.
        let start = match resumed.or(get("offset")?.as_deref()) {
            None if live != Live::No && beginning.is_none() && from_cursor.is_none() => {
                return Err(Refusal::invalid(
                    "a live read needs a start: offset=now, offset=-1, since, last or from_cursor",
                ));
            }
            None | Some("-1") => beginning.unwrap_or(Start::Earliest),
            Some("now") => Start::Latest,
            Some(offset) => Start::Resume(StreamOffset::parse(offset)?),
        };
        Ok(Query {
            start,
            from_cursor: from_cursor.filter(|_| !matches!(start, Start::Resume(_))),
            live,
            format,
            filter: get("filter")?.filter(|filter| !filter.is_empty()),
            if_none_match: header(request, IF_NONE_MATCH).unwrap_or_default().to_owned(),
            asks_again: format.is_none() && get("offset")?.is_some(),
            is_direct: request.version >= Version::HTTP_11 && !is_proxied(&request.headers),
            peer: if request.headers.contains_key("netchan-page") { PAGE_PEER } else { PEER },
            cursor: get("cursor")?.and_then(|cursor| cursor.parse().ok()),
        })
    }

    /// The part of the request that is not open to all in a public channel. It costs a scan, or tells of the node's other readers.
    pub(super) fn private_part(&self) -> Option<&'static str> {
        let parts = [
            (self.filter.is_some(), "a filter"),
            (matches!(self.start, Start::Time(_) | Start::Ago(_)), "a search by time"),
            (self.from_cursor.is_some(), "a cursor"),
        ];
        parts.into_iter().find_map(|(is_there, what)| is_there.then_some(what))
    }

    /// Returns true if a response without a length may be broken off. It would look complete in HTTP/1.0, and behind proxies such as
    /// Caddy before 2.8.
    pub(super) fn can_break_off(&self) -> bool {
        self.is_direct
    }

    /// Returns true if a long poll may wait for a record. A cache holds further readers of its URL back until it has the answer, so a
    /// start that moves with time would be after that record for them.
    pub(super) fn may_wait(&self) -> bool {
        self.is_direct || !matches!(self.start, Start::Latest | Start::Last(_) | Start::Ago(_))
    }

    /// The seconds for which a cache may keep the response for a public channel.
    pub(super) fn shared_for(&self, has_records: bool) -> Option<u32> {
        // The records after an exact offset never change. But a read without `live` promises all up to the present end.
        let is_fixed = self.live == Live::LongPoll && matches!(self.start, Start::Resume(_));
        // Unless an empty response is kept too, the readers that a cache has joined wait for the node in turn. Its next URL differs by the
        // cursor, so they do not loop.
        let seconds = if has_records { Some(60) } else { self.cursor.map(|_| 1) };
        seconds.filter(|_| is_fixed)
    }

    /// The cursor for the client's next request, which makes that URL new to caches. With the `shared` end of a public channel, it is
    /// the same for all readers that have got this far.
    pub(super) fn next_cursor(&self, shared: Option<Offset>) -> u64 {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        (now.saturating_sub(CURSOR_EPOCH) / CURSOR_INTERVAL)
            .saturating_add(shared.map_or(0, |end| end.0.saturating_mul(CURSOR_STEP)))
            .max(self.cursor.map_or(0, |given| given.saturating_add(1)))
    }
}

fn beginning(since: Option<String>, last: Option<String>) -> Result<Option<Start>, Refusal> {
    Ok(Some(match (since, last) {
        (None, None) => return Ok(None),
        (Some(since), None) => {
            // In a query, the plus sign of a zone becomes a space.
            match time::parse(&since)
                .or_else(|why| time::parse(&since.replace(' ', "+")).map_err(|_| why))
                .map_err(|why| Refusal::invalid(format!("since: {why}")))?
            {
                When::Ago(ago) => Start::Ago(ago),
                When::At(time) => Start::Time(time),
            }
        }
        (None, Some(last)) => {
            Start::Last(last.parse().map_err(|_| Refusal::invalid("last must be a number of records"))?)
        }
        (Some(_), Some(_)) => return Err(Refusal::invalid("since and last cannot be combined")),
    }))
}
