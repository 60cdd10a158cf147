//! One stream that publishes to a log of this node, from PUBLISH_OPEN to END.
//!
//! Owns the order in which published batches and notes take effect, the publisher's credit, and the acknowledgements that it
//! still has to get. Batches are appended as soon as the log has room. They are acknowledged when the log reports that they are
//! written, or durable.

mod acks;
pub(super) mod disk;

use std::collections::VecDeque;
use std::ops::Range;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use netchan_proto::batch::{Batch, BatchError, BatchStream, HEADER_LEN};
use netchan_proto::conn::Window;
use netchan_proto::copy::is_checkpoint;
use netchan_proto::limits::{CREDIT_WINDOW, MAX_NOTES, SMALL_WINDOW};
use netchan_proto::wire::{Append, End, ErrorFrame, Note, PublishNote, PublishOpen, ReaderKind, StreamId};
use netchan_proto::{ErrorCode, Instant, Offset, Position};
use netchan_store::{AppendError, ChannelUse, Log, OpenSender, Watermark};

use self::acks::{Acks, PendingAck};
use self::disk::{begin_use, claim, forgotten, has_content, save_producers, store_note};
use super::deletion;
use super::error_frame::error_frame;
use super::job_result::{Claimed, JobResult, OwnedClaim};
use super::shared::{Shared, Step};
use crate::core::stats::{ListedStream, StreamProgress};

/// Publishers of one connection that get a full window.
const FULL_WINDOWS: usize = 8;
/// How long the refusal of a batch may wait for the acknowledgements of those before it.
const REFUSAL_DELAY: Duration = Duration::from_secs(5);

/// How often a publisher hears from the node while a batch arrives slowly.
const SIGN_OF_LIFE: Duration = Duration::from_secs(5);

