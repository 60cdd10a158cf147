//! The other nodes that a member knows.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Bound;
use std::sync::Arc;

use twox_hash::XxHash64;

use super::identity::{Member, Standing};
use super::mail::{Outbox, Receipts};
use super::window::ReplayWindow;
use crate::limits::MAX_MEMBERS;
use crate::types::{Instant, NodeId, SessionId};

/// Another node.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) member: Arc<Member>,
    /// How often it has objected to a suspicion in this epoch, as far as it has told this node.
    pub(super) incarnation: u16,
    pub(super) standing: Standing,
    /// When its standing last changed.
    pub(super) since: Instant,
    /// Where its datagrams come from. It has told this address first, or answered there.
    pub(super) path: Option<SocketAddr>,
    /// Where its newest datagram came from, until it has answered there. Datagrams are sent to both addresses.
    pub(super) unproven: Option<SocketAddr>,
    /// When it was last asked at such an address.
    pub(super) asked: Instant,
    /// Where it was reached before. Datagrams are sent there too, as long as it answers.
    pub(super) former: Option<Former>,
    /// When its last datagram arrived.
    pub(super) heard: Option<Instant>,
    /// When a failed node was last tried.
    pub(super) tried: Instant,
    pub(super) window: ReplayWindow,
    pub(super) outbox: Outbox,
    pub(super) receipts: Receipts,
    /// The data directory to whose holder it passes connections on.
    pub(super) relays_to: Option<NodeId>,
}

/// An address at which a node was reached before another one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Former {
    pub(super) address: SocketAddr,
    /// When to ask it there again, and how often it has not answered.
    pub(super) ask_at: Instant,
    pub(super) unanswered: u32,
}

impl Peer {
    fn new(member: Arc<Member>, now: Instant) -> Peer {
        Peer {
            member,
            incarnation: 0,
            standing: Standing::Failed,
            since: now,
            path: None,
            unproven: None,
            asked: Instant(0),
            former: None,
            heard: None,
            tried: now,
            window: ReplayWindow::default(),
            outbox: Outbox::default(),
            receipts: Receipts::default(),
            relays_to: None,
        }
    }

    pub(super) fn is_alive(&self) -> bool {
        self.standing == Standing::Alive
    }

    pub(super) fn is_seen_at(&self, address: SocketAddr) -> bool {
        self.seen().any(|seen| seen == address)
    }

    /// Where its datagrams come from, and came from before.
    pub(super) fn seen(&self) -> impl Iterator<Item = SocketAddr> {
        let former = self.former.map(|former| former.address);
        let former = former.filter(|former| self.unproven != Some(*former));
        self.path.into_iter().chain(self.unproven).chain(former)
    }

    /// Where to send datagrams: where its last ones came from, and unless it answers there also to all addresses that it
    /// tells.
    pub(super) fn destinations(&self) -> Vec<SocketAddr> {
        // The way back through an address translation may close at any time, while an advertised address stays.
        if self.path.is_some() && self.is_alive() && !self.member.is_advertised {
            return self.seen().collect();
        }
        self.all_addresses()
    }

    /// The addresses that it was seen at, and then the others that it tells.
    pub(super) fn all_addresses(&self) -> Vec<SocketAddr> {
        let told = self.member.addresses.iter().copied();
        self.seen().chain(told.filter(|address| !self.is_seen_at(*address))).collect()
    }

    /// The addresses at which it may accept connections.
    pub(super) fn listens_at(&self) -> Vec<SocketAddr> {
        if self.member.is_advertised { self.member.addresses.clone() } else { self.all_addresses() }
    }

    /// Returns true if it advertises this address, and its answers come from another one.
    pub(super) fn answers_elsewhere(&self, address: SocketAddr) -> bool {
        self.member.is_advertised && self.is_alive() && self.path.is_some() && !self.is_seen_at(address)
    }

    /// Its newest datagram came from this address.
    pub(super) fn seen_at(&mut self, from: SocketAddr) {
        if self.path.is_none() && self.member.addresses.contains(&from) {
            self.reached_at(from);
        }
        self.unproven = (self.path != Some(from)).then_some(from);
    }

    /// It is reached at this address. Whoever sees its datagrams can have copies of them arrive from elsewhere, and hand on what
    /// is sent there until it is trusted. So the earlier address is given up only when the node is silent there.
    pub(super) fn reached_at(&mut self, address: SocketAddr) {
        self.doubt_path();
        self.path = Some(address);
        self.former.take_if(|former| former.address == address);
    }

