//! A subscription to one channel, without a connection of its own.
//!
//! Owns the channel's stream on the current connection, the read position, the credit, the batch whose records are being
//! given out, and the cursor. Methods that may send frames borrow the connection from its owner: a receiver, which has
//! one subscription, or a pattern receiver, which has many. What ends a stream comes back as a [`StreamFailure`], and the
//! owner decides what that means for the connection.
//!
//! A record's path: `on_frame` takes DATA in, `advance` opens the next batch, `next_record` gives out its records.
//! [`netchan_proto::subscription`] checks order and credit underneath.

mod cursor;
mod cursor_state;
mod frames;
mod late_start;
mod pause;

use std::time::Duration;

use netchan_proto::batch::compression::CompressionError;
use netchan_proto::batch::{Batch, BatchError, RecordView, Records};
use netchan_proto::limits::MAX_DATA;
use netchan_proto::subscription::awaited::Awaited;
use netchan_proto::subscription::{Delivery, EndTime, Subscription, SubscriptionError};
use netchan_proto::wire::{GapReason, Seek, StreamId};
use netchan_proto::{
    ChannelName, Epoch, Instant, LogId, Offset, Partitions, Position, Record, Start, Timestamp,
};

use self::cursor_state::CursorState;
use super::options::{Next, ReceiverOptions, Wanted};
use crate::client::reconnect::Reconnect;
use crate::error::{Error, ErrorKind};
use crate::event::{Event, Events};

/// Why a subscription's stream is of no more use.
#[derive(Debug)]
pub(crate) enum StreamFailure {
    /// The stream ended, and another one may fare better.
    Retryable(Error),
    /// The peer broke the protocol: the connection is to be closed.
    Protocol(SubscriptionError),
    /// Neither another stream nor another connection would help: pass this to [`ChannelSubscription::fail`].
    Final(Error),
}

#[derive(Debug)]
enum Phase {
    Reading,
    /// To be reported after what was received before it.
    Failing(Error),
    Over,
}

/// Whether records that were read before were rolled back since. OPENED does not say that: TRUNCATED follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rollback {
    No,
    /// The channel ends where reading resumed, and what follows OPENED has not arrived.
    Possible,
    /// TRUNCATED has arrived, and is to be given out.
    Reported,
}

/// The subscription's stream on the current connection.
#[derive(Clone, Copy, Debug)]
struct Stream {
    id: StreamId,
    is_opened: bool,
}

/// The batch whose records are being given out.
#[derive(Debug)]
struct OpenBatch {
    records: Records,
    /// Why the rest of the records cannot be read.
    error: Option<BatchError>,
    /// The first record that was asked for.
    from: Offset,
    /// The offset after the last record.
    end: Offset,
    epoch: Epoch,
    /// The latest time in the batch, including records that the filter removed.
    last_time: Timestamp,
    /// Bytes to count as consumed when the batch is done; 0 if its stream is gone.
    bytes: usize,
}

/// A subscription to one channel.
#[derive(Debug)]
pub(crate) struct ChannelSubscription {
    /// Order, position and credit of what the sender has sent.
    incoming: Subscription,
    cursor: Option<CursorState>,
    events: Events,
    stream: Option<Stream>,
    batch: Option<OpenBatch>,
    /// What the payloads must be.
    content: Option<Wanted>,
    /// Whether the payloads are known to be that, or may be anything.
    is_content_known: bool,
    /// A batch that came before that was known. It is given out once the sender has confirmed the content.
    unconfirmed: Option<OpenBatch>,
    phase: Phase,
    /// After the last record that was given out.
    position: Position,
    /// False until the first OPENED, unless the start was a position.
    has_position: bool,
    /// The stream broke a rule: nothing more that came on it is given out.
    is_rejected: bool,
    /// Whether a stream was opened before, so that the next one resumes.
    was_opened: bool,
    rollback: Rollback,
    /// It has no stream, and only commits.
    is_paused: bool,
    is_settled: bool,
    /// It ended at a seal.
    pub(crate) is_sealed: bool,
    /// The id of the SEEK that has no reply yet.
    pending_seek: Option<u32>,
    /// Offsets that the sender wants confirmed once all before them is received, and the first of them.
    awaited: Awaited,
    next_awaited: Offset,
    /// A RECEIVED frame may still be unwritten.
    has_confirmed: bool,
    wait: bool,
    follow: bool,
    /// The time to begin at. The sender may include earlier records that were unacknowledged when it searched.
    start_time: Timestamp,
    /// How long before the wait for the sender reading begins. `None` if there was no wait, or the start does not depend on it.
    before_wait: Option<Duration>,
    /// The first offset and the first time that are not wanted.
    end_offset: Offset,
    end_time: EndTime,
    /// Whether to grant credit for a batch that is larger than the window.
    allows_large_batch: bool,
    /// How many partitions the channel has of which this is one, once the sender has told.
    pub(crate) partitions: Option<Partitions>,
}

