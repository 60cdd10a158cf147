//! Sends into a channel: appends to a log of this node, or hands records to a
//! [publisher](crate::client::publisher). The futures work on any runtime.

mod append;
mod borrowed;
mod calls;
mod jobs;
mod partitions;
mod sent;
#[cfg(feature = "sink")]
mod sink;
mod waiting;

use std::any::Any;
use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use netchan_proto::rules::{PayloadRule, Sends};
use netchan_proto::wire::Note;
use netchan_proto::{AsRecord, ChannelName, LogInfo, Offset, RecordRef};
use netchan_store::{AppendError, Log};

pub use self::append::{Append, Appended};
pub use self::calls::Call;
pub(crate) use self::calls::Callers;
pub use self::jobs::JobRunner;
use self::jobs::Jobs;
pub use self::partitions::PartitionSenders;
pub use self::sent::{AckFuture, Sent};
#[cfg(feature = "sink")]
pub use self::sink::RecordSink;
use crate::client::publisher::{Producer, Publisher, Refused, Ticket};
use crate::core::receivers::ReceiverRegistry;
use crate::error::{Error, ErrorKind};
use crate::event::Event;
use crate::typed::not_encrypted;

/// Sends into a channel. Cheap to clone; clones send into the same channel.
///
/// After the last clone is dropped, records are still written or delivered while the program runs. [`Node`](crate::Node) tells what
/// happens at its end. They survive a crash only once [`Sent::written`], [`flush`](Self::flush) or [`close`](Self::close) has succeeded.
///
/// # Examples
/// Sending only queues a record. Send many and wait once, so that they share a sync to disk.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use netchan::NewRecord;
///
/// let orders = node.sender("orders").open().await?;
/// orders.send("one coffee").await?;
/// orders.send(NewRecord::new("two teas").key("table-7").header("waiter", "ann")).await?;
/// orders.flush().await?; // Both are durable now.
/// assert_eq!(orders.info().await?.records(), 2);
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Sender {
    /// The destination that it was opened with.
    to: Destination,
    borrowed: Option<Arc<borrowed::Borrowed>>,
    /// Keeps its node, and a channel of that node, for as long as this lives.
    _kept: Option<Arc<dyn Any + Send + Sync>>,
    /// How to call the channel's workers.
    callers: Option<Arc<Callers>>,
    /// Set in the sender that an encrypting handle dereferences to.
    refuses_bytes: bool,
    sends: Sends,
}

#[derive(Clone)]
enum Destination {
    Local { log: Log, jobs: Jobs, receivers: Option<Arc<ReceiverRegistry>> },
    Remote(Publisher),
}

impl fmt::Debug for Sender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sender").field("channel", self.name()).finish_non_exhaustive()
    }
}

impl Sender {
    /// Sends into a log of this node. Sealing and [`info`](Self::info) block the caller on the disk, unless
    /// [`running_jobs_on`](Self::running_jobs_on) is set.
    #[doc(hidden)]
    #[must_use]
    pub fn local(log: Log) -> Sender {
        Sender::new(Destination::Local { log, jobs: Jobs::default(), receivers: None })
    }

    fn new(to: Destination) -> Sender {
        Sender { to, borrowed: None, _kept: None, callers: None, refuses_bytes: false, sends: Sends::Bytes }
    }

    /// A clone that stores no payloads.
    pub(crate) fn refusing_bytes(&self) -> Sender {
        Sender { refuses_bytes: true, ..self.clone() }
    }

    /// Every method that stores a payload calls this first.
    #[inline(always)]
    fn accept_bytes(&self, record: &RecordRef<'_>) -> Result<(), Error> {
        if self.refuses_bytes {
            return Err(not_encrypted(self.name()));
        }
        match &self.to {
            // A log checks all other rules itself, and a publisher all.
            Destination::Local { log, .. } => self.check_encoded(PayloadRule::of(log.content()), record),
            Destination::Remote(_) => Ok(()),
        }
    }

    /// Checks the one rule that a node cannot.
    #[inline(always)]
    fn check_encoded(&self, rule: PayloadRule, record: &RecordRef<'_>) -> Result<(), Error> {
        if rule != PayloadRule::Encoded {
            return Ok(());
        }
        rule.for_sender(self.sends).check(record).map_err(|rule| Error::from(rule).of(self.name()))
    }

