//! Settings of a member.

use std::net::SocketAddr;
use std::time::Duration;

use super::identity::{Member, canonical, is_destination};
use crate::conn::auth::Token;
use crate::limits::{MAX_MEMBER_ADDRESSES, MAX_MEMBER_NAME};
use crate::types::{NodeId, SessionId};

/// The identity and settings of this node as a member.
#[derive(Clone, Debug)]
pub struct Config {
    /// The node's id. It must stay the same over restarts, and no other running node may have it.
    pub node: NodeId,
    /// A number that is higher at each start: the time in milliseconds since 1970 will do. If it is not higher,
    /// for example because the clock was set back, the other members say so, and the node corrects it.
    pub epoch: u64,
    /// A name for people: at most [`MAX_MEMBER_NAME`] bytes, without control characters. May be empty.
    pub name: String,
    /// Addresses at which others reach the node, at most [`MAX_MEMBER_ADDRESSES`]. May be empty: the first
    /// member that is contacted tells the node its address.
    pub addresses: Vec<SocketAddr>,
    /// The secret that all members share. Without one, everyone who can send datagrams to the node can become a
    /// member, read everything and declare others dead: only for loopback and tests.
    pub token: Option<Token>,
    /// Intervals and timeouts.
    pub timing: Timing,
    /// Random bytes, new at each start: encryption depends on them. A process that goes on from a snapshot of a
    /// virtual machine must make a new [`Members`](super::Members), or it repeats nonces.
    pub seed: [u8; 32],
}

/// Intervals and timeouts. All members of a cluster should have the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Time between two probes: each asks one other member, in random order, whether it is alive. At least
    /// twice `ping_timeout`.
    pub probe_interval: Duration,
    /// Time that a member gets to answer before others are asked to reach it. A little more than the slowest
    /// usual round trip.
    pub ping_timeout: Duration,
    /// Time that a member gets to object after it did not answer a probe; then it is declared dead. A process that
    /// is paused for less than this time less a second stays a member.
    pub suspicion: Duration,
    /// Time between two rounds of news, and before something that was not answered is sent again.
    pub gossip_interval: Duration,
    /// Time between two attempts to reach failed members. Addresses at which the cluster is looked for are tried
    /// more often at first, and then with twice this time between two attempts.
    pub retry_interval: Duration,
}

impl Timing {
    /// For members in one local network or data centre. With 50 members, a death is known everywhere after
    /// about 6 seconds, and a member may be paused for 3 seconds.
    #[must_use]
    pub const fn lan() -> Timing {
        Timing {
            probe_interval: Duration::from_millis(700),
            ping_timeout: Duration::from_millis(250),
            suspicion: Duration::from_secs(4),
            gossip_interval: Duration::from_millis(200),
            retry_interval: Duration::from_secs(5),
        }
    }

    /// For members that are far apart, or connected by slow or lossy networks. A death is known after about 20
    /// seconds, and a member may be paused for 10 seconds.
    #[must_use]
    pub const fn wan() -> Timing {
        Timing {
            probe_interval: Duration::from_secs(3),
            ping_timeout: Duration::from_secs(1),
            suspicion: Duration::from_secs(15),
            gossip_interval: Duration::from_millis(500),
            retry_interval: Duration::from_secs(15),
        }
    }

    fn check(&self) -> Result<(), InvalidConfig> {
        let all = [
            self.probe_interval,
            self.ping_timeout,
            self.suspicion,
            self.gossip_interval,
            self.retry_interval,
        ];
        let allowed = Duration::from_millis(1)..=Duration::from_secs(60 * 60);
        if !all.iter().all(|time| allowed.contains(time)) {
            return Err(InvalidConfig::Timing("every time must be between 1 ms and 1 hour"));
        }
        if self.probe_interval < self.ping_timeout * 2 {
            return Err(InvalidConfig::Timing("the probe interval must be at least twice the ping timeout"));
        }
        Ok(())
    }
}

impl Default for Timing {
    fn default() -> Timing {
        Timing::lan()
    }
}

/// Why a [`Config`] cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidConfig {
    /// The node has no id.
    #[error("a member needs a node id")]
    Node,
    /// The name is too long or has control characters.
    #[error("a member's name has at most {MAX_MEMBER_NAME} bytes and no control characters")]
    Name,
    /// There are too many addresses.
    #[error("a member has at most {MAX_MEMBER_ADDRESSES} addresses, not {count}")]
    Addresses {
        /// The number given.
        count: usize,
    },
    /// Nothing can be sent to the address.
    #[error("{address} is no address at which others could reach this node")]
    Address {
        /// The address.
        address: SocketAddr,
    },
    /// The intervals and timeouts contradict each other.
    #[error("{0}")]
    Timing(&'static str),
}

impl Config {
    /// What the others are told about this node.
    pub(super) fn member(&self, session: SessionId) -> Result<Member, InvalidConfig> {
        self.timing.check()?;
        if self.node == NodeId::NONE {
            return Err(InvalidConfig::Node);
        }
        if !is_name(&self.name) {
            return Err(InvalidConfig::Name);
        }
        if self.addresses.len() > MAX_MEMBER_ADDRESSES {
            return Err(InvalidConfig::Addresses { count: self.addresses.len() });
        }
        if let Some(&address) = self.addresses.iter().find(|address| !is_destination(**address)) {
            return Err(InvalidConfig::Address { address });
        }
        Ok(Member {
            node: self.node,
            epoch: self.epoch,
            session,
            name: self.name.clone(),
            addresses: self.addresses.iter().copied().map(canonical).collect(),
            is_advertised: false,
        })
    }
}

/// Whether a member can have this name.
pub(super) fn is_name(name: &str) -> bool {
    name.len() <= MAX_MEMBER_NAME && !name.chars().any(char::is_control)
}
