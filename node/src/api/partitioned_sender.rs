//! Sends into a channel with partitions. The key of a record chooses its partition.

use std::fmt;
use std::future::{Future, poll_fn};
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use netchan_proto::{AsRecord, ChannelName, Offset, Partitions, Record};

use crate::api::handles::Handles;
use crate::api::sender::{Call, PartitionSenders, Sender, Sent, after};
use crate::api::{blocking, blocking::BlockingRuntime};
use crate::error::Error;

/// Sends into a channel with partitions. Cheap to clone; clones send into the same channel.
///
/// A record's key determines its partition ([`Partitions::of_key`]), so records with the same key stay in
/// order. Records without a key go to the partitions in turn.
///
/// `S` is the sender type of the runtime, which determines whether methods block.
///
/// # Examples
/// `orders@0` names one partition, and the pattern `orders@*` all of them.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use netchan::{NewRecord, Start};
///
/// let orders = node.sender("orders").partitions(4).open().await?;
/// orders.send(NewRecord::new("one coffee").key("table-7")).await?;
/// orders.send(NewRecord::new("the bill").key("table-7")).await?;
///
/// let mut all = node.receiver_of("orders@*").from(Start::Earliest).open().await?;
/// assert_eq!(all.recv().await?.ok_or("ended")?.record.payload, "one coffee");
/// assert_eq!(all.recv().await?.ok_or("ended")?.record.payload, "the bill");
/// # Ok(()) }
/// ```
pub struct PartitionedSender<Rt: Handles, S = <Rt as Handles>::Sender> {
    pub(super) of: Arc<PartitionSenders>,
    pub(super) handles: PhantomData<fn() -> (Rt, S)>,
}

impl<Rt: Handles, S> Clone for PartitionedSender<Rt, S> {
    fn clone(&self) -> PartitionedSender<Rt, S> {
        PartitionedSender { of: Arc::clone(&self.of), handles: PhantomData }
    }
}

impl<Rt: Handles, S> PartitionedSender<Rt, S> {
    /// The channel's name.
    #[must_use]
    pub fn name(&self) -> &ChannelName {
        self.of.name()
    }

    /// The number of partitions.
    #[must_use]
    pub fn count(&self) -> Partitions {
        self.of.count()
    }

    /// Returns true if one of the partitions accepts no more records. See [`Sender::is_closed`].
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.of.all().iter().any(Sender::is_closed)
    }

    /// Why one of the partitions cannot be written at the moment. See [`Sender::shortage`].
    #[must_use]
    pub fn shortage(&self) -> Option<Arc<str>> {
        self.of.all().iter().find_map(Sender::shortage)
    }

    pub(super) fn refusing_bytes(&self) -> Self {
        PartitionedSender { of: Arc::new(self.of.refusing_bytes()), handles: PhantomData }
    }

    /// The sender into one partition, which refuses the keys of the others. Use it for what concerns a single log, for instance
    /// its producer, receivers and events.
    ///
    /// # Errors
    /// [`ErrorKind::Config`](crate::ErrorKind::Config) if there is no partition with this number.
    pub fn partition(&self, number: u16) -> Result<S, Error>
    where
        S: From<Sender>,
    {
        self.of.partition(number).map(|sender| sender.clone().into())
    }
}

impl<Rt: Handles> PartitionedSender<Rt, Sender> {
    /// Sends a record into the partition of its key, or the next one. See [`Sender::send`].
    ///
    /// # Errors
    /// Like [`Sender::send`].
    ///
    /// # Cancel safety
    /// Cancel safe: if dropped before it is ready, nothing was sent.
    pub async fn send<R: AsRecord>(&self, record: R) -> Result<Sent, Error> {
        self.of.choose(&record).send(record).await
    }

    /// Sends records one after another, each into its partition. [`flush`](Self::flush) waits until they are durable.
    ///
    /// # Errors
    /// Like [`Sender::send_batch`].
    ///
    /// # Cancel safety
    /// Not cancel safe: if dropped before it is ready, some of the records may have been sent.
    pub async fn send_batch<R: AsRecord>(&self, records: impl IntoIterator<Item = R>) -> Result<(), Error> {
        for (index, record) in records.into_iter().enumerate() {
            self.send(record).await.map_err(|error| after(index, error))?;
        }
        Ok(())
    }

    /// Sends a record if that is possible without waiting. See [`Sender::try_send`].
    ///
    /// # Errors
    /// Like [`Sender::try_send`].
    pub fn try_send<R: AsRecord>(&self, record: R) -> Result<Sent, Error> {
        self.of.choose(&record).try_send(record)
    }

    /// Sends a record into this partition, which refuses a key of another one.
    ///
    /// # Errors
    /// Like [`Sender::send`], and [`ErrorKind::Config`](crate::ErrorKind::Config) if there is no partition with this number.
    ///
    /// # Cancel safety
    /// Cancel safe: if dropped before it is ready, nothing was sent.
    pub async fn send_to_partition<R: AsRecord>(&self, number: u16, record: R) -> Result<Sent, Error> {
        self.of.partition(number)?.send(record).await
    }

