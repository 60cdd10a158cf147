//! Receivers of values from all channels whose names match a pattern.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;

use super::{Typed, TypedBuilder};
use crate::api::handles::Handles;
use crate::api::time_limit::RunInTime;
use crate::api::{PatternBuilder, PatternReceiver, Receiver};
use crate::api::{blocking, blocking::BlockingRuntime};
use crate::client::pattern::Received;
use crate::error::Error;
use crate::typed::{Form, ReceivedValue};

impl<Rt: Handles, T: 'static> TypedBuilder<PatternBuilder<Rt>, T> {
    /// Opens the receiver. See [`PatternBuilder::open`].
    ///
    /// # Errors
    /// Like [`PatternBuilder::open`]. For a channel with another codec, or with records but no stored codec,
    /// `recv` returns [`ErrorKind::Content`](crate::ErrorKind::Content) once, and the other channels
    /// continue.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn open(self) -> Rt::Output<Result<Typed<PatternReceiver<Rt>, T>, Error>> {
        Rt::try_run(async move {
            let (builder, form, wanted) = self.formed()?;
            let receiver = builder.wanting(wanted).opened().await?;
            Ok(Typed::new(receiver, form))
        })
    }
}

/// A receiver of values from all channels whose names match a pattern.
pub type TypedPatternReceiver<Rt, T, R = <Rt as Handles>::Receiver> = Typed<PatternReceiver<Rt, R>, T>;

impl<Rt: Handles, T: 'static, R> Typed<PatternReceiver<Rt, R>, T> {
    /// Polls for what `recv` returns.
    ///
    /// # Errors
    /// Like `recv`.
    #[inline]
    pub fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<ReceivedValue<T>>, Error>> {
        let received = ready!(self.handle.poll_recv(cx));
        Poll::Ready(value(&self.form, received))
    }
}

impl<Rt: Handles, T: 'static> Typed<PatternReceiver<Rt, Receiver<Rt>>, T> {
    /// Returns the next value and its channel. `None` like [`PatternReceiver::recv`].
    ///
    /// # Errors
    /// [`ErrorKind::Decode`](crate::ErrorKind::Decode) for a record that cannot be decoded, and
    /// [`ErrorKind::Content`](crate::ErrorKind::Content) for a channel with another codec, each once; reading
    /// continues. Otherwise like [`PatternReceiver::recv`].
    ///
    /// # Cancel safety
    /// Cancel safe: no value is lost.
    #[inline]
    pub async fn recv(&mut self) -> Result<Option<ReceivedValue<T>>, Error> {
        let received = self.handle.recv().await;
        value(&self.form, received)
    }

    /// Returns the next value if it is there without waiting.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv), and [`ErrorKind::TimedOut`](crate::ErrorKind::TimedOut) if there is none
    /// yet.
    pub fn try_recv(&mut self) -> Result<Option<ReceivedValue<T>>, Error> {
        let received = self.handle.try_recv();
        value(&self.form, received)
    }

    /// Returns the next values, as [`PatternReceiver::recv_batch`] does for records. What cannot be decoded
    /// gives an error in its place.
    ///
    /// # Errors
    /// Like [`PatternReceiver::recv_batch`].
    ///
    /// # Cancel safety
    /// Cancel safe: no value is lost.
    pub async fn recv_batch(&mut self, most: usize) -> Result<Vec<Result<ReceivedValue<T>, Error>>, Error> {
        let received = self.handle.recv_batch(most).await?;
        Ok(values(&self.form, received))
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
        values: &mut Vec<Result<ReceivedValue<T>, Error>>,
        most: usize,
    ) -> Result<usize, Error> {
        let before = values.len();
        values.extend(self.recv_batch(most).await?);
        Ok(values.len() - before)
    }
}

impl<Rt: Handles, T: 'static> Stream for Typed<PatternReceiver<Rt, Receiver<Rt>>, T> {
    type Item = Result<ReceivedValue<T>, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let receiver = self.get_mut();
        let received = ready!(Pin::new(&mut receiver.handle).poll_next(cx));
        Poll::Ready(value(&receiver.form, received.transpose()).transpose())
    }
}

impl<Rt: BlockingRuntime, T: 'static> Typed<PatternReceiver<Rt, blocking::Receiver<Rt>>, T> {
    /// Waits for the next value, and returns it with its channel. `None` like [`PatternReceiver::recv`].
    ///
    /// # Errors
    /// [`ErrorKind::Decode`](crate::ErrorKind::Decode) for a record that cannot be decoded, and
    /// [`ErrorKind::Content`](crate::ErrorKind::Content) for a channel with another codec, each once; reading
    /// continues. Otherwise like [`PatternReceiver::recv`].
    pub fn recv(&mut self) -> Result<Option<ReceivedValue<T>>, Error> {
        let received = self.handle.recv();
        value(&self.form, received)
    }

    /// Like [`recv`](Self::recv), for at most `time`.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv), and [`ErrorKind::TimedOut`](crate::ErrorKind::TimedOut); no value is lost.
    pub fn recv_timeout(&mut self, time: Duration) -> Result<Option<ReceivedValue<T>>, Error> {
        let received = self.handle.recv_timeout(time);
        value(&self.form, received)
    }

    /// Returns the next value if it is there without waiting.
    ///
    /// # Errors
    /// Like [`recv`](Self::recv), and [`ErrorKind::TimedOut`](crate::ErrorKind::TimedOut) if there is none
    /// yet.
    pub fn try_recv(&mut self) -> Result<Option<ReceivedValue<T>>, Error> {
        self.recv_timeout(Duration::ZERO)
    }

    /// Waits for the next values, as [`PatternReceiver::recv_batch`] does for records. What cannot be decoded
    /// gives an error in its place.
    ///
    /// # Errors
    /// Like [`PatternReceiver::recv_batch`].
    pub fn recv_batch(&mut self, most: usize) -> Result<Vec<Result<ReceivedValue<T>, Error>>, Error> {
        let received = self.handle.recv_batch(most)?;
        Ok(values(&self.form, received))
    }

    /// Like [`recv_batch`](Self::recv_batch), but appends the values to `values`, and returns how many: 0 is the end.
    ///
    /// # Errors
    /// Like [`recv_batch`](Self::recv_batch).
    pub fn recv_many(
        &mut self,
        values: &mut Vec<Result<ReceivedValue<T>, Error>>,
        most: usize,
    ) -> Result<usize, Error> {
        let before = values.len();
        values.extend(self.recv_batch(most)?);
        Ok(values.len() - before)
    }
}

impl<Rt: BlockingRuntime, T: 'static> Iterator for Typed<PatternReceiver<Rt, blocking::Receiver<Rt>>, T> {
    type Item = Result<ReceivedValue<T>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let received = self.handle.next();
        value(&self.form, received.transpose()).transpose()
    }
}

#[inline]
fn value<T: 'static>(
    form: &Form<T>,
    received: Result<Option<Received>, Error>,
) -> Result<Option<ReceivedValue<T>>, Error> {
    received?.map(|received| one(form, received)).transpose()
}

fn values<T: 'static>(form: &Form<T>, received: Vec<Received>) -> Vec<Result<ReceivedValue<T>, Error>> {
    received.into_iter().map(|received| one(form, received)).collect()
}

#[inline]
fn one<T: 'static>(form: &Form<T>, received: Received) -> Result<ReceivedValue<T>, Error> {
    let Received { channel, record } = received;
    let value = form.decode(&record, &channel)?;
    Ok(ReceivedValue { channel, value, record })
}
