//! A pub/sub system within one process.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::mpsc;

use crate::error::Result;
use crate::message::Message;
use crate::pubsub::{PubSub, Subscription};
use crate::subject;

/// Unread messages of a subscription.
const CAPACITY: usize = 1024;

/// A [`PubSub`] within one process, with the subjects and headers of NATS. Clones share the subscriptions.
///
/// It drops nothing: a publisher waits for a subscriber that has 1,024 unread messages.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    subscribers: Arc<Mutex<Vec<Subscriber>>>,
}

#[derive(Debug)]
struct Subscriber {
    pattern: String,
    queue: Option<String>,
    sender: mpsc::Sender<Message>,
    /// The number of the last message that it got.
    delivered: u64,
}

impl Memory {
    /// Returns a system without subscribers.
    pub fn new() -> Memory {
        Memory::default()
    }

    fn subscribers(&self) -> MutexGuard<'_, Vec<Subscriber>> {
        let mut subscribers = self.subscribers.lock().unwrap_or_else(PoisonError::into_inner);
        subscribers.retain(|subscriber| !subscriber.sender.is_closed());
        subscribers
    }

    /// Delivers to all recipients, or to none: then it returns one that is full or has just left.
    fn deliver(&self, message: &Message) -> Result<(), mpsc::Sender<Message>> {
        let mut subscribers = self.subscribers();
        // The members of a queue group take turns.
        subscribers.sort_by_key(|subscriber| subscriber.delivered);
        let number = subscribers.last().map_or(0, |last| last.delivered + 1);
        let (mut queues, mut permits) = (Vec::new(), Vec::new());
        for Subscriber { pattern, queue, sender, delivered } in subscribers.iter_mut() {
            if subject::covers(pattern, &message.subject) && (queue.is_none() || !queues.contains(&queue)) {
                permits.push((sender.try_reserve().map_err(|_| sender.clone())?, delivered));
                queues.push(queue);
            }
        }
        for (permit, delivered) in permits {
            permit.send(message.clone());
            *delivered = number;
        }
        Ok(())
    }
}

impl PubSub for Memory {
    type Subscription = MemorySubscription;

    async fn publish(&self, message: Message) -> Result<()> {
        message.check(usize::MAX)?;
        while let Err(full) = self.deliver(&message) {
            let _ = full.reserve().await;
        }
        Ok(())
    }

    async fn subscribe(&self, subject: &str, queue: Option<&str>) -> Result<MemorySubscription> {
        subject::check_pattern(subject)?;
        let (sender, receiver) = mpsc::channel(CAPACITY);
        let (pattern, queue) = (subject.to_owned(), queue.map(str::to_owned));
        self.subscribers().push(Subscriber { pattern, queue, sender, delivered: 0 });
        Ok(MemorySubscription(receiver))
    }
}

/// A subscription of [`Memory`].
#[derive(Debug)]
pub struct MemorySubscription(mpsc::Receiver<Message>);

impl Subscription for MemorySubscription {
    async fn recv(&mut self) -> Result<Option<Message>> {
        Ok(self.0.recv().await)
    }

    async fn unsubscribe(&mut self) {
        self.0.close();
    }
}
