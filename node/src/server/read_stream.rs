//! One stream that reads a log of this node, from OPEN to END.
//!
//! Owns the state of the stream: finding the start, waiting for its channel to exist, sending. [`super::log_sender`] sends
//! the records, and [`super::confirmations`] asks the receiver to confirm them.
//!
//! The records pass through memory, where their checksums are verified. `sendfile` after that check is a quarter slower, since each
//! frame needs its own calls.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use netchan_proto::batch::compression::Readable;
use netchan_proto::limits::MAX_SEEKS;
use netchan_proto::wire::{
    End, ErrorFrame, Gap, GapReason, Open, Opened, ReaderKind, Seek, Seeked, StreamId, Truncated,
};
use netchan_proto::{ChannelName, ErrorCode, Filter, Offset, Roles, Start, Timestamp};
use netchan_store::{ChannelUse, Log, LogError, Pass, Store};

use super::confirmations::Confirmations;
use super::error_frame::error_frame;
use super::filtering::{FilterState, LoadError, Loaded};
use super::job_result::{JobResult, Resolved};
use super::log_sender::{LogSender, Wait};
use super::read_memory::ReadPermit;
use super::run::BytePosition;
use super::shared::{Shared, Step};
use crate::core::stats::ListedStream;
use crate::wake::StreamWaker;

/// Finds out where reading begins in a log. Blocks.
pub(super) fn resolve(log: Log, start: &Start, clock: Timestamp) -> Result<Resolved, ErrorFrame> {
    let resolved = match log.resolve(start) {
        // A log that has failed does not grow. Once it is opened again, it may have the offset.
        Err(LogError::BeyondEnd { .. }) if log.poisoned().is_some() => {
            return Err(error_frame(LogError::Poisoned { why: log.poisoned().unwrap_or_default() }));
        }
        Err(error @ LogError::BeyondEnd { end, .. }) => {
            return Err(ErrorFrame { at: Some(end), ..error_frame(error) });
        }
        resolved => resolved.map_err(error_frame)?,
    };
    // OPENED names the start that was asked for. A truncation and a gap after it are reported one by one.
    // The epoch after a truncation is that of the last record that the log and the receiver have in common.
    let (asked, epoch) = match start {
        Start::Resume(position) => {
            let common = resolved.rolled_back.map(|cut| log.epoch_before(cut.end));
            (position.offset, common.unwrap_or(position.epoch))
        }
        _ => {
            let asked = resolved.gap_from.unwrap_or(resolved.start);
            (asked, log.epoch_before(asked))
        }
    };
    let opened = Opened {
        log: log.id(),
        epoch,
        durability: log.durability(),
        sealed: log.is_sealed(),
        first: log.first(),
        next: log.visible(),
        start: asked,
        clock,
        content: log.content().cloned(),
        partitions: log.partitions(),
    };
    let truncated =
        resolved.rolled_back.map(|cut| Truncated { epoch: cut.epoch, log_epoch: log.epoch(), end: cut.end });
    let from = truncated.map_or(asked, |cut| cut.end);
    let gap = (from < resolved.start).then_some(Gap {
        from,
        to: resolved.start,
        why: GapReason::Retention,
        epoch: log.epoch_before(resolved.start),
    });
    Ok(Resolved { log, opened, truncated, gap, next: resolved.start, in_use: None })
}

#[derive(Debug)]
enum State {
    /// A job finds out where reading begins.
    Resolving,
    /// The channel does not exist yet.
    Absent,
    Sending(Box<LogSender>),
}

/// A stream that reads.
#[derive(Debug)]
pub(super) struct ReadStream {
    id: StreamId,
    name: ChannelName,
    start: Start,
    /// Whether to wait for the channel if it does not exist.
    wait: bool,
    filter: Option<Filter>,
    has_sent_waiting: bool,
    store: Option<Store>,
    /// Known once the start is found.
    log: Option<Log>,
    in_use: Option<ChannelUse>,
    /// SEEK frames without a reply. A job handles the first.
    seeks: VecDeque<Seek>,
    /// The pass from before a seek, until the next one begins. A cleaning that has waited for it would otherwise take the new start.
    earlier_pass: Option<Pass>,
    state: State,
    /// It was woken since it last looked for its channel or for records.
    is_woken: bool,
    stream_waker: Arc<StreamWaker<StreamId>>,
    waker: Waker,
    listed: ListedStream,
    /// Known once the start is found.
    confirmations: Option<Confirmations>,
}

impl ReadStream {
    pub(super) fn new(
        id: StreamId,
        open: Open,
        stream_waker: Arc<StreamWaker<StreamId>>,
        shared: &mut Shared,
    ) -> ReadStream {
        let listed = shared.list_stream(ReaderKind::Reads, &open.name);
        listed.progress().credit.set(open.credit);
        let stream = ReadStream {
            id,
            name: open.name,
            start: open.start,
            wait: open.wait,
            filter: open.filter,
            has_sent_waiting: false,
            store: shared.node.store().cloned(),
            log: None,
            in_use: None,
            seeks: VecDeque::new(),
            earlier_pass: None,
            state: State::Resolving,
            waker: Waker::from(Arc::clone(&stream_waker)),
            stream_waker,
            is_woken: true,
            listed,
            confirmations: None,
        };
        stream.open_log(shared);
        stream
    }

