//! Datagrams from other nodes.

use std::net::SocketAddr;

use foca::{Message, State};

use super::Members;
use super::identity::{Identity, Member, Standing, canonical, is_destination};
use super::packet::{BEFORE_HEAD, Body, Packet, Update, kind};
use super::window::Arrival;
use crate::limits::MAX_MEMBER_OUTPUT;
use crate::types::{Instant, NodeId, SessionId};

impl Members {
    /// Handles a datagram that was received from this address. One that no member has sent changes nothing and is
    /// not answered.
    pub fn handle_datagram(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        self.stats.received += 1;
        let now = self.local(now);
        let from = canonical(from);
        if self.leaving.is_some() || !is_destination(from) {
            return;
        }
        if self.events.len() >= MAX_MEMBER_OUTPUT {
            self.stats.over_limit += 1;
            return;
        }
        let mut keys = std::iter::once(&self.key).chain(&self.other_keys);
        let Some(opened) = keys.find_map(|key| key.open(datagram)) else {
            self.stats.not_authentic += 1;
            return;
        };
        match Packet::decode(&opened.content) {
            Ok(packet) if packet.head.from.session == opened.session => {
                let sender = packet.head.from.node;
                if self.admit(now, from, opened.counter, &packet) {
                    self.dispatch(now, packet, &opened.content);
                    self.ask_at_new_address(now, sender);
                    self.ask_at_former_address(now, sender);
                }
                self.settle(now);
            }
            _ => self.stats.malformed += 1,
        }
    }

    /// Whether the datagram is new and meant for this run of the node. Its sender is then known to be alive.
    fn admit(&mut self, now: Instant, from: SocketAddr, counter: u64, packet: &Packet) -> bool {
        let (sender, incarnation) = (&packet.head.from, packet.head.incarnation);
        if sender.node == self.me.node {
            self.handle_own_id(now, from, counter, packet);
            return false;
        }
        if let Body::Welcome { epoch, session, other, .. } = &packet.body
            && packet.to == self.session
        {
            if self.is_stranger(sender.node, from) {
                return false;
            }
            self.heard_of_session(now, *session, *epoch, other.as_ref());
        }
        let is_old = self.peers.is_old(sender);
        if is_old || packet.to != self.session {
            self.stats.repeated += u64::from(is_old);
            match packet.body {
                Body::Welcome { epoch, session, .. } => {
                    // A node whose clock was set back learns only from the answer that its epoch is too low. Two such
                    // nodes would answer each other for ever, but for the pause.
                    let is_allowed = now.since(self.corrected) >= self.timing.gossip_interval;
                    if packet.to == self.session && is_allowed {
                        self.corrected = now;
                        if session != SessionId::NONE && session != self.session {
                            self.outdo(now, epoch);
                        }
                        self.welcome(now, from, packet);
                    }
                }
                _ => self.welcome(now, from, packet),
            }
            return false;
        }
        let mut arrival = self.record(counter, sender);
        if arrival == Some(Arrival::Repeated) {
            self.stats.repeated += 1;
            return false;
        }
        let is_new = self.peers.get(sender.node).is_none_or(|peer| peer.member.epoch < sender.epoch);
        let is_back =
            !is_new && self.peers.get(sender.node).is_some_and(|peer| peer.standing == Standing::Failed);
        if is_back {
            // Foca would not believe it without a higher epoch, which the node cannot know that it needs.
            self.swim.forget(Identity::of(sender));
        }
        let objects = self.checks.heard(sender.node, incarnation, now);
        if is_new || is_back || objects {
            if matches!(packet.body, Body::Leave) && arrival.is_none() {
                return false;
            }
            if !self.make_room(sender.node) {
                self.stats.over_limit += 1;
                return false;
            }
            let alive = foca::Member::new(Identity::of(sender), incarnation, State::Alive);
            self.swim.apply(std::iter::once(alive), true);
            self.handle_notifications(now);
        }
        // A node that was unknown until now has its first entry.
        arrival = arrival.or_else(|| self.record(counter, sender));
        let Some(peer) = self.peers.get_mut(sender.node) else { return false };
        peer.heard = Some(now);
        if peer.member.epoch == sender.epoch {
            peer.incarnation = peer.incarnation.max(incarnation);
        }
        if arrival == Some(Arrival::Newest) {
            peer.seen_at(from);
            self.forget_sessions_at(from);
        }
        true
    }

