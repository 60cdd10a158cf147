//! Senders of values.

#[cfg(feature = "sink")]
use std::fmt;
#[cfg(feature = "sink")]
use std::pin::Pin;
#[cfg(feature = "sink")]
use std::task::{Context, Poll};

use netchan_proto::NewRecord;

use super::Typed;
use crate::api::handles::Handles;
#[cfg(feature = "sink")]
use crate::api::sender::RecordSink;
use crate::api::sender::{Sender, Sent, after};
use crate::api::{PartitionedSender, blocking, blocking::BlockingRuntime};
use crate::error::{Error, ErrorKind};
use crate::typed::Coded;
#[cfg(feature = "sink")]
use crate::typed::Form;

impl<T: 'static> Typed<Sender, T> {
    /// Queues a value. The order of records is fixed when this is ready.
    ///
    /// # Errors
    /// [`ErrorKind::Encode`](crate::ErrorKind::Encode) if the value cannot be encoded; otherwise like
    /// [`Sender::send`]. Nothing was sent.
    ///
    /// # Cancel safety
    /// Cancel safe: if dropped before it is ready, nothing was sent.
    pub async fn send(&self, value: &T) -> Result<Sent, Error> {
        match self.try_send(value) {
            Err(error) if error.kind() == ErrorKind::Full => {
                self.handle.send(self.form.encode(value, None, self.handle.name())?).await
            }
            done => done,
        }
    }

    /// Like [`send`](Self::send), with the key and the headers of `with`, which must not have a payload.
    ///
    /// # Errors
    /// Like [`send`](Self::send).
    ///
    /// # Cancel safety
    /// Like [`send`](Self::send).
    pub async fn send_with(&self, value: &T, with: NewRecord) -> Result<Sent, Error> {
        self.handle.send(self.form.encode(value, Some(with), self.handle.name())?).await
    }

    /// Sends a value, and is ready when at least `receivers` receivers have it. See [`Sender::send_to`].
    ///
    /// # Errors
    /// Like [`Sender::send_to`], and [`ErrorKind::Encode`](crate::ErrorKind::Encode): nothing was sent.
    ///
    /// # Cancel safety
    /// Not cancel safe: if dropped after its first poll, the value may have been sent, at most once.
    pub async fn send_to(&self, receivers: usize, value: &T) -> Result<Sent, Error> {
        self.handle.send_to(receivers, self.form.encode(value, None, self.handle.name())?).await
    }

    /// Sends values one after another. See [`Sender::send_batch`].
    ///
    /// # Errors
    /// Like [`send`](Self::send), for the first value that was not sent. The message says how many were sent
    /// before it.
    ///
    /// # Cancel safety
    /// Not cancel safe: if dropped before it is ready, some of the values may have been sent.
    pub async fn send_batch<'a>(
        &self,
        values: impl IntoIterator<Item = &'a T>,
    ) -> Result<Option<Sent>, Error> {
        let mut last = None;
        for (index, value) in values.into_iter().enumerate() {
            last = Some(self.send(value).await.map_err(|error| after(index, error))?);
        }
        Ok(last)
    }

    /// Turns this into a [`Sink`](futures_sink::Sink) of values.
    #[cfg(feature = "sink")]
    #[must_use]
    pub fn into_sink(self) -> ValueSink<T> {
        let Typed { handle, form, .. } = self;
        ValueSink { sink: handle.into_sink(), form }
    }

    /// Queues a value if that is possible without waiting.
    ///
    /// # Errors
    /// [`ErrorKind::Full`](crate::ErrorKind::Full) if it is not; otherwise like [`send`](Self::send). Nothing was sent.
    pub fn try_send(&self, value: &T) -> Result<Sent, Error> {
        self.form.encoded(value, None, self.handle.name(), |record| self.handle.try_send(record))
    }
}

/// A [`Sink`](futures_sink::Sink) that sends values into a channel; see [`RecordSink`]. Made by
/// [`Typed::into_sink`].
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use futures_util::{StreamExt, stream};
///
/// let prices = node.sender("prices").json::<u32>().open().await?;
/// stream::iter([320, 280]).map(Ok).forward(prices.into_sink()).await?;
/// assert_eq!(node.info("prices").await?.records(), 2);
/// # Ok(()) }
/// ```
#[cfg(feature = "sink")]
pub struct ValueSink<T> {
    sink: RecordSink<Coded>,
    form: Form<T>,
}

