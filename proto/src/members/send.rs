//! Datagrams to other nodes.

use std::net::SocketAddr;

use bytes::{BufMut, Bytes};

use super::Members;
use super::event::Transmit;
use super::identity::{Identity, Member};
use super::packet::{Head, Packet, kind, put_address, put_member, written_head};
use super::reach::Way;
use crate::limits::{MAX_MEMBER_ADDRESSES, MAX_MEMBER_DATAGRAM, MAX_MEMBER_OUTPUT, MAX_WELCOMES};
use crate::types::{Instant, NodeId, SessionId};

impl Members {
    /// Hands on what has accumulated: news about members, timers, and datagrams.
    pub(super) fn settle(&mut self, now: Instant) {
        self.handle_notifications(now);
        for (node, incarnation) in self.swim.set_timers(now) {
            self.checks.suspect(node, incarnation, now);
        }
        while let Some((to, bytes)) = self.swim.message() {
            self.send_swim(&to, &bytes);
        }
        self.send_messages(now);
        self.plan(now);
    }

    /// Sends a message of foca.
    fn send_swim(&mut self, to: &Identity, bytes: &[u8]) {
        let (Some(peer), Some((incarnation, kind, len))) = (self.peers.get(to.node), written_head(bytes))
        else {
            return;
        };
        self.incarnation = incarnation;
        let mut content = Vec::with_capacity(MAX_MEMBER_DATAGRAM);
        content.put_slice(&peer.member.session.0);
        content.put_u64_le(self.peers.digest(&self.me));
        content.put_slice(bytes);
        // Foca writes the number of updates with its high byte first.
        let count = content.len() - bytes.len() + len;
        if let Some(count) = content.get_mut(count..count + 2) {
            count.reverse();
        }
        let to = peer.destinations();
        self.transmit(peer.member.node, &to, content, kind, Way::Any);
    }

    /// Sends a datagram of another kind to a node.
    pub(super) fn tell(&mut self, node: NodeId, kind: u8, put: impl FnOnce(&mut Vec<u8>)) {
        let Some(peer) = self.peers.get(node) else { return };
        let (session, epoch, to) = (peer.member.session, peer.member.epoch, peer.destinations());
        let content = self.content(session, epoch, kind, put);
        self.transmit(node, &to, content, kind, Way::Any);
    }

    /// Asks an unknown node for its identity.
    pub(super) fn greet(&mut self, address: SocketAddr) {
        self.greet_session(SessionId::NONE, address);
    }

    /// Sends HELLO to one run of a node.
    pub(super) fn greet_session(&mut self, session: SessionId, address: SocketAddr) {
        let content = self.content(session, 0, kind::HELLO, |_| {});
        self.transmit(NodeId::NONE, &[address], content, kind::HELLO, Way::Any);
    }

    /// Tells the sender of a datagram, which does not know this run of the node or is itself not the newest run
    /// of its node, which runs are the newest. Nothing else changes.
    pub(super) fn welcome(&mut self, now: Instant, from: SocketAddr, packet: &Packet) {
        if now.since(self.welcomes.0).as_secs() > 0 {
            self.welcomes = (now, 0);
        }
        self.welcomes.1 += 1;
        if self.welcomes.1 > MAX_WELCOMES {
            self.stats.over_limit += 1;
            return;
        }
        let sender = &packet.head.from;
        let (epoch, session) = self.peers.newest_run(sender.node).unwrap_or((0, SessionId::NONE));
        let other =
            self.peers.get(sender.node).filter(|peer| peer.is_alive() && session != sender.session).map(
                |peer| {
                    let addresses = peer.listens_at();
                    Member {
                        addresses: addresses.into_iter().take(MAX_MEMBER_ADDRESSES).collect(),
                        ..Member::clone(&peer.member)
                    }
                },
            );
        let content = self.content(sender.session, sender.epoch, kind::WELCOME, |out| {
            put_address(from, out);
            out.put_u64_le(epoch);
            out.put_slice(&session.0);
            other.iter().for_each(|other| put_member(other, out));
        });
        self.transmit(sender.node, &[from], content, kind::WELCOME, Way::Any);
    }

    pub(super) fn content(
        &self,
        to: SessionId,
        to_epoch: u64,
        kind: u8,
        put: impl FnOnce(&mut Vec<u8>),
    ) -> Vec<u8> {
        let mut content = Vec::with_capacity(MAX_MEMBER_DATAGRAM);
        content.put_slice(&to.0);
        content.put_u64_le(self.peers.digest(&self.me));
        Head { to_epoch, from: self.me.clone(), incarnation: self.incarnation, kind }.put(&mut content);
        put(&mut content);
        content
    }

    /// Encrypts a datagram and queues it for each address. A receiver of two copies drops the second.
    pub(super) fn transmit(
        &mut self,
        node: NodeId,
        addresses: &[SocketAddr],
        content: Vec<u8>,
        kind: u8,
        way: Way,
    ) {
        self.counter += 1;
        let bytes: Bytes = self.key.seal(self.session, self.counter, content);
        debug_assert!(bytes.len() <= MAX_MEMBER_DATAGRAM);
        for &to in addresses {
            if self.output.len() >= MAX_MEMBER_OUTPUT {
                self.stats.over_limit += 1;
                return;
            }
            self.stats.sent += 1;
            self.stats.sent_bytes += bytes.len() as u64;
            let is_question = kind::is_question(kind)
                && !self.peers.get(node).is_some_and(|peer| peer.answers_elsewhere(to));
            let (bytes, is_test) = (bytes.clone(), way == Way::Udp);
            self.output.push_back(Transmit { to, node, bytes, is_question, is_test });
        }
    }
}
