//! Senders and receivers whose methods block.

use std::fmt;
use std::future::{Future, poll_fn};
use std::marker::PhantomData;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::wire::Note;
use netchan_proto::{
    AsRecord, ChannelName, LogInfo, Offset, Position, Positions, Record, RecordBatch, Start,
};

use crate::api;
use crate::api::handles::Handles;
use crate::api::sender;
use crate::api::time_limit::{time_left, timed_out};
use crate::client::publisher::Producer;
use crate::driver::Runtime;
use crate::error::{Error, ErrorKind};
use crate::event::Event;

/// A runtime whose methods block instead of returning futures.
pub trait BlockingRuntime: Handles {
    /// Blocks until the future is ready, or returns `None` after `time`. The future is polled at least once.
    fn block_for<F: Future>(time: Option<Duration>, work: F) -> Option<F::Output>;

    /// Blocks until the future is ready.
    #[inline]
    fn block_on<F: Future>(work: F) -> F::Output {
        let mut work = pin!(work);
        loop {
            if let Some(output) = Self::block_for(None, work.as_mut()) {
                return output;
            }
        }
    }
}

/// A job whose result is awaited. Made by [`Sender::call`]; nothing is sent before [`wait`](Self::wait).
///
/// # Examples
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::blocking::Node::builder().in_memory().start()?;
/// let capitals = node.sender("capitals").open()?;
/// let worker = node.worker("capitals").open()?; // It is usually in another program.
/// std::thread::spawn(move || {
///     while let Some(job) = worker.next()? {
///         let result = job.payload.to_ascii_uppercase();
///         job.done_with(result)?;
///     }
///     Ok::<_, netchan::blocking::Error>(())
/// });
///
/// assert_eq!(capitals.call("tea").wait()?.payload, "TEA");
/// # Ok(()) }
/// ```
#[must_use = "nothing is sent before wait()"]
#[derive(Debug)]
pub struct Call<Rt, T = Record> {
    call: sender::Call<T>,
    adapter: PhantomData<fn() -> Rt>,
}

impl<Rt, T> From<sender::Call<T>> for Call<Rt, T> {
    fn from(call: sender::Call<T>) -> Call<Rt, T> {
        Call { call, adapter: PhantomData }
    }
}

impl<Rt: BlockingRuntime, T> Call<Rt, T> {
    /// Like [`sender::Call::timeout`].
    pub fn timeout(self, time: Duration) -> Call<Rt, T> {
        Call { call: self.call.timeout(time), ..self }
    }

    /// Like [`sender::Call::group`].
    pub fn group(self, name: impl AsRef<str>) -> Call<Rt, T> {
        Call { call: self.call.group(name), ..self }
    }

    /// Like [`sender::Call::in_memory`].
    pub fn in_memory(self) -> Call<Rt, T> {
        Call { call: self.call.in_memory(), ..self }
    }

    /// Sends the job, and waits for its result.
    ///
    /// # Errors
    /// Like [`sender::Sender::call`].
    pub fn wait(self) -> Result<T, Error> {
        wait::<Rt, _>(self.call)
    }
}

/// Records that are stored all or not at all. Made by [`Sender::append`]; nothing is sent before [`wait`](Self::wait).
///
/// # Examples
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::blocking::Node::builder().in_memory().start()?;
/// use netchan::blocking::{ErrorKind, Offset};
///
/// let seats = node.sender("seats").open()?;
/// seats.append(["ann takes 7A", "ann takes 7B"]).if_next(Offset(0)).wait()?;
///
/// // Bob has not seen these two, so he has to read them and decide again.
/// let refused = seats.append(["bob takes 7B"]).if_next(Offset(0)).wait().unwrap_err();
/// assert_eq!(refused.kind(), ErrorKind::Conflict { next: Offset(2) });
/// # Ok(()) }
/// ```
#[must_use = "nothing is sent before wait()"]
#[derive(Debug)]
pub struct Append<Rt> {
    append: sender::Append,
    adapter: PhantomData<fn() -> Rt>,
}

