//! The publishers of a link. Those that are idle sleep, so that the link's work does not grow with their number.
//!
//! ```text
//! awake --idle at the end of `work`--> asleep --its queue, a frame, or a change of the connection--> awake
//! ```
//!
//! A sleeping publisher cannot be changed, so it stays [idle](PublisherStream::is_idle) until it is woken.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut};
use std::sync::Arc;

use netchan_proto::wire::StreamId;

use crate::client::publisher::stream::PublisherStream;
use crate::wake::{DriverWaker, Mailbox, StreamWaker};

/// Publishers are numbered in the order of their arrival.
type Number = u64;

#[derive(Debug)]
struct Entry {
    number: Number,
    waker: Arc<StreamWaker<Number>>,
    stream: Box<PublisherStream>,
}

/// An index is that of a publisher among those that are awake. It holds until one is woken, removed or put to sleep.
#[derive(Debug)]
pub(in crate::client::publisher) struct Streams {
    /// In the order of their numbers.
    awake: Vec<Entry>,
    asleep: BTreeMap<Number, Entry>,
    woken: Arc<Mailbox<Number>>,
    next_number: Number,
    /// The next round begins at this publisher, or after it.
    next_turn: Number,
}

impl Streams {
    pub(super) fn new(driver: &Arc<DriverWaker>) -> Streams {
        Streams {
            awake: Vec::new(),
            asleep: BTreeMap::new(),
            woken: Arc::new(Mailbox::new(driver)),
            next_number: 0,
            next_turn: 0,
        }
    }

    /// The number of all publishers, awake or asleep.
    pub(super) fn len(&self) -> usize {
        self.awake.len() + self.asleep.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds a publisher, whose queue wakes this link from now on.
    pub(super) fn push(&mut self, mut stream: Box<PublisherStream>) {
        let number = self.next_number;
        self.next_number += 1;
        let waker = StreamWaker::new(number, &self.woken);
        stream.queue.set_driver(&Arc::clone(&waker).into());
        // Its queue may have woken the link that it comes from.
        stream.is_due = true;
        self.awake.push(Entry { number, waker, stream });
    }

    pub(super) fn remove(&mut self, index: usize) -> PublisherStream {
        *self.awake.remove(index).stream
    }

    pub(super) fn awake(&self) -> impl Iterator<Item = &PublisherStream> {
        self.awake.iter().map(|entry| &*entry.stream)
    }

    pub(super) fn awake_mut(&mut self) -> impl Iterator<Item = &mut PublisherStream> {
        self.awake.iter_mut().map(|entry| &mut *entry.stream)
    }

    /// The index of the first publisher that is awake and matches.
    pub(super) fn position_awake(&self, matches: impl Fn(&PublisherStream) -> bool) -> Option<usize> {
        self.awake().position(matches)
    }

    pub(in crate::client::publisher) fn all(&self) -> impl Iterator<Item = &PublisherStream> {
        self.awake.iter().chain(self.asleep.values()).map(|entry| &*entry.stream)
    }

    /// Wakes all publishers, and returns them.
    pub(in crate::client::publisher) fn wake_all(&mut self) -> impl Iterator<Item = &mut PublisherStream> {
        self.awake.extend(std::mem::take(&mut self.asleep).into_values());
        self.awake.sort_by_key(|entry| entry.number);
        self.awake_mut()
    }

    /// Wakes and returns the publisher, if there is no other.
    pub(super) fn wake_sole(&mut self) -> Option<&mut PublisherStream> {
        if self.len() == 1 { self.wake_all().next() } else { None }
    }

    /// Wakes the publisher that a frame of this stream is for, and returns its index.
    pub(super) fn wake_owner(&mut self, id: StreamId) -> Option<usize> {
        // Nearly all frames are answers, and a publisher that waits for one is awake.
        if let Some(index) = self.position_awake(|stream| stream.owns(id)) {
            return Some(index);
        }
        let number = self.asleep.values().find(|entry| entry.stream.owns(id))?.number;
        self.wake(number)
    }

    /// Wakes the publishers whose queues have something new. Returns true if there may be more of them.
    pub(super) fn take_woken(&mut self) -> bool {
        // Other threads may post as fast as this one takes.
        for _ in 0..=self.len() {
            let Some(number) = self.woken.take() else { return false };
            if let Some(index) = self.wake(number) {
                let entry = &mut self.awake[index];
                entry.waker.on_taken();
                entry.stream.is_due = true;
            }
        }
        true
    }

    /// Adds the indexes of the publishers that are due to `round`, in the order of their turns.
    pub(super) fn take_due(&mut self, round: &mut Vec<usize>) {
        let first = self.awake.partition_point(|entry| entry.number < self.next_turn);
        let order = (first..self.awake.len()).chain(0..first);
        round.extend(order.filter(|index| std::mem::take(&mut self[*index].is_due)));
    }

    /// Lets all others go first in the next round.
    pub(super) fn on_sent(&mut self, index: usize) {
        self.next_turn = self.awake[index].number + 1;
    }

    pub(super) fn put_idle_to_sleep(&mut self) {
        if self.len() == 1 {
            return; // the link's `promote` looks at a sole publisher in each round, and would wake it
        }
        let idle = self.awake.extract_if(.., |entry| entry.stream.is_idle());
        self.asleep.extend(idle.map(|entry| (entry.number, entry)));
    }

    /// Returns the publisher's index, unless it has left the link.
    fn wake(&mut self, number: Number) -> Option<usize> {
        let index = match self.awake.binary_search_by_key(&number, |entry| entry.number) {
            Ok(index) => return Some(index),
            Err(index) => index,
        };
        self.awake.insert(index, self.asleep.remove(&number)?);
        Some(index)
    }
}

impl Index<usize> for Streams {
    type Output = PublisherStream;

    fn index(&self, index: usize) -> &PublisherStream {
        &self.awake[index].stream
    }
}

impl IndexMut<usize> for Streams {
    fn index_mut(&mut self, index: usize) -> &mut PublisherStream {
        &mut self.awake[index].stream
    }
}
