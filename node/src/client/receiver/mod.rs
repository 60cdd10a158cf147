//! A receiver: one channel's subscription over as many connections as it takes.
//!
//! Owns the reconnecting connection, and what the end of a stream means for it; `subscription` has everything else. The
//! user's own task drives it: [`ReceiverCore::next`] reads frames only when no record is left, so records that nobody asks
//! for stay with the sender.

mod earlier_logs;
pub(crate) mod options;
pub(crate) mod subscription;

use std::task::Waker;
use std::time::Duration;

use netchan_proto::batch::{RecordBatch, RecordView};
use netchan_proto::conn::{Connection, Event as Frame};
use netchan_proto::wire::Roles;
use netchan_proto::{
    ChannelName, CursorName, ErrorCode, Instant, LogId, NodeId, Offset, Position, Positions, Side, Start,
};

use self::earlier_logs::EarlierLogs;
pub use self::options::{Next, ReceiverOptions, Wanted};
use self::subscription::{ChannelSubscription, StreamFailure};
use crate::client::chosen_log::{ChosenLog, ServedLog};
use crate::client::payloads::Payloads;
use crate::client::reconnect::{Client, Loss, Reconnect};
use crate::core::node::NodeCore;
use crate::error::Error;
use crate::event::{Event, Events, Source};
use crate::machine::{ConnectingMachine, DisconnectReason, Machine};

/// Frames that one [`Machine::work`] handles before it yields.
const WORK_BUDGET: usize = 256;

/// A receiver without a runtime. See [`Machine`] and [`ConnectingMachine`] for how to drive it. In addition the driver
///
/// - asks [`next`](Self::next) for records until it is [`Next::Idle`], in place of [`work`](Machine::work);
/// - closes the byte stream, and reports it [`disconnected`](Machine::disconnected), once the connection is over and has
///   nothing to write, or [`connection`](Machine::connection) has become `None`.
#[derive(Debug)]
pub struct ReceiverCore {
    reconnect: Reconnect,
    subscription: ChannelSubscription,
    events: Events,
    chosen: ChosenLog,
    /// The node of the last connection that it has used.
    peer: Option<NodeId>,
    /// That node has announced that it will end the connection.
    is_peer_stopping: bool,
    earlier_logs: Option<EarlierLogs>,
}

impl ReceiverCore {
    /// A receiver that connects as `node`. It has no connection yet.
    pub fn new(node: &NodeCore, options: ReceiverOptions) -> ReceiverCore {
        let events = Events::new(&options.name, Source::Receiver);
        ReceiverCore::keeping_to(ChosenLog::default(), events, node, options)
    }

    /// A receiver that shares its log and its events with its connector.
    pub(crate) fn keeping_to(
        chosen: ChosenLog,
        events: Events,
        node: &NodeCore,
        options: ReceiverOptions,
    ) -> ReceiverCore {
        ReceiverCore {
            chosen,
            peer: None,
            is_peer_stopping: false,
            earlier_logs: None,
            reconnect: Reconnect::new(node, Roles::RECEIVES.and(Roles::TELLS)).giving_up(options.give_up),
            subscription: ChannelSubscription::new(options, events.clone()),
            events,
        }
    }

    /// Sets the cursor that commits move, and that does not decide where reading begins.
    pub(crate) fn trailing(mut self, cursor: Option<CursorName>) -> ReceiverCore {
        cursor.into_iter().for_each(|cursor| self.subscription.trail(cursor, None));
        self
    }

    /// The next record, or what comes in its place. Never blocks; neither allocates nor locks for a plain record.
    #[inline]
    pub fn next(&mut self, now: Instant) -> Next {
        loop {
            if let Some(record) = self.subscription.receiver.next_record(&mut self.reconnect) {
                return Next::Record(record);
            }
            if let Some(next) = self.advance(now) {
                return next;
            }
        }
    }