impl<Rt> From<sender::Append> for Append<Rt> {
    fn from(append: sender::Append) -> Append<Rt> {
        Append { append, adapter: PhantomData }
    }
}

impl<Rt: BlockingRuntime> Append<Rt> {
    /// Like [`sender::Append::if_next`].
    pub fn if_next(self, offset: Offset) -> Append<Rt> {
        self.append.if_next(offset).into()
    }

    /// Like [`sender::Append::if_keys_unchanged`].
    pub fn if_keys_unchanged(self, position: Position) -> Append<Rt> {
        self.append.if_keys_unchanged(position).into()
    }

    /// Like [`sender::Append::note`].
    pub fn note(self, note: Note) -> Append<Rt> {
        self.append.note(note).into()
    }

    /// Sends the records, and waits until they are durable.
    ///
    /// # Errors
    /// Like [`sender::Sender::append`].
    pub fn wait(self) -> Result<sender::Appended, Error> {
        wait::<Rt, _>(self.append)
    }
}

/// Sends into a channel. Cheap to clone; clones send into the same channel.
///
/// After the last clone is dropped, records are still written or delivered while the program runs. They survive its end only
/// once [`Sent::written`], [`flush`](Self::flush) or [`close`](Self::close) has succeeded.
///
/// # Examples
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::blocking::Node::builder().in_memory().start()?;
/// let orders = node.sender("orders").open()?;
/// orders.send("one coffee")?;
/// orders.send("two teas")?;
/// orders.flush()?; // Both are durable now.
/// assert_eq!(orders.info()?.records(), 2);
/// # Ok(()) }
/// ```
pub struct Sender<Rt> {
    sender: sender::Sender,
    adapter: PhantomData<fn() -> Rt>,
}

impl<Rt> From<sender::Sender> for Sender<Rt> {
    fn from(sender: sender::Sender) -> Sender<Rt> {
        Sender { sender, adapter: PhantomData }
    }
}

impl<Rt> Clone for Sender<Rt> {
    fn clone(&self) -> Sender<Rt> {
        self.sender.clone().into()
    }
}

impl<Rt> fmt::Debug for Sender<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.sender.fmt(f)
    }
}

impl<Rt: BlockingRuntime> Sender<Rt> {
    /// The sender whose methods return futures.
    pub(crate) fn inner(&self) -> &sender::Sender {
        &self.sender
    }

    /// The channel's name.
    #[must_use]
    pub fn name(&self) -> &ChannelName {
        self.sender.name()
    }

    /// Queues a record. The order of records is fixed when this returns, which is at once unless too many
    /// records wait for the disk or the network. Use the returned [`Sent`] to wait until the record is
    /// written or durable.
    ///
    /// # Errors
    /// Why the channel does not accept the record. It was not sent.
    #[inline]
    pub fn send(&self, record: impl AsRecord) -> Result<Sent<Rt>, Error> {
        match self.sender.try_send_waiting(&record) {
            Err(error) if error.kind() == ErrorKind::Full => {
                wait::<Rt, _>(self.sender.send(record)).map(Sent::from)
            }
            sent => sent.map(Sent::from),
        }
    }

    /// Queues a record if that is possible without waiting.
    ///
    /// # Errors
    /// [`ErrorKind::Full`] if it is not; otherwise like [`send`](Self::send). Nothing was sent.
    pub fn try_send(&self, record: impl AsRecord) -> Result<Sent<Rt>, Error> {
        self.sender.try_send(record).map(Sent::from)
    }

