//! The boundary between a search and its driver: questions go out, and responses and the time come in.
//!
//! ```text
//!   asked ---a sign of life---> heard ---the response---> answered
//!     |                           |
//!     +------------+--------------+
//!                  v
//!               dropped: it was silent beyond its limit, or a step did not look at it any more
//! ```
//!
//! A step looks at each question that it still needs, and names each time that it waits for. So a state that is left takes its
//! questions and its timer with it, and no transition has to cancel anything.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::task::{Poll, ready};
use std::time::Duration;

use netchan_proto::wire::{MemberInfo, Reply, Request};
use netchan_proto::{ChannelName, Instant, NodeId};

use super::facts::{Facts, Files};
use super::shared::Shared;
use crate::error::{Error, ErrorKind};
use crate::target::Remote;

/// The least time in which another machine must accept a connection. Until then it cannot be told from a distant one. Less would give
/// up on a round trip of two seconds, and more would delay each search that meets a machine which is off.
pub(crate) const DIAL_TIME: Duration = Duration::from_secs(4);
/// The round trips after which silence counts as an answer. That leaves time for a datagram that has to be sent again.
const SILENT_TRIPS: u32 = 4;
/// How long the files count as current. They are read once for a look, and again after a pause.
const FILES_LIFETIME: Duration = Duration::from_millis(100);

/// The node that a request goes to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Peer {
    /// The node of this machine.
    Here,
    /// A member, at whichever of these addresses answers first.
    Member(Vec<SocketAddr>),
    /// The node in a target.
    Named(Remote),
}

impl Peer {
    /// A member at these addresses, or without any the node of this machine.
    pub(crate) fn at(addresses: Vec<SocketAddr>) -> Peer {
        if addresses.is_empty() { Peer::Here } else { Peer::Member(addresses) }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Peer::Here => Ok(()),
            Peer::Member(addresses) => addresses.first().map_or(Ok(()), |first| first.fmt(f)),
            Peer::Named(remote) => remote.fmt(f),
        }
    }
}

/// Something that the driver finds out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Question {
    /// A request that is tried once.
    Request(Peer, Request),
    /// A request to this machine's node, which is repeated while the data directory changes hands.
    Here(Request),
    /// Asks whether this machine has the channel. It too waits while the data directory changes hands.
    Has(ChannelName),
    /// Asks whether this machine serves the channel right now. It does not wait, since a follower would refuse again and again.
    /// The response is that to STAT if another program has the store.
    Serves(ChannelName),
    /// The nodes that a node knows, by default this machine's; with a name, those that have said that they have it.
    Members(Option<Remote>, Option<ChannelName>),
    /// Reads the lists of seeds and members in the data directory.
    Files,
}

/// A node that has answered a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reached {
    pub(crate) node: NodeId,
    /// `None` for the node of this machine.
    pub(crate) address: Option<SocketAddr>,
}

/// The driver's answer to a [`Question`].
#[derive(Debug)]
pub(crate) enum Response {
    /// The node, if the handshake was completed, and its replies or the reason why there are none.
    Replies(Option<Reached>, Result<Vec<Reply>, Error>),
    Has(bool),
    /// The list, and the address at which another machine has given it.
    Members(Vec<MemberInfo>, Option<SocketAddr>),
    Files(Files),
}

/// A search that needs nothing but its own state.
pub(crate) trait Task {
    type Output;

    /// Goes on as far as the responses and the time allow. It must not be called after it was ready.
    fn poll(&mut self, cx: &mut Step<'_>) -> Poll<Self::Output>;
}

/// The open questions of one search, and what they have shown about the distance.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    open: BTreeMap<u64, Open>,
    last_ticket: u64,
    /// Questions that the driver has not taken yet.
    new: Vec<(u64, Question)>,
    wake_at: Option<Instant>,
    /// The longest round trip so far, once another machine has answered.
    round_trip: Option<Duration>,
    files: Files,
    files_read_at: Option<Instant>,
    reading_files: Option<Call>,
}

