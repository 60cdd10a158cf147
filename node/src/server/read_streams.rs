//! The streams of one connection that read, and the order in which they send.
//!
//! A connection can have thousands, so only streams with something to do are visited:
//!
//! ```text
//! asleep --woken--> due --> active --needs records, a job or credit--> asleep
//!                            |  ^
//!   others wait, or there is v  | oldest first
//!   no shared credit        waiting
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use netchan_proto::wire::{Open, StreamId};
use netchan_proto::{Filter, Instant};

use super::log_sender::Wait;
use super::read_stream::ReadStream;
use super::shared::{Shared, Step};
use crate::core::budget::StreamPermit;
use crate::wake::{DriverWaker, Mailbox, StreamWaker};

/// Rounds through the active streams in one call of `serve`. The output buffer is full after a few.
const ROUNDS: usize = 64;
/// Streams in a round. Only these hold memory for reading, or wait for it.
const MAX_ACTIVE: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Asleep { until: Option<Instant> },
    Due,
    Active,
    Waiting,
}

#[derive(Debug)]
struct Entry {
    stream: Box<ReadStream>,
    /// Names the one queue that has the stream's id.
    place: Place,
    permit: Option<StreamPermit>,
}

/// The streams of one connection that read.
#[derive(Debug)]
pub(super) struct ReadStreams {
    streams: BTreeMap<StreamId, Entry>,
    woken: Arc<Mailbox<StreamId>>,
    deadlines: BTreeSet<(Instant, StreamId)>,
    due: VecDeque<StreamId>,
    active: VecDeque<StreamId>,
    waiting: VecDeque<StreamId>,
    /// Streams with a permit.
    permits: usize,
    /// The different filters, and how many streams share each.
    filters: Vec<(Filter, usize)>,
}

impl ReadStreams {
    pub(super) fn new(driver: &Arc<DriverWaker>) -> ReadStreams {
        ReadStreams {
            streams: BTreeMap::new(),
            woken: Arc::new(Mailbox::new(driver)),
            deadlines: BTreeSet::new(),
            due: VecDeque::new(),
            active: VecDeque::new(),
            waiting: VecDeque::new(),
            permits: 0,
            filters: Vec::new(),
        }
    }

    /// Streams that count towards the node's memory, since they have no permit.
    pub(super) fn counted(&self) -> usize {
        self.streams.len() - self.permits
    }

    pub(super) fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    /// The memory that the regular expressions of filters take, in bytes.
    pub(super) fn filter_bytes(&self) -> usize {
        self.filters.iter().map(|(filter, _)| filter.regex_bytes()).sum()
    }

    /// Whether a stream with this filter needs no memory for it.
    pub(super) fn shares(&self, filter: Option<&Filter>) -> bool {
        filter.is_none_or(|filter| self.filters.iter().any(|(known, _)| known == filter))
    }

    pub(super) fn open(
        &mut self,
        id: StreamId,
        mut open: Open,
        permit: Option<StreamPermit>,
        shared: &mut Shared,
    ) {
        if let Some(filter) = &mut open.filter {
            match self.filters.iter_mut().find(|(known, _)| known == filter) {
                Some((known, users)) => (*filter, *users) = (known.clone(), *users + 1),
                None => self.filters.push((filter.clone(), 1)),
            }
        }
        self.permits += usize::from(permit.is_some());
        let waker = StreamWaker::new(id, &self.woken);
        let stream = Box::new(ReadStream::new(id, open, waker, shared));
        self.streams.insert(id, Entry { stream, place: Place::Asleep { until: None }, permit });
    }

    /// Gives a stream a turn soon, and returns it.
    pub(super) fn wake(&mut self, id: StreamId) -> Option<&mut ReadStream> {
        let entry = self.streams.get_mut(&id)?;
        if let Place::Asleep { until } = entry.place {
            if let Some(until) = until {
                self.deadlines.remove(&(until, id));
            }
            entry.place = Place::Due;
            self.due.push_back(id);
        }
        Some(&mut entry.stream)
    }

