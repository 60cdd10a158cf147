//! The driven half of a publisher: sends batches, and keeps them until they are acknowledged.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;
use netchan_proto::batch::{BatchBuilder, Stamp};
use netchan_proto::conn::Connection;
use netchan_proto::wire::{Note, PublishNote, PublishOpen, Request, Roles, StreamId};
use netchan_proto::{Durability, Epoch, Instant, LogId, Offset, ProducerId, Side};

use super::handle::Publisher;
use super::options::PublisherOptions;
use super::queue::{ChannelReply, ChannelRequest, Item, RequestKind, SendQueue, closed};
use super::stored_notes::StoredNotes;
use crate::client::chosen_log::ChosenLog;
use crate::client::reconnect::{Passed, Reconnect};
use crate::core::node::NodeCore;
use crate::error::{Error, ErrorKind};
use crate::event::Event;
use crate::machine::{ConnectingMachine, DisconnectReason, Machine};

/// Frames that one [`Machine::work`] handles, and batches that it sends, before it yields.
const WORK_BUDGET: usize = 256;

/// Notes that the node may not have stored yet. It syncs its log for each, and may refuse the 64th (spec NC-PUB-031).
const MAX_NOTES: usize = 32;

/// A batch that is not acknowledged.
#[derive(derive_more::Debug)]
pub(super) struct UnackedBatch {
    /// The first sequence in it, and the first after it.
    pub(super) first: u64,
    pub(super) end: u64,
    /// Its size as the queue has counted it.
    pub(super) cost: usize,
    #[debug("{} bytes", bytes.len())]
    bytes: Bytes,
}

#[derive(Debug)]
pub(super) enum Outgoing {
    Batch(UnackedBatch),
    Note(PublishNote),
}

/// A request without a reply.
#[derive(Debug)]
pub(super) struct OpenRequest {
    pub(super) kind: RequestKind,
    pub(super) reply: Arc<ChannelReply>,
    /// Its stream on the current connection; `None` if it was not sent there.
    pub(super) stream: Option<StreamId>,
}

/// The publisher's stream on the current connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stream {
    pub(super) id: StreamId,
    pub(super) is_opened: bool,
    /// PUBLISH_CLOSE was sent.
    pub(super) is_closing: bool,
}

/// What PUBLISH_OPENED said about the channel.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenedChannel {
    pub(super) log: LogId,
    pub(super) durability: Durability,
    /// If a record that was sent and is not acknowledged is in the log, then at or after this offset.
    pub(super) unacked_from: Offset,
}

/// The driven half of a publisher. See [`Machine`] and [`ConnectingMachine`] for how to drive it. In addition the driver closes the
/// byte stream, and reports it [`disconnected`](Machine::disconnected), once the connection is over and has nothing to write, or
/// [`connection`](Machine::connection) has become `None`. It stops when [`is_over`](Machine::is_over).
///
/// If it is dropped before that, all records that are not acknowledged fail.
#[derive(Debug)]
pub struct PublisherCore {
    pub(super) queue: Arc<SendQueue>,
    pub(super) reconnect: Reconnect,
    pub(super) chosen: ChosenLog,
    pub(super) open: PublishOpen,
    /// `None` until publishing has begun.
    pub(super) channel: Option<OpenedChannel>,
    pub(super) stream: Option<Stream>,
    /// What was taken from the queue and is not acknowledged, in order.
    pub(super) outgoing: VecDeque<Outgoing>,
    /// How many of those were sent on this connection, and how many bytes of the next.
    pub(super) sent: usize,
    sent_bytes: usize,
    pub(super) requests: Vec<OpenRequest>,
    /// Reused for taking requests from the queue.
    new_requests: Vec<ChannelRequest>,
    pub(super) is_sealed: bool,
    /// The node must store a note before the first record. By it, a later run can tell whether the node has forgotten this
    /// producer, or never knew it.
    pub(super) needs_note: bool,
    pub(super) notes: StoredNotes,
    /// A later run finds out where to continue, so that this one can end where records are missing.
    pub(super) can_resume: bool,
    is_over: bool,
}

impl PublisherCore {
    /// Publishes only to the peers that its connector expects.
    pub(crate) fn keeping_to(mut self, chosen: ChosenLog) -> PublisherCore {
        self.chosen = chosen;
        self
    }

