//! Receives from all channels whose names match a pattern.

use std::fmt;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::PoisonError;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use netchan_proto::{ChannelName, Holder, LogId, Position, RecordBatch, Start};

#[cfg(doc)]
use crate::api::PatternBuilder;
use crate::api::blocking::BlockingRuntime;
use crate::api::failure::Failure;
use crate::api::handles::Handles;
use crate::api::receiver::{at_once, before_gap, out_of_line, take_arrived};
use crate::api::time_limit::time_left;
use crate::api::{Receiver, blocking};
use crate::client::pattern::{ChannelPositions, Received};
use crate::client::payloads::Payloads;
use crate::client::receiver::Next;
use crate::driver::pattern_driver::PatternDriver;
use crate::error::{Error, ErrorKind};
use crate::event::Event;
use crate::sync::{Mutex, MutexGuard};

/// Receives from all channels of a node whose names match a pattern, including channels that are created
/// later. Made by [`PatternBuilder::open`].
///
/// All channels share one connection. The records of each channel arrive in order. Channels take turns,
/// unless [`merge_by_time`](PatternBuilder::merge_by_time) orders them.
///
/// It reads any number of channels. With more than 128, an idle one has no stream until the node announces a record in it. A
/// receiver that merges, or whose node is of an earlier release, keeps all streams open. It receives at most 16,384 channels, and
/// reports more once as [`ErrorKind::Full`].
///
/// [`Sender::receivers`](crate::Sender::receivers) and [`wait_until_ready`](crate::Sender::wait_until_ready)
/// count this receiver while it has a stream, which the latter makes it open. [`done`](crate::Sender::done) and
/// [`send_to`](crate::Sender::send_to) do not, because it does not confirm records.
///
/// Like a [`Receiver`], it works only while it is polled, and is a stream; with threads, an iterator. `R` is
/// the receiver type of the runtime, which determines whether methods block.
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// let mut logs = node.receiver_of("logs/**").open().await?;
/// node.sender("logs/web").open().await?.send("started").await?;
///
/// let received = logs.recv().await?.ok_or("ended")?;
/// assert_eq!(received.channel.as_str(), "logs/web");
/// assert_eq!(received.record.payload, "started");
/// # Ok(()) }
/// ```
pub struct PatternReceiver<Rt: Handles, R = <Rt as Handles>::Receiver> {
    /// Only `&self` methods lock it; the others have `&mut`.
    driver: Mutex<PatternDriver<Rt>>,
    /// An error that followed the records of a batch; returned next.
    pending_error: Option<Error>,
    failure: Failure,
    /// `recv` has returned the end.
    is_over: bool,
    calls: PhantomData<fn() -> R>,
}

impl<Rt: Handles> PatternReceiver<Rt> {
    /// Opens a receiver; ready once its starting points are known or the first attempt failed.
    pub(super) async fn settled(driver: PatternDriver<Rt>) -> PatternReceiver<Rt> {
        let mut receiver = PatternReceiver {
            driver: Mutex::new(driver),
            pending_error: None,
            failure: Failure::default(),
            is_over: false,
            calls: PhantomData,
        };
        poll_fn(|cx| receiver.driver().poll_until(cx, |core| core.is_settled().then_some(()))).await;
        receiver
    }
}

impl<Rt: Handles, R> PatternReceiver<Rt, R> {
    /// Polls for what `recv` returns.
    ///
    /// # Errors
    /// Like `recv`.
    #[inline(always)]
    pub fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Received>, Error>> {
        match self.next_arrived() {
            Some(received) => Poll::Ready(Ok(Some(received))),
            None => out_of_line(|| self.poll_recv_slow(cx)),
        }
    }

    /// The next record, if it needs no work on the connection.
    #[inline(always)]
    fn next_arrived(&mut self) -> Option<Received> {
        let (None, PatternDriver::One(driver)) = (&self.pending_error, self.driver.get_mut().ok()?) else {
            return None;
        };
        let (channel, view) = driver.machine.next_view(driver.now)?;
        Some(Received { channel: channel.clone(), record: view.to_record() })
    }

