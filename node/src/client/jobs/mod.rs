//! Clients that exchange messages about jobs with the node of a channel: workers and callers.
//!
//! [`JobClient`] owns the connection and its stream, for both. A [`Role`] owns what is said over it, and the queue that it shares
//! with the program's handles. It runs in the background, since a program that works on a job awaits nothing else.

mod backlog;
pub mod caller;
mod group_query;
pub(crate) mod pool;
mod stream;
pub mod worker;

use std::fmt;
use std::task::Waker;
use std::time::Duration;

use netchan_proto::conn::{Connection, Event as Frame, Full};
use netchan_proto::groups::MessageFlow;
use netchan_proto::groups::message::JobMessage;
use netchan_proto::wire::{End, Opened, Roles, StreamId};
use netchan_proto::{ChannelName, Instant, Side};

use self::backlog::Backlog;
use self::stream::{JobStream, StreamEnd};
use self::worker::WorkerRole;
use crate::client::chosen_log::{ChosenLog, ServedLog};
use crate::client::receiver::Wanted;
use crate::client::reconnect::{Client, GiveUp, Loss, Reconnect};
use crate::core::node::NodeCore;
use crate::error::{Error, ErrorKind};
use crate::event::{Event, Events, Source};
use crate::machine::{ConnectingMachine, DisconnectReason, Machine};

/// Frames that one call of `work` handles.
const WORK_BUDGET: usize = 1024;

/// What ends by itself once it is told that nothing more will come.
pub trait Closing: fmt::Debug + Send + Sync {
    /// Begins nothing more, and ends when what was begun is finished.
    fn begin_close(&self);
}

/// The queue of a worker, as a shutdown sees it.
pub(crate) trait HoldsJobs: Closing {
    /// The jobs that the program has begun, and whose answers are not known to have taken effect.
    fn unfinished(&self) -> usize;

    /// A shutdown can wait no longer for these jobs. Tells the program to stop them, and returns those that it still has at `returns_at`.
    fn interrupt(&self, now: Instant, returns_at: Instant);
}

/// What a worker or a caller says and hears.
pub trait Role: fmt::Debug + Send {
    /// The roles to announce.
    const ROLES: Roles;
    /// Whose events these are.
    const SOURCE: Source;

    /// Opens its stream.
    fn open(&self, connection: &mut Connection) -> Result<StreamId, Full>;

    /// Has `waker` woken when the program has said something.
    fn set_driver(&self, waker: &Waker);

    /// Queues what the program has said. Without a flow there is no stream.
    fn work(&mut self, flow: Option<&mut MessageFlow>, now: Instant);

    /// The node has accepted the stream.
    fn opened(&mut self, _: &Opened) {}

    /// Handles a message of the node.
    ///
    /// # Errors
    /// The node must not send this.
    fn on_message(&mut self, message: JobMessage, now: Instant) -> Result<(), &'static str>;

    /// The node ends the stream. [`finish`](Self::finish) follows.
    fn on_end(&mut self, _: End) {}

    /// The stream is lost, and another one will follow. `may_return`: the node may know there what was begun on this one.
    fn lost(&mut self, why: &Error, may_return: bool);

    /// There will be no other stream: because of an error, or since everything is done.
    fn finish(&mut self, why: Option<Error>);

    /// Whether the program wants nothing more, and there is nothing left that needs a stream.
    fn is_done(&self) -> bool;

    /// When to call [`work`](Self::work), if nothing happens before.
    fn deadline(&self) -> Option<Instant>;
}

/// A worker or a caller without a runtime. See [`Machine`] and [`ConnectingMachine`] for how to drive it.
#[derive(Debug)]
pub struct JobClient<R: Role> {
    stream: JobStream<R>,
    /// The log that it keeps to. Without one it uses whichever its connections lead to.
    chosen: Option<ChosenLog>,
    reconnect: Reconnect,
    events: Events,
    was_opened: bool,
    /// Its events go on after it has ended.
    shares_events: bool,
    is_over: bool,
}

impl<R: Role> JobClient<R> {
    /// Connects as `node`, for the channel `name`, whose records must have this content.
    #[must_use]
    pub fn new(
        node: &NodeCore,
        role: R,
        name: ChannelName,
        content: Option<Wanted>,
        give_up: Option<GiveUp>,
    ) -> JobClient<R> {
        let reconnect = Reconnect::new(node, R::ROLES).giving_up(give_up);
        JobClient {
            events: Events::new(&name, R::SOURCE),
            stream: JobStream::new(role, name, content),
            chosen: None,
            reconnect,
            was_opened: false,
            shares_events: false,
            is_over: false,
        }
    }

    pub(crate) fn keeping_to(mut self, chosen: Option<ChosenLog>) -> JobClient<R> {
        self.chosen = chosen;
        self
    }

