//! Atomic appends in a publisher's queue. One without options is a batch like any other. One with a condition or a note is
//! *undecided* until the node has answered, and all later records wait for that.

use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Poll, Waker};

use netchan_proto::Offset;
use netchan_proto::batch::AtomicBatch;
use netchan_proto::client::ClientError;
use netchan_proto::wire::{AckLevel, Note, Serves};

use super::{Reports, SendQueue, State, wake, wake_one};
use crate::client::failure::client_error;
use crate::client::publisher::{Reached, Ticket};
use crate::error::{Error, ErrorKind};
use crate::reply::Reply;
use crate::wake::lock;

/// The answer to an undecided append. One without records gets the channel's next offset.
type Decision = Arc<Reply<Result<Option<Offset>, Error>>>;

/// The append that the node has yet to answer.
#[derive(Debug)]
pub(super) struct Undecided {
    decision: Decision,
    note: Option<Note>,
}

impl Undecided {
    /// The publisher has ended.
    pub(super) fn fail(&self, why: &Error) {
        self.decision.send(Err(match why.kind() {
            ErrorKind::Sealed | ErrorKind::Unsupported => why.clone(),
            _ => why.clone().about("the append may or may not be in the channel"),
        }));
    }
}

/// An append on its way into the queue.
struct Entering<'a> {
    queue: &'a SendQueue,
    batch: AtomicBatch,
    if_next: Option<Offset>,
    note: Option<Note>,
    /// Its entries among the tasks that wait for the first connection, and for room.
    opening: Option<Ticket>,
    room: Option<Ticket>,
}

/// An append in the queue.
struct Entered {
    numbers: Range<u64>,
    decision: Option<Decision>,
}

impl Entering<'_> {
    /// Waits for room, and for the first connection: the refusal of an older node then leaves the publisher unharmed.
    fn poll(&mut self, waker: &Waker) -> Poll<Result<Entered, Error>> {
        let mut state = lock(&self.queue.state);
        state.check_loss(&self.queue.name)?;
        if let Some(error) = &state.refusal {
            return Poll::Ready(Err(error.clone()));
        }
        if state.producer.is_none() {
            state.waiting_state.wait(0, &mut self.opening, waker);
            return Poll::Pending;
        }
        if !state.serves_appends {
            return Poll::Ready(Err(client_error(&ClientError::NoAppends, &self.queue.name)));
        }
        if !state.serves_key_conditions && !self.batch.keys_unchanged().is_empty() {
            return Poll::Ready(Err(client_error(&ClientError::NoKeyConditions, &self.queue.name)));
        }
        if self.batch.is_empty() && self.note.is_none() {
            return Poll::Ready(Ok(Entered { numbers: 0..0, decision: None }));
        }
        if state.rules.is_some() {
            self.batch.records().try_for_each(|record| state.check_rules(&record, &self.queue.name))?;
        }
        let Some(sequences) = state.outbox.append(&mut self.batch, self.if_next, self.note.as_ref()) else {
            state.waiting_room.wait(0, &mut self.room, waker);
            return Poll::Pending;
        };
        let numbers = state.refusals.number(sequences.start)..state.refusals.number(sequences.end);
        let decision = state.outbox.undecided().map(|_| Decision::default());
        state.decisions += u64::from(decision.is_some());
        state.undecided = decision.clone().map(|decision| Undecided { decision, note: self.note.take() });
        let driver = state.driver_to_wake();
        drop(state);
        wake_one(driver);
        Poll::Ready(Ok(Entered { numbers, decision }))
    }
}

impl Drop for Entering<'_> {
    fn drop(&mut self) {
        self.opening.inspect(|ticket| self.queue.leave_state(*ticket));
        self.room.inspect(|ticket| self.queue.leave_room(*ticket));
    }
}

impl SendQueue {
    /// Returns true if a note could be read by a later run.
    pub(crate) fn can_resume(&self) -> bool {
        self.can_resume
    }

    /// Appends the records, and waits until they are durable. Returns the offset of the first, if the node has told it.
    pub(crate) async fn append(
        self: &Arc<Self>,
        batch: AtomicBatch,
        if_next: Option<Offset>,
        note: Option<Note>,
    ) -> Result<Option<Offset>, Error> {
        let mut entering = Entering { queue: self, batch, if_next, note, opening: None, room: None };
        let Entered { numbers, decision } = poll_fn(|cx| entering.poll(cx.waker())).await?;
        drop(entering);
        let last = numbers.clone().next_back();
        match decision {
            Some(decision) => {
                let next = poll_fn(|cx| decision.poll(cx.waker())).await;
                let_others_run().await;
                // A loss that came to light while it waited is one of earlier records.
                lock(&self.state).check_loss(&self.name)?;
                Ok(next?.or_else(|| self.offset_of(numbers.start)))
            }
            None if last.is_none() => Ok(None),
            None => {
                Reached::new(Arc::clone(self), last, AckLevel::Durable).reporting(Reports::Own).await?;
                Ok(self.offset_of(numbers.start))
            }
        }
    }

    /// The number of appends with a condition or a note so far.
    pub(crate) fn decisions(&self) -> u64 {
        lock(&self.state).decisions
    }

    pub(crate) fn serves_appends(&self) -> bool {
        lock(&self.state).serves_appends
    }

    /// Notes which appends the node accepts.
    pub(crate) fn set_serves(&self, serves: &Serves) {
        let mut state = lock(&self.state);
        (state.serves_appends, state.serves_key_conditions) = (serves.appends, serves.key_conditions);
    }

    /// The undecided append has stored no records: it had none, or its condition has failed.
    pub(crate) fn on_append_reply(&self, next: Result<Offset, Error>) {
        let mut state = lock(&self.state);
        let mut woken = Vec::new();
        state.outbox.on_append_reply();
        state.waiting_durable.take_all(&mut woken);
        let decision = state.decide(next.is_ok(), &mut woken);
        drop(state);
        wake(woken);
        decision.inspect(|decision| decision.send(next.map(Some)));
    }
}

impl State {
    /// The undecided append was answered. Returns where the answer goes.
    pub(super) fn decide(&mut self, is_stored: bool, woken: &mut Vec<Waker>) -> Option<Decision> {
        let Undecided { decision, note } = self.undecided.take()?;
        if let (Some(producer), Some(note), true) = (&mut self.producer, note, is_stored) {
            producer.note = note;
        }
        self.waiting_room.take_all(woken);
        self.waiting_state.take_all(woken);
        Some(decision)
    }
}

/// Yields once. Otherwise a task that appends in a loop could keep out those that have waited for its answer.
async fn let_others_run() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