    fn poll_recv_slow(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Received>, Error>> {
        loop {
            if let Some(next) = self.return_next() {
                return Poll::Ready(next);
            }
            ready!(self.driver().poll_step(cx));
        }
    }

    /// Polls for what `recv_batch` returns.
    ///
    /// # Errors
    /// Like `recv`.
    pub fn poll_recv_batch(
        &mut self,
        cx: &mut Context<'_>,
        most: usize,
    ) -> Poll<Result<Vec<Received>, Error>> {
        let mut records = Vec::new();
        self.poll_recv_many(cx, &mut records, most).map_ok(|_| records)
    }

    /// Polls for what `recv_many` returns.
    ///
    /// # Errors
    /// Like `recv`.
    pub fn poll_recv_many(
        &mut self,
        cx: &mut Context<'_>,
        records: &mut Vec<Received>,
        most: usize,
    ) -> Poll<Result<usize, Error>> {
        let Some(first) = ready!(self.poll_recv(cx))? else { return Poll::Ready(Ok(0)) };
        let (count, error) = take_arrived(records, first, most, || self.try_next());
        self.pending_error = error;
        Poll::Ready(Ok(count))
    }

    /// Polls for what `recv_borrowed` returns.
    ///
    /// # Errors
    /// Like `recv`.
    pub fn poll_recv_borrowed(
        &mut self,
        cx: &mut Context<'_>,
        most: usize,
    ) -> Poll<Result<Option<RecordBatch>, Error>> {
        let Some(first) = ready!(self.poll_recv(cx))? else { return Poll::Ready(Ok(None)) };
        let mut batch = RecordBatch::new(first.channel, first.record);
        self.driver().fill(&mut batch, most.saturating_sub(1));
        Poll::Ready(Ok(Some(batch)))
    }

    /// Like [`try_next`](Self::try_next), for what goes to the program at once. An error that follows a batch waits, and no commit may
    /// pass the deletion in it.
    fn return_next(&mut self) -> Option<Result<Option<Received>, Error>> {
        let next = self.try_next()?;
        if next.as_ref().is_err_and(Error::is_deletion_report) {
            self.driver().confirm_report();
        }
        Some(next)
    }

    fn try_next(&mut self) -> Option<Result<Option<Received>, Error>> {
        if self.pending_error.is_some() {
            return self.pending_error.take().map(Err);
        }
        if let Some(received) = self.next_arrived() {
            return Some(Ok(Some(received)));
        }
        let driver = self.driver();
        match driver.next() {
            Next::Record(received) => Some(Ok(Some(received))),
            Next::Error(error) if driver.has_ended() => Some(Err(self.failure.set(error))),
            Next::Error(error) => Some(Err(error)),
            Next::Over => {
                driver.close();
                self.is_over = true;
                Some(self.failure.end())
            }
            Next::Idle => None,
        }
    }

    /// Whether the receiver has ended: `recv` has returned `None`, or an error that it will return again.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.is_over || self.failure.is_set()
    }

    /// Continues reading at `start` in all channels, also after the end or an error. Channels that are created
    /// later are read as after [`PatternBuilder::from`].
    pub fn seek(&mut self, start: Start) {
        // A deletion concerns every start, and the next one waits until it is returned.
        self.pending_error.take_if(|error| !error.is_deletion_report());
        (self.failure, self.is_over) = (Failure::default(), false);
        self.driver().seek(start);
    }

    /// The position after the last returned record of each channel in which reading has begun, to
    /// [resume](PatternBuilder::resume) later. Channels that wait for their turn or cannot be opened are
    /// missing, and are then read from their first record. Until the channels are known, these are the
    /// positions that the receiver itself resumed with.
    pub fn positions(&self) -> ChannelPositions {
        let (mut positions, pending) = (self.look().positions(), self.pending_error.as_ref());
        if let Some((channel, log)) = pending.and_then(|error| error.channel().zip(error.log()))
            && let Some(position) = positions.get_in(channel, log)
        {
            positions.set(channel.clone(), before_gap(position, pending));
        }
        positions
    }

    /// The position after the last returned record of one channel, if [`positions`](Self::positions) has it.
    pub fn position(&self, channel: &ChannelName) -> Option<Position> {
        self.position_on(None, channel)
    }

    /// Like [`position`](Self::position), also with [all holders](PatternBuilder::all): pass [that of a record](netchan_proto::Record::holder).
    pub fn position_on(&self, holder: Option<&Holder>, channel: &ChannelName) -> Option<Position> {
        Some(before_gap(self.look().position(holder, channel)?, self.pending_error.as_ref()))
    }

