//! What the two halves of a publisher share: records that are not acknowledged, and the tasks that wait for them.
//!
//! Owns the outbox with the batches that are being filled, how far records are acknowledged, and all waiting tasks. It has
//! one lock, which is never held while a waker is called. It knows no connection.

mod appends;
mod budget;
mod refusals;

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Poll, Waker, ready};

use netchan_proto::client::parts::{Outbox, Queued};
use netchan_proto::rules::{Rules, Sends};
use netchan_proto::wire::{AckLevel, Note, PublishAck};
use netchan_proto::{ChannelName, LogId, LogInfo, Offset, ProducerId, RecordRef};

use self::appends::Undecided;
use self::budget::Loan;
pub(crate) use self::budget::MemoryBudget;
use self::refusals::Refusals;
pub(crate) use self::refusals::Reports;
use super::untold::Untold;
use super::waiters::{Ticket, Waiters};
use crate::error::{Error, ErrorKind};
use crate::event::{Events, Source};
use crate::reply::Reply;
use crate::sync::Mutex;
use crate::wake::lock;

/// Ranges of acknowledged records whose offsets are remembered.
const MAX_ACKED_RANGES: usize = 1024;

/// What the node reports about a producer when publishing begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producer {
    /// The producer's identity.
    pub id: ProducerId,
    /// The sequence of its next record: the number of its records in the log, over all its runs.
    pub next_sequence: u64,
    /// The last note that it stored.
    pub note: Note,
}

/// What the two halves of a publisher share.
pub(crate) struct SendQueue {
    pub(super) name: ChannelName,
    pub(super) producer: ProducerId,
    pub(super) events: Events,
    /// Bytes that may be unacknowledged, unless the node's window is larger.
    limit: usize,
    /// The program has chosen the producer ID, so a later run can ask for its note.
    can_resume: bool,
    state: Mutex<State>,
}

/// A request about the channel, and where its reply goes.
#[derive(Debug)]
pub(super) struct ChannelRequest {
    pub(super) kind: RequestKind,
    pub(super) reply: Arc<ChannelReply>,
}

pub(super) type ChannelReply = Reply<Result<ReplyValue, Error>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestKind {
    Seal,
    Info,
}

#[derive(Clone, Debug)]
pub(super) enum ReplyValue {
    Sealed(Offset),
    Info(Box<LogInfo>),
}

/// Records that follow each other both in sequence and in the log.
#[derive(Clone, Copy, Debug)]
struct AckedRange {
    first: u64,
    count: u64,
    offset: Offset,
}

/// Sequences of unacknowledged records: `durable <= written <= next`, and `unsent <= next`.
#[derive(Debug, Default)]
struct State {
    outbox: Outbox,
    /// Set if it shares its memory with other queues.
    loan: Option<Loan>,
    /// It has had a loan, which is returned when it ends.
    is_of_push: bool,
    /// Its channel is on this machine.
    is_here: bool,
    /// The first sequence that is not written, and the first that is not durable.
    written: u64,
    durable: u64,
    /// The first sequence that was never sent. Set when the publisher ends.
    unsent: u64,
    acked: VecDeque<AckedRange>,
    /// From the first record that the node has lost to the last. Some between them may be in the log.
    lost: Option<Range<u64>>,
    /// The number of records that were lost since the program last got an error for such a loss.
    lost_untold: u64,
    /// The last refusal for lack of space, and `written` at that time.
    shortage: Option<(Arc<str>, u64)>,
    /// From the first PUBLISH_OPENED.
    producer: Option<Producer>,
    first_end: Option<Offset>,
    /// From the last PUBLISH_OPENED.
    log: Option<LogId>,
    /// From the last PUBLISH_OPENED too.
    announced: Rules,
    sends: Sends,
    /// Those of the announced rules that hold for this sender, if there are any.
    rules: Option<Rules>,
    refusals: Refusals,
    /// The node of the last connection supports atomic appends.
    serves_appends: bool,
    serves_key_conditions: bool,
    /// Set while the outbox has an undecided append.
    undecided: Option<Undecided>,
    /// The number of such appends so far.
    decisions: u64,
    requests: Vec<ChannelRequest>,
    /// Why no records are accepted now.
    refusal: Option<Error>,
    /// No more records will come: the publisher ends when all are acknowledged.
    is_closing: bool,
    /// It stays open until all records are durable, in every mode.
    closes_durably: bool,
    /// Why the publisher has ended. Records that are not acknowledged by then never will be.
    ended: Option<Error>,
    /// Gets the unacknowledged records when the queue is dropped. Removed once the program was given the error.
    untold: Option<Arc<Untold>>,
    waiting_written: Waiters,
    waiting_durable: Waiters,
    /// Senders that wait until there is room.
    waiting_room: Waiters,
    /// Tasks that wait for the beginning or the end.
    waiting_state: Waiters,
    driver: Option<Waker>,
    /// The driver has taken everything, and is to be woken by the next record.
    is_idle: bool,
}

