//! Messages of the program to other members. A long one is first uploaded over a connection, and those after it wait here: the
//! members' own messages, as about channels, do not.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use bytes::Bytes;
use netchan_proto::limits::{MAX_LONG_MESSAGE, MAX_MEMBER_MESSAGE, MAX_OUTBOX};
use netchan_proto::members::{Member, Members, MessageId, SendError, Undelivered};
use netchan_proto::wire::MessagePart;
use netchan_proto::{Instant, NodeId, SessionId};

use super::{Cluster, Delivered, State};
use crate::error::{Error, ErrorKind};
use crate::reply::{ReplyFuture, ReplySender, oneshot};
use crate::wake::lock;

/// Uploads at the same time. A broadcast would otherwise take a connection to every member.
const MAX_UPLOADS: usize = 32;

/// The messages that wait for an upload.
#[derive(Default)]
pub(super) struct Queues {
    /// By member. The first message of each is long, and is being uploaded unless the member is in `due`.
    messages: BTreeMap<NodeId, VecDeque<(Bytes, ReplySender<Delivered>)>>,
    due: VecDeque<NodeId>,
    last_id: u64,
}

impl Queues {
    pub(super) fn give_up(&mut self) -> impl Iterator<Item = ReplySender<Delivered>> + use<> {
        std::mem::take(self).messages.into_values().flatten().map(|(_, sender)| sender)
    }
}

/// A long message that the driver takes to a member. It then calls [`Cluster::uploaded`].
pub(crate) struct Upload {
    to: NodeId,
    session: SessionId,
    id: u64,
    pub(crate) addresses: Vec<SocketAddr>,
    pub(crate) parts: Vec<MessagePart>,
}

impl Upload {
    /// Returns an error if the run of the member that it is for has ended, or this node leaves.
    pub(crate) fn check(&self, members: &Members) -> Result<(), Error> {
        let is_there = member(members, self.to).is_some_and(|member| member.session == self.session);
        if is_there { Ok(()) } else { Err(undelivered(Undelivered::Gone)) }
    }
}

impl Cluster {
    /// Sends a message to a member. The result tells whether it arrived.
    pub(crate) fn send(&self, to: NodeId, message: Bytes) -> Result<ReplyFuture<Delivered>, Error> {
        if message.len() > MAX_LONG_MESSAGE {
            let what = format!(
                "a message between members has at most {MAX_LONG_MESSAGE} bytes, not {}",
                message.len()
            );
            return Err(Error::new(ErrorKind::TooLarge, what));
        }
        let (sender, delivered) = oneshot();
        let mut state = lock(&self.0.state);
        match state.queues.messages.get_mut(&to) {
            _ if self.has_left() => return Err(refused(SendError::NotMember)),
            Some(queue) if queue.len() >= MAX_OUTBOX => return Err(refused(SendError::Full)),
            Some(queue) => queue.push_back((message, sender)),
            None => state.send_in_order((self.0.now)(), to, [(message, sender)].into()),
        }
        drop(state);
        self.0.driver.wake();
        Ok(delivered)
    }

    /// Gives a long message its place if the member has all of it, and goes on with the messages after it.
    pub(crate) fn uploaded(&self, upload: &Upload, result: Result<(), Error>) {
        let (now, mut state) = ((self.0.now)(), lock(&self.0.state));
        let result = result.and_then(|()| upload.check(&state.members));
        let sent = result.and_then(|()| state.members.send_long(now, upload.to, upload.id).map_err(refused));
        state.finish_first(now, upload.to, sent);
        drop(state);
        self.0.driver.wake();
    }
}

impl State {
    /// The uploads that begin now.
    pub(super) fn begin_uploads(&mut self, now: Instant) -> Vec<Upload> {
        let mut uploads = Vec::new();
        while self.queues.messages.len() - self.queues.due.len() < MAX_UPLOADS
            && let Some(to) = self.queues.due.pop_front()
        {
            let first = self.queues.messages.get(&to).and_then(VecDeque::front);
            let Some(((message, _), member)) = first.zip(member(&self.members, to)) else {
                self.finish_first(now, to, Err(refused(SendError::NotMember)));
                continue;
            };
            self.queues.last_id += 1;
            let (id, session) = (self.queues.last_id, member.session);
            let parts = MessagePart::split(self.members.me().session, session, id, message);
            let mut addresses = self.members.addresses(to);
            if addresses.is_empty() {
                // A new member with a loopback address is not known to be on this machine. Another node would refuse the parts.
                addresses.clone_from(&member.addresses);
            }
            uploads.push(Upload { to, session, id, addresses, parts });
        }
        uploads
    }

    fn finish_first(&mut self, now: Instant, to: NodeId, sent: Result<MessageId, Error>) {
        let mut queue = self.queues.messages.remove(&to).unwrap_or_default();
        if let Some((_, sender)) = queue.pop_front() {
            self.await_delivery(to, sent, sender);
        }
        self.send_in_order(now, to, queue);
    }

    /// Sends the messages before the first long one, and queues the rest.
    fn send_in_order(
        &mut self,
        now: Instant,
        to: NodeId,
        mut queue: VecDeque<(Bytes, ReplySender<Delivered>)>,
    ) {
        let short = queue.iter().take_while(|(message, _)| message.len() <= MAX_MEMBER_MESSAGE).count();
        for (message, sender) in queue.drain(..short) {
            let sent = self.members.send(now, to, message).map_err(refused);
            self.await_delivery(to, sent, sender);
        }
        if !queue.is_empty() {
            self.queues.messages.insert(to, queue);
            self.queues.due.push_back(to);
        }
    }

    fn await_delivery(&mut self, to: NodeId, sent: Result<MessageId, Error>, sender: ReplySender<Delivered>) {
        match sent {
            Ok(id) => drop(self.sent.insert((to, id), sender)),
            Err(error) => sender.send(Err(error)),
        }
    }
}

fn member(members: &Members, node: NodeId) -> Option<&Member> {
    members.members().find(|member| member.node == node).map(|member| &**member)
}

pub(crate) fn refused(why: SendError) -> Error {
    let kind = match why {
        SendError::Full => ErrorKind::Busy,
        _ => ErrorKind::Unreachable,
    };
    Error::new(kind, why.to_string())
}

pub(super) fn undelivered(why: Undelivered) -> Error {
    let kind = match why {
        Undelivered::InboxFull => ErrorKind::Busy,
        _ => ErrorKind::Unreachable,
    };
    Error::new(kind, why.to_string())
}
