//! A connection to one node, with the publishers and requests that share it (spec/10-publish.md).
//!
//! | file | owns |
//! |---|---|
//! | this one | the connection: hands frames to their streams, and tells all of them of a failure |
//! | `streams` | its publishers, and which of them sleep |
//! | `turns`, `pace` | who opens and sends next, and how much may be on its way |
//! | `pool` | the links to one node, and which of them a publisher or a request gets |
//! | `moves` | gives a fast publisher a link of its own, and takes that away again |
//! | `requests` | requests that belong to no publisher |

mod moves;
mod pace;
mod pool;
mod requests;
mod streams;
mod turns;

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use netchan_proto::client::ClientError;
use netchan_proto::client::parts::is_refusal_of_data;
use netchan_proto::conn::{Connection, Event as Frame};
use netchan_proto::wire::{Roles, StreamId};
use netchan_proto::{ChannelName, ErrorCode, Instant, Side};

use self::moves::Usage;
use self::pace::{Pacer, Probes};
pub(crate) use self::pool::Pool;
use self::pool::{Arrival, Inbox};
use self::requests::Requests;
use self::streams::Streams;
use super::stream::PublisherStream;
use crate::client::failure::client_error;
use crate::client::reconnect::{Client, Loss, Reconnect};
use crate::core::node::NodeCore;
use crate::error::Error;
use crate::event::Event;
use crate::machine::{ConnectingMachine, DisconnectReason, Machine};

/// Frames that one [`Machine::work`] handles, and sends, before it yields.
const WORK_BUDGET: usize = 256;

/// A connection that is made again when it is lost. It ends with its last user.
#[derive(Debug)]
pub(crate) struct Link {
    reconnect: Reconnect,
    pub(super) streams: Streams,
    requests: Requests,
    inbox: Arc<Inbox>,
    /// `None` if no other user can come.
    pool: Option<Arc<Pool>>,
    /// Set while its pool keeps it for one publisher.
    exclusive: Option<Usage>,
    /// The links that its publishers have moved to, until the driver takes them.
    pub(crate) spawned: Vec<Link>,
    pacer: Pacer,
    probes: Probes,
    /// The publishers that have something to send within this call of `work`.
    round: Vec<usize>,
    /// The bytes that were read before a publisher has joined. It has reached the node only when more come.
    joined_at: Option<u64>,
    /// The node has sent GOAWAY, and still acknowledges what it has got.
    is_draining: bool,
    /// The next time at which `work` has something to do by itself.
    wake_at: Option<Instant>,
}

impl Link {
    /// A link for this publisher alone.
    pub(crate) fn new(node: &NodeCore, stream: PublisherStream) -> Link {
        let inbox = Arc::new(Inbox::new());
        let mut streams = Streams::new(&inbox.driver);
        streams.push(Box::new(stream));
        Link {
            reconnect: Reconnect::new(node, Roles::PUBLISHES),
            streams,
            requests: Requests::default(),
            inbox,
            pool: None,
            exclusive: None,
            spawned: Vec::new(),
            pacer: Pacer::default(),
            probes: Probes::default(),
            round: Vec::new(),
            joined_at: None,
            is_draining: false,
            wake_at: None,
        }
    }

    fn wake_at(&mut self, at: Instant) {
        self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
    }

    fn admit_arrivals(&mut self, now: Instant) {
        while let Some(arrival) = self.inbox.arrivals.take() {
            match arrival {
                Arrival::Request(request) => self.requests.send(*request, &mut self.reconnect, now),
                Arrival::Publisher(stream) => self.admit(stream, now),
            }
        }
    }

    fn admit(&mut self, mut stream: Box<PublisherStream>, now: Instant) {
        match self.reconnect.ready_connection() {
            Some(connection) => {
                stream.patience.on_joined(now);
                self.joined_at = Some(connection.traffic().bytes_in);
                self.pacer.confirm(connection, now);
            }
            None if !stream.was_opened => self.reconnect.retry_now(),
            None => {}
        }
        self.streams.push(stream);
    }

    /// Any byte that has come since a publisher joined shows that the connection is alive.
    fn confirm_joined(&mut self) {
        if let Some(connection) = self.reconnect.ready_connection()
            && self.joined_at.take_if(|bytes| *bytes < connection.traffic().bytes_in).is_some()
        {
            self.streams.awake_mut().for_each(|stream| stream.patience.on_reached());
        }
    }

