//! One publisher on a link: opens its stream, sends its requests, and ends.

use std::sync::Arc;

use netchan_proto::client::parts::Publication;
use netchan_proto::conn::Connection;
use netchan_proto::subscription::backoff::Backoff;
use netchan_proto::wire::{PublishOpen, Request, StreamId};
use netchan_proto::{Instant, NodeId};

use super::handle::Publisher;
use super::options::PublisherOptions;
use super::patience::Patience;
use super::queue::{ChannelReply, ChannelRequest, RequestKind, SendQueue, closed};
use super::speed::Speed;
use crate::client::chosen_log::ChosenLog;
use crate::client::reconnect::Reconnect;
use crate::core::node::NodeCore;
use crate::error::{Error, ErrorKind};
use crate::event::Event;

/// A request without a reply.
#[derive(Debug)]
pub(super) struct OpenRequest {
    pub(super) kind: RequestKind,
    pub(super) reply: Arc<ChannelReply>,
    /// Its stream on the current connection; `None` if it was not sent there.
    pub(super) stream: Option<StreamId>,
}

/// The driven half of a publisher, without the connection. If it is dropped, all records that are not acknowledged fail.
#[derive(Debug)]
pub(crate) struct PublisherStream {
    pub(crate) queue: Arc<SendQueue>,
    pub(crate) publication: Publication,
    /// It publishes only to the peers that its connector expects.
    pub(crate) chosen: ChosenLog,
    /// Its probes share a small rate with those of other such publishers.
    pub(crate) is_metered: bool,
    /// It gets a turn, since its queue or a frame may have given it something to do.
    pub(super) is_due: bool,
    pub(super) patience: Patience,
    pub(super) speed: Speed,
    backoff: Backoff,
    /// The time from which it wants a stream. `None` while it has one, or needs none.
    pub(super) open_at: Option<Instant>,
    /// The reason for which the link has closed a connection that worked, with the name of this channel.
    pub(super) failure: Option<Error>,
    /// The node of the last stream, which errors name.
    pub(super) peer: Option<NodeId>,
    /// A stream was opened before, so that the next one resumes.
    pub(super) was_opened: bool,
    /// The next stream only replaces one that worked, which is no event for the program.
    pub(super) is_moving: bool,
    /// The node has refused its records, and has taken none since.
    pub(super) is_refused: bool,
    /// The node has refused a record, perhaps by a rule that is newer than the stream. The next stream tells.
    pub(super) broken_rule: Option<Error>,
    /// The node has let its window grow, and the size up to which the queue follows that.
    pub(super) is_distant: bool,
    pub(super) max_window: u64,
    pub(super) requests: Vec<OpenRequest>,
    pub(super) is_sealed: bool,
    pub(super) is_over: bool,
}

impl PublisherStream {
    /// See [`Patience::finish_attempts`].
    pub(crate) fn finish_attempts(&mut self) {
        self.patience.finish_attempts();
    }

    pub(crate) fn new(node: &NodeCore, options: PublisherOptions) -> (PublisherStream, Publisher) {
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
        let is_fixed = options.max_unacknowledged != netchan_proto::client::Publisher::MAX_UNACKNOWLEDGED;
        let next = if resume { None } else { Some(0) };
        let queue = Arc::new(SendQueue::new(name.clone(), producer, next, options.max_unacknowledged));
        let required = settings.required();
        let open =
            PublishOpen { name, create, durability, producer, content, partitions, settings, required };
        let stream = PublisherStream {
            queue: Arc::clone(&queue),
            publication: Publication::new(open, resume),
            chosen: ChosenLog::default(),
            is_metered: false,
            is_due: true,
            patience: Patience::new(options.give_up),
            speed: Speed::default(),
            backoff: Backoff::new(node.seed()),
            open_at: Some(Instant(0)),
            failure: None,
            peer: None,
            was_opened: false,
            is_moving: false,
            is_refused: false,
            broken_rule: None,
            is_distant: false,
            max_window: if is_fixed { 0 } else { node.max_window() },
            requests: Vec::new(),
            is_sealed: false,
            is_over: false,
        };
        (stream, Publisher::new(queue))
    }

    /// Returns true if the link has nothing to do for it until its queue wakes it, a frame comes for it, or the connection changes.
    pub(super) fn is_idle(&self) -> bool {
        let wants_turn = self.is_due || self.is_over || self.open_at.is_some();
        let is_under_way = self.awaits_answer() || self.publication.is_within_large();
        let may_move = self.speed.is_leaving || self.speed.is_fast();
        !wants_turn && !is_under_way && !may_move && self.patience.is_served()
    }

