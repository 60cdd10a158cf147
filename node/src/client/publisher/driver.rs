//! The driven half of a publisher: passes batches from the queue to the publication, sends requests, and ends.

use std::sync::Arc;
use std::task::Waker;

use netchan_proto::client::parts::Publication;
use netchan_proto::conn::Connection;
use netchan_proto::wire::{PublishOpen, Request, Roles, StreamId};
use netchan_proto::{Instant, Side};

use super::handle::Publisher;
use super::options::PublisherOptions;
use super::queue::{ChannelReply, ChannelRequest, RequestKind, SendQueue, closed};
use crate::client::chosen_log::ChosenLog;
use crate::client::reconnect::{Passed, Reconnect};
use crate::core::node::NodeCore;
use crate::error::{Error, ErrorKind};
use crate::event::Event;
use crate::machine::{ConnectingMachine, DisconnectReason, Machine};

/// Frames that one [`Machine::work`] handles before it yields.
const WORK_BUDGET: usize = 256;

/// A request without a reply.
#[derive(Debug)]
pub(super) struct OpenRequest {
    pub(super) kind: RequestKind,
    pub(super) reply: Arc<ChannelReply>,
    /// Its stream on the current connection; `None` if it was not sent there.
    pub(super) stream: Option<StreamId>,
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
    pub(super) publication: Publication,
    /// A stream was opened before, so that the next one resumes.
    pub(super) was_opened: bool,
    pub(super) requests: Vec<OpenRequest>,
    /// Reused for taking requests from the queue.
    new_requests: Vec<ChannelRequest>,
    pub(super) is_sealed: bool,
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
        let open = PublishOpen { name, create, durability, producer, content, partitions, settings };
        let core = PublisherCore {
            queue: Arc::clone(&queue),
            reconnect: Reconnect::new(node, Roles::PUBLISHES).giving_up(options.give_up),
            publication: Publication::new(open, resume),
            chosen: ChosenLog::default(),
            was_opened: false,
            requests: Vec::new(),
            new_requests: Vec::new(),
            is_sealed: false,
            is_over: false,
        };
        (core, Publisher::new(queue))
    }

    /// See [`SenderBuilder::resend_written`](crate::SenderBuilder::resend_written). Call it before the first connection.
    pub fn resend_written(&mut self) {
        self.publication.resend_written();
    }

    /// Accepts no more records from any handle. Ends when all are acknowledged.
    pub fn begin_close(&self) {
        self.queue.begin_close();
    }

    pub(crate) fn queue(&self) -> &Arc<SendQueue> {
        &self.queue
    }

    /// Whether all records are acknowledged.
    pub(super) fn is_drained(&self) -> bool {
        !self.publication.has_records() && self.queue.is_empty()
    }

    /// Sends requests once the stream is open, which may create the channel. A seal waits until all records are acknowledged.
    fn send_requests(&mut self) {
        self.queue.take_requests(&mut self.new_requests);
        for ChannelRequest { kind, reply } in self.new_requests.drain(..) {
            self.requests.push(OpenRequest { kind, reply, stream: None });
        }
        if self.requests.is_empty() || self.publication.is_opening() {
            return;
        }
        let is_drained = self.is_drained();
        let Some(connection) = self.reconnect.connection().filter(|connection| connection.is_ready()) else {
            return;
        };
        for request in self.requests.iter_mut().filter(|request| request.stream.is_none()) {
            let name = self.queue.name.clone();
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
        // The next connection tells whether written records have become durable.
        let is_settled = self.queue.is_ready_to_close() || self.queue.undurable() == 0;
        match self.publication.stream_id() {
            // It never connected, all records were acknowledged before the connection was lost, or the channel is sealed.
            None if (self.publication.is_empty() && is_settled) || self.is_sealed => {
                self.finish(closed(&self.queue.name))
            }
            Some(_) if self.queue.is_ready_to_close() => self.publication.close(&mut self.reconnect),
            _ => {}
        }
    }

    /// Ends the publisher. Everything that is not acknowledged fails with `why`.
    pub(super) fn finish(&mut self, why: Error) {
        let why = self.reconnect.name_peer(why).for_good();
        self.is_over = true;
        self.forget_connection();
        self.reconnect.finish();
        self.publication.clear();
        self.queue.mark_sent(self.publication.unsent());
        self.queue.take_requests(&mut self.new_requests);
        let new = self.new_requests.drain(..).map(|request| request.reply);
        for reply in self.requests.drain(..).map(|request| request.reply).chain(new) {
            reply.send(Err(why.clone()));
        }
        self.queue.end(why);
    }

    /// The connection is gone: what was sent on it is sent again on the next one.
    pub(super) fn forget_connection(&mut self) {
        self.publication.forget_stream();
        for request in &mut self.requests {
            request.stream = None;
        }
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
        match self.publication.send(&mut self.reconnect, || self.queue.take()) {
            Ok(can_send) => has_more |= can_send,
            Err(error) => self.on_error(&error, now),
        }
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
        match self.reconnect.check_deadline(now) {
            Passed::Nothing => {}
            Passed::Silent(error) => self.on_failure(&error, now),
            Passed::Unheard => self.disconnected(DisconnectReason::Eof, now),
            Passed::GivenUp => self.finish(self.reconnect.given_up(&self.queue.name)),
        }
    }

    fn disconnected(&mut self, why: DisconnectReason, now: Instant) {
        self.forget_connection();
        let error = why.to_error(&self.queue.name);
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
        let text = "the publisher was stopped";
        self.finish(Error::new(ErrorKind::Closed, text).of(&self.queue.name));
    }
}