#[cfg(feature = "sink")]
impl<T> Unpin for ValueSink<T> {}

#[cfg(feature = "sink")]
impl<T: 'static> futures_sink::Sink<T> for ValueSink<T> {
    type Error = Error;

    fn poll_ready(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Pin::new(&mut self.sink).poll_ready(cx)
    }

    /// # Errors
    /// [`ErrorKind::Encode`](crate::ErrorKind::Encode): nothing was sent then.
    fn start_send(mut self: Pin<&mut Self>, value: T) -> Result<(), Error> {
        let record = self.form.encode(&value, None, self.sink.sender().name())?;
        Pin::new(&mut self.sink).start_send(record)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Pin::new(&mut self.sink).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Pin::new(&mut self.sink).poll_close(cx)
    }
}

#[cfg(feature = "sink")]
impl<T> fmt::Debug for ValueSink<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ValueSink").field("sink", &self.sink).finish_non_exhaustive()
    }
}

impl<Rt: BlockingRuntime, T: 'static> Typed<blocking::Sender<Rt>, T> {
    /// Sends a value, and returns when at least `receivers` receivers have it. See
    /// [`blocking::Sender::send_to`].
    ///
    /// # Errors
    /// Like [`blocking::Sender::send_to`], and [`ErrorKind::Encode`](crate::ErrorKind::Encode): nothing was
    /// sent.
    pub fn send_to(&self, receivers: usize, value: &T) -> Result<blocking::Sent<Rt>, Error> {
        self.handle.send_to(receivers, self.form.encode(value, None, self.handle.name())?)
    }

    /// Sends values one after another. See [`blocking::Sender::send_batch`].
    ///
    /// # Errors
    /// Like [`send`](Self::send), for the first value that was not sent. The message says how many were sent
    /// before it.
    pub fn send_batch<'a>(
        &self,
        values: impl IntoIterator<Item = &'a T>,
    ) -> Result<Option<blocking::Sent<Rt>>, Error> {
        let mut last = None;
        for (index, value) in values.into_iter().enumerate() {
            last = Some(self.send(value).map_err(|error| after(index, error))?);
        }
        Ok(last)
    }

    /// Queues a value. The order of records is fixed when this returns.
    ///
    /// # Errors
    /// [`ErrorKind::Encode`](crate::ErrorKind::Encode) if the value cannot be encoded; otherwise like
    /// [`blocking::Sender::send`]. Nothing was sent.
    pub fn send(&self, value: &T) -> Result<blocking::Sent<Rt>, Error> {
        self.form.encoded(value, None, self.handle.name(), |record| self.handle.send(record))
    }

    /// Like [`send`](Self::send), with the key and the headers of `with`, which must not have a payload.
    ///
    /// # Errors
    /// Like [`send`](Self::send).
    pub fn send_with(&self, value: &T, with: NewRecord) -> Result<blocking::Sent<Rt>, Error> {
        self.handle.send(self.form.encode(value, Some(with), self.handle.name())?)
    }

    /// Queues a value if that is possible without waiting.
    ///
    /// # Errors
    /// [`ErrorKind::Full`](crate::ErrorKind::Full) if it is not; otherwise like [`send`](Self::send). Nothing was sent.
    pub fn try_send(&self, value: &T) -> Result<blocking::Sent<Rt>, Error> {
        self.form.encoded(value, None, self.handle.name(), |record| self.handle.try_send(record))
    }
}

