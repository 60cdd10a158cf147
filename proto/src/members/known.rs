//! Nodes that may have channels. They are known until they retire, also over restarts and after the table of peers has dropped them.

use std::fmt;
use std::net::SocketAddr;

use super::Members;
use super::config::is_name;
use crate::limits::MAX_MEMBERS;
use crate::types::{Instant, NodeId};

/// A node with a data directory that has been a member. As text it is a line of the file `members` (NC-MEM-038).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownNode {
    /// Its id.
    pub node: NodeId,
    /// Where it was last seen.
    pub address: SocketAddr,
    /// Its name for people, possibly empty.
    pub name: String,
}

impl KnownNode {
    /// Returns `None` for any other line.
    #[must_use]
    pub fn parse(line: &str) -> Option<KnownNode> {
        let mut words = line.strip_prefix("known ")?.splitn(3, ' ');
        Some(KnownNode {
            node: words.next()?.parse().ok()?,
            address: words.next()?.parse().ok()?,
            name: words.next().filter(|name| is_name(name)).unwrap_or_default().to_owned(),
        })
    }
}

impl fmt::Display for KnownNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "known {} {} {}", self.node, self.address, self.name)
    }
}

impl Members {
    /// The known nodes that are neither among the [`nodes`](Self::nodes) nor behind a running member, and since when they count as failed.
    pub fn absent(&self) -> impl Iterator<Item = (&KnownNode, Instant)> {
        let relayed = self.relayed();
        self.unmet().filter(move |(known, _)| !relayed.contains(&known.node))
    }

    fn unmet(&self) -> impl Iterator<Item = (&KnownNode, Instant)> {
        // Clients read no longer list, and must not miss a running member for these.
        let room = MAX_MEMBERS.saturating_sub(self.peers.alive() + self.peers.gone());
        let absent = self.absent.values().filter(|(known, _)| self.peers.get(known.node).is_none());
        absent.take(room).map(|(known, since)| (known, self.clock.outside(*since)))
    }

    /// All known nodes, to be [added](Self::add_known) after a restart.
    #[must_use]
    pub fn known(&self) -> Vec<KnownNode> {
        let peers = self.peers.iter().filter_map(|peer| self.as_known(peer.member.node));
        peers.chain(self.unmet().map(|(known, _)| known.clone())).collect()
    }

    /// Counts these nodes as failed until they are met. They are not looked for, since one that has left may be in another cluster by now.
    pub fn add_known(&mut self, now: Instant, nodes: impl IntoIterator<Item = KnownNode>) {
        let now = self.local(now);
        nodes.into_iter().for_each(|known| self.set_absent(known, now));
    }

    /// Drops the absent nodes that have retired.
    pub fn forget_absent(&mut self, has_retired: impl Fn(NodeId) -> bool) {
        self.absent.retain(|node, _| !has_retired(*node));
        self.recalled.nodes.retain(|(node, _)| !has_retired(*node));
    }

    pub(super) fn set_absent(&mut self, known: KnownNode, since: Instant) {
        let has_room = self.absent.len() < MAX_MEMBERS || self.absent.contains_key(&known.node);
        if has_room && known.node != self.me.node && !known.node.is_temporary() {
            self.absent.insert(known.node, (known, since));
        }
    }

    /// Describes a peer, if it has a data directory and an address.
    pub(super) fn as_known(&self, node: NodeId) -> Option<KnownNode> {
        if node.is_temporary() {
            return None;
        }
        let earlier = || self.absent.get(&node).map(|(known, _)| known.address);
        let address = self.addresses(node).first().copied().or_else(earlier)?;
        Some(KnownNode { node, address, name: self.peers.get(node)?.member.name.clone() })
    }
}