    fn on_stream_frame(&mut self, id: StreamId, frame: Frame, now: Instant) {
        let Some(index) = self.streams.wake_owner(id) else {
            return self.requests.on_frame(id, frame, &self.reconnect);
        };
        let stream = &mut self.streams[index];
        let was_refused = stream.is_refused;
        match stream.on_frame(frame, &mut self.reconnect, now) {
            Ok(()) if stream.is_over => self.remove_finished(),
            Ok(()) if was_refused && !stream.is_refused => self.probes = Probes::default(),
            Ok(()) => {}
            Err(ClientError::Connection(error)) => self.connection_failed(error, now),
            Err(error) => self.on_stream_failure(index, &error, now),
        }
    }

    fn on_stream_failure(&mut self, index: usize, error: &ClientError, now: Instant) {
        let code = if let ClientError::Refused(error) = error { error.code } else { ErrorCode::NONE };
        if code == ErrorCode::GOING_AWAY {
            self.streams.awake_mut().for_each(|stream| stream.patience.on_turned_away());
        }
        // Only a connector finds the node that serves now. Without a pool, it may also find the channel elsewhere.
        let others_finish = self.is_draining && self.streams.len() > 1;
        if self.pool.is_none() || (code == ErrorCode::GOING_AWAY && !others_finish) {
            return self.restart(|name| client_error(error, name), now);
        }
        let stream = &mut self.streams[index];
        if is_refusal_of_data(code) && std::mem::replace(&mut stream.is_refused, true) && stream.is_metered {
            self.probes.on_refused(stream.publication.in_flight(), now);
        }
        stream.retry_later(client_error(error, &stream.queue.name), now);
        // A node still serves a sole stream while it is short of memory, or while that stream has to wait.
        if code == ErrorCode::TOO_MANY_STREAMS && self.streams.len() > 1 {
            self.move_out(index, true, now);
        } else {
            self.end_exclusive(now);
        }
    }

    /// Closes a connection that works, and makes another one.
    fn restart(&mut self, why: impl Fn(&ChannelName) -> Error, now: Instant) {
        for stream in self.streams.wake_all() {
            stream.forget_connection();
            stream.failure.get_or_insert_with(|| why(&stream.queue.name));
        }
        self.reconnect.on_stream_failed(now);
    }

    /// Records are sent again on the next connection. Requests are not, since they may have been carried out.
    fn forget_connection(&mut self, loss: &Loss) {
        self.requests.fail(|about| loss.to_error(about));
        self.streams.wake_all().for_each(PublisherStream::forget_connection);
    }

    /// Lets the time to give up run only for publishers that need the node.
    fn rest_if_unneeded(&mut self, now: Instant) {
        let mut look_at = None;
        for stream in self.streams.awake_mut().filter(|stream| stream.patience.may_give_up()) {
            if !stream.needs_node() {
                look_at = Some(stream.patience.rest(now));
            } else if stream.patience.end_rest(now) {
                // The pause between attempts may have grown longer than its limit.
                self.reconnect.retry_now();
            }
        }
        if let Some(at) = look_at {
            self.wake_at(at);
        }
    }

    /// A longer heartbeat applies only while nothing waits for the node.
    fn expect_answers(&mut self) {
        if self.reconnect.node().heartbeat().is_some()
            && let Some(connection) = self.reconnect.connection()
            && (connection.awaits_pong()
                || self.requests.are_awaited()
                || self.streams.awake().any(PublisherStream::awaits_answer))
        {
            connection.expect_answer();
        }
    }

    /// Takes a publisher off the link, and ends its stream.
    fn remove(&mut self, index: usize) -> PublisherStream {
        let stream = self.streams.remove(index);
        if let (Some(id), Some(connection)) = (stream.publication.stream_id(), self.reconnect.connection()) {
            connection.publish_close(id);
        }
        self.pool.take_if(|pool| pool.release(&self.inbox));
        stream
    }

    fn remove_finished(&mut self) {
        while let Some(index) = self.streams.position_awake(|stream| stream.is_over) {
            self.remove(index);
        }
        if self.is_over() {
            self.reconnect.finish();
        }
    }
}