impl ChannelSubscription {
    /// A subscription without a stream. Its events go to `events`.
    pub(crate) fn new(options: ReceiverOptions, events: Events) -> ChannelSubscription {
        let ReceiverOptions { name, start, window, wait, follow, until, content, filter, cursor, .. } =
            options;
        let window = window.max(MAX_DATA as u64);
        let (position, has_position) = position_of(&start);
        ChannelSubscription {
            incoming: Subscription::new(name, start, window, wait).filtered(filter),
            cursor: cursor.map(|name| CursorState::new(name, start)),
            events,
            stream: None,
            batch: None,
            is_content_known: content.is_none(),
            content,
            unconfirmed: None,
            phase: Phase::Reading,
            position,
            has_position,
            is_rejected: false,
            was_opened: false,
            rollback: Rollback::No,
            is_paused: false,
            is_settled: false,
            is_sealed: false,
            pending_seek: None,
            awaited: Awaited::default(),
            next_awaited: Offset::NONE,
            has_confirmed: false,
            wait,
            follow,
            start_time: time_of(&start),
            before_wait: None,
            end_offset: Offset::NONE,
            end_time: EndTime::new(until),
            allows_large_batch: true,
            partitions: None,
        }
    }

    /// The channel.
    pub(crate) fn name(&self) -> &ChannelName {
        self.incoming.name()
    }

    /// After the last record that was given out; `None` until it is known where reading begins.
    pub(crate) fn position(&self) -> Option<Position> {
        self.has_position.then_some(self.position)
    }

    /// The channel's visible end, as the sender last reported it.
    pub(crate) fn tail(&self) -> Offset {
        self.incoming.tail()
    }

    /// The subscription's stream on the current connection.
    pub(crate) fn stream_id(&self) -> Option<StreamId> {
        self.stream.map(|stream| stream.id)
    }

    /// Bytes received on the current stream.
    pub(crate) fn received_bytes(&self) -> u64 {
        self.incoming.received()
    }

    /// Bytes of the current stream up to the end of the batch whose records are being given out.
    pub(crate) fn given_bytes(&self) -> u64 {
        let batch = self.batch.as_ref().map_or(0, |batch| batch.bytes);
        self.incoming.consumed_total() + batch as u64
    }

    /// Whether a batch has begun to arrive that is larger than the window.
    pub(crate) fn has_large_batch(&self) -> bool {
        self.incoming.is_large()
    }

    /// Whether to grant credit for a batch that is larger than the window. Default: yes.
    pub(crate) fn set_allows_large_batch(&mut self, allows: bool) {
        self.allows_large_batch = allows;
    }