#[derive(Debug)]
struct Open {
    asked_at: Instant,
    is_remote: bool,
    heard_at: Option<Instant>,
    /// Each step of a handshake takes a round trip, so this allows for one before the response has come.
    longest_gap: Duration,
    /// This measures the round trip. A stall of the resolver or of a program lengthens only one step, and distance lengthens all.
    second_gap: Duration,
    response: Option<Result<Response, Error>>,
    /// The present step has looked at it.
    is_needed: bool,
}

impl Open {
    /// The time at which a question with this `limit` is given up, unless its peer is heard before.
    fn silent_at(&self, limit: Duration, round_trip: Duration) -> Instant {
        let far = limit.max(round_trip.max(self.longest_gap) * SILENT_TRIPS);
        match self.heard_at {
            _ if !self.is_remote => self.asked_at.plus(limit),
            None => self.asked_at.plus(far.max(DIAL_TIME)),
            Some(heard_at) => heard_at.plus(far),
        }
    }
}

impl Exchange {
    /// Lets a search go on. Call it at the start, after the next two methods, and at [`wake_at`](Self::wake_at).
    pub(crate) fn step<T>(
        &mut self,
        now: Instant,
        facts: &Facts,
        shared: &mut Shared,
        search: impl FnOnce(&mut Step<'_>) -> Poll<T>,
    ) -> Poll<T> {
        self.wake_at = None;
        let polled = search(&mut Step { now, facts, shared, exchange: self, limit: None });
        self.open.retain(|_, open| std::mem::take(&mut open.is_needed));
        self.new.retain(|(ticket, _)| self.open.contains_key(ticket));
        polled
    }

    /// The peer of a question has accepted the connection, or has sent bytes.
    pub(crate) fn on_heard(&mut self, ticket: u64, now: Instant) {
        if let Some(open) = self.open.get_mut(&ticket) {
            let before = open.heard_at.replace(now).unwrap_or(open.asked_at);
            let gap = now.since(before);
            open.second_gap = open.second_gap.max(gap.min(open.longest_gap));
            open.longest_gap = open.longest_gap.max(gap);
        }
    }

    pub(crate) fn on_response(&mut self, ticket: u64, response: Result<Response, Error>, now: Instant) {
        self.on_heard(ticket, now);
        let Some(open) = self.open.get_mut(&ticket) else { return };
        // The time of a failure may be a timeout, which says nothing about the distance.
        if open.is_remote && matches!(response, Ok(Response::Replies(Some(_), _) | Response::Members(..))) {
            self.round_trip = self.round_trip.max(Some(open.second_gap));
        }
        open.response = Some(response);
    }

    /// The questions to ask now, each with its ticket.
    pub(crate) fn take_questions(&mut self) -> Vec<(u64, Question)> {
        std::mem::take(&mut self.new)
    }

    /// Returns false for a question that the driver is to drop.
    pub(crate) fn needs(&self, ticket: u64) -> bool {
        self.open.contains_key(&ticket)
    }

    pub(crate) fn wake_at(&self) -> Option<Instant> {
        self.wake_at
    }
}

/// All that a search sees in one step.
pub(crate) struct Step<'a> {
    pub(super) now: Instant,
    pub(super) facts: &'a Facts,
    pub(super) shared: &'a mut Shared,
    exchange: &'a mut Exchange,
    limit: Option<Duration>,
}