/// Why a record was not accepted.
#[derive(Debug)]
pub(crate) enum Refused {
    /// There is no room now, or the next sequence is not known yet.
    Full,
    /// Waiting would not help.
    Never(Error),
}

/// Senders and acknowledgements show it: no records, however many wait.
impl fmt::Debug for SendQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SendQueue")
            .field("channel", &self.name)
            .field("producer", &self.producer)
            .field("unacknowledged", &self.unacknowledged())
            .finish_non_exhaustive()
    }
}

impl SendQueue {
    pub(super) fn new(name: ChannelName, producer: ProducerId, next: Option<u64>, limit: usize) -> SendQueue {
        let state = State { outbox: Outbox::new(next, limit), ..State::default() };
        let events = Events::new(name.clone(), Source::Publisher);
        SendQueue { name, producer, events, limit, can_resume: next.is_none(), state: Mutex::new(state) }
    }

    // ---- for senders ----

    /// The channel.
    pub(crate) fn name(&self) -> &ChannelName {
        &self.name
    }

    /// Adds a record, and returns its [number](refusals). If there is no room, the task in `waiting` is woken when there is.
    #[inline]
    pub(crate) fn push(
        &self,
        record: &RecordRef<'_>,
        waiting: Option<(&mut Option<Ticket>, &Waker)>,
    ) -> Result<u64, Refused> {
        record.check().map_err(|error| Refused::Never(error.into()))?;
        let mut state = lock(&self.state);
        if let Some(error) = &state.refusal {
            let error = error.clone();
            state.tell_end();
            return Err(Refused::Never(error));
        }
        state.check_rules(record, &self.name).map_err(Refused::Never)?;
        let Some(sequence) = state.outbox.push(record).or_else(|| state.push_on_loan(record)) else {
            if let Some((ticket, waker)) = waiting {
                state.waiting_room.wait(0, ticket, waker);
            }
            return Err(Refused::Full);
        };
        let number = state.refusals.number(sequence);
        let driver = if state.is_idle { state.driver_to_wake() } else { None };
        drop(state);
        wake_one(driver);
        Ok(number)
    }

    /// Takes its memory from `budget`, instead of having a limit of its own.
    pub(crate) fn share(&self, budget: MemoryBudget) {
        let state = &mut *lock(&self.state);
        state.is_of_push = true;
        state.loan = Some(Loan::new(budget, &mut state.outbox));
    }

    /// Returns true if it belongs to a push, whose source keeps the records that fail here.
    pub(crate) fn is_of_push(&self) -> bool {
        lock(&self.state).is_of_push
    }

    /// Notes that its channel is on this machine.
    pub(crate) fn set_here(&self) {
        lock(&self.state).is_here = true;
    }

    /// The number of records that this machine has yet to write, unless they are those of a push. `waker` is woken when some are
    /// written.
    pub(crate) fn unwritten_here(&self, waker: &Waker) -> u64 {
        let mut state = lock(&self.state);
        if !state.is_here || state.is_of_push || state.ended.is_some() {
            return 0;
        }
        let written = state.written;
        let unwritten = state.outbox.next_sequence().map_or(0, |next| next.saturating_sub(written));
        if unwritten > 0 {
            state.waiting_written.wait(written, &mut None, waker);
        }
        unwritten
    }

    /// The log that was opened last.
    pub(crate) fn log(&self) -> Option<LogId> {
        lock(&self.state).log
    }

