//! Receives a channel. The connection runs within the task that calls [`Receiver::recv`].

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, PoisonError};
use std::task::{Context, Poll, Waker, ready};

use futures_core::Stream;
use netchan_proto::batch::RecordView;
use netchan_proto::{ChannelName, Offset, Position, Positions, Record, RecordBatch, Start};

use crate::api::failure::Failure;
use crate::client::payloads::Payloads;
use crate::client::receiver::{Next, ReceiverCore};
use crate::driver::client_driver::ClientDriver;
use crate::driver::{Connector, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::event::Event;
use crate::machine::Machine;
use crate::sync::{Mutex, MutexGuard};

/// Receives a channel's records in order. Reconnects and resumes by itself.
///
/// There is no background task: the receiver works only while one of its futures is polled, and records that
/// are not asked for stay with the sender. If the program does not ask for ten minutes, the sender
/// disconnects it; the next call connects again.
///
/// It is also a [`Stream`] of records and errors. The stream ends with the channel, and after an error that ended the
/// receiver.
///
/// # Examples
/// With a [cursor](crate::ReceiverBuilder::cursor), the next run of a program continues after its last commit.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// # node.sender("orders").open().await?.append(["one coffee", "two teas"]).await?;
/// # node.seal("orders").await?;
/// use netchan::Start;
///
/// let mut orders = node.receiver("orders").from(Start::Earliest).cursor("kitchen").open().await?;
/// loop {
///     match orders.recv().await {
///         Ok(Some(order)) => println!("{}: {:?}", order.offset, order.payload),
///         Ok(None) => break, // The channel is sealed.
///         Err(error) if error.kind().is_loss() => eprintln!("{error}"), // Records follow.
///         Err(error) => return Err(error.into()),
///     }
///     orders.commit_received().await?;
/// }
/// # Ok(()) }
/// ```
pub struct Receiver<Rt: Runtime> {
    name: ChannelName,
    /// Only `&self` methods lock it; the others have `&mut`.
    driver: Mutex<ClientDriver<ReceiverCore, Rt>>,
    /// An error that followed the records of a batch; returned next.
    pending_error: Option<Error>,
    pub(super) failure: Failure,
    /// `recv` has returned the end.
    is_over: bool,
}

impl<Rt: Runtime> Receiver<Rt> {
    /// Opens a receiver; ready once its starting point is known or the first attempt failed.
    pub(crate) async fn settled(
        runtime: Arc<NodeRuntime<Rt>>,
        core: ReceiverCore,
        way: Connector<Rt::Stream>,
    ) -> Receiver<Rt> {
        let mut receiver = Receiver {
            name: core.name().clone(),
            driver: Mutex::new(ClientDriver::new(core, runtime, way)),
            pending_error: None,
            failure: Failure::default(),
            is_over: false,
        };
        poll_fn(|cx| receiver.driver().poll_until(cx, |core| core.is_settled().then_some(()))).await;
        receiver
    }

    /// The channel's name.
    #[must_use]
    pub fn name(&self) -> &ChannelName {
        &self.name
    }

    /// The error that has ended it, if it was not returned yet.
    pub(crate) fn unreported_failure(&self) -> Option<Error> {
        self.look().machine.failure().cloned()
    }

    /// Returns the next record, or `None` if the channel is sealed and all of it was received, or the
    /// requested end is reached.
    ///
    /// # Errors
    /// [`ErrorKind::Gap`](crate::ErrorKind::Gap) and [`ErrorKind::Truncated`](crate::ErrorKind::Truncated)
    /// are returned once, and reading continues. Any other error has ended the receiver, and every later call
    /// returns it again. A lost connection is not an error; the receiver reconnects, until
    /// [`give_up_after`](crate::ReceiverBuilder::give_up_after) if that is set.
    ///
    /// # Cancel safety
    /// Cancel safe: no record is lost.
    #[inline]
    pub fn recv(&mut self) -> impl Future<Output = Result<Option<Record>, Error>> {
        Recv(self)
    }

    /// Returns the next record if it is there without waiting. The connection works only during calls, so
    /// await something between two of them.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv), and [`ErrorKind::TimedOut`] if there is none yet.
    pub fn try_recv(&mut self) -> Result<Option<Record>, Error> {
        at_once(|cx| self.poll_recv(cx))
    }

    /// Polls for what [`recv`](Self::recv) returns.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv).
    #[inline(always)]
    pub fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Record>, Error>> {
        match self.next_view() {
            Some(view) => Poll::Ready(Ok(Some(view.to_record()))),
            None => out_of_line(|| self.poll_recv_slow(cx)),
        }
    }

    /// The next record, if it needs no work on the connection.
    #[inline(always)]
    pub(crate) fn next_view(&mut self) -> Option<RecordView<'_>> {
        if self.pending_error.is_some() { None } else { self.driver().machine.next_view() }
    }

    fn poll_recv_slow(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Record>, Error>> {
        loop {
            if let Some(next) = self.try_next() {
                if self.needs_flush() {
                    self.flush(cx);
                }
                return Poll::Ready(next);
            }
            ready!(self.driver().poll_step(cx));
        }
    }

    /// Waits for one record, and returns it with those that have already arrived, at most `most` in all (0
    /// counts as 1). An empty batch is the end, like `None` of [`recv`](Self::recv).
    ///
    /// # Errors
    /// Like [`recv`](Self::recv). Records before the error are returned first.
    ///
    /// # Cancel safety
    /// Cancel safe: no record is lost.
    pub async fn recv_batch(&mut self, most: usize) -> Result<Vec<Record>, Error> {
        poll_fn(|cx| self.poll_recv_batch(cx, most)).await
    }

    /// Like [`recv_batch`](Self::recv_batch), but appends the records to `records`, and returns how many: 0
    /// is the end. A program can use the same memory for each batch.
    ///
    /// # Errors
    /// Like [`recv_batch`](Self::recv_batch).
    ///
    /// # Cancel safety
    /// Cancel safe: no record is lost.
    pub async fn recv_many(&mut self, records: &mut Vec<Record>, most: usize) -> Result<usize, Error> {
        poll_fn(|cx| self.poll_recv_many(cx, records, most)).await
    }

    /// Polls for what [`recv_batch`](Self::recv_batch) returns.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv).
    pub fn poll_recv_batch(&mut self, cx: &mut Context<'_>, most: usize) -> Poll<Result<Vec<Record>, Error>> {
        let mut records = Vec::new();
        self.poll_recv_many(cx, &mut records, most).map_ok(|_| records)
    }

    /// Polls for what [`recv_many`](Self::recv_many) returns.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv).
    pub fn poll_recv_many(
        &mut self,
        cx: &mut Context<'_>,
        records: &mut Vec<Record>,
        most: usize,
    ) -> Poll<Result<usize, Error>> {
        let Some(first) = ready!(self.poll_recv(cx))? else { return Poll::Ready(Ok(0)) };
        let (count, error) = take_arrived(records, first, most, || match self.next_view() {
            Some(view) => Some(Ok(Some(view.to_record()))),
            None => self.try_next(),
        });
        self.pending_error = error;
        if self.needs_flush() {
            self.flush(cx);
        }
        Poll::Ready(Ok(count))
    }

    /// Waits for one record, and returns it with those that were stored in the same batch, at most `most` in all (0 counts as 1).
    /// `None` is the end. The program borrows the records from the batch, which is faster than owning each.
    ///
    /// The [position](Self::position) moves past the whole batch when it is returned. So process all of it before you save or
    /// commit that.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv). Records before the error are returned first.
    ///
    /// # Cancel safety
    /// Cancel safe: no record is lost.
    pub async fn recv_borrowed(&mut self, most: usize) -> Result<Option<RecordBatch>, Error> {
        poll_fn(|cx| self.poll_recv_borrowed(cx, most)).await
    }

    /// Polls for what [`recv_borrowed`](Self::recv_borrowed) returns.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv).
    pub fn poll_recv_borrowed(
        &mut self,
        cx: &mut Context<'_>,
        most: usize,
    ) -> Poll<Result<Option<RecordBatch>, Error>> {
        let Some(first) = ready!(self.poll_recv(cx))? else { return Poll::Ready(Ok(None)) };
        let mut batch = RecordBatch::new(self.name.clone(), first);
        self.driver().machine.fill(&mut batch, most.saturating_sub(1));
        if self.needs_flush() {
            self.flush(cx);
        }
        Poll::Ready(Ok(Some(batch)))
    }

    /// What `recv` returns, if it is there without waiting.
    #[inline]
    pub(crate) fn try_next(&mut self) -> Option<Result<Option<Record>, Error>> {
        if self.pending_error.is_some() {
            return self.pending_error.take().map(Err);
        }
        let driver = self.driver();
        match driver.machine.next(driver.now) {
            Next::Record(record) => Some(Ok(Some(record))),
            Next::Error(error) => match error.kind() {
                kind if kind.is_loss() => Some(Err(error)),
                _ => Some(Err(self.failure.set(error))),
            },
            Next::Over => {
                // A cursor may still have to be committed.
                if !driver.machine.stays_connected() || driver.machine.connection().is_none() {
                    driver.disconnect();
                }
                self.is_over = true;
                Some(self.failure.end())
            }
            Next::Idle => None,
        }
    }

    /// Whether a confirmation should be sent before the program continues. True once for each.
    #[inline]
    fn needs_flush(&mut self) -> bool {
        self.driver().machine.take_confirmed()
    }

    /// Writes what can be written without waiting.
    fn flush(&mut self, cx: &mut Context<'_>) {
        self.driver().flush(cx);
    }

    /// The position after the last record that was returned. [`Start::Resume`] continues there. `None` until
    /// the starting point is known.
    pub fn position(&self) -> Option<Position> {
        Some(before_gap(self.look().machine.position()?, self.pending_error.as_ref()))
    }

    /// Moves the [cursor](crate::ReceiverBuilder::cursor) to `position`, which says that all records before
    /// it are processed. Pass what [`position`](Self::position) returned after the record. The cursor's new
    /// position is durable when this is ready. Committing the current position writes nothing, but checks
    /// that this receiver still has the cursor. It also works after the end of the channel.
    ///
    /// A lost connection is not an error; the receiver reconnects and commits again.
    ///
    /// # Errors
    /// Nothing was committed, and receiving continues:
    /// [`ErrorKind::CursorBack`](crate::ErrorKind::CursorBack) if the position is before the last commit,
    /// [`ErrorKind::BeyondEnd`](crate::ErrorKind::BeyondEnd) if the channel was rolled back below it, which
    /// receiving reports as [`ErrorKind::Truncated`](crate::ErrorKind::Truncated),
    /// [`ErrorKind::OtherLog`](crate::ErrorKind::OtherLog) if the channel was deleted and created again,
    /// [`ErrorKind::NoCursor`](crate::ErrorKind::NoCursor) if the cursor was deleted.
    ///
    /// [`ErrorKind::CursorMoved`](crate::ErrorKind::CursorMoved): the cursor was set to another position.
    /// Receiving continues from there, and records read before cannot be committed.
    ///
    /// [`ErrorKind::CursorTaken`](crate::ErrorKind::CursorTaken): another receiver has the cursor, and this
    /// one has ended. [`ErrorKind::Config`](crate::ErrorKind::Config): this receiver has no cursor. After an
    /// error of the disk, the commit may or may not have happened.
    ///
    /// # Cancel safety
    /// If dropped before it is ready, the cursor may or may not have moved; the next commit includes this
    /// one. No record is lost.
    pub async fn commit(&mut self, position: impl Into<Positions>) -> Result<(), Error> {
        let driver = self.driver();
        driver.machine.commit(position.into());
        let outcome = poll_fn(|cx| driver.poll_until(cx, ReceiverCore::take_outcome)).await;
        if outcome.as_ref().is_err_and(|error| error.kind() == ErrorKind::CursorMoved) {
            // They belong to records before the move.
            (self.pending_error, self.failure, self.is_over) = (None, Failure::default(), false);
        }
        outcome
    }

    /// Moves the [cursor](crate::ReceiverBuilder::cursor) past the last record that was returned: all records
    /// so far are processed. The same as [`commit`](Self::commit) with the current
    /// [`position`](Self::position). Ready at once while no position is known.
    ///
    /// # Errors
    /// Like [`commit`](Self::commit).
    ///
    /// # Cancel safety
    /// Like [`commit`](Self::commit).
    pub async fn commit_received(&mut self) -> Result<(), Error> {
        match self.position() {
            Some(position) => self.commit(position).await,
            None => Ok(()),
        }
    }

    /// Whether the receiver has ended: [`recv`](Self::recv) has returned `None`, or an error that it will
    /// return again.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.is_over || self.failure.is_set()
    }

    /// Continues reading at `start`, also after the end or an error.
    pub fn seek(&mut self, start: Start) {
        (self.pending_error, self.failure, self.is_over) = (None, Failure::default(), false);
        self.driver().machine.seek(start);
    }

    /// Returns the next event of the connection: connected, lost, resumed. `None` if the receiver has ended.
    /// Meanwhile the receiver keeps receiving, up to its window.
    ///
    /// # Cancel safety
    /// Cancel safe: no event and no record is lost.
    ///
    /// # Examples
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = netchan::Node::builder().in_memory().start().await?;
    /// use netchan::Event;
    ///
    /// let mut receiver = node.receiver("later").open().await?;
    /// assert!(matches!(receiver.next_event().await, Some(Event::Connected { .. })));
    /// assert!(matches!(receiver.next_event().await, Some(Event::Waiting)));
    /// # Ok(()) }
    /// ```
    pub async fn next_event(&mut self) -> Option<Event> {
        poll_fn(|cx| self.poll_event(cx)).await
    }

    /// Polls for what [`next_event`](Self::next_event) returns.
    pub fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        self.driver().poll_until(cx, |core| {
            let event = core.poll_event();
            (event.is_some() || core.is_over() || core.failure().is_some()).then_some(event)
        })
    }

    pub(super) fn has_caught_up(&mut self) -> bool {
        self.driver().machine.has_caught_up()
    }

    /// The offset of the log's oldest record when the receiver was opened, or at its last seek.
    pub(super) fn oldest(&mut self) -> netchan_proto::Offset {
        self.driver().machine.oldest()
    }

    pub(super) fn new_timer(&mut self) -> Rt::Timer {
        self.driver().new_timer()
    }

    /// Returns an event that has happened already. Unlike `poll_event`, it does not read the socket.
    pub(super) fn queued_event(&mut self) -> Option<Event> {
        self.driver().machine.poll_event()
    }

    /// Returns the format of the log's payloads. Call it after `recv` has returned something.
    pub(super) async fn payloads(&mut self) -> Result<Payloads, Error> {
        let known = self.driver().machine.take_payloads().unwrap_or(Payloads::Undecided);
        let begun = self.position().filter(|position| position.offset > Offset::ZERO);
        let (Payloads::Undecided, Some(position)) = (&known, begun) else { return Ok(known) };
        // The log was empty when it was opened. A node announces no content later, but each release repeats it in its answer to a seek.
        self.seek(Start::Resume(position));
        let answer = |core: &mut ReceiverCore| match core.take_payloads() {
            Some(payloads) => Some(Ok(payloads)),
            None => core.failure().cloned().map(Err),
        };
        poll_fn(|cx| self.driver().poll_until(cx, answer)).await
    }

    fn driver(&mut self) -> &mut ClientDriver<ReceiverCore, Rt> {
        self.driver.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    fn look(&self) -> MutexGuard<'_, ClientDriver<ReceiverCore, Rt>> {
        self.driver.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The future of [`Receiver::recv`]. That of an `async fn` cannot be inlined on demand, and to return a record from a call takes
/// as long as to decode it.
struct Recv<'a, Rt: Runtime>(&'a mut Receiver<Rt>);

