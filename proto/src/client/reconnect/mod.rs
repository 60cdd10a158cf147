//! A connection to a node that is made again when it is lost: the time of each attempt, and the end of the attempts.

mod peer_check;

use std::time::Duration;

use self::peer_check::{Checked, PeerCheck};
use super::error::{ClientError, is_final};
use crate::conn::{Connection, ConnectionConfig, ConnectionError, Event};
use crate::limits::{BACKOFF_MAX, CLOSE_TIMEOUT, PEER_TIMEOUT};
use crate::subscription::backoff::Backoff;
use crate::wire::ErrorFrame;
use crate::{ErrorCode, Instant, NodeId, Roles, Side};

/// A client that can ask for records within this time did not have to wait.
const PROMPT: Duration = Duration::from_secs(1);

#[derive(Debug)]
enum State {
    /// Backing off until the next attempt.
    Waiting {
        until: Instant,
    },
    /// To connect now, or connecting.
    Due,
    Up {
        connection: Box<Connection>,
    },
    /// Failed; the frames that say why may be written until then.
    Failed {
        connection: Box<Connection>,
        until: Instant,
    },
    /// No connection is wanted.
    Over,
}

/// A connection that is made again when it is lost, after delays that grow. The [module](super) shows its loop.
#[derive(Debug)]
pub struct Reconnect {
    backoff: Backoff,
    state: State,
    /// This program's side of the last connection.
    side: Side,
    /// When the stream was opened that the connection is for.
    useful_since: Option<Instant>,
    /// When the client was first driven, or has sought another start. Records sent since then are new to it.
    began: Option<Instant>,
    /// True if an attempt has failed since.
    has_failed: bool,
    /// The time of the last event.
    now: Instant,
    /// The time without a connection after which to give up; `None` never does.
    give_up_after: Option<Duration>,
    /// The least time for each step of an attempt, however short `give_up_after` is.
    step_time: Duration,
    /// Since when there is no connection. `None` while there is one, and before the first was wanted.
    unreachable_since: Option<Instant>,
    /// The same, from the handshake until the first frame after it: a node that refuses to serve does not count as reached.
    unserved_since: Option<Instant>,
    /// The last step of the attempt that is under way, until it has a byte stream.
    connecting: Option<Instant>,
    /// The failure that the client's next poll reports. A final one stays.
    failure: Option<ClientError>,
    /// The only node that may be the peer.
    peer: Option<PeerCheck>,
}

impl Reconnect {
    /// Wants a connection at once. The random `seed` keeps the attempts of many clients apart.
    pub fn new(seed: u64) -> Reconnect {
        Reconnect {
            backoff: Backoff::new(seed),
            state: State::Due,
            side: Side::Dialler,
            useful_since: None,
            began: None,
            has_failed: false,
            now: Instant(0),
            give_up_after: None,
            step_time: Duration::ZERO,
            unreachable_since: None,
            unserved_since: None,
            connecting: None,
            failure: None,
            peer: None,
        }
    }

    /// Ends the client with [`ClientError::Unreachable`] after `time` without a connection. An attempt that is under way then gets
    /// that time for each step of its handshake. By default it tries for ever. Call this before the first attempt.
    pub fn give_up_after(&mut self, time: Duration, now: Instant) {
        (self.give_up_after, self.unreachable_since) = (Some(time), Some(now));
    }

    /// Gives up only between attempts. A short time then limits only a node that refuses, since a silent one may just be far away.
    #[doc(hidden)]
    pub fn finish_attempts(&mut self) {
        self.step_time = PEER_TIMEOUT;
    }

    /// Treats a connection to any other node as a failed attempt: addresses change hands.
    #[doc(hidden)]
    pub fn only_to(&mut self, peer: NodeId) {
        self.peer = Some(PeerCheck::new(peer));
    }

    /// True if the [only peer](Self::only_to) has last said that it follows the owner of a bucket.
    #[doc(hidden)]
    pub fn is_to_follower(&self) -> bool {
        self.peer.as_ref().is_some_and(|peer| peer.is_follower)
    }