    /// Sends records one after another. Records of other senders may come between them. Returns the [`Sent`]
    /// of the last one, which stands for all, or `None` if there were no records.
    ///
    /// # Errors
    /// Like [`send`](Self::send), for the first record that was not sent. The message says how many were sent
    /// before it.
    pub fn send_batch<R: AsRecord>(
        &self,
        records: impl IntoIterator<Item = R>,
    ) -> Result<Option<Sent<Rt>>, Error> {
        let mut last = None;
        for (index, record) in records.into_iter().enumerate() {
            last = Some(self.send(record).map_err(|error| sender::after(index, error))?);
        }
        Ok(last)
    }

    /// Prepares to store all of these records, or none. [`Append::wait`] does it. See [`sender::Sender::append`].
    pub fn append<R: AsRecord>(&self, records: impl IntoIterator<Item = R>) -> Append<Rt> {
        self.sender.append(records).into()
    }

    /// Prepares to delete a key. [`Append::wait`] does it. See [`sender::Sender::delete_key`].
    pub fn delete_key(&self, key: impl AsRef<[u8]>) -> Append<Rt> {
        self.sender.delete_key(key).into()
    }

    /// The number of receivers connected to the channel, in this and other programs.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] for a channel that another program holds, and for a sender with a
    /// [producer](crate::SenderBuilder::producer). [`Node::readers`](crate::Node::readers) works for any
    /// channel.
    pub fn receivers(&self) -> Result<usize, Error> {
        self.sender.receivers()
    }

    /// Whether at least one receiver is connected to the channel.
    ///
    /// # Errors
    /// Like [`receivers`](Self::receivers).
    pub fn ready(&self) -> Result<bool, Error> {
        self.sender.ready()
    }

    /// Waits until at least `receivers` receivers are connected to the channel. Unlike [`done`](Self::done)
    /// and [`send_to`](Self::send_to), it counts [pattern receivers](crate::api::PatternReceiver).
    ///
    /// # Errors
    /// Like [`receivers`](Self::receivers); [`ErrorKind::Closed`] if the node shuts down; errors of the
    /// channel.
    pub fn wait_until_ready(&self, receivers: usize) -> Result<(), Error> {
        wait::<Rt, _>(self.sender.wait_until_ready(receivers))
    }

    /// Like [`wait_until_ready`](Self::wait_until_ready), for at most `time`.
    ///
    /// # Errors
    /// Like [`wait_until_ready`](Self::wait_until_ready), and [`ErrorKind::TimedOut`].
    pub fn wait_until_ready_timeout(&self, receivers: usize, time: Duration) -> Result<(), Error> {
        in_time::<Rt, _>(time, self.sender.wait_until_ready(receivers))
    }

    /// Waits until the receivers connected now have received everything sent into the channel so far, by any
    /// sender. Returns how many have. [`Sender::done`](sender::Sender::done) has the details.
    ///
    /// # Errors
    /// Like [`receivers`](Self::receivers), and why records could not be acknowledged.
    pub fn done(&self) -> Result<usize, Error> {
        wait::<Rt, _>(self.sender.done())
    }

    /// Like [`done`](Self::done), for at most `time`.
    ///
    /// # Errors
    /// Like [`done`](Self::done), and [`ErrorKind::TimedOut`].
    pub fn done_timeout(&self, time: Duration) -> Result<usize, Error> {
        in_time::<Rt, _>(time, self.sender.done())
    }

    /// Sends a record, and returns when at least `receivers` receivers have it. With 1 it works like a
    /// channel without a buffer. [`Sender::send_to`](sender::Sender::send_to) says which receivers count; if
    /// there are none, it waits forever.
    ///
    /// # Errors
    /// Like [`receivers`](Self::receivers), and why the channel does not accept the record: it was not sent.
    /// After [`ErrorKind::Closed`], when the node shuts down, and other errors of the channel, the record was
    /// sent.
    pub fn send_to(&self, receivers: usize, record: impl AsRecord) -> Result<Sent<Rt>, Error> {
        wait::<Rt, _>(self.sender.send_to(receivers, record)).map(Sent::from)
    }

