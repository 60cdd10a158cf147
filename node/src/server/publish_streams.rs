//! The streams of one connection that publish.
//!
//! Most of them may be idle, so only those that are *due* get a turn. A stream becomes due by a frame, by the result of a job, by its
//! waker or by its deadline. Whoever changes a stream gets it from [`wake`](PublishStreams::wake), or ends it. So what was noted of it
//! after its last turn stays true until the next.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use netchan_proto::Instant;
use netchan_proto::wire::{PublishOpen, StreamId};

use super::publish_stream::PublishStream;
use super::shared::{Shared, Step};
use crate::wake::{DriverWaker, Mailbox, StreamWaker};

/// A stream's deadline and buffered bytes, cached between its turns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Summary {
    deadline: Option<Instant>,
    held: usize,
    /// It holds something that only waits for the disk.
    is_working: bool,
}

impl Summary {
    fn of(stream: &PublishStream) -> Summary {
        Summary { deadline: stream.deadline(), held: stream.held(), is_working: !stream.awaits_input() }
    }
}

/// The summaries of all streams together.
#[derive(Debug, Default)]
struct Totals {
    deadlines: BTreeSet<(Instant, StreamId)>,
    held: usize,
    working: usize,
}

impl Totals {
    fn add(&mut self, id: StreamId, summary: Summary) {
        self.deadlines.extend(summary.deadline.map(|at| (at, id)));
        self.held += summary.held;
        self.working += usize::from(summary.is_working);
    }

    fn subtract(&mut self, id: StreamId, summary: Summary) {
        if let Some(at) = summary.deadline {
            self.deadlines.remove(&(at, id));
        }
        self.held -= summary.held;
        self.working -= usize::from(summary.is_working);
    }
}

#[derive(Debug)]
struct Entry {
    stream: PublishStream,
    waker: Arc<StreamWaker<StreamId>>,
    summary: Summary,
    is_due: bool,
}

/// The streams of one connection that publish.
#[derive(Debug)]
pub(super) struct PublishStreams {
    streams: BTreeMap<StreamId, Box<Entry>>,
    woken: Arc<Mailbox<StreamId>>,
    /// It may also have the ids of streams that are gone.
    due: VecDeque<StreamId>,
    totals: Totals,
}

impl PublishStreams {
    pub(super) fn new(driver: &Arc<DriverWaker>) -> PublishStreams {
        PublishStreams {
            streams: BTreeMap::new(),
            woken: Arc::new(Mailbox::new(driver)),
            due: VecDeque::new(),
            totals: Totals::default(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.streams.len()
    }

    /// Bytes that came and are not in a log yet, and those of pending acknowledgements.
    pub(super) fn held(&self) -> usize {
        self.totals.held
    }

    /// Returns true if the streams buffer nothing but incomplete batches.
    pub(super) fn all_await_input(&self) -> bool {
        self.totals.working == 0
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.totals.deadlines.first().map(|(at, _)| *at)
    }

    /// Whether everything that came is in the logs and acknowledged.
    pub(super) fn is_drained(&self) -> bool {
        self.streams.values().all(|entry| entry.stream.is_drained())
    }

    pub(super) fn open(&mut self, id: StreamId, open: PublishOpen, shared: &mut Shared) {
        let waker = StreamWaker::new(id, &self.woken);
        let stream = PublishStream::new(id, open, self.len(), Arc::clone(&waker).into(), shared);
        let entry = Entry { stream, waker, summary: Summary::default(), is_due: false };
        self.streams.insert(id, Box::new(entry));
    }

    /// Gives a stream a turn in the next call of [`serve`](Self::serve), and returns it.
    pub(super) fn wake(&mut self, id: StreamId) -> Option<&mut PublishStream> {
        let entry = self.streams.get_mut(&id)?;
        if !std::mem::replace(&mut entry.is_due, true) {
            self.due.push_back(id);
        }
        Some(&mut entry.stream)
    }

    /// Gives all a turn, because something that they may wait for has changed, such as another stream's large batch.
    pub(super) fn wake_all(&mut self) {
        for (id, entry) in &mut self.streams {
            if !std::mem::replace(&mut entry.is_due, true) {
                self.due.push_back(*id);
            }
        }
    }

    pub(super) fn remove(&mut self, id: StreamId) {
        if let Some(entry) = self.streams.remove(&id) {
            self.totals.subtract(id, entry.summary);
        }
    }

    /// Gives one turn to each stream that is due.
    pub(super) fn serve(&mut self, shared: &mut Shared) {
        self.take_woken(shared);
        self.wake_overdue(shared.now);
        while let Some(id) = self.due.pop_front() {
            self.turn(id, shared);
        }
        debug_assert!(
            self.streams.values().all(|entry| entry.summary == Summary::of(&entry.stream)),
            "a stream has changed outside its turn"
        );
    }

    /// Ends the streams that only wait for room in their logs.
    pub(super) fn end_blocked(&mut self, shared: &mut Shared) {
        self.streams.retain(|id, entry| {
            let is_over = entry.stream.end_if_blocked(shared) == Step::Over;
            if is_over {
                self.totals.subtract(*id, entry.summary);
            }
            !is_over
        });
    }

    fn take_woken(&mut self, shared: &Shared) {
        // Other threads may post as fast as this one takes.
        for _ in 0..=self.streams.len() {
            let Some(id) = self.woken.take() else { return };
            if let Some(entry) = self.streams.get(&id) {
                entry.waker.on_taken();
                self.wake(id);
            }
        }
        shared.driver.wake();
    }

    fn wake_overdue(&mut self, now: Instant) {
        // The turn of each notes its deadline anew.
        while let Some(&(at, id)) = self.totals.deadlines.first()
            && at <= now
        {
            self.totals.deadlines.pop_first();
            self.wake(id);
        }
    }

    fn turn(&mut self, id: StreamId, shared: &mut Shared) {
        let Some(entry) = self.streams.get_mut(&id) else { return };
        entry.is_due = false;
        if entry.stream.turn(shared) == Step::Over {
            return self.remove(id);
        }
        self.totals.subtract(id, entry.summary);
        entry.summary = Summary::of(&entry.stream);
        self.totals.add(id, entry.summary);
    }
}