    /// Sets what it knows about its payloads.
    pub(crate) fn sending(self, sends: Sends) -> Sender {
        Sender { sends, ..self }
    }

    /// Checks a record by the channel's rules, as far as they are known, without sending it.
    #[doc(hidden)]
    pub fn check(&self, record: &RecordRef<'_>) -> Result<(), Error> {
        record.check()?;
        match self.destination() {
            Destination::Local { log, .. } => log
                .rules()
                .for_sender(self.sends)
                .check(record)
                .map_err(|rule| Error::from(rule).of(log.name())),
            Destination::Remote(publisher) => publisher.queue().check(record),
        }
    }

    /// Sets the function that runs blocking jobs, usually on another thread.
    #[doc(hidden)]
    #[must_use]
    pub fn running_jobs_on(mut self, runner: JobRunner) -> Sender {
        if let Destination::Local { jobs, .. } = &mut self.to {
            jobs.0 = Some(runner);
        }
        self
    }

    /// Keeps `kept` alive as long as the sender and its clones.
    pub(crate) fn holding(self, kept: Arc<dyn Any + Send + Sync>) -> Sender {
        Sender { _kept: Some(kept), ..self }
    }

    /// Sets how to call the channel's workers.
    pub(crate) fn calling(self, callers: Arc<Callers>) -> Sender {
        Sender { callers: Some(callers), ..self }
    }

    /// Sends through a publisher: to another node, or with a producer ID.
    #[doc(hidden)]
    #[must_use]
    pub fn remote(publisher: Publisher) -> Sender {
        Sender::new(Destination::Remote(publisher))
    }

    /// The channel's name.
    #[must_use]
    pub fn name(&self) -> &ChannelName {
        match &self.to {
            Destination::Local { log, .. } => log.name(),
            Destination::Remote(publisher) => publisher.name(),
        }
    }

    /// The publisher that it was opened with, or `None` if it began with appending to the log directly.
    #[doc(hidden)]
    #[must_use]
    pub fn publisher(&self) -> Option<&Publisher> {
        match &self.to {
            Destination::Remote(publisher) => Some(publisher),
            Destination::Local { .. } => None,
        }
    }

    /// Returns the next event of the connection: connected, lost, resumed. `None` if there will be no more,
    /// and for a channel of this node, which needs no connection. Clones share the events: each event is
    /// returned once, and of several waiting tasks only the last is woken.
    ///
    /// # Cancel safety
    /// Cancel safe: no event is lost.
    pub async fn next_event(&self) -> Option<Event> {
        let events = self.publisher()?.events();
        poll_fn(|cx| events.poll_next(cx)).await
    }

