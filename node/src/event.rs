//! What happens to a receiver, a publisher or a worker besides its records: connected, lost, resumed, gaps.
//!
//! Owns a short queue of events. When it is full, the oldest are dropped and counted. Programs do not depend on events for
//! correctness: a receiver's `next` also reports gaps and truncations.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use netchan_proto::wire::GapReason;
use netchan_proto::{ChannelName, Durability, Epoch, Holder, LogId, NodeId, Offset};

use crate::error::Error;
use crate::sync::{Mutex, MutexGuard};

/// Events that a queue holds.
const MAX_EVENTS: usize = 64;

/// Something happened to a receiver, a publisher or a worker.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// The connection is up, and its handshake is done.
    Connected {
        /// The peer's identity.
        node: NodeId,
    },
    /// The connection was lost, or could not be made. The next attempt is automatic.
    Lost {
        /// Why.
        why: Error,
        /// The time until the next attempt.
        retry_in: Duration,
    },
    /// The peer is stopping; the connection will be lost.
    GoingAway {
        /// How long the peer still serves.
        drain: Duration,
    },
    /// The channel does not exist yet; receiving or working begins when it is created.
    Waiting,
    /// Receiving, publishing or working has begun, for the first time.
    Opened {
        /// The channel's log.
        log: LogId,
        /// When the channel acknowledges records, and shows them to receivers.
        durability: Durability,
    },
    /// Receiving, publishing or working continues after a lost connection.
    Resumed {
        /// A receiver's next offset; a publisher's next sequence; the next record that a worker's group has not looked at.
        at: u64,
    },
    /// Records are missing.
    Gap {
        /// The first missing offset.
        from: Offset,
        /// The first offset after the gap.
        to: Offset,
        /// Why they are missing.
        why: GapReason,
    },
    /// The log was rolled back: discard the records of `epoch` and earlier ones from `end` on.
    Truncated {
        /// The last epoch whose records were rolled back.
        epoch: Epoch,
        /// The first offset that was rolled back; receiving continues here.
        end: Offset,
    },
    /// The channel is sealed, and all its records were received.
    Sealed {
        /// The offset after the last record.
        end: Offset,
    },
    /// The node has lost records that it had acknowledged as written: it lost power, and the channel's durability is not
    /// `sync`.
    RolledBack {
        /// The first sequence lost.
        from: u64,
        /// The first sequence after the loss.
        to: u64,
    },
    /// For a receiver by pattern: a channel that matches is received from now on. Reported once until it leaves, also if more channels
    /// match than are read at once.
    Joined {
        /// Its name.
        channel: ChannelName,
        /// Its log.
        log: LogId,
    },
    /// For a receiver by pattern: a channel is not received any more.
    Left {
        /// Its name.
        channel: ChannelName,
        /// Whether it was deleted. If not, it was received to its end, or an error was reported.
        is_deleted: bool,
    },
    /// For a receiver by pattern: a channel that matches cannot be read now. It is tried again every second. Reported once until it
    /// can be read.
    ///
    /// For a worker: the node refuses one of its logs, or cannot store a dead job of this channel. The other jobs go on.
    Unavailable {
        /// Its name.
        channel: ChannelName,
        /// Why.
        why: Error,
    },
    /// Events were dropped, because the program did not take them in time.
    Missed {
        /// How many.
        count: u64,
    },
    /// For a receiver by pattern: its position or cursor is in a channel that was deleted and created again. The new channel is received
    /// from its first record, and any unread records of the old one are gone.
    Recreated {
        /// Its name.
        channel: ChannelName,
    },
    /// With all holders: a node that has a matching channel, or may have one, cannot be reached. The others go on, and it is tried again.
    /// Reported once until it is back.
    #[non_exhaustive]
    HolderLost {
        /// The node.
        holder: Holder,
        /// Why.
        why: Error,
    },
    /// With all holders: a node that was lost is reached again.
    #[non_exhaustive]
    HolderBack {
        /// The node.
        holder: Holder,
    },
    /// For a receiver or worker of a name without an address: another member has a channel of that name too, which is not used.
    /// Reported once for each member, within about ten seconds. `all()` of a [receiver](crate::PatternBuilder::all) or a
    /// [worker](crate::api::WorkerBuilder::all) uses them all.
    #[non_exhaustive]
    OtherHolder {
        /// The member.
        holder: Holder,
        /// Where it is reached.
        address: std::net::SocketAddr,
    },
    /// For a receiver of all holders: a node has [retired](crate::Node::retire) and stopped, and its positions are dropped.
    #[non_exhaustive]
    HolderRetired {
        /// The node.
        holder: Holder,
    },
}

#[derive(Debug, Default)]
struct Queue {
    events: VecDeque<Event>,
    missed: u64,
    is_over: bool,
    waker: Option<Waker>,
}

impl Queue {
    fn next(&mut self) -> Option<Event> {
        match std::mem::take(&mut self.missed) {
            0 => self.events.pop_front(),
            count => Some(Event::Missed { count }),
        }
    }
}

/// The events of one receiver, publisher or worker. Clones share one queue: each event is returned once.
#[derive(Clone)]
pub struct Events {
    queue: Arc<Mutex<Queue>>,
    /// The channel, or the pattern of several.
    channel: Arc<str>,
    source: Source,
}

/// What the events are about, for the log.
#[derive(Clone, Copy, Debug)]
pub enum Source {
    /// A receiver.
    Receiver,
    /// A publisher.
    Publisher,
    /// A worker.
    Worker,
    /// A program that calls workers.
    Caller,
}

