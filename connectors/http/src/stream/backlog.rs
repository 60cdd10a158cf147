//! A read that is not live gets all that the channel has: the protocol allows less, but curl and its own clients would take that for all.
//! The headers say where the body ends, so a failure after them can only break the response off.

use std::io;
use std::sync::Arc;

use futures_util::stream::unfold;
use hyper::StatusCode;
use hyper::header::CONTENT_LENGTH;
use netchan::Start;
use tokio::time::Instant;

use super::channel::{Found, State};
use super::read::Read;
use super::reader::{Reader, Stop};
use crate::limits::{CHUNK, HEARTBEAT, MEASURING};
use crate::lock::lock;
use crate::response::{Body, Refusal, Response, WithHeaders, typed};

impl Read {
    pub(super) async fn into_all(mut self, found: Found) -> Result<Response, Refusal> {
        let (Found { state, info }, may_end_early) = (&found, self.query.asks_again);
        let obstacle = lock(&state.obstacle).clone().filter(|(at, filter)| {
            may_end_early && *filter == self.query.filter && self.start.offset < *at && *at < info.next
        });
        let has_records = self.start.offset < info.next;
        if has_records {
            self.reader.until = obstacle.map_or(info.next, |(at, _)| at);
        }
        let mut first = self.begin(CHUNK, false, HEARTBEAT).await?;
        if !has_records || (may_end_early && matches!(first, Stop::Failed(_))) {
            return Ok(self.into_chunk(&first));
        }
        let mut response = typed(StatusCode::OK, &self.reader.chunk.media_type.0, "");
        if !self.is_complete() && !self.query.can_break_off() {
            response = response.with(CONTENT_LENGTH, self.measure(first, &found).await?);
            first = Stop::Partial;
        }
        let at_end = match self.reader.until < info.next {
            true => Stop::Partial,
            false if info.sealed => Stop::Closed,
            false => Stop::UpToDate,
        };
        let end = self.channel.peek_position(info.id, self.reader.until).await?;
        let response = self.ending_at(response, end, &at_end);
        Ok(match response.status() {
            StatusCode::OK if self.is_complete() => response.map(|_| Body::whole(self.reader.take())),
            StatusCode::OK => response.map(|_| self.into_parts(first, found.state)),
            _ => response,
        })
    }

    /// Reads the whole body to find its length, and returns to the start. For some clients, only a length tells a break from the end.
    async fn measure(&mut self, mut stop: Stop, found: &Found) -> Result<u64, Refusal> {
        let (mut length, began) = (0, Instant::now());
        while !self.is_complete() {
            let is_cut = matches!(stop, Stop::Failed(_)) || began.elapsed() > MEASURING;
            if is_cut && self.reader.position != self.start {
                // The failure's own offset to continue at would skip the records before it.
                if !self.query.asks_again {
                    let why = if matches!(stop, Stop::Failed(_)) {
                        "meets a record that cannot be read"
                    } else {
                        "is too long"
                    };
                    let message = format!(
                        "this read {why}, and cannot be broken off through a proxy or over HTTP/1.0; read it in parts with live=long-poll"
                    );
                    return Err(Refusal::new(StatusCode::BAD_REQUEST, "unsupported", message));
                }
                self.reader.until = self.reader.position.offset;
                break;
            }
            length += self.reader.take_part().len() as u64;
            stop = self.fill_after(stop).await?;
        }
        length += self.reader.chunk.take().len() as u64;
        let until = self.reader.until;
        let (start, share) = (Start::Resume(self.start), self.reader.share.renewed());
        self.reader = Reader::open(&self.channel, found, &self.query, start, share).await?;
        self.reader.until = until;
        Ok(length)
    }

    /// Continues a body that is not complete.
    async fn fill_after(&mut self, stop: Stop) -> Result<Stop, Refusal> {
        match stop {
            Stop::Partial => self.fill(CHUNK, false, HEARTBEAT).await,
            Stop::Failed(refusal) => Err(refusal),
            Stop::UpToDate | Stop::Closed => Err(Refusal::unavailable("the channel has become shorter")),
        }
    }

    fn is_complete(&self) -> bool {
        self.reader.unreadable.unwrap_or(self.reader.position.offset) >= self.reader.until
    }

    fn into_parts(self, first: Stop, state: Arc<State>) -> Body {
        Body::streamed(unfold(Some((Box::new(self), first, state)), |next| async {
            let (mut read, mut stop, state) = next?;
            let refusal = loop {
                if read.is_complete() {
                    return Some((Ok(read.reader.take()), None));
                }
                if !read.reader.chunk.is_empty() {
                    return Some((Ok(read.reader.take_part()), Some((read, stop, state))));
                }
                match read.fill_after(stop).await {
                    Ok(next) => stop = next,
                    Err(refusal) => break refusal,
                }
            };
            if let Some(offset) = read.reader.unreadable {
                *lock(&state.obstacle) = Some((offset, read.query.filter.clone()));
            }
            // At an error, hyper drops what it has not written yet.
            tokio::task::yield_now().await;
            Some((Err(io::Error::other(refusal.json().to_string())), None))
        }))
    }
}