    /// Ready when everything sent so far is durable in all partitions. See [`Sender::flush`].
    ///
    /// # Errors
    /// The error of the first partition that has one.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn flush(&self) -> Result<(), Error> {
        flushed(&self.of).await
    }

    /// Seals all partitions, and returns the number of records that each has had. See [`Sender::seal`].
    ///
    /// # Errors
    /// The error of the first partition that has one. The others may or may not be sealed.
    ///
    /// # Cancel safety
    /// If dropped after its first poll, partitions may or may not be sealed.
    pub async fn seal(&self) -> Result<Vec<Offset>, Error> {
        sealed(&self.of).await
    }

    /// Stops accepting records, and waits until everything sent is acknowledged. See [`Sender::close`].
    ///
    /// # Errors
    /// The error of the first partition that has one.
    ///
    /// # Cancel safety
    /// The sender is closed even if the future is dropped after its first poll.
    pub async fn close(&self) -> Result<(), Error> {
        closed(&self.of).await
    }

    /// Calls the workers of the job's partition, which is chosen as for [`send`](Self::send). See [`Sender::call`].
    ///
    /// # Cancel safety
    /// Like [`Sender::call`].
    pub fn call(&self, job: impl AsRecord) -> Call {
        self.of.choose(&job).call(job)
    }
}

impl<Rt: BlockingRuntime> PartitionedSender<Rt, blocking::Sender<Rt>> {
    /// Sends a record into the partition of its key, or the next one. See [`blocking::Sender::send`].
    ///
    /// # Errors
    /// Like [`blocking::Sender::send`].
    pub fn send(&self, record: impl AsRecord) -> Result<blocking::Sent<Rt>, Error> {
        blocking::Sender::<Rt>::from(self.of.choose(&record).clone()).send(record)
    }

    /// Sends records one after another, each into its partition. [`flush`](Self::flush) waits until they are durable.
    ///
    /// # Errors
    /// Like [`blocking::Sender::send_batch`].
    pub fn send_batch<R: AsRecord>(&self, records: impl IntoIterator<Item = R>) -> Result<(), Error> {
        for (index, record) in records.into_iter().enumerate() {
            self.send(record).map_err(|error| after(index, error))?;
        }
        Ok(())
    }

    /// Sends a record if that is possible without waiting. See [`blocking::Sender::try_send`].
    ///
    /// # Errors
    /// Like [`blocking::Sender::try_send`].
    pub fn try_send(&self, record: impl AsRecord) -> Result<blocking::Sent<Rt>, Error> {
        self.of.choose(&record).try_send(record).map(blocking::Sent::from)
    }

    /// Sends a record into this partition, which refuses a key of another one.
    ///
    /// # Errors
    /// Like [`blocking::Sender::send`], and [`ErrorKind::Config`](crate::ErrorKind::Config) if there is no partition with this number.
    pub fn send_to_partition(&self, number: u16, record: impl AsRecord) -> Result<blocking::Sent<Rt>, Error> {
        self.partition(number)?.send(record)
    }

    /// Waits until everything sent so far is durable in all partitions. See [`blocking::Sender::flush`].
    ///
    /// # Errors
    /// The error of the first partition that has one.
    pub fn flush(&self) -> Result<(), Error> {
        blocking::wait::<Rt, _>(flushed(&self.of))
    }

    /// Seals all partitions, and returns the number of records that each has had. See
    /// [`blocking::Sender::seal`].
    ///
    /// # Errors
    /// The error of the first partition that has one. The others may or may not be sealed.
    pub fn seal(&self) -> Result<Vec<Offset>, Error> {
        blocking::wait::<Rt, _>(sealed(&self.of))
    }

    /// Stops accepting records, and waits until everything sent is acknowledged. See
    /// [`blocking::Sender::close`].
    ///
    /// # Errors
    /// The error of the first partition that has one.
    pub fn close(&self) -> Result<(), Error> {
        blocking::wait::<Rt, _>(closed(&self.of))
    }

    /// Calls the workers of the job's partition, which is chosen as for [`send`](Self::send). See [`blocking::Sender::call`].
    pub fn call(&self, job: impl AsRecord) -> blocking::Call<Rt, Record> {
        self.of.choose(&job).call(job).into()
    }
}

async fn flushed(of: &PartitionSenders) -> Result<(), Error> {
    all(of.all().iter().map(Sender::flush)).await.map(drop)
}

async fn sealed(of: &PartitionSenders) -> Result<Vec<Offset>, Error> {
    all(of.all().iter().map(Sender::seal)).await
}

async fn closed(of: &PartitionSenders) -> Result<(), Error> {
    all(of.all().iter().map(Sender::close)).await.map(drop)
}

/// One of them.
struct One<F: Future> {
    work: Pin<Box<F>>,
    done: Option<F::Output>,
}

/// What comes of all of them, side by side; the first error, once all are done.
async fn all<F, T>(work: impl Iterator<Item = F>) -> Result<Vec<T>, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut work: Vec<One<F>> = work.map(|work| One { work: Box::pin(work), done: None }).collect();
    poll_fn(|cx| {
        let mut is_ready = true;
        for one in work.iter_mut().filter(|one| one.done.is_none()) {
            match one.work.as_mut().poll(cx) {
                Poll::Ready(result) => one.done = Some(result),
                Poll::Pending => is_ready = false,
            }
        }
        if is_ready { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    work.into_iter().filter_map(|one| one.done).collect()
}

impl<Rt: Handles, S> fmt::Debug for PartitionedSender<Rt, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartitionedSender")
            .field("channel", self.of.name())
            .field("partitions", &self.of.count().get())
            .finish_non_exhaustive()
    }
}