    /// Whether the outcome of the first attempt to open a stream is known.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_settled
    }

    pub(crate) fn is_reading(&self) -> bool {
        matches!(self.phase, Phase::Reading)
    }

    /// Whether nothing more will be given out.
    pub(crate) fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    /// The error that ended it, until it is given out.
    pub(crate) fn failure(&self) -> Option<&Error> {
        match &self.phase {
            Phase::Failing(error) => Some(error),
            _ => None,
        }
    }

    /// The next record of the open batch. `None`: [`advance`](Self::advance) says what comes next.
    #[inline]
    pub(crate) fn next_record(&mut self, reconnect: &mut Reconnect) -> Option<Record> {
        let batch = self.batch.as_mut()?;
        for record in &mut batch.records {
            let record = match record {
                Ok(record) => record,
                Err(error) => {
                    batch.error = Some(error);
                    return None;
                }
            };
            if record.offset < batch.from || record.timestamp < self.start_time {
                continue;
            }
            let is_late = record.timestamp >= self.end_time.time();
            if record.offset >= self.end_offset || is_late {
                if is_late {
                    self.end_time.set_over();
                }
                self.finish(reconnect);
                return None;
            }
            self.position.offset = record.offset.plus(1);
            self.position.epoch = batch.epoch;
            if batch.end >= self.next_awaited {
                self.confirm(reconnect);
            }
            return Some(record);
        }
        None
    }

    /// As [`next_record`](Self::next_record), if there is nothing to skip, end or confirm. That holds for nearly all records.
    #[inline(always)]
    pub(crate) fn next_view(&mut self) -> Option<RecordView<'_>> {
        let batch =
            self.batch.as_mut().filter(|batch| batch.end < self.next_awaited && !self.has_confirmed)?;
        let (offsets, times) = (batch.from..self.end_offset, self.start_time..self.end_time.time());
        let view =
            batch.records.next_if(|offset, time| offsets.contains(&offset) && times.contains(&time))?;
        (self.position.offset, self.position.epoch) = (view.offset.plus(1), batch.epoch);
        Some(view)
    }

    /// Opens the next batch, or gives what comes in place of records; [`Next::Idle`] if frames are needed first. `None`:
    /// ask for the next record again.
    ///
    /// # Errors
    /// The stream failed. Report that to the connection's owner, then ask again.
    #[cold]
    pub(crate) fn advance(&mut self, reconnect: &mut Reconnect) -> Result<Option<Next>, StreamFailure> {
        if let Some(error) = self.batch.as_mut().and_then(|batch| batch.error.take()) {
            return self.skip_unreadable_batch(error, reconnect).map(Some);
        }
        self.finish_batch(reconnect);
        if self.is_content_known && self.unconfirmed.is_some() {
            self.batch = self.unconfirmed.take();
            return Ok(None);
        }
        if self.has_reached_end() {
            self.finish(reconnect);
        }
        if self.is_over() {
            return Ok(Some(Next::Over));
        }
        if !self.is_rejected {
            match self.incoming.next_delivery() {
                Ok(Some(delivery)) => return Ok(self.deliver(delivery, reconnect)),
                Ok(None) if self.has_reached_end() => return Ok(None),
                // The size of a batch larger than the window may be known now.
                Ok(None) => self.grant(reconnect),
                Err(error) => return Err(self.reject(error)),
            }
        }
        if let Phase::Failing(error) = &self.phase {
            let error = error.clone();
            self.finish(reconnect);
            return Ok(Some(Next::Error(error)));
        }
        Ok(Some(Next::Idle))
    }

    fn deliver(&mut self, delivery: Delivery, reconnect: &mut Reconnect) -> Option<Next> {
        reconnect.mark_progress();
        match delivery {
            Delivery::Batch { batch, from } => {
                let header = batch.header();
                tracing::trace!(
                    channel = %self.name(), from = from.0, records = header.record_count, bytes = header.body_len,
                    "received a batch"
                );
                let batch = Some(OpenBatch::new(&batch, from));
                if self.is_content_known {
                    self.batch = batch;
                } else {
                    self.unconfirmed = batch;
                    self.request_opened(reconnect);
                }
                None
            }
            Delivery::Gap { from, to, why } => {
                self.update_position(reconnect);
                Some(self.report_gap(from, to, why))
            }
            Delivery::Truncated { epoch, end } => {
                let lost = self.position.offset.0.saturating_sub(end.0);
                self.update_position(reconnect);
                self.rollback = Rollback::No;
                if !self.follow {
                    self.end_offset = self.end_offset.min(self.tail());
                }
                self.events.push(Event::Truncated { epoch, end });
                let text = format!(
                    "{}: the channel was rolled back to offset {end}, by a crash or a restored backup. The node has lost \
                     {lost} of the records that this receiver has passed. Their sender may send them again; receiving continues at {end}",
                    self.name()
                );
                Some(Next::Error(Error::new(ErrorKind::Truncated { epoch, end }, text)))
            }
            Delivery::Sealed { end } => {
                self.events.push(Event::Sealed { end });
                self.is_sealed = true;
                self.finish(reconnect);
                Some(Next::Over)
            }
            _ => None,
        }
    }

    /// Whether no record follows that is wanted.
    pub(crate) fn has_reached_end(&self) -> bool {
        let position = self.incoming.position().filter(|_| self.rollback == Rollback::No);
        position.is_some_and(|position| position.offset >= self.end_offset)
    }

    /// Counts the batch as consumed, and grants credit for more.
    fn finish_batch(&mut self, reconnect: &mut Reconnect) {
        let Some(batch) = self.batch.take() else { return };
        self.position.offset = self.position.offset.max(batch.end);
        self.position.epoch = batch.epoch;
        self.incoming.consumed(batch.bytes);
        if batch.last_time >= self.end_time.time() {
            // The filter removed the record at which reading would have ended.
            self.end_time.set_over();
            self.end_offset = self.end_offset.min(self.position.offset);
        }
        self.confirm(reconnect);
        self.grant(reconnect);
    }

    /// Handles a batch whose checksums hold but whose records cannot be read. Its writer is at fault, and the sender has
    /// nothing better, so it becomes a gap.
    fn skip_unreadable_batch(
        &mut self,
        error: BatchError,
        reconnect: &mut Reconnect,
    ) -> Result<Next, StreamFailure> {
        if let BatchError::Compression(CompressionError::Without(_)) = error {
            // The batch is fine: a program built with this compression can continue from here.
            self.is_rejected = true;
            self.batch = None;
            let error = Error::new(ErrorKind::Config, error.to_string()).about(self.name());
            return Err(StreamFailure::Final(error));
        }
        let from = self.position.offset;
        self.finish_batch(reconnect);
        tracing::warn!(channel = %self.name(), from = from.0, %error, "skipped a batch whose records cannot be read");
        Ok(self.report_gap(from, self.position.offset, GapReason::Damaged))
    }

    fn report_gap(&mut self, from: Offset, to: Offset, why: GapReason) -> Next {
        self.events.push(Event::Gap { from, to, why });
        let reason = match why {
            GapReason::Retention => "deleted by retention or on request",
            _ => "damaged",
        };
        let records = match to.0.saturating_sub(1) {
            last if last == from.0 => format!("record at offset {from} is"),
            last => format!("records from offset {from} to {last} are"),
        };
        let text = format!("{}: the {records} gone: {reason}; receiving continues at {to}", self.name());
        Next::Error(Error::new(ErrorKind::Gap { from, to, why }, text))
    }

    /// Takes the position from the incoming side: no batch is open.
    fn update_position(&mut self, reconnect: &mut Reconnect) {
        if let Some(position) = self.incoming.position() {
            (self.position, self.has_position) = (position, true);
        }
        self.confirm(reconnect);
    }

    /// Records an error that no other stream or connection would cure. It is given out after what was received before it.
    pub(crate) fn fail(&mut self, error: Error) {
        self.is_settled = true;
        if let Some(cursor) = &mut self.cursor {
            cursor.abort_commit(&error);
        }
        if self.is_reading() {
            tracing::debug!(channel = %self.name(), %error, "receiving failed; not retrying");
            self.phase = Phase::Failing(error);
        }
    }

    /// When to call [`check_end_time`](Self::check_end_time).
    pub(crate) fn end_check_at(&self) -> Option<Instant> {
        self.end_time.ask_at().filter(|_| self.is_reading())
    }

    /// Asks the sender whether the time is over at which reading ends, if it may be.
    pub(crate) fn check_end_time(&mut self, reconnect: &mut Reconnect, now: Instant) {
        if self.end_check_at().is_none_or(|at| now < at) {
            return;
        }
        self.end_time.ask_later(now);
        // A seek would discard what is on its way, and records that are still to come may answer the question.
        if self.incoming.position().is_some_and(|position| position.offset >= self.tail()) {
            self.request_opened(reconnect);
        }
    }

    /// Whether nothing follows because the time is over at which reading ends.
    pub(crate) fn is_end_time_over(&self) -> bool {
        self.end_time.is_over()
    }

    /// Nothing more will be given out.
    #[cold]
    fn finish(&mut self, reconnect: &mut Reconnect) {
        self.phase = Phase::Over;
        self.is_settled = true;
        self.discard_batches();
        self.close_stream(reconnect);
    }

    /// Continues from `start`, also after the end or an error. What was not given out yet is discarded.
    pub(crate) fn seek(&mut self, start: Start, reconnect: &mut Reconnect) {
        self.phase = Phase::Reading;
        if let Some(cursor) = &mut self.cursor {
            cursor.on_seek();
        }
        self.reset_to(start);
        if self.needs_cursor() {
            return;
        }
        let Some(connection) = reconnect.ready_connection() else {
            return;
        };
        if let (Some(Stream { id, is_opened: true }), Some(seek_id)) = (self.stream, self.pending_seek) {
            return connection.seek(id, &Seek { seek_id, start });
        }
        // SEEK is not allowed before OPENED: use another stream.
        if let Some(stream) = self.stream {
            connection.close_stream(stream.id);
        }
        self.open_stream(reconnect);
    }

    /// Reads from `start` on, on the current stream or the next one.
    fn reset_to(&mut self, start: Start) {
        (self.position, self.has_position) = position_of(&start);
        (self.start_time, self.before_wait) = (time_of(&start), None);
        self.discard_batches();
        self.clear_awaited();
        (self.end_offset, self.is_sealed) = (Offset::NONE, false);
        self.pending_seek = self.incoming.seek(start);
    }

    fn discard_batches(&mut self) {
        (self.batch, self.unconfirmed) = (None, None);
    }

    /// Begins on a new connection: takes the cursor if there is one that is not taken yet, else opens the stream.
    pub(crate) fn begin(&mut self, reconnect: &mut Reconnect) {
        if self.needs_cursor() {
            return self.send_take(reconnect);
        }
        if self.is_reading() && !self.is_paused {
            self.open_stream(reconnect);
        }
        self.send_commit(reconnect);
    }

    /// Opens a stream at the position. There is none after this if the connection has as many as it may.
    pub(crate) fn open_stream(&mut self, reconnect: &mut Reconnect) {
        self.is_rejected = false;
        self.pending_seek = None;
        self.clear_awaited();
        let mut open = self.incoming.request();
        if self.has_position && !matches!(open.start, Start::Resume(_)) {
            // An earlier stream said where reading begins, and was lost before its OPENED was taken in.
            self.incoming.seek(Start::Resume(self.position));
            open = self.incoming.request();
        }
        self.note_wait(open.start, reconnect);
        let id = reconnect.connection().and_then(|connection| connection.open(&open).ok());
        tracing::debug!(channel = %open.name, start = ?open.start, wait = open.wait, is_sent = id.is_some(), "OPEN");
        self.stream = id.map(|id| Stream { id, is_opened: false });
    }

    /// Closes the stream, if there is one.
    pub(crate) fn close_stream(&mut self, reconnect: &mut Reconnect) {
        if let (Some(stream), Some(connection)) = (self.stream, reconnect.connection()) {
            connection.close_stream(stream.id);
        }
        (self.stream, self.pending_seek) = (None, None);
        self.clear_awaited();
        self.incoming.on_lost();
    }

    /// The stream is gone. What was received whole is still given out.
    pub(crate) fn forget_stream(&mut self) {
        (self.stream, self.pending_seek) = (None, None);
        self.clear_awaited();
        if let Some(cursor) = &mut self.cursor {
            cursor.forget_requests();
        }
        self.incoming.on_lost();
        for batch in [&mut self.batch, &mut self.unconfirmed].into_iter().flatten() {
            batch.bytes = 0;
        }
    }

    /// The stream is lost, or there was no connection to open one on.
    pub(crate) fn on_stream_lost(&mut self) {
        self.forget_stream();
        self.is_settled = true;
    }

    /// Sends the credit that is due.
    pub(crate) fn grant(&mut self, reconnect: &mut Reconnect) {
        if self.has_large_batch() && !self.allows_large_batch {
            return;
        }
        if let Some(stream) = self.stream
            && let Some(total) = self.incoming.credit_due()
            && let Some(connection) = reconnect.connection()
        {
            connection.grant(stream.id, total);
        }
    }

    /// Whether a RECEIVED frame was queued since the last call: the sender waits for it.
    #[inline]
    pub(crate) fn take_confirmed(&mut self) -> bool {
        self.has_confirmed && std::mem::take(&mut self.has_confirmed)
    }

    /// Sends RECEIVED if the sender waits for it and the user has all records before the position. Records at the end of a
    /// batch that the filter removed count as received.
    #[cold]
    fn confirm(&mut self, reconnect: &mut Reconnect) {
        let end = match &self.batch {
            Some(batch) if batch.records.is_done() => batch.end,
            _ => self.position.offset,
        };
        if end < self.next_awaited || !self.has_position || !self.awaited.take_up_to(end) {
            return;
        }
        self.next_awaited = self.awaited.first();
        if let Some(stream) = self.stream
            && let Some(connection) = reconnect.connection()
        {
            connection.tell_received(stream.id, end);
            self.has_confirmed = true;
        }
    }

    fn clear_awaited(&mut self) {
        self.awaited.clear();
        self.next_awaited = Offset::NONE;
    }
}

impl OpenBatch {
    fn new(batch: &Batch, from: Offset) -> OpenBatch {
        let header = batch.header();
        OpenBatch {
            records: batch.records(),
            error: None,
            from,
            end: header.next_offset(),
            epoch: header.epoch,
            last_time: header.last_time(),
            bytes: header.stored_len(),
        }
    }
}

/// The position that `start` names, and whether it names one: else the sender says where reading begins.
fn position_of(start: &Start) -> (Position, bool) {
    match start {
        Start::Resume(position) => (*position, true),
        _ => (Position { log: LogId::NONE, epoch: Epoch(0), offset: Offset::ZERO }, false),
    }
}

/// The time before which no record is wanted. A duration is measured by the sender's clock, which may be set back, so only
/// the sender applies it.
fn time_of(start: &Start) -> Timestamp {
    match start {
        Start::Time(time) => *time,
        _ => Timestamp::MIN,
    }
}