    pub(super) fn awaits_answer(&self) -> bool {
        !self.publication.is_at_rest() || !self.requests.is_empty()
    }

    /// Returns true if it has something to send, or the program waits for an answer.
    pub(super) fn needs_node(&self) -> bool {
        !self.publication.is_empty() || !self.requests.is_empty() || self.queue.needs_node()
    }

    pub(super) fn owns(&self, id: StreamId) -> bool {
        self.publication.stream_id() == Some(id) || self.requests.iter().any(|it| it.stream == Some(id))
    }

    /// Returns true if all records are acknowledged.
    pub(super) fn is_drained(&self) -> bool {
        !self.publication.has_records() && self.queue.is_empty()
    }

    /// Asks for its stream. Returns false if the connection has too many.
    pub(super) fn open(&mut self, connection: &mut Connection) -> bool {
        if !self.publication.open(connection) {
            return false;
        }
        (self.open_at, self.peer) = (None, connection.peer().map(|peer| peer.node));
        if let Some(node) = self.peer.filter(|_| !self.is_moving) {
            self.queue.events.push(Event::Connected { node });
        }
        true
    }

    /// The node has taken something, so the next failure starts a new back-off.
    pub(super) fn mark_progress(&mut self) {
        self.backoff.reset();
        self.is_refused = false;
    }

    /// Its stream has failed on a connection that goes on.
    pub(super) fn retry_later(&mut self, why: Error, now: Instant) {
        let retry_in = self.backoff.next_wait();
        self.publication.forget_stream();
        (self.open_at, self.is_moving, self.speed) = (Some(now.plus(retry_in)), false, Speed::default());
        self.queue.events.push(Event::Lost { why: why.with_peer(self.peer), retry_in });
    }

    /// Sends requests once the stream was opened, which may create the channel. A seal waits until all records are acknowledged.
    pub(super) fn send_requests(&mut self, reconnect: &mut Reconnect) {
        let new = self.queue.take_requests().into_iter();
        self.requests.extend(new.map(|ChannelRequest { kind, reply }| OpenRequest {
            kind,
            reply,
            stream: None,
        }));
        let awaits_stream = self.open_at.is_some() && !(self.was_opened && self.is_refused);
        if self.requests.is_empty() || self.publication.is_opening() || awaits_stream {
            return;
        }
        let is_drained = self.is_drained();
        let Some(connection) = reconnect.ready_connection() else { return };
        for request in self.requests.iter_mut().filter(|request| request.stream.is_none()) {
            let name = self.queue.name.clone();
            request.stream = match request.kind {
                RequestKind::Seal if !is_drained => continue,
                RequestKind::Seal => connection.request(Request::Seal(name)).ok(),
                RequestKind::Info => connection.request(Request::Stat(name)).ok(),
            };
            if request.stream.is_none() {
                self.is_due = true; // the end of any other stream makes room
            }
        }
    }

    /// Closes the stream, or ends the publisher, if it is closing and nothing is left to do.
    pub(super) fn close(&mut self, reconnect: &mut Reconnect) {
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
            Some(_) if self.queue.is_ready_to_close() => self.publication.close(reconnect),
            _ => {}
        }
    }

    /// Ends the publisher. Everything that is not acknowledged fails with `why`.
    pub(super) fn finish(&mut self, why: Error) {
        if std::mem::replace(&mut self.is_over, true) {
            return;
        }
        let why = why.with_peer(self.peer).for_good();
        self.queue.mark_sent(self.publication.unsent());
        let new = self.queue.take_requests().into_iter().map(|request| request.reply);
        for reply in self.requests.drain(..).map(|request| request.reply).chain(new) {
            reply.send(Err(why.clone()));
        }
        self.queue.end(why);
    }

    /// The connection is gone: what was sent on it is sent again on the next one.
    pub(super) fn forget_connection(&mut self) {
        self.publication.forget_stream();
        self.open_at.get_or_insert(Instant(0));
        (self.speed, self.patience.dials_at) = (Speed::default(), None);
        self.requests.iter_mut().for_each(|request| request.stream = None);
        self.is_due = true;
    }
}

impl Drop for PublisherStream {
    fn drop(&mut self) {
        self.finish(Error::new(ErrorKind::Closed, "the publisher was stopped").of(&self.queue.name));
    }
}
