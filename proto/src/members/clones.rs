//! Other running nodes with this node's id, as after a data directory was copied.
//!
//! Another session of the id is usually this node's own earlier run. It is a clone if it answers, or goes on showing signs of life.

use std::net::SocketAddr;

use super::Members;
use super::event::Event;
use super::identity::Member;
use super::packet::{Body, Packet};
use crate::types::{Instant, SessionId};

/// Other sessions that are kept.
const MAX_SESSIONS: usize = 16;
/// Signs of life after which a session counts as running.
const SIGNS: u32 = 3;
/// Retry intervals without a sign after which a session is forgotten.
const SILENCE: u32 = 6;

/// Another session of this node's id.
#[derive(Debug, Default)]
pub(super) struct OtherSession {
    session: SessionId,
    name: String,
    address: Option<SocketAddr>,
    /// Its highest epoch, and the number of its last datagram: only higher ones are signs of life.
    epoch: u64,
    counter: u64,
    signs: u32,
    heard: Instant,
}

impl OtherSession {
    fn is_running(&self) -> bool {
        self.signs >= SIGNS
    }
}

impl Members {
    /// The names and addresses of other running nodes that have this node's id, as far as they are known. [`Event::Clones`]
    /// announces a change.
    pub fn clones(&self) -> impl Iterator<Item = (&str, Option<SocketAddr>)> {
        self.other_sessions
            .iter()
            .filter(|other| other.is_running())
            .map(|other| (&*other.name, other.address))
    }

    /// Handles a datagram whose sender has this node's id.
    pub(super) fn handle_own_id(&mut self, now: Instant, from: SocketAddr, counter: u64, packet: &Packet) {
        let sender = &packet.head.from;
        if [self.session, self.session_before].contains(&sender.session) {
            return;
        }
        self.stats.same_id += 1;
        // Any other may be a repeated datagram of an earlier run, which could not know this session.
        if packet.to == self.session {
            self.note_session(now, sender.session, |other| {
                if counter <= other.counter {
                    return 0;
                }
                if std::mem::replace(&mut other.counter, counter) == 0 {
                    (other.name, other.address) = (sender.name.clone(), Some(from));
                }
                SIGNS
            });
        }
        if !matches!(packet.body, Body::Welcome { .. }) {
            self.welcome(now, from, packet);
        }
    }

    /// Handles the news that a member knows this node's id with `session`.
    pub(super) fn heard_of_session(
        &mut self,
        now: Instant,
        session: SessionId,
        epoch: u64,
        described: Option<&Member>,
    ) {
        let own_epoch = self.me.epoch;
        self.note_session(now, session, |other| {
            if let Some(described) = described.filter(|_| other.address.is_none()) {
                (other.name, other.address) = (described.name.clone(), described.addresses.first().copied());
            }
            let has_overtaken = epoch > other.epoch && epoch >= own_epoch;
            other.epoch = other.epoch.max(epoch);
            has_overtaken.into()
        });
    }

    /// Changes the entry of a session, and greets it at a new address. `change` returns the signs of life to add.
    fn note_session(
        &mut self,
        now: Instant,
        session: SessionId,
        change: impl FnOnce(&mut OtherSession) -> u32,
    ) {
        if [SessionId::NONE, self.session, self.session_before].contains(&session) {
            return;
        }
        let all = &mut self.other_sessions;
        if all.len() < MAX_SESSIONS && all.iter().all(|other| other.session != session) {
            all.push(OtherSession { session, heard: now, ..OtherSession::default() });
        }
        let Some(other) = all.iter_mut().find(|other| other.session == session) else { return };
        let (was_running, before) = (other.is_running(), other.address);
        let signs = change(other);
        if signs > 0 {
            (other.signs, other.heard) = (other.signs.saturating_add(signs), now);
        }
        let moved_to = other.address.filter(|address| before != Some(*address));
        if other.is_running() && (!was_running || moved_to.is_some()) {
            self.events.push_back(Event::Clones);
        }
        moved_to.into_iter().for_each(|address| self.greet_session(session, address));
    }

    /// Asks the clones whether they still run, and forgets sessions that are silent.
    pub(super) fn check_clones(&mut self, now: Instant) {
        let silence = self.timing.retry_interval * SILENCE;
        self.forget_sessions(|other| now.since(other.heard) > silence);
        let running = self.other_sessions.iter().filter(|other| other.is_running());
        let clones: Vec<_> = running.filter_map(|other| Some((other.session, other.address?))).collect();
        clones.into_iter().for_each(|(session, address)| self.greet_session(session, address));
    }

    /// Forgets the sessions at an address that a node with another id has now.
    pub(super) fn forget_sessions_at(&mut self, address: SocketAddr) {
        self.forget_sessions(|other| other.is_running() && other.address == Some(address));
    }

    fn forget_sessions(&mut self, is_gone: impl Fn(&OtherSession) -> bool) {
        if self.other_sessions.iter().any(|other| other.is_running() && is_gone(other)) {
            self.events.push_back(Event::Clones);
        }
        self.other_sessions.retain(|other| !is_gone(other));
    }
}