    /// Ends the back-off, since the peer is known to be back.
    #[doc(hidden)]
    pub fn retry_now(&mut self) {
        self.backoff.reset();
        if matches!(self.state, State::Waiting { .. }) {
            self.state = State::Due;
        }
    }

    /// Makes the back-off that has begun end at `at`.
    #[doc(hidden)]
    pub fn retry_at(&mut self, at: Instant) {
        if let State::Waiting { until } = &mut self.state {
            *until = at;
        }
    }

    /// True if there is a connection whose handshake is complete.
    #[inline]
    #[doc(hidden)]
    pub fn is_ready(&self) -> bool {
        matches!(&self.state, State::Up { connection } if connection.is_ready())
    }

    /// The connection, if streams can be opened on it.
    #[doc(hidden)]
    pub fn ready_connection(&mut self) -> Option<&mut Connection> {
        if self.is_ready() { self.connection() } else { None }
    }

    /// True if there is a connection, and it has not failed.
    #[inline]
    #[doc(hidden)]
    pub fn is_up(&self) -> bool {
        matches!(self.state, State::Up { .. })
    }

    /// The connection whose bytes are to be read and written. If there is none, close the byte stream.
    #[inline]
    pub fn connection(&mut self) -> Option<&mut Connection> {
        match &mut self.state {
            State::Up { connection } | State::Failed { connection, .. } => Some(connection),
            _ => None,
        }
    }

    /// The next frame of the connection, if there is one. This side has no channels, so requests from the peer are refused here;
    /// they are returned all the same, so that the caller's budget counts them. The caller reports an error with `on_failed`,
    /// except that for another node than the only peer: the connection is no longer up after it.
    #[doc(hidden)]
    pub fn poll_event(&mut self, now: Instant) -> Option<Result<Event, ConnectionError>> {
        self.note_time(now);
        let (State::Up { connection } | State::Failed { connection, .. }) = &mut self.state else {
            return None;
        };
        let frame = loop {
            let frame = connection.poll_event(now).transpose()?;
            let unserved_since = self.unserved_since.take();
            if matches!(&frame, Ok(Event::StreamError(_, error)) if error.code == ErrorCode::GOING_AWAY) {
                self.unreachable_since = self.unreachable_since.or(unserved_since);
            }
            break match (frame, &mut self.peer) {
                (Ok(frame), Some(peer)) => match peer.check(frame, unserved_since.is_some(), connection) {
                    Checked::Passed(frame) => Ok(frame),
                    Checked::Held => continue,
                    Checked::Refusing(text) => {
                        connection.close_with(ErrorCode::NONE, "connecting again later");
                        Err(ConnectionError::Theirs { code: ErrorCode::GOING_AWAY, text })
                    }
                    Checked::Stranger => {
                        let closed = connection.close_with(ErrorCode::NONE, "another node was meant");
                        self.on_failed(now);
                        return Some(Err(closed));
                    }
                },
                (frame, _) => frame,
            };
        };
        if let Ok(Event::Ready(_)) = &frame {
            self.unserved_since = self.unreachable_since.take().or(Some(now));
        }
        if let Ok(
            Event::OpenRequest(id, _)
            | Event::PublishRequest(id, _)
            | Event::Request(id, _)
            | Event::WatchRequest(id, _)
            | Event::WatchEndsRequest(id, _),
        ) = &frame
        {
            let refusal = ErrorFrame::new(ErrorCode::DENIED, "this side has no channels");
            connection.stream_error(*id, refusal);
        }
        Some(frame)
    }

    /// True if a byte stream is to be connected now. It stays true until the outcome is reported.
    #[inline]
    pub fn wants_connect(&self, now: Instant) -> bool {
        match self.state {
            State::Waiting { until } => until <= now,
            State::Due => true,
            State::Up { .. } | State::Failed { .. } | State::Over => false,
        }
    }

    fn note_time(&mut self, now: Instant) {
        self.now = now;
        self.began.get_or_insert(now);
    }