/// What a publisher has sent, in order.
#[derive(derive_more::Debug)]
enum Item {
    /// The data of one PUBLISH frame.
    Data(#[debug("{} bytes", _0.len())] Bytes),
    /// The data of several frames that had to wait, copied together: a separate slice costs more than its bytes, and keeps the
    /// whole read buffer in memory.
    Copied(#[debug("{} bytes", _0.len())] BytesMut),
    Note(PublishNote),
    Append(Append),
}

/// Appends what came on one stream to its log.
#[derive(Debug)]
struct Appender {
    log: Log,
    claim: OwnedClaim,
    /// The log may have records of this producer that it no longer knows.
    is_forgotten: bool,
    /// Set once the producer has a note.
    in_use: Option<ChannelUse>,
    _sender: Option<OpenSender>,
    queue: VecDeque<Item>,
    /// Notes that are queued, or being stored or withdrawn.
    notes: usize,
    batches: BatchStream,
    /// A batch for which the log had no room.
    postponed: Option<Batch>,
    /// Set while the log refuses the postponed batch: when the stream ends, even if earlier batches are not acknowledged.
    refuse_at: Option<Instant>,
    /// A job stores a note; what came after it waits.
    is_noting: bool,
    /// A job saves the log's producers, or checks the keys of an append; the postponed batch waits.
    is_saving: bool,
    /// The sequence of the next batch; `None` before the first.
    next_sequence: Option<u64>,
    window: Window,
    /// Bytes since the stream was opened: allowed by credit, received, and appended to the log.
    granted: u64,
    received: u64,
    appended: u64,
    acks: Acks,
    /// While a batch has partly arrived: the time and `received` at its beginning, or at the last sign of life.
    arriving: Option<(Instant, u64)>,
    /// The append whose batch is next.
    atomic: Option<Append>,
    /// The bytes that must have been received before another APPEND. Credit thus limits how many are queued.
    next_append_at: u64,
    /// The offset for an APPEND_REPLY, which is sent when the log is durable up to there. What came after its append waits.
    reply: Option<Offset>,
    is_closing: bool,
}

/// A stream that publishes.
#[derive(Debug)]
pub(super) struct PublishStream {
    id: StreamId,
    /// `None` until the log is open.
    appender: Option<Appender>,
    waker: Waker,
    listed: ListedStream,
}

impl PublishStream {
    /// `others` is the number of streams of this connection that publish already.
    pub(super) fn new(
        id: StreamId,
        open: PublishOpen,
        others: usize,
        waker: Waker,
        shared: &mut Shared,
    ) -> PublishStream {
        shared.connection.measure_round_trip();
        let window = if others < FULL_WINDOWS { CREDIT_WINDOW } else { SMALL_WINDOW };
        let listed = shared.list_stream(ReaderKind::Publishes, &open.name);
        let (node, rights) = (shared.node.clone(), shared.rights().clone());
        shared.jobs.push(id, move || JobResult::Claimed(claim(&node, &open, window, &rights)));
        PublishStream { id, appender: None, waker, listed }
    }

    /// The job is done that opens the log.
    pub(super) fn on_claimed(&mut self, claimed: Result<Claimed, ErrorFrame>, shared: &mut Shared) -> Step {
        match claimed {
            Ok(Claimed { log, claim, is_forgotten, in_use, sender, opened }) => {
                shared.connection.publish_opened(self.id, &opened);
                let progress = self.listed.progress();
                progress.start(&log, Offset::NONE);
                progress.credit.set(opened.credit);
                let appender = Appender::new(log, claim, opened.credit, shared.now);
                self.appender = Some(Appender { is_forgotten, in_use, _sender: sender, ..appender });
                Step::Moved
            }
            Err(error) => self.fail(error, shared),
        }
    }

    /// Handles PUBLISH.
    pub(super) fn on_data(&mut self, data: Bytes) -> Step {
        if let Some(appender) = &mut self.appender {
            appender.received += data.len() as u64;
            appender.enqueue(data);
        }
        Step::Moved
    }

    /// Handles PUBLISH_NOTE.
    pub(super) fn on_note(&mut self, note: PublishNote, shared: &mut Shared) -> Step {
        self.enqueue(Item::Note(note), shared)
    }

    /// Handles APPEND.
    pub(super) fn on_append(&mut self, append: Append, shared: &mut Shared) -> Step {
        let Some(appender) = &mut self.appender else { return Step::Idle };
        if appender.received < appender.next_append_at {
            return self.fail(within_batch("APPEND"), shared);
        }
        if append.count > 0 {
            appender.next_append_at = appender.received + HEADER_LEN as u64;
        }
        self.enqueue(Item::Append(append), shared)
    }

    fn enqueue(&mut self, item: Item, shared: &mut Shared) -> Step {
        let Some(appender) = &mut self.appender else { return Step::Idle };
        if matches!(item, Item::Note(_) | Item::Append(Append { note: Some(_), .. })) {
            if appender.notes >= MAX_NOTES {
                return self.fail(ErrorFrame::new(ErrorCode::CALM, "too many notes at once"), shared);
            }
            appender.notes += 1;
        }
        appender.queue.push_back(item);
        Step::Moved
    }

    /// The job is done that stores a note, or saves the producers.
    pub(super) fn on_noted(
        &mut self,
        noted: Result<Option<ChannelUse>, ErrorFrame>,
        shared: &mut Shared,
    ) -> Step {
        let in_use = match noted {
            Ok(in_use) => in_use,
            Err(error) => return self.fail(error, shared),
        };
        if let Some(appender) = &mut self.appender {
            appender.in_use = appender.in_use.take().or(in_use);
            appender.notes -= usize::from(appender.is_noting);
            (appender.is_noting, appender.is_saving) = (false, false);
        }
        Step::Moved
    }

    /// The job is done that searches the index for the keys of an append.
    pub(super) fn on_keys_checked(
        &mut self,
        checked: Result<Position, ErrorFrame>,
        shared: &mut Shared,
    ) -> Step {
        if let (Ok(position), Some(Appender { atomic: Some(append), .. })) = (&checked, &mut self.appender) {
            append.keys_unchanged = vec![*position];
        }
        self.on_noted(checked.map(|_| None), shared)
    }

    /// Handles PUBLISH_CLOSE.
    pub(super) fn on_close(&mut self) -> Step {
        if let Some(appender) = &mut self.appender {
            appender.is_closing = true;
        }
        Step::Moved
    }

    /// When it needs a turn, if it is not woken before.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.appender.as_ref().and_then(Appender::deadline)
    }

    /// Whether everything that came is in the log and acknowledged.
    pub(super) fn is_drained(&self) -> bool {
        self.appender.as_ref().is_some_and(Appender::is_drained)
    }

    /// Bytes that came and are not in the log yet, and of pending acknowledgements.
    pub(super) fn held(&self) -> usize {
        self.appender.as_ref().map_or(0, Appender::held)
    }

    /// Whether all that it holds is a part of a batch whose rest has yet to come.
    pub(super) fn awaits_input(&self) -> bool {
        self.appender.as_ref().is_none_or(Appender::is_idle)
    }

    /// Ends the stream if it only waits for room in its log.
    pub(super) fn end_if_blocked(&self, shared: &mut Shared) -> Step {
        let is_blocked = |it: &Appender| it.postponed.is_some() && !it.is_paused() && it.acks.are_durable();
        if !self.appender.as_ref().is_some_and(is_blocked) {
            return Step::Idle;
        }
        let text = "the channel has no room for now, and holds up other streams; use another connection";
        self.fail(ErrorFrame::new(ErrorCode::TOO_MANY_STREAMS, text), shared)
    }

    /// Appends what it can, and acknowledges what the log has.
    pub(super) fn turn(&mut self, shared: &mut Shared) -> Step {
        let Some(appender) = &mut self.appender else { return Step::Idle };
        let mut context = Context::from_waker(&self.waker);
        let done = appender
            .append_queued(self.id, self.listed.progress(), &mut context, shared)
            .and_then(|()| appender.acknowledge(self.id, &mut context, shared));
        if let Err(error) = done {
            return self.fail(error, shared);
        }
        if appender.refuse_at.is_some() && appender.acks.are_durable() {
            self.waker.wake_by_ref();
        }
        if let Some(error) = appender.poll_deleted(&mut context) {
            return self.fail(error, shared);
        }
        // Also after the last batch: it releases the permission for a large one.
        appender.grant(self.id, shared);
        appender.show_life(self.id, shared);
        if appender.is_closing && appender.is_drained() {
            shared.connection.end(self.id, End::Closed);
            return Step::Over;
        }
        self.listed.progress().credit.set(shared.connection.credit(self.id));
        Step::Moved
    }

    fn fail(&self, error: ErrorFrame, shared: &mut Shared) -> Step {
        shared.release_large_batch(self.id);
        shared.refuse(self.id, error);
        Step::Over
    }
}

/// The log keeps no waker of a stream that is gone.
impl Drop for PublishStream {
    fn drop(&mut self) {
        if let Some(appender) = &self.appender {
            deletion::forget(&appender.log, &self.waker);
        }
    }
}

impl Appender {
    fn new(log: Log, claim: OwnedClaim, window: u64, now: Instant) -> Appender {
        Appender {
            acks: Acks::new(log.durability(), now),
            batches: BatchStream::new(claim.producer.0),
            log,
            claim,
            is_forgotten: false,
            in_use: None,
            _sender: None,
            queue: VecDeque::new(),
            notes: 0,
            postponed: None,
            refuse_at: None,
            is_noting: false,
            is_saving: false,
            next_sequence: None,
            window: Window::new(window),
            granted: window,
            received: 0,
            appended: 0,
            arriving: None,
            atomic: None,
            next_append_at: 0,
            reply: None,
            is_closing: false,
        }
    }

