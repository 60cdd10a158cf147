//! Fills chunks from a source. It stops at a gap, so that the client gets the records before it, and then the reason.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::StatusCode;
use netchan::{Error, ErrorKind, GapReason, Offset, Position, RecordBatch, Start};

use super::channel::{Channel, Found, State};
use super::chunk::Chunk;
use super::filter::{self, Guard};
use super::headers::{NEXT_OFFSET, StreamOffset};
use super::memory::Share;
use super::query::Query;
use super::source::Source;
use crate::limits::SMALL_CHUNK;
use crate::lock::lock;
use crate::response::{Refusal, WithHeaders};

/// Records that are added to a chunk between two looks at its size.
const STEP: usize = 1024;
/// The same for a reader that has to keep its chunks small.
const SMALL_STEP: usize = 4;

/// Why a chunk has no more records.
pub(super) enum Stop {
    /// More may be there.
    Partial,
    UpToDate,
    Closed,
    Failed(Refusal),
}

pub(super) struct Reader {
    source: Source,
    state: Arc<State>,
    guard: Guard,
    pub(super) chunk: Chunk,
    pub(super) share: Share,
    /// After the records of the chunk, and those that the filter left out.
    pub(super) position: Position,
    /// The channel's end when the request came, and whether that is final.
    end: Offset,
    is_sealed: bool,
    /// Records from here on are left for the next request.
    pub(super) until: Offset,
    /// The damaged or invalid record at which it has failed.
    pub(super) unreadable: Option<Offset>,
}

impl Reader {
    pub(super) async fn open(
        channel: &Arc<Channel>,
        Found { state, info }: &Found,
        query: &Query,
        start: Start,
        share: Share,
    ) -> Result<Reader, Refusal> {
        if matches!(start, Start::Resume(position) if position.log != info.id) {
            return Err(other_log());
        }
        let (filter, guard) = filter::prepare(query.filter.as_deref(), &state.config.media_type)?;
        let source = Source::open(channel, info.id, start, filter, query.peer).await?;
        let chunk = Chunk::new(query.format, &state.config.media_type);
        Ok(Reader {
            position: source.position,
            source,
            state: Arc::clone(state),
            guard,
            chunk,
            share,
            end: info.next,
            is_sealed: info.sealed,
            until: Offset::NONE,
            unreadable: None,
        })
    }

    /// Adds records until the chunk has `size` bytes, or there are no more. If it `waits`, it does so for a first record. Cancel safe.
    pub(super) async fn fill(&mut self, size: usize, waits: bool) -> Stop {
        self.share.ready().await;
        let stop = poll_fn(|cx| self.poll_fill(cx, size, waits)).await;
        if !self.share.is_large() {
            self.source.drop_buffers();
        }
        stop
    }

    /// Takes a whole body, or its last part.
    pub(super) fn take(&mut self) -> Bytes {
        self.share.track(self.chunk.take().into())
    }

    /// Takes the bytes of a body that goes on.
    pub(super) fn take_part(&mut self) -> Bytes {
        let part = if self.share.is_large() { self.chunk.take_part() } else { self.chunk.take_small_part() };
        self.share.track(part)
    }