    /// For how long the client has waited to ask for records; `None` if it can ask without delay.
    #[doc(hidden)]
    pub fn waited(&self) -> Option<Duration> {
        let waited = self.now.since(self.began?);
        (self.has_failed || waited > PROMPT).then_some(waited)
    }

    /// The client had to wait from `since` on to learn of its peer.
    #[doc(hidden)]
    pub fn set_waiting_since(&mut self, since: Instant) {
        (self.began, self.has_failed) = (Some(since), true);
    }

    /// The client wants another start: it waits from now on.
    #[doc(hidden)]
    pub fn begin_again(&mut self) {
        self.began = None;
        self.has_failed = matches!(self.state, State::Waiting { .. } | State::Failed { .. });
    }

    /// Reports that an attempt to connect has come a step further, as when TCP is connected and TLS begins.
    pub fn on_connecting(&mut self, now: Instant) {
        self.connecting = Some(now);
    }

    /// The time of the last step of the attempt that is under way. `None` once that has failed, or its handshake is complete.
    #[doc(hidden)]
    pub fn last_step(&self) -> Option<Instant> {
        match &self.state {
            // The question for the peer's role takes one more round trip.
            State::Up { connection } if self.peer.as_ref().is_some_and(PeerCheck::is_asking) => {
                Some(connection.last_progress())
            }
            State::Up { connection } => (!connection.is_ready()).then(|| connection.last_received()),
            _ => self.connecting,
        }
    }

    /// Returns true from the time at which an attempt is due until it has failed, or its handshake is complete.
    #[doc(hidden)]
    pub fn is_connecting(&self) -> bool {
        matches!(self.state, State::Due) || self.last_step().is_some()
    }

    /// Begins a connection on a new byte stream, and drops an earlier one. The nonce in `config` must be new.
    pub fn on_connected(&mut self, mut config: ConnectionConfig, now: Instant) {
        self.note_time(now);
        (self.side, self.connecting) = (config.side, None);
        config.roles = config.roles.and(Roles::of_this_build());
        let connection = Box::new(Connection::new(config, now));
        self.state = State::Up { connection };
        if let Some(peer) = &mut self.peer {
            peer.refused = None;
        }
        self.unserved_since = None;
        self.useful_since = None;
    }

    /// Returns true if this side has dialled, or the peer has proven its token. Anybody can connect to a receiver that listens, and
    /// such a peer must not end it.
    #[doc(hidden)]
    pub fn knows_peer(&mut self) -> bool {
        self.side == Side::Dialler
            || self.connection().is_some_and(|connection| connection.proven().is_some())
    }

    /// Returns true if the next connection would fail in the same way.
    #[doc(hidden)]
    pub fn is_final(&mut self, error: &ConnectionError) -> bool {
        is_final(error) && self.knows_peer()
    }

    /// The stream that the connection is for was opened.
    #[doc(hidden)]
    pub fn mark_useful(&mut self, now: Instant) {
        self.useful_since.get_or_insert(now);
    }

    /// The peer works: the next loss starts a new back-off.
    #[doc(hidden)]
    pub fn mark_progress(&mut self) {
        self.backoff.reset();
    }

    /// The connection is of no more use: the driver writes what is queued, then reports it gone.
    #[doc(hidden)]
    pub fn on_failed(&mut self, now: Instant) {
        self.state = match std::mem::replace(&mut self.state, State::Over) {
            State::Up { connection } => State::Failed { connection, until: now.plus(CLOSE_TIMEOUT) },
            other => other,
        };
    }

    /// Closes a connection that works, because its stream failed, and makes another one.
    #[doc(hidden)]
    pub fn on_stream_failed(&mut self, now: Instant) {
        if let Some(connection) = self.connection() {
            connection.close_with(ErrorCode::NONE, "the stream failed; connecting again");
        }
        self.on_failed(now);
    }