impl<Rt: Runtime> Future for Recv<'_, Rt> {
    type Output = Result<Option<Record>, Error>;

    #[inline(always)]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_recv(cx)
    }
}

impl<Rt: Runtime> fmt::Debug for Receiver<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let driver = self.look();
        f.debug_struct("Receiver")
            .field("channel", &self.name)
            .field("position", &driver.machine.position())
            .finish_non_exhaustive()
    }
}

impl<Rt: Runtime> Stream for Receiver<Rt> {
    type Item = Result<Record, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let receiver = self.get_mut();
        if receiver.failure.take_end() {
            return Poll::Ready(None);
        }
        let next = ready!(receiver.poll_recv(cx));
        Poll::Ready(receiver.failure.item(next))
    }
}

/// Calls a slow path that has memory of its own for its result. If the fast path shared that, its record would be stored field by
/// field and loaded in larger pieces, which stalls the processor for longer than decoding takes.
#[inline(always)]
pub(crate) fn out_of_line<T>(slow: impl FnOnce() -> Poll<T>) -> Poll<T> {
    #[cold]
    #[inline(never)]
    fn call<T>(slow: impl FnOnce() -> Poll<T>, result: &mut Poll<T>) {
        *result = slow();
    }
    let mut result = Poll::Pending;
    call(slow, &mut result);
    result
}