    /// The next record, if it has arrived and nothing else is to be done for it. Otherwise call [`next`](Self::next).
    #[inline(always)]
    pub(crate) fn next_view(&mut self) -> Option<RecordView<'_>> {
        self.subscription.receiver.next_view()
    }

    /// Adds up to `more` records to a batch of the one that was given out last.
    pub(crate) fn fill(&mut self, batch: &mut RecordBatch, more: usize) {
        self.subscription.receiver.fill(batch, more, &mut self.reconnect);
    }

    /// Comes closer to the next record; `None` if there may be one now.
    #[cold]
    fn advance(&mut self, now: Instant) -> Option<Next> {
        let next = match self.subscription.advance(&mut self.reconnect) {
            Ok(next) => next,
            Err(failure) => {
                self.on_stream_failure(failure, now);
                return None;
            }
        };
        if self.subscription.is_over() && !self.stays_connected() {
            self.reconnect.finish();
        }
        match next {
            Some(Next::Idle) if self.take_frame(now) => None,
            next => next,
        }
    }

    /// The position after the last record that [`next`](Self::next) gave: resume from it later. `None` until the sender has
    /// said where reading begins.
    pub fn position(&self) -> Option<Position> {
        self.subscription.position()
    }

    /// Takes what the node last said about the payloads. It says so again after a seek.
    pub(crate) fn take_payloads(&mut self) -> Option<Payloads> {
        self.subscription.payloads.take()
    }

    /// The channel's visible end, as the sender last reported it.
    pub fn tail(&self) -> Offset {
        self.subscription.receiver.tail()
    }

    /// Returns true if all records were given out that the channel had when reading began, or at the last seek.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.subscription.receiver.has_caught_up()
    }

    /// The offset of the log's oldest record when the receiver was opened, or at its last seek.
    pub(crate) fn oldest(&self) -> netchan_proto::Offset {
        self.subscription.receiver.oldest()
    }

    /// The channel.
    pub fn name(&self) -> &ChannelName {
        self.subscription.name()
    }

    /// Continues from `start`, also after the end or an error. What was not given out yet is discarded.
    pub fn seek(&mut self, start: Start) {
        self.reconnect.wake_up();
        self.reconnect.begin_again();
        self.earlier_logs = None;
        self.subscription.seek(start, &mut self.reconnect);
    }

    /// Moves the cursor to `position`, which says that everything before it is done with;
    /// [`take_outcome`](Self::take_outcome) says when the cursor is there. A commit that has no outcome yet is replaced. The
    /// receiver must be driven for it, also after the end.
    pub fn commit(&mut self, position: Positions) {
        self.subscription.commit(position, &mut self.reconnect);
    }

    /// The outcome of the last [`commit`](Self::commit), once. An error if the receiver has no cursor.
    pub fn take_outcome(&mut self) -> Option<Result<(), Error>> {
        Some(self.subscription.take_outcome()?.map_err(|error| self.reconnect.name_peer(error)))
    }

    /// What happens beside the records. The handle remains valid when the receiver is gone.
    pub fn events(&self) -> Events {
        self.events.clone()
    }

    /// The oldest event that was not taken yet.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.try_next()
    }

    /// The error that ended the receiver, until [`next`](Self::next) gives it.
    pub fn failure(&self) -> Option<&Error> {
        self.subscription.failure()
    }

    /// Whether the outcome of the first attempt is known: reading has begun, or waits for the channel to exist, or failed.
    /// Records sent after that are received, wherever the start is.
    pub fn is_settled(&self) -> bool {
        self.subscription.is_settled()
    }

    /// Whether the connection is still needed after the end, for commits.
    pub fn stays_connected(&self) -> bool {
        self.subscription.has_cursor()
    }

    /// Whether a frame that the sender waits for was queued since the last call: write it before the user goes on.
    #[inline]
    pub fn take_confirmed(&mut self) -> bool {
        self.subscription.receiver.take_confirmed()
    }

    /// Has later connections lead to this log, which the present peer serves.
    fn keep_to(&mut self, log: LogId) {
        if let Some(peer) = self.reconnect.connection().and_then(|connection| connection.peer()) {
            // The subscription itself refuses another log, unless the program has sought a new start.
            let _ = self.chosen.set(ServedLog { node: peer.node, log }, self.subscription.name());
        }
    }

    fn on_stream_failure(&mut self, failure: StreamFailure, now: Instant) {
        match failure {
            StreamFailure::Retryable(why) => self.reconnect.restart(why, now),
            StreamFailure::Protocol(error) => self.peer_broke_protocol(&error.to_string(), now),
            StreamFailure::Final(error) => self.fail(error),
        }
    }

    /// No other connection would cure this error.
    fn fail(&mut self, error: Error) {
        let error = self.reconnect.name_peer(error);
        self.subscription.fail(error);
        self.reconnect.finish();
    }
}