    /// Queues a record. The order of records is fixed when this is ready, which is at once unless too many
    /// records wait for the disk or the network. Use the returned [`Sent`] to wait until the record is
    /// written or durable.
    ///
    /// # Errors
    /// Why the channel does not accept the record. It was not sent, and after [`ErrorCause::RefusedRecord`](crate::ErrorCause::RefusedRecord) the sender
    /// goes on. If another node has not told the channel's rules yet, that error comes from the [`Sent`] or from [`flush`](Self::flush).
    ///
    /// # Cancel safety
    /// Cancel safe: if dropped before it is ready, nothing was sent.
    pub fn send<R: AsRecord>(&self, record: R) -> SendFuture<'_, R> {
        SendFuture { sender: self, record, ticket: None }
    }

    /// Queues a record if that is possible without waiting.
    ///
    /// # Errors
    /// [`ErrorKind::Full`] if it is not; otherwise like [`send`](Self::send). Nothing was sent.
    pub fn try_send<R: AsRecord>(&self, record: R) -> Result<Sent, Error> {
        self.send_by(record, Log::append)
    }

    /// As [`try_send`](Self::try_send), in a thread that may wait for the system to take a write.
    #[inline]
    pub(crate) fn try_send_waiting<R: AsRecord>(&self, record: R) -> Result<Sent, Error> {
        self.send_by(record, Log::append_blocking)
    }

    #[inline]
    fn send_by<R: AsRecord>(
        &self,
        record: R,
        append: impl Fn(&Log, &RecordRef<'_>) -> Result<Offset, AppendError>,
    ) -> Result<Sent, Error> {
        let record = record.as_record();
        self.accept_bytes(&record)?;
        loop {
            return match self.destination() {
                Destination::Local { log, .. } => match append(log, &record) {
                    Ok(offset) => Ok(Sent::local(log.clone(), offset)),
                    Err(AppendError::Closed) if self.moved().is_some() => continue,
                    Err(error) => Err(Error::from(error).of(log.name())),
                },
                Destination::Remote(publisher) => match publisher.queue().push(&record, None) {
                    Ok(number) => Ok(Sent::remote(Arc::clone(publisher.queue()), number)),
                    Err(Refused::Never(error)) => Err(error),
                    Err(Refused::Full) => {
                        let text = "the send queue is full; the record was not sent";
                        Err(Error::new(ErrorKind::Full, text).of(publisher.name()))
                    }
                },
            };
        }
    }

    /// Sends records one after another. Records of other senders may come between them. Returns the [`Sent`]
    /// of the last one, which stands for all, or `None` if there were no records.
    ///
    /// # Errors
    /// Like [`send`](Self::send), for the first record that was not sent. The message says how many were sent
    /// before it.
    ///
    /// # Cancel safety
    /// Not cancel safe: if dropped before it is ready, some of the records may have been sent.
    pub async fn send_batch<R: AsRecord>(
        &self,
        records: impl IntoIterator<Item = R>,
    ) -> Result<Option<Sent>, Error> {
        let mut last = None;
        for (index, record) in records.into_iter().enumerate() {
            let sent = match self.try_send(&record) {
                Err(error) if error.kind() == ErrorKind::Full => self.send(record).await,
                sent => sent,
            };
            last = Some(sent.map_err(|error| after(index, error))?);
        }
        Ok(last)
    }

    /// As [`send`](Self::send), to be polled with the ticket that is given to it each time.
    #[inline(always)]
    fn poll_send(
        &self,
        record: &RecordRef<'_>,
        ticket: &mut Option<Ticket>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Sent, Error>> {
        self.accept_bytes(record)?;
        match self.destination() {
            Destination::Remote(publisher) => {
                match publisher.queue().push(record, Some((ticket, cx.waker()))) {
                    Ok(number) => Poll::Ready(Ok(Sent::remote(Arc::clone(publisher.queue()), number))),
                    Err(Refused::Never(error)) => Poll::Ready(Err(error)),
                    Err(Refused::Full) => Poll::Pending,
                }
            }
            Destination::Local { log, .. } => loop {
                match log.append(record) {
                    Ok(offset) => return Poll::Ready(Ok(Sent::local(log.clone(), offset))),
                    Err(AppendError::Full) => ready!(log.poll_capacity(cx)),
                    Err(AppendError::Closed) if self.moved().is_some() => {
                        cx.waker().wake_by_ref();
                        return Poll::Pending;
                    }
                    Err(error) => return Poll::Ready(Err(Error::from(error).of(log.name()))),
                }
            },
        }
    }

    /// Who held this ticket waits no more.
    #[inline]
    fn leave(&self, ticket: Option<Ticket>) {
        if let (Some(ticket), Destination::Remote(publisher)) = (ticket, self.destination()) {
            publisher.queue().leave_room(ticket);
        }
    }

    /// Ready when everything sent so far is durable, whatever the channel's
    /// [`Durability`](netchan_proto::Durability).
    ///
    /// # Errors
    /// [`ErrorKind::Poisoned`] if the channel's node has lost one of the records in a power failure, also in each
    /// later call: send what is missing through a new sender. It also fails, once, if the channel has refused queued records
    /// for which no error was returned yet. All other records are durable then.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn flush(&self) -> AckFuture {
        match &self.to {
            Destination::Local { log, .. } => self.and_published(AckFuture::flush(log)),
            Destination::Remote(publisher) => AckFuture::remote(publisher.flush()),
        }
    }

    /// Why nothing can be written at the moment, usually a full disk. `None` if all is well, and for a
    /// channel of another node. Sending waits until the problem is solved; check here if you do not want to
    /// wait.
    #[must_use]
    pub fn shortage(&self) -> Option<Arc<str>> {
        match self.destination() {
            Destination::Local { log, .. } => log.shortage(),
            Destination::Remote(publisher) => self.moved().and_then(|_| publisher.queue().shortage()),
        }
    }

    /// Whether it accepts no more records: the sender was closed or has failed, or the channel is sealed or
    /// deleted. [`send`](Self::send) returns which.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        match self.destination() {
            Destination::Local { log, .. } => waiting::has_ended(log) && self.moved().is_none(),
            Destination::Remote(publisher) => publisher.queue().is_refusing(),
        }
    }

    /// Seals the channel after everything sent so far: it accepts no more records. Returns the number of
    /// records that it has had.
    ///
    /// # Errors
    /// If the disk or the connection failed, the channel may be sealed all the same.
    ///
    /// # Cancel safety
    /// The channel is sealed even if the future is dropped after its first poll.
    pub async fn seal(&self) -> Result<Offset, Error> {
        let stays = self.stay();
        match self.destination() {
            Destination::Local { log, jobs, .. } => {
                let log = log.clone();
                jobs.run(move || {
                    let _stays = stays;
                    log.seal().map_err(|error| Error::from(error).of(log.name()))
                })
                .await
            }
            Destination::Remote(publisher) => publisher.seal().await,
        }
    }

    /// Returns the channel's size, offsets, times and durability.
    ///
    /// # Errors
    /// Errors of the disk or of the other node.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn info(&self) -> Result<LogInfo, Error> {
        match self.destination() {
            Destination::Local { log, jobs, .. } => {
                let log = log.clone();
                jobs.run(move || Ok(log.info())).await
            }
            Destination::Remote(publisher) => publisher.info().await,
        }
    }

    /// Returns the state of this sender's producer ID: the next sequence number, and the last note. Waits for
    /// the first connection, and for the answer to an [`append`](Self::append) with a condition or a note.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if the sender has no [producer](crate::SenderBuilder::producer); errors of the other node.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn producer(&self) -> Result<Producer, Error> {
        match &self.to {
            Destination::Local { log, .. } => Err(no_producer(log.name())),
            Destination::Remote(publisher) => publisher.producer().await,
        }
    }

    /// Stores a note before the next record, whose sequence number is `next_sequence`; for instance how far
    /// the input was read. The note is durable before any later record is, and [`producer`](Self::producer)
    /// returns it in a later run. Only the newest note is kept. Each one costs a sync to disk, so more than a
    /// few a second slow down sending.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if `next_sequence` is not the next one, or the sender has no producer; otherwise
    /// like [`send`](Self::send).
    ///
    /// # Cancel safety
    /// Ready at the first poll.
    pub async fn note(&self, next_sequence: u64, note: Note) -> Result<(), Error> {
        match &self.to {
            Destination::Local { log, .. } => Err(no_producer(log.name())),
            Destination::Remote(publisher) => publisher.note(next_sequence, note),
        }
    }

    /// Stops accepting records, also from clones, and waits until everything sent is acknowledged. On a
    /// channel of this node it only waits.
    ///
    /// # Errors
    /// Why records could not be acknowledged. Like [`flush`](Self::flush), it fails if the channel's node has lost one.
    ///
    /// # Cancel safety
    /// The sender is closed even if the future is dropped after its first poll.
    pub async fn close(&self) -> Result<(), Error> {
        match &self.to {
            Destination::Local { log, .. } => self.and_published(AckFuture::visible(log)).await,
            Destination::Remote(publisher) => publisher.close().await,
        }
    }
}

