//! Members that pass connections on to the holder of a data directory. Their own ids are temporary, so the directory has to be
//! [known](super::known) in their place (NC-MEM-039).

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::Members;
use super::event::Event;
use super::identity::Member;
use super::known::KnownNode;
use super::packet::Content;
use crate::types::{Instant, NodeId};

impl Members {
    /// Tells all members, and each that joins, that this node passes connections on to the holder of this data directory.
    pub fn relay_to(&mut self, now: Instant, directory: NodeId) {
        let now = self.local(now);
        self.relays_to = Some(directory);
        let nodes: Vec<_> = self.members().map(|member| member.node).collect();
        nodes.into_iter().for_each(|node| self.tell_directory(node));
        self.settle(now);
    }

    pub(super) fn tell_directory(&mut self, to: NodeId) {
        if let Some(directory) = self.relays_to {
            self.post_or_drop(
                to,
                Content { kind: Content::RELAYS, bytes: Bytes::copy_from_slice(&directory.0) },
            );
        }
    }

    pub(super) fn handle_relay(&mut self, now: Instant, from: &Arc<Member>, content: &Content) {
        let Some(peer) = self.peers.get_mut(from.node) else { return };
        peer.relays_to = content.bytes.first_chunk().copied().map(NodeId);
        self.note_directory_of(now, from);
        self.events.push_back(Event::Changed(Arc::clone(from)));
    }

    /// Counts the directory behind a member as down from now on, which shows once no member relays to it.
    pub(super) fn note_directory_of(&mut self, now: Instant, relay: &Member) {
        if let Some(node) = self.peers.get(relay.node).and_then(|peer| peer.relays_to)
            && let Some(&address) = self.addresses(relay.node).first()
        {
            self.set_absent(KnownNode { node, address, name: relay.name.clone() }, now);
        }
    }

    /// The data directories that running members serve.
    pub(super) fn relayed(&self) -> BTreeSet<NodeId> {
        let running = self.peers.iter().filter(|peer| peer.is_alive());
        running.filter_map(|peer| peer.relays_to).chain(self.relays_to).collect()
    }
}
