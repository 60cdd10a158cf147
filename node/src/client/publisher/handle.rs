//! The half of a publisher that senders use.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use netchan_proto::wire::{AckLevel, Note};
use netchan_proto::{ChannelName, LogInfo, Offset, ProducerId};

use super::queue::{Producer, ReplyValue, Reports, RequestKind, SendQueue};
use super::waiters::Ticket;
use crate::error::{Error, ErrorKind};
use crate::event::Events;

/// A handle to a publisher, through which [`Sender`](crate::Sender)s send to a channel of another node. Cheap to clone. When the
/// last clone is dropped, the publisher sends what is left and ends.
#[derive(Clone, Debug)]
pub struct Publisher {
    inner: Arc<CloseOnDrop>,
}

/// Shared by all clones of a handle.
#[derive(Debug)]
struct CloseOnDrop {
    queue: Arc<SendQueue>,
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.queue.begin_close();
    }
}

impl Publisher {
    pub(super) fn new(queue: Arc<SendQueue>) -> Publisher {
        Publisher { inner: Arc::new(CloseOnDrop { queue }) }
    }

    /// The channel.
    pub fn name(&self) -> &ChannelName {
        &self.queue().name
    }

    /// The producer's identity.
    pub fn producer_id(&self) -> ProducerId {
        self.queue().producer
    }

    /// The first sequence that is not known to be durable.
    pub fn durable_sequence(&self) -> u64 {
        self.queue().durable()
    }

    /// What happens to the connection.
    pub fn events(&self) -> Events {
        self.queue().events.clone()
    }

    pub(crate) fn queue(&self) -> &Arc<SendQueue> {
        &self.inner.queue
    }

    /// Ready when publishing has begun, with what the node has of this producer. Waits over as many connections as it takes.
    ///
    /// # Errors
    /// Why the publisher has ended, or accepts no records.
    ///
    /// # Cancel safety
    /// Cancel safe: it only waits.
    pub fn producer(&self) -> impl Future<Output = Result<Producer, Error>> + Send + use<> {
        let mut waiting = StateWait { queue: Arc::clone(self.queue()), ticket: None };
        let decisions = self.queue().decisions();
        poll_fn(move |cx| waiting.queue.poll_producer(decisions, &mut waiting.ticket, cx.waker()))
    }

    /// Stores a note between the last record and the next one, whose sequence is `next_sequence`. The node makes the note durable
    /// before it stores any record after it. See [`Sender::note`](crate::Sender::note).
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if `next_sequence` is another, and why the publisher accepts no records. The note is not stored then.
    pub fn note(&self, next_sequence: u64, note: Note) -> Result<(), Error> {
        self.queue().note(next_sequence, note)
    }

    /// Seals the channel after all records that were sent before. No more records are accepted from the call on, unless sealing
    /// fails.
    ///
    /// # Errors
    /// The node's error, or why the publisher has ended.
    ///
    /// # Cancel safety
    /// Not cancel safe: the channel is sealed even if the future is dropped.
    pub fn seal(&self) -> impl Future<Output = Result<Offset, Error>> + Send + use<> {
        let reply = self.queue().request(RequestKind::Seal);
        poll_fn(move |cx| {
            reply.poll(cx.waker()).map(|reply| match reply? {
                ReplyValue::Sealed(at) => Ok(at),
                ReplyValue::Info(_) => Err(unexpected_reply()),
            })
        })
    }

    /// The channel's offsets, size and state.
    ///
    /// # Errors
    /// The node's error, or why the publisher has ended.
    ///
    /// # Cancel safety
    /// Cancel safe: it changes nothing.
    pub fn info(&self) -> impl Future<Output = Result<LogInfo, Error>> + Send + use<> {
        let reply = self.queue().request(RequestKind::Info);
        poll_fn(move |cx| {
            reply.poll(cx.waker()).map(|reply| match reply? {
                ReplyValue::Info(info) => Ok(*info),
                ReplyValue::Sealed(_) => Err(unexpected_reply()),
            })
        })
    }

    /// Ready when all records that were sent before are durable.
    ///
    /// # Errors
    /// [`ErrorKind::Poisoned`] if the node has lost one of them, however long ago; and why the publisher has ended.
    ///
    /// # Cancel safety
    /// Cancel safe: it only waits.
    pub fn flush(&self) -> Reached {
        Reached::new(Arc::clone(self.queue()), self.queue().last_number(), AckLevel::Durable)
            .reporting(Reports::Earlier)
    }

    /// As [`flush`](Self::flush), but it leaves the error for refused records to that.
    ///
    /// # Cancel safety
    /// Cancel safe: it only waits.
    #[doc(hidden)]
    pub fn settled(&self) -> Reached {
        self.flush().reporting(Reports::Nothing)
    }

    /// Ready when the publisher has ended, or the node has lost some of its records.
    pub(crate) fn failed(&self) -> impl Future<Output = Error> + Send + use<> {
        let mut waiting = StateWait { queue: Arc::clone(self.queue()), ticket: None };
        poll_fn(move |cx| waiting.queue.poll_failure(&mut waiting.ticket, cx.waker()))
    }

    /// Accepts no more records. Ready when all records are acknowledged and the publisher has ended.
    ///
    /// # Errors
    /// Why the publisher ended before that; [`ErrorKind::Poisoned`] if the node has lost a record, as for [`flush`](Self::flush).
    ///
    /// # Cancel safety
    /// Not cancel safe: the publisher closes even if the future is dropped.
    pub fn close(&self) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        self.queue().begin_close();
        let mut waiting = StateWait { queue: Arc::clone(self.queue()), ticket: None };
        poll_fn(move |cx| waiting.queue.poll_ended(&mut waiting.ticket, cx.waker()))
    }
}

fn unexpected_reply() -> Error {
    Error::new(ErrorKind::Protocol, "unexpected reply from the node")
}

/// Waits for the publisher to begin or end.
struct StateWait {
    queue: Arc<SendQueue>,
    ticket: Option<Ticket>,
}

impl Drop for StateWait {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.queue.leave_state(ticket);
        }
    }
}

/// Ready when records are acknowledged at a level.
///
/// # Cancel safety
/// Cancel safe: it only waits.
#[derive(Debug)]
#[must_use = "it only waits when it is awaited"]
pub struct Reached {
    queue: Arc<SendQueue>,
    /// The sequence of the last record. `None` if nothing was sent: ready at once.
    last: Option<u64>,
    level: AckLevel,
    reports: Reports,
    ticket: Option<Ticket>,
}

impl Reached {
    pub(crate) fn new(queue: Arc<SendQueue>, last: Option<u64>, level: AckLevel) -> Reached {
        Reached { queue, last, level, reports: Reports::OwnAndEarlier, ticket: None }
    }

    pub(super) fn reporting(mut self, reports: Reports) -> Reached {
        self.reports = reports;
        self
    }
}

impl Future for Reached {
    type Output = Result<(), Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Reached { queue, last, level, reports, ticket } = &mut *self;
        match *last {
            Some(last) => queue.poll_reached(last, *level, *reports, ticket, cx.waker()),
            None => Poll::Ready(Ok(())),
        }
    }
}

impl Drop for Reached {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.queue.leave_reached(self.level, ticket);
        }
    }
}
