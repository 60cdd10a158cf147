//! One stream of a worker, from WORK to END.
//!
//! Owns what the worker has said and was not told yet. Calls go to it at once. For all else a job stores its answers and reads its
//! next jobs, one job at a time, so that many answers share a sync; see [`super::work`].

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use netchan_proto::groups::message::JobMessage;
use netchan_proto::groups::{Answer, Assigned, MessageFlow, RestoredAt, UNSTORED, WorkerId, WorkerOptions};
use netchan_proto::limits::SMALL_WINDOW;
use netchan_proto::wire::{CursorKey, End, ErrorFrame, Opened, ReaderKind, StreamId, Work};
use netchan_proto::{ErrorCode, Instant, Keys, Offset, Record, Timestamp};
use netchan_store::{Log, LogError, Store, StoreError, Watermark};

use super::deletion;
use super::error_frame::error_frame;
use super::job_result::JobResult;
use super::shared::{Shared, Step};
use super::unconfirmed::{Fate, Unconfirmed};
use super::work::{StoredResult, WorkOrder, Worked};
use crate::core::groups::{GroupEnd, JobGroup, size_of};
use crate::core::node::NodeCore;
use crate::core::options::check_name_of_jobs;
use crate::core::stats::ListedStream;
use crate::wake::Ready;

/// Time after which the leases of jobs begin anew that took so long to be read.
const LATE: Duration = Duration::from_millis(10);
/// The longest that a confirmed answer waits for the caller's next job, with which it then shares a sync.
const SHARE_TIME: Duration = Duration::from_millis(5);
/// Bytes of results that wait for the disk, beyond which no more messages are taken in.
const MAX_RESULTS: usize = 1 << 20;
/// Messages that one turn handles.
const TURN_MESSAGES: usize = 4096;
/// Queued bytes at which a worker gets no more jobs.
const MAX_QUEUED: usize = 256 << 10;

/// Opens the group with `key`, if its channel exists. `may_take`: also if it is only a cursor that an operator has set. Blocks.
pub(super) fn open_group(
    node: &NodeCore,
    key: &CursorKey,
    at: RestoredAt,
    may_take: bool,
) -> Result<Option<Arc<JobGroup>>, ErrorFrame> {
    check_name_of_jobs(&key.channel)?;
    let Some(store) = node.store() else { return Ok(None) };
    let Some(log) = store.open_existing(&key.channel).map_err(error_frame)? else { return Ok(None) };
    if log.keys() == Keys::Latest {
        let why = "a channel with `--keys latest` cannot have workers, since a record that it moves would be a new job";
        return Err(error_frame(StoreError::Keys { why }));
    }
    node.groups().open(store, &log, key, at, node.clock(), may_take).map(Some).map_err(error_frame)
}

/// Why the streams of a group end, which then begin again.
pub(super) fn group_ended(why: GroupEnd) -> ErrorFrame {
    let (code, text) = match why {
        GroupEnd::Moved => {
            (ErrorCode::CURSOR_MOVED, "the group's cursor was moved, deleted or taken; begin again")
        }
        GroupEnd::Failed => (ErrorCode::POISONED, "the channel or its group has failed; begin again"),
    };
    ErrorFrame { retryable: true, ..ErrorFrame::new(code, text) }
}

/// What a worker or a caller is told of the channel. Its content is that of the jobs.
pub(super) fn opened(log: &Log, next: Offset, node: &NodeCore) -> Opened {
    Opened {
        log: log.id(),
        epoch: log.epoch(),
        durability: log.durability(),
        sealed: log.is_sealed(),
        first: log.first(),
        next: log.visible(),
        start: next,
        clock: node.clock(),
        content: log.content().cloned(),
        partitions: log.partitions(),
    }
}

/// A stream of a worker.
#[derive(Debug)]
pub(super) struct WorkStream {
    work: Work,
    flow: MessageFlow,
    store: Option<Store>,
    state: State,
    ready: Arc<Ready>,
    waker: Waker,
    listed: ListedStream,
    /// It has come without room, and has yet to say which jobs it has from an earlier connection.
    may_claim: bool,
}

#[derive(Debug)]
enum State {
    /// A job opens the group.
    Opening,
    /// The channel does not exist yet.
    Absent,
    Working(Box<Working>),
}

