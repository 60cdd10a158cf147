//! The trait through which scenarios use the handles of any runtime. All methods block.

use std::net::TcpListener;
use std::time::Duration;

use netchan_node::api::Handles;
use netchan_node::api::prelude::{
    Error, Event, LogInfo, NewRecord, Note, Offset, PartitionedSender, PatternReceiver, Position, Producer,
    Received, ReceivedValue, Record, Start, Typed, TypedPatternReceiver, Value,
};
use netchan_node::driver::{self, ConnectWith, FromStream};

use crate::os::LocalStream;

/// The output of a method on this runtime instead of `T`.
pub type Output<R, T> = <R as driver::Runtime>::Output<T>;

/// A runtime under test.
///
/// Most functions call the method of the same name on a handle and wait for its result.
pub trait TestRuntime:
    Handles<Sender: Clone + Send + Sync, Receiver: Send> + FromStream<Self::Brought> + ConnectWith<Self::Attempt>
{
    /// A byte stream that a program passes to a node.
    type Brought: Send + 'static;
    /// The result of a program's connector.
    type Attempt: 'static;
    /// The handle of a sent record.
    type Sent: Send;

    /// Waits for the result of `given`.
    fn wait<T: Send + 'static>(given: impl FnOnce() -> Output<Self, T>) -> T;

    /// The number of running tasks of all nodes in this process, if known. On runtimes that use a thread for
    /// each task, the number of threads.
    fn tasks() -> Option<usize> {
        None
    }

    /// Converts a stream to the type of this runtime.
    fn brought(stream: LocalStream) -> Self::Brought;

    /// Converts a stream to the result of a program's connector.
    fn attempt(stream: LocalStream) -> Self::Attempt;

    /// Converts a listener to the type of this runtime.
    fn listener(listener: TcpListener) -> Self::TcpListener;

    /// See the sender.
    fn send(sender: &Self::Sender, record: NewRecord) -> Result<Self::Sent, Error>;
    /// See the sender.
    fn try_send(sender: &Self::Sender, record: NewRecord) -> Result<Self::Sent, Error>;
    /// [`PartitionedSender::send`](netchan_node::PartitionedSender).
    fn send_keyed(sender: &PartitionedSender<Self>, record: NewRecord) -> Result<Self::Sent, Error>;
    /// [`PartitionedSender::flush`](netchan_node::PartitionedSender).
    fn flush_all(sender: &PartitionedSender<Self>) -> Result<(), Error>;
    /// [`PartitionedSender::seal`](netchan_node::PartitionedSender).
    fn seal_all(sender: &PartitionedSender<Self>) -> Result<Vec<Offset>, Error>;
    /// See the sender.
    fn flush(sender: &Self::Sender) -> Result<(), Error>;
    /// See the sender.
    fn seal(sender: &Self::Sender) -> Result<Offset, Error>;
    /// See the sender.
    fn close(sender: &Self::Sender) -> Result<(), Error>;
    /// See the sender.
    fn info(sender: &Self::Sender) -> Result<LogInfo, Error>;
    /// See the sender.
    fn producer(sender: &Self::Sender) -> Result<Producer, Error>;
    /// See the sender.
    fn note(sender: &Self::Sender, next_sequence: u64, note: Note) -> Result<(), Error>;
    /// See the sender.
    fn sender_event(sender: &Self::Sender) -> Option<Event>;
    /// See the sender.
    fn receivers(sender: &Self::Sender) -> Result<usize, Error>;
    /// See the sender.
    fn wait_until_ready(sender: &Self::Sender, receivers: usize) -> Result<(), Error>;
    /// See the sender.
    fn done(sender: &Self::Sender) -> Result<usize, Error>;
    /// See the sender.
    fn send_to(sender: &Self::Sender, receivers: usize, record: NewRecord) -> Result<Self::Sent, Error>;
    /// Calls the workers, and waits for the result.
    fn call(
        sender: &Self::Sender,
        job: NewRecord,
        timeout: Duration,
        is_stored: bool,
    ) -> Result<Record, Error>;
    /// See the sender.
    fn send_batch(sender: &Self::Sender, records: Vec<NewRecord>) -> Result<Option<Self::Sent>, Error>;
    /// Appends the records, and returns the offset of the first one if it is known.
    fn append(
        sender: &Self::Sender,
        records: &[&str],
        if_next: Option<Offset>,
    ) -> Result<Option<Offset>, Error>;
    /// See what became of a record.
    fn written(sent: &Self::Sent) -> Result<(), Error>;
    /// See what became of a record.
    fn durable(sent: &Self::Sent) -> Result<(), Error>;
    /// See what became of a record.
    fn offset(sent: &Self::Sent) -> Option<Offset>;
    /// See the sender of values.
    fn send_value<T: 'static>(sender: &Typed<Self::Sender, T>, value: &T) -> Result<Self::Sent, Error>;
    /// See the receiver of values.
    fn recv_value<T: 'static>(receiver: &mut Typed<Self::Receiver, T>) -> Result<Option<Value<T>>, Error>;
    /// See the receiver.
    fn recv(receiver: &mut Self::Receiver) -> Result<Option<Record>, Error>;
    /// See the receiver.
    fn recv_batch(receiver: &mut Self::Receiver, most: usize) -> Result<Vec<Record>, Error>;
    /// Receives a record within a time. A timeout loses no records.
    fn recv_for(receiver: &mut Self::Receiver, time: Duration) -> Option<Result<Option<Record>, Error>>;
    /// See the receiver.
    fn next_event(receiver: &mut Self::Receiver) -> Option<Event>;
    /// See the receiver.
    fn position(receiver: &Self::Receiver) -> Option<Position>;
    /// See the receiver of many channels.
    fn recv_of(receiver: &mut PatternReceiver<Self>) -> Result<Option<Received>, Error>;
    /// Commits a position in one channel.
    fn commit_of(receiver: &mut PatternReceiver<Self>, position: Position) -> Result<(), Error>;
    /// Commits the positions in all channels.
    fn commit_received_of(receiver: &mut PatternReceiver<Self>) -> Result<(), Error>;
    /// See the receiver of the values of many channels.
    fn value_of<T: 'static>(
        receiver: &mut TypedPatternReceiver<Self, T>,
    ) -> Result<Option<ReceivedValue<T>>, Error>;
    /// See the receiver of many channels.
    fn event_of(receiver: &mut PatternReceiver<Self>) -> Option<Event>;
    /// See the receiver.
    fn commit(receiver: &mut Self::Receiver, position: Position) -> Result<(), Error>;
    /// See the receiver.
    fn seek(receiver: &mut Self::Receiver, start: Start);
}

