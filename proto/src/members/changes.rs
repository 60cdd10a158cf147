//! Members that join, change, fail and leave.

use std::sync::Arc;

use foca::{OwnedNotification, State};

use super::Members;
use super::event::Event;
use super::identity::{Identity, Member, Standing};
use super::packet::{Update, kind};
use crate::types::{Instant, NodeId};

impl Members {
    /// Goes on in place of `before`, which leaves: takes over the members that it knows, and its unread messages. Its id may be
    /// another one.
    pub fn take_over(&mut self, now: Instant, before: &mut Members) {
        before.leave(now);
        let now = self.local(now);
        while let Some(message) = before.inbox.pop() {
            self.inbox.push(message);
        }
        before.known().into_iter().for_each(|known| self.set_absent(known, now));
        if before.me.node == self.me.node {
            self.session_before = before.session;
        } else {
            self.peers.set(before.me.clone(), Standing::Left, now);
        }
        for peer in before.peers.iter().filter(|peer| peer.is_alive()) {
            let alive = foca::Member::new(Identity::of(&peer.member), peer.incarnation, State::Alive);
            self.swim.apply(std::iter::once(alive), false);
            self.handle_notifications(now);
            if let Some(known) = self.peers.get_mut(peer.member.node) {
                (known.path, known.former) = (peer.path, peer.former);
            }
        }
        let first = self.members().next().map(|member| member.node);
        first.into_iter().for_each(|node| self.start_sync(now, node));
        self.settle(now);
    }

    /// Handles the events of foca.
    pub(super) fn handle_notifications(&mut self, now: Instant) {
        if self.swim.me().epoch != self.me.epoch
            && let Some(me) = &self.swim.me().member
        {
            self.me = me.clone();
            self.incarnation = 0;
            // Members that took this node for failed have forgotten its questions, and would not tell it of new channels.
            self.directory.refresh_soon(now);
        }
        while let Some(notification) = self.swim.notification() {
            match notification {
                OwnedNotification::MemberUp(Identity { member: Some(member), .. }) => {
                    self.joined(now, member)
                }
                OwnedNotification::MemberDown(Identity { member: Some(member), left, .. }) => {
                    self.gone(now, member, left);
                }
                OwnedNotification::Rename(_, Identity { member: Some(member), .. }) => {
                    self.changed(now, member)
                }
                _ => {}
            }
        }
    }

    fn joined(&mut self, now: Instant, member: Arc<Member>) {
        let node = member.node;
        self.peers.set(member.clone(), Standing::Alive, now);
        // A member believes a loopback address only once a datagram has come from it, and a probe may take many seconds.
        let is_local = |member: &Member| member.addresses.iter().any(|address| address.ip().is_loopback());
        if is_local(&self.me) && is_local(&member) {
            self.tell(node, kind::HERE, |_| {});
        }
        self.events.push_back(Event::Joined(member));
        self.swim.resize(self.peers.alive());
        self.tell_directory(node);
        self.ask(node);
    }

    /// A node has a higher epoch than before. Whether it is a member does not change.
    fn changed(&mut self, now: Instant, member: Arc<Member>) {
        let Some(peer) = self.peers.get(member.node) else { return };
        let (before, standing) = (peer.member.clone(), peer.standing);
        self.peers.set(member.clone(), standing, now);
        if standing != Standing::Alive {
            return;
        }
        if before.session != member.session {
            self.give_up_messages(member.node);
            self.tell_directory(member.node);
            self.ask(member.node);
        }
        if member.differs_from(&before) {
            self.events.push_back(Event::Changed(member));
        }
    }

    fn gone(&mut self, now: Instant, member: Arc<Member>, left: bool) {
        let node = member.node;
        self.checks.remove(node);
        let standing = if left { Standing::Left } else { Standing::Failed };
        self.peers.set(member.clone(), standing, now).tried = now;
        self.give_up_messages(node);
        self.note_directory_of(now, &member);
        self.events.push_back(if left { Event::Left(member) } else { Event::Failed(member) });
        for name in self.directory.remove_node(node) {
            self.events.push_back(Event::Lost { name, node });
        }
        self.swim.resize(self.peers.alive());
    }

    /// Considers news from another member: what is plausible is applied, and deaths are checked first.
    /// Returns whether anything was new.
    pub(super) fn consider(&mut self, now: Instant, updates: Vec<Update>, spread: bool) -> bool {
        let mut is_new = false;
        for update in updates {
            if self.is_credible(now, &update) {
                self.swim.apply(std::iter::once(update.to_foca()), spread);
                self.handle_notifications(now);
                is_new = true;
            }
        }
        is_new
    }

    fn is_credible(&mut self, now: Instant, update: &Update) -> bool {
        let (member, node) = (&update.member, update.member.node);
        if node == self.me.node {
            if member.session != self.session {
                if update.state != State::Down {
                    self.heard_of_session(now, member.session, member.epoch, Some(member));
                }
                self.outdo(now, member.epoch);
                return false;
            }
            let is_suspected = update.state == State::Suspect && update.incarnation >= self.incarnation;
            return member.epoch == self.me.epoch && (is_suspected || update.state == State::Down);
        }
        if self.peers.is_old(member) {
            return false;
        }
        let Some(peer) = self.peers.get(node) else {
            // A node that is gone is of interest only to those that knew it.
            return update.state != State::Down && self.make_room(node);
        };
        if member.epoch > peer.member.epoch && update.state != State::Down {
            return true;
        }
        match (peer.standing, update.state) {
            (Standing::Alive, State::Alive) => update.incarnation > peer.incarnation,
            (Standing::Alive, State::Suspect) => {
                let is_new = update.incarnation >= peer.incarnation;
                if is_new {
                    self.checks.suspect(node, update.incarnation, now);
                }
                is_new
            }
            (Standing::Alive, State::Down) => update.left || self.checks.declare(node, now, self.patience()),
            (Standing::Failed, State::Alive | State::Suspect) => {
                self.try_again(now, node);
                false
            }
            (Standing::Failed, State::Down) => {
                if update.left {
                    let member = peer.member.clone();
                    self.peers.set(member, Standing::Left, now);
                }
                false
            }
            (Standing::Left, _) => false,
        }
    }

    /// Tells a failed node that it was declared dead. If it lives, it comes back with a higher epoch, of which this
    /// node learns from others if not from itself.
    pub(super) fn try_again(&mut self, now: Instant, node: NodeId) {
        let pause = self.timing.gossip_interval * 2;
        if let Some(peer) = self.peers.get_mut(node)
            && peer.standing == Standing::Failed
            && now.since(peer.tried) >= pause
        {
            peer.tried = now;
            self.tell(node, kind::DEAD, |_| {});
        }
    }

    /// Forgets a node that is not a member.
    pub(super) fn forget(&mut self, node: NodeId) {
        if let Some(member) = self.peers.remove(node) {
            self.swim.forget(Identity::of(&member));
        }
    }
}
