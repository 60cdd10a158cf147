//! Frames of a publisher's stream: the point at which to continue, acknowledgements, and errors.

use super::{OpenedChannel, Outgoing, Publication, Stream, Written};
use crate::client::error::is_refusal_of_data;
use crate::client::{ClientError, PublisherEvent, Reconnect};
use crate::conn::{Connection, ConnectionError, Event};
use crate::wire::{AckLevel, ErrorFrame, PublishAck, PublishNote, PublishOpened};
use crate::{Durability, ErrorCode, Instant, Offset, Settings};

impl Publication {
    /// Handles a frame of the connection. `next` is the next sequence of the outbox.
    ///
    /// # Errors
    /// The stream or the connection has failed.
    pub fn on_frame(
        &mut self,
        frame: Event,
        next: Option<u64>,
        reconnect: &mut Reconnect,
        now: Instant,
    ) -> Result<Option<PublisherEvent>, ClientError> {
        let Some(connection) = reconnect.connection() else { return Ok(None) };
        let stream = self.stream_id();
        match frame {
            Event::Ready(_) => {
                self.open(connection);
                Ok(None)
            }
            Event::PublishOpened(id, opened) if stream == Some(id) => {
                self.stream = Some(Stream { id, is_opened: true, is_closing: false });
                reconnect.mark_useful(now);
                self.on_opened(opened, next, reconnect).map(Some)
            }
            Event::PublishAck(id, ack) if stream == Some(id) => {
                self.on_ack(&ack, connection).map_err(ClientError::Connection)?;
                reconnect.mark_progress();
                Ok(Some(PublisherEvent::Acknowledged(ack)))
            }
            Event::AppendReply(id, next) if stream == Some(id) => {
                let event = self.on_append_reply(next, connection).map_err(ClientError::Connection)?;
                reconnect.mark_progress();
                Ok(Some(event))
            }
            Event::End(id, _) if stream == Some(id) => Ok(Some(PublisherEvent::Closed)),
            Event::StreamError(id, error) if stream == Some(id) => Err(self.on_stream_error(error)),
            // For a stream that was closed here; or a request of the peer, which the connection has refused.
            _ => Ok(None),
        }
    }