impl Events {
    /// An empty queue, for `channel`.
    pub(crate) fn new(channel: impl fmt::Display, source: Source) -> Events {
        Events { queue: Arc::default(), channel: channel.to_string().into(), source }
    }

    /// Takes the oldest event.
    pub fn try_next(&self) -> Option<Event> {
        self.lock().next()
    }

    /// As [`try_next`](Self::try_next), but waits. `Ready(None)` when there will be no more events. Only the last task that polled is
    /// woken.
    pub fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        let mut queue = self.lock();
        let event = queue.next();
        if event.is_some() || queue.is_over {
            return Poll::Ready(event);
        }
        queue.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    pub(crate) fn push(&self, event: Event) {
        self.log(&event);
        self.forward(event);
    }

    /// Queues an event that was logged already.
    pub(crate) fn forward(&self, event: Event) {
        let mut queue = self.lock();
        if queue.events.len() == MAX_EVENTS {
            // A pattern of many channels has many of these. They must not push out the news that a channel is gone.
            let is_routine =
                |event: &Event| matches!(event, Event::Joined { .. } | Event::Left { is_deleted: false, .. });
            let dropped = queue.events.iter().position(is_routine).unwrap_or(0);
            queue.events.remove(dropped);
            queue.missed += 1;
        }
        queue.events.push_back(event);
        let waker = queue.waker.take();
        drop(queue);
        wake(waker);
    }

    /// Ends the queue. Events in it can still be taken.
    pub(crate) fn finish(&self) {
        let mut queue = self.lock();
        queue.is_over = true;
        let waker = queue.waker.take();
        drop(queue);
        wake(waker);
    }

    /// Logs an event, for the people who run the program.
    fn log(&self, event: &Event) {
        let (channel, source) = (&*self.channel, self.source);
        match event {
            Event::Connected { node } => tracing::info!(%channel, ?source, %node, "connected"),
            Event::Lost { why, retry_in } => {
                tracing::info!(%channel, ?source, %why, ?retry_in, "the connection failed or was lost; connecting again");
            }
            Event::GoingAway { drain } => {
                tracing::info!(%channel, ?source, ?drain, "the peer is stopping");
            }
            Event::Waiting => {
                tracing::info!(%channel, ?source, "the channel does not exist yet; waiting for it")
            }
            Event::Opened { log, durability } => {
                tracing::info!(%channel, ?source, %log, %durability, "opened the channel");
            }
            Event::Resumed { at } => tracing::info!(%channel, ?source, at, "resumed"),
            Event::Gap { from, to, why } => {
                tracing::info!(%channel, ?source, from = from.0, to = to.0, ?why, "records are missing");
            }
            Event::Truncated { epoch, end } => {
                tracing::info!(%channel, ?source, epoch = epoch.0, end = end.0, "the log was rolled back");
            }
            Event::Sealed { end } => {
                tracing::info!(%channel, ?source, end = end.0, "the channel is sealed, and was received to its end")
            }
            Event::RolledBack { from, to } => {
                tracing::info!(%channel, ?source, from, to, "the node lost records that it had acknowledged as written");
            }
            Event::Joined { channel: joined, log } => {
                tracing::info!(%channel, ?source, %joined, %log, "receiving from a channel");
            }
            Event::Left { channel: left, is_deleted } => {
                tracing::info!(%channel, ?source, %left, is_deleted, "a channel is not received any more");
            }
            Event::Recreated { channel: recreated } => {
                tracing::info!(%channel, ?source, %recreated, "a channel was created again");
            }
            Event::Unavailable { channel: unavailable, why } => {
                tracing::info!(%channel, ?source, %unavailable, %why, "a channel is unavailable; trying again");
            }
            Event::HolderLost { holder, why } => {
                tracing::info!(%channel, ?source, %holder, %why, "a node cannot be reached; trying again");
            }
            Event::HolderBack { holder } => tracing::info!(%channel, ?source, %holder, "a node is back"),
            Event::HolderRetired { holder } => {
                tracing::info!(%channel, ?source, %holder, "a node has retired")
            }
            Event::OtherHolder { holder, address } => {
                tracing::info!(%channel, ?source, %holder, %address, "another member has a channel of this name, which is not used");
            }
            Event::Missed { .. } => {}
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        // No code panics while it changes the queue.
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let queue = self.lock();
        f.debug_struct("Events").field("waiting", &queue.events.len()).field("missed", &queue.missed).finish()
    }
}

fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}

#[cfg(all(test, loom))]
mod models {
    use std::future::poll_fn;

    use loom::future::block_on;
    use loom::thread;

    use super::*;
    use crate::sync::model;

    #[test]
    fn a_waiting_task_gets_all_events_and_the_end() {
        model(3, || {
            let events = Events::new(ChannelName::new("log").unwrap(), Source::Receiver);
            let sender = events.clone();
            thread::spawn(move || {
                sender.push(Event::Waiting);
                sender.push(Event::Waiting);
                sender.finish();
            });
            let next = || block_on(poll_fn(|cx| events.poll_next(cx)));
            assert!(next().is_some() && next().is_some() && next().is_none());
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_the_oldest_events_and_counts_them() {
        let events = Events::new(ChannelName::new("log").unwrap(), Source::Receiver);
        for at in 0..70 {
            events.push(Event::Resumed { at });
        }
        assert!(matches!(events.try_next(), Some(Event::Missed { count: 6 })));
        assert!(matches!(events.try_next(), Some(Event::Resumed { at: 6 })));
        events.finish();
        let rest = std::iter::from_fn(|| events.try_next()).count();
        assert_eq!(rest, 63);
        let mut cx = Context::from_waker(Waker::noop());
        assert!(matches!(events.poll_next(&mut cx), Poll::Ready(None)));
    }
}