/// An error of a record of a batch, of which so many were sent before it.
pub(crate) fn after(sent: usize, error: Error) -> Error {
    error.about(format_args!("record {} of the batch (those before it were sent)", sent + 1))
}

fn no_producer(name: &ChannelName) -> Error {
    let text = "this sender has no producer ID: set one with SenderBuilder::producer";
    Error::new(ErrorKind::Config, text).of(name)
}

/// Ready when the record is queued. Made by [`Sender::send`].
///
/// # Cancel safety
/// Cancel safe: if dropped before it is ready, nothing was sent.
#[derive(derive_more::Debug)]
#[must_use = "nothing is sent unless it is awaited"]
pub struct SendFuture<'a, R> {
    sender: &'a Sender,
    #[debug(skip)]
    record: R,
    ticket: Option<Ticket>,
}

impl<R> Unpin for SendFuture<'_, R> {}

impl<R: AsRecord> Future for SendFuture<'_, R> {
    type Output = Result<Sent, Error>;

    #[inline(always)]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let SendFuture { sender, record, ticket } = &mut *self;
        sender.poll_send(&record.as_record(), ticket, cx)
    }
}

impl<R> Drop for SendFuture<'_, R> {
    fn drop(&mut self) {
        self.sender.leave(self.ticket);
    }
}
