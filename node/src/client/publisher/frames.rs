//! The driven half of a publisher: frames, and failures of its stream and its connection.
//!
//! Owns the decision which errors another connection may cure, and which end the publisher.

use netchan_proto::conn::{ConnectionError, Event as Frame};
use netchan_proto::limits::MAX_PRODUCERS;
use netchan_proto::wire::{ErrorFrame, PublishAck, PublishNote, PublishOpened, Reply, StreamId};
use netchan_proto::{Durability, ErrorCode, Instant, Offset};

use super::driver::{OpenedChannel, Outgoing, PublisherCore, Stream};
use super::queue::{Producer, ReplyValue, RequestKind, closed};
use crate::error::{Error, ErrorKind};
use crate::event::Event;
use crate::machine::{connection_error, is_final};

impl PublisherCore {
    /// Handles one frame of the connection. `false`: there is none.
    pub(super) fn take_frame(&mut self, now: Instant) -> bool {
        match self.reconnect.poll_frame(now) {
            Some(Ok(frame)) => self.on_frame(frame, now),
            Some(Err(error)) => self.on_failure(&error, now),
            None => return false,
        }
        true
    }

    fn on_frame(&mut self, frame: Frame, now: Instant) {
        let stream = self.stream.map(|stream| stream.id);
        match frame {
            Frame::Ready(peer) => {
                if let Err(why) = self.chosen.check_peer(peer.node, &self.open.name) {
                    return self.reconnect.restart(why, now);
                }
                self.queue.events.push(Event::Connected { node: peer.node });
                let connection = self.reconnect.connection();
                let id = connection.and_then(|connection| connection.publish_open(&self.open).ok());
                self.stream = id.map(|id| Stream { id, is_opened: false, is_closing: false });
            }
            Frame::GoAway(go_away) => self.queue.events.push(Event::GoingAway { drain: go_away.drain }),
            Frame::PublishOpened(id, opened) if stream == Some(id) => {
                self.stream = Some(Stream { id, is_opened: true, is_closing: false });
                self.reconnect.mark_useful(now);
                self.on_opened(opened);
            }
            Frame::PublishAck(id, ack) if stream == Some(id) => self.on_ack(&ack, now),
            Frame::End(id, _) if stream == Some(id) => self.finish(closed(&self.open.name)),
            Frame::StreamError(id, error) if stream == Some(id) => self.on_stream_error(&error, now),
            Frame::StreamError(id, error) => {
                let error = Error::of_code(error.code, error.at, &error.text, &self.open.name);
                self.on_reply(id, Err(error));
            }
            Frame::Reply(id, Reply::Stat(info)) => self.on_reply(id, Ok(ReplyValue::Info(Box::new(info)))),
            Frame::Reply(id, Reply::Done(done)) => {
                let reply = done.final_offset.map(ReplyValue::Sealed).ok_or_else(|| {
                    let text = "the node sealed the channel, but did not report the final offset";
                    Error::new(ErrorKind::Protocol, text).about(&self.open.name)
                });
                self.on_reply(id, reply);
            }
            // For a stream that was closed here; or a request of the peer, which the connection has refused.
            _ => {}
        }
    }