    pub(super) fn wake_all(&mut self) {
        for id in self.streams.keys().copied().collect::<Vec<_>>() {
            self.wake(id);
        }
    }

    pub(super) fn remove(&mut self, id: StreamId) {
        self.wake(id); // drops its deadline
        let Some(Entry { stream, place, permit }) = self.streams.remove(&id) else { return };
        let queue = match place {
            Place::Asleep { .. } | Place::Due => &mut self.due,
            Place::Active => &mut self.active,
            Place::Waiting => &mut self.waiting,
        };
        if let Some(index) = queue.iter().rposition(|queued| *queued == id) {
            queue.remove(index);
        }
        self.permits -= usize::from(permit.is_some());
        self.filters.retain_mut(|(filter, users)| {
            *users -= usize::from(stream.filter() == Some(filter));
            *users > 0
        });
    }

    /// Whether all records that are in the logs now were sent.
    pub(super) fn is_drained(&self) -> bool {
        self.streams.values().all(|entry| entry.stream.is_drained())
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Gives the streams short turns, until none can do anything or the output buffer is full.
    pub(super) fn serve(&mut self, shared: &mut Shared) {
        self.take_woken(shared);
        shared.readers = self.streams.len();
        for _ in 0..ROUNDS {
            self.activate(shared);
            let mut has_moved = false;
            for _ in 0..self.active.len() {
                let Some(id) = self.active.pop_front() else { break };
                has_moved |= self.turn(id, shared);
            }
            if !has_moved {
                return;
            }
            // Another stream goes first in the next round.
            self.active.rotate_left(self.active.len().min(1));
        }
        shared.driver.wake();
    }

    /// Lets a stream send one batch outside its turn, if it alone has something to do.
    pub(super) fn send_newest(&mut self, shared: &mut Shared) -> Option<()> {
        let are_asleep = self.due.is_empty() && self.active.is_empty() && self.waiting.is_empty();
        let id = self.woken.peek_only().filter(|_| are_asleep)?;
        self.streams.get_mut(&id)?.stream.send_newest(shared)
    }

    fn take_woken(&mut self, shared: &Shared) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(at, _)| *at <= shared.now) {
            self.wake(id);
        }
        for _ in 0..=self.streams.len() {
            let Some(id) = self.woken.take() else { return };
            if let Some(stream) = self.wake(id) {
                stream.on_woken();
            }
        }
        shared.driver.wake();
    }

    /// Fills the round. A stream that is due may finish what it has begun, but does not overtake those that wait.
    fn activate(&mut self, shared: &Shared) {
        while self.active.len() < MAX_ACTIVE {
            let (id, may_begin) = match self.due.pop_front() {
                None if shared.connection.has_shared_credit() => (self.waiting.pop_front(), true),
                id => (id, self.waiting.is_empty()),
            };
            let Some((id, entry)) = id.and_then(|id| Some((id, self.streams.get_mut(&id)?))) else { return };
            entry.place = Place::Active;
            entry.stream.set_may_begin(may_begin);
            self.active.push_back(id);
        }
    }

    /// One turn of an active stream. Returns whether another round may achieve something.
    fn turn(&mut self, id: StreamId, shared: &mut Shared) -> bool {
        let Some(entry) = self.streams.get_mut(&id) else { return false };
        shared.has_queued_readers = !self.due.is_empty() || !self.waiting.is_empty();
        let step = entry.stream.turn(shared);
        let wait = if step == Step::Idle { entry.stream.wait(shared) } else { Wait::Round };
        match wait {
            _ if step == Step::Over => {
                self.remove(id);
                shared.jobs.forget(id);
            }
            Wait::Round => {
                self.active.push_back(id);
                return step == Step::Moved;
            }
            Wait::Others => {
                entry.place = Place::Waiting;
                self.waiting.push_back(id);
            }
            Wait::Wake(until) => {
                entry.place = Place::Asleep { until };
                self.deadlines.extend(until.map(|until| (until, id)));
            }
        }
        shared.read_memory.forget(id);
        true
    }
}