    /// Where a cancelled [`fill`](Self::fill) stood.
    pub(super) fn paused(&self) -> Stop {
        match self.position.offset {
            offset if offset < self.end => Stop::Partial,
            offset if offset == self.end && self.is_sealed => Stop::Closed,
            _ => Stop::UpToDate,
        }
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>, size: usize, waits: bool) -> Poll<Stop> {
        loop {
            let (step, size) = if self.share.try_grow() { (STEP, size) } else { (SMALL_STEP, SMALL_CHUNK) };
            let next = self.source.poll(cx, step);
            let after = self.source.position;
            let batch = match next {
                Poll::Ready(Ok(Some(batch))) => batch,
                Poll::Ready(Err(error)) => {
                    if let ErrorKind::Gap { from, why: GapReason::Damaged, .. } = error.kind() {
                        self.unreadable = Some(from);
                    }
                    return Poll::Ready(Stop::Failed(failure(error, after)));
                }
                Poll::Ready(Ok(None)) => {
                    self.position = after;
                    return Poll::Ready(Stop::Closed);
                }
                Poll::Pending => {
                    self.position = after;
                    let goes_on = after.offset < self.end.min(self.until) || (waits && self.chunk.is_empty());
                    if self.chunk.is_empty() && after.offset >= self.end && !self.source.is_reading() {
                        self.share.shrink();
                    }
                    return if goes_on { Poll::Pending } else { Poll::Ready(self.paused()) };
                }
            };
            if let Err(refusal) = self.push(&batch, after) {
                return Poll::Ready(Stop::Failed(refusal));
            }
            let is_full = self.chunk.len() >= size;
            if after.offset >= self.until || (is_full && after.offset == self.end) {
                return Poll::Ready(self.paused());
            }
            if is_full {
                return Poll::Ready(Stop::Partial);
            }
        }
    }

    fn push(&mut self, batch: &RecordBatch, after: Position) -> Result<(), Refusal> {
        let offsets = batch.first().offset..after.offset;
        let is_whole_array = self.chunk.is_array() && offsets.end <= self.until;
        if is_whole_array && lock(&self.state.valid_json).has(after.epoch, &offsets) {
            batch.iter().for_each(|record| self.chunk.push_element(&record));
            self.position = after;
            return Ok(());
        }
        self.push_checked(batch, after)?;
        // A filter may have left out records between these.
        if is_whole_array && offsets.start.plus(batch.len() as u64) == offsets.end {
            lock(&self.state.valid_json).add(after.epoch, offsets);
        }
        Ok(())
    }

    fn push_checked(&mut self, batch: &RecordBatch, after: Position) -> Result<(), Refusal> {
        for record in batch.iter().take_while(|record| record.offset < self.until) {
            let next = Position { offset: record.offset.plus(1), ..after };
            if self.guard.refuses(&record) {
                let flaw = "has several JSON lines or a part of one, so the filter cannot judge it; \
                            upload JSON lines to a channel of the type application/json";
                return Err(self.invalid(record.offset, next, flaw));
            }
            if let Err(error) = self.chunk.push(batch.channel(), &record, next) {
                let flaw = format!("is not valid JSON ({error}); format=records shows it");
                return Err(self.invalid(record.offset, next, &flaw));
            }
            self.position = next;
        }
        self.position = after;
        Ok(())
    }

    #[cold]
    fn invalid(&mut self, offset: Offset, next: Position, flaw: &str) -> Refusal {
        self.unreadable = Some(offset);
        let message = format!("the record at offset {offset} {flaw}");
        continue_at(
            Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, "invalid_record", message),
            StreamOffset(next),
        )
    }
}

fn failure(error: Error, after: Position) -> Refusal {
    let gone = |code| continue_at(Refusal::new(StatusCode::GONE, code, &error), StreamOffset(after));
    match error.kind() {
        ErrorKind::Gap { from, to, why } => {
            let reason = if why == GapReason::Retention { "retention" } else { "damaged" };
            gone("gap").field("from", from.0).field("to", to.0).field("reason", reason)
        }
        ErrorKind::Truncated { end, .. } => gone("rollback").field("from", end.0),
        ErrorKind::OtherLog => other_log(),
        _ => error.into(),
    }
}

fn other_log() -> Refusal {
    let message = "the offset belongs to another log: the channel was deleted and created again, or restored from a copy";
    continue_at(Refusal::new(StatusCode::GONE, "other_log", message), -1)
}

pub(super) fn continue_at(refusal: Refusal, offset: impl std::fmt::Display) -> Refusal {
    refusal.field("next", offset.to_string()).with(NEXT_OFFSET, offset)
}