    fn on_opened(&mut self, opened: PublishOpened) {
        let name = self.open.name.clone();
        // The log has all records of this producer before this sequence.
        let reported = opened.next_sequence;
        tracing::debug!(
            channel = %name, producer = %self.open.producer, next = reported, epoch = opened.epoch.0, "PUBLISH_OPENED"
        );
        let event = match &self.channel {
            None => Event::Opened { log: opened.log, durability: opened.durability },
            Some(channel) if channel.log == opened.log => Event::Resumed { at: reported },
            Some(_) => {
                let text = "the channel was deleted and created again: start the sender again to send to the new one";
                return self.finish(Error::of_code(ErrorCode::OTHER_LOG, None, text, name));
            }
        };
        if self.queue.next_sequence().is_some_and(|next| reported > next) {
            let text = format!(
                "{name}: the channel has records of this producer up to sequence {reported}, which were not sent here: \
                 another program uses the same producer id, or this one has to resume"
            );
            return self.finish(Error::new(ErrorKind::Superseded, text));
        }
        let is_forgotten = self.is_forgotten(&opened);
        let first_unacked = self.outgoing.iter().find_map(|item| match item {
            Outgoing::Batch(batch) => Some(batch.first),
            Outgoing::Note(_) => None,
        });
        let first_kept = first_unacked.unwrap_or(self.queue.written());
        // Checked before the note, which a restore sets back too. No other program lowers the sequence.
        if self.can_resume && reported < first_kept && !is_forgotten {
            let text = format!(
                "{name}: the node has lost at least {} of the records of this sender that it had acknowledged, because it lost power or a backup was \
                 restored: start the sender again, which sends them again as far as its input still has them",
                first_kept - reported
            );
            return self.finish(Error::new(ErrorKind::Config, text));
        }
        if self.channel.is_none() {
            let first = PublishNote { next_sequence: reported, note: opened.note.clone() };
            self.notes.push(first, reported);
        } else if !opened.note.bytes().is_empty()
            && !is_forgotten
            && !self.notes.allow(&opened.note, reported)
        {
            // The sequence numbers alone may look right, and the records of the other program would pass for those of this one.
            let text = format!(
                "{name}: another program uses the same producer id, or the node was restored from a backup"
            );
            return self.finish(Error::new(ErrorKind::Superseded, text));
        }
        let in_doubt = self.queue.in_doubt();
        if is_forgotten && !in_doubt.is_empty() {
            let text = format!(
                "{name}: the node no longer knows this producer, because up to {MAX_PRODUCERS} others have published since the \
                 connection was lost; records {} to {} of this sender may be in the channel, and were not sent again",
                in_doubt.start,
                in_doubt.end - 1
            );
            return self.finish(Error::new(ErrorKind::Forgotten, text));
        }
        self.channel = Some(OpenedChannel {
            log: opened.log,
            durability: opened.durability,
            unacked_from: opened.known.map_or(Offset::ZERO, |known| known.end),
        });
        self.needs_note &= reported == 0 && opened.note.bytes().is_empty();
        self.queue.events.push(event);
        let acknowledged = self.queue.next_sequence().map(|_| self.queue.written().max(first_kept));
        self.queue.begin(Producer { id: self.open.producer, next_sequence: reported, note: opened.note });
        if reported < first_kept && !is_forgotten {
            // Records that the node acknowledged as written, and lost with its power. They are not kept here any more.
            self.queue.events.push(Event::RolledBack { from: reported, to: first_kept });
            self.queue.mark_lost(reported..first_kept);
        } else if acknowledged.is_some_and(|acknowledged| reported > acknowledged) {
            // Records had arrived, and only their acknowledgements were lost.
            self.reconnect.mark_progress();
        }
        // PUBLISH_OPENED promises that all records in the log are durable.
        self.queue.acknowledge_until(reported);
        self.drop_acknowledged(reported, self.outgoing.len());
    }

    /// Whether the log may have records of this producer although the node reports none.
    fn is_forgotten(&self, opened: &PublishOpened) -> bool {
        let Some(channel) = self.channel.filter(|_| opened.next_sequence == 0) else { return false };
        match opened.known {
            Some(known) => known.from > channel.unacked_from,
            // An older node does not say whom it has forgotten. It does not lose durable records, though.
            None => self.queue.durable() > 0,
        }
    }