#[derive(Debug)]
struct Working {
    group: Arc<JobGroup>,
    worker: WorkerId,
    /// Results that are not stored yet.
    results: Vec<StoredResult>,
    result_bytes: usize,
    unconfirmed: Unconfirmed,
    /// It has got a stored call, or has brought a job from an earlier connection.
    may_have_calls: bool,
    /// Its answers wait until the log is visible up to this offset, and no longer than until this time.
    next_call: Option<(Offset, Instant)>,
    /// The number of its answers; of those that have taken effect durably; and of those that will have when the current job is done.
    answers: u64,
    settled: u64,
    settling: Option<u64>,
    /// When the current job was ordered. The leases of what it reads have not begun, although they are counted from then.
    ordered: Instant,
    lease: Duration,
    /// The round trip as the group knows it.
    round_trip: Duration,
    /// The time of its last turn.
    now: Instant,
    is_draining: bool,
    /// It gets no more jobs either. But its stream does not end, since it is to come back.
    is_dismissed: bool,
    /// The attempts of one of its jobs have changed without an answer.
    must_save: bool,
    /// So much is queued for it that it gets no more jobs.
    is_busy: bool,
    /// It gets no more jobs before the peer has read what it was told.
    waits_for_output: bool,
    /// A job has seen that everything in the sealed channel is done.
    is_finished: bool,
    /// The worker was told that the records before this offset are deleted.
    truncated_before: Offset,
    /// The group may still have those jobs.
    must_skip: bool,
    /// The last reason that the worker was told why a dead job is not stored.
    unburied: Option<ErrorFrame>,
    /// The end of the log that the stream waits for, if it does.
    awaited: Option<Offset>,
    waker: Waker,
}

/// The log keeps no waker of a stream that is gone.
impl Drop for Working {
    fn drop(&mut self) {
        self.group.leave(self.worker, true, self.now);
        deletion::forget(self.group.log(), &self.waker);
        if let Some(end) = self.awaited {
            self.group.log().forget(Watermark::Visible, end, &self.waker);
        }
    }
}

/// The store keeps no waker of a stream that is gone.
impl Drop for WorkStream {
    fn drop(&mut self) {
        if let (State::Absent, Some(store)) = (&self.state, &self.store) {
            store.forget(&self.work.name, &self.waker);
        }
    }
}

impl WorkStream {
    pub(super) fn new(id: StreamId, work: Work, shared: &mut Shared) -> WorkStream {
        shared.connection.measure_round_trip();
        let ready = Ready::new(&shared.driver);
        let stream = WorkStream {
            flow: MessageFlow::new(id, SMALL_WINDOW, 0),
            store: shared.node.store().cloned(),
            state: State::Opening,
            waker: Waker::from(Arc::clone(&ready)),
            ready,
            may_claim: work.room == 0,
            listed: shared.list_stream(ReaderKind::Reads, &work.name).of_worker(),
            work,
        };
        stream.open(shared);
        stream
    }

    pub(super) fn id(&self) -> StreamId {
        self.flow.id()
    }

    pub(super) fn held(&self) -> usize {
        self.flow.held()
    }

    /// Those of them that are to be sent.
    pub(super) fn queued(&self) -> usize {
        self.flow.queued()
    }

    /// Whether all its answers are settled.
    pub(super) fn is_drained(&self) -> bool {
        match &self.state {
            State::Opening => false,
            State::Absent => true,
            State::Working(working) => working.settled == working.answers && self.flow.queued() == 0,
        }
    }

    pub(super) fn holds_jobs(&self) -> bool {
        let State::Working(working) = &self.state else { return !self.is_drained() };
        self.may_claim
            || working.settling.is_some()
            || working.group.holds_any(working.worker)
            || !self.is_drained()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        match &self.state {
            State::Working(working) => {
                let deadline = working.group.deadline(working.worker);
                let bury_from = working.group.bury_from().filter(|_| working.settling.is_none());
                let lease_end = deadline.filter(|at| working.begun_until(*at) == *at);
                let next_call = working.next_call.map(|(_, until)| until);
                [lease_end, bury_from, next_call, working.unconfirmed.deadline()].into_iter().flatten().min()
            }
            _ => None,
        }
    }

    pub(super) fn on_data(&mut self, data: Bytes) {
        self.flow.received(data);
        self.may_claim = false;
        self.ready.set();
    }

