//! Server-sent events. Each has the position after it as its id, so that a browser resumes exactly.

use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::stream::unfold;
use hyper::StatusCode;
use hyper::header::CACHE_CONTROL;
use netchan::Position;
use serde_json::json;

use super::headers::StreamOffset;
use super::read::Read;
use super::reader::Stop;
use super::text::Seam;
use crate::limits::{EVENT, HEARTBEAT, SEALED_RETRY};
use crate::response::{Body, Refusal, Response, WithHeaders, typed};

impl Read {
    pub(super) async fn into_events(mut self) -> Result<Response, Refusal> {
        let first = Some(self.begin(EVENT, false, HEARTBEAT).await?);
        let mut response = typed(StatusCode::OK, "text/event-stream", "")
            .with(CACHE_CONTROL, "private, no-cache, no-store")
            .with("x-accel-buffering", "no"); // or nginx would hold events back
        if self.reader.chunk.is_binary() {
            response = response.with("stream-sse-data-encoding", "base64");
        }
        let events = Events { read: self, first, is_up_to_date: false, seam: None };
        let parts = unfold(Some(Box::new(events)), |events| async {
            let mut events = events?;
            let (part, goes_on) = events.next().await.unwrap_or_else(|refusal| (error(&refusal), false));
            Some((Ok(events.read.reader.share.track(part.into())), goes_on.then_some(events)))
        });
        Ok(response.map(|_| Body::streamed(parts)))
    }
}

struct Events {
    read: Read,
    /// The end of the first chunk, until that is sent.
    first: Option<Stop>,
    /// The client was told so.
    is_up_to_date: bool,
    /// Known from the first text on.
    seam: Option<Seam>,
}

impl Events {
    /// Returns the events for the next chunk, and whether more follow.
    async fn next(&mut self) -> Result<(Vec<u8>, bool), Refusal> {
        let read = &mut self.read;
        let stop = match self.first.take() {
            Some(stop) => stop,
            None => read.fill(EVENT, self.is_up_to_date, HEARTBEAT).await?,
        };
        let chunk = &mut read.reader.chunk;
        let mut data = if chunk.is_empty() { Vec::new() } else { chunk.take() };
        if self.seam.is_none() && !data.is_empty() && chunk.is_running_text() && read.query.filter.is_none() {
            self.seam = Some(Box::pin(Seam::find(&read.channel, read.start, &data)).await?);
        }
        if let Some(seam) = &mut self.seam {
            data = seam.join(data, matches!(stop, Stop::Closed));
        } else if chunk.is_binary() {
            data = BASE64_STANDARD.encode(data).into_bytes();
        }
        self.is_up_to_date = matches!(stop, Stop::UpToDate);
        let goes_on = matches!(stop, Stop::Partial | Stop::UpToDate) && !read.stopping.initialized();
        Ok((encode(&data, read.reader.position, &stop, read.query.next_cursor(None)), goes_on))
    }
}

/// The events for the data of a chunk, and for the reason why that ends.
fn encode(data: &[u8], end: Position, stop: &Stop, cursor: u64) -> Vec<u8> {
    let (mut out, id) = (Vec::new(), StreamOffset(end).to_string());
    if !data.is_empty() {
        push(&mut out, "data", data, Some(&id));
    }
    let cursor = cursor.to_string();
    let control = match stop {
        Stop::Closed => json!({"streamNextOffset": id, "upToDate": true, "streamClosed": true}),
        Stop::UpToDate => json!({"streamNextOffset": id, "upToDate": true, "streamCursor": cursor}),
        Stop::Partial | Stop::Failed(_) => json!({"streamNextOffset": id, "streamCursor": cursor}),
    };
    if matches!(stop, Stop::Closed) {
        // An `EventSource` connects again after every end, which would keep the channel from expiring.
        out.extend(format!("retry: {}\n", SEALED_RETRY.as_millis()).bytes());
    }
    push(&mut out, "control", control.to_string().as_bytes(), Some(&id));
    if let Stop::Failed(refusal) = stop {
        out.extend(error(refusal));
    }
    out
}

fn error(refusal: &Refusal) -> Vec<u8> {
    let mut out = Vec::new();
    push(&mut out, "error", refusal.json().to_string().as_bytes(), None);
    out
}

/// Each line of the data gets its own field, so that none can pass for an event.
fn push(out: &mut Vec<u8>, kind: &str, mut data: &[u8], id: Option<&str>) {
    out.reserve(data.len() + data.len() / 16 + 512);
    out.extend(format!("event: {kind}\n").bytes());
    loop {
        let (line, rest) = data.split_at(memchr::memchr2(b'\r', b'\n', data).unwrap_or(data.len()));
        // Clients remove one space after the colon.
        out.extend_from_slice(if line.starts_with(b" ") { b"data: " } else { b"data:" });
        out.extend_from_slice(line);
        out.push(b'\n');
        match rest {
            [] => break,
            [b'\r', b'\n', rest @ ..] | [_, rest @ ..] => data = rest,
        }
    }
    if let Some(id) = id {
        out.extend(format!("id: {id}\n").bytes());
    }
    out.push(b'\n');
}