    /// Sends a job to the [workers](crate::api::worker) of the channel. [`Call::wait`] waits for the result.
    pub fn call(&self, job: impl AsRecord) -> Call<Rt> {
        self.sender.call(job).into()
    }

    /// Waits until a [group](crate::api::WorkerBuilder::group) has at least `count` workers, and returns how many. 0 only asks.
    ///
    /// # Errors
    /// Errors of the channel's node.
    pub fn workers(&self, group: impl AsRef<str>, count: usize) -> Result<usize, Error> {
        wait::<Rt, _>(self.sender.workers(group, count))
    }

    /// Waits until everything sent so far is durable, whatever the channel's
    /// [`Durability`](netchan_proto::Durability).
    ///
    /// # Errors
    /// Why it could not become durable.
    pub fn flush(&self) -> Result<(), Error> {
        wait::<Rt, _>(self.sender.flush())
    }

    /// Why nothing can be written at the moment, usually a full disk. `None` if all is well, and for a
    /// channel of another node. Sending waits until the problem is solved; check here if you do not want to
    /// wait.
    #[must_use]
    pub fn shortage(&self) -> Option<Arc<str>> {
        self.sender.shortage()
    }

    /// Seals the channel after everything sent so far: it accepts no more records. Returns the number of
    /// records that it has had.
    ///
    /// # Errors
    /// If the disk or the connection failed, the channel may be sealed all the same.
    pub fn seal(&self) -> Result<Offset, Error> {
        wait::<Rt, _>(self.sender.seal())
    }

    /// Returns the channel's size, offsets, times and durability.
    ///
    /// # Errors
    /// Errors of the disk or of the other node.
    pub fn info(&self) -> Result<LogInfo, Error> {
        wait::<Rt, _>(self.sender.info())
    }

    /// Returns the state of this sender's producer ID: the next sequence number, and the last note. Waits for
    /// the first connection, and for the answer to an [`append`](Self::append) with a condition or a note.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if the sender has no [producer](crate::SenderBuilder::producer); errors of the other node.
    pub fn producer(&self) -> Result<Producer, Error> {
        wait::<Rt, _>(self.sender.producer())
    }

    /// Stores a note before the next record, whose sequence number is `next_sequence`; for instance how far
    /// the input was read. The note is durable before any later record is, and [`producer`](Self::producer)
    /// returns it in a later run. Only the newest note is kept. Each one costs a sync to disk.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if `next_sequence` is not the next one, or the sender has no producer; otherwise
    /// like [`send`](Self::send).
    pub fn note(&self, next_sequence: u64, note: Note) -> Result<(), Error> {
        wait::<Rt, _>(self.sender.note(next_sequence, note))
    }

    /// Whether it accepts no more records: the sender was closed or has failed, or the channel is sealed or
    /// deleted. [`send`](Self::send) returns which.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }

    /// Stops accepting records, also from clones, and waits until everything sent is acknowledged. On a
    /// channel of this node it only waits.
    ///
    /// # Errors
    /// Why records could not be acknowledged.
    pub fn close(&self) -> Result<(), Error> {
        wait::<Rt, _>(self.sender.close())
    }

    /// Waits for the next event of the connection: connected, lost, resumed. `None` if there will be no more,
    /// and for a channel of this node, which needs no connection.
    #[must_use]
    pub fn next_event(&self) -> Option<Event> {
        Rt::block_for(time_left(), self.sender.next_event()).flatten()
    }
}

/// What comes of `work` in `time`.
pub(super) fn in_time<Rt: BlockingRuntime, T>(
    time: Duration,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    Rt::block_for(Some(time), work).unwrap_or_else(|| Err(timed_out()))
}

/// Waits for `work`, within the time limit of the calling thread.
#[inline]
pub(super) fn wait<Rt: BlockingRuntime, T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    Rt::block_for(time_left(), work).unwrap_or_else(|| Err(timed_out()))
}

