//! Sends the lookups of one handle over one connection, many at a time.
//!
//! A lookup changes nothing, so it is simply sent again after a lost connection. A session ends when it has nothing left to send again, or
//! fails for good. The next lookup then begins another, so the handle outlasts every failure.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use netchan_proto::conn::{Connection, Event};
use netchan_proto::limits::MAX_STREAMS;
use netchan_proto::wire::{FrameType, Lookup, LookupReply, Reply, Request, Roles, StreamId};
use netchan_proto::{ChannelName, ErrorCode, Instant, NodeId, Side};

use crate::client::chosen_log::{ChosenLog, ServedLog};
use crate::client::reconnect::{Client, GiveUp, Loss, Reconnect};
use crate::core::node::NodeCore;
use crate::error::{Error, ErrorKind};
use crate::machine::{ConnectingMachine, DisconnectReason, Machine};
use crate::reply::ReplySender;
use crate::sync::Mutex;
use crate::wake::{DriverWaker, lock};

/// Lookups on their way. The others wait, and stay well below the connection's limit of streams.
const MAX_SENT: usize = MAX_STREAMS / 2;

/// A lookup, and where its reply goes.
pub(crate) type Asked = (Lookup, ReplySender<Result<LookupReply, Error>>);

/// The lookups that a session has yet to take. `None` once it takes no more.
#[derive(Debug)]
pub(crate) struct LookupQueue {
    waiting: Mutex<Option<VecDeque<Asked>>>,
    driver: DriverWaker,
}

impl LookupQueue {
    /// # Errors
    /// The session has ended, and gives the lookup back.
    pub(crate) fn push(&self, asked: Asked) -> Result<(), Box<Asked>> {
        match &mut *lock(&self.waiting) {
            Some(waiting) => waiting.push_back(asked),
            None => return Err(Box::new(asked)),
        }
        self.driver.wake();
        Ok(())
    }

    /// Ends the session, and returns the lookups that it has not taken.
    pub(crate) fn close(&self) -> VecDeque<Asked> {
        let waiting = lock(&self.waiting).take();
        self.driver.wake();
        waiting.unwrap_or_default()
    }
}

/// The connection of a lookup handle.
#[derive(Debug)]
pub(crate) struct LookupSession {
    name: ChannelName,
    queue: Arc<LookupQueue>,
    reconnect: Reconnect,
    chosen: ChosenLog,
    peer: NodeId,
    unsent: VecDeque<Asked>,
    sent: BTreeMap<u32, Asked>,
    is_over: bool,
}

impl LookupSession {
    /// Begins with the lookup `first`.
    pub(crate) fn new(
        node: &NodeCore,
        chosen: ChosenLog,
        give_up: Option<GiveUp>,
        first: Asked,
    ) -> (LookupSession, Arc<LookupQueue>) {
        let queue = Arc::new(LookupQueue {
            waiting: Mutex::new(Some(VecDeque::new())),
            driver: DriverWaker::default(),
        });
        let session = LookupSession {
            name: first.0.name.clone(),
            queue: Arc::clone(&queue),
            reconnect: Reconnect::new(node, Roles::RECEIVES).giving_up(give_up),
            chosen,
            peer: NodeId::NONE,
            unsent: VecDeque::from([first]),
            sent: BTreeMap::new(),
            is_over: false,
        };
        (session, queue)
    }

    /// Takes the new lookups. Without a connection that is worth keeping, it ends if nobody waits.
    fn take_new(&mut self) {
        let mut waiting = lock(&self.queue.waiting);
        self.unsent.extend(waiting.iter_mut().flat_map(|waiting| waiting.drain(..)));
        let is_ready = self.reconnect.is_ready();
        if !is_ready {
            // A program that times its lookups out would otherwise fill this while the node is down.
            self.unsent.retain(|(_, reply)| reply.is_awaited());
        }
        if waiting.is_none() || (!is_ready && self.unsent.is_empty()) {
            *waiting = None;
            self.is_over = true;
            self.reconnect.finish();
        }
    }

    fn send(&mut self) {
        let Some(connection) = self.reconnect.ready_connection() else { return };
        // A node that announces nothing would close the connection at an unknown frame.
        if !connection.peer_serves().types.contains(&FrameType::LOOKUP) {
            let text = "the node does not support lookups; upgrade it";
            return self.fail(&Error::new(ErrorKind::Unsupported, text).of(&self.name));
        }
        while self.sent.len() < MAX_SENT
            && let Some((asked, _)) = self.unsent.front()
            && let Ok(id) = connection.request(Request::Lookup(asked.clone()))
        {
            self.sent.extend(self.unsent.pop_front().map(|asked| (id.0, asked)));
        }
    }

