//! Members of this node's earlier run, at which it looks for its cluster as at seeds.

use std::net::SocketAddr;

use super::Members;
use super::identity::{Standing, canonical, is_destination};
use super::seeds::Seeds;
use crate::limits::{MAX_SEEDS, MEMBER_MEMORY};
use crate::types::{Instant, NodeId};

/// Members of the earlier run.
#[derive(Debug, Default)]
pub(super) struct Recalled {
    pub(super) nodes: Vec<(NodeId, SocketAddr)>,
    /// The addresses of `nodes`, until this run has met them all.
    pub(super) seeds: Seeds,
    since: Instant,
}

impl Members {
    /// The nodes to [recall](Self::recall) after a restart, with at most [`MAX_SEEDS`] addresses in all: members, then failed
    /// nodes, then recalled ones that have not answered.
    #[must_use]
    pub fn to_remember(&self) -> Vec<(NodeId, SocketAddr)> {
        // Those that follow this node's id, so that the members of a large cluster do not all depend on the same ones.
        let me = self.me.node;
        let with = |standing| {
            let before = self.peers.iter().take_while(move |peer| peer.member.node < me);
            self.peers.after(me).chain(before).filter(move |peer| peer.standing == standing)
        };
        let known = with(Standing::Alive).chain(with(Standing::Failed));
        let known = known
            .flat_map(|peer| peer.all_addresses().into_iter().map(|address| (peer.member.node, address)));
        let unmet = self.recalled.nodes.iter().copied().filter(|(node, _)| self.peers.get(*node).is_none());
        known.chain(unmet).take(MAX_SEEDS).collect()
    }

    /// Looks for the cluster at the nodes that an earlier run had [to remember](Self::to_remember). Unlike at a seed, a stranger
    /// that has one of the addresses by now is not joined.
    pub fn recall(&mut self, now: Instant, nodes: &[(NodeId, SocketAddr)]) {
        let now = self.local(now);
        let nodes = nodes.iter().map(|(node, address)| (*node, canonical(*address)));
        let nodes = nodes.filter(|(node, address)| *node != self.me.node && is_destination(*address));
        (self.recalled.nodes, self.recalled.since) = (nodes.take(MAX_SEEDS).collect(), now);
        self.look_for_recalled(now);
        self.plan(now);
    }

    /// Greets the recalled nodes that are due.
    pub(super) fn look_for_recalled(&mut self, now: Instant) {
        let Recalled { nodes, seeds, since } = &mut self.recalled;
        if self.peers.alive() > 0 && now.since(*since) > MEMBER_MEMORY {
            nodes.clear();
        }
        // Another one of them may have taken the address of a node that was met, so all addresses stay while any node is missing.
        let is_any_missing = nodes.iter().any(|(node, _)| self.peers.get(*node).is_none());
        seeds.set(
            nodes.iter().filter(|_| is_any_missing).map(|(_, address)| *address),
            now,
            self.timing.gossip_interval * 2,
        );
        let is_settled = |address| {
            self.peers.iter().any(|peer| {
                peer.standing != Standing::Failed
                    && (peer.is_seen_at(address) || peer.member.addresses.contains(&address))
            })
        };
        for address in seeds.due(now, self.timing.retry_interval * 2, is_settled, &mut self.rng) {
            self.greet(address);
        }
    }

    /// Returns true if `node` was greeted only because a recalled node once had its address. It may be of another cluster.
    pub(super) fn is_stranger(&self, node: NodeId, address: SocketAddr) -> bool {
        self.recalled.nodes.iter().any(|(_, recalled)| *recalled == address)
            && !self.seeds.contains(address)
            && self.peers.get(node).is_none()
            && self.recalled.nodes.iter().all(|(recalled, _)| *recalled != node)
    }
}