    fn on_opened(
        &mut self,
        opened: PublishOpened,
        next: Option<u64>,
        reconnect: &mut Reconnect,
    ) -> Result<PublisherEvent, ClientError> {
        // The log has all records of this producer before this sequence.
        let reported = opened.next_sequence;
        tracing::debug!(
            channel = %self.open.name, producer = %self.open.producer, next = reported,
            epoch = opened.epoch.0, "PUBLISH_OPENED"
        );
        if self.channel.is_some_and(|channel| channel.log != opened.log) {
            return Err(ClientError::Recreated);
        }
        // No append is stored in part. The node would refuse this one on every connection.
        let splits_append = self.outgoing.iter().any(|item| match item {
            Outgoing::Append(append) => append.first_sequence < reported && reported < append.sequences().end,
            _ => false,
        });
        let own_end = match self.can_resume && self.channel.is_some() {
            true => Some(self.superseded_at.take().unwrap_or(self.unsent)),
            false => next,
        };
        if splits_append || own_end.is_some_and(|end| reported > end) {
            return Err(ClientError::ForeignRecords { next_sequence: reported });
        }
        // An operator who changes the channel from now on means it for running publishers too. A lost connection must not end them.
        self.open.required = Settings::default();
        let hides_unacked = self.may_hide_unacked(&opened);
        let origin = self.channel.map_or(Offset::ZERO, |channel| channel.origin);
        let forgotten_before =
            opened.known.map(|known| known.from).filter(|from| reported == 0 && *from > origin);
        let acked_before = self.channel.and_then(|channel| channel.acked_before);
        let is_forgotten = hides_unacked || (acked_before.is_some() && acked_before <= forgotten_before);
        self.requeue_written(&opened, origin);
        let first_unacked = self.outgoing.iter().find_map(Outgoing::batch).map(|batch| batch.first);
        let first_kept = first_unacked.unwrap_or(self.written);
        // Checked before the note, which a restore sets back too. No other program lowers the sequence.
        if self.can_resume && reported < first_kept && !is_forgotten {
            return Err(ClientError::RecordsLost { count: first_kept - reported });
        }
        if self.channel.is_none() {
            let first = PublishNote { next_sequence: reported, note: opened.note.clone() };
            self.notes.push(first, reported);
        } else if !opened.note.bytes().is_empty()
            && !is_forgotten
            && !self.notes.allow(&opened.note, reported)
        {
            // The sequence numbers alone may look right, and the records of the other program would pass for those of this one.
            return Err(ClientError::ForeignNote);
        }
        // A batch is sent again as a whole, and only a node that knows this producer skips the part that it has.
        let would_double = forgotten_before.is_some() && first_kept < self.written;
        if (hides_unacked || would_double) && self.written < self.unsent {
            return Err(ClientError::Forgotten { in_doubt: self.written..=self.unsent - 1 });
        }
        self.channel = Some(OpenedChannel {
            log: opened.log,
            durability: opened.durability,
            // After a rollback, its records may get lower offsets than before.
            origin: opened.known.map_or(Offset::ZERO, |known| origin.min(known.end)),
            unacked_from: opened.known.map_or(Offset::ZERO, |known| known.end),
            acked_before: match self.channel {
                _ if reported <= self.written => acked_before,
                // This frame acknowledges records without their offsets: takes the lowest possible (NC-PUB-057).
                Some(earlier) => opened.known.map(|_| earlier.unacked_from.plus(reported - self.written)),
                None => opened.known.map(|known| known.end),
            },
        });
        self.needs_note &= reported == 0 && opened.note.bytes().is_empty();
        // The node acknowledged these as written, and lost them with its power. They are not kept here any more.
        let lost = (reported < first_kept && !is_forgotten).then_some(reported..first_kept);
        if next.is_none() {
            self.unsent = reported;
        } else if reported > self.written.max(first_kept) {
            // Records had arrived, and only their acknowledgements were lost.
            reconnect.mark_progress();
        }
        // PUBLISH_OPENED promises that all records in the log are durable.
        let stored = if is_forgotten { self.written } else { reported };
        (self.written, self.durable) = (self.written.max(stored), self.durable.max(stored));
        self.drop_acknowledged(reported, self.outgoing.len());
        Ok(PublisherEvent::Opened { opened, lost })
    }

    /// Puts the kept records that the node has lost before the unacknowledged ones.
    fn requeue_written(&mut self, opened: &PublishOpened, origin: Offset) {
        let Some(lost) = self.kept.as_mut().map(|kept| kept.take(opened.next_sequence)) else { return };
        // A node that has forgotten this producer would store them twice.
        let knows_all = opened.known.map_or(self.durable == 0, |known| known.from <= origin);
        if opened.next_sequence > 0 || knows_all {
            for batch in lost.into_iter().rev() {
                self.written = batch.first;
                self.outgoing.push_front(Outgoing::Batch(batch));
            }
        }
    }

    /// True if the log may have unacknowledged records of this producer although the node reports none.
    fn may_hide_unacked(&self, opened: &PublishOpened) -> bool {
        let Some(channel) = self.channel.filter(|_| opened.next_sequence == 0) else { return false };
        match opened.known {
            Some(known) => known.from > channel.unacked_from,
            // An older node does not say whom it has forgotten. It does not lose durable records, though.
            None => self.durable > 0,
        }
    }