    /// Records the number of a datagram of a known node.
    fn record(&mut self, counter: u64, sender: &Member) -> Option<Arrival> {
        let window = self.peers.window(sender.node)?;
        Some(window.record(sender.session, counter))
    }

    fn dispatch(&mut self, now: Instant, packet: Packet, content: &[u8]) {
        let from = packet.head.from;
        let node = from.node;
        match packet.body {
            Body::Swim { message, head, updates } => {
                let epoch = self.me.epoch;
                self.swim.receive(&content[BEFORE_HEAD..BEFORE_HEAD + head]);
                self.handle_notifications(now);
                if message == Message::TurnUndead && self.me.epoch > epoch {
                    // The sender held this node for dead, and should learn first that it is not.
                    self.swim.announce(Identity::of(&from));
                }
                if self.is_member(node) {
                    self.consider(now, updates, true);
                    self.compare(now, node, packet.digest);
                }
            }
            Body::Welcome { seen, epoch, session, .. } => {
                self.welcomed(now, &from, seen, epoch, session);
            }
            _ if !self.is_member(node) => self.try_again(now, node),
            Body::Check { incarnation } => {
                if incarnation >= self.incarnation {
                    let me = self.swim.me().clone();
                    self.swim
                        .apply(std::iter::once(foca::Member::new(me, incarnation, State::Suspect)), true);
                    self.settle(now);
                }
                self.tell(node, kind::HERE, |_| {});
            }
            Body::Leave => {
                let left = Update { member: from, incarnation: 0, state: State::Down, left: true };
                self.swim.apply(std::iter::once(left.to_foca()), true);
            }
            Body::Sync { after } => self.send_page(now, node, after),
            Body::Page { after, more, updates } => self.handle_page(now, node, after, more, updates),
            Body::Message { oldest, number, content } => {
                self.handle_message(now, &from, oldest, number, content);
            }
            Body::Confirm { next, refused } => self.handle_confirm(now, node, next, refused),
            Body::Hello | Body::Here | Body::Unknown => {}
        }
    }

    /// A node has answered that did not know this one, or knows another run of it.
    fn welcomed(&mut self, now: Instant, from: &Member, seen: SocketAddr, epoch: u64, session: SessionId) {
        if session != SessionId::NONE && session != self.session && !self.outdo(now, epoch) {
            return;
        }
        self.observed_at(now, seen);
        if self.observed.is_answer(from.node) {
            return;
        }
        if let Some(peer) = self.peers.get(from.node) {
            self.swim.announce(Identity::of(&peer.member));
        }
        self.start_sync(now, from.node);
    }

    /// Takes a higher epoch than another run of this node has, which the others know. Returns whether it is higher.
    pub(super) fn outdo(&mut self, now: Instant, epoch: u64) -> bool {
        // Two running nodes with the same id would do this for ever.
        let is_allowed = self.overtaken.is_none_or(|last| now.since(last) >= self.timing.retry_interval);
        if epoch >= self.me.epoch && is_allowed {
            self.overtaken = Some(now);
            self.renew(now, epoch, |_| {});
        }
        self.me.epoch > epoch
    }

    /// Changes what the others know about this node, with an epoch above its own and `epoch`.
    pub(super) fn renew(&mut self, now: Instant, epoch: u64, change: impl FnOnce(&mut Member)) {
        let mut me = Member::clone(&self.me);
        let Some(next) = me.epoch.max(epoch).checked_add(1) else { return };
        me.epoch = next;
        change(&mut me);
        self.swim.change(Identity::of(&me.into()));
        self.handle_notifications(now);
    }

    /// Makes room for a node in the table. Returns false if all places are taken by members.
    pub(super) fn make_room(&mut self, node: NodeId) -> bool {
        if self.peers.get(node).is_some() {
            return true;
        }
        match self.peers.room() {
            Ok(None) => true,
            Ok(Some(oldest)) => {
                self.forget(oldest);
                true
            }
            Err(_) => false,
        }
    }
}