    /// The worker gives up its jobs.
    pub(super) fn on_close(&self, now: Instant) {
        if let State::Working(working) = &self.state {
            working.group.leave(working.worker, false, now);
        }
    }

    /// The stream is dropped now. Its worker may come back.
    pub(super) fn on_lost(&mut self, now: Instant) {
        if let State::Working(working) = &mut self.state {
            working.now = now;
        }
    }

    pub(super) fn wake(&self) {
        self.ready.set();
    }

    fn open(&self, shared: &mut Shared) {
        let node = shared.node.clone();
        let at = node.job_clock().restored_at(shared.now);
        let key = CursorKey { channel: self.work.name.clone(), cursor: self.work.group.clone() };
        shared.jobs.push(self.id(), move || JobResult::Group(open_group(&node, &key, at, true)));
    }

    /// The job is done that opens the group.
    pub(super) fn on_group(
        &mut self,
        group: Result<Option<Arc<JobGroup>>, ErrorFrame>,
        shared: &mut Shared,
    ) -> Result<Step, ErrorFrame> {
        let Some(group) = group? else {
            if !self.work.wait {
                let text = format!("there is no channel {}", self.work.name);
                return Err(ErrorFrame::new(ErrorCode::NO_CHANNEL, text));
            }
            shared.connection.waiting(self.id());
            self.state = State::Absent;
            self.ready.set();
            return Ok(Step::Moved);
        };
        let Work { room, max_attempts, lease, assign, .. } = self.work;
        let ordered = shared.now;
        let options = WorkerOptions { name: self.work.worker.clone(), room, lease, max_attempts };
        let Some(worker) = group.join(options, assign, self.waker.clone()) else {
            let text = format!(
                "the workers of group {} distribute the jobs of {} in another way: all must agree (any, in turn, or by key)",
                self.work.group, self.work.name
            );
            return Err(ErrorFrame::new(ErrorCode::EXISTS, text));
        };
        let log = group.log();
        shared.connection.opened(self.id(), &opened(log, group.next(), &shared.node));
        self.listed.progress().start_in(&group);
        self.state = State::Working(Box::new(Working {
            group,
            worker,
            results: Vec::new(),
            result_bytes: 0,
            unconfirmed: Unconfirmed::default(),
            may_have_calls: false,
            next_call: None,
            answers: 0,
            settled: 0,
            settling: None,
            ordered,
            lease,
            round_trip: Duration::ZERO,
            now: shared.now,
            is_draining: false,
            is_dismissed: false,
            must_save: false,
            is_busy: false,
            waits_for_output: false,
            is_finished: false,
            truncated_before: Offset::ZERO,
            must_skip: false,
            unburied: None,
            awaited: None,
            waker: self.waker.clone(),
        }));
        self.ready.set();
        Ok(Step::Moved)
    }

    /// The job is done that stores its answers and reads its next jobs.
    pub(super) fn on_worked(
        &mut self,
        worked: Result<Worked, ErrorFrame>,
        now: Instant,
    ) -> Result<Step, ErrorFrame> {
        let State::Working(working) = &mut self.state else { return Ok(Step::Idle) };
        // An operator's act makes the job fail with another error, or else the worker must not get what the job has read.
        working.check_operator()?;
        let Worked { messages, then, is_finished, has_calls, unburied } = worked?;
        let settled = working.settling.take().unwrap_or(working.settled);
        if now > then.plus(LATE) {
            working.group.begin_leases(working.worker, then, now);
        }
        self.flow.push_encoded(messages);
        if let Some(why) = unburied {
            working.warn_of_unburied(why, &mut self.flow);
        }
        working.is_finished = is_finished;
        working.may_have_calls |= has_calls;
        if settled > working.settled {
            working.settled = settled;
            self.flow.push(&JobMessage::Settled(settled));
        }
        self.ready.set();
        Ok(Step::Moved)
    }