    fn on_ack(&mut self, ack: &PublishAck, connection: &mut Connection) -> Result<(), ConnectionError> {
        let end = ack.first_sequence.saturating_add(ack.count);
        let sent =
            self.outgoing.iter().take(self.sent).rev().find_map(Outgoing::batch).map(|batch| batch.end);
        if end > sent.unwrap_or(0).max(self.written) {
            let text = "PUBLISH_ACK for records that were not published";
            tracing::warn!(channel = %self.open.name, end, "{text}");
            return Err(connection.close_with(ErrorCode::PROTOCOL, text));
        }
        if let (Some(channel), Some(offset)) = (&mut self.channel, ack.first_offset) {
            channel.unacked_from = channel.unacked_from.max(offset.plus(ack.count));
            if ack.first_sequence == 0 {
                channel.origin = offset;
            }
            channel.acked_before = Some(channel.unacked_from);
        }
        self.written = self.written.max(end);
        if ack.level == AckLevel::Durable {
            self.durable = self.durable.max(end);
        }
        tracing::trace!(
            channel = %self.open.name, first = ack.first_sequence, count = ack.count, level = ?ack.level, "PUBLISH_ACK"
        );
        let is_sync = self.channel.is_none_or(|channel| channel.durability == Durability::Sync);
        let done = if is_sync { self.durable } else { self.written };
        self.drop_acknowledged(done, self.sent);
        if let Some(kept) = &mut self.kept {
            kept.trim(self.durable);
        }
        Ok(())
    }

    /// Drops those of the first `count` outgoing batches that end at `done` or before, and the notes before them: the node has
    /// them.
    fn drop_acknowledged(&mut self, done: u64, count: usize) {
        let is_done = |item: &Outgoing| matches!(item, Outgoing::Batch(batch) if batch.end <= done);
        let Some(last) = self.outgoing.iter().take(count).rposition(is_done) else { return };
        self.drop_first(last + 1);
    }

    fn drop_first(&mut self, count: usize) {
        self.sent = self.sent.saturating_sub(count);
        for item in self.outgoing.drain(..count) {
            if let Some(batch) = item.batch() {
                self.freed += batch.cost;
                self.flight.on_acknowledged(batch.bytes.len());
            }
            if let Some(kept) = &mut self.kept {
                kept.push(item);
            }
        }
    }

    /// Handles APPEND_REPLY. All records before its append are acknowledged, and nothing is sent after that.
    fn on_append_reply(
        &mut self,
        next: Offset,
        connection: &mut Connection,
    ) -> Result<PublisherEvent, ConnectionError> {
        let is_sent = self.sent == self.outgoing.len();
        let event = match self.outgoing.iter().find(|item| !matches!(item, Outgoing::Note(_))) {
            Some(Outgoing::Append(append)) if is_sent && append.count == 0 => {
                self.notes.confirm_last();
                PublisherEvent::Noted { next }
            }
            Some(Outgoing::Append(append))
                if is_sent && append.has_condition() && self.written <= append.first_sequence =>
            {
                if append.note.is_some() {
                    self.notes.refuse_last();
                }
                self.unsent = append.first_sequence;
                PublisherEvent::Conflict { next }
            }
            _ => return Err(connection.close_with(ErrorCode::PROTOCOL, "APPEND_REPLY answers no append")),
        };
        self.drop_first(self.sent);
        // The sequences of a refused append are used again.
        self.kept = self.kept.take().map(|_| Written::default());
        Ok(event)
    }

    fn on_stream_error(&mut self, error: ErrorFrame) -> ClientError {
        tracing::debug!(channel = %self.open.name, code = %error.code, text = error.text, "the stream failed");
        self.stream = None;
        if is_refusal_of_data(error.code) {
            self.flight.on_refused();
        }
        if error.code == ErrorCode::SUPERSEDED
            && self.outgoing.iter().any(|item| matches!(item, Outgoing::Append(_)))
        {
            self.superseded_at = Some(self.written);
        }
        // The error answers a batch or a note. A batch before that one may have come before the seal.
        let mut before_last = self.outgoing.iter().take(self.sent.saturating_sub(1));
        if error.code == ErrorCode::SEALED
            && self.sent == self.outgoing.len()
            && before_last.all(|item| item.batch().is_none())
        {
            self.unsent = self.written;
        }
        ClientError::Refused(error)
    }
}