    /// A publisher that connects as `node`, and its first handle. It has no connection yet. When the last handle is dropped, the
    /// publisher sends what is left and ends.
    pub fn new(node: &NodeCore, options: PublisherOptions) -> (PublisherCore, Publisher) {
        let PublisherOptions {
            name,
            create,
            durability,
            settings,
            producer,
            resume,
            content,
            partitions,
            ..
        } = options;
        let next = if resume { None } else { Some(0) };
        let queue = Arc::new(SendQueue::new(name.clone(), producer, next, options.max_unacknowledged));
        let core = PublisherCore {
            queue: Arc::clone(&queue),
            reconnect: Reconnect::new(node, Roles::PUBLISHES).giving_up(options.give_up),
            open: PublishOpen { name, create, durability, producer, content, partitions, settings },
            chosen: ChosenLog::default(),
            channel: None,
            stream: None,
            outgoing: VecDeque::new(),
            sent: 0,
            sent_bytes: 0,
            requests: Vec::new(),
            new_requests: Vec::new(),
            is_sealed: false,
            needs_note: resume,
            notes: StoredNotes::default(),
            can_resume: resume,
            is_over: false,
        };
        (core, Publisher::new(queue))
    }

    /// Accepts no more records from any handle. Ends when all are acknowledged.
    pub fn begin_close(&self) {
        self.queue.begin_close();
    }

    pub(crate) fn queue(&self) -> &Arc<SendQueue> {
        &self.queue
    }

    /// Sends what is queued, as far as room and credit allow. Returns whether there is more to send at once.
    fn send_queued(&mut self) -> bool {
        let Some(Stream { id, is_opened: true, is_closing: false }) = self.stream else { return false };
        for _ in 0..WORK_BUDGET {
            let Some(connection) = self.reconnect.connection() else { return false };
            let room = connection.room(id);
            if room == 0 {
                return false;
            }
            match self.outgoing.get(self.sent) {
                Some(Outgoing::Note(_)) if count_notes(self.outgoing.iter().take(self.sent)) >= MAX_NOTES => {
                    return false;
                }
                Some(Outgoing::Batch(batch)) => {
                    let end = batch.bytes.len().min(self.sent_bytes + room);
                    connection.publish(id, batch.bytes.slice(self.sent_bytes..end));
                    if self.sent_bytes == 0 {
                        self.queue.mark_sent(batch.end);
                    }
                    self.sent_bytes = end;
                    if end == batch.bytes.len() {
                        (self.sent, self.sent_bytes) = (self.sent + 1, 0);
                    }
                }
                Some(Outgoing::Note(note)) => {
                    connection.publish_note(id, note);
                    self.sent += 1;
                }
                None => match self.queue.take() {
                    Some(Item::Batch(batch)) => {
                        if std::mem::take(&mut self.needs_note) {
                            let next_sequence = batch.base_offset().0;
                            self.push_note(PublishNote { next_sequence, note: Note::default() });
                        }
                        let batch = UnackedBatch::new(batch, &self.open.producer);
                        self.outgoing.push_back(Outgoing::Batch(batch));
                    }
                    Some(Item::Note(note)) => {
                        self.needs_note = false;
                        self.push_note(note);
                    }
                    None => return false,
                },
            }
        }
        true
    }

    /// Adds a note. It replaces the last one if there is no record between them.
    fn push_note(&mut self, note: PublishNote) {
        if let Some(Outgoing::Note(_)) = self.outgoing.back() {
            self.outgoing.pop_back();
            self.sent = self.sent.min(self.outgoing.len());
        }
        self.notes.push(note.clone(), self.queue.written());
        self.outgoing.push_back(Outgoing::Note(note));
    }

    /// Whether all records are acknowledged.
    pub(super) fn is_drained(&self) -> bool {
        !self.outgoing.iter().any(|item| matches!(item, Outgoing::Batch(_))) && self.queue.is_empty()
    }

    /// Sends requests once the stream is open, which may create the channel. A seal waits until all records are acknowledged.
    fn send_requests(&mut self) {
        self.queue.take_requests(&mut self.new_requests);
        for ChannelRequest { kind, reply } in self.new_requests.drain(..) {
            self.requests.push(OpenRequest { kind, reply, stream: None });
        }
        if self.requests.is_empty() || self.stream.is_some_and(|stream| !stream.is_opened) {
            return;
        }
        let is_drained = self.is_drained();
        let Some(connection) = self.reconnect.connection().filter(|connection| connection.is_ready()) else {
            return;
        };
        for request in self.requests.iter_mut().filter(|request| request.stream.is_none()) {
            let name = self.open.name.clone();
            request.stream = match request.kind {
                RequestKind::Seal if !is_drained => continue,
                RequestKind::Seal => connection.request(Request::Seal(name)).ok(),
                RequestKind::Info => connection.request(Request::Stat(name)).ok(),
            };
        }
    }

