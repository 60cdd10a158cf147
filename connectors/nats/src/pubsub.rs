//! The interface between a bridge and a pub/sub system.

use crate::error::Result;
use crate::message::Message;

/// A system that delivers messages to those who subscribe to their subjects at that moment.
pub trait PubSub: Send + Sync {
    /// The result of [`subscribe`](Self::subscribe).
    type Subscription: Subscription;

    /// Queues a message. Messages keep their order.
    ///
    /// # Errors
    /// [`Invalid`](crate::Error::Invalid) if the system cannot carry this message.
    ///
    /// # Cancel safety
    /// The message is queued whole or not at all.
    fn publish(&self, message: Message) -> impl Future<Output = Result<()>> + Send;

    /// Waits until the system has the messages that were queued through this handle since the last flush.
    ///
    /// # Errors
    /// [`Unavailable`](crate::Error::Unavailable) if some of them may be lost.
    ///
    /// # Cancel safety
    /// Not cancel safe: the next flush does not report their loss.
    fn flush(&self) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }

    /// Subscribes to a subject, in which `*` matches one part and a final `>` the rest. Of the subscribers with the same
    /// `queue` group, one gets each message. The subscription is in effect when this is ready.
    ///
    /// # Errors
    /// The subject is invalid, or the system refuses it.
    ///
    /// # Cancel safety
    /// Cancel safe.
    fn subscribe(
        &self,
        subject: &str,
        queue: Option<&str>,
    ) -> impl Future<Output = Result<Self::Subscription>> + Send;
}

/// The messages of a subject. Dropping it unsubscribes.
pub trait Subscription: Send {
    /// Returns the next message, or `None` at the end.
    ///
    /// # Errors
    /// Receiving goes on after [`Missed`](crate::Error::Missed), and after no other error.
    ///
    /// # Cancel safety
    /// Cancel safe.
    fn recv(&mut self) -> impl Future<Output = Result<Option<Message>>> + Send;

    /// Stops new messages. [`recv`](Self::recv) returns those that have arrived, and then the end.
    ///
    /// # Cancel safety
    /// Cancel safe.
    fn unsubscribe(&mut self) -> impl Future<Output = ()> + Send;
}