    /// The end of the channel when publishing began, if the node has told it.
    pub(crate) fn first_end(&self) -> Option<Offset> {
        lock(&self.state).first_end
    }

    /// Whether no records are accepted now.
    pub(crate) fn is_refusing(&self) -> bool {
        lock(&self.state).refusal.is_some()
    }

    pub(crate) fn leave_room(&self, ticket: Ticket) {
        lock(&self.state).waiting_room.leave(ticket);
    }

    /// Adds a note between the last record and the next one.
    pub(super) fn note(&self, next_sequence: u64, note: Note) -> Result<(), Error> {
        let mut state = lock(&self.state);
        if let Some(error) = &state.refusal {
            return Err(error.clone());
        }
        if state.outbox.next_sequence() != Some(next_sequence) {
            let next = state
                .outbox
                .next_sequence()
                .map_or_else(|| "not known yet".to_owned(), |next| next.to_string());
            let text = format!(
                "the note is for sequence {next_sequence}, but the next sequence is {next}; nothing was stored",
            );
            return Err(Error::new(ErrorKind::Config, text).of(&self.name));
        }
        if !state.outbox.note(note) {
            let text = "an append with a condition or a note waits for its answer; the note was not stored";
            return Err(Error::new(ErrorKind::Full, text).of(&self.name));
        }
        let driver = state.driver_to_wake();
        drop(state);
        wake_one(driver);
        Ok(())
    }

