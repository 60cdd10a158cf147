//! Sends one request to another node and waits for the reply.
//!
//! Owns a connection for as long as that takes. Lists come in pages, which are fetched over the same connection. A lost
//! connection is an error, unless the request may [wait](PendingRequest::wait_until). No change is carried out twice.

use std::collections::VecDeque;
use std::task::Waker;
use std::time::Duration;

use netchan_proto::conn::{Connection, ConnectionError, Event, Full};
use netchan_proto::limits::{HANDSHAKE_TIMEOUT, MAX_MEMBERS};
use netchan_proto::wire::{Cursors, Deletions, List, ListMembers, Readers, Reply, Request, Roles, StreamId};
use netchan_proto::{ErrorCode, Instant, LogInfo, Side};

use crate::client::reconnect::{Client, Loss, Reconnect};
use crate::core::node::NodeCore;
use crate::error::{Error, ErrorCause, ErrorKind};
use crate::machine::{ConnectingMachine, DisconnectReason, Machine};
use crate::target::Names;

/// Receivers and publishers that are fetched from one node; the reply says whether there are more.
pub(crate) const MAX_READERS: usize = 1 << 16;

/// A request that waits for its reply. Driven like any [`Machine`]; it is over once [`take_replies`](Self::take_replies) has
/// something.
#[derive(Debug)]
pub struct PendingRequest {
    /// The request, or the one for the next page.
    request: Request,
    /// Requests that are sent after it, one at a time.
    following: VecDeque<Request>,
    /// The node that it goes to, as errors name it.
    node: String,
    reconnect: Reconnect,
    stream: Option<StreamId>,
    replies: Vec<Reply>,
    /// Receivers or members in `replies`.
    items: usize,
    /// The channels that a list has gone past. `None` if such a channel ends the request.
    unreadable: Option<Vec<Error>>,
    outcome: Option<Result<Vec<Reply>, Error>>,
    retry_until: Instant,
    /// It was given time to try other tokens.
    has_renewed: bool,
    is_over: bool,
}

impl PendingRequest {
    /// Sends `request` to `to`, which is how errors name the node.
    pub fn new(node: &NodeCore, request: Request, to: impl Into<String>) -> PendingRequest {
        // A node takes a commit only from a receiver.
        let role =
            if matches!(request, Request::CursorCommit(_)) { Roles::RECEIVES } else { Roles::PUBLISHES };
        PendingRequest {
            request,
            following: VecDeque::new(),
            node: to.into(),
            reconnect: Reconnect::new(node, role),
            stream: None,
            replies: Vec::new(),
            items: 0,
            unreadable: None,
            outcome: None,
            retry_until: Instant(0),
            has_renewed: false,
            is_over: false,
        }
    }

    /// Until then, connects again if the node cannot be reached or is stopping. For a data directory whose owner may be
    /// changing. If the reply is lost, only a request that changes nothing is sent again.
    #[must_use]
    pub fn wait_until(self, until: Instant) -> PendingRequest {
        PendingRequest { retry_until: until, ..self }
    }

    /// Sends these too, over the same connection, each when the one before has succeeded.
    pub(crate) fn followed_by(self, requests: impl Iterator<Item = Request>) -> PendingRequest {
        PendingRequest { following: requests.collect(), ..self }
    }

    /// Has a list go on after each channel that cannot be opened.
    pub(crate) fn past_unreadable(self) -> PendingRequest {
        PendingRequest { unreadable: Some(Vec::new()), ..self }
    }

    /// The errors of those channels.
    pub(crate) fn take_unreadable(&mut self) -> Vec<Error> {
        self.unreadable.take().unwrap_or_default()
    }

    /// Returns true if the list goes on after this refusal. It must move forward, or a faulty node could keep it going for ever.
    fn pass_unreadable(&mut self, error: &Error) -> bool {
        let (Request::List(list), Some(unreadable)) = (&mut self.request, &mut self.unreadable) else {
            return false;
        };
        if error.why() != Some(ErrorCause::Unreadable) || error.channel() <= list.after.as_ref() {
            return false;
        }
        list.after = error.channel().cloned();
        unreadable.push(error.clone());
        true
    }

