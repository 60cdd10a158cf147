//! Waits until receivers are connected, or have received what was sent.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use netchan_proto::{AsRecord, Offset};
use netchan_store::{AppendError, Log, LogError, Watermark};

use super::{AckFuture, Destination, Sender, Sent};
use crate::core::node::NodeCore;
use crate::core::receivers::{ReceiverRegistry, Waiting};
use crate::error::{Error, ErrorKind};

/// Past every record: who waits for it hears only that the log is closed.
const NEVER: Offset = Offset(u64::MAX - 1);

impl Sender {
    /// Sets the node that serves the log, which knows its receivers.
    #[doc(hidden)]
    #[must_use]
    pub fn served_by(mut self, node: &NodeCore) -> Sender {
        if let Destination::Local { log, receivers, .. } = &mut self.to {
            *receivers = Some(node.receivers(log.id()));
        }
        self
    }

    /// The number of receivers connected to the channel, in this and other programs.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] for a channel that another program holds, and for a sender with a
    /// [producer](crate::SenderBuilder::producer). [`Node::readers`](crate::Node::readers) works for any
    /// channel.
    pub fn receivers(&self) -> Result<usize, Error> {
        Ok(self.attended()?.1.count())
    }

    /// Whether at least one receiver is connected to the channel.
    ///
    /// # Errors
    /// Like [`receivers`](Self::receivers).
    pub fn ready(&self) -> Result<bool, Error> {
        Ok(self.receivers()? > 0)
    }

    /// Ready when at least `receivers` receivers are connected to the channel. Unlike [`done`](Self::done)
    /// and [`send_to`](Self::send_to), it counts [pattern receivers](crate::api::PatternReceiver).
    ///
    /// # Errors
    /// Like [`receivers`](Self::receivers); [`ErrorKind::Closed`] if the node shuts down; errors of the
    /// channel.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn wait_until_ready(&self, receivers: usize) -> Result<(), Error> {
        let (log, registry) = self.attended()?;
        let ready = registry.await_ready(receivers);
        // A receiver of many channels has no stream for an idle one, and opens one now.
        log.wake_watchers();
        Met::new(log, ready).await_it().await.map(drop)
    }

    /// Ready when the receivers connected now have received everything sent into the channel so far, by any
    /// sender. Returns how many have.
    ///
    /// A receiver has a record once `recv` returned it or reported it as a gap, or the receiver
    /// [sought](crate::api::Receiver::seek) past it. A record that does not match the receiver's
    /// [filter](crate::ReceiverBuilder::filter) counts up to a second later. The receiver confirms a record
    /// when its program asks for the next one, so do not wait here in the task or thread that runs the
    /// receiver.
    ///
    /// Receivers that disconnect meanwhile are neither waited for nor counted, even if they reconnect, and
    /// neither are [pattern receivers](crate::api::PatternReceiver), receivers of older versions, and those
    /// that connect later. If there is none, it waits until the records are acknowledged, and returns 0; call
    /// [`wait_until_ready`](Self::wait_until_ready) first. Call it before [`seal`](Self::seal): a receiver
    /// disconnects once it has all of a sealed channel.
    ///
    /// # Errors
    /// Like [`receivers`](Self::receivers), and why records could not be acknowledged.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn done(&self) -> Result<usize, Error> {
        let (log, registry) = self.attended()?;
        let waiting = registry.await_all(log.queued());
        AckFuture::visible(log).await?;
        Met::new(log, waiting).await_it().await
    }

    /// Sends a record, and is ready when at least `receivers` receivers have it, as [`done`](Self::done)
    /// defines it. With 1 it works like a channel without a buffer. Receivers that connect later count if
    /// they start at or before the record, and so do those that disconnect after they received it. [Pattern
    /// receivers](crate::api::PatternReceiver) do not count: if there are no others, it waits forever.
    ///
    /// # Errors
    /// Like [`receivers`](Self::receivers), and why the channel does not accept the record: it was not sent.
    /// After [`ErrorKind::Closed`], when the node shuts down, and other errors of the channel, the record was
    /// sent.
    ///
    /// # Cancel safety
    /// Not cancel safe: if dropped after its first poll, the record may have been sent, at most once.
    pub async fn send_to<R: AsRecord>(&self, receivers: usize, record: R) -> Result<Sent, Error> {
        self.accept_bytes(&record.as_record())?;
        let (log, registry) = self.attended()?;
        let (offset, waiting) = poll_fn(|cx| {
            loop {
                let record = record.as_record();
                let sent = registry.await_some(receivers, || log.append(&record));
                match sent {
                    Ok(sent) => return Poll::Ready(Ok(sent)),
                    Err(AppendError::Full) => ready!(log.poll_capacity(cx)),
                    Err(error) => return Poll::Ready(Err(Error::from(error).of(log.name()))),
                }
            }
        })
        .await?;
        Met::new(log, waiting).await_it().await?;
        Ok(Sent::local(log.clone(), offset))
    }

    /// The log, and who receives from it.
    fn attended(&self) -> Result<(&Log, &Arc<ReceiverRegistry>), Error> {
        // Only the holder knows them, and a program that asks once will ask again.
        self.stay_for_good();
        let text = match self.destination() {
            Destination::Local { log, receivers: Some(receivers), .. } => return Ok((log, receivers)),
            Destination::Local { .. } => "no node serves this log",
            Destination::Remote(_) => {
                "this sender does not know the receivers: it publishes to another node, through the program that holds a shared \
                 data directory, or with a producer ID; flush() waits until the records are stored"
            }
        };
        Err(Error::new(ErrorKind::Config, text).of(self.name()))
    }
}

/// Whether a log accepts no more records.
pub(super) fn has_ended(log: &Log) -> bool {
    let waker = Waker::noop();
    let reached = log.poll_reached(Watermark::Visible, NEVER, &mut Context::from_waker(waker));
    log.forget(Watermark::Visible, NEVER, waker);
    !matches!(reached, Poll::Pending | Poll::Ready(Err(LogError::Stalled { .. })))
}

/// One who waits, and hears also that the log has failed.
struct Met<'a> {
    log: &'a Log,
    waiting: Waiting,
    /// What the log was given.
    waker: Option<Waker>,
}

impl<'a> Met<'a> {
    fn new(log: &'a Log, waiting: Waiting) -> Met<'a> {
        Met { log, waiting, waker: None }
    }

    async fn await_it(mut self) -> Result<usize, Error> {
        poll_fn(|cx| self.poll(cx)).await
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<usize, Error>> {
        if let Poll::Ready(met) = self.waiting.poll(cx.waker()) {
            let closed = |_| Error::new(ErrorKind::Closed, "the node is shutting down");
            return Poll::Ready(met.map_err(|over| closed(over).of(self.log.name())));
        }
        self.forget();
        let seen = self.log.change_count();
        match self.log.poll_reached(Watermark::Visible, NEVER, cx) {
            // What is sealed can still be received, until it is deleted.
            Poll::Ready(Err(LogError::Sealed { .. }) | Ok(())) => {
                if self.log.poll_changed(seen, cx).is_ready() {
                    cx.waker().wake_by_ref();
                }
                Poll::Pending
            }
            Poll::Ready(Err(error)) => Poll::Ready(Err(Error::from(error).of(self.log.name()))),
            Poll::Pending => {
                self.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    fn forget(&mut self) {
        if let Some(waker) = self.waker.take() {
            self.log.forget(Watermark::Visible, NEVER, &waker);
        }
    }
}

impl Drop for Met<'_> {
    fn drop(&mut self) {
        self.forget();
    }
}