    /// Whether it is reached at its address is open again.
    fn doubt_path(&mut self) {
        if let Some(address) = self.path.take() {
            self.former.get_or_insert(Former { address, ask_at: Instant(0), unanswered: 0 });
        }
    }
}

/// What is kept of a node that was removed: its datagrams cannot be repeated, and if the same run comes back, the
/// numbers of messages go on in both directions.
#[derive(Debug)]
struct Removed {
    epoch: u64,
    session: SessionId,
    since: Instant,
    window: ReplayWindow,
    outbox: Outbox,
    receipts: Receipts,
}

/// The table of nodes.
#[derive(Debug, Default)]
pub(super) struct Peers {
    table: BTreeMap<NodeId, Peer>,
    alive: usize,
    /// The XOR of the hashes of all members.
    digest: u64,
    /// Nodes that were removed, up to [`MAX_MEMBERS`].
    removed: BTreeMap<NodeId, Removed>,
}

impl Peers {
    pub(super) fn get(&self, node: NodeId) -> Option<&Peer> {
        self.table.get(&node)
    }

    pub(super) fn get_mut(&mut self, node: NodeId) -> Option<&mut Peer> {
        self.table.get_mut(&node)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Peer> {
        self.table.values()
    }

    /// The nodes after `node`, ordered by id.
    pub(super) fn after(&self, node: NodeId) -> impl Iterator<Item = &Peer> {
        self.table.range((Bound::Excluded(node), Bound::Unbounded)).map(|(_, peer)| peer)
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.table.values().filter(|peer| peer.is_alive()).map(|peer| &peer.member)
    }

    /// The number of members.
    pub(super) fn alive(&self) -> usize {
        self.alive
    }

    /// The number of nodes that are not members.
    pub(super) fn gone(&self) -> usize {
        self.table.len() - self.alive
    }

    /// A number that two nodes have in common if they know the same members, themselves included.
    pub(super) fn digest(&self, me: &Member) -> u64 {
        self.digest ^ hash(me)
    }

    /// Sets what is known about a node, which may be new.
    pub(super) fn set(&mut self, member: Arc<Member>, standing: Standing, now: Instant) -> &mut Peer {
        let peer = self.table.entry(member.node).or_insert_with(|| {
            let mut peer = Peer::new(member.clone(), now);
            if let Some(removed) = self.removed.remove(&member.node) {
                (peer.window, peer.outbox, peer.receipts) =
                    (removed.window, removed.outbox, removed.receipts);
            }
            peer
        });
        if peer.is_alive() {
            self.alive -= 1;
            self.digest ^= hash(&peer.member);
        }
        if peer.standing != standing {
            (peer.standing, peer.since) = (standing, now);
        }
        if peer.member.epoch != member.epoch {
            peer.incarnation = 0;
        }
        if peer.member.session != member.session {
            (peer.path, peer.unproven, peer.former) = (None, None, None);
        } else if peer.member.addresses != member.addresses {
            // It may have moved. Until it answers, all of its addresses are tried.
            peer.unproven = peer.path.or(peer.unproven);
            peer.doubt_path();
        }
        peer.member = member;
        if peer.is_alive() {
            self.alive += 1;
            self.digest ^= hash(&peer.member);
        }
        peer
    }

    /// The epoch and session of the newest run of a node that is known, also if the node was removed.
    pub(super) fn newest_run(&self, node: NodeId) -> Option<(u64, SessionId)> {
        let known = self.get(node).map(|peer| (peer.member.epoch, peer.member.session));
        known.or_else(|| self.removed.get(&node).map(|removed| (removed.epoch, removed.session)))
    }

    /// The numbers of the datagrams of a node, also if it was removed.
    pub(super) fn window(&mut self, node: NodeId) -> Option<&mut ReplayWindow> {
        match self.table.get_mut(&node) {
            Some(peer) => Some(&mut peer.window),
            None => self.removed.get_mut(&node).map(|removed| &mut removed.window),
        }
    }

    /// Whether `member` describes an earlier run of its node than the newest one, or another one with the same epoch.
    pub(super) fn is_old(&self, member: &Member) -> bool {
        self.newest_run(member.node).is_some_and(|(epoch, session)| {
            member.epoch < epoch || (member.epoch == epoch && member.session != session)
        })
    }

    /// Whether another node can be added. If the table is full, this needs the place of one that is gone,
    /// which is returned: the one that has been so for longest.
    pub(super) fn room(&self) -> Result<Option<NodeId>, Full> {
        if self.table.len() < MAX_MEMBERS {
            return Ok(None);
        }
        let gone = self.table.values().filter(|peer| !peer.is_alive());
        gone.min_by_key(|peer| peer.since).map(|peer| Some(peer.member.node)).ok_or(Full)
    }

    /// Removes a node that is not a member, and returns its description.
    pub(super) fn remove(&mut self, node: NodeId) -> Option<Arc<Member>> {
        if self.get(node)?.is_alive() {
            return None;
        }
        let peer = self.table.remove(&node)?;
        if peer.heard.is_some() || peer.outbox.is_used() {
            if self.removed.len() >= MAX_MEMBERS
                && let Some((&oldest, _)) = self.removed.iter().min_by_key(|(_, removed)| removed.since)
            {
                self.removed.remove(&oldest);
            }
            let Peer { member, since, window, outbox, receipts, .. } = peer;
            let (epoch, session) = (member.epoch, member.session);
            self.removed.insert(node, Removed { epoch, session, since, window, outbox, receipts });
            return Some(member);
        }
        Some(peer.member)
    }
}

/// All places are taken by members.
#[derive(Debug)]
pub(super) struct Full;

fn hash(member: &Member) -> u64 {
    let mut bytes = [0; 24];
    bytes[..16].copy_from_slice(&member.node.0);
    bytes[16..].copy_from_slice(&member.epoch.to_le_bytes());
    XxHash64::oneshot(0, &bytes)
}

#[cfg(test)]
mod tests {
    use super::super::window::Arrival;
    use super::*;

