//! What happens from time to time.

use std::time::Duration;

use bytes::BufMut;
use foca::State;

use super::Members;
use super::event::Event;
use super::identity::{Identity, Standing};
use super::packet::kind;
use crate::limits::MEMBER_MEMORY;
use crate::types::Instant;

/// How often it is checked what has become too old.
const EXPIRE_INTERVAL: Duration = Duration::from_secs(10);
/// Failed nodes that are tried at the same time.
const RETRIES: usize = 2;

impl Members {
    /// Does what is due. Call it at the time that [`poll_timeout`](Members::poll_timeout) gives, or later: if the
    /// process was paused, the others get as much more time to answer.
    pub fn handle_timeout(&mut self, now: Instant) {
        let now = self.local(now);
        loop {
            let (peers, recent) = (&self.peers, self.timing.suspicion / 2);
            let heard = |node| peers.get(node).and_then(|peer| peer.heard);
            if !self.swim.handle_due(now, |node| heard(node).is_some_and(|at| now.since(at) < recent)) {
                break;
            }
            self.settle(now);
        }
        if self.tick_at.is_some_and(|tick| tick <= now) {
            self.ticked = now;
            if self.leaving.is_some() {
                self.say_farewell();
                self.plan(now);
            } else {
                self.tick(now);
                self.settle(now);
            }
        }
    }

    /// When something is due, without the pauses of this process.
    pub(super) fn due(&self) -> Option<Instant> {
        let timer = if self.leaving.is_some() { None } else { self.swim.next_timer() };
        self.tick_at.into_iter().chain(timer).min()
    }

    /// Finds out when the next tick is due. A time that has passed before there was anything to do means now: it
    /// must not look like a pause of the process.
    pub(super) fn plan(&mut self, now: Instant) {
        self.tick_at = self.next_tick().map(|tick| tick.max(now));
    }

    fn next_tick(&self) -> Option<Instant> {
        let soon = self.ticked.plus(self.timing.gossip_interval);
        if let Some(rounds) = self.leaving {
            return (rounds > 0).then_some(soon);
        }
        let is_busy = (self.swim.has_news() && self.peers.alive() > 0)
            || !self.checks.is_empty()
            || !self.recipients.is_empty()
            || self.sync.is_running();
        if is_busy {
            return Some(soon);
        }
        let retry = (self.peers.gone() > 0 || self.lacks_address()).then_some(self.retry_at);
        let times = [self.seeds.next(), self.recalled.seeds.next(), retry, self.directory.refresh_at()];
        times.into_iter().flatten().chain([self.expire_at]).min()
    }

    fn tick(&mut self, now: Instant) {
        if self.swim.has_news() && self.peers.alive() > 0 {
            self.swim.gossip();
        }
        self.check(now);
        self.continue_sync(now);
        self.resend_messages(now);
        self.look_for_cluster(now);
        self.look_for_recalled(now);
        if self.retry_at <= now {
            self.retry_at = now.plus(self.timing.retry_interval);
            self.retry(now);
            self.check_clones(now);
            self.ask_for_address(now);
        }
        if self.directory.refresh_at().is_some_and(|at| at <= now) {
            self.directory.refreshed(now);
            let nodes: Vec<_> = self.members().map(|member| member.node).collect();
            nodes.into_iter().for_each(|node| self.ask(node));
        }
        if self.expire_at <= now {
            self.expire_at = now.plus(EXPIRE_INTERVAL);
            self.expire(now);
        }
    }

    /// The time in which a member that is asked three times should have answered.
    pub(super) fn patience(&self) -> Duration {
        self.timing.gossip_interval * 2 + self.timing.ping_timeout
    }

    /// Asks members whose death was rumoured.
    fn check(&mut self, now: Instant) {
        let longest = self.timing.suspicion + self.timing.probe_interval * 2;
        let due = self.checks.due(now, self.timing.gossip_interval, self.patience(), longest);
        for (node, incarnation) in due.ask {
            self.tell(node, kind::CHECK, |out| out.put_u16_le(incarnation));
        }
        for node in due.dead {
            if let Some(peer) = self.peers.get(node) {
                let dead = foca::Member::new(Identity::of(&peer.member), 0, State::Down);
                self.swim.apply(std::iter::once(dead), true);
            }
        }
    }

    fn look_for_cluster(&mut self, now: Instant) {
        let (peers, has_address) = (&self.peers, !self.me.addresses.is_empty());
        let is_member = |address| {
            let mut members = peers.iter().filter(|peer| peer.is_alive());
            // A member that was found by the others has not been told its address yet. It asks for it.
            has_address
                && members.any(|peer| peer.path == Some(address) || peer.member.addresses.contains(&address))
        };
        let longest = self.timing.retry_interval * 2;
        for address in self.seeds.due(now, longest, is_member, &mut self.rng) {
            self.greet(address);
        }
    }

    /// Tries the failed nodes in turn.
    fn retry(&mut self, now: Instant) {
        let failed = self.peers.iter().filter(|peer| peer.standing == Standing::Failed);
        let mut failed: Vec<_> = failed.map(|peer| (peer.tried, peer.member.node)).collect();
        failed.sort_unstable();
        failed.truncate(RETRIES);
        failed.into_iter().for_each(|(_, node)| self.try_again(now, node));
    }

    fn expire(&mut self, now: Instant) {
        self.inbox.expire(now);
        for (name, node) in self.directory.expire(now) {
            self.events.push_back(Event::Lost { name, node });
        }
        let gone = self.peers.iter().filter(|peer| !peer.is_alive() && now.since(peer.since) > MEMBER_MEMORY);
        let gone: Vec<_> = gone.map(|peer| (peer.member.node, peer.since)).collect();
        for (node, since) in gone {
            if let Some(known) = self.as_known(node) {
                self.set_absent(known, since);
            }
            self.forget(node);
        }
    }
}