impl Client for ReceiverCore {
    fn reconnect(&mut self) -> &mut Reconnect {
        &mut self.reconnect
    }

    fn on_frame(&mut self, frame: Frame, now: Instant) {
        if let Frame::Opened(_, opened) = &frame {
            self.keep_to(opened.log);
        }
        match frame {
            Frame::Ready(peer) => {
                if let Err(why) = self.chosen.check_peer(peer.node, self.name()) {
                    return self.reconnect.restart(why, now);
                }
                // The cursor that it took while it waited is on that node, and this one would not know it.
                if self.peer.replace(peer.node).is_some_and(|last| last != peer.node) {
                    self.subscription.leave_cursor();
                }
                self.is_peer_stopping = false;
                self.events.push(Event::Connected { node: peer.node });
                self.begin();
            }
            Frame::Reply(id, _) | Frame::StreamError(id, _) if self.asks_for_earlier_logs(id) => {
                self.on_earlier_logs(frame, now);
            }
            Frame::GoAway(go_away) => {
                self.is_peer_stopping = true;
                self.events.push(Event::GoingAway { drain: go_away.drain });
            }
            // A refused commit is sent again on the next connection, but an owner whose bucket is late keeps this one open.
            // A node that is stopping ends it by itself, after the records that it still has to send.
            Frame::StreamError(id, error)
                if error.code == ErrorCode::GOING_AWAY
                    && !self.is_peer_stopping
                    && self.subscription.is_cursor_request(id) =>
            {
                self.subscription.forget_stream();
                let why = Error::refusal(error.code, error.at, &error.text, self.name());
                self.reconnect.restart(why, now);
            }
            frame => {
                let was_taking = self.subscription.is_taking_cursor();
                if let Err(failure) = self.subscription.on_frame(frame, &mut self.reconnect, now) {
                    self.on_stream_failure(failure, now);
                } else if was_taking
                    && !self.subscription.needs_cursor()
                    && let Some(position) = self.position()
                {
                    // The program can see the cursor's position from now on, so a loss before OPENED must not lead to a namesake.
                    self.keep_to(position.log);
                }
            }
        }
    }

    fn on_interrupted(&mut self, loss: &Loss, _: Instant) {
        self.subscription.on_stream_lost();
        if loss.is_move() {
            self.subscription.leave_cursor();
        }
    }

    fn on_retry(&mut self, loss: &Loss, retry_in: Duration, _: Instant) {
        self.events.push(Event::Lost { why: loss.to_error(self.name()), retry_in });
        if self.is_over() {
            self.reconnect.finish(); // the next commit wakes it up
        }
    }

    fn on_end(&mut self, loss: &Loss) {
        self.subscription.on_stream_lost();
        self.fail(loss.to_error(self.name()));
    }
}

impl Machine for ReceiverCore {
    fn connection(&mut self) -> Option<&mut Connection> {
        self.reconnect.connection()
    }

    /// Handles frames, as far as credit reaches. Not needed while [`ReceiverCore::next`] is called.
    fn work(&mut self, now: Instant, waker: &Waker) {
        self.take_frames(WORK_BUDGET, now, waker);
    }

    fn deadline(&self) -> Option<Instant> {
        self.reconnect.deadline().into_iter().chain(self.subscription.end_check_at()).min()
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.subscription.check_end_time(&mut self.reconnect, now);
        self.check_connection(now);
    }

    fn disconnected(&mut self, why: DisconnectReason, now: Instant) {
        self.connection_lost(why, now);
    }

    fn is_over(&self) -> bool {
        self.subscription.is_over() && !self.subscription.is_committing()
    }
}

impl ConnectingMachine for ReceiverCore {
    fn wants_connect(&self, now: Instant) -> bool {
        self.reconnect.wants_connect(now)
    }

    fn connecting(&mut self, now: Instant) {
        self.reconnect.on_connecting(now);
    }

    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        if self.subscription.is_reading() || self.subscription.is_committing() {
            self.subscription.forget_stream();
            self.reconnect.connected(side, trusted, now);
        }
    }
}

impl Drop for ReceiverCore {
    fn drop(&mut self) {
        self.events.finish();
    }
}
