//! GET and HEAD.
//!
//! A read that is not live gets all that the channel has: the protocol allows less, but curl and its own clients would take that for all.
//! The headers say where the body ends, so a failure after them can only break the response off.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::unfold;
use hyper::StatusCode;
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG};
use netchan::{ChannelName, Permissions, Position, Start};
use tokio::sync::SetOnce;
use tokio::time::timeout;

use super::channel::{Channel, Found, State, lock};
use super::events;
use super::headers::{CLOSED, EXPIRES_AT, NEXT_OFFSET, StreamOffset, TTL, UP_TO_DATE};
use super::notes::Expiry;
use super::query::{Live, Query};
use super::reader::{Reader, Stop};
use crate::access::Client;
use crate::limits::{CHUNK, EVENT, HEARTBEAT};
use crate::response::{Body, Refusal, Response, WithHeaders, empty, typed};

pub(super) async fn head(channel: &Channel) -> Result<Response, Refusal> {
    let found = channel.find().await?;
    // A receiver would count as a use, and HEAD must not put the expiry off.
    match channel.node.own_end(&found.info) {
        Some(end) => Ok(description(StatusCode::OK, &found, end)),
        None => describe(StatusCode::OK, channel, &found).await,
    }
}

/// A response with the channel's type, end and expiry.
pub(super) async fn describe(
    status: StatusCode,
    channel: &Channel,
    found: &Found,
) -> Result<Response, Refusal> {
    Ok(description(status, found, channel.position(found.info.id, found.info.next).await?))
}

fn description(status: StatusCode, Found { state, info }: &Found, end: Position) -> Response {
    let response = empty(status)
        .with(CONTENT_TYPE, &state.config.media_type.0)
        .with(NEXT_OFFSET, StreamOffset(end))
        .with_flag(CLOSED, info.sealed);
    match state.config.expiry {
        Expiry::Never => response,
        Expiry::Idle(time) => response.with(TTL, time.as_secs()),
        Expiry::At(time) => response.with(EXPIRES_AT, time.to_rfc3339()),
    }
}

/// The settings and limits that all reads share.
#[derive(Debug)]
pub(super) struct Reads {
    long_poll: Duration,
    stopping: Arc<SetOnce<()>>,
}

impl Reads {
    pub(super) fn new(long_poll: Duration) -> Reads {
        Reads { long_poll, stopping: Arc::default() }
    }

    pub(super) fn stop(&self) {
        let _ = self.stopping.set(()); // a second call changes nothing
    }

    pub(super) async fn get(
        &self,
        channel: &Channel,
        query: Query,
        client: Client,
    ) -> Result<Response, Refusal> {
        let found = channel.find().await?;
        channel.touch();
        let reader = Reader::open(channel, &found, &query).await?;
        let mut read = Read {
            start: reader.position,
            reader,
            query,
            client,
            name: channel.name.clone(),
            stopping: Arc::clone(&self.stopping),
        };
        match read.query.live {
            Live::No => read.into_all(channel, found).await,
            Live::LongPoll => {
                read.begin(CHUNK, true, self.long_poll).await.map(|stop| read.into_chunk(&stop))
            }
            Live::Events => read.into_events().await,
        }
    }
}

/// One GET.
struct Read {
    reader: Reader,
    start: Position,
    query: Query,
    client: Client,
    name: ChannelName,
    stopping: Arc<SetOnce<()>>,
}

impl Read {
    /// [Fills](Reader::fill) the chunk for at most `time`. Fails if the client may no longer have it.
    async fn fill(&mut self, size: usize, waits: bool, time: Duration) -> Result<Stop, Refusal> {
        let stop = tokio::select! {
            biased;
            stop = timeout(time, self.reader.fill(size, waits)) => stop.ok(),
            _ = self.stopping.wait(), if self.query.live != Live::No => None,
        };
        self.client.require(Permissions::READ, &self.name)?;
        Ok(stop.unwrap_or_else(|| self.reader.paused()))
    }

    /// The first [`fill`](Self::fill). A failure before any record becomes the status of the response.
    async fn begin(&mut self, size: usize, waits: bool, time: Duration) -> Result<Stop, Refusal> {
        match self.fill(size, waits, time).await? {
            Stop::Failed(refusal) if self.reader.chunk.is_empty() => Err(refusal),
            stop => Ok(stop),
        }
    }

    fn into_chunk(mut self, stop: &Stop) -> Response {
        let chunk = &mut self.reader.chunk;
        let response =
            if self.query.live == Live::LongPoll && chunk.is_empty() && !matches!(stop, Stop::Partial) {
                empty(StatusCode::NO_CONTENT)
            } else {
                let body = chunk.take();
                typed(StatusCode::OK, &chunk.media_type.0, body)
            };
        self.ending_at(response, self.reader.position, stop)
    }