/// Implements the methods for runtimes with async handles: `$wait` blocks on a future.
#[macro_export]
macro_rules! async_handles {
    ($wait:path) => {
        type Sent = netchan_node::Sent;

        fn wait<T: Send + 'static>(given: impl FnOnce() -> $crate::Output<Self, T>) -> T {
            $wait(async move { given().await })
        }

        fn send(sender: &Self::Sender, record: NewRecord) -> Result<Self::Sent, Error> {
            $wait(sender.send(record))
        }

        fn call(
            sender: &Self::Sender,
            job: NewRecord,
            timeout: Duration,
            is_stored: bool,
        ) -> Result<Record, Error> {
            let call = sender.call(job).timeout(timeout);
            $wait(if is_stored { call } else { call.in_memory() })
        }

        fn try_send(sender: &Self::Sender, record: NewRecord) -> Result<Self::Sent, Error> {
            sender.try_send(record)
        }

        fn send_keyed(sender: &PartitionedSender<Self>, record: NewRecord) -> Result<Self::Sent, Error> {
            $wait(sender.send(record))
        }

        fn flush_all(sender: &PartitionedSender<Self>) -> Result<(), Error> {
            $wait(sender.flush())
        }

        fn seal_all(sender: &PartitionedSender<Self>) -> Result<Vec<Offset>, Error> {
            $wait(sender.seal())
        }

        fn flush(sender: &Self::Sender) -> Result<(), Error> {
            $wait(sender.flush())
        }

        fn seal(sender: &Self::Sender) -> Result<Offset, Error> {
            $wait(sender.seal())
        }

        fn close(sender: &Self::Sender) -> Result<(), Error> {
            $wait(sender.close())
        }

        fn info(sender: &Self::Sender) -> Result<LogInfo, Error> {
            $wait(sender.info())
        }

        fn producer(sender: &Self::Sender) -> Result<Producer, Error> {
            $wait(sender.producer())
        }

        fn note(sender: &Self::Sender, next_sequence: u64, note: Note) -> Result<(), Error> {
            $wait(sender.note(next_sequence, note))
        }

        fn sender_event(sender: &Self::Sender) -> Option<Event> {
            $wait(sender.next_event())
        }

        fn receivers(sender: &Self::Sender) -> Result<usize, Error> {
            sender.receivers()
        }

        fn wait_until_ready(sender: &Self::Sender, receivers: usize) -> Result<(), Error> {
            $wait(sender.wait_until_ready(receivers))
        }

        fn done(sender: &Self::Sender) -> Result<usize, Error> {
            $wait(sender.done())
        }

        fn send_to(sender: &Self::Sender, receivers: usize, record: NewRecord) -> Result<Self::Sent, Error> {
            $wait(sender.send_to(receivers, record))
        }

        fn send_batch(sender: &Self::Sender, records: Vec<NewRecord>) -> Result<Option<Self::Sent>, Error> {
            $wait(sender.send_batch(records))
        }

        fn append(
            sender: &Self::Sender,
            records: &[&str],
            if_next: Option<Offset>,
        ) -> Result<Option<Offset>, Error> {
            let append = sender.append(records.iter().copied());
            Ok($wait(if let Some(offset) = if_next { append.if_next(offset) } else { append })?.first)
        }

        fn written(sent: &Self::Sent) -> Result<(), Error> {
            $wait(sent.written())
        }

        fn durable(sent: &Self::Sent) -> Result<(), Error> {
            $wait(sent.durable())
        }

        fn offset(sent: &Self::Sent) -> Option<Offset> {
            sent.offset()
        }

        fn send_value<T: 'static>(sender: &Typed<Self::Sender, T>, value: &T) -> Result<Self::Sent, Error> {
            $wait(sender.send(value))
        }

        fn recv_value<T: 'static>(
            receiver: &mut Typed<Self::Receiver, T>,
        ) -> Result<Option<Value<T>>, Error> {
            $wait(receiver.recv())
        }

        fn recv(receiver: &mut Self::Receiver) -> Result<Option<Record>, Error> {
            $wait(receiver.recv())
        }

        fn recv_batch(receiver: &mut Self::Receiver, most: usize) -> Result<Vec<Record>, Error> {
            $wait(receiver.recv_batch(most))
        }

        fn next_event(receiver: &mut Self::Receiver) -> Option<Event> {
            $wait(receiver.next_event())
        }

        fn position(receiver: &Self::Receiver) -> Option<Position> {
            receiver.position()
        }

        fn commit(receiver: &mut Self::Receiver, position: Position) -> Result<(), Error> {
            $wait(receiver.commit(position))
        }

        fn recv_of(receiver: &mut PatternReceiver<Self>) -> Result<Option<Received>, Error> {
            $wait(receiver.recv())
        }

        fn commit_of(receiver: &mut PatternReceiver<Self>, position: Position) -> Result<(), Error> {
            $wait(receiver.commit(position))
        }

        fn commit_received_of(receiver: &mut PatternReceiver<Self>) -> Result<(), Error> {
            $wait(receiver.commit_received())
        }

        fn value_of<T: 'static>(
            receiver: &mut TypedPatternReceiver<Self, T>,
        ) -> Result<Option<ReceivedValue<T>>, Error> {
            $wait(receiver.recv())
        }

        fn event_of(receiver: &mut PatternReceiver<Self>) -> Option<Event> {
            $wait(receiver.next_event())
        }

        fn seek(receiver: &mut Self::Receiver, start: Start) {
            receiver.seek(start);
        }
    };
}