    fn on_ack(&mut self, ack: &PublishAck, now: Instant) {
        let end = ack.first_sequence.saturating_add(ack.count);
        let sent = self.outgoing.iter().take(self.sent).rev().find_map(|item| match item {
            Outgoing::Batch(batch) => Some(batch.end),
            Outgoing::Note(_) => None,
        });
        if end > sent.unwrap_or(0).max(self.queue.written()) {
            if let Some(connection) = self.reconnect.connection() {
                let text = "PUBLISH_ACK for records that were not published";
                tracing::warn!(channel = %self.open.name, end, "{text}");
                let error = connection.close_with(ErrorCode::PROTOCOL, text);
                self.on_failure(&error, now);
            }
            return;
        }
        self.reconnect.mark_progress();
        if let (Some(channel), Some(offset)) = (&mut self.channel, ack.first_offset) {
            channel.unacked_from = channel.unacked_from.max(offset.plus(ack.count));
        }
        let acknowledged = self.queue.acknowledge(ack);
        tracing::trace!(
            channel = %self.open.name, first = ack.first_sequence, count = ack.count, level = ?ack.level, "PUBLISH_ACK"
        );
        let is_sync = self.channel.is_none_or(|channel| channel.durability == Durability::Sync);
        let done = if is_sync { acknowledged.durable } else { acknowledged.written };
        self.drop_acknowledged(done, self.sent);
    }

    /// Drops those of the first `count` outgoing batches that end at `done` or before, and the notes before them: the node has
    /// them.
    fn drop_acknowledged(&mut self, done: u64, count: usize) {
        let is_done = |item: &Outgoing| matches!(item, Outgoing::Batch(batch) if batch.end <= done);
        let Some(last) = self.outgoing.iter().take(count).rposition(is_done) else { return };
        self.sent = self.sent.saturating_sub(last + 1);
        let freed = self.outgoing.drain(..=last).map(|item| match item {
            Outgoing::Batch(batch) => batch.cost,
            Outgoing::Note(_) => 0,
        });
        self.queue.release(freed.sum());
    }

    fn on_reply(&mut self, id: StreamId, reply: Result<ReplyValue, Error>) {
        let Some(index) = self.requests.iter().position(|request| request.stream == Some(id)) else { return };
        let request = self.requests.swap_remove(index);
        if request.kind == RequestKind::Seal {
            // If sealing failed, records are accepted again.
            let refusal = match &reply {
                Ok(ReplyValue::Sealed(at)) => {
                    self.is_sealed = true;
                    let text = format!(
                        "{}: the channel is sealed at offset {at}; the record was not sent",
                        self.open.name
                    );
                    Some(Error::new(ErrorKind::Sealed, text))
                }
                _ => None,
            };
            self.queue.set_refusal(refusal);
        }
        request.reply.send(reply);
    }

    fn on_stream_error(&mut self, error: &ErrorFrame, now: Instant) {
        let why = Error::of_code(error.code, error.at, &error.text, &self.open.name);
        tracing::debug!(channel = %self.open.name, code = %error.code, text = error.text, "the stream failed");
        self.stream = None;
        if error.code == ErrorCode::SEALED && self.is_drained() {
            // No record is lost. The publisher stays for requests.
            self.is_sealed = true;
            return self.queue.set_refusal(Some(why));
        }
        // The error answers a batch or a note. A batch before that one may have come before the seal.
        let mut before_last = self.outgoing.iter().take(self.sent.saturating_sub(1));
        if error.code == ErrorCode::SEALED
            && self.sent == self.outgoing.len()
            && before_last.all(|item| matches!(item, Outgoing::Note(_)))
        {
            self.queue.clear_doubt();
        }
        if !(error.retryable || error.code.is_retryable()) {
            return self.finish(why);
        }
        self.forget_connection();
        self.reconnect.restart(why, now);
    }

    /// The connection failed.
    pub(super) fn on_failure(&mut self, error: &ConnectionError, now: Instant) {
        self.forget_connection();
        let why = connection_error(error, &self.open.name);
        if is_final(error) {
            self.finish(why);
        } else {
            self.reconnect.fail(why, now);
        }
    }
}
