//! The driven half of a publisher: frames, and failures of its stream and its connection.
//!
//! Tells the queue and the program what the publication makes of them.

use std::ops::Range;

use netchan_proto::client::{ClientError, PublisherEvent};
use netchan_proto::conn::{ConnectionError, Event as Frame};
use netchan_proto::wire::{PublishOpened, Reply, StreamId};
use netchan_proto::{ErrorCode, Instant};
use netchan_store::AppendError;

use super::driver::PublisherCore;
use super::queue::{Producer, ReplyValue, RequestKind, closed};
use crate::client::failure::client_error;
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
        match frame {
            Frame::Ready(peer) => {
                if let Err(why) = self.chosen.check_peer(peer.node, &self.queue.name) {
                    return self.reconnect.restart(why, now);
                }
                self.queue.events.push(Event::Connected { node: peer.node });
                self.pass_on(frame, now);
            }
            Frame::GoAway(go_away) => self.queue.events.push(Event::GoingAway { drain: go_away.drain }),
            Frame::StreamError(id, error) if self.publication.stream_id() != Some(id) => {
                let error = Error::refusal(error.code, error.at, &error.text, &self.queue.name);
                self.on_reply(id, Err(self.reconnect.name_peer(error)));
            }
            Frame::Reply(id, Reply::Stat(info)) => self.on_reply(id, Ok(ReplyValue::Info(Box::new(info)))),
            Frame::Reply(id, Reply::Done(done)) => {
                let reply = done.final_offset.map(ReplyValue::Sealed).ok_or_else(|| {
                    let text = "the node sealed the channel, but did not report the final offset";
                    Error::new(ErrorKind::Protocol, text).of(&self.queue.name)
                });
                self.on_reply(id, reply);
            }
            frame => self.pass_on(frame, now),
        }
    }

    fn pass_on(&mut self, frame: Frame, now: Instant) {
        match self.publication.on_frame(frame, self.queue.next_sequence(), &mut self.reconnect, now) {
            Ok(Some(PublisherEvent::Opened { opened, lost })) => self.on_opened(opened, lost),
            Ok(Some(PublisherEvent::Acknowledged(ack))) => self.queue.acknowledge(&ack),
            Ok(Some(PublisherEvent::Closed)) => self.finish(closed(&self.queue.name)),
            Ok(Some(PublisherEvent::Noted { next })) => self.queue.on_append_reply(Ok(next)),
            Ok(Some(PublisherEvent::Conflict { next })) => {
                self.queue
                    .on_append_reply(Err(Error::from(AppendError::Conflict { next }).of(&self.queue.name)));
            }
            Ok(_) => {}
            Err(error) => self.on_error(&error, now),
        }
        let freed = self.publication.take_freed();
        if freed > 0 {
            self.queue.release(freed);
        }
    }

    fn on_opened(&mut self, opened: PublishOpened, lost: Option<Range<u64>>) {
        let PublishOpened { log, durability, next_sequence, note, .. } = opened;
        self.queue.events.push(if self.was_opened {
            Event::Resumed { at: next_sequence }
        } else {
            Event::Opened { log, durability }
        });
        self.was_opened = true;
        self.queue.set_serves_appends(self.reconnect.connection().is_some_and(|it| it.peer_serves().appends));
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

    pub(super) fn on_error(&mut self, error: &ClientError, now: Instant) {
        let why = client_error(error, &self.queue.name);
        if let (ClientError::Refused(error), ErrorKind::DiskFull) = (error, why.kind()) {
            self.queue.set_shortage(&error.text);
        }
        match error {
            ClientError::Connection(error) => self.on_failure(error, now),
            ClientError::Refused(error) if error.code == ErrorCode::SEALED && self.is_drained() => {
                // No record is lost. The publisher stays for requests.
                self.is_sealed = true;
                self.queue.set_refusal(Some(why));
            }
            _ if error.is_retryable() => {
                self.forget_connection();
                self.reconnect.restart(why, now);
            }
            _ => self.finish(why),
        }
    }

    /// The connection failed.
    pub(super) fn on_failure(&mut self, error: &ConnectionError, now: Instant) {
        self.forget_connection();
        let why = connection_error(error, &self.queue.name);
        if is_final(error) {
            self.finish(why);
        } else {
            self.reconnect.fail(why, now);
        }
    }
}