    fn enqueue(&mut self, data: Bytes) {
        if !self.is_paused() && self.postponed.is_none() {
            return self.queue.push_back(Item::Data(data));
        }
        match self.queue.back_mut() {
            Some(Item::Copied(copied)) => copied.extend_from_slice(&data),
            _ => self.queue.push_back(Item::Copied(BytesMut::from(&*data))),
        }
    }

    fn held(&self) -> usize {
        let queued = self.queue.iter().map(|item| match item {
            Item::Data(data) => data.len(),
            Item::Copied(copied) => copied.capacity(),
            Item::Note(note) => note.note.bytes().len(),
            Item::Append(_) => size_of::<Item>(),
        });
        let postponed = self.postponed.as_ref().map_or(0, |batch| batch.stored().len());
        queued.sum::<usize>() + self.batches.held() + postponed + self.acks.held()
    }

    /// Appends what is queued, until the log is full or a note has to be stored first.
    fn append_queued(
        &mut self,
        id: StreamId,
        progress: &StreamProgress,
        context: &mut Context<'_>,
        shared: &mut Shared,
    ) -> Result<(), ErrorFrame> {
        while !self.is_paused() {
            let batch = match self.postponed.take() {
                Some(batch) => Some(batch),
                None => self.batches.next_batch().map_err(damaged)?,
            };
            if let Some(batch) = batch {
                if self.log.has_unsaved_producers() {
                    self.postponed = Some(batch);
                    self.save_producers(id, shared);
                    return Ok(());
                }
                if !self.append(batch, id, progress, context, shared)? {
                    return Ok(());
                }
                continue;
            }
            match self.queue.pop_front() {
                Some(Item::Data(data)) => self.batches.push(data),
                Some(Item::Copied(copied)) => self.batches.push(copied.freeze()),
                Some(Item::Note(note)) => {
                    self.check_between_batches("PUBLISH_NOTE")?;
                    self.check_repeats(note.next_sequence)?;
                    self.store_note(note.next_sequence..note.next_sequence, Some(note.note), id, shared);
                }
                Some(Item::Append(append)) => self.begin_atomic(append, id, shared)?,
                None if self.is_closing => return self.check_between_batches("PUBLISH_CLOSE"),
                None => return Ok(()),
            }
        }
        Ok(())
    }