    /// Adds the headers that say where the body ends, and removes a body that the client has already.
    fn ending_at(&self, mut response: Response, end: Position, stop: &Stop) -> Response {
        let (is_closed, is_up_to_date) =
            (matches!(stop, Stop::Closed), matches!(stop, Stop::Closed | Stop::UpToDate));
        if response.status() == StatusCode::OK && self.query.start != Start::Latest {
            let variant = (
                &self.query.filter,
                self.query.format,
                &self.reader.chunk.media_type.0,
                is_closed,
                is_up_to_date,
            );
            let variant = BuildHasherDefault::<DefaultHasher>::new().hash_one(variant);
            let tag = format!("\"{}:{end}:{variant:x}\"", self.start.offset);
            if self.query.if_none_match.contains(&tag) {
                response = empty(StatusCode::NOT_MODIFIED);
            }
            response = response.with(ETAG, tag).with(CACHE_CONTROL, "private, no-cache");
        }
        if self.query.live == Live::LongPoll && !is_closed {
            response = response.with("stream-cursor", self.query.next_cursor());
        }
        response
            .with(NEXT_OFFSET, StreamOffset(end))
            .with_flag(UP_TO_DATE, is_up_to_date)
            .with_flag(CLOSED, is_closed)
    }

    async fn into_all(
        mut self,
        channel: &Channel,
        Found { state, info }: Found,
    ) -> Result<Response, Refusal> {
        let may_end_early = self.query.asks_again;
        let obstacle =
            lock(&state.obstacle).filter(|at| may_end_early && self.start.offset < *at && *at < info.next);
        let until = obstacle.unwrap_or(info.next);
        let has_records = self.start.offset < until;
        if has_records {
            self.reader.until = until;
        }
        let first = self.begin(CHUNK, false, HEARTBEAT).await?;
        if !has_records || (may_end_early && matches!(first, Stop::Failed(_))) {
            return Ok(self.into_chunk(&first));
        }
        let at_end = match obstacle {
            Some(_) => Stop::Partial,
            None if info.sealed => Stop::Closed,
            None => Stop::UpToDate,
        };
        let (end, media_type) = (channel.position(info.id, until).await?, &self.reader.chunk.media_type.0);
        let response = self.ending_at(typed(StatusCode::OK, media_type, ""), end, &at_end);
        Ok(match response.status() {
            StatusCode::OK if self.is_complete() => response.map(|_| Body::whole(self.reader.chunk.take())),
            StatusCode::OK if self.query.can_break_off => response.map(|_| self.into_parts(first, state)),
            StatusCode::OK => {
                let message = "a long response needs HTTP/1.1; in nginx, set `proxy_http_version 1.1`";
                return Err(Refusal::new(StatusCode::BAD_REQUEST, "unsupported", message));
            }
            _ => response,
        })
    }

    fn is_complete(&self) -> bool {
        self.reader.unreadable.unwrap_or(self.reader.position.offset) >= self.reader.until
    }

    fn into_parts(self, first: Stop, state: Arc<State>) -> Body {
        Body::streamed(unfold(Some((Box::new(self), first, state)), |next| async {
            let (mut read, mut stop, state) = next?;
            let refusal = loop {
                match stop {
                    _ if read.is_complete() => return Some((Ok(read.reader.chunk.take().into()), None)),
                    _ if !read.reader.chunk.is_empty() => {
                        return Some((Ok(read.reader.chunk.take_part()), Some((read, stop, state))));
                    }
                    Stop::Partial => match read.fill(CHUNK, false, HEARTBEAT).await {
                        Ok(next) => stop = next,
                        Err(refusal) => break refusal,
                    },
                    Stop::Failed(refusal) => break refusal,
                    Stop::UpToDate | Stop::Closed => {
                        break Refusal::unavailable("the channel has become shorter");
                    }
                }
            };
            if let Some(offset) = read.reader.unreadable {
                *lock(&state.obstacle) = Some(offset);
            }
            // At an error, hyper drops what it has not written yet.
            tokio::task::yield_now().await;
            Some((Err(io::Error::other(refusal.json().to_string())), None))
        }))
    }

    async fn into_events(mut self) -> Result<Response, Refusal> {
        let first = self.begin(EVENT, false, HEARTBEAT).await?;
        let mut response = typed(StatusCode::OK, "text/event-stream", "")
            .with(CACHE_CONTROL, "no-cache, no-store")
            .with("x-accel-buffering", "no"); // or nginx would hold events back
        if self.reader.chunk.is_binary() {
            response = response.with("stream-sse-data-encoding", "base64");
        }
        // The state has the chunk's end if that is not sent yet, or else whether the client knows that it is up to date.
        let parts = unfold(Some((Box::new(self), Some(first), false)), |next| async {
            let (mut read, filled, waits) = next?;
            let stop = match filled {
                Some(stop) => stop,
                None => match read.fill(EVENT, waits, HEARTBEAT).await {
                    Ok(stop) => stop,
                    Err(refusal) => return Some((Ok(events::error(&refusal).into()), None)),
                },
            };
            let events = events::take(&mut read.reader, &stop, read.query.next_cursor());
            let goes_on = matches!(stop, Stop::Partial | Stop::UpToDate) && !read.stopping.initialized();
            Some((Ok(events.into()), goes_on.then_some((read, None, matches!(stop, Stop::UpToDate)))))
        });
        Ok(response.map(|_| Body::streamed(parts)))
    }
}