    /// Does what it can.
    pub(super) fn turn(&mut self, shared: &mut Shared) -> Result<Step, ErrorFrame> {
        let is_due = self.deadline().is_some_and(|deadline| deadline <= shared.now);
        let is_full = shared.connection.is_output_full();
        let has_room = matches!(&self.state, State::Working(working) if working.waits_for_output && !is_full);
        if !self.ready.take() && !is_due && !has_room && self.flow.queued() == 0 {
            return Ok(Step::Idle);
        }
        let id = self.id();
        let working = match &mut self.state {
            State::Opening => return Ok(Step::Idle),
            State::Absent => return Ok(self.check_channel(shared)),
            State::Working(working) => working,
        };
        working.check_operator()?;
        if let Some(why) = working.group.ended() {
            return Err(group_ended(why));
        }
        if !working.group.has_worker(working.worker) {
            return Err(ErrorFrame::new(ErrorCode::SUPERSEDED, "the worker has a newer connection"));
        }
        working.now = shared.now;
        if working.round_trip != shared.connection.round_trip() {
            working.round_trip = shared.connection.round_trip();
            working.group.set_round_trip(working.worker, working.round_trip);
        }
        working.group.handle_timeout(working.worker, working.begun_until(shared.now));
        working.take_in(&mut self.flow, &self.ready, shared.now)?;
        working.take_receipts(&mut self.flow, shared);
        if shared.is_dismissed && !std::mem::replace(&mut working.is_dismissed, true) {
            working.group.drain(working.worker);
        }
        let mut calls = Vec::new();
        let room = MAX_QUEUED.saturating_sub(self.flow.queued());
        working.group.take_calls(working.worker, shared.now, room, &mut calls);
        self.flow.push_encoded(calls);
        working.tell_of_truncation(&mut self.flow);
        working.order_work(&self.flow, shared)?;
        if self.flow.send(&mut shared.connection) {
            self.ready.set(); // there may be room for more jobs
        }
        shared.grant_messages(&mut self.flow);
        if let Some(end) = working.end(&self.flow) {
            shared.connection.end(id, end);
            return Ok(Step::Over);
        }
        Ok(Step::Moved)
    }

    /// Opens the group if the channel exists by now.
    fn check_channel(&mut self, shared: &mut Shared) -> Step {
        let Some(store) = &self.store else { return Step::Idle };
        let mut context = Context::from_waker(&self.waker);
        if store.poll_created(&self.work.name, &mut context) == Poll::Pending {
            return Step::Idle;
        }
        self.state = State::Opening;
        self.open(shared);
        Step::Moved
    }
}

impl Working {
    /// Fails if the channel was deleted or the group's cursor moved. Only that error keeps the worker from the jobs that it has fetched.
    fn check_operator(&self) -> Result<(), ErrorFrame> {
        if let Some(deleted) = deletion::watch(self.group.log(), &mut Context::from_waker(&self.waker)) {
            return Err(deleted);
        }
        match self.group.ended() {
            Some(GroupEnd::Moved) => Err(group_ended(GroupEnd::Moved)),
            Some(GroupEnd::Failed) | None => Ok(()),
        }
    }

    fn tell_of_truncation(&mut self, flow: &mut MessageFlow) {
        // Deleted jobs that are being read now have to reach the worker before this message.
        if self.settling.is_some() {
            return;
        }
        let start = self.group.truncated_before();
        if start > self.truncated_before {
            self.truncated_before = start;
            self.must_skip = true;
            flow.push(&JobMessage::Truncated(start));
        }
    }

    /// The node tries again each second, so each reason is told only once.
    fn warn_of_unburied(&mut self, why: ErrorFrame, flow: &mut MessageFlow) {
        if self.unburied.as_ref() == Some(&why) {
            return;
        }
        let text = format!("a dead job stays in the queue, since it cannot be stored: {}", why.text);
        tracing::error!(channel = %self.group.log().name(), "{text}");
        flow.push(&JobMessage::Warning(why.code, text));
        self.unburied = Some(why);
    }

    /// This time, or the last one up to which only leases can be over that have begun.
    fn begun_until(&self, now: Instant) -> Instant {
        let begin = Instant(self.ordered.plus(self.lease).0.saturating_sub(1));
        if self.settling.is_some() { now.min(begin) } else { now }
    }