    /// The replies, once: one, or a page each.
    pub fn take_replies(&mut self) -> Option<Result<Vec<Reply>, Error>> {
        self.outcome.take()
    }

    /// Returns true if the request was not sent, and there is time left to connect again.
    fn may_retry(&self, now: Instant) -> bool {
        !self.is_over && self.stream.is_none() && now < self.retry_until
    }

    fn finish(&mut self, outcome: Result<Vec<Reply>, Error>) {
        if !self.is_over {
            self.is_over = true;
            self.outcome = Some(
                outcome.map_err(|error| self.reconnect.name_peer(error).with_channel(self.request.channel())),
            );
        }
        self.reconnect.finish();
    }

    fn send(&mut self) {
        let Some(connection) = self.reconnect.connection() else { return };
        // It would close the connection with unread bytes, so that its reason could be lost.
        if matches!(self.request, Request::MessagePart(_)) && connection.peer_serves().types.is_empty() {
            return self.finish(Err(Error::new(
                ErrorKind::Unsupported,
                "the node is too old for this request",
            )
            .about(&self.node)));
        }
        match connection.request(self.request.clone()) {
            Ok(id) => self.stream = Some(id),
            Err(error @ Full) => {
                self.finish(Err(Error::new(ErrorKind::Busy, error.to_string()).about(&self.node)));
            }
        }
    }

    fn about(&self) -> String {
        about(&self.request, &self.node)
    }
}

impl Client for PendingRequest {
    fn reconnect(&mut self) -> &mut Reconnect {
        &mut self.reconnect
    }

    fn on_frame(&mut self, event: Event, now: Instant) {
        match event {
            Event::Ready(_) => self.send(),
            Event::Reply(_, reply) => {
                let next =
                    next_page(&self.request, &reply, &mut self.items).or_else(|| self.following.pop_front());
                self.replies.push(reply);
                if let Some(next) = next {
                    self.request = next;
                    return self.send();
                }
                let replies = std::mem::take(&mut self.replies);
                self.finish(Ok(replies));
            }
            Event::StreamError(id, error) if self.stream == Some(id) => {
                let told = Error::refusal(error.code, error.at, &error.text, self.about());
                if self.pass_unreadable(&told) {
                    return self.send();
                }
                // A node that is stopping has not carried it out.
                if error.code == ErrorCode::GOING_AWAY {
                    self.stream = None;
                }
                if self.may_retry(now) {
                    self.reconnect.on_lost(now);
                } else {
                    self.finish(Err(told));
                }
            }
            _ => {}
        }
    }

    fn on_interrupted(&mut self, loss: &Loss, now: Instant) {
        // Another token needs another connection, even if the request may not wait otherwise.
        if self.reconnect.tries_other_token() && !std::mem::replace(&mut self.has_renewed, true) {
            self.retry_until = self.retry_until.max(now.plus(HANDSHAKE_TIMEOUT));
        }
        let error = loss.to_error(self.about());
        self.stream.take_if(|_| error.is_retryable() && only_reads(&self.request));
        if !self.may_retry(now) {
            self.finish(Err(error));
        }
    }

    fn on_retry(&mut self, _: &Loss, _: Duration, _: Instant) {}

    fn on_end(&mut self, loss: &Loss) {
        self.finish(Err(loss.to_error(self.about())));
    }

    fn peer_too_old(&mut self, error: &ConnectionError) -> Option<Error> {
        let ConnectionError::Theirs { code: ErrorCode::UNKNOWN_CRITICAL, text } = error else { return None };
        let text = format!("the node is too old for this request ({text})");
        self.stream.map(|_| Error::new(ErrorKind::Unsupported, text).of(self.about()))
    }
}

/// Returns true if the request can safely be carried out twice.
pub(crate) fn only_reads(request: &Request) -> bool {
    use Request::{
        Bucket, Cursors, Deletions, Describe, Groups, List, Lookup, Members, Queues, Readers, Stat, Status,
    };
    matches!(
        request,
        Bucket
            | Cursors(_)
            | Deletions(_)
            | Describe(_)
            | Groups(_)
            | List(_)
            | Lookup(_)
            | Members(_)
            | Queues(_)
            | Readers(_)
            | Stat(_)
            | Status
    )
}