/// What `poll` returns without waiting.
pub(crate) fn at_once<T>(
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<Result<T, Error>>,
) -> Result<T, Error> {
    match poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(next) => next,
        Poll::Pending => Err(Error::new(ErrorKind::TimedOut, "no record is there yet")),
    }
}

/// Moves a position back before a gap that has followed a batch and is not returned yet. A commit would otherwise hide it for good.
pub(crate) fn before_gap(position: Position, pending: Option<&Error>) -> Position {
    match pending.filter(|error| error.log() == Some(position.log)).map(Error::kind) {
        Some(ErrorKind::Gap { from, .. }) => Position { offset: from.min(position.offset), ..position },
        _ => position,
    }
}

/// Appends `first` and the records that have arrived, at most `most` in all. Returns their number, and the error that follows
/// them. `next` returns the end again when it is called later.
pub(crate) fn take_arrived<T>(
    records: &mut Vec<T>,
    first: T,
    most: usize,
    mut next: impl FnMut() -> Option<Result<Option<T>, Error>>,
) -> (usize, Option<Error>) {
    records.push(first);
    let mut count = 1;
    while count < most {
        match next() {
            Some(Ok(Some(record))) => records.push(record),
            Some(Err(error)) => return (count, Some(error)),
            Some(Ok(None)) | None => break,
        }
        count += 1;
    }
    (count, None)
}
