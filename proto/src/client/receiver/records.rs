//! Gives out the records of received batches, and the gaps, rollbacks and ends between them.

use super::{Receiver, Rollback};
use crate::batch::compression::CompressionError;
use crate::batch::{Batch, BatchError, RecordBatch, RecordView, Records};
use crate::client::{ClientError, Reconnect};
use crate::subscription::Delivery;
use crate::wire::GapReason;
use crate::{Epoch, Offset, Record, Timestamp};

/// The result of [`Receiver::advance`].
#[derive(Debug)]
#[doc(hidden)]
pub enum Step {
    /// There may be a record now.
    Again,
    /// Frames are needed first.
    Idle,
    /// Records are gone.
    Gap { from: Offset, to: Offset, why: GapReason },
    /// The log was rolled back by `lost` records that the receiver had passed. Their number is unknown for a restored cursor.
    Truncated { epoch: Epoch, end: Offset, lost: Option<u64> },
    /// The receiver has just reached the seal.
    Sealed { end: Offset },
    /// Nothing will follow.
    Over,
}

/// The batch whose records are being given out.
#[derive(Debug)]
pub(super) struct OpenBatch {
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
    pub(super) bytes: usize,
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

impl Receiver {
    /// The next record of the open batch. `None`: [`advance`](Self::advance) says what comes next.
    #[inline]
    #[doc(hidden)]
    pub fn next_record(&mut self, reconnect: &mut Reconnect) -> Option<Record> {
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
    #[doc(hidden)]
    pub fn next_view(&mut self) -> Option<RecordView<'_>> {
        let batch =
            self.batch.as_mut().filter(|batch| batch.end < self.next_awaited && !self.has_confirmed)?;
        let (offsets, times) = (batch.from..self.end_offset, self.start_time..self.end_time.time());
        let view =
            batch.records.next_if(|offset, time| offsets.contains(&offset) && times.contains(&time))?;
        (self.position.offset, self.position.epoch) = (view.offset.plus(1), batch.epoch);
        Some(view)
    }

    /// Adds up to `more` records of the open batch to `records`, which must have only the one that was given out last.
    #[doc(hidden)]
    pub fn fill(&mut self, records: &mut RecordBatch, more: usize, reconnect: &mut Reconnect) {
        let Some(batch) = &mut self.batch else { return };
        // Offsets and times rise, so these are after the start.
        let (end, end_time) = (self.end_offset, self.end_time.time());
        let Some((run, last)) = batch.records.take_run(more, |offset, time| offset < end && time < end_time)
        else {
            return;
        };
        (records.rest, self.position.offset) = (run, last.plus(1));
        if batch.end >= self.next_awaited {
            self.confirm(reconnect);
        }
    }

    /// Opens the next batch, or gives what comes in place of records.
    ///
    /// # Errors
    /// The stream failed. Report that to the connection's owner, then ask again.
    #[cold]
    #[doc(hidden)]
    pub fn advance(&mut self, reconnect: &mut Reconnect) -> Result<Step, ClientError> {
        if let Some(error) = self.batch.as_mut().and_then(|batch| batch.error.take()) {
            return self.skip_unreadable_batch(error, reconnect);
        }
        self.finish_batch(reconnect);
        if self.is_content_known && self.unconfirmed.is_some() {
            self.batch = self.unconfirmed.take();
            return Ok(Step::Again);
        }
        if self.has_reached_end() {
            self.finish(reconnect);
        }
        if self.is_over() {
            return Ok(Step::Over);
        }
        if !self.is_rejected {
            match self.incoming.next_delivery() {
                Ok(Some(delivery)) => return Ok(self.deliver(delivery, reconnect)),
                Ok(None) if self.has_reached_end() => return Ok(Step::Again),
                // The size of a batch larger than the window may be known now.
                Ok(None) => self.grant(reconnect),
                Err(error) => return Err(self.reject(error)),
            }
        }
        Ok(Step::Idle)
    }

    fn deliver(&mut self, delivery: Delivery, reconnect: &mut Reconnect) -> Step {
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
                Step::Again
            }
            Delivery::Gap { from, to, why } => {
                self.update_position(reconnect);
                Step::Gap { from, to, why }
            }
            Delivery::Truncated { epoch, end } => {
                let is_known = self.position.before_restore().is_none();
                let lost = is_known.then(|| self.position.offset.0.saturating_sub(end.0));
                self.update_position(reconnect);
                self.rollback = Rollback::No;
                if !self.follow {
                    self.end_offset = self.end_offset.min(self.tail());
                }
                Step::Truncated { epoch, end, lost }
            }
            Delivery::Sealed { end } => {
                self.is_sealed = true;
                self.finish(reconnect);
                Step::Sealed { end }
            }
        }
    }

    /// True if no record follows that is wanted.
    #[inline]
    #[doc(hidden)]
    pub fn has_reached_end(&self) -> bool {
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
    ) -> Result<Step, ClientError> {
        if let BatchError::Compression(CompressionError::Without(_)) = error {
            // The batch is fine: a program built with this compression can continue from here.
            self.is_rejected = true;
            self.batch = None;
            return Err(ClientError::Compression(error));
        }
        let from = self.position.offset;
        self.finish_batch(reconnect);
        tracing::warn!(channel = %self.name(), from = from.0, %error, "skipped a batch whose records cannot be read");
        Ok(Step::Gap { from, to: self.position.offset, why: GapReason::Damaged })
    }

    /// Takes the position from the incoming side: no batch is open.
    fn update_position(&mut self, reconnect: &mut Reconnect) {
        if let Some(position) = self.incoming.position() {
            (self.position, self.has_position) = (position, true);
        }
        self.confirm(reconnect);
    }

    /// True if a RECEIVED frame was queued since the last call: the sender waits for it.
    #[inline]
    #[doc(hidden)]
    pub fn take_confirmed(&mut self) -> bool {
        self.has_confirmed && std::mem::take(&mut self.has_confirmed)
    }

    /// Sends RECEIVED if the sender waits for it and the user has all records before the position. Records at the end of a
    /// batch that the filter removed count as received.
    #[cold]
    pub(super) fn confirm(&mut self, reconnect: &mut Reconnect) {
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
}