    /// Reports that the byte stream is gone, or could not be connected. Returns the time until the next attempt; `None` if the
    /// client has ended.
    pub fn on_lost(&mut self, now: Instant) -> Option<Duration> {
        self.note_time(now);
        (self.has_failed, self.connecting) = (true, None);
        if matches!(self.state, State::Over) {
            return None;
        }
        self.unreachable_since.get_or_insert(now);
        if self.useful_since.take().is_some_and(|since| now.since(since) > BACKOFF_MAX) {
            self.backoff.reset();
        }
        let wait = self.backoff.next_wait();
        self.state = State::Waiting { until: now.plus(wait) };
        Some(wait)
    }

    /// No connection is wanted before [`wake_up`](Self::wake_up).
    #[doc(hidden)]
    pub fn finish(&mut self) {
        self.state = State::Over;
    }

    /// A connection is wanted again, after [`finish`](Self::finish).
    #[doc(hidden)]
    pub fn wake_up(&mut self) {
        if matches!(self.state, State::Over) {
            self.state = State::Due;
            (self.unreachable_since, self.failure) = (None, None);
        }
    }

    /// The time at which to call [`handle_timeout`](Self::handle_timeout).
    pub fn deadline(&self) -> Option<Instant> {
        let deadline = match &self.state {
            State::Waiting { until } | State::Failed { until, .. } => Some(*until),
            State::Up { connection } => connection.deadline().map(|(at, _)| at),
            State::Due => None,
            State::Over => return None,
        };
        deadline.into_iter().chain(self.gives_up_at()).min()
    }

    fn gives_up_at(&self) -> Option<Instant> {
        let (since, time) = self.unreachable_since.zip(self.give_up_after)?;
        let time = if self.is_connecting() { time.max(self.step_time) } else { time };
        Some(self.last_step().map_or(since, |step| step.max(since)).plus(time))
    }

    /// Handles all deadlines up to `now`. Read from the socket before, and poll the client after.
    pub fn handle_timeout(&mut self, now: Instant) {
        match self.check_deadline(now) {
            Passed::Nothing => {}
            Passed::Silent(error) => self.report(ClientError::Connection(error), now),
            Passed::Unheard => _ = self.on_lost(now),
            Passed::GivenUp => self.report(ClientError::Unreachable, now),
        }
    }

    /// Ends the connection because of `error`, and the client too if no other connection would help.
    pub(super) fn report(&mut self, error: ClientError, now: Instant) {
        match &error {
            ClientError::Connection(error) if !self.is_final(error) => self.on_failed(now),
            error if !error.is_retryable() => self.finish(),
            ClientError::Subscription(error) => {
                if let Some(connection) = self.connection() {
                    connection.close_with(ErrorCode::PROTOCOL, &error.to_string());
                }
                self.on_failed(now);
            }
            _ => self.on_stream_failed(now),
        }
        self.failure = Some(error);
    }

    /// Takes the reason of an interruption. An error that has ended the client is returned at every call.
    pub(super) fn take_failure(&mut self) -> Result<Option<ClientError>, ClientError> {
        match (&self.failure, &self.state) {
            (Some(error), State::Over) => Err(error.clone()),
            _ => Ok(self.failure.take()),
        }
    }

    /// Like [`handle_timeout`](Self::handle_timeout), but leaves the consequences to the caller.
    #[doc(hidden)]
    pub fn check_deadline(&mut self, now: Instant) -> Passed {
        if !matches!(self.state, State::Over) && self.gives_up_at().is_some_and(|at| at <= now) {
            return Passed::GivenUp;
        }
        match &mut self.state {
            State::Waiting { until } if *until <= now => self.state = State::Due,
            State::Failed { until, .. } if *until <= now => return Passed::Unheard,
            State::Up { connection } => {
                if let Err(error) = connection.handle_timeout(now) {
                    return Passed::Silent(error);
                }
            }
            _ => {}
        }
        Passed::Nothing
    }
}

/// The meaning of a passed [deadline](Reconnect::deadline).
#[derive(Debug)]
pub enum Passed {
    /// Nothing to do.
    Nothing,
    /// The peer was silent for too long.
    Silent(ConnectionError),
    /// The last frames of a failed connection could not be written in time: it is lost.
    Unheard,
    /// There was no connection for so long that no other is to be tried.
    GivenUp,
}