    /// What happens to its connection.
    pub fn events(&self) -> Events {
        self.events.clone()
    }

    fn on_opened(&mut self, opened: &Opened, now: Instant) -> Result<(), Error> {
        let peer = self.reconnect.connection().and_then(|connection| connection.peer());
        if let (Some(chosen), Some(peer)) = (&self.chosen, peer) {
            chosen.set(ServedLog { node: peer.node, log: opened.log }, &self.stream.name)?;
        }
        self.stream.on_opened(opened, now)?;
        self.events.push(match std::mem::replace(&mut self.was_opened, true) {
            true => Event::Resumed { at: opened.start.0 },
            false => Event::Opened { log: opened.log, durability: opened.durability },
        });
        self.reconnect.mark_useful(now);
        Ok(())
    }

    fn finish(&mut self, why: Option<Error>) {
        self.is_over = true;
        self.stream.forget();
        self.stream.role.finish(why.map(Error::for_good));
        self.reconnect.finish();
        if !self.shares_events {
            self.events.finish();
        }
    }
}

impl JobClient<WorkerRole> {
    /// Reports to these events, and does not end them. Unless it `follows`, it ends after the jobs that the channel has at the start.
    pub(crate) fn of_program(mut self, events: Events, follows: bool) -> JobClient<WorkerRole> {
        (self.events, self.shares_events) = (events, true);
        self.stream.backlog = (!follows).then(|| Backlog::new(&self.stream.role, 0));
        self
    }
}

impl<R: Role> Client for JobClient<R> {
    fn reconnect(&mut self) -> &mut Reconnect {
        &mut self.reconnect
    }

    fn on_frame(&mut self, frame: Frame, now: Instant) {
        match frame {
            Frame::Ready(peer) => {
                if let Some(Err(why)) =
                    self.chosen.as_ref().map(|it| it.check_peer(peer.node, &self.stream.name))
                {
                    return self.reconnect.restart(why, now);
                }
                self.events.push(Event::Connected { node: peer.node });
                if let Some(connection) = self.reconnect.connection() {
                    self.stream.open(connection);
                }
            }
            Frame::GoAway(go_away) => self.events.push(Event::GoingAway { drain: go_away.drain }),
            frame if !self.stream.owns(&frame) => {}
            Frame::Waiting(_) => self.events.push(Event::Waiting),
            Frame::Opened(_, opened) => {
                if let Err(error) = self.on_opened(&opened, now) {
                    self.finish(Some(error));
                }
            }
            frame => match self.stream.on_frame(frame, &self.events, now) {
                Ok(()) => self.reconnect.mark_progress(),
                Err(StreamEnd::Done) => self.finish(None),
                Err(StreamEnd::Retryable(why)) => self.reconnect.restart(why, now),
                Err(StreamEnd::Final(why)) => self.finish(Some(why)),
                Err(StreamEnd::Protocol(wrong)) => self.peer_broke_protocol(&wrong, now),
            },
        }
    }

    fn on_interrupted(&mut self, loss: &Loss, _: Instant) {
        self.stream.lost(&loss.to_error(&self.stream.name), true);
    }

    fn on_retry(&mut self, loss: &Loss, retry_in: Duration, _: Instant) {
        self.events.push(Event::Lost { why: loss.to_error(&self.stream.name), retry_in });
    }

    fn on_end(&mut self, loss: &Loss) {
        self.finish(Some(loss.to_error(&self.stream.name)));
    }
}

impl<R: Role> Machine for JobClient<R> {
    fn connection(&mut self) -> Option<&mut Connection> {
        self.reconnect.connection()
    }

    fn work(&mut self, now: Instant, waker: &Waker) {
        self.stream.role.set_driver(waker);
        self.take_frames(WORK_BUDGET, now, waker);
        self.stream.work(self.reconnect.connection(), now, waker);
        if self.stream.role.is_done() && !self.is_over {
            self.finish(None);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.reconnect.deadline().into_iter().chain(self.stream.deadline()).min()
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

impl<R: Role> ConnectingMachine for JobClient<R> {
    fn wants_connect(&self, now: Instant) -> bool {
        !self.is_over && self.reconnect.wants_connect(now)
    }

    fn connecting(&mut self, now: Instant) {
        self.reconnect.on_connecting(now);
    }

    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        if !self.is_over {
            self.stream.forget();
            self.reconnect.connected(side, trusted, now);
        }
    }
}

impl<R: Role> Drop for JobClient<R> {
    fn drop(&mut self) {
        if !self.is_over {
            self.finish(Some(Error::new(ErrorKind::Closed, "the node was stopped").of(&self.stream.name)));
        }
    }
}
