//! GET and HEAD.
//!
//! The headers of a response say where its body ends. So the protocol's own form comes a chunk for each request, and its clients ask
//! for the next. Our formats are for tools that ask once: they get all that the channel has.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::unfold;
use hyper::StatusCode;
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG};
use netchan::{ChannelName, Permissions, Position, Start};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SetOnce};
use tokio::time::timeout;

use super::channel::{Channel, Found};
use super::events;
use super::headers::{CLOSED, EXPIRES_AT, NEXT_OFFSET, StreamOffset, TTL, UP_TO_DATE};
use super::notes::Expiry;
use super::query::{Live, Query};
use super::reader::{Reader, Stop};
use crate::access::Client;
use crate::limits::{HEARTBEAT, LARGE_CHUNK, MAX_LARGE_CHUNKS, SMALL_CHUNK};
use crate::response::{Body, Refusal, Response, WithHeaders, empty, typed};

pub(super) async fn head(channel: &Channel) -> Result<Response, Refusal> {
    describe(StatusCode::OK, channel, &channel.find().await?).await
}

/// A response with the channel's type, end and expiry.
pub(super) async fn describe(
    status: StatusCode,
    channel: &Channel,
    Found { state, info }: &Found,
) -> Result<Response, Refusal> {
    let response = empty(status)
        .with(CONTENT_TYPE, &state.config.media_type.0)
        .with(NEXT_OFFSET, StreamOffset(channel.position(info.id, info.next).await?))
        .with_flag(CLOSED, info.sealed);
    Ok(match state.config.expiry {
        Expiry::Never => response,
        Expiry::Idle(time) => response.with(TTL, time.as_secs()),
        Expiry::At(time) => response.with(EXPIRES_AT, time.to_rfc3339()),
    })
}

/// The settings and limits that all reads share.
#[derive(Debug)]
pub(super) struct Reads {
    long_poll: Duration,
    large_chunks: Arc<Semaphore>,
    stopping: Arc<SetOnce<()>>,
}

impl Reads {
    pub(super) fn new(long_poll: Duration) -> Reads {
        Reads {
            long_poll,
            large_chunks: Arc::new(Semaphore::new(MAX_LARGE_CHUNKS)),
            stopping: Arc::default(),
        }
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
        match (read.query.live, read.query.format) {
            (Live::Events, _) => read.into_events().await,
            (Live::No, Some(_)) if read.start.offset < found.info.next => {
                let end = channel.position(found.info.id, found.info.next).await?;
                read.into_all(end, if found.info.sealed { Stop::Closed } else { Stop::UpToDate }).await
            }
            (live, _) => {
                let mut stop = read.fill(SMALL_CHUNK, live == Live::LongPoll, self.long_poll).await?;
                let has_more = matches!(stop, Stop::Partial) && read.reader.chunk.len() >= SMALL_CHUNK;
                let permit = Arc::clone(&self.large_chunks).try_acquire_owned().ok().filter(|_| has_more);
                if permit.is_some() {
                    stop = read.fill(LARGE_CHUNK, false, self.long_poll).await?;
                }
                read.into_chunk(stop, permit)
            }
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

    /// A failure before the first record becomes the status of the response.
    fn begin(&self, stop: Stop) -> Result<Stop, Refusal> {
        match stop {
            Stop::Failed(refusal) if self.reader.chunk.is_empty() => Err(refusal),
            stop => Ok(stop),
        }
    }

    fn into_chunk(mut self, stop: Stop, permit: Option<OwnedSemaphorePermit>) -> Result<Response, Refusal> {
        let stop = self.begin(stop)?;
        let is_timeout = self.query.live == Live::LongPoll
            && self.reader.chunk.is_empty()
            && !matches!(stop, Stop::Partial);
        let body = Bytes::from_owner(Counted { bytes: self.reader.chunk.take(), _permit: permit });
        let response = match is_timeout {
            true => empty(StatusCode::NO_CONTENT),
            false => typed(StatusCode::OK, &self.reader.chunk.media_type.0, body),
        };
        Ok(self.ending_at(response, self.reader.position, &stop))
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

    /// All records up to `end`. A failure breaks the response off, so that the client cannot take it for complete.
    async fn into_all(mut self, end: Position, at_end: Stop) -> Result<Response, Refusal> {
        self.reader.until = end.offset;
        let first = self.fill(SMALL_CHUNK, false, HEARTBEAT).await.and_then(|stop| self.begin(stop))?;
        let response =
            self.ending_at(typed(StatusCode::OK, &self.reader.chunk.media_type.0, ""), end, &at_end);
        if response.status() != StatusCode::OK {
            return Ok(response);
        }
        let parts = unfold(Some((Box::new(self), first)), |next| async {
            let (mut read, mut stop) = next?;
            let refusal = loop {
                match stop {
                    _ if !read.reader.chunk.is_empty() => {
                        return Some((Ok(read.reader.chunk.take().into()), Some((read, stop))));
                    }
                    Stop::UpToDate | Stop::Closed => return None,
                    Stop::Failed(refusal) => break refusal,
                    Stop::Partial => match read.fill(SMALL_CHUNK, false, HEARTBEAT).await {
                        Ok(next) => stop = next,
                        Err(refusal) => break refusal,
                    },
                }
            };
            // At an error, hyper drops what it has not written yet.
            tokio::task::yield_now().await;
            Some((Err(io::Error::other(refusal.json().to_string())), None))
        });
        Ok(response.map(|_| Body::streamed(parts)))
    }

    async fn into_events(mut self) -> Result<Response, Refusal> {
        let first = self.fill(SMALL_CHUNK, false, HEARTBEAT).await.and_then(|stop| self.begin(stop))?;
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
                None => match read.fill(SMALL_CHUNK, waits, HEARTBEAT).await {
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

/// A chunk that counts towards a limit until it is sent.
struct Counted {
    bytes: Vec<u8>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
