//! Messages between members, in order, with a full inbox told to the sender.

use std::sync::Arc;

use bytes::{BufMut, Bytes};

use super::Members;
use super::event::{Event, Message, MessageId, SendError, Undelivered};
use super::identity::Member;
use super::inbox::Inbox;
use super::packet::{Content, kind};
use crate::limits::{MAX_MEMBER_MESSAGE, MAX_UNCONFIRMED};
use crate::types::{Instant, NodeId};
use crate::wire::MessagePart;

impl Members {
    /// Sends a message to a member. Messages to one member arrive in order and at most once. An
    /// [`Event::Delivery`] says whether this one did.
    ///
    /// # Errors
    /// [`SendError`] if it was not sent.
    pub fn send(&mut self, now: Instant, to: NodeId, message: Bytes) -> Result<MessageId, SendError> {
        if message.len() > MAX_MEMBER_MESSAGE {
            return Err(SendError::TooLong);
        }
        let now = self.local(now);
        let sent = self.post(to, Content { kind: Content::PROGRAM, bytes: message })?;
        self.settle(now);
        Ok(sent)
    }

    /// Like [`send`](Members::send), for the long message with this id, all [parts](MessagePart::split) of which the member has got
    /// over a connection. This call decides its place among the others.
    ///
    /// # Errors
    /// [`SendError`] if it was not sent.
    pub fn send_long(&mut self, now: Instant, to: NodeId, id: u64) -> Result<MessageId, SendError> {
        let now = self.local(now);
        let sent =
            self.post(to, Content { kind: Content::LONG, bytes: Bytes::copy_from_slice(&id.to_le_bytes()) })?;
        self.settle(now);
        Ok(sent)
    }

    /// Keeps a part of a long message. The caller has checked that its sender has the cluster's token.
    ///
    /// # Errors
    /// [`Undelivered::InboxFull`]; [`Undelivered::Gone`] if it is for another run of this node, or the parts before it are missing.
    pub fn handle_part(&mut self, now: Instant, part: &MessagePart) -> Result<(), Undelivered> {
        if part.to != self.session || self.leaving.is_some() {
            return Err(Undelivered::Gone);
        }
        let now = self.local(now);
        self.inbox.add_part(part, now)
    }

    /// Sends a message to each member. Returns the members with what [`send`](Members::send) would have returned.
    pub fn broadcast(
        &mut self,
        now: Instant,
        message: &Bytes,
    ) -> Vec<(NodeId, Result<MessageId, SendError>)> {
        let nodes: Vec<_> = self.members().map(|member| member.node).collect();
        nodes.into_iter().map(|node| (node, self.send(now, node, message.clone()))).collect()
    }

    /// Takes the next message out of the inbox. While [`MAX_INBOX`](crate::limits::MAX_INBOX) messages or
    /// [`MAX_INBOX_BYTES`](crate::limits::MAX_INBOX_BYTES) are there, further ones are refused,
    /// and their senders are told.
    #[must_use]
    pub fn poll_message(&mut self) -> Option<Message> {
        self.inbox.pop()
    }

    /// Whether there are messages in the inbox.
    #[must_use]
    pub fn has_messages(&self) -> bool {
        !self.inbox.is_empty()
    }

    /// Queues a message.
    pub(super) fn post(&mut self, to: NodeId, content: Content) -> Result<MessageId, SendError> {
        let is_full = self.unconfirmed >= MAX_UNCONFIRMED;
        let peer = self.peers.get_mut(to).filter(|peer| peer.is_alive()).ok_or(SendError::NotMember)?;
        let number = if is_full { None } else { peer.outbox.push(content) };
        let number = number.ok_or(SendError::Full)?;
        self.recipients.insert(to);
        self.unconfirmed += 1;
        Ok(MessageId(number))
    }

