//! Receivers of the values of one channel.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use netchan_proto::{ChannelName, Position, Record};

use super::Typed;
use crate::api::{Receiver, blocking, blocking::BlockingRuntime};
use crate::driver::Runtime;
use crate::error::Error;
use crate::typed::{Form, Value};

impl<Rt: Runtime, T: 'static> Typed<Receiver<Rt>, T> {
    /// Returns the next value, or `None` if the channel is sealed and all of it was received, or the
    /// requested end is reached.
    ///
    /// # Errors
    /// [`ErrorKind::Decode`](crate::ErrorKind::Decode) for a record that cannot be decoded, once; reading
    /// continues with the next. Otherwise like [`Receiver::recv`].
    ///
    /// # Cancel safety
    /// Cancel safe: no value is lost.
    #[inline]
    pub async fn recv(&mut self) -> Result<Option<Value<T>>, Error> {
        // The value is made last, and where it is to be: a value that is moved at once costs as much as decoding it.
        let record = poll_fn(|cx| self.handle.poll_recv(cx)).await;
        value(&self.form, self.handle.name(), record)
    }

    /// Returns the next value if it is there without waiting.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv), and [`ErrorKind::TimedOut`](crate::ErrorKind::TimedOut) if there is none
    /// yet.
    pub fn try_recv(&mut self) -> Result<Option<Value<T>>, Error> {
        let record = self.handle.try_recv();
        value(&self.form, self.handle.name(), record)
    }

    /// Polls for what [`recv`](Self::recv) returns.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv).
    #[inline]
    pub fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Value<T>>, Error>> {
        let record = ready!(self.handle.poll_recv(cx));
        Poll::Ready(value(&self.form, self.handle.name(), record))
    }

    /// Returns the next values, as [`Receiver::recv_batch`] does for records. A record that cannot be decoded
    /// gives an error in its place ([`ErrorKind::Decode`](crate::ErrorKind::Decode)).
    ///
    /// # Errors
    /// Like [`Receiver::recv_batch`].
    ///
    /// # Cancel safety
    /// Cancel safe: no value is lost.
    pub async fn recv_batch(&mut self, most: usize) -> Result<Vec<Result<Value<T>, Error>>, Error> {
        let records = self.handle.recv_batch(most).await?;
        Ok(values(&self.form, self.handle.name(), records))
    }

    /// Like [`recv_batch`](Self::recv_batch), but appends the values to `values`, and returns how many: 0 is the end.
    ///
    /// # Errors
    /// Like [`recv_batch`](Self::recv_batch).
    ///
    /// # Cancel safety
    /// Cancel safe: no value is lost.
    pub async fn recv_many(
        &mut self,
        values: &mut Vec<Result<Value<T>, Error>>,
        most: usize,
    ) -> Result<usize, Error> {
        let before = values.len();
        values.extend(self.recv_batch(most).await?);
        Ok(values.len() - before)
    }
}

impl<Rt: Runtime, T: 'static> Stream for Typed<Receiver<Rt>, T> {
    type Item = Result<Value<T>, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let receiver = self.get_mut();
        let record = ready!(Pin::new(&mut receiver.handle).poll_next(cx));
        Poll::Ready(value(&receiver.form, receiver.handle.name(), record.transpose()).transpose())
    }
}

impl<Rt: BlockingRuntime, T: 'static> Typed<blocking::Receiver<Rt>, T> {
    /// Like [`blocking::Receiver::position`], which [`Iterator::position`] would otherwise hide.
    #[must_use]
    pub fn position(&self) -> Option<Position> {
        self.handle.position()
    }

    /// Waits for the next value. Returns `None` if the channel is sealed and all of it was received, or the
    /// requested end is reached.
    ///
    /// # Errors
    /// [`ErrorKind::Decode`](crate::ErrorKind::Decode) for a record that cannot be decoded, once; reading
    /// continues with the next. Otherwise like [`blocking::Receiver::recv`].
    pub fn recv(&mut self) -> Result<Option<Value<T>>, Error> {
        let record = self.handle.recv();
        value(&self.form, self.handle.name(), record)
    }

    /// Waits for the next values, as [`blocking::Receiver::recv_batch`] does for records. A record that
    /// cannot be decoded gives an error in its place ([`ErrorKind::Decode`](crate::ErrorKind::Decode)).
    ///
    /// # Errors
    /// Like [`blocking::Receiver::recv_batch`].
    pub fn recv_batch(&mut self, most: usize) -> Result<Vec<Result<Value<T>, Error>>, Error> {
        let records = self.handle.recv_batch(most)?;
        Ok(values(&self.form, self.handle.name(), records))
    }

    /// Like [`recv_batch`](Self::recv_batch), but appends the values to `values`, and returns how many: 0 is the end.
    ///
    /// # Errors
    /// Like [`recv_batch`](Self::recv_batch).
    pub fn recv_many(
        &mut self,
        values: &mut Vec<Result<Value<T>, Error>>,
        most: usize,
    ) -> Result<usize, Error> {
        let before = values.len();
        values.extend(self.recv_batch(most)?);
        Ok(values.len() - before)
    }

    /// Like [`recv`](Self::recv), for at most `time`.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv), and [`ErrorKind::TimedOut`](crate::ErrorKind::TimedOut); no value is lost.
    pub fn recv_timeout(&mut self, time: Duration) -> Result<Option<Value<T>>, Error> {
        let record = self.handle.recv_timeout(time);
        value(&self.form, self.handle.name(), record)
    }

    /// Returns the next value if it is there without waiting.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv), and [`ErrorKind::TimedOut`](crate::ErrorKind::TimedOut) if there is none
    /// yet.
    pub fn try_recv(&mut self) -> Result<Option<Value<T>>, Error> {
        let record = self.handle.try_recv();
        value(&self.form, self.handle.name(), record)
    }
}

impl<Rt: BlockingRuntime, T: 'static> Iterator for Typed<blocking::Receiver<Rt>, T> {
    type Item = Result<Value<T>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let record = self.handle.next();
        value(&self.form, self.handle.name(), record.transpose()).transpose()
    }
}

#[inline]
fn value<T: 'static>(
    form: &Form<T>,
    channel: &ChannelName,
    record: Result<Option<Record>, Error>,
) -> Result<Option<Value<T>>, Error> {
    let Some(record) = record? else { return Ok(None) };
    Ok(Some(Value { value: form.decode(&record, channel)?, record }))
}

fn values<T: 'static>(
    form: &Form<T>,
    channel: &ChannelName,
    records: Vec<Record>,
) -> Vec<Result<Value<T>, Error>> {
    let value = |record| Ok(Value { value: form.decode(&record, channel)?, record });
    records.into_iter().map(value).collect()
}
