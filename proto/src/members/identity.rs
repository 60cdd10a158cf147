//! What the members of a cluster know about each other.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::types::{NodeId, SessionId};

/// What a node tells the others about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// The node's id, which stays the same when it restarts.
    pub node: NodeId,
    /// Grows with every start, and each time the node changes something here.
    pub epoch: u64,
    /// The run of the node: a restarted node has a new one.
    pub session: SessionId,
    /// A name for people, possibly empty. It need not be unique.
    pub name: String,
    /// Where the node can be reached, in the order in which to try. Those that the node was configured with
    /// come first, then those that other members see it at.
    pub addresses: Vec<SocketAddr>,
    /// It accepts connections only at `addresses`, wherever its datagrams come from. They are then 1 to 3.
    pub(super) is_advertised: bool,
}

impl Member {
    /// Whether the node was restarted, or tells something else, since `earlier`. A higher epoch alone does not count: a member
    /// also takes one to object to the news that it failed.
    #[must_use]
    pub fn differs_from(&self, earlier: &Member) -> bool {
        (self.session, &self.name, &self.addresses) != (earlier.session, &earlier.name, &earlier.addresses)
    }
}

/// Whether a node is a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Standing {
    /// It is a member.
    Alive,
    /// It stopped answering. It is tried again.
    Failed,
    /// It left.
    Left,
}

/// A member as foca knows it. Two are equal if they have the same node and epoch.
#[derive(Clone)]
pub(super) struct Identity {
    pub(super) node: NodeId,
    pub(super) epoch: u64,
    /// Absent where a datagram names a node without describing it.
    pub(super) member: Option<Arc<Member>>,
    /// Whether the node itself said that it leaves. Has a meaning only together with foca's state "down".
    pub(super) left: bool,
}

impl Identity {
    pub(super) fn of(member: &Arc<Member>) -> Identity {
        Identity { node: member.node, epoch: member.epoch, member: Some(member.clone()), left: false }
    }

    pub(super) fn named(node: NodeId, epoch: u64) -> Identity {
        Identity { node, epoch, member: None, left: false }
    }
}

impl PartialEq for Identity {
    fn eq(&self, other: &Identity) -> bool {
        self.node == other.node && self.epoch == other.epoch
    }
}

impl Eq for Identity {}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.node)
    }
}

impl foca::Identity for Identity {
    type Addr = NodeId;

    /// A node that was declared dead by mistake comes back with a higher epoch.
    fn renew(&self) -> Option<Identity> {
        let member = self.member.as_deref()?;
        let member = Member { epoch: self.epoch.checked_add(1)?, ..member.clone() };
        Some(Identity::of(&Arc::new(member)))
    }

    fn addr(&self) -> NodeId {
        self.node
    }

    fn win_addr_conflict(&self, other: &Identity) -> bool {
        self.epoch > other.epoch
    }
}

/// Whether datagrams can be sent to `address`.
pub(super) fn is_destination(address: SocketAddr) -> bool {
    let ip = address.ip();
    let is_broadcast = matches!(ip, std::net::IpAddr::V4(ip) if ip.is_broadcast());
    address.port() != 0 && !ip.is_unspecified() && !ip.is_multicast() && !is_broadcast
}

/// Writes IPv4 addresses that came through an IPv6 socket as IPv4 addresses, without scope and flow label.
pub(super) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