impl Client for Link {
    fn reconnect(&mut self) -> &mut Reconnect {
        &mut self.reconnect
    }

    fn on_frame(&mut self, frame: Frame, now: Instant) {
        match frame {
            Frame::Ready(peer) => {
                self.streams.awake_mut().for_each(|stream| stream.patience.on_reached());
                let checked =
                    self.streams.all().try_for_each(|it| it.chosen.check_peer(peer.node, &it.queue.name));
                match checked {
                    Ok(()) => self.open_streams(now),
                    Err(why) => self.restart(|_| why.clone(), now),
                }
            }
            Frame::GoAway(go_away) => {
                self.is_draining = true;
                self.streams
                    .all()
                    .for_each(|it| it.queue.events.push(Event::GoingAway { drain: go_away.drain }));
            }
            Frame::PublishOpened(id, _)
            | Frame::PublishAck(id, _)
            | Frame::AppendReply(id, _)
            | Frame::Credit(id)
            | Frame::End(id, _)
            | Frame::Reply(id, _)
            | Frame::StreamError(id, _) => self.on_stream_frame(id, frame, now),
            // A request of the peer, which the connection has refused.
            _ => {}
        }
    }

    fn on_interrupted(&mut self, loss: &Loss, _: Instant) {
        self.forget_connection(loss);
        self.remove_finished();
    }

    fn on_retry(&mut self, loss: &Loss, retry_in: Duration, now: Instant) {
        for stream in self.streams.wake_all() {
            let why = match stream.failure.take() {
                Some(why) => self.reconnect.name_peer(why),
                None => loss.to_error(&stream.queue.name),
            };
            stream.patience.on_lost(&why, now);
            stream.is_moving = false;
            stream.queue.events.push(Event::Lost { why, retry_in });
        }
        self.end_exclusive(now);
    }

    fn on_end(&mut self, loss: &Loss) {
        self.forget_connection(loss);
        for stream in self.streams.wake_all() {
            stream.finish(loss.to_error(&stream.queue.name));
        }
        self.remove_finished();
    }
}

impl Machine for Link {
    fn connection(&mut self) -> Option<&mut Connection> {
        self.reconnect.connection()
    }

    fn work(&mut self, now: Instant, waker: &Waker) {
        self.inbox.driver.set(waker);
        self.wake_at = None;
        self.confirm_joined();
        self.take_frames(WORK_BUDGET, now, waker);
        self.admit_arrivals(now);
        self.open_streams(now);
        let has_more = self.take_turns(now);
        self.move_streams(now);
        self.remove_finished();
        self.count_control_frames(now);
        self.expect_answers();
        self.rest_if_unneeded(now);
        self.streams.put_idle_to_sleep();
        if has_more {
            waker.wake_by_ref();
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let patience = self.streams.awake().filter_map(|stream| stream.patience.deadline(&self.reconnect));
        patience.chain(self.reconnect.deadline()).chain(self.wake_at).min()
    }

    fn handle_timeout(&mut self, now: Instant) {
        for stream in self
            .streams
            .awake_mut()
            .filter(|it| it.patience.deadline(&self.reconnect).is_some_and(|at| at <= now))
        {
            stream.finish(stream.patience.error(&stream.queue.name));
        }
        self.remove_finished();
        self.check_connection(now);
    }

    fn disconnected(&mut self, why: DisconnectReason, now: Instant) {
        self.connection_lost(why, now);
    }

    fn is_over(&self) -> bool {
        self.streams.is_empty() && self.pool.is_none() && !self.requests.are_awaited()
    }
}

impl ConnectingMachine for Link {
    fn wants_connect(&self, now: Instant) -> bool {
        self.reconnect.wants_connect(now)
    }

    fn connecting(&mut self, now: Instant) {
        self.reconnect.on_connecting(now);
    }

    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        if self.is_over() {
            return;
        }
        for stream in self.streams.wake_all() {
            stream.forget_connection();
            stream.failure = None;
        }
        (self.pacer, self.joined_at, self.is_draining) = (Pacer::default(), None, false);
        self.reconnect.connected(side, trusted, now);
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.pool.take().inspect(|pool| pool.remove(&self.inbox));
        self.requests.fail(|about| DisconnectReason::Final("the node was shut down".into()).to_error(about));
    }
}