    /// Handles the worker's messages. Answers that follow each other are passed to the group together.
    fn take_in(&mut self, flow: &mut MessageFlow, ready: &Ready, now: Instant) -> Result<(), ErrorFrame> {
        let mut answers = Vec::new();
        let has_calls = self.group.is_called(0..UNSTORED);
        for _ in 0..TURN_MESSAGES {
            let message = match self.next_message(flow) {
                // Its caller needs an answer that can be stored.
                Ok(Some(JobMessage::Done(job)))
                    if has_calls && job < UNSTORED && self.group.is_called(job..job + 1) =>
                {
                    Ok(Some(JobMessage::Result(Record::new(Offset(job), Timestamp(0), Bytes::new()))))
                }
                message => message,
            };
            let (number, attempt, answer) = match message {
                Ok(Some(JobMessage::Done(number))) => (number, 0, Answer::Done),
                Ok(Some(JobMessage::Failed(number, attempt, why))) => (number, attempt, Answer::Failed(why)),
                Ok(Some(JobMessage::Later(number, attempt, delay))) => {
                    (number, attempt, Answer::Later(delay))
                }
                Ok(Some(JobMessage::Postponed(number, attempt, delay))) => {
                    (number, attempt, Answer::Postponed(delay))
                }
                Ok(Some(JobMessage::Returned(number, attempt))) => (number, attempt, Answer::Returned),
                other => {
                    self.answer(answers.drain(..), flow, now);
                    let Some(message) = other? else { return Ok(()) };
                    self.on_message(message, flow, now)?;
                    continue;
                }
            };
            answers.push((Assigned { number, attempt }, answer));
        }
        self.answer(answers.into_iter(), flow, now);
        ready.set();
        Ok(())
    }

    fn next_message(&self, flow: &mut MessageFlow) -> Result<Option<JobMessage>, ErrorFrame> {
        if self.result_bytes > MAX_RESULTS {
            return Ok(None); // the end of the current job gives it another turn
        }
        flow.next_message().map_err(|error| ErrorFrame::new(ErrorCode::MALFORMED, error.to_string()))
    }

    /// Handles a result, or a message that is no answer.
    fn on_message(
        &mut self,
        message: JobMessage,
        flow: &mut MessageFlow,
        now: Instant,
    ) -> Result<(), ErrorFrame> {
        match message {
            JobMessage::Back { caller, lost } => self.group.introduce(self.worker, caller, lost, now),
            JobMessage::Waiting(number) => self.must_save |= self.group.renew(self.worker, number, true, now),
            JobMessage::Working(number, 0) => {
                self.must_save |= self.group.renew(self.worker, number, false, now)
            }
            JobMessage::Working(number, attempt) => {
                self.may_have_calls = true;
                if !self.group.working(self.worker, number, attempt, now) {
                    flow.push(&JobMessage::Late(number, 0));
                }
            }
            JobMessage::Result(result) => {
                let job = Assigned { number: result.offset.0, attempt: 0 };
                let Some((attempt, receipt)) = self.group.deliver(self.worker, &result, now) else {
                    self.answer(std::iter::once((job, Answer::Done)), flow, now);
                    return Ok(());
                };
                self.answers += 1;
                let result = StoredResult { answer: self.answers, attempt, result };
                match receipt {
                    Some(receipt) => self.unconfirmed.push(result, receipt, now),
                    None => self.store(result),
                }
            }
            JobMessage::Rejected(number, attempt, why) => {
                self.group.reject(self.worker, number, attempt);
                self.answer(std::iter::once((Assigned { number, attempt }, Answer::Failed(why))), flow, now);
            }
            JobMessage::Keep(time) => {
                self.group.set_keep(self.worker, time);
                self.answers += 1;
            }
            JobMessage::Room(room) => self.group.set_room(self.worker, room),
            JobMessage::Drain => {
                self.group.drain(self.worker);
                self.is_draining = true;
            }
            _ => return Err(ErrorFrame::new(ErrorCode::PROTOCOL, "a worker does not send this message")),
        }
        Ok(())
    }

    fn store(&mut self, result: StoredResult) {
        self.result_bytes += size_of(&result.result);
        self.results.push(result);
    }

    /// Finishes the jobs whose callers have confirmed their results, and has those results stored for which no confirmation comes.
    fn take_receipts(&mut self, flow: &mut MessageFlow, shared: &Shared) {
        let may_wait = !shared.node.is_stopping();
        for fate in self.unconfirmed.take(shared.now, may_wait, &self.waker) {
            match fate {
                Fate::Confirmed(StoredResult { answer, attempt, result }) => {
                    let number = result.offset.0;
                    if !self.group.stored(self.worker, attempt, result, shared.now) {
                        flow.push(&JobMessage::Late(number, answer));
                    }
                    self.next_call
                        .get_or_insert_with(|| (self.group.log().queued(), shared.now.plus(SHARE_TIME)));
                }
                Fate::ToStore(result) => self.store(result),
            }
        }
    }