    fn answer(&mut self, id: StreamId, reply: Result<LookupReply, Error>, now: Instant) {
        self.reconnect.mark_useful(now);
        self.reconnect.mark_progress();
        if let Some((_, to)) = self.sent.remove(&id.0) {
            to.send(reply.map_err(|error| self.reconnect.name_peer(error)));
        }
    }

    /// Keeps later connections to the log that has answered. The partitions of a channel have a log each, so those go by the name.
    fn keep_to(&self, reply: LookupReply) -> Result<LookupReply, Error> {
        if reply.partition == self.name.partition() {
            // A program that passes connections on has a new id in each run. A channel that was created again behind it would look like
            // that of another node, and the handle would fail for good.
            let is_relayed =
                self.peer.is_temporary() || self.chosen.get().is_some_and(|log| log.node.is_temporary());
            let kept = self.chosen.set(ServedLog { node: self.peer, log: reply.position.log }, &self.name);
            if !is_relayed {
                kept?;
            }
        }
        Ok(reply)
    }

    fn send_again(&mut self) {
        std::mem::take(&mut self.sent).into_values().rev().for_each(|asked| self.unsent.push_front(asked));
    }

    fn fail(&mut self, error: &Error) {
        self.send_again();
        for (_, reply) in self.unsent.drain(..).chain(self.queue.close()) {
            reply.send(Err(error.clone()));
        }
        self.is_over = true;
        self.reconnect.finish();
    }
}

/// Its task may be cancelled, and then nobody must wait for it.
impl Drop for LookupSession {
    fn drop(&mut self) {
        self.queue.close();
    }
}

impl Client for LookupSession {
    fn reconnect(&mut self) -> &mut Reconnect {
        &mut self.reconnect
    }

    fn on_frame(&mut self, frame: Event, now: Instant) {
        match frame {
            Event::Ready(peer) => match self.chosen.check_peer(peer.node, &self.name) {
                Ok(()) => self.peer = peer.node,
                Err(why) => self.reconnect.restart(why, now),
            },
            Event::Reply(id, Reply::Lookup(reply)) => self.answer(id, self.keep_to(reply), now),
            Event::StreamError(id, frame) => {
                let error = Error::refusal(frame.code, frame.at, &frame.text, &self.name);
                match frame.code {
                    ErrorCode::GOING_AWAY => self.reconnect.restart(error, now),
                    // Another member may have the channel by now, and only a new connection looks for it.
                    ErrorCode::NO_CHANNEL => self.fail(&self.reconnect.name_peer(error)),
                    _ => self.answer(id, Err(error), now),
                }
            }
            _ => {}
        }
    }

    fn on_interrupted(&mut self, _: &Loss, _: Instant) {
        self.send_again();
    }

    fn on_retry(&mut self, _: &Loss, _: Duration, _: Instant) {}

    fn on_end(&mut self, loss: &Loss) {
        self.fail(&loss.to_error(&self.name));
    }
}

impl Machine for LookupSession {
    fn connection(&mut self) -> Option<&mut Connection> {
        self.reconnect.connection()
    }

    fn work(&mut self, now: Instant, waker: &Waker) {
        self.queue.driver.set(waker);
        self.take_frames(MAX_STREAMS, now, waker);
        if !self.reconnect.is_ready() {
            self.send_again();
        }
        self.take_new();
        self.send();
    }

    fn deadline(&self) -> Option<Instant> {
        self.reconnect.deadline()
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.check_connection(now);
    }

    fn disconnected(&mut self, why: DisconnectReason, now: Instant) {
        self.connection_lost(why, now);
    }

    fn is_over(&self) -> bool {
        self.is_over
    }
}

impl ConnectingMachine for LookupSession {
    fn wants_connect(&self, now: Instant) -> bool {
        !self.is_over && self.reconnect.wants_connect(now)
    }

    fn connecting(&mut self, now: Instant) {
        self.reconnect.on_connecting(now);
    }

    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        if !self.is_over {
            self.reconnect.connected(side, trusted, now);
        }
    }
}