impl<Rt: Handles, T: 'static> Typed<PartitionedSender<Rt, Sender>, T> {
    /// Queues a value in the partition whose turn it is. Use [`send_with`](Self::send_with) to choose it by a
    /// key.
    ///
    /// # Errors
    /// [`ErrorKind::Encode`](crate::ErrorKind::Encode) if the value cannot be encoded; otherwise like
    /// [`Sender::send`]. Nothing was sent.
    ///
    /// # Cancel safety
    /// Cancel safe: if dropped before it is ready, nothing was sent.
    pub async fn send(&self, value: &T) -> Result<Sent, Error> {
        self.send_with(value, NewRecord::default()).await
    }

    /// Queues a value in the partition of the key of `with`, which may also have headers, but no payload.
    ///
    /// # Errors
    /// Like [`send`](Self::send).
    ///
    /// # Cancel safety
    /// Like [`send`](Self::send).
    pub async fn send_with(&self, value: &T, with: NewRecord) -> Result<Sent, Error> {
        let (sender, record) = self.placed(value, with)?;
        sender.send(record).await
    }

    /// Sends values one after another. See [`PartitionedSender::send_batch`].
    ///
    /// # Errors
    /// Like [`Sender::send_batch`].
    ///
    /// # Cancel safety
    /// Not cancel safe: if dropped before it is ready, some of the values may have been sent.
    pub async fn send_batch<'a>(&self, values: impl IntoIterator<Item = &'a T>) -> Result<(), Error> {
        for (index, value) in values.into_iter().enumerate() {
            self.send(value).await.map_err(|error| after(index, error))?;
        }
        Ok(())
    }

    /// Like [`send_with`](Self::send_with), if that is possible without waiting.
    ///
    /// # Errors
    /// [`ErrorKind::Full`](crate::ErrorKind::Full) if it is not; otherwise like [`send`](Self::send). Nothing was sent.
    pub fn try_send_with(&self, value: &T, with: NewRecord) -> Result<Sent, Error> {
        let (sender, record) = self.placed(value, with)?;
        sender.try_send(record)
    }
}

impl<Rt: BlockingRuntime, T: 'static> Typed<PartitionedSender<Rt, blocking::Sender<Rt>>, T> {
    /// Queues a value in the partition whose turn it is. Use [`send_with`](Self::send_with) to choose it by a
    /// key.
    ///
    /// # Errors
    /// [`ErrorKind::Encode`](crate::ErrorKind::Encode) if the value cannot be encoded; otherwise like
    /// [`blocking::Sender::send`]. Nothing was sent.
    pub fn send(&self, value: &T) -> Result<blocking::Sent<Rt>, Error> {
        self.send_with(value, NewRecord::default())
    }

    /// Queues a value in the partition of the key of `with`, which may also have headers, but no payload.
    ///
    /// # Errors
    /// Like [`send`](Self::send).
    pub fn send_with(&self, value: &T, with: NewRecord) -> Result<blocking::Sent<Rt>, Error> {
        let (sender, record) = self.placed(value, with)?;
        blocking::Sender::<Rt>::from(sender.clone()).send(record)
    }

    /// Sends values one after another. See [`PartitionedSender::send_batch`].
    ///
    /// # Errors
    /// Like [`blocking::Sender::send_batch`].
    pub fn send_batch<'a>(&self, values: impl IntoIterator<Item = &'a T>) -> Result<(), Error> {
        for (index, value) in values.into_iter().enumerate() {
            self.send(value).map_err(|error| after(index, error))?;
        }
        Ok(())
    }

    /// Like [`send_with`](Self::send_with), if that is possible without waiting.
    ///
    /// # Errors
    /// [`ErrorKind::Full`](crate::ErrorKind::Full) if it is not; otherwise like [`send`](Self::send). Nothing was sent.
    pub fn try_send_with(&self, value: &T, with: NewRecord) -> Result<blocking::Sent<Rt>, Error> {
        let (sender, record) = self.placed(value, with)?;
        sender.try_send(record).map(blocking::Sent::from)
    }
}

impl<Rt: Handles, S, T: 'static> Typed<PartitionedSender<Rt, S>, T> {
    /// The sender of values into one partition, whatever their keys. See [`PartitionedSender::partition`].
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if there is no partition with this number.
    pub fn typed_partition(&self, number: u16) -> Result<Typed<S, T>, Error>
    where
        S: From<Sender>,
    {
        Ok(Typed::of_sender(self.handle.of.partition(number)?, self.form.clone()))
    }

    /// The sender into the value's partition, and its record. A value may be encrypted for one partition only.
    fn placed(&self, value: &T, with: NewRecord) -> Result<(&Sender, Coded), Error> {
        let sender = self.handle.of.choose(&with);
        let record = self.form.encode(value, Some(with), sender.name())?;
        Ok((sender, record))
    }
}