    /// Stores the note of an append, which its batch then waits for.
    fn begin_atomic(&mut self, append: Append, id: StreamId, shared: &mut Shared) -> Result<(), ErrorFrame> {
        self.check_between_batches("APPEND")?;
        self.check_sequence(append.first_sequence)?;
        if let Some(at) = self.log.sealed_at().filter(|_| append.count == 0) {
            return Err(error_frame(AppendError::Sealed { at }));
        }
        if append.note.is_some() {
            // The note of an append that is sent again must not replace a later one.
            match append.first_sequence < self.log.next_sequence(self.claim.producer) {
                true if self.log.is_current(&self.claim) => self.notes -= 1,
                true => return Err(error_frame(AppendError::Superseded)),
                false => self.store_note(append.sequences(), append.note.clone(), id, shared),
            }
        }
        match append.count {
            0 => self.reply = Some(self.log.queued()),
            _ => self.atomic = Some(append),
        }
        Ok(())
    }

    /// The condition of the current append has failed. Later records get its sequences, and must not make its note count.
    fn on_conflict(&mut self, next: Offset, id: StreamId, shared: &mut Shared) {
        if let Some(append) = self.atomic.take().filter(|append| append.note.is_some()) {
            self.notes += 1;
            self.store_note(append.sequences(), None, id, shared);
        }
        self.reply = Some(next);
    }

    /// Appends a batch to the log. `false`: the log has no room, and the batch is postponed.
    fn append(
        &mut self,
        batch: Batch,
        id: StreamId,
        progress: &StreamProgress,
        context: &mut Context<'_>,
        shared: &mut Shared,
    ) -> Result<bool, ErrorFrame> {
        let (header, now) = (*batch.header(), shared.now);
        let first = header.base_offset.0;
        self.check_sequence(first)?;
        let refuse_at = self.refuse_at.take();
        // A batch that has to wait stays compressed, so the node holds no more than what came.
        let decompressed = batch.decompressed(&self.claim.producer).map_err(damaged)?;
        let plain = decompressed.as_ref().unwrap_or(&batch);
        let appended = match &self.atomic {
            None => self.log.append_batch(&self.claim, plain),
            Some(append) if append.count == header.record_count => {
                self.log.append_published(&self.claim, plain, append.if_next, &append.keys_unchanged)
            }
            Some(_) => {
                return Err(ErrorFrame::new(
                    ErrorCode::PROTOCOL,
                    "a batch has another number of records than its APPEND",
                ));
            }
        };
        let appended = match appended {
            Ok(appended) => appended,
            Err(AppendError::Conflict { next }) => {
                self.appended += batch.stored().len() as u64;
                self.on_conflict(next, id, shared);
                return Ok(true);
            }
            Err(AppendError::Full) => {
                self.postponed = Some(batch);
                return Ok(self.log.poll_capacity(context).is_ready());
            }
            Err(AppendError::Unchecked(check)) => {
                (self.postponed, self.is_saving) = (Some(batch), true);
                let log = self.log.clone();
                shared
                    .jobs
                    .push(id, move || JobResult::KeysChecked(log.check_keys(&check).map_err(error_frame)));
                return Ok(false);
            }
            // The error ends the stream. Without the acknowledgements, the publisher could not tell which records the log has.
            Err(
                AppendError::AtCeiling { .. }
                | AppendError::NoSpace { .. }
                | AppendError::Sealed { .. }
                | AppendError::NoIndex
                | AppendError::Keys { .. }
                | AppendError::Rule(_)
                | AppendError::Superseded,
            ) if !self.acks.are_durable() && refuse_at.is_none_or(|at| now < at) => {
                (self.postponed, self.acks.next_sync) = (Some(batch), now);
                self.refuse_at = refuse_at.or(Some(now.plus(REFUSAL_DELAY)));
                return Ok(false);
            }
            Err(error) => return Err(error_frame(error)),
        };
        self.next_sequence = Some(header.next_offset().0);
        self.appended += batch.stored().len() as u64;
        let (count, end) = (u64::from(header.record_count), appended.end);
        let new = if appended.first_offset.is_some() { appended.count.min(count) } else { 0 };
        shared.stats.records_published.add(new);
        progress.records.add(new);
        progress.bytes.add(batch.stored().len() as u64);
        progress.set_offset(end);
        // Records that were published before are acknowledged again, without an offset.
        let is_atomic = self.atomic.take().is_some();
        let parts = [(first, count - new, None), (first + (count - new), new, appended.first_offset)];
        for (first_sequence, count, first_offset) in parts.into_iter().filter(|(_, count, _)| *count > 0) {
            self.acks.push(PendingAck { end, first_sequence, count, first_offset, is_atomic });
        }
        Ok(true)
    }

