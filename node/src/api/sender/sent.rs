//! Acknowledgements of sent records.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use netchan_proto::Offset;
use netchan_proto::wire::AckLevel;
use netchan_store::{Log, Watermark};

use crate::client::publisher;
use crate::error::Error;

/// A record that was sent. Cheap to clone.
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use netchan::Offset;
///
/// let orders = node.sender("orders").open().await?;
/// let sent = orders.send("one coffee").await?;
/// sent.written().await?; // It survives a crash of the process.
/// sent.durable().await?; // It survives a power failure.
/// assert_eq!(sent.offset(), Some(Offset(0)));
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Sent(Place);

#[derive(Clone)]
enum Place {
    Local { log: Log, offset: Offset },
    Remote { queue: Arc<publisher::SendQueue>, number: u64 },
}

impl Sent {
    pub(crate) fn local(log: Log, offset: Offset) -> Sent {
        Sent(Place::Local { log, offset })
    }

    pub(crate) fn remote(queue: Arc<publisher::SendQueue>, number: u64) -> Sent {
        Sent(Place::Remote { queue, number })
    }

    /// The record's offset. On a channel of another node it is known once the record is acknowledged. It is
    /// not known for a duplicate that the channel already had, nor after more than 1,024 later
    /// acknowledgements.
    #[must_use]
    pub fn offset(&self) -> Option<Offset> {
        match &self.0 {
            Place::Local { offset, .. } => Some(*offset),
            Place::Remote { queue, number } => queue.offset_of(*number),
        }
    }

    /// Ready when the record survives a crash of the process that holds the channel.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn written(&self) -> AckFuture {
        self.reached(Watermark::Written, AckLevel::Written)
    }

    /// Ready when the record survives a power failure, whatever the channel's
    /// [`Durability`](netchan_proto::Durability).
    ///
    /// # Errors
    /// Like [`Sender::flush`](crate::Sender::flush), if the channel's node has lost or refused this record or an earlier one of the same sender.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn durable(&self) -> AckFuture {
        self.reached(Watermark::Durable, AckLevel::Durable)
    }

    fn reached(&self, mark: Watermark, level: AckLevel) -> AckFuture {
        match &self.0 {
            Place::Local { log, offset } => AckFuture::local(log, mark, offset.plus(1)),
            Place::Remote { queue, number } => {
                AckFuture::remote(publisher::Reached::new(Arc::clone(queue), Some(*number), level))
            }
        }
    }
}

impl fmt::Debug for Sent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match &self.0 {
            Place::Local { log, .. } => log.name(),
            Place::Remote { queue, .. } => queue.name(),
        };
        let offset = self.offset().map(|offset| offset.0);
        f.debug_struct("Sent").field("channel", name).field("offset", &offset).finish_non_exhaustive()
    }
}

/// Ready when a record, and all records before it, are written or durable.
///
/// # Cancel safety
/// Cancel safe.
#[derive(Debug)]
#[must_use = "it only waits when it is awaited"]
pub struct AckFuture(Wait);

#[derive(Debug)]
enum Wait {
    Local { log: Log, mark: Watermark, end: Offset },
    Remote(publisher::Reached),
    Both(Box<[AckFuture; 2]>),
}

impl AckFuture {
    pub(super) fn local(log: &Log, mark: Watermark, end: Offset) -> AckFuture {
        AckFuture(Wait::Local { log: log.clone(), mark, end })
    }

    /// Waits for this log, and then for `later`.
    pub(super) fn and(self, later: AckFuture) -> AckFuture {
        AckFuture(Wait::Both(Box::new([self, later])))
    }

    pub(crate) fn flush(log: &Log) -> AckFuture {
        AckFuture::local(log, Watermark::Durable, log.queued())
    }

    pub(crate) fn visible(log: &Log) -> AckFuture {
        AckFuture::local(log, Watermark::Visible, log.queued())
    }

    pub(crate) fn remote(reached: publisher::Reached) -> AckFuture {
        AckFuture(Wait::Remote(reached))
    }
}

impl Future for AckFuture {
    type Output = Result<(), Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.0 {
            Wait::Local { log, mark, end } => {
                log.poll_reached(*mark, *end, cx).map_err(|error| Error::from(error).of(log.name()))
            }
            Wait::Remote(reached) => Pin::new(reached).poll(cx),
            Wait::Both(both) => {
                ready!(Pin::new(&mut both[0]).poll(cx))?;
                Pin::new(&mut both[1]).poll(cx)
            }
        }
    }
}