    /// Its waker was woken.
    pub(super) fn on_woken(&mut self) {
        self.stream_waker.on_taken();
        self.is_woken = true;
    }

    /// Has a job open the log, and find the start.
    fn open_log(&self, shared: &mut Shared) {
        let (node, name, start) = (shared.node.clone(), self.name.clone(), self.start);
        shared.jobs.push(self.id, move || {
            let Some(store) = node.store() else { return JobResult::Resolved(Ok(None)) };
            JobResult::Resolved(match store.open_existing(&name) {
                Ok(Some(log)) => resolve(log, &start, node.clock())
                    .map(|resolved| Some(Resolved { in_use: store.begin_use(&name), ..resolved })),
                Ok(None) => Ok(None),
                Err(error) => Err(error_frame(error)),
            })
        });
    }

    /// Handles SEEK.
    pub(super) fn on_seek(&mut self, seek: Seek, shared: &mut Shared) -> Step {
        if self.seeks.len() == MAX_SEEKS {
            let error = ErrorFrame::new(ErrorCode::CALM, "too many SEEKs at once");
            return self.fail(error, shared);
        }
        self.seeks.push_back(seek);
        if self.seeks.len() == 1 {
            shared.read_memory.forget(self.id);
            if let State::Sending(sender) = &mut self.state {
                self.earlier_pass = sender.take_pass();
            }
            self.state = State::Resolving;
            self.resolve_seek(shared);
        }
        Step::Moved
    }

    /// Has a job find the start of the first SEEK.
    fn resolve_seek(&self, shared: &mut Shared) {
        if let (Some(seek), Some(log)) = (self.seeks.front(), &self.log) {
            let (log, start, node) = (log.clone(), seek.start, shared.node.clone());
            shared
                .jobs
                .push(self.id, move || JobResult::Resolved(resolve(log, &start, node.clock()).map(Some)));
        }
    }

    /// The job is done that finds the start.
    pub(super) fn on_resolved(
        &mut self,
        resolved: Result<Option<Resolved>, ErrorFrame>,
        shared: &mut Shared,
    ) -> Step {
        if !matches!(self.state, State::Resolving) {
            return Step::Idle;
        }
        let resolved = match resolved {
            Ok(Some(resolved)) => resolved,
            Ok(None) if self.wait => return self.wait_for_channel(shared),
            Ok(None) => {
                let text = format!("there is no channel {}", self.name);
                return self.fail(ErrorFrame::new(ErrorCode::NO_CHANNEL, text), shared);
            }
            Err(error) => return self.fail(error, shared),
        };
        if let (Some(filter), Some(content)) = (&self.filter, &resolved.opened.content)
            && filter.reads_payload()
            && content.is_transformed()
        {
            let text = format!("the payloads are {content}: a filter cannot use payload or json on them");
            return self.fail(ErrorFrame::new(ErrorCode::FILTER, text), shared);
        }
        let Resolved { log, opened, truncated, gap, next, in_use } = resolved;
        self.in_use = self.in_use.take().or(in_use);
        let visible_end = opened.next;
        match self.seeks.pop_front() {
            Some(seek) => shared.connection.seeked(self.id, &Seeked { seek_id: seek.seek_id, opened }),
            None => shared.connection.opened(self.id, &opened),
        }
        self.log = Some(log.clone());
        if !self.seeks.is_empty() {
            self.resolve_seek(shared);
            return Step::Moved;
        }
        if let Some(truncated) = &truncated {
            shared.stats.truncations_told.add(1);
            shared.connection.truncated(self.id, truncated);
        }
        if let Some(gap) = &gap {
            shared.send_gap(self.id, gap);
        }
        self.register(&log, next, shared);
        let progress = Arc::clone(self.listed.progress());
        progress.start(&log, next);
        let readable = shared.connection.peer().map_or(Readable::ALL, |peer| peer.roles.readable());
        let filter = self.filter.clone().and_then(|filter| Filter::for_receiver(Some(filter), readable));
        let filter = filter.map(|filter| FilterState::new(filter, log.id(), next, visible_end));
        let sender = LogSender::new(self.id, log, next, self.waker.clone(), progress, filter, readable);
        self.state = State::Sending(Box::new(sender));
        self.earlier_pass = None;
        Step::Moved
    }

    /// Registers the receiver with the log's registry, or its new start after a seek.
    fn register(&mut self, log: &Log, next: Offset, shared: &Shared) {
        match &mut self.confirmations {
            Some(confirmations) => confirmations.seek(next),
            None => {
                let can_confirm = shared.connection.peer().is_some_and(|peer| peer.roles.has(Roles::TELLS));
                let receivers = shared.node.receivers(log.id());
                let registration = receivers.register(next, can_confirm, self.waker.clone());
                self.confirmations = Some(Confirmations::new(self.id, registration));
            }
        }
    }