    /// Has a job store or withdraw a note.
    fn store_note(&mut self, sequences: Range<u64>, note: Option<Note>, id: StreamId, shared: &mut Shared) {
        self.is_noting = true;
        self.claim.claim.is_copy |= note.as_ref().is_some_and(is_checkpoint);
        let (node, log, claim) = (shared.node.clone(), self.log.clone(), *self.claim);
        let is_first = self.in_use.is_none() && note.as_ref().is_some_and(has_content);
        shared.jobs.push(id, move || {
            let stored = store_note(&node, &log, &claim, sequences, note).map_err(error_frame);
            JobResult::Noted(stored.map(|()| is_first.then(|| begin_use(&node, &log, claim.producer))?))
        });
    }

    fn save_producers(&mut self, id: StreamId, shared: &mut Shared) {
        self.is_saving = true;
        let (node, log) = (shared.node.clone(), self.log.clone());
        shared.jobs.push(id, move || {
            JobResult::Noted(save_producers(&node, &log).map(|()| None).map_err(error_frame))
        });
    }

    /// Checks the first sequence of a batch or an append.
    fn check_sequence(&mut self, first: u64) -> Result<(), ErrorFrame> {
        let expected = *self.next_sequence.get_or_insert(first);
        if expected != first {
            let text = format!("a batch begins with sequence {first}, but {expected} is next");
            return Err(ErrorFrame::new(ErrorCode::PROTOCOL, text));
        }
        self.check_repeats(first)
    }

    /// Refuses a producer that the log has forgotten and that begins with its first record again. One that continues its numbers
    /// knows what it has sent.
    fn check_repeats(&mut self, first_sequence: u64) -> Result<(), ErrorFrame> {
        if self.is_forgotten && first_sequence == 0 {
            return Err(forgotten("nothing was appended"));
        }
        self.is_forgotten = false;
        Ok(())
    }

    fn check_between_batches(&self, frame: &str) -> Result<(), ErrorFrame> {
        if self.batches.is_between_batches() && self.atomic.is_none() {
            Ok(())
        } else {
            Err(within_batch(frame))
        }
    }

    /// Sends the acknowledgements that are due, and after them the reply to an append.
    fn acknowledge(
        &mut self,
        id: StreamId,
        context: &mut Context<'_>,
        shared: &mut Shared,
    ) -> Result<(), ErrorFrame> {
        let reply = match self.reply.filter(|_| !self.is_noting) {
            Some(next) => self.log.poll_reached(Watermark::Durable, next, context).map_ok(|()| next),
            None => Poll::Pending,
        };
        self.acks.send(&self.log, id, context, shared)?;
        if let Poll::Ready(next) = reply {
            shared.connection.append_reply(id, next.map_err(error_frame)?);
            self.reply = None;
            context.waker().wake_by_ref();
        }
        Ok(())
    }

