//! The addresses of this node, as other members see them.
//!
//! A node can change its address without noticing, and so can several at the same time. So each one asks a member now and
//! then where its datagrams come from, and tells all others if that is new.

use std::net::SocketAddr;
use std::time::Duration;

use rand::seq::IteratorRandom;

use super::Members;
use super::config::InvalidConfig;
use super::identity::{canonical, is_destination};
use crate::limits::MAX_MEMBER_ADDRESSES;
use crate::types::{Instant, NodeId};

/// Addresses that a node accepts from others as its own.
const MAX_OBSERVED: usize = 2;
/// How often a node that has an address asks for it.
const ASK_INTERVAL: Duration = Duration::from_secs(30);
/// How long an address keeps its place after it was last seen. Members that see a node at different addresses would
/// otherwise replace each other's again and again.
const OUTDATED: Duration = Duration::from_secs(120);

/// What other members have told about this node's addresses.
#[derive(Debug)]
pub(super) struct Observed {
    /// The last ones of this node's addresses, and when each was last seen.
    addresses: Vec<(SocketAddr, Instant)>,
    /// The member that was asked, and when.
    asked: Option<NodeId>,
    asked_at: Instant,
}

impl Observed {
    pub(super) fn new(now: Instant) -> Observed {
        Observed { addresses: Vec::new(), asked: None, asked_at: now }
    }

    /// Whether this member answers the question for the address, and nothing else.
    pub(super) fn is_answer(&mut self, from: NodeId) -> bool {
        self.asked.take_if(|asked| *asked == from).is_some()
    }
}

impl Members {
    /// Tells the others to connect to the first three of these addresses, and not to where this node's datagrams come from. They
    /// replace all others. An empty list changes nothing.
    ///
    /// # Errors
    /// [`InvalidConfig::Address`] if nothing can be sent to one of them.
    pub fn advertise(&mut self, now: Instant, addresses: &[SocketAddr]) -> Result<(), InvalidConfig> {
        let addresses: Vec<_> =
            addresses.iter().copied().map(canonical).take(MAX_MEMBER_ADDRESSES - 1).collect();
        if let Some(&address) = addresses.iter().find(|address| !is_destination(**address)) {
            return Err(InvalidConfig::Address { address });
        }
        if !addresses.is_empty() {
            let now = self.local(now);
            self.renew(now, 0, |me| (me.addresses, me.is_advertised) = (addresses, true));
            self.settle(now);
        }
        Ok(())
    }

    /// A member sees this node at this address.
    pub(super) fn observed_at(&mut self, now: Instant, seen: SocketAddr) {
        let observed = &mut self.observed.addresses;
        if let Some((_, at)) = observed.iter_mut().find(|(address, _)| *address == seen) {
            *at = now;
            return;
        }
        if self.me.is_advertised || self.me.addresses.contains(&seen) {
            return;
        }
        // A node with the last epoch cannot tell what it has observed.
        let configured = self.me.addresses.len().saturating_sub(observed.len());
        let mut replaced = None;
        if observed.len() >= MAX_OBSERVED.min(MAX_MEMBER_ADDRESSES - configured) {
            let oldest = observed.iter().enumerate().min_by_key(|(_, (_, at))| *at);
            let outdated = oldest.filter(|(_, (_, at))| now.since(*at) >= OUTDATED).map(|(index, _)| index);
            let Some(outdated) = outdated else { return };
            replaced = Some(observed.remove(outdated).0);
        }
        observed.push((seen, now));
        self.renew(now, 0, |me| {
            me.addresses.retain(|address| Some(*address) != replaced);
            me.addresses.push(seen);
        });
    }

    /// Whether members could tell this node an address at which others reach it. Without one, those that lost it cannot
    /// try it again, and those on other machines cannot send to it.
    pub(super) fn lacks_address(&self) -> bool {
        self.me.addresses.iter().all(|address| address.ip().is_loopback())
            && self.observers().next().is_some()
    }

    /// Asks a member for this node's address, if that is due.
    pub(super) fn ask_for_address(&mut self, now: Instant) {
        if !self.lacks_address() && now.since(self.observed.asked_at) < ASK_INTERVAL {
            return;
        }
        self.observed.asked_at = now;
        let mut rng = self.rng.clone();
        let observer = self.observers().choose(&mut rng);
        self.rng = rng;
        if let Some((node, address)) = observer {
            self.observed.asked = Some(node);
            self.greet(address);
        }
    }

    /// The members that can tell this node an address, and theirs. Those on this machine only see a loopback address.
    fn observers(&self) -> impl Iterator<Item = (NodeId, SocketAddr)> {
        let has_address = !self.me.addresses.is_empty();
        let members = self.peers.iter().filter(|peer| peer.is_alive() && !self.me.is_advertised);
        let seen = members.filter_map(|peer| Some((peer.member.node, peer.path?)));
        seen.filter(move |(_, path)| !(has_address && path.ip().is_loopback()))
    }
}
