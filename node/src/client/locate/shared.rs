//! The state that all searches of one node share.

use std::sync::Arc;

use netchan_proto::{Instant, NodeId};

#[derive(Debug, Default)]
pub(crate) struct Shared {
    pub(super) named: Named,
    /// Cloned by each client that looks for other holders of its name.
    pub(super) watchers: Arc<()>,
    /// The warning that the cluster cannot be asked was given.
    has_warned: bool,
}

impl Shared {
    /// Returns true once: a node warns only once that no member can be reached.
    pub(crate) fn warns(&mut self) -> bool {
        !std::mem::replace(&mut self.has_warned, true)
    }
}

/// The cluster of the nodes that the settings name, as far as it is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Named {
    /// None has replied.
    #[default]
    Unknown,
    /// None has replied, and they are not asked again before this time.
    Silent(Instant),
    /// One that has replied.
    Node(NodeId),
    /// They are of the cluster of this machine's node, which may forget them later. That is not checked again.
    OwnCluster,
}