impl Step<'_> {
    /// Ready from `time` on.
    pub(super) fn wait_until(&mut self, time: Instant) -> Poll<()> {
        if self.now >= time {
            return Poll::Ready(());
        }
        self.exchange.wake_at = Some(self.exchange.wake_at.map_or(time, |earlier| earlier.min(time)));
        Poll::Pending
    }

    /// Fails the questions of `search` whose peer is silent for `limit`, or for four round trips if that is longer. Without a limit,
    /// a frozen peer takes the time of a handshake.
    pub(super) fn limited<T>(&mut self, limit: Duration, search: impl FnOnce(&mut Self) -> T) -> T {
        let outer = self.limit;
        self.limit = Some(outer.map_or(limit, |outer| outer.min(limit)));
        let polled = search(self);
        self.limit = outer;
        polled
    }

    /// How long to wait for members that may answer by silence: the time for `near` ones, or four measured round trips.
    pub(super) fn silence(&self, near: Duration) -> Duration {
        near.max(self.exchange.round_trip.unwrap_or_default() * SILENT_TRIPS)
    }

    /// The files as they were last read in this search.
    pub(super) fn files(&self) -> &Files {
        &self.exchange.files
    }

    /// Ready once [`files`](Self::files) are current.
    pub(super) fn read_files(&mut self) -> Poll<()> {
        let is_current = self.exchange.files_read_at.is_some_and(|at| self.now.since(at) < FILES_LIFETIME);
        if is_current || !self.facts.needs_files() {
            return Poll::Ready(());
        }
        let mut call = self.exchange.reading_files.take().unwrap_or_else(|| Call::new(Question::Files));
        // A slow disk is no silent peer.
        let limit = self.limit.take();
        let polled = call.poll(self);
        self.limit = limit;
        self.exchange.reading_files = polled.is_pending().then_some(call);
        if let Ok(Response::Files(files)) = ready!(polled) {
            self.exchange.files = files;
        }
        self.exchange.files_read_at = Some(self.now);
        Poll::Ready(())
    }

    /// Reads the files only for a node without the store, so that a receiver of its own node's channel waits for no disk.
    pub(super) fn read_files_as_guest(&mut self) -> Poll<()> {
        if self.facts.has_store { Poll::Ready(()) } else { self.read_files() }
    }
}

/// One question, which is asked when it is first polled.
#[derive(Debug)]
pub(super) struct Call {
    question: Question,
    ticket: Option<u64>,
}

impl Call {
    pub(super) fn new(question: Question) -> Call {
        Call { question, ticket: None }
    }

    /// Asks whether this machine serves the channel right now. Poll it with [`poll_yes`](Self::poll_yes).
    pub(super) fn serves(name: &ChannelName) -> Call {
        Call::new(Question::Serves(name.clone()))
    }

    pub(super) fn poll_yes(&mut self, cx: &mut Step<'_>) -> Poll<bool> {
        self.poll(cx).map(|response| match response {
            Ok(Response::Has(has)) => has,
            // Another program holds the directory, and was asked with STAT.
            Ok(Response::Replies(_, replies)) => {
                replies.err().is_none_or(|error| error.partitions().is_some())
            }
            _ => false,
        })
    }

    fn ask(&mut self, cx: &mut Step<'_>) -> (u64, Open) {
        cx.exchange.last_ticket += 1;
        let ticket = *self.ticket.insert(cx.exchange.last_ticket);
        cx.exchange.new.push((ticket, self.question.clone()));
        let is_remote = matches!(
            self.question,
            Question::Request(Peer::Member(_) | Peer::Named(_), _) | Question::Members(Some(_), _)
        );
        let (heard_at, longest_gap, second_gap) = (None, Duration::ZERO, Duration::ZERO);
        (
            ticket,
            Open {
                asked_at: cx.now,
                is_remote,
                heard_at,
                longest_gap,
                second_gap,
                response: None,
                is_needed: true,
            },
        )
    }
}

impl Task for Call {
    type Output = Result<Response, Error>;

    fn poll(&mut self, cx: &mut Step<'_>) -> Poll<Self::Output> {
        let open = self.ticket.and_then(|ticket| cx.exchange.open.remove_entry(&ticket));
        let (ticket, mut open) = open.unwrap_or_else(|| self.ask(cx));
        if let Some(response) = open.response.take() {
            return Poll::Ready(response);
        }
        let round_trip = cx.exchange.round_trip.unwrap_or_default();
        if cx.limit.is_some_and(|limit| cx.wait_until(open.silent_at(limit, round_trip)).is_ready()) {
            let text = "no member of the cluster has replied in time";
            return Poll::Ready(Err(Error::new(ErrorKind::Unreachable, text)));
        }
        cx.exchange.open.insert(ticket, Open { is_needed: true, ..open });
        Poll::Pending
    }
}

/// The error for a response of the wrong kind, which only a faulty driver gives.
pub(super) fn unexpected(response: &Response) -> Error {
    Error::new(ErrorKind::Protocol, format!("unexpected reply: {response:?}"))
}
