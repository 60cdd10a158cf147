//! The frames of a publisher's stream and requests. Tells the queue and the program what the publication makes of them.

use std::ops::Range;

use netchan_proto::client::{ClientError, PublisherEvent};
use netchan_proto::conn::Event as Frame;
use netchan_proto::limits::CREDIT_WINDOW;
use netchan_proto::wire::{ErrorFrame, PublishOpened, Reply, StreamId};
use netchan_proto::{ErrorCode, Instant};
use netchan_store::AppendError;

use super::queue::{Producer, ReplyValue, RequestKind, closed};
use super::stream::PublisherStream;
use crate::client::failure::client_error;
use crate::client::reconnect::Reconnect;
use crate::error::{Error, ErrorKind};
use crate::event::Event;

impl PublisherStream {
    /// # Errors
    /// The connection has failed, or the stream has to be opened again. The link decides what follows.
    pub(super) fn on_frame(
        &mut self,
        frame: Frame,
        reconnect: &mut Reconnect,
        now: Instant,
    ) -> Result<(), ClientError> {
        self.is_due = true;
        if !matches!(&frame, Frame::StreamError(_, error) if error.code == ErrorCode::GOING_AWAY) {
            self.patience.on_served();
        }
        match frame {
            Frame::StreamError(id, error) if self.publication.stream_id() != Some(id) => {
                let error = Error::refusal(error.code, error.at, &error.text, &self.queue.name);
                self.on_reply(id, Err(error.with_peer(self.peer)));
            }
            Frame::Reply(id, Reply::Stat(info)) => self.on_reply(id, Ok(ReplyValue::Info(Box::new(info)))),
            Frame::Reply(id, Reply::Done(done)) => {
                let reply = done.final_offset.map(ReplyValue::Sealed).ok_or_else(|| {
                    let text = "the node sealed the channel, but did not report the final offset";
                    Error::new(ErrorKind::Protocol, text).of(&self.queue.name)
                });
                self.on_reply(id, reply);
            }
            frame => {
                let was_open = !self.publication.is_opening();
                return self.pass_on(frame, reconnect, now).or_else(|error| self.on_error(error, was_open));
            }
        }
        Ok(())
    }

    fn pass_on(&mut self, frame: Frame, reconnect: &mut Reconnect, now: Instant) -> Result<(), ClientError> {
        let event = self.publication.on_frame(frame, self.queue.next_sequence(), reconnect, now)?;
        let Some(event) = event else { return Ok(()) };
        if !matches!(event, PublisherEvent::Opened { .. }) || self.is_drained() {
            self.mark_progress();
        }
        match event {
            PublisherEvent::Opened { opened, lost } => self.on_opened(opened, lost, reconnect),
            PublisherEvent::Acknowledged(ack) => self.queue.acknowledge(&ack),
            PublisherEvent::Closed => self.finish(closed(&self.queue.name)),
            PublisherEvent::Noted { next } => self.queue.on_append_reply(Ok(next)),
            PublisherEvent::Conflict { next } => {
                self.queue
                    .on_append_reply(Err(Error::from(AppendError::Conflict { next }).of(&self.queue.name)));
            }
            _ => {}
        }
        let freed = self.publication.take_freed();
        if freed > 0 {
            let window = self.grown_window(reconnect);
            self.queue.release(freed, window);
            self.speed.on_acknowledged(freed, now);
        }
        Ok(())
    }

    /// The bytes that the node lets be on their way, or 0 if it has never granted more than a first window. It does that only over a
    /// long round trip, so a near node with a slow disk does not make the queue grow.
    fn grown_window(&mut self, reconnect: &mut Reconnect) -> usize {
        let stream = self.publication.stream_id().zip(reconnect.connection());
        let credit = stream.map_or(0, |(id, connection)| connection.credit(id));
        self.is_distant |= credit > CREDIT_WINDOW;
        let window = credit.saturating_add(self.publication.in_flight() as u64).min(self.max_window);
        if self.is_distant { usize::try_from(window).unwrap_or(usize::MAX) } else { 0 }
    }

    fn on_opened(&mut self, opened: PublishOpened, lost: Option<Range<u64>>, reconnect: &mut Reconnect) {
        let PublishOpened { log, durability, next_sequence, note, known, rules, .. } = opened;
        let has_moved = std::mem::take(&mut self.is_moving);
        self.queue.set_log(log);
        if !std::mem::replace(&mut self.was_opened, true) {
            self.queue.events.push(Event::Opened { log, durability });
            self.queue.set_first_end(known.map(|known| known.end));
        } else if !has_moved {
            self.queue.events.push(Event::Resumed { at: next_sequence });
        }
        reconnect.connection().inspect(|connection| self.queue.set_serves(connection.peer_serves()));
        // Before `begin`, which lets appends and the records of a named producer in.
        match self.broken_rule.take() {
            _ if rules != self.queue.announced() => {
                self.queue.set_rules(rules, || self.publication.take_back())
            }
            Some(why) => return self.finish(why),
            None => {}
        }
        self.queue.begin(Producer { id: self.queue.producer, next_sequence, note });
        if let Some(lost) = lost {
            self.queue.events.push(Event::RolledBack { from: lost.start, to: lost.end });
            self.queue.mark_lost(lost);
        }
        self.queue.acknowledge_until(next_sequence);
        // A node that has forgotten this producer reports 0, and sends no more acknowledgements for its earlier records.
        self.queue.acknowledge_until(self.publication.durable());
    }

    fn on_reply(&mut self, id: StreamId, reply: Result<ReplyValue, Error>) {
        let Some(index) = self.requests.iter().position(|request| request.stream == Some(id)) else { return };
        let request = self.requests.swap_remove(index);
        if request.kind == RequestKind::Seal {
            // If sealing failed, records are accepted again.
            let refusal = match &reply {
                Ok(ReplyValue::Sealed(at)) => {
                    self.is_sealed = true;
                    let text = format!("the channel is sealed at offset {at}; the record was not sent",);
                    Some(Error::new(ErrorKind::Sealed, text).of(&self.queue.name))
                }
                _ => None,
            };
            self.queue.set_refusal(refusal);
        }
        request.reply.send(reply);
    }

    fn may_be_new_rule(&self, code: ErrorCode) -> bool {
        matches!(code, ErrorCode::DENIED | ErrorCode::CONTENT)
            && self.broken_rule.is_none()
            && self.publication.has_records()
            && !self.queue.can_resume()
    }

    fn on_error(&mut self, error: ClientError, was_open: bool) -> Result<(), ClientError> {
        let why = client_error(&error, &self.queue.name);
        if let (ClientError::Refused(error), ErrorKind::DiskFull) = (&error, why.kind()) {
            self.queue.set_shortage(&error.text);
        }
        match &error {
            ClientError::Connection(_) => return Err(error),
            ClientError::Refused(error) if error.code == ErrorCode::SEALED && self.is_drained() => {
                // No record is lost. The publisher stays for requests.
                self.is_sealed = true;
                self.queue.set_refusal(Some(why));
            }
            ClientError::Refused(refusal) if was_open && self.may_be_new_rule(refusal.code) => {
                self.broken_rule = Some(why);
                return Err(ClientError::Refused(ErrorFrame { retryable: true, ..refusal.clone() }));
            }
            _ if error.is_retryable() => return Err(error),
            _ => self.finish(why),
        }
        Ok(())
    }
}
