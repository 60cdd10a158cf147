//! The node that a record has come from.

use std::fmt;
use std::sync::Arc;

use crate::types::NodeId;

/// A node of a cluster that has a channel. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder(Arc<(NodeId, Box<str>)>);

impl Holder {
    /// The node with this id and this name.
    #[must_use]
    pub fn new(node: NodeId, name: &str) -> Holder {
        Holder(Arc::new((node, name.replace(char::is_control, "\u{fffd}").into())))
    }

    /// The node's id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.0.0
    }

    /// Its name as a member. It may be empty, and other members may have the same.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.1
    }
}

/// For people: the name, and the first eight digits of the id.
impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.node().to_string();
        match self.name() {
            "" => write!(f, "node {id:.8}"),
            name => write!(f, "{name} (node {id:.8})"),
        }
    }
}

impl NodeId {
    /// Ends the id of a relay. Earlier releases take that for any temporary one.
    const RELAY: [u8; 8] = [0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0];

    /// The id of a node without a data directory, from random bytes.
    #[must_use]
    pub fn temporary(mut random: [u8; 16]) -> NodeId {
        random[12..].fill(0);
        NodeId(random)
    }

    /// Whether it is that of a node without a data directory. Such a node has no channels of its own, and never comes back.
    #[must_use]
    pub fn is_temporary(self) -> bool {
        self.0.ends_with(&[0; 4])
    }

    /// A [temporary](Self::temporary) id for a node that is a member only while it passes connections on to the holder of a data directory.
    #[doc(hidden)]
    #[must_use]
    pub fn of_relay(mut random: [u8; 16]) -> NodeId {
        random[8..].copy_from_slice(&NodeId::RELAY);
        NodeId(random)
    }

    /// Returns true if the node has a data directory, or is [known to serve one](Self::of_relay).
    #[doc(hidden)]
    #[must_use]
    pub fn serves_directory(self) -> bool {
        !self.is_temporary() || self.0.ends_with(&NodeId::RELAY)
    }
}
