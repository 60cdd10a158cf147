//! A reply that one thread sends and one task waits for. Needs no runtime.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use crate::error::{Error, ErrorKind};
use crate::sync::Mutex;
use crate::wake::lock;

/// A reply on its way. Sent once, and taken once.
#[derive(Debug)]
pub struct Reply<T>(Mutex<Slot<T>>);

#[derive(Debug)]
struct Slot<T> {
    reply: Option<T>,
    waker: Option<Waker>,
}

impl<T> Default for Reply<T> {
    fn default() -> Reply<T> {
        Reply(Mutex::new(Slot { reply: None, waker: None }))
    }
}

impl<T> Reply<T> {
    pub(crate) fn send(&self, reply: T) {
        let mut slot = lock(&self.0);
        slot.reply = Some(reply);
        let waker = slot.waker.take();
        drop(slot);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Takes the reply, or has `waker` woken when it comes.
    pub fn poll(&self, waker: &Waker) -> Poll<T> {
        let mut slot = lock(&self.0);
        match slot.reply.take() {
            Some(reply) => Poll::Ready(reply),
            None => {
                slot.waker = Some(waker.clone());
                Poll::Pending
            }
        }
    }
}

/// A channel for one reply.
///
/// # Cancel safety
/// The future is cancel safe: polled again, it returns the reply. If it is dropped, the reply is dropped too.
pub fn oneshot<T>() -> (ReplySender<T>, ReplyFuture<T>) {
    let reply = Arc::new(Reply::default());
    (ReplySender(Some(Arc::clone(&reply))), ReplyFuture(reply))
}

/// Sends the reply. Dropped before that, it sends an error: [`ErrorKind::Closed`].
pub struct ReplySender<T>(Option<Arc<Reply<Result<T, Error>>>>);

impl<T> ReplySender<T> {
    /// Sends the reply.
    pub fn send(mut self, value: T) {
        if let Some(reply) = self.0.take() {
            reply.send(Ok(value));
        }
    }

    /// Returns true until the future is dropped.
    pub(crate) fn is_awaited(&self) -> bool {
        self.0.as_ref().is_some_and(|reply| Arc::strong_count(reply) > 1)
    }
}

impl<T> Drop for ReplySender<T> {
    fn drop(&mut self) {
        if let Some(reply) = self.0.take() {
            reply.send(Err(Error::new(
                ErrorKind::Closed,
                "the work was not finished: the program is stopping, or has panicked",
            )));
        }
    }
}

impl<T> fmt::Debug for ReplySender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReplySender(..)")
    }
}

/// Ready when the reply is sent, or never will be.
///
/// # Cancel safety
/// Cancel safe: dropped before it is ready, the reply is discarded.
#[must_use = "it only waits when it is awaited"]
pub struct ReplyFuture<T>(Arc<Reply<Result<T, Error>>>);

impl<T> ReplyFuture<T> {
    /// Whether the reply was sent, and not taken yet.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        lock(&self.0.0).reply.is_some()
    }
}

impl<T> Future for ReplyFuture<T> {
    type Output = Result<T, Error>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll(cx.waker())
    }
}

impl<T> fmt::Debug for ReplyFuture<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReplyFuture(..)")
    }
}

#[cfg(all(test, loom))]
mod models {
    use super::*;
    use crate::sync::model;
    use loom::future::block_on;
    use loom::thread;

    /// Sent or dropped, the reply wakes the task by the last waker that it passed.
    #[test]
    fn a_waiting_task_gets_the_reply_or_an_error() {
        for is_sent in [true, false] {
            model(3, move || {
                let (sender, mut reply) = oneshot();
                thread::spawn(move || if is_sent { sender.send(7) } else { drop(sender) });
                match Pin::new(&mut reply).poll(&mut Context::from_waker(Waker::noop())) {
                    Poll::Ready(result) => assert_eq!(result.ok(), is_sent.then_some(7)),
                    Poll::Pending => assert_eq!(block_on(reply).ok(), is_sent.then_some(7)),
                }
            });
        }
    }

    #[test]
    fn a_reply_that_no_task_waits_for_is_discarded() {
        model(3, || {
            let (sender, mut reply) = oneshot();
            let sending = thread::spawn(move || sender.send(7));
            let _ = Pin::new(&mut reply).poll(&mut Context::from_waker(Waker::noop()));
            drop(reply);
            sending.join().unwrap();
        });
    }
}