/// A record that was sent. Cheap to clone.
///
/// # Examples
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::blocking::Node::builder().in_memory().start()?;
/// use netchan::blocking::Offset;
///
/// let orders = node.sender("orders").open()?;
/// let sent = orders.send("one coffee")?;
/// sent.written()?; // It survives a crash of the process.
/// sent.durable()?; // It survives a power failure.
/// assert_eq!(sent.offset(), Some(Offset(0)));
/// # Ok(()) }
/// ```
pub struct Sent<Rt> {
    sent: sender::Sent,
    adapter: PhantomData<fn() -> Rt>,
}

impl<Rt> From<sender::Sent> for Sent<Rt> {
    fn from(sent: sender::Sent) -> Sent<Rt> {
        Sent { sent, adapter: PhantomData }
    }
}

impl<Rt> Clone for Sent<Rt> {
    fn clone(&self) -> Sent<Rt> {
        self.sent.clone().into()
    }
}

impl<Rt> fmt::Debug for Sent<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.sent.fmt(f)
    }
}

impl<Rt: BlockingRuntime> Sent<Rt> {
    /// The record's offset. On a channel of another node it is known once the record is acknowledged. It is
    /// not known for a duplicate that the channel already had, nor after more than 1,024 later
    /// acknowledgements.
    #[must_use]
    pub fn offset(&self) -> Option<Offset> {
        self.sent.offset()
    }

    /// Waits until the record survives a crash of the process that holds the channel.
    ///
    /// # Errors
    /// Why it could not be written.
    pub fn written(&self) -> Result<(), Error> {
        wait::<Rt, _>(self.sent.written())
    }

    /// Waits until the record survives a power failure, whatever the channel's
    /// [`Durability`](netchan_proto::Durability).
    ///
    /// # Errors
    /// Why it could not become durable.
    pub fn durable(&self) -> Result<(), Error> {
        wait::<Rt, _>(self.sent.durable())
    }
}

/// Receives a channel's records in order. Reconnects and resumes by itself.
///
/// There is no background thread: the receiver works only during its calls, and records that are not asked
/// for stay with the sender. If the program does not ask for ten minutes, the sender disconnects it; the next
/// call connects again.
///
/// It is also an [`Iterator`] of records and errors. It continues after a gap, and ends with the channel or after an
/// error that ended the receiver.
///
/// # Examples
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::blocking::Node::builder().in_memory().start()?;
/// # node.sender("orders").open()?.send("one coffee")?.durable()?;
/// use netchan::blocking::Start;
///
/// for order in node.receiver("orders").from(Start::Earliest).follow(false).open()? {
///     println!("{:?}", order?.payload);
/// }
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct Receiver<Rt: Runtime>(api::Receiver<Rt>);

impl<Rt: Runtime> From<api::Receiver<Rt>> for Receiver<Rt> {
    fn from(receiver: api::Receiver<Rt>) -> Receiver<Rt> {
        Receiver(receiver)
    }
}

impl<Rt: BlockingRuntime> Receiver<Rt> {
    /// The channel's name.
    #[must_use]
    pub fn name(&self) -> &ChannelName {
        self.0.name()
    }

    /// Waits for the next record. Returns `None` if the channel is sealed and all of it was received, or the
    /// requested end is reached.
    ///
    /// # Errors
    /// [`ErrorKind::Gap`] and [`ErrorKind::Truncated`] are returned once, and reading continues. Any other
    /// error has ended the receiver, and every later call returns it again. A lost connection is not an error;
    /// the receiver reconnects, until [`give_up_after`](crate::ReceiverBuilder::give_up_after) if that is set.
    #[inline]
    pub fn recv(&mut self) -> Result<Option<Record>, Error> {
        match self.0.next_view() {
            Some(view) => Ok(Some(view.to_record())),
            None => wait::<Rt, _>(poll_fn(|cx| self.0.poll_recv(cx))),
        }
    }