    fn member(number: usize) -> Arc<Member> {
        let mut node = NodeId([1; 16]);
        node.0[..8].copy_from_slice(&(number as u64 + 1).to_be_bytes());
        let session = SessionId([1; 16]);
        Arc::new(Member {
            node,
            epoch: 1,
            session,
            name: String::new(),
            addresses: vec![],
            is_advertised: false,
        })
    }

    #[test]
    fn a_full_table_has_room_only_in_the_place_of_a_node_that_is_gone() {
        let mut peers = Peers::default();
        for number in 0..MAX_MEMBERS {
            assert!(matches!(peers.room(), Ok(None)));
            peers.set(member(number), Standing::Alive, Instant(0));
        }
        assert!(peers.room().is_err());
        peers.set(member(7), Standing::Failed, Instant(2));
        peers.set(member(8), Standing::Left, Instant(1));
        let oldest = member(8).node;
        assert_eq!(peers.room().unwrap(), Some(oldest));
        assert!(peers.remove(member(9).node).is_none() && peers.remove(oldest).is_some());
        assert!(matches!(peers.room(), Ok(None)));
    }

    #[test]
    fn the_windows_of_removed_nodes_are_kept_up_to_a_limit() {
        let mut peers = Peers::default();
        for number in 0..=MAX_MEMBERS {
            let now = Instant(number as u64);
            let peer = peers.set(member(number), Standing::Alive, now);
            peer.heard = Some(now);
            peer.window.record(SessionId([1; 16]), 7);
            peers.set(member(number), Standing::Left, now);
            peers.remove(member(number).node);
        }
        assert_eq!((peers.table.len(), peers.removed.len()), (0, MAX_MEMBERS));
        assert_eq!(peers.newest_run(member(0).node), None, "the first one is forgotten");
        let again = peers.set(member(1), Standing::Alive, Instant(0));
        assert_eq!(again.window.record(SessionId([1; 16]), 7), Arrival::Repeated);
        assert_eq!(peers.removed.len(), MAX_MEMBERS - 1);
    }

    #[test]
    fn the_digest_depends_on_the_members_and_not_on_their_order_or_on_who_asks() {
        let (mut a, mut b) = (Peers::default(), Peers::default());
        for (in_a, in_b) in [(1, 4), (2, 3), (3, 2)] {
            a.set(member(in_a), Standing::Alive, Instant(0));
            b.set(member(in_b), Standing::Alive, Instant(0));
        }
        assert_ne!(a.digest(&member(4)), b.digest(&member(5)));
        assert_eq!(a.digest(&member(4)), b.digest(&member(1)));
        a.set(member(2), Standing::Failed, Instant(0));
        assert_ne!(a.digest(&member(4)), b.digest(&member(1)));
        assert_eq!((a.alive(), a.gone()), (2, 1));
    }
}