/// The node, and the channel if the request is about one.
pub(crate) fn about(request: &Request, node: impl std::fmt::Display) -> String {
    request.channel().map_or_else(|| node.to_string(), |name| format!("{node}: {name}"))
}

/// The channels that `names` selects from the pages of a LIST. The node has selected them by prefix only, so that any node can
/// be asked for a pattern.
pub fn listed_channels(pages: Vec<Reply>, names: &Names) -> Vec<LogInfo> {
    let matches = names.test();
    let channels = pages.into_iter().flat_map(|page| match page {
        Reply::List(page) => page.logs,
        _ => Vec::new(),
    });
    channels.filter(|info| matches(&info.name)).collect()
}

/// The request for the page after `reply`, if there is one. `items` counts the receivers or members so far. A page that brings nothing
/// new ends the list, or a faulty node could keep this going for ever.
pub(crate) fn next_page(request: &Request, reply: &Reply, items: &mut usize) -> Option<Request> {
    match (request, reply) {
        (Request::List(list), Reply::List(page)) => {
            let after = page.logs.last().map(|info| info.name.clone());
            let goes_on = page.more && after > list.after;
            goes_on.then(|| Request::List(List { after, prefix: list.prefix.clone() }))
        }
        (Request::Readers(asked), Reply::Readers(page)) => {
            *items += page.readers.len();
            let is_new = page.readers.first().is_some_and(|info| info.id > asked.after);
            let after = page.readers.last()?.id;
            let goes_on = page.more && is_new && *items < MAX_READERS;
            goes_on.then(|| Request::Readers(Readers { after, channel: asked.channel.clone() }))
        }
        (Request::Cursors(asked), Reply::Cursors(page)) => {
            let is_new = page.cursors.first().is_some_and(|info| Some(&info.key) > asked.after.as_ref());
            let after = page.cursors.last().map(|info| info.key.clone());
            let goes_on = page.more && is_new;
            goes_on.then(|| Request::Cursors(Cursors { channel: asked.channel.clone(), after }))
        }
        (Request::Groups(asked), Reply::Groups(page)) => {
            let is_new = page.groups.first().is_some_and(|info| Some(&info.key) > asked.after.as_ref());
            let after = page.groups.last().map(|info| info.key.clone());
            let goes_on = page.more && is_new;
            goes_on.then(|| Request::Groups(Cursors { channel: asked.channel.clone(), after }))
        }
        (Request::Queues(asked), Reply::Queues(page)) => {
            let is_new = page.queues.first().is_some_and(|info| Some(&info.key) > asked.after.as_ref());
            let after = page.queues.last().map(|info| info.key.clone());
            let goes_on = page.more && is_new;
            goes_on.then(|| Request::Queues(Cursors { channel: asked.channel.clone(), after }))
        }
        (Request::Deletions(asked), Reply::Deletions(page)) => {
            let goes_on = page.more && Some(page.next) > asked.after;
            let next = || Deletions::new(asked.pattern.clone(), asked.cursor.clone(), Some(page.next));
            goes_on.then(|| Request::Deletions(next()))
        }
        (Request::Members(asked), Reply::Members(page)) => {
            *items += page.members.len();
            let after = page.members.last()?.node;
            let goes_on = page.more && after > asked.after && *items <= MAX_MEMBERS;
            goes_on.then(|| Request::Members(ListMembers { after, channel: asked.channel.clone() }))
        }
        _ => None,
    }
}

impl Machine for PendingRequest {
    fn connection(&mut self) -> Option<&mut Connection> {
        self.reconnect.connection()
    }

    fn work(&mut self, now: Instant, _: &Waker) {
        // An honest peer answers in few frames, and the connection limits how many others it may send.
        while self.take_frame(now) {}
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

impl ConnectingMachine for PendingRequest {
    fn wants_connect(&self, now: Instant) -> bool {
        !self.is_over && self.reconnect.wants_connect(now)
    }

    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        if !self.is_over {
            self.reconnect.connected(side, trusted, now);
        }
    }
}