    /// Passes answers to the group. Tells the worker of those that are late, or settled without the disk.
    fn answer(
        &mut self,
        answers: impl ExactSizeIterator<Item = (Assigned, Answer)>,
        flow: &mut MessageFlow,
        now: Instant,
    ) {
        if answers.len() == 0 {
            return; // the group would count it as a sign of life
        }
        self.group.answer(self.worker, answers, now, |number, is_in_time| {
            let has_stored = self.settling.is_some() || self.settled < self.answers;
            self.answers += 1;
            if !is_in_time {
                flow.push(&JobMessage::Late(number, self.answers));
            }
            if number >= UNSTORED && !has_stored {
                self.settled = self.answers;
                flow.push(&JobMessage::Settled(self.settled));
            }
        });
    }

    /// Has a job store its answers and read its next jobs, unless one does.
    fn order_work(&mut self, flow: &MessageFlow, shared: &mut Shared) -> Result<(), ErrorFrame> {
        let is_busy = flow.queued() >= MAX_QUEUED;
        if is_busy != self.is_busy {
            self.is_busy = is_busy;
            self.group.set_busy(self.worker, is_busy);
        }
        let next_call = self.next_call.take();
        if self.settling.is_some() {
            return Ok(());
        }
        let is_stopping = shared.node.is_stopping();
        let must_save = std::mem::take(&mut self.must_save) | (is_stopping && self.group.stop());
        self.waits_for_output = shared.connection.is_output_full();
        let is_leaving = self.is_draining || self.is_dismissed || is_stopping;
        let wants_more = !is_leaving && !is_busy && !self.waits_for_output;
        let has_room = wants_more && self.group.has_room(self.worker);
        let has_jobs = has_room && self.has_more_jobs()?;
        let truncated = (wants_more && std::mem::take(&mut self.must_skip)).then_some(self.truncated_before);
        let has_jobs = has_jobs || truncated.is_some();
        let is_finished = self.group.is_done() && !self.is_finished;
        let has_dead = self.group.has_dead(shared.now);
        let answers = self.unconfirmed.first_answer().map_or(self.answers, |first| first - 1);
        if !has_jobs && !has_dead && !is_finished && !must_save {
            let is_coming =
                |(end, until): &(Offset, Instant)| self.group.log().visible() < *end && shared.now < *until;
            self.next_call = next_call.filter(|call| has_room && is_coming(call));
            if self.settled == answers || self.next_call.is_some() {
                return Ok(());
            }
        }
        self.settling = Some(answers);
        self.ordered = shared.now;
        self.result_bytes = 0;
        let order = WorkOrder {
            worker: self.worker,
            results: std::mem::take(&mut self.results),
            may_have_calls: self.may_have_calls,
            wants_more,
            truncated,
            now: shared.now,
        };
        let (node, group) = (shared.node.clone(), Arc::clone(&self.group));
        let carry_out = move || JobResult::Worked(order.carry_out(&node, &group));
        if wants_more {
            shared.jobs.push(flow.id(), carry_out);
        } else {
            shared.jobs.push_quiet(flow.id(), carry_out);
        }
        Ok(())
    }

    /// Whether there may be jobs for the worker. If not, the stream is woken when there are.
    fn has_more_jobs(&mut self) -> Result<bool, ErrorFrame> {
        // Read only once: what comes after it wakes the stream.
        let visible = self.group.log().visible();
        if self.group.has_jobs(self.worker, visible) {
            return Ok(true);
        }
        let end = visible.plus(1);
        let mut context = Context::from_waker(&self.waker);
        match self.group.log().poll_reached(Watermark::Visible, end, &mut context) {
            Poll::Pending => self.awaited = Some(end),
            Poll::Ready(Ok(())) => return Ok(true),
            Poll::Ready(Err(LogError::Sealed { .. })) => {}
            Poll::Ready(Err(error)) => return Err(error_frame(error)),
        }
        Ok(false)
    }

    /// The end of the stream, if it has come.
    fn end(&self, flow: &MessageFlow) -> Option<End> {
        if self.settled < self.answers || self.settling.is_some() || flow.queued() > 0 {
            return None;
        }
        if self.is_draining && !self.group.holds_any(self.worker) {
            return Some(End::Closed);
        }
        let final_offset = self.group.log().sealed_at().filter(|_| self.is_finished)?;
        Some(End::Sealed { final_offset })
    }
}