    async fn committed(&mut self, positions: Option<&ChannelPositions>) -> Result<(), Error> {
        let has_loss = self.pending_error.as_ref().is_some_and(|error| error.kind().is_loss());
        let before_loss = (positions.is_none() && has_loss).then(|| self.positions());
        let driver = self.driver();
        driver.commit(positions.or(before_loss.as_ref()));
        let outcome = poll_fn(|cx| driver.poll_until(cx, PatternDriver::take_outcome)).await;
        if !self.look().has_ended() {
            // Also after the end, if a cursor was moved: its channel is read from there.
            (self.failure, self.is_over) = (Failure::default(), false);
        }
        outcome
    }

    /// The channel of `position`, with the position.
    fn in_channel(&self, position: Position) -> Result<ChannelPositions, Error> {
        let driver = self.look();
        let Some(channel) = driver.channel_of(position) else {
            let text =
                "the position is in none of the channels that are received; the channel may be deleted";
            return Err(Error::new(ErrorKind::OtherLog, text).of(driver.pattern()));
        };
        Ok([(channel, position)].into_iter().collect())
    }

    /// Polls for what `next_event` returns.
    pub fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        self.driver().poll_until(cx, PatternDriver::take_event)
    }

    /// Returns what the payloads of the logs that were opened so far have in common.
    pub(super) fn payloads(&mut self) -> Payloads {
        self.driver().payloads()
    }

    /// Returns what the payloads of one log are, while it is being read.
    pub(super) fn payloads_of(&mut self, log: LogId) -> Option<Payloads> {
        self.driver().payloads_of(log)
    }

    fn driver(&mut self) -> &mut PatternDriver<Rt> {
        self.driver.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    fn look(&self) -> MutexGuard<'_, PatternDriver<Rt>> {
        self.driver.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<Rt: Handles> PatternReceiver<Rt, Receiver<Rt>> {
    /// Returns the next record and its channel. `None` only if the builder set
    /// [`follow(false)`](PatternBuilder::follow) and all records were returned.
    ///
    /// # Errors
    /// [`ErrorKind::Gap`] and [`ErrorKind::Truncated`] are returned once, and reading continues. An error
    /// that ends one channel is returned once, with its name, and the other channels continue. The unread records of a
    /// [deleted channel](PatternBuilder#deleted-channels) are a gap. An error that ends all channels is returned again by every later call. A lost
    /// connection is not an error; the receiver reconnects, until
    /// [`give_up_after`](PatternBuilder::give_up_after) if that is set.
    ///
    /// # Cancel safety
    /// Cancel safe: no record is lost.
    #[inline]
    pub async fn recv(&mut self) -> Result<Option<Received>, Error> {
        poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// Returns the next record if it is there without waiting. The connection works only during calls, so
    /// await something between two of them.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv), and [`ErrorKind::TimedOut`] if there is none yet.
    pub fn try_recv(&mut self) -> Result<Option<Received>, Error> {
        at_once(|cx| self.poll_recv(cx))
    }

    /// Waits for one record, and returns it with those that have already arrived, at most `most` in all (0
    /// counts as 1). An empty batch is the end, like `None` of [`recv`](Self::recv).
    ///
    /// # Errors
    /// Like [`recv`](Self::recv). Records before the error are returned first.
    ///
    /// # Cancel safety
    /// Cancel safe: no record is lost.
    pub async fn recv_batch(&mut self, most: usize) -> Result<Vec<Received>, Error> {
        poll_fn(|cx| self.poll_recv_batch(cx, most)).await
    }

    /// Like [`recv_batch`](Self::recv_batch), but appends the records to `records`, and returns how many: 0
    /// is the end.
    ///
    /// # Errors
    /// Like [`recv_batch`](Self::recv_batch).
    ///
    /// # Cancel safety
    /// Cancel safe: no record is lost.
    pub async fn recv_many(&mut self, records: &mut Vec<Received>, most: usize) -> Result<usize, Error> {
        poll_fn(|cx| self.poll_recv_many(cx, records, most)).await
    }

    /// Like [`Receiver::recv_borrowed`]. A batch has records of one channel, and ends with that channel's turn of 64 records. If
    /// channels are merged by time, it has one.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv). Records before the error are returned first.
    ///
    /// # Cancel safety
    /// Cancel safe: no record is lost.
    pub async fn recv_borrowed(&mut self, most: usize) -> Result<Option<RecordBatch>, Error> {
        poll_fn(|cx| self.poll_recv_borrowed(cx, most)).await
    }

    /// Moves the [cursor](PatternBuilder::cursor) of one channel to `position`, which says that all records of
    /// the channel before it are processed. Pass what [`position`](Self::position) returned after the record.
    /// Like [`Receiver::commit`] otherwise.
    ///
    /// # Errors
    /// Like [`Receiver::commit`]. After [`ErrorKind::CursorTaken`] no channel is received any more.
    ///
    /// # Cancel safety
    /// Like [`Receiver::commit`].
    pub async fn commit(&mut self, position: Position) -> Result<(), Error> {
        let positions = self.in_channel(position)?;
        self.committed(Some(&positions)).await
    }

    /// Moves the [cursors](PatternBuilder::cursor) of several channels to these positions, which say that all
    /// records before them are processed. Cursors that are there already are left alone, except for one of
    /// them if no other moves: that finds out whether another receiver has taken it. Deleted channels are left
    /// out.
    ///
    /// # Errors
    /// The first error of a channel, as [`Receiver::commit`] returns it; the other channels are committed all
    /// the same, except after [`ErrorKind::CursorTaken`], which ends the receiver.
    ///
    /// # Cancel safety
    /// If dropped before it is ready, each cursor may or may not have moved; the next commit of the same
    /// channels includes this one. No record is lost.
    pub async fn commit_all(&mut self, positions: &ChannelPositions) -> Result<(), Error> {
        self.committed(Some(positions)).await
    }

    /// Moves the [cursors](PatternBuilder::cursor) of all channels past the last record that was returned: all
    /// records so far are processed. The same as [`commit_all`](Self::commit_all) with the current
    /// [`positions`](Self::positions). Both cost as much as has changed.
    ///
    /// # Errors
    /// Like [`commit_all`](Self::commit_all).
    ///
    /// # Cancel safety
    /// Like [`commit_all`](Self::commit_all).
    pub async fn commit_received(&mut self) -> Result<(), Error> {
        self.committed(None).await
    }

    /// Returns the next event: connected, lost, a channel joined or left. `None` if the receiver has ended.
    /// Meanwhile the receiver keeps receiving, up to its windows.
    ///
    /// # Cancel safety
    /// Cancel safe: no event and no record is lost.
    pub async fn next_event(&mut self) -> Option<Event> {
        poll_fn(|cx| self.poll_event(cx)).await
    }
}

impl<Rt: Handles> Stream for PatternReceiver<Rt, Receiver<Rt>> {
    type Item = Result<Received, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let receiver = self.get_mut();
        if receiver.failure.take_end() {
            return Poll::Ready(None);
        }
        let next = ready!(receiver.poll_recv(cx));
        Poll::Ready(receiver.failure.item(next))
    }
}

impl<Rt: BlockingRuntime> PatternReceiver<Rt, blocking::Receiver<Rt>> {
    /// Waits for the next record, and returns it with its channel. `None` only if the builder set
    /// [`follow(false)`](PatternBuilder::follow) and all records were returned.
    ///
    /// # Errors
    /// [`ErrorKind::Gap`] and [`ErrorKind::Truncated`] are returned once, and reading continues. An error
    /// that ends one channel is returned once, with its name, and the other channels continue. The unread records of a
    /// [deleted channel](PatternBuilder#deleted-channels) are a gap. An error that ends all channels is returned again by every later call. A lost
    /// connection is not an error; the receiver reconnects, until
    /// [`give_up_after`](PatternBuilder::give_up_after) if that is set.
    pub fn recv(&mut self) -> Result<Option<Received>, Error> {
        match self.return_next() {
            Some(next) => next,
            None => blocking::wait::<Rt, _>(poll_fn(|cx| self.poll_recv(cx))),
        }
    }

    /// Like [`recv`](Self::recv), for at most `time`.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv), and [`ErrorKind::TimedOut`]; no record is lost.
    pub fn recv_timeout(&mut self, time: Duration) -> Result<Option<Received>, Error> {
        Rt::block_for(Some(time), poll_fn(|cx| self.poll_recv(cx)))
            .unwrap_or_else(|| Err(Error::new(ErrorKind::TimedOut, "no record arrived in time")))
    }

    /// Returns the next record if it is there without waiting.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv), and [`ErrorKind::TimedOut`] if there is none yet.
    pub fn try_recv(&mut self) -> Result<Option<Received>, Error> {
        self.recv_timeout(Duration::ZERO)
    }

    /// Waits for one record, and returns it with those that have already arrived, at most `most` in all (0
    /// counts as 1). An empty batch is the end, like `None` of [`recv`](Self::recv).
    ///
    /// # Errors
    /// Like [`recv`](Self::recv). Records before the error are returned first.
    pub fn recv_batch(&mut self, most: usize) -> Result<Vec<Received>, Error> {
        blocking::wait::<Rt, _>(poll_fn(|cx| self.poll_recv_batch(cx, most)))
    }

    /// Like [`recv_batch`](Self::recv_batch), but appends the records to `records`, and returns how many: 0
    /// is the end.
    ///
    /// # Errors
    /// Like [`recv_batch`](Self::recv_batch).
    pub fn recv_many(&mut self, records: &mut Vec<Received>, most: usize) -> Result<usize, Error> {
        blocking::wait::<Rt, _>(poll_fn(|cx| self.poll_recv_many(cx, records, most)))
    }

    /// Like [`Receiver::recv_borrowed`]. A batch has records of one channel, and ends with that channel's turn of 64 records. If
    /// channels are merged by time, it has one.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv). Records before the error are returned first.
    pub fn recv_borrowed(&mut self, most: usize) -> Result<Option<RecordBatch>, Error> {
        blocking::wait::<Rt, _>(poll_fn(|cx| self.poll_recv_borrowed(cx, most)))
    }

    /// Moves the [cursor](PatternBuilder::cursor) of one channel to `position`, and waits until that is
    /// durable: all records of the channel before it are processed. Pass what [`position`](Self::position)
    /// returned after the record.
    ///
    /// # Errors
    /// Like [`Receiver::commit`]. After [`ErrorKind::CursorTaken`] no channel is received any more.
    pub fn commit(&mut self, position: Position) -> Result<(), Error> {
        let positions = self.in_channel(position)?;
        blocking::wait::<Rt, _>(self.committed(Some(&positions)))
    }

    /// Moves the [cursors](PatternBuilder::cursor) of several channels to these positions, which say that all
    /// records before them are processed. Cursors that are there already are left alone, except for one of
    /// them if no other moves: that finds out whether another receiver has taken it. Deleted channels are left
    /// out.
    ///
    /// # Errors
    /// The first error of a channel, as [`Receiver::commit`] returns it; the other channels are committed all
    /// the same, except after [`ErrorKind::CursorTaken`], which ends the receiver.
    pub fn commit_all(&mut self, positions: &ChannelPositions) -> Result<(), Error> {
        blocking::wait::<Rt, _>(self.committed(Some(positions)))
    }

    /// Moves the [cursors](PatternBuilder::cursor) of all channels past the last record that was returned: all
    /// records so far are processed.
    ///
    /// # Errors
    /// Like [`commit_all`](Self::commit_all).
    pub fn commit_received(&mut self) -> Result<(), Error> {
        blocking::wait::<Rt, _>(self.committed(None))
    }

    /// Waits for the next event: connected, lost, a channel joined or left. `None` if the receiver has ended.
    /// Meanwhile the receiver keeps receiving, up to its windows.
    pub fn next_event(&mut self) -> Option<Event> {
        Rt::block_for(time_left(), poll_fn(|cx| self.poll_event(cx))).flatten()
    }
}

impl<Rt: BlockingRuntime> Iterator for PatternReceiver<Rt, blocking::Receiver<Rt>> {
    type Item = Result<Received, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failure.take_end() {
            return None;
        }
        let next = self.recv();
        self.failure.item(next)
    }
}

impl<Rt: Handles, R> fmt::Debug for PatternReceiver<Rt, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let driver = self.look();
        f.debug_struct("PatternReceiver").field("pattern", driver.pattern()).finish_non_exhaustive()
    }
}