    /// Handles RECEIVED.
    pub(super) fn on_received(&mut self, end: Offset, shared: &mut Shared) -> Step {
        let (State::Sending(_), Some(log)) = (&self.state, &self.log) else { return Step::Idle };
        if end > log.visible() {
            let text = format!("RECEIVED for offset {end}, beyond the channel's end");
            return self.fail(ErrorFrame::new(ErrorCode::PROTOCOL, text), shared);
        }
        if let Some(confirmations) = &mut self.confirmations {
            confirmations.on_received(end);
        }
        Step::Idle
    }

    fn wait_for_channel(&mut self, shared: &mut Shared) -> Step {
        if !std::mem::replace(&mut self.has_sent_waiting, true) {
            shared.connection.waiting(self.id);
        }
        if matches!(self.start, Start::Earliest | Start::Latest | Start::Last(_) | Start::Ago(_)) {
            // All records of a channel that is created later are new.
            self.start = Start::ZERO;
        }
        self.state = State::Absent;
        self.is_woken = true;
        Step::Moved
    }

    /// A job is done that reads the log.
    pub(super) fn on_loaded(
        &mut self,
        from: BytePosition,
        permit: Option<ReadPermit>,
        loaded: Result<Loaded, LoadError>,
        shared: &mut Shared,
    ) -> Step {
        let State::Sending(sender) = &mut self.state else { return Step::Idle };
        match sender.on_loaded(from, permit, loaded, shared) {
            Ok(()) => Step::Moved,
            Err(error) => self.fail(error, shared),
        }
    }

    /// Whether all records that are in the log now were sent.
    pub(super) fn is_drained(&self) -> bool {
        match &self.state {
            State::Resolving => false,
            State::Absent => true,
            State::Sending(sender) => sender.is_drained(),
        }
    }

    pub(super) fn filter(&self) -> Option<&Filter> {
        self.filter.as_ref()
    }

    /// Sets whether it may begin some batches although other streams wait.
    pub(super) fn set_may_begin(&mut self, may_begin: bool) {
        if let State::Sending(sender) = &mut self.state {
            sender.set_may_begin(may_begin);
        }
    }

    /// What it waits for, after a turn in which it did nothing.
    pub(super) fn wait(&mut self, shared: &Shared) -> Wait {
        match &mut self.state {
            State::Sending(sender) => sender.wait(shared),
            State::Resolving | State::Absent => Wait::Wake(None),
        }
    }

    /// The receiver has granted credit. The next turn uses it; here it is only noted for the list of readers.
    pub(super) fn on_credit(&self, shared: &Shared) -> Step {
        self.listed.progress().credit.set(shared.connection.credit(self.id));
        Step::Idle
    }

    /// Handles CLOSE.
    pub(super) fn on_close(&mut self, shared: &mut Shared) -> Step {
        shared.connection.end(self.id, End::Closed);
        Step::Over
    }

    /// Does what it can, up to the limits of a turn.
    pub(super) fn turn(&mut self, shared: &mut Shared) -> Step {
        let (sender, confirmations) = match (&mut self.state, &mut self.confirmations) {
            (State::Sending(sender), Some(confirmations)) => (sender, confirmations),
            (State::Absent, _) => return self.check_channel(shared),
            _ => return Step::Idle,
        };
        // A task can also wait for records that were sent already.
        confirmations.request(shared);
        self.is_woken |= confirmations.release_end(shared);
        match sender.turn(std::mem::take(&mut self.is_woken), confirmations, shared) {
            Ok(step) => {
                if step == Step::Moved {
                    self.on_credit(shared);
                }
                step
            }
            Err(error) => self.fail(error, shared),
        }
    }

    /// Sends the batch that it has waited for, if it is the log's only receiver: writing to many would hold up the next commit.
    pub(super) fn send_newest(&mut self, shared: &mut Shared) -> Option<()> {
        let State::Sending(sender) = &mut self.state else { return None };
        let (bytes, header) = sender.newest(shared)?;
        // After the read, so that a wait for this batch is seen. Its AWAIT has to come first.
        self.confirmations.as_ref().filter(|confirmations| confirmations.is_alone())?;
        sender.send_newest(bytes, &header, shared);
        self.on_credit(shared);
        Some(())
    }

    /// Opens the log if the channel exists by now.
    fn check_channel(&mut self, shared: &mut Shared) -> Step {
        let Some(store) = &self.store else { return Step::Idle };
        let mut context = Context::from_waker(&self.waker);
        if !std::mem::take(&mut self.is_woken)
            || store.poll_created(&self.name, &mut context) == Poll::Pending
        {
            return Step::Idle;
        }
        self.state = State::Resolving;
        self.open_log(shared);
        Step::Moved
    }

    fn fail(&mut self, error: ErrorFrame, shared: &mut Shared) -> Step {
        shared.refuse(self.id, error);
        Step::Over
    }
}

/// The store would otherwise keep the names and wakers of all streams that ever waited for a channel.
impl Drop for ReadStream {
    fn drop(&mut self) {
        if let (State::Absent, Some(store)) = (&self.state, &self.store) {
            store.forget(&self.name, &self.waker);
        }
    }
}