    /// Sends the messages that may be on their way at the same time.
    pub(super) fn send_messages(&mut self, now: Instant) {
        let mut outgoing = Vec::new();
        for &node in &self.recipients {
            if let Some(peer) = self.peers.get_mut(node) {
                outgoing.extend(std::iter::from_fn(|| peer.outbox.next(now)).map(|message| (node, message)));
            }
        }
        for (node, message) in outgoing {
            self.tell(node, kind::MESSAGE, |out| {
                out.put_u64_le(message.oldest);
                out.put_u64_le(message.number);
                out.put_u8(message.content.kind);
                out.put_u16_le(u16::try_from(message.content.bytes.len()).unwrap_or(0));
                out.put_slice(&message.content.bytes);
            });
        }
    }

    /// Prepares to send again what was not confirmed in time.
    pub(super) fn resend_messages(&mut self, now: Instant) {
        let patience = self.timing.gossip_interval.max(self.timing.ping_timeout);
        let before = Instant(now.0.saturating_sub(u64::try_from(patience.as_nanos()).unwrap_or(u64::MAX)));
        for &node in &self.recipients {
            if let Some(peer) = self.peers.get_mut(node) {
                peer.outbox.resend(before);
            }
        }
    }

    pub(super) fn handle_message(
        &mut self,
        now: Instant,
        from: &Arc<Member>,
        oldest: u64,
        number: u64,
        content: Content,
    ) {
        let node = from.node;
        let Some(peer) = self.peers.get_mut(node) else { return };
        if peer.receipts.expects(from.session, oldest, number) {
            let deliver = |inbox: &mut Inbox, bytes| inbox.push(Message { from: node, bytes });
            let is_refused = match content.kind {
                Content::PROGRAM => !deliver(&mut self.inbox, content.bytes.clone()),
                Content::LONG => {
                    let id = content.bytes.first_chunk().copied().map(u64::from_le_bytes);
                    let bytes = id.and_then(|id| self.inbox.take_upload(from.session, id));
                    !bytes.is_some_and(|bytes| deliver(&mut self.inbox, bytes))
                }
                _ => false,
            };
            peer.receipts.record(is_refused);
            match content.kind {
                Content::PROGRAM | Content::LONG => self.stats.over_limit += u64::from(is_refused),
                Content::DISMISSED => self.events.push_back(Event::Dismissed { by: node }),
                Content::RELAYS => self.handle_relay(now, from, &content),
                _ => self.handle_names(now, node, &content),
            }
        }
        let Some(peer) = self.peers.get(node) else { return };
        let (next, refused) = (peer.receipts.next, peer.receipts.refused);
        self.tell(node, kind::CONFIRM, |out| {
            out.put_u64_le(next);
            out.put_u64_le(refused);
        });
    }

    pub(super) fn handle_confirm(&mut self, now: Instant, from: NodeId, next: u64, refused: u64) {
        let Some(peer) = self.peers.get_mut(from) else { return };
        let confirmed = peer.outbox.confirm(next, refused, now);
        if peer.outbox.len() == 0 {
            self.recipients.remove(&from);
        }
        self.unconfirmed -= confirmed.len();
        for (number, is_refused, content) in confirmed {
            let result = if is_refused { Err(Undelivered::InboxFull) } else { Ok(()) };
            self.report(from, number, &content, result);
        }
    }

    /// Gives up all messages to a node that is gone, or was restarted.
    pub(super) fn give_up_messages(&mut self, to: NodeId) {
        let Some(peer) = self.peers.get_mut(to) else { return };
        let given_up = peer.outbox.clear();
        self.recipients.remove(&to);
        self.unconfirmed -= given_up.len();
        for (number, content) in given_up {
            self.report(to, number, &content, Err(Undelivered::Gone));
        }
    }

    fn report(&mut self, to: NodeId, number: u64, content: &Content, result: Result<(), Undelivered>) {
        if matches!(content.kind, Content::PROGRAM | Content::LONG) {
            self.events.push_back(Event::Delivery { to, message: MessageId(number), result });
        }
    }
}
