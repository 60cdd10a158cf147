//! GET and HEAD.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG};
use netchan::{Permissions, Position, Start};
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::SetOnce;
use tokio::time::timeout;

use super::channel::{Channel, Found};
use super::cursor;
use super::headers::{CLOSED, EXPIRES_AT, NEXT_OFFSET, StreamOffset, TTL, UP_TO_DATE};
use super::memory::{Budget, Share};
use super::notes::Expiry;
use super::query::{Live, Query};
use super::reader::{Reader, Stop};
use crate::access::Client;
use crate::limits::CHUNK;
use crate::response::{Refusal, Response, WithHeaders, empty, typed};

pub(super) async fn head(channel: &Channel) -> Result<Response, Refusal> {
    let found = channel.find().await?;
    let expiry = channel.expiry(&found.state).await?;
    Ok(description(
        StatusCode::OK,
        &found,
        expiry,
        channel.peek_position(found.info.id, found.info.next).await?,
    ))
}

/// A response with the channel's type, end and expiry.
pub(super) async fn describe(
    status: StatusCode,
    channel: &Channel,
    found: &Found,
    expiry: Expiry,
) -> Result<Response, Refusal> {
    Ok(description(status, found, expiry, channel.position(found.info.id, found.info.next).await?))
}

fn description(status: StatusCode, Found { state, info }: &Found, expiry: Expiry, end: Position) -> Response {
    let response = empty(status)
        .with(CONTENT_TYPE, &state.config.media_type.0)
        .with(NEXT_OFFSET, StreamOffset(end))
        .with_flag(CLOSED, info.sealed);
    with_expiry(response, expiry)
}

fn with_expiry(response: Response, expiry: Expiry) -> Response {
    match expiry {
        Expiry::Never => response,
        Expiry::Idle(time) => response.with(TTL, time.as_secs()),
        Expiry::At(time) => response.with(EXPIRES_AT, time.to_rfc3339()),
    }
}

/// One GET.
pub(super) struct Read {
    pub(super) channel: Arc<Channel>,
    pub(super) reader: Reader,
    pub(super) start: Position,
    pub(super) query: Query,
    client: Client,
    pub(super) stopping: Arc<SetOnce<()>>,
    live_reads: Gauge,
}

impl Drop for Read {
    fn drop(&mut self) {
        self.live_reads.dec_by((self.query.live != Live::No).into());
    }
}

/// The settings and limits that all reads share.
#[derive(Debug)]
pub(super) struct Reads {
    long_poll: Duration,
    stopping: Arc<SetOnce<()>>,
    live: Gauge,
    memory: Budget,
}

impl Reads {
    pub(super) fn new(long_poll: Duration, live: Gauge) -> Reads {
        Reads { long_poll, stopping: Arc::default(), live, memory: Budget::default() }
    }

    pub(super) fn stop(&self) {
        let _ = self.stopping.set(()); // a second call changes nothing
    }

    pub(super) async fn get(
        &self,
        channel: Arc<Channel>,
        mut query: Query,
        mut client: Client,
    ) -> Result<Response, Refusal> {
        if let Some(what) = query.private_part() {
            client.require_own_right(&channel.name, what)?;
        }
        let found = channel.find().await?;
        if let Some(name) = &query.from_cursor {
            query.start =
                Box::pin(cursor::start(&channel, name, found.info.id)).await?.unwrap_or(query.start);
        }
        channel.touch();
        let reader = Reader::open(&channel, &found, &query, query.start, Share::new(&self.memory)).await?;
        self.live.inc_by((query.live != Live::No).into());
        let (stopping, live_reads) = (Arc::clone(&self.stopping), self.live.clone());
        let mut read = Read { channel, start: reader.position, reader, query, client, stopping, live_reads };
        match read.query.live {
            Live::No => {
                // Caches turn HEAD into such a GET.
                let expiry = Box::pin(read.channel.expiry(&found.state)).await?;
                Ok(with_expiry(Box::pin(read.into_all(found)).await?, expiry))
            }
            Live::LongPoll => {
                let waits = read.query.may_wait();
                read.begin(CHUNK, waits, self.long_poll).await.map(|stop| read.into_chunk(&stop))
            }
            Live::Events => read.into_events().await,
        }
    }
}

impl Read {
    /// [Fills](Reader::fill) the chunk for at most `time`. Fails if the client may no longer have it.
    pub(super) async fn fill(&mut self, size: usize, waits: bool, time: Duration) -> Result<Stop, Refusal> {
        let stop = tokio::select! {
            biased;
            stop = timeout(time.min(self.client.time_left()), self.reader.fill(size, waits)) => stop.ok(),
            _ = self.stopping.wait(), if self.query.live != Live::No => None,
        };
        self.client.require(Permissions::READ, &self.channel.name)?;
        Ok(stop.unwrap_or_else(|| self.reader.paused()))
    }

    /// The first [`fill`](Self::fill). A failure before any record becomes the status of the response.
    pub(super) async fn begin(&mut self, size: usize, waits: bool, time: Duration) -> Result<Stop, Refusal> {
        match self.fill(size, waits, time).await? {
            Stop::Failed(refusal) if self.reader.chunk.is_empty() => Err(refusal),
            stop => Ok(stop),
        }
    }

    pub(super) fn into_chunk(mut self, stop: &Stop) -> Response {
        let response = if self.query.live == Live::LongPoll
            && self.reader.chunk.is_empty()
            && !matches!(stop, Stop::Partial)
        {
            empty(StatusCode::NO_CONTENT)
        } else {
            let body = self.reader.take();
            typed(StatusCode::OK, &self.reader.chunk.media_type.0, body)
        };
        self.ending_at(response, self.reader.position, stop)
    }

    /// Adds the headers that say where the body ends, and removes a body that the client has already.
    pub(super) fn ending_at(&self, mut response: Response, end: Position, stop: &Stop) -> Response {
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
        let is_public = self.client.is_reading_public(&self.channel.name);
        if let Some(seconds) = self.query.shared_for(end.offset > self.start.offset).filter(|_| is_public) {
            response = response.with(CACHE_CONTROL, format_args!("public, s-maxage={seconds}"));
        }
        if self.query.live == Live::LongPoll && !is_closed {
            response =
                response.with("stream-cursor", self.query.next_cursor(is_public.then_some(end.offset)));
        }
        response
            .with(NEXT_OFFSET, StreamOffset(end))
            .with_flag(UP_TO_DATE, is_up_to_date)
            .with_flag(CLOSED, is_closed)
    }
}