    /// Closes the stream, or ends the publisher, if it is closing and nothing is left to do.
    fn close(&mut self) {
        if !self.queue.is_closing() || !self.requests.is_empty() || !self.queue.is_empty() {
            return;
        }
        match &mut self.stream {
            // It never connected, all records were acknowledged before the connection was lost, or the channel is sealed.
            None if self.outgoing.is_empty() || self.is_sealed => self.finish(closed(&self.open.name)),
            Some(stream)
                if stream.is_opened
                    && !stream.is_closing
                    && self.sent == self.outgoing.len()
                    && self.queue.is_ready_to_close() =>
            {
                stream.is_closing = true;
                let id = stream.id;
                if let Some(connection) = self.reconnect.connection() {
                    connection.publish_close(id);
                }
            }
            _ => {}
        }
    }

    /// Ends the publisher. Everything that is not acknowledged fails with `why`.
    pub(super) fn finish(&mut self, why: Error) {
        let why = why.for_good();
        self.is_over = true;
        self.forget_connection();
        self.reconnect.finish();
        self.outgoing.clear();
        self.queue.take_requests(&mut self.new_requests);
        let new = self.new_requests.drain(..).map(|request| request.reply);
        for reply in self.requests.drain(..).map(|request| request.reply).chain(new) {
            reply.send(Err(why.clone()));
        }
        self.queue.end(why);
    }

    /// The connection is gone: what was sent on it is sent again on the next one.
    pub(super) fn forget_connection(&mut self) {
        self.stream = None;
        (self.sent, self.sent_bytes) = (0, 0);
        for request in &mut self.requests {
            request.stream = None;
        }
    }
}

/// The notes among sent items that the node may not have stored yet. An acknowledged record removes all notes before it.
fn count_notes<'a>(sent: impl Iterator<Item = &'a Outgoing>) -> usize {
    sent.filter(|item| matches!(item, Outgoing::Note(_))).count()
}

impl UnackedBatch {
    fn new(batch: BatchBuilder, producer: &ProducerId) -> UnackedBatch {
        let (first, end, cost) = (batch.base_offset().0, batch.next_offset().0, batch.byte_len());
        let stamp =
            Stamp { seed: &producer.0, epoch: Epoch(0), durable_offset: Offset::ZERO, previous_crc: 0 };
        UnackedBatch { first, end, cost, bytes: batch.finish(stamp).1 }
    }
}

impl Machine for PublisherCore {
    fn connection(&mut self) -> Option<&mut Connection> {
        self.reconnect.connection()
    }

    fn work(&mut self, now: Instant, waker: &Waker) {
        self.queue.set_driver(waker);
        let mut has_more = true;
        for _ in 0..WORK_BUDGET {
            has_more = self.take_frame(now);
            if !has_more {
                break;
            }
        }
        has_more |= self.send_queued();
        self.send_requests();
        self.close();
        if has_more {
            waker.wake_by_ref();
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.reconnect.deadline()
    }

    fn handle_timeout(&mut self, now: Instant) {
        match self.reconnect.handle_timeout(now) {
            Passed::Nothing => {}
            Passed::Silent(error) => self.on_failure(&error, now),
            Passed::Unheard => self.disconnected(DisconnectReason::Eof, now),
            Passed::GivenUp => self.finish(self.reconnect.given_up(&self.open.name)),
        }
    }

    fn disconnected(&mut self, why: DisconnectReason, now: Instant) {
        self.forget_connection();
        let error = why.to_error(&self.open.name);
        if why.is_final() {
            self.finish(error);
        } else if let Some((why, retry_in)) = self.reconnect.lost(error, now) {
            self.queue.events.push(Event::Lost { why, retry_in });
        }
    }

    fn is_over(&self) -> bool {
        self.is_over
    }
}

impl ConnectingMachine for PublisherCore {
    fn wants_connect(&self, now: Instant) -> bool {
        self.reconnect.wants_connect(now)
    }

    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        if !self.is_over {
            self.forget_connection();
            self.reconnect.connected(side, trusted, now);
        }
    }
}

impl Drop for PublisherCore {
    fn drop(&mut self) {
        let text = format!("{}: the publisher was stopped", self.open.name);
        self.finish(Error::new(ErrorKind::Closed, text));
    }
}
