//! The receiver of a bridge out of a channel: records as messages, and the cursor.

use std::future::poll_fn;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use netchan::{ErrorKind, Offset, Position, Receiver, Start};
use tokio::time::{Instant, sleep_until};

use crate::bridge::{Bridge, Event};
use crate::error::{Error, Result};
use crate::message::Message;
use crate::subject::Template;

/// A batch ends at so many bytes.
const BATCH_BYTES: usize = 1 << 20;
const COMMIT_EVERY: Duration = Duration::from_millis(200);

/// A record as a message.
pub(crate) struct Outgoing {
    pub(crate) message: Message,
    pub(crate) offset: Offset,
    /// The position after the record.
    pub(crate) end: Position,
}

pub(crate) struct Source<'a> {
    bridge: &'a Bridge,
    receiver: Receiver,
    pub(crate) template: Template<'a>,
    /// The server has the records before this position.
    pub(crate) confirmed: Position,
    /// `None` once a roll-back is reported. A restored cursor reports it again until it is committed, even at the same position.
    committed: Option<Position>,
    next_commit: Instant,
    /// The reason why no more records come. An error waits here until those before it are published.
    end: Option<Result<()>>,
}

impl<'a> Source<'a> {
    /// Opens the channel at the cursor. `stream` is empty for core NATS. Returns `None` after a stop.
    pub(crate) async fn open(bridge: &'a Bridge, stream: &str) -> Result<Option<Source<'a>>> {
        let template = Template::parse(&bridge.subject)?;
        let cursor = format!("nats-{:016x}", bridge.position_id(stream) >> 64);
        let (receiver, start) = tokio::select! {
            opened = open_at(bridge, bridge.cursor.as_ref().unwrap_or(&cursor)) => opened?,
            () = bridge.stopped() => return Ok(None),
        };
        let confirmed = start.before_restore().unwrap_or(start);
        let (committed, next_commit) = (Some(confirmed), Instant::now());
        Ok(Some(Source { bridge, receiver, template, confirmed, committed, next_commit, end: None }))
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.end.is_some()
    }

    pub(crate) fn seek(&mut self, to: Position) {
        let begins_anew = to.offset == Offset::ZERO && to != self.confirmed;
        self.receiver.seek(if begins_anew { Start::Earliest } else { Start::Resume(to) });
        (self.confirmed, self.end) = (to, None);
    }

    /// Returns the next records, or none at the end or when a commit is due. It stops at `most` records, and with the one that
    /// reaches `most_bytes`. Cancel safe.
    pub(crate) async fn next(&mut self, most: usize, most_bytes: usize) -> Vec<Outgoing> {
        let (stopped, commit) = (self.bridge.stopped(), sleep_until(self.next_commit));
        let has_progress = self.committed != Some(self.confirmed);
        tokio::select! {
            biased;
            () = stopped => self.end = Some(Ok(())),
            batch = poll_fn(|cx| self.poll_batch(cx, most, most_bytes.min(BATCH_BYTES))) => return batch,
            () = commit, if has_progress => {}
        }
        Vec::new()
    }

    fn poll_batch(&mut self, cx: &mut Context<'_>, most: usize, most_bytes: usize) -> Poll<Vec<Outgoing>> {
        report_events(self.bridge, &mut self.receiver, cx);
        let (mut batch, mut bytes) = (Vec::new(), 0);
        let committed = self.committed;
        while !self.has_ended() && batch.len() < most && bytes < most_bytes {
            match self.poll_record(cx) {
                // After a roll-back, the caller has to commit although no record has come.
                Poll::Pending if batch.is_empty() && self.committed == committed => return Poll::Pending,
                Poll::Pending => break,
                Poll::Ready(Ok(Some(outgoing))) => {
                    bytes += outgoing.message.wire_size();
                    batch.push(outgoing);
                }
                Poll::Ready(end) => self.end = Some(end.map(drop)),
            }
        }
        Poll::Ready(batch)
    }

    fn poll_record(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Outgoing>>> {
        loop {
            match ready!(self.receiver.poll_recv(cx)) {
                Ok(Some(record)) if self.bridge.skipped.contains(&record.offset.0) => {}
                Ok(Some(record)) => {
                    let (offset, at) = (record.offset, self.receiver.position().unwrap_or(self.confirmed));
                    if at.log != self.confirmed.log {
                        let text =
                            format!("{}: the cursor is that of a deleted channel", self.bridge.channel);
                        return Poll::Ready(Err(netchan::Error::new(ErrorKind::OtherLog, text).into()));
                    }
                    let message =
                        self.template.subject_of(&record).and_then(|to| Message::from_record(to, &record));
                    let message = message.map_err(|why| Error::Record { offset, why: why.to_string() })?;
                    let end = Position { offset: offset.plus(1), ..at };
                    return Poll::Ready(Ok(Some(Outgoing { message, offset, end })));
                }
                Ok(None) => return Poll::Ready(Ok(None)),
                Err(error) if error.kind().is_loss() => {
                    if matches!(error.kind(), ErrorKind::Truncated { .. }) {
                        self.committed = None;
                    }
                    self.bridge.report(Event::Missing(error));
                }
                Err(error) => return Poll::Ready(Err(error.into())),
            }
        }
    }

    pub(crate) async fn commit_if_due(&mut self) -> Result<()> {
        if Instant::now() < self.next_commit { Ok(()) } else { self.commit().await }
    }

    async fn commit(&mut self) -> Result<()> {
        if self.committed != Some(self.confirmed) {
            match self.receiver.commit(self.confirmed).await {
                // One side was rolled back, which has an event of its own.
                Err(error) if matches!(error.kind(), ErrorKind::CursorBack | ErrorKind::BeyondEnd) => {}
                result => result?,
            }
            self.committed = Some(self.confirmed);
            self.next_commit = Instant::now() + COMMIT_EVERY;
        }
        Ok(())
    }

    /// Commits, and returns the first error of the run.
    pub(crate) async fn close(mut self, result: Result<()>) -> Result<()> {
        let result = result.and(self.end.take().unwrap_or(Ok(())));
        if matches!(result, Err(Error::Channel(_))) { result } else { result.and(self.commit().await) }
    }
}

/// Waits for the channel, and returns a receiver that has not moved from its cursor.
async fn open_at(bridge: &Bridge, cursor: &str) -> Result<(Receiver, Position)> {
    loop {
        let mut builder = bridge.node.receiver(&bridge.channel).cursor(cursor).from(Start::Earliest);
        if let Some(time) = bridge.patience {
            builder = builder.give_up_after(time);
        }
        let mut receiver = builder.follow(bridge.follows).wait(bridge.follows).open().await?;
        if let Some(position) = receiver.position() {
            return Ok((receiver, position));
        }
        // Only receiving returns errors. It can move the receiver, so another one follows.
        poll_fn(|cx| {
            report_events(bridge, &mut receiver, cx);
            let next = receiver.poll_recv(cx);
            if receiver.position().is_some() {
                return Poll::Ready(Ok(()));
            }
            ready!(next)?;
            let text = format!("{}: there is no such channel", bridge.channel);
            Poll::Ready(Err(netchan::Error::new(ErrorKind::NoChannel, text)))
        })
        .await?;
    }
}

fn report_events(bridge: &Bridge, receiver: &mut Receiver, cx: &mut Context<'_>) {
    while let Poll::Ready(Some(event)) = receiver.poll_event(cx) {
        bridge.report(Event::Connection(event));
    }
}
