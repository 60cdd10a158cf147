//! The state of a receiver of one channel, which outlives its connections.
//!
//! A [`Subscription`] tracks the position and the credit, and checks that nothing is missing: it delivers
//! records without holes, or reports a gap, a roll-back or the end. It uses no connection itself. The owner
//! passes in the events of a stream and sends the frames that it returns: OPEN, SEEK and CREDIT.
//! [`Receiver`](crate::client::Receiver) is such an owner.

pub mod awaited;
pub mod backoff;
mod end_time;

use std::collections::VecDeque;

use bytes::Bytes;

pub use self::end_time::EndTime;
use crate::batch::BatchStream;
use crate::batch::digest::Digest;
use crate::batch::{Batch, BatchError, BatchKind};
use crate::conn::Window;
use crate::filter::Filter;
use crate::limits::MAX_QUEUED_EVENTS;
use crate::types::{ChannelName, Epoch, LogId, Offset, Position, Timestamp};
use crate::wire::{End, Gap, GapReason, Open, Opened, Start, Truncated};

/// What a receiver is given, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Delivery {
    /// Records. Skip those before `from`, which were not asked for. With a filter, a batch may be empty.
    Batch {
        /// The batch.
        batch: Batch,
        /// The offset of the first wanted record.
        from: Offset,
    },
    /// Records that no longer exist.
    Gap {
        /// The first missing offset.
        from: Offset,
        /// The offset after the last missing record.
        to: Offset,
        /// Why they are missing.
        why: GapReason,
    },
    /// The log was rolled back below this receiver's position. Discard the records from the offset `end` on
    /// that were read in `epoch`.
    Truncated {
        /// The epoch that ended early.
        epoch: Epoch,
        /// The offset where it ended. The receiver continues there.
        end: Offset,
    },
    /// The channel is sealed, and all of it was delivered.
    Sealed {
        /// The offset after the channel's last record.
        end: Offset,
    },
}