    /// Ready when this record and all before it are acknowledged at `level`, or one of them never will be.
    pub(super) fn poll_reached(
        &self,
        number: u64,
        level: AckLevel,
        reports: Reports,
        ticket: &mut Option<Ticket>,
        waker: &Waker,
    ) -> Poll<Result<(), Error>> {
        let mut state = lock(&self.state);
        if matches!(reports, Reports::Own | Reports::OwnAndEarlier) {
            state.refusals.check_own(number, &self.name)?;
        }
        if let Some(sequence) = state.refusals.sequence(number.saturating_add(1)).checked_sub(1) {
            ready!(self.poll_sequence(&mut state, sequence, level, ticket, waker))?;
        }
        if matches!(reports, Reports::Earlier | Reports::OwnAndEarlier) {
            state.refusals.check_up_to(number, &self.name)?;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_sequence(
        &self,
        state: &mut State,
        sequence: u64,
        level: AckLevel,
        ticket: &mut Option<Ticket>,
        waker: &Waker,
    ) -> Poll<Result<(), Error>> {
        if level == AckLevel::Durable && state.lost.as_ref().is_some_and(|lost| lost.start <= sequence) {
            state.check_loss(&self.name)?;
        }
        let reached = if level == AckLevel::Durable { state.durable } else { state.written };
        // A flush may wait for sequences that a conflict has freed.
        if sequence < reached || Some(reached) == state.outbox.next_sequence() {
            return Poll::Ready(Ok(()));
        }
        if let Some(error) = state.tell_end() {
            let fate = match sequence {
                _ if sequence < state.written => {
                    format!("record {sequence} was written, but is not known to be durable")
                }
                _ if sequence < state.unsent => format!("record {sequence} may or may not be in the channel"),
                _ if sequence == state.unsent => format!("record {sequence} was not sent"),
                _ => format!("records {} to {sequence} were not sent", state.unsent),
            };
            return Poll::Ready(Err(error.about(fate)));
        }
        state.waiting_for(level).wait(sequence, ticket, waker);
        Poll::Pending
    }

    pub(super) fn leave_reached(&self, level: AckLevel, ticket: Ticket) {
        lock(&self.state).waiting_for(level).leave(ticket);
    }

    /// The offset of an acknowledged record, if it is still remembered.
    pub(crate) fn offset_of(&self, number: u64) -> Option<Offset> {
        let state = lock(&self.state);
        if state.refusals.get(number).is_some() {
            return None;
        }
        let sequence = state.refusals.sequence(number);
        let index = state.acked.partition_point(|range| range.first <= sequence).checked_sub(1)?;
        let range = state.acked.get(index)?;
        let position = sequence - range.first;
        (position < range.count).then(|| range.offset.plus(position))
    }

    /// The number of records that the node has not acknowledged.
    pub(crate) fn unacknowledged(&self) -> u64 {
        let state = lock(&self.state);
        state.outbox.next_sequence().map_or(0, |next| next.saturating_sub(state.written))
    }

    /// Adds the records that fail to `counter` in the end, and warns of them, unless the program has got their error.
    pub(crate) fn count_untold_in(&self, counter: Option<Arc<Untold>>) {
        lock(&self.state).untold = counter;
    }

    /// Warns once of the records that the node does not have, unless the program has got their error.
    pub(crate) fn warn_of_untold(&self) {
        let records = self.unacknowledged() + self.lost_untold();
        if records == 0 {
            return;
        }
        let mut state = lock(&self.state);
        let Some(untold) = state.untold.take() else { return };
        let why = state.ended.clone().unwrap_or_else(|| {
            let text =
                "the node was dropped, and sends them only while the program runs; call Node::shutdown first";
            Error::new(ErrorKind::Closed, text).of(&self.name)
        });
        drop(state);
        untold.add(records, why);
    }

    /// Returns true if the publisher has ended, and the program has got the error.
    pub(crate) fn is_end_told(&self) -> bool {
        let state = lock(&self.state);
        state.ended.is_some() && state.untold.is_none()
    }

    /// The number of records that the node has lost or refused, unless the program has got an error for them.
    pub(crate) fn lost_untold(&self) -> u64 {
        let state = lock(&self.state);
        state.lost_untold + state.refusals.untold()
    }

    /// The number of records that are not known to be durable.
    pub(crate) fn undurable(&self) -> u64 {
        let state = lock(&self.state);
        state.outbox.next_sequence().map_or(0, |next| next.saturating_sub(state.durable))
    }

    /// The number of the last record, if there was one in this run.
    pub(super) fn last_number(&self) -> Option<u64> {
        let state = lock(&self.state);
        let first = state.producer.as_ref().map_or(0, |producer| producer.next_sequence);
        let next = state.refusals.number(state.outbox.next_sequence()?);
        (next > first).then(|| next - 1)
    }

    /// Ready when publishing has begun and the first `decisions` appends are decided, or the publisher has failed.
    pub(super) fn poll_producer(
        &self,
        decisions: u64,
        ticket: &mut Option<Ticket>,
        waker: &Waker,
    ) -> Poll<Result<Producer, Error>> {
        let mut state = lock(&self.state);
        let undecided = state.outbox.undecided().map(|sequences| sequences.start);
        let is_in_doubt = undecided.is_some() && state.decisions == decisions;
        if let Some(producer) = state.producer.as_ref().filter(|_| !is_in_doubt) {
            let next_sequence = undecided.or(state.outbox.next_sequence()).unwrap_or(producer.next_sequence);
            return Poll::Ready(Ok(Producer { next_sequence, ..producer.clone() }));
        }
        if let Some(error) = state.ended.as_ref().or(state.refusal.as_ref().filter(|_| !is_in_doubt)) {
            return Poll::Ready(Err(error.clone()));
        }
        state.waiting_state.wait(0, ticket, waker);
        Poll::Pending
    }

    /// Ready when the publisher has ended. `Ok` if everything was acknowledged, and the node has lost none of it.
    pub(super) fn poll_ended(&self, ticket: &mut Option<Ticket>, waker: &Waker) -> Poll<Result<(), Error>> {
        let mut state = lock(&self.state);
        let ended = state.tell_end();
        // Programs take these two for an orderly end.
        if ended.as_ref().is_some_and(|error| matches!(error.kind(), ErrorKind::Closed | ErrorKind::Sealed)) {
            state.check_loss(&self.name)?;
            if state.outbox.bytes() == 0 {
                state.refusals.check_up_to(u64::MAX, &self.name)?;
            }
        }
        match &ended {
            Some(error) if error.kind() != ErrorKind::Closed => Poll::Ready(Err(error.clone())),
            Some(error) => Poll::Ready(if state.outbox.bytes() == 0 { Ok(()) } else { Err(error.clone()) }),
            None => {
                state.waiting_state.wait(0, ticket, waker);
                Poll::Pending
            }
        }
    }

    /// Returns an error if the publisher has ended, or the node has lost some of its records.
    pub(crate) fn failure(&self) -> Option<Error> {
        lock(&self.state).failure(&self.name)
    }

    /// Ready when there is such a [`failure`](Self::failure).
    pub(super) fn poll_failure(&self, ticket: &mut Option<Ticket>, waker: &Waker) -> Poll<Error> {
        let mut state = lock(&self.state);
        if let Some(error) = state.failure(&self.name) {
            return Poll::Ready(error);
        }
        state.waiting_state.wait(0, ticket, waker);
        Poll::Pending
    }

    pub(super) fn leave_state(&self, ticket: Ticket) {
        lock(&self.state).waiting_state.leave(ticket);
    }

    /// Queues a request. No more records are accepted once the channel is to be sealed.
    pub(super) fn request(&self, kind: RequestKind) -> Arc<ChannelReply> {
        let reply = Arc::new(ChannelReply::default());
        let mut state = lock(&self.state);
        if let Some(error) = state.ended.clone() {
            drop(state);
            reply.send(Err(error));
            return reply;
        }
        if kind == RequestKind::Seal && state.refusal.is_none() {
            let text = "the channel is being sealed; the record was not sent";
            state.refusal = Some(Error::new(ErrorKind::Sealed, text).of(&self.name));
        }
        state.requests.push(ChannelRequest { kind, reply: Arc::clone(&reply) });
        let driver = state.driver_to_wake();
        drop(state);
        wake_one(driver);
        reply
    }

    /// Accepts no more records. The publisher ends when all are acknowledged.
    pub(crate) fn begin_close(&self) {
        let mut state = lock(&self.state);
        state.is_closing = true;
        state.refusal.get_or_insert_with(|| closed(&self.name));
        let mut woken = Vec::from_iter(state.driver_to_wake());
        state.waiting_room.take_all(&mut woken);
        drop(state);
        wake(woken);
    }

    /// Like [`begin_close`](Self::begin_close), but the publisher ends only when all records are durable.
    pub(crate) fn close_durably(&self) {
        lock(&self.state).closes_durably = true;
        self.begin_close();
    }

    // ---- for the driver ----

    /// Sets the waker of the driver.
    pub(super) fn set_driver(&self, waker: &Waker) {
        let mut state = lock(&self.state);
        match &mut state.driver {
            Some(driver) => driver.clone_from(waker),
            None => state.driver = Some(waker.clone()),
        }
    }

    /// Takes the oldest item. If there is none, the next record wakes the driver.
    pub(super) fn take(&self) -> Option<Queued> {
        let mut state = lock(&self.state);
        let item = state.outbox.take();
        state.is_idle = item.is_none();
        item
    }

    /// Returns true if it has records or notes, or a task waits for the node. Otherwise the next record wakes the driver.
    pub(super) fn needs_node(&self) -> bool {
        let mut state = lock(&self.state);
        let awaits_beginning = state.producer.is_none() && !state.waiting_state.is_empty();
        let is_awaited =
            awaits_beginning || !state.waiting_room.is_empty() || !state.waiting_durable.is_empty();
        // A push has promised to end when its destination is away.
        let needs_node = is_awaited || state.is_closing || state.is_of_push || !state.outbox.is_empty();
        state.is_idle |= !needs_node;
        needs_node
    }

    pub(super) fn is_empty(&self) -> bool {
        lock(&self.state).outbox.is_empty()
    }

    pub(super) fn set_log(&self, log: LogId) {
        lock(&self.state).log = Some(log);
    }

    pub(super) fn set_first_end(&self, end: Option<Offset>) {
        lock(&self.state).first_end = end;
    }

    pub(super) fn take_requests(&self) -> Vec<ChannelRequest> {
        std::mem::take(&mut lock(&self.state).requests)
    }

    /// Whether the stream can be closed: no more records will come, and no task waits for records to become durable that the node
    /// would acknowledge only on an open stream.
    pub(super) fn is_ready_to_close(&self) -> bool {
        let state = lock(&self.state);
        let awaits_sync = state.closes_durably || !state.waiting_durable.is_empty();
        state.is_closing && (!awaits_sync || Some(state.durable) == state.outbox.next_sequence())
    }

    pub(super) fn is_closing(&self) -> bool {
        lock(&self.state).is_closing
    }

    pub(super) fn set_shortage(&self, why: &str) {
        let mut state = lock(&self.state);
        state.shortage = Some((why.into(), state.written));
    }

    /// The node's reason, if it has refused records for lack of space and has written none since.
    pub(crate) fn shortage(&self) -> Option<Arc<str>> {
        let state = lock(&self.state);
        state.shortage.clone().filter(|(_, written)| *written == state.written).map(|(why, _)| why)
    }

    pub(super) fn next_sequence(&self) -> Option<u64> {
        lock(&self.state).outbox.next_sequence()
    }

    /// The first sequence that is not known to be durable.
    pub(crate) fn durable(&self) -> u64 {
        lock(&self.state).durable
    }

    /// The node has reported what it has of this producer.
    pub(super) fn begin(&self, producer: Producer) {
        let mut state = lock(&self.state);
        let mut woken = Vec::new();
        if state.outbox.next_sequence().is_none() {
            let next = producer.next_sequence;
            state.outbox.begin(next);
            (state.written, state.durable) = (next, next);
            state.waiting_room.take_all(&mut woken);
        }
        state.producer.get_or_insert(producer);
        state.waiting_state.take_all(&mut woken);
        drop(state);
        wake(woken);
    }

    /// Records before `end` were sent, at least in part.
    pub(super) fn mark_sent(&self, end: u64) {
        lock(&self.state).unsent = end;
    }

    /// Handles an acknowledgement, and remembers the offsets in it.
    pub(super) fn acknowledge(&self, ack: &PublishAck) {
        let end = ack.first_sequence.saturating_add(ack.count);
        let durable = if ack.level == AckLevel::Durable { end } else { 0 };
        let first = ack.first_sequence;
        let range = ack.first_offset.map(|offset| AckedRange { first, count: ack.count, offset });
        self.advance(end, durable, range);
    }

    /// Records before `end` are durable, at offsets that are not known. The log has none of the later ones.
    pub(super) fn acknowledge_until(&self, end: u64) {
        lock(&self.state).acked.retain_mut(|range| {
            range.count = range.count.min(end.saturating_sub(range.first));
            range.count > 0
        });
        self.advance(end, end, None);
    }

    fn advance(&self, written: u64, durable: u64, range: Option<AckedRange>) {
        let mut state = lock(&self.state);
        let mut woken = Vec::new();
        if written > state.written {
            state.written = written;
            state.waiting_written.take_below(written, &mut woken);
        }
        if durable > state.durable {
            state.durable = durable;
            let is_all = Some(durable) == state.outbox.next_sequence();
            state.waiting_durable.take_below(if is_all { u64::MAX } else { durable }, &mut woken);
        }
        if let Some(range) = range {
            state.remember(range);
        }
        let is_decided = state.outbox.on_durable(durable);
        let decision = if is_decided { state.decide(true, &mut woken) } else { None };
        drop(state);
        wake(woken);
        decision.inspect(|decision| decision.send(Ok(None)));
    }

    /// Batches of `bytes` are acknowledged. The queue may now hold a whole `window`, if that is more than its limit.
    pub(super) fn release(&self, bytes: usize, window: usize) {
        let mut state = lock(&self.state);
        let State { outbox, loan, .. } = &mut *state;
        outbox.release(bytes);
        let limit = self.limit.max(window);
        match loan {
            Some(loan) => loan.shrink(outbox),
            None => outbox.set_limit(limit),
        }
        let mut woken = Vec::new();
        // Sooner, senders would be woken for one record each. Later, the free room would be missing from a long round trip.
        if state.outbox.bytes() <= limit - self.limit / 16 {
            state.waiting_room.take_all(&mut woken);
        }
        drop(state);
        wake(woken);
    }

    /// The node had written these records, and has lost them.
    pub(super) fn mark_lost(&self, lost: Range<u64>) {
        let mut state = lock(&self.state);
        let known = state.lost.take().unwrap_or(lost.start..lost.start);
        // Until the sender stores a further record, each connection finds the same loss.
        state.lost_untold += lost.end.saturating_sub(known.end.max(lost.start));
        state.lost = Some(known.start.min(lost.start)..known.end.max(lost.end));
        let mut woken = Vec::new();
        state.waiting_durable.take_all(&mut woken);
        state.waiting_state.take_all(&mut woken);
        drop(state);
        wake(woken);
    }

    /// Sets why records are refused; `None` accepts them again. Ignored once the publisher is closing.
    pub(super) fn set_refusal(&self, why: Option<Error>) {
        let mut state = lock(&self.state);
        if state.is_closing || state.ended.is_some() {
            return;
        }
        state.refusal = why;
        let mut woken = Vec::new();
        state.waiting_state.take_all(&mut woken);
        state.waiting_room.take_all(&mut woken);
        drop(state);
        wake(woken);
    }

    /// The publisher ends: wakes all waiting tasks.
    pub(super) fn end(&self, why: Error) {
        let mut state = lock(&self.state);
        if state.ended.is_some() {
            return;
        }
        state.refusal = Some(why.clone());
        state.ended = Some(why.clone());
        state.outbox.clear();
        state.loan = None;
        let (requests, undecided) = (std::mem::take(&mut state.requests), state.undecided.take());
        if undecided.is_some() || !requests.is_empty() {
            state.tell_end();
        }
        let mut woken = Vec::new();
        state.waiting_written.take_all(&mut woken);
        state.waiting_durable.take_all(&mut woken);
        state.waiting_state.take_all(&mut woken);
        state.waiting_room.take_all(&mut woken);
        drop(state);
        wake(woken);
        for request in requests {
            request.reply.send(Err(why.clone()));
        }
        undecided.inspect(|undecided| undecided.fail(&why));
        self.events.finish();
    }
}

impl Drop for SendQueue {
    fn drop(&mut self) {
        self.warn_of_untold();
    }
}

impl State {
    fn apply_rules(&mut self) {
        let rules = self.announced.for_sender(self.sends);
        self.rules = (!rules.is_empty()).then_some(rules);
    }

    #[inline]
    fn check_rules(&self, record: &RecordRef<'_>, name: &ChannelName) -> Result<(), Error> {
        let Some(rules) = &self.rules else { return Ok(()) };
        rules.check(record).map_err(|rule| Error::from(rule).of(name))
    }

    #[cold]
    fn push_on_loan(&mut self, record: &RecordRef<'_>) -> Option<u64> {
        while self.loan.as_mut()?.grow(&mut self.outbox) {
            if let Some(sequence) = self.outbox.push(record) {
                return Some(sequence);
            }
        }
        None
    }

    /// Why the publisher has ended, for the program.
    fn tell_end(&mut self) -> Option<Error> {
        self.ended.clone().inspect(|_| self.untold = None)
    }

    /// Fails if the node has lost a record. The caller gives that error to the program.
    fn check_loss(&mut self, name: &ChannelName) -> Result<(), Error> {
        let Some(lost) = &self.lost else { return Ok(()) };
        let text = format!("the node had written record {}, but lost it before it was durable", lost.start);
        self.lost_untold = 0;
        Err(Error::new(ErrorKind::Poisoned, text).of(name))
    }

    fn failure(&mut self, name: &ChannelName) -> Option<Error> {
        if self.lost.is_none() {
            return self.tell_end();
        }
        self.lost_untold = 0;
        // Only a channel whose durability is not `sync` loses them.
        Some(Error::new(ErrorKind::Poisoned, "the node has lost records in a power failure").of(name))
    }

    fn waiting_for(&mut self, level: AckLevel) -> &mut Waiters {
        if level == AckLevel::Durable { &mut self.waiting_durable } else { &mut self.waiting_written }
    }

    fn remember(&mut self, range: AckedRange) {
        if let Some(last) = self.acked.back_mut() {
            let end = last.first + last.count;
            if range.first < end {
                return; // known since the records were written
            }
            if range.first == end && range.offset == last.offset.plus(last.count) {
                last.count += range.count;
                return;
            }
        }
        if self.acked.len() == MAX_ACKED_RANGES {
            self.acked.pop_front();
        }
        self.acked.push_back(range);
    }

    fn driver_to_wake(&mut self) -> Option<Waker> {
        self.is_idle = false;
        self.driver.clone()
    }
}

pub(super) fn closed(name: &ChannelName) -> Error {
    Error::new(ErrorKind::Closed, "this sender is closed").of(name)
}

fn wake_one(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}

fn wake(wakers: Vec<Waker>) {
    wakers.into_iter().for_each(Waker::wake);
}