    /// The error for a channel that was deleted while nothing is on its way.
    fn poll_deleted(&self, context: &mut Context<'_>) -> Option<ErrorFrame> {
        if !self.is_drained() {
            return None; // appending or an acknowledgement fails
        }
        deletion::watch(&self.log, context)
    }

    fn deadline(&self) -> Option<Instant> {
        self.acks.deadline().into_iter().chain(self.refuse_at).min()
    }

    /// Whether everything that came is in the log, and acknowledged at the level of the channel's mode.
    fn is_drained(&self) -> bool {
        self.is_idle() && self.acks.are_sent()
    }

    /// Returns true if it has handled all whole batches, notes and appends that came.
    fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.postponed.is_none() && !self.is_paused()
    }

    /// Returns true if the queue waits for the disk.
    fn is_paused(&self) -> bool {
        self.is_noting || self.is_saving || self.reply.is_some()
    }

    /// On a slow link the publisher's PING waits behind its batch. Without a frame from here it would give the connection up, and
    /// begin the batch again for ever.
    fn show_life(&mut self, id: StreamId, shared: &mut Shared) {
        let (since, received) = *self.arriving.get_or_insert((shared.now, self.received));
        if self.batches.is_between_batches() {
            self.arriving = None;
        } else if self.received > received && shared.now >= since.plus(SIGN_OF_LIFE) {
            self.arriving = Some((shared.now, self.received));
            shared.connection.repeat_credit(id);
        }
    }

    /// Grants credit: a window beyond what was appended, or the rest of a larger batch that has begun to arrive. One stream at a
    /// time may send such a batch.
    fn grant(&mut self, id: StreamId, shared: &mut Shared) {
        let max = if shared.may_grow_window() { u64::MAX } else { 0 };
        self.window.adapt(self.appended, max, &shared.connection);
        let partial = self.batches.partial_len() as u64;
        let is_large = partial > self.window.size()
            && shared.may_ask_for_large(id, self.appended + partial > self.granted)
            && (partial <= CREDIT_WINDOW || shared.budget.take_large(self.batches.partial_len(), shared.now));
        if is_large {
            shared.large_batch = Some(id);
        } else {
            shared.release_large_batch(id);
        }
        let total = self.appended + if is_large { partial } else { self.window.size() };
        let is_exhausted = self.granted == self.received && total > self.granted;
        if total.saturating_sub(self.granted) >= self.window.step() || is_exhausted {
            self.granted = total;
            shared.connection.grant(id, total);
        }
    }
}

fn damaged(error: BatchError) -> ErrorFrame {
    ErrorFrame::new(ErrorCode::MALFORMED, format!("a published batch is damaged: {error}"))
}

fn within_batch(frame: &str) -> ErrorFrame {
    ErrorFrame::new(ErrorCode::PROTOCOL, format!("{frame} in the middle of a batch"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use netchan_proto::{ChannelName, ProducerId};
    use netchan_store::disk::SimDisk;
    use netchan_store::{Commit, LogOptions, Store, StoreOptions};

    #[test]
    fn data_that_waits_for_a_note_does_not_keep_read_buffers() {
        let options = StoreOptions { commit: Commit::Manual, ..StoreOptions::default() };
        let store = Store::open(Arc::new(SimDisk::new(1)), options).unwrap();
        let log = store.create_or_open(&ChannelName::new("log").unwrap(), &LogOptions::default()).unwrap();
        let claim = OwnedClaim::new(&log, ProducerId([1; 16]));
        let mut appender = Appender::new(log, claim, CREDIT_WINDOW, Instant(0));
        appender.is_noting = true;
        let frames = Bytes::from_iter((0..=255).cycle().take(10_000));
        for at in 0..frames.len() {
            appender.enqueue(frames.slice(at..=at));
        }
        assert_eq!(appender.queue.len(), 1);
        let Some(Item::Copied(copied)) = appender.queue.pop_front() else { panic!("it is copied") };
        assert_eq!(copied, frames);
        assert!(frames.is_unique(), "no slice keeps the read buffer");
    }
}