/// The sender violated the protocol, or the data was damaged. Close the stream; a new one continues at the
/// position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SubscriptionError {
    /// A batch is damaged or belongs to another log.
    #[error("received a damaged batch: {0}")]
    Batch(#[from] BatchError),
    /// Offsets are missing or repeated.
    #[error("received offset {found} instead of {expected}")]
    OutOfOrder {
        /// The expected offset.
        expected: Offset,
        /// The received offset.
        found: Offset,
    },
    /// An epoch or timestamp is lower than the one before.
    #[error("epoch or timestamp decreases at offset {at}")]
    GoesBack {
        /// The offset of the batch or gap.
        at: Offset,
    },
    /// The sender continues with another log than that of the position.
    #[error("the channel was replaced by a new one of the same name")]
    OtherLog,
    /// The sender sent more bytes than the credit allowed.
    #[error("received {received} bytes, but only {granted} were allowed")]
    CreditExceeded {
        /// Total number of bytes allowed.
        granted: u64,
        /// Total number of bytes received.
        received: u64,
    },
    /// The whole channel was read, but its digest differs from the sender's.
    #[error("the digest of the channel is {read} instead of {told}: batches were lost, repeated or changed")]
    Digest {
        /// The digest of the batches that were read.
        read: Digest,
        /// The sender's digest.
        told: Digest,
    },
    /// A frame that is not allowed in this state.
    #[error("unexpected {0}")]
    Unexpected(&'static str),
}

#[derive(derive_more::Debug)]
enum Item {
    Opened(Opened),
    Range(#[debug("{} bytes", _0.len())] Bytes),
    Gap(Gap),
    Truncated(Truncated),
    End(End),
}

/// The receiver's state for one channel.
#[derive(Debug)]
pub struct Subscription {
    name: ChannelName,
    pub(crate) start: Start,
    pub(crate) wait: bool,
    pub(crate) window: Window,
    filter: Option<Filter>,
    /// The next record to deliver. Known after the first OPENED.
    position: Option<Position>,
    /// Whether the next batch must begin exactly at the position, because it follows another one in the same
    /// stream.
    continues: bool,
    last_time: Timestamp,
    batches: Option<BatchStream>,
    queue: VecDeque<Item>,
    /// Byte totals of the current stream; `consumed <= received <= granted`.
    granted: u64,
    received: u64,
    consumed: u64,
    /// The number of the unanswered SEEK. Until SEEKED arrives, batches belong to the old position.
    seeking: Option<u32>,
    seeks: u32,
    /// The offset after the channel's last visible record, as last reported.
    tail: Offset,
    stream_is_open: bool,
    /// The digest of the records read and the offset after them, if all records from the first one on were
    /// read.
    read: Option<(Offset, Digest)>,
    /// The sender's digest of the sealed channel.
    reported_digest: Option<Digest>,
    /// The number of GAP, TRUNCATED and END frames in `queue`.
    queued_events: usize,
    /// Whether the sender has exceeded the limit for them.
    is_flooded: bool,
    over: bool,
}

impl Subscription {
    /// A subscription to the channel `name` from `start` with a credit window of `window` bytes. If `wait` is
    /// set, the channel need not exist yet.
    pub fn new(name: ChannelName, start: Start, window: u64, wait: bool) -> Subscription {
        Subscription {
            name,
            start,
            wait,
            window: Window::new(window),
            filter: None,
            position: None,
            continues: false,
            last_time: Timestamp::MIN,
            batches: None,
            queue: VecDeque::new(),
            granted: 0,
            received: 0,
            consumed: 0,
            seeking: None,
            seeks: 0,
            tail: Offset::ZERO,
            stream_is_open: false,
            read: None,
            reported_digest: None,
            queued_events: 0,
            is_flooded: false,
            over: false,
        }
    }

    /// Asks only for records that match `filter`.
    #[must_use]
    pub fn filtered(mut self, filter: Option<Filter>) -> Subscription {
        self.filter = filter;
        self
    }

    /// The channel's name.
    pub fn name(&self) -> &ChannelName {
        &self.name
    }

    /// The OPEN frame for a new connection. The first one has the initial start, later ones the position.
    /// Batches that an earlier stream left undelivered are discarded, because they are sent again.
    pub fn request(&mut self) -> Open {
        self.batches = None;
        self.forget_queue();
        self.continues = false;
        self.seeking = None;
        self.stream_is_open = true;
        self.window = Window::new(self.window.initial());
        (self.granted, self.received, self.consumed) = (self.window.size(), 0, 0);
        let start = self.position.map_or_else(|| self.start, Start::Resume);
        let (name, filter) = (self.name.clone(), self.filter.clone());
        Open { start, wait: self.wait, credit: self.granted, name, filter }
    }

    /// The next record to deliver; `None` before the sender has resolved the start.
    pub fn position(&self) -> Option<Position> {
        self.position
    }

    /// The offset after the channel's last visible record, as last reported by the sender.
    pub fn tail(&self) -> Offset {
        self.tail
    }

    /// Whether the channel's end was delivered.
    pub fn is_over(&self) -> bool {
        self.over
    }

    /// Moves to another position. Returns the id for a SEEK frame if a stream is open; otherwise the next
    /// [`request`](Self::request) contains the position.
    pub fn seek(&mut self, start: Start) -> Option<u32> {
        self.start = start;
        self.over = false;
        self.position = None;
        self.forget_undelivered();
        if !self.stream_is_open {
            return None;
        }
        self.seeks = self.seeks.wrapping_add(1);
        self.seeking = Some(self.seeks);
        self.seeking
    }

    /// Tells the subscription that the stream or its connection has ended. Complete batches that have arrived
    /// are still delivered.
    pub fn on_lost(&mut self) {
        self.stream_is_open = false;
        self.seeking = None;
    }

    /// Handles OPENED.
    pub fn on_opened(&mut self, opened: Opened) {
        self.queue.push_back(Item::Opened(opened));
    }

    /// Handles SEEKED. An answer to an earlier seek than the last one is ignored.
    pub fn on_seeked(&mut self, seek_id: u32, opened: Opened) {
        if self.seeking == Some(seek_id) {
            self.seeking = None;
            self.forget_undelivered();
            self.queue.push_back(Item::Opened(opened));
        }
    }

    /// Handles DATA.
    ///
    /// # Errors
    /// [`SubscriptionError::CreditExceeded`].
    pub fn on_data(&mut self, range: Bytes) -> Result<(), SubscriptionError> {
        self.received = self.received.saturating_add(range.len() as u64);
        if self.received > self.granted {
            let (granted, received) = (self.granted, self.received);
            return Err(SubscriptionError::CreditExceeded { granted, received });
        }
        if self.seeking.is_some() {
            self.consumed += range.len() as u64;
        } else {
            self.queue.push_back(Item::Range(range));
        }
        Ok(())
    }

    /// Handles PROGRESS, which reports the channel's end.
    pub fn on_progress(&mut self, tail: Offset) {
        self.tail = tail;
    }

    /// Handles GAP.
    pub fn on_gap(&mut self, gap: Gap) {
        self.push_unless_seeking(Item::Gap(gap));
    }

    /// Handles TRUNCATED.
    pub fn on_truncated(&mut self, truncated: Truncated) {
        self.push_unless_seeking(Item::Truncated(truncated));
    }

    /// Handles DIGEST, which has the digest of the sealed channel.
    pub fn on_digest(&mut self, digest: Digest) {
        self.reported_digest = Some(digest);
    }

    /// The digest of the records read, if all records from the first one on were read.
    #[must_use]
    pub fn digest(&self) -> Option<Digest> {
        self.read.map(|(_, digest)| digest)
    }

    /// Handles END.
    pub fn on_end(&mut self, end: End) {
        self.push_unless_seeking(Item::End(end));
    }

    /// The next delivery; `None` until more arrives.
    ///
    /// # Errors
    /// [`SubscriptionError`]. Close the stream; a new one continues at the position.
    pub fn next_delivery(&mut self) -> Result<Option<Delivery>, SubscriptionError> {
        loop {
            if let Some(batch) = self.batches.as_mut().map(BatchStream::next_batch).transpose()?.flatten() {
                return self.deliver_batch(batch).map(Some);
            }
            let Some(item) = self.queue.pop_front() else {
                let flood =
                    SubscriptionError::Unexpected("number of gaps and roll-backs before their delivery");
                return if self.is_flooded { Err(flood) } else { Ok(None) };
            };
            if !matches!(item, Item::Range(_) | Item::Opened(_)) {
                self.queued_events -= 1;
            }
            match item {
                Item::Range(range) => match &mut self.batches {
                    Some(batches) => batches.push(range),
                    None => return Err(SubscriptionError::Unexpected("DATA before OPENED")),
                },
                Item::Opened(opened) => self.begin(&opened)?,
                Item::Gap(gap) => return self.deliver_gap(gap).map(Some),
                Item::Truncated(truncated) => return self.deliver_truncated(truncated).map(Some),
                Item::End(end) => {
                    if let Some(delivery) = self.deliver_end(end)? {
                        return Ok(Some(delivery));
                    }
                }
            }
        }
    }

    /// Total number of bytes that have arrived on the current stream.
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Total number of bytes of the current stream that have been consumed.
    pub fn consumed_total(&self) -> u64 {
        self.consumed
    }

    /// Tells the subscription that `bytes` of delivered batches have been processed.
    pub fn consumed(&mut self, bytes: usize) {
        // After a seek, everything delivered before it already counts as consumed.
        self.consumed = self.consumed.saturating_add(bytes as u64).min(self.received);
    }

    /// The new total for a CREDIT frame, if one should be sent: a quarter of the window is free, or the batch
    /// that is arriving needs more.
    #[must_use = "the total is to be sent in a CREDIT frame"]
    pub fn credit_due(&mut self) -> Option<u64> {
        let partial = self.batches.as_ref().map_or(0, BatchStream::partial_len) as u64;
        let total = self.consumed.saturating_add(self.window.size().max(partial));
        let exhausted = self.granted == self.received && total > self.granted;
        if total.saturating_sub(self.granted) >= self.window.step() || exhausted {
            self.granted = self.granted.max(total);
            return Some(self.granted);
        }
        None
    }

    /// Whether a batch that is larger than the window is arriving. The next credit is enough for all of it.
    #[must_use]
    pub fn is_large(&self) -> bool {
        self.batches.as_ref().map_or(0, BatchStream::partial_len) as u64 > self.window.initial()
    }

    /// Queues a frame that needs no credit. Their number is limited.
    fn push_unless_seeking(&mut self, item: Item) {
        if self.seeking.is_some() {
            return;
        }
        if self.queued_events == MAX_QUEUED_EVENTS {
            self.is_flooded = true;
        } else {
            self.queued_events += 1;
            self.queue.push_back(item);
        }
    }

    fn forget_queue(&mut self) {
        self.queue.clear();
        (self.queued_events, self.is_flooded) = (0, false);
    }

    /// Discards undelivered batches and counts all received bytes as consumed.
    fn forget_undelivered(&mut self) {
        self.forget_queue();
        self.batches = None;
        self.consumed = self.received;
    }

    fn begin(&mut self, opened: &Opened) -> Result<(), SubscriptionError> {
        if self.position.is_some_and(|position| position.log != opened.log) {
            return Err(SubscriptionError::OtherLog);
        }
        if let Some(position) = self.position
            && position.offset != opened.start
        {
            return Err(SubscriptionError::OutOfOrder { expected: position.offset, found: opened.start });
        }
        if opened.start == Offset::NONE {
            return Err(SubscriptionError::Unexpected("OPENED without an offset"));
        }
        if let Some(position) = &mut self.position {
            // Before TRUNCATED, this is the epoch of the last record that the log still has.
            position.epoch = position.epoch.min(opened.epoch);
        } else {
            self.position = Some(Position { log: opened.log, epoch: opened.epoch, offset: opened.start });
            self.last_time = Timestamp::MIN;
            let is_whole = opened.start == Offset::ZERO;
            (self.read, self.reported_digest) = (is_whole.then_some((Offset::ZERO, Digest::START)), None);
        }
        self.tail = opened.next;
        self.continues = false;
        self.batches = Some(BatchStream::new(opened.log.0));
        Ok(())
    }

    fn expected(&mut self) -> Result<&mut Position, SubscriptionError> {
        self.position.as_mut().ok_or(SubscriptionError::Unexpected("frame before OPENED"))
    }

    fn deliver_batch(&mut self, batch: Batch) -> Result<Delivery, SubscriptionError> {
        let (continues, last_time) = (self.continues, self.last_time);
        if batch.header().sparse && self.filter.is_none() {
            return Err(SubscriptionError::Unexpected("sparse batch in a stream without a filter"));
        }
        if batch.header().kind != BatchKind::Data {
            return Err(SubscriptionError::Unexpected("kind of batch"));
        }
        let position = self.expected()?;
        let header = batch.header();
        let from = position.offset;
        let fits = if continues { header.base_offset == from } else { header.base_offset <= from };
        if !fits || header.next_offset() <= from {
            return Err(SubscriptionError::OutOfOrder { expected: from, found: header.base_offset });
        }
        if header.epoch < position.epoch || (continues && header.base_time <= last_time) {
            return Err(SubscriptionError::GoesBack { at: header.base_offset });
        }
        position.offset = header.next_offset();
        position.epoch = header.epoch;
        self.read = self.read.and_then(|read| extend_digest(read, &batch));
        self.continues = true;
        self.last_time = header.last_time();
        self.tail = self.tail.max(header.next_offset());
        Ok(Delivery::Batch { batch, from })
    }

    fn deliver_gap(&mut self, gap: Gap) -> Result<Delivery, SubscriptionError> {
        self.check_between_batches("GAP within a batch")?;
        let position = self.expected()?;
        if gap.from != position.offset || gap.to <= gap.from || gap.to == Offset::NONE {
            return Err(SubscriptionError::OutOfOrder { expected: position.offset, found: gap.from });
        }
        // Epoch 0: the log no longer knows it, and that of the current position remains valid.
        if gap.epoch != Epoch(0) && gap.epoch < position.epoch {
            return Err(SubscriptionError::GoesBack { at: gap.to });
        }
        position.offset = gap.to;
        position.epoch = position.epoch.max(gap.epoch);
        self.read = None;
        self.continues = false;
        Ok(Delivery::Gap { from: gap.from, to: gap.to, why: gap.why })
    }

    fn deliver_truncated(&mut self, truncated: Truncated) -> Result<Delivery, SubscriptionError> {
        self.check_between_batches("TRUNCATED within a batch")?;
        let position = self.expected()?;
        if truncated.end >= position.offset {
            return Err(SubscriptionError::OutOfOrder { expected: position.offset, found: truncated.end });
        }
        position.offset = truncated.end;
        self.read = None;
        self.continues = false;
        self.last_time = Timestamp::MIN;
        Ok(Delivery::Truncated { epoch: truncated.epoch, end: truncated.end })
    }

    fn deliver_end(&mut self, end: End) -> Result<Option<Delivery>, SubscriptionError> {
        self.check_between_batches("END within a batch")?;
        let position = self.expected()?;
        match end {
            End::Sealed { final_offset } if final_offset == position.offset => {
                if let (Some((end, read)), Some(told)) = (self.read, self.reported_digest)
                    && end == final_offset
                    && read != told
                {
                    return Err(SubscriptionError::Digest { read, told });
                }
                self.over = true;
                Ok(Some(Delivery::Sealed { end: final_offset }))
            }
            End::Sealed { final_offset } => {
                Err(SubscriptionError::OutOfOrder { expected: position.offset, found: final_offset })
            }
            End::Closed => Ok(None),
        }
    }

    fn check_between_batches(&self, what: &'static str) -> Result<(), SubscriptionError> {
        match &self.batches {
            Some(batches) if batches.is_between_batches() => Ok(()),
            _ => Err(SubscriptionError::Unexpected(what)),
        }
    }

    /// The id of the log, once known.
    pub fn log(&self) -> Option<LogId> {
        self.position.map(|position| position.log)
    }
}

/// The digest after one more batch. After an interrupted stream, a batch may arrive again that is already
/// included.
fn extend_digest((end, digest): (Offset, Digest), batch: &Batch) -> Option<(Offset, Digest)> {
    let header = batch.header();
    if header.sparse {
        None
    } else if header.base_offset == end {
        Some((header.next_offset(), digest.with(header, batch.stored())))
    } else {
        (header.next_offset() == end).then_some((end, digest))
    }
}