    /// Waits for one record, and returns it with those that have already arrived, at most `most` in all (0
    /// counts as 1). An empty batch is the end, like `None` of [`recv`](Self::recv).
    ///
    /// # Errors
    /// Like [`recv`](Self::recv). Records before the error are returned first.
    pub fn recv_batch(&mut self, most: usize) -> Result<Vec<Record>, Error> {
        wait::<Rt, _>(poll_fn(|cx| self.0.poll_recv_batch(cx, most)))
    }

    /// Like [`recv_batch`](Self::recv_batch), but appends the records to `records`, and returns how many: 0
    /// is the end. A program can use the same memory for each batch.
    ///
    /// # Errors
    /// Like [`recv_batch`](Self::recv_batch).
    pub fn recv_many(&mut self, records: &mut Vec<Record>, most: usize) -> Result<usize, Error> {
        wait::<Rt, _>(poll_fn(|cx| self.0.poll_recv_many(cx, records, most)))
    }

    /// Waits for records that the program borrows from their batch. See [`api::Receiver::recv_borrowed`].
    ///
    /// # Errors
    /// Like [`recv`](Self::recv). Records before the error are returned first.
    pub fn recv_borrowed(&mut self, most: usize) -> Result<Option<RecordBatch>, Error> {
        wait::<Rt, _>(poll_fn(|cx| self.0.poll_recv_borrowed(cx, most)))
    }

    /// Like [`recv`](Self::recv), for at most `time`.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv), and [`ErrorKind::TimedOut`]; no record is lost.
    pub fn recv_timeout(&mut self, time: Duration) -> Result<Option<Record>, Error> {
        Rt::block_for(Some(time), poll_fn(|cx| self.0.poll_recv(cx)))
            .unwrap_or_else(|| Err(Error::new(ErrorKind::TimedOut, "no record arrived in time")))
    }

    /// Returns the next record if it is there without waiting.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv), and [`ErrorKind::TimedOut`] if there is none yet.
    pub fn try_recv(&mut self) -> Result<Option<Record>, Error> {
        self.recv_timeout(Duration::ZERO)
    }

    /// The position after the last record that was returned. [`Start::Resume`] continues there. `None` until
    /// the starting point is known.
    #[must_use]
    pub fn position(&self) -> Option<Position> {
        self.0.position()
    }

    /// Moves the cursor to `position`, and waits until that is durable. See
    /// [`Receiver::commit`](api::Receiver::commit).
    ///
    /// # Errors
    /// Like [`Receiver::commit`](api::Receiver::commit).
    pub fn commit(&mut self, position: impl Into<Positions>) -> Result<(), Error> {
        wait::<Rt, _>(self.0.commit(position))
    }

    /// Moves the cursor past the last record that was returned: all records so far are processed. See
    /// [`Receiver::commit_received`](api::Receiver::commit_received).
    ///
    /// # Errors
    /// Like [`commit`](Self::commit).
    pub fn commit_received(&mut self) -> Result<(), Error> {
        wait::<Rt, _>(self.0.commit_received())
    }

    /// Whether the receiver has ended: [`recv`](Self::recv) has returned `None`, or an error that it will
    /// return again.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// Continues reading at `start`, also after the end or an error.
    pub fn seek(&mut self, start: Start) {
        self.0.seek(start);
    }

    /// Waits for the next event of the connection: connected, lost, resumed. `None` if the receiver has
    /// ended. Meanwhile the receiver keeps receiving, up to its window.
    pub fn next_event(&mut self) -> Option<Event> {
        Rt::block_for(time_left(), poll_fn(|cx| self.0.poll_event(cx))).flatten()
    }
}

impl<Rt: BlockingRuntime> Iterator for Receiver<Rt> {
    type Item = Result<Record, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.failure.take_end() {
            return None;
        }
        let next = self.recv();
        self.0.failure.item(next)
    }
}
