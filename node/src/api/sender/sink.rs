//! A sender as a `Sink` of records.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_sink::Sink;
use netchan_proto::AsRecord;

use super::{AckFuture, Sender};
use crate::client::publisher::Ticket;
use crate::error::{Error, ErrorKind};

impl Sender {
    /// Turns this into a [`Sink`] of records.
    #[must_use]
    pub fn into_sink<R: AsRecord>(self) -> RecordSink<R> {
        RecordSink { sender: self, waiting: None, ticket: None, flushing: None }
    }
}

/// A [`Sink`] that sends records into a channel. Made by [`Sender::into_sink`].
///
/// It buffers at most one record, until that is queued; dropping the sink before then discards the record.
/// Flushing waits until everything sent into the channel is durable. Closing only flushes; it does not seal
/// the channel.
///
/// All its futures are cancel safe: no record is lost or sent twice.
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use futures_util::{StreamExt, stream};
///
/// let orders = node.sender("orders").open().await?;
/// stream::iter(["one coffee", "two teas"]).map(Ok).forward(orders.into_sink()).await?;
/// assert_eq!(node.info("orders").await?.records(), 2);
/// # Ok(()) }
/// ```
pub struct RecordSink<R> {
    sender: Sender,
    waiting: Option<R>,
    ticket: Option<Ticket>,
    flushing: Option<AckFuture>,
}

impl<R> Unpin for RecordSink<R> {}

impl<R> RecordSink<R> {
    /// The sender, for everything but sending.
    #[must_use]
    pub fn sender(&self) -> &Sender {
        &self.sender
    }
}

impl<R: AsRecord> Sink<R> for RecordSink<R> {
    type Error = Error;

    /// # Errors
    /// Why the channel does not accept the buffered record, which is discarded.
    fn poll_ready(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        let RecordSink { sender, waiting, ticket, .. } = &mut *self;
        let Some(record) = waiting else { return Poll::Ready(Ok(())) };
        let sent = ready!(sender.poll_send(&record.as_record(), ticket, cx));
        *waiting = None;
        sender.leave(ticket.take());
        Poll::Ready(sent.map(drop))
    }

    /// # Errors
    /// [`ErrorKind::Full`](crate::ErrorKind::Full) if the sink is not ready; the record is not sent.
    fn start_send(mut self: Pin<&mut Self>, record: R) -> Result<(), Error> {
        if self.waiting.is_some() {
            let text = "the sink is not ready: call poll_ready first";
            return Err(Error::new(ErrorKind::Full, text).of(self.sender.name()));
        }
        self.waiting = Some(record);
        self.flushing = None;
        Ok(())
    }

    /// # Errors
    /// Like [`poll_ready`](Self::poll_ready), and why records could not become durable.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        ready!(self.as_mut().poll_ready(cx))?;
        let RecordSink { sender, flushing, .. } = &mut *self;
        let flushed = ready!(Pin::new(flushing.get_or_insert_with(|| sender.flush())).poll(cx));
        *flushing = None;
        Poll::Ready(flushed)
    }

    /// # Errors
    /// Like [`poll_flush`](Self::poll_flush).
    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.poll_flush(cx)
    }
}

impl<R> Drop for RecordSink<R> {
    fn drop(&mut self) {
        self.sender.leave(self.ticket.take());
    }
}

impl<R> fmt::Debug for RecordSink<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordSink")
            .field("sender", &self.sender)
            .field("waits", &self.waiting.is_some())
            .finish_non_exhaustive()
    }
}
